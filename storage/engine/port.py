"""The interface of a key-value engine: a fixed set of key families with one write-ahead log.

    new_batch() ─▶ put, delete, delete_range … ─▶ write(batch) ─▶ sync()
                                                   visible          durable

Invariants:
- A batch is atomic over all families, also across a crash.  Batches become durable in the order in which they were written.
- `write` makes a batch visible, and never waits for the disk.  `sync` makes all earlier writes durable.  It blocks and releases the GIL, so
  call it only in the disk thread.
- A scan is complete or raises an error.

All functions raise only the errors of `dsdb.storage.errors`, and reads raise CacheMiss for a caller that asks for it (`cache_misses`).
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol, TypeAlias

from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.engine.family import Family as Family

KeysAndValues: TypeAlias = tuple[list[bytes], list[bytes]]
"""A chunk of a scan: keys in scan order, and their values, of equal length."""

SCAN_CHUNK_ROWS = 2048
"""Rows in a chunk of a scan.  The caller needs about 2 ms for them, and nothing may hold the GIL for more than 20 ms."""
SINGLE_ROWS = 32
"""Number of rows that a scan of RocksDB reads one by one.  For more rows its fast iterator is cheaper, with the check at its end.

A reader that asks for chunks of at most so many rows will probably stop early, so its scan has no fast iterator.
"""
STREAM_CHUNK_ROWS = 1024
"""Most rows in a chunk of `Engine.stream`: a millisecond to read, or to add to a file."""
SCAN_CHUNK_BYTES = 1 << 20
"""Approximate bytes of values in a chunk.  Chunks of large rows have fewer rows."""


class Freed(NamedTuple):
    """Deleted data in [start, end) of a family, which takes disk until a compaction.  Its size is an estimate."""

    family: Family
    start: bytes
    end: bytes
    size_bytes: int


class TableFile(NamedTuple):
    """A file with sorted keys of one family."""

    first_key: bytes
    last_key: bytes
    size_bytes: int


class StagedFile(NamedTuple):
    """A finished table file that is not a part of the engine's state."""

    family: Family
    name: str
    first_key: bytes
    last_key: bytes


class FileWriter(Protocol):
    """Writes a staged file.  After an error the file can only be removed."""

    def add(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Append rows.  Keys that do not ascend are an error."""

    def sync(self) -> None:
        """Write the rows so far to the disk.  Blocks, and releases the GIL."""

    def finish(self) -> None:
        """Complete the file durably.  Call `sync` just before."""


class DiskSpace(NamedTuple):
    """The size of a file system, and what this process may still use of it."""

    total_bytes: int
    free_bytes: int
    unflushed_bytes: int = 0
    """Size of the memtables."""


WriteObserver: TypeAlias = Callable[[Any], object]
"""Called with each batch that has become visible, before `write` returns.  It must not raise.

An engine may leave out a batch that only changes META and RAFT, and frees nothing.
"""


class WriteBatch(Protocol):
    """Changes that are written together.  A batch is written once."""

    only_moves: bool
    """Set for a batch that changes no result of a read, as those of folding.  The caches of rows and of dead spans then ignore it."""

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        """Set a key."""

    def put_many(self, family: Family, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Set keys."""

    def delete(self, family: Family, key: bytes) -> None:
        """Remove a key, if it exists."""

    def delete_many(self, family: Family, keys: Sequence[bytes]) -> None:
        """Remove keys."""

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        """Remove all keys of [start, end)."""

    def note_freed(self, family: Family, start: bytes, end: bytes, size_bytes: int) -> None:
        """Tell that the batch deletes or replaces about so many bytes in [start, end), so that their disk is reclaimed (`freed_spans`)."""

    @property
    def size_bytes(self) -> int:
        """Bytes of all keys and values in the batch."""

    def __len__(self) -> int: ...


class Reader(Protocol):
    """Reads of the engine's current state, or of a snapshot.  Code that pauses between two reads takes an `EngineSnapshot` instead."""

    guard: MissGuard

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of many keys.  A slow disk reads them beside each other (`cache_misses`)."""

    def scan(
        self, family: Family, start: bytes, end: bytes, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS
    ) -> Iterator[KeysAndValues]:
        """Read [start, end) in chunks, in ascending or descending order.

        A chunk has at most `chunk_rows` rows, or fewer if they are large or the disk is slow.  A short one need not be the last.
        A scan of the live engine sees the state at its first chunk throughout.  Dropping the iterator early frees its resources.
        """

    def first(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Return the first key of [start, end) and its value, or None.  Costs one seek."""

    def empty_until(self, family: Family, start: bytes, end: bytes) -> bytes:
        """Return the first key of [start, end), or `end` if there is none.  Costs one seek.

        Unlike `first` it never steps over many deleted entries.  It returns `start` instead, so callers use it only to save other reads.
        """

    def last(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Return the last key of [start, end) and its value, or None.  Costs one seek."""


class EngineSnapshot(Reader, Protocol):
    """A snapshot of the engine.  Release it soon, because it keeps old data on disk."""

    def release(self) -> None:
        """Release the snapshot.  Reading it afterwards is an error."""


class Engine(Reader, Protocol):
    """The engine of one store."""

    def observe_writes(self, observer: WriteObserver) -> None:
        """Call an observer for each write from now on, in the thread that writes.  It replaces an earlier observer."""

    def new_batch(self) -> WriteBatch:
        """Return an empty batch."""

    def write(self, batch: WriteBatch) -> None:
        """Make a batch visible, atomically, without waiting for the disk.

        Raises WriteStallError or DiskFullError if nothing was written; the same batch may then be written again.  Raises DiskError if the
        store must stop.
        """

    def sync(self) -> None:
        """Make all earlier writes durable.  Blocks, and releases the GIL.

        Raises DiskFullError after a refused write: sync again once a write was accepted.  Raises DiskError if the store must stop.
        """

    def stream(self, family: Family, start: bytes, end: bytes, chunk_bytes: int) -> Iterator[KeysAndValues]:
        """Read [start, end) in the state at this call, without filling caches.  A chunk ends once its values have `chunk_bytes`."""

    def ingests_in_place(self) -> bool:
        """Tell whether `ingest` takes a file without copying it.  Otherwise it holds the GIL for the whole copy."""

    def stage_file(self, family: Family, name: str) -> FileWriter:
        """Begin a table file for `ingest`."""

    def ingest(self, files: Sequence[StagedFile]) -> bool:
        """Set the keys of disjoint files of one family, atomically and durably.  Return False if `flush` must come first.

        This overtakes batches that are not synced, and holds the GIL for a few syncs.  The observer gets a batch that removes the spans of
        the files.  They stay staged.  Raises CorruptionError if one is missing, and as `write` does.
        """

    def remove_staged(self, prefix: str) -> None:
        """Delete the staged files whose names begin with a prefix."""

    def compact(self, family: Family, start: bytes, end: bytes) -> None:
        """Rewrite the files of [start, end) without deleted entries, so that reads need not skip them.  Blocks, and releases the GIL.

        Raises DiskFullError if nothing was changed, and DiskError if the store must stop.
        """

    def flush(self) -> None:
        """Write all memtables to table files, and delete the write-ahead logs.  Blocks, and raises as `compact` does."""

    def table_files(self, family: Family) -> list[TableFile]:
        """Return the table files of a family."""

    def disk_bytes(self) -> int:
        """Return how much disk the engine's files take; 0 for an engine in memory."""

    def disk_space(self) -> DiskSpace | None:
        """Measure the file system; None for an engine in memory, or if the system does not tell."""

    def snapshot(self) -> EngineSnapshot:
        """Return a snapshot of the current state."""

    def statistics(self) -> dict[str, float]:
        """Return figures for metrics: sizes in bytes, files, stalls."""

    def close(self) -> None:
        """Close the engine.  Readers and snapshots must be closed before.  Does not sync."""
