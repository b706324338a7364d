"""A frame of Dask whose tasks each read one partition, with only the columns that the computation needs.

Dask pairs the rows of two frames by their index, also across computations.  So a row has the same index in each read: its position in the
whole result, as in `df()`.

Invariants:
- Filters stay in Dask's workers.  At the node they would change the positions of the rows.
- Partitions in the order of a key are counted when the frame is made, which gives each its first position.
- A result without such an order is read when the frame is made, because a second read may have another order, or other rows.
- Only public names of Dask are used.
"""

import itertools
import math
import uuid
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import dask.dataframe as dd
import pandas as pd
import pyarrow as pa
from dask.array.dispatch import percentile_lookup
from dask.dataframe.utils import clear_known_categories

from dsdb.driver.frames.natural_frames import to_pandas
from dsdb.driver.frames.natural_types import natural_batch, natural_schema
from dsdb.driver.partitions.reading import Descriptor, Reader, columns_by_name
from dsdb.errors import error_of
from dsdb.protocol.messages import Column
from dsdb.sql.parse.session.result_partitions import parse_token

JOINED_BYTES = 256 << 20
"""Batches are joined up to this size, because each conversion has a fixed cost."""
COUNTING_THREADS = 4
"""So many partitions are counted concurrently, each by a connection of its own."""


class _Part:
    """A partition of the frame.  positions: those of its rows in the whole result; batches: its rows, if they have been read already."""

    def __init__(self, reader: Reader, partition: Descriptor, positions: range, batches: list[pa.RecordBatch] | None = None) -> None:
        self.positions = positions
        self._reader, self._partition, self._batches = reader, partition, batches
        self._name = uuid.uuid4().hex

    def __dask_tokenize__(self) -> str:
        """Return a random name, so that Dask never gives one user the rows that it has read for another."""
        return self._name

    def read(self, columns: Sequence[str]) -> pd.DataFrame:
        """Return some columns.  Dask finds this parameter by its name.  Raises Error."""
        by_name = columns_by_name(self._partition)
        # The index needs the rows of one column.
        chosen = [by_name[name] for name in columns] or [self._partition.columns[0]]
        if self._batches is None:
            batches = self._reader.batches(self._partition, chosen, "", math.inf)
        else:
            places = [self._partition.columns.index(each) for each in chosen]
            batches = (batch.select(places) for batch in self._batches)
        frame = _frame([natural_batch(chosen, batch, for_pandas=True) for batch in _joined(batches)], chosen)
        if len(frame) > len(self.positions):
            hint = "A policy or a view may have changed.  Call scan_dask() again."
            raise error_of("55000", "the partition has more rows than when the frame was made", hint=hint)
        frame.index = pd.RangeIndex.from_range(self.positions[: len(frame)])
        return frame if columns else frame[[]]


class _Scan(dd.DataFrame):  # type: ignore[misc]
    """The frame itself.  Frames that are derived from it are Dask's own."""

    def __getitem__(self, key: Any) -> Any:
        # Dask would take a function for the name of a column.
        return super().__getitem__(key(self) if callable(key) else key)


def dask_frame(reader: Reader, partitions: Sequence[Descriptor]) -> Any:
    """Make the frame.  Raises Error."""
    empty, parts = _empty(partitions[0]), _parts(reader, partitions)
    # Dask needs the first position of each partition and the last of all, so it gets no empty partition beside others.
    filled = [each for each in parts if each.positions]
    divisions = (*[each.positions[0] for each in filled], filled[-1].positions[-1]) if filled else None
    frame = dd.from_map(_Part.read, filled or parts[:1], meta=empty, divisions=divisions, label="read-dsdb", enforce_metadata=False)
    # Take only the read.  Dask adds a step that turns every column of objects, such as decimals and lists, into texts.
    [read] = [step for step in frame.expr.walk() if not step.dependencies()]
    return _Scan(read)


def _parts(reader: Reader, partitions: Sequence[Descriptor]) -> list[_Part]:
    """Find the positions of each partition's rows.  Raises Error."""
    first = partitions[0]
    if not parse_token(first.token).is_by_key:
        batches = list(reader.batches(first, first.columns, "", math.inf))
        return [_Part(reader, first, range(sum(map(len, batches))), batches)]
    with ThreadPoolExecutor(COUNTING_THREADS, "dsdb-counting") as threads:
        bounds = list(itertools.accumulate(threads.map(reader.count, partitions), initial=0))
    return [_Part(reader, each, range(start, end)) for each, (start, end) in zip(partitions, itertools.pairwise(bounds))]


def _empty(partition: Descriptor) -> pd.DataFrame:
    """Return a frame without rows, from which Dask takes the types.  Raises ProgrammingError."""
    columns, empty = columns_by_name(partition), _frame([], partition.columns)
    unknown = [name for name, each in columns.items() if each.type.labels is None and empty[name].dtype == "category"]
    return clear_known_categories(empty, cols=unknown) if unknown else empty


def _joined(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    group, size = [], 0
    for batch in batches:
        group.append(batch)
        if (size := size + batch.get_total_buffer_size()) >= JOINED_BYTES:
            yield pa.concat_batches(group)
            group, size = [], 0
    if group:
        yield pa.concat_batches(group)


def _frame(batches: Sequence[pa.RecordBatch], columns: Sequence[Column]) -> pd.DataFrame:
    schema = batches[0].schema if batches else natural_schema(columns, for_pandas=True)
    return to_pandas(pa.Table.from_batches(batches, schema), columns, always_nullable=True)


_dasks_percentile = percentile_lookup.dispatch(pd.Series)


def _percentile(values: pd.Series, *arguments: Any, **options: Any) -> Any:
    """Let `describe()` and `quantile()` take nullable numbers, as all integers of a scan are.  This acts only where Dask fails."""
    try:
        return _dasks_percentile(values, *arguments, **options)
    except TypeError:
        if not isinstance(values.array, pd.arrays.IntegerArray | pd.arrays.FloatingArray):
            raise
        return _dasks_percentile(values.dropna().astype(values.dtype.numpy_dtype), *arguments, **options)


percentile_lookup.register(pd.Series, _percentile)
