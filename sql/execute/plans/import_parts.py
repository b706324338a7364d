"""Imports in several parts, which can be resumed after a failure (`staged_import`).

    IMPORT INTO t BEGIN 'x' ─▶ job id, rows ─▶ COPY t FROM STDIN (IMPORT id, AFTER rows) … ─▶ IMPORT INTO t FINISH id ─▶ … FORGET id
                                                  one commit each                               one commit for all rows of the table

Invariants:
- A part is refused if it was received before, comes out of order, or belongs to a cancelled import.
- FINISH records its success in the commit that writes the rows.  A repeated FINISH writes nothing and returns the same number.
"""

from collections.abc import Awaitable, Callable
from contextlib import aclosing

import msgspec
import pyarrow as pa
import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import WriteTarget, find_written
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import ObjectNotInStateError, ProgramLimitError, QueryCanceledError, SqlError, UndefinedObjectError
from dsdb.sql.execute.plans.loads import Batches, Load, Loading
from dsdb.sql.parse.transfer.loads import ImportStatement, ImportVerb
from dsdb.sql.ports.cluster import ImportEnd, ImportJob
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import PortError, Transaction, TransactionRetryError
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.rows.staged_import import BYTES_MAX, StagedImport, discard_rows, put_import, staged_import, staged_imports, staged_table
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import BIGINT, TEXT
from dsdb.storage.encoding import row_arrow

_COLUMNS = (ResultColumn("job_id", BIGINT), ResultColumn("rows", BIGINT), ResultColumn("state", TEXT))


class PartJob:
    """Job of a single part.  It reports nothing, because SHOW JOBS and CANCEL JOB deal with the whole import."""

    def __init__(self) -> None:
        self.scope = trio.CancelScope()
        self.total = 0

    def note(self, rows: int) -> None:
        """Do nothing: the part's commit counts its rows."""

    async def begin_commit(self) -> None:
        """Do nothing."""

    def end(self, state: ImportEnd, why: str = "") -> None:
        """Do nothing."""


async def run_job(execution: Execution, job: ImportJob, work: Callable[[], Awaitable[Result]]) -> Result:
    """Run the work of an import, which CANCEL JOB may cancel, in the open transaction.  Raises QueryCanceledError."""
    transaction = execution.session.transaction
    assert transaction is not None, "it runs in a block"
    transaction.imports.append(job)
    try:
        with job.scope:
            return await work()
    except (SqlError, PortError) as error:
        job.end(ImportEnd.FAILED, str(error))
        raise
    job.end(ImportEnd.CANCELLED, "CANCEL JOB")
    raise QueryCanceledError("canceling statement due to CANCEL JOB")


async def begin_part(txn: Transaction, table: TableDescriptor, job_id: int, after: int) -> StagedImport:
    """Return the import of a part, if this is its next part.  Raises UndefinedObjectError, ObjectNotInStateError."""
    found = await _get_import(txn, table, job_id)
    if found.rows != after or found.is_done:
        where = "it is done" if found.is_done else f"it has {counted(found.rows, 'row')}, not {after}"
        raise ObjectNotInStateError(f"import {job_id} does not go on there: {where}", hint="Does another client go on with it?")
    return found


async def end_part(txn: Transaction, found: StagedImport, rows: int, *, is_unchecked: bool) -> None:
    """Add a part's rows to the import's progress, in the transaction that writes them.  Raises ProgramLimitError."""
    size_bytes = found.size_bytes + txn.describe().bytes
    if size_bytes > BYTES_MAX:
        raise ProgramLimitError(
            f"an import of more than {BYTES_MAX >> 30} GiB cannot be put into its table at once",
            hint="Import the files in several groups.",
        )
    found = msgspec.structs.replace(found, is_unchecked=found.is_unchecked or is_unchecked)
    put_import(txn, msgspec.structs.replace(found, rows=found.rows + rows, touched=await txn.read_timestamp(), size_bytes=size_bytes))


async def _get_import(txn: Transaction, table: TableDescriptor, job_id: int) -> StagedImport:
    found = await staged_import(txn, job_id)
    if found is None or found.table_id != table.table_id:
        raise UndefinedObjectError(
            f'there is no import {job_id} into table "{table.name}"', hint="It was cancelled, or given up after a day without a word of it."
        )
    return found


class ImportPlan:
    """A planned IMPORT … BEGIN, FINISH or FORGET."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: ImportStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._table = find_written(statement.table, binder, "copy to")
        binder.access.check(self._table, Right.INSERT, [column.column_id for column in self._table.columns])
        self._load = Load(WriteTarget(self._table, binder.database.name), binder, range(len(self._table.columns)))
        self._database = binder.database.name

    async def run(self, execution: Execution) -> Result:
        """Begin or find the import, finish it, or forget it."""
        txn, statement = execution.txn, self._statement
        if statement.verb is ImportVerb.FIND:
            return await self._find(execution)
        found = await _get_import(txn, self._table, statement.job_id)
        if statement.verb is ImportVerb.FORGET:
            if not found.is_done:
                raise ObjectNotInStateError(f"import {found.job_id} is not done", hint=f"CANCEL JOB {found.job_id} gives it up.")
            txn.delete(found.key)
            return Result("IMPORT", row_count=None)
        if found.is_done:
            return Result(f"IMPORT {found.rows}", row_count=found.rows)
        what = f"import {found.job_id}: all rows into {self._table.name} of database {self._database}"
        job = execution.services.steering.begin_import(what)
        return await run_job(execution, job, lambda: self._finish(execution, found, job))

    async def _find(self, execution: Execution) -> Result:
        txn, table, source = execution.txn, self._table, self._statement.source
        known = [found for found in await staged_imports(txn) if (found.table_id, found.source) == (table.table_id, source)]
        if known:
            found = known[0]
        else:
            found = StagedImport(
                job_id=await execution.services.catalogs.take_id(),
                database_id=table.database_id,
                table_id=table.table_id,
                name=table.name,
                source=source,
                began_us=execution.services.now(),
                rows=0,
                touched=await txn.read_timestamp(),
            )
            put_import(txn, found)
        state = "done" if found.is_done else "begun"
        return Result("IMPORT", columns=_COLUMNS, rows=[(found.job_id, found.rows, state)], row_count=1)

    async def _finish(self, execution: Execution, found: StagedImport, job: ImportJob) -> Result:
        """Copy all staged rows into the table.  They are checked again, because its constraints may have changed since their part."""
        await execution.check_and_release_catalog()
        count = await Loading(self._load, execution).write(self._rows(execution, found, job))
        put_import(execution.txn, msgspec.structs.replace(found, is_done=True, touched=await execution.txn.read_timestamp()))
        discard_rows(execution.txn, found)
        await job.begin_commit()
        return Result(f"IMPORT {count}", row_count=count)

    async def _rows(self, execution: Execution, found: StagedImport, job: ImportJob) -> Batches:
        """Stream the staged rows in order.  This needs a second transaction, because the first one writes at the same time."""
        staged = rows_of(staged_table(self._table, found.job_id))
        columns = staged.layout.columns[:-1]
        schema = pa.schema([pa.field(f"c{at}", row_arrow.arrow_type(column)) for at, column in enumerate(columns)])
        scan = staged.scan(range(len(columns)), schema.names)
        batches = execution.services.runner.run(LeafStage(scan=scan, ordered=True), execution.services.begin())
        count = 0
        async with aclosing(batches) as stream:  # type: ignore[type-var]
            async for batch in stream:
                yield batch if batch.schema == schema else batch.cast(schema)
                job.note(batch.num_rows)
                count += batch.num_rows
        if count != found.rows:
            # Another part was written after this transaction's read timestamp.
            raise TransactionRetryError(f"import {found.job_id} has {counted(found.rows, 'row')}, but a count found {count}")
