"""Computes the parts of a scalar that are the same for all rows, before it is printed.  The parameters of a run are constants by then.

    at > now() - interval '1 day'              ─▶   at > '2027-01-07 12:00:00+00'
    id = ANY (CAST('{1,2}' AS integer[]))      ─▶   id = ANY ('{1,2}')                 which is printed as IN (1, 2)
    note ~ ('^' || 'abc')                      ─▶   note ~ '^abc'                      templates translate only constant patterns

DuckDB would take milliseconds to bind the templates of these parts, and evaluate those that call Python again for each batch of rows.

Invariants:
- A part that fails stays as it is, so only a row that needs it raises the error.
- The values depend only on constants and parameters, because a plan without parameters keeps its printed text.
- The work is small enough for the event loop.
"""

import operator
from contextlib import suppress

from dsdb.sql.duckdb.large_values import LONG_LIST_MIN
from dsdb.sql.errors import SqlError
from dsdb.sql.functions import FunctionKind, Volatility
from dsdb.sql.functions.memory_limits import LENGTHENING
from dsdb.sql.functions.texts.regex import takes_pattern
from dsdb.sql.ir.evaluate import compile_scalar, is_evaluable
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, Cast, Coalesce, ColumnRef, Constant, Scalar, constant
from dsdb.sql.types.sql_type import NUMERIC
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum

CHARS_MAX = 1_000
"""Nothing is computed from a longer text."""


def with_constants_folded(scalar: Scalar) -> Scalar:
    """Return a scalar with constants for some parts outside its sub-queries.  One without columns stays as it is."""
    return _folded(scalar) if scalar.operands and ColumnRef in map(type, own_nodes(scalar)) else scalar


def _folded(node: Scalar) -> Scalar:
    if not node.operands:
        return node
    operands = list(map(_folded, node.operands))
    node = node if all(map(operator.is_, operands, node.operands)) else node.with_operands(operands)
    if all(type(each) is Constant and _is_short(each.value) for each in operands) and _is_foldable(node):
        with suppress(SqlError):
            return constant(compile_scalar(node, {})((), ()), node.type)
    return node


def _is_short(value: Datum) -> bool:
    if isinstance(value, tuple):
        return len(value) < LONG_LIST_MIN and all(map(_is_short, value))
    return len(value) <= CHARS_MAX if isinstance(value, str | bytes) else not isinstance(value, ShapedArray)


def _is_foldable(node: Scalar) -> bool:
    """Tell whether a node's value depends only on its operands, and takes little time if these are short."""
    # The printer has its own rules for plain DECIMALs, and for the fields of rows.
    if node.type == NUMERIC or node.type.is_row:
        return False
    if type(node) is not Call:
        return type(node) in (Cast, Coalesce)
    overload = node.overload
    is_builtin = node.routine is None and node.reduction is None and node.domain_test is None and is_evaluable(node)
    # A function that reads the catalogue or a setting has the session's number among its operands.
    is_fixed = overload.volatility is (Volatility.STABLE if overload.reads_catalog else Volatility.IMMUTABLE)
    is_slow = overload.may_be_slow or overload.name in LENGTHENING or takes_pattern(overload.name)
    return is_builtin and is_fixed and overload.kind is FunctionKind.SCALAR and not is_slow
