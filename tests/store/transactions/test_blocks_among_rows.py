"""Block intents among other rows (rule 48), at moments that whole transactions hardly hit."""

from typing import Any

import pytest
import trio

from dsdb.kv.errors import Conflict, Unavailable
from dsdb.kv.intent_requests import LayBlockRequest
from dsdb.kv.lock_requests import LockedReadRequest, LockMode
from dsdb.kv.requests import CommitRequest, ReadRequest, Write
from dsdb.storage.errors import WriteStallError
from dsdb.storage.keys import Span
from dsdb.store.evaluation import validation
from dsdb.store.requests import commits, intent_request_server
from tests.store.transactions.block_requests import BELOW, FIRST, KEYS, LAST, block_of, changes, committed, engine_of, laid, refused, value
from tests.store.transactions.flush_requests import begin, lay, own, resolve
from tests.store.txn_desk import LEFT, TxnDesk, on_two_ranges

MIDDLE = KEYS[1]


@pytest.mark.parametrize("what", ["a block", "a refresh"])
def test_a_block_intent_that_is_resolved_during_a_lookup_is_not_missed(what: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def slow_turn(**_: bool) -> None:
        await trio.sleep(0.5)

    for module in (intent_request_server, commits):
        monkeypatch.setattr(module, "turn", slow_turn)
    monkeypatch.setattr(validation, "SLICE_SPANS", 1)

    async def body(desk: TxnDesk) -> None:
        store, late, read_ts = await desk.store(), desk.meta(), desk.now()
        meta, ts = await committed(desk, (FIRST, MIDDLE))
        reads = (Span(BELOW, BELOW + b"z"), Span(MIDDLE, LAST))
        small = CommitRequest(LEFT, late.attempt, late.first_ts, desk.now(), (Write(LAST, b"v"),), read_ts=read_ts, reads=reads)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(refused, store.serve(changes(late, read_ts, (MIDDLE, LAST)) if what == "a block" else small), Conflict)
            await trio.sleep(0.1)
            await resolve(desk, meta, ts)

    on_two_ranges(body)


def test_its_rows_are_not_read_while_the_engine_refuses_to_move_them(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        store, engine = await desk.store(), engine_of(desk)
        meta, ts = await laid(desk)
        replica, write = store._replicas[LEFT], engine.write

        def write_only_the_log(batch: Any) -> None:
            if not replica.is_written:
                raise WriteStallError("busy")
            write(batch)

        monkeypatch.setattr(engine, "write", write_only_the_log)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lay, desk, meta, ts, {FIRST: b"v"}, 2)
            await trio.sleep(0.1)
            await refused(store.serve(ReadRequest(LEFT, (LAST,), ts, meta.attempt)), Unavailable)
            monkeypatch.undo()
        assert [await own(desk, meta, key, ts) for key in KEYS] == [b"v", value(1), value(2)]

    on_two_ranges(body)


def test_a_key_share_lock_finds_a_row_that_a_committed_block_has_put_where_none_was() -> None:
    async def body(desk: TxnDesk) -> None:
        await committed(desk, KEYS)
        reader, ts = desk.meta(), desk.now()
        reply = await (await desk.store()).serve(LockedReadRequest(LEFT, (MIDDLE,), ts, reader.attempt, ts, mode=LockMode.KEY_SHARE))
        assert reply.values == (value(1),)

    on_two_ranges(body)


def test_a_block_that_the_engine_has_refused_so_far_is_not_taken_for_damage(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        store, engine, meta, ts = await desk.store(), engine_of(desk), desk.meta(), desk.now()
        replica, write = store._replicas[LEFT], engine.write
        await begin(desk, meta)
        # This read bumps the block, so its latch lets the reads of its own transaction pass.
        await store.serve(ReadRequest(LEFT, (LAST,), desk.now(), None))

        def write_only_the_log(batch: Any) -> None:
            if not replica.is_written:
                raise WriteStallError("busy")
            write(batch)

        monkeypatch.setattr(engine, "write", write_only_the_log)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.serve, LayBlockRequest(LEFT, meta, ts, 1, FIRST, LAST, *block_of(KEYS)))
            await trio.sleep(0.1)
            await refused(store.serve(ReadRequest(LEFT, (LAST,), ts, meta.attempt)), Unavailable)
            monkeypatch.undo()

    on_two_ranges(body)
