"""Queries whose estimates are far off: an order whose matches come last, and rows that are far fewer than expected."""

from itertools import pairwise

import pytest

import dsdb
from tests.sql.plan.query_outcomes import answer, plan, visits_read

ROWS = 60_000
SCHEMA = f"""
CREATE TABLE visits (id int PRIMARY KEY, at int, site int, note text);
INSERT INTO visits SELECT g, g, g % 3, md5(g::text) FROM generate_series(1, {ROWS}) g;
CREATE INDEX ON visits (at); CREATE INDEX ON visits (site); ANALYZE visits;
"""
"""Both `at` and `id` grow with time."""
FALLBACK = "planned again without an early stop"


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def scanned_rows(connection):
    return connection.execute("SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = 'visits'").fetchall()[0][0]


@pytest.mark.parametrize(
    "query",
    [
        f"SELECT * FROM visits WHERE at > {ROWS - 500} ORDER BY id LIMIT 1",
        f"SELECT min(id) FROM visits WHERE at > {ROWS - 200} AND note > ''",
    ],
)
def test_matches_at_the_end_of_an_order_are_found_by_their_own_index(database, query):
    assert FALLBACK in plan(database, query)
    assert visits_read(database, query) < ROWS // 4


def test_one_statement_serves_early_and_late_matches_in_turn(database):
    database.execute("SET executor = auto")
    for first in [ROWS - 500, ROWS - 500, 1, ROWS - 450, 7, 9, ROWS - 500] * 3:
        found = database.execute("SELECT id, note > '' FROM visits WHERE at BETWEEN ? AND ? ORDER BY id LIMIT 1", [first, first + 449])
        assert found.fetchall() == [(first, True)]


def test_matches_at_the_start_keep_the_first_plan(database):
    query = "SELECT * FROM visits WHERE at < 500 ORDER BY id LIMIT 1"
    assert FALLBACK not in plan(database, query)
    assert visits_read(database, query) < 200


def test_duckdb_takes_over_if_the_late_matches_are_many(database):
    query = f"SELECT * FROM visits WHERE at > {ROWS // 2} ORDER BY id LIMIT 1"
    assert "the engine, after the rows were given up" in plan(database, query)


def test_the_second_run_finds_out_that_the_rows_are_few(database):
    # The planner expects a third of these rows to pass, and each to have thousands of matches.
    query = "SELECT sum(b.at) FROM visits a JOIN visits b ON b.site = a.site WHERE a.id <= 1500 AND a.at - a.id > 0"
    assert "the engine at first" in plan(database, query, options="COSTS")
    scanned = [scanned_rows(database)]
    for _ in range(4):
        assert answer(database, query, "auto") == [(None,)]
        scanned.append(scanned_rows(database))
    assert [after - before for before, after in pairwise(scanned)] == [ROWS, 0, 0, 0]


def test_a_query_that_needs_all_rows_of_a_large_table_gets_no_probe(database):
    before = scanned_rows(database)
    for _ in range(3):
        assert answer(database, "SELECT site, count(note) FROM visits GROUP BY site ORDER BY 1 LIMIT 1", "auto") == [(0, ROWS // 3)]
    assert scanned_rows(database) - before == 3 * ROWS
