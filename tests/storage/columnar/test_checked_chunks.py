"""The read that a consistency check makes finds damage in every chunk of a block."""

import pytest

from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span
from tests.storage.columnar.cached_index import Table, key_of


def test_each_chunk_of_a_block_with_one_timestamp_is_checked():
    table, span = Table(MemoryEngine()), Span(key_of(0), key_of(9))
    table.load([1, 2, 3])
    chunks = [pair for keys, values in table.engine.scan(Family.BLOCK, *span) for pair in zip(keys, values)]
    assert len(chunks) >= 3
    for key, stored in chunks:
        table.write(lambda _, batch, key=key, stored=stored: batch.put(Family.BLOCK, key, stored[:-1] + bytes([stored[-1] ^ 1])))
        with pytest.raises(CorruptionError):
            list(plain_entries(Blocks(table.engine, checks_sums=True), span, chunk_rows=10))
        table.write(lambda _, batch, key=key, stored=stored: batch.put(Family.BLOCK, key, stored))
