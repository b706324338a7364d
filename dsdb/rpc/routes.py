"""Opens connections to a node: directly, or on a detour through a third node that reaches it.

    direct   A ───────────────────────────────────────────────▶ B
    detour   A ── REACHES(B)? ──▶ C, D, …    a few nodes, over their control connections
             A ── TUNNEL(B) ────▶ C ── copies bytes both ways ──▶ B

Invariants:
- A connection is returned only once the intended node has answered on it.  An answer from another node at that address is no sign of life
  of the intended one.
- A tunnel carries the same bytes as a direct connection, TLS included.  So both ends check each other's certificates, the relay reads
  nothing, and the far end may run any version.
- A detour has one relay, which connects directly and only to a node of its directory.  So bytes never go round in a circle.

Not here: which route a node uses, and when it changes (`peer`); the relay's copying (`server`).
"""

import itertools
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import msgspec
import trio

from dsdb.env import Address, Clock, Network, NodeStream, TlsNetwork
from dsdb.kv.ids import NodeId
from dsdb.rpc.errors import FrameError, NotSent, Refused
from dsdb.rpc.frames import RPC_MAGIC, Frame, FrameKind, FrameReader, encode_frame
from dsdb.rpc.method import Method, MethodKind
from dsdb.rpc.server import ErrorReply, Hello, too_old
from dsdb.storage import formats

CONNECT_TIMEOUT_S = 1.0
"""Time after which a peer that does not answer counts as unreachable."""
GREETING_TIMEOUT_S = 2.0
"""Additional time for the greeting.  The peer's kernel accepts a connection at once, but its event loop must answer."""
DIRECT = NodeId(0)
"""The relay of a route that has none."""
CONNECT_ERRORS = (OSError, trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError, NotSent, FrameError, msgspec.DecodeError)
"""Errors that can occur before a connection is ready."""

_DECODE_ERROR = msgspec.msgpack.Decoder(ErrorReply).decode
_ENCODE = msgspec.msgpack.Encoder().encode


class RelayRequest(msgspec.Struct, frozen=True, array_like=True):
    """Names the node that the caller cannot reach."""

    node_id: NodeId


class ReachesReply(msgspec.Struct, frozen=True, array_like=True):
    """Whether the node that answers has a direct connection to it."""

    is_reached: bool


REACHES: Method[RelayRequest, ReachesReply] = Method(110, "reaches", MethodKind.CALL, RelayRequest, ReachesReply)
TUNNEL: Method[RelayRequest, None] = Method(111, "tunnel", MethodKind.TUNNEL, RelayRequest, None)


class Route(msgspec.Struct, frozen=True):
    """The way of one control connection and its bulk connections to a node.  number: no other route of this node has it."""

    node_id: NodeId
    via: NodeId = DIRECT
    number: int = 0


class Dialer:
    """Opens the connections of this node.  hello: returns who it is; cluster_format: the format that others must know."""

    def __init__(
        self,
        network: Network,
        clock: Clock,
        address_of: Callable[[NodeId], Address | None],
        hello: Callable[[], Hello],
        cluster_format: Callable[[], int],
    ) -> None:
        self._network = network
        self._address_of = address_of
        self._hello = hello
        self._cluster_format = cluster_format
        # Other nodes may still know the numbers from before a restart.
        self._numbers = itertools.count(clock.wall_ms() * 1000 + 1)

    def new_route(self, node_id: NodeId, via: NodeId) -> Route:
        """Return a route with a number of its own."""
        return Route(node_id, via, next(self._numbers))

    def resolve(self, node_id: NodeId) -> Address:
        """Return the address of a node.  Raises NotSent if it is unknown."""
        address = self._address_of(node_id)
        if address is None:
            raise NotSent(f"the address of node {node_id} is not known")
        return address

    async def open(self, route: Route, ended: tuple[int, ...] = ()) -> tuple[NodeStream, FrameReader]:
        """Connect, and wait until the intended node has answered.  ended: see `Hello`.  Raises CONNECT_ERRORS."""
        stream = await (self._connect(route) if route.via == DIRECT else self._connect_by_relay(route))
        # Ids that are not positive stand for addresses, such as those of --join, where any node may answer.
        wanted = max(route.node_id, NodeId(0))
        own = self._hello()
        hello = Hello(own.cluster_id, own.node_id, wanted, formats.CLUSTER, route.via, route.number, ended)
        greeting = RPC_MAGIC + encode_frame(FrameKind.HELLO, 0, 0, _ENCODE(hello)) + encode_frame(FrameKind.PING, 0, 0, b"")
        frames = FrameReader()
        async with _closed_on_failure(stream):
            with trio.fail_after(GREETING_TIMEOUT_S):
                answer = await _exchange(stream, frames, greeting)
            if answer.kind == FrameKind.ERROR:
                reason = _DECODE_ERROR(answer.payload).message
                raise Refused(reason, reason)
            if answer.kind != FrameKind.PONG:
                raise FrameError(f"it answers a greeting with a frame of kind {answer.kind}")
            if (answer.payload[0] if answer.payload else formats.CLUSTER_OF_SILENT_NODES) < (needed := self._cluster_format()):
                reason = too_old(route.node_id, needed)
                raise Refused(reason, reason)
        return stream, frames

    async def open_far_end(self, node_id: NodeId) -> NodeStream:
        """Connect to a node for another one, which does the handshake and the greeting itself.  Raises CONNECT_ERRORS."""
        network = self._network.tcp if isinstance(self._network, TlsNetwork) else self._network
        with trio.fail_after(CONNECT_TIMEOUT_S):
            return await network.connect(self.resolve(node_id))

    async def _connect(self, route: Route) -> NodeStream:
        with trio.fail_after(CONNECT_TIMEOUT_S + (GREETING_TIMEOUT_S if isinstance(self._network, TlsNetwork) else 0.0)):
            return await self._network.connect(self.resolve(route.node_id))

    async def _connect_by_relay(self, route: Route) -> NodeStream:
        address = self.resolve(route.node_id)
        try:
            stream, frames = await self.open(Route(route.via))
        except CONNECT_ERRORS as error:
            # A refusal by the relay must not pass for one by the far end.
            raise NotSent(f"node {route.via}, which relays to it, cannot be reached") from error
        request = encode_frame(FrameKind.REQUEST, TUNNEL.number, 1, TUNNEL.encode(RelayRequest(route.node_id)))
        async with _closed_on_failure(stream):
            with trio.fail_after(CONNECT_TIMEOUT_S + GREETING_TIMEOUT_S):
                if (await _exchange(stream, frames, request)).kind != FrameKind.REPLY:
                    raise NotSent(f"node {route.via} cannot relay to it")
                return await self._network.secure(stream, address) if isinstance(self._network, TlsNetwork) else stream


async def _exchange(stream: NodeStream, frames: FrameReader, data: bytes) -> Frame:
    """Send bytes, and return the one frame that answers them."""
    await stream.send_all(data)
    while received := await stream.receive_some():
        for frame in frames.feed(received):
            return frame
    raise trio.BrokenResourceError("it closed the connection")


@asynccontextmanager
async def _closed_on_failure(stream: NodeStream) -> AsyncIterator[None]:
    try:
        yield
    except BaseException:
        with trio.CancelScope(shield=True):
            await stream.aclose()
        raise
