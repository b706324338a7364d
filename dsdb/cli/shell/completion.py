"""Completes what may stand at the cursor: tables after FROM, columns of the statement's tables, functions, settings, commands, files.

text before the cursor ─▶ the keyword that decides (`_place`) ─▶ names of that kind, asked from the cluster when first needed
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping

from prompt_toolkit.completion import CompleteEvent, Completer, Completion, PathCompleter
from prompt_toolkit.document import Document

from dsdb.cli.shell.runner import Shell
from dsdb.cli.shell.statement_help import OUTLINES
from dsdb.cli.shell.statement_text import StatementSplitter
from dsdb.errors import Error
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, SYSTEM_TABLES
from dsdb.sql.text.names import name_parts, quoted_name, quoted_text
from dsdb.sql.text.scanner import Kind, parts_of, replaced

TABLES_MAX = 20
"""Tables of one statement whose columns are looked up."""

_BEGINNINGS = """
ALTER TABLE,ANALYZE,BEGIN,CANCEL,COMMIT,COPY,CREATE DATABASE,CREATE INDEX,CREATE SCHEMA,CREATE SEQUENCE,CREATE TABLE,CREATE UNIQUE INDEX,
CREATE VIEW,DELETE FROM,DESCRIBE,DROP DATABASE,DROP INDEX,DROP TABLE,DROP VIEW,EXPLAIN,EXPLAIN ANALYZE,INSERT INTO,RELEASE,RESET,
ROLLBACK,SAVEPOINT,SELECT,SET,SHOW COLUMNS FROM,SHOW CREATE TABLE,SHOW DATABASES,SHOW INDEXES,SHOW JOBS,SHOW NODES,SHOW RANGES,
SHOW TABLES,TRUNCATE TABLE,UPDATE,WITH
"""
_WORDS = """
AND,AS,AS OF SYSTEM TIME,ASC,BETWEEN,CASE,CAST,CHECK,COALESCE,CROSS JOIN,DEFAULT,DESC,DISTINCT,DO NOTHING,DO UPDATE SET,ELSE,END,EXISTS,
FOR UPDATE,FROM,FULL JOIN,GROUP BY,HAVING,IF EXISTS,IF NOT EXISTS,IN,INNER JOIN,INTERVAL,IS NOT NULL,IS NULL,JOIN,LEFT JOIN,LIKE,LIMIT,
NOT,NOT NULL,NULL,OFFSET,ON,ON CONFLICT,OR,ORDER BY,OVER,PARTITION BY,PRIMARY KEY,REFERENCES,RETURNING,RIGHT JOIN,SELECT,SET,SPLIT AT,
THEN,UNION,UNION ALL,USING,VALUES,WHEN,WHERE
"""
_PLACES = {
    **dict.fromkeys(("FROM", "JOIN", "INTO", "UPDATE", "TABLE", "TRUNCATE", "ANALYZE", "REFERENCES", "VIEW", "COPY"), "table"),
    **dict.fromkeys(("SELECT", "WHERE", "ON", "BY", "HAVING", "SET", "RETURNING", "AND", "OR", "NOT", "WHEN", "THEN", "ELSE"), "value"),
    **dict.fromkeys(("DISTINCT", "CASE", "USING", "BETWEEN", "CHECK"), "value"),
    **dict.fromkeys(("SHOW", "RESET"), "setting"),
    **dict.fromkeys(("AS", "LIMIT", "OFFSET", "VALUES"), "word"),
    "DATABASE": "database",
    "DESCRIBE": "table",
}
"""What follows a keyword."""
_NAME = r'(?:"(?:[^"]|"")*"|\w+)'
_LAST_WORD = re.compile(rf"(?:(?P<qualifier>{_NAME})\.)?(?P<word>\w*)$")
_BEGUN_NAME = re.compile(r'"[^"]*$')
_TOKENS = re.compile(rf"{_NAME}|[^\w\s]")
_USED_TABLES = re.compile(rf"\b(?:FROM|JOIN|INTO|UPDATE|TABLE|,)\s+((?:{_NAME}\.)?{_NAME})(?:\s+(?:AS\s+)?({_NAME}))?", re.IGNORECASE)
_BEFORE_FILE = re.compile(r"(?:\b(?:from|join|describe|summarize)|\bcopy\b[^;]*\bto|\bread_\w+\s*\((?:\s*(?:array\s*)?\[[^]]*)?)\s*$", re.I)
_COMMAND = re.compile(r"\s*\\(?P<name>\S*)(?:\s+(?P<argument>.*))?$", re.DOTALL)


def _without_literals(text: str) -> str:
    """Return a text with each literal emptied and each comment removed."""
    return replaced(text, lambda part: {Kind.NAME: text[part.start : part.end], Kind.COMMENT: " "}.get(part.kind, "''"))


def _is_within_quotes(text: str) -> bool:
    splitter = StatementSplitter()
    splitter.feed(text)
    return splitter.is_within_quotes


def _quoted_files(before: str) -> Iterator[Completion]:
    """Complete the name of a file or directory, if the text ends within a literal in a place for one."""
    part = next((part for part in parts_of(before) if part.reopening), None)
    if part is None or before[part.start] != "'" or not _BEFORE_FILE.search(_without_literals(before[: part.start])):
        return
    path = before[part.start + 1 :].replace("''", "'")
    for found in PathCompleter(expanduser=True).get_completions(Document(path), CompleteEvent()):
        slash = "/" if os.path.isdir(os.path.expanduser(path + found.text)) else ""
        yield Completion(found.text.replace("'", "''") + slash, display=found.display)


def _begins_with(name: str, begun: str) -> bool:
    """Tell whether a name begins as the user has typed, whatever their quotes and letters' case."""
    return name.replace('"', "").lower().startswith(begun.replace('"', "").lower())


def _listed(text: str) -> list[str]:
    return [word.strip() for word in text.split(",")]


class CatalogNames:
    """Names of the connected database.  Each kind is asked for when first needed, and again after a statement that may have changed them.

    Without an answer from the cluster there are none.
    """

    def __init__(self, shell: Shell) -> None:
        self._shell = shell
        self._known: dict[str, list[str]] = {}
        self._as_of = -1

    def _column(self, sql: str, name: str) -> list[str]:
        if self._as_of != self._shell.catalog_changes:
            self._known, self._as_of = {}, self._shell.catalog_changes
        if sql not in self._known:
            try:
                self._known[sql] = self._shell.column(sql, name)
            except Error as error:
                self._shell.ignore(error)
                return []
        return self._known[sql]

    def tables(self, schema: str | None = None) -> list[str]:
        """Return the tables and views of a schema, or those of all schemas as they can be used."""
        if schema == SYSTEM_SCHEMA:
            return list(SYSTEM_TABLES)
        where = f"table_schema NOT IN ('information_schema', 'pg_catalog', '{SYSTEM_SCHEMA}')"
        name = "CASE table_schema WHEN 'public' THEN '' ELSE quote_ident(table_schema) || '.' END || quote_ident(table_name)"
        if schema:
            where, name = f"table_schema = {quoted_text(schema)}", "quote_ident(table_name)"
        return self._column(f"SELECT {name} AS name FROM information_schema.tables WHERE {where} ORDER BY 1", "name")

    def columns(self, table: str) -> list[str]:
        """Return the columns of a table."""
        return list(map(quoted_name, self._column(f"SHOW COLUMNS FROM {table}", "column_name")))

    def databases(self) -> list[str]:
        """Return all databases."""
        return self._column("SHOW DATABASES", "database_name")

    def schemas(self) -> list[str]:
        """Return the schemas, also those of virtual tables."""
        return sorted({*map(quoted_name, self._column("SHOW SCHEMAS", "schema_name")), "information_schema", "pg_catalog"})

    def settings(self) -> list[str]:
        """Return the settings."""
        return self._column(f"SELECT name FROM {SYSTEM_SCHEMA}.settings ORDER BY name", "name")


class SqlCompleter(Completer):
    """Completes statements and backslash commands.

    commands: names of the backslash commands.
    """

    def __init__(self, shell: Shell, commands: Iterable[str] = ()) -> None:
        self._shell = shell
        self._commands = sorted(commands)
        self._names = CatalogNames(shell)
        self._files = PathCompleter(expanduser=True)
        self._arguments: Mapping[str, Callable[[], Iterable[str]]] = {
            **dict.fromkeys(("d", "d+", "di", "dt", "dt+", "dv", "dp", "sv"), self._names.tables),
            **dict.fromkeys(("c", "connect"), self._names.databases),
            **dict.fromkeys(("set", "unset"), lambda: sorted(shell.variables)),
            "h": lambda: OUTLINES,
            "pset": lambda: ("expanded", "fieldsep", "format", "null", "pager", "tuples_only"),
        }

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterable[Completion]:
        """Yield the words that may stand here."""
        before = document.text_before_cursor
        command = _COMMAND.fullmatch(before)
        if command is not None:
            yield from self._after_backslash(command["name"], command["argument"], complete_event)
            return
        quoted = _BEGUN_NAME.search(before) if _is_within_quotes(before) else None
        if quoted is not None:
            before = before[: quoted.start()]
        splitter = StatementSplitter()
        splitter.feed(before)
        if splitter.is_within_quotes:
            yield from _quoted_files(document.text_before_cursor)
            return
        begun = _without_literals(splitter.take_rest() + ("" if before[-1:].strip() else " "))
        last = _LAST_WORD.search(begun)
        assert last is not None  # it matches the empty word, too
        word, place = last["word"] if quoted is None else quoted[0], _place(begun[: last.start()])
        statement = begun + _without_literals(document.text_after_cursor).partition(";")[0]
        if last["qualifier"] is not None:
            found: Iterator[str] = self._of_qualifier(last["qualifier"], place, statement)
        else:
            found = self._of_place(place, statement, word)
        seen = set()
        for name in found:
            if _begins_with(name, word) and name not in seen:
                seen.add(name)
                yield Completion(name, start_position=-len(word))

    def _after_backslash(self, name: str, argument: str | None, event: CompleteEvent) -> Iterator[Completion]:
        if argument is None:
            yield from (Completion(each, start_position=-len(name)) for each in self._commands if each.startswith(name))
        elif name in ("i", "ir", "o", "g", "gx", "w", "e", "cd", "include"):
            yield from self._files.get_completions(Document(argument), event)
        elif name == "copy" and _is_within_quotes(argument):
            yield from _quoted_files(f"copy {argument}")
        elif name in self._arguments or name == "copy":
            schema, dot, begun = argument.rpartition(".")
            if dot and name.startswith("d"):
                names: Iterable[str] = self._names.tables(name_parts(schema)[-1])
            else:
                names, begun = self._arguments.get(name, self._names.tables)(), argument
            yield from (Completion(each, start_position=-len(begun)) for each in names if _begins_with(each, begun))

    def _of_qualifier(self, qualifier: str, place: str, statement: str) -> Iterator[str]:
        """Yield the columns of a table or alias, or the tables of a schema."""
        if place != "table":
            for table, alias in _USED_TABLES.findall(statement):
                if name_parts(qualifier)[-1] in (alias and name_parts(alias)[-1], name_parts(table)[-1]):
                    yield from self._names.columns(table)
                    return
        yield from self._names.tables(name_parts(qualifier)[-1])

    def _of_place(self, place: str, statement: str, word: str) -> Iterator[str]:
        """Yield the names that fit, then keywords in the letters that the user types."""
        if place == "table":
            yield from self._names.tables()
            yield from self._names.schemas()
        elif place == "database":
            yield from map(quoted_name, self._names.databases())
        elif place == "setting":
            yield from self._names.settings()
        elif place == "value":
            for table, _ in _USED_TABLES.findall(statement)[:TABLES_MAX]:
                yield from self._names.columns(table)
            if word:
                yield from _functions()
        begun = " ".join(_TOKENS.findall(statement.upper().removesuffix(word.upper())))
        keywords = [each.removeprefix(begun).lstrip() for each in _listed(_BEGINNINGS) if each.startswith(f"{begun} " if begun else "")]
        for keyword in keywords + (_listed(_WORDS) if word and place in ("value", "word") else []):
            yield keyword.lower() if word and not word.isupper() else keyword


def _place(before: str) -> str:
    """Return which kind of name follows: begin, table, value, setting, database or word."""
    tokens = [token.upper() for token in _TOKENS.findall(before)]
    if not tokens or tokens in (["EXPLAIN"], ["EXPLAIN", "ANALYZE"]):
        return "begin"
    if tokens[0] == "SET" and len(tokens) <= 2 and tokens[-1] in ("SET", "LOCAL"):
        return "setting"
    if tokens[0] in ("SHOW", "RESET") and len(tokens) == 1:
        return "setting"
    # Behind the name of a table come keywords, and behind a comma the next name.
    is_behind_name = tokens[-1] not in _PLACES and tokens[-1] != ","
    for token in reversed(tokens):
        if token == "(":
            return "value"
        if token in _PLACES:
            place = _PLACES[token]
            return "word" if is_behind_name and place != "value" else place
    return "word"


def _functions() -> Iterator[str]:
    from dsdb.sql.functions import BY_NAME

    return (name for name in sorted(BY_NAME) if name[0].islower())  # others are for dsdb itself
