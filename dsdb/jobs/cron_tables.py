"""Reads `cron.job` and writes `cron.job_run_details` for the scheduler.

Invariants:
- The statements run as root, so they must reach no code of users.  They take no setting from the database, and the tables can get no
  triggers or foreign keys (`dsdb.sql.ddl.core.checks`).  Each transaction checks that no other objects have taken the tables' names.
- Only the owner of a job's claim adds a run, so the node that adopts the job finds every unfinished one.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import trio

from dsdb.sql.errors import SerializationError, UndefinedObjectError
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.types.sql_type import UNKNOWN

HISTORY_RUNS_MAX = 100_000
"""Runs that a database keeps."""
PRUNED_RUNS_MAX = 1_000
"""Old runs that one transaction deletes."""
INTERRUPTED = "interrupted: its node stopped or lost the cluster, and the command may have committed"
TRIES = 5
"""Attempts at a transaction that has conflicts."""
_SETTINGS = {"search_path": "pg_catalog", "lock_timeout": "2s"}
_END = "UPDATE cron.job_run_details SET status = $2, return_message = $3, end_time = now() WHERE status = 'running' AND "


class CronTables:
    """The tables of one database.  All methods raise SqlErrors."""

    def __init__(self, executor: StatementExecutor, database: str, extension_id: int) -> None:
        self._executor, self._database, self._extension_id = executor, database, extension_id

    async def active_jobs(self) -> list[tuple[int, str, str]]:
        """Return id, schedule and user of each active job."""
        return await self._run("SELECT jobid, schedule, username FROM cron.job WHERE active")

    async def command(self, job_id: int, schedule: str, user: str) -> tuple[str, str] | None:
        """Return the database and the command of a job, if it is still active with this schedule and user."""
        sql = "SELECT database, command FROM cron.job WHERE jobid = $1 AND schedule = $2 AND username = $3 AND active"
        return next(iter(await self._run(sql, job_id, schedule, user)), None)

    async def deactivate(self, job_id: int, user: str) -> None:
        """Deactivate a job, unless it has got another user."""
        await self._run("UPDATE cron.job SET active = false WHERE jobid = $1 AND username = $2", job_id, user)

    async def add_run(self, job_id: int, pid: int | None, user: str, database: str, command: str) -> int:
        """Record the start of a run, and return its id."""
        sql = """INSERT INTO cron.job_run_details (jobid, job_pid, username, database, command, status, start_time)
            VALUES ($1, $2, $3, $4, $5, 'running', now()) RETURNING runid"""
        [(run_id,)] = await self._run(sql, job_id, pid, user, database, command)
        return int(run_id)

    async def end_run(self, run_id: int, status: str, message: str) -> None:
        """Record the end of a run."""
        await self._run(f"{_END} runid = $1", run_id, status, message)

    async def unfinished_jobs(self) -> list[int]:
        """Return the ids of the jobs that have a run without an end."""
        sql = "SELECT DISTINCT jobid FROM cron.job_run_details WHERE status = 'running' AND jobid IS NOT NULL ORDER BY 1"
        return [job_id for (job_id,) in await self._run(sql)]

    async def fail_unfinished(self, job_id: int) -> bool:
        """Mark the unfinished runs of a job as failed, and tell whether it had any."""
        return bool(await self._run(f"{_END} jobid = $1 RETURNING runid", job_id, "failed", INTERRUPTED))

    async def prune(self, newest_run_id: int) -> None:
        """Delete some of the runs that exceed the limit of the history."""
        if newest_run_id > HISTORY_RUNS_MAX:
            old = f"SELECT runid FROM cron.job_run_details WHERE runid <= $1 AND status <> 'running' ORDER BY 1 LIMIT {PRUNED_RUNS_MAX}"
            await self._run(f"DELETE FROM cron.job_run_details WHERE runid <= $1 AND runid IN ({old})", newest_run_id - HISTORY_RUNS_MAX)

    async def _run(self, sql: str, *values: object) -> list[Any]:
        for _ in range(TRIES - 1):
            with suppress(SerializationError):
                return await self._attempt(sql, values)
        return await self._attempt(sql, values)

    async def _attempt(self, sql: str, values: Sequence[object]) -> list[Any]:
        session = SessionState(database=self._database)
        for name, value in _SETTINGS.items():
            session.begin_with(name, value, "client")
        try:
            await self._run_in(session, "BEGIN ISOLATION LEVEL SERIALIZABLE")
            await self._run_in(session, "SELECT oid FROM pg_namespace WHERE nspname = 'cron'")  # the transaction gets its catalogue
            self._check_names(session)
            rows = await self._run_in(session, sql, *values)
            self._check_names(session)
            await self._run_in(session, "COMMIT")
            return rows
        finally:
            with trio.CancelScope(shield=True):
                await self._executor.end(session)

    def _check_names(self, session: SessionState) -> None:
        """Check that the names of the tables mean those of the extension in the catalogue of the open transaction."""
        assert session.transaction is not None, "it has begun"
        session.transaction.journal.close()  # a replay would repeat the statements without the checks
        catalog = session.transaction.catalog
        database, extension = (None, None) if catalog is None else (catalog.database(self._database), catalog.member(self._extension_id))
        if database is None or extension is None or extension.database_id != database.database_id:
            raise UndefinedObjectError(f'database "{self._database}" no longer has this extension pg_cron')

    async def _run_in(self, session: SessionState, sql: str, *values: object) -> list[Any]:
        parameters = [Parameter(UNKNOWN, None if value is None else str(value)) for value in values]
        result = await self._executor.run(session, self._executor.prepare(sql)[0], parameters, is_counted=False)
        if result.batches is None:
            return result.rows or []
        return [row async for batch in result.batches for row in rows_of_batch(batch, result.columns)]
