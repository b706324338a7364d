"""Decodes the stream of logical replication, version 1 of `pgoutput` with values as text, and encodes the subscriber's answer.

    Keepalive*  Begin  [OriginMessage]  ( [Relation] Change | Truncate )*  Commit  Keepalive*  Begin …

The formats are those of "Streaming Replication Protocol" and "Logical Replication Message Formats" in PostgreSQL's manual.
Times are microseconds since 1970 here, and since 2000 on the wire.
"""

import struct
from types import EllipsisType
from typing import TypeAlias

import msgspec

from dsdb.sql.errors import ProtocolViolationError
from dsdb.sql.ports.publishers import SourceColumns

_EPOCH_US = 946_684_800_000_000
_HEADER = struct.Struct(">cQQq")
_KEEPALIVE = struct.Struct(">cQq?")
_STATUS = struct.Struct(">cQQQq?")
_INT32 = struct.Struct(">I").unpack_from
_TEXT, _NULL, _UNCHANGED, _NEW = b"tnuN"
_INSERT, _UPDATE, _DELETE = b"IUD"
_RESTART_IDENTITY = 2

Texts: TypeAlias = list[str | EllipsisType | None]
"""The values of a row.  The ellipsis stands for a long one that has not changed."""


class Keepalive(msgspec.Struct, frozen=True):
    """All transactions that committed below `lsn` have been sent, unless one is being sent."""

    lsn: int


class Begin(msgspec.Struct, frozen=True):
    """The start of a transaction.  lsn: of its commit."""

    lsn: int


class OriginMessage(msgspec.Struct, frozen=True):
    """The source has itself received this transaction by replication."""


class Relation(msgspec.Struct, frozen=True):
    """How the next changes of a table come.  identity: the numbers of the columns that identify a row."""

    oid: int
    schema: str
    name: str
    columns: SourceColumns
    identity: tuple[int, ...]


class Change(msgspec.Struct, frozen=True):
    """An INSERT, which has no old row; an UPDATE; or a DELETE, which has no new one.  Of the old row only the identity counts."""

    oid: int
    old: Texts | None
    new: Texts | None


class Truncate(msgspec.Struct, frozen=True):
    """A TRUNCATE of some tables, among them all that it has cascaded to."""

    oids: tuple[int, ...]
    restarts_identity: bool


class Commit(msgspec.Struct, frozen=True):
    """The end of a transaction.  end_lsn: the position after it."""

    end_lsn: int
    committed_us: int


Message: TypeAlias = Keepalive | Begin | OriginMessage | Relation | Change | Truncate | Commit


def status_update(received_lsn: int, applied_lsn: int, now_us: int, *, wants_reply: bool) -> bytes:
    """Encode the message that lets the source forget its log below `applied_lsn`."""
    return _STATUS.pack(b"r", received_lsn, applied_lsn, applied_lsn, now_us - _EPOCH_US, wants_reply)


def sent_at(data: bytes) -> int:
    """Return when a message that `decode` has accepted left the source."""
    sent: int = _KEEPALIVE.unpack(data)[2] if data[:1] == b"k" else _HEADER.unpack_from(data)[3]
    return sent + _EPOCH_US


def decode(data: bytes) -> Message | None:
    """Decode one message of the copy mode; None for one that a subscriber does not need.  Raises ProtocolViolationError."""
    try:
        if data[:1] == b"w":
            kind = data[_HEADER.size]
            return _change(data, kind) if kind in (_INSERT, _UPDATE, _DELETE) else _other(data, chr(kind), _HEADER.size + 1)
        if data[:1] == b"k":
            return Keepalive(_KEEPALIVE.unpack(data)[1])
        raise ValueError(f"unknown kind {data[:1]!r}")
    except (struct.error, IndexError, ValueError) as error:
        raise ProtocolViolationError(f"the publisher sent an invalid message: {error}") from None


def _change(data: bytes, kind: int) -> Change:
    [oid], at = _INT32(data, _HEADER.size + 1), _HEADER.size + 5
    old = new = None
    if kind != _INSERT and data[at] in b"KO":
        old, at = _row(data, at + 1)
    if kind != _DELETE and data[at] == _NEW:
        new, at = _row(data, at + 1)
    if at != len(data) or (old if kind == _DELETE else new) is None:
        raise ValueError("a change has the wrong length")
    # An UPDATE that keeps the identity has no old row.
    return Change(oid, new if kind == _UPDATE and old is None else old, new)


def _row(data: bytes, at: int) -> tuple[Texts, int]:
    count, texts = data[at] << 8 | data[at + 1], Texts()
    at += 2
    for _ in range(count):
        form = data[at]
        if form == _TEXT:
            end = at + 5 + _INT32(data, at + 1)[0]
            texts.append(data[at + 5 : end].decode())
            at = end
        elif form in (_NULL, _UNCHANGED):
            texts.append(None if form == _NULL else ...)
            at += 1
        else:
            raise ValueError(f"a value has the unknown form {chr(form)!r}")
    return texts, at


def _other(data: bytes, kind: str, at: int) -> Message | None:
    match kind:
        case "B":
            return Begin(struct.unpack_from(">QqI", data, at)[0])
        case "C":
            _, _, end_lsn, committed = struct.unpack_from(">BQQq", data, at)
            return Commit(end_lsn, committed + _EPOCH_US)
        case "R":
            return _relation(data, at)
        case "T":
            count, options = struct.unpack_from(">IB", data, at)
            return Truncate(struct.unpack_from(f">{count}I", data, at + 5), bool(options & _RESTART_IDENTITY))
        case "O":
            return OriginMessage()
        case "Y" | "M":
            # The name of a type, and a message of an application.
            return None
    raise ValueError(f"unknown kind {kind!r}")


def _relation(data: bytes, at: int) -> Relation:
    [oid] = _INT32(data, at)
    schema, at = _string(data, at + 4)
    name, at = _string(data, at)
    _, count = struct.unpack_from(">cH", data, at)
    columns, identity, at = [], [], at + 3
    for number in range(count):
        identity += [number] if data[at] & 1 else []
        column, at = _string(data, at + 1)
        type_oid, modifier = struct.unpack_from(">Ii", data, at)
        columns.append((column, type_oid, modifier))
        at += 8
    return Relation(oid, schema or "pg_catalog", name, tuple(columns), tuple(identity))


def _string(data: bytes, at: int) -> tuple[str, int]:
    end = data.index(0, at)
    return data[at:end].decode(), end + 1
