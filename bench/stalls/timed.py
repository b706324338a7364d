"""Finds stalls by the processor time of threads, which other load on the machine hardly changes.

    event loop   poll ─ work ─ poll      a stall, if the work between two polls takes too long
    sampler      wakes every millisecond ─▶ notes where each loop is; a stall, if it had to wait for the interpreter's lock

Invariants:
- The time in which the sampler waited for a processor does not count as a wait for the lock.
- The main thread is the client's, and is not watched.
"""

import contextlib
import ctypes
import gc
import os
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from types import FrameType
from typing import Any

from bench.stalls.nodes import Stack, Stall, place_of, stack_of
from dsdb.env.poller import Poller

SAMPLE_S = 0.001

_pread = ctypes.PyDLL(None).pread
"""Keeps the interpreter's lock, as `os.pread` does not."""


class _TimedEpoll:
    """Stands in for the epoll object of a poller."""

    def __init__(self, epoll: Any, watch: "TimedWatch") -> None:
        self._epoll, self._watch, self._began_s = epoll, watch, watch.own_time_s()
        self.samples = Counter[Stack]()
        """Microseconds since the last poll, by stack."""

    def poll(self, timeout: float, events_max: int) -> Any:
        samples, self.samples = self.samples, Counter()
        if (used_ms := (self._watch.own_time_s() - self._began_s) * 1e3) > self._watch.limit_ms:
            self._watch.stalls.append(Stall(used_ms, "ms of the loop", place_of(samples)))
        try:
            return self._epoll.poll(timeout, events_max)
        finally:
            self._began_s = self._watch.own_time_s()


class TimedWatch:
    """Collects stalls within `watching`."""

    def __init__(self, limit_ms: float) -> None:
        self.limit_ms = limit_ms
        self.stalls: list[Stall] = []
        self._loops: dict[int | None, _TimedEpoll] = {}
        """By thread."""
        self._has_ended = False
        self._collected_s = defaultdict[int | None, float](float)
        """Processor time of the garbage collections in each thread."""
        self._collects_since_s = 0.0

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Run the sampler."""
        self._has_ended, sampler = False, threading.Thread(target=self._sample, daemon=True)
        sampler.start()
        gc.callbacks.append(self._time_collection)
        try:
            yield
        finally:
            gc.callbacks.remove(self._time_collection)
            self._has_ended = True
            sampler.join()

    def own_time_s(self) -> float:
        """Return the processor time of this thread, without that of garbage collections."""
        return time.thread_time() - self._collected_s[threading.get_ident()]

    def _time_collection(self, phase: str, about: dict[str, int]) -> None:
        if phase == "start":
            self._collects_since_s = time.thread_time()
            return
        self._collected_s[threading.get_ident()] += (used_s := time.thread_time() - self._collects_since_s)
        if used_s * 1e3 > self.limit_ms:
            self.stalls.append(Stall(used_s * 1e3, "ms of the lock", f"garbage collection of generation {about['generation']}"))

    def watch(self, poller: Poller) -> None:
        """Watch the current event loop."""
        self._loops[threading.get_ident()] = poller._epoll = _TimedEpoll(poller._epoll, self)

    def _sample(self) -> None:
        file, text = os.open("/proc/thread-self/schedstat", os.O_RDONLY), ctypes.create_string_buffer(128)
        used: dict[threading.Thread, float] = {}
        queued_s = 0.0
        while not self._has_ended:
            due_at = time.monotonic() + SAMPLE_S
            time.sleep(SAMPLE_S)
            _pread(file, text, 127, ctypes.c_long(0))
            queued_before_s, queued_s = queued_s, int(text.value.split()[1]) / 1e9
            late_s = time.monotonic() - due_at - (queued_s - queued_before_s)
            before, used = used, self._times_of(set(threading.enumerate()) - {threading.current_thread(), threading.main_thread()})
            working = {thread: time_s - before[thread] for thread, time_s in used.items() if time_s > before.get(thread, time_s)}
            frames = sys._current_frames() if working else {}
            for thread, used_s in working.items():
                if (loop := self._loops.get(thread.ident)) is not None:
                    loop.samples[stack_of(frames.get(thread.ident or 0))] += int(used_s * 1e6)
                elif (held_ms := min(used_s, late_s) * 1e3) > self.limit_ms and _computes(frame := frames.get(thread.ident or 0)):
                    self.stalls.append(Stall(held_ms, "ms of the lock", place_of(Counter([stack_of(frame)]))))
        os.close(file)

    def _times_of(self, threads: set[threading.Thread]) -> dict[threading.Thread, float]:
        """Return the processor times of those threads that still run."""
        found = {}
        for thread in threads:
            with contextlib.suppress(OSError):
                found[thread] = time.clock_gettime(~(thread.native_id or 0) << 3 | 6) - self._collected_s[thread.ident]
        return found


def _computes(frame: FrameType | None) -> bool:
    return frame is not None and not frame.f_globals["__name__"].startswith(("threading", "trio"))
