"""Keeps some columns of the batches that a statement writes, for the checks at its end: first in memory, and then in a file.

Invariants:
- The other columns take no memory for each batch.  They come back as NULLs, which all batches share.
- The file has no name.  It disappears with the last reference to its rows.
"""

import tempfile
import weakref
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, TypeAlias

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.resources.memory_budget import ACCOUNT, BufferSize

with deferrable_imports():
    from dsdb.sql.resources.mapped_files import mapped
    from dsdb.sql.resources.temporary_files import check_room, temporary_file_error

MEMORY_BYTES = 16 << 20
"""Further batches go to the file."""
_PURPOSE = "for the keys that a statement checks"

KeptBatch: TypeAlias = Callable[[], pa.RecordBatch]
"""Returns a batch that was kept.  Raises DiskFullError."""


class KeptColumns:
    """The batches of one statement, or those whose checks a transaction defers."""

    def __init__(self) -> None:
        self._directory = ACCOUNT.get().budget.directory or Path(tempfile.gettempdir())
        self._size = BufferSize(MEMORY_BYTES)
        self._file: IO[bytes] | None = None
        self._mapped = pa.py_buffer(b"")
        """The file, as far as it was written when it was last mapped."""
        self._nulls: dict[pa.DataType, pa.Array] = {}
        """The longest array of NULLs that was needed, for each type."""

    def keep(self, rows: pa.RecordBatch, positions: Collection[int]) -> KeptBatch:
        """Keep the columns at some positions.  Raises DiskFullError."""
        columns = rows.select(list(positions))
        is_spilled = self._file is not None or self._size.add(columns.nbytes)
        return partial(self._batch, rows.schema, list(positions), self._write(columns) if is_spilled else columns)

    def _write(self, columns: pa.RecordBatch) -> int:
        """Append to the file, and return the offset."""
        try:
            if self._file is None:
                self._file = tempfile.TemporaryFile(dir=self._directory, prefix="keys-")  # noqa: SIM115  # the finaliser closes it
                weakref.finalize(self, _discard, self._file)
            check_room(self._directory, offset := self._file.tell(), columns.nbytes)
            with pa.ipc.new_stream(self._file, columns.schema) as writer:
                writer.write_batch(columns)
            self._file.flush()
        except OSError as error:
            raise temporary_file_error(_PURPOSE, error) from error
        return offset

    def _read(self, offset: int) -> pa.RecordBatch:
        assert self._file is not None, "it has the batch"
        if offset >= self._mapped.size:
            try:
                self._mapped = pa.py_buffer(mapped(self._file))
            except OSError as error:
                raise temporary_file_error(_PURPOSE, error) from error
        return pa.ipc.open_stream(self._mapped.slice(offset)).read_next_batch()

    def _batch(self, schema: pa.Schema, positions: list[int], kept: pa.RecordBatch | int) -> pa.RecordBatch:
        rows = self._read(kept) if isinstance(kept, int) else kept
        known = dict(zip(positions, rows.columns))
        columns = [known[at] if at in known else self._null_array(type_, len(rows)) for at, type_ in enumerate(schema.types)]
        return pa.RecordBatch.from_arrays(columns, names=schema.names)

    def _null_array(self, type_: pa.DataType, length: int) -> pa.Array:
        if type_ not in self._nulls or len(self._nulls[type_]) < length:
            self._nulls[type_] = pa.nulls(length, type_)
        return self._nulls[type_][:length]


def _discard(file: IO[bytes]) -> None:
    with suppress(OSError):  # closing repeats a write that has failed
        file.close()
