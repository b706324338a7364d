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
from collections.abc import Collection

from dsdb.kv.ids import RangeId, StoreId
from dsdb.store.shared.messages import Delays, HealthReport

SAMPLE_S = 1.0
SAMPLES, OWN_RANK, PEER_RANK = 15, 5, 3
LAG_SAMPLES = 7
"""Lag counts in fewer samples.  Otherwise that of peers which were busy until this store held them up would hide it for long."""
LIMITS = Delays(pause_s=0.1, lag_s=0.0015, sync_s=0.1)
"""A store with shorter delays is healthy."""
TIMER_ROUNDING_S = 0.0005
"""Timers are so late on average, because the kernel takes whole milliseconds."""
TIMER_SLACK = 0.02
"""A timer may be late by this part of its time: a millisecond, and five at an idle node, whose periodic tasks all run together."""
TIMES_WORSE = 4
"""A slow store's delay is so many times that of its peers."""
NEGLIGIBLE_PART = 0.04
"""Timers are some 10 ms late on a crowded machine, which must not hide pauses of 300 ms."""
WORK_STRETCH = 4
"""On a busy machine, work may take so many times its processor time."""
STARVED_SHARE = 1 / 4
"""A process whose timers are late although it uses less of a processor than this does not get more.
One that runs for an eighth of the time uses about a fifth, with its disk thread."""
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
        self.is_stalling = False
        """Its delays are recent.  After a relapse it stays slow for longer than that, unless no peer can take leases."""
        self._samples = deque([Delays()] * SAMPLES, maxlen=SAMPLES)
        self._gross = self._samples.copy()
        """As in `HealthReport`."""
        self._has_synced: deque[bool] = deque(maxlen=OWN_RANK)
        self._reports: dict[StoreId, tuple[float, HealthReport]] = {}
        """The last report of each peer, and when it came."""
        self._began_at = -math.inf
        self._began_used_s = self._used_s = 0.0
        """The processor time when the current sample began, and at the last tick."""
        self._lags: list[float] = []
        """How late each tick of that sample was."""
        self._pause_s = self._inline_sync_s = 0.0
        """Its longest stall outside syncs, and in a sync that the event loop made itself."""
        self._hold_s = HOLD_MIN_S
        self._stalled_at = -math.inf

    def note_tick(self, now: float, late_s: float, used_s: float, blocked_s: float = 0.0) -> bool:
        """Record a tick.  Return whether `end_sample` is due.

        used_s: the processor time of all threads so far.  blocked_s: the time of syncs in the event loop since the last tick.
        """
        worked_s, self._used_s = used_s - self._used_s, used_s
        self._lags.append(late_s)
        if late_s > worked_s and blocked_s >= late_s:
            self._inline_sync_s = max(self._inline_sync_s, late_s)
        elif late_s > WORK_STRETCH * worked_s:
            self._pause_s = max(self._pause_s, late_s - worked_s)
        return now >= self._began_at + SAMPLE_S

    def end_sample(self, now: float, sync_s: float | None, leaving: Collection[StoreId] = ()) -> HealthReport:
        """Decide anew whether this store is slow.  sync_s: the longest, None without any.  leaving: the peers that want no leases."""
        self._has_synced.append(sync_s is not None)
        lags = sorted(self._lags)
        # Bursts of work delay some ticks, but a throttle delays most.  Peers compare with the mean, which shows a crowded machine sooner.
        mean_s = max(sum(lags[:-1]) / max(len(lags) - 1, 1) - TIMER_ROUNDING_S, 0.0)
        lag_s = max(lags[(len(lags) - 1) // 2] - TIMER_SLACK * SAMPLE_S / len(lags), 0.0)
        self._gross.append(gross := Delays(self._pause_s, mean_s, max(sync_s or 0.0, self._inline_sync_s)))
        is_starved = self._used_s - self._began_used_s < STARVED_SHARE * (now - self._began_at)
        # A loop that is late also starts a sync late, and notices its end late.
        self._samples.append(Delays(gross.pause_s, lag_s if is_starved else 0.0, max(gross.sync_s - 2 * lags[-1], self._inline_sync_s)))
        self._began_at, self._began_used_s, self._lags = now, self._used_s, []
        self._pause_s = self._inline_sync_s = 0.0
        self._judge(now, leaving)
        is_writing = sum(self._has_synced) >= PEER_RANK
        return HealthReport(_ranked(self._samples, PEER_RANK), _ranked(self._gross, PEER_RANK), is_writing, bool(self.cause))

    def _judge(self, now: float, leaving: Collection[StoreId]) -> None:
        self._reports = {store: heard for store, heard in self._reports.items() if now < heard[0] + REPORT_AGE_MAX_S}
        own = _ranked(self._samples, OWN_RANK)
        if (field := next((field for field, delay_s in enumerate(own) if self._stands_out(field, delay_s)), None)) is not None:
            if not self.cause:
                is_relapse = now < self._stalled_at + self._hold_s + HOLD_MAX_S
                self._hold_s = min(HOLD_GROWTH * self._hold_s, HOLD_MAX_S) if is_relapse else HOLD_MIN_S
                self.cause = _CAUSES[field].format(1000 * own[field])
            self._stalled_at = now
        self.is_stalling = now < self._stalled_at + HOLD_MIN_S
        is_needed = all(store in leaving for store in self._reports)
        if not self.is_stalling and (is_needed or now >= self._stalled_at + self._hold_s):
            self.cause = ""

    def _stands_out(self, field: int, delay_s: float) -> bool:
        """Say whether a delay is over its limit, and far worse than that of most peers.  Half of it keeps a store slow."""
        if (2 if self.cause else 1) * delay_s < LIMITS[field]:
            return False
        peers = [report for _, report in self._reports.values()]
        if self.cause:
            # The peers are busier now that they have its leases.
            votes = [TIMES_WORSE * peer.delays[field] <= 2 * delay_s for peer in peers]
        else:
            peers = [peer for peer in peers if peer.is_writing or Delays._fields[field] != "sync_s"]
            votes = [TIMES_WORSE * peer.gross[field] <= delay_s and _is_healthy(peer, delay_s) for peer in peers]
        return 2 * sum(votes) > len(votes)

    def hear(self, store: StoreId, report: HealthReport, now: float) -> None:
        """Keep the report of a peer."""
        self._reports[store] = now, report

    def is_peer_slow(self, store: StoreId) -> bool:
        """Say whether a peer has lately reported that it is slow."""
        return store in self._reports and self._reports[store][1].is_slow

    def has_backlog(self, store: StoreId, range_id: RangeId) -> bool:
        """Say whether a peer has lately reported that it is late in applying the log of a range."""
        return store in self._reports and range_id in self._reports[store][1].backlogs


def _ranked(samples: Collection[Delays], rank: int) -> Delays:
    """Return the delay of each kind that so many samples reach."""
    pauses, lags, syncs = zip(*samples)
    return Delays(*[sorted(kind)[-rank] for kind in (pauses, lags[-LAG_SAMPLES:], syncs)])


def _is_healthy(peer: HealthReport, own_s: float) -> bool:
    """Say whether all delays of a peer are within their limits, or negligible beside one of this store."""
    return not peer.is_slow and all(delay_s < max(limit_s, NEGLIGIBLE_PART * own_s) for delay_s, limit_s in zip(peer.delays, LIMITS))
