"""BACKUP, RESTORE and the like, which the node's `BackupService` runs, and schedules of backups, whose rows `dsdb.jobs` finds."""

from datetime import UTC, datetime

import msgspec

from dsdb.sql.admin.destinations import normal_directory
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule, backup_schedule, backup_schedules, delete_schedule, put_schedule
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidCatalogNameError,
    InvalidParameterError,
    UndefinedObjectError,
)
from dsdb.sql.parse.transfer.backups import (
    BackupCommand,
    BackupStatement,
    ChangeScheduleStatement,
    CreateScheduleStatement,
    RestoreStep,
    ScheduleChange,
    ScheduleStatement,
    ShowSchedulesStatement,
)
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.cron import read_cron
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import TEXT, TIMESTAMPTZ

_TIMES = frozenset({"next_run", "last_run"})
_COLUMNS = tuple(
    ResultColumn(name, TIMESTAMPTZ if name in _TIMES else TEXT)
    for name in ("name", "state", "next_run", "last_run", "why", "backup", "recurring", "full_backup", "owner")
)


class BackupPlan:
    """A planned statement about a backup, which uses transactions of its own; or a step of a restore within one of these."""

    def __init__(self, statement: BackupCommand) -> None:
        self._statement = statement
        self.is_writing = self.is_reading = isinstance(statement, RestoreStep)

    async def run(self, execution: Execution) -> Result:
        """Run the statement, which may take hours, without holding up changes of the catalogue."""
        if isinstance(self._statement, RestoreStep):
            await self._statement.work(execution)
            return Result("RESTORE")
        service = execution.services.backups
        if service is None:
            raise FeatureNotSupportedError("this node cannot make backups or copy databases")
        await execution.check_and_release_catalog()
        return await service().run(self._statement, execution)


class SchedulePlan:
    """A planned statement about schedules."""

    is_reading = True

    def __init__(self, statement: ScheduleStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._database = binder.database.name
        self._subject = ""
        self.is_writing = not isinstance(statement, ShowSchedulesStatement)
        if isinstance(statement, CreateScheduleStatement):
            for cron in (statement.recurring, statement.full):
                if cron is not None:
                    read_cron(cron)
            if statement.full is not None and statement.backup.tables:
                raise InvalidParameterError("incremental backups are of whole databases", hint="Leave out FULL BACKUP.")
            if "://" not in statement.backup.place and not statement.backup.place.startswith("/"):
                raise InvalidParameterError("the path of a schedule must be absolute, because any node may write there")
            self._subject = _subject(statement.backup, binder)
            if statement.backup.is_cluster:
                self._database = DEFAULT_DATABASE  # the session's may be dropped

    async def run(self, execution: Execution) -> Result:
        """Run the statement.  Raises DuplicateObjectError, UndefinedObjectError, InsufficientPrivilegeError."""
        match self._statement:
            case CreateScheduleStatement():
                return await self._create(self._statement, execution)
            case ChangeScheduleStatement():
                return await _change(self._statement, execution)
            case _:
                return await _list(execution)

    async def _create(self, statement: CreateScheduleStatement, execution: Execution) -> Result:
        if await backup_schedule(execution.txn, statement.name) is not None:
            message = f'schedule "{statement.name}" already exists'
            if not statement.if_not_exists:
                raise DuplicateObjectError(message)
            return Result("CREATE SCHEDULE", row_count=None, notices=(Notice(f"{message}, skipping"),))
        for other in await backup_schedules(execution.txn):
            if normal_directory(other.place) == normal_directory(statement.backup.place):
                raise InvalidParameterError(f'schedule "{other.name}" writes to the same directory')
        if execution.services.backups is None:
            raise FeatureNotSupportedError("this node cannot make backups")
        await execution.services.backups().check_place(statement.backup, execution)
        now = datetime.fromtimestamp(execution.services.now() / 1_000_000, UTC)
        schedule = BackupSchedule(
            name=statement.name,
            owner_id=execution.access.role.role_id,
            subject=self._subject,
            database=self._database,
            place=statement.backup.place,
            key_file=statement.backup.key_file or "",
            recurring=statement.recurring,
            full=statement.full or "",
            due_ms=_milliseconds(read_cron(statement.recurring).after(now)),
        )
        put_schedule(execution.txn, schedule)
        return Result("CREATE SCHEDULE", row_count=None)


def _milliseconds(moment: datetime) -> int:
    """Return a time as milliseconds since 1970."""
    return round(moment.timestamp() * 1000)


def _subject(backup: BackupStatement, binder: StatementBinder) -> str:
    """Return what to back up, as SQL that means the same in every session.

    Raises InvalidCatalogNameError, UndefinedTableError, InsufficientPrivilegeError.
    """
    if backup.is_cluster:
        check_superuser(binder.access, "back up the cluster")
        return "CLUSTER"
    if not backup.tables:
        name = backup.database or binder.database.name
        database = binder.catalog.database(name)
        if database is None:
            raise InvalidCatalogNameError(f'database "{name}" does not exist')
        binder.access.check_owner(database)
        return f"DATABASE {quoted_name(name)}"
    names = []
    for parts in backup.tables:
        table = find_table(parts, binder.catalog, binder.session)
        binder.access.check_owner(table)
        names.append(f"{quoted_name(binder.names.schema_of(table))}.{quoted_name(table.name)}")
    return f"TABLE {', '.join(names)}"


async def _change(statement: ChangeScheduleStatement, execution: Execution) -> Result:
    tag, txn = f"{statement.change.value} SCHEDULE", execution.txn
    known = await backup_schedule(txn, statement.name)
    if known is None:
        if statement.if_exists:
            return Result(tag, row_count=None, notices=(Notice(f'schedule "{statement.name}" does not exist, skipping'),))
        raise UndefinedObjectError(f'schedule "{statement.name}" does not exist', hint="SHOW SCHEDULES lists them.")
    if not execution.access.owns(known.owner_id):
        raise InsufficientPrivilegeError(f"must be owner of schedule {known.name}")
    if statement.change is ScheduleChange.DROP:
        delete_schedule(txn, known.name)
        return Result(tag, row_count=None)
    now = datetime.fromtimestamp(execution.services.now() / 1_000_000, UTC)
    due_ms, is_paused = known.due_ms, known.is_paused
    if statement.change is ScheduleChange.ALTER:
        due_ms = _milliseconds(now)
    elif is_paused != (statement.change is ScheduleChange.PAUSE):
        # A resumed schedule skips the backups that were due during its pause.
        is_paused, due_ms = not is_paused, _milliseconds(read_cron(known.recurring).after(now))
    put_schedule(txn, msgspec.structs.replace(known, is_paused=is_paused, due_ms=due_ms))
    return Result(tag, row_count=None)


async def _list(execution: Execution) -> Result:
    """List the schedules that the user may change."""
    rows: list[Row] = []
    for schedule in await backup_schedules(execution.txn):
        if execution.access.owns(schedule.owner_id):
            owner = execution.catalog.role_by_id(schedule.owner_id)
            rows.append(
                (
                    schedule.name,
                    "running" if schedule.node_id else "paused" if schedule.is_paused else "waiting",
                    None if schedule.is_paused else schedule.due_ms * 1000,
                    schedule.last_ms * 1000 or None,
                    schedule.why or None,
                    f"BACKUP {schedule.subject} INTO {quoted_text(without_passwords(schedule.place))}{schedule.options}",
                    schedule.recurring,
                    schedule.full or "ALWAYS",
                    None if owner is None else owner.name,
                )
            )
    return Result("SHOW", columns=_COLUMNS, rows=rows, row_count=len(rows))
