"""The rule that stops a window after the rows whose numbers an outer query wants."""

from collections.abc import Iterator
from dataclasses import replace

from sqlglot import exp

from dsdb.sql.bind.bound import column_for, column_of, conjunction, conjuncts_of, constant, mark, nullable_of, type_of
from dsdb.sql.bind.call_clauses import bare_call, order_by_of, partition_of, sort_keys_of
from dsdb.sql.bind.implication import MIRRORED
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.outer_aggregates import is_grouped
from dsdb.sql.bind.relational import Derived, JoinSide, Output, Relational, Select, SubQuery, SubQueryKind, TableInput, filler, own_nodes
from dsdb.sql.bind.rewriting import columns_in, has_effects, has_query, has_volatile
from dsdb.sql.bind.scalars.evaluate import compile_scalar
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.rewrites.context import Context
from dsdb.sql.plan.rewrites.copies import copied, may_copy
from dsdb.sql.types.sql_type import BIGINT, BOOL

ROWS_MAX = 2**31
"""Larger bounds do not become a LIMIT."""
_NUMBERING = ("row_number", "rank", "dense_rank")
"""Their value for a row depends on no later row."""


def limit_numbered_rows(node: Relational, context: Context) -> Relational:
    """Give a window without PARTITION BY only its first rows, if a condition bounds their numbers.  An index may have them in order.

    FROM (SELECT row_number() OVER (ORDER BY a) AS n FROM t) v WHERE n <= 5   ─▶   … FROM (SELECT … FROM t ORDER BY a LIMIT 5) …
    the same with rank() or dense_rank(), whose peers must stay               ─▶   … FROM t WHERE a <= (the fifth a) …
    """
    if not isinstance(node, Select) or not any(isinstance(item, Derived) for item in node.items):
        return node
    conditions = [*conjuncts_of(node.where), *[each for _, side, on in node.joins if side is JoinSide.INNER for each in conjuncts_of(on)]]
    bounds, items = dict(each for condition in conditions for each in _upper_bounds(condition)), node.items
    for at, item in enumerate(items if bounds else ()):
        if isinstance(item, Derived) and isinstance(query := item.query, Select):
            for name, window in query.outputs:
                if name in bounds and isinstance(window, exp.Window) and (first := _first_rows(query, window, bounds[name], context)):
                    items[at] = replace(item, query=first)
                    break
    return node if all(new is old for new, old in zip(items, node.items)) else node.with_items(items)


def _upper_bounds(condition: exp.Expr) -> Iterator[tuple[str, exp.Expr]]:
    """Yield the name of each column that a comparison keeps from exceeding an integer, with that integer."""
    if (class_ := type(condition)) in MIRRORED:
        for subject, own, bound in (
            (condition.this, class_, condition.expression),
            (condition.expression, MIRRORED[class_], condition.this),
        ):
            if own in (exp.EQ, exp.LT, exp.LTE) and isinstance(subject, exp.Column) and type_of(bound).is_integer:
                yield subject.name, bound


def _first_rows(select: Select, window: exp.Expr, count: exp.Expr, context: Context) -> Select | None:
    """Return a SELECT that still gives all rows whose number in a window is at most a count; None if it needs all rows for that."""
    if select.first is None or select.is_star or select.counts or select.distinct_on or is_grouped(select):
        return None
    windows = [each for each in own_nodes(*select.results) if isinstance(each, exp.Window)]
    if not all(bare_call(each).name in _NUMBERING and not partition_of(each) and _have_one_order(each, window) for each in windows):
        return None
    if has_query(window) or has_volatile(select) or has_effects(select) or not context.knows(count):
        return None
    value = compile_scalar(count, {})
    if not context.assumptions.observe(lambda parameters: isinstance(found := value((), parameters), int) and 0 <= found <= ROWS_MAX):
        return None
    if bare_call(window).name != "row_number":
        return _up_to_last_peer(select, window, copy_of(count), context)
    name, used = context.new_name("first"), columns_in(select.results)
    outputs = [Output(own, column_for(own, used[own])) for own in select.item_columns if own in used]
    rows = replace(select.only_rows(outputs or filler(f"{name}_row")), order=tuple(map(copy_of, order_by_of(window))), limit=copy_of(count))
    return select.reading(Derived(rows, name))


def _have_one_order(one: exp.Expr, other: exp.Expr) -> bool:
    ours, theirs = sort_keys_of(one), sort_keys_of(other)
    are_same = [mine.direction == its.direction and is_same(mine.value, its.value, may_miss=True) for mine, its in zip(ours, theirs)]
    return len(ours) == len(theirs) and all(are_same)


def _up_to_last_peer(select: Select, window: exp.Expr, count: exp.Expr, context: Context) -> Select | None:
    """Bound the first sort key of a rank by its value in the last wanted row.  This repeats FROM, so that must be one table."""
    if not sort_keys_of(window) or select.joins or not isinstance(select.first, TableInput):
        return None
    key, is_descending, _ = sort_keys_of(window)[0]
    type_ = type_of(key)
    if column_of(key) not in select.item_columns or nullable_of(key) or type_.is_row or type_.element is not None:
        return None

    def in_order(*, is_reversed: bool, value: exp.Expr) -> tuple[exp.Expr, ...]:
        return (exp.Ordered(this=copy_of(value), desc=is_descending != is_reversed, nulls_first=is_descending != is_reversed),)

    first = replace(select.only_rows([Output(key.name, copy_of(key))]), order=in_order(is_reversed=False, value=key), limit=count)
    first = replace(first, is_distinct=True, distinct_on=(copy_of(key),)) if bare_call(window).name == "dense_rank" else first
    if not may_copy(first, context):
        return None
    rows = Derived(copied(first, context), context.new_name("first"))
    value = column_for(rows.columns[0], key)
    output = Output(context.new_name("last"), value)
    last = Select((output,), rows, order=in_order(is_reversed=True, value=value), limit=constant(1, BIGINT))
    bound = (exp.GTE if is_descending else exp.LTE)(this=copy_of(key), expression=SubQuery.of(SubQueryKind.VALUE, last, type_))
    return replace(select, where=conjunction([*conjuncts_of(select.where), mark(bound, BOOL)]))
