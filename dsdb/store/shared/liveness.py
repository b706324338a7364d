"""Store liveness: promises of support between pairs of stores.  The leases and elections of all their ranges rest on them.

    supported                              supporter
      │ sent_at ── SupportRequest ───────────▶ │ receipt
      │ ◀───────── SupportGrant(period) ────── │ promises until receipt + duration
      │ counts until sent_at + duration        │
      │            × (1 − drift)               │ ends: its replicas may campaign and vote again; the next promise is a new period

A request is received after it was sent, so the supported store stops relying on a promise before the supporter ends it, whatever the two
clocks show.

Invariants:
- A promise can only be extended.  Nothing but time ends it.
- A store forgets its promises at a restart.  So it does not vote until the longest of them must have ended (`is_barred`).
- A *grace period* after a promise only puts off elections.  No lease counts on it, so a restart may forget it.
- A grant counts only for a request of the store's current run.
- A period of support belongs to one run.  Runs have no order and frames may be late, so another run waits until the promise has ended.

Sans-I/O: the time is an argument; the caller sends and receives the frames.
"""

import math
from collections import deque

import msgspec

from dsdb.kv.ids import StoreId
from dsdb.store.shared.messages import SupportGrant, SupportRequest

PAUSE_S = 2.0
"""The longest grace period, by which a promise outlasts a pause of the supported store."""
FAR_S = 0.008
"""From this round-trip time on, saving one is worth a further message and a follower that cannot batch (rule 66)."""
ROUND_TRIPS_KEPT = 8
"""The round-trip time to a store is the least of so many, because a busy store answers late."""


class _Support(msgspec.Struct, gc=False):
    """A promise of another store to this one."""

    until: float
    """Time on our clock."""
    period: int
    grace_s: float
    """That of the last grant."""


class Liveness:
    """The promises that a store gave and received."""

    def __init__(self, *, now: float, incarnation: int, duration_s: float, drift_max: float) -> None:
        """now: a time by which any earlier run of this store had ended."""
        self._incarnation = incarnation
        self._duration_s = duration_s
        self._drift_max = drift_max
        self.barred_until = now + duration_s * (1 + 2 * drift_max)
        """The end of the longest promise that an earlier run may have given."""
        self.had_peers = False
        """Whether an earlier run may have known other stores."""
        self._supports: dict[StoreId, _Support] = {}
        self._promises: dict[StoreId, float] = {}
        """Store → end of our promise to it, on our clock; removed by `lapsed`."""
        self._periods: dict[StoreId, int] = {}
        """Store → period of our current or last promise to it."""
        self._incarnations: dict[StoreId, int] = {}
        """Store → the run that got that promise."""
        self._round_trips: dict[StoreId, deque[float]] = {}
        """Store → the seconds that its last grants and their requests were on their way."""
        self.is_far: dict[StoreId, bool] = {}
        """Store → what its last request has said."""

    # ---- Support that this store receives ----

    def request(self, now: float, to: StoreId | None = None, *, may_wait: bool = False, grace_s: float = 0.0) -> SupportRequest:
        """Create a request whose support counts from now.

        may_wait: the grant may wait for another frame.
        """
        is_far = to is not None and min(self._round_trips.get(to, ()), default=0.0) >= FAR_S
        return SupportRequest(self._incarnation, now, self._duration_s, may_wait, is_far=is_far, grace_s=grace_s)

    def take_grant(self, sender: StoreId, grant: SupportGrant) -> bool:
        """Count a promise.  Return whether it begins a new period, in which nothing is acknowledged yet."""
        if grant.incarnation != self._incarnation:
            return False
        until = grant.sent_at + grant.duration_s * (1 - self._drift_max)
        support = self._supports.get(sender)
        if support is None or support.period != grant.period:
            if support is not None and until <= support.until:
                # A late grant from an earlier period: frames keep their order within a connection, but not across connections.
                return False
            self._supports[sender] = _Support(until, grant.period, grant.grace_s)
            return True
        support.until, support.grace_s = max(support.until, until), grant.grace_s
        return False

    def time_grant(self, sender: StoreId, grant: SupportGrant, now: float) -> None:
        """Learn the round-trip time to a store."""
        if grant.incarnation == self._incarnation and grant.held_s is not None:
            self._round_trips.setdefault(sender, deque(maxlen=ROUND_TRIPS_KEPT)).append(max(now - grant.sent_at - grant.held_s, 0.0))

    def round_trip_s(self, now: float) -> float:
        """Return the round-trip time to the farthest store that supports this one; 0 if there is none."""
        return max([min(times) for store, times in self._round_trips.items() if self.supported_until(store) > now], default=0.0)

    def supported_until(self, store: StoreId) -> float:
        """Return until when a store supports this one; 0 if it never did."""
        support = self._supports.get(store)
        return 0.0 if support is None else support.until

    def grace_s(self, store: StoreId) -> float:
        """Return for how long after `supported_until` a store probably still votes for nobody else."""
        support = self._supports.get(store)
        return 0.0 if support is None else support.grace_s

    # ---- Support that this store gives ----

    def is_other_run(self, sender: StoreId, request: SupportRequest) -> bool:
        """Return whether our current or last promise to a store went to another run, earlier or later, than the one that asks."""
        return self._incarnations.get(sender, request.incarnation) != request.incarnation

    def take_request(self, sender: StoreId, request: SupportRequest, now: float, new_period: int) -> tuple[SupportGrant, bool]:
        """Promise the requested support.  Return the grant, and whether it begins a new period, which gets the name `new_period`."""
        self.is_far[sender] = request.is_far
        is_new = sender not in self._promises
        if is_new:
            self._periods[sender] = new_period
            self._incarnations[sender] = request.incarnation
        duration_s, grace_s = min(request.duration_s, self._duration_s), min(request.grace_s, PAUSE_S)
        until = now + duration_s + grace_s
        self._promises[sender] = max(self._promises.get(sender, until), until)
        return SupportGrant(request.incarnation, request.sent_at, duration_s, self._periods[sender], 0.0, grace_s), is_new

    def promises(self, store: StoreId) -> bool:
        """Return whether a promise to a store stands.  It does until `lapsed` has returned the store."""
        return store in self._promises

    @property
    def has_promises(self) -> bool:
        """Whether a promise to any store stands."""
        return bool(self._promises)

    def lapsed(self, now: float) -> list[StoreId]:
        """Remove the promises that have ended.  Return their stores, ascending."""
        ended = sorted(store for store, until in self._promises.items() if until <= now)
        for store in ended:
            del self._promises[store]
        return ended

    def next_lapse(self) -> float:
        """Return when the first promise ends unless it is renewed."""
        return min(self._promises.values(), default=math.inf)

    def is_barred(self, now: float) -> bool:
        """Return whether a promise of an earlier run of this store may still stand."""
        return now < self.barred_until

    def may_have_read_leases(self, replicas: int, now: float) -> bool:
        """Return whether a read lease from an earlier run may still stand, in a range with so many replicas (rule 63).

        Even a range's only replica grants them, to stores that take a copy.
        """
        return self.is_barred(now) and (replicas > 1 or self.had_peers)
