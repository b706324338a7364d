"""Finds out whose locks the waits at this node wait for, and tells the waiting statements (`dsdb.timeline`).

    a wait has lasted LOOK_S ─▶ its first blocker ─▶ ask that one's gateway for the session ─▶ the statement, here or at its own gateway

This happens during the wait, because afterwards the holder's transaction is gone.

Invariants:
- A wait that ends within LOOK_S costs no message.  A round sends one to each node that has blockers, for WAITS_MAX waits at most.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import NoReturn

import trio

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.ids import AttemptId, NodeId, node_of_attempt
from dsdb.sql.ports.cluster import PIDS_OF_NODE, SessionInfo
from dsdb.store.concurrency.wait_graph import Party, WaitGraph, pid_of
from dsdb.timeline import Blocker

LOOK_S = 0.025
"""Time between two rounds.  Two of them pass before a statement counts as slow."""
AGAIN_S = 0.25
"""Time after which a wait may have another blocker."""
WAITS_MAX = 32
"""Waits of one round, because finding the blockers of one takes time in proportion to its queue."""
STATEMENT_CHARS_MAX = 500

FindSessions = Callable[[NodeId, Collection[Party]], Awaitable[Mapping[Party, SessionInfo]]]
"""Asks a node for the sessions of some parties."""


async def name_blockers(graph: WaitGraph, find_sessions: FindSessions) -> NoReturn:
    """Name the blockers of lasting waits, until cancelled."""
    due: dict[int, float] = {}
    while True:
        if not graph.watches:
            graph.has_watch = Pending()
            await graph.has_watch.wait()
        due = {number: due.get(number, 0.0) for number in graph.watches}
        await beats.sleep(LOOK_S)
        now = trio.current_time()
        numbers = sorted([number for number in graph.watches if due.get(number, now) < now], key=due.__getitem__)[:WAITS_MAX]
        due |= dict.fromkeys(numbers, now + AGAIN_S)
        by_node: dict[NodeId, list[tuple[int, str, Party]]] = {}
        for wait in graph.states(numbers):
            for party in wait.blockers[:1]:
                by_node.setdefault(_node_of(party), []).append((wait.number, wait.event, party))
        if by_node:
            async with trio.open_nursery() as nursery:
                for node_id, waits in by_node.items():
                    nursery.start_soon(_name_at, node_id, waits, graph, find_sessions)


async def _name_at(node_id: NodeId, waits: list[tuple[int, str, Party]], graph: WaitGraph, find_sessions: FindSessions) -> None:
    sessions = await find_sessions(node_id, dict.fromkeys([party for _, _, party in waits]))
    for number, event, party in waits:
        if (watch := graph.watches.get(number)) is None:
            continue
        if (info := sessions.get(party)) is None:
            watch.blame(Blocker(event, node_id, pid_of(party)))
        else:
            watch.blame(Blocker(event, node_id, info.pid, info.user, info.application, info.statement[:STATEMENT_CHARS_MAX]))


def _node_of(party: Party) -> NodeId:
    pid = pid_of(party)
    return node_of_attempt(AttemptId(party)) if pid is None else NodeId(pid // PIDS_OF_NODE)
