"""Adapts the names of types and columns in statements that otherwise stay in PostgreSQL's dialect, such as CREATE TABLE.

DuckDB keeps the capitals of a column's name, and finds it in any letter case.  So a new column is renamed to its written name.
"""

import re
from collections.abc import Iterator

from dsdb.sql.bind.duckdb_dialect.scope import Translation, Wanted
from dsdb.sql.parse.duckdb_parser import refusal
from dsdb.sql.text.dialects import DUCKDB_TYPES, TABLE_NAME
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.scanner import MASKED_NAME, masked, substituted, unquoted, written

_NAME = re.compile(MASKED_NAME)
_NO_COLUMN = r"(?!(?:constraint|primary|unique|check|foreign|exclude|like|index|to)\b)"
_TABLE = re.compile(
    rf"(?:create\s+(?P<options>(?:\w+\s+){{0,3}}?)|alter\s+)table\s+(?P<if>if\s+not\s+exists\s+)?(?P<table>{TABLE_NAME})\s*", re.IGNORECASE
)
_COLUMN = re.compile(rf"\s*(?:add\s+(?:column\s+)?)?{_NO_COLUMN}(?!(?:if|add|column)\b)(?P<name>{MASKED_NAME})\s+", re.IGNORECASE)
_NEW_TYPE = re.compile(rf"\s*alter\s+(?:column\s+)?{MASKED_NAME}\s+(?:set\s+data\s+)?type\s+", re.IGNORECASE)
_PADDED = r"(?:char|character|bpchar|nchar)\b(?!\s*(?:\.|varying\b))"
"""The types that pad their texts, which DuckDB never does.  They become `varchar`."""
_TYPE = re.compile(rf"\b(?:(?:{'|'.join(DUCKDB_TYPES)})\b(?!\s*(?:[(.]|precision\b))|{_PADDED})", re.IGNORECASE)
_NESTED_TYPE = re.compile(r"(?:struct|map|union)\s*\(", re.IGNORECASE)
_NEW_NAME = re.compile(rf"(rename\s+(?:column\s+)?{_NO_COLUMN}{MASKED_NAME}\s+to\s+)(\w+)", re.IGNORECASE)
_LISTS = (
    rf"\b(?:into|on|references)\s+(?!identity\b)(?P<table>{TABLE_NAME})\s*(?:using\s+\w+\s*)?\((?P<names>[^()]*)\)",
    rf"^alter\s+table\s+(?P<table>{TABLE_NAME})\s+(?:drop|alter|rename)\s+(?:column\s+)?{_NO_COLUMN}(?P<names>{MASKED_NAME})",
    rf"^alter\s+table\s+(?P<table>{TABLE_NAME})\s+add\s[^(]*\b(?:key|unique)\s*\((?P<names>[^()]*)\)",
)
"""The places where a statement names existing columns."""


def adapted(text: str, translation: Translation) -> list[str]:
    """Return the statements for CREATE TABLE, ALTER TABLE, CREATE INDEX or an INSERT of constants."""
    text = substituted(re.compile(r",(?=\s*\))"), text, lambda _: "")
    for pattern in _LISTS:
        text = _with_stored_names(text, re.compile(pattern, re.IGNORECASE), translation)
    words = masked(text)
    if (head := _TABLE.match(words)) is None:
        return [text]
    is_new = head["options"] is not None
    starts = list(_item_starts(words, head.end() + is_new)) if not is_new or words.startswith("(", head.end()) else []
    columns = [found for at in starts if (found := _COLUMN.match(words, at)) and (is_new or found[0].split()[0].lower() == "add")]
    places = [each.end() for each in (*columns, *[_NEW_TYPE.match(words, at) for at in starts]) if each]
    if any(_NESTED_TYPE.match(words, at) for at in places):
        raise refusal("a column of type STRUCT, MAP or UNION")
    renames = _restoring_capitals(written(text, head, "table"), head, [each["name"] for each in columns], translation)
    if not is_new and (renaming := _NEW_NAME.match(words, head.end())):
        return [text[: renaming.end(1)] + quoted_name(renaming[2]) + text[renaming.end() :]]
    text = substituted(_TYPE, text, lambda found: DUCKDB_TYPES.get(found[0].lower(), "varchar") if found.start() in places else None)
    return [text, *renames]


def _restoring_capitals(table: str, head: re.Match[str], columns: list[str], translation: Translation) -> list[str]:
    """Return the statements that rename new columns to their written names.  head: the start of the statement, as `_TABLE` finds it."""
    names = [name for name in columns if name[0] != '"' and name != unquoted(name)]
    if not names:
        return []
    if head["if"] and translation.ask(f"SELECT 1 WHERE to_regclass({quoted_text(table)}) IS NOT NULL", Wanted.ROWS):
        return []
    if head["options"] is not None and "." not in head["table"]:
        table = schema_of_new_table(translation, is_temporary="temp" in head["options"].lower()) + table
    return [f"ALTER TABLE {table} RENAME COLUMN {name} TO {quoted_name(name)}" for name in names]


def schema_of_new_table(translation: Translation, *, is_temporary: bool) -> str:
    """Return the schema in which CREATE TABLE puts a table, with a dot.  The search path may lead to another table of its name."""
    [(current,)] = translation.ask("SELECT coalesce(current_schema()::text, 'public')", Wanted.ROWS)
    return "pg_temp." if is_temporary else f"{quoted_name(current)}."


def _item_starts(words: str, start: int) -> Iterator[int]:
    """Yield where each item of a list with commas begins."""
    yield start
    depth = 0
    for sign in re.compile(r"[][(),]").finditer(words, start):
        depth += (sign[0] in "([") - (sign[0] in ")]")
        if depth < 0:
            return
        if depth == 0 and sign[0] == ",":
            yield sign.end()


def _with_stored_names(text: str, pattern: re.Pattern[str], translation: Translation) -> str:
    head = _TABLE.match(masked(text))
    created = head and head["options"] is not None and _last_name(written(text, head, "table"))

    def resolved(found: re.Match[str]) -> str | None:
        table, names = written(text, found, "table"), written(text, found, "names")
        if _last_name(table) == created:
            return None
        stored = [name for name, _ in translation.ask(f"SELECT * FROM {table}")]
        folded = {name.lower(): quoted_name(name) for name in stored}

        def spelled(word: re.Match[str]) -> str | None:
            name = unquoted(written(names, word))
            return None if name in stored else folded.get(name.lower())

        return text[found.start() : found.start("names")] + substituted(_NAME, names, spelled) + text[found.end("names") : found.end()]

    return substituted(pattern, text, resolved)


def _last_name(table: str) -> str:
    return unquoted(written(table, list(_NAME.finditer(masked(table)))[-1]))
