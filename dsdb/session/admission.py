"""Admission control: a gateway runs as many transactions as it can finish, and the others wait before their first statement.

    first statement ─▶ a slot is free ─▶ the transaction runs to its end, and passes the slot on
                    └▶ queue ─▶ clients are patient: oldest first, for as long as it takes
                             └▶ many clients give up: newest first, and the others get 53000 shortly before they would give up

Each sweep of the sessions counts the slots anew, without the transactions that are idle or wait.  It also adapts their number.
A queue puts the whole wait of a transaction into its first statement, which fails clients that limit the time of each statement.
So the number depends on what clients have shown:

    nobody gives up               as many as want to run, unless an event loop lags so much that leases are in danger
    they give up on statements    as many as keep the running statements short
    they give up on transactions  as few as keep the node busy, so that the running transactions are short

Invariants:
- While no client gives up and no lease is in danger, a transaction waits only for the few sweeps in which the slots multiply.
- A transaction waits at most once, and has had no effect by then.  A session with locks never waits.
- No transaction counts for longer than a few seconds, so the queue always moves.
- A transaction is refused only if clients of its tenant have given up, and many clients have done so for at least a second.
- BEGIN neither waits nor fails.  A client that ignored its error would commit the following statements one by one.

Not here: what a session uses (`session`), and the reports of leaseholders (`dsdb.node.foreground`).
"""

import enum
import math
import re
import sys
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Mapping
from itertools import islice
from typing import ClassVar, NamedTuple

import trio

from dsdb.env.pending import Pending
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.session.state.session_state import SessionState, TransactionSlots
from dsdb.timeline import Purpose

# The number of slots.
SLOTS, SLOTS_LAGGING, SLOTS_MIN = 32, 16, 4
"""Slots at the start; the fewest to which lag reduces them; the fewest while clients give up."""
RESERVED_SLOTS = 8
"""Further slots for administrators.  They are limited, because applications connect as superusers too."""
FALL, RISE, DECAY = 0.93, 1.02, 0.998
"""Factors of the number of slots at each sweep.  Unused slots decay slowly, so that the next burst finds them."""
LAG_SAFE_S, LAG_UNSAFE_S = 0.5, 0.75
"""Lags of an event loop below which the slots may grow, and above which they must fall.  A store's support lasts for the second."""
RISE_MAX = 4.0
"""The factor while nobody gives up, as far as the lag stays safe."""
RISE_FAR_BELOW, FAR_BELOW = 1.1, 4
"""The factor while clients give up on statements, but the running ones are so many times younger than they need to be."""
LAG_HIGH_S = 0.02
"""Average lag above which the slots become fewer while clients give up on transactions."""
LAG_BUSY_S, AGE_HIGH_S = 0.003, 0.2
"""On a busy node, a lower lag has the same effect while the median age of the transactions is above this."""
LAG_WEIGHT, LAG_SAMPLE_S_MAX = 0.1, 0.15
"""Weight and limit of one sample in that average, so that a single stall changes nothing."""

# The transactions that take a slot.
STALLED_S, STALLED_LAGS = 0.1, 10
"""A statement is long, or blocked by a lock or a failed range, once it has run for this time plus so many lags."""
COUNTED_S = 2.0
"""A transaction counts for so long at most, or for the clients' patience in an overload."""
CONVOY_S = 30.0
"""Waits for locks and ranges are a convoy, and not a blockage, if all would end within this time at the present rate."""

# The queue in an overload.
AGE_PART, STALE_PART, REFUSAL_PART = 0.25, 0.6, 0.75
"""Parts of the clients' patience: the target for the median age of admitted work, and the waits after which a transaction comes last,
and is refused.  Earlier refusals bring more retries.  After later ones clients time out and reconnect, which costs far more."""
REFUSAL_S_MIN, REFUSAL_S_MAX = 0.5, 2.0
REFUSALS_MAX = 64
"""At one sweep."""
RETRY_S, RETRIES_PASSED = 0.2, 64
"""A session that returns so soon after a wait in vain has not backed off.  Others may pass so many such retries."""

# The evidence of an overload.
PROBE_EVERY = 32
"""One of so many transactions is never refused.  It shows whether clients still give up, and is admitted if its own does not."""
GIVEN_UP_MIN, GIVEN_UP_PART = 8, 0.2
"""An overload needs so many clients that give up within their patience, and this part of all that wait or run, or were just admitted."""
CONFIRMED_S = 1.0
"""Refusals begin if that happens again after this time.  A program that is killed gives up only once."""
OVERLOAD_S_MIN = 3.0
"""An overload ends after so long without that evidence, or after twice the clients' patience."""
PATIENCE_S_MAX, PATIENCE_KEPT = 10.0, 0.8
"""Bounds of the estimated patience: from above, and from below as a part of its peak."""
EARLY_AGE_PART, RUNNING_KEPT = 0.5, 3 * GIVEN_UP_MIN
"""A client gives up *early* if its statement has less than this part of the transaction's age.  Clients limit whole transactions if
GIVEN_UP_MIN of the last so many have done that."""
KILL_S = 0.25
"""The clients of a killed program leave within this time and two iterations of the loop.  Those with a limit leave one after another."""
TRANSACTIONS_LIMITED_S = 30.0
"""That evidence expires after this time.  After the first wave the queue cannot renew it, because clients of both kinds give up there."""

TENANTS_COMPARED = 16
"""A free slot goes to one of so many tenants whose turn is next."""

_CHARS_MAX = 4096
_COMMENTS = r"(?:\s|/\*.*?\*/|--[^\n]*|(?!))*+"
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


class Usage(enum.Enum):
    """What an admitted transaction does, unless it is idle, sleeps, or waits for its client."""

    SHORT = enum.auto()
    """It runs short statements, and always has a slot."""
    LONG = enum.auto()
    """It runs a long one, and has a slot only in an overload."""
    WAIT = enum.auto()
    """It waits for a lock or a range, and has a slot only in an overload with a convoy, which further transactions would lengthen."""


class Running(NamedTuple):
    """An admitted transaction at a sweep.  Its ages lack the wait for admission."""

    usage: Usage
    transaction_s: float
    statement_s: float


class Tenant(NamedTuple):
    """The sessions that share one queue."""

    database: str
    role: str
    application: str


def _tenant_of(session: SessionState) -> Tenant:
    return Tenant(session.database, session.login_user, session.settings["application_name"])


def _median(ages_s: list[float]) -> float:
    return sorted(ages_s)[len(ages_s) // 2] if ages_s else 0.0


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


class Overload:
    """Tells an overload from a long queue, by the clients that give up: they disconnect, cancel, or reach a timeout."""

    def __init__(self) -> None:
        self.patience_s = 0.0
        """How long clients wait; 0 without an overload."""
        self.is_confirmed = False
        self._patience_max_s = 0.0
        self.impatient: dict[Tenant, float] = {}
        """The tenants of which a part of the clients have given up in this overload, and when they last did."""
        self._by_tenant = Counter[Tenant]()
        """The clients that have given up since the last evidence."""
        self._began = self._seen_at = self._noted_at = -math.inf
        self._count = self._waited_s = 0.0
        """Fading sums of the clients that have given up, and of their waits."""
        self.limits_transactions_until = -math.inf
        """Until then clients are taken to limit the time of whole transactions, and not only that of each statement."""
        self._running = deque[tuple[float, float]](maxlen=RUNNING_KEPT)
        """The last clients that have given up on admitted transactions: when, and the transaction's age; infinite unless that was early."""
        self._early_s = 0.0
        """The mean of these ages at the last evidence."""
        self._lasts_from = -math.inf
        """From then on this series of evidence is too long to come from a program that was killed."""
        self._short_waits = 0
        """Consecutive clients that have given up in the queue after much less time than that."""

    def note_running(self, now: float, *, transaction_s: float, statement_s: float, lag_s: float) -> None:
        """Count a client that gives up on an admitted transaction, with the ages of that and of its statement, and the loop's lag."""
        self._running.append((now, transaction_s if statement_s < EARLY_AGE_PART * transaction_s else math.inf))
        early = [age_s for at, age_s in self._running if age_s < math.inf and now - at < OVERLOAD_S_MIN]
        if len(early) < GIVEN_UP_MIN:
            return
        if now > self.limits_transactions_until + OVERLOAD_S_MIN:
            self._lasts_from = now + KILL_S + 2 * lag_s
        # A program that is killed gives up only once, so the first evidence delays others for no longer than a statement takes.
        lasts_s = TRANSACTIONS_LIMITED_S if self.patience_s and now >= self._lasts_from else STALLED_S + 2 * lag_s
        self.limits_transactions_until, self._early_s = max(self.limits_transactions_until, now + lasts_s), sum(early) / len(early)

    def note_queued(self, now: float, waited_s: float) -> None:
        """Count a client that gives up in the queue."""
        self._short_waits = self._short_waits + 1 if waited_s < EARLY_AGE_PART * self._early_s else 0
        if self._short_waits >= GIVEN_UP_MIN:
            # Clients that limit transactions would wait as long here.  So a pause of the node had failed their statements.
            self.limits_transactions_until, self._early_s = -math.inf, 0.0
        elif self.patience_s and 0 < PATIENCE_KEPT * self._early_s <= waited_s and 0 <= now - self._lasts_from < CONFIRMED_S:
            # The first wave goes on in the queue, so no program was killed.
            self.limits_transactions_until = max(self.limits_transactions_until, now + TRANSACTIONS_LIMITED_S)

    def note(self, now: float, tenant: Tenant, waited_s: float, *, weight: int, clients: int, queued: int) -> None:
        """Count a client that gives up.  weight: for how many it stands; clients: all that wait or run; queued: its tenant's."""
        if self.patience_s:
            self._by_tenant[tenant] += weight
            if self._by_tenant[tenant] >= GIVEN_UP_PART / 2 * queued:
                self.impatient[tenant] = now
        if now < self._began + CONFIRMED_S:
            return
        kept, self._noted_at = math.exp((self._noted_at - now) / max(waited_s, CONFIRMED_S)), now
        self._count, self._waited_s = kept * self._count + weight, kept * self._waited_s + weight * waited_s
        if self._count >= max(GIVEN_UP_MIN, GIVEN_UP_PART * clients):
            self.is_confirmed, self._seen_at = self.patience_s > 0, now
            self._began = self._began if self.is_confirmed else now
            # It falls only a little, because a client that retries after a refusal may have only the rest of its time.
            self.patience_s = max(PATIENCE_KEPT * self._patience_max_s, min(self._waited_s / self._count, PATIENCE_S_MAX), STALLED_S)
            self._patience_max_s = max(self._patience_max_s, self.patience_s)
            self._by_tenant.clear()
            self._count = self._waited_s = 0.0
            self.impatient = {each: at for each, at in self.impatient.items() if now - at < PROBE_EVERY * self.patience_s}

    def prolong(self, now: float) -> None:
        """Count a client that gives up before its log-in.  That neither begins nor confirms an overload."""
        self._seen_at = now

    def review(self, now: float) -> None:
        """End the overload if clients no longer give up."""
        if now > self._seen_at + max(OVERLOAD_S_MIN, 2 * self.patience_s):
            self.patience_s, self._patience_max_s, self.is_confirmed, self.impatient = 0.0, 0.0, False, {}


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
        self.is_busy = False
        """Whether short statements fill the node."""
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
        requested_at = session.connected_at if now - session.connected_at < min(self._overload.patience_s, REFUSAL_S_MAX) else now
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
        newest = [session for session, waiter in islice(reversed(queue.items()), RETRIES_PASSED) if waiter.requested_at >= recent]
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
        waiter, overload = self.waiting.get(session), self._overload
        if waiter is not None:
            # The client may have been idle since its BEGIN, or have waited for its log-in before that.
            self.abandoned, queued_s = self.abandoned + 1, trio.current_time() - waiter.requested_at
            waited_s = min(max(waited_s, queued_s), queued_s + CONFIRMED_S)
        self.note_failure(session)
        is_crowded = self.waiting or overload.patience_s or len(self._contenders) >= SLOTS
        # A lagging loop sweeps between a client's last short statement and the end of its session, and finds it idle.
        has_competed = session in self._contenders or session in self.slots or statement_s < self.stalled_s
        if waiter is not None or (is_crowded and has_competed and waited_s >= REFUSAL_S_MIN):
            tenant = _tenant_of(session)
            weight = PROBE_EVERY if waiter is not None and waiter.is_probe and overload.is_confirmed and tenant in overload.impatient else 1
            clients, queued = len(self.waiting) + len(self._contenders), len(self._queues.get(tenant, ()))
            if self.waiting and not overload.patience_s:
                # Nothing commits until the order changes, and that causes no errors.  So it needs less evidence than refusals do.
                clients = min(clients, round(sum(self._rates.values())))
            overload.note(now := trio.current_time(), tenant, waited_s, weight=weight, clients=clients, queued=queued)
            was_limited = now < overload.limits_transactions_until
            if waiter is None:
                # The statement may have waited in its socket for a whole iteration of the loop.
                statement_s = max(statement_s, now - self.swept_at, self._last_lag_s)
                overload.note_running(now, transaction_s=waited_s, statement_s=statement_s, lag_s=self._last_lag_s)
            elif not waiter.is_new:
                overload.note_queued(now, waited_s)
            if not was_limited and now < overload.limits_transactions_until and self.limit > SLOTS and not self._fixed_limit:
                self.limit, self._crowd_leaves_at = SLOTS, now + min(waited_s, COUNTED_S)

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
            if running.transaction_s < max(COUNTED_S, patience_s)
            and (running.usage is Usage.SHORT or (patience_s and session in self._contenders))
        }
        self.slots = set(counted)
        self._adapt(lag_s, list(counted.values()))
        self.admit_next()
        if self.is_refusing:
            self._refuse(now - min(max(REFUSAL_PART * patience_s, REFUSAL_S_MIN), REFUSAL_S_MAX))

    def note_failure(self, session: SessionState) -> None:
        """Record that a statement has failed, so that the end of its wait is no progress."""
        self._blocked.discard(session)

    def _adapt(self, lag_s: float, running: list[Running]) -> None:
        remote_lag_s = self.remote_lag_s(len(running) // 4 + 1)
        lasting_lag_s, self._last_lag_s = max(min(lag_s, self._last_lag_s), remote_lag_s), lag_s
        self._lag_s += LAG_WEIGHT * (min(lag_s, LAG_SAMPLE_S_MAX) - self._lag_s)
        average_lag_s = max(self._lag_s, min(remote_lag_s, LAG_SAMPLE_S_MAX))
        self.stalled_s = STALLED_S + STALLED_LAGS * average_lag_s
        if self._fixed_limit:
            return
        if self.swept_at < self._overload.limits_transactions_until:
            self._keep_transactions_short(average_lag_s, _median([each.transaction_s for each in running]))
        elif lasting_lag_s > LAG_UNSAFE_S:
            self.limit = max(min(self.limit, len(running)) * LAG_UNSAFE_S / lasting_lag_s, min(self.limit, SLOTS_LAGGING))
        elif self._overload.patience_s:
            age_s = max(_median([each.statement_s for each in running]), lasting_lag_s)
            self._keep_short(age_s, RISE if self._is_too_old(FAR_BELOW * age_s) else RISE_FAR_BELOW)
        else:
            self._keep_short(0.0, min(max(LAG_SAFE_S / max(lag_s, remote_lag_s, LAG_BUSY_S), 1.0), RISE_MAX))

    def _keep_transactions_short(self, lag_s: float, age_s: float) -> None:
        has_crowd = self.swept_at < self._crowd_leaves_at
        is_lagging = lag_s > (LAG_BUSY_S if self.is_busy and age_s > AGE_HIGH_S else LAG_HIGH_S)
        if is_lagging and self.limit >= SLOTS_LAGGING and (has_crowd or not self._is_too_old(age_s)):
            self.limit = max(self.limit * FALL, SLOTS_LAGGING)
        elif not has_crowd:
            self._keep_short(age_s, RISE)

    def _is_too_old(self, age_s: float) -> bool:
        return age_s > AGE_PART * self._overload.patience_s > 0

    def _keep_short(self, age_s: float, rise: float) -> None:
        """Reduce the slots if the running work is too old for its clients, and else follow the demand."""
        if self._is_too_old(age_s):
            self.limit = max(min(self.limit, len(self.slots)) * FALL, SLOTS_MIN)
        elif self.waiting and len(self.slots) + len(self.waiting) > self.limit:
            self.limit *= rise
        elif self.limit < SLOTS:
            self.limit = min(self.limit * rise, SLOTS)
        elif len(self.slots) < self.limit / 2:
            self.limit = max(self.limit * DECAY, SLOTS)

    def _refuse(self, requested_by: float) -> None:
        due = (
            (tenant, session)
            for tenant, queue in self._queues.items()
            if tenant in self._overload.impatient
            for session, waiter in queue.items()
            if waiter.requested_at <= requested_by and not waiter.is_probe
        )
        for tenant, session in list(islice(due, REFUSALS_MAX)):
            self._dequeue(tenant, session).settle(False)
