"""A replica is quarantined only for damage that a second read confirms, and the only replica of a range serves what it can."""

import pytest
import trio

from dsdb.kv.errors import DiskTrouble, KvError
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import ClearSpanRequest, ReadRequest, SplitRequest
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.readable_rows import Gap, readable_rows
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import point_span
from dsdb.store.maintenance.salvage import INCOMPLETE, SalvagedRange, salvage
from dsdb.store.reports.range_load import SplitCandidate, SplitKind
from dsdb.store.state.stored_state import ReplicaKeys, read_quarantined
from tests.sim.rotting_engine import RottingEngine
from tests.store.maintenance.damaged_replicas import ROWS, damaged_on, fold_rows, restart
from tests.store.maintenance.folded_table import CONFIG, TABLE, TABLES, key, row
from tests.store.store_cluster import Cluster, simulate

FALSE_MARK = "range 2 cannot be read on store 1: chunk 0 of the block at key 1089 is missing"
"""As version 86c58855 wrote it."""


def mark_on(cluster: Cluster, store_id: int) -> str | None:
    return read_quarantined(cluster.engines[StoreId(store_id)], ReplicaKeys(TABLES))


async def failure_of_read(cluster: Cluster, number: int) -> str:
    with pytest.raises(KvError) as caught:
        await (await cluster.wait_leaseholder(TABLES)).serve(ReadRequest(TABLES, (key(number),), None))
    assert isinstance(caught.value.detail, DiskTrouble)
    assert caught.value.detail.damaged
    return caught.value.detail.reason


@pytest.mark.parametrize("work", ["search", "split"])
def test_blocks_may_be_replaced_while_a_range_is_measured(work: str, caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        await restart(cluster, 1)
        store, engine = await cluster.wait_leaseholder(TABLES), cluster.engines[StoreId(1)]
        await cluster.put(key(0), row(0))

        async def replace_blocks() -> None:
            await trio.lowlevel.checkpoint()
            for entry in list(Blocks(engine).entries(TABLE)):
                batch = engine.new_batch()
                maintenance.cut(Blocks(engine), batch, entry.last_key)
                engine.write(batch)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(replace_blocks)
            if work == "search":
                await store.loads.find_split_key(SplitCandidate(range_id=TABLES, kind=SplitKind.SIZE, reason="it is large"))
            else:
                await store.serve(SplitRequest(TABLES, key(ROWS - 4), RangeId(50)))
        assert "cannot be read" not in caplog.text

    simulate(1, body, config=CONFIG)


def test_a_failed_read_of_a_sound_replica_quarantines_nothing() -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        store = await cluster.wait_leaseholder(TABLES)
        before = store.descriptor(TABLES)
        with pytest.raises(KvError), await store.scan_snapshot(TABLES, point_span(key(1)), cluster.oracle.issue()):
            raise CorruptionError("a chunk is missing")
        await trio.sleep(5)
        assert [mark_on(cluster, store_id) for store_id in cluster.ids] == [None] * 3
        assert store.descriptor(TABLES) == before
        assert await cluster.get(key(1)) == row(1)

    simulate(3, body, config=CONFIG)


@pytest.mark.parametrize("stores", [1, 3])
def test_sound_replicas_that_were_quarantined_serve_after_a_restart(stores: int) -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        before = cluster.store(1).descriptor(TABLES)
        for store_id in cluster.ids:
            await restart(cluster, store_id, mark=FALSE_MARK)
        await cluster.eventually(lambda: all(mark_on(cluster, store_id) is None for store_id in cluster.ids))
        await cluster.put(key(ROWS), row(ROWS))
        assert [await cluster.get(key(number)) for number in range(ROWS + 1)] == [row(number) for number in range(ROWS + 1)]
        assert cluster.store(1).descriptor(TABLES) == before
        assert damaged_on(cluster, 1) == 0

    simulate(stores, body, config=CONFIG)


def test_a_damaged_replica_that_was_quarantined_is_replaced_after_a_restart() -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        before = cluster.store(1).descriptor(TABLES).replica_on(StoreId(2))
        await restart(cluster, 2, mark=FALSE_MARK, lose_block_of=30)
        await cluster.eventually(lambda: mark_on(cluster, 2) is None and damaged_on(cluster, 2) == 0, timeout_s=30)
        assert cluster.store(1).statistics()["replicas_repaired"] == 1
        assert cluster.store(1).descriptor(TABLES).replica_on(StoreId(2)) == before

    simulate(3, body, config=CONFIG)


def test_the_only_replica_serves_what_it_can_until_the_damage_is_dropped() -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        await restart(cluster, 1, lose_block_of=30)
        await failure_of_read(cluster, 30)
        await cluster.eventually(lambda: mark_on(cluster, 1) is not None)
        await restart(cluster, 1)
        await trio.sleep(2)
        assert "dsdb debug salvage" in await failure_of_read(cluster, 30)
        assert damaged_on(cluster, 1) == 1
        # A split inside the damaged block is refused, because it could not be applied.
        entry = Blocks(cluster.engines[StoreId(1)]).entry_at(key(30))
        with pytest.raises(KvError):
            await cluster.store(1).serve(SplitRequest(TABLES, entry.last_key, RangeId(50)))
        await cluster.put(key(ROWS), row(ROWS))
        assert [await cluster.get(key(number)) for number in (0, ROWS - 1, ROWS)] == [row(0), row(ROWS - 1), row(ROWS)]
        await cluster.store(1).serve(ClearSpanRequest(TABLES, TABLE))
        await cluster.store(1).consistency.check(TABLES, is_urgent=True)
        await cluster.eventually(lambda: damaged_on(cluster, 1) == 0 and mark_on(cluster, 1) is None)

    simulate(1, body, config=CONFIG)


def test_a_salvaged_replica_with_others_serves_only_if_it_is_accepted() -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        await restart(cluster, 2, lose_block_of=30)
        damaged = cluster.engines[StoreId(2)]
        entry = Blocks(damaged).entry_at(key(30))
        lost = [point_span(entry.last_key)._replace(start=entry.first_key)]
        waiting, accepted = MemoryEngine(), MemoryEngine()
        assert salvage(damaged, waiting, ()).ranges == [SalvagedRange(TABLES, lost, serves=False)]
        assert read_quarantined(waiting, ReplicaKeys(TABLES)) == INCOMPLETE
        assert salvage(waiting, accepted, (TABLES,)).ranges == [SalvagedRange(TABLES, [], serves=True)]
        assert read_quarantined(accepted, ReplicaKeys(TABLES)) is None
        # Its data reads well, but is incomplete, so it must not return to service.
        cluster.kill(StoreId(2))
        cluster.engines[StoreId(2)] = waiting
        cluster.network.isolate(StoreId(2), cluster.ids)
        await cluster.restart(StoreId(2))
        await trio.sleep(5)
        assert cluster.store(2).range_status(TABLES).damage == INCOMPLETE

    simulate(3, body, config=CONFIG)


@pytest.mark.parametrize("bad", [[0], [9], [3, 4], [2, 7], list(range(10))])
def test_all_rows_beside_damage_are_read(bad: list[int]) -> None:
    engine = RottingEngine()
    batch = engine.new_batch()
    for number in range(10):
        batch.put(Family.DELTA, key(2 * number), b"value")
    engine.write(batch)
    engine.rot.places = {(Family.DELTA, key(2 * number)) for number in bad}
    found = list(readable_rows(engine, Family.DELTA))
    gaps = [one for one in found if isinstance(one, Gap)]
    assert [one for chunk in found if chunk not in gaps for one in chunk[0]] == [key(2 * n) for n in range(10) if n not in bad]
    for number in bad:
        assert any((gap.after or b"") < key(2 * number) < (gap.before or b"\xff") for gap in gaps)


def test_the_right_side_of_a_split_does_not_inherit_lost_rows() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        for number in range(4):
            await cluster.put(key(number), row(number))
        await trio.sleep(1)
        engine, right = cluster.engines[StoreId(2)], RangeId(50)
        batch = engine.new_batch()
        batch.delete_range(Family.DELTA, key(3), key(4))
        engine.write(batch)
        # The split arrives before the copy, which the leaseholder sends at the first notice.
        cluster.network.block(StoreId(2), StoreId(1))
        await restart(cluster, 2, mark=INCOMPLETE)
        await cluster.store(1).serve(SplitRequest(TABLES, key(2), right))
        await trio.sleep(0.5)
        cluster.network.heal()
        await cluster.eventually(lambda: cluster.store(2).range_status(right) is not None and damaged_on(cluster, 2) == 0, timeout_s=60)
        await trio.sleep(1)
        assert cluster.engines[StoreId(2)].first(Family.DELTA, key(3), key(4)) is not None

    simulate(3, body)
