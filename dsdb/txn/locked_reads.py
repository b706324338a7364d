"""The reads of a transaction that lock their rows, and move its timestamp above newer versions (rules 5, 7 and 53).

    get_locked ──▶ a newer version? ──┬─ SERIALIZABLE: refresh all reads, and move the timestamp
                                      ├─ READ COMMITTED: refresh the statement's reads, and move it; else StatementRetryError
                                      └─ REPEATABLE READ: ConcurrentUpdateError

Not here: the requests for locks (`locking.row_locks`).
"""

from collections.abc import Sequence
from itertools import compress, filterfalse, repeat
from operator import itemgetter
from typing import TypeAlias

import msgspec

from dsdb.kv.errors import KvError
from dsdb.kv.lock_requests import EARLIER_KEYS_MAX, PASSED_KEYS_MAX, LockedReadReply, LockMode, LockWait, NewerReply
from dsdb.sql.errors import InvalidTransactionStateError
from dsdb.sql.ports.transactions import (
    Isolation,
    KeyParts,
    LockStrength,
    RowWait,
    TransactionRetryError,
)
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.levels import WeakLevel
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from dsdb.txn.locking.row_locks import TxnLocks
from dsdb.txn.reads import TxnReads

MOVES_MAX = 20
"""Times that one locking read may move the read timestamp before the transaction must run again."""

_WAITS = {wait: LockWait(wait.value) for wait in RowWait}
_MODES = {strength: LockMode(strength) for strength in LockStrength}
_KEY_SHARE, _SKIP = LockStrength.KEY_SHARE, RowWait.SKIP
_value_of = itemgetter(1)
_Locked: TypeAlias = dict[bytes, tuple[bool, bytes | None]]
"""For each key whether it is locked, and its value."""


class _LockOptions(msgspec.Struct, frozen=True, gc=False):
    """The terms of a locking read.  timeout_s: limits each wait for other holders."""

    wait: RowWait
    timeout_s: float | None
    strength: LockStrength
    wanted: WantedColumns


class TxnLockedReads(TxnReads, eq=False):
    """The part of `KvTransaction` that reads under locks."""

    async def get_locked(
        self,
        keys: Sequence[bytes],
        *,
        wait: RowWait = RowWait.WAIT,
        timeout_s: float | None = None,
        strength: LockStrength = LockStrength.UPDATE,
        wanted: WantedColumns = None,
    ) -> list[tuple[bool, bytes | None]]:
        """Lock keys, then read them.  A key that this transaction has written is only locked to strengthen a lock that it may have."""
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot lock rows")
        if self._flushed.undo is not None:
            await self._flushed.apply_undo()
        level, written, ask = self._level, self._buffer.by_key, _LockOptions(wait, timeout_s, strength, wanted)
        rest = sorted(set(keys).difference(written))
        try:
            if not rest and strength is _KEY_SHARE:
                found: _Locked = {}
            elif level.has_one_timestamp or (self._snapshot is level.statement and strength is not _KEY_SHARE):
                found = await self._lock(rest, ask, self._snapshot)
            else:
                found = await self._lock_weakly(rest, ask, level)
            if len(rest) < len(keys):
                await self._lock_written(list(filterfalse(found.__contains__, keys)), ask, found)
        except KvError as error:
            raise self.port_error(error) from error
        if self._flushed.has_begun:
            await self._flushed.confirm_intents()
        if wait is _SKIP:
            self.note_skipping()
        rows = list(map(found.__getitem__, keys))
        if wanted != NO_LARGE_VALUES and may_have_references(map(_value_of, rows)):
            are_locked, values = zip(*rows)
            return list(zip(are_locked, await self._expanded(keys, values, wanted)))
        return rows

    async def _lock_written(self, keys: Sequence[bytes], ask: _LockOptions, found: _Locked) -> None:
        """Add keys that the transaction has written to the result of a locking read.  Raises KvError."""
        for key in keys:
            found[key] = True, self._buffer.by_key[key].value
        if ask.strength is LockStrength.UPDATE and self._locks is not None and self._locks.has_weaker:
            skipped = await self._locks.lock(dict.fromkeys(keys, LockMode.UPDATE), _WAITS[ask.wait], ask.timeout_s, self._latest_savepoint)
            found |= dict.fromkeys(skipped, (False, None))

    async def lock_many(self, parts: KeyParts, *, wait: RowWait, timeout_s: float | None, strength: LockStrength, is_checked: bool) -> None:
        """Lock keys without reading them; see `dsdb.sql.ports.transactions.Transaction.lock_many`."""
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot lock rows")
        await self._flushed.apply_undo()
        ts, newest, newer_key = await self.read_timestamp(), MIN_TIMESTAMP, b""
        try:
            async for keys in parts:
                locks, mode = self._own_locks(), _MODES[strength]
                found = await locks.lock_many(keys, ts, _WAITS[wait], timeout_s, mode, self._latest_savepoint)
                if found is None:
                    await self.get_locked(keys, wait=wait, timeout_s=timeout_s, strength=strength, wanted=NO_LARGE_VALUES)
                    continue
                if found > newest:
                    newest, newer_key = found, keys[0]
                if is_checked:
                    self._level.note_locked_many(keys, max(ts, found))
            for snapshot in self._level.snapshots_to_move(self._snapshot):
                if snapshot.ts is not None and newest > snapshot.ts:
                    await self._move_read_ts(snapshot, newest, newer_key)
        except KvError as error:
            raise self.port_error(error) from error
        finally:
            await parts.aclose()

    async def unlock(self, keys: Sequence[bytes], savepoint: int) -> None:
        """Turn the locking reads of some keys after a savepoint into plain reads (rule 36)."""
        level = self._level
        assert not level.validates_reads, "under SERIALIZABLE the reads would still count"
        if self._buffer.written_after(savepoint) or self._flushed.sequence > savepoint:
            return  # a function has written meanwhile, and may rely on these rows
        keys = sorted(set(keys))
        if level.borrowed:
            await self._refresh_borrowed(level, keys, savepoint)
        is_locked = level.checks.remove_after(keys, savepoint)
        # A refused request for one key has taken nothing.
        if (is_locked or len(keys) > 1) and self._locks is not None:
            await self._locks.unlock_keys(keys, savepoint)

    async def _refresh_borrowed(self, level: WeakLevel, keys: Sequence[bytes], savepoint: int) -> None:
        """Make locked reads without a timestamp part of the statement's snapshot, before they lose their checks (rule 53)."""
        checks = level.checks.of_keys(keys)
        if any(check.sequence > savepoint for table in (checks.keys, checks.present) for check in table.values()):
            try:
                await validation.refresh(
                    self._sender, self.attempt, checks, level.statement.ts or await self._take_timestamp(level.statement)
                )
            except KvError as error:
                level.raise_statement_retry(error)
                raise self.port_error(error) from error

    async def _lock(self, rest: list[bytes], ask: _LockOptions, snapshot: ReadSnapshot | None) -> _Locked:
        """Lock keys (ascending), and read them in a snapshot; without one, as existence checks.  Raises KvError."""
        moves, level, locks = 0, self._level, self._locks or self._own_locks()
        found: _Locked = {}
        if not self._flushed.has_begun and not locks.granted.keys().isdisjoint(rest):
            found = self._locked_before(rest, ask.strength, snapshot)
            rest = list(filterfalse(found.__contains__, rest))
        if self._sample is not None:
            self._sample.note_read(rest)
        if self._services.local.disk.is_slow and 0 < len(rest) <= PASSED_KEYS_MAX:
            await self._services.local.load_for_lock(rest, ask.wanted)
        while rest:
            current = snapshot or ReadSnapshot()
            if snapshot is None and not moves and level.has_statement_snapshots:
                # For a constraint, the leaseholder reports a row that was created or removed since the statement began.
                current.ts = None if self._snapshot is level.statement else level.statement.ts
            ts = current.ts or self._sender.oracle.fresh_nowait()
            values = (
                locks.read_free(self._services.local, rest, ts, _MODES[ask.strength], self._latest_savepoint, ask.wanted) if ts else None
            )
            if ts and values is not None:
                if current.ts is None:
                    self._set_read_ts(current, ts)
                keys, rest = rest, []
                found.update(zip(keys, zip(repeat(True), values)))
            elif isinstance(reply := await self._ask_for_locks(locks, rest, ask, current), LockedReadReply):
                ts, group, rest = reply.ts, rest[: len(reply.values)], rest[len(reply.values) :]
                found.update(zip(group, zip(reply.locked, reply.values)))
                keys, values = list(compress(group, reply.locked)), list(compress(reply.values, reply.locked))
            else:
                moves += 1
                if moves > MOVES_MAX:
                    raise TransactionRetryError("other transactions changed locked rows too often", rest[0])
                await self._move_read_ts(current, reply.ts, rest[0])
                continue
            self._known.add(keys, values, None if snapshot is None else snapshot.tag, ts)
            if snapshot is not None:
                snapshot.reads.note_keys(keys)
            if not level.validates_reads:
                level.note_locked(keys, values, ts, snapshot)
            if level.has_one_timestamp or level.may_borrow:
                locks.note_granted(keys, ask.strength)
        return found

    async def _ask_for_locks(
        self, locks: TxnLocks, keys: Sequence[bytes], ask: _LockOptions, snapshot: ReadSnapshot
    ) -> LockedReadReply | NewerReply:
        """Send a request for the first keys, and give the snapshot the timestamp of its reply.  Raises KvError."""
        level = self._level
        may_borrow = level.may_borrow and level.statement.ts is None and not self._flushed.has_begun
        may_borrow = may_borrow and self._services.shortcuts.borrowed_timestamps
        while True:
            ts = snapshot.ts
            may_refresh = level.validates_reads and ts is not None and not snapshot.suspended
            earlier = snapshot.reads.few_keys(EARLIER_KEYS_MAX) if may_refresh else None
            wait, mode = _WAITS[ask.wait], _MODES[ask.strength]
            reply = await locks.read(keys, ts, wait, ask.timeout_s, mode, self._latest_savepoint, may_borrow, earlier, ask.wanted)
            if isinstance(reply, NewerReply) or reply.ts == ts:
                return reply
            if earlier is not None and (snapshot.ts != ts or snapshot.reads.few_keys(EARLIER_KEYS_MAX) != earlier):
                continue  # the transaction has read more meanwhile, which the leaseholder has not refreshed
            if reply.is_borrowed and not level.has_one_timestamp:
                level.borrowed = max(level.borrowed, reply.ts)
            elif earlier is not None or snapshot.ts is None:
                # Later transactions of this gateway must count as younger (rule 30).
                self._sender.oracle.observe_fresh(reply.ts)
                self._set_read_ts(snapshot, reply.ts)
            return reply

    def _locked_before(self, keys: list[bytes], strength: LockStrength, snapshot: ReadSnapshot | None) -> _Locked:
        """Read the keys that the transaction has locked before, without a request.  If a lock was lost, the commit still finds a change."""
        level, granted = self._level, self._own_locks().granted
        keys = [key for key in keys if key in granted and granted[key] >= strength]
        if level.has_one_timestamp:
            held = self._known.in_snapshot(keys, self._snapshot)
        elif not level.may_borrow or (strength is _KEY_SHARE and self._snapshot is level.statement):
            return {}  # a query needs the values, and KEY SHARE does not keep them
        else:
            held = level.held_values(self._known, keys, strength)
        if snapshot is not None:
            snapshot.reads.note_keys(held)
            self._known.move_into(held, snapshot)
        return {key: (True, value) for key, value in held.items()}

    async def _lock_weakly(self, keys: list[bytes], ask: _LockOptions, level: WeakLevel) -> _Locked:
        """Lock keys below SERIALIZABLE, under KEY SHARE or within `checked`."""
        current, statement, is_repeatable = self._snapshot, level.statement, not level.has_statement_snapshots
        if ask.strength is _KEY_SHARE:
            found = await self._lock(keys, ask, None)
            if current is statement:
                # A query must not return a row that is gone, nor under REPEATABLE READ a newer one.
                kept = [key for key, (_, value) in found.items() if value is not None] if is_repeatable else []
                gone = [key for key, (is_locked, value) in found.items() if is_locked and value is None]
                found |= await self._lock(gone, ask, statement)
                found.update(zip(kept, [(True, value) for value in await self.get(kept, ask.wanted)]))
            return found
        if is_repeatable:
            return await self._lock(keys, ask, current)
        # The statement's writes are checked from its own timestamp, so that must pass the rows for which it has waited.
        found = await self._lock(keys, ask, statement)
        if current.ts is not None and statement.ts is not None and current.ts < statement.ts:
            level.close(current)
            self._set_read_ts(current, statement.ts)
        return found

    async def advance(self) -> None:
        """Move the reads to a fresh timestamp, except under REPEATABLE READ.  Raises PortError."""
        if self.isolation is Isolation.REPEATABLE_READ:
            return
        try:
            await self._move_read_ts(self._snapshot, self._sender.oracle.latest, b"")
        except KvError as error:
            raise self.port_error(error) from error

    async def _move_read_ts(self, snapshot: ReadSnapshot, above: Timestamp, key: bytes) -> None:
        """Move a snapshot above the newer version of a locked key, after a refresh of its reads (rules 5 and 7).  Raises KvError."""
        level = self._level
        if not level.prepare_move(snapshot, key):
            return
        ts = await self._sender.fresh(above=above)
        if snapshot.ts is not None:
            try:
                await self._refresh(snapshot.conditions(self._buffer.by_key, keeps_filters=True), ts)
            except KvError as error:
                level.raise_statement_retry(error)
                raise
        level.note_writes()
        self._set_read_ts(snapshot, ts)

    async def _refresh(self, reads: ReadSet, ts: Timestamp) -> None:
        if await validation.refresh(self._sender, self.attempt, reads, ts):
            self._services.counters.refreshes += 1
