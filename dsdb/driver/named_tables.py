"""Client-side tables that a query names in FROM: files, and variables of the calling program.

    FROM read_parquet('part-*.parquet')     the client reads the files, and sends them as a table with this text as its name
    FROM 'part-*.parquet'                   the same for a name with the extension of a known format
    FROM df                                 only with an embedded node: a variable of the caller, if the database has no such table

Invariants:
- The client opens files, never a node.  A table of the database hides a variable of the same name.
- Only the columns that the query mentions are sent, unless it has a `*`.  Parquet rows that a condition excludes are not read, nor
  any rows beyond a LIMIT.
- A table that is mentioned twice is sent once, with all that either place needs.
"""

import re
import sys
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import accumulate
from types import FrameType
from typing import TYPE_CHECKING, Any

from dsdb.driver.giving import Given, Source
from dsdb.driver.statement_text import value_of
from dsdb.driver.tables import TableSource, is_table
from dsdb.errors import OperationalError
from dsdb.files.options import SUFFIXES, TEXT_FORMATS, reading_options
from dsdb.large_imports import deferrable_imports, deferrable_pattern
from dsdb.sql.text.scanner import MASKED_NAME, MASKED_STRING, masked, substituted, written

with deferrable_imports():
    from dsdb.files.containers import files_in
    from dsdb.files.locations import Location, public_name
    from dsdb.files.predicate_pushdown import conditions_on
    from dsdb.files.row_files import reader_of
    from dsdb.files.text_rows import inferred_source

if TYPE_CHECKING:
    from dsdb.sql.parse.table_reads import TableRead, TableReads

# These patterns search masked texts.
_OPTION = deferrable_pattern(rf"\s*,\s*(\w+)\s*(?:=>|:=|=)\s*(?:({MASKED_STRING})|(\w+))")
_FILE_CALL = re.compile(
    rf"\bread_(?P<format>parquet|csv|json|arrow|xlsx)\s*\(\s*(?P<name>{MASKED_STRING})(?P<options>(?:{_OPTION.pattern})*)\s*\)",
    re.IGNORECASE,
)
_EXTENSIONS = "|".join([suffix[1:] for suffix in (*SUFFIXES, ".zip")])
MAY_NAME_FILE = re.compile(rf"[._](?i:(?<=read_)|(?<=\.)(?:{_EXTENSIONS})\b)")
"""A fast test of each statement's text."""
_FILE_NAME = deferrable_pattern(rf"\.(?:{_EXTENSIONS})(?:\.\w+)?(?:\?.*)?$", re.IGNORECASE)
_SOURCES_BEGIN = deferrable_pattern(r"\b(?i:from|using|table|desc|describe|summarize|unpivot|pivot(?:_wider|_longer)?)\b")
_STRING_SOURCE = deferrable_pattern(rf"(?:{_SOURCES_BEGIN.pattern}|\bjoin|,)[\s(]*({MASKED_STRING})", re.IGNORECASE)
_AFTER_FROM = re.compile(rf"(?:{_SOURCES_BEGIN.pattern}|\bjoin|,)(?=[\s(]*({MASKED_NAME}))", re.IGNORECASE)
_NAME = re.compile(MASKED_NAME)
_NUMBERED = deferrable_pattern(r"(.+?)(?:_\d+)+")
_BLANKS = re.compile(r"\s+")
_STAR = deferrable_pattern(r"(?:\b(?:select|distinct|all|natural)\b|[,.)])\s*\*|\bnatural\b", re.IGNORECASE)

QUERY_CHARS_MAX = 512 * 1024
"""Longer statements are not searched for variables.  They are INSERTs of many rows, or the node refuses them."""
SMALL_BYTES = 1 << 20
"""A smaller frame is sent whole, which costs less than parsing its statement."""
INFERRED_BYTES_MAX, SAMPLE_ROWS = 256 << 20, 20_000
"""A query for the first rows of larger text files infers their types from those, and from at least so many."""
_OPTION_ALIASES = {"delim": "delimiter", "sep": "delimiter", "nullstr": "null", "dateformat": "date_format", "decimal_separator": "decimal"}


def with_files(sql: str, parameters: Sequence[Any] = (), progress: Callable[[str, int], None] = lambda *_: None) -> tuple[str, list[Given]]:
    """Open the files that a statement reads in FROM.  Returns the statement with table names instead of calls, and the tables.

    progress: called with the present step and its rows so far; it may raise an error to stop.  Raises DatabaseError.
    """
    calls: dict[str, re.Match[str]] = {}

    def named(match: re.Match[str]) -> str:
        # Blanks within quotes stay, because they tell files apart.
        call = substituted(_BLANKS, written(sql, match), lambda _: " ")
        calls[call] = match
        doubled = call.replace('"', '""')
        return f'"{doubled}"'

    text, paths = substituted(_FILE_CALL, sql, named), _file_names(sql)
    if not calls and not paths:
        return sql, []
    tables = _tables_in(text, parameters)
    wanted = {call: (value_of(written(sql, match, "name")), _options_in(sql, match)) for call, match in calls.items()}
    # Only the parser can tell a table from the string in IS DISTINCT FROM 'a.csv'.  Without a file, the string may name a stored table.
    wanted |= {name: (name, {}) for name, read in tables.items() if read.is_unqualified_source and name in paths}
    given = []
    for name, (path, options) in wanted.items():
        read = tables[name]
        try:
            source = _file_source(path, options, _columns_for(sql, read), read, parameters, progress)
            if (checked := _checked(read, source)) != read:
                read, source = checked, _file_source(path, options, None, checked, parameters, progress)
        except OperationalError as error:
            if name in calls or error.sqlstate != "58P01":
                raise
        else:
            given.append(Given(source, name=name, progress=partial(progress, f"Reading {public_name(path)}"), rows_max=read.rows_max))
    return text, given


def _file_names(sql: str) -> set[str]:
    """Return the strings that look like names of files, and stand where a table might."""
    if len(sql) > QUERY_CHARS_MAX or (begin := _SOURCES_BEGIN.search(words := masked(sql))) is None:
        return set()
    strings = [value_of(written(sql, found, 1)) for found in _STRING_SOURCE.finditer(words, begin.start())]
    return set(filter(_FILE_NAME.search, strings))


def _options_in(sql: str, call: re.Match[str]) -> dict[str, str]:
    given = {each[1].lower(): each[3] or value_of(written(sql, each, 2)) for each in _OPTION.finditer(call.string, *call.span("options"))}
    return {_OPTION_ALIASES.get(name, name): value for name, value in given.items()} | {"format": call["format"].lower()}


def _file_source(
    path: str,
    given: dict[str, str],
    columns: Sequence[str] | None,
    read: "TableRead",
    parameters: Sequence[Any],
    progress: Callable[[str, int], None],
) -> Source:
    files, what = files_in(path), public_name(path)
    options = reading_options(files[0], given)
    rows = read.rows_max if read.is_in_query else None
    if options.format in TEXT_FORMATS:
        sample = max(rows, SAMPLE_ROWS) if rows is not None and _are_large(files) else None
        return inferred_source(files, options, columns, rows_min=sample, progress=partial(progress, f"Finding the types of {what}"))
    conditions = conditions_on(read, parameters)
    source: TableSource | None = None
    warnings: list[str] = []

    def on_batch() -> None:
        # Many schemas, or a condition, may leave nothing to send for a long time.
        progress(f"Reading {what}", 0 if source is None else source.rows_sent)

    reader = reader_of(files, options, columns=columns, conditions=conditions, on_batch=on_batch, warnings=warnings, rows_max=rows)
    source = TableSource(reader, what=what)
    source.warnings += warnings
    return source


def _are_large(files: "Sequence[Location]") -> bool:
    sizes = (file.system.get_file_info(path).size or 0 for path, file in {file.path: file for file in files}.items())
    try:
        return any(size > INFERRED_BYTES_MAX for size in accumulate(sizes))
    except OSError:
        return False  # reading them reports it


def push_down(sql: str, parameters: Sequence[Any], given: Sequence[Given]) -> None:
    """Reduce the large tables among a statement's parameters to the columns and rows that it needs."""
    tables: TableReads | None = None
    for each in given:
        source = each.source
        if not isinstance(source, TableSource) or (source.table is not None and source.table.get_total_buffer_size() < SMALL_BYTES):
            continue
        # The statements of `executemany` name all columns, and should not load the parser.
        names = names_in(sql)
        if names is not None and {name.lower() for name, _ in source.columns} <= set(names) and {"limit", "fetch"}.isdisjoint(names):
            continue
        tables = _tables_in(sql, parameters) if tables is None else tables
        read = _checked(tables[f"${each.number}"], source)
        source.only(_columns_for(sql, read))
        each.rows_max = read.rows_max


def _checked(read: "TableRead", source: Source) -> "TableRead":
    """Return the read of a table, corrected for names that are not among its columns."""
    return read.given_columns([name for name, _ in source.columns])


def _columns_for(sql: str, read: "TableRead") -> list[str] | None:
    """Return names among which are all needed columns of a table; None if it may need others."""
    if read.uses_unnamed_columns or (names := names_in(sql)) is None:
        return None
    # Of the columns `Q` and `q`, DuckDB's dialect calls the second `q_1`.
    return names + [found[1] for found in map(_NUMBERED.fullmatch, names) if found]


def names_in(sql: str) -> list[str] | None:
    """Return all names in a statement, in lower case; None if it uses columns without naming them, for example by `*`."""
    words = masked(sql)
    if _STAR.search(words) is not None:
        return None
    return [value_of(written(sql, found)).lower() for found in _NAME.finditer(words)]


def with_variables(sql: str, known_tables: Callable[[], Iterable[str]]) -> list[Given]:
    """Return the caller's variables that a statement uses as tables.  known_tables: returns the names of the database's tables."""
    frame = _caller()
    if frame is None or len(sql) > QUERY_CHARS_MAX:
        return []
    variables = {**frame.f_globals, **frame.f_locals}
    names = [value_of(written(sql, found, 1)) for found in _AFTER_FROM.finditer(masked(sql))]
    if not any(_is_given(variables, name) for name in names):
        return []
    tables = _tables_in(sql)
    sources = sorted(name for name, read in tables.items() if read.is_unqualified_source)
    wanted = {name: value for name in sources if (value := _value_of(variables, name)) is not None}
    if not wanted:
        return []
    hidden = set(known_tables())
    found = []
    for name, value in wanted.items():
        if name not in hidden:
            source = TableSource(value, what=f"the variable {name}")
            read = _checked(tables[name], source)
            source.only(_columns_for(sql, read))
            found.append(Given(source, name=name, rows_max=read.rows_max))
    return found


def _caller() -> FrameType | None:
    """Return the innermost stack frame outside of dsdb."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and str(frame.f_globals.get("__name__", "")).startswith("dsdb."):
        frame = frame.f_back
    return frame


def _is_given(variables: dict[str, Any], name: str) -> bool:
    return _value_of(variables, name) is not None or _value_of(variables, name.lower()) is not None


def _value_of(variables: dict[str, Any], name: str) -> Any:
    """Return the variable with a name, if it is a table.  SQL folds names to lower case, so a single match in another case also counts."""
    value = variables.get(name)
    if value is not None and _counts_as_table(value):
        return value
    close = [key for key in variables if key.lower() == name and _counts_as_table(variables[key])]
    return variables[close[0]] if len(close) == 1 else None


def _counts_as_table(value: object) -> bool:
    """A cursor does not count: it is often named after the relation that it has read, and must not hide that."""
    return is_table(value) and not type(value).__module__.startswith("dsdb.")


def _tables_in(sql: str, parameters: Sequence[Any] = ()) -> "TableReads":
    from dsdb.sql.parse.table_reads import tables_in  # it loads the parser

    return tables_in(sql, parameters)
