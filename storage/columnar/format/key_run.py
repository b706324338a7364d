"""The keys of a block, compressed so that a search compares 64-bit numbers.

The common bytes of all keys are stored once.  The first 8 of a key's remaining bytes are its *word*, a number.  Words sort as keys do:

    keys of one length:       10 01 05 02 81 00 00 00 00 00 5b 8d a1 81 00 00 00 00 00 00 03
                              └ template: bytes equal in all   ▲▲ ▲▲                      ▲▲ bytes that differ
                              the differing bytes together, 8d a1 03  ──▶  word
    keys of several lengths:  common prefix │ rest  ──▶  first 8 bytes of the rest, padded with zeros  ──▶  word

For example, the key of an order line is 18 bytes long, and its first 8 bytes hold only the order's number.  But within a block only three
or four bytes differ, so the word identifies the row.  If more than 8 bytes differ, rows with equal words are compared by whole keys.

The pages of the keys share one template or prefix.  A `KeyRun` is made of one page, or of all.

Invariants:
- Keys ascend and are distinct.  Words ascend, but may repeat.
- `find` is exact for any key and for any bound of a span.
"""

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from functools import cached_property, lru_cache
from itertools import accumulate, groupby, pairwise, repeat
from operator import eq, itemgetter
from typing import Any

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.format.chunk import decode_numbers, encode_numbers
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.columnar.format.pages import ONE_PAGE, Paged, divided, shift_for
from dsdb.storage.errors import CorruptionError

with deferrable_imports():
    import pyarrow.compute as pc

WORD_BYTES = 8
_FEW_KEYS = 32
"""Up to this number of keys are decoded one by one, which is then faster than as a matrix."""
_FEW_ADJACENT_KEYS = 8
"""The same for consecutive rows."""
_DECODED_PART = 8
"""All keys are decoded at once if one in so many is needed, or is searched for where words do not decide."""
_ROWS_JOINED = 64
_LAST_BYTES = np.array([(1 << 8 * count) - 1 for count in range(WORD_BYTES + 1)], np.uint64)
"""Masks that keep the last 0 to 8 bytes of a word."""

Words = npt.NDArray[np.uint64]
Places = npt.NDArray[np.int64]


class _StoredKeys(msgspec.Struct, frozen=True, array_like=True):
    shared: bytes
    """Keys of one length: the template, a whole key.  Otherwise the common prefix."""
    differing: tuple[int, ...] | None
    """Keys of one length: positions of the differing bytes, ascending.  Otherwise None."""
    words: bytes
    """The words, encoded as a chunk."""
    rests: bytes
    """The remaining bytes of all keys, concatenated; empty if the words have all of them."""
    ends: bytes
    """End offset of each rest, u32; empty for keys of one length."""


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_StoredKeys)


def encode_keys(keys: Sequence[bytes], *, in_pages: bool) -> Paged:
    """Encode the keys of a block.  They must ascend, and there must be at least one."""
    packed, shared, rows = PackedKeys.of(keys), keys[0], len(keys)
    differing, offsets = None, None
    if (matrix := packed.matrix()) is not None:
        differing = _differing_places(matrix)
        words = _words_of(matrix, differing)
        rests = b"" if len(differing) <= WORD_BYTES else matrix[:, differing].tobytes()
    else:
        shared = shared_beginning(shared, keys[-1])
        tails = PackedKeys(pc.binary_replace_slice(packed.array, 0, len(shared), b""))
        (offsets, data), words = tails.buffers(), next(tails.words())
        rests = data.tobytes()
    shift = shift_for(rows, words.nbytes + len(rests)) if in_pages else ONE_PAGE
    pages, width = [], len(rests) // rows
    for number, own_words in enumerate(divided(encode_numbers(words), shift)):
        begin, end = number << shift, min(number + 1 << shift, rows)
        own_rests = rests[begin * width : end * width] if offsets is None else rests[offsets[begin] : offsets[end]]
        ends = b"" if offsets is None else (offsets[begin + 1 : end + 1] - offsets[begin]).astype("<u4").tobytes()
        pages.append(_encoder.encode(_StoredKeys(shared, differing, own_words, own_rests, ends)))
    return Paged(shift, pages)


def fences_of(keys: Sequence[bytes], shift: int) -> tuple[bytes, ...]:
    """Return, for each page of keys but the first, the shortest bound above all keys of earlier pages and not above its own."""
    return tuple([fence_between(keys[row - 1], keys[row]) for row in range(1 << shift, len(keys), 1 << shift)])


def fence_between(before: bytes, key: bytes) -> bytes:
    """Return the shortest prefix of a key that is above a lower key."""
    return key[: len(shared_beginning(before, key)) + 1]


def _matrix_of(keys: Sequence[bytes]) -> npt.NDArray[np.uint8] | None:
    """Return keys as the rows of a matrix; None if they differ in length, or if there are none."""
    if isinstance(keys, PackedKeys):
        return keys.matrix() if keys else None
    return np.frombuffer(b"".join(keys), np.uint8).reshape(len(keys), len(keys[0])) if len(set(map(len, keys))) == 1 else None


def _differing_places(matrix: npt.NDArray[np.uint8]) -> tuple[int, ...]:
    """Return the columns in which some rows differ."""
    (rows, length), flat = matrix.shape, matrix.reshape(-1)
    # NumPy is slow along short rows, so it gets many rows as one.
    differs = np.zeros((rows // _ROWS_JOINED + 1, _ROWS_JOINED * length), np.bool_)
    np.not_equal(flat[length:], flat[: len(flat) - length], out=differs.reshape(-1)[: len(flat) - length])
    return tuple(np.flatnonzero(differs.any(axis=0).reshape(_ROWS_JOINED, length).any(axis=0)).tolist())


def _words_of(matrix: npt.NDArray[np.uint8], differing: Sequence[int]) -> Words:
    padded = np.zeros((len(matrix), WORD_BYTES), np.uint8)
    # Pad short ones on the left, which keeps the numbers small.  All have the same width, so the order stays.
    for at, place in enumerate(differing[:WORD_BYTES], max(WORD_BYTES - len(differing), 0)):
        padded[:, at] = matrix[:, place]
    return padded.view(">u8").reshape(-1).astype(np.uint64)


def _words_of_tails(tails: Sequence[bytes]) -> Words:
    # NumPy cuts each one to the width, or pads it with zeros.
    return np.array(tails, f"S{WORD_BYTES}").view(">u8").astype(np.uint64)


def _word_of(tail: bytes) -> int:
    return int.from_bytes(tail[:WORD_BYTES].ljust(WORD_BYTES, b"\x00"), "big")


def shared_beginning(first: bytes, last: bytes) -> bytes:
    """Return the common prefix of two keys.  All keys between them have it too."""
    length = next((index for index, (left, right) in enumerate(zip(first, last)) if left != right), min(len(first), len(last)))
    return first[:length]


@lru_cache(maxsize=256)
def _template_of(shared: bytes, differing: tuple[int, ...]) -> tuple[bytes, bytes, Callable[[bytes], tuple[int, ...]]]:
    """Return a template for `%` that fills in the differing bytes, the key with zeros there, and a function that picks them from a key."""
    if any(not 0 <= place < len(shared) for place in differing):
        raise CorruptionError("keys of a block differ behind their ends")
    same = [shared[before + 1 : place] for before, place in pairwise((-1, *differing, len(shared)))]
    pick: Any = itemgetter(*differing) if len(differing) > 1 else lambda key: tuple(map(key.__getitem__, differing))
    return b"%c".join([piece.replace(b"%", b"%%") for piece in same]), b"\x00".join(same), pick


@lru_cache(maxsize=256)
def _pieces_of(template: bytes, differing: tuple[int, ...]) -> tuple[bytes, struct.Struct, Sequence[slice]]:
    """Return, for the series of adjacent differing bytes, a template for `%`, the struct that cuts a rest into them, and their places."""
    parts, letters, at, series = [], "", 0, []
    for differs, places in groupby(range(len(template)), set(differing).__contains__):
        length = len([*places])
        parts.append(b"%b" if differs else template[at : at + length].replace(b"%", b"%%"))
        if differs:
            series.append(slice(at, at + length))
        letters, at = letters + f"{length}s" * differs, at + length
    return b"".join(parts), struct.Struct(letters), series


class WantedKeys:
    """At least one key to search for in several runs.  These mostly make their words of the same bytes."""

    def __init__(self, keys: Sequence[bytes]) -> None:
        self.keys = keys
        self.matrix = _matrix_of(keys)
        self._words: dict[object, Words] = {}

    @cached_property
    def packed(self) -> PackedKeys:
        """The same keys in one array."""
        return PackedKeys.of(self.keys)

    def words(self, shared_bytes: int, differing: tuple[int, ...] | None) -> Words:
        """Return the words that the keys would have in a run; any number for a key that cannot be there."""
        words, matrix = self._words.get((shared_bytes, differing)), self.matrix
        if words is None:
            if differing is None:
                words = next(self.packed.words(shared_bytes))
            elif matrix is not None and matrix.shape[1] == shared_bytes:
                words = _words_of(matrix, differing)
            else:
                words = _words_of(np.array(list(self.keys), f"S{shared_bytes}").view(np.uint8).reshape(len(self.keys), -1), differing)
            self._words[shared_bytes, differing] = words
        return words


class KeyRun:
    """Decodes and searches the keys of a block.  The constructor raises CorruptionError."""

    def __init__(self, pages: Sequence[bytes]) -> None:
        try:
            decoded = list(map(_decoder.decode, pages))
        except msgspec.DecodeError as error:
            raise CorruptionError(f"the keys of a block cannot be read: {error}") from None
        self.words = decode_numbers([page.words for page in decoded])
        self.rows = len(self.words)
        self._word_view = self.words.data
        """The same words.  Python reads and searches single ones here several times as fast."""
        self._shared = decoded[0].shared
        self._rests = b"".join([page.rests for page in decoded])
        self._differing_places = decoded[0].differing or ()
        self._ends: npt.NDArray[Any] | None = None
        """The bounds of the rests; None for keys of one length."""
        self._word_prefix: bytes | None = self._shared
        """The bytes before the word of each key; None unless the word is made of the 8 bytes that follow them."""
        if decoded[0].differing is None:
            starts = accumulate([len(page.rests) for page in decoded], initial=0)
            ends = [np.frombuffer(page.ends, "<u4").astype(np.int64) + start for page, start in zip(decoded, starts)]
            self._ends = np.concatenate([np.zeros(1, np.int64), *ends])
            fits = len(self._ends) == self.rows + 1 and int(self._ends[-1]) == len(self._rests)
            self.is_exact = False
        else:
            self._format, self._shared, self._pick = _template_of(self._shared, self._differing_places)
            width = len(self._differing_places)
            self.is_exact = width <= WORD_BYTES
            self._word_prefix = None
            if not self.is_exact:
                self._piece_format, self._pieces, self._series = _pieces_of(self._shared, self._differing_places)
                if self._series[0].stop - self._series[0].start >= WORD_BYTES:
                    self._word_prefix = self._shared[: self._series[0].start]
            fits = len(self._rests) == (0 if self.is_exact else self.rows * width)
            fits = fits and (not self.is_exact or self.rows == 0 or int(self.words.max()) >> 8 * width == 0)
        if self.rows == 0 or not fits:
            raise CorruptionError("the keys of a block do not fit together")
        self._first_word = self._word_view[0]

    @property
    def size_bytes(self) -> int:
        """Approximate memory use."""
        return int(self.words.nbytes) + len(self._rests) + (0 if self._ends is None else int(self._ends.nbytes)) + 512

    def key(self, row: int) -> bytes:
        """Return the key of a row."""
        if self._ends is not None:
            ends = self._ends.data
            return self._shared + self._rests[ends[row] : ends[row + 1]]
        width = len(self._differing_places)
        if self.is_exact:
            return self._format % tuple(self._word_view[row].to_bytes(width, "big"))
        return self._piece_format % self._pieces.unpack_from(self._rests, row * width)

    def keys(self, rows: Sequence[int] | Places | None = None) -> list[bytes]:
        """Return the keys of some rows, or of all."""
        if rows is not None and self._ends is not None and len(rows) * _DECODED_PART > self.rows:
            return list(map(self.keys().__getitem__, np.asarray(rows).tolist()))
        if rows is not None and (len(rows) <= _FEW_KEYS or self._ends is not None):
            return list(map(self.key, rows.tolist() if isinstance(rows, np.ndarray) else rows))
        if self._ends is not None:
            return self.between(0, self.rows)
        matrix = self._matrix(None if rows is None else np.asarray(rows, np.int64))
        keys: list[bytes] = matrix.view(f"V{len(self._shared)}").reshape(-1).tolist() if self._shared else [b""] * len(matrix)
        return keys

    def between(self, begin: int, end: int) -> list[bytes]:
        """Return the keys of consecutive rows."""
        shared, rests, width = self._shared, self._rests, len(self._differing_places)
        if self._ends is not None:
            return [shared + rests[low:high] for low, high in pairwise(self._ends[begin : end + 1].tolist())]
        if not self.is_exact:
            if end - begin <= _FEW_KEYS:
                return [*map(self._piece_format.__mod__, self._pieces.iter_unpack(rests[begin * width : end * width]))]
        elif end - begin <= _FEW_ADJACENT_KEYS:
            return [*map(self._format.__mod__, map(tuple, map(int.to_bytes, self._word_view[begin:end], repeat(width))))]
        joined, length = bytearray(shared) * (end - begin), len(shared)
        if self.is_exact:
            rests = self.words[begin:end].astype(">u8").tobytes()
            for at, place in enumerate(self._differing_places, WORD_BYTES - width):
                joined[place::length] = rests[at::WORD_BYTES]
        else:
            matrix = np.frombuffer(joined, np.uint8).reshape(-1, length)
            left = np.frombuffer(rests, np.uint8).reshape(-1, width)[begin:end]
            for places in self._series:
                size = places.stop - places.start
                matrix[:, places], left = left[:, :size], left[:, size:]
        keys: list[bytes] = np.frombuffer(joined, f"V{length}").tolist()
        return keys

    def packed(self, rows: Places | None = None) -> PackedKeys:
        """Return the keys of some rows, or of all."""
        if self._ends is None:
            matrix = self._matrix(rows)
            return PackedKeys.of_buffers(np.arange(len(matrix) + 1) * len(self._shared), matrix.reshape(-1))
        rests = PackedKeys.of_buffers(self._ends, self._rests).array
        return PackedKeys(pc.binary_replace_slice(rests if rows is None else rests.take(rows), 0, 0, self._shared))

    def _matrix(self, rows: Places | None) -> npt.NDArray[np.uint8]:
        """Return some keys of one length, or all, as the rows of a matrix."""
        width = len(self._differing_places)
        if self.is_exact:
            words = self.words if rows is None else self.words[rows]
            rests = words.astype(">u8").view(np.uint8).reshape(len(words), WORD_BYTES)[:, WORD_BYTES - width :]
        else:
            rests = np.frombuffer(self._rests, np.uint8).reshape(self.rows, width)
            rests = rests if rows is None else rests[rows]
        matrix = np.frombuffer(bytearray(self._shared) * len(rests), np.uint8).reshape(len(rests), len(self._shared))
        for at, place in enumerate(self._differing_places):
            matrix[:, place] = rests[:, at]
        return matrix

    def lower(self, bound: bytes) -> int:
        """Return the number of keys below a bound, which may be any byte string."""
        if (shared := self._word_prefix) is not None:
            if not bound.startswith(shared):
                return 0 if bound <= shared else self.rows
            word = _word_of(bound[len(shared) :])
        else:
            shared = self._shared
            # The bound is cut or filled up to the length of the keys.  No key lies between the two.
            padded = bound[: len(shared)] + shared[len(bound) :]
            rest = self._pick(padded)
            if (key := self._format % rest) != padded:
                # The first common byte in which the bound differs from all keys decides the comparison.  Ignore the rest of the bound.
                parted = len(shared) - ((int.from_bytes(key) ^ int.from_bytes(padded)).bit_length() + 7) // 8
                kept = bisect_left(self._differing_places, parted)
                rest = rest[:kept] + (255 if key < padded else 0,) * (len(rest) - kept)
            if self.is_exact:
                return bisect_left(self._word_view, int.from_bytes(rest) + (key < bound))
            word = int.from_bytes(rest[:WORD_BYTES])
        low = bisect_left(self._word_view, word)
        if low == self.rows or self._word_view[low] != word:
            return low
        return bisect_left(range(self.rows), bound, low, bisect_right(self._word_view, word, low), key=self.key)

    def row_of(self, key: bytes) -> int | None:
        """Return the row of a key; None if the block does not have it."""
        if not self.is_exact:
            row = self.lower(key)
            return row if row < self.rows and self.key(row) == key else None
        if len(key) != len(self._shared) or self._format % (rest := self._pick(key)) != key:
            return None
        word, words = int.from_bytes(rest), self._word_view
        # Serial keys without gaps need no search.
        if 0 <= (row := word - self._first_word) < self.rows and words[row] == word:
            return row
        row = bisect_left(words, word)
        return row if row < self.rows and words[row] == word else None

    def matches(self, wanted: WantedKeys) -> tuple[Places, Places]:
        """Return the positions of the wanted keys that are here, and their rows.

        This is faster than `find` if most keys are new.
        """
        keys, words = wanted.keys, wanted.words(len(self._shared), self._differing_places if self._ends is None else None)
        rows = self.words.searchsorted(words)
        (places,) = (self.words.take(rows, mode="clip") == words).nonzero()
        if not len(places):
            return places, places
        if self.is_exact and wanted.matrix is not None and wanted.matrix.shape[1] == len(self._shared):
            # Comparing all bytes at once is much faster than comparing each key's, and mostly finds none.
            differs = self._foreign_bytes(wanted.matrix if len(places) == len(keys) else wanted.matrix.take(places, axis=0))
            places = places[~differs.any(axis=1)] if differs.any() else places
            return places, rows[places]
        if len(places) <= _FEW_KEYS:
            rows, found = self.find([keys[place] for place in places.tolist()])
        else:
            lasts = self.words.searchsorted(words[places], "right") - 1
            rows, found = self._find_between(wanted.packed.array.take(places), rows[places], lasts)
        return places[found], rows[found]

    def _find_between(self, keys: pa.Array, firsts: Places, lasts: Places) -> tuple[Places, npt.NDArray[np.bool_]]:
        """Bisect for all keys together, each between a first and a last row.  Return the rows, and whether they have the keys."""
        while len(undecided := np.flatnonzero(firsts < lasts)):
            middles = (firsts[undecided] + lasts[undecided]) // 2
            is_below = np.asarray(pc.less(self.packed(middles).array, keys.take(undecided)))
            firsts[undecided[is_below]] = middles[is_below] + 1
            lasts[undecided[~is_below]] = middles[~is_below]
        return firsts, np.asarray(pc.equal(self.packed(firsts).array, keys))

    def find(self, keys: Sequence[bytes]) -> tuple[Places, npt.NDArray[np.bool_]]:
        """Return, for each key, the number of the block's keys below it, and whether the block has the key."""
        if self.is_exact and (matrix := _matrix_of(keys)) is not None and matrix.shape[1] == len(self._shared):
            return self._find_exactly(matrix)
        keys = list(keys)
        if not self.is_exact and len(keys) * _DECODED_PART > self.rows:
            return self._find_decoded(keys)
        places = np.zeros(len(keys), np.int64)
        words, is_known = self._words_of_foreign(keys)
        if np.count_nonzero(~is_known) * _DECODED_PART > self.rows:
            return self._find_decoded(keys)
        lows = np.searchsorted(self.words, words, "left")
        places[is_known] = lows[is_known]
        within = np.minimum(lows, self.rows - 1)
        found = is_known & (lows < self.rows) & (self.words[within] == words)
        if not self.is_exact:
            highs = np.searchsorted(self.words, words, "right")
            for index in np.flatnonzero(found).tolist():
                low, high, key = int(lows[index]), int(highs[index]), keys[index]
                place = low + bisect_left(range(low, high), key, key=self.key)
                places[index] = place
                found[index] = place < high and self.key(place) == key
        for index in np.flatnonzero(~is_known).tolist():
            # The key lacks the common bytes, so it equals no key of the block, but it may lie between two.
            places[index] = self.lower(keys[index])
        return places, found

    def _find_exactly(self, matrix: npt.NDArray[np.uint8]) -> tuple[Places, npt.NDArray[np.bool_]]:
        """Find keys that are as long as the block's, whose words have all differing bytes.  This is `lower` for many keys."""
        words, differs = _words_of(matrix, self._differing_places), self._foreign_bytes(matrix)
        if not differs.any():
            places = np.searchsorted(self.words, words)
            return places, self.words[np.minimum(places, self.rows - 1)] == words
        parted = differs.argmax(axis=1)
        is_foreign = differs[np.arange(len(matrix)), parted]
        is_above = is_foreign & (matrix[np.arange(len(matrix)), parted] > np.frombuffer(self._shared, np.uint8)[parted])
        ignored = _LAST_BYTES[(len(self._differing_places) - np.searchsorted(self._differing_places, parted)) * is_foreign]
        places = np.searchsorted(self.words, words & ~ignored)
        places[is_above] = np.searchsorted(self.words, (words | ignored)[is_above], "right")
        return places, ~is_foreign & (self.words[np.minimum(places, self.rows - 1)] == words)

    def _foreign_bytes(self, matrix: npt.NDArray[np.uint8]) -> npt.NDArray[np.bool_]:
        """Return where other keys differ from the bytes that all keys here have in common."""
        differs: npt.NDArray[np.bool_] = matrix != np.frombuffer(self._shared, np.uint8)
        differs[:, list(self._differing_places)] = False
        return differs

    def _find_decoded(self, keys: Sequence[bytes]) -> tuple[Places, npt.NDArray[np.bool_]]:
        own = self.keys()
        places = list(map(bisect_left, repeat(own), keys))
        # A key above all others is compared with the last one.
        own.append(own[-1])
        return np.array(places, np.int64), np.fromiter(map(eq, map(own.__getitem__, places), keys), np.bool_, len(keys))

    def _words_of_foreign(self, keys: Sequence[bytes]) -> tuple[Words, npt.NDArray[np.bool_]]:
        """Return the words of other keys, and which of these keys have the common bytes.  The words of the others are meaningless."""
        if self._ends is not None:
            shared, length = self._shared, len(self._shared)
            words = _words_of_tails([key[length:] for key in keys])
            return words, np.fromiter([key.startswith(shared) for key in keys], np.bool_, len(keys))
        length = len(self._shared)
        fitting = np.fromiter(map(len, keys), np.int64, len(keys)) == length
        if not fitting.all():
            keys = [key if len(key) == length else self._shared for key in keys]
        matrix = np.frombuffer(b"".join(keys), np.uint8).reshape(len(keys), length)
        fitting &= ~self._foreign_bytes(matrix).any(axis=1)
        return _words_of(matrix, self._differing_places), fitting
