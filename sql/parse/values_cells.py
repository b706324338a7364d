"""Cuts the rows of a long VALUES into cells without parsing them, at about a million cells a second.

    INSERT INTO t (a, b) VALUES (1, now()), (2, DEFAULT), … ON CONFLICT …       cells: 1 │ now() │ 2 │ DEFAULT │ …
    INSERT INTO t (a, b) VALUES (0,0)                       ON CONFLICT …       the text that the parser reads

Invariants:
- The parser's text has the length of the client's, so positions after the rows stay right.
- A VALUES has cells only if they mean the same one by one: no cell expands a star, and no `?` needs its number.
- Only queries and writes have cells, and no tree with cells is stored or printed.

Not here: parsing and binding one cell of each shape (`dsdb.sql.bind.queries.long_values`).
"""

import re
from array import array
from collections.abc import Sequence
from typing import NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.trees import START, Fact, find_all
from dsdb.sql.parse.writes import WRITES
from dsdb.sql.resources.limits import PARAMETERS_MAX
from dsdb.sql.text.fingerprint import LITERALS_MAX, SCANNED_CHARS_MAX, scan
from dsdb.sql.text.scanner import after_comments, find_unquoted, masked
from dsdb.sqlglot_copy import exp

TEXT_CHARS_MIN = 1_000
"""The parser reads shorter texts as fast."""
ROWS_MIN = 16
"""The parser reads fewer rows as fast, unless they are all that an INSERT has."""
_LISTS_MAX = 64
"""So many words VALUES of a statement are examined."""

_VERB = deferrable_pattern(r"(?:(insert)|with|select|update|delete|merge|values)\b|\(", re.IGNORECASE)
_VALUES = deferrable_pattern(r"values(?<![\w$]values)(?=\s*+(?:\(|--|/\*))", re.IGNORECASE)
_WORD = re.compile(r"[\w$]++")
_PLAIN = r"""[^'"$()\[\],;?/\-*]++|(?<![eE])'[^']*+'|"[^"]*+"|-(?!-)|\$[0-9]"""
_CELL = deferrable_pattern(rf"\s*+((?>(?:{_PLAIN}|\((?>(?:{_PLAIN}|,)*)\)|\[(?>(?:{_PLAIN}|,)*)\])+))(,|\)(?:\s*+,\s*+\()?)")
"""Matches a usual cell and what follows it.  `_cell_end` finds the end of any other."""
_LITERAL = deferrable_pattern(r"(?:-?[0-9.]++(?:e[+-]?[0-9]++)?|'[^']*+(?:''[^']*+)*'|null|true|false)\s*+", re.IGNORECASE)
_PARAMETER = re.compile(r"(?<![\w$])\$([0-9]{1,9})")
_STAR = re.compile(r"\.\s*+\*")


class ValuesCells(NamedTuple):
    """The rows of VALUES.

    texts: the cells, row after row.  starts: the offset of each in the statement's text.  width: the cells of a row.
    start, end: the span of all rows.  parameters: the highest number of a parameter in them.
    """

    texts: Sequence[str]
    starts: Sequence[int]
    width: int
    start: int
    end: int
    parameters: int

    def __deepcopy__(self, memo: object) -> "ValuesCells":
        """Let the copies of a tree share the cells."""
        return self

    @property
    def row_count(self) -> int:
        """The number of rows."""
        return len(self.texts) // self.width


CELLS = Fact[ValuesCells]("cells")
"""The rows of a parsed VALUES, for which its only row stands."""


def read_cells(sql: str) -> list[ValuesCells]:
    """Return the cells of each long VALUES in the first statement of a text.  Raises SqlSyntaxError."""
    verb = _VERB.match(sql, after_comments(sql)) if len(sql) > TEXT_CHARS_MIN else None
    if verb is None:
        return []
    # Short texts share their plans by fingerprint.  That seldom helps an INSERT of plain literals, whose signs and NULLs vary.
    is_shared = len(sql) <= SCANNED_CHARS_MAX and len(scan(sql)[1]) < LITERALS_MAX
    if is_shared and not verb[1]:
        return []
    found, at = [], 0
    for number in range(_LISTS_MAX):
        if (at := _after_values(sql, at)) == len(sql):
            break
        if sql.startswith("(", at) and (cells := _read_rows(sql, at)) is not None:
            is_long = cells.row_count >= ROWS_MIN and not is_shared
            if is_long or (verb[1] and not number and all(map(_LITERAL.fullmatch, cells.texts))):
                found.append(cells)
                at = cells.end
    return found


def without_rows(sql: str, lists: Sequence[ValuesCells]) -> str:
    """Return the text for the parser."""
    pieces, at = [], 0
    for cells in lists:
        pieces += [sql[at : cells.start], f"({','.join('0' * cells.width)})".ljust(cells.end - cells.start)]
        at = cells.end
    return "".join([*pieces, sql[at:]])


def attach_cells(tree: object, lists: Sequence[ValuesCells]) -> bool:
    """Put cells into the statement that the parser has made of `without_rows`.  Return False if it must read the whole text."""
    if not isinstance(tree, (exp.Query, exp.Values, *WRITES)):
        return False
    left = {cells.start + 1: cells for cells in lists}
    for values in find_all(tree, exp.Values):
        first = values.expressions[0].find(exp.Literal) if len(values.expressions) == 1 else None
        if first is not None and (cells := left.pop(START.get(first) or -1, None)) is not None:
            is_inserted = isinstance(values.parent, exp.Insert)
            has_clauses = any(values.args.get(name) for name in ("with_", "order", "limit", "offset"))
            if has_clauses if is_inserted else cells.row_count == 1:
                return False  # other rules decide the types of their literals
            CELLS.set(values, cells)
    return not left


def _after_values(sql: str, at: int) -> int:
    """Return the offset of what follows the next word VALUES of a statement, or the length of the text."""
    while (at := find_unquoted(sql, "vV;", at)) < len(sql) and sql[at] != ";":
        if (word := _VALUES.match(sql, at)) is not None:
            return after_comments(sql, word.end())
        # The next search must not begin within a word, where a letter could pass for the prefix of a string.
        at = _WORD.match(sql, at).end()  # type: ignore[union-attr]  # it matches at a letter
    return len(sql)


def _read_rows(sql: str, start: int) -> ValuesCells | None:
    texts: list[str] = []
    starts, match_cell = array("q"), _CELL.match
    at, width, row_begin = start + 1, 0, 0
    while True:
        if (cell := match_cell(sql, at)) is not None:
            text, separator = cell.groups()
            starts.append(cell.start(1))
            at = cell.end()
        elif (end := _cell_end(sql, at)) is not None:
            starts.append(at := after_comments(sql, at))
            text, separator, at = sql[at:end], sql[end], end + 1
        else:
            return None
        texts.append(text)
        if separator == ",":
            continue
        width = width or len(texts)
        if len(texts) - row_begin != width:
            raise SqlSyntaxError("VALUES lists must all be the same length", position=starts[row_begin] + 1)
        row_begin = len(texts)
        if separator == ")":
            comma = after_comments(sql, at)
            if not sql.startswith(",", comma) or not sql.startswith("(", following := after_comments(sql, comma + 1)):
                break
            at = following + 1
    highest = _highest_parameter(texts) if sql.find("$", start, at) >= 0 else 0
    return ValuesCells(texts, starts, width, start, at, highest) if highest <= PARAMETERS_MAX else None


def _cell_end(sql: str, start: int) -> int | None:
    """Return the offset of the comma or parenthesis after a cell; None if there is none, or the cell is unfit."""
    depth, at = 0, start
    while True:
        at = find_unquoted(sql, "()[],;?", at)
        sign = sql[at : at + 1]
        if sign in ("", ";", "?") or (sign == "]" and not depth):
            return None
        if sign in ",)" and not depth:
            is_fit = after_comments(sql, start) < at and (sql.find("*", start, at) < 0 or not _STAR.search(masked(sql[start:at])))
            return at if is_fit else None
        depth += (sign in "([") - (sign in ")]")
        at += 1


def _highest_parameter(texts: Sequence[str]) -> int:
    return max((int(number) for text in texts if "$" in text for number in _PARAMETER.findall(masked(text))), default=0)
