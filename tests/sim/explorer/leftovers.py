"""Finds what an operation has left behind on the nodes, once all its clients have gone."""

from collections.abc import Iterator, Sequence

from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID, IndexState
from dsdb.sql.ports.transactions import PortError
from dsdb.storage import mvcc
from dsdb.storage.keys import index_prefix, prefix_span
from dsdb.storage.timestamp import MAX_TIMESTAMP
from tests.node.hosts import Host
from tests.sim.explorer.cluster import Cluster

QUERIES = {
    "locks": "SELECT locktype, mode, relation::regclass FROM pg_locks WHERE pid IS DISTINCT FROM pg_backend_pid()",
    "transactions": "SELECT pid, query FROM pg_stat_activity WHERE xact_start IS NOT NULL AND pid <> pg_backend_pid()",
    "jobs": "SELECT kind, what, state FROM system.jobs WHERE kind NOT IN ('changefeed', 'subscription', 'drop') AND state = 'running'",
    "invalid indexes": "SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid",
}


async def leftovers(cluster: Cluster) -> list[str]:
    """Describe the leftovers of the first kind that has some."""
    if found := [f"{what} at node {host.name}" for host in cluster.members for what in _of_node(host)]:
        return found
    async with cluster.client() as client:
        found = [f"{name}: {rows}" for name, query in QUERIES.items() if (rows := await client.run(query))]
        dropped = [what for (what,) in await client.run("SELECT what FROM system.jobs WHERE kind = 'drop'")]
    try:
        return found or await _forgotten_indexes(cluster.healthy, dropped)
    except PortError as error:
        return [f"a range that cannot be read: {error}"]


async def _forgotten_indexes(host: Host, dropped: Sequence[str]) -> list[str]:
    """Describe the indexes that have entries, although no table has them and no job is to remove them."""
    txn, found = host.parts.transactions.begin(), []
    for table in (await load_catalog(txn)).tables(FIRST_DATABASE_ID):
        used = {table.primary.index_id, *[index.index_id for index in table.indexes]}
        # A change that has failed may have taken the next ids.
        for index_id in sorted(set(range(1, table.next_index_id + 3)) - used):
            is_listed = any(f"table {table.table_id}, index {index_id}," in what for what in dropped)
            if not is_listed and await txn.scan(prefix_span(index_prefix(table.database_id, table.table_id, index_id))):
                found.append(f"entries of the index {index_id} of the table {table.name}")
    return found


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
