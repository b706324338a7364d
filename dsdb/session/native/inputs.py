"""Reads the tables that a client sends with a statement, and checks them.

    TableBatch ─▶ waiting messages ─▶ read, validated ─▶ whole tables in a spool, before the statement runs
        ▲                          └▶ a stream that COPY reads, batch by batch
        └── TableCredit: the client may send as many bytes again

Invariants:
- At most `input_window_bytes` of messages wait.  At most `given_bytes_max` of whole tables are in memory, and the rest in files.
- Clients are not trusted: every batch is fully validated and has the Arrow types of its columns.
- Rows are read once, in the order in which they arrived.  A table ends with a TableEnd, which contains the number of rows sent, or with an
  error.
"""

import tempfile
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing
from functools import partial
from pathlib import Path

import pyarrow as pa
import trio

from dsdb.protocol.messages import INPUT_BYTES, TableBatch, TableEnd, TableInput
from dsdb.scheduler import turn
from dsdb.session.limits import SessionLimits
from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.errors import FeatureNotSupportedError, ProgramLimitError, ProtocolViolationError, QueryCanceledError
from dsdb.sql.resources.memory_budget import ACCOUNT, BufferSize
from dsdb.sql.rows.arrow_input import checked
from dsdb.sql.rows.client_tables import Columns, GivenTable
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.session.state.client_inputs import StatementInputs, inputs_of
from dsdb.sql.types.sql_type import NUMERIC, SqlType, TypeName
from dsdb.storage.batch_sizes import BATCH_BYTES
from dsdb.storage.errors import ValueRangeError
from dsdb.timeline import Purpose, spending

PREFIX_BYTES, PREFIX_GROWTH = 2 << 20, 8
"""The first part of a table on which a query with a LIMIT is tried, and the factor to the next."""
ARRAY_BYTES = 512
"""Memory for each column of each batch, also if its values are in a file."""
COLUMN_BYTES, JOINED_BYTES_MAX = 64 << 10, 32 << 20
"""So batches are joined until each column has this much on average, or all have this much together."""


class InputReader:
    """Reads the tables of the running statement.  It is the `InputStream` of COPY, whose table is the last.

    allow: lets the client send this many more bytes.
    """

    def __init__(self, tables: Sequence[TableInput], limits: SessionLimits, allow: Callable[[int], Awaitable[None]]) -> None:
        self._tables = tables
        self._limits = limits
        self._allow = allow
        self._waiting: deque[TableBatch | TableEnd] = deque()
        self._arrived = trio.Event()
        # Bytes that were read but not yet returned to the client as credit.  The client starts with less credit than the window.
        self._taken_bytes = limits.input_window_bytes - INPUT_BYTES
        self._spool = Spool(ACCOUNT.get().budget.directory or Path(tempfile.gettempdir()), limits.given_bytes_max)
        self.columns: Columns = ()
        self.is_begun = False

    def put(self, message: TableBatch | TableEnd) -> None:
        """Add a message that has arrived."""
        self._waiting.append(message)
        self._arrived.set()

    async def inputs(self, is_enough: Callable[[StatementInputs], Awaitable[bool]]) -> StatementInputs:
        """Read the whole tables, and start the stream for COPY if there is one.  Raises SqlError.

        is_enough: is shown growing parts of the last table while all rows are in memory, and may do without the rest.
        """
        tables: list[GivenTable] = []
        for place, table in enumerate(self._tables):
            columns = _columns_of(table)
            if not table.number and not table.name:
                if place != len(self._tables) - 1:
                    raise ProtocolViolationError("the input of COPY must follow all other tables")
                self.columns = columns
                return inputs_of(tuple(tables), self)
            if any(sql_type == NUMERIC for _, sql_type in columns):
                raise FeatureNotSupportedError("a given table has a column of numeric without precision", hint="Give it one.")
            tables.append(await self._table(columns, tables, is_enough))
        return inputs_of(tuple(tables), None)

    async def _table(
        self, columns: Columns, earlier: Sequence[GivenTable], is_enough: Callable[[StatementInputs], Awaitable[bool]]
    ) -> GivenTable:
        """Read the next table into the spool."""
        spool, (table, *later) = self._spool, self._tables[len(earlier) :]
        given = partial(GivenTable, number=table.number, name=table.name, columns=columns, shapes=table.shapes, virtual=table.virtual)
        shown_from = spool.memory_bytes + PREFIX_BYTES
        with spool.part(_schema_of(columns)) as part:
            async with aclosing(self._batches(len(earlier), columns)) as sent, aclosing(_joined(sent, len(columns))) as batches:
                async for batch in batches:
                    await part.add(batch)
                    if spool.memory_bytes >= shown_from and not (later or spool.file_bytes):
                        shown_from = PREFIX_GROWTH * spool.memory_bytes
                        prefix = given(table=part.table())
                        if await is_enough(inputs_of((*earlier, prefix), None)):
                            return prefix
                        del prefix  # its rows may yet move to a file
            return given(table=await part.finish())

    def batches(self) -> AsyncIterator[pa.RecordBatch]:
        """Return the rows of COPY.  Call it once."""
        assert not self.is_begun, "a stream is read once"
        self.is_begun = True
        return self._batches(len(self._tables) - 1, self.columns)

    async def _batches(self, place: int, columns: Columns) -> AsyncGenerator[pa.RecordBatch]:
        """Yield the batches of a table.  Raises SqlError."""
        schema = _schema_of(columns)
        rows = 0
        while True:
            while not self._waiting:
                self._arrived = trio.Event()
                with spending(Purpose.CLIENT_READ):
                    await self._arrived.wait()
            message = self._waiting.popleft()
            assert message.table == place, "tables come in order"
            if isinstance(message, TableEnd):
                if message.failure:
                    raise QueryCanceledError(f"the client could not send the rest of its rows: {message.failure}")
                if message.rows != rows:
                    raise ProtocolViolationError(f"{rows} rows of a given table arrived, but {message.rows} were sent")
                return
            batch = await _read(message, columns, schema, self._limits)
            rows += batch.num_rows
            yield batch
            await self._return_credit(len(message.arrow))

    async def _return_credit(self, size: int) -> None:
        self._taken_bytes += size
        is_at_end = bool(self._waiting) and isinstance(self._waiting[-1], TableEnd) and self._waiting[-1].table == len(self._tables) - 1
        if self._taken_bytes >= self._limits.input_window_bytes // 4 and not is_at_end:
            taken, self._taken_bytes = self._taken_bytes, 0
            await self._allow(taken)


async def _joined(batches: AsyncIterator[pa.RecordBatch], width: int) -> AsyncGenerator[pa.RecordBatch]:
    """Join batches that are small for their number of columns."""
    size = BufferSize(min(width * COLUMN_BYTES, JOINED_BYTES_MAX), times=2)
    waiting: list[pa.RecordBatch] = []
    while (batch := await anext(batches, None)) is not None or waiting:
        if batch is not None:
            waiting.append(batch)
        if batch is None or size.add(batch.get_total_buffer_size() + width * ARRAY_BYTES):
            if len(waiting) == 1:
                joined = waiting[0]
            elif size.size <= BATCH_BYTES:
                joined = pa.concat_batches(waiting)
            else:
                joined = await trio.to_thread.run_sync(pa.concat_batches, waiting)
            waiting = []
            size.close()
            yield joined


def _columns_of(table: TableInput) -> Columns:
    if not table.columns:
        raise ProtocolViolationError("a given table has no columns")
    if any("\0" in column.name for column in table.columns):
        raise ProtocolViolationError("a column of a given table has a NUL character in its name")
    return tuple([(column.name, column.type) for column in table.columns])


def _schema_of(columns: Columns) -> pa.Schema:
    try:
        return arrow_schema([ResultColumn(name, sql_type) for name, sql_type in columns])
    except (ValueRangeError, pa.ArrowException, ValueError) as error:
        raise ProtocolViolationError(f"a given table has a column of no type: {error}") from None


def _without_times(array: pa.Array, sql_type: SqlType) -> pa.Array:
    """Return times, or lists of them, as integers, because Arrow rejects the time 24:00, which dsdb allows."""
    if (sql_type.element or sql_type).name is not TypeName.TIME:
        return array
    return array.view(pa.int64() if sql_type.element is None else pa.list_(pa.int64()))


async def _read(message: TableBatch, columns: Columns, schema: pa.Schema, limits: SessionLimits) -> pa.RecordBatch:
    """Decode and check a batch.  Other tasks run between two columns."""
    try:
        batch = pa.ipc.read_record_batch(pa.py_buffer(message.arrow), schema)
        for (_, sql_type), array in zip(columns, batch.columns):
            # Validate in full, because offsets and texts could point anywhere.
            _without_times(array, sql_type).validate(full=True)
            checked(array, sql_type)
            await turn()
    except (pa.ArrowException, OSError, ValueError, OverflowError) as error:
        raise ProtocolViolationError(f"rows of a given table cannot be read: {str(error).splitlines()[0][:200]}") from None
    if batch.nbytes > limits.given_bytes_max:
        raise ProgramLimitError(f"a batch of {batch.nbytes} bytes: at most {limits.given_bytes_max} are taken at once")
    return batch
