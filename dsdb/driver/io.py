"""How the driver waits: for a socket, and between two attempts.

BlockingIo                          blocks the thread
`dsdb.driver.aio.greenlets.AsyncIo`  lets an event loop run other tasks
"""

import socket
import time
from collections.abc import Callable
from typing import Protocol

from dsdb.chance import CHANCE
from dsdb.errors import Error, OperationalError

PAUSE_FIRST_S, PAUSE_MAX_S = 0.05, 1.0


class Io(Protocol):
    """Everything that makes the driver wait."""

    def connect(self, host: str, port: int, timeout_s: float) -> socket.socket:
        """Open a TCP connection.  Raises OSError."""

    def sleep(self, seconds: float) -> None:
        """Pause."""


class BlockingIo:
    """Blocks the thread."""

    def connect(self, host: str, port: int, timeout_s: float) -> socket.socket:
        """Open a TCP connection.  Raises OSError."""
        return socket.create_connection((host, port), timeout=timeout_s)

    def sleep(self, seconds: float) -> None:
        """Pause."""
        time.sleep(seconds)


BLOCKING = BlockingIo()


def is_overload(error: Error) -> bool:
    """Tell whether a node has refused a transaction for lack of capacity.  A lack of Python workers has the same SQLSTATE."""
    return error.sqlstate == "53000" and error.message.startswith("the node is overloaded")


class Backoff:
    """Exponential back-off with full jitter, so that clients which have failed together do not return together.

    Threads may share it: a race only changes the length of a pause.
    """

    def __init__(self, first_s: float = PAUSE_FIRST_S) -> None:
        self._first_s = first_s
        self._bound_s = 0.0
        """The longest pause now."""
        self._failed_at = 0.0

    def fail(self) -> float:
        """Double the pauses, and return one in seconds."""
        self._bound_s, self._failed_at = min(2 * self._bound_s or self._first_s, PAUSE_MAX_S), time.monotonic()
        return CHANCE.uniform(0, self._bound_s)

    def succeed(self) -> None:
        """Halve the pauses.  An overloaded node still serves some attempts, so one success does not end them."""
        self._bound_s = self._bound_s / 2 if self._bound_s > self._first_s else 0.0

    def wait(self, io: Io) -> None:
        """Sleep for what is left of a pause since the last failure."""
        if self._bound_s and (left_s := self._failed_at + CHANCE.uniform(0, self._bound_s) - time.monotonic()) > 0:
            io.sleep(left_s)

    def attempt[T](self, io: Io, connect: Callable[[], T]) -> T:
        """Wait, connect once, and record the outcome."""
        self.wait(io)
        try:
            connected = connect()
        except OperationalError:
            self.fail()
            raise
        self.succeed()
        return connected
