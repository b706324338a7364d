"""Client-side tables that a query names in FROM: files, and variables of the calling program.

    FROM read_parquet('part-*.parquet')     the client reads the files, and sends them as a table with this text as its name
    FROM df                                 only with an embedded node: a variable of the caller, if the database has no such table

Invariants:
- The client opens files, never a node.  A table of the database hides a variable of the same name.
- Only the columns that the query mentions are sent, unless it has a `*`.  Parquet rows that a condition excludes are not read.
"""

import re
import sys
from collections.abc import Callable, Iterable, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from dsdb.driver.giving import Given
from dsdb.driver.statement_text import value_of
from dsdb.driver.tables import TableSource, is_table
from dsdb.files.options import TEXT_FORMATS, reading_options
from dsdb.large_imports import deferrable_imports, deferrable_pattern
from dsdb.sql.text.scanner import MASKED_NAME, MASKED_STRING, masked, substituted, written

with deferrable_imports():
    from dsdb.files.containers import files_in
    from dsdb.files.locations import public_name
    from dsdb.files.predicate_pushdown import conditions_on
    from dsdb.files.row_files import reader_of
    from dsdb.files.text_rows import inferred_source

if TYPE_CHECKING:
    from dsdb.sql.parse.table_reads import TableRead

# These patterns search masked texts.
_OPTION = deferrable_pattern(rf"\s*,\s*(\w+)\s*(?:=>|:=|=)\s*(?:({MASKED_STRING})|(\w+))")
_FILE_CALL = re.compile(
    rf"\bread_(?P<format>parquet|csv|json|arrow|xlsx)\s*\(\s*(?P<name>{MASKED_STRING})(?P<options>(?:{_OPTION.pattern})*)\s*\)",
    re.IGNORECASE,
)
_AFTER_FROM = re.compile(rf"(?:\b(?:from|join|using)|,)\s*({MASKED_NAME})", re.IGNORECASE)
_NAME = re.compile(MASKED_NAME)
_BLANKS = re.compile(r"\s+")
_STAR = deferrable_pattern(r"(?:\b(?:select|distinct|all|natural)\b|[,.)])\s*\*|\bnatural\b", re.IGNORECASE)

QUERY_CHARS_MAX = 512 * 1024
"""Longer statements are not searched for variables.  They are INSERTs of many rows, or the node refuses them."""


def with_files(sql: str, parameters: Sequence[Any] = ()) -> tuple[str, list[Given]]:
    """Open the files that a statement reads in FROM.  Returns the statement with table names instead, and the tables.

    Raises DatabaseError.
    """
    if "read_" not in sql.lower():
        return sql, []
    calls: dict[str, re.Match[str]] = {}

    def named(match: re.Match[str]) -> str:
        # Blanks within quotes stay, because they tell files apart.
        call = substituted(_BLANKS, written(sql, match), lambda _: " ")
        calls[call] = match
        doubled = call.replace('"', '""')
        return f'"{doubled}"'

    text = substituted(_FILE_CALL, sql, named)
    if not calls:
        return sql, []
    tables = _tables_in(text)
    names = None if any(table.renames_columns for table in tables) else names_in(sql)
    given = []
    for call, match in calls.items():
        options = {
            found[1].lower(): found[3] or value_of(written(sql, found, 2))
            for found in _OPTION.finditer(match.string, *match.span("options"))
        }
        aliases = {"delim": "delimiter", "sep": "delimiter", "nullstr": "null", "dateformat": "date_format", "decimal_separator": "decimal"}
        options = {aliases.get(name, name): value for name, value in options.items()}
        path = value_of(written(sql, match, "name"))
        files = files_in(path)
        known = reading_options(files[0], {**options, "format": match["format"].lower()})
        if known.format in TEXT_FORMATS:
            given.append(Given(inferred_source(files, known, names), name=call))
            continue
        reader = reader_of(files, known, columns=names, conditions=conditions_on(call, tables, parameters))
        given.append(Given(TableSource(reader, what=public_name(path)), name=call))
    return text, given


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
    sources = sorted({table.name for table in tables if table.is_unqualified_source})
    wanted = {name: value for name in sources if (value := _value_of(variables, name)) is not None}
    if not wanted:
        return []
    hidden = set(known_tables())
    found = []
    columns = None if any(table.renames_columns for table in tables) else names_in(sql)
    for name, value in wanted.items():
        if name not in hidden:
            source = TableSource(value, what=f"the variable {name}")
            if columns is not None:
                source.only(frozenset(columns))
            found.append(Given(source, name=name))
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
    if value is not None and is_table(value):
        return value
    close = [key for key in variables if key.lower() == name and is_table(variables[key])]
    return variables[close[0]] if len(close) == 1 else None


def _tables_in(sql: str) -> "list[TableRead]":
    from dsdb.sql.parse.table_reads import tables_in  # it loads the parser

    return tables_in(sql)
