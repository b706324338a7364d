"""Literals and constructors in definitions follow the fields of their row type, as in PostgreSQL."""

import contextlib

import psycopg
import pytest

import dsdb
from dsdb.testing.server import Server
from tests.differential.answers import answer, statements_of
from tests.differential.pg_dump import new_database
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long


def test_the_script_answers_as_in_postgresql() -> None:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        targets = [new_database(each, "shapes") for each in (postgres, exits.enter_context(Server()).url)]
        connections = [exits.enter_context(psycopg.connect(target, autocommit=True)) for target in targets]
        answers = [(code, *[answer(each, code) for each in connections]) for code in statements_of("row_shapes.sql")]
    assert [each for each in answers if each[1] != each[2]] == []


@pytest.mark.parametrize(
    "definition",
    [
        "CREATE INDEX ON t ((ROW(a, b)::pair))",
        "CREATE INDEX ON t (a) WHERE a > ('(1,2)'::pair).y",
        "CREATE VIEW v AS SELECT ROW((SELECT a FROM t), 1)::pair",
        "CREATE VIEW v AS SELECT ROW(max(a), 1)::pair FROM t",
        "CREATE VIEW v AS SELECT ROW(generate_series(1, 2), 1)::pair",
    ],
)
def test_a_change_that_would_break_an_index_or_a_query_is_refused(definition: str) -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(f"CREATE TYPE pair AS (x int, y int); CREATE TABLE t (a int, b int); {definition}")
        with pytest.raises(dsdb.Error) as raised:
            connection.execute("ALTER TYPE pair DROP ATTRIBUTE x, ADD ATTRIBUTE z int")
    assert raised.value.sqlstate == "2BP01"
