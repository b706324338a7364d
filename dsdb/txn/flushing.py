"""Flushed writes of a large transaction: intents that are written before the commit, under a PENDING record (rules 27 to 29, 68).

    flush ─▶ begin, at the anchor's range: a PENDING record that lists the spans about to be written
        └──▶ prewrite by range, one layer of the buffer after the other ─▶ all acknowledged, at or below `highest_ts`
    note_rollback ─▶ later, apply_undo ─▶ overwrite the discarded writes in these spans with the writes before them, or with nothing
    confirm_intents ─▶ is the last confirmation recent? ─ no ─▶ a heartbeat ─▶ is the record still PENDING?

Until its first flush or block, an attempt has `NOTHING_FLUSHED`, which answers the same questions.

Invariants:
- first_ts and the anchor are fixed before the first intent is written, and never change afterwards.
- The record lists the span of each key before its intent is written, so that clean-up after a dead gateway finds all intents.
- Every request is acknowledged before the next step.  If one is not, the transaction can only be rolled back.
- Others abort the transaction, and remove its intents, only after SILENCE_S without a heartbeat.  So a record that is PENDING after a
  heartbeat stays so for that long, and the transaction's reads see its writes.
- Memory use is bounded: it keeps a limited number of spans, however much was written.

Not here: the buffer (`buffer`), the commit (`commit.staged`).
"""

import math
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence
from functools import partial
from typing import ClassVar, Literal, TypeAlias

import msgspec
import trio

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KeyExists, KvError, LockNotAvailable
from dsdb.kv.intent_requests import (
    RECORD_SPANS_MAX,
    BeginTxnRequest,
    EndTxnRequest,
    PrewriteReply,
    PrewriteRequest,
    RecordReply,
    RollBackRequest,
    SpansReply,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.lock_requests import SILENCE_S, KeepLocksRequest
from dsdb.oracle import OracleClient
from dsdb.ranges import Router
from dsdb.scheduler import turn
from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.buffer import Layer, WriteBuffer
from dsdb.txn.cleanup.after_commit import CleanupJob, TxnCleaner
from dsdb.txn.counters import TxnCounters
from dsdb.txn.limits import TxnLimits
from dsdb.txn.locking.row_locks import LockHeartbeats
from dsdb.txn.port_errors import error_without_effect, lost_error, port_error
from dsdb.txn.read_spans import condense, spans_of_keys
from dsdb.txn.sender import PatientSender, Sender

PREWRITE_KEYS_MAX = 1_024
PREWRITE_BYTES = 256 * 1024
"""Limits for the keys and the bytes of one prewrite, which make about two commands of its leaseholder."""
SPANS_AT_ONCE = 256
"""Spans of one request to roll back."""
MARKS_MAX = 1_000
"""Open savepoints of a transaction that has flushed."""
BEGINS_MAX = 10
"""Times that a record is requested with a fresh timestamp because the lease has moved."""
BLOCKED_MAX = 10
"""Times that a flush or commit may meet a lock.  After the first it has the locks itself, unless it loses them."""
TRUSTED_S = SILENCE_S / 2
"""Time after the sending of a heartbeat in which reads need not ask for the record.  The rest allows for the drift of clocks."""
MERGE_WAIT_S, MERGE_ROW_WAIT_S = 10.0, 20e-6
"""Longest wait of a commit for the merging of its block intents, and what each of their rows adds to it."""
SORTED_AT_ONCE = 8_192
"""Keys sorted without a pause: some milliseconds."""


class Undo(msgspec.Struct, frozen=True):
    """A rollback to a savepoint, whose discarded intents still have to be overwritten (rule 29)."""

    savepoint: int
    sequence: int
    """Of the intents that overwrite them.  It is taken at the rollback, so that all later writes have a higher one."""
    is_lossy: bool
    """The savepoint was not kept, so the writes before it are unknown, and the transaction can only be rolled back."""


class NothingFlushed:
    """Stands in for `FlushedWrites` while all writes of an attempt are in its buffer.  All attempts share `NOTHING_FLUSHED`."""

    has_begun: ClassVar[Literal[False]] = False
    undo: ClassVar[None] = None
    spans: ClassVar[tuple[Span, ...]] = ()
    sequence: ClassVar[int] = 0
    bytes: ClassVar[int] = 0
    writes: ClassVar[int] = 0

    async def confirm_intents(self) -> None:
        """Return, because nobody can remove buffered writes."""

    def note_rollback(self, savepoint: int, kept: Container[int], buffer: WriteBuffer) -> None:
        """Do nothing, because the buffer has discarded the writes."""

    async def apply_undo(self) -> None:
        """Do nothing, because no intent needs it."""

    def abort_later(self) -> None:
        """Do nothing, because the attempt has no record."""


class FlushedWrites:
    """The flushed writes of one attempt."""

    has_begun: ClassVar[Literal[True]] = True

    def __init__(
        self,
        router: Router,
        oracle: OracleClient,
        counters: TxnCounters,
        cleaner: TxnCleaner,
        heartbeats: LockHeartbeats,
        limits: TxnLimits,
        meta: TxnMeta,
    ) -> None:
        self.meta = meta
        self.spans: tuple[Span, ...] = ()
        """Spans that may have intents, disjoint and ascending.  The record lists them."""
        self.highest_ts: Timestamp = MIN_TIMESTAMP
        """No intent lies above it."""
        self.sequence = 0
        """Highest sequence written."""
        self.bytes = 0
        """Bytes of all keys and values written."""
        self.writes = 0
        self.is_lost = False
        """A request was sent and not acknowledged, so the transaction can only be rolled back."""
        self.is_broken = False
        """The same for a request about blocks."""
        self.refusal: KvError | None = None
        """The error of that request, if it decides how the statement goes on: a disk's, an unavailable range's, or a conflict."""
        self.rows_to_merge = 0
        """Rows of the block intents that lie among other rows (rule 48)."""
        self.sender_type: type[Sender] = Sender
        """Patient from the first block on."""
        self.undo: Undo | None = None
        """The earliest rollback that is not applied yet.  Every read, flush and commit first calls `apply_undo`."""
        self._has_record = False
        self._record_lock = trio.Lock()
        """Held while the record is changed, so that a slower request cannot replace its list of spans by a shorter one."""
        self._undo_lock = trio.Lock()
        """Held while a read undoes writes.  Meanwhile they count as lost, so other reads of the statement must wait."""
        self._router = router
        self._oracle = oracle
        self._counters = counters
        self._cleaner = cleaner
        self._heartbeats = heartbeats
        self._limits = limits
        self._has_ended = False
        self._is_aborted = False
        """Whether this node has begun to abort the transaction, or has learned that another has aborted it."""
        self._trusted_until = math.inf
        """Nobody else can abort the transaction before this time of the node's clock.  Infinite until it has a record, and so intents."""

    def sender(self) -> Sender:
        """Return a sender with a full budget for one operation."""
        return self.sender_type.of(self._router, self._oracle)

    async def flush(
        self,
        layers: Sequence[Layer],
        marks: Sequence[int],
        ts: Timestamp,
        lock_writes: Callable[[], Awaitable[None]],
        *,
        is_checked: bool = False,
    ) -> None:
        """Write intents for the layers of a buffer, at `ts` or above.

        marks: open savepoints, ascending.  is_checked: a key with a version above `ts` is a conflict (rule 37).
        lock_writes: locks the keys of the layers; it is called if a write meets the lock of another transaction (rule 41).

        After a KvError, PortError or ProgramLimitError, the transaction can only be rolled back.
        """
        self.check_alive()
        self._check_limits(layers, marks)
        # Reset at the end only, so that it also holds after a cancellation.
        self.is_lost = True
        keys = [await _sorted_keys(layer.writes) for layer in layers]
        # Heartbeats start before the first message, so that no other transaction takes this gateway for dead.
        self._heartbeats.start_record_heartbeats(self.meta.attempt, self.meta.anchor)
        async with self._record_lock:
            for each in keys:
                self.spans = condense([*self.spans, *spans_of_keys(each, RECORD_SPANS_MAX)], RECORD_SPANS_MAX)
                await turn(is_urgent=True)
            await self._begin()
        for tries in range(1, BLOCKED_MAX + 1):
            inserted: set[bytes] = set()
            try:
                for layer, each in zip(layers, keys):
                    if each:
                        await self._write_intents(
                            layer, each, tuple([mark for mark in marks if mark < layer.sequence]), ts, inserted, is_checked
                        )
                break
            except KvError as error:
                if isinstance(error.detail, KeyExists):
                    await self.confirm_intents()  # the transaction may have deleted the key
                if not isinstance(error.detail, LockNotAvailable) or tries == BLOCKED_MAX:
                    raise
            await lock_writes()
        await self.confirm_intents()  # the transaction may have inserted a key twice
        self._counters.flushes += 1
        self.is_lost = False

    def check_alive(self) -> None:
        """Raise TransactionRetryError if the transaction can only be rolled back, or the refusal that caused that."""
        if self.refusal is not None:
            raise port_error(self.refusal)
        if self.is_lost or self.is_broken:
            raise TransactionRetryError("some of what the transaction wrote could not be stored")

    async def confirm_intents(self) -> None:
        """Return only if all intents have been in place until now, so that the reads so far have seen them (rule 68).

        Raises TransactionRetryError if the transaction was aborted, and other PortErrors if its record is out of reach.
        """
        if self._must_ask():
            async with self._record_lock:
                if self._must_ask():
                    await self._renew_trust()
        if self._is_aborted:
            raise lost_error(TxnStatus.ABORTED)

    def _must_ask(self) -> bool:
        return self._router.clock.now() >= self._trusted_until and not (self._is_aborted or self._has_ended)

    async def _renew_trust(self) -> None:
        """Send a heartbeat, and then ask for the record.  That request waits for an abort which was decided before the heartbeat."""
        meta, sent_at = self.meta, self._router.clock.now()
        try:
            # With the key, only the leaseholder of the record's range accepts the heartbeat.
            await self.sender().send(meta.anchor, lambda desc: KeepLocksRequest(desc.range_id, (meta.attempt,), meta.anchor))
            status = await self._ask_record()
        except KvError as error:
            raise error_without_effect(error) from error
        if status is TxnStatus.PENDING:
            self._trusted_until = sent_at + TRUSTED_S
        else:
            self._is_aborted = True

    def _check_limits(self, layers: Sequence[Layer], marks: Sequence[int]) -> None:
        if len(marks) > MARKS_MAX:
            raise ProgramLimitError(f"a transaction of this size may have {MARKS_MAX} savepoints at most", hint="Release some of them.")
        size = sum([len(write.key) + len(write.value or b"") for layer in layers for write in layer.writes.values()])
        self._count(sum([len(layer.writes) for layer in layers]), size)

    def _count(self, writes: int, size_bytes: int) -> None:
        if self.bytes + size_bytes > self._limits.transaction_bytes_max:
            raise ProgramLimitError(
                f"the transaction writes more than {self._limits.transaction_bytes_max // 2**20} MiB",
                hint="Cut it into several transactions.",
            )
        self.bytes += size_bytes
        self.writes += writes

    async def _begin(self) -> None:
        """Create the record, or update its spans."""
        sent_at = self._router.clock.now()
        status = await self._ask_record()
        for _ in range(BEGINS_MAX):
            if status is not TxnStatus.GONE or self._has_record:
                break
            # The lease moved, or the range was split, after first_ts was issued.  No intent exists yet, so no other transaction can have
            # pushed this attempt, and a fresh first_ts is safe.
            self.meta = msgspec.structs.replace(self.meta, first_ts=await self.sender().fresh())
            status = await self._ask_record()
        if status is not TxnStatus.PENDING:
            raise lost_error(status)
        if not self._has_record:
            # The creation of a record counts as a heartbeat.
            self._has_record, self._trusted_until = True, sent_at + TRUSTED_S

    async def _ask_record(self) -> TxnStatus:
        meta, spans = self.meta, self.spans
        reply = await self.sender().send(meta.anchor, lambda desc: BeginTxnRequest(desc.range_id, meta, spans))
        assert isinstance(reply, RecordReply)
        return reply.status

    async def _write_intents(
        self, layer: Layer, keys: list[bytes], marks: tuple[int, ...], ts: Timestamp, inserted: set[bytes], is_checked: bool
    ) -> None:
        meta, writes, sequence = self.meta, layer.writes, layer.sequence
        read_ts = ts
        # An earlier layer has already checked the keys that it wrote.
        absent = {key for key, write in writes.items() if write.must_be_absent and key not in inserted}
        inserted |= absent

        def make(desc: RangeDescriptor, group: tuple[bytes, ...]) -> PrewriteRequest:
            values = tuple([writes[key].value for key in group])
            flags = bytes([key in absent for key in group]) if absent else b""
            return PrewriteRequest(desc.range_id, meta, ts, group, values, sequence, marks, flags, read_ts, is_checked)

        size = sum([len(key) + len(writes[key].value or b"") for key in keys])
        items_max = max(1, min(PREWRITE_KEYS_MAX, PREWRITE_BYTES * len(keys) // max(size, 1)))
        for _, reply in await self.sender().send_by_range(keys, self._router.group_keys_by_range, make, items_max=items_max):
            assert isinstance(reply, PrewriteReply)
            self.highest_ts = max(self.highest_ts, reply.ts)
        self.sequence = max(self.sequence, sequence)

    # ---- Blocks ----

    async def register_span(self, span: Span) -> None:
        """Add a span to the record before blocks are written there.  Raises KvError, TransactionRetryError."""
        self.check_alive()
        self.sender_type = PatientSender
        self._heartbeats.start_record_heartbeats(self.meta.attempt, self.meta.anchor)
        async with self._record_lock:
            if not any(named.covers(span) for named in self.spans):
                self.spans = condense([*self.spans, span], RECORD_SPANS_MAX)
                await self._begin()

    def note_block(self, rows: int, size_bytes: int, sequence: int) -> None:
        """Record a block that was written.  Raises ProgramLimitError."""
        self.sequence = max(self.sequence, sequence)
        self._counters.blocks += 1
        self._count(rows, size_bytes)

    # ---- Rollbacks to savepoints ----

    def note_rollback(self, savepoint: int, kept: Container[int], buffer: WriteBuffer) -> None:
        """Note that the writes after a savepoint are discarded.  kept: the savepoints whose earlier writes the intents keep."""
        # A flush or block that has failed may have written some intents.
        has_later_intents = self.sequence > savepoint or self.is_lost or self.is_broken
        if has_later_intents and (self.undo is None or savepoint < self.undo.savepoint):
            self.undo = Undo(savepoint, buffer.savepoint(), is_lossy=savepoint not in kept)

    async def apply_undo(self) -> None:
        """Overwrite the writes that were rolled back, if any.  Raises PortError."""
        if self.undo is None:
            return
        async with self._undo_lock:
            if (undo := self.undo) is None:
                return  # another read has done it
            if undo.is_lossy:
                self.is_lost = True
            try:
                await self.roll_back(undo.savepoint, undo.sequence)
            except KvError as error:
                raise port_error(error) from error
            self.undo = None

    async def roll_back(self, to_sequence: int, sequence: int) -> None:
        """Overwrite the writes above a sequence (rule 29).

        After a KvError or TransactionRetryError, the transaction can only be rolled back.
        """
        self.check_alive()
        self.is_lost = True
        meta, spans = self.meta, list(self.spans)
        while spans:
            replies = await self.sender().send_by_range(
                spans,
                self._router.group_spans_by_range,
                lambda desc, group: RollBackRequest(desc.range_id, meta, group, to_sequence, sequence),
                items_max=SPANS_AT_ONCE,
            )
            spans = []
            for _, reply in replies:
                assert isinstance(reply, SpansReply)
                self.highest_ts = max(self.highest_ts, reply.ts)
                spans += reply.rest
            spans.sort()
        self._counters.flushes_rolled_back += 1
        self.sequence = max(self.sequence, sequence)
        self.is_lost = False

    # ---- The end ----

    def cleanup_job(self, commit_ts: Timestamp | None) -> CleanupJob | None:
        """Return the job that resolves the intents and removes the record, once.  The record must already have the outcome."""
        if self._has_ended:
            return None
        self._has_ended = True
        return CleanupJob(self.meta, (), commit_ts, is_recorded=True, spans=self.spans, ended=self._forget)

    async def wait_merged(self) -> None:
        """After a commit, wait until the leaseholders have merged its block intents.

        So the client's next statement does not read them row by row, and it cannot write faster than they are merged.  Cancellation
        waits too, because the commit must not be reported as cancelled.
        """
        if self.rows_to_merge:
            with trio.move_on_after(MERGE_WAIT_S + self.rows_to_merge * MERGE_ROW_WAIT_S, shield=True):
                await self._cleaner.wait_for(self.meta.attempt)

    def abandon(self) -> None:
        """Stop heartbeats and leave the clean-up to other nodes, because the outcome is unknown here."""
        self._has_ended = True
        self._forget()

    def abort_later(self) -> trio.Event:
        """Abort the transaction in the background.  Return an event that is set when others no longer take it for running."""
        is_recorded = trio.Event()
        if self._has_ended:
            is_recorded.set()
        else:
            self._is_aborted = True
            self._cleaner.start(partial(self._abort, is_recorded))
        return is_recorded

    async def _abort(self, is_recorded: trio.Event) -> None:
        try:
            reply = await self.sender().send(self.meta.anchor, lambda desc: EndTxnRequest(desc.range_id, self.meta, None))
        except KvError:
            self.abandon()
            raise
        finally:
            is_recorded.set()
        assert isinstance(reply, RecordReply)
        if reply.status not in (TxnStatus.ABORTED, TxnStatus.GONE):
            self.abandon()
        elif (job := self.cleanup_job(None)) is not None:
            await self._cleaner.clean_up(job)

    def _forget(self) -> None:
        self._heartbeats.stop_record_heartbeats(self.meta.attempt)


Flushed: TypeAlias = NothingFlushed | FlushedWrites
NOTHING_FLUSHED = NothingFlushed()


async def _sorted_keys(writes: Iterable[bytes]) -> list[bytes]:
    """Sort keys, with pauses for other tasks.  Short sorted runs come first; merging them is fast."""
    keys = list(writes)
    if len(keys) <= SORTED_AT_ONCE:
        return sorted(keys)
    runs: list[bytes] = []
    for at in range(0, len(keys), SORTED_AT_ONCE):
        runs += sorted(keys[at : at + SORTED_AT_ONCE])
        await turn()
    return sorted(runs)
