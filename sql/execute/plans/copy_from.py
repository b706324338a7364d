"""COPY t FROM STDIN: the rows that come with a statement, as the source of a write.  Data frames come this way too.

    batches ─▶ cast without loss ─┬─ `loads`, batch by batch
                                  └─ with UPSERT: a spool ─▶ INSERT … ON CONFLICT (`bind.writes.implied_writes`)

Invariants:
- The rows are read once.  A conflict after that gives 40001, and the client must send them again.
- The catalogue is held only until the read timestamp is known, so a long COPY delays no schema change.
- UPSERT first reads the table when all rows have come, so a slow client causes no conflicts.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import AsyncExitStack, aclosing
from functools import cache

import msgspec
import pyarrow as pa

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.type_changes import column_value
from dsdb.sql.bind.writes.implied_writes import upsert_statement
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_copy_filter, check_default, check_write, find_written
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.catalog.stored.domain_defaults import with_domain_default
from dsdb.sql.errors import (
    CardinalityViolationError,
    DuplicateColumnError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    SerializationError,
    SqlSyntaxError,
)
from dsdb.sql.execute.plans.copy_options import LenientConverter
from dsdb.sql.execute.plans.import_parts import PartJob, begin_part, end_part, run_job
from dsdb.sql.execute.plans.loads import Batches, Load, Loading
from dsdb.sql.execute.plans.write_plan import WritePlan
from dsdb.sql.execute.writes.column_casts import BatchConverter
from dsdb.sql.execute.writes.column_values import ColumnValues
from dsdb.sql.execute.writes.on_conflict import RepeatedKeyError
from dsdb.sql.parse.transfer.loads import CopyStatement
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.ports.counters import Command, Progress
from dsdb.sql.rows.client_tables import Columns
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.client_inputs import InputStream, ResumedStream
from dsdb.sql.session.state.result import Result
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.builtin.numeric import NanError
from dsdb.sql.types.named_objects import object_conversion
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow


class _CopyFrom(ABC):
    """A planned COPY … FROM STDIN."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: CopyStatement, binder: StatementBinder, stream: InputStream | None) -> None:
        if stream is None:
            hint = "Use cursor.copy, cursor.adbc_ingest, dsdb sql or dsdb import, which send them."
            raise SqlSyntaxError("COPY ... FROM STDIN came without rows", hint=hint)
        self._statement, self._database = statement, binder.database.name
        self._table = find_written(statement.table, binder, "copy to")
        target = WriteTarget(self._table, self._database)
        positions = _sent_positions(target, statement.columns, stream.columns)
        self._bind(target, positions, binder)
        columns = [self._table.columns[position] for position in positions]
        self._columns = [ResultColumn(each.name, each.type) for each in columns]
        shown = [msgspec.structs.replace(each, type=each.type.shown) for each in columns]
        self._converter = BatchConverter([type_ for _, type_ in stream.columns], shown, is_exact=True)
        if statement.values and shown != columns:
            raise FeatureNotSupportedError("COPY with ON_ERROR or DEFAULT does not support columns of regclass and the like")
        self._lenient = statement.values and LenientConverter(statement.values, self._converter, target, positions, binder)

    @abstractmethod
    def _bind(self, target: WriteTarget, positions: Sequence[int], binder: StatementBinder) -> None:
        """Bind the write of the columns at some positions, and check the user's rights."""

    @abstractmethod
    async def _write(self, batches: Batches, execution: Execution) -> int:
        """Write all rows, and return their number."""

    async def run(self, execution: Execution) -> Result:
        """Read and write all rows."""
        stream, statement = _unread_stream(execution, self._table), self._statement
        what = f"{'upsert' if statement.is_upsert else 'COPY'} into {self._table.name} of database {self._database}"
        job = execution.services.steering.begin_import(what) if statement.part_of is None else PartJob()

        async def copy() -> Result:
            await execution.check_and_release_catalog()
            with execution.services.cluster.counters.showing(Progress(Command.COPY_FROM, self._database, self._table.table_id)) as progress:
                count = await self._write(self._received(stream, job, progress, execution), execution)
            await job.begin_commit()
            return Result(f"COPY {count}", row_count=count)

        return await run_job(execution, job, copy)

    async def _received(self, stream: InputStream, job: ImportJob, progress: Progress, execution: Execution) -> Batches:
        row, skipped, lenient = self._statement.after + 1, 0, self._lenient
        async with AsyncExitStack() as exits:
            batches = await exits.enter_async_context(aclosing(stream.batches()))  # type: ignore[type-var]
            async for batch in batches:
                now = execution.session.now
                try:
                    kept = await (lenient.convert(batch, row, skipped, execution) if lenient else self._converter.convert(batch, row, now))
                except NanError as error:
                    error.table_id = self._table.table_id
                    if row == 1 and error.column is not None:
                        # Nothing is written yet, so the statement can run again.
                        exits.pop_all()
                        resumed = ResumedStream(stream.columns, batch, batches)
                        execution.session.inputs = msgspec.structs.replace(execution.session.inputs, stream=resumed)
                    raise
                yield _with_oids(kept, self._columns, execution)
                row, skipped = row + batch.num_rows, skipped + batch.num_rows - kept.num_rows
                progress.rows += kept.num_rows
                job.note(kept.num_rows)
        if lenient:
            lenient.finish(skipped, execution)


class CopyPlan(_CopyFrom):
    """Inserts the rows, or stages them as a part of an import."""

    def _bind(self, target: WriteTarget, positions: Sequence[int], binder: StatementBinder) -> None:
        check_write(binder, target, Right.INSERT, positions)
        for position, column in enumerate(target.table.columns):
            if position not in positions:
                check_default(binder, with_domain_default(column, binder.catalog))
        self._load = Load(target, binder, positions)
        if self._statement.where is not None:
            condition = bind_copy_filter(self._statement.where, target, binder)
            columns = [ResultColumn(each.duckdb_name, each.type) for each in target.relation.columns]
            self._load.condition = ColumnValues([condition.bound], columns, [condition.compiled])

    async def _write(self, batches: Batches, execution: Execution) -> int:
        loading, job_id, after = Loading(self._load, execution), self._statement.part_of, self._statement.after
        if job_id is None:
            return await loading.write(batches)
        whole = await begin_part(execution.txn, self._table, job_id, after)
        count = await loading.stage(batches, job_id, after)
        await end_part(execution.txn, whole, count, is_unchecked=not loading.can_check_early)
        return count


class UpsertPlan(_CopyFrom):
    """Inserts the rows, or updates those with their primary keys."""

    def _bind(self, target: WriteTarget, positions: Sequence[int], binder: StatementBinder) -> None:
        self._plan = WritePlan(binder.bind_writing(upsert_statement(self._statement.table, target, positions)))

    async def _write(self, batches: Batches, execution: Execution) -> int:
        with execution.services.duckdb.spool().part(arrow_schema(self._columns)) as part:
            async with aclosing(batches):
                async for batch in batches:
                    await part.add(batch)
            rows = await part.finish()
        await execution.txn.advance()
        try:
            return await self._plan.insert(rows, execution)
        except RepeatedKeyError as error:
            if error.context is not None:
                raise  # by the statement of a trigger
            message = f'cannot upsert into "{self._table.name}": several rows of the data have the primary key {error.key}'
            raise CardinalityViolationError(message, hint="Keep one row for each key.") from None


def _with_oids(batch: pa.RecordBatch, columns: Sequence[ResultColumn], execution: Execution) -> pa.RecordBatch:
    """Look up the objects that columns such as those of REGCLASS name.  Raises SqlErrors for unknown names."""
    if all(each.type == each.type.shown for each in columns):
        return batch
    arrays, read = batch.columns, cache(execution.services.pg_catalog(execution).object_id)
    for at, column in enumerate(columns):
        if (convert := object_conversion(column.type, read)) is not None:
            names = array_to_datums(layout_column(0, column.type.shown), arrays[at])
            arrays[at] = datums_to_arrow(layout_column(0, column.type), [None if each is None else convert(each) for each in names])
    return pa.RecordBatch.from_arrays(arrays, schema=arrow_schema(columns))


def _unread_stream(execution: Execution, table: TableDescriptor) -> InputStream:
    """Return the stream of a COPY that is about to run.  Raises SerializationError if an earlier attempt has read it."""
    stream = execution.session.inputs.stream
    assert stream is not None, "planned with it"
    if stream.is_begun:
        raise SerializationError(
            f'could not serialize access: rows of "{table.name}", or the table, were changed by another transaction',
            detail="The rows that came with the statement have been read.",
            hint="Give them again.",
        )
    return stream


def copied_columns(statement: CopyStatement, binder: StatementBinder) -> tuple[ResultColumn, ...]:
    """Return the columns whose values a COPY reads, in order.  Raises SqlErrors about the statement."""
    target = WriteTarget(find_written(statement.table, binder, "copy to"), binder.database.name)
    if statement.where is not None:
        bind_copy_filter(statement.where, target, binder)
    columns = target.table.columns
    return tuple([ResultColumn(columns[at].name, columns[at].type.shown) for at in _named_positions(target, statement.columns)])


def _named_positions(target: WriteTarget, names: Sequence[str]) -> list[int]:
    """Return the position in the table of each column to copy.  Raises UndefinedColumnError, InvalidColumnReferenceError."""
    nodes = list(map(column_value, names))
    columns = target.table.columns
    positions = target.positions(nodes) if names else [at for at in target.visible_positions() if columns[at].generated is None]
    for position in positions:
        if columns[position].generated is not None:
            message = f'column "{columns[position].name}" is a generated column'
            raise InvalidColumnReferenceError(message, detail="Generated columns cannot be used in COPY.")
    return positions


def _sent_positions(target: WriteTarget, names: Sequence[str], given: Columns) -> list[int]:
    """Return the position in the table of each column that is sent.  Raises UndefinedColumnError, DuplicateColumnError, SqlSyntaxError."""
    positions = _named_positions(target, names)
    if len(positions) != len(given):
        what = "named" if names else f'that table "{target.table.name}" has'
        raise SqlSyntaxError(
            f"got {counted(len(given), 'column')} for the {len(positions)} {what}", hint="Name those that come: COPY t (a, b) ..."
        )
    if len(set(positions)) < len(positions):
        raise DuplicateColumnError("a column is named twice")
    return positions
