"""Semi- and anti-joins of the row executor keep the rows for which DuckDB finds EXISTS or NOT EXISTS true, by each method."""

import re

import pytest

import dsdb

SCHEMA = """
CREATE TABLE a (id int PRIMARY KEY, k int, v int);
CREATE TABLE b (id int PRIMARY KEY, k int, v int, loose int, note text);
INSERT INTO a SELECT g, nullif(g % 70, 5), g % 9 FROM generate_series(1, 400) g;
INSERT INTO b SELECT g * 2, nullif(g % 50, 7), nullif(g % 11, 3), nullif(g % 50, 7), CASE WHEN g < 150 THEN g::text ELSE 'x' END
    FROM generate_series(1, 600) g;
CREATE INDEX ON b (k); ANALYZE a; ANALYZE b;
"""
CASES = [
    ("id < 20 AND NOT EXISTS (SELECT FROM b WHERE b.id = a.id)", "Nested Loop Anti Join"),
    ("id < 20 AND NOT EXISTS (SELECT FROM b WHERE b.id = a.id AND b.v > a.v)", "Nested Loop Anti Join"),
    ("id BETWEEN 1 AND 8 AND NOT EXISTS (SELECT FROM b WHERE b.k = a.k)", "Nested Loop Anti Join"),
    ("id < 9 AND NOT EXISTS (SELECT FROM b WHERE b.k = a.k AND b.v > a.v + 5)", "Nested Loop Anti Join"),
    ("id < 20 AND EXISTS (SELECT FROM b WHERE b.id = a.id AND b.v > a.v)", "Nested Loop Semi Join"),
    ("EXISTS (SELECT FROM b WHERE b.id > a.id + 1000)", "Nested Loop Semi Join"),
    ("NOT EXISTS (SELECT FROM b WHERE b.loose = a.k)", "Hash Anti Join"),
    ("NOT EXISTS (SELECT FROM b WHERE b.loose = a.k AND b.v > a.v + 5)", "Hash Anti Join"),
    ("NOT EXISTS (SELECT FROM b WHERE b.loose = a.k AND a.v > 3)", "Hash Anti Join"),
    ("NOT EXISTS (SELECT FROM b WHERE b.loose = a.k AND b.note = 'none')", "Hash Anti Join"),
    ("EXISTS (SELECT FROM b WHERE b.loose = a.k AND b.v > a.v + 5)", "Hash Semi Join"),
    ("v IN (SELECT v FROM b WHERE b.loose = a.k AND b.id > a.id)", "Hash Semi Join"),
    ("v IN (SELECT v FROM b WHERE b.loose = a.k)", "Hash Join"),
    ("NOT EXISTS (SELECT FROM b LEFT JOIN a c ON c.id = b.id WHERE b.loose = a.k AND c.id IS NULL AND b.v = 1)", "Anti Join"),
    ("NOT EXISTS (SELECT FROM b WHERE b.id = a.id AND NOT EXISTS (SELECT FROM a c WHERE c.k = b.k AND c.v = a.v))", "Anti Join"),
]


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def answer(connection, query, executor):
    connection.execute(f"SET executor = {executor}")
    return connection.execute(query).fetchall()


def plan(connection, query):
    return "\n".join(line for (line,) in answer(connection, f"EXPLAIN (ANALYZE, COSTS OFF) {query}", "rows"))


@pytest.mark.parametrize(("condition", "method"), CASES)
def test_each_method_keeps_the_right_rows_once(database, condition, method):
    query = f"SELECT * FROM a WHERE {condition}"
    expected, shown = sorted(answer(database, query, "engine")), plan(database, query)
    assert sorted(answer(database, query, "rows")) == expected
    assert method in shown, shown
    assert f"rows={len(expected)} loops=1" in shown.splitlines()[0], shown
    assert answer(database, f"{query} ORDER BY id LIMIT 3", "rows") == expected[:3]


def test_an_anti_join_sees_the_nulls_of_an_outer_join(database):
    query = "SELECT a.id FROM a LEFT JOIN b ON b.id = a.id WHERE NOT EXISTS (SELECT FROM a c WHERE c.id = b.id) ORDER BY 1"
    assert answer(database, query, "rows") == [(number,) for number in range(1, 400, 2)]


def test_a_condition_that_may_fail_meets_only_the_rows_that_are_asked_for(database):
    query = "SELECT count(*) FROM a WHERE NOT EXISTS (SELECT FROM b WHERE b.id = a.k AND b.note::int > 0)"
    assert answer(database, query, "rows") == answer(database, query.replace("b.note::int", "b.id"), "rows")


def test_a_hash_join_builds_no_large_table_for_an_empty_source(database):
    shown = plan(database, "SELECT * FROM a WHERE id < 90 AND v + 0 < 0 AND NOT EXISTS (SELECT FROM b WHERE b.loose = a.k)")
    assert re.search(r"Seq Scan on b +\(never executed\)", shown), shown
