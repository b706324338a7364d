"""Joins that meet a very common value: the second plan, and the pairs that DuckDB would make."""

import re

import pytest

import dsdb
from tests.sql.plan.query_outcomes import answer, plan, visits_read

ROWS = 30_000
SCHEMA = f"""
CREATE TABLE visits (id int PRIMARY KEY, site int, seconds int);
CREATE TABLE sites (id int PRIMARY KEY, name text);
INSERT INTO visits SELECT g, CASE WHEN g % 2 = 1 THEN 1 ELSE g / 2 % 999 + 2 END, g * 7919 % {ROWS} FROM generate_series(1, {ROWS}) g;
INSERT INTO sites SELECT g, 'site ' || g FROM generate_series(1, 1000) g;
CREATE INDEX ON visits (site, seconds); CREATE UNIQUE INDEX ON sites (name); ANALYZE visits; ANALYZE sites;
"""
"""Site 1 has half of the visits, and each other site 15."""
LAST_VISIT = "SELECT v.id FROM sites s, LATERAL (SELECT * FROM visits WHERE site = s.id ORDER BY id DESC LIMIT 1) v WHERE s.name = {}"
SECOND_PLAN = "planned again for the most common values"


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


@pytest.mark.parametrize(
    "query",
    [
        LAST_VISIT.format("'site 1'"),
        "SELECT v.id FROM visits v JOIN sites s ON s.id = v.site WHERE s.name IN ('site 1', 'site 2') ORDER BY v.id LIMIT 5",
    ],
)
def test_a_lookup_of_a_common_value_gets_a_second_plan(database, query):
    assert SECOND_PLAN in plan(database, query)
    assert visits_read(database, query) < ROWS // 4


def test_an_average_value_keeps_the_first_plan(database):
    query = LAST_VISIT.format("'site 7'")
    assert SECOND_PLAN not in plan(database, query)
    assert visits_read(database, query) < 20


def test_one_statement_serves_common_and_average_values_in_turn(database):
    database.execute("SET executor = auto")
    for site in [1, 1, 7, 1, 9, 9, 1] * 3:
        expected = max(each for each in range(1, ROWS + 1) if (1 if each % 2 else each // 2 % 999 + 2) == site)
        assert database.execute(LAST_VISIT.format("?"), [f"site {site}"]).fetchall() == [(expected,)]


def test_duckdb_takes_over_if_no_plan_suits_a_common_value(database):
    query = "SELECT sum(v.id) FROM sites s JOIN visits v ON v.site = s.id WHERE s.name = 'site 1'"
    assert "the engine, after the rows were given up" in plan(database, query)
    assert answer(database, query, "auto") == [((ROWS // 2) ** 2,)]


def test_the_rows_go_on_if_duckdb_would_make_all_pairs_of_a_common_value(database):
    query = "SELECT a.id, b.id FROM visits a JOIN sites s ON s.id = a.site JOIN visits b ON b.site = s.id ORDER BY a.id, b.id DESC LIMIT 3"
    shown = plan(database, query)
    assert "Given Up" not in shown
    assert "Engine" not in shown


def test_the_pairs_of_a_common_value_also_count_in_a_joined_sub_query(database):
    joined = "sites s JOIN visits a ON a.site = s.id JOIN visits b ON b.site = s.id"
    first = f"SELECT s.id FROM {joined} ORDER BY s.id DESC, a.id, b.id LIMIT 3"
    query = f"EXPLAIN SELECT * FROM visits v JOIN ({first}) f ON f.id = v.site WHERE v.id = 2"
    database.execute("SET executor = auto")
    shown = "\n".join(line for (line,) in database.execute(query).fetchall())
    assert int(re.search(r"beyond a cost of (\d+)", shown)[1]) > (ROWS // 2) ** 2 // 1_000, shown


def test_duckdb_takes_over_if_the_rows_would_sort_all_these_pairs_too(database):
    joined = "visits a JOIN visits b ON b.site = a.site JOIN sites s ON s.id = a.id WHERE s.name IN ('site 1', 'site 3', 'site 5')"
    query = f"SELECT a.id, b.id FROM {joined} ORDER BY a.id + b.id, a.id LIMIT 3"
    assert "Custom Scan (Engine)" in plan(database, query)


@pytest.mark.parametrize("clauses", ["DISTINCT a.id FROM {} ORDER BY a.id LIMIT 5", "max(a.id) FROM {} WHERE a.id < 6"])
def test_a_join_that_only_repeats_rows_stops_at_the_first_match(database, clauses):
    assert visits_read(database, f"SELECT {clauses.format('visits a JOIN visits b ON b.site = a.site')}") < 100


def test_a_lookup_of_a_common_value_changes_over_to_the_hashed_keys(database):
    exists = "EXISTS (SELECT FROM visits WHERE site = s.id AND (id = 2 OR id + 0 = 4 AND id < 1000))"
    assert visits_read(database, f"SELECT id FROM sites s WHERE id < 4 AND (name = '' OR {exists})", "rows") < ROWS // 4


@pytest.mark.parametrize("condition", ["s.name LIKE 'site 994%'", "s.name LIKE 'site 794%' OR s.id >= 877"])
def test_a_join_that_keeps_few_values_of_the_order_does_not_read_the_values_before_them(database, condition):
    joined = "sites s JOIN visits a ON a.site = s.id JOIN visits b ON b.site = s.id"
    query = f"SELECT s.id, a.id, b.id FROM {joined} WHERE {condition} ORDER BY s.id, a.id, b.id LIMIT 20"
    assert visits_read(database, query) < ROWS // 10


def test_an_or_is_factored_only_for_runs_whose_parameters_are_equal(database):
    query = "SELECT count(*) FROM visits WHERE site = ? AND seconds < 15000 OR site = ? AND id > 15000"
    site_of = {each: 1 if each % 2 else each // 2 % 999 + 2 for each in range(1, ROWS + 1)}
    database.execute("SET executor = auto")
    shown = "\n".join(line for (line,) in database.execute(f"EXPLAIN {query}", [7, 7]).fetchall())
    assert shown.count("site = 7") == 1, shown
    for one, other in [(7, 7), (7, 9), (9, 9), (9, 7)]:
        rows = [each for each, site in site_of.items() if (site == one and each * 7919 % ROWS < 15000) or (site == other and each > 15000)]
        assert database.execute(query, [one, other]).fetchall() == [(len(rows),)]
