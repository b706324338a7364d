"""The whole keyspace, in one drawing.

    ┌ b""           KEY_MIN
    │ 01 …          (unused: replica-local data is in other families of the engine, not in the keyspace)
    │ 02 <end key>  meta: range descriptors by end key      ┐ range 1, the *system range*: its replicas are where a
    │ 03 <tag> …    system: nodes, catalogue, oracle, jobs  ┘ router starts, and it is never split
    │ 10 <database id> <table id> <index id> <columns …>    tables: one key for each row and each index entry
    └ ff ff         KEY_MAX

Invariants:
- No stored key is a prefix of another one, because ids and text are self-delimiting, and all keys under a tag have the same shape.
  So all versions of a key, which append a timestamp to it, are adjacent (`mvcc`).
- A span is half-open: start ≤ key < end.
- Ids of databases, tables and indexes are never reused.
"""

from collections.abc import Iterable
from typing import NamedTuple

from dsdb.storage.errors import KeyFormatError

KEY_MIN = b""
META_PREFIX = b"\x02"
SYSTEM_PREFIX = b"\x03"
TABLE_PREFIX = b"\x10"
KEY_MAX = b"\xff\xff"
SYSTEM_END = TABLE_PREFIX
"""End of the system range, and start of the tables."""
INDEX_PREFIX_BYTES = 7
"""The keys of an index share so many bytes, which tell it from other indexes if ids are small."""


class Span(NamedTuple):
    """The keys from `start` up to, but not including, `end`."""

    start: bytes
    end: bytes

    def contains(self, key: bytes) -> bool:
        """Return whether a key is in the span."""
        return self.start <= key < self.end

    def covers(self, other: "Span") -> bool:
        """Return whether the span includes all of `other`."""
        return self.start <= other.start and other.end <= self.end

    def overlaps(self, other: "Span") -> bool:
        """Return whether the spans have a key in common."""
        return self.start < other.end and other.start < self.end

    def clipped(self, other: "Span") -> "Span":
        """Return the intersection, which is empty (start ≥ end) if the spans do not overlap."""
        return Span(max(self.start, other.start), min(self.end, other.end))

    @property
    def is_empty(self) -> bool:
        """Whether the span contains no key."""
        return self.start >= self.end


EVERYTHING = Span(KEY_MIN, KEY_MAX)


def prefix_end(prefix: bytes) -> bytes:
    """Return the end of the span of all keys that start with `prefix`."""
    stripped = prefix.rstrip(b"\xff")
    if not stripped:
        return KEY_MAX
    return stripped[:-1] + bytes((stripped[-1] + 1,))


def key_after(key: bytes) -> bytes:
    """Return the least byte string above `key`."""
    return key + b"\x00"


def point_span(key: bytes) -> Span:
    """Return the span that contains only `key`."""
    return tuple.__new__(Span, (key, key + b"\x00"))  # twice as fast as calling the class


def prefix_span(prefix: bytes) -> Span:
    """Return the span of all keys that start with `prefix`."""
    return Span(prefix, prefix_end(prefix))


def joined_spans(spans: Iterable[Span]) -> list[Span]:
    """Join overlapping and adjacent spans; the result ascends."""
    found: list[Span] = []
    for span in sorted(spans):
        if found and span.start <= found[-1].end:
            if span.end > found[-1].end:
                found[-1] = Span(found[-1].start, span.end)
        else:
            found.append(span)
    return found


def encode_id(number: int) -> bytes:
    """Encode an id (≥ 0) in an order-preserving form: one length byte, then big-endian bytes without leading zeros."""
    length = (number.bit_length() + 7) // 8
    return bytes((length,)) + number.to_bytes(length, "big")


def decode_id(key: bytes, offset: int) -> tuple[int, int]:
    """Decode the id at `offset`.  Returns it and the offset after it.  Raises KeyFormatError."""
    end = offset + 1 + key[offset] if offset < len(key) else len(key) + 1
    if end > len(key) or key[offset] > 8:
        raise KeyFormatError(f"no id at byte {offset} of key {key.hex()}")
    return int.from_bytes(key[offset + 1 : end], "big"), end


def escape(raw: bytes) -> bytes:
    """Encode bytes in a self-delimiting, order-preserving form: 00 becomes 00 ff, and 00 01 ends them."""
    return raw.replace(b"\x00", b"\x00\xff") + b"\x00\x01"


def meta_key(end_key: bytes) -> bytes:
    """Return the meta key of the range that ends at `end_key`."""
    return META_PREFIX + escape(end_key)


def system_key(tag: str, *parts: int | str) -> bytes:
    """Return a system key, for example system_key("node", 3).  All keys of a tag must have parts of the same types."""
    out = bytearray(SYSTEM_PREFIX)
    for part in (tag, *parts):
        if isinstance(part, int):
            out += encode_id(part)
        else:
            out += escape(part.encode())
    return bytes(out)


def table_prefix(database_id: int, table_id: int) -> bytes:
    """Return the prefix of all keys of a table."""
    return TABLE_PREFIX + encode_id(database_id) + encode_id(table_id)


def index_prefix(database_id: int, table_id: int, index_id: int) -> bytes:
    """Return the prefix of all keys of an index.  Index 1 is the first primary index of a table."""
    return TABLE_PREFIX + encode_id(database_id) + encode_id(table_id) + encode_id(index_id)


def token_key(key: bytes) -> bytes:
    """Return the key of a row's version token (`dsdb.sql.session.commands.row_versions`).  Index 0 of the row's table has these."""
    database_id, table_id, _, _ = decode_index_prefix(key)
    return index_prefix(database_id, table_id, 0) + key.removeprefix(table_prefix(database_id, table_id))


def decode_index_prefix(key: bytes) -> tuple[int, int, int, int]:
    """Return the database id, table id and index id of a table key, and the offset of its columns.  Raises KeyFormatError."""
    if not key.startswith(TABLE_PREFIX):
        raise KeyFormatError(f"not a table key: {key.hex()}")
    database_id, offset = decode_id(key, 1)
    table_id, offset = decode_id(key, offset)
    index_id, offset = decode_id(key, offset)
    return database_id, table_id, index_id, offset


def index_span_of(key: bytes) -> Span:
    """Return the span of the index that a key belongs to; all keys if it belongs to none."""
    try:
        return prefix_span(key[: decode_index_prefix(key)[3]])
    except KeyFormatError:
        return EVERYTHING
