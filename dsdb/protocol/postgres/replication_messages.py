"""Encodes what a publisher streams, and decodes the replies of its consumer.

    CopyBothResponse ▸ CopyData*        to the consumer:  XLogData with one message of pgoutput | keepalive
                                        from it:          standby status update | hot standby feedback
    pgoutput:   Begin [Origin] ([Type* Relation] Insert | Update | Delete | Truncate)* Commit

Times are microseconds since the Unix epoch.  Names are bytes in the client's encoding.  The formats are those of PostgreSQL's manual,
"Streaming Replication Protocol" and "Logical Replication Message Formats".
"""

import struct
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from dsdb.protocol.postgres.frames import message
from dsdb.sql.errors import ProtocolViolationError

COPY_BOTH = message(b"W", struct.pack(">bh", 0, 0))
NULL = b"n"
"""A value of a tuple that is NULL, or left out of a key."""

_EPOCH_US = 946_684_800_000_000
"""The protocol counts from the year 2000."""
_DATA_HEAD = struct.Struct(">cicQQq")
_KEEPALIVE = struct.Struct(">cQq?")
_STATUS = struct.Struct(">xQQQq?")
_FEEDBACK_BYTES = 25
_BEGIN = struct.Struct(">cQqI")
_COMMIT = struct.Struct(">cxQQq")
_RESTART_IDENTITY = 2
VALUE_HEAD = struct.Struct(">ci")
"""`t` or `b`, and the length of a value."""


class StandbyStatus(NamedTuple):
    """The positions up to which a consumer has received, stored and applied the stream."""

    written: int
    flushed: int
    applied: int
    time_us: int
    wants_reply: bool


class RelationColumn(NamedTuple):
    """A column in a Relation message.  is_key: it belongs to the replica identity."""

    name: bytes
    is_key: bool
    type_oid: int
    modifier: int


def data_messages(messages: Iterable[tuple[int, bytes]], now_us: int) -> bytes:
    """Encode messages of pgoutput, each with its position, as CopyData."""
    pack, size, time = _DATA_HEAD.pack, _DATA_HEAD.size - 1, now_us - _EPOCH_US
    # PostgreSQL's subscriber takes the second position for received too, so it must not lie further on.
    return b"".join([pack(b"d", size + len(data), b"w", position, position, time) + data for position, data in messages])


def keepalive(position: int, now_us: int, *, wants_reply: bool) -> bytes:
    """Encode, as CopyData, that all transactions before a position were sent."""
    return message(b"d", _KEEPALIVE.pack(b"k", position, now_us - _EPOCH_US, wants_reply))


def decode_replies(data: bytes) -> list[StandbyStatus]:
    """Decode the contents of one or more CopyData of a consumer.  Raises ProtocolViolationError."""
    found, at = [], 0
    while at < len(data):
        kind = data[at : at + 1]
        size = {b"r": _STATUS.size, b"h": _FEEDBACK_BYTES}.get(kind)
        if size is None or at + size > len(data):
            raise ProtocolViolationError(f"invalid standby message of type {kind.hex()}")
        if kind == b"r":
            written, flushed, applied, time, wants_reply = _STATUS.unpack_from(data, at)
            found.append(StandbyStatus(written, flushed, applied, time + _EPOCH_US, wants_reply))
        at += size
    return found


# ---- pgoutput ----


def begin_message(position: int, time_us: int, transaction_id: int) -> bytes:
    """Encode the begin of the transaction that commits at a position."""
    return _BEGIN.pack(b"B", position, time_us - _EPOCH_US, transaction_id)


def commit_message(position: int, end: int, time_us: int) -> bytes:
    """Encode the end of a transaction.  end: where a consumer that has it continues."""
    return _COMMIT.pack(b"C", position, end, time_us - _EPOCH_US)


def origin_message(name: str, position: int) -> bytes:
    """Encode that the transaction has come from another server, where it had a position."""
    return b"O%b%b\0" % (position.to_bytes(8), name.encode())


def type_message(oid: int, schema: bytes, name: bytes) -> bytes:
    """Encode the name of a type that is not built in.  schema: empty for pg_catalog."""
    return b"Y%b%b\0%b\0" % (oid.to_bytes(4), schema, name)


def relation_message(oid: int, schema: bytes, name: bytes, identity: str, columns: Sequence[RelationColumn]) -> bytes:
    """Encode the name and the columns of a table.  identity: as in pg_class.relreplident."""
    described = [b"%c%b\0%b" % (each.is_key, each.name, struct.pack(">Ii", each.type_oid, each.modifier)) for each in columns]
    return b"R%b%b\0%b\0%b%b%b" % (oid.to_bytes(4), schema, name, identity.encode(), len(columns).to_bytes(2), b"".join(described))


def insert_message(oid: int, new: Sequence[bytes]) -> bytes:
    """Encode a new row.  Each value is NULL, or a VALUE_HEAD and its bytes."""
    return b"I%bN%b" % (oid.to_bytes(4), _tuple(new))


def update_message(oid: int, old: Sequence[bytes] | None, new: Sequence[bytes], *, is_whole: bool) -> bytes:
    """Encode a changed row.  old: None if its key stays; is_whole: `old` has all values, and not only the key."""
    return b"U%b%bN%b" % (oid.to_bytes(4), b"" if old is None else _old_tuple(old, is_whole), _tuple(new))


def delete_message(oid: int, old: Sequence[bytes], *, is_whole: bool) -> bytes:
    """Encode a deleted row.  is_whole: as for `update_message`."""
    return b"D%b%b" % (oid.to_bytes(4), _old_tuple(old, is_whole))


def truncate_message(oids: Sequence[int], *, restarts_identity: bool) -> bytes:
    """Encode that tables were emptied."""
    return struct.pack(f">ciB{len(oids)}I", b"T", len(oids), _RESTART_IDENTITY * restarts_identity, *oids)


def _old_tuple(values: Sequence[bytes], is_whole: bool) -> bytes:
    return (b"O" if is_whole else b"K") + _tuple(values)


def _tuple(values: Sequence[bytes]) -> bytes:
    return len(values).to_bytes(2) + b"".join(values)
