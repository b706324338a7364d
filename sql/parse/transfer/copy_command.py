"""Parses COPY, for nodes and for our driver.  All forms begin alike, and differ in their files and options.

    COPY t [(a, b)] FROM … | COPY t [(a, b)] TO … | COPY (SELECT …) TO …               `take_head`

    … STDIN | STDOUT [[WITH] (FORMAT csv, HEADER) | [WITH] CSV HEADER]                 PostgreSQL's clients send this to a node
    … STDIN | STDOUT | 'file', with the options of `dsdb.files.options`                our driver runs this itself; also IMPORT INTO t FROM
    … STDIN, with Arrow rows                                                           both become this, which the executor runs (`loads`)

Invariants:
- This module does not load sqlglot, which would take a client longer than most loads.  A query is parsed when it runs.

Not here: the meaning of PostgreSQL's options (`copy_format`).
"""

import re

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import SWITCHES, Cursor, TableName, repeated_option
from dsdb.sql.parse.tokenizer import TokenKind, tokenize
from dsdb.sql.parse.transfer.copy_format import ALL_COLUMNS, COLUMN_OPTIONS, CopyFormat, CopyOptions, OptionValue, format_of
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.scanner import statement_spans

_COPY = re.compile(r"copy(?![\w$])", re.IGNORECASE)
_TEXTS = frozenset({"DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING"})
_LISTED_TEXTS = _TEXTS | {"FORMAT", "DEFAULT", "ON_ERROR", "LOG_VERBOSITY"}
"""The options with a text in the form without parentheses, and in that with them."""
_CLIENT_SWITCHES = frozenset({"HEADER", "FREEZE", "RESUMABLE", "UPSERT", "IGNORE_EXTRA"})
_POSTGRES_ONLY = frozenset({"FORCE", *COLUMN_OPTIONS, "DEFAULT", "ON_ERROR", "LOG_VERBOSITY", "REJECT_LIMIT"})
"""With one of these or HEADER MATCH, our driver reads all options as PostgreSQL does, and takes its defaults."""
_QUOTED = (TokenKind.STRING, TokenKind.QUOTED_NAME)


class CopyHead(msgspec.Struct, frozen=True):
    """What a COPY copies.  name: the table, () for a query; columns: () for all; query: the text in parentheses."""

    name: TableName
    columns: tuple[str, ...]
    query: str
    is_from: bool

    @property
    def table(self) -> str:
        """The table as SQL text."""
        return ".".join(map(quoted_name, self.name))


class CopyCommand(CopyHead, frozen=True):
    """A COPY of one of PostgreSQL's clients.  where: its clause WHERE, after a blank."""

    format: CopyFormat
    where: str = ""

    @property
    def statement(self) -> str:
        """The text of the COPY … FROM STDIN that the executor runs."""
        columns = f" ({', '.join(map(quoted_name, self.columns))})" if self.columns else ""
        return f"COPY {self.table}{columns} FROM STDIN{self.format.values}{self.where}"


class DriverCopy(CopyHead, frozen=True):
    """A COPY or IMPORT that our driver runs.

    file: None for STDIN and STDOUT.  options: by name in lower case.  format: instead of those, if some options are PostgreSQL's alone.
    """

    file: str | None
    options: dict[str, str]
    format: CopyFormat | None = None
    where: str = ""
    """As of `CopyCommand`."""


def split_copies(text: str) -> list[CopyCommand | str] | None:
    """Split a text into its COPY statements, parsed, and the texts between them; None if no statement is a COPY.

    Blanks stand for the text before a part, so that the positions in errors are those in the whole text.

    Raises SqlSyntaxError, InvalidParameterError, FeatureNotSupportedError.
    """
    parts: list[CopyCommand | str] = []
    begin = 0
    for start, end in statement_spans(text):
        if _COPY.match(text, start):
            parts += [" " * begin + text[begin:start], parse_postgres_copy(" " * start + text[start:end])]
            begin = end
    parts.append(" " * begin + text[begin:])
    return [part for part in parts if not isinstance(part, str) or next(statement_spans(part), None)] if begin else None


def parse_postgres_copy(sql: str) -> CopyCommand:
    """Parse one COPY of PostgreSQL's clients.  Raises as `split_copies` does."""
    cursor = Cursor(tokenize(sql), sql)
    cursor.expect("COPY")
    head = take_head(cursor)
    if cursor.peek() == "PROGRAM" or cursor.kind() is TokenKind.STRING:
        hint = "psql's \\copy reads and writes files of the client."
        raise FeatureNotSupportedError("a node neither reads nor writes files for COPY", hint=hint)
    cursor.expect("STDIN" if head.is_from else "STDOUT")
    cursor.take("WITH")
    return CopyCommand(
        head.name, head.columns, head.query, head.is_from, _take_format(cursor, is_from=head.is_from), _take_where(cursor, head)
    )


def parse_driver_copy(sql: str) -> DriverCopy:
    """Parse a COPY or IMPORT INTO for our driver.  Raises as `split_copies` does."""
    tokens = tokenize(sql, checks_numbers=False)
    cursor = Cursor(tokens[:-1] if tokens and tokens[-1].word == ";" else tokens, sql)
    if not (is_import := cursor.take("IMPORT", "INTO")):
        cursor.expect("COPY")
    head = take_head(cursor)
    file = cursor.string() if cursor.kind() is TokenKind.STRING else None
    if file is None and not cursor.take("STDIN" if head.is_from else "STDOUT"):
        raise cursor.error("COPY is FROM a file or STDIN, and TO a file or TO STDOUT.")
    cursor.take("WITH")
    begin, fields = cursor.index, (head.name, head.columns, head.query, head.is_from)
    if (options := _take_driver_options(cursor, is_import=is_import)) is not None:
        return DriverCopy(*fields, file, {"resumable": "true", **options} if is_import else options, where=_take_where(cursor, head))
    cursor.index = begin
    return DriverCopy(*fields, file, {}, _take_format(cursor, is_from=head.is_from), _take_where(cursor, head))


def take_head(cursor: Cursor) -> CopyHead:
    """Take what follows the word COPY, up to and with FROM or TO."""
    if cursor.peek() != "(":
        return CopyHead(cursor.name(), cursor.columns(), "", cursor.expect_one("FROM", "TO") == "FROM")
    begin, depth = cursor.index, 0
    while cursor.peek() and (depth or cursor.index == begin):
        depth += {"(": 1, ")": -1}.get(cursor.peek(), 0)
        cursor.index += 1
    query = cursor.text_from(begin)[1:-1]
    if not cursor.take("TO"):
        raise cursor.error("Rows are copied FROM a file into a table, not a query." if cursor.peek() == "FROM" else None)
    return CopyHead((), (), query, is_from=False)


def _take_where(cursor: Cursor, head: CopyHead) -> str:
    """Take the rest of a COPY after its options.  The node parses the condition."""
    begin = cursor.index
    if cursor.take("WHERE"):
        if not head.is_from:
            raise SqlSyntaxError("WHERE clause not allowed with COPY TO", hint="Write COPY (SELECT ... WHERE ...) TO.")
        while cursor.peek() not in ("", ";"):
            cursor.index += 1
    cursor.end()
    return f" {cursor.text_from(begin)}" if cursor.index > begin else ""


# ---- PostgreSQL's options ----


def _take_format(cursor: Cursor, *, is_from: bool) -> CopyFormat:
    found: CopyOptions = {}

    def take_option(*, is_listed: bool = True) -> None:
        name, value = _listed_option(cursor) if is_listed else _plain_option(cursor)
        if name in found:
            raise repeated_option()
        found[name] = value

    if cursor.peek() == "(":
        cursor.wrapped_list(take_option)
    else:
        while cursor.peek() not in ("", "WHERE"):
            take_option(is_listed=False)
    # Loaded rows need no later vacuum, so FREEZE has nothing to do.
    found.pop("FREEZE", None)
    return format_of(found, is_from=is_from)


def _listed_option(cursor: Cursor) -> tuple[str, OptionValue]:
    name = cursor.word().upper()
    if name in _LISTED_TEXTS:
        return name, cursor.string() if cursor.kind() is TokenKind.STRING else cursor.word()
    if name == "REJECT_LIMIT":
        return name, cursor.take_one("-") + str(cursor.integer())
    if name in COLUMN_OPTIONS:
        return name, ALL_COLUMNS if cursor.take("*") else tuple(cursor.wrapped_list(cursor.word))
    if name not in ("HEADER", "FREEZE"):
        raise SqlSyntaxError(f'option "{name.lower()}" not recognized')
    if cursor.peek() in (",", ")", ""):
        return name, True
    value = cursor.peek_value()
    if value not in SWITCHES and (name, value) != ("HEADER", "MATCH"):
        raise SqlSyntaxError(f"{name.lower()} requires a Boolean value" + (' or "match"' if name == "HEADER" else ""))
    cursor.index += 1
    return name, SWITCHES.get(value, value)


def _plain_option(cursor: Cursor) -> tuple[str, OptionValue]:
    """Take an option of the older form: DELIMITER AS ';' CSV HEADER FORCE NOT NULL a, b."""
    if name := cursor.take_one("CSV", "BINARY"):
        return "FORMAT", name
    if name := cursor.take_one("HEADER", "FREEZE"):
        return name, True
    if name := cursor.take_one(*_TEXTS):
        cursor.take("AS")
        return name, cursor.string()
    for name in COLUMN_OPTIONS:
        if cursor.take(*name.split("_")):
            return name, ALL_COLUMNS if name == "FORCE_QUOTE" and cursor.take("*") else tuple(cursor.listed(cursor.word))
    raise cursor.error()


# ---- The driver's options ----


def _take_driver_options(cursor: Cursor, *, is_import: bool) -> dict[str, str] | None:
    """Take options of any name, in parentheses or not.  Commas are optional, as are AS or `=` before a value, and its quotes.

    Return None at an option that only PostgreSQL has.
    """
    is_listed, found = cursor.take("("), dict[str, str]()
    while cursor.peek() not in ("", ")", "WHERE"):
        if found and cursor.take(","):
            continue
        name = cursor.word().upper()
        if not is_import and (name in _POSTGRES_ONLY or (name, cursor.peek_value()) == ("HEADER", "MATCH")):
            return None
        if name in ("CSV", "TEXT", "BINARY") and not is_listed:
            name, value = "FORMAT", name
        else:
            value = _driver_value(cursor, name)
        if name.lower() in found:
            raise SqlSyntaxError(f"the option {name} is there twice")
        found[name.lower()] = value.lower() if name == "FORMAT" else value
    if is_listed:
        cursor.expect(")")
    return found


def _driver_value(cursor: Cursor, name: str) -> str:
    """Take the value of an option; "true" for a switch without one.  A value without quotes, such as utf-16le, ends at a blank."""
    cursor.take_one("AS", "=")
    if name in _CLIENT_SWITCHES and cursor.peek_value() not in SWITCHES:
        return "true"
    if cursor.peek() in ("", ",", "(", ")"):
        raise SqlSyntaxError(f"the option {name} has no value")
    first = cursor.tokens[cursor.index]
    cursor.index += 1
    if first.kind in _QUOTED:
        return first.text
    end = first.end + 1
    while cursor.peek() not in ("", ",", "(", ")") and cursor.kind() not in _QUOTED and cursor.tokens[cursor.index].start == end:
        end = cursor.tokens[cursor.index].end + 1
        cursor.index += 1
    return cursor.sql[first.start : end].removeprefix("=")  # `=|` is one token
