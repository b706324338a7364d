"""The parts of an expression without columns are computed before DuckDB sees them, and fail only for rows that need them."""

import pytest

import dsdb
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.duckdb.constant_folding import with_constants_folded
from dsdb.sql.ir.scalars import column, constant
from dsdb.sql.types.sql_type import TEXT
from tests.sql.plan.query_outcomes import answer, plan

SCHEMA = """
CREATE TABLE notes (id int PRIMARY KEY, n bigint, at timestamptz, body text);
INSERT INTO notes SELECT g, g % 10, timestamptz '2024-01-01 00:00+00' + g * interval '1 hour', 'note ' || g FROM generate_series(1, 100) g;
SET app.first = '97';
"""


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


@pytest.mark.parametrize(
    ("condition", "printed"),
    [
        ("n = ANY ('{1,2}'::smallint[]::bigint[])", "IN (CAST('1' AS BIGINT), CAST('2' AS BIGINT))"),
        ("n > 101 - current_setting('app.first')::int", "> CAST('4' AS"),
        ("at > now() - (now() - timestamptz '2024-01-03 00:00+00')", "> CAST(make_timestamp(CAST(1704240000000000 AS BIGINT))"),
        ("body = 'note ' || ltrim('07', '0')", "= 'note 7'"),
        ("body ~ ('^note ' || 9)", r"regexp_matches(c4, '(?s:\Anote\x{20}9)')"),
    ],
)
def test_duckdb_gets_the_value(database, condition, printed):
    query = f"SELECT count(*), sum(id) FROM notes WHERE {condition}"
    text = plan(database, query, "engine")
    assert printed in text
    assert "lambda" not in text
    assert answer(database, query, "engine") == answer(database, query, "rows") != [(0, None)]


def test_each_run_has_its_own_value(database):
    database.execute("SET executor = engine")
    query = "SELECT count(*) FROM notes WHERE id + 0 > current_setting('app.last')::int - ?"
    for last, before, expected in [(100, 1, 1), (90, 1, 11), (90, 5, 15)]:
        database.execute(f"SET app.last = '{last}'")
        assert database.execute(query, [before]).fetchall() == [(expected,)]


@pytest.mark.parametrize(
    ("failing", "sqlstate"), [("n > (current_setting('app.first') || 'x')::int", "22P02"), ("body ~ ('(' || 'a')", "2201B")]
)
def test_a_part_that_fails_does_so_only_for_a_row_that_needs_it(database, failing, sqlstate):
    query = f"SELECT count(*) FROM notes WHERE CASE WHEN n > {{}} THEN {failing} ELSE true END"
    assert answer(database, query.format(10), "engine") == [(100,)]
    with pytest.raises(dsdb.Error) as raised:
        answer(database, query.format(5), "engine")
    assert raised.value.sqlstate == sqlstate


def test_a_volatile_call_is_made_for_each_row(database):
    assert answer(database, "SELECT count(DISTINCT uuidv7(interval '1 day')::text || n * 0) FROM notes", "engine") == [(100,)]


def test_a_volatile_call_of_constants_is_not_folded():
    def joined_to_column(name):
        return make_call("||", [column("body", TEXT, nullable=False), make_call(name, [constant("md5", TEXT)], None)], None)

    assert with_constants_folded(joined_to_column("reverse")).operands[1].value == "5dm"
    assert with_constants_folded(salted := joined_to_column("gen_salt")) is salted
