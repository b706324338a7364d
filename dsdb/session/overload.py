"""Tells an overload from a long queue, by the clients that give up: they disconnect, cancel, or reach a timeout.

    none ── many give up ─▶ suspected: the newest go first ── many more, a second later ─▶ confirmed: some are refused
      ▲                                                                                            │
      └──────────────────────────────── few give up for some seconds ──────────────────────────────┘

It also learns how long the clients wait, their *patience*, and whether they limit the time of whole transactions or of each statement.

Invariants:
- It reads no clock, so the same reports give the same result.
- A program that is killed confirms no overload, because its clients give up only once.

Not here: which clients count, and the queue (`admission`); the number of slots (`dsdb.load_control`).
"""

import math
from collections import Counter, deque
from typing import NamedTuple

STALLED_S = 0.1
"""A short statement takes less time than this, unless the event loop lags."""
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


class Tenant(NamedTuple):
    """The sessions that share one queue."""

    database: str
    role: str
    application: str


class Overload:
    """The evidence at one gateway."""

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
