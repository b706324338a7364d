"""Writes rows to a Parquet file, and reads them back, with a checksum of the whole file.

Invariants:
- A file is read only after its size and checksum were compared with the manifest.
- Memory is bounded by a file.

All functions block, so call them in a worker thread.
"""

import hashlib
from collections.abc import Iterator, Sequence

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import TableFile
from dsdb.backup.threads import run_at_low_priority
from dsdb.files.client_columns import for_clients
from dsdb.files.writing import ParquetFileWriter
from dsdb.protocol.messages import Column
from dsdb.sql.errors import DataCorruptedError
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.text.plurals import counted

READ_ROWS = 65_536
"""Rows of a batch."""


class TableFileWriter:
    """Encodes rows as one file in memory, and writes it when it is complete."""

    def __init__(self, folder: BackupFolder, file: TableFile, columns: Sequence[ResultColumn]) -> None:
        """columns: of the rows.  Raises DatabaseError."""
        self._folder = folder
        self._file = file
        self._columns = [Column(column.name, column.type) for column in columns]
        self._given = arrow_schema(columns)
        schema, _ = for_clients(self._columns, self._given, iter(()), has_structs=False)
        self._out = pa.BufferOutputStream()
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
        data = memoryview(self._out.getvalue())
        self._folder.write(self._file.name, data)
        return msgspec.structs.replace(self._file, rows=self._rows, bytes=len(data), sha256=hashlib.sha256(data).hexdigest())


def checked_bytes(folder: BackupFolder, file: TableFile) -> bytes:
    """Return the contents of a file.  Raises DatabaseError, DataCorruptedError if they are not those that were written."""
    data = folder.read(file.name)
    if len(data) != file.bytes or hashlib.sha256(data).hexdigest() != file.sha256:
        what = f"it has {len(data)} bytes, not {file.bytes}" if len(data) != file.bytes else "its checksum differs"
        raise DataCorruptedError(f"{file.name} in {folder.name} is damaged: {what}")
    return data


def read_rows(folder: BackupFolder, file: TableFile, columns: Sequence[str] | None) -> Iterator[pa.RecordBatch]:
    """Yield the rows of a file in order.  columns: None for all.  Raises DatabaseError, DataCorruptedError."""
    parquet = pq.ParquetFile(pa.BufferReader(checked_bytes(folder, file)), decryption_properties=folder.parquet_decryption())
    rows = 0
    for batch in parquet.iter_batches(batch_size=READ_ROWS, columns=None if columns is None else list(columns)):
        rows += batch.num_rows
        yield batch
    if rows != file.rows:
        raise DataCorruptedError(f"{file.name} in {folder.name} has {counted(rows, 'row')}, not {file.rows}")
