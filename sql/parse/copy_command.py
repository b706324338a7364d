"""Parses COPY as PostgreSQL's clients send it: rows as text, as csv or in binary, to and from the client.

    COPY t [(a, b)] FROM STDIN [[WITH] (FORMAT csv, HEADER)]
    COPY t [(a, b)] | (SELECT …) TO STDOUT [[WITH] CSV HEADER]

Not here: the form that a node runs, whose rows are Arrow (`copy_statement`).
"""

import msgspec
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.names import quoted_name
from dsdb.sql.parse.statement_tokens import split_statements, tokenize_statements
from dsdb.sql.parse.token_fixes import fix_literals
from dsdb.sql.parse.word_reader import Words, keyword

_TEXTS = frozenset({"DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING"})
_SWITCHES = {"TRUE": True, "ON": True, "1": True, "FALSE": False, "OFF": False, "0": False}
_FILE_HINT = "psql's \\copy reads and writes files of the client."


class CopyFormat(msgspec.Struct, frozen=True, kw_only=True):
    """How rows are written: as text, as csv, or in binary.  null: the spelling of NULL; quote, escape: only in csv."""

    is_binary: bool = False
    is_csv: bool = False
    delimiter: str = "\t"
    null: str = "\\N"
    has_header: bool = False
    quote: str = '"'
    escape: str = '"'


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
    """Split a text into its statements, with each COPY parsed; None if no statement is a COPY.

    Blanks stand for the text before a statement, so that the positions in errors are those in the whole text.

    Raises SqlSyntaxError, InvalidParameterError, FeatureNotSupportedError.
    """
    groups = list(split_statements(fix_literals(tokenize_statements(text), text)))
    if not any(keyword(group[0]) == "COPY" for group in groups):
        return None
    return [
        _parse(group, text) if keyword(group[0]) == "COPY" else " " * group[0].start + text[group[0].start : group[-1].end + 1]
        for group in groups
    ]


def _parse(tokens: list[Token], text: str) -> CopyCommand:
    words = Words(tokens)
    table, query, columns = "", "", []
    if words.peek() == "(":
        begin, depth = words.index, 0
        while words.peek() and (depth or words.index == begin):
            depth += {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(tokens[words.index].token_type, 0)
            words.index += 1
        query = text[tokens[begin].end + 1 : tokens[words.index - 1].start]
    else:
        table = ".".join(map(quoted_name, words.name()))
        if words.take("("):
            columns.append(words.word())
            while words.take(","):
                columns.append(words.word())
            words.expect(")")
    is_from = not query and words.take("FROM")
    if not is_from:
        words.expect("TO")
    if words.peek() == "PROGRAM" or _is_string(words):
        raise FeatureNotSupportedError("a node neither reads nor writes files for COPY", hint=_FILE_HINT)
    words.expect("STDIN" if is_from else "STDOUT")
    words.take("WITH")
    found = _listed_options(words) if words.take("(") else _plain_options(words)
    words.end()
    return CopyCommand(table=table, columns=tuple(columns), query=query, is_from=is_from, format=_format(found))


def _listed_options(words: Words) -> dict[str, str | bool]:
    found: dict[str, str | bool] = {}
    while True:
        name = words.word().upper()
        if name in found:
            raise SqlSyntaxError("conflicting or redundant options")
        if name == "FORMAT":
            found[name] = words.string() if _is_string(words) else words.word()
        elif name == "HEADER":
            found[name] = _SWITCHES.get(words.peek_value(), True)
            words.index += words.peek_value() in _SWITCHES
        elif name in _TEXTS:
            found[name] = words.string()
        else:
            raise FeatureNotSupportedError(f"COPY does not know the option {name} here")
        if words.take(")"):
            return found
        words.expect(",")


def _plain_options(words: Words) -> dict[str, str | bool]:
    """Parse the older form: DELIMITER AS ';' CSV HEADER."""
    found: dict[str, str | bool] = {}
    while name := words.peek():
        words.index += 1
        if name in ("CSV", "BINARY"):
            found["FORMAT"] = name
        elif name == "HEADER":
            found[name] = True
        elif name in _TEXTS:
            words.take("AS")
            found[name] = words.string()
        else:
            words.index -= 1
            raise words.error()
    return found


def _is_string(words: Words) -> bool:
    return words.index < len(words.tokens) and words.tokens[words.index].token_type is TokenType.STRING


def _format(options: dict[str, str | bool]) -> CopyFormat:
    name = str(options.get("FORMAT", "text")).lower()
    if name not in ("text", "csv", "binary"):
        raise InvalidParameterError(f'COPY format "{name}" not recognized', hint="Use csv, text or binary.")
    if str(options.get("ENCODING", "utf8")).lower().replace("-", "") not in ("utf8", "unicode"):
        raise FeatureNotSupportedError("the rows of COPY are UTF-8")
    if name == "binary":
        if others := sorted(options.keys() - {"FORMAT", "ENCODING"}):
            raise SqlSyntaxError(f"cannot specify {others[0]} in BINARY mode")
        return CopyFormat(is_binary=True)
    is_csv = name == "csv"
    if not is_csv and options.keys() & {"QUOTE", "ESCAPE"}:
        raise FeatureNotSupportedError("COPY quote and escape are available only in CSV mode")
    quote = str(options.get("QUOTE", '"'))
    found = CopyFormat(
        is_csv=is_csv,
        delimiter=str(options.get("DELIMITER", "," if is_csv else "\t")),
        null=str(options.get("NULL", "" if is_csv else "\\N")),
        has_header=bool(options.get("HEADER", False)),
        quote=quote,
        escape=str(options.get("ESCAPE", quote)),
    )
    for what, character in (("delimiter", found.delimiter), ("quote", found.quote), ("escape", found.escape)):
        if len(character.encode()) != 1 or character in "\r\n":
            raise InvalidParameterError(f"COPY {what} must be a single one-byte character, and no end of line")
    if found.delimiter in found.null or (is_csv and found.delimiter == found.quote):
        raise InvalidParameterError("COPY delimiter must not be the quote, nor appear in the NULL specification")
    return found
