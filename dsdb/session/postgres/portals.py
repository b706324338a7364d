"""Portals: a portal is a prepared statement with its parameters.

A portal that the client reads in steps is a cursor of the session, which DECLARE opens too.  So FETCH and MOVE know portals, and a client
can describe and read a cursor as a portal.

Not here: decoding its parameters (`parameters`).
"""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from functools import lru_cache
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa

from dsdb.protocol.postgres.data_rows import Messages, RowsEncoder, field_messages, rows_encoder
from dsdb.protocol.postgres.messages import COLUMNS_MAX, NO_DATA, row_description
from dsdb.protocol.postgres.transcoding import converting_encoder, for_client
from dsdb.protocol.postgres.values import describe_column, encoder
from dsdb.session.postgres.prepared import Prepared
from dsdb.sql.errors import ProgramLimitError, ProtocolViolationError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import FetchStatement
from dsdb.sql.resources.worker_thread import encode_in_thread
from dsdb.sql.rows.result_columns import ResultColumn, rows_in_parts
from dsdb.sql.session.settings.values import RowSettings, Settings
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.list_printing import list_printer
from dsdb.storage.batch_sizes import cut, fitting_rows

PORTALS_MAX = 1_000
"""Portals of one session."""
PART_ROWS = 256
PART_VALUES = 2_560
PART_BYTES = 64 << 10
"""Most rows, values, or bytes of their columns, that are encoded between two turns."""
SLICE_ROWS = 16_384
SLICE_VALUES = 1 << 18
SLICE_BYTES = 1 << 20
"""Most rows, values, or bytes of their columns, that a thread encodes column by column."""
COLUMNAR_ROWS_MIN = 512
"""A shorter batch is encoded as tuples, because the thread and the calls of Arrow would cost more than they save."""


RowForm: TypeAlias = tuple[bytes, tuple[Callable[[Any], bytes], ...], RowsEncoder]
"""How the rows of a result are sent: the message that describes their columns, an encoder for each column, and one for rows."""


_FORMS_MAX, _SHARED_FORMS_MAX = 1_024, 256
# The columns are identified by their tuple, because cached plans return the same one each time, and hashing it for each run costs too
# much.  The entry keeps the tuple alive, so that no other tuple gets its id.
_forms: dict[tuple[int, tuple[bool, ...], RowSettings], tuple[Sequence[ResultColumn], RowForm]] = {}


def row_form(columns: Sequence[ResultColumn], binary: tuple[bool, ...], settings: RowSettings) -> RowForm:
    """Return the form of a result's rows.  binary: as `is_binary` reads it.  Raises ProgramLimitError, FeatureNotSupportedError."""
    if (cached := _forms.get(key := (id(columns), binary, settings))) is not None:
        return cached[1]
    if len(_forms) >= _FORMS_MAX:
        _forms.clear()
    form = _shared_form(tuple(columns), binary, settings)
    _forms[key] = (columns, form)
    return form


@lru_cache(_SHARED_FORMS_MAX)
def _shared_form(columns: tuple[ResultColumn, ...], binary: tuple[bool, ...], settings: RowSettings) -> RowForm:
    """Make a form.  An ORM asks for the same columns under many conditions."""
    formats, encoding = settings
    are_binary = [is_binary(binary, at, len(columns)) for at in range(len(columns))]
    encoders = [encoder(column.type, formats, is_binary=is_so) for column, is_so in zip(columns, are_binary)]
    if encoding is not None:
        encoders = [
            converting_encoder(encode, column.type, encoding, is_binary=is_so)
            for encode, column, is_so in zip(encoders, columns, are_binary)
        ]
    printers = [None if is_so else list_printer(column.type, formats) for column, is_so in zip(columns, are_binary)]
    description = describe_rows(columns, binary)
    return description if encoding is None else for_client(description, encoding), tuple(encoders), rows_encoder(encoders, printers)


def slices_of(batch: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
    """Cut a batch that has columns into the slices that are encoded at a time."""
    # `cut` alone counts a repeated column once, and a boolean as one bit.
    rows_max = fitting_rows(len(batch), batch.nbytes, min(SLICE_ROWS, SLICE_VALUES // batch.num_columns))
    return cut(batch, SLICE_BYTES, rows_max)


class OpenRows:
    """The rows of a result, encoded for the client."""

    def __init__(self, result: Result, settings: Settings, binary: tuple[bool, ...], *, is_utf8: bool = False) -> None:
        """binary: whether the columns are binary, as `is_binary` reads it; is_utf8: whatever the client's encoding is.  Raises SqlError."""
        self.columns = result.columns
        self._tag = result.tag
        self._has_count = result.batches is None
        encoding = None if is_utf8 else settings.encoding
        _, self._encoders, self._encode = row_form(self.columns, binary if self.columns else (), (settings.formats, encoding))
        self._rows: list[Row] = result.rows or []
        self._at = 0
        self._part_rows = self._part_rows_max = min(PART_VALUES // (len(self.columns) + 1) + 1, PART_ROWS)
        self._parts: Iterator[list[Row]] = iter(())
        """The rest of the current batch."""
        self._batches: AsyncIterator[pa.RecordBatch] | None = result.batches
        self._formats, self._binary = settings.formats, binary
        self._can_be_columnar = encoding is None and bool(self.columns)
        self._slices: Iterator[pa.RecordBatch] = iter(())
        self._messages: Iterator[Messages] = iter(())
        """The rest of a batch that is encoded column by column, and the rest of its current slice."""
        self.sent = 0
        """Number of rows that were returned."""

    @property
    def tag(self) -> str:
        """Return the command tag, after the last row."""
        return self._tag if self._has_count else f"{self._tag} {self.sent}"

    async def next_messages(self) -> bytes:
        """Return a DataRow for each of the next rows, nothing at the end."""
        while (messages := next(self._messages, None)) is None:
            if part := self._take(PART_ROWS):
                return self._encode(part)
            if (batch := next(self._slices, None)) is not None:
                self._messages = iter(await encode_in_thread(self._encode_columns, batch))
            elif self._batches is None or (batch := await anext(self._batches, None)) is None:
                self._batches = None
                return b""
            elif self._can_be_columnar and batch.num_rows >= COLUMNAR_ROWS_MIN:
                self._slices = slices_of(batch)
            else:
                self._convert(batch)
        self.sent += messages.rows
        return messages.data

    def _encode_columns(self, batch: pa.RecordBatch) -> list[Messages]:
        are_binary = [is_binary(self._binary, at, len(self.columns)) for at in range(len(self.columns))]
        return field_messages("D", batch, [column.type for column in self.columns], self._formats, are_binary)

    async def next_part(self, rows_max: int) -> list[Row]:
        """Return the next rows, [] at the end.  A reader uses either this or `next_messages`."""
        while not (part := self._take(rows_max)) and self._batches is not None:
            if (batch := await anext(self._batches, None)) is None:
                self._batches = None
            else:
                self._convert(batch)
        return part

    def _convert(self, batch: pa.RecordBatch) -> None:
        self._parts = rows_in_parts(batch, self.columns)
        self._part_rows = min(self._part_rows_max, PART_BYTES * batch.num_rows // (batch.nbytes + 1) + 1)

    def _take(self, rows_max: int) -> list[Row]:
        if self._at >= len(self._rows):
            self._rows, self._at = next(self._parts, []), 0
        part = self._rows[self._at : self._at + min(self._part_rows, rows_max)]
        self._at += len(part)
        self.sent += len(part)
        return part

    def values(self, row: Row) -> list[bytes | None]:
        """Encode the values of a row."""
        return [None if value is None else encode(value) for encode, value in zip(self._encoders, row)]

    async def aclose(self) -> None:
        """Stop the query, on all nodes."""
        batches, self._batches, self._rows, self._at, self._parts = self._batches, None, [], 0, iter(())
        self._slices, self._messages = iter(()), iter(())
        close = getattr(batches, "aclose", None)
        if close is not None:
            await close()


class Portal(msgspec.Struct):
    """A statement with its parameters.

    binary: formats of the result's columns.  tag: the command tag, None before it runs.  cursor: its rows, if the client reads them in
    steps.  is_described: its columns are sent when it runs.  has_rows: it has run, and its result has columns.
    """

    prepared: Prepared
    parameters: tuple[Parameter, ...]
    binary: tuple[bool, ...]
    tag: str | None = None
    cursor: Cursor | None = None
    is_described: bool = False
    has_rows: bool = False


def fetch_statement(name: str, count: int) -> ParsedStatement:
    """Return the statement that computes the next rows of a portal whose query has effects."""
    tree = FetchStatement(name=name, count=count)
    return ParsedStatement(text=f"FETCH {count} FROM {quoted_name(name)}", tree=tree, key=tree)


def is_binary(formats: Sequence[bool], at: int, count: int) -> bool:
    """Return the format of a value: there are formats for none, for all, or for each."""
    if len(formats) > 1 and len(formats) != count:
        raise ProtocolViolationError(f"{len(formats)} formats were given for {counted(count, 'column')}")
    return bool(formats) and formats[at if len(formats) > 1 else 0]


def describe_rows(columns: Sequence[ResultColumn] | None, binary: Sequence[bool]) -> bytes:
    """Encode the columns of a result, or that it has none.  Raises ProgramLimitError."""
    if columns is None:
        return NO_DATA
    if len(columns) > COLUMNS_MAX:
        raise ProgramLimitError(f"a result has {len(columns)} columns, and the protocol allows {COLUMNS_MAX}")
    described = [describe_column(column, is_binary=is_binary(binary, at, len(columns))) for at, column in enumerate(columns)]
    return row_description(described)
