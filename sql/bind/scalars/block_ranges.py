"""Compares a ctid with the bounds by which tools cut a table into ranges of blocks, so that these ranges have each row once.

    ctid BETWEEN '(0,0)' AND '(0,65535)'      means all of block 0, because PostgreSQL has no larger offset

But dsdb has (`dsdb.sql.functions.row_ids`).  A table whose key is not one integer has only such offsets.  So no bound within PostgreSQL's
offsets comes from one of its rows, and beside such a bound all its rows count as (0,1).  An integer key is its own offset, so (0,65535)
may be a row or the end of the block.  A query that would leave out rows by reading it as a row is refused.
"""

from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, balanced, call_by_key, call_of, case_of, constant, mark, null_test, type_of
from dsdb.sql.bind.rewriting import has_query, has_volatile
from dsdb.sql.functions.row_ids import BEYOND_BLOCK, ROW_ID, is_integer_key
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.builtin.tid import TID
from dsdb.sql.types.sql_type import BOOL

_BLOCK_END = "(0,65535)"


def with_block_bounds(comparison: exp.Expr) -> exp.Expr:
    """Return a bound comparison of the order of two tids, changed if one is a ctid and the other may be a tool's bound."""
    is_left = call_of(comparison.this) == ROW_ID
    row, bound = (comparison.this, comparison.expression) if is_left else (comparison.expression, comparison.this)
    if call_of(row) != ROW_ID or call_of(bound) == ROW_ID or has_volatile(bound):
        return comparison
    if not is_integer_key(list(map(type_of, arguments_of(row)))):
        first = [constant("(0,1)", TID), copy_of(bound)][:: 1 if is_left else -1]
        branches = [(null_test(copy_of(arguments_of(row)[0])), constant(None, BOOL)), (_to_end(exp.LTE, bound), _like(comparison, *first))]
        return case_of(branches, comparison, BOOL)
    # A column or a sub-query more likely has the ctid of the row 65535.
    if isinstance(comparison, exp.LT | exp.LTE) != is_left or isinstance(bound, exp.Column) or has_query(bound):
        return comparison
    is_lost = balanced(exp.And, [_to_end(exp.EQ, bound), _to_end(exp.GT, row)])
    return case_of([(is_lost, call_by_key(BEYOND_BLOCK, [copy_of(row)], BOOL, nullable=True))], comparison, BOOL)


def _to_end(class_: type[exp.Expr], value: exp.Expr) -> exp.Expr:
    return mark(class_(this=copy_of(value), expression=constant(_BLOCK_END, TID)), BOOL)


def _like(comparison: exp.Expr, left: exp.Expr, right: exp.Expr) -> exp.Expr:
    return mark(type(comparison)(this=left, expression=right), BOOL)
