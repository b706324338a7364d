"""Sorts any number of changes in bounded memory: ranges give them by key, and a consumer needs them by transaction.

    changes ─▶ memory ─ full ─▶ a sorted run in a file ─▶ all runs, merged, with at most one chunk of each in memory

Invariants:
- Changes that sort equally keep their order.
- A chunk is read only when its first change is due, and a change above CHUNK_BYTES is a chunk by itself.  So no wide row waits in a merge.
- The file has no name, so it disappears when it is closed, or when the process ends.
"""

import enum
import heapq
import os
import tempfile
from collections.abc import Iterator
from operator import itemgetter
from pathlib import Path
from typing import IO, Self, TypeAlias

import msgspec

from dsdb.sql.resources.memory_budget import BufferSize
from dsdb.sql.resources.temporary_files import check_room, temporary_file_error
from dsdb.storage.file_pacing import close_temporary

RUN_BYTES = 16 << 20
"""Memory of the changes that are sorted at once, which takes some ten milliseconds."""
CHANGE_BYTES = 300
"""Memory of a change besides its values."""
CHUNK_BYTES = 128 << 10
"""The same for the part of a run that is read at once."""


class Kind(enum.IntEnum):
    """What a change is.  Each part of a transaction has them in this order, but updates and inserts go table by table."""

    ORIGIN = 0
    """Its first value is the key of a subscription's position, and its second one the stored position."""
    TRUNCATE = 1
    """Stands for all tables that were emptied."""
    DELETE = 2
    UPDATE = 3
    INSERT = 4


Change: TypeAlias = tuple[int, int, int, int, bytes | None, bytes | None]
"""Commit timestamp, rank within the transaction, `Kind`, table id, and the row's stored values before and after."""
_Chunk: TypeAlias = tuple[int, int, int, int]
"""Timestamp and rank of its first change, and its offset and length in the file."""

_order = itemgetter(0, 1)
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Change]).decode
_PLACEHOLDER = -1
"""In place of a `Kind`: stands in the merge for a chunk that is not read yet."""
_TABLES = 1 << 40
PART_RANKS = 8 * _TABLES
"""The ranks of one part of a transaction (`dsdb.sql.catalog.published_cuts`)."""


def change_of(ts: int, kind: Kind, table_id: int = 0, old: bytes | None = None, new: bytes | None = None, part: int = 0) -> Change:
    """Return a change with its rank.

    Deletes come first, because they free unique values.  Older tables are mostly the parents, so they lose rows last and get them first.
    """
    rank = kind * _TABLES - table_id if kind < Kind.UPDATE else Kind.UPDATE * _TABLES + 2 * table_id + (kind is Kind.INSERT)
    return ts, part * PART_RANKS + rank, kind, table_id, old, new


def row_change(ts: int, table_id: int, old: bytes | None, new: bytes | None, part: int) -> Change:
    """Return the change of a row between two stored values."""
    return change_of(ts, Kind.DELETE if new is None else Kind.INSERT if old is None else Kind.UPDATE, table_id, old, new, part)


class SortedChanges:
    """Collects changes, and yields them by their first two fields.  directory: for its file."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._changes: list[Change] = []
        self._size = BufferSize(RUN_BYTES)
        self._file: IO[bytes] | None = None
        self._runs: list[list[_Chunk]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def is_empty(self) -> bool:
        """Whether it has no change."""
        return not self._changes and not self._runs

    @property
    def has_spilled(self) -> bool:
        """Whether its changes did not fit into memory."""
        return bool(self._runs)

    def add(self, change: Change) -> None:
        """Add a change.  Raises DiskFullError and its like."""
        self._changes.append(change)
        if self._size.add(_size(change)):
            try:
                self._spill()
            except OSError as error:
                raise temporary_file_error("for sorting changes", error) from error

    def _spill(self) -> None:
        changes, self._changes = sorted(self._changes, key=_order), []
        file = self._file = self._file or tempfile.TemporaryFile(dir=self._directory, prefix="changes-")  # noqa: SIM115  # see `close`
        check_room(self._directory, file.tell(), self._size.clear())
        run, begin, size = [], 0, 0
        for end, change in enumerate(changes, start=1):
            size += _size(change)
            if end == len(changes) or size + _size(changes[end]) > CHUNK_BYTES:
                ts, rank = _order(changes[begin])
                run.append((ts, rank, file.tell(), file.write(_encode(changes[begin:end]))))
                begin, size = end, 0
        file.flush()
        self._runs.append(run)

    def __iter__(self) -> Iterator[Change]:
        self._changes.sort(key=_order)
        if not self._runs:
            return iter(self._changes)
        return (each for each in heapq.merge(*map(self._read, self._runs), self._changes, key=_order) if each[2] != _PLACEHOLDER)

    def _read(self, run: list[_Chunk]) -> Iterator[Change]:
        assert self._file is not None, "it has the run"
        for ts, rank, offset, length in run:
            yield ts, rank, _PLACEHOLDER, 0, None, None
            yield from _decode(os.pread(self._file.fileno(), length, offset))

    def close(self) -> None:
        """Forget all changes."""
        if self._file is not None:
            close_temporary(self._file)
        self._changes, self._size, self._file, self._runs = [], BufferSize(RUN_BYTES), None, []


def _size(change: Change) -> int:
    return CHANGE_BYTES + len(change[4] or b"") + len(change[5] or b"")
