"""Functions and operators that combine documents or queries, or take them apart."""

from collections.abc import Callable, Iterable
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError, NullNotAllowedError, ProgramLimitError, ZeroLengthStringError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.search.documents import LEXEME_BYTES_MAX, PLACES_MAX, POSITION_MAX, WEIGHTS, document_of, lexemes_of, words_of
from dsdb.sql.types.search.queries import (
    AND,
    OR,
    PHRASE,
    Chain,
    Query,
    Term,
    checked_distance,
    items_of,
    joined,
    negation,
    query_text,
    terms_of,
)
from dsdb.sql.types.search.query_syntax import query_of, read_query


def _concatenated(one: str, other: str) -> str:
    """Return a document in which the words of one follow those of another."""
    if not one or not other:
        return one or other
    lexemes = lexemes_of(one)
    last = max([places[-1][0] for places in lexemes.values() if places], default=0)
    for lexeme, places in lexemes_of(other).items():
        moved = [(min(position + last, POSITION_MAX), weight) for position, weight in places]
        both = lexemes.get(lexeme, []) + moved
        while len(both) > 1 and both[-2][0] == POSITION_MAX:
            both.pop()
        lexemes[lexeme] = both[:PLACES_MAX]
    return document_of(lexemes)


def _weight(letter: str | None) -> int:
    if letter is None:
        raise NullNotAllowedError("weight array may not contain nulls")
    if len(letter) != 1 or letter.upper() not in WEIGHTS:
        raise InvalidParameterError(f'unrecognized weight: "{letter}"')
    return WEIGHTS.index(letter.upper())


def _with_weight(document: str, letter: str, chosen: Iterable[str | None] | None = None) -> str:
    lexemes, weight = lexemes_of(document), _weight(letter)
    for lexeme in lexemes if chosen is None else chosen:
        if lexeme is not None and lexeme in lexemes:
            lexemes[lexeme] = [(position, weight) for position, _ in lexemes[lexeme]]
    return document_of(lexemes)


def _filtered(document: str, letters: Iterable[str | None]) -> str:
    weights = frozenset(map(_weight, letters))
    kept = {lexeme: [place for place in places if place[1] in weights] for lexeme, places in lexemes_of(document).items()}
    return document_of({lexeme: places for lexeme, places in kept.items() if places})


def _without(document: str, unwanted: Iterable[str | None]) -> str:
    dropped = frozenset(unwanted)
    return document_of({lexeme: places for lexeme, places in lexemes_of(document).items() if lexeme not in dropped})


def _of_array(lexemes: Iterable[str]) -> str:
    for lexeme in lexemes:
        if lexeme is None:
            raise NullNotAllowedError("lexeme array may not contain nulls")
        if not lexeme:
            raise ZeroLengthStringError("lexeme array may not contain empty strings")
        if (size := len(lexeme.encode())) > LEXEME_BYTES_MAX:
            raise ProgramLimitError(f"word is too long ({size} bytes, max {LEXEME_BYTES_MAX} bytes)")
    return document_of(dict.fromkeys(lexemes, ()))


def _lexeme_rows(document: str) -> str:
    """Return the rows of unnest() as a JSON array, which the binder unpacks."""

    def array(items: list[str]) -> str | None:
        return "{" + ",".join(items) + "}" if items else None

    rows = [
        (lexeme, array([str(position) for position, _ in places]), array([WEIGHTS[weight] for _, weight in places]))
        for lexeme, places in lexemes_of(document).items()
    ]
    return msgspec.json.encode(rows).decode()


def _joiner(operator: str, default: int = 0) -> Callable[..., str]:
    def join(one: str, other: str, distance: int = default) -> str:
        left, right = read_query(one), query_of(other)
        checked_distance(distance)
        return one or other if left is None or right is None else query_text(joined(operator, left, right, distance))

    return join


def _negated(value: str) -> str:
    return "" if (query := query_of(value)) is None else query_text(negation(query))


def _indexable(query: Query | None) -> Query | None:
    """Return a query without its negated parts; None if it then allows every document."""
    if not isinstance(query, Chain):
        return query if isinstance(query, Term) else None
    kept = _indexable(query.parts[0])
    for distance, part in zip(query.distances, map(_indexable, query.parts[1:])):
        if kept is not None and part is not None:
            kept = joined(query.operator, kept, part, distance)
        elif query.operator == OR:
            return None
        else:
            kept = kept or part
    return kept


def _contains(one: str, other: str) -> bool:
    return {term.lexeme for term in terms_of(query_of(one))} >= {term.lexeme for term in terms_of(query_of(other))}


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "||(tsvector, tsvector) -> tsvector": _concatenated,
    "tsvector_concat(tsvector, tsvector) -> tsvector": _concatenated,
    "setweight(tsvector, char) -> tsvector": _with_weight,
    "setweight(tsvector, char, text[]) -> tsvector": _with_weight,
    "strip(tsvector) -> tsvector": lambda document: document_of(dict.fromkeys(words_of(document), ())),
    "length(tsvector) -> int4": lambda document: len(words_of(document)),
    "ts_delete(tsvector, text) -> tsvector": lambda document, lexeme: _without(document, [lexeme]),
    "ts_delete(tsvector, text[]) -> tsvector": _without,
    "ts_filter(tsvector, char[]) -> tsvector": _filtered,
    "tsvector_to_array(tsvector) -> text[]": lambda document: tuple(words_of(document)),
    "array_to_tsvector(text[]) -> tsvector": _of_array,
    "LEXEMES(tsvector) -> text": _lexeme_rows,
    "&&(tsquery, tsquery) -> tsquery": _joiner(AND),
    "||(tsquery, tsquery) -> tsquery": _joiner(OR),
    "<->(tsquery, tsquery) -> tsquery": _joiner(PHRASE, 1),
    "tsquery_and(tsquery, tsquery) -> tsquery": _joiner(AND),
    "tsquery_or(tsquery, tsquery) -> tsquery": _joiner(OR),
    "!!(tsquery) -> tsquery": _negated,
    "tsquery_not(tsquery) -> tsquery": _negated,
    "tsquery_phrase(tsquery, tsquery) -> tsquery": _joiner(PHRASE, 1),
    "tsquery_phrase(tsquery, tsquery, int4) -> tsquery": _joiner(PHRASE),
    "@>(tsquery, tsquery) -> bool": _contains,
    "<@(tsquery, tsquery) -> bool": lambda one, other: _contains(other, one),
    "numnode(tsquery) -> int4": lambda value: len(list(items_of(query_of(value)))),
    "querytree(tsquery) -> text": lambda value: value and (query_text(_indexable(query_of(value))) or "T"),
}
for _signature, _evaluate in _FUNCTIONS.items():
    define(_signature, duckdb="{udf}", evaluate=_evaluate)
