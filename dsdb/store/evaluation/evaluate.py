"""Evaluates the reads of one range.  Rule numbers refer to docs/internals/rules.md.

Each function runs without a wait, so it is atomic for all other tasks of the store.  It returns a reply, or raises an obstacle.

Not here: refreshes (`validation`), `intents`, and commits (`dsdb.store.requests.commits`).

Invariants:
- A read is in the timestamp cache before any other request is evaluated (rule 4).
- A reply is evaluated in the same step in which `Replica.authority` has allowed it.
"""

import sys
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate

import msgspec

from dsdb.kv.errors import BelowThreshold, InvalidRequest, KvError, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import ReadReply, ReadRequest, ScanReply, ScanRequest
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import IntentRows
from dsdb.storage.columnar.rows import CachedRows, FoldedRows, Rows, cut_after, expand_first
from dsdb.storage.columnar.scans.with_intents import WithIntents
from dsdb.storage.keys import Span, key_after
from dsdb.storage.mvcc import IntentsFoundError
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.store.evaluation.obstacles import Blocked, IntentConflict, LockConflict
from dsdb.store.replica.replica import LEASE, Authority, Replica

with deferrable_imports():
    from dsdb.storage import large_values
    from dsdb.storage.columnar.intent_rows import RowsWithIntents

REPLY_BYTES_MAX = 16 * 1024 * 1024
"""Bytes of values in the reply to a read by key.  A frame between nodes has at most four times as many."""
EXPANDED_BYTES_MAX = 4 << 20
"""The same in a range with large values, which are read and decompressed without a pause."""


# ---- Reads ----


def read(replica: Replica, request: ReadRequest, ts: Timestamp) -> ReadReply:
    """Answer a request for keys at `ts`.  Raises Blocked, IntentConflict, KvError."""
    if not (keys := request.keys):
        replica.require_lease()
    else:
        is_historical = request.any_replica and not request.is_large
        authority = replica.require_authority(min(keys), max(keys) + b"\x00", ts if is_historical else None)
        if is_historical and authority is not LEASE:
            replica.context.follower_reads += 1
            return _read_past(replica, request, ts)
    if request.is_large:
        return ReadReply(ts, _read_payloads(replica, request))
    before, values = replica.read_bytes, read_keys(replica, request.keys, ts, request.attempt, request.sequence)
    if replica.machine.state.large_indexes:
        values = expanded(replica, values, request.wanted, may_cut=request.may_cut)
    return ReadReply(ts, first_values(values) if replica.read_bytes - before > REPLY_BYTES_MAX and request.may_cut else tuple(values))


def _read_payloads(replica: Replica, request: ReadRequest) -> tuple[bytes | None, ...]:
    names, engine = request.keys, replica.context.engine
    if request.may_cut:
        sizes = large_values.sizes(engine, names)
        names = names[: max(bisect_right(list(accumulate([sizes.get(name, 0) for name in names])), EXPANDED_BYTES_MAX), 1)]
    return tuple(large_values.find(engine, names))


def expanded(replica: Replica, rows: Sequence[bytes | None], wanted: WantedColumns, *, may_cut: bool) -> list[bytes | None]:
    """Return rows that were just read with their wanted large values.  may_cut: only the first rows, if they are large."""
    found = large_values.expand_rows(replica.context.engine, rows, wanted, EXPANDED_BYTES_MAX if may_cut else sys.maxsize)
    replica.read_bytes += sum(map(len, filter(None, found))) - sum(map(len, filter(None, rows[: len(found)])))
    return found


def read_keys(
    replica: Replica, keys: Sequence[bytes], ts: Timestamp, attempt: AttemptId | None, sequence: int | None
) -> list[bytes | None]:
    """Read the stored rows of keys that the replica serves, and record that (rules 3 and 4).  Raises Blocked, IntentConflict, KvError."""
    machine = replica.machine
    if (latch := replica.latches.blocking_keys(keys, ts)) is not None:
        raise Blocked(latch)
    if ts < machine.state.threshold:
        raise KvError(BelowThreshold(machine.state.threshold))
    try:
        view = View(ts, attempt, replica.passable, replica.committed, sequence)
        rows: Rows = replica.rows
        if machine.provisional.blocks and keys:
            machine.provisional.check_keys_read(keys, view)
            rows = rows_seen_by(replica, view, Span(min(keys), key_after(max(keys))))
        values = rows.get_many(keys, view)
    except IntentsFoundError as error:
        raise IntentConflict(error.intents, ts, is_write=False, is_read=True, sees_blocks=True) from None
    replica.cache.note_keys(keys, ts, attempt)
    replica.read_bytes += sum(map(len, filter(None, values)))
    return values


def intents_seen_by(replica: Replica, view: View, span: Span) -> list[IntentRows]:
    """Return the block intents of a span whose rows a view sees.  Raises KvError."""
    provisional = replica.machine.provisional
    if provisional.blocks and provisional.own_in(span, view.own):
        # Check first, because `seen_by` reads the keys of a new exclusive block intent from the engine.
        require_written(replica)
    seen = provisional.seen_by(view, span)
    if seen:
        require_written(replica)
    return seen


def require_written(replica: Replica) -> None:
    """Raise KvError while the engine refuses a batch, because block intents in memory may then name chunks that it lacks."""
    if not replica.is_written:
        raise KvError(Unavailable(f"range {replica.range_id} waits until its disk takes writes"))


def rows_seen_by(replica: Replica, view: View, span: Span) -> CachedRows | FoldedRows:
    """Return a reader of a span's rows that includes the block intents which a view sees.  Do not use it across an await."""
    if not replica.machine.provisional or not (seen := intents_seen_by(replica, view, span)):
        return replica.rows
    return FoldedRows(Blocks(WithIntents(replica.context.blocks, seen), replica.context.column_cache))


def first_values(values: Sequence[bytes | None]) -> tuple[bytes | None, ...]:
    """Return as many values as fit into a reply, and at least one."""
    size = 0
    for count, value in enumerate(values):
        size += len(value or b"")
        if size > REPLY_BYTES_MAX and count:
            return tuple(values[:count])
    return tuple(values)


def _read_past(replica: Replica, request: ReadRequest, ts: Timestamp) -> ReadReply:
    keys, threshold = request.keys, replica.machine.state.threshold
    if ts < threshold:
        raise KvError(BelowThreshold(threshold))
    try:
        values = replica.rows.get_many(keys, View(ts))
    except IntentsFoundError:
        raise KvError(replica.lease_error()) from None
    if replica.machine.state.large_indexes:
        values = expanded(replica, values, request.wanted, may_cut=request.may_cut)
    return ReadReply(ts, first_values(values) if request.may_cut else tuple(values))


def check_span_read(replica: Replica, span: Span, ts: Timestamp, is_historical: bool = False, read_index: int | None = None) -> Authority:
    """Return why this replica may read a span at `ts` now.  Raises Blocked, KvError."""
    authority = replica.require_authority(span.start, span.end, ts if is_historical else None, read_index)
    if ts < (threshold := replica.machine.state.threshold):
        raise KvError(BelowThreshold(threshold))
    # Any other authority has applied all that will ever lie at or below `ts`, and its latches are left from an earlier lease.
    if authority is LEASE and (latch := replica.latches.blocking_span(span, ts)) is not None:
        raise Blocked(latch)
    return authority


def scan(replica: Replica, request: ScanRequest, ts: Timestamp) -> ScanReply:
    """Answer a request for the rows of spans at `ts`, up to its limits.  Raises Blocked, IntentConflict, KvError."""
    config, disk = replica.context.config, replica.context.disk_reads
    was_slow = disk.is_slow
    view = View(ts, request.attempt, replica.passable, replica.committed, request.sequence)
    rows_left, bytes_left = config.scan_rows_max, min(max(request.bytes_max, 1), config.scan_read_bytes_max)
    replies: list[ScanReply] = []
    for span, rows_max, reverse in ((request.span, request.rows_max, request.reverse), *request.more):
        if rows_max < 1 or span.start >= span.end:
            raise KvError(InvalidRequest(f"a scan of {rows_max} rows in {span.start.hex()} to {span.end.hex()}"))
        is_past = replica.require_authority(span.start, span.end, ts if request.any_replica else None) is not LEASE
        if is_past and not replies:
            replica.context.follower_reads += 1
        reply, size = scan_span(
            replica,
            span,
            request.attempt,
            view,
            min(rows_max, rows_left),
            bytes_left,
            reverse,
            request.only_keys,
            request.wanted,
            is_past=is_past,
        )
        if size > bytes_left and replies:
            break
        replies.append(reply)
        rows_left, bytes_left = rows_left - len(reply.keys), bytes_left - size
        # If these scans have shown that the disk is slow, the request for the others waits in threads.
        if rows_left <= 0 or bytes_left <= 0 or disk.is_slow != was_slow:
            break
    return replies[0] if len(replies) == 1 else msgspec.structs.replace(replies[0], more=tuple(replies[1:]))


def scan_span(
    replica: Replica,
    span: Span,
    attempt: AttemptId | None,
    view: View,
    rows_max: int,
    bytes_max: int,
    reverse: bool,
    only_keys: bool,
    wanted: WantedColumns = None,
    *,
    is_past: bool = False,
) -> tuple[ScanReply, int]:
    """Read the first rows of a span that the replica serves, and record the part that was read.  Return them and the bytes of their values.

    is_past: its authority is RESOLVED, so it needs neither latches nor a record.  Raises Blocked, IntentConflict, KvError.
    """
    machine, ts = replica.machine, view.ts
    if ts < machine.state.threshold:
        raise KvError(BelowThreshold(machine.state.threshold))
    if not is_past and (latch := replica.latches.blocking_span(span, ts)) is not None:
        raise Blocked(latch)
    rows: CachedRows | RowsWithIntents = replica.rows
    try:
        if machine.provisional.blocks:
            if not is_past:
                machine.provisional.check_span_read(span, view)
            if seen := intents_seen_by(replica, view, span):
                rows = RowsWithIntents(replica.context.blocks, seen, replica.context.dead_spans)
        keys, values, size, is_over = rows.first_rows(span, view, reverse, rows_max, bytes_max, only_keys)
    except IntentsFoundError as error:
        raise IntentConflict(error.intents, ts, is_write=False, is_read=True, sees_blocks=True) from None
    if machine.state.large_indexes and not only_keys:
        keys, values, size, is_over = expand_first(replica.context.engine, (keys, values, size, is_over), wanted, bytes_max)
    done, resume = (span, None) if is_over else cut_after(span, keys[-1], reverse)
    if not is_past:
        replica.cache.note_span(done, ts, attempt)
    replica.read_bytes += size
    return ScanReply(ts, keys, values, resume), size


# ---- Writes ----


def require_unlocked(replica: Replica, attempt: AttemptId, keys: Sequence[bytes], values: Iterable[bytes | None]) -> None:
    """Raise LockConflict if a write would overtake the holder of a lock (rule 41).  Later locked reads wait for the write's latch."""
    if locked := replica.locks.locked_keys(attempt, keys, values):
        raise LockConflict(locked[0])
