"""Writes out the most common casts that PostgreSQL adds to operands, and shows in its catalogue.

    price > 0          ─▶   price > (0)::numeric
    lower(email)       ─▶   lower((email)::text)             for a VARCHAR

Invariants:
- No value changes.  An operand whose type is not known here stays as it is.
"""

from sqlglot import exp

from dsdb.sql.bind.definitions.showing.operand_types import is_query, quantified, type_seen
from dsdb.sql.bind.facts import TAKES_JSON_PATH
from dsdb.sql.bind.type_names import type_node
from dsdb.sql.functions import BY_NAME
from dsdb.sql.parse.trees import walk
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, TEXT, UNKNOWN, SqlType, TypeName, array_of

_OF_NUMBERS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod, exp.Between, exp.In)
_OF_TEXTS = (*_OF_NUMBERS, exp.NullSafeEQ, exp.NullSafeNEQ, exp.DPipe, exp.Like, exp.ILike, exp.RegexpLike, exp.RegexpILike)
_VARCHAR = SqlType(TypeName.VARCHAR)


def put_implicit_casts(tree: exp.Expr) -> None:
    """Add the casts to a tree that was watched (`operand_types`)."""
    for node in reversed(list(walk(tree))):
        if isinstance(node, exp.Operator) and node.args["operator"] == "@@":
            # Else it is full-text search.
            left, right = type_seen(node.this), type_seen(node.expression)
            TAKES_JSON_PATH.set(node, left.is_json or (left == UNKNOWN and right.is_text))
        elif not isinstance(node, _OF_TEXTS) and not _takes_text(node):
            continue
        operands = list(node.iter_expressions())
        # A cast of ANY, or of the sub-query of IN, is no SQL.
        types = [UNKNOWN if is_query(operand) or quantified(operand) else type_seen(operand) for operand in operands]
        names = {type_.name for type_ in types}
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
