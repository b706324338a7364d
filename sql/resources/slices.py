"""Cuts work on many rows into slices, with a turn of the scheduler after each.

    for part in slices(rows, width):
        …
        await pause(part)

Invariants:
- A slice takes some milliseconds, at a few microseconds a value.  A single row never pauses.
"""

from collections.abc import Iterable, Sequence

from dsdb.scheduler import turn

SLICE_VALUES = 1_024
SLICE_ROWS_MAX = 256


def slice_rows(width: int) -> int:
    """Return how many rows of `width` values a slice has."""
    return max(1, min(SLICE_ROWS_MAX, SLICE_VALUES // max(width, 1)))


def slices[RowsT: Sequence[object]](rows: RowsT, width: int) -> Iterable[RowsT]:
    """Cut rows of `width` values into consecutive slices."""
    if len(rows) <= 1:
        return (rows,)
    size = slice_rows(width)
    if len(rows) <= size:
        return (rows,)
    return (rows[begin : begin + size] for begin in range(0, len(rows), size))  # type: ignore[misc]  # a slice has the type of its whole


async def pause(part: Sequence[object]) -> None:
    """Take a turn (`dsdb.scheduler`), unless the slice has a single row."""
    if len(part) > 1:
        await turn()
