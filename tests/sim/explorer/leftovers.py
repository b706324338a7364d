"""Finds what an operation has left behind on the nodes, once all its clients have gone."""

from collections.abc import Iterator

from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID, IndexState
from dsdb.storage import mvcc
from dsdb.storage.timestamp import MAX_TIMESTAMP
from tests.node.hosts import Host
from tests.sim.explorer.cluster import Cluster

QUERIES = {
    "locks": "SELECT locktype, mode, relation::regclass FROM pg_locks WHERE pid IS DISTINCT FROM pg_backend_pid()",
    "transactions": "SELECT pid, query FROM pg_stat_activity WHERE xact_start IS NOT NULL AND pid <> pg_backend_pid()",
    "jobs": "SELECT kind, what, state FROM system.jobs WHERE kind NOT IN ('changefeed', 'subscription') AND state = 'running'",
    "invalid indexes": "SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid",
}


async def leftovers(cluster: Cluster) -> list[str]:
    """Describe the leftovers of the first kind that has some."""
    if found := [f"{what} at node {host.name}" for host in cluster.members for what in _of_node(host)]:
        return found
    async with cluster.client() as client:
        return [f"{name}: {rows}" for name, query in QUERIES.items() if (rows := await client.run(query))]


def _of_node(host: Host) -> Iterator[str]:
    parts, store = host.parts, host.parts.store
    if store.locks(1):
        yield "row locks"
    for range_id, replica in sorted(store._replicas.items()):
        machine = replica.machine
        if machine.records:
            yield f"transaction records in range {range_id}"
        if machine.provisional or mvcc.intents(host.engine, replica.descriptor.span, at_or_below=MAX_TIMESTAMP, limit=1):
            yield f"intents in range {range_id}"
        if store.holds_lease(range_id) and len(replica.descriptor.voters) != len(replica.descriptor.replicas):
            yield f"an unfinished change of the replicas of range {range_id}"
    if len(parts.kept_rows):
        yield "rows of a query's stages"
    if host.engine.staged or any(path.is_file() for path in parts.duckdb.spill_directory.rglob("*")):
        yield "temporary files"
    catalog = parts.leases.newest
    if catalog is not None and catalog.barriers:
        yield "a schema barrier"
    for table in () if catalog is None else catalog.tables(FIRST_DATABASE_ID):
        if table.pending or any(index.state is not IndexState.PUBLIC for index in table.indexes):
            yield f"an unfinished change of the table {table.name}"
