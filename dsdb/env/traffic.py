"""The statements of the whole cluster, as far as the long work of a node has to respect them.

    each gateway, every beat ── ForegroundReport ─▶ all nodes ─▶ Traffic ─▶ `dsdb.load_control` ─▶ `dsdb.scheduler`, and `Traffic.rest`

Invariants:
- A report counts for a limited time, so a node that has died slows nothing for long.
- The state depends only on the clock and on the reports, so a simulation repeats it.

Not here: measuring and sending the reports (`dsdb.node.foreground`).
"""

import msgspec
import trio

from dsdb.env.beats import BEAT_S, sleep_until
from dsdb.env.clock import Clock
from dsdb.load_control import Load, Pacing, WorkState, decide, rest_s
from dsdb.scheduler import Scheduler

SMOOTHED_BEATS = 3
"""The state of a node follows from about so many beats, so that a single stall changes nothing."""
VALID_S = SMOOTHED_BEATS * BEAT_S
"""A report counts for so long, unless its node sends another one."""


class ForegroundReport(msgspec.Struct, frozen=True, array_like=True):
    """The statements of one node in one beat."""

    is_active: bool = False
    """Some statement ran."""
    samples: int = 0
    """Statements that ended; 0 without steady traffic."""
    slow: int = 0
    """All of them if they fill the node, else 0."""
    awaited: tuple[bytes, ...] = ()
    """Not empty if a request has waited for a lock since the last beat."""
    stands_for: int = 0
    """Further beats to which the report applies, unless its node sends another one."""
    is_alone: bool = False
    """They are steady, but all come from one session."""
    has_long: bool = False
    """A long statement ran."""
    is_behind: bool = False
    """The clients have a backlog now (`dsdb.session.backlog`)."""
    lag_s: float = 0.0
    """The lag of the node's event loop if it is high, else 0.  Gateways that wait for the node then admit less."""


def _flags(report: ForegroundReport) -> list[bool]:
    """Return all that `Traffic.review` reads of a report."""
    return list(map(bool, msgspec.structs.astuple(report)))


class Traffic:
    """One for each node."""

    def __init__(self, clock: Clock) -> None:
        self.now = clock.now
        self.scheduler: Scheduler | None = None
        """That of the node's event loop, once the node runs."""
        self.is_steady = False
        """Some gateway has steady traffic.  Its writes queue behind large Raft commands, so these should be small."""
        self.has_company = False
        """Besides, several sessions run statements."""
        self.gates_writers = False
        """The threads of large changes pause for the loop.  Not on a full cluster, where commits would wait for them."""
        self.has_long = False
        """A long statement runs at some gateway."""
        self.heeds_backlogs = False
        """A long statement runs, and long work would rest for clients that are behind."""
        self._load = Load()
        self._reviewed_at = clock.now()
        self.active_at = clock.now()
        """When some gateway was last known to run statements."""
        self._rested_s = 0.0
        """Sum of the rests of work that has a share of its own."""
        self._reports: dict[int, tuple[float, ForegroundReport]] = {}
        """The latest report of each node, and until when it counts."""

    @property
    def share(self) -> float:
        """Return the share of the time that a piece of long work may take now."""
        return self.scheduler.share if self.scheduler else 1.0

    @property
    def paused_s(self) -> float:
        """Return the time in which long work has yielded to statements."""
        return self._rested_s + (self.scheduler.waited_s if self.scheduler else 0.0)

    def hear(self, node_id: int, report: ForegroundReport) -> None:
        """Take the report of this node or of another one."""
        now, earlier = self.now(), self._reports.get(node_id)
        self._reports[node_id] = now + VALID_S + report.stands_for * BEAT_S, report
        # A review reads all reports, so one for each report would cost the square of the number of nodes.
        if earlier is None or now >= self._reviewed_at + BEAT_S / 2 or _flags(report) != _flags(earlier[1]):
            self.review()
        elif self._load.is_active:
            self.active_at = now

    def lags(self) -> dict[int, float]:
        """Return the lags of the nodes that have reported a high one."""
        return {node_id: report.lag_s for node_id, (_, report) in self._reports.items() if report.lag_s}

    def review(self) -> None:
        """Forget old reports, and act on the others.  Call it once in each beat."""
        now = self._reviewed_at = self.now()
        self._reports = {node_id: heard for node_id, heard in self._reports.items() if heard[0] >= now}
        reports = [report for _, report in self._reports.values()]
        gateways = sum(report.is_active for report in reports)
        if gateways:
            self.active_at = now
        self.is_steady = any(report.samples for report in reports)
        self.has_long = any(report.has_long for report in reports)
        self.has_company = any(report.samples and (gateways > 1 or not report.is_alone) for report in reports)
        if self.scheduler is None:
            self._load = Load(is_active=gateways > 0)  # only the work's own share applies then
            return
        self._load = Load(
            is_active=gateways > 0,
            has_company=self.has_company,
            has_long=self.has_long,
            is_full=any(report.slow for report in reports),
            is_behind=any(report.is_behind for report in reports),
            is_awaited=any(report.awaited for report in reports),
        )
        state = decide(self._load).work
        self.gates_writers = self.has_company and state is not WorkState.FULL
        self.heeds_backlogs = self.has_long and self.has_company and state in (WorkState.FREE, WorkState.BEHIND)
        self.scheduler.adapt(state, is_steady=self.is_steady, has_company=self.has_company and not self._load.is_full)

    async def rest(self, pacing: Pacing, step_s: float = 0.0) -> None:
        """Rest between two steps of long work, for as long as the load demands.  step_s: the time of the last one.

        It never waits for an idle loop, and may not yield at all.  So it is no substitute for a turn.
        """
        rested_s = 0.0
        # The load may change meanwhile, so a long rest asks again at each beat.
        while (pause_s := min(rest_s(self._load, pacing, step_s) - rested_s, BEAT_S)) > 0:
            began = trio.current_time()
            if pacing.catch_up_s and self.scheduler is not None:
                await self.scheduler.rest_until(began + pause_s)
            else:
                await sleep_until(began + pause_s)
            rested_s += pause_s
            if pacing.share < 1:
                self._rested_s += trio.current_time() - began
