"""Bounds the memory of all Raft groups of a store together, however many there are.

    what                              bound                       of `raft_bytes_max`   beyond it
    large commands, until applied     `proposed_bytes_max`        a quarter (below)     Unavailable, which the gateway retries
    entries in flight to each store   `peer_inflight_bytes_max`   half, for all stores  they wait in the log
    the newest entries of all logs    `log_caches_bytes_max`      a quarter             durable ones are read from the engine again

The second also bounds the queue of the connection, and what a follower has yet to sync.

Invariants:
- Nothing waits for a range that is stuck.  A command counts until its proposer is answered, at worst by a timeout; entries in flight do not
  count if their replica is silent although its store answers.
- The commands' quarter is always there, because sessions that wait for a commit may hold their whole budget.  More comes from that budget.
- One command, and one Append to each store, may exceed any limit.
"""

from collections.abc import Iterable, Mapping, Sequence

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import Reply
from dsdb.raft.log import RaftLog
from dsdb.raft.messages import ReplicaId
from dsdb.raft.node import RaftNode
from dsdb.raft.send_window import GroupWindows, SendWindow
from dsdb.sql.resources.memory_budget import Holding
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.shared.liveness import Liveness
from dsdb.store.store_config import StoreConfig

RECOUNT_S = 0.25
"""Time between two counts of the windows for which groups wait."""


class RaftMemory:
    """One for each store."""

    def __init__(self, config: StoreConfig, liveness: Liveness) -> None:
        self._config = config
        self._liveness = liveness
        self._reserved_bytes = config.raft_bytes_max // 4
        """For large commands."""
        self._logs_bytes_max = min(config.log_caches_bytes_max, config.raft_bytes_max // 4)
        self._windows: dict[StoreId, SendWindow] = {}
        self._recount_at = 0.0
        self._proposed: list[tuple[Waiter[Reply], int]] = []
        """Large commands, with their sizes."""
        self.holding = Holding()
        """The part of the node's budget; the Raft loop replaces it when it runs under the node's account."""
        self.is_busy = False
        """Groups may wait for a window, or large commands are under way."""
        self.room_bytes = self._logs_bytes_max // 2
        """What the Raft loop may still write before it calls `trim_logs`."""

    def window_to(self, store: StoreId) -> SendWindow:
        """Return the window of another store."""
        if store not in self._windows:
            self._windows[store] = SendWindow()
            for window in self._windows.values():
                window.bytes_max = min(self._config.peer_inflight_bytes_max, self._config.raft_bytes_max / 2 / len(self._windows))
        return self._windows[store]

    def admit(self, size_bytes: int) -> None:
        """Raise KvError unless there is room for a large command."""
        before = self._proposed_bytes()
        after = before + size_bytes
        if before and (after > self._config.proposed_bytes_max or not self.holding.cover(after - self._reserved_bytes)):
            raise KvError(Unavailable("the store has too many large commands in progress"))

    def count(self, proposal: Waiter[Reply], size_bytes: int) -> None:
        """Count a large command until its proposer is answered."""
        self._proposed.append((proposal, size_bytes))
        self.is_busy = True

    def _proposed_bytes(self) -> int:
        self._proposed = [each for each in self._proposed if not each[0].is_settled]
        return sum(size_bytes for _, size_bytes in self._proposed)

    def review(self, awake: Iterable[RaftNode], now: float) -> list[SendWindow]:
        """Give back what is no longer used.  Return the windows for which groups wait."""
        if self._proposed_bytes() <= self._reserved_bytes:
            self.holding.close()
        awaited = {store: window for store, window in sorted(self._windows.items()) if window.waiting}
        self.is_busy = bool(awaited or self._proposed)
        if awaited and now >= self._recount_at:
            self._recount_at = now + RECOUNT_S
            counts = [count for raft in awake for count in raft.awaited_bytes()]
            for store, window in awaited.items():
                # Otherwise the bytes may still be queued in the connection.
                if self._liveness.supported_until(store) > now:
                    window.used_bytes = sum(size_bytes for its, size_bytes in counts if its is window)
        return list(awaited.values())

    def trim_logs(self, logs: Sequence[RaftLog]) -> None:
        """Reduce the entries in memory to half of their limit, the applied ones first."""
        self.room_bytes = self._logs_bytes_max // 2
        for keeps_unapplied in (True, False):
            logs = [log for log in logs if log.tail_bytes]
            if sum([log.tail_bytes for log in logs]) > self.room_bytes:
                for log in logs:
                    log.evict(log.applying if keeps_unapplied else log.last_index)


class ReplicaWindows(GroupWindows):
    """Connects the Raft core of a replica with the windows of its store."""

    __slots__ = ("_memory", "_range_id", "_stores")

    def __init__(self, memory: RaftMemory, range_id: RangeId, stores: Mapping[ReplicaId, StoreId]) -> None:
        self._memory, self._range_id, self._stores = memory, range_id, stores

    def window_of(self, member: ReplicaId) -> SendWindow:
        """Return the window of a member's store."""
        return self._memory.window_to(self._stores[member])

    def wait(self, member: ReplicaId, window: SendWindow) -> None:
        """Queue a member in its window."""
        window.waiting[self._range_id, member] = None
        self._memory.is_busy = True
