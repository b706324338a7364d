"""Replicas that differ or are damaged: checksums or reads find them, and they are taken out of service and replaced."""

import pytest
import trio

from dsdb.kv.errors import DiskTrouble, KvError
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import ReadRequest, SplitRequest, TransferLeaseRequest
from dsdb.raft.messages import ReplicaId
from dsdb.storage.columnar.scans.version_filter import VersionFilter
from dsdb.storage.engine.port import Family
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.store import Store, StoreConfig
from dsdb.store.maintenance.consistency_check import AT_REST, SILENCE_S, RangeCheck
from dsdb.store.maintenance.range_checksum import Judgement, checksum, judge
from dsdb.store.state.stored_state import ReplicaKeys
from tests.store.maintenance.damaged_replicas import problems
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)
ROWS = 40


def key(number: int) -> bytes:
    return b"\x10%08d" % number


async def filled(cluster: Cluster) -> None:
    for number in range(ROWS):
        await cluster.put(key(number), b"value %d" % number)
    await cluster.replicate(TABLES, [2, 3])


async def lead(cluster: Cluster, to: int) -> Store:
    with trio.fail_after(10):
        while (store := await cluster.wait_leaseholder(TABLES)).identity.store_id != to:
            await store.serve(TransferLeaseRequest(TABLES, StoreId(to)))
            await trio.sleep(0.5)
    return store


def damage(cluster: Cluster, store_id: int, number: int, *, delete: bool = False) -> None:
    """Change the stored value of a key directly in the engine."""
    engine = cluster.engines[StoreId(store_id)]
    stored = engine.first(Family.DELTA, key(number), key(number + 1))
    assert stored is not None
    batch = engine.new_batch()
    if delete:
        batch.delete(Family.DELTA, stored[0])
    else:
        batch.put(Family.DELTA, stored[0], stored[1][:-1] + bytes([stored[1][-1] ^ 0x40]))
    engine.write(batch)


def digests(cluster: Cluster) -> set[bytes]:
    found = set()
    for store in cluster.network.stores.values():
        if store.range_status(TABLES) is not None:
            snapshot = cluster.engines[store.identity.store_id].snapshot()
            found.add(checksum(snapshot, ReplicaKeys(TABLES)))
            snapshot.release()
    return found


async def wait_repaired(cluster: Cluster, old: ReplicaId, store_id: int) -> None:
    def is_repaired() -> bool:
        status = cluster.store(store_id).range_status(TABLES)
        repaired = sum(store.statistics()["replicas_repaired"] for store in cluster.network.stores.values())
        if status is None or status.damage is not None or not repaired:
            return False
        desc = status.descriptor
        member = desc.replica_on(StoreId(store_id))
        return member is not None and member.replica_id == old and len(desc.voters) == 3 and len(digests(cluster)) == 1

    await cluster.eventually(is_repaired, timeout_s=30.0)
    for number in range(ROWS):
        assert await cluster.get(key(number)) == b"value %d" % number


def replica_on(cluster: Cluster, store_id: int) -> ReplicaId:
    status = cluster.store(store_id).range_status(TABLES)
    assert status is not None
    member = status.descriptor.replica_on(StoreId(store_id))
    assert member is not None
    return member.replica_id


def test_replicas_that_are_alike_agree() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        await store.serve(SplitRequest(TABLES, key(20), RangeId(50)))
        await cluster.put(key(3), None)
        check = await store.consistency.check(TABLES, is_urgent=True)
        assert problems(check) == {}
        assert len(check.replicas) == 3
        assert not any(found.is_silent for found in check.replicas)
        right = await cluster.wait_leaseholder(RangeId(50))
        assert problems(await right.consistency.check(RangeId(50), is_urgent=True)) == {}

    simulate(3, body)


@pytest.mark.parametrize("delete", [False, True])
@pytest.mark.parametrize("store_id", [1, 2])
def test_a_replica_that_most_contradict_is_made_anew(store_id: int, delete: bool) -> None:
    """This holds for followers and for the leaseholder."""

    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        damage(cluster, store_id, 7, delete=delete)
        old = replica_on(cluster, store_id)
        check = await store.consistency.check(TABLES, is_urgent=True)
        assert list(problems(check)) == [store_id]
        await wait_repaired(cluster, old, store_id)
        store = await cluster.wait_leaseholder(TABLES)
        assert problems(await store.consistency.check(TABLES, is_urgent=True)) == {}

    simulate(3, body)


@pytest.mark.long
def test_a_pass_finds_it_without_being_asked_and_then_rests() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        damage(cluster, 3, 11)
        old = replica_on(cluster, 3)
        await trio.sleep(70)
        await wait_repaired(cluster, old, 3)
        await trio.sleep(200)
        statistics = store.statistics()
        assert statistics["check_mismatches"] == 1
        assert statistics["replicas_repaired"] == 1
        checks, frames = statistics["checks"], cluster.network.frames
        await trio.sleep(50)
        assert store.statistics()["checks"] == checks
        assert store.statistics()["groups_awake"] == 0
        assert cluster.network.frames - frames < 50 / 0.15 * 6 * 1.5
        await cluster.put(key(1), b"value 1")
        await trio.sleep(70)
        assert store.statistics()["checks"] == checks + 1

    simulate(3, body, config=StoreConfig(check_interval_s=60.0))


@pytest.mark.long
def test_what_goes_bad_where_nothing_is_written_is_found_some_intervals_later() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        await trio.sleep(130)
        damage(cluster, 3, 11)
        old = replica_on(cluster, 3)
        await trio.sleep(130)
        assert store.statistics()["check_mismatches"] == 0
        await trio.sleep((AT_REST + 1) * 60.0 - 260)
        await wait_repaired(cluster, old, 3)

    simulate(3, body, config=StoreConfig(check_interval_s=60.0))


def test_a_replica_that_cannot_be_read_is_made_anew() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        engine = cluster.engines[StoreId(1)]
        old = replica_on(cluster, 1)
        batch = engine.new_batch()
        batch.put(Family.INDEX, key(5), b"no entry of a block")
        engine.write(batch)
        store._replicas[TABLES].look_for_blocks()
        with pytest.raises(KvError) as caught:
            await store.serve(ReadRequest(TABLES, (key(4) + b"0",), None))
        assert isinstance(caught.value.detail, DiskTrouble)
        assert caught.value.detail.damaged
        await wait_repaired(cluster, old, 1)

    simulate(3, body)


def test_quarantine_outlasts_a_restart() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        damage(cluster, 2, 3)
        old = replica_on(cluster, 2)
        await store.consistency.check(TABLES, is_urgent=True)
        # The leaseholder must not hear of the damage before the restart.
        cluster.network.block(StoreId(2), StoreId(1))
        await cluster.eventually(lambda: cluster.store(2).statistics()["replicas_quarantined"] == 1)
        cluster.network.isolate(StoreId(2), cluster.ids)
        await trio.sleep(0.2)
        cluster.kill(StoreId(2))
        await cluster.restart(StoreId(2))
        status = cluster.store(2).range_status(TABLES)
        assert status is not None
        assert "differs" in (status.damage or "")
        assert cluster.store(2).statistics()["replicas_quarantined"] == 1
        cluster.network.heal()
        await wait_repaired(cluster, old, 2)

    simulate(3, body)


def test_a_range_takes_writes_while_one_replica_is_repaired_and_another_is_down() -> None:
    """The damaged replica is needed for every quorum, so removing it before its copy exists would stop the range."""

    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        before = store.descriptor(TABLES)
        damage(cluster, 2, 3, delete=True)
        cluster.store(2).snapshot_rates[1].bytes_per_s = 300.0
        await store.consistency.check(TABLES, is_urgent=True)
        cluster.kill(StoreId(3))
        await cluster.eventually(lambda: cluster.store(2).statistics()["replicas_quarantined"] == 1)
        written = 0
        with trio.fail_after(120):
            while cluster.store(2).statistics()["replicas_quarantined"]:
                await cluster.put(key(1000), b"%d" % written)
                written += 1
                await trio.sleep(0.05)
        assert written > 10
        assert store.descriptor(TABLES) == before
        # The entries that came during the transfer are applied, and a restart keeps them.
        await cluster.eventually(lambda: len(digests(cluster)) == 1)
        cluster.kill(StoreId(2))
        await cluster.restart(StoreId(2))
        await lead(cluster, 2)
        assert (await cluster.get(key(3)), await cluster.get(key(1000))) == (b"value 3", b"%d" % (written - 1))

    simulate(3, body)


def test_a_halted_replica_is_removed_and_added_again() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store, old = await lead(cluster, 1), replica_on(cluster, 2)
        cluster.store(2)._halt(cluster.store(2)._replicas[TABLES], AssertionError("it lost what it acknowledged"))
        await cluster.eventually(lambda: store.statistics()["replicas_repaired"] == 1, timeout_s=30.0)
        await wait_repaired(cluster, ReplicaId(store.descriptor(TABLES).next_replica_id - 1), 2)
        assert replica_on(cluster, 2) != old

    simulate(3, body)


def test_without_a_majority_there_is_an_alarm_only() -> None:
    async def body(cluster: Cluster) -> None:
        for number in range(ROWS):
            await cluster.put(key(number), b"value %d" % number)
        await cluster.replicate(TABLES, [2])
        store = await lead(cluster, 1)
        damage(cluster, 2, 3)
        check = await store.consistency.check(TABLES, is_urgent=True)
        assert check.is_undecided
        assert sorted(problems(check)) == [1, 2]
        await trio.sleep(10)
        assert store.statistics()["check_alarms"] == 1
        assert [one.statistics()["replicas_quarantined"] for one in cluster.network.stores.values()] == [0, 0]

    simulate(2, body)


def test_a_silent_replica_is_not_accused() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        cluster.kill(StoreId(3))
        await trio.sleep(2)
        check = await store.consistency.check(TABLES, is_urgent=True)
        assert problems(check) == {}
        assert [found.store_id for found in check.replicas if found.is_silent] == [3]

    simulate(3, body)


def test_replicas_that_are_only_slow_are_compared() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        for slow in (2, 3):
            cluster.store(slow).consistency.throttle.bytes_per_s = 10.0
        damage(cluster, 2, 3)
        began = trio.current_time()
        check = await store.consistency.check(TABLES, is_urgent=True)
        assert trio.current_time() - began > 2 * SILENCE_S
        assert not any(found.is_silent for found in check.replicas)
        assert sorted(problems(check)) == [2]

    simulate(3, body)


@pytest.mark.long
def test_writes_go_on_while_ranges_are_checked_and_repaired() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        old = replica_on(cluster, 2)
        written: dict[int, bytes] = {}
        is_over = False

        async def write(first: int) -> None:
            number = 0
            while not is_over:
                number += 1
                at = first + number % 10
                value = b"%d" % number
                await cluster.put(key(at), value)
                written[at] = value
                await trio.sleep(0.02)

        async with trio.open_nursery() as nursery:
            for writer in range(3):
                nursery.start_soon(write, 1000 + 10 * writer)
            for _ in range(5):
                assert problems(await store.consistency.check(TABLES, is_urgent=True)) == {}
            damage(cluster, 2, 9, delete=True)
            await store.consistency.check(TABLES, is_urgent=True)
            await trio.sleep(10)
            is_over = True
        await wait_repaired(cluster, old, 2)
        for at, value in written.items():
            assert await cluster.get(key(at)) == value
        leader = await cluster.wait_leaseholder(TABLES)
        assert problems(await leader.consistency.check(TABLES, is_urgent=True)) == {}

    simulate(3, body)


def test_all_replicas_are_summed_up_at_one_place_of_the_log() -> None:
    """This includes a replica that receives the checksum entry together with later entries."""

    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        store = await lead(cluster, 1)
        await trio.sleep(1)
        for number in range(5):
            found: list[RangeCheck] = []

            async def check(found: list[RangeCheck] = found) -> None:
                found.append(await store.consistency.check(TABLES, is_urgent=True))

            async with trio.open_nursery() as nursery:
                cluster.network.block(StoreId(1), StoreId(3))
                nursery.start_soon(check)
                await trio.sleep(0.0005)
                for at in range(5):
                    await cluster.put(key(100 + at), b"%d" % number)
                cluster.network.heal()
            assert problems(found[0]) == {}
            assert not any(one.is_silent for one in found[0].replicas)

    simulate(3, body)


def test_who_is_wrong() -> None:
    one, two, three = ReplicaId(1), ReplicaId(2), ReplicaId(3)
    assert judge(3, {one: b"a", two: b"a", three: b"a"}) == Judgement((), is_undecided=False)
    assert judge(3, {one: b"a", two: b"b", three: b"a"}) == Judgement((two,), is_undecided=False)
    assert judge(3, {one: b"a", two: b"b", three: b"c"}) == Judgement((), is_undecided=True)
    assert judge(3, {one: b"a", two: b"b"}) == Judgement((), is_undecided=True)
    assert judge(5, {one: b"a", two: b"a", three: b"b"}) == Judgement((), is_undecided=True)
    assert judge(3, {one: b"a"}) == Judgement((), is_undecided=False)


def test_what_nobody_can_read_any_more_does_not_count() -> None:
    def version(number: int, ts: int) -> bytes:
        return key(number) + (MAX_TIMESTAMP - ts).to_bytes(8, "big")

    rows = [
        (key(1) + bytes(8), b"\x02intent"),
        (version(1, 30), b"\x00new"),
        (version(1, 20), b"\x00at the threshold"),
        (version(1, 10), b"\x00hidden"),
        (version(2, 19), b"\x01"),
        (version(2, 10), b"\x00hidden by a tombstone"),
        (version(3, 21), b"\x01"),
        (version(3, 5), b"\x00still seen"),
    ]
    seen = VersionFilter(Timestamp(20))
    kept: list[bytes] = []
    for row in rows:
        kept += seen.visible([row[0]], [row[1]])[1]
    assert kept == [b"\x02intent", b"\x00new", b"\x00at the threshold", b"\x01", b"\x00still seen"]
