"""Writes out the most common casts that PostgreSQL adds to operands, and shows in its catalogue.

    price > 0          ─▶   price > (0)::numeric
    lower(email)       ─▶   lower((email)::text)             for a VARCHAR

Invariants:
- No value changes.  An operand whose type is not known here stays as it is.
"""

from collections.abc import Mapping, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.bind.scalars.binder import BindContext, ScopeColumn
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.scalars.type_names import type_node
from dsdb.sql.bind.stored.expression_printer import OF_EXTENSION, symbol_of
from dsdb.sql.catalog.code.extensions import CITEXT_FUNCTIONS
from dsdb.sql.errors import SqlError, UndefinedColumnError
from dsdb.sql.functions import BY_NAME, choose
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, TEXT, UNKNOWN, SqlType, TypeName, array_of

TAKES_JSON_PATH = "takes_json_path"
"""Key in the `meta` of the operator `@@`: whether it is that of JSON."""
_NODES_MAX = 500
"""Larger trees stay as they are, because each operand is bound by itself."""
_OF_NUMBERS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod, exp.Between, exp.In)
_OF_TEXTS = (*_OF_NUMBERS, exp.NullSafeEQ, exp.NullSafeNEQ, exp.DPipe, exp.Like, exp.ILike, exp.RegexpLike, exp.RegexpILike)
_PATTERNS = (exp.Like, exp.ILike, exp.RegexpLike, exp.RegexpILike)
_VARCHAR = SqlType(TypeName.VARCHAR)


class _Columns:
    """Implements `Scope` by the types of some dotted names."""

    def __init__(self, types: Mapping[tuple[str, ...], SqlType]) -> None:
        self._types = types

    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        if parts not in self._types:
            raise UndefinedColumnError(f"column {'.'.join(parts)} does not exist")
        return ScopeColumn(engine_name="c", type=self._types[parts], nullable=True, ordinal=0)

    def row_of(self, parts: tuple[str, ...]) -> None:
        return None


def put_implicit_casts(tree: exp.Expr, columns: Mapping[tuple[str, ...], SqlType]) -> None:
    """Add the casts to a resolved tree.  columns: their types, by dotted name."""
    nodes, scope = list(tree.walk()), _Columns(columns)

    def type_of_operand(node: exp.Expr) -> SqlType:
        try:
            return type_of(bind_scalar(node, scope, BindContext(allow_aggregates=True, allow_windows=True)))
        except SqlError:
            return UNKNOWN

    for node in reversed(nodes):
        if _may_be_of_trigrams(node):
            # Several extensions have these operators, and so has PostgreSQL itself.
            sides = [type_of_operand(side) for side in (node.this, node.expression)]
            node.meta[OF_EXTENSION] = "pg_trgm" if any(side.is_text for side in sides) else sides[0].definition.extension
        elif len(nodes) <= _NODES_MAX and (symbol_of(node) or isinstance(node, exp.In | exp.Between)):
            node.meta[OF_EXTENSION] = _extension_of_operator(node, tuple(map(type_of_operand, node.iter_expressions())))
        is_match = isinstance(node, exp.Operator) and node.args["operator"] == "@@"
        if not is_match and (len(nodes) > _NODES_MAX or not (isinstance(node, _OF_TEXTS) or _takes_text(node) or _may_be_of_citext(node))):
            continue
        operands = list(node.iter_expressions())
        types = [type_of_operand(operand) for operand in operands]
        names = {type_.name for type_ in types}
        if _is_of_citext(node, types):
            node.meta[OF_EXTENSION] = "citext"
        elif not is_match and not isinstance(node, _OF_TEXTS) and not _takes_text(node):
            continue
        if is_match:
            # Else it is full-text search.
            left, right = type_of_operand(node.this), type_of_operand(node.expression)
            node.meta[TAKES_JSON_PATH] = left.is_json or (left == UNKNOWN and right.is_text)
        if isinstance(node, exp.In) and len(node.expressions) > 1 and types[0].name is TypeName.VARCHAR:
            _put_array_of_texts(node)
        elif TypeName.VARCHAR in names and TypeName.CHAR not in names:
            for operand, type_ in zip(operands, types):
                if type_.name is TypeName.VARCHAR:
                    _put_cast(operand, TEXT)
        elif isinstance(node, _OF_NUMBERS) and all(type_.is_numeric for type_ in types) and TypeName.REAL not in names:
            common = DOUBLE if TypeName.DOUBLE in names else NUMERIC if TypeName.DECIMAL in names else None
            for operand, type_ in zip(operands, types):
                if common is not None and type_.name is not common.name:
                    _put_cast(operand, common)


def _may_be_of_trigrams(node: exp.Expr) -> bool:
    if isinstance(node, exp.Mod):
        return not node.expression.is_number
    return isinstance(node, exp.Operator) and node.args["operator"] == "<->"


def _extension_of_operator(node: exp.Expr, types: tuple[SqlType, ...]) -> str | None:
    """Return the extension that has an operator for some types, other than citext."""
    if not any((type_.element or type_).definition.extension and not (type_.element or type_).is_text for type_ in types):
        return None
    if symbol_of(node) not in BY_NAME:
        return next(filter(None, [type_.definition.extension for type_ in types]), None)  # a comparison
    try:
        overload = choose(symbol_of(node), types)
    except SqlError:
        return None
    return None if overload is None else overload.extension


def _may_be_of_citext(node: exp.Expr) -> bool:
    return isinstance(node, exp.Anonymous) and node.name in CITEXT_FUNCTIONS and not isinstance(node.parent, exp.Window | exp.Filter)


def _is_of_citext(node: exp.Expr, types: Sequence[SqlType]) -> bool:
    """Tell whether an operator or a call ignores case.  Without its schema PostgreSQL would silently take the one of texts."""
    names = {type_.name for type_ in types[: 1 if isinstance(node, _PATTERNS) else 2]} - {TypeName.UNKNOWN}
    return names == {TypeName.CITEXT} and (isinstance(node, _OF_TEXTS) or _may_be_of_citext(node))


def _takes_text(node: exp.Expr) -> bool:
    """Tell whether a node calls a function that has TEXT for a VARCHAR, unlike those that take any type."""
    return (
        isinstance(node, exp.Anonymous)
        and not node.name.startswith(("concat", "format"))
        and any("text" in overload.arguments[:1] for overload in BY_NAME.get(node.name, ()))
    )


def _put_cast(node: exp.Expr, type_: SqlType) -> None:
    cast = exp.Cast(to=type_node(type_))
    node.replace(cast)
    cast.set("this", node)


def _put_array_of_texts(node: exp.In) -> None:
    """Turn a VARCHAR IN some literals into the comparison with an array that PostgreSQL makes of it."""
    if not all(isinstance(item, exp.Cast) and item.this.is_string and item.to.is_type("text") for item in node.expressions):
        return
    items = exp.Paren(this=exp.Array(expressions=[exp.Cast(this=item.this, to=type_node(_VARCHAR)) for item in node.expressions]))
    left, array = exp.Cast(this=node.this, to=type_node(TEXT)), exp.Cast(this=items, to=type_node(array_of(TEXT)))
    if isinstance(node.parent, exp.Not):
        node.parent.replace(exp.NEQ(this=left, expression=exp.All(this=array)))
    else:
        node.replace(exp.EQ(this=left, expression=exp.Any(this=array)))
