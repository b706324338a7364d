"""Decides whether this store is slow: its event loop or its disk keeps stalling, while those of most of its peers do not.

    ticks, syncs ─▶ a sample each second ─▶ the last SAMPLES ─┬▶ their PEER_RANK-th worst goes to the peers, with requests for support
                                                              └▶ their OWN_RANK-th worst is compared with what the peers have sent

Invariants:
- A delay that the process's own work explains does not count, so a busy store is not slow.
- One stall spoils one sample, however long it lasts.
- A store reports its delays sooner than it acts on them.  So stores that slow down together know of each other in time.
- A store stays slow for a while after its delays have ended, and longer after each relapse: it may only seem well because it has no leases.

Sans-I/O: times are arguments.  Not here: how a slow store gives its leases away (`lease_withdrawal`).
"""

import math
from collections import deque

from dsdb.kv.ids import RangeId, StoreId
from dsdb.store.shared.messages import Delays, HealthReport

SAMPLE_S = 1.0
SAMPLES, OWN_RANK, PEER_RANK = 15, 5, 3
LIMITS = Delays(pause_s=0.1, lag_s=0.006, sync_s=0.1)
"""A store with shorter delays is healthy.  Timers are about a millisecond late on an idle machine."""
TIMES_WORSE = 4
"""A slow store's delay is so many times that of its peers."""
NEGLIGIBLE_PART = 0.04
"""Timers are some 10 ms late on a crowded machine, which must not hide pauses of 300 ms."""
WORK_STRETCH = 4
"""On a busy machine, work may take so many times its processor time."""
STARVED_SHARE = 1 / 6
"""A process whose timers are late although it uses less of a processor than this does not get more."""
REPORT_AGE_MAX_S = 3.0
HOLD_MIN_S, HOLD_MAX_S, HOLD_GROWTH = 20.0, 1800.0, 4
"""How long a store stays slow after its delays.  The time grows if it is slow again within HOLD_MAX_S."""

_CAUSES = (
    "its process keeps standing still, for {:.0f} ms or more",
    "its process gets too little processor time, and runs {:.0f} ms late",
    "syncs of its disk take {:.0f} ms",
)
"""For each field of `Delays`."""


class Slowness:
    """The delays of one store, and the reports of its peers."""

    def __init__(self) -> None:
        self.cause = ""
        """Why this store is slow, as a clause; empty if it is not."""
        self._samples = deque([Delays()] * SAMPLES, maxlen=SAMPLES)
        self._reports: dict[StoreId, tuple[float, HealthReport]] = {}
        """The last report of each peer, and when it came."""
        self._began_at = -math.inf
        self._began_used_s = self._used_s = 0.0
        """The processor time when the current sample began, and at the last tick."""
        self._lags: list[float] = []
        """How late each tick of that sample was."""
        self._pause_s = 0.0
        self._hold_s = HOLD_MIN_S
        self._slow_until = -math.inf

    def note_tick(self, now: float, late_s: float, used_s: float) -> bool:
        """Record a tick.  Return whether `end_sample` is due.  used_s: the processor time of all threads so far."""
        worked_s, self._used_s = used_s - self._used_s, used_s
        self._lags.append(late_s)
        if late_s > WORK_STRETCH * worked_s:
            self._pause_s = max(self._pause_s, late_s - worked_s)
        return now >= self._began_at + SAMPLE_S

    def end_sample(self, now: float, longest_sync_s: float) -> Delays:
        """Decide anew whether this store is slow.  Return the delays to report."""
        *lags, worst_s = sorted(self._lags)
        is_starved = self._used_s - self._began_used_s < STARVED_SHARE * (now - self._began_at)
        lag_s = sum(lags) / len(lags) if lags and is_starved else 0.0
        # A loop that is late also starts a sync late, and notices its end late.
        self._samples.append(Delays(self._pause_s, lag_s, max(longest_sync_s - 2 * worst_s, 0.0)))
        self._began_at, self._began_used_s, self._lags, self._pause_s = now, self._used_s, [], 0.0
        ranked = list(zip(*map(sorted, zip(*self._samples))))
        self._judge(Delays(*ranked[-OWN_RANK]), now)
        return Delays(*ranked[-PEER_RANK])

    def _judge(self, own: Delays, now: float) -> None:
        self._reports = {store: heard for store, heard in self._reports.items() if now < heard[0] + REPORT_AGE_MAX_S}
        if cause := self._find_cause(own):
            if not self.cause:
                is_relapse = now < self._slow_until + HOLD_MAX_S
                self.cause, self._hold_s = cause, min(HOLD_GROWTH * self._hold_s, HOLD_MAX_S) if is_relapse else HOLD_MIN_S
            self._slow_until = now + self._hold_s
        elif now >= self._slow_until:
            self.cause = ""

    def _find_cause(self, own: Delays) -> str:
        """Describe the first delay that is over its limit, and far worse than that of most peers.  Half of it keeps a store slow."""
        peers = [report for _, report in self._reports.values()]
        for field, delay_s in enumerate(own):
            counted_s = 2 * delay_s if self.cause else delay_s
            if counted_s >= LIMITS[field]:
                better = [peer for peer in peers if TIMES_WORSE * peer.delays[field] <= counted_s]
                if 2 * sum(bool(self.cause) or _is_healthy(peer, delay_s) for peer in better) > len(peers):
                    return _CAUSES[field].format(1000 * delay_s)
        return ""

    def hear(self, store: StoreId, report: HealthReport, now: float) -> None:
        """Keep the report of a peer."""
        self._reports[store] = now, report

    def is_peer_slow(self, store: StoreId) -> bool:
        """Say whether a peer has lately reported that it is slow."""
        return store in self._reports and self._reports[store][1].is_slow

    def has_backlog(self, store: StoreId, range_id: RangeId) -> bool:
        """Say whether a peer has lately reported that it is late in applying the log of a range."""
        return store in self._reports and range_id in self._reports[store][1].backlogs


def _is_healthy(peer: HealthReport, own_s: float) -> bool:
    """Say whether all delays of a peer are within their limits, or negligible beside one of this store."""
    return not peer.is_slow and all(delay_s < max(limit_s, NEGLIGIBLE_PART * own_s) for delay_s, limit_s in zip(peer.delays, LIMITS))
