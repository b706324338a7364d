"""Writes results to files as csv, Parquet, Arrow, JSON lines or xlsx (`sheets`), while the rows arrive.

Invariants:
- A file is complete or does not exist.  A local file is written under another name first, and an object is uploaded when it is
  complete (`uploads`).  Elsewhere an incomplete file is removed.
- Memory is bounded by a Parquet row group, whatever the size of the result.  In a node, the groups get smaller if its budget is short.
- NULL and the empty text differ: csv quotes the empty text, as PostgreSQL does.
"""

import contextlib
import json
import os
import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.files.locations import Location, unreachable
from dsdb.files.object_stores import uploaded
from dsdb.files.options import FileOptions
from dsdb.files.sheets import SheetWriter
from dsdb.files.unique_names import unique_names
from dsdb.protocol.messages import Column
from dsdb.sql.types.builtin.arrays import has_list_items
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import TypeName
from dsdb.storage.arrays import DIMENSIONS_MAX, ShapedArray, nested, shaped_like
from dsdb.storage.batch_sizes import MESSAGE_BYTES, cut

if TYPE_CHECKING:
    import pyarrow as pa

_GROUP_ROWS = 131_072
_GROUP_BYTES = 32 << 20
PARTIAL = ".partial"
"""Ends the name of a local file while it is written."""


class Sink(Protocol):
    """An object with a `write` method for bytes."""

    def write(self, data: Any) -> Any:
        """Write bytes."""


class RowWriter(Protocol):
    """Writes rows in a format."""

    def write(self, batch: "pa.RecordBatch") -> None:
        """Write rows."""

    def finish(self) -> None:
        """Write the end of the file."""


@contextlib.contextmanager
def created(file: Location, *, suffix: str = PARTIAL) -> Iterator[Sink]:
    """Create a file that appears when the block ends, and not at all if the block fails.  Raises OperationalError.

    suffix: follows the name of a local file until then.
    """
    if file.is_object:
        try:
            with uploaded(file) as waiting:
                yield waiting
        except OSError as error:
            raise unreachable(file.name, error) from None
        return
    is_local = type(file.system).__name__ == "LocalFileSystem"
    part = Location(file.system, file.path + suffix, file.name) if is_local else file
    if is_local:
        # A process that hangs may still write to the old one.
        with contextlib.suppress(OSError):
            file.system.delete_file(part.path)
    out = part.create()
    try:
        yield out
        out.close()
        if is_local:
            # Sync before the rename.  Otherwise a power loss could leave an empty file with the final name.
            _sync(part.path)
            file.system.move(part.path, file.path)
            _sync(os.path.dirname(file.path) or ".")
    except BaseException as error:
        with contextlib.suppress(OSError, ValueError):
            out.close()
        with contextlib.suppress(OSError):
            file.system.delete_file(part.path)
        if isinstance(error, OSError):
            raise unreachable(file.name, error) from None
        raise


def _sync(path: str) -> None:
    """Sync a file or a directory.  Raises OSError."""
    if os.name == "nt" and os.path.isdir(path):
        return
    descriptor = os.open(path, os.O_RDONLY if os.name != "nt" else os.O_RDWR)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _spelled(intervals: "pa.Array") -> "pa.Array":
    """Return intervals, or lists of them, as texts in SQL's format."""
    import pyarrow as pa

    from dsdb.sql.types.sql_type import INTERVAL
    from dsdb.sql.types.text_format import format_text
    from dsdb.storage.datum import Kind
    from dsdb.storage.encoding.row_arrow import plain_datums, with_items

    if pa.types.is_list(intervals.type):
        return with_items(intervals, _spelled(intervals.flatten()))
    datums = plain_datums(Kind.INTERVAL, intervals)
    return pa.array([None if value is None else format_text(value, INTERVAL) for value in datums], pa.string())


def writer_of(out: Sink, options: FileOptions, columns: Sequence[Column], schema: "pa.Schema") -> RowWriter:
    """Return a writer for the format in `options`."""
    match options.format:
        case "csv":
            return CsvWriter(out, options, columns)
        case "jsonl":
            return JsonLinesWriter(out, columns)
        case "xlsx":
            return SheetWriter(out, options, columns)
        case "parquet":
            return ParquetFileWriter(out, schema)
        case _:
            return ArrowWriter(out, schema)


class _TextWriter:
    def __init__(self, out: Sink, columns: Sequence[Column]) -> None:
        from dsdb.sql.rows.result_columns import ResultColumn

        self._out = out
        self._columns = [ResultColumn(column.name, column.type) for column in columns]

    def write(self, batch: "pa.RecordBatch") -> None:
        """Write rows."""
        from dsdb.sql.rows.result_columns import rows_of_batch

        for part in cut(batch, MESSAGE_BYTES):
            self._out.write("".join([self._line(row) for row in rows_of_batch(part, self._columns)]).encode())

    def _line(self, row: tuple[Any, ...]) -> str:
        raise NotImplementedError

    def finish(self) -> None:
        """Do nothing, because every line is complete."""


class CsvWriter(_TextWriter):
    """Writes csv, with or without a header."""

    def __init__(self, out: Sink, options: FileOptions, columns: Sequence[Column]) -> None:
        super().__init__(out, columns)
        self._options = options
        special = re.escape(options.delimiter + options.quote) + "\r\n"
        # Quote tabs, \N and \. too, because without quotes the file could be taken for PostgreSQL's text format (`pipes`).
        self._has_special = re.compile(rf"[{special}\t]|\A\\[N.]\Z").search
        if options.header:
            out.write((options.delimiter.join(self._quoted(column.name) for column in columns) + "\n").encode())

    def _line(self, row: tuple[Any, ...]) -> str:
        from dsdb.sql.types.text_format import format_text

        null = self._options.null
        fields = [null if v is None else self._quoted(format_text(v, c.type)) for v, c in zip(row, self._columns)]
        # With a single column, NULL becomes an empty line, which `csv_layout` reads as a row with NULL.
        return self._options.delimiter.join(fields) + "\n"

    def _quoted(self, text: str) -> str:
        quote = self._options.quote
        if text and text != self._options.null and not self._has_special(text):
            return text
        return f"{quote}{text.replace(quote, quote * 2)}{quote}"


class JsonLinesWriter(_TextWriter):
    """Writes one JSON object per line.  Values without a form in JSON, such as dates, are strings in SQL's format."""

    def __init__(self, out: Sink, columns: Sequence[Column]) -> None:
        super().__init__(out, columns)
        self._names = [json.dumps(name, ensure_ascii=False) for name in unique_names([column.name for column in columns])]

    def _line(self, row: tuple[Any, ...]) -> str:
        fields = [f"{name}: {json_value(v, c.type)}" for name, v, c in zip(self._names, row, self._columns)]
        return "{" + ", ".join(fields) + "}\n"


def json_value(value: Any, sql_type: Any, *, is_read_back: bool = True) -> str:
    """Return a value as JSON.

    is_read_back: a string or null of a JSON column is written as text, because such files are read as SQL's text and NULL; and so is a
    value with blanks around it or line breaks, which JSON columns keep, and an array whose shape JSON's lists do not tell.
    """
    from dsdb.sql.types.text_format import format_text

    if value is None:
        return "null"
    if sql_type.name is TypeName.BOOL:
        return "true" if value else "false"
    is_beyond_json = isinstance(value, ShapedArray) and (set(value.firsts) != {1} or has_list_items(sql_type))
    if sql_type.element is not None and not (is_read_back and is_beyond_json):
        pieces = shaped_like(value, [json_value(item, sql_type.element, is_read_back=is_read_back) for item in value])
        return str(nested(pieces, lambda parts: f"[{', '.join(parts)}]"))
    if sql_type.fields is not None:
        pairs = zip(unique_names(sql_type.fields.names), value, sql_type.fields.types)
        members = [f"{json.dumps(name, ensure_ascii=False)}: {json_value(*field, is_read_back=is_read_back)}" for name, *field in pairs]
        return "{" + ", ".join(members) + "}"
    text: str = format_text(value, sql_type)
    if sql_type.is_json and not (is_read_back and (text != text.strip() or text[:1] in ('"', "n") or "\n" in text or "\r" in text)):
        # Line breaks are blanks there, because strings in JSON hold none.  Each row has one line.
        return text.replace("\r", " ").replace("\n", " ")
    if (sql_type.is_numeric and text[-1].isdigit()) or vector_type(sql_type):
        return text
    return json.dumps(text, ensure_ascii=False)


class ArrowWriter:
    """Writes an Arrow IPC stream."""

    def __init__(self, out: Sink, schema: "pa.Schema") -> None:
        import pyarrow as pa

        self._writer = pa.ipc.new_stream(out, schema)

    def write(self, batch: "pa.RecordBatch") -> None:
        """Write rows."""
        self._writer.write_batch(batch)

    def finish(self) -> None:
        """Write the end of the stream."""
        self._writer.close()


def _call(work: Callable[[], None]) -> None:
    work()


class ParquetFileWriter:
    """Writes a Parquet file with large row groups.  Parquet has no intervals, so they become text in SQL's format."""

    def __init__(
        self, out: Sink, schema: "pa.Schema", encryption: object = None, encode: Callable[[Callable[[], None]], None] = _call
    ) -> None:
        """Begin the file.

        encryption: pyarrow's `FileEncryptionProperties`; encode: calls a function that encodes a row group, and returns when it has ended.
        """
        import pyarrow as pa
        import pyarrow.parquet as pq

        from dsdb.sql.resources.memory_budget import BufferSize

        spelled = {(inner := pa.month_day_nano_interval()): pa.string()}
        for _ in range(DIMENSIONS_MAX):
            spelled[pa.list_(inner)], inner = pa.list_(spelled[inner]), pa.list_(inner)
        self._intervals = [at for at, field in enumerate(schema) if field.type in spelled]
        for at in self._intervals:
            schema = schema.set(at, schema.field(at).with_type(spelled[schema.field(at).type]))
        self._schema = schema = pa.schema(
            [field.with_name(name) for field, name in zip(schema, unique_names(schema.names))], schema.metadata
        )
        self._writer = pq.ParquetWriter(out, schema, compression="zstd", encryption_properties=encryption)
        self._encode = encode
        self._waiting: list[pa.RecordBatch] = []
        self._rows = 0
        self._size = BufferSize(_GROUP_BYTES, times=2)
        """Of the rows that wait.  Encoding copies them."""

    def write(self, batch: "pa.RecordBatch") -> None:
        """Collect rows, and write them when there are enough for a row group."""
        arrays = [_spelled(array) if at in self._intervals else array for at, array in enumerate(batch.columns)]
        batch = type(batch).from_arrays(arrays, schema=self._schema)
        self._waiting.append(batch)
        self._rows += batch.num_rows
        if self._size.add(batch.nbytes) or self._rows >= _GROUP_ROWS:
            self._write_group()

    def _write_group(self) -> None:
        import pyarrow as pa

        if self._waiting:
            table = pa.Table.from_batches(self._waiting)
            self._encode(lambda: self._writer.write_table(table, row_group_size=_GROUP_ROWS))
            self._waiting, self._rows = [], 0
            self._size.close()

    def finish(self) -> None:
        """Write the remaining rows and the footer."""
        self._write_group()
        self._writer.close()

    def close(self) -> None:
        """End the writer before its file is closed, also after an error.  Otherwise it writes its footer when it is collected."""
        with contextlib.suppress(OSError, ValueError):
            self._writer.close()
