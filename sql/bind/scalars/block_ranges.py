"""Compares a ctid with the bounds by which tools cut a table into ranges of blocks, so that these ranges have each row once.

    ctid BETWEEN '(0,0)' AND '(0,65535)'      means all of block 0, because PostgreSQL has no larger offset

But dsdb has (`dsdb.sql.functions.row_ids`).  A table whose key is not one integer has only such offsets.  So no bound within PostgreSQL's
offsets comes from one of its rows, and beside such a bound all its rows count as (0,1).  An integer key is its own offset, so (0,65535)
may be a row or the end of the block.  A query that would leave out rows by reading it as a row is refused.
"""

from dsdb.sql.functions.row_ids import BEYOND_BLOCK, ROW_ID, is_integer_key
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.rewriting import has_query
from dsdb.sql.ir.scalars import (
    And,
    ColumnRef,
    Comparator,
    Comparison,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    comparison,
    connected,
    constant,
    null_test,
    type_of,
)
from dsdb.sql.types.builtin.tid import TID
from dsdb.sql.types.sql_type import BOOL

_BLOCK_END = "(0,65535)"


def with_block_bounds(compared: Comparison) -> Scalar:
    """Return a bound comparison of the order of two tids, changed if one is a ctid and the other may be a tool's bound."""
    is_left = call_of(compared.operands[0]) == ROW_ID
    row, bound = compared.operands[:: 1 if is_left else -1]
    if call_of(row) != ROW_ID or call_of(bound) == ROW_ID or has_volatile(bound):
        return compared
    if not is_integer_key(list(map(type_of, row.operands))):
        first: list[Scalar] = [constant("(0,1)", TID), bound][:: 1 if is_left else -1]
        branches = [
            (null_test(row.operands[0]), constant(None, BOOL)),
            (_to_end(Comparator.LE, bound), comparison(compared.operator, *first)),
        ]
        return case_of(branches, compared, BOOL)
    # A column or a sub-query more likely has the ctid of the row 65535.
    if (compared.operator in (Comparator.LT, Comparator.LE)) != is_left or isinstance(bound, ColumnRef) or has_query(bound):
        return compared
    is_lost = connected(And, [_to_end(Comparator.EQ, bound), _to_end(Comparator.GT, row)])
    return case_of([(is_lost, call_by_key(BEYOND_BLOCK, [row], BOOL, nullable=True))], compared, BOOL)


def _to_end(operator: Comparator, value: Scalar) -> Scalar:
    return comparison(operator, value, constant(_BLOCK_END, TID))
