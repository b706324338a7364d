"""The stored form of a block's column: an Arrow array, as small as possible without slowing down decoding.

    encoding     types                                       numbers                          data
    INTEGERS     bool, integers, dates, times, decimals      0, 1, 2, 4 or 8 bytes a row
    RAW          floats, wide decimals, intervals, UUIDs                                      the values, concatenated
    TEXT         string, binary                              lengths, 1, 2 or 4 bytes a row   the values, concatenated
    DICTIONARY   string, binary with few distinct values     indexes, 0, 1 or 2 bytes a row   the distinct values, concatenated

Lists are stored as binary (`array_encoding`).

Narrow numbers save as much as compression, and decoding them is one addition.  RocksDB does not compress chunks: that made scans five times
as slow.

Invariants:
- Decoding returns the same array, bit by bit, including NaN and −0.0.  The bytes under a NULL may differ.
- Decoding checks that sizes, lengths and indexes fit the data, and raises CorruptionError otherwise.

Not here: headers and compression (`pages`); checksums, and which chunk is which column (`directory_entry`).
"""

from collections.abc import Sequence
from functools import lru_cache
from itertools import pairwise, product
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.format.pages import (
    SECTION_BYTES_MAX,
    UNSIGNED,
    Encoding,
    Numbers,
    Plain,
    concatenated,
    numbers_of,
    offsets_of,
    valid_rows,
)
from dsdb.storage.encoding.array_encoding import bytes_to_lists, lists_to_bytes
from dsdb.storage.encoding.row_arrow import narrow_type
from dsdb.storage.errors import CorruptionError, ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

DICTIONARY_VALUES_MAX = 4096
DICTIONARY_SHARE = 8
"""Minimum number of rows for each value of a dictionary."""
_SAMPLE_ROWS = 1024
_MASK64 = (1 << 64) - 1

VALUES_MAX = 8
"""Distinct values at most.  With more, the table of combinations would be too large."""
DATA_BYTES_MAX = 512
"""Total length of the distinct values at most.  Longer texts are copied about as fast one by one."""
ROWS_MIN = 1_024
"""For fewer rows, building a table costs more than it saves."""
_TABLES_KEPT = 32
"""Cached tables.  A table takes up to half a megabyte, and mostly some kilobytes."""


class Patch:
    """New values for some rows of a chunk."""

    __slots__ = ("places", "prepared", "values")

    def __init__(self, places: npt.NDArray[np.int64], values: pa.Array) -> None:
        """places: positions of the rows, ascending.  values: the new values, of the column's type, or as a dictionary for a DICTIONARY."""
        self.places = places
        self.values = values
        self.prepared: Any = None
        """Intermediate result of the chunk that applied the patch first, which later scans use again."""


class _PreparedTexts(NamedTuple):
    """New texts for some rows, and the changes of the offsets."""

    kept: list[slice]
    """The data between replaced texts: before each, and after the last."""
    fresh: list[bytes]
    shifts: npt.NDArray[np.int32]
    """By how much consecutive offsets change, for each run of offsets."""
    counts: npt.NDArray[np.int64]
    """The length of each run."""


# ---- Encoding -----------------------------------------------------------------------------------------------------------------------


def encode_chunk(array: pa.Array) -> Plain:
    """Encode a column.  Its type must be one that `arrow_type` returns."""
    if pa.types.is_list(array.type):
        array = lists_to_bytes(array).cast(pa.binary())
    valid = array.is_valid().to_numpy(zero_copy_only=False) if array.null_count else None
    validity = b"" if valid is None else np.packbits(valid, bitorder="little").tobytes()
    if is_text(array.type):
        return _encode_text(array, validity)
    width = _fixed_width(array.type)
    integers = as_integers(array)
    if integers is None:
        raw = _raw_matrix(array, width)
        if valid is not None:
            raw = raw * valid[:, None]
        return Plain(Encoding.RAW, width, len(array), 0, (validity, b"", raw.tobytes(), b""))
    least, narrow = subtract_least(integers, valid)
    return Plain(Encoding.INTEGERS, _width_of(narrow), len(array), least, (validity, _bytes_of(narrow), b"", b""))


def encode_numbers(numbers: npt.NDArray[np.uint64]) -> Plain:
    """Encode unsigned 64-bit numbers as a chunk."""
    least, narrow = subtract_least(numbers, None)
    return Plain(Encoding.INTEGERS, _width_of(narrow), len(numbers), least, (b"", _bytes_of(narrow), b"", b""))


def is_text(data_type: pa.DataType) -> bool:
    """Return whether a type is string or binary."""
    return bool(pa.types.is_string(data_type) or pa.types.is_binary(data_type))


def subtract_least(integers: npt.NDArray[np.uint64], valid: npt.NDArray[np.bool_] | None) -> tuple[int, Numbers | None]:
    """Return the least number (as signed), and the differences to it in the narrowest unsigned type; None if all numbers are equal."""
    signed = integers.view(np.int64)
    known = signed if valid is None else signed[valid]
    if len(known) == 0:
        return 0, None
    least, most = int(known.min()), int(known.max())
    if least == most:
        return least & _MASK64, None
    width = next(width for width in UNSIGNED if most - least < 1 << (8 * width))
    narrow = (integers - np.uint64(least & _MASK64)).astype(UNSIGNED[width])
    if valid is not None:
        narrow *= valid
    return least & _MASK64, narrow


def _width_of(narrow: Numbers | None) -> int:
    return 0 if narrow is None else narrow.dtype.itemsize


def _bytes_of(narrow: Numbers | None) -> bytes:
    return b"" if narrow is None else narrow.tobytes()


def _fixed_width(data_type: pa.DataType) -> int:
    """Return the bytes of a value; 1 for a bool."""
    width: int = data_type.bit_width
    return max(width // 8, 1)


def _raw_matrix(array: pa.Array, width: int) -> npt.NDArray[np.uint8]:
    buffer = array.buffers()[1]
    raw = np.frombuffer(buffer, np.uint8) if buffer is not None else np.zeros(0, np.uint8)
    return raw[array.offset * width : (array.offset + len(array)) * width].reshape(len(array), width)


def as_integers(array: pa.Array) -> npt.NDArray[np.uint64] | None:
    """Return values as 64-bit integers, decimals unscaled, and anything for NULLs.  Returns None if they are not integers or do not fit."""
    data_type, width = array.type, _fixed_width(array.type)
    if pa.types.is_boolean(data_type):
        bits: npt.NDArray[np.uint64] = array.fill_null(False).to_numpy(zero_copy_only=False).astype(np.uint64)
        return bits
    if pa.types.is_decimal(data_type):
        halves = _raw_matrix(array, width).reshape(-1).view("<i8").reshape(len(array), 2)
        low = np.ascontiguousarray(halves[:, 0])
        differs = halves[:, 1] != low >> 63
        if array.null_count:
            differs = differs & array.is_valid().to_numpy(zero_copy_only=False)
        return None if differs.any() else low.view(np.uint64)
    if pa.types.is_integer(data_type) or pa.types.is_date(data_type) or pa.types.is_time(data_type) or pa.types.is_timestamp(data_type):
        signed = _raw_matrix(array, width).reshape(-1).view(f"<i{width}").astype(np.int64)
        return signed.view(np.uint64)
    return None


def _encode_text(array: pa.Array, validity: bytes) -> Plain:
    values = array.cast(pa.binary())
    if array.null_count:
        values = values.fill_null(b"")
    found = _dictionary_of(values)
    if found is not None:
        dictionary, places, width = found.dictionary, found.indices.to_numpy(), 1 if len(found.dictionary) <= 256 else 2
        if len(dictionary) <= VALUES_MAX:
            # Sort the dictionary, so that blocks with the same texts have the same one (`expand_texts`).
            order = pc.array_sort_indices(dictionary)
            dictionary, places = dictionary.take(order), np.argsort(order.to_numpy())[places]
        narrow = None if len(dictionary) <= 1 else places.astype(UNSIGNED[width])
        lengths, data = _lengths_and_data(dictionary)
        sections = (validity, _bytes_of(narrow), data, np.cumsum(lengths, dtype="<u4").tobytes())
        return Plain(Encoding.DICTIONARY, _width_of(narrow), len(array), 0, sections)
    lengths, data = _lengths_and_data(values)
    width = 1 if lengths.max() < 1 << 8 else 2 if lengths.max() < 1 << 16 else 4
    return Plain(Encoding.TEXT, width, len(array), 0, (validity, lengths.astype(UNSIGNED[width]).tobytes(), data, b""))


def _dictionary_of(values: pa.Array) -> pa.DictionaryArray | None:
    if len(values) > _SAMPLE_ROWS and len(values.slice(0, _SAMPLE_ROWS).unique()) > _SAMPLE_ROWS // 2:
        return None
    found = values.dictionary_encode()
    return found if len(found.dictionary) <= max(min(DICTIONARY_VALUES_MAX, len(values) // DICTIONARY_SHARE), 1) else None


def _lengths_and_data(values: pa.Array) -> tuple[npt.NDArray[np.int32], bytes]:
    _, offsets, data = values.buffers()
    bounds = np.frombuffer(offsets, np.int32)[values.offset : values.offset + len(values) + 1]
    return np.diff(bounds), b"" if data is None else data.slice(int(bounds[0]), int(bounds[-1] - bounds[0])).to_pybytes()


# ---- Decoding -----------------------------------------------------------------------------------------------------------------------


def decode_numbers(pages: Sequence[bytes]) -> npt.NDArray[np.uint64]:
    """Decode the numbers of `encode_numbers`.  Raises CorruptionError."""
    return Chunk(concatenated(pages), pa.uint64()).integers(UNSIGNED[8])


class Chunk:
    """A stored column, decompressed but not decoded.  The constructor raises CorruptionError."""

    def __init__(self, plain: Plain, data_type: pa.DataType) -> None:
        if pa.types.is_binary(data_type):
            plain = plain._replace(sections=_aligned(plain.sections))
        self.encoding, self._width, self.rows, self._base, self._sections = plain
        self._list_type = data_type if pa.types.is_list(data_type) else None
        self.type = data_type if self._list_type is None else pa.binary()
        """The type of the stored values."""
        self._valid = valid_rows(plain)
        """Which rows are not NULL; None if all are."""
        self._numbers = numbers_of(plain)
        self._offsets = offsets_of(plain, self._numbers) if self.encoding is Encoding.TEXT else None
        self._dictionary: Any = None
        self._values: list[bytes] | None = None
        """The dictionary as Python values, after its first use."""
        self._require(is_text(self.type) == (self.encoding in (Encoding.TEXT, Encoding.DICTIONARY)))
        if self.encoding is Encoding.RAW:
            self._require(len(self._sections[2]) == self.rows * _fixed_width(self.type))
        elif self.encoding is Encoding.DICTIONARY:
            offsets = offsets_of(plain, self._numbers)
            buffers = [None, pa.py_buffer(offsets), pa.py_buffer(self._sections[2])]
            self._dictionary = pa.Array.from_buffers(self.type, len(offsets) - 1, buffers)

    def _require(self, fits: bool) -> None:
        if not fits:
            raise CorruptionError(f"the sections of a chunk of {self.type} do not fit together")

    @property
    def distinct(self) -> pa.Array | None:
        """The distinct values of a DICTIONARY, with an empty text if there are NULLs; None for other encodings."""
        return self._dictionary

    @property
    def size_bytes(self) -> int:
        """Approximate memory use."""
        return sum(map(len, self._sections)) + (0 if self._valid is None else self.rows) + 512

    def integers(self, dtype: np.dtype[Any]) -> Numbers:
        """Return a new array of the numbers of INTEGERS.  The type must be unsigned, and as wide as the column or wider."""
        self._require(self.encoding is Encoding.INTEGERS)
        out = np.empty(self.rows, dtype)
        base = dtype.type(self._base & ((1 << (8 * dtype.itemsize)) - 1))
        if self._numbers is None:
            out.fill(base)
        else:
            np.add(self._numbers, base, out=out, casting="unsafe")
        return out

    def array(self, patch: Patch | None = None, *, as_dictionary: bool = False, as_narrow: bool = False) -> pa.Array:
        """Return the column, with the values of a patch.

        as_dictionary: return a DICTIONARY as dictionary(int32, its type).  as_narrow: return decimals as `narrow_type`, which the patch
        must have too.
        """
        if patch is not None and len(patch.places) == 0:
            patch = None
        if self._list_type is not None:
            return bytes_to_lists(self._plain(None if patch is None else _list_patch(patch)), self._list_type)
        return self._plain(patch, as_dictionary=as_dictionary, as_narrow=as_narrow)

    def _plain(self, patch: Patch | None, *, as_dictionary: bool = False, as_narrow: bool = False) -> pa.Array:
        if self.encoding is Encoding.DICTIONARY:
            return self._dictionary_array(patch, as_dictionary)
        validity = self._validity(patch)
        if self.encoding is Encoding.TEXT:
            offsets, data = self._text(patch)
            return pa.Array.from_buffers(self.type, self.rows, [validity, pa.py_buffer(offsets), data])
        if self.encoding is Encoding.RAW:
            self._require(not as_narrow or narrow_type(self.type) == self.type)
            return pa.Array.from_buffers(self.type, self.rows, [validity, pa.py_buffer(self._raw(patch))])
        data_type = narrow_type(self.type) if as_narrow else self.type
        return pa.Array.from_buffers(data_type, self.rows, [validity, pa.py_buffer(self._widened(patch, data_type))])

    def _validity(self, patch: Patch | None) -> pa.Buffer | None:
        if patch is None:
            return None if self._valid is None else pa.py_buffer(self._sections[0])
        if self._valid is None and patch.values.null_count == 0:
            return None
        valid = np.ones(self.rows, np.bool_) if self._valid is None else self._valid.copy()
        valid[patch.places] = patch.values.is_valid().to_numpy(zero_copy_only=False)
        return pa.py_buffer(np.packbits(valid, bitorder="little"))

    def _widened(self, patch: Patch | None, data_type: pa.DataType) -> Numbers:
        if pa.types.is_boolean(data_type):
            flags = self.integers(UNSIGNED[1])
            if patch is not None:
                flags[patch.places] = patch.values.fill_null(False).to_numpy(zero_copy_only=False)
            return np.packbits(flags, bitorder="little")
        width = _fixed_width(data_type)
        if width == 16:
            halves = np.empty((self.rows, 2), np.int64)
            low = halves[:, 0].view(np.uint64)
            if self._numbers is None:
                low.fill(np.uint64(self._base))
            else:
                np.add(self._numbers, np.uint64(self._base), out=low, casting="unsafe")
            if self._base <= _MASK64 >> 2 and self._width < 8:
                halves[:, 1] = 0
            else:
                np.right_shift(halves[:, 0], 63, out=halves[:, 1])
            if patch is not None:
                halves[patch.places] = _raw_matrix(patch.values, width).view(np.int64)
            return halves
        values = self.integers(UNSIGNED[width])
        if patch is not None:
            values[patch.places] = _raw_matrix(patch.values, width).view(UNSIGNED[width])[:, 0]
        return values

    def _raw(self, patch: Patch | None) -> Any:
        if patch is None:
            return self._sections[2]
        width = _fixed_width(self.type)
        values = np.frombuffer(self._sections[2], np.uint8).reshape(self.rows, width).copy()
        values[patch.places] = _raw_matrix(patch.values, width)
        return values

    def _text(self, patch: Patch | None) -> tuple[npt.NDArray[np.int32], pa.Buffer]:
        offsets = self._offsets
        assert offsets is not None
        if patch is None:
            return offsets, pa.py_buffer(self._sections[2])
        if patch.prepared is None:
            patch.prepared = self._prepared_texts(patch, offsets)
        texts: _PreparedTexts = patch.prepared
        # Copy the data between replaced texts in whole pieces.
        data = memoryview(self._sections[2])
        pieces: list[bytes | memoryview] = [b""] * (2 * len(texts.fresh) + 1)
        pieces[::2] = [data[kept] for kept in texts.kept]
        pieces[1::2] = texts.fresh
        return offsets + np.repeat(texts.shifts, texts.counts), pa.py_buffer(b"".join(pieces))

    def _prepared_texts(self, patch: Patch, offsets: npt.NDArray[np.int32]) -> _PreparedTexts:
        lengths, fresh = _lengths_and_data(patch.values.cast(pa.binary()).fill_null(b""))
        starts, ends = offsets[patch.places], offsets[patch.places + 1]
        shifts = np.cumsum(np.concatenate([[0], lengths.astype(np.int64) - (ends - starts)]))
        if int(offsets[-1]) + int(shifts[-1]) > SECTION_BYTES_MAX:
            raise ValueRangeError(f"{int(offsets[-1]) + int(shifts[-1])} bytes in one column of a record batch")
        kept = [slice(begin, end) for begin, end in zip([0, *ends.tolist()], [*starts.tolist(), int(offsets[-1])])]
        cuts = [0, *np.cumsum(lengths, dtype=np.int64).tolist()]
        counts = np.diff(np.concatenate([[0], patch.places + 1, [self.rows + 1]]))
        return _PreparedTexts(kept, [fresh[low:high] for low, high in pairwise(cuts)], shifts.astype(np.int32), counts)

    def _dictionary_values(self) -> list[bytes]:
        if self._values is None:
            self._values = self._dictionary.cast(pa.binary()).to_pylist()
        return self._values

    @property
    def _has_few_texts(self) -> bool:
        """Whether `expand_texts` can expand the dictionary."""
        if self.rows < ROWS_MIN or len(self._dictionary) > VALUES_MAX or len(self._sections[2]) > DATA_BYTES_MAX:
            return False
        values = self._dictionary_values()
        # Dictionaries of older stores are not sorted, so there are too many different ones to share tables.
        return values == sorted(values)

    def _dictionary_array(self, patch: Patch | None, as_dictionary: bool) -> pa.Array:
        dictionary = self._dictionary
        places: Numbers = np.zeros(self.rows, np.uint8) if self._numbers is None else self._numbers
        if patch is not None:
            codes = self._codes(patch)
            if codes is None:
                dictionary, places = self._with_more(patch, places)
            else:
                places = places.copy()
                places[patch.places] = codes
        validity = self._validity(patch)
        if not as_dictionary and dictionary is self._dictionary and self._has_few_texts:
            offsets, data = expand_texts(bytes(self._sections[2]), bytes(self._sections[3]), places)
            return pa.Array.from_buffers(self.type, self.rows, [validity, pa.py_buffer(offsets), data])
        indices = pa.Array.from_buffers(pa.int32(), self.rows, [validity, pa.py_buffer(places.astype(np.int32, copy=False))])
        return pa.DictionaryArray.from_arrays(indices, dictionary) if as_dictionary else dictionary.take(indices)

    def _codes(self, patch: Patch) -> Numbers | None:
        """Return the dictionary indexes of a patch's texts; None if the dictionary lacks some."""
        if patch.prepared is None:
            values = patch.values.dictionary_decode() if pa.types.is_dictionary(patch.values.type) else patch.values
            found = pc.index_in(values, value_set=self._dictionary)
            patch.prepared = (found.fill_null(0).to_numpy() if found.null_count == values.null_count else None,)
        codes: Numbers | None = patch.prepared[0]
        return codes

    def _with_more(self, patch: Patch, places: Numbers) -> tuple[pa.Array, Numbers]:
        """Add the texts of a patch to the dictionary.  Returns it, and the indexes of all rows."""
        coded = patch.values if pa.types.is_dictionary(patch.values.type) else patch.values.dictionary_encode()
        at = pc.index_in(coded.dictionary, value_set=self._dictionary)
        dictionary = pa.concat_arrays([self._dictionary, coded.dictionary.filter(at.is_null())])
        at = pc.index_in(coded.dictionary, value_set=dictionary)
        places = places.astype(np.int32)
        places[patch.places] = at.to_numpy()[coded.indices.fill_null(0).to_numpy()]
        return dictionary, places


def _list_patch(patch: Patch) -> Patch:
    """Return a patch with lists as they are stored."""
    return Patch(patch.places, lists_to_bytes(patch.values).cast(pa.binary()))


def _aligned(sections: Sequence[Any]) -> Sequence[Any]:
    """Align the data of binary values that may be vectors of floats, because NumPy then reads them twice as fast."""
    if len(sections[2]) % 2 or not pa.py_buffer(sections[2]).address % 4:
        return sections
    # Copy all sections, so that none keeps the stored bytes in memory.
    return [bytes(section) for section in sections]


class _Table(NamedTuple):
    """The texts of all combinations of four rows.  The first row is the least significant digit of the index."""

    texts: pa.Array
    """The four texts of each combination, concatenated."""
    ends: npt.NDArray[Any]
    """End offsets of the four texts within each combination: four 32-bit numbers, as one value."""


def expand_texts(data: bytes, ends: bytes, places: npt.NDArray[np.uint8]) -> tuple[npt.NDArray[np.int32], pa.Buffer]:
    """Expand dictionary-encoded texts with few distinct values.  Return the offsets and the data of an Arrow array.

    The indexes of four rows are combined into one, into a table of all combinations, which blocks with the same dictionary share.
    Arrow's `take` copies each row separately, so four such columns would cost more than the twelve other columns of a scan.

    data, ends: the distinct values, concatenated, and their end offsets.  places: for each row, the index of its value.
    """
    rows, values = len(places), len(ends) // 4
    length = len(data) // values
    if length and ends == np.arange(length, len(data) + 1, length, dtype=np.uint32).tobytes():
        # All are of one length.
        texts = np.frombuffer(data, f"V{length}").take(places)
        return np.arange(0, rows * length + 1, length, dtype=np.int32), pa.py_buffer(texts)
    return _by_fours(_table(data, ends), values, places)


def _by_fours(table: "_Table", values: int, places: npt.NDArray[np.uint8]) -> tuple[npt.NDArray[np.int32], pa.Buffer]:
    rows = len(places)
    # This copy also aligns the places, which may begin at any address.
    places = np.concatenate([places, np.zeros(-rows % 4, np.uint8)])
    # One multiplication combines two neighbours: the upper half of the product is first + n · second.
    pairs = places.view("<u2") * np.uint16((1 << 8) + values) >> 8
    fours = pairs.view("<u4") * np.uint32((1 << 16) + values**2) >> 16
    texts = table.texts.take(pa.array(fours))
    begins = np.frombuffer(texts.buffers()[1], np.int32)[: len(fours)]
    offsets = np.zeros(len(places) + 1, np.int32)
    np.add(table.ends.take(fours).view(np.int32), np.repeat(begins, 4), out=offsets[1:])
    return offsets[: rows + 1], texts.buffers()[2]


@lru_cache(_TABLES_KEPT)
def _table(data: bytes, ends: bytes) -> _Table:
    bounds = [0, *np.frombuffer(ends, "<u4").tolist()]
    values = [data[begin:end] for begin, end in pairwise(bounds)]
    fours = [each[::-1] for each in product(values, repeat=4)]
    within = np.cumsum([[len(value) for value in each] for each in fours], axis=1, dtype=np.int32)
    return _Table(pa.array([b"".join(each) for each in fours], pa.binary()), np.ascontiguousarray(within).view("V16").reshape(-1))
