"""Decides whether a document satisfies a query: the operator `@@`.

Outside phrases, each part of a query is true or false.  Inside a phrase, each part is the set of positions at which its matches end.

A stored document is not decoded: a pattern finds the entries of each term in its text.
"""

import re
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple, TypeAlias

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.search.conversion import define_with_default, plainto_tsquery, to_tsvector
from dsdb.sql.types.search.documents import Place, lexemes_of, places_of, quoted_lexeme, written_places
from dsdb.sql.types.search.queries import AND, OR, PHRASE, Not, Query, Term
from dsdb.sql.types.search.query_syntax import CACHED_QUERIES_MAX, query_of

with deferrable_imports():
    import pyarrow.compute as pc

CACHED_TERMS_MAX = 4_096
Finder: TypeAlias = Callable[[Term], Collection[int] | None]
"""Returns the positions of a term in a document; None if the document has it without positions."""
_PLAIN = re.compile(r"[^: '\\][^ '\\]*")
"""Matches the lexemes whose entries cannot be mistaken for a part of another entry."""


class _Ends(NamedTuple):
    """The matches of a part of a phrase.  is_negated: they end at all other positions; width: from their first word to their last."""

    positions: frozenset[int] = frozenset()
    is_negated: bool = False
    width: int = 0

    @property
    def is_found(self) -> bool:
        """Whether there is a match."""
        return self.is_negated or bool(self.positions)


def satisfies(query: Query, find: Finder) -> bool:
    """Tell whether a document satisfies a query.  A phrase never matches words without positions."""
    if isinstance(query, Term):
        return (found := find(query)) is None or bool(found)
    if isinstance(query, Not):
        return not satisfies(query.part, find)
    if query.operator == PHRASE:
        return (ends := _ends(query, find)) is not None and ends.is_found
    return (all if query.operator == AND else any)(satisfies(part, find) for part in query.parts)


def _ends(query: Query, find: Finder) -> _Ends | None:
    """Return the matches of a part of a phrase; None if they are unknown for lack of positions."""
    if isinstance(query, Term):
        return None if (found := find(query)) is None else _Ends(frozenset(found))
    if isinstance(query, Not):
        return (ends := _ends(query.part, find)) and ends._replace(is_negated=not ends.is_negated)
    ends = _ends(query.parts[0], find)
    for distance, part in zip(query.distances, query.parts[1:]):
        ends = _combined(query.operator, distance, ends, _ends(part, find))
    return ends


def _combined(operator: str, distance: int, left: _Ends | None, right: _Ends | None) -> _Ends | None:
    is_or = operator == OR
    absent = [side is not None and not side.is_found for side in (left, right)]
    if all(absent) if is_or else any(absent):
        return _Ends()
    if left is None or right is None:
        return None
    left_width, right_width = (side.width if side.is_found else 0 for side in (left, right))
    width = left_width + distance + right_width if operator == PHRASE else max(left_width, right_width)
    # Both operands of AND and OR begin at the same word.
    one = frozenset([position + width - left_width for position in left.positions])
    other = right.positions if operator == PHRASE else frozenset([position + width - right_width for position in right.positions])
    # A union is the complement of the intersection of the complements.
    lacks_one, lacks_other = left.is_negated != is_or, right.is_negated != is_or
    if lacks_one and lacks_other:
        return _Ends(one | other, not is_or, width)
    return _Ends(other - one if lacks_one else one - other if lacks_other else one & other, is_or, width)


@lru_cache(CACHED_TERMS_MAX)
def _entry_pattern(lexeme: str, is_prefix: bool) -> re.Pattern[str] | None:
    if _PLAIN.fullmatch(lexeme) is None:
        return None
    rest = "(?:[^']|'')*+" if is_prefix else ""
    # The test of the preceding character comes second, so that the search can skip to the literal.
    return re.compile(rf"'{re.escape(lexeme)}(?<![^ ].{{{len(lexeme) + 1}}}){rest}'(?!'):?(\S*)", re.DOTALL)


def entry_finder(term: Term) -> Callable[[str], list[str]]:
    """Return the function that does the same as `entries_of`, but leaves the places as they are written."""
    if (pattern := _entry_pattern(term.lexeme, term.is_prefix)) is not None:
        return pattern.findall
    return lambda document: [places for lexeme, places in written_places(document) if names(term, lexeme)]


def entries_of(term: Term, document: str) -> list[list[Place]]:
    """Return the places of each lexeme of a document that a term names, whatever their weights."""
    if (pattern := _entry_pattern(term.lexeme, term.is_prefix)) is not None:
        return list(map(places_of, pattern.findall(document)))
    return [places for lexeme, places in lexemes_of(document).items() if names(term, lexeme)]


def names(term: Term, lexeme: str) -> bool:
    """Tell whether a term stands for a lexeme."""
    return lexeme.startswith(term.lexeme) if term.is_prefix else lexeme == term.lexeme


def _positions(document: str, term: Term) -> Sequence[int] | None:
    entries = entries_of(term, document)
    if not all(entries):
        return None
    return [position for places in entries for position, weight in places if not term.weights or term.weights >> weight & 1]


def _tester(query: Query) -> Callable[[str], Any]:
    """Return `satisfies` for stored documents.  It reads places only where the query needs them."""
    if isinstance(query, Term) and not query.weights and (pattern := _entry_pattern(query.lexeme, query.is_prefix)) is not None:
        return pattern.search
    if isinstance(query, Not):
        test = _tester(query.part)
        return lambda document: not test(document)
    if isinstance(query, Term) or query.operator == PHRASE:
        return lambda document: satisfies(query, partial(_positions, document))
    tests, is_and = list(map(_tester, query.parts)), query.operator == AND

    def test_parts(document: str) -> bool:
        for test in tests:
            if (not test(document)) is is_and:
                return not is_and
        return is_and

    return test_parts


@lru_cache(CACHED_QUERIES_MAX)
def _tester_of(value: str) -> Callable[[str], Any]:
    return (lambda _: False) if (query := query_of(value)) is None else _tester(query)


def _matches(document: str, query: str) -> bool:
    return bool(_tester_of(query)(document))


def _candidates(query: Query | None, documents: Any) -> Any:
    """Return a mask that is false for documents whose texts lack a term that a query needs; None if it needs none."""
    if isinstance(query, Term):
        # RE2 finds a literal faster than Arrow's own search does.
        written = quoted_lexeme(query.lexeme)[1 : -1 if query.is_prefix else None]
        return pc.match_substring_regex(documents, "".join([f"\\x{{{ord(character):x}}}" for character in written]))
    if query is None or isinstance(query, Not):
        return None
    mask = None
    for part in query.parts:
        found = _candidates(part, documents)
        if query.operator != OR and found is not None:
            return found
        if query.operator == OR:
            if found is None:
                return None
            mask = found if mask is None else pc.or_(mask, found)
    return mask


def _match_columns(documents: Any, queries: Any) -> Any:
    """Match many documents with one query.  Only the candidates become Python's texts."""
    if not isinstance(documents, pa.Array) or not len(documents):
        return None
    if isinstance(queries, pa.Array):
        if queries.null_count or not pc.all(pc.equal(queries, queries[0])).as_py():
            return None
        queries = queries[0].as_py()
    if queries is None or (mask := _candidates(query_of(queries), documents)) is None:
        return None
    test = _tester_of(queries)
    return pc.replace_with_mask(mask, mask, pa.array([bool(test(each)) for each in documents.filter(mask).to_pylist()], pa.bool_()))


def _text_matches(text: str, query: str, configuration: str) -> bool:
    return _matches(to_tsvector(configuration, text), query)


for _name in ("@@", "@@@"):
    define(f"{_name}(tsvector, tsquery) -> bool", duckdb="{udf}", evaluate=_matches, on_columns=_match_columns, only_searches=True)
    define(
        f"{_name}(tsquery, tsvector) -> bool",
        duckdb="{udf}",
        evaluate=lambda query, document: _matches(document, query),
        on_columns=lambda queries, documents: _match_columns(documents, queries),
        only_searches=True,
    )
define_with_default("@@(text, tsquery) -> bool", evaluate=_text_matches)
define_with_default(
    "@@(text, text) -> bool", since=3, evaluate=lambda text, words, name: _text_matches(text, plainto_tsquery(name, words), name)
)
