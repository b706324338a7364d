"""The functions of fuzzystrmatch give PostgreSQL's results for generated words."""

import os
import random

import psycopg
import pytest

from dsdb.sql.functions import OVERLOADS
from tests.differential.postgres import NoPostgresError, run_postgres

WORDS = int(os.environ.get("DSDB_WORDS", "10000"))
LETTERS = (*"abcdefghijklmnopqrstuvwxyzaeiouycghsw", " ", "-", "2", "é", "р", "ǅ", "K", "C")
PIECES = """
    ach acher bacher caesar chia chae harac haris hor hym hem chore orches archit orchid cz wicz witz cia cc ucce uccee mc dg gh ugh laugh
    gn gney gli ger danger agg oggi get ier jose illo illa alle as os umb umber ph meier isl sugar sh heim holz sio sia sch oo en ed ai oi
    tion tia tch th tth om am wr wh ewski owsky eau ou zh zz zo kn pn ps gned schw mb ae
""".split()  # noqa: SIM905
BEGINNINGS = ("van ", "von ", "san ", "san", "sch", "mc", "jose ", *[""] * 40)


def words_of(draw: random.Random, count: int) -> list[str]:
    def part() -> str:
        return draw.choice(PIECES if draw.random() < 0.4 else LETTERS)

    return [draw.choice(BEGINNINGS) + "".join([part() for _ in range(draw.randint(0, 5))]) for _ in range(count)]


def faults(connection: psycopg.Connection) -> list[str]:
    connection.execute("CREATE EXTENSION IF NOT EXISTS fuzzystrmatch")
    draw, found = random.Random(1), []
    names = ("soundex", "difference", "metaphone", "dmetaphone", "dmetaphone_alt", "levenshtein", "levenshtein_less_equal")
    for overload in [each for each in OVERLOADS.values() if each.name in names]:
        codes = overload.arguments
        count = WORDS if "metaphone" in overload.name else WORDS // 10
        columns = [words_of(draw, count) if code == "text" else draw.choices(range(1, 12), k=count) for code in codes]
        listed, arrays = ", ".join("abcdef"[: len(codes)]), ", ".join([f"%s::{code}[]" for code in codes])
        query = f"SELECT {overload.name}({listed}), {listed} FROM unnest({arrays}) u ({listed})"
        for theirs, *given in connection.execute(query, columns):
            # Above its bound, a distance is only promised to be above the bound.
            is_above = overload.name.endswith("_equal") and theirs > given[-1]
            if (ours := overload.evaluate(*given)) != theirs and not (is_above and ours > given[-1]):
                found.append(f"{overload.name}{tuple(given)} gives {ours!r}, not {theirs!r}")
    return sorted(found, key=len)


@pytest.mark.long
def test_results_equal_those_of_postgres() -> None:
    try:
        with run_postgres() as target, psycopg.connect(target) as connection:
            assert faults(connection)[:20] == []
    except NoPostgresError as error:
        pytest.skip(str(error))
