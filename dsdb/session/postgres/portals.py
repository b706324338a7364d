"""Portals: a portal is a prepared statement with its parameters.

A portal that the client reads in steps is a cursor of the session, which DECLARE opens too.  So FETCH and MOVE know portals, and a client
can describe and read a cursor as a portal.

A text parameter without a declared type gets its type from the context, as a quoted literal does.

Not here: the forms of values (`dsdb.protocol.postgres.values`), and users' types (`dsdb.sql.statements.describe`).
"""

from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa

from dsdb.protocol.postgres.messages import COLUMNS_MAX, NO_DATA, Bind, data_rows, row_description
from dsdb.protocol.postgres.transcoding import converting_encoder, decode_binary
from dsdb.protocol.postgres.values import check_binary_type, decode_parameter, describe_column, encoder
from dsdb.session.postgres.prepared import Prepared
from dsdb.session.session import Session
from dsdb.sql.errors import ProgramLimitError, ProtocolViolationError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import FetchStatement
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.resources.worker_thread import BYTES_MAX, are_heavy, run_in_thread
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.statements.describe import needs_conversion, sent_type
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.encodings import ClientEncoding
from dsdb.sql.types.sql_type import UNKNOWN
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.clock import read_by_clock

PORTALS_MAX = 1_000
"""Portals of one session."""
PART_ROWS = 1_024
PART_BYTES = 64 << 10
"""Rows, or bytes of their columns, that are encoded before other tasks run."""


class RowForm(NamedTuple):
    """How the rows of a result are sent: the message that describes their columns, and an encoder for each column."""

    description: bytes
    encoders: tuple[Callable[[Any], bytes], ...]


_FORMS_MAX = 1_024
# The columns are identified by their tuple, because cached plans return the same one each time, and hashing it costs more than making the
# form.  The entry keeps the tuple alive, so that no other tuple gets its id.
_forms: dict[tuple[int, tuple[bool, ...], Formats, ClientEncoding | None], tuple[Sequence[ResultColumn], RowForm]] = {}


def row_form(columns: Sequence[ResultColumn], binary: tuple[bool, ...], formats: Formats, encoding: ClientEncoding | None) -> RowForm:
    """Return the form of a result's rows.  binary: as `is_binary` reads it.  Raises ProgramLimitError, FeatureNotSupportedError."""
    key = (id(columns), binary, formats, encoding)
    cached = _forms.get(key)
    if cached is not None and cached[0] is columns:
        return cached[1]
    if len(_forms) >= _FORMS_MAX:
        _forms.clear()
    are_binary = [is_binary(binary, at, len(columns)) for at in range(len(columns))]
    encoders = [encoder(column.type, formats, is_binary=is_so) for column, is_so in zip(columns, are_binary)]
    if encoding is not None:
        encoders = [
            converting_encoder(encode, column.type, encoding, is_binary=is_so)
            for encode, column, is_so in zip(encoders, columns, are_binary)
        ]
    form = RowForm(describe_rows(columns, binary), tuple(encoders))
    _forms[key] = (columns, form)
    return form


class OpenRows:
    """The rows of a result, encoded for the client."""

    def __init__(self, result: Result, settings: Settings, binary: tuple[bool, ...], *, is_utf8: bool = False) -> None:
        """binary: whether the columns are binary, as `is_binary` reads it; is_utf8: whatever the client's encoding is.  Raises SqlError."""
        self.columns = result.columns
        self._tag = result.tag
        self._has_count = result.batches is None
        encoding = None if is_utf8 else settings.encoding
        self._encoders = row_form(self.columns, binary, settings.formats, encoding).encoders if self.columns else ()
        self._rows: list[Row] = result.rows or []
        self._at = 0
        self.part_rows = PART_ROWS
        """Rows of a whole part."""
        self._batches: AsyncIterator[pa.RecordBatch] | None = result.batches
        self.sent = 0
        """Number of rows that were returned."""

    @property
    def tag(self) -> str:
        """Return the command tag, after the last row."""
        return self._tag if self._has_count else f"{self._tag} {self.sent}"

    async def next_part(self, rows_max: int) -> list[Row]:
        """Return the next rows, [] at the end."""
        while self._at >= len(self._rows):
            batch = None if self._batches is None else await anext(self._batches, None)
            if batch is None:
                self._batches = None
                return []
            self._rows, self._at = rows_of_batch(batch, self.columns), 0
            self.part_rows = min(PART_ROWS, PART_BYTES * batch.num_rows // (batch.nbytes + 1) + 1)
        part = self._rows[self._at : self._at + min(self.part_rows, rows_max)]
        self._at += len(part)
        self.sent += len(part)
        return part

    def encode(self, rows: Sequence[Row]) -> bytes:
        """Encode rows as messages."""
        return data_rows(rows, self._encoders)

    def values(self, row: Row) -> list[bytes | None]:
        """Encode the values of a row."""
        return [None if value is None else encode(value) for encode, value in zip(self._encoders, row)]

    async def close(self) -> None:
        """Stop the query, on all nodes."""
        batches, self._batches, self._rows, self._at = self._batches, None, [], 0
        close = getattr(batches, "aclose", None)
        if close is not None:
            await close()


class Portal(msgspec.Struct, kw_only=True):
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


def value_formats(message: Bind) -> tuple[bool, ...]:
    """Tell for each value of a Bind whether it is binary."""
    return message.formats if len(message.formats) > 1 else (message.formats or (False,)) * len(message.values)


def decoded_parameters(message: Bind, prepared: Prepared, settings: Settings) -> tuple[Parameter, ...]:
    """Decode the parameters of a Bind.  Those that need a conversion get their `sent_type`.  Raises SqlError."""
    if len(message.values) != prepared.parameters:
        raise ProtocolViolationError(
            f'bind message supplies {len(message.values)} parameters, but prepared statement "{message.statement}" requires '
            f"{prepared.parameters}"
        )
    formats, encoding, found, arrays = settings.formats, settings.encoding, [], []
    for at, (data, type_, binary) in enumerate(zip(message.values, prepared.types, value_formats(message))):
        if binary and type_ == UNKNOWN and prepared.described is not None:
            type_ = prepared.described.types[at]
            if data is not None and at < len(prepared.type_ids):
                check_binary_type(prepared.type_ids[at], type_, number=at + 1)
        elif prepared.needs_catalog and needs_conversion(type_):
            type_ = sent_type(type_, is_binary=binary)
        if data is not None and len(data) > BYTES_MAX and type_.is_array:
            arrays.append(hold_items(min(len(data) // 4, int.from_bytes(data[12:16])) if binary else data.count(b",")))
        if data is None or encoding is None:
            value = None if data is None else decode_parameter(data, type_, formats, is_binary=binary, number=at + 1)
        else:
            decode = partial(decode_parameter, type_=type_, formats=formats, is_binary=binary, number=at + 1)
            value = decode_binary(data, type_, encoding, decode) if binary else decode(encoding.to_utf8(data))
        found.append(Parameter(type_, value))
    return tuple(found)


async def slow_parameters(message: Bind, prepared: Prepared, session: Session, running_id: int) -> tuple[Parameter, ...]:
    """Return the parameters of a Bind whose values are large, or need the catalogue or the time.  Raises SqlError.

    The work counts as a statement, so that the time limit and a cancel request stop it.
    """
    state, executor = session.state, session.executor
    session.begin_statement(running_id, prepared.text)
    if prepared.needs_catalog:
        prepared.declare(await executor.find_types(state, prepared.type_ids))
    decode = partial(read_by_clock, executor.now(state), state.settings.formats.zone, decoded_parameters, message, prepared, state.settings)
    found = list(await run_in_thread(decode) if are_heavy(message.values) else decode())
    for at, type_ in enumerate(prepared.types if prepared.needs_catalog else ()):
        if needs_conversion(type_):
            found[at] = await executor.convert(state, found[at], type_)
    session.count_next_runs(-1)
    session.end_statement(is_recorded=False)
    return tuple(found)
