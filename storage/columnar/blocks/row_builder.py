"""Builds the stored values of a few rows from the pages that have them, one column after the other, without decoding the other rows.

Invariants:
- The result is the same as that of `RowCodec.encode`.
"""

import struct
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import repeat
from operator import add
from typing import Any

import msgspec

from dsdb.storage.columnar.blocks.directory_entry import PAGE_STEP, BlockEntry
from dsdb.storage.columnar.blocks.pages import ONE_PAGE, Page
from dsdb.storage.encoding.row_codec import RowLayout, codec_for

_AS_BYTES = {"f": "4s", "d": "8s", "iiq": "16s"}
"""Fixed columns whose chunks have the bytes of the row's head already."""


class _Packer:
    """Makes row values of one layout from the values of pages."""

    def __init__(self, layout: RowLayout) -> None:
        shape = self._shape = codec_for(layout).shape
        letters = [_AS_BYTES.get(each, each) for each in shape.letters]
        self._pack = struct.Struct(f"<I{shape.bitmap_bytes}s{''.join(letters)}{'I' * len(shape.variable)}").pack
        self._fixed = [position for position, each in enumerate(letters) if each]
        self._wide = [position for position, each in enumerate(letters) if each == "16s"]
        """Positions of columns with 16 bytes in a row.  A page has small decimals as integers."""
        self._fillers = [b"" if each[-1:] in ("", "s") else 0 for each in letters]
        """What a row has in the place of a NULL."""

    def rows(self, columns: list[list[Any]], nullable: Sequence[int], count: int) -> list[bytes]:
        shape = self._shape
        bitmaps = self._replace_nulls(columns, nullable, count)
        for at in self._wide:
            columns[at] = [value.to_bytes(16, "little", signed=True) if type(value) is int else value for value in columns[at]]
        tails = list(map(columns.__getitem__, shape.variable))
        ends: list[list[int]] = []
        for tail in tails:
            ends.append(list(map(add, ends[-1], map(len, tail)) if ends else map(len, tail)))
        heads = map(self._pack, repeat(shape.layout_id), bitmaps, *map(columns.__getitem__, self._fixed), *ends)
        return list(map(b"".join, zip(heads, *tails)) if tails else heads)

    def _replace_nulls(self, columns: list[list[Any]], nullable: Sequence[int], count: int) -> list[bytes]:
        """Replace the NULLs in columns, and return the bitmap of each row."""
        bits: dict[int, int] = {}
        for position in nullable:
            column = columns[position]
            if None in column:
                for at, value in enumerate(column):
                    if value is None:
                        column[at] = self._fillers[position]
                        bits[at] = bits.get(at, 0) | 1 << position
        # `struct` pads an empty bitmap with zeros.
        bitmaps = [b""] * count
        for at, number in bits.items():
            bitmaps[at] = number.to_bytes(self._shape.bitmap_bytes, "little")
        return bitmaps


_packer_for = lru_cache(maxsize=4096)(_Packer)


class RowBuilder(msgspec.Struct, gc=False):
    """For the rows of one layout in one run.  It holds the pages that were needed so far."""

    packer: _Packer
    columns: tuple[tuple[int, int], ...]
    """Slot and shift of each column of the layout."""
    nullable: tuple[int, ...]
    """Positions of the columns with NULLs."""
    pages: dict[int, Page]
    """By slot."""
    size_bytes: int = 512

    @classmethod
    def of(cls, run: BlockEntry, place: int) -> "RowBuilder":
        """Return a builder without pages for one of a run's layouts."""
        slots, with_nulls = run.layout_slots[place], {zone.slot for zone in run.zones if zone.null_count}
        columns = tuple([(slot, run.shifts.get(slot, ONE_PAGE)) for slot in slots])
        return cls(_packer_for(run.layouts[place]), columns, tuple([at for at, slot in enumerate(slots) if slot in with_nulls]), {})

    def missing(self, rows: Sequence[int]) -> list[int]:
        """Return the slots of the pages that it lacks for some rows."""
        return sorted({slot + (row >> shift) * PAGE_STEP for slot, shift in self.columns for row in rows}.difference(self.pages))

    def add(self, pages: Mapping[int, Page]) -> None:
        """Take pages, by slot."""
        self.pages.update(pages)
        self.size_bytes += sum([page.size_bytes for page in pages.values()])

    def values(self, rows: Sequence[int]) -> list[bytes]:
        """Return the stored values of at least one row.  Raises KeyError if a page is missing."""
        pages, count, columns = self.pages, len(rows), list[list[Any]]()
        first, last = min(rows), max(rows)
        for slot, shift in self.columns:
            number, mask = first >> shift, (1 << shift) - 1
            if count == 1:
                columns.append([pages[slot + number * PAGE_STEP].value(first & mask)])
            elif number == last >> shift:
                columns.append(pages[slot + number * PAGE_STEP].values([row & mask for row in rows] if number else rows))
            else:
                columns.append([pages[slot + (row >> shift) * PAGE_STEP].value(row & mask) for row in rows])
        return self.packer.rows(columns, self.nullable, count)
