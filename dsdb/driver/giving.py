"""Sends the tables of a statement after it, within the credit that the node grants.

Invariants:
- Each announced table is ended by a TableEnd, also after an error, so that the connection stays usable.  If rows are missing, the TableEnd
  says so, and the node fails the statement.  After an interruption, `Wire.abandon` ends them instead.
- The statement cannot take effect before the last TableEnd is sent.
- Sending stops when the node answers early: with an error, or with the result of a query that has reached its LIMIT.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.adapt import TableParameterError, dump_parameters, is_column
from dsdb.driver.tables import TableSource, is_table
from dsdb.driver.wire import Wire
from dsdb.errors import error_of
from dsdb.protocol.messages import (
    INPUT_BYTES,
    Column,
    ErrorMessage,
    ServerMessage,
    TableBatch,
    TableCredit,
    TableEnd,
    TableInput,
    encode_message,
    encode_request,
)

if TYPE_CHECKING:
    import pyarrow as pa

    from dsdb.sql.rows.client_tables import Columns
    from dsdb.sql.types.sql_type import Shape


class Source(Protocol):
    """Rows to send.

    columns: names and SQL types.  rows_sent: number of rows that `pieces` has returned.  what: name of the source in error messages.
    warnings: messages for the user.
    """

    columns: "Columns"
    rows_sent: int
    what: str
    warnings: list[str]

    @property
    def is_rereadable(self) -> bool:
        """Whether the rows can be read more than once."""

    def pieces(self) -> "Iterator[pa.RecordBatch]":
        """Yield the rows as batches that fit a message, with the exact Arrow types of the columns."""


class Given:
    """A table that is sent with a statement.

    number: the position of the parameter, from 1.  If it is 0, the statement refers to the table by `name`.
    progress: called with the number of rows sent so far.  rows_max: the statement needs only so many; the rest is not read.
    shapes, virtual: as in `TableInput`.
    """

    def __init__(
        self, source: Source, *, number: int = 0, name: str = "", progress: Callable[[int], None] | None = None, rows_max: int | None = None
    ) -> None:
        self.source = source
        self.number = number
        self.name = name
        self.progress = progress
        self.rows_max = rows_max
        self.shapes: dict[str, Shape] = {}
        self.virtual: tuple[str, ...] = ()
        # Whether reading has begun, and the number of rows in messages.
        self.is_begun = False
        self.rows = 0

    def announced(self) -> TableInput:
        """Return the description of the table that goes with the statement."""
        columns = tuple(Column(name, sql_type) for name, sql_type in self.source.columns)
        return TableInput(columns=columns, number=self.number, name=self.name, shapes=self.shapes, virtual=self.virtual)

    @property
    def is_consumed(self) -> bool:
        """Whether the rows were read and cannot be read again."""
        return self.is_begun and not self.source.is_rereadable


def dump_given(parameters: Sequence[Any]) -> tuple[bytes, list[Any], list[Given]]:
    """Return the types and wire values of parameters, and the tables among them.  Raises DatabaseError."""
    try:
        return *dump_parameters(parameters), []
    except TableParameterError:
        tables = [
            Given(TableSource(value, what=f"parameter ${number}"), number=number)
            for number, value in enumerate(parameters, start=1)
            if is_table(value) and not is_column(value)
        ]
        return *dump_parameters([None if is_table(value) and not is_column(value) else value for value in parameters]), tables


def give(wire: Wire, stream: int, tables: Sequence[Given]) -> ServerMessage | None:
    """Send the tables of a statement.  Returns the node's answer if it came before all rows were sent, else None.

    Raises WireClosedError.  If a source raises an error, the statement is ended before the error is raised again.
    """
    allowed = INPUT_BYTES
    for place, table in enumerate(tables):
        pieces = _messages(wire, stream, place, table)
        while True:
            try:
                data = next(pieces, None)
            except BaseException as error:
                _end_tables(wire, stream, place, len(tables), str(error) or type(error).__name__)
                _answer(wire)
                raise
            if data is None:
                break
            while allowed <= 0:
                message = wire.receive()
                if type(message) is not TableCredit:
                    _end_tables(wire, stream, place, len(tables), "it was answered before")
                    return message
                allowed += message.credit_bytes
            wire.send(data)
            allowed -= len(data)
            if table.progress is not None:
                table.progress(table.source.rows_sent)
        wire.send(encode_message(TableEnd(stream=stream, table=place, rows=table.rows)))
    return None


def first_answer(wire: Wire, stream: int, tables: Sequence[Given], sent: Callable[[], None]) -> ServerMessage:
    """Send the tables, and return the first message of the answer.  sent: called once the statement may take effect."""
    message = give(wire, stream, tables) if tables else None
    for table in tables:
        while table.source.warnings and type(message) is not ErrorMessage:
            wire.keep_notice(table.source.warnings.pop(0), "01000", "WARNING")
    if message is None:
        sent()
        return _answer(wire)
    return message


def _answer(wire: Wire) -> ServerMessage:
    while type(message := wire.receive()) is TableCredit:
        pass
    return message


def _end_tables(wire: Wire, stream: int, first: int, tables: int, why: str) -> None:
    wire.send(b"".join([encode_message(TableEnd(stream=stream, table=place, failure=why[:500])) for place in range(first, tables)]))


def _messages(wire: Wire, stream: int, place: int, table: Given) -> Iterator[bytes]:
    table.is_begun = True
    table.rows = 0
    for piece in table.source.pieces() if table.rows_max != 0 else ():
        if table.rows_max is not None:
            piece = piece.slice(0, min(piece.num_rows, table.rows_max - table.rows))
        table.rows += piece.num_rows
        batch = TableBatch(stream=stream, table=place, arrow=memoryview(piece.serialize()))
        data = encode_request(batch, bytes_max=wire.welcome.request_bytes_max)
        if data is None:
            raise error_of(
                "54000", f"row {table.source.rows_sent + 1} of {table.source.what} is too large: {piece.nbytes} bytes", hint="Leave it out."
            )
        yield data
        if table.rows == table.rows_max:
            return
