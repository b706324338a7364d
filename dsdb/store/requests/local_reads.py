"""Reads, scans and row locks for callers on this node: plain calls, without a request, a reply or a look into the range cache.

    keys ─▶ the replica that has them ─▶ its lease ─▶ `evaluate`, `locked_reads` ─▶ values
                 └─ none here ───────────────┴─ not held ──┴─ a latch, an intent, a lock ─▶ None: the caller sends a request

A follower or a copy with a read lease serves reads too (rule 63).  What a follower records in its own timestamp cache has no effect.

Invariants:
- A call never waits and never fails.  A request meets the same obstacle, and waits for it or reports it.  Only a cache miss passes
  through, to a caller that reads by way of `disk`.
- A call that returns None has taken no lock.  It may have recorded reads, which can only bump a writer.
- A range counts only the calls that it has served as load, because a request follows the others.
- The index of replicas may be out of date, because each call checks the descriptor of the replica that it finds.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from functools import partial

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import ReadReply, ScanReply
from dsdb.storage.engine.cache_misses import CacheMiss
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.store.concurrency.lock_table import Hold
from dsdb.store.evaluation import latched_reads
from dsdb.store.evaluation.evaluate import expanded, read_keys, scan_span
from dsdb.store.evaluation.locked_reads import read_newest
from dsdb.store.evaluation.obstacles import Obstacle
from dsdb.store.leases.read_leases import ReadLeases
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.replica.replica import LEASE, Replica
from dsdb.store.requests.cold_requests import warm
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.index_copy import IndexCopy

_OBSTACLES = (Obstacle, KvError, StorageError)
_KEY_SHARE = LockMode.KEY_SHARE


class LocalReads:
    """One for each store; implements `dsdb.txn.range_reads.LocalRanges`."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], read_latches: ReadLatches, read_leases: ReadLeases) -> None:
        self._read_latches, self._reader = read_latches, read_leases.reader
        self._context, self._replicas, self._now = context, replicas, context.clock.now
        self.disk = context.disk_reads
        self._starts: list[bytes] = []
        """The start keys of the replicas, ascending; empty if the index must be rebuilt."""
        self._ordered: list[Replica | None] = []
        """None for the keys below the first start, and then the replica of each start."""

    def note_replica(self, replica: Replica) -> None:
        """Update the index after a replica was added or removed, or has got a descriptor.  A store may have very many."""
        start, is_here = replica.descriptor.start_key, self._replicas.get(replica.range_id) is replica
        low, high = bisect_left(self._starts, start), bisect_right(self._starts, start)
        found = self._ordered[low + 1 : high + 1]
        is_new = is_here and not found and replica not in self._ordered
        if self._starts and (is_new or (not is_here and found == [replica])):
            # `descriptors_from` may still use the old list.
            self._starts[low:high], self._ordered = [start] if is_new else [], [*self._ordered]
            self._ordered[low + 1 : high + 1] = [replica] if is_new else []
        elif not is_here or replica not in found:
            self.forget_replicas()

    def forget_replicas(self) -> None:
        """Rebuild the index at its next use."""
        self._starts, self._ordered = [], []

    def _index(self) -> list[bytes]:
        ordered = sorted(self._replicas.values(), key=lambda replica: (replica.descriptor.start_key, replica.range_id))
        self._starts, self._ordered = [replica.descriptor.start_key for replica in ordered], [None, *ordered]
        return self._starts

    def descriptors_from(self, key: bytes) -> Iterator[RangeDescriptor]:
        """Yield the applied descriptors of the replicas here that end after a key, by start key."""
        first, ordered = bisect_right(self._starts or self._index(), key), self._ordered
        for replica in map(ordered.__getitem__, range(first, len(ordered))):
            if replica is not None and replica.descriptor.end_key > key and self._replicas.get(replica.range_id) is replica:
                yield replica.descriptor

    def replica_at(self, key: bytes) -> Replica | None:
        """Return the replica that has a key, with or without a lease."""
        place = bisect_right(self._starts or self._index(), key)
        replica = self._ordered[place]
        return replica if replica is not None and key < replica.machine.state.descriptor.end_key else None

    def _serving(self, start: bytes, end: bytes, is_read: bool = True) -> Replica | IndexCopy | None:
        """Return the replica or copy that serves a span at this moment.  is_read: a read lease will do."""
        place = bisect_right(self._starts or self._index(), start)
        if (replica := self._ordered[place]) is not None:
            if (authority := replica.authority(start, end, has_read_lease=self._reader if is_read else None)) is LEASE:
                self._context.requests += 1
                if replica.load is None:
                    self._context.to_measure.add(replica.range_id)
                return replica
            if start < replica.machine.state.descriptor.end_key:
                return None if authority is None else replica
        return self._reader(None, start, end, self._now()) if is_read else None

    def read(
        self, keys: Sequence[bytes], ts: Timestamp, attempt: AttemptId | None, sequence: int | None, wanted: WantedColumns = None
    ) -> list[bytes | None] | None:
        """Read a few keys, in any order and in any ranges, as a ReadRequest does."""
        if (replica := self._serving(min(keys), max(keys) + b"\x00")) is None:
            return self._read_divided(keys, (ts, attempt, sequence, wanted)) if len(keys) > 1 else None
        if isinstance(replica, IndexCopy):
            return replica.get(keys) if ts >= replica.ts else None
        try:
            values = read_keys(replica, keys, ts, attempt, sequence)
            if replica.machine.state.large_indexes and len(values := expanded(replica, values, wanted, may_cut=True)) < len(keys):
                return None
        except _OBSTACLES:
            return None
        replica.requests += replica.lease_term > 0
        if replica.sample is not None:
            replica.sample.note_keys(keys)
        return values

    def _read_divided(
        self, keys: Sequence[bytes], terms: tuple[Timestamp, AttemptId | None, int | None, WantedColumns]
    ) -> list[bytes | None] | None:
        """Read keys if they lie in several ranges."""
        if (replica := self.replica_at(min(keys))) is None or max(keys) < (end := replica.descriptor.end_key):
            return None
        first, later = [key for key in keys if key < end], [key for key in keys if key >= end]
        # The later ranges come first, so that no key is read unless this store serves them all.
        try:
            if not self.serves(min(first), max(first) + b"\x00") or (later_values := self.read(later, *terms)) is None:
                return None
        except CacheMiss as miss:
            miss.add_those_of([partial(self.read, first, *terms)])
            raise
        if (values := self.read(first, *terms)) is None:
            return None
        found = dict(zip(first + later, values + later_values))
        return [found[key] for key in keys]

    def scan(
        self,
        span: Span,
        ts: Timestamp,
        attempt: AttemptId | None,
        sequence: int | None,
        rows_max: int,
        reverse: bool,
        only_keys: bool,
        wanted: WantedColumns = None,
    ) -> ScanReply | None:
        """Read the first rows of a span that lies in one range, as a ScanRequest does."""
        if isinstance(replica := self._serving(*span), IndexCopy):
            return replica.scan(span, rows_max, reverse, ts) if ts >= replica.ts else None
        if replica is None:
            return None
        config, view = self._context.config, View(ts, attempt, replica.passable, replica.committed, sequence)
        rows_max = min(rows_max, config.scan_rows_max)
        try:
            reply, _ = scan_span(replica, span, attempt, view, rows_max, config.scan_read_bytes_max, reverse, only_keys, wanted)
        except _OBSTACLES:
            return None
        replica.requests += replica.lease_term > 0
        if replica.sample is not None:
            replica.sample.note_scan(span, rows_max, reverse)
        return reply

    def read_latched(self, keys: Sequence[bytes], known_ts: Timestamp, wanted: WantedColumns = None) -> ReadReply | None:
        """Read a few keys of one range without a timestamp."""
        if isinstance(replica := self._serving(min(keys), max(keys) + b"\x00"), IndexCopy):
            ts = max(known_ts, replica.ts)
            return ReadReply(ts, tuple(replica.get(keys)), None, max(ts, self._context.timestamps.latest))
        if replica is None:
            return None
        try:
            reply = latched_reads.read(replica, keys, known_ts, self._read_latches if replica.lease_term else None, wanted)
        except _OBSTACLES:
            return None
        if reply is not None and replica.lease_term:
            replica.requests += 1
            if replica.sample is not None:
                replica.sample.note_keys(keys)
        return reply

    def scan_latched(
        self, span: Span, known_ts: Timestamp, rows_max: int, reverse: bool, only_keys: bool, wanted: WantedColumns = None
    ) -> ScanReply | None:
        """Read the first rows of a span in one range without a timestamp."""
        if isinstance(replica := self._serving(*span), IndexCopy):
            ts = max(known_ts, replica.ts)
            return replica.scan(span, rows_max, reverse, ts, max(ts, self._context.timestamps.latest))
        if replica is None:
            return None
        try:
            reply = latched_reads.scan(
                replica, span, known_ts, rows_max, reverse, only_keys, self._read_latches if replica.lease_term else None, wanted
            )
        except _OBSTACLES:
            return None
        if reply is not None and replica.lease_term:
            replica.requests += 1
            if replica.sample is not None:
                replica.sample.note_scan(span, rows_max, reverse)
        return reply

    def serves(self, key: bytes, end: bytes = b"") -> bool:
        """Tell whether one replica here may read a key, or the span from there to an end."""
        return self._serving(key, end or key + b"\x00") is not None

    async def load_for_lock(self, keys: Sequence[bytes], wanted: WantedColumns) -> None:
        """Wait for the disk, so that `lock` need not."""
        if (replica := self.replica_at(keys[0])) is not None and replica.lease_term and keys[-1] < replica.descriptor.end_key:
            await warm(self._context, [(key, wanted) for key in keys])

    def lock(
        self,
        keys: Sequence[bytes],
        ts: Timestamp,
        attempt: AttemptId,
        start_ts: Timestamp,
        mode: LockMode,
        savepoint: int,
        wanted: WantedColumns = None,
    ) -> list[bytes | None] | None:
        """Lock and read free keys (ascending) of one range at `ts`, as a LockedReadRequest does."""
        replica = self._serving(keys[0], keys[-1] + b"\x00", is_read=False)
        if not isinstance(replica, Replica) or not replica.locks.is_free_for(attempt, keys, mode):
            return None
        try:
            _, values = read_newest(replica, keys, ts, attempt, mode is _KEY_SHARE)
            if (
                values
                and replica.machine.state.large_indexes
                and len(values := expanded(replica, values, wanted, may_cut=True)) < len(keys)
            ):
                return None
        except _OBSTACLES:
            return None
        if values is None:
            return None
        replica.locks.lock_free(keys, Hold((start_ts, attempt), mode, savepoint, self._now(), None, True))
        replica.requests += 1
        if replica.sample is not None:
            replica.sample.note_keys(keys)
        return values
