"""The layer of newer rows over the blocks: visible versions and deletions from the delta, and the txn's own writes.

    DELTA entries ─▶ VersionPicker ─▶ layer: (keys, values or None) ─▶ merge with the txn's writes ─▶ LayerStream: the part of each block

Invariants:
- Each key appears once, in order.  None means deleted, and hides the key's row in a block.
- Intents are treated as in `mvcc`: conflicting ones raise IntentsFoundError, with all of their chunk.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import TypeAlias

from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import (
    INTENT,
    NO_USER_KEY,
    SUFFIX_BYTES,
    VALUE,
    Intent,
    IntentsFoundError,
    View,
    decode_intent,
    decode_version,
    is_conflicting,
    is_visible,
    own_write,
    suffix_of,
    suffix_ts,
    user_key_of,
    version_suffix,
)

_SUFFIX_END = b"\xff" * (SUFFIX_BYTES + 1)
"""Above all suffixes."""

_INSERTED_PART, _INSERTED_MAX = 8, 128
"""A layer that is so many times smaller than another, and has so few rows, is merged into it row by row."""

Layer: TypeAlias = tuple[list[bytes], list[bytes | None]]
"""Ascending keys, and the stored row value of each, or None if it was deleted."""


class VersionPicker:
    """Picks the visible version of each key from the entries of a scan, one chunk at a time.  Unlike `VisibleRows` it keeps deletions."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._oldest_visible = version_suffix(view.ts)
        """The least suffix of the visible versions.  Newer versions have lower suffixes."""
        self._settled = NO_USER_KEY
        """The last key whose version was picked."""
        self.is_plain = True
        """Whether the scan found no intents and no versions above the timestamp, so that later reads see the same."""
        self._least_suffix = _SUFFIX_END

    @property
    def newest(self) -> Timestamp:
        """The timestamp of the newest version found so far; 0 if there was none."""
        return Timestamp(0) if self._least_suffix == _SUFFIX_END else Timestamp(suffix_ts(self._least_suffix))

    def note_skipped(self, newest: Timestamp) -> None:
        """Count versions up to a timestamp that the scan leaves out."""
        self._least_suffix = min(self._least_suffix, version_suffix(newest))

    def take(self, engine_keys: Sequence[bytes], stored: Sequence[bytes]) -> Layer:
        """Return the visible versions of the next chunk of entries."""
        keys = list(map(user_key_of, engine_keys))
        if (
            # The first condition is the one most often false.  Each is one pass in C.
            len(set(keys)) == len(keys)
            and max(stored) < INTENT
            and min(stored)[:1] == b"\x00"
            and (least := min(map(suffix_of, engine_keys))) >= self._oldest_visible
            and keys[0] != self._settled
        ):
            self._settled = keys[-1]
            self._least_suffix = min(self._least_suffix, least)
            return keys, [value[1:] if value[0] == 0 else None for value in stored]
        return self._take_singly(keys, engine_keys, stored)

    def _take_singly(self, keys: Sequence[bytes], engine_keys: Sequence[bytes], stored: Sequence[bytes]) -> Layer:
        rows: list[bytes] = []
        values: list[bytes | None] = []
        conflicting: list[tuple[bytes, Intent]] = []
        for key, engine_key, entry in zip(keys, engine_keys, stored):
            suffix = engine_key[-SUFFIX_BYTES:]
            if entry[:1] == INTENT or suffix < self._oldest_visible:
                self.is_plain = False
            elif suffix < self._least_suffix:
                self._least_suffix = suffix
            if key == self._settled:
                continue
            if entry[:1] == INTENT:
                intent = self._visible_intent(key, entry, conflicting)
                if intent is None:
                    continue
                value = intent.value
            elif suffix >= self._oldest_visible:
                value = entry[1:] if entry[:1] == VALUE else decode_version(engine_key, entry).value
            else:
                continue
            self._settled = key
            rows.append(key)
            values.append(value)
        if conflicting:
            raise IntentsFoundError(conflicting)
        return rows, values

    def _visible_intent(self, key: bytes, entry: bytes, conflicting: list[tuple[bytes, Intent]]) -> Intent | None:
        """Return an intent if the reader sees its value.  Add it to `conflicting` if the read must stop at it."""
        intent = decode_intent(entry)
        if intent.attempt_id == self._view.own:
            return own_write(intent, self._view.sequence)
        if (sees := is_visible(intent, self._view.ts, self._view.committed)) is not None:
            return intent if sees else None
        if is_conflicting(intent, self._view.ts, self._view.passable):
            conflicting.append((key, intent))
        return None


def merge_layers(lower: Layer, upper: Layer) -> Layer:
    """Merge two layers.  For a key in both, the upper layer's value wins."""
    if not upper[0]:
        return lower
    if not lower[0]:
        return upper
    if len(upper[0]) <= min(len(lower[0]) // _INSERTED_PART, _INSERTED_MAX):
        keys, values = [*lower[0]], [*lower[1]]
        for key, value in zip(*upper):
            place = slice(bisect_left(keys, key), bisect_right(keys, key))
            keys[place], values[place] = (key,), (value,)
        return keys, values
    merged = dict(zip(*lower))
    merged.update(zip(*upper))
    keys = sorted(merged)
    return keys, [merged[key] for key in keys]


def value_bytes(layer: Layer) -> int:
    """Return the size of a layer's row values."""
    return sum(map(len, filter(None, layer[1])))


def cut_layer(layer: Layer, start: bytes, end: bytes) -> Layer:
    """Return the part of a layer in [start, end)."""
    keys, values = layer
    if not keys:
        return [], []
    low, high = bisect_left(keys, start), bisect_left(keys, end)
    return keys[low:high], values[low:high]


class LayerStream:
    """Merges a layer that arrives in ascending chunks with the txn's writes, and returns it span by span."""

    def __init__(self, chunks: Iterator[Layer], writes: Layer) -> None:
        self._chunks = chunks
        self._keys: list[bytes] = []
        self._values: list[bytes | None] = []
        self._at = 0
        """Number of `_keys` that were taken."""
        self._is_over = False
        self._writes = writes
        self._writes_at = 0

    def below(self, bound: bytes | None) -> Iterator[Layer]:
        """Take the remaining rows below a key, in pieces; None: all remaining rows."""
        while True:
            if self._at == len(self._keys) and not self._is_over:
                self._fetch()
            keys, at = self._keys, self._at
            stop = len(keys) if bound is None else bisect_left(keys, bound, at)
            is_last = self._is_over if stop == len(keys) else True
            # Take the writes up to the end of the piece, or up to the bound with the last piece.
            writes_bound = bound if is_last else keys[-1]
            piece = merge_layers((keys[at:stop], self._values[at:stop]), self._take_writes(writes_bound, inclusive=not is_last))
            self._at = stop
            if piece[0]:
                yield piece
            if is_last:
                return

    def _take_writes(self, bound: bytes | None, *, inclusive: bool) -> Layer:
        keys, values = self._writes
        at = self._writes_at
        stop = len(keys) if bound is None else (bisect_right if inclusive else bisect_left)(keys, bound, at)
        self._writes_at = stop
        return keys[at:stop], values[at:stop]

    def _fetch(self) -> None:
        self._at = 0
        self._keys, self._values = [], []
        for keys, values in self._chunks:
            if keys:
                self._keys, self._values = keys, values
                return
        self._is_over = True
