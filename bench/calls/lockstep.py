"""Real nodes in the threads of one process, which take turns and share a clock that can stand still.

    conductor ─▶ the first node whose sockets have events runs until it would block ─▶ conductor
              └▶ no node has events: wait for a client or a worker thread, or else move the clock to the next timer

The nodes have real stores, sockets and pollers.  Their disk calls run in the event loop, as they do on a fast disk.

Invariants:
- Only one event loop runs at a time, and the order depends on no speed.  So a statement does the same work on a busy machine.
- The clock moves only while all nodes are idle.  Within `standing_still` no timer fires, unless a statement waits for one.
"""

import contextlib
import math
import os
import random
import select
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import trio

from bench.calls.tracing import Tracer
from dsdb.env import Address, InlineDisk
from dsdb.env.poller import install_poller
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig

PATIENCE_S = 120.0
STUCK_S = 2.0
"""Real time without any event after which the clock moves although it should stand."""
_ROUNDING_S = 1e-6


class SharedClock(trio.abc.Clock):
    """The clock of the nodes and of their event loops.  As in a real node, reading it is no Python call."""

    current_time: Any = None

    def __init__(self) -> None:
        self.time_s = 0.0
        self.now = self.current_time = partial(getattr, self, "time_s")
        self._began_ms = time.time_ns() // 1_000_000

    def wall_ms(self) -> int:
        """Return the time of day."""
        return self._began_ms + int(self.time_s * 1000)

    def start_clock(self) -> None:
        """Do nothing, because the conductor moves the clock."""

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the seconds until a deadline."""
        return deadline - self.time_s


class Member:
    """A node in its thread.  It stands in for the epoll object of the node's poller, and gives up its turn there instead of blocking."""

    def __init__(self, lockstep: "Lockstep", role: str, config: NodeConfig, seed: int) -> None:
        self.role = role
        self.node = Node(config, clock=lockstep.clock, disk=InlineDisk(), worker=InlineDisk(), chance=random.Random(seed))
        self.epoll: Any = None
        self.due_s = math.inf
        """When its next timer fires."""
        self.turn = threading.Semaphore(0)
        self.has_ended = False
        self._lockstep = lockstep
        self._scope = trio.CancelScope()
        self._started = threading.Event()
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name=role, daemon=True)

    def start(self) -> None:
        """Start the node, and wait until it serves.  Raises RuntimeError."""
        self._thread.start()
        if not self._started.wait(PATIENCE_S) or self.has_ended:
            raise RuntimeError(f"the node of the {self.role} did not start") from self._error

    def call(self, work: Callable[[], Awaitable[object]]) -> None:
        """Run a coroutine in the node's event loop."""
        trio.from_thread.run(work, trio_token=self._token)

    def stop(self) -> None:
        """Cancel the node, and wait for its end."""
        with contextlib.suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._scope.cancel)
        self._thread.join(PATIENCE_S)

    def poll(self, timeout: float, events_max: int) -> Any:
        """Act as `epoll.poll`.  The tracer does not count this call."""
        if (events := self.epoll.poll(0, events_max)) or timeout <= 0:
            return events
        self._lockstep.tracer.leave()
        self.due_s = self._lockstep.clock.time_s + timeout
        self._lockstep.turn.release()
        self.turn.acquire()
        self._lockstep.tracer.enter(self.role)
        return self.epoll.poll(0, events_max)

    def _run(self) -> None:
        self._lockstep.tracer.leave()
        try:
            trio.run(self._serve, clock=self._lockstep.clock)
        except BaseException as error:  # the root of the thread
            self._error = error
        finally:
            self.has_ended = True
            self._started.set()
            self._lockstep.turn.release()

    async def _serve(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        poller = install_poller()
        assert poller is not None, "counting needs Linux"
        self.epoll, poller._epoll, self.due_s = poller._epoll, self, -math.inf
        self._lockstep.admit(self)
        self.turn.acquire()
        with self._scope:
            async with trio.open_nursery() as nursery:
                await nursery.start(self.node.run)
                assert self.node.parts is not None
                # On a busy machine the disk could seem slow, and reads would move to threads.
                self.node.parts.store.disk_reads.watch_at = math.inf
                self.node.parts.store.disk_reads.guard.clock = float
                self._started.set()


class Lockstep:
    """The nodes of one cluster, and the thread that conducts them."""

    def __init__(self, directory: Path, tracer: Tracer) -> None:
        self.clock = SharedClock()
        self.tracer = tracer
        tracer.skipped |= {Member.poll.__code__}
        self.members: list[Member] = []
        self.turn = threading.Semaphore(0)
        """Released when a node gives up its turn."""
        self._directory = directory
        self._stands_still = False
        self._hurries_until_s = 0.0
        self._is_closed = False
        self._awaited: threading.Event | None = None
        """Set as soon as all nodes are idle."""
        self._bell = os.eventfd(0)
        self._thread = threading.Thread(target=self._conduct, name="conductor", daemon=True)
        self._thread.start()

    def start_node(self, role: str) -> Member:
        """Found the cluster, or join it."""
        number, join = len(self.members) + 1, tuple(member.node.address for member in self.members[:1])
        config = NodeConfig(store=self._directory / f"node{number}", listen=Address("127.0.0.1", 0), join=join)
        member = Member(self, role, config, seed=number)
        member.start()
        return member

    def admit(self, member: Member) -> None:
        """Give turns to a new event loop."""
        self.members = [*self.members, member]
        os.eventfd_write(self._bell, 1)

    def wait_idle(self, seconds: float = 0.0) -> None:
        """Let some time pass on the clock as fast as possible, and wait until no node has work.  Raises TimeoutError."""
        self._hurries_until_s = self.clock.time_s + seconds
        self._awaited = awaited = threading.Event()
        os.eventfd_write(self._bell, 1)
        if not awaited.wait(PATIENCE_S):
            raise TimeoutError("the nodes do not become idle")

    @contextlib.contextmanager
    def standing_still(self) -> Iterator[None]:
        """Stop the clock."""
        self._stands_still = True
        self.wait_idle()
        try:
            yield
        finally:
            self._stands_still = False
            os.eventfd_write(self._bell, 1)

    def close(self) -> None:
        """End the nodes and the conductor."""
        for member in reversed(self.members):
            member.stop()
        self._is_closed = True
        os.eventfd_write(self._bell, 1)
        self._thread.join(PATIENCE_S)
        os.close(self._bell)

    def _conduct(self) -> None:
        self.tracer.leave()
        while not self._is_closed:
            # Read the request before the sockets, so that its answer covers all that was sent before it.
            awaited, members = self._awaited, [member for member in self.members if not member.has_ended]
            ready = self._wait_events(members, 0.0)
            if busy := [member for member in members if member.epoll.fileno() in ready or member.due_s <= self.clock.time_s]:
                busy[0].turn.release()
                self.turn.acquire()
            elif not ready:
                self._rest(members, awaited)

    def _rest(self, members: list[Member], awaited: threading.Event | None) -> None:
        """Wait for an event while all nodes are idle, or else move the clock."""
        due_s = min((member.due_s for member in members), default=self.clock.time_s + STUCK_S) + _ROUNDING_S
        if self.clock.time_s < self._hurries_until_s:
            self.clock.time_s = min(due_s, self._hurries_until_s)
            return
        if awaited is not None:
            awaited.set()
        if not self._wait_events(members, STUCK_S if self._stands_still else due_s - self.clock.time_s):
            self.clock.time_s = due_s

    def _wait_events(self, members: list[Member], seconds: float) -> list[int]:
        """Return the epoll objects that have events, and the bell if it has rung."""
        files = select.poll()
        for file in (self._bell, *(member.epoll.fileno() for member in members)):
            files.register(file, select.POLLIN)
        ready = [file for file, _ in files.poll(seconds * 1000)]
        if self._bell in ready:
            os.eventfd_read(self._bell)
        return ready
