"""Builds columnar blocks, and writes and commits them as block intents, request by request."""

from collections.abc import Awaitable, Sequence
from typing import Any

import pyarrow as pa
import pytest

from dsdb.kv.errors import KvError
from dsdb.kv.intent_requests import LayBlockReply, LayBlockRequest, LayChangesRequest, TxnMeta
from dsdb.storage.columnar.blocks.provisional import RowAction, encode_rows
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, codec_for
from dsdb.storage.timestamp import Timestamp
from tests.store.transactions.flush_requests import begin, commit
from tests.store.txn_desk import LEFT, TxnDesk

LAYOUT = RowLayout(layout_id=7, columns=(LayoutColumn(column_id=1, kind=Kind.INT, width=8),))
KEYS = (b"\x10b", b"\x10d", b"\x10f")
FIRST, LAST = KEYS[0], KEYS[-1]
BETWEEN, BELOW, ABOVE = b"\x10c", b"\x10a", b"\x10g"


def value(number: int) -> bytes:
    return codec_for(LAYOUT).encode([number])


def block_of(keys: Sequence[bytes]) -> tuple[bytes, tuple[bytes, ...]]:
    return encode_rows(keys, LAYOUT, [pa.array(range(len(keys)), pa.int64())])


async def lay_block(desk: TxnDesk, meta: TxnMeta, ts: Timestamp, keys: Sequence[bytes] = KEYS, sequence: int = 1) -> Timestamp | None:
    entry, chunks = block_of(keys)
    reply = await desk.call(keys[0], lambda range_id: LayBlockRequest(range_id, meta, ts, sequence, keys[0], keys[-1], entry, chunks))
    assert isinstance(reply, LayBlockReply)
    return reply.ts


async def laid(desk: TxnDesk) -> tuple[TxnMeta, Timestamp]:
    meta = desk.meta()
    await begin(desk, meta)
    ts = await lay_block(desk, meta, desk.now())
    assert ts is not None
    return meta, ts


def engine_of(desk: TxnDesk, store_id: int = 1):  # type: ignore[no-untyped-def]  # of the memory engine
    return desk.cluster.engines[desk.cluster.ids[store_id - 1]]


def open_blocks(desk: TxnDesk, store_id: int = 1) -> int:
    return len(desk.cluster.store(store_id)._replicas[LEFT].machine.provisional)


def changes(meta: TxnMeta, ts: Timestamp, keys: Sequence[bytes], sequence: int = 1) -> LayChangesRequest:
    """Return a request that puts rows, unless they have changed since `ts`."""
    block = LayBlockRequest(LEFT, meta, ts, sequence, keys[0], keys[-1], *block_of(keys))
    return LayChangesRequest(LEFT, block, bytes([RowAction.PUT]) * len(keys), 0, is_checked=True)


async def committed(desk: TxnDesk, keys: Sequence[bytes]) -> tuple[TxnMeta, Timestamp]:
    """Commit a block intent, and leave it unresolved."""
    meta = desk.meta()
    await begin(desk, meta)
    await (await desk.store()).serve(changes(meta, desk.now(), keys))
    await commit(desk, meta, ts := desk.now())
    return meta, ts


async def refused(request: Awaitable[Any], reason: type) -> None:
    with pytest.raises(KvError) as raised:
        await request
    assert type(raised.value.detail) is reason
