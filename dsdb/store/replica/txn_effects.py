"""The replicated state of a range, and the effects that the commands of transactions have on it: versions, outcomes, intents and records.

Not here: the order of a command's checks, the invariants, and all other commands (`state_machine`).
"""

import heapq
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, TypeAlias, assert_never, get_args

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import Gone, KvErrorDetail, RangeKeyMismatch, Refused, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import (
    LayBlockReply,
    LayChangesReply,
    PrewriteReply,
    RecordReply,
    RemoveRecordsReply,
    ResolveReply,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.requests import (
    CommitReply,
    OutcomeReply,
    Reply,
)
from dsdb.storage import mvcc
from dsdb.storage.engine.port import Family, Reader, WriteBatch
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.replica import merging
from dsdb.store.replica.commands import (
    BeginTxnCommand,
    Cleanup,
    CommitCommand,
    DropBlockCommand,
    EndTxnCommand,
    IntentCommand,
    LayBlockCommand,
    LayChangesCommand,
    PrewriteCommand,
    RefuseCommand,
    RemoveRecordsCommand,
    ResolveCommand,
    RollBackBlockCommand,
    StageCommand,
)
from dsdb.store.replica.stored_state import (
    META,
    Applied,
    Outcome,
    ReplicaKeys,
    ReplicatedState,
    encode,
    forget_outcomes,
    put_outcome,
    read_applied,
    read_outcomes,
)
from dsdb.store.transactions.block_merging import BlockMerging, to_merge
from dsdb.store.transactions.open_intents import OpenIntents
from dsdb.store.transactions.provisional_blocks import ProvisionalBlocks
from dsdb.store.transactions.txn_records import TxnRecord, put_record, read_records, remove_record

Result: TypeAlias = Reply | KvErrorDetail
"""What the proposer of a command gets."""


class CommitParts(msgspec.Struct):
    """A large commit that is being written in parts (`raft_loop.parts`)."""

    index: int
    command: CommitCommand
    done: int = 0
    """Number of writes already in batches."""


class TxnEffects:
    """The base of `StateMachine`."""

    def __init__(self, engine: Reader, keys: ReplicaKeys, state: ReplicatedState) -> None:
        self._engine = engine
        self.keys = keys
        self.state = state
        self.applied: Applied = read_applied(engine, keys)
        self.intents = OpenIntents(is_complete=self.applied.intents == 0)
        self.provisional = ProvisionalBlocks(keys.provisional, engine)
        self.outcomes: dict[AttemptId, Outcome] = read_outcomes(engine, keys)
        self.writes = 0
        """Writes since the replica was loaded.  Each may have turned an older version into garbage."""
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
        size = 0
        put = mvcc.put
        values = command.values
        if done:
            size = sum(map(len, keys[:done])) + 9 * done + sum([len(value) for value in values[:done] if value is not None])
            keys, values = keys[done:], values[done:]
        for key, value in zip(keys, values):
            put(batch, key, ts, value)
            size += len(key) + 9
            if value is not None:
                size += len(value)
        self._record(batch, command.attempt, Outcome(command.first_ts, ts))
        self.writes += len(command.keys)
        return CommitReply(ts), size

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
                return ResolveReply(), size + sum([self._resolve(batch, item.attempt, item.keys, item.commit_ts) for item in command.items])
            case BeginTxnCommand():
                return self._apply_begin(batch, command), 0
            case LayBlockCommand():
                cuts = self.provisional.cuts
                size = self.provisional.put(batch, command)
                self.fold_invalidations += self.provisional.cuts - cuts
                return LayBlockReply(command.ts), size
            case LayChangesCommand():
                self.provisional.take_back(batch, command.block.meta.attempt, command.replaced)
                return LayChangesReply(command.block.ts, command.actions), self.provisional.put(batch, command.block, command.actions)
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
        start, end = self.descriptor.span
        for item in items:
            if grown := self._resolve(batch, item.attempt, tuple([key for key in item.keys if start <= key < end]), item.commit_ts):
                self._shrink(-grown)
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
        meta, ts, older = command.meta, command.ts, dict(command.older)
        self.provisional.take_back(batch, meta.attempt, command.replaced)
        return PrewriteReply(ts), self._lay(batch, meta, ts, command.keys, command.values, command.sequence, older, command.nothing)

    def _lay(
        self,
        batch: WriteBatch,
        meta: TxnMeta,
        ts: Timestamp,
        keys: Sequence[bytes],
        values: Sequence[bytes | None],
        sequence: int = 0,
        older: Mapping[int, tuple[tuple[int, bytes | None], ...]] = MappingProxyType({}),
        nothing: Sequence[int] = (),
    ) -> int:
        """Put intents into the batch.  Returns by how many bytes the range has grown."""
        size = 0
        attempt, anchor, first_ts, start_ts = meta.attempt, meta.anchor, meta.first_ts, meta.start_ts
        for at, (key, value) in enumerate(zip(keys, values)):
            is_rolled_back = bool(nothing) and at in nothing
            kept = older.get(at, ()) if older else ()
            intent = mvcc.Intent(attempt, anchor, first_ts, ts, sequence, value, start_ts, is_rolled_back, kept)
            mvcc.put_intent(batch, key, intent)
            self._unwritten[key] = intent
            self.intents.lay(key, ts)
            size += _version_bytes(key, value)
        return size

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
            size = self._lay(batch, meta, ts, command.laid, command.values)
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
        return ended.reply(), self._resolve(batch, attempt, command.resolve, commit_ts)

    def _resolve_blocks(self, batch: WriteBatch, command: ResolveCommand) -> int:
        """Resolve the block intents that a command names.  Returns by how many bytes the range has grown."""
        merged, self.merging = self.merging, None
        assert merged is not None or not to_merge(self.provisional, command.items), "their rows are merged first"
        size = 0 if merged is None else merged.grown_bytes
        self.writes += 0 if merged is None else merged.rows
        for item in command.items if self.provisional else ():
            for block in self.provisional.named(item.keys, item.attempt):
                self.fold_invalidations += 1
                size += self.provisional.end(batch, block, item.commit_ts)
                if item.commit_ts is not None and not block.is_exclusive:
                    self.voided_spans.append((block.span, item.commit_ts))
        return size

    def _resolve(self, batch: WriteBatch, attempt: AttemptId, keys: tuple[bytes, ...], commit_ts: Timestamp | None) -> int:
        """Resolve intents.  Returns by how many bytes the range has grown, which is negative for writes that are rolled back."""
        size = 0
        for key in keys:
            intent = mvcc.resolve_intent(self._engine, batch, key, attempt, commit_ts, self._unwritten)
            self.writes += 1
            if intent is not None:
                self._unwritten[key] = None
                self.intents.drop(key)
            if intent is not None and (commit_ts is None or intent.ts > commit_ts or intent.is_rolled_back):
                size -= _version_bytes(key, intent.value)
            if intent is not None and intent.is_rolled_back and commit_ts is not None:
                self.voided.append((key, commit_ts))
        if size:
            batch.note_freed(Family.DELTA, min(keys), max(keys) + b"\xff", -size)
        return size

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


def _version_bytes(key: bytes, value: bytes | None) -> int:
    return len(key) + 9 + (0 if value is None else len(value))


def other_term(lease_term: int, term: int) -> KvErrorDetail:
    """Return the error for a command that was evaluated in another term than it was logged in."""
    # The Raft core appends proposals only in its own term, so this is a peer's defect.  All replicas refuse the command alike.
    return Unavailable(f"the command of lease term {lease_term} was logged in term {term}")


_ERRORS = frozenset(get_args(KvErrorDetail))


def is_error(result: Result) -> bool:
    """Return whether the result of a command is an error."""
    return type(result) in _ERRORS
