"""Names output columns without an alias, as Postgres does."""

from dsdb.sql.ir.scalars import Call, Scalar
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, DEFINITIONS, NUMERIC, TypeName
from dsdb.sqlglot_copy import Postgres, exp

UNNAMED = "?column?"
TRIM_CALLS = {"BOTH": "btrim", "LEADING": "ltrim", "TRAILING": "rtrim"}
"""The function for each side of TRIM."""

_CAST_NAMES: dict[TypeName, str] = {
    name: each.entry.name for name, each in DEFINITIONS.items() if name not in (TypeName.ARRAY, TypeName.ENUM, TypeName.UNKNOWN)
}

_NODE_NAMES: tuple[tuple[type[exp.Expr], str], ...] = (
    (exp.Exists, "exists"),
    (exp.Tuple, "row"),
    (exp.Array, "array"),
    (exp.Extract, "extract"),
    (exp.CurrentDate, "current_date"),
    (exp.CurrentTime, "current_time"),
    (exp.CurrentTimestamp, "current_timestamp"),
    (exp.Boolean, "bool"),
    (exp.AtTimeZone, "timezone"),
    (exp.StrPosition, "position"),
    (exp.Overlaps, "overlaps"),
)


_WEAK = (exp.Boolean, exp.Case)
"""Typed literals and CASE: a cast or CASE around them determines the name instead."""


def output_name(node: exp.Expr, type_name: TypeName | None) -> str:
    """Return the column name for an unbound expression.  type_name: its type, if that is known."""
    return _name(node, type_name) or UNNAMED


def _type_name(node: exp.Expr, type_name: TypeName | None) -> str | None:
    """Return the name that a cast to a parsed type suggests."""
    if type_name is not None and isinstance(kind := node.args.get("kind"), exp.Expr):
        is_alias = kind.name.upper() in Postgres.Tokenizer.KEYWORDS and type_name not in (TypeName.RECORD, TypeName.ENUM)
        if not is_alias:
            return kind.name
    return None if type_name is None else _CAST_NAMES.get(type_name)


def _array_name(node: exp.Expr) -> str | None:
    """Return the name of the items' type for a parsed array type; None for other types."""
    if not isinstance(node, exp.DataType) or node.this is not exp.DType.ARRAY:
        return None
    [inner] = node.expressions
    known = inner.this is not exp.DType.USERDEFINED and inner.this is not exp.DType.ARRAY
    if known:
        return _CAST_NAMES.get(type_from(inner).name)
    return _array_name(inner) or inner.sql(dialect="postgres").lower()


def _name(node: exp.Expr, type_name: TypeName | None) -> str | None:
    """Return the name that an expression suggests, or None."""
    match node:
        case exp.Alias():
            return str(node.alias)
        case exp.Column() | exp.Dot():
            return str(node.name)
        case exp.Paren() | exp.Collate() | exp.Bracket():
            return _name(node.this, type_name)
        case exp.Cast():
            # A typed literal (DATE '…') is a cast too.
            return _strong_name(node.this) or _array_name(node.to) or _type_name(node.to, type_name)
        case exp.Window() | exp.Filter() | exp.WithinGroup():
            return _name(node.this, None)
        case exp.Anonymous():
            return str(node.name)
        case exp.Trim():
            return TRIM_CALLS[str(node.args.get("position") or "BOTH").upper()]
        case exp.Case():
            default = node.args.get("default")
            return (_strong_name(default) if default is not None else None) or "case"
        case exp.Subquery() if isinstance(node.this, exp.Select) and node.this.expressions:
            return _name(node.this.expressions[0], type_name)
    if isinstance(node, exp.Sqrt | exp.Cbrt):
        return None  # the operators |/ and ||/
    for node_type, name in _NODE_NAMES:
        if isinstance(node, node_type):
            return name
    if isinstance(node, exp.Func) and not isinstance(node, exp.Connector | exp.Binary):
        return str(node.sql_name()).lower()
    return None


def _strong_name(node: exp.Expr) -> str | None:
    """Return the name that an expression suggests even inside a cast or CASE, which is a column's or a function's, or None."""
    while isinstance(node, exp.Paren | exp.Collate | exp.Cast):
        node = node.this
    if isinstance(node, exp.Case):
        default = node.args.get("default")
        return _strong_name(default) if default is not None else None
    return None if isinstance(node, _WEAK) else _name(node, None)


def result_column(name: str, bound: Scalar) -> ResultColumn:
    """Return the result column of a bound expression."""
    return ResultColumn(name, COMPUTED_NUMERIC if isinstance(bound, Call) and is_computed_numeric(bound) else bound.type)


def is_computed_numeric(bound: Scalar) -> bool:
    """Tell whether an expression computes a plain NUMERIC, and does not just pass one on."""
    return isinstance(bound, Call) and bound.overload.result == "numeric" and bound.type == NUMERIC
