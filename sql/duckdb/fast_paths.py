"""Fast paths: SQL with which DuckDB computes the common values of an overload itself, and calls Python for the rest and all errors.

The functions whose arguments are plain `str` may use them several times, and then take names (`duckdb_operands.once`).

Not here: the fast paths of JSON (`jsonb`), and those that a format string can express, which stand with their overloads.
"""

from collections.abc import Mapping
from functools import partial

from dsdb.large_imports import deferrable_imports
from dsdb.sql.duckdb.jsonb import JSON_FAST_PATHS, FastPath
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.memory_limits import INLINE_CHARS_MAX
from dsdb.sql.functions.texts.patterns.options import read_options
from dsdb.sql.functions.texts.regex import template_of
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.builtin.times import ISO_MOMENT
from dsdb.sql.types.duckdb_operands import Operand, literal_of, once
from dsdb.sql.types.sql_type import BIGINT, INT, SMALLINT, TEXT, VARCHAR, VECTORS, SqlType, array_of
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.translation import Pattern, translate

_DIRECTIVES = {"YYYY": "%Y", "MM": "%m", "DD": "%d", "HH24": "%H", "MI": "%M", "SS": "%S"}
_JOINED_TYPES = frozenset({each.name for each in (TEXT, VARCHAR, SMALLINT, INT, BIGINT)})
_TEMPLATE_CHARS_MAX = 200
"""A longer template of format() is left to Python, where the memory of the results counts."""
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


def _bucket(value: str, low: str, high: str, count: str) -> str:
    """Print width_bucket.  DuckDB takes ascending bounds that are far from their limits."""
    is_common = f"{count} BETWEEN 1 AND 2000000000 AND -1e300 < {low} AND {low} < {high} AND {high} < 1e300 AND NOT isnan({value})"
    within = f"CAST(floor(({value} - {low}) / ({high} - {low}) * {count}) AS INTEGER) + 1"
    bucket = f"CASE WHEN {value} < {low} THEN 0 WHEN {value} >= {high} THEN {count} + 1 ELSE {within} END"
    python = f'"py width_bucket(float8,float8,float8,int4)"({value}, {low}, {high}, {count})'
    return f"CASE WHEN {is_common} THEN {bucket} WHEN {value} IS NOT NULL THEN {python} END"


def _strptime_format(pattern: str) -> str | None:
    """Print DuckDB's form of a pattern that has each field from the year down to some unit once, and single separators."""
    words, form = list[str](), ""
    while word := next(filter(pattern.startswith, _DIRECTIVES), None):
        rest = pattern.removeprefix(word)
        separator = rest[:1] if rest[:1] in "-/.: " else ""
        words.append(word)
        form, pattern = form + _DIRECTIVES[word] + separator, rest.removeprefix(separator)
    return quoted_text(form) if words and not pattern and sorted(words) == sorted([*_DIRECTIVES][: len(words)]) else None


def _parsed_time(function: str, result: str, text: Operand, pattern: Operand) -> str | None:
    """Print to_date or to_timestamp.  DuckDB takes the texts that the pattern prints again.  result: converts the TIMESTAMP `t`."""
    if (form := _strptime_format(literal_of(pattern) or "")) is None:
        return None
    is_common = f"t BETWEEN '1000-01-01' AND '9999-12-31' AND strftime(t, {form}) = s"
    parsed = f'CASE WHEN {is_common} THEN {result} WHEN s IS NOT NULL THEN "py {function}(text,text)"(s, {pattern}) END'
    return once(lambda name: f"invoke(lambda s, t: {parsed}, {name}, try_strptime({name}, {form}))", text)


def _integer_to_char(value: Operand, pattern: Operand) -> str:
    """Print to_char of an integer as that of a DECIMAL, which computes whole columns."""
    return f'"py plain to_char(numeric,text)"(CAST({value} AS VARCHAR), {pattern})'


def _formatted(template: Operand, *values: Operand) -> str | None:
    """Print a format() whose template has only one %s for each value."""
    texts = (literal_of(template) or "%").split("%s")
    if len(texts) != len(values) + 1 or any("%" in text for text in texts) or sum(map(len, texts)) > _TEMPLATE_CHARS_MAX:
        return None
    return f"concat({''.join([f'{quoted_text(text)}, {value}, ' for text, value in zip(texts, values)])}{quoted_text(texts[-1])})"


def _split(text: Operand, separator: Operand) -> str | None:
    """Print string_to_array with a constant separator.  Python takes long texts, because it limits the number of items."""

    def body(name: str) -> str:
        short = f"string_split(CASE WHEN strlen({name}) <= {INLINE_CHARS_MAX} THEN {name} END, {separator})"
        python = f'"py string_to_array(text,text,text)"({name}, {separator}, NULL)'
        return f"CASE WHEN {name} = '' THEN CAST([] AS VARCHAR[]) WHEN strlen({name}) > {INLINE_CHARS_MAX} THEN {python} ELSE {short} END"

    return once(body, text) if literal_of(separator) else None


def _joined(items: Operand, separator: Operand) -> str | None:
    """Print array_to_string with a constant separator.  DuckDB takes short arrays without a NULL, which have no `array_header`."""
    known, element = literal_of(separator), items.type.element
    if known is None or element is None or element.name not in _JOINED_TYPES or items.type.name in VECTORS:
        return None
    python = f'"py array_to_string({array_of(SqlType(element.name))},text,text)"'

    def body(name: str) -> str:
        is_short = f"len({name}) * {len(known)} <= {INLINE_CHARS_MAX}"
        texts = f"CAST(CASE WHEN {is_short} THEN {name} END AS VARCHAR[])"
        common = f"WHEN {is_short} AND list_count({name}) = len({name}) THEN coalesce(list_aggr({texts}, 'string_agg', {separator}), '')"
        return f"CASE {common} WHEN {name} IS NOT NULL THEN {python}({name}, {separator}, NULL) END"

    return once(body, items)


def _plain_pattern(pattern: Operand, letters: str = "") -> "Pattern | None":
    """Translate a constant pattern, if DuckDB finds its groups."""
    try:
        found = None if (known := literal_of(pattern)) is None else translate(known, read_options(letters))
    except SqlError:
        return None  # Python raises it, if a row needs the value
    return found if found is not None and found.has_plain_groups else None


def _extracted(text: Operand, pattern: Operand, *, is_array: bool) -> str | None:
    """Print substring() of a pattern, or regexp_match."""
    if (found := _plain_pattern(pattern)) is None:
        return None
    quoted, numbers = quoted_text(found.text), range(1, found.parsed.groups + 1) or range(1)

    def body(name: str) -> str:
        groups = [f"regexp_extract({name}, {quoted}, {number})" for number in numbers]
        value = f"[{', '.join(groups)}]" if is_array else groups[0]
        return f"CASE WHEN regexp_matches({name}, {quoted}) THEN {value} END"

    return once(body, text)


def _replaced_by_groups(text: Operand, *others: Operand) -> str | None:
    """Print a regexp_replace whose replacement has backslashes.  Python takes long texts, because it limits the result."""
    replacement, letters = [*map(literal_of, others), ""][1:3]
    if replacement is None or "\\" not in replacement or letters is None:
        return None
    found, template = _plain_pattern(others[0], letters), template_of(replacement)
    if found is None or not found.is_plain or any(isinstance(part, int) and part > found.parsed.groups for part in template):
        return None
    rewrite = "".join([f"\\{part}" if isinstance(part, int) else part.replace("\\", "\\\\") for part in template])
    arguments = ", ".join(map(quoted_text, (found.text, rewrite, "g" * read_options(letters).is_global)))

    def body(name: str) -> str:
        is_long = f"strlen({name}) > {INLINE_CHARS_MAX // len(rewrite)}"
        python = f'"py regexp_replace(text{",text" * len(others)})"({name}, {", ".join(others)})'
        return f"CASE WHEN {is_long} THEN {python} ELSE regexp_replace(CASE WHEN NOT {is_long} THEN {name} END, {arguments}) END"

    return once(body, text)


FAST_PATHS: Mapping[str, FastPath] = {
    **JSON_FAST_PATHS,
    "replace(text,text,text)": _replaced,
    "format(text,text...)": _formatted,
    "string_to_array(text,text)": _split,
    "array_to_string(anyarray,text)": _joined,
    "substring(text,text)": partial(_extracted, is_array=False),
    "regexp_match(text,text)": partial(_extracted, is_array=True),
    "regexp_replace(text,text,text)": _replaced_by_groups,
    "regexp_replace(text,text,text,text)": _replaced_by_groups,
    "width_bucket(float8,float8,float8,int4)": partial(once, _bucket),
    "to_char(int4,text)": _integer_to_char,
    "to_char(int8,text)": _integer_to_char,
    "to_date(text,text)": partial(_parsed_time, "to_date", "CAST(t AS DATE)"),
    "to_timestamp(text,text)": partial(_parsed_time, "to_timestamp", "make_timestamptz(epoch_us(t))"),
    "make_date(int4,int4,int4)": partial(once, _date),
    f"make_interval({'int4,' * 6}float8)": partial(once, _interval),
    **{f"date_bin(interval,{code},{code})": partial(once, partial(_bin_start, code)) for code in ("timestamp", "timestamptz")},
    "MOMENT_IN_ZONE(text,text)": partial(once, _moment_in_zone),
    "TEXT_IN_ZONE(text,timestamptz)": partial(once, _text_in_zone),
    "*(interval,float8)": partial(once, _scaled),
    "*(float8,interval)": lambda by, span: once(_scaled, span, by),
}
"""By the keys of overloads."""
