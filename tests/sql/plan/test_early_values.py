"""Sub-queries that refer to no outer row run before DuckDB's scans, which then read only what their values need."""

import json
import re

import pytest

import dsdb
from tests.differential.cliffs.rows_read import rows_read

ROWS = 30_000
SCHEMA = f"""
CREATE TABLE sales (day int, id int, shop int, code text, amount int, PRIMARY KEY (day, id));
CREATE TABLE shops (id int PRIMARY KEY, opened int, name text);
INSERT INTO sales SELECT g / 100, g, g % 3000, 'c' || g, g % 7 FROM generate_series(0, {ROWS - 1}) g;
INSERT INTO shops SELECT g, nullif(g * 3, 6), 'shop ' || g FROM generate_series(0, 49) g;
CREATE INDEX ON sales (shop); CREATE INDEX ON sales (code);
CREATE TABLE parts (day int PRIMARY KEY, amount int) PARTITION BY RANGE (day);
CREATE TABLE first_parts PARTITION OF parts FOR VALUES FROM (0) TO (140);
CREATE TABLE last_parts PARTITION OF parts FOR VALUES FROM (140) TO (300);
INSERT INTO parts SELECT g, g % 7 FROM generate_series(0, 299) g;
ANALYZE sales; ANALYZE shops;
"""
LAST_DAYS = "SELECT count(*), sum(amount) FROM sales WHERE day >= (SELECT max(opened) + 145 FROM shops)"
NARROWED = [
    (LAST_DAYS, 800),
    ("SELECT sum(amount) FROM sales WHERE day BETWEEN (SELECT min(id) FROM shops) AND (SELECT min(id) + 2 FROM shops)", 300),
    ("SELECT sum(amount) FROM sales WHERE day IN (SELECT opened FROM shops WHERE id < 4)", 300),
    ("SELECT sum(amount) FROM sales WHERE day = ANY (ARRAY(SELECT opened FROM shops WHERE id < 4))", 300),
    ("SELECT count(*) FROM sales WHERE day IN (SELECT opened FROM shops WHERE id < 0)", 0),
    ("SELECT count(*) FROM sales WHERE day > (SELECT opened FROM shops WHERE id < 0)", 0),
    ("SELECT sum(n) FROM (SELECT day, count(*) AS n FROM sales GROUP BY day) d WHERE day > (SELECT count(*) + 247 FROM shops)", 200),
    ("SELECT count(*) FROM sales a JOIN sales b USING (day) WHERE a.day = (SELECT max(id) FROM shops)", 200),
    ("SELECT count(code) FROM shops h LEFT JOIN sales s ON s.amount = h.id AND s.day < (SELECT min(id) + 1 FROM shops)", 100),
    ("WITH h AS MATERIALIZED (SELECT 1) SELECT count(*) FROM sales, h, h i WHERE day = (SELECT 5)", 100),
]
"""A query, and the rows of `sales` that it reads."""
UNCHANGED = [
    "SELECT count(*) FROM sales WHERE day = (SELECT id FROM shops)",
    "SELECT count(*) FROM sales WHERE day = (SELECT 1 / (id - 3) FROM shops WHERE id = 3)",
    "SELECT count(*) FROM sales WHERE id >= 0 OR day = (SELECT id FROM shops)",
    "SELECT count(*) FROM sales WHERE id >= 0 OR day = (SELECT 1 / (id - 3) FROM shops WHERE id = 3)",
    "SELECT count(*) FROM sales WHERE day = (SELECT 10::numeric ^ 30)",
    "SELECT count(*) FROM sales WHERE id IN (SELECT id * 2 FROM sales WHERE amount + 1 = amount * 1 + 1) AND day < (SELECT 9)",
    "SELECT count(*) FROM sales WHERE (day IN (SELECT opened FROM shops)) IS NULL",
    "SELECT count(*) FROM sales WHERE code = (SELECT repeat('c', 100000))",
    "WITH h AS MATERIALIZED (SELECT max(id) AS id FROM shops) SELECT count(*) FROM sales, h WHERE day = (SELECT id FROM h)",
    "SELECT count(*) FROM shops h WHERE id < (SELECT count(*) FROM sales WHERE day = h.opened AND id < (SELECT 4000))",
    "SELECT sum(amount) FROM parts WHERE day > (SELECT max(opened) FROM shops)",
]
"""Queries with sub-queries that fail, are not needed, are too large, or cannot stand alone."""


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def answer(connection, query, executor):
    connection.execute(f"SET executor = {executor}")
    try:
        return connection.execute(query).fetchall()
    except dsdb.Error as error:
        return error.sqlstate


def explained(connection, query, executor, options="ANALYZE"):
    return [line for (line,) in answer(connection, f"EXPLAIN ({options}) {query}", executor)]


def sales_read(connection, query, executor):
    [document] = explained(connection, query, executor, "ANALYZE, FORMAT JSON")
    return rows_read((json.loads(document) if isinstance(document, str) else document)[0]["Plan"])["sales"]


@pytest.mark.parametrize(("query", "count"), NARROWED)
def test_the_scans_read_only_the_rows_for_the_values(database, query, count):
    assert answer(database, query, "engine") == answer(database, query, "rows")
    assert sales_read(database, query, "engine") == count


@pytest.mark.parametrize("query", UNCHANGED)
def test_answers_and_errors_are_those_of_the_row_executor(database, query):
    expected = answer(database, query, "rows")
    assert answer(database, query, "auto") == answer(database, query, "engine") == expected
    if isinstance(expected, list):
        assert "Execution Time" in explained(database, query, "engine")[-1]


def test_each_run_has_its_own_values(database):
    with database.clone() as own:
        assert answer(own, LAST_DAYS, "engine")[0][0] == 800
        own.execute("BEGIN; INSERT INTO shops VALUES (50, 153)")
        assert answer(own, LAST_DAYS, "engine")[0][0] == 200
        assert own.execute("DELETE FROM sales WHERE day >= (SELECT max(day) - 2 FROM sales)").rowcount == 300
        own.execute("ROLLBACK")


@pytest.mark.parametrize("condition", ["code = 'c7' OR shop IN (SELECT opened FROM shops WHERE id < 4)", "code > (SELECT 'c999' || 0)"])
def test_the_values_search_indexes(database, condition):
    query = f"SELECT sum(amount) FROM sales WHERE {condition}"
    assert 0 < sales_read(database, query, "auto") < 50
    assert answer(database, query, "auto") == answer(database, query, "rows")


def test_an_index_search_narrows_a_scan_beside_a_large_join(database):
    query = "SELECT sum(b.id) FROM sales a JOIN sales b ON b.amount = a.amount WHERE a.code IN (SELECT 'c' || min(id) FROM shops)"
    assert "Keys of" in "".join(explained(database, query, "auto"))
    assert sales_read(database, query, "auto") <= ROWS + 2


def test_explain_shows_the_values_and_the_plan_for_them(database):
    assert "Early Values: 1" in "".join(explained(database, LAST_DAYS, "engine", "COSTS OFF"))
    assert re.search(r"keys: \(292\).*Early Value 1", "".join(explained(database, LAST_DAYS, "engine")))


@pytest.mark.parametrize("executor", ["auto", "engine"])
def test_explain_hides_a_value_that_only_a_view_may_read(database, executor):
    query, role = f"SELECT * FROM {executor}_total", f"{executor}_guest"
    with database.clone() as own:
        own.execute(f"CREATE VIEW {executor}_total AS SELECT sum(amount) FROM sales WHERE code > (SELECT 'c999' || min(name) FROM shops)")
        own.execute(f"CREATE ROLE {role}; GRANT SELECT ON {executor}_total TO {role}")
        assert "c999shop" in "".join(explained(own, query, executor))
        own.execute(f"SET ROLE {role}")
        for options in ("ANALYZE", "ANALYZE, FORMAT JSON"):
            shown = str(explained(own, query, executor, options))
            assert "Early Value" in shown, shown
            assert "c999shop" not in shown, shown
