"""Copies the tables that a subscription has gained, all from one snapshot of the source, each in one transaction.

    temporary slot: a snapshot, and its position ─▶ for each table: COPY TO there ─▶ COPY FROM here ▸ its row, with that position ▸ commit

The subscription's own slot is older than the snapshot, so it has all later changes.  The applier drops the earlier ones.

Invariants:
- A table has all rows of its copy or none.  After a failure, only the tables without a copy are read, from a new snapshot.
- At most a few MiB of a table are in memory.
"""

from collections.abc import AsyncIterator, Callable, Sequence

import pyarrow as pa
from msgspec.structs import replace

from dsdb.jobs.subscriptions.target import SubscriberSession, table_sql_name
from dsdb.postgres_client.publishers import PostgresPublisher
from dsdb.protocol.postgres.copy_rows import RowReader
from dsdb.sql.catalog.jobs.subscriptions import SubscribedTable
from dsdb.sql.errors import ObjectNotInStateError, SqlError
from dsdb.sql.parse.transfer.copy_format import CopyFormat
from dsdb.sql.ports.publishers import PublishedTable
from dsdb.sql.replication.apply import sent_positions
from dsdb.sql.resources.worker_thread import run_in_thread
from dsdb.sql.rows.client_tables import Columns
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import UNKNOWN

OnRows = Callable[[int, int], None]
"""Gets the id of the table that is being copied, and the number of its rows so far."""


async def copy_tables(
    tables: Sequence[SubscribedTable], source: PostgresPublisher, target: SubscriberSession, on_rows: OnRows
) -> list[SubscribedTable]:
    """Copy some tables over a connection that serves nothing else, and return their new rows.  Raises SqlErrors."""
    row = target.subscription
    # Other clusters may have a subscription with the same id.
    lsn = await source.begin_snapshot(f"dsdb_copy_{row.subscription_id}_{row.began_us}_{target.origin.epoch}")
    published = {(each.oid, each.schema, each.name): each for each in await source.tables(row.publications)}
    pairs = []
    for table in tables:
        if (found := published.get((table.source_oid, table.schema, table.name))) is None:
            message = f'table "{table.schema}.{table.name}" has been renamed or replaced at the source, or is no longer published'
            raise ObjectNotInStateError(message, hint="Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION.")
        pairs.append((table, found))
    await source.keep([found for _, found in pairs])
    copied = []
    for table, found in pairs:
        try:
            copied.append(await _copy(replace(table, lsn=lsn), found, source, target, on_rows))
        except SqlError as error:
            error.add_context(f'the first copy of table "{table.schema}.{table.name}"')
            if error.sqlstate.startswith("23"):
                error.hint = error.hint or "Empty the table here, or change its constraint."
            raise
    return copied


async def _copy(
    table: SubscribedTable, found: PublishedTable, source: PostgresPublisher, target: SubscriberSession, on_rows: OnRows
) -> SubscribedTable:
    on_rows(table.table_id, 0)
    await target.begin()
    catalog = await target.catalog([table.table_id])
    described = catalog.table_by_id(table.table_id)
    assert described is not None, "the target has checked that"
    computed = found.generated & {column.name for column in described.columns if column.generated is not None}
    found = replace(found, columns=tuple([column for column in found.columns if column[0] not in computed]))
    sent_positions(described, found.columns)
    await source.begin_copy(found)
    names = [column for column, *_ in found.columns]
    listed = f" ({', '.join(map(quoted_name, names))})" if names else ""
    stream = _SourceRows(source, names, lambda count: on_rows(table.table_id, count))
    rows = await target.run(f"COPY {table_sql_name(catalog, described)}{listed} FROM STDIN", stream)
    table = replace(table, needs_copy=False, rows=rows, columns=found.columns)
    await target.commit(target.origin.lsn, [table])
    return table


class _SourceRows:
    """The rows that the source sends for COPY (`dsdb.sql.session.state.client_inputs.InputStream`)."""

    def __init__(self, source: PostgresPublisher, names: Sequence[str], on_rows: Callable[[int], None]) -> None:
        self._source, self._reader, self._on_rows = source, RowReader(CopyFormat(), names), on_rows
        self.columns: Columns = tuple([(name, UNKNOWN) for name in names])
        self.is_begun = False

    async def batches(self) -> AsyncIterator[pa.RecordBatch]:
        self.is_begun, count = True, 0
        while (lines := await self._source.read()) is not None:
            if self._reader.add(b"".join(lines)) and (batch := await run_in_thread(self._reader.next_part)) is not None:
                yield batch
                self._on_rows(count := count + batch.num_rows)
        if (batch := await run_in_thread(self._reader.finish)) is not None:
            yield batch
