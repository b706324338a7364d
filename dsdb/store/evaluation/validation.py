"""Validates the conditions of a read set in one range, up to a timestamp.  Every refresh, commit and checked write comes here.

    unchanged since low    no version lies in (low, ts]                        rules 7, 36 and 37
    filtered               the same search, which returns the changed rows     rule 61
    present                a read at ts finds a row                            rule 38
    equal                  a read at ts finds rows with the same digest        rule 65

Invariants:
- A validation is a read at its timestamp (rules 3 and 4): it waits for evaluated writes, stops at foreign intents, and is recorded.
- No write at or below the timestamp can follow a search.  `refresh` records its spans in the same step; the caller of `search_snapshot`
  has recorded or latched them; a written key gets a version or an intent.

Not here: a key that must be absent, which is a condition of its write; the gateway's side (`dsdb.txn.isolation.read_set`).
"""

import sys
from collections.abc import Container, Generator, Mapping, Sequence
from typing import TypeAlias

from dsdb.kv.errors import BelowThreshold, Conflict, KvError, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import CommitPart, ReadDigests, digest_of, scan_digest
from dsdb.storage.keys import Span, point_span
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import View
from dsdb.storage.wanted_columns import NO_LARGE_VALUES
from dsdb.store.evaluation.changed_rows import RefreshedRows
from dsdb.store.evaluation.evaluate import REPLY_BYTES_MAX, check_span_read, read_keys, scan_span
from dsdb.store.evaluation.locked_reads import read_newest
from dsdb.store.evaluation.obstacles import IntentConflict, LockConflict
from dsdb.store.replica.replica import Replica

SLICE_SPANS = 64
"""Short spans that are searched without a pause: some milliseconds."""
FEW_SPANS = 4
"""For more, the lease and the latches are checked once."""

Unchanged: TypeAlias = tuple[Span, Timestamp]
"""A span, and the low above which it must have no version."""


def validate(
    replica: Replica,
    part: CommitPart,
    attempt: AttemptId,
    ts: Timestamp,
    written: Mapping[bytes, Timestamp],
    steps_max: int = sys.maxsize,
    searched_to: Timestamp = MIN_TIMESTAMP,
) -> int:
    """Validate the conditions that a commit carries to a range whose lease it has checked.  The rest is as in `refresh`.

    written: for each key that the commit has latched, a timestamp at or above its newest version.
    """
    if part.digests is not None:
        # Locks come first, because a recorded read would bump their holders.
        _require_free(replica, part.digests, written, attempt, ts)
        _require_equal(replica, part.digests, attempt, ts)
    # Most keys are written too, and then need neither a search nor a record.
    threshold = replica.machine.state.threshold
    unchanged = [(point_span(key), low) for key, low in part.unchanged if (written.get(key, ts) > low or low < threshold) and low < ts]
    if part.spans:
        unchanged += [(span, low) for span, low in part.spans if low < ts]
    steps = refresh(replica, unchanged, attempt, ts, steps_max, searched_to) if unchanged else 0
    if part.present and (keys := [key for key, low in part.present if low < ts]):
        replica.require_keys(min(keys), max(keys))
        if None in (values := read_keys(replica, keys, ts, attempt, None)):
            raise KvError(Conflict(keys[values.index(None)], ts))
    return steps


# ---- Unchanged ----


def refresh(
    replica: Replica,
    unchanged: Sequence[Unchanged],
    attempt: AttemptId,
    ts: Timestamp,
    steps_max: int = sys.maxsize,
    searched_to: Timestamp = MIN_TIMESTAMP,
) -> int:
    """Search spans for changes without a pause, and record them as read at `ts`.  Return the steps of the search; single keys take none.

    searched_to: the caller has searched them up to there, under latches that it still holds.
    Raises Blocked, IntentConflict, KvError: Conflict for a change, Unavailable after `steps_max`.
    """
    for span, low in _together(replica, unchanged, ts) if len(unchanged) > FEW_SPANS else unchanged:
        check_span_read(replica, span, ts)
        _require_history(replica, low)
    rows, view = replica.rows, View(ts, attempt, replica.passable, replica.committed)
    steps, met = 0, list[tuple[bytes, Intent]]()
    for span, low in replica.spans_in_doubt(unchanged) if ts > searched_to else ():
        try:
            replica.machine.provisional.check_refresh(span, ts, attempt, replica.passable)
            is_long = span.end != span.start + b"\x00"
            for change in rows.changes(span, low, view) if is_long else (rows.changed(span, low, view),):
                if change is not None:
                    raise KvError(Conflict(*change))
                if (steps := steps + is_long) > steps_max:
                    raise KvError(Unavailable("the spans of a commit are too long for one step"))
        except IntentsFoundError as error:
            met += error.intents  # a change in a later span would save the wait for them
    if met:
        raise IntentConflict(met, ts, is_write=False)
    replica.cache.note_spans([span for span, _ in unchanged], ts, attempt)
    return steps


def _together(replica: Replica, unchanged: Sequence[Unchanged], ts: Timestamp) -> Sequence[Unchanged]:
    """Return one span around all, with the least low, unless a read of that would have to wait."""
    spans, lows = zip(*unchanged)
    starts, ends = zip(*spans)
    whole = Span(min(starts), max(ends))
    return [(whole, min(lows))] if replica.latches.blocking_span(whole, ts) is None else unchanged


def record(replica: Replica, unchanged: Sequence[Unchanged], attempt: AttemptId, ts: Timestamp) -> None:
    """Record spans as read at `ts`, before `search_snapshot` searches them.  Raises Blocked, KvError."""
    refresh(replica, unchanged, attempt, ts, searched_to=ts)


def search_snapshot(
    replica: Replica, rest: list[Unchanged], attempt: AttemptId, ts: Timestamp, changed: RefreshedRows | None = None
) -> Generator[bool]:
    """Search spans for changes in an engine snapshot, and remove each from `rest` when it is done.  The caller must close the iterator.

    The caller may pause at each yield, and should at True.  changed: collects the changed rows, in place of a conflict.
    Raises IntentConflict, KvError.
    """
    view = View(ts, attempt, dict(replica.passable), dict(replica.committed))
    try:
        # Before the first pause: no latch keeps a block intent from being resolved, and the snapshot would lack its rows.
        for span, _ in rest if replica.machine.provisional else ():
            replica.machine.provisional.check_refresh(span, ts, attempt, replica.passable)
        with replica.context.snapshot() as snapshot:
            rows, blocks = replica.rows_of(snapshot), replica.context.blocks_of(snapshot)
            for number in range(1, len(rest) + 1):
                for step, change in enumerate(rows.changes(*rest[0], view) if changed is None else changed.search(blocks, *rest[0], view)):
                    if change is not None:
                        raise KvError(Conflict(*change))
                    yield step > 0
                del rest[0]
                if number % SLICE_SPANS == 0:
                    yield True
    except IntentsFoundError as error:
        raise IntentConflict(error.intents, ts, is_write=False, is_read=True) from None


def require_unchanged(replica: Replica, key: bytes, newest: Timestamp, low: Timestamp) -> None:
    """Validate a key under the latch that writes its intent, by the timestamp of its newest version.  Raises KvError."""
    _require_history(replica, low)
    if newest > low:
        raise KvError(Conflict(key, newest))


def _require_history(replica: Replica, low: Timestamp) -> None:
    """Raise KvError if garbage collection may have removed a deletion above `low` (rule 31)."""
    if low < (threshold := replica.machine.state.threshold):
        raise KvError(BelowThreshold(threshold))


# ---- Speculative reads ----


def _require_free(replica: Replica, digests: ReadDigests, written: Container[bytes], attempt: AttemptId, ts: Timestamp) -> None:
    """Check that the attempt would get the locks that it has skipped, without a wait."""
    for key, mode in digests.locks:
        if not replica.locks.is_free_for(attempt, (key,), mode):
            raise LockConflict(key)
        if key not in written:
            # The intents of a large transaction stand for its locks.
            replica.require_keys(key, key)
            read_newest(replica, (key,), ts, attempt, mode is LockMode.KEY_SHARE, at_ts=False)


def _require_equal(replica: Replica, digests: ReadDigests, attempt: AttemptId, ts: Timestamp) -> None:
    """Read keys and spans, and compare their values.  So it does not matter where the gateway had these from."""
    if keys := digests.keys:
        replica.require_keys(keys[0], keys[-1])
        if digest_of(read_keys(replica, keys, ts, attempt, None)) != digests.digest:
            raise KvError(Conflict(keys[0], ts))
    for scan in digests.scans:
        replica.require_authority(*scan.span)
        view = View(ts, attempt, replica.passable, replica.committed)
        reply, _ = scan_span(replica, scan.span, attempt, view, scan.rows + 1, REPLY_BYTES_MAX, False, scan.only_keys, NO_LARGE_VALUES)
        if reply.resume is not None or scan_digest(scan.span, list(zip(reply.keys, reply.values)), scan.only_keys) != scan:
            raise KvError(Conflict(scan.span.start, ts))
