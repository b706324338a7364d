"""Groups many rows by their keys, in key order and in bounded memory.

    rows with keys ─┬─ few     sorted in memory                   ─┬─▶ `KeyGroups`, each with all rows of some adjacent keys
                    └─ many    sorted runs in a file (`Runs`)     ─┘

Invariants:
- The rows of one key keep the order in which they were added.
"""

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.ordered_rows import PIECE_ROWS
from dsdb.sql.resources.memory_budget import BufferSize
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.table.table_rows import TableRows

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.execute.writes.sorted_runs import Runs, Span
    from dsdb.sql.resources.temporary_files import temporary_file_error

Places: TypeAlias = npt.NDArray[np.int64]

SORTED_TIMES = 3
"""Sorting takes this many times the memory of its rows."""


class KeyGroups(NamedTuple):
    """Some distinct keys, ascending.  starts: the place of each key's first row, and then the number of rows."""

    keys: list[bytes]
    starts: Places
    columns: list[pa.Array]

    @property
    def sizes(self) -> Places:
        """The number of rows of each key."""
        return np.diff(self.starts)

    def rows_of(self, places: Places) -> tuple[Places, Places]:
        """Return the places of all rows of some keys, and for each of these rows the number of its key among them."""
        sizes = self.starts[places + 1] - self.starts[places]
        owners = np.repeat(np.arange(len(places)), sizes)
        return (self.starts[places] - np.cumsum(sizes) + sizes)[owners] + np.arange(len(owners)), owners


class KeySorter:
    """Takes rows, and then gives their groups.  The owner calls `close`."""

    def __init__(self, spill_directory: Path) -> None:
        self._spill_directory = spill_directory
        self._gathered: list[pa.RecordBatch] = []
        """The rows that are in no run, with their keys as the last column."""
        self._size = BufferSize(bulk_limits.SPAN_BYTES, SORTED_TIMES)
        self._runs: Runs | None = None

    async def add(self, keys: Sequence[bytes], columns: Sequence[pa.Array]) -> None:
        """Add rows.  Raises DiskFullError."""
        if not keys:
            return
        batch = pa.RecordBatch.from_arrays([*columns, pa.array(keys, pa.large_binary())], names=[""] * (len(columns) + 1))
        self._gathered.append(batch)
        if self._size.add(batch.nbytes):
            await self._spill()

    async def _spill(self) -> None:
        gathered, self._gathered = self._gathered, []
        self._size.clear()
        runs = self._runs = self._runs or await _file_work(lambda: Runs(self._spill_directory))
        if gathered:
            await _file_work(_add_run, runs, gathered)

    async def groups(self, keys_max: int) -> AsyncGenerator[KeyGroups]:
        """Yield all groups, with at most this many keys at a time.  Raises DiskFullError."""
        if self._runs is not None:
            await self._spill()
        for span in [None] * bool(self._gathered) if self._runs is None else self._runs.spans(self._size.reserve(bulk_limits.SPAN_BYTES)):
            *columns, keys = await _file_work(self._sorted_span, span)
            is_first = pc.not_equal(keys[1:], keys[:-1]).to_numpy(zero_copy_only=False)
            starts = np.flatnonzero(np.concatenate([[True], is_first, [True]])) if len(keys) else np.zeros(1, np.int64)
            for begin in range(0, len(starts) - 1, keys_max):
                some = starts[begin : begin + keys_max + 1]
                yield KeyGroups(keys.take(some[:-1]).to_pylist(), some - some[0], [column[some[0] : some[-1]] for column in columns])

    async def keys(self, keys_max: int) -> AsyncGenerator[list[bytes]]:
        """Yield only the keys of the groups.  Raises DiskFullError."""
        async with aclosing(self.groups(keys_max)) as parts:
            async for groups in parts:
                yield groups.keys

    def _sorted_span(self, span: Span | None) -> list[pa.Array]:
        return _sorted(self._gathered if span is None or self._runs is None else self._runs.read(span))

    def close(self) -> None:
        """Delete the file, if there is one."""
        if self._runs is not None:
            self._runs.close()


async def keys_in_pieces(table: TableRows, key: pa.RecordBatch) -> list[bytes]:
    """Return the keys for the values of a table's key columns, and let other tasks run meanwhile.  Raises SqlErrors."""
    keys: list[bytes] = []
    for begin in range(0, key.num_rows, PIECE_ROWS):
        keys += table.keys_of(key.slice(begin, PIECE_ROWS).columns)
        await turn()
    return keys


def _sorted(batches: Sequence[pa.RecordBatch]) -> list[pa.Array]:
    columns = [pa.concat_arrays(arrays) for arrays in zip(*[batch.columns for batch in batches])]
    keys = columns[-1]
    if not pc.less(keys[1:], keys[:-1]).true_count:
        return columns
    order = pc.sort_indices(keys)
    return [column.take(order) for column in columns]


def _add_run(runs: Runs, batches: Sequence[pa.RecordBatch]) -> None:
    runs.add(_sorted(batches))


async def _file_work[T](work: Callable[..., T], *arguments: object) -> T:
    try:
        return await evaluate_in_thread(work, *arguments)
    except OSError as error:
        raise temporary_file_error("for sorting rows", error) from error
