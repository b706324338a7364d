"""Short forms of the requests of a transaction that flushes intents before its commit."""

from collections.abc import Mapping

from dsdb.kv.intent_requests import (
    BeginTxnRequest,
    PrewriteReply,
    PrewriteRequest,
    RecordReply,
    ResolveSpansRequest,
    RollBackRequest,
    SpansReply,
    StageRequest,
    TxnMeta,
)
from dsdb.kv.requests import BumpReply, ReadRequest
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from tests.store.txn_desk import BORDER, A, TxnDesk, Y

LEFT_SPAN, RIGHT_SPAN = Span(A, BORDER), Span(BORDER, key_after(Y))


async def begin(desk: TxnDesk, meta: TxnMeta, *spans: Span) -> RecordReply:
    reply = await desk.call(meta.anchor, lambda range_id: BeginTxnRequest(range_id, meta, spans or (LEFT_SPAN,)))
    assert isinstance(reply, RecordReply)
    return reply


async def lay(
    desk: TxnDesk,
    meta: TxnMeta,
    ts: Timestamp,
    writes: Mapping[bytes, bytes | None],
    sequence: int = 1,
    *marks: int,
    absent: bool = False,
) -> Timestamp:
    keys = tuple(sorted(writes))
    values = tuple(writes[key] for key in keys)
    flags = b"\x01" * len(keys) if absent else b""
    reply = await desk.call(
        keys[0], lambda range_id: PrewriteRequest(range_id, meta, ts, keys, values, sequence, marks, flags, ts if absent else None)
    )
    assert isinstance(reply, PrewriteReply)
    return reply.ts


async def roll_back(desk: TxnDesk, meta: TxnMeta, to: int, sequence: int, span: Span = LEFT_SPAN) -> Timestamp:
    reply = await desk.call(span.start, lambda range_id: RollBackRequest(range_id, meta, (span,), to, sequence))
    assert isinstance(reply, SpansReply)
    assert not reply.rest
    return reply.ts


async def commit(desk: TxnDesk, meta: TxnMeta, ts: Timestamp, *spans: Span) -> RecordReply | BumpReply:
    reply = await desk.call(meta.anchor, lambda range_id: StageRequest(range_id, meta, ts, (), is_final=True, spans=spans or (LEFT_SPAN,)))
    assert isinstance(reply, RecordReply | BumpReply)
    return reply


async def resolve(desk: TxnDesk, meta: TxnMeta, commit_ts: Timestamp | None, span: Span = LEFT_SPAN) -> None:
    reply = await desk.call(span.start, lambda range_id: ResolveSpansRequest(range_id, meta.attempt, (span,), commit_ts))
    assert isinstance(reply, SpansReply)
    assert not reply.rest


async def own(desk: TxnDesk, meta: TxnMeta, key: bytes, ts: Timestamp) -> bytes | None:
    reply = await desk.call(key, lambda range_id: ReadRequest(range_id, (key,), ts, meta.attempt))
    return reply.values[0]  # type: ignore[no-any-return]  # the desk's replies are of any kind
