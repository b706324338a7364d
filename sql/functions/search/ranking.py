"""ts_rank(), by the number and nearness of a query's words, and ts_rank_cd(), by the density of the passages that satisfy it.

Cover density is from Clarke, Cormack and Tudhope, "Relevance Ranking for One to Three Term Queries" (1999).

Invariants:
- Results equal PostgreSQL's in every digit, so intermediate results are rounded to REAL where it rounds them.
"""

import math
import struct
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache, partial
from itertools import product

from dsdb.sql.errors import ArraySubscriptError, InvalidParameterError, NullNotAllowedError
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.search.matching import entry_finder, names, satisfies
from dsdb.sql.types.search.documents import POSITION_MAX, WEIGHTS, Place, lexemes_of, places_of
from dsdb.sql.types.search.queries import OR, Chain, Query, Term, terms_of
from dsdb.sql.types.search.query_syntax import CACHED_QUERIES_MAX, query_of
from dsdb.storage.arrays import Array, lengths_of

_REAL = struct.Struct("f")


def _real(value: float) -> float:
    rounded: float = _REAL.unpack(_REAL.pack(value))[0]
    return rounded


_DEFAULT_WEIGHTS = tuple(map(_real, (0.1, 0.2, 0.4, 1.0)))
"""Of D, C, B and A."""
_NEARNESS = [_real(1 / (1.005 + 0.05 * math.exp(distance / 1.5 - 2))) for distance in range(101)]
"""By the distance of two words."""
_FAR = _real(1e-30)
_NO_PAIR = _real(1e-20)
_SQUARES_SUM = 1.64493406685
"""The limit of 1 + 1/4 + 1/9 + …"""
_UNKNOWN_PLACES = [(POSITION_MAX, 0)]
"""Stands for the places of a lexeme that has none."""
_CACHED_RANKS_MAX, _CACHED_CHARS_MAX = 1_024, 64
_WITHOUT_DIGITS = str.maketrans("", "", "0123456789")
_BY_LOG_LENGTH, _BY_LENGTH, _BY_DISTANCE, _BY_LEXEMES, _BY_LOG_LEXEMES, _BY_ITSELF = 1, 2, 4, 8, 16, 32
"""The bits of the argument `normalization`: what the rank is divided by."""


def _checked_weights(weights: Array) -> Sequence[float]:
    if len(lengths_of(weights)) != 1 or not len(weights):
        raise ArraySubscriptError("array of weight must be one-dimensional")
    if len(weights) < len(_DEFAULT_WEIGHTS):
        raise ArraySubscriptError("array of weight is too short")
    given = [weight for weight in weights if weight is not None]
    if len(given) < len(weights):
        raise NullNotAllowedError("array of weight must not contain nulls")
    if any(weight > 1 for weight in given[:4]):
        raise InvalidParameterError("weight out of range")
    return tuple([weight if weight >= 0 else default for weight, default in zip(given, _DEFAULT_WEIGHTS)])


def _divisors(document: str, method: int, log_base: float) -> Iterator[float]:
    """Yield the measures of a document's size that a method asks for."""
    if method & (_BY_LOG_LENGTH | _BY_LENGTH | _BY_LEXEMES | _BY_LOG_LEXEMES):
        lexemes = lexemes_of(document)
        length = sum([len(places) or 1 for places in lexemes.values()])
        sizes = {
            _BY_LOG_LENGTH: math.log(length + 1) / math.log(log_base),
            _BY_LENGTH: length,
            _BY_LEXEMES: len(lexemes),
            _BY_LOG_LEXEMES: math.log(len(lexemes) + 1) / math.log(2),
        }
        yield from [size for bit, size in sizes.items() if method & bit]


@lru_cache(CACHED_QUERIES_MAX)
def _distinct_terms(value: str) -> list[Term]:
    by_lexeme = {term.lexeme: term for term in reversed(terms_of(query_of(value)))}
    return [by_lexeme[lexeme] for lexeme in sorted(by_lexeme)]


def _rank(weights: Sequence[float], document: str, value: str, method: int = 0) -> float:
    if not document or not value:
        return 0.0
    needs_all, finders = _finders(value)
    if needs_all:
        rank = _by_nearness(weights, [[places_of(text) or _UNKNOWN_PLACES for text in find(document)] for find in finders])
    else:
        found = finders[0](document) if len(finders) == 1 else [text for find in finders for text in find(document)]
        letters = " ".join(found).translate(_WITHOUT_DIGITS)
        by_number = _cached_by_number if len(letters) <= _CACHED_CHARS_MAX else _by_number
        rank = by_number(weights, letters, len(finders)) if found else 0.0
    if not method:
        return rank
    for divisor in _divisors(document, method, 2):
        rank = _real(rank / divisor)
    return _real(rank / _real(rank + 1)) if method & _BY_ITSELF else rank


@lru_cache(CACHED_QUERIES_MAX)
def _finders(value: str) -> tuple[bool, list[Callable[[str], list[str]]]]:
    """Tell whether a query is ranked by nearness, and return the `entry_finder` of each of its terms."""
    query, finders = query_of(value), list(map(entry_finder, _distinct_terms(value)))
    return isinstance(query, Chain) and query.operator != OR and len(finders) > 1, finders


def _by_number(weights: Sequence[float], letters: str, terms: int) -> float:
    """Return the mean over the terms.  The nth place of a lexeme counts 1/n² of its weight, and the heaviest counts in full.

    letters: the places of the found lexemes without their positions, such as "A,, B".  Many documents have the same.
    """
    rank = 0.0
    for places in letters.split(" "):
        values = [weights[WEIGHTS.index(letter or "D")] for letter in places.split(",")]
        total, heaviest = 0.0, max(values)
        for number, value in enumerate(values, start=1):
            total = _real(total + _real(value / number**2))
        counted = _real(heaviest / (values.index(heaviest) + 1) ** 2)
        rank = _real(rank + _real(_real(heaviest + total) - counted) / _SQUARES_SUM)
    return _real(rank / terms)


_cached_by_number = lru_cache(_CACHED_RANKS_MAX)(_by_number)


def _by_nearness(weights: Sequence[float], found: Sequence[Sequence[Sequence[Place]]]) -> float:
    """Combine the pairs of places of different terms like independent probabilities.  Of a prefix, later terms see the last lexeme."""
    rank: float | None = None
    earlier: list[Sequence[Place]] = []
    for entries in found:
        for places, others in product(entries, earlier):
            is_unknown = places is _UNKNOWN_PLACES or others is _UNKNOWN_PLACES
            for (position, weight), (other, other_weight) in product(places, others):
                if position != other or is_unknown:
                    nearness = _NEARNESS[distance] if 0 < (distance := abs(position - other)) < len(_NEARNESS) else _FAR
                    pair = _real(math.sqrt(_real(_real(weights[weight] * weights[other_weight]) * nearness)))
                    rank = pair if rank is None else _real(1 - (1 - rank) * (1 - pair))
        earlier += entries[-1:]
    return _NO_PAIR if rank is None else rank


def _covers(query: Query, words: Sequence[tuple[int, int, list[Term]]]) -> Iterator[tuple[int, int]]:
    """Yield the first and last index of each shortest run of words that satisfies a query.  A word: position, weight, its terms."""

    def reach(indexes: range) -> int | None:
        seen: dict[Term, list[int]] = {}
        for index in indexes:
            for term in words[index][2]:
                seen.setdefault(term, []).append(words[index][0])
            if satisfies(query, lambda term: seen.get(term, ())):
                return index
        return None

    start = 0
    while (last := reach(range(start, len(words)))) is not None:
        first = reach(range(last, start - 1, -1))
        assert first is not None, "the words from the start satisfy the query"
        yield first, last
        start = first + 1


def _cover_density(weights: Sequence[float], document: str, value: str, method: int = 0) -> float:
    if (query := query_of(value)) is None:
        return 0.0
    terms = list(dict.fromkeys(terms_of(query)))
    words = [
        (position, weight, fitting)
        for lexeme, places in lexemes_of(document).items()
        if (naming := [term for term in terms if names(term, lexeme)])
        for position, weight in places
        if (fitting := [term for term in naming if not term.weights or term.weights >> weight & 1])
    ]
    if not words:
        return 0.0
    words.sort(key=lambda word: word[:2])
    inverses = [1 / weight if weight else math.inf for weight in weights]
    rank, closeness = 0.0, 0.0
    middles: list[float] = []
    for first, last in _covers(query, words):
        between = words[last][0] - words[first][0] - (last - first)
        mean = (last - first + 1) / sum([inverses[weight] for _, weight, _ in words[first : last + 1]])
        rank += mean / (1 + (between if between >= 0 else (last - first) // 2))
        middles.append((words[first][0] + words[last][0]) / 2)
        if len(middles) > 1 and middles[-1] > middles[-2]:
            closeness += 1 / (middles[-1] - middles[-2])
    for divisor in _divisors(document, method, math.e):
        rank /= divisor
    if method & _BY_DISTANCE and closeness:
        rank /= len(middles) / closeness
    return _real(rank / (rank + 1) if method & _BY_ITSELF else rank)


def _with_weights(rank: Callable[..., float]) -> Callable[..., float]:
    return lambda weights, *rest: rank(_checked_weights(weights), *rest)


for (_name, _function), _more in product((("ts_rank", _rank), ("ts_rank_cd", _cover_density)), ("", ", int4")):
    # Cover density and normalization decode the whole document.
    _define = partial(define, duckdb="{udf}", only_searches=_function is _rank and not _more)
    _define(f"{_name}(tsvector, tsquery{_more}) -> float4", evaluate=partial(_function, _DEFAULT_WEIGHTS))
    _define(f"{_name}(float4[], tsvector, tsquery{_more}) -> float4", evaluate=_with_weights(_function))
