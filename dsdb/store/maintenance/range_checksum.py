"""The checksum of a range, over the data that reads can see; and the vote on which replicas are wrong if checksums differ.

    engine snapshot ─▶ replicated state ▸ versions and intents, merged from delta and blocks ▸ outcomes ▸ transaction records
                       ▸ block intents, with the checksums of their chunks ─▶ 16 bytes

Invariants:
- Replicas that have applied the same log up to the same index have the same checksum.  Engines, logs, caches and folding do not matter.
- Versions that no read at or above the garbage collection threshold can see are left out, and so are a replica's own estimates.
- A slice reads `SLICE_ROWS` rows, or one row above `SLICE_BYTES`, so that it does not hold the event loop for long.

Sans-I/O, except for reading the engine snapshot.
"""

import hashlib
import struct
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, repeat
from typing import NamedTuple

import msgspec

from dsdb.raft.messages import ReplicaId
from dsdb.storage.columnar.blocks.block import SnapshotBlocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.engine.port import EngineSnapshot
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import KEY_MAX, KEY_MIN, Span, prefix_end
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.stored_state import META, ReplicaKeys, ReplicatedState, encode, read_replicated

DIGEST_BYTES = 16
SLICE_ROWS = 1024
"""Some milliseconds of work, as much as it takes to build rows of a block."""
SLICE_BYTES = 1 << 20
"""Keys and values hashed without a pause, about a millisecond too."""
CACHE_BYTES = 32 << 20
"""About twice the decoded size of the largest block with its runs."""

_SUFFIX_BYTES = 8
_INTENT_SUFFIX = bytes(_SUFFIX_BYTES)
_TOMBSTONE = b"\x01"
_lengths = struct.Struct(">BII").pack


class RangeChecksum:
    """Computes the checksum of a range in slices."""

    def __init__(self, snapshot: EngineSnapshot, keys: ReplicaKeys) -> None:
        """Read the replicated state.  Raises CorruptionError."""
        state = read_replicated(snapshot, keys)
        if state is None:
            raise CorruptionError("a replica has no replicated state")
        self._snapshot = snapshot
        self._keys = keys
        self._state = state
        self._hash = hashlib.blake2b(digest_size=DIGEST_BYTES)

    def slices(self) -> Iterator[int]:
        """Hash the next slice, and yield its size in bytes.  Raises CorruptionError."""
        self._hash.update(_encode_state(self._state))
        span = self._state.descriptor.span
        seen = VersionFilter(self._state.threshold)
        # The cache serves the current block only, and the chunks are compared with their own checksums.
        blocks = SnapshotBlocks(self._snapshot, ColumnCache(CACHE_BYTES), checks_sums=True)
        for keys, values in plain_entries(blocks, span, chunk_rows=SLICE_ROWS):
            size = sum(map(len, keys)) + sum(map(len, values))
            yield from self._add(1, *seen.visible(keys, values))
            yield size
        for what, prefix in ((2, self._keys.outcomes), (3, self._keys.records), (4, self._keys.provisional)):
            for keys, values in self._snapshot.scan(META, prefix, prefix_end(prefix), chunk_rows=SLICE_ROWS):
                yield from self._add(what, [key[len(prefix) :] for key in keys], values)
                yield sum(map(len, keys)) + sum(map(len, values))

    def _add(self, what: int, keys: Sequence[bytes], values: Sequence[bytes]) -> Iterator[int]:
        """Hash rows.  Yields 0 as a pause within large ones."""
        if sum(map(len, values)) <= SLICE_BYTES:
            heads = map(_lengths, repeat(what), map(len, keys), map(len, values))
            self._hash.update(b"".join(chain.from_iterable(zip(heads, keys, values))))
            return
        parts: list[bytes] = []
        size = 0
        for key, value in zip(keys, values):
            parts += (_lengths(what, len(key), len(value)), key, value)
            size += len(value)
            if size > SLICE_BYTES:
                self._hash.update(b"".join(parts))
                parts, size = [], 0
                yield 0
        self._hash.update(b"".join(parts))

    def digest(self) -> bytes:
        """Return the checksum.  Call it after `slices` has ended."""
        return self._hash.digest()


class VersionFilter:
    """Leaves out versions that no read at or above a threshold sees.  Some replicas may have collected them already."""

    def __init__(self, threshold: Timestamp) -> None:
        self._oldest = (MAX_TIMESTAMP - threshold).to_bytes(_SUFFIX_BYTES, "big")
        """Key suffix of a version at the threshold.  Older versions have greater suffixes."""
        self._settled = b""
        """The user key whose newest version at or below the threshold was passed."""

    def visible(self, keys: Sequence[bytes], values: Sequence[bytes]) -> tuple[list[bytes], list[bytes]]:
        """Return the visible ones of the next rows of a scan."""
        user_keys = [key[:-_SUFFIX_BYTES] for key in keys]
        has_tombstone = _TOMBSTONE in {value[:1] for value in values}
        if user_keys[0] != self._settled and len(set(user_keys)) == len(keys) and not has_tombstone:
            # Usually each key has one version, and all are visible.
            if self._is_old(keys[-1]):
                self._settled = user_keys[-1]
            return list(keys), list(values)
        kept_keys: list[bytes] = []
        kept_values: list[bytes] = []
        for user_key, key, value in zip(user_keys, keys, values):
            if self._is_old(key):
                is_hidden = user_key == self._settled
                self._settled = user_key
                if is_hidden or value[:1] == _TOMBSTONE:
                    continue
            kept_keys.append(key)
            kept_values.append(value)
        return kept_keys, kept_values

    def _is_old(self, key: bytes) -> bool:
        """Tell whether an engine key is that of a version at or below the threshold."""
        suffix = key[-_SUFFIX_BYTES:]
        return suffix >= self._oldest and suffix != _INTENT_SUFFIX


def _encode_state(state: ReplicatedState) -> bytes:
    """Encode the replicated state with its members in a fixed order, and as nodes of the first release do unless a merge is under way."""
    membership = state.membership
    changed = {name: tuple(sorted(value)) for name in membership.__struct_fields__ if isinstance(value := getattr(membership, name), tuple)}
    fields = msgspec.structs.astuple(msgspec.structs.replace(state, membership=msgspec.structs.replace(membership, **changed)))
    return encode(fields[: state.__struct_fields__.index("merge" if state.merge is None else "oracle_starts")])


def checksum(snapshot: EngineSnapshot, keys: ReplicaKeys) -> bytes:
    """Return the checksum of a range, without pauses.  Raises CorruptionError."""
    made = RangeChecksum(snapshot, keys)
    for _ in made.slices():
        pass
    return made.digest()


def read_through(snapshot: EngineSnapshot, keys: ReplicaKeys) -> Iterator[None]:
    """Read all data of a replica, past every cache of decoded data, and yield after each slice.  Raises CorruptionError."""
    for _ in RangeChecksum(snapshot, keys).slices():
        yield
    blocks = SnapshotBlocks(snapshot)
    for block in ProvisionalBlocks(keys.provisional, snapshot).overlapping(Span(KEY_MIN, KEY_MAX)):
        blocks.check_chunks(block.entry())
        yield


class Judgement(NamedTuple):
    """The result of a vote."""

    wrong: tuple[ReplicaId, ...]
    """Replicas that the majority contradicts."""
    is_undecided: bool
    """Replicas differ, and none has a majority."""


def judge(voters: int, digests: Mapping[ReplicaId, bytes]) -> Judgement:
    """Return the replicas that differ from the checksum of more than half of all voters."""
    if len(set(digests.values())) <= 1:
        return Judgement((), is_undecided=False)
    most, count = Counter(digests[replica] for replica in sorted(digests)).most_common(1)[0]
    if 2 * count <= voters:
        return Judgement((), is_undecided=True)
    return Judgement(tuple(replica for replica in sorted(digests) if digests[replica] != most), is_undecided=False)
