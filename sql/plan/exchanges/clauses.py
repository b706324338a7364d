"""Plans the clauses of a SELECT over divided rows, in the order in which SQL evaluates them.

    clause             needs on one task                     before the exchange
    GROUP BY           the rows of each group                partial aggregates, unless nearly each row is a group
    OVER               the rows of each partition            the first rows of each partition, if the reader wants no others
    DISTINCT [ON]      equal rows                            DISTINCT
    ORDER BY, LIMIT    all rows                              the first rows
    ORDER BY           of the statement: an interval of the first key

A clause whose rows are together already gets no exchange.  Once all rows are on one node, the other clauses stay as they are.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.ir.properties import group_aggregates, has_volatile, is_group_aggregate, is_grouped, window_calls
from dsdb.sql.ir.relational import Derived, GroupingList, Output, Select, SubQuery, group_keys, outputs_of
from dsdb.sql.ir.rewriting import column_names, columns_in, has_query, rewritten, with_columns
from dsdb.sql.ir.scalars import ColumnRef, Scalar, SortKey, column_for, constant
from dsdb.sql.plan.duckdb_plans.partial import split_grouping_sets, split_groups
from dsdb.sql.plan.exchanges.builder import StageBuilder, after_work
from dsdb.sql.plan.exchanges.distribution import DIVIDED, ONE_NODE, Distribution, Rows, is_key
from dsdb.sql.plan.exchanges.sizes import KEY_VALUES_MIN
from dsdb.sql.plan.runs.stages import row_count
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.datum import INT64_MAX

SETS_ROWS_TIMES = 4
"""Grouping sets make each task send more rows.  That pays from so many times the rows that are worth a repartition."""
GROUP_ROWS_MIN = 3
"""Partial aggregates do not pay if a group has fewer rows."""


class PlannedSelect(NamedTuple):
    """A SELECT, with the distribution and the expected number of the rows that its next clause gets."""

    select: Select
    distribution: Distribution
    size: float


class Clauses:
    """Plans the clauses of the SELECTs of one query."""

    def __init__(self, builder: StageBuilder) -> None:
        self._builder = builder
        self._sizes = builder.sizes
        self._parameters = builder.parameters

    def plan(self, block: PlannedSelect, first_rows: Scalar | None, *, is_result: bool) -> Rows:
        """Plan a SELECT whose FROM and WHERE are planned.

        first_rows: a condition on a window that all wanted rows pass, also within a part.  is_result: it is the statement's query.
        """
        if has_query(*block.select.counts) or _repeats_volatile_output(block.select):
            return self._result(self._over(block, self._builder.gathered) if block.distribution.is_divided else block)
        if block.distribution.is_divided and first_rows is not None:
            block = self._over(block, lambda rows: self._first_rows(rows, first_rows))
        if is_grouped(block.select):
            block = self._groups_below_windows(block) if window_calls(*block.select.results) else self._groups(block)
        if block.distribution.is_divided and window_calls(*block.select.results):
            block = self._windows(block)
        if block.distribution.is_divided and block.select.is_distinct:
            block = self._distinct_on(block) if block.select.distinct_on else self._distinct(block)
        if block.distribution.is_divided and (block.select.order or _is_cut(block.select)):
            block = self._sorted(block, is_result=is_result)
        limit = row_count(block.select.limit, self._parameters, "LIMIT")
        return self._result(block._replace(size=block.size if limit is None else min(block.size, limit)))

    def _result(self, block: PlannedSelect) -> Rows:
        return self._builder.derived(block.select, after_work(block.distribution).through(block.select.outputs), block.size)

    def _over(self, block: PlannedSelect, move: Callable[[Rows], Rows]) -> PlannedSelect:
        """Put an exchange between a block's WHERE and its other clauses."""
        select = block.select
        used = column_names([*select.results, *group_keys(select.group), *select.counts])
        rows = select.only_rows(self._builder.outputs([name for name in select.item_columns if name in used]))
        moved = move(self._result(block._replace(select=rows)))
        return PlannedSelect(select.reading(moved.item), moved.distribution, moved.size)

    # ---- Groups ----

    def _groups(self, block: PlannedSelect, wanted: Sequence[Scalar] = ()) -> PlannedSelect:
        """Plan GROUP BY.  wanted: keys by which the next clause needs the groups together."""
        select, builder = block.select, self._builder
        # Grouping sets have only those keys in common that stand outside their lists.
        keys = [each for each in select.group if not isinstance(each, GroupingList)]
        groups = self._sizes.groups(group_keys(select.group), block.size)
        if block.distribution.keeps_together(keys):
            return block._replace(size=groups)
        if not keys and select.group and (planned := self._grouping_sets(block, groups)) is not None:
            return planned
        is_each_row_a_group, shared = self._is_each_row_a_group(keys, block.size), [key for key in keys if key in wanted]
        keys = shared if self._sizes.groups(shared, block.size) >= KEY_VALUES_MIN and not all(map(self._sizes.hot_values, shared)) else keys
        if not is_each_row_a_group:
            block, disjoint = self._by_counted_values(block, groups)
            parts = split_groups(block.select, frozenset(block.select.item_columns), builder.numbers, disjoint)
            if parts is not None:
                final, partial = parts
                size = min(self._sizes.groups(group_keys(partial.group), block.size) * self._sizes.nodes, block.size)
                moved = builder.together(builder.derived(partial, DIVIDED, size), keys)
                return PlannedSelect(final.reading(moved.item), moved.distribution, groups)
        return self._over(block, lambda rows: builder.together(rows, keys))._replace(size=groups)

    def _grouping_sets(self, block: PlannedSelect, groups: float) -> PlannedSelect | None:
        """Let each task compute all grouping sets of its rows, if the finest groups are too many for one node."""
        select, builder = block.select, self._builder
        if self._sizes.nodes == 1 or groups < SETS_ROWS_TIMES * builder.least.repartitioned_rows:
            return None
        if (parts := split_grouping_sets(select, frozenset(select.item_columns), builder.numbers)) is None:
            return None
        final, partial = parts
        # Any single key is NULL in the groups of some sets.
        moved = builder.hashed(builder.derived(partial, DIVIDED, block.size), group_keys(final.group))
        return PlannedSelect(final.reading(moved.item), DIVIDED, groups)

    def _is_each_row_a_group(self, keys: Sequence[Scalar], rows: float) -> bool:
        """Tell whether the columns of one table alone are known to make small groups, none of which is huge."""
        if self._sizes.nodes == 1 or max(self._sizes.group_factors(keys), default=0.0) * GROUP_ROWS_MIN < rows:
            return False
        return not all(map(self._sizes.hot_values, keys))

    def _by_counted_values(self, block: PlannedSelect, groups: float) -> tuple[PlannedSelect, Scalar | None]:
        """Repartition rows by the argument of count(DISTINCT …) if it has many values in few groups.  The counts then add up."""
        counted = {each.arguments for each in group_aggregates(*block.select.results) if each.is_distinct and each.name == "count"}
        if len(counted) != 1 or len(arguments := counted.pop()) != 1 or not is_key(value := arguments[0]):
            return block, None
        if block.distribution.keeps_together([value]):
            return block, value
        least = self._builder.least.repartitioned_rows
        if (
            self._sizes.nodes == 1
            or groups >= max(least, 2)
            or self._sizes.groups([value], block.size) < least
            or self._sizes.hot_values(value)
        ):
            return block, None
        return self._over(block, lambda rows: self._builder.hashed(rows, [value])), value

    def _groups_below_windows(self, block: PlannedSelect) -> PlannedSelect:
        """Compute the groups in a SELECT of their own, so that an exchange can follow them."""
        select, outputs = block.select, dict[Scalar, str]()

        def named(node: Scalar) -> Scalar | None:
            if is_group_aggregate(node):
                return column_for(outputs.setdefault(node, self._builder.name("group")), node)
            return node if isinstance(node, SubQuery) else None

        above = replace(select, group=(), having=None).with_results(lambda value: rewritten(value, named))
        keys = columns_in(group_keys(select.group))
        if not block.distribution.is_divided or not column_names(above.results).intersection(select.item_columns) <= keys.keys():
            return self._over(block, self._builder.gathered) if block.distribution.is_divided else block
        given = outputs_of({**keys, **{name: node for node, name in outputs.items()}}) or self._builder.outputs(())
        below = replace(select.only_rows(given), group=select.group, having=select.having)
        rows = self._result(self._groups(block._replace(select=below), _partition_keys(select)))
        return PlannedSelect(above.reading(rows.item), rows.distribution, rows.size)

    # ---- Windows and DISTINCT ----

    def _first_rows(self, rows: Rows, condition: Scalar) -> Rows:
        builder, name = self._builder, self._builder.name("is_first")
        partitions = [key for each in window_calls(condition) if each.over is not None for key in each.over.partition]
        size = self._sizes.groups(partitions, rows.size) * self._sizes.nodes
        if size * GROUP_ROWS_MIN > rows.size or rows.distribution.keeps_together(partitions):
            return rows
        flagged = Derived(Select((Output(name, condition),), rows.item, is_star=True), builder.name("part"))
        kept = Select(builder.outputs(rows.columns), flagged, where=column_for(name, condition))
        return builder.derived(kept, rows.distribution, size)

    def _windows(self, block: PlannedSelect) -> PlannedSelect:
        return self._with_equal(block, _partition_keys(block.select))

    def _with_equal(self, block: PlannedSelect, keys: Sequence[Scalar]) -> PlannedSelect:
        """Bring the rows of a block together that agree in some values."""
        return block if block.distribution.keeps_together(keys) else self._over(block, lambda rows: self._builder.together(rows, keys))

    def _distinct(self, block: PlannedSelect) -> PlannedSelect:
        select = block.select
        groups = self._sizes.groups(select.values, block.size)
        if block.distribution.keeps_together(select.values):
            return block._replace(size=groups)
        below, above = self._with_sort_keys_as_outputs(select)
        below = replace(below, order=(), is_distinct=not self._is_each_row_a_group(select.values, block.size))
        rows = self._result(PlannedSelect(below, block.distribution, min(groups * self._sizes.nodes, block.size)))
        moved = self._builder.together(rows, above.values)
        return PlannedSelect(replace(above.reading(moved.item), is_distinct=True), moved.distribution, groups)

    def _distinct_on(self, block: PlannedSelect) -> PlannedSelect:
        select, builder = block.select, self._builder
        written = [with_columns(key, dict(select.outputs)) for key in select.distinct_on]
        if block.distribution.keeps_together([key for key in written if is_key(key)]):
            return block
        below, above = self._with_sort_keys_as_outputs(select)
        moved = builder.together(self._result(block._replace(select=below)), [key for key in above.distinct_on if is_key(key)])
        return PlannedSelect(
            replace(above.reading(moved.item), is_distinct=True), moved.distribution, self._sizes.groups(written, block.size)
        )

    # ---- ORDER BY and LIMIT ----

    def _sorted(self, block: PlannedSelect, *, is_result: bool) -> PlannedSelect:
        builder = self._builder
        below, above = self._with_sort_keys_as_outputs(block.select)
        above = replace(above, distinct_on=())
        limit, offset = row_count(above.limit, self._parameters, "LIMIT"), row_count(above.offset, self._parameters, "OFFSET")
        if limit is not None and not is_barrier(above.limit):
            enough = min(limit + (offset or 0), INT64_MAX)
            block = PlannedSelect(replace(below, limit=constant(enough, BIGINT)), DIVIDED, min(block.size, enough * self._sizes.nodes))
            return PlannedSelect(above.reading(builder.gathered(self._result(block)).item), ONE_NODE, block.size)
        rows = self._result(block._replace(select=below if below.distinct_on else replace(below, order=())))
        if not (is_result and not above.counts and _is_sorted_by_arrow(above.order[0]) and builder.is_worth_repartition(rows)):
            return PlannedSelect(above.reading(builder.gathered(rows).item), ONE_NODE, block.size)
        in_order = builder.derived(above.reading(builder.in_order(rows, above.order[0]).item), DIVIDED, rows.size)
        return PlannedSelect(Select(above.outputs, builder.broadcast(in_order).item), ONE_NODE, block.size)

    def _with_sort_keys_as_outputs(self, select: Select) -> tuple[Select, Select]:
        """Divide a SELECT into one that also gives the keys of ORDER BY and DISTINCT ON, and one that sorts and cuts its rows."""
        outputs, names = dict(select.outputs), dict[Scalar, str]()

        def as_output(key: Scalar) -> Scalar:
            if isinstance(key, ColumnRef) and key.name in outputs:
                return key
            if key not in names:
                outputs[names.setdefault(key, self._builder.name("key"))] = with_columns(key, dict(select.outputs))
            return column_for(names[key], key)

        order = tuple([key.of(as_output(key.value)) for key in select.order])
        distinct_on = tuple(map(as_output, select.distinct_on))
        below = replace(select, outputs=outputs_of(outputs), order=order, distinct_on=distinct_on, limit=None, offset=None)
        given = tuple([Output(name, column_for(name, value)) for name, value in select.outputs])
        return below, Select(given, order=order, distinct_on=distinct_on, limit=select.limit, offset=select.offset)


def _repeats_volatile_output(select: Select) -> bool:
    """Tell whether a sort key is an expression over a volatile output.  A copy of it would have another value."""
    keys = [key for key in (*[each.value for each in select.order], *select.distinct_on) if not isinstance(key, ColumnRef)]
    named = column_names(keys)
    return any(name in named and has_volatile(value) for name, value in select.outputs)


def _is_cut(select: Select) -> bool:
    return select.offset is not None or (select.limit is not None and not is_barrier(select.limit))


def _partition_keys(select: Select) -> list[Scalar]:
    """Return the keys that all windows of a SELECT have in PARTITION BY."""
    first, *others = [each.over.partition for each in window_calls(*select.results) if each.over is not None]
    columns = set(select.item_columns)
    return [key for key in first if is_key(key) and column_names([key]) <= columns and all(key in each for each in others)]


def _is_sorted_by_arrow(key: SortKey) -> bool:
    """Tell whether Arrow orders the values of a key as DuckDB does."""
    type_ = key.value.type
    is_fixed_decimal = not type_.is_array and type_.fixed_decimal is not None
    return (type_.is_integer or type_.is_text or type_.has_date or is_fixed_decimal) and not type_.has_sort_key and not type_.has_key_bytes
