"""`dsdb import`, `dsdb export`, `dsdb dump`: move rows between a cluster and files, local or at any URL that pyarrow supports.

import TABLE FILE…     all rows of the files, or none
import --dump DIR      a dump, into a database that has none of its tables
export TABLE FILE      a table, or the result of --query
dump DIR               the schema and all tables, as of one moment
"""

import contextlib
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.password_prompt import connect
from dsdb.cli.url_options import DEFAULT_URL

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection
    from dsdb.driver.copying import RejectOptions

_url_option = click.option("--url", default=DEFAULT_URL, show_default=True, help="URL of a cluster, or directory of an embedded node.")
_FORMATS = ("csv", "parquet", "arrow", "jsonl")
_FORMAT_HELP = "Default: by the file's name."
_format_option = click.option("--format", "file_format", type=click.Choice((*_FORMATS, "xlsx")), help=_FORMAT_HELP)
_csv_options = (
    click.option("--no-header", is_flag=True, help="csv: there is no header; the first line is a row."),
    click.option("--delimiter", help="csv: separates fields. Default: detected to read; to write, a comma, or a tab for .tsv."),
    click.option("--null", "null", default="", help="csv: the unquoted text for NULL. Default: an empty field."),
)
_READING = {
    "quote": "csv: encloses fields; '' if quotes are part of the text.",
    "escape": "csv: stands before a quote in a quoted field, if quotes are not doubled: a backslash for MySQL's files.",
    "encoding": "Encoding of text files, such as windows-1252. Default: by the byte-order mark, else UTF-8.",
    "decimal": "Decimal sign: '.' reads 1,234.5, and ',' reads 1.234,5.",
    "date_format": "Order in dates such as 5/12/2023: DD/MM/YYYY or MM/DD/YYYY.",
    "skip": "Number of lines above the header.",
    "sheet": "xlsx: the title of the sheet, if several have values.",
}
"""Options for reading only, by their names in COPY."""

_NAME = re.compile(r'"(?P<quoted>(?:[^"]|"")*)"|(?P<plain>[^".]+)')
"""A part of a table's name.  Upper case stays also without quotes."""


def _name_parts(table: str) -> list[str]:
    """Return the parts of `[database.][schema.]table`."""
    return [found["plain"] or found["quoted"].replace('""', '"') for found in _NAME.finditer(table)]


def _sql_name(table: str) -> str:
    from dsdb.driver.ingest import quoted

    return ".".join(map(quoted, _name_parts(table)))


@contextlib.contextmanager
def _connected(url: str) -> "Iterator[Connection]":
    """Open a session.  On an error, print it and exit: with 1 if the statement failed, 2 if the cluster cannot be reached."""
    import dsdb
    from dsdb.cli.operator_session import EXIT_INTERRUPTED, EXIT_NO_ANSWER, EXIT_REFUSED
    from dsdb.cli.shell.statement_text import describe_error

    try:
        with connect(url) as connection:
            yield connection
            for notice in connection.notices:
                click.echo(f"{notice.severity}: {notice}", err=True)
    except KeyboardInterrupt:
        click.echo("\nInterrupted. Nothing was written.", err=True)
        raise SystemExit(EXIT_INTERRUPTED) from None
    except dsdb.Error as error:
        click.echo(describe_error(error, ""), err=True)
        raise SystemExit(EXIT_NO_ANSWER if error.sqlstate is not None and error.sqlstate.startswith("08") else EXIT_REFUSED) from None


def _warn(text: str) -> None:
    click.echo(f"WARNING: {text}", err=True)


def _given(file_format: str | None, no_header: bool, delimiter: str | None, null: str) -> dict[str, str]:
    given = {"header": "false" if no_header else "true"}
    if null:
        given["null"] = null
    if file_format is not None:
        given["format"] = file_format
    if delimiter is not None:
        given["delimiter"] = delimiter
    return given


def _with_reading_options(command: click.decorators.FC) -> click.decorators.FC:
    for name, text in reversed(_READING.items()):
        command = click.option(f"--{name.replace('_', '-')}", name, help=text)(command)
    return command


def _with_csv_options(command: click.decorators.FC) -> click.decorators.FC:
    for option in reversed(_csv_options):
        command = option(command)
    return command


@click.command("import")
@click.argument("table", required=False)
@click.argument("files", nargs=-1)
@click.option(
    "--format", "file_format", type=click.Choice((*_FORMATS, "xlsx", "text")), help="Default: by content or name. text: PostgreSQL's."
)
@_with_csv_options
@_with_reading_options
@click.option("--columns", help="Columns of the table in the order of the files: a,b,c. Default: those that the files name, else all.")
@click.option("--ignore-extra", flag_value="true", default=None, help="Leave out columns and JSON keys that the table lacks.")
@click.option("--create", is_flag=True, help="Create the table. Column types come from the files, or are inferred.")
@click.option("--primary-key", help="With --create: the columns of the primary key, a,b.")
@click.option("--reject-file", help="Write bad rows of csv and jsonl here (file, line, column, reason, text), and import the others.")
@click.option("--reject-max", default=1_000, show_default=True, help="Import nothing if there are more bad rows.")
@click.option("--resumable", is_flag=True, help="Import in parts. After an interruption the same command continues.")
@click.option("--upsert", is_flag=True, help="Update the rows whose primary keys exist, with the columns that the files have.")
@click.option("--dump", "directory", help="Load a dump of `dsdb dump`, instead of files.")
@click.option("--no-privileges", is_flag=True, help="With --dump: leave out owners, privileges and policies.")
@_url_option
@certs_dir_option
def import_command(
    table: str | None,
    files: tuple[str, ...],
    file_format: str | None,
    no_header: bool,
    delimiter: str | None,
    null: str,
    columns: str | None,
    create: bool,
    primary_key: str | None,
    reject_file: str | None,
    reject_max: int,
    resumable: bool,
    upsert: bool,
    directory: str | None,
    no_privileges: bool,
    url: str,
    **reading: str | None,
) -> None:
    """Put rows of files into TABLE, or SCHEMA.TABLE: all of them, or none.

    FILES are paths, directories, patterns ('part-*.parquet') or URLs (s3://, gs://, hdfs://): csv, Parquet, Arrow, JSON lines, xlsx.
    They may be compressed or in zip archives.
    """
    if (directory is None) == (table is None) or (table is not None and not files):
        raise click.UsageError("give a TABLE and FILES, or --dump DIRECTORY")
    if primary_key is not None and not create:
        raise click.UsageError("--primary-key is for --create: a table that is there has its primary key")
    if create and (columns or reject_file):
        raise click.UsageError("--create takes all columns and rows as the files have them: no --columns, no --reject-file")
    if resumable and (create or directory is not None):
        raise click.UsageError("--resumable is for a table that is there: not with --create, nor --dump")
    if upsert and (create or resumable or directory is not None):
        raise click.UsageError("--upsert cannot be combined with --create, --resumable or --dump")
    with _connected(url) as connection:
        if directory is not None:
            from dsdb.cli.dump import load

            for name, rows in load(connection, directory, with_rights=not no_privileges, warn=_warn):
                click.echo(f"{name}: {rows} rows")
            return
        assert table is not None
        given = _given(file_format, no_header, delimiter, null)
        given |= {name: value for name, value in reading.items() if value is not None}
        if create:
            _create(connection, table, files, given, primary_key)
        else:
            from dsdb.driver.copying import RejectOptions

            _append(connection, table, files, given, columns, RejectOptions(file=reject_file, rows_max=reject_max), resumable, upsert)


def _create(connection: "Connection", table: str, files: tuple[str, ...], given: dict[str, str], primary_key: str | None) -> None:
    from dsdb.cli.row_progress import counted
    from dsdb.driver.ingest import ingest
    from dsdb.files.containers import files_in
    from dsdb.files.options import TEXT_FORMATS, reading_options
    from dsdb.files.row_files import reader_of
    from dsdb.files.text_rows import GuessedSource

    found = [location for name in files for location in files_in(name)]
    key = tuple(primary_key.split(",")) if primary_key else ()
    with counted(f"Importing {table}") as progress:
        options = reading_options(found[0], given)
        warnings: list[str] = []
        reader = GuessedSource(found, options) if options.format in TEXT_FORMATS else reader_of(found, options, warnings=warnings)
        *place, name = _name_parts(table)
        rows = ingest(
            connection,
            name,
            reader,
            "create",
            catalog_name=place[-2] if len(place) > 1 else None,
            db_schema_name=place[-1] if place else None,
            primary_key=key,
            progress=progress,
        )
    for warning in warnings:
        click.echo(f"WARNING: {warning}", err=True)
    click.echo(f"{table}: {rows} rows imported")


def _append(
    connection: "Connection",
    table: str,
    files: tuple[str, ...],
    given: dict[str, str],
    columns: str | None,
    rejection: "RejectOptions",
    is_resumable: bool,
    is_upsert: bool,
) -> None:
    from dsdb.cli.operator_session import EXIT_INTERRUPTED
    from dsdb.cli.row_progress import counted
    from dsdb.driver.copying import copy_in
    from dsdb.files.containers import files_in
    from dsdb.files.options import reading_options

    found = [location for name in files for location in files_in(name)]
    names = tuple(columns.split(",")) if columns else ()
    with counted(f"Importing {table}") as progress:
        options = reading_options(found[0], given)
        try:
            rows, rejected = copy_in(
                connection, _sql_name(table), names, found, options, rejection, progress, is_resumable=is_resumable, is_upsert=is_upsert
            )
        except KeyboardInterrupt:
            if not is_resumable:
                raise
            click.echo("\nInterrupted. The same command goes on where it was; SHOW JOBS has it.", err=True)
            raise SystemExit(EXIT_INTERRUPTED) from None
    click.echo(f"{table}: {rows} rows imported" + (f", {rejected} rejected to {rejection.file}" if rejection.file is not None else ""))


@click.command("export")
@click.argument("names", nargs=-1, required=True, metavar="[TABLE] FILE")
@_format_option
@_with_csv_options
@click.option("--query", help="Export the result of this query, instead of a table.")
@_url_option
@certs_dir_option
def export_command(
    names: tuple[str, ...], file_format: str | None, no_header: bool, delimiter: str | None, null: str, query: str | None, url: str
) -> None:
    """Write TABLE, SCHEMA.TABLE, or the result of --query, to FILE: csv, Parquet, Arrow, JSON lines, or xlsx for spreadsheets.

    FILE is a path or a URL (s3://, gs://, hdfs://). Rows are written as they come, in bounded memory. FILE appears when it
    is complete. csv has the exact values, so a spreadsheet may take a text in it for a formula.
    """
    if len(names) != (1 if query is not None else 2):
        raise click.UsageError("give TABLE and FILE, or FILE and --query")
    from dsdb.cli.row_progress import counted
    from dsdb.driver.copying import copy_out
    from dsdb.files.locations import located
    from dsdb.files.options import options_of

    file = names[-1]
    with _connected(url) as connection:
        options = options_of(file, _given(file_format, no_header, delimiter, null))
        select = query if query is not None else f"SELECT * FROM {_sql_name(names[0])}"
        place = located(file)
        with counted(f"Exporting to {place.name}") as progress:
            rows = copy_out(connection, select, place, None, options, progress)
    click.echo(f"{place.name}: {rows} rows exported")


@click.command("dump")
@click.argument("directory")
@click.option(
    "--format", "file_format", type=click.Choice(_FORMATS), default="parquet", show_default=True, help="Format of the tables' files."
)
@_url_option
@certs_dir_option
def dump_command(directory: str, file_format: str, url: str) -> None:
    """Write the schema and the rows of all tables of a database to DIRECTORY, as of one moment.

    DIRECTORY, a path or a URL, must not hold a dump already. `dsdb import --dump DIRECTORY` loads it.
    """
    from dsdb.cli.dump import dump

    with _connected(url) as connection:
        for name, rows in dump(connection, directory, file_format):
            click.echo(f"{name}: {rows} rows")
