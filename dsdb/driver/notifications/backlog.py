"""Keeps the notifications that a connection has received until the program takes them."""

from collections import deque
from typing import NamedTuple

from dsdb.errors import SessionStateLost
from dsdb.protocol.messages import Listening, Notification

BACKLOG_BYTES_MAX = 64 << 20
"""Notifications that the program has not taken.  Above it the session is ended."""
_NOTIFY_BYTES = 200


class Notify(NamedTuple):
    """A notification.  pid: `pg_backend_pid()` of the session that sent it."""

    channel: str
    payload: str
    pid: int


class Backlog:
    """The notifications that have arrived, and whether some may be missing.  It outlasts sessions."""

    def __init__(self) -> None:
        self._queue: deque[Notify] = deque()
        self._bytes = 0
        self.is_listening = False
        self.is_full = False
        """Whether a notification of the present session was dropped."""
        # Why the session that listened was lost, until the next LISTEN; and whether the program has got the error.
        self._loss = ""
        self._is_told = True

    def add(self, message: Listening | Notification) -> None:
        """Take a message from the node."""
        if isinstance(message, Listening):
            self.is_listening = message.is_listening
            self._loss = self._loss if self.is_full else ""
        elif self.is_full or self._bytes > BACKLOG_BYTES_MAX:
            self.is_full = True
            self._lose(f"the program has left more than {BACKLOG_BYTES_MAX >> 20} MiB of them unread")
        else:
            self._queue.append(Notify(message.channel, message.payload, message.pid))
            self._bytes += _NOTIFY_BYTES + len(message.payload)

    def pop(self) -> Notify | None:
        """Remove and return the oldest notification, if there is one."""
        if not self._queue:
            return None
        self._bytes -= _NOTIFY_BYTES + len(self._queue[0].payload)
        return self._queue.popleft()

    def end_session(self, why: str) -> None:
        """Record that the session has ended."""
        if self.is_listening:
            self._lose(why)
        self.is_listening = self.is_full = False

    def _lose(self, why: str) -> None:
        if not self._loss:
            self._loss, self._is_told = why, False

    @property
    def is_lost(self) -> bool:
        """Whether a session that listened was lost, and no LISTEN has followed."""
        return bool(self._loss)

    def take_loss(self) -> bool:
        """Return whether the program has yet to learn that notifications may be missing.  The caller tells it."""
        is_told, self._is_told = self._is_told, True
        return self.is_lost and not is_told

    def check(self, *, once: bool) -> None:
        """Raise SessionStateLost if notifications may be missing.  once: only if the program has not got the error yet."""
        if self._loss and not (once and self._is_told):
            self._is_told = True
            raise SessionStateLost(
                f"the connection no longer listens, and may have missed notifications: {self._loss}",
                sqlstate="08006",
                hint="Run LISTEN again, then look for what was missed." + ("  The statement was not run." if once else ""),
            )
