"""Folding, Raft snapshots and syncs outlast an engine that is busy or full for a while."""

from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.raft.messages import NO_REPLICA
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError, DiskFullError, StorageError, WriteStallError
from dsdb.store import SnapshotHeader, TransportError
from dsdb.store.state.stored_state import ReplicaKeys
from tests.store.maintenance.folded_table import CONFIG, RESTED_S, TABLES, Known, blocks_on, key, row
from tests.store.snapshots.transfers import SMALL, Meddler, become_alike
from tests.store.store_cluster import Cluster, simulate

FULL, BUSY = DiskFullError("no space"), WriteStallError("busy")


class Outage:
    """Makes a method of an engine raise an error for some time, from the first call that a condition chooses."""

    def __init__(
        self, engine: object, name: str, error: StorageError, seconds: float, begins: Callable[..., bool] = lambda *_: True
    ) -> None:
        self.ends_at: float | None = None
        method = getattr(engine, name)

        def call(*arguments: Any) -> Any:
            if self.ends_at is None and begins(*arguments):
                self.ends_at = trio.current_time() + seconds
            if self.ends_at is not None and trio.current_time() < self.ends_at:
                raise type(error)(*error.args)
            return method(*arguments)

        setattr(engine, name, call)


@pytest.mark.parametrize(("name", "error"), [("write", FULL), ("write", BUSY), ("compact", FULL)])
def test_folding_goes_on_afterwards(name: str, error: StorageError) -> None:
    async def body(cluster: Cluster) -> None:
        cluster.store(1).folding.layouts = Known()
        outage = Outage(cluster.engines[1], name, error, 0.5, lambda first, *_: name == "compact" or first.only_moves)
        for _ in range(2):
            for number in range(40):
                await cluster.put(key(number), row(number))
            await trio.sleep(RESTED_S)
            assert outage.ends_at is not None
        assert min(blocks_on(cluster, 1), cluster.store(1).folding.sweeps) > 0
        assert [await cluster.get(key(number)) for number in range(40)] == [row(number) for number in range(40)]

    simulate(1, body, config=CONFIG)


async def fill(cluster: Cluster, rows: int) -> None:
    for number in range(rows):
        await cluster.put(key(number), b"x" * 3_000)


async def add_replica(cluster: Cluster) -> None:
    """Give store 2 a replica, in two attempts at most."""
    with suppress(KvError):
        await cluster.replicate(TABLES, [2])
    await trio.sleep(1)
    if len(cluster.store(1).descriptor(TABLES).voters) == 1:
        await cluster.replicate(TABLES, [2])
    await become_alike(cluster, (1, 2))


@pytest.mark.parametrize("error", [FULL, BUSY])
def test_a_snapshot_arrives_whichever_write_begins_an_outage(error: StorageError) -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster, 4)
        calls = count()
        outage = Outage(cluster.engines[2], "write", error, 0.3, lambda _: next(calls) == first)
        await add_replica(cluster)
        assert outage.ends_at is not None

    for first in range(6):  # noqa: B007 (the body reads it)
        simulate(2, body, config=SMALL)


def test_a_snapshot_fails_on_a_full_disk_and_arrives_later(caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster, 1)
        cluster.refuse_writes(2, FULL)
        with pytest.raises(KvError):
            await cluster.replicate(TABLES, [2])
        assert "the staged chunks of a Raft snapshot could not be deleted" in caplog.text
        cluster.take_writes(2)
        await add_replica(cluster)

    simulate(2, body)


@pytest.mark.parametrize(("name", "error"), [("ingest", FULL), ("empty_until", CorruptionError("a file is damaged"))])
def test_the_files_of_a_snapshot_are_installed_after_a_failure(name: str, error: StorageError) -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster, 20)
        outage = Outage(cluster.engines[2], name, error, 0.3)
        await add_replica(cluster)
        assert outage.ends_at is not None

    simulate(2, body, config=SMALL)


@pytest.mark.plants_failures
def test_an_unknown_failure_of_the_switch_to_a_snapshot_stops_the_store() -> None:
    async def body(cluster: Cluster) -> None:
        installing = ReplicaKeys(TABLES).installing
        Outage(cluster.engines[2], "write", StorageError("I/O error"), 60, lambda batch: installing in batch.puts.get(Family.META, ()))
        await cluster.wait_leaseholder(TABLES)
        await add_replica(cluster)

    with pytest.raises(ExceptionGroup) as caught:
        simulate(2, body)
    assert caught.group_contains(StorageError, match="I/O error")


def test_a_snapshot_that_does_not_belong_to_a_store_is_refused() -> None:
    headers: list[SnapshotHeader] = []

    class Recorder(Meddler):
        async def send_snapshot(self, to, header, chunks) -> None:
            headers.append(header)
            await super().send_snapshot(to, header, chunks)

    async def body(cluster: Cluster) -> None:
        Recorder(cluster)
        await cluster.replicate(TABLES, [2])
        header, renumbered = headers[0], replace(headers[0].descriptor.replicas[1], replica_id=7)
        as_other = replace(
            header,
            to=7,
            descriptor=replace(header.descriptor, replicas=(renumbered,)),
            metadata=replace(header.metadata, membership=replace(header.metadata.membership, learners=(7,))),
        )
        for wrong, reason in [
            (replace(header, to=1), "does not belong to store 2"),
            (replace(header, sender_replica=NO_REPLICA), "only from a leader"),
            (as_other, "has replica 2 here, not 7"),
        ]:
            with pytest.raises(TransportError, match=reason):
                await cluster.store(2).receive_snapshot(wrong, None)
        await become_alike(cluster, (1, 2))

    simulate(2, body)


def test_a_commit_waits_for_a_sync_that_finds_the_disk_full() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(key(0), row(0))
        cluster.disks[1].is_prompt = True
        await cluster.put(key(1), row(1))
        outage = Outage(cluster.engines[1], "sync", FULL, 0.3)
        await cluster.put(key(2), row(2))
        assert trio.current_time() >= outage.ends_at
        cluster.kill(1)
        await cluster.restart(1)
        assert await cluster.get(key(2)) == row(2)

    simulate(1, body)


def test_an_idle_store_finds_its_disk_full_when_it_hears_of_another() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(SYSTEM_RANGE, [2])
        await trio.sleep(2)
        for store_id in cluster.ids:
            cluster.refuse_writes(store_id, FULL)
        assert not cluster.store(2).refuses_writes
        with trio.move_on_after(1), suppress(KvError):
            await cluster.put(key(0), row(0))
        await cluster.eventually(lambda: cluster.store(2).refuses_writes)
        cluster.take_writes(2)
        await cluster.eventually(lambda: not cluster.store(2).refuses_writes)

    simulate(2, body)
