"""Semi-joins: a leaf waits for the keys of a smaller one, and reads only the rows that join with these.

    nation (1 of 25 rows) ─▶ supplier (400 of 10,000) ─▶ lineitem (240,000 of 6,000,000)

The leaf with the fewest expected rows runs first.  A leaf that joins with it then expects only the share of its rows that has these keys,
and so on.  Estimates come from statistics (`plan.estimate`).  A table without statistics that was never read does not wait.

Invariants:
- No circles: a leaf waits only for leaves that were placed before it.

Not here: looking up rows by the keys of a few others (`tree`).
"""

from collections.abc import Mapping, Sequence

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate, estimate_leaf, matching_share
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.ports.stages import KeyEdge, LeafStage
from dsdb.sql.ports.transactions import StageRunner
from dsdb.storage.datum import Datum

with deferrable_imports():
    import pyarrow.compute as pc

WAITING_ROWS_MIN = 50_000
"""If the largest leaf of a query has fewer rows, none waits."""
KEYS_MAX = 500_000
"""Sending more keys costs more than it saves."""
NARROWED_SHARE = 0.7
"""A leaf does not wait for keys that more than this share of its rows have."""


def estimates(
    plan: SelectPlan, parameters: Sequence[Datum], stages: Mapping[str, LeafStage], runner: StageRunner, statistics_of: StatisticsOf
) -> dict[str, LeafEstimate]:
    """Estimate the leaves of a plan over known tables, by input name; nothing if none would wait."""
    if len(plan.leaves) < 2 or not plan.edges:
        return {}
    known = [(leaf, statistics_of(leaf.table), runner.seen_rows(stages[leaf.input_name].scan.spans)) for leaf in plan.leaves]
    if all((seen_rows or (0 if found is None else found.rows)) < WAITING_ROWS_MIN for _, found, seen_rows in known):
        return {}
    return {
        leaf.input_name: estimate_leaf(leaf, parameters, found, seen_rows)
        for leaf, found, seen_rows in known
        if found is not None or seen_rows is not None
    }


def plan_semi_joins(plan: SelectPlan, known: Mapping[str, LeafEstimate]) -> dict[str, list[KeyEdge]]:
    """Return the edges by which each leaf waits, by its input name.  known: estimates of leaves, by input name."""
    leaves = {leaf.input_name: leaf for leaf in plan.leaves if leaf.input_name in known}
    if max([estimate.rows_read for estimate in known.values()], default=0) < WAITING_ROWS_MIN:
        return {}
    expected = {name: known[name].rows for name in leaves}
    waits: dict[str, list[KeyEdge]] = {}
    left = list(leaves)
    while left:
        name = min(left, key=lambda name: expected[name])
        left.remove(name)
        if expected[name] > 2 * KEYS_MAX:
            continue
        for edge in plan.edges:
            if edge.source == name and edge.target in left and leaves[edge.target].tail is None and leaves[edge.target].partial is None:
                share = key_share(edge, known, expected[name])
                if share <= NARROWED_SHARE:
                    waits.setdefault(edge.target, []).append(edge)
                    expected[edge.target] = min(expected[edge.target], known[edge.target].rows * share)
    return waits


def key_share(edge: KeyEdge, known: Mapping[str, LeafEstimate], source_rows: float) -> float:
    """Return the share of a target's rows whose keys are among a source's."""
    source, target = known[edge.source], known[edge.target]
    keys, all_keys = source.distinct(edge.source_column), target.distinct_total(edge.target_column)
    if keys is None or all_keys is None:
        return min(source_rows / max(source.rows_read, 1.0), 1.0)
    return matching_share(min(keys, source_rows), all_keys)


def join_keys(edges: Sequence[KeyEdge], gathered: Mapping[str, pa.Table]) -> dict[str, pa.Array]:
    """Return the values that columns of a leaf must have; sources with too many keys do not restrict it."""
    keys: dict[str, pa.Array] = {}
    for edge in edges:
        table = gathered[edge.source]
        if edge.source_column not in table.column_names:
            continue
        values = pc.drop_null(pc.unique(table.column(edge.source_column)))
        best = keys.get(edge.target_column)
        if len(values) <= KEYS_MAX and (best is None or len(values) < len(best)):
            keys[edge.target_column] = values
    return keys
