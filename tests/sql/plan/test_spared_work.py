"""Work that a statement does not need is not done: equal inner runs, parts behind an empty input, rows beyond the first."""

import re

import pytest

import dsdb
from dsdb.sql.plan.runs import stages
from dsdb.sql.plan.tree import duckdb_parts
from tests.sql.plan.query_outcomes import answer, plan, visits_read

ROWS = 30_000
SCHEMA = f"""
CREATE TABLE visits (id int PRIMARY KEY, site int, code text, is_odd bool, size numeric, seconds int);
CREATE TABLE sites (id int PRIMARY KEY, name text, owner int);
INSERT INTO visits SELECT g, g % 300, md5(g::text), false, g % 7, g % 1000 FROM generate_series(1, {ROWS}) g;
INSERT INTO sites SELECT g, 'site ' || g, g % 3 FROM generate_series(0, 299) g;
CREATE INDEX ON visits (site, id); CREATE INDEX ON visits (code); CREATE INDEX ON visits (is_odd);
CREATE SEQUENCE numbers; ANALYZE visits; ANALYZE sites;
"""
REPEATED = [
    "SELECT id, (SELECT sum(id) FROM visits WHERE site = s.owner) FROM sites s",
    "SELECT id FROM sites s WHERE id * 3 IN (SELECT id FROM visits WHERE site = s.owner ORDER BY id LIMIT 20)",
    "SELECT id, n FROM sites s, LATERAL (SELECT count(*) AS n FROM visits WHERE site = s.owner) v",
    "SELECT id FROM sites s WHERE NOT EXISTS (SELECT FROM visits WHERE site = s.owner AND seconds < 0 OFFSET 0)",
    "SELECT id, (SELECT (SELECT max(seconds) + s.owner FROM visits WHERE site = t.owner) FROM sites t WHERE t.id = s.owner) FROM sites s",
]
"""300 outer rows with three distinct arguments, each of which has 100 visits."""


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


def estimate(connection, query):
    return int(re.search(r"rows=(\d+)", plan(connection, query, "rows", "COSTS"))[1])


@pytest.mark.parametrize("query", REPEATED)
def test_an_inner_plan_runs_once_for_equal_arguments(database, query):
    assert 0 < visits_read(database, query, "rows") <= 600


def test_long_results_and_different_outer_rows_are_not_confused(database):
    for query in (
        "SELECT s.id, v.id FROM sites s, LATERAL (SELECT id FROM visits WHERE site = s.owner ORDER BY id LIMIT 40) v WHERE s.id < 70",
        "SELECT id, (SELECT sum((SELECT max(id) + s.id FROM visits WHERE site = t.owner)) FROM sites t WHERE t.id < 9) FROM sites s",
    ):
        assert sorted(answer(database, query, "rows")) == sorted(answer(database, query, "engine"))


@pytest.mark.parametrize("call", ["random()", "nextval('numbers')"])
def test_a_volatile_inner_plan_runs_for_each_row(database, call):
    inner = f"(SELECT {call} AS x FROM visits WHERE site = s.owner LIMIT 1)"
    for query in (f"SELECT {inner} FROM sites s", f"SELECT x FROM sites s, LATERAL {inner} v"):
        assert len(set(answer(database, query, "rows"))) == 300


def test_a_setting_that_the_statement_changes_is_read_for_each_row(database):
    query = "SELECT set_config('app.n', id::text, false), (SELECT current_setting('app.n') FROM sites WHERE id = s.owner) FROM sites s"
    assert all(given == seen for given, seen in answer(database, query, "rows"))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, (SELECT count(*) FROM (SELECT max(seconds) FROM visits WHERE site = s.id) q) FROM sites s",
        "SELECT id FROM sites s WHERE EXISTS (SELECT count(*) FROM visits WHERE site = s.id)",
        "WITH v AS MATERIALIZED (SELECT * FROM visits) SELECT v.id FROM sites s JOIN v ON site = s.id WHERE s.id = 5 AND owner = 0",
        "WITH v AS MATERIALIZED (SELECT * FROM visits ORDER BY seconds, id LIMIT 1) "
        "SELECT v.id FROM sites s LEFT JOIN v ON v.site = s.owner WHERE s.id IN (5, 8, 11) AND owner = 0",
    ],
)
def test_a_table_that_cannot_change_the_answer_is_not_read(database, query):
    assert visits_read(database, query) == 0


def test_a_value_that_the_sample_lacks_gets_a_trial(database):
    database.execute("CREATE TABLE jobs (id int PRIMARY KEY, state text); CREATE INDEX ON jobs (state)")
    database.execute("INSERT INTO jobs SELECT g, 'done' FROM generate_series(1, 150000) g; ANALYZE jobs")
    firsts = "SELECT DISTINCT ON (seconds) * FROM visits ORDER BY seconds, code"
    assert estimate(database, "SELECT id FROM jobs WHERE state = 'lost'") > duckdb_parts.PERHAPS_NO_ROWS
    assert visits_read(database, f"SELECT v.id FROM jobs j JOIN ({firsts}) v ON v.id = j.id WHERE state = 'lost'") == 0


def test_duckdb_takes_over_if_the_first_input_has_rows(database):
    query = "WITH v AS MATERIALIZED (SELECT * FROM visits) SELECT v.id FROM sites s JOIN v ON site = s.id WHERE s.id = 5 AND owner = 2"
    assert visits_read(database, query) < ROWS + 2_000
    assert "after the rows were given up" in plan(database, query)


@pytest.mark.parametrize(
    ("query", "most"),
    [
        ("SELECT id FROM sites s WHERE EXISTS (SELECT FROM visits WHERE id < s.id)", 1),
        ("SELECT id, NOT EXISTS (SELECT FROM visits WHERE site > s.id) FROM sites s", 1),
        ("SELECT (SELECT count(*) FROM (SELECT * FROM visits WHERE id < s.id ORDER BY id DESC LIMIT 1) q) FROM sites s", 1),
        ("SELECT * FROM (SELECT DISTINCT code FROM visits ORDER BY code DESC) v ORDER BY code DESC LIMIT 5", 20),
        (
            "SELECT (SELECT b.id FROM visits a JOIN visits b ON b.id = a.id WHERE a.id = s.id ORDER BY b.id, a.site LIMIT 1) "
            "FROM sites s WHERE s.id = 200",
            2,
        ),
        ("SELECT id, row_number() OVER (PARTITION BY site ORDER BY site, id) FROM visits ORDER BY site, id LIMIT 1", 20),
        ("SELECT id, row_number() OVER (PARTITION BY seconds ORDER BY id) FROM visits WHERE seconds = 3 ORDER BY id LIMIT 1", 5_000),
        (
            "SELECT v.id FROM sites s, LATERAL (SELECT a.* FROM visits a FULL JOIN sites b ON b.id = a.site WHERE a.site = s.id) v "
            "WHERE v.code = md5('7')",
            1,
        ),
    ],
)
def test_only_the_first_rows_of_an_index_are_read(database, query, most):
    assert 0 < visits_read(database, query, "rows") <= most


def test_the_prefix_of_a_text_is_estimated_in_its_alphabet(database):
    found = [estimate(database, f"SELECT * FROM visits WHERE code >= '{prefix}' AND code < '{prefix}g'") for prefix in range(300, 320)]
    assert ROWS / 16**3 / 2 < sum(found) / len(found) < ROWS / 16**3 * 2


def test_a_value_that_the_sample_lacks_may_have_some_rows(database):
    assert estimate(database, "SELECT * FROM visits WHERE is_odd") > 1


def test_a_small_side_of_a_union_does_not_limit_its_groups(database):
    query = "SELECT site FROM (SELECT site FROM visits WHERE code = 'a' UNION ALL SELECT site FROM visits) v GROUP BY site"
    assert estimate(database, query) > 200


def budget(connection, query):
    return int(re.search(r"beyond a cost of (\d+)", plan(connection, query, options="COSTS"))[1])


def test_the_budget_counts_texts_and_the_tables_that_a_join_looks_up(database):
    numbers, texts = (budget(database, f"SELECT {columns} FROM visits WHERE site = 7") for columns in ("seconds, is_odd", "code, size"))
    assert texts >= numbers + 200
    joined = "SELECT v.* FROM sites s JOIN {} v ON v.id = s.owner WHERE s.id < 9"
    assert budget(database, joined.format("visits")) >= budget(database, joined.format("sites")) + 400


def test_a_bound_from_a_sub_query_does_not_raise_the_budget(database):
    query = "SELECT id FROM visits WHERE id > {} AND seconds = 3 ORDER BY id LIMIT 2"
    assert budget(database, query.format("(SELECT min(id) FROM visits)")) < 3 * budget(database, query.format(1))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT site, count(DISTINCT seconds) FROM visits GROUP BY site ORDER BY site LIMIT 2",
        "SELECT id, count(seconds) FROM visits GROUP BY id, site ORDER BY id LIMIT 2",
        "SELECT site, lag(seconds) OVER (ORDER BY id) FROM visits ORDER BY id LIMIT 2",
    ],
)
def test_the_budget_counts_the_groups_that_only_duckdb_would_make(database, query):
    few_groups = "SELECT site, count(seconds) FROM visits GROUP BY site ORDER BY site LIMIT 2"
    assert budget(database, query) >= budget(database, few_groups) + 900


def test_the_budget_counts_the_join_that_only_duckdb_would_finish(database):
    query = "SELECT id FROM visits a WHERE is_odd OR EXISTS (SELECT FROM {} b WHERE b.id = a.seconds) ORDER BY code LIMIT 2"
    assert budget(database, query.format("visits")) >= budget(database, query.format("sites")) + 300


def test_a_list_of_values_bounds_the_number_of_groups(database):
    assert estimate(database, "SELECT DISTINCT site FROM visits WHERE site IN (3, 4, 5)") == 3


def test_the_budget_is_lower_if_join_keys_filter_a_large_table(database, monkeypatch):
    queries = ("SELECT v.* FROM sites s JOIN visits v ON v.id = s.owner WHERE s.id < 9", "SELECT code FROM visits WHERE site = 7")
    joined, alone = (budget(database, query) for query in queries)
    monkeypatch.setattr(duckdb_parts, "FILTERED_ROWS_MIN", ROWS)
    # Another text gets a new plan.
    assert budget(database, f"{queries[0]} AND true") == round(joined * duckdb_parts.FILTERED_JOIN_SHARE, -2)
    assert budget(database, f"{queries[1]} AND true") == alone


def test_duckdb_scans_one_side_of_a_union_whose_rows_then_look_up_others(database):
    sides = "SELECT id FROM visits WHERE site = 7 UNION ALL SELECT id FROM visits WHERE seconds = 7"
    shown = plan(database, f"SELECT (SELECT id FROM visits WHERE id > u.id AND site > 0 ORDER BY id LIMIT 1) FROM ({sides}) u")
    assert "Append" in shown, shown
    assert "Custom Scan (Engine)" in shown, shown


def test_the_first_rows_of_a_large_cross_join_come_from_the_row_executor(database):
    query = "SELECT a.id, b.id FROM visits a, visits b WHERE a.size < 5 AND b.seconds < 400 ORDER BY a.id, b.id LIMIT 3"
    assert answer(database, query, "auto") == [(1, 1), (1, 2), (1, 3)]
    assert plan(database, query).startswith("Limit")


def test_a_sub_query_that_only_filters_stands_above_the_lookups(database):
    query = """SELECT v.id FROM sites s JOIN visits v ON v.id = s.id WHERE s.id < 40
        AND (v.seconds = 3 OR EXISTS (SELECT FROM sites t WHERE t.id = v.site + 280 AND t.owner = s.owner + 1))"""
    assert visits_read(database, query, "rows") < 50
    assert plan(database, query, "rows").splitlines()[1].startswith("  Filter: "), plan(database, query, "rows")


def test_a_trial_counts_the_spans_that_it_begins(database):
    query = "SELECT id, (SELECT id FROM visits WHERE site = s.id ORDER BY id LIMIT 1) FROM sites s"
    assert budget(database, query) > 300 * 5, "the rows and runs alone fit"
    assert "after the rows were given up" in plan(database, query)


def test_a_sub_query_behind_an_or_that_holds_is_not_run(database):
    query = "SELECT id FROM sites WHERE id < 9 OR id IN (SELECT seconds FROM visits WHERE size < 6) ORDER BY id LIMIT 5"
    assert visits_read(database, query) == 0


def test_a_costly_value_waits_for_a_row_to_compare_it_with(database):
    first = "SELECT * FROM sites WHERE id < 20 AND owner = 7 ORDER BY name LIMIT 5"
    assert visits_read(database, f"SELECT name FROM ({first}) s WHERE id = (SELECT sum(seconds % 2) FROM visits)", "rows") == 0


def test_the_row_executor_keeps_a_list_of_many_spans(database):
    database.execute("CREATE TABLE lines (visit int, line int, PRIMARY KEY (visit, line))")
    database.execute("INSERT INTO lines SELECT id, 1 FROM visits; ANALYZE lines")
    query = f"SELECT count(*) FROM lines WHERE visit IN ({', '.join(map(str, range(1, ROWS, 120)))})"
    assert "Executor: rows" in plan(database, query)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, (SELECT max(id) FROM visits WHERE site = s.id) FROM sites s ORDER BY name DESC LIMIT 5 OFFSET 2",
        "SELECT owner + 1 AS n, EXISTS (SELECT FROM visits WHERE id = s.id * 200) FROM sites s ORDER BY n, -id LIMIT 4",
        "WITH w AS MATERIALIZED (SELECT * FROM sites) SELECT t.name, (SELECT count(*) FROM w WHERE w.owner = t.id) "
        "FROM w s LEFT JOIN sites t ON t.id = s.id * 150 ORDER BY s.id LIMIT 4",
    ],
)
def test_duckdb_runs_the_sub_queries_of_outputs_after_the_limit(database, query):
    assert answer(database, query, "engine") == answer(database, query, "rows")
    assert re.search(r"LIMIT \d+( OFFSET 2)?\) AS first_", plan(database, query, "engine"))


def test_explain_does_not_confuse_the_added_columns_of_two_plans(database):
    database.execute("CREATE TABLE skewed (id int PRIMARY KEY, a int, b int, c int); CREATE INDEX ON skewed (a, b)")
    database.execute("INSERT INTO skewed SELECT id, id % 2 * id, id % 2 * id, size FROM visits; ANALYZE skewed")
    inner = "SELECT count(*) FROM skewed v WHERE (v.a, v.b) IN (SELECT w.a, w.b FROM skewed w WHERE w.id IN (2, 3)) AND v.c = s.owner"
    shown = plan(database, f"SELECT ({inner}) FROM sites s WHERE EXISTS (SELECT FROM sites t WHERE t.id >= s.id) ORDER BY id LIMIT 1")
    assert shown.count("Given Up") == shown.count("(a = w.a) AND (b = w.b)") == 2, shown


def test_a_sub_query_that_is_always_true_keeps_the_estimate(database):
    query = "SELECT id FROM visits v WHERE id < 9000"
    assert estimate(database, f"{query} AND EXISTS (SELECT count(*) FROM sites WHERE id = v.site)") == estimate(database, query)


def test_the_first_rows_of_a_join_of_common_values_come_from_the_row_executor(database):
    database.execute("CREATE TABLE members (id int PRIMARY KEY, team int); CREATE INDEX ON members (team)")
    database.execute("INSERT INTO members SELECT id, CASE WHEN id % 4 = 1 THEN 0 ELSE id % 4000 END FROM visits; ANALYZE members")
    query = "SELECT a.id, b.id FROM members a JOIN members b ON b.team = a.team ORDER BY a.id, b.id DESC LIMIT 50"
    assert "Executor: rows" in plan(database, query)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT s.id FROM sites s, LATERAL (SELECT * FROM visits WHERE site = s.id ORDER BY seconds) v WHERE {} ORDER BY s.name, v.id",
        "SELECT s.id FROM sites s, LATERAL (SELECT * FROM visits WHERE site = s.id ORDER BY seconds) v WHERE {} ORDER BY v.seconds",
        "SELECT count(*) FROM sites s, LATERAL (SELECT * FROM visits WHERE site = s.id ORDER BY seconds) v WHERE {}",
        "SELECT s.name FROM sites s, LATERAL (SELECT * FROM visits WHERE id = s.id ORDER BY seconds LIMIT 5) v WHERE {}",
    ],
)
def test_a_lateral_whose_order_cannot_show_may_begin_the_join(database, query):
    assert visits_read(database, query.format("v.code = '8f14e45fceea167a5a36dedd4bea2543'"), "rows") == 1


def test_a_lateral_keeps_an_order_that_shows(database):
    rows = "FROM sites s, LATERAL (SELECT id FROM visits WHERE site = s.id AND id < 700 ORDER BY id DESC) v WHERE s.id = 1"
    assert answer(database, f"SELECT array_agg(v.id) {rows}", "rows") == [([601, 301, 1],)]
    for order in ("", "ORDER BY s.name"):
        assert answer(database, f"SELECT v.id {rows} {order}", "rows") == [(601,), (301,), (1,)]


@pytest.mark.long
def test_duckdb_takes_over_the_search_for_many_neighbours(database):
    before = "SELECT seconds FROM visits WHERE code < v.code ORDER BY code DESC LIMIT 1"
    query = f"SELECT count(*), sum(b.seconds) FROM visits v, LATERAL ({before}) b"
    assert "ASOF JOIN" in plan(database, query)
    assert visits_read(database, query) < 2 * ROWS + 5_000
    assert answer(database, query, "auto") == answer(database, query, "rows")


def test_a_condition_on_a_limited_lateral_stands_above_the_lookups(database):
    before = "SELECT * FROM sites t WHERE t.id < s.id ORDER BY t.id DESC LIMIT 1"
    query = f"SELECT s.id FROM sites s, LATERAL ({before}) b WHERE upper(b.name) = 'SITE 7'"
    assert answer(database, query, "rows") == [(8,)]
    assert plan(database, query, "rows").splitlines()[1].startswith("  Filter: ")


def test_an_index_gives_an_order_that_begins_with_the_other_side_of_an_equality(database):
    query = "SELECT v.id FROM sites s JOIN visits v ON v.site = s.id ORDER BY s.id, v.id LIMIT 5"
    assert visits_read(database, query, "rows") < 50
    assert answer(database, query, "rows") == answer(database, query, "engine")


@pytest.mark.parametrize("name", ["'site 2'", "NULL"])
def test_a_row_in_a_sub_query_is_looked_up_below_two_negations(database, name):
    rows = "(nullif(s.id, 5), s.id + 1) IN (SELECT id, site + id % 2 FROM visits)"
    query = f"SELECT id FROM sites s WHERE id < 9 AND NOT (s.name <> {name} AND NOT {rows})"
    assert sorted(answer(database, query, "rows")) == [(1,), *[(2,)] * (name != "NULL"), (3,), (7,)]
    assert visits_read(database, query, "rows") < 10
    assert answer(database, f"SELECT id FROM sites s WHERE id = 5 AND NOT {rows}", "rows") == []


def test_duckdb_reads_an_input_with_a_checked_sum_once_for_all_outer_rows(database, monkeypatch):
    texts, print_query = [], stages.query_sql
    monkeypatch.setattr(stages, "query_sql", lambda *args, **options: texts.append(print_query(*args, **options)) or texts[-1])
    recent = "timestamp '2020-01-01' + seconds * interval '1 second' > '2020-01-01 00:08'"
    counts = f"SELECT site, count(*) AS n FROM visits WHERE {recent} GROUP BY site"
    query = f"SELECT s.id, n FROM sites s, LATERAL (SELECT n FROM ({counts}) c WHERE site = s.id LIMIT 5) v WHERE s.id < 9"
    assert sorted(answer(database, query, "engine")) == sorted(answer(database, query, "rows"))
    assert texts[-1].startswith("WITH all_t2 AS")


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM visits v WHERE id < 3000 AND (v.id = 5 OR EXISTS (SELECT FROM visits WHERE site = v.id AND id < 40))",
        "SELECT id, NOT EXISTS (SELECT FROM visits WHERE site = v.id AND v.seconds = seconds AND id < 40) FROM visits v WHERE id < 3000",
        "SELECT id, EXISTS (SELECT FROM (SELECT nullif(site, 7) AS n FROM visits WHERE id < 40) w WHERE n = v.n) "
        "FROM (SELECT id, nullif(id, 2900) AS n FROM visits WHERE id < 3000 OFFSET 0) v",
    ],
)
def test_an_exists_that_runs_for_many_rows_reads_its_few_keys_once(database, query):
    assert sorted(answer(database, query, "rows")) == sorted(answer(database, query, "engine"))
    shown = plan(database, query, "rows")
    assert "Hashed Keys" in shown
    assert max(map(int, re.findall(r"loops=(\d+)", shown))) < 500


@pytest.mark.parametrize(
    ("condition", "outer_rows"), [("id < 40", 20), ("id < 40 AND seconds <= v.seconds", 3000), ("id < 40 AND 1 / (site - 1) >= 0", 3000)]
)
def test_an_exists_keeps_its_lookups_if_they_are_few_or_its_keys_cannot_be_read(database, condition, outer_rows):
    query = f"SELECT id, EXISTS (SELECT FROM visits WHERE site = v.id AND {condition}) FROM visits v WHERE id BETWEEN 2 AND {outer_rows}"
    assert answer(database, f"{query} ORDER BY id", "rows") == [(each, each < 40) for each in range(2, outer_rows + 1)]
    assert f"loops={outer_rows - 1})" in plan(database, query, "rows")


def test_an_exists_finds_equal_keys_with_other_spellings(database):
    months = "(SELECT id * interval '1 mon' AS span FROM sites WHERE id = 90 OFFSET 0)"
    days = "(SELECT id, id * interval '1 day' AS span FROM visits WHERE id < 3000 OFFSET 0)"
    query = f"SELECT id FROM {days} v WHERE id = 1 OR EXISTS (SELECT FROM {months} m WHERE m.span = v.span) ORDER BY id"
    assert answer(database, query, "rows") == [(1,), (2700,)]
    assert "Hashed Keys" in plan(database, query, "rows")


@pytest.mark.parametrize(
    ("condition", "sites"),
    [
        ("site IN (2, 200, NULL, 250)", [2]),
        ("site = ANY (ARRAY[2, 200, 250])", [2]),
        ("site > 3", [4]),
        ("site NOT IN (0, 1, 3)", [2, 4]),
        ("site NOT IN (0, NULL)", []),
        ("(site < 1 OR site = 4)", [0, 4]),
    ],
)
@pytest.mark.parametrize("rows", ["(SELECT count(seconds) FROM visits WHERE {}) > 0", "EXISTS (SELECT FROM visits WHERE {} OFFSET 0)"])
def test_a_condition_on_a_looked_up_key_is_tested_before_the_lookup(database, rows, condition, sites):
    query = f"SELECT id FROM sites s WHERE id < 5 AND {rows.format(f'site = s.id AND {condition}')} ORDER BY id"
    assert answer(database, query, "rows") == [(each,) for each in sites]
    assert visits_read(database, query, "rows") < 100 * (len(sites) + 1)


def test_a_join_by_a_key_and_a_further_column_keeps_its_rows(database):
    assert estimate(database, "SELECT a.id FROM visits a JOIN visits b ON b.id = a.id AND b.code = a.code") > ROWS / 2
    query = "SELECT id FROM visits WHERE (id, seconds) IN (SELECT id, seconds FROM visits WHERE size > 1) ORDER BY code LIMIT 1"
    assert visits_read(database, query) < 100


def test_a_join_with_some_listed_rows_finds_only_their_partners(database):
    rows = "visits v JOIN sites s ON s.id = v.site JOIN visits w ON w.site = s.id WHERE w.id IN (7, 8)"
    shown = plan(database, f"SELECT v.code, count(*) FROM {rows} GROUP BY v.code ORDER BY v.code LIMIT 1", "rows")
    assert max(map(int, re.findall(r"rows=(\d+)", shown))) < 500, shown


def test_a_list_that_a_filter_empties_spares_the_other_side(database):
    ranked = "SELECT id, row_number() OVER (PARTITION BY seconds ORDER BY code) AS n FROM visits"
    query = f"SELECT id FROM ({ranked}) v JOIN (VALUES (4), (7)) l (n) ON l.n = v.n WHERE l.n IN (2, 3)"
    assert visits_read(database, query) == 0


def test_the_budget_counts_a_sub_query_once_for_equal_arguments(database):
    query = "SELECT id FROM visits v WHERE size > 0 AND site IN (SELECT site FROM visits) ORDER BY code LIMIT 1"
    assert budget(database, query) < 10_000


def test_rows_that_are_only_counted_are_not_sorted(database):
    query = "SELECT count(*) FROM (SELECT * FROM visits ORDER BY seconds {}) v"
    assert visits_read(database, query.format("LIMIT 50 OFFSET 5")) < 100
    assert answer(database, query.format("FETCH FIRST 50 ROWS WITH TIES"), "auto") == [(60,)]


def test_the_cheaper_sub_query_is_tested_first(database):
    costly, cheap = "(SELECT count(*) FROM visits WHERE seconds = s.id) > 1", "(SELECT count(*) FROM visits WHERE site = s.id) > 999"
    assert visits_read(database, f"SELECT id FROM sites s WHERE id = 5 AND {costly} AND {cheap}", "rows") == 100


def test_a_sub_query_stays_the_guard_of_a_cheaper_one(database):
    guard, failing = "(SELECT count(*) FROM visits WHERE seconds = s.id) = 0", "(SELECT id FROM visits WHERE site = s.id) > 1"
    assert answer(database, f"SELECT id FROM sites s WHERE id = 5 AND {guard} AND {failing}", "rows") == []


def test_a_short_scan_below_a_limit_stays_within_its_budget(database):
    query = "SELECT id FROM visits WHERE seconds < (SELECT 10 OFFSET 0) ORDER BY code LIMIT 9"
    assert 4 * visits_read(database, query) > budget(database, query)
    assert "Engine" not in plan(database, query)


@pytest.mark.parametrize(("owner", "count"), [(1, ROWS + 300), (9, 300)])
def test_a_failed_condition_that_names_no_column_stops_the_scan(database, owner, count):
    rows = f"SELECT seconds FROM visits WHERE EXISTS (SELECT FROM sites WHERE owner = {owner}) UNION ALL SELECT id FROM sites"
    query = f"SELECT count(seconds) FROM ({rows}) v"
    assert answer(database, query, "rows") == [(count,)]
    assert visits_read(database, query, "rows") <= count


def test_a_condition_that_names_no_column_may_differ_for_each_row_or_run(database):
    draws = "SELECT count(*) FROM visits WHERE random() < (SELECT 0.5 OFFSET 0)"
    assert ROWS / 3 < answer(database, draws, "rows")[0][0] < 2 * ROWS / 3
    inner = "SELECT count(*) FROM visits WHERE site = s.id AND (SELECT owner FROM sites WHERE id = s.id) = 1"
    assert answer(database, f"SELECT ({inner}) FROM sites s WHERE id < 5 ORDER BY id", "rows") == [(0,), (100,), (0,), (0,), (100,)]


def test_distinct_rows_are_sorted_although_none_are_expected(database):
    query = "SELECT DISTINCT site FROM visits WHERE id IN (SELECT id FROM sites WHERE name = 'a' AND name = 'b') ORDER BY site"
    assert answer(database, query, "auto") == []


def test_rows_that_wait_for_a_cached_sub_query_count_against_the_budget(database):
    query = "SELECT id FROM visits WHERE id <= 4000 AND (code = '' OR id IN (SELECT -id FROM sites WHERE id = 5)) ORDER BY id LIMIT 1"
    assert "Given Up" in plan(database, query)


def most_runs(connection, query):
    assert sorted(answer(connection, query, "rows")) == sorted(answer(connection, query, "engine"))
    return max(map(int, re.findall(r"loops=(\d+)", plan(connection, query, "rows"))))


@pytest.mark.parametrize(
    ("lateral", "condition"),
    [
        ("SELECT site, count(*) FROM visits WHERE site = s.id GROUP BY site", "v.site IN (5, 200)"),
        ("SELECT site, id FROM visits WHERE site = s.id ORDER BY id LIMIT 2", "v.site > 297"),
        ("SELECT id FROM visits WHERE site = s.id AND site > 297 ORDER BY id LIMIT 2", "true"),
        ("SELECT site, id FROM visits WHERE site = s.id ORDER BY id LIMIT 2", "v.site IN (SELECT seconds FROM visits WHERE id < 3)"),
    ],
)
def test_a_lateral_runs_only_for_outer_rows_whose_key_can_pass(database, lateral, condition):
    assert most_runs(database, f"SELECT s.name, v.* FROM sites s, LATERAL ({lateral}) v WHERE {condition}") == 2


def test_a_lateral_with_effects_runs_for_all_outer_rows(database):
    database.execute("CREATE SEQUENCE lateral_runs")
    lateral = "SELECT id, nextval('lateral_runs') AS n FROM sites WHERE id = s.id LIMIT 1"
    assert answer(database, f"SELECT t.n FROM sites s, LATERAL ({lateral}) t WHERE t.id = 299", "rows") == [(300,)]


def test_the_other_side_of_an_equality_gives_the_order_if_it_has_few_values(database):
    database.execute("CREATE TABLE marks (id int PRIMARY KEY, visit int); CREATE INDEX ON marks (visit)")
    database.execute("INSERT INTO marks SELECT id, id % 1000 FROM visits WHERE id <= 5000; ANALYZE marks")
    query = "SELECT v.id, count(*) FROM visits v JOIN marks m ON m.visit = v.id WHERE m.visit > 0 GROUP BY v.id ORDER BY v.id DESC LIMIT 3"
    assert answer(database, query, "rows") == [(999, 5), (998, 5), (997, 5)]
    assert visits_read(database, query, "rows") < 100


def test_keys_from_both_sides_of_a_cross_join_do_not_belong_together(database):
    database.execute("CREATE TABLE named (id int PRIMARY KEY, name text UNIQUE)")
    database.execute("INSERT INTO named SELECT id, name FROM sites; ANALYZE named")
    rows = "visits a JOIN visits b ON b.id = a.id JOIN named s ON s.id = b.site WHERE s.name = 'site 299'"
    assert visits_read(database, f"SELECT a.code FROM {rows} ORDER BY a.id LIMIT 20", "rows") < 300


def test_a_join_of_lists_without_a_common_value_spares_the_other_side(database):
    ranked = "SELECT id, row_number() OVER (PARTITION BY seconds ORDER BY code) AS n FROM visits"
    lists = "(VALUES (4), (7)) k (n) JOIN (VALUES (5), (8)) l (n) ON l.n = k.n"
    assert visits_read(database, f"SELECT id FROM {lists} JOIN ({ranked}) v ON v.n = k.n") == 0


def test_a_filter_that_empties_a_list_spares_the_other_side(database):
    ranked = "SELECT id, row_number() OVER (PARTITION BY seconds ORDER BY code) AS n FROM visits"
    query = f"SELECT v.* FROM ({ranked}) v JOIN unnest(ARRAY[4, 7]) k (id) ON k.id = v.id WHERE k.id < 1 OR k.id > 99"
    assert visits_read(database, query) == 0


FULL_JOIN = "SELECT a.id, a.code, b.id AS site FROM (SELECT * FROM visits) a FULL JOIN sites b ON b.id = a.seconds - 900"


def test_a_join_with_a_view_looks_rows_up_although_the_view_has_a_full_join(database):
    query = f"SELECT s.id, v.* FROM sites s JOIN ({FULL_JOIN}) v ON v.id = s.id ORDER BY s.id LIMIT 5"
    assert 0 < visits_read(database, query) < 400


@pytest.mark.parametrize("side", ["", "LEFT", "RIGHT", "FULL"])
@pytest.mark.parametrize("rest", ["v.id = s.id", "v.site = s.id", "v.site = s.id WHERE v.id IS NULL", "v.site = s.id WHERE v.id < 950"])
def test_a_view_keeps_the_extended_rows_that_its_query_needs(database, side, rest):
    query = f"SELECT count(*), count(s.id), count(v.id), count(v.site) FROM sites s {side} JOIN ({FULL_JOIN} {{}}) v ON {rest}"
    assert answer(database, query.format(""), "engine") == answer(database, query.format("OFFSET 0"), "engine")


@pytest.mark.parametrize("rows", ["site FROM visits WHERE NOT is_odd", "b.id FROM sites b JOIN visits ON site = b.id WHERE seconds > 2"])
def test_an_in_within_an_or_is_looked_up_for_the_first_rows(database, rows):
    query = f"SELECT id FROM sites s WHERE owner = 9 OR id IN (SELECT {rows}) ORDER BY id LIMIT 5"
    assert answer(database, query, "rows") == answer(database, query, "engine")
    assert 0 < visits_read(database, query) < 500


@pytest.mark.parametrize(
    "condition",
    [
        "id IN (SELECT seconds FROM visits)",
        "id IN (SELECT site FROM visits WHERE 1 / (id - 30001) = 0)",
        "id NOT IN (SELECT site FROM visits WHERE seconds > 2)",
    ],
)
def test_an_in_is_computed_once_if_it_has_no_index_or_may_fail_or_is_negated(database, condition):
    assert "InitPlan" in plan(database, f"SELECT id FROM sites s WHERE owner = 9 OR {condition} ORDER BY id LIMIT 5", "rows", "COSTS")


FIRST_VISITS = "(SELECT * FROM visits WHERE site = 7 ORDER BY seconds, id LIMIT 5) v"


@pytest.mark.parametrize(
    "query",
    [
        f"SELECT id, (SELECT count(*) FROM {FIRST_VISITS} WHERE v.id < s.id * 100) FROM sites s",
        f"SELECT s.id, w.n FROM sites s, LATERAL (SELECT count(*) AS n FROM {FIRST_VISITS} WHERE v.seconds > s.id) w",
        f"SELECT id, (SELECT max(v.id) FROM sites t JOIN {FIRST_VISITS} ON v.seconds = t.id WHERE t.id < s.id) FROM sites s",
    ],
)
def test_a_part_of_an_inner_plan_without_outer_columns_runs_once(database, query):
    assert "Materialize" in plan(database, query, "rows")
    assert 0 < visits_read(database, query, "rows") <= 110


def test_a_part_that_runs_once_sees_the_parameters_of_each_statement(database):
    database.execute("SET executor = rows")
    query = "SELECT sum((SELECT min(id) FROM (SELECT id FROM visits WHERE site = ? LIMIT 1) v WHERE v.id > s.id - 300)) FROM sites s"
    assert [database.execute(query, [site]).fetchall() for site in (7, 8, 7)] == [[(2_100,)], [(2_400,)], [(2_100,)]]


def test_a_volatile_part_of_an_inner_plan_runs_for_each_row(database):
    query = "SELECT (SELECT max(x) FROM (SELECT random() AS x FROM visits LIMIT 1) v WHERE x < s.id + 1) FROM sites s"
    assert len(set(answer(database, query, "rows"))) == 300


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, (SELECT count(*) FROM visits WHERE site = 7 AND site >= s.id AND site <= s.id) FROM sites s",
        "SELECT id, (SELECT count(*) FROM visits WHERE site = s.owner AND site = s.id) FROM sites s",
    ],
)
def test_a_lookup_reads_nothing_if_an_outer_column_rules_its_key_out(database, query):
    assert 0 < visits_read(database, query, "rows") <= 300


def test_an_in_within_an_or_is_looked_up_for_few_outer_rows(database):
    query = "SELECT id FROM sites WHERE id = 7 AND (name = 'x' OR id IN (SELECT site FROM visits WHERE seconds <> 5))"
    assert 0 < visits_read(database, query, "rows") < 40


@pytest.mark.parametrize(
    "rest", ["JOIN sites b ON b.id = v.site WHERE b.owner = 2 AND", "WHERE v.site IN (SELECT id FROM sites WHERE owner = 2) AND"]
)
def test_two_small_tables_are_joined_before_the_large_one_that_links_them(database, rest):
    query = f"SELECT v.id FROM sites a JOIN visits v ON v.site = a.id {rest} a.name IN ('site 1', 'site 2', 'site 3', 'site 4')"
    assert visits_read(database, query, "rows") == ROWS // 300


def test_a_join_that_follows_from_others_is_not_counted_twice(database):
    tables = "SELECT v.id FROM sites a, visits v, sites b WHERE v.site = a.id AND b.id = v.site AND b.name > '' AND a.name > ''"
    assert ROWS / 2 < estimate(database, tables) < ROWS * 2


def test_equal_columns_that_are_not_unique_keep_all_their_conditions(database):
    joins = "a.owner = s.id AND s.id = b.owner AND b.owner = c.owner AND a.id = b.id + 3 AND c.id < 5 AND a.id < 9"
    query = f"SELECT a.id, b.id, c.id FROM sites a, sites b, sites c, sites s WHERE {joins}"
    expected = [(a, a - 3, c) for a in range(3, 9) for c in range(5) if c % 3 == a % 3]
    assert sorted(answer(database, query, "rows")) == expected


def test_a_full_join_is_reduced_by_a_join_in_a_merged_sub_query(database):
    joined = f"SELECT s.id, v.code FROM sites s JOIN ({FULL_JOIN}) v ON v.id = s.id WHERE s.name = 'site 7'"
    assert visits_read(database, f"SELECT code FROM ({joined}) q", "rows") == 1


def test_a_left_join_without_outer_rows_does_not_run_its_inner_query(database):
    first_group = "SELECT site, count(*) AS n FROM visits GROUP BY site ORDER BY site LIMIT 1"
    query = f"SELECT s.id, n FROM sites s LEFT JOIN ({first_group}) v ON v.site = s.id WHERE s.name || '' = 'none'"
    assert visits_read(database, query, "rows") == 0


@pytest.mark.parametrize("listed", ["unnest(ARRAY[true, false]) l (flag)", "(VALUES (true), (false)) l (flag)"])
def test_the_budget_counts_a_sub_query_once_for_each_listed_value(database, listed):
    test = "v.id = 0 OR EXISTS (SELECT FROM visits w WHERE w.is_odd = l.flag OFFSET 1)"
    query = f"SELECT v.id FROM visits v JOIN {listed} ON l.flag <> (v.site = 0) WHERE {test} ORDER BY v.id LIMIT 1"
    assert budget(database, query) < 30_000


@pytest.mark.parametrize("distinct", ["DISTINCT", "DISTINCT ON (is_odd)"])
def test_the_first_distinct_row_needs_none_of_its_duplicates(database, distinct):
    query = f"SELECT {distinct} is_odd FROM visits v JOIN sites s ON s.id = v.site WHERE name <> code ORDER BY is_odd LIMIT 1"
    assert visits_read(database, query) < 100


def test_distinct_stays_if_an_output_may_fail_or_rows_are_skipped(database):
    assert answer(database, "SELECT DISTINCT owner FROM sites ORDER BY owner LIMIT 1 OFFSET 1", "rows") == [(1,)]
    assert answer(database, "SELECT DISTINCT owner FROM sites ORDER BY owner FETCH FIRST ROW WITH TIES", "rows") == [(0,)]
    with pytest.raises(dsdb.DataError, match="division by zero"):
        answer(database, "SELECT DISTINCT owner, 1 / (id - 200) FROM sites ORDER BY owner LIMIT 1", "rows")


def test_a_join_of_columns_with_different_values_reads_nothing(database):
    first = "(SELECT * FROM visits ORDER BY seconds, id LIMIT 5) v"
    query = f"SELECT v.id FROM {first} LEFT JOIN sites s ON s.id = v.site WHERE v.site = {{}} AND s.id = {{}}"
    assert visits_read(database, query.format(100, 200)) == 0
    for sites, rows in [((100, 200), []), ((100, 100), [(1000,), (4000,)]), ((200, 100), []), ((100, None), [])]:
        assert sorted(database.execute(query.format("?", "?"), sites).fetchall()) == rows


def test_a_join_by_several_keys_gives_the_first_rows_in_their_order(database):
    database.execute("CREATE TABLE pairs AS SELECT id % 3 AS few, id::numeric AS many, seconds FROM visits")
    database.execute("CREATE INDEX ON pairs (few, many); ANALYZE pairs")
    rows = "pairs a JOIN pairs b ON (b.few, b.many) = (a.few, a.many) WHERE b.seconds < 100"
    shown = plan(database, f"SELECT a.many FROM {rows} ORDER BY a.few, a.many LIMIT 3")
    assert "Engine" not in shown
    assert max(map(int, re.findall(r"Rows Read: (\d+)", shown))) < 500, shown
    # A merge join would first read a third of the table, which has the same first key.
    assert "Merge" not in plan(database, f"SELECT a.many FROM {rows} ORDER BY a.few, a.many LIMIT 20", "auto", "COSTS")
