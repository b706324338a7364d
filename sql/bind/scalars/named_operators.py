"""Binds the operators of JSON, arrays, rows and vectors: `->`, `@>`, `?`, `*=`, `<->` and the like."""

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.bind.rewrites.hstore_calls import populated_row
from dsdb.sql.bind.rewrites.quantified_operators import bind_quantified
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.operators import compare, row_of
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.row_values import check_comparable
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.errors import FeatureNotSupportedError, InvalidSchemaNameError
from dsdb.sql.parse.dialect.nodes import PrefixOperator, QualifiedOperator
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import BOOL

_IMAGE_OPERATORS: dict[str, type[exp.Expr]] = {"*=": exp.EQ, "*<>": exp.NEQ, "*<": exp.LT, "*<=": exp.LTE, "*>": exp.GT, "*>=": exp.GTE}
"""The operators that compare rows by how they are stored, each with its comparison."""
_UNINDEXED_OPERATORS = ("^@>", "^<@", "^~")
"""Those that the extension ltree has for testing its indexes."""


@rule(QualifiedOperator)
def _bind_qualified(node: exp.Expr, binder: Binder) -> exp.Expr:
    schema = node.args["schema"]
    if not binder.context.has_schema(schema.name):
        raise InvalidSchemaNameError(f'schema "{schema.name}" does not exist', position=position_of(schema))
    return binder.bind(node.this)


@rule(PrefixOperator)
def _bind_prefix(node: exp.Expr, binder: Binder) -> exp.Expr:
    name, operand = str(node.args["operator"]), binder.bind(node.this)
    if name == "!!" and type_of(operand) == BOOL:
        return operand  # as in MySQL
    if name == "@":
        note_since(4)
    return make_call("abs" if name == "@" else name, [operand], position_of(node))


@rule(exp.Operator)
def _bind_operator(node: exp.Expr, binder: Binder) -> exp.Expr:
    name = str(node.args["operator"])
    if name in _UNINDEXED_OPERATORS:
        raise FeatureNotSupportedError(f"the operator {name} is not supported", hint=f"Use {name[1:]}.", position=position_of(node))
    if (quantified := bind_quantified(name, node, binder)) is not None:
        return quantified
    if name == "<=>" and row_of(node.this) is not None:
        return binder.bind(exp.NullSafeEQ(this=copy_of(node.this), expression=copy_of(node.expression)))
    left, right = binder.bind(node.this), binder.bind(node.args["expression"])
    if name == "#=":
        return populated_row([left, right], position_of(node))
    if name in _IMAGE_OPERATORS and type_of(left).is_row and type_of(right).is_row:
        check_comparable(left, right, position_of(node))
        return compare(_IMAGE_OPERATORS[name], make_call("ROW_IMAGE", [left], None), make_call("ROW_IMAGE", [right], None))
    if name == "<=>" and not (vector_type(type_of(left)) or vector_type(type_of(right))):
        # As in MySQL.
        return compare(exp.NullSafeEQ, left, right, position_of(node))
    return make_call(name, [left, right], position_of(node), node=type(node)())
