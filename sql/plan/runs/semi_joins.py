"""Semi-joins: a leaf waits for the keys of a smaller one, and reads only the rows that join with these.

    nation (1 of 25 rows) ─▶ supplier (400 of 10,000) ─▶ lineitem (240,000 of 6,000,000)

The leaf with the fewest expected rows runs first.  A leaf that joins with it then expects only the share of its rows that has these keys,
and so on.  Estimates come from statistics (`plan.estimate`).  A table without statistics that was never read does not wait.

If the keys are few, and begin the table's primary key, the leaf looks up its rows one by one instead of scanning (`plan_by_keys`).

Invariants:
- No circles: a leaf waits only for leaves that were placed before it.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.plan.engine.join_keys import KeyEdge
from dsdb.sql.plan.engine.select import SelectPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate, StatisticsOf, estimate_leaf, matching_share
from dsdb.sql.plan.runs.stages import key_column
from dsdb.sql.ports.transactions import LeafStage, StageRunner
from dsdb.storage.datum import Datum

WAITING_ROWS_MIN = 50_000
"""If the largest leaf of a query has fewer rows, none waits."""
KEYS_MAX = 500_000
"""Sending more keys costs more than it saves."""
LOOKUP_ROWS = 10_000
"""Looking up one key costs about as much as scanning so many rows."""
LOOKUP_GAIN = 3
"""Lookups must read so many times fewer rows than scans, because the columns of a scan may be cached."""
LEAF_LOOKUPS = 20
"""A plan with lookups runs a query in the engine for each leaf, which costs about as much as so many lookups."""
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
    return _waiting(plan, known)[0]


def _waiting(plan: SelectPlan, known: Mapping[str, LeafEstimate]) -> tuple[dict[str, list[KeyEdge]], dict[str, float]]:
    """Do the same, and say how many rows each leaf is expected to give."""
    leaves = {leaf.input_name: leaf for leaf in plan.leaves if leaf.input_name in known}
    if max([estimate.rows_read for estimate in known.values()], default=0) < WAITING_ROWS_MIN:
        return {}, {}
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
                share = _matching(edge, known, expected[name])
                if share <= NARROWED_SHARE:
                    waits.setdefault(edge.target, []).append(edge)
                    expected[edge.target] = min(expected[edge.target], known[edge.target].rows * share)
    return waits, expected


def looked_up_max(known: LeafEstimate | None) -> int:
    """Return up to how many keys lookups are faster than a scan of the leaf."""
    return 0 if known is None else int(known.rows_read / LOOKUP_ROWS)


class KeyedPlan(NamedTuple):
    """A plan some of whose leaves look up the rows that others join with."""

    plan: SelectPlan
    looked_up: Mapping[str, float]
    """How many rows such a leaf is expected to read, by its input name."""


def plan_by_keys(plan: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf) -> KeyedPlan | None:
    """Plan a query that looks up rows by the keys of others, if it reads far fewer rows so.  Raises SqlErrors."""
    plain = plan.plain or plan
    if plan.gateway is None or len(plain.leaves) < 2 or not plain.edges:
        return None
    known = {
        leaf.input_name: estimate_leaf(leaf, parameters, statistics_of(leaf.table), runner.seen_rows(leaf.access.spans(parameters)))
        for leaf in plain.leaves
    }
    waits, expected = _waiting(plain, known)
    looked_up: dict[str, float] = {}
    for leaf in plain.leaves:
        found = known[leaf.input_name]
        edges = [edge for edge in waits.get(leaf.input_name, ()) if edge.target_column == key_column(leaf)]
        if any(expected[edge.source] <= looked_up_max(found) for edge in edges):
            looked_up[leaf.input_name] = expected[leaf.input_name]
    whole = sum(found.rows_read for found in known.values())
    read = sum(looked_up.get(name, found.rows_read) for name, found in known.items())
    # Local scans of a join take about two queries in the engine too: one for the keys and one for the result.
    read += (len(plain.leaves) - 2) * LEAF_LOOKUPS * LOOKUP_ROWS
    return KeyedPlan(plain, looked_up) if read * LOOKUP_GAIN <= whole else None


def _matching(edge: KeyEdge, known: Mapping[str, LeafEstimate], source_rows: float) -> float:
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
