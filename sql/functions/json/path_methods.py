"""The methods of paths that convert one scalar to another: .abs(), .bigint(), .string(), .datetime() and their like.

Invariants:
- Without a time zone, as in jsonb_path_query(), a conversion or comparison that needs one raises 0A000, also in a silent call.

Not here: the methods of arrays and objects (`path`).
"""

import math
import re
from collections.abc import Callable
from decimal import ROUND_CEILING, ROUND_FLOOR, ROUND_HALF_UP, Decimal
from functools import partial
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidTextError,
    NonNumericItemError,
    NumericOutOfRangeError,
    PathDatetimeError,
    SqlError,
)
from dsdb.sql.functions.casts import cast_function
from dsdb.sql.functions.times.from_char import read_strictly
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.builtin.timetz import TIMETZ, present_offset, time_and_offset, zoned_time
from dsdb.sql.types.json_text import json_typeof, jsonb_text
from dsdb.sql.types.sql_type import BIGINT, BOOL, DATE, DOUBLE, INT, NUMERIC, TIME, TIMESTAMP, TIMESTAMPTZ, SqlType
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.sql.types.times.calendar import is_infinite_timestamp
from dsdb.sql.types.times.time_format import format_timestamp, round_seconds, rounded
from dsdb.sql.types.times.time_zone import UTC, TimeZone, offset_text
from dsdb.storage.datum import DAY_MICROSECONDS, Datum

# ---- Dates and times, which JSON has as strings ----

TIME_METHODS = {"date": DATE, "time": TIME, "time_tz": TIMETZ, "timestamp": TIMESTAMP, "timestamp_tz": TIMESTAMPTZ}
"""The methods that convert to one type."""
ZONED = (TIMETZ, TIMESTAMPTZ)
_OF_DAY = (TIME, TIMETZ)
_ISO = deferrable_pattern(
    r"\s*(?:(?P<date>[0-9]+-\s*[0-9]+-\s*[0-9]+)(?P<between>[ T])?)?\s*"
    r"(?P<time>[0-9]+:\s*[0-9]+:\s*[0-9]+(?P<fraction>\.[0-9]+)?)?(?P<zone>.*)",
    re.ASCII | re.DOTALL,
)
_DIGITS_MAX = 6


class Moment(msgspec.Struct, frozen=True):
    """A date or a time.  local: microseconds since midnight, or since 1970 if it has a date; offset: east of Greenwich, if it is zoned."""

    type: SqlType
    local: int
    offset: int = 0

    @property
    def datum(self) -> Datum:
        """The value of SQL."""
        if self.type == TIMETZ:
            return zoned_time(self.local, self.offset)
        return self.local // DAY_MICROSECONDS if self.type == DATE else self.local - self.offset

    def __str__(self) -> str:
        """Return the form of ISO 8601, with the offset that it was read with."""
        if self.type == DATE:
            return format_text(self.datum, DATE)
        text = format_text(self.local, TIME) if self.type in _OF_DAY else format_timestamp(self.local, with_zone=False).replace(" ", "T", 1)
        text, blank, era = text.partition(" ")
        offset = offset_text(self.offset) if self.type in ZONED and not is_infinite_timestamp(self.local) else ""
        return f"{text}{offset}{':00' * (len(offset) == 3)}{blank}{era}"


def moment_of(text: str, type_: SqlType, zone: TimeZone) -> Moment:
    """Return the moment for the text of a value of SQL.  A TIMESTAMPTZ gets the offset of a zone."""
    value = parse_text(text, type_)
    if isinstance(value, str):
        return Moment(type_, *time_and_offset(value))
    assert isinstance(value, int), value
    offset = zone.offset_at(value) if type_ == TIMESTAMPTZ and not is_infinite_timestamp(value) else 0
    return Moment(type_, value * DAY_MICROSECONDS if type_ == DATE else value + offset, offset)


def by_template(text: str, template: str) -> Moment:
    """Read a text in the format of to_timestamp(), whose words decide the type.  Raises as `read_strictly` does."""
    days, time, offset = read_strictly(text, template)
    local = (days or 0) * DAY_MICROSECONDS + (time or 0)
    if time is None:
        return Moment(DATE, local)
    types = (TIME, TIMETZ) if days is None else (TIMESTAMP, TIMESTAMPTZ)
    return Moment(types[offset is not None], local, offset or 0)


def recognised(text: str, method: str) -> Moment:
    """Read a text in a form of ISO 8601.  Raises PathDatetimeError."""
    found = _ISO.fullmatch(text)
    if found is not None and (found["date"] or found["time"]):
        template = "YYYY-MM-DD" * bool(found["date"])
        if found["time"]:
            template += {"T": '"T"', " ": " ", None: ""}[found["between"]] + "HH24:MI:SS" + ".US" * bool(found["fraction"])
            template += "TZ" * bool(found["zone"].strip(BLANKS))
        try:
            return by_template(text, template)
        except SqlError:
            pass
    raise _unrecognised(text, method)


def _unrecognised(text: str, method: str) -> PathDatetimeError:
    hint = "Give .datetime() a template for the format." if method == "datetime" else None
    return PathDatetimeError(f'{method} format is not recognized: "{text}"', hint=hint)


def converted(text: str, method: str, digits: int | None, zone: TimeZone | None) -> Moment:
    """Return the result of one of TIME_METHODS.  digits: of a second.  Raises PathDatetimeError, FeatureNotSupportedError."""
    found, target = recognised(text, method), TIME_METHODS[method]
    lacks_parts = found.type == DATE or (found.type, target) == (TIMESTAMP, TIMETZ) if target in _OF_DAY else found.type in _OF_DAY
    if lacks_parts:
        raise _unrecognised(text, method)
    found = _as_type(found, target, zone)
    if digits is None or digits >= _DIGITS_MAX:
        return found
    if target in _OF_DAY:
        return Moment(target, rounded(found.local, 10 ** (_DIGITS_MAX - digits)), found.offset)
    value = round_seconds(found.local - found.offset, TIMESTAMP.definition.with_arguments([digits]))
    assert isinstance(value, int), value
    return Moment(target, value + found.offset, found.offset)


def _as_type(moment: Moment, target: SqlType, zone: TimeZone | None) -> Moment:
    source, local, offset = moment.type, moment.local, moment.offset
    if source == target:
        return moment
    if zone is None and (source in ZONED) != (target in ZONED):
        message = f"cannot convert value from {source.definition.entry.name} to {target.definition.entry.name} without time zone usage"
        raise FeatureNotSupportedError(message, hint="Use the function whose name ends in _tz.")
    zone = zone or UTC
    if source == TIMESTAMPTZ:
        local, offset = zone.to_local(local - offset), zone.offset_at(local - offset)
    elif target in ZONED:
        offset = present_offset(zone) if target == TIMETZ else local - zone.to_utc(local)
    local = local % DAY_MICROSECONDS if target in _OF_DAY else local - local % DAY_MICROSECONDS if target == DATE else local
    return Moment(target, local, offset if target in ZONED else 0)


def sort_keys(left: Moment, right: Moment, zone: TimeZone | None) -> list[tuple[int, int]] | None:
    """Return keys that compare as two moments do; None if only one has a date.  Raises FeatureNotSupportedError."""
    if (left.type in _OF_DAY) != (right.type in _OF_DAY):
        return None
    zoned = next((each.type for each in (left, right) if each.type in ZONED), None)
    pair = [each if zoned is None else _as_type(each, zoned, zone) for each in (left, right)]
    return [(each.local - each.offset, -each.offset if zoned == TIMETZ else 0) for each in pair]


# ---- Numbers, booleans and strings ----


def type_of_item(item: Any) -> str:
    """Return the result of .type()."""
    return item.type.general_name if type(item) is Moment else json_typeof(item)


def is_number(item: Any) -> bool:
    """Tell whether a value of a path is a number."""
    return type(item) in (int, Decimal)


def _misapplied(method: str, kinds: str) -> NonNumericItemError:
    return NonNumericItemError(f"jsonpath item method .{method}() can only be applied to a {kinds} value")


def _text(item: Any, method: str, kinds: str = "string or numeric") -> str:
    if not isinstance(item, str) and not is_number(item):
        raise _misapplied(method, kinds)
    return item if isinstance(item, str) else jsonb_text(item)


def _parsed(text: str, type_: SqlType, method: str, named: SqlType | None = None) -> Any:
    try:
        return parse_text(text, type_)
    except InvalidTextError, NumericOutOfRangeError:
        message = f'argument "{text}" of jsonpath item method .{method}() is invalid for type {(named or type_).general_name}'
        raise NonNumericItemError(message) from None


def _double(item: Any) -> Any:
    try:
        value = parse_text(_text(item, "double"), DOUBLE)
    except InvalidTextError, NumericOutOfRangeError:
        value = math.nan
    if not isinstance(value, float) or not math.isfinite(value):
        raise NonNumericItemError("argument of jsonpath item method .double() is not a valid double precision number")
    to_decimal = cast_function(DOUBLE, NUMERIC)
    return to_decimal(value) if isinstance(item, str) and to_decimal is not None else item


def _rounding(method: str, rounding: str, item: Any) -> Any:
    if not is_number(item):
        raise _misapplied(method, "numeric")
    return int(Decimal(item).to_integral_value(rounding)) if rounding else Decimal(item).copy_abs()


def _integer(method: str, type_: SqlType, item: Any) -> Any:
    return _parsed(_text(_rounding(method, ROUND_HALF_UP, item) if is_number(item) else item, method), type_, method)


def _boolean(item: Any) -> bool:
    if isinstance(item, bool):
        return item
    return bool(_parsed(_text(item, "boolean", "boolean, string, or numeric"), INT if is_number(item) else BOOL, "boolean", BOOL))


def decimal(method: str, item: Any, *digits: int) -> Any:
    """Return the result of .number() or .decimal().  digits: the precision and the scale.  Raises InvalidParameterError for these."""
    text = _text(item, method)
    if not _parsed(text, NUMERIC, method).is_finite():
        raise NonNumericItemError(f"NaN or Infinity is not allowed for jsonpath item method .{method}()")
    if any(abs(each) >= 2**31 for each in digits):
        raise NonNumericItemError(f"an argument of jsonpath item method .{method}() is out of range for type integer")
    return _parsed(text, NUMERIC.definition.with_arguments(digits), method)


def _string(item: Any) -> str:
    if isinstance(item, bool | Moment):
        return str(item).lower() if isinstance(item, bool) else str(item)
    return _text(item, "string", "boolean, string, numeric, or datetime")


SCALAR_METHODS: dict[str, Callable[..., Any]] = {
    **{name: partial(_rounding, name, how) for name, how in (("abs", ""), ("floor", ROUND_FLOOR), ("ceiling", ROUND_CEILING))},
    **{name: partial(_integer, name, type_) for name, type_ in (("integer", INT), ("bigint", BIGINT))},
    **{name: partial(decimal, name) for name in ("decimal", "number")},
    "double": _double,
    "boolean": _boolean,
    "string": _string,
}
"""Each takes a value, and then the method's arguments."""
