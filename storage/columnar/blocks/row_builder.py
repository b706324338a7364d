"""Builds the stored values of rows from the pages that have them, without decoding the other rows.

    few rows, or scattered ones     one compiled loop over rows for each layout, which has no work before the first
    many rows of each page          one step of NumPy or Arrow for each page

A *stripe* is a series of rows that have the same pages.  The loop gets the buffers of a stripe as one flat tuple, because scattered rows
spend most of their time on misses of the processor's cache, one for each object on the way to a value.

Invariants:
- The result is the same as that of `RowCodec.encode`.
"""

import struct
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Any, TypeAlias, cast

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.format.directory_entry import PAGE_STEP, BlockEntry
from dsdb.storage.columnar.format.key_run import Places
from dsdb.storage.columnar.format.pages import NUMBER_READERS, ONE_PAGE, Encoding, Page, read_bounds
from dsdb.storage.encoding.row_batches import joined_rows
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.encoding.row_head import LAYOUT_ID_BYTES, HeadShape

with deferrable_imports():
    import pyarrow.compute as pc

_AS_BYTES = {"f": "4s", "d": "8s", "iiq": "16s"}
"""Fixed columns whose chunks have the bytes of the row's head already."""

FEW_ROWS = 256
"""Up to this number of rows, and ROWS_FOR_PAGE more for each further page, the loop is faster."""
ROWS_FOR_PAGE = 12
COMPILED_COLUMNS_MAX, WIDE_FEW_ROWS = 128, 16
"""Compiling the loop holds the event loop for 0.3 ms a column.  So a wider layout compiles it only for reads of so few rows."""

_PageRows: TypeAlias = Places | slice
"""Rows of one page.  Those of a scan are adjacent, and a slice spares copying them."""
_Stripes: TypeAlias = dict[int, tuple[object, ...]]
_Build: TypeAlias = Callable[[Sequence[int], Mapping[int, Page], _Stripes, int, Sequence[int]], list[bytes]]
"""Rows, pages by slot, and the fields `stripes`, `least_shift` and `columns` of a `RowBuilder` ─▶ values."""


@lru_cache(maxsize=4096)
def _compile(layout: RowLayout) -> _Build:
    shape = codec_for(layout).shape
    letters = [_AS_BYTES.get(each, each) for each in shape.letters]
    columns = range(len(letters))
    fixed = [f"v{at}" for at in columns if letters[at]]
    ends = [f"(end := end + len(v{at}))" for at in shape.variable]
    head = f"pack({', '.join([str(shape.layout_id), f'''nulls.to_bytes({shape.bitmap_bytes}, 'little')''', *fixed, *ends])})"
    reads = [_read_of_column(at, letters[at]) for at in columns]
    fields = {f"{name}{at}": term for at in columns for name, term in reads[at][0].items()}
    lines = [
        "def build(rows, pages, stripes, least_shift, columns):",
        "    values, stripe = [], None",
        "    for row in rows:",
        "        if row >> least_shift != stripe:",
        "            if (stripe := row >> least_shift) not in stripes:",
        *[f"                page{at} = pages[columns[{3 * at}] + (row >> columns[{3 * at + 1}]) * {PAGE_STEP}]" for at in columns],
        f"                stripes[stripe] = ({''.join(f'{term}, ' for term in fields.values())})",
        f"            [{', '.join(fields)}] = stripes[stripe]",
        "        nulls = end = 0",
        *[f"        {line}" for _, own in reads for line in own],
        f"        values.append(join(({head}, {''.join(f'v{at}, ' for at in shape.variable)})))",
        "    return values",
    ]
    pack = struct.Struct(f"<I{shape.bitmap_bytes}s{''.join(letters)}{'I' * len(shape.variable)}").pack
    scope: dict[str, Any] = {"pack": pack, "join": b"".join, "DICTIONARY": Encoding.DICTIONARY}
    scope |= {"readers": NUMBER_READERS, "bounds": read_bounds}
    exec("\n".join(lines), scope)
    return cast(_Build, scope["build"])


def _read_of_column(position: int, letter: str) -> tuple[dict[str, str], list[str]]:
    """Return a column's fields in a stripe, with their expressions, and the statements that read one value from them.

    For integers and texts they spell out `Page.value`, which halves their time.
    """
    page, value, is_integer = f"page{position}", f"v{position}", letter[-1:] not in ("", "s")
    fields = {"mask": f"columns[{3 * position + 2}]", "validity": f"{page}.validity"}
    number = f"readers[width{position}](numbers{position}, at * width{position})[0]"
    if is_integer:
        fields |= {name: f"{page}.{name}" for name in ("width", "numbers", "least")}
        read = f"{value} = least{position} + {number}"
    elif not letter:
        fields |= {name: f"{page}.{name}" for name in ("width", "data", "offsets")}
        fields["numbers"] = f"{page}.numbers if {page}.encoding is DICTIONARY else None"
        read = f"low, high = bounds(offsets{position}, 4 * (at if numbers{position} is None else {number})); "
        read += f"{value} = data{position}[low:high]"
    else:
        fields["page"] = page
        # A page has the small values of a wide decimal as integers.
        read = f"{value} = {page}.value(at); {value} = {value}.to_bytes(16, 'little', signed=True) if type({value}) is int else {value}"
    return fields, [
        f"at = row & mask{position}",
        f"if validity{position} and not validity{position}[at >> 3] >> (at & 7) & 1:",
        f"    {value} = {0 if is_integer else b''!r}; nulls |= {1 << position}",
        f"else: {read}",
    ]


class RowBuilder(msgspec.Struct, gc=False):
    """For the rows of one layout in one run."""

    shape: HeadShape
    build: _Build
    columns: tuple[int, ...]
    """Slot, shift and mask of the first column of the layout, then of the second, and so on."""
    least_shift: int
    """Rows that are equal after this shift have the same pages."""
    is_wide: bool = False
    stripes: _Stripes = {}
    """The fields of the stripes that the loop has read, by `row >> least_shift`."""

    @classmethod
    def of(cls, run: BlockEntry, place: int) -> "RowBuilder":
        """Return a builder for one of a run's layouts."""
        shifts = [run.shifts.get(slot, ONE_PAGE) for slot in run.layout_slots[place]]
        masks = [(1 << min(shift, run.rows.bit_length())) - 1 for shift in shifts]
        columns = tuple([number for column in zip(run.layout_slots[place], shifts, masks) for number in column])
        layout, is_wide = run.layouts[place], len(shifts) > COMPILED_COLUMNS_MAX
        build: _Build = (lambda *arguments: _compile(layout)(*arguments)) if is_wide else _compile(layout)
        return cls(codec_for(layout).shape, build, columns, min(shifts, default=ONE_PAGE), is_wide)

    def slots(self, rows: Sequence[int]) -> set[int]:
        """Return the slots of the pages that have some rows."""
        firsts, chunks = {row >> self.least_shift << self.least_shift for row in rows}, zip(self.columns[::3], self.columns[1::3])
        return {slot + (row >> shift) * PAGE_STEP for slot, shift in chunks for row in firsts}

    def values(self, rows: Sequence[int], pages: Mapping[int, Page]) -> list[bytes]:
        """Return the stored values of at least one row.  They should ascend or descend.  Raises KeyError if a page is missing."""
        if len(rows) <= (WIDE_FEW_ROWS if self.is_wide else FEW_ROWS) + ROWS_FOR_PAGE * (abs(rows[-1] - rows[0]) >> self.least_shift):
            return self.build(rows, pages, self.stripes, self.least_shift, self.columns)
        shape, places = self.shape, rows if isinstance(rows, range) and rows.step == 1 else np.array(rows, np.int64)
        heads = np.zeros((len(rows), shape.head_bytes), np.uint8)
        heads[:, :LAYOUT_ID_BYTES] = list(shape.layout_id.to_bytes(LAYOUT_ID_BYTES, "little"))
        tails: list[pa.Array] = []
        pieces = {shift: _by_page(places, shift) for shift in dict.fromkeys(self.columns[1::3])}
        for position, (start, stop) in enumerate(pairwise([*shape.offsets, shape.ends_offset])):
            slot, shift = self.columns[3 * position : 3 * position + 2]
            texts = []
            for number, own, at in pieces[shift]:
                page = pages[slot + number * PAGE_STEP]
                valid = np.unpackbits(np.frombuffer(page.validity, np.uint8), bitorder="little")[at] if page.validity else None
                if valid is not None:
                    heads[own, LAYOUT_ID_BYTES + (position >> 3)] |= (valid ^ 1) << (position & 7)
                if start < stop:
                    fixed = _fixed_values(page, at, stop - start)
                    heads[own, start:stop] = fixed if valid is None else fixed * valid[:, None]
                else:
                    texts.append(_texts(page, at, valid))
            if texts:
                tails.append(pa.concat_arrays(texts).cast(pa.large_binary()))
        return joined_rows(shape, heads, tails)


def _by_page(rows: Places | range, shift: int) -> Sequence[tuple[int, slice, _PageRows]]:
    """Divide rows where their page changes.  Return for each piece its page, its place among the rows, and its rows within the page."""
    if isinstance(rows, range):
        pieces = []
        for number in range(rows[0] >> shift, (rows[-1] >> shift) + 1):
            first = number << shift
            begin, end = max(rows.start, first), min(rows.stop, first + (1 << shift))
            pieces.append((number, slice(begin - rows.start, end - rows.start), slice(begin - first, end - first)))
        return pieces
    numbers, within = rows >> shift, rows & (1 << shift) - 1
    cuts = [0, *(np.flatnonzero(numbers[1:] != numbers[:-1]) + 1).tolist(), len(rows)]
    return [(numbers.item(begin), slice(begin, end), within[begin:end]) for begin, end in pairwise(cuts)]


def _fixed_values(page: Page, rows: _PageRows, width: int) -> npt.NDArray[np.uint8]:
    """Return values as they stand in the heads of their rows, one in each row of a matrix; anything for NULL."""
    if page.encoding is not Encoding.INTEGERS:
        raw: npt.NDArray[np.uint8] = np.frombuffer(page.data, np.uint8).reshape(page.rows, -1)[rows, :width]
        return raw
    numbers = page.number_array()[rows].astype("<i8") + page.least
    # A page has the small values of a wide decimal as integers.
    words = np.stack([numbers, numbers >> 63], axis=1) if width > numbers.itemsize else numbers[:, None]
    return words.view(np.uint8)[:, :width]


def _texts(page: Page, rows: _PageRows, valid: npt.NDArray[np.uint8] | None) -> pa.Array:
    """Return values of variable length; empty ones for NULL."""
    values = pa.Array.from_buffers(pa.binary(), len(page.offsets) // 4 - 1, [None, pa.py_buffer(page.offsets), pa.py_buffer(page.data)])
    at = page.number_array()[rows] if page.encoding is Encoding.DICTIONARY else rows
    found = values[at] if isinstance(at, slice) else values.take(pa.array(at))
    return found if valid is None else pc.if_else(pa.array(valid.view(np.bool_)), found, b"")
