"""ts_headline(): the passages of a text that best show why it matches a query, with the query's words marked.

    text ─▶ tokens, with the terms that they match ─▶ covers: shortest runs that satisfy the query ─▶ passages, widened or cut ─▶ text

Invariants:
- The passages are those that PostgreSQL 15 chooses.
"""

import json
import re
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import accumulate, product
from typing import Any, NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import InvalidParameterError, SqlSyntaxError
from dsdb.sql.functions.search.conversion import JSON_SCALAR, define_configured
from dsdb.sql.functions.search.dictionaries import UNKNOWN_WORD, dictionaries_of, is_too_long, lexeme_of
from dsdb.sql.functions.search.matching import names, satisfies
from dsdb.sql.functions.search.tokens import BLANK, TAG, tokens_of
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.search.documents import POSITION_MAX
from dsdb.sql.types.search.queries import Query, Term, terms_of
from dsdb.sql.types.search.query_syntax import CACHED_QUERIES_MAX, query_of
from dsdb.sql.types.sql_type import INT

_COMPOUNDS = frozenset({"url", "numhword", "asciihword", "hword"})
"""Tokens whose parts follow them, and are shown instead."""
_NO_WORDS = _COMPOUNDS | {BLANK, TAG}
_POOR_ENDS = _NO_WORDS | {"sfloat", "version", "float", "int", "uint", "protocol", "entity"}
_OPTION = deferrable_pattern(
    r"""[\s,]*(?:"(?P<quoted_name>[^"]*)"|(?P<name>[^\s,="][^\s=]*))\s*=\s*
    (?:E?'(?P<single>(?:[^']|'')*+)'|"(?P<double>(?:[^"]|"")*+)"|(?P<bare>[^\s'"][^\s,]*))""",
    re.VERBOSE | re.ASCII,
)


class _Options(NamedTuple):
    maxwords: int = 35
    minwords: int = 15
    shortword: int = 3
    """A passage does not end with a word of at most so many bytes."""
    maxfragments: int = 0
    """0: one passage, which contains a whole cover if possible."""
    startsel: str = "<b>"
    stopsel: str = "</b>"
    fragmentdelimiter: str = " ... "
    highlightall: bool = False


@lru_cache(CACHED_QUERIES_MAX)
def _read_options(text: str) -> _Options:
    given: dict[str, Any] = {}
    at = 0
    while (found := _OPTION.match(text, at)) is not None:
        name, at = found["name"] or found["quoted_name"], found.end()
        value = found["bare"] or (found["double"] or "").replace('""', '"') or re.sub(r"(['\\])\1", r"\1", found["single"] or "")
        if (default := _Options._field_defaults.get(name.lower())) is None:
            raise InvalidParameterError(f'unrecognized headline parameter: "{name}"')
        if isinstance(default, bool):
            given[name.lower()] = value.lower() in ("1", "on", "true", "t", "y", "yes")
        else:
            given[name.lower()] = INT.definition.parse(value, INT) if isinstance(default, int) else value
    if text[at:].strip(BLANKS + ","):
        raise SqlSyntaxError(f'invalid parameter list format: "{text}"')
    options = _Options(**given)
    for is_wrong, message in (
        (options.minwords >= options.maxwords, "MinWords should be less than MaxWords"),
        (options.minwords <= 0, "MinWords should be positive"),
        (options.shortword < 0, "ShortWord should be >= 0"),
        (options.maxfragments < 0, "MaxFragments should be >= 0"),
    ):
        if is_wrong and not options.highlightall:
            raise InvalidParameterError(message)
    return options


class _Token(NamedTuple):
    """A token.  If several terms match it, a copy follows for each further one; copies count as words, but are not shown."""

    kind: str
    text: str
    position: int
    term: Term | None = None
    is_copy: bool = False


def _tokens(configuration: str, text: str, terms: Sequence[Term]) -> Iterator[_Token]:
    dictionaries, position = dictionaries_of(configuration), 0
    for kind, token in tokens_of(text):
        if is_too_long(token):
            continue
        lexeme = lexeme_of(dictionaries[kind], token) if kind in dictionaries else UNKNOWN_WORD
        position = min(position + (lexeme != UNKNOWN_WORD), POSITION_MAX)
        matching = [term for term in terms if names(term, lexeme)] if lexeme else []
        yield _Token(kind, token, position, matching[0] if matching else None)
        yield from [_Token(kind, token, position, term, is_copy=True) for term in matching[1:]]


class _Passages:
    """Chooses the passages of a text.  A passage is a range of the indexes of tokens."""

    def __init__(self, tokens: Sequence[_Token], query: Query | None, options: _Options) -> None:
        self._tokens, self._query, self._options = tokens, query, options
        self._is_hit = [token.term is not None and not token.is_copy for token in tokens]
        self._words_before = [0, *accumulate([token.kind not in _NO_WORDS for token in tokens])]
        self._hits_before = [0, *accumulate(self._is_hit)]

    def choose(self) -> list[range]:
        """Return the passages to show; the beginning of the text if nothing satisfies the query."""
        if self._options.maxfragments:
            chosen = self._fragments()
        elif self._options.highlightall:
            chosen = [range(len(self._tokens))]
        else:
            chosen = self._best()
        return chosen or [range(min(self._reach(0, self._options.minwords) + 1, len(self._tokens)))]

    def _words(self, first: int, last: int) -> int:
        return self._words_before[last + 1] - self._words_before[first]

    def _hits(self, first: int, last: int) -> int:
        return self._hits_before[last + 1] - self._hits_before[first]

    def _reach(self, first: int, words: int) -> int:
        """Return the index at which a passage has so many words; the number of tokens if it never has."""
        return bisect_left(self._words_before, self._words_before[first] + words, first) - 1

    def _is_poor_end(self, index: int) -> bool:
        token = self._tokens[index]
        return not self._is_hit[index] and (token.kind in _POOR_ENDS or len(token.text.encode()) <= self._options.shortword)

    def _covers(self) -> Iterator[tuple[int, int]]:
        """Yield the first and last index of the shortest run from each matching token that satisfies the query."""
        matching = [index for index, token in enumerate(self._tokens) if token.term is not None]
        length_max = max(self._options.maxwords * 10, 100) * max(self._options.maxfragments, 1)
        seen: dict[int, list[int]] = {}
        for place, first in enumerate(matching):
            seen.clear()
            for last in matching[place : bisect_left(matching, first + length_max)]:
                seen.setdefault(id(self._tokens[last].term), []).append(self._tokens[last].position)
                if self._query is not None and satisfies(self._query, lambda term: seen.get(id(term), ())):
                    yield first, last
                    break

    def _best(self) -> list[range]:
        """Choose the passage that has its whole cover, then the most hits, then a good end."""

        def scored(cover: tuple[int, int]) -> tuple[tuple[bool, int, bool], range]:
            first, last, hits = self._fitted(*cover)
            return (last >= cover[1], hits, not self._is_poor_end(last)), range(first, last + 1)

        found = list(map(scored, self._covers()))
        return [max(found, key=lambda each: each[0])[1]] if found else []

    def _fitted(self, first: int, cover_last: int) -> tuple[int, int, int]:
        """Widen or cut a cover to the wanted number of words.  Return its first and last index, and its hits."""
        least, most = self._options.minwords, self._options.maxwords
        last = min(cover_last, self._reach(first, most))
        if self._words(first, last) >= most:
            # PostgreSQL looks at the token after a cut first, and counts it off although it is outside.
            index, words, hits = min(last + 1, cover_last), most, self._hits(first, last)
            while words > least and self._is_poor_end(index):
                words -= self._words(index, index)
                last = index = index - 1
            return first, last, hits

        def is_done(end: int) -> bool:
            words = self._words(first, last)
            return words >= most or (words >= least and not self._is_poor_end(end))

        while last + 1 < len(self._tokens) and not is_done(last):
            last += 1
        if self._words(first, last) < least:
            while first > 0 and not is_done(first := first - 1):
                pass
        return first, last, self._hits(first, last)

    def _pieces(self) -> Iterator[tuple[int, int, int, int]]:
        """Split the covers into pieces that are short enough.  Yield the first and last index of each, its hits and its words."""
        for first, cover_last in self._covers():
            while first <= cover_last:
                while first < cover_last and not self._is_hit[first]:
                    first += 1
                last = min(cover_last, self._reach(first, self._options.maxwords))
                hits, words = self._hits(first, last), self._words(first, last)
                if last + 1 < cover_last:
                    for last in range(last + 1, first - 1, -1):  # noqa: B020
                        if self._is_hit[last]:
                            break
                        words -= self._words(last, last)
                else:
                    last = cover_last
                yield first, last, hits, words
                first = last + 1

    def _fragments(self) -> list[range]:
        """Choose the pieces with the most hits, then the fewest words, and widen each on both sides."""
        chosen: list[range] = []
        for first, last, _, words in sorted(self._pieces(), key=lambda piece: (-piece[2], piece[3])):
            if len(chosen) < self._options.maxfragments and not any(first < each.stop and last >= each.start for each in chosen):
                chosen.append(self._widened(first, last, self._options.maxwords - words, chosen))
        return chosen

    def _widened(self, first: int, last: int, room: int, taken: Sequence[range]) -> range:
        def is_free(index: int) -> bool:
            return 0 <= index < len(self._tokens) and (self._tokens[index].is_copy or not any(index in each for each in taken))

        start, end = first, last
        while self._words(start, first - 1) < room // 2 and is_free(start - 1):
            start -= 1
        while start < first and self._is_poor_end(start):
            start += 1
        while self._words(start, first - 1) + self._words(last + 1, end) < room and is_free(end + 1):
            end += 1
        while end > last and self._is_poor_end(end):
            end -= 1
        return range(start, end + 1)


def _headline(configuration: str, text: str, value: str, option_text: str = "") -> str:
    options, query = _read_options(option_text), query_of(value)
    tokens = list(_tokens(configuration, text, terms_of(query)))
    shown = frozenset([index for passage in _Passages(tokens, query, options).choose() for index in passage])
    fragments: list[list[str]] = []
    is_inside = False
    for index, token in enumerate(tokens):
        if token.is_copy:
            continue
        if index in shown and not is_inside:
            fragments.append([])
        is_inside = index in shown
        if is_inside and token.kind not in _COMPOUNDS:
            plain = " " if token.kind == TAG and not options.highlightall else token.text
            fragments[-1].append(plain if token.term is None else options.startsel + plain + options.stopsel)
    return options.fragmentdelimiter.join(map("".join, fragments))


def _of_json(*, is_compact: bool) -> Callable[..., str]:
    """Return the function that replaces each string in a document of JSON by its headline."""
    pattern = re.compile(JSON_SCALAR.pattern + r"|\s+") if is_compact else JSON_SCALAR

    def evaluate(configuration: str, text: str, value: str, options: str = "") -> str:
        def replaced(found: re.Match[str]) -> str:
            if found.lastgroup != "string":
                return found["string"] + ":" if found["key"] else found[0].strip()
            return json.dumps(_headline(configuration, json.loads(found[0]), value, options), ensure_ascii=False)

        return pattern.sub(replaced, text)

    return evaluate


_BY_TYPE = {"text": _headline, "jsonb": _of_json(is_compact=False), "json": _of_json(is_compact=True)}
for _code, _more in product(_BY_TYPE, ("", ", text")):
    define_configured("ts_headline", f"{_code}, tsquery{_more}", _code, _BY_TYPE[_code])
