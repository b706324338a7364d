"""Builds the stored values of a few rows from the pages that have them, without decoding the other rows.

Each layout has one compiled loop over rows.  Most reads want very few rows, so it has no work before the first.

Invariants:
- The result is the same as that of `RowCodec.encode`.
"""

import struct
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import Any, TypeAlias, cast

import msgspec

from dsdb.storage.columnar.format.directory_entry import PAGE_STEP, BlockEntry
from dsdb.storage.columnar.format.pages import ONE_PAGE, Encoding, Page
from dsdb.storage.encoding.row_codec import RowLayout, codec_for

_AS_BYTES = {"f": "4s", "d": "8s", "iiq": "16s"}
"""Fixed columns whose chunks have the bytes of the row's head already."""

_Build: TypeAlias = Callable[[Sequence[int], Mapping[int, Page], int, Sequence[int]], list[bytes]]
"""Rows, and the fields `pages`, `least_shift` and `columns` of a `RowBuilder` ─▶ values."""


@lru_cache(maxsize=4096)
def _compile(layout: RowLayout) -> _Build:
    shape = codec_for(layout).shape
    letters = [_AS_BYTES.get(each, each) for each in shape.letters]
    columns = range(len(letters))
    fixed = [f"v{at}" for at in columns if letters[at]]
    ends = [f"(end := end + len(v{at}))" for at in shape.variable]
    head = f"pack({', '.join([str(shape.layout_id), f'''nulls.to_bytes({shape.bitmap_bytes}, 'little')''', *fixed, *ends])})"
    lines = [
        "def build(rows, pages, least_shift, columns):",
        f"    ({''.join(f'slot{at}, shift{at}, mask{at}, ' for at in columns)}) = columns",
        "    values, part = [], None",
        "    for row in rows:",
        "        if row >> least_shift != part:",
        "            part = row >> least_shift",
        *[f"            page{at} = pages[slot{at} + (row >> shift{at}) * {PAGE_STEP}]" for at in columns],
        "        nulls = end = 0",
        *[f"        {line}" for at in columns for line in _lines_of_column(at, letters[at])],
        f"        values.append(join(({head}, {''.join(f'v{at}, ' for at in shape.variable)})))",
        "    return values",
    ]
    pack = struct.Struct(f"<I{shape.bitmap_bytes}s{''.join(letters)}{'I' * len(shape.variable)}").pack
    scope: dict[str, Any] = {"pack": pack, "join": b"".join, "DICTIONARY": Encoding.DICTIONARY}
    exec("\n".join(lines), scope)
    return cast(_Build, scope["build"])


def _lines_of_column(position: int, letter: str) -> list[str]:
    """Return the statements that read one value of a row.  For integers and texts they spell out `Page.value`, which halves their time."""
    page, value, is_integer = f"page{position}", f"v{position}", letter[-1:] not in ("", "s")
    if is_integer:
        read = f"{value} = {page}.least + {page}.numbers.item(at)"
    elif not letter:
        read = f"at = {page}.numbers.item(at) if {page}.encoding is DICTIONARY else at; "
        read += f"{value} = {page}.data[{page}.offsets.item(at) : {page}.offsets.item(at + 1)]"
    else:
        # A page has the small values of a wide decimal as integers.
        read = f"{value} = {page}.value(at); {value} = {value}.to_bytes(16, 'little', signed=True) if type({value}) is int else {value}"
    return [
        f"at = row & mask{position}",
        f"if {page}.validity and not {page}.validity[at >> 3] >> (at & 7) & 1:",
        f"    {value} = {0 if is_integer else b''!r}; nulls |= {1 << position}",
        f"else: {read}",
    ]


class RowBuilder(msgspec.Struct, gc=False):
    """For the rows of one layout in one run.  It holds the pages that were needed so far."""

    build: _Build
    columns: tuple[int, ...]
    """Slot, shift and mask of the first column of the layout, then of the second, and so on."""
    least_shift: int
    """Rows that are equal after this shift have the same pages."""
    pages: dict[int, Page]
    """By slot."""
    size_bytes: int = 512

    @classmethod
    def of(cls, run: BlockEntry, place: int) -> "RowBuilder":
        """Return a builder without pages for one of a run's layouts."""
        shifts = [run.shifts.get(slot, ONE_PAGE) for slot in run.layout_slots[place]]
        least_shift = min(shifts, default=ONE_PAGE)
        masks = [(1 << min(shift, run.rows.bit_length())) - 1 for shift in shifts]
        columns = tuple([number for column in zip(run.layout_slots[place], shifts, masks) for number in column])
        return cls(_compile(run.layouts[place]), columns, least_shift, {})

    def missing(self, rows: Sequence[int]) -> list[int]:
        """Return the slots of the pages that it lacks for some rows."""
        chunks = zip(self.columns[::3], self.columns[1::3])
        return sorted({slot + (row >> shift) * PAGE_STEP for slot, shift in chunks for row in rows}.difference(self.pages))

    def add(self, pages: Mapping[int, Page]) -> None:
        """Take pages, by slot."""
        self.pages.update(pages)
        self.size_bytes += sum([page.size_bytes for page in pages.values()])

    def values(self, rows: Sequence[int]) -> list[bytes]:
        """Return the stored values of rows.  Raises KeyError if a page is missing."""
        return self.build(rows, self.pages, self.least_shift, self.columns)
