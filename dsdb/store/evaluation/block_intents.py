"""Evaluates the writing of exclusive block intents (rule 33): under a latch over the span, at a timestamp above every read of it.

Each function runs without a wait, as in `intents`.

Invariants:
- A block intent is written only where no version, tombstone, block or intent lies, not even one of its own transaction.
"""

from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.intent_requests import LayBlockReply, LayBlockRequest
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.provisional import decode_provisional
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, after
from dsdb.storage.versions import SUFFIXES_END
from dsdb.store.replica.replica import Replica
from dsdb.store.state.commands import LayBlockCommand

with deferrable_imports():
    from dsdb.store.evaluation.written_values import payloads_of_block

BLOCK_BYTES_MAX = 16 << 20
"""Limit for the chunks of a block: the size of a log entry, and half of what may be in flight to a quorum."""


def check_request(request: LayBlockRequest) -> BlockEntry:
    """Return the entry of a block to write.  Raises InvalidRequest if it is damaged or too large."""
    try:
        entry = decode_provisional(request.last_key, request.entry, request.chunks)
    except CorruptionError as error:
        raise KvError(InvalidRequest(str(error))) from error
    if entry.first_key != request.first_key or entry.stored_bytes > BLOCK_BYTES_MAX:
        raise KvError(InvalidRequest(f"a block of {entry.stored_bytes} bytes from {entry.first_key.hex()} on cannot be laid"))
    return entry


def span_of(request: LayBlockRequest) -> Span:
    """Return the span that a block intent covers."""
    return Span(request.first_key, key_after(request.last_key))


def evaluate(replica: Replica, request: LayBlockRequest) -> LayBlockCommand | LayBlockReply:
    """Write a block intent, if its span is empty and others have locked nothing there.  Raises KvError."""
    replica.require_writable(request.first_key, request.last_key)
    meta, ts, span = request.meta, request.ts, span_of(request)
    standing = replica.machine.provisional.find(request.last_key, meta.attempt, request.sequence)
    if standing is not None:
        # The request was sent twice.
        return LayBlockReply(standing.ts)
    if not _is_empty_span(replica, span, request.last_key) or replica.locks.has_others_in(meta.attempt, span):
        return LayBlockReply(None)
    return command_of(replica, request, replica.cache.bound_of_span(span, ts, meta.attempt))


def command_of(replica: Replica, request: LayBlockRequest, bound: Timestamp, actions: bytes = b"") -> LayBlockCommand:
    """Return the command that writes a block above a timestamp; at the requested one if that is 0.  Raises KvError."""
    meta, ts, threshold = request.meta, request.ts, replica.machine.state.threshold
    bound = max(threshold if ts <= threshold else MIN_TIMESTAMP, bound)
    large = payloads_of_block(replica, request, actions)
    return LayBlockCommand(
        generation=replica.descriptor.generation,
        lease_term=replica.lease_term,
        meta=meta,
        # The oracle never issued this timestamp.  An intent may have it, because the commit timestamp is issued later, and lies above.
        ts=after(bound) if bound else ts,
        sequence=request.sequence,
        first_key=request.first_key,
        last_key=request.last_key,
        entry=request.entry,
        chunks=request.chunks,
        closed=replica.newly_closed(),
        large=large,
    )


def _is_empty_span(replica: Replica, span: Span, last_key: bytes) -> bool:
    context = replica.context
    if replica.machine.provisional.overlapping(span) or context.engine.first(Family.DELTA, span.start, last_key + SUFFIXES_END) is not None:
        return False
    if not replica.has_blocks:
        return True
    # An existing block may surround the span without having rows in it.  A new block must not lie inside of it.
    entry = context.blocks.entry_at(span.start)
    return entry is None or entry.first_key > last_key
