"""Evaluates reads without a timestamp: they return the newest rows, and the timestamps between which these hold (rule 62).

Each function runs without a wait, and returns None if the read needs a timestamp.  `read_latches` is None under a read lease, whose
read latches stand at the other replicas.

Invariants:
- The keys of a reply have no undecided intent, no latched write, and no version above its `ts`.
- Its `valid_to` was issued before the read, and every later write of these keys lies above all timestamps issued until then.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from dsdb.kv.requests import ReadReply, ReadRequest, ScanReply, ScanRequest
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.rows import cut_after
from dsdb.storage.encoding.references import whole_bytes
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import NONE_PASSABLE, IntentsFoundError, View
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.replica.replica import Replica

with deferrable_imports():
    from dsdb.storage import large_values

ROWS_MAX, BYTES_MAX = 256, 256 * 1024
"""Of a scan, and bytes of any reply.  Beyond them, the search for newer versions costs more than a timestamp."""
SCANS_MAX = 3
"""Times that a scan begins again above a newer version."""


def serve(replica: Replica, request: ReadRequest | ScanRequest, read_latches: ReadLatches) -> ReadReply | ScanReply | None:
    """Answer a request at the leaseholder.  Raises KvError."""
    if isinstance(request, ReadRequest):
        replica.require_authority(min(request.keys), max(request.keys) + b"\x00")
        return read(replica, request.keys, request.known_ts, read_latches, request.wanted)
    replies, rows = list[ScanReply](), 0
    for span, rows_max, reverse in ((request.span, request.rows_max, request.reverse), *request.more):
        replica.require_authority(*span)
        if rows > ROWS_MAX:
            return None
        if (reply := scan(replica, span, request.known_ts, rows_max, reverse, request.only_keys, read_latches, request.wanted)) is None:
            return None
        replies.append(reply)
        rows += len(reply.keys) + 1
    if len(replies) == 1:
        return replies[0]
    ts, valid_to = max([reply.ts for reply in replies]), max([reply.valid_to for reply in replies])
    return replace(replies[0], ts=ts, valid_to=valid_to, more=tuple(replies[1:]))


def read(
    replica: Replica, keys: Sequence[bytes], known_ts: Timestamp, read_latches: ReadLatches | None, wanted: WantedColumns = None
) -> ReadReply | None:
    """Read keys that the replica serves.  known_ts: any issued timestamp."""
    machine = replica.machine
    values: list[bytes | None] = []
    if machine.provisional.blocks and _has_block_intent(replica, Span(min(keys), key_after(max(keys)))):
        return None
    # Garbage collection may have removed a deletion up to its threshold.
    ts = max(known_ts, machine.state.threshold)
    for state in replica.rows.newest(keys, ts):
        if (intent := state.intent) is None:
            values.append(state.value)
            ts = max(ts, state.ts)
        elif not intent.sequence and intent.ts <= (commit_ts := replica.committed.get(intent.attempt_id, MIN_TIMESTAMP)):
            values.append(intent.value)
            ts = max(ts, commit_ts)
        else:
            return None
    size = sum(map(len, filter(None, values)))
    if machine.state.large_indexes:
        if (size := _whole_bytes(values, wanted)) > BYTES_MAX:
            return None
        values = large_values.expand_rows(replica.context.engine, values, wanted)
    if read_latches is not None:
        if size > BYTES_MAX or not read_latches.add(replica, keys, ()):
            return None
        replica.read_bytes += size
    return ReadReply(ts, tuple(values), None, max(ts, replica.context.timestamps.latest))


def scan(
    replica: Replica,
    span: Span,
    known_ts: Timestamp,
    rows_max: int,
    reverse: bool,
    only_keys: bool,
    read_latches: ReadLatches | None,
    wanted: WantedColumns = None,
) -> ScanReply | None:
    """Read the first rows of a span that the replica serves.  known_ts: any issued timestamp."""
    if replica.machine.provisional.blocks and _has_block_intent(replica, span):
        return None
    ts, latest, rows = max(known_ts, replica.machine.state.threshold), replica.context.timestamps.latest, replica.rows
    for _ in range(SCANS_MAX):
        view = View(ts, None, NONE_PASSABLE, replica.committed)
        try:
            keys, values, size, is_over = rows.first_rows(span, view, reverse, min(rows_max, ROWS_MAX), BYTES_MAX, only_keys)
            if not is_over and len(keys) < rows_max:
                return None
            done, resume = (span, None) if is_over else cut_after(span, keys[-1], reverse)
            change = rows.changed(done, ts, replace(view, ts=MAX_TIMESTAMP))
        except IntentsFoundError:
            return None
        if change is None:
            if replica.machine.state.large_indexes and not only_keys:
                if (size := _whole_bytes(values, wanted)) > BYTES_MAX:
                    return None
                values = tuple(large_values.expand_rows(replica.context.engine, values, wanted))
            if read_latches is not None:
                if not read_latches.add(replica, (), (done,)):
                    return None
                replica.read_bytes += size
            return ScanReply(ts, keys, values, resume, (), None, max(ts, latest))
        ts = max(change[1], latest)
    return None


def _whole_bytes(rows: Sequence[bytes | None], wanted: WantedColumns) -> int:
    return sum([whole_bytes(row, wanted) for row in rows if row])


def _has_block_intent(replica: Replica, span: Span) -> bool:
    try:
        replica.machine.provisional.check_span_read(span, View(MAX_TIMESTAMP))
    except IntentsFoundError:
        return True
    return False
