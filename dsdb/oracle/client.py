"""The oracle's client on every node: requests fresh timestamps in batches, called rounds.

    requests   a  b          c d e             f
    rounds     └──── round 1: a ──┘            round 3 …
                        └─ round 2: b c d e ─┘

Invariants (rule 1):
- A request is served only by a round that was sent after the request was made.  Timestamps are never cached.
- Each request gets its own timestamp, and nobody gets the numbers just below it (rule 58).
- A request fails at its own deadline, or at the end of the round that it waits for (B22).
"""

import math
from collections.abc import Callable
from contextvars import Context
from functools import partial

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from dsdb.kv.errors import KvError, KvErrorDetail, NotLeaseholder, RangeNotFound, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, StoreId
from dsdb.oracle.issuer import Issuer
from dsdb.ranges import RangeCache
from dsdb.ranges.quorum_loss import why_unavailable
from dsdb.rpc import CallFailed, Method, MethodKind, NotSent, Peers, ReplyLost, RpcError
from dsdb.rpc.errors import STOPPING
from dsdb.storage.timestamp import MIN_TIMESTAMP, SPACING, OracleStart, TimeLine, Timestamp
from dsdb.timeline import REMOTE, TIMELINE, Purpose, spending

TIMEOUT_S = 8.0
"""Time after which a request that found no oracle fails."""
CALL_TIMEOUT_S = 1.5
"""Limit for one try of one round."""
ROUNDS_IN_FLIGHT_MAX = 2
"""A second round may start while the first is in flight.  That halves the wait of requests that just missed the first."""
SLOW_ROUND_S = 0.01
"""If the last round has been in flight for so long, the oracle is far away, and the next request starts a further one."""
RECENT_S = 1.0
"""Greatest age of a timestamp that counts as recent."""
PAUSE_S = 0.01
"""Pause between tries while the system range has no leaseholder."""
RETRYING_MAX = 16
"""If more requests try again, their pauses grow in proportion."""


class IssueRequest(msgspec.Struct, frozen=True, array_like=True):
    """Requests `count` consecutive timestamps."""

    count: int
    known_start_ms: int | None = None
    """The latest start of an oracle that the sender knows.  None: it needs no starts."""


class IssueReply(msgspec.Struct, frozen=True, array_like=True):
    """The first of the consecutive timestamps."""

    first: Timestamp
    line: TimeLine | None = None
    """None from nodes of the first release."""
    starts: tuple[OracleStart, ...] = ()
    """Empty if the sender of the request knows them."""


ISSUE: Method[IssueRequest, IssueReply] = Method(
    20, "issue", MethodKind.CALL, IssueRequest, IssueReply, error_type=KvErrorDetail, error_exception=KvError
)


class _Answer(Pending[Timestamp]):
    """A timestamp that another node will issue."""

    purpose = REMOTE


class OracleClient:
    """Returns fresh timestamps for this node; implements the store's TimestampSource."""

    def __init__(self, *, node_id: NodeId, issuer: Issuer, cache: RangeCache, peers: Peers, clock: Clock) -> None:
        self._node_id = node_id
        self._issuer = issuer
        self.fresh_nowait: Callable[[], Timestamp | None] = issuer.issue_nowait
        """Returns a fresh timestamp if this node is the oracle, else None."""
        self.newest_nowait = issuer.newest_nowait
        """Returns a timestamp at which a read sees everything acknowledged before the call, if this node is the oracle, else None."""
        self._cache = cache
        self._peers = peers
        self._clock = clock
        self._waiting: list[Pending[Timestamp]] = []
        """The requests for the next round."""
        self._retrying = 0
        self._rounds_in_flight = 0
        self._sent_at = -math.inf
        """When the last round was sent."""
        self.before_round: Callable[[], Callable[[Timestamp], None] | None] = lambda: None
        """Called before each round.  Its result is called with the highest timestamp that was issued before those of the round."""
        self.is_far: Callable[[StoreId | None], bool] = lambda _: False
        """Tells whether a store is in another region; set by a node that has one."""
        self._turn = 0
        self._latest = MIN_TIMESTAMP
        """The highest timestamp that this node received or observed, …"""
        self._heard_at = -math.inf
        """… and when, by this node's clock."""
        self._issued_at = -math.inf
        """When this node last got a fresh timestamp from another node."""
        self._line: TimeLine | None = None
        """From the last reply of another node."""
        self._starts: tuple[OracleStart, ...] = ()
        self._known_start_ms = 0
        """The starts of oracles that another node has sent, and the last of them."""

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

    def starts(self) -> tuple[OracleStart, ...]:
        """Return the known starts of oracles, in ascending order."""
        present = () if self._line is None else (OracleStart(self._line.begun_ms, self._line.begun_wall_ms),)
        return tuple(sorted({*self._starts, *self._issuer.starts, *present}))

    def observe(self, ts: Timestamp) -> None:
        """Record a timestamp that was issued to any node."""
        if ts > self._latest:
            self._latest = ts
            self._heard_at = self._clock.now()

    def observe_fresh(self, ts: Timestamp) -> None:
        """Record a timestamp that was issued just now."""
        self._issued_at = self._clock.now()
        if ts > self._latest:
            self._latest, self._heard_at = ts, self._issued_at

    def recent(self) -> Timestamp | None:
        """Return an issued timestamp that is about a second old at most, without a message; None if this node knows none."""
        since = self._clock.now() - RECENT_S
        if self._issuer.issued_at > since:
            return self._issuer.latest if self._issuer.latest > self._latest else self._latest
        return self._latest if self._issued_at > since else self.fresh_nowait()

    @property
    def store_id(self) -> StoreId | None:
        """Return the store that is probably the oracle; None if that is unknown."""
        entry = self._cache.by_id(SYSTEM_RANGE)
        return None if entry is None else entry.leaseholder

    def other_node(self) -> NodeId | None:
        """Return the node that is probably the oracle; None if that is unknown, or this node."""
        entry = self._cache.by_id(SYSTEM_RANGE)
        replica = None if entry is None else entry.on_store.get(entry.leaseholder)
        return None if replica is None or replica.node_id == self._node_id else replica.node_id

    def begin_fresh(self) -> Pending[Timestamp] | None:
        """Ask the oracle on another node once, without waiting.  Return None if it is not known; after a failure call `fresh`."""
        if not self._waiting and self.other_node() is None:
            return None
        answer = _Answer()
        TIMELINE.get().round_trips += 1
        self._waiting.append(answer)
        if len(self._waiting) == 1 or self._rounds_in_flight >= ROUNDS_IN_FLIGHT_MAX:
            self._send_soon()
        return answer

    def _send_soon(self) -> None:
        """Send a round at the end of this turn of the event loop, so that all its requests share it."""
        if (poller := current_poller()) is None:
            Context().run(self._send_round)  # as the poller does: the round belongs to no single statement
        else:
            poller.call_soon(self._send_round)

    def _send_round(self) -> None:
        now = self._clock.now()
        if not self._waiting or (self._rounds_in_flight >= ROUNDS_IN_FLIGHT_MAX and now < self._sent_at + SLOW_ROUND_S):
            return
        answers, self._waiting, target = self._waiting, [], self.other_node()
        request, after_round, self._sent_at = IssueRequest(len(answers) * SPACING, self._known_start_ms), self.before_round(), now
        try:
            call = None if target is None else self._peers.begin_call(target, ISSUE, request, deadline=now + CALL_TIMEOUT_S)
        except NotSent:
            call = None
        if call is None:
            _fail(answers)
        else:
            self._rounds_in_flight += 1
            call.when_settled(partial(self._end_round, answers, after_round))

    def _end_round(
        self, answers: list[Pending[Timestamp]], after_round: Callable[[Timestamp], None] | None, call: Pending[IssueReply]
    ) -> None:
        self._rounds_in_flight -= 1
        try:
            last = self._take(call.result(), len(answers) * SPACING)
        except (KvError, RpcError) as error:
            self._learn(error)
            answers, self._waiting = answers + self._waiting, []
            _fail(answers)
            return
        if after_round is not None:
            after_round(Timestamp(last - len(answers) * SPACING))
        for place, answer in enumerate(answers, 1 - len(answers)):
            answer.settle(Timestamp(last + place * SPACING))
        if self._waiting:
            self._send_soon()

    def _take(self, reply: IssueReply, count: int) -> Timestamp:
        """Return the last timestamp of a reply."""
        self._line = reply.line
        if reply.starts:
            self._starts, self._known_start_ms = reply.starts, reply.starts[-1].oracle_ms
        self.observe_fresh(last := Timestamp(reply.first + count - 1))
        return last

    async def fresh(self, *, timeout_s: float = TIMEOUT_S) -> Timestamp:
        """Return a fresh timestamp.  Raises KvError Unavailable."""
        if (ts := self.fresh_nowait()) is not None:
            return ts
        deadline = self._clock.now() + timeout_s
        if (answer := self.begin_fresh()) is not None:
            await answer.wait_settled()
            if (ts := answer.peek()) is not None:
                return ts
        self._retrying += 1
        try:
            return await self._search(deadline)
        finally:
            self._retrying -= 1

    async def fresh_with_room(self, room: int, *, timeout_s: float) -> Timestamp:
        """Return a fresh timestamp below which nobody gets `room` numbers.  Raises KvError Unavailable."""
        return await self._search(self._clock.now() + timeout_s, room + -room % SPACING + SPACING)

    async def _search(self, deadline: float, count: int = SPACING) -> Timestamp:
        """Look for the oracle, take some timestamps from it, and return the last one."""
        reason = "the system range is not known"
        while True:
            target = self._target()
            timeout_s = min(CALL_TIMEOUT_S, max(deadline - self._clock.now(), 0.0))
            try:
                if target == self._node_id:
                    self.observe(ts := Timestamp(await self._issuer.issue(count, timeout_s=timeout_s) + count - 1))
                    return ts
                if target is not None:
                    reply = await self._peers.call(target, ISSUE, IssueRequest(count, self._known_start_ms), timeout_s=timeout_s)
                    self._note_leaseholder(target)
                    return self._take(reply, count)
            except (KvError, NotSent, ReplyLost, CallFailed) as error:
                self._learn(error)
                reason = str(error)
            reason = self._lost_quorum() or reason
            if self._clock.now() >= deadline:
                raise KvError(Unavailable(reason))
            with spending(Purpose.REMOTE):
                await trio.sleep(PAUSE_S * max(self._retrying / RETRYING_MAX, 1))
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

    def _learn(self, error: KvError | RpcError) -> None:
        entry = self._cache.by_id(SYSTEM_RANGE)
        if entry is None:
            return
        match error.detail if isinstance(error, KvError) else None:
            case NotLeaseholder(_, leaseholder, desc):
                if desc is not None:
                    entry = self._cache.update(desc)
                entry.leaseholder = leaseholder if leaseholder != entry.leaseholder else None
            case RangeNotFound() | None:
                entry.leaseholder = None

    def _note_leaseholder(self, node_id: NodeId) -> None:
        entry = self._cache.by_id(SYSTEM_RANGE)
        if entry is not None and entry.leaseholder is None:
            entry.leaseholder = next((replica.store_id for replica in entry.desc.replicas if replica.node_id == node_id), None)


def _fail(answers: list[Pending[Timestamp]]) -> None:
    for answer in answers:
        answer.reject(KvError(Unavailable("the oracle has not answered")))
