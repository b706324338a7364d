"""The ports, settings and queues that all replicas of a store share."""

import math
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NoReturn

from dsdb.env.clock import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId, RangeId, StoreId
from dsdb.kv.intent_requests import Pusher, TxnMeta
from dsdb.kv.shortcuts import Shortcuts
from dsdb.storage.columnar.blocks.block import Blocks, SnapshotBlocks
from dsdb.storage.columnar.blocks.provisional import IntentRows
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.caches.dead_spans import DeadSpans
from dsdb.storage.columnar.row_cache import RowCache
from dsdb.storage.columnar.rows import CachedRows, DeltaRows, FoldedRows
from dsdb.storage.columnar.scans.with_intents import SnapshotWithIntents
from dsdb.storage.columnar.span_cache import SpanCache
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.freed_spans import FreedSpans
from dsdb.storage.engine.port import Engine, EngineSnapshot
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import View
from dsdb.store.concurrency.wait_graph import WaitGraph
from dsdb.store.concurrency.waiter import Deadlines, LogWaits
from dsdb.store.identity import ClusterFormat
from dsdb.store.shared.closed_timestamps import ClosedTimestampReceiver, LateCommits
from dsdb.store.shared.commit_watches import CommitWatches
from dsdb.store.shared.cuts_ahead import CutsAhead
from dsdb.store.shared.disk_health import DiskHealth
from dsdb.store.shared.disk_reads import DiskReads
from dsdb.store.shared.liveness import Liveness
from dsdb.store.shared.merges_ahead import MergesAhead
from dsdb.store.shared.messages import TimestampSource, TxnPusher
from dsdb.store.shared.raft_memory import RaftMemory
from dsdb.store.shared.slowness import Slowness
from dsdb.store.shared.snapshot_scan import SnapshotScan
from dsdb.store.store_config import StoreConfig

USUAL_S = 0.004
"""Up to this latency nothing is stretched."""
STRETCH_MAX = 5.0
"""Followers must stay well within the two seconds by which reads of the past lie behind the closed timestamp."""
WEIGHT = 1 / 16
"""Of the latest command in the average."""


class CommitLatency:
    """How long this store's commands take to commit, and how far its batching windows stretch as a result.

    The windows suit commits of a few milliseconds.  Over slow links, and on overloaded machines, they would end before a second command has
    come, and heartbeats would outnumber the commands.  So they grow in proportion to the latency.

    Invariants:
    - Nothing that leases or elections rest on is stretched.
    """

    def __init__(self) -> None:
        self._average_s = 0.0
        self.stretch = 1.0
        """The factor for windows, from 1 to STRETCH_MAX."""

    def note(self, seconds: float) -> None:
        """Take the time from a command's proposal until it was applied."""
        self._average_s += WEIGHT * (min(seconds, 2 * STRETCH_MAX * USUAL_S) - self._average_s)
        self.stretch = min(self._average_s / USUAL_S, STRETCH_MAX) if self._average_s > USUAL_S else 1.0


class StoreContext:
    """Shared by all replicas of a store, and created by `Store`."""

    hurry_cleanup: Callable[[AttemptId], None]
    """Called with a committed attempt whose intent another one is about to replace; set by `Cleanups`."""
    on_wake_wanted: Callable[[int], None]
    """Called with a range that got a request while its replica waits to be woken; set by the ticker."""
    on_transfer: Callable[[Any, StoreId], None]
    """Called with a replica that hands its lease to a store; set by `LockHandover`."""

    def __init__(
        self,
        *,
        engine: Engine,
        store_id: StoreId,
        config: StoreConfig,
        clock: Clock,
        chance: random.Random,
        timestamps: TimestampSource,
        liveness: Liveness,
        tasks: BackgroundTasks,
    ) -> None:
        self.engine = engine
        self.cluster_format = ClusterFormat(engine)
        self.tasks, self.traffic = tasks, tasks.traffic
        self.store_id = store_id
        self.config = config
        self.clock = clock
        self.chance = chance
        self.timestamps = timestamps
        self.liveness = liveness
        self.raft_memory = RaftMemory(config, liveness)
        self._add_caches()
        self.deadlines, self.commit_latency = Deadlines(), CommitLatency()
        self.waits = WaitGraph()
        """Requests that wait for other transactions."""
        self.log_waits, self.commit_watches, self.shortcuts = LogWaits(), CommitWatches(), Shortcuts()
        """Requests that wait until a log index, or a commit, is applied here."""
        self._add_health()
        self.merges_ahead = MergesAhead(engine, config, self.traffic, self.disk_health.has_room)
        self.cuts_ahead = CutsAhead(engine)
        self.split_at = -math.inf
        """When this store last applied a split."""
        self.is_stopping = False
        """This store's node is about to end."""
        self.stopping_peers: set[StoreId] = set()
        """Other stores whose nodes drain, are slow or are about to end, by their last frames."""
        self._add_work_lists()
        self.on_dirty: Callable[[int], None] = _not_set_up
        """Called with a range whose Raft group may have effects to perform; set by the loop."""
        self.on_proposal: Callable[[Any, Any, float], None] = _not_set_up
        """Called with a replica, the command that it has just proposed, and the time; set by the loop."""
        self.closed_target: Timestamp = MIN_TIMESTAMP
        """Leaseholders of this store may close timestamps up to this one (rule 23)."""
        self.closed_receiver: ClosedTimestampReceiver = ClosedTimestampReceiver(lambda _range_id: None)
        """Timestamps closed outside the logs; set by the store."""
        self.late_commits = LateCommits()
        """Commits for whose next attempts timestamps are closed later."""
        self.on_intents_unknown: Callable[[Any], None] = _not_set_up
        """Called with a replica that must find its intents before it can tell its resolved timestamp."""
        self.requests = 0
        """Requests that came to replicas of this store."""
        self.follower_reads = 0
        """Reads of the past answered without a lease, for metrics."""
        self.descriptors_from: Callable[[bytes], Iterable[RangeDescriptor]] = lambda _: ()
        """Yields the descriptors of the replicas here that end after a key, in key order."""
        self.on_unreadable: Callable[[RangeId, StorageError], KvError] = _raise_unreadable
        """Called with a range that could not be read.  Returns the error to answer, and has the replica checked for damage."""
        self.committing: set[AttemptId] = set()
        """Attempts whose commits this store runs and has proposed (rule 51)."""
        self.txn_pusher: TxnPusher = _NoTxnPusher()
        """Resolves intents of other transactions; set by the node."""

    def _add_work_lists(self) -> None:
        """Create the sets of ranges that periodic tasks look at, so that idle ranges cost nothing."""
        self.to_report: set[RangeId] = set()
        """Ranges that were used, changed or moved since the last report (`replica_reports`)."""
        self.to_fold: set[RangeId] = set()
        """Ranges in which something was applied or installed since the last search for ranges to fold (`folding`)."""
        self.to_clean_up: set[RangeId] = set()
        """Ranges that may hold transaction records or intents (`abandoned_txns`)."""
        self.with_lock_tables: set[RangeId] = set()
        """Ranges that may hold row locks."""
        self.to_measure: set[RangeId] = set()
        """Ranges that got a request or a lease since their load was last measured, and had no load then (`range_load`)."""

    def _add_health(self) -> None:
        self.disk_health = DiskHealth(self.clock, self.engine)
        """Whether this store's disk, and those of other stores, accept writes."""
        self.slowness = Slowness()
        self.earlier_commits: dict[RangeId, int] = {}
        """The commit index that each active range had one to two seconds ago (`lease_withdrawal`)."""

    def _add_caches(self) -> None:
        """Create the caches and the readers of rows, and let the engine report its writes."""
        engine, config = self.engine, self.config
        self.disk_reads = DiskReads(engine.guard)
        self.column_cache = ColumnCache(config.column_cache_bytes)
        self.dead_spans = DeadSpans(config.skipped_min)
        """Spans in which all rows are deleted, which reads skip (rule 46)."""
        self.freed_spans = FreedSpans()
        self.blocks = Blocks(engine, self.column_cache)
        """The columnar blocks in the engine's current state.  For the event loop only; do not keep it across an await."""
        self.row_cache = RowCache(self.blocks, self.column_cache)
        """The newest versions of the keys that were lately read (rule 60)."""
        self.span_cache = SpanCache(config.column_cache_bytes // 64)
        """The rows of short spans that are often scanned (rule 60)."""
        engine.observe_writes(self._note_write)
        self.delta_rows = CachedRows(DeltaRows(engine, self.dead_spans), self.row_cache, self.span_cache)
        self.folded_rows = CachedRows(FoldedRows(self.blocks, self.dead_spans), self.row_cache, self.span_cache)
        """Readers of rows in the engine's current state; a replica picks one (`Replica.rows`)."""

    def _note_write(self, batch: RecordedBatch) -> None:
        """Tell the caches about a write.  Every change of a row, an intent or a block passes here."""
        self.row_cache.note_write(batch)
        self.span_cache.note_write(batch)
        self.dead_spans.note_write(batch)
        self.column_cache.writes.note_write(batch)
        if batch.freed:
            self.freed_spans.add(batch.freed)

    def note_applied(self, range_id: RangeId) -> None:
        """Have the background tasks visit a range in which something was applied."""
        self.to_report.add(range_id)
        self.to_fold.add(range_id)
        self.to_clean_up.add(range_id)

    @contextmanager
    def snapshot(self) -> Iterator[EngineSnapshot]:
        """Take an engine snapshot, and release it at the end.  Whatever reads across an await reads one."""
        snapshot = self.engine.snapshot()
        try:
            yield snapshot
        finally:
            snapshot.release()

    def blocks_of(self, snapshot: EngineSnapshot, number: int | None = None) -> SnapshotBlocks:
        """Return the columnar blocks of an engine snapshot, read through the store's cache.  For the event loop only.

        number: the write number from before the snapshot was taken, for readers of many rows.
        """
        return SnapshotBlocks(snapshot, self.column_cache, number=number)

    def open_scan(self, span: Span, view: View, intents: Sequence[IntentRows] = (), *, has_blocks: bool) -> SnapshotScan:
        """Return a scan of a span in the engine's current state.  intents: the block intents whose rows the view sees."""
        number = self.column_cache.writes.number
        snapshot = self.engine.snapshot()
        if intents:
            snapshot = SnapshotWithIntents(snapshot, self.column_cache, intents)
            return SnapshotScan(snapshot, span, view, self.blocks_of(snapshot), DeadSpans().known(), self.disk_reads, has_blocks=True)
        return SnapshotScan(
            snapshot, span, view, self.blocks_of(snapshot, number), self.dead_spans.known(), self.disk_reads, has_blocks=has_blocks
        )


class _NoTxnPusher:
    """Stands in for the `TxnPusher` until the node sets one."""

    async def push(self, meta: TxnMeta, ts: Timestamp, *, abort: bool, pusher: Pusher) -> NoReturn:
        """Refuse."""
        raise KvError(Unavailable("the store cannot ask about other transactions yet"))

    def hurry(self, attempt: AttemptId) -> None:
        """Do nothing."""

    def clean_up(self, meta: TxnMeta, keys: tuple[bytes, ...], ts: Timestamp) -> None:
        """Leave it to the janitor."""


def _raise_unreadable(_range_id: RangeId, error: StorageError) -> NoReturn:
    raise error


def _not_set_up(*_arguments: Any) -> None:
    raise AssertionError("the store's loop is not set up yet")
