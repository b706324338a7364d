"""Raft snapshots arrive as table files: written once, without work for each row, and safe against a crash at any step."""

import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from dsdb.storage.engine.log_repair import read_note
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.engine.rocksdb_files import newest_wal
from dsdb.store import Store
from dsdb.store.snapshots.receiver import finish_installations
from dsdb.store.state.stored_state import Installing, encode, read_quarantined
from tests.storage.store_copies import copy_open_store
from tests.store.snapshots.transfers import FILES, KEYS, TABLES, THIRD, become_alike, key, put, stage, staged, write
from tests.store.store_cluster import Cluster, simulate


async def outdate_third(cluster: Cluster) -> None:
    """Leave store 3 cut off, with a replica that needs a Raft snapshot."""
    await write(cluster, b"a")
    await cluster.replicate(TABLES, [2, 3])
    cluster.network.isolate(THIRD, cluster.ids)
    await trio.sleep(2)
    await write(cluster, b"b")


def test_rocksdb_ingests_a_new_replica_and_one_over_old_rows(tmp_path: Path) -> None:
    async def body(cluster: Cluster) -> None:
        cluster.kill(THIRD)
        Store.create(engine, cluster.identity(THIRD), first=False)
        cluster.engines[THIRD] = engine
        await cluster.restart(THIRD)
        await outdate_third(cluster)
        assert len(engine.table_files(Family.DELTA)) == 2
        assert not engine.table_files(Family.META), "a new replica needs no flush"
        assert b"a" * 500 not in newest_wal(tmp_path).read_bytes()
        cluster.network.heal()
        await become_alike(cluster, (1, 3))
        await cluster.eventually(lambda: not any((tmp_path / "staged").iterdir()))
        assert engine.table_files(Family.META)

    engine = RocksEngine.open(tmp_path, create=True)
    try:
        simulate(3, body, config=FILES)
    finally:
        engine.close()


@pytest.mark.parametrize("step", ["stage_file", "ingest", "remove_staged"])
@pytest.mark.parametrize("seed", range(3))
def test_a_power_loss_after_any_step_leaves_the_old_or_the_new_rows(step: str, seed: int) -> None:
    async def body(cluster: Cluster) -> None:
        await outdate_third(cluster)
        engine = cluster.engines[THIRD]
        cluster.disks[THIRD].sync_s = 0.05
        original, is_reached = getattr(engine, step), trio.Event()

        def noting(*arguments: Any) -> Any:
            is_reached.set()
            return original(*arguments)

        setattr(engine, step, noting)
        cluster.network.heal()
        with trio.fail_after(10):
            await is_reached.wait()
        cluster.kill(THIRD)
        store = await cluster.restart(THIRD)
        versions = sum(len(keys) for keys, _ in cluster.engines[THIRD].scan(Family.DELTA, key(0), key(99)))
        is_new = store.range_status(TABLES).applied == cluster.store(1).range_status(TABLES).applied
        assert (versions, is_new) == ((12, False) if step == "stage_file" else (24, True))
        assert (staged(cluster, 3), store.range_status(TABLES).damage) == (0, None)
        await become_alike(cluster, (1, 3))

    simulate(3, body, seed=seed, config=FILES)


def test_a_change_outlasts_its_time_limit_while_its_raft_snapshot_advances() -> None:
    async def body(cluster: Cluster) -> None:
        await write(cluster, b"a")
        await cluster.replicate(TABLES, [2])
        assert trio.current_time() > 6

    simulate(2, body, config=replace(FILES, snapshot_part_bytes=1_000, snapshot_bytes_per_s=2_000, change_timeout_s=4))


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_start_repeats_an_ingestion_or_quarantines_the_replica(tmp_path: Path, is_lost: bool) -> None:
    engine = RocksEngine.open(tmp_path, create=True)
    file = stage(engine, key(1), key(2))
    put(engine, Family.META, KEYS.installing, encode(Installing(0, (file,))))
    assert engine.ingest([file])
    engine.close()
    if is_lost:
        shutil.rmtree(tmp_path / "staged")
    engine = RocksEngine.open(tmp_path, create=False)
    finish_installations(engine, [TABLES])
    engine.compact(Family.DELTA, key(0), key(9))
    assert list(engine.scan(Family.DELTA, key(0), key(9))) == [([key(1), key(2)], [b"staged"] * 2)]
    assert (read_quarantined(engine, KEYS) is not None) == is_lost
    engine.close()


def test_a_torn_write_after_an_ingestion_is_not_taken_for_a_synced_one(tmp_path: Path) -> None:
    engine = RocksEngine.open(tmp_path / "live", create=True)
    put(engine, Family.DELTA, key(1), b"old")
    file, snapshot = stage(engine, key(1)), engine.snapshot()
    assert not engine.ingest([file])
    engine.flush()
    put(engine, Family.META, b"synced", b"yes")
    assert engine.ingest([file])
    assert snapshot.get(Family.DELTA, key(1)) == b"old"
    engine.sync()
    assert read_note(tmp_path / "live") == 2
    put(engine, Family.META, b"torn", bytes(100))
    log = newest_wal(copy_open_store(tmp_path / "live", tmp_path / "crashed"))
    engine.sync()
    assert read_note(tmp_path / "live") == 4
    engine.close()
    log.write_bytes(log.read_bytes()[:-50])
    engine = RocksEngine.open(log.parent, create=False)
    assert [*engine.multi_get(Family.META, [b"synced", b"torn"]), engine.get(Family.DELTA, key(1))] == [b"yes", None, b"staged"]
    engine.close()


def test_a_stream_keeps_its_state_and_its_size_and_runs_no_line_for_a_row(tmp_path: Path) -> None:
    def count(frame: FrameType, *_: object) -> Callable[..., object]:
        nonlocal lines
        # The garbage collector may run the finalisers of earlier tests meanwhile.
        lines += frame.f_globals.get("__name__", "").startswith("dsdb.storage")
        return count

    engine, lines = RocksEngine.open(tmp_path, create=True), 0
    batch = engine.new_batch()
    batch.put_many(Family.DELTA, [key(number) for number in range(5_011)], [b""] * 5_000 + [bytes(60_000)] * 11)
    engine.write(batch)
    stream = engine.stream(Family.DELTA, key(0), key(5_010), 100_000)
    put(engine, Family.DELTA, key(0), b"later")
    writer, tracer, sizes = engine.stage_file(Family.DELTA, "copy"), sys.gettrace(), []
    sys.settrace(count)
    try:
        for keys, values in stream:
            writer.add(keys, values)
            sizes.append(sum(map(len, values)))
    finally:
        sys.settrace(tracer)
    assert sizes == [0] * 4 + [120_000] * 5
    assert 0 < lines < 1_000
    engine.close()


@pytest.mark.parametrize("ingestions", [1, 2])
def test_ingestions_between_two_log_files_do_not_tear_a_later_batch(tmp_path: Path, ingestions: int) -> None:
    engine = RocksEngine.open(tmp_path / "live", create=True)
    put(engine, Family.META, b"applied", b"old")
    put(engine, Family.DELTA, key(1), b"old")
    engine.sync()
    # This flushes one family, and begins a log file.
    engine.compact(Family.DELTA, key(0), key(9))
    for _ in range(ingestions):
        assert engine.ingest([stage(engine, key(1))])
    batch = engine.new_batch()
    batch.put(Family.META, b"applied", b"new")
    batch.put(Family.DELTA, key(2), b"new")
    engine.write(batch)
    engine.compact(Family.DELTA, key(0), key(9))
    crashed = copy_open_store(tmp_path / "live", tmp_path / "crashed")
    engine.close()
    engine = RocksEngine.open(crashed, create=False)
    assert engine.get(Family.META, b"applied") == engine.get(Family.DELTA, key(2)) == b"new"
    engine.close()
