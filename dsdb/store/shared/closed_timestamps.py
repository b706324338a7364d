"""Closed timestamps: leaseholders never write at or below them any more, so that all replicas can serve reads there (rule 23).

    issued timestamps ─▶ target: the newest that was known `closed_lag_s` ago (`IssuedHistory`)
    leaseholder       ─▶ bumps writes at or below the target, and closes it at the last index of its log:
                         ├─ in the range's next command (`Replica.newly_closed`); stored with the applied index
                         └─ outside the log, for all ranges led here: one update per peer and interval
                            (`ClosedTimestampSender` ─▶ `ClosedTimestampReceiver`)
    replica           ─▶ closed = the highest closed timestamp whose index it has applied

A pair (ts, index) states that every write at or below ts that the range will ever have is in its log at or below the index.  This stays
true for the committed log under any later leaseholder:
- Writes at or below ts that this leaseholder had evaluated were in its log already; it bumps later ones above ts.
- Entries of earlier leaseholders precede its own first entry.
- The low water of later leaseholders lies above ts, because ts was issued while this lease was held.
So the pair needs no term, and the next leaseholder need not know it.

An update names the ranges whose index has changed since the last one.  For all other ranges named before, the new timestamp is closed at
their old index.  So a range without writes costs nothing, and if there are no writes at all, no update is sent.

Invariants:
- No timestamp above an issued one is closed.
- An update counts only after the one before it.  A store that missed one discards all updates of the sender and asks for a new session.
- A range's closed timestamp never falls: the old one is applied before an update replaces it.

Sans-I/O: times and indexes are arguments.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence

from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, to_milliseconds
from dsdb.store.shared.messages import ClosedUpdate

RANGES_MAX = 20_000
"""Ranges in the updates for one peer: 300 kB in a frame.  Others close timestamps through their commands only."""
LATE_FACTOR = 2.0
"""Timestamps stay open for so many times as long as a late commit took, because its next attempt may take longer."""
LATE_LAG_MAX_S = 30.0
"""… but no longer than this.  Reads on followers are older meanwhile, or go to the leaseholder."""
LATE_KEPT_S = 60.0
"""How long after the last late commit."""


class IssuedHistory:
    """The newest issued timestamps known over the last `lag_s` seconds."""

    def __init__(self, lag_s: float) -> None:
        self.lag_s = lag_s
        """May be changed at any time.  After an increase, `target` returns MIN_TIMESTAMP for as long as the increase."""
        self._samples: deque[tuple[float, Timestamp]] = deque()
        """Times and the newest timestamp known then, ascending: a few from the last `lag_s`, and one from before."""

    def target(self, now: float, newest: Timestamp) -> Timestamp:
        """Return the newest timestamp that was known `lag_s` ago.  newest: the newest one known now."""
        samples = self._samples
        if not samples or newest > samples[-1][1]:
            samples.append((now, newest))
        known_by = now - self.lag_s
        while len(samples) > 1 and samples[1][0] <= known_by:
            samples.popleft()
        at, ts = samples[0]
        return ts if at <= known_by else MIN_TIMESTAMP


class LateCommits:
    """Commits of statements that read for so long that the timestamp of their reads was closed meanwhile.

    They must refresh these reads, which fails if others write there.  So timestamps stay open for longer, until such a statement succeeds.
    """

    def __init__(self) -> None:
        self._lag_s = 0.0
        self._until = 0.0

    def note(self, read_ts: Timestamp, latest: Timestamp, now: float) -> None:
        """Note a late commit.  latest: the newest timestamp known now."""
        lag_s = min(LATE_FACTOR * (to_milliseconds(latest) - to_milliseconds(read_ts)) / 1000, LATE_LAG_MAX_S)
        self._lag_s = max(lag_s, self.lag_s(now))
        self._until = now + LATE_KEPT_S

    def lag_s(self, now: float) -> float:
        """Return the age up to which timestamps should stay open."""
        return self._lag_s if now < self._until else 0.0


class _SentUpdates:
    """The updates sent to one peer."""

    __slots__ = ("indexes", "number", "session")

    def __init__(self, session: int) -> None:
        self.session = session
        self.number = 0
        """Updates sent in this session."""
        self.indexes: dict[RangeId, int] = {}
        """Range → index last sent."""


class ClosedTimestampSender:
    """Builds the updates that a store sends to its peers."""

    def __init__(self, incarnation: int) -> None:
        self._session = incarnation
        """Number of the next session.  It starts from a random number, so that two runs of a store never share one."""
        self._sent: dict[StoreId, _SentUpdates] = {}

    def peers(self) -> list[StoreId]:
        """Return the stores with a current session, ascending."""
        return sorted(self._sent)

    def restart(self, store: StoreId) -> None:
        """Start a new session with a peer that missed an update."""
        self._sent.pop(store, None)

    def update(self, store: StoreId, ts: Timestamp, indexes: Mapping[RangeId, int]) -> ClosedUpdate:
        """Return an update that closes `ts` in exactly these ranges, at these indexes."""
        sent = self._sent.get(store)
        if sent is None:
            sent = self._sent[store] = _SentUpdates(self._session)
            self._session += 1
        before = sent.indexes
        sent.indexes = dict(indexes)
        sent.number += 1
        if not indexes:
            del self._sent[store]
        return ClosedUpdate(
            session=sent.session,
            number=sent.number,
            ts=ts,
            changed=tuple(sorted([(range_id, index) for range_id, index in indexes.items() if before.get(range_id) != index])),
            dropped=tuple(sorted([range_id for range_id in before if range_id not in indexes])),
        )

    def amend(
        self, store: StoreId, ts: Timestamp, indexes: Mapping[RangeId, int], visited: Sequence[RangeId], *, is_new: bool = False
    ) -> ClosedUpdate | None:
        """Return an update that covers only the ranges in `visited`.

        Those with an index here are closed at `ts`; the others of them are dropped.  In ranges not visited, `ts` is closed at the last
        index sent.  Returns None if the peer knows all this already, which needs a `ts` that is not new (`is_new`).  Without any range
        looked at, the update repeats the last one.
        """
        sent = self._sent.get(store)
        if sent is None:
            return self.update(store, ts, indexes) if indexes else None
        before = sent.indexes
        changed = tuple([(one, indexes[one]) for one in visited if one in indexes and before.get(one) != indexes[one]])
        dropped = tuple([one for one in visited if one not in indexes and one in before])
        if visited and not changed and not dropped and not is_new:
            return None
        sent.indexes.update(changed)
        for range_id in dropped:
            del sent.indexes[range_id]
        sent.number += 1
        if not sent.indexes:
            del self._sent[store]
        return ClosedUpdate(session=sent.session, number=sent.number, ts=ts, changed=changed, dropped=dropped)


class _ReceivedUpdates:
    """The updates received from one store."""

    __slots__ = ("indexes", "number", "session", "ts")

    def __init__(self, session: int) -> None:
        self.session = session
        self.number = 0
        self.ts: Timestamp = MIN_TIMESTAMP
        self.indexes: dict[RangeId, int] = {}


class ClosedTimestampReceiver:
    """Timestamps that all stores, including this one, have closed outside the logs.

    keep: called with a range before its closed timestamp is replaced, to apply the old one if it holds.
    """

    def __init__(self, keep: Callable[[RangeId], None]) -> None:
        self._keep = keep
        self._received: dict[StoreId, _ReceivedUpdates] = {}

    def closed(self, range_id: RangeId, applied: int) -> Timestamp:
        """Return the highest closed timestamp for a replica that has applied its log up to an index."""
        best = MIN_TIMESTAMP
        for received in self._received.values():
            index = received.indexes.get(range_id)
            if index is not None and index <= applied and received.ts > best:
                best = received.ts
        return best

    def take(self, store: StoreId, update: ClosedUpdate) -> bool:
        """Apply an update.  Returns False if an earlier one is missing; then the sender must start a new session."""
        received = self._received.get(store)
        if update.number == 1:
            self._forget(store)
            received = self._received[store] = _ReceivedUpdates(update.session)
        elif received is None or received.session != update.session or received.number + 1 != update.number:
            self._forget(store)
            return False
        # At their old indexes only the old timestamp is closed, not the new one.
        for range_id in (*[range_id for range_id, _ in update.changed], *update.dropped):
            if range_id in received.indexes:
                self._keep(range_id)
        received.indexes.update(update.changed)
        for range_id in update.dropped:
            received.indexes.pop(range_id, None)
        received.ts, received.number = update.ts, update.number
        return True

    def _forget(self, store: StoreId) -> None:
        received = self._received.get(store)
        if received is not None:
            for range_id in received.indexes:
                self._keep(range_id)
            del self._received[store]
