"""An attempt that reads at this node's replicas, without a timestamp, a lock or a message (rule 65).

    first read ─┬─ no follower here has the key ─▶ an ordinary attempt
                └─ reads   ─▶ commit ─┬─ one node leads all its keys: one request, which carries its reads
                                      └─ otherwise: lock and read them all, compare, and commit as a serializable attempt

Invariants:
- It commits only if all its reads are valid at the commit timestamp, whatever its level.  So it equals an ordinary attempt that took no
  time and met no lock.
- SpeculationError means that nothing was written, and that no lock is left.
- While it speculates, it has no timestamp.  Everything that asks for one, as a flush or a leaf stage does, fails it.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import repeat
from operator import itemgetter
from typing import NoReturn, Protocol

import msgspec

from dsdb.kv.requests import NODE_COMMIT_ITEMS_MAX, scan_digest
from dsdb.sql.ports.speculation import SpeculationError, SpeculationOutcome, SpeculationRecord
from dsdb.sql.ports.transactions import AmbiguousCommitError, LockStrength, RowLockedError, RowWait, TransactionRetryError
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.txn.block_writer import BlockWriter
from dsdb.txn.buffer import BufferPosition, WriteBuffer
from dsdb.txn.commit.delegated import FollowerLogs, NodeRoute
from dsdb.txn.commit.steps import SPACED_WRITES_MAX, commit_by, commit_plan
from dsdb.txn.isolation.levels import SERIALIZABLE
from dsdb.txn.isolation.read_set import NO_LOW, ReadSet
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from dsdb.txn.range_reads import Cursor, ScanAsked
from dsdb.txn.reads import buffered_values, expand_rows, expanded
from dsdb.txn.speculation.sources import LocalReplicas
from dsdb.txn.transaction import KvTransaction

READ_BYTES_MAX = 1024 * 1024
"""Of all values that it reads.  The leaseholder reads and hashes them in one step."""
CONFIRMING_READS = 4
"""If the gateway must confirm the speculative reads itself, they have paid only beyond so many reads."""
PROMPT_S = 0.5
"""The timestamp of a commit that took no longer counts as issued just now."""


class SpeculationReplicas(LocalReplicas, FollowerLogs, Protocol):
    """The replicas of this node, from which an attempt takes its rows, and learns of its commit."""


class SpeculativeTransaction(KvTransaction, eq=False, kw_only=True):
    """Behaves as its base class once `is_speculative` is False."""

    replicas: SpeculationReplicas
    record: SpeculationRecord
    is_bound: bool
    """Whether it cannot become an ordinary attempt any more, because it has speculated, or its statement relies on that."""
    _unchecked: ReadSet = msgspec.field(default_factory=ReadSet)
    _reads: int = 0
    _items_left: int = NODE_COMMIT_ITEMS_MAX
    """Keys, scans and rows that it may still read.  Repeated reads count too, which ends a loop that waits for a change."""
    _bytes_left: int = READ_BYTES_MAX
    _has_failed: bool = False

    def stop_speculating(self) -> None:
        """Go on as an ordinary attempt.  Raises SpeculationError if it is too late for that."""
        if self.is_speculative:
            if self.is_bound:
                self._fail()
            self.is_speculative = False
            self.record.note(SpeculationOutcome.UNUSED)

    def _fail(self) -> NoReturn:
        if not self._has_failed:
            self._has_failed = True
            self.services.counters.optimistic_attempts_failed += self._reads > 0
            self.record.note(SpeculationOutcome.FAILED if self._reads else SpeculationOutcome.RESTARTED)
        raise SpeculationError

    def _will_speculate(self, keys: Sequence[bytes]) -> bool:
        """Count a read, and tell whether to speculate.  The first one decides.  Raises SpeculationError."""
        if not self.is_speculative:
            return False
        self._items_left -= len(keys)
        if self._items_left < 0 or self._bytes_left < 0 or (keys and not self._reads and not self.replicas.follows(keys[0])):
            self.stop_speculating()
        elif keys:
            self._reads, self.is_bound, self.has_unchecked_reads = self._reads + 1, True, True
        return self.is_speculative

    # ---- Reading ----

    def _speculative_get(
        self, keys: Sequence[bytes], mark: BufferPosition | None = None, *, only_existence: bool = False
    ) -> list[bytes | None]:
        unchecked, found = self._unchecked, buffered_values(self, keys, mark) if self.buffer.by_key else {}
        for key in unchecked.values.keys() & keys:
            found.setdefault(key, unchecked.values[key])
        if asked := [key for key in keys if key not in found] if found else keys:
            if (new := self.services.recent_writes.newest(asked, self.replicas)) is None:
                self._fail()
            for key, value in new.items():
                if only_existence and value is not None:
                    unchecked.present[key] = NO_LOW
                else:
                    unchecked.values[key] = value
            found |= new
            self._bytes_left -= sum(map(len, filter(None, new.values())))
            if self.sample is not None:
                self.sample.note_read(asked)
        return [found[key] for key in keys]

    async def get(
        self, keys: Sequence[bytes], wanted: WantedColumns = None, mark: BufferPosition | None = None, *, is_recorded: bool = True
    ) -> list[bytes | None]:
        """Read values by key."""
        if not self._will_speculate(keys):
            return await super().get(keys, wanted, mark, is_recorded=is_recorded)
        values = self._speculative_get(keys, mark)
        return await expanded(self, keys, values, wanted) if may_have_references(values) else values

    async def exist(self, keys: Sequence[bytes]) -> list[bool]:
        """Tell which keys have rows."""
        if not self._will_speculate(keys):
            return await super().exist(keys)
        return [value is not None for value in self._speculative_get(keys, only_existence=True)]

    async def get_locked(
        self,
        keys: Sequence[bytes],
        *,
        wait: RowWait = RowWait.WAIT,
        timeout_s: float | None = None,
        strength: LockStrength = LockStrength.UPDATE,
        wanted: WantedColumns = None,
    ) -> list[tuple[bool, bytes | None]]:
        """Read keys, and note their locks for the commit."""
        if wait is RowWait.SKIP:
            self.stop_speculating()  # it expects to meet locks
        if not self._will_speculate(keys):
            return await super().get_locked(keys, wait=wait, timeout_s=timeout_s, strength=strength, wanted=wanted)
        locks, is_constraint = self._unchecked.locks, not self.level.has_one_timestamp and self.snapshot is not self.level.statement
        for key in keys:
            locks[key] = max(strength, locks.get(key, strength))
        values = self._speculative_get(keys, only_existence=is_constraint and strength is LockStrength.KEY_SHARE)
        if may_have_references(values):
            values = await expanded(self, keys, values, wanted)
        return list(zip(repeat(True), values))

    async def scan_many(self, scans: Sequence[ScanAsked], mark: BufferPosition | None = None) -> list[list[tuple[bytes, bytes]]]:
        """Read spans, each with a limit and a direction."""
        if not self._will_speculate([scan[0].start for scan in scans]):
            return await super().scan_many(scans, mark)
        found = []
        for scan in scans:
            found.append(self._speculative_scan(cursor := Cursor(self.buffer.overlay(scan[:1], mark), *scan)))
            if may_have_references(map(itemgetter(1), cursor.rows)):
                await expand_rows(self, cursor)
        return found

    def _speculative_scan(self, cursor: Cursor) -> list[tuple[bytes, bytes]]:
        if cursor.limit == 0 or cursor.span.is_empty:
            return []
        # Each own write may hide a stored row.
        rows_max = min((cursor.limit or self._items_left) + len(cursor.overlay.keys), self._items_left)
        reply = self.replicas.scan(cursor.span, rows_max, cursor.reverse) if rows_max > 0 else None
        if reply is None or cursor.take(cursor.span, reply):
            self._fail()
        self._unchecked.scans.append(scan_digest(cursor.covered(), sorted(zip(reply.keys, reply.values)), cursor.only_keys))
        self._items_left -= len(reply.keys)
        self._bytes_left -= sum(map(len, reply.values))
        if self.sample is not None:
            self.sample.note_read(reply.keys or cursor.span[:1])
        return cursor.rows

    def rely_on_locks(self, keys: Iterable[bytes], strength: LockStrength) -> None:
        """Note rows that a query has locked.  Locks that it has skipped cannot be lost."""
        if not self.is_speculative:
            super().rely_on_locks(keys, strength)

    # ---- What needs an ordinary attempt ----

    async def take_timestamp(self, snapshot: ReadSnapshot) -> Timestamp:
        """Give a snapshot its first timestamp."""
        self.stop_speculating()
        return await super().take_timestamp(snapshot)

    async def advance(self) -> None:
        """Move the reads to a fresh timestamp."""
        self.stop_speculating()
        await super().advance()

    async def lock_keys(self, strengths: Mapping[bytes, LockStrength], *, wait: RowWait, timeout_s: float | None) -> None:
        """Lock keys without reading them."""
        self.stop_speculating()
        await super().lock_keys(strengths, wait=wait, timeout_s=timeout_s)

    def block_writer(self, layout: RowLayout) -> BlockWriter:
        """Return a writer of columnar blocks."""
        self.stop_speculating()
        return super().block_writer(layout)

    # ---- Committing ----

    async def commit(self, *, deadline: Timestamp | None = None, may_wait: bool = True) -> Timestamp:
        """Commit as the base class does.  While it speculates, it raises SpeculationError in place of a conflict or a wait for a lock."""
        if not self.is_bound and not (self.buffer.by_key and self.replicas.watcher(next(iter(self.buffer.by_key)))):
            self.stop_speculating()
        if not self.is_speculative:
            return await super().commit(deadline=deadline, may_wait=may_wait)
        self._end_speculation()
        try:
            if (ts := await self._commit_delegated(deadline)) is not None:
                return ts
            await self.confirm_reads()
            return await super().commit(deadline=deadline, may_wait=False)
        except TransactionRetryError:
            await self.rollback()
            self._fail()

    def _end_speculation(self) -> None:
        """Become a serializable attempt that has read nothing yet."""
        if self._has_failed or self._bytes_left < 0:
            self._fail()
        self.is_speculative, self.level, self._expected = False, SERIALIZABLE, None

    async def _commit_delegated(self, deadline: Timestamp | None) -> Timestamp | None:
        """Commit with one request.  Return None, without an effect, if that is not possible."""
        writes = self.buffer.by_key
        if not writes or self.channel_commands is not None or (len(writes) > SPACED_WRITES_MAX and self.services.has_publications()):
            return None
        sender, plan, began = self.sender, commit_plan(self, deadline, self._unchecked, None), self.sender.now()
        if (route := NodeRoute.of(plan, self.buffer.size_bytes, self.replicas)) is None:
            return None
        self.is_committing = True
        try:
            ts = await commit_by(self, route)
        except AmbiguousCommitError:
            self.services.counters.unknown_outcomes += 1
            raise
        finally:
            self.replicas.unwatch(plan.attempt)
        if ts is not None:
            if sender.now() - began < PROMPT_S:
                # With a recent timestamp, the next commit needs no round to the oracle for its first_ts.
                sender.oracle.observe_fresh(ts)
            self.has_unchecked_reads = False
            self.services.counters.optimistic_commits += 1
            self.record.note(SpeculationOutcome.PAID)
            if self.sample is not None:
                self.sample.note_commit(writes)
        return ts

    async def confirm_reads(self) -> None:
        """Lock and read again all that it has read, and go on as a serializable attempt.  Raises SpeculationError, PortError."""
        self._end_speculation()
        # These reads must pass the attempt's own writes.
        writes, self.buffer, is_right = self.buffer, WriteBuffer(), False
        try:
            is_right = await self._are_right(self._unchecked)
        except RowLockedError, TransactionRetryError:
            pass
        finally:
            self.buffer = writes
        if not is_right:
            await self.rollback()
            self._fail()
        self.has_unchecked_reads = False
        self.record.note(SpeculationOutcome.PAID if self._reads > CONFIRMING_READS else SpeculationOutcome.RESTARTED)

    async def _are_right(self, unchecked: ReadSet) -> bool:
        for strength in sorted(set(unchecked.locks.values()), reverse=True):
            keys = [key for key, each in unchecked.locks.items() if each is strength]
            await self.get_locked(keys, wait=RowWait.NOWAIT, strength=strength, wanted=NO_LARGE_VALUES)
        stored = await self.get(list(unchecked.values), NO_LARGE_VALUES)
        if stored != list(unchecked.values.values()) or not all(await self.exist(list(unchecked.present))):
            return False
        found = await self.scan_many([(scan.span, scan.rows + 1, False, scan.only_keys, NO_LARGE_VALUES) for scan in unchecked.scans])
        return all(scan_digest(scan.span, rows, scan.only_keys) == scan for scan, rows in zip(unchecked.scans, found))
