"""Predicate push-down: turns the conditions of a query on a file into an Arrow filter, so that the client sends fewer rows.

    FROM read_parquet('f') AS f JOIN t … WHERE f.day >= '2024-01-01' AND f.n IN (1, 2) AND …
                                               └──────────── of this SELECT, on this file alone, with constants ──┘

Invariants:
- The node still applies all conditions.  The client leaves out a row only if a condition is certainly not true for it.
- A condition is used only if Arrow compares as SQL does: integers, decimals, text, dates and times of day, but not floats, because of NaN.

Not here: finding the conditions (`dsdb.sql.parse.table_reads`).
"""

import re
from collections.abc import Sequence
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    import pyarrow as pa
    import pyarrow.compute as pc

    from dsdb.sql.parse.table_reads import Condition, Constant, TableRead

_DAY = re.compile(r"\d{4}-\d\d-\d\d")
_MOMENT = re.compile(r"\d{4}-\d\d-\d\d( \d\d:\d\d(:\d\d(\.\d{1,6})?)?)?")
_KINDS: dict[type, str] = {int: "number", Decimal: "number", str: "text", date: "DATE"}
_DIGITS_MAX = 18
"""Most digits of a compared number.  Conditions with more are left to the node."""


def conditions_on(name: str, tables: "Sequence[TableRead]", parameters: Sequence[Any] = ()) -> "tuple[Condition, ...]":
    """Return the conditions on a table, with the values of their parameters.  Returns none unless the query reads it exactly once."""
    uses, found = [table for table in tables if table.name == name], []
    for condition in uses[0].conditions if len(uses) == 1 else ():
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
        plain = value if value.tzinfo is None else value.astimezone(UTC).replace(tzinfo=None)
        return msgspec.structs.replace(constant, kind="TIMESTAMP" if value.tzinfo is None else "TIMESTAMPTZ", text=plain.isoformat(" "))
    kind = _KINDS.get(type(value))
    return None if kind is None else msgspec.structs.replace(constant, kind=kind, text=str(value))


def filter_of(conditions: "Sequence[Condition]", schema: "pa.Schema") -> "pc.Expression | None":
    """Return an Arrow filter for the conditions that Arrow can check on a file's columns; None if there are none."""
    import pyarrow as pa
    import pyarrow.compute as pc

    whole = None
    for condition in conditions:
        if len(schema.get_all_field_indices(condition.column)) != 1:
            continue
        kind, field = schema.field(condition.column).type, pc.field(condition.column)
        try:
            found = [_value(constant, kind) for constant in condition.constants]
        except (pa.ArrowException, ValueError, ArithmeticError):
            continue
        values = [value for value in found if value is not None]
        if len(values) < len(found):
            continue
        match condition.operator:
            case "EQ":
                one = field.isin(pa.array([value.as_py() for value in values], kind))
            case "GT":
                one = field > values[0]
            case "GTE":
                one = field >= values[0]
            case "LT":
                one = field < values[0]
            case _:
                one = field <= values[0]
        whole = one if whole is None else whole & one
    return whole


def _value(constant: "Constant", kind: "pa.DataType") -> "pa.Scalar | None":
    """Convert a constant to a column's type.  Returns None if SQL might compare them in another way."""
    import pyarrow as pa

    what, text = constant.kind, constant.text
    if what == "number" and len(text) <= _DIGITS_MAX and re.fullmatch(r"-?\d+(\.\d+)?", text):
        if pa.types.is_integer(kind) and "." not in text:
            return pa.scalar(int(text), kind)
        if pa.types.is_decimal128(kind):
            return pa.scalar(Decimal(text), kind)
    if what == "text" and (pa.types.is_string(kind) or pa.types.is_large_string(kind)):
        return pa.scalar(text, kind)
    if what in ("text", "DATE") and pa.types.is_date32(kind) and _DAY.fullmatch(text):
        return pa.scalar(date.fromisoformat(text), kind)
    moments = ("text", "DATE", "TIMESTAMP") if pa.types.is_timestamp(kind) and kind.tz is None else ("text", "TIMESTAMPTZ")
    if what in moments and pa.types.is_timestamp(kind) and _MOMENT.fullmatch(text):
        moment = datetime.fromisoformat(text)
        return pa.scalar(moment if kind.tz is None else moment.replace(tzinfo=UTC), pa.timestamp("us", kind.tz)).cast(kind)
    return None
