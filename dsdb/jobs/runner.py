"""The job runner: starts schema changes, changefeeds, subscriptions, schedules and row TTL, and adopts those of dead nodes.

    due, and no owner in its row ──────────────────────┐
    its owner has restarted, or is silent for too long ┴─▶ take the claim ─▶ work, with heartbeats ─▶ release the claim

Invariants:
- A job has at most one owner, and a node that has lost its claim stops (`dsdb.sql.catalog.jobs.claims`).
- `work` reaches transactions, sessions and sinks only through its claim (`job_claim`).  A house rule checks that.
- The job of a dead node is adopted: the node that leads the system range takes it once it has seen no new heartbeat for `silent_s` by its
  own clock, or if `is_gone` says so.  If that range moves, jobs go on where they are.
- A node that stops releases its jobs.  So does one that is being drained or removed, once another node leads the system range.
- Nodes of earlier releases use the same fields and intervals.  A longer `heartbeat_s` would let them adopt running jobs.
"""

import abc
import logging
from collections.abc import Callable, Hashable, Mapping, Sequence

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.jobs.claims import Fields, JobRow
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

with deferrable_imports():
    from dsdb.jobs.job_claim import JobClaim

log = logging.getLogger("dsdb.jobs")

SILENT_S = 12.0
"""After this long without a heartbeat, a node is assumed to be dead."""
RELEASE_S = 2.0
"""Time limit for releasing a claim when the node stops."""
WHY_CHARS_MAX = 500
"""Longest reason for a failure in a job's row."""


class FailureDetector[K: Hashable]:
    """Measures by this node's clock for how long stored heartbeats have not changed."""

    def __init__(self) -> None:
        self._seen: dict[K, tuple[Timestamp, float]] = {}
        """The last heartbeat of each key, and when this node first saw it."""

    def silences_s(self, beats: Mapping[K, Timestamp], now: float) -> dict[K, float]:
        """Return for how long each key has been silent.  beats: the last heartbeat of each; other keys are forgotten."""
        last, self._seen = self._seen, {}
        for key, beat in beats.items():
            known, since = last.get(key, (None, now))
            self._seen[key] = (beat, since if known == beat else now)
        return {key: now - since for key, (_, since) in self._seen.items()}


class Listing[R: JobRow](msgspec.Struct, frozen=True):
    """The rows of all jobs of a kind, and when they were read: by the oracle, and by the wall clock."""

    rows: Sequence[R] = ()
    ts: Timestamp = MIN_TIMESTAMP
    wall_ms: int = 0


class JobRunner[R: JobRow](abc.ABC):
    """Runs the jobs of one kind.  Every node has one."""

    kind: str
    """What the log calls a job.  Its plural names the background task."""
    poll_s = 1.0
    """Time between two searches for jobs to start."""
    heartbeat_s = SILENT_S / 4
    silent_s = SILENT_S
    statements_start_jobs = False
    """Whether statements own new jobs.  Then a row that names this node may be live, and a job moves only after silence."""

    def __init__(
        self, services: StatementServices, planner: StatementPlanner, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks
    ) -> None:
        self._services = services
        """For listing the jobs, and never for their work."""
        self._planner = planner
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks
        self._detector = FailureDetector[bytes]()
        self._running: dict[bytes, JobClaim[R]] = {}
        """The jobs that run at this node, by key."""
        self._job_ended = trio.Event()
        self._is_stopped = False
        self._listing: Listing[R] = Listing()

    @property
    def listing(self) -> Listing[R]:
        """The rows as last read, for metrics; none while another node leads the system range.  May be read from another thread."""
        return self._listing if self._is_leader() else Listing()

    @abc.abstractmethod
    async def rows(self, txn: Transaction) -> Sequence[R]:
        """Return the rows of all jobs."""

    @abc.abstractmethod
    def is_due(self, row: R) -> bool:
        """Tell whether a job that no node runs is to start."""

    def is_gone(self, node_id: int, silence_s: float) -> bool:
        """Tell whether to take a job from another node although it has been silent for less than `silent_s`."""
        return False

    def on_take(self, row: R) -> Fields:
        """Return the fields to write with the claim; None if the stored job needs no owner any more."""
        return {}

    @abc.abstractmethod
    async def work(self, claim: "JobClaim[R]") -> None:
        """Do a job that this node has taken.  One that was adopted from a dead node need not be due.  Raises PortError, SqlError."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start jobs until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                await sleep_to_beat(self.poll_s)
                if self._is_leader():
                    await self._tasks.attempt(f"{self.kind}s", "list", self._step, nursery, expected=(PortError, SqlError))
                else:
                    self._listing = Listing()
                    if self._services.is_leaving and not self.statements_start_jobs:
                        self._end_jobs()

    async def stop(self) -> None:
        """Start no more jobs, and release the running ones, so that other nodes need not wait for their silence."""
        self._is_stopped = True
        self._end_jobs()
        while self._running:
            await self._job_ended.wait()

    def _end_jobs(self) -> None:
        for claim in self._running.values():
            claim.scope.cancel()

    async def _step(self, nursery: trio.Nursery) -> None:
        txn = self._services.begin()
        rows = await self.rows(txn)
        self._listing = Listing(rows, await txn.read_timestamp(), self._clock.wall_ms()) if rows else Listing()
        found = [row for row in rows if row.key not in self._running and not self._is_stopped]
        silences_s = self._detector.silences_s({row.key: row.beat for row in found if row.node_id}, self._clock.now())
        for row in found:
            if self._is_orphaned(row, silences_s[row.key]) if row.node_id else self.is_due(row):
                self._tasks.start_job(nursery, f"{self.kind}s", self._run_job, self._new_claim(row))

    def _is_orphaned(self, row: R, silence_s: float) -> bool:
        has_restarted = row.node_id == self._services.catalogs.node_id and not self.statements_start_jobs
        return has_restarted or silence_s >= self.silent_s or self.is_gone(row.node_id, silence_s)

    def _new_claim(self, row: R) -> "JobClaim[R]":
        claim = self._running[row.key] = JobClaim(row, self._services, self._planner)
        return claim

    async def _run_job(self, claim: "JobClaim[R]") -> None:
        try:
            with claim.scope:
                async with trio.open_nursery() as nursery:
                    try:
                        if await claim.take(self.on_take):
                            nursery.start_soon(claim.keep, self.heartbeat_s)
                            await self.work(claim)
                    except (PortError, SqlError) as error:
                        log.info("%s %s has ended on this node: %s", self.kind, claim.row.name, error)
                    nursery.cancel_scope.cancel()
        finally:
            with trio.move_on_after(RELEASE_S, shield=True):
                try:
                    if not self.statements_start_jobs:
                        await claim.release()
                except (PortError, SqlError) as error:
                    log.info("%s %s was not released, so other nodes wait for its silence: %s", self.kind, claim.row.name, error)
            del self._running[claim.row.key]
            self._job_ended.set()
            self._job_ended = trio.Event()
