"""Reads files of rows on the client as one Arrow table.  A node never opens them.

    csv, text, jsonl,  texts, with inferred types (`text_rows`)
    xlsx
    parquet, arrow     the schemas of all files ─▶ one schema ─▶ each file's rows, converted to it while they are sent

Invariants:
- Files are read in pieces from beginning to end, in the order of their names.
- The table has the columns of all files (`column_matching`), with types that hold the values of all (`type_merging`).
- A later file that cannot be opened is an error only when its rows are needed, so a LIMIT may end before it.

Not here: finding files (`locations`), compressions and archives (`containers`), options (`options`).
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, NamedTuple

import pyarrow as pa

from dsdb.errors import DatabaseError, DataError
from dsdb.files.column_matching import MissingColumns, matched, united
from dsdb.files.containers import check_content
from dsdb.files.locations import Location, known_fault
from dsdb.files.options import FORMATS, TEXT_FORMATS, FileOptions, format_of, options_of
from dsdb.files.predicate_pushdown import filter_of
from dsdb.files.type_inference import ColumnType
from dsdb.files.type_merging import NUMBERS, Family, NoCommonTypeError, common_type, converted, family_of, item_family_of
from dsdb.files.typed_files import TypedFile, open_typed

if TYPE_CHECKING:
    from dsdb.sql.parse.table_reads import Condition

__all__ = ["FORMATS", "FileOptions", "format_of", "options_of", "reader_of"]

PREVIEW_FILES = 256
"""A query for the first rows of more files takes its columns from those that have these rows, and from at least so many."""
_REQUESTS_MAX = 16
"""Schemas that are fetched concurrently from an object store."""
_MIXED_HINT = "Read these files by themselves, or write them with one type."
_EXPECTED_MIXES = (NUMBERS, {Family.DATE, Family.TIMESTAMP}, {Family.BINARY, Family.UUID})
"""A column whose files have other mixes of types gets a warning, because its values change their meaning."""


def reader_of(
    files: Sequence[Location],
    options: FileOptions,
    *,
    columns: Sequence[str] | None = None,
    conditions: "Sequence[Condition]" = (),
    skipped: int = 0,
    folders: Sequence[str] | None = None,
    on_batch: Callable[[], None] = lambda: None,
    warnings: list[str] | None = None,
    is_upsert: bool = False,
    rows_max: int | None = None,
) -> pa.RecordBatchReader:
    """Read any files of one format as one table.  Text files get inferred types.  Raises DatabaseError.

    columns: names of the wanted columns, in lower case.  conditions: Parquet rows that cannot match may be left out.
    skipped: number of rows to leave out at the beginning; only without conditions.
    folders: columns that may come from folder names, None for all.  on_batch: called for each schema and batch of Parquet or Arrow.
    warnings: receives those about the columns of Parquet or Arrow.  is_upsert: as in `MissingColumns`.
    rows_max: only so many rows will be read, so that the first of very many files may decide the columns.
    """
    if options.format in TEXT_FORMATS:
        from dsdb.files.text_rows import inferred_source

        source = inferred_source(files, options, columns)
        return pa.RecordBatchReader.from_batches(source.arrow_schema, source.pieces())
    warnings = [] if warnings is None else warnings
    table = _TypedTable(files, options, columns, folders, on_batch)
    schema = table.merged_schema(rows_max, warnings, MissingColumns(warnings, is_upsert=is_upsert))
    return pa.RecordBatchReader.from_batches(schema, table.batches(schema, conditions if options.format == "parquet" else (), skipped))


class _Described(NamedTuple):
    """A file's schema.  names: of all its columns.  rows_min: it has at least so many rows.

    fields: those that may be needed, by name, each with its type or with the reason why it cannot be read.
    """

    file: Location
    names: list[str]
    fields: "dict[str, pa.Field | DatabaseError]"
    rows_min: int

    def field(self, name: str) -> pa.Field:
        """Return a column.  Raises DatabaseError."""
        if isinstance(found := self.fields[name], DatabaseError):
            raise found
        return found


class _TypedTable:
    """Parquet or Arrow files as one table.  Arguments are as in `reader_of`.  All methods raise DatabaseError."""

    def __init__(
        self,
        files: Sequence[Location],
        options: FileOptions,
        columns: Sequence[str] | None,
        folders: Sequence[str] | None,
        on_batch: Callable[[], None],
    ) -> None:
        self._files = files
        self._format = options.format
        self._may_be_disjoint = options.unites_by_name
        self._columns = columns
        self._on_batch = on_batch
        self._folder_fields = _folder_fields(files, options, columns, folders)
        self._names: list[str] = []
        """Of the columns in all files, wanted or not."""
        with self._reading(files[0]):
            self._first = open_typed(files[0], options.format)
            """It stays open, because most tables have one file.  The others are opened twice, because there may be thousands."""
        integers = [field.name for field in self._first.schema if pa.types.is_integer(field.type)]
        self._counter = (integers or self._first.schema.names or [""])[0]
        """The column for a query that names none.  Integers are cheap, and SQL refuses none of them."""

    def _opened(self, file: Location) -> TypedFile:
        return self._first if file is self._files[0] else open_typed(file, self._format)

    @contextlib.contextmanager
    def _reading(self, file: Location) -> Iterator[None]:
        try:
            yield
        except (pa.ArrowException, OSError, ValueError) as error:
            if isinstance(error, OSError) and (fault := known_fault(file.name, error)) is not None:
                raise fault from None
            check_content(file, self._format)
            raise DataError(f"{file.name} cannot be read as {self._format}: {error}", sqlstate="22000") from None

    def merged_schema(self, rows_max: int | None, warnings: list[str], missing: MissingColumns) -> pa.Schema:
        """Read the schemas of the files, and return the wanted columns, at least one, because a column carries the row count."""
        described = self._described(rows_max, warnings)
        for each in described:
            self._names = united(self._names, each.file.name, each.names, may_be_disjoint=self._may_be_disjoint)
        self._names += [name for name in self._folder_fields if name not in self._names]
        wanted = [name for name in self._names if self._is_wanted(name)]
        if not wanted and not self._counter:
            return pa.schema([])
        found: dict[str, list[tuple[Location, pa.Field]]] = {name: [] for name in wanted or [self._counter]}
        for each in described:
            own, in_folders = matched(self._names, each.names), dict(each.file.folders)
            for name, fields in found.items():
                if name in own:
                    fields.append((each.file, each.field(own[name])))
                elif name in in_folders and name in self._folder_fields:
                    fields.append((each.file, self._folder_fields[name]))
                elif wanted:
                    missing.report(each.file.name, name)
        merged = [self._merged_field(name, fields, warnings) for name, fields in found.items()]
        return pa.schema([field if len(found[field.name]) == len(described) else field.with_nullable(True) for field in merged])

    def _is_wanted(self, name: str) -> bool:
        return self._columns is None or name.lower() in self._columns

    def _described(self, rows_max: int | None, warnings: list[str]) -> list[_Described]:
        """Read the schemas of the files that can be opened."""
        described, rows = list[_Described](), 0
        with contextlib.ExitStack() as stack:
            pool = ThreadPoolExecutor(_REQUESTS_MAX)
            stack.callback(pool.shutdown, cancel_futures=True)
            for count, each in enumerate((pool.map if self._files[0].is_object else map)(self._describe, self._files), start=1):
                if each is not None:
                    described.append(each)
                    rows += each.rows_min
                if count > 1:
                    self._on_batch()
                if rows_max is not None and rows >= rows_max and PREVIEW_FILES <= count < len(self._files):
                    warnings.append(f"{self._files[0].name}: the columns and their types are those of the first {count} files")
                    break
        return described

    def _describe(self, file: Location) -> _Described | None:
        try:
            with self._reading(file):
                opened = self._opened(file)
        except DataError:
            return None  # reading its rows reports it
        fields: dict[str, pa.Field | DatabaseError] = {}
        with self._reading(file):
            for name in opened.schema.names:
                if self._is_wanted(name) or name.lower() == self._counter.lower():
                    try:
                        fields[name] = opened.field(name)
                    except DatabaseError as error:
                        fields[name] = error
            return _Described(file, opened.schema.names, fields, opened.rows_min())

    def _merged_field(self, name: str, fields: "list[tuple[Location, pa.Field]]", warnings: list[str]) -> pa.Field:
        """Return a column with a type for the values of all files that have it."""
        nullable = any(field.nullable for _, field in fields)
        kinds = {field.type for _, field in fields}
        if len(set(map(family_of, kinds)) - {Family.NULL}) > 1:
            # Writers guess the type of a column without values: pandas takes double, and DuckDB int32.
            fields = [(file, field) for file, field in fields if self._has_values(file, field.name)] or fields[:1]
        elif len(set(map(item_family_of, kinds)) - {Family.NULL}) > 1:
            # They also guess the items of lists.  The first file always counts, because programs of 0.6 get its type.
            fields = [fields[0], *[(file, field) for file, field in fields[1:] if self._has_values(file, field.name)]]
        merged, is_mixed = fields[0][1].with_name(name).with_nullable(nullable), False
        for file, field in fields[1:]:
            if field.type == merged.type and field.metadata == merged.metadata:
                continue
            what = f'column "{name}" of {file.name} is {field.type}, and {merged.type} in the files before it'
            try:
                kind = common_type(merged.type, field.type)
            except NoCommonTypeError:
                raise DataError(what, sqlstate="22000", hint=_MIXED_HINT) from None
            families = {family_of(merged.type), family_of(field.type)} - {Family.NULL}
            if not is_mixed and len(families) > 1 and not any(families <= mix for mix in _EXPECTED_MIXES):
                is_mixed = True
                warnings.append(f"{what}, so all are read as {kind}")
            merged = pa.field(name, kind, nullable, merged.metadata if field.metadata == merged.metadata else None)
        return merged

    def _has_values(self, file: Location, name: str) -> bool:
        with self._reading(file):
            opened = self._opened(file)
            return name not in opened.schema.names or opened.has_values(name)

    def batches(self, schema: pa.Schema, conditions: "Sequence[Condition]", skipped: int) -> Iterator[pa.RecordBatch]:
        """Yield the rows.  schema: from `merged_schema`."""
        chosen, wanted = filter_of(conditions, schema), set(schema.names)
        for file in self._files:
            with self._reading(file):
                opened = self._opened(file)
                own = {name: there for name, there in matched(self._names, opened.schema.names).items() if name in wanted}
                # A file's statistics apply to its own types.
                alike = {name for name, there in own.items() if there == name and opened.field(name).type == schema.field(name).type}
                before, batches = opened.batches(list(own.values()), [each for each in conditions if each.column in alike], skipped)
                skipped -= before
                for batch in batches:
                    self._on_batch()
                    part = batch.slice(min(skipped, batch.num_rows))
                    skipped -= batch.num_rows - part.num_rows
                    arrays = [self._column(file, part, own.get(field.name), field) for field in schema]
                    yield _filtered(pa.RecordBatch.from_arrays(arrays, schema=schema), chosen)

    def _column(self, file: Location, batch: pa.RecordBatch, own_name: str | None, field: pa.Field) -> pa.Array:
        """Return a column of the table for a batch of a file.  own_name: None if the file lacks it."""
        if own_name is not None:
            values = batch.column(own_name)
        elif field.name in self._folder_fields:
            text = pa.scalar(dict(file.folders).get(field.name), pa.string())
            values = pa.repeat(text.cast(self._folder_fields[field.name].type), batch.num_rows)
        else:
            values = pa.nulls(batch.num_rows)
        try:
            return converted(values, field.type)
        except (pa.ArrowException, ValueError) as error:
            what = f'column "{field.name}" of {file.name} has a value that {field.type}, its type for all files, does not hold: {error}'
            raise DataError(what, sqlstate="22000", hint=_MIXED_HINT) from None


def _filtered(batch: pa.RecordBatch, chosen: Any) -> pa.RecordBatch:
    """Apply a filter if Arrow can, which it cannot with some types.  The node applies all conditions anyway."""
    if chosen is not None:
        with contextlib.suppress(pa.ArrowException):
            return batch.filter(chosen)
    return batch


def _folder_fields(
    files: Sequence[Location], options: FileOptions, columns: Sequence[str] | None, known: Sequence[str] | None
) -> "dict[str, pa.Field]":
    """Return the columns from folder names, with types that fit all values."""
    from dsdb.sql.catalog.row_layouts import layout_column
    from dsdb.storage.encoding.row_arrow import arrow_type

    values: dict[str, list[bytes | None]] = {}
    for name, value in (pair for file in files for pair in file.folders):
        if (columns is None or name.lower() in columns) and (known is None or name in known):
            values.setdefault(name, []).append(None if value is None else value.encode())
    fields = {}
    for name, texts in values.items():
        found = ColumnType()
        found.add(pa.array(texts, pa.binary()))
        kind = arrow_type(layout_column(0, options.types.get(name.lower()) or found.type()))
        try:
            pa.array(texts, pa.binary()).cast(pa.string()).cast(kind)
        except pa.ArrowException as error:
            if name.lower() in options.types:
                raise DataError(f'the folders "{name}=…" do not fit their type: {error}', sqlstate="22P02") from None
            kind = pa.string()
        fields[name] = pa.field(name, kind)
    return fields
