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

import heapq
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeAlias, assert_never, get_args

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import Gone, InvalidRequest, KvErrorDetail, RangeKeyMismatch, Refused, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import (
    LayBlockReply,
    LayChangesReply,
    PrewriteReply,
    RecordReply,
    RemoveRecordsReply,
    ResolveItem,
    ResolveReply,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.merge_requests import MergeReply, MergeStepReply
from dsdb.kv.requests import (
    ChangeReplicasReply,
    ChecksumReply,
    ClearSpanReply,
    CollectGarbageReply,
    CommitReply,
    OutcomeReply,
    RaiseMarkReply,
    Reply,
    SplitReply,
)
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import Membership
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.engine.port import Family, Reader, WriteBatch
from dsdb.storage.keys import Span, index_span_of
from dsdb.storage.timestamp import MIN_TIMESTAMP, STARTS_MAX, Timestamp
from dsdb.store.state import merging
from dsdb.store.state.block_merging import BlockMerging, to_merge
from dsdb.store.state.chunks import put_contents
from dsdb.store.state.commands import (
    CARRIERS,
    BecomeOnlyMemberCommand,
    BeginTxnCommand,
    ChangeReplicasCommand,
    ChecksumCommand,
    Cleanup,
    ClearSpanCommand,
    CollectGarbageCommand,
    Command,
    CommitCommand,
    DropBlockCommand,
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
from dsdb.store.state.open_intents import OpenIntents
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.stored_state import (
    META,
    Applied,
    MergePhase,
    MergeState,
    Outcome,
    ReplicaKeys,
    ReplicatedState,
    clear_keys,
    encode,
    forget_outcomes,
    note_cleared,
    put_outcome,
    read_applied,
    read_outcomes,
)
from dsdb.store.state.txn_records import TxnRecord, put_record, read_records, remove_record

with deferrable_imports():
    from dsdb.storage import large_values

VERSIONS_MAX = 1 << 30
"""Versions deleted by one garbage collection command.  In effect no limit, because its span is small."""
Result: TypeAlias = Reply | KvErrorDetail
"""What the proposer of a command gets."""


class CommitParts(msgspec.Struct):
    """A large commit that is being written in parts (`raft_loop/large_commands`)."""

    index: int
    command: CommitCommand
    done: int = 0
    """Number of writes already in batches."""


class StateMachine:
    """The replicated state of one replica, cached in memory."""

    def __init__(self, engine: Reader, keys: ReplicaKeys, state: ReplicatedState, cache: ColumnCache | None = None) -> None:
        self._engine = engine
        self.keys = keys
        self.state = state
        self.applied: Applied = read_applied(engine, keys)
        self.intents = OpenIntents(is_complete=self.applied.intents == 0)
        self.provisional = ProvisionalBlocks(keys.provisional, engine, cache)
        self.outcomes: dict[AttemptId, Outcome] = read_outcomes(engine, keys)
        self.writes = 0
        """Writes since the replica was loaded.  Each may have turned an older version into garbage."""
        self.newest_ts = MIN_TIMESTAMP
        """No version that it has written is newer.  A lease raises this to its low water, which covers all other versions (rule 69)."""
        self.has_orphans = False
        """A consistency check has found orphaned large values, and garbage collection has yet to hear of it."""
        self.records: dict[AttemptId, TxnRecord] = read_records(engine, keys.records)
        self._by_first_ts: list[tuple[Timestamp, AttemptId]] = [(outcome.first_ts, attempt) for attempt, outcome in self.outcomes.items()]
        """A heap of the entries of `outcomes`, so that the oldest are forgotten first."""
        heapq.heapify(self._by_first_ts)
        self.parts: CommitParts | None = None
        """The large commit in progress."""
        self._unwritten: dict[bytes, mvcc.Intent | None] = {}
        """The intents that the current batch writes, and None where it resolves one; the engine does not show that yet."""
        self._has_cleared = False
        """The current batch deletes a span or splits the range."""
        self.fold_invalidations = 0
        """Counts deletions and moves of stored data.  A fold, or a merge computed ahead, that began before the latest one is discarded."""
        self.split_off_bytes = 0
        """Size of the right side of the last split."""
        self.is_damaged = False
        """A command could not be applied because data that it needs is unreadable.  No later command is applied."""
        self.is_checked = False
        """Nothing was applied since the replicas' checksums were last compared (`consistency_check`)."""
        self.voided: list[tuple[bytes, Timestamp]] = []
        """Keys and commit timestamps at which the current batch resolves an intent that holds no write (rule 29)."""
        self.voided_spans: list[tuple[Span, Timestamp]] = []
        """The same for block intents, which may have such rows."""
        self.merging: BlockMerging | None = None
        """The work ahead of the next command, if that resolves block intents."""

    @property
    def descriptor(self) -> RangeDescriptor:
        """Return the applied descriptor."""
        return self.state.descriptor

    def oldest_first_ts(self) -> Timestamp:
        """Return the first timestamp of the oldest attempt whose outcome is kept, or the floor."""
        return self._by_first_ts[0][0] if self._by_first_ts else self.state.floor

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

    def advance(self, index: int, term: int, size_delta: int = 0, closed: Timestamp = MIN_TIMESTAMP) -> None:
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
            parts, self.parts = self.parts, None
            result, delta = self._apply_commit(batch, term, command, parts.done if parts and parts.index == index else 0)
            closed = command.closed if command.lease_term == term else closed
        elif isinstance(command, (ChangeReplicasCommand, BecomeOnlyMemberCommand)):
            raise AssertionError(f"a membership change outside of a CONFIG entry, at {index}")
        elif (refusal := self.refusal(term, command)) is not None:
            result = refusal
        elif isinstance(command, IntentCommand):
            result, delta = self._apply_intents(batch, command)
            if isinstance(command, (PrewriteCommand, StageCommand, LayBlockCommand, LayChangesCommand)):
                closed = command.block.closed if isinstance(command, LayChangesCommand) else command.closed
        else:
            result = self._apply_other(batch, index, command)
        self.advance(index, term, delta, closed)
        return result

    def refusal(self, term: int, command: IntentCommand | OtherCommand) -> KvErrorDetail | None:
        """Return the reason why a command has no effect, as far as its header tells."""
        if command.lease_term != term:
            return other_term(command.lease_term, term)
        if self.state.merge is not None and merging.stops(self.state, command):
            return self._frozen()
        descriptor = self.state.descriptor
        if isinstance(command, IntentCommand) and not isinstance(command, RemoveRecordsCommand):
            keys = keys_of(command) if command.generation != descriptor.generation else ()
            if keys and not (descriptor.start_key <= min(keys) and max(keys) < descriptor.end_key):
                return RangeKeyMismatch((descriptor,))
        return None

    def _apply_other(self, batch: WriteBatch, index: int, command: OtherCommand) -> Result:
        match command:
            case RefuseCommand():
                return self._apply_refuse(batch, command)
            case RaiseMarkCommand():
                if command.mark > self.state.mark:
                    starts = self.state.oracle_starts + ((command.start,) if command.start else ())
                    self._put_state(batch, mark=command.mark, oracle_starts=starts[-STARTS_MAX:])
                return RaiseMarkReply(self.state.mark, self.state.oracle_starts)
            case SplitCommand():
                return self._apply_split(batch, command)
            case ClearSpanCommand():
                if not self.descriptor.span.covers(command.span):
                    return RangeKeyMismatch((self.descriptor,))
                self._has_cleared = True
                self.fold_invalidations += 1
                maintenance.clear(Blocks(self._engine), batch, command.span)
                mvcc.clear(batch, command.span)
                self._clear_large_values(batch, command.span)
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
        if orphans := {name: size for name, size in command.orphans.items() if span.contains(large_values.owner_of(name))}:
            large_values.remove(batch, orphans)
        self._shrink(removed_bytes + sum(orphans.values()))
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
        return ReplicatedState(
            descriptor=command.right,
            membership=state.membership,
            floor=state.floor,
            threshold=state.threshold,
            large_indexes=tuple(filter(command.right.span.overlaps, state.large_indexes)),
        )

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
        self._put_state(batch, large_indexes=tuple(sorted({*self.state.large_indexes, *contents.large_indexes})))
        self._shrink(-contents.size_bytes)
        return MergeReply(self.descriptor)

    # ---- Large values ----

    def put_large_values(self, batch: WriteBatch, payloads: Mapping[bytes, bytes]) -> int:
        """Write large values, by name, and list their indexes.  Returns their stored bytes."""
        large_values.put(batch, payloads)
        for name in payloads:
            if not any(index.contains(name) for index in self.state.large_indexes):
                self._put_state(batch, large_indexes=(*self.state.large_indexes, index_span_of(large_values.owner_of(name))))
        return large_values.stored_bytes(payloads)

    def _store_carried(
        self, batch: WriteBatch, keys: Sequence[bytes], values: Sequence[bytes | None], done: int = 0
    ) -> tuple[bytes | None, ...]:
        """Write the large values that rows carry, unless they are among the first `done` rows.  Returns the rows as they are stored."""
        stored, payloads = large_values.take_carried(keys, values)
        self.put_large_values(batch, {name: payload for name, payload in payloads.items() if name > keys[done]})
        self._shrink(-large_values.stored_bytes(payloads))
        return tuple(stored)

    def _clear_large_values(self, batch: WriteBatch, span: Span) -> None:
        if indexes := self.state.large_indexes:
            large_values.clear(batch, span)
            own = self.descriptor.span
            self._put_state(
                batch, large_indexes=tuple([each for each in indexes if own.overlaps(each) and not span.covers(each.clipped(own))])
            )

    # ---- Membership ----

    def apply_change(
        self, batch: WriteBatch, index: int, term: int, membership: Membership, descriptor: RangeDescriptor, mark: Timestamp | None = None
    ) -> Result:
        """Adopt a membership with its descriptor, as `config_entries` found them."""
        self._put_state(batch, descriptor=descriptor, membership=membership, mark=self.state.mark if mark is None else mark)
        self.advance(index, term)
        return ChangeReplicasReply(descriptor)

    # ---- Changes of the state, and the commands of transactions ----

    def _put_state(self, batch: WriteBatch, **changes: Any) -> None:
        """Change some fields of the replicated state."""
        self.state = msgspec.structs.replace(self.state, **changes)
        batch.put(META, self.keys.replicated, encode(self.state))

    def _shrink(self, size_bytes: int) -> None:
        self.applied = msgspec.structs.replace(self.applied, size_bytes=max(0, self.applied.size_bytes - size_bytes))

    def _frozen(self) -> KvErrorDetail:
        return Unavailable(f"range {self.descriptor.range_id} is being merged with its left neighbour")

    # ---- Outcomes ----

    def _apply_commit(self, batch: WriteBatch, term: int, command: CommitCommand, done: int) -> tuple[Result, int]:
        """Apply a commit whose first `done` writes are already written."""
        if command.lease_term != term:
            return other_term(command.lease_term, term), 0
        if merging.is_frozen(self.state):
            return self._frozen(), 0
        if command.floor > self.state.floor:
            self._raise_floor(batch, command.floor)
        recorded = self.outcomes.get(command.attempt)
        if recorded is not None:
            return (Refused() if recorded.ts is None else CommitReply(recorded.ts)), 0
        if command.first_ts <= self.state.floor:
            return Gone(), 0
        keys, ts = command.keys, command.ts
        descriptor = self.state.descriptor
        if command.generation != descriptor.generation and not (descriptor.start_key <= keys[0] and keys[-1] < descriptor.end_key):
            return RangeKeyMismatch((descriptor,)), 0
        if may_have_references(command.values):
            command = msgspec.structs.replace(command, values=self._store_carried(batch, keys, command.values, done))
        mvcc.put_many(batch, keys[done:], ts, command.values[done:])
        self._record(batch, command.attempt, Outcome(command.first_ts, ts))
        self.writes += len(keys)
        if ts > self.newest_ts:
            self.newest_ts = ts
        return CommitReply(ts), _version_bytes(keys, command.values)

    def _apply_refuse(self, batch: WriteBatch, command: RefuseCommand) -> Result:
        recorded = self.outcomes.get(command.attempt)
        if recorded is None:
            if command.first_ts <= self.state.floor:
                return Gone()
            recorded = Outcome(command.first_ts, None)
            self._record(batch, command.attempt, recorded)
        return OutcomeReply(recorded.ts)

    def _record(self, batch: WriteBatch, attempt: AttemptId, outcome: Outcome) -> None:
        self.outcomes[attempt] = outcome
        heapq.heappush(self._by_first_ts, (outcome.first_ts, attempt))
        put_outcome(batch, self.keys, attempt, outcome)

    def _raise_floor(self, batch: WriteBatch, floor: Timestamp) -> None:
        forget_outcomes(batch, self.keys, floor)
        heap = self._by_first_ts
        while heap and heap[0][0] <= floor:
            del self.outcomes[heapq.heappop(heap)[1]]
        self._put_state(batch, floor=floor)

    # ---- Intents and txn records ----

    def _apply_intents(self, batch: WriteBatch, command: IntentCommand) -> tuple[Result, int]:
        """Apply a command of a transaction with intents.  Returns its result and by how many bytes the range has grown."""
        match command:
            case PrewriteCommand():
                return self._apply_prewrite(batch, command)
            case StageCommand():
                return self._apply_stage(batch, command)
            case EndTxnCommand():
                return self._apply_end(batch, command)
            case ResolveCommand():
                size = self._resolve_blocks(batch, command)
                return ResolveReply(), size + self._resolve(batch, command.items)
            case BeginTxnCommand():
                return self._apply_begin(batch, command), 0
            case LayBlockCommand():
                cuts = self.provisional.cuts
                size = self.provisional.put(batch, command)
                self.fold_invalidations += self.provisional.cuts - cuts
                return LayBlockReply(command.ts), size + self.put_large_values(batch, command.large)
            case LayChangesCommand():
                self.provisional.take_back(batch, command.block.meta.attempt, command.replaced)
                size = self.provisional.put(batch, command.block, command.actions) + self.put_large_values(batch, command.block.large)
                return LayChangesReply(command.block.ts, command.actions), size
            case RollBackBlockCommand():
                self.provisional.take_back(batch, command.attempt, (command.rows,))
                return PrewriteReply(MIN_TIMESTAMP), 0
            case DropBlockCommand():
                dropped = self.provisional.named((command.first_key,), command.attempt)
                return ResolveReply(), sum([self.provisional.end(batch, block, None) for block in dropped])
            case RemoveRecordsCommand():
                self._remove_records(batch, command.attempts)
                return RemoveRecordsReply(), 0
            case _:
                assert_never(command)

    def _apply_cleanup(self, batch: WriteBatch, cleanup: Cleanup) -> None:
        """Apply carried steps, as far as their records and keys are still in the range."""
        items = list(cleanup.resolved)
        for item in cleanup.ended:
            record = self.records.get(item.attempt)
            if record is not None and record.ts == item.commit_ts and record.status is not TxnStatus.ABORTED:
                self._put_record(batch, item.attempt, msgspec.structs.replace(record, status=TxnStatus.COMMITTED))
                items.append(item)
        start, end = self.state.descriptor.start_key, self.state.descriptor.end_key
        for at, item in enumerate(items):
            if item.keys and not (start <= min(item.keys) and max(item.keys) < end):
                items[at] = msgspec.structs.replace(item, keys=tuple([key for key in item.keys if start <= key < end]))
        if grown := self._resolve(batch, items):
            self._shrink(-grown)
        if cleanup.removed:
            self._remove_records(batch, cleanup.removed)

    def _remove_records(self, batch: WriteBatch, attempts: Sequence[AttemptId]) -> None:
        for attempt in attempts:
            record = self.records.get(attempt)
            if record is not None and record.is_final:
                del self.records[attempt]
                remove_record(batch, self.keys.records, attempt)
                if record.keeps_outcome and record.first_ts > self.state.floor and attempt not in self.outcomes:
                    self._record(batch, attempt, Outcome(record.first_ts, record.ts if record.status is TxnStatus.COMMITTED else None))

    def _apply_prewrite(self, batch: WriteBatch, command: PrewriteCommand) -> tuple[Result, int]:
        if command.replaced:
            self.provisional.take_back(batch, command.meta.attempt, command.replaced)
        if may_have_references(command.values):
            command = msgspec.structs.replace(command, values=self._store_carried(batch, command.keys, command.values))
        intents = _intents(command.meta, command.ts, command.sequence, command.values)
        for at, older in command.older:
            intents[at] = msgspec.structs.replace(intents[at], older=older)
        for at in command.nothing:
            intents[at] = msgspec.structs.replace(intents[at], is_rolled_back=True)
        self._put_intents(batch, command.keys, command.ts, intents)
        return PrewriteReply(command.ts), _version_bytes(command.keys, command.values)

    def _put_intents(self, batch: WriteBatch, keys: Sequence[bytes], ts: Timestamp, intents: Sequence[mvcc.Intent]) -> None:
        if by_key := dict(zip(keys, intents)):
            mvcc.put_intents(batch, by_key)
            self._unwritten |= by_key
            self.intents.add(keys, ts, intents)

    def _apply_begin(self, batch: WriteBatch, command: BeginTxnCommand) -> RecordReply:
        meta = command.meta
        record = self.records.get(meta.attempt)
        if record is None or record.status is TxnStatus.PENDING:
            pending = TxnRecord(TxnStatus.PENDING, MIN_TIMESTAMP, meta.first_ts, meta.anchor, (), command.spans, meta.start_ts)
            record = self._put_record(batch, meta.attempt, pending)
        return record.reply()

    def _apply_stage(self, batch: WriteBatch, command: StageCommand) -> tuple[Result, int]:
        meta, ts, size = command.meta, command.ts, 0
        record = self.records.get(meta.attempt)
        is_higher = record is not None and (record.ts < ts or (record.ts == ts and command.is_final))
        if record is None or (not record.is_final and is_higher):
            status = TxnStatus.COMMITTED if command.is_final else TxnStatus.STAGING
            keys = command.keys if record is None else command.keys or record.keys
            spans = command.spans if record is None else command.spans or record.spans
            record = TxnRecord(status, ts, meta.first_ts, meta.anchor, keys, spans, meta.start_ts, command.floor is not None)
            self._put_record(batch, meta.attempt, record)
            if command.floor is not None and command.floor > self.state.floor:
                self._raise_floor(batch, command.floor)
            if may_have_references(command.values):
                command = msgspec.structs.replace(command, values=self._store_carried(batch, command.laid, command.values))
            self._put_intents(batch, command.laid, ts, _intents(meta, ts, 0, command.values))
            size = _version_bytes(command.laid, command.values)
        return record.reply(has_keys=False), size

    def _apply_end(self, batch: WriteBatch, command: EndTxnCommand) -> tuple[Result, int]:
        attempt, commit_ts = command.meta.attempt, command.commit_ts
        record = self.records.get(attempt)
        if record is None:
            return RecordReply(TxnStatus.GONE), 0
        if record.is_final or command.expected not in (None, record.ts):
            return record.reply(), 0
        status = TxnStatus.ABORTED if commit_ts is None else TxnStatus.COMMITTED
        ended = msgspec.structs.replace(record, status=status, ts=record.ts if commit_ts is None else commit_ts)
        self._put_record(batch, attempt, ended)
        return ended.reply(), self._resolve(batch, [ResolveItem(attempt, command.resolve, commit_ts)])

    def _resolve_blocks(self, batch: WriteBatch, command: ResolveCommand) -> int:
        """Resolve the block intents that a command names.  Returns by how many bytes the range has grown."""
        merged, self.merging = self.merging, None
        assert merged is not None or not to_merge(self.provisional, command.items), "their rows are merged first"
        size = 0 if merged is None else merged.grown_bytes
        self.writes += 0 if merged is None else merged.rows
        for item in command.items if self.provisional else ():
            for block in self.provisional.named(item.keys, item.attempt):
                self.fold_invalidations += 1
                if self.state.large_indexes and not (block.is_exclusive and block.commits_at(item.commit_ts)):
                    # Rows that were rolled back leave their large values to garbage collection.
                    self.writes += block.entry().rows
                size += self.provisional.end(batch, block, item.commit_ts)
                self.newest_ts = max(self.newest_ts, item.commit_ts or MIN_TIMESTAMP)
                if item.commit_ts is not None and not block.is_exclusive:
                    self.voided_spans.append((block.span, item.commit_ts))
        return size

    def _resolve(self, batch: WriteBatch, items: Sequence[ResolveItem]) -> int:
        """Resolve intents.  Returns by how many bytes the range has grown, which is negative for writes that are rolled back."""
        keys: list[bytes] = []
        for item in items:
            keys += item.keys
            if item.commit_ts is not None and item.commit_ts > self.newest_ts:
                self.newest_ts = item.commit_ts
        if not keys:
            return 0
        known: Mapping[bytes, mvcc.Intent | None] = self.intents.kept
        if not known.keys() >= set(keys):
            unwritten = self._unwritten
            known = {key: unwritten[key] if key in unwritten else known[key] for key in keys if key in known or key in unwritten}
        resolved, discarded = mvcc.resolve_intents(self._engine, batch, map(msgspec.structs.astuple, items), known)
        self._unwritten |= dict.fromkeys(resolved)
        self.intents.drop(*resolved)
        self.writes += len(keys)
        if not discarded:
            return 0
        self.voided += [(key, ts) for key, intent in discarded.items() if intent.is_rolled_back and (ts := resolved[key]) is not None]
        size = _version_bytes(list(discarded), [intent.value for intent in discarded.values()])
        batch.note_freed(Family.DELTA, min(discarded), max(discarded) + b"\xff", size)
        return -size

    def _put_record(self, batch: WriteBatch, attempt: AttemptId, record: TxnRecord) -> TxnRecord:
        self.records[attempt] = record
        put_record(batch, self.keys.records, attempt, record)
        return record

    def hand_over_records(self, batch: WriteBatch, start: bytes) -> dict[AttemptId, TxnRecord]:
        """Remove and return the records with anchors at or above `start`: they belong to the right side of a split."""
        moved = {attempt: record for attempt, record in self.records.items() if record.anchor >= start}
        for attempt in moved:
            del self.records[attempt]
            remove_record(batch, self.keys.records, attempt)
        return moved

    def hand_over_intents(self, start: bytes) -> OpenIntents:
        """Remove and return the intents at or above `start`, likewise."""
        moved = self.intents.hand_over(start)
        self.applied = msgspec.structs.replace(self.applied, intents=self.intents.count)
        return moved


def _intents(meta: TxnMeta, ts: Timestamp, sequence: int, values: Sequence[bytes | None]) -> list[mvcc.Intent]:
    return [mvcc.Intent(meta.attempt, meta.anchor, meta.first_ts, ts, sequence, value, meta.start_ts) for value in values]


def _version_bytes(keys: Sequence[bytes], values: Sequence[bytes | None]) -> int:
    return sum(map(len, keys)) + 9 * len(keys) + sum(map(len, filter(None, values)))


def other_term(lease_term: int, term: int) -> KvErrorDetail:
    """Return the error for a command that was evaluated in another term than it was logged in."""
    # The Raft core appends proposals only in its own term, so this is a peer's defect.  All replicas refuse the command alike.
    return Unavailable(f"the command of lease term {lease_term} was logged in term {term}")


_ERRORS = frozenset(get_args(KvErrorDetail))


def is_error(result: Result) -> bool:
    """Return whether the result of a command is an error."""
    return type(result) in _ERRORS
