"""Reads the tables that a client sends with a statement, and checks them.

    TableBatch ─▶ waiting messages ─▶ read, validated ─▶ whole tables, before the statement is planned
        ▲                          └▶ a stream that COPY reads, batch by batch
        └── TableCredit: the client may send as many bytes again

Invariants:
- At most `input_window_bytes` of messages wait.  At most `given_bytes_max` of whole tables are kept.
- Clients are not trusted: every batch is fully validated and has the Arrow types of its columns.
- Rows are read once, in the order in which they arrived.  A table ends with a TableEnd, which contains the number of rows sent, or with an
  error.
"""

from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing

import pyarrow as pa
import trio

from dsdb.protocol.messages import INPUT_BYTES, TableBatch, TableEnd, TableInput
from dsdb.scheduler import turn
from dsdb.session.limits import SessionLimits
from dsdb.sql.errors import FeatureNotSupportedError, ProgramLimitError, ProtocolViolationError, QueryCanceledError
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.rows.arrow_input import checked
from dsdb.sql.rows.client_tables import Columns, GivenTable
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.session.state.client_inputs import StatementInputs, inputs_of
from dsdb.sql.types.sql_type import NUMERIC, SqlType, TypeName
from dsdb.storage.errors import ValueRangeError
from dsdb.timeline import Purpose, spending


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
        self._holding = Holding()
        self.columns: Columns = ()
        self.is_begun = False

    def put(self, message: TableBatch | TableEnd) -> None:
        """Add a message that has arrived."""
        self._waiting.append(message)
        self._arrived.set()

    async def inputs(self) -> StatementInputs:
        """Read the whole tables, and start the stream for COPY if there is one.  Raises SqlError."""
        tables: list[GivenTable] = []
        kept_bytes = 0
        for place, table in enumerate(self._tables):
            columns = _columns_of(table)
            if not table.number and not table.name:
                if place != len(self._tables) - 1:
                    raise ProtocolViolationError("the input of COPY must follow all other tables")
                self.columns = columns
                return inputs_of(tuple(tables), self)
            if any(sql_type == NUMERIC for _, sql_type in columns):
                raise FeatureNotSupportedError("a given table has a column of numeric without precision", hint="Give it one.")
            schema = _schema_of(columns)
            batches: list[pa.RecordBatch] = []
            async with aclosing(self._batches(place, columns)) as given:  # type: ignore[type-var]  # an async generator, always
                async for batch in given:
                    kept_bytes += batch.nbytes
                    if kept_bytes > self._limits.given_bytes_max:
                        raise ProgramLimitError(
                            f"the tables given with the statement have more than {self._limits.given_bytes_max >> 20} MiB",
                            hint="Put them into a table first (cursor.adbc_ingest, COPY), which has no such limit.",
                        )
                    self._holding.cover_or_fail(kept_bytes, "the tables given with the statement need")
                    batches.append(batch)
            whole = pa.Table.from_batches(batches, schema)
            tables.append(GivenTable(number=table.number, name=table.name, columns=columns, table=whole))
        return inputs_of(tuple(tables), None)

    def batches(self) -> AsyncIterator[pa.RecordBatch]:
        """Return the rows of COPY.  Call it once."""
        assert not self.is_begun, "a stream is read once"
        self.is_begun = True
        return self._batches(len(self._tables) - 1, self.columns)

    async def _batches(self, place: int, columns: Columns) -> AsyncIterator[pa.RecordBatch]:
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
