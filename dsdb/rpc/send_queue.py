"""The sending side of a connection: frames of one event-loop turn share a system call, which costs as much as ten task switches.

    with a poller   send a, send b ─▶ buffer ─▶ kernel             at the end of the turn, without a task
    without         send a ─▶ kernel                               the first in a turn is sent at once, which saves a task switch
                    send b, send c ─▶ buffer ─▶ writer ─▶ kernel

The writer task also sends what the kernel did not take at once.

Invariants:
- Bytes are sent in the order of the calls to `send`.
- The buffer has a limit.  Above it `is_full` is True, and callers drop one-way messages.
"""

from collections.abc import Callable

import trio

from dsdb.env import NodeStream
from dsdb.env.pending import Pending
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
        self._flush_soon = self._flush_if_first if self._poller is None else self._poller.send_soon
        self._is_idle = True  # no flush is due, and the writer has nothing to do
        self._is_broken = False
        self.is_backed_up = False
        """The writer waits until the kernel takes earlier bytes."""
        self._has_work: Pending[None] = Pending()  # for the writer

    @property
    def is_full(self) -> bool:
        """Return whether more than the limit waits, because the peer reads slower than this node writes."""
        return len(self._buffer) > self._buffer_bytes_max

    def send(self, data: bytes) -> None:
        """Send bytes in this turn, or queue them for the writer.  A broken connection drops them, because its reader reports that."""
        if self._is_broken:
            return
        self._buffer += data
        if self._is_idle:
            self._is_idle = False
            self._flush_soon(self._flush)

    def _flush_if_first(self, flush: Callable[[], None]) -> None:
        if self._sent_in == self._turns.count:
            self._wake_writer()
        else:
            self._sent_in = self._turns.count
            flush()

    def _flush(self) -> None:
        """Send as much as the kernel takes now, and leave the rest to the writer."""
        data, self._buffer = self._buffer, bytearray()
        try:
            sent = self._stream.send_nowait(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            self._is_broken = True
            return
        self._is_idle = sent == len(data)
        if not self._is_idle:
            self._buffer += memoryview(data)[sent:]
            if self._poller is None:
                self._wake_writer()
            else:
                self._poller.call_soon(self._wake_writer)

    def _wake_writer(self) -> None:
        self._has_work.settle(None)

    async def run(self) -> None:
        """Send the bytes that a flush has left, until the connection breaks."""
        while True:
            await self._has_work.wait()
            self._has_work, self.is_backed_up = Pending(), True
            try:
                while self._buffer:
                    data, self._buffer = self._buffer, bytearray()
                    await self._stream.send_all(data)
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                self._is_broken = True
                return
            self._is_idle, self.is_backed_up = True, False
