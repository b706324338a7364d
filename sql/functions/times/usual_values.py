"""Prints functions of times so that the engine computes the usual values, and Python the rest and all errors.

The arguments of each function are names (`engine_operands.once`).
"""

from dsdb.sql.types.builtin.times import ISO_MOMENT
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS

_USUAL_YEARS = "BETWEEN '0001-01-01' AND '9999-12-31'"


def date(year: str, month: str, day: str) -> str:
    """Print make_date.  A day that the month lacks is left to Python, which names the error."""
    is_usual = f"{year} BETWEEN 1 AND 9999 AND {month} BETWEEN 1 AND 12 AND {day} BETWEEN 1 AND 31"
    made = f"invoke(lambda made, wanted: CASE WHEN day(made) = wanted THEN made END, make_date({year}, {month}, 1) + ({day} - 1), {day})"
    return f'coalesce(CASE WHEN {is_usual} THEN {made} END, "py make_date(int4,int4,int4)"({year}, {month}, {day}))'


def interval(*parts: str) -> str:
    """Print make_interval.  The engine takes whole seconds, and parts that are far from their limits."""
    years, months, weeks, days, hours, minutes, seconds = parts
    is_usual = " AND ".join([*[f"{part} BETWEEN -2000000 AND 2000000" for part in parts], f"{seconds} = trunc({seconds})"])
    clock = f"({hours} * CAST(3600 AS BIGINT) + {minutes} * 60 + CAST({seconds} AS BIGINT)) * {SECOND_MICROSECONDS}"
    made = f"to_months({years} * 12 + {months}) + to_days({weeks} * 7 + {days}) + to_microseconds({clock})"
    return f"""CASE WHEN {is_usual} THEN {made} ELSE "py make_interval({"int4," * 6}float8)"({", ".join(parts)}) END"""


def bin_start(code: str, stride: str, moment: str, origin: str) -> str:
    """Print date_bin.  The engine takes strides without months, and times since the year 1."""
    length = f"epoch_us({stride})"
    is_usual = f"datepart('year', {stride}) = 0 AND datepart('month', {stride}) = 0 AND abs(datepart('day', {stride})) < 100000"
    is_usual = f"CASE WHEN {is_usual} THEN {length} > 0 AND {moment} {_USUAL_YEARS} AND {origin} {_USUAL_YEARS} END"
    start = f"epoch_us({moment}) - ((epoch_us({moment}) - epoch_us({origin})) % {length} + {length}) % {length}"
    python = f'"py date_bin(interval,{code},{code})"({stride}, {moment}, {origin})'
    return f"CASE WHEN {is_usual} THEN make_{code}({start}) WHEN {moment} IS NOT NULL THEN {python} END"


def moment_in_zone(zone: str, text: str) -> str:
    """Print the cast of a text to TIMESTAMPTZ.  The engine takes ISO 8601 with an offset, as JSON has it."""
    usual = f"CASE WHEN regexp_full_match({text}, '{ISO_MOMENT}') THEN TRY_CAST({text} AS TIMESTAMPTZ) END"
    return f'coalesce({usual}, CASE WHEN {text} IS NOT NULL THEN "py MOMENT_IN_ZONE(text,text)"({zone}, {text}) END)'


def text_in_zone(zone: str, moment: str) -> str:
    """Print the cast of a TIMESTAMPTZ to text.  The engine takes the offsets that are whole hours."""
    local = f'CASE WHEN {moment} {_USUAL_YEARS} THEN "py timezone(text,timestamptz)"({zone}, {moment}) END'
    hours = "(epoch_us(t) - epoch_us(m)) / 3600e6"
    usual = f"CASE WHEN year(t) > 0 AND {hours} = trunc({hours}) THEN CAST(t AS VARCHAR) || printf('%+03d', CAST({hours} AS INTEGER)) END"
    python = f'"py TEXT_IN_ZONE(text,timestamptz)"({zone}, {moment})'
    return f"coalesce(invoke(lambda t, m: {usual}, {local}, {moment}), CASE WHEN {moment} IS NOT NULL THEN {python} END)"
