"""Cuts work on many rows into slices, and lets other tasks run after each.

    for part in slices(rows, width):
        …
        await pause(part)

Long jobs also leave time to small statements between their steps (`WorkPacer`).

Invariants:
- A slice takes some milliseconds, at a few microseconds a value.  A single row never pauses.
"""

from collections.abc import Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol, TypeVar

import trio

SLICE_VALUES = 1_024
SLICE_ROWS_MAX = 256

RowsT = TypeVar("RowsT", bound=Sequence[object])


class WorkPace(Protocol):
    """Paces the steps of one statement."""

    def step(self) -> AbstractAsyncContextManager[None]:
        """Run a step, after a pause if small statements need the node.  Steps may be concurrent, and may contain paced work."""


class WorkPacer(Protocol):
    """Makes long work yield to small statements (implemented by `dsdb.env.pacer`)."""

    is_yielding: bool
    """Whether work pauses now.  Its steps should then take a few milliseconds."""

    def pace(self) -> WorkPace:
        """Return the pace for work that holds no row locks between its steps."""


def slice_rows(width: int) -> int:
    """Return how many rows of `width` values a slice has."""
    return max(1, min(SLICE_ROWS_MAX, SLICE_VALUES // max(width, 1)))


def slices(rows: RowsT, width: int) -> Iterable[RowsT]:
    """Cut rows of `width` values into consecutive slices."""
    if len(rows) <= 1:
        return (rows,)
    size = slice_rows(width)
    if len(rows) <= size:
        return (rows,)
    return (rows[begin : begin + size] for begin in range(0, len(rows), size))  # type: ignore[misc]  # a slice has the type of its whole


async def pause(part: Sequence[object]) -> None:
    """Let other tasks run, unless the slice has a single row."""
    if len(part) > 1:
        await trio.lowlevel.checkpoint()
