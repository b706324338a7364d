"""The pacer: a node's background work pauses between its steps, for as long as the latency of small statements demands.

    each gateway, every beat ── ForegroundReport ─▶ all nodes ─▶ more than 1 % of the statements were slow? ─ yes ─▶ the share falls
                                                                                                          └─ no ──▶ it rises
    began = pacer.now()  ▸  a step of some milliseconds  ▸  began = await pacer.rest(began)  ▸  the next step  ▸  …
    pace = pacer.pace()  ▸  async with pace.step(): …                          for statements, whose steps may be concurrent or nested

Invariants:
- Without traffic of small statements, work does not pause.  Only a limit of its own holds, and only while some statement runs.
- Each piece of work gets at least SHARE_MIN of the time, or its own limit if that is lower.  So it ends.
- Work does not pause while a statement waits for its locks.  Work must not rest under a latch.
- Pauses depend only on the clock and on the reports, so a simulation repeats them.

Not here: measuring and sending the reports (`dsdb.node.foreground`).
"""

import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import TypeVar

import msgspec
import trio

from dsdb.env.beats import BEAT_S
from dsdb.env.clock import Clock
from dsdb.env.disk import Offload
from dsdb.env.thread_pauses import run_with_pauses

SHARE_MIN = 0.1
"""Least share of the time for one piece of work."""
SHARE_FIRST = 0.15
"""Share with which work begins beside traffic."""
FALL, RISE = 0.6, 0.02
"""After a beat with slow statements the share is multiplied by FALL; after any other, RISE is added."""
SHARE_SAFE, SLOW_RISE = 0.25, 0.002
"""Above this share, only SLOW_RISE is added.  Reports come late, so a job that turns to heavier steps delays statements for a second."""
SLOW_PART = 0.01
"""Part of the statements that may be slow."""
VALID_S = 3 * BEAT_S
"""A report counts for so long, unless its node sends another one."""
STANDING_BEATS = 8
"""Beats for which a report of calm traffic is not repeated."""
WORKING_S = 2.0
"""Work that has not rested for so long has ended."""
FREE_S = 0.05
"""The steps of a `Pace` do not pause until they have taken so long, so that a short statement is not slowed."""
ANY_HOLDER = b""
"""Among the awaited transactions: a statement waits for a table, which any transaction may hold."""

T = TypeVar("T")

_ENCLOSING: ContextVar["Pace | None"] = ContextVar("pace of the enclosing step", default=None)


class ForegroundReport(msgspec.Struct, frozen=True, array_like=True):
    """The statements of one node in one beat."""

    is_active: bool = False
    """Some statement ran."""
    samples: int = 0
    """Latencies that were measured; 0 without steady traffic of small statements."""
    slow: int = 0
    """Those of them that were much longer than usual."""
    awaited: tuple[bytes, ...] = ()
    """Attempts for whose locks requests have waited since the last beat, or ANY_HOLDER."""
    stands_for: int = 0
    """Further beats to which the report applies, unless its node sends another one."""


class Pacer:
    """One for each node."""

    def __init__(self, clock: Clock) -> None:
        self.now = clock.now
        self.is_yielding = False
        """Some gateway has traffic of small statements, so work pauses, and should take small steps."""
        self.paused_s = 0.0
        """Sum of all pauses."""
        self._share = SHARE_FIRST
        """Share of the time for all work together, while it yields."""
        self._is_idle = True
        self._awaited: frozenset[bytes] = frozenset()
        self._reports: dict[int, tuple[float, ForegroundReport]] = {}
        """The latest report of each node, and until when it counts."""
        self._heard: set[int] = set()
        """The nodes that have reported since the last beat."""
        self._samples = self._slow = 0
        """Sums over the reports since the last beat."""
        self._resting = 0
        """Pieces of work that pause now, or in their threads."""
        self._worked_at = -WORKING_S

    @property
    def share(self) -> float:
        """Return the share of the time that background work may take now."""
        return self._share if self.is_yielding else 1.0

    # ---- Working ----

    async def rest(self, began: float, *, share_max: float = 1.0, holder: bytes | None = None) -> float:
        """Pause after a step that began at `began`, and return the time at which the next one begins.  Always a checkpoint.

        share_max: the work's own limit, unless the cluster is idle.  holder: the attempt whose locks the work holds meanwhile.
        """
        ended = self._worked_at = self.now()
        await trio.lowlevel.checkpoint()
        self._resting += 1
        try:
            while (left_s := ended + self.pause_s(ended - began, share_max=share_max, holder=holder) - self.now()) > 0:
                # A long pause is taken in parts, because its reason may end.
                await trio.sleep(min(left_s, BEAT_S))
                self.paused_s += min(left_s, BEAT_S)
                if left_s <= BEAT_S:
                    break
        finally:
            self._resting -= 1
        return self._note_paced()

    async def run(self, worker: Offload, work: Callable[[], T], *, share_max: float = 1.0, holder: bytes | None = None) -> T:
        """Run a step in a worker thread.  While the pacer yields, the thread pauses within the step, so do not rest for it again."""
        if not self.is_yielding:
            return await worker.run(work)
        loop_thread = threading.get_ident()

        def pause_after(used_s: float) -> float:
            pause_s = self.pause_s(used_s, share_max=share_max, holder=holder)
            self.paused_s += pause_s
            return pause_s

        self._resting += 1
        try:
            return await worker.run(lambda: work() if threading.get_ident() == loop_thread else run_with_pauses(work, pause_after))
        finally:
            self._resting -= 1
            self._worked_at = self._note_paced()

    def _note_paced(self) -> float:
        """Tell an enclosing step that its work so far has been paced.  Return the time."""
        now = self.now()
        if (enclosing := _ENCLOSING.get()) is not None:
            enclosing.began = now
        return now

    def pace(self, holder: bytes = ANY_HOLDER) -> "Pace":
        """Return the pace for the work of a statement.  holder: its attempt, if it holds row locks between its steps."""
        return Pace(self, holder)

    def pause_s(self, step_s: float, *, share_max: float = 1.0, holder: bytes | None = None) -> float:
        """Return the pause that a step calls for now."""
        return step_s * (1 / self._own_share(share_max, holder) - 1)

    def _own_share(self, share_max: float, holder: bytes | None) -> float:
        if self._is_idle or (holder is not None and not self._awaited.isdisjoint((holder, ANY_HOLDER))):
            return 1.0
        return min(max(self._share / max(self._resting, 1), SHARE_MIN), share_max) if self.is_yielding else share_max

    # ---- Adapting ----

    def hear(self, node_id: int, report: ForegroundReport) -> None:
        """Take the report of this node or of another one."""
        self._reports[node_id] = self.now() + VALID_S + report.stands_for * BEAT_S, report
        self._heard.add(node_id)
        self._samples += report.samples
        self._slow += report.slow
        self._read_reports()

    def adapt(self) -> None:
        """Adapt the share to the reports since the last call.  Call it once in each beat."""
        self._read_reports()
        self._samples += sum(
            [each.samples for node_id, (_, each) in self._reports.items() if each.stands_for and node_id not in self._heard]
        )
        self._heard.clear()
        if not self.is_yielding or (not self._resting and self.now() - self._worked_at >= WORKING_S):
            self._share = SHARE_FIRST
        elif self._slow > SLOW_PART * self._samples:
            self._share = max(self._share * FALL, SHARE_MIN)
        else:
            self._share = min(self._share + (RISE if self._share < SHARE_SAFE else SLOW_RISE), 1.0)
        self._samples = self._slow = 0

    def _read_reports(self) -> None:
        now = self.now()
        self._reports = {node_id: heard for node_id, heard in self._reports.items() if heard[0] >= now}
        reports = [report for _, report in self._reports.values()]
        self._is_idle = not any(report.is_active for report in reports)
        self.is_yielding = any(report.samples for report in reports)
        self._awaited = frozenset(holder for report in reports for holder in report.awaited)


class Pace:
    """Paces the steps of one statement."""

    def __init__(self, pacer: Pacer, holder: bytes) -> None:
        self.pacer = pacer
        self._holder = holder
        self._one_at_a_time = trio.Semaphore(1)
        self._worked_s = self._last_s = 0.0
        """Duration of all steps, and of the last one."""
        self.began = 0.0
        """When the current step began, or when paced work within it last rested."""

    async def run(self, worker: Offload, work: Callable[[], T]) -> T:
        """Run a step in a worker thread, which pauses within it."""
        return await self.pacer.run(worker, work, holder=self._holder)

    @asynccontextmanager
    async def step(self) -> AsyncIterator[None]:
        """Pause for the previous step, then run one.  While the pacer yields, concurrent steps take turns.

        No pause follows the last step, because the statement may hold locks until it commits.
        """
        pacer = self.pacer
        if not pacer.is_yielding or _ENCLOSING.get() is self:
            yield
            return
        async with self._one_at_a_time:
            if self._worked_s > FREE_S:
                await pacer.rest(pacer.now() - self._last_s, holder=self._holder)
            self.began, token = pacer.now(), _ENCLOSING.set(self)
            try:
                yield
            finally:
                _ENCLOSING.reset(token)
            self._last_s = pacer.now() - self.began
            self._worked_s += self._last_s
