"""The methods of paths that convert one scalar to another: .abs(), .bigint(), .string() and their like.

Not here: dates and times (`path_times`), and the methods of arrays and objects (`path`).
"""

import math
from collections.abc import Callable
from decimal import ROUND_CEILING, ROUND_FLOOR, ROUND_HALF_UP, Decimal
from functools import partial
from typing import Any

from dsdb.sql.errors import InvalidTextError, NonNumericItemError, NumericOutOfRangeError
from dsdb.sql.functions.casts import cast_function
from dsdb.sql.functions.json.path_times import Moment
from dsdb.sql.types.json_text import json_typeof, jsonb_text
from dsdb.sql.types.sql_type import BIGINT, BOOL, DOUBLE, INT, NUMERIC, SqlType
from dsdb.sql.types.text_format import parse_text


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
    except (InvalidTextError, NumericOutOfRangeError):
        message = f'argument "{text}" of jsonpath item method .{method}() is invalid for type {(named or type_).general_name}'
        raise NonNumericItemError(message) from None


def _double(item: Any) -> Any:
    try:
        value = parse_text(_text(item, "double"), DOUBLE)
    except (InvalidTextError, NumericOutOfRangeError):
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
