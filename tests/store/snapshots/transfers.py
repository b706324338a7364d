"""Sends, stages and disturbs Raft snapshots, and waits until the replicas are equal."""

from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing

from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.engine.port import Family, StagedFile
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.keys import prefix_end
from dsdb.store import SnapshotHeader, StoreConfig, TransportError
from dsdb.store.maintenance.range_checksum import checksum
from dsdb.store.state.stored_state import ReplicaKeys, staging_prefix
from tests.store.store_cluster import Cluster

TABLES = RangeId(2)
SMALL = StoreConfig(snapshot_chunk_bytes=9_500, snapshot_part_bytes=12_000, snapshot_file_bytes_min=15_000, snapshot_file_bytes_max=50_000)
"""Chunks of 32 rows, two in each part, and five in a file."""
Chunks = AsyncIterator[bytes]
FILES = StoreConfig(
    snapshot_chunk_bytes=2_000, snapshot_file_bytes_min=3_000, snapshot_file_bytes_max=7_000, log_bytes_max=2_000, log_absence_s=0.01
)
THIRD, KEYS = StoreId(3), ReplicaKeys(TABLES)


def key(number: int) -> bytes:
    return b"\x10%08d" % number


def staged(cluster: Cluster, store_id: int) -> int:
    prefix, engine = staging_prefix(TABLES), cluster.engines[StoreId(store_id)]
    return len(engine.staged) + sum(len(keys) for keys, _ in engine.scan(Family.META, prefix, prefix_end(prefix)))


async def become_alike(cluster: Cluster, stores: tuple[int, ...]) -> None:
    def are_alike() -> bool:
        found = set()
        for number in stores:
            snapshot = cluster.engines[StoreId(number)].snapshot()
            found.add(checksum(snapshot, ReplicaKeys(TABLES)))
            snapshot.release()
        return len(found) == 1

    await cluster.eventually(are_alike)


class Meddler:
    """Changes the Raft snapshots that a store sends."""

    def __init__(self, cluster: Cluster, store_id: int = 1) -> None:
        self.firsts: list[int] = []
        """Number of the first chunk of each part that was sent."""
        self.sent = 0
        """Number of chunks that were delivered."""
        self.change: Callable[[int, list[bytes]], list[bytes]] = lambda _, chunks: chunks
        """Takes the number of a part and its chunks, and returns the chunks to deliver."""
        self.loses_reply_of = 0
        self._wire = cluster.wires[StoreId(store_id)]
        self._send = self._wire.send_snapshot
        self._wire.send_snapshot = self.send_snapshot  # type: ignore[method-assign]  # intercept the sender

    async def send_snapshot(self, to: StoreId, header: SnapshotHeader, chunks: Chunks) -> None:
        self.firsts.append(header.first_chunk)
        call = len(self.firsts)
        carried = self.change(call, [chunk async for chunk in chunks])

        async def stream() -> AsyncGenerator[bytes]:
            for chunk in carried:
                self.sent += 1
                yield chunk

        async with aclosing(stream()) as streamed:
            await self._send(to, header, streamed)
        if call == self.loses_reply_of:
            raise TransportError("the reply was lost")


async def write(cluster: Cluster, letter: bytes) -> None:
    for number in range(12):
        await cluster.put(key(number), letter * 1_000)


def stage(engine: RocksEngine, *keys: bytes) -> StagedFile:
    writer = engine.stage_file(Family.DELTA, "2-0")
    writer.add(keys, [b"staged"] * len(keys))
    writer.sync()
    writer.finish()
    return StagedFile(Family.DELTA, "2-0", keys[0], keys[-1])


def put(engine: RocksEngine, family: Family, at: bytes, value: bytes) -> None:
    batch = engine.new_batch()
    batch.put(family, at, value)
    engine.write(batch)
