"""Intents stay while the record of their transaction is out of reach."""

import pytest

from dsdb.kv.errors import IntentInTheWay, KvError, Unavailable
from tests.store.transactions.block_requests import laid, open_blocks
from tests.store.txn_desk import TxnDesk, X, on_two_ranges


class Unreachable:
    async def push(self, *_: object, **__: object) -> None:
        raise KvError(Unavailable("the range of the record has no quorum"))


def test_readers_fail_and_the_janitor_tries_again() -> None:
    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        meta, ts = await laid(desk)
        await desk.prewrite(meta, ts, {X: b"1"})
        await desk.end(meta, None)
        store.use_pusher(Unreachable())
        with pytest.raises(KvError) as caught:
            await desk.read(X)
        assert caught.value.detail == IntentInTheWay(X)
        assert await store.abandoned_txns.resolve_oldest_intents(desk.now()) == 0
        assert (open_blocks(desk), desk.intent(X).value) == (1, b"1")
        store.use_pusher(desk.cluster.settler)
        assert await store.abandoned_txns.resolve_oldest_intents(desk.now()) == 2
        assert (open_blocks(desk), desk.intent(X)) == (0, None)

    on_two_ranges(body)
