"""The write-ahead log of a killed store opens, wherever its records begin and end within the blocks of 32 KiB."""

import random
from pathlib import Path

import pytest

from dsdb.storage.engine.crc32c import crc32c
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.engine.rocksdb_files import newest_wal
from tests.storage.store_copies import copy_open_store

BLOCK_BYTES = 32 << 10


def test_crc32c_is_right_for_pieces_of_any_length() -> None:
    def one_by_one(piece: bytes) -> int:
        state = 0xFFFFFFFF
        for byte in piece:
            state ^= byte
            for _ in range(8):
                state = state >> 1 ^ (0x82F63B78 if state & 1 else 0)
        return state ^ 0xFFFFFFFF

    chance = random.Random(7)
    pieces = [chance.randbytes(length) for length in (*range(12), 255, 256, 257, 1000)]
    assert crc32c(pieces) == [one_by_one(piece) for piece in pieces]
    assert crc32c([b"123456789"]) == [0xE3069283]
    assert crc32c([]) == []


@pytest.mark.parametrize("left", range(24))
def test_a_record_may_begin_near_the_end_of_a_block(tmp_path: Path, left: int) -> None:
    """The first fragment fills the rest of the block: a header of 7 bytes, and as much of the record as fits."""
    engine = RocksEngine.open(tmp_path / "db", create=True)

    def put(number: int, value: bytes) -> int:
        batch = engine.new_batch()
        batch.put(Family.DELTA, number.to_bytes(8, "big"), value)
        engine.write(batch)
        engine.sync()
        return newest_wal(tmp_path / "db").stat().st_size

    empty = put(0, b"")
    # The length field of a value of 16 KiB or more is two bytes longer than that of an empty one.
    assert put(1, bytes(BLOCK_BYTES - left - 2 * empty - 2)) == BLOCK_BYTES - left
    for number in range(2, 5):
        put(number, b"after")
    copy_open_store(tmp_path / "db", tmp_path / "killed")
    engine.close()
    engine = RocksEngine.open(tmp_path / "killed", create=False)
    assert [engine.get(Family.DELTA, number.to_bytes(8, "big")) for number in range(2, 5)] == [b"after"] * 3
    engine.close()
