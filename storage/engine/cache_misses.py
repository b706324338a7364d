"""Keeps reads from waiting for a slow disk while they hold the event loop or the GIL.

    a read ─▶ the guard is on, and the engine's cache lacks its data ─┬─ within `attempt`: raise CacheMiss; the caller has threads `load`
                                                                      ├─ in another thread: `load`, which releases the GIL; then read
                                                                      └─ elsewhere in the event loop: wait, for many blocks at once

Large reads time their slices, also while the guard is off.  If they wait, its owner may turn it on in the middle of such a read.

Invariants:
- A load only fills the engine's own cache, and its values and errors are dropped.  So a wrong, late or failed load changes no result.
- An attempt never misses what was loaded for it before.

Not here: the threads, and the decision that a disk is slow (`dsdb.store.shared.disk_reads`).
"""

import threading
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from typing import NamedTuple, TypeAlias

from dsdb.storage.engine.family import Family

SERIAL_PLACES_MAX = 2
"""So many places take no longer without threads."""
SLICE_KEYS = 16
"""Keys that a large read takes before it first looks at the time."""
WAIT_S = 0.0005
"""A slice of a read that takes longer may have waited for the disk."""
CHUNK_WAIT_S = 0.001
"""While the guard is on, a chunk of a scan ends after such waits, so that its caller can pause."""


class ScanStart(NamedTuple):
    """The first entries of [start, end), or the last ones."""

    start: bytes
    end: bytes
    rows: int
    reverse: bool = False


Place: TypeAlias = tuple[Family, bytes | ScanStart]
"""Where a read looks.  A key need not exist."""


class DiskTimes(NamedTuple):
    """An engine's reads of its files since it was opened, without those of compactions.  The page cache may have answered them."""

    reads: int = 0
    seconds: float = 0.0


class CacheMiss(Exception):
    """A read would wait for the disk.  It is no StorageError, so it passes all handlers up to the caller of `attempt`."""

    def __init__(self, places: list[Place]) -> None:
        self.places = places

    def add_those_of(self, reads: Iterable[Callable[[], object]]) -> None:
        """Try further reads of the same attempt, so that all their misses are loaded together."""
        for read in reads:
            try:
                read()
            except CacheMiss as miss:
                self.places += miss.places


class MissGuard:
    """One for each engine.  This base class has everything in memory."""

    def __init__(self) -> None:
        self.is_on = False
        """Whether the engine calls `check`."""
        self.loaded: Container[Place] | None = None
        """What was loaded for the running attempt; None outside attempts."""
        self.load_together: Callable[[MissGuard, list[Place]], None] = lambda *_: None
        """Blocks the event loop while several threads load; set by their owner."""
        self.clock: Callable[[], float] = float
        """Times the slices of reads.  Without a disk it stands still, so simulations are deterministic."""
        self.on_wait: Callable[[float], None] | None = None
        """Called with the seconds of a wait while the guard is off, in the thread that reads.  It may `switch`."""
        self._loop_thread = 0

    def switch(self, is_on: bool) -> None:
        """Turn the guard on or off, from the event loop."""
        self._loop_thread, self.is_on = threading.get_ident(), is_on

    def attempt[T](self, read: Callable[[], T], loaded: Container[Place] = ()) -> T:
        """Call a function in the event loop.  It must have no effect before its last read.  Raises CacheMiss."""
        outer, self.loaded = self.loaded, loaded
        try:
            return read()
        finally:
            self.loaded = outer

    def check(self, family: Family, targets: Sequence[bytes | ScanStart]) -> None:
        """Announce a read.  Raises CacheMiss."""
        is_loop = threading.get_ident() == self._loop_thread
        if (loaded := self.loaded if is_loop else ()) is None and len(targets) <= SERIAL_PLACES_MAX:
            return
        if missing := [(family, each) for each in targets if (family, each) not in (loaded or ()) and not self.is_cached(family, each)]:
            if not is_loop:
                self.load(missing)
            elif loaded is not None:
                raise CacheMiss(missing)
            elif len(missing) > SERIAL_PLACES_MAX:
                self.load_together(self, missing)

    def waited_since(self, began: float) -> float:
        """Report the end of a slice of a read.  Return its seconds; 0 if it has not waited."""
        if (seconds := self.clock() - began) < WAIT_S:
            return 0.0
        if not self.is_on and (on_wait := self.on_wait) is not None:
            on_wait(seconds)
        return seconds

    def slices(self, family: Family, keys: Sequence[bytes], suffix: bytes = b"") -> Iterator[Sequence[bytes]]:
        """Divide keys, and time the caller's read of each slice.  Slices grow while they do not wait.

        If that turns the guard on, announce all other keys together, with a suffix.  Raises CacheMiss.
        """
        at, size = 0, SLICE_KEYS
        while at < len(keys) and not self.is_on:
            began = self.clock()
            yield keys[at : at + size]
            at, size = at + size, SLICE_KEYS if self.waited_since(began) else 2 * size
        if rest := keys[at:]:
            if at:
                self.check(family, [key + suffix for key in rest])
            yield rest

    def is_cached(self, family: Family, target: bytes | ScanStart) -> bool:
        """Tell whether a read probably needs no disk."""
        return True

    def load(self, places: Sequence[Place]) -> None:
        """Bring data into the cache.  Blocks, releases the GIL, and never fails."""

    def disk_times(self) -> DiskTimes:
        """Measure the reads so far.  For any thread."""
        return DiskTimes()
