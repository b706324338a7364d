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
from collections.abc import Callable, Iterable
from typing import TypeAlias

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
    PING = 9  # a PONG answers it at once, with the same call id
    PONG = 10
    CARRY = 11  # see `send_queue.AnswerCarrier`


# Plain names for the frequent kinds, because a look-up of an Enum member costs as much as a call.
REQUEST, REPLY, ONEWAY = FrameKind.REQUEST, FrameKind.REPLY, FrameKind.ONEWAY
ANSWERS = (REPLY, FrameKind.ERROR, FrameKind.CHUNK)
"""The kinds of the frames that answer a call on a control connection."""
_KINDS = frozenset(map(int, FrameKind))
FrameHandler: TypeAlias = Callable[[int, int, int, bytes], object]
"""Gets the kind, method id, call id and payload of a frame.  The payload may be kept."""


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


def _refuse_kind(kind: int, _method_id: int, _call_id: int, payload: bytes) -> None:
    raise FrameError(f"not a frame: length {_BODY_OVERHEAD + len(payload)}, kind {kind}")


class FrameReader:
    """Splits received bytes into frames, which may arrive in any number of pieces."""

    def __init__(self) -> None:
        self._handlers: list[FrameHandler] = [_refuse_kind] * 256
        """By kind."""
        self.route(FrameKind, self._collect)
        self.on_oneway_part: Callable[[], object] = lambda: None
        """Called when bytes have arrived that leave a one-way message incomplete."""
        self.keeps_reading = True
        """A handler sets it to False to pause reading."""
        self.was_heard = True
        """Bytes have arrived since this was last reset."""
        self._rest = bytearray()
        """The beginning of the next frame, …"""
        self._needed_bytes = 0
        """… and its whole size, as far as that is known."""
        self._collected: list[Frame] = []

    def route(self, kinds: Iterable[int], handle: FrameHandler) -> None:
        """Give the frames of some kinds to a function."""
        for kind in kinds:
            self._handlers[kind] = handle

    def take(self, received: bytes) -> bool:
        """Handle the frames that these bytes complete.  Return whether to read on.  Raises FrameError, and the errors of handlers."""
        self.was_heard = True
        data: bytes | memoryview = received
        if self._rest:
            self._rest += received
            if len(self._rest) < self._needed_bytes:
                return self._wait_for_more(received)
            data, self._rest = memoryview(self._rest), bytearray()
        begin, size = 0, len(data)
        while (payload_begin := begin + _HEADER_BYTES) <= size:
            length, kind, method_id, call_id = _HEADER.unpack_from(data, begin)
            end = begin + 4 + length
            if end > size or end < payload_begin:
                break
            self._handlers[kind](kind, method_id, call_id, bytes(data[payload_begin:end]))
            if end == size:
                return self.keeps_reading
            begin = end
        self._rest += memoryview(data)[begin:]
        return self._wait_for_more(received)

    def _wait_for_more(self, received: bytes) -> bool:
        self._needed_bytes = _HEADER_BYTES
        if len(self._rest) >= _HEADER_BYTES:
            length, kind, _, _ = _HEADER.unpack_from(self._rest)
            if not _BODY_OVERHEAD <= length <= FRAME_BYTES_MAX or kind not in _KINDS:
                raise FrameError(f"not a frame: length {length}, kind {kind}")
            self._needed_bytes = 4 + length
            if kind == ONEWAY:
                self.on_oneway_part()
        return self.keeps_reading and bool(received)

    def feed(self, data: bytes | bytearray) -> list[Frame]:
        """Return the frames that these bytes complete, for a caller that has not called `route`.  Raises FrameError."""
        self.take(bytes(data))
        frames, self._collected = self._collected, []
        return frames

    def _collect(self, kind: int, method_id: int, call_id: int, payload: bytes) -> None:
        self._collected.append(Frame(kind, method_id, call_id, payload))
