"""Gives the engines in memory a slow disk: reads miss the cache at random, and each load takes simulated time.

So folds, splits, commits and changes of leases come between a miss and the next evaluation.  Each strike of the fault draws a new share
of misses.  Some make the disks fast again, while reads still wait for them.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import trio

from dsdb.env.read_threads import ReadThreads
from dsdb.storage.engine.cache_misses import DiskTimes, MissGuard
from dsdb.storage.engine.memory import _MemoryReader
from dsdb.storage.engine.port import Family, KeysAndValues
from tests.sim.rare_events import Hooks

COLD = "cold"
LOADED = "rare: read waited for the disk"
LOAD_S = (*[0.001] * 16, 0.01, 0.01, 0.05, 0.2)
_WITH_ROWS = (Family.DELTA, Family.INDEX, Family.BLOCK)


class ColdReads:
    """One for each run."""

    def __init__(self, hooks: Hooks, events: Counter[str], seed: int) -> None:
        self._chance, self._events = random.Random(f"cold {seed}"), events
        self.miss_share, self.load_s = 0.3, LOAD_S
        self._guard = MissGuard()
        """That of the latest attempt.  Snapshots do not know their engine."""
        self._times = DiskTimes()
        hooks.wrap(MissGuard, "attempt", self._noting_guard)
        hooks.wrap(MissGuard, "is_cached", lambda _: lambda *_: self._chance.random() >= self.miss_share)
        hooks.wrap(MissGuard, "disk_times", lambda _: self._disk_times)
        hooks.wrap(ReadThreads, "start", lambda _: self._start)
        hooks.wrap(ReadThreads, "run_blocking", lambda _: lambda *_: None)
        for name in ("get", "multi_get", "_edge"):
            hooks.wrap(_MemoryReader, name, self._checked)
        hooks.wrap(_MemoryReader, "_scan_chunks", self._checked_scan)
        hooks.wrap(_MemoryReader, "empty_until", self._giving_up)

    async def strike(self, _host: object) -> None:
        """Change the share of misses."""
        self.miss_share = self._chance.choice((0.0, 0.05, 0.3, 0.3, 1.0))

    def _disk_times(self) -> DiskTimes:
        self._times = DiskTimes(self._times.reads + 1_000, self._times.seconds + bool(self.miss_share))
        return self._times

    def _start(self, calls: list[Callable[[], None]]) -> SimpleNamespace:
        for call in calls:
            call()
        self._events[LOADED] += 1
        return SimpleNamespace(wait=partial(trio.sleep, self._chance.choice(self.load_s)))

    def _noting_guard(self, original: Callable[..., Any]) -> Callable[..., Any]:
        def attempt(guard: MissGuard, *args: Any) -> Any:
            self._guard = guard
            return original(guard, *args)

        return attempt

    def _check(self, family: Family, keys: list[bytes]) -> None:
        if self._guard.is_on and family in _WITH_ROWS:
            self._guard.check(family, keys)

    def _checked(self, original: Callable[..., Any]) -> Callable[..., Any]:
        def read(reader: _MemoryReader, family: Family, keys: Any, *args: Any) -> Any:
            self._check(family, [keys] if isinstance(keys, bytes) else keys)
            return original(reader, family, keys, *args)

        return read

    def _giving_up(self, original: Callable[..., bytes]) -> Callable[..., bytes]:
        return lambda reader, family, start, end: original(reader, family, start, end) if self._guard.is_cached(family, start) else start

    def _checked_scan(self, original: Callable[..., Any]) -> Callable[..., Any]:
        def scan(reader: _MemoryReader, family: Family, start: bytes, *args: Any) -> Iterator[KeysAndValues]:
            self._check(family, [start])
            yield from original(reader, family, start, *args)

        return scan
