"""The hash of a partition key, equal to PostgreSQL's, because dumps and replication load rows into partitions by their names.

It is Bob Jenkins's lookup3 (2006), with a seed and 64 bits of its state as the result.  The functions of integers also take NumPy arrays.
Tests compare each type with a running PostgreSQL.
"""

import functools
import math
import struct
from collections.abc import Callable
from decimal import Decimal
from typing import Any, TypeAlias

import numpy as np

from dsdb.sql.text.unicode import lower
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.times.calendar import DATE_INFINITY, TIMESTAMP_INFINITY

_SEED = 0x7A5B_2236_7996_DCFD
_START = 0x9E37_79B9 + 3_923_095
_COMBINING = 0x49A0_F4DD_15E5_A8E3
_WORD, _LONG = (1 << 32) - 1, (1 << 64) - 1
_DAYS_TO_2000 = 10_957
_US_TO_2000 = _DAYS_TO_2000 * 86_400_000_000
_WORDS = struct.Struct("<III")

Hash: TypeAlias = Callable[[Any], Any]


def _rotated(word: Any, bits: int) -> Any:
    return (word << bits | word >> 32 - bits) & _WORD


def _mixed(a: Any, b: Any, c: Any) -> tuple[Any, Any, Any]:
    for bits in (4, 6, 8, 16, 19, 4):
        a, b, c = b, (c + b) & _WORD, ((a - c) & _WORD) ^ _rotated(c, bits)
    return a, b, c


def _finished(a: Any, b: Any, c: Any) -> Any:
    for bits in (14, 11, 25, 16, 4, 14, 24):
        a, b, c = b, ((c ^ b) - _rotated(b, bits)) & _WORD, a
    return a << 32 | b


@functools.lru_cache(maxsize=1_024)
def _seeded(size: int) -> tuple[int, int, int]:
    start = (_START + size) & _WORD
    return _mixed((start + (_SEED >> 32)) & _WORD, (start + _SEED) & _WORD, start)


def _of_bytes(data: bytes) -> int:
    (a, b, c), whole = _seeded(len(data)), len(data) - len(data) % 12
    for x, y, z in _WORDS.iter_unpack(data[:whole]):
        a, b, c = _mixed((a + x) & _WORD, (b + y) & _WORD, (c + z) & _WORD)
    x, y, z = _WORDS.unpack(data[whole:].ljust(12, b"\0"))
    found: int = _finished((a + x) & _WORD, (b + y) & _WORD, (c + (z << 8)) & _WORD)
    return found


def _of_integer(value: Any) -> Any:
    """Hash an integer of any width.  The high half changes nothing if it only extends the sign."""
    word, (a, b, c) = (value ^ (value >> 32) ^ (value >> 63)) & _WORD, _seeded(4)
    if isinstance(word, np.ndarray):
        return _finished((word.astype(np.uint64) + a) & _WORD, np.full(len(word), b, np.uint64), np.full(len(word), c, np.uint64))
    return _finished((word + a) & _WORD, b, c)


def _of_float(value: float) -> int:
    return _SEED if value == 0 else _of_bytes(struct.pack("<d", math.nan if math.isnan(value) else value))


def _of_decimal(value: Decimal) -> int:
    """Hash the digits to base 10,000 without the zeros at both ends, and the weight of the first.  The sign does not count."""
    _, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int) or not value:
        return _SEED - value.is_zero()
    text = "".join(map(str, digits)) + "0" * (exponent % 4)
    text = "0" * (-len(text) % 4) + text
    groups = [int(text[at : at + 4]) for at in range(0, len(text), 4)]
    weight = len(groups) - 1 + exponent // 4
    while not groups[-1]:
        groups.pop()
    return _of_bytes(struct.pack(f"<{len(groups)}H", *groups)) ^ (weight & _LONG)


def _since_2000(offset: int, infinity: int) -> Hash:
    """Return the hash of dates or timestamps, which PostgreSQL counts from the year 2000."""
    ends = {infinity: infinity, -infinity: -infinity - 1}
    return lambda value: _of_integer(ends.get(value, value - offset))


def _of_text(value: str) -> int:
    return _of_bytes(value.encode())


_OF_TIMESTAMPS = _since_2000(_US_TO_2000, TIMESTAMP_INFINITY)
_BY_TYPE: dict[str, Hash] = {
    **dict.fromkeys(("bool", "int2", "int4", "int8", "time"), _of_integer),
    **dict.fromkeys(("text", "varchar", "name"), _of_text),
    **dict.fromkeys(("bytea", "uuid"), _of_bytes),
    **dict.fromkeys(("float4", "float8"), _of_float),
    **dict.fromkeys(("timestamp", "timestamptz"), _OF_TIMESTAMPS),
    "date": _since_2000(_DAYS_TO_2000, DATE_INFINITY),
    "bpchar": lambda value: _of_text(value.rstrip(" ")),
    "citext": lambda value: _of_text(lower(value)),
    "numeric": _of_decimal,
}
"""By the name of a type in pg_type."""


def hash_of_type(type_: SqlType) -> Hash | None:
    """Return the function that hashes the values of a type; None if dsdb cannot match PostgreSQL."""
    collation = type_.item_collation
    if type_.is_array or (collation is not None and not collation.is_deterministic):
        return None
    return _BY_TYPE.get(type_.definition.entry.name)


def combined(known: Any, value: Any) -> Any:
    """Add the hash of a key's next value to that of the earlier ones, which begins with 0.  NULL adds nothing."""
    return known ^ ((value + _COMBINING + (known << 54) + (known >> 7)) & _LONG)
