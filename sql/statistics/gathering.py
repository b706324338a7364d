"""Collects statistics from batches of rows on several nodes, and merges them.

    batch, weight ─▶ NULLs, sizes, bounds, distinct values, a sample ─ TablePart ─▶ merged ─▶ TableStatistics

The weight of a batch is the number of the table's rows that each of its rows stands for.  A row of weight w gets the priority E / w,
where E is exponentially distributed, and the sample keeps the rows with the smallest priorities.  So samples of several nodes can be merged
by the same rule [Efraimidis and Spirakis, "Weighted random sampling with a reservoir", 2006].

Invariants:
- Merged parts have the same distribution as if one node had read all rows.
- The size of a part, and of the stored statistics, is limited, also for wide rows.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.statistics.distinct import DistinctValues
from dsdb.sql.statistics.table import ColumnStatistics, TableStatistics, common_values, deserialize_table, serialize_table
from dsdb.sql.table.placeholders import ARROW_KINDS, PREFIX, reference_of
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, datums_to_arrow, field_name, least_and_most

with deferrable_imports():
    import pyarrow.compute as pc

SAMPLE_ROWS = 8_192
SAMPLE_BYTES = 512 << 10
"""Largest stored sample.  A sample of wider rows has fewer."""
SAMPLE_MEMORY_BYTES = 4 << 20
"""Largest sample in memory while it is drawn."""
VALUE_BYTES = 256
"""Texts in the sample are cut to this length."""
BOUND_CHARS = 64
"""Lower and upper bounds of texts are cut to this length."""
UNREAD = "(large value) "
"""Begins the text that stands for a large value.  It goes on with the digest, and is as long as a value that was cut."""
UNREAD_SHARE_MAX = 0.1
"""The stored sample lacks a column with more such values, because it would misjudge conditions on them."""
PRIORITY = "priority"
"""Name of the sample's column of priorities.  No stored column has it."""
_UNORDERED = (Kind.INTERVAL, Kind.UUID, Kind.ARRAY, Kind.ROW)


class Effort(NamedTuple):
    """How much of a table is read for its statistics."""

    blocks_max: int
    """Blocks that are read.  The sample takes few rows of each, because neighbours are often equal."""
    counted_max: int
    """Those of them in which distinct values are counted, which takes longer than all the rest."""


THOROUGH = Effort(512, 64)
"""For ANALYZE: about eight million rows."""
ROUTINE = Effort(128, 16)
"""For renewals, which compete with statements for the processor and the cache."""
QUICK = Effort(24, 4)
"""Just after a load, when a planner may wait."""


class ColumnPart(msgspec.Struct, frozen=True, array_like=True):
    """Part of a column's statistics: weighted numbers of NULLs and bytes, and its `DistinctValues`, empty if they were not counted."""

    nulls: float
    size: float
    hashes: bytes = b""
    counts: bytes = b""


class TablePart(msgspec.Struct, frozen=True, array_like=True):
    """Statistics of some ranges.  rows: estimated number in them; counted: rows whose distinct values were counted."""

    rows: float
    counted: int
    columns: tuple[ColumnPart, ...]
    bounds: bytes
    """Two rows: the smallest and the largest values."""
    sample: bytes
    highest: float
    """The sample has all rows that were read and have a priority below this."""


class Gathering:
    """Statistics of a table that are being collected.  Not thread-safe."""

    def __init__(self, columns: Sequence[LayoutColumn], counted: frozenset[int], seed: int) -> None:
        """counted: ids of the columns whose distinct values are counted; seed: of the random numbers."""
        self._columns = tuple(columns)
        self._chance = np.random.default_rng(seed)
        self.rows = 0.0
        self.counted_rows = 0
        self._nulls = [0.0] * len(columns)
        self._bytes = [0.0] * len(columns)
        self._distinct = [DistinctValues() if column.column_id in counted else None for column in columns]
        self._bounds: list[tuple[Datum, Datum]] = [(None, None)] * len(columns)
        self._sample: list[pa.Table] = []
        self._kept = 0
        self._kept_bytes = 0
        self._highest = np.inf
        """Rows with a higher priority are not sampled any more."""

    def add(self, batch: pa.RecordBatch, weight: float, *, is_counted: bool = True) -> None:
        """Add rows as a portion of their own: a block, or about as many rows.

        is_counted: whether to count distinct values, which takes most of the time.
        """
        for step in self.steps(batch, weight, is_counted=is_counted):
            step()

    def steps(self, batch: pa.RecordBatch, weight: float, *, is_counted: bool) -> Iterator[Callable[[], None]]:
        """Yield the work of `add` as calls of some milliseconds each for a block.  Make each before asking for the next."""
        if not batch.num_rows:
            return
        self.rows += weight * batch.num_rows
        self.counted_rows += batch.num_rows if is_counted else 0
        arrays = batch.columns
        yield partial(self._add_rows, arrays, weight)
        for distinct, array in zip(self._distinct, arrays) if is_counted else ():
            if distinct is not None:
                yield partial(distinct.add, array)

    def _add_rows(self, arrays: list[pa.Array], weight: float) -> None:
        """Add rows, and replace the placeholders in their arrays."""
        for at, (column, array) in enumerate(zip(self._columns, arrays)):
            self._nulls[at] += weight * array.null_count
            if column.kind in ARROW_KINDS and (is_large := pc.starts_with(array, PREFIX)).true_count:
                large = [reference_of(value, column.column_id) for value in array.filter(is_large).to_pylist()]
                self._bytes[at] += weight * sum([each.size for each in large])
                texts = pa.array([(UNREAD + each.digest.hex()).ljust(VALUE_BYTES) for each in large], array.type)
                arrays[at], array = pc.replace_with_mask(array, is_large, texts), array.filter(pc.invert(is_large))
            self._bytes[at] += weight * _value_bytes(array)
            if _has_order(column) and array.null_count < len(array):
                self.widen(at, *_least_and_most(column, array))
        priorities = self._chance.exponential(size=len(arrays[0])) / weight
        chosen = np.flatnonzero(priorities < self._highest)
        taken = [*map(_cut, pa.record_batch(arrays, names=self._names()).take(pa.array(chosen)).columns), pa.array(priorities[chosen])]
        self._take(pa.Table.from_arrays(taken, [*self._names(), PRIORITY]))

    def widen(self, at: int, least: Datum, most: Datum) -> None:
        """Extend the bounds of a column, also for rows that are not read.  None: no bound."""
        low, high = self._bounds[at]
        self._bounds[at] = (
            least if low is None or (least is not None and least < low) else low,  # type: ignore[operator]  # of one kind
            most if high is None or (most is not None and most > high) else high,  # type: ignore[operator]
        )

    def merge(self, part: TablePart) -> None:
        """Add the statistics of other rows from another node."""
        self.rows += part.rows
        self.counted_rows += part.counted
        bounds = deserialize_table(part.bounds)
        for at, (column, found) in enumerate(zip(self._columns, part.columns)):
            self._nulls[at] += found.nulls
            self._bytes[at] += found.size
            distinct = self._distinct[at]
            if distinct is not None:
                hashes, counts = np.frombuffer(found.hashes, np.uint64), np.frombuffer(found.counts, np.uint32)
                distinct.merge(DistinctValues(hashes, counts))
            self.widen(at, *array_to_datums(column, bounds.column(at).combine_chunks()))
        self._highest = min(self._highest, part.highest)
        self._take(deserialize_table(part.sample))

    def _take(self, rows: pa.Table) -> None:
        self._sample.append(rows)
        self._kept += rows.num_rows
        self._kept_bytes += rows.nbytes
        if self._kept > 2 * SAMPLE_ROWS or self._kept_bytes > 2 * SAMPLE_MEMORY_BYTES:
            self._trim()

    def _trim(self) -> pa.Table:
        """Keep the rows with the smallest priorities."""
        sample = pa.concat_tables(self._sample)
        priorities = sample.column(PRIORITY).to_numpy()
        rows_max = min(SAMPLE_ROWS, len(sample) * SAMPLE_MEMORY_BYTES // max(sample.nbytes, 1))
        if len(sample) > rows_max:
            self._highest = min(self._highest, float(np.partition(priorities, rows_max)[rows_max]))
        places = np.flatnonzero(priorities < self._highest)
        if len(places) < len(sample):
            sample = sample.take(pa.array(places))
        self._sample, self._kept, self._kept_bytes = [sample], len(sample), sample.nbytes
        return sample

    def part(self) -> TablePart:
        """Return the statistics so far, for another node."""
        columns = []
        for nulls, size, distinct in zip(self._nulls, self._bytes, self._distinct):
            if distinct is None:
                columns.append(ColumnPart(nulls, size))
            else:
                columns.append(ColumnPart(nulls, size, distinct.hashes.tobytes(), distinct.counts.tobytes()))
        sample = serialize_table(self._sampled())
        return TablePart(self.rows, self.counted_rows, tuple(columns), serialize_table(self._bounds_table()), sample, self._highest)

    def _sampled(self) -> pa.Table:
        if self._sample:
            return self._trim()
        empty = [datums_to_arrow(column, []) for column in self._columns]
        return pa.Table.from_arrays([*empty, pa.array([], pa.float64())], [*self._names(), PRIORITY])

    def _names(self) -> list[str]:
        return [field_name(column.column_id) for column in self._columns]

    def _bounds_table(self) -> pa.Table:
        return pa.Table.from_arrays([datums_to_arrow(column, pair) for column, pair in zip(self._columns, self._bounds)], self._names())

    def statistics(self, table: TableDescriptor, now_us: int, before: TableStatistics | None) -> TableStatistics:
        """Return the final statistics.

        before: the previous ones, which supply the distinct counts of columns that were not counted.
        """
        key = table.primary.columns
        rows = max(self.rows, 1e-9)
        sample = self._sampled().drop_columns([PRIORITY])
        described, unknown = [], []
        for at, (column, distinct) in enumerate(zip(self._columns, self._distinct)):
            null_share = min(self._nulls[at] / rows, 1.0)
            known = None if before is None else before.column(column.column_id)
            count = None if known is None else known.distinct
            if distinct is not None:
                count = min(distinct.estimate(min(self.counted_rows / rows, 1.0)), round(self.rows * (1 - null_share)), self._span_of(at))
            if len(key) == 1 and key[0].column_id == column.column_id:
                count = round(self.rows)
            sampled = sample.column(at).combine_chunks()
            if column.kind in ARROW_KINDS and (is_unread := pc.starts_with(sampled, UNREAD)).true_count:
                sampled = pc.if_else(is_unread, None, sampled)
                if is_unread.true_count > UNREAD_SHARE_MAX * len(sample):
                    unknown.append(field_name(column.column_id))
            shares, values = common_values(column, pa.chunked_array([sampled]))
            described.append(ColumnStatistics(column.column_id, null_share, self._bytes[at] / rows, count, shares, serialize_table(values)))
        sample = sample.drop_columns(unknown)
        stored = serialize_table(sample)
        while len(stored) > SAMPLE_BYTES:
            # Choose at random, because the rows are in key order.
            left = np.sort(self._chance.choice(len(sample), len(sample) // 2, replace=False))
            sample = sample.take(pa.array(left))
            stored = serialize_table(sample)
        return TableStatistics(
            table_id=table.table_id,
            index_id=table.primary.index_id,
            rows=round(self.rows),
            made_us=now_us,
            columns=tuple(described),
            bounds=serialize_table(self._bounds_table()),
            sample=stored,
        )

    def _span_of(self, at: int) -> float:
        """Return the number of possible values between the bounds; infinity if the type has no such number."""
        low, high = self._bounds[at]
        is_counted = self._columns[at].kind in (Kind.INT, Kind.DATE, Kind.BOOL)
        return int(high) - int(low) + 1 if is_counted and low is not None and high is not None else np.inf  # type: ignore[arg-type]


def _has_order(column: LayoutColumn) -> bool:
    return column.kind not in _UNORDERED and not column.is_unbounded


def _least_and_most(column: LayoutColumn, array: pa.Array) -> tuple[Datum, Datum]:
    least, most = least_and_most(column.kind, array)
    if isinstance(least, (str, bytes)) and isinstance(most, (str, bytes)):
        return least[:BOUND_CHARS], most[:BOUND_CHARS]
    return least, most


def _value_bytes(array: pa.Array) -> int:
    """Return the total size of the values, without Arrow's padding."""
    if pa.types.is_string(array.type) or pa.types.is_binary(array.type):
        return int(pc.sum(pc.binary_length(array)).as_py() or 0)
    return int(array.nbytes) if pa.types.is_list(array.type) else max(int(array.type.bit_width) // 8, 1) * len(array)


def _cut(array: pa.Array) -> pa.Array:
    """Cut long values, which would make the sample large without improving estimates."""
    if pa.types.is_string(array.type):
        return pc.utf8_slice_codeunits(array, 0, VALUE_BYTES)
    return pc.binary_slice(array, 0, VALUE_BYTES) if pa.types.is_binary(array.type) else array
