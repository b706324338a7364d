"""One seed of both comparisons with PostgreSQL's grammar.  `make grammar` tries more."""

import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import closing

import pytest
import trio

from dsdb.sql.parse.cursor import Cursor
from tests.differential.grammar.databases import SYNTAX, Theirs
from tests.differential.grammar.kept_forms import in_postgres_forms
from tests.differential.grammar.keywords import PLACES, faults_of_names
from tests.differential.grammar.mutations import SCRIPTS, faults_in
from tests.differential.postgres import NoPostgresError, run_postgres
from tests.seeds import SCALE

PARTS = 3
"""The scripts are divided by their names."""


@pytest.fixture(scope="module")
def postgres() -> Iterator[str]:
    try:
        with run_postgres() as target:
            yield target
    except NoPostgresError as error:
        pytest.skip(str(error))


@pytest.mark.long
@pytest.mark.parametrize("part", range(PARTS))
def test_changed_statements_are_valid_only_where_postgresql_agrees(part: int, postgres: str) -> None:
    scripts, counts = [script for script in SCRIPTS if zlib.crc32(script.stem.encode()) % PARTS == part], Counter[str]()
    faults = [fault for script in scripts for fault in trio.run(faults_in, script, postgres, 1, SCALE, counts)]
    assert not faults, "\n".join(faults)
    assert counts["invalid"] > 500
    assert counts["valid"] > 100


def test_a_parser_that_drops_the_last_words_is_found(postgres: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Cursor, "end", lambda _: None)
    faults = trio.run(faults_in, SCRIPTS[0].with_name("user_is_the_user_of_the_session.sql"), postgres, 1, 10, Counter[str]())
    assert any(fault.startswith("invalid, but ran") for fault in faults)


@pytest.mark.parametrize(
    "text",
    [
        "UPDATE t SET a = x FROM ( VALUES ( 'x' ) ) a ( x ) , VALUES ( ( 4 ) ) b ( n ) WHERE id = n",
        "SELECT * FROM VALUES ( abs ( 1 ) IS NULL ) , ( true ) AS v",
        "INSERT INTO t ( ) OVERRIDING USER VALUE VALUES ( 0 )",
    ],
)
def test_a_kept_form_has_a_spelling_that_postgresql_parses(text: str, postgres: str) -> None:
    with closing(Theirs(postgres)) as theirs:
        assert theirs.parse(text).sqlstate == SYNTAX
        assert any(not theirs.parse(each).sqlstate for each in in_postgres_forms(text))


@pytest.mark.long
def test_keywords_are_names_wherever_postgresql_allows_it(postgres: str) -> None:
    counts, run = Counter[str](), 3
    faults = trio.run(faults_of_names, postgres, 1, len(PLACES), run, counts)
    assert not faults, "\n".join(faults)
    assert counts["names run"] > 400 * run
