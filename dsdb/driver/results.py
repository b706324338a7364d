"""The results of an Execute message.

    Answer      all results of a text, in order; small ones are read at once, so that `execute` raises their errors
    Inline      a small result in one message
    Streamed    a large result, whose Arrow record batches are received when they are fetched

Invariants:
- The node sends at most CREDIT_BYTES of batches ahead.  The client grants more as it reads them.
- The next statement of a connection first drains a Streamed that was not read to its end.  The rest is kept in memory if it may still be
  fetched, otherwise it is cancelled.
"""

from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.values import Loader, Shape, loaded_values, python_error, shape_of
from dsdb.errors import DatabaseError, error_of
from dsdb.protocol.messages import Batch, Column, Complete, Rows, Schema, ServerMessage
from dsdb.sql.errors import SqlError

if TYPE_CHECKING:
    import pyarrow as pa

INLINE_ROWS_MAX = 256
CREDIT_BYTES = 4 << 20
"""Limit of bytes that the node may send ahead.  The client grants new credit when it has read a quarter of it."""


class Source(Protocol):
    """The methods of a connection that results use."""

    def next_message(self, stream: int) -> ServerMessage:
        """Return the next message of a stream.  Raises the error that ended it, or OperationalError if the connection broke."""

    def give_credit(self, stream: int, credit_bytes: int) -> None:
        """Allow the node to send more bytes of batches."""

    def cancel_stream(self, stream: int) -> None:
        """Stop a result whose remaining rows are not needed.  This does not fail the transaction."""

    def abandon(self, stream: int) -> None:
        """Cancel a statement after an interruption, if it still runs."""


class Inline:
    """A complete small result."""

    __slots__ = ("row_count", "rows", "shape", "tag")

    def __init__(self, message: Rows) -> None:
        self.shape = shape_of(bytes(message.columns))
        # Wire values, which `Shape.load` converts to Python values.
        self.rows = message.rows
        self.tag = message.tag
        self.row_count = message.row_count


class Streamed:
    """A large result, received in batches."""

    def __init__(self, source: Source, message: Schema) -> None:
        import pyarrow as pa  # costs 0.2 s, and small results do without

        self.shape: Shape = shape_of(bytes(message.columns))
        self.schema: pa.Schema = pa.ipc.read_schema(pa.py_buffer(message.arrow))
        self.tag = ""
        self.row_count: int | None = None
        self.is_ended = False
        self.has_more_results = False
        self._source = source
        self._stream = message.stream
        self._kept: deque[Batch] = deque()
        self._error: DatabaseError | None = None
        self._consumed_bytes = 0

    def next_batch(self) -> "pa.RecordBatch | None":
        """Return the next batch, or None at the end.  Raises the error that ended the result."""
        try:
            return self._next_batch()
        except BaseException as error:
            self.fail(error)
            raise

    def _next_batch(self) -> "pa.RecordBatch | None":
        if self._kept:
            return self._read(self._kept.popleft())
        if self._error is not None:
            raise self._error
        message = None if self.is_ended else self._receive()
        if message is None:
            return None
        self._consumed_bytes += len(message.arrow)
        if self._consumed_bytes >= CREDIT_BYTES // 4:
            self._source.give_credit(self._stream, self._consumed_bytes)
            self._consumed_bytes = 0
        return self._read(message)

    def drain(self, *, keep: bool) -> None:
        """Receive the rest of the result.  keep: store it in memory for later fetches; otherwise cancel and drop it."""
        if self.is_ended:
            return
        if not keep:
            self._source.cancel_stream(self._stream)
        try:
            while (message := self._receive()) is not None:
                if keep:
                    self._kept.append(message)
                self._source.give_credit(self._stream, len(message.arrow))
        except DatabaseError as error:
            # Later fetches of this result raise the error, not the next statement.
            self.fail(error)

    def fail(self, error: BaseException) -> None:
        """End the result after an error or an interruption.  Rows may be missing, so later fetches fail."""
        self.is_ended = True
        if isinstance(error, DatabaseError):
            self._error = error
        else:
            self._error = interrupted()
            self._kept.clear()
            self._source.abandon(self._stream)

    def _read(self, message: Batch) -> "pa.RecordBatch":
        import pyarrow as pa

        return pa.ipc.read_record_batch(pa.py_buffer(message.arrow), self.schema)

    def _receive(self) -> Batch | None:
        message = self._source.next_message(self._stream)
        if isinstance(message, Batch):
            return message
        assert isinstance(message, Complete), message
        self.is_ended = True
        self.tag, self.row_count, self.has_more_results = message.tag, message.row_count, message.more
        return None


class Answer:
    """The results of one Execute message."""

    __slots__ = ("__weakref__", "_results", "_source", "_stream", "streaming")

    def __init__(self, source: Source, stream: int, first: Rows | Schema) -> None:
        self._source = source
        self._stream = stream
        # The result that still streams, if any.
        self.streaming: Streamed | None = None
        self._results: deque[Inline | Streamed] = deque()
        self._read_ahead(first)

    def _read_ahead(self, message: ServerMessage) -> None:
        """Read results up to the last one, or up to one that streams."""
        while True:
            if type(message) is Rows:
                self._results.append(Inline(message))
                if not message.more:
                    return
            else:
                assert type(message) is Schema, message
                self.streaming = Streamed(self._source, message)
                self._results.append(self.streaming)
                return
            message = self._source.next_message(self._stream)

    def next_result(self) -> Inline | Streamed | None:
        """Return the next result, or None after the last one.  The rest of the previous one is dropped."""
        if not self._results and self.streaming is not None:
            self.streaming.drain(keep=False)
            more, self.streaming = self.streaming.has_more_results, None
            if more:
                self._read_ahead(self._source.next_message(self._stream))
        return self._results.popleft() if self._results else None

    def drain(self, *, keep: bool) -> None:
        """Receive all remaining results (see `Streamed.drain`)."""
        while self.streaming is not None:
            self.streaming.drain(keep=keep)
            more, self.streaming = self.streaming.has_more_results, None
            if more:
                self._read_ahead(self._source.next_message(self._stream))


def interrupted() -> DatabaseError:
    """Return the error for a fetch from a result whose statement was interrupted."""
    return error_of("57014", "the statement was interrupted, and the rest of its result is gone")


def loaded_rows(shape: Shape, batch: "pa.RecordBatch") -> list[tuple[Any, ...]]:
    """Return the rows of a batch as tuples of Python values."""
    if not shape.columns:
        return [()] * batch.num_rows
    loaders = shape.loaders or [None] * len(shape.columns)
    try:
        return list(zip(*[_loaded_column(*column) for column in zip(shape.columns, batch.columns, loaders)]))
    except SqlError as error:
        raise python_error(error) from None


def _loaded_column(column: Column, array: "pa.Array", loader: Loader | None) -> Sequence[Any]:
    from dsdb.sql.catalog.row_layouts import layout_column
    from dsdb.storage.encoding.row_arrow import array_to_datums

    if column.type.has_date and not column.type.definition.is_utc:
        # NumPy is ten times as fast as a conversion of each value, but knows no zones, and returns integers for years that Python lacks.
        values = array.to_numpy(zero_copy_only=False).tolist()
        if int not in set(map(type, values)):
            return list(values)
    return loaded_values(loader, array_to_datums(layout_column(0, column.type), array))


def inline_batch(result: Inline, start: int = 0) -> "pa.RecordBatch":
    """Return the rows of a small result, from position `start`, as a record batch."""
    from dsdb.protocol.datums import row_datums
    from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows

    columns = [ResultColumn(column.name, column.type) for column in result.shape.columns]
    return batch_of_rows(row_datums(result.shape.columns, result.rows[start:]), columns)
