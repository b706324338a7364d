"""COPY and IMPORT.  The client reads and writes the files; a node never does.

    COPY t [(a, b)] FROM 'rows.csv' (FORMAT csv, HEADER)     read the file ─▶ COPY t (a, b) FROM STDIN, followed by the rows
    COPY t FROM STDIN                                        the same, with the file object of `cursor.copy`
    IMPORT INTO t FROM 'rows.csv' (HEADER)                   COPY t FROM 'rows.csv' (RESUMABLE, HEADER)
    COPY t TO 'rows.parquet', COPY (SELECT …) TO STDOUT      SELECT ─▶ write the rows as they arrive

Invariants:
- COPY FROM inserts all rows or none.  The error for a bad row names its file, line and column.
- COPY TO leaves a file only if it received as many rows as the node has sent.
"""

import contextlib
import re
import tempfile
from collections.abc import Callable, Iterator, Sequence
from typing import IO, TYPE_CHECKING, Any, Protocol

import msgspec

from dsdb.driver.giving import Given, Source
from dsdb.driver.ingest import copy_text, explaining_old_nodes, quoted
from dsdb.driver.results import Answer, Inline, Streamed, inline_batch
from dsdb.driver.statement_text import may_take_parameters, skip_comments
from dsdb.driver.tables import TableSource, check_zone, time_zones
from dsdb.errors import DataError, IntegrityError, NotSupportedError, OperationalError, ProgrammingError, translating_sql_errors
from dsdb.files.options import TEXT_FORMATS, FileOptions, is_true, options_of, reading_options
from dsdb.files.text_pieces import BLOCK_BYTES
from dsdb.large_imports import deferrable_imports
from dsdb.protocol.messages import Column
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.text.plurals import counted
from dsdb.sql.text.scanner import masked
from dsdb.sql.types.sql_type import TEXT
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.errors import full_disk_reason

with deferrable_imports():
    from dsdb.driver.resumable_import import ResumableImport, committing
    from dsdb.files.client_columns import for_clients, given_type, spooled_for_scales
    from dsdb.files.column_matching import united
    from dsdb.files.containers import content_of, files_in, format_in, unpacked
    from dsdb.files.locations import Location, located, unreachable
    from dsdb.files.pipes import sink_of, spool, stdin_options
    from dsdb.files.text_files import TextFile
    from dsdb.files.text_rows import Rejects, TextSource, check_names, keys_in, known_names
    from dsdb.files.text_values import WantedColumn
    from dsdb.files.writing import ParquetFileWriter, Sink, created, writer_of

if TYPE_CHECKING:
    import pyarrow as pa

    from dsdb.sql.parse.transfer.copy_command import DriverCopy

_COPY_WORD = re.compile(r"copy\b", re.IGNORECASE)
_IMPORT_OF_FILES = re.compile(r"import\s+into\b[^;']*?[\s\")]from\b", re.IGNORECASE)
"""Matches a masked text.  A node runs the other forms of IMPORT."""
_SYNTAX = "COPY t [(a, b)] FROM 'file' (FORMAT csv, HEADER), COPY t TO 'file', COPY (SELECT …) TO STDOUT (FORMAT csv)"
_CSV_ALONE = frozenset({"quote", "escape", "delimiter"})
_ROW = re.compile(r"\bRow (\d+) of what was given")


class Connection(Protocol):
    """The methods of a connection that COPY uses."""

    @property
    def autocommit(self) -> bool:
        """Whether each statement commits on its own."""

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""

    def run_statement(self, sql: str, parameters: Sequence[Any], given: Sequence[Given] = ()) -> Answer:
        """Run a statement."""

    def transaction(self) -> contextlib.AbstractContextManager[object]:
        """Return a context manager for a transaction, or for a savepoint in the open one."""

    def pause(self, seconds: float) -> None:
        """Wait before another attempt."""


def is_copy(sql: str) -> bool:
    """Return whether a statement is a COPY, or an IMPORT of files."""
    text = skip_comments(sql)
    return _COPY_WORD.match(text) is not None or (text[:6].lower() == "import" and _IMPORT_OF_FILES.match(masked(text)) is not None)


def read_copy(sql: str) -> "DriverCopy":
    """Parse a COPY.  Raises DatabaseError."""
    from dsdb.sql.parse.transfer.copy_command import parse_driver_copy

    with translating_sql_errors():
        try:
            return parse_driver_copy(sql)
        except SqlSyntaxError as error:
            error.message, error.hint = f"this COPY cannot be read: {error.message}", error.hint or _SYNTAX
            raise


def run_copy(
    connection: Connection,
    sql: str,
    pipe: IO[bytes] | IO[str] | None,
    progress: Callable[[int], None] | None = None,
    *,
    parameters: Sequence[Any] = (),
) -> int:
    """Run a COPY, and return the number of rows.  Raises DatabaseError.

    pipe: the file object for STDIN or STDOUT.  parameters: those of the query in COPY (…) TO.
    """
    copy = read_copy(sql)
    parameters = _query_parameters(copy, parameters)
    given = dict(copy.options)
    is_true("FREEZE", given.pop("freeze", "false"))
    reject_file, rejects_max = given.pop("reject", None), given.pop("reject_max", "1000")
    is_resumable = is_true("RESUMABLE", given.pop("resumable", "false"))
    is_upsert = copy.is_from and is_true("UPSERT", given.pop("upsert", "false"))
    _check_supported(copy, is_resumable=is_resumable, is_upsert=is_upsert)
    if copy.file is None and pipe is None:
        raise ProgrammingError(f"COPY … {'STDIN' if copy.is_from else 'STDOUT'} needs a file object", hint="cursor.copy(sql, file)")
    if copy.format is not None:
        return _copy_as_postgres(connection, copy, parameters, pipe, progress)
    plain = {"header": "false", **given}
    if not copy.is_from:
        return _copy_to(connection, copy, parameters, plain, pipe, progress)
    rejection = RejectOptions(file=reject_file, rows_max=int(rejects_max))
    how: dict[str, Any] = {"is_resumable": is_resumable, "is_upsert": is_upsert, "where": copy.where}
    if copy.file is not None:
        files = files_in(copy.file)
        options = reading_options(files[0], plain)
        return copy_in(connection, copy.table, copy.columns, files, options, rejection, progress, **how)[0]
    assert pipe is not None
    source = getattr(pipe, "name", None)
    if isinstance(source, str):
        rejection.check_apart_from([located(source)])
    with _spooled(pipe) as (file, is_text):
        if is_text:
            # Python has decoded the text already.
            plain.pop("encoding", None)
        files = unpacked([file])
        if "format" not in given and format_in(files[0]) is None:
            found = {"format": "csv"} if given.keys() & _CSV_ALONE else _detected_options(connection, sql, copy, files[0])
            plain = {**found, **plain}
        return copy_in(connection, copy.table, copy.columns, files, reading_options(files[0], plain), rejection, progress, **how)[0]


def _query_parameters(copy: "DriverCopy", parameters: Sequence[Any]) -> Sequence[Any]:
    """Return the parameters for the query of a COPY.  One without placeholders ignores them, as in released versions."""
    if parameters and may_take_parameters(copy.where):
        hint = "Write the value as a literal, such as {value:l} in a template string."
        raise ProgrammingError("the WHERE of COPY … FROM takes no parameters", sqlstate="42P02", hint=hint)
    return parameters if may_take_parameters(copy.query) else ()


def _check_supported(copy: "DriverCopy", *, is_resumable: bool, is_upsert: bool) -> None:
    """Refuse the formats, and the combinations of options, that the driver lacks.  Raises NotSupportedError, ProgrammingError."""
    named_format = "binary" if copy.format is not None and copy.format.is_binary else copy.options.get("format")
    if named_format == "binary" or (named_format == "text" and not copy.is_from):
        raise NotSupportedError(f"COPY does not know PostgreSQL's format {named_format} here", sqlstate="0A000", hint="Use csv.")
    if is_resumable and (copy.file is None or not copy.is_from):
        raise ProgrammingError(f"COPY … {'FROM STDIN' if copy.is_from else 'TO'} is not resumable: only files can be read again")
    if copy.where and (is_resumable or is_upsert):
        raise NotSupportedError("COPY … WHERE cannot be resumable, or an upsert", sqlstate="0A000")


def _copy_to(
    connection: Connection,
    copy: "DriverCopy",
    parameters: Sequence[Any],
    given: dict[str, str],
    pipe: IO[bytes] | IO[str] | None,
    progress: Callable[[int], None] | None,
) -> int:
    """Run a COPY … TO a file or STDOUT.  given: the options of the file."""
    options = options_of("STDOUT", {"format": "csv", **given}) if copy.file is None else options_of(copy.file, given)
    for_reading = sorted(given.keys() & {"encoding", "escape", "decimal", "date_format", "skip", "ignore_extra"})
    if for_reading:
        raise ProgrammingError(f"{for_reading[0].upper()} is an option of COPY … FROM", sqlstate="42601")
    select = _selection(connection, copy)
    if copy.file is None:
        return copy_out(connection, select, None, sink_of(pipe, options.format), options, progress, parameters=parameters)
    return copy_out(connection, select, located(copy.file), None, options, progress, parameters=parameters)


def _selection(connection: Connection, copy: "DriverCopy") -> str:
    """Return the query of a COPY … TO."""
    if copy.query:
        return copy.query
    only = "ONLY " if _has_children(connection, copy.table) else ""
    return f"SELECT {', '.join(map(quoted, copy.columns or _without_generated(connection, copy.table))) or '*'} FROM {only}{copy.table}"


def _has_children(connection: Connection, table: str) -> bool:
    """Tell whether tables inherit from a table.  COPY leaves out their rows, but not those of partitions."""
    query = "SELECT 1 FROM pg_catalog.pg_class WHERE oid = pg_catalog.to_regclass($1) AND relkind = 'r' AND relhassubclass"
    found = connection.run_statement(query, (table,)).next_result()
    assert isinstance(found, Inline | Streamed), "a query has a result"
    return sum(map(len, _batches(found))) > 0


def _without_generated(connection: Connection, table: str) -> tuple[str, ...]:
    """Return the columns of a table that COPY takes by default, if that is not all: it leaves out generated ones."""
    found = connection.run_statement(
        "SELECT attname, attgenerated <> '' AS is_generated FROM pg_catalog.pg_attribute "
        "WHERE attrelid = pg_catalog.to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
        (table,),
    ).next_result()
    assert isinstance(found, Inline | Streamed), "a query has a result"
    rows = [row for batch in _batches(found) for row in batch.to_pylist()]
    return tuple([row["attname"] for row in rows if not row["is_generated"]]) if any(row["is_generated"] for row in rows) else ()


def _copy_as_postgres(
    connection: Connection,
    copy: "DriverCopy",
    parameters: Sequence[Any],
    pipe: IO[bytes] | IO[str] | None,
    progress: Callable[[int], None] | None,
) -> int:
    from dsdb.files.postgres_copy import PostgresRows, write_rows

    form = copy.format
    assert form is not None, "the caller has checked it"
    with contextlib.ExitStack() as stack:
        if not copy.is_from:
            result = connection.run_statement(_selection(connection, copy), parameters).next_result()
            if result is None or not result.shape.columns:
                raise ProgrammingError("COPY … TO takes a query that gives rows", sqlstate="42601")
            out = sink_of(pipe, "csv") if copy.file is None else stack.enter_context(created(located(copy.file)))
            return write_rows(out, form, result.shape.columns, _batches(result))
        if copy.file is not None:
            files = files_in(copy.file)
        else:
            assert pipe is not None, "the caller has checked it"
            file, is_text = stack.enter_context(_spooled(pipe))
            files, form = [file], msgspec.structs.replace(form, encoding="utf-8") if is_text else form
        names = copy.columns or _without_generated(connection, copy.table) or [each.name for each in _columns_of(connection, copy.table)]
        return _copied(connection, f"{copy_text(copy.table, names)}{form.values}{copy.where}", PostgresRows(files, form, names), progress)


def _detected_options(connection: Connection, sql: str, copy: "DriverCopy", file: Location) -> dict[str, str]:
    """Detect the format of STDIN by its first rows.  Raises ProgrammingError."""
    known = _columns_of(connection, copy.table)
    types = {column.name: column.type for column in known}
    try:
        sample = content_of(file).read(BLOCK_BYTES)
    except OSError as error:
        raise unreachable(file.name, error) from None
    names = copy.columns or _without_generated(connection, copy.table) or types
    has_header = is_true("HEADER", copy.options.get("header", "false"))
    return stdin_options(sql, sample, [types.get(name, TEXT) for name in names], has_header=has_header)


@contextlib.contextmanager
def _spooled(pipe: IO[bytes] | IO[str]) -> Iterator[tuple[Location, bool]]:
    """Copy STDIN to a temporary file, so that errors can name lines.  Yields the file, and whether STDIN was a text file."""
    with contextlib.ExitStack() as stack:
        try:
            with contextlib.ExitStack() as unfinished:  # closing tries to write again
                file = unfinished.enter_context(tempfile.NamedTemporaryFile(prefix="dsdb-copy-"))
                is_text = spool(pipe, file)
                file.flush()
                stack.push(unfinished.pop_all())
        except OSError as error:
            if full_disk_reason(error) is None:
                raise  # of the caller's file object
            raise unreachable(f"a copy of STDIN in {tempfile.gettempdir()}", error) from None
        where = located(file.name)
        yield Location(where.system, where.path, "STDIN"), is_text


class RejectOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The reject file for bad rows of text files, and its limit.  file: None if a bad row is an error."""

    file: str | None = None
    rows_max: int = 1_000

    def check_apart_from(self, inputs: Sequence[Location]) -> None:
        """Refuse a reject file that would replace an input.  Raises ProgrammingError."""
        place = None if self.file is None else located(self.file)
        for file in inputs:
            if place is not None and place.is_same_file(file):
                message = f"the reject file {place.name} would overwrite the input {file.name}"
                raise ProgrammingError(message, sqlstate="22023", hint="Name a reject file that is not among the files to load.")


def copy_in(
    connection: Connection,
    table: str,
    columns: Sequence[str],
    files: Sequence[Location],
    options: FileOptions,
    rejection: RejectOptions = RejectOptions(),  # noqa: B008, RUF100 (frozen)
    progress: Callable[[int], None] | None = None,
    *,
    is_resumable: bool = False,
    is_upsert: bool = False,
    where: str = "",
) -> tuple[int, int]:
    """Insert the rows of files into a table, all or none.  Returns the number of inserted and of rejected rows.

    table: as written in SQL.  is_resumable: insert in parts, and continue after an interruption (`resumable_import`).
    is_upsert: update the rows whose primary keys exist.  where: as in `DriverCopy`.
    """
    if is_resumable and is_upsert:
        raise NotSupportedError("an upsert is not resumable", sqlstate="0A000", hint="Repeat it instead: that leaves the same rows.")
    is_text = options.format in TEXT_FORMATS
    if rejection.file is not None and not is_text:
        raise ProgrammingError("only rows of text files can be rejected", hint="A Parquet file is right or wrong.")
    rejection.check_apart_from(files)
    resumable = ResumableImport(connection, table, files, options, columns) if is_resumable else None
    if resumable is not None and resumable.is_done:
        return resumable.end(), 0
    with committing(connection) if is_resumable else contextlib.nullcontext():
        known = _columns_of(connection, table)
        if not columns and options.format in ("csv", "text", "xlsx") and not options.header:
            columns = _without_generated(connection, table)
    rejects = None if rejection.file is None else Rejects(located(rejection.file), rows_max=rejection.rows_max)
    # Text files cannot skip rows without reading them.
    skipped = 0 if resumable is None or is_text else resumable.rows
    try:
        source: TextSource | TypedSource
        if is_text:
            source = _text_source(files, options, columns, known, table, rejects, is_upsert=is_upsert)
        else:
            source = TypedSource(files, options, columns, known, table, skipped=skipped, is_upsert=is_upsert)
        text = copy_text(table, [name for name, _ in source.columns], is_upsert=is_upsert) + where
        try:
            with explaining_old_nodes(is_upsert=is_upsert):
                rows = _copied(connection, text, source, progress) if resumable is None else resumable.run(source, text, skipped, progress)
        except (DataError, IntegrityError) as error:
            _add_place(error, source)
            raise
        return rows, 0 if rejects is None else rejects.count
    finally:
        if rejects is not None:
            rejects.close()


def _copied(connection: Connection, text: str, source: Source, progress: Callable[[int], None] | None) -> int:
    result = connection.run_statement(text, (), (Given(source, progress=progress),)).next_result()
    assert result is not None, "a statement has a result"
    return result.row_count or 0


def _add_place(error: DataError | IntegrityError, source: "TextSource | TypedSource") -> None:
    """Add file and line of the refused row to a node's error."""
    match = _ROW.search(error.detail or "")
    if match is None or not isinstance(source, TextSource):
        return
    place = source.place_of(int(match[1]))
    if place is not None:
        error.message = f"{place.file}, line {place.line}: {error.message}"


def _columns_of(connection: Connection, table: str) -> list[WantedColumn]:
    described = connection.run_statement(f"SELECT * FROM {table} LIMIT 0", ()).next_result()
    assert described is not None, "a query has a result"
    listed = connection.run_statement(f"SHOW COLUMNS FROM {table}", ()).next_result()
    assert isinstance(listed, Inline | Streamed)
    rows = listed.rows if isinstance(listed, Inline) else [row for batch in _batches(listed) for row in batch.to_pylist()]
    nullable = {(row["column_name"], row["is_nullable"]) if isinstance(row, dict) else (row[0], row[2]) for row in rows}
    columns = [WantedColumn(column.name, column.type, (column.name, True) in nullable) for column in described.shape.columns]
    zoned = {column.name for column in columns if column.type.definition.reader_in(column.type, Formats("GMT+1"))}
    zone = _session_zone(connection) if zoned else "UTC"
    return [column._replace(zone=zone) if column.name in zoned else column for column in columns]


def _session_zone(connection: Connection) -> str:
    shown = connection.run_statement("SHOW timezone", ()).next_result()
    assert isinstance(shown, Inline | Streamed), "SHOW has a result"
    [zone] = [value for batch in _batches(shown) for value in batch.column(0).to_pylist()]
    return str(zone)


def _text_source(
    files: Sequence[Location],
    options: FileOptions,
    columns: Sequence[str],
    known: Sequence[WantedColumn],
    table: str,
    rejects: Rejects | None,
    *,
    is_upsert: bool,
) -> TextSource:
    """Return a source with the rows of text files, for the table's columns that the files have.  Raises ProgrammingError, DataError."""
    keys: dict[str, tuple[str, ...]] = {}
    names: Sequence[str] = columns
    if options.format == "jsonl":
        # A row with other keys is a bad row.
        keys = {file.name: keys_in(file, options) for file in files}
        matches = (check_names(known_names(own, known), known, name, table) for name, own in keys.items())
        found: Sequence[str] = columns or list(dict.fromkeys(column.name for each in matches for column in each))
    elif columns:
        found = columns
    elif options.header:
        found = _names_in_headers(files, options, known, table)
    else:
        found = names = [column.name for column in known]
    wanted = check_names(found or [column.name for column in known], known, files[0].name, table)
    if not columns and options.header:
        folder_columns = {name.lower() for file in files for name, _ in file.folders}
        wanted += [column for column in known if column.name.lower() in folder_columns and column not in wanted]
    return TextSource(files, options, wanted, rejects, names=names, keys=keys, is_upsert=is_upsert)


def _names_in_headers(files: Sequence[Location], options: FileOptions, known: Sequence[WantedColumn], table: str) -> list[str]:
    """Return the columns of text files that go into a table.  Raises ProgrammingError, DataError."""
    found: list[str] = []
    for file in files:
        opened = TextFile(file, options, known=[column.name for column in known])
        names = (options.ignores_extra and known_names(opened.names, known)) or opened.names
        if not found:
            check_names(names, known, f"{file.name}, line {opened.header_line},", table)
        # Any other column of a later file is reported when its rows are read.
        found = united(found, file.name, known_names(names, known))
        if len(found) == len(known):
            break
    return found


class TypedSource(TableSource):
    """Rows of Parquet and Arrow files.  Text values are parsed as the type of the table's column."""

    def __init__(
        self,
        files: Sequence[Location],
        options: FileOptions,
        columns: Sequence[str],
        known: Sequence[WantedColumn],
        table: str,
        *,
        skipped: int = 0,
        is_upsert: bool = False,
    ) -> None:
        """Open the files.  skipped: number of rows to leave out at the beginning."""
        from dsdb.files.row_files import reader_of

        folders = () if columns else [column.name for column in known]
        only = [name.lower() for name in folders] if options.ignores_extra and not columns else None
        warnings: list[str] = []
        reader = reader_of(files, options, columns=only, skipped=skipped, folders=folders, warnings=warnings, is_upsert=is_upsert)
        super().__init__(reader, what=files[0].name if len(files) == 1 else "the files")
        self.warnings += warnings
        names = [name for name, _ in self.columns]
        wanted = check_names(columns or names, known, self.what, table)
        if len(wanted) != len(names):
            raise ProgrammingError(f"{self.what} has {counted(len(names), 'column')}, and COPY names {len(wanted)}", sqlstate="42601")
        zones = time_zones(self.arrow_schema)
        for name, column in zip(names, wanted):
            check_zone(column.name, zones.get(name), str(column.type))
        self.send_as(tuple((column.name, given_type(found, column.type)) for column, (_, found) in zip(wanted, self.columns)))


def copy_out(
    connection: Connection,
    select: str,
    file: Location | None,
    pipe: Sink | None,
    options: FileOptions,
    progress: Callable[[int], None] | None = None,
    *,
    is_dump: bool = False,
    parameters: Sequence[Any] = (),
) -> int:
    """Write the result of a query to a file or a file object.  Returns the number of rows.

    is_dump: refuse arrays that are not flat, and keep the scale of each plain DECIMAL.
    """
    if file is None and options.format == "parquet":
        raise NotSupportedError("Parquet cannot be written to STDOUT", sqlstate="0A000", hint="Use a file, or Arrow.")
    result = connection.run_statement(select, parameters).next_result()
    if result is None or not result.shape.columns:
        raise ProgrammingError("COPY … TO takes a query that gives rows", sqlstate="42601")
    with contextlib.ExitStack() as stack:
        out = stack.enter_context(created(file)) if file is not None else pipe
        assert out is not None
        schema = result.schema if isinstance(result, Streamed) else inline_batch(result).schema
        batches = _batches(result)
        if options.format in ("parquet", "arrow"):
            columns = [Column(each.name, each.type) if is_dump else each for each in result.shape.columns]
            source = stack.enter_context(spooled_for_scales(columns, schema, batches))
            schema, batches = for_clients(columns, schema, source, has_nested_lists=not is_dump)
        writer = writer_of(out, options, result.shape.columns, schema)
        if isinstance(writer, ParquetFileWriter):
            stack.callback(writer.close)
        rows = 0
        for batch in batches:
            writer.write(batch)
            rows += batch.num_rows
            if progress is not None:
                progress(rows)
        writer.finish()
        if result.row_count is not None and rows != result.row_count:
            raise OperationalError(f"{counted(rows, 'row')} came, but the node sent {result.row_count}", sqlstate="58030")
    return rows


def _batches(result: Inline | Streamed) -> "Iterator[pa.RecordBatch]":
    if isinstance(result, Inline):
        yield inline_batch(result)
        return
    while (batch := result.next_batch()) is not None:
        yield batch
