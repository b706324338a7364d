"""A virtual machine: one event loop on a processor of its own, with sockets in memory and a disk of a fixed speed.

    Events ── resume ─▶ the machine's greenlet: trio ▸ poller ▸ node ── poll ─▶ back to Events, until a packet or its timeout

Invariants:
- Events happen in the order of their times.  A machine runs ahead of them, but waits for them before it looks at its peers' sockets.
- No real clock, thread or address of an object decides anything, once `make_repeatable` has run.

Not modelled: full socket buffers, reads from the disk, and further cores.  The work of threads is charged to the event loop.
"""

import gc
import heapq
import importlib
import importlib.util
import itertools
import math
import random
import select
import sys
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import greenlet
import outcome
import trio
import trio._core._run as trio_run
import trio._threads as trio_threads

from bench.scale_out.virtual import meter
from dsdb import scheduler
from dsdb.env import DiskThread, open_files, pending, poller
from dsdb.env.pending import Pending
from dsdb.env.processor import ProcessorTimes
from dsdb.storage.engine.rocksdb import RocksEngine
from tests.sim.simulated_time import _link_in_order, _run_without_a_thread

FIRST_FILE = 1_000_000
"""Virtual sockets have numbers from here on, above those of real files."""
EPOCH_MS = 1_800_000_000_000
_LOOP_LOCALS = (trio_run.GLOBAL_RUN_CONTEXT, poller._CURRENT, pending.WAKING, scheduler.CURRENT)
"""What an event loop keeps in its thread.  Machines share a thread, so each brings its own contents."""


def make_repeatable(seed: int) -> None:
    """Replace all that differs between two runs, for the rest of this process.  It must have a fixed PYTHONHASHSEED."""
    chance, numbers, find_and_load = random.Random(seed), itertools.count(), importlib._bootstrap._find_and_load

    def shuffle(tasks: list[object]) -> None:
        if chance.random() < 0.5:
            tasks.reverse()

    def import_for_free(*arguments: object) -> object:
        """The work of an import depends on the cache of compiled files."""
        was_counting = meter.count(False)
        try:
            return find_and_load(*arguments)
        finally:
            meter.count(was_counting)

    open_files.is_reserved = lambda _: False  # virtual sockets are no files
    gc.disable()
    random.seed(seed)
    if importlib.util.find_spec("dsdb.chance"):  # older versions use `random`
        importlib.import_module("dsdb.chance").CHANCE.seed(seed)
    time.perf_counter = time.thread_time = meter.now
    importlib._bootstrap._find_and_load = import_for_free
    trio_threads.start_thread_soon = _run_without_a_thread
    trio_run._ALLOW_DETERMINISTIC_SCHEDULING, trio_run._r = True, SimpleNamespace(shuffle=shuffle)
    trio_run.CancelStatus.__attrs_post_init__ = _link_in_order
    # Trio orders equal deadlines by the addresses of their scopes.
    trio_run.heappush = lambda heap, entry: heapq.heappush(heap, (entry[0], next(numbers), entry[2]))


class Events:
    """Virtual time, and the calls that are due in it."""

    def __init__(self) -> None:
        self.now = 100.0
        self._heap: list[tuple[float, int, Callable[[], object]]] = []
        self._numbers = itertools.count()

    def at(self, due: float, call: Callable[[], object]) -> None:
        heapq.heappush(self._heap, (due, next(self._numbers), call))

    def has_due(self, until: float) -> bool:
        return bool(self._heap) and self._heap[0][0] <= until

    def run_until(self, is_done: Callable[[], object], limit_s: float) -> None:
        """Make the calls in order.  Raises TimeoutError."""
        deadline = self.now + limit_s
        while not is_done():
            if not self.has_due(deadline):
                raise TimeoutError(f"no answer within {limit_s:.0f} virtual seconds")
            self.now, _, call = heapq.heappop(self._heap)
            call()


class Clock(trio.abc.Clock):
    """The clock of the machine that runs, for both trio and the node."""

    now = current_time = staticmethod(meter.now)

    def wall_ms(self) -> int:
        return EPOCH_MS + int(meter.now() * 1000)

    def start_clock(self) -> None:
        pass

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - meter.now()


class Machine:
    """Runs an event loop, and is the epoll object of its poller."""

    def __init__(self, events: Events) -> None:
        self.events = events
        self.slowdown = 1.0
        """All its work takes so many times as long."""
        self.counts_bytecodes = False
        """Otherwise they take no virtual time, and less real time."""
        self.busy_s = self.blocked_s = 0.0
        """Time outside `poll`, and the part of it in which the loop has waited for the disk."""
        self.system_calls = Counter[str]()
        self.sockets: dict[int, Socket] = {}
        self.ready: dict[int, int] = {}
        """The flags that the next `poll` reports, by file."""
        self._calls: deque[Callable[[], None]] = deque()
        self._is_idle = False
        self._resumptions = 0
        """Counts them, so that only the first event that ends a pause has an effect."""
        self._since = events.now
        """When it last paused or resumed."""
        self._locals: list[dict[str, Any]] = [{}, {}, {"wake": trio.lowlevel.reschedule}, {}]
        self._generator_hooks: Sequence[Any] = (None, None)
        self._greenlet = greenlet.greenlet(lambda: trio.run(self._serve, clock=Clock()))
        self._resume(0)

    async def _serve(self) -> None:
        if (installed := poller.install_poller()) is None:
            raise RuntimeError("virtual processors need the poller, and so Linux")
        self._poller, self._epoll = installed, installed._epoll
        installed._epoll = self
        for name in ("register", "modify", "unregister"):
            setattr(installed, name, partial(self._control, getattr(self._epoll, name)))
        self._entries = trio_run.GLOBAL_RUN_CONTEXT.runner.entry_queue
        async with trio.open_nursery() as self.nursery:
            await trio.sleep_forever()

    def call_soon(self, call: Callable[[], None]) -> None:
        """Call a function in the event loop."""
        self._calls.append(call)
        self.wake()

    def run(self, work: Callable[[], Awaitable[Any]], limit_s: float) -> Any:
        """Run all machines until a new task of this one has ended, and return its result."""
        results = []

        async def task() -> None:
            results.append(await outcome.acapture(work))

        self.call_soon(lambda: self.nursery.start_soon(task))
        self.events.run_until(lambda: results, limit_s)
        return results[0].unwrap()

    def processor_times(self) -> ProcessorTimes:
        used_s = self.busy_s + meter.now() - self._since - self.blocked_s
        return ProcessorTimes(used_s, used_s)

    def block(self, seconds: float) -> None:
        """Let time pass without using the processor."""
        meter.charge(seconds)
        self.blocked_s += seconds * self.slowdown

    def _control(self, real: Callable[..., None], file: int, *flags: int) -> None:
        if file < FIRST_FILE:
            real(file, *flags)
        elif flags:
            self.sockets[file].report()

    def poll(self, timeout: float, events_max: int) -> list[tuple[int, int]]:
        self.system_calls["polls"] += 1
        meter.charge(meter.POLL_S)
        # The only real file is the one by which trio learns the results of threads.
        real = self._epoll.poll(0, events_max) if self._entries.queue or self._entries.idempotent_queue else []
        self.pause(0 if real or self.ready or self._calls else math.ceil(timeout * 1000) / 1000)  # epoll rounds up too
        while self._calls:
            self._poller.call_soon(self._calls.popleft())
        ready, self.ready = self.ready, {}
        return real + [(file, flags) for file, flags in ready.items() if file in self._poller.watches]

    def pause(self, idle_s: float = 0) -> None:
        """Let the other machines catch up, and then wait for at most some time until `wake`."""
        now = meter.now()
        self.busy_s += now - self._since
        self._since, self._is_idle = now, idle_s > 0
        if self._is_idle or self.events.has_due(now):
            meter.count(False)
            self.events.at(now + idle_s, partial(self._resume, self._resumptions))
            self._greenlet.parent.switch()
            meter.count(self.counts_bytecodes)

    def wake(self) -> None:
        if self._is_idle:
            self._is_idle = False
            self.events.at(max(self.events.now, self._since), partial(self._resume, self._resumptions))

    def _resume(self, resumptions: int) -> None:
        if resumptions != self._resumptions:
            return
        self._resumptions, self._since, self._is_idle = resumptions + 1, self.events.now, False
        for local, own in zip(_LOOP_LOCALS, self._locals):
            local.__dict__.clear()
            local.__dict__.update(own)
        sys.set_asyncgen_hooks(*self._generator_hooks)
        meter.set_clock(self._since, self.slowdown)
        self._greenlet.switch()
        self._locals, self._generator_hooks = [local.__dict__.copy() for local in _LOOP_LOCALS], sys.get_asyncgen_hooks()


class Socket:
    """A machine's end of a connection, with the methods that `TcpStream` and the poller use."""

    family = None

    def __init__(self, machine: Machine, delay_s: float, *, is_of_client: bool = False) -> None:
        self.deliver: Callable[[bytes], None]
        """Gives bytes to the other end; b"" ends the stream."""
        self._machine, self._delay_s, self._is_of_client = machine, delay_s, is_of_client
        self._file = FIRST_FILE + len(machine.sockets)
        self._received, self._has_ended = b"", False
        machine.sockets[self._file] = self

    def arrive(self, data: bytes) -> None:
        self._received += data
        self._has_ended |= not data
        self.report()

    def report(self) -> None:
        if self._received or self._has_ended:
            self._machine.ready[self._file] = select.EPOLLIN | select.EPOLLRDHUP * self._has_ended
            self._machine.wake()

    def recv(self, bytes_max: int) -> bytes:
        meter.charge(meter.RECEIVE_S)
        if not self._is_of_client:
            self._machine.pause()  # a peer may have sent more since the poll
        if not self._received and not self._has_ended:
            raise BlockingIOError
        data, self._received = self._received[:bytes_max], self._received[bytes_max:]
        if not self._received and not self._has_ended:
            self._machine.ready.pop(self._file, None)
        return data

    def send(self, data: bytes) -> int:
        self._machine.system_calls["sends to clients" if self._is_of_client else "sends to nodes"] += 1
        sent_at = meter.charge(meter.SEND_S + len(data) * meter.SENT_BYTE_S)
        if data:
            self._machine.events.at(sent_at + self._delay_s, partial(self.deliver, bytes(data)))
        return len(data)

    def sendmsg(self, parts: Sequence[bytes]) -> int:
        return self.send(b"".join(parts))

    def shutdown(self, _: object = None) -> None:
        self._machine.events.at(meter.now() + self._delay_s, partial(self.deliver, b""))

    def close(self) -> None:
        self.shutdown()
        self._file = -1

    def fileno(self) -> int:
        return self._file

    def setblocking(self, _: bool) -> None:
        pass

    def getsockname(self) -> tuple[str, int]:
        return "127.0.0.1", self._file - FIRST_FILE

    getpeername = getsockname


class PricedEngine(RocksEngine):
    """RocksDB, whose writes and syncs take virtual time.  Nothing is really synced."""

    @classmethod
    def create(cls, directory: Path, machine: Machine, disk_s: float) -> "PricedEngine":
        engine = cls.open(directory, create=True)
        engine._machine, engine._disk_s = machine, disk_s
        if hasattr(engine, "guard"):  # version 0.5 does not time its reads
            first_times = engine.guard.disk_times()
            engine.guard.disk_times = lambda: first_times
            engine.guard.clock = float
        return engine

    def write(self, batch: Any) -> None:
        self._machine.system_calls["writes"] += 1
        entries = sum(map(len, [*batch.puts.values(), *batch.deleted.values()]))
        meter.charge(meter.WRITE_S + entries * meter.WRITTEN_ENTRY_S)
        super().write(batch)

    def sync(self) -> None:
        self._machine.system_calls["syncs"] += 1
        meter.charge(meter.SYNC_S)
        self._machine.block(self._disk_s)


class Disk(DiskThread):
    """Decides as the real one which syncs block the event loop.  Its thread gets no calls."""

    def __init__(self, machine: Machine) -> None:
        super().__init__("unused")
        self._machine, self._free_at = machine, 0.0
        self._waits.seconds_of = lambda _: 0.0

    async def _run(self, job: Any) -> None:
        machine, blocked_s, ended = self._machine, self._machine.blocked_s, Pending[None]()
        job.result = outcome.capture(self._time, job.call)
        # The thread would have waited in place of the loop, so the loop gets that time back.
        waited_s = machine.blocked_s - blocked_s
        machine.block(-waited_s / machine.slowdown)
        self._free_at = max(self._free_at, meter.charge(meter.THREAD_SWITCHES_S)) + waited_s
        machine.events.at(self._free_at, partial(machine.call_soon, partial(ended.settle, None)))
        await ended.wait_settled(is_shielded=True)
