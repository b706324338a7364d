"""Sends bytes and receives frames so that Ctrl-C, or a task's cancellation, loses none of them.

Python may raise KeyboardInterrupt between the return of a system call and the assignment of its result.  So each call is made as
`results.extend(map(call, arguments))`, which stores the result without running Python code in between.

Invariants:
- After an exception at any point, the next call continues where the socket stands.
"""

import socket
import sys
from collections.abc import Callable

from dsdb.protocol.frames import LENGTH_BYTES, RESPONSE_BYTES_MAX, checked_length
from dsdb.protocol.messages import BATCH_HEAD_BYTES

READ_BYTES = 64 << 10
"""If at least this many bytes of a frame are missing, they are read directly into its final buffer, without a copy."""
_ALIGNMENT = 64
_WAIT_ALL = int(socket.MSG_WAITALL)


class SendBuffer:
    """The bytes that are being sent."""

    def __init__(self, sock: socket.socket) -> None:
        self._send = sock.send
        self._unfinished: tuple[bytes, list[int]] | None = None
        """The data of the last call, and the sizes of its parts that have left."""

    def send(self, data: bytes) -> None:
        """Send all bytes, after the rest of an interrupted call.  Raises OSError."""
        if self._unfinished is not None:
            data = self._unfinished[0][sum(self._unfinished[1]) :] + data
        counts: list[int] = []
        self._unfinished = data, counts
        counts.extend(map(self._send, (data,)))
        sent = counts[0]
        while sent < len(data):
            counts.extend(map(self._send, (memoryview(data)[sent:],)))
            sent += counts[-1]
        self._unfinished = None


class ReceiveBuffer:
    """The bytes that were received, and not yet handled."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self.decrypt_into: Callable[[list[bytes | memoryview]], None] | None = None
        """With TLS: receives bytes in place of the socket, and appends them to a list."""
        self.chunks: list[bytes | memoryview] = []
        """The first one begins with a frame."""
        self._missing_bytes = 0
        """Of the first frame, as of the last `peek`."""
        self._large: tuple[memoryview, list[int]] | None = None
        """The final buffer of a large frame, and the sizes of the parts that it has."""

    def peek(self) -> memoryview | None:
        """Return the message of the first frame, or None if it is incomplete.  Raises ProtocolError."""
        chunks, self._missing_bytes = self.chunks, 0
        while chunks:
            first = chunks[0]
            end = LENGTH_BYTES + (checked_length(first[:LENGTH_BYTES], RESPONSE_BYTES_MAX) if len(first) >= LENGTH_BYTES else 0)
            if end <= len(first):
                return memoryview(first)[LENGTH_BYTES:end]
            self._missing_bytes = end - sum(map(len, chunks))
            if self._missing_bytes > 0:
                break
            chunks[:] = [b"".join(chunks)]
        return None

    def drop(self, message: memoryview) -> None:
        """Remove the frame whose message `peek` has returned."""
        first, end = self.chunks[0], LENGTH_BYTES + len(message)
        self.chunks[:1] = [memoryview(first)[end:]] if end < len(first) else ()

    def fill(self) -> bool:
        """Wait for more bytes, after `peek` has returned None.  Return False at the end of the connection.  Raises OSError."""
        if self.decrypt_into is not None:
            self.decrypt_into(self.chunks)
        elif self._missing_bytes >= READ_BYTES:
            return self._fill_large()
        else:
            self.chunks.extend(map(self._socket.recv, (READ_BYTES,)))
        return bool(self.chunks[-1])

    def _fill_large(self) -> bool:
        if self._large is None:
            begun = b"".join(self.chunks)
            frame = _aligned(len(begun) + self._missing_bytes)
            frame[: len(begun)] = begun
            self._large = frame, [len(begun)]
        frame, counts = self._large
        size = sum(counts)
        while size < len(frame):
            counts.extend(map(self._socket.recv_into, (frame[size:],), (0,), (_WAIT_ALL,)))
            if not counts[-1]:
                return False
            size += counts[-1]
        self.chunks, self._large = [frame], None
        return True


def _aligned(frame_bytes: int) -> memoryview:
    """Return a buffer for a frame.  The columns of a record batch in it are aligned as Arrow prefers."""
    # Loading pyarrow takes 0.2 s.  Programs that read record batches have loaded it already.
    if (arrow := sys.modules.get("pyarrow")) is None:
        return memoryview(bytearray(frame_bytes))
    before = -BATCH_HEAD_BYTES % _ALIGNMENT
    return memoryview(arrow.allocate_buffer(before + frame_bytes)).cast("B")[before:]
