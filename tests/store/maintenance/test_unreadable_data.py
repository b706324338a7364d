"""Each kind of work that meets damaged data reports it, and leaves the store running.  Damage to the store's own state stops it."""

import zlib
from collections.abc import Callable
from functools import partial

import pytest
import trio

from dsdb.kv.errors import DiskTrouble, KvError
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.kv.intent_requests import PrewriteRequest, TxnMeta
from dsdb.kv.requests import SplitRequest
from dsdb.raft.messages import Entry, Heartbeat
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError, DamagedFileError, StoreFormatError, WriteStallError
from dsdb.storage.keys import KEY_MAX, Span, system_key
from dsdb.store import Store, StoreFrame
from dsdb.store.identity import _IDENTITY_KEY, check_identity
from dsdb.store.leases.read_leases import _copy_of
from dsdb.store.maintenance.salvage import SalvagedRange, salvage
from dsdb.store.reports import old_versions
from dsdb.store.shared.messages import RaftEnvelope
from dsdb.store.state.chunks import open_chunk
from dsdb.store.state.stored_state import ReplicaKeys, encode, log_prefix
from tests.sim.rotting_engine import RottingEngine
from tests.store import store_cluster
from tests.store.maintenance.damaged_replicas import ROWS, damaged_on, fold_rows, restart
from tests.store.maintenance.folded_table import CONFIG, RESTED_S, TABLE, TABLES, Known, key, row
from tests.store.store_cluster import Cluster, simulate
from tests.store.transactions.block_requests import FIRST, LAST, laid
from tests.store.txn_desk import LEFT, TxnDesk, on_two_ranges

KEYS = ReplicaKeys(TABLES)
READ_AGAIN = "the replica is read again"


@pytest.fixture(autouse=True)
def rotting_engines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_cluster, "MemoryEngine", RottingEngine)


def rot(cluster: Cluster, store_id: int, family: Family | None = None) -> None:
    """Damage all data of the table on a store, or those of one family."""
    engine = cluster.engines[store_id]
    engine.rot.places.update(place for place in engine.places(*TABLE) if family in (None, place[0]))


def overwrite(engine: MemoryEngine, family: Family, stored_key: bytes, value: bytes | None) -> None:
    batch = engine.new_batch()
    batch.delete(family, stored_key) if value is None else batch.put(family, stored_key, value)
    engine.write(batch)
    engine.sync()


def test_estimates_report_damage_and_shortcuts_of_reads_give_way(monkeypatch: pytest.MonkeyPatch) -> None:
    def estimates(store: Store) -> list[Callable]:
        async def row_size() -> int:
            return versions.row_kilobytes(TABLES)

        versions = store.old_versions
        return [partial(versions.find, TABLES), row_size, partial(versions.bounds_beside_data, TABLES, [Span(key(0), key(1))])]

    def shortcuts(store: Store, ts: int) -> list[object]:
        return [
            store.local_reads.read_latched([key(1)], ts),
            store.local_reads.scan_latched(TABLE, ts, 5, False, False),
            store.speculative_reads.newest(key(1)),
            store.speculative_reads.scan(TABLE, 5, False),
            _copy_of(store._replicas[TABLES], TABLE),
        ]

    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        assert None not in [await estimate() for estimate in estimates(cluster.store(1))]
        assert None not in shortcuts(cluster.store(1), cluster.oracle.issue())
        await restart(cluster, 1)  # it empties the caches
        await cluster.put(key(ROWS), row(ROWS))
        rot(cluster, 1)
        assert shortcuts(cluster.store(1), cluster.oracle.issue()) == [None] * 5
        for estimate in estimates(cluster.store(1)):
            with pytest.raises(KvError) as caught:
                await estimate()
            assert isinstance(caught.value.detail, DiskTrouble)
        await cluster.eventually(lambda: damaged_on(cluster, 1) == 1)

    monkeypatch.setattr(old_versions, "RANGE_BYTES_MIN", 1)
    simulate(1, body, config=CONFIG)


async def fold(cluster: Cluster, _: Store) -> None:
    rot(cluster, 1)
    await trio.sleep(RESTED_S)


async def copy_into_row_pages(cluster: Cluster, store: Store) -> None:
    await trio.sleep(RESTED_S)
    rot(cluster, 1)
    await store.folding._attempt_copy(TABLES, partial(store.folding._copy_block, key=key(0)))


async def search_intents(cluster: Cluster, store: Store) -> None:
    ts = cluster.oracle.issue()
    await store.serve(PrewriteRequest(TABLES, TxnMeta(cluster.new_attempt(), key(0), ts), ts, (key(0),), (row(0),)))
    rot(cluster, 1)
    await restart(cluster, 1)
    cluster.store(1).resolved_ts(TABLES)
    await trio.sleep(0.1)


async def send_snapshot(cluster: Cluster, _: Store) -> None:
    rot(cluster, 1)
    with pytest.raises(KvError):
        await cluster.replicate(TABLES, [2])


async def start_again(cluster: Cluster, _: Store) -> None:
    await trio.sleep(RESTED_S)
    rot(cluster, 1, Family.INDEX)
    await restart(cluster, 1)
    with pytest.raises(KvError, match="cannot be read"):
        await cluster.get(key(0))


@pytest.mark.parametrize("work", [fold, copy_into_row_pages, search_intents, send_snapshot, start_again])
def test_work_on_a_damaged_range_has_it_read_again(work: Callable, caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: Cluster) -> None:
        store = await cluster.wait_leaseholder(TABLES)
        store.folding.layouts = Known()
        for number in range(20):
            await cluster.put(key(number), row(number))
        await work(cluster, store)
        assert READ_AGAIN in caplog.text
        await cluster.eventually(lambda: damaged_on(cluster, 1) == 1)
        await cluster.put(system_key("other"), b"1")

    simulate(2, body, config=CONFIG)


def test_a_split_goes_on_without_a_follower_that_cannot_cut_its_block(caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: Cluster) -> None:
        await fold_rows(cluster)
        await restart(cluster, 3)
        await trio.sleep(2)
        rot(cluster, 3, Family.BLOCK)
        await cluster.store(1).serve(SplitRequest(TABLES, key(ROWS - 4), RangeId(50)))
        await cluster.eventually(lambda: "cannot be read on store 3" in caplog.text)
        assert [await cluster.get(key(number)) for number in range(ROWS)] == [row(number) for number in range(ROWS)]

    simulate(3, body, config=CONFIG)


@pytest.mark.parametrize(
    ("stored_key", "value", "message"),
    [
        (_IDENTITY_KEY, b"junk", "the store's identity cannot be read"),
        (KEYS.applied, b"junk", "a stored applied index cannot be read"),
        (KEYS.replicated, None, "a replica without a descriptor"),
        (KEYS.records + bytes(16), b"junk", "a stored txn record cannot be read"),
        (KEYS.provisional + key(0), b"junk", "a stored block intent cannot be read"),
    ],
)
def test_a_store_with_a_damaged_state_does_not_start(stored_key: bytes, value: bytes | None, message: str) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(key(0), row(0))
        cluster.kill(1)
        overwrite(cluster.engines[1], Family.META, stored_key, value)
        with pytest.raises((CorruptionError, StoreFormatError), match=message):
            await cluster.restart(1)

    simulate(1, body)


def test_the_engine_of_another_store_and_a_malformed_chunk_are_refused() -> None:
    Store.create(engine := MemoryEngine(), Cluster.identity(1), first=True)
    with pytest.raises(StoreFormatError, match="does not belong to store 2"):
        check_identity(engine, Cluster.identity(2))
    with pytest.raises(CorruptionError, match="a chunk of a Raft snapshot cannot be read"):
        open_chunk(zlib.crc32(b"junk").to_bytes(4, "big") + b"junk")


@pytest.mark.parametrize(("value", "message"), [(b"junk", "cannot be read"), (encode(Entry(index=1, term=1)), "place"), (None, "missing")])
def test_a_damaged_log_entry_is_never_returned(value: bytes | None, message: str) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(key(0), row(0))
        index = cluster.store(1)._replicas[TABLES].log.last_index()
        await restart(cluster, 1)
        await cluster.put(key(1), row(1))
        overwrite(cluster.engines[1], Family.RAFT, log_prefix(TABLES) + index.to_bytes(8, "big"), value)
        log = cluster.store(1)._replicas[TABLES].log
        for read in (partial(log.term, index), partial(log.entries, index, index + 1, 1 << 20)):
            with pytest.raises(CorruptionError, match=message):
                read()

    simulate(1, body)


def heartbeat(cluster: Cluster, sender: int, to: int, commit: int) -> None:
    """Deliver a heartbeat of the present term."""
    term = cluster.store(1)._replicas[TABLES].raft.term
    message = Heartbeat(to=to, sender=sender, term=term, commit=commit)
    cluster.store(to).receive(StoreFrame(sender=sender, messages=(RaftEnvelope(TABLES, message),)))


def test_a_follower_that_has_lost_acknowledged_entries_is_halted_and_replaced(caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await cluster.put(key(0), row(0))
        heartbeat(cluster, 1, 3, commit=1_000)
        assert "replica 3 is halted" in caplog.text
        await cluster.put(key(1), row(1))
        await cluster.eventually(lambda: [each.replica_id for each in cluster.store(1).descriptor(TABLES).voters] == [1, 2, 4])

    simulate(3, body)


def test_a_leader_that_meets_another_of_its_term_stops_its_store() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        heartbeat(cluster, 2, 1, commit=0)
        assert (cluster.store(1).holds_lease(TABLES), cluster.store(1).holds_lease(SYSTEM_RANGE)) == (False, True)
        await trio.sleep(5)

    with pytest.raises(ExceptionGroup) as caught:
        simulate(3, body)
    assert caught.group_contains(CorruptionError, match="both lead term")


def test_salvage_drops_a_damaged_block_intent_and_waits_for_a_busy_engine() -> None:
    class Busy(MemoryEngine):
        is_behind = True

        def write(self, batch) -> None:
            if self.is_behind:
                raise WriteStallError("too many files")
            super().write(batch)

        def compact(self, *_) -> None:
            self.is_behind = False

    async def body(desk: TxnDesk) -> None:
        await laid(desk)
        engine = desk.cluster.engines[1]
        assert salvage(engine, Busy(), ()).ranges == []
        engine.rot.places.update(place for place in engine.places(b"", KEY_MAX) if place[0] is Family.BLOCK)
        assert salvage(engine, MemoryEngine(), ()).ranges == [SalvagedRange(LEFT, [Span(FIRST, LAST + b"\x00")], serves=True)]
        overwrite(engine, Family.META, KEYS.replicated, None)
        with pytest.raises(CorruptionError, match="a replica without a descriptor"):
            salvage(engine, MemoryEngine(), ())
        engine.rot.places.add((Family.META, KEYS.applied))
        with pytest.raises(DamagedFileError, match="the state of its replicas is damaged"):
            salvage(engine, MemoryEngine(), ())

    on_two_ranges(body)
    with pytest.raises(StoreFormatError, match="holds no store"):
        salvage(MemoryEngine(), MemoryEngine(), ())
