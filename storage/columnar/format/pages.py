"""Pages: a large chunk is stored as several values, so that a read of few rows loads few bytes.

    page    header │ validity bits │ numbers │ data │ end offsets of the dictionary's values
                     └ each section is compressed with lz4 if that pays

A page has the form of a whole chunk, and 2ⁿ rows; the last one may have fewer.  Each chunk has its own n, so pages have similar sizes.

Invariants:
- The pages of a chunk share its encoding, width, base and dictionary.  So a scan only concatenates their sections.
- Decoding raises CorruptionError if sizes, lengths or indexes do not fit the data.

Not here: how an Arrow array becomes these sections (`chunk`).
"""

import enum
import struct
from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.storage.errors import CorruptionError, ValueRangeError

Numbers = npt.NDArray[Any]

PAGE_BYTES = 16 << 10
"""Limit of an average page before compression (docs/decisions/storage.md)."""
PAGES_MAX = 64
"""Pages of a chunk.  The directory lists each one."""
SECTION_BYTES_MAX = 2**31 - 1
"""Limit of a section, because the offsets of Arrow's strings have 32 bits."""
UNSIGNED: dict[int, np.dtype[Any]] = {1: np.dtype("<u1"), 2: np.dtype("<u2"), 4: np.dtype("<u4"), 8: np.dtype("<u8")}
NUMBER_READERS = {width: struct.Struct(f"<{letter}").unpack_from for width, letter in zip((0, 1, 2, 4, 8), "BBHIQ")}
"""By width: the numbers of a `Page`, and an offset in bytes ─▶ a tuple with one number."""
read_bounds = struct.Struct("=2i").unpack_from
"""The offsets of a `Page`, and an offset in bytes ─▶ the bounds of one value."""
ONE_PAGE = 32
"""The shift of a chunk that is not divided."""
_LEAST_COMPRESSED_BYTES = 512
_WORTHWHILE_PERCENT = (50, 50, 75, 75)
"""A section is stored compressed if that leaves at most this percentage of its size.  For narrow numbers the limit is lower, because
decompressing them costs more time than a third less data saves."""
_REPEATED_BYTES_MAX = 2_048
"""A chunk with a larger dictionary is not divided, because each page would repeat it."""

_HEADER = struct.Struct("<BBBxIQ4I4I")
_codec = pa.Codec("lz4_raw")


class Encoding(enum.IntEnum):
    """The encoding of a chunk.  The numbers are stored on disk."""

    INTEGERS = 1
    RAW = 2
    TEXT = 3
    DICTIONARY = 4


_INTEGERS, _RAW, _TEXT, _DICTIONARY = Encoding
_ENCODINGS = {int(encoding): encoding for encoding in Encoding}


class Plain(NamedTuple):
    """A chunk or a page, not compressed."""

    encoding: Encoding
    width: int
    """Bytes of a number, or of a RAW value."""
    rows: int
    base: int
    sections: Sequence[Any]
    """Four buffers, in the order of the drawing."""


class Paged(NamedTuple):
    """The stored pages of a chunk."""

    shift: int
    """A row is in the page `row >> shift`."""
    pages: list[bytes]


def _require(fits: bool) -> None:
    if not fits:
        raise CorruptionError("the sections of a chunk do not fit together")


# ---- Writing ----


def shift_for(rows: int, size_bytes: int) -> int:
    """Choose the shift for a chunk of some size."""
    if size_bytes <= PAGE_BYTES:
        return ONE_PAGE
    return max((rows * PAGE_BYTES // size_bytes).bit_length() - 1, ((rows - 1) // PAGES_MAX).bit_length())


def paged(plain: Plain, *, in_pages: bool) -> Paged:
    """Encode a chunk, as several pages if that is allowed and pays.  Raises ValueRangeError above 2 GiB."""
    _, numbers, data, ends = map(len, plain.sections)
    is_dictionary = plain.encoding is _DICTIONARY
    may_divide = in_pages and not (is_dictionary and data + ends > _REPEATED_BYTES_MAX)
    shift = shift_for(plain.rows, numbers if is_dictionary else numbers + data) if may_divide else ONE_PAGE
    return Paged(shift, divided(plain, shift))


def divided(plain: Plain, shift: int) -> list[bytes]:
    """Encode a chunk as pages of `1 << shift` rows."""
    encoding, width, rows, base, (validity, numbers, data, ends) = plain
    if rows <= 1 << shift:
        return [sealed(plain)]
    pages, valid, at = [], valid_rows(plain), 0
    for begin in range(0, rows, 1 << shift):
        end = min(begin + (1 << shift), rows)
        bits = validity if valid is None else np.packbits(valid[begin:end], bitorder="little").tobytes()
        own_numbers, own_data = numbers[begin * width : end * width], data
        if encoding in (_RAW, _TEXT):
            size = (end - begin) * width if encoding is _RAW else int(np.frombuffer(own_numbers, UNSIGNED[width]).sum())
            own_data, at = data[at : at + size], at + size
        pages.append(sealed(Plain(encoding, width, end - begin, base, (bits, own_numbers, own_data, ends))))
    return pages


def sealed(plain: Plain) -> bytes:
    """Encode one page.  Raises ValueRangeError above 2 GiB."""
    encoding, width, rows, base, sections = plain
    flags, stored = 0, []
    for index, section in enumerate(sections):
        if len(section) > SECTION_BYTES_MAX:
            raise ValueRangeError(f"{len(section)} bytes in one column of a block")
        if len(section) >= _LEAST_COMPRESSED_BYTES:
            smaller = _codec.compress(section, asbytes=True)
            if len(smaller) <= len(section) * _WORTHWHILE_PERCENT[index] // 100:
                flags |= 1 << index
                section = smaller
        stored.append(section)
    return b"".join([_HEADER.pack(encoding, flags, width, rows, base, *map(len, sections), *map(len, stored)), *stored])


# ---- Reading whole chunks ----


def opened(stored: bytes | memoryview) -> Plain:
    """Decompress a page.  Sections that were not compressed are slices of it.  Raises CorruptionError."""
    if len(stored) < _HEADER.size:
        raise CorruptionError("a chunk without its header")
    encoding, flags, width, rows, base, *sizes = _HEADER.unpack_from(stored)
    if encoding not in _ENCODINGS:
        raise CorruptionError(f"a chunk of the unknown encoding {encoding}")
    numbers_at = _HEADER.size + sizes[4]
    data_at = numbers_at + sizes[5]
    ends_at = data_at + sizes[6]
    _require(ends_at + sizes[7] == len(stored))
    sections = [stored[_HEADER.size : numbers_at], stored[numbers_at:data_at], stored[data_at:ends_at], stored[ends_at:]]
    for index in range(4) if flags else ():
        if flags & 1 << index:
            try:
                sections[index] = _codec.decompress(sections[index], sizes[index], asbytes=True)
            except (pa.ArrowException, OSError, ValueError) as error:
                raise CorruptionError(f"a chunk cannot be decompressed: {error}") from error
    _require(list(map(len, sections)) == sizes[:4])
    return Plain(_ENCODINGS[encoding], width, rows, base, sections)


def concatenated(pages: Sequence[bytes]) -> Plain:
    """Decompress all pages of a chunk.  Raises CorruptionError."""
    plains = [opened(memoryview(page)) for page in pages]
    if len(plains) == 1:
        return plains[0]
    encodings, widths, rows, bases, sections = zip(*plains)
    validities, numbers, data, ends = zip(*sections)
    _require(len(set(zip(encodings, widths, bases, map(bool, validities)))) == 1)
    validity = b"".join(validities)
    if validity and rows[0] % 8:
        validity = np.packbits(np.concatenate([_bits(*page) for page in zip(validities, rows)]), bitorder="little").tobytes()
    if encodings[0] is _DICTIONARY:
        data = data[:1]
    return Plain(encodings[0], widths[0], sum(rows), bases[0], (validity, b"".join(numbers), b"".join(data), bytes(ends[0])))


def _bits(validity: bytes, rows: int) -> npt.NDArray[np.bool_]:
    _require(len(validity) == (rows + 7) // 8)
    return np.unpackbits(np.frombuffer(validity, np.uint8), count=rows, bitorder="little").view(np.bool_)


def valid_rows(plain: Plain) -> npt.NDArray[np.bool_] | None:
    """Return which rows are not NULL; None if the chunk has no NULLs."""
    return _bits(plain.sections[0], plain.rows) if len(plain.sections[0]) else None


def numbers_of(plain: Plain) -> Numbers | None:
    """Return the number of each row; None if all are 0."""
    if not plain.width or plain.encoding is _RAW:
        return None
    _require(plain.width in UNSIGNED and len(plain.sections[1]) == plain.rows * plain.width)
    return np.frombuffer(plain.sections[1], UNSIGNED[plain.width])


def offsets_of(plain: Plain, numbers: Numbers | None) -> npt.NDArray[np.int32]:
    """Return the bounds of the values in the data of TEXT or a DICTIONARY."""
    if plain.encoding is _TEXT:
        offsets = np.zeros(plain.rows + 1, np.int32)
        if numbers is not None:
            numbers.cumsum(out=offsets[1:], dtype=np.int32)
    else:
        _require(len(plain.sections[3]) % 4 == 0)
        offsets = np.frombuffer(bytes(4) + plain.sections[3], np.int32)
        _require((0 if numbers is None else int(numbers.max())) < len(offsets) - 1 and bool((offsets[1:] >= offsets[:-1]).all()))
    _require(offsets.item(-1) == len(plain.sections[2]))
    return offsets


# ---- Reading single values ----


class Page(msgspec.Struct, frozen=True, gc=False):
    """A decompressed page.  The garbage collector tracks neither it nor its fields, so a cache may hold any number."""

    encoding: Encoding
    rows: int
    least: int
    """The base, as a signed number."""
    validity: bytes
    width: int
    """Bytes of a number; 0 if all rows share one zero byte."""
    numbers: bytes
    data: bytes
    offsets: bytes
    """Those of `offsets_of`; empty for values of fixed length."""
    size_bytes: int
    """Approximate memory use."""

    @classmethod
    def of(cls, stored: bytes) -> "Page":
        """Decompress a page.  Raises CorruptionError."""
        encoding, width, rows, base, sections = plain = opened(stored)
        _require(len(sections[0]) in (0, (rows + 7) // 8) and (encoding is not _RAW or len(sections[2]) == rows * width))
        numbers = numbers_of(plain)
        offsets = offsets_of(plain, numbers).tobytes() if encoding >= _TEXT else b""
        size_bytes = sum(map(len, sections)) + len(offsets) + 384
        width, packed = (0, b"\x00") if numbers is None else (width, sections[1])
        return cls(encoding, rows, base - (base >> 63 << 64), sections[0], width, packed, sections[2], offsets, size_bytes)

    def number_array(self) -> Numbers:
        """Return the number of each row."""
        return np.ndarray(self.rows, UNSIGNED[self.width or 1], self.numbers, strides=(self.width,))

    def value(self, row: int) -> Any:
        """Return a value: an integer (a decimal unscaled), otherwise bytes; None for NULL."""
        if self.validity and not self.validity[row >> 3] >> (row & 7) & 1:
            return None
        if self.encoding is _RAW:
            width = len(self.data) // self.rows
            return self.data[row * width : (row + 1) * width]
        (number,) = NUMBER_READERS[self.width](self.numbers, row * self.width)
        if self.encoding is _INTEGERS:
            return self.least + number
        begin, end = read_bounds(self.offsets, 4 * (number if self.encoding is _DICTIONARY else row))
        return self.data[begin:end]
