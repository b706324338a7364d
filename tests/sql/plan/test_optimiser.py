"""Ordinary statements read few rows, by the operator that is meant for them, and answer as DuckDB does."""

import re

import pytest
import trio

from dsdb.sql.execute.plans import query_plan
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import shown

SCHEMA = """
CREATE TABLE events (
    id int PRIMARY KEY, tenant int, kind int, author int, at timestamp, ref text, todo bool, amount numeric, score float8, note text
);
CREATE TABLE details (id int PRIMARY KEY, size int);
INSERT INTO events SELECT g, CASE WHEN g % 2 = 0 THEN 1 ELSE g % 200 + 2 END, g % 3, g / 5, TIMESTAMP '2024-03-01' + g * INTERVAL '15 min',
    md5(g::text), g % 1000 = 7, g * 7 % 4000, nullif(g * 13 % 4001, 13), CASE WHEN g % 800 = 0 THEN 'rare' ELSE 'usual' END
    FROM generate_series(1, 4000) g;
INSERT INTO details SELECT g * 2, g FROM generate_series(1, 2000) g;
CREATE INDEX ON events (tenant, at); CREATE INDEX ON events (author); CREATE INDEX ON events (at, id); CREATE UNIQUE INDEX ON events (ref);
CREATE INDEX ON events (todo); CREATE INDEX ON events (kind, amount); CREATE INDEX ON events (score);
CREATE INDEX ON events (upper(ref));
CREATE INDEX rare_events ON events (id) WHERE note = 'rare';
ANALYZE events; ANALYZE details;
"""

CASES = [
    ("SELECT id FROM events WHERE todo", "events_todo_idx", 4),
    ("SELECT id FROM events WHERE ref LIKE 'ab%'", "events_ref_idx", 30),
    ("SELECT id FROM events WHERE author = 7 OR ref = md5('36') OR id = 900", "Append", 7),
    ("SELECT id FROM events WHERE at > TIMESTAMPTZ '2024-04-11 15:00+00'", "events_at_id_idx", 5),
    ("SELECT id FROM events WHERE id = 9 OR author = (SELECT max(id) FROM details WHERE id < 50)", "Append", 30),
    ("SELECT id FROM events WHERE author IN (3, (SELECT size FROM details WHERE id = 8), (SELECT 1 WHERE false))", "Index Cond", 11),
    ("SELECT id FROM events WHERE todo OR ref LIKE 'abc%' OR author = (SELECT max(id) FROM details WHERE id < 50)", "Append", 35),
    ("SELECT id FROM events WHERE id = 9 OR (note <> 'none' AND (author = 3 OR ref = md5('77') OR id = 9))", "Append", 8),
    ("SELECT id FROM events WHERE at::date IN ('2024-03-05', '2024-03-09', NULL)", "events_at_id_idx", 192),
    ("SELECT id FROM events WHERE ref = md5('3') OR upper(ref) = upper(md5('4'))", "Append", 2),
    ("SELECT id FROM events WHERE ref LIKE md5('5')", "events_ref_idx", 1),
    ("SELECT id FROM events WHERE ref LIKE 'a'", "events_ref_idx", 0),
    ("SELECT id FROM events WHERE at::date = '2024-03-05'", "events_at_id_idx", 96),
    (
        "SELECT id FROM events WHERE at AT TIME ZONE 'Europe/Berlin' BETWEEN '2024-03-31 01:00+00' AND '2024-03-31 01:20+00'",
        "Index Cond",
        30,
    ),
    ("SELECT id FROM events WHERE amount = 21", "Skipped Column: kind", 5),
    ("SELECT id FROM events WHERE amount NOT BETWEEN 3 AND 3996", "Skipped Column: kind", 10),
    ("SELECT id FROM events WHERE (kind = 1 AND amount < 9) OR amount > 3995 ORDER BY amount DESC LIMIT 7", "Skipped Column: kind", 20),
    ("SELECT id FROM events WHERE (at, id) > ('2024-03-20', 5) ORDER BY at, id LIMIT 5", "Index Only Scan", 10),
    ("SELECT id FROM events WHERE tenant IN (1, 5, 7) ORDER BY at DESC LIMIT 5", "events_tenant_at_idx|events_at_id_idx", 40),
    ("SELECT id FROM events WHERE tenant IN (3, 5, 7) ORDER BY at DESC LIMIT 2", "events_tenant_at_idx", 6),
    ("SELECT id FROM events ORDER BY score DESC NULLS LAST LIMIT 5", "Append", 5),
    ("SELECT id FROM events ORDER BY score NULLS FIRST LIMIT 5", "Append", 6),
    ("SELECT id FROM events ORDER BY author DESC, ref LIMIT 8", "Incremental Sort", 50),
    ("SELECT author, sum(kind) FROM events GROUP BY author ORDER BY author LIMIT 3", "GroupAggregate", 90),
    ("SELECT id, sum(kind) OVER (ORDER BY id), lag(ref) OVER (ORDER BY id) FROM events ORDER BY id LIMIT 30", "WindowAgg", 160),
    ("SELECT id FROM (SELECT id FROM events UNION ALL SELECT id FROM details) s ORDER BY id DESC LIMIT 9", "Merge Append", 20),
    ("SELECT e.id, size FROM events e LEFT JOIN details d ON d.id = e.id ORDER BY e.id DESC LIMIT 300", "Merge Left Join", 2600),
    ("SELECT ref, note FROM events ORDER BY at DESC LIMIT 2 OFFSET 300", "Index Only Scan Backward", 1300),
    ("SELECT id FROM details d WHERE EXISTS (SELECT FROM events WHERE author = d.id AND todo)", "events_todo_idx", 8),
    ("SELECT id FROM details d WHERE id = 2 AND EXISTS (SELECT FROM events WHERE tenant = d.size)", "Limit", 2),
    ("SELECT id FROM events WHERE (author, kind) IN (SELECT size, 1 FROM details WHERE id < 5)", "events_author_idx", 12),
    (
        "SELECT d.id, e.id FROM details d LEFT JOIN events e ON e.id = (SELECT max(id) FROM events WHERE author = d.id) WHERE d.id < 7",
        "events_pkey",
        30,
    ),
    ("SELECT count(*) FROM events WHERE amount < 'Infinity' AND id = 1.0", "events_pkey", 1),
    ("SELECT covar_pop(kind, id) FROM events WHERE author = 9", "events_author_idx", 5),
    ("SELECT id FROM events WHERE kind = 1::numeric AND amount < 30", "events_kind_amount_idx", 12),
    ("SELECT id FROM events WHERE author IN (7.0, 8.5, 'NaN'::numeric, 1e30)", "events_author_idx", 5),
    ("SELECT id FROM events WHERE author = 7::float8 AND id = 35.5::float8", "Index Cond", 0),
    ("SELECT id FROM (SELECT id FROM events INTERSECT SELECT id FROM details) s WHERE id = 4 + length(version()) * 0", "Intersect", 2),
    ("SELECT id FROM details WHERE id IS NULL OR id < 9", r"Index Cond: \(id < 9\)", 4),
    (
        "SELECT id FROM events e WHERE author = 8 AND EXISTS (SELECT FROM details WHERE id = e.author)",
        r"Index Cond: \(id = 8\)",
        6,
    ),
    (
        "SELECT id FROM events WHERE author = 8 AND author IN (SELECT id FROM details GROUP BY id HAVING count(*) > 0)",
        r"Index Cond: \(id = 8\)",
        6,
    ),
    ("SELECT id FROM events WHERE 1 = 0", "One-Time Filter", 0),
]
"""A query, a part of its plan, and the most rows that it may read."""


def rows_read(plan):
    counts = re.findall(r"Scan.*loops=(\d+)\)\n(?:(?!.*->).*\n)*? *Rows Read: (\d+)", plan)
    return sum(int(loops) * int(rows) for loops, rows in counts)


def in_database(work):
    async def main():
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, SCHEMA)
        try:
            await work(lambda statement: shown(database, session, statement))
        finally:
            database.close()

    trio.run(main)


def test_ordinary_statements_read_few_rows():
    async def work(run):
        for query, part, most in CASES:
            plan = await run(f"EXPLAIN (ANALYZE, COSTS OFF) {query}")
            assert re.search(part, plan), plan
            assert "Executor: the engine" not in plan, plan
            assert min(most, 1) <= rows_read(plan) <= most, plan
            found, expected = await run(query), await run(f"SET executor = engine; {query}; RESET executor")
            arranged = list if "ORDER BY" in query else sorted
            assert arranged(found.splitlines()) == arranged(expected.splitlines()[1:-1]), query

    in_database(work)


@pytest.mark.long
def test_the_row_executor_takes_a_join_that_duckdb_refuses():
    async def work(run):
        query = "SELECT count(x) FROM events e LEFT JOIN unnest(ARRAY[e.kind]) x ON x IN (SELECT size FROM details WHERE id < 3)"
        assert (await run(query)).splitlines()[1] == "1334"

    in_database(work)


@pytest.mark.long
def test_a_join_samples_a_table_only_once():
    async def work(run):
        query = "SELECT count(*) FROM details d JOIN events e TABLESAMPLE BERNOULLI (50) ON e.id = d.id / d.id WHERE d.id <= 80"
        assert (await run(f"SET executor = rows; {query}")).splitlines()[2] in ("0", "40")

    in_database(work)


IN_DUCKDB = [
    ("author = 7", "Keys of t", 5),
    ("author = 7 OR ref = md5('900')", "Keys of t", 6),
    ("ref = 'none'", "Keys of t", 0),
    ("author = 7 AND e.id > 37", "Keys of t", 2),
    ("tenant = 5 AND kind >= 0", "keys: all", 4000),
]
"""A condition on events, a part of DuckDB's plan, and the events that DuckDB reads."""


@pytest.mark.long
def test_duckdb_reads_a_table_by_the_optimisers_path():
    async def work(run):
        # The row executor has no correlation, and DuckDB must scan `details`.
        join = (
            "SELECT e.id, e.note, (SELECT round(corr(size, size)::numeric, 3) FROM details) FROM events e, details d WHERE size % 900 = 0"
        )
        for condition, part, count in IN_DUCKDB:
            query = f"{join} AND ({condition}) ORDER BY 1"
            plan = await run(f"EXPLAIN (ANALYZE, COSTS OFF) {query}")
            assert part in plan, plan
            assert re.search(r"estimated: (\d+) rows? read", plan)[1] == str(count), plan
            assert (await run(query)).splitlines() == (await run(f"SET executor = engine; {query}; RESET executor")).splitlines()[1:-1]
        covered = await run("EXPLAIN ANALYZE SELECT count(DISTINCT at) FROM events WHERE tenant = 1")
        assert "by index: events_tenant_at_idx" in covered, covered

    in_database(work)


@pytest.mark.long
def test_long_lists_are_estimated_and_duckdb_scans_for_them():
    async def work(run):
        listed, query = ", ".join(map(str, range(1, 800, 2))), "SELECT count(DISTINCT id) FROM events WHERE author IN ({})".format
        assert "rows=400)" in await run(f"EXPLAIN SELECT ref FROM events WHERE id IN ({listed}) AND kind IN (0, 1, 2)")
        await run("SET executor = engine")
        assert "by index: events_author_idx" in await run(f"EXPLAIN {query('1, 3, 5')}")
        assert "keys: all" in await run(f"EXPLAIN {query(listed)}")
        assert (await run(query(listed))).splitlines()[1] == "2000"
        tests = f"nullif(author, 2) IN ({listed}, -1), nullif(author, 3) NOT IN ({listed}, 9223372036854775807)"
        grouped = f"SELECT {tests}, count(size) FROM events e LEFT JOIN details d ON d.id = e.id AND size + kind IN ({listed}) "
        in_duckdb = await run(f"{grouped} GROUP BY 1, 2 ORDER BY 1, 2")
        await run("SET executor = rows")
        assert in_duckdb == await run(f"{grouped} GROUP BY 1, 2 ORDER BY 1, 2")

    in_database(work)


@pytest.mark.long
def test_duckdb_sees_the_transactions_own_writes_through_found_keys():
    async def work(run):
        query = "SELECT sum(kind), max((SELECT covar_pop(size, size) FROM details)) > 0 FROM events, details WHERE author = 7 AND size = 1"
        await run("BEGIN; UPDATE events SET author = 7, kind = 100 WHERE id = 1; DELETE FROM events WHERE id = 35")
        assert "Keys of t" in await run(f"EXPLAIN ANALYZE {query}")
        assert (await run(query)).splitlines()[1].startswith("103")

    in_database(work)


@pytest.mark.long
def test_a_statement_has_a_plan_for_each_class_of_values(monkeypatch):
    planned, plan_tree = [], query_plan.plan_tree
    monkeypatch.setattr(query_plan, "plan_tree", lambda *arguments: planned.append(1) or plan_tree(*arguments))

    async def work(run):
        await run("PREPARE p (int) AS SELECT sum(amount) FROM events WHERE tenant = $1")
        planned.clear()
        for tenant in (1, 1, 3, 5, 1, 7, 9):
            await run(f"EXECUTE p ({tenant})")
        assert len(planned) == 2
        assert "events_tenant_at_idx" in await run("EXPLAIN EXECUTE p (3)")
        assert "Executor: the engine" in await run("EXPLAIN EXECUTE p (1)")

    in_database(work)


ASSUMING = [
    ("int", "$1 IS NULL OR id = $1", ["5", "NULL", "6", "NULL"], [1, 4000, 1, 4000]),
    ("int", "id = coalesce($1, id)", ["NULL", "5", "NULL"], [4000, 1, 4000]),
    ("text", "note = $1", ["'rare'", "'usual'", "'other'", "'rare'"], [5, 3995, 0, 5]),
    ("bool", "CASE WHEN $1 THEN id = 1 ELSE id < 3 END", ["true", "false", "NULL", "true"], [1, 2, 2, 1]),
]


async def counts_of(run):
    found = []
    for number, (type_, condition, values, _) in enumerate(ASSUMING):
        await run(f"PREPARE p{number} ({type_}) AS SELECT count(*) FROM events WHERE {condition}")
        found.append([int((await run(f"EXECUTE p{number} ({value})")).splitlines()[1]) for value in values])
    return found


@pytest.mark.long
@pytest.mark.parametrize("is_checked", [True, False])
def test_a_plan_serves_only_the_values_that_it_has_assumed(is_checked, monkeypatch):
    if not is_checked:
        monkeypatch.setattr(Assumptions, "hold_for", lambda *_: True)

    async def work(run):
        for found, (_, condition, _, expected) in zip(await counts_of(run), ASSUMING):
            assert (found == expected) is is_checked, condition

    in_database(work)
