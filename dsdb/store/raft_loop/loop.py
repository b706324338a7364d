"""The Raft loop: performs the effects of all Raft groups of a store, in turns.

    dirty groups ─▶ ready() ─▶ send ─▶ write one batch: log, hard states, applied commands ─▶ answer   (a turn: no await)
                                         └─▶ sync ─▶ synced, acknowledge

The poller runs a turn after the tasks and readers that gave it work.  While the disk is fast, it also syncs small writes
(`_sync_promptly`, docs/decisions/storage.md).  Two tasks do the rest, and everything if there is no poller.  The flusher runs turns and
syncs them in the disk thread; the stepper runs turns while the flusher waits for the disk.  Commands that arrive during a sync share the
next one.  While sockets have work, a sync waits for further commands, and then goes to the thread (`SyncPacing`).

Invariants:
- `messages_after_sync` leave only after all earlier writes are durable.  Other messages depend on no write, so a leader's entries leave
  before it writes them itself.
- A batch that a busy or full disk refuses is kept and written again.  No other turn runs before.
- The effects of an entry are visible, and its latches are released, before its proposer is answered.
- Groups are processed in the order of their range ids.
- A turn applies a few thousand writes at most and leaves the rest to the next, so that other tasks can run in between.  A large commit
  takes several turns; later entries of its range wait until it is complete.
  Beside steady traffic such turns are paced (`apply_pacing`).
"""

import logging
from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from typing import NoReturn, TypeAlias

import trio

from dsdb.env.disk import DiskThread, Offload, SyncPacing
from dsdb.env.poller import Poller, current_poller
from dsdb.kv.descriptor import ReplicaDescriptor, ReplicaKind
from dsdb.kv.errors import AmbiguousResult
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.merge_requests import MergeStep
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import Entry, EntryKind, InstallSnapshot, Message
from dsdb.raft.ready import Ready, RoleChange, StableMark
from dsdb.sql.resources.memory_budget import Holding
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import CorruptionError, DiskFullError, WriteStallError
from dsdb.store.raft_loop.append_batching import AppendBatching
from dsdb.store.raft_loop.apply_pacing import LARGE_ENTRY_BYTES, ApplyPacing
from dsdb.store.raft_loop.large_commands import apply_part
from dsdb.store.raft_loop.log_truncation import truncation_index
from dsdb.store.raft_loop.peer_outbox import Addressed, Outbox
from dsdb.store.replica.replica import Proposal, Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_health import PROBE_KEY
from dsdb.store.shared.messages import RaftEnvelope, ReplicaNotice, Transport
from dsdb.store.state.commands import (
    ChecksumCommand,
    Command,
    CommitCommand,
    MergeCommand,
    MergeStepCommand,
    PrewriteCommand,
    SplitCommand,
    StageCommand,
    decode_command,
)
from dsdb.store.state.merging import may_absorb
from dsdb.store.state.state_machine import Result, is_error
from dsdb.store.state.stored_state import META, encode, put_departing

with deferrable_imports():
    from dsdb.store.replica.config_entries import apply_config_entry

log = logging.getLogger("dsdb.store")

TURN_CHANGES = 2_048
"""Above this many changes in its batch a turn applies no further command: 4 to 8 ms to record and write."""
TURN_BYTES = 512 * 1024
"""The same for bytes.  A megabyte takes 4 ms to write, and ingested data is written twice: to the log and to its place."""
TURN_RANGES = 256
"""Ranges whose effects go into one batch: about 10 ms if all of them elect leaders."""
PROMPT_BYTES_MAX = 128 * 1024
"""More bytes than this are synced in the disk thread, even if the disk has been fast with less."""

_CONFIG = EntryKind.CONFIG
_WITH_EVENTS = (SplitCommand, MergeStepCommand, MergeCommand, ChecksumCommand)

_Unsynced: TypeAlias = tuple[dict[RangeId, StableMark], list[Addressed]]
"""What the next sync makes durable, and the messages that leave after it."""


class LoopEvents:
    """Events that the loop reports to the store.  They are called between writes, when the store's state is consistent."""

    def on_split(self, replica: Replica, batch: WriteBatch, command: SplitCommand) -> Callable[[], None]:
        """Put the right side of a split into the batch.  Return what to do after it is written."""
        raise NotImplementedError

    def on_merge(self, replica: Replica, batch: WriteBatch, command: MergeCommand) -> list[Callable[[], None]] | None:
        """Put the deletion of merged replicas into the batch.  Return what to do after it is written; None if this replica must go too."""
        raise NotImplementedError

    def on_merge_step(self, replica: Replica, term: int) -> None:
        """Handle that a range was merged, frozen or unfrozen by an entry of a term."""
        raise NotImplementedError

    def on_removed(self, replica: Replica, batch: WriteBatch) -> Callable[[], None]:
        """Put the deletion of a removed replica into the batch.  Return what to do after it is written."""
        raise NotImplementedError

    def on_snapshot_switched(self, replica: Replica, batch: WriteBatch, ready: Ready) -> Callable[[], None]:
        """Put the switch to a received Raft snapshot into the batch.  Return what to do after it is written."""
        raise NotImplementedError

    def on_snapshot_wanted(self, replica: Replica, message: InstallSnapshot) -> None:
        """Start to send a Raft snapshot."""
        raise NotImplementedError

    def on_role(self, replica: Replica, change: RoleChange) -> None:
        """Handle a new role, term or leader."""
        raise NotImplementedError

    def on_lease_started(self, replica: Replica, term: int) -> None:
        """Handle that the first entry of our own term is applied."""
        raise NotImplementedError

    def on_descriptor(self, replica: Replica) -> None:
        """Handle a new applied descriptor."""
        raise NotImplementedError

    def on_checksum(self, replica: Replica, command: ChecksumCommand) -> None:
        """Compute a replica's checksum from the engine's current state."""
        raise NotImplementedError


class RaftLoop:
    """Runs the turns of one store."""

    def __init__(
        self, context: StoreContext, replicas: dict[RangeId, Replica], disk: Offload, transport: Transport, events: LoopEvents
    ) -> None:
        self._context = context
        self._replicas = replicas
        self._disk = disk
        self._memory = context.raft_memory
        self._events = events
        self.outbox = Outbox(context.store_id, transport, context.disk_health, context.clock)
        self._dirty: set[RangeId] = set()
        """Ranges whose Raft core may have effects, or that have entries to apply."""
        self.awake: set[RangeId] = set()
        """Ranges whose Raft core is ticked."""
        self._changed: set[RangeId] = set()
        """Ranges that had a turn since `take_changed`, or were awake then."""
        self._to_apply: defaultdict[RangeId, deque[Entry]] = defaultdict(deque)
        """Committed entries that the cores returned and that are not applied yet."""
        self._batch: WriteBatch = context.engine.new_batch()
        self._after_write: list[Callable[[], None]] = []
        """Functions to call after `_batch` is written."""
        self._unwritten: list[tuple[Replica, Proposal]] = []
        """Proposals to answer after `_batch` is written."""
        self.is_stalled = False
        """The engine refused `_batch`, which must be written before anything else."""
        self._has_more = False
        """The current turn has left commands or ranges to the next one."""
        self._turned_last = RangeId(0)
        """Where the rotation over very many dirty ranges stopped."""
        self._pause_s = 0.0
        self._marks: dict[RangeId, StableMark] = {}
        """The log positions that the next sync makes durable."""
        self._held: list[Addressed] = []
        """Messages that leave after the next sync."""
        self._unsynced_bytes = 0
        self._needs_sync = False
        self._is_syncing = False
        self._sync_pacing = SyncPacing()
        self._flusher: trio.lowlevel.Task | None = None
        """The flusher, while it is parked."""
        self._stepper: trio.lowlevel.Task | None = None
        """The stepper, while it is parked."""
        self._poller: Poller | None = None
        self._turn_in_context: Callable[[], None] = self._turn_if_idle
        self._is_turn_due = False
        """The poller will run a turn."""
        self._failure: Exception | None = None
        """The error that ended a turn in another task.  The flusher raises it, which stops the store."""
        self.syncs = 0
        self.sync_s = 0.0
        """The time for which writes have waited for these syncs."""
        self.turns = 0
        self.pacing = ApplyPacing(context.traffic, self._turn_for)
        self.append_batching = AppendBatching(context, self.mark)
        context.on_dirty = self.mark
        context.on_proposal = self._note_proposal

    # ---- Tasks ----

    def mark(self, range_id: int) -> None:
        """Process a range in the next turn, and tick it until it is quiet."""
        self.note(RangeId(range_id))
        self.schedule()

    def _note_proposal(self, replica: Replica, command: Command, now: float) -> None:
        self.append_batching.note_proposal(replica, command, now)
        if replica.locks.waiting and isinstance(command, (CommitCommand, PrewriteCommand, StageCommand)):
            self._sync_pacing.lock_waiters += replica.locks.count_waiting(command.keys)
        self._dirty.add(replica.range_id)
        self.awake.add(replica.range_id)
        self.schedule()

    def note(self, range_id: RangeId) -> None:
        """Do the same as `mark`, for callers that call `turn_now` next."""
        self._dirty.add(range_id)
        self.awake.add(range_id)

    def rest(self, range_id: RangeId) -> None:
        """Process a range in the next turn, but do not tick it until something else wakes it."""
        self._dirty.add(range_id)
        self.awake.discard(range_id)

    def take_changed(self) -> set[RangeId]:
        """Return the ranges whose cores may have changed since the last call.  All others have the same log, term and role as then."""
        found = self._changed | self._dirty | self.awake
        self._changed = set(self.awake)
        return found

    def schedule(self) -> None:
        """Have a turn run soon, which also sends the outbox."""
        if self._poller is None:
            self._wake_task()
        elif not self._is_turn_due:
            self._is_turn_due = True
            self._poller.call_soon(self._turn_in_context)

    def _wake_task(self) -> None:
        if self._flusher is not None:
            task, self._flusher = self._flusher, None
            trio.lowlevel.reschedule(task)
        elif self._is_syncing and not self.is_stalled:
            self._wake_stepper()
        # Otherwise the flusher is about to run and will process everything.

    def turn_now(self) -> None:
        """Do the same as `schedule`, but without a task switch even if there is no poller."""
        if self._poller is None:
            self._turn_if_idle()
        else:
            self.schedule()

    def _turn_if_idle(self) -> None:
        """Run a turn here if both loop tasks are idle, and wake one of them for the rest."""
        self._is_turn_due = False
        is_idle = self._flusher is not None or (self._is_syncing and self._stepper is not None)
        if is_idle and not self.is_stalled:
            try:
                self.turn()
                if self._needs_sync:
                    if self._put_off_sync():
                        return
                    if self._sync_promptly():
                        self.turn()
            except Exception as error:  # a task's root: a command may be half applied
                self._failure = error
            else:
                if not self._dirty and (self._is_syncing or not self._needs_sync) and not self.is_stalled:
                    return
        self._wake_task()

    def _turn_for(self, range_id: RangeId) -> None:
        self._dirty.add(range_id)
        self._turn_if_idle()

    def turn_first(self, range_id: RangeId) -> None:
        """Run a turn in the calling task, with the effects of a dirty range in the first batch."""
        try:
            self.turn(first=range_id)
        except Exception as error:  # a task's root, as above
            self._failure = error
            self.schedule()
            raise

    def _wake_stepper(self) -> None:
        if self._stepper is not None:
            task, self._stepper = self._stepper, None
            trio.lowlevel.reschedule(task)

    async def run_flusher(self) -> NoReturn:
        """Run turns, and make their writes durable."""
        self._poller, self._memory.holding = current_poller(), Holding()
        self._turn_in_context = partial(copy_context().run, self._turn_if_idle)  # for the tasks that a turn starts
        while True:
            if self._failure is not None:
                raise self._failure
            self.turn(retry=True)
            if self._needs_sync and self._put_off_sync():
                await self._park("_flusher")
                continue
            if self._needs_sync and self._sync_promptly():
                self.turn()
            if self.is_stalled:
                await trio.sleep(self._pause_s)
            elif self._needs_sync:
                if self._dirty:
                    self._wake_stepper()
                await self._sync()
            elif self._dirty:
                await trio.lowlevel.checkpoint()
            else:
                await self._park("_flusher")

    async def run_stepper(self) -> NoReturn:
        """Run turns while the flusher waits for the disk."""
        while True:
            if self._dirty and self._is_syncing and not self.is_stalled:
                await trio.lowlevel.checkpoint()
            else:
                await self._park("_stepper")
            self.turn()

    async def _park(self, slot: str) -> None:
        setattr(self, slot, trio.lowlevel.current_task())

        def abort(_: object) -> trio.lowlevel.Abort:
            setattr(self, slot, None)
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)

    def _put_off_sync(self) -> bool:
        """Return whether the sync waits for the next iteration of the event loop, whose turn asks again."""
        if self._poller is None or self._is_syncing or self.is_stalled or self._unsynced_bytes > PROMPT_BYTES_MAX:
            return False
        if should_wait := self._sync_pacing.should_wait(self._poller.ready_sockets(), len(self._marks), self._context.clock.now()):
            self.schedule()
        return should_wait

    async def _sync(self) -> None:
        unsynced = self._take_unsynced()
        self._is_syncing, began = True, self._context.clock.now()
        self._context.disk_health.begin_sync()
        try:
            await self._disk.run(self._context.engine.sync)
        except DiskFullError as error:
            marks, held = unsynced
            self._marks, self._held, self._needs_sync = marks | self._marks, held + self._held, True
            self._stall_sync(error)
            return
        finally:
            self._is_syncing = False
            self._context.disk_health.end_sync()
        self._synced(unsynced, began)
        if self._held and not self._needs_sync:
            # Replies from during this sync depend on no later write, and no further sync is due.
            self.outbox.add(self._held)
            self._held = []

    def _sync_promptly(self) -> bool:
        """Sync in the calling task if there is little to sync and the disk has been fast.  Saves switches of two tasks and a thread."""
        if self._sync_pacing.is_busy or self._is_syncing or self.is_stalled or self._unsynced_bytes > PROMPT_BYTES_MAX:
            return False
        if self._poller is not None:
            self._poller.send_now()
        began = self._context.clock.now()
        try:
            if not self._disk.try_run_inline(self._context.engine.sync):
                return False
        except DiskFullError as error:
            self._stall_sync(error)
            return False
        self._synced(self._take_unsynced(), began)
        return True

    def _stall_sync(self, error: DiskFullError) -> None:
        """Postpone the sync until the engine accepts a write."""
        self._batch.delete(META, PROBE_KEY)
        self._stall(error)

    def _stall(self, error: WriteStallError | DiskFullError) -> None:
        config = self._context.config
        self._context.disk_health.refuse(error)
        self.is_stalled, self._pause_s = True, config.disk_full_probe_s if isinstance(error, DiskFullError) else config.stall_backoff_s

    def count_unsynced(self, size_bytes: int) -> None:
        """Count bytes that another writer has put into the engine; the next sync has to write them too."""
        self._unsynced_bytes += size_bytes

    def _take_unsynced(self) -> _Unsynced:
        unsynced = self._marks, self._held
        self._marks, self._held = {}, []
        self._unsynced_bytes = self._sync_pacing.entries = self._sync_pacing.lock_waiters = 0
        self._needs_sync = False
        return unsynced

    def _synced(self, unsynced: _Unsynced, began: float) -> None:
        marks, held = unsynced
        self._sync_pacing.note_sync(began)
        self.syncs += 1
        self.sync_s += self._context.clock.now() - began
        for range_id, mark in sorted(marks.items()):
            if (replica := self._replicas.get(range_id)) is not None and replica.raft.synced(*mark):
                self._dirty.add(range_id)
        if held:
            self.outbox.add(held)

    async def wait_synced(self) -> None:
        """Wait until everything that the engine has accepted so far is durable."""
        wanted = self.syncs + 1 + self._is_syncing
        while self.syncs < wanted:
            self._needs_sync = True
            self.schedule()
            await trio.sleep(self._context.config.stall_backoff_s)

    @property
    def has_slow_syncs(self) -> bool:
        """Whether the event loop should make no sync itself, even a rare one."""
        return isinstance(self._disk, DiskThread) and self._disk.is_slow

    async def run_blocking(self, call: Callable[[], None]) -> None:
        """Run a long call of the engine in a thread for which no sync of the log waits.  Simulations have no threads."""
        await (trio.to_thread.run_sync(call) if isinstance(self._disk, DiskThread) else self._disk.run(call))

    def write_soon(self, replica: Replica, fill: Callable[[WriteBatch], None]) -> None:
        """Write changes of a replica's META keys with the next turn, durably."""
        fill(self._batch)
        self._needs_sync = True
        self.mark(replica.range_id)

    def tell_removed(self, to: StoreId, notice: ReplicaNotice) -> None:
        """Tell a store that its replica was removed, after the next sync.  Before it, a crash could make that replica's vote necessary."""
        self._held.append((to, notice))
        self._needs_sync = True
        self.schedule()

    # ---- Turns ----

    def turn(self, *, retry: bool = False, first: RangeId | None = None) -> None:
        """Perform the effects of all dirty groups until none is left or the turn has done much.  Never waits.

        retry: first write a refused batch again; without it, nothing happens while one is pending.  first: a dirty range whose effects go
        into the first batch, however many others are dirty.
        """
        if self.is_stalled and not (retry and self._write()):
            self.outbox.flush()
            return
        if self._memory.is_busy:
            self._send_waiting()
        self._has_more = False
        while self._dirty and not self._has_more:
            self.turns += 1
            range_ids, self._dirty = sorted(self._dirty), set()
            if len(range_ids) > TURN_RANGES:
                range_ids = self._some_of(range_ids, first)
            self._changed.update(range_ids)
            for replica in filter(None, map(self._replicas.get, range_ids)):
                self._perform(replica)
            # A commit waits for a follower's sync, which ends later than this store's own.  A busy loop saves the separate send.
            if self._needs_sync and self.outbox.flush() and self._poller is not None and not self._sync_pacing.is_busy:
                self._poller.send_now()
            if not self._write():
                break
        self.outbox.flush()

    def _send_waiting(self) -> None:
        """Give the room in the windows of other stores to the groups that wait for it."""
        awake = (replica.raft for replica in filter(None, map(self._replicas.get, self.awake)))
        for window in self._memory.review(awake, self._context.clock.now()):
            while window.waiting and window.used_bytes < window.bytes_max:
                range_id, member = next(iter(window.waiting))
                del window.waiting[range_id, member]
                replica = self._replicas.get(RangeId(range_id))
                if replica is not None and not (replica.is_halted or replica.is_destroyed):
                    replica.raft.send_waiting(member)
                    self.note(replica.range_id)

    def _some_of(self, range_ids: list[RangeId], first: RangeId | None) -> list[RangeId]:
        """Choose some of very many dirty ranges in rotation, and always the system range and `first`.  The others stay dirty."""
        begin = bisect_right(range_ids, self._turned_last)
        some = [*range_ids[begin:], *range_ids[:begin]][:TURN_RANGES]
        self._turned_last, self._has_more = some[-1], True
        self._dirty = set(range_ids).difference(some)
        urgent = [one for one in dict.fromkeys((SYSTEM_RANGE, first)) if one in self._dirty]
        self._dirty.difference_update(urgent)
        return urgent + some

    def _write(self) -> bool:
        """Write the turn's batch and do what depends on it.  Return whether the engine accepted it."""
        context = self._context
        if size_bytes := self._batch.size_bytes:
            try:
                context.engine.write(self._batch)
            except (WriteStallError, DiskFullError) as error:
                self._stall(error)
                return False
            self._unsynced_bytes += size_bytes
            self._memory.room_bytes -= size_bytes
            if self._memory.room_bytes < 0:
                self._memory.trim_logs([replica.raft.log for replica in self._replicas.values()])
            self._batch = context.engine.new_batch()
        context.disk_health.accept()
        self.is_stalled = False
        if self._after_write:
            self._unwritten.clear()
            after_write, self._after_write = self._after_write, []
            for act in after_write:
                act()
        return True

    def _perform(self, replica: Replica) -> None:
        """Put a group's effects into the batch."""
        if replica.is_destroyed or replica.is_installing:
            return
        if (replica.removal_notices or replica.is_absorbed) and replica.can_be_destroyed:
            self._after_write.append(self._events.on_removed(replica, self._batch))
            return
        if replica.is_halted:
            return
        raft, range_id = replica.raft, replica.range_id
        if raft.has_ready:
            # Entries that cannot be applied yet stay in the log, or a store that catches up would hold all of them in memory.
            queued = self._to_apply.get(range_id)
            ready = raft.ready(not queued and self._batch.size_bytes <= TURN_BYTES)
            if ready.role_change or ready.snapshot or ready.hard_state:
                self._change_state(replica, ready)
            if ready.entries:
                replica.log.append(self._batch, ready.entries)
                self._sync_pacing.entries += len(ready.entries)
            if ready.stable:
                self._marks[range_id] = ready.stable
                self._needs_sync = True
            if ready.messages:
                self.outbox.add(self._addressed(replica, ready.messages))
            if ready.messages_after_sync:
                # Earlier turns or this one may have written data that is not durable yet.
                if self._needs_sync or self._is_syncing:
                    self._held += self._addressed(replica, ready.messages_after_sync)
                else:
                    self.outbox.add(self._addressed(replica, ready.messages_after_sync))
            if ready.committed or raft.log.applying < raft.log.commit:
                self._queue_committed(replica, ready, queued)
        queue = self._to_apply.get(range_id)
        if queue and not replica.is_installing and range_id not in self.pacing.waiting:
            context = self._context
            if range_id not in context.merges_ahead.waiting and range_id not in context.cuts_ahead.waiting:
                self._apply(replica, queue)

    def _change_state(self, replica: Replica, ready: Ready) -> None:
        """Perform the effects that plain replication does not have."""
        self._dirty.add(replica.range_id)  # the store's answer to them may cause more
        if ready.role_change is not None:
            self._events.on_role(replica, ready.role_change)
        if ready.snapshot is not None:
            # The Raft snapshot replaces all entries that were to be applied.
            self._to_apply.pop(replica.range_id, None)
            self._after_write.append(self._events.on_snapshot_switched(replica, self._batch, ready))
        if ready.hard_state is not None:
            self._batch.put(META, replica.keys.hard_state, encode(ready.hard_state))

    def _queue_committed(self, replica: Replica, ready: Ready, queued: deque[Entry] | None) -> None:
        """Queue committed entries for `_apply`, and come back for those that are still in the log.

        queued: the range's queue, if it had one.  If that has entries now, `_applied` brings the range back instead.
        """
        raft_log = replica.raft.log
        if raft_log.applied < raft_log.last_change:
            # A membership change suspends the lease from its commit on, because followers may apply it first.
            replica.recheck_lease()
        if not replica.machine.is_damaged or replica.is_installing:
            self._to_apply[replica.range_id] += ready.committed
        if raft_log.applying < raft_log.commit and not queued:
            self._dirty.add(replica.range_id)
            self._has_more = self._has_more or not ready.committed

    def _addressed(self, replica: Replica, messages: tuple[Message, ...]) -> list[Addressed]:
        """Return messages with the stores that get them.  A Raft snapshot is streamed instead, from the state after this turn."""
        found: list[Addressed] = []
        for message in messages:
            if type(message) is InstallSnapshot:
                self._after_write.append(partial(self._events.on_snapshot_wanted, replica, message))
            elif (to := replica.stores.get(message.to)) is not None:
                found.append((to, RaftEnvelope(replica.range_id, message)))
        return found

    # ---- Apply ----

    def _apply(self, replica: Replica, queue: deque[Entry]) -> None:
        """Apply committed entries, up to the first that needs data which this batch has yet to write."""
        machine, batch = replica.machine, self._batch
        machine.begin_batch()
        last, is_last = 0, False
        while queue and not is_last:
            # A change has eight bytes at least, so a small batch needs no count of its changes.
            if batch.size_bytes > 8 * TURN_CHANGES and (batch.size_bytes > TURN_BYTES or len(batch) > TURN_CHANGES):
                self._has_more = True
                break
            entry = queue[0]
            if len(entry.data) > LARGE_ENTRY_BYTES and not self.pacing.admit(replica.range_id):
                break
            if entry.kind is _CONFIG:
                self._apply_config(replica, entry)
            elif not entry.data:
                self._apply_empty(replica, entry)
            else:
                proposal = replica.take_proposal(entry.index, entry.term) if replica.pending else None
                command = proposal.command if proposal else machine.command_in_parts(entry.index) or decode_command(entry.data)
                try:
                    must_wait = last > 0 and machine.needs_written_state(command)
                    if must_wait or apply_part(replica, batch, entry, command):
                        self._postpone(replica, entry, proposal, is_partly_applied=not must_wait)
                        break
                    if type(command) is MergeCommand and not self._absorb(replica, entry, command):
                        queue.clear()
                        break
                    result = machine.apply(batch, entry.index, entry.term, command)
                except CorruptionError as error:
                    self._halt_damaged(replica, entry, proposal, error)
                    queue.clear()
                    break
                if isinstance(command, _WITH_EVENTS):
                    self._note_events(replica, command, result, entry.term)
                    # The batch is written without later entries, because a checksum must not include them.
                    is_last = type(command) is ChecksumCommand
                if proposal is not None:
                    self._unwritten.append((replica, proposal))
                    self._after_write.append(partial(replica.finish, proposal, result))
                elif watches := self._context.commit_watches:
                    self._after_write.append(partial(watches.note_applied, replica.range_id, command, result))
            last = queue.popleft().index
            if replica.is_destroyed:
                queue.clear()
                return
        if queue:
            self._dirty.add(replica.range_id)
        if not last:
            return
        machine.put_applied(batch)
        if machine.provisional.committed:
            replica.has_blocks = True
        self._after_write.append(partial(self._applied, replica, last))

    def _apply_empty(self, replica: Replica, entry: Entry) -> None:
        """Apply the first entry of a term, with which the lease of its leader begins."""
        replica.machine.advance(entry.index, entry.term)
        replica.take_proposal(entry.index, entry.term)
        if entry.term == replica.raft.term and replica.is_leader:
            self._after_write.append(partial(self._events.on_lease_started, replica, entry.term))

    def _postpone(self, replica: Replica, entry: Entry, proposal: Proposal | None, *, is_partly_applied: bool) -> None:
        """Leave an entry, or the rest of a large one, to a later turn."""
        if is_partly_applied:
            self._has_more = True
            self.pacing.defer(replica.range_id)
        if proposal is not None:
            replica.pending[entry.index] = proposal

    def _absorb(self, replica: Replica, entry: Entry, command: MergeCommand) -> bool:
        """Delete the replicas that a merge absorbs, if it will take effect.  Return False if this replica must go too."""
        if command.lease_term == entry.term and may_absorb(replica.machine.state, command.attempt):
            ends = self._events.on_merge(replica, self._batch, command)
            if ends is None:
                return False
            self._after_write += ends
        return True

    def _halt_damaged(self, replica: Replica, entry: Entry, proposal: Proposal | None, error: CorruptionError) -> None:
        replica.machine.is_damaged = True
        if proposal is not None:
            replica.pending[entry.index] = proposal
        self._context.on_unreadable(replica.range_id, error)

    def _applied(self, replica: Replica, index: int) -> None:
        if replica.is_destroyed:
            return
        self._context.note_applied(replica.range_id)
        replica.raft.applied(index)
        self._context.log_waits.reached(replica.range_id, index)
        if (up_to := truncation_index(replica, self._context)) is not None:
            self.truncate(replica, up_to)
        if replica.raft.has_ready:
            self._dirty.add(replica.range_id)

    def _note_events(
        self, replica: Replica, command: SplitCommand | MergeStepCommand | MergeCommand | ChecksumCommand, result: Result, term: int
    ) -> None:
        """Have the store act on a checksum, and on a split or a step of a merge that had an effect."""
        if isinstance(command, ChecksumCommand):
            self._after_write.append(partial(self._events.on_checksum, replica, command))
            return
        if is_error(result):
            return
        if isinstance(command, SplitCommand):
            self._after_write.append(self._events.on_split(replica, self._batch, command))
        elif isinstance(command, MergeCommand) or command.step in (MergeStep.FREEZE, MergeStep.UNFREEZE):
            self._after_write.append(lambda: self._events.on_merge_step(replica, term))
        self._after_write.append(lambda: self._events.on_descriptor(replica))

    def _apply_config(self, replica: Replica, entry: Entry) -> None:
        before = replica.descriptor.replicas
        result = apply_config_entry(replica, self._batch, entry)
        replica.learn_stores()
        replica.recheck_lease()
        proposal = replica.take_proposal(entry.index, entry.term)
        if proposal is not None:
            self._after_write.append(lambda: replica.finish(proposal, result))
        own = replica.replica_id
        if replica.has_removed(own) and any(member.replica_id == own and member.kind is ReplicaKind.LEARNER for member in before):
            # A learner has no vote, so no other member can still need it.
            self._after_write.append(self._events.on_removed(replica, self._batch))
        else:
            if replica.has_removed(own):
                put_departing(self._batch, replica.keys, replica.replica_id)
            self._after_write.append(lambda: self._events.on_descriptor(replica))
            self._after_write.append(lambda: self._tell_removed(replica, before))

    def _tell_removed(self, replica: Replica, before: tuple[ReplicaDescriptor, ...]) -> None:
        """Notify the replicas that a change removed, once.  The leader no longer contacts them; they stay until enough voters know."""
        if not replica.has_removed(replica.replica_id):
            for member in before:
                if replica.has_removed(member.replica_id):
                    self.tell_removed(member.store_id, replica.removal_notice(member.replica_id))

    def truncate(self, replica: Replica, up_to: int) -> None:
        """Delete applied entries of a log, with the next turn's batch."""
        replica.log.truncate(self._batch, up_to, replica.raft.log.term(up_to))
        self._after_write.append(replica.raft.compacted)
        self._dirty.add(replica.range_id)

    # ---- Ending ----

    def step_down(self, replica: Replica) -> None:
        """Stop leading a range although nothing can be written.  Clients that wait for a command ask the next leader for its outcome."""
        self._events.on_role(replica, replica.raft.step_down())
        self.awake.add(replica.range_id)  # it must campaign again if no successor is elected
        detail = AmbiguousResult(f"range {replica.range_id} was given up by a store whose disk refuses writes")
        for proposal in (*replica.pending.values(), *[proposal for one, proposal in self._unwritten if one is replica]):
            proposal.fail(detail)

    def forget(self, range_id: RangeId) -> None:
        """Drop the loop's state of a replica that was removed."""
        self._to_apply.pop(range_id, None)
        self._marks.pop(range_id, None)
        self.awake.discard(range_id)
        self._dirty.discard(range_id)

    def abandon(self) -> None:
        """Fail everything that waits, because the store has stopped."""
        try:
            for _, replica in sorted(self._replicas.items()):
                replica.is_destroyed = True
                replica.end_lease()
                replica.fail_pending(AmbiguousResult("the store has stopped"))
        finally:
            self._context.deadlines.sweep(float("inf"))  # Reaches the commands that were being applied too.
