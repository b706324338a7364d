"""Replicas fold rows into blocks independently.  Their contents stay the same during splits, snapshots and crashes."""

import random
from collections.abc import Callable
from typing import Any, TypeVar
from unittest import mock

import msgspec
import pyarrow as pa
import pytest
import trio

from dsdb.env import InlineDisk
from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import ClearSpanRequest, CollectGarbageRequest, Reply, SplitRequest, TransferLeaseRequest
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.folding.foldable import FoldRegion
from dsdb.storage.columnar.folding.merge_changes import BlockLimits
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.engine.port import Family, WriteBatch
from dsdb.storage.errors import WriteStallError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.store import Store, StoreConfig
from dsdb.store.maintenance.folding import RowPagePolicy, is_worth_folding
from dsdb.store.maintenance.range_checksum import checksum
from dsdb.store.requests.removals import Removals
from dsdb.store.shared.cuts_ahead import CutsAhead
from dsdb.store.shared.disk_reads import DiskReads
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.state.stored_state import ReplicaKeys
from tests.storage.merged_rows import merge_rows
from tests.storage.small_pages import small_pages
from tests.store.maintenance.folded_table import CONFIG, LAYOUT, PREFIX, RESTED_S, TABLE, TABLES, Known, blocks_on, filled, key, row
from tests.store.store_cluster import Cluster, simulate

T = TypeVar("T")


class Held(InlineDisk):
    """Holds back calls that fold until it is released, and runs others at once."""

    def __init__(self) -> None:
        self.gate = trio.Event()
        self.is_reached = trio.Event()

    async def run(self, call: Callable[[], T]) -> T:
        done = call()
        if getattr(done, "grown_bytes", 0):
            self.is_reached.set()
            await self.gate.wait()
        return done


def versions_on(cluster: Cluster, store_id: int, span: Span = TABLE) -> list[tuple[bytes, bytes]]:
    blocks = Blocks(cluster.engines[StoreId(store_id)])
    return [entry for chunk in plain_entries(blocks, span, chunk_rows=7) for entry in zip(*chunk)]


def require_alike(cluster: Cluster, range_id: RangeId = TABLES) -> None:
    digests = set()
    for store in cluster.network.stores.values():
        if store.descriptor(range_id) is not None:
            snapshot = cluster.engines[store.identity.store_id].snapshot()
            digests.add(checksum(snapshot, ReplicaKeys(range_id)))
            snapshot.release()
    assert len(digests) == 1


def measured_size(cluster: Cluster, store: Store, range_id: RangeId) -> int:
    desc = store.descriptor(range_id)
    assert desc is not None
    engine = cluster.engines[store.identity.store_id]
    rows = sum(len(k) + len(v) for keys, values in engine.scan(Family.DELTA, *desc.span) for k, v in zip(keys, values))
    return rows + sum(entry.stored_bytes for entry in Blocks(engine).entries(desc.span))


def size_of(store: Store, range_id: RangeId) -> int:
    status = store.range_status(range_id)
    assert status is not None
    return status.size_bytes


def test_each_replica_folds_for_itself_and_all_stay_alike() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        cluster.store(2).folding.is_on = False
        await trio.sleep(RESTED_S)
        assert [blocks_on(cluster, number) > 0 for number in (1, 2, 3)] == [True, False, True]
        assert versions_on(cluster, 1) == versions_on(cluster, 2) == versions_on(cluster, 3)
        assert [cluster.store(number).folding.sweeps > 0 for number in (1, 2, 3)] == [True, False, True]
        require_alike(cluster)
        assert not list(cluster.engines[StoreId(1)].scan(Family.DELTA, *TABLE))
        for number in (1, 2, 3):
            assert size_of(cluster.store(number), TABLES) == measured_size(cluster, cluster.store(number), TABLES)
        leader = await cluster.wait_leaseholder(TABLES)
        check = await leader.consistency.check(TABLES)
        assert not any(found.problem for found in check.replicas)
        # Changed and deleted rows join their blocks; the system range is never folded.
        for number in range(0, 40, 2):
            await cluster.put(key(number), None if number % 4 else row(number + 1000))
        await trio.sleep(RESTED_S)
        assert not list(cluster.engines[StoreId(1)].scan(Family.DELTA, *TABLE))
        assert versions_on(cluster, 1) == versions_on(cluster, 2)
        require_alike(cluster)
        assert not blocks_on(cluster, 1, Span(b"", PREFIX))

    simulate(3, body, config=CONFIG)


def test_a_split_cuts_the_block_that_straddles_its_key() -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster)
        cluster.store(2).folding.is_on = False
        await trio.sleep(RESTED_S)
        straddling = Blocks(cluster.engines[StoreId(1)]).entry_at(key(21))
        assert straddling is not None
        assert straddling.first_key < key(21)
        before = versions_on(cluster, 1)
        # Split twice at once.  The second split finds the block that the first has cut.
        await leader.serve(SplitRequest(TABLES, key(21), RangeId(11)))
        await leader.serve(SplitRequest(TABLES, key(19), RangeId(12)))
        await trio.sleep(1.0)
        for range_id in (TABLES, RangeId(11), RangeId(12)):
            require_alike(cluster, range_id)
            for number in (1, 3):
                desc = cluster.store(number).descriptor(range_id)
                assert desc is not None
                assert blocks_on(cluster, number, desc.span.clipped(TABLE)) > 0
        assert versions_on(cluster, 1) == versions_on(cluster, 2) == before
        whole = size_of(cluster.store(1), TABLES) + size_of(cluster.store(1), RangeId(11)) + size_of(cluster.store(1), RangeId(12))
        assert whole < size_of(cluster.store(2), TABLES) + size_of(cluster.store(2), RangeId(11)) + size_of(cluster.store(2), RangeId(12))

    simulate(3, body, config=CONFIG)


@pytest.mark.parametrize("folds_meanwhile", [False, True])
def test_a_split_uses_a_cut_from_the_thread_unless_the_block_has_changed(folds_meanwhile: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    gate, in_the_loop, run, cut = trio.Event(), [], CutsAhead.run, maintenance.cut

    class Slow(InlineDisk):
        async def run(self, call: Callable[[], T]) -> T:
            done = call()
            await gate.wait()
            return done

    def noted_cut(blocks: Blocks, batch: WriteBatch, bound: bytes) -> bool:
        is_cut = cut(blocks, batch, bound)
        in_the_loop.extend([bound] if is_cut and not hasattr(blocks.reader, "release") else [])
        return is_cut

    workers = iter([InlineDisk(), Slow(), InlineDisk()])
    monkeypatch.setattr(CutsAhead, "run", lambda self, _, wake: run(self, next(workers), wake))
    monkeypatch.setattr(maintenance, "cut", noted_cut)

    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster)
        await trio.sleep(RESTED_S)
        for store in cluster.network.stores.values():
            store.folding.is_on = False
        for number in range(40):
            await cluster.put(key(number), row(-number))
        await trio.sleep(RESTED_S)
        before = versions_on(cluster, 1)
        await leader.serve(SplitRequest(TABLES, key(21), RangeId(11)))
        await trio.sleep(1.0)
        [slow] = [store for store in cluster.network.stores.values() if store.descriptor(RangeId(11)) is None]
        slow.folding.is_on = folds_meanwhile
        await trio.sleep(RESTED_S)
        gate.set()
        await cluster.eventually(lambda: slow.descriptor(RangeId(11)) is not None)
        assert len(in_the_loop) == folds_meanwhile
        for number in (1, 2, 3):
            assert blocks_on(cluster, number, Span(TABLE.start, key(21))) > 0
            assert versions_on(cluster, number) == before

    simulate(3, body, config=CONFIG)


@pytest.mark.parametrize("event", ["split", "clear", "collect", "write"])
def test_a_batch_is_dropped_if_its_range_has_changed_meanwhile(event: str) -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster)
        held = leader.folding.worker = Held()
        await held.is_reached.wait()
        number = leader.identity.store_id
        if event == "split":
            await leader.serve(SplitRequest(TABLES, key(5), RangeId(11)))
        elif event == "clear":
            await leader.serve(ClearSpanRequest(TABLES, Span(key(0), key(10))))
        elif event == "collect":
            await leader.serve(CollectGarbageRequest(TABLES, leader.resolved_ts(TABLES)))
        else:
            await cluster.put(key(3), row(3000))
        assert not leader.folding.batches
        before = versions_on(cluster, number)
        held.gate.set()
        await cluster.eventually(lambda: leader.folding.dropped > 0 or leader.folding.batches > 0)
        assert (leader.folding.dropped == 0) == (event == "write")
        assert versions_on(cluster, number) == before
        await trio.sleep(RESTED_S)
        assert blocks_on(cluster, number) > 0
        require_alike(cluster)

    simulate(3, body, config=CONFIG)


@pytest.mark.parametrize(("start", "end"), [(0, 10), (2, 5), (5, 35), (30, 50)])
def test_a_span_is_cleared_alike_wherever_blocks_begin_and_end(start: int, end: int) -> None:
    async def body(cluster: Cluster) -> None:
        cluster.store(3).folding.is_on = False
        leader = await filled(cluster)
        await trio.sleep(RESTED_S)
        assert [blocks_on(cluster, number) > 0 for number in (1, 2, 3)] == [True, True, False]
        await leader.serve(ClearSpanRequest(TABLES, Span(key(start), key(end))))
        await trio.sleep(1.0)
        assert blocks_on(cluster, 1) > 0
        assert len(versions_on(cluster, 1)) == 40 - (min(end, 40) - start)
        require_alike(cluster)

    simulate(3, body, config=CONFIG)


def test_raft_snapshots_bring_blocks_as_they_are() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        await trio.sleep(RESTED_S)
        await cluster.replicate(TABLES, [4])
        cluster.store(4).folding.is_on = False
        await trio.sleep(1.0)
        leader = await cluster.wait_leaseholder(TABLES)
        assert blocks_on(cluster, 4) == blocks_on(cluster, leader.identity.store_id) > 0
        assert versions_on(cluster, 4) == versions_on(cluster, 1)
        require_alike(cluster)
        assert size_of(cluster.store(4), TABLES) == measured_size(cluster, cluster.store(4), TABLES)

    simulate(4, body, config=CONFIG)


@small_pages()
def test_folds_and_splits_write_pages() -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster)
        await trio.sleep(RESTED_S)
        await leader.serve(SplitRequest(TABLES, key(21), RangeId(11)))
        await trio.sleep(1.0)
        entries = list(Blocks(cluster.engines[StoreId(1)]).entries(TABLE))
        assert {entry.format for entry in entries} == {2}
        assert any(entry.shifts for entry in entries)

    simulate(3, body, config=CONFIG)


@small_pages()
def test_raft_snapshots_bring_runs_and_an_idle_replica_merges_them() -> None:
    async def body(cluster: Cluster) -> None:
        engine = cluster.engines[StoreId(1)]
        cluster.store(1).folding.is_on = False
        for ts, numbers in enumerate((range(2, 30, 3), range(1, 30, 3), range(0, 30, 3)), start=1):
            columns = [pa.array(numbers), pa.array(map(str, numbers))]
            with mock.patch("dsdb.storage.columnar.blocks.runs.LATER_PERCENT", [300]):
                merge_rows(engine, Blocks(engine), list(map(key, numbers)), LAYOUT, columns, Timestamp(ts), BlockLimits(3, 16))
        await cluster.replicate(TABLES, [2, 3])
        cluster.store(2).folding.is_on = False
        await trio.sleep(RESTED_S)
        assert [len(entry.each_run) for each in cluster.engines.values() for entry in Blocks(each).entries(TABLE)] == [3, 3, 1]
        assert [blocks_on(cluster, number) for number in (1, 2, 3)] == [1, 1, 1]
        assert len(versions_on(cluster, 3)) == 30
        require_alike(cluster)

    simulate(3, body, config=CONFIG)


def copied_blocks(cluster: Cluster) -> list[int]:
    """Return the number of blocks with row pages on each store."""
    return [sum(entry.row_pages is not None for entry in Blocks(engine).entries(TABLE)) for engine in cluster.engines.values()]


@small_pages()
@mock.patch("dsdb.storage.columnar.caches.column_cache.WIDE_COLUMNS", 2)
def test_row_pages_follow_the_policy() -> None:
    async def body(cluster: Cluster) -> None:
        for store in cluster.network.stores.values():
            store.folding.use_row_pages(RowPagePolicy.OFF)
        leader = await filled(cluster)
        await trio.sleep(RESTED_S)
        assert await cluster.get(key(3)) == row(3)
        await trio.sleep(1.0)
        assert copied_blocks(cluster) == [0, 0, 0]
        leader.folding.use_row_pages(RowPagePolicy.ON_DEMAND)
        await trio.sleep(RESTED_S)
        assert sorted(copied_blocks(cluster)) == [0, 0, 1]
        assert [await cluster.get(key(number)) for number in range(40)] == list(map(row, range(40)))
        leader.folding.use_row_pages(RowPagePolicy.OFF)
        await trio.sleep(2.0)
        assert copied_blocks(cluster) == [0, 0, 0]
        require_alike(cluster)

    simulate(3, body, config=CONFIG)


@small_pages()
@mock.patch("dsdb.storage.columnar.caches.column_cache.WIDE_COLUMNS", 2)
def test_an_idle_store_writes_row_pages_ahead_and_raft_snapshots_bring_them() -> None:
    async def body(cluster: Cluster) -> None:
        cluster.store(4).folding.is_on = False
        leader = await filled(cluster)
        await trio.sleep(RESTED_S)
        await cluster.put(key(40), row(40))
        await trio.sleep(2.0)
        await cluster.replicate(TABLES, [4])
        assert copied_blocks(cluster) == [blocks_on(cluster, number) for number in (1, 2, 3, 4)]
        assert all(copied_blocks(cluster))
        await leader.serve(SplitRequest(TABLES, key(21), RangeId(11)))
        await trio.sleep(2.0)
        assert copied_blocks(cluster)[:3] == [blocks_on(cluster, number) for number in (1, 2, 3)]
        require_alike(cluster)

    simulate(4, body, config=msgspec.structs.replace(CONFIG, fold_rest_s=1_000.0))


def test_few_large_rows_are_folded() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster, rows=0)
        for number in range(3):
            await cluster.put(key(number), codec_for(LAYOUT).encode((number, "x" * 400)))
            await trio.sleep(RESTED_S)
            assert blocks_on(cluster, 1) == (number == 2)

    simulate(3, body, config=msgspec.structs.replace(CONFIG, fold_bytes_min=1_000))


def test_old_versions_are_collected_in_blocks_too() -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster, rows=20)
        cluster.store(2).folding.is_on = False
        for number in range(10):
            await cluster.put(key(number), row(number + 100))
            await cluster.put(key(number + 10), None)
        await trio.sleep(RESTED_S)
        assert len(versions_on(cluster, 1)) == 40
        await leader.serve(CollectGarbageRequest(TABLES, leader.resolved_ts(TABLES)))
        await trio.sleep(RESTED_S)
        require_alike(cluster)
        assert len(versions_on(cluster, 1)) == len(versions_on(cluster, 2)) == 10
        assert cluster.store(3).folding.versions_collected == 30

    simulate(3, body, config=CONFIG)


def test_old_versions_in_blocks_are_collected_although_writes_never_pause() -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster, rows=20)
        for number in range(10):
            await cluster.put(key(number), row(number + 100))
        await trio.sleep(RESTED_S)
        await leader.serve(CollectGarbageRequest(TABLES, leader.resolved_ts(TABLES)))
        for number in range(8):
            await cluster.put(key(19), row(number))
            await trio.sleep(CONFIG.fold_look_s / 2)
        assert leader.folding.versions_collected == 10

    simulate(3, body, config=CONFIG)


def test_blocks_whose_rows_have_all_changed_are_collected_in_few_steps() -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster)
        for _ in range(2):
            await trio.sleep(RESTED_S)
            for number in range(40):
                await cluster.put(key(number), row(number + 100))
        await trio.sleep(RESTED_S)
        commands = 0
        collect = Removals._collect_span

        async def counted(serving: Removals, *arguments: Any) -> Reply:
            nonlocal commands
            commands += 1
            return await collect(serving, *arguments)

        with mock.patch.object(Removals, "_collect_span", counted):
            await leader.serve(CollectGarbageRequest(TABLES, leader.resolved_ts(TABLES)))
        assert commands <= 3 * 40 // 12 + 3
        await trio.sleep(RESTED_S)
        assert len(versions_on(cluster, 1)) == 40

    simulate(3, body, config=msgspec.structs.replace(CONFIG, garbage_chunk_rows=12))


def test_a_damaged_block_takes_its_replica_out_of_service() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster)
        await trio.sleep(RESTED_S)
        engine = cluster.engines[StoreId(3)]
        entry = Blocks(engine).entry_at(key(3))
        assert entry is not None
        found = engine.first(Family.BLOCK, entry.last_key, entry.last_key + b"\xff")
        assert found is not None
        batch = engine.new_batch()
        damaged = found[1][:-1] + bytes([found[1][-1] ^ 1])
        batch.put(Family.BLOCK, found[0], damaged)
        engine.write(batch)
        with trio.fail_after(10):
            while (leader := await cluster.wait_leaseholder(TABLES)).identity.store_id == 3:
                await leader.serve(TransferLeaseRequest(TABLES, StoreId(1)))
                await trio.sleep(0.5)
        old = leader.descriptor(TABLES).replica_on(StoreId(3))  # type: ignore[union-attr]  # it leads it
        check = await leader.consistency.check(TABLES)
        assert "cannot be read" in next(found.problem for found in check.replicas if found.store_id == 3)

        def is_made_anew() -> bool:
            status = cluster.store(3).range_status(TABLES)
            member = None if status is None else status.descriptor.replica_on(StoreId(3))
            is_replaced = engine.get(Family.BLOCK, found[0]) != damaged
            return status is not None and status.damage is None and member == old and is_replaced

        await cluster.eventually(is_made_anew, timeout_s=30.0)
        await trio.sleep(1.0)
        assert versions_on(cluster, 3) == versions_on(cluster, 1)

    simulate(3, body, config=CONFIG)


def test_power_losses_while_folding_lose_nothing() -> None:
    async def body(cluster: Cluster) -> None:
        await filled(cluster, rows=30)
        chance = random.Random(4)
        for turn in range(6):
            for number in range(8):
                await cluster.put(key(turn * 5 + number), row(turn * 100 + number))
            await trio.sleep(chance.uniform(3.0, 6.0))
            victim = StoreId(chance.randrange(1, 4))
            cluster.kill(victim)
            (await cluster.restart(victim)).folding.layouts = Known()
        await trio.sleep(RESTED_S)
        assert versions_on(cluster, 1) == versions_on(cluster, 2) == versions_on(cluster, 3)
        require_alike(cluster)
        assert min(blocks_on(cluster, number) for number in (1, 2, 3)) > 1

    simulate(3, body, config=CONFIG)


def test_what_is_worth_a_block() -> None:
    config = StoreConfig()
    assert not is_worth_folding(FoldRegion(b"", b"z", 0, 4095), config, at_rest=True)
    assert is_worth_folding(FoldRegion(b"", b"z", 0, 4096), config, at_rest=False)
    assert not is_worth_folding(FoldRegion(b"", b"z", 16_384, 2047), config, at_rest=False)
    assert is_worth_folding(FoldRegion(b"", b"z", 16_384, 2048), config, at_rest=False)
    assert not is_worth_folding(FoldRegion(b"", b"z", 16_384, 63), config, at_rest=True)
    assert is_worth_folding(FoldRegion(b"", b"z", 16_384, 64), config, at_rest=True)


def test_a_range_is_not_split_inside_of_a_row_in_a_block() -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster)
        await trio.sleep(RESTED_S)
        with pytest.raises(KvError, match="inside the row"):
            await leader.serve(SplitRequest(TABLES, key(3) + b"more", RangeId(11)))

    simulate(3, body, config=CONFIG)


def test_no_fold_overtakes_the_cut_of_a_split_that_the_disk_has_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        leader = await filled(cluster, rows=12)
        await trio.sleep(RESTED_S)
        follower, engine = cluster.store(3), cluster.engines[StoreId(3)]
        follower.folding.is_on = False
        for number in range(12):
            await cluster.put(key(number), row(-number))
        await trio.sleep(RESTED_S)
        before, put, write, is_stalled = versions_on(cluster, 3), CutsAhead.put, engine.write, False

        def stall_at_the_cut(self: CutsAhead, machine: StateMachine, batch: WriteBatch, bound: bytes) -> bool:
            nonlocal is_stalled
            has_part = put(self, machine, batch, bound)
            if has_part and not self.waiting and machine.descriptor is follower.descriptor(TABLES):
                is_stalled = follower.folding.is_on = True
            return has_part

        def end_the_stall_at_a_fold(batch: WriteBatch) -> None:
            nonlocal is_stalled
            if is_stalled := is_stalled and not batch.only_moves:
                raise WriteStallError("Write stall")
            write(batch)

        monkeypatch.setattr(CutsAhead, "put", stall_at_the_cut)
        monkeypatch.setattr(engine, "write", end_the_stall_at_a_fold)
        await leader.serve(SplitRequest(TABLES, key(6), RangeId(11)))
        await trio.sleep(1.0)
        assert follower.folding.is_on
        monkeypatch.undo()
        await cluster.eventually(lambda: follower.descriptor(RangeId(11)) is not None)
        assert versions_on(cluster, 3) == before

    simulate(3, body, config=CONFIG)


def test_a_slow_disk_does_not_shorten_the_collection_steps_of_blocks() -> None:
    async def body(cluster: Cluster) -> None:
        leader, commands = await filled(cluster), []
        await trio.sleep(RESTED_S)
        for is_slow in (False, True):
            with (
                mock.patch.object(DiskReads, "watch", lambda disk, _, is_slow=is_slow: setattr(disk, "is_slow", is_slow)),
                mock.patch.object(Removals, "_collect_span", autospec=True, side_effect=Removals._collect_span) as collect,
            ):
                await trio.sleep(1)
                await leader.serve(CollectGarbageRequest(TABLES, leader.resolved_ts(TABLES)))
                commands.append(collect.call_count)
        assert commands[0] == commands[1] > 1

    simulate(3, body, config=msgspec.structs.replace(CONFIG, garbage_chunk_rows=12))
