"""External merge sort of rows: sorted runs in a file, read back one span of keys at a time.

    some MiB of rows, sorted ─▶ small slices in a file ─▶ spans of about equal size ─▶ the rows of a span, from each run

Invariants:
- Memory holds two keys of each slice, and the rows of one span, however many runs there are.
- The spans are adjacent and cover all keys.  A slice that overlaps two spans is read for both.
- The file has no name, so it disappears when it is closed, or when the process ends.

All functions block, so call them in a worker thread.
"""

import tempfile
from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from operator import attrgetter, methodcaller
from pathlib import Path
from typing import NamedTuple

import pyarrow as pa

from dsdb.sql.resources.temporary_files import check_room
from dsdb.storage.batch_sizes import bytes_of, copied, pieces
from dsdb.storage.file_pacing import close_temporary, write_temporary

SLICE_ROWS, SLICE_BYTES = 1_024, 128 << 10
COMPRESSED_SHARE_MAX = 0.5
"""Once a run has not shrunk to this share, its other slices stay uncompressed: the disk takes them faster than the codec."""
_STAGGER = 0.618
"""The golden ratio, whose multiples spread evenly."""

_first_key, _last_key = attrgetter("first"), attrgetter("last")


class _Slice(NamedTuple):
    """A slice of a run.

    first, last: its bounding keys; size: bytes of its Arrow data; offset, length: its place in the file, compressed if shorter.
    """

    first: bytes
    last: bytes
    size: int
    offset: int
    length: int


class Span(NamedTuple):
    """Keys from `begin` up to `end`, exclusive; None: up to the last key."""

    begin: bytes
    end: bytes | None


class Runs:
    """Sorted runs of rows with the same columns, the last of which has their keys."""

    def __init__(self, directory: Path) -> None:
        self._file = tempfile.TemporaryFile(dir=directory, prefix="ingest-")  # noqa: SIM115  # it is closed by `close`
        self._directory = directory
        self._codec = pa.Codec("lz4")
        self._runs: list[list[_Slice]] = []
        self._schema: pa.Schema | None = None
        self._end = 0
        self.size = 0
        """Bytes of Arrow data of all rows."""

    def add(self, columns: Sequence[pa.Array]) -> None:
        """Add a run: at least one row, in key order.  Raises OSError."""
        whole = pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])
        self._schema = whole.schema
        # Runs of random keys would all be cut at about the same keys, and a span between these would get a slice of each.
        shift = len(self._runs) * _STAGGER % 1
        bounds = {rows[int(shift * len(rows))] for rows in pieces(range(len(whole)), partial(bytes_of, whole), SLICE_BYTES, SLICE_ROWS)}
        run, start, size_before = [], self._end, self.size
        for begin, end in pairwise(sorted({0, *bounds, len(whole)})):
            part = whole[begin:end]
            plain = part.serialize()
            pays = self._end - start <= COMPRESSED_SHARE_MAX * (self.size - size_before) + SLICE_BYTES
            data = min(plain, self._codec.compress(plain), key=len) if pays else plain
            check_room(self._directory, self._end, len(data))
            write_temporary(self._file, data)
            keys = part.column(len(columns) - 1)
            run.append(_Slice(keys[0].as_py(), keys[-1].as_py(), plain.size, self._end, len(data)))
            self._end += len(data)
            self.size += plain.size
        self._runs.append(run)

    def spans(self, bytes_wanted: int) -> list[Span]:
        """Cut the keys into spans whose rows have about `bytes_wanted` bytes."""
        slices = sorted((key, piece.size // 2) for run in self._runs for piece in run for key in (piece.first, piece.last))
        begins = [b""]
        gathered = 0
        for key, size in slices:
            # Several runs may begin with the least key, and a span before it would have no rows.
            if gathered >= bytes_wanted and key > max(begins[-1], slices[0][0]):
                begins.append(key)
                gathered = 0
            gathered += size
        return [Span(begin, end) for begin, end in zip(begins, [*begins[1:], None])]

    def read(self, span: Span) -> list[pa.RecordBatch]:
        """Return all rows of a span, unsorted."""
        found = []
        for run in self._runs:
            begin = bisect_left(run, span.begin, key=_last_key)
            end = len(run) if span.end is None else bisect_left(run, span.end, key=_first_key)
            for at, piece in enumerate(run[begin:end], begin):
                self._file.seek(piece.offset)
                data = self._file.read(piece.length)
                rows = pa.ipc.read_record_batch(
                    self._codec.decompress(data, piece.size) if piece.length < piece.size else data, self._schema
                )
                found.append(rows if begin < at < end - 1 else _within(rows, span))
        return found

    def close(self) -> None:
        """Close the file, which deletes it."""
        close_temporary(self._file)


def _within(rows: pa.RecordBatch, span: Span) -> pa.RecordBatch:
    """Return a copy of the sorted rows that lie in a span, so that the others are freed."""
    keys = rows.column(rows.num_columns - 1)
    begin, end = (len(keys) if key is None else bisect_left(keys, key, key=methodcaller("as_py")) for key in span)
    return rows if end - begin == len(keys) else copied(rows[begin:end])
