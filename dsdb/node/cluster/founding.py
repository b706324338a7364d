"""How nodes that all have the same command (--wait-for-init) become one cluster.

    empty store ─▶ ask the nodes of --join to admit this one, without a time limit ──────────────────▶ join
    `dsdb init` ─▶ any waiting node ─▶ the first node of --join ─▶ do all nodes of --join wait? ─ yes ─▶ found

Invariants:
- Only the node that advertises the first address of --join founds, once.  So concurrent calls meet in one process.
- It founds only if every node of --join answers, waits, advertises the listed address, and has the same list.  A silent node may belong
  to a cluster, as when the first node has lost its disk; a node with another list may follow another founder.
- A waiting node writes nothing, so it may be killed at any time.
"""

import enum
import logging
import math
from collections.abc import Callable
from functools import partial
from typing import NoReturn

import msgspec
import trio

from dsdb.env import Address, Clock, Network, NodeListener, NodeStream
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.large_imports import deferrable_imports
from dsdb.node.cluster.joining import JOIN, JoinReply, JoinRequest, ask_to_join
from dsdb.node.connections import ConnectionDispatcher, refuse_client
from dsdb.node.node_config import StartError
from dsdb.rpc import Method, MethodKind, NotTrusted, Peers, Refused, Registry, RpcError, RpcServer
from dsdb.rpc.errors import UnknownMethod
from dsdb.rpc.server import Hello
from dsdb.session.log_ins import Client
from dsdb.sql.errors import CannotConnectNowError

with deferrable_imports():
    from dsdb.tls.credentials import NodeCredentials

log = logging.getLogger("dsdb.node")

WAITS = "the node waits for `dsdb init`, or for a node of --join that belongs to a cluster"
CALL_S = 10.0
"""Time limit of a call.  A node that does not run fails it much sooner."""
LAST_REPLIES_S = 1.0
"""How long a node that has stopped waiting lets its connections finish."""


class InitState(enum.Enum):
    """The answers to INIT."""

    WAITING = "waiting"
    FOUNDED = "founded"
    """This call has founded the cluster."""
    MEMBER = "member"
    """There is a cluster already."""
    NOT_YET = "not yet"
    """A node does not answer, or is starting.  A later call may succeed."""
    REFUSED = "refused"
    """The options or certificates of the nodes do not fit together."""


class InitRequest(msgspec.Struct, frozen=True, array_like=True):
    """Found a cluster; or, with is_question, only tell whether the node waits."""

    is_question: bool = False


class InitReply(msgspec.Struct, frozen=True, array_like=True):
    """reason: of NOT_YET and REFUSED.  advertised, join: the options of a node that is WAITING."""

    state: InitState
    reason: str = ""
    advertised: str = ""
    join: tuple[str, ...] = ()


INIT: Method[InitRequest, InitReply] = Method(95, "init", MethodKind.CALL, InitRequest, InitReply)


async def serve_init_as_member(_: InitRequest) -> InitReply:
    """Answer for a node that belongs to a cluster."""
    return InitReply(InitState.MEMBER)


def peers_of_stranger(network: Network, clock: Clock, address: Address) -> Peers:
    """Return connections to whichever node listens at an address, for a caller that belongs to no cluster and reports refusals itself."""
    peers = Peers(network, clock, address_of=lambda _: address)
    peers.logs_refusals = False
    return peers


async def call_init(peers_of: Callable[[Address], Peers], address: Address, request: InitRequest) -> InitReply:
    """Call INIT at an address.  A failure is a reply too."""
    peers = peers_of(address)
    async with trio.open_nursery() as nursery:
        await nursery.start(peers.run)
        try:
            reply = await peers.call(NodeId(0), INIT, request, timeout_s=CALL_S)
        except UnknownMethod:
            reply = InitReply(InitState.MEMBER)  # nodes of older versions answer only as members
        except RpcError as error:
            state = InitState.REFUSED if isinstance(error, NotTrusted | Refused) else InitState.NOT_YET
            reply = InitReply(state, f"{address}: {str(error).removeprefix('node 0 cannot be reached: ')}")
        nursery.cancel_scope.cancel()
    return reply


class WaitingNode:
    """A node with an empty store, until it has joined a cluster or may found one."""

    def __init__(
        self, advertised: Address, join: tuple[Address, ...], network: Network, clock: Clock, credentials: NodeCredentials | None
    ) -> None:
        self._advertised = advertised
        self._join = join
        self._network = network
        self._peers_of = partial(peers_of_stranger, network, clock)
        registry = Registry()
        registry.serve_calls(INIT, self._serve_init)
        registry.serve_calls(JOIN, self._serve_join)
        self._dispatcher = ConnectionDispatcher(_BootstrapServer(registry), _refuse_session, credentials)
        self._decided = trio.Event()
        self._outcome: JoinReply | StartError | None = None
        """Once decided: the ids of this node, why it cannot join, or None if it founds."""

    async def wait(self, listener: NodeListener) -> JoinReply | None:
        """Return the ids that a cluster has given this node, or None if it is to found one.  Raises StartError."""
        log.info("%s", WAITS)
        async with trio.open_nursery() as connections:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._dispatcher.accept, listener, connections)
                nursery.start_soon(self._keep_asking_to_join)
                await self._decided.wait()
                nursery.cancel_scope.cancel()
            connections.cancel_scope.deadline = trio.current_time() + LAST_REPLIES_S
        if isinstance(self._outcome, StartError):
            raise self._outcome
        return self._outcome

    def _decide(self, outcome: JoinReply | StartError | None) -> None:
        if not self._decided.is_set():
            self._outcome = outcome
            self._decided.set()

    async def _keep_asking_to_join(self) -> None:
        if others := tuple(address for address in self._join if address != self._advertised):
            try:
                self._decide(await ask_to_join(self._network, self._peers_of, others, math.inf))
            except StartError as error:
                self._decide(error)

    async def _serve_join(self, _: JoinRequest) -> NoReturn:
        raise KvError(Unavailable(WAITS))

    async def _serve_init(self, request: InitRequest) -> InitReply:
        starting = InitReply(InitState.NOT_YET, f"{self._advertised} is starting")
        if self._decided.is_set():
            return starting
        if request.is_question:
            return InitReply(InitState.WAITING, advertised=str(self._advertised), join=tuple(map(str, self._join)))
        # A node that forwards the call checks too: with other lists, the call could go round in a circle.
        if (obstacle := await self._find_obstacle()) is not None:
            return obstacle
        if self._advertised != self._join[0]:
            return await call_init(self._peers_of, self._join[0], request)
        if self._decided.is_set():
            return starting  # another call has come first
        self._decide(None)
        return InitReply(InitState.FOUNDED)

    async def _find_obstacle(self) -> InitReply | None:
        """Ask all nodes of --join, this one too.  Return why no cluster may be founded now, or None."""
        replies: dict[Address, InitReply] = {}

        async def ask(address: Address) -> None:
            replies[address] = self._judged(address, await call_init(self._peers_of, address, InitRequest(is_question=True)))

        async with trio.open_nursery() as nursery:
            for address in self._join:
                nursery.start_soon(ask, address)
        for state in (InitState.MEMBER, InitState.REFUSED, InitState.NOT_YET):
            if found := [replies[address].reason for address in self._join if replies[address].state is state]:
                return InitReply(state, "; ".join(filter(None, found)))
        return None

    def _judged(self, address: Address, reply: InitReply) -> InitReply:
        """Turn the reply of a waiting node into a refusal if its options do not fit those of this node."""
        own = tuple(map(str, self._join))
        if reply.state is InitState.WAITING and reply.advertised != str(address):
            return InitReply(InitState.REFUSED, f"--join names {address}, but that node's --advertise is {reply.advertised}")
        if reply.state is InitState.WAITING and reply.join != own:
            lists = f"{address} has --join {','.join(reply.join)}, and {self._advertised} has --join {','.join(own)}"
            return InitReply(InitState.REFUSED, f"{lists}: all nodes need the same list, in the same order")
        return reply


class _BootstrapServer(RpcServer):
    """Serves only callers that belong to no cluster."""

    def refusal_of(self, hello: Hello) -> None:
        """Accept a stranger.  Hang up on a member, which must take the node that had this address before for down."""
        if hello.cluster_id:
            raise trio.BrokenResourceError(WAITS)


async def _refuse_session(stream: NodeStream, first_bytes: bytes, *, client: Client) -> None:
    """Refuse a client with 57P03."""
    await refuse_client(stream, CannotConnectNowError(WAITS), first_bytes)
