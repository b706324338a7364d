"""Runs the scheduled SQL of the extension pg_cron, on the node that leads the system range.

    cron.job ─▶ a `CronJob` row for each ─ due ─▶ claim ▸ log in ▸ lock ▸ add to history ▸ store next due time ▸ command ▸ end in history

Invariants:
- A run starts at most once: its command starts only after the claim's owner has stored the next due time.
- Runs of one job never overlap.  Their sessions hold a lock, and a run that has lost its claim commits nothing.
- A run that does not record its end leaves `is_unfinished` set, and the next owner marks it as failed.
- A job runs only as the role that had its user's name when it became active.
- Several times that were missed have one run together.
- While no database has the extension, nothing is read.

Not here: the extension's tables and functions (`dsdb.sql.ddl.extension_scripts`), and a run's session (`dsdb.session.scheduled`).
"""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.runner import WHY_CHARS_MAX, JobRunner
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog, pause_after
from dsdb.sql.catalog.code.extensions import CRON_LAUNCHES, CRON_ZONE, PG_CRON, fixed_extension
from dsdb.sql.catalog.jobs.claims import Fields
from dsdb.sql.errors import CannotConnectNowError, InvalidAuthorizationError, ObjectNotInStateError, QueryCanceledError, SqlError
from dsdb.sql.locks.lock_rows import name_lock
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.locks.waits import ask_for, wait_granted
from dsdb.sql.session.settings.kinds import SETTINGS
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.types.times.time_zone import UTC, named_zone
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

with deferrable_imports():
    from dsdb.jobs.cron_tables import CronTables
    from dsdb.jobs.job_claim import JobClaim
    from dsdb.sql.text.cron import next_run_ms, runs_at_start

log = logging.getLogger("dsdb.jobs")

RUNS_MAX = 32
"""Runs of a node at a time.  Further jobs wait, and start in the order of their due times."""
CHANGES_MAX = 500
"""Rows that follow `cron.job` in one step."""
PRUNE_RUNS = 100
"""Runs of a database after which its old ones are deleted."""
RunCommand: TypeAlias = Callable[[StatementExecutor, str, str, str, Callable[[SessionState], Awaitable[None]]], Awaitable[str | SqlError]]
"""`dsdb.session.scheduled.run_scheduled` for this node."""


class CronJob(msgspec.Struct, frozen=True, array_like=True):
    """The scheduler's state of one job.

    schedule: empty if the job was removed or deactivated; role_id: of `user`, if it had one; due_ms: UTC; node_id, beat: as in `JobRow`;
    is_unfinished: the history may have a run without an end.  At first it is set, because a restored history may have one.
    """

    extension_id: int
    job_id: int
    schedule: str = ""
    zone: str = ""
    user: str = ""
    role_id: int | None = None
    due_ms: int = 0
    is_unfinished: bool = True
    node_id: int = 0
    beat: Timestamp = MIN_TIMESTAMP

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return system_key("cron", self.extension_id, str(self.job_id))

    @property
    def name(self) -> str:
        """Name of the job, for the log."""
        return str(self.job_id)

    def next_ms(self, now_ms: int) -> int:
        """Return the first time of its schedule after both now and `due_ms`.  With @reboot or @restart, a node must start after it."""
        if runs_at_start(self.schedule):
            return max(now_ms, self.due_ms)
        return next_run_ms(self.schedule, named_zone(self.zone) or UTC, self.due_ms, max(now_ms, self.due_ms))


_decode = msgspec.msgpack.Decoder(CronJob).decode
_replace = msgspec.structs.replace


class _Installation(NamedTuple):
    """A database with the extension, and its settings."""

    database: str
    zone: str
    launches_jobs: bool


def _installations(catalog: Catalog) -> dict[int, _Installation]:
    found = {}
    for database in catalog.databases():
        if (extension := fixed_extension(catalog, database.database_id, PG_CRON)) is not None:
            settings = {CRON_ZONE: "UTC", CRON_LAUNCHES: "on"} | dict(database.settings)
            zone, launches = [SETTINGS[name].checked(name, settings[name]) for name in (CRON_ZONE, CRON_LAUNCHES)]
            found[extension.extension_id] = _Installation(database.name, zone, launches == "on")
    return found


class CronJobs(JobRunner[CronJob]):
    """Runs on every node.  The one that leads the system range starts the jobs."""

    kind = "cron job"

    def __init__(
        self,
        services: StatementServices,
        planner: StatementPlanner,
        run_command: RunCommand,
        clock: Clock,
        is_leader: Callable[[], bool],
        tasks: BackgroundTasks,
    ) -> None:
        super().__init__(services, planner, clock, is_leader, tasks)
        self._executor = StatementExecutor(services, planner)
        self._run_command = run_command
        self._installed: Mapping[int, _Installation] = {}
        """By the id of the extension, as of the catalogue of `_version`."""
        self._version = 0
        self._has_rows = False
        self._pruned_at: dict[int, int] = {}
        """The run after which each history was last pruned."""
        self._searched: set[int] = set()
        """Extensions whose history this node has searched for unfinished runs since their jobs were last paused."""
        self.runs_failed = 0
        """Failed runs that this node has recorded."""

    async def rows(self, txn: Transaction) -> Sequence[CronJob]:
        """Return the rows of all jobs, and let the stored ones follow the tables `cron.job` for the next step."""
        catalog = self._services.catalogs.newest
        if catalog is not None and catalog.version != self._version:
            self._installed, self._version, self._pruned_at = _installations(catalog), catalog.version, {}
        if not self._installed and not self._has_rows:
            return []
        rows = await _stored_jobs(txn)
        for extension_id in sorted({*self._installed, *[row.extension_id for row in rows]}):
            try:
                await self._follow(extension_id, {row.job_id: row for row in rows if row.extension_id == extension_id})
            except (PortError, SqlError) as error:
                log.info("changes of cron jobs are put off: %s", error)
        self._has_rows = bool(rows or self._installed)
        return sorted(rows, key=lambda row: row.due_ms)

    async def _follow(self, extension_id: int, rows: Mapping[int, CronJob]) -> None:
        """Give each active job of a database a row with its schedule, and retire the other rows.  Raises PortError, SqlError."""
        place, catalogs = self._installed.get(extension_id), self._services.catalogs
        if place is None:
            await catalogs.renew()  # an idle node may have missed CREATE EXTENSION
            if catalogs.newest is None or catalogs.newest.member(extension_id) is not None:
                return
        wanted: dict[int, tuple[str, str, str]] = {}
        if place is not None and place.launches_jobs:
            tables = CronTables(self._executor, place.database, extension_id)
            jobs = await tables.active_jobs()
            wanted = {job_id: (schedule, place.zone, user) for job_id, schedule, user in jobs}
            if extension_id not in self._searched:
                await self._adopt_unfinished(extension_id, tables)
        else:
            self._searched.discard(extension_id)
        known = {job_id: (row.schedule, row.zone, row.user) for job_id, row in rows.items()}
        changed = [CronJob(extension_id, job_id) for job_id in wanted | known if wanted.get(job_id) != known.get(job_id)][:CHANGES_MAX]
        if not changed:
            return
        # A transaction of its own, which the heartbeats of other jobs do not disturb.
        txn = self._services.begin()
        for blank, stored in zip(changed, await txn.get([each.key for each in changed])):
            row = blank if stored is None else _decode(stored)
            if row.job_id in wanted:
                txn.put(row.key, msgspec.msgpack.encode(self._planned(row, *wanted[row.job_id])))
            elif place is None or not (row.is_unfinished or row.node_id):
                txn.delete(row.key)
            elif row.schedule:
                txn.put(row.key, msgspec.msgpack.encode(_replace(row, schedule="", user="")))
            await turn()
        await txn.commit()

    async def _adopt_unfinished(self, extension_id: int, tables: "CronTables") -> None:
        """Give a row to each job with an unfinished run.  In a restored history, that job may be inactive or gone."""
        if blanks := [CronJob(extension_id, job_id) for job_id in await tables.unfinished_jobs()]:
            txn = self._services.begin()
            for blank, stored in zip(blanks, await txn.get([each.key for each in blanks])):
                if stored is None:
                    txn.put(blank.key, msgspec.msgpack.encode(blank))
            await txn.commit()
        self._searched.add(extension_id)

    def _planned(self, row: CronJob, schedule: str, zone: str, user: str) -> CronJob:
        if row.user != user:
            row = _replace(row, user=user, role_id=_role_id(user, self._services))
        if (row.schedule, row.zone) != (schedule, zone):
            row = _replace(row, schedule=schedule, zone=zone, due_ms=self._clock.wall_ms())
            row = _replace(row, due_ms=row.next_ms(row.due_ms))
        return row

    def is_due(self, row: CronJob) -> bool:
        """Tell whether a job has work, and this node has room for it."""
        has_room = len(self._running) < RUNS_MAX and not self._services.is_leaving
        return has_room and row.extension_id in self._installed and (row.is_unfinished or self._is_time(row, self._services))

    def _is_time(self, row: CronJob, services: Services) -> bool:
        if runs_at_start(row.schedule):
            return row.due_ms < services.started_us // 1000 <= self._clock.wall_ms()
        return bool(row.schedule) and row.due_ms <= self._clock.wall_ms()

    async def work(self, claim: "JobClaim[CronJob]") -> None:
        """Mark an interrupted run as failed, and run the job if it is due.  Raises PortError, SqlErrors."""
        job, run_id = claim.row, 0
        if (place := self._installed.get(job.extension_id)) is None:
            return
        tables = CronTables(claim.executor, place.database, job.extension_id)
        if job.is_unfinished and await tables.fail_unfinished(job.job_id):
            self._note_failure(job, place, "interrupted")
        has_room = list(self._running).index(job.key) < RUNS_MAX  # jobs are adopted regardless of the limit
        is_time = self._is_time(job, claim.services)
        if has_room and is_time and (found := await tables.command(job.job_id, job.schedule, job.user)) is not None:
            await claim.store(is_unfinished=True)
            is_foreign = any(each.database == found[0] != place.database for each in self._installed.values())
            run = _Run(claim, job, *found, tables, self._clock)
            run_id = await run.run(_refuse if is_foreign else self._run_command)
            if isinstance(run.outcome, SqlError):
                self._note_failure(job, place, run.outcome.message)
        claim.defer(is_unfinished=False)
        if run_id >= self._pruned_at.get(job.extension_id, 0) + PRUNE_RUNS:
            self._pruned_at[job.extension_id] = run_id
            await tables.prune(run_id)

    def _note_failure(self, job: CronJob, place: _Installation, why: str) -> None:
        self.runs_failed += 1
        log.warning('cron job %d of database "%s" has failed: %r', job.job_id, place.database, why[:WHY_CHARS_MAX])


async def _stored_jobs(txn: Transaction) -> list[CronJob]:
    rows = []
    for count, (_, value) in enumerate(await txn.scan(prefix_span(system_key("cron"))), 1):
        rows.append(_decode(value))
        await pause_after(count)
    return rows


def _role_id(user: str, services: Services) -> int | None:
    catalog = services.catalogs.newest
    return None if catalog is None or (role := catalog.role(user)) is None else role.role_id


async def _refuse(executor: StatementExecutor, user: str, database: str, *_: object) -> SqlError:
    """Stand in for a run in a database with its own jobs.  Otherwise a copy of that database would run them there a second time."""
    return ObjectNotInStateError(f'database "{database}" has pg_cron itself, so its jobs must be scheduled there')


class _Run:
    """One run of a job.  job: its row when the run was found due."""

    def __init__(self, claim: "JobClaim[CronJob]", job: CronJob, database: str, command: str, tables: "CronTables", clock: Clock) -> None:
        self._claim, self._job, self._database, self._command = claim, job, database, command
        self._tables, self._services, self._clock = tables, claim.services, clock
        self._run_id = 0
        """Its id in the history; 0 before it is there."""
        self.outcome: str | SqlError = QueryCanceledError("job canceled")
        """The command's tag, or its error."""

    async def run(self, run_command: RunCommand) -> int:
        """Run the command, record its outcome, and return the id of the run.  Raises PortError, SqlErrors."""
        job = self._job

        async def in_session() -> None:
            self.outcome = await run_command(self._claim.executor, job.user, self._database, self._command, self._begin)

        def cancel_if_removed(stored: CronJob) -> Fields:
            if not stored.schedule:
                nursery.cancel_scope.cancel()
            return {}

        async with trio.open_nursery() as nursery:
            self._claim.on_heartbeat = cancel_if_removed
            nursery.start_soon(in_session)
        outcome = self.outcome
        if not self._run_id:
            if isinstance(outcome, CannotConnectNowError):
                raise outcome  # the job stays due
            await self._record_start(None)
        status, message = ("succeeded", outcome) if isinstance(outcome, str) else ("failed", f"ERROR:  {outcome.message}")
        await self._tables.end_run(self._run_id, status, message[:WHY_CHARS_MAX])
        if job.role_id is None or job.role_id != _role_id(job.user, self._services):
            await self._tables.deactivate(job.job_id, job.user)
            self._claim.defer(schedule="", user="")
        return self._run_id

    async def _begin(self, session: SessionState) -> None:
        if self._job.role_id is None or session.settings.role_ids.user != self._job.role_id:
            raise InvalidAuthorizationError(f'the role "{self._job.user}" that scheduled the job does not exist')
        try:
            await self._lock(session)
            await self._record_start(session.pid)
        except (PortError, SqlError) as error:
            raise CannotConnectNowError(f"the run could not start: {error}") from error

    async def _lock(self, session: SessionState) -> None:
        lock = name_lock("cron job", self._job.extension_id, self._job.job_id)
        await wait_granted(await ask_for([lock], session, self._services), session, self._services)
        session.locks.pin(lock)

    async def _record_start(self, pid: int | None) -> None:
        # In this order, a node that dies in between leaves a failed run and a due job, so no time is skipped without a trace.
        self._run_id = await self._tables.add_run(self._job.job_id, pid, self._job.user, self._database, self._command)
        await self._claim.change(self._next_time)

    def _next_time(self, stored: CronJob) -> Fields:
        # The user may have chosen another schedule meanwhile.
        return {"due_ms": self._job.next_ms(self._clock.wall_ms())} if stored.due_ms == self._job.due_ms else {}
