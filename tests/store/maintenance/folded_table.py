"""A table whose replicas soon fold its rows into blocks."""

from collections.abc import Mapping

from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.keys import Span, index_prefix, prefix_span
from dsdb.store import Store, StoreConfig
from tests.store.store_cluster import Cluster

TABLES = RangeId(2)
PREFIX = index_prefix(1, 7, 1)
TABLE = prefix_span(PREFIX)
LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.INT, width=8), LayoutColumn(column_id=2, kind=Kind.TEXT)))
CONFIG = StoreConfig(
    folds=True,
    fold_look_s=0.2,
    fold_quiet_s=0.5,
    fold_rest_s=4.0,
    fold_range_bytes_min=1,
    fold_versions_min=6,
    fold_rest_versions=1,
    fold_batch_versions=8,
    fold_block_rows=16,
    fold_share=1.0,
    fold_sweep_versions=20,
)
RESTED_S = 12.0
"""Time until new rows are closed and folded."""


class Known:
    """Returns the same layout for every index."""

    async def layouts_of(self, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
        return {1: LAYOUT} if (database_id, table_id) == (1, 7) else {}


def key(number: int, index_id: int = 1) -> bytes:
    return index_prefix(1, 7, index_id) + b"\x88" + number.to_bytes(4, "big")


def row(number: int) -> bytes:
    return codec_for(LAYOUT).encode((number, f"text {number % 3}"))


async def filled(cluster: Cluster, *, rows: int = 40) -> Store:
    for store in cluster.network.stores.values():
        store.folding.layouts = Known()
    await cluster.replicate(TABLES, [2, 3])
    for number in range(rows):
        await cluster.put(key(number), row(number))
    return await cluster.wait_leaseholder(TABLES)


def blocks_on(cluster: Cluster, store_id: int, span: Span = TABLE) -> int:
    """Check the blocks of a store.  Return the number of those in a span."""
    return maintenance.verify(Blocks(cluster.engines[StoreId(store_id)]), span)
