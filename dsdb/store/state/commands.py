"""Commands: the contents of a range's log.  The leaseholder has already evaluated them; applying one checks only its header.

Invariants:
- A command lists effects, not a request, so that applying it gives the same result on every replica.
- New fields are added at the end only, because a log may hold commands of an earlier version.
"""

from typing import TypeAlias, assert_never

import msgspec

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import AttemptId, StoreId
from dsdb.kv.intent_requests import ResolveItem, TxnMeta
from dsdb.kv.merge_requests import FrozenContents, MergeAttempt, MergeStep
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, Timestamp


class Cleanup(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Clean-up after other transactions, which a command applies before its own effects (rule 52)."""

    ended: tuple[ResolveItem, ...]
    """STAGING records that become COMMITTED, and their intents in this range."""
    resolved: tuple[ResolveItem, ...]
    removed: tuple[AttemptId, ...]
    """Finished records."""


class CommitCommand(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """Write versions at `ts` and record the attempt's outcome, unless it has one (rule 9)."""

    generation: int
    """Generation of the descriptor under which the command was evaluated."""
    lease_term: int
    floor: Timestamp
    """First forget outcomes up to here."""
    attempt: AttemptId
    first_ts: Timestamp
    ts: Timestamp
    keys: tuple[bytes, ...]
    """Ascending."""
    values: tuple[bytes | None, ...]
    closed: Timestamp = MIN_TIMESTAMP
    """Closed by the leaseholder: all writes at or below it that the range will ever have are in the log up to this command (rule 23)."""
    cleanup: Cleanup | None = None


class RefuseCommand(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """Record that an attempt was refused, unless it has an outcome (rule 10)."""

    lease_term: int
    attempt: AttemptId
    first_ts: Timestamp


class RaiseMarkCommand(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """Raise the oracle's high-water mark."""

    lease_term: int
    mark: Timestamp
    start: OracleStart | None = None


class SplitCommand(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """Split the range: it becomes `left`, and `right` is created."""

    generation: int
    lease_term: int
    left: RangeDescriptor
    right: RangeDescriptor
    left_size_bytes: int
    """Bytes of the range that stay on the left."""
    closed: Timestamp = MIN_TIMESTAMP
    """As in CommitCommand; holds for both sides."""
    right_size_bytes: int | None = None
    """Bytes that go to the right; None in commands of old versions, which assumed as many as stay."""


class ClearSpanCommand(msgspec.Struct, frozen=True, array_like=True, tag=5, gc=False):
    """Delete everything in a span."""

    generation: int
    lease_term: int
    span: Span
    size_bytes: int = 0
    """Size of the span's data."""


class CollectGarbageCommand(msgspec.Struct, frozen=True, array_like=True, tag=6, gc=False):
    """Raise the garbage collection threshold, and delete versions in a span that no read at or above it can see."""

    generation: int
    lease_term: int
    span: Span
    threshold: Timestamp
    orphans: dict[bytes, int] = {}
    """The large values to delete, by name, with their stored bytes (rule 67)."""


class ChangeReplicasCommand(msgspec.Struct, frozen=True, array_like=True, tag=7, gc=False):
    """The descriptor that goes with a membership change.  Carried as the context of a CONFIG entry."""

    generation: int
    descriptor: RangeDescriptor


class BecomeOnlyMemberCommand(msgspec.Struct, frozen=True, array_like=True, tag=17, gc=False):
    """Make a replica the only member of its range (`quorum_recovery`).  Carried as the context of a CONFIG entry."""

    replica: ReplicaDescriptor
    mark: Timestamp
    """Least value for the oracle's high-water mark."""


class BlockRows(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Rows of one of an attempt's block intents."""

    last_key: bytes
    sequence: int
    rows: bytes
    """Their positions, as 32-bit little-endian numbers."""


class PrewriteCommand(msgspec.Struct, frozen=True, array_like=True, tag=8, gc=False):
    """Write intents at `ts` (rule 13), replacing the attempt's own intents on these keys (rules 27 and 29)."""

    generation: int
    lease_term: int
    meta: TxnMeta
    ts: Timestamp
    keys: tuple[bytes, ...]
    """Ascending."""
    values: tuple[bytes | None, ...]
    closed: Timestamp = MIN_TIMESTAMP
    """As in CommitCommand."""
    sequence: int = 0
    older: tuple[tuple[int, tuple[tuple[int, bytes | None], ...]], ...] = ()
    """Positions in `keys`, ascending, whose intents keep earlier writes of the attempt, with these writes (`versions.Intent.older`)."""
    nothing: tuple[int, ...] = ()
    """Positions in `keys` whose intents hold no write any more."""
    replaced: tuple[BlockRows, ...] = ()
    """Rows of the attempt's block intents that these intents replace (rule 48)."""
    cleanup: Cleanup | None = None


class StageCommand(msgspec.Struct, frozen=True, array_like=True, tag=9, gc=False):
    """Create an attempt's transaction record as STAGING at `ts`, raise it to `ts`, or commit it (rules 14, 15).

    Also writes intents at `ts`.
    """

    generation: int
    lease_term: int
    meta: TxnMeta
    ts: Timestamp
    keys: tuple[bytes, ...]
    is_final: bool
    laid: tuple[bytes, ...] = ()
    """Keys of these intents, ascending."""
    values: tuple[bytes | None, ...] = ()
    closed: Timestamp = MIN_TIMESTAMP
    """As in CommitCommand."""
    spans: tuple[Span, ...] = ()
    floor: Timestamp | None = None
    """Only for a commit at a node, whose record leaves an outcome (rule 51): as in CommitCommand."""
    cleanup: Cleanup | None = None


class EndTxnCommand(msgspec.Struct, frozen=True, array_like=True, tag=10, gc=False):
    """Finish a STAGING record if its timestamp is still `expected` (rule 19), or a PENDING one, and resolve some of its intents."""

    generation: int
    lease_term: int
    meta: TxnMeta
    commit_ts: Timestamp | None
    expected: Timestamp | None
    resolve: tuple[bytes, ...]
    """Ascending."""


class ResolveCommand(msgspec.Struct, frozen=True, array_like=True, tag=11, gc=False):
    """Turn intents into versions, or delete them (rule 21)."""

    generation: int
    lease_term: int
    items: tuple[ResolveItem, ...]
    cleanup: Cleanup | None = None


class RemoveRecordsCommand(msgspec.Struct, frozen=True, array_like=True, tag=12, gc=False):
    """Delete finished transaction records (rule 22)."""

    lease_term: int
    attempts: tuple[AttemptId, ...]


class BeginTxnCommand(msgspec.Struct, frozen=True, array_like=True, tag=13, gc=False):
    """Create an attempt's transaction record as PENDING, or change the spans that it names (rule 28)."""

    generation: int
    lease_term: int
    meta: TxnMeta
    spans: tuple[Span, ...]


class ChecksumCommand(msgspec.Struct, frozen=True, array_like=True, tag=14, gc=False):
    """Change nothing.  Each replica computes the range's checksum at this log index and sends it to `collector` (`consistency_check`)."""

    lease_term: int
    check: int
    collector: StoreId
    is_urgent: bool


class LayBlockCommand(msgspec.Struct, frozen=True, array_like=True, tag=15, gc=False):
    """Write a block intent at `ts` (rule 33)."""

    generation: int
    lease_term: int
    meta: TxnMeta
    ts: Timestamp
    sequence: int
    first_key: bytes
    last_key: bytes
    entry: bytes
    chunks: tuple[bytes, ...]
    closed: Timestamp = MIN_TIMESTAMP
    """As in CommitCommand."""
    large: dict[bytes, bytes] = {}
    """The payloads of its new large values, by name."""


class LayChangesCommand(msgspec.Struct, frozen=True, array_like=True, tag=20, gc=False):
    """Write a block intent among other rows (rule 48)."""

    generation: int
    lease_term: int
    block: LayBlockCommand
    actions: bytes
    """A `RowAction` for each row."""
    replaced: tuple[BlockRows, ...]
    """As in PrewriteCommand."""


class RollBackBlockCommand(msgspec.Struct, frozen=True, array_like=True, tag=21, gc=False):
    """Take back all rows of a block intent, which stays until its attempt ends (rules 29 and 48)."""

    generation: int
    lease_term: int
    attempt: AttemptId
    rows: BlockRows


class DropBlockCommand(msgspec.Struct, frozen=True, array_like=True, tag=16, gc=False):
    """Delete a block intent whose rows have all got intents of their own by now."""

    generation: int
    lease_term: int
    attempt: AttemptId
    first_key: bytes


class MergeStepCommand(msgspec.Struct, frozen=True, array_like=True, tag=18, gc=False):
    """Take a step of an attempt to merge this range with a neighbour (`merging`)."""

    lease_term: int
    step: MergeStep
    attempt: MergeAttempt


class MergeCommand(msgspec.Struct, frozen=True, array_like=True, tag=19, gc=False):
    """Add the contents of the frozen right neighbour to the range."""

    lease_term: int
    attempt: MergeAttempt
    contents: FrozenContents


IntentCommand: TypeAlias = (
    PrewriteCommand
    | StageCommand
    | EndTxnCommand
    | ResolveCommand
    | RemoveRecordsCommand
    | BeginTxnCommand
    | LayBlockCommand
    | DropBlockCommand
    | LayChangesCommand
    | RollBackBlockCommand
)
CARRIERS = (CommitCommand, PrewriteCommand, StageCommand, ResolveCommand)
"""The commands that carry a `Cleanup`."""
OtherCommand: TypeAlias = (
    RefuseCommand
    | RaiseMarkCommand
    | SplitCommand
    | ClearSpanCommand
    | CollectGarbageCommand
    | ChecksumCommand
    | MergeStepCommand
    | MergeCommand
)
Command: TypeAlias = CommitCommand | OtherCommand | ChangeReplicasCommand | BecomeOnlyMemberCommand | IntentCommand


def keys_of(command: IntentCommand) -> tuple[bytes, ...]:
    """Return the keys of the range that a command touches."""
    match command:
        case BeginTxnCommand():
            return (command.meta.anchor,)
        case PrewriteCommand():
            return command.keys
        case LayBlockCommand():
            return (command.first_key, command.last_key)
        case LayChangesCommand():
            return keys_of(command.block)
        case RollBackBlockCommand():
            return (command.rows.last_key,)
        case RemoveRecordsCommand():
            return ()
        case DropBlockCommand():
            return (command.first_key,)
        case StageCommand():
            return (command.meta.anchor, *command.laid)
        case EndTxnCommand():
            return (command.meta.anchor, *command.resolve)
        case ResolveCommand():
            return tuple([key for item in command.items for key in item.keys])
        case _:
            assert_never(command)


encode_command = msgspec.msgpack.Encoder().encode
_decoder: "msgspec.msgpack.Decoder[Command]" = msgspec.msgpack.Decoder(Command)


def decode_command(data: bytes) -> Command:
    """Decode a command.  Raises msgspec.DecodeError if this version does not know it; then it cannot apply the log and must stop."""
    return _decoder.decode(data)
