"""Binds the operators of JSON, arrays and rows: `->`, `@>`, `?`, `*=` and the like."""

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.operators import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.row_conversions import check_comparable
from dsdb.sql.parse.operators.names import IMAGE_OPERATORS, OPERATOR_NODES
from dsdb.sql.parse.parser import position_of


@rule(exp.Operator, *OPERATOR_NODES)
def _bind_operator(node: exp.Expr, binder: Binder) -> exp.Expr:
    name = str(node.args["operator"]) if isinstance(node, exp.Operator) else OPERATOR_NODES[type(node)]
    left, right = binder.bind(node.this), binder.bind(node.args["expression"])
    if name in IMAGE_OPERATORS and type_of(left).is_row and type_of(right).is_row:
        check_comparable(left, right, position_of(node))
        return compare(IMAGE_OPERATORS[name], make_call("ROW_IMAGE", [left], None), make_call("ROW_IMAGE", [right], None))
    return make_call(name, [left, right], position_of(node), node=type(node)())
