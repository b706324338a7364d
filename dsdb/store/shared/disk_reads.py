"""Runs reads so that the event loop does not wait for a slow disk.

    evaluate ─▶ CacheMiss ─▶ threads load into the engine's cache ─▶ evaluate again, from the beginning

That costs more than a read from the page cache.  So callers come here only while `is_slow`, which follows the engine's times.
These are examined at intervals, and during a read that holds the loop for long.

Invariants:
- A result comes from one call without a wait, which checks lease, bounds and latches itself.  To the protocol, a load is a late request.
- Every read ends.  After ROUNDS_MAX loads, or if the disk hangs, it waits in the loop; a store that stands still loses its leases.
"""

import logging
import threading
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from dsdb.env.read_threads import THREADS_MAX, ReadThreads
from dsdb.scheduler import turn
from dsdb.storage.engine.cache_misses import CacheMiss, DiskTimes, MissGuard, Place
from dsdb.storage.engine.port import Family

log = logging.getLogger("dsdb.store")


WATCH_S = 0.25
"""Time between two looks at the engine's times."""
SLOW_READ_S = 0.0002
"""About what a thread and a second evaluation cost."""
EXCESS_S = 0.05
"""A disk is slow once its reads have together taken so much longer than that, and fast again once they have made up for it."""
WAITS_S = EXCESS_S / 2
"""Waits of large reads after which the next look comes early.  It costs up to a fiftieth of that."""
READ_EXCESS_S_MAX = 0.01
"""What one read adds to that at most, because it may have waited for a processor.  For that reason one look adds only half."""
UNUSED_S = 60.0
"""A disk that is not read for so long counts as fast, because the caches have everything."""
HUNG_S = 2.0
"""The disk hangs if no read ends for so long while threads wait for it."""
ROUNDS_MAX = 64
MISSED_MAX = 64
"""Requests whose misses are kept for `run`.  A cancelled one never comes for them."""
PIECES_MAX = 64
"""Pieces into which a read of many keys or spans is divided."""
PIECES_AT_ONCE = 16
"""Pieces that are evaluated without a pause."""
THREADS_FOR_LOAD = 16
"""So a long scan leaves most threads to others."""
PLACES_FOR_THREAD = 2
"""At least, because the two keys of a seek mostly name the same block."""


class DiskReads:
    """One for each store."""

    def __init__(self, guard: MissGuard) -> None:
        self.guard = guard
        self._threads = ReadThreads()
        guard.load_together = partial(_load_together, self._threads)
        self.is_slow = False
        self.loads = 0
        """Waits for threads, for metrics."""
        self.times = DiskTimes()
        """As of the last look."""
        self.watch_at = 0.0
        """When `watch` is due."""
        self._read_at = self._progress_at = 0.0
        """When `watch` last saw new reads; and when it saw these, or idle threads."""
        self._excess_s = 0.0
        """From 0 to EXCESS_S."""
        self._waits_s = 0.0
        """Since the last look."""
        self._missed: dict[int, tuple[object, list[Place]]] = {}
        """Requests that have missed in `if_cached`, by identity, the oldest first."""

    def close(self) -> None:
        """End the threads."""
        self.guard.on_wait = None
        self._threads.close()

    def watch(self, now: float) -> None:
        """Decide whether the disk is slow, or hangs."""
        reads, self.watch_at = self.times.reads, now + WATCH_S
        self.guard.on_wait = partial(self._note_wait, threading.get_ident(), now)
        self._look(now)
        if self.times.reads > reads or not self._threads.calls:
            self._progress_at = now
        elif now - self._progress_at > HUNG_S:
            self._threads.release_waiters()

    def _note_wait(self, loop_thread: int, watched_at: float, seconds: float) -> None:
        """Look early if reads hold the loop, where `watch` cannot run.  They may only have waited for a processor."""
        if threading.get_ident() == loop_thread:
            self._waits_s += seconds
            if self._waits_s >= WAITS_S:
                self._look(watched_at)

    def _look(self, now: float) -> None:
        before, self.times, self._waits_s = self.times, self.guard.disk_times(), 0.0
        if reads := self.times.reads - before.reads:
            excess_s = min(self.times.seconds - before.seconds - reads * SLOW_READ_S, reads * READ_EXCESS_S_MAX, EXCESS_S / 2)
            self._excess_s, self._read_at = min(max(self._excess_s + excess_s, 0.0), EXCESS_S), now
        elif now - self._read_at > UNUSED_S:
            self._excess_s = 0.0
        if self._excess_s == (0.0 if self.is_slow else EXCESS_S):
            self.is_slow = not self.is_slow
            self.guard.switch(self.is_slow)
            log.debug("reads that miss the caches now wait in %s", "threads" if self.is_slow else "the event loop")

    def if_cached[T](self, read: Callable[[], T], request: object = None) -> T | None:
        """Return the result of a read; None if it needs the disk.  request: is then not evaluated again before `run` has loaded for it."""
        if id(request) in self._missed:
            return None
        try:
            return self.guard.attempt(read)
        except CacheMiss as miss:
            if request is not None:
                self._missed[id(request)] = request, miss.places
                if len(self._missed) > MISSED_MAX:
                    del self._missed[next(iter(self._missed))]
            return None

    async def call[T](self, read: Callable[[], T]) -> T:
        """Return the result of a read, also on a fast disk."""
        return (await self.gather([read]))[0] if self.is_slow else read()

    async def run[Item, T](self, read: Callable[[Sequence[Item]], T], items: Sequence[Item], request: object = None) -> T:
        """Return the result of a read of some keys or spans.  request: as for `if_cached`.

        A read stops at its first miss.  To find the other misses, it is also called with pieces of the items, whose errors count too.
        """
        loaded: set[Place] = set()
        may_divide = len(items) > 1
        for _ in range(ROUNDS_MAX):
            if id(request) in self._missed:
                places = self._missed.pop(id(request))[1]
            else:
                try:
                    return self.guard.attempt(partial(read, items), loaded)
                except CacheMiss as miss:
                    places = miss.places
            # Blocks ask for the pages of many rows together, so one load often suffices.
            if may_divide and (loaded or places[0][0] is Family.DELTA):
                may_divide, size = False, -(-len(items) // PIECES_MAX)
                await self.gather([partial(_try_piece, read, items[at : at + size]) for at in range(0, len(items), size)], loaded)
            else:
                await self.load(places, loaded)
        return read(items)

    async def gather[T](self, reads: Sequence[Callable[[], T]], loaded: set[Place] | None = None) -> list[T]:
        """Return the results of independent reads, whose misses are loaded together."""
        results: dict[int, T] = {}
        loaded, left = set() if loaded is None else loaded, dict(enumerate(reads))
        for _ in range(ROUNDS_MAX):
            places: list[Place] = []
            for count, (number, read) in enumerate([*left.items()], 1):
                try:
                    results[number] = self.guard.attempt(read, loaded)
                    del left[number]
                except CacheMiss as miss:
                    places += miss.places
                if not count % PIECES_AT_ONCE:
                    await turn(is_urgent=True)
            if not left:
                break
            await self.load(places, loaded)
        return [read() if number in left else results[number] for number, read in enumerate(reads)]

    async def load(self, places: Iterable[Place], loaded: set[Place]) -> None:
        """Bring some places, at least one, into the engine's cache, and add them to a set.  *Cancellation* ends only the wait."""
        distinct = [*dict.fromkeys(places)]
        loaded.update(distinct)
        self.loads += 1
        await self._threads.start(_loads(self.guard, distinct, THREADS_FOR_LOAD)).wait()


def _loads(guard: MissGuard, places: list[Place], threads: int) -> list[Callable[[], None]]:
    size = max(-(-len(places) // threads), PLACES_FOR_THREAD)
    return [partial(guard.load, places[at : at + size]) for at in range(0, len(places), size)]


def _load_together(threads: ReadThreads, guard: MissGuard, places: list[Place]) -> None:
    threads.run_blocking(_loads(guard, places, THREADS_MAX))


def _try_piece[Item](read: Callable[[Sequence[Item]], object], piece: Sequence[Item]) -> None:
    """Read, and drop the result, which may be large."""
    read(piece)
