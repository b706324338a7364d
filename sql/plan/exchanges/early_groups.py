"""Groups the rows of a join before they meet a table that only describes the groups [Yan and Larson, "Eager aggregation", 1995].

    SELECT c.name, c.city, sum(s.price) FROM sales s JOIN customers c ON c.id = s.customer GROUP BY c.name, c.city

    SELECT c.name, c.city, sum(total) FROM (SELECT customer, sum(price) AS total FROM sales GROUP BY customer) s
        JOIN customers c ON c.id = s.customer GROUP BY c.name, c.city

The hash table and the exchange for the groups then have a short key, and each group is joined once.  If the query also groups by the
table's primary key, the early groups are the final ones, and the second GROUP BY is left out.

Invariants:
- The early groups include rows without a partner.  So only aggregates that cannot fail for some rows are computed early.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.duckdb.formulas.offers import with_fixed_sums
from dsdb.sql.duckdb.formulas.parts import average_of
from dsdb.sql.ir.properties import group_aggregates, has_volatile, is_group_aggregate, is_harmless, needs_guard, window_calls
from dsdb.sql.ir.relational import Derived, Item, Join, JoinSide, Select, SubQuery, outputs_of
from dsdb.sql.ir.rewriting import column_names, columns_in, has_query, rewritten, with_columns
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Case,
    Cast,
    ColumnRef,
    Comparison,
    Scalar,
    cast_of,
    column,
    column_of,
    conjunction,
    conjuncts_of,
)
from dsdb.sql.plan.exchanges.builder import StageBuilder
from dsdb.sql.plan.exchanges.distribution import is_key
from dsdb.sql.plan.exchanges.joins import Pair, pairs_between
from dsdb.sql.types.sql_type import BIGINT, NUMERIC

FINER_TIMES_MAX = 2
"""The join keys may have so many times more values than the table's columns in GROUP BY."""
WIDE_KEYS_BYTES = 24
"""Grouping twice pays only if the table's columns are so wide."""
LONE_KEYS_BYTES, LONE_ROWS_PER_KEY = 40, 4
"""One node saves no exchange, but only the hashes of the table's keys.  So these must be as wide, and be repeated as often."""
_AGGREGATES = ("count", "sum", "avg", "min", "max")
_ARITHMETIC = ("+", "-", "*", "/", "abs")


class _Grouping(NamedTuple):
    """A GROUP BY over inner joins of tables.  keys, aggregates: each as the SELECT has it, and as a value over the tables' columns."""

    tables: Sequence[Item]
    conditions: Sequence[Scalar]
    keys: Mapping[str, Scalar]
    aggregates: Mapping[AggregateCall, Scalar]


class _Division(NamedTuple):
    """A table that is joined after the groups.  conditions, pairs: those that join it; keys: of the early groups."""

    table: Item
    conditions: Sequence[Scalar]
    pairs: Sequence[Pair]
    keys: Mapping[str, Scalar]


def with_early_groups(select: Select, builder: StageBuilder) -> Select:
    """Return a SELECT with the same rows that groups before one of its joins, or the SELECT itself if that does not pay."""
    if not select.group:
        return select
    if (grouping := _grouping_of(fixed := select.with_results(with_fixed_sums), builder)) is None:
        return select
    found = [each for table in grouping.tables if (each := _division(grouping, table)) and _pays(grouping, each, builder)]
    for division in sorted(found, key=lambda each: -builder.sizes.width_bytes(each.table.columns)):
        if _are_final(grouping, division, builder):
            return _rewritten(fixed, grouping, division, builder, is_final=True)
        is_wide = builder.sizes.width_bytes(division.table.columns) >= WIDE_KEYS_BYTES
        if is_wide and builder.sizes.known[builder.leaf_of(division.table) or ""].is_known and all(map(_can_combine, grouping.aggregates)):
            return _rewritten(fixed, grouping, division, builder, is_final=False)
    return select


def _grouping_of(select: Select, builder: StageBuilder) -> _Grouping | None:
    columns = [key for key in select.group if isinstance(key, ColumnRef)]
    if select.is_star or len(columns) < len(select.group):
        return None
    rows, values = select, dict[str, Scalar]()
    if (inner := _query_of_keys(select)) is not None:
        if not _only_projects(inner):
            return None
        rows, values = inner, dict(inner.outputs)
    if not _is_inner_join_of_tables(rows, builder):
        return None
    keys = {key.name: with_columns(key, values) for key in columns}
    aggregates = {each: with_columns(each, values) for each in group_aggregates(*select.results)}
    rest = column_names([rewritten(value, _without_aggregate) for value in select.results]).intersection(select.item_columns)
    if has_volatile(select) or not rest <= keys.keys() or not all(map(_can_come_early, aggregates.values())):
        return None
    conditions = [part for condition in (*[join.on for join in rows.joins], rows.where) for part in conjuncts_of(condition)]
    return _Grouping(rows.items, conditions, keys, aggregates)


def _query_of_keys(select: Select) -> Select | None:
    """Return the query whose rows a SELECT groups as they are.  The binder computes keys that are expressions in such a query."""
    if not isinstance(first := select.first, Derived) or select.joins or select.where is not None:
        return None
    return first.query if isinstance(first.query, Select) else None


def _only_projects(select: Select) -> bool:
    """Tell whether a SELECT computes each output from one row of its FROM, without sub-queries."""
    values = select.values
    return select.is_plain and not (group_aggregates(*values) or window_calls(*values) or has_query(*values))


def _is_inner_join_of_tables(select: Select, builder: StageBuilder) -> bool:
    are_inner = bool(select.joins) and all(join.side is JoinSide.INNER for join in select.joins)
    return are_inner and all(map(builder.leaf_of, select.items))


def _without_aggregate(node: Scalar) -> Scalar | None:
    return column("", node.type, nullable=True) if is_group_aggregate(node) else node if isinstance(node, SubQuery) else None


def _can_come_early(node: Scalar) -> bool:
    """Tell whether an aggregate, or a part of one, cannot fail because of a row.  Decimals do not overflow."""
    if isinstance(node, AggregateCall):
        return node.name in _AGGREGATES and not node.order and all(map(_can_come_early, node.operands))
    is_widening = isinstance(node, Cast) and (node.type == NUMERIC or not node.is_explicit) and _is_exact(node.operands[0])
    is_arithmetic = isinstance(node, Call) and node.name in _ARITHMETIC and _is_exact(node) and not needs_guard(node)
    is_choice = isinstance(node, Case) or (isinstance(node, Comparison) and all(map(_is_exact, node.operands)))
    if is_choice or ((is_widening or is_arithmetic) and not node.type.is_integer):
        return all(map(_can_come_early, node.operands))
    return is_harmless(node)


def _is_exact(node: Scalar) -> bool:
    return node.type.is_numeric and not node.type.is_float


def _can_combine(aggregate: AggregateCall) -> bool:
    """Tell whether the results of an aggregate for several groups give that for all their rows, and cheaply: not as texts."""
    if aggregate.name in ("min", "max"):
        return True
    is_fixed = aggregate.name == "count" or (_is_exact(aggregate.arguments[0]) and aggregate.arguments[0].type != NUMERIC)
    return is_fixed and not aggregate.is_distinct


def _division(grouping: _Grouping, table: Item) -> _Division | None:
    """Return how to group without a table; None if the aggregates read it, or no equality joins it."""
    own, others = set(table.columns), {name for each in grouping.tables if each is not table for name in each.columns}
    conditions = [each for each in grouping.conditions if column_names([each]) & own]
    pairs = [pair for pair in pairs_between(conditions, others, own) if all(map(column_of, pair))]
    keys = {name: node for name, node in columns_in([*conditions, *grouping.keys.values()]).items() if name in others}
    if not pairs or has_query(*conditions) or column_names(grouping.aggregates.values()) & own or not all(map(is_key, keys.values())):
        return None
    early = [each for each in grouping.conditions if each not in conditions]
    return (
        _Division(table, conditions, pairs, keys) if _are_joined([each for each in grouping.tables if each is not table], early) else None
    )


def _are_joined(tables: Sequence[Item], conditions: Sequence[Scalar]) -> bool:
    """Tell whether equalities connect some tables, so that their join is no cross product."""
    left, reached = list(tables[1:]), set(tables[0].columns)
    while found := next((each for each in left if pairs_between(conditions, reached, each.columns)), None):
        left.remove(found)
        reached.update(found.columns)
    return not left


def _pays(grouping: _Grouping, division: _Division, builder: StageBuilder) -> bool:
    """Tell whether the groups are many, the table is the smaller side, and its join keys make hardly more groups."""
    sizes, leaf = builder.sizes, builder.leaf_of(division.table) or ""
    rows = max(sizes.leaf_rows[builder.leaf_of(each) or ""] for each in grouping.tables if each is not division.table)
    own_keys = [key for key in columns_in(grouping.keys.values()).values() if key.name in division.table.columns]
    joined = min(sizes.groups([other for other, _ in division.pairs], rows), sizes.known[leaf].rows_read)
    if sizes.nodes == 1:
        is_wide = sizes.width_bytes([key.name for key in own_keys]) >= LONE_KEYS_BYTES
        if not is_wide or rows < joined * LONE_ROWS_PER_KEY:
            return False
    is_large = sizes.groups(list(columns_in(grouping.keys.values()).values()), rows) >= builder.least.repartitioned_rows
    return is_large and sizes.leaf_rows[leaf] <= rows and joined <= FINER_TIMES_MAX * sizes.groups(own_keys, rows)


def _are_final(grouping: _Grouping, division: _Division, builder: StageBuilder) -> bool:
    """Tell whether each early group has one partner at most, and is a whole group of the SELECT."""
    leaf = builder.scans[builder.leaf_of(division.table) or ""].leaf
    names = {leaf.table.columns[position].column_id: name for name, position in leaf.columns}
    primary_key = {names.get(part.column_id, "") for part in leaf.table.primary.columns}
    grouped = set(map(column_of, grouping.keys.values()))
    grouped |= {column_of(other) for other, own in division.pairs if column_of(own) in grouped}
    # The row ids of partitions repeat.
    return leaf.group is None and primary_key <= {column_of(own) for _, own in division.pairs} and division.keys.keys() <= grouped


def _rewritten(select: Select, grouping: _Grouping, division: _Division, builder: StageBuilder, *, is_final: bool) -> Select:
    results: dict[str, Scalar] = {}

    def early(aggregate: Scalar) -> Scalar:
        results[name := builder.name("early")] = aggregate
        return column(name, aggregate.type, nullable=True)

    def combined(aggregate: Scalar) -> Scalar:
        assert isinstance(aggregate, AggregateCall), aggregate
        if aggregate.name == "avg":
            total, count = [make_call(name, aggregate.arguments, None) for name in ("sum", "count")]
            total, count = [combined(_with_filter_of(aggregate, each)) for each in (total, count)]
            return average_of(total, count)
        made = make_call(aggregate.name if aggregate.name in ("min", "max") else "sum", [early(aggregate)], None)
        return made if made.type == aggregate.type else cast_of(made, BIGINT if aggregate.name == "count" else aggregate.type)

    values = {written: early(own) if is_final else combined(own) for written, own in grouping.aggregates.items()}
    first, *others = [each for each in grouping.tables if each is not division.table]
    groups = Select(
        outputs_of({**division.keys, **results}),
        first,
        tuple([Join(each) for each in others]),
        where=conjunction([each for each in grouping.conditions if each not in division.conditions]),
        group=tuple(division.keys.values()),
    )
    joined = Select(
        outputs_of({**grouping.keys, **{name: column(name, value.type, nullable=True) for name, value in results.items()}}),
        Derived(groups, builder.name("part")),
        (Join(division.table),),
        where=conjunction(division.conditions),
    )

    def replaced(node: Scalar) -> Scalar | None:
        return values[node] if isinstance(node, AggregateCall) and node in values else node if isinstance(node, SubQuery) else None

    above = select.with_results(lambda value: rewritten(value, replaced)).reading(Derived(joined, builder.name("part")))
    return replace(above, group=(), having=None, where=above.having) if is_final else above


def _with_filter_of(model: AggregateCall, aggregate: Scalar) -> Scalar:
    assert isinstance(aggregate, AggregateCall), aggregate
    return aggregate if model.condition is None else aggregate.with_condition(model.condition)
