"""Makes the backups that schedules want, on the node that leads the system range when they are due.

    due ─▶ this node in the schedule's row ─▶ BACKUP … INTO 'place/2026-12-21-0200' ─▶ next due time in the row

Invariants:
- A due time has one backup, even if its node dies: another node continues it, or finds it complete.
- The lock on the directory guards each write of a backup, after the claim has let its statement begin.
- Several due times that were missed have one backup together.
- The wall clock decides what is due.  The oracle's time does not: after an outage of all nodes it lags for a long time.
- The row holds back the old versions that a running backup, or the next incremental one, reads (`version_holds`).
- Failures are in the row and in the event log.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Protocol

import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.runner import WHY_CHARS_MAX, JobRunner
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule, backup_schedules
from dsdb.sql.errors import QueryCanceledError, SqlError, UndefinedObjectError
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds

with deferrable_imports():
    from dsdb.files.locations import inside
    from dsdb.jobs.job_claim import JobClaim
    from dsdb.sql.text.cron import read_cron

PAUSES_S = (10.0, 60.0, 600.0)
"""Pauses before a backup that has failed is tried again.  After the last one, the next due time counts."""
UNDEFINED_FILE = "58P01"


class EventSink(Protocol):
    """Takes events of the cluster (`dsdb.coordinator.events`)."""

    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True) -> None:
        """Record what was done, or failed."""


class BackupSchedules(JobRunner[BackupSchedule]):
    """Runs on every node.  The one that leads the system range starts backups."""

    kind = "schedule"

    def __init__(
        self,
        services: StatementServices,
        planner: StatementPlanner,
        clock: Clock,
        is_leader: Callable[[], bool],
        tasks: BackgroundTasks,
        events: EventSink,
    ) -> None:
        super().__init__(services, planner, clock, is_leader, tasks)
        self._events = events

    async def rows(self, txn: Transaction) -> Sequence[BackupSchedule]:
        """Return all schedules."""
        return await backup_schedules(txn)

    def is_due(self, row: BackupSchedule) -> bool:
        """Tell whether the time for a backup has come."""
        return row.due_ms <= self._clock.wall_ms() and not row.is_paused

    async def work(self, claim: "JobClaim[BackupSchedule]") -> None:
        """Make the backup, in several attempts if it fails, and note the next due time.  Raises PortError, SqlErrors."""
        schedule = claim.row
        if schedule.due_ms > self._clock.wall_ms():
            return  # the user has chosen another time since a lost node began the backup
        await claim.store(needs_since=schedule.kept_since or schedule.beat)
        due = datetime.fromtimestamp(schedule.due_ms / 1000, UTC)
        is_full = not (schedule.folder and schedule.full) or schedule.full_due_ms <= schedule.due_ms
        folder = f"{due:%Y-%m-%d-%H%M%S}" if is_full else schedule.folder
        for pause_s in (*PAUSES_S, None):
            why, is_final, made_at = await self._attempt(claim, schedule, folder, due, is_full=is_full)
            if is_final or pause_s is None:
                break
            await claim.store(why=why)
            await trio.sleep(pause_s)
        now = datetime.fromtimestamp(max(self._clock.wall_ms(), schedule.due_ms) / 1000, UTC)
        # In one commit: a node that took over between two would repeat the backup.
        fields: dict[str, object] = {"node_id": 0, "last_ms": schedule.due_ms, "why": why}
        fields["needs_since"] = (made_at or schedule.kept_since) if schedule.full else MIN_TIMESTAMP
        fields["succeeded_ms"] = schedule.last_success_ms if why else schedule.due_ms
        if not why and is_full:
            fields |= {"folder": folder, "full_due_ms": _next(schedule.full, now) if schedule.full else 0}
        next_due: dict[str, object] = {"due_ms": _next(schedule.recurring, now)}
        # The user may have chosen another time meanwhile.
        await claim.change(lambda stored: fields | next_due if stored.due_ms == schedule.due_ms else fields)

    async def _attempt(
        self, claim: "JobClaim[BackupSchedule]", schedule: BackupSchedule, folder: str, due: datetime, *, is_full: bool
    ) -> tuple[str, bool, Timestamp]:
        """Make the backup, unless it is there.  Return why that failed, or "", whether not to try again, and its timestamp."""
        place = inside(schedule.place, folder)
        what = f"schedule {schedule.name}: {'full' if is_full else 'incremental'} backup into {without_passwords(place)}"
        try:
            made = await self._made_before(claim, schedule, f"SHOW BACKUP {quoted_text(place)}{schedule.options}", due, is_full=is_full)
            if made is None:
                kind = "" if is_full else " INCREMENTAL"
                result = await self._run(claim, schedule, f"BACKUP {schedule.subject} INTO {quoted_text(place)}{kind}{schedule.options}")
                made = _last_time(result)
                what += "".join(f" ({notice})" for notice in result.notices)
        except SqlError as error:
            why = without_passwords(error.message)[:WHY_CHARS_MAX]
            self._events.record("backup", SYSTEM_RANGE, f"{what}: {why}", is_done=False)
            return why, error.sqlstate == QueryCanceledError.sqlstate, MIN_TIMESTAMP
        self._events.record("backup", SYSTEM_RANGE, what)
        return "", True, from_milliseconds(max(round(made.timestamp() * 1000) - 1, 0))

    async def _made_before(
        self, claim: "JobClaim[BackupSchedule]", schedule: BackupSchedule, show: str, due: datetime, *, is_full: bool
    ) -> datetime | None:
        """Return the time of the backup for this due time, if a node that died has completed it.  Raises PortError, SqlErrors."""
        try:
            shown = await self._run(claim, schedule, show)
        except SqlError as error:
            if error.sqlstate == UNDEFINED_FILE:
                return None
            raise
        made = _last_time(shown)
        return made if (is_full and _is_of(schedule, shown)) or (not is_full and made >= due) else None

    async def _run(self, claim: "JobClaim[BackupSchedule]", schedule: BackupSchedule, sql: str) -> Result:
        """Run a statement with the rights that the schedule's owner has now."""
        catalog = await claim.services.catalogs.acquire()
        try:
            owner = catalog.role_by_id(schedule.owner_id)
        finally:
            claim.services.catalogs.release(catalog.edition)
        if owner is None:
            raise UndefinedObjectError("the owner of the schedule was dropped")
        session = SessionState(database=schedule.database, user=owner.name)
        return await claim.executor.run(session, claim.executor.prepare(sql)[0], ())


def _is_of(schedule: BackupSchedule, shown: Result) -> bool:
    """Tell whether the result of SHOW BACKUP has the subject of a schedule.  Another schedule may reach the directory by a link."""
    rows = [[None if name is None else quoted_name(str(name)) for name in row[:3]] for row in shown.rows or ()]
    if any(database is None for database, _, _ in rows):
        return schedule.subject == "CLUSTER"
    if schedule.subject.startswith("TABLE"):
        own = quoted_name(schedule.database)
        return all(database == own and f" {schema}.{table}," in f"{schedule.subject}," for database, schema, table in rows)
    return all(schedule.subject == f"DATABASE {database}" for database, _, _ in rows)


def _last_time(result: Result) -> datetime:
    """Return the time of the last backup in the result of BACKUP or SHOW BACKUP, or the beginning of time if it has no row."""
    place = [column.name for column in result.columns].index("system_time")
    return max([datetime.fromisoformat(str(row[place])) for row in result.rows or ()], default=datetime.fromtimestamp(0, UTC))


def _next(cron: str, now: datetime) -> int:
    return round(read_cron(cron).after(now).timestamp() * 1000)
