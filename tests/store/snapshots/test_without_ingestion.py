"""A store takes replicas also where an ingestion would fail or stall its event loop: without hard links, and on a slow disk."""

import ctypes
import errno
import platform
import struct
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from dsdb.env import disk
from dsdb.kv.ids import StoreId
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.store import Store
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.snapshots.receiver import finish_installations
from dsdb.store.state.stored_state import Installing, encode, read_quarantined
from tests.store.snapshots.transfers import FILES, KEYS, TABLES, THIRD, become_alike, key, put, stage, write
from tests.store.store_cluster import Cluster, simulate

LINK_CALLS = {"x86_64": (86, 265), "aarch64": (37,)}
"""The numbers of link and linkat on Linux."""
needs_seccomp = pytest.mark.skipif(sys.platform != "linux" or platform.machine() not in LINK_CALLS, reason="needs seccomp")


def without_links(work: Callable[[], None]) -> None:
    """Run a function in a thread in which the kernel refuses all hard links with EPERM, also those of RocksDB."""
    load_call_number, jump_if_equal, answer = 0x20, 0x15, 0x06
    refuse, allow = 0x0005_0000 | errno.EPERM, 0x7FFF_0000
    set_seccomp, set_no_new_privileges, mode_filter = 22, 38, 2
    steps = [(load_call_number, 0, 0, 0)]
    for number in LINK_CALLS[platform.machine()]:
        steps += [(jump_if_equal, 0, 1, number), (answer, 0, 0, refuse)]
    steps.append((answer, 0, 0, allow))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))

    def run() -> None:
        prctl, zero = ctypes.CDLL(None).prctl, ctypes.c_ulong(0)
        assert prctl(set_no_new_privileges, ctypes.c_ulong(1), zero, zero, zero) == 0
        assert prctl(set_seccomp, ctypes.c_ulong(mode_filter), struct.pack("HP", len(steps), ctypes.addressof(code)), zero, zero) == 0
        work()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(run).result()


@needs_seccomp
def test_a_store_without_hard_links_takes_a_replica(tmp_path: Path) -> None:
    async def body(cluster: Cluster) -> None:
        cluster.kill(THIRD)
        Store.create(engine, cluster.identity(THIRD), first=False)
        cluster.engines[THIRD] = engine
        await cluster.restart(THIRD)
        await write(cluster, b"a")
        await cluster.replicate(TABLES, [2, 3])
        await become_alike(cluster, (1, 3))
        assert not engine.table_files(Family.DELTA), "RocksDB would copy a file in the event loop"

    engine = RocksEngine.open(tmp_path, create=True)
    try:
        without_links(lambda: simulate(3, body, config=FILES))
    finally:
        engine.close()


@needs_seccomp
def test_a_start_without_hard_links_finishes_an_installation(tmp_path: Path) -> None:
    engine = RocksEngine.open(tmp_path, create=True)
    try:
        put(engine, Family.META, KEYS.installing, encode(Installing(0, (stage(engine, key(1), key(2)),))))
        without_links(lambda: finish_installations(engine, [TABLES]))
        assert list(engine.scan(Family.DELTA, key(0), key(9))) == [([key(1), key(2)], [b"staged"] * 2)]
        assert read_quarantined(engine, KEYS) is None
    finally:
        engine.close()


def test_a_store_with_slow_syncs_ingests_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        await write(cluster, b"a")
        cluster.engines[StoreId(2)].stage_file = None
        await cluster.replicate(TABLES, [2])
        await become_alike(cluster, (1, 2))

    monkeypatch.setattr(RaftLoop, "has_slow_syncs", True)
    simulate(2, body, config=FILES)


@pytest.mark.parametrize(("sync_s", "is_slow"), [(0.002, False), (0.02, True)])
def test_a_few_syncs_tell_whether_a_disk_is_slow(sync_s: float, is_slow: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[float] = []
    monkeypatch.setattr(disk, "time", SimpleNamespace(perf_counter=lambda: sum(synced)))
    thread = disk.DiskThread("test")
    try:
        for _ in range(3):
            trio.run(thread.run, lambda: synced.append(sync_s))
        assert thread.is_slow == is_slow
    finally:
        thread.close()
