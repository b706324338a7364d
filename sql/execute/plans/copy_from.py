"""COPY t FROM STDIN: completes and checks the rows that come with the statement, and writes them.

    batches ─▶ `whole_rows` ─▶ `ingest`

Invariants:
- The rows are read once.  A conflict after that gives 40001, and the client must send them again.
- The catalogue is held only until the read timestamp is known, so a long COPY delays no schema change.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing

import pyarrow as pa

from dsdb.sql.bind.definitions.type_changes import column_value
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import Target, check_default, check_write, find_written
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.stored.domain_defaults import with_domain_default
from dsdb.sql.errors import (
    DuplicateColumnError,
    InvalidColumnReferenceError,
    SerializationError,
    SqlSyntaxError,
)
from dsdb.sql.execute.connection.client_inputs import InputStream
from dsdb.sql.execute.connection.result import Result
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.plans.import_parts import PartJob, begin_part, end_part, run_job
from dsdb.sql.execute.plans.triggered_rows import CopyTarget
from dsdb.sql.execute.writes.ingest import open_ingest
from dsdb.sql.execute.writes.whole_rows import WholeRows
from dsdb.sql.parse.copy_statement import CopyStatement
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.rows.client_tables import Columns
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.rows.staged_import import NUMBER, staged_table
from dsdb.sql.table.writer import TableWriter
from dsdb.sql.text.plurals import counted


class CopyPlan:
    """A planned COPY … FROM STDIN."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: CopyStatement, binder: StatementBinder, stream: InputStream | None) -> None:
        stream = sent_stream(stream)
        table = find_written(statement.table, binder, "copy to")
        self._target = Target(table, binder.database.name)
        self._database = binder.database.name
        positions = sent_positions(self._target, statement.columns, stream.columns)
        check_write(binder, self._target, Right.INSERT, positions)
        for position, column in enumerate(table.columns):
            if position not in positions:
                check_default(binder, with_domain_default(column, binder.catalog))
        types = [given for _, given in stream.columns]
        self._into = CopyTarget(self._target, binder)
        self._whole = WholeRows(self._target, positions, types, binder, binder.sequence, is_exact=True, allows=self._into.allows)
        self._part_of, self._after = statement.part_of, statement.after

    def explain(self) -> list[str]:
        """Return the lines for EXPLAIN."""
        return [f"Copy into {self._target.table.name}: a key that is there is an error"]

    async def run(self, execution: Execution) -> Result:
        """Read and write all rows."""
        stream = unread_stream(execution, self._target.table)
        if self._part_of is None:
            job = execution.services.steering.begin_import(f"COPY into {self._target.table.name} of database {self._database}")
        else:
            job = PartJob()
        return await run_job(execution, job, lambda: self._copy(stream, execution, job))

    async def _copy(self, stream: InputStream, execution: Execution, job: ImportJob) -> Result:
        await execution.check_and_release_catalog()
        opened, whole_import = self._into.open(execution), None
        if self._part_of is not None:
            whole_import = await begin_part(execution.txn, self._target.table, self._part_of, self._after)
            opened = open_ingest(TableWriter(staged_table(self._target.table, self._part_of)), execution)
        row, complete = self._after + 1, self._whole.proposed if self._into.checks_rows else self._whole.of
        batches: AsyncIterator[pa.RecordBatch] = stream.batches()
        async with aclosing(batches), opened as ingest:  # type: ignore[type-var]
            async for batch in batches:
                whole = await complete(batch, row, execution)
                if whole_import is not None:
                    whole = whole.append_column(NUMBER, pa.array(range(row, row + whole.num_rows), pa.int64()))
                await ingest.write(whole)
                row += batch.num_rows
                job.note(batch.num_rows)
            count = await ingest.finish()
        if whole_import is None:
            execution.note_changed(self._target.table, count)
        else:
            await end_part(execution.txn, whole_import, count, is_unchecked=self._into.checks_rows)
        await job.begin_commit()
        return Result(f"COPY {count}", row_count=count)


def sent_stream(stream: InputStream | None) -> InputStream:
    """Return the stream of a COPY that is being planned.  Raises SqlSyntaxError if it has none."""
    if stream is None:
        hint = "Use cursor.copy, cursor.adbc_ingest, dsdb sql or dsdb import, which send them."
        raise SqlSyntaxError("COPY ... FROM STDIN came without rows", hint=hint)
    return stream


def unread_stream(execution: Execution, table: TableDescriptor) -> InputStream:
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
    target = Target(find_written(statement.table, binder, "copy to"), binder.database.name)
    columns = target.table.columns
    return tuple([ResultColumn(columns[at].name, columns[at].type) for at in _named_positions(target, statement.columns)])


def _named_positions(target: Target, names: Sequence[str]) -> list[int]:
    """Return the position in the table of each column to copy.  Raises UndefinedColumnError, InvalidColumnReferenceError."""
    nodes = list(map(column_value, names))
    columns = target.table.columns
    positions = target.positions(nodes) if names else [at for at in target.visible_positions() if columns[at].generated is None]
    for position in positions:
        if columns[position].generated is not None:
            message = f'column "{columns[position].name}" is a generated column'
            raise InvalidColumnReferenceError(message, detail="Generated columns cannot be used in COPY.")
    return positions


def sent_positions(target: Target, names: Sequence[str], given: Columns) -> list[int]:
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
