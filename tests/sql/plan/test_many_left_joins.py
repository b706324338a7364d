"""A page of a large table stays in the row executor, although an ORM joins dozens of small tables to it."""

import dsdb

KINDS = range(14)


def test_a_sub_query_with_many_left_joins_runs_only_for_the_rows_of_a_page() -> None:
    joins = " ".join(f"LEFT JOIN scopes s{n} ON s{n}.rule = r.id AND s{n}.kind = {n}" for n in KINDS)
    tags = "SELECT tag FROM tags JOIN rules ON rules.id = tag WHERE device = d.id"
    tests = " AND ".join(f"(s{n}.value IN ({tags if n in (5, 9) else 'd.site'}) OR s{n}.value IS NULL)" for n in KINDS)
    page = f"SELECT id, (SELECT sum(r.id) FROM rules r {joins} WHERE {tests}) FROM devices d ORDER BY id LIMIT 3"
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("""
            CREATE TABLE devices (id int PRIMARY KEY, site int); CREATE TABLE rules (id int PRIMARY KEY);
            CREATE TABLE scopes (rule int, kind int, value int); CREATE TABLE tags (device int, tag int);
            INSERT INTO devices SELECT g, g % 2 FROM generate_series(1, 500) g; INSERT INTO tags VALUES (3, 10);
            INSERT INTO rules VALUES (1), (10), (100); INSERT INTO scopes VALUES (10, 13, 0), (100, 5, 10)""")
        connection.execute("ANALYZE devices")
        assert "Executor: rows" in connection.execute(f"EXPLAIN {page}").fetchall()[-1][0]
        assert connection.execute(page).fetchall() == [(1, 1), (2, 11), (3, 101)]
