"""`python -m bench.row_fetches`: the cost of fetching whole rows from blocks, from columns alone and from row pages.

It loads a table of the wide schema into one storage engine, in batches with random keys.  There is no SQL, and no row cache.
Large caches hold everything, and small ones together a tenth of the columns.  The system's page cache has all files.
"""

import random
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import cast

import click
import pyarrow as pa
from msgspec.structs import replace

from bench.wide_schema import ORDERS_PER_CUSTOMER, WideSchema
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.merge_changes import BlockLimits
from dsdb.storage.columnar.folding.row_copies import add_row_pages
from dsdb.storage.columnar.rows import FoldedRows
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn, column_of_type
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.engine.port import Engine, Family, Reader
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.keys import Span, index_prefix, prefix_span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from tests.storage.merged_rows import merge_rows

SPAN, NOW = prefix_span(index_prefix(1, 2, 1)), View(Timestamp(1 << 32))
BATCHES, SCANNED_ROWS = (1, 5, 250, 720), 50
MEASURED_S, LARGE_CACHE_BYTES = 0.2, 1 << 30
WRITE_BUFFER_BYTES = 1 << 30
"""Enough for all writes between two flushes, so that none is refused."""


class CountingReader:
    """An engine that counts the pages that are read from it."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self.pages = engine, 0
        self.guard = engine.guard
        self.first, self.scan, self.empty_until = engine.first, engine.scan, engine.empty_until

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Read a page."""
        self.pages += 1
        return self._engine.get(family, key)

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Read pages."""
        self.pages += len(keys)
        return self._engine.multi_get(family, keys)


def _column(column_id: int, data_type: pa.DataType) -> LayoutColumn:
    if pa.types.is_list(data_type):
        return LayoutColumn(column_id=column_id, kind=Kind.ARRAY, element=column_of_type(data_type.value_type))
    return replace(column_of_type(data_type), column_id=column_id)


def load(engine: Engine, table: str, rows: int, columns: int) -> tuple[list[bytes], int]:
    """Load the first columns of a table.  Return the keys, and the bytes that the merges have written."""
    keys, written = list[bytes](), 0
    for ts, batch in enumerate(WideSchema(orders=rows * ORDERS_PER_CUSTOMER).batches(table, 0, rows), 1):
        arrays = batch.sort_by("id").columns[:columns]
        layout = RowLayout(layout_id=1, columns=tuple([_column(at, array.type) for at, array in enumerate(arrays, 1)]))
        keys += (own := [SPAN.start + key for key in arrays[0].to_pylist()])
        written += merge_rows(engine, Blocks(engine, ColumnCache()), own, layout, arrays, Timestamp(ts), BlockLimits(2_048, 16_384))
        engine.flush()
    return keys, written


def copy_rows(engine: Engine) -> int:
    """Write row pages for all runs, and return their bytes."""
    size, blocks = 0, Blocks(engine)
    for key in [entry.last_key for entry in blocks.entries(SPAN)]:
        while (entry := blocks.entry_at(key)) and (added := add_row_pages(blocks, batch := engine.new_batch(), entry)):
            engine.write(batch)
            size += added
        engine.flush()
    return size


def measure(directory: Path, keys: list[bytes], cache_bytes: int) -> str:
    """Return, for each kind of read, the microseconds of processor time and the pages for one row."""
    with closing(RocksEngine.open(directory, create=False, cache_bytes=cache_bytes // 2)) as engine:
        reader, chance, cells = CountingReader(engine), random.Random(1), []
        stored = FoldedRows(Blocks(cast(Reader, reader), ColumnCache(cache_bytes // 2)))
        for _ in stored.scan(SPAN, NOW) if cache_bytes == LARGE_CACHE_BYTES else ():
            pass
        for count in (*BATCHES, None):
            spent_s, rows, reader.pages = 0.0, 0, 0
            while spent_s < MEASURED_S:
                some, began = chance.sample(keys, count or 1), time.thread_time()
                if count is None:
                    rows += len(stored.first_rows(Span(some[0], SPAN.end), NOW, False, SCANNED_ROWS, 1 << 20, False)[0])
                else:
                    rows += len(stored.newest(sorted(some)))
                spent_s += time.thread_time() - began
            cells.append(f"{spent_s / rows * 1e6:9.1f} ({reader.pages / rows:4.1f})")
    return "".join(cells)


@click.command()
@click.option("--table", type=click.Choice(["orders", "customers"]), default="orders", show_default=True)
@click.option("--rows", default=200_000, show_default=True)
@click.option("--columns", default=40, show_default=True, help="Keep only so many of the table's columns.")
def main(table: str, rows: int, columns: int) -> None:
    """Print the microseconds, and in brackets the pages, that one row costs."""
    with tempfile.TemporaryDirectory() as parent:
        with closing(RocksEngine.open(directory := Path(parent) / "store", create=True, write_buffer_bytes=WRITE_BUFFER_BYTES)) as engine:
            keys, written = load(engine, table, rows, columns)
            size = sum(entry.stored_bytes for entry in Blocks(engine).entries(SPAN))
        click.echo(f"The columns take {size / 1e6:.0f} MB, and the load wrote them {written / size:.1f} times.")
        click.echo(f"{'keys':24}" + "".join(f"{title:>16}" for title in (*BATCHES, f"scan of {SCANNED_ROWS}")))
        caches = {"large caches": LARGE_CACHE_BYTES, "small caches": size // 10}
        for name, cache_bytes in caches.items():
            click.echo(f"columns,   {name} {measure(directory, keys, cache_bytes)}")
        with closing(RocksEngine.open(directory, create=False, write_buffer_bytes=WRITE_BUFFER_BYTES)) as engine:
            began = time.thread_time()
            added, spent_s = copy_rows(engine), time.thread_time() - began
        for name, cache_bytes in caches.items():
            click.echo(f"row pages, {name} {measure(directory, keys, cache_bytes)}")
        click.echo(f"The row pages take {added / 1e6:.0f} MB, and {spent_s / rows * 1e6:.1f} µs a row to write.")


if __name__ == "__main__":
    main()
