"""Notifications, and the LISTEN, UNLISTEN and NOTIFY commands that wait for the commit of their transaction.

Invariants:
- A transaction keeps only the first of equal notifications.
- The commands belong to an attempt, as its writes do: a rollback to a savepoint drops the later ones, and a new attempt has none.

Not here: the listeners (`dsdb.sql.session.state.listeners`), and the way between nodes (`dsdb.txn.notifications`).
"""

from typing import NamedTuple

from dsdb.sql.errors import ProgramLimitError

CHANNEL_BYTES_MAX = 63
PAYLOAD_BYTES_MAX = 7_999
"""PostgreSQL's limits."""
COMMAND_BYTES = 100
"""Memory that a command takes beside its texts."""
TRANSACTION_BYTES_MAX = 8 << 20
"""Size of the commands of a transaction.  Its notifications are stored as one row."""


class Channel(NamedTuple):
    """A channel.  Each database has its own."""

    database_id: int
    name: str


class Notification(NamedTuple):
    """A message to the listeners of a channel.  pid: process id of the session that sent it."""

    channel: Channel
    payload: str
    pid: int

    @property
    def size_bytes(self) -> int:
        """The size that counts against limits."""
        return COMMAND_BYTES + len(self.channel.name) + len(self.payload.encode())


class ListenChange(NamedTuple):
    """LISTEN or UNLISTEN.  channel: None for all."""

    channel: Channel | None
    is_listening: bool

    @property
    def size_bytes(self) -> int:
        """The size that counts against limits."""
        return COMMAND_BYTES


class ChannelCommands:
    """The commands of one attempt of a transaction."""

    def __init__(self) -> None:
        self._commands: list[tuple[int, Notification | ListenChange]] = []
        """In order, each with its place among the transaction's savepoints."""
        self._notifications: set[Notification] = set()
        self._size_bytes = 0

    def add(self, command: Notification | ListenChange, sequence: int) -> None:
        """Add a command.  sequence: above all savepoints so far, and at most the next one.  Raises ProgramLimitError."""
        if command in self._notifications:
            return
        if self._size_bytes + command.size_bytes > TRANSACTION_BYTES_MAX:
            raise ProgramLimitError(
                f"the notifications of a transaction must not exceed {TRANSACTION_BYTES_MAX >> 20} MiB",
                hint="Commit in between, or put the data into a table and send one notification.",
            )
        self._size_bytes += command.size_bytes
        self._commands.append((sequence, command))
        if isinstance(command, Notification):
            self._notifications.add(command)

    def rollback_to(self, savepoint: int) -> None:
        """Drop the commands after a savepoint."""
        while self._commands and self._commands[-1][0] > savepoint:
            _, command = self._commands.pop()
            self._size_bytes -= command.size_bytes
            if isinstance(command, Notification):
                self._notifications.remove(command)

    def take_notifications(self) -> list[Notification]:
        """Remove and return the notifications, in order, to commit them."""
        found = [command for _, command in self._commands if isinstance(command, Notification)]
        self._commands = [entry for entry in self._commands if isinstance(entry[1], ListenChange)]
        self._size_bytes = COMMAND_BYTES * len(self._commands)
        self._notifications.clear()
        return found

    def changes(self) -> list[ListenChange]:
        """Return LISTEN and UNLISTEN, in order."""
        return [command for _, command in self._commands if isinstance(command, ListenChange)]
