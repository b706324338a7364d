"""Evaluates a read whose locks are granted.  Each function runs without a wait.

A locked read returns the newest version of each row, or reports that this lies above its timestamp.  Under KEY_SHARE, only the existence of
the row must be up to date, so the read passes the intents and versions that merely change it (rule 41).

Not here: the waits for locks, latches and intents (`requests/locks`).
"""

import operator
from bisect import bisect_left
from collections.abc import Sequence
from itertools import compress

from dsdb.kv.errors import BelowThreshold, InvalidRequest, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import FURTHER_KEYS_MAX, LOCKED_KEYS_MAX, LockedReadReply, LockedReadRequest, LockMode, NewerReply
from dsdb.storage.columnar.point_reads import newest_in_blocks
from dsdb.storage.columnar.rows import CachedRows, FoldedRows
from dsdb.storage.keys import Span, key_after
from dsdb.storage.mvcc import Intent, get_intent, key_states, stored_keys
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import View
from dsdb.store.evaluation import evaluate
from dsdb.store.evaluation.evaluate import first_values
from dsdb.store.evaluation.obstacles import Blocked, IntentConflict
from dsdb.store.replica.replica import Replica


def check(request: LockedReadRequest) -> None:
    """Raise KvError unless the request is valid."""
    keys = request.keys
    if not 0 < len(keys) <= LOCKED_KEYS_MAX or not all(map(operator.lt, keys, keys[1:])):
        raise KvError(InvalidRequest(f"a locking read needs ascending keys, at most {LOCKED_KEYS_MAX}"))
    if len(request.write_modes) not in (0, len(keys)):
        raise KvError(InvalidRequest("locks for writes need one mode for each key"))
    if further := request.further:
        is_ascending = keys[-1] < further[0] and all(map(operator.lt, further, further[1:]))
        if not (is_ascending and request.write_modes and len(further) <= FURTHER_KEYS_MAX and request.mode > LockMode.KEY_SHARE):
            raise KvError(InvalidRequest(f"further locks need a mode above KEY SHARE and ascending keys, at most {FURTHER_KEYS_MAX}"))


def have_rows(replica: Replica, keys: Sequence[bytes]) -> bool:
    """Tell whether the newest version of each key is a row."""
    return all(state.value is not None for state in replica.rows.newest(keys))


def newest_committed(replica: Replica, keys: Sequence[bytes]) -> Timestamp:
    """Return the timestamp of the last commit that is known to have written one of some keys."""
    newest = MIN_TIMESTAMP
    for state in replica.rows.newest(keys):
        newest, intent = max(newest, state.ts), state.intent
        if intent is not None and not intent.sequence and intent.ts <= (ts := replica.committed.get(intent.attempt_id, MIN_TIMESTAMP)):
            newest = max(newest, ts)
    return newest


def intents_of(replica: Replica, attempt: bytes, keys: Sequence[bytes]) -> list[tuple[bytes, Intent]]:
    """Return the intents and block intents of an attempt on some keys."""
    found = [(key, state.intent) for key, state in zip(keys, replica.rows.newest(keys))]
    found += replica.machine.provisional.foreign_at(keys, None)
    return [(key, intent) for key, intent in found if intent is not None and intent.attempt_id == attempt]


def keys_under(replica: Replica, keys: Sequence[bytes], intents: Sequence[tuple[bytes, Intent]]) -> list[bytes]:
    """Return those of some keys that have one of these intents.  A block intent is named by its first key, and holds others."""
    named, blocks = {(key, intent.attempt_id) for key, intent in intents}, replica.machine.provisional
    found = {key for key in keys if (intent := get_intent(replica.context.engine, key)) is not None and (key, intent.attempt_id) in named}
    for block, begin, end in blocks.around(keys):
        if (block.first_key, block.meta.attempt) in named:
            found.update(blocks.held(block, keys[begin:end]))
    return sorted(found)


def read_locked(replica: Replica, request: LockedReadRequest, locked: Sequence[bool], ts: Timestamp) -> LockedReadReply | NewerReply:
    """Read locked keys at `ts`, unless a newer version exists.  Raises Blocked, IntentConflict, KvError."""
    keys = tuple(compress(request.keys, locked)) if False in locked else request.keys
    is_borrowed, is_sharing = request.ts is None and ts == request.known_ts, request.mode is LockMode.KEY_SHARE
    if not keys:
        return LockedReadReply(ts, (None,) * len(request.keys), tuple(locked), is_borrowed=is_borrowed)
    replica.require_authority(keys[0], keys[-1] + b"\x00")
    newest, values = read_newest(replica, keys, ts, request.attempt, is_sharing, at_ts=not (request.write_modes or is_borrowed))
    if values is None:
        return NewerReply(newest)
    if request.write_modes:
        return LockedReadReply(ts, (None,) * len(request.keys), tuple(locked), newest=newest)
    if is_borrowed:
        ts = max(ts, newest, replica.machine.state.threshold)
        # The commit reads a present key again (rule 38).  An entry for it would only bump the writers of the row.
        replica.cache.note_keys([key for key, value in zip(keys, values) if value is None] if is_sharing else keys, ts, request.attempt)
    found = tuple(values if keys is request.keys else map(dict(zip(keys, values)).get, request.keys))
    if replica.machine.state.large_indexes:
        found = tuple(evaluate.expanded(replica, found, request.wanted, may_cut=request.may_cut))
    sent = first_values(found) if request.may_cut and len(found) > 1 else found
    return LockedReadReply(ts, sent, tuple(locked[: len(sent)]), is_borrowed=is_borrowed)


def free_further(replica: Replica, request: LockedReadRequest, ts: Timestamp) -> tuple[Sequence[bytes], Timestamp]:
    """Return the first further keys that have no lock, intent or write of others, and their newest version if it lies above `ts`."""
    attempt, provisional, context = request.attempt, replica.machine.provisional, replica.context
    keys = request.further[: bisect_left(request.further, replica.descriptor.end_key)]
    keys = keys[: min(replica.locks.count_free(attempt, keys, request.mode), replica.latches.count_unwritten(keys))] if keys else ()
    taken: list[bytes] = []
    for block, begin, end in provisional.around(keys):
        taken += provisional.held(block, keys[begin:end])[:1] if block.meta.attempt != attempt else ()
    in_delta = sorted(stored_keys(context.engine, keys)) if keys else []
    states = dict(zip(in_delta, key_states(context.engine, in_delta)))
    taken += [key for key, state in states.items() if state.intent is not None and state.intent.attempt_id != attempt]
    if taken:
        keys = keys[: bisect_left(keys, min(taken))]
    if not keys:
        return (), MIN_TIMESTAMP
    in_blocks = (
        Timestamp(int(newest_in_blocks(context.blocks, keys, ts, only_newer=True)[0].max())) if replica.has_blocks else MIN_TIMESTAMP
    )
    return keys, max([in_blocks, *[state.ts for key, state in states.items() if key <= keys[-1]]])


def read_newest(
    replica: Replica, keys: Sequence[bytes], ts: Timestamp, attempt: AttemptId, is_sharing: bool, *, at_ts: bool = True
) -> tuple[Timestamp, list[bytes | None] | None]:
    """Return the timestamp of the newest version of keys (ascending) that the replica serves, and their stored rows.

    is_sharing: for a lock FOR KEY SHARE.  at_ts: record the read at `ts`, or return no values if a newer version matters to the lock.
    Otherwise return the newest values, and record nothing.  Raises Blocked, IntentConflict, KvError.
    """
    # Wait also for a write above `ts`: after it, this read would have to be repeated.
    if (latch := replica.latches.blocking_keys(keys, MAX_TIMESTAMP)) is not None:
        raise Blocked(latch)
    if replica.latches.read_latches and not is_sharing:
        # A write is likely to follow.  If the read latches are recorded before it takes its timestamp, it is not bumped.
        replica.latches.want_read_latches(keys)
    provisional = replica.machine.provisional
    rows: CachedRows | FoldedRows = replica.rows
    newest = MIN_TIMESTAMP
    met: list[tuple[bytes, Intent]] = []
    values: list[bytes | None] = []
    if has_intents := bool(provisional.blocks):
        rows = evaluate.rows_seen_by(replica, View(ts, attempt), Span(keys[0], key_after(keys[-1])))
        met = provisional.foreign_at(keys, attempt, passes_changes=is_sharing)
    for key, state in zip(keys, rows.newest(keys)):
        values.append(state.value)
        if state.ts > newest:
            newest = state.ts
        if (intent := state.intent) is None:
            continue
        has_intents = True
        if not intent.sequence and intent.ts <= (commit_ts := replica.committed.get(intent.attempt_id, MIN_TIMESTAMP)):
            newest, values[-1] = max(newest, commit_ts), intent.value
            if not is_sharing and intent.attempt_id not in replica.cleanups.resolving:
                replica.context.hurry_cleanup(AttemptId(intent.attempt_id))
        elif intent.attempt_id != attempt:
            is_change = state.value is not None and (intent.value is not None or intent.is_rolled_back)
            if not (is_change and is_sharing):
                met.append((key, intent))
        elif not intent.is_rolled_back:
            # The gateway's buffer no longer has the flushed writes of a large transaction.
            values[-1] = intent.value
    if is_sharing and has_intents and not met:
        met = _creating_block_intents(replica, keys, values, attempt)
    if met:
        raise IntentConflict(met, ts, is_write=True)
    if not at_ts:
        return newest, values
    if is_sharing and (has_intents or newest > ts):
        return newest, _read_if_same_rows_exist(replica, keys, values, ts, attempt)
    if newest > ts:
        return newest, None
    if ts < replica.machine.state.threshold:
        raise KvError(BelowThreshold(replica.machine.state.threshold))
    replica.cache.note_keys(keys, ts, attempt)
    return newest, values


def _creating_block_intents(
    replica: Replica, keys: Sequence[bytes], values: Sequence[bytes | None], attempt: AttemptId
) -> list[tuple[bytes, Intent]]:
    """Return the block intents of others on the keys that have no row.  These create one, so a lock FOR KEY SHARE cannot pass them."""
    return replica.machine.provisional.foreign_at([key for key, value in zip(keys, values) if value is None], attempt)


def _read_if_same_rows_exist(
    replica: Replica, keys: Sequence[bytes], newest: Sequence[bytes | None], ts: Timestamp, attempt: AttemptId
) -> list[bytes | None] | None:
    """Read keys at `ts`.  Return None if a row was created or removed since then (rule 41).  newest: their newest values."""
    older = evaluate.read_keys(replica, keys, ts, attempt, None)
    return None if any((old is None) != (new is None) for old, new in zip(older, newest)) else older
