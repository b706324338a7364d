"""The frames of node RPC, without I/O.

    8 bytes of magic and version, once, from the side that connects; then frames both ways:

    ┌───────────┬──────┬───────────┬───────────┬─────────┐
    │ u32 body  │ u8   │ u16       │ u32       │ payload │   integers little-endian; the length counts all that follows it
    │ length    │ kind │ method id │ call id   │         │
    └───────────┴──────┴───────────┴───────────┴─────────┘

Invariants:
- A body has at most FRAME_BYTES_MAX bytes.  A longer one, or one of an unknown kind, raises FrameError and ends the connection.
"""

import enum
import struct

import msgspec

from dsdb.rpc.errors import FrameError
from dsdb.storage import formats

RPC_MAGIC = b"DSDBRPC" + bytes([formats.RPC])
"""First bytes of a connection between nodes.  The last one is the version of this format."""

FRAME_BYTES_MAX = 64 * 1024 * 1024
"""Largest body.  A chunk of a stream has about 1 MiB and a commit at most 8 MiB, so this leaves room."""

_HEADER = struct.Struct("<IBHI")
_HEADER_BYTES = _HEADER.size
_BODY_OVERHEAD = _HEADER_BYTES - 4


class FrameKind(enum.IntEnum):
    """The kind of a frame."""

    HELLO = 1
    REQUEST = 2
    REPLY = 3
    ERROR = 4
    ONEWAY = 5
    CANCEL = 6
    CHUNK = 7
    END = 8
    PING = 9  # a PONG answers it at once
    PONG = 10


# Plain names for the frequent kinds, because a look-up of an Enum member costs as much as a call.
REQUEST, REPLY, ONEWAY = FrameKind.REQUEST, FrameKind.REPLY, FrameKind.ONEWAY
_KIND_MIN, _KIND_MAX = int(min(FrameKind)), int(max(FrameKind))


class Frame(msgspec.Struct, frozen=True, gc=False):
    """A parsed frame."""

    kind: int
    method_id: int
    call_id: int
    payload: bytes


def encode_frame(kind: FrameKind, method_id: int, call_id: int, payload: bytes) -> bytes:
    """Encode a frame.  Raises FrameError above the limit."""
    length = _BODY_OVERHEAD + len(payload)
    if length > FRAME_BYTES_MAX:
        raise FrameError(f"a frame of {length} bytes is above the limit of {FRAME_BYTES_MAX}")
    return _HEADER.pack(length, kind, method_id, call_id) + payload


def encode_header(kind: FrameKind, method_id: int, call_id: int, payload_bytes: int) -> bytes:
    """Encode the bytes before a payload that is sent separately."""
    return _HEADER.pack(_BODY_OVERHEAD + payload_bytes, kind, method_id, call_id)


class FrameReader:
    """Splits received bytes into frames, which may arrive in any number of pieces."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    @property
    def is_amid_oneway(self) -> bool:
        """Return whether only a part of a one-way message has arrived."""
        return len(self._buffer) > 4 and self._buffer[4] == ONEWAY

    def feed(self, data: bytes | bytearray) -> list[Frame]:
        """Return the frames that these bytes complete.  Their payloads are copies and may be kept.  Raises FrameError."""
        if not self._buffer and len(data) >= _HEADER_BYTES:
            length, kind, method_id, call_id = _HEADER.unpack_from(data)
            if length + 4 == len(data) <= FRAME_BYTES_MAX and _KIND_MIN <= kind <= _KIND_MAX and type(data) is bytes:
                return [Frame(kind, method_id, call_id, data[_HEADER_BYTES:])]  # exactly one frame, as nearly always
        frames: list[Frame] = []
        if self._buffer:
            self._buffer += data
            source: bytes | bytearray = self._buffer
        else:
            source = data
        offset, size = 0, len(source)
        while size - offset >= _HEADER_BYTES:
            length, kind, method_id, call_id = _HEADER.unpack_from(source, offset)
            if not _BODY_OVERHEAD <= length <= FRAME_BYTES_MAX or not _KIND_MIN <= kind <= _KIND_MAX:
                raise FrameError(f"not a frame: length {length}, kind {kind}")
            end = offset + 4 + length
            if end > size:
                break
            begin = offset + _HEADER_BYTES
            payload = source[begin:end] if type(source) is bytes else bytes(memoryview(source)[begin:end])
            offset = end
            frames.append(Frame(kind, method_id, call_id, payload))
        if source is self._buffer:
            del self._buffer[:offset]
        elif offset < size:
            self._buffer += memoryview(source)[offset:]
        return frames
