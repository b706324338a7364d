"""The calling side of node RPC: one route to each peer, opened on first use.  It is direct if that works, and else a detour (`routes`).

    no connection ─▶ connect directly ──────────────────────────────────────────────────────────────▶ direct
                       └─ fails, or takes HEAD_START_S ─▶ find a relay ─▶ detour ─ direct works again ─┘

So the layers above see a broken link as one broken connection, as long as some node reaches both of its ends.

Invariants:
- Every call ends exactly once: with its reply, NotSent (no effect), ReplyLost (effect unknown) or CallFailed.  One sweeper ends calls after
  their deadline, so calls need no timers of their own.
- After a connection breaks, the next call or message opens a new one, at most every RECONNECT_PAUSE_S.  While a peer is unreachable, calls
  fail at once.  A failure older than FAILURE_AGE_MAX_S does not count, because the peer may be back.
- No call waits for the search for a relay beyond the direct attempt, so a dead peer is known as soon as without it.
- A peer that refuses this node is not reached by a detour.
- The return from a detour fails no call: the detour stays open until its calls and streams have ended.
"""

import logging
import math
import random
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import suppress

import trio

from dsdb.env import Address, Clock, Network, NodeStream, UntrustedError, beats
from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.ids import NodeId
from dsdb.rpc.connection import SWEEP_INTERVAL_S, Connection, error_of
from dsdb.rpc.errors import STOPPING, Declined, FrameError, NotSent, NotTrusted, Refused, ReplyLost, RpcError, node_instead
from dsdb.rpc.frames import FrameHandler, FrameKind, FrameReader, encode_frame, encode_header
from dsdb.rpc.method import Method, Registry, ReplyT, RequestT
from dsdb.rpc.routes import CONNECT_ERRORS, CONNECT_TIMEOUT_S, DIRECT, REACHES, TUNNEL, Dialer, ReachesReply, RelayRequest, Route
from dsdb.rpc.server import Hello, RpcServer
from dsdb.timeline import TIMELINE, Purpose, spending

log = logging.getLogger("dsdb.rpc")
REFUSALS = logging.getLogger("dsdb.rpc.refusals")
"""For what an operator must mend.  `dsdb start` also shows it at the terminal."""

RECONNECT_PAUSE_S = 0.1
"""Minimum time between two attempts to connect to a peer."""
REFUSED_PAUSE_S = 1.0
"""The same after a refusal, which usually needs an operator."""
FAILURE_AGE_MAX_S = 1.0
"""If no attempt to connect was due for this long, calls wait for the next one, …"""
RECHECK_S = 0.25
"""… but only so long, because the peer is probably still unreachable."""
CALL_TIMEOUT_S = 10.0
"""Default time limit of a call."""
HEAD_START_S = 0.25
"""Time that a direct attempt gets before the search for a relay begins."""
RELAYS_ASKED_MAX = 6
"""Nodes that one search asks.  The next search draws others."""
SEARCH_PAUSE_MIN_S, SEARCH_PAUSE_MAX_S, SEARCH_PAUSE_PART = 0.25, 2.0, 0.1
"""Bounds of the time between two searches, which is this part of the time for which the peer has been lost: it is probably dead."""
RETURN_PAUSE_S = 1.0
"""Time between two direct attempts during a detour."""
STEADY_S, STAY_MAX_S = 60.0, 32.0
"""If a link breaks again within STEADY_S of a return, the next detour lasts twice as long, up to STAY_MAX_S."""
ENDED_ROUTES_MAX = 4
"""Routes that a Hello names as ended."""


class Peers:
    """Calls other nodes from this one.  members: returns the nodes of the cluster, which may relay for each other."""

    def __init__(
        self,
        network: Network,
        clock: Clock,
        *,
        address_of: Callable[[NodeId], Address | None],
        members: Callable[[], Sequence[NodeId]] = tuple,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        self.tasks = tasks or BackgroundTasks(clock)
        self.dialer = Dialer(network, clock, address_of, lambda: self.hello, lambda: self.cluster_format())
        self.members = members
        self._clock = clock
        self._peers: dict[NodeId, _Peer] = {}
        self._nursery: trio.Nursery | None = None
        self._has_peers = trio.Event()
        """Starts the sweeper, which a single node does not need."""
        self.has_stopped = False
        """`run` has ended, because the node ends.  Callers that are shielded from its cancellation must not try again."""
        self.hello = Hello("", NodeId(0))
        """Identifies this node when it connects; set once its identity is known."""
        self.cluster_format: Callable[[], int] = lambda: 0
        """Returns the format that a node must know to be called."""
        self.on_refusal: Callable[[str], None] = lambda _: None
        """Called with the reason when another node refuses this one."""
        self.logs_refusals = True
        """False if the caller reports them itself."""
        self._server: RpcServer | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the connections, and end calls whose deadline has passed."""
        self._peers.clear()  # connections of an earlier run that failed; they are closed
        async with trio.open_nursery() as nursery:
            self._nursery, self.has_stopped = nursery, False
            task_status.started()
            try:
                await self._has_peers.wait()
                while True:
                    await beats.sleep_to_beat(SWEEP_INTERVAL_S)
                    now = self._clock.now()
                    for peer in self._peers.values():
                        peer.sweep(now)
            finally:
                self._nursery, self.has_stopped = None, True

    async def call(
        self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT, *, timeout_s: float = CALL_TIMEOUT_S
    ) -> ReplyT:
        """Call a method of a node.  Raises NotSent, ReplyLost, CallFailed, or the method's own exception.

        Cancellation notifies the other node but does not wait for it, so the effect of the call is then unknown.
        """
        connection = await self.peer(node_id).connected()
        return await connection.begin_call(method, request, self._clock.now() + timeout_s).wait()

    def begin_call(
        self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT, *, deadline: float
    ) -> Pending[ReplyT] | None:
        """Begin a call without waiting, and return its reply to come.  Return None, and send nothing, if there is no connection yet.

        deadline: by this node's clock.
        """
        if (peer := self._peers.get(node_id)) is None or peer.connection is None:
            return None
        return peer.connection.begin_call(method, request, deadline)

    def tell(self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT) -> None:
        """Call a method without a reply, if there is a connection.  The caller never learns whether it has had an effect."""
        if (peer := self._peers.get(node_id)) is not None and peer.connection is not None:
            peer.connection.tell(method, request)

    def send(self, node_id: NodeId, method: Method[RequestT, None], message: RequestT) -> bool:
        """Send a one-way message if there is a connection, else start to connect.  Return whether it was sent."""
        peer = self._peers.get(node_id) or self.peer(node_id)
        if peer.connection is None:
            peer.start_connecting()
            return False
        return peer.connection.send_oneway(method, message)

    def connect_nowait(self, node_id: NodeId) -> None:
        """Start to connect to a node, unless there is a connection."""
        if self.is_running and not self.is_connected(node_id):
            self.peer(node_id).start_connecting()

    def is_unreachable(self, node_id: NodeId) -> bool:
        """Return whether the last attempt to connect has failed.  Call `connect_nowait` before, so that an old failure does not count."""
        peer = self._peers.get(node_id)
        return peer is not None and peer.has_failed_lately

    def is_connected(self, node_id: NodeId) -> bool:
        """Return whether there is a control connection."""
        peer = self._peers.get(node_id)
        return peer is not None and peer.connection is not None

    def calls_to(self, node_id: NodeId) -> int:
        """Count the calls that a node has not answered yet."""
        peer = self._peers.get(node_id)
        return 0 if peer is None or peer.connection is None else peer.connection.unanswered

    def spare_ping(self, node_id: NodeId) -> None:
        """Note that a node has answered a one-way message, so that the link works in both directions."""
        if (peer := self._peers.get(node_id)) is not None and peer.connection is not None:
            peer.connection.spare_ping()

    def connected_nodes(self) -> list[NodeId]:
        """Return the nodes to which there is a control connection."""
        return [node_id for node_id, peer in self._peers.items() if peer.connection is not None]

    def lost_nodes(self) -> dict[NodeId, float]:
        """Return the nodes to which this one has lost its connection or cannot get one, and for how many seconds."""
        now = self._clock.now()
        return {node_id: now - peer.lost_at for node_id, peer in self._peers.items() if peer.connection is None}

    def detours(self) -> dict[NodeId, NodeId]:
        """Return the nodes that this one reaches only by a detour, and their relays.  Other threads may call it."""
        routes = [connection.route for peer in list(self._peers.values()) if (connection := peer.connection) is not None]
        return {route.node_id: route.via for route in routes if route.via != DIRECT}

    def refusal_by(self, node_id: NodeId) -> str | None:
        """Return why a node that runs refuses this one, or this one it; None if it does not."""
        peer = self._peers.get(node_id)
        return None if peer is None else peer.why_refused

    def reset_connection(self, node_id: NodeId) -> None:
        """Close the connections to a node whose address has changed, so that the next call uses the new address at once."""
        if peer := self._peers.get(node_id):
            peer.reset_connection()

    def forget(self, node_id: NodeId) -> None:
        """Close the connections to a peer that will not be called again.  It does not count as lost."""
        if peer := self._peers.pop(node_id, None):
            peer.reset_connection()

    async def download(self, node_id: NodeId, method: Method[RequestT, None], request: RequestT) -> AsyncGenerator[bytes]:
        """Call a DOWNLOAD and yield its chunks.  Closing the iterator early stops the other node.  Raises as `call`."""
        connection, stream, frames = await self.peer(node_id).open_bulk()
        is_clean = False
        TIMELINE.get().round_trips += 1
        try:
            try:
                await stream.send_all(encode_frame(FrameKind.REQUEST, method.number, 1, method.encode(request)))
                while data := await _receive(stream):
                    for frame in frames.feed(data):
                        if frame.kind == FrameKind.END:
                            is_clean = True
                            return
                        if frame.kind == FrameKind.ERROR:
                            is_clean = True
                            raise error_of(method, frame)
                        yield frame.payload
            except (trio.BrokenResourceError, trio.ClosedResourceError, FrameError) as error:
                raise ReplyLost(f"the stream from node {node_id} broke: {error}") from error
            raise ReplyLost(f"the stream from node {node_id} ended early")
        finally:
            await connection.return_bulk(stream, frames, is_clean=is_clean)

    async def upload(self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT, chunks: AsyncIterator[bytes]) -> ReplyT:
        """Call an UPLOAD with chunks and return its reply.  Raises as `call`."""
        connection, stream, frames = await self.peer(node_id).open_bulk()
        try:
            await stream.send_all(encode_frame(FrameKind.REQUEST, method.number, 1, method.encode(request)))
            async for chunk in chunks:
                await stream.send_all(encode_header(FrameKind.CHUNK, method.number, 1, len(chunk)))
                await stream.send_all(chunk)
            await stream.send_all(encode_frame(FrameKind.END, method.number, 1, b""))
            while data := await stream.receive_some():
                for frame in frames.feed(data):
                    if frame.kind == FrameKind.ERROR:
                        raise error_of(method, frame)
                    return method.decode_reply(frame.payload)
        except (trio.BrokenResourceError, trio.ClosedResourceError, FrameError) as error:
            raise ReplyLost(f"the stream to node {node_id} broke: {error}") from error
        finally:
            await connection.return_bulk(stream, frames, is_clean=False)
        raise ReplyLost(f"node {node_id} closed the stream without a reply")

    def share_sends(self, server: RpcServer) -> None:
        """Let the answers of this node's server leave together with its calls and messages (`AnswerCarrier`)."""
        self._server, server.on_token, server.owner_of = server, self.pair, self._owner_of
        for node_id in sorted(self._peers):
            self.pair(node_id)

    def pair(self, node_id: NodeId) -> None:
        """Join the two direct connections with a node, as far as they exist.  Only a poller tells when a turn ends."""
        connection = self._peers[node_id].connection if node_id in self._peers else None
        if self._server is None or connection is None or connection.route.via != DIRECT or current_poller() is None:
            return
        if connection.token is None:
            connection.offer_token()
        if (answers := self._server.answers_for(node_id)) is not None:
            connection.carrier.propose(*answers)

    def _owner_of(self, node_id: NodeId, token: bytes) -> FrameHandler | None:
        connection = self._peers[node_id].connection if node_id in self._peers else None
        return connection.take_answer if connection is not None and connection.token == token else None

    def offer_relay(self, registry: Registry) -> None:
        """Relay for nodes that cannot reach each other."""
        registry.serve_calls(REACHES, self._serve_reaches)
        registry.serve_tunnels(TUNNEL, self._open_far_end)

    async def _serve_reaches(self, request: RelayRequest) -> ReachesReply:
        if request.node_id in self.members():
            with suppress(NotSent):
                # Without a search of its own, or nodes would keep asking each other about a dead one.
                connection = await self.peer(request.node_id).connected(searches=False)
                return ReachesReply(connection.route.via == DIRECT)
        return ReachesReply(False)

    async def _open_far_end(self, request: RelayRequest) -> NodeStream:
        if request.node_id not in self.members():
            raise Declined(f"node {request.node_id} is not known here")
        try:
            return await self.dialer.open_far_end(request.node_id)
        except CONNECT_ERRORS as error:
            raise Declined(f"node {request.node_id} cannot be reached from here") from error

    def peer(self, node_id: NodeId) -> "_Peer":
        """Return the state of a node, for this module.  Raises NotSent."""
        peer = self._peers.get(node_id)
        if peer is None:
            if self._nursery is None:
                raise NotSent("this node is not connected to others yet")
            peer = self._peers[node_id] = _Peer(self, node_id, self._clock, self._nursery)
            self._has_peers.set()
        return peer

    @property
    def is_running(self) -> bool:
        """Return whether `run` keeps the connections."""
        return self._nursery is not None


async def _receive(stream: NodeStream) -> bytes | bytearray:
    with spending(Purpose.REMOTE):
        return await stream.receive_some()


class _Peer:
    """One other node: its connection, if there is one, and the attempts to get one."""

    def __init__(self, peers: Peers, node_id: NodeId, clock: Clock, nursery: trio.Nursery) -> None:
        self._peers, self._node_id, self._clock, self._nursery = peers, node_id, clock, nursery
        self.connection: Connection | None = None
        """The one that new calls use."""
        self._connections: list[Connection] = []
        """That one, and detours whose calls have not ended yet."""
        self._ended: deque[int] = deque(maxlen=ENDED_ROUTES_MAX)
        self.lost_at = clock.now()
        """Since when there is no connection."""
        self._connecting: trio.Event | None = None
        """During a direct attempt: set when it ends, or a detour is open."""
        self._error = "it does not answer"
        """Why there is no connection."""
        self._refused: NotSent | None = None
        """The last error, if the node at the address refused this one."""
        self.refusal = ""
        """The last logged refusal, by either side.  A refusal is logged again only if it changes."""
        self._is_unreachable = False
        """The last attempt to connect failed, so calls do not wait for the next one."""
        self._retry_at = 0.0
        self._recheck_until = 0.0
        """Calls wait until then for an attempt that follows an old failure."""
        self._is_wanted_back = False
        """A connection has ended, and no attempt was refused since.  So attempts go on without calls: a peer that has only been cut off
        does not announce itself as one that restarts does."""
        self._is_searching = False
        self._search_at = 0.0
        """No search for a relay begins before then."""
        self._returned_at = -math.inf
        """When a direct connection last replaced a detour that was needed."""
        self._stay_s = RETURN_PAUSE_S
        """Least duration of the last detour."""
        self._is_link_broken = False
        """A direct attempt has failed during this detour, and that is logged."""

    async def connected(self, *, searches: bool = True) -> Connection:
        if self.connection is not None:
            return self.connection
        self.start_connecting(searches=searches)
        with spending(Purpose.REMOTE):
            if self._connecting is not None and not self._is_unreachable:
                await self._connecting.wait()
            elif self._connecting is not None and not self.has_failed_lately:
                with trio.move_on_after(max(self._recheck_until - self._clock.now(), 0.0)):
                    await self._connecting.wait()
        connection: Connection | None = self.connection  # the event may also mean that connecting failed
        if connection is None:
            raise self._unreachable()
        return connection

    @property
    def has_failed_lately(self) -> bool:
        """Whether calls fail at once."""
        return self._is_unreachable and self._clock.now() >= self._recheck_until

    @property
    def why_refused(self) -> str | None:
        """Why one of the two nodes refuses the other; None if neither does."""
        return self._error if self.connection is None and self._refused is not None else None

    def _unreachable(self) -> NotSent:
        """Return the error of a call that cannot be sent."""
        message = f"node {self._node_id} cannot be reached: {self._error}"
        if isinstance(self._refused, Refused):
            return Refused(message, self._refused.detail)
        return NotSent(message) if self._refused is None else NotTrusted(message)

    def _note_failure(self, error: Exception) -> None:
        """Record why there is no connection."""
        self._error = (error.strerror if isinstance(error, OSError) else str(error)) or "it does not answer"
        if isinstance(error, UntrustedError):
            error = NotTrusted(self._error)
        self._refused = error if isinstance(error, Refused | NotTrusted) else None
        if self._refused is not None:
            self.log_refusal(self._error)
            self._peers.on_refusal(self._error)

    def log_refusal(self, message: str) -> None:
        """Log that the two nodes refuse each other, or that another node has the address, once for each reason."""
        if message == self.refusal or not self._peers.logs_refusals:
            return
        self.refusal = message
        if (other := node_instead(message)) is not None:
            log.info(
                "node %(other)d now has the former address of node %(wanted)d, which does no harm. "
                "If node %(wanted)d is gone for good and not yet decommissioned: dsdb node decommission %(wanted)d",
                {"other": other, "wanted": self._node_id},
            )
        else:
            known = f"node {self._node_id}" if self._node_id > 0 else "another node"
            REFUSALS.error('%s runs, but it and this node refuse each other: "%s"', known, message)

    def reset_connection(self) -> None:
        self._is_unreachable, self._retry_at, self._search_at = False, 0.0, 0.0
        for connection in self._connections:
            connection.close()

    async def open_bulk(self) -> tuple[Connection, NodeStream, FrameReader]:
        connection = await self.connected()
        try:
            with spending(Purpose.REMOTE):
                return connection, *await connection.open_bulk()
        except CONNECT_ERRORS as error:
            self._note_failure(error)
            raise self._unreachable() from error

    def sweep(self, now: float) -> None:
        for connection in self._connections:
            connection.sweep(now, is_replaced=connection is not self.connection)
        if self.connection is None:
            if self._is_wanted_back and now >= self._search_at:
                self.start_connecting()
        elif self.connection.route.via != DIRECT:
            self._start_direct()

    def start_connecting(self, *, searches: bool = True) -> None:
        self._start_direct()
        if searches and not self._is_searching and self._clock.now() >= self._search_at and self._peers.is_running:
            self._is_searching = True
            self._peers.tasks.start_job(self._nursery, "connections to nodes", self._run_detour)

    # ---- The direct route ----

    def _start_direct(self) -> None:
        if self._connecting is None and self._clock.now() >= self._retry_at:
            if not self._peers.is_running:
                self._error = STOPPING
                return
            if self._is_unreachable and self._refused is None and self._clock.now() - self._retry_at > FAILURE_AGE_MAX_S:
                self._error, self._recheck_until = "it does not answer", self._clock.now() + RECHECK_S
            self._connecting = trio.Event()
            self._peers.tasks.start_job(self._nursery, "connections to nodes", self._run_direct)

    async def _run_direct(self) -> None:
        """Connect, then read until the connection ends."""
        route = self._peers.dialer.new_route(self._node_id, DIRECT)
        try:
            stream, frames = await self._peers.dialer.open(route, tuple(self._ended))
        except CONNECT_ERRORS as error:
            self._note_direct_failure(error)
            return
        finally:
            # Also after a cancellation, so that waiting callers learn that there is no connection.
            assert self._connecting is not None
            self._connecting.set()
            self._connecting = None
        if self._is_link_broken:
            log.info("the link to node %d works again", self._node_id)
            self._is_link_broken, self._returned_at = False, self._clock.now()
        await self._use(route, stream, frames)

    def _note_direct_failure(self, error: Exception) -> None:
        self._note_failure(error)
        now = self._clock.now()
        if self.connection is None:
            self._is_unreachable = True
            self._is_wanted_back &= isinstance(error, trio.TooSlowError | OSError) and not isinstance(error, ConnectionRefusedError)
            self._retry_at = now + (RECONNECT_PAUSE_S if self._refused is None else REFUSED_PAUSE_S)
            return
        self._retry_at = max(self._retry_at, now + RETURN_PAUSE_S)
        if not self._is_link_broken:
            self._is_link_broken = True
            via = self.connection.route.via
            log.warning("the link to node %d is broken (%s); calls to it go through node %d", self._node_id, self._error, via)

    async def _use(self, route: Route, stream: NodeStream, frames: FrameReader) -> None:
        """Send new calls over a connection, and read from it until it ends."""
        self.connection = connection = Connection(route, stream, self._peers.dialer)
        self._connections.append(connection)
        self._is_unreachable, self._refused, self.refusal = False, None, ""
        try:
            self._peers.pair(self._node_id)
            await connection.run(frames)
        finally:
            self._connections.remove(connection)
            self._ended.append(route.number)
            if self.connection is connection:
                self.connection, self._error, self._refused = None, "the connection to it has just ended", None
                self.lost_at = self._clock.now()
                self._retry_at = self._search_at = self.lost_at + RECONNECT_PAUSE_S
                self._is_wanted_back = self._node_id in self._peers.members()
            await connection.end()

    # ---- Detours ----

    async def _run_detour(self) -> None:
        """Search for a relay, then read from the detour until it ends."""
        try:
            found = await self._search()
        finally:
            now = self._clock.now()
            self._is_searching = False
            self._search_at = now + min(max((now - self.lost_at) * SEARCH_PAUSE_PART, SEARCH_PAUSE_MIN_S), SEARCH_PAUSE_MAX_S)
        if found is None:
            return
        if self.connection is not None:
            await found[1].aclose()
            return
        self._stay_s = min(2 * self._stay_s, STAY_MAX_S) if now - self._returned_at < STEADY_S else RETURN_PAUSE_S
        self._retry_at = now + self._stay_s
        if self._connecting is not None:
            self._connecting.set()
            self._connecting = trio.Event()
        await self._use(*found)

    async def _search(self) -> tuple[Route, NodeStream, FrameReader] | None:
        """Ask some nodes whether they reach the peer, and connect through the first that does.  Return None if there is no need or way."""
        if self._connecting is not None:
            with trio.move_on_after(HEAD_START_S):
                await self._connecting.wait()
        found = None
        offers, relays = trio.open_memory_channel[NodeId](RELAYS_ASKED_MAX)
        async with trio.open_nursery() as nursery:
            with offers:
                for node_id in self._draw_relays() if self._needs_detour else ():
                    nursery.start_soon(self._ask_relay, node_id, offers.clone())
            async for via in relays:
                if not self._needs_detour or (found := await self._open_detour(via)) is not None:
                    break
            nursery.cancel_scope.cancel()
        return found

    @property
    def _needs_detour(self) -> bool:
        return self.connection is None and self._refused is None

    def _draw_relays(self) -> list[NodeId]:
        """Return nodes to ask: others in each search, and for each pair of nodes, so that relays share the load."""
        peers = self._peers
        members, own, detours = peers.members(), peers.hello.node_id, peers.detours()
        if self._node_id not in members:
            return []
        nodes = [node_id for node_id in members if node_id not in (own, self._node_id) and node_id not in detours]
        random.Random(f"{own} {self._node_id} {self._clock.now()}").shuffle(nodes)
        return sorted(nodes, key=lambda node_id: not peers.is_connected(node_id))[:RELAYS_ASKED_MAX]

    async def _ask_relay(self, node_id: NodeId, offers: trio.MemorySendChannel[NodeId]) -> None:
        with offers, suppress(RpcError), trio.move_on_after(CONNECT_TIMEOUT_S):
            connection = await self._peers.peer(node_id).connected(searches=False)
            if (await connection.begin_call(REACHES, RelayRequest(self._node_id), math.inf).wait()).is_reached:
                offers.send_nowait(node_id)

    async def _open_detour(self, via: NodeId) -> tuple[Route, NodeStream, FrameReader] | None:
        route = self._peers.dialer.new_route(self._node_id, via)
        try:
            return route, *await self._peers.dialer.open(route, tuple(self._ended))
        except (Refused, NotTrusted, UntrustedError) as error:
            self._note_failure(error)
        except CONNECT_ERRORS as error:
            log.info("node %d cannot be reached through node %d: %s", self._node_id, via, str(error) or "it does not answer")
        return None
