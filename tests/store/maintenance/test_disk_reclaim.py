"""Deleted data leaves the disk: its spans are noted, kept over a restart, and compacted where that pays."""

import os
from functools import partial
from pathlib import Path

import pytest
import trio

from dsdb.env import Address
from dsdb.env.traffic import ForegroundReport
from dsdb.jobs import cleanup, garbage_collection
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.storage.engine.freed_spans import SPANS_MAX, FreedSpans, step_end
from dsdb.storage.engine.port import Family, Freed, TableFile
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.store.maintenance import disk_reclaim
from tests.jobs.stored_tables import holds_of
from tests.node.hosts import Hosts, simulate, until
from tests.sim.nodes.clients.node_clients import execute
from tests.sql.locks.waiting_sessions import two_nodes

BLOCK = Family.BLOCK
FILES = [TableFile(bytes([at]), bytes([at, 255]), 800) for at in range(10)]


def freed(at: int, size_bytes: int) -> Freed:
    return Freed(BLOCK, bytes([at, 1]), bytes([at, 2]), size_bytes)


def test_only_runs_that_free_enough_of_their_files_are_compacted() -> None:
    spans = FreedSpans()
    spans.add([freed(0, 150), freed(1, 50), freed(4, 99), freed(8, 60), freed(8, 40)])
    first, second = spans.worth_compacting(BLOCK, FILES)
    assert (first, second) == (Freed(BLOCK, b"\x00\x01", b"\x01\x02", 200), freed(8, 100))
    assert (spans.take(first), spans.size_bytes, spans.all()) == (first, 199, [freed(4, 99), freed(8, 100)])
    assert step_end(Freed(BLOCK, b"", b"\xff", 1), FILES, 2_000) == b"\x03"


def test_very_many_spans_are_joined_and_keep_their_bytes() -> None:
    spans = FreedSpans()
    spans.add(Freed(BLOCK, b"%05d" % at, b"%05d!" % at, 3) for at in range(2 * SPANS_MAX))
    assert len(spans.all()) <= SPANS_MAX
    assert sum(each.size_bytes for each in spans.all()) == spans.size_bytes == 6 * SPANS_MAX


def test_the_engine_lists_the_files_of_each_family(tmp_path: Path) -> None:
    engine = RocksEngine.open(tmp_path, create=True)
    batch = engine.new_batch()
    batch.put(BLOCK, b"a", os.urandom(100_000))
    batch.put(Family.RAFT, b"b", b"")
    engine.write(batch)
    engine.flush()
    [(first, last, size_bytes)] = engine.table_files(BLOCK)
    assert (first, last, engine.table_files(Family.DELTA)) == (b"a", b"a", [])
    assert 100_000 < size_bytes < engine.disk_bytes()
    engine.close()


def test_compactions_wait_for_a_long_statement_beside_short_ones_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        parts, rounds = (await two_nodes(hosts))[0].parts, []

        async def reclaim() -> None:
            rounds.append(look)

        monkeypatch.setattr(parts.store._reclaim, "_reclaim", reclaim)
        parts.store._context.freed_spans.add([freed(0, disk_reclaim.BUSY_BYTES_MIN)])
        for look in range(16):
            parts.tasks.traffic.hear(9, ForegroundReport(True, 25, has_long=look < 15))
            await parts.store._reclaim._look()
        assert rounds == [disk_reclaim.PUT_OFF_LOOKS_MAX + 1, 15]

    simulate(body)


def test_a_resting_store_frees_its_memtables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_reclaim, "LOOK_S", 0.25)

    async def main() -> None:
        node = Node(NodeConfig(store=tmp_path, listen=Address("127.0.0.1", 0), http=None))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            engine = node.parts.store._context.engine
            batch = engine.new_batch()
            batch.put(BLOCK, b"a", bytes(disk_reclaim.RESTING_BYTES_MIN))
            engine.write(batch)

            async def has_flushed() -> bool:
                return bool(engine.table_files(BLOCK))

            await until(has_flushed)
            node.stop()

    trio.run(main)


@pytest.mark.long
@pytest.mark.parametrize("statement", ["DROP TABLE t", "DELETE FROM t", "UPDATE t SET value = ''"])
def test_a_store_shrinks_after_a_restart_and_says_so(statement: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_reclaim, "LOOK_S", 0.25)
    monkeypatch.setattr(disk_reclaim, "LOG_AGE_S", 0.25)
    size_bytes = 8 << 20

    async def used_bytes(node: Node) -> int:
        [(found,)] = await execute(node, "SELECT used_bytes FROM system.stores")
        return int(found)

    async def has_shrunk(node: Node) -> bool:
        return await used_bytes(node) <= size_bytes // 10

    async def life(*, is_first: bool) -> None:
        node = Node(NodeConfig(store=tmp_path, listen=Address("127.0.0.1", 0), http=None))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            if is_first:
                await execute(node, "CREATE TABLE t (id INT PRIMARY KEY, value BYTEA)")
                for at in range(size_bytes >> 16):
                    await execute(node, f"INSERT INTO t VALUES ({at}, '\\x{os.urandom(1 << 16).hex()}')")
                await execute(node, statement)
            else:
                assert await used_bytes(node) > size_bytes
                parts, clock, holds = node.parts, node._clock, holds_of(node.parts, 0)
                jobs = (
                    cleanup.Cleanup(
                        router=parts.router,
                        transactions=parts.transactions,
                        clock=clock,
                        is_leader=lambda: True,
                        holds=holds,
                        interval_s=0.2,
                    ),
                    garbage_collection.VersionCollector(store=parts.store, oracle=parts.oracle, clock=clock, holds=holds, interval_s=0.2),
                )
                for job in jobs:
                    nursery.start_soon(job.run)
                await until(partial(has_shrunk, node), timeout_s=60)
            nursery.cancel_scope.cancel()

    trio.run(lambda: life(is_first=True))
    # Less than this stays on disk.  With the 440 kB of an empty store, it must be below a tenth of the rows.
    monkeypatch.setattr(disk_reclaim, "IDLE_BYTES_MIN", 128 << 10)
    trio.run(lambda: life(is_first=False))
