"""The tree of a TSQUERY, and its canonical text.

    'fat':AB & ( 'rat' | !'cat':* )        Chain("&", [Term("fat"), Chain("|", [Term("rat"), Not(Term("cat"))])])

A run of one operator is one node, so a query of many words is not deep.  The empty query is None.

Not here: reading a text (`query_syntax`), and the type itself (`query_type`).
"""

from collections.abc import Iterator
from typing import TypeAlias

import msgspec

from dsdb.sql.errors import InvalidParameterError, StatementTooComplexError
from dsdb.sql.types.search.documents import WEIGHTS, quoted_lexeme

OR, AND, PHRASE, NOT = "|", "&", "<->", "!"
PRECEDENCE = {OR: 1, AND: 2, PHRASE: 3, NOT: 4}
DISTANCE_MAX = 16_384
DEPTH_MAX = 100
"""Levels of a tree.  Functions of trees are recursive."""


class Term(msgspec.Struct, frozen=True):
    """A lexeme.  weights: bit n allows the weight n; 0 allows all."""

    lexeme: str
    weights: int = 0
    is_prefix: bool = False


class Not(msgspec.Struct, frozen=True):
    """The negation of a query."""

    part: "Query"
    depth: int


class Chain(msgspec.Struct):
    """Parts with one operator between them, which associates to the left.  distances: one for each operator; 0 unless it is PHRASE."""

    operator: str
    parts: "list[Query]"
    distances: list[int]
    depth: int


Query: TypeAlias = Term | Not | Chain


def _depth_above(query: Query) -> int:
    depth = 1 if isinstance(query, Term) else query.depth + 1
    if depth > DEPTH_MAX:
        raise StatementTooComplexError(f"tsquery is nested more than {DEPTH_MAX} levels deep")
    return depth


def negation(query: Query) -> Query:
    """Return the negation of a query.  Raises StatementTooComplexError."""
    return Not(query, _depth_above(query))


def joined(operator: str, left: Query, right: Query, distance: int = 0) -> Query:
    """Join two queries.  The left one may become the result, so nothing else may refer to it.  Raises StatementTooComplexError."""
    is_run = isinstance(left, Chain) and left.operator == operator
    chain = left if is_run and isinstance(left, Chain) else Chain(operator, [left], [], _depth_above(left))
    for part in right.parts if isinstance(right, Chain) and right.operator == operator != PHRASE else [right]:
        chain.parts.append(part)
        chain.distances.append(checked_distance(distance))
        chain.depth = max(chain.depth, _depth_above(part))
    return chain


def checked_distance(distance: int) -> int:
    """Return the distance of a phrase operator.  Raises InvalidParameterError."""
    if not 0 <= distance <= DISTANCE_MAX:
        raise InvalidParameterError(f"distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive")
    return distance


def query_text(query: Query | None, outer: int = 0) -> str:
    """Return the canonical text of a query.  outer: the least precedence that needs no parentheses."""
    if query is None:
        return ""
    if isinstance(query, Term):
        marks = "*" * query.is_prefix + "".join([WEIGHTS[weight] for weight in (3, 2, 1, 0) if query.weights >> weight & 1])
        return quoted_lexeme(query.lexeme) + (marks and f":{marks}")
    if isinstance(query, Not):
        return NOT + query_text(query.part, PRECEDENCE[NOT])
    level, is_phrase = PRECEDENCE[query.operator], query.operator == PHRASE
    words = [query_text(query.parts[0], level)]
    for distance, part in zip(query.distances, query.parts[1:]):
        words += [f"<{distance}>" if is_phrase and distance != 1 else query.operator, query_text(part, level + is_phrase)]
    return " ".join(words if level >= outer else ["(", *words, ")"])


def items_of(query: Query | None) -> Iterator[Term | tuple[str, int]]:
    """Yield terms, and operators with their distances, in PostgreSQL's order: an operator, its right operand, its left operand."""
    if isinstance(query, Term):
        yield query
    elif isinstance(query, Not):
        yield NOT, 0
        yield from items_of(query.part)
    elif query is not None:
        for distance, part in zip(reversed(query.distances), reversed(query.parts)):
            yield query.operator, distance
            yield from items_of(part)
        yield from items_of(query.parts[0])


def terms_of(query: Query | None) -> list[Term]:
    """Return the terms of a query, from right to left."""
    return [item for item in items_of(query) if isinstance(item, Term)]
