"""Collects sessions, open transactions, row locks, load and failed tasks from all nodes, for the tables of schema `system`.

    system.locks ─▶ _gather ─┬─ rows of this node ─────────────────────────▶ rows
                             └─ ACTIVITY to all other nodes in parallel ───▶ rows, or a sentence for each node that is missing

Invariants:
- A query takes at most 2 × ANSWER_S, also if nodes are unreachable.  Its rows need no range, timestamp or lease.  Only if nodes do not
  answer, it reads from the system range which of them were decommissioned.
- A node returns only its own rows, and at most `ROWS_MAX` of each kind, except for the counts of tables.
"""

import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping

import msgspec
import trio

from dsdb.audit.log import AuditLog
from dsdb.coordinator.view import NodeState
from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks, TaskReport
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, node_of_attempt
from dsdb.node.cluster.node_directory import Directory
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.session.server import SessionServer
from dsdb.sql.ports.cluster import (
    PIDS_OF_NODE,
    ActivityInfo,
    AuditEvent,
    LoadSample,
    LockInfo,
    OpenTransactionInfo,
    SessionInfo,
    SlowStatementInfo,
    StatementInfo,
    WaitInfo,
    WriterInfo,
    process_id,
)
from dsdb.sql.ports.counters import Counters, CountsRequest, NodeCounts
from dsdb.sql.ports.transaction_ids import TransactionIds
from dsdb.sql.ports.transactions import LockStrength, RangeUnavailableError
from dsdb.sql.session.state.conflicts import RecentCommits
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.store import Store
from dsdb.store.concurrency.wait_graph import Party, pid_of, session_party

WRITER_S = 0.1
"""Time limit for finding the other transaction of a conflict, which delays a client's 40001."""
WRITER_SEARCHES_MAX = 4
"""Such searches at a time.  With more conflicts, the others do without."""
BLOCKER_S = 0.25
"""Time limit for finding the holder of a lock."""
ANSWER_S = 1.0
"""Time limit for a node's answer."""
SILENT_READER_S = 30.0
"""How long garbage collection waits for a node that has lost its connections."""
ROWS_MAX = 10_000
"""Rows of one kind in an answer, which are some megabytes."""


class ActivityRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Selects the kinds of rows to return.  count_of: a user whose sessions to count; writer_of: a commit timestamp and a table id.

    open_at: a timestamp and its age in seconds.
    """

    transactions: bool = False
    locks: bool = False
    tasks: bool = False
    sessions: bool = False
    slow_statements: bool = False
    statements: bool = False
    count_of: str | None = None
    audit: bool = False
    waits: bool = False
    writer_of: tuple[Timestamp, int] | None = None
    resets_statements: bool = False
    history: bool = False
    counts: CountsRequest | None = None
    open_at: tuple[Timestamp, float] | None = None
    parties: tuple[Party, ...] | None = None
    """Return only the sessions and transactions of these."""
    count_in: str | None = None
    """Return only the number of sessions in this database."""


class ActivityReply(msgspec.Struct, frozen=True, kw_only=True):
    """The rows of one node.  is_cut: the node has more rows than it returned."""

    transactions: tuple[OpenTransactionInfo, ...] = ()
    locks: tuple[LockInfo, ...] = ()
    is_cut: bool = False
    tasks: tuple[TaskReport, ...] = ()
    """Tasks that have failed since the node started."""
    sessions: tuple[SessionInfo, ...] = ()
    slow_statements: tuple[SlowStatementInfo, ...] = ()
    statements: tuple[StatementInfo, ...] = ()
    count: int = 0
    audit: tuple[AuditEvent, ...] = ()
    waits: tuple[WaitInfo, ...] = ()
    writer: WriterInfo | None = None
    history: tuple[LoadSample, ...] = ()
    """Empty only if it was not asked for."""
    counts: NodeCounts | None = None
    open_ids: tuple[int, ...] | None = None
    """None if the node cannot tell."""


class CancelRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Cancel a session's statement, or with `is_ended` end the session.

    key: process id and secret of a client's CancelRequest.  Then session_id is 0, so that a node that ignores the key cancels nothing.
    """

    session_id: int
    is_ended: bool
    key: tuple[int, int] | None = None


class CancelReply(msgspec.Struct, frozen=True, kw_only=True):
    """Says whether the session exists."""

    is_found: bool


ACTIVITY: Method[ActivityRequest, ActivityReply] = Method(43, "activity", MethodKind.CALL, ActivityRequest, ActivityReply)
CANCEL: Method[CancelRequest, CancelReply] = Method(62, "cancel session", MethodKind.CALL, CancelRequest, CancelReply)


class Activity:
    """Returns the rows of this node to other nodes, and collects the rows of all nodes.

    sessions, history: return this node's sessions and its load; called only after the node has started.
    """

    def __init__(
        self,
        *,
        node_id: NodeId,
        sessions: Callable[[], SessionServer],
        history: Callable[[], tuple[LoadSample, ...]],
        store: Store,
        clock: Clock,
        directory: Directory,
        peers: Peers,
        tasks: BackgroundTasks,
        audit: AuditLog,
        node_states: Callable[[], Awaitable[Mapping[NodeId, NodeState]]],
    ) -> None:
        self.commits = RecentCommits()
        """The last commits of this node's sessions."""
        self.counters = Counters(lambda: clock.wall_ms() * 1000)
        self.transaction_ids, self._started_at = TransactionIds(node_id), clock.now()
        self._writer_searches = trio.CapacityLimiter(WRITER_SEARCHES_MAX)
        self._node_states = node_states
        self._tasks = tasks
        self._audit = audit
        self._node_id = node_id
        self._sessions = sessions
        self._history = history
        self._store = store
        self._clock = clock
        self._directory = directory
        self._peers = peers

    async def serve(self, request: ActivityRequest) -> ActivityReply:
        """Return the rows of this node."""
        if request.count_in is not None:
            return ActivityReply(count=self._sessions().count_in(request.count_in))
        now_us = self._clock.wall_ms() * 1000
        if request.resets_statements:
            self._sessions().running.statistics.reset(now_us)
        if request.counts is not None:
            self._sessions().count_times()
        among = None if request.parties is None else self._sessions().find(set(map(pid_of, request.parties)), set(request.parties))
        transactions = self._sessions().open_transactions(now_us, among) if request.transactions else []
        sessions = self._sessions().describe(now_us, among) if request.sessions else []
        locks = self._locks(now_us) if request.locks else []
        return ActivityReply(
            transactions=tuple(transactions[:ROWS_MAX]),
            locks=tuple(locks[:ROWS_MAX]),
            is_cut=max(len(transactions), len(locks), len(sessions)) > ROWS_MAX,
            tasks=tuple([task for task in self._tasks.reports() if task.failures]) if request.tasks else (),
            sessions=tuple(sessions[:ROWS_MAX]),
            slow_statements=tuple(self._sessions().running.slow_statements.describe(self._node_id, now_us))
            if request.slow_statements
            else (),
            statements=tuple(self._sessions().running.statistics.describe(self._node_id, now_us)) if request.statements else (),
            audit=self._audit.recent() if request.audit else (),
            waits=tuple(self._waits()[:ROWS_MAX]) if request.waits else (),
            writer=None if request.writer_of is None else self.commits.writer(*request.writer_of),
            count=0 if request.count_of is None else self._sessions().count_of(request.count_of),
            history=self._history() if request.history else (),
            counts=None if request.counts is None else self.counters.report(request.counts),
            open_ids=None if request.open_at is None else self._open_ids(*request.open_at),
        )

    def _open_ids(self, ts: Timestamp, age_s: float) -> tuple[int, ...] | None:
        return self.transaction_ids.open_at(ts) if age_s <= self._clock.now() - self._started_at else None

    async def serve_cancel(self, request: CancelRequest) -> CancelReply:
        """Cancel the statement of a session of this node, or end the session."""
        session_id, secret = request.key or (request.session_id, None)
        return CancelReply(is_found=self._sessions().cancel(session_id, is_ended=request.is_ended, secret=secret))

    def session_parties(self) -> list[tuple[Party, Party]]:
        """Return the attempts that the sessions of this node run, each with the party of its session."""
        found = self._sessions().open_transactions(self._clock.wall_ms() * 1000)
        return [(info.attempt, session_party(process_id(info.node_id, info.session_id))) for info in found if info.attempt is not None]

    def _locks(self, now_us: int) -> list[LockInfo]:
        now = self._clock.now()
        return [
            LockInfo(
                range_id=range_id,
                key=entry.key,
                holder=entry.attempt,
                holder_node=node_of_attempt(entry.attempt),
                since_us=now_us - int((now - entry.since) * 1_000_000),
                waiters=entry.waiters,
                waiting=tuple([attempt for attempt, _ in entry.waiting]),
                strength=LockStrength(entry.mode),
                waiting_strengths=tuple([LockStrength(mode) for _, mode in entry.waiting]),
            )
            # The extra row shows whether the list is truncated.  Locks that others wait for come first, so they stay.
            for range_id, entry in sorted(self._store.locks(ROWS_MAX + 1), key=lambda found: not found[1].waiting)
        ]

    def _waits(self) -> list[WaitInfo]:
        return [
            WaitInfo(
                waiter=pid_of(wait.waiter) or wait.waiter,
                blockers=tuple([pid_of(party) or party for party in wait.blockers]),
                event=wait.event,
            )
            for wait in self._store.waits.states()
        ]

    async def transactions(self) -> tuple[list[OpenTransactionInfo], list[str]]:
        """Return the transactions of all nodes, by node and session, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(transactions=True))
        return [row for reply in replies.values() for row in reply.transactions], missing

    async def open_ids(self, ts: Timestamp, latest: Timestamp) -> tuple[list[int], list[str]]:
        """Return the transaction ids that were open at a timestamp, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(open_at=(ts, (latest - ts) / from_milliseconds(1000))))
        missing += [f"node {node_id} does not remember that moment" for node_id, reply in replies.items() if reply.open_ids is None]
        return [number for reply in replies.values() for number in reply.open_ids or ()], missing

    async def sessions(self) -> tuple[list[SessionInfo], list[str]]:
        """Return the sessions of all nodes, by node, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(sessions=True))
        return [row for reply in replies.values() for row in reply.sessions], missing

    async def sessions_of(self, node_id: NodeId, parties: Collection[Party]) -> dict[Party, SessionInfo]:
        """Ask a node for the sessions of some parties.  Return none if it does not answer soon."""
        request, reply = ActivityRequest(sessions=True, transactions=True, parties=tuple(parties)), ActivityReply()
        with contextlib.suppress(RpcError), trio.move_on_after(BLOCKER_S):
            reply = await (self.serve(request) if node_id == self._node_id else self._peers.call(node_id, ACTIVITY, request))
        by_id = {info.session_id: info for info in reply.sessions}
        found = {each.attempt: by_id[each.session_id] for each in reply.transactions if each.attempt and each.session_id in by_id}
        return found | {session_party(info.pid): info for info in reply.sessions}

    async def count_sessions(self, user: str) -> int:
        """Count the sessions of a user at all nodes that answer."""
        replies, _ = await self._gather(ActivityRequest(count_of=user))
        return sum(reply.count for reply in replies.values())

    async def count_sessions_in(self, database: str) -> int:
        """Count the sessions in a database at all nodes that answer."""
        replies, _ = await self._gather(ActivityRequest(count_in=database))
        return sum(reply.count for reply in replies.values())

    async def slow_statements(self) -> tuple[list[SlowStatementInfo], list[str]]:
        """Return the slowest statements of all nodes, by node, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(slow_statements=True))
        return [row for reply in replies.values() for row in reply.slow_statements], missing

    async def audit(self) -> tuple[list[AuditEvent], list[str]]:
        """Return the newest events of all nodes' audit logs, in the order of their clocks, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(audit=True))
        return sorted([event for reply in replies.values() for event in reply.audit], key=lambda event: event.at_us), missing

    async def statements(self) -> tuple[list[StatementInfo], list[str]]:
        """Return the statements that all nodes have run, by node and form, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(statements=True))
        return [row for reply in replies.values() for row in reply.statements], missing

    async def history(self) -> tuple[list[LoadSample], list[str]]:
        """Return the load of all nodes over the last hours, by node and time, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(history=True))
        return [row for reply in replies.values() for row in reply.history], missing

    async def counts(self, request: CountsRequest) -> tuple[list[NodeCounts], list[str]]:
        """Return the counts of all nodes, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(counts=request))
        return [reply.counts for reply in replies.values() if reply.counts is not None], missing

    async def reset_statements(self) -> list[str]:
        """Let all nodes forget them.  Return a sentence for each gap."""
        return (await self._gather(ActivityRequest(resets_statements=True)))[1]

    async def writer(self, ts: Timestamp, table_id: int) -> WriterInfo | None:
        """Ask the other nodes who has committed a write to a table at a timestamp; None if none says so at once."""
        found: list[WriterInfo] = []

        async def ask(node_id: NodeId, scope: trio.CancelScope) -> None:
            with contextlib.suppress(RpcError):
                reply = await self._peers.call(node_id, ACTIVITY, ActivityRequest(writer_of=(ts, table_id)), timeout_s=ANSWER_S)
                if reply.writer is not None:
                    found.append(reply.writer)
                    scope.cancel()

        if self._writer_searches.available_tokens:
            with trio.move_on_after(WRITER_S) as scope:
                async with self._writer_searches, trio.open_nursery() as nursery:
                    for entry in self._directory.entries():
                        if entry.node_id != self._node_id:
                            nursery.start_soon(ask, entry.node_id, scope)
        return found[0] if found else None

    async def cancel_session(self, pid: int, *, is_ended: bool) -> bool:
        """Cancel the statement of a session of any node, or end the session.  Return whether the session exists.

        Raises RangeUnavailableError if the session's node does not answer.
        """
        nodes, session_id = self._nodes_of(pid), pid % PIDS_OF_NODE
        if len(nodes) > 1:
            nodes = [NodeId(info.node_id) for info in (await self.sessions())[0] if info.pid == pid]
        return len(nodes) == 1 and await self._cancel_at(nodes[0], CancelRequest(session_id=session_id, is_ended=is_ended))

    async def cancel_by_key(self, pid: int, secret: int) -> None:
        """Pass a client's CancelRequest on to the node of its session.  The client expects no answer."""
        for node_id in self._nodes_of(pid):
            with contextlib.suppress(RangeUnavailableError):
                await self._cancel_at(node_id, CancelRequest(session_id=0, is_ended=False, key=(pid, secret)))

    def _nodes_of(self, pid: int) -> list[NodeId]:
        """Return the nodes that may give a process id."""
        nodes = {self._node_id, *[entry.node_id for entry in self._directory.entries()]}
        return sorted([node_id for node_id in nodes if process_id(node_id, pid) == pid])

    async def _cancel_at(self, node_id: NodeId, request: CancelRequest) -> bool:
        if node_id == self._node_id:
            return (await self.serve_cancel(request)).is_found
        try:
            return (await self._peers.call(node_id, CANCEL, request, timeout_s=ANSWER_S)).is_found
        except RpcError as error:
            raise RangeUnavailableError(f"node {node_id} did not answer: {error}") from error

    async def oldest_reads(self) -> dict[int | None, Timestamp]:
        """Return the lowest read timestamp of the open transactions by the id of their database; under None those that may read any.

        A node that is slow, paused or briefly cut off may have any transaction.  So the result is MIN_TIMESTAMP while a silent node is
        connected, and for SILENT_READER_S after its connection was lost.
        """
        replies, _ = await self._gather(ActivityRequest(transactions=True))
        silent = {entry.node_id for entry in self._directory.entries()} - replies.keys() - self._directory.given_up
        lost_s = self._peers.lost_nodes()
        if any(lost_s.get(node_id, 0.0) < SILENT_READER_S for node_id in silent):
            return {None: MIN_TIMESTAMP}
        oldest: dict[int | None, Timestamp] = {}
        for row in [row for reply in replies.values() for row in reply.transactions]:
            held = [ts for ts in (row.read_timestamp, *row.snapshots) if ts is not None]
            oldest[row.database_id] = min([*held, oldest.get(row.database_id, MAX_TIMESTAMP)])
        return oldest

    async def locks(self) -> tuple[list[LockInfo], list[str]]:
        """Return the row locks of all ranges, by key, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(locks=True))
        return sorted((row for reply in replies.values() for row in reply.locks), key=lambda row: row.key), missing

    async def activity(self, *, with_sessions: bool) -> tuple[ActivityInfo, list[str]]:
        """Return the transactions, row locks and waits of all nodes, perhaps their sessions, and a sentence for each gap."""
        replies, missing = await self._gather(ActivityRequest(sessions=with_sessions, transactions=True, locks=True, waits=True))
        found = ActivityInfo([], [], [], [])
        for reply in replies.values():
            found.sessions.extend(reply.sessions)
            found.transactions.extend(reply.transactions)
            found.locks.extend(reply.locks)
            found.waits.extend(reply.waits)
        found.locks.sort(key=lambda row: row.key)
        return found, missing

    async def failed_tasks(self) -> list[tuple[NodeId, TaskReport]]:
        """Return the background tasks that have failed since their node started.  Skips nodes that do not answer."""
        replies, _ = await self._gather(ActivityRequest(tasks=True))
        return [(node_id, task) for node_id, reply in replies.items() for task in reply.tasks]

    async def _gather(self, request: ActivityRequest) -> tuple[dict[NodeId, ActivityReply], list[str]]:
        """Ask all nodes.  Return the replies by node, and a sentence for each gap."""
        replies: dict[NodeId, ActivityReply] = {}

        async def ask(node_id: NodeId) -> None:
            try:
                replies[node_id] = await self._peers.call(node_id, ACTIVITY, request, timeout_s=ANSWER_S)
            except RpcError:
                return  # reported below, like nodes that are late

        nodes = [entry.node_id for entry in self._directory.entries()]
        with trio.move_on_after(ANSWER_S):
            async with trio.open_nursery() as nursery:
                for node_id in nodes:
                    if node_id == self._node_id:
                        replies[node_id] = await self.serve(request)
                    else:
                        nursery.start_soon(ask, node_id)
        silent = [node_id for node_id in nodes if node_id not in replies]
        departed = await self._departed() if silent else frozenset()
        missing = [f"node {node_id} did not answer: its rows are missing" for node_id in silent if node_id not in departed]
        missing += [f"node {node_id} gave its first {ROWS_MAX} rows only" for node_id in sorted(replies) if replies[node_id].is_cut]
        return {node_id: replies[node_id] for node_id in nodes if node_id in replies}, missing

    async def _departed(self) -> frozenset[NodeId]:
        """Return the decommissioned nodes, which need not answer; none if the states cannot be read now."""
        with trio.move_on_after(ANSWER_S):
            try:
                states = await self._node_states()
            except KvError:
                return frozenset()
            return frozenset(node_id for node_id, state in states.items() if state is NodeState.DECOMMISSIONED)
        return frozenset()
