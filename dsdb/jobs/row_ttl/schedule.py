"""Runs the jobs that delete expired rows, on the node that leads the system range when they are due.

    descriptors with a row TTL ─▶ a job's row for each ─ due ─▶ `ExpiredRows.delete` ─▶ count, error and next due time in the row

Invariants:
- A table's first run is at the first time of its cron after it got the TTL.  Several times that were missed have one run together.
- A run whose node stops is repeated by another one, from the first row that is still expired.
- While no table has a TTL, nothing is read but the version of the catalogue, once in COMPARE_S.
"""

import logging
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.runner import WHY_CHARS_MAX, JobRunner
from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import read_version
from dsdb.sql.catalog.jobs.ttl_jobs import TtlJob, put_ttl_job, ttl_jobs
from dsdb.sql.ports.cluster import JobInfo
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.text.names import quoted_name

with deferrable_imports():
    from dsdb.jobs.job_claim import JobClaim
    from dsdb.jobs.row_ttl.expired_rows import ExpiredRows
    from dsdb.sql.bind.definitions.deparse.constraint_text import relation_name
    from dsdb.sql.text.cron import read_cron

log = logging.getLogger("dsdb.jobs")

COMPARE_S = 60.0
"""Time after which the jobs' rows are compared with the stored catalogue: an idle node may have missed a change."""
RUNS_MAX = 2
"""Tables from which a node deletes at a time."""


class RowTtlJobs(JobRunner[TtlJob]):
    """Runs on every node.  The one that leads the system range starts the jobs."""

    kind = "TTL job"

    def __init__(
        self, services: StatementServices, planner: StatementPlanner, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks
    ) -> None:
        super().__init__(services, planner, clock, is_leader, tasks)
        self._turns = trio.CapacityLimiter(RUNS_MAX)
        self._compared_version, self._compared_at = 0, clock.now()
        self._has_jobs = False
        self.rows_deleted = 0
        self.runs = 0
        self.runs_failed = 0
        """Runs that left expired rows because of an error."""

    def counters(self) -> list[tuple[str, str, int]]:
        """Return name, description and value of each metric."""
        return [
            ("rows_deleted", "Expired rows that this node has deleted", self.rows_deleted),
            ("runs", "Runs of TTL jobs that ended on this node", self.runs),
            ("runs_failed", "Those of them that left expired rows because of an error", self.runs_failed),
        ]

    async def rows(self, txn: Transaction) -> Sequence[TtlJob]:
        """Return the jobs of all tables, after their rows have followed the catalogue."""
        catalogs, now = self._services.catalogs, self._clock.now()
        if catalogs.newest is not None and now - self._compared_at >= COMPARE_S:
            if await read_version(txn) > catalogs.newest.version:
                await catalogs.renew()
            self._compared_version, self._compared_at = 0, now
        catalog = catalogs.newest
        if catalog is not None and catalog.version != self._compared_version:
            return await self._follow(catalog, txn)
        return await ttl_jobs(txn) if self._has_jobs else []

    async def _follow(self, catalog: Catalog, txn: Transaction) -> Sequence[TtlJob]:
        """Give each table with a TTL a row with its options, and delete other rows.  Raises PortError, SqlError."""
        stored, jobs = {job.table_id: job for job in await ttl_jobs(txn)}, []
        for database in catalog.databases():
            for table, ttl in [(table, table.ttl) for table in catalog.tables(database.database_id) if table.ttl is not None]:
                old, name = stored.pop(table.table_id, None), f"{quoted_name(database.name)}.{relation_name(table, catalog)}"
                is_as_planned = old is not None and (old.cron, old.is_paused) == (ttl.cron, ttl.is_paused)
                due_ms = old.due_ms if old is not None and is_as_planned else self._next_ms(ttl.cron)
                job = TtlJob(table.table_id, name, table.owner_id, ttl.cron, ttl.is_paused, due_ms)
                if old is not None:
                    job = msgspec.structs.replace(
                        old, name=name, owner_id=job.owner_id, cron=job.cron, is_paused=job.is_paused, due_ms=due_ms
                    )
                if job != old:
                    put_ttl_job(txn, job)
                jobs.append(job)
        for job in stored.values():
            txn.delete(job.key)
        await txn.commit()
        self._compared_version, self._has_jobs = catalog.version, bool(jobs)
        return jobs

    def _next_ms(self, cron: str) -> int:
        return round(read_cron(cron).after(datetime.fromtimestamp(self._clock.wall_ms() / 1000, UTC)).timestamp() * 1000)

    def is_due(self, row: TtlJob) -> bool:
        """Tell whether the time for a run has come."""
        return row.due_ms <= self._clock.wall_ms() and not row.is_paused

    async def work(self, claim: "JobClaim[TtlJob]") -> None:
        """Delete the expired rows, and note the result and the next due time.  Raises PortError, SqlErrors."""
        deleted = 0

        def count(rows: int) -> None:
            nonlocal deleted
            deleted += rows
            self.rows_deleted += rows
            claim.defer(rows=deleted)

        async with self._turns:
            await claim.store(began_ms=self._clock.wall_ms(), rows=0, why="")
            why = await ExpiredRows(claim.row.table_id, claim.services, claim.executor, count).delete()
        self.runs += 1
        self.runs_failed += bool(why)
        log.log(logging.WARNING if why else logging.INFO, "%s: %d expired rows were deleted%s", claim.row.name, deleted, why and f": {why}")
        await claim.change(lambda stored: {"node_id": 0, "why": why[:WHY_CHARS_MAX], "due_ms": self._next_ms(stored.cron)})


async def ttl_job_infos(txn: Transaction) -> list[JobInfo]:
    """Describe the jobs of all tables.  Raises PortError."""
    return [
        JobInfo(
            kind="ttl",
            range_id=None,
            node_id=job.node_id or None,
            what=f"delete the expired rows of {job.name}" + ("" if job.node_id or job.is_paused else f", next at {_minute(job.due_ms)}"),
            started_us=job.began_ms * 1000 or None,
            left=None,
            unit="rows",
            state=job.state,
            done=job.rows,
            why=job.why or None,
            owner_id=job.owner_id,
        )
        for job in await ttl_jobs(txn)
    ]


def _minute(time_ms: int) -> str:
    return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
