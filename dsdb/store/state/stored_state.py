"""The state that a store keeps for each replica in META and RAFT, key by key.

    META  02 range id │ 01          hard state: term, vote
                      │ 02          applied: index, term, size estimate, closed timestamp, intents; written with every apply
                      │ 03          replicated state: descriptor, membership, floor, threshold, mark, merge
                      │ 04          start of the log: index and term of the last truncated entry
                      │ 05          installing: the switch to a Raft snapshot is done, and its data is still being copied
                      │ 06          quarantined: the damage of the replica, text
                      │ 07          departing: replica id of a removed voter whose vote is still needed
                      │ 10 first_ts │ attempt → commit timestamp, or empty for a refusal
                      │ 11 attempt    → transaction record (`txn_records`)
                      │ 12 last key   → block intent (`provisional_blocks`)
          03 range id               tombstone: the lowest replica id of the range that this store still accepts
          04 range id │ number      chunks of a Raft snapshot that is being received
          05                        spans of deleted data that still takes disk (`disk_reclaim`)
    RAFT  range id │ index          log entry

Invariants:
- All keys of a replica start with `replica_prefix`, so that one range deletion removes them.
- All changes of a log entry are written in one batch with the applied index.
"""

import enum

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import AttemptId, RangeId, StoreId
from dsdb.kv.merge_requests import MergeAttempt
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import HardState, Membership, ReplicaId
from dsdb.storage import mvcc
from dsdb.storage.engine.port import Family, Reader, StagedFile, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, prefix_end
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, Timestamp
from dsdb.store.state.open_intents import UNKNOWN

with deferrable_imports():
    from dsdb.storage import large_values

INITIAL_INDEX = 10
INITIAL_TERM = 5
"""The log of a new range starts here and not at 0, so that a replica without data gets a Raft snapshot instead of log entries."""


_REPLICA = b"\x02"
_TOMBSTONE = b"\x03"
_STAGING = b"\x04"
FREED_KEY = b"\x05"

META = Family.META
RAFT = Family.RAFT


class Applied(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How far the log is applied."""

    index: int
    term: int
    size_bytes: int = 0
    """Estimated size of the range's keys, values and blocks, as this replica stores them."""
    closed: Timestamp = MIN_TIMESTAMP
    """The highest closed timestamp that a command brought (rule 23)."""
    intents: int = UNKNOWN
    """Number of intents in the range, as far as this replica knows."""


class MergePhase(enum.IntEnum):
    """How far an attempt to merge has come, as one of its ranges knows."""

    OPEN = 1
    """Left range: it may still merge."""
    GIVEN_UP = 2
    """Left range: it never merges.  The right range may still be frozen."""
    FROZEN = 3
    """Right range: it serves nothing until the left one has decided."""
    MERGED = 4
    """Left range: it has merged, but some replicas may not have applied that.  It is not split before they have."""


class MergeState(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An attempt to merge the range with a neighbour."""

    phase: MergePhase
    attempt: MergeAttempt


class ReplicatedState(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """The state that commands change besides versions and outcomes."""

    descriptor: RangeDescriptor
    membership: Membership
    floor: Timestamp = MIN_TIMESTAMP
    """Outcomes of attempts with first_ts at or below it are forgotten, and new ones are refused."""
    threshold: Timestamp = MIN_TIMESTAMP
    """Reads below it are refused, because garbage collection may have deleted their versions."""
    mark: Timestamp = MIN_TIMESTAMP
    """The oracle's high-water mark; used in the system range only."""
    merge: MergeState | None = None
    """The attempt to merge the range with a neighbour that it remembers.  Nodes of the first release do not store this field."""
    oracle_starts: tuple[OracleStart, ...] = ()
    """The latest ones, in the system range.  Replicas that dsdb 0.4 kept may lack some, so checksums leave them out."""
    large_indexes: tuple[Span, ...] = ()
    """The indexes whose rows in this range may refer to large values.  Reads of the others need not look for references."""


class LogStart(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The last entry that was removed from the log."""

    index: int = 0
    term: int = 0


class Installing(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A Raft snapshot whose chunks are complete and durable, and are being copied into place."""

    chunks: int
    """Number of those that are staged in META."""
    files: tuple[StagedFile, ...] = ()
    """The table files that have the others; since format 6."""


class Outcome(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The result of an attempt: committed at `ts`, or refused (None)."""

    first_ts: Timestamp
    ts: Timestamp | None


encode = msgspec.msgpack.Encoder().encode
_hard_state_decoder = msgspec.msgpack.Decoder(HardState)
_applied_decoder = msgspec.msgpack.Decoder(Applied)
_replicated_decoder = msgspec.msgpack.Decoder(ReplicatedState)
_log_start_decoder = msgspec.msgpack.Decoder(LogStart)
_installing_decoder = msgspec.msgpack.Decoder(Installing)
_descriptor_decoder = msgspec.msgpack.Decoder(RangeDescriptor)


def encode_descriptor(descriptor: RangeDescriptor) -> bytes:
    """Encode a descriptor as the value of its meta key."""
    return encode(descriptor)


def decode_descriptor(stored: bytes) -> RangeDescriptor:
    """Decode the value of a meta key.  Raises CorruptionError."""
    return _decode(_descriptor_decoder, stored, "descriptor")


def _decode[T](decoder: "msgspec.msgpack.Decoder[T]", stored: bytes, what: str) -> T:
    try:
        return decoder.decode(stored)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"a stored {what} cannot be read: {error}") from None


# ---- Keys ----


def replica_prefix(range_id: RangeId) -> bytes:
    """Return the common prefix of a replica's META keys."""
    return _REPLICA + range_id.to_bytes(8, "big")


class ReplicaKeys:
    """The META keys of one replica, built once."""

    __slots__ = (
        *("applied", "departing", "hard_state", "installing", "log_start"),
        *("outcomes", "prefix", "provisional", "quarantined", "records", "replicated"),
    )

    def __init__(self, range_id: RangeId) -> None:
        self.prefix = replica_prefix(range_id)
        self.hard_state = self.prefix + b"\x01"
        self.applied = self.prefix + b"\x02"
        self.replicated = self.prefix + b"\x03"
        self.log_start = self.prefix + b"\x04"
        self.installing = self.prefix + b"\x05"
        self.quarantined = self.prefix + b"\x06"
        self.departing = self.prefix + b"\x07"
        self.outcomes = self.prefix + b"\x10"
        self.records = self.prefix + b"\x11"
        self.provisional = self.prefix + b"\x12"


def log_prefix(range_id: RangeId) -> bytes:
    """Return the common prefix of a range's RAFT keys."""
    return range_id.to_bytes(8, "big")


def staging_prefix(range_id: RangeId) -> bytes:
    """Return the common prefix of the keys of a Raft snapshot's received chunks."""
    return _STAGING + range_id.to_bytes(8, "big")


def staging_key(range_id: RangeId, number: int) -> bytes:
    """Return the key of a received chunk."""
    return staging_prefix(range_id) + number.to_bytes(8, "big")


# ---- Reading and writing ----


def read_hard_state(reader: Reader, keys: ReplicaKeys) -> HardState:
    """Read term and vote; a new replica's if none are stored."""
    stored = reader.get(META, keys.hard_state)
    return HardState() if stored is None else _decode(_hard_state_decoder, stored, "hard state")


def read_applied(reader: Reader, keys: ReplicaKeys) -> Applied:
    """Read how far the log is applied."""
    stored = reader.get(META, keys.applied)
    return Applied(0, 0, intents=0) if stored is None else _decode(_applied_decoder, stored, "applied index")


def read_replicated(reader: Reader, keys: ReplicaKeys) -> ReplicatedState | None:
    """Read the replicated state; None if the replica has none yet."""
    stored = reader.get(META, keys.replicated)
    return None if stored is None else _decode(_replicated_decoder, stored, "replicated state")


def read_log_start(reader: Reader, keys: ReplicaKeys) -> LogStart:
    """Read where the log starts."""
    stored = reader.get(META, keys.log_start)
    return LogStart() if stored is None else _decode(_log_start_decoder, stored, "start of a log")


def read_installing(reader: Reader, keys: ReplicaKeys) -> Installing | None:
    """Read the marker of an unfinished installation."""
    stored = reader.get(META, keys.installing)
    return None if stored is None else _decode(_installing_decoder, stored, "mark of an installation")


def own_replica_id(reader: Reader, descriptor: RangeDescriptor, store_id: StoreId) -> ReplicaId:
    """Return the id of this store's replica of a range.  Raises CorruptionError if neither descriptor nor departing marker has it."""
    stored = reader.get(META, ReplicaKeys(descriptor.range_id).departing)
    if stored is not None:
        return ReplicaId(int.from_bytes(stored, "big"))
    own = descriptor.replica_on(store_id)
    if own is None:
        raise CorruptionError(f"range {descriptor.range_id} has a replica here that its descriptor does not name")
    return own.replica_id


def put_departing(batch: WriteBatch, keys: ReplicaKeys, replica_id: ReplicaId) -> None:
    """Mark a replica as removed from its range but still needed."""
    batch.put(META, keys.departing, replica_id.to_bytes(8, "big"))


def read_quarantined(reader: Reader, keys: ReplicaKeys) -> str | None:
    """Read the damage that was found in a replica; None if there is none."""
    stored = reader.get(META, keys.quarantined)
    return None if stored is None else stored.decode("utf-8", "replace")


def read_outcomes(reader: Reader, keys: ReplicaKeys) -> dict[AttemptId, Outcome]:
    """Read all outcomes, ascending by first timestamp."""
    outcomes: dict[AttemptId, Outcome] = {}
    start = len(keys.outcomes)
    for chunk_keys, values in reader.scan(META, keys.outcomes, prefix_end(keys.outcomes)):
        outcomes.update([decode_outcome(key[start:], value) for key, value in zip(chunk_keys, values)])
    return outcomes


def decode_outcome(key: bytes, value: bytes) -> tuple[AttemptId, Outcome]:
    """Return an attempt and its outcome.  key: without the replica's prefix."""
    ts = Timestamp(int.from_bytes(value, "big")) if value else None
    return AttemptId(key[8:]), Outcome(Timestamp(int.from_bytes(key[:8], "big")), ts)


def put_outcome(batch: WriteBatch, keys: ReplicaKeys, attempt: AttemptId, outcome: Outcome) -> None:
    """Write an outcome."""
    key = keys.outcomes + outcome.first_ts.to_bytes(8, "big") + attempt
    batch.put(META, key, b"" if outcome.ts is None else outcome.ts.to_bytes(8, "big"))


def forget_outcomes(batch: WriteBatch, keys: ReplicaKeys, floor: Timestamp) -> None:
    """Remove the outcomes whose first timestamp is at or below a floor."""
    batch.delete_range(META, keys.outcomes, keys.outcomes + (floor + 1).to_bytes(8, "big"))


def range_ids(reader: Reader) -> list[RangeId]:
    """List the ranges that have a replica here, ascending."""
    found: list[RangeId] = []
    start = _REPLICA
    while (row := reader.first(META, start, _TOMBSTONE)) is not None:
        found.append(RangeId(int.from_bytes(row[0][1:9], "big")))
        start = prefix_end(row[0][:9])
    return found


def read_tombstone(reader: Reader, range_id: RangeId) -> ReplicaId:
    """Return the lowest replica id of a range that this store accepts."""
    stored = reader.get(META, _TOMBSTONE + range_id.to_bytes(8, "big"))
    return ReplicaId(0 if stored is None else int.from_bytes(stored, "big"))


def put_tombstone(batch: WriteBatch, range_id: RangeId, least: ReplicaId) -> None:
    """Make this store refuse all replica ids below `least`."""
    batch.put(META, _TOMBSTONE + range_id.to_bytes(8, "big"), least.to_bytes(8, "big"))


def clear_keys(batch: WriteBatch, span: Span) -> None:
    """Delete the contents of a span in every family of the keyspace."""
    mvcc.clear(batch, span)
    batch.delete_range(Family.BLOCK, span.start, span.end)
    batch.delete_range(Family.INDEX, span.start, span.end)
    large_values.clear(batch, span)


def note_cleared(batch: WriteBatch, span: Span, size_bytes: int) -> None:
    """Tell how much `clear_keys` frees.  The bytes count in each family, because their division is not known."""
    for family in (Family.DELTA, Family.BLOCK):
        batch.note_freed(family, span.start, span.end, size_bytes)
    batch.note_freed(Family.BLOCK, *large_values.spans(span)[-1], size_bytes)


def clear_replica(batch: WriteBatch, range_id: RangeId) -> None:
    """Delete a replica's own state and log.  The caller deletes the range's keys."""
    prefix = replica_prefix(range_id)
    batch.delete_range(META, prefix, prefix_end(prefix))
    log = log_prefix(range_id)
    batch.delete_range(RAFT, log, prefix_end(log))


def put_new_replica(batch: WriteBatch, state: ReplicatedState, applied: Applied, *, hard_state: HardState | None = None) -> None:
    """Write the state of a replica whose log is empty and starts after `applied`.

    hard_state: None keeps the stored one.
    """
    keys = ReplicaKeys(state.descriptor.range_id)
    if hard_state is not None:
        batch.put(META, keys.hard_state, encode(hard_state))
    batch.put(META, keys.applied, encode(applied))
    batch.put(META, keys.replicated, encode(state))
    batch.put(META, keys.log_start, encode(LogStart(applied.index, applied.term)))
