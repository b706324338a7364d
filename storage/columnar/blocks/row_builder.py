"""Builds the stored values of a few rows from the chunks of a block, one column after the other, without decoding the other rows.

Invariants:
- The result is the same as that of `RowCodec.encode`.
"""

import struct
from collections.abc import Sequence
from itertools import repeat
from operator import add
from typing import Any

from dsdb.storage.columnar.blocks.chunk import Chunk, Encoding
from dsdb.storage.encoding.row_head import HeadShape

_AS_BYTES = {"f": "4s", "d": "8s", "iiq": "16s"}
"""Fixed columns whose chunks have the bytes of the row's head already."""


class RowBuilder:
    """For the rows of one layout in one block."""

    def __init__(self, shape: HeadShape, chunks: Sequence[Chunk]) -> None:
        """chunks: one for each column of the layout."""
        self._shape = shape
        letters = [_AS_BYTES.get(each, each) for each in shape.letters]
        self._pack = struct.Struct(f"<I{shape.bitmap_bytes}s{''.join(letters)}{'I' * len(shape.variable)}").pack
        self._chunks = chunks
        self._fixed = [position for position, each in enumerate(letters) if each]
        self._wide = [at for at, chunk in enumerate(chunks) if letters[at] == "16s" and chunk.encoding is Encoding.INTEGERS]
        """Positions of decimals that have 16 bytes in a row, and fewer in the chunk."""
        self._nullable = [(at, 0 if chunk.encoding is Encoding.INTEGERS else b"") for at, chunk in enumerate(chunks) if chunk.null_count]
        """Positions of the columns with NULLs, and what a row has in the place of a NULL."""

    def values(self, rows: Sequence[int]) -> list[bytes]:
        """Return the stored values of rows."""
        shape = self._shape
        columns: list[list[Any]] = [chunk.stored_values(rows) for chunk in self._chunks]
        bitmaps = self._replace_nulls(columns, len(rows))
        for position in self._wide:
            columns[position] = [number.to_bytes(16, "little", signed=True) for number in columns[position]]
        tails = list(map(columns.__getitem__, shape.variable))
        ends: list[list[int]] = []
        for tail in tails:
            ends.append(list(map(add, ends[-1], map(len, tail)) if ends else map(len, tail)))
        heads = map(self._pack, repeat(shape.layout_id), bitmaps, *map(columns.__getitem__, self._fixed), *ends)
        return list(map(b"".join, zip(heads, *tails)) if tails else heads)

    def _replace_nulls(self, columns: list[list[Any]], count: int) -> list[bytes]:
        """Replace the NULLs in columns, and return the bitmap of each row."""
        bits: dict[int, int] = {}
        for position, filler in self._nullable:
            column = columns[position]
            if None in column:
                for at, value in enumerate(column):
                    if value is None:
                        column[at] = filler
                        bits[at] = bits.get(at, 0) | 1 << position
        # `struct` pads an empty bitmap with zeros.
        bitmaps = [b""] * count
        for at, number in bits.items():
            bitmaps[at] = number.to_bytes(self._shape.bitmap_bytes, "little")
        return bitmaps
