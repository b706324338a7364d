"""Turns windows over whole partitions into a join with groups.

    SELECT x - avg(x) OVER (PARTITION BY k) FROM t
        ─▶  WITH r AS (SELECT x, k FROM t) SELECT x - a FROM r JOIN (SELECT k AS g, avg(x) AS a FROM r GROUP BY k) ON k = g

That needs no sort, and finishes each aggregate once for a partition instead of once for a row.  DuckDB has this rule too, but only for
its own tables.

Invariants:
- The rows of FROM and WHERE are computed once.
"""

import itertools
from collections.abc import Iterator
from dataclasses import replace

from dsdb.sql.functions.aggregates.statistics import SPREADS
from dsdb.sql.ir.properties import has_unseen_spellings, has_volatile, is_grouped, is_window_call, window_calls
from dsdb.sql.ir.relational import CommonTable, CteReference, Derived, Join, Output, Query, Relational, Select, SubQuery, outputs_of
from dsdb.sql.ir.rewriting import columns_in, free_columns, has_query, rewritten, transformed
from dsdb.sql.ir.scalars import AggregateCall, Comparator, Scalar, column, comparison, conjunction, duckdb_text
from dsdb.sql.types.sql_type import BOOL

_AGGREGATES = frozenset({"count", "sum", "avg", "min", "max", *SPREADS, *[f"EXACT_{name.upper()}" for name in SPREADS]})


def with_joined_partitions(query: Query) -> Query:
    """Rewrite a query that is about to be printed."""
    names = (f"partition_{number}" for number in itertools.count(1))
    return transformed(query, lambda node: _joined(node, names) if any(map(is_window_call, node.scalar_nodes)) else node)


def _is_of_whole_partition(call: AggregateCall) -> bool:
    """Tell whether a call with OVER has one value for each group of its keys, as GROUP BY compares them."""
    assert call.over is not None, call
    over, frame = call.over, call.over.frame
    is_whole = not over.order if frame is None else frame.start.is_unbounded and frame.end.is_unbounded and not frame.excluded
    types = [key.type for key in over.partition]
    are_plain = not any(each.has_sort_key or each.is_array or has_unseen_spellings(each) for each in types)
    return call.name in _AGGREGATES and is_whole and are_plain and not has_query(call) and all(columns_in([key]) for key in over.partition)


def _joined(select: Relational, names: Iterator[str]) -> Relational:
    if not isinstance(select, Select) or select.is_star or is_grouped(select) or select.runs_for:
        return select
    calls, own = list(dict.fromkeys(window_calls(*select.results))), set(select.item_columns)
    read = {name: each for name, each in columns_in(select.results).items() if name in own}
    if not read or not all(map(_is_of_whole_partition, calls)) or any(map(has_volatile, calls)) or free_columns(select):
        return select
    table = CommonTable(select.only_rows(outputs_of(read)), next(names), tuple(read), is_materialized=True)
    values = {call: column(next(names), call.type, nullable=True) for call in calls}
    partitions: dict[tuple[Scalar, ...], list[Output]] = {}
    for call, value in values.items():
        partitions.setdefault(call.over.partition if call.over else (), []).append(Output(value.name, call.with_over(None)))

    def joined(node: Scalar) -> Scalar | None:
        return values[node] if isinstance(node, AggregateCall) else node if isinstance(node, SubQuery) else None

    above = select.with_results(lambda value: rewritten(value, joined)).reading(CteReference(table.name, next(names), table.columns))
    joins = tuple([_groups(table, keys, outputs, names) for keys, outputs in partitions.items()])
    return replace(above, ctes=(*select.ctes, table), joins=joins)


def _groups(table: CommonTable, keys: tuple[Scalar, ...], outputs: list[Output], names: Iterator[str]) -> Join:
    """Join the rows of a table with the aggregates of their groups."""
    named = [Output(next(names), key) for key in keys]
    # DuckDB expects as many groups as rows, and would put the rows into the join's hash table.  Any condition lowers its estimate.
    having = duckdb_text("count(*) > 0", BOOL) if keys else None
    groups = Select((*named, *outputs), CteReference(table.name, next(names), table.columns), group=keys, having=having)
    equalities = [comparison(Comparator.NOT_DISTINCT, key, column(name, key.type, nullable=True)) for name, key in named]
    return Join(Derived(groups, next(names)), on=conjunction(equalities))
