"""DROP DATABASE and ALTER DATABASE … RENAME beside other sessions of the database.

Idle sessions hinder neither; their next statements fail.  Sessions in a transaction or statement are ended by FORCE.  Otherwise the change
is refused in `postgres` mode, of its session or of the database, and gives a warning in `strict` mode.
"""

from collections.abc import Callable

import trio

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.ddl.objects.ownership import checked
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit
from dsdb.sql.errors import ObjectInUseError
from dsdb.sql.session.context.administration import end_sessions_of
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice, Result

WAIT_S, POLL_S = 2.0, 0.1
"""How long a change in `postgres` mode waits for busy sessions, which may be closing, and the time between two looks."""


class DatabaseRemovalPlan(DdlPlan):
    """A planned change after which a database no longer has its name.  is_forced: it first ends the database's sessions on all nodes."""

    def __init__(self, tag: str, edit: Callable[[Execution], Edit], *, is_forced: bool = False) -> None:
        super().__init__(tag, edit)
        self._is_forced = is_forced

    async def run(self, execution: Execution) -> Result:
        """Deal with the other sessions, and change the catalogue."""
        # A trial comes first, so that a statement that is refused ends no session.
        trial = CatalogEditor(execution.catalog, execution.services.catalogs.take_id)
        await checked(self._edit(execution), execution.session)(trial)
        for database in [old for old, _ in trial.changes.values() if isinstance(old, DatabaseDescriptor)]:
            execution.release_catalog()
            await (end_sessions_of(execution, database.name) if self._is_forced else _check_idle(database, execution))
        return await super().run(execution)


async def _check_idle(database: DatabaseDescriptor, execution: Execution) -> None:
    """Raise ObjectInUseError, or add a warning, if sessions of a database are busy."""
    refuses = execution.session.settings.is_postgres_mode or dict(database.settings).get("isolation_mode") == "postgres"
    give_up_at, message = trio.current_time() + WAIT_S, f'database "{database.name}" is being accessed by other users'
    while True:
        sessions, _ = await execution.services.cluster.sessions()
        busy = ", ".join([str(each.pid) for each in sessions if each.database == database.name and each.state != "idle"])
        if not busy:
            return
        if not refuses:
            execution.notices.append(
                Notice(f"{message}: the transaction of process {busy} will fail", ObjectInUseError.sqlstate, "WARNING")
            )
            return
        if trio.current_time() >= give_up_at:
            hint = "Wait for them, or end them with pg_terminate_backend() or DROP DATABASE ... WITH (FORCE)."
            raise ObjectInUseError(message, detail=f"Process {busy} is in a transaction there.", hint=hint)
        await trio.sleep(POLL_S)
