"""External merge sort of rows: sorted runs in a file, read back one span of keys at a time.

    65,536 rows, sorted ─▶ slices of SLICE_ROWS in a file ─▶ spans of about equal size ─▶ the slices that overlap a span

Invariants:
- Memory holds only the first key of each slice.
- The spans are adjacent and cover all keys.  A slice that overlaps two spans is read for both.
- The file has no name, so it disappears when it is closed, or when the process ends.

All functions block, so call them in a worker thread.
"""

import tempfile
from bisect import bisect_left
from collections.abc import Sequence
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple

import pyarrow as pa

SLICE_ROWS = 1_024

_first_key = attrgetter("first")


class _Slice(NamedTuple):
    """A slice of a run.

    first: its first key; size: bytes of its Arrow data; offset, length: its place in the file; plain_length: bytes before compression.
    """

    first: bytes
    size: int
    offset: int
    length: int
    plain_length: int


class Span(NamedTuple):
    """Keys from `begin` up to `end`, exclusive; None: up to the last key."""

    begin: bytes
    end: bytes | None


class Runs:
    """Sorted runs of rows with the same columns."""

    def __init__(self, directory: Path) -> None:
        self._file = tempfile.TemporaryFile(dir=directory, prefix="ingest-")  # noqa: SIM115  # it is closed by `close`
        self._codec = pa.Codec("lz4")
        self._runs: list[list[_Slice]] = []
        self._schema: pa.Schema | None = None
        self._end = 0
        self.size = 0
        """Bytes of Arrow data of all rows."""

    def add(self, keys: Sequence[bytes], columns: Sequence[pa.Array]) -> None:
        """Add a run: at least one row, in key order."""
        whole = pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])
        self._schema = whole.schema
        run = []
        for begin in range(0, whole.num_rows, SLICE_ROWS):
            part = whole.slice(begin, SLICE_ROWS)
            plain = part.serialize()
            data = self._codec.compress(plain, asbytes=True)
            self._file.write(data)
            run.append(_Slice(keys[begin], part.nbytes, self._end, len(data), plain.size))
            self._end += len(data)
            self.size += part.nbytes
        self._runs.append(run)

    def spans(self, bytes_wanted: int) -> list[Span]:
        """Cut the keys into spans whose rows have about `bytes_wanted` bytes."""
        slices = sorted((piece.first, piece.size) for run in self._runs for piece in run)
        begins = [b""]
        gathered = 0
        for first, size in slices:
            # Several runs may begin with the least key, and a span before it would have no rows.
            if gathered >= bytes_wanted and first > max(begins[-1], slices[0][0]):
                begins.append(first)
                gathered = 0
            gathered += size
        return [Span(begin, end) for begin, end in zip(begins, [*begins[1:], None])]

    def read(self, span: Span) -> list[pa.RecordBatch]:
        """Return all rows of a span, unsorted, and some rows next to it."""
        found = []
        for run in self._runs:
            begin = max(0, bisect_left(run, span.begin, key=_first_key) - 1)
            end = len(run) if span.end is None else bisect_left(run, span.end, key=_first_key)
            for piece in run[begin:end]:
                self._file.seek(piece.offset)
                plain = self._codec.decompress(self._file.read(piece.length), piece.plain_length)
                found.append(pa.ipc.read_record_batch(plain, self._schema))
        return found

    def close(self) -> None:
        """Close the file, which deletes it."""
        self._file.close()
