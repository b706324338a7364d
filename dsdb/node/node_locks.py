"""Connects advisory locks and table locks to the node: to its sessions, its peers, its graph of waits and its background jobs."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial

import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs import AbandonedLocks, IdleWatches
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.oracle import OracleClient
from dsdb.rpc import Method, MethodKind, NotSent, Peers
from dsdb.sql.execute.locks.lock_rows import Target, TargetKind
from dsdb.sql.execute.locks.own_claims import OwnClaim
from dsdb.sql.execute.locks.session_locks import SessionLocks
from dsdb.sql.execute.services import Services
from dsdb.store import Store
from dsdb.store.concurrency.wait_graph import Blockers, session_party

LOCKS_GRANTED: Method[Sequence[Target], None] = Method(70, "locks granted", MethodKind.ONEWAY, tuple[Target, ...], None)
"""Tells a node the queues in which its claims were granted."""


class NodeLocks:
    """Runs the keeper and the jobs of locks.  Implements `dsdb.sql.execute.locks.keeper.LockSignals`."""

    def __init__(
        self,
        services: Services,
        peers: Peers,
        store: Store,
        oracle: OracleClient,
        sessions: Callable[[], Iterable[SessionLocks]],
        clock: Clock,
        tasks: BackgroundTasks,
    ) -> None:
        self._peers = peers
        self._graph = store.waits
        self._oracle = oracle
        self._keeper = services.locks
        leads = partial(store.holds_lease, SYSTEM_RANGE)
        self._jobs = (AbandonedLocks(services, clock, leads, tasks).run, IdleWatches(services, clock, leads, tasks).run)
        services.locks.signals, services.watches.sessions = self, sessions

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep this node's locks, and clean up after those of others, until cancelled."""
        async with trio.open_nursery() as nursery:
            for run in (self._keeper.run, *self._jobs):
                nursery.start_soon(run)
            task_status.started()

    def wake(self, node_id: int, targets: Sequence[Target]) -> None:
        """Send a node the targets of its granted claims, if there is a connection."""
        with suppress(NotSent):
            self._peers.send(NodeId(node_id), LOCKS_GRANTED, targets)

    def waiting(
        self, claim: OwnClaim, interrupt: Callable[[], None], refresh: Callable[[], Awaitable[None]]
    ) -> AbstractContextManager[None]:
        """Keep a wait in the graph.  It is as young as any, so the wait that closes a cycle is usually its victim."""

        def look() -> Blockers:
            return Blockers(tuple(map(session_party, claim.blockers)), claim.only_queues)

        event = "relation" if claim.lock.target.kind is TargetKind.TABLE else "advisory"
        return self._graph.waiting(session_party(claim.holder.pid), self._oracle.latest, event, look, interrupt, refresh)
