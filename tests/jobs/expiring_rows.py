"""The options of a table with a row TTL, and a way to run its job now."""

from collections.abc import Callable

from dsdb.jobs.row_ttl.expired_rows import ExpiredRows
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID
from tests.node.hosts import Host

TTL = "WITH (ttl_expiration_expression = 'ends', ttl_delete_batch_size = 4)"


async def expire(host: Host, name: str, on_batch: Callable[[int], None] = lambda rows: None) -> str:
    """Run the job of a table now."""
    catalog = host.parts.leases.newest
    assert catalog is not None
    table = catalog.table(FIRST_DATABASE_ID, name)
    assert table is not None
    return await ExpiredRows(table.table_id, host.parts.services, host.parts.executor, on_batch).delete()
