"""A spool: keeps the rows that a query gathers, first in memory, and beyond a limit in files that are mapped into memory.

    batches ─▶ memory ─ full ─▶ an Arrow stream in a file ─▶ a table over the file, few of whose pages are in memory (`mapped_files`)

Invariants:
- Batches keep their order.
- The memory of a table's rows belongs to the session's budget until they move to the file, or the spool and its tables are forgotten.
- The file of a finished table has no name.  It disappears with the last reference to its rows.
- A thread frees a large file, which can take seconds.

Not here: files that DuckDB itself writes for its hash tables and sorts (`query_runner`).
"""

import contextlib
import os
import tempfile
import weakref
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import DiskFullError
from dsdb.sql.resources.memory_budget import Holding, tied
from dsdb.storage.file_pacing import begin_writing_steps, close_temporary

with deferrable_imports():
    from dsdb.sql.resources.mapped_files import limit_resident_pages, mapped
    from dsdb.sql.resources.temporary_files import check_room, temporary_file_error

SPARE = 1 / 8
"""The share of its memory by which a session can still grow when a spool has taken all that it may."""
UNPACED_BYTES = 256 << 20
"""A smaller file is usually gone before the kernel writes it.  A larger one goes to the disk in steps, as a burst would stall all syncs."""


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
        self._file: _RowFile | None = None
        self._writing = trio.Lock()
        """The parts of an exchange add their batches concurrently."""

    async def add(self, batch: pa.RecordBatch) -> None:
        """Add a batch.  A file is written in a worker thread.  Raises DiskFullError."""
        if self._spool.take(batch.nbytes, in_memory=self._file is None and not self._writing.locked()):
            self._batches.append(batch)
        else:
            async with self._writing:
                await trio.to_thread.run_sync(self._write, batch)
                self._drop_written()

    def add_sync(self, batch: pa.RecordBatch) -> None:
        """Do the same as `add` in the present thread."""
        if self._spool.take(batch.nbytes, in_memory=self._file is None):
            self._batches.append(batch)
        else:
            self._write(batch)
            self._drop_written()

    def _drop_written(self) -> None:
        self._spool.note_moved(sum([batch.nbytes for batch in self._batches]))
        self._batches = []

    async def finish(self) -> pa.Table:
        """Do the same as `table`; for a file in a worker thread, because that reads the head of each batch."""
        return self.table() if self._file is None else await trio.to_thread.run_sync(self.table)

    def table(self) -> pa.Table:
        """Return all rows.  If they are in a file, no batch can be added afterwards.  Raises DiskFullError."""
        batches = self._batches
        if self._file is not None:
            try:
                batches = self._file.read()
            except OSError as error:
                raise _disk_error(error) from error
            self.close()
        return tied(pa.Table.from_batches(batches, self._schema), self._spool)

    def close(self) -> None:
        """Delete the file, if there is one.  Tables that were returned stay readable."""
        if self._file is not None:
            file, self._file = self._file, None
            file.delete()

    def _write(self, batch: pa.RecordBatch) -> None:
        try:
            if self._file is None:
                self._file = _RowFile(self._spool.directory, self._schema)
                for earlier in self._batches:
                    self._file.write(earlier)
            self._file.write(batch)
        except OSError as error:
            raise _disk_error(error) from error


class _RowFile:
    """An Arrow stream in a temporary file.  Its methods raise OSError."""

    def __init__(self, directory: Path, schema: pa.Schema) -> None:
        self._file = tempfile.NamedTemporaryFile(prefix="rows-", dir=directory, delete=False)  # noqa: SIM115  # see `delete`
        self._is_mapped = False
        try:
            # It writes without the GIL.  With "wb", ext4 would take the file for a replaced one, and flush it when it is closed.
            self._sink = pa.OSFile(self._file.name, "ab")
        except OSError:
            os.unlink(self._file.name)
            self._file.close()
            raise
        self._writer = pa.ipc.new_stream(self._sink, schema)

    def write(self, batch: pa.RecordBatch) -> None:
        begin = self._sink.tell()
        self._writer.write_batch(batch)
        begin_writing_steps(self._file, begin, self._sink.tell(), UNPACED_BYTES)

    def read(self) -> list[pa.RecordBatch]:
        """End the stream, and return its batches.  They keep the file open."""
        self._writer.close()
        self._sink.close()
        mapping, batches = mapped(self._file), []
        self._is_mapped = True
        # At the exit of the process, other threads may still read the rows.
        weakref.finalize(mapping, close_temporary, self._file).atexit = False
        with pa.ipc.open_stream(pa.py_buffer(mapping)) as reader:
            for batch in reader:
                batches.append(batch)
                # The system maps many pages around the head of each batch, faster than the thread drops them.
                limit_resident_pages()
        return batches

    def delete(self) -> None:
        """Delete the file's name.  Its space is freed once no batch of it is left."""
        with contextlib.suppress(OSError):  # nobody needs the rows
            self._sink.close()
        os.unlink(self._file.name)
        if not self._is_mapped:
            close_temporary(self._file)


def _disk_error(error: OSError) -> DiskFullError:
    return temporary_file_error("for the rows of a query", error)
