"""Network of the protocol simulator: delivers frames and calls as events, and simulates TCP and broken connections.

    a ── frame, request ─▶ heap (+ delay) ─▶ b        blocked a→b: messages are held until the network heals
    a ◀───────── reply ── heap ◀──────────── b        reset: calls end as lost; messages on their way are lost or arrive later

Messages are immutable objects, so they are passed on without encoding, which would take half of the CPU time.

Invariants:
- Messages on one connection arrive in order, at most once.  Messages on a later connection may overtake them, also after a restart.
- A message to a process never reaches a later process of the same host.
- Every call ends, with an answer or as lost.  It is lost after its deadline, when its connection breaks, or when its peer is silent for
  long.

Not here: partitions and delays, which all simulators share (`tests.sim.links`).
"""

import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, Protocol

import msgspec
import outcome
import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, StoreId
from dsdb.rpc import Method, NotSent, ReplyLost
from dsdb.store.shared.messages import SnapshotHeader, StoreFrame, TransportError
from tests.sim.links import Links
from tests.sim.simulated_time import EventHeap

SILENCE_S = 2.0
"""A connection is closed if its peer is silent for so long."""
CONNECT_S = 1.0
"""Time limit for connecting to a host that does not answer."""
LATE_S = (0.01, 0.1, 0.5, 2.0)
"""Extra delays of messages that arrive after their connection broke."""
Pair = tuple[int, int]


class HostDied(BaseException):
    """Ends the tasks of a dead process that are shielded from cancellation.  Its clock and network raise it."""


class Process(Protocol):
    """A process as the network sees it."""

    node_id: int
    is_dead: bool
    is_frozen: bool
    held: list[Callable[[], None]]
    """Messages that arrived while the process was frozen."""
    nursery: trio.Nursery
    handlers: dict[int, tuple[Callable[[Any], Any], Callable[[Any], Awaitable[Any]]]]
    """Method number → a function that answers at once or returns None, and an async function that always answers."""

    def receive(self, frame: StoreFrame) -> None:
        """Receive a frame."""

    async def receive_snapshot(self, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Receive a Raft snapshot."""


class _Call(Pending[Any]):
    pair: Pair
    server: Process
    scope: trio.CancelScope | None = None
    on_cancel: Callable[[], None] = lambda: None

    def end(self, result: "outcome.Outcome[Any]") -> None:
        if isinstance(result, outcome.Error):
            self.reject(result.error)
        else:
            self.settle(result.value)

    def lose(self, why: str = "the connection broke") -> None:
        self.reject(ReplyLost(why))

    def _cancelled(self) -> None:
        if not self.is_settled:
            self.lose("cancelled")
            self.on_cancel()


class Network(Links[int]):
    """The connections between all hosts."""

    def __init__(self, heap: EventHeap, chance: random.Random, events: Counter[str], delay_ms: tuple[int, int]) -> None:
        super().__init__(chance, delay_ms=delay_ms)
        self.heap = heap
        self._events = events
        self.processes: dict[int, Process] = {}
        """Node ID → running process."""
        self._held: dict[Pair, list[Callable[[], None]]] = {}
        self._given_up: set[Pair] = set()
        """Connections that were closed because the peer was silent, and that cannot be opened before the network heals."""
        self.silent: set[int] = set()
        """Nodes that lost power, so that their peers get no resets."""
        self._connections: dict[Pair, int] = {}
        """Number of the current connection of a pair of nodes.  A reset increments it."""
        self._last: dict[tuple[int, int, int], float] = {}
        """`id` of both processes and number of their connection → when its last message arrives."""
        self._calls: dict[_Call, None] = {}
        self.lagging: int | None = None
        """A node that gets no Raft messages, but everything else."""
        self.lateness = 0.0
        """Share of the calls that the caller counts as lost, but that arrive later."""
        self.keeps_back: Callable[[Any], bool] | None = None
        """Chooses requests to hold back until `release`.  Their callers see a broken connection."""
        self._kept_back: list[tuple[Any, Callable[[], None]]] = []
        self.loses_reply: Callable[[Any], bool] | None = None
        """Chooses requests that arrive, while their callers see a broken connection."""
        self.snapshot_trouble = 0.0
        """Probability that a chunk of a Raft snapshot, or the answer to a part, is lost, repeated or damaged."""
        self.snapshot_watch: trio.Event | None = None
        """Set when a Raft snapshot is being sent."""
        self.snapshot_pair: Pair = (0, 0)
        """Sender and receiver of that Raft snapshot."""

    # ---- Faults ----

    def heal(self, *, is_patient: bool = True, late_s: float = 0.0) -> None:
        """End all faults of the network, and deliver the messages that were held back.

        is_patient: False loses the messages of some pairs.  late_s: delivers the messages later by this.
        """
        super().heal()
        self._given_up.clear()
        self.loss = self.lateness = self.snapshot_trouble = 0.0
        self.lagging = None
        held, self._held = self._held, {}
        for calls in held.values():
            if is_patient or self._chance.random() < 0.5:
                delay_s = late_s or self._chance.choice((0.0, 0.0, *LATE_S))
                for call in calls:
                    self.heap.after(delay_s, call)

    def release(self, is_chosen: Callable[[Any], bool] = lambda request: True) -> None:
        """Deliver the chosen requests of those that `keeps_back` has held back."""
        kept, self._kept_back = self._kept_back, []
        for request, come in kept:
            if is_chosen(request):
                come()
            else:
                self._kept_back.append((request, come))

    def reset(self, one: int, other: int) -> None:
        """Break the connections between two nodes.  Messages on their way are lost or arrive later."""
        for pair in ((one, other), (other, one)):
            self._connections[pair] = self._connections.get(pair, 0) + 1
        self._lose([call for call in self._calls if call.pair in ((one, other), (other, one))])

    def died(self, process: Process, *, is_silent: bool) -> None:
        """Disconnect a dead process.  Its peers learn of it only if it did not lose power."""
        node_id = process.node_id
        self.processes.pop(node_id, None)
        if is_silent:
            self.silent.add(node_id)
        else:
            waiting = [call for call in self._calls if call.server is process]
            self.heap.after(self._delay_s((node_id, node_id)), lambda: self._lose(waiting))

    def joined(self, process: Process) -> None:
        """Connect a new process."""
        node_id = process.node_id
        self.processes[node_id] = process
        if node_id in self.silent:
            self.silent.discard(node_id)
            self._lose([call for call in self._calls if call.server.node_id == node_id and call.server.is_dead])
        self._given_up = {pair for pair in self._given_up if node_id not in pair}

    def _lose(self, calls: list[_Call]) -> None:
        for call in calls:
            call.lose()

    # ---- Messages ----

    def draw_delay_ms(self, source: int, target: int) -> int:
        """Draw from the same distribution as `Links`, but from one float.  The kept seeds of this simulator depend on these draws."""
        least, most = self.delay_bounds_ms(source, target) if self._slow else self.delay_ms
        return int(least + self._chance.random() * (most - least + 1))

    def _delay_s(self, pair: Pair) -> float:
        return self.draw_delay_ms(*pair) / 1000

    def _transmit(self, source: Process, target: Process, deliver: Callable[[], None], *, late_s: float = 0.0) -> None:
        """Schedule a message to arrive after all earlier messages of its connection."""
        pair = source.node_id, target.node_id
        number = self._connections.get(pair, 0)
        place = id(source), id(target), number
        heap = self.heap
        at = max(heap.now + self._delay_s(pair), self._last.get(place, 0.0))
        if not late_s:
            self._last[place] = at

        def arrive() -> None:
            if target.is_dead:
                return
            if pair in self._blocked:
                self._held.setdefault(pair, []).append(arrive)
            elif target.is_frozen:
                target.held.append(arrive)
            elif number == self._connections.get(pair, 0) or late_s:
                deliver()
            elif self._chance.random() < 0.5:
                self._events["network: lost with its connection"] += 1
            else:
                self._events["network: came after its connection broke"] += 1
                deliver()

        heap.after(at - heap.now + late_s, arrive)

    def send_frame(self, source: Process, to: StoreId, frame: StoreFrame) -> None:
        """Send a frame.  It may be lost."""
        if source.is_dead:
            raise HostDied
        target = self.processes.get(int(to))
        if target is None or self.draw_loss():
            self._events["network: frame lost"] += 1
            return
        if to == self.lagging:
            frame = msgspec.structs.replace(frame, messages=())
        self._transmit(source, target, lambda: target.receive(frame))

    def is_connected(self, source: Process, node_id: NodeId) -> bool:
        """Return whether a process has a connection to a node."""
        return int(node_id) in self.processes and (source.node_id, int(node_id)) not in self._given_up

    async def call(self, source: Process, node_id: NodeId, method: Method[Any, Any], request: Any, timeout_s: float) -> Any:
        """Call a method of a node.  Raises NotSent, ReplyLost, KvError."""
        call = self.begin_call(source, node_id, method, request, timeout_s)
        if call is None:
            is_refused = int(node_id) not in self.processes and int(node_id) not in self.silent
            await trio.sleep(self._delay_s((source.node_id, int(node_id))) if is_refused else min(CONNECT_S, timeout_s))
            raise NotSent(f"no connection to node {node_id}")
        return await call.wait()

    def begin_call(self, source: Process, node_id: NodeId, method: Method[Any, Any], request: Any, timeout_s: float) -> _Call | None:
        """Begin a call; return None if there is no connection."""
        if source.is_dead:
            raise HostDied
        pair = source.node_id, int(node_id)
        target = self.processes.get(int(node_id))
        if target is None or pair in self._given_up:
            return None
        call = _Call(pair, target)
        self._send_call(source, call, method, request)
        self.heap.after(min(timeout_s, SILENCE_S), lambda: self._look_at(call, timeout_s - SILENCE_S))
        self._calls[call] = None

        def cancel() -> None:
            if not source.is_dead:
                self._transmit(source, target, lambda: None if call.scope is None else call.scope.cancel())

        call.on_cancel = cancel
        return call

    def _send_call(self, source: Process, call: _Call, method: Method[Any, Any], request: Any) -> None:
        target, late_s = call.server, 0.0
        if self.keeps_back is not None and self.keeps_back(request):
            self.heap.after(self._delay_s(call.pair), call.lose)
            come = partial(self._transmit, source, target, lambda: self._serve(source, target, call, method, request), late_s=0.0005)
            self._kept_back.append((request, come))
            return
        if self.loses_reply is not None and self.loses_reply(request):
            what = "reply"
        elif self.loss or self.lateness:
            # Simulate a broken connection: the request or its answer is lost, or the request arrives after its caller has given up.
            at = self._chance.random()
            what = "late" if at < self.lateness else self._chance.choice(("request", "reply")) if at < self.lateness + self.loss else ""
        else:
            what = ""
        if what:
            self._events[f"network: {what}" + (" request" if what == "late" else " lost")] += 1
            self.heap.after(self._delay_s(call.pair) * self._chance.randint(1, 4), call.lose)
            if what == "request":
                return
            late_s = self._chance.choice(LATE_S) * self._chance.random() if what == "late" else 0.0
        self._transmit(source, target, lambda: self._serve(source, target, call, method, request), late_s=late_s)

    def _look_at(self, call: _Call, left_s: float) -> None:
        """End a call after its deadline, or if its peer is silent."""
        if call.is_settled:
            self._calls.pop(call, None)
            return
        is_silent = call.server.is_dead or call.server.is_frozen or call.pair in self._blocked or call.pair[::-1] in self._blocked
        if is_silent:
            self._given_up.add(call.pair)
        if is_silent or left_s <= 0:
            call.lose("the deadline passed")
        else:
            self.heap.after(left_s, lambda: call.lose("the deadline passed"))

    def _serve(self, source: Process, target: Process, call: _Call, method: Method[Any, Any], request: Any) -> None:
        try_fast, handle = target.handlers[method.number]
        if call.is_settled:
            self._events["rare: late copy"] += 1
        try:
            reply = try_fast(request)
        except KvError as error:
            self._reply(source, target, call, outcome.Error(KvError(error.detail)))
            return
        if isinstance(reply, Pending):
            reply.when_settled(lambda settled: self._reply(source, target, call, outcome.capture(settled.result)))
            return
        if reply is not None:
            self._reply(source, target, call, outcome.Value(reply))
            return

        async def serve() -> None:
            with trio.CancelScope() as call.scope:
                try:
                    result = outcome.Value(await handle(request))
                except KvError as error:
                    result = outcome.Error(KvError(error.detail))
                self._reply(source, target, call, result)

        target.nursery.start_soon(serve)

    def _reply(self, source: Process, target: Process, call: _Call, result: "outcome.Outcome[Any]") -> None:
        if not target.is_dead:
            self._transmit(target, source, lambda: call.end(result))

    # ---- Raft snapshots ----

    async def send_snapshot(self, source: Process, to: StoreId, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Stream a Raft snapshot.  Raises TransportError."""
        target = self.processes.get(int(to))
        pair = source.node_id, int(to)
        if target is None or pair in self._blocked or pair[::-1] in self._blocked:
            raise TransportError("unreachable")
        send, receive = trio.open_memory_channel[bytes](2)
        done = trio.Event()
        failed: list[TransportError] = []
        taking = trio.CancelScope()

        async def take() -> None:
            try:
                with taking:
                    async with receive:
                        await target.receive_snapshot(header, receive)
                    self._events["rare: Raft snapshot installed"] += header.is_last
                    self._events["rare: Raft snapshot of several parts installed"] += header.is_last and header.first_chunk > 0
            except TransportError as error:
                failed.append(error)
            finally:
                done.set()

        target.nursery.start_soon(take)
        try:
            async for chunk in chunks:
                await trio.sleep(self._delay_s(pair))
                if pair in self._blocked or target.is_dead:
                    raise TransportError("the connection broke")
                if self.snapshot_watch is not None:
                    self.snapshot_pair = pair
                    self.snapshot_watch.set()
                for piece in self._troubled(chunk) if self.snapshot_trouble else (chunk,):
                    await send.send(piece)
            send.close()
            with trio.move_on_after(SILENCE_S * 5):
                await done.wait()
            if self.snapshot_trouble and not failed and done.is_set() and self._chance.random() < self.snapshot_trouble * 2:
                self._events["rare: answer to a part of a Raft snapshot lost"] += 1
                raise TransportError("the connection broke")
        except trio.BrokenResourceError:
            raise TransportError("refused") from None
        finally:
            # Cancel the receiver, so that it does not take a broken stream for a complete one.
            taking.cancel()
        if failed or not done.is_set():
            raise TransportError("not installed") from (failed[0] if failed else None)

    def _troubled(self, chunk: bytes) -> tuple[bytes, ...]:
        """Perhaps lose, repeat or damage a chunk.  Return the chunks to deliver.  Raises TransportError if the connection breaks."""
        if self._chance.random() >= self.snapshot_trouble:
            return (chunk,)
        kind = self._chance.choice(("broken off", "lost", "doubled", "damaged"))
        self._events[f"rare: chunk of a Raft snapshot {kind}"] += 1
        match kind:
            case "broken off":
                raise TransportError("the connection broke")
            case "lost":
                return ()
            case "doubled":
                return chunk, chunk
            case _:
                at = self._chance.randrange(len(chunk))
                return (chunk[:at] + bytes([chunk[at] ^ 1 << self._chance.randrange(8)]) + chunk[at + 1 :],)


class Wire:
    """The network as one process sees it.  It implements the store's Transport and replaces `rpc.Peers`."""

    has_stopped = False
    """A simulated process only ends by a crash."""

    def __init__(self, network: Network, process: Process) -> None:
        self._network = network
        self._process = process

    def send(self, to: StoreId, frame: StoreFrame) -> None:
        self._network.send_frame(self._process, to, frame)

    async def send_snapshot(self, to: StoreId, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        await self._network.send_snapshot(self._process, to, header, chunks)

    async def call(self, node_id: NodeId, method: Method[Any, Any], request: Any, *, timeout_s: float = 10.0) -> Any:
        return await self._network.call(self._process, node_id, method, request, timeout_s)

    def begin_call(self, node_id: NodeId, method: Method[Any, Any], request: Any, *, deadline: float) -> _Call | None:
        return self._network.begin_call(self._process, node_id, method, request, deadline - self._process.clock.now())

    def tell(self, node_id: NodeId, method: Method[Any, Any], request: Any) -> None:
        self._network.begin_call(self._process, node_id, method, request, 2.0)

    def is_connected(self, node_id: NodeId) -> bool:
        """Return whether this process believes that it is connected to a node."""
        return self._network.is_connected(self._process, node_id)

    def is_unreachable(self, node_id: NodeId) -> bool:
        """Return whether this process has no connection to a node."""
        return not self.is_connected(node_id)

    def connect_nowait(self, _: NodeId) -> None:
        """Do nothing: simulated connections need no attempts."""

    def refusal_by(self, _: NodeId) -> str | None:
        """Return None: simulated nodes do not refuse each other."""
        return None
