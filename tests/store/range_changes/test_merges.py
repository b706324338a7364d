"""Ranges merge with their right neighbours, and lose no row, read or outcome, whatever fails on the way."""

from collections.abc import Awaitable, Callable
from contextlib import suppress

import pytest
import trio
from msgspec.structs import replace

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.merge_requests import (
    FrozenContents,
    MergeAttempt,
    MergeRequest,
    MergeStep,
    MergeStepReply,
    MergeStepRequest,
    ReadFrozenReply,
    ReadFrozenRequest,
)
from dsdb.kv.requests import (
    ChangeReplicasRequest,
    ClearSpanRequest,
    CommitReply,
    CommitRequest,
    DescribeReply,
    DescribeRequest,
    ReadReply,
    ReadRequest,
    SplitRequest,
    TransferLeaseRequest,
    Write,
)
from dsdb.storage.engine.port import Family, WriteBatch
from dsdb.storage.errors import WriteStallError
from dsdb.storage.keys import Span
from dsdb.store import StoreConfig
from dsdb.store.replica.replica import Replica
from dsdb.store.snapshots.receiver import SnapshotReceiver
from dsdb.store.state.commands import MergeStepCommand
from tests.sim.mutants import merge_mutants
from tests.store.range_changes.merge_steps import ALL, LEFT, RIGHT, attempt_of, freeze, step
from tests.store.store_cluster import Cluster, descriptor_for, simulate


def key(number: int) -> bytes:
    return b"\x10%04d" % number


async def split(cluster: Cluster) -> MergeAttempt:
    """Create two ranges with five rows each on three stores, and return the attempt to merge them."""
    for number in range(10):
        await cluster.put(key(number), b"x%d" % number)
    await cluster.replicate(LEFT, [2, 3])
    await cluster.call(lambda range_id: SplitRequest(range_id, key(5), RIGHT), key(5))
    await cluster.wait_leaseholder(RIGHT)
    return attempt_of(cluster)


async def finish(cluster: Cluster, attempt: MergeAttempt, contents: FrozenContents) -> None:
    await cluster.call(lambda _: MergeRequest(LEFT, attempt, contents), key(0))


def holder_of(cluster: Cluster, number: int) -> RangeId | None:
    """Return the range that a store has for a key of the right range."""
    desc = descriptor_for(cluster.store(number), key(8))
    return None if desc is None else desc.range_id


async def merged_range_has_all_rows(cluster: Cluster) -> None:
    attempt = await split(cluster)
    await cluster.put(key(7), b"new")
    await finish(cluster, attempt, await freeze(cluster, attempt))
    await cluster.eventually(lambda: [holder_of(cluster, number) for number in ALL] == [LEFT] * 3)
    assert [await cluster.get(key(number)) for number in (0, 6, 7, 9)] == [b"x0", b"x6", b"new", b"x9"]
    await cluster.put(key(8), b"later")
    assert await cluster.get(key(8)) == b"later"
    assert all(cluster.store(number).descriptor(RIGHT) is None for number in ALL)


async def writes_stay_above_reads_of_the_right_range(cluster: Cluster) -> None:
    """B4: stale read across a range merge."""
    attempt = await split(cluster)
    low, read_ts = cluster.oracle.issue(), cluster.oracle.issue()
    assert await cluster.get(key(7), read_ts) == b"x7"
    await finish(cluster, attempt, await freeze(cluster, attempt))
    write = CommitRequest(LEFT, cluster.new_attempt(), low, low, (Write(key(7), b"new"),))
    reply = await cluster.call(lambda _: write, key(0))
    assert isinstance(reply, CommitReply)
    assert reply.ts > read_ts
    assert await cluster.get(key(7), read_ts) == b"x7"


async def commits_repeated_after_a_merge_are_applied_once(cluster: Cluster) -> None:
    attempt = await split(cluster)
    txn, first_ts = cluster.new_attempt(), cluster.oracle.issue()

    async def commit() -> CommitReply:
        reply = await cluster.call(lambda range_id: CommitRequest(range_id, txn, first_ts, None, (Write(key(7), b"once"),)), key(7))
        assert isinstance(reply, CommitReply)
        return reply

    ts = (await commit()).ts
    await finish(cluster, attempt, await freeze(cluster, attempt))
    assert (await commit()).ts == ts


async def an_attempt_that_was_given_up_never_merges(cluster: Cluster) -> None:
    attempt = await split(cluster)
    contents = await freeze(cluster, attempt)
    assert cluster.leaseholder(RIGHT) is None
    assert (await step(cluster, attempt, MergeStep.GIVE_UP)).is_done
    with pytest.raises(KvError, match="given up"):
        await finish(cluster, attempt, contents)
    await step(cluster, attempt, MergeStep.UNFREEZE)
    await cluster.put(key(8), b"later")
    await step(cluster, attempt, MergeStep.FORGET)
    for late in (MergeStep.BEGIN, MergeStep.FREEZE):
        assert not (await step(cluster, attempt, late)).is_done
    with pytest.raises(KvError, match="given up"):
        await finish(cluster, attempt, contents)
    assert await cluster.get(key(8)) == b"later"
    await cluster.eventually(lambda: not any(cluster.store(number).merges.unfinished() for number in ALL))


async def a_merged_range_is_never_given_up(cluster: Cluster) -> None:
    attempt = await split(cluster)
    await finish(cluster, attempt, await freeze(cluster, attempt))
    assert not (await step(cluster, attempt, MergeStep.GIVE_UP)).is_done


async def a_store_that_was_away_gets_a_raft_snapshot_over_the_right_range(cluster: Cluster) -> None:
    attempt = await split(cluster)
    contents = await freeze(cluster, attempt)
    cluster.kill(StoreId(3))
    await finish(cluster, attempt, contents)
    for number in range(30):
        await cluster.put(key(number % 10), b"later")
    await cluster.restart(StoreId(3))
    assert holder_of(cluster, 3) == RIGHT
    await cluster.eventually(lambda: holder_of(cluster, 3) == LEFT, timeout_s=30)
    assert cluster.store(3).descriptor(RIGHT) is None


async def a_merged_range_is_split_only_after_all_replicas_have_merged(cluster: Cluster) -> None:
    """Else a late store would get a Raft snapshot of the new range first, and then overwrite it."""
    attempt = await split(cluster)
    contents = await freeze(cluster, attempt)
    cluster.kill(StoreId(3))
    await finish(cluster, attempt, contents)
    with pytest.raises(KvError, match="not applied its merge"):
        await cluster.call(lambda range_id: SplitRequest(range_id, key(7), RangeId(51)), key(7))
    await cluster.restart(StoreId(3))
    reply = await step(cluster, attempt, MergeStep.GIVE_UP)
    assert not reply.is_done
    for number in ALL:
        await cluster.store(number).serve(ReadFrozenRequest(LEFT, attempt, reply.index))
    await step(cluster, attempt, MergeStep.FORGET)
    await cluster.call(lambda range_id: SplitRequest(range_id, key(7), RangeId(51)), key(7))
    assert await cluster.get(key(8)) == b"x8"


async def a_replica_beside_the_merged_range_is_removed(cluster: Cluster) -> None:
    await split(cluster)
    store = await cluster.wait_leaseholder(LEFT)
    gone = next(number for number in ALL if cluster.store(number) is not store)
    desc = store.descriptor(LEFT)
    assert desc is not None
    await store.serve(ChangeReplicasRequest(LEFT, desc.generation, remove=(StoreId(gone),)))
    await cluster.eventually(lambda: cluster.store(gone).descriptor(LEFT) is None)
    reply = await store.serve(DescribeRequest(LEFT))
    assert isinstance(reply, DescribeReply)
    right = store.descriptor(RIGHT)
    assert right is not None
    left = reply.descriptor
    attempt = MergeAttempt(LEFT, left.start_key, left.generation, RIGHT, right.start_key, right.generation)
    await finish(cluster, attempt, await freeze(cluster, attempt))
    assert cluster.store(gone).merges.unfinished() == [(RIGHT, attempt)]
    merged = store.descriptor(LEFT)
    assert merged is not None
    cluster.store(gone).compare_descriptor(merged)
    await cluster.eventually(lambda: cluster.store(gone).descriptor(RIGHT) is None)


async def a_voter_without_the_freeze_says_so(cluster: Cluster) -> None:
    attempt = await split(cluster)
    holder = await cluster.wait_leaseholder(RIGHT)
    cut = next(number for number in ALL if cluster.store(number) is not holder and cluster.store(number).descriptor(RIGHT))
    cluster.network.isolate(StoreId(cut), cluster.ids)
    reply = await holder.serve(MergeStepRequest(RIGHT, MergeStep.FREEZE, attempt))
    assert isinstance(reply, MergeStepReply)
    with pytest.raises(KvError) as caught:
        await cluster.store(cut).serve(ReadFrozenRequest(RIGHT, attempt, reply.index))
    assert isinstance(caught.value.detail, Unavailable)


Scenario = Callable[[Cluster], Awaitable[None]]
SCENARIOS: tuple[Scenario, ...] = (
    merged_range_has_all_rows,
    writes_stay_above_reads_of_the_right_range,
    commits_repeated_after_a_merge_are_applied_once,
    an_attempt_that_was_given_up_never_merges,
    a_merged_range_is_never_given_up,
    a_store_that_was_away_gets_a_raft_snapshot_over_the_right_range,
    a_merged_range_is_split_only_after_all_replicas_have_merged,
    a_replica_beside_the_merged_range_is_removed,
    a_voter_without_the_freeze_says_so,
)
PLANTED: dict[Scenario, Callable[[pytest.MonkeyPatch], None]] = {
    writes_stay_above_reads_of_the_right_range: merge_mutants.merged_ranges_keep_their_low_water,
    commits_repeated_after_a_merge_are_applied_once: merge_mutants.merges_lose_outcomes,
    an_attempt_that_was_given_up_never_merges: merge_mutants.attempts_merge_after_they_were_given_up,
}
"""Faults that random runs of the simulator find late."""


def run(scenario: Scenario) -> None:
    simulate(3, scenario, config=StoreConfig(log_keep_entries=4, log_absence_s=0.01))


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_merge(scenario: Scenario) -> None:
    run(scenario)


@pytest.mark.parametrize("scenario", PLANTED, ids=lambda scenario: scenario.__name__)
def test_planted_fault_is_found(scenario: Scenario, monkeypatch: pytest.MonkeyPatch) -> None:
    PLANTED[scenario](monkeypatch)
    with pytest.raises(BaseExceptionGroup) as caught:
        run(scenario)
    assert caught.group_contains((AssertionError, pytest.fail.Exception))


@pytest.mark.parametrize("stalled", [2, 3], ids=["leaseholder", "follower"])
def test_no_read_misses_the_rows_of_a_merge_that_the_disk_has_not_taken(stalled: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        read = ReadRequest(LEFT, (key(7),), ts := await cluster.put(key(7), b"x"), None, any_replica=True)
        await cluster.call(lambda range_id: SplitRequest(range_id, key(5), RIGHT), key(5))
        await cluster.replicate(LEFT, [2, 3])
        await cluster.call(lambda range_id: TransferLeaseRequest(range_id, StoreId(2)), key(0))
        store, engine = cluster.store(stalled), cluster.engines[StoreId(stalled)]
        await cluster.eventually(lambda: store.reads_past(LEFT, ts))
        await step(cluster, attempt := attempt_of(cluster), MergeStep.BEGIN)
        index = (await step(cluster, attempt, MergeStep.FREEZE)).index
        frozen = await cluster.store(1).serve(ReadFrozenRequest(RIGHT, attempt, index, with_contents=True))
        assert isinstance(frozen, ReadFrozenReply)
        assert frozen.contents is not None

        def stall_at_the_merge(batch: WriteBatch, write: Callable[[WriteBatch], None] = engine.write) -> None:
            if holder_of(cluster, stalled) == LEFT:
                raise WriteStallError("Write stall")
            write(batch)

        monkeypatch.setattr(engine, "write", stall_at_the_merge)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(finish, cluster, attempt, frozen.contents)
            await cluster.eventually(lambda: holder_of(cluster, stalled) == LEFT)
            with suppress(KvError):
                assert store.try_serve(read) is None
            monkeypatch.undo()
        await trio.sleep(0.1)
        assert await store.serve(read) == ReadReply(ts, (b"x",))

    simulate(3, body)


def test_a_merged_range_is_not_split_while_a_replica_installs_the_raft_snapshot_with_the_merge(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        attempt, later, cleared = await split(cluster), RangeId(51), Span(key(7), key(8))
        contents, store, copy, is_copied = await freeze(cluster, attempt), cluster.store(3), SnapshotReceiver._copy, trio.Event()

        async def copy_slowly(receiver: SnapshotReceiver, replica: Replica) -> None:
            await trio.sleep(0 if is_copied.is_set() else 20)
            await copy(receiver, replica)
            is_copied.set()

        monkeypatch.setattr(SnapshotReceiver, "_copy", copy_slowly)
        cluster.network.isolate(StoreId(3), [StoreId(1), StoreId(2)])
        await finish(cluster, attempt, contents)
        await trio.sleep(3)
        for _ in range(30):
            await cluster.put(key(0), b"x")
        has_merged = ReadFrozenRequest(LEFT, attempt, (await step(cluster, attempt, MergeStep.GIVE_UP)).index, with_contents=False)
        cluster.network.heal()
        await cluster.eventually(lambda: store._replicas[LEFT].is_installing)
        try:
            await store.serve(has_merged)
        except KvError:
            await is_copied.wait()
            await store.serve(has_merged)
        await step(cluster, attempt, MergeStep.FORGET)
        await cluster.call(lambda range_id: SplitRequest(range_id, key(5), later), key(5))
        await cluster.call(lambda range_id: ClearSpanRequest(range_id, cleared), key(7))
        await is_copied.wait()
        await trio.sleep(3)
        assert holder_of(cluster, 3) == later
        assert cluster.engines[StoreId(3)].first(Family.DELTA, *cleared) is None

    simulate(3, body, config=StoreConfig(log_keep_entries=8, log_absence_s=0.01))


def test_an_unfreeze_at_the_log_index_of_a_lost_command_releases_its_latch() -> None:
    async def body(cluster: Cluster) -> None:
        attempt, store = await split(cluster), cluster.store(1)
        await cluster.put(key(7), b"x")

        async def write_in_vain(number: int) -> None:
            with pytest.raises(KvError):
                await store.serve(CommitRequest(RIGHT, cluster.new_attempt(), cluster.oracle.issue(), None, (Write(key(number), b"lost"),)))

        cluster.network.isolate(StoreId(1), cluster.ids)
        async with trio.open_nursery() as nursery:
            for number in range(10, 20):
                nursery.start_soon(write_in_vain, number)
        successor = await cluster.wait_leaseholder(RIGHT)
        cluster.network.heal()
        await trio.sleep(3)
        await freeze(cluster, attempt)
        successor._replicas[RIGHT].raft.transfer_leadership(store._replicas[RIGHT].replica_id)
        successor._replicas[RIGHT].mark_dirty()
        await trio.sleep(1)
        assert store._replicas[RIGHT].is_leader
        await step(cluster, attempt, MergeStep.GIVE_UP)
        await step(cluster, attempt, MergeStep.UNFREEZE)
        for number in range(10, 20):
            await cluster.put(key(number), b"new")

    simulate(3, body)


def test_a_rival_attempt_does_not_raise_the_generation_of_a_frozen_range() -> None:
    async def body(cluster: Cluster) -> None:
        attempt = await split(cluster)
        early = replace(attempt, right_generation=attempt.right_generation + 1)
        with pytest.raises(KvError, match="has not reached the generation"):
            await (await cluster.wait_leaseholder(RIGHT)).serve(MergeStepRequest(RIGHT, MergeStep.UNFREEZE, early))
        contents = await freeze(cluster, attempt)
        rival = attempt_of(cluster)
        assert not (await step(cluster, rival, MergeStep.BEGIN)).is_done
        for ending in (MergeStep.GIVE_UP, MergeStep.UNFREEZE, MergeStep.FORGET):
            assert (await step(cluster, rival, ending)).is_done
        await trio.sleep(0.5)
        assert [cluster.store(number).descriptor(RIGHT) for number in ALL] == [contents.descriptor] * 3
        await finish(cluster, attempt, contents)
        await cluster.eventually(lambda: [holder_of(cluster, number) for number in ALL] == [LEFT] * 3)
        assert [await cluster.get(key(number)) for number in (0, 9)] == [b"x0", b"x9"]

    simulate(3, body)


def test_a_merge_keeps_its_replicas_if_a_released_leader_has_raised_the_frozen_generation() -> None:
    async def body(cluster: Cluster) -> None:
        attempt = await split(cluster)
        leader = (await cluster.wait_leaseholder(RIGHT))._replicas[RIGHT]
        contents = await freeze(cluster, attempt)
        await leader.propose(MergeStepCommand(leader.raft.term, MergeStep.UNFREEZE, attempt_of(cluster)), None).wait()
        await trio.sleep(0.5)
        assert {cluster.store(number).descriptor(RIGHT).generation for number in ALL} == {contents.descriptor.generation + 1}
        await finish(cluster, attempt, contents)
        await cluster.eventually(lambda: [holder_of(cluster, number) for number in ALL] == [LEFT] * 3)
        assert [await cluster.get(key(number)) for number in (0, 9)] == [b"x0", b"x9"]

    simulate(3, body)
