"""Versions and intents, and their stored form in the engine's family DELTA (`mvcc` has the drawing).

Invariants:
- The entries of a user key are adjacent: first its intent, then its versions, the newest first.
"""

from collections.abc import Mapping
from operator import itemgetter
from types import MappingProxyType

import msgspec

from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError, StorageError
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp

DELTA = Family.DELTA
INTENT_SUFFIX = bytes(8)
SUFFIX_BYTES = 8
SUFFIXES_END = b"\xff" * 8 + b"\x00"
"""Suffix above those of all versions: user key + SUFFIXES_END is the end of the span of a key's entries."""
NEVER = Timestamp(-1)
"""Below every timestamp."""
NO_USER_KEY = b"\xff" * 16
"""Above `keys.KEY_MAX`, so never a stored key.  Stands for "no key yet" in loops, where it is cheaper to compare than None."""

INTENT_HEAD_BYTES = 64
"""The first bytes of a stored intent, which include the attempt's id."""

VALUE, TOMBSTONE, INTENT = b"\x00", b"\x01", b"\x02"
VALUE_FLAG, TOMBSTONE_FLAG, INTENT_FLAG, EMPTY_FLAG = 0, 1, 2, -1

NONE_PASSABLE: Mapping[bytes, Timestamp] = MappingProxyType({})
"""An empty `View.passable`."""
NONE_COMMITTED: Mapping[bytes, Timestamp] = MappingProxyType({})
"""An empty `View.committed`."""

user_key_of = itemgetter(slice(None, -SUFFIX_BYTES))
suffix_of = itemgetter(slice(-SUFFIX_BYTES, None))
payload_of = itemgetter(slice(1, None))


class Version(msgspec.Struct, frozen=True, array_like=True):
    """The value of a key from `ts` until the key's next version."""

    ts: Timestamp
    value: bytes | None
    """None: the key was deleted."""


class Intent(msgspec.Struct, frozen=True, array_like=True):
    """A provisional value of a transaction attempt.  It becomes a version if the attempt commits, and is removed if it aborts."""

    attempt_id: bytes
    anchor: bytes
    """The key whose range holds the attempt's txn record."""
    first_ts: Timestamp
    """The attempt's first proposed commit timestamp; it never changes."""
    ts: Timestamp
    """Timestamp of the intent.  Reads below it ignore the intent, and a commit below it does not include the write."""
    sequence: int
    """Number of the write within its txn.  A later write replaces an earlier one."""
    value: bytes | None
    """None: the write deletes the key."""
    start_ts: Timestamp = MIN_TIMESTAMP
    """The first timestamp of the txn's first attempt, by which conflicts are decided.  0: the same as `first_ts`."""
    is_rolled_back: bool = False
    """The write was rolled back to a savepoint, so resolving the intent creates no version."""
    older: tuple[tuple[int, bytes | None], ...] = ()
    """Sequences and values of earlier writes to the key, ascending, which a rollback may restore, or a reader at a mark may see."""


class View(msgspec.Struct, frozen=True):
    """The state that a read sees: a timestamp, and how to treat intents at or below it."""

    ts: Timestamp
    own: bytes | None = None
    """The reader's own attempt, whose intents it sees."""
    passable: Mapping[bytes, Timestamp] = NONE_PASSABLE
    """Attempt id → the attempt will not commit at or below this timestamp, so reads up to it ignore its intents."""
    committed: Mapping[bytes, Timestamp] = NONE_COMMITTED
    """Attempt id → commit timestamp, from its txn record.  Its intents are read as versions."""
    sequence: int | None = None
    """The reader sees its own writes only up to this sequence; None: all of them."""


class Newest(msgspec.Struct, frozen=True, gc=False):
    """The newest version of a key, and its intent."""

    ts: Timestamp
    """MIN_TIMESTAMP if the key has no version."""
    value: bytes | None
    """None if the key has no version, or was deleted."""
    intent: Intent | None = None


NEVER_WRITTEN = Newest(MIN_TIMESTAMP, None)


class KeyState(msgspec.Struct, frozen=True, gc=False):
    """The newest state of a key, which a writer checks for conflicts."""

    ts: Timestamp
    """Timestamp of the newest version; MIN_TIMESTAMP if there is none."""
    is_there: bool
    """Whether the newest version is a value, not a tombstone."""
    intent: Intent | None


class IntentsFoundError(StorageError):
    """A read found intents of other transactions at or below its timestamp.  Push or resolve them, then read again."""

    def __init__(self, intents: list[tuple[bytes, Intent]]) -> None:
        super().__init__(f"{len(intents)} intents in the way, the first at key {intents[0][0].hex()}")
        self.intents = intents
        """User keys and intents, in the order of the scan.  The span may hold more."""


encode_intent = msgspec.msgpack.Encoder().encode
_intent_decoder = msgspec.msgpack.Decoder(Intent)


def decode_intent(stored: bytes) -> Intent:
    """Decode an intent.  Raises CorruptionError."""
    try:
        return _intent_decoder.decode(memoryview(stored)[1:])
    except msgspec.DecodeError as error:
        raise CorruptionError(f"not an intent: {stored.hex()}: {error}") from None


def version_suffix(ts: Timestamp) -> bytes:
    """Return the suffix that a version's engine key has after its user key."""
    return (MAX_TIMESTAMP - ts).to_bytes(8, "big")


def suffix_ts(suffix: bytes) -> Timestamp:
    """Return the timestamp that a suffix encodes."""
    return Timestamp(MAX_TIMESTAMP - int.from_bytes(suffix, "big"))


def decode_version(engine_key: bytes, stored: bytes) -> Version:
    """Decode a version.  Raises CorruptionError."""
    flag = stored[:1]
    if flag == VALUE:
        return Version(suffix_ts(engine_key[-SUFFIX_BYTES:]), stored[1:])
    if flag == TOMBSTONE:
        return Version(suffix_ts(engine_key[-SUFFIX_BYTES:]), None)
    raise not_a_version(engine_key, stored)


def not_a_version(engine_key: bytes, stored: bytes) -> CorruptionError:
    """Return the error for an entry that is neither a version nor an intent."""
    return CorruptionError(f"no version under key {engine_key.hex()}: it begins with {stored[:1].hex() or 'nothing'}")


def own_write(intent: Intent, sequence: int | None) -> Intent | None:
    """Return the reader's own intent with the value that it had at a sequence, or has now if that is None.  None: nothing was written."""
    if sequence is None or intent.sequence <= sequence:
        return None if intent.is_rolled_back else intent
    for older, value in reversed(intent.older):
        if older <= sequence:
            return msgspec.structs.replace(intent, value=value)
    return None


def is_visible(intent: Intent, ts: Timestamp, committed: Mapping[bytes, Timestamp]) -> bool | None:
    """Return whether a read at `ts` sees a committed attempt's intent as a version; None if the attempt is not known to be committed.

    No version is newer than an intent of a committed attempt, because the next writer of the key resolves the intent first.
    """
    commit_ts = committed.get(intent.attempt_id)
    return None if commit_ts is None else intent.ts <= commit_ts <= ts and not intent.is_rolled_back


def is_conflicting(intent: Intent, ts: Timestamp, passable: Mapping[bytes, Timestamp]) -> bool:
    """Return whether a read at `ts` must stop at another attempt's intent.  The attempt must not be known to be committed."""
    return intent.ts <= ts and passable.get(intent.attempt_id, NEVER) < ts
