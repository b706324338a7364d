"""Simulated network for whole nodes: TCP streams with delays, partitions (also one-way) and broken connections.

Like TCP, a stream keeps the order of its bytes and loses none, unless the whole connection breaks.

    a ── send ─▶ queue (deliver at t + delay) ─▶ b.receive_some        blocked a→b: the bytes wait until it is healed or cut

A broken link (`break_link`) also holds back the end of a connection, so the other side does not learn that it was given up.

Not here: partitions and delays, which all simulators share (`links`).
"""

import math
import random
from collections import deque
from collections.abc import Callable

import trio

from dsdb.env import Address, NodeStream
from tests.sim.links import Links
from tests.sim.simulated_time import event_heap

SYN_RETRIES_S = (1, 2, 4, 8, 16, 32)
"""Pauses between the attempts of one connect, as in Linux."""
BREAKS = ("dropped", "dropped one way", "stalled", "rejected")
"""How a link breaks: it drops packets; a proxy on it accepts connections and passes nothing on; or a firewall resets and refuses them."""


class SimNetwork(Links[str]):
    """Connects the hosts of one simulated cluster.  Hosts are known by name."""

    def __init__(self, chance: random.Random, *, delay_ms: tuple[int, int] = (0, 3)) -> None:
        super().__init__(chance, delay_ms=delay_ms)
        self._listeners: dict[Address, SimListener] = {}
        self._pipes: list[Pipe] = []
        self._breaks: dict[frozenset[str], str] = {}
        self._silent: dict[Address, str] = {}
        """Addresses of hosts without power.  Connects to them time out instead of being refused."""
        self._next_port = 10_000
        self.connections = 0
        self.cut_connections = 0

    def host(self, name: str) -> "SimHost":
        """Return the network as a host sees it."""
        return SimHost(self, name)

    def break_link(self, source: str, target: str, how: str) -> None:
        """Break the link between two hosts in one of the BREAKS, until `heal`."""
        self._breaks[frozenset((source, target))] = how
        if how == "rejected":
            self.reset(source, target)
            return
        self.block(source, target)
        if how != "dropped one way":
            self.block(target, source)

    def hides_ends(self, source: str, target: str) -> bool:
        """Return whether a host does not learn that the other has closed a connection."""
        return self.is_blocked(source, target) and frozenset((source, target)) in self._breaks

    def heal(self) -> None:
        """End all partitions, and mend slow and broken links."""
        super().heal()
        self._breaks.clear()
        for pipe in self._pipes:
            pipe.wake()

    def cut(self, name: str) -> None:
        """Break all connections of a host and close its listeners, as when its process dies."""
        for pipe in [pipe for pipe in self._pipes if name in (pipe.source, pipe.target)]:
            pipe.break_off()
            self.cut_connections += 1
        for address, listener in sorted(self._listeners.items()):
            if listener.owner == name:
                listener.close()
                self._listeners.pop(address, None)

    def silence(self, name: str) -> None:
        """Stop a host as a power failure would: connections of its peers stay open, but no data arrives."""
        for pipe in [pipe for pipe in self._pipes if name in (pipe.source, pipe.target)]:
            pipe.lose(name)
        for address, listener in sorted(self._listeners.items()):
            if listener.owner == name:
                listener.close()
                self._listeners.pop(address, None)
                self._silent[address] = name

    def reset(self, name: str, other: str) -> None:
        """Break the connections between two hosts.  They can connect again at once."""
        for pipe in [pipe for pipe in self._pipes if {name, other} == {pipe.source, pipe.target}]:
            pipe.break_off()

    async def listen(self, owner: str, address: Address) -> "SimListener":
        if address.port == 0:
            address = Address(address.host, self._next_port)
            self._next_port += 1
        if address in self._listeners:
            raise OSError(98, "Address already in use")
        listener = self._listeners[address] = SimListener(owner, address)
        if self._silent.pop(address, None) is not None:
            # The host is back, and answers packets of its old connections with resets.
            for pipe in [pipe for pipe in self._pipes if pipe.lost_host is not None and owner in (pipe.source, pipe.target)]:
                pipe.reset_soon()
        return listener

    async def connect(self, source: str, address: Address) -> "SimStream":
        await trio.sleep(self._chance.randint(*self.delay_ms) / 1000)
        for wait_s in SYN_RETRIES_S:
            listener = self._listeners.get(address)
            how = None if listener is None else self._breaks.get(frozenset((source, listener.owner)))
            if (address not in self._silent if listener is None else listener.is_closed) or how == "rejected":
                raise ConnectionRefusedError(111, "Connection refused")
            if how == "stalled":
                break
            if listener is not None and not self.is_blocked(source, listener.owner) and not self.is_blocked(listener.owner, source):
                break
            await trio.sleep(wait_s)
        else:
            raise TimeoutError(110, "Connection timed out")
        there, back = Pipe(self, source, listener.owner), Pipe(self, listener.owner, source)
        self._pipes += [there, back]
        self.connections += 1
        listener.offer(SimStream(back, there))
        return SimStream(there, back)

    def break_connections(self, source: str, target: str) -> None:
        """Break the old connections between two hosts after one of them has restarted."""
        for pipe in [pipe for pipe in self._pipes if pipe.lost_host is not None and {source, target} == {pipe.source, pipe.target}]:
            pipe.break_off()

    def forget(self, pipe: "Pipe") -> None:
        if pipe in self._pipes:
            self._pipes.remove(pipe)


class Pipe:
    """One direction of a connection."""

    def __init__(self, network: SimNetwork, source: str, target: str) -> None:
        self._network, self.source, self.target = network, source, target
        self._queue: deque[tuple[float, bytes]] = deque()
        self._last_at = 0.0
        self._is_ended = False
        self._is_broken = False
        self.lost_host: str | None = None
        """The end that has lost its power, if any.  No data arrives any more."""
        self._is_reset_next = False
        self._is_unread = False
        """The target has closed its end, and the source will learn of it when their link is mended."""
        self._changed = trio.Event()
        self.on_change: Callable[[], None] = lambda: None

    def put(self, data: bytes) -> None:
        if self._is_reset_next:
            self._network.break_connections(self.source, self.target)
        if self._is_unread and not self._network.hides_ends(self.target, self.source):
            self.break_off()
        if self._is_broken or self._is_ended:
            raise trio.BrokenResourceError("connection broken")
        if self.lost_host is not None:
            return
        heap = event_heap()
        delay_s = self._network.draw_delay_ms(self.source, self.target) / 1000
        self._last_at = max(self._last_at, heap.time_after(delay_s))
        self._queue.append((self._last_at, data))
        heap.at(self._last_at, self.wake)

    def end(self) -> None:
        self._is_ended = True
        self.wake()

    def break_off(self) -> None:
        self._is_broken = True
        self._queue.clear()
        self._network.forget(self)
        self.wake()

    def stop_reading(self) -> None:
        if self._network.hides_ends(self.target, self.source):
            self._is_unread = True
            self.wake()
        else:
            self.break_off()

    def lose(self, host: str) -> None:
        self.lost_host = host
        self._queue.clear()

    def reset_soon(self) -> None:
        self._is_reset_next = True

    def wake(self) -> None:
        self._changed.set()
        self.on_change()

    @property
    def is_closed(self) -> bool:
        """Whether nothing follows the bytes that are on their way."""
        return self._is_ended or self._is_broken or self._is_unread

    def is_readable(self) -> bool:
        """Return whether bytes, the end of the stream or an error have arrived."""
        if self._is_broken or self._is_unread:
            return True
        if self._queue:
            return not self._network.is_blocked(self.source, self.target) and self._queue[0][0] <= event_heap().now
        return self._is_ended and not self._network.hides_ends(self.source, self.target)

    def get_nowait(self, max_bytes: int) -> bytes:
        """Return bytes of one send from a readable pipe; b"" at its end."""
        if self._is_broken or self._is_unread:
            raise trio.BrokenResourceError("connection broken")
        if not self._queue:
            return b""
        at, data = self._queue.popleft()
        if len(data) > max_bytes:
            self._queue.appendleft((at, data[max_bytes:]))
        return data[:max_bytes]

    async def get(self, max_bytes: int) -> bytes:
        while not self.is_readable():
            self._changed = trio.Event()
            await self._changed.wait()
        return self.get_nowait(max_bytes)


class SimStream(NodeStream):
    """One end of a connection; a NodeStream."""

    def __init__(self, out: Pipe, into: Pipe) -> None:
        self._out, self.into = out, into
        self._is_closed = False

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if self._is_closed:
            raise trio.ClosedResourceError
        return await self.into.get(max_bytes or 65536)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await trio.lowlevel.checkpoint()
        self.send_nowait(data)

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint()

    def send_nowait(self, data: bytes | bytearray | memoryview) -> int:
        if self._is_closed:
            raise trio.ClosedResourceError
        if len(data):
            self._out.put(bytes(data))
        return len(data)

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            if self._out.lost_host != self._out.source:  # a host without power says nothing
                self._out.end()
                self.into.stop_reading()


class SimListener:
    """Accepts connections to one address; a NodeListener."""

    def __init__(self, owner: str, address: Address) -> None:
        self.owner = owner
        self.address = address
        self._send, self._receive = trio.open_memory_channel[SimStream](math.inf)
        self.is_closed = False

    def offer(self, stream: SimStream) -> None:
        self._send.send_nowait(stream)

    def close(self) -> None:
        self.is_closed = True
        self._send.close()

    async def accept(self) -> SimStream:
        try:
            return await self._receive.receive()
        except trio.EndOfChannel:
            raise trio.ClosedResourceError from None

    async def aclose(self) -> None:
        self.close()
        self._receive.close()


class SimHost:
    """The network as one host sees it; a Network."""

    def __init__(self, network: SimNetwork, name: str) -> None:
        self.network, self.name = network, name

    async def listen(self, address: Address) -> SimListener:
        return await self.network.listen(self.name, address)

    async def connect(self, address: Address) -> SimStream:
        return await self.network.connect(self.name, address)


class SimClock:
    """A host's clock: trio's time with a constant drift and offset.  Its wall clock may jump."""

    def __init__(self, *, drift: float = 0.0, offset_s: float = 0.0) -> None:
        self._drift = drift
        self._offset_s = offset_s
        self.wall_jump_ms = 0

    def now(self) -> float:
        return trio.current_time() * (1 + self._drift) + self._offset_s

    def wall_ms(self) -> int:
        return 1_700_000_000_000 + int(trio.current_time() * 1000) + self.wall_jump_ms
