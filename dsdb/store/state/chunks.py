"""The chunks of a Raft snapshot: encoded keys and values with a checksum each.  The last chunk counts the others.

    chunk: crc32 of the rest, 4 bytes │ msgpack [family, keys, values]
    last:                             │ msgpack [END, [], [number of chunks before it, checksum of all of them]]

Invariants:
- A stream that ends early, or whose bytes or order changed, is an error, never a smaller range.
- Stored values are sent unchanged.  A chunk has keys of one section, in order, and exceeds its size by one value at most.

Sans-I/O except for reading the engine.
"""

import hashlib
import zlib
from collections.abc import Iterator, Sequence
from heapq import merge
from operator import attrgetter
from typing import NamedTuple

import msgspec

from dsdb.kv.ids import AttemptId
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry, check_chunk, chunk_key
from dsdb.storage.engine.port import Engine, EngineSnapshot, Family, KeysAndValues, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, prefix_end
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.stored_state import META, Outcome, ReplicaKeys, decode_outcome

with deferrable_imports():
    from dsdb.storage import large_values

END = "end"
OUTCOMES = "outcomes"
RECORDS = "records"
PROVISIONAL = "provisional"
"""Outcomes, transaction records and block intents.  Their keys are sent without the replica's prefix."""

_FAMILIES = (Family.DELTA, Family.BLOCK, Family.INDEX)
_CRC_BYTES = 4


class Section(NamedTuple):
    """Adjacent keys of the engine that all belong to one range."""

    family: Family
    span: Span


def sections(span: Span) -> list[Section]:
    """Return where the engine has the data of a range."""
    return [Section(family, span) for family in _FAMILIES] + [Section(Family.BLOCK, each) for each in large_values.spans(span)]


class StreamChecksum:
    """The count and the checksum of all chunks but the last, in their order."""

    def __init__(self, *, sums_crcs: bool) -> None:
        """sums_crcs: hash only the CRC of each chunk.  Hashing all bytes costs as much as the rest of a transfer."""
        self.chunks = 0
        self._hashed_bytes = _CRC_BYTES if sums_crcs else None
        self._hash = hashlib.blake2b(digest_size=16)

    def add(self, chunk: bytes) -> None:
        """Count the next chunk."""
        self.chunks += 1
        self._hash.update(chunk[: self._hashed_bytes])

    def values(self) -> list[bytes]:
        """Return the values of the last chunk."""
        return [self.chunks.to_bytes(8, "big"), self._hash.digest()]


class _Chunk(msgspec.Struct, frozen=True, array_like=True):
    what: str
    keys: list[bytes]
    values: list[bytes]


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Chunk)


def _seal(what: str, keys: list[bytes], values: list[bytes]) -> bytes:
    body = _encoder.encode(_Chunk(what, keys, values))
    return zlib.crc32(body).to_bytes(_CRC_BYTES, "big") + body


def open_chunk(chunk: bytes) -> tuple[str, list[bytes], list[bytes]]:
    """Check and decode a chunk.  Raises CorruptionError."""
    body = memoryview(chunk)[_CRC_BYTES:]
    if zlib.crc32(body) != int.from_bytes(chunk[:_CRC_BYTES], "big"):
        raise CorruptionError("a chunk of a Raft snapshot has a wrong checksum")
    try:
        decoded = _decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptionError(f"a chunk of a Raft snapshot cannot be read: {error}") from None
    return decoded.what, decoded.keys, decoded.values


def range_chunks(
    engine: Engine, snapshot: EngineSnapshot, keys: ReplicaKeys, span: Span, bytes_max: int, *, sums_crcs: bool = False
) -> Iterator[bytes]:
    """Return the chunks of a range's keys, outcomes, transaction records and block intents, and the last chunk.

    snapshot: has the engine's state at this call, as the chunks do.
    """
    sources: list[tuple[str, Iterator[KeysAndValues]]] = []
    for section in sections(span):
        rows = engine.stream(section.family, *section.span, bytes_max)
        sources.append((section.family.value, _named_pages(rows, snapshot, keys, span) if section == (Family.BLOCK, span) else rows))
    for what, prefix in _own_prefixes(keys).items():
        sources.append((what, _without_prefix(engine.stream(META, prefix, prefix_end(prefix), bytes_max), prefix)))
    return _sealed(sources, StreamChecksum(sums_crcs=sums_crcs), snapshot, keys)


def _own_prefixes(keys: ReplicaKeys) -> dict[str, bytes]:
    return {OUTCOMES: keys.outcomes, RECORDS: keys.records, PROVISIONAL: keys.provisional}


def _without_prefix(rows: Iterator[KeysAndValues], prefix: bytes) -> Iterator[KeysAndValues]:
    for keys, values in rows:
        yield [key.removeprefix(prefix) for key in keys], values


def _named_pages(rows: Iterator[KeysAndValues], snapshot: EngineSnapshot, keys: ReplicaKeys, span: Span) -> Iterator[KeysAndValues]:
    """Keep the pages that a directory entry or a block intent names.  Raises CorruptionError if one is damaged or missing."""
    last_key_of = attrgetter("last_key")
    provisional = [block.entry() for block in ProvisionalBlocks(keys.provisional, snapshot).overlapping(span)]
    entries = merge(Blocks(snapshot).entries(span), sorted(provisional, key=last_key_of), key=last_key_of)
    awaited: dict[bytes, tuple[BlockEntry, int]] = {}
    reached = b""
    for page_keys, pages in rows:
        # The keys of all pages of a block begin with its last key.
        while reached <= page_keys[-1] and (entry := next(entries, None)) is not None:
            awaited |= {chunk_key(owner.last_key, slot): (owner, slot) for owner, slot in entry.all_slots()}
            reached = entry.last_key
        named = {key: check_chunk(*awaited.pop(key), page, checks_sum=True) for key, page in zip(page_keys, pages) if key in awaited}
        if named:
            yield list(named), list(named.values())
    for owner, slot in [*awaited.values(), *[slot for entry in entries for slot in entry.all_slots()]]:
        check_chunk(owner, slot, None, checks_sum=True)


def _sealed(
    sources: list[tuple[str, Iterator[KeysAndValues]]], checksum: StreamChecksum, snapshot: EngineSnapshot, keys: ReplicaKeys
) -> Iterator[bytes]:
    for what, stream in sources:
        for rows in stream:
            checksum.add(chunk := _seal(what, *rows))
            yield chunk
    # Closing the engine ends its streams silently, but makes this read fail.
    snapshot.get(META, keys.applied)
    yield _seal(END, [], checksum.values())


def put_chunk(batch: WriteBatch, keys: ReplicaKeys, chunk: bytes) -> None:
    """Put the contents of a chunk into a batch.  Raises CorruptionError."""
    what, chunk_keys, values = open_chunk(chunk)
    if (prefix := _own_prefixes(keys).get(what)) is not None:
        batch.put_many(META, [prefix + key for key in chunk_keys], values)
    elif what != END:
        batch.put_many(Family(what), chunk_keys, values)


def put_contents(batch: WriteBatch, chunks: Sequence[bytes]) -> Iterator[tuple[AttemptId, Outcome]]:
    """Put the keys of a range that is merged into a batch, and yield its outcomes.  It has no transactions.  Raises CorruptionError."""
    for chunk in chunks:
        what, keys, values = open_chunk(chunk)
        if what == OUTCOMES:
            yield from map(decode_outcome, keys, values)
        elif what != END:
            assert what not in (RECORDS, PROVISIONAL), "a range with open transactions is merged"
            batch.put_many(Family(what), keys, values)
