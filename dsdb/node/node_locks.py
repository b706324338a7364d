"""Connects advisory locks and table locks to the node: to its sessions, its peers, its graph of waits and its background jobs."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial

import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs import AbandonedLocks, IdleWatches
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.node.cluster.node_directory import Directory
from dsdb.oracle import OracleClient
from dsdb.rpc import Method, MethodKind, NotSent, Peers, RpcError
from dsdb.sql.ddl.core.lock_holders import session_locks
from dsdb.sql.locks.keeper import Blocking
from dsdb.sql.locks.lock_rows import SessionLock, Target
from dsdb.sql.locks.session_locks import SessionLocks
from dsdb.sql.session.context.execution import StatementServices
from dsdb.storage.timestamp import Timestamp
from dsdb.store import Store
from dsdb.store.concurrency.wait_graph import Blockers, session_party

LOCKS_GRANTED: Method[Sequence[Target], None] = Method(70, "locks granted", MethodKind.ONEWAY, tuple[Target, ...], None)
"""Tells a node the queues in which its claims were granted."""
SESSION_LOCKS: Method[Sequence[int] | None, Sequence[SessionLock]] = Method(
    71, "session locks", MethodKind.CALL, tuple[int, ...] | None, tuple[SessionLock, ...]
)
"""Asks a node for `lock_holders.session_locks`."""
BUSY_TABLES: Method[Timestamp, Sequence[int]] = Method(72, "busy tables", MethodKind.CALL, Timestamp, tuple[int, ...])
"""Asks a node for `RecentCommits.busy_tables`."""
ANSWER_S = 2.0
"""Time limit for their answers."""


async def serve_session_locks(services: StatementServices, table_ids: Sequence[int] | None) -> Sequence[SessionLock]:
    """Return the table locks of this node's sessions."""
    return session_locks(services, table_ids)


async def serve_busy_tables(services: StatementServices, now: Timestamp) -> Sequence[int]:
    """Return the ids of the tables that this node's sessions often write."""
    return services.commits.busy_tables(now)


class NodeLocks:
    """Runs the keeper and the jobs of locks.  Implements `dsdb.sql.locks.keeper.LockSignals`."""

    def __init__(
        self,
        services: StatementServices,
        peers: Peers,
        directory: Directory,
        store: Store,
        oracle: OracleClient,
        sessions: Callable[[], Iterable[SessionLocks]],
        clock: Clock,
        tasks: BackgroundTasks,
    ) -> None:
        self._services = services
        self._peers = peers
        self._directory = directory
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

    def is_alone(self) -> bool:
        """Say whether this node knows no other.  The first one to join must ask this node, and the directory forgets none."""
        return len(self._directory.entries()) == 1

    def wake(self, node_id: int, targets: Sequence[Target]) -> None:
        """Send a node the targets of its granted claims, if there is a connection."""
        with suppress(NotSent):
            self._peers.send(NodeId(node_id), LOCKS_GRANTED, targets)

    async def session_locks(self, table_ids: Sequence[int] | None) -> list[SessionLock]:
        """Ask this node, and all that it is connected to."""
        of_others = await self._ask_others(SESSION_LOCKS, table_ids)
        return [*session_locks(self._services, table_ids), *of_others]

    async def busy_tables(self) -> set[int]:
        """Ask the same nodes."""
        now = self._oracle.latest
        return {*self._services.commits.busy_tables(now), *await self._ask_others(BUSY_TABLES, now)}

    async def _ask_others[RequestT, ItemT](self, method: Method[RequestT, Sequence[ItemT]], request: RequestT) -> list[ItemT]:
        others = [entry.node_id for entry in self._directory.entries() if entry.node_id != self._services.catalogs.node_id]
        answers: dict[NodeId, Sequence[ItemT]] = {}

        async def ask(node_id: NodeId) -> None:
            with suppress(RpcError):
                answers[node_id] = await self._peers.call(node_id, method, request, timeout_s=ANSWER_S)

        async with trio.open_nursery() as nursery:
            for node_id in filter(self._peers.is_connected, others):
                nursery.start_soon(ask, node_id)
        return [each for node_id in sorted(answers) for each in answers[node_id]]

    def waiting(
        self, pid: int, event: str, look: Callable[[], Blocking], interrupt: Callable[[], None], refresh: Callable[[], Awaitable[None]]
    ) -> AbstractContextManager[None]:
        """Keep a wait in the graph.  It is as young as any, so the wait that closes a cycle is usually its victim."""

        def blockers() -> Blockers:
            pids, is_soft = look()
            return Blockers(tuple(map(session_party, pids)), is_soft)

        return self._graph.waiting(session_party(pid), self._oracle.latest, event, blockers, interrupt, refresh)
