"""Reads queries: the syntax of TSQUERY and to_tsquery(), and that of websearch_to_tsquery().

    text ─▶ operands and operators ─▶ each operand's lexemes ─▶ tree

A stop word leaves a gap in the tree.  A phrase keeps the width of its gaps: `fat <-> the <-> rat` becomes `'fat' <2> 'rat'`.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, lru_cache
from typing import NamedTuple, TypeAlias

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import ProgramLimitError, SqlSyntaxError
from dsdb.sql.text.characters import WORD_BLANKS
from dsdb.sql.text.unicode import members_of
from dsdb.sql.types.search.documents import LEXEME_BYTES_MAX, QUOTED, WEIGHTS, unescaped
from dsdb.sql.types.search.queries import AND, NOT, OR, PHRASE, PRECEDENCE, Query, Term, checked_distance, joined, negation

CACHED_QUERIES_MAX = 256
Analyzer: TypeAlias = Callable[[str], Sequence[str | None]]
"""Returns the lexeme at each position of a text; None for a stop word."""
_Token: TypeAlias = Term | tuple[str, int]
"""An operand as it is written, or an operator or parenthesis with a distance."""

_ENDS = f"{WORD_BLANKS}!&|()<"
"""The characters that end an operand."""
_OPERAND = deferrable_pattern(
    rf"[{WORD_BLANKS}]*(?:(?P<sign>[!(])|(?:{QUOTED}|(?P<bare>(?:[^'\\:{_ENDS}]|\\.)(?:[^\\:{_ENDS}]|\\.)*+))"
    r"(?::(?P<marks>[a-dA-D*]*))?)",
    re.DOTALL,
)
_OPERATOR = deferrable_pattern(f"[{WORD_BLANKS}]*(?:(?P<sign>[&|)])|<(?P<distance>-|[0-9]+)>(?=.))", re.DOTALL)
_WEB_OPERAND = deferrable_pattern(f'[{_ENDS}]*+(?:(?P<sign>-)|"(?P<phrase>[^"]*)"?|(?P<bare>.[^{_ENDS}":]*))', re.DOTALL)


@cache
def _web_operator() -> re.Pattern[str]:
    return re.compile(f"[{_ENDS}]*+(?:(?P<or>[oO][rR])(?=[^{members_of('L', 'N')}_-][{WORD_BLANKS}]*+.)|(?=.))", re.DOTALL)


class _Part(NamedTuple):
    """A query without its stop words.  before, after: the positions that these took at its ends; the same if nothing else is left."""

    query: Query | None
    before: int = 0
    after: int = 0


def read_query(text: str, analyze: Analyzer | None = None) -> Query | None:
    """Read a query with operators.  Without `analyze` its operands are lexemes already.  Raises SqlErrors."""
    return _tree(_tokens(text), analyze, text)


@lru_cache(CACHED_QUERIES_MAX)
def query_of(value: str) -> Query | None:
    """Return the tree of a value.  It is shared, so callers must not change it."""
    return read_query(value)


def read_web_query(text: str, analyze: Analyzer) -> Query | None:
    """Read words, "phrases", `or` and `-`.  No text is a syntax error."""
    return _tree(_web_tokens(text), analyze, text)


def query_of_words(lexemes: Sequence[str | None], operator: str, weights: int = 0, is_prefix: bool = False) -> Query | None:
    """Join the lexemes of a text with AND or PHRASE."""
    query: Query | None = None
    last = 0
    for position, lexeme in enumerate(lexemes):
        if lexeme is not None:
            term = Term(lexeme, weights, is_prefix)
            query = term if query is None else joined(operator, query, term, position - last if operator == PHRASE else 0)
            last = position
    return query


def _tokens(text: str) -> Iterator[_Token]:
    at, wants_operand = 0, True
    while (found := (_OPERAND if wants_operand else _OPERATOR).match(text, at)) is not None:
        at = found.end()
        if found["sign"]:
            yield found["sign"], 0
            wants_operand = found["sign"] != ")"
        elif wants_operand:
            marks = (found["marks"] or "").upper()
            yield Term(unescaped(found), sum([1 << weight for weight, letter in enumerate(WEIGHTS) if letter in marks]), "*" in marks)
            wants_operand = False
        else:
            yield PHRASE, 1 if found["distance"] == "-" else checked_distance(int(found["distance"].lstrip("0")[:6] or 0))
            wants_operand = True
    if rest := text[at:].strip(WORD_BLANKS):
        raise SqlSyntaxError(f'{"there is no escaped character" if rest == chr(92) else "syntax error in tsquery"}: "{text}"')
    if wants_operand and at:
        raise SqlSyntaxError(f'no operand in tsquery: "{text}"')


def _web_tokens(text: str) -> Iterator[_Token]:
    at = 0
    while (found := _WEB_OPERAND.match(text, at)) is not None:
        at = found.end()
        if found["sign"]:
            yield NOT, 0
            continue
        yield Term(found["bare"] or found["phrase"])
        if (found := _web_operator().match(text, at)) is None:
            return
        at = found.end()
        yield OR if found["or"] else AND, 0
    yield Term("")


def _tree(tokens: Iterable[_Token], analyze: Analyzer | None, text: str) -> Query | None:
    parts: list[_Part] = []
    waiting: list[tuple[str, int]] = []

    def apply(precedence: int) -> None:
        while waiting and PRECEDENCE.get(waiting[-1][0], 0) >= precedence:
            (operator, distance), right = waiting.pop(), parts.pop()
            if operator == NOT:
                parts.append(right if right.query is None else right._replace(query=negation(right.query)))
            else:
                parts.append(_combined(operator, distance, parts.pop(), right))

    for token in tokens:
        if isinstance(token, Term):
            if analyze is None and len(token.lexeme.encode()) > LEXEME_BYTES_MAX:
                raise ProgramLimitError(f'word is too long in tsquery: "{text}"')
            parts.append(_Part(token if analyze is None else query_of_words(analyze(token.lexeme), PHRASE, token.weights, token.is_prefix)))
        elif token[0] == ")":
            apply(1)
            if not waiting:
                raise SqlSyntaxError(f'syntax error in tsquery: "{text}"')
            waiting.pop()
        else:
            if token[0] not in ("(", NOT):
                apply(PRECEDENCE[token[0]])
            waiting.append(token)
    apply(1)
    if waiting:
        raise SqlSyntaxError(f'syntax error in tsquery: "{text}"')
    return parts[0].query if parts else None


def _combined(operator: str, distance: int, left: _Part, right: _Part) -> _Part:
    if operator != PHRASE:
        if left.query is not None and right.query is not None:
            return _Part(joined(operator, left.query, right.query))
        return max(left, right, key=lambda part: (part.query is not None, part.before))
    gap = left.after + distance + right.before
    if left.query is None:
        return _Part(right.query, gap, gap if right.query is None else right.after)
    if right.query is None:
        return _Part(left.query, left.before, gap)
    return _Part(joined(PHRASE, left.query, right.query, gap), left.before, right.after)
