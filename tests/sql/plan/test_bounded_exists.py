"""DuckDB answers an EXISTS with one inequality without making pairs of rows, and gives what the row executor gives."""

import re

import pytest

import dsdb
from tests.sql.plan.query_outcomes import answer, plan

SCHEMA = """
CREATE TABLE marks (id int PRIMARY KEY, points int, ratio float8, name text, price numeric, span interval);
INSERT INTO marks VALUES
    (1, 5, 'NaN', 'b', 10, '1 day'), (2, NULL, NULL, NULL, NULL, NULL), (3, 5, -0.0, 'B', 9.50, '24 hours'),
    (4, 1, 0, '', 9.5, '1 hour'), (5, 9, 'Infinity', 'é', 100, '1 month');
CREATE TABLE many (id int PRIMARY KEY, points int);
INSERT INTO many SELECT g, g FROM generate_series(1, 20000) g; ANALYZE many;
"""


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def assert_same_answers(database, query):
    assert sorted(answer(database, query, "engine"), key=str) == sorted(answer(database, query, "rows"), key=str)


@pytest.mark.parametrize("column", ["points", "ratio", "name", "price", "span"])
@pytest.mark.parametrize("operator", ["<", "<=", ">", ">=", "<>"])
def test_each_type_compares_as_in_the_row_executor(database, column, operator):
    assert_same_answers(database, f"SELECT id, EXISTS (SELECT FROM marks b WHERE b.{column} {operator} a.{column}) FROM marks a")


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM marks a WHERE NOT EXISTS (SELECT FROM marks b WHERE a.points < b.points AND b.id <> 5)",
        "SELECT id FROM marks a WHERE NOT EXISTS (SELECT FROM marks b WHERE b.points > a.points AND b.id = 2)",
        "SELECT id FROM marks a WHERE NOT EXISTS (SELECT FROM marks b WHERE b.points > a.points AND b.name = 'none')",
        "SELECT id FROM marks a WHERE EXISTS (SELECT FROM marks b WHERE b.points > a.points AND b.id < a.id)",
        "SELECT id FROM marks a WHERE EXISTS (SELECT FROM marks b WHERE b.points > a.points OFFSET 1)",
        "SELECT id FROM marks a WHERE EXISTS (SELECT count(*) FROM marks b WHERE b.points > a.points)",
        "SELECT id FROM marks a WHERE EXISTS (SELECT FROM marks b JOIN marks c ON c.id = b.points WHERE c.points > a.points)",
        "SELECT id FROM marks a WHERE EXISTS (SELECT FROM marks b WHERE b.id = a.points AND EXISTS (SELECT FROM marks WHERE id > a.id))",
        "SELECT points FROM marks a GROUP BY points HAVING EXISTS (SELECT FROM marks b WHERE b.points > a.points) OR count(*) = 0",
        "SELECT a.id, x.found FROM marks a LEFT JOIN LATERAL (SELECT 1 AS found FROM marks b WHERE b.points > a.points LIMIT 1) x ON true",
        "SELECT id, (SELECT 7 FROM marks b WHERE b.points = a.points AND b.id < a.id LIMIT 1) FROM marks a",
    ],
)
def test_each_form_gives_the_rows_of_the_row_executor(database, query):
    assert_same_answers(database, query)


@pytest.mark.parametrize(
    ("rest", "printed"),
    [
        ("WHERE NOT EXISTS (SELECT FROM many b WHERE b.points > a.points)", "< ANY (SELECT"),
        ("JOIN LATERAL (SELECT * FROM many b WHERE b.id < a.id ORDER BY b.id DESC LIMIT 1) x ON true", "ASOF JOIN"),
    ],
)
def test_duckdb_makes_no_pairs_and_the_planner_knows_it(database, rest, printed):
    assert printed in plan(database, f"SELECT count(*) FROM many a {rest}")
    few = plan(database, f"SELECT a.id FROM (SELECT * FROM many WHERE id < 200) a {rest}", options="COSTS")
    assert int(re.search(r"beyond a cost of (\d+)", few)[1]) < 10_000
