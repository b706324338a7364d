"""Lists nodes, and drains, decommissions or recommissions them.  Any node accepts these requests and forwards them to the coordinator.

    any node ── NODES, SET_NODE_STATE ─▶ the coordinator's node ─▶ state in the system range ─▶ the node itself, with its next report

Invariants:
- A request is forwarded at most once, to the node that probably coordinates.
- An impossible state raises InvalidRequest with a sentence.  Without a coordinator the error is Unavailable, and the caller may retry.
"""

from collections.abc import Callable

import msgspec
import trio

from dsdb.coordinator import Coordinator
from dsdb.coordinator.status import NodeStatus
from dsdb.coordinator.view import NodeState
from dsdb.env import Address, Clock, Network
from dsdb.kv.errors import KvError, KvErrorDetail, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.rpc.server import Hello
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError

TRIES_S = 8.0
"""How long `administer` retries."""
PAUSE_S = 0.2
"""Pause between two tries."""
CALL_S = 4.0
"""Time limit for the coordinator's answer."""


class NodesRequest(msgspec.Struct, frozen=True, array_like=True):
    """List all nodes.  is_forwarded: another node has forwarded the request, so do not forward it again."""

    is_forwarded: bool = False


class SetNodeStateRequest(msgspec.Struct, frozen=True, array_like=True):
    """Set the desired state of a node.  The reply comes when the state is written, long before replicas and leases have moved."""

    node_id: NodeId
    state: NodeState
    is_forwarded: bool = False


class NodesReply(msgspec.Struct, frozen=True, array_like=True):
    """All nodes, by id."""

    nodes: tuple[NodeStatus, ...]


NODES: Method[NodesRequest, NodesReply] = Method(
    45, "nodes", MethodKind.CALL, NodesRequest, NodesReply, error_type=KvErrorDetail, error_exception=KvError
)
SET_NODE_STATE: Method[SetNodeStateRequest, NodesReply] = Method(
    46, "set node state", MethodKind.CALL, SetNodeStateRequest, NodesReply, error_type=KvErrorDetail, error_exception=KvError
)


class Administration:
    """Answers requests about nodes, or forwards them to the coordinator.  One for each node."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        coordinator: Coordinator,
        peers: Peers,
        coordinating_node: Callable[[], NodeId | None],
        on_state: Callable[[NodeState], None],
    ) -> None:
        self._node_id = node_id
        self._coordinator = coordinator
        self._peers = peers
        self._coordinating_node = coordinating_node
        self._on_state = on_state
        self.state = NodeState.ACTIVE
        """The desired state of this node, from the coordinator's last report request."""

    def set_own_state(self, state: NodeState) -> None:
        """Record the desired state of this node, and apply it if it has changed."""
        if state is not self.state:
            self.state = state
            self._on_state(state)

    async def nodes(self) -> list[NodeStatus]:
        """Describe all nodes.  Raises KvError, RpcError."""
        return list((await self.serve_nodes(NodesRequest())).nodes)

    async def serve_nodes(self, request: NodesRequest) -> NodesReply:
        """Describe all nodes.  Raises KvError, RpcError."""
        if request.is_forwarded or self._coordinates:
            return NodesReply(tuple(await self._coordinator.status()))
        return await self._peers.call(self._other(), NODES, NodesRequest(is_forwarded=True), timeout_s=CALL_S)

    async def serve_set_node_state(self, request: SetNodeStateRequest) -> NodesReply:
        """Set the desired state of a node.  Raises KvError."""
        if request.is_forwarded or self._coordinates:
            try:
                return NodesReply(tuple(await self._coordinator.set_node_state(request.node_id, request.state)))
            except (PortError, SqlError) as error:
                raise KvError(Unavailable(str(error))) from error
        forwarded = SetNodeStateRequest(request.node_id, request.state, is_forwarded=True)
        try:
            return await self._peers.call(self._other(), SET_NODE_STATE, forwarded, timeout_s=CALL_S)
        except RpcError as error:
            raise KvError(Unavailable(str(error))) from error

    @property
    def _coordinates(self) -> bool:
        return self._coordinating_node() == self._node_id

    def _other(self) -> NodeId:
        node_id = self._coordinating_node()
        if node_id is None or node_id == self._node_id:
            raise KvError(Unavailable("no node is known to coordinate the cluster now"))
        return node_id


async def administer(
    network: Network, clock: Clock, address: Address, request: NodesRequest | SetNodeStateRequest, *, timeout_s: float = TRIES_S
) -> NodesReply:
    """Send a request from a command to the node at an address.  Retries while the cluster has no coordinator.

    Raises KvError with a sentence, RpcError.
    """
    peers = Peers(network, clock, address_of=lambda _: address)
    peers.hello = Hello("", NodeId(0))
    async with trio.open_nursery() as nursery:
        await nursery.start(peers.run)
        answer = await _call_with_retries(peers, clock, request, clock.now() + timeout_s, timeout_s)
        nursery.cancel_scope.cancel()
    if isinstance(answer, NodesReply):
        return answer
    raise answer


async def _call_with_retries(
    peers: Peers, clock: Clock, request: NodesRequest | SetNodeStateRequest, end: float, timeout_s: float
) -> NodesReply | KvError | RpcError:
    """Retry until an answer, a refusal or the end of the time.  Returns errors, because a nursery would wrap them in a group."""
    while True:
        try:
            if isinstance(request, NodesRequest):
                return await peers.call(NodeId(0), NODES, request, timeout_s=timeout_s)
            return await peers.call(NodeId(0), SET_NODE_STATE, request, timeout_s=timeout_s)
        except KvError as error:
            if not isinstance(error.detail, Unavailable) or clock.now() > end:
                return error
        except RpcError as error:
            if clock.now() > end:
                return error
        await trio.sleep(PAUSE_S)
