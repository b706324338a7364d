"""Keeps the pauses of Python's garbage collector short, however many objects a node has.

    new objects ─▶ Python's three generations ─▶ more than SURVIVORS_MAX survive a full collection ─▶ frozen
    a cache evicts a value ─▶ its objects are thawed, because syntax trees are cycles, and are most of the old garbage
    a long statement is dropped ─▶ its tree is thawed too, because its few objects hold many bytes, which do not count as growth
    the heap has grown, or much time has passed ─▶ a pass frees the dead cycles among the frozen objects, in steps (`frozen_cycles`)

Invariants:
- Python's collector sees only SURVIVORS_MAX objects and those made lately, never the whole heap.
- Reference counting still frees frozen objects.  Dead cycles wait for a pass, which begins when the heap has grown enough.
- Growth that the caches account for is alive, and starts no pass.

Only for processes of `dsdb start`.  A program with an embedded node configures its own garbage collection.
"""

import gc
import logging
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, NoReturn

import trio

from dsdb.env import beats
from dsdb.env.frozen_cycles import CyclePass
from dsdb.env.frozen_objects import can_thaw, thaw_parts

log = logging.getLogger("dsdb.node")

SURVIVORS_MAX = 10_000
"""A collection takes up to a microsecond for each object."""
LONG_S = 0.01
"""Fewer survivors are frozen too if their collection took so much processor time, as it does with large containers."""
HAS_GENERATIONS = gc.get_threshold()[2] > 0
"""False for the first releases of Python 3.14, whose collector is incremental."""
THRESHOLDS = (2_000, 2, 1) if HAS_GENERATIONS else (0, 0, 0)
"""A full collection after 18,000 new objects.  Without generations, automatic collections would visit frozen objects, so they are off."""
LOOK_S = 1.0 if HAS_GENERATIONS else 0.05
"""Time between two collections by the clock.  Python counts new objects minus freed ones, so it overlooks those that replace others."""
OVERLOAD_TIMES = 5
"""Collections are so much rarer while the node sheds load.  They would visit each waiting client's objects, which soon die anyway."""
EVICTED_OBJECTS_MAX = 3_000
"""Objects that are thawed for one evicted value.  The plan of a small join has some hundreds."""
GROWTH = 1.25
"""Growth of the heap from which a pass is due."""
LIVE_GROWTH = 1.6
"""The same after a pass that has found the growth alive, as it is while the catalogue grows; until a cache evicts a value."""
CACHED_BYTES_PER_BLOCK = 128
"""Converts the sizes that caches estimate to blocks of the heap."""
PASS_INTERVAL_S = 600.0
"""A pass is also due after this time, because a few dead objects may hold large buffers."""
BLOCK_INTERVAL_S = 0.001
"""That time is at least so long for each block of the heap, so that such passes take about a thousandth of the time."""
SHARE, URGENT_SHARE = 0.1, 0.5
"""Share of the time that a pass takes: normally, and once the heap has doubled."""
REST_S = 0.02
"""Time between two slices of a pass.  An urgent pass rests less, so that its slices stay short unless the node is busy."""
SLICE_MAX_S = {SHARE: 0.0025, URGENT_SHARE: 0.02}
"""No step begins after this time.  An urgent pass keeps its share even on a busy node, because memory runs out otherwise."""
_AGING = 1 if HAS_GENERATIONS else 0
"""A collection of this generation moves its survivors into the oldest."""
_FULL = 2


class _Clocks(NamedTuple):
    wall_s: float
    thread_s: float
    collector_s: float


class GarbageCollector:
    """Controls the garbage collection of the process while `run` runs."""

    def __init__(self) -> None:
        self.pause_worst_s = 0.0
        """The longest collection or slice of a pass."""
        self.pause_cpu_worst_s = 0.0
        """The same in processor time, which other threads and processes do not lengthen."""
        self.cpu_s = 0.0
        """Processor time of all collections and passes."""
        self.passes = 0
        """Completed passes."""
        self._began = self._clocks()
        """When the current collection began."""
        self._aged = 0
        """Objects that have entered a collection of the middle generation since the last full one."""
        self._thread: int | None = None
        """The thread in which `run` runs."""
        self._thawed = 0
        """Objects of evicted values since the last `_collect`.  Python does not count them as new."""
        self._dropped = deque[object]()
        """Values that the next collection thaws."""
        self._has_frozen = False
        """Whether objects were frozen since the heap was last measured."""
        self._growth = GROWTH
        """Growth of the heap from which the next pass is due."""
        self.is_overloaded: Callable[[], bool] = lambda: False
        """Tells whether the node sheds load.  Meanwhile a pass that is not urgent almost stands still."""
        self.skipped_classes: tuple[type, ...] = ()
        """The parts of evicted values that need no collection, because others share them, or because they lead to no cycle."""

    async def run(self, cached_bytes: Callable[[], int] = lambda: 0, cached_objects: Callable[[], int] = lambda: 0) -> NoReturn:
        """Freeze all objects, then collect until cancelled.  They stay frozen, so that a stopping node does not pause either.

        cached_bytes: returns the estimated size of the process's caches.  cached_objects: the same for those that count their objects.
        """

        def cached_blocks() -> float:
            return cached_bytes() / CACHED_BYTES_PER_BLOCK + cached_objects()

        can_thaw()  # its check must not run within a collection, and should warn at the start
        thresholds = gc.get_threshold()
        gc.freeze()
        gc.set_threshold(*THRESHOLDS)
        gc.callbacks.append(self._watch)
        gc.enable()
        self._thread = threading.get_ident()
        try:
            blocks, cached = float(sys.getallocatedblocks()), cached_blocks()

            def newly_cached() -> float:
                return max(cached_blocks() - cached, 0)

            while True:
                await self._wait_pass_due(blocks, newly_cached)
                expected, cached = blocks + newly_cached(), cached_blocks()
                blocks = await self._run_pass(expected, newly_cached)
                self._growth = LIVE_GROWTH if blocks > (1 + self._growth) / 2 * expected else GROWTH
        finally:
            self._thread = None
            gc.callbacks.remove(self._watch)
            gc.set_threshold(*thresholds)

    def note_evicted(self, value: object) -> None:
        """Let the next collections examine a value that is probably garbage.  In other threads, leave it to a pass."""
        if threading.get_ident() == self._thread:
            self._growth = GROWTH
            if self._thawed > SURVIVORS_MAX:
                self._collect()
            began = self._clocks()
            self._thawed += thaw_parts(value, EVICTED_OBJECTS_MAX, self.skipped_classes)
            self._record_pause(began)

    def note_dropped(self, value: object) -> None:
        """Let the next collection examine a value that is probably garbage.  Finalizers and other threads may call this."""
        if self._thread is not None:
            self._dropped.append(value)

    def _collect(self) -> None:
        self._thawed = 0
        gc.collect(_FULL if self._aged > SURVIVORS_MAX else _AGING)

    async def _wait_pass_due(self, blocks: float, newly_cached: Callable[[], float]) -> None:
        """blocks: the size of the live heap, in blocks of Python's allocator.  newly_cached: returns what the caches have added since."""
        due_at = trio.current_time() + max(PASS_INTERVAL_S, blocks * BLOCK_INTERVAL_S)
        while trio.current_time() < due_at:
            times = OVERLOAD_TIMES if self.is_overloaded() else 1
            gc.set_threshold(times * THRESHOLDS[0])
            await beats.sleep_to_beat(times * LOOK_S)
            gc.set_threshold(THRESHOLDS[0])
            self._collect()
            if self._has_frozen:
                self._has_frozen = False
                if (size := sys.getallocatedblocks()) > self._growth * (blocks + newly_cached()):
                    return
                # Python rarely gives memory back, so garbage must not pile up to the size of an earlier peak.
                blocks = min(blocks, size)

    async def _run_pass(self, blocks: float, newly_cached: Callable[[], float]) -> float:
        """Take the expected size of the live heap, and return the new one.  Growth during the pass does not count: it may be garbage."""
        cycles = CyclePass()
        steps = cycles.steps([sys.modules, trio.lowlevel.current_root_task()])
        before, share = sys.getallocatedblocks(), SHARE
        looked_at, rested_s = trio.current_time(), REST_S
        while self._run_slice(steps, min(rested_s * share / (1 - share), SLICE_MAX_S[share])):
            if share == SHARE and self.is_overloaded():
                await beats.sleep(LOOK_S)
            now = trio.current_time()
            if share == SHARE and now - looked_at >= LOOK_S:
                looked_at = now
                share = URGENT_SHARE if sys.getallocatedblocks() > 2 * blocks + newly_cached() else SHARE
            # On a busy node the rest takes longer, and the next slice makes up for it.
            await beats.sleep(min(REST_S, SLICE_MAX_S[SHARE] * (1 - share) / share))
            rested_s = trio.current_time() - now
        self.passes += 1
        log.debug("a pass of the garbage collector kept %d objects and freed %d", cycles.live, cycles.freed)
        return min(before * cycles.live / (cycles.live + cycles.freed), sys.getallocatedblocks())

    def _run_slice(self, steps: Iterator[None], seconds: float) -> bool:
        """Run steps for about so long.  Return whether any are left."""
        began = self._clocks()
        gc.collect()
        ends_at = time.perf_counter() + seconds
        has_more = any(time.perf_counter() >= ends_at for _ in steps)
        self._record_pause(began)
        return has_more

    def _watch(self, phase: str, about: dict[str, Any]) -> None:
        """Python calls this before and after each collection, in any thread."""
        generation = about["generation"]
        if phase == "start":
            self._began = self._clocks()
            while self._dropped and threading.get_ident() == self._thread:
                thaw_parts(self._dropped.popleft(), EVICTED_OBJECTS_MAX)
            if generation == _AGING:
                self._aged += _count(*range(generation + 1))
            return
        if generation == _FULL:
            self._aged = 0
            if time.thread_time() - self._began.thread_s > LONG_S or _count(None) > SURVIVORS_MAX:
                gc.freeze()
                self._has_frozen = True
        self._record_pause(self._began)

    def _clocks(self) -> _Clocks:
        return _Clocks(time.perf_counter(), time.thread_time(), self.cpu_s)

    def _record_pause(self, began: _Clocks) -> None:
        used_s = time.thread_time() - began.thread_s
        self.pause_worst_s = max(self.pause_worst_s, time.perf_counter() - began.wall_s)
        self.pause_cpu_worst_s = max(self.pause_cpu_worst_s, used_s)
        # The collections within a pause have been counted already.
        self.cpu_s = max(self.cpu_s, began.collector_s + used_s)


def _count(*generations: int | None) -> int:
    """Count the objects of generations; None means all that are not frozen."""
    # A single call, so that no other thread runs while the list refers to a tuple that it is building.
    return sum(map(len, map(gc.get_objects, generations)))


COLLECTOR = GarbageCollector()
"""That of this process.  Its figures stay zero if it does not run."""
