"""Watches the latency of a gateway's statements, and reports it to the pacers of all nodes (`dsdb.env.pacer`).

A statement passes several nodes, and background work on any of them delays it.  Only its gateway sees the whole delay.  The lags of the
gateway's event loop count as latencies too, because a statement's clock does not run while it waits to be read.

Invariants:
- A latency is slow relative to the node's own calm seconds, so the limit suits any machine and any mix of statements.
- A node without statements and waits sends nothing, and one with calm traffic sends little.
"""

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

from msgspec.structs import replace

from dsdb.env.beats import BEAT_S, sleep_to_beat
from dsdb.env.pacer import ANY_HOLDER, STANDING_BEATS, ForegroundReport
from dsdb.node.parts import NodeParts
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.store.concurrency.wait_graph import pid_of

FOREGROUND: Method[ForegroundReport, None] = Method(91, "foreground", MethodKind.ONEWAY, ForegroundReport, None)

TRAFFIC_MIN = 4
"""Statements that must end in each of two consecutive beats to count as steady traffic."""
SLOW_TIMES = 2.0
"""A latency is slow above so many times the usual 99th percentile …"""
SLOW_MIN_S = 0.004
"""… and above this, which a single step of background work may cost."""
PERIOD_BEATS, PERIOD_SAMPLES = 4, 100
"""Least length of a period whose 99th percentile is taken."""
PERIODS_KEPT = 300
"""The usual 99th percentile is the lowest tenth of so many periods."""
AWAITED_MAX = 64
"""Attempts that a report names.  Above that it names ANY_HOLDER."""


class BaselineLatency:
    """Learns the latency above which a statement is slow."""

    def __init__(self) -> None:
        self.slow_s = SLOW_MIN_S
        self._period: list[float] = []
        self._beats = 0
        self._percentiles: deque[float] = deque(maxlen=PERIODS_KEPT)

    def note(self, latencies: Sequence[float]) -> None:
        """Take the latencies of one beat."""
        self._period += latencies
        self._beats += 1
        if self._beats >= PERIOD_BEATS and len(self._period) >= PERIOD_SAMPLES:
            self._percentiles.append(sorted(self._period)[-1 - len(self._period) // 100])
            self._period, self._beats = [], 0
            self.slow_s = max(SLOW_TIMES * sorted(self._percentiles)[len(self._percentiles) // 10], SLOW_MIN_S)


class Foreground:
    """One for each node."""

    def __init__(self, parts: NodeParts) -> None:
        self._node_id = parts.identity.node_id
        self._pacer = parts.tasks.pacer
        self._sessions = parts.sessions
        self._waits = parts.store.waits
        self._leases = parts.leases
        self._directory = parts.directory
        self._peers = parts.peers
        self._usual = BaselineLatency()
        self._statements = 0
        """Statements up to the last beat."""
        self._had_traffic = False
        self._standing, self._beats_left = (False, False), 0
        """Whether the last report that was sent had statements, and samples; and for how many more beats it stands."""
        self._waits_begun = 0
        """The number of the latest wait at the last beat."""

    async def run(self) -> NoReturn:
        """Report until cancelled."""
        last = nothing = ForegroundReport()
        while True:
            await sleep_to_beat(BEAT_S)
            report = self._report()
            if report != nothing or last != nothing:
                self._send(report)
            last = report
            self._pacer.adapt()

    def _report(self) -> ForegroundReport:
        sessions, latencies = self._sessions.statistics(), list(self._sessions.running.latencies)
        self._sessions.running.latencies.clear()
        is_active = bool(sessions.running or latencies)
        has_traffic, had_traffic = self._sessions.running.ended - self._statements >= TRAFFIC_MIN, self._had_traffic
        self._statements, self._had_traffic = self._sessions.running.ended, has_traffic
        if not (has_traffic and had_traffic):
            return ForegroundReport(is_active, awaited=self._awaited())
        self._usual.note(latencies)
        return ForegroundReport(is_active, len(latencies), sum(map(self._usual.slow_s.__lt__, latencies)), self._awaited())

    def _awaited(self) -> tuple[bytes, ...]:
        """Return the holders of the locks on rows and tables for which requests have waited since the last beat."""
        waits = [wait for wait in self._waits.states() if wait.number <= self._waits_begun and wait.event != "advisory"]
        self._waits_begun = self._waits.begun
        holders = {party if pid_of(party) is None else ANY_HOLDER for wait in waits for party in wait.blockers}
        return (ANY_HOLDER,) if self._leases.fence_waits or len(holders) > AWAITED_MAX else tuple(sorted(holders))

    def _send(self, report: ForegroundReport) -> None:
        self._pacer.hear(self._node_id, report)
        is_calm, kind = not (report.slow or report.awaited), (report.is_active, report.samples > 0)
        is_known = is_calm and self._beats_left > 0 and kind == self._standing
        self._standing, self._beats_left = kind, self._beats_left - 1 if is_known else STANDING_BEATS * is_calm
        report = replace(report, stands_for=self._beats_left)
        for entry in () if is_known else self._directory.entries():
            if entry.node_id != self._node_id:
                with suppress(RpcError):
                    self._peers.send(entry.node_id, FOREGROUND, report)
