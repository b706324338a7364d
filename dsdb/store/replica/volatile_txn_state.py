"""A leaseholder's in-memory state of transactions, besides their records: pushes, tombstones and heartbeats.

    push by a reader at t ─▶ pushed: the record cannot be staged at or below t
    push by a writer, abort, removal ─▶ tombstone with the outcome: no record can be created (again)
    KeepLocksRequest ─▶ heartbeat: the gateway of a PENDING record lives

This state is lost with the lease, and is limited.  `low` covers what is lost: no record is created for an attempt whose first_ts does not
lie above it, so earlier answers about that attempt stay true (rules 15, 16 and 18).  A PENDING record already exists, so `push_low` covers
its pushes (rule 28).  A new lease starts empty, with its own low water, and takes every gateway for live.

Invariants:
- Before a push or tombstone is forgotten, `low` rises to the first_ts of its attempt, and `push_low` to the push.
- A tombstone is final, and a push only rises.

Sans-I/O.  A request that waits for news of an attempt registers a callback.
"""

from collections.abc import Callable, Iterable

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import RecordReply
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

STARVING_BUMPS = 3
"""After so many bumps, a commit evidently needs longer for its refresh than readers usually wait for a record."""


class VolatileTxnState:
    """The volatile transaction state of one range at its leaseholder."""

    def __init__(self, *, tombstones_max: int) -> None:
        self._max = tombstones_max
        """Limit for the number of pushes, and for the number of tombstones."""
        self.low: Timestamp = MIN_TIMESTAMP
        """An attempt with first_ts at or below it may have had a record, push or tombstone here."""
        self.push_low: Timestamp = MIN_TIMESTAMP
        """Any attempt may have been pushed up to this timestamp."""
        self._pushes: dict[AttemptId, tuple[Timestamp, Timestamp]] = {}
        """Attempt → first_ts, highest push."""
        self._tombstones: dict[AttemptId, tuple[Timestamp, RecordReply]] = {}
        """Attempt → first_ts, outcome."""
        self._heard_at: dict[AttemptId, float] = {}
        """Time of the last heartbeat, for attempts with PENDING or large records."""
        self._term = 0
        """The Raft term in which these were heard."""
        self._committing: dict[AttemptId, float] = {}
        """Time at which a commit of an attempt began to hold readers back, because their pushes had bumped it."""
        self._bumps: dict[AttemptId, int] = {}
        """Number of such bumps, for attempts in `_pushes` that had no record."""
        self._listeners: dict[AttemptId, list[Callable[[], None]]] = {}
        self.listening = 0
        """Number of registered callbacks."""

    def begin_lease(self, low: Timestamp, term: int, recorded: Iterable[AttemptId], now: float) -> None:
        """Start a lease whose low water is `low`.  The silence of the attempts that have records counts from now.

        Each try of a merge starts the lease anew in the same term.  No heartbeat went elsewhere then, so their silence goes on.
        """
        known = self._heard_at if term == self._term else {}
        self._term, self._heard_at = term, {attempt: known.get(attempt, now) for attempt in recorded}
        self._pushes.clear()
        self._tombstones.clear()
        self._committing.clear()
        self._bumps.clear()
        self.low = max(self.low, low)
        self.push_low = max(self.push_low, low)

    def outcome(self, attempt: AttemptId) -> RecordReply | None:
        """Return the outcome in an attempt's tombstone, or None."""
        found = self._tombstones.get(attempt)
        return None if found is None else found[1]

    def pushed(self, attempt: AttemptId) -> Timestamp:
        """Return the timestamp above which an attempt must be staged; 0 if it was not pushed."""
        found = self._pushes.get(attempt)
        return MIN_TIMESTAMP if found is None else found[1]

    def push(self, attempt: AttemptId, first_ts: Timestamp, ts: Timestamp) -> None:
        """Remember that an attempt must not be staged at or below `ts`."""
        self._pushes[attempt] = first_ts, max(ts, self.pushed(attempt))
        if len(self._pushes) > self._max:
            self._forget(self._pushes)

    def leave_tombstone(self, attempt: AttemptId, first_ts: Timestamp, outcome: RecordReply) -> None:
        """Leave a tombstone, unless there is one, and notify the requests that wait for the attempt."""
        self._tombstones.setdefault(attempt, (first_ts, outcome))
        if len(self._tombstones) > self._max:
            self._forget(self._tombstones)
        self.notify(attempt)

    def _forget(self, kept: dict[AttemptId, tuple[Timestamp, Timestamp]] | dict[AttemptId, tuple[Timestamp, RecordReply]]) -> None:
        """Forget the older half, and raise the low water accordingly."""
        ages = sorted(entry[0] for entry in kept.values())
        self.low = max(self.low, ages[len(ages) // 2])
        for attempt in [attempt for attempt, entry in kept.items() if entry[0] <= self.low]:
            self.push_low = max(self.push_low, self.pushed(attempt))
            del kept[attempt]
            if self._bumps.pop(attempt, 0):
                self._committing.pop(attempt, None)

    # ---- Signs of life ----

    def note_heartbeat(self, attempt: AttemptId, now: float) -> None:
        """Note that the gateway of an attempt with a record lives."""
        self._heard_at[attempt] = now

    def is_silent(self, attempt: AttemptId, now: float, silence_max_s: float) -> bool:
        """Tell whether the last heartbeat is too old.  The first call for an attempt counts as a heartbeat."""
        return now - self._heard_at.setdefault(attempt, now) >= silence_max_s

    def note_commit(self, attempt: AttemptId, now: float) -> None:
        """Note that a push bumped a commit, which the gateway will send again."""
        self._committing.setdefault(attempt, now)

    def note_bumped_stage(self, attempt: AttemptId, now: float) -> None:
        """Do the same for an attempt without a record, once that has happened repeatedly."""
        self._bumps[attempt] = self._bumps.get(attempt, 0) + 1
        if self._bumps[attempt] >= STARVING_BUMPS:
            self.note_commit(attempt, now)

    def is_committing(self, attempt: AttemptId, now: float, duration_s: float) -> bool:
        """Tell whether a commit was bumped recently, so that readers should wait for it instead of pushing it again."""
        began = self._committing.get(attempt)
        return began is not None and now - began < duration_s

    def forget_gateway(self, attempt: AttemptId) -> None:
        """Forget the heartbeats of an attempt whose record is removed, or has gone to another range."""
        self._heard_at.pop(attempt, None)
        self._committing.pop(attempt, None)

    # ---- News ----

    def listen(self, attempt: AttemptId, call: Callable[[], None]) -> None:
        """Register a callback for the next change of an attempt, or the end of the lease.  Call `unlisten` afterwards."""
        self._listeners.setdefault(attempt, []).append(call)
        self.listening += 1

    def unlisten(self, attempt: AttemptId, call: Callable[[], None]) -> None:
        """Remove a callback, whether it was called or not."""
        calls = self._listeners.get(attempt)
        if calls is not None and call in calls:
            calls.remove(call)
            self.listening -= 1
            if not calls:
                del self._listeners[attempt]

    def notify(self, attempt: AttemptId) -> None:
        """Call the callbacks of an attempt."""
        if self._listeners:
            calls = self._listeners.pop(attempt, [])
            self.listening -= len(calls)
            for call in calls:
                call()

    def notify_all(self) -> None:
        """Call all callbacks, because the lease has ended."""
        for attempt in list(self._listeners):
            self.notify(attempt)
