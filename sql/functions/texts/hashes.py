"""hashtext and hashtextextended, with the values of PostgreSQL on little-endian machines.  Applications make keys of locks with them.

The function is Bob Jenkins's lookup3, with PostgreSQL's initial state and its treatment of the last bytes.
"""

import struct

from dsdb.sql.functions.registry import define

_WORD = 0xFFFF_FFFF
_MIX = (4, 6, 8, 16, 19, 4)
_FINAL = (14, 11, 25, 16, 4, 14, 24)
"""Rotations of the steps."""


def _rotated(word: int, bits: int) -> int:
    return (word << bits | word >> 32 - bits) & _WORD


def _mixed(a: int, b: int, c: int) -> tuple[int, int, int]:
    a, b, c = a & _WORD, b & _WORD, c & _WORD
    for bits in _MIX:
        a, b, c = b, (c + b) & _WORD, (a - c) & _WORD ^ _rotated(c, bits)
    return a, b, c


def _hash(data: bytes, seed: int) -> int:
    """Return the 64 bits of the hash, without a sign."""
    a = b = c = (0x9E37_79B9 + len(data) + 3_923_095) & _WORD
    if seed:
        a, b, c = _mixed(a + (seed >> 32), b + seed, c)
    whole = len(data) - len(data) % 12
    for x, y, z in struct.iter_unpack("<3I", data[:whole]):
        a, b, c = _mixed(a + x, b + y, c + z)
    x, y, z = struct.unpack("<3I", data[whole:].ljust(12, b"\0"))
    changed, following, last = (c + (z << 8)) & _WORD, (a + x) & _WORD, (b + y) & _WORD
    for bits in _FINAL:
        changed, following, last = following, last, ((changed ^ last) - _rotated(last, bits)) & _WORD
    return int(following << 32 | last)


def _signed(number: int, bits: int) -> int:
    return (number + (1 << bits - 1)) % (1 << bits) - (1 << bits - 1)


define("hashtext(text) -> int4", duckdb="{udf}", evaluate=lambda text: _signed(_hash(text.encode(), 0), 32), since=3)
define("hashtextextended(text, int8) -> int8", duckdb="{udf}", evaluate=lambda text, seed: _signed(_hash(text.encode(), seed), 64), since=3)
