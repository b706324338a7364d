"""Reads by plain calls return what requests would, or leave the read to a request."""

import random

import pytest
import trio

from dsdb.kv.ids import RangeId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import BumpReply, ReadRequest, SplitRequest, Write
from dsdb.storage.engine.cache_misses import CacheMiss
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span
from dsdb.store.load.key_sample import KeySample
from dsdb.store.requests import local_reads
from tests.store.requests.one_store import TABLES, A, B, C, Desk, on_one_store
from tests.store.txn_desk import TxnDesk, X, on_two_ranges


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


def test_a_read_of_keys_beyond_the_served_ranges_reads_none(monkeypatch) -> None:
    async def body(desk: Desk) -> None:
        local, attempt = desk.store.local_reads, desk.cluster.new_attempt()
        await desk.store.serve(desk.commit(Write(A, b"a"), Write(B, b"b")))
        await desk.store.serve(SplitRequest(TABLES, B, RangeId(8)))
        await desk.cluster.wait_leaseholder(RangeId(8))
        left, right = desk.store._replicas[TABLES], desk.store._replicas[RangeId(8)]
        before = left.requests, left.read_bytes
        with monkeypatch.context() as patch:
            holds_lease = type(right).holds_lease
            patch.setattr(type(right), "holds_lease", lambda replica, now: replica is not right and holds_lease(replica, now))
            # The end of a range is the first key of the next one.
            assert local.read([A, B], desk.now(), attempt, None) is None
            assert local.read([C, A], desk.now(), attempt, None) is None
            assert (left.requests, left.read_bytes) == before
            assert local.read([A], desk.now(), attempt, None) == [b"a"]

    on_one_store(body)


def test_only_the_try_that_is_served_counts_as_load() -> None:
    async def body(desk: Desk) -> None:
        local, attempt, replica = desk.store.local_reads, desk.cluster.new_attempt(), desk.store._replicas[TABLES]
        disk = desk.cluster.disks[desk.store.identity.store_id]
        await desk.store.serve(desk.commit(Write(A, b"old")))
        disk.hold()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(desk.store.serve, desk.commit(Write(A, b"new")))
            await trio.sleep(0.01)
            ts, before, replica.sample = desk.now(), replica.requests, KeySample(random.Random(0))
            assert local.read([A], ts, attempt, None) is None
            assert local.scan(Span(A, C), ts, attempt, None, 10, False, False) is None
            assert local.lock([A], ts, attempt, ts, LockMode.UPDATE, 0) is None
            assert desk.store.try_start(ReadRequest(TABLES, (A,), ts, attempt)) is None
            assert (replica.requests - before, len(replica.sample)) == (0, 0)
            assert local.read([B], ts, attempt, None) == [None]
            assert (replica.requests - before, len(replica.sample)) == (1, 1)
            disk.let_go()

    on_one_store(body)


def test_a_read_of_two_ranges_names_the_cache_misses_of_both(monkeypatch: pytest.MonkeyPatch) -> None:
    def miss(_replica: object, keys: list[bytes], *_: object) -> None:
        raise CacheMiss([(Family.DELTA, key) for key in keys])

    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        assert [await desk.read(key) for key in (A, X)] == [None, None]
        monkeypatch.setattr(local_reads, "read_keys", miss)
        with pytest.raises(CacheMiss) as caught:
            store.local_reads.read([A, X], desk.now(), None, None)
        assert sorted(key for _, key in caught.value.places) == [A, X]

    on_two_ranges(body)
