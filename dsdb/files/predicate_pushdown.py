"""Predicate push-down: turns the conditions of a query on a file into an Arrow filter, so that the client sends fewer rows.

    FROM read_parquet('f') AS f JOIN t … WHERE f.day >= '2024-01-01' AND f.n IN (1, 2) AND …
                                               └──────────── of this SELECT, on this file alone, with constants ──┘

Invariants:
- The node still applies all conditions.  The client leaves out a row only if a condition is certainly not true for it.
- A condition is used only if Arrow compares as SQL does: integers, decimals, dates and timestamps, but not floats, because of NaN.
- The filter holds for every time zone and collation, which only the node knows.  So texts are compared only for equality.

Not here: finding the conditions (`dsdb.sql.parse.table_reads`).
"""

import re
from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    import pyarrow as pa
    import pyarrow.compute as pc

    from dsdb.sql.parse.table_reads import Condition, Constant, TableRead

_DAY = re.compile(r"\d{4}-\d\d-\d\d")
_MOMENT = re.compile(r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d(\.\d{1,6})?)?(Z|[+-]\d\d(:\d\d)?)?)?")
_ZONE_OFFSET_MAX = timedelta(days=8)
"""A session's time zone may be a week from UTC, and more in summer."""
_KINDS: dict[type, str] = {int: "number", Decimal: "number", str: "text", date: "DATE"}
_DIGITS_MAX = 18
"""Most digits of a compared number.  Conditions with more are left to the node."""


def conditions_on(read: "TableRead", parameters: Sequence[Any] = ()) -> "tuple[Condition, ...]":
    """Return the conditions on a table, with the values of their parameters."""
    found = []
    for condition in read.conditions:
        constants = [_with_value(constant, parameters) for constant in condition.constants]
        if len(known := tuple(filter(None, constants))) == len(constants):
            found.append(msgspec.structs.replace(condition, constants=known))
    return tuple(found)


def _with_value(constant: "Constant", parameters: Sequence[Any]) -> "Constant | None":
    """Replace a parameter by its value; None if it has none, or one of another type."""
    if constant.kind != "parameter":
        return constant
    value = parameters[int(constant.text) - 1] if int(constant.text) <= len(parameters) else None
    if type(value) is datetime:
        if value.tzinfo is None:
            return msgspec.structs.replace(constant, kind="TIMESTAMP", text=str(value))
        return msgspec.structs.replace(constant, kind="TIMESTAMPTZ", text=str(value.astimezone(UTC)))
    kind = _KINDS.get(type(value))
    return None if kind is None else msgspec.structs.replace(constant, kind=kind, text=str(value))


def filter_of(conditions: "Sequence[Condition]", schema: "pa.Schema") -> "pc.Expression | None":
    """Return an Arrow filter for the conditions that Arrow can check on a file's columns; None if there are none."""
    import pyarrow as pa

    if len(set(map(str.lower, schema.names))) < len(schema):
        # DuckDB's dialect renames a column that differs from an earlier one only in case.
        return None
    whole = None
    for condition in conditions:
        if len(schema.get_all_field_indices(condition.column)) != 1:
            continue
        try:
            one = _comparison(condition, schema.field(condition.column))
        except pa.ArrowException, ValueError, ArithmeticError:
            continue
        if one is not None:
            whole = one if whole is None else whole & one
    return whole


def _comparison(condition: "Condition", column: "pa.Field") -> "pc.Expression | None":
    """Return a filter that keeps at least the rows that meet a condition, or None."""
    import pyarrow as pa
    import pyarrow.compute as pc

    from dsdb.sql.rows.nested_values import JSON_TEXTS

    kind, field = column.type, pc.field(column.name)
    if (pa.types.is_string(kind) or pa.types.is_large_string(kind)) and (condition.operator != "EQ" or column.metadata == JSON_TEXTS):
        return None
    values = [_value(constant, kind) for constant in condition.constants]
    if None in values:
        return None
    if pa.types.is_timestamp(kind) and kind.tz is not None and any(value.tzinfo is None for value in values):
        moments = [value.replace(tzinfo=UTC) for value in values]
        low, high = _scalar(min(moments) - _ZONE_OFFSET_MAX, kind), _scalar(max(moments) + _ZONE_OFFSET_MAX, kind)
    elif condition.operator == "EQ":
        return field.isin(pa.array([_scalar(value, kind) for value in values], kind))
    else:
        low = high = _scalar(values[0], kind)
    filters = {"GT": field > low, "GTE": field >= low, "LT": field < high, "LTE": field <= high, "EQ": (field >= low) & (field <= high)}
    return filters[condition.operator]


def _scalar(value: Any, kind: "pa.DataType") -> "pa.Scalar":
    """Convert a value to a column's type.  Raises an error if it does not fit exactly."""
    import pyarrow as pa

    return pa.scalar(value, pa.timestamp("us", kind.tz)).cast(kind) if pa.types.is_timestamp(kind) else pa.scalar(value, kind)


def _value(constant: "Constant", kind: "pa.DataType") -> Any:
    """Return a constant's value for a column of a type.  Returns None if SQL might compare them in another way."""
    import pyarrow as pa

    what, text = constant.kind, constant.text
    if what == "number" and len(text) <= _DIGITS_MAX and re.fullmatch(r"-?\d+(\.\d+)?", text):
        if pa.types.is_integer(kind) and "." not in text:
            return int(text)
        if pa.types.is_decimal128(kind):
            return Decimal(text)
    if what == "text" and (pa.types.is_string(kind) or pa.types.is_large_string(kind)):
        return text
    if what in ("text", "DATE") and pa.types.is_date32(kind) and _DAY.fullmatch(text):
        return date.fromisoformat(text)
    if pa.types.is_timestamp(kind) and (_DAY if what == "DATE" else _MOMENT).fullmatch(text):
        if what in ("text", "TIMESTAMPTZ") and kind.tz is not None:
            return datetime.fromisoformat(text)
        if what in ("text", "DATE", "TIMESTAMP") and (moment := datetime.fromisoformat(text)).tzinfo is None:
            return moment
    return None
