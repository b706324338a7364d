"""One partitioned table: from the values of its key to its direct partitions.

    range   edges       ──┬──────┬──────┬──────┬──        keys are encoded as those of indexes, and found by bisection
            owners   default  p1    p2  default  p3
    list    a dictionary by encoded value
    hash    a dictionary by modulus and remainder

Invariants:
- `matching` may give partitions without a row in the limits, and never leaves one out.
"""

import functools
import itertools
import math
from abc import ABC, abstractmethod
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.partitioning import MAXVALUE, PartitionBound, PartitionStrategy
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.table.partitions.hashing import combined, hash_of_type
from dsdb.sql.table.table_rows import key_column
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import Bound, KeyCodec, key_codec
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums
from dsdb.storage.encoding.row_codec import decode_datum
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, prefix_end

with deferrable_imports():
    import pyarrow.compute as pc

NONE = -1
"""The number of no partition."""
COMBINATIONS_MAX = 4_096
"""Combinations of the values of several columns that pruning tries."""
NEWEST_MAX = 32
"""See `levels_in_two`."""
_PREFIX = b"\x01"
"""Begins all keys, so that MAXVALUE has a key after them."""

Numbers: TypeAlias = npt.NDArray[np.int64]


class Limits(NamedTuple):
    """What conditions say about a part of a key: it has one of some values, or else is not NULL and lies within all pairs of bounds."""

    values: Sequence[Datum] | None
    ends: Sequence[tuple[Bound | None, Bound | None]] = ()


class Level(ABC):
    """The direct partitions of a table.  Its methods give their numbers in `partitions`, which has the order of their bounds."""

    def __init__(self, table: TableDescriptor, partitions: Sequence[TableDescriptor]) -> None:
        self.table, self.types = table, table.partition_types()
        self.layouts = tuple([layout_column(0, type_) for type_ in self.types])
        self._codec = key_codec(tuple([key_column(type_, descending=False) for type_ in self.types]))
        defaults = [each for each in partitions if bound_of(each).is_default]
        self.partitions = [*sorted([each for each in partitions if not bound_of(each).is_default], key=self._order), *defaults]
        self.default = len(partitions) - 1 if defaults else NONE
        self._bounds = list(map(bound_of, self.partitions[: len(partitions) - len(defaults)]))

    @abstractmethod
    def _order(self, partition: TableDescriptor) -> Any: ...

    @abstractmethod
    def find(self, key: Sequence[Datum]) -> int:
        """Return the partition of a row."""

    @abstractmethod
    def find_all(self, key: Sequence[pa.Array]) -> Numbers:
        """Return the partition of each of many rows."""

    @abstractmethod
    def _within(self, limits: Sequence[Limits | None]) -> Iterable[int] | None:
        """Return the partitions that may have rows within limits; None for all."""

    @abstractmethod
    def overlapping(self, bound: PartitionBound) -> int:
        """Return the first partition other than the default one that shares values with a new bound."""

    def matching(self, limits: Sequence[Limits | None]) -> Sequence[int]:
        """Return the partitions that may have rows within the limits for each part of the key, in order."""
        try:
            found = self._within(limits)
        except ValueRangeError:
            found = None
        return range(len(self.partitions)) if found is None else sorted(set(found) - {NONE})

    def encoded(self, values: tuple[bytes | int | None, ...]) -> bytes:
        """Return the key for one end of a range, or for a value of a list."""
        return _encoded(self._codec, self.layouts, values)

    def _span(self, pinned: Sequence[Datum], limits: Limits) -> Span:
        span, *others = [self._codec.span_between(pinned, low, high, _PREFIX) for low, high in limits.ends or [(None, None)]]
        return functools.reduce(Span.clipped, others, span)


@functools.lru_cache(maxsize=1 << 16)
def _encoded(codec: KeyCodec, layouts: tuple[LayoutColumn, ...], values: tuple[bytes | int | None, ...]) -> bytes:
    stored = zip(layouts, values)
    key = codec.encode_prefix([each and decode_datum(layout, each) for layout, each in stored if not isinstance(each, int)], _PREFIX)
    return prefix_end(key) if MAXVALUE in values else key


def _combinations(limits: Sequence[Limits | None]) -> tuple[int, Iterable[tuple[Datum, ...]]]:
    """Return how many first parts of a key are pinned, and the combinations of their values."""
    pinned: list[Sequence[Datum]] = []
    for each in limits:
        if each is None or each.values is None or (pinned and math.prod(map(len, [*pinned, each.values])) > COMBINATIONS_MAX):
            break
        pinned.append(each.values)
    return len(pinned), itertools.product(*pinned)


class _Ranges(Level):
    def __init__(self, table: TableDescriptor, partitions: Sequence[TableDescriptor]) -> None:
        super().__init__(table, partitions)
        self._edges: list[bytes] = []
        self._owners = [self.default]
        """The partition before the first edge, and that from each edge on."""
        for number, bound in enumerate(self._bounds):
            if self._edges[-1:] == [start := self.encoded(bound.lower)]:
                del self._edges[-1], self._owners[-1]
            self._edges += (start, self.encoded(bound.upper))
            self._owners += (number, self.default)

    def _order(self, partition: TableDescriptor) -> bytes:
        return self.encoded(bound_of(partition).lower)

    def find(self, key: Sequence[Datum]) -> int:
        return self.default if None in key else self._owners[bisect_right(self._edges, self._codec.encode(key, _PREFIX))]

    def find_all(self, key: Sequence[pa.Array]) -> Numbers:
        gaps = np.fromiter(map(partial(bisect_right, self._edges), self._codec.encode_batch(key, _PREFIX)), np.int64)
        has_null = np.asarray(functools.reduce(pc.or_, [array.is_null() for array in key]))
        return np.where(has_null, self.default, np.asarray(self._owners, np.int64)[gaps])

    def _within(self, limits: Sequence[Limits | None]) -> Iterable[int] | None:
        count, combinations = _combinations(limits)
        if count == len(limits):
            return list(map(self.find, combinations))
        following = limits[count]
        following = None if following is None or following.values is not None else following
        if not count and following is None:
            return None
        # A NULL in a later part takes a row to the default partition.
        found = [self.default] if count + (following is not None) < len(limits) else []
        for pinned in combinations:
            span = self._codec.span_of_prefix(pinned, _PREFIX) if following is None else self._span(pinned, following)
            found += [self.default] if None in pinned else self._owners_of(span)
        return found

    def _owners_of(self, span: Span) -> list[int]:
        return [] if span.is_empty else self._owners[bisect_right(self._edges, span.start) : bisect_left(self._edges, span.end) + 1]

    def overlapping(self, bound: PartitionBound) -> int:
        owners = self._owners_of(Span(self.encoded(bound.lower), self.encoded(bound.upper)))
        return next((number for number in owners if number != self.default), NONE)


class _Lists(Level):
    def __init__(self, table: TableDescriptor, partitions: Sequence[TableDescriptor]) -> None:
        super().__init__(table, partitions)
        self._owners = {self.encoded((value,)): number for number, bound in enumerate(self._bounds) for value in bound.values}
        self._keys = sorted(self._owners)

    def _order(self, partition: TableDescriptor) -> bytes:
        return min(self.encoded((value,)) for value in bound_of(partition).values)

    def find(self, key: Sequence[Datum]) -> int:
        return self._owners.get(self._codec.encode(key, _PREFIX), self.default)

    def find_all(self, key: Sequence[pa.Array]) -> Numbers:
        return np.fromiter(map(self._owners.get, self._codec.encode_batch(key, _PREFIX), itertools.repeat(self.default)), np.int64)

    def _within(self, limits: Sequence[Limits | None]) -> Iterable[int] | None:
        [own] = limits
        if own is None or own.values is not None:
            return own and list(map(self.find, _combinations(limits)[1]))
        span = self._span((), own)
        keys = self._keys[bisect_left(self._keys, span.start) : bisect_left(self._keys, span.end)]
        return [] if span.is_empty else [self.default, *[self._owners[key] for key in keys]]

    def overlapping(self, bound: PartitionBound) -> int:
        return next((self._owners[key] for value in bound.values if (key := self.encoded((value,))) in self._owners), NONE)


class _Hashes(Level):
    def __init__(self, table: TableDescriptor, partitions: Sequence[TableDescriptor]) -> None:
        super().__init__(table, partitions)
        self._owners = {(bound.modulus, bound.remainder): number for number, bound in enumerate(self._bounds)}
        self._moduli = sorted({bound.modulus for bound in self._bounds})
        self._hashes = [found for type_ in self.types if (found := hash_of_type(type_)) is not None]

    def _order(self, partition: TableDescriptor) -> tuple[int, int]:
        return bound_of(partition).modulus, bound_of(partition).remainder

    def find(self, key: Sequence[Datum]) -> int:
        hashed = 0
        for hash_of, value in zip(self._hashes, key, strict=True):
            hashed = hashed if value is None else combined(hashed, hash_of(value))
        return self._owner(hashed)

    def _owner(self, hashed: int) -> int:
        for modulus in self._moduli:
            if (found := self._owners.get((modulus, hashed % modulus))) is not None:
                return found
        return NONE

    def find_all(self, key: Sequence[pa.Array]) -> Numbers:
        hashed = np.zeros(len(key[0]), np.uint64)
        for hash_of, type_, layout, array in zip(self._hashes, self.types, self.layouts, key, strict=True):
            if type_.is_integer:
                own = hash_of(np.asarray(array.fill_null(0), np.int64))
            else:
                once = functools.cache(hash_of)
                own = np.array([0 if each is None else once(each) for each in array_to_datums(layout, array)], np.uint64)
            hashed = np.where(np.asarray(array.is_null()), hashed, combined(hashed, own))
        # Each modulus divides the greatest.
        remainders, places = np.unique(hashed % max(self._moduli, default=1), return_inverse=True)
        return np.array(list(map(self._owner, remainders.tolist())), np.int64)[places]

    def _within(self, limits: Sequence[Limits | None]) -> Iterable[int] | None:
        count, combinations = _combinations(limits)
        return list(map(self.find, combinations)) if count == len(limits) else None

    def overlapping(self, bound: PartitionBound) -> int:
        for (modulus, remainder), number in self._owners.items():
            if (remainder - bound.remainder) % min(modulus, bound.modulus) == 0:
                return number
        return NONE


_LEVELS: dict[PartitionStrategy, type[_Ranges | _Lists | _Hashes]] = {
    PartitionStrategy.RANGE: _Ranges,
    PartitionStrategy.LIST: _Lists,
    PartitionStrategy.HASH: _Hashes,
}


def level_of(table: TableDescriptor, partitions: Sequence[TableDescriptor]) -> Level:
    """Compile the bounds of some direct partitions of a table."""
    assert table.partition_key is not None, table.name
    return _LEVELS[table.partition_key.strategy](table, partitions)


_older: list[tuple[Sequence[TableDescriptor], Level]] = []


def levels_in_two(table: TableDescriptor, partitions: Sequence[TableDescriptor]) -> tuple[Level, Level]:
    """Compile the older and the newest partitions apart.  The first is kept, so a series of new partitions seldom compiles it."""
    count = len(partitions) - len(partitions) % NEWEST_MAX
    older = partitions[:count]
    kept = next((level for known, level in _older if known == older and level.types == table.partition_types()), None) if older else None
    if kept is None:
        kept = level_of(table, older)
        _older[:] = [(older, kept)]
    return kept, level_of(table, partitions[count:])


def bound_of(partition: TableDescriptor) -> PartitionBound:
    """Return the bound of a partition."""
    assert partition.partition_of is not None, partition.name
    return partition.partition_of.bound
