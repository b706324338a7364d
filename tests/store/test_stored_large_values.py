"""Large values are stored once, and live exactly as long as a row refers to them (rule 67)."""

import random
from collections import Counter

import pytest
import trio

from dsdb.kv.errors import InvalidRequest
from dsdb.kv.ids import StoreId
from dsdb.kv.requests import ClearSpanRequest, CollectGarbageRequest, ReadRequest
from dsdb.storage import large_values
from dsdb.storage.columnar.scans import expansion
from dsdb.storage.encoding.references import decode_references, expand, stored_form
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import prefix_span
from dsdb.storage.wanted_columns import NO_LARGE_VALUES
from dsdb.store.load.range_size import count_bytes, find_middle
from dsdb.store.maintenance.salvage import SalvagedRange, salvage
from dsdb.store.raft_loop import large_commands
from dsdb.store.requests import removals
from tests.checkers.large_values import check_large_values, stored_names
from tests.sim.mutants import large_value_mutants
from tests.store.large_value_model import KEYS, detached, plain, run_model
from tests.store.maintenance.damaged_replicas import problems
from tests.store.maintenance.folded_table import TABLE, TABLES
from tests.store.store_cluster import Cluster, simulate
from tests.store.transactions.block_requests import refused

KEY, TEXT = KEYS[0], random.Random(1).randbytes(10_000).hex()
ROW = detached(KEY, plain(1, TEXT))
(NAME,) = decode_references(ROW).names
FIRST = StoreId(1)


@pytest.fixture
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_commands, "PART_WRITES", 3)
    monkeypatch.setattr(expansion, "EXPANDED_BYTES_MAX", 300)
    monkeypatch.setattr(removals, "GARBAGE_VALUES", 5)


@pytest.mark.usefixtures("small_parts")
@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 7), marks=pytest.mark.long)], ids=str)
def test_reads_and_stored_values_match_the_model(seeds: range) -> None:
    assert set(sum(map(run_model, seeds), Counter())) == {"passed references", "refused references", "blocks", "merges"}


@pytest.mark.long
@pytest.mark.parametrize("plant", large_value_mutants.PLANTS)
def test_the_model_finds_a_planted_fault(plant: large_value_mutants.Plant, monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    with pytest.raises(ExceptionGroup):
        list(map(run_model, range(10)))


def test_a_value_is_replicated_once_and_counts_for_its_range_until_it_is_cleared() -> None:
    async def body(cluster: Cluster) -> None:
        engine = cluster.engines[FIRST]
        for row in (ROW, detached(KEY, plain(2, TEXT)), stored_form(ROW)):
            await cluster.put(KEY, row)
        assert len(TEXT) < sum(len(entry) for _, entries in engine.scan(Family.RAFT, b"", b"\xff") for entry in entries) < 1.1 * len(TEXT)
        await refused(cluster.put(KEYS[1], ROW), InvalidRequest)
        for own in KEYS[1:]:
            await cluster.put(own, detached(own, plain(0, TEXT if own == KEYS[1] else "x" * 70)))
        store, snapshot = cluster.store(1), engine.snapshot()
        size = store.range_status(TABLES).size_bytes
        assert size == await count_bytes(snapshot, TABLE, is_over=lambda: False)
        assert (await find_middle(snapshot, TABLE, size_bytes=size)).key == KEYS[1]
        snapshot.release()
        (stored,) = (await store.serve(ReadRequest(TABLES, (KEY,), None, wanted=NO_LARGE_VALUES))).values
        (payload,) = (await store.serve(ReadRequest(TABLES, (NAME,), None, may_cut=True, is_large=True))).values
        assert (stored, expand(stored, {NAME: payload})) == (stored_form(ROW), plain(1, TEXT))
        await store.serve(ClearSpanRequest(TABLES, TABLE))
        assert (stored_names(engine), store.range_status(TABLES).size_bytes) == (set(), 0)

    simulate(1, body)


def test_an_orphan_that_a_write_takes_up_during_the_search_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    async def slow_turn(**_: bool) -> None:
        await trio.sleep(0.5)

    monkeypatch.setattr(removals, "turn", slow_turn)

    async def body(cluster: Cluster) -> None:
        await cluster.put(KEY, ROW)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.store(1).serve, CollectGarbageRequest(TABLES, await cluster.put(KEY, None)))
            await trio.sleep(0.1)
            await cluster.put(KEY, ROW)
        assert await cluster.get(KEY) == plain(1, TEXT)

    simulate(1, body)


def damage(engine: MemoryEngine, what: str) -> None:
    batch = engine.new_batch()
    for part, prefix in (("payload", large_values.PAYLOADS), ("entry", large_values.DIRECTORY)):
        if what in (part, "both"):
            batch.delete(Family.BLOCK, prefix + NAME)
    if what == "a byte":
        batch.put(Family.BLOCK, large_values.PAYLOADS + NAME, large_values.read(engine, [NAME])[NAME][:-1] + b"?")
    engine.write(batch)


@pytest.mark.parametrize("what", ["payload", "entry", "both", "a byte"])
def test_a_check_finds_a_lost_value_and_the_replica_is_repaired(what: str) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(KEY, ROW)
        await cluster.replicate(TABLES, [2, 3])
        damage(cluster.engines[FIRST], what)
        assert "a large value" in problems(await cluster.store(1).consistency.check(TABLES, is_urgent=True))[FIRST]
        await cluster.eventually(lambda: any(cluster.store(each).statistics()["replicas_repaired"] for each in cluster.ids), timeout_s=60)
        assert not problems(await (await cluster.wait_leaseholder(TABLES)).consistency.check(TABLES, is_urgent=True))
        assert await cluster.get(KEY) == plain(1, TEXT)

    simulate(3, body)


@pytest.mark.parametrize("what", ["payload", "entry", "a byte"])
def test_salvage_loses_only_the_row_of_a_lost_value(what: str) -> None:
    async def body(cluster: Cluster) -> None:
        for own in KEYS[:2]:
            await cluster.put(own, detached(own, plain(1, TEXT)))
        damage(cluster.engines[FIRST], what)
        lost = [] if what == "entry" else [SalvagedRange(TABLES, [prefix_span(KEY)], serves=True)]
        assert salvage(cluster.engines[FIRST], new := MemoryEngine(), ()).ranges == lost
        assert not check_large_values(new)
        assert len(large_values.sizes(new, sorted(stored_names(new)))) == 2 - len(lost)

    simulate(1, body)
