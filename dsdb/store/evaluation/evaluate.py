"""Evaluates reads, refreshes and commits of one range at its leaseholder.  Rule numbers refer to docs/internals/rules.md.

Each function runs without a wait, so it is atomic for all other tasks of the store.  It returns a reply or a command to propose, or it asks
to be called again: with a fresh timestamp (BumpReply), after a latch (`Blocked`), or after foreign intents are cleared (`IntentConflict`).

Not here: commits over many ranges (`dsdb.store.evaluation.intents`).

Invariants:
- A read is in the timestamp cache before any other request is evaluated (rule 4).
- A commit is evaluated once, under its latches, and everything that decides it is read at one moment (rule 8).  A large commit looks up the
  versions of its keys and of the spans it read beforehand (`CommitLookup`).  No other transaction can change them while the latches and the
  lease are held.
- The replica holds the lease when it evaluates a reply.
"""

import sys
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate, repeat
from operator import attrgetter, itemgetter

import msgspec

from dsdb.kv.errors import (
    BelowThreshold,
    Conflict,
    DeadlinePassed,
    Gone,
    InvalidRequest,
    KeyExists,
    KvError,
    Refused,
    Unavailable,
)
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import TxnMeta
from dsdb.kv.requests import (
    BumpReply,
    CommitReply,
    CommitRequest,
    ReadReply,
    ReadRequest,
    ScanReply,
    ScanRequest,
    Write,
    key_of,
    value_of,
)
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import IntentRows
from dsdb.storage.columnar.rows import CachedRows, FoldedRows, Rows, cut_after, expand_first
from dsdb.storage.columnar.scans.with_intents import WithIntents
from dsdb.storage.encoding.references import MARK, mark_of_row
from dsdb.storage.keys import Span, key_after
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import COUNTER_BITS, MIN_TIMESTAMP, Timestamp, before
from dsdb.storage.versions import View
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.store.evaluation.obstacles import Blocked, IntentConflict, LockConflict
from dsdb.store.replica.replica import Authority, Replica
from dsdb.store.state.commands import CommitCommand

with deferrable_imports():
    from dsdb.storage import large_values
    from dsdb.store.evaluation.written_values import checked_rows

REPLY_BYTES_MAX = 16 * 1024 * 1024
"""Bytes of values in the reply to a read by key.  A frame between nodes has at most four times as many."""
EXPANDED_BYTES_MAX = 4 << 20
"""The same in a range with large values, which are read and decompressed without a pause."""
SLICE_WRITES = 512
"""Most writes of a commit that is evaluated without a pause."""
SLICE_KEYS = 128
"""Keys of a larger commit whose newest versions are looked up without a pause: 1 ms, and 3 ms or more if they are in columnar blocks."""

_ts_of, _intent_of, _must_be_absent = attrgetter("ts"), attrgetter("intent"), attrgetter("must_be_absent")


class CommitLookup(msgspec.Struct, frozen=True, gc=False):
    """Versions that a large commit looked up under its latches.  Valid while it holds them and the lease does not change."""

    lease_term: int
    has_versions: bool = False
    """`newest_ts` and `existing` cover all keys of the commit."""
    newest_ts: Timestamp = MIN_TIMESTAMP
    """Timestamp of the newest version of any key."""
    existing: bytes | None = None
    """The first key that exists and must be absent."""
    unchanged_to: Timestamp = MIN_TIMESTAMP
    """Up to this timestamp, the spans that the commit read in this range are unchanged, and no foreign intent can change them."""


# ---- Reads ----


def read(replica: Replica, request: ReadRequest, ts: Timestamp) -> ReadReply:
    """Answer a request for keys at `ts`.  Raises Blocked, IntentConflict, KvError."""
    if not (keys := request.keys):
        replica.require_lease()
    else:
        is_historical = request.any_replica and not request.is_large
        authority = replica.require_authority(min(keys), max(keys) + b"\x00", ts if is_historical else None)
        if is_historical and authority is Authority.RESOLVED:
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
    if authority is Authority.LEASE and (latch := replica.latches.blocking_span(span, ts)) is not None:
        raise Blocked(latch)
    return authority


def scan(replica: Replica, request: ScanRequest, ts: Timestamp) -> ScanReply:
    """Answer a request for the rows of spans at `ts`, up to its limits.  Raises Blocked, IntentConflict, KvError."""
    config = replica.context.config
    view = View(ts, request.attempt, replica.passable, replica.committed, request.sequence)
    rows_left, bytes_left = config.scan_rows_max, min(max(request.bytes_max, 1), config.scan_read_bytes_max)
    replies: list[ScanReply] = []
    for span, rows_max, reverse in ((request.span, request.rows_max, request.reverse), *request.more):
        if rows_max < 1 or span.start >= span.end:
            raise KvError(InvalidRequest(f"a scan of {rows_max} rows in {span.start.hex()} to {span.end.hex()}"))
        is_past = replica.require_authority(span.start, span.end, ts if request.any_replica else None) is Authority.RESOLVED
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
        if rows_left <= 0 or bytes_left <= 0:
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
    rows: CachedRows | FoldedRows = replica.rows
    try:
        if machine.provisional.blocks:
            if not is_past:
                machine.provisional.check_span_read(span, view)
            rows = rows_seen_by(replica, view, span)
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


# ---- Commits ----


def check_commit(request: CommitRequest) -> tuple[tuple[bytes, ...], tuple[Write, ...]]:
    """Return the keys and writes of a commit in key order.  Raises InvalidRequest."""
    writes = request.writes
    if len(writes) > 1:
        writes = tuple(sorted(writes, key=key_of))
    keys = tuple(map(key_of, writes))
    if not keys or len(set(keys)) != len(keys):
        raise KvError(InvalidRequest("a commit needs writes, and one of each key"))
    if request.ts is None and request.has_other_reads:
        raise KvError(InvalidRequest("a commit with reads in other ranges must say at which timestamp they hold"))
    return keys, writes


def recorded_outcome(replica: Replica, request: CommitRequest | TxnMeta) -> CommitReply | None:
    """Return the recorded outcome of the attempt (rule 8a), or None.  Raises Refused, Gone (rule 8b)."""
    machine = replica.machine
    outcome = machine.outcomes.get(request.attempt)
    if outcome is not None:
        if outcome.ts is None:
            raise KvError(Refused())
        return CommitReply(outcome.ts)
    if request.first_ts <= machine.state.floor:
        raise KvError(Gone())
    return None


def look_up(replica: Replica, keys: Sequence[bytes], writes: Sequence[Write], lookup: CommitLookup) -> CommitLookup:
    """Add the newest versions of more keys to the lookup of a large commit, under its latches.  Raises IntentConflict, KvError."""
    require_current(replica, lookup)
    newest_ts, existing = lookup.newest_ts, lookup.existing
    met = replica.machine.provisional.foreign_at(keys, None)
    for write, state in zip(writes, replica.rows.key_states(keys)):
        if state.intent is not None:
            met.append((write.key, state.intent))
        if state.ts > newest_ts:
            newest_ts = state.ts
        if state.is_there and write.must_be_absent and existing is None:
            existing = write.key
    if met:
        raise IntentConflict(met, newest_ts, is_write=True)
    return CommitLookup(lookup.lease_term, has_versions=True, newest_ts=newest_ts, existing=existing, unchanged_to=lookup.unchanged_to)


def spans_to_refresh(request: CommitRequest) -> list[Span]:
    """Return the spans whose refresh may take long; single keys do not."""
    if request.read_ts is None or (request.ts is not None and request.ts <= request.read_ts):
        return []
    return [span for span in request.reads if span.end != span.start + b"\x00"]


def require_current(replica: Replica, lookup: CommitLookup) -> None:
    """Raise KvError if the lease has changed since the lookup."""
    replica.require_lease()
    if replica.lease_term != lookup.lease_term:
        # Even if this replica has the lease again, another leaseholder may have written the keys in between.
        raise KvError(replica.lease_error())


def evaluate_commit(
    replica: Replica,
    request: CommitRequest,
    keys: Sequence[bytes],
    writes: Sequence[Write],
    ts: Timestamp,
    lookup: CommitLookup | None = None,
) -> CommitCommand | CommitReply | BumpReply:
    """Evaluate a commit at `ts`, under its latches.  Returns a BumpReply if `ts` is too low.  Raises IntentConflict, KvError."""
    replica.require_writable()
    replica.require_keys(keys[0], keys[-1])
    recorded = recorded_outcome(replica, request)
    if recorded is not None:
        return recorded
    attempt = request.attempt
    cache = replica.cache
    if lookup is not None:
        require_current(replica, lookup)
    if lookup is None or not lookup.has_versions:
        bound, newest, existing = bound_of_writes(replica, keys, writes, ts, attempt, request.read_ts or ts)
    else:
        bound = cache.bound(keys, ts, attempt)
        if lookup.newest_ts >= ts:
            bound = max(bound, lookup.newest_ts)
        newest, existing = dict.fromkeys(keys, lookup.newest_ts), lookup.existing
    least = max(cache.low, replica.machine.state.threshold)
    if bound or ts <= least:
        return BumpReply(max(bound, least))
    if request.reads and (low := request.read_ts) is not None and ts > low:
        # Rule 8d.  Most reads are of written keys.  Their newest versions have just been looked up, and the new ones keep writers above.
        spans = [span for span in request.reads if newest.get(span.start, ts) > low or span.end != span.start + b"\x00"]
        searched = () if lookup is not None and ts <= lookup.unchanged_to else spans
        _refresh(replica, spans, low, ts, attempt, searched=zip(searched, repeat(low)))
    if existing is not None:
        note_refused(replica, keys, ts)
        raise KvError(KeyExists(existing))
    if request.deadline is not None and ts >= request.deadline:
        raise KvError(DeadlinePassed(ts))
    values = tuple(map(value_of, writes))
    require_unlocked(replica, attempt, keys, values)
    if MARK in map(mark_of_row, filter(None, values)):
        values = checked_rows(replica, keys, values, ts)
    if request.last_locked:
        replica.require_keys(request.last_locked, request.last_locked)
    state = replica.machine.state
    return CommitCommand(
        generation=state.descriptor.generation,
        lease_term=replica.lease_term,
        floor=next_floor(replica, ts),
        attempt=attempt,
        first_ts=request.first_ts,
        ts=ts,
        keys=tuple(keys),
        values=values,
        closed=replica.newly_closed(),
    )


def note_refused(replica: Replica, keys: Sequence[bytes], ts: Timestamp) -> None:
    """Record the written keys of a commit that fails with KeyExists as read.

    The error tells the client that a key exists at this timestamp.  Its reads of the others must hold there too, without new versions.
    """
    replica.cache.note_keys(keys, ts, None)


def require_unlocked(replica: Replica, attempt: AttemptId, keys: Sequence[bytes], values: Iterable[bytes | None]) -> None:
    """Raise LockConflict if a write would overtake the holder of a lock (rule 41).  Later locked reads wait for the write's latch."""
    if locked := replica.locks.locked_keys(attempt, keys, values):
        raise LockConflict(locked[0])


def bound_of_writes(
    replica: Replica, keys: Sequence[bytes], writes: Sequence[Write], ts: Timestamp, attempt: AttemptId, low: Timestamp
) -> tuple[Timestamp, dict[bytes, Timestamp], bytes | None]:
    """Return a lower bound for the writes (0 if `ts` is high enough), the timestamp of each key's newest version, and the first key that
    exists and must be absent.  Raises IntentConflict.

    low: the oldest read that the caller compares with these timestamps.  A timestamp at or below `low` may be returned as 0.
    """
    absent = set(map(key_of, filter(_must_be_absent, writes)))
    states = dict(zip(keys, replica.rows.key_states(keys, min(low, before(ts)), absent)))
    met = replica.machine.provisional.foreign_at(keys, None)
    for key, intent in filter(itemgetter(1), zip(keys, list(map(_intent_of, states.values())))):
        if (resolved := replica.state_after_cleanup(key, intent)) is None:
            met.append((key, intent))
        else:
            states[key] = resolved
    if met:
        raise IntentConflict(met, ts, is_write=True)
    newest = dict(zip(keys, map(_ts_of, states.values())))
    existing = min([key for key in absent if states[key].is_there], default=None) if absent else None
    bound, newest_ts = replica.cache.bound(keys, ts, attempt), max(newest.values())
    return max(bound, newest_ts) if newest_ts >= ts else bound, newest, existing


def _refresh(
    replica: Replica,
    spans: Sequence[Span],
    low: Timestamp,
    high: Timestamp,
    attempt: AttemptId,
    *,
    searched: Iterable[tuple[Span, Timestamp]],
) -> None:
    """Record spans as read at `high`, unless one of `searched` has changed since its timestamp, which is `low` or later.

    The caller knows that the others have not.
    """
    threshold = replica.machine.state.threshold
    if low < threshold:
        # Garbage collection may have removed a deletion in (low, high].
        raise KvError(BelowThreshold(threshold))
    for span in spans:
        replica.require_authority(*span)
    view = View(high, attempt, replica.passable, replica.committed)
    met: list[tuple[bytes, Intent]] = []
    for span, since in searched:
        try:
            replica.machine.provisional.check_refresh(span, high, attempt, replica.passable)
            found = replica.rows.changed(span, since, view)
        except IntentsFoundError as error:
            met += error.intents
            continue
        if found is not None:
            raise KvError(Conflict(*found))
    if met:
        raise IntentConflict(met, high, is_write=False)
    for span in spans:
        replica.cache.note_span(span, high, attempt)


def next_floor(replica: Replica, ts: Timestamp) -> Timestamp:
    """Return the floor for a command at `ts`: the current one, or a higher one from time to time (rule 11)."""
    config = replica.context.config
    machine = replica.machine
    floor = machine.state.floor
    keep = config.outcome_keep_ms << COUNTER_BITS
    if len(machine.outcomes) > config.outcomes_max and ts > floor:
        # Drop the older half of the time span that the outcomes cover.
        oldest = max(floor, machine.oldest_first_ts())
        return Timestamp(max(floor, oldest + (ts - oldest) // 2)) if ts > oldest else floor
    wanted = ts - keep
    if wanted > floor + (config.outcome_floor_step_ms << COUNTER_BITS):
        return Timestamp(wanted)
    return floor
