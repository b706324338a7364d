"""Evaluates requests about intents and transaction records.  Rule numbers refer to docs/internals/rules.md.

    prewrite, query, resolve    intents, under latches on their keys
    stage, push, end, remove    the record of one attempt, under a latch of its own (`record_latch`)

Each function runs without a wait, under the latches that it needs.  It returns a reply, a command to propose, or a reason to wait.

Not here: requests that only large transactions send (`flushed_intents`, `block_intents`, `block_changes`).

Invariants:
- A decision about a record sees all earlier commands about it applied, because each holds the record's latch until then.
- No statement is made about an attempt without a record before the low water of the lease is known.
"""

import enum
from collections.abc import Callable, Sequence
from itertools import compress, pairwise, repeat

import msgspec

from dsdb.kv.errors import Conflict, InvalidRequest, KeyExists, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import (
    RECORD_SPANS_MAX,
    STAGED_KEYS_MAX,
    STAGED_VALUES_MAX,
    EndTxnRequest,
    PrewriteReply,
    PrewriteRequest,
    PushRequest,
    QueryIntentsReply,
    QueryIntentsRequest,
    RecordReply,
    ResolveItem,
    ResolveReply,
    StageRequest,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.requests import BumpReply, Reply
from dsdb.large_imports import deferrable_imports
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import Intent, get_intent
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, after, before, to_milliseconds
from dsdb.storage.versions import KeyState, View
from dsdb.store.evaluation import validation
from dsdb.store.evaluation.block_changes import own_rows, replaced_rows
from dsdb.store.evaluation.evaluate import require_unlocked
from dsdb.store.evaluation.obstacles import IntentConflict
from dsdb.store.evaluation.operation import Operation
from dsdb.store.replica.replica import Replica
from dsdb.store.state.commands import (
    Command,
    EndTxnCommand,
    PrewriteCommand,
    RemoveRecordsCommand,
    ResolveCommand,
    StageCommand,
)

with deferrable_imports():
    from dsdb.store.evaluation.written_values import checked_rows

SLICE_KEYS = 512
"""Keys of one command that writes or resolves intents: a millisecond or two to look up, and as long to apply."""
SILENT_SHARE, SILENCE_S_MAX = 0.25, 60.0
"""The janitor lets the gateway of a flushed transaction be silent for this share of its age, up to that time."""

_UNCHANGED = KeyState(MIN_TIMESTAMP, False, None)
"""Stands for the state of a key that needs no lookup."""
_RECORD_LATCH = b"\xff\xff\xff"
"""Lies above every key."""
RECORD_LATCHES = Span(_RECORD_LATCH, b"\xff" * 32)
"""The latches of all records.  A split takes them all (rule 24)."""


def record_latch(attempt: AttemptId) -> bytes:
    """Return the latch key of an attempt's record.  It lies in no range."""
    return _RECORD_LATCH + attempt


class LatchedRange(Operation[Reply]):
    """A split or a step of a merge: one command under a latch on all keys and records of the range (rule 24)."""

    decide: Callable[[], Command]
    added: Sequence[Span] = ()
    """Spans that the range is about to get."""

    def evaluate(self) -> Command:
        """Take the latch, and make the command."""
        self.latch((), (self.replica.descriptor.span, *self.added, RECORD_LATCHES))
        self.replica.require_writable()
        return self.decide()


# ---- Intents ----


def check_prewrite(request: PrewriteRequest) -> None:
    """Raise InvalidRequest unless a prewrite is valid."""
    if not request.keys or not _are_writes(request.keys, request) or len(request.absent) not in (0, len(request.keys)):
        raise KvError(InvalidRequest("a prewrite needs keys, ascending, and a value for each"))


def _are_writes(keys: Sequence[bytes], request: PrewriteRequest | StageRequest) -> bool:
    return len(keys) == len(request.values) == len(request.lows or keys) and all(key < later for key, later in pairwise(keys))


class Writes(msgspec.Struct, frozen=True, gc=False):
    """Some writes of one request, keys ascending.  Fields are as in `PrewriteRequest`."""

    keys: Sequence[bytes]
    values: Sequence[bytes | None]
    sequence: int = 0
    marks: tuple[int, ...] = ()
    absent: bytes = b""
    read_ts: Timestamp | None = None
    is_checked: bool = False
    lows: Sequence[Timestamp | None] = ()


def prewrite(replica: Replica, meta: TxnMeta, ts: Timestamp, writes: Writes) -> PrewriteCommand | PrewriteReply:
    """Write intents on some keys (rule 13).  An intent of the attempt stays, unless this write has a higher sequence (rule 27).

    Raises IntentConflict, KvError.
    """
    keys, sequence = writes.keys, writes.sequence
    replica.require_writable(keys[0], keys[-1])
    # Collected versions can no longer bump a write, so the threshold does (rule 31).
    threshold = replica.machine.state.threshold
    bound, own_ts = threshold if ts <= threshold else MIN_TIMESTAMP, MIN_TIMESTAMP
    missing: list[bytes] = []
    missing_values: list[bytes | None] = []
    older: list[tuple[int, tuple[tuple[int, bytes | None], ...]]] = []
    existing: tuple[bytes, Timestamp] | None = None
    blocks = replica.machine.provisional
    met = blocks.foreign_at(keys, meta.attempt)
    in_blocks = own_rows(replica, meta.attempt, keys) if blocks else {}
    lows = [writes.read_ts or MIN_TIMESTAMP] * len(keys) if writes.is_checked else writes.lows
    absent = set(compress(keys, writes.absent))
    asked, since = _keys_to_look_up(replica, keys, ts, lows, absent)
    states = dict(zip(asked, replica.rows.key_states(asked, since, absent))) if asked else {}

    for at, (key, value, stored) in enumerate(zip(keys, writes.values, map(states.get, keys, repeat(_UNCHANGED)))):
        current = (stored.intent and replica.state_after_cleanup(key, stored.intent)) or stored
        intent = in_blocks[key].intent if key in in_blocks else current.intent
        if intent is not None:
            if intent.attempt_id != meta.attempt:
                met.append((key, intent))
                continue
            own_ts = max(own_ts, intent.ts)
            if intent.sequence >= sequence:
                continue
            kept = kept_writes(intent, writes.marks)
            if kept:
                older.append((len(missing), kept))
        elif lows and (low := lows[at]) is not None:
            validation.require_unchanged(replica, key, current.ts, low)
        if writes.absent and writes.absent[at] and existing is None:
            existing = _existing_since(key, current, intent)
        missing.append(key)
        missing_values.append(value)
        if current.ts >= ts:
            bound = max(bound, current.ts)

    if met:
        raise IntentConflict(met, ts, is_write=True)
    if existing is not None:
        raise _key_exists_error(replica, meta, writes.read_ts, *existing)
    if not missing:
        return PrewriteReply(own_ts)
    require_unlocked(replica, meta.attempt, missing, missing_values)
    if may_have_references(missing_values):
        missing_values[:] = checked_rows(replica, missing, missing_values, ts)
    bound = max(bound, replica.cache.bound(missing, ts, meta.attempt))
    return PrewriteCommand(
        generation=replica.descriptor.generation,
        lease_term=replica.lease_term,
        meta=meta,
        # The oracle never issued this timestamp.  An intent may have it, because the commit timestamp is issued later, and lies above.
        ts=max(after(bound) if bound else ts, own_ts),
        keys=tuple(missing),
        values=tuple(missing_values),
        closed=replica.newly_closed(),
        sequence=sequence,
        older=tuple(older),
        replaced=replaced_rows(replica, [in_blocks[key] for key in missing if key in in_blocks]) if in_blocks else (),
    )


def _keys_to_look_up(
    replica: Replica, keys: Sequence[bytes], ts: Timestamp, lows: Sequence[Timestamp | None], absent: set[bytes]
) -> tuple[Sequence[bytes], Timestamp]:
    """Return the keys whose stored state may matter to a prewrite (rule 69), and the timestamp above which their versions do."""
    since = min([before(ts), *[low for low in lows if low is not None]]) if lows else before(ts)
    checked = [key for key, low in zip(keys, lows) if low is not None] if since < replica.machine.newest_ts else ()
    return replica.keys_in_doubt(keys, ts, absent.union(checked)), since


def kept_writes(intent: Intent, marks: Sequence[int]) -> tuple[tuple[int, bytes | None], ...]:
    """Return the earlier writes that a replaced intent must pass on: for each savepoint, the last one at or before it (rule 29)."""
    if not marks:
        return ()
    # An intent of nothing has no value of its own to keep.
    writes = intent.older if intent.is_rolled_back else (*intent.older, (intent.sequence, intent.value))
    kept = {max((at for at, _ in writes if at <= mark), default=0) for mark in marks}
    return tuple([write for write in writes if write[0] in kept])


def _existing_since(key: bytes, standing: KeyState, own: Intent | None) -> tuple[bytes, Timestamp] | None:
    """Return the key and the time since when it exists, or None.  own: the writer's intent there."""
    if own is not None and not own.is_rolled_back:
        return None if own.value is None else (key, MIN_TIMESTAMP)
    return (key, standing.ts) if standing.is_there else None


def _key_exists_error(replica: Replica, meta: TxnMeta, read_ts: Timestamp | None, key: bytes, since: Timestamp) -> KvError:
    """Return the error for a key that must be absent and exists.

    The client hears KeyExists only if the key already existed at the transaction's read timestamp.  Otherwise the transaction runs again.
    """
    if read_ts is None or (since > read_ts and not _existed_at(replica, key, read_ts, meta.attempt)):
        return KvError(Conflict(key, since))
    replica.cache.note_keys((key,), read_ts, meta.attempt)
    return KvError(KeyExists(key))


def _existed_at(replica: Replica, key: bytes, ts: Timestamp, attempt: AttemptId) -> bool:
    """Tell whether a key had a row at a timestamp below its newest version.  Then that version is only an update."""
    # The newest version may still be an intent that a queued step resolves (rule 52).  A bump may have left it below `ts`.
    intent = get_intent(replica.context.engine, key)
    view = View(ts, attempt, {} if intent is None else {intent.attempt_id: ts})
    return ts >= replica.machine.state.threshold and replica.rows.get_many([key], view) != [None]


def query(replica: Replica, request: QueryIntentsRequest) -> QueryIntentsReply:
    """Look for in-flight writes, and prevent the missing ones (rule 19).  Raises KvError."""
    keys, ts = request.keys, request.ts
    replica.require_writable(min(keys), max(keys))
    is_found = True
    for key in keys:
        intent = get_intent(replica.context.engine, key)
        if intent is None or intent.attempt_id != request.attempt or intent.ts > ts:
            replica.cache.note_keys((key,), ts, None)
            is_found = False
    return QueryIntentsReply(is_found)


def resolve(replica: Replica, items: Sequence[ResolveItem], *, only_existing: bool) -> ResolveCommand | ResolveReply:
    """Resolve intents whose outcome is known (rule 21).  Raises KvError.

    only_existing: leave out keys whose intents are already resolved.
    """
    replica.require_lease()
    for item in items:
        replica.require_keys(min(item.keys), max(item.keys))
    if only_existing:
        items = [_existing_intents(replica, item) for item in items]
        items = [item for item in items if item.keys]
        if not items:
            return ResolveReply()
    return ResolveCommand(replica.descriptor.generation, replica.lease_term, tuple(items))


def _existing_intents(replica: Replica, item: ResolveItem) -> ResolveItem:
    found = [(key, get_intent(replica.context.engine, key)) for key in item.keys]
    named = {block.first_key for block in replica.machine.provisional.named(item.keys, item.attempt)}
    keys = tuple([key for key, intent in found if (intent is not None and intent.attempt_id == item.attempt) or key in named])
    return ResolveItem(item.attempt, keys, item.commit_ts)


# ---- Records ----


def check_stage(request: StageRequest) -> None:
    """Raise InvalidRequest unless a stage is valid."""
    if len(request.keys) > STAGED_KEYS_MAX and not request.is_final:
        raise KvError(InvalidRequest(f"a record lists {STAGED_KEYS_MAX} keys at most, not {len(request.keys)}"))
    if len(request.spans) > RECORD_SPANS_MAX or (request.spans and not request.is_final):
        raise KvError(InvalidRequest(f"a record names {RECORD_SPANS_MAX} spans at most, and only for a finished transaction"))
    if len(request.laid) > STAGED_VALUES_MAX or not _are_writes(request.laid, request):
        raise KvError(InvalidRequest(f"a stage may write {STAGED_VALUES_MAX} keys at most, ascending, with a value for each"))


def stage(replica: Replica, request: StageRequest) -> StageCommand | PrewriteCommand | RecordReply | BumpReply:
    """Create a record as STAGING, or raise its timestamp (rules 14 and 15), and write some of its intents (rule 13).

    If it returns a PrewriteCommand, only these intents are written, above `ts`, and the reply must be a BumpReply.  Raises IntentConflict,
    KvError.
    """
    meta, ts = request.meta, request.ts
    replica.require_writable(meta.anchor, meta.anchor)
    keys = request.keys if len(request.keys) <= STAGED_KEYS_MAX else ()
    txn_state = replica.txn_state
    record = replica.machine.records.get(meta.attempt)
    if record is None:
        outcome = _stored_outcome(replica, meta.attempt) or txn_state.outcome(meta.attempt)
        if outcome is not None:
            return outcome
        if meta.first_ts <= txn_state.low:
            return RecordReply(TxnStatus.GONE)
        pushed = txn_state.pushed(meta.attempt)
        if pushed >= ts:
            txn_state.note_bumped_stage(meta.attempt, replica.context.clock.now())
            return BumpReply(pushed)
    elif record.status is TxnStatus.PENDING:
        if not request.is_final:
            raise KvError(InvalidRequest("a transaction that flushed intents is committed in two rounds"))
        # The record exists, so `push_low` covers the pushes that were forgotten (rule 28).
        pushed = max(txn_state.pushed(meta.attempt), txn_state.push_low)
        if pushed >= ts:
            txn_state.note_commit(meta.attempt, replica.context.clock.now())
            return BumpReply(pushed)
    elif record.is_final or record.ts > ts or (record.ts == ts and not request.is_final):
        return record.reply(has_keys=False)
    written: PrewriteCommand | None = None
    if request.laid:
        decided = prewrite(replica, meta, ts, Writes(request.laid, request.values, lows=request.lows))
        if decided.ts > ts:
            return decided if isinstance(decided, PrewriteCommand) else BumpReply(decided.ts)
        written = decided if isinstance(decided, PrewriteCommand) else None
    return StageCommand(
        generation=replica.descriptor.generation,
        lease_term=replica.lease_term,
        meta=meta,
        ts=ts,
        keys=keys,
        is_final=request.is_final,
        laid=() if written is None else written.keys,
        values=() if written is None else written.values,
        closed=replica.newly_closed() if written is None else written.closed,
        spans=request.spans,
    )


def _stored_outcome(replica: Replica, attempt: AttemptId) -> RecordReply | None:
    """Return the replicated outcome of a commit in one range (rule 26) or at one node (rule 51), or None."""
    outcome = replica.machine.outcomes.get(attempt)
    if outcome is None:
        return None
    return RecordReply(TxnStatus.ABORTED) if outcome.ts is None else RecordReply(TxnStatus.COMMITTED, outcome.ts)


class PushWait(enum.Enum):
    """What a push may wait for before it gets an answer."""

    RECORD = enum.auto()
    """There is no record.  The transaction's gateway may be about to stage it, or to abort."""
    OUTCOME = enum.auto()
    """The record is STAGING.  A live gateway is about to finish it."""
    GATEWAY = enum.auto()
    """The record is PENDING, or pushes have repeatedly prevented it.  A live gateway may need long."""


def push(replica: Replica, request: PushRequest, patience: frozenset[PushWait]) -> EndTxnCommand | RecordReply | PushWait:
    """Find or decide the state of an attempt (rules 16 and 28).  patience: what the caller still waits for.  Raises KvError."""
    meta = request.meta
    replica.require_writable(meta.anchor, meta.anchor)
    txn_state = replica.txn_state
    record = replica.machine.records.get(meta.attempt)
    if record is not None:
        if record.is_final:
            return record.reply()
        if record.status is TxnStatus.PENDING:
            return _push_pending(replica, request, patience)
        if not request.abort and record.ts > request.ts:
            # A record is never staged lower.
            return RecordReply(TxnStatus.PUSHED)
        return PushWait.OUTCOME if PushWait.OUTCOME in patience else record.reply()
    outcome = _stored_outcome(replica, meta.attempt) or txn_state.outcome(meta.attempt)
    if outcome is not None:
        return outcome
    if meta.first_ts <= txn_state.low:
        # If the attempt committed, the intent is a late copy; if not, it never will.  It may have committed, so leave no tombstone.
        return RecordReply(TxnStatus.ABORTED)
    if PushWait.RECORD in patience:
        return PushWait.RECORD
    if not request.abort:
        return _push_above_reader(replica, request, patience)
    aborted = RecordReply(TxnStatus.ABORTED)
    txn_state.leave_tombstone(meta.attempt, meta.first_ts, aborted)
    return aborted


def _push_above_reader(replica: Replica, request: PushRequest, patience: frozenset[PushWait]) -> RecordReply | PushWait:
    """Push an attempt above a reader, but first wait for a commit that such pushes would starve."""
    meta, context, txn_state = request.meta, replica.context, replica.txn_state
    if PushWait.GATEWAY in patience and txn_state.is_committing(meta.attempt, context.clock.now(), context.config.commit_patience_s):
        return PushWait.GATEWAY
    txn_state.push(meta.attempt, meta.first_ts, request.ts)
    return RecordReply(TxnStatus.PUSHED)


def _push_pending(replica: Replica, request: PushRequest, patience: frozenset[PushWait]) -> EndTxnCommand | RecordReply | PushWait:
    """Push a PENDING attempt above a reader, or abort it if its gateway is silent (rule 30)."""
    meta, context = request.meta, replica.context
    now, txn_state = context.clock.now(), replica.txn_state
    if not request.abort:
        return _push_above_reader(replica, request, patience)
    silence_s = context.config.lock_silence_s
    if request.pusher.start_ts == MAX_TIMESTAMP and not request.pusher.attempt:
        # No transaction waits, so the janitor need not end a long load after a short stall.
        age_s = (to_milliseconds(context.timestamps.latest) - to_milliseconds(meta.first_ts)) / 1000
        silence_s = max(silence_s, min(age_s * SILENT_SHARE, SILENCE_S_MAX))
    is_silent = txn_state.is_silent(meta.attempt, now, silence_s) or context.waits.is_orphaned(meta.attempt)
    if is_silent:
        return EndTxnCommand(replica.descriptor.generation, replica.lease_term, meta, None, None, ())
    return PushWait.GATEWAY if PushWait.GATEWAY in patience else RecordReply(TxnStatus.PENDING)


def end(replica: Replica, request: EndTxnRequest, resolved: tuple[bytes, ...]) -> EndTxnCommand | RecordReply:
    """Finish a record (rules 17 to 20), and resolve some keys in the same command.  Raises KvError."""
    meta, expected = request.meta, request.expected
    touched = (meta.anchor, *request.resolve)
    replica.require_writable(min(touched), max(touched))
    txn_state = replica.txn_state
    record = replica.machine.records.get(meta.attempt)
    if record is None:
        outcome = _stored_outcome(replica, meta.attempt) or txn_state.outcome(meta.attempt)
        if outcome is not None:
            return outcome
        if expected is not None or meta.first_ts <= txn_state.low:
            return RecordReply(TxnStatus.GONE)
        aborted = RecordReply(TxnStatus.ABORTED)
        txn_state.leave_tombstone(meta.attempt, meta.first_ts, aborted)
        return aborted
    if record.is_final or expected not in (None, record.ts):
        return record.reply()
    return EndTxnCommand(replica.descriptor.generation, replica.lease_term, meta, request.commit_ts, expected, resolved)


def ended_as_asked(request: EndTxnRequest, reply: RecordReply) -> bool:
    """Tell whether the record ended as requested, so that the intents may be resolved."""
    if request.commit_ts is None:
        return reply.status is TxnStatus.ABORTED
    return reply.status is TxnStatus.COMMITTED and reply.ts == request.commit_ts


def remove(replica: Replica, attempts: Sequence[AttemptId]) -> RemoveRecordsCommand | None:
    """Remove finished records, and leave tombstones with their outcomes (rule 22).  Raises KvError."""
    replica.require_writable()
    finished: list[AttemptId] = []
    for attempt in attempts:
        record = replica.machine.records.get(attempt)
        if record is not None and record.is_final:
            # Leave the tombstone before the command is applied; until then, the record gives the same answer.
            replica.txn_state.leave_tombstone(attempt, record.first_ts, record.reply())
            replica.txn_state.forget_gateway(attempt)
            finished.append(attempt)
    return RemoveRecordsCommand(replica.lease_term, tuple(finished)) if finished else None
