"""Fast paths: SQL with which DuckDB computes the common values of an overload itself, and calls Python for the rest and all errors.

The functions for times take names (`duckdb_operands.once`).

Not here: the fast paths of JSON (`jsonb`), and those that a format string can express, which stand with their overloads.
"""

from collections.abc import Mapping
from functools import partial

from dsdb.sql.duckdb.jsonb import JSON_FAST_PATHS, FastPath
from dsdb.sql.types.builtin.times import ISO_MOMENT
from dsdb.sql.types.duckdb_operands import Operand, literal_of, once
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS

_COMMON_YEARS = "BETWEEN '0001-01-01' AND '9999-12-31'"


def _date(year: str, month: str, day: str) -> str:
    """Print make_date.  A day that the month lacks is left to Python, which names the error."""
    is_common = f"{year} BETWEEN 1 AND 9999 AND {month} BETWEEN 1 AND 12 AND {day} BETWEEN 1 AND 31"
    made = f"invoke(lambda made, wanted: CASE WHEN day(made) = wanted THEN made END, make_date({year}, {month}, 1) + ({day} - 1), {day})"
    return f'coalesce(CASE WHEN {is_common} THEN {made} END, "py make_date(int4,int4,int4)"({year}, {month}, {day}))'


def _interval(*parts: str) -> str:
    """Print make_interval.  DuckDB takes whole seconds, and parts that are far from their limits."""
    years, months, weeks, days, hours, minutes, seconds = parts
    is_common = " AND ".join([*[f"{part} BETWEEN -2000000 AND 2000000" for part in parts], f"{seconds} = trunc({seconds})"])
    clock = f"({hours} * CAST(3600 AS BIGINT) + {minutes} * 60 + CAST({seconds} AS BIGINT)) * {SECOND_MICROSECONDS}"
    made = f"to_months({years} * 12 + {months}) + to_days({weeks} * 7 + {days}) + to_microseconds({clock})"
    return f"""CASE WHEN {is_common} THEN {made} ELSE "py make_interval({"int4," * 6}float8)"({", ".join(parts)}) END"""


def _bin_start(code: str, stride: str, moment: str, origin: str) -> str:
    """Print date_bin.  DuckDB takes strides without months, and times since the year 1."""
    length = f"epoch_us({stride})"
    is_common = f"datepart('year', {stride}) = 0 AND datepart('month', {stride}) = 0 AND abs(datepart('day', {stride})) < 100000"
    is_common = f"CASE WHEN {is_common} THEN {length} > 0 AND {moment} {_COMMON_YEARS} AND {origin} {_COMMON_YEARS} END"
    start = f"epoch_us({moment}) - ((epoch_us({moment}) - epoch_us({origin})) % {length} + {length}) % {length}"
    python = f'"py date_bin(interval,{code},{code})"({stride}, {moment}, {origin})'
    return f"CASE WHEN {is_common} THEN make_{code}({start}) WHEN {moment} IS NOT NULL THEN {python} END"


def _moment_in_zone(zone: str, text: str) -> str:
    """Print the cast of a text to TIMESTAMPTZ.  DuckDB takes ISO 8601 with an offset, as JSON has it."""
    common = f"CASE WHEN regexp_full_match({text}, '{ISO_MOMENT}') THEN TRY_CAST({text} AS TIMESTAMPTZ) END"
    return f'coalesce({common}, CASE WHEN {text} IS NOT NULL THEN "py MOMENT_IN_ZONE(text,text)"({zone}, {text}) END)'


def _text_in_zone(zone: str, moment: str) -> str:
    """Print the cast of a TIMESTAMPTZ to text.  DuckDB takes the offsets that are whole hours."""
    local = f'CASE WHEN {moment} {_COMMON_YEARS} THEN "py timezone(text,timestamptz)"({zone}, {moment}) END'
    hours = "(epoch_us(t) - epoch_us(m)) / 3600e6"
    common = f"CASE WHEN year(t) > 0 AND {hours} = trunc({hours}) THEN CAST(t AS VARCHAR) || printf('%+03d', CAST({hours} AS INTEGER)) END"
    python = f'"py TEXT_IN_ZONE(text,timestamptz)"({zone}, {moment})'
    return f"coalesce(invoke(lambda t, m: {common}, {local}, {moment}), CASE WHEN {moment} IS NOT NULL THEN {python} END)"


def _scaled(span: str, by: str) -> str:
    """Print an interval times a number.  DuckDB takes whole factors, if all parts of the product are far from their limits."""
    parts = " + ".join([f"abs(datepart('{unit}', {span}))" for unit in ("year", "month", "day", "hour")])
    is_common = f"{by} = trunc({by}) AND abs({by}) * ({parts} + 2) < 2e6"
    python = f'"py *(interval,float8)"({span}, {by})'
    return f"CASE WHEN {is_common} THEN {span} * CAST({by} AS BIGINT) WHEN {span} IS NOT NULL AND {by} IS NOT NULL THEN {python} END"


def _replaced(text: str, old: Operand, new: Operand) -> str | None:
    """Print a replace() of constants that cannot lengthen its text, and so needs no check of the length."""
    found, put = literal_of(old), literal_of(new)
    return f"replace({text}, {old}, {new})" if found and put is not None and len(put) <= len(found) else None


FAST_PATHS: Mapping[str, FastPath] = {
    **JSON_FAST_PATHS,
    "replace(text,text,text)": _replaced,
    "make_date(int4,int4,int4)": partial(once, _date),
    f"make_interval({'int4,' * 6}float8)": partial(once, _interval),
    **{f"date_bin(interval,{code},{code})": partial(once, partial(_bin_start, code)) for code in ("timestamp", "timestamptz")},
    "MOMENT_IN_ZONE(text,text)": partial(once, _moment_in_zone),
    "TEXT_IN_ZONE(text,timestamptz)": partial(once, _text_in_zone),
    "*(interval,float8)": partial(once, _scaled),
    "*(float8,interval)": lambda by, span: once(_scaled, span, by),
}
"""By the keys of overloads."""
