"""Makes the backups that schedules want, on the node that leads the system range when they are due.

    due ─▶ this node in the schedule's row ─▶ BACKUP … INTO 'place/2026-12-21-0200' ─▶ next due time in the row

Invariants:
- A due time has one backup, even if its node dies: another node continues it, or finds it complete.
- Several due times that were missed have one backup together.
- The wall clock decides what is due.  The oracle's time does not: after an outage of all nodes it lags for a long time.
- Failures are in the row and in the event log.
"""

import logging
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Protocol

import msgspec
import trio

from dsdb.driver.files.locations import inside
from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.takeovers import BEAT_S, LastBeats
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.sql.catalog.backup_schedules import BackupSchedule, backup_schedule, backup_schedules, put_schedule
from dsdb.sql.cron import read_cron
from dsdb.sql.errors import QueryCanceledError, SqlError, UndefinedObjectError
from dsdb.sql.execute.executor import StatementExecutor
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Services
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.hidden_passwords import without_passwords
from dsdb.sql.names import quoted_text
from dsdb.sql.ports import PortError, TransactionRetryError

log = logging.getLogger("dsdb.jobs")

INTERVAL_S = 1.0
"""Time between two looks for due schedules."""
LEAVE_S = 2.0
"""Time limit for giving up a backup when the node stops."""
PAUSES_S = (10.0, 60.0, 600.0)
"""Pauses before a backup that has failed is tried again.  After the last one, the next due time counts."""
TRIES = 20
"""Attempts to write a schedule's row while others write it."""
WHY_CHARS_MAX = 500
TASK = "schedules"
UNDEFINED_FILE = "58P01"


class EventSink(Protocol):
    """Takes events of the cluster (`dsdb.coordinator.events`)."""

    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True) -> None:
        """Record what was done, or failed."""


class BackupSchedules:
    """Runs on every node.  The one that leads the system range starts backups."""

    def __init__(
        self,
        services: Services,
        executor: StatementExecutor,
        clock: Clock,
        is_leader: Callable[[], bool],
        tasks: BackgroundTasks,
        events: EventSink,
    ) -> None:
        self._services = services
        self._executor = executor
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks
        self._events = events
        self._beats = LastBeats[str]()
        self._running: set[str] = set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start backups until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                await sleep_to_beat(INTERVAL_S)
                if self._is_leader():
                    await self._tasks.attempt(TASK, "list", self._step, nursery, expected=(PortError, SqlError))

    async def _step(self, nursery: trio.Nursery) -> None:
        txn, own = self._services.begin(), self._services.catalogs.node_id
        found = [each for each in await backup_schedules(txn) if each.name not in self._running]
        now_ms = self._clock.wall_ms()
        # Before this node was restarted, it may have begun backups itself.
        lost = {each.name for each in found if each.node_id == own}
        lost |= self._beats.silent({each.name: each.beat for each in found if each.node_id}, self._clock.now())
        for schedule in found:
            # A lost backup is not due if the user has chosen another time since it began.
            is_due = schedule.due_ms <= now_ms
            if schedule.name in lost or (is_due and not schedule.node_id and not schedule.is_paused):
                self._running.add(schedule.name)
                self._tasks.start_job(nursery, TASK, self._make, schedule, is_due)

    async def _make(self, schedule: BackupSchedule, is_due: bool) -> None:
        """Take a schedule over, and make its backup if it is due."""
        own = self._services.catalogs.node_id
        try:
            async with trio.open_nursery() as nursery:
                try:
                    if await self._store(schedule, schedule.node_id, node_id=own) and is_due:
                        nursery.start_soon(self._beat, schedule, nursery.cancel_scope)
                        await self._back_up(schedule)
                except (PortError, SqlError) as error:
                    log.info("schedule %s: its backup is left to others: %s", schedule.name, error)
                nursery.cancel_scope.cancel()
        finally:
            with trio.move_on_after(LEAVE_S, shield=True):
                try:
                    await self._store(schedule, own, node_id=0)
                except (PortError, SqlError) as error:
                    log.info("schedule %s: others wait for this node: %s", schedule.name, error)
            self._running.discard(schedule.name)

    async def _beat(self, schedule: BackupSchedule, scope: trio.CancelScope) -> None:
        """Show that the backup goes on, and end it if the schedule was dropped or another node makes it."""
        while True:
            await trio.sleep(BEAT_S)
            try:
                if not await self._store(schedule, self._services.catalogs.node_id):
                    scope.cancel()
            except (PortError, SqlError) as error:
                log.info("schedule %s: no sign of life: %s", schedule.name, error)

    async def _back_up(self, schedule: BackupSchedule) -> None:
        """Make the backup, in several attempts if it fails, and note the next due time.  Raises PortError, SqlErrors."""
        own = self._services.catalogs.node_id
        due = datetime.fromtimestamp(schedule.due_ms / 1000, UTC)
        is_full = not (schedule.folder and schedule.full) or schedule.full_due_ms <= schedule.due_ms
        folder = f"{due:%Y-%m-%d-%H%M%S}" if is_full else schedule.folder
        for pause_s in (*PAUSES_S, None):
            why, is_final = await self._attempt(schedule, folder, due, is_full=is_full)
            if is_final or pause_s is None:
                break
            await self._store(schedule, own, why=why)
            await trio.sleep(pause_s)
        now = datetime.fromtimestamp(max(self._clock.wall_ms(), schedule.due_ms) / 1000, UTC)
        # In one commit: a node that took over between two would repeat the backup.
        changes: dict[str, object] = {"due_ms": _next(schedule.recurring, now), "node_id": 0, "last_ms": schedule.due_ms, "why": why}
        if not why and is_full:
            changes |= {"folder": folder, "full_due_ms": _next(schedule.full, now) if schedule.full else 0}
        await self._store(schedule, own, **changes)

    async def _attempt(self, schedule: BackupSchedule, folder: str, due: datetime, *, is_full: bool) -> tuple[str, bool]:
        """Make the backup, unless it is there.  Return why that failed, or "", and whether not to try again."""
        place = inside(schedule.place, folder)
        what = f"schedule {schedule.name}: {'full' if is_full else 'incremental'} backup into {without_passwords(place)}"
        try:
            if not await self._is_there(schedule, f"SHOW BACKUP {quoted_text(place)}{schedule.options}", due, is_full=is_full):
                kind = "" if is_full else " INCREMENTAL"
                await self._run(schedule, f"BACKUP {schedule.subject} INTO {quoted_text(place)}{kind}{schedule.options}")
        except SqlError as error:
            why = without_passwords(error.message)[:WHY_CHARS_MAX]
            self._events.record("backup", SYSTEM_RANGE, f"{what}: {why}", is_done=False)
            return why, error.sqlstate == QueryCanceledError.sqlstate
        self._events.record("backup", SYSTEM_RANGE, what)
        return "", True

    async def _is_there(self, schedule: BackupSchedule, show: str, due: datetime, *, is_full: bool) -> bool:
        """Tell whether a node that died has completed the backup of this due time.  Raises PortError, SqlErrors."""
        try:
            found = await self._run(schedule, show)
        except SqlError as error:
            if error.sqlstate == UNDEFINED_FILE:
                return False
            raise
        names = [column.name for column in found.columns]
        return is_full or any(datetime.fromisoformat(str(row[names.index("system_time")])) >= due for row in found.rows or ())

    async def _run(self, schedule: BackupSchedule, sql: str) -> Result:
        """Run a statement with the rights that the schedule's owner has now."""
        catalog = await self._services.catalogs.acquire()
        try:
            owner = catalog.role_by_id(schedule.owner_id)
        finally:
            self._services.catalogs.release(catalog)
        if owner is None:
            raise UndefinedObjectError("the owner of the schedule was dropped")
        session = SessionState(database=schedule.database, user=owner.name)
        return await self._executor.run(session, self._executor.prepare(sql)[0], ())

    async def _store(self, schedule: BackupSchedule, owner: int, **changes: object) -> bool:
        """Change the schedule's row, and add a sign of life.  Return False if another node, or none, makes this backup.

        Raises PortError, SqlErrors.
        """
        for left in reversed(range(TRIES)):
            txn = self._services.begin()
            stored = await backup_schedule(txn, schedule.name)
            if stored is None or stored.node_id != owner:
                return False
            if stored.due_ms != schedule.due_ms:
                changes.pop("due_ms", None)  # the user has chosen another time meanwhile
            put_schedule(txn, msgspec.structs.replace(stored, beat=await txn.read_timestamp(), **changes))
            try:
                await txn.commit()
                return True
            except TransactionRetryError:
                if not left:
                    raise
        raise AssertionError("the last attempt returns or raises")


def _next(cron: str, now: datetime) -> int:
    return round(read_cron(cron).after(now).timestamp() * 1000)
