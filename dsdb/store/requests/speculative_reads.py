"""Gives this node's speculative attempts the newest rows of its replicas, whether or not these are up to date (rule 65).

Intents count as rows, because most belong to commits whose clean-up has not arrived yet.  For single keys, so do the writes in
log entries that are not applied: a follower hears of a commit only with the next entry or heartbeat.

Invariants:
- A call never waits, never fails, and records nothing.
- A follower answers only while its leader's store is heard from.  A commit sent into an outage would have an unknown outcome, where the
  read of an ordinary attempt fails cleanly.

Not here: the check of the speculative reads (`dsdb.store.evaluation.validation`).
"""

from collections.abc import Callable
from functools import partial

from dsdb.env.pending import Pending
from dsdb.kv.ids import AttemptId, StoreId
from dsdb.kv.requests import Reply, ScanReply
from dsdb.large_imports import deferrable_imports
from dsdb.raft.log import RaftLog
from dsdb.raft.messages import EntryKind
from dsdb.storage.columnar.rows import cut_after
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import IntentsFoundError, View
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.commit_watches import CommitWatch
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import CommitCommand, PrewriteCommand, StageCommand, decode_command

with deferrable_imports():
    from dsdb.storage.large_values import take_carried

TAIL_ENTRIES_MAX, TAIL_BYTES_MAX = 64, 32 * 1024
"""Of the end of the log, which a speculative read searches for its key."""
SCANS_MAX = 3
"""Times that a scan begins, each after it has met further intents."""
CHUNK_ROWS = 32


class SpeculativeReads:
    """One for each store; implements `dsdb.txn.speculation.attempt.SpeculationReplicas`."""

    def __init__(self, context: StoreContext, replica_at: Callable[[bytes], Replica | None]) -> None:
        self._context, self._liveness, self._replica_at = context, context.liveness, replica_at
        self._disk = context.disk_reads

    def _usable(self, key: bytes) -> Replica | None:
        if (replica := self._replica_at(key)) is None or not replica.is_readable or replica.machine.provisional.blocks:
            return None
        leader = replica.stores.get(replica.raft.leader)
        return replica if leader is not None and (leader == self._context.store_id or self._liveness.promises(leader)) else None

    def follows(self, key: bytes | None) -> bool:
        """Tell whether a follower of a live leader has a key.  Without a key: whether there may be any such follower."""
        if key is None:
            return self._liveness.has_promises
        return (replica := self._usable(key)) is not None and replica.raft.leader != replica.replica_id

    def newest(self, key: bytes) -> tuple[Timestamp, bytes | None] | None:
        """Return the latest write of a key; None if no replica here can tell without a slow disk."""
        if self._disk.is_slow and self._disk.guard.loaded is None:
            return self._disk.if_cached(partial(self.newest, key))
        if (replica := self._usable(key)) is None:
            return None
        try:
            if replica.raft.log.applying < replica.raft.log.last_index and (logged := _logged_write(replica.raft.log, key)):
                return logged
            (state,) = replica.rows.newest((key,))
        except StorageError:
            return None
        if (intent := state.intent) is None:
            return state.ts, state.value
        return None if intent.sequence else (intent.ts, intent.value)

    def scan(self, span: Span, rows_max: int, reverse: bool) -> ScanReply | None:
        """Return the first rows of a span that lies in one range."""
        if self._disk.is_slow and self._disk.guard.loaded is None:
            return self._disk.if_cached(partial(self.scan, span, rows_max, reverse))
        if (replica := self._usable(span.start)) is None or replica.descriptor.end_key < span.end:
            return None
        committed: dict[bytes, Timestamp] = {}
        for _ in range(SCANS_MAX):
            keys, values, view = list[bytes](), list[bytes](), View(MAX_TIMESTAMP, committed=committed)
            try:
                for some_keys, some_values in replica.rows.scan(span, view, reverse=reverse, chunk_rows=min(rows_max + 1, CHUNK_ROWS)):
                    keys += some_keys[: rows_max - len(keys)]
                    values += some_values[: rows_max - len(values)]
                    if len(keys) == rows_max or sum(map(len, values)) > self._context.config.scan_read_bytes_max:
                        return ScanReply(MIN_TIMESTAMP, tuple(keys), tuple(values), cut_after(span, keys[-1], reverse)[1])
                return ScanReply(MIN_TIMESTAMP, tuple(keys), tuple(values), None)
            except IntentsFoundError as error:
                committed |= {intent.attempt_id: intent.ts for _, intent in error.intents if not intent.sequence}
            except StorageError:
                break
        return None

    def watcher(self, key: bytes) -> StoreId | None:
        """Return this store if it follows a distant leader in the range of a key."""
        if not self._context.shortcuts.follower_commits:
            return None
        leader = None if (replica := self._replica_at(key)) is None else replica.stores.get(replica.raft.leader)
        return self._context.store_id if leader is not None and self._liveness.is_far.get(leader) else None

    def watch(self, attempt: AttemptId, ranges: int, answer: Pending[Reply]) -> None:
        """Settle the answer to a commit, once its commands in so many ranges are applied here."""
        self._context.commit_watches[attempt] = CommitWatch(ranges, answer)

    def unwatch(self, attempt: AttemptId) -> None:
        """End that."""
        self._context.commit_watches.pop(attempt, None)


def _logged_write(log: RaftLog, key: bytes) -> tuple[Timestamp, bytes | None] | None:
    """Return the last write of a key in the entries that are not applied.  Only an entry that has its bytes is decoded."""
    first = max(log.applying, log.last_index - TAIL_ENTRIES_MAX) + 1
    for entry in reversed(log.entries(first, log.last_index + 1, TAIL_BYTES_MAX)):
        if len(entry.data) <= TAIL_BYTES_MAX and key in entry.data and entry.kind is EntryKind.NORMAL:
            command = decode_command(entry.data)
            if isinstance(command, CommitCommand | StageCommand) or (isinstance(command, PrewriteCommand) and not command.sequence):
                writes = dict(zip(command.laid if isinstance(command, StageCommand) else command.keys, command.values))
                if key in writes:
                    return command.ts, take_carried([key], [writes[key]])[0][0]
    return None
