"""Beside small statements, the merge of a block intent is computed in a worker thread."""

from collections.abc import Callable
from unittest.mock import Mock

import pytest
import trio

from dsdb.env.traffic import Traffic
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import ResolveItem, ResolveSpansRequest
from dsdb.kv.requests import SplitRequest
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span
from dsdb.store import Store, StoreConfig
from dsdb.store.maintenance import folding
from dsdb.store.shared import merges_ahead
from tests.seeds import SCALE
from tests.sim.protocol.protocol_sim import simulate
from tests.sim.rotting_engine import RottingEngine
from tests.store import store_cluster
from tests.store.maintenance.damaged_replicas import restart
from tests.store.transactions.block_requests import committed, value
from tests.store.transactions.flush_requests import LEFT_SPAN
from tests.store.txn_desk import LEFT, TxnDesk, on_two_ranges

KEYS = [b"\x10k%02d" % number for number in range(20)]
ALL = Span(KEYS[0], KEYS[-1] + b"z")
CONFIG = StoreConfig(fold_versions_min=2)
COMPUTING_S = 0.4


@pytest.fixture(autouse=True)
def slow_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run(_run: object, work: Callable[[], object], **_: object) -> object:
        await trio.sleep(COMPUTING_S)
        return work()

    monkeypatch.setattr(merges_ahead, "in_turn", run)
    monkeypatch.setattr(Traffic, "is_steady", property(lambda _: True, lambda _, __: None), raising=False)


def stores(desk: TxnDesk) -> list[Store]:
    return [desk.cluster.store(number) for number in (1, 2, 3)]


async def commit_and_clean_up(desk: TxnDesk, keys: list[bytes], span: Span = ALL) -> None:
    meta, ts = await committed(desk, keys)
    spans = (span,)
    while spans:
        spans = (await desk.call(KEYS[0], lambda range_id, spans=spans: ResolveSpansRequest(range_id, meta.attempt, spans, ts))).rest


def test_other_writes_go_on_meanwhile_and_each_replica_uses_its_result() -> None:
    async def body(desk: TxnDesk) -> None:
        await commit_and_clean_up(desk, KEYS)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(commit_and_clean_up, desk, KEYS[::2])
            await trio.sleep(COMPUTING_S / 4)
            with trio.fail_after(COMPUTING_S / 4):
                await desk.write(KEYS[1], value(99))
        assert [await desk.read(key) for key in KEYS[:4]] == [value(0), value(99), value(1), value(3)]
        await trio.sleep(3 * COMPUTING_S)
        assert [store._context.merges_ahead.taken for store in stores(desk)] == [2, 2, 2]

    on_two_ranges(body, stores=3, config=CONFIG)


def test_a_result_is_dropped_if_its_block_was_rewritten_meanwhile() -> None:
    async def body(desk: TxnDesk) -> None:
        await commit_and_clean_up(desk, KEYS)
        meta, ts = await committed(desk, KEYS[10:])
        store = await desk.store(LEFT)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(commit_and_clean_up, desk, KEYS[5:10])
            await trio.sleep(COMPUTING_S / 4)
            await desk.resolve(meta, ts, KEYS[10])
        assert store._context.merges_ahead.taken == 1
        assert [await desk.read(key) for key in KEYS] == [value(number) for number in (*range(5), *range(5), *range(10))]

    on_two_ranges(body, stores=3, config=CONFIG)


def test_a_result_is_dropped_if_its_range_was_split_meanwhile() -> None:
    async def body(desk: TxnDesk) -> None:
        await commit_and_clean_up(desk, KEYS)
        store = await desk.store(LEFT)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(commit_and_clean_up, desk, KEYS[5:10], Span(KEYS[5], KEYS[10]))
            await trio.sleep(COMPUTING_S / 4)
            await store.serve(SplitRequest(LEFT, KEYS[15], RangeId(9)))
        assert store._context.merges_ahead.taken == 1
        assert [await desk.read(key) for key in KEYS] == [value(number) for number in (*range(5), *range(5), *range(10, 20))]

    on_two_ranges(body, stores=3, config=CONFIG)


def test_a_result_is_dropped_if_a_fold_was_written_after_it() -> None:
    async def body(desk: TxnDesk) -> None:
        await commit_and_clean_up(desk, KEYS)
        meta, ts = await committed(desk, KEYS[5:10])
        store = await desk.store(LEFT)
        replica, context = store._replicas[LEFT], store._context
        await context.merges_ahead.begin(replica.machine, (ResolveItem(meta.attempt, (KEYS[5],), ts),)).wait()
        assert await store.folding._write(replica, replica.machine, folding._stamp(replica), context.engine.new_batch(), 0)
        await desk.resolve(meta, ts, KEYS[5])
        assert context.merges_ahead.taken == 1
        assert [await desk.read(key) for key in KEYS[5:10]] == [value(number) for number in range(5)]

    on_two_ranges(body, stores=3, config=CONFIG)


@pytest.mark.parametrize("family", [Family.INDEX, Family.BLOCK])
def test_a_follower_that_cannot_read_the_block_leaves_the_report_to_its_raft_loop(family: Family, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(desk: TxnDesk) -> None:
        await commit_and_clean_up(desk, KEYS)
        meta, ts = await committed(desk, KEYS[5:10])
        await trio.sleep(1)
        await restart(desk.cluster, 3)  # it empties the caches
        engine = desk.cluster.engines[3]
        engine.rot.places.update(place for place in engine.places(*LEFT_SPAN) if place[0] is family)
        await desk.resolve(meta, ts, KEYS[5])
        await desk.cluster.eventually(lambda: stores(desk)[2].statistics()["replicas_quarantined"] > 0)
        assert [await desk.read(key) for key in KEYS[5:10]] == [value(number) for number in range(5)]

    monkeypatch.setattr(store_cluster, "MemoryEngine", RottingEngine)
    on_two_ranges(body, stores=3, config=CONFIG)


@pytest.mark.long
@pytest.mark.parametrize(("seed", "faults"), [(2, ("block echo", "stalls")), (5, ("torn merge", "crash")), (6, ("transfer", "split"))])
def test_the_protocol_simulator_finds_no_fault(seed: int, faults: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merges_ahead, "in_turn", worker := Mock(wraps=merges_ahead.in_turn))
    simulate(seed, 8.0 * SCALE, faults, clients=("registers",), ingests=True)
    assert worker.called, "no merge was computed ahead"
