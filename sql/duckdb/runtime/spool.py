"""A spool: keeps the rows that a query gathers, first in memory, and beyond a limit in files that are mapped into memory.

    batches ─▶ memory ─ full ─▶ an Arrow stream in a file ─▶ a table over the file, few of whose pages are in memory (`mapped_files`)

Invariants:
- Batches keep their order.
- The memory of a table's rows belongs to the session's budget until they move to the file, or the spool and its tables are forgotten.
- The file of a finished table has no name.  It disappears with the last reference to its rows.

Not here: files that DuckDB itself writes for its hash tables and sorts (`query_runner`).
"""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import DiskFullError
from dsdb.sql.resources.memory_budget import Holding, tied

with deferrable_imports():
    from dsdb.sql.resources.mapped_files import limit_resident_pages, mapped
    from dsdb.sql.resources.temporary_files import check_room, temporary_file_error

SPARE = 1 / 8
"""The share of its memory by which a session can still grow when a spool has taken all that it may."""


class Spool:
    """The rows that one query keeps, in one or several tables."""

    def __init__(self, directory: Path, memory_bytes_max: int) -> None:
        self.directory = directory
        self.memory_bytes = self.file_bytes = 0
        self._memory_bytes_max = memory_bytes_max
        self._holding = Holding()

    def take(self, size: int, *, in_memory: bool) -> bool:
        """Count the bytes of a batch.  Return whether it stays in memory.  Raises DiskFullError."""
        size_in_memory = self.memory_bytes + size
        if in_memory and size_in_memory <= self._memory_bytes_max and self._holding.cover(size_in_memory, SPARE):
            self.memory_bytes += size
            return True
        try:
            check_room(self.directory, self.file_bytes, size)
        except OSError as error:
            raise _disk_error(error) from error
        self.file_bytes += size
        return False

    def note_moved(self, size: int) -> None:
        """Count bytes that have moved from memory to a file."""
        self.memory_bytes, self.file_bytes = self.memory_bytes - size, self.file_bytes + size
        self._holding.shrink(self.memory_bytes)

    @contextlib.contextmanager
    def part(self, schema: pa.Schema) -> "Iterator[SpoolPart]":
        """Begin a table of batches with one schema.  Leaving the block deletes its file's name."""
        part = SpoolPart(self, schema)
        try:
            yield part
        finally:
            part.close()


class SpoolPart:
    """A table that grows by batches."""

    def __init__(self, spool: Spool, schema: pa.Schema) -> None:
        self._spool = spool
        self._schema = schema
        self._batches: list[pa.RecordBatch] = []
        self._path: str | None = None
        self._file: pa.OSFile | None = None
        self._writer: pa.RecordBatchStreamWriter | None = None
        self._writing = trio.Lock()
        """The parts of an exchange add their batches concurrently."""

    async def add(self, batch: pa.RecordBatch) -> None:
        """Add a batch.  A file is written in a worker thread.  Raises DiskFullError."""
        if self._spool.take(batch.nbytes, in_memory=self._writer is None and not self._writing.locked()):
            self._batches.append(batch)
        else:
            async with self._writing:
                await trio.to_thread.run_sync(self._write, batch)
                self._drop_written()

    def add_sync(self, batch: pa.RecordBatch) -> None:
        """Do the same as `add` in the present thread."""
        if self._spool.take(batch.nbytes, in_memory=self._writer is None):
            self._batches.append(batch)
        else:
            self._write(batch)
            self._drop_written()

    def _drop_written(self) -> None:
        self._spool.note_moved(sum([batch.nbytes for batch in self._batches]))
        self._batches = []

    async def finish(self) -> pa.Table:
        """Do the same as `table`; for a file in a worker thread, because that reads the head of each batch."""
        return self.table() if self._path is None else await trio.to_thread.run_sync(self.table)

    def table(self) -> pa.Table:
        """Return all rows.  If they are in a file, no batch can be added afterwards.  Raises DiskFullError."""
        batches = self._batches
        if self._path is not None:
            self._end_file()
            try:
                with open(self._path, "rb") as file, pa.ipc.open_stream(pa.py_buffer(mapped(file))) as reader:
                    batches = []
                    for batch in reader:
                        batches.append(batch)
                        # The system maps many pages around the head of each batch, faster than the thread drops them.
                        limit_resident_pages()
            except OSError as error:
                raise _disk_error(error) from error
            self.close()
        return tied(pa.Table.from_batches(batches, self._schema), self._spool)

    def close(self) -> None:
        """Delete the file, if there is one.  Tables that were returned stay readable."""
        if self._path is not None:
            path, self._path = self._path, None
            with contextlib.suppress(DiskFullError):
                self._end_file()
            os.unlink(path)

    def _end_file(self) -> None:
        try:
            if self._writer is not None:
                self._writer.close()
            if self._file is not None:
                self._file.close()
        except OSError as error:
            raise _disk_error(error) from error
        finally:
            self._writer = self._file = None

    def _write(self, batch: pa.RecordBatch) -> None:
        try:
            if self._writer is None:
                handle, self._path = tempfile.mkstemp(prefix="rows-", dir=self._spool.directory)
                os.close(handle)
                self._file = pa.OSFile(self._path, "wb")
                self._writer = pa.ipc.new_stream(self._file, self._schema)
                for earlier in self._batches:
                    self._writer.write_batch(earlier)
            self._writer.write_batch(batch)
        except OSError as error:
            raise _disk_error(error) from error


def _disk_error(error: OSError) -> DiskFullError:
    return temporary_file_error("for the rows of a query", error)
