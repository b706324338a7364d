"""The sending side of a connection: frames of one event-loop turn share a system call, which costs as much as ten task switches.

    with a poller   send a, send b ─▶ buffer ─▶ kernel             at the end of the turn, without a task
    without         send a ─▶ kernel                               the first in a turn is sent at once, which saves a task switch
                    send b, send c ─▶ buffer ─▶ writer ─▶ kernel

The writer task also sends what the kernel did not take at once.  Each of two nodes has its own connection to the other.  An
`AnswerCarrier` joins the two queues of a node, so that a peer gets one list of frames in a turn.

Invariants:
- Bytes are sent in the order of the calls to `send`.  Only carried answers may pass others.
- The buffer has a limit.  Above it `is_full` is True, and callers drop one-way messages.
"""

from collections.abc import Callable
from functools import partial

import trio

from dsdb.env import NodeStream
from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from dsdb.rpc.frames import FrameKind, encode_frame

SHARED_BYTES_MAX = 8 * 1024
"""Of a list with carried answers.  So they never delay Raft's messages noticeably, nor do large entries of that turn delay them."""
RECEIPT_LISTS, UNCONFIRMED_LISTS_MAX = 32, 128
"""Lists with carried answers for which one receipt is asked, and those that may lack one."""
TOKEN_BYTES = 16
LARGE_SEND_BYTES = 64 * 1024
"""A larger send may stay in the kernel for long, so no answers follow it until the peer has read it."""
RECEIPT, DRAINED = 1, 2
"""The call ids of the PINGs, and of their PONGs, that confirm carried answers and large sends."""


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
        self._end_turn: Callable[[], None] = self._flush
        self._is_pinned = False  # the buffer has bytes that no other connection may carry
        self._is_idle = True  # no flush is due, and the writer has nothing to do
        self._is_broken = False
        self._may_lag = False  # a send was large or incomplete; the carrier resets it
        self.is_backed_up = False
        """The writer waits until the kernel takes earlier bytes."""
        self._has_work: Pending[None] = Pending()  # for the writer

    @property
    def is_full(self) -> bool:
        """Return whether more than the limit waits, because the peer reads slower than this node writes."""
        return len(self._buffer) > self._buffer_bytes_max

    def send(self, data: bytes) -> None:
        """Send bytes in this turn, or queue them for the writer.  A broken connection drops them, because its reader reports that."""
        if self._is_idle:
            self._buffer, self._is_idle = bytearray(data), False
            self._flush_soon(self._end_turn)
        elif not self._is_broken:
            self._buffer += data

    def send_pinned(self, data: bytes) -> None:
        """Send bytes on this very connection, and only once."""
        self._is_pinned = True
        self.send(data)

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
        except trio.BrokenResourceError, trio.ClosedResourceError:
            self._is_broken = True
            return
        if sent == len(data):
            self._is_idle = True
            if sent > LARGE_SEND_BYTES:
                self._may_lag = True
        else:
            self._may_lag = True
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
            except trio.BrokenResourceError, trio.ClosedResourceError:
                self._is_broken = True
                return
            self._is_idle, self.is_backed_up = True, False


class AnswerCarrier:
    """Adds this node's answers for a peer to its own calls and messages of the same turn, which saves a send and a receive.

        on the peer's connection     ◀── PING with a random token
        on this node's connection    ──▶ CARRY token ◀── CARRY token            both connections end in the same process
                                     ──▶ calls, timestamp rounds, Raft's messages, answers

    Invariants:
    - An answer reaches only the connection that has sent its call.
    - The end of the carrying connection loses no answer: those without a receipt are sent again on their own.  A caller takes the first.
    """

    def __init__(self, queue: SendQueue) -> None:
        """queue: of this node's control connection to the peer."""
        self._queue = queue
        self._guest = queue
        """The queue whose answers it carries, or has proposed to; without one, its own."""
        self._token = b""
        self._unconfirmed: list[tuple[SendQueue, bytearray]] = []
        self._is_draining = False

    def propose(self, token: bytes, guest: SendQueue) -> None:
        """Ask whether the peer owns the connection with a token.  guest: has the answers on that connection."""
        self._guest._end_turn = self._guest._flush
        self._guest, self._token = guest, token
        self._queue.send(encode_frame(FrameKind.CARRY, 0, 0, token))

    def begin(self, token: bytes) -> None:
        """Carry answers, because the peer has confirmed a token."""
        if token and token == self._token and (poller := current_poller()) is not None:
            self._guest._flush_soon, self._guest._end_turn = poller.send_first, partial(self._carry, self._guest)

    def _carry(self, guest: SendQueue) -> None:
        """End the turn of a queue with answers, before that of this node's own connection."""
        queue = self._queue
        if queue._may_lag and not self._is_draining:
            queue._may_lag, self._is_draining = False, True
            queue.send(encode_frame(FrameKind.PING, 0, DRAINED, b""))
        if (
            not queue._buffer
            or self._is_draining
            or guest is not self._guest
            or guest._is_pinned
            or queue.is_backed_up
            or len(queue._buffer) + len(guest._buffer) > SHARED_BYTES_MAX
            or (count := len(self._unconfirmed) + 1) > UNCONFIRMED_LISTS_MAX
        ):
            guest._is_pinned = False
            guest._flush()
            return
        queue._buffer += guest._buffer
        self._unconfirmed.append((guest, guest._buffer))
        guest._is_idle = True  # its next send begins a new buffer
        if not count % RECEIPT_LISTS:
            queue.send(encode_frame(FrameKind.PING, 0, RECEIPT, b""))

    def take_pong(self, call_id: int) -> None:
        """Note that the peer has read all bytes before a PING."""
        if call_id == RECEIPT:
            del self._unconfirmed[:RECEIPT_LISTS]
        elif call_id == DRAINED:
            self._is_draining = False

    def end(self) -> None:
        """Stop carrying, and repeat the answers that may be lost."""
        self._guest._end_turn, self._guest, self._token = self._guest._flush, self._queue, b""
        for guest, answers in self._unconfirmed:
            guest.send(bytes(answers))
        self._unconfirmed.clear()
