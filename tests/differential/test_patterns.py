"""Random regular expressions find the same matches and groups as in PostgreSQL, and patterns follow collations as they do there."""

import random
from collections.abc import Callable, Iterator
from itertools import zip_longest
from pathlib import Path
from typing import Any

import psycopg
import pytest

from dsdb.sql.errors import SqlError
from dsdb.sql.functions.texts.patterns import matchers, translation
from dsdb.sql.functions.texts.regex import all_matches, regexp_like, regexp_replace
from dsdb.sql.text.pattern_letters import ASCII, ICU, with_letters
from dsdb.testing.server import Server
from tests.differential.answers import answer
from tests.differential.pg_dump import new_database
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long

ATOMS = [
    *"aab .é",
    r"\w",
    r"\W",
    r"\d",
    r"\s",
    "[ab]",
    "[^a]",
    r"[\W_]",
    r"[^\W1]",
    "[[:punct:]]",
    "[[:upper:]]",
    "[[.-.]]",
    r"\1",
    r"\141",
]
CONSTRAINTS = ["^", "$", r"\A", r"\Z", r"\m", r"\M", r"\y", r"\Y", "[[:<:]]", "[[:>:]]", "(?#no)"]
QUANTIFIERS = [*[""] * 9, "*", "+", "?", "*?", "+?", "{2}", "{1,2}", "??", "{0,2}?", "{1,1}?", "{1,1}", "{0}", "{2,}"]
OPENINGS = ["(", "(", "(", "(?:", "(?=", "(?!", "(?<=", "(?<!"]
ODD_LETTERS = "sSſkK\u212aiIİıσςΣµμΜßẞǆǅǄéÉ٣\u00a0\u2003\x1c$_"
ODD_ATOMS = [*ODD_LETTERS.replace("$", ""), "[a-z]", "[^A-Z]", "[sk]", "[à-ÿ]", "[α-ω]", r"[^\x00-\x7F]", r"[\uD800-\uDFFF]", r"\U7fffffff"]
ODD_ATOMS += [r"\w", r"\W", r"\d", r"\s", r"[\S]", *[f"[[:{name}:]]" for name in ("alpha", "upper", "lower", "punct", "print", "graph")]]
ALPHABETS = [(ATOMS, "aaabbA  1é_-\n"), ([*"aab.", "ab", "[ab]"], "aab"), ([*"aab.", "ab", "[ab]"], "aab"), (ODD_ATOMS, ODD_LETTERS)]
"""Atoms, and the characters of texts.  With few of them a text matches in many ways."""
COLLATIONS = {"": "default", ASCII: "C", ICU: "tr-x-icu"}
STATEMENTS = [line for line in Path(__file__).with_name("patterns.sql").read_text().splitlines() if line and not line.startswith("--")]


def pattern_of(chance: random.Random, atoms: list[str], depth: int = 0) -> str:
    parts = []
    for _ in range(chance.randint(1, 3)):
        kind = chance.random()
        if kind < (0.15 if atoms is ATOMS else 0.03):
            parts.append(chance.choice(CONSTRAINTS))
        elif kind < 0.4 and depth < 2:
            opening = chance.choice(OPENINGS if atoms is ATOMS else OPENINGS[:4])
            parts.append(f"{opening}{pattern_of(chance, atoms, depth + 1)}){chance.choice(QUANTIFIERS) if opening in ('(', '(?:') else ''}")
        else:
            parts.append(chance.choice(atoms) + chance.choice(QUANTIFIERS))
    return "".join(parts) + (f"|{pattern_of(chance, atoms, depth + 1)}" if chance.random() < 0.2 else "")


def outcome(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return function(*arguments)
    except (SqlError, psycopg.Error) as error:
        return error.sqlstate


def differences(connection: psycopg.Connection[Any], seed: int, count: int) -> list[tuple[Any, ...]]:
    def theirs(text: str, pattern: str, flags: str, collation: str) -> list[Any]:
        query = rf"""SELECT regexp_like(t, p, f), regexp_replace(t, p, '<\&>', 'g' || f),
            (SELECT coalesce(json_agg(m), '[]') FROM regexp_matches(t, p, 'g' || f) m)
            FROM (SELECT %s COLLATE "{collation}" AS t, %s::text AS p, %s::text AS f) given"""
        return list(connection.execute(query.encode(), (text, pattern, flags)).fetchall()[0])

    def ours(text: str, pattern: str, flags: str) -> list[Any]:
        groups = list(map(list, all_matches(text, pattern, f"g{flags}")))
        return [regexp_like(text, pattern, flags), regexp_replace(text, pattern, r"<\&>", f"g{flags}"), groups]

    chance, found = random.Random(seed), []
    for _ in range(count):
        (atoms, characters), flags = chance.choice(ALPHABETS), chance.choice(["", "", "i", "i", "n", "x"])
        pattern, letters = pattern_of(chance, atoms), chance.choice(["", "", ASCII, ICU])
        for text in ["".join(chance.choices(characters, k=chance.randint(0, 9))) for _ in range(3)]:
            given = outcome(ours, text, with_letters(pattern, letters) if letters else pattern, flags)
            if given != (expected := outcome(theirs, text, pattern, flags, COLLATIONS[letters])):
                found.append((pattern, flags, letters, text, given, expected))
    return found


@pytest.fixture(scope="module")
def postgres() -> Iterator[str]:
    try:
        with run_postgres() as target:
            yield target
    except NoPostgresError as error:
        pytest.skip(str(error))


@pytest.mark.parametrize("is_large", [False, True])
def test_random_patterns_match_as_in_postgres(postgres: str, is_large: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if is_large:
        monkeypatch.setattr(translation, "RE2_REPEATS_MAX", 0)
    try:
        with psycopg.connect(postgres, autocommit=True) as connection:
            assert not differences(connection, seed=3 + is_large, count=500)
    finally:
        translation.translate.cache_clear()
        matchers.compile_pattern.cache_clear()


_IN_DUCKDB = r"""SELECT regexp_match(t, '{0}'), substring(t, '{0}'), regexp_replace(t, '{0}', '<\&>', 'g'), regexp_replace(t, '{0}', '-'),
    regexp_replace(t, '{0}', '<\1>', 'g'), regexp_count(t, '{0}'), regexp_split_to_array(t, '{0}'),
    (SELECT array_agg(m::text ORDER BY m::text COLLATE "C") FROM regexp_matches(t, '{0}', 'g') m) FROM texts ORDER BY n"""


def test_patterns_with_branches_match_in_duckdb_as_in_postgres(postgres: str) -> None:
    chance, patterns = random.Random(5), list[str]()
    while len(patterns) < 60:
        translated = translation.translate(pattern := pattern_of(chance, ALPHABETS[1][0]))
        if not translated.is_chain and translated.parsed.groups and translated.is_plain:
            patterns.append(pattern)
    texts = [("".join(chance.choices("aabé", k=chance.randint(0, 8))), number) for number in range(100)]
    with Server() as server, psycopg.connect(postgres) as theirs, psycopg.connect(server.url) as ours:
        for connection in (theirs, ours):
            connection.execute(f"CREATE TEMP TABLE texts AS SELECT * FROM (VALUES {str(texts)[1:-1]}) v(t, n)".encode())
        ours.execute("SET executor = engine")
        for pattern in patterns:
            given, expected = [answer(each, _IN_DUCKDB.format(pattern)) for each in (ours, theirs)]
            assert len(expected) == len(texts)
            assert given == expected, (pattern, first_difference(given, expected))


def first_difference(given: object, expected: object) -> object:
    if not (isinstance(given, list) and isinstance(expected, list)):
        return given, expected
    return next((pair for pair in zip_longest(given, expected) if pair[0] != pair[1]), None)


def test_the_script_equals_postgresql_in_both_executors(postgres: str) -> None:
    locales = {"plain": "", "english": "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en' LOCALE 'C.UTF-8'"}
    found = []
    with Server() as server:
        for name, options in locales.items():
            targets = [new_database(each, name, options) for each in (postgres, server.url)]
            with psycopg.connect(targets[0], autocommit=True) as theirs, psycopg.connect(targets[1], autocommit=True) as ours:
                for code in STATEMENTS:
                    expected = answer(theirs, code)
                    for executor in ("rows", "engine") if code.startswith("SELECT") else ("auto",):
                        ours.execute(f"SET executor = {executor}".encode())
                        if (given := answer(ours, code)) != expected:
                            found.append((name, executor, code, first_difference(given, expected)))
    assert not found, "\n".join(map(str, found))
