"""The replicated state machine of a range: it applies commands, with the same result on every replica.

    entry ─▶ header: proposer's term ▸ descriptor still fits ▸ no outcome yet, above the floor ─▶ effects in the batch ─▶ reply

Invariants:
- The result depends only on the command, the replicated state and the range's keys; never on the lease, the clock or the store.
- The first outcome of an attempt in the log wins, even if it is a refusal (rule 9).
- A transaction record follows the state diagram in `txn_records`, whatever a command asks for (rules 14 to 20).
- An outcome is forgotten only at or below the floor, where no attempt is accepted any more (rule 11).
- All changes of an entry go into one batch with the applied index, except the writes of a large commit, which go ahead in parts.  Until
  that entry is applied, no other entry of the range is, its keys stay latched, and applying it again writes the same.
"""

from collections.abc import Callable
from typing import assert_never

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import InvalidRequest, KvErrorDetail, RangeKeyMismatch
from dsdb.kv.merge_requests import MergeReply, MergeStepReply
from dsdb.kv.requests import (
    ChangeReplicasReply,
    ChecksumReply,
    ClearSpanReply,
    CollectGarbageReply,
    RaiseMarkReply,
    SplitReply,
)
from dsdb.raft.messages import Membership
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.replica import merging
from dsdb.store.replica.commands import (
    CARRIERS,
    INTENT_COMMANDS,
    BecomeOnlyMemberCommand,
    ChangeReplicasCommand,
    ChecksumCommand,
    ClearSpanCommand,
    CollectGarbageCommand,
    Command,
    CommitCommand,
    EndTxnCommand,
    IntentCommand,
    LayBlockCommand,
    LayChangesCommand,
    MergeCommand,
    MergeStepCommand,
    OtherCommand,
    PrewriteCommand,
    RaiseMarkCommand,
    RefuseCommand,
    RemoveRecordsCommand,
    ResolveCommand,
    RollBackBlockCommand,
    SplitCommand,
    StageCommand,
    keys_of,
)
from dsdb.store.replica.stored_state import (
    META,
    Applied,
    MergePhase,
    MergeState,
    ReplicatedState,
    clear_keys,
    encode,
    note_cleared,
)
from dsdb.store.replica.txn_effects import Result, TxnEffects, other_term
from dsdb.store.snapshots.chunks import put_contents
from dsdb.store.transactions.block_merging import to_merge

VERSIONS_MAX = 1 << 30
"""Versions deleted by one garbage collection command.  In effect no limit, because its span is small."""


class StateMachine(TxnEffects):
    """The replicated state of one replica, cached in memory."""

    def begin_batch(self) -> None:
        """Start a new batch: everything applied before is written."""
        self._unwritten.clear()
        self._has_cleared = False
        self.provisional.begin_batch()
        self.voided.clear()
        self.voided_spans.clear()

    def needs_written_state(self, command: Command) -> bool:
        """Return whether a command reads data from the engine that the current batch may change.  Then the batch must be written first."""
        if self._has_cleared and isinstance(command, (*CARRIERS, EndTxnCommand, LayBlockCommand)):
            return True
        if isinstance(command, (PrewriteCommand, LayChangesCommand)):
            return bool(command.replaced)
        if isinstance(command, ResolveCommand) and to_merge(self.provisional, command.items):
            return True
        return isinstance(command, (ClearSpanCommand, CollectGarbageCommand, SplitCommand, MergeCommand, RollBackBlockCommand))

    def advance(self, batch: WriteBatch, index: int, term: int, *, size_delta: int = 0, closed: Timestamp = MIN_TIMESTAMP) -> None:
        """Record an entry as applied.  After the last entry of a batch, call `put_applied`."""
        before = self.applied
        closed = max(before.closed, closed)
        self.applied = Applied(index, term, max(0, before.size_bytes + size_delta), closed, self.intents.count)

    def put_applied(self, batch: WriteBatch) -> None:
        """Put the applied index into the batch."""
        batch.put(META, self.keys.applied, encode(self.applied))

    def command_in_parts(self, index: int) -> CommitCommand | None:
        """Return the commit at a log index if parts of it are already written, to save decoding it again."""
        return self.parts.command if self.parts is not None and self.parts.index == index else None

    def apply(self, batch: WriteBatch, index: int, term: int, command: Command) -> Result:
        """Apply a command at its log index.  Membership changes go through `apply_change`.

        Raises CorruptionError if data that the command needs is damaged.  The command may be half applied then, so nothing may follow it.
        """
        delta = 0
        closed = MIN_TIMESTAMP
        result: Result
        self.is_checked = False
        if isinstance(command, CARRIERS) and command.cleanup and command.lease_term == term and not merging.is_frozen(self.state):
            self._apply_cleanup(batch, command.cleanup)
        if isinstance(command, CommitCommand):
            done = 0
            if self.parts is not None:
                done = self.parts.done if self.parts.index == index else 0
                self.parts = None
            result, delta = self._apply_commit(batch, term, command, done)
            closed = command.closed if command.lease_term == term else closed
        elif isinstance(command, (ChangeReplicasCommand, BecomeOnlyMemberCommand)):
            raise AssertionError(f"a membership change outside of a CONFIG entry, at {index}")
        elif (refusal := self.refusal(term, command)) is not None:
            result = refusal
        elif isinstance(command, INTENT_COMMANDS):
            result, delta = self._apply_intents(batch, command)
            if isinstance(command, (PrewriteCommand, StageCommand, LayBlockCommand, LayChangesCommand)):
                closed = command.block.closed if isinstance(command, LayChangesCommand) else command.closed
        else:
            result = self._apply_other(batch, index, command)
        self.advance(batch, index, term, size_delta=delta, closed=closed)
        return result

    def refusal(self, term: int, command: IntentCommand | OtherCommand) -> KvErrorDetail | None:
        """Return the reason why a command has no effect, as far as its header tells."""
        if command.lease_term != term:
            return other_term(command.lease_term, term)
        if merging.stops(self.state, command):
            return self._frozen()
        if isinstance(command, INTENT_COMMANDS) and not isinstance(command, RemoveRecordsCommand):
            keys = keys_of(command) if command.generation != self.descriptor.generation else ()
            if keys and not (self.descriptor.start_key <= min(keys) and max(keys) < self.descriptor.end_key):
                return RangeKeyMismatch((self.descriptor,))
        return None

    def _apply_other(self, batch: WriteBatch, index: int, command: OtherCommand) -> Result:
        match command:
            case RefuseCommand():
                return self._apply_refuse(batch, command)
            case RaiseMarkCommand():
                if command.mark > self.state.mark:
                    self._put_state(batch, mark=command.mark)
                return RaiseMarkReply(self.state.mark)
            case SplitCommand():
                return self._apply_split(batch, command)
            case ClearSpanCommand():
                if not self.descriptor.span.covers(command.span):
                    return RangeKeyMismatch((self.descriptor,))
                self._has_cleared = True
                self.fold_invalidations += 1
                maintenance.clear(Blocks(self._engine), batch, command.span)
                mvcc.clear(batch, command.span)
                self.intents.clear(command.span)
                self.provisional.clear(batch, command.span)
                is_all = command.span.covers(self.descriptor.span)
                size_bytes = self.applied.size_bytes if is_all else command.size_bytes
                note_cleared(batch, command.span, size_bytes)
                self._shrink(size_bytes)
                return ClearSpanReply()
            case CollectGarbageCommand():
                return self._apply_collect_garbage(batch, command)
            case ChecksumCommand():
                self.is_checked = True
                return ChecksumReply(index)
            case MergeStepCommand():
                state, is_done = merging.after_step(self.state, command.step, command.attempt)
                if state is not self.state:
                    self._put_state(batch, descriptor=state.descriptor, merge=state.merge)
                return MergeStepReply(is_done, state.descriptor, index)
            case MergeCommand():
                return self._apply_merge(batch, command)
            case _:
                assert_never(command)

    # ---- Other replicated state ----

    def _apply_collect_garbage(self, batch: WriteBatch, command: CollectGarbageCommand) -> Result:
        span = command.span.clipped(self.descriptor.span)
        if command.threshold > self.state.threshold:
            self._put_state(batch, threshold=command.threshold)
        if span.is_empty:
            return RangeKeyMismatch((self.descriptor,))
        self.fold_invalidations += 1
        blocks = Blocks(self._engine, ColumnCache())
        removed, removed_bytes, _ = maintenance.collect_delta_garbage(blocks, batch, span, self.state.threshold, versions_max=VERSIONS_MAX)
        self._shrink(removed_bytes)
        return CollectGarbageReply(self.state.threshold, removed)

    def write_folded(self, write: Callable[[WriteBatch], None], batch: WriteBatch, grown_bytes: int) -> None:
        """Write a batch of folding, and add `grown_bytes` to the range's size.

        All applied entries must be written before.  Raises the errors of `Engine.write`.
        """
        applied = msgspec.structs.replace(self.applied, size_bytes=max(0, self.applied.size_bytes + grown_bytes))
        batch.put(META, self.keys.applied, encode(applied))
        write(batch)
        self.applied = applied

    def _apply_split(self, batch: WriteBatch, command: SplitCommand) -> Result:
        """Shrink to the left side.  The store creates the right side, because it knows whether it may have it (`split`)."""
        descriptor = self.descriptor
        if command.generation != descriptor.generation:
            return InvalidRequest(f"range {descriptor.range_id} has changed to generation {descriptor.generation} before its split")
        # This finds damage before anything is changed.
        maintenance.cut(Blocks(self._engine), batch, command.right.start_key)
        self._has_cleared = True
        self.fold_invalidations += 1
        self._put_state(batch, descriptor=command.left, merge=merging.after_split(self.state))
        size_bytes, self.split_off_bytes = self._divide_size(command)
        self.applied = msgspec.structs.replace(self.applied, size_bytes=size_bytes, closed=max(self.applied.closed, command.closed))
        return SplitReply(command.left, command.right)

    def _divide_size(self, command: SplitCommand) -> tuple[int, int]:
        """Divide this replica's size in the proportion that the leaseholder found for its own."""
        own, left = self.applied.size_bytes, command.left_size_bytes
        if command.right_size_bytes is None:
            return min(left, own), left
        total = left + command.right_size_bytes
        part = left if own == total else own * left // total if total else 0
        return part, own - part

    def right_state(self, command: SplitCommand) -> ReplicatedState:
        """Return the initial replicated state of the right side of a split.  Floor and threshold are the left side's."""
        state = self.state
        return ReplicatedState(descriptor=command.right, membership=state.membership, floor=state.floor, threshold=state.threshold)

    def _apply_merge(self, batch: WriteBatch, command: MergeCommand) -> Result:
        """Take over the right neighbour.  The store has removed its own replica of it, if it had one."""
        if not merging.may_absorb(self.state, command.attempt):
            return InvalidRequest(f"range {self.descriptor.range_id} has given up this merge")
        contents = command.contents
        clear_keys(batch, contents.descriptor.span)
        self._raise_floor(batch, max(self.state.floor, contents.floor))
        for attempt, outcome in put_contents(batch, contents.chunks):
            # Both sides of an earlier split have the same outcomes.
            if outcome.first_ts > self.state.floor and attempt not in self.outcomes:
                self._record(batch, attempt, outcome)
        self._has_cleared = True
        self.fold_invalidations += 1
        threshold = max(self.state.threshold, contents.threshold)
        merge = MergeState(MergePhase.MERGED, command.attempt)
        self._put_state(batch, descriptor=merging.merged(self.descriptor, contents), threshold=threshold, merge=merge)
        self._shrink(-contents.size_bytes)
        return MergeReply(self.descriptor)

    # ---- Membership ----

    def apply_change(
        self, batch: WriteBatch, index: int, term: int, membership: Membership, descriptor: RangeDescriptor, mark: Timestamp | None = None
    ) -> Result:
        """Adopt a membership with its descriptor, as `config_entries` found them."""
        self._put_state(batch, descriptor=descriptor, membership=membership, mark=self.state.mark if mark is None else mark)
        self.advance(batch, index, term)
        return ChangeReplicasReply(descriptor)
