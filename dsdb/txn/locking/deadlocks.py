"""Finds deadlocks whose waits lie on several nodes (rule 30).  Every node at which something waits searches for itself.

    a wait has begun ─▶ pause ─▶ ask all nodes for their waits ─ a cycle? ─▶ ask again ─▶ keep what both answers have ─▶ interrupt victims

The pause is short while searches find deadlocks, and grows while they find none, so that a queue for a busy row costs few messages.
A node searches only if a waiter has had the same blocker for the whole pause, as each in a deadlock has.  In a queue that moves, none has.

Invariants:
- A victim was in a deadlock.  Nodes answer at different times, so one round may show a cycle that never existed; but waits that are in
  both answers all existed between the two rounds.
- The node of the wait that closes a cycle searches after that wait began, and again at intervals, in case a message was lost.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

import msgspec
import trio

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.ids import NodeId
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.sql.ports.transactions import PortError
from dsdb.store.concurrency.wait_graph import Party, WaitGraph, WaitState, pid_of, victims

PAUSE_MIN_S, PAUSE_MAX_S = 0.002, 0.04
"""Bounds of the pause before a search.  It doubles with each search that finds nothing."""
PAUSE_NODE_MIN_S = 0.0005
"""The least pause for each node, because a search costs two messages for each."""
PAUSE_NODE_S = 0.004
"""In a large cluster the pause may grow to so much for each node, which limits the messages of a node to 250 a second."""
PAUSE_SEARCHES = 10
"""Where nodes answer slowly, the pause may grow to the time of so many searches, up to REPEAT_S."""
REPEAT_S = 0.5
"""Interval of searches while waits last and none begins."""
ANSWER_S = 1.0
"""Time limit for a node's answer.  A longer one would not help, because a request waits for a lock only for two seconds at a time."""


class WaitsRequest(msgspec.Struct, frozen=True, array_like=True):
    """Asks a node for its waits."""

    numbers: tuple[int, ...] | None = None
    """Only these waits, up to date; None: all."""
    with_sessions: bool = False
    victims: tuple[WaitState, ...] = ()
    """Waits to interrupt first."""


class WaitsReply(msgspec.Struct, frozen=True, array_like=True):
    """The waits at a node."""

    waits: tuple[WaitState, ...]
    sessions: tuple[tuple[Party, Party], ...] = ()
    """The attempts that its sessions run, each with its session."""


WAITS: Method[WaitsRequest, WaitsReply] = Method(13, "waits", MethodKind.CALL, WaitsRequest, WaitsReply)


class DeadlockDetector:
    """One for each node.  nodes: returns the ids of all nodes; sessions: returns this node's running attempts, each with its session."""

    def __init__(
        self,
        graph: WaitGraph,
        node_id: NodeId,
        peers: Peers,
        *,
        nodes: Callable[[], Iterable[NodeId]],
        sessions: Callable[[], Iterable[tuple[Party, Party]]] = tuple,
    ) -> None:
        self._graph = graph
        self._node_id = node_id
        self._peers = peers
        self._nodes = nodes
        self._sessions = sessions
        self._has_new_waits: Pending[None] = Pending()
        graph.on_wait = lambda: self._has_new_waits.settle(None)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Search for deadlocks, until cancelled."""
        task_status.started()
        pause_s, deadlocks = PAUSE_MIN_S, 0
        while True:
            if not self._has_new_waits.is_settled:
                await (beats.wait_at_most(REPEAT_S, self._has_new_waits) if len(self._graph) else self._has_new_waits.wait())
            edges = self._graph.edges()
            await beats.sleep(max(pause_s, PAUSE_NODE_MIN_S * len(list(self._nodes()))))
            self._has_new_waits = Pending()
            if edges.isdisjoint(self._graph.edges()):
                if len(self._graph):
                    self._has_new_waits.settle(None)
            else:
                nodes, began = self._reachable_nodes(), trio.current_time()
                is_found = await self._search(nodes) or deadlocks != self._graph.deadlocks
                longest_s = max(PAUSE_MAX_S, PAUSE_NODE_S * len(nodes), min(PAUSE_SEARCHES * (trio.current_time() - began), REPEAT_S))
                pause_s = PAUSE_MIN_S if is_found else min(2 * pause_s, longest_s)
                deadlocks = self._graph.deadlocks

    def _reachable_nodes(self) -> list[NodeId]:
        others = [node_id for node_id in self._nodes() if node_id != self._node_id]
        for node_id in others:
            self._peers.connect_nowait(node_id)
        return [self._node_id, *[node_id for node_id in others if self._peers.is_connected(node_id)]]

    async def _search(self, nodes: list[NodeId]) -> bool:
        """Break the deadlocks among the waits of some nodes.  Return whether there seemed to be any."""
        first = await self._ask(dict.fromkeys(nodes, WaitsRequest()))
        with_sessions = any(pid_of(wait.waiter) is not None for reply in first.values() for wait in reply.waits)
        if with_sessions:
            first = await self._ask(dict.fromkeys(nodes, WaitsRequest(with_sessions=True)))
        if not _victims_by_node(first):
            return False
        numbers = {node_id: tuple([wait.number for wait in reply.waits]) for node_id, reply in first.items()}
        second = await self._ask({node_id: WaitsRequest(each, with_sessions) for node_id, each in numbers.items() if each or with_sessions})
        chosen = _victims_by_node({node_id: lasting(first[node_id], reply) for node_id, reply in second.items()})
        await self._ask({node_id: WaitsRequest((), victims=waits) for node_id, waits in chosen.items()})
        return True

    async def _ask(self, requests: Mapping[NodeId, WaitsRequest]) -> dict[NodeId, WaitsReply]:
        """Return the replies of the nodes that answer in time."""
        replies: dict[NodeId, WaitsReply] = {}

        async def ask(node_id: NodeId, request: WaitsRequest) -> None:
            with suppress(RpcError):
                if node_id == self._node_id:
                    replies[node_id] = await self.serve(request)
                else:
                    replies[node_id] = await self._peers.call(node_id, WAITS, request, timeout_s=ANSWER_S)

        with trio.move_on_after(ANSWER_S):
            async with trio.open_nursery() as nursery:
                for node_id, request in requests.items():
                    nursery.start_soon(ask, node_id, request)
        return dict(sorted(replies.items()))

    def try_serve(self, request: WaitsRequest) -> WaitsReply | None:
        """Answer a request, unless some of its waits must be brought up to date first."""
        return None if request.numbers and self._graph.refreshes(request.numbers) else self._answer(request)

    async def serve(self, request: WaitsRequest) -> WaitsReply:
        """Answer a request.  If waits cannot be brought up to date, the reply has none."""
        try:
            for refresh in self._graph.refreshes(request.numbers or ()):
                await refresh()
        except PortError:
            return WaitsReply(())
        return self._answer(request)

    def _answer(self, request: WaitsRequest) -> WaitsReply:
        for victim in request.victims:
            self._graph.interrupt(victim)
        return WaitsReply(tuple(self._graph.states(request.numbers)), tuple(self._sessions()) if request.with_sessions else ())


def lasting(first: WaitsReply, second: WaitsReply) -> WaitsReply:
    """Return the waits, blockers and sessions that two replies of a node have in common."""
    before = {(wait.number, wait.waiter, wait.is_soft): set(wait.blockers) for wait in first.waits}
    waits = [
        msgspec.structs.replace(wait, blockers=tuple([party for party in wait.blockers if party in blockers]))
        for wait in second.waits
        if (blockers := before.get((wait.number, wait.waiter, wait.is_soft))) is not None
    ]
    return WaitsReply(tuple(waits), tuple(sorted(set(first.sessions) & set(second.sessions))))


def _victims_by_node(replies: Mapping[NodeId, WaitsReply]) -> dict[NodeId, tuple[WaitState, ...]]:
    sessions = {attempt: session for reply in replies.values() for attempt, session in reply.sessions}
    chosen = {id(wait) for wait in victims([wait for reply in replies.values() for wait in reply.waits], sessions)}
    found = {node_id: tuple([wait for wait in reply.waits if id(wait) in chosen]) for node_id, reply in replies.items()}
    return {node_id: waits for node_id, waits in found.items() if waits}
