"""Writes the notifications of a transaction with its commit, and announces them.

Invariants:
- An announcement only makes listeners read sooner.  It may be lost.
- The rows of one gateway take at most about STORED_BYTES_MAX in the system range.
"""

from collections import deque
from collections.abc import Callable, Sequence

import msgspec

from dsdb.rpc import Method, MethodKind
from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.ports.notifications import COMMAND_BYTES, Channel, Notification
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.timestamp import Timestamp, from_milliseconds, to_milliseconds
from dsdb.txn.notifications.rows import KEPT_MS, encode_row, kept_from, row_key

COMMIT_MS = 10_000
"""Time limit of a commit that cannot be repeated: that of a catalogue's lease."""
FIRST_TRY_MS = 1_000
"""Time limit of a commit that can be repeated.  Each read passes its row for so long."""
STORED_BYTES_MAX = 128 << 20
"""Size of the rows that a gateway may write within `KEPT_MS`."""
NAMED_CHANNELS_MAX = 16
"""Channels that an announcement names."""


class Announcement(msgspec.Struct, frozen=True, array_like=True):
    """A transaction has committed notifications at a timestamp.  channels: None if they are too many."""

    ts: Timestamp
    channels: tuple[Channel, ...] | None


ANNOUNCE: Method[Announcement, None] = Method(75, "announce notifications", MethodKind.ONEWAY, Announcement, None)


class NotificationSender:
    """One for each node."""

    def __init__(self, latest: Callable[[], Timestamp], announce: Callable[[Announcement], None]) -> None:
        """latest: returns the highest timestamp that is known to be issued; announce: tells all nodes, also this one."""
        self._latest = latest
        self._announce = announce
        self._written: deque[tuple[int, int]] = deque()
        """Bytes of rows for each second of the oracle's time, as long as these are kept."""

    def usage(self) -> float:
        """Return the share of `STORED_BYTES_MAX` that is used."""
        oldest = to_milliseconds(kept_from(self._latest())) // 1000
        return sum([size for second, size in list(self._written) if second >= oldest]) / STORED_BYTES_MAX

    async def commit(self, txn: Transaction, notifications: Sequence[Notification], deadline: Timestamp | None, limit_ms: int) -> Timestamp:
        """Commit a transaction that has just taken a timestamp, with notifications.  Raises as its `commit` does, and ProgramLimitError."""
        value, now = encode_row(notifications), self._latest()
        self._count(len(value) + COMMAND_BYTES, now)
        limit = Timestamp(now + from_milliseconds(limit_ms))
        deadline = limit if deadline is None else min(deadline, limit)
        txn.put(row_key(deadline, txn.describe().attempt), value)
        ts = await txn.commit(deadline=deadline, may_wait=False)
        channels = tuple(dict.fromkeys([notification.channel for notification in notifications]))
        self._announce(Announcement(ts, channels if len(channels) <= NAMED_CHANNELS_MAX else None))
        return ts

    def _count(self, size: int, now: Timestamp) -> None:
        if self.usage() + size / STORED_BYTES_MAX > 1:
            raise ProgramLimitError(
                "too many notifications in the NOTIFY queue",
                detail=f"The sessions of a node may send {STORED_BYTES_MAX >> 20} MiB within {KEPT_MS // 1000} seconds.",
                hint="Try again later, or send shorter payloads.",
            )
        second, written = to_milliseconds(now) // 1000, self._written
        written.append((second, size + (written.pop()[1] if written and written[-1][0] == second else 0)))
        if len(written) > KEPT_MS // 1000 + 1:
            written.popleft()
