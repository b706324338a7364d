"""Evaluates requests of transactions that flush intents before their commit (rules 27 to 29 of docs/internals/rules.md).

    begin       creates the PENDING record, under its latch; `intents.stage` commits it, `intents.push` and `intents.end` abort it
    roll_back   overwrites intents that were rolled back to a savepoint, under latches on their keys

Each function runs without a wait, as in `intents`.

Invariants:
- An intent is never removed before the transaction has an outcome, because a late copy of its prewrite would write it again.
- No PENDING record is created for an attempt that may have been aborted.
"""

from collections.abc import Sequence

from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.intent_requests import RECORD_SPANS_MAX, BeginTxnRequest, PrewriteReply, RecordReply, RollBackRequest, TxnStatus
from dsdb.storage import mvcc
from dsdb.storage.timestamp import MIN_TIMESTAMP
from dsdb.store.replica.replica import Replica
from dsdb.store.state.commands import BeginTxnCommand, PrewriteCommand


def begin(replica: Replica, request: BeginTxnRequest) -> BeginTxnCommand | RecordReply:
    """Create a record as PENDING, or add spans to it (rule 28).  Raises KvError."""
    meta = request.meta
    replica.require_writable(meta.anchor, meta.anchor)
    if len(request.spans) > RECORD_SPANS_MAX:
        raise KvError(InvalidRequest(f"a record names {RECORD_SPANS_MAX} spans at most, not {len(request.spans)}"))
    txn_state = replica.txn_state
    record = replica.machine.records.get(meta.attempt)
    if record is not None:
        if record.status is not TxnStatus.PENDING or record.spans == request.spans:
            return record.reply()
    else:
        outcome = txn_state.outcome(meta.attempt)
        if outcome is not None:
            return outcome
        if meta.first_ts <= txn_state.low:
            return RecordReply(TxnStatus.GONE)
    txn_state.note_heartbeat(meta.attempt, replica.context.clock.now())
    return BeginTxnCommand(replica.descriptor.generation, replica.lease_term, meta, request.spans)


def roll_back(replica: Replica, request: RollBackRequest, keys: Sequence[bytes]) -> PrewriteCommand | PrewriteReply:
    """Overwrite intents that were rolled back (rule 29), with the write before them or with nothing.  Raises KvError.

    The new intents have the highest timestamp of the old ones.  They need no bump, because every read or version that could demand one lies
    below, or has pushed the transaction.
    """
    replica.require_writable(keys[0], keys[-1])
    attempt, to = request.meta.attempt, request.to_sequence
    ts = MIN_TIMESTAMP
    found: list[bytes] = []
    values: list[bytes | None] = []
    older: list[tuple[int, tuple[tuple[int, bytes | None], ...]]] = []
    nothing: list[int] = []
    for key in keys:
        intent = mvcc.get_intent(replica.context.engine, key)
        if intent is None or intent.attempt_id != attempt or not to < intent.sequence < request.sequence:
            continue
        kept = tuple([write for write in intent.older if write[0] <= to])
        if kept:
            older.append((len(found), kept))
        else:
            nothing.append(len(found))
        found.append(key)
        values.append(kept[-1][1] if kept else None)
        ts = max(ts, intent.ts)
    if not found:
        return PrewriteReply(MIN_TIMESTAMP)
    return PrewriteCommand(
        generation=replica.descriptor.generation,
        lease_term=replica.lease_term,
        meta=request.meta,
        ts=ts,
        keys=tuple(found),
        values=tuple(values),
        sequence=request.sequence,
        older=tuple(older),
        nothing=tuple(nothing),
    )
