"""Everything below SQL in one process: transactions over the in-memory engine, stages that run in place, and a cluster of one node.

Timestamps come from a counter.  A commit checks the transaction's reads, so that lost updates and phantoms fail with a retry error.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence

import duckdb
import pyarrow as pa

from dsdb.flow.scanning import initials_of
from dsdb.sql.duckdb.runtime.column_calls import with_calls
from dsdb.sql.duckdb.runtime.duckdb_errors import sql_error
from dsdb.sql.duckdb.runtime.python_functions import DuckdbFunctions
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ports.cluster import (
    ActivityInfo,
    AuditEvent,
    EventInfo,
    LeaseholderInfo,
    LoadSample,
    LockInfo,
    NodeInfo,
    OpenTransactionInfo,
    ProblemInfo,
    RangeInfo,
    RangeSettingsInfo,
    SessionInfo,
    SlowStatementInfo,
    StatementInfo,
)
from dsdb.sql.ports.counters import Counters, CountsRequest, NodeCounts
from dsdb.sql.ports.notifications import ChannelCommands, ListenChange, Notification
from dsdb.sql.ports.placement_constraints import Constraints, PlacedObject, Rules
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transaction_ids import TransactionIds
from dsdb.sql.ports.transactions import (
    ConcurrentUpdateError,
    DeadlineExceededError,
    Isolation,
    KeyExistsError,
    LockStrength,
    RowLockedError,
    RowWait,
    StatementRetryError,
    TransactionRetryError,
    TransactionState,
    VersionBatch,
)
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.scans.changed_versions import changed_versions
from dsdb.storage.encoding import references
from dsdb.storage.encoding.row_codec import RowLayout, decode_batches
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import EVERYTHING, Span, point_span
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from dsdb.storage.versions import View, decode_version
from dsdb.storage.wanted_columns import WantedColumns
from tests.sql.local_graphs import LocalGraphs

BATCH_ROWS = 16_384


class LocalStore:
    """The stored rows, and a counter as the timestamp oracle."""

    def __init__(self) -> None:
        self.engine = MemoryEngine()
        self.clock = from_milliseconds(1_700_000_000_000)
        self.split_keys: list[bytes] = []
        self.rolled_back = 0
        self.attempts = itertools.count(1)
        self.locks: dict[bytes, LocalTransaction] = {}
        """The holder of each row lock.  Nothing waits here: a conflict fails at once, as if a wait had timed out."""
        self.before_commit: Callable[[LocalTransaction], None] | None = None
        """A hook for tests.  It may raise a PortError instead of the commit."""

    def timestamp(self) -> Timestamp:
        self.clock = Timestamp(self.clock + 1)
        return self.clock

    async def fresh_timestamp(self) -> Timestamp:
        return self.timestamp()

    def begin(self, *, read_ts: Timestamp | None = None, start_ts: Timestamp | None = None, spent_s: float = 0.0) -> LocalTransaction:
        return LocalTransaction(self, read_ts, start_ts)


class LocalReads:
    """Implements `ports.transactions.UnrecordedReads`."""

    def __init__(self, spans: list[Span], aside: list[Span]) -> None:
        self._spans = spans
        self._aside = aside

    def keep(self, row_filter: object = None) -> None:
        self._spans += self._aside


class LocalTransaction:
    """Implements `ports.transactions.Transaction` over the store."""

    is_speculative = has_unchecked_reads = False

    def __init__(self, store: LocalStore, read_ts: Timestamp | None = None, start_ts: Timestamp | None = None) -> None:
        self.store = store
        self._read_ts = read_ts
        self._log: list[tuple[bytes, bytes | None, bool] | None] = []
        """Key, value, and whether the key must be absent; None for a savepoint."""
        self.writes: dict[bytes, bytes | None] = {}
        """The last write of each key in the log."""
        self._read_spans: list[Span] = []
        self._start_ts = start_ts
        self.channel_commands: ChannelCommands | None = None
        self._undos: list[tuple[int, Callable[[], None]]] = []
        self._attempt = next(store.attempts).to_bytes(16)
        self.isolation = Isolation.SERIALIZABLE
        self._checks: list[tuple[int, Span, Timestamp]] = []
        """Below SERIALIZABLE, what the commit checks: length of the log at the time, span, and since when."""
        self._present: list[tuple[int, bytes]] = []
        """Length of the log at the time, and a key that must still exist at the commit."""
        self._is_checked = False
        self.skipping_ts: Timestamp | None = None

    def set_isolation(self, level: Isolation) -> None:
        self.isolation = level

    def end_snapshot(self) -> None:
        if self.isolation is Isolation.SERIALIZABLE and not self.writes:
            self.isolation = Isolation.READ_COMMITTED
            self._check(self._read_spans)
            self.begin_statement()

    def begin_statement(self) -> None:
        if self.isolation is Isolation.READ_COMMITTED:
            self._start_ts, self._read_ts, self._read_spans = self.start_ts, None, []

    @contextlib.contextmanager
    def nested_statement(self) -> Iterator[None]:
        outer = self._read_ts, self._read_spans
        self.begin_statement()
        try:
            yield
        finally:
            if self.isolation is Isolation.READ_COMMITTED:
                self._read_ts, self._read_spans = outer

    @contextlib.contextmanager
    def checked(self) -> Iterator[None]:
        if self.isolation is Isolation.SERIALIZABLE:
            yield
            return
        outer = self._read_ts or self.store.timestamp(), self._read_spans, self._is_checked
        self._read_ts, self._read_spans, self._is_checked = self.store.timestamp(), [], True
        try:
            yield
        finally:
            self._check(self._read_spans)
            self._read_ts, self._read_spans, self._is_checked = outer

    def _check(self, spans: Iterable[Span]) -> None:
        if self.isolation is not Isolation.SERIALIZABLE and self._read_ts is not None:
            self._checks += [(len(self._log), span, self._read_ts) for span in spans]

    async def exist(self, keys: Sequence[bytes]) -> list[bool]:
        with self.checked():
            with self.unrecorded():
                found = [value is not None for value in await self.get(keys)]
            stored = [(key, is_there) for key, is_there in zip(keys, found) if key not in self.writes]
            self._present += [(len(self._log), key) for key, is_there in stored if is_there]
            self._read_spans += [point_span(key) for key, is_there in stored if not is_there]
        return found

    def end_latching(self) -> None:
        return None

    def recent_timestamp(self) -> None:
        return None

    async def read_timestamp(self) -> Timestamp:
        if self._read_ts is None:
            self._read_ts = self.store.timestamp()
        return self._read_ts

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> list[bytes | None]:
        ts = await self.read_timestamp()
        self._read_spans.extend(map(point_span, keys))
        stored = mvcc.get_many(self.store.engine, keys, View(ts))
        writes = self.writes
        return [writes.get(key, value) for key, value in zip(keys, stored)]

    @property
    def start_ts(self) -> Timestamp | None:
        return self._start_ts or self._read_ts

    async def get_locked(
        self,
        keys: Sequence[bytes],
        *,
        wait: RowWait = RowWait.WAIT,
        timeout_s: float | None = None,
        strength: LockStrength = LockStrength.UPDATE,
        wanted: WantedColumns = None,
    ) -> list[tuple[bool, bytes | None]]:
        locks = self.store.locks
        locked = [locks.get(key, self) is self for key in keys]
        if wait is not RowWait.SKIP and not all(locked):
            raise RowLockedError("locked", keys[locked.index(False)], is_late=wait is RowWait.WAIT)
        locks.update({key: self for key, is_locked in zip(keys, locked) if is_locked})
        ts = await self.read_timestamp()
        if any(mvcc.newest(self.store.engine, key).ts > ts for key in keys):
            if self.isolation is Isolation.REPEATABLE_READ and not self._is_checked:
                raise ConcurrentUpdateError("a row has changed since the transaction began", keys[0])
            await self._move_read_ts()
        if wait is RowWait.SKIP:
            self.note_skipping()
        self._check(point_span(key) for key, is_locked in zip(keys, locked) if is_locked)
        return [(is_locked, value if is_locked else None) for is_locked, value in zip(locked, await self.get(keys))]

    relies_on_locks = False

    def rely_on_locks(self, keys: object, strength: LockStrength) -> None:
        """These locks are never lost."""

    async def confirm_locks(self) -> None:
        """These locks are never lost."""

    async def check_locks(self, savepoint: int | None) -> None:
        """These locks are never lost."""

    async def advance(self) -> None:
        if self.isolation is not Isolation.REPEATABLE_READ:
            await self._move_read_ts()

    async def _move_read_ts(self) -> None:
        ts, newer = await self.read_timestamp(), self.store.timestamp()
        error = StatementRetryError if self.isolation is Isolation.READ_COMMITTED else TransactionRetryError
        for span in self._read_spans:
            changed = None if span.is_empty else mvcc.changed(self.store.engine, span, ts, View(newer))
            if changed is not None:
                raise error("a row that was read has changed", *changed)
        self._read_ts = newer

    is_full = False
    has_flushed = has_waited_long = False

    async def wait_for_large(self) -> None:
        """Return at once: there are no large transactions here."""

    async def lock_writes(self, timeout_s: float | None = None) -> None:
        """Do nothing: no write here waits for a lock."""

    async def flush(self, timeout_s: float | None = None) -> None:
        """Do nothing: all writes stay in memory until the commit."""

    def release(self, savepoint: int) -> None:
        """Do nothing: savepoints hold no resources here."""

    def unlock_after(self, savepoint: int) -> None:
        """Keep the locks: tests with several sessions and savepoints run on real nodes."""

    async def lock_keys(self, strengths, *, wait, timeout_s) -> None:
        """Do nothing: tests of writers that wait for each other run on real nodes."""

    async def lock_many(self, parts, *, wait, timeout_s, strength, is_checked) -> None:
        for keys in [keys async for keys in parts]:
            await self.get_locked(keys, wait=wait, timeout_s=timeout_s, strength=strength)

    async def unlock(self, keys: Sequence[bytes], savepoint: int) -> None:
        """Keep the locks, as `unlock_after` does."""

    async def wait_unlocked(self) -> None:
        """Its releases take no time."""

    def has_read(self, keys: Sequence[bytes]) -> bool:
        return False

    @contextlib.contextmanager
    def unrecorded(self) -> Iterator[LocalReads]:
        spans, self._read_spans = self._read_spans, []
        try:
            yield LocalReads(spans, self._read_spans)
        finally:
            self._read_spans = spans

    def note_skipping(self) -> None:
        if self.isolation is Isolation.SERIALIZABLE and self.skipping_ts is None:
            self.skipping_ts = self._read_ts

    @contextlib.contextmanager
    def reader(self) -> Iterator[LocalReader]:
        yield LocalReader(self)

    def _unlock(self) -> None:
        self.store.locks = {key: txn for key, txn in self.store.locks.items() if txn is not self}

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        rows = self.read_span(await self.read_timestamp(), span)
        if reverse:
            rows.reverse()
        return rows[:limit]

    @property
    def unmarked(self):
        return self

    def has_written_row(self, key: bytes) -> bool:
        return self.writes.get(key) is not None

    def has_created(self, key: bytes) -> bool:
        return key in self.writes and not mvcc.newest(self.store.engine, key).ts

    def expect_lookups(self, lookups):
        lookups()  # no row is on another node, but every plan must be able to tell its lookups

    async def scan_many(self, scans):
        return [await self.scan(span, limit=limit, reverse=reverse) for span, limit, reverse, *_ in scans]

    @property
    def read_ts(self) -> Timestamp | None:
        return self._read_ts

    def read_span(self, ts: Timestamp, span: Span) -> list[tuple[bytes, bytes]]:
        self._read_spans.append(span)
        found: dict[bytes, bytes | None] = {}
        if not span.is_empty:
            for keys, values in mvcc.scan(self.store.engine, span, View(ts)):
                found.update(zip(keys, values))
        found.update((key, value) for key, value in self.writes.items() if span.contains(key))
        return [(key, value) for key, value in sorted(found.items()) if value is not None]

    async def changes(
        self, span: Span, after: Timestamp, until: Timestamp, *, with_base: bool = False, within: Sequence[Span] = ()
    ) -> AsyncIterator[VersionBatch]:
        engine = self.store.engine
        found = [
            (key[:-8], decode_version(key, value)) for key, value in changed_versions(Blocks(engine), span, after, View(until)) if value
        ]
        found = [pair for pair in found if not within or any(each.contains(pair[0]) for each in within)]
        for key, versions in itertools.groupby(found, key=lambda pair: pair[0]):
            batch = [(key, version.ts, version.value) for _, version in versions]
            [base] = mvcc.get_many(engine, [key], View(after))
            if with_base and base is not None:
                batch.append((key, after, base))
            yield VersionBatch(*zip(*batch))

    async def version_of(self, key: bytes) -> tuple[Timestamp, bytes] | None:
        version = mvcc.get(self.store.engine, key, View(await self.read_timestamp()))
        return None if version is None or version.value is None else (version.ts, version.value)

    @property
    def buffered_writes(self) -> dict[bytes, bytes | None]:
        return self.writes

    def put(self, key: bytes, value: bytes) -> None:
        self._write(key, value, False)

    def _write(self, key: bytes, value: bytes | None, must_be_absent: bool) -> None:
        if value is not None and references.has_references(value):
            value = references.expand(value, {})  # this store keeps rows whole
        self._log.append((key, value, must_be_absent))
        self.writes[key] = value
        self._check([point_span(key)])

    def insert(self, key: bytes, value: bytes) -> None:
        self._write(key, value, key not in self.writes)

    def write(self, writes, new=()) -> bool:
        for key, value in writes:
            self._write(key, value, key in new and key not in self.writes)
        return False

    def block_writer(self, layout: RowLayout) -> None:
        return None

    def delete(self, key: bytes) -> None:
        self._write(key, None, False)

    def defer(self, command: Notification | ListenChange) -> None:
        """Keep the command.  Nobody can listen here, so the commit sends nothing."""
        self.channel_commands = self.channel_commands or ChannelCommands()
        self.channel_commands.add(command, len(self._log))

    def savepoint(self, *, is_kept: bool = True) -> int:
        self._log.append(None)
        return len(self._log) - 1

    def on_rollback(self, undo: Callable[[], None]) -> None:
        self._undos.append((len(self._log), undo))

    def rollback_to(self, savepoint: int) -> None:
        while self._undos and self._undos[-1][0] > savepoint:
            self._undos.pop()[1]()
        del self._log[savepoint + 1 :]
        if self.isolation is not Isolation.SERIALIZABLE:
            self._checks = [check for check in self._checks if check[0] <= savepoint]
            self._present = [check for check in self._present if check[0] <= savepoint]
        self.writes = {key: value for key, value, _ in filter(None, self._log)}

    def describe(self) -> TransactionState:
        size = sum(len(key) + len(value or b"") for key, value in self.writes.items())
        return TransactionState(
            attempt=self._attempt, read_timestamp=self._read_ts, writes=len(self.writes), bytes=size, is_committing=False
        )

    def pass_locks(self, successor: LocalTransaction | None) -> bool:
        keys = [key for key, txn in self.store.locks.items() if txn is self]
        self._unlock()
        if successor is not None:
            self.store.locks |= dict.fromkeys(keys, successor)
        return bool(keys and successor)

    def give_up(self) -> None:
        self._log.clear()
        self.writes.clear()
        self._unlock()

    async def release_locks(self) -> None:
        self._unlock()

    def repeat_commit(self, savepoint: int) -> None:
        self.rollback_to(savepoint)

    async def rollback(self) -> None:
        self.give_up()
        self.store.rolled_back += 1

    async def commit(self, *, deadline: Timestamp | None = None, may_wait: bool = True) -> Timestamp:
        self._unlock()
        if not self.writes:
            return await self.read_timestamp()
        if self.store.before_commit is not None:
            self.store.before_commit(self)
        commit_ts = self.store.timestamp()
        engine = self.store.engine
        checks = [(span, low) for _, span, low in self._checks]
        if self._read_ts is not None and self.isolation is Isolation.SERIALIZABLE:
            checks = [(span, self._read_ts) for span in self._read_spans]
        for span, low in checks:
            changed = None if span.is_empty else mvcc.changed(engine, span, low, View(commit_ts))
            if changed is not None:
                raise TransactionRetryError("a row that was read has changed", *changed)
        for _, key in self._present:
            if mvcc.get_many(engine, [key], View(commit_ts)) == [None]:
                raise TransactionRetryError("a row that was read has changed", key)
        for key in sorted({key for key, _, must_be_absent in filter(None, self._log) if must_be_absent}):
            [stored] = mvcc.get_many(engine, [key], View(commit_ts))
            if stored is not None:
                raise KeyExistsError(key)
        if deadline is not None and commit_ts > deadline:
            raise DeadlineExceededError(f"{commit_ts} is above {deadline}")
        batch = engine.new_batch()
        for key, value in self.writes.items():
            mvcc.put(batch, key, commit_ts, value)
        engine.write(batch)
        return commit_ts


class LocalReader:
    """Reads a transaction with a copy of its writes, and leaves all else to it."""

    def __init__(self, txn: LocalTransaction) -> None:
        self._txn = txn
        self.writes = dict(txn.writes)

    def __getattr__(self, name: str) -> object:
        return getattr(self._txn, name)

    get, scan, scan_many, read_span = LocalTransaction.get, LocalTransaction.scan, LocalTransaction.scan_many, LocalTransaction.read_span


@functools.cache
def _leaf_duckdb() -> tuple[duckdb.DuckDBPyConnection, DuckdbFunctions]:
    """Open DuckDB for the stages of all tests, because opening one costs more than most tests."""
    connection = duckdb.connect(config={"threads": 1})
    for setting in (
        "SET integer_division=true",
        "SET default_null_order='nulls_last_on_asc_first_on_desc'",
        "SET ieee_floating_point_ops=false",
        "SET TimeZone='UTC'",
        "SET arrow_lossless_conversion=true",
    ):
        connection.execute(setting)
    return connection, DuckdbFunctions(connection)


class LocalRunner(LocalGraphs):
    """Implements `StageRunner`: scans the store directly, and runs a stage's SQL in a DuckDB database apart from the gateway's."""

    node_id = 1

    def __init__(self, runner: DuckdbRunner | None = None) -> None:
        super().__init__(runner)
        self.duckdb = runner
        self.stages: list[LeafStage] = []
        self.connection, self.functions = _leaf_duckdb()

    async def run(self, stage: LeafStage, txn: LocalTransaction, report: object = None) -> AsyncIterator[pa.RecordBatch]:
        self.stages.append(stage)
        scan = stage.scan
        ts = await txn.read_timestamp()
        values = [value for span in scan.spans for _, value in txn.read_span(ts, span)][: scan.limit]
        layouts = {layout.layout_id: layout for layout in scan.layouts}
        batches = []
        for start in range(0, len(values), BATCH_ROWS) or (0,):
            decoded = decode_batches(values[start : start + BATCH_ROWS], layouts, scan.columns, initials_of(scan))
            batches.append(decoded.rename_columns(list(scan.names)) if scan.names else decoded)
        if stage.sql is None:
            for batch in batches:
                yield batch
            return
        scanned = await with_calls(pa.Table.from_batches(batches), stage.calls, 1)
        if stage.functions:
            inputs = {side.name: pa.ipc.open_stream(side.data).read_all() for side in stage.beside}
            assert self.duckdb is not None, "functions in Python need its workers"
            found = await self.duckdb.run(stage.sql, {"input": scanned, **inputs}, functions=stage.functions)
            for batch in found.to_batches():
                yield batch
            return
        self.functions.prepare(stage.sql)
        self.functions.define_macros(self.connection, stage.sql)
        cursor = self.connection.cursor()
        cursor.register("input", scanned)
        for side in stage.beside:
            cursor.register(side.name, pa.ipc.open_stream(side.data).read_all())
        try:
            table = cursor.sql(stage.sql).to_arrow_table()
        except duckdb.Error as error:
            raise sql_error(error, stage.sql) from error
        finally:
            cursor.close()
        for batch in table.to_batches():
            yield batch

    def seen_rows(self, spans: Sequence[Span]) -> int | None:
        return None

    def machines(self) -> int:
        return 1

    async def has_local_replicas(self, scans: object) -> bool:
        return False

    async def placement(self, spans: Sequence[Span]) -> list[tuple[int, int]]:
        return [(1, len(spans))]


class LocalCluster:
    """Implements `ports.cluster.ClusterView` for one node."""

    def __init__(self, store: LocalStore) -> None:
        self._store = store
        self.counters = Counters(lambda: 0)
        self.transaction_ids, self.system_id = TransactionIds(1), 7
        self.open_transactions: list[OpenTransactionInfo] = []
        self.held_locks: list[LockInfo] = []
        self.happened: list[EventInfo] = []
        self.missing: list[str] = []
        self.configured: dict[int, dict[str, int | Constraints]] = {0: {}}

    async def split(self, keys: Sequence[bytes]) -> None:
        self._store.split_keys[:] = sorted({*self._store.split_keys, *keys})

    async def unsplit(self, keys: Sequence[bytes]) -> None:
        self._store.split_keys[:] = sorted({*self._store.split_keys} - {*keys})

    async def ranges(self, span: Span) -> list[RangeInfo]:
        bounds = [EVERYTHING.start, *self._store.split_keys, EVERYTHING.end]
        found = [
            RangeInfo(range_id=number, start_key=start, end_key=end, leaseholder=1, replicas=(1,))
            for number, (start, end) in enumerate(itertools.pairwise(bounds), start=1)
        ]
        return [info for info in found if span.overlaps(Span(info.start_key, info.end_key))]

    async def leaseholder(self, spans: Sequence[Span]) -> LeaseholderInfo:
        return LeaseholderInfo(1, "localhost", 7432, "")

    async def configure_ranges(self, placed: PlacedObject, changes: Rules) -> list[str]:
        defaults = {"max_bytes": 67108864, "load_requests": 1000, "load_bytes": 16777216, "replicas": 3}
        settings = {name: value for name, value in {**self.configured.get(placed.object_id, {}), **changes}.items() if value is not None}
        self.configured[placed.object_id] = settings
        return ["there is one node"] if {**defaults, **settings}["replicas"] != 3 else []

    async def range_settings(self) -> list[RangeSettingsInfo]:
        defaults = {"max_bytes": 67108864, "load_requests": 1000, "load_bytes": 16777216, **self.configured[0]}
        return [
            RangeSettingsInfo(object_id=table_id, own=settings, **{**defaults, **settings})  # type: ignore[arg-type]
            for table_id, settings in sorted(self.configured.items())
            if settings or not table_id
        ]

    async def writer(self, ts: Timestamp, table_id: int) -> None:
        """Return None: there are no other nodes."""

    async def check_structure(self) -> list[ProblemInfo]:
        return []

    async def check_range(self, range_id: int) -> list[ProblemInfo]:
        return []

    async def nodes(self) -> list[NodeInfo]:
        ranges = len(self._store.split_keys) + 1
        return [NodeInfo(node_id=1, address="127.0.0.1:7432", is_live=True, ranges=ranges, leases=ranges)]

    async def transactions(self) -> tuple[list[OpenTransactionInfo], list[str]]:
        return self.open_transactions, self.missing

    async def open_ids(self, ts: Timestamp, latest: Timestamp) -> tuple[list[int], list[str]]:
        return list(self.transaction_ids.open_at(ts) or ()), self.missing

    async def sessions(self) -> tuple[list[SessionInfo], list[str]]:
        session = SessionInfo(
            node_id=1, session_id=5, user="root", database="d", application="", opened_us=1, state="idle", since_us=2, statement=""
        )
        return [session], self.missing

    async def cancel_session(self, pid: int, *, is_ended: bool) -> bool:
        return False

    async def events(self) -> list[EventInfo]:
        return self.happened

    async def audit(self) -> tuple[list[AuditEvent], list[str]]:
        return [AuditEvent(1, 0, "root", "d", "", "change", "CREATE TABLE t ()", "ok")], self.missing

    async def history(self) -> tuple[list[LoadSample], list[str]]:
        return [LoadSample(1, 0, 10.0, ((0.5, 1.0, 7),), 1, 2, 0.25, 4096, None, None)], self.missing

    async def counts(self, request: CountsRequest) -> tuple[list[NodeCounts], list[str]]:
        return [self.counters.report(request)], self.missing

    async def reset_statements(self) -> list[str]:
        return []

    async def slow_statements(self) -> tuple[list[SlowStatementInfo], list[str]]:
        slow = SlowStatementInfo(
            node_id=1, user="root", database="d", statement="SELECT 1", parameters="[]", runs=2, worst_ms=300.0, mean_ms=200.0, last_us=3
        )
        return [slow], self.missing

    async def statements(self) -> tuple[list[StatementInfo], list[str]]:
        counted = StatementInfo(
            node_id=1,
            user="root",
            database="d",
            statement="SELECT ?",
            runs=2,
            errors=0,
            total_ms=2.0,
            mean_ms=1.0,
            worst_ms=1.5,
            last_us=3,
        )
        return [counted], self.missing

    async def activity(self, *, with_sessions: bool) -> tuple[ActivityInfo, list[str]]:
        return ActivityInfo((await self.sessions())[0], (await self.transactions())[0], self.held_locks, []), self.missing

    async def locks(self) -> tuple[list[LockInfo], list[str]]:
        return self.held_locks, self.missing
