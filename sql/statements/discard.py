"""DISCARD, and the end of a session: removes the session's own objects."""

from contextlib import suppress

import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.temporary import NO_OBJECTS, TemporaryRows, discard, is_listed
from dsdb.sql.errors import ActiveTransactionError, SqlError
from dsdb.sql.parse.session.settings import Discarded, DiscardStatement
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.session_state import SessionState

with deferrable_imports():
    from dsdb.sql.ddl.core.objects import place_of
    from dsdb.sql.ddl.core.plan import DdlPlan
    from dsdb.sql.ddl.core.removal import remove_objects
    from dsdb.sql.ddl.graph import ObjectGraph
    from dsdb.sql.ddl.schemas import Schema

_DROP_SECONDS = 5.0
"""How long the end of a session waits until the rows of its temporary tables are registered as garbage."""


async def drop_temporary(session: SessionState, services: Services) -> None:
    """Drop the session's temporary objects.  Never raises, also when cancelled."""
    schema_id, rows = session.temporary.schema_id, session.temporary.rows(0)
    session.temporary = NO_OBJECTS
    if schema_id is not None:
        await discard_rows(schema_id, rows, services)


async def discard_rows(schema_id: int, rows: TemporaryRows | None, services: Services) -> None:
    """Turn temporary rows into garbage if they are still listed, or leave that to a job.  Never raises, also when cancelled."""
    is_done = rows is None
    try:
        with trio.CancelScope(shield=True), trio.move_on_after(_DROP_SECONDS), suppress(PortError, SqlError):
            if rows is not None:
                txn = services.begin()
                if await is_listed(txn, schema_id):
                    discard(txn, rows)
                    await txn.commit()
                is_done = True
    finally:
        services.temporary_schemas.discard(schema_id)
        services.temporary_schemas.failed_discards += not is_done


async def _empty_temporary_schema(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
    """Drop the temporary objects in the transaction's draft, whoever owns them, so that a rollback brings them back."""
    place = place_of(editor.catalog, execution.session)
    graph, schema = ObjectGraph(place), editor.catalog.schema_by_id(editor.catalog.temporary_schema_id or 0)
    assert schema is not None, "it exists until the session ends"
    await graph.prepare()
    await remove_objects([each for each, _ in graph.dependents(Schema(place, schema))], graph, editor, cascade=True)
    return ()


class DiscardPlan:
    """DISCARD."""

    is_writing = is_reading = False

    def __init__(self, statement: DiscardStatement) -> None:
        self._what = statement.what

    async def run(self, execution: Execution) -> Result:
        """Discard all, or one kind of thing."""
        session, what = execution.session, self._what
        if execution.is_in_txn_block and what is Discarded.TEMPORARY:
            has_schema = execution.catalog.temporary_schema_id is not None
            return await DdlPlan(what.value, _empty_temporary_schema).run(execution) if has_schema else Result(what.value)
        if execution.is_in_txn_block and what is Discarded.ALL:
            raise ActiveTransactionError(
                f"{what.value} cannot run inside a transaction block", hint="Send it before BEGIN or after COMMIT."
            )
        if what is Discarded.ALL:
            await session.cursors.close_all()
            session.reset_settings(with_identity=True)
            session.prepared.clear()
            execution.services.listeners.remove(session.listener)
            session.locks.unlock_all()
        if what in (Discarded.ALL, Discarded.SEQUENCES):
            session.sequence_values.clear()
            session.last_sequence = None
        if what in (Discarded.ALL, Discarded.TEMPORARY):
            await drop_temporary(session, execution.services)
        return Result(what.value)
