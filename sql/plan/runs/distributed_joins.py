"""Joins, windows and sorts that run on the nodes which lead the rows, where these are too many for the gateway.

    one table has most of the rows   broadcast join: the others' rows go to each node that leads some of it    (`SelectPlan.broadcasts`)
    two tables have most of them     hash join: both are repartitioned by the columns that join them           (`PartialQuery.hash_join`)
    a window, a group or a sort      its table is repartitioned, so that the rows of a group are together      (`SelectPlan.repartitioned`)

Not here: whether a query runs so at all (`strategy`); how its text is split for this (`partial`, `repartition`).
"""

from collections.abc import Iterable, Sequence

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.plan.duckdb_plans.join_keys import KeyEdge
from dsdb.sql.plan.duckdb_plans.partial import Partitioning
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate, estimate_leaf
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.ports.stages import PartitionOrder
from dsdb.sql.ports.transactions import StageRunner
from dsdb.sql.statistics.table import serialize_table
from dsdb.storage.datum import Datum

with deferrable_imports():
    import pyarrow.compute as pc

DRIVER_ROWS_MIN = 50_000
"""Gathering fewer rows is as fast."""
DRIVER_ROWS_PART = 2
"""The driver has at least so many times the rows of all other leaves together, because each node gets all of these."""
BROADCAST_BYTES_MAX = 24 << 20
"""Rows that are broadcast, at most: a request has its limit, and each node joins all of them with each cut of its rows."""
EXCHANGED_BYTES_MIN = 64 << 20
"""Joining fewer rows at the gateway is as fast."""
PARTITION_VALUES_MIN = 100
"""A column with fewer different values does not spread rows well."""
WIDE_BYTES = 1 << 10
"""Rows of this size are not repartitioned, because only the gateway keeps values of this size out of DuckDB (`passed_columns`)."""
EXCHANGE_MACHINES_MIN = 2
"""On one machine the same processors would do the same work, and the repartition besides."""


def plan_distributed(plan: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf) -> SelectPlan:
    """Return the form of a plan that suits the sizes of its tables; the plan itself if the gateway should join.  Raises SqlErrors."""
    plain = plan.plain or plan
    repartitioned = _plan_repartitioned(plain, parameters, runner, statistics_of)
    if repartitioned is not None:
        return repartitioned
    if plain.broadcasts is None:
        return plan
    found = {}
    for leaf in plain.leaves:
        known = estimate_leaf(leaf, parameters, statistics_of(leaf.table), runner.seen_rows(leaf.spans(parameters)))
        if not known.is_known:
            return plan
        found[leaf.input_name] = known
    driver = max(found, key=lambda name: found[name].rows)
    driven = plain.broadcasts.by(driver) if found[driver].rows >= DRIVER_ROWS_MIN else None
    if driven is None:
        return plan
    leaf = next(leaf for leaf in driven.leaves if leaf.input_name == driver)
    assert leaf.partial is not None, "it joins the others"
    beside = {name: found[name] for name in leaf.partial.broadcast}
    if _can_broadcast(beside.values()) and DRIVER_ROWS_PART * sum(known.rows for known in beside.values()) <= found[driver].rows:
        return driven
    heaviest = max(beside, key=lambda name: _bytes_of(beside[name]))
    edge = next((edge for edge in leaf.partial.edges if edge.source == heaviest), None)
    rest = [known for name, known in beside.items() if name != heaviest]
    is_worth_it = _bytes_of(found[driver]) + _bytes_of(beside[heaviest]) >= EXCHANGED_BYTES_MIN
    is_worth_it &= max(found[driver].width_bytes, beside[heaviest].width_bytes) < WIDE_BYTES
    if edge is None or not is_worth_it or runner.machines() < EXCHANGE_MACHINES_MIN or not _can_broadcast(rest):
        return plan
    return with_hash_join(driven, driver, edge)


def _plan_repartitioned(
    plain: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf
) -> SelectPlan | None:
    """Return the plan that repartitions rows for windows, groups or a sort, if that spares the gateway much."""
    found = plain.repartitioned() if plain.repartitioned is not None and runner.machines() >= EXCHANGE_MACHINES_MIN else None
    if found is None:
        return None
    leaves, moved_bytes = list[LeafPlan](), 0.0
    for leaf in found.leaves:
        if leaf.partial is not None and leaf.partial.partitioning is not None:
            known = estimate_leaf(leaf, parameters, statistics_of(leaf.table), runner.seen_rows(leaf.spans(parameters)))
            partitioning = _refined_partitioning(leaf.partial.partitioning, known)
            if partitioning is None or known.width_bytes >= WIDE_BYTES:
                return None
            moved_bytes += _bytes_of(known)
            leaf = msgspec.structs.replace(leaf, partial=msgspec.structs.replace(leaf.partial, partitioning=partitioning))
        leaves.append(leaf)
    return msgspec.structs.replace(found, leaves=tuple(leaves)) if moved_bytes >= EXCHANGED_BYTES_MIN else None


def _refined_partitioning(partitioning: Partitioning, known: LeafEstimate) -> Partitioning | None:
    """Choose the column and the bounds of a partitioning; None if all rows would stay together."""
    if not partitioning.is_sorted:
        best = max(partitioning.columns, key=lambda name: known.distinct(name) or 0.0)
        return msgspec.structs.replace(partitioning, columns=(best,)) if (known.distinct(best) or 0.0) >= PARTITION_VALUES_MIN else None
    sampled = known.sampled(partitioning.columns[0])
    if sampled is None:
        return None
    values = sampled.drop_null()
    order = PartitionOrder(
        serialize_table(pa.table({"v": values.take(pc.array_sort_indices(values))})), partitioning.descending, partitioning.nulls_first
    )
    return msgspec.structs.replace(partitioning, order=order)


def with_hash_join(driven: SelectPlan, driver: str, edge: KeyEdge) -> SelectPlan:
    """Turn one join of a broadcast plan into a hash join: the edge's source is not broadcast, but both sides are repartitioned."""
    leaves = []
    for leaf in driven.leaves:
        if leaf.input_name == driver and leaf.partial is not None:
            leaf = msgspec.structs.replace(leaf, partial=msgspec.structs.replace(leaf.partial, hash_join=edge))
        leaves.append(leaf)
    # Nobody gathers the rows of the source, so no leaf can wait for its keys.
    edges = tuple(found for found in driven.edges if found.source != edge.source)
    return msgspec.structs.replace(driven, leaves=tuple(leaves), edges=edges)


def _bytes_of(known: LeafEstimate) -> float:
    return known.rows * known.width_bytes


def _can_broadcast(known: Iterable[LeafEstimate]) -> bool:
    """Return whether the rows of some leaves are few enough to be broadcast."""
    return sum(map(_bytes_of, known)) <= BROADCAST_BYTES_MAX
