"""A client's session without its protocol: statements, transactions, deadlines and interruptions.

    server    ─ sweep, shut_down, cancel_by_request ─▶ Session ◀─ begin_statement, end_statement ─ connection (`native`)
                                                          └─ interrupt ─▶ cancels `scope`, in which the connection serves

Invariants:
- Only `interrupt` cancels `scope`.  A statement that ends before the cancellation takes effect keeps its answer.
- A statement that ends with 57014 has had no effect.  One that was stopped after a commit of its own ends with 40003, for instance a
  schema change that waits for other nodes, or RETURNING rows on their way.
- A statement that fails also fails the open transaction.  The end of the session rolls it back.

Not here: reading and answering a client's messages (`connection`), and the sweep that notices timeouts (`server`).
"""

import logging
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice

import msgspec
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.load_control import SLOTS_LAGGING, Running, Usage
from dsdb.protocol.errors import ProtocolError
from dsdb.scheduler import FREE_SLICES, Work, begin_work
from dsdb.session.admission import Admission
from dsdb.session.backlog import Backlog
from dsdb.session.limits import SessionLimits
from dsdb.session.slow_statements import SLOW_S, STATEMENT_CHARS_MAX, SlowStatements
from dsdb.session.spans import Spans
from dsdb.session.statement_outcomes import StatementOutcomes
from dsdb.session.statement_statistics import StatementStatistics
from dsdb.sql.errors import (
    AdminShutdownError,
    IdleInTransactionError,
    IdleSessionError,
    InternalError,
    ProtocolViolationError,
    QueryCanceledError,
    ShutdownError,
    SqlError,
    StatementTooComplexError,
    TransactionTimeoutError,
    UnknownOutcomeError,
)
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.cluster import Encryption, OpenTransactionInfo, SenderInfo, SessionInfo
from dsdb.sql.ports.counters import Counters
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.resources.memory_budget import clear_frames
from dsdb.sql.session.state.client_inputs import NO_INPUTS
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.text.comments import TRACE_KEY, TracedText, split_trace
from dsdb.timeline import NO_MARKS, NO_TIMELINE, TIMELINE, Lateness, Purpose, Timeline

with deferrable_imports():
    from dsdb.sql.text.dialects import add_dialect_hint

_OF_OTHER_DIALECTS = ("42601", "42703", "42803", "42883", "0A000")
"""The errors that a text in DuckDB's dialect gets."""
_LOG = logging.getLogger(__name__)

NEVER = float("inf")
MARKS_MAX = 256
"""The sweep sums the marks of a statement's timeline once there are so many."""
SWEPT_MAX = 100
"""Sessions that one sweep checks.  More take turns, or else a long queue would use the time that could shorten it."""
SHORT_S = 0.5
"""A statement that runs for longer is not short, even if it computes little: it sleeps, streams or waits for a lock."""
_STALLED_USAGES = {
    **dict.fromkeys((Purpose.LOCK, Purpose.REMOTE, Purpose.COMMIT), Usage.WAIT),
    **dict.fromkeys((Purpose.COMPUTING, Purpose.PLANNING, Purpose.NODE), Usage.LONG),
}
_CONNECTION_FAILURE = "08006"
_IDLE_STATES = {
    TransactionStatus.NONE: "idle",
    TransactionStatus.ACTIVE: "idle in transaction",
    TransactionStatus.FAILED: "idle in transaction (aborted)",
}
"""The state of a session between statements, in PostgreSQL's words."""


class SessionStatistics(msgspec.Struct, frozen=True, kw_only=True):
    """A snapshot: open sessions, statements that run now, and statements since the start."""

    sessions: int
    running: int
    statements: int


class RunningStatements:
    """The statements of a node's sessions: those that run, for the server's sweep, and the records of those that have ended."""

    def __init__(self) -> None:
        self.sessions: dict[Session, None] = {}
        """Those that run a statement, or have done so since the last sweep."""
        self.parked: dict[SessionState, Session] = {}
        """Those that sweeps skip, because they only wait for admission.  They are hundreds when the node has no time to spare."""
        self._parked_until: dict[SessionState, float] = {}
        """The deadlines of those that have one."""
        self.limited: dict[Session, None] = {}
        """Those that a timeout may end between two statements."""
        self.begun = self.ended = 0
        """Statements since the start.  Each run of an executemany counts as begun."""
        self.sweeps = self.short_swept = 0
        """Sweeps since the start, and the sum of the short statements that each has found running."""
        self.has_long = False
        """A sweep has found a long statement.  Its reader resets it."""
        self.on_sweep: Callable[[bool], None] = lambda _: None
        """Learns whether at least half of the active clients are behind."""
        self.on_strict_conflict: Callable[[str], None] = lambda _: None
        """Learns the database in which a client of PostgreSQL's protocol gets 40001 in strict mode."""
        self.sweep_asleep: trio.Event | None = None
        """Wakes the sweep; None while that is awake."""
        self.slow_statements = SlowStatements()
        self.statistics = StatementStatistics()
        self.outcomes = StatementOutcomes()
        self.spans: Spans | None = None
        """None unless the operator has asked for them."""
        self.lateness = Lateness()
        """The sweep sets it."""
        self.admission = Admission()
        self.admission.on_wait, self.admission.on_leave = self.wake_sweep, self.unpark

    def count_slots(self, now: float, *, lag_s: float) -> None:
        """Tell admission control what the admitted transactions do.  lag_s: how late this sweep is."""
        admission = self.admission
        if len(self.sessions) < SLOTS_LAGGING and admission.is_calm:
            admission.slots.clear()
            return
        waiting = admission.waiting
        usages = {each.state: found for each in self.sessions if each.state not in waiting and (found := each.usage(now))}
        admission.sweep(now, lag_s, usages)

    def sweep(self, now: float) -> None:
        """Check the next sessions and those past their statement timeout, and forget those that are no longer active."""
        self.sweeps += 1
        behind: list[bool] = []
        if self._parked_until:
            for state in [state for state, deadline in self._parked_until.items() if now >= deadline]:
                self.unpark(state)
        sessions = iter(self.sessions)
        for session in [*islice(sessions, SWEPT_MAX), *[each for each in sessions if now >= each.deadline]]:
            if (is_behind := session.sweep(now)) is not None:
                behind.append(is_behind)
            del self.sessions[session]
            if session.is_swept and session.state not in self.parked:
                self.sessions[session] = None
        self.on_sweep(2 * sum(behind) >= len(behind) > 0)

    def park(self, session: "Session", deadline: float) -> None:
        """Skip the session that is being swept, until a deadline or `unpark`."""
        self.parked[session.state] = session
        if deadline < NEVER:
            self._parked_until[session.state] = deadline

    def unpark(self, state: SessionState) -> None:
        """Let sweeps check a session again."""
        if (session := self.parked.pop(state, None)) is not None:
            self._parked_until.pop(state, None)
            self.sessions[session] = None

    def wake_sweep(self) -> None:
        """Wake the sweep, if it sleeps."""
        if self.sweep_asleep is not None:
            self.sweep_asleep.set()
            self.sweep_asleep = None


class Session:
    """One client's session."""

    def __init__(
        self,
        executor: StatementExecutor,
        running: RunningStatements,
        limits: SessionLimits,
        counters: Counters,
        *,
        session_id: int,
        state: SessionState,
    ) -> None:
        self.session_id = session_id
        self.executor = executor
        self.state = state
        self._running_statements, self.counters = running, counters
        self.limits = limits
        self.running_id = 0
        """The number that the protocol gives to the running statement, 0 if none runs."""
        # The statement's start and deadline in trio's time.
        self._began = 0.0
        self.deadline = NEVER
        # The deadline of its transaction, and `ended_transactions` when that was set.
        self._transaction_deadline, self._timed_transaction = NEVER, 0
        # The text of the running statement, or the start of the last one.
        self._text = ""
        # The scheduler's account for its statements.  One that has been charged is replaced at the next statement, as this first one is.
        self._work = Work(slices=1)
        self._timeline = NO_TIMELINE
        # The SQLSTATE with which the running statement has failed.
        self._failure: str | None = None
        self.runs = 1
        """The lists of parameters that the running statement has run for."""
        self.is_swept = False
        """Whether the sweep looks at it.  That goes on between short statements."""
        self.ended = self.counted = 0
        """Statements that it has ended, and how many of them the server has counted."""
        self.parameters: Sequence[Parameter] = ()
        """The parameters of the running statement."""
        self._now = trio.lowlevel.current_clock().current_time
        self._opened = self._now()
        # Start of the wait for the next statement.
        self._idle_since = self._opened
        # The times since `_counted_at`, which pg_stat_database has not counted yet.  A running statement or pause counts at its end.
        self._counted_at, self._active_s, self._idle_in_transaction_s = self._opened, 0.0, 0.0
        self._backlog = Backlog(self._opened)
        self.database_id: int | None = None
        """None if the node did not know the catalogue at the log-in."""
        self.is_abandoned = False
        """Whether the connection has ended without a Bye or Terminate."""
        self.encryption: Encryption | None = None
        self.sender: SenderInfo | None = None
        """Its progress, while it streams from a replication slot."""
        # Why `scope` was cancelled; None if the client has disconnected.
        self._interruption: SqlError | None = None
        self.cancel_secret: int | None = None
        """What another connection must know to cancel the statement; None if it cannot."""
        self.scope = trio.CancelScope()
        """The scope in which the connection serves the session.  An interruption cancels it."""
        self.is_interrupted = False
        """Whether `scope` is cancelled.  Asking the scope would read the clock."""
        self.send_scope = trio.CancelScope()
        """The scope of the latest send within a statement.  It is shielded from interruptions, so that no message is cut."""
        self.ending: SqlError | None = None
        """If set, no further statement starts, and the session ends with this error."""
        self.is_pipeline_cancelled = False
        """A cancel request has come since the current pipeline began, so its remaining statements must not run."""
        self.watch: Callable[[], bool] = lambda: False
        """Starts to read the connection while a statement runs.  Returns whether it needs no further call before `note_input`."""
        state.locks.end_session = partial(self.end_with, at_once=True)

    # Called by the server.

    def interrupt(self, reason: SqlError | None) -> None:
        """Stop the session's current work.  A running statement ends with `reason`; None means that the client has disconnected."""
        # The time of a transaction also runs out between its statements, while the next one waits for a busy loop.
        is_given_up = isinstance(reason, TransactionTimeoutError) or (self.running_id and self.ending is None)
        if is_given_up and not self.is_interrupted:
            self._note_given_up()
        self._interruption, self.is_interrupted = reason, True
        self.scope.cancel()
        self.limit_last_send()

    def _note_given_up(self) -> None:
        now = self._now()
        statement_s = now - self._began
        waited_s = statement_s if self.running_id and now >= self.deadline else self._transaction_age_s(now)
        self._running_statements.admission.note_given_up(self.state, waited_s, statement_s)

    def _admitted_s(self, now: float) -> float:
        """Return the time of the running statement, without its wait for admission."""
        return now - max(self._began, self.state.admitted_at)

    def _transaction_age_s(self, now: float) -> float:
        transaction = self.state.transaction
        return now - self._began if transaction is None else (self.executor.now() - transaction.now) / 1e6

    def usage(self, now: float) -> Running | None:
        """Return what its transaction does; None if it needs no slot."""
        state, admission, usage, running_s = self.state, self._running_statements.admission, Usage.SHORT, 0.0
        if not self.running_id:
            # The next statement may wait in the socket, unless the loop has polled since.
            if state.needs_admission or self._idle_since < admission.swept_at - self.limits.sweep_seconds:
                return None
        elif (running_s := self._admitted_s(now)) > self.limits.sweep_seconds:
            if self._timeline.marks:
                self._timeline.fold(now)
            if (purpose := self._timeline.sums().present) is Purpose.SLEEP or self.sender is not None:
                return None
            if running_s > admission.stalled_s:
                if purpose not in _STALLED_USAGES or self.is_interrupted:
                    return None
                usage = _STALLED_USAGES[purpose]
        return Running(usage, min(self._transaction_age_s(now), now - state.admitted_at), running_s)

    def limit_last_send(self) -> None:
        """If the session was interrupted to end, wait only briefly for a client that does not take the rest of a message."""
        if self.ending is not None and self.is_interrupted:
            self.send_scope.deadline = min(self.send_scope.deadline, self._now() + self.limits.linger_seconds)

    def shut_down(self, *, at_once: bool) -> None:
        """End the session with 57P01, at once or after its statement."""
        self.end_with(ShutdownError("the node is stopping", hint="Connect to another node of the cluster."), at_once=at_once)

    def end_with(self, error: SqlError, *, at_once: bool = False) -> None:
        """End the session with an error, at once or after its statement."""
        self.ending = error
        if at_once or not self.running_id:
            self.interrupt(error)

    def allow_listening(self) -> None:
        """Record that the client can receive notifications."""
        self.state.listener.disconnect = self.end_with

    def sweep(self, now: float) -> bool | None:
        """Stop the running statement after its timeout.  If it has run for a while, start to read the connection.

        Returns whether the client is behind; None if its statement is long, or waits for admission.
        """
        if self.state.admitted_at == NEVER and now < (deadline := min(self.deadline, self._transaction_deadline)):
            if now - self._began >= self.limits.watch_seconds and self.watch() and self.state in self.state.admission.waiting:
                self._running_statements.park(self, deadline)
            return None
        is_behind: bool | None = self._backlog.check(now, self._active_s + (now - self._began if self.running_id else 0.0), self.ended)
        if self.running_id and (now > self._timeline.lateness.since or len(self._timeline.marks) >= MARKS_MAX):
            self._timeline.fold(now)
        if self.running_id and self._work.slices < FREE_SLICES and self._admitted_s(now) < SHORT_S:
            self._running_statements.short_swept += 1
        elif self.running_id:
            is_behind = None
            self._running_statements.has_long |= self.sender is None
        if not self.running_id:
            self.is_swept = now - self._idle_since < self.limits.sweep_seconds or self.state in self.state.admission.slots
            is_behind = is_behind and self.is_swept  # no later sweep would take it back
        elif now >= self._transaction_deadline:
            self._end_long_transaction()
        elif now >= self.deadline:
            self.interrupt(QueryCanceledError("canceling statement due to statement timeout"))
            self.deadline = NEVER
        elif now - self._began >= self.limits.watch_seconds:
            self.watch()
        return is_behind

    @property
    def idle_deadline(self) -> float:
        """Return the time at which a timeout ends the session unless a statement comes, `NEVER` without one."""
        settings, is_in_txn_block = self.state.settings, self.state.transaction is not None
        if self.running_id:
            return NEVER
        timeout_ms = settings.idle_timeouts_ms[is_in_txn_block]
        return min(self._idle_since + timeout_ms / 1000 if timeout_ms else NEVER, self._transaction_deadline if is_in_txn_block else NEVER)

    def end_idle(self) -> None:
        """End the session, because its `idle_deadline` has passed."""
        if self.state.transaction is None:
            self.end_with(IdleSessionError("terminating connection due to idle-session timeout"))
        elif self.idle_deadline == self._transaction_deadline:
            self._end_long_transaction()
        else:
            message = "terminating connection due to idle-in-transaction timeout"
            self.end_with(IdleInTransactionError(message, detail="The open transaction was rolled back."))

    def _end_long_transaction(self) -> None:
        self._transaction_deadline = NEVER
        self.end_with(TransactionTimeoutError("terminating connection due to transaction timeout"), at_once=True)

    def cancel_by_request(self, *, is_ended: bool) -> None:
        """Cancel the running statement, if any, or end the session, at another session's request."""
        if is_ended:
            self.end_with(AdminShutdownError("terminating connection due to administrator command"), at_once=True)
            return
        self.is_pipeline_cancelled = True
        if self.running_id:
            self.interrupt(QueryCanceledError("canceling statement due to user request"))
        else:
            self._note_given_up()  # its next statement may wait in the socket

    def count_times(self, *, has_ended: bool = False) -> None:
        """Add its times to those of its database; at its end also the reason for that."""
        if self.database_id is None:
            return
        counts, now = self.counters.of_database(self.database_id), self._now()
        counts.session_s += now - self._counted_at
        counts.active_s += self._active_s
        self._backlog.active_s -= self._active_s
        counts.idle_in_transaction_s += self._idle_in_transaction_s
        self._counted_at, self._active_s, self._idle_in_transaction_s = now, 0.0, 0.0
        if has_ended and isinstance(self.ending, AdminShutdownError | ShutdownError):
            counts.killed += 1
        elif has_ended:
            counts.fatal += self.ending is not None
            counts.abandoned += self.ending is None and self.is_abandoned

    @property
    def running_s(self) -> float:
        """Return the age of the running statement, or 0."""
        return self._now() - self._began if self.running_id else 0.0

    @property
    def _shown_statement(self) -> str:
        return without_passwords(self._text[: self.limits.shown_statement_chars_max])

    def info(self, node_id: int, now_us: int) -> SessionInfo:
        """Return a description of the session.  now_us: the wall clock."""
        now, is_running = self._now(), bool(self.running_id)
        since = self._began if is_running else self._idle_since
        began_us = now_us - int((now - self._began) * 1_000_000)
        if self.state.transaction is not None:
            # The two clocks are read at different moments, which must not put a statement before its transaction.
            began_us = max(began_us, self.state.transaction.now)
        return SessionInfo(
            node_id=node_id,
            session_id=self.session_id,
            user=self.state.login_user,
            database=self.state.database,
            application=self.state.settings["application_name"],
            opened_us=now_us - int((now - self._opened) * 1_000_000),
            state="active" if is_running else _IDLE_STATES[self.state.status],
            since_us=now_us - int((now - since) * 1_000_000),
            statement=self._shown_statement,
            host=self.state.host,
            statement_began_us=began_us if self._text else None,
            port=self.state.ends[0][1] if self.state.ends else None,
            encryption=self.encryption,
            sender=self.sender,
            times=self._timeline.times(now) if is_running else None,
            progress=self._timeline.progress if is_running else None,
        )

    @property
    def attempt(self) -> bytes | None:
        """Return the id of the attempt that it runs."""
        txn = self.state.statement_txn if self.state.transaction is None else self.state.transaction.txn
        return None if txn is None else txn.attempt

    def describe(self, node_id: int, now_us: int) -> OpenTransactionInfo | None:
        """Describe the open transaction, or the statement that runs outside one; None without either.  now_us: the wall clock."""
        transaction, is_running = self.state.transaction, bool(self.running_id)
        if transaction is None and (not is_running or self.sender is not None):
            return None
        txn = self.state.statement_txn if transaction is None else transaction.txn
        done = None if txn is None else txn.describe()
        if is_running:
            state = "committing" if done is not None and done.is_committing else "running"
        else:
            state = "failed" if self.state.status is TransactionStatus.FAILED else "idle"
        running_us = int((self._now() - self._began) * 1_000_000)
        return OpenTransactionInfo(
            node_id=node_id,
            session_id=self.session_id,
            attempt=None if done is None else done.attempt,
            started_us=now_us - running_us if transaction is None else transaction.now,
            state=state,
            statement=self._shown_statement,
            read_timestamp=None if done is None else done.read_timestamp,
            writes=0 if done is None else done.writes,
            bytes=0 if done is None else done.bytes,
            user=self.state.login_user,
            snapshots=() if transaction is None else transaction.snapshots,
            database_id=None if transaction is None else transaction.only_database_id(self.state.database),
        )

    # Called by the connection.

    def note_input(self) -> None:
        """Record that bytes, or the end of the connection, have arrived while no task reads."""
        self._running_statements.unpark(self.state)

    def new_scope(self) -> trio.CancelScope:
        """Replace `scope`, and return it."""
        self.scope, self.is_interrupted = trio.CancelScope(), False
        return self.scope

    def begin_statement(self, running_id: int, text: str, timeout_ms: int = 0) -> None:
        """Record that a statement begins.  timeout_ms: 0 for the session's setting."""
        state = self.state
        self.running_id, state.has_committed = running_id, False
        self._text = state.query_text = text
        self._began = self._now()
        self._timeline = Timeline(self._now, self._began, [], self._running_statements.lateness)
        TIMELINE.set(self._timeline)
        self._running_statements.begun += 1
        if self._work.slices:
            self._work = begin_work()
        if state.transaction is not None:
            self._idle_in_transaction_s += self._began - self._idle_since
        if state.memory.taken_bytes or state.memory.earlier_bytes:
            state.memory.begin_statement()
        if timeout_ms or state.settings.statement_timeout_ms or state.settings.transaction_timeout_ms:
            self.restart_timeout(timeout_ms)
        else:
            self.deadline = self._transaction_deadline = NEVER
        if not self.is_swept:
            self.is_swept, self._running_statements.sessions[self] = True, None
            self._running_statements.wake_sweep()

    def begin_stream(self, sender: SenderInfo) -> None:
        """Record that the running statement streams from a replication slot, which has no time limit."""
        self.sender, self.deadline, self._transaction_deadline = sender, NEVER, NEVER

    def end_stream(self) -> None:
        """Record the end of a stream.  Its time is no latency of a statement."""
        self.sender, self._began = None, self._now()
        self._timeline.marks, self._timeline = NO_MARKS, Timeline(self._now, self._began, [], self._running_statements.lateness)
        TIMELINE.set(self._timeline)

    def restart_timeout(self, timeout_ms: int = 0) -> None:
        """Give a statement, such as the next of a text, its own time.  timeout_ms: 0 for the setting as it is now."""
        now = self._now()
        self.deadline = now + ((timeout_ms or self.state.settings.statement_timeout_ms) / 1000 or NEVER)
        self._time_transaction(now)

    def _time_transaction(self, now: float) -> None:
        """Start the time of a new transaction, or of one in which the timeout has just been set."""
        state = self.state
        if not (timeout_ms := state.settings.transaction_timeout_ms):
            self._transaction_deadline = NEVER
        elif self._transaction_deadline == NEVER or state.transaction is None or state.ended_transactions != self._timed_transaction:
            self._transaction_deadline, self._timed_transaction = now + timeout_ms / 1000, state.ended_transactions

    def end_statement(self) -> None:
        """Record that the statement has ended.  With no `runs` it only counts as work of the session."""
        state, running, runs = self.state, self._running_statements, self.runs
        state.statement_txn = state.query_text = None
        self.running_id, state.inputs = 0, NO_INPUTS
        now = self._idle_since = self._now()
        seconds = now - self._began
        self._active_s += seconds
        self.ended += 1
        running.ended += 1
        if runs == 1:
            running.outcomes.recent.append(seconds)
        elif runs:
            running.outcomes.recent += [seconds / runs] * runs
            running.begun += runs - 1
        if runs:
            text, comment = split_trace(self._text) if TRACE_KEY in self._text else (self._text, "")
            running.statistics.record(
                state.login_user, state.database, text, seconds, self._failure is not None, now, runs, self.parameters
            )
            if seconds >= state.settings.logged_from_s or seconds > SLOW_S or running.spans is not None:
                self._report(TracedText(text, comment), now)
        self.parameters, self._failure, self.runs, self._timeline.marks = (), None, 1, NO_MARKS
        self._text = self._text[: self.limits.shown_statement_chars_max]
        if state.settings.limits_pauses:
            if state.transaction is not None:
                self._time_transaction(now)
            self.watch_pause()
        else:
            self._transaction_deadline = NEVER

    def _report(self, traced: TracedText, now: float) -> None:
        """Tell the log, the slow statements and the spans of a statement that ends, as far as they want it."""
        state, running, seconds = self.state, self._running_statements, now - self._began
        user, database, times = state.login_user, state.database, partial(self._timeline.times, now)
        if seconds >= state.settings.logged_from_s:
            shown = without_passwords(self._text[:STATEMENT_CHARS_MAX])
            _LOG.info("process %d of %r in %r: duration: %.3f ms  statement: %r", state.pid, user, database, seconds * 1000, shown)
        if seconds > SLOW_S:
            slow = running.slow_statements
            slow.record(user=user, database=database, text=traced.text, parameters=self.parameters, seconds=seconds, times=times)
        if running.spans is not None:
            running.spans.record(state, traced, times(), self._failure)

    def watch_pause(self) -> None:
        """Have the sweep end the session if it stays idle beyond a timeout."""
        if self.idle_deadline < NEVER:
            self._running_statements.limited[self] = None
            self._running_statements.wake_sweep()

    def fail_statement(self, error: Exception) -> SqlError:
        """Fail the open transaction, and return the error for the client.

        A bug is logged under the session's number, and the client does not see its details.
        """
        self.state.fail_transaction()
        self._running_statements.admission.note_failure(self.state)
        try:
            shown = self._error_for_client(error)
            self._failure = shown.sqlstate if self.running_id else None
            self._running_statements.outcomes.record_error(shown)
            if shown.sqlstate == "40001" and self.state.is_postgres_client and not self.state.settings.is_postgres_mode:
                self._running_statements.on_strict_conflict(self.state.database)
            return shown
        finally:
            clear_frames(error)

    def _error_for_client(self, error: Exception) -> SqlError:
        if isinstance(error, SqlError):
            if error.sqlstate in _OF_OTHER_DIALECTS and self.running_id and self.state.settings["dialect"] == "postgresql":
                add_dialect_hint(error, self._text)
            return error
        if isinstance(error, ProtocolError):
            return ProtocolViolationError(str(error))
        if isinstance(error, RecursionError):
            return StatementTooComplexError("the statement is nested too deeply")
        _LOG.error("internal error in session %d, statement %.200r", self.session_id, self._shown_statement, exc_info=error)
        hint = f"The log of the node has more, under session {self.session_id}; please report it."
        return InternalError("internal error", hint=hint)

    def take_interruption(self) -> tuple[SqlError | None, int]:
        """End the interrupted statement.  Return why, None if the client has disconnected, and the statement's number, 0 if none ran."""
        reason, self._interruption = self._interruption, None
        running_id = self.running_id
        if running_id:
            if reason is not None and self.state.has_committed:
                reason = UnknownOutcomeError(
                    f"{reason.message}, after it had committed",
                    detail="The statement's committed changes stay, but it did not finish.",
                    hint="Check the data before you run it again.",
                )
            self._failure = _CONNECTION_FAILURE if reason is None else reason.sqlstate
            self.end_statement()
            self.state.fail_transaction()
            if reason is not None:
                self._running_statements.outcomes.record_error(reason)
        return reason, running_id

    async def end(self) -> None:
        """Roll back the open transaction, drop temporary tables, and release locks."""
        transaction = self.state.transaction if self.state.status is TransactionStatus.ACTIVE and self.ending is None else None
        # Patient programs also close their sessions without a commit, but not after writes.
        if transaction is not None and (self.is_abandoned or transaction.has_written):
            self._note_given_up()
        if self.state.transaction is not None or self.state.temporary.schema_id is not None or self.state.locks.claims:
            try:
                await self.executor.end(self.state)
            except Exception:
                # The root of the clean-up: the client must still learn why its session ends.
                _LOG.exception("internal error at the end of session %d", self.session_id)
