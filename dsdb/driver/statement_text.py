"""Simple checks of a statement's text.  If in doubt, they return the safe answer.

Not here: the parser (`dsdb.sql.parse.parser`), which the node uses.
"""

import re
from collections.abc import Sequence

from dsdb.errors import error_of
from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import SqlError
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.text.scanner import after_comments, is_in_body, masked, unquoted

LINE_CHARS_MAX = 120
"""A longer line of a statement is cut around the place of its error."""

_WORD = deferrable_pattern(r"[a-z]*", re.IGNORECASE)
_RETURNING = re.compile(r"(?<![\w$])returning(?![\w$])", re.IGNORECASE)
_PLACEHOLDER = deferrable_pattern(r"\?|(?<![\w$])\$\d")
_READING = frozenset({"select", "show", "values", "table", "read"})

_PARAMETER = r"(?:\?|\$\d+)(?:::[a-z]\w*(?:\ \w+)*(?:\(\s*\d+\s*(?:,\s*\d+\s*)?\))?(?:\[\])?)?"
_INSERT_ROW = rf"""\s*insert\s+into\s+                 # nothing clever: no comments, no sub-queries
        (?P<table>[\w."]+)\s*
        (?:\((?P<columns>[\w\s,"]*)\)\s*)?
        values\s*
        (?P<row>\((?:\s*{_PARAMETER}\s*,)*\s*{_PARAMETER}\s*\))"""
_INSERT_BEGIN = deferrable_pattern(_INSERT_ROW, re.IGNORECASE | re.VERBOSE)
_INSERT = deferrable_pattern(
    _INSERT_ROW + r"""\s*(?P<rest>(?:on\s+conflict\s*(?:\([\w\s,"]*\)\s*)?do\s+nothing\s*)?);?\s*""", re.IGNORECASE | re.VERBOSE
)
_ITEM = deferrable_pattern(r"(\?|\$\d+)([^?$]*?)\s*(?:,\s*(?=[?$])|\)$)")


def skip_comments(sql: str) -> str:
    """Return a statement without the space and the comments before it."""
    text = sql.lstrip()
    # Nearly all statements begin with a word, and this runs for each of them.
    return text[after_comments(text) :] if text[:1] in ("-", "/") else text


def first_word(sql: str) -> str:
    """Return the first word of a statement in lower case, or an empty string."""
    text = skip_comments(sql)
    at = 0
    while text.startswith("(", at):
        at = after_comments(text, at + 1)
    match = _WORD.match(text, at)
    return match[0].lower() if match else ""


def value_of(word: str) -> str:
    """Return the value of a literal or name as it is written in a statement.  Raises DatabaseError, as a node would."""
    try:
        return unquoted(word)
    except SqlError as error:
        raise error_of(error.sqlstate, error.message, hint=error.hint) from None


def error_line(sql: str, position: int | None) -> str | None:
    """Return the line at a position, which counts from 1, with a caret below.  None if the statement has a password."""
    if not sql or position is None or not 0 < position <= len(sql) + 1 or sql != without_passwords(sql):
        return None
    *earlier, before = sql[: position - 1].split("\n")
    line = (before + sql[position - 1 :].partition("\n")[0]).replace("\t", " ")
    start = max(0, min(len(before) - LINE_CHARS_MAX // 2, len(line) - LINE_CHARS_MAX))
    prefix, end = f"LINE {len(earlier) + 1}: {'...' if start else ''}", start + LINE_CHARS_MAX
    return f"{prefix}{line[start:end]}{'...' if end < len(line) else ''}\n{' ' * (len(prefix) + len(before) - start)}^"


def has_several(sql: str) -> bool:
    """Return whether something follows the first statement of a text."""
    if ";" not in sql:
        return False
    return any(not is_in_body(sql[: end.start()]) for end in re.finditer(";", masked(sql).rstrip().removesuffix(";")))


def has_returning(sql: str) -> bool:
    """Return whether a statement has a RETURNING clause."""
    return "returning" in sql.lower() and _RETURNING.search(masked(sql)) is not None


def may_take_parameters(sql: str) -> bool:
    """Return whether a text has a `$1`, or a `?`, which may also be an operator."""
    return _PLACEHOLDER.search(masked(sql)) is not None


def is_read_only(sql: str) -> bool:
    """Return whether a statement certainly writes nothing, apart from advancing sequences."""
    return first_word(sql) in _READING and not has_several(sql)


_COMMITTING = frozenset({"commit", "end", "alter", ""})


def may_commit(sql: str) -> bool:
    """Return whether a statement in a transaction may commit something: the transaction, or a change of its own (CREATE DATABASE)."""
    word = first_word(sql)
    is_of_database = word in ("create", "drop") and "database" in masked(sql).lower()
    return word in _COMMITTING or is_of_database or has_several(sql)


def is_pipelined(sql: str) -> bool:
    """Return whether a statement can be pipelined: it changes rows and returns none."""
    return first_word(sql) in ("insert", "update", "delete", "merge") and not has_returning(sql)


class InsertText:
    """An INSERT of one row of parameters, which can be extended to many rows.

    casts: a cast for each parameter of a row, such as `::JSON`, or an empty string.
    columns_query: a query whose result has the columns that the statement fills.
    """

    def __init__(self, table: str, columns: str | None, casts: Sequence[str], rest: str) -> None:
        self._head = f"INSERT INTO {table}" + (f" ({columns})" if columns is not None else "")
        self._row = f"({', '.join([f'?{cast}' for cast in casts])})"
        self._rest = rest
        self.table = table
        self.casts = casts
        self.columns_query = f"SELECT {columns or '*'} FROM {table} LIMIT 0"

    @property
    def width(self) -> int:
        """Number of parameters of a row."""
        return len(self.casts)

    def of_rows(self, rows: int) -> str:
        """Return the statement for a number of rows."""
        return f"{self._head} VALUES {', '.join([self._row] * rows)} {self._rest}".rstrip()

    def of_query(self, query: str) -> str:
        """Return the statement that inserts the rows of a query."""
        return f"{self._head} {query} {self._rest}".rstrip()


def insert_text(sql: str) -> InsertText | None:
    """Parse an INSERT of one row of parameters: all `?`, or `$1`, `$2`, … in this order.  Returns None for other statements."""
    match = _INSERT.fullmatch(sql)
    if match is None:
        return None
    items = _ITEM.findall(match["row"])
    parameters = [parameter for parameter, _ in items]
    if parameters != ["?"] * len(parameters) and parameters != [f"${number}" for number in range(1, len(parameters) + 1)]:
        return None
    return InsertText(match["table"], match["columns"], [cast for _, cast in items], match["rest"].strip())


def insert_of_rows(sql: str, parameters: int) -> InsertText | None:
    """Return the INSERT of one row for one of several, `VALUES (?, ?), (?, ?), …`; None for other statements."""
    begin = _INSERT_BEGIN.match(sql)
    insert = insert_text(begin[0]) if begin is not None else None
    if begin is None or insert is None or parameters % insert.width:
        return None
    row = "".join(begin["row"].split())
    return insert if "".join(sql[begin.end() :].split()) == f",{row}" * (parameters // insert.width - 1) else None
