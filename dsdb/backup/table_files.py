"""Writes rows to a Parquet file, and reads them back, with a checksum of the whole file.

Invariants:
- A file is read only after its size and checksum were compared with the manifest.
- Memory is bounded by a row group and MEMORY_BYTES.  A larger file waits on the disk, and so does one for which the budget has no room.

All functions block, so call them in a worker thread.
"""

import hashlib
import io
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import TableFile
from dsdb.backup.threads import run_at_low_priority
from dsdb.files.client_columns import for_clients
from dsdb.files.typed_files import parquet_batch_rows
from dsdb.files.writing import ParquetFileWriter
from dsdb.protocol.messages import Column
from dsdb.sql.errors import DataCorruptedError
from dsdb.sql.resources.mapped_files import mapped
from dsdb.sql.resources.memory_budget import ACCOUNT, BufferSize
from dsdb.sql.resources.temporary_files import check_room, temporary_file_error
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.text.plurals import counted

MEMORY_BYTES = 96 << 20


class _Contents(io.RawIOBase):
    """Takes the bytes of a file, and hashes them.  Its methods raise DiskFullError."""

    def __init__(self) -> None:
        self.sha256, self._size = hashlib.sha256(), BufferSize(MEMORY_BYTES)
        self._bytes = bytearray()
        self._file: IO[bytes] | None = None
        self._directory = ACCOUNT.get().budget.directory or Path(tempfile.gettempdir())

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self.sha256.update(data)
        self._bytes += memoryview(data)
        if self._file is not None or self._size.add(len(data)):
            try:
                self._file = self._file or tempfile.TemporaryFile(dir=self._directory, prefix="backup-")  # noqa: SIM115  # see `close`
                check_room(self._directory, self._file.tell(), len(self._bytes))
                self._file.write(self._bytes)
                self._file.flush()
            except OSError as error:
                raise temporary_file_error("for a backup", error) from error
            self._bytes.clear()
            self._size.holding.close()
        return len(data)

    def view(self) -> memoryview:
        """Return all bytes.  Raises OSError."""
        return memoryview(self._bytes if self._file is None else mapped(self._file))

    def close(self) -> None:
        self._size.holding.close()
        if self._file is not None:
            with suppress(OSError):  # `write` has reported it
                self._file.close()


class TableFileWriter:
    """Encodes rows as one file, and writes it when it is complete."""

    def __init__(self, folder: BackupFolder, file: TableFile, columns: Sequence[ResultColumn]) -> None:
        """columns: of the rows.  Raises DatabaseError."""
        self._folder = folder
        self._file = file
        self._columns = [Column(column.name, column.type) for column in columns]
        self._given = arrow_schema(columns)
        schema, _ = for_clients(self._columns, self._given, iter(()), has_structs=False)
        self._out = _Contents()
        self._rows = 0
        self._writer = ParquetFileWriter(self._out, schema, folder.parquet_encryption(), encode=run_at_low_priority)

    def write(self, batches: Sequence[pa.RecordBatch]) -> None:
        """Add rows."""
        given = [pa.RecordBatch.from_arrays(batch.columns, names=self._given.names).cast(self._given) for batch in batches]
        for batch in for_clients(self._columns, self._given, iter(given), has_structs=False)[1]:
            self._writer.write(batch)
            self._rows += batch.num_rows

    def finish(self) -> TableFile:
        """Write the file, and return its description.  Raises DatabaseError, OSError."""
        self._writer.finish()
        with self._out:
            self._folder.write(self._file.name, data := self._out.view())
        return msgspec.structs.replace(self._file, rows=self._rows, bytes=len(data), sha256=self._out.sha256.hexdigest())


def _checked(contents: _Contents, folder: BackupFolder, file: TableFile) -> memoryview:
    """Return the bytes of a file.  Raises DataCorruptedError if they are not those that were written."""
    data = contents.view()
    if len(data) != file.bytes or contents.sha256.hexdigest() != file.sha256:
        what = f"it has {len(data)} bytes, not {file.bytes}" if len(data) != file.bytes else "its checksum differs"
        raise DataCorruptedError(f"{file.name} in {folder.name} is damaged: {what}")
    return data


def read_rows(folder: BackupFolder, file: TableFile, columns: Sequence[str] | None) -> Iterator[pa.RecordBatch]:
    """Yield the rows of a file in order.  columns: None for all.  Raises DatabaseError, DataCorruptedError."""
    rows = 0
    with folder.read_into(file.name, _Contents) as contents:
        parquet = pq.ParquetFile(pa.BufferReader(_checked(contents, folder, file)), decryption_properties=folder.parquet_decryption())
        rows_max = parquet_batch_rows(parquet)
        # Repeated values take little room in the file.  But the writer has bounded each row group, so no batch spans two.
        for group in range(parquet.num_row_groups):
            for batch in parquet.iter_batches(rows_max, row_groups=[group], columns=None if columns is None else list(columns)):
                rows += batch.num_rows
                yield batch
    if rows != file.rows:
        raise DataCorruptedError(f"{file.name} in {folder.name} has {counted(rows, 'row')}, not {file.rows}")
