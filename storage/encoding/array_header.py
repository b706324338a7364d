"""Writes an array of any shape as one list of items, which is its form in rows, blocks, Arrow and DuckDB.

A flat array is the list of its items.  Any other array begins with a header.  That is a pattern of NULLs (0) and fillers (1), because a
list of any type can hold these:

    ┌─────────────────┬────────────┬─────────────────────────────────────┬───────┐
    │ MARK: 48 places │ dimensions │ for each: length, first subscript   │ items │
    └─────────────────┴────────────┴─────────────────────────────────────┴───────┘
                        numbers in Elias's gamma code: 1 is `1`, 2 is `010`, 5 is `00101`

Invariants:
- An array has exactly one list.  So whatever only moves lists, or tests them for equality, need not know headers.
- A flat array whose own NULLs happen to read as a header gets a real one before it.
- Importing this module does not load Arrow, because the driver uses it for small results.

Not here: how DuckDB's SQL recognises a header (`dsdb.sql.functions.arrays.duckdb_calls`); columns of lists (`array_lists`).
"""

import functools
import math
from collections.abc import Sequence
from decimal import Decimal
from typing import Any, NamedTuple

from dsdb.storage.arrays import DIMENSIONS_MAX, Array, Numbers, firsts_of, lengths_of, make_array
from dsdb.storage.datum import INT32_MAX, Datum, Kind

MARK = "010011011100010110100111001010000111101100101001"
"""Arbitrary, but it begins with NULL, so that one look tells nearly all flat arrays from others."""
HEADER_ITEMS_MAX = len(MARK) + 5 + DIMENSIONS_MAX * 2 * 67
"""A number has up to 34 bits, which take 67 places."""
FILLERS: dict[Kind, Datum] = {
    Kind.BOOL: False,
    Kind.FLOAT: 0.0,
    Kind.DECIMAL: Decimal(0),
    Kind.TEXT: "",
    Kind.INTERVAL: (0, 0, 0),
    Kind.UUID: bytes(16),
    Kind.ROW: (),
    Kind.BYTES: b"\x90",  # the bytes of the empty row, because DuckDB holds rows as bytes
    **dict.fromkeys((Kind.INT, Kind.DATE, Kind.TIME, Kind.TIMESTAMP), 0),
}
"""By the kind of the items.  A filler need not be a value of their SQL type."""
_SHAPES_CACHED_MAX = 1_024


class Header(NamedTuple):
    """A header that was read.  size: the places that it takes."""

    size: int
    lengths: Numbers
    firsts: Numbers


def listed(array: Array, filler: Any) -> tuple[Any, ...]:
    """Return the list of an array."""
    if isinstance(array, tuple) and (len(array) <= len(MARK) or array[0] is not None or _header(array) is None):
        return array
    return (*[filler if bit == "1" else None for bit in _bits(lengths_of(array), firsts_of(array))], *array)


def unlisted(items: tuple[Any, ...]) -> Array:
    """Undo `listed`."""
    if len(items) <= len(MARK) or items[0] is not None or (header := _header(items)) is None:
        return items
    return make_array(items[header.size :], header.lengths, header.firsts)


@functools.lru_cache(_SHAPES_CACHED_MAX)
def _bits(lengths: Numbers, firsts: Numbers) -> str:
    numbers = [len(lengths)]
    for length, first in zip(lengths, firsts):
        numbers += [length, 2 * first - 1 if first > 0 else 2 - 2 * first]
    return MARK + "".join([f"{number:0{2 * number.bit_length() - 1}b}" for number in numbers])


def _header(items: Sequence[Any]) -> Header | None:
    return header_of_bits("".join(["0" if item is None else "1" for item in items[:HEADER_ITEMS_MAX]]), len(items))


@functools.lru_cache(_SHAPES_CACHED_MAX)
def header_of_bits(bits: str, count: int) -> Header | None:
    """Return the header of a list of `count` places, or None if it has none.  bits: of its first HEADER_ITEMS_MAX places."""
    if not bits.startswith(MARK):
        return None
    at, numbers = len(MARK), list[int]()
    while not numbers or len(numbers) <= 2 * numbers[0]:
        digits = bits.find("1", at)
        end = 2 * digits - at + 1
        if digits < 0 or end > len(bits):
            return None
        at, numbers = end, [*numbers, int(bits[digits:end], 2)]
    lengths, firsts = tuple(numbers[1::2]), tuple([(number + 1) // 2 if number % 2 else 1 - number // 2 for number in numbers[2::2]])
    fits = len(lengths) <= DIMENSIONS_MAX and all(-INT32_MAX - 1 <= first <= INT32_MAX for first in firsts)
    return Header(at, lengths, firsts) if fits and at + math.prod(lengths) == count else None
