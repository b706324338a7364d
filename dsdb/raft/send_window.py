"""Flow control that all groups of a store share: one window for each other store.

Invariants:
- A window only delays Appends with entries.  Heartbeats, votes and small new entries pass a full one.
- Groups that wait get room in the order of their arrival.
"""

import math

import msgspec

from dsdb.raft.messages import ReplicaId


class SendWindow(msgspec.Struct, eq=False):
    """The entries in flight to one store."""

    bytes_max: float = math.inf
    """One Append may exceed it."""
    used_bytes: int = 0
    """Too high after a leader has resigned, until the store counts again (`Leading.awaited_bytes`)."""
    waiting: dict[tuple[int, ReplicaId], None] = {}
    """Groups and their members for which the store calls `Leading.send_waiting` when there is room, the oldest first."""


class GroupWindows:
    """The windows of one group.  Those of this base class have no limit."""

    __slots__ = ()

    def window_of(self, member: ReplicaId) -> SendWindow:
        """Return the window of a member that has answered."""
        return SendWindow()

    def wait(self, member: ReplicaId, window: SendWindow) -> None:
        """Queue a member in its window."""
        raise NotImplementedError
