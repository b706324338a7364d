"""The real poller and scheduler in simulated time, with real `TcpStream`s on the simulated network.

    trio ─▶ Poller ─▶ SimEpoll ─▶ event heap            TcpStream ─▶ Watch ─▶ SimSocket ─▶ pipes

All hosts share one event loop, and so one poller and one scheduler.  Work takes time, or no slice would ever end: a little for each poll,
and a random time whenever the scheduler reads its clock.

Invariants:
- As with Linux's edge-triggered epoll, a socket is reported only after a change or a `modify`.  So bytes that the poller leaves are stuck.
"""

import errno
import random
from collections import Counter
from functools import partial

import trio
import trio._core._run as trio_run

from dsdb.env import Address, TcpStream, poller
from dsdb.env.pending import WAKING
from dsdb.scheduler import CURRENT, SLICE_S, Scheduler
from tests.sim.network import SimListener, SimNetwork, SimStream
from tests.sim.simulated_time import event_heap

POLL_S = 1e-6
STEPS_S = (0.0, 0.0, 0.0, 0.0, 0.0, SLICE_S / 10, SLICE_S / 10, SLICE_S)
"""Times between two readings of the scheduler's clock."""
PARTIAL_SENDS = 0.02
"""Share of the sends of which the kernel takes only a part."""
PARTIAL_SEND, FULL_READ = "poller: partial send", "poller: read filled its buffer"
_FIRST_FILE = 1_000_000


class SimEpoll:
    """Gives the current run a poller, and is its epoll object."""

    def __init__(self, chance: random.Random, events: Counter[str]) -> None:
        self.chance, self.events = chance, events
        self.sockets: dict[int, SimSocket] = {}
        self._wanted: dict[int, int] = {}
        """The flags of the registered files."""
        self._changed: dict[int, None] = {}
        runner = trio_run.GLOBAL_RUN_CONTEXT.runner
        self._heap, self._io = event_heap(), runner.io_manager
        installed = poller._CURRENT.poller = poller.Poller(self, runner.runq, runner.deadlines, poller.DirectRuns(runner))
        WAKING.wake, CURRENT.scheduler = installed.direct.wake, Scheduler(installed, self._time_after_a_step)
        self._io.get_events, self._io.close = partial(installed.poll, events_max=1), installed.close

    def _time_after_a_step(self) -> float:
        self._heap.now += self.chance.choice(STEPS_S)
        return self._heap.now

    def note_change(self, file: int) -> None:
        self._changed[file] = None

    def register(self, file: int, flags: int) -> None:
        if file in self.sockets:  # no thread writes to the poller's event file
            self._wanted[file] = flags
            self.note_change(file)

    modify = register

    def unregister(self, file: int) -> None:
        del self._wanted[file]

    def poll(self, timeout: float, _: int) -> list[tuple[int, int]]:
        """Wait for the next call of the heap at most.  The poller polls again if that has changed nothing."""
        heap = self._heap
        heap.now += POLL_S
        if not self._io.wake_for_entries() and not self._changed:
            heap.now = max(heap.now, min(heap.now + timeout, heap.next_at()))
        heap.run_due()
        changed, self._changed = self._changed, {}
        return [(file, flags) for file in changed if (flags := self.sockets[file].flags() & self._wanted.get(file, 0))]

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        pass


class SimSocket:
    """A simulated stream with the methods of a socket."""

    family = None

    def __init__(self, epoll: SimEpoll, stream: SimStream) -> None:
        self._epoll, self._stream, self._into, self._file = epoll, stream, stream.into, _FIRST_FILE + len(epoll.sockets)
        epoll.sockets[self._file], self._into.on_change = self, partial(epoll.note_change, self._file)

    def flags(self) -> int:
        return poller._OUT | (poller._IN | poller._PEER_CLOSED * self._into.is_closed) * self._into.is_readable()

    def recv(self, bytes_max: int) -> bytes:
        self._check_open()
        if not self._into.is_readable():
            raise BlockingIOError
        data = b""
        try:
            while len(data) < bytes_max and self._into.is_readable() and (more := self._into.get_nowait(bytes_max - len(data))):
                data += more
        except trio.BrokenResourceError:
            raise OSError(errno.ECONNRESET, "connection reset") from None
        self._epoll.events[FULL_READ] += len(data) == bytes_max and self._into.is_readable()
        return data

    def send(self, data: bytes) -> int:
        self._check_open()
        if data and self._epoll.chance.random() < PARTIAL_SENDS:
            self._epoll.events[PARTIAL_SEND] += 1
            data = data[: self._epoll.chance.randrange(len(data))]
        try:
            return self._stream.send_nowait(data)
        except trio.BrokenResourceError:
            raise OSError(errno.EPIPE, "broken pipe") from None

    def _check_open(self) -> None:
        if self._file < 0:
            raise OSError(errno.EBADF, "closed socket")

    def shutdown(self, _: int) -> None:
        self._stream._out.end()

    def close(self) -> None:
        self._file = -1
        self._stream.close()

    def fileno(self) -> int:
        return self._file

    def setblocking(self, _: bool) -> None:
        pass

    def getpeername(self) -> str:
        return self._into.source


class PolledNetwork(SimNetwork):
    """A simulated network whose streams the poller reads."""

    epoll: SimEpoll

    async def listen(self, owner: str, address: Address) -> SimListener:
        listener = await super().listen(owner, address)
        accept = listener.accept

        async def accept_polled() -> TcpStream:
            return TcpStream(SimSocket(self.epoll, await accept()))

        listener.accept = accept_polled
        return listener

    async def connect(self, source: str, address: Address) -> TcpStream:
        return TcpStream(SimSocket(self.epoll, await super().connect(source, address)))
