"""Fills the tables of schema `system` about placement: the rules, their result for each table, and what the loss of a region would do."""

from bisect import bisect_left, bisect_right
from collections.abc import Container, Sequence

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.catalog.placed_objects import parents_of, placed_objects, placed_table
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.ports.cluster import NodeInfo, RangeInfo
from dsdb.sql.ports.placement_constraints import CLUSTER, PLACEMENT_RULES, constraints_text, region_of, replicas_with
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.plurals import counted
from dsdb.storage.keys import EVERYTHING, prefix_span, table_prefix

_NO_REGIONS = "no node has a region: start nodes with --locality region=NAME"


async def placement_rows(execution: Execution) -> list[Row]:
    """Return a row for each object with rules of its own.  The rules that it inherits are NULL."""
    catalog, stored = execution.catalog, {info.object_id: info for info in await execution.services.cluster.range_settings()}
    objects = [(database.name, placed) for database in catalog.databases() for placed in placed_objects(catalog, database)]
    rows: list[Row] = []
    for database, placed in [(None, CLUSTER), *objects]:
        info = stored.get(placed.object_id)
        if info is not None and (rules := {name: value for name, value in info.own.items() if name in PLACEMENT_RULES}):
            values = [constraints_text(value) if isinstance(value, tuple) else value for value in map(rules.get, PLACEMENT_RULES)]
            rows.append((database, placed.kind.word.lower(), placed.name or None, *values, placed.statement(rules)))
    return rows


async def range_settings_rows(execution: Execution) -> list[Row]:
    """Return the settings of the cluster, and those in effect for each table that has or inherits others."""
    catalog, (cluster, *others) = execution.catalog, await execution.services.cluster.range_settings()
    own = {info.object_id: info.own for info in others}
    tables = [(table.table_id, database, table) for database in catalog.databases() for table in catalog.tables(database.database_id)]
    found = []
    for table_id, database, table in sorted(tables):
        if rules := {name: value for each in (*parents_of(catalog, table), table_id) for name, value in own.get(each, {}).items()}:
            found.append((database.name, schema_name(catalog, table), table.name, msgspec.structs.replace(cluster, **rules)))
    return [
        (
            *(database_name, table_name, info.max_bytes, info.load_requests, info.load_bytes),
            *(replicas_with(info.constraints, info.replicas), constraints_text(info.constraints), constraints_text(info.lease_preference)),
            schema,
        )
        for database_name, schema, table_name, info in [(None, None, None, cluster), *found]
    ]


async def survival_rows(execution: Execution) -> list[Row]:
    """Say for each database and region whether the system range and the ranges of all its tables would keep a quorum without the region.

    The present replicas count, not those that a placement asks for.  A replica that is out of service counts as lost too.
    """
    catalog, cluster = execution.catalog, execution.services.cluster
    nodes = {node.node_id: node for node in await cluster.nodes() if node.state != "decommissioned"}
    regions = {node_id: _region(node) for node_id, node in nodes.items()}
    if not any(regions.values()):
        return [(database.name, None, False, None, _NO_REGIONS) for database in catalog.databases()]
    ranges = await cluster.ranges(EVERYTHING)
    serving = {node_id for node_id, node in nodes.items() if node.is_live and not node.refuses_writes}
    starts = [info.start_key for info in ranges]
    rows: list[Row] = []
    for database in catalog.databases():
        needed = {0: "the system range"}
        for table in catalog.tables(database.database_id):
            span = prefix_span(table_prefix(table.database_id, table.table_id))
            for at in () if table.partition_key else range(bisect_right(starts, span.start) - 1, bisect_left(starts, span.end)):
                if at not in needed:
                    needed[at] = f"range {ranges[at].range_id} of table {placed_table(catalog, table).name}"
        for region in sorted(filter(None, set(regions.values()))):
            inside = [node_id for node_id in nodes if regions[node_id] == region]
            reasons = [f"{name} {why}" for at, name in needed.items() if (why := _why_lost(ranges[at], inside, serving))]
            rows.append((database.name, region, not reasons, len(reasons), reasons[0] if reasons else None))
            await turn()
    return rows


def _region(node: NodeInfo) -> str | None:
    return region_of([(key, value) for key, _, value in [tier.partition("=") for tier in node.locality.split(",") if tier]])


def _why_lost(info: RangeInfo, inside: Sequence[int], serving: Container[int]) -> str | None:
    """Say why a range would have no quorum without the nodes of a region; None if it would have one."""
    outside = [node_id for node_id in info.replicas if node_id not in inside]
    down = [node_id for node_id in outside if node_id in info.quarantined or node_id not in serving]
    if 2 * (len(outside) - len(down)) > len(info.replicas):
        return None
    there = f"has {len(info.replicas) - len(outside)} of {counted(len(info.replicas), 'replica')} there"
    return f"{there}, and {len(down)} out of service (node {', '.join(map(str, sorted(down)))})" if down else there
