"""Reads by plain calls return what requests would, or leave the read to a request."""

import trio

from dsdb.kv.ids import RangeId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import BumpReply, SplitRequest, Write
from dsdb.storage.keys import Span
from tests.store.requests.test_store_requests import TABLES, A, B, C, Desk, on_one_store


def test_calls_are_recorded_and_give_way_to_writes_and_locks() -> None:
    async def body(desk: Desk) -> None:
        local, mine, other = desk.store.local_reads, desk.cluster.new_attempt(), desk.cluster.new_attempt()
        early = desk.now()
        await desk.store.serve(desk.commit(Write(A, b"old")))
        below, ts = desk.now(), desk.now()
        assert local.read([B, A, B], ts, mine, None) == [None, b"old", None]
        assert await desk.store.serve(desk.commit(Write(B, b"1"), ts=below, has_other_reads=True)) == BumpReply(ts)
        assert local.lock([A], early, mine, early, LockMode.UPDATE, 0) is None
        assert desk.store.locks() == []
        assert local.lock([C], ts, mine, ts, LockMode.UPDATE, 0) == [None]
        assert local.lock([B, C], ts, other, ts, LockMode.KEY_SHARE, 0) is None
        assert [(lock.key, lock.attempt) for _, lock in desk.store.locks()] == [(C, mine)]
        disk = desk.cluster.disks[desk.store.identity.store_id]
        disk.hold()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(desk.store.serve, desk.commit(Write(A, b"new")))
            await trio.sleep(0.01)
            after = desk.now()
            assert local.read([A], ts, mine, None) == [b"old"]
            assert local.read([A], after, mine, None) is None
            assert local.scan(Span(A, C), after, mine, None, 10, False, False) is None
            assert local.lock([A], ts, mine, ts, LockMode.UPDATE, 0) is None
            disk.let_go()
        assert local.scan(Span(A, C), after, mine, None, 10, False, False).values == (b"new",)

    on_one_store(body)


def test_calls_follow_a_split() -> None:
    async def body(desk: Desk) -> None:
        local, attempt = desk.store.local_reads, desk.cluster.new_attempt()
        await desk.store.serve(desk.commit(Write(A, b"a"), Write(C, b"c")))
        assert local.read([C, A], desk.now(), attempt, None) == [b"c", b"a"]
        await desk.store.serve(SplitRequest(TABLES, B, RangeId(8)))
        await desk.cluster.wait_leaseholder(RangeId(8))
        ts = desk.now()
        assert [desc.range_id for desc in local.descriptors_from(A)] == [TABLES, 8]
        assert local.read([C, A, B], ts, attempt, None) == [b"c", b"a", None]
        assert local.scan(Span(A, C), ts, attempt, None, 10, False, False) is None
        assert local.lock([A, C], ts, attempt, ts, LockMode.UPDATE, 0) is None
        assert local.lock([B, C], ts, attempt, ts, LockMode.UPDATE, 0) == [None, b"c"]
        assert [range_id for range_id, _ in desk.store.locks()] == [8, 8]

    on_one_store(body)
