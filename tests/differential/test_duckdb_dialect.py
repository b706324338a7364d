"""The dialect `duckdb`: its answers beside DuckDB's, and its place among sessions, caches, privileges and stored definitions."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pyarrow as pa
import pytest

import dsdb
from bench.dialect import comparison
from bench.dialect.comparison import Pair, Verdict
from dsdb.testing.node import Node
from tests.differential.client_sources import sources
from tests.differential.duckdb_dialect import TABLES, fault_on_sources, query_of

MISREAD = (
    "SELECT 0x1F",
    "SELECT i <=> i FROM t",
    "SELECT g, g AS h FROM t GROUP BY ROLLUP (g, h)",
    "SELECT ARRAY(SELECT 5)[1]",
    "SELECT id FROM t ORDER BY +1 DESC",
    "SELECT coalesce(*COLUMNS('g|i')) FROM u",
    "SELECT id FROM t WHERE i > 0 WHERE i < 0",
    "SELECT id FROM t ORDER BY [[id * 5]]",
    "SELECT arg_max(id, {a: id * 5}) FROM t",
    "SELECT list_sort([[10], [9]])",
    "SELECT to_json(trunc(1.5))",
    "SELECT {a: d} FROM t",
    "CREATE VIEW v AS SELECT {a: 1} AS s",
    "CREATE MACRO upper(a) AS a",
    "SELECT '01-02-03'::date",
    "SELECT abs(DISTINCT 1)",
)


@pytest.fixture
def both() -> Iterator[Pair]:
    with comparison.pair(TABLES) as found:
        yield found


def rows(connection, text, *parameters):
    return [tuple(row) for row in connection.execute(text, parameters).fetchall()]


def error_of(connection, text):
    with pytest.raises(dsdb.Error) as caught:
        connection.execute(text).fetchall()
    return caught.value


@pytest.mark.long
def test_queries_give_the_answer_of_duckdb(both):
    for connection in both:
        connection.execute(comparison.TABLES)
    cases = Path(__file__).with_name("duckdb_dialect.sql").read_text().splitlines()
    assert [(text, found) for text in cases if (found := both.compare(text))[0] is not Verdict.SAME] == []
    for texts, least in ((comparison.QUERIES, 99), (map(query_of, range(60)), 40)):
        found = [(*both.compare(text), text) for text in texts]
        assert [each for each in found if each[0] is Verdict.OTHER] == []
        assert sum(each[0] is Verdict.SAME for each in found) >= least


@pytest.mark.long
def test_queries_of_files_and_frames_give_the_answer_of_duckdb(both):
    with sources(both) as places:
        assert [fault for seed in range(100) if (fault := fault_on_sources(places, seed))] == []


def test_texts_that_would_be_misread_are_refused(both):
    assert {error_of(both.ours, text).sqlstate for text in MISREAD} == {"0A000", "42601"}
    assert error_of(both.ours, "SELECT " + "round(" * 12 + "x" + ")" * 12 + " FROM t").sqlstate == "54001"
    assert error_of(both.ours, "SELECT format('{:99999}', 1)").sqlstate == "22023"
    assert error_of(both.ours, "ALTER ROLE root SET dialect = 'duckdb'").sqlstate == "0A000"


def test_caches_follow_the_dialect_the_schema_and_the_rows(both):
    ours, half, pivot = both.ours, "SELECT i / 2 FROM t WHERE id = 1", "PIVOT u ON g USING sum(i) GROUP BY w"
    assert rows(ours, half) == [(3.5,)]
    ours.execute("RESET dialect")
    assert rows(ours, half) == [(3,)]
    for text in ("FROM t", "SELECT median(i) FROM t", "SELECT g, count(*) FROM t GROUP BY ALL", pivot):
        assert "SET dialect = 'duckdb'" in str(error_of(ours, text))
    assert "duckdb" not in str(error_of(ours, "SELECT 'qualify' FROM WHERE"))
    ours.execute("SET dialect = 'duckdb'")
    for change in ("SELECT 1", "ALTER TABLE u ADD COLUMN z int", "INSERT INTO u (g) VALUES (77)"):
        assert both.compare(f"{change}; FROM u") == both.compare(pivot) == (Verdict.SAME, "")


def test_stored_definitions_keep_their_meaning(both):
    ours = both.ours
    ours.execute("CREATE FUNCTION half(a int) RETURNS int LANGUAGE sql AS 'SELECT a / 2'")
    ours.execute("CREATE TABLE d (a int, b float8 DEFAULT 7 / 2); INSERT INTO d (a) SELECT 7")
    ours.execute("CREATE VIEW v AS FROM d SELECT a / 2 AS c, half(a) AS h, b")
    assert rows(ours, "FROM v") == [(3.5, 3, 3)]
    assert rows(ours, "SELECT /* dialect: postgresql */ 7 / 2") == [(3,)]
    [(definition,)] = rows(ours, "SELECT pg_get_viewdef('v'::regclass)")
    ours.execute("RESET dialect")
    assert rows(ours, "SELECT * FROM v") == rows(ours, definition) == [(3.5, 3, 3)]


def test_macros_are_replaced_and_need_a_privilege(both):
    ours = both.ours
    for body in ("a / 2", "a * 2"):
        assert both.compare(f"CREATE OR REPLACE MACRO m(a) AS {body}; SELECT m(7)") == (Verdict.SAME, "")
    assert error_of(ours, "SELECT m(1, 2)").sqlstate == "42883"
    ours.execute('CREATE ROLE reader; REVOKE EXECUTE ON FUNCTION "macro#m" FROM PUBLIC; SET ROLE reader')
    assert error_of(ours, "SELECT m(7)").sqlstate == "42501"
    ours.execute("RESET ROLE; DROP MACRO m")
    assert error_of(ours, "SELECT m(7)").sqlstate == "42883"


def test_historical_reads_and_partitions_use_the_translation(both):
    ours = both.ours
    [(then,)] = rows(ours, "SELECT system_timestamp()")
    ours.execute("DELETE FROM u WHERE g > 1")
    assert rows(ours, f"PIVOT (SELECT g FROM u AS OF SYSTEM TIME {then}) ON g") == [(2, 1, 2)]
    cursor, found = ours.cursor(), []
    for partition in cursor.adbc_execute_partitions("FROM t SELECT id / 2 WHERE id < ?", [4], partitions=2)[0]:
        cursor.adbc_read_partition(partition)
        found += [half for (half,) in cursor.fetchall()]
    assert sorted(found) == [0.5, 1, 1.5]


def test_windows_do_not_collect_their_frames(both):
    text = "SELECT median(n) OVER w AS a, last_value(s IGNORE NULLS) OVER w AS b FROM t WINDOW w AS (ORDER BY id)"
    assert "array_agg" not in rows(both.ours, f"EXPLAIN (TRANSLATION) {text}")[0][0]
    both.ours.execute(f"CREATE VIEW v AS {text}; RESET dialect")
    [(definition,)] = rows(both.ours, "SELECT pg_get_viewdef('v'::regclass)")
    assert rows(both.ours, definition) == rows(both.theirs, text)


def test_replacing_a_table_is_atomic(both):
    ours = both.ours
    ours.execute("CREATE OR REPLACE TABLE u AS SELECT count(*) / ? AS a FROM u", [4])
    assert error_of(ours, "CREATE OR REPLACE TABLE u (a missing_type)").sqlstate == "42704"
    ours.execute("BEGIN; CREATE OR REPLACE TABLE u AS SELECT 1; ROLLBACK")
    ours.execute("CREATE OR REPLACE TEMP TABLE u AS SELECT 2")
    assert rows(ours, "FROM u, public.u p") == [(2, 1.5)]


def test_pivot_fails_at_a_value_that_it_has_not_seen(both):
    both.ours.execute("CREATE SEQUENCE s")
    assert error_of(both.ours, "PIVOT (SELECT nextval('s') AS k) ON k").sqlstate == "40001"


def test_privileges_and_policies_apply(both):
    ours = both.ours
    assert len(rows(ours, "PIVOT t ON id GROUP BY g")[0]) == 8
    ours.execute("CREATE ROLE reader; GRANT SELECT (id, g) ON t TO reader; ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    ours.execute("CREATE POLICY few ON t USING (id < 3); SET ROLE reader")
    assert rows(ours, "PIVOT t ON id GROUP BY g") == [(1, 1, 1)]
    for text in ("FROM t", "SUMMARIZE u", "PIVOT t ON s GROUP BY g", "CREATE OR REPLACE TABLE u AS SELECT 1", "UPDATE t SET g = g / 2"):
        assert error_of(ours, text).sqlstate == "42501", text


def test_the_driver_gives_parameters_and_tables(both):
    ours, table = both.ours, pa.table({"K": ["a", "b"], "v": [1, 2]})
    assert rows(ours, "FROM t SELECT i / ?, s[?] WHERE d = ? LIMIT ?", 2, -1, "2024-02-29", 1) == [(3.5, "ß")]
    assert rows(ours, "PIVOT (FROM ?) ON k USING sum(v)", table) == [(1, 2)]
    ours.cursor().executemany("INSERT INTO u VALUES (?, ?, ?)", [(50, at, None) for at in range(1_000)])
    ours.cursor().executemany("UPDATE u SET i = i / 4 * 8 WHERE g = 50 AND i = ?", [(1,), (3,)])
    assert rows(ours, "SELECT sum(i) FROM u WHERE g = 50") == [(499_504,)]


@pytest.mark.long
def test_psycopg_follows_the_setting():
    node = Node(None)
    node.start()
    try:
        with psycopg.connect(f"postgresql://root@{node.address}/defaultdb", autocommit=True) as client:
            for dialect, expected in (("postgresql", 3), ("duckdb", 3.5), ("postgresql", 3)):
                client.execute(f"SET dialect = {dialect}")
                for prepare in (False, False, True, True):
                    assert client.execute("SELECT (%s / 2)::float8 AS h", [7], prepare=prepare).fetchall() == [(expected,)]
            cursor = client.execute("SET dialect = duckdb; SELECT 7 / 2")
            assert cursor.nextset()
            assert cursor.fetchall() == [(3.5,)]
            text = "FROM range(%s) SELECT range / 2 WHERE len(%s) = 1 ORDER BY ALL"
            assert client.execute(text, [2, "a"], prepare=True, binary=True).fetchall() == [(0,), (0.5,)]
            with client.transaction(), client.cursor("named") as named:
                assert named.execute(text, [2, "a"]).fetchall() == [(0,), (0.5,)]
            with client.cursor().copy("COPY (SELECT 1 / 2) TO STDOUT") as copy:
                assert list(copy.rows()) == [("0.5",)]
            assert psycopg.types.TypeInfo.fetch(client, "text").oid == 25
            client.execute("BEGIN")
            for failure in (psycopg.errors.FeatureNotSupported, psycopg.errors.InFailedSqlTransaction):
                with pytest.raises(failure):
                    client.execute("SELECT histogram(1)")
    finally:
        node.kill()
