"""The checksum of a range, over the data that reads can see; and the vote on which replicas are wrong if checksums differ.

    engine snapshot ─▶ replicated state ▸ versions and intents, merged from delta and blocks ▸ outcomes ▸ transaction records
                       ▸ block intents, with the checksums of their chunks ▸ names of large values ─▶ 16 bytes

Invariants:
- Replicas that have applied the same log up to the same index have the same checksum.  Engines, logs, caches and folding do not matter.
- Versions that no read at or above the garbage collection threshold can see are left out, and so are a replica's own estimates.
- A large value that is lost, has a wrong digest, or is missing from the directory raises CorruptionError.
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
from dsdb.storage import large_values
from dsdb.storage.columnar.blocks.block import SnapshotBlocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.columnar.scans.version_filter import VersionFilter
from dsdb.storage.engine.port import EngineSnapshot
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import KEY_MAX, KEY_MIN, Span, prefix_end
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.stored_state import META, ReplicaKeys, ReplicatedState, encode, read_replicated
from dsdb.store.state.value_references import keep_orphans, names_in_block_intent, names_in_entries

DIGEST_BYTES = 16
SLICE_ROWS = 1024
"""Some milliseconds of work, as much as it takes to build rows of a block."""
SLICE_BYTES = 1 << 20
"""Keys and values hashed without a pause, about a millisecond too."""
CACHE_BYTES = 32 << 20
"""About twice the decoded size of the largest block with its runs."""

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
        self.orphans = self.orphaned_bytes = 0
        """The result of `count_orphans`."""

    def slices(self) -> Iterator[int]:
        """Hash the next slice, and yield its size in bytes.  Raises CorruptionError."""
        self._hash.update(_encode_state(self._state))
        span = self._state.descriptor.span
        seen = VersionFilter(self._state.threshold)
        # The cache serves the current block only, and the chunks are compared with their own checksums.
        blocks = SnapshotBlocks(self._snapshot, ColumnCache(CACHE_BYTES), checks_sums=True)
        for keys, values in plain_entries(blocks, span, chunk_rows=SLICE_ROWS):
            size = sum(map(len, keys)) + sum(map(len, values))
            visible = seen.visible(keys, values)
            if self._state.large_indexes:
                self._require_values(names_in_entries(visible[1]))
            yield from self._add(1, *visible)
            yield size
        for what, prefix in ((2, self._keys.outcomes), (3, self._keys.records), (4, self._keys.provisional)):
            for keys, values in self._snapshot.scan(META, prefix, prefix_end(prefix), chunk_rows=SLICE_ROWS):
                yield from self._add(what, [key[len(prefix) :] for key in keys], values)
                yield sum(map(len, keys)) + sum(map(len, values))
        yield from self._add_large_values(blocks, span)

    def _add_large_values(self, blocks: SnapshotBlocks, span: Span) -> Iterator[int]:
        for block in ProvisionalBlocks(self._keys.provisional, self._snapshot).blocks if self._state.large_indexes else ():
            self._require_values(names_in_block_intent(blocks, block))
            yield 0
        listed = chain.from_iterable(large_values.listed(self._snapshot, span))
        for payloads in large_values.stored_payloads(self._snapshot, span):
            for name, payload in payloads.items():
                expected = next(listed, KEY_MAX)
                if expected < name:
                    raise large_values.lost(expected)
                if expected > name or not any(index.contains(name) for index in self._state.large_indexes):
                    raise CorruptionError(f"a large value of the row at key {large_values.owner_of(name).hex()} is not listed")
                large_values.check_payload(name, payload)
                self._hash.update(name)
            yield large_values.stored_bytes(payloads)
        if (rest := next(listed, None)) is not None:
            raise large_values.lost(rest)

    def count_orphans(self) -> Iterator[int]:
        """Count the large values that nothing refers to, and yield 0 between slices.  Raises CorruptionError."""
        blocks = SnapshotBlocks(self._snapshot, ColumnCache(CACHE_BYTES))
        for sizes in large_values.listed(self._snapshot, self._state.descriptor.span) if self._state.large_indexes else ():
            for _ in keep_orphans(blocks, self._keys, self._state.threshold, sizes):
                yield 0
            self.orphans += len(sizes)
            self.orphaned_bytes += sum(sizes.values())
            yield 0

    def _require_values(self, names: Sequence[bytes]) -> None:
        if missing := set(names).difference(large_values.sizes(self._snapshot, names)):
            raise large_values.lost(min(missing))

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
