"""Plans know the width of rows."""

import pytest

import dsdb


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, k int, object jsonb, list jsonb)")
        documents = f"""'{{"a": "{"x" * 400}"}}', '[1, "{"x" * 400}"]'"""
        connection.execute(f"INSERT INTO t SELECT g, g * 7 % 5000, {documents} FROM generate_series(1, 5000) g; ANALYZE t")
        yield connection


@pytest.mark.parametrize("condition", ["object @> '{}'", "object ? 'a'", "list ->> 0 = '1'", "jsonb_array_length(list) = 2"])
def test_estimates_do_not_parse_the_cut_documents_of_a_sample(database, condition):
    assert database.execute(f"SELECT count(*) FROM t WHERE id < 10 AND {condition}").fetchall() == [(9,)]


def test_only_the_first_rows_of_a_sort_are_fetched_whole(database):
    query = "SELECT * FROM t WHERE k <> 4997 ORDER BY -k LIMIT 3 OFFSET 1"
    plan = "\n".join(line for (line,) in database.execute(f"EXPLAIN (ANALYZE, COSTS OFF) {query}").fetchall())
    assert plan.startswith("Nested Loop"), plan
    assert "Custom Scan (Engine)" in plan, plan
    assert [row[1] for row in database.execute(query).fetchall()] == [4998, 4996, 4995]
