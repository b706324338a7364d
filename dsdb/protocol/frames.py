"""Frames: splits a byte stream into messages.  The stream starts with a magic number.

    DSDBSQL\\x01 │ length │ message │ length │ message …          client to node
                  length │ message │ length │ message …          node to client
                  u32 LE   msgpack

Invariants:
- The reader keeps at most one frame and one received chunk.  It rejects a frame by its length, before it stores the bytes.
- The bytes of a returned frame never change, so messages may refer to them.
"""

from dsdb.protocol.errors import ProtocolError
from dsdb.storage import formats

SQL_MAGIC_PREFIX = b"DSDBSQL"
"""Identifies a client of any version.  The next byte is the version."""
SQL_MAGIC = SQL_MAGIC_PREFIX + bytes([formats.PROTOCOL])
MAGIC_BYTES = 8

LENGTH_BYTES = 4
REQUEST_BYTES_MAX = 64 << 20
"""Maximum size of a client's frame: a statement with its parameters."""
RESPONSE_BYTES_MAX = 256 << 20
"""Maximum size of a node's frame: an inline result, or a record batch with large rows."""


def frame(message: bytes) -> bytes:
    """Add the length prefix to an encoded message."""
    return len(message).to_bytes(LENGTH_BYTES, "little") + message


def checked_length(prefix: bytes | memoryview, bytes_max: int) -> int:
    """Return the length in a frame's prefix.  Raises ProtocolError if it is too large."""
    length = int.from_bytes(prefix, "little")
    if length > bytes_max:
        raise ProtocolError(f"a frame of {length} bytes is announced, at most {bytes_max} are allowed")
    return length


class FrameReader:
    """Splits a byte stream into frames."""

    __slots__ = ("_frame_bytes_max", "_partial", "announced_bytes")

    def __init__(self, *, frame_bytes_max: int) -> None:
        self._frame_bytes_max = frame_bytes_max
        # The received part of an incomplete frame, with its length prefix.
        self._partial = bytearray()
        self.announced_bytes = 0
        """Size of that frame with its prefix; 0 if there is none, or its prefix is incomplete."""

    @property
    def is_inside_frame(self) -> bool:
        """Return whether part of a frame has been received."""
        return bool(self._partial)

    def begins_with(self, begin: bytes) -> bool:
        """Tell whether the message of the incomplete frame begins with these bytes."""
        return self._partial.startswith(begin, LENGTH_BYTES)

    def receive(self, data: bytes) -> list[memoryview]:
        """Return the frames that these bytes complete.  Raises ProtocolError if a frame is too large."""
        view, size = memoryview(data), len(data)
        if not self._partial and int.from_bytes(data[:LENGTH_BYTES], "little") == size - LENGTH_BYTES <= self._frame_bytes_max:
            return [view[LENGTH_BYTES:]]  # exactly one frame, as nearly always
        frames: list[memoryview] = []
        at = self._continue_partial(view, frames) if self._partial else 0
        while size - at >= LENGTH_BYTES:
            end = at + LENGTH_BYTES + checked_length(data[at : at + LENGTH_BYTES], self._frame_bytes_max)
            if end > size:
                self.announced_bytes = end - at
                break
            frames.append(view[at + LENGTH_BYTES : end])
            at = end
        if at < size:
            self._partial = bytearray(view[at:])
        return frames

    def _continue_partial(self, view: memoryview, frames: list[memoryview]) -> int:
        """Add bytes to the incomplete frame.  Return the position of the next frame."""
        partial, at = self._partial, 0
        if not self.announced_bytes:
            at = min(LENGTH_BYTES - len(partial), len(view))
            partial += view[:at]
            if len(partial) < LENGTH_BYTES:
                return at
            self.announced_bytes = LENGTH_BYTES + checked_length(bytes(partial), self._frame_bytes_max)
        taken = min(self.announced_bytes - len(partial), len(view) - at)
        partial += view[at : at + taken]
        if len(partial) == self.announced_bytes:
            frames.append(memoryview(partial)[LENGTH_BYTES:])
            # A new buffer, because the message may refer to the bytes of the old one.
            self._partial, self.announced_bytes = bytearray(), 0
        return at + taken
