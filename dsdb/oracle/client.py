"""The oracle's client on every node: requests fresh timestamps in batches, called rounds.

    requests   a  b          c d e             f
    rounds     └──── round 1: a ──┘            round 3 …
                        └─ round 2: b c d e ─┘

Invariants (rule 1):
- A request is served only by a round that was sent after the request was made.  Timestamps are never cached.
- Each request gets its own timestamp.
- A request fails at its own deadline, even if another task sent its round (B22).
"""

import math

import msgspec
import outcome
import trio

from dsdb.env import Clock
from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, KvErrorDetail, NotLeaseholder, RangeNotFound, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, StoreId
from dsdb.oracle.issuer import Issuer
from dsdb.ranges import RangeCache
from dsdb.ranges.quorum_loss import why_unavailable
from dsdb.rpc import CallFailed, Method, MethodKind, NotSent, Peers, ReplyLost
from dsdb.rpc.errors import STOPPING
from dsdb.storage.timestamp import MIN_TIMESTAMP, TimeLine, Timestamp

TIMEOUT_S = 8.0
"""Time after which a request that found no oracle fails."""
CALL_TIMEOUT_S = 1.5
"""Limit for one try of one round."""
ROUNDS_IN_FLIGHT_MAX = 2
"""A second round may start while the first is in flight.  That halves the wait of requests that just missed the first."""
PAUSE_S = 0.01
"""Pause between tries while the system range has no leaseholder."""


class IssueRequest(msgspec.Struct, frozen=True, array_like=True):
    """Requests `count` consecutive timestamps."""

    count: int


class IssueReply(msgspec.Struct, frozen=True, array_like=True):
    """The first of the consecutive timestamps."""

    first: Timestamp
    line: TimeLine | None = None
    """None from nodes of the first release."""


ISSUE: Method[IssueRequest, IssueReply] = Method(
    20, "issue", MethodKind.CALL, IssueRequest, IssueReply, error_type=KvErrorDetail, error_exception=KvError
)
_ONE = IssueRequest(1)


class OracleClient:
    """Returns fresh timestamps for this node; implements the store's TimestampSource."""

    def __init__(self, *, node_id: NodeId, issuer: Issuer, cache: RangeCache, peers: Peers, clock: Clock) -> None:
        self._node_id = node_id
        self._issuer = issuer
        self._cache = cache
        self._peers = peers
        self._clock = clock
        self._waiting: list[_Waiter] = []
        self._rounds_in_flight = 0
        self._turn = 0
        self._latest = MIN_TIMESTAMP
        """The highest timestamp that this node received or observed, …"""
        self._heard_at = -math.inf
        """… and when, by this node's clock."""
        self._line: TimeLine | None = None
        """From the last reply of another node."""

    @property
    def latest(self) -> Timestamp:
        """Return the highest issued timestamp that this node knows.  Other nodes may have received higher ones."""
        return max(self._latest, self._issuer.latest)

    @property
    def silence_s(self) -> float:
        """Return the seconds since `latest` last grew.  Other nodes may have used newer timestamps for about that long.

        A node without replicas that requests no timestamps observes none.
        """
        if self._issuer.latest > self._latest:
            return math.inf  # it dates from when this node was the oracle
        return self._clock.now() - self._heard_at

    @property
    def line(self) -> TimeLine | None:
        """Return how timestamps relate to the time of day, as of the last reply; None if unknown."""
        return self._line if self._issuer.newest_nowait() is None else self._issuer.line()

    def observe(self, ts: Timestamp) -> None:
        """Record a timestamp that was issued to any node."""
        if ts > self._latest:
            self._latest = ts
            self._heard_at = self._clock.now()

    def fresh_nowait(self) -> Timestamp | None:
        """Return a fresh timestamp if this node is the oracle, else None."""
        return self._issuer.issue_nowait()

    def newest_nowait(self) -> Timestamp | None:
        """Return a timestamp at which a read sees everything acknowledged before this call, if this node is the oracle, else None."""
        return self._issuer.newest_nowait()

    @property
    def store_id(self) -> StoreId | None:
        """Return the store that is probably the oracle; None if that is unknown."""
        entry = self._cache.by_id(SYSTEM_RANGE)
        return None if entry is None else entry.leaseholder

    def other_node(self) -> NodeId | None:
        """Return the node that is probably the oracle; None if that is unknown, or this node."""
        target = None if self.store_id is None else self._target()
        return None if target == self._node_id else target

    def begin_fresh(self) -> Pending[Timestamp] | None:
        """Ask the oracle on another node once, without waiting.  Return None if there is no connection; after a failure call `fresh`."""
        target = self.other_node()
        if target is None:
            return None
        call = self._peers.begin_call(target, ISSUE, _ONE, deadline=self._clock.now() + CALL_TIMEOUT_S)
        return None if call is None else call.then(self._take_one)

    def _take_one(self, reply: IssueReply) -> Timestamp:
        self._line = reply.line
        self.observe(reply.first)
        return reply.first

    async def fresh(self, *, timeout_s: float = TIMEOUT_S) -> Timestamp:
        """Return a fresh timestamp.  Raises KvError Unavailable."""
        ts = self.fresh_nowait()
        if ts is not None:
            return ts
        deadline = self._clock.now() + timeout_s
        if self._rounds_in_flight >= ROUNDS_IN_FLIGHT_MAX:
            ready: Timestamp | None = await self._wait_for_round(deadline)
            if ready is not None:
                return ready
        return await self._round(deadline)

    async def _wait_for_round(self, deadline: float) -> Timestamp | None:
        """Wait until a round brings a timestamp, or return None if this task must send the next round."""
        waiter = _Waiter(trio.lowlevel.current_task(), deadline)
        self._waiting.append(waiter)

        def abort(_: object) -> trio.lowlevel.Abort:
            waiter.task = None  # a later wake-up then finds no task
            return trio.lowlevel.Abort.SUCCEEDED

        result: Timestamp | None = await trio.lowlevel.wait_task_rescheduled(abort)
        return result

    async def _round(self, deadline: float) -> Timestamp:
        """Send a round for this task and all waiting tasks, until this task's deadline."""
        self._rounds_in_flight += 1
        waiters, self._waiting = self._waiting, []
        has_come = False
        try:
            first = await self._ask(1 + len(waiters), deadline, waiters)
            has_come = True
            self.observe(Timestamp(first + len(waiters)))
            for number, waiter in enumerate(waiters, 1):
                waiter.wake(outcome.Value(Timestamp(first + number)))
            return first
        finally:
            if not has_come:
                # The round failed or was cancelled.  Waiting tasks with time left keep waiting, and the first of them sends the next round.
                self._waiting[:0] = waiters
            self._rounds_in_flight -= 1
            self._wake_next()

    def _wake_next(self) -> None:
        """Wake one waiting task to send the next round."""
        while self._waiting:
            if self._waiting.pop(0).wake(outcome.Value(None)):
                return

    async def _ask(self, count: int, deadline: float, waiters: "list[_Waiter]") -> Timestamp:
        reason = "the system range is not known"
        while True:
            target = self._target()
            timeout_s = min(CALL_TIMEOUT_S, max(deadline - self._clock.now(), 0.0))
            try:
                if target == self._node_id:
                    return await self._issuer.issue(count, timeout_s=timeout_s)
                if target is not None:
                    reply = await self._peers.call(target, ISSUE, IssueRequest(count), timeout_s=timeout_s)
                    self._line = reply.line
                    self._note_leaseholder(target)
                    return reply.first
            except KvError as error:
                self._learn(error)
                reason = str(error)
            except (NotSent, ReplyLost, CallFailed) as error:
                reason = str(error)
                self._forget_leaseholder()
            now = self._clock.now()
            reason = self._lost_quorum() or reason
            for waiter in (*waiters, *self._waiting):
                if waiter.deadline <= now:
                    waiter.wake(outcome.Error(KvError(Unavailable(reason))))
            if now >= deadline:
                raise KvError(Unavailable(reason))
            await trio.sleep(PAUSE_S)
            if self._peers.has_stopped:
                # The cancellation of the node does not reach a commit.
                raise KvError(Unavailable(STOPPING))

    def _lost_quorum(self) -> str | None:
        """Return a sentence that names the missing nodes of the system range; None if it has a quorum or is unknown."""
        entry = self._cache.by_id(SYSTEM_RANGE)
        return None if entry is None else why_unavailable([entry.desc], self._node_id, self._peers)

    def _target(self) -> NodeId | None:
        entry = self._cache.by_id(SYSTEM_RANGE)
        if entry is None:
            return None
        replica = entry.desc.replica_on(entry.leaseholder) if entry.leaseholder is not None else None
        if replica is None:
            voters = entry.desc.voters
            replica = voters[self._turn % len(voters)]
            self._turn += 1
        return replica.node_id

    def _learn(self, error: KvError) -> None:
        entry = self._cache.by_id(SYSTEM_RANGE)
        if entry is None:
            return
        match error.detail:
            case NotLeaseholder(_, leaseholder, desc):
                if desc is not None:
                    entry = self._cache.update(desc)
                entry.leaseholder = leaseholder if leaseholder != entry.leaseholder else None
            case RangeNotFound():
                entry.leaseholder = None

    def _note_leaseholder(self, node_id: NodeId) -> None:
        entry = self._cache.by_id(SYSTEM_RANGE)
        if entry is not None and entry.leaseholder is None:
            entry.leaseholder = next((replica.store_id for replica in entry.desc.replicas if replica.node_id == node_id), None)

    def _forget_leaseholder(self) -> None:
        if entry := self._cache.by_id(SYSTEM_RANGE):
            entry.leaseholder = None


class _Waiter:
    """A task that waits for a round until its deadline.  `task` is None once it was woken or cancelled."""

    __slots__ = ("deadline", "task")

    def __init__(self, task: trio.lowlevel.Task, deadline: float) -> None:
        self.task: trio.lowlevel.Task | None = task
        self.deadline = deadline

    def wake(self, result: "outcome.Outcome[Timestamp | None]") -> bool:
        """Wake the task with a result.  Return False if it was woken or cancelled before."""
        task, self.task = self.task, None
        if task is None:
            return False
        trio.lowlevel.reschedule(task, result)
        return True
