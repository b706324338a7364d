"""Changes one table: ALTER TABLE, CREATE INDEX, DROP INDEX.

    edit(catalogue) ─▶ old and new version ─┬─ DRAFT, ONE_COMMIT  the draft gets the new version, and the transaction does the work
                       (`core.ways`)        ├─ ONLINE             one version, or a job with steps that other statements survive
                                            └─ STATEMENT_JOB      a job runs the statement in one transaction

Invariants:
- The statement returns when every node uses the new version, and all its work is done.
- After an error, the table is as it was.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

import msgspec
import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.expressions import needs_session
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.catalog.catalog import key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.draft import NotAtOnceError
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.catalog.jobs.schema_jobs import BEAT_S, SchemaJob
from dsdb.sql.catalog.table_fields import changes_shared_fields, with_shared_fields
from dsdb.sql.catalog.transition import Work, WorkKind, has_work, next_step
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.core.locks import add_to_draft, lacking_locks
from dsdb.sql.ddl.core.partition_rules import check_partition_change
from dsdb.sql.ddl.core.plan import Obstacle, commit_change, draft_editor, edit_idle, run_edit, wait_idle
from dsdb.sql.ddl.core.ways import Way
from dsdb.sql.ddl.tables.online.chunks import TxnBlockChunks
from dsdb.sql.ddl.tables.online.job_versions import begin_change, begin_statement_job
from dsdb.sql.ddl.tables.online.online_change import OnlineChange, is_cancelled
from dsdb.sql.ddl.tables.online.statement_job import statement_of
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.ddl.tables.row_types import follow_table_change, is_row_type_used
from dsdb.sql.errors import NotNullViolationError, UnknownOutcomeError
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import index_prefix, prefix_span

SMALL_ROWS_MAX = 1_000
"""Rows of a table on which a change at once (rule 55) may work.  Their entries fit into one commit, for which the table's writers wait."""
FEW_ROWS_MAX = 32
"""Rows that a change in a transaction block reads first.  If the table has no more, its work needs no scan of columns."""


class TableChange(msgspec.Struct, frozen=True):
    """A change of one table.  old, new: its versions, the same if there is nothing to do; new has the version number of old.

    reduced: the version at which a transaction block begins its work, if not `old`: it lacks what is dropped, and has the new types.
    altered: the result, if a job is to run the statement in one transaction; `new` then only counts the indexes that it will create.
    """

    old: TableDescriptor
    new: TableDescriptor
    notices: tuple[Notice, ...] = ()
    reduced: TableDescriptor | None = None
    altered: TableDescriptor | None = None
    has_steps: bool = True
    """False if only a transaction can make the change, and it has no work that would be worth a job."""


TableEdit: TypeAlias = Callable[[CatalogEditor], Awaitable[TableChange | tuple[Notice, ...]]]
"""Finds the table in the catalogue, and returns its change, or only notices if IF [NOT] EXISTS leaves nothing to do.

It may also add sequences, and change other tables, by the editor.
"""


class TableChangePlan:
    """A planned change of one table."""

    is_reading = False

    def __init__(self, tag: str, edit: TableEdit, binder: StatementBinder) -> None:
        self.is_writing = False
        self._tag = tag
        self._edit = edit
        self._binder = binder

    async def run(self, execution: Execution) -> Result:
        """Change the table."""
        if execution.is_in_txn_block:
            return await self._run_in_txn_block(execution)
        if execution.catalog.temporary_schema_id is not None:
            await run_edit(self._try_beside_temporary, draft_editor(execution), execution)
        return await self._run_online(execution)

    async def _try_beside_temporary(self, trial: CatalogEditor) -> None:
        """Show in an editor whether the table is temporary.  Only the draft of a transaction has it then."""
        found = await self._edit(trial)
        trial.needs_draft |= isinstance(found, TableChange) and found.old.schema_id == trial.catalog.temporary_schema_id

    async def _run_in_txn_block(self, execution: Execution) -> Result:
        editor = draft_editor(execution)
        works: list[tuple[TableDescriptor, Work]] = []

        async def edit(editor: CatalogEditor) -> TableChange | tuple[Notice, ...] | Obstacle:
            change = await edit_idle(self._edit, editor)
            if isinstance(change, TableChange):
                works[:], versions = _all_work(change)
                editor.replace_table(change.old, msgspec.structs.replace(_with_fills_noted(versions), version=change.old.version + 1))
                check_changes(editor, execution.session)
                follow_table_change(change.old, versions[-1], editor, execution.session)
            return change

        change = await run_edit(edit, editor, execution)
        if isinstance(change, Obstacle):
            assert change.table is not None, "only `add_to_draft` asks for locks here"
            await wait_idle(change.table, execution)
        if not isinstance(change, TableChange):
            return Result(self._tag, notices=change)
        await add_to_draft(editor, execution)
        self.is_writing |= bool(editor.follow_ups)
        if works:
            await self._work_in_txn_block(change.old, works, execution)
        return Result(self._tag, notices=change.notices)

    async def _work_in_txn_block(self, old: TableDescriptor, works: Sequence[tuple[TableDescriptor, Work]], execution: Execution) -> None:
        binder = self._binder.for_catalog(execution.catalog)
        # The work may take long, and must not delay other schema changes.
        await execution.check_and_release_catalog()
        self.is_writing = True
        stored = await _first_rows(old, execution, FEW_ROWS_MAX + 1)
        is_whole = len(stored) <= FEW_ROWS_MAX and all(work.kind is not WorkKind.FILL_COLUMN for _, work in works)
        for table, work in works if stored else ():
            await TableWork(table, binder, execution.services, TxnBlockChunks(execution), stored=stored if is_whole else None).do(work)

    async def _run_online(self, execution: Execution) -> Result:
        services, session = execution.services, execution.session
        begun = _Begun(())
        claim: Claim[SchemaJob] | None = None

        async def begin(editor: CatalogEditor) -> Obstacle | None:
            nonlocal begun
            found = await self._begin(editor, execution)
            if isinstance(found, Obstacle):
                return found
            begun = found
            return None

        def committed() -> Claim[SchemaJob] | None:
            nonlocal claim
            if begun.job is None:
                session.note_commit()
            else:
                claim = Claim(begun.job, begun.job.node_id, services.begin)
            return claim

        try:
            await _commit_with_heartbeats(begin, execution, committed)
        except BaseException as error:
            # A job that has begun must be led to its end.  It sees the cancellation itself.
            if claim is None or not (is_cancelled() or isinstance(error, UnknownOutcomeError)):
                raise
        if claim is not None:
            await OnlineChange(claim, services, client=execution, committed=session.note_commit, versions=begun.versions).run()
        return Result(self._tag, notices=begun.notices)

    async def _begin(self, editor: CatalogEditor, execution: Execution) -> "_Begun | Obstacle":
        """Outside a transaction block: put the first version of the change into the editor, or note that it needs a draft."""
        change = await edit_idle(self._edit, editor)
        if not isinstance(change, TableChange):
            return change if isinstance(change, Obstacle) else _Begun(change)
        old, last, services = change.old, change.altered or change.new, execution.services
        way = way_of_change(
            change, self._binder.for_catalog(editor.catalog), has_parameters=len(execution.parameters) > len(STATEMENT_VALUES)
        )
        if way is Way.DRAFT:
            editor.needs_draft = True
            return _Begun(())
        if last != old:
            check_partition_change(old, last, editor)
            if wanted := await lacking_locks({**editor.changes, key_of(old): (old, last)}, execution):
                return Obstacle(locks=wanted)
        if way is Way.STATEMENT_JOB:
            editor.clear()
            return _Begun(change.notices, begin_statement_job(editor, old, change.new, statement_of(execution), services), (old, last))
        await _check_new_columns(change, services)
        return _Begun(change.notices, begin_change(editor, old, change.new, execution.text, services), (old, last))


class _Begun(msgspec.Struct, frozen=True):
    """The first version of a change.  job: None if that version is also the last; versions: of the table before and after the change."""

    notices: tuple[Notice, ...]
    job: SchemaJob | None = None
    versions: tuple[TableDescriptor, TableDescriptor] | None = None


def way_of_change(change: TableChange, binder: StatementBinder, *, has_parameters: bool) -> Way:
    """Return the way of a change outside a transaction block.  has_parameters: the client has sent values with the statement."""
    if not change.has_steps or changes_shared_fields(change.old, change.new) or is_row_type_used(change.old, change.new, binder.catalog):
        return Way.DRAFT
    if needs_statement_job(change, binder):
        return Way.DRAFT if has_parameters else Way.STATEMENT_JOB  # a job stores only the text of its statement
    return Way.ONLINE


async def _commit_with_heartbeats(
    edit: Callable[[CatalogEditor], Awaitable[Obstacle | None]], execution: Execution, committed: Callable[[], Claim[SchemaJob] | None]
) -> None:
    """Do as `commit_change`, and keep the claim that `committed` returns until all nodes use the new version.

    That may take until the lease of a dead node has run out, and another node would adopt a job that is silent for so long.
    """

    def keep_claim() -> None:
        if (claim := committed()) is not None:
            nursery.start_soon(claim.keep, BEAT_S)

    try:
        async with trio.open_nursery() as nursery:
            await commit_change(edit, execution, keep_claim)
            nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        failure = group.exceptions[0]  # of the change, because heartbeats raise nothing
        raise failure from failure.__cause__


def needs_statement_job(change: TableChange, binder: StatementBinder) -> bool:
    """Tell whether a job must run the statement itself: the change has no steps, or their work would depend on the session."""
    return change.altered is not None or (has_work(change.old, change.new) and needs_session(change.old, change.new, binder))


async def has_rows(table: TableDescriptor, execution: Execution) -> bool:
    """Tell whether a table has rows in the open transaction.  Raises NotAtOnceError if they are too many for a change at once."""
    return bool(await _first_rows(table, execution, 1))


async def _first_rows(table: TableDescriptor, execution: Execution, count: int) -> list[bytes]:
    """Return the stored values of a table's first rows.  Raises as `has_rows` does."""
    span = prefix_span(index_prefix(table.database_id, table.table_id, table.primary.index_id))
    counting = [] if execution.exclusion is None else [SpanScan(span, SMALL_ROWS_MAX + 1, only_keys=True)]
    rows, *counted = await execution.txn.scan_many([SpanScan(span, count), *counting])
    if any(len(keys) > SMALL_ROWS_MAX for keys in counted):
        raise NotAtOnceError
    return [value for _, value in rows]


async def _check_new_columns(change: TableChange, services: Services) -> None:
    """Raise NotNullViolationError if rows would lack a value in a new column, before others have to give one."""
    known = {column.column_id for column in change.old.columns}
    for column in change.new.columns:
        if column.column_id in known or column.nullable or column.initial is not None or column.is_filling or column.is_virtual:
            continue
        if await services.begin().scan(rows_of(change.old).span, limit=1):
            error = NotNullViolationError(f'column "{column.name}" of relation "{change.old.name}" contains null values')
            error.table, error.column = change.old.name, column.name
            raise error


def _with_fills_noted(versions: Sequence[TableDescriptor]) -> TableDescriptor:
    """Return the last of some versions that are not stored.  Reads of the past must know which columns the others have filled."""
    table, filled = versions[-1], {column.column_id for each in versions for column in each.columns if column.is_filling}
    columns = [msgspec.structs.replace(each, was_filled=True) if each.column_id in filled else each for each in table.columns]
    return msgspec.structs.replace(table, columns=tuple(columns)) if filled else table


def _all_work(change: TableChange) -> tuple[list[tuple[TableDescriptor, Work]], list[TableDescriptor]]:
    """Return all work of a change, each with the version of the table that it works on, and the versions."""
    found: list[tuple[TableDescriptor, Work]] = []
    versions = [with_shared_fields(change.reduced or change.old, change.new)]
    while (step := next_step(versions[-1], change.new)) is not None:
        found += [(versions[-1], work) for work in step.work]
        versions.append(step.table)
    return found, versions
