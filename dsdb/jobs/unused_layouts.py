"""Removes the layouts that no row has any more from the descriptors of tables.  Each change of a table's columns leaves one behind.

    layouts that nobody has written since the threshold ─▶ read the rows at the threshold, and all later versions ─▶ some are unused
    ─▶ raise the threshold in the table's ranges ─▶ store the descriptor without them

Invariants:
- A layout goes only if no version that can still be read has it.  `version_holds` chooses the threshold, so reads of the past, backups,
  changefeeds and slots keep their layouts.  Columnar blocks have copies of their own.
- A layout goes only if no transaction can write it any more.  One that began before the threshold would have held that back.
- The highest id stays, so no id is used again.
- The table keeps its version, and statements and drafts go on (`row_layouts.is_same_definition`).
"""

import logging
from contextlib import aclosing

import msgspec
import trio

from dsdb.env import Clock
from dsdb.jobs.version_holds import VersionHolds
from dsdb.kv.requests import CollectGarbageRequest
from dsdb.ranges import Router
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import read_table
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.storage.columnar.blocks.block_rows import layout_id_of
from dsdb.storage.encoding.references import FLAG
from dsdb.storage.keys import Span, index_prefix, key_after, prefix_span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.jobs")

LAYOUTS_MIN = 8
"""Fewer unused layouts are not worth reading a table."""
PAGE_ROWS = 1_000
PAUSE_SEARCHES = 100
"""A table is searched again only after so many times the duration of its last search."""
IDLE_POLLS, IDLE_POLL_S = 50, 0.1
"""How often, and at what interval, the job looks for a moment at which nobody changes the table."""


class UnusedLayouts:
    """Acts on the node that leads the system range, whenever `cleanup` calls it."""

    def __init__(self, router: Router, transactions: TransactionFactory, clock: Clock, holds: VersionHolds) -> None:
        self._router = router
        self._transactions = transactions
        self._clock = clock
        self._holds = holds
        self._due_at: dict[int, float] = {}
        """Table id → the earliest time of its next search, by this node's clock."""

    def due_tables(self, catalogs: CatalogLeases) -> list[TableDescriptor]:
        """Return the tables that are worth a search."""
        catalog, now = catalogs.newest, self._clock.now()
        self._due_at = {table_id: at for table_id, at in self._due_at.items() if at > now}
        tables = [] if catalog is None else [table for each in catalog.databases() for table in catalog.tables(each.database_id)]
        return [table for table in tables if len(table.layouts) >= LAYOUTS_MIN and table.table_id not in self._due_at]

    async def remove_from(self, table: TableDescriptor, catalogs: CatalogLeases) -> None:
        """Search a table, and remove its unused layouts.  Raises KvError, PortError, SqlError."""
        began, now = self._clock.now(), await self._transactions.begin().read_timestamp()
        threshold, held = await self._holds.thresholds(now)
        if held:
            return  # the table's ranges may have different thresholds
        then = await read_table(self._transactions.begin(read_ts=threshold), table.table_id)
        if then is None or then.pending or len(retired := _retired(then, table)) < LAYOUTS_MIN:
            return
        span = prefix_span(index_prefix(table.database_id, table.table_id, table.rows_id))
        try:
            unused = await self._unused(retired, span, threshold, now)
            if len(unused) >= LAYOUTS_MIN:
                # A range without many writes would go on serving older versions.
                for entry, piece in await self._router.split_spans([span]):
                    request = CollectGarbageRequest(entry.desc.range_id, threshold, is_one_step=True)
                    await self._router.send(piece.start, lambda _, r=request: r)  # type: ignore[misc]
                await _remove(unused, then, table, catalogs)
        finally:
            ended = self._clock.now()
            self._due_at[table.table_id] = ended + max(self._holds.age_s, PAUSE_SEARCHES * (ended - began))

    async def _unused(self, layout_ids: set[int], span: Span, threshold: Timestamp, now: Timestamp) -> set[int]:
        """Return those of some layouts that no version has between two timestamps.  Stop when too few are left."""
        left, rest = set(layout_ids), span
        while len(left) >= LAYOUTS_MIN and not rest.is_empty:
            began = self._clock.now()
            (rows,) = await self._transactions.begin(read_ts=threshold).scan_many([(rest, PAGE_ROWS, False, False, NO_LARGE_VALUES)])
            left -= {layout_id_of(value) & ~FLAG for _, value in rows}
            rest = Span(key_after(rows[-1][0]) if len(rows) == PAGE_ROWS else rest.end, rest.end)
            # Leave half of the time to clients.
            await trio.sleep(self._clock.now() - began)
        async with aclosing(self._transactions.begin().changes(span, threshold, now)) as batches:
            while len(left) >= LAYOUTS_MIN and (batch := await anext(batches, None)) is not None:
                left -= {layout_id_of(value) for value in batch.values if value is not None}
        return left


def _retired(then: TableDescriptor, present: TableDescriptor) -> set[int]:
    """Return the ids of the layouts that no version of a table has written since an earlier one, up to a present one."""
    columns, highest = {column.column_id for column in then.columns}, max(layout.layout_id for layout in known_layouts(present))
    # A change may return to an earlier layout, but never to one with a dropped column.
    found = [each for each in then.layouts if then.version == present.version or not columns.issuperset(c.column_id for c in each.columns)]
    return {layout.layout_id for layout in found} & {layout.layout_id for layout in present.layouts} - {highest}


async def _remove(unused: set[int], then: TableDescriptor, searched: TableDescriptor, catalogs: CatalogLeases) -> None:
    async def edit(editor: CatalogEditor) -> bool:
        table = editor.catalog.table_by_id(searched.table_id)
        if table is None or table.rows_id != searched.rows_id:
            return True
        if table.pending or table.table_id in editor.catalog.barriers:
            return False
        if gone := unused & _retired(then, table):
            kept = tuple([layout for layout in table.layouts if layout.layout_id not in gone])
            editor.changes["table", table.table_id] = table, msgspec.structs.replace(table, layouts=kept)
            log.info("removing %d unused layouts of table %d", len(gone), table.table_id)
        return True

    for _ in range(IDLE_POLLS):
        if await catalogs.change(edit):
            return
        await trio.sleep(IDLE_POLL_S)
