"""The rule that stops a window after the rows whose numbers an outer query wants."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from dsdb.large_imports import deferrable_imports
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import has_effects, has_volatile, is_grouped, is_same, window_calls
from dsdb.sql.ir.relational import Derived, JoinSide, Output, Relational, Select, SubQueryKind, TableInput, filler, sub_query
from dsdb.sql.ir.rewriting import columns_in, has_query
from dsdb.sql.ir.scalars import (
    MIRRORED,
    AggregateCall,
    ColumnRef,
    Comparator,
    Comparison,
    Scalar,
    SortKey,
    column_for,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
)
from dsdb.sql.plan.rewrites.context import Context
from dsdb.sql.types.sql_type import BIGINT

with deferrable_imports():
    from dsdb.sql.plan.rewrites.copies import copied, may_copy

ROWS_MAX = 2**31
"""Larger bounds do not become a LIMIT."""
_NUMBERING = ("row_number", "rank", "dense_rank")
"""Their value for a row depends on no later row."""


def limit_numbered_rows(node: Relational, context: Context) -> Relational:
    """Give a window without PARTITION BY only its first rows, if a condition bounds their numbers.  An index may have them in order.

    FROM (SELECT row_number() OVER (ORDER BY a) AS n FROM t) v WHERE n <= 5   ─▶   … FROM (SELECT … FROM t ORDER BY a LIMIT 5) …
    the same with rank() or dense_rank(), whose peers must stay               ─▶   … FROM t WHERE a <= (the fifth a) …
    """
    if not isinstance(node, Select) or Derived not in map(type, node.items):
        return node
    conditions = [*conjuncts_of(node.where), *[each for _, side, on in node.joins if side is JoinSide.INNER for each in conjuncts_of(on)]]
    bounds, items = dict(each for condition in conditions for each in _upper_bounds(condition)), node.items
    for at, item in enumerate(items if bounds else ()):
        if isinstance(item, Derived) and isinstance(query := item.query, Select):
            for name, window in query.outputs:
                if name in bounds and (first := _first_rows(query, window, bounds[name], context)):
                    items[at] = replace(item, query=first)
                    break
    return node if all(new is old for new, old in zip(items, node.items)) else node.with_items(items)


def _upper_bounds(condition: Scalar) -> Iterator[tuple[str, Scalar]]:
    """Yield the name of each column that a comparison keeps from exceeding an integer, with that integer."""
    if isinstance(condition, Comparison) and condition.operator in MIRRORED:
        left, right = condition.operands
        for subject, own, bound in ((left, condition.operator, right), (right, MIRRORED[condition.operator], left)):
            if own in (Comparator.EQ, Comparator.LT, Comparator.LE) and isinstance(subject, ColumnRef) and bound.type.is_integer:
                yield subject.name, bound


def _first_rows(select: Select, window: Scalar, count: Scalar, context: Context) -> Select | None:
    """Return a SELECT that still gives all rows whose number in a window is at most a count; None if it needs all rows for that."""
    if not isinstance(window, AggregateCall) or window.over is None:
        return None
    if select.first is None or select.is_star or select.counts or select.distinct_on or is_grouped(select):
        return None
    order = window.over.order
    if not all(_numbers_all_rows(each, order) for each in window_calls(*select.results)):
        return None
    if has_query(window) or has_volatile(select) or has_effects(select) or not _assume_small_limit(count, context):
        return None
    if window.name != "row_number":
        return _up_to_last_peer(select, order, count, context, is_dense=window.name == "dense_rank")
    name, used = context.new_name("first"), columns_in(select.results)
    outputs = [Output(own, column_for(own, used[own])) for own in select.item_columns if own in used]
    rows = replace(select.only_rows(outputs or filler(f"{name}_row")), order=order, limit=count)
    return select.reading(Derived(rows, name))


def _numbers_all_rows(window: AggregateCall, order: Sequence[SortKey]) -> bool:
    """Tell whether a window function numbers the rows in an order, without PARTITION BY."""
    over = window.over
    return window.name in _NUMBERING and over is not None and not over.partition and _are_one_order(over.order, order)


def _assume_small_limit(count: Scalar, context: Context) -> bool:
    """Tell whether a count is a valid LIMIT of at most ROWS_MAX in this run, and assume the same of later runs."""
    if not context.knows(count):
        return False
    value = compile_scalar(count, {})
    return bool(context.assumptions.observe(lambda parameters: isinstance(found := value((), parameters), int) and 0 <= found <= ROWS_MAX))


def _are_one_order(ours: Sequence[SortKey], theirs: Sequence[SortKey]) -> bool:
    are_same = [mine.direction == its.direction and is_same(mine.value, its.value, may_miss=True) for mine, its in zip(ours, theirs)]
    return len(ours) == len(theirs) and all(are_same)


def _up_to_last_peer(select: Select, order: Sequence[SortKey], count: Scalar, context: Context, *, is_dense: bool) -> Select | None:
    """Bound the first sort key of a rank by its value in the last wanted row.  This repeats FROM, so that must be one table."""
    if not order or select.joins or not isinstance(select.first, TableInput):
        return None
    key, is_descending, _ = order[0]
    type_ = key.type
    if (
        not isinstance(key, ColumnRef)
        or key.name not in select.item_columns
        or key.is_nullable
        or type_.is_row
        or type_.element is not None
    ):
        return None

    def in_order(*, is_reversed: bool, value: Scalar) -> tuple[SortKey, ...]:
        return (SortKey(value, is_descending=is_descending != is_reversed, nulls_first=is_descending != is_reversed),)

    first = replace(select.only_rows([Output(key.name, key)]), order=in_order(is_reversed=False, value=key), limit=count)
    first = replace(first, is_distinct=True, distinct_on=(key,)) if is_dense else first
    if not may_copy(first, context):
        return None
    rows = Derived(copied(first, context), context.new_name("first"))
    value = column_for(rows.columns[0], key)
    output = Output(context.new_name("last"), value)
    last = Select((output,), rows, order=in_order(is_reversed=True, value=value), limit=constant(1, BIGINT))
    bound = comparison(Comparator.GE if is_descending else Comparator.LE, key, sub_query(SubQueryKind.VALUE, last, type_))
    return replace(select, where=conjunction([*conjuncts_of(select.where), bound]))
