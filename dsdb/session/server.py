"""All sessions of a node: accepts them, checks their timeouts, and ends them when the node stops.

    run      one task: checks running statements every `sweep_seconds`, for timeouts and to read their Cancels; without any it sleeps until
             an idle session exceeds a timeout
    open     logs a client in, after its handshake (`accept`)
    drain    ends idle sessions at once with 57P01, the others after their statement or at the end of the grace period

Invariants:
- There are at most `sessions_max` sessions.  Another client receives 53300 after its Hello, unless it gets a reserved session.
- A session that a cut-off node has admitted runs nothing once the node learns that its role had changed.
- A statement that follows another within one sweep costs the server nothing.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from functools import partial

import trio
from msgspec.structs import replace

from dsdb import __version__
from dsdb.env import beats
from dsdb.session.limits import SessionLimits
from dsdb.session.log_ins import ANYBODY, Client, LogIns, Prove, RoleSource
from dsdb.session.session import NEVER, RunningStatements, Session, SessionStatistics
from dsdb.session.web_client import APPLICATION
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.rights import acting_role
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import CannotConnectNowError, InvalidAuthorizationError, SqlError, TooManyConnectionsError
from dsdb.sql.locks.session_locks import SessionLocks
from dsdb.sql.ports.audit import AuditSink
from dsdb.sql.ports.cluster import PIDS_OF_NODE, OpenTransactionInfo, SessionInfo, process_id
from dsdb.sql.ports.counters import SESSION_PID, Counters
from dsdb.sql.replication.slots import check_may_replicate
from dsdb.sql.resources.memory_budget import ACCOUNT, MemoryBudget
from dsdb.sql.session.commands.settings import begin_settings
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor

FOLDED_MIN = 256
"""The sweep moves the times of statements into their histogram once there are so many."""
OVERLOAD_SWEEP_TIMES = 3
"""Sweeps are so much rarer while the node refuses transactions, because hundreds of sessions retry then."""
LATE_S = 0.005
"""If the sweep is later than this, the node has kept its statements waiting."""
RESERVED_SESSIONS = 3
"""Further sessions for superusers, unless they alone fill the node."""
SESSION_ID_MS = 10
"""The first session id after a restart rises by one in this time, so it stays ahead of up to 100 new sessions a second."""


class SessionServer:
    """The sessions of one node."""

    def __init__(
        self,
        executor: StatementExecutor,
        *,
        node_id: int,
        server_version: str = f"dsdb {__version__}",
        limits: SessionLimits | None = None,
        roles: RoleSource,
        audit: AuditSink | None = None,
    ) -> None:
        self.log_ins = LogIns(roles)
        self._audit = audit
        self.node_id = node_id
        self.server_version = server_version
        self.limits = limits or SessionLimits()
        self.memory = MemoryBudget(self.limits.memory_bytes_max)
        self._executor = executor
        self.default_settings: Mapping[str, str] = {}
        """The cluster's defaults for the settings of new sessions."""
        self.cancel_elsewhere: Callable[[int, int], Awaitable[None]] | None = None
        """Passes a process id and a secret on to the session's node: behind a load balancer, a CancelRequest may reach any."""
        self.check_quorum: Callable[[bool], Awaitable[bool]] | None = None
        """Takes `Client.requires_quorum`, and tells whether the node knows a session's defaults.  Raises CannotConnectNowError."""
        self.publisher: StatementServices | None = None
        """The services for replication connections; None if the node has none."""
        self.counters = Counters(lambda: 0)
        """The node replaces them with its own."""
        self.running = RunningStatements()
        self.admission = self.running.admission
        self._ended_by_busiest = 0
        # In the order in which they began.
        self._sessions: dict[Session, None] = {}
        self._by_pid: dict[int, Session] = {}
        self._of_superusers: set[Session] = set()
        self._next_session_id = 1
        self.connections = 0
        """Accepted connections, including those that have not sent a Hello."""
        self._is_draining = False
        # The reason to refuse new sessions while the node keeps running.
        self._refusal: str | None = None
        self._session_ended = trio.Event()

    def statistics(self) -> SessionStatistics:
        """Return the number of sessions and statements.  Any thread may call it."""
        # The event loop changes the dictionary meanwhile, and `list` copies it in one step.
        running = sum(bool(session.running_id) for session in list(self.running.sessions)) + len(self.running.parked)
        return SessionStatistics(sessions=len(self._sessions), running=running, statements=self.running.begun)

    def count_statements(self) -> tuple[int, int]:
        """Return two totals: all statements that have ended, and those of the busiest session between each two calls."""
        self._ended_by_busiest += max([session.ended - session.counted for session in self._sessions], default=0)
        for session in self._sessions:
            session.counted = session.ended
        return self.running.ended, self._ended_by_busiest

    def find(self, pids: Collection[int | None], attempts: Collection[bytes]) -> list[Session]:
        """Return the sessions that have some process ids, or run some attempts."""
        return [session for session in self._sessions if session.state.pid in pids or session.attempt in attempts]

    def open_transactions(self, now_us: int, among: Iterable[Session] | None = None) -> list[OpenTransactionInfo]:
        """Return the open transactions, and the statements that run outside one, by session.  now_us: the wall clock."""
        found = [session.describe(self.node_id, now_us) for session in (self._sessions if among is None else among)]
        return [info for info in found if info is not None]

    def oldest_transaction_s(self, now_us: int) -> float:
        """Return the age of the oldest open transaction, or 0.  Any thread may call this."""
        began = [transaction.now for session in list(self._sessions) if (transaction := session.state.transaction) is not None]
        return (now_us - min([now_us, *began])) / 1e6

    def describe(self, now_us: int, among: Iterable[Session] | None = None) -> list[SessionInfo]:
        """Return some sessions, by default all.  now_us: the wall clock."""
        return [session.info(self.node_id, now_us) for session in (self._sessions if among is None else among)]

    def count_times(self) -> None:
        """Add the times of the open sessions to the node's counters."""
        for session in self._sessions:
            session.count_times()

    def number_sessions_from(self, restarted_ms: int) -> None:
        """Choose the first session id by the time of a restart; 0 stands for the first start.

        The locks of the node's earlier sessions stay for some seconds.  New sessions with the same process ids would seem to hold them.
        """
        self._next_session_id = restarted_ms // SESSION_ID_MS % PIDS_OF_NODE

    def cancel(self, session_id: int, *, is_ended: bool, secret: int | None = None) -> bool:
        """Cancel a session's statement, or end the session.  Return whether the session exists.

        session_id: as far as its process id has it; secret: that of a CancelRequest, which must be the session's.
        """
        session = self._by_pid.get(process_id(self.node_id, session_id))
        if session is None or secret not in (None, session.cancel_secret):
            return False
        session.cancel_by_request(is_ended=is_ended)
        return True

    async def cancel_by_key(self, pid: int, secret: int) -> None:
        """Cancel the statement of the session with this process id and secret, at any node, if there is one."""
        if pid in self._by_pid:
            self.cancel(pid, is_ended=False, secret=secret)
        elif self.cancel_elsewhere is not None:
            await self.cancel_elsewhere(pid, secret)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check running statements and idle transactions until cancelled."""
        task_status.started()
        while True:
            if not self.running.sessions and not self.admission.waiting:
                self.running.sweep_asleep = woken = trio.Event()
                with trio.move_on_at(min((session.idle_deadline for session in self.running.limited), default=NEVER)):
                    await woken.wait()
            due = trio.current_time() + self.limits.sweep_seconds * (OVERLOAD_SWEEP_TIMES if self.admission.is_refusing else 1)
            self.running.lateness.since = due + LATE_S
            await beats.sleep_until(due)
            now = trio.current_time()
            self.running.count_slots(now, lag_s=now - due)
            self.running.sweep(now)
            self.running.lateness.since = NEVER
            if len(self.running.outcomes.recent) >= FOLDED_MIN:
                self.running.outcomes.fold()
            for session in [session for session in self.running.limited if now >= session.idle_deadline]:
                del self.running.limited[session]
                session.end_idle()

    def locks(self) -> list[SessionLocks]:
        """Return the advisory locks and table locks of each session."""
        return [session.state.locks for session in self._sessions]

    def count_of(self, user: str) -> int:
        """Count the sessions of a user."""
        return sum(session.state.login_user == user for session in self._sessions)

    def count_in(self, database: str) -> int:
        """Count the sessions in a database."""
        return sum(session.state.database == database for session in self._sessions)

    def remove(self, session: Session) -> None:
        """Forget a session that has ended."""
        if session in self._sessions:
            del self._sessions[session]
            session.count_times(has_ended=True)
        self._of_superusers.discard(session)
        self._by_pid.pop(session.state.pid, None)
        self.running.sessions.pop(session, None)
        self.running.limited.pop(session, None)
        self.admission.remove(session.state)
        session.state.end()
        self._session_ended.set()

    async def open(
        self, *, user: str, database: str, settings: Mapping[str, str], client: Client = ANYBODY, prove: Prove | None = None
    ) -> Session:
        """Log a user in, and open a session.

        prove: exchanges the proofs of a password.  Raises InvalidAuthorizationError, InvalidPasswordError, InvalidCatalogNameError,
        InsufficientPrivilegeError, CannotConnectNowError, TooManyConnectionsError, the errors of SET, and those of `prove`.
        """
        # Before the password, as in PostgreSQL: pg_isready and load balancers give none.
        self._check_accepting()
        has_defaults = self.check_quorum is None or await self.check_quorum(client.requires_quorum)
        try:
            is_confirmed = await self.log_ins.source.confirm(is_required=client.requires_quorum or client.is_replication)
            role = await self.log_ins.check(user, client, prove)
            if client.is_replication:
                check_may_replicate(role)
            catalog = await self.log_ins.check_database(database, role)
            session = self._admit(user, database, (catalog and catalog.role_by_id(role.role_id)) or role, catalog, settings)
            session.state.host, session.state.ends, session.encryption = client.host, client.ends, client.encryption
            session.state.connected_at = client.connected_at
            session.state.proved_identity = f"scram-sha-256:{user}" if client.needs_password else client.user and f"cert:{client.user}"
            found = None if catalog is None else catalog.database(database)
            if not has_defaults:
                session.state.finish_log_in = partial(self._finish_log_in, session.state, role, client, settings)
            elif not is_confirmed:
                session.state.finish_log_in = partial(self._check_again, session.state, role, settings)
            try:
                await self.log_ins.check_limit(role, found)
            except BaseException:
                self.remove(session)
                raise
        except SqlError as error:
            self._note_log_in(user, database, client, settings.get("application_name", ""), error.sqlstate)
            raise
        self._note_log_in(user, database, client, settings.get("application_name", ""), "ok")
        session.watch_pause()
        port, has_tls = client.ends[1][1] if client.ends else 0, "off" if client.encryption is None else "on"
        session.state.own_constants = {"max_connections": str(self.limits.sessions_max), "port": str(port), "ssl": has_tls}
        if found is not None:
            session.database_id = found.database_id
            self.counters.of_database(found.database_id).sessions += 1
        return session

    async def _finish_log_in(self, state: SessionState, role: RoleDescriptor, client: Client, settings: Mapping[str, str]) -> None:
        """Check an early session against the catalogue, and give it its defaults.  Raises as `open` does.

        Scripts start one node after another, and connect to each before it has a quorum.
        """
        assert self.check_quorum is not None, "it has found the session early"
        await self.check_quorum(True)
        await self.log_ins.source.confirm(is_required=True)
        role = role if client.needs_password else await self.log_ins.check(state.login_user, client, None)
        begin_settings(state, role, await self._check_unchanged(state, role), of_cluster=self.default_settings, of_client=settings)
        state.finish_log_in = None

    async def _check_again(self, state: SessionState, role: RoleDescriptor, settings: Mapping[str, str]) -> None:
        """Check a session that an old catalogue has admitted against the newest one, until that is confirmed.  Raises as `open` does."""
        catalog = await self._check_unchanged(state, role)
        # The settings of a log-in may take a role.
        again = SessionState(database=state.database, user=state.login_user)
        begin_settings(again, role, catalog, of_cluster={}, of_client=settings)
        if again.defaults["role"] != state.defaults["role"]:
            raise _changed_role(role)
        if not self.log_ins.source.is_old:
            state.finish_log_in = None

    async def _check_unchanged(self, state: SessionState, role: RoleDescriptor) -> CatalogSnapshot | None:
        """Return the newest catalogue, if a session's role is the same there, and may use its database.  Raises as `open` does."""
        catalog = await self.log_ins.check_database(state.database, role)
        if catalog is not None and replace(acting_role(catalog, state.login_user), has_outlived_role=role.has_outlived_role) != role:
            raise _changed_role(role)
        return catalog

    def _check_accepting(self) -> None:
        """Raise CannotConnectNowError if the node stops or drains.  It is the only error after which libpq tries the next host."""
        reason = "the node is stopping" if self._is_draining else self._refusal
        if reason is not None:
            raise CannotConnectNowError(reason, hint="Connect to another node of the cluster.")

    def _note_log_in(self, user: str, database: str, client: Client, application: str, outcome: str) -> None:
        """Tell the audit log, except of the console, which logs in again for each of its queries."""
        if self._audit is not None and self._audit.is_on and (outcome != "ok" or application != APPLICATION):
            self._audit.note(user=user, database=database, host=client.host, kind="log-in", what=application, outcome=outcome)

    def _admit(
        self, user: str, database: str, role: RoleDescriptor, catalog: CatalogSnapshot | None, settings: Mapping[str, str]
    ) -> Session:
        """Open a session, whose memory account the calling task has from now on."""
        self._check_accepting()
        if len(self._sessions) >= self.limits.sessions_max and not (role.is_superuser and self._has_reserve()):
            raise TooManyConnectionsError(
                f"the node serves {len(self._sessions)} sessions, its maximum", hint="Close sessions, or connect to another node."
            )
        while not self._next_session_id % PIDS_OF_NODE or process_id(self.node_id, self._next_session_id) in self._by_pid:
            self._next_session_id += 1
        state = SessionState(database=database, user=user, budget=self.memory)
        ACCOUNT.set(state.memory)
        session = Session(self._executor, self.running, self.limits, self.counters, session_id=self._next_session_id, state=state)
        state.product, state.admission, state.needs_admission = self.server_version, self.admission, True
        state.node_id, state.pid = self.node_id, process_id(self.node_id, session.session_id)
        state.locks.pid = state.pid
        SESSION_PID.set(state.pid)
        begin_settings(state, role, catalog, of_cluster=self.default_settings, of_client=settings)
        self._next_session_id += 1
        self._sessions[session], self._by_pid[state.pid] = None, session
        if role.is_superuser:
            self._of_superusers.add(session)
        return session

    def _has_reserve(self) -> bool:
        return max(len(self._of_superusers), len(self._sessions) - RESERVED_SESSIONS) < self.limits.sessions_max

    def refuse_new(self, reason: str | None) -> None:
        """Refuse new sessions with this reason, or accept them again (None).  Existing sessions continue."""
        self._refusal = reason

    async def drain(self, *, grace_seconds: float) -> None:
        """Refuse new sessions, and end idle ones now and the others after their statement.  End all that remain after the grace period."""
        self._is_draining = True
        for session in list(self._sessions):
            session.shut_down(at_once=False)
        with trio.move_on_after(grace_seconds):
            await self._wait_for_no_session()
        for session in list(self._sessions):
            session.shut_down(at_once=True)
        with trio.move_on_after(self.limits.linger_seconds * 2):
            await self._wait_for_no_session()

    async def _wait_for_no_session(self) -> None:
        while self._sessions:
            self._session_ended = trio.Event()
            await self._session_ended.wait()


def _changed_role(role: RoleDescriptor) -> InvalidAuthorizationError:
    return InvalidAuthorizationError(f'role "{role.name}" was changed while this node could not reach the cluster', hint="Connect again.")
