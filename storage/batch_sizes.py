"""Bounds batches of rows in bytes: cuts those that exist, and chooses the number of rows for those that are yet to be read or made.

Invariants:
- A piece exceeds its limit only if it is a single row, however skewed the sizes of the rows are.
"""

import sys
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pyarrow as pa

MESSAGE_BYTES = 1 << 20
"""Rows in a message between a client and a node."""
BATCH_BYTES = 4 << 20
"""Rows that one step of a statement or job hands to the next."""
PROBE_ROWS = 32
"""Rows that are read or made while their size is unknown."""


def message_bytes(columns: int) -> int:
    """Return the size of a client's messages with rows.  Each column of each message has a fixed cost, so wide tables get larger ones."""
    return MESSAGE_BYTES * min(1 + columns // 256, 4)


def pieces(rows: range, size_of: Callable[[range], int], bytes_max: int, rows_max: int = sys.maxsize) -> Iterator[range]:
    """Cut rows into pieces of equal length, and cut again those that are too large.  size_of: returns the bytes of some rows."""
    count = len(rows)
    number = count if count <= 1 else min(count, max(-(-count // rows_max), -(-size_of(rows) // bytes_max)))
    if number == 1:
        yield rows
        return
    for at in range(number):
        yield from pieces(rows[at * count // number : (at + 1) * count // number], size_of, bytes_max)


def bytes_of(batch: "pa.RecordBatch", rows: range) -> int:
    """Return the size of some rows of a batch."""
    return int(batch.slice(rows.start, len(rows)).nbytes)


def cut(batch: "pa.RecordBatch", bytes_max: int = 0, rows_max: int = sys.maxsize) -> "Iterator[pa.RecordBatch]":
    """Cut a batch into slices; an empty one gives none.  bytes_max: by default BATCH_BYTES."""
    bytes_max, count = bytes_max or BATCH_BYTES, len(batch)
    # This size is an upper bound, and much cheaper than the exact one.
    is_small = batch.get_total_buffer_size() <= bytes_max
    # Each slice refers to the whole of a dictionary, but needs only its share.
    shared: int = 0 if is_small else batch.slice(0, 0).nbytes

    def size_of(rows: range) -> int:
        return bytes_of(batch, rows) - shared + shared * len(rows) // count

    for begin in range(0, count, rows_max):
        some = range(begin, min(begin + rows_max, count))
        for rows in (some,) if is_small else pieces(some, size_of, bytes_max):
            yield batch if len(rows) == count else batch.slice(rows.start, len(rows))


def cut_all(batches: "Iterable[pa.RecordBatch]", bytes_max: int = 0, rows_max: int = sys.maxsize) -> "Iterator[pa.RecordBatch]":
    """Cut each of some batches."""
    for batch in batches:
        yield from cut(batch, bytes_max, rows_max)


def copied(batch: "pa.RecordBatch") -> "pa.RecordBatch":
    """Copy some rows or columns of a larger batch.  A buffer that kept them as they are would keep the whole message in which they came."""
    import pyarrow as pa  # clients load it late

    return pa.concat_batches([batch, batch[:0]])


def fitting_rows(rows: int, size: float, rows_max: int, bytes_max: int = 0) -> int:
    """Return the number of rows for the next batch, if so many earlier ones had this size.  bytes_max: as for `cut`."""
    return max(1, min(rows_max, int((bytes_max or BATCH_BYTES) * rows / max(size, 1))))


class BatchRows:
    """Divides rows whose size shows only when they are read or made.  first: the rows of the first batch.  bytes_max: as for `cut`."""

    def __init__(self, first: int, rows_max: int, bytes_max: int = 0) -> None:
        self._rows, self._rows_max, self._bytes_max = first, rows_max, bytes_max

    def of(self, count: int) -> Iterator[slice]:
        """Yield the places of each batch among so many rows.  The caller notes its size before it asks for the next."""
        end = 0
        while end < count:
            begin, end = end, min(end + self._rows, count)
            yield slice(begin, end)

    def note(self, rows: int, size: int) -> None:
        """Note the bytes of the last rows."""
        self._rows = fitting_rows(rows, size, self._rows_max, self._bytes_max) if rows else min(4 * self._rows, self._rows_max)
