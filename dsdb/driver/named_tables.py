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
from functools import cache, partial
from itertools import accumulate
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from dsdb.driver.giving import Given, Source
from dsdb.driver.results import Answer, Inline
from dsdb.driver.statement_text import value_of
from dsdb.driver.tables import TableSource, is_table
from dsdb.errors import OperationalError
from dsdb.files.options import SUFFIXES, TEXT_FORMATS
from dsdb.large_imports import deferrable_imports, deferrable_pattern
from dsdb.sql.text.scanner import MASKED_NAME, MASKED_STRING, masked, substituted, written
from dsdb.sql.types.sql_type import JSONB, Shape

with deferrable_imports():
    from dsdb.files.locations import Location, public_name
    from dsdb.files.predicate_pushdown import conditions_on
    from dsdb.files.queried_files import Statement, queried_files
    from dsdb.files.read_calls import ReadCall, calls_in
    from dsdb.files.text_rows import TextSource, inferred_source
    from dsdb.sql.text.dialects import follows_dialect
    from dsdb.sql.text.names import quoted_name

if TYPE_CHECKING:
    from dsdb.sql.parse.table_reads import TableRead, TableReads

_EXTENSIONS = "|".join([suffix[1:] for suffix in (*SUFFIXES, ".zip")])
MAY_NAME_FILE = re.compile(rf"[._](?i:(?<=read_)|(?<=parquet_)|(?<=\.)(?:{_EXTENSIONS})\b)")
"""A fast test of each statement's text."""
_FILE_NAME = deferrable_pattern(rf"\.(?:{_EXTENSIONS})(?:\.\w+)?(?:\?.*)?$", re.IGNORECASE)
# These patterns search masked texts.
_SOURCES_BEGIN = deferrable_pattern(r"\b(?i:from|using|table|desc|describe|summarize|unpivot|pivot(?:_wider|_longer)?)\b")
_STRING_SOURCE = deferrable_pattern(rf"(?:{_SOURCES_BEGIN.pattern}|\bjoin|,)[\s(]*({MASKED_STRING}|\"#+\")", re.IGNORECASE)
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

_Run = Callable[[str, Sequence[Any]], Answer]


class Session(NamedTuple):
    """The connection's part.

    progress: called with the present step and its rows so far; it may raise an error to stop.  run: runs a statement.
    hides_virtual: as in `Welcome`.
    """

    progress: Callable[[str, int], None] = lambda *_: None
    run: _Run | None = None
    hides_virtual: bool = False

    def reads_as_duckdb(self, sql: str) -> bool:
        """Tell whether the node reads a statement in DuckDB's dialect.  Its reports lack what the open transaction has set."""
        if self.run is None or not follows_dialect(sql.strip()):
            return False
        result = self.run("SELECT pg_catalog.current_setting('dialect', true)", ()).next_result()
        assert isinstance(result, Inline), result
        return bool(result.rows[0][0] == "duckdb")


_NO_SESSION = Session()


def with_files(sql: str, parameters: Sequence[Any] = (), session: Session = _NO_SESSION) -> tuple[str, list[Given]]:
    """Open the files that a statement reads in FROM.  Returns the statement with table names instead of calls, and the tables.

    Raises DatabaseError.
    """
    calls: dict[str, ReadCall] = {}
    text = sql
    for start, end, call in reversed(list(calls_in(sql))):
        # Blanks within quotes stay, because they tell files apart.
        name = substituted(_BLANKS, sql[start:end], lambda _: " ")
        calls, text = {name: call, **calls}, text[:start] + quoted_name(name) + text[end:]
    paths = _file_names(sql)
    if not calls and not paths:
        return sql, []
    tables = _tables_in(text, parameters)
    # Only the parser can tell a table from the string in IS DISTINCT FROM 'a.csv'.  Without a file, the string may name a stored table.
    named = [name for name, read in tables.items() if read.is_unqualified_source and name in paths]
    statement = Statement(set(_words_in(text)), cache(partial(session.reads_as_duckdb, text)), session.hides_virtual)
    wanted = calls | {name: ReadCall([name], {}) for name in named if paths[name] or statement.is_duckdb()}
    given = []
    for name, call in wanted.items():
        try:
            table = _FileTable(call, statement, parameters, session.progress)
            given.append(table.given(name, _columns_for(text, tables[name]), tables[name]))
        except OperationalError as error:
            if name in calls or error.sqlstate != "58P01":
                raise
    return text, given


def _file_names(sql: str) -> dict[str, bool]:
    """Return the names of files that stand where a table might, and whether each is a string.  Only DuckDB takes a quoted name too."""
    if len(sql) > QUERY_CHARS_MAX or (begin := _SOURCES_BEGIN.search(words := masked(sql))) is None:
        return {}
    found = sorted((each[1][0] == "'", value_of(written(sql, each, 1))) for each in _STRING_SOURCE.finditer(words, begin.start()))
    return {name: is_string for is_string, name in found if _FILE_NAME.search(name)}


class _FileTable:
    """The files of one table in a statement.  All methods raise DatabaseError."""

    def __init__(self, call: "ReadCall", statement: "Statement", parameters: Sequence[Any], progress: Callable[[str, int], None]) -> None:
        self._files, self._options, self._virtual = queried_files(call, statement)
        self._what = public_name(call.paths[0]) + " and other files" * (len(call.paths) > 1)
        self._statement = statement
        self._parameters = parameters
        self._reading = partial(progress, f"Reading {self._what}")
        self._inferring = partial(progress, f"Finding the types of {self._what}")

    def given(self, name: str, columns: Sequence[str] | None, read: "TableRead") -> Given:
        """Open the table.  columns: as `_columns_for` returns them."""
        source = self._source(columns, read)
        if (checked := _checked(read, source)) != read:
            read, source = checked, self._source(None, checked)
        table = Given(source, name=name, progress=self._reading, rows_max=read.rows_max)
        table.virtual = self._virtual
        nested = [name for name, type_ in source.columns if type_ == JSONB and name.lower() not in self._options.types]
        if isinstance(source, TableSource):
            table.shapes = _arrow_shapes(source)
        elif nested and self._options.format == "jsonl" and self._statement.is_duckdb():
            from dsdb.files.json_shapes import json_shapes

            assert isinstance(source, TextSource), source
            table.shapes = json_shapes(self._files, self._options, nested, source.keys_of, self._sample_rows(read), self._inferring)
        return table

    def _sample_rows(self, read: "TableRead") -> int | None:
        """Return how many rows of text files decide the types; None for all."""
        return max(read.rows_max, SAMPLE_ROWS) if read.rows_max is not None and read.is_in_query and _are_large(self._files) else None

    def _source(self, columns: Sequence[str] | None, read: "TableRead") -> Source:
        files, options = self._files, self._options
        if options.format in TEXT_FORMATS:
            return inferred_source(files, options, columns, rows_min=self._sample_rows(read), progress=self._inferring)
        conditions, rows = conditions_on(read, self._parameters), read.rows_max if read.is_in_query else None
        from dsdb.files.row_files import reader_of

        source: TableSource | None = None
        warnings: list[str] = []

        def on_batch() -> None:
            # Many schemas, or a condition, may leave nothing to send for a long time.
            self._reading(0 if source is None else source.rows_sent)

        reader = reader_of(files, options, columns=columns, conditions=conditions, on_batch=on_batch, warnings=warnings, rows_max=rows)
        source = TableSource(reader, what=self._what)
        source.warnings += warnings
        return source


def _arrow_shapes(source: TableSource) -> "dict[str, Shape]":
    from dsdb.sql.rows.value_shapes import shape_of_arrow

    return {name: shape_of_arrow(source.arrow_schema.field(name).type) for name, type_ in source.columns if type_ == JSONB}


def _add_shapes(table: Given, value: Any, sql: str, session: Session) -> None:
    """Give a frame the types within its nested columns.  Those of the dicts in a frame of pandas depend on the values."""
    assert isinstance(table.source, TableSource), table.source
    table.shapes = _arrow_shapes(table.source)
    with_dicts = [name for name, shape in table.shapes.items() if shape.kind == "scalar"]
    if with_dicts and type(value).__module__.startswith("pandas") and session.reads_as_duckdb(sql):
        from dsdb.sql.rows.value_shapes import shape_of_values

        table.shapes |= {name: shape_of_values(value[name].dropna().tolist()) for name in with_dicts if name in value}


def _are_large(files: "Sequence[Location]") -> bool:
    sizes = (file.system.get_file_info(path).size or 0 for path, file in {file.path: file for file in files}.items())
    try:
        return any(size > INFERRED_BYTES_MAX for size in accumulate(sizes))
    except OSError:
        return False  # reading them reports it


def push_down(sql: str, parameters: Sequence[Any], given: Sequence[Given], session: Session) -> None:
    """Add their shapes to the tables among a statement's parameters, and reduce large ones to the columns and rows that it needs."""
    tables: TableReads | None = None
    for each in given:
        source = each.source
        _add_shapes(each, parameters[each.number - 1], sql, session)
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
    return None if _STAR.search(masked(sql)) else _words_in(sql)


def _words_in(sql: str) -> list[str]:
    return [value_of(written(sql, found)).lower() for found in _NAME.finditer(masked(sql))]


def with_variables(sql: str, known_tables: Callable[[], Iterable[str]], run: _Run) -> list[Given]:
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
            _add_shapes(found[-1], value, sql, Session(run=run))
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
