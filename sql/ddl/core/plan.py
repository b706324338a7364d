"""The plan of a schema change without work on rows.  It edits the catalogue in its own transaction, or the open transaction's draft.

Invariants:
- It returns when every node uses the new version (`dsdb.sql.catalog.leases`), or leaves that to COMMIT.  So the next statement sees the
  change at any node.
- The transaction that takes a name checks that it is free.
- A statement waits for the unfinished change of a table that it needs.  Outside a transaction block, DROP and TRUNCATE end that change
  instead.  In a transaction block they wait too, because the change would go on until COMMIT.

Not here: which of the two it is (`ways`), and changes of one table that take several steps (`dsdb.sql.ddl.tables.table_change`).
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NoReturn, TypeAlias

import msgspec
import trio

from dsdb.sql.bind.context.effects import is_refused_in_txn_block
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.core.lock_holders import wait_for_holders
from dsdb.sql.ddl.core.locks import add_to_draft, lacking_locks, take
from dsdb.sql.ddl.core.ways import Way, busy_table, check_way, way_of, ways_of_edit
from dsdb.sql.errors import LockNotAvailableError, SqlError
from dsdb.sql.locks.lock_rows import Lock, table_lock
from dsdb.sql.ports.transactions import DeadlineExceededError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.locks.tables import take_implicit
from dsdb.sql.session.state.result import Notice, Result
from dsdb.timeline import Blocker, waiting_for_lock

Edit: TypeAlias = Callable[[Execution, CatalogEditor], Awaitable[tuple[Notice, ...]]]
"""Changes the catalogue, and returns notices."""
WAIT_S = 60.0
"""How long a statement waits, unless lock_timeout is set."""
_POLL_S = 0.01
_POLLS = 50
"""Checks of the local catalogue, before the node renews its lease to look again."""


class DdlPlan:
    """A planned schema change."""

    is_writing = False
    is_reading = False

    def __init__(self, tag: str, edit: Edit) -> None:
        self._tag = tag
        self._edit = edit

    async def run(self, execution: Execution) -> Result:
        """Change the catalogue, or the open transaction's draft of it."""
        edit = partial(self._edit, execution)
        if not execution.is_in_txn_block:
            if execution.catalog.temporary_schema_id is not None and not is_refused_in_txn_block(self._tag):
                await run_edit(partial(self._try_beside_temporary, execution), draft_editor(execution), execution)
            return Result(self._tag, notices=await commit_change(edit, execution, execution.session.note_commit))
        editor = draft_editor(execution)
        notices = await run_edit(edit, editor, execution)
        check_changes(editor, execution.session)
        if (busy := busy_table(editor)) is not None:
            await wait_idle(busy, execution)
        await add_to_draft(editor, execution)
        self.is_writing |= bool(editor.follow_ups)
        return Result(self._tag, notices=notices)

    async def _try_beside_temporary(self, execution: Execution, trial: CatalogEditor) -> None:
        """Show in an editor whether the statement may be about temporary objects, which only the draft of a transaction has.

        DROP and TRUNCATE of other objects stay outside a transaction block, because only there they end an unfinished change without
        waiting for it.
        """
        if self._tag.startswith(("DROP", "TRUNCATE")):
            await self._edit(execution, trial)
        else:
            trial.needs_draft = True


class Obstacle(msgspec.Struct, frozen=True):
    """What an edit returns if the statement must first wait: for the unfinished change of a table, or else for locks."""

    table: TableDescriptor | None = None
    locks: Sequence[Lock] = ()


async def run_edit[T](edit: Callable[[CatalogEditor], Awaitable[T]], editor: CatalogEditor, execution: Execution) -> T:
    """Make a statement's edit, and check that the statement runs in a way that can publish it.  Raises as `check_way` does."""
    result = await edit(editor)
    if way_of(execution) is not Way.DRAFT:
        check_way((Way.ONLINE, Way.DRAFT) if isinstance(result, Obstacle) else ways_of_edit(editor), execution)
    return result


async def commit_change[T](
    edit: Callable[[CatalogEditor], Awaitable[T | Obstacle]], execution: Execution, committed: Callable[[], None]
) -> T:
    """Outside a transaction block: check the rights for an edit, lock what it changes, and publish it.

    Raises as `run_edit` and `CatalogLeases.change` do, and the errors of a wait for a lock.
    """
    catalogs, session = execution.services.catalogs, execution.session

    async def locked_edit(editor: CatalogEditor) -> T | Obstacle:
        result: T | Obstacle = await run_edit(edit, editor, execution)
        if not isinstance(result, Obstacle):
            check_changes(editor, session)
            if wanted := await lacking_locks({**editor.missing_listings(), **editor.changes}, execution):
                result = Obstacle(locks=wanted)
        if isinstance(result, Obstacle):
            editor.discard()
        editor.before_commit = lambda _: session.locks.deadline_under(editor.catalog)
        return result

    execution.release_catalog()
    give_up_at = deadline_of(execution)
    while isinstance(result := await catalogs.change(locked_edit, committed=committed), Obstacle):
        if result.table is None:
            await take(result.locks, execution)
        elif execution.session.locks.claims:
            await wait_idle(result.table, execution)
        else:
            # Implicit locks that nobody watches need no new attempt.
            implicit = _give_back_locks(execution)
            await wait_for_change(result.table, execution, give_up_at)
            session.locks.of_transaction.update(implicit)
            await take_implicit(session, execution.services)
    execution.attempt.notices += catalogs.format_warnings(execution.catalog)
    return result


async def edit_draft(change: Callable[[CatalogEditor], None], execution: Execution) -> None:
    """Add a change that needs no work on rows to the transaction's draft."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        change(editor)
        return ()

    await DdlPlan("", edit).run(execution)


class _Watched(Catalog):
    """A catalogue that notes whether someone asks for a table with an unfinished change, or for one of its indexes."""

    def __init__(self, catalog: Catalog) -> None:
        self.__dict__.update(catalog.__dict__)
        self.busy: TableDescriptor | None = None

    def table(self, database_id: int, name: str) -> TableDescriptor | None:
        """Return a table by its exact name."""
        found = super().table(database_id, name)
        if found is not None and found.pending:
            self.busy = found
        return found

    def index(self, schema_id: int, name: str) -> tuple[TableDescriptor, IndexDescriptor] | None:
        """Return an index by its exact name, with its table."""
        found = super().index(schema_id, name)
        if found is not None and found[0].pending:
            self.busy = found[0]
        return found


async def edit_idle[T](edit: Callable[[CatalogEditor], Awaitable[T]], editor: CatalogEditor) -> T | Obstacle:
    """Call a function that edits tables.  Return an Obstacle if it has looked at one with an unfinished change."""
    catalog = editor.catalog
    seen = editor.catalog = _Watched(catalog)
    try:
        found = await edit(editor)
    except SqlError:
        # It may be wrong: for instance, a column that is being added exists, but is hidden.
        if seen.busy is not None:
            return Obstacle(seen.busy)
        raise
    finally:
        editor.catalog = catalog
    busy = seen.busy or busy_table(editor)
    return found if busy is None else Obstacle(busy)


async def wait_idle(table: TableDescriptor, execution: Execution) -> NoReturn:
    """Wait for the end of a table's unfinished change, and let the statement start again.

    Raises LockNotAvailableError; else DeadlineExceededError, because the statement has used an older version of the table.
    """
    execution.release_catalog()  # otherwise the change would wait for this statement
    if execution.is_alone or not execution.is_in_txn_block:
        _give_back_locks(execution)
    give_up_at = deadline_of(execution)
    if execution.session.settings.is_postgres_mode:
        # The change may be waiting for this transaction, and the search for deadlocks sees only this kind of wait.
        await wait_for_holders([table_lock(table, LockMode.SHARE_UPDATE_EXCLUSIVE)], execution, lambda desc: (desc.transaction,))
    await wait_for_change(table, execution, give_up_at)
    raise DeadlineExceededError(f'table "{table.name}" was changed meanwhile')


def _give_back_locks(execution: Execution) -> dict[Lock, None]:
    """Release and return the locks of a statement outside a transaction block, because a job locks its table for its last step."""
    held = dict(execution.session.locks.of_transaction)
    execution.session.locks.give_back(held)
    return held


def deadline_of(execution: Execution) -> float:
    """Return when a statement that begins to wait now gives up."""
    return trio.current_time() + (execution.session.settings.lock_timeout_s or WAIT_S)


async def wait_for_change(table: TableDescriptor, execution: Execution, give_up_at: float) -> None:
    """Wait until the unfinished change of a table has ended.  Raises LockNotAvailableError."""
    catalogs, polls = execution.services.catalogs, 0
    while True:
        catalog = await catalogs.acquire()
        catalogs.release(catalog.edition)
        found = catalog.table_by_id(table.table_id)
        if found is None or table.pending[0].job_id not in [pending.job_id for pending in found.pending]:
            return
        if trio.current_time() > give_up_at:
            raise LockNotAvailableError(
                f'canceling statement due to lock timeout: table "{table.name}" is being changed',
                detail=f"Job {table.pending[0].job_id} runs: {table.pending[0].statement}",
                hint="SHOW JOBS shows its progress, CANCEL JOB ends it.",
            )
        with waiting_for_lock(Blocker("relation", catalogs.node_id)):
            await trio.sleep(_POLL_S)
        polls += 1
        if polls % _POLLS == 0:
            await catalogs.renew()


def draft_editor(execution: Execution) -> CatalogEditor:
    """Return an editor over the statement's version of the catalogue."""
    return CatalogEditor(execution.catalog, execution.services.catalogs.take_id)
