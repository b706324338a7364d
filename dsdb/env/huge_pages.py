"""Moves the densely used parts of a busy node's heap into huge pages, where Linux offers them.

A statement touches thousands of small objects all over the heap, and so more pages than the processor keeps translations for.

Invariants:
- Only blocks that are resident almost entirely become huge pages, and the kernel gets no advice for later allocations.  So the memory of
  the process grows by a sixteenth at most, and freed memory still goes back to the system.
- Passes take a small share of the node's processor time, so an idle node makes hardly any, and a large cache moves slowly.
- A system whose huge pages are switched off gets none.

Only for processes of `dsdb start`.
"""

import ctypes
import functools
import mmap
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import trio

from dsdb.env.beats import sleep_to_beat
from dsdb.low_level import Optimisation, is_usable

SETTINGS = Path("/sys/kernel/mm/transparent_hugepage")
MAPS_FILE = Path("/proc/self/maps")
HUGE_PAGE_BYTES = 2 << 20
"""Systems with larger ones are left alone."""
RESIDENT_SHARE_MIN = 16 / 17
LOOK_S = 1.0
FIRST_WORK_S, WORK_S = 2.0, 30.0
"""Processor time of the node before the first pass, and at least between later ones."""
ADVANCE_S, SHARE_MAX = 0.3, 0.01
"""All passes together take at most so long, and this share of the node's processor time.  A new huge page takes about two milliseconds,
and several times as long in some virtual machines."""
STEP_S, REST_TIMES = 0.001, 9
"""A pass rests after each step, for a multiple of its time.  Other threads cannot map memory while the kernel works."""
_MADV_COLLAPSE = 25
"""Since Linux 6.1."""


async def collapse_while_busy(must_wait: Callable[[], bool] = lambda: False) -> None:
    """Make passes over the heap until cancelled.  Return if the system has no huge pages.

    must_wait: whether long work already delays statements.  A step can take 30 ms then.
    """
    is_offered = has_huge_pages() and is_usable(Optimisation.HUGE_PAGES, lambda: _libc().madvise and _libc().mincore)
    due_s, used_s = time.process_time() + FIRST_WORK_S, 0.0
    while is_offered:
        while time.process_time() < due_s:
            await sleep_to_beat(LOOK_S)
        steps = collapse_heap()
        while step_s := await trio.to_thread.run_sync(functools.partial(next, steps, 0.0), abandon_on_cancel=True):
            used_s += step_s
            await trio.sleep(REST_TIMES * step_s)
            while must_wait() or used_s > ADVANCE_S + SHARE_MAX * time.process_time():
                await sleep_to_beat(LOOK_S)
        due_s = time.process_time() + WORK_S


def has_huge_pages() -> bool:
    """Say whether the system allows transparent huge pages of the usual size."""
    try:
        return "[never]" not in (SETTINGS / "enabled").read_text() and int((SETTINGS / "hpage_pmd_size").read_text()) == HUGE_PAGE_BYTES
    except OSError:
        return False


def collapse_heap() -> Iterator[float]:
    """Turn the dense blocks of the heap into huge pages.  Blocks, and yields the processor time of each step."""
    began_s = time.thread_time()
    # No call changes any content, so it does no harm if another thread has unmapped a block.  A block that the kernel refuses stays.
    for address in filter(_is_dense, _blocks()):
        _libc().madvise(ctypes.c_void_p(address), ctypes.c_size_t(HUGE_PAGE_BYTES), _MADV_COLLAPSE)
        if (step_s := time.thread_time() - began_s) >= STEP_S:
            yield step_s
            began_s = time.thread_time()


def _is_dense(address: int) -> bool:
    pages = ctypes.create_string_buffer(HUGE_PAGE_BYTES // mmap.PAGESIZE)
    is_mapped: bool = _libc().mincore(ctypes.c_void_p(address), ctypes.c_size_t(HUGE_PAGE_BYTES), pages) == 0
    return is_mapped and pages.raw.count(1) >= RESIDENT_SHARE_MIN * len(pages)


@functools.cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None)


def _blocks() -> Iterator[int]:
    """Yield the addresses of the aligned blocks in the private, anonymous memory of this process."""
    try:
        lines = MAPS_FILE.read_bytes().splitlines()
    except OSError:
        return  # /proc is not mounted, or the process has too many open files
    for line in lines:
        span, rights, _, _, _, *name = line.split()
        if rights == b"rw-p" and name in ([], [b"[heap]"]):
            start, end = (int(address, 16) for address in span.split(b"-"))
            yield from range(start + -start % HUGE_PAGE_BYTES, end - HUGE_PAGE_BYTES + 1, HUGE_PAGE_BYTES)
