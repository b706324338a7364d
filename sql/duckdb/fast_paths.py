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
from dsdb.sql.functions.numbers.number_format import duckdb_to_char
from dsdb.sql.functions.short_decimals import forms_of, long_decimal, of_fixed
from dsdb.sql.functions.texts.patterns.nodes import is_optional
from dsdb.sql.functions.texts.patterns.options import read_options
from dsdb.sql.functions.texts.regex import has_groups, template_of
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.builtin.times import DUCKDB_CLOCK, DUCKDB_MONTHS, ISO_MOMENT
from dsdb.sql.types.duckdb_operands import Operand, literal_of, once, value_of_operand
from dsdb.sql.types.sql_type import BIGINT, INT, SMALLINT, TEXT, VARCHAR, VECTORS, SqlType, array_of
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS
from dsdb.storage.datum import DAY_MICROSECONDS

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.translation import Pattern, translate

_DIRECTIVES = {"YYYY": "%Y", "MM": "%m", "DD": "%d", "HH24": "%H", "MI": "%M", "SS": "%S"}
_JOINED_TYPES = frozenset({each.name for each in (TEXT, VARCHAR, SMALLINT, INT, BIGINT)})
_TEMPLATE_CHARS_MAX = 200
"""A longer template of format() is left to Python, where the memory of the results counts."""
_COMMON_YEARS = "BETWEEN '0001-01-01' AND '9999-12-31'"
_DAYS = "datepart('day', {0})"
_ALL_DAYS = f"({_DAYS} + {DUCKDB_CLOCK} // {DAY_MICROSECONDS})"
_PARTS = f"{DUCKDB_MONTHS}, {_DAYS}, {DUCKDB_CLOCK}"
_HAS_ONE_SIGN = f"abs({DUCKDB_MONTHS}) + abs({_DAYS}) < 1000000 AND (least({_PARTS}) >= 0 OR greatest({_PARTS}) <= 0)"
_HOURS_TO_DAYS = "INTERVAL '1 day -24 hours' * (datepart('hour', {0}) // 24)"
_DAYS_TO_MONTHS = "INTERVAL '1 month -30 days'"
_IS_CLOCK = "{0} BETWEEN 0 AND 23 AND {1} BETWEEN 0 AND 59 AND {2} BETWEEN 0 AND 59 AND {2} = trunc({2})"
_QUOTED_LITERAL = "NOT contains({0}, '\\')", "chr(39) || replace({0}, chr(39), repeat(chr(39), 2)) || chr(39)"
_SIMPLE_CASES = {
    "justify_hours(interval)": (_HAS_ONE_SIGN, f"{{0}} + {_HOURS_TO_DAYS}"),
    "justify_days(interval)": (_HAS_ONE_SIGN, f"{{0}} + {_DAYS_TO_MONTHS} * ({_DAYS} // 30)"),
    "justify_interval(interval)": (_HAS_ONE_SIGN, f"{{0}} + {_HOURS_TO_DAYS} + {_DAYS_TO_MONTHS} * ({_ALL_DAYS} // 30)"),
    "date_trunc(text,interval)": ("{0} IN ('year', 'month', 'day', 'hour', 'minute', 'second')", "date_trunc({0}, {1})"),
    "make_time(int4,int4,float8)": (_IS_CLOCK, "make_time({0}, {1}, {2})"),
    "make_timestamp(int4,int4,int4,int4,int4,float8)": (
        "{0} BETWEEN 1 AND 9999 AND " + _IS_CLOCK.format("{3}", "{4}", "{5}"),
        "TRY(make_timestamp({0}, {1}, {2}, {3}, {4}, {5}))",
    ),
    "overlay(text,text,int4)": ("{2} > 0", "left({0}, {2} - 1) || {1} || substr({0}, {2} + length({1}))"),
    "overlay(text,text,int4,int4)": ("{2} > 0 AND {3} >= 0", "left({0}, {2} - 1) || {1} || substr({0}, CAST({2} AS BIGINT) + {3})"),
    "quote_literal(text)": _QUOTED_LITERAL,
    "quote_nullable(text)": _QUOTED_LITERAL,
    "convert_to(text,text)": ("lower({1}) IN ('utf8', 'utf-8')", "encode({0})"),
    "JSON_TIME(text)": (
        "regexp_full_match({0}, '[-0-9]+( [0-9:.]+([+]00)?)?')",
        """'"' || replace(replace({0}, ' ', 'T'), '+00', '+00:00') || '"'""",
    ),
    "KEYS(jsonb)": ("starts_with({0}, '{{') AND NOT contains({0}, '\\')", "CAST(to_json(json_keys({0})) AS VARCHAR)"),
    "ELEMENT_TEXTS(jsonb)": (r"""regexp_full_match({0}, '\[("[^"\\]*"(, )?)*\]')""", "CAST(json({0}) AS VARCHAR)"),
}
"""By the keys of overloads: the condition under which DuckDB takes a call, and its value then, as format strings."""


def _simple_case(key: str, *names: str) -> str:
    is_simple, value = [each.format(*names) for each in _SIMPLE_CASES[key]]
    return f"""coalesce(CASE WHEN {is_simple} THEN {value} END, "py {key}"({", ".join(names)}))"""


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
    return f"CASE WHEN {is_common} THEN {span} * CAST({by} AS BIGINT) ELSE {_scaled_days('*', span, by)} END"


def _scaled_days(symbol: str, span: str, by: str) -> str:
    """Print an interval times or divided by any number.  DuckDB takes those without months, unless the rest of a day is hard to round."""
    is_common = "abs(days) < 1e9 AND abs(clock) < 9e15 AND abs(rest) < 86399e6 AND abs(rest - round(rest)) < 0.499"
    made = (
        f"CASE WHEN {is_common} THEN to_days(CAST(days AS INTEGER)) + to_microseconds(CAST(clock + round(rest) / 1e6 * 1e6 AS BIGINT)) END"
    )
    made = f"invoke(lambda days, rest, clock: {made}, trunc(d), (d - trunc(d)) * 86400 * 1e6, c)"
    made = f"invoke(lambda d, c: {made}, {_DAYS.format(span)} {symbol} {by}, {DUCKDB_CLOCK.format(span)} {symbol} {by})"
    common = f"CASE WHEN {DUCKDB_MONTHS.format(span)} = 0 AND abs({by}) BETWEEN 1e-20 AND 1e20 THEN {made} END"
    python = f'"py {symbol}(interval,float8)"({span}, {by})'
    return f"coalesce({common}, CASE WHEN {span} IS NOT NULL AND {by} IS NOT NULL THEN {python} END)"


def _replaced(text: str, old: Operand, new: Operand) -> str | None:
    """Print a replace() of constants that cannot lengthen its text, and so needs no check of the length."""
    found, put = literal_of(old), literal_of(new)
    return f"replace({text}, {old}, {new})" if found and put is not None and len(put) <= len(found) else None


def _bucket(value: str, low: str, high: str, count: str) -> str:
    """Print width_bucket.  DuckDB takes ascending bounds that are far from their limits."""
    is_common = f"{count} BETWEEN 1 AND 2000000000 AND -1e290 < {low} AND {low} < {high} AND {high} < 1e290 AND NOT isnan({value})"
    within = f"least(CAST(floor({count} * ({value} - {low}) / ({high} - {low}) + 1) AS INTEGER), {count})"
    bucket = f"CASE WHEN {value} < {low} THEN 0 WHEN {value} >= {high} THEN {count} + 1 ELSE {within} END"
    python = f'"py width_bucket(float8,float8,float8,int4)"({value}, {low}, {high}, {count})'
    return f"CASE WHEN {is_common} THEN {bucket} WHEN {value} IS NOT NULL THEN {python} END"


def _exact_bucket(value: str, low: str, high: str, count: str) -> str | None:
    """Print width_bucket of DECIMALs.  DuckDB takes short forms and ascending bounds."""
    forms = [forms_of(each) for each in (value, low, high)]
    if len(shorts := [each.short for each in forms if each.short]) < len(forms):
        return None
    is_common = "n BETWEEN 1 AND 2000000000 AND l < h AND greatest(abs(v), abs(l), abs(h)) * n < 1e15"
    bucket = "CASE WHEN v < l THEN 0 WHEN v >= h THEN n + 1 ELSE CAST(floor((v - l) * n / (h - l)) AS INTEGER) + 1 END"
    scaled = ", ".join([f"short_scaled({name}, greatest(x & 15, y & 15, z & 15))" for name in "xyz"])
    common = f"invoke(lambda v, l, h, n: CASE WHEN {is_common} THEN {bucket} END, {scaled}, c)"
    python = f'"py plain width_bucket(numeric,numeric,numeric,int4)"({", ".join([each.exact for each in forms])}, {count})'
    return f"coalesce(invoke(lambda x, y, z, c: {common}, {', '.join(shorts)}, {count}), {forms[0].otherwise(python)})"


def _square(base: str, exponent: str) -> str | None:
    """Print the square of a DECIMAL, which has 16 digits after the point."""
    if value_of_operand(exponent) != 2 or (forms := forms_of(base)).short is None:
        return None
    text = "short_text(s) || CASE WHEN s & 15 = 0 THEN '.' ELSE '' END || repeat('0', 16 - (s & 15))"
    python = forms.otherwise(f'"py plain power(numeric,numeric)"({forms.exact}, {exponent})')
    return long_decimal(f"coalesce(invoke(lambda s: {text}, invoke(lambda f: short_multiply(f, f), {forms.short})), {python})")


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


def _integer_to_char(value: Operand, pattern: Operand) -> str | None:
    """Print to_char of an integer as that of a DECIMAL, which computes whole columns.  An INT rounds its scientific form otherwise."""
    if value.type.base == INT and "eeee" in (literal_of(pattern) or "eeee").lower():
        return None
    text = of_fixed(f"CAST({value} AS VARCHAR)", value, 0)
    return duckdb_to_char(text, pattern) or f'"py plain to_char(numeric,text)"({text}, {pattern})'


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


def _translated(pattern: Operand, letters: str = "") -> "Pattern | None":
    """Translate a constant pattern.  None if it is wrong."""
    try:
        return None if (known := literal_of(pattern)) is None else translate(known, read_options(letters))
    except SqlError:
        return None  # Python raises it, if a row needs the value


def _extracted(text: Operand, pattern: Operand, *, is_array: bool) -> str | None:
    """Print substring() of a pattern, or regexp_match."""
    if (found := _translated(pattern)) is None or not found.has_plain_groups:
        return None
    # DuckDB gives an empty text for a group that takes no part.
    if any(map(is_optional, found.skipped_groups)):
        return None
    skipped = {group.number for group in found.skipped_groups}
    quoted, numbers = quoted_text(found.text), range(1, found.parsed.groups + 1) or range(1)

    def body(name: str) -> str:
        groups = [f"regexp_extract({name}, {quoted}, {number})" for number in numbers]
        groups = [f"nullif({group}, '')" if number in skipped else group for number, group in zip(numbers, groups)]
        value = f"[{', '.join(groups)}]" if is_array else groups[0]
        return f"CASE WHEN regexp_matches({name}, {quoted}) THEN {value} END"

    return once(body, text)


def _by_matches(template: str, udf: str, text: Operand, pattern: Operand) -> str | None:
    """Print a function of the matches of a pattern, none of which is empty.  Python takes long texts, where the pieces' memory counts."""
    if (found := _translated(pattern)) is None or not found.is_plain:
        return None

    def body(name: str) -> str:
        common = template.format(name, quoted_text(found.text))
        return f'CASE WHEN strlen({name}) > {INLINE_CHARS_MAX} THEN "py {udf}"({name}, {pattern}) ELSE {common} END'

    return once(body, text)


def _all_matches(text: Operand, pattern: Operand, flags: Operand | None = None) -> str | None:
    """Print the JSON of the rows of regexp_matches.  Python takes long texts."""
    letters = "" if flags is None else literal_of(flags)
    if letters is None or (found := _translated(pattern, letters)) is None or not (found.is_plain and found.has_plain_groups):
        return None
    numbers, last = range(1, found.parsed.groups + 1) or range(1), "" if read_options(letters).is_global else "1"

    def body(name: str) -> str:
        lists = ", ".join([f"regexp_extract_all({name}, {quoted_text(found.text)}, {number})" for number in numbers])
        rows = f"list_transform(list_zip({lists})[:{last}], lambda m: [{', '.join([f'm[{at + 1}]' for at in range(len(numbers))])}])"
        python = f'"py ALL_MATCHES(text,text,text)"({name}, {pattern}, {quoted_text(letters)})'
        return f"CASE WHEN strlen({name}) <= {INLINE_CHARS_MAX} THEN CAST(to_json({rows}) AS VARCHAR) ELSE {python} END"

    return once(body, text)


def _replaced_by_groups(text: Operand, *others: Operand) -> str | None:
    """Print a regexp_replace whose replacement has backslashes.  Python takes long texts, because it limits the result."""
    replacement, letters = [*map(literal_of, others), ""][1:3]
    if replacement is None or "\\" not in replacement or letters is None:
        return None
    found, template = _translated(others[0], letters), template_of(replacement)
    if found is None or not found.is_plain or any(isinstance(part, int) and part > found.parsed.groups for part in template):
        return None
    if has_groups(template) and not found.has_plain_groups:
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
    **{key: partial(once, partial(_simple_case, key)) for key in _SIMPLE_CASES},
    "replace(text,text,text)": _replaced,
    "format(text,text...)": _formatted,
    "NEWER_FORMAT(text,text...)": _formatted,
    "string_to_array(text,text)": _split,
    "array_to_string(anyarray,text)": _joined,
    "substring(text,text)": partial(_extracted, is_array=False),
    "regexp_match(text,text)": partial(_extracted, is_array=True),
    "regexp_count(text,text)": partial(_by_matches, "CAST(len(regexp_extract_all({0}, {1})) AS INTEGER)", "regexp_count(text,text)"),
    "regexp_substr(text,text)": partial(_by_matches, "nullif(regexp_extract({0}, {1}), '')", "regexp_substr(text,text)"),
    # No text has a NUL, so it can mark the matches.
    "regexp_instr(text,text)": partial(
        _by_matches, "CAST(strpos(regexp_replace({0}, {1}, chr(0)), chr(0)) AS INTEGER)", "regexp_instr(text,text)"
    ),
    "regexp_split_to_array(text,text)": partial(
        _by_matches, "string_split(regexp_replace({0}, {1}, chr(0), 'g'), chr(0))", "regexp_split_to_array(text, text)"
    ),
    "ALL_MATCHES(text,text)": _all_matches,
    "ALL_MATCHES(text,text,text)": _all_matches,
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
    "/(interval,float8)": partial(once, partial(_scaled_days, "/")),
    "*(float8,interval)": lambda by, span: once(_scaled, span, by),
}
"""By the keys of overloads."""
PLAIN_FAST_PATHS: Mapping[str, FastPath] = {
    "width_bucket(numeric,numeric,numeric,int4)": _exact_bucket,
    "to_char(numeric,text)": duckdb_to_char,
    "trim_scale(numeric)": "numeric_canonical({})".format,
    **{f"{name}(numeric,numeric)": _square for name in ("power", "pow", "^")},
}
"""The same for calls whose numbers are printed as plain DECIMALs."""
