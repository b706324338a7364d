"""COPY t FROM STDIN (UPSERT): inserts the rows that come with the statement, or updates those with their primary keys.

    batches ─▶ cast without loss ─▶ spool ─▶ source of an INSERT … ON CONFLICT (`bind.writes.loaded_upsert`)

Invariants:
- The rows are read once, as by COPY.  Those beyond the memory limit wait in a file.
- The table is first read when all rows have come, so a slow client causes no conflicts.
"""

from contextlib import aclosing

import pyarrow as pa
import trio

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.loaded_upsert import upsert_statement
from dsdb.sql.bind.writes.target_table import Target, find_written
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.connection.client_inputs import InputStream
from dsdb.sql.execute.connection.result import Result
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.plans.copy_from import sent_positions, sent_stream, unread_stream
from dsdb.sql.execute.plans.import_parts import run_job
from dsdb.sql.execute.plans.write_plan import WritePlan
from dsdb.sql.execute.writes.on_conflict import RepeatedKeyError
from dsdb.sql.execute.writes.whole_rows import ColumnConverter
from dsdb.sql.parse.copy_statement import CopyStatement
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema


class UpsertPlan:
    """A planned COPY … FROM STDIN (UPSERT)."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: CopyStatement, binder: StatementBinder, stream: InputStream | None) -> None:
        given = sent_stream(stream).columns
        self._table = find_written(statement.table, binder, "copy to")
        self._database = binder.database.name
        target = Target(self._table, self._database)
        positions = sent_positions(target, statement.columns, given)
        self._write = WritePlan(binder.bind_writing(upsert_statement(statement.table, target, positions)))
        columns = [self._table.columns[position] for position in positions]
        self._converters = [ColumnConverter(type_, column, is_exact=True) for (_, type_), column in zip(given, columns)]
        self._schema = arrow_schema([ResultColumn(column.name, column.type) for column in columns])

    def explain(self) -> list[str]:
        """Return the lines for EXPLAIN."""
        return [f"Copy into {self._table.name}: a row whose primary key is there is updated"]

    async def run(self, execution: Execution) -> Result:
        """Read and write all rows."""
        stream = unread_stream(execution, self._table)
        job = execution.services.steering.begin_import(f"upsert into {self._table.name} of database {self._database}")
        return await run_job(execution, job, lambda: self._upsert(stream, execution, job))

    async def _upsert(self, stream: InputStream, execution: Execution, job: ImportJob) -> Result:
        await execution.check_and_release_catalog()
        rows = await self._received(stream, execution, job)
        await execution.txn.advance()
        try:
            count = await self._write.insert(rows, execution)
        except RepeatedKeyError as error:
            if error.context is not None:
                raise  # by the statement of a trigger
            message = f'cannot upsert into "{self._table.name}": several rows of the data have the primary key {error.key}'
            raise CardinalityViolationError(message, hint="Keep one row for each key.") from None
        await job.begin_commit()
        return Result(f"COPY {count}", row_count=count)

    async def _received(self, stream: InputStream, execution: Execution, job: ImportJob) -> pa.Table:
        """Return all rows, with the types of the table's columns."""
        row = 1
        with execution.services.engine.spool().part(self._schema) as part:
            async with aclosing(stream.batches()) as batches:  # type: ignore[type-var]
                async for batch in batches:
                    arrays = []
                    for converter, array in zip(self._converters, batch.columns):
                        arrays.append(converter.convert(array, row))
                        await trio.lowlevel.checkpoint()
                    await part.add(pa.RecordBatch.from_arrays(arrays, schema=self._schema))
                    row += batch.num_rows
                    job.note(batch.num_rows)
            return part.table()
