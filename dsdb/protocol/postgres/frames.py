"""Splits a client's bytes into messages, and reads the fields of one.

Invariants:
- The reader keeps at most one message and one received chunk.  It rejects a message by its length, before it stores the bytes.
- A statement or rows above the limit are dropped as they arrive, so that the session can go on with the next message.
"""

import struct

from dsdb.protocol.errors import ProtocolError
from dsdb.sql.types.encodings import invalid_bytes

_INT32, _HEAD = struct.Struct(">i"), struct.Struct(">Bi")
HEAD_BYTES = 5
STARTUP_BYTES_MAX = 10_000
"""Maximum size of the first message, as in PostgreSQL."""
DROPPED_BYTES_MAX = 1 << 30
"""Maximum size of a message that is dropped.  PostgreSQL takes no larger one, so such a length is probably garbage."""
DROPPED = -1
"""The type that the reader gives to a dropped message.  Its fields are the head of the message."""


class NotUtf8Error(ProtocolError):
    """A text in a message is not UTF-8."""


class MessageReader:
    """Splits a byte stream into messages."""

    def __init__(self, *, message_bytes_max: int, droppable: bytes = b"") -> None:
        """droppable: the types of messages that are dropped if they are too large."""
        self._bytes_max = message_bytes_max
        self._droppable = droppable
        self._partial = bytearray()
        self.bytes_to_drop = 0
        """Bytes of a dropped message that have not arrived yet."""
        self.whole_bytes_max = message_bytes_max
        """The largest read that the caller may decode by itself; -1 while this reader is in the middle of a message."""
        self.announced_bytes = 0
        """Size of the incomplete message; 0 if there is none, or its length is unknown."""

    def receive(self, data: bytes) -> list[tuple[int, bytes]]:
        """Return the type and the fields of each message that these bytes complete, or whose head shows that it is dropped.

        Raises ProtocolError if another one is too large.
        """
        if self._partial:
            self._partial += data
            self.announced_bytes = 0 if len(self._partial) < HEAD_BYTES else self._length(self._partial, 0)
            if len(self._partial) < HEAD_BYTES or len(self._partial) < self.announced_bytes <= 1 + self._bytes_max:
                return []
            data, self._partial, self.announced_bytes = bytes(self._partial), bytearray(), 0
        found, at, size, bytes_max = [], self.bytes_to_drop, len(data), self._bytes_max
        while at + HEAD_BYTES <= size:
            kind, length = _HEAD.unpack_from(data, at)
            end = at + 1 + length
            if not 4 <= length <= bytes_max:
                self._length(data, at)  # raises unless the message may be dropped
                found.append((DROPPED, data[at : at + HEAD_BYTES]))
            elif end > size:
                self.announced_bytes = 1 + length
                break
            else:
                found.append((kind, data[at + HEAD_BYTES : end]))
            at = end
        self.bytes_to_drop = at - size if at > size else 0
        if at < size:
            self._partial += data[at:]
        self.whole_bytes_max = bytes_max if at == size else -1
        return found

    def _length(self, data: bytes | bytearray, at: int) -> int:
        """Return the size of the message that begins at a position, with its head."""
        length: int = _INT32.unpack_from(data, at + 1)[0]
        if not 4 <= length <= self._bytes_max and not (4 <= length <= DROPPED_BYTES_MAX and data[at] in self._droppable):
            raise ProtocolError(f"a message of {length} bytes is announced, at most {self._bytes_max} are allowed")
        return 1 + length


class Fields:
    """A cursor over the fields of a message.  All methods raise ProtocolError if the message is too short or invalid."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def count(self) -> int:
        """Take a number of things, up to 65,535."""
        return int.from_bytes(self.take(2), "big")

    def numbers(self, letter: str) -> tuple[int, ...]:
        """Take a count, and so many integers.  letter: their format in `struct`."""
        form = f">{self.count()}{letter}"
        return struct.unpack(form, self.take(struct.calcsize(form)))

    def int32(self) -> int:
        """Take a 32-bit integer."""
        return int.from_bytes(self.take(4), "big", signed=True)

    def take(self, size: int) -> bytes:
        """Take a number of bytes."""
        end = self._at + size
        if size < 0 or end > len(self._data):
            raise ProtocolError("a message ends in the middle of a field")
        part = self._data[self._at : end]
        self._at = end
        return part

    def rest(self) -> bytes:
        """Take all bytes that are left."""
        return self.take(len(self._data) - self._at)

    def text(self) -> str:
        """Take a text that ends with a zero byte."""
        end = self._data.find(b"\0", self._at)
        if end < 0:
            raise ProtocolError("a text in a message has no end")
        part = self._data[self._at : end]
        self._at = end + 1
        return decode_text(part)

    def value(self) -> bytes | None:
        """Take a value with its length, None for NULL."""
        size = self.int32()
        return None if size == -1 else self.take(size)

    def end(self) -> None:
        """Check that no field is left."""
        if self._at != len(self._data):
            raise ProtocolError("a message is longer than its fields")


def decode_text(data: bytes) -> str:
    """Decode UTF-8.  Raises NotUtf8Error."""
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise NotUtf8Error(invalid_bytes(data[error.start : error.end])) from None


def message(kind: bytes, *fields: bytes) -> bytes:
    """Encode a message from its type and its encoded fields."""
    body = b"".join(fields)
    return kind + _INT32.pack(len(body) + 4) + body
