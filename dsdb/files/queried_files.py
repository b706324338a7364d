"""Prepares the files that a query reads as one table: finds them, and decides on the names, types and origins of their columns.

                           default dialect                      DuckDB's
    a csv file's header    is there, unless HEADER is false     is detected
    unnamed columns        f0, f1; column1 within a header      column0, column1
    folders as columns     those below the pattern              all in the path, by the alphabet
    a column `filename`    only by the option                   also for a statement that names it

Invariants:
- The session's dialect is asked for only if it matters.
- A statement that uses a name which only the default dialect gives keeps that dialect's names, as releases up to 0.6 gave them.
"""

import re
from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from dsdb.errors import DatabaseError, ProgrammingError
from dsdb.files.containers import files_in
from dsdb.files.locations import Location, folders_of
from dsdb.files.options import TEXT_FORMATS, FileOptions, reading_options
from dsdb.files.read_calls import ReadCall
from dsdb.files.read_options import ReadOptions, own_options, read_options
from dsdb.files.text_files import TextFile
from dsdb.files.text_rows import keys_in
from dsdb.files.type_inference import ColumnType
from dsdb.sql.types.sql_type import TEXT, SqlType

HEADER_SAMPLE_ROWS = 2_000
"""So many rows show whether the first one is like the others."""


class QueriedFiles(NamedTuple):
    """The files of a table.  virtual: the columns that `*` leaves out."""

    files: list[Location]
    options: FileOptions
    virtual: tuple[str, ...]


class Statement(NamedTuple):
    """words: its names and keywords, in lower case.  is_duckdb: asks for its dialect.  may_hide: the node knows virtual columns."""

    words: Collection[str]
    is_duckdb: Callable[[], bool]
    may_hide: bool


def queried_files(call: ReadCall, statement: Statement) -> QueriedFiles:
    """Find the files of a call, and the options to read them with.  Raises DatabaseError."""
    given = read_options(call.options)
    files = [file for path in call.paths for file in files_in(path)]
    options = reading_options(files[0], given.plain, own_options(given.plain.get("format", "")))
    options = replace(options, is_queried=True, ignores_errors=given.ignores_errors, unites_by_name=given.unites_by_name)
    if options.format == "csv":
        options = _with_header(files, options, given, statement)
    files = _with_folders(files, given, statement)
    options = _with_types(files, replace(options, names=given.names), given)
    if given.filename is not None and _has_column(files[0], options, given.filename):
        raise ProgrammingError(
            f'{files[0].name} has a column "{given.filename}"', sqlstate="42701", hint="Write filename = 'another_name'."
        )
    is_named = given.filename is None and "filename" in statement.words and statement.may_hide
    virtual = ("filename",) if is_named and statement.is_duckdb() and not _has_column(files[0], options, "filename") else ()
    # A pattern without a folder finds its files below `./`.
    added = "" if any(path.startswith("./") for path in call.paths) else "./"
    for name in (given.filename,) if given.filename else virtual:
        files = [replace(file, folders=((name, file.name.removeprefix(added)), *file.folders)) for file in files]
    return QueriedFiles(files, options, virtual)


def _with_header(files: Sequence[Location], options: FileOptions, given: ReadOptions, statement: Statement) -> FileOptions:
    """Detect whether csv files have a header, and choose how to name the columns that it does not name."""
    first, is_data = _first_row(files[0], options)
    if given.has_all_names and isinstance(given.types, dict) and set(given.types.values()) == {TEXT}:
        is_data = False  # as for any file of texts
    if "header" not in given.plain and is_data and (given.names or (not _is_named(first, statement) and statement.is_duckdb())):
        options = replace(options, header=False)
    names = [text.lower() for text in first]
    if options.header and all(names) and len(set(names)) == len(names) and len(files) == 1:
        return options
    if options.header:
        # Only the last of consecutive unnamed columns has a name that DuckDB does not give.
        own = {f"column{at + 1}" for at, name in enumerate(names) if not name and names[at + 1 : at + 2] != [""]}
    else:
        own = {f"f{at}" for at in range(len(names))}
    return replace(options, has_duckdb_names=own.isdisjoint(statement.words) and statement.is_duckdb())


def _first_row(file: Location, options: FileOptions) -> tuple[list[str], bool]:
    """Return the fields of a file's first row, and whether it has the types of the other rows, unless those are all texts."""
    try:
        piece = next(TextFile(replace(file, folders=()), replace(options, header=False)).pieces(), None)
    except DatabaseError:
        return [], False  # reading the file reports it, unless a header resolves it
    if piece is None or not piece.rows or piece.ragged:
        return [], False
    first, fits = [], []
    for column in piece.columns.values():
        found = ColumnType()
        first.append((column[0].as_py() or b"").decode(errors="replace").strip())
        if first[-1]:
            found.add(column.slice(1, HEADER_SAMPLE_ROWS))
            was_typed = found.type() != TEXT
            found.add(column.slice(0, 1))
            fits += [found.type() != TEXT] if was_typed or found.type() != TEXT else []
    return first, bool(fits) and all(fits)


def _is_named(first: Sequence[str], statement: Statement) -> bool:
    """Tell whether a statement takes a value of the first row for a name, as "2024"."""
    return any(re.match(r"\W*\d", text) and text.lower() in statement.words for text in first)


def _with_folders(files: list[Location], given: ReadOptions, statement: Statement) -> list[Location]:
    """Decide which folders are columns."""
    if given.has_folders is False:
        return [replace(file, folders=()) for file in files]
    whole = [replace(file, folders=tuple(sorted(dict(folders_of(file.name, "")).items()))) for file in files]
    if given.has_folders:
        return whole
    are_alike = len({tuple(dict(file.folders)) for file in whole}) == 1
    return whole if are_alike and whole != files and statement.is_duckdb() else files


def _with_types(files: Sequence[Location], options: FileOptions, given: ReadOptions) -> FileOptions:
    """Check the given names and types against the files' columns, and add the types to the options."""
    _check_known(given.folder_types, [name for file in files for name, _ in file.folders], "HIVE_TYPES")
    types: dict[str, SqlType] = {}
    if options.format == "jsonl":
        types = dict(given.types) if isinstance(given.types, dict) else {}
    elif given.names or given.types or given.is_all_text:
        headers = [TextFile(file, options).names for file in files]
        names = list(dict.fromkeys(name for header in headers for name in header))
        for file, header in zip(files, headers):
            if header and given.has_all_names and len(header) != len(given.names):
                raise ProgrammingError(f"{file.name} has {len(header)} columns, but COLUMNS has {len(given.names)}")
        if isinstance(given.types, list) and len(given.types) > len(names):
            raise ProgrammingError(f"{files[0].name} has {len(names)} columns, but TYPES has {len(given.types)}")
        named = dict(zip(names, given.types)) if isinstance(given.types, list) else given.types
        _check_known(named, names, "TYPES")
        types = dict.fromkeys(names if given.is_all_text else (), TEXT) | named
    return replace(options, types={name.lower(): type_ for name, type_ in (*types.items(), *given.folder_types.items())})


def _check_known(named: Collection[str], names: Sequence[str], option: str) -> None:
    for name in named:
        if name.lower() not in map(str.lower, names):
            hint = f"There are: {', '.join(dict.fromkeys(names)) or 'none'}."
            raise ProgrammingError(f'{option} names a column "{name}", which the files do not have', sqlstate="42703", hint=hint)


def _has_column(file: Location, options: FileOptions, name: str) -> bool:
    if options.format == "jsonl":
        names = options.names or keys_in(file, options)
    elif options.format in TEXT_FORMATS:
        names = TextFile(file, options).names
    else:
        from dsdb.files.row_files import reader_of

        names = reader_of([file], options, columns=[name.lower()]).schema.names
    return name.lower() in map(str.lower, (*names, *dict(file.folders)))
