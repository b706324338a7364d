"""Gives freed memory back to the system whenever a node's memory has grown.

The C library keeps what the column cache drops, for its own later use, also while Arrow and the query engine allocate elsewhere.

Invariants:
- A node whose memory does not grow releases nothing, so it does not pay for getting the same pages again.

Only for processes of `dsdb start`.
"""

import ctypes
import sys
from collections.abc import Callable
from typing import NoReturn

import trio

from dsdb.env.beats import sleep_to_beat
from dsdb.env.memory import resident_bytes

LOOK_S = 1.0
GROWTH_BYTES = 128 << 20
"""Growth from which memory is released.  Releasing so much takes some tens of milliseconds, in which allocations may wait."""


def release_free_memory() -> None:
    """Have the C library return its free pages.  Blocks."""
    # Only the GNU C library has this function.
    if sys.platform == "linux" and (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(ctypes.c_size_t(0))


async def release_after_growth(
    resident: Callable[[], int | None] = resident_bytes, release: Callable[[], None] = release_free_memory
) -> NoReturn:
    """Watch the memory of the process, until cancelled."""
    least = resident() or 0
    while True:
        await sleep_to_beat(LOOK_S)
        now = resident() or 0
        least = min(least, now)
        if now - least >= GROWTH_BYTES:
            await trio.to_thread.run_sync(release)
            least = resident() or 0
