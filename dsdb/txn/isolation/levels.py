"""What the isolation levels do differently (rules 36, 37 and 47).  An attempt has one `Level`, which answers for it.

                                SERIALIZABLE    REPEATABLE READ    READ COMMITTED
    validates_reads             yes             no                 no                plain reads are conditions of the commit
    checks_writes               no              yes                yes               written keys are, also if they were not read
    has_one_timestamp           yes             no                 no                all conditions hold at the read timestamp
    has_statement_snapshots     no              no                 yes               each statement reads at a new timestamp
    a locked row is newer       refresh all     refuse             refresh the statement's reads, or else repeat the statement

Both classes have the same methods for the steps that differ.  The path of small statements tests the four flags instead, which costs
no call.  `Serializable` has no state, because its conditions are the reads of its only snapshot.  A `WeakLevel` collects them:

    plain reads ──────────────▶ only the statement's read snapshot; the commit ignores them
    written keys ─────────────▶ `checks`, from the timestamp of that snapshot
    locked and checked reads ─▶ `checks`, from their own timestamps

Invariants of a `WeakLevel`:
- Before the statement's timestamp changes, the keys written so far are noted with the old one.
- The commit timestamp lies at or above every timestamp at which the transaction has read.
- A key leaves the checks only by a rollback, or when a flush checks it and writes an intent.
- A locked read of a row that turns out not to match gives its lock and its check back, unless the transaction has written since.  It is a
  plain read then.
"""

from collections.abc import Collection, Container, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from typing import ClassVar, Literal, TypeAlias

import msgspec

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import AttemptId
from dsdb.sql.ports.transactions import ConcurrentUpdateError, LockStrength, StatementRetryError
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.txn.buffer import WriteBuffer, sequence_of
from dsdb.txn.counters import TxnCounters
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.known_rows import KnownRows
from dsdb.txn.isolation.read_set import ReadSet, Since
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from dsdb.txn.sender import Sender

LATEST_AGE_MAX_S = 0.1
"""If the last read is older, checks are refreshed up to a fresh timestamp, at which the commit is less likely to be bumped."""


class Serializable:
    """The level at which the commit validates every read.  All attempts share `SERIALIZABLE`."""

    validates_reads: ClassVar[Literal[True]] = True
    checks_writes: ClassVar[Literal[False]] = False
    has_one_timestamp: ClassVar[Literal[True]] = True
    has_statement_snapshots: ClassVar[Literal[False]] = False

    # As in `WeakLevel`.  No read is made outside the snapshot.
    latest: ClassVar[None] = None
    may_borrow: ClassVar[Literal[False]] = False
    borrowed: ClassVar[Timestamp] = MIN_TIMESTAMP

    def oldest_read(self, current: ReadSnapshot) -> Timestamp | None:
        """Return the read timestamp."""
        return current.ts

    def plain_snapshot(self, current: ReadSnapshot) -> ReadSnapshot:
        """Return the only snapshot."""
        return current

    def note_writes(self) -> None:
        """Do nothing, because a write is no condition."""

    def note_locked_many(self, keys: Sequence[bytes], low: Timestamp) -> None:
        """Do nothing, because the statement has recorded its reads of these rows."""

    def rollback_to(self, savepoint: int) -> None:
        """Keep all reads, because the client may have seen them."""

    def snapshots_to_move(self, current: ReadSnapshot) -> tuple[ReadSnapshot, ...]:
        """Return the only snapshot."""
        return (current,)

    def prepare_move(self, snapshot: ReadSnapshot, key: bytes) -> bool:
        """Return True: the snapshot moves after a refresh."""
        return True

    def raise_statement_retry(self, error: KvError) -> None:
        """Do nothing, because a conflict ends the whole attempt."""

    async def before_flush(self, sender: Sender, attempt: AttemptId, ts: Timestamp) -> None:
        """Do nothing, because the commit validates the reads of flushed keys too."""

    async def before_block(self, sender: Sender, attempt: AttemptId, ts: Timestamp, keys: Sequence[bytes]) -> None:
        """Do nothing, as before a flush."""

    def after_flush(self) -> None:
        """Keep all reads."""

    def checks_before(self, savepoint: int | None) -> ReadSet:
        """Return no conditions, because all reads hold at one timestamp, also if a lock was lost."""
        return ReadSet()

    def checks_of_locks(self, strengths: Mapping[bytes, LockStrength], read_ts: Timestamp | None) -> ReadSet:
        """Return the conditions that some locks protect, from the read timestamp on."""
        assert read_ts is not None, "a query has read the rows"
        checks = ReadSet()
        for key, strength in strengths.items():
            (checks.add_present if strength is LockStrength.KEY_SHARE else checks.add_keys)((key,), Since(read_ts))
        return checks

    def commit_reads(
        self, current: ReadSnapshot, written: Container[bytes], sender: Sender, keeps_filters: bool
    ) -> tuple[ReadSet, Timestamp | None]:
        """Return all reads, and their timestamp.  written, keeps_filters: as in `ReadSnapshot.conditions`."""
        return current.conditions(written, keeps_filters=keeps_filters), current.ts


class WeakLevel(msgspec.Struct, eq=False):
    """REPEATABLE READ or READ COMMITTED.  Each attempt has its own."""

    validates_reads: ClassVar[Literal[False]] = False
    checks_writes: ClassVar[Literal[True]] = True
    has_one_timestamp: ClassVar[Literal[False]] = False

    has_statement_snapshots: bool
    """True under READ COMMITTED, which an attempt may also choose after its first read."""
    statement: ReadSnapshot
    """The snapshot of plain reads.  Under REPEATABLE READ all statements share it."""
    _buffer: WriteBuffer
    outer: list[ReadSnapshot] = []
    """The snapshots of the statements around a nested one, the outermost first."""
    checked: list[ReadSnapshot] = []
    """The snapshots of checked reads in progress, the innermost last."""
    checks: ReadSet = msgspec.field(default_factory=ReadSet)
    """The read set of the commit."""
    _noted_to: int = 0
    """Writes up to this sequence are among the checks, unless their statement has read nothing."""
    latest: Timestamp | None = None
    """The highest timestamp of any read."""
    _latest_at_s: float = 0.0
    """Time at which it was taken, by this node's clock."""
    may_borrow: bool = False
    """Locked reads may do without a timestamp (rule 53).  A statement outside a transaction block gains nothing: its commit needs one."""
    borrowed: Timestamp = MIN_TIMESTAMP
    """The highest low of such a read.  The commit must lie above it."""

    def oldest_read(self, current: ReadSnapshot) -> Timestamp | None:
        """Return the timestamp since which garbage collection must keep versions (rule 31)."""
        oldest = min(self.checks.oldest if self.checks else MAX_TIMESTAMP, self.statement.ts or self.latest or MAX_TIMESTAMP)
        oldest = min(oldest, *[snapshot.ts or oldest for snapshot in self.outer]) if self.outer else oldest
        return None if oldest == MAX_TIMESTAMP else oldest

    def plain_snapshot(self, current: ReadSnapshot) -> ReadSnapshot:
        """Return the snapshot of plain reads, also during checked reads."""
        return self.statement

    def note_timestamp(self, ts: Timestamp, now_s: float) -> None:
        """Note a new timestamp of reads.  The first one of a statement also serves its plain reads."""
        if self.latest is None or ts > self.latest:
            self.latest, self._latest_at_s = ts, now_s
        if self.statement.ts is None:
            self.statement.ts, self.statement.taken_at_s = ts, now_s

    def note_writes(self) -> None:
        """Add the keys that were written since the last call to the checks, from the statement's timestamp."""
        if written := self._buffer.written_after(self._noted_to):
            self._noted_to = self._buffer.savepoint()
            if (low := self.statement.ts) is not None:
                for sequence, entries in groupby(written, sequence_of):
                    self.checks.add_keys(map(itemgetter(0), entries), Since(low, sequence))

    def note_locked(self, keys: Sequence[bytes], values: Sequence[bytes | None], ts: Timestamp, snapshot: ReadSnapshot | None) -> None:
        """Add a locked read at `ts` to the checks.  snapshot: in which it was made; None for an existence check."""
        check = Since(ts, self._buffer.sequence)
        if snapshot is self.statement:
            self.checks.add_keys(keys, check)
            return
        if None in values:
            self.checks.add_keys(
                [key for key, value in zip(keys, values) if value is None], Since(ts, check.sequence, snapshot is not None)
            )
            keys = [key for key, value in zip(keys, values) if value is not None]
        (self.checks.add_present if snapshot is None else self.checks.add_keys)(keys, check)

    def note_locked_many(self, keys: Sequence[bytes], low: Timestamp) -> None:
        """Add many locked keys (ascending) to the checks."""
        self.checks.add_packed(keys, Since(low, self._buffer.sequence))

    def rollback_to(self, savepoint: int) -> None:
        """Forget the checks after a savepoint."""
        self.checks.rollback_to(savepoint)

    def held_values(self, known: KnownRows, keys: Sequence[bytes], strength: LockStrength) -> dict[bytes, bytes | None]:
        """Return the values of those locked keys that are known, and checked from the statement's timestamp or earlier.

        Under KEY SHARE a value only tells whether the row exists.
        """
        found, checks, ts = {}, self.checks, self.statement.ts or MAX_TIMESTAMP
        for key in keys:
            since = checks.keys.get(key) or (checks.present.get(key) if strength is LockStrength.KEY_SHARE else None)
            if since is not None and since.low <= ts and (row := known.under_condition(key, since)) is not None:
                found[key] = row.value
        return found

    def begin_statement(self) -> ReadSnapshot:
        """Return the snapshot of the next statement."""
        if self.has_statement_snapshots:
            self.note_writes()
            self.statement, self.may_borrow = ReadSnapshot(), True
        return self.statement

    def begin_nested(self) -> ReadSnapshot:
        """Return the snapshot of a statement within the present one."""
        self.outer.append(self.statement)
        return self.begin_statement()

    def end_nested(self) -> ReadSnapshot:
        """Return the snapshot of the statement around a nested one, which has ended."""
        self.note_writes()
        self.statement = self.outer.pop()
        return self.statement

    def close(self, checked: ReadSnapshot) -> None:
        """Add the reads of a snapshot of checked reads to the checks, and empty it."""
        if checked.ts is not None:
            self.checks.add_reads(checked.reads, Since(checked.ts, checked.sequence))
        checked.ts = None
        checked.forget_reads()

    def snapshots_to_move(self, current: ReadSnapshot) -> tuple[ReadSnapshot, ...]:
        """Return the snapshots that must pass the newer version of a locked row."""
        # Writes are checked from the statement's timestamp, so under READ COMMITTED that moves within `checked` too.
        return (self.statement, current) if self.has_statement_snapshots else (current,)

    def prepare_move(self, snapshot: ReadSnapshot, key: bytes) -> bool:
        """Return whether a snapshot needs a refresh to pass the newer version of a key.  Raises ConcurrentUpdateError if it must stay."""
        if snapshot is not self.statement or snapshot.ts is None:
            self.close(snapshot)  # the commit refreshes these reads
            return False
        if not self.has_statement_snapshots:
            raise ConcurrentUpdateError("another transaction changed a row after this transaction had begun", key)
        return True

    def raise_statement_retry(self, error: KvError) -> None:
        """Raise StatementRetryError if a refresh of the statement's reads has met a conflict."""
        if isinstance(error.detail, Conflict):
            raise StatementRetryError("another transaction changed a row that this statement had read", error.detail.key) from error

    async def before_flush(self, sender: Sender, attempt: AttemptId, ts: Timestamp) -> None:
        """Refresh the checks of the buffered keys up to `ts`, from which their flush checks them (rule 37).  Raises KvError."""
        self.note_writes()
        await validation.refresh(sender, attempt, self.checks.of_keys(self._buffer.by_key), ts)

    async def before_block(self, sender: Sender, attempt: AttemptId, ts: Timestamp, keys: Sequence[bytes]) -> None:
        """Do the same for the keys of a block.  Existence checks become checks from `ts` on, because the block may leave rows out."""
        if self.checks.keys or self.checks.present:
            chosen = self.checks.of_keys(keys)
            await validation.refresh(sender, attempt, chosen, ts)
            for key, check in chosen.present.items():
                self.checks.present.pop(key, None)
                self.checks.add_keys((key,), Since(max(ts, check.low), check.sequence))

    def after_flush(self) -> None:
        """Forget the checks of the buffered keys, which have intents now."""
        self.checks.remove(self._buffer.by_key)

    def checks_before(self, savepoint: int | None) -> ReadSet:
        """Return the checks of all single keys, or of those that were first added before a savepoint."""
        return self.checks.of_keys_before(savepoint)

    def checks_of_locks(self, strengths: Mapping[bytes, LockStrength], read_ts: Timestamp | None) -> ReadSet:
        """Return the checks of some locked keys, and those of `note_locked_many`."""
        checks = self.checks.of_keys(strengths)
        checks.packed = self.checks.packed
        return checks

    def commit_reads(
        self, current: ReadSnapshot, written: Container[bytes], sender: Sender, keeps_filters: bool
    ) -> tuple[ReadSet, Timestamp | None]:
        """Return the checks, each with its own low, and the timestamp at which to try the commit."""
        return self.complete_checks(), self.commit_ts(sender.now())

    def complete_checks(self) -> ReadSet:
        """Return all that the commit must check."""
        self.note_writes()
        for checked in self.checked:
            self.close(checked)
        return self.checks

    def commit_ts(self, now_s: float) -> Timestamp | None:
        """Return the timestamp of the last read, if the commit should be tried there; None if it needs a fresh one."""
        ts = self.latest
        # Keys that must be absent are read at this timestamp, so it must not precede the last statement.
        if ts is None or self.statement.ts is None or ts <= self.borrowed:
            return None
        return None if now_s - self._latest_at_s > LATEST_AGE_MAX_S and self.checks.has_any_below(ts) else ts

    async def settle(self, sender: Sender, counters: TxnCounters, attempt: AttemptId, carried: Collection[bytes] = ()) -> ReadSnapshot:
        """Refresh all checks up to one timestamp, and return them as the reads of a serializable transaction.  Raises KvError.

        carried: keys that need no refresh, because the commit checks them from their lows.
        """
        checks, ts, taken_at_s = self.complete_checks(), self.commit_ts(sender.now()), self._latest_at_s
        if self.latest is None and not self.borrowed:
            return ReadSnapshot()
        if ts is None:
            ts, taken_at_s = await sender.fresh(), sender.now()
        if checks.has_any_below(ts) and await validation.refresh(sender, attempt, checks.besides(carried) if carried else checks, ts):
            counters.refreshes += 1
        return ReadSnapshot(ts, taken_at_s, checks)


Level: TypeAlias = Serializable | WeakLevel
SERIALIZABLE = Serializable()
