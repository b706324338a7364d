"""Rows with their keys and actions, in key order, as bulk writes need them.

    record batches ─▶ checked values ─▶ keys ─▶ sorted ─▶ one row for each key: `Ordered`

All functions may take milliseconds for thousands of rows, so call them in a worker thread.  The keys stay in one buffer, so Arrow and NumPy
work on them without the interpreter's lock.
"""

import sys
from collections.abc import Iterator, Sequence
from functools import partial, reduce
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.resources.limits import ROW_BYTES_MAX
from dsdb.sql.table.table_rows import TableRows, out_of_range
from dsdb.sql.table.violations import unique_violation
from dsdb.storage.batch_sizes import bytes_of, pieces
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.encoding.row_arrow import array_to_datums
from dsdb.storage.encoding.row_batches import checked
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.execute.writes.sorted_runs import Runs, Span
    from dsdb.sql.table.detaching import detached_columns
    from dsdb.storage.encoding.reference_batches import encode_detached

PIECE_ROWS = 8_192
"""Rows whose keys are encoded together.  Some types need a Python object for each value, and making these keeps the lock."""
SORTED_WIDTH_MAX = 64
"""Longest keys that are sorted as numbers."""

Actions: TypeAlias = npt.NDArray[np.uint8]
"""A `RowAction` for each row."""


def _check_sizes(rows: TableRows, columns: Sequence[pa.Array]) -> None:
    """Raise ProgramLimitError for a row that is too large."""
    if sum(column.nbytes for column in columns) <= ROW_BYTES_MAX:
        return
    texts = [column for column in columns if pa.types.is_string(column.type) or pa.types.is_binary(column.type)]
    lengths = [pc.fill_null(pc.binary_length(column), 0).cast(pa.int64()) for column in texts]
    largest = pc.max(reduce(pc.add, lengths)).as_py() if lengths else 0
    if largest > ROW_BYTES_MAX:
        raise rows.too_large(largest)


def values_of(rows: TableRows, ordered: "Ordered") -> list[bytes]:
    """Return the stored values of complete rows.  Raises SqlErrors about values."""
    try:
        return encode_detached(rows.layout, detached_columns(rows, ordered.keys, ordered.columns))
    except ValueRangeError as error:
        raise out_of_range(f'a value of table "{rows.table.name}"', error) from error


def duplicate(rows: TableRows, columns: Sequence[pa.Array], at: int) -> Exception:
    """Return the error for a row whose key exists."""
    values = [array_to_datums(rows.layout.columns[position], columns[position].slice(at, 1))[0] for position in rows.key_positions]
    return unique_violation(rows, values)


class Ordered(NamedTuple):
    """Rows in key order.  was_ordered: they arrived in it."""

    keys: PackedKeys
    columns: list[pa.Array]
    actions: Actions
    was_ordered: bool

    def part(self, begin: int, end: int) -> "Ordered":
        """Return some adjacent rows."""
        return Ordered(self.keys[begin:end], [column[begin:end] for column in self.columns], self.actions[begin:end], self.was_ordered)

    def parts(self, bytes_max: int, rows_max: int = sys.maxsize) -> "Iterator[Ordered]":
        """Cut the rows into parts of bounded size."""
        for rows in pieces(range(len(self.keys)), partial(bytes_of, self.batch()), bytes_max, rows_max):
            yield self.part(rows.start, rows.stop)

    def take(self, places: npt.NDArray[np.int64]) -> "Ordered":
        """Return the rows at some ascending places."""
        keys = PackedKeys(self.keys.array.take(places))
        return Ordered(keys, [column.take(places) for column in self.columns], self.actions[places], self.was_ordered)

    def are_all(self, action: RowAction) -> bool:
        """Tell whether all rows have an action."""
        return bool((self.actions == action).all())

    def batch(self) -> pa.RecordBatch:
        """Return the rows without their keys."""
        return pa.RecordBatch.from_arrays(self.columns, names=[f"c{at}" for at in range(len(self.columns))])


def in_order(
    rows: TableRows, gathered: list[pa.RecordBatch], actions: Sequence[RowAction] = (), *, drops_duplicates: bool = False
) -> Ordered:
    """Check the values of rows, and sort the rows by key.  A key that is deleted and inserted is replaced.  Raises SqlErrors.

    actions: one for each batch, by default INSERT; drops_duplicates: keep one of several rows with the same key, instead of raising
    UniqueViolationError.
    """
    chunks = [batch.columns for batch in gathered]
    columns = [pa.concat_arrays(arrays) if len(arrays) > 1 else arrays[0] for arrays in map(list, zip(*chunks))]
    try:
        columns = [checked(column, array, at) for at, (column, array) in enumerate(zip(rows.layout.columns, columns))]
    except ValueRangeError as error:
        raise out_of_range(f'a value of table "{rows.table.name}"', error) from error
    of_rows = np.repeat(np.array(actions or [RowAction.INSERT] * len(gathered), np.uint8), [batch.num_rows for batch in gathered])
    _check_sizes(rows, columns)
    begins = range(0, max(len(of_rows), 1), PIECE_ROWS)
    keys = PackedKeys.joined([rows.keys([column.slice(begin, PIECE_ROWS) for column in columns]) for begin in begins])
    if not pc.greater_equal(keys.array[:-1], keys.array[1:]).true_count:
        return Ordered(keys, columns, of_rows, was_ordered=True)
    return _sorted(rows, keys.array, columns, of_rows, drops_duplicates=drops_duplicates)


def _sorted(rows: TableRows, keys: pa.Array, columns: list[pa.Array], actions: Actions, *, drops_duplicates: bool) -> Ordered:
    order = key_order(PackedKeys(keys)).to_numpy()
    arranged = keys.take(order)
    actions = actions[order]
    is_first = np.concatenate([[True], pc.not_equal(arranged[1:], arranged[:-1]).to_numpy(zero_copy_only=False)])
    if not is_first.all():
        chosen, actions, repeated = _one_for_each_key(is_first, actions)
        if len(repeated) and not drops_duplicates:
            raise duplicate(rows, columns, int(order[repeated[0]]))
        order, arranged = order[chosen], arranged.take(chosen)
    return Ordered(PackedKeys(arranged), [array.take(order) for array in columns], actions, was_ordered=False)


def _one_for_each_key(is_first: npt.NDArray[np.bool_], actions: Actions) -> tuple[npt.NDArray[np.int64], Actions, npt.NDArray[np.int64]]:
    """Combine sorted rows.  Return the place and the action for each key, and the places of rows that write a key a second time."""
    key_numbers, chosen = np.cumsum(is_first) - 1, np.flatnonzero(is_first)
    is_deleted = actions == RowAction.DELETE
    written = np.flatnonzero(~is_deleted)
    chosen[key_numbers[written]] = written
    combined, freed = actions[chosen], key_numbers[is_deleted]
    combined[freed[combined[freed] == RowAction.INSERT]] = RowAction.PUT
    return chosen, combined, written[1:][np.diff(key_numbers[written]) == 0]


def key_order(keys: Sequence[bytes]) -> pa.Array:
    """Return the places of keys in ascending order.  It sorts without the interpreter's lock, so the event loop goes on.

    Most keys differ in a few bytes, which make one or two numbers.
    """
    packed = PackedKeys.of(keys)
    if pc.max(pc.binary_length(packed.array)).as_py() > SORTED_WIDTH_MAX:
        return pc.sort_indices(packed.array).cast(pa.int64())
    # No key is the beginning of another one, so zeros after the shorter ones keep the order.
    differing: list[npt.NDArray[np.uint8]] = []
    for words in packed.words():
        changed, by_byte = int(np.bitwise_or.reduce(words ^ words[0])), words.astype(">u8").view(np.uint8)
        differing += [by_byte[at::8] for at, bits in enumerate(changed.to_bytes(8, "big")) if bits]
    matrix = np.zeros((len(packed), 8 * max(1, -(-len(differing) // 8))), np.uint8)
    for at, column in enumerate(differing):
        matrix[:, at] = column
    numbers = matrix.view(">u8").astype(np.uint64)
    order = np.argsort(numbers[:, 0])
    if len(differing) > 8:
        # The first number usually decides, so the others are compared only among its ties.
        is_tie = np.diff(numbers[order, 0]) == 0
        tied = np.flatnonzero(np.append(is_tie, False) | np.append(False, is_tie))
        order[tied] = order[tied][np.lexsort(numbers[order[tied]].T[::-1])]
    return pa.array(order)


def add_run(runs: Runs, ordered: Ordered) -> None:
    """Add a run, with the actions and the keys as its last columns."""
    runs.add([*ordered.columns, pa.array(ordered.actions), ordered.keys.array])


def of_span(rows: TableRows, runs: Runs, span: Span, *, drops_duplicates: bool = False) -> Ordered:
    """Return the sorted rows of a span of runs that `add_run` has added.  Raises SqlErrors."""
    *columns, actions, keys = pa.concat_batches(runs.read(span)).columns
    return _sorted(rows, keys, columns, actions.to_numpy(), drops_duplicates=drops_duplicates)
