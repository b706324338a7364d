"""Binds the operators of JSON, arrays, rows and vectors: `->`, `@>`, `?`, `*=`, `<->` and the like."""

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.bind.rewrites.hstore_calls import populated_row
from dsdb.sql.bind.rewrites.quantified_operators import bind_quantified
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.operators import compare, row_of
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.row_values import check_comparable
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.operators.names import IMAGE_OPERATORS, OPERATOR_NODES, UNINDEXED_OPERATORS
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.builtin.vectors import vector_type


@rule(exp.Operator, *OPERATOR_NODES)
def _bind_operator(node: exp.Expr, binder: Binder) -> exp.Expr:
    name = str(node.args["operator"]) if isinstance(node, exp.Operator) else OPERATOR_NODES[type(node)]
    if name in UNINDEXED_OPERATORS:
        raise FeatureNotSupportedError(f"the operator {name} is not supported", hint=f"Use {name[1:]}.", position=position_of(node))
    if (quantified := bind_quantified(name, node, binder)) is not None:
        return quantified
    if name == "<=>" and row_of(node.this) is not None:
        return binder.bind(exp.NullSafeEQ(this=node.this.copy(), expression=node.expression.copy()))
    left, right = binder.bind(node.this), binder.bind(node.args["expression"])
    if name == "#=":
        return populated_row([left, right], position_of(node))
    if name in IMAGE_OPERATORS and type_of(left).is_row and type_of(right).is_row:
        check_comparable(left, right, position_of(node))
        return compare(IMAGE_OPERATORS[name], make_call("ROW_IMAGE", [left], None), make_call("ROW_IMAGE", [right], None))
    if name == "<=>" and not (vector_type(type_of(left)) or vector_type(type_of(right))):
        # As in MySQL.
        return compare(exp.NullSafeEQ, left, right, position_of(node))
    return make_call(name, [left, right], position_of(node), node=type(node)())
