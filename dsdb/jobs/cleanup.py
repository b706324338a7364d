"""Removes the rows of dropped and truncated tables once no statement can read them any more.

    DROP, TRUNCATE ─▶ garbage row in the catalogue ─ no reader left ─▶ every range: raise the threshold, clear ─▶ delete the row

It also ends resumable imports whose client has not continued for IMPORT_AGE_S, and drops the temporary tables of sessions whose node was
killed: those of this node after its start, and those of nodes that have been dead for `version_age`.  It removes the version tokens
(`dsdb.sql.session.commands.row_versions`) of deleted rows, and runs `slot_watch` and `unused_layouts`.  Every node removes the plans,
codecs and rows of dropped tables from its caches.

Invariants:
- A range is cleared only after its garbage collection threshold has passed the drop.  A statement that still reads the table at an older
  timestamp gets an error, never an incomplete result.
- Rows stay while a transaction or a job may still read them.  `version_holds` chooses the threshold, which other tables of the range share.
- Clearing is idempotent.  The next leader of the system range starts again with the garbage rows that are left.
- The transaction that deletes a token has read that its row is absent.  So it conflicts with one that inserts the row again.

Not here: giving the disk back (`dsdb.store.maintenance.disk_reclaim`).
"""

import logging
from collections.abc import Callable, Collection, Iterable

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.slot_watch import SlotWatch
from dsdb.jobs.unused_layouts import UnusedLayouts
from dsdb.jobs.version_holds import VersionHolds
from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import ClearSpanReply, ClearSpanRequest, CollectGarbageReply, CollectGarbageRequest
from dsdb.large_imports import deferrable_imports
from dsdb.ranges import Router
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog, IndexGarbage
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.temporary import all_listed, discard
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.storage.keys import Span, index_prefix, prefix_span, system_key, token_key
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from dsdb.storage.wanted_columns import NO_LARGE_VALUES
from dsdb.txn import TransactionFactory

with deferrable_imports():
    from dsdb.sql.history.table_changes import stored_pages
    from dsdb.sql.rows.staged_import import delete_import, staged_imports

log = logging.getLogger("dsdb.jobs")

IMPORT_AGE_S = 86_400.0
"""How long a resumable import waits for its client."""
INTERVAL_S = 20.0
"""Time between two checks for dropped tables."""
SWEEP_INTERVAL_S = 6 * 3_600.0
"""Time between two sweeps of the tokens of all tables.  Each costs a request for a table without tokens."""
BATCH_INDEXES = 64
"""Garbage rows that one transaction deletes."""

EXPECTED = (KvError, PortError, SqlError)
"""Errors that the next check retries."""

_DECODE = msgspec.msgpack.Decoder(IndexGarbage).decode


class Cleanup:
    """Runs on every node, and acts on the one that leads the system range."""

    def __init__(
        self,
        *,
        router: Router,
        transactions: TransactionFactory,
        clock: Clock,
        is_leader: Callable[[], bool],
        holds: VersionHolds,
        node_id: int = 0,
        is_live: Callable[[int], bool] = lambda node_id: True,
        temporary_schemas: Callable[[], Collection[int | None]] = tuple,
        failed_discards: Callable[[], int] = int,
        evict_dropped: Callable[[Catalog], Iterable[None]] = lambda catalog: (),
        interval_s: float = INTERVAL_S,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        self._tasks = tasks or BackgroundTasks(clock)
        self._router = router
        self._transactions = transactions
        self._clock = clock
        self._is_leader = is_leader
        self._node_id = node_id
        self._is_live = is_live
        self._temporary_schemas = temporary_schemas
        self._holds = holds
        self._failed_discards = failed_discards
        self._looked_after: int | None = None
        """The number of failed discards when this node last dropped what its own sessions left; None if not since its start."""
        self._dead_since: dict[int, float] = {}
        """When this node first saw that another one is dead, by its clock."""
        self._evict_dropped = evict_dropped
        self._evicted_at: int | None = None
        """The version of the catalogue for which the caches were last searched."""
        self._interval_s = interval_s
        self._sweep_at = clock.now() + SWEEP_INTERVAL_S
        self.slot_watch = SlotWatch(transactions.begin, holds, is_leader)
        self._layouts = UnusedLayouts(router, transactions, clock, holds)
        self.catalogs: CatalogLeases | None = None
        """Set by the node, which creates them later."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check and clear until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(self._interval_s)
            await self._tasks.attempt("dropped tables", "caches", self._evict)
            if self._is_leader() or self._looked_after != self._failed_discards():
                await self._tasks.attempt("dropped tables", "temporary tables", self._drop_temporary, expected=EXPECTED)
            if not self._is_leader():
                continue
            await self._tasks.attempt("dropped tables", "imports in parts", self._give_up_imports, expected=EXPECTED)
            await self._tasks.attempt("dropped tables", "replication slots", self.slot_watch.step, expected=EXPECTED)
            await self._tasks.attempt("dropped tables", "list", self._step, expected=EXPECTED)
            await self._tasks.attempt("dropped tables", "layouts", self._remove_layouts, expected=EXPECTED)
            if self._clock.now() >= self._sweep_at:
                await self._sweep_tokens()

    async def _sweep_tokens(self) -> None:
        catalog = None if self.catalogs is None else self.catalogs.newest
        for table in [] if catalog is None else [table for each in catalog.databases() for table in catalog.tables(each.database_id)]:
            name, prefix = f"tokens of table {table.table_id}", index_prefix(table.database_id, table.table_id, table.rows_id)
            await self._tasks.attempt("dropped tables", name, sweep_tokens, self._transactions.begin, prefix, expected=EXPECTED)
        self._sweep_at = self._clock.now() + SWEEP_INTERVAL_S

    async def _evict(self) -> None:
        catalog = None if self.catalogs is None else self.catalogs.newest
        if catalog is not None and catalog.version != self._evicted_at:
            for _ in self._evict_dropped(catalog):
                await turn(is_long=True)
            self._evicted_at = catalog.version

    async def _remove_layouts(self) -> None:
        if (catalogs := self.catalogs) is not None:
            for table in self._layouts.due_tables(catalogs):
                name = f"layouts of table {table.table_id}"
                await self._tasks.attempt("dropped tables", name, self._layouts.remove_from, table, catalogs, expected=EXPECTED)

    async def _drop_temporary(self) -> None:
        """Drop the temporary tables of sessions that cannot do so themselves, and unfinished copies of databases."""
        txn, now, failed = self._transactions.begin(), self._clock.now(), self._failed_discards()
        found = await all_listed(txn)
        dead = {rows.node_id for rows in found if rows.node_id != self._node_id and not self._is_live(rows.node_id)}
        self._dead_since = {node_id: self._dead_since.get(node_id, now) for node_id in sorted(dead)}
        for rows in found:
            is_own = rows.node_id == self._node_id and rows.schema_id not in self._temporary_schemas()
            if is_own or (rows.node_id in dead and now - self._dead_since[rows.node_id] >= self._holds.age_s):
                log.info("dropped the temporary tables of a session on node %d", rows.node_id)
                discard(txn, rows)
        await txn.commit()
        self._looked_after = failed

    async def _give_up_imports(self) -> None:
        """End resumable imports whose clients have not continued for IMPORT_AGE_S."""
        txn = self._transactions.begin()
        now = await txn.read_timestamp()
        silent = [found for found in await staged_imports(txn) if now - found.touched > from_milliseconds(int(IMPORT_AGE_S * 1000))]
        for found in silent:
            log.info("import %d into %s was given up after %d rows", found.job_id, found.name, found.rows)
            delete_import(txn, found)
        await txn.commit()

    async def _step(self) -> None:
        txn, listed = self._transactions.begin(), prefix_span(system_key("garbage"))
        rows = await txn.scan(listed)
        if not rows:
            return
        threshold = await self._holds.threshold(await txn.read_timestamp())
        # A read of the past tells which rows are old enough, also after a restart.  It is refused for some time after the age was raised.
        aged = {key for key, _ in await self._transactions.begin(read_ts=threshold).scan(listed)}
        due = [(key, _DECODE(value)) for key, value in rows if key in aged]
        raised: set[RangeId] = set()
        for at in range(0, len(due), BATCH_INDEXES):
            cleared = [
                (key, garbage)
                for key, garbage in due[at : at + BATCH_INDEXES]
                if await self._tasks.attempt("dropped tables", key.hex(), self._clear, garbage, threshold, raised, expected=EXPECTED)
            ]
            txn = self._transactions.begin()
            for key, _ in cleared:
                txn.delete(key)
            await txn.commit()
            for _, garbage in cleared:
                log.info("removed the rows of a dropped index (table %d, index %d)", garbage.table_id, garbage.index_id)

    async def _clear(self, garbage: IndexGarbage, threshold: Timestamp, raised: set[RangeId]) -> None:
        """raised: the ranges that have this threshold already.  Raising it collects a part of the range, which costs more than clearing."""
        span = prefix_span(index_prefix(garbage.database_id, garbage.table_id, garbage.index_id))
        for entry, piece in await self._router.split_spans([span]):
            range_id = entry.desc.range_id
            if range_id not in raised:
                raising = CollectGarbageRequest(range_id, threshold, is_one_step=True)
                collected = await self._router.send(piece.start, lambda _, r=raising: r)  # type: ignore[misc]
                assert isinstance(collected, CollectGarbageReply)
                raised.add(range_id)
            cleared = await self._router.send(piece.start, lambda _, r=range_id, p=piece: ClearSpanRequest(r, Span(*p)))  # type: ignore[misc]
            assert isinstance(cleared, ClearSpanReply)
        await sweep_tokens(self._transactions.begin, span.start)


async def sweep_tokens(begin: Callable[[], Transaction], rows_prefix: bytes) -> None:
    """Delete the version tokens of a primary index whose rows no longer exist.  Raises PortError."""
    prefix = token_key(rows_prefix)
    async for page in stored_pages(prefix, begin):
        txn = begin()
        for (key, _), row in zip(page, await txn.get([rows_prefix + key for key, _ in page], NO_LARGE_VALUES)):
            if row is None:
                txn.delete(prefix + key)
        await txn.commit()
