"""DuckDB searches by an inequality with the outer row without making pairs of rows, and gives what the row executor gives."""

import re

import pytest

import dsdb
from tests.sql.plan.query_outcomes import answer, plan

SCHEMA = """
CREATE TABLE marks (id int PRIMARY KEY, points int, ratio float8, name text, price numeric, span interval, kind int);
INSERT INTO marks VALUES
    (1, 5, 'NaN', 'b', 10, '1 day', 1), (2, NULL, NULL, NULL, NULL, NULL, 1), (3, 5, -1, 'B', 9.25, '23 hours', 1),
    (4, 1, 0, '', 9.5, '1 hour', 1), (5, 9, 'Infinity', 'é', 100, '1 month', NULL), (6, 7, 2, 'a', 3, '2 days', NULL),
    (7, 2, 3, 'c', 4, '3 days', 2), (8, NULL, NULL, NULL, NULL, NULL, 2);
CREATE TABLE many (id int PRIMARY KEY, points int, kind int);
INSERT INTO many SELECT g, g, g % 2 FROM generate_series(1, 20000) g; ANALYZE many;
"""


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def assert_same_answers(database, query):
    assert sorted(map(str, answer(database, query, "engine"))) == sorted(map(str, answer(database, query, "rows")))


@pytest.mark.parametrize("column", ["points", "ratio", "name", "price", "span"])
@pytest.mark.parametrize("operator", ["<", "<=", ">", ">=", "<>"])
def test_each_type_compares_as_in_the_row_executor(database, column, operator):
    rows = [f"FROM marks b WHERE b.{column} {operator} a.{column}{key}" for key in ("", " AND b.kind = a.kind")]
    values = [f"EXISTS (SELECT {each}), (SELECT min(b.{column}) {each}), (SELECT max(b.{column}) {each})" for each in rows]
    assert_same_answers(database, f"SELECT id, {', '.join(values)} FROM marks a")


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
        "SELECT id FROM marks a WHERE NOT EXISTS (SELECT FROM marks b WHERE b.kind = a.kind - 1 AND b.points > a.points + 1)",
        "SELECT id FROM marks a WHERE CASE WHEN id > 1 THEN EXISTS (SELECT FROM marks b WHERE b.points > 9 / (a.id - 1)) END",
        "SELECT a.id, c.id FROM marks a JOIN marks c ON EXISTS (SELECT FROM marks b WHERE b.kind = a.kind AND b.points <> c.points)",
        "SELECT id, (SELECT count(*) FROM marks c WHERE EXISTS (SELECT FROM marks WHERE kind = c.kind AND points < a.points)) FROM marks a",
        "SELECT id, (SELECT count(*) FROM marks c WHERE EXISTS (SELECT FROM marks WHERE kind = a.kind AND points < c.points)) FROM marks a",
        "SELECT id, (SELECT max(b.id) FROM marks b WHERE b.points < a.points), (SELECT max(kind) FROM marks WHERE id < a.id) FROM marks a",
        "SELECT id, (SELECT max(b.points) FILTER (WHERE b.id > 3) FROM marks b WHERE b.points < a.points + 1) FROM marks a",
        "SELECT id, (SELECT 7 FROM marks b WHERE b.points = a.points AND b.id < a.id LIMIT 1) FROM marks a",
    ],
)
def test_each_form_gives_the_rows_of_the_row_executor(database, query):
    assert_same_answers(database, query)


@pytest.mark.parametrize(
    ("rest", "printed"),
    [
        ("WHERE NOT EXISTS (SELECT FROM many b WHERE b.points > a.points)", "< ANY (SELECT"),
        ("WHERE EXISTS (SELECT FROM many b WHERE b.kind = a.kind AND b.id <> a.id)", "<> ANY (SELECT"),
        ("LEFT JOIN many b ON b.kind = a.kind AND b.points > a.points + 1 WHERE b.id IS NULL", "< ANY (SELECT"),
        ("WHERE (SELECT max(points) FROM many b WHERE b.kind = a.kind AND b.points < a.points) > 0", "ASOF LEFT JOIN"),
        ("JOIN LATERAL (SELECT * FROM many b WHERE b.id < a.id ORDER BY b.id DESC LIMIT 1) x ON true", "ASOF JOIN"),
    ],
)
def test_duckdb_makes_no_pairs_and_the_planner_knows_it(database, rest, printed):
    assert printed in plan(database, f"SELECT count(*) FROM many a {rest}")
    few = plan(database, f"SELECT a.id FROM (SELECT * FROM many WHERE id < 200) a {rest}", options="COSTS")
    assert "the engine at first" in few or int(re.search(r"beyond a cost of (\d+)", few)[1]) < 10_000
