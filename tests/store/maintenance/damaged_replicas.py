"""Damages the folded rows of a replica, and lists the problems that stores report."""

import trio

from dsdb.kv.ids import StoreId
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import chunk_key
from dsdb.storage.engine.port import Family
from dsdb.store.maintenance.consistency_check import RangeCheck
from dsdb.store.state.stored_state import ReplicaKeys
from tests.store.maintenance.folded_table import RESTED_S, TABLES, Known, blocks_on, key, row
from tests.store.store_cluster import Cluster

ROWS = 64


def problems(check: RangeCheck) -> dict[int, str]:
    return {found.store_id: found.problem for found in check.replicas if found.problem}


async def fold_rows(cluster: Cluster) -> None:
    """Fill the range, and let all replicas fold it into several blocks."""
    for store in cluster.network.stores.values():
        store.folding.layouts = Known()
    if len(cluster.ids) > 1:
        await cluster.replicate(TABLES, [2, 3])
    for number in range(ROWS):
        await cluster.put(key(number), row(number))
    await trio.sleep(RESTED_S)
    assert blocks_on(cluster, 1) > 2


async def restart(cluster: Cluster, store_id: int, *, mark: str | None = None, lose_block_of: int | None = None) -> None:
    """Restart a store.  Meanwhile give its replica a mark, or remove a column from the block of a row."""
    cluster.engines[StoreId(store_id)].sync()
    cluster.kill(StoreId(store_id))
    engine = cluster.engines[StoreId(store_id)]
    batch = engine.new_batch()
    if mark is not None:
        batch.put(Family.META, ReplicaKeys(TABLES).quarantined, mark.encode())
    if lose_block_of is not None:
        entry = Blocks(engine).entry_at(key(lose_block_of))
        batch.delete(Family.BLOCK, chunk_key(entry.last_key, entry.zones[0].slot))
    engine.write(batch)
    engine.sync()
    await cluster.restart(StoreId(store_id))


def damaged_on(cluster: Cluster, store_id: int) -> float:
    return cluster.store(store_id).statistics()["replicas_quarantined"]
