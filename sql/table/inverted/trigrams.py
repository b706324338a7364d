"""The operator class of trigrams, for LIKE, regular expressions and the similarity operators of pg_trgm.

    LIKE '%quick fo_'       needs     qui, uic, ick, 'ck ', '  f', ' fo'

A word of a pattern is padded only at those ends at which no wildcard can continue it.

Not here: the trigrams of a text (`dsdb.sql.types.search.trigrams`).
"""

import math
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.table.inverted.operator_class import EVERYTHING, INVERTED_CLASSES, InvertedClass, Need, Search, all_of, any_of, at_least
from dsdb.sql.text.pattern_letters import without_letters
from dsdb.sql.types.collation import is_turkic
from dsdb.sql.types.search.trigrams import blanked, trigrams_of, trigrams_of_padded
from dsdb.sql.types.sql_type import SqlType

_ROUNDING = 1e-4
"""A similarity is a REAL, so a share slightly below a threshold may reach it."""
_GROUPS_MAX = 50
_TOKEN = deferrable_pattern(
    r"""\\(?P<escaped>[^0-9A-Za-z]) | (?P<other>\\[dswDSWmMyYAZnrt] | [.^$] | \[\^?\]?(?:\[:\w+:\]|\\[^c]|[^]\[\\])*\])
    | (?P<optional>(?:[*?]|\{\d+,?\d*\})\??) | (?P<repeated>\+\??) | (?P<open>\((?:\?:)?(?!\?)) | (?P<end>[)|]) | (?P<plain>[^\\\[{(])""",
    re.VERBOSE | re.DOTALL,
)
"""Matches the parts of a regular expression that are understood here."""
_MANY_CASES = frozenset("σςΣµμΜıſϐϑϕϖϰϱϵẛιͅᲀᲁᲂᲃᲄᲅᲆᲇᲈ")
"""Letters that a regular expression without regard to case takes for others than `lower` does."""


def _of_texts(texts: Sequence[str]) -> Need:
    """Return the need of a text that contains some texts."""
    found: list[bytes] = []
    for text in map(blanked, texts):
        for word in re.finditer("[^ ]+", text):
            found += trigrams_of_padded(f"{'  ' if word.start() else ''}{word[0]}{' ' if word.end() < len(text) else ''}")
    return all_of(found)


def _like(pattern: str, escape: str = "\\") -> Need:
    texts, characters = [" "], iter(pattern)
    for character in characters:
        if character == escape:
            if not (escaped := next(characters, "")):
                return EVERYTHING  # the test of a row raises the error
            texts[-1] += escaped
        elif character in "%_":
            texts.append("")
        else:
            texts[-1] += character
    texts[-1] += " "
    return _of_texts(texts)


def _like_in(pattern: str, locale: str) -> Need:
    """Return the need of ILIKE in a locale.  A letter whose lower case depends on the locale, or on its neighbours, counts as any text."""
    unsure = "σςΣİ\u0307" + "Iiı" * is_turkic(locale)
    if locale.startswith("lt") or ("\\" in pattern and not set(unsure).isdisjoint(pattern)):
        return EVERYTHING
    return _like(pattern.translate(dict.fromkeys(map(ord, unsure), "%")))


def _matches(pattern: str) -> Need:
    """Return the need of a regular expression: the trigrams of its literal parts."""
    pattern, _ = without_letters(pattern)
    tokens = list(_TOKEN.finditer(pattern))
    is_understood = sum(len(token[0]) for token in tokens) == len(pattern) and not pattern.startswith("***")
    if not is_understood or pattern.count("(") > _GROUPS_MAX:
        return EVERYTHING
    rest = iter(tokens)
    need = _alternatives(rest)
    return need if next(rest, None) is None else EVERYTHING


def _alternatives(tokens: Iterator[re.Match[str]]) -> Need:
    """Read up to the end of a group.  A branch is a list of characters, and of the needs of its other atoms."""
    branches: list[list[str | Need]] = [[]]
    for token in tokens:
        atoms, kind = branches[-1], token.lastgroup
        if token[0] == ")":
            break
        if token[0] == "|":
            branches.append([])
        elif kind == "open":
            atoms.append(_alternatives(tokens))
        elif kind == "optional":
            atoms[-1:] = [EVERYTHING]
        elif kind == "repeated":
            atoms.append(EVERYTHING)
        else:
            atoms.append(EVERYTHING if kind == "other" or token[0][-1] in _MANY_CASES else token[0][-1])
    return any_of(map(_of_branch, branches))


def _of_branch(atoms: Sequence[str | Need]) -> Need:
    texts = "".join([atom if isinstance(atom, str) else "\0" for atom in atoms]).split("\0")
    return all_of([_of_texts(texts), *[atom for atom in atoms if not isinstance(atom, str)]])


def _is_similar(text: str, threshold: str) -> Need:
    """A similarity is at most the share of one text's trigrams that the other text has."""
    trigrams, share = dict.fromkeys(trigrams_of(text)), float(threshold)
    return at_least(max(math.ceil(share * len(trigrams) - _ROUNDING), 1 if share else 0), trigrams)


def _of_any(search: Search) -> Callable[[Sequence[str | None]], Need]:
    return lambda patterns: any_of([search(pattern) for pattern in patterns if pattern is not None])


def _trigram_class(type_: SqlType) -> InvertedClass:
    patterns: dict[str, Search] = {"~~": _like, "~~*": _like, "~": _matches, "~*": _matches}
    searches = {(name, 0): search for name, search in patterns.items()}
    searches |= {(f"{name}ANY", 0): _of_any(search) for name, search in patterns.items()}
    searches["ILIKE_IN", 0] = _like_in
    searches["ILIKE_IN_ANY", 0] = lambda patterns, locale: _of_any(partial(_like_in, locale=locale))(patterns)
    if type_.collation is None or type_.collation.is_deterministic:
        searches |= dict.fromkeys([("=", 0), ("=", 1)], lambda text: all_of(trigrams_of(text)))
        searches["=ANY", 0] = _of_any(searches["=", 0])
    searches |= dict.fromkeys([("^@", 0), ("starts_with", 0)], lambda text: _of_texts([f" {text}"]))
    searches |= dict.fromkeys([("%", 0), ("%", 1), ("<%", 1), ("%>", 0), ("<<%", 1), ("%>>", 0)], _is_similar)
    return InvertedClass(trigrams_of, searches)


INVERTED_CLASSES["gin_trgm_ops"] = INVERTED_CLASSES["gist_trgm_ops"] = _trigram_class
