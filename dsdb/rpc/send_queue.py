"""The sending side of a connection: frames of one event-loop turn share a system call, which costs as much as ten task switches.

    with a poller   send a, send b ─▶ buffer ─▶ kernel             at the end of the turn, without a task
    without         send a ─▶ kernel                               the first in a turn is sent at once, which saves a task switch
                    send b, send c ─▶ buffer ─▶ writer ─▶ kernel

The writer task also sends what the kernel did not take at once.

Invariants:
- Bytes are sent in the order of the calls to `send`.
- The buffer has a limit.  Above it `is_full` is True, and callers drop one-way messages.
"""

import trio

from dsdb.env import NodeStream
from dsdb.env.poller import current_poller


class _TurnCounter(trio.abc.Instrument):
    """Counts the turns of the event loop.  The count grows before the tasks of a turn run."""

    def __init__(self) -> None:
        self.count = 1

    def after_io_wait(self, timeout: float) -> None:
        self.count += 1


_TURN_COUNTER: trio.lowlevel.RunVar[_TurnCounter] = trio.lowlevel.RunVar("dsdb turns")


def _turn_counter() -> _TurnCounter:
    """Return the counter of the current event loop, which all connections share."""
    try:
        return _TURN_COUNTER.get()
    except LookupError:
        counter = _TurnCounter()
        trio.lowlevel.add_instrument(counter)
        _TURN_COUNTER.set(counter)
        return counter


class SendQueue:
    """Bytes that wait to be sent on one connection."""

    def __init__(self, stream: NodeStream, *, buffer_bytes_max: int) -> None:
        self._stream = stream
        self._buffer_bytes_max = buffer_bytes_max
        self._buffer = bytearray()
        self._poller = current_poller()
        self._turns = _turn_counter() if self._poller is None else _TurnCounter()
        self._sent_in = 0  # the turn in which a send last went straight to the kernel; later sends of that turn are buffered
        self._is_writing = False  # the writer is sending, so new bytes are buffered
        self._is_broken = False
        self._writer: trio.lowlevel.Task | None = None  # set while the writer waits for bytes

    @property
    def is_full(self) -> bool:
        """Return whether more than the limit waits, because the peer reads slower than this node writes."""
        return len(self._buffer) > self._buffer_bytes_max

    def send(self, data: bytes) -> None:
        """Send bytes now, or queue them for the writer.  On a broken connection do nothing, because its reader reports that."""
        if self._is_broken:
            return
        is_first = not (self._is_writing or self._buffer)
        self._buffer += data
        if not is_first:
            return
        if self._poller is not None:
            self._poller.send_soon(self._flush)
        elif self._sent_in == self._turns.count:
            self._wake_writer()
        else:
            self._sent_in = self._turns.count
            self._flush()

    def _flush(self) -> None:
        """Send as much as the kernel takes now, and leave the rest to the writer."""
        if self._is_writing or not self._buffer:
            return
        data, self._buffer = self._buffer, bytearray()
        try:
            sent = self._stream.send_nowait(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            self._is_broken = True
            return
        if sent < len(data):
            self._buffer += memoryview(data)[sent:]
            if self._poller is None:
                self._wake_writer()
            else:
                self._poller.call_soon(self._wake_writer)

    def _wake_writer(self) -> None:
        task, self._writer = self._writer, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    async def run(self) -> None:
        """Send queued bytes until the connection breaks."""
        while True:
            while self._buffer:
                data, self._buffer = self._buffer, bytearray()
                self._is_writing = True
                try:
                    await self._stream.send_all(data)
                except (trio.BrokenResourceError, trio.ClosedResourceError):
                    self._is_broken = True
                    return
                self._is_writing = False
            await self._park()

    async def _park(self) -> None:
        self._writer = trio.lowlevel.current_task()

        def abort(_: object) -> trio.lowlevel.Abort:
            self._writer = None
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
