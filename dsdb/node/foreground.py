"""Tells all nodes whether a gateway runs statements, and whether they fill it, fall behind, or wait for a lock (`dsdb.env.traffic`).

Statements fill a node if they keep its loop busy.  But the Raft commands of long work do that too, so the statements must also be many,
or queue up.  The length of their queue does not depend on the speed of the machine or of the statements.

The reports also tell if a loop lags.  So a leaseholder pushes back on the gateways that wait for it (`dsdb.session.admission`).

Invariants:
- Long work alone never makes a node full, whatever it causes in the event loop.
- Traffic stays steady while long work delays it.  Otherwise that work would take larger steps, and delay it further.
- A node without statements and waits sends nothing, and one whose state stays the same sends little.
"""

from collections import deque
from contextlib import suppress
from typing import NoReturn

import trio
from msgspec.structs import astuple, replace

from dsdb.env.beats import BEAT_S, beat_after, sleep_until
from dsdb.env.processor import Processor
from dsdb.env.traffic import SMOOTHED_BEATS, ForegroundReport
from dsdb.kv.ids import NodeId
from dsdb.load_control import FALL, LAG_HIGH_S, LAG_SAFE_S
from dsdb.node.parts import NodeParts
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.scheduler import CURRENT

FOREGROUND: Method[ForegroundReport, None] = Method(91, "foreground", MethodKind.ONEWAY, ForegroundReport, None)

TRAFFIC_MIN = 4
"""Statements that must end in each of two consecutive beats to count as steady traffic."""
STANDING_BEATS = 8
"""A state stands for so many beats without news: a report is not repeated, and traffic stays steady although no short statement ends."""
FULL_PART = 0.4
"""Statements fill a node if its loop spends this part of the time on short work.  Most of the rest they spend at other nodes."""
STATEMENT_MAX_S = 0.002
"""At most so much of that work is put down to each statement, because the Raft commands of long work are among it."""
QUEUE_MIN = 2.5
"""That limit does not apply while so many short statements run at a time, on average."""
SAME_RATE = 0.7
"""A queue does not count while the rate is within this factor of the last one without a queue: long work only delays a light load."""
LAG_REPORTED_S_MAX = LAG_SAFE_S / FALL
"""A report stands for many sweeps of a gateway, each of which reduces its slots by the excess.  So they fall at the usual rate."""


class Foreground:
    """One for each node."""

    def __init__(self, parts: NodeParts, processor: Processor) -> None:
        self._node_id = parts.identity.node_id
        self._traffic = parts.tasks.traffic
        self._sessions = parts.sessions
        self._waits = parts.store.waits
        self._leases = parts.leases
        self._directory = parts.directory
        self._peers = parts.peers
        self._processor = processor
        self._statements = 0
        """Statements up to the last beat."""
        self._swept = 0, 0
        """Sweeps up to the last beat, and the short statements that they have found."""
        self._queue = 0.0
        """Average number of short statements that run at a time."""
        self._rate = self._calm_rate = 0.0
        """Average number of statements in a beat: now, and when less than one last ran at a time."""
        self._waiters: set[bytes] = set()
        """The parties that waited for locks at the last beat."""
        self._measured: tuple[float, float] | None = None
        """The time of the last beat and the loop's short work until then, if that beat had steady traffic."""
        self._steady_beats = 0
        """What is left of STANDING_BEATS; 0 without steady traffic."""
        self._last = ForegroundReport()
        self._standing: tuple[bool, ...] = ()
        """Which fields of the last report that was sent were set, whether its lag was unsafe, …"""
        self._beats_left = 0
        """… and for how many more beats it stands."""

    async def run(self) -> NoReturn:
        """Report until cancelled."""
        nothing, running = ForegroundReport(), self._sessions.running
        self._traffic.scheduler, running.on_sweep = CURRENT.scheduler, self._note_sweep
        running.admission.remote_lag_s, lags = self._remote_lag_s, deque([0.0] * SMOOTHED_BEATS, SMOOTHED_BEATS)
        while True:
            await sleep_until(due := beat_after(BEAT_S))
            report = self._report()
            if self._traffic.is_steady:
                lags.append(trio.current_time() - due)
                if (lag_s := sorted(lags)[SMOOTHED_BEATS // 2]) > LAG_HIGH_S:
                    report = replace(report, lag_s=min(lag_s, LAG_REPORTED_S_MAX))
            if self._traffic.scheduler is not None:
                report = replace(report, has_long=running.has_long, is_behind=self._last.is_behind and bool(running.sessions))
                running.has_long = False
            if report != nothing or self._last != nothing:
                self._send(report)
            self._traffic.review()

    def _remote_lag_s(self, calls_min: int) -> float:
        lags = self._traffic.lags()
        return max([lags[node_id] for node_id in lags if self._peers.calls_to(NodeId(node_id)) >= calls_min], default=0.0)

    def _note_sweep(self, is_behind: bool) -> None:
        """Report a second session, a long statement and a backlog immediately.  Until the next beat, clients would fall far behind."""
        running, last = self._sessions.running, self._last
        if self._traffic.is_steady and self._traffic.scheduler is not None and running.sessions:
            is_alone, has_long = last.is_alone and len(running.sessions) < 2, last.has_long or running.has_long
            if (report := replace(last, is_active=True, is_alone=is_alone, has_long=has_long)) != last:
                self._send(report)
        is_behind = is_behind and self._last.samples > 0 and self._traffic.heeds_backlogs
        if is_behind != self._last.is_behind:
            self._send(replace(self._last, is_behind=is_behind))

    def _report(self) -> ForegroundReport:
        running, scheduler, before = self._sessions.running, self._traffic.scheduler, self._measured
        ended, self._statements, self._measured = running.ended - self._statements, running.ended, None
        has_short, is_alone = running.short_swept > self._swept[1], len(running.sessions) < 2
        is_queued = self._note_queue(ended)
        if ended >= (1 if is_queued else TRAFFIC_MIN):
            now, short_s = self._measured = trio.current_time(), self._processor().busy_s - (scheduler.long_s if scheduler else 0.0)
            if before is not None:
                self._steady_beats = STANDING_BEATS
                full_s = FULL_PART * (now - before[0])
                is_full = short_s - before[1] >= full_s and (is_queued or ended * STATEMENT_MAX_S >= full_s)
                return ForegroundReport(True, ended, ended * is_full, self._awaited(), is_alone=is_alone)
        if self._steady_beats and running.sessions and (self._traffic.has_company or not is_alone):
            self._steady_beats = STANDING_BEATS if ended and has_short else self._steady_beats - 1
            return ForegroundReport(True, max(ended, 1), awaited=self._awaited(), is_alone=is_alone)
        self._steady_beats = 0
        return ForegroundReport(bool(ended or self._sessions.statistics().running), awaited=self._awaited())

    def _note_queue(self, ended: int) -> bool:
        """Add the last beat to the averages, and return whether the load makes short statements queue up."""
        running, (sweeps, found) = self._sessions.running, self._swept
        self._swept = running.sweeps, running.short_swept
        last = (running.short_swept - found) / max(running.sweeps - sweeps, 1)
        self._queue += (min(last, 2 * QUEUE_MIN) - self._queue) / SMOOTHED_BEATS
        self._rate += (ended - self._rate) / SMOOTHED_BEATS
        if self._queue < 1:
            self._calm_rate = self._rate
        return self._queue >= QUEUE_MIN and not SAME_RATE * self._calm_rate < self._rate < self._calm_rate / SAME_RATE

    def _awaited(self) -> tuple[bytes, ...]:
        """Tell whether a request has waited for a lock on a row or a table since the last beat."""
        before, self._waiters = self._waiters, {wait.waiter for wait in self._waits.states() if wait.event != "advisory"}
        return (b"",) if self._leases.barrier_waits or before & self._waiters else ()

    def _send(self, report: ForegroundReport) -> None:
        self._last = report
        self._traffic.hear(self._node_id, report)
        state = (*map(bool, astuple(report)), report.lag_s > LAG_SAFE_S)
        is_known = self._beats_left > 0 and state == self._standing and report.lag_s <= LAG_SAFE_S
        self._standing, self._beats_left = state, self._beats_left - 1 if is_known else STANDING_BEATS
        report = replace(report, stands_for=self._beats_left)
        for entry in () if is_known else self._directory.entries():
            if entry.node_id != self._node_id:
                with suppress(RpcError):
                    self._peers.send(entry.node_id, FOREGROUND, report)
