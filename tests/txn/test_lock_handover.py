"""Row locks follow their keys through splits and transfers of leases, and are released at their new place."""

import contextlib

import msgspec
import pytest
import trio

from bench.scale_out.counts import REQUESTS, kinds_of
from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.kv.errors import KvError
from dsdb.kv.lock_requests import PASSED_KEYS_MAX
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from dsdb.sql.ports.transactions import CommitDisturbedError, Isolation, LockStrength, RowLockedError, RowWait
from tests.txn.rival_writes import C, change
from tests.txn.separate_roles import GATEWAY, LEASEHOLDER, ORACLE, move, placed
from tests.txn.three_ranges import ROWS, duckdb_in_the_loop  # noqa: F401 (a fixture)

KEYS = sorted(ROWS)[1:4]


async def split(cluster, first_id=600):
    for number, key in enumerate(KEYS[1:], first_id):
        await cluster.of(cluster.hosts[ORACLE]).router.send(key, lambda desc, key=key, new=number: SplitRequest(desc.range_id, key, new))


async def transfer(cluster, host=ORACLE, key=KEYS[1]):
    parts = cluster.of(cluster.hosts[host])
    await parts.router.send(key, lambda desc: TransferLeaseRequest(desc.range_id, parts.identity.store_id))


async def merge(cluster):
    """Undo `split`."""
    router = cluster.of(cluster.hosts[ORACLE]).router
    merges = RangeMerges(router=router, unfinished=list, compare_descriptor=lambda _: None)
    for key in KEYS[1:]:
        await trio.sleep(0.3)
        await merges.merge((await router.lookup(KEYS[0])).desc, (await router.lookup(key)).desc)
    await trio.sleep(0.3)


@contextlib.contextmanager
def unnoticed(cluster):
    """Make the gateway forget what it has heard about ranges meanwhile."""
    cache = cluster.of(cluster.hosts[GATEWAY]).router.cache
    known = [(entry.desc, entry.leaseholder) for entry in cache.entries()]
    yield
    cache.clear()
    for desc, leaseholder in known:
        cache.update(desc, leaseholder)


async def count_locked(cluster):
    count = 0
    for key in KEYS:
        other = cluster.begin(ORACLE)
        try:
            await other.get_locked([key], wait=RowWait.NOWAIT)
        except RowLockedError:
            count += 1
        await other.rollback()
    return count


@pytest.mark.long
@pytest.mark.parametrize("changes", [(split,), (transfer,), (split, transfer)], ids=["split", "transfer", "both"])
@pytest.mark.parametrize(("end", "held_s"), [("commit", 0), ("rollback", 0), ("commit", 8)])
def test_locks_last_until_their_transaction_ends(changes, end, held_s):
    async def body(cluster, _counts):
        await change(cluster, KEYS, b"old")
        txn = cluster.begin(GATEWAY)
        await txn.get_locked(KEYS)
        txn.put(KEYS[0], b"new")
        for act in changes:
            await act(cluster)
        await trio.sleep(held_s)
        assert await count_locked(cluster) == len(KEYS)
        await getattr(txn, end)()
        assert await count_locked(cluster) == 0

    placed(body)


@pytest.mark.long
@pytest.mark.parametrize("way", ["rollback", "in one range", "at one node", "at two nodes"])
def test_a_gateway_releases_locks_in_ranges_that_have_changed_without_its_knowledge(way):
    async def body(cluster, _counts):
        async def lock(keys):
            await cluster.is_clean(5)
            txn = cluster.begin(GATEWAY)
            # Without a read, whose refresh would also notice a split.
            await txn.lock_keys(dict.fromkeys(keys, LockStrength.UPDATE), wait=RowWait.NOWAIT, timeout_s=None)
            for key in [KEYS[0]] if way == "in one range" else [KEYS[0], C]:
                txn.put(key, b"new")
            return txn

        async def end(txn, *, has_moved=False):
            try:
                await (txn.rollback() if way == "rollback" else txn.commit())
            except CommitDisturbedError:
                assert has_moved
                await txn.rollback()
            if way == "at two nodes" or (way == "at one node" and has_moved):
                # A commit at two nodes never waits for the release in its written ranges.  Locks would expire only after several seconds.
                await trio.sleep(0.5)
            assert await count_locked(cluster) == 0

        if way == "at two nodes":
            await move(cluster, [C], ORACLE)
        for first_id, moved in ((600, []), (602, KEYS[:1]), (604, KEYS[1:])):
            txn = await lock(KEYS)
            with unnoticed(cluster):
                await split(cluster, first_id)
                await move(cluster, moved, ORACLE)
                assert await count_locked(cluster) == len(KEYS)
            await end(txn, has_moved=KEYS[0] in moved)
            await move(cluster, KEYS[:1], LEASEHOLDER)
            # A range with locks can absorb its neighbour, but is never absorbed.
            txn = await lock(KEYS[:1])
            with unnoticed(cluster):
                await merge(cluster)
            await txn.get_locked(KEYS)
            assert await count_locked(cluster) == len(KEYS)
            await end(txn)

    placed(body)


def test_a_store_behind_a_split_gets_the_lease_only_from_a_released_node_and_then_with_its_locks(monkeypatch):
    async def body(cluster, _counts):
        def hold_back(frame):
            nonlocal is_behind
            is_behind = is_behind and not frame.locks
            kept = tuple(envelope for envelope in frame.messages if not is_behind or envelope.range_id != left)
            receive(msgspec.structs.replace(frame, messages=kept))

        await change(cluster, KEYS, b"old")
        txn = cluster.begin(GATEWAY)
        await txn.get_locked(KEYS)
        store = cluster.of(cluster.hosts[ORACLE]).store
        left, receive, is_behind = next(store.descriptors_from(KEYS[1])).range_id, store.receive, True
        monkeypatch.setattr(store, "receive", hold_back)
        await split(cluster)
        assert store.descriptor(600) is None
        with pytest.raises(KvError, match="is behind"):
            await cluster.of(cluster.hosts[LEASEHOLDER]).store.serve(TransferLeaseRequest(600, store.identity.store_id))
        # From here on the leaseholder skips that check, so the store gets the lease while it is behind.
        monkeypatch.setattr("dsdb.store.replica.replica.Replica.stores_behind", lambda _: [])
        await transfer(cluster)
        with trio.fail_after(3):
            while not store.holds_lease(600):  # noqa: ASYNC110 (nothing else tells it)
                await trio.sleep(0.01)
        assert await count_locked(cluster) == len(KEYS)
        await txn.rollback()

    placed(body)


def test_a_lock_is_asked_for_again_only_if_it_is_stronger_or_was_released():
    async def body(cluster, counts):
        async def requests(strength):
            before = counts()
            assert await txn.get_locked(KEYS, strength=strength) == [(True, b"old")] * len(KEYS)
            return kinds_of(counts() - before, REQUESTS)["LockedRead"]

        await change(cluster, KEYS, b"old")
        txn = cluster.begin(GATEWAY)
        savepoint = txn.savepoint()
        strengths = LockStrength.SHARE, LockStrength.SHARE, LockStrength.UPDATE, LockStrength.NO_KEY_UPDATE
        assert [await requests(strength) for strength in strengths] == [1, 0, 1, 0]
        txn.rollback_to(savepoint)
        txn.unlock_after(savepoint)
        assert await requests(LockStrength.UPDATE) == 1
        assert await count_locked(cluster) == len(KEYS)
        await txn.rollback()

    placed(body)


@pytest.mark.long
def test_writers_of_hot_rows_neither_conflict_nor_wait_for_stale_locks_while_leases_move():
    async def write(cluster, host, until, waits):
        while (began := trio.current_time()) < until:
            txn = cluster.begin(host)
            txn.set_isolation(Isolation.READ_COMMITTED)
            for key in KEYS:
                txn.begin_statement()
                await txn.get_locked([key])
            for key in KEYS[: host + 1]:
                txn.put(key, b"new")
            await trio.sleep(0.01)
            with contextlib.suppress(CommitDisturbedError):  # no conflict: SQL replays the transaction
                await txn.commit()
            waits.append(trio.current_time() - began)

    async def body(cluster, _counts):
        await change(cluster, KEYS, b"old")
        waits, until = [], trio.current_time() + 4
        async with trio.open_nursery() as nursery:
            for host in range(3):
                nursery.start_soon(write, cluster, host, until, waits)
            await trio.sleep(0.1)
            await split(cluster)
            for turn in range(30):
                await trio.sleep(0.107)
                await transfer(cluster, turn // 3 % 3, KEYS[turn % 3])
        assert len(waits) > 30
        assert max(waits) < 1.5

    placed(body)


@pytest.mark.parametrize("way", ["skipped", "released", "kept"])
@pytest.mark.parametrize("end", ["commit", pytest.param("rollback", marks=pytest.mark.long)])
def test_no_lock_stays_behind_a_split_after_more_keys_than_the_gateway_notes(way, end):
    async def body(cluster, _counts):
        many = [KEYS[0] + number.to_bytes(2) for number in range(PASSED_KEYS_MAX + 1)]
        await change(cluster, KEYS, b"old")
        txn, other = cluster.begin(GATEWAY), cluster.begin(ORACLE)
        await txn.get_locked(KEYS[:2])
        savepoint = txn.savepoint()
        await other.get_locked(many if way == "skipped" else [])
        await txn.get_locked(many, wait=RowWait.SKIP)
        if way == "released":
            txn.rollback_to(savepoint)
            txn.unlock_after(savepoint)
        await txn.get_locked(KEYS[2:])
        txn.put(KEYS[0], b"new")
        with unnoticed(cluster):
            await split(cluster)
        assert await count_locked(cluster) >= 2
        await getattr(txn, end)()
        await trio.sleep(0.5)
        assert await count_locked(cluster) == 0

    placed(body)
