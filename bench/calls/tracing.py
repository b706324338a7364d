"""Counts the bytecodes that nodes run, call by call.  Each resumption of a coroutine or a generator is a call of its own."""

import contextlib
import gc
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from types import CodeType, FrameType
from typing import Any, NamedTuple


class Call:
    """One call or resumption."""

    __slots__ = ("bytecodes", "code", "depth", "is_resumed", "module", "role")

    def __init__(self, role: str, frame: FrameType, depth: int) -> None:
        self.role, self.code, self.depth = role, frame.f_code, depth
        self.module: str = frame.f_globals.get("__name__") or frame.f_code.co_filename
        self.is_resumed = frame.f_lineno != frame.f_code.co_firstlineno
        self.bytecodes = 0
        """Without those of the functions that it calls."""

    def watch(self, frame: FrameType) -> None:
        """Count the further bytecodes of a frame for this call."""
        frame.f_trace, frame.f_trace_lines, frame.f_trace_opcodes = self._count, False, True

    def _count(self, frame: FrameType, event: str, _argument: object) -> Any:
        if event == "opcode":
            self.bytecodes += 1
        return self._count


class Record(NamedTuple):
    """The calls of one run, and its bytecodes by role."""

    calls: list[Call]
    bytecodes: Counter[str]


class Tracer:
    """Traces an event loop between `enter` and `leave`, and all threads that start later and call neither."""

    def __init__(self, *, has_depths: bool = False) -> None:
        self.calls: list[Call] | None = None
        """Receives the calls; None records nothing."""
        self.loops: dict[str, Call] = {}
        """By role: the bytecodes of the frames that were running when a turn began."""
        self.skipped: set[CodeType] = {Tracer.leave.__code__}
        self._has_depths = has_depths
        self._has_ended = False
        self._role = ""
        """Of the node that ran last.  Worker threads count for it."""

    def __enter__(self) -> "Tracer":
        threading.settrace(self._trace)
        return self

    def __exit__(self, *_: object) -> None:
        threading.settrace(None)
        self._has_ended = True

    def enter(self, role: str) -> None:
        """Trace this thread as a node's.  The loops of trio and of the poller run already, so their bytecodes get a `Call` of no frame."""
        self._role = role
        if self.calls is not None:
            loop = self.loops.setdefault(role, Call(role, sys._getframe(), 0))
            for frame in _stack(sys._getframe(2)):
                loop.watch(frame)
            sys.settrace(self._trace)

    def leave(self) -> None:
        """Stop tracing this thread."""
        sys.settrace(None)

    @contextlib.contextmanager
    def recording(self) -> Iterator[Record]:
        """Yield a record, which is complete at the exit.  Enter and exit while all nodes are idle."""
        record, was_collecting = Record([], Counter()), gc.isenabled()
        # A collection would run callbacks and finalisers of unrelated code in a traced thread.
        gc.disable()
        self.calls, self.loops = record.calls, {}
        try:
            yield record
        finally:
            self.calls = None
            if was_collecting:
                gc.enable()
        for call in (*record.calls, *self.loops.values()):
            record.bytecodes[call.role] += call.bytecodes

    def _trace(self, frame: FrameType, _event: str, _argument: object) -> Any:
        calls = self.calls
        if self._has_ended:
            self.leave()  # trio keeps its worker threads
        if calls is None or frame.f_code in self.skipped:
            return None
        calls.append(call := Call(self._role, frame, sum(1 for _ in _stack(frame)) if self._has_depths else 0))
        call.watch(frame)
        return frame.f_trace


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def tree_lines(calls: list[Call]) -> Iterator[str]:
    """Yield a line for each call, indented by its depth, and a heading whenever another node runs.  A tilde marks a resumption."""
    role, top = "", min((call.depth for call in calls), default=0)
    for call in calls:
        if call.role != role:
            role = call.role
            yield f"── {role}"
        name = f"{'~' * call.is_resumed}{call.code.co_qualname}  {call.module.removeprefix('dsdb.')}"
        yield f"{call.bytecodes:5} {' ' * (call.depth - top)}{name}"


def function_lines(calls: list[Call]) -> Iterator[str]:
    """Yield a line for each function, with its bytecodes and its number of calls."""
    by_name: dict[str, list[int]] = {}
    for call in calls:
        by_name.setdefault(f"{call.module.removeprefix('dsdb.')}  {call.code.co_qualname}", []).append(call.bytecodes)
    for name, bytecodes in sorted(by_name.items()):
        yield f"{sum(bytecodes):7}{len(bytecodes):5}  {name}"
