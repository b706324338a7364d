"""Gives freed memory back to the system when a node's memory has grown much, and when a node that has grown a little comes to rest.

The C library keeps what the column cache drops, for its own later use, also while Arrow and the query engine allocate elsewhere.
It also keeps up to 64 MiB at the end of each thread's arena, and `malloc_trim` skips that.  So a node limits their number.

Invariants:
- A node whose memory has stopped growing soon releases nothing more, so it does not pay for getting the same pages again.

Only for processes of `dsdb start`.
"""

import ctypes
import os
import sys
import time
from collections.abc import Callable
from typing import NoReturn

import pyarrow as pa
import trio

from dsdb.env.beats import sleep_to_beat
from dsdb.env.memory import resident_bytes
from dsdb.low_level import Optimisation, is_allowed

LOOK_S = 1.0
GROWTH_BYTES = 128 << 20
"""Growth from which memory is released.  Releasing so much takes some tens of milliseconds, in which allocations may wait."""
IDLE_GROWTH_BYTES = 8 << 20
"""The same for a node that has been idle for IDLE_LOOKS looks."""
IDLE_LOOKS = 3
IDLE_CPU_S = 0.2
"""Most processor time between two looks at an idle node.  A pass of the garbage collector takes half of that."""
REPEATS = 10
"""Further releases after a growth, each after IDLE_LOOKS idle looks.  A resting node still frees memtables and cached plans."""
ARENAS_MIN = 2
_M_ARENA_MAX = -8
"""The parameter of `mallopt`, from malloc.h."""


def limit_arenas(cores: int) -> None:
    """Limit the C library to one arena for each core, unless MALLOC_ARENA_MAX is set.  Its default is eight for each core."""
    if (library := _gnu_library()) is not None and "MALLOC_ARENA_MAX" not in os.environ:
        library.mallopt(_M_ARENA_MAX, max(cores, ARENAS_MIN))


def release_free_memory() -> None:
    """Have Arrow and the C library return their free pages.  Blocks."""
    pa.allocate_buffer(1)  # Arrow's allocator ignores the request of a thread that has never used it
    pa.default_memory_pool().release_unused()
    if (library := _gnu_library()) is not None:
        library.malloc_trim(ctypes.c_size_t(0))


def _gnu_library() -> ctypes.CDLL | None:
    """Return the C library if it may be tuned.  Only GNU's has `malloc_trim` and arenas."""
    if sys.platform != "linux" or not is_allowed(Optimisation.MALLOC_TUNING):
        return None
    return library if hasattr(library := ctypes.CDLL(None), "malloc_trim") else None


async def release_after_growth(
    resident: Callable[[], int | None] = resident_bytes,
    release: Callable[[], None] = release_free_memory,
    cpu_s: Callable[[], float] = time.process_time,
) -> NoReturn:
    """Watch the memory of the process, until cancelled."""
    least, idle_looks, repeats = resident() or 0, 0, 0
    while True:
        began_s = cpu_s()
        await sleep_to_beat(LOOK_S)
        idle_looks = idle_looks + 1 if cpu_s() - began_s <= IDLE_CPU_S else 0
        now = resident() or 0
        least = min(least, now)
        is_idle = idle_looks >= IDLE_LOOKS
        has_grown = now - least >= (IDLE_GROWTH_BYTES if is_idle else GROWTH_BYTES)
        if has_grown or (is_idle and repeats):
            await trio.to_thread.run_sync(release)
            least, idle_looks, repeats = resident() or 0, 0, REPEATS if has_grown else repeats - 1
