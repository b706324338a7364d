"""The messages of PostgreSQL's protocol.

    client                                             node
    SslRequest (maybe)             ───────────────▶    S or N, one byte; after S, TLS begins
    Startup                        ───────────────▶
                                   ◀───────────────    AuthenticationOk ParameterStatus* BackendKeyData ReadyForQuery
    Query                          ───────────────▶
                                   ◀───────────────    for each statement: RowDescription DataRow* CommandComplete
                                                       at the end: ReadyForQuery
    Parse Bind Describe Execute Sync  ────────────▶
                                   ◀───────────────    ParseComplete BindComplete RowDescription DataRow* CommandComplete ReadyForQuery
    FunctionCall                   ───────────────▶
                                   ◀───────────────    FunctionCallResponse ReadyForQuery
    Terminate                      ───────────────▶

An ErrorResponse ends a Query, or makes the node skip all messages up to the next Sync.
"""

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache
from io import BytesIO
from itertools import groupby
from operator import itemgetter
from typing import Any, TypeAlias

import msgspec

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.postgres.frames import DROPPED, HEAD_BYTES, Fields, NotUtf8Error, decode_text, message
from dsdb.sql.errors import SqlError
from dsdb.sql.notice import Notice
from dsdb.sql.ports.transaction_status import TransactionStatus

VERSION_3 = 3
CANCEL_CODE, SSL_CODE, GSS_CODE = 80877102, 80877103, 80877104
FIRST_BYTES = 8
"""Size of the part of a client's first message that identifies the protocol: its length and its code."""

POSTGRES_TLS = struct.pack(">ii", FIRST_BYTES, SSL_CODE)
POSTGRES_GSS = struct.pack(">ii", FIRST_BYTES, GSS_CODE)
"""The messages that ask for encryption."""


def is_postgres(first: bytes) -> bool:
    """Tell by a connection's first 8 bytes whether the client speaks this protocol."""
    length, code = int.from_bytes(first[:4], "big"), int.from_bytes(first[4:FIRST_BYTES], "big")
    return (
        len(first) >= FIRST_BYTES
        and FIRST_BYTES <= length < 1 << 16
        and (code in (CANCEL_CODE, SSL_CODE, GSS_CODE) or code >> 16 in (2, 3))
    )


def is_cancel_request(first: bytes) -> bool:
    """Tell whether a connection that speaks this protocol only cancels a statement."""
    return first[4:FIRST_BYTES] == CANCEL_CODE.to_bytes(4, "big")


class Startup(msgspec.Struct, frozen=True, kw_only=True):
    """Opens a session.  minor: of the protocol's version; parameters: user, database, and settings."""

    minor: int
    parameters: dict[str, str]


class CancelRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Cancels the statement of another session, which BackendKeyData describes."""

    pid: int
    secret: int


class EncryptionRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Asks whether the node speaks TLS (is_tls) or GSSAPI."""

    is_tls: bool


class Query(msgspec.Struct, frozen=True, kw_only=True):
    """Runs a text of any number of statements."""

    text: str


class Parse(msgspec.Struct, frozen=True, kw_only=True):
    """Prepares a statement.  types: object ids of the first parameters' types, 0 for one that the context decides."""

    name: str
    text: str
    types: tuple[int, ...] = ()


class Bind(msgspec.Struct, frozen=True, kw_only=True):
    """Makes a portal of a prepared statement and its parameters.

    formats, result_formats: whether values are binary; none for text, one for all values, or one for each.
    """

    portal: str
    statement: str
    formats: tuple[bool, ...] = ()
    values: tuple[bytes | None, ...] = ()
    result_formats: tuple[bool, ...] = ()


class Describe(msgspec.Struct, frozen=True, kw_only=True):
    """Asks for the columns of a portal, or for the parameters and columns of a statement."""

    name: str
    is_portal: bool


class Execute(msgspec.Struct, frozen=True, kw_only=True):
    """Runs a portal, or continues it.  rows_max: 0 for all rows; is_described: a Describe of the portal has come directly before."""

    portal: str
    rows_max: int = 0
    is_described: bool = False


class Close(msgspec.Struct, frozen=True, kw_only=True):
    """Forgets a portal or a statement."""

    name: str
    is_portal: bool


class FunctionCall(msgspec.Struct, frozen=True, kw_only=True):
    """Calls a function by its oid.  arguments: in the form of a Bind, with one format for the result."""

    oid: int
    arguments: Bind


class Flush(msgspec.Struct, frozen=True):
    """Asks for all answers so far."""


class Sync(msgspec.Struct, frozen=True):
    """Ends a group of messages.  The node answers with ReadyForQuery, also after an error."""


class RunForm(msgspec.Struct, eq=False):
    """The messages that most clients send for a statement: perhaps a Parse, a Bind of the unnamed portal, its Execute, and Sync.

    They repeat with the same bytes, except for the values of the Bind and its length.
    """

    parse: Parse | None
    bind: Bind
    """Without its values."""
    execute: Execute
    start: tuple[bytes, int, bytes]
    """The bytes before the Bind's length field, the size of the request minus that length, and the bytes from there to the values."""
    tail: bytes
    """The bytes after the values."""
    layout: struct.Struct
    """Of the bytes before the values."""
    length_sizes: tuple[int, ...]
    """A 4 for each value."""
    first_layout: struct.Struct
    """Of the whole first request: constant bytes and values in turn.  It fits all requests whose values have the same lengths."""
    constants: tuple[bytes, ...]
    """Those bytes, which include all length fields."""
    bound: Any = None
    """For the connection: what it has found out when it last handled the Bind."""


class Run(msgspec.Struct, frozen=True):
    """The messages of a `RunForm`, with the values of their Bind."""

    form: RunForm
    values: tuple[bytes | None, ...]

    def messages(self) -> "list[ClientMessage]":
        """Return them one by one."""
        bind = msgspec.structs.replace(self.form.bind, values=self.values)
        return [each for each in (self.form.parse, bind, self.form.execute, Sync()) if each is not None]


class Terminate(msgspec.Struct, frozen=True):
    """Ends the session."""


class CopyData(msgspec.Struct, frozen=True, kw_only=True):
    """A part of the rows of COPY.  It may end anywhere."""

    data: bytes


class CopyDone(msgspec.Struct, frozen=True):
    """The end of the rows of COPY."""


class CopyFail(msgspec.Struct, frozen=True, kw_only=True):
    """The client cannot send the rest of the rows."""

    reason: str


class TooLarge(msgspec.Struct, frozen=True, kw_only=True):
    """Stands for a message that was dropped because of its size.  instead_of: its class."""

    instead_of: type
    size_bytes: int


class NotUtf8(msgspec.Struct, frozen=True, kw_only=True):
    """Stands for a message with a text that is not UTF-8.  instead_of: its class."""

    instead_of: type
    reason: str


_WITH_TEXTS: dict[int, type] = dict(zip(b"QPBDECf", (Query, Parse, Bind, Describe, Execute, Close, CopyFail)))
DROPPABLE: dict[int, type] = {ord("Q"): Query, ord("P"): Parse, ord("B"): Bind, ord("d"): CopyData, ord("F"): FunctionCall}
"""The messages whose size depends on the user's statement or data, by type."""

_PARSE, _BIND, _QUERY, _COPY_DATA = b"PBQd"
_REPEATED = frozenset(b"PDESCH")
"""Types of the messages that clients send again and again with the same bytes, so that their decoding is cached."""
CACHED_MAX, CACHED_BYTES_MAX = 1_024, 4_096
FORMS_MAX = 128
"""Forms of Runs that a connection keeps."""
LAYOUT_VALUES_MAX = 16
"""More values rarely repeat all their lengths."""
_HEAD = struct.Struct(">BI")
_RUN_END = message(b"E", bytes(5)) + message(b"S")
_RUN_ENDS = {_RUN_END: Execute(portal=""), message(b"D", b"P\0") + _RUN_END: Execute(portal="", is_described=True)}
"""What follows the Bind of a Run."""

FirstMessage: TypeAlias = Startup | CancelRequest | EncryptionRequest
ClientMessage: TypeAlias = (
    Query
    | Parse
    | Bind
    | Describe
    | Execute
    | Close
    | FunctionCall
    | Flush
    | Sync
    | Run
    | Terminate
    | CopyData
    | CopyDone
    | CopyFail
    | TooLarge
    | NotUtf8
)


def decode_first(data: bytes) -> FirstMessage:
    """Decode the first message of a connection, without its length.  Raises ProtocolError."""
    fields = Fields(data)
    code = fields.int32()
    if code == CANCEL_CODE:
        return CancelRequest(pid=fields.int32(), secret=fields.int32() & 0xFFFFFFFF)
    if code in (SSL_CODE, GSS_CODE):
        return EncryptionRequest(is_tls=code == SSL_CODE)
    if code >> 16 != VERSION_3:
        raise ProtocolError(f"unsupported frontend protocol {code >> 16}.{code & 0xFFFF}: server supports 3.0")
    parameters = {}
    while name := fields.text():
        parameters[name] = fields.text()
    fields.end()
    return Startup(minor=code & 0xFFFF, parameters=parameters)


def decode_request(data: bytes, forms: dict[bytes, RunForm]) -> Query | Run | None:
    """Decode bytes that are exactly one valid Query or Run, as most reads are.  Return None for all others.

    forms: a cache for one connection, by the name or the text of the statement.
    """
    try:
        if data[0] == _QUERY:
            is_whole = data.find(0, HEAD_BYTES) == len(data) - 1 == _HEAD.unpack_from(data)[1]
            return Query(text=data[HEAD_BYTES:-1].decode()) if is_whole else None
        if (form := forms.get(key := data[HEAD_BYTES : data.find(0, HEAD_BYTES + 1)])) is None:
            return _first_run(data, forms, key)
        if len(data) == form.first_layout.size and (fields := form.first_layout.unpack(data))[::2] == form.constants:
            return Run(form, fields[1::2])
        if len(data) > form.layout.size:
            (before, outside, head), read = form.start, BytesIO(data).read
            if form.layout.unpack(read(form.layout.size)) == (before, len(data) - outside, head):
                # A NULL, or a wrong length, takes the tail too.
                values = tuple([read(int.from_bytes(read(size))) for size in form.length_sizes])
                if read() == form.tail:
                    return Run(form, values)
        return _first_run(data, forms, key)
    except IndexError, struct.error, UnicodeDecodeError, ProtocolError:
        return None


def _first_run(data: bytes, forms: dict[bytes, RunForm], key: bytes) -> Run | None:
    """Decode a Run field by field, and keep its form."""
    at = _HEAD.unpack_from(data)[1] + 1 if data[0] == _PARSE else 0
    kind, length = _HEAD.unpack_from(data, at)
    end = at + 1 + length
    if kind != _BIND or at > CACHED_BYTES_MAX or (execute := _RUN_ENDS.get(data[end:])) is None or data[at + HEAD_BYTES]:
        return None
    parse: Any = _decode_repeated(_PARSE, data[HEAD_BYTES:at]) if at else None
    bind = _bind(data[at + HEAD_BYTES : end])
    values_at = data.index(0, at + HEAD_BYTES + 1) + 5 + 2 * len(bind.formats)
    start, tail = (data[: at + 1], len(data) - length, data[at + HEAD_BYTES : values_at]), data[end - 2 - 2 * len(bind.result_formats) :]
    if (form := forms.get(key)) is None or (form.start, form.tail) != (start, tail):
        layout, sizes = struct.Struct(f">{at + 1}sI{len(start[2])}s"), (4,) * len(bind.values)
        whole = _layout_of(values_at, bind.values, len(tail))
        constants = whole.unpack_from(data)[::2]
        form = RunForm(parse, msgspec.structs.replace(bind, values=()), execute, start, tail, layout, sizes, whole, constants)
        if len(forms) >= FORMS_MAX:
            forms.clear()
        if values_at + len(tail) + 8 * len(sizes) <= CACHED_BYTES_MAX:
            forms[key] = form
    return Run(form, bind.values)


def _layout_of(head_bytes: int, values: tuple[bytes | None, ...], tail_bytes: int) -> struct.Struct:
    """Return a `RunForm.first_layout`.  With a NULL or many values it is empty, and so fits no request."""
    if None in values or len(values) > LAYOUT_VALUES_MAX:
        return struct.Struct("")
    sizes = [*[size for value in values for size in (4, len(value or b""))], tail_bytes]
    sizes[0] += head_bytes
    return struct.Struct("".join([f"{size}s" for size in sizes]))


def decode_messages(messages: list[tuple[int, bytes]]) -> list[ClientMessage]:
    """Decode a client's messages, each given by its type and its fields.  Raises ProtocolError."""
    found: list[ClientMessage] = []
    for kind, data in messages:
        try:
            if kind == _BIND:
                decoded: ClientMessage = _bind(data)
            else:
                decoded = (_decode_repeated if kind in _REPEATED and len(data) <= CACHED_BYTES_MAX else _decode)(kind, data)
        except NotUtf8Error as error:
            decoded = NotUtf8(instead_of=_WITH_TEXTS[kind], reason=str(error))
        if type(decoded) is Execute and found and found[-1] == Describe(name=decoded.portal, is_portal=True):
            found[-1] = msgspec.structs.replace(decoded, is_described=True)
        else:
            found.append(decoded)
    return found


def joined_rows(messages: list[tuple[int, bytes]]) -> list[tuple[int, bytes]]:
    """Join adjacent CopyData messages, before they are decoded.  Many clients send one for each row."""
    found: list[tuple[int, bytes]] = []
    for kind, group in groupby(messages, itemgetter(0)):
        same = list(group)
        found += [(kind, b"".join([body for _, body in same]))] if kind == _COPY_DATA else same
    return found


def _decode(kind: int, data: bytes) -> ClientMessage:
    decode = _DECODERS.get(kind)
    if decode is None:
        raise ProtocolError(f"invalid frontend message type {kind}")
    found = decode(fields := Fields(data))
    fields.end()
    return found


_decode_repeated = lru_cache(CACHED_MAX)(_decode)


def _parse(fields: Fields) -> Parse:
    return Parse(name=fields.text(), text=fields.text(), types=fields.numbers("I"))


def _bind(data: bytes) -> Bind:
    """Decode a Bind.  Only its values differ between the runs of a statement, so the parts around them are decoded once."""
    try:
        at = data.index(0, data.index(0) + 1)
        at += 5 + 2 * _COUNT.unpack_from(data, at + 1)[0]
    except ValueError, struct.error:
        raise ProtocolError("a message ends in the middle of a field") from None
    read, values = BytesIO(data).read, []
    portal, statement, formats, places = (_cached_bind_head if at <= CACHED_BYTES_MAX else _bind_head)(read(at))
    for _ in places:
        # A value that is cut off leaves nothing for the formats of the result, which fail then.
        values.append(None if (size := read(4)) == _NULL else read(int.from_bytes(size)))
    results = (_cached_formats if len(rest := read()) <= CACHED_BYTES_MAX else _formats)(rest)
    return Bind(portal=portal, statement=statement, formats=formats, values=tuple(values), result_formats=results)


def _bind_head(data: bytes) -> tuple[str, str, tuple[bool, ...], range]:
    """Decode the names of a Bind, the formats of its values, and their places."""
    portal, statement, rest = data.split(b"\0", 2)
    formats, count = _formats(rest[:-2]), int.from_bytes(rest[-2:])
    if 1 < len(formats) != count:
        raise ProtocolError(f"bind message has {len(formats)} parameter formats but {count} parameters")
    return decode_text(portal), decode_text(statement), formats, range(count)


def _formats(data: bytes) -> tuple[bool, ...]:
    """Decode a number of format codes, and the codes."""
    fields = Fields(data)
    codes = fields.numbers("H")
    fields.end()
    if max(codes, default=0) > 1:
        raise ProtocolError("a format code is neither 0 (text) nor 1 (binary)")
    return tuple(map(bool, codes))


_cached_bind_head, _cached_formats = lru_cache(CACHED_MAX)(_bind_head), lru_cache(CACHED_MAX)(_formats)


def _is_portal(fields: Fields) -> bool:
    kind = fields.take(1)
    if kind not in (b"P", b"S"):
        raise ProtocolError(f"{kind!r} is neither a portal (P) nor a statement (S)")
    return kind == b"P"


def _function_call(fields: Fields) -> FunctionCall:
    oid, rest = fields.int32() & 0xFFFFFFFF, fields.rest()
    # After two empty names, a Bind has the same fields, except that it counts the formats of its result.
    return FunctionCall(oid=oid, arguments=_bind(b"".join([b"\0\0", rest[:-2], b"\0\1", rest[-2:]])))


def _copy_data(fields: Fields) -> CopyData:
    return CopyData(data=fields.rest())


_DECODERS: dict[int, Callable[[Fields], ClientMessage]] = {
    DROPPED: lambda fields: TooLarge(instead_of=DROPPABLE[fields.take(1)[0]], size_bytes=fields.int32()),
    ord("Q"): lambda fields: Query(text=fields.text()),
    ord("P"): _parse,
    ord("D"): lambda fields: Describe(is_portal=_is_portal(fields), name=fields.text()),
    ord("E"): lambda fields: Execute(portal=fields.text(), rows_max=fields.int32()),
    ord("C"): lambda fields: Close(is_portal=_is_portal(fields), name=fields.text()),
    ord("F"): _function_call,
    ord("H"): lambda fields: Flush(),
    ord("S"): lambda fields: Sync(),
    ord("X"): lambda fields: Terminate(),
    ord("d"): _copy_data,
    ord("c"): lambda fields: CopyDone(),
    ord("f"): lambda fields: CopyFail(reason=fields.text()),
}


# The node's messages, encoded.

ACCEPTS_TLS, REFUSES_ENCRYPTION = b"S", b"N"
AUTHENTICATION_OK = message(b"R", b"\0\0\0\0")
PASSWORD_MESSAGE = ord("p")
"""Type of the client's messages about its password."""
PARSE_COMPLETE, BIND_COMPLETE, CLOSE_COMPLETE = message(b"1"), message(b"2"), message(b"3")
NO_DATA, EMPTY_QUERY, PORTAL_SUSPENDED = message(b"n"), message(b"I"), message(b"s")
COPY_DONE = message(b"c")
READY = {
    TransactionStatus.NONE: message(b"Z", b"I"),
    TransactionStatus.ACTIVE: message(b"Z", b"T"),
    TransactionStatus.FAILED: message(b"Z", b"E"),
}
_LENGTH, _COUNT = struct.Struct(">i"), struct.Struct(">H")
_NULL = _LENGTH.pack(-1)
_COLUMN = struct.Struct(">IhIhih")
COLUMNS_MAX = 32_767


class ColumnDescription(msgspec.Struct, frozen=True, kw_only=True):
    """A column in RowDescription.  type_id, size, modifier: as pg_type.oid, pg_type.typlen and pg_attribute.atttypmod.

    relation, attribute: see `ResultColumn`.
    """

    name: str
    type_id: int
    size: int
    modifier: int
    is_binary: bool
    relation: int = 0
    attribute: int = 0


def text_field(text: str) -> bytes:
    """Encode a text, which ends with a zero byte."""
    return text.encode(errors="replace").replace(b"\0", b"?") + b"\0"


def parameter_status(name: str, value: str) -> bytes:
    """Encode the value of a reported setting."""
    return message(b"S", text_field(name), text_field(value))


def backend_key(pid: int, secret: int) -> bytes:
    """Encode BackendKeyData, the key of a CancelRequest: two numbers of 32 bits."""
    return message(b"K", struct.pack(">II", pid, secret))


def offer_mechanisms(mechanisms: Sequence[str]) -> bytes:
    """Encode the SASL mechanisms by which the client may prove its password."""
    return message(b"R", struct.pack(">i", 10), *map(text_field, mechanisms), b"\0")


def challenge(data: str, *, is_final: bool) -> bytes:
    """Encode a message of the SASL mechanism."""
    return message(b"R", struct.pack(">i", 12 if is_final else 11), data.encode())


def decode_mechanism(data: bytes) -> tuple[str, str]:
    """Decode the mechanism that a client chooses, and its first message.  Raises ProtocolError."""
    fields = Fields(data)
    mechanism, first = fields.text(), fields.value()
    fields.end()
    return mechanism, decode_text(first or b"")


def negotiate_version(minor: int, unknown: Sequence[str]) -> bytes:
    """Encode the newest version that the node speaks, and the options of the protocol that it does not know."""
    return message(b"v", struct.pack(">hhi", VERSION_3, minor, len(unknown)), *map(text_field, unknown))


def row_description(columns: Sequence[ColumnDescription]) -> bytes:
    """Encode the columns of a result."""
    fields = [struct.pack(">h", len(columns))]
    for column in columns:
        origin, type_ = (column.relation, column.attribute), (column.type_id, column.size, column.modifier)
        fields += [text_field(column.name), _COLUMN.pack(*origin, *type_, column.is_binary)]
    return message(b"T", *fields)


def parameter_description(type_ids: Sequence[int]) -> bytes:
    """Encode the types of a statement's parameters."""
    return message(b"t", struct.pack(f">H{len(type_ids)}I", len(type_ids), *type_ids))


def copy_row(values: Sequence[bytes | None]) -> bytes:
    """Encode a row of a binary COPY."""
    fields = [len(values).to_bytes(2, "big")]
    for value in values:
        if value is None:
            fields.append(_NULL)
        else:
            fields += (_LENGTH.pack(len(value)), value)
    return message(b"d", *fields)


@lru_cache(CACHED_MAX)
def command_complete(tag: str) -> bytes:
    """Encode the end of a statement."""
    return message(b"C", text_field(tag))


def function_result(value: bytes | None) -> bytes:
    """Encode the answer to a FunctionCall."""
    return message(b"V", _NULL) if value is None else message(b"V", _LENGTH.pack(len(value)), value)


def copy_response(*, is_from_client: bool, columns: int, is_binary: bool) -> bytes:
    """Encode CopyInResponse or CopyOutResponse."""
    return message(b"G" if is_from_client else b"H", struct.pack(f">bh{columns}h", is_binary, columns, *[is_binary] * columns))


def copy_data(data: bytes) -> bytes:
    """Encode a part of the rows of COPY."""
    return message(b"d", data)


def error_response(error: SqlError, *, is_fatal: bool = False) -> bytes:
    """Encode an error.  is_fatal: it ends the session."""
    severity = "FATAL" if is_fatal else "ERROR"
    optional = {
        b"D": error.detail,
        b"H": error.hint,
        b"P": None if error.position is None else str(error.position),
        b"s": error.schema,
        b"t": error.table,
        b"c": error.column,
        b"n": error.constraint,
        b"d": error.datatype,
        b"W": error.context,
        b"R": error.routine,
    }
    return b"".join(map(notice_response, error.notices)) + _report(b"E", severity, error.sqlstate, error.message, optional)


def notice_response(notice: Notice) -> bytes:
    """Encode a message for the user that is no error."""
    return _report(b"N", notice.severity, notice.sqlstate, notice.message, {b"D": notice.detail, b"H": notice.hint, b"W": notice.context})


def notification_response(pid: int, channel: str, payload: str) -> bytes:
    """Encode a notification for a client that listens."""
    return message(b"A", struct.pack(">I", pid), text_field(channel), text_field(payload))


def _report(kind: bytes, severity: str, sqlstate: str, text: str, optional: dict[bytes, str | None]) -> bytes:
    fields = {b"S": severity, b"V": severity, b"C": sqlstate, b"M": text, **optional}
    return message(kind, *[code + text_field(value) for code, value in fields.items() if value is not None], b"\0")
