"""The sending side of a connection: the first frame of an event-loop turn is sent at once, later ones of that turn together.

    send a ─▶ kernel                                 the first in a turn is sent by its own task, without a task switch
    send b, send c ─▶ buffer ─▶ writer ─▶ kernel     later ones share one system call, which costs as much as ten task switches

Invariants:
- Bytes are sent in the order of the calls to `send`.
- The buffer has a limit.  Above it `is_full` is True, and callers drop one-way messages.
"""

import trio

from dsdb.env import NodeStream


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
        self._turns = _turn_counter()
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
        turn = self._turns.count
        if self._is_writing or self._buffer or self._sent_in == turn:
            self._buffer += data
        else:
            self._sent_in = turn
            try:
                sent = self._stream.send_nowait(data)
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                self._is_broken = True
                return
            if sent == len(data):
                return
            self._buffer += memoryview(data)[sent:]
        task, self._writer = self._writer, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    def hold(self, data: bytes) -> None:
        """Queue bytes that further ones follow at once.  The caller calls `flush` before it waits."""
        self._buffer += data

    def flush(self) -> None:
        """Send the bytes that were held, as `send` does."""
        if self._buffer:
            data, self._buffer = bytes(self._buffer), bytearray()
            self.send(data)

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
