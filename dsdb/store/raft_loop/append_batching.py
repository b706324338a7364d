"""Sends commands without delay only to the followers that a quorum needs, and to the others in batches.

    commands       a    b  c  d  e    f  g
    quickest       a    b  c  d  e    f  g        its answers commit them
    other          a              bcde     fg     one wake-up, one write and one sync for each batch
                        └─ window ─┘

A follower that answers second decides nothing, but a wake-up and a sync for each command cost it as much as the first.

Invariants:
- No follower waits longer than `StoreConfig.append_window_s` for a command.
- If the quickest one fails, commits pause for `append_pause_s` at most.  The follower that answers then is the quickest from there on.
- A store that is slow or drains does not count as the quickest, although it may answer first at times.
- A command that follows a pause goes to all followers at once, and so does every command while a follower is missing.
- Both times grow while commands take long to commit (`CommitLatency`).
- Only commands of transactions are deferred.  Any other command takes the deferred ones with it.
"""

import math
from collections.abc import Callable
from typing import NoReturn

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.ids import RangeId, StoreId
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import (
    Command,
    CommitCommand,
    EndTxnCommand,
    PrewriteCommand,
    RemoveRecordsCommand,
    ResolveCommand,
    StageCommand,
)

_DEFERRABLE = frozenset({CommitCommand, EndTxnCommand, PrewriteCommand, RemoveRecordsCommand, ResolveCommand, StageCommand})


class AppendBatching:
    """Decides for one store which followers get their commands later."""

    def __init__(self, context: StoreContext, mark: Callable[[RangeId], None]) -> None:
        """mark: has the Raft loop process a range."""
        self._context = context
        self._mark = mark
        self._proposed_at = -math.inf
        """Time of the last proposal in any range."""
        self._in_window: dict[RangeId, Replica] = {}
        """Ranges for which the current window has been decided."""
        self._window_opened: Pending[None] = Pending()
        self._answers = 0
        self._answered: dict[StoreId, int] = {}
        """Store → the value of `_answers` when it last acknowledged an entry that was not yet committed."""

    def note_timely_answer(self, store: StoreId) -> None:
        """Record that a store has acknowledged an entry before it was committed."""
        self._answered[store] = self._answers = self._answers + 1

    def note_proposal(self, replica: Replica, command: Command, now: float) -> None:
        """Defer the appends of a range if its command closely follows another one of this store."""
        previous_at, self._proposed_at = self._proposed_at, now
        if type(command) not in _DEFERRABLE:
            replica.raft.release_appends()
        elif replica.range_id not in self._in_window and len(replica.raft.membership.voters) > 2:
            pause_s = self._context.config.append_pause_s * self._context.commit_latency.stretch
            if now - previous_at < pause_s:
                self._defer(replica, now)

    def _defer(self, replica: Replica, now: float) -> None:
        context, raft = self._context, replica.raft
        stores = {voter: replica.stores.get(voter) for voter in raft.membership.voters if voter != replica.replica_id}
        ranks = {
            voter: -1 if store in context.stopping_peers else self._answered.get(store, 0)
            for voter, store in stores.items()
            if store is not None and context.liveness.supported_until(store) > now and store not in context.disk_health.peers
        }
        if len(ranks) == len(stores) > 1 and raft.defer_appends(sorted(ranks, key=ranks.__getitem__, reverse=True)):
            self._in_window[replica.range_id] = replica
            self._window_opened.settle(None)

    async def run(self) -> NoReturn:
        """Send the deferred commands at the end of each window, and earlier where commits have stopped."""
        config = self._context.config
        checks = max(1, math.ceil(2 * config.append_window_s / config.append_pause_s))
        while True:
            await self._window_opened.wait()
            for _ in range(checks):
                proposed = [(replica, replica.raft.log.last_index) for replica in self._in_window.values()]
                await beats.sleep(config.append_window_s * self._context.commit_latency.stretch / checks)
                for replica, index in proposed:
                    if replica.raft.log.commit < index:
                        self._release(replica)
            self._window_opened = Pending()
            deferred, self._in_window = self._in_window, {}
            for replica in deferred.values():
                self._release(replica)

    def _release(self, replica: Replica) -> None:
        replica.raft.release_appends()
        self._mark(replica.range_id)
