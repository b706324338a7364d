"""CRC-32C of many byte strings at once.  Each record of RocksDB's log has this checksum, and Python's standard library lacks it.

    piece ─▶ padded with leading zeros to rows of 256 bytes ─▶ checksums of all rows at once, by NumPy ─▶ combined, row by row

A CRC with the initial value 0 ignores leading zeros.  CRC-32C has all ones as its initial value, which is the same as inverting the first
four bytes.
"""

from collections.abc import Sequence
from functools import cache

import numpy as np
import numpy.typing as npt

POLYNOMIAL = 0x82F63B78
"""The Castagnoli polynomial, reflected."""
_ROW_BYTES = 256
_ONES = 0xFFFFFFFF
_ONES_BYTES = 4

_Sums = npt.NDArray[np.uint32]


def _make_table() -> _Sums:
    table = np.arange(256, dtype=np.uint32)
    for _ in range(8):
        table = np.where(table & 1, (table >> 1) ^ np.uint32(POLYNOMIAL), table >> 1).astype(np.uint32)
    return table


_TABLE = _make_table()


@cache
def _row_of_zeros() -> tuple[list[int], ...]:
    """Return four tables, one for each byte of a checksum: the checksum after another row of zeros."""
    sums = (np.arange(256, dtype=np.uint32) << (8 * np.arange(4, dtype=np.uint32))[:, None]).astype(np.uint32)
    for _ in range(_ROW_BYTES):
        sums = _TABLE[sums & 0xFF] ^ (sums >> 8)
    return tuple(sums.tolist())


def _short_sum(piece: bytes) -> int:
    """Return the checksum of a piece of less than four bytes."""
    state = _ONES
    for byte in piece:
        state = int(_TABLE[(state ^ byte) & 0xFF]) ^ (state >> 8)
    return state ^ _ONES


def crc32c(pieces: Sequence[bytes]) -> list[int]:
    """Return the checksum of each piece."""
    long = iter(_long_sums([piece for piece in pieces if len(piece) >= _ONES_BYTES]))
    return [next(long) if len(piece) >= _ONES_BYTES else _short_sum(piece) for piece in pieces]


def _long_sums(pieces: Sequence[bytes]) -> list[int]:
    if not pieces:
        return []
    parts: list[bytes] = []
    for piece in pieces:
        parts += (bytes(-len(piece) % _ROW_BYTES), bytes([byte ^ 0xFF for byte in piece[:4]]), piece[4:])
    columns = np.frombuffer(b"".join(parts), dtype=np.uint8).reshape(-1, _ROW_BYTES).T.copy()
    state: _Sums = np.zeros(columns.shape[1], dtype=np.uint32)
    for column in columns:
        state = _TABLE[(state ^ column) & 0xFF] ^ (state >> 8)
    rows = iter(state.tolist())
    first, second, third, fourth = _row_of_zeros()
    sums = []
    for piece in pieces:
        total = 0
        for _ in range(-(-len(piece) // _ROW_BYTES)):
            total = first[total & 0xFF] ^ second[total >> 8 & 0xFF] ^ third[total >> 16 & 0xFF] ^ fourth[total >> 24] ^ next(rows)
        sums.append(total ^ _ONES)
    return sums
