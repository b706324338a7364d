"""Moves arithmetic whose results may exceed 38 digits from DECIMAL(38, s) to plain DECIMAL, which is slower and has no such limit.

    b * b * b     of numeric(20,8)     needs up to 60 digits, but most values fit 38

So a statement first computes in 38 digits.  If a value overflows, it runs again with the setting wide_numerics
(`dsdb.sql.statements.transactions.numeric_reruns`).  Checks, generated columns and the expressions of routines are wide from the start.

Invariants:
- The keys of indexes and partitions keep their types, because those are stored.
"""

from dsdb.sql.bind.scalars.coerce import coerce_exactly
from dsdb.sql.functions.decimals import PRECISION_MAX, lack_common_type
from dsdb.sql.ir.relational import Quantified
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import And, Call, Case, ColumnRef, Comparison, InList, Not, Or, Parameter, Scalar, type_of
from dsdb.sql.types.sql_type import NUMERIC

_GROWING = frozenset({"+", "-", "*", "%", "mod", "round", "trunc", "ceil", "ceiling", "floor", "sum"})
"""Functions that need more digits than their arguments have."""


def may_overflow(node: Scalar) -> bool:
    """Tell whether the operation of a node may need more than 38 digits in a DECIMAL(p, s)."""
    if isinstance(node, Call):
        if node.overload.key == "avg(numeric)":
            return node.operands[0].type.precision is not None
        return node.type.precision == PRECISION_MAX and node.name in _GROWING and node.overload.arguments[0] == "numeric"
    # DuckDB compares in a type that has the largest scale.
    return isinstance(node, Comparison | InList | Quantified) and lack_common_type(list(map(type_of, node.operands)))


def is_of_variables(node: Scalar) -> bool:
    """Tell whether an expression reads a routine's variables and no column, so that DuckDB would not make it faster."""
    nodes = list(nodes_in(node))
    return any(isinstance(each, Parameter) and each.is_variable for each in nodes) and ColumnRef not in map(type, nodes)


def widened(node: Scalar) -> Scalar:
    """Return a node that computes the same without the limit.  Its written operands have been widened before."""
    if isinstance(node, And | Or | Not | Case):  # of BETWEEN, NOT IN and CASE a WHEN b
        return node.with_operands(list(map(widened, node.operands)))
    if isinstance(node, Call) and node.name == "extract" and node.operands[1].type.has_date:
        # It may be infinite.  That is too rare for `may_overflow`, which keeps a query from streaming.
        return node.with_type(NUMERIC, nullable=node.is_nullable)
    if not may_overflow(node):
        return node
    if isinstance(node, Quantified):
        return node.with_operands([coerce_exactly(node.operands[0], NUMERIC), node.rows])
    if not isinstance(node, Call):
        return node.with_operands([coerce_exactly(each, NUMERIC) for each in node.operands])
    arguments = [coerce_exactly(each, NUMERIC) if each.type.precision else each for each in node.arguments]
    return node.with_arguments(arguments).with_type(NUMERIC, nullable=node.is_nullable)
