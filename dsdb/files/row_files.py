"""Reads files of rows on the client as one Arrow table.  A node never opens them.

    csv, text, jsonl,  texts, with inferred types (`text_rows`)
    xlsx
    parquet            several files are one data set, which is read while it is sent
    arrow              IPC files and streams

Invariants:
- Files are read in pieces from beginning to end, in the order of their names.

Not here: finding files (`locations`), compressions and archives (`containers`), options (`options`).
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from dsdb.errors import DataError
from dsdb.files.containers import content_of, seekable
from dsdb.files.locations import Location, known_fault
from dsdb.files.options import FORMATS, TEXT_FORMATS, FileOptions, format_of, options_of
from dsdb.files.predicate_pushdown import filter_of
from dsdb.files.type_inference import ColumnType
from dsdb.storage.batch_sizes import fitting_rows

if TYPE_CHECKING:
    import pyarrow as pa

    from dsdb.sql.parse.table_reads import Condition

_NANOSECONDS_MAX = 2**63 - 1
_BUFFER_BYTES = 64 << 10
"""Read ahead in each column of a local Parquet file.  Without a buffer, Arrow reads the column of a whole row group."""

__all__ = ["FORMATS", "FileOptions", "format_of", "options_of", "reader_of"]


def reader_of(
    files: Sequence[Location],
    options: FileOptions,
    *,
    columns: Sequence[str] | None = None,
    conditions: "Sequence[Condition]" = (),
    skipped: int = 0,
    folders: Sequence[str] | None = None,
    on_batch: Callable[[], None] = lambda: None,
) -> "pa.RecordBatchReader":
    """Read files as one table.  Text files get inferred types.  Raises DatabaseError.

    columns: names of the wanted columns, in lower case.  conditions: Parquet rows that cannot match may be left out.
    skipped: number of rows to leave out at the beginning; only without conditions.
    folders: columns that may come from folder names, None for all.  on_batch: called for each batch of Parquet or Arrow.
    """
    import pyarrow as pa

    if options.format in TEXT_FORMATS:
        from dsdb.files.text_rows import inferred_source

        source = inferred_source(files, options, columns)
        return pa.RecordBatchReader.from_batches(source.arrow_schema, source.pieces())
    folder_columns = _folder_columns(files, columns, folders)
    batches = _batches(files, options, columns, conditions, skipped, folder_columns, on_batch)
    first = next(batches)
    assert isinstance(first, pa.Schema)
    return pa.RecordBatchReader.from_batches(first, batches)


def _folder_columns(files: Sequence[Location], columns: Sequence[str] | None, known: Sequence[str] | None) -> "pa.Schema":
    """Return the columns from folder names, with types that fit all values."""
    import pyarrow as pa

    from dsdb.sql.catalog.row_layouts import layout_column
    from dsdb.storage.encoding.row_arrow import arrow_type

    values: dict[str, list[bytes | None]] = {}
    for name, value in (pair for file in files for pair in file.folders):
        if (columns is None or name.lower() in columns) and (known is None or name in known):
            values.setdefault(name, []).append(None if value is None else value.encode())
    fields = []
    for name, texts in values.items():
        found = ColumnType()
        found.add(pa.array(texts, pa.binary()))
        kind = arrow_type(layout_column(0, found.type()))
        try:
            pa.array(texts, pa.binary()).cast(pa.string()).cast(kind)
        except pa.ArrowException:
            kind = pa.string()
        fields.append(pa.field(name, kind))
    return pa.schema(fields)


def _batches(
    files: Sequence[Location],
    options: FileOptions,
    columns: Sequence[str] | None,
    conditions: "Sequence[Condition]",
    skipped: int,
    folder_columns: "pa.Schema",
    on_batch: Callable[[], None],
) -> "Iterator[Any]":
    """Yield the schema, then the batches.  folder_columns: the columns from folder names."""
    import pyarrow as pa

    schema: pa.Schema | None = None
    for file in files:
        try:
            if options.format == "parquet":
                reader, before = _parquet(file, columns, conditions, skipped, schema)
                skipped -= before
            else:
                reader = _reader(file)
            wanted = _wanted(reader.schema, columns)
            own = [reader.schema.field(name) for name in wanted]
            found = pa.schema([*own, *(field for field in folder_columns if field.name not in wanted)])
            if schema is None:
                schema = found
                yield schema
            _check_same(file, found, schema)
            for batch in reader:
                on_batch()
                part = batch.select(wanted).slice(min(skipped, batch.num_rows))
                skipped -= batch.num_rows - part.num_rows
                part = _with_folders(part, file, found).select(schema.names)
                yield part if part.schema.equals(schema) else part.cast(schema)
        except (pa.ArrowException, OSError) as error:
            fault = known_fault(file.name, error) if isinstance(error, OSError) else None
            raise fault or DataError(f"{file.name} cannot be read as {options.format}: {error}", sqlstate="22000") from None


def _check_same(file: Location, found: "pa.Schema", first: "pa.Schema") -> None:
    """Raise DataError if a file has other columns than the first one."""
    import pyarrow as pa

    if set(found.names) != set(first.names):
        raise DataError(f"{file.name} has columns {', '.join(found.names)}, the file before it {', '.join(first.names)}", sqlstate="22000")
    for field in found:
        kind, wanted = field.type, first.field(field.name).type
        is_text = pa.types.is_string(kind) or pa.types.is_large_string(kind) or pa.types.is_string_view(kind)
        # A cast would read "01067" as 1067.
        if is_text and not (pa.types.is_string(wanted) or pa.types.is_large_string(wanted) or pa.types.is_string_view(wanted)):
            what = f'column "{field.name}" of {file.name} is {kind}, and {wanted} in the files before it'
            raise DataError(what, sqlstate="22000", hint="Read these files by themselves, or write them with one type.")


def _with_folders(batch: "pa.RecordBatch", file: Location, schema: "pa.Schema") -> "pa.RecordBatch":
    """Add the columns from the names of a file's folders."""
    import pyarrow as pa

    for name, value in file.folders:
        if name in schema.names and name not in batch.schema.names:
            kind = schema.field(name).type
            scalar = pa.scalar(value, pa.string())
            batch = batch.append_column(name, pa.repeat(scalar.cast(kind), batch.num_rows))
    return batch


def _wanted(schema: "pa.Schema", columns: Sequence[str] | None) -> list[str]:
    """Return the names of the wanted columns, at least one, because a column carries the row count."""
    wanted = schema.names if columns is None else [name for name in schema.names if name.lower() in columns]
    return wanted or schema.names[:1]


def _parquet(
    file: Location, columns: Sequence[str] | None, conditions: "Sequence[Condition]", skipped: int, cast_to: "pa.Schema | None"
) -> "tuple[pa.RecordBatchReader, int]":
    """Read the wanted columns of the row groups that may have matching rows, which the file's footer shows.

    cast_to: the schema of the files before it.  Conditions apply to its types, so a column of another type is not filtered.
    skipped: number of rows to leave out at the beginning.  Returns a reader, and how many of these are in row groups that are not read.
    """
    import pyarrow as pa
    import pyarrow.parquet as pq

    # Spark writes 96-bit timestamps.  Read them as microseconds, because many overflow as nanoseconds, the default.
    source = seekable(file)
    buffering = {"pre_buffer": file.is_object, "buffer_size": _BUFFER_BYTES}
    parquet = pq.ParquetFile(source, coerce_int96_timestamp_unit="us", **buffering)
    whole = parquet.schema_arrow
    wanted = _wanted(whole, columns)
    if conditions and cast_to is not None:
        types, sent_types = (dict(zip(each.names, each.types)) for each in (whole, cast_to))
        conditions = [each for each in conditions if types.get(each.column) == sent_types.get(each.column)]
    chosen = filter_of(conditions, pa.schema([whole.field(name) for name in wanted]) if columns is not None else whole)
    first = before = 0
    while first < parquet.num_row_groups and before + parquet.metadata.row_group(first).num_rows <= skipped:
        before += parquet.metadata.row_group(first).num_rows
        first += 1
    groups = list(range(first, parquet.num_row_groups))
    if chosen is not None:
        from pyarrow import dataset

        fragment = dataset.ParquetFileFormat().make_fragment(source)
        groups = [group.id for group in fragment.subset(chosen).row_groups if group.id >= first]
    names = None if wanted == whole.names else wanted
    rows_max = parquet_batch_rows(parquet, names)

    def read(opened: Any, only: list[str] | None) -> "Iterator[pa.RecordBatch]":
        # Arrow fetches an object in few requests, and keeps their bytes until the end of the call.
        for some in [[group] for group in groups] if file.is_object else [groups]:
            yield from opened.iter_batches(rows_max, row_groups=some, columns=only)

    batches = read(parquet, names)
    columns_96 = [found.path for found in map(parquet.schema.column, range(len(parquet.schema))) if found.physical_type == "INT96"]
    if stamps := [name for name in wanted if name in columns_96]:
        batches = _without_nanoseconds(batches, read(pq.ParquetFile(seekable(file), **buffering), stamps), stamps)
    schema = pa.schema([whole.field(name) for name in wanted]) if wanted != whole.names else whole
    rows = batches if chosen is None else (batch.filter(chosen) for batch in batches)
    return pa.RecordBatchReader.from_batches(schema, rows), before


def parquet_batch_rows(parquet: Any, columns: Sequence[str] | None = None) -> int:
    """Return the rows in a batch of all or some columns of a Parquet file, by the size of the rows in its widest row group."""
    prefixes = tuple([f"{name}." for name in columns or ()])
    leaves = [at for at in range(len(parquet.schema)) if prefixes and f"{parquet.schema.column(at).path}.".startswith(prefixes)]

    def size_of(group: Any) -> int:
        return int(sum([group.column(at).total_uncompressed_size for at in leaves]) or group.total_byte_size)

    groups = map(parquet.metadata.row_group, range(parquet.num_row_groups))
    return fitting_rows(1, max([size_of(each) / each.num_rows for each in groups if each.num_rows], default=0), 65_536)


def _without_nanoseconds(
    batches: "Iterator[pa.RecordBatch]", exact: "Iterator[pa.RecordBatch]", names: Sequence[str]
) -> "Iterator[pa.RecordBatch]":
    """Yield batches with timestamps in microseconds.  exact: the same batches with nanoseconds.  Raises DataError if they differ."""
    import numpy as np
    import pyarrow as pa

    for batch, other in zip(batches, exact, strict=True):
        for name in names:
            micros, nanos = (part.column(name).drop_null().cast(pa.int64()).to_numpy(zero_copy_only=False) for part in (batch, other))
            is_in_range = np.abs(micros) < _NANOSECONDS_MAX // 1000
            if (micros[is_in_range] * 1000 != nanos[is_in_range]).any():
                raise DataError(f'column "{name}" has nanoseconds, which a TIMESTAMP does not hold', sqlstate="22000", hint="Round it.")
        yield batch


def _reader(file: Location) -> "pa.RecordBatchReader":
    import pyarrow as pa

    if content_of(file).read(6) == b"ARROW1":
        whole = pa.ipc.open_file(seekable(file))
        return pa.RecordBatchReader.from_batches(whole.schema, (whole.get_batch(at) for at in range(whole.num_record_batches)))
    return pa.ipc.open_stream(content_of(file))
