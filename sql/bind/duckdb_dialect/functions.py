"""The scalar functions and operators whose translation depends on scales or on constant arguments, such as formats and patterns."""

import inspect
import re
from collections.abc import Callable, Sequence
from functools import partial

from dsdb.sql.bind.duckdb_dialect.nested import NESTED_FUNCTIONS
from dsdb.sql.bind.duckdb_dialect.signatures import SCALARS, applied
from dsdb.sql.bind.duckdb_dialect.values import (
    EXACT,
    INTEGERS,
    MOMENTS,
    NUMBERS,
    ROUNDED,
    UNTYPED,
    Has,
    Value,
    as_item,
    cast,
    combined,
    common_type,
    comparable,
    constant,
    filled,
    is_implicit,
    is_plain,
    list_of,
    listed,
    native,
    opened,
    own_type,
    scale_of,
    settled,
    shown_type,
    sortable,
    string,
    unified,
)
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.duckdb_parser import refusal
from dsdb.sql.text.names import quoted_text

_PARTS = {
    **{name: name for name in ("year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond", "microsecond")},
    **{name: name for name in ("dow", "doy", "isodow", "isoyear", "decade", "century", "epoch")},
    "dayofweek": "dow",
    "weekday": "dow",
    "dayofyear": "doy",
    "dayofmonth": "day",
    "weekofyear": "week",
}
_SECONDS = {"week": "604800", "day": "86400", "hour": "3600", "minute": "60", "second": "1", "millisecond": "0.001"}
_MONTHS = {"year": 12, "quarter": 3, "month": 1}
_NUMERIC_FIELDS = {"%Y": "YYYY", "%m": "MM", "%d": "DD", "%H": "HH24", "%M": "MI", "%S": "SS"}
_FIELDS = {
    **_NUMERIC_FIELDS,
    "%y": "YY",
    "%I": "HH12",
    "%p": "AM",
    "%f": "US",
    "%g": "MS",
    "%j": "DDD",
    "%V": "IW",
    "%G": "IYYY",
    "%u": "ID",
    "%%": '"%"',
    "%a": "Dy",
    "%A": "FMDay",
    "%b": "Mon",
    "%B": "FMMonth",
    "%-d": "FMDD",
    "%-m": "FMMM",
    "%-H": "FMHH24",
    "%-I": "FMHH12",
}
_EXACT_POWER_MAX = 22
"""A double holds the powers of ten up to this one."""
_CLASSES = {"d": "0-9", "w": "0-9A-Za-z_", "s": r" \t\n\f\r"}
_PATTERN_PART = re.compile(r"\[\^?(?:\\.|[^]\[\\])+\]|\\.|\(\?:?|(?:[*+?]|\{\d+,?\d*\})\??|.", re.DOTALL)


def _integer(value: Value, what: str) -> int:
    if value.type != "INTEGER":
        raise refusal(f"{what} of type {value.type}")
    return int(constant(value, what))


def argument(value: Value, type_: str) -> Value:
    """Convert a value implicitly.  Raises FeatureNotSupportedError."""
    if not is_implicit(value.type, type_):
        raise refusal(f"{value.type} in the place of {type_}")
    return cast(value, type_)


# Numbers.


def _arithmetic(sign: str, left: Value, right: Value) -> Value:
    if any(each.type == "UNKNOWN" and each.literal is not None for each in (left, right)):
        raise refusal(f"a string without a cast as an operand of {sign}")
    if not {left.kind, right.kind}.issubset(NUMBERS + UNTYPED):
        return applied(sign, left, right)
    type_ = _arithmetic_type(left, right)
    if type_ == "VARCHAR":
        raise refusal(f"{sign} of parameters without a cast")
    if sign == "/" or (sign == "//" and type_ not in INTEGERS):
        return _quotient(left, right, "FLOAT" if type_ == "FLOAT" else "DOUBLE", allows_zero=sign == "/")
    if type_.startswith("DECIMAL"):
        return _decimal_arithmetic(sign, left, right, type_)
    if sign == "%" and left.type == "DOUBLE" and right.type in INTEGERS:
        return filled("trunc({0})::bigint % {1} + ({0} - trunc({0}))", type_, left, right)
    if sign == "%" and type_ in ("FLOAT", "DOUBLE"):
        return native("mod", type_, cast(left, type_), cast(right, type_))
    template = f"{{0}} {sign[0]} {{1}}" if (sign, type_) != ("//", "HUGEINT") else "div({0}, {1})::numeric(38,0)"
    return filled(template, type_, cast(left, type_), cast(right, type_))


def _arithmetic_type(left: Value, right: Value) -> str:
    """Return the type in which DuckDB computes with two numbers.  A small literal does not widen a SMALLINT."""
    type_ = common_type([left.type, right.type])
    if {left.type, right.type} != {"SMALLINT", "INTEGER"}:
        return type_
    return "SMALLINT" if any(each.literal and abs(int(each.literal)) < 2**15 for each in (left, right)) else type_


def _decimal_arithmetic(sign: str, left: Value, right: Value, type_: str) -> Value:
    left, right = [cast(each, type_) if each.type in UNTYPED else each for each in (left, right)]
    first, second = scale_of(left.type), scale_of(right.type)
    if first is not None and second is not None:
        type_ = f"DECIMAL(*,{first + second if sign == '*' else max(first, second)})"
    return filled(f"{{0}} {sign} {{1}}", type_, left, right)


def _quotient(left: Value, right: Value, type_: str, *, allows_zero: bool) -> Value:
    template = "{0} / {1}"
    if allows_zero and not float(right.literal or 0):
        # Only atan2 tells the sign of a zero.
        sign = "" if right.kind in EXACT else " * atan2({1}, -1)"
        template = f"CASE WHEN {{1}} = 0 THEN ({{0}} * 'inf'::float8{sign})::{own_type(type_)} ELSE {{0}} / nullif({{1}}, 0) END"
    return filled(template, type_, cast(left, type_), cast(right, type_))


def _whole(name: str, value: Value) -> Value:
    if name == "trunc" and value.type in INTEGERS:
        return value
    if value.kind == "DECIMAL":
        return filled(name + "({0})", "DECIMAL(*,0)", value)
    return cast(filled(name + "({0})", "DOUBLE", argument(value, "DOUBLE")), "FLOAT" if value.type == "FLOAT" else "DOUBLE")


def _round(value: Value, places: Value | None = None) -> Value:
    if places is not None and places.literal is None and value.type == "DOUBLE":
        return native("round", "DOUBLE", value, argument(places, "INTEGER"))
    digits = 0 if places is None else _integer(places, "a number of digits")
    if value.kind in EXACT:
        scale = scale_of(value.type)
        if scale is not None and digits >= scale:
            return value
        type_ = value.type if value.type in INTEGERS else f"DECIMAL(*,{max(digits, 0)})"
        return filled(f"round({{0}}, {digits})::{own_type(type_)}", type_, value)
    result = _rounded_double(argument(value, "DOUBLE"), digits)
    return cast(result, "FLOAT") if value.type == "FLOAT" else result


def _rounded_double(number: Value, digits: int) -> Value:
    """Round the exact binary value, by which 2.675 is below the half.

    Scaling by a power of ten may move a number onto a half, but never across one.  So only halves need DuckDB's own, slower function.
    """
    exact = native("round", "DOUBLE", number, Value(f"({digits})", "INTEGER"))
    if Has.VOLATILE in number.has or abs(digits) > _EXACT_POWER_MAX:
        return exact
    if digits == 0:
        return filled(ROUNDED, "DOUBLE", number)
    there, back = ("*", "/") if digits > 0 else ("/", "*")
    power = f"1e{abs(digits)}::float8"
    units = f"({{0}} {there} {power})"
    plain = f"CASE WHEN abs({units} - trunc({units})) = 0.5 THEN {{1}} ELSE round({units}) {back} {power} END"
    return filled(f"CASE WHEN abs({{0}}) < 4e{15 - digits}::float8 THEN {plain} ELSE {{1}} END", "DOUBLE", number, exact)


def _round_even(value: Value, places: Value) -> Value:
    if value.kind not in NUMBERS or not is_plain(value.type):
        raise refusal(f"round_even of {value.type}")
    return native("round_even", _round(value, places).type, value, places)


# Any type.


def _choice(name: str, first: Value, *others: Value) -> Value:
    values = unified([each if name == "coalesce" else sortable(each) for each in (first, *others)])
    return combined(f"{name}({listed(values)})", values[0].type, values)


def _nullif(value: Value, other: Value) -> Value:
    (left, right), value = comparable([value, other]), settled(value)
    if left.type == value.type:
        return filled("nullif({0}, {1})::{type}", value.type, left, right, type=own_type(value.type))
    return filled("CASE WHEN {0} = {1} THEN NULL ELSE {2} END", value.type, left, right, value)


def _list(*items: Value) -> Value:
    type_ = list_of(common_type([each.type for each in items]))
    return combined(f"ARRAY[{listed(map(as_item, unified(items)))}]::{own_type(type_)}", type_, items)


def series(name: str, values: Sequence[Value]) -> tuple[str, str]:
    """Return the call that gives the rows of range or generate_series, and their type."""
    if len(values) == 3 and values[2].type == "INTERVAL":
        type_, unit, step = common_type(["TIMESTAMP", values[0].type, values[1].type]), "interval '1 microsecond'", values[2]
    elif 1 <= len(values) <= 3:
        values = [Value("0", "INTEGER"), *values] if len(values) == 1 else values
        type_, unit, step = "BIGINT", "1", argument(values[2] if values[2:] else Value("1", "INTEGER"), "BIGINT")
    else:
        raise refusal(f"{name} with {len(values)} arguments")
    start, stop = argument(values[0], type_), argument(values[1], type_)
    if name == "range":
        stop = filled(f"{{0}} - CASE WHEN {{1}} >= {unit} THEN {unit} ELSE - {unit} END", type_, stop, step)
    return f"generate_series({listed([start, stop, step])})", type_


def _series_list(name: str, *values: Value) -> Value:
    call, type_ = series(name, values)
    if any(Has.VOLATILE in each.has for each in values):
        raise refusal(f"a volatile argument of {name}")
    return combined(f"CASE WHEN num_nulls({listed(values)}) = 0 THEN ARRAY(SELECT {call}) END", list_of(type_), values)


# Texts.


def _texts(values: Sequence[Value]) -> list[Value]:
    if any(each.kind == "LIST" for each in values):
        raise refusal("a list among texts")
    return [cast(each, "VARCHAR") for each in values]


def _joined(*values: Value) -> Value:
    if all(opened(each).kind == "LIST" for each in values):
        return applied("||", *map(opened, values))
    return combined(" || ".join([each.sql for each in _texts(values)]), "VARCHAR", values)


def _concat(name: str, *values: Value) -> Value:
    if name == "concat" and values and all(opened(each).kind == "LIST" for each in values[:2]):
        return applied("list_concat", *map(opened, values))
    return combined(f"{name}({listed(_texts(values))})", "VARCHAR", values)


def _format(name: str, template: Value, first: Value, *others: Value) -> Value:
    for value in (first, *others):
        if not is_plain(value.type) or value.type == "TIMESTAMPTZ":
            raise refusal(f"{name} of {value.type} without a cast")
    return native(name, "VARCHAR", argument(template, "VARCHAR"), *map(settled, (first, *others)))


def _split_part(text: Value, separator: Value, place: Value) -> Value:
    if separator.literal and place.literal not in (None, "0"):
        return filled("split_part({0}, {1}, {2})", "VARCHAR", argument(text, "VARCHAR"), separator, place)
    item = applied("list_extract", applied("split", text, separator), place)
    return filled("CASE WHEN num_nulls({1}, {2}, {3}) = 0 THEN coalesce({0}, '') END", "VARCHAR", item, text, separator, place)


def _array_to_string(items: Value, separator: Value) -> Value:
    template = "CASE WHEN cardinality({0}) = 0 OR cardinality(array_remove({0}, NULL)) > 0 THEN array_to_string({0}, {1}) END"
    return filled(template, "VARCHAR", cast(items, "VARCHAR[]"), string(constant(separator, "a separator")))


def _pattern(value: Value, *, is_test: bool) -> str:
    """Translate a pattern of RE2.  is_test: it does not matter which text it matches.

    RE2 prefers the first match, and PostgreSQL the longest.  They agree if no choice within the pattern can be made in two ways.
    """
    parts, found = _PATTERN_PART.findall(constant(value, "a pattern")), []
    for part in parts:
        if part[0] == "\\" and part[1:].lower() in _CLASSES:
            part = f"[{'^' * part.isupper()}{part.lower()}]"
        part = re.sub(r"\\(.)", lambda escape: _CLASSES.get(escape[1], escape[0]), part)
        if part in ("(?", "[", "{") or any(each.isalnum() and each not in "tnfr" for each in re.findall(r"\\(.)", part)):
            raise refusal(f"{part} in a pattern")
        found.append(r"[^\n]" if part == "." else part)
    if not is_test and not _is_unambiguous(found):
        raise refusal(f"the pattern {value.sql}, which may match in several ways,")
    return "".join(found)


def _is_unambiguous(parts: Sequence[str]) -> bool:
    """Tell whether no repeated character could also begin the rest of a pattern, unless no other repetition follows but a last `.*`."""
    if "|" in parts:
        words = "".join(parts).removeprefix("(").removesuffix(")").lower().split("|")
        return all(word.isalnum() and sum(other.startswith(word) for other in words) == 1 for word in words)
    atoms: list[tuple[str, str]] = []
    for before, part in zip(["(", *parts], parts):
        if part[0] in "*+?{":
            if before[0] in "()^$*+?{" or part[1:].endswith("?"):
                return False
            atoms[-1] = (atoms[-1][0], "" if re.fullmatch(r"\{[1-9]\d*\}", part) else part)
        elif part[0] not in "()^$":
            atoms.append((part, ""))
    alphabet = "".join([*map(chr, range(1, 256)), *parts])
    try:
        takes = [set(re.findall(atom, alphabet, re.IGNORECASE)) for atom, _ in atoms]
    except re.error:
        return False
    repeated = [at for at, (_, count) in enumerate(atoms) if count]
    if len(repeated) == 2 and atoms[-1] in ((r"[^\n]", "*"), (r"[^\n]", "+")) and "\n" not in takes[repeated[0]]:
        return True
    for at in repeated[:-1]:
        for later in range(at + 1, len(atoms)):
            if takes[at] & takes[later]:
                return False
            if atoms[later][1] in ("", "+"):
                break
    return True


def _options(value: Value | None, allowed: str) -> str:
    options = "" if value is None else constant(value, "a text of options")
    if options.strip(allowed):
        raise refusal(f"the option {quoted_text(options)} of a pattern")
    return options


def _matches(frame: str, text: Value, pattern: Value, options: Value | None = None) -> Value:
    template = "{0} ~* {1}" if _options(options, "i") else "{0} ~ {1}"
    return filled(template, "BOOLEAN", argument(text, "VARCHAR"), string(frame % _pattern(pattern, is_test=True)))


def _regexp_extract(text: Value, pattern: Value, group: Value | None = None) -> Value:
    number = 0 if group is None else _integer(group, "a group")
    template = f"coalesce((regexp_match({{0}}, {{1}}))[{number + 1}], left({{0}}, 0))"
    return filled(template, "VARCHAR", argument(text, "VARCHAR"), string(f"({_pattern(pattern, is_test=False)})"))


def _repeated_pattern(pattern: Value) -> Value:
    """Translate a pattern that is applied again after each match.  The two databases continue differently after an empty one."""
    found = _pattern(pattern, is_test=False)
    parts = _PATTERN_PART.findall(found)
    if all(part[0] in "()^$*+?{" or after.startswith(("*", "?", "{0")) for part, after in zip(parts, [*parts[1:], ""])):
        raise refusal("repeating a pattern that matches an empty text")
    return string(found)


def _regexp_replace(text: Value, pattern: Value, replacement: Value, options: Value | None = None) -> Value:
    flags, written = _options(options, "gi"), constant(replacement, "a replacement")
    found = _repeated_pattern(pattern) if "g" in flags else string(_pattern(pattern, is_test=False))
    groups = _PATTERN_PART.findall(found.sql).count("(")
    if not set(re.findall(r"\\(.?)", written)).issubset("0123456789"[: groups + 1]):
        raise refusal(f"the replacement {replacement.sql}")
    values = argument(text, "VARCHAR"), found, string(written.replace("\\0", "\\&")), string(flags)
    return filled("regexp_replace({0}, {1}, {2}, {3})", "VARCHAR", *values)


def _regexp_extract_all(text: Value, pattern: Value, group: Value | None = None) -> Value:
    number = 0 if group is None else _integer(group, "a group")
    rows = f"SELECT item[{number + 1}] FROM regexp_matches({{0}}, {{1}}, 'g') WITH ORDINALITY items(item, place) ORDER BY place"
    whole = string(f"({_repeated_pattern(pattern).literal})")
    return filled(f"CASE WHEN {{0}} IS NOT NULL THEN ARRAY({rows}) END", "VARCHAR[]", argument(text, "VARCHAR"), whole)


def _regexp_split(text: Value, pattern: Value) -> Value:
    if "^" in _PATTERN_PART.findall(pattern.sql):
        raise refusal("^ in a separator")
    return filled("regexp_split_to_array({0}, {1})", "VARCHAR[]", argument(text, "VARCHAR"), _repeated_pattern(pattern))


# Times.


def _part(value: Value, allowed: Sequence[str] = tuple(_PARTS)) -> str:
    name = constant(value, "a part of a date").lower().removesuffix("s")
    if name not in allowed:
        raise refusal(f"the part {value.sql} here")
    return _PARTS[name]


def _moment(value: Value) -> Value:
    return value if value.type == "TIMESTAMPTZ" else argument(value, "TIMESTAMP")


def _date_part(part: Value, value: Value) -> Value:
    if value.type in ("INTERVAL", "TIME"):
        name = _part(part, ("year", "month", "day", "hour", "minute", "second", "epoch"))
    else:
        name, value = _part(part), _moment(value)
    if name == "epoch":
        return filled("date_part('epoch', {0})", "DOUBLE", value)
    if name in ("year", "isoyear") and value.type in MOMENTS:
        return filled(f"{_year(name)}::bigint", "BIGINT", value)
    return filled(f"trunc(date_part('{name}', {{0}}))::bigint", "BIGINT", value)


def _year(part: str = "year") -> str:
    """Return the template of a year.  The one before the year 1 is 0 in DuckDB, and -1 in dsdb."""
    return f"trunc(date_part('{part}', {{0}}) + 0.5::float8)"


def _date_trunc(part: Value, value: Value) -> Value:
    return filled(f"date_trunc('{_part(part, [*_MONTHS, *_SECONDS, 'decade'])}', {{0}})", _moment(value).type, _moment(value))


def _date_diff(part: Value, start: Value, end: Value) -> Value:
    if start.type == end.type == "TIME":
        start, end = [applied("+", cast(string("2000-01-01"), "DATE"), each) for each in (start, end)]
    elif "TIMESTAMPTZ" in (start.type, end.type) and _part(part) in (*_MONTHS, "day"):
        start, end = cast(start, "TIMESTAMP"), cast(end, "TIMESTAMP")
    name, ends = _part(part, [*_MONTHS, *_SECONDS]), [argument(each, "TIMESTAMP") for each in (end, start)]
    if name in ("day", "week"):
        return filled(f"({{0}}::date - {{1}}::date)::bigint / {1 if name == 'day' else 7}", "BIGINT", *ends)
    months = f"({_year()} * 12 + date_part('month', {{0}}) - 1) / {_MONTHS.get(name)}"
    units = months if name in _MONTHS else f"extract(epoch FROM date_trunc('{name}', {{0}})) / {_SECONDS[name]}"
    return filled("{0} - {1}", "BIGINT", *[filled(f"floor({units})::bigint", "BIGINT", each) for each in ends])


def _date_sub(part: Value, start: Value, end: Value) -> Value:
    """Count the complete units between two times."""
    name, ends = _part(part, [*_MONTHS, *_SECONDS]), [argument(each, "TIMESTAMP") for each in (start, end)]
    if name in _SECONDS:
        return filled(f"div(extract(epoch FROM {{1}} - {{0}}), {_SECONDS[name]})::bigint", "BIGINT", *ends)
    forward, backward = "{2} - ({0} + {2} * interval '1 month' > {1})::int", "{2} + ({1} - {2} * interval '1 month' > {0})::int"
    template = f"CASE WHEN {{0}} <= {{1}} THEN {forward} ELSE {backward} END / {_MONTHS[name]}"
    return filled(template, "BIGINT", *ends, _date_diff(string("month"), start, end))


def _time_bucket(width: Value, value: Value) -> Value:
    found = re.fullmatch(r"([1-9]\d{0,8}) ?([a-z]+?)s?", constant(width, "a width").lower())
    if found is None or value.type not in MOMENTS:
        raise refusal("this form of time_bucket")
    is_zoned = value.type == "TIMESTAMPTZ"
    template = "date_bin({1}, {0}, timestamp '2000-01-03')"
    if found[2] in _MONTHS:
        months, since = int(found[1]) * _MONTHS[found[2]], f"({_year()} - 2000) * 12 + date_part('month', {{0}}) - 1"
        template = f"timestamp '2000-01-01' + floor(({since}) / {months}) * interval '{months} months'"
    start = filled(template, "TIMESTAMP", _in_zone(string("UTC"), value) if is_zoned else _moment(value), argument(width, "INTERVAL"))
    return _in_zone(string("UTC"), start) if is_zoned else cast(start, value.type)


def _in_zone(zone: Value, value: Value) -> Value:
    if value.type not in MOMENTS[1:] or not re.fullmatch(r"UTC|[A-Za-z]+/[A-Za-z_/]+", constant(zone, "a time zone")):
        raise refusal(f"{value.type} AT TIME ZONE {zone.sql}")
    return filled("{0} AT TIME ZONE {1}", "TIMESTAMP" if value.type == "TIMESTAMPTZ" else "TIMESTAMPTZ", value, zone)


def _format_parts(format_: Value, allowed: Sequence[str]) -> list[str]:
    parts: list[str] = re.findall(r'%-?.?|["\\]|[^%"\\]+', constant(format_, "a format"))
    for part in parts:
        if part[0] in '%"\\' and part not in allowed:
            raise refusal(f"{part} in this format")
    return parts


def _strftime(value: Value, format_: Value) -> Value:
    if format_.type in MOMENTS:
        value, format_ = format_, value
    # Empty quotes keep two fields apart.
    own = '""'.join([_FIELDS.get(part, f'"{part}"') for part in _format_parts(format_, list(_FIELDS))])
    moment = _moment(value)
    text = filled("to_char({0}, {1})", "VARCHAR", moment, string(own or '""'))
    if "YY" not in own or moment.type != "TIMESTAMP":
        return text
    # DuckDB writes a year before Christ with a minus.
    early = native("strftime", "VARCHAR", moment, settled(format_))
    return filled("CASE WHEN {0} < timestamp '0001-01-01' THEN {1} ELSE {2} END", "VARCHAR", moment, early, text)


def _year_and_week(value: Value) -> Value:
    year, week = [_date_part(string(part), argument(value, "TIMESTAMP")) for part in ("isoyear", "week")]
    return filled("{0} * 100 + CASE WHEN {0} > 0 THEN {1} ELSE - {1} END", "BIGINT", year, week)


def parsed_time(name: str, text: Value, format_: Value) -> Value:
    """Translate strptime or try_strptime to DuckDB's own."""
    if re.search("%[zZn]", constant(format_, "a format")):
        raise refusal("a time zone or nanoseconds in this format")
    return native(name, "TIMESTAMP", argument(text, "VARCHAR"), format_)


def _strptime(text: Value, format_: Value) -> Value:
    """Rewrite the text to the ISO format, whose cast checks the fields."""
    digits = {**dict.fromkeys(_NUMERIC_FIELDS, "([0-9]{1,2})"), "%Y": "([0-9]{4})", "%b": "([A-Za-z]{3})", "%B": "([A-Za-z]{3,9})"}
    try:
        parts = _format_parts(format_, list(digits))
    except FeatureNotSupportedError:
        return parsed_time("strptime", text, format_)
    fields = ["%m" if part in ("%b", "%B") else part for part in parts if part in digits]
    pattern = "".join([digits.get(part) or re.escape(part) for part in parts])
    defaults = zip(_NUMERIC_FIELDS, ("1900", "01", "01", "00", "00", "00"))
    iso = "{}-{}-{} {}:{}:{}".format(*[f"\\{fields.index(field) + 1}" if field in fields else default for field, default in defaults])
    if len(set(fields)) < len(fields):
        raise refusal("a format that repeats a field")
    template = "CASE WHEN {0} ~ {1} THEN regexp_replace({0}, {1}, {2}) ELSE {0} || ' does not match ' || {3} END::timestamp"
    return filled(template, "TIMESTAMP", argument(text, "VARCHAR"), string(f"^{pattern}$"), string(iso), format_)


def interval(unit: str, count: Value) -> Value:
    """Translate INTERVAL count unit."""
    name = _part(string(unit), [*_MONTHS, *_SECONDS, "microsecond"])
    if count.literal is not None and name != "quarter":
        if not count.literal.removeprefix("-").isdecimal():
            raise refusal(f"INTERVAL {count.sql} {unit}")
        return cast(string(f"{count.literal} {name}"), "INTERVAL")
    if count.literal is not None:
        return cast(string(f"{3 * int(count.literal[:18])} months" if count.literal.isdecimal() else "quarters"), "INTERVAL")
    return applied("*", cast(string("3 months" if name == "quarter" else f"1 {name}"), "INTERVAL"), argument(count, "BIGINT"))


FUNCTIONS: dict[str, Callable[..., Value]] = {
    **{sign: partial(_arithmetic, sign) for sign in ("+", "-", "*", "/", "//", "%")},
    **{name: partial(_whole, name) for name in ("floor", "ceil", "ceiling", "trunc")},
    **{name: partial(_choice, name) for name in ("coalesce", "greatest", "least")},
    **{name: partial(_series_list, name) for name in ("range", "generate_series")},
    **{name: partial(_concat, name) for name in ("concat", "concat_ws")},
    **{name: partial(_date_part, string(name)) for name in _PARTS if name not in ("dow", "doy")},
    **{f"to_{name}s": partial(interval, name) for name in (*_MONTHS, *_SECONDS)},
    **dict.fromkeys(("date_part", "datepart"), _date_part),
    **dict.fromkeys(("date_trunc", "datetrunc"), _date_trunc),
    **dict.fromkeys(("date_diff", "datediff"), _date_diff),
    **dict.fromkeys(("date_sub", "datesub"), _date_sub),
    **dict.fromkeys(("list_value", "list_pack"), _list),
    **dict.fromkeys(("regexp_split_to_array", "string_split_regex", "str_split_regex"), _regexp_split),
    "mod": partial(_arithmetic, "%"),
    "fdiv": lambda left, right: _whole("floor", _arithmetic("/", left, right)),
    "round": _round,
    "ifnull": lambda value, other: _choice("coalesce", value, other),
    "typeof": lambda value: filled(
        "CASE WHEN {0} IS NULL THEN {1} ELSE {1} END", "VARCHAR", value, string(shown_type(settled(value).type))
    ),
    "nullif": _nullif,
    "||": _joined,
    **{name: partial(_format, name) for name in ("format", "printf")},
    "round_even": _round_even,
    "try_strptime": partial(parsed_time, "try_strptime"),
    "split_part": _split_part,
    "array_to_string": _array_to_string,
    "regexp_matches": partial(_matches, "%s"),
    "regexp_full_match": partial(_matches, "^(?:%s)$"),
    "regexp_extract": _regexp_extract,
    "regexp_extract_all": _regexp_extract_all,
    "regexp_replace": _regexp_replace,
    **NESTED_FUNCTIONS,
    "date": lambda value: cast(value, "DATE"),
    "dayname": lambda value: _strftime(value, string("%A")),
    "monthname": lambda value: _strftime(value, string("%B")),
    "yearweek": _year_and_week,
    "time_bucket": _time_bucket,
    "timezone": _in_zone,
    "strftime": _strftime,
    "strptime": _strptime,
}


def called(name: str, *arguments: Value) -> Value:
    """Translate a call of a scalar function or an operator.  Raises FeatureNotSupportedError."""
    try:
        return _called(name, arguments)
    except FeatureNotSupportedError:
        if (nested := tuple(map(opened, arguments))) == arguments:
            raise
    return _called(name, nested)


def _called(name: str, arguments: Sequence[Value]) -> Value:
    if name in FUNCTIONS and _accepts(FUNCTIONS[name], arguments):
        try:
            return FUNCTIONS[name](*arguments)
        except FeatureNotSupportedError:
            # DuckDB's own function takes the other patterns and formats.
            if not any(each.template.startswith("@") for each in SCALARS.get(name, ())):
                raise
            for each in arguments[{"strftime": 1, "regexp_replace": 3}.get(name, 2) :]:
                constant(each, f"a last argument of {name}")
    return applied(name, *arguments)


def _accepts(function: Callable[..., Value], arguments: Sequence[Value]) -> bool:
    try:
        inspect.signature(function).bind(*arguments)
    except TypeError:
        return False
    return True
