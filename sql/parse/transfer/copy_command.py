"""Parses COPY as PostgreSQL's clients send it: rows as text, as csv or in binary, to and from the client.

    COPY t [(a, b)] FROM STDIN [[WITH] (FORMAT csv, HEADER)]
    COPY t [(a, b)] | (SELECT …) TO STDOUT [[WITH] CSV HEADER]

Not here: the form that a node runs, whose rows are Arrow (`loads`).
"""

import re
from collections.abc import Iterator
from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import SWITCHES, is_string, repeated_option, take_text
from dsdb.sql.parse.tokenizer import tokenize
from dsdb.sql.parse.transfer.loads import VERBOSITIES, ValueOptions
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.scanner import statement_spans
from dsdb.sql.types.encodings import python_encoding

_COPY = re.compile(r"copy(?![\w$])", re.IGNORECASE)
_TEXTS = frozenset({"DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING"})
_NEWER_TEXTS = frozenset({"DEFAULT", "ON_ERROR", "LOG_VERBOSITY"})
"""Only the form in parentheses has these."""
ALL_COLUMNS = ("",)
"""Stands for `*` in a list of columns."""
_LISTS = frozenset({"FORCE_QUOTE", "FORCE_NULL", "FORCE_NOT_NULL"})
_Value: TypeAlias = str | bool | tuple[str, ...]
_Options: TypeAlias = dict[str, _Value]
_FILE_HINT = "psql's \\copy reads and writes files of the client."


class CopyFormat(msgspec.Struct, frozen=True, kw_only=True):
    """How rows are written: as text, as csv, or in binary.

    null: the spelling of NULL; encoding: Python's name of it; matches_header: the header must name the columns.  Only in csv: quote,
    escape, and the columns of FORCE_QUOTE (quotes_all: `*`), FORCE_NULL and FORCE_NOT_NULL.  default: the spelling of a column's default.
    """

    is_binary: bool = False
    is_csv: bool = False
    delimiter: str = "\t"
    null: str = "\\N"
    has_header: bool = False
    quote: str = '"'
    escape: str = '"'
    encoding: str = "utf-8"
    names_encoding: bool = False
    """Whether the statement has ENCODING.  Otherwise that of the client counts."""
    matches_header: bool = False
    force_quote: tuple[str, ...] = ()
    quotes_all: bool = False
    force_null: tuple[str, ...] = ()
    not_null: tuple[str, ...] = ()
    default: str | None = None
    values: ValueOptions = ValueOptions()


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
        return f"COPY {self.table}{columns} FROM STDIN{self.format.values}"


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
            parts += [" " * begin + text[begin:start], _parse(Parser(tokenize(own), own))]
            begin = end
    parts.append(" " * begin + text[begin:])
    return [part for part in parts if not isinstance(part, str) or next(statement_spans(part), None)] if begin else None


def _parse(parser: Parser) -> CopyCommand:
    parser.expect("COPY")
    table, query, columns = "", "", tuple[str, ...]()
    if parser.peek() == "(":
        # The query is parsed when it runs.
        begin, depth = parser.index, 0
        while parser.peek() and (depth or parser.index == begin):
            depth += {"(": 1, ")": -1}.get(parser.peek(), 0)
            parser.index += 1
        query = parser.text_from(begin)[1:-1]
    else:
        table, columns = ".".join(map(quoted_name, parser.name())), parser.columns()
    is_from = bool(table) and parser.take("FROM")
    if not is_from:
        parser.expect("TO")
    if parser.peek() == "PROGRAM" or is_string(parser):
        raise FeatureNotSupportedError("a node neither reads nor writes files for COPY", hint=_FILE_HINT)
    parser.expect("STDIN" if is_from else "STDOUT")
    return CopyCommand(table=table, columns=columns, query=query, is_from=is_from, format=_parse_format(parser, is_from=is_from))


def parse_format(options: str, *, is_from: bool) -> CopyFormat:
    """Parse the options of a COPY.  Raises as `split_copies` does."""
    return _parse_format(Parser(tokenize(options), options), is_from=is_from)


def _parse_format(parser: Parser, *, is_from: bool) -> CopyFormat:
    parser.take("WITH")
    found: _Options = {}
    for name, value in _listed_options(parser) if parser.take("(") else _plain_options(parser):
        if name in found:
            raise repeated_option()
        found[name] = value
    if parser.peek() == "WHERE":
        if not is_from:
            raise SqlSyntaxError("WHERE clause not allowed with COPY TO", hint="Write COPY (SELECT ... WHERE ...) TO.")
        raise FeatureNotSupportedError("COPY ... WHERE is not supported", hint="Copy into a temporary table, and insert from there.")
    parser.end()
    # Loaded rows need no later vacuum, so FREEZE has nothing to do.
    found.pop("FREEZE", None)
    return _format(found, is_from=is_from)


def _listed_options(parser: Parser) -> Iterator[tuple[str, _Value]]:
    while True:
        name = parser.word().upper()
        if name == "FORMAT" or name in _TEXTS or name in _NEWER_TEXTS:
            yield name, take_text(parser, ())
        elif name == "REJECT_LIMIT":
            yield name, parser.take_one("-") + str(parser.integer())
        elif name in ("FORCE_NULL", "FORCE_NOT_NULL") and parser.take("*"):
            yield name, ALL_COLUMNS
        elif name in ("HEADER", "FREEZE"):
            yield name, _switch(parser, name)
        elif name == "FORCE_QUOTE" and parser.take("*"):
            yield name, True
        elif name in _LISTS:
            yield name, tuple(parser.wrapped_list(parser.word))
        else:
            raise SqlSyntaxError(f'option "{name.lower()}" not recognized')
        if parser.take(")"):
            return
        parser.expect(",")


def _switch(parser: Parser, name: str) -> bool | str:
    if parser.peek() in (",", ")", ""):
        return True
    value = parser.peek_value()
    if value not in SWITCHES and (name, value) != ("HEADER", "MATCH"):
        raise SqlSyntaxError(f"{name.lower()} requires a Boolean value" + (' or "match"' if name == "HEADER" else ""))
    parser.index += 1
    return SWITCHES.get(value, value)


def _plain_options(parser: Parser) -> Iterator[tuple[str, _Value]]:
    """Parse the older form: DELIMITER AS ';' CSV HEADER FORCE NOT NULL a, b."""
    while (name := parser.peek()) not in ("", "WHERE"):
        if parser.take("CSV") or parser.take("BINARY"):
            yield "FORMAT", name
        elif parser.take("HEADER") or parser.take("FREEZE"):
            yield name, True
        elif name in _TEXTS:
            parser.take(name)
            parser.take("AS")
            yield name, parser.string()
        else:
            listed = next((option for option in sorted(_LISTS) if parser.take(*option.split("_"))), None)
            if listed is None:
                raise parser.error()
            yield listed, (listed == "FORCE_QUOTE" and parser.take("*")) or tuple(parser.listed(parser.word))


def _format(options: _Options, *, is_from: bool) -> CopyFormat:
    name = str(options.get("FORMAT", "text")).lower()
    if name not in ("text", "csv", "binary"):
        raise InvalidParameterError(f'COPY format "{name}" not recognized', hint="Use csv, text or binary.")
    encoding = python_encoding(str(options.get("ENCODING", "utf8")))
    if encoding is None:
        raise InvalidParameterError('argument to option "encoding" must be a valid encoding name')
    values = _value_options(options, is_from=is_from)
    if name == "binary":
        harmless = {"FORMAT", "ENCODING", "LOG_VERBOSITY", *(() if values.skips_rows else ("ON_ERROR",))}
        if others := sorted(option for option in options.keys() - harmless if options[option] is not False):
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
        names_encoding="ENCODING" in options,
        matches_header=options.get("HEADER") == "MATCH",
        force_quote=lists.get("FORCE_QUOTE", ()),
        quotes_all=options.get("FORCE_QUOTE") is True,
        force_null=lists.get("FORCE_NULL", ()),
        not_null=lists.get("FORCE_NOT_NULL", ()),
        default=str(options["DEFAULT"]) if values.has_defaults else None,
        values=values,
    )
    _check_signs(found)
    return found


def _value_options(options: _Options, *, is_from: bool) -> ValueOptions:
    action, verbosity = str(options.get("ON_ERROR", "stop")).lower(), str(options.get("LOG_VERBOSITY", "default")).lower()
    most = int(str(options.get("REJECT_LIMIT", 0)))
    if not is_from and "ON_ERROR" in options:
        raise InvalidParameterError("COPY ON_ERROR cannot be used with COPY TO")
    if not is_from and "DEFAULT" in options:
        raise FeatureNotSupportedError("COPY DEFAULT cannot be used with COPY TO")
    if action not in ("stop", "ignore"):
        raise InvalidParameterError(f'COPY ON_ERROR "{action}" not recognized', hint="Use stop or ignore.")
    if verbosity.upper() not in VERBOSITIES:
        raise InvalidParameterError(f'COPY LOG_VERBOSITY "{verbosity}" not recognized', hint="Use default, verbose or silent.")
    if "REJECT_LIMIT" in options and most <= 0:
        raise InvalidParameterError(f"REJECT_LIMIT ({most}) must be greater than zero")
    if most and action != "ignore":
        raise InvalidParameterError("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE")
    return ValueOptions(skips_rows=action == "ignore", rejects_max=most, verbosity=verbosity, has_defaults="DEFAULT" in options)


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
    if form.default is None:
        return
    if "\r" in form.default or "\n" in form.default:
        raise InvalidParameterError("COPY default representation cannot use newline or carriage return")
    if form.default == form.null or form.delimiter in form.default or (form.is_csv and form.quote in form.default):
        raise FeatureNotSupportedError("the DEFAULT specification must differ from that of NULL, and have neither delimiter nor quote")
