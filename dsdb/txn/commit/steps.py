"""The steps of `KvTransaction.commit`: they prepare its timestamp, choose its route, and end the attempt.

    flushed ─ else ─▶ one range has all writes and reads ─ else ─▶ one node ─ else ─▶ one range has all writes ─ else ─▶ staged

Invariants:
- After a route has declined, the next one gets the same attempt only if no request has had an effect, or can still have one.
- A commit that fails for good releases its locks, and aborts its flushed writes.

Not here: the tries of one route (`committer`); the order of these steps (`dsdb.txn.transaction`).
"""

from collections.abc import Awaitable, Collection

from msgspec.structs import replace

from dsdb.kv.errors import Conflict, KvError
from dsdb.sql.ports.transactions import KeyExistsError, PortError, TransactionRetryError, WriteBlockedError
from dsdb.storage.timestamp import MIN_TIMESTAMP, SPACING, Timestamp
from dsdb.txn.commit.committer import CLEAN, CommitPlan, Committer, Route
from dsdb.txn.commit.delegated import NodeRoute, RangeRoute
from dsdb.txn.commit.staged import FlushedRoute, StagedRoute
from dsdb.txn.flushing import BLOCKED_MAX, MARKS_MAX
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.sender import FEW_ITEMS
from dsdb.txn.state import TxnState

SPACED_WRITES_MAX = SPACING // 2 - 8
"""Writes whose positions fit below any timestamp.  An update may be sent as two changes, and Begin and Truncate have positions too."""
ROOM_PER_WRITE = 6
"""Numbers for each write of a larger transaction, whose positions take only every second one (`dsdb.publishing.positions`)."""
ROOM_MAX = 1 << 28
"""One second of timestamps, which the oracle's mark always covers."""
RECENT_BYTES_MAX = 8 * 1024
"""Larger commits are not kept for the speculative reads of later transactions."""


# ---- Before the commit ----


async def before_commit[T](txn: TxnState, step: Awaitable[T]) -> T:
    """Take a step after whose failure nothing is committed, and others need not wait any longer."""
    try:
        return await step
    except BaseException as error:
        fail_commit(txn, error)
        raise


def should_commit_in_parts(txn: TxnState) -> bool:
    """Return whether small commits would wait behind a large buffer, and a flush can divide it."""
    # The deadline of notifications was chosen for a buffered commit.
    may_flush = txn.channel_commands is None and len(txn.marks) + len(txn.buffer.marks) <= MARKS_MAX
    return may_flush and len(txn.buffer.by_key) > 1 and txn.services.cleaner.traffic.has_company


async def raise_commit_ts(txn: TxnState) -> None:
    """Make the commit lie above all that has ended so far, also a LISTEN or another notifier (rule 45).  Raises PortError, SqlError."""
    try:
        if txn.level.has_one_timestamp:
            await txn.move_read_ts(txn.snapshot, txn.sender.oracle.latest, b"")
        else:
            txn.level.note_timestamp(await txn.sender.fresh(), txn.sender.now())
    except KvError as error:
        found = txn.port_error(error)
        txn.services.counters.note_end(found)
        raise found from error


async def take_room(txn: TxnState) -> None:
    """Move to a timestamp with room for the positions of all changes, if that cannot fail the commit (rule 58).  Raises PortError."""
    sender = txn.sender
    sender.room = min(ROOM_PER_WRITE * (len(txn.buffer.by_key) + txn.flushed.writes + SPACING), ROOM_MAX)
    try:
        if not txn.level.has_one_timestamp:
            txn.level.note_timestamp(await sender.fresh(), sender.now())
        elif not txn.snapshot.conditions(txn.buffer.by_key).spans:
            await _move_unless_changed(txn, await sender.fresh())
    except KvError as error:
        raise txn.port_error(error) from error


async def _move_unless_changed(txn: TxnState, ts: Timestamp) -> None:
    """Move reads of single keys to a timestamp, unless a key has changed that the transaction does not write.  Raises KvError."""
    others, flushed_spans = txn.snapshot.conditions(txn.buffer.by_key), txn.flushed.spans
    written = others.of_keys([key for key in others.keys if key in txn.buffer.by_key or any(span.contains(key) for span in flushed_spans)])
    others.remove(written.keys)
    try:
        # These come first, because a refresh of written keys keeps the commit from its read timestamp, also if it fails.
        await txn.refresh(others, ts)
    except KvError as error:
        if isinstance(error.detail, Conflict):
            return
        raise
    await txn.refresh(written, ts)
    txn.set_read_ts(txn.snapshot, ts)


# ---- Routes ----


async def commit_writes(txn: TxnState, deadline: Timestamp | None) -> Timestamp:
    """Take the routes that fit, the cheapest first.  After WriteBlockedError the transaction keeps its locks for another commit."""
    txn.is_committing, sender, level, flushed = True, txn.sender, txn.level, txn.flushed
    reads, read_ts = level.commit_reads(txn.snapshot, txn.buffer.by_key, sender, flushed.has_begun)
    plan = commit_plan(txn, deadline, reads, read_ts)
    if flushed.has_begun:
        plan = replace(await _at_one_timestamp(txn, plan), sender=sender.for_commit(flushed.sender_type))
        return await _commit_staged(txn, FlushedRoute(plan, flushed=flushed))
    in_range = RangeRoute.of(plan, sender.router.cache.lookup(plan.keys[0])) if level.has_one_timestamp else None
    if in_range is None or not in_range.carries_all():
        if (at_node := NodeRoute.of(plan, txn.buffer.size_bytes)) and (ts := await commit_by(txn, at_node)):
            return ts
        lows = _lows_for_intents(plan) if level.checks_writes else {}
        plan = await _at_one_timestamp(txn, replace(plan, attempt=txn.attempt, locks=txn.locks), lows)
        try:
            in_range = None if lows else RangeRoute.of(plan, await sender.lookup(plan.keys[0]))
        except KvError as error:
            raise txn.port_error(error) from error
        if in_range is None:
            return await _commit_staged(txn, StagedRoute(plan, lows=lows))
    return await commit_by(txn, in_range) or await _commit_staged(txn, StagedRoute(plan, in_range.ts or MIN_TIMESTAMP))


def commit_plan(txn: TxnState, deadline: Timestamp | None, reads: ReadSet, read_ts: Timestamp | None) -> CommitPlan:
    """Return the plan that commits the buffered writes under some conditions."""
    services, sender, writes, at_s = txn.services, txn.sender, txn.buffer.by_key, txn.snapshot.taken_at_s
    return CommitPlan(
        services, sender, txn.attempt, txn.start_ts, writes, sorted(writes), txn.locks, deadline, reads, read_ts, at_s, txn.guard
    )


async def _at_one_timestamp(txn: TxnState, plan: CommitPlan, carried: Collection[bytes] = ()) -> CommitPlan:
    """Refresh the conditions of a weaker level up to one timestamp, but for some keys (rule 36).  Raises PortError, SqlError."""
    if txn.level.has_one_timestamp:
        return plan
    try:
        snapshot = await txn.level.settle(txn.sender, txn.services.counters, txn.attempt, carried)
    except KvError as error:
        raise txn.port_error(error) from error
    return replace(plan, reads=snapshot.conditions(plan.writes), read_ts=snapshot.ts, read_at_s=snapshot.taken_at_s)


async def _commit_staged(txn: TxnState, route: StagedRoute) -> Timestamp:
    try:
        ts = await commit_by(txn, route)
    except KeyExistsError:
        if route.lows:
            await _at_one_timestamp(txn, route.plan)  # a conflict goes first, because the next attempt may write another key
        raise
    assert ts is not None, "it never declines"
    return ts


async def commit_by(txn: TxnState, route: Route) -> Timestamp | None:
    """Commit, and end the transaction.  Return None if the route has declined."""
    if (ts := await Committer(route).run()) is None:
        txn.services.counters.node_commits_declined += isinstance(route, NodeRoute)
        if route.state is not CLEAN:
            txn.take_new_attempt()
        return None
    txn.sender.oracle.observe(ts)
    txn.is_committing = False
    txn.free_memory()
    if txn.locks is not None:
        route.release_locks(txn.locks, ts)
    if txn.buffer.size_bytes <= RECENT_BYTES_MAX:
        txn.services.recent_writes.commits.append((ts, [*txn.buffer.by_key.values()]))
    return ts


def _lows_for_intents(plan: CommitPlan) -> dict[bytes, Timestamp]:
    """Return the lows of written keys, if the requests that write their intents can validate them, which saves a round (rule 36)."""
    if len(plan.keys) > FEW_ITEMS or len(plan.sender.router.cached_groups(plan.keys) or ()) < 2:
        return {}
    unchanged = plan.reads.keys
    return {key: unchanged[key].low for key in plan.keys if key in unchanged}


# ---- After a failure ----


def note_blocked(txn: TxnState, error: WriteBlockedError) -> None:
    """Prepare another commit after one that has met a lock (rule 41).  Raises TransactionRetryError."""
    txn.is_committing = False
    txn.services.counters.blocked_commits += 1
    txn.blocked_commits += 1
    if txn.blocked_commits == BLOCKED_MAX:
        fail_commit(txn, error)
        raise TransactionRetryError("other transactions locked its rows again and again", error.key) from error
    txn.earlier_start_ts = txn.start_ts
    if error.is_aborted:
        txn.take_new_attempt()


def fail_commit(txn: TxnState, error: BaseException) -> None:
    """End an attempt whose commit has failed, so that others need not wait for it."""
    txn.is_committing = True
    if txn.locks is not None:
        txn.locks.end()
    txn.flushed.abort_later()
    if isinstance(error, PortError):
        txn.services.counters.note_end(error)
