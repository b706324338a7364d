"""Stores table statistics, caches them on every node for the planner, and requests new ones when a table has changed.

    ANALYZE, or `StatisticsRenewal` ─ survey ─▶ 03 "statistics" table id          facts about columns
                                                 03 "statistics_sample" table id   some rows
                                                 03 "statistics_news"              timestamp of the last change
    every REFRESH_S, on each node: timestamp changed? ─▶ read new statistics ─▶ `of` returns them from memory

    rows written by statements ─ counted by node ─ at random, sooner for many rows ─▶ 03 "statistics_wish" table id ─▶ `StatisticsRenewal`

No node counts all changes of a table.  So each node requests new statistics with a probability that causes about one request for each
`statistics_percent` of the table's rows, as CockroachDB's automatic statistics do.

Invariants:
- The planner gets statistics from memory, without waiting.
- Statistics are stored only while their table exists, and are removed soon after it.
- A slow survey does not replace the statistics of one that has seen newer rows.
- A renewal sees all changes that were committed before its request.

Not here: statistics just after a load (`table_growth`).
"""

import logging
import random
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager
from functools import partial
from typing import Protocol

import msgspec
import trio

from dsdb.env import Clock, Offload
from dsdb.env.beats import sleep_to_beat
from dsdb.env.memory import LongLived
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.kv.requests import ScanReply, ScanRequest
from dsdb.ranges import Router
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.counters import Counters
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.statistics.gathering import QUICK, ROUTINE, THOROUGH, Effort, Gathering
from dsdb.sql.statistics.table import TableStatistics
from dsdb.storage.keys import KEY_MIN, decode_id, point_span, prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, to_milliseconds
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.jobs")

REFRESH_S = 3.0
"""Time between two checks for new statistics."""
REQUEST_S = 30.0
"""Time between two decisions whether to request new statistics."""
CHANGES_MIN = 500
"""Changed rows that make new statistics worthwhile, besides the percentage.  For a smaller table, as many as it had rows are enough."""
PERCENT_DEFAULT = 20.0
SAMPLES_BYTES_MAX = 32 << 20
"""Memory for samples in their stored form, which is a quarter of their size in planners.  Beyond it the least recently used samples are
dropped, and read again when a planner needs them."""
COPIED_MAX = 16
"""Tables whose statistics one transaction copies."""
WRITE_TRIES = 10
PAUSE_S = 0.1

_HEADS = system_key("statistics")
_CHANGED_AT = system_key("statistics_news")
_REQUESTS = system_key("statistics_wish")
_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(TableStatistics).decode
INTERVAL_S = 10.0
"""Time between two checks for requests."""
TASK = "statistics of tables"
EXPECTED = (KvError, PortError, SqlError)
"""Errors that the next check retries."""
WORK_SHARE = 0.2
"""Largest share of the time for a background survey while statements run."""


class _OvertakenError(Exception):
    """A survey of newer rows has stored its statistics first."""


class Survey(Protocol):
    """Samples a table on the nodes that serve it (`dsdb.flow.survey`)."""

    async def __call__(
        self, table: TableDescriptor, counted: frozenset[int], ts: Timestamp, *, is_past: bool, work_share: float, effort: Effort
    ) -> Gathering:
        """Survey a table.  Raises PortError."""


class Statistics(LongLived):
    """One for each node.  Implements `dsdb.sql.statistics.source.StatisticsSource`."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        router: Router,
        transactions: TransactionFactory,
        clock: Clock,
        worker: Offload,
        survey: Survey,
        past: Callable[[], Timestamp],
        request_s: float = REQUEST_S,
    ) -> None:
        """past: returns a timestamp up to which replicas are resolved everywhere, MIN_TIMESTAMP if none is known."""
        self._router = router
        self._transactions = transactions
        self._clock = clock
        self._worker = worker
        self._survey = survey
        self._past = past
        self._request_s = request_s
        self._chance = random.Random(node_id)
        self._known: OrderedDict[int, TableStatistics] = OrderedDict()
        """Statistics by table id, least recently used first."""
        self._changed_at: bytes | None = None
        self._is_read = False
        self._reading = trio.Lock()
        """Held while stored statistics are read, so that these never replace newer ones in memory."""
        self.on_new: Callable[[int], None] = lambda _: None
        """Is told the id of a table whose new statistics are in memory."""
        self.on_change: Callable[[], None] = lambda: None
        self.counters = Counters(lambda: 0)
        """The node replaces them with its own."""
        self._without_sample: set[int] = set()
        """Tables that a planner needed, and whose samples must be read again."""
        self._changed: dict[int, int] = {}
        self._missing: dict[int, int] = {}
        """Tables that a planner needed, and that have no statistics, each with its `rows_id`."""
        self._renewing: dict[trio.CancelScope, tuple[int, int | None]] = {}
        """The scopes of automatic surveys, each with its table and the time of the old statistics.  Newer ones cancel it."""
        self.percent = PERCENT_DEFAULT
        """Changed part of a table's rows, in percent, that causes new statistics; 0 disables automatic renewal."""

    # ---- Requests of statements ----

    def of(self, table: TableDescriptor) -> TableStatistics | None:
        """Return a table's statistics from memory, None if there are none."""
        found = self._known.get(table.table_id)
        if found is None or found.index_id != table.rows_id:
            self._missing[table.table_id] = table.rows_id
            return None
        self._known.move_to_end(table.table_id)
        if not found.sample and found.rows:
            self._without_sample.add(table.table_id)
        return found

    def peek(self, table: TableDescriptor) -> TableStatistics | None:
        """Return what `of` returns, perhaps without the sample, and request nothing."""
        found = self._known.get(table.table_id)
        return found if found is not None and found.index_id == table.rows_id else None

    def known_rows(self, table_id: int, rows_id: int) -> int:
        """Return the rows of a table by its statistics; 0 if it has none."""
        found = self._known.get(table_id)
        return 0 if found is None or found.index_id != rows_id else found.rows

    def note_changes(self, table_id: int, rows: int) -> None:
        """Count changed rows of a table."""
        self._changed[table_id] = self._changed.get(table_id, 0) + rows

    async def analyze(self, table: TableDescriptor, counted: Set[int]) -> bool:
        """Create a table's statistics now, from its newest rows.  Return False if other transactions cannot see the table yet."""
        return await self._make(table, counted, THOROUGH)

    async def survey_quickly(self, table: TableDescriptor, work_share: float) -> None:
        """Create a table's statistics from a few blocks of its newest rows.  Raises PortError."""
        with self._until_replaced(table.table_id):
            await self._make(table, {column.column_id for column in table.columns}, QUICK, work_share=work_share)

    async def renew(self, table: TableDescriptor, work_share: float) -> None:
        """Create a table's statistics in the background, if possible from its rows as of some seconds ago.  Raises PortError."""
        with self._until_replaced(table.table_id):
            past = await self._past_of_request(table.table_id)
            await self._make(table, {column.column_id for column in table.columns}, ROUTINE, past=past, work_share=work_share)

    @contextmanager
    def _until_replaced(self, table_id: int) -> Iterator[None]:
        """Cancel the enclosed survey if the table gets other statistics meanwhile."""
        known = self._known.get(table_id)
        with trio.CancelScope() as scope:
            self._renewing[scope] = table_id, None if known is None else known.made_us
            try:
                yield
            finally:
                del self._renewing[scope]

    async def _past_of_request(self, table_id: int) -> Timestamp | None:
        """Return a timestamp at which any replica can be read, if the request for a table is still open, and was made before it."""
        past, key = self._past(), system_key("statistics_wish", table_id)
        if past == MIN_TIMESTAMP:
            return None
        found = [*await self._transactions.begin(read_ts=past).get([key]), *await self._transactions.begin().get([key])]
        return None if None in found else past

    async def _make(
        self, table: TableDescriptor, counted: Set[int], effort: Effort, *, past: Timestamp | None = None, work_share: float = 1.0
    ) -> bool:
        changed = 0 if past is not None else self._changed.get(table.table_id, 0)
        now = await self._transactions.begin().read_timestamp()
        ts = past or now
        seen_us = (self._clock.wall_ms() - to_milliseconds(now) + to_milliseconds(ts)) * 1000
        gathering = await self._survey(table, frozenset(counted), ts, is_past=past is not None, work_share=work_share, effort=effort)
        before = self._known.get(table.table_id)
        made = await self._worker.run(partial(gathering.statistics, table, seen_us, before))
        try:
            if not await self._write([made], surveyed_at=ts):
                return False
        except _OvertakenError:
            await self.refresh()
            return True
        async with self._reading:
            self._cache(made)
        self.counters.of_table(table.table_id, table.database_id).renewals += effort is not THOROUGH
        if effort is not QUICK or gathering.counted_rows >= made.rows:
            # The new statistics include the earlier changes, so these must not cause another renewal.
            self._changed[table.table_id] = max(self._changed.get(table.table_id, 0) - changed, 0)
        # A small table in use gets new ones every few seconds.
        level = logging.INFO if before is None else logging.DEBUG
        log.log(level, 'statistics of table "%s": %d rows, of which %d were counted', table.name, made.rows, gathering.counted_rows)
        return True

    async def copy(self, ids: Mapping[int, int], past: Transaction) -> None:
        """Give new tables the statistics that others had at some time.  ids: the new ones by the old ones.  Raises PortError."""
        heads = [_DECODE(head) for head in await past.get([system_key("statistics", number) for number in ids]) if head is not None]
        for begin in range(0, len(heads), COPIED_MAX):
            some = heads[begin : begin + COPIED_MAX]
            samples = await past.get([system_key("statistics_sample", head.table_id) for head in some])
            made = [msgspec.structs.replace(head, table_id=ids[head.table_id], sample=each or b"") for head, each in zip(some, samples)]
            for written in await self._write(made):
                self._cache(written)

    async def stored(self) -> Sequence[TableStatistics]:
        """Return the stored statistics of all tables, without samples."""
        return [_DECODE(value) for _, value in await self._transactions.begin().scan(prefix_span(_HEADS))]

    # ---- Stored statistics ----

    async def _write(self, made: Sequence[TableStatistics], surveyed_at: Timestamp | None = None) -> list[TableStatistics]:
        """Store the statistics whose tables exist, and return them.  Raises PortError, and _OvertakenError for those of a survey."""
        left = WRITE_TRIES
        while True:
            txn = self._transactions.begin()
            found = await txn.get([system_key(tag, each.table_id) for tag in ("table", "statistics") for each in made])
            written = [each for each, table in zip(made, found) if table is not None]
            if not written:
                return []
            if surveyed_at is not None and await self._is_overtaken(made[0], found[-1], surveyed_at):
                raise _OvertakenError
            for each in written:
                txn.put(system_key("statistics", each.table_id), _ENCODE(msgspec.structs.replace(each, sample=b"")))
                txn.put(system_key("statistics_sample", each.table_id), each.sample)
                txn.delete(system_key("statistics_wish", each.table_id))
            txn.put(_CHANGED_AT, _ENCODE(await txn.read_timestamp()))
            try:
                await txn.commit()
                return written
            except PortError:
                left -= 1
                if not left:
                    raise
            await trio.sleep(PAUSE_S)

    async def _is_overtaken(self, made: TableStatistics, stored: bytes | None, surveyed_at: Timestamp) -> bool:
        """Tell whether a survey of newer rows has stored its statistics during this one."""
        if stored is None or _DECODE(stored).made_us <= made.made_us:
            return False
        # The clock of another node may be ahead, so its statistics count only if they are new.
        return await self._transactions.begin(read_ts=surveyed_at).get([system_key("statistics", made.table_id)]) != [stored]

    async def forget(self, table_id: int) -> None:
        """Remove the statistics of a dropped table.  Raises PortError."""
        txn = self._transactions.begin()
        (table,) = await txn.get([system_key("table", table_id)])
        if table is None:
            for tag in ("statistics", "statistics_sample", "statistics_wish"):
                txn.delete(system_key(tag, table_id))
            await txn.commit()
            self._known.pop(table_id, None)

    async def requested(self) -> list[int]:
        """Return the ids of tables for which new statistics are requested.  Raises PortError."""
        return [_table_of(key, _REQUESTS) for key, _ in await self._transactions.begin().scan(prefix_span(_REQUESTS))]

    def known_tables(self) -> list[int]:
        """Return the ids of tables whose statistics this node has in memory."""
        return sorted(self._known)

    # ---- Background ----

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read new statistics, and request renewals, until cancelled."""
        task_status.started()
        wished_at = self._clock.now()
        while True:
            await sleep_to_beat(REFRESH_S)
            try:
                await self.refresh()
                if self._clock.now() - wished_at >= self._request_s:
                    wished_at = self._clock.now()
                    await self._request_renewals()
            except (KvError, PortError, SqlError) as error:
                log.info("table statistics were neither read nor requested: %s", error)

    async def refresh(self) -> None:
        """Read the statistics that have changed, and the samples that planners lack.  Raises KvError, PortError."""
        async with self._reading:
            await self._read_changed()

    async def _read_changed(self) -> None:
        reply = await self._router.send(KEY_MIN, lambda _: ScanRequest(SYSTEM_RANGE, point_span(_CHANGED_AT), None, 1, 1 << 20))
        assert isinstance(reply, ScanReply), reply
        changed_at = reply.values[0] if reply.values else None
        if changed_at != self._changed_at:
            txn = self._transactions.begin()
            heads = {head.table_id: head for head in [_DECODE(value) for _, value in await txn.scan(prefix_span(_HEADS))]}
            for table_id in [table_id for table_id in self._known if table_id not in heads]:
                del self._known[table_id]
            for table_id, head in heads.items():
                known = self._known.get(table_id)
                if known is None or known.made_us != head.made_us:
                    await self._read_sample(head)
            self._changed_at = changed_at
        self._is_read = True
        for table_id in sorted(self._without_sample):
            self._without_sample.discard(table_id)
            if table_id in self._known:
                await self._read_sample(self._known[table_id])

    async def _read_sample(self, head: TableStatistics) -> None:
        (sample,) = await self._transactions.begin().get([system_key("statistics_sample", head.table_id)])
        self._cache(msgspec.structs.replace(head, sample=sample or b""))

    def _cache(self, found: TableStatistics) -> None:
        """Cache a table's statistics, and drop samples beyond SAMPLES_BYTES_MAX."""
        for scope, (table_id, made_us) in self._renewing.items():
            if table_id == found.table_id and made_us != found.made_us:
                scope.cancel()
        self._known[found.table_id] = found
        self._known.move_to_end(found.table_id)
        self.on_new(found.table_id)
        self.on_change()
        size = sum(len(known.sample) for known in self._known.values())
        for table_id, known in list(self._known.items()):
            if size <= SAMPLES_BYTES_MAX:
                break
            size -= len(known.sample)
            self._known[table_id] = msgspec.structs.replace(known, sample=b"")

    async def _request_renewals(self) -> None:
        """Request new statistics for tables without any, and at random for tables with many changes."""
        if not self.percent or not self._is_read:
            return
        changed, self._changed = self._changed, {}
        missing = dict(self._missing)
        requested_ids = {each for each, rows_id in missing.items() if each not in self._known or self._known[each].index_id != rows_id}
        for table_id, rows in sorted(changed.items()):
            known = self._known.get(table_id)
            enough = CHANGES_MIN if known is None else max(min(CHANGES_MIN, known.rows) + known.rows * self.percent / 100, 1)
            if self._chance.random() < rows / enough:
                requested_ids.add(table_id)
        if requested_ids:
            txn = self._transactions.begin()
            for table_id in sorted(requested_ids):
                txn.put(system_key("statistics_wish", table_id), b"")
            await txn.commit()
        # Cached plans do not ask again, so a request that has failed must be repeated.
        self._missing = dict(self._missing.items() - missing.items())


def _table_of(key: bytes, prefix: bytes) -> int:
    return decode_id(key, len(prefix))[0]


class Tables(Protocol):
    """The method of the catalogue that renewal needs."""

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Return a table, None if it does not exist."""


class StatisticsRenewal:
    """Renews the statistics of tables that have changed a lot, one after the other, on the node that leads the system range.

        03 "statistics_wish" table id ─▶ survey, for a small part of the time ─▶ store the statistics, delete the request

    Invariants:
    - The cluster surveys one table at a time, on one node at a time.
    - The statistics of dropped tables are removed.
    - A table whose survey fails does not delay the others.
    """

    def __init__(
        self,
        *,
        statistics: Statistics,
        tables: Callable[[], Tables | None],
        renew_tables: Callable[[], Awaitable[None]],
        is_leader: Callable[[], bool],
        interval_s: float = INTERVAL_S,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """tables: returns this node's newest copy of the catalogue, None before the first; renew_tables: fetches a newer one."""
        self._tasks = tasks or BackgroundTasks()
        self._statistics = statistics
        self._tables = tables
        self._renew_tables = renew_tables
        self._is_leader = is_leader
        self._interval_s = interval_s

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check for requests and renew statistics until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(self._interval_s)
            if self._is_leader():
                try:
                    await self._step()
                except EXPECTED as error:
                    log.info("requests for new table statistics were not read: %s", error)

    async def _step(self) -> None:
        requested = await self._statistics.requested()
        concerned = sorted({*self._statistics.known_tables(), *requested})
        tables = self._tables()
        if tables is None or any(tables.table_by_id(table_id) is None for table_id in concerned):
            await self._renew_tables()
            tables = self._tables()
        assert tables is not None, "as renewed"
        for table_id in concerned:
            table = tables.table_by_id(table_id)
            if table is None:
                await self._tasks.attempt(TASK, f"dropped table {table_id}", self._statistics.forget, table_id, expected=EXPECTED)
            elif table_id in requested and self._statistics.percent:
                await self._tasks.attempt(TASK, f"table {table.name}", self._statistics.renew, table, WORK_SHARE, expected=EXPECTED)
