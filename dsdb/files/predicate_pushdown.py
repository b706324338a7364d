"""Predicate push-down: finds the conditions of a query on a file, so that the client need not send rows that cannot match.

    FROM read_parquet('f') AS f JOIN t … WHERE f.day >= '2024-01-01' AND f.n IN (1, 2) AND …
                                               └──────────── of this SELECT, on this file alone, with constants ──┘

Invariants:
- The node still applies all conditions.  The client leaves out a row only if a condition is certainly not true for it.
- A condition is used only if Arrow compares as SQL does: integers, decimals, text, dates and times of day, but not floats, because of NaN.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    import pyarrow as pa
    import pyarrow.compute as pc
    from sqlglot import exp

_DAY = re.compile(r"\d{4}-\d\d-\d\d")
_MOMENT = re.compile(r"\d{4}-\d\d-\d\d( \d\d:\d\d(:\d\d(\.\d{1,6})?)?)?")
_DIGITS_MAX = 18
"""Most digits of a compared number.  Conditions with more are left to the node."""
_TURNED = {"GT": "LT", "GTE": "LTE", "LT": "GT", "LTE": "GTE", "EQ": "EQ"}


class Constant(msgspec.Struct, frozen=True):
    """A constant in a query.  kind: number, text, or its declared SQL type."""

    kind: str
    text: str


class Condition(msgspec.Struct, frozen=True):
    """A comparison of a column with constants, which is true if it holds for one of them.  operator: EQ, GT, GTE, LT or LTE."""

    column: str
    operator: str
    constants: tuple[Constant, ...]


def tables_in(sql: str) -> "list[exp.Table]":
    """Return all tables in a statement.  Returns none if it cannot be parsed; the node will report the error."""
    from sqlglot import exp

    from dsdb.sql.errors import SqlError
    from dsdb.sql.parse.parser import ExplainStatement, parse_general

    try:
        statements = parse_general(sql)
    except SqlError:
        return []
    trees = [(each.tree.statement if isinstance(each.tree, ExplainStatement) else each).row_tree for each in statements]
    return [table for tree in trees if isinstance(tree, exp.Expr) for table in tree.find_all(exp.Table)]


def has_renamed(tables: "Sequence[exp.Table]") -> bool:
    """Return whether a table renames its columns by position: FROM t AS a (x, y)."""
    return any(table.alias_column_names for table in tables)


def conditions_on(name: str, tables: "Sequence[exp.Table]", parameters: Sequence[Any] = ()) -> tuple[Condition, ...]:
    """Return the conditions on a table.  Returns none unless the query reads the table exactly once."""
    uses = [table for table in tables if table.name == name]
    return tuple(_of_table(uses[0], parameters)) if len(uses) == 1 else ()


def _of_table(table: "exp.Table", parameters: Sequence[Any]) -> Iterator[Condition]:
    """Yield the conditions on a table in the WHERE of its own SELECT.

    Each is false or NULL if its column is NULL.  So rows can be left out even on the side of an outer join that is extended with NULLs.
    """
    from sqlglot import exp

    place = table.parent
    select = place.parent if isinstance(place, exp.From | exp.Join) else None
    where = select.args.get("where") if isinstance(select, exp.Select) else None
    if where is None or table.args.get("joins") or table.args.get("sample") or table.alias_column_names:
        return
    assert select is not None, where
    is_alone = not select.args.get("joins") and not select.args.get("laterals")
    for part in where.this.flatten() if isinstance(where.this, exp.And) else [where.this]:
        column, operator, values = _parts(part.unnest())
        if column is None or column.args.get("db") or (column.table or (table.alias_or_name if is_alone else "")) != table.alias_or_name:
            continue
        constants = [_constant(value, parameters) for value in values]
        known = tuple(constant for constant in constants if constant is not None)
        if constants and len(known) == len(constants):
            for at, one in enumerate(operator.split()):
                yield Condition(column.name, one, known if one == "EQ" else known[at : at + 1])


def _parts(node: "exp.Expr") -> "tuple[exp.Column | None, str, list[exp.Expr]]":
    """Split a comparison into its column, its operator, and the values."""
    from sqlglot import exp

    if isinstance(node, exp.Between) and isinstance(node.this, exp.Column) and not node.args.get("symmetric"):
        return node.this, "GTE LTE", [node.args["low"], node.args["high"]]
    if isinstance(node, exp.In) and isinstance(node.this, exp.Column) and node.expressions:
        return node.this, "EQ", node.expressions
    operator = type(node).__name__
    if operator in _TURNED and isinstance(node, exp.Binary):
        if isinstance(node.left, exp.Column):
            return node.left, operator, [node.right]
        if isinstance(node.right, exp.Column):
            return node.right, _TURNED[operator], [node.left]
    return None, "", []


def _constant(node: "exp.Expr", parameters: Sequence[Any]) -> Constant | None:
    from sqlglot import exp

    if isinstance(node, exp.Literal):
        return Constant("text" if node.is_string else "number", node.this)
    if isinstance(node, exp.Neg) and isinstance(node.this, exp.Literal) and not node.this.is_string:
        return Constant("number", f"-{node.this.this}")
    if isinstance(node, exp.Cast) and isinstance(node.this, exp.Literal) and node.this.is_string:
        return Constant(node.to.this.name, node.this.this)
    if isinstance(node, exp.Parameter) and node.name.isdigit() and 0 < int(node.name) <= len(parameters):
        return _given(parameters[int(node.name) - 1])
    return None


def _given(value: Any) -> Constant | None:
    kind = type(value)
    if kind is datetime:
        plain = value if value.tzinfo is None else value.astimezone(UTC).replace(tzinfo=None)
        return Constant("TIMESTAMP" if value.tzinfo is None else "TIMESTAMPTZ", plain.isoformat(" "))
    kinds = {int: "number", Decimal: "number", str: "text", date: "DATE"}
    return Constant(kinds[kind], str(value)) if kind in kinds else None


def filter_of(conditions: Sequence[Condition], schema: "pa.Schema") -> "pc.Expression | None":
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


def _value(constant: Constant, kind: "pa.DataType") -> "pa.Scalar | None":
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
