"""The operator classes of LTREE and its arrays, for USING gist.

    a.b.c        the path      =a.b.c                     finds ancestors, by one entry for each
                 its starts    <a   <a.b   <a.b.c         find descendants, and patterns that begin with plain labels
                 its labels    a   b   c                  find other patterns

An array has the entries of all its paths.
"""

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Any

from dsdb.sql.table.inverted.operator_class import EVERYTHING, INVERTED_CLASSES, InvertedClass, Need, Search, all_of, any_of, need_of_terms
from dsdb.sql.types.builtin.ltree import Level, Word, labels_of, levels_of, terms_of
from dsdb.sql.types.sql_type import SqlType

_DEPTH_MAX = 32
"""A path or a start counts with only so many labels, because the bytes of all starts grow with the square of their number."""


def _entry(mark: str, labels: Sequence[str]) -> bytes:
    return (mark + ".".join(labels[:_DEPTH_MAX])).encode()


def _starts(mark: str, labels: Sequence[str]) -> list[bytes]:
    return [_entry(mark, labels[: at + 1]) for at in range(min(len(labels), _DEPTH_MAX))]


def _entries(path: str) -> list[bytes]:
    labels = labels_of(path)
    return [_entry("=", labels), *_starts("<", labels), *map(str.encode, labels)]


def _ancestors(path: str) -> Need:
    return any_of([_entry("=", ()), *_starts("=", labels_of(path))])


def _descendants(path: str) -> Need:
    return _entry("<", labels_of(path)) if path else EVERYTHING


def _word(word: Word) -> Need:
    return EVERYTHING if word.flags else word.text.encode()


def _is_plain(level: Level) -> bool:
    return len(level.words) == 1 and not (level.words[0].flags or level.is_negated or level.has_count)


def _pattern(query: str) -> Need:
    levels = levels_of(query)
    start = [level.words[0].text for level in takewhile(_is_plain, levels)]
    rest = [any_of(map(_word, level.words)) for level in levels[len(start) :] if level.words and level.least and not level.is_negated]
    return all_of([_descendants(".".join(start)), *rest])


def _words(query: str) -> Need:
    return need_of_terms(terms_of(query), _word)


def _path_class(type_: SqlType) -> InvertedClass:
    def one_or_any(search: Callable[[str], Need]) -> Search:
        return lambda other: search(other) if isinstance(other, str) else any_of(map(search, without_nulls(other)))

    def without_nulls(items: Any) -> list[str]:
        return [item for item in items if item is not None]

    def related(search: Callable[[str], Need]) -> Search:
        # Between two arrays, `@>` and `<@` are the operators of all arrays.
        return lambda other: EVERYTHING if type_.is_array and not isinstance(other, str) else one_or_any(search)(other)

    above, below = related(_ancestors), related(_descendants)
    searches = {("@>", 0): above, ("<@", 1): above, ("<@", 0): below, ("@>", 1): below}
    for place in (0, 1):
        searches |= {("~", place): _pattern, ("?", place): one_or_any(_pattern), ("@", place): _words}
    if type_.is_array:
        return InvertedClass(lambda paths: [entry for path in without_nulls(paths) for entry in _entries(path)], searches)
    equal = one_or_any(lambda path: _entry("=", labels_of(path)))
    return InvertedClass(_entries, searches | dict.fromkeys([("=", 0), ("=", 1), ("=ANY", 0)], equal))


INVERTED_CLASSES["gist_ltree_ops"] = INVERTED_CLASSES["gist__ltree_ops"] = _path_class
