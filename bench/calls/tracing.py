"""Records the Python calls of nodes.  Each resumption of a coroutine or a generator counts as a call."""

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

    def count_bytecode(self, _frame: FrameType, event: str, _argument: object) -> Any:
        """Trace the frame of this call."""
        self.bytecodes += event == "opcode"
        return self.count_bytecode


class Record(NamedTuple):
    """The calls of one run, and their sums by role."""

    calls: list[Call]
    counts: Counter[str]
    bytecodes: Counter[str]


class Tracer:
    """Traces an event loop between `enter` and `leave`, and all threads that start later and call neither."""

    def __init__(self, *, has_depths: bool = False, has_bytecodes: bool = False) -> None:
        self.calls: list[Call] | None = None
        """Receives the calls; None records nothing."""
        self.loops: dict[str, Call] = {}
        """By role: the bytecodes of the frames that were running when a turn began."""
        self.skipped: set[CodeType] = {Tracer.leave.__code__}
        self._has_depths, self._has_bytecodes = has_depths, has_bytecodes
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
            if self._has_bytecodes:
                loop = self.loops.setdefault(role, Call(role, sys._getframe(), 0))
                for frame in _stack(sys._getframe(2)):
                    frame.f_trace, frame.f_trace_lines, frame.f_trace_opcodes = loop.count_bytecode, False, True
            sys.settrace(self._trace)

    def leave(self) -> None:
        """Stop tracing this thread."""
        sys.settrace(None)

    def begin(self) -> None:
        """Begin a record, while all nodes are idle."""
        self.calls, self.loops = [], {}

    def end(self) -> Record:
        """End it, while all nodes are idle."""
        calls, self.calls, bytecodes = self.calls or [], None, Counter[str]()
        for call in (*calls, *self.loops.values()) if self._has_bytecodes else ():
            bytecodes[call.role] += call.bytecodes
        return Record(calls, Counter(call.role for call in calls), bytecodes)

    def _trace(self, frame: FrameType, _event: str, _argument: object) -> Any:
        calls = self.calls
        if self._has_ended:
            self.leave()  # trio keeps its worker threads
        if calls is None or frame.f_code in self.skipped:
            return None
        calls.append(call := Call(self._role, frame, sum(1 for _ in _stack(frame)) if self._has_depths else 0))
        if not self._has_bytecodes:
            return None
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return call.count_bytecode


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
        yield f"{call.bytecodes or '':>5} {' ' * (call.depth - top)}{name}"
