"""Finds stalls by the processor time of threads, which other load on the machine hardly changes.

    event loop   poll ─ work ─ poll      a stall, if the work between two polls takes too long
    sampler      wakes every millisecond ─▶ notes where each loop is; a stall, if it had to wait for the interpreter's lock

Invariants:
- The time in which the sampler waited for a processor does not count as a wait for the lock.
- The main thread is the client's, and is not watched.
"""

import ctypes
import gc
import os
import sys
import threading
import time
from collections import Counter
from types import FrameType
from typing import Any

from bench.stalls.nodes import Stall
from dsdb.env.poller import Poller

SAMPLE_S = 0.001
PLACE_FRAMES = 4
PLACE_PART = 0.6
"""The place of a stall is the innermost call that took so much of it."""

Stack = tuple[str, ...]
_pread = ctypes.PyDLL(None).pread
"""Keeps the interpreter's lock, as `os.pread` does not."""


def stack_of(frame: FrameType | None) -> Stack:
    """Return dsdb's functions on a stack, the outermost first."""
    found = []
    while frame is not None:
        if (module := frame.f_globals.get("__name__", "")).startswith("dsdb."):
            found.append(f"{module.rpartition('.')[2]}:{frame.f_code.co_qualname.replace('.<locals>', '')}")
        elif frame.f_code.co_name == "<module>":
            found.append(f"import {module}")
        frame = frame.f_back
    return tuple(reversed(found))


def place_of(samples: Counter[Stack]) -> str:
    """Return the place that weighted samples have in common."""
    calls = Counter[Stack]()
    for stack, weight in samples.items():
        for depth in range(len(stack)):
            calls[stack[: depth + 1]] += weight
    common = max((call for call, weight in calls.items() if weight >= PLACE_PART * samples.total()), key=len, default=())
    parts = [call[-1] for call, weight in calls.most_common() if call[:-1] == common and weight >= 0.2 * samples.total()]
    return " ▸ ".join([*common[-PLACE_FRAMES:], *([" + ".join(parts)] if parts else [])])


class _TimedEpoll:
    """Stands in for the epoll object of a poller."""

    def __init__(self, epoll: Any, watch: "TimedWatch") -> None:
        self._epoll, self._watch, self._began_s = epoll, watch, time.thread_time()
        self.samples = Counter[Stack]()
        """Microseconds since the last poll, by stack."""

    def poll(self, timeout: float, events_max: int) -> Any:
        samples, self.samples = self.samples, Counter()
        if (used_ms := (time.thread_time() - self._began_s) * 1e3) > self._watch.limit_ms:
            self._watch.stalls.append(Stall(used_ms, "loop", place_of(samples)))
        try:
            return self._epoll.poll(timeout, events_max)
        finally:
            self._began_s = time.thread_time()


class TimedWatch:
    """Collects stalls from `__enter__` to `__exit__`."""

    def __init__(self, limit_ms: float) -> None:
        self.limit_ms = limit_ms
        self.stalls: list[Stall] = []
        self._loops: dict[int | None, _TimedEpoll] = {}
        """By thread."""
        self._has_ended = False
        self._sampler = threading.Thread(target=self._sample, daemon=True)

    def __enter__(self) -> "TimedWatch":
        self._sampler.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended = True
        self._sampler.join()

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
            before, used = used, _times_of(set(threading.enumerate()) - {self._sampler, threading.main_thread()})
            working = {thread: time_s - before[thread] for thread, time_s in used.items() if time_s > before.get(thread, time_s)}
            frames = _frames() if working else {}
            for thread, used_s in working.items():
                if (loop := self._loops.get(thread.ident)) is not None:
                    loop.samples[stack_of(frames.get(thread.ident or 0))] += int(used_s * 1e6)
                elif (held_ms := min(used_s, late_s) * 1e3) > self.limit_ms and _computes(frame := frames.get(thread.ident or 0)):
                    self.stalls.append(Stall(held_ms, "lock", place_of(Counter([stack_of(frame)]))))
        os.close(file)


def _computes(frame: FrameType | None) -> bool:
    return frame is not None and not frame.f_globals["__name__"].startswith(("threading", "trio"))


def _times_of(threads: set[threading.Thread]) -> dict[threading.Thread, float]:
    """Return the processor times of those threads that still run."""
    found = {}
    for thread in threads:
        try:
            found[thread] = time.clock_gettime(~(thread.native_id or 0) << 3 | 6)
        except OSError:
            continue
    return found


def _frames() -> dict[int, FrameType]:
    # Python 3.11 can deadlock if the garbage collector runs meanwhile.
    collects = gc.isenabled()
    gc.disable()
    try:
        return sys._current_frames()
    finally:
        if collects:
            gc.enable()
