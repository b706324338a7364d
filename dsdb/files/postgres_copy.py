"""COPY with options that only PostgreSQL has, such as FORCE_NULL, HEADER MATCH, ON_ERROR and DEFAULT.

The reader and the writer are those that a node uses for PostgreSQL's clients, so nothing is detected, and columns count by their order.
"""

from collections.abc import Iterable, Iterator, Sequence

import pyarrow as pa

from dsdb.errors import translating_sql_errors
from dsdb.files.containers import text_of
from dsdb.files.locations import Location
from dsdb.files.writing import Sink
from dsdb.protocol.messages import Column
from dsdb.protocol.postgres.copy_rows import PART_BYTES, RowReader, RowWriter
from dsdb.sql.parse.transfer.copy_format import CopyFormat
from dsdb.sql.rows.client_tables import Columns
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.types.sql_type import UNKNOWN
from dsdb.sql.types.text_format import format_text
from dsdb.storage.batch_sizes import MESSAGE_BYTES, cut


class PostgresRows:
    """The rows of files as texts, which the node converts (`dsdb.driver.giving.Source`)."""

    is_rereadable = True

    def __init__(self, files: Sequence[Location], form: CopyFormat, names: Sequence[str]) -> None:
        self._files, self._form, self._names = files, form, names
        self.columns: Columns = tuple([(name, UNKNOWN) for name in names])
        self.rows_sent = 0
        self.what = files[0].name
        self.warnings: list[str] = []

    def pieces(self) -> Iterator[pa.RecordBatch]:
        """Yield the rows.  Raises DatabaseError."""
        self.rows_sent = 0
        with translating_sql_errors():
            for batch in self._batches():
                if batch is not None:
                    yield from cut(batch.rename_columns(list(self._names)), MESSAGE_BYTES)
                    self.rows_sent += batch.num_rows

    def _batches(self) -> Iterator[pa.RecordBatch | None]:
        for file in self._files:
            reader = RowReader(self._form, self._names)
            with text_of(file) as stream:
                while data := stream.read(PART_BYTES):
                    if reader.add(data):
                        yield reader.next_part()
            yield reader.finish()


def write_rows(out: Sink, form: CopyFormat, columns: Sequence[Column], batches: Iterable[pa.RecordBatch]) -> int:
    """Write the rows of a result, and return their number.  Raises DatabaseError."""
    described, count = [ResultColumn(column.name, column.type) for column in columns], 0
    with translating_sql_errors():
        writer = RowWriter(form, [column.name for column in columns])
        if form.has_header:
            out.write(writer.header())
        for batch in batches:
            rows = rows_of_batch(batch, described)
            texts = [[None if value is None else format_text(value, each.type) for value, each in zip(row, columns)] for row in rows]
            out.write(b"".join(map(writer.line, texts)))
            count += len(rows)
    return count
