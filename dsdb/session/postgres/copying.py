"""COPY … FROM STDIN and TO STDOUT over PostgreSQL's protocol.

FROM   CopyInResponse ▸ CopyData* CopyDone ─▶ rows ─▶ the COPY that a node runs, which converts text to the columns' types
TO     CopyOutResponse ▸ the rows of a query ─▶ CopyData* CopyDone
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing
from functools import partial
from typing import Protocol

import msgspec
import pyarrow as pa

from dsdb.protocol.postgres.binary_rows import HEADER, TRAILER, BinaryRowReader
from dsdb.protocol.postgres.copy_rows import RowReader, RowWriter, copy_messages
from dsdb.protocol.postgres.data_rows import Messages
from dsdb.protocol.postgres.frames import HEAD_BYTES
from dsdb.protocol.postgres.messages import COPY_DONE, ClientMessage, CopyData, CopyFail, copy_data, copy_response, copy_row
from dsdb.session.postgres.portals import OpenRows, slices_of
from dsdb.session.session import Session
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.errors import FeatureNotSupportedError, QueryCanceledError, SqlSyntaxError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.transfer.copy_command import CopyCommand
from dsdb.sql.parse.transfer.copy_format import CopyFormat
from dsdb.sql.ports.counters import Command, Progress
from dsdb.sql.resources.worker_thread import encode_in_thread, run_in_thread
from dsdb.sql.rows.client_tables import Columns
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.state.client_inputs import inputs_of
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import UNKNOWN

SMALL_BYTES = 64 << 10
"""Rows up to this size are parsed without a thread."""
SMALL_ROWS = 64
"""So few rows are encoded without a thread, unless they are large."""


class Connection(Protocol):
    """The methods of a connection that COPY, streams and calls of functions use."""

    session: Session

    async def run_statement(self, statement: ParsedStatement, parameters: tuple[Parameter, ...], is_last: bool) -> Result:
        """Run a statement."""

    async def commit_implicit(self, running_id: int) -> None:
        """Commit the implicit transaction."""

    def queue(self, data: bytes) -> None:
        """Queue encoded messages."""

    def queue_rows(self, data: bytes) -> None:
        """Queue encoded rows.  Raises OutOfMemoryError."""

    async def send(self) -> None:
        """Send the queued messages."""

    async def begin_rows(self) -> None:
        """Expect the rows of COPY."""

    async def next_of_copy(self) -> ClientMessage:
        """Return the next message with rows, or their end."""


async def run_copy(connection: Connection, command: CopyCommand, *, is_last: bool) -> str:
    """Run a COPY, and return its tag.  is_last: no other statement of the same transaction follows.  Raises SqlError."""
    session = connection.session
    if (encoding := session.state.settings.encoding) is not None and not command.format.names_encoding:
        if command.format.is_binary and command.is_from:
            raise FeatureNotSupportedError("the texts of a binary COPY are UTF-8", hint="Set client_encoding to UTF8.")
        command = msgspec.structs.replace(command, format=msgspec.structs.replace(command.format, encoding=encoding.codec))
    if command.is_from:
        return await _copy_from(connection, command, is_last)
    with session.counters.showing(Progress(Command.COPY_TO, session.state.database)) as progress:
        return await _copy_to(connection, command, is_last, progress)


async def _copy_from(connection: Connection, command: CopyCommand, is_last: bool) -> str:
    session = connection.session
    (statement,) = await session.executor.prepare_in_thread(command.statement)
    columns = (await session.executor.describe(session.state, statement, ())).columns or ()
    stream = ClientRows(connection, command.format, columns)
    connection.queue(copy_response(is_from_client=True, columns=len(columns), is_binary=command.format.is_binary))
    await connection.begin_rows()
    session.state.inputs = inputs_of((), stream)
    return (await connection.run_statement(statement, (), is_last=is_last)).tag


async def _copy_to(connection: Connection, command: CopyCommand, is_last: bool, progress: Progress) -> str:
    session = connection.session
    query = await _query_of(session, command)
    is_binary = command.format.is_binary
    result = await connection.run_statement(query, (), is_last=is_last)
    async with aclosing(OpenRows(result, session.state.settings, (is_binary,), is_utf8=not is_binary)) as rows:
        if not result.has_rows:
            raise SqlSyntaxError("COPY ... TO takes a query that gives rows")
        if not command.query and rows.columns and rows.columns[0].relation:
            progress.table_id = descriptor_id(rows.columns[0].relation)
        writer = RowWriter(command.format, [column.name for column in rows.columns])
        connection.queue(copy_response(is_from_client=False, columns=len(rows.columns), is_binary=is_binary))
        if command.format.has_header:
            connection.queue(copy_data(writer.header()))
        async with aclosing(_encoded_parts(session, command.format, result, rows, writer)) as parts:
            async for count, data in parts:
                connection.queue_rows(_with_header(data) if is_binary and not progress.rows else data)
                progress.rows += count
                await connection.send()
    if is_binary:
        connection.queue(copy_data(TRAILER if progress.rows else HEADER + TRAILER))
    connection.queue(COPY_DONE)
    return f"COPY {progress.rows}"


async def _query_of(session: Session, command: CopyCommand) -> ParsedStatement:
    """Return the query whose rows COPY TO sends.  For a whole table, it leaves generated columns out."""
    is_only = not command.query and await session.executor.may_have_children(session.state, command.name)
    table, names = "ONLY " * is_only + command.table, ", ".join(map(quoted_name, command.columns))
    if command.query:
        found = await session.executor.prepare_for(session.state, command.query)
    else:
        found = await session.executor.prepare_in_thread(f"SELECT {names or '*'} FROM {table}")
    if len(found) != 1:
        raise SqlSyntaxError("COPY ... TO takes one query")
    if not command.query and not command.columns:
        columns = (await session.executor.describe(session.state, found[0], ())).columns or ()
        if any(column.is_generated for column in columns):
            names = ", ".join([quoted_name(column.name) for column in columns if not column.is_generated])
            found = await session.executor.prepare_in_thread(f"SELECT {names} FROM {table}")
    return found[0]


def _encoded_parts(
    session: Session, copy_format: CopyFormat, result: Result, rows: OpenRows, writer: RowWriter
) -> AsyncGenerator[Messages]:
    """Encode the rows of COPY TO: by columns if they come as record batches and stay in UTF-8, and otherwise one by one."""
    is_binary = copy_format.is_binary
    is_utf8 = session.state.settings.encoding is None if is_binary else copy_format.encoding == "utf-8"
    if result.batches is not None and rows.columns and is_utf8:
        types, formats = [column.type for column in rows.columns], session.state.settings.formats
        return _of_batches(result.batches, partial(copy_messages, types=types, formats=formats, writer=None if is_binary else writer))
    return _of_rows(rows, copy_row if is_binary else partial(_text_row, writer), session.limits.output_bytes)


async def _of_batches(
    batches: AsyncIterator[pa.RecordBatch], encode: Callable[[pa.RecordBatch], list[Messages]]
) -> AsyncGenerator[Messages]:
    async for batch in batches:
        for part in slices_of(batch):
            is_small = part.num_rows <= SMALL_ROWS and part.nbytes < SMALL_BYTES
            for messages in encode(part) if is_small else await encode_in_thread(encode, part):
                yield messages


async def _of_rows(rows: OpenRows, encode: Callable[[Sequence[bytes | None]], bytes], rows_max: int) -> AsyncGenerator[Messages]:
    while part := await rows.next_part(rows_max):
        yield Messages(len(part), b"".join([encode(rows.values(row)) for row in part]))


def _with_header(messages: bytes) -> bytes:
    """Put the header of a binary COPY into the message of the first row, where clients expect it."""
    end = 1 + int.from_bytes(messages[1:HEAD_BYTES], "big")
    return copy_data(HEADER + messages[HEAD_BYTES:end]) + messages[end:]


def _text_row(writer: RowWriter, values: Sequence[bytes | None]) -> bytes:
    return copy_data(writer.line([None if value is None else value.decode() for value in values]))


class ClientRows:
    """The rows that a client sends for COPY (`dsdb.sql.session.state.client_inputs.InputStream`)."""

    def __init__(self, connection: Connection, form: CopyFormat, columns: Sequence[ResultColumn]) -> None:
        names = [column.name for column in columns]
        self._reader: RowReader | BinaryRowReader
        if form.is_binary:
            self._reader = BinaryRowReader(columns)
            types = self._reader.types
        else:
            self._reader, types = RowReader(form, names), [UNKNOWN] * len(names)
        self.columns: Columns = tuple(zip(names, types))
        self.is_begun = False
        self._connection = connection

    async def batches(self) -> AsyncIterator[pa.RecordBatch]:
        """Yield the rows.  Raises SqlError."""
        self.is_begun = True
        while isinstance(message := await self._connection.next_of_copy(), CopyData):
            if self._reader.add(message.data):
                batch = await run_in_thread(self._reader.next_part)
                if batch is not None:
                    yield batch
        if isinstance(message, CopyFail):
            raise QueryCanceledError(f"COPY from stdin failed: {message.reason}")
        is_small = self._reader.size < SMALL_BYTES
        batch = self._reader.finish() if is_small else await run_in_thread(self._reader.finish)
        if batch is not None:
            yield batch
