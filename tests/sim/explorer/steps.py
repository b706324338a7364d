"""Finds the steps of an operation, names them, and calls a function at a chosen one.

    Commit in OnlineChange._advance #2      the second such request to a range that this function sends
    call catalog_renew in ask_to_renew #1   a message to another node
    sync at c #3                            the third sync of that node's disk
    outside: write a file #1                an effect outside the cluster, which a subject reports

A message belongs to the operation if the operator's statement sends it, or code in one of the subject's modules.  Raft's messages are no
steps, because each follows a sync.

Invariants:
- Until the chosen step, a run does the same as the run that has listed the steps.
- Code that would run in a thread runs in a greenlet, so that it can stop in the middle of a call.
"""

import enum
import itertools
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from contextvars import ContextVar, copy_context
from types import FrameType
from typing import Any, NamedTuple

import greenlet
import pytest
import trio

from dsdb.jobs.runner import JobRunner
from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.node import parts
from dsdb.ranges import Router, router
from dsdb.rpc import Peers, ReplyLost
from tests.node.hosts import Host
from tests.sim.disks import PromptDisk
from tests.sim.explorer.cluster import OPERATOR, Cluster

_TRANSPORT = ("dsdb.ranges", "dsdb.rpc", "dsdb.txn", "dsdb.oracle", "dsdb.env", "dsdb.scheduler", "dsdb.sql.session.context")
"""The modules that send for others.  A step is named by their caller."""
_KV_METHODS = (router.KV_CALL, router.CHANGES_CALL)
_IS_OPERATORS: ContextVar[bool] = ContextVar("is the operator's", default=False)
_RUN: ContextVar[int] = ContextVar("run", default=0)
"""Numbers the sessions and the runs of jobs, in the order in which they begin."""


class Kind(enum.Enum):
    """What a step does."""

    READ = "a request that changes no range"
    WRITE = "another request to a range"
    CALL = "a message to another node"
    SYNC = "a sync of a disk"
    OUTSIDE = "an effect outside the cluster"


class Step(NamedTuple):
    """number: counts the steps with the same label, from 1."""

    label: str
    number: int
    kind: Kind
    is_of_system_range: bool = False

    def __str__(self) -> str:
        return f"{self.label} #{self.number}"


class Site(NamedTuple):
    """A step that is about to happen.  host: makes it; target: serves it; request: that to a range."""

    step: Step
    host: Host
    target: Host | None
    request: Any = None


Proceed = Callable[[], Awaitable[Any]]
Strike = Callable[[Site, Proceed], Awaitable[Any]]
"""Runs in place of the chosen step, and may let it proceed."""


class Effect(NamedTuple):
    """An effect that has reached a place outside the cluster.  run: a later session or run of a job has a higher number."""

    place: str
    host: Host
    run: int


def lost_reply(site: Site) -> Exception:
    """Return the error with which a step ends if its reply does not arrive."""
    if site.step.kind is Kind.OUTSIDE:
        return ConnectionResetError(104, "Connection reset by peer")
    return KvError(AmbiguousResult("the range did not answer in time")) if site.host is site.target else ReplyLost("the connection broke")


class Steps:
    """The steps of one run.  modules: prefixes of the modules whose background tasks work for the operation."""

    def __init__(self, modules: Sequence[str]) -> None:
        self.listed: list[Step] = []
        self.effects: list[Effect] = []
        self._modules = tuple(modules)
        self._counts: Counter[str] = Counter()
        self._runs = itertools.count(1)
        self._cluster: Cluster | None = None
        """None unless steps are being counted."""
        self._nodes: Sequence[Host] = ()
        self._chosen: tuple[str, Strike] | None = None
        self._deferred: tuple[Step, Host, type] | None = None
        """The chosen step, if it has come up where nothing may wait: its host then sends a request of this type the slow way."""

    def begin(self, cluster: Cluster, chosen: tuple[str, Strike] | None) -> None:
        """Count steps from now on, until `end` or the chosen one, which is given by its name."""
        self._cluster, self._nodes, self._chosen = cluster, cluster.nodes, chosen

    def end(self) -> None:
        """Count no more steps."""
        self._cluster = None

    # ---- For subjects ----

    async def outside(self, name: str, effect: Callable[[], Any] = lambda: None) -> Any:
        """Make an outside effect as a step.  Raises OSError if the fault fails it."""
        if (host := self.current_host()) is not None and host.scope.cancel_called:
            raise ConnectionAbortedError("the node is dead, and only its tasks still unwind")
        return await self._take(f"outside: {name}", Kind.OUTSIDE, host, None, lambda: _called(effect))

    def outside_in_thread(self, name: str, effect: Callable[[], Any] = lambda: None) -> Any:
        """Do the same for code that a node has given to a thread."""
        return greenlet.getcurrent().parent.switch(lambda: self.outside(name, effect))

    def note_effect(self, place: str) -> None:
        """Record that an effect of the calling node has reached a place."""
        self.effects.append(Effect(place, self.current_host(), _RUN.get()))

    def current_host(self) -> Host | None:
        """Return the node that runs the current task."""
        task = trio.lowlevel.current_task()
        while task is not None:
            for host in self._nodes:
                if host.task is task:
                    return host
            task = task.parent_nursery and task.parent_nursery.parent_task
        return None

    # ---- Naming ----

    def _label(self, what: str) -> str | None:
        """Name a message of the current task; None if it is not the operation's."""
        if self._cluster is None or not (self._modules or _IS_OPERATORS.get()):
            return None
        callers = [(name, frame) for frame in _stack() if (name := frame.f_globals.get("__name__", "")).startswith("dsdb.")]
        found = [frame for name, frame in callers if name.startswith(self._modules)]
        if not found and _IS_OPERATORS.get():
            # A task that the statement has left to the node has only the node's own frames above the transport.
            found = [frame for name, frame in callers if not name.startswith((*_TRANSPORT, "dsdb.node.node"))]
            found = found or [frame for name, frame in callers if name.startswith("dsdb.txn")][-1:]
        return f"{what} in {found[0].f_code.co_qualname.split('.<')[0]}" if found else None

    def _request_label(self, request: Any) -> tuple[str | None, Kind]:
        kind = Kind.READ if isinstance(request, router._WithoutEffect) else Kind.WRITE
        return self._label(type(request).__name__.removesuffix("Request")), kind

    def _is_chosen(self, step: Step) -> bool:
        return self._chosen is not None and self._chosen[0] == str(step)

    def _is_deferred(self, host: Host | None, request: Any) -> bool:
        return self._deferred is not None and self._deferred[1] is host and self._deferred[2] is type(request)

    def _count(self, label: str, kind: Kind, request: Any) -> Step:
        self._counts[label] += 1
        self.listed.append(Step(label, self._counts[label], kind, request is not None and request.range_id == SYSTEM_RANGE))
        return self.listed[-1]

    async def _take(
        self, label: str | None, kind: Kind, host: Host | None, target: Host | None, proceed: Proceed, request: Any = None
    ) -> Any:
        """Make a step, or let the fault make it."""
        if self._is_deferred(host, request):
            step, self._deferred = self._deferred[0], None
        elif label is None or host is None or self._cluster is None or not self._is_chosen(step := self._count(label, kind, request)):
            return await proceed()
        self.end()
        return await self._chosen[1](Site(step, host, target, request), proceed)

    def _try(self, label: str | None, kind: Kind, request: Any, attempt: Callable[[], Any]) -> Any:
        """Make a step that must not wait.  Decline the chosen one with None, so that its caller takes the way that may wait."""
        if self._is_deferred(self._deferred and self.current_host(), request):
            return None
        if label is None:
            return attempt()
        if self._is_chosen(step := Step(label, self._counts[label] + 1, kind)):
            self._deferred = step, self.current_host(), type(request)
            self.end()
            return None
        if (result := attempt()) is not None:
            self._count(label, kind, request)
        return result

    def _host_of(self, node_id: int) -> Host | None:
        return next((host for host in self._nodes if host.node and host.node.parts and host.parts.identity.node_id == node_id), None)

    # ---- Wrappers ----

    def install(self, patch: pytest.MonkeyPatch) -> None:
        """Wrap the functions that send, sync, and begin sessions and jobs."""
        wrappers = [
            (Router, "_ask", self._ask),
            (Router, "begin_at", self._begin_at),
            (Peers, "call", self._call),
            (Peers, "upload", self._call),
            (Peers, "download", self._download),
            (PromptDisk, "run", self._sync),
            (parts, "serve_client", self._serve_client),
            (JobRunner, "_run_job", self._run_job),
        ]
        for owner, name, wrapper in wrappers:
            patch.setattr(owner, name, _wrapped(getattr(owner, name), wrapper))
        patch.setattr(trio.to_thread, "run_sync", _run_in_greenlet)

    async def _ask(self, proceed: Proceed, _: Router, replica: Any, request: Any, search: Any) -> Any:
        if self._cluster is None and self._deferred is None:
            return await proceed()
        label, kind = self._request_label(request)
        return await self._take(label, kind, self.current_host(), self._host_of(replica.node_id), proceed, request)

    def _begin_at(self, attempt: Callable[[], Any], _: Router, entry: Any, request: Any, deadline_s: float) -> Any:
        # Without a deadline the request is only told, and has no slow way.
        if not deadline_s:
            return attempt()
        return self._try(*self._request_label(request), request, attempt)

    async def _call(self, proceed: Proceed, _: Peers, node_id: int, method: Any, *rest: Any, **options: Any) -> Any:
        if method in _KV_METHODS or (label := self._label(f"call {method.name}")) is None:
            return await proceed()
        return await self._take(label, Kind.CALL, self.current_host(), self._host_of(node_id), proceed)

    async def _download(self, begin: Callable[[], Any], _: Peers, node_id: int, method: Any, request: Any) -> AsyncIterator[bytes]:
        async with aclosing(begin()) as chunks:
            what = "call"
            while True:
                label, host = self._label(f"{what} {method.name}"), self.current_host()
                if (chunk := await self._take(label, Kind.CALL, host, self._host_of(node_id), lambda: anext(chunks, None))) is None:
                    return
                yield chunk
                what = "chunk of"

    async def _sync(self, proceed: Proceed, disk: PromptDisk, call: Callable[[], Any]) -> Any:
        if self._cluster is None or getattr(call, "__name__", "") != "sync":
            return await proceed()
        host = next(host for host in self._nodes if host.disk is disk)
        return await self._take(f"sync at {host.name}", Kind.SYNC, host, host, proceed)

    async def _serve_client(self, proceed: Proceed, _: Any, stream: Any, *rest: Any, **options: Any) -> None:
        _IS_OPERATORS.set(_machine_of(stream) == OPERATOR)
        _RUN.set(next(self._runs))
        await proceed()

    async def _run_job(self, proceed: Proceed, *_: Any) -> None:
        _RUN.set(next(self._runs))
        await proceed()


def _machine_of(stream: Any) -> str:
    return stream.into.source


def _wrapped(original: Callable[..., Any], wrapper: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that calls `wrapper(the original call, its arguments)`."""
    return lambda *arguments, **options: wrapper(lambda: original(*arguments, **options), *arguments, **options)


async def _called(function: Callable[[], Any]) -> Any:
    return function()


def _stack() -> Iterator[FrameType]:
    """Yield the frames of the current task and then of its parents, the innermost first."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        yield frame
        frame = frame.f_back
    task = trio.lowlevel.current_task()
    while task.parent_nursery is not None:
        task = task.parent_nursery.parent_task
        yield from reversed([frame for frame, _ in task.iter_await_frames()])


async def _run_in_greenlet(function: Callable[..., Any], *arguments: object, **_: object) -> Any:
    """Replace `trio.to_thread.run_sync`.  The function may switch to its parent with a step to await."""
    await trio.lowlevel.checkpoint()
    thread = greenlet.greenlet(function)
    thread.gr_context = copy_context()
    result = thread.switch(*arguments)
    while not thread.dead:
        try:
            # A cancellation does not stop a thread.
            with trio.CancelScope(shield=True):
                value = await result()
        except BaseException as error:
            result = thread.throw(error)
        else:
            result = thread.switch(value)
    return result
