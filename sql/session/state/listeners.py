"""The sessions of a node that listen on channels, and the notifications that wait for their clients.

    another node commits ─▶ expect ─▶ `dsdb.txn.notifications.delivery` reads ─▶ deliver ─▶ Listener.take ─▶ the connection sends

Invariants:
- A listener gets every notification on its channels that commits above the timestamp of its LISTEN, in the order of their commits.  If it
  cannot get one, it gets no later one, and its session ends (rule 45).
- The queue holds a transaction's notifications once for all listeners, and at most QUEUE_BYTES_MAX in all.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence

import msgspec
import trio

from dsdb.sql.errors import ProgramLimitError, SqlError
from dsdb.sql.ports.notifications import Channel, Notification
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

QUEUE_BYTES_MAX = 64 << 20
"""Notifications that wait for the clients of a node.  Above it, the listeners that are furthest behind are disconnected."""
CHANNELS_MAX = 10_000
"""Channels of one session."""
CATCH_UP_S = 1.0
"""How long the answer to a listener's transaction waits for notifications that were announced before."""


class _Commit(msgspec.Struct, eq=False):
    """The notifications of one transaction, while they wait."""

    ts: Timestamp
    notifications: Sequence[Notification]
    size_bytes: int
    listeners: int
    """Number of listeners that have not taken all of them."""


class Listener:
    """A session as a listener.  Only `Listeners` changes its fields, except for `disconnect`."""

    def __init__(self) -> None:
        self.channels: dict[Channel, Timestamp] = {}
        """Its channels in the order of their LISTEN, each with the timestamp above which it hears commits."""
        self.disconnect: Callable[[SqlError], None] | None = None
        """Ends the session.  None if its client cannot receive notifications."""
        self.queue: deque[_Commit] = deque()
        self.taken = 0
        """Notifications of the first commit in the queue that it has passed."""
        self.due = MIN_TIMESTAMP
        """The latest commit that was announced for its channels."""
        self.wake: trio.Event | None = None
        """Is set when the queue grows."""
        self.node: Listeners | None = None
        """None before its first LISTEN."""
        self.is_lost = False
        """Whether it may have missed a notification.  Then it has no channels, and its session is about to end."""

    def hears(self, channel: Channel, ts: Timestamp) -> bool:
        """Tell whether a commit at a timestamp on a channel is meant for it."""
        return self.channels.get(channel, ts) < ts

    def take(self, bytes_max: int) -> list[Notification]:
        """Remove and return its next notifications, up to about `bytes_max` bytes."""
        found: list[Notification] = []
        while self.queue and bytes_max > 0:
            commit = self.queue[0]
            notification = commit.notifications[self.taken]
            self.taken += 1
            if self.hears(notification.channel, commit.ts):
                found.append(notification)
                bytes_max -= notification.size_bytes
            if self.taken == len(commit.notifications):
                self.drop_first()
        return found

    def drop_first(self) -> None:
        """Remove the first commit from its queue."""
        assert self.node is not None, "only listeners have a queue"
        commit, self.taken = self.queue.popleft(), 0
        commit.listeners -= 1
        if not commit.listeners:
            self.node.queued_bytes -= commit.size_bytes

    def close(self) -> None:
        """Stop listening for good."""
        self.disconnect = None
        if self.node is not None:
            self.node.remove(self)

    async def catch_up(self) -> None:
        """Wait briefly until the notifications that were announced so far are in the queue.  Ignores a cancellation."""
        node, due = self.node, self.due
        if node is not None and node.position < due and not node.is_stalled:
            with trio.CancelScope(shield=True, deadline=trio.current_time() + CATCH_UP_S) as scope:
                while self.channels and node.position < due:
                    await node.advanced.wait()
            node.is_stalled = scope.cancelled_caught


class Listeners:
    """The listeners of one node."""

    def __init__(self) -> None:
        self.by_channel: dict[Channel, dict[Listener, None]] = {}
        """Empty if nobody listens."""
        self.position = MIN_TIMESTAMP
        """All commits up to this timestamp have been delivered, or concern no listener."""
        self.announced = MIN_TIMESTAMP
        """The latest commit that was announced for a listener."""
        self.queued_bytes = 0
        self.is_stalled = False
        """Whether a listener has waited in vain since the last delivery.  Then the others do not wait."""
        self.advanced = trio.Event()
        """Is set and replaced when `position` rises."""
        self.has_work = trio.Event()
        """Is set by the first listener, and by an announcement.  The task that waits for it replaces it."""

    def add(self, listener: Listener, channels: Collection[Channel], since: Timestamp) -> None:
        """Let a listener hear the commits above a fresh timestamp on further channels.  Raises ProgramLimitError."""
        if len(listener.channels) + len(channels) > CHANNELS_MAX:
            raise ProgramLimitError(f"a session listens on at most {CHANNELS_MAX} channels", hint="UNLISTEN some of them.")
        if listener.is_lost:
            return
        if not self.by_channel:
            self.position = max(self.position, since)
            self.has_work.set()
        listener.node = self
        for channel in channels:
            listener.channels[channel] = since
            self.by_channel.setdefault(channel, {})[listener] = None

    def remove(self, listener: Listener, channels: Iterable[Channel] | None = None) -> None:
        """Stop a listener from hearing channels, by default all."""
        for channel in list(listener.channels) if channels is None else channels:
            if listener.channels.pop(channel, None) is not None:
                del self.by_channel[channel][listener]
                if not self.by_channel[channel]:
                    del self.by_channel[channel]
        while listener.queue and not listener.channels:
            listener.drop_first()

    def expect(self, ts: Timestamp, channels: Collection[Channel] | None) -> None:
        """Note that a transaction has committed notifications on channels; None if they are too many to name."""
        if ts > self.position:
            for listener in self._listeners_of(self.by_channel if channels is None else channels):
                listener.due, self.announced = max(listener.due, ts), max(self.announced, ts)
                self.has_work.set()

    def deliver(self, commits: Iterable[tuple[Timestamp, Sequence[Notification]]], until: Timestamp) -> None:
        """Queue all commits above `position` up to a timestamp, which are in order."""
        for ts, notifications in commits:
            if listeners := self._listeners_of(dict.fromkeys([notification.channel for notification in notifications])):
                commit = _Commit(ts, notifications, sum([each.size_bytes for each in notifications]), len(listeners))
                self.queued_bytes += commit.size_bytes
                for listener in listeners:
                    listener.queue.append(commit)
                    if listener.wake is not None:
                        listener.wake.set()
        while self.queued_bytes > QUEUE_BYTES_MAX:
            waiting = [listener for listener in self._listeners_of(self.by_channel) if listener.queue]
            self._disconnect(min(waiting, key=lambda listener: listener.queue[0].ts), queue_is_full())
        self.position, self.is_stalled = max(self.position, until), False
        self.advanced.set()
        self.advanced = trio.Event()

    def disconnect_all(self, error: SqlError) -> None:
        """End the sessions of all listeners, because they may have missed a notification."""
        for listener in self._listeners_of(self.by_channel):
            self._disconnect(listener, error)

    def _disconnect(self, listener: Listener, error: SqlError) -> None:
        assert listener.disconnect is not None, "LISTEN checks it"
        self.remove(listener)
        listener.is_lost = True
        listener.disconnect(error)

    def _listeners_of(self, channels: Iterable[Channel]) -> dict[Listener, None]:
        return {listener: None for channel in channels for listener in self.by_channel.get(channel, ())}


def queue_is_full() -> SqlError:
    """Return the error for a listener that is too far behind."""
    return ProgramLimitError(
        "terminating connection because too many notifications wait for it",
        detail=f"A node queues at most {QUEUE_BYTES_MAX >> 20} MiB of notifications, and sends them only between transactions.",
        hint="Connect and LISTEN again, then look for what was missed.  Keep the transactions of a listener short.",
    )
