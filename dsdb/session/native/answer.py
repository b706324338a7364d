"""Encodes results and errors as protocol messages.

few rows       Rows                      one frame
many rows      Schema, Batch …           split into messages of about `batch_bytes`
SqlError       ErrorMessage
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.protocol.messages import RELEASED_LAST_TYPE, Column, ErrorMessage, Rows, Schema, encode_columns, encode_message
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.functions.casts import cast_function
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batch_of_rows, rows_of_batch
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import TEXT, TypeName, array_of, plain_type
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.batch_sizes import cut

with deferrable_imports():
    from dsdb.storage.encoding.array_lists import headers_in

LAST_TYPE = int(max(TypeName))
_NO_COLUMNS = encode_columns(())
_COLUMNS_CACHED_MAX = 1_024
# Keyed by identity, because cached plans return the same tuple each time, and hashing one costs more than encoding it.  The entry keeps the
# tuple alive, so that no other tuple gets its id.
_columns_cache: dict[int, tuple[tuple[ResultColumn, ...], msgspec.Raw]] = {}


def _encode_columns(columns: tuple[ResultColumn, ...]) -> msgspec.Raw:
    if not columns:
        return _NO_COLUMNS
    cached = _columns_cache.get(id(columns))
    if cached is not None and cached[0] is columns:
        return cached[1]
    if len(_columns_cache) >= _COLUMNS_CACHED_MAX:
        _columns_cache.clear()
    raw = encode_columns([Column(column.name, plain_type(column.type.base), column.exposed, column.arrow_decimal) for column in columns])
    _columns_cache[id(columns)] = (columns, raw)
    return raw


def with_known_types(result: Result, last_type: int) -> Result:
    """Return a result with text in the place of the types that an older driver lacks.  last_type: as in `Hello`."""
    if last_type <= RELEASED_LAST_TYPE and any(each.type.is_array for each in result.columns):
        result = _with_flat_arrays(result)
    targets = {
        at: array_of(TEXT) if each.type.is_array else TEXT
        for at, each in enumerate(result.columns)
        if (item := plain_type((each.type.element or each.type).base)).name > last_type or (item.is_row and last_type <= RELEASED_LAST_TYPE)
    }
    if not targets:
        return result
    columns = tuple([ResultColumn(each.name, targets[at]) if at in targets else each for at, each in enumerate(result.columns)])
    casts = [cast_function(given.type, wanted.type) for given, wanted in zip(result.columns, columns)]

    def converted(rows: list[Row]) -> list[Row]:
        return [tuple([value if value is None or cast is None else cast(value) for cast, value in zip(casts, row)]) for row in rows]

    async def batches(given: AsyncIterator[pa.RecordBatch]) -> AsyncIterator[pa.RecordBatch]:
        async with aclosing(given):  # type: ignore[type-var]
            async for batch in given:
                yield batch_of_rows(converted(rows_of_batch(batch, result.columns)), columns)

    rows = None if result.rows is None else converted(result.rows)
    return msgspec.structs.replace(result, columns=columns, rows=rows, batches=None if result.batches is None else batches(result.batches))


def _with_flat_arrays(result: Result) -> Result:
    """Refuse the arrays that a released driver would misread.  Raises FeatureNotSupportedError, also while batches are read."""
    places = [at for at, each in enumerate(result.columns) if each.type.is_array]
    refusal = FeatureNotSupportedError(
        "this version of the driver cannot read arrays that have several dimensions, or do not begin at subscript 1",
        hint="Upgrade the package dsdb, or cast them to text.",
    )
    if any(isinstance(row[at], ShapedArray) for row in result.rows or () for at in places):
        raise refusal

    async def batches(given: AsyncIterator[pa.RecordBatch]) -> AsyncIterator[pa.RecordBatch]:
        async with aclosing(given):  # type: ignore[type-var]
            async for batch in given:
                if any(headers_in(batch.column(at)) for at in places):
                    raise refusal
                yield batch

    return result if result.batches is None else msgspec.structs.replace(result, batches=batches(result.batches))


def rows_frame(stream: int, result: Result, transaction: OpenTransaction | None, *, more: bool) -> bytes:
    """Encode a complete small result.  transaction: the session's open one."""
    rows = Rows(
        stream=stream,
        columns=_encode_columns(result.columns),
        rows=result.rows or [],
        tag=result.tag,
        row_count=result.row_count,
        more=more,
        transaction=TransactionStatus.NONE if transaction is None else transaction.status,
        runs=result.runs,
    )
    return encode_message(rows)


def schema_message(stream: int, columns: tuple[ResultColumn, ...]) -> Schema:
    """Return the message that starts a streamed result."""
    return Schema(stream=stream, columns=_encode_columns(columns), arrow=memoryview(arrow_schema(columns).serialize()))


class ArrowMessages:
    """Encodes record batches as Arrow IPC messages, each a list of buffers, so that no column is copied."""

    closed = False
    """Required of a Python file object."""

    def __init__(self, schema: pa.Schema) -> None:
        self._parts: list[bytes | pa.Buffer] = []
        self._writer = pa.ipc.new_stream(pa.PythonFile(self, mode="w"), schema)
        # Arrow writes the schema before the first batch.  Discard it, because it is sent in its own message.
        self._writer.write_batch(pa.RecordBatch.from_pylist([], schema=schema))
        self._parts.clear()

    def write(self, part: bytes | pa.Buffer) -> int:
        """Collect a buffer that Arrow writes."""
        self._parts.append(part)
        return len(part)

    def of(self, batch: pa.RecordBatch, bytes_max: int) -> Iterator[list[bytes | pa.Buffer]]:
        """Encode a batch as one or more messages.  bytes_max: approximate size of a message, which has at least one row."""
        for piece in cut(batch, max(bytes_max, 1)):
            self._writer.write_batch(piece)
            parts, self._parts = self._parts, []
            yield parts


async def chain(first: list[pa.RecordBatch], rest: AsyncIterator[pa.RecordBatch] | None = None) -> AsyncIterator[pa.RecordBatch]:
    """Yield the batches of a list, and drop each from it, then those of an iterator."""
    while first:
        yield first.pop(0)
    while rest is not None and (batch := await anext(rest, None)) is not None:
        yield batch


def error_message(stream: int, error: SqlError, transaction: TransactionStatus = TransactionStatus.NONE) -> ErrorMessage:
    """Return the message for an error that the user caused."""
    return ErrorMessage(
        stream=stream,
        sqlstate=error.sqlstate,
        message=error.message,
        detail=error.detail,
        hint=error.hint,
        position=error.position,
        transaction=transaction,
        schema=error.schema,
        table=error.table,
        column=error.column,
        constraint=error.constraint,
        context=error.context,
    )
