"""Admission control: a gateway runs as many transactions as it can finish, and the others wait before their first statement.

    first statement ─▶ a slot is free ─▶ the transaction runs to its end, and passes the slot on
                    └▶ queue ─▶ clients are patient: oldest first, for as long as it takes
                             └▶ many clients give up: newest first, and the others get 53000 shortly before they would give up

Each sweep of the sessions counts the slots anew, without the transactions that are idle or wait, and lets `dsdb.load_control` choose
their number.

Invariants:
- While no client gives up and no lease is in danger, a transaction waits only for the few sweeps in which the slots multiply.
- A transaction waits at most once, and has had no effect by then.  A session with locks never waits.
- No transaction counts for longer than a few seconds, so the queue always moves.
- A transaction is refused only if clients of its tenant have given up, and many clients have done so for at least a second.
- BEGIN neither waits nor fails.  A client that ignored its error would commit the following statements one by one.

Not here: the evidence of an overload (`overload`), what a session uses (`session`), and the reports of leaseholders
(`dsdb.node.foreground`).
"""

import math
import re
import sys
from collections import Counter, OrderedDict
from collections.abc import Callable, Mapping
from itertools import islice
from typing import ClassVar

import trio

from dsdb.env.pending import Pending
from dsdb.load_control import AGE_PART, SLOTS, SLOTS_MIN, Load, Running, Usage, decide
from dsdb.session.overload import CONFIRMED_S, PATIENCE_S_MAX, PROBE_EVERY, STALLED_S, Overload, Tenant
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.session.state.session_state import SessionState, TransactionSlots
from dsdb.timeline import Purpose

RESERVED_SLOTS = 8
"""Further slots for administrators.  They are limited, because applications connect as superusers too."""
LAG_SAMPLE_S_MAX = 0.15
"""Limit of one sample in the average lag, so that a single stall changes nothing."""

# The transactions that take a slot.
STALLED_LAGS = 10
"""A statement is long, or blocked by a lock or a failed range, once it has run for STALLED_S plus so many lags.  The average
lag covers as many sweeps."""
ANSWER_S_MAX = 2.0
"""The queue moves within this time.  Older transactions lose their slots (in an overload only after the clients' patience), and
refusals come no later."""
CONVOY_S = 30.0
"""Waits for locks and ranges are a convoy, and not a blockage, if all would end within this time at the present rate."""

# The queue in an overload.
STALE_PART = 1 - AGE_PART
"""After this part of the clients' patience, the remainder is too short to run a transaction.  So it comes last, and may be refused.
Earlier refusals bring more retries.  After later ones clients time out and reconnect, which costs far more."""
REFUSAL_S_MIN = 0.5
"""No transaction is refused sooner.  A client that gives up sooner on a running one proves nothing."""
RETRY_S = 0.2
"""A session that returns so soon after a wait in vain has not backed off."""
CANDIDATES_MAX = 64
"""One decision looks at so many waiting transactions, and one sweep refuses so many.  That bounds the cost of a long queue."""
TENANTS_COMPARED = 16
"""A free slot goes to one of so many tenants whose turn is next."""

_CHARS_MAX = 4096
_COMMENTS = r"(?:\s|/\*.*?\*/|--[^\n]*)*+"
_CHEAP_VALUE = r"(?:1|(?:pg_catalog\.)?(?:pg_advisory_unlock_all|lastval|currval)\([^()]*\))"
_CHEAP = re.compile(rf"(?is){_COMMENTS}(?:(?:SHOW|SET|RESET|CANCEL|DISCARD|DEALLOCATE|CLOSE|UNLISTEN)\b|SELECT\s+{_CHEAP_VALUE}[\s;]*$)")
"""Statements that never wait.  Pools and drivers send them after a commit, which their error would seem to deny."""
_ADMINISTRATIVE = re.compile(
    rf"(?is)\A{_COMMENTS}(?:ALTER|CREATE|DROP|GRANT|REVOKE|PAUSE|RESUME)\b|\b(?:system\.|pg_stat_|pg_locks|pg_\w+_backend)"
)
_TOOLS = ("psql", "dsdb ")
"""How the application names of administrators' tools begin."""


class OverloadedError(SqlError):
    """The node is overloaded."""

    sqlstate = "53000"


def _tenant_of(session: SessionState) -> Tenant:
    return Tenant(session.database, session.login_user, session.settings["application_name"])


class _Waiter(Pending[bool], kw_only=True):
    """A transaction in a queue.  The result says whether it is admitted."""

    purpose: ClassVar[Purpose] = Purpose.ADMISSION
    since: float
    requested_at: float
    """When its client began to wait, perhaps for its log-in."""
    is_probe: bool
    is_retry: bool
    is_new: bool
    """Its client has just connected, and may have waited for an unknown time before the node accepted it."""


class Admission(TransactionSlots):
    """One for each gateway."""

    is_limited = True

    def __init__(self) -> None:
        super().__init__()
        self.limit = SLOTS
        self._fixed_limit = 0
        """The limit that the operator has chosen; 0 if it adapts."""
        self.waiting: dict[SessionState, _Waiter] = {}
        """The oldest first."""
        self._queues: dict[Tenant, OrderedDict[SessionState, _Waiter]] = {}
        """The same by tenant, in the order of their turns.  None is empty."""
        self._administrators: set[SessionState] = set()
        """Those that have taken reserved slots."""
        self._overload = Overload()
        self._contenders: set[SessionState] = set()
        """Those that would have slots in an overload, whatever their age, …"""
        self._blocked: set[SessionState] = set()
        """… and those that wait for locks or ranges, both as of the last sweep."""
        self._unblocked = 0.0
        """Such waits that have succeeded in about the last second."""
        self.swept_at = -math.inf
        self._lag_s = self._last_lag_s = 0.0
        """The average lag of the sweeps, and the last one."""
        self._crowd_leaves_at = -math.inf
        """Until then transactions may run that began before the slots were cut.  Their ages do not tell how many slots are right."""
        self._rates: dict[Tenant, float] = {}
        """The admissions from each queue in about the last second."""
        self.stalled_s = STALLED_S
        """The time after which a statement is no longer short."""
        self.remote_lag_s: Callable[[int], float] = lambda _: 0.0
        """Returns the highest lag of the nodes that owe this one at least so many answers."""
        self.on_wait: Callable[[], None] = lambda: None
        """Wakes the sweep, without which idle transactions would keep their slots."""
        self.on_leave: Callable[[SessionState], None] = lambda _: None
        """Learns that a session has left its queue."""
        self.queued = self.refused = self.abandoned = 0
        """Transactions since the start that have waited, were refused, and whose clients gave up in the queue."""
        self.waited_s = 0.0

    def configure(self, *, is_enabled: bool, slots: int) -> None:
        """Obey the cluster's settings.  slots: their fixed number, or 0 to adapt it."""
        fixed = slots if is_enabled else sys.maxsize
        if fixed != self._fixed_limit:
            self._fixed_limit, self.limit = fixed, fixed or SLOTS
            self.admit_next()

    @property
    def is_off(self) -> bool:
        """Whether a setting lets all transactions run."""
        return self._fixed_limit == sys.maxsize

    @property
    def is_overloaded(self) -> bool:
        """Whether transactions wait, and many clients give up."""
        return bool(self.waiting and self._overload.patience_s)

    @property
    def is_refusing(self) -> bool:
        """Whether that has lasted, so that it refuses transactions."""
        return self._overload.is_confirmed and bool(self.waiting)

    def sheds(self, host: str, tenant: Tenant | None) -> bool:
        """Tell whether a new client would add to the present overload.  tenant: None if only its host is known."""
        return any(each.host == host for each in self.waiting) if tenant is None else tenant in self._overload.impatient

    @property
    def is_starved(self) -> bool:
        """Whether even a few transactions are too slow for their clients."""
        return self.limit < 2 * SLOTS_MIN

    def note_lost_log_in(self) -> None:
        """Record that a client of the present overload has left before its log-in."""
        self._overload.prolong(trio.current_time())

    async def wait(self, session: SessionState, text: str) -> None:
        """Admit the transaction of a statement that has found no free slot, unless the statement is cheap.  Raises OverloadedError."""
        if _CHEAP.match(text, 0, _CHARS_MAX) or session.status is TransactionStatus.FAILED:
            return
        if session.locks.claims or self._takes_reserved_slot(session, text):
            self.slots.add(session)
        elif not await self._wait_in_queue(session):
            self.refused += 1
            raise OverloadedError(
                "the node is overloaded, and did not run the statement",
                detail="The transaction has had no effect.",
                hint="Retry the transaction after a pause, or at another node.",
            )
        session.needs_admission = False

    def _takes_reserved_slot(self, session: SessionState, text: str) -> bool:
        if session.settings["is_superuser"] != "on":
            return False
        self._administrators &= self.slots
        is_tool = session.settings["application_name"].startswith(_TOOLS)
        if len(self._administrators) < RESERVED_SLOTS and (is_tool or _ADMINISTRATIVE.search(text, 0, _CHARS_MAX)):
            self._administrators.add(session)
        return session in self._administrators

    async def _wait_in_queue(self, session: SessionState) -> bool:
        self.on_wait()
        self.queued += 1
        tenant, now = _tenant_of(session), trio.current_time()
        is_retry = session.has_waited_in_vain and now - session.admitted_at < RETRY_S
        requested_at = session.connected_at if now - session.connected_at < min(self._overload.patience_s, ANSWER_S_MAX) else now
        is_probe, is_new = not self.queued % PROBE_EVERY, now - session.connected_at < PATIENCE_S_MAX
        waiter = _Waiter(since=now, requested_at=requested_at, is_probe=is_probe, is_retry=is_retry, is_new=is_new)
        self.waiting[session] = self._queues.setdefault(tenant, OrderedDict())[session] = waiter
        session.admitted_at, session.connected_at = math.inf, -math.inf
        if session in self.slots:
            self.remove(session)  # it has kept the slot to send its last result
        try:
            return await waiter.wait()
        finally:
            session.admitted_at, session.has_waited_in_vain = trio.current_time(), not waiter.peek()
            self.waited_s += session.admitted_at - waiter.since
            if session in self.waiting:
                self._dequeue(tenant, session)

    def _dequeue(self, tenant: Tenant, session: SessionState) -> _Waiter:
        del self._queues[tenant][session]
        if not self._queues[tenant]:
            del self._queues[tenant]
        self.on_leave(session)
        return self.waiting.pop(session)

    def pass_slot(self, session: SessionState, *, is_streaming: bool) -> None:
        """Give the slot that a session has freed to a waiting transaction, unless most of its result is still to be computed."""
        if is_streaming:
            self.slots.add(session)
        self.admit_next()

    def admit_next(self) -> None:
        """Give the free slots to waiting transactions."""
        while self.waiting and len(self.slots) < self.limit:
            self._admit(self._next_tenant())

    def remove(self, session: SessionState) -> None:
        """Forget the last transaction of a session."""
        for sessions in (self.slots, self._administrators, self._contenders, self._blocked):
            sessions.discard(session)
        self.admit_next()

    def _admit(self, tenant: Tenant) -> None:
        queue = self._queues[tenant] = self._queues.pop(tenant)
        session = next(iter(queue))
        rate = self._rates[tenant] = self._rates.get(tenant, 0.0) + 1
        if not self._has_patient_client(tenant):
            # If all can be served in time, the newest must not go first: the oldest would give up, and prove an overload for ever.
            stale_s = STALE_PART * self._overload.patience_s
            if len(queue) > rate * stale_s or (not self._overload.is_confirmed and trio.current_time() - queue[session].since > stale_s):
                session = self._newest(queue)
        self.slots.add(session)
        session.admitted_at = trio.current_time()
        self._dequeue(tenant, session).settle(True)

    def _has_patient_client(self, tenant: Tenant) -> bool:
        oldest = next(iter(self._queues[tenant].values()))
        return tenant not in self._overload.impatient or trio.current_time() - oldest.since > 2 * self._overload.patience_s

    def _newest(self, queue: OrderedDict[SessionState, _Waiter]) -> SessionState:
        """Prefer a first attempt.  Otherwise retries would make new requests fail too, and keep an overload alive after its cause."""
        recent = trio.current_time() - AGE_PART * self._overload.patience_s
        newest = [session for session, waiter in islice(reversed(queue.items()), CANDIDATES_MAX) if waiter.requested_at >= recent]
        return min(newest, key=lambda session: queue[session].is_retry, default=next(reversed(queue)))

    def _next_tenant(self) -> Tenant:
        """Choose a tenant whose database, and then whose role, has the fewest slots.  So they share time, and not only turns."""
        queues, overload = self._queues, self._overload
        if len(queues) == 1:
            return next(iter(queues))
        stale_at = trio.current_time() - STALE_PART * overload.patience_s
        fresh = (each for each in queues if self._has_patient_client(each) or next(reversed(queues[each].values())).since > stale_at)
        databases, roles = Counter([each.database for each in self.slots]), Counter([each.login_user for each in self.slots])
        return min(
            islice(fresh, TENANTS_COMPARED), key=lambda each: (databases[each.database], roles[each.role]), default=next(iter(queues))
        )

    def note_given_up(self, session: SessionState, waited_s: float, statement_s: float) -> None:
        """Record that a client no longer waits for its transaction.  That is evidence only if a crowd has delayed it.

        waited_s: the time that the client has limited, as far as it is known.  statement_s: that since its last statement began.
        """
        self.note_failure(session)
        now, overload = trio.current_time(), self._overload
        was_limited = now < overload.limits_transactions_until
        if (waiter := self.waiting.get(session)) is not None:
            self.abandoned += 1
            # The client may have been idle since its BEGIN, or have waited for its log-in before that.
            queued_s = now - waiter.requested_at
            waited_s = min(max(waited_s, queued_s), queued_s + CONFIRMED_S)
            self._count_given_up(now, _tenant_of(session), waited_s, is_probe=waiter.is_probe)
            if not waiter.is_new:
                overload.note_queued(now, waited_s)
        elif waited_s >= REFUSAL_S_MIN and self._was_in_crowd(session, statement_s):
            self._count_given_up(now, _tenant_of(session), waited_s, is_probe=False)
            # The statement may have waited in its socket for a whole iteration of the loop.
            statement_s = max(statement_s, now - self.swept_at, self._last_lag_s)
            overload.note_running(now, transaction_s=waited_s, statement_s=statement_s, lag_s=self._last_lag_s)
        if not was_limited and now < overload.limits_transactions_until and self.limit > SLOTS and not self._fixed_limit:
            self.limit, self._crowd_leaves_at = SLOTS, now + min(waited_s, ANSWER_S_MAX)

    def _was_in_crowd(self, session: SessionState, statement_s: float) -> bool:
        """Tell whether an admitted transaction has competed with many others."""
        is_crowded = self.waiting or self._overload.patience_s or len(self._contenders) >= SLOTS
        # A lagging loop sweeps between a client's last short statement and the end of its session, and finds it idle.
        has_competed = session in self._contenders or session in self.slots or statement_s < self.stalled_s
        return bool(is_crowded and has_competed)

    def _count_given_up(self, now: float, tenant: Tenant, waited_s: float, *, is_probe: bool) -> None:
        overload = self._overload
        stands_for_refused = is_probe and overload.is_confirmed and tenant in overload.impatient
        clients, queued = len(self.waiting) + len(self._contenders), len(self._queues.get(tenant, ()))
        if self.waiting and not overload.patience_s:
            # Nothing commits until the order changes, and that causes no errors.  So it needs less evidence than refusals do.
            clients = min(clients, round(sum(self._rates.values())))
        overload.note(now, tenant, waited_s, weight=PROBE_EVERY if stands_for_refused else 1, clients=clients, queued=queued)

    @property
    def is_calm(self) -> bool:
        """Whether nothing waits, and all is as at the start."""
        return (self.limit == SLOTS or self.is_off) and not (self.waiting or self._overload.patience_s or self._contenders)

    def sweep(self, now: float, lag_s: float, usages: Mapping[SessionState, Running]) -> None:
        """Count the slots anew, adapt their number, and admit or refuse."""
        self._overload.review(now)
        patience_s = self._overload.patience_s
        blocked = {session for session, running in usages.items() if running.usage is Usage.WAIT}
        kept = math.exp(self.swept_at - now)
        self._rates = {tenant: rate * kept for tenant, rate in self._rates.items() if rate >= 1}
        self._unblocked = self._unblocked * kept + len(self._blocked - blocked)
        self._blocked, self.swept_at = blocked, now
        self._contenders = set(usages) if self._unblocked * CONVOY_S > len(blocked) else usages.keys() - blocked
        counted = {
            session: running
            for session, running in usages.items()
            if running.transaction_s < max(ANSWER_S_MAX, patience_s)
            and (running.usage is Usage.SHORT or (patience_s and session in self._contenders))
        }
        self.slots = set(counted)
        self._adapt(lag_s, list(counted.values()))
        self.admit_next()
        if self.is_refusing:
            self._refuse(now - min(max(STALE_PART * patience_s, REFUSAL_S_MIN), ANSWER_S_MAX))

    def note_failure(self, session: SessionState) -> None:
        """Record that a statement has failed, so that the end of its wait is no progress."""
        self._blocked.discard(session)

    def _adapt(self, lag_s: float, running: list[Running]) -> None:
        remote_lag_s = self.remote_lag_s(len(running) // 4 + 1)
        lasting_lag_s, self._last_lag_s = max(min(lag_s, self._last_lag_s), remote_lag_s), lag_s
        self._lag_s += (min(lag_s, LAG_SAMPLE_S_MAX) - self._lag_s) / STALLED_LAGS
        average_lag_s = max(self._lag_s, min(remote_lag_s, LAG_SAMPLE_S_MAX))
        self.stalled_s = STALLED_S + STALLED_LAGS * average_lag_s
        if self._fixed_limit:
            return
        load = Load(
            slots=self.limit,
            running=running,
            waiting=len(self.waiting),
            patience_s=self._overload.patience_s,
            limits_transactions=self.swept_at < self._overload.limits_transactions_until,
            has_crowd=self.swept_at < self._crowd_leaves_at,
            last_lag_s=max(lag_s, remote_lag_s),
            lasting_lag_s=lasting_lag_s,
            average_lag_s=average_lag_s,
        )
        self.limit = decide(load).slots

    def _refuse(self, requested_by: float) -> None:
        due = (
            (tenant, session)
            for tenant, queue in self._queues.items()
            if tenant in self._overload.impatient
            for session, waiter in queue.items()
            if waiter.requested_at <= requested_by and not waiter.is_probe
        )
        for tenant, session in list(islice(due, CANDIDATES_MAX)):
            self._dequeue(tenant, session).settle(False)
