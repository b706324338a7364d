"""Random regular expressions find the same matches as in PostgreSQL."""

import random
from collections.abc import Callable
from typing import Any

import psycopg
import pytest

from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.functions.texts.regex import regexp_like, regexp_replace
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
QUANTIFIERS = ["", "", "", "", "", "*", "+", "?", "*?", "+?", "{2}", "{1,2}"]
OPENINGS = ["(", "(", "(", "(?:", "(?=", "(?!", "(?<=", "(?<!"]


def pattern_of(chance: random.Random, depth: int = 0) -> str:
    parts = []
    for _ in range(chance.randint(1, 3)):
        kind = chance.random()
        if kind < 0.15:
            parts.append(chance.choice(CONSTRAINTS))
        elif kind < 0.4 and depth < 2:
            opening = chance.choice(OPENINGS)
            parts.append(f"{opening}{pattern_of(chance, depth + 1)}){chance.choice(QUANTIFIERS) if opening in ('(', '(?:') else ''}")
        else:
            parts.append(chance.choice(ATOMS) + chance.choice(QUANTIFIERS))
    return "".join(parts) + (f"|{pattern_of(chance, depth + 1)}" if chance.random() < 0.1 else "")


def outcome(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return function(*arguments)
    except (SqlError, psycopg.Error) as error:
        return error.sqlstate


def differences(connection: psycopg.Connection[Any], seed: int, count: int) -> list[tuple[Any, ...]]:
    def theirs(call: str, *arguments: str) -> Any:
        return connection.execute(f"SELECT {call}".encode(), arguments).fetchall()[0][0]

    chance, found = random.Random(seed), []
    for _ in range(count):
        pattern, letters = pattern_of(chance), chance.choice(["", "", "", "i", "n", "x"])
        text = "".join(chance.choices("aaabbA  1é_-\n", k=chance.randint(0, 9)))
        ours = outcome(regexp_like, text, pattern, letters), outcome(regexp_replace, text, pattern, r"<\&>", f"g{letters}")
        expected = (
            outcome(theirs, "regexp_like(%s, %s, %s)", text, pattern, letters),
            outcome(theirs, r"regexp_replace(%s, %s, '<\&>', %s)", text, pattern, f"g{letters}"),
        )
        if ours not in (expected, (expected[0], FeatureNotSupportedError.sqlstate)):
            found.append((pattern, letters, text, ours, expected))
    return found


def test_random_patterns_match_as_in_postgres() -> None:
    try:
        with run_postgres() as target, psycopg.connect(target, autocommit=True) as connection:
            assert not differences(connection, seed=3, count=600)
    except NoPostgresError as error:
        pytest.skip(str(error))
