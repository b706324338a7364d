"""The messages of the native protocol.

    client                                       node
    Hello            ──────────────────▶
                     ◀──────────────────   Challenge                                   if the client must give a password
    Proof            ──────────────────▶
                     ◀──────────────────   Welcome | ErrorMessage (then it closes)
    Execute 1        ──────────────────▶
                     ◀──────────────────   Notice* Rows 1                              a small result
    Execute 2        ──────────────────▶
                     ◀──────────────────   Notice* Schema 2, Batch 2 …, Complete 2     a large one
    Credit 2         ──────────────────▶   … more batches, never beyond the credit
    Cancel 2         ──────────────────▶
                     ◀──────────────────   ErrorMessage 2
    Execute 3        ──────────────────▶                                              a statement with tables
    TableBatch 3 …   ──────────────────▶                                              never beyond INPUT_BYTES and the credit
                     ◀──────────────────   TableCredit 3 …
    TableEnd 3       ──────────────────▶
                     ◀──────────────────   Rows 3
    Execute 4        ──────────────────▶                                              a statement with many lists of parameters
                     ◀──────────────────   Rows 4 …                                    each for one or more runs
                     ◀──────────────────   Listening | Notification | SessionReport    at any time, if the Hello allows it
    Bye              ──────────────────▶

The statements of a session run one after another, in the order of their Execute.  A client may send more of them before the first answer.
A text with several statements has several results on its stream; all but the last have `more` set.  Stream 0 is the session itself, and an
ErrorMessage there is a node's last message.  In a pipeline, `Execute.chained` statements do not run after an earlier one has failed.  Each
result and each statement's error contains the transaction status after it.

Invariants:
- Every Execute is answered, in order, by exactly one ErrorMessage or one result without `more`.
- The tables of a statement follow its Execute, before any other statement.  Each table has its batches and a TableEnd.  The client sends
  them even if the statement has failed, unless a Cancel ends them; the node then drops them.
- Messages are arrays that begin with their tag.  New fields are added only at the end, with defaults.  Tags are never reused.
"""

import struct
from typing import Any, TypeAlias

import msgspec

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.frames import LENGTH_BYTES, REQUEST_BYTES_MAX, frame
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus
from dsdb.sql.types.sql_type import Shape, SqlType

SESSION_STREAM = 0


class Column(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """A column of a result.  exposed: its `exposed_type`, if that is not `type`; nodes of 0.5 and earlier never send it.

    arrow_decimal: of a plain NUMERIC that was made from an expression, the type of that expression; since 0.7.
    """

    name: str
    type: SqlType
    exposed: SqlType | None = None
    arrow_decimal: SqlType | None = None

    @property
    def exposed_type(self) -> SqlType:
        """The type with its domain, and without a precision that the node has only inferred (`dsdb.sql.types.modifiers`)."""
        return self.exposed or self.type


INPUT_BYTES = 1 << 20
"""Initial credit for the tables of a statement, so that small ones need no round trip."""


class TableInput(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """A table that a client sends with a statement.

    It is a parameter (number, from 1), a table that the statement can name (name), or the input of COPY (neither).

    columns: of any types; UNKNOWN is text whose type depends on the context.  Batches have the Arrow types of the columns
    (`dsdb.sql.types.sql_type`).
    For DuckDB's dialect, shapes: the types within columns of JSONB; virtual: the columns that `*` leaves out.  Nodes of 0.6 ignore both.
    """

    columns: tuple[Column, ...]
    number: int = 0
    name: str = ""
    shapes: dict[str, Shape] = {}
    virtual: tuple[str, ...] = ()


RELEASED_LAST_TYPE = 35


class Hello(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=1):
    """Opens a session.

    options: settings, as SET takes them; scram: the first message of SCRAM-SHA-256 (`dsdb.sql.passwords.scram`), empty without a password;
    takes_notifications: the client knows the messages Listening and Notification.  Otherwise the node refuses LISTEN.
    last_type: the greatest number of a type that the client knows.  It gets values of later types as text.  Released drivers send none,
    and also get rows as text.  owner_token: proves to an embedded node that the client is its own process.
    requires_quorum: a node that is cut off from the cluster shall refuse with 57P03, because the client has other hosts to try.
    takes_reports: the client knows the message SessionReport.
    """

    user: str
    database: str
    options: dict[str, str] = {}
    scram: str = ""
    takes_notifications: bool = False
    last_type: int = RELEASED_LAST_TYPE
    owner_token: str = ""
    requires_quorum: bool = False
    takes_reports: bool = False


class Execute(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=2):
    """Runs a text of one or more statements.

    types: one TypeName per parameter, as a byte; values: the parameters (`datums`); inline_rows_max: larger results are sent as batches;
    timeout_ms: 0 for the session's setting; credit_bytes: initial credit for batches of the result; begin: the transaction to begin if none
    is open; tables: tables for the statement.  A parameter that is a table has type UNKNOWN and no value.

    runs: how often to run the text, at most `Welcome.runs_max`.  If it is more than once, the text is a single statement without tables,
    and `values` has the parameters of one run after those of the other.  The effect is that of a pipeline with an Execute for each run.
    But several runs may share a result, and outside a transaction its commit.  All results but the last have `more` set.
    """

    stream: int
    sql: str
    types: bytes = b""
    values: list[Any] = []
    inline_rows_max: int = 256
    timeout_ms: int = 0
    credit_bytes: int = 4 << 20
    chained: bool = False
    begin: Begin = Begin.NO
    tables: tuple[TableInput, ...] = ()
    runs: int = 1


class Credit(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=3):
    """Lets the node send more bytes of batches."""

    stream: int
    credit_bytes: int


class Cancel(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=4):
    """Cancels a statement, unless it is answered already.  It overtakes waiting statements.

    In a pipeline it also cancels the statements that follow, because the client cannot know which of them runs.

    rows_only: the client wants no more rows of a streaming result.  The statement then ends with success, so its transaction does not fail.
    ends_tables: the rest of the statement's tables will not come.  An interrupted client does not know how much it has sent.
    """

    stream: int
    rows_only: bool = False
    ends_tables: bool = False


class Ping(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=5):
    """Requests a Pong, which follows the answers of all earlier statements."""

    token: int = 0


class Bye(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=6):
    """Ends the session."""


class TableBatch(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=7):
    """Rows of a statement's table, as an Arrow IPC message of one record batch.

    table: its position in `Execute.tables`.
    """

    stream: int
    table: int
    arrow: memoryview


class TableEnd(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=8):
    """The end of a statement's table.

    rows: the number of rows sent; failure: why the client cannot send the rest.  The statement fails if there is a failure or if another
    number of rows has arrived.
    """

    stream: int
    table: int
    failure: str = ""
    rows: int = 0


class Proof(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=9):
    """Answers a Challenge with the client's final message of SCRAM-SHA-256."""

    scram: str


class SessionReport(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=76):
    """The session's state outside its open transaction.  It precedes the last message of a result or error that has changed it.

    settings: those that differ from the session's defaults, as set_config() takes them; defaults: those that differ from dsdb's own, None
    while the node does not know them; held: all other state, in words for an error.
    Since 0.7, prepared: the changes since the last report, as the text of each PREPARE, or None after DEALLOCATE; random: the argument of
    setseed(), and the number of values drawn since.
    """

    settings: dict[str, str]
    defaults: dict[str, str] | None
    held: tuple[str, ...]
    prepared: dict[str, str | None] = {}
    random: tuple[float, int] | None = None


class Welcome(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=64):
    """The session is open.

    sessions: the number of sessions that the node serves, including this one; request_bytes_max: the size of the largest message that the
    node accepts (a larger one ends the session); scram: the node's final message of SCRAM-SHA-256, empty without a password;
    runs_max: the limit for `Execute.runs`.  Older nodes ignore that field and do not send this one.
    report: the first one; None if the node sends none.  hides_virtual: the node knows `TableInput.virtual`.
    """

    session_id: int
    node_id: int
    server_version: str
    sessions: int = 1
    request_bytes_max: int = REQUEST_BYTES_MAX
    scram: str = ""
    runs_max: int = 1
    report: SessionReport | None = None
    hides_virtual: bool = False


class Rows(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=65):
    """A complete result.

    columns: encoded by `encode_columns`, so that a client can recognise repeated ones by their bytes; rows: values as in `datums`;
    runs: how many of `Execute.runs` it answers.  Then `row_count` is their sum.
    """

    stream: int
    columns: msgspec.Raw
    rows: list[tuple[Any, ...]]
    tag: str
    row_count: int | None = None
    more: bool = False
    transaction: TransactionStatus = TransactionStatus.NONE
    runs: int = 1


class Schema(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=66):
    """The start of a result in batches.

    arrow: its schema as an Arrow IPC message.
    """

    stream: int
    columns: msgspec.Raw
    arrow: memoryview


class Batch(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=67):
    """A record batch as an Arrow IPC message."""

    stream: int
    arrow: memoryview


class Complete(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=68):
    """The end of a result in batches."""

    stream: int
    tag: str
    row_count: int | None = None
    more: bool = False
    transaction: TransactionStatus = TransactionStatus.NONE


class ErrorMessage(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=69):
    """A statement, or on stream 0 the session, ended with an error.

    position: 1-based, in characters of the text; schema, table, column, constraint: names of what the error is about.
    """

    stream: int
    sqlstate: str
    message: str
    detail: str | None = None
    hint: str | None = None
    position: int | None = None
    transaction: TransactionStatus = TransactionStatus.NONE
    schema: str | None = None
    table: str | None = None
    column: str | None = None
    constraint: str | None = None
    context: str | None = None
    """The calls of functions in which it arose, a line for each."""


class Notice(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=70):
    """A message for the user that is no error.

    severity: DEBUG, LOG, INFO, NOTICE or WARNING.
    """

    stream: int
    message: str
    sqlstate: str = "00000"
    severity: str = "NOTICE"
    detail: str | None = None
    hint: str | None = None


class Pong(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=71):
    """The answer to a Ping."""

    token: int = 0


class TableCredit(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=72):
    """Lets the client send more bytes of a statement's tables."""

    stream: int
    credit_bytes: int


class Challenge(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=73):
    """Asks for a Proof, by the node's first message of SCRAM-SHA-256."""

    scram: str


class Listening(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=74):
    """The session has begun to listen on a channel, or listens on none any more.  It precedes the answer of the commit that did so."""

    is_listening: bool


class Notification(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=75):
    """A notification on a channel that the session listens on.  pid: process id of the session that sent it."""

    channel: str
    payload: str
    pid: int


ClientMessage: TypeAlias = Hello | Execute | Credit | Cancel | Ping | Bye | TableBatch | TableEnd | Proof
ServerMessage: TypeAlias = (
    Welcome
    | Rows
    | Schema
    | Batch
    | Complete
    | ErrorMessage
    | Notice
    | Pong
    | TableCredit
    | Challenge
    | Listening
    | Notification
    | SessionReport
)

BATCH_HEAD_BYTES = 16
"""Size of the frame up to the Arrow message of a `Batch`, so that a reader can align the columns."""
_BATCH_HEAD = struct.Struct(">BBBIBI")
_ARRAY_OF_THREE, _BATCH_TAG, _UINT32, _BIN32 = 0x93, 67, 0xCE, 0xC6

TABLE_BATCH = b"\x94\x07"
"""How each `TableBatch` begins: an array of four, and the tag."""

_ENCODER = msgspec.msgpack.Encoder()
_CLIENT_DECODER = msgspec.msgpack.Decoder(ClientMessage)
_SERVER_DECODER = msgspec.msgpack.Decoder(ServerMessage)
_COLUMNS_DECODER = msgspec.msgpack.Decoder(tuple[Column, ...])

# Besides its own errors, the decoder raises RecursionError for deeply nested arrays, and subclasses of ValueError for invalid UTF-8.
_DECODE_ERRORS = (msgspec.DecodeError, RecursionError, ValueError)


def encode_message(message: ClientMessage | ServerMessage) -> bytes:
    """Encode a message as a frame.  Raises UnicodeEncodeError for text with lone surrogates."""
    return frame(_ENCODER.encode(message))


def batch_head(stream: int, arrow_bytes: int) -> bytes:
    """Return the first `BATCH_HEAD_BYTES` of the frame of a `Batch`.  The Arrow message follows unchanged."""
    length = BATCH_HEAD_BYTES - LENGTH_BYTES + arrow_bytes
    return length.to_bytes(LENGTH_BYTES, "little") + _BATCH_HEAD.pack(_ARRAY_OF_THREE, _BATCH_TAG, _UINT32, stream, _BIN32, arrow_bytes)


def encode_request(message: ClientMessage, *, bytes_max: int) -> bytes | None:
    """Encode a message as a frame, or return None if the node does not accept one so large.  Raises UnicodeEncodeError as `encode_message`
    does."""
    try:
        data = encode_message(message)
    except msgspec.EncodeError, OverflowError:
        # A text or value above 4 GiB, which msgpack cannot encode, or a frame too long for its prefix.
        return None
    return data if len(data) - LENGTH_BYTES <= bytes_max else None


def decode_client_message(data: memoryview | bytes) -> ClientMessage:
    """Decode a message from a client.  Raises ProtocolError."""
    try:
        message: ClientMessage = _CLIENT_DECODER.decode(data)
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"not a message of a client: {error}") from None
    return message


def decode_server_message(data: memoryview | bytes) -> ServerMessage:
    """Decode a message from a node.  Raises ProtocolError."""
    try:
        message: ServerMessage = _SERVER_DECODER.decode(data)
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"not a message of a node: {error}") from None
    return message


def encode_columns(columns: object) -> msgspec.Raw:
    """Encode columns, given as Column or as other Structs with the same fields."""
    return msgspec.Raw(_ENCODER.encode(columns))


def decode_columns(encoded: bytes) -> tuple[Column, ...]:
    """Decode columns.  Raises ProtocolError."""
    try:
        return _COLUMNS_DECODER.decode(encoded)
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"not the columns of a result: {error}") from None
