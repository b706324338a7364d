"""The proof that RE2 finds PostgreSQL's match and groups holds for common patterns, and never for one where they differ."""

import itertools
from random import Random

import pytest
import re2

from dsdb.sql.functions.texts.patterns.matchers import compile_pattern
from dsdb.sql.functions.texts.patterns.options import Options
from dsdb.sql.functions.texts.patterns.perl_order import finds_same_groups, finds_same_match
from dsdb.sql.functions.texts.patterns.translation import translate

COMMON = [
    r"^http://(?:www\.)?([a-z0-9.]+)/.*",
    r"^https?://(?:www\.)?([^/]+)/.*$",
    r"^(https?|ftp)://([^/:]+)(?::(\d+))?(/.*)?$",
    r"(\d+)(\.\d+)?\s*(kg|g|lb)",
    r"\.(jpe?g|png|gif)$",
    r"^(\w+)(?:\.\w+)*@(\w+\.(?:com|org))$",
    r"(Firefox|Chrome|Safari)/(\d+(?:\.\d+)*)",
    r"^(.*?)(?:\?.*)?$",
    r"(?:\d{1,3}\.){3}(\d{1,3})",
]
ATOMS, QUANTIFIERS = ["a", "a", "b", ".", "ab", "[ab]", "^", "$"], [*[""] * 6, "?", "?", "*", "+", "??", "+?", "{1,2}"]
TEXTS = ["".join(letters) for length in range(7) for letters in itertools.product("ab", repeat=length)] + ["aéb", "abé", "éab"]


@pytest.mark.parametrize("pattern", COMMON)
def test_common_patterns_with_branches_run_in_duckdb(pattern: str) -> None:
    assert not translate(pattern).is_chain
    assert translate(pattern).has_plain_groups


@pytest.mark.parametrize("pattern", ["a|ab", "(a|ab)(c|bcd)?", "a?(ab)?", "(a*)*b", "é|éa", "(?:é|[[:alpha:]]a)"])
def test_a_match_that_perl_ends_elsewhere_is_not_proven(pattern: str) -> None:
    assert not finds_same_match(translate(pattern).parsed.tree)


@pytest.mark.parametrize("pattern", ["^(a|ab)(b?)$", "^(?:(a)|b)+$"])
def test_groups_that_perl_divides_otherwise_are_not_proven(pattern: str) -> None:
    assert finds_same_match(translate(pattern).parsed.tree)
    assert not finds_same_groups(translate(pattern).parsed.tree)


def _pattern(chance: Random, depth: int = 2) -> str:
    parts = []
    for _ in range(chance.randint(1, 3)):
        atom = f"({chance.choice(['', '?:'])}{_pattern(chance, depth - 1)})" if depth and chance.random() < 0.4 else chance.choice(ATOMS)
        parts.append(atom if atom in "^$" else atom + chance.choice(QUANTIFIERS))
    return "".join(parts) + (f"|{_pattern(chance, depth - 1)}" if depth and chance.random() < 0.3 else "")


@pytest.mark.long
def test_proven_patterns_match_all_short_texts_alike() -> None:
    chance, proven = Random(1), 0
    for pattern in [_pattern(chance) for _ in range(700)]:
        translated = translate(pattern)
        if translated.is_chain or not finds_same_match(translated.parsed.tree):
            continue
        numbers = range(1 + translated.parsed.groups * finds_same_groups(translated.parsed.tree))
        proven += len(numbers) > 1
        matchers = re2.compile(translated.text), compile_pattern(pattern, Options(), needs_extent=True, needs_groups=True)
        for text in TEXTS:
            given, expected = [(found := each.search(text)) and [found.span(number) for number in numbers] for each in matchers]
            assert given == expected, (pattern, text)
    assert proven > 30
