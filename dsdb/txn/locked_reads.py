"""The steps of a read that locks its rows, and moves the transaction's timestamp above newer versions (rules 5, 7 and 53).

    locked before, and known? ─ no ─▶ free at this node's store? ─ no ─▶ the leaseholder ─ a newer version ─▶ move, and ask again

Not here: whether a level may move its timestamp (`isolation.levels`); the requests for locks (`locking.row_locks`).
"""

from collections.abc import Awaitable, Callable, Sequence
from itertools import compress, filterfalse, repeat
from typing import TypeAlias

import msgspec

from dsdb.kv.errors import KvError
from dsdb.kv.lock_requests import EARLIER_KEYS_MAX, PASSED_KEYS_MAX, LockedReadReply, LockMode, LockWait, NewerReply
from dsdb.sql.ports.transactions import LockStrength, RowWait, TransactionRetryError
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.levels import WeakLevel
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from dsdb.txn.locking.row_locks import TxnLocks
from dsdb.txn.state import TxnState

MOVES_MAX = 20
"""Times that one locking read may move the read timestamp before the transaction must run again."""

WAITS = {wait: LockWait(wait.value) for wait in RowWait}
MODES = {strength: LockMode(strength) for strength in LockStrength}
_KEY_SHARE = LockStrength.KEY_SHARE
Locked: TypeAlias = dict[bytes, tuple[bool, bytes | None]]
"""For each key whether it is locked, and its value."""
_Get: TypeAlias = Callable[[Sequence[bytes], WantedColumns], Awaitable[list[bytes | None]]]


class LockOptions(msgspec.Struct, frozen=True, gc=False):
    """The terms of a locking read.  timeout_s: limits each wait for other holders."""

    wait: RowWait
    timeout_s: float | None
    strength: LockStrength
    wanted: WantedColumns


async def lock_and_read(txn: TxnState, rest: list[bytes], ask: LockOptions, snapshot: ReadSnapshot | None) -> Locked:
    """Lock keys (ascending), and read them in a snapshot; without one, as existence checks.  Raises KvError."""
    moves, level, locks = 0, txn.level, txn.locks or txn.own_locks()
    found: Locked = {}
    if not txn.flushed.has_begun and not locks.granted.keys().isdisjoint(rest):
        found = _locked_before(txn, rest, ask.strength, snapshot)
        rest = list(filterfalse(found.__contains__, rest))
    if txn.sample is not None:
        txn.sample.note_read(rest)
    if txn.services.local.disk.is_slow and 0 < len(rest) <= PASSED_KEYS_MAX:
        await txn.services.local.load_for_lock(rest, ask.wanted)
    while rest:
        current = snapshot or ReadSnapshot()
        if snapshot is None and not moves and level.has_statement_snapshots:
            # For a constraint, the leaseholder reports a row that was created or removed since the statement began.
            current.ts = None if txn.snapshot is level.statement else level.statement.ts
        ts = current.ts or txn.sender.oracle.fresh_nowait()
        values = locks.read_free(txn.services.local, rest, ts, MODES[ask.strength], txn.latest_savepoint, ask.wanted) if ts else None
        if ts and values is not None:
            if current.ts is None:
                txn.set_read_ts(current, ts)
            keys, rest = rest, []
            found.update(zip(keys, zip(repeat(True), values)))
        elif isinstance(reply := await _ask_for_locks(txn, locks, rest, ask, current), LockedReadReply):
            ts, group, rest = reply.ts, rest[: len(reply.values)], rest[len(reply.values) :]
            found.update(zip(group, zip(reply.locked, reply.values)))
            keys, values = list(compress(group, reply.locked)), list(compress(reply.values, reply.locked))
        else:
            moves += 1
            if moves > MOVES_MAX:
                raise TransactionRetryError("other transactions changed locked rows too often", rest[0])
            await txn.move_read_ts(current, reply.ts, rest[0])
            continue
        txn.known.add(keys, values, None if snapshot is None else snapshot.tag, ts)
        if snapshot is not None:
            snapshot.reads.note_keys(keys)
        if not level.validates_reads:
            level.note_locked(keys, values, ts, snapshot)
        if level.has_one_timestamp or level.may_borrow:
            locks.note_granted(keys, ask.strength)
    return found


async def _ask_for_locks(
    txn: TxnState, locks: TxnLocks, keys: Sequence[bytes], ask: LockOptions, snapshot: ReadSnapshot
) -> LockedReadReply | NewerReply:
    """Send a request for the first keys, and give the snapshot the timestamp of its reply.  Raises KvError."""
    level = txn.level
    may_borrow = level.may_borrow and level.statement.ts is None and not txn.flushed.has_begun
    may_borrow = may_borrow and txn.services.shortcuts.borrowed_timestamps
    while True:
        ts = snapshot.ts
        may_refresh = level.validates_reads and ts is not None and not snapshot.suspended
        earlier = snapshot.reads.few_keys(EARLIER_KEYS_MAX) if may_refresh else None
        wait, mode = WAITS[ask.wait], MODES[ask.strength]
        reply = await locks.read(keys, ts, wait, ask.timeout_s, mode, txn.latest_savepoint, may_borrow, earlier, ask.wanted)
        if isinstance(reply, NewerReply) or reply.ts == ts:
            return reply
        if earlier is not None and (snapshot.ts != ts or snapshot.reads.few_keys(EARLIER_KEYS_MAX) != earlier):
            continue  # the transaction has read more meanwhile, which the leaseholder has not refreshed
        if reply.is_borrowed and not level.has_one_timestamp:
            level.borrowed = max(level.borrowed, reply.ts)
        elif earlier is not None or snapshot.ts is None:
            # Later transactions of this gateway must count as younger (rule 30).
            txn.sender.oracle.observe_fresh(reply.ts)
            txn.set_read_ts(snapshot, reply.ts)
        return reply


def _locked_before(txn: TxnState, keys: list[bytes], strength: LockStrength, snapshot: ReadSnapshot | None) -> Locked:
    """Read the keys that the transaction has locked before, without a request.  If a lock was lost, the commit still finds a change."""
    level, granted = txn.level, txn.own_locks().granted
    keys = [key for key in keys if key in granted and granted[key] >= strength]
    if level.has_one_timestamp:
        held = txn.known.in_snapshot(keys, txn.snapshot)
    elif not level.may_borrow or (strength is _KEY_SHARE and txn.snapshot is level.statement):
        return {}  # a query needs the values, and KEY SHARE does not keep them
    else:
        held = level.held_values(txn.known, keys, strength)
    if snapshot is not None:
        snapshot.reads.note_keys(held)
        txn.known.move_into(held, snapshot)
    return {key: (True, value) for key, value in held.items()}


async def lock_weakly(txn: TxnState, keys: list[bytes], ask: LockOptions, level: WeakLevel, get: _Get) -> Locked:
    """Lock keys below SERIALIZABLE, under KEY SHARE or within `checked`.  get: the transaction's plain read."""
    current, statement, is_repeatable = txn.snapshot, level.statement, not level.has_statement_snapshots
    if ask.strength is _KEY_SHARE:
        found = await lock_and_read(txn, keys, ask, None)
        if current is statement:
            # A query must not return a row that is gone, nor under REPEATABLE READ a newer one.
            kept = [key for key, (_, value) in found.items() if value is not None] if is_repeatable else []
            gone = [key for key, (is_locked, value) in found.items() if is_locked and value is None]
            found |= await lock_and_read(txn, gone, ask, statement)
            found.update(zip(kept, [(True, value) for value in await get(kept, ask.wanted)]))
        return found
    if is_repeatable:
        return await lock_and_read(txn, keys, ask, current)
    # The statement's writes are checked from its own timestamp, so that must pass the rows for which it has waited.
    found = await lock_and_read(txn, keys, ask, statement)
    if current.ts is not None and statement.ts is not None and current.ts < statement.ts:
        level.close(current)
        txn.set_read_ts(current, statement.ts)
    return found


async def lock_written(txn: TxnState, keys: Sequence[bytes], ask: LockOptions, found: Locked) -> None:
    """Add keys that the transaction has written to the result of a locking read.  Raises KvError."""
    for key in keys:
        found[key] = True, txn.buffer.by_key[key].value
    if ask.strength is LockStrength.UPDATE and txn.locks is not None and txn.locks.has_weaker:
        skipped = await txn.locks.lock(dict.fromkeys(keys, LockMode.UPDATE), WAITS[ask.wait], ask.timeout_s, txn.latest_savepoint)
        found |= dict.fromkeys(skipped, (False, None))


async def refresh_borrowed(txn: TxnState, level: WeakLevel, keys: Sequence[bytes], savepoint: int) -> None:
    """Make locked reads without a timestamp part of the statement's snapshot, before they lose their checks (rule 53)."""
    checks = level.checks.of_keys(keys)
    if any(check.sequence > savepoint for table in (checks.keys, checks.present) for check in table.values()):
        try:
            await validation.refresh(txn.sender, txn.attempt, checks, level.statement.ts or await txn.take_timestamp(level.statement))
        except KvError as error:
            level.raise_statement_retry(error)
            raise txn.port_error(error) from error
