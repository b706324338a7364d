"""Parses COPY as PostgreSQL's clients send it: rows as text, as csv or in binary, to and from the client.

    COPY t [(a, b)] FROM STDIN [[WITH] (FORMAT csv, HEADER)]
    COPY t [(a, b)] | (SELECT …) TO STDOUT [[WITH] CSV HEADER]

Not here: the form that a node runs, whose rows are Arrow (`copy_statement`).
"""

import re
from collections.abc import Iterator
from typing import TypeAlias

import msgspec
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.statement_tokens import tokenize_statements
from dsdb.sql.parse.token_fixes import fix_literals
from dsdb.sql.parse.word_reader import Words
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.scanner import statement_spans
from dsdb.sql.types.encodings import python_encoding

_COPY = re.compile(r"copy(?![\w$])", re.IGNORECASE)
_TEXTS = frozenset({"DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING"})
_LISTS = frozenset({"FORCE_QUOTE", "FORCE_NULL", "FORCE_NOT_NULL"})
_SWITCHES = {"TRUE": True, "ON": True, "1": True, "FALSE": False, "OFF": False, "0": False}
_Value: TypeAlias = str | bool | tuple[str, ...]
_Options: TypeAlias = dict[str, _Value]
_FILE_HINT = "psql's \\copy reads and writes files of the client."


class CopyFormat(msgspec.Struct, frozen=True, kw_only=True):
    """How rows are written: as text, as csv, or in binary.

    null: the spelling of NULL; encoding: Python's name of it; matches_header: the header must name the columns.  Only in csv: quote,
    escape, and the columns of FORCE_QUOTE (quotes_all: `*`), FORCE_NULL and FORCE_NOT_NULL.
    """

    is_binary: bool = False
    is_csv: bool = False
    delimiter: str = "\t"
    null: str = "\\N"
    has_header: bool = False
    quote: str = '"'
    escape: str = '"'
    encoding: str = "utf-8"
    matches_header: bool = False
    force_quote: tuple[str, ...] = ()
    quotes_all: bool = False
    force_null: tuple[str, ...] = ()
    not_null: tuple[str, ...] = ()


class CopyCommand(msgspec.Struct, frozen=True, kw_only=True):
    """A parsed COPY.  table: as written in SQL, "" for a query; columns: () for all; query: the text in parentheses."""

    table: str
    columns: tuple[str, ...]
    query: str
    is_from: bool
    format: CopyFormat

    @property
    def selection(self) -> str:
        """Return the query whose rows have the columns to copy."""
        return self.query or f"SELECT {', '.join(map(quoted_name, self.columns)) or '*'} FROM {self.table}"

    @property
    def statement(self) -> str:
        """Return the text of the COPY … FROM STDIN that a node runs."""
        columns = f" ({', '.join(map(quoted_name, self.columns))})" if self.columns else ""
        return f"COPY {self.table}{columns} FROM STDIN"


def split_copies(text: str) -> list[CopyCommand | str] | None:
    """Split a text into its COPY statements, parsed, and the texts between them; None if no statement is a COPY.

    Blanks stand for the text before a part, so that the positions in errors are those in the whole text.

    Raises SqlSyntaxError, InvalidParameterError, FeatureNotSupportedError.
    """
    parts: list[CopyCommand | str] = []
    begin = 0
    for start, end in statement_spans(text):
        if _COPY.match(text, start):
            own = " " * start + text[start:end]
            parts += [" " * begin + text[begin:start], _parse(fix_literals(tokenize_statements(own), own), own)]
            begin = end
    parts.append(" " * begin + text[begin:])
    return [part for part in parts if not isinstance(part, str) or next(statement_spans(part), None)] if begin else None


def _parse(tokens: list[Token], text: str) -> CopyCommand:
    words = Words(tokens)
    table, query, columns = "", "", tuple[str, ...]()
    if words.peek() == "(":
        begin, depth = words.index, 0
        while words.peek() and (depth or words.index == begin):
            depth += {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(tokens[words.index].token_type, 0)
            words.index += 1
        query = text[tokens[begin].end + 1 : tokens[words.index - 1].start]
    else:
        table = ".".join(map(quoted_name, words.name()))
        if words.take("("):
            columns = _names(words)
            words.expect(")")
    is_from = not query and words.take("FROM")
    if not is_from:
        words.expect("TO")
    if words.peek() == "PROGRAM" or _is_string(words):
        raise FeatureNotSupportedError("a node neither reads nor writes files for COPY", hint=_FILE_HINT)
    words.expect("STDIN" if is_from else "STDOUT")
    return CopyCommand(table=table, columns=columns, query=query, is_from=is_from, format=_parse_format(words, is_from=is_from))


def parse_format(options: str, *, is_from: bool) -> CopyFormat:
    """Parse the options of a COPY.  Raises as `split_copies` does."""
    text = f"COPY {options}"
    return _parse_format(Words(fix_literals(tokenize_statements(text), text)), is_from=is_from)


def _parse_format(words: Words, *, is_from: bool) -> CopyFormat:
    words.take("WITH")
    found: _Options = {}
    for name, value in _listed_options(words) if words.take("(") else _plain_options(words):
        if name in found:
            raise SqlSyntaxError("conflicting or redundant options")
        found[name] = value
    if words.peek() == "WHERE":
        if not is_from:
            raise SqlSyntaxError("WHERE clause not allowed with COPY TO", hint="Write COPY (SELECT ... WHERE ...) TO.")
        raise FeatureNotSupportedError("COPY ... WHERE is not supported", hint="Copy into a temporary table, and insert from there.")
    words.end()
    # Loaded rows need no later vacuum, so FREEZE has nothing to do.
    found.pop("FREEZE", None)
    return _format(found, is_from=is_from)


def _names(words: Words) -> tuple[str, ...]:
    names = [words.word()]
    while words.take(","):
        names.append(words.word())
    return tuple(names)


def _listed_options(words: Words) -> Iterator[tuple[str, _Value]]:
    while True:
        name = words.word().upper()
        if name == "FORMAT" or name in _TEXTS:
            yield name, words.string() if _is_string(words) else words.word()
        elif name in ("HEADER", "FREEZE"):
            yield name, _switch(words, name)
        elif name == "FORCE_QUOTE" and words.take("*"):
            yield name, True
        elif name in _LISTS:
            words.expect("(")
            yield name, _names(words)
            words.expect(")")
        else:
            raise SqlSyntaxError(f'option "{name.lower()}" not recognized')
        if words.take(")"):
            return
        words.expect(",")


def _switch(words: Words, name: str) -> bool | str:
    if words.peek() in (",", ")", ""):
        return True
    value = words.peek_value()
    if value not in _SWITCHES and (name, value) != ("HEADER", "MATCH"):
        raise SqlSyntaxError(f"{name.lower()} requires a Boolean value" + (' or "match"' if name == "HEADER" else ""))
    words.index += 1
    return _SWITCHES.get(value, value)


def _plain_options(words: Words) -> Iterator[tuple[str, _Value]]:
    """Parse the older form: DELIMITER AS ';' CSV HEADER FORCE NOT NULL a, b."""
    while (name := words.peek()) not in ("", "WHERE"):
        if words.take("CSV") or words.take("BINARY"):
            yield "FORMAT", name
        elif words.take("HEADER") or words.take("FREEZE"):
            yield name, True
        elif name in _TEXTS:
            words.take(name)
            words.take("AS")
            yield name, words.string()
        else:
            listed = next((option for option in sorted(_LISTS) if words.take(*option.split("_"))), None)
            if listed is None:
                raise words.error()
            yield listed, (listed == "FORCE_QUOTE" and words.take("*")) or _names(words)


def _is_string(words: Words) -> bool:
    return words.index < len(words.tokens) and words.tokens[words.index].token_type is TokenType.STRING


def _format(options: _Options, *, is_from: bool) -> CopyFormat:
    name = str(options.get("FORMAT", "text")).lower()
    if name not in ("text", "csv", "binary"):
        raise InvalidParameterError(f'COPY format "{name}" not recognized', hint="Use csv, text or binary.")
    encoding = python_encoding(str(options.get("ENCODING", "utf8")))
    if encoding is None:
        raise InvalidParameterError('argument to option "encoding" must be a valid encoding name')
    if name == "binary":
        if others := sorted(option for option in options.keys() - {"FORMAT", "ENCODING"} if options[option] is not False):
            raise SqlSyntaxError(f"cannot specify {others[0]} in BINARY mode")
        if encoding != "utf-8":
            raise FeatureNotSupportedError("the texts of a binary COPY are UTF-8")
        return CopyFormat(is_binary=True)
    is_csv = name == "csv"
    _check_use(options, is_csv=is_csv, is_from=is_from)
    quote, lists = str(options.get("QUOTE", '"')), {option: value for option, value in options.items() if isinstance(value, tuple)}
    found = CopyFormat(
        is_csv=is_csv,
        delimiter=str(options.get("DELIMITER", "," if is_csv else "\t")),
        null=str(options.get("NULL", "" if is_csv else "\\N")),
        has_header=bool(options.get("HEADER", False)),
        quote=quote,
        escape=str(options.get("ESCAPE", quote)),
        encoding=encoding,
        matches_header=options.get("HEADER") == "MATCH",
        force_quote=lists.get("FORCE_QUOTE", ()),
        quotes_all=options.get("FORCE_QUOTE") is True,
        force_null=lists.get("FORCE_NULL", ()),
        not_null=lists.get("FORCE_NOT_NULL", ()),
    )
    _check_signs(found)
    return found


def _check_use(options: _Options, *, is_csv: bool, is_from: bool) -> None:
    for option in sorted(options.keys() & {"QUOTE", "ESCAPE", *_LISTS}):
        words = option.lower().replace("_", " ")
        if not is_csv:
            raise FeatureNotSupportedError(f"COPY {words} available only in CSV mode")
        if option in _LISTS and is_from == (option == "FORCE_QUOTE"):
            raise FeatureNotSupportedError(f"COPY {words} only available using COPY {'TO' if is_from else 'FROM'}")
    if options.get("HEADER") == "MATCH" and not is_from:
        raise FeatureNotSupportedError('cannot use "match" with HEADER in COPY TO')


def _check_signs(form: CopyFormat) -> None:
    for what, character in (("delimiter", form.delimiter), ("quote", form.quote), ("escape", form.escape)):
        if len(character.encode()) != 1:
            raise FeatureNotSupportedError(f"COPY {what} must be a single one-byte character")
        if character in "\r\n":
            raise InvalidParameterError(f"COPY {what} cannot be newline or carriage return")
    if "\r" in form.null or "\n" in form.null:
        raise InvalidParameterError("COPY null representation cannot use newline or carriage return")
    if not form.is_csv and form.delimiter in "\\.abcdefghijklmnopqrstuvwxyz0123456789":
        raise InvalidParameterError(f'COPY delimiter cannot be "{form.delimiter}"')
    if form.is_csv and form.delimiter == form.quote:
        raise InvalidParameterError("COPY delimiter and quote must be different")
    if form.delimiter in form.null or (form.is_csv and form.quote in form.null):
        raise FeatureNotSupportedError("COPY delimiter and quote must not appear in the NULL specification")
