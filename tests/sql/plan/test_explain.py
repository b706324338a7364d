"""EXPLAIN ANALYZE, pruned blocks, semi-joins and broadcast joins, on an embedded node with columnar blocks."""

import json
import re
from collections.abc import Iterator
from xml.etree import ElementTree

import pyarrow as pa
import pytest
import yaml

import dsdb
from dsdb.driver.connection import Connection
from dsdb.flow.local_scan import LocalReader

ROWS = 60_000


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    """Table t has many rows in blocks, with v ascending by key.  Table s is small."""
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id BIGINT PRIMARY KEY, v BIGINT, k BIGINT, name TEXT)")
        opened.execute("CREATE TABLE s (k BIGINT PRIMARY KEY, kind TEXT)")
        numbers = list(range(ROWS))
        columns = {"id": numbers, "v": numbers, "k": [number % 100 for number in numbers], "name": [f"n{number % 7}" for number in numbers]}
        with opened.cursor() as cursor:
            cursor.adbc_ingest("t", pa.table(columns), mode="append")
        opened.execute("INSERT INTO s SELECT DISTINCT k, 'kind ' || (k % 10)::text FROM t")
        yield opened


@pytest.fixture(autouse=True)
def _in_duckdb(connection: Connection) -> None:
    connection.execute("SET executor = engine")
    connection.execute("RESET distribute")


def text(connection: Connection, sql: str) -> str:
    return "\n".join(line for (line,) in connection.execute(sql).fetchall())


def test_explain_analyze_shows_rows_times_and_blocks(connection: Connection) -> None:
    told = text(connection, "EXPLAIN ANALYZE SELECT name, count(*), avg(v) FROM t GROUP BY name")
    assert re.search(r"actual: 7 rows in [0-9.]+ ms, [0-9.]+ ms of them in the engine; [0-9]+ rows, [0-9]+ bytes gathered", told), told
    assert re.search(rf"node 1: read {ROWS} rows, gave [0-9]+, in .* blocks: [1-9][0-9]* read, 0 pruned; moved 0 bytes", told), told
    assert "before the conditions" not in told
    assert "counted before the conditions" in text(connection, "EXPLAIN ANALYZE SELECT count(*) FROM t WHERE v >= 0")
    told = text(connection, "EXPLAIN (ANALYZE, FORMAT JSON) SELECT count(*) FROM t WHERE v >= 0")
    gateway, leaf = json.loads(told)
    assert gateway["stage"] == "gateway"
    assert leaf["actual"][0]["rows_read"] == ROWS
    assert leaf["table"] == "t"
    told = text(connection, "EXPLAIN SELECT count(*) FROM t")
    assert f"estimated: {ROWS} rows read" in told, told
    told = text(connection, "EXPLAIN (FORMAT JSON) SELECT count(*) FROM t")
    assert "actual" not in told


def test_explain_analyze_times_operators(connection: Connection) -> None:
    connection.execute("RESET executor")
    told = text(connection, "EXPLAIN ANALYZE SELECT * FROM t WHERE id = 7")
    assert re.match(r"Index Scan using t_pkey on t  \(cost=.*\) \(actual time=[0-9.]+ rows=1 loops=1\)", told), told
    assert re.search(r"\nExecution Time: [0-9.]+ ms$", told), told


def test_explain_analyze_tells_when_the_rows_were_given_up(connection: Connection) -> None:
    connection.execute("RESET executor")
    # Two bounds that the planner does not compute promise few rows.
    query = f"SELECT sum(v) FROM t WHERE id BETWEEN 0 AND repeat('{ROWS}', 1)::int"
    assert text(connection, f"EXPLAIN {query}").startswith("Aggregate")
    gateway, leaf = json.loads(text(connection, f"EXPLAIN (ANALYZE, FORMAT JSON) {query}"))
    assert gateway["lines"][-2] == "Executor: the engine, after the rows were given up"
    assert (gateway["Plan"]["Node Type"], gateway["Plan"]["Actual Rows"], leaf["actual"][0]["rows_read"]) == ("Custom Scan", 1, ROWS)
    [given_up] = gateway["Plan"]["Plans"]
    assert 0 < given_up["Plans"][0]["Actual Rows"] < ROWS // 10


def test_json_lists_the_scans_of_a_run_by_rows_as_stages(connection: Connection) -> None:
    connection.execute("RESET executor")
    gateway, scan = json.loads(text(connection, "EXPLAIN (ANALYZE, FORMAT JSON) SELECT v FROM t WHERE id BETWEEN 1 AND 14 AND name = 'n1'"))
    assert {"stage", "kind", "sql", "actual", "lines"} <= gateway.keys()
    assert {"stage", "kind", "table", "keys", "sql", "nodes", "columns"} <= scan.keys()
    assert (scan["table"], scan["actual"][0]["rows_read"], scan["actual"][0]["rows_given"]) == ("t", 14, 2)
    assert (gateway["Plan"]["Index Name"], gateway["Plan"]["Rows Removed by Filter"]) == ("t_pkey", 12)


def test_explain_analyze_counts_the_stages_of_a_write(connection: Connection) -> None:
    connection.execute("CREATE TABLE copied (id SERIAL PRIMARY KEY, v BIGINT)")
    told = text(connection, "EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF) INSERT INTO copied (v) SELECT v FROM t WHERE v < 3000")
    assert told.startswith("Insert on copied (actual rows=0 loops=1)\n  ->  Custom Scan (Engine) (actual rows=3000 loops=1)"), told
    assert "gave 3000" in told, told
    assert connection.execute("SELECT count(*), max(id) FROM copied").fetchall() == [(3000, 3000)]
    connection.execute("EXPLAIN ANALYZE SELECT nextval('copied_id_seq') FROM t WHERE v < 5")
    assert connection.execute("SELECT currval('copied_id_seq')").fetchall() == [(3005,)]


def test_blocks_outside_a_condition_are_pruned(connection: Connection) -> None:
    told = text(connection, "EXPLAIN ANALYZE SELECT count(*) FROM t WHERE v < 10 AND name = 'n1'")
    assert re.search("blocks: 1 read, [1-9][0-9]* pruned", told), told
    # An update moves a row of a pruned block into the condition, and one of the read block out of it.
    with connection.cursor() as cursor:
        cursor.execute("BEGIN")
        cursor.execute(f"UPDATE t SET v = 5 WHERE id = {ROWS - 1}")
        cursor.execute("DELETE FROM t WHERE id = 3")
        cursor.execute("UPDATE t SET v = 1000000 WHERE id = 4")
        cursor.execute("SELECT id FROM t WHERE v < 10 ORDER BY id")
        assert cursor.fetchall() == [(0,), (1,), (2,), (5,), (6,), (7,), (8,), (9,), (ROWS - 1,)]
        cursor.execute("SELECT id FROM t WHERE v > 999999")
        assert cursor.fetchall() == [(4,)]
        cursor.execute("ROLLBACK")
    assert connection.execute("SELECT count(*) FROM t WHERE v < 10").fetchall() == [(10,)]
    assert connection.execute("SELECT count(*) FROM t WHERE v BETWEEN 100 AND 50").fetchall() == [(0,)]
    assert connection.execute("SELECT count(*) FROM t WHERE v IN (5, 59999)").fetchall() == [(2,)]


async def _has_no_room(*_: object) -> bool:
    """Refuse to run any query locally, as for tables that are too large."""
    return False


def test_a_semi_join_reads_only_rows_with_matching_keys(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LocalReader, "has", _has_no_room)
    connection.execute("SET distribute = never")
    sql = "SELECT sum(v), count(*) FROM t, s WHERE t.k = s.k AND kind = 'kind 3'"
    expected = [number for number in range(ROWS) if number % 10 == 3]
    connection.execute("SELECT count(*), sum(v), max(kind) FROM t, s WHERE t.k = s.k").fetchall()
    told = text(connection, f"EXPLAIN ANALYZE {sql}")
    assert f"gave {len(expected)}, in" in told, told
    assert [(int(total), count) for total, count in connection.execute(sql).fetchall()] == [(sum(expected), len(expected))]
    inner = "SELECT count(*) FROM s WHERE kind = 'kind 3' AND NOT EXISTS (SELECT * FROM t WHERE t.k = s.k AND v > 59000)"
    assert connection.execute(inner).fetchall() == [(0,)]


def test_a_broadcast_join_runs_where_most_rows_are(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LocalReader, "has", _has_no_room)
    sql = "SELECT kind, sum(v), count(*) FROM t, s WHERE t.k = s.k GROUP BY kind ORDER BY kind"
    connection.execute("ANALYZE t")
    connection.execute("ANALYZE s")
    told = text(connection, f"EXPLAIN ANALYZE {sql}")
    assert "a part of t1" in told, told
    assert re.search(rf"node 1: read {ROWS + 100} rows, gave [1-9][0-9]?,", told), told
    found = connection.execute(sql).fetchall()
    assert [count for _, _, count in found] == [ROWS // 10] * 10
    assert [int(total) for _, total, _ in found] == [sum(range(digit, ROWS, 10)) for digit in range(10)]


@pytest.mark.parametrize("way", ["local", "stream", "gather", "graph"])
def test_explain_analyze_counts_the_python_functions_that_duckdb_calls(
    connection: Connection, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    if way == "gather":
        monkeypatch.setattr(LocalReader, "has", _has_no_room)
    connection.execute(f"SET distribute = {'always' if way == 'graph' else 'never'}")
    called = "reverse('é' || v::text)"
    query = f"SELECT {called if way == 'stream' else f'max({called})'} FROM t WHERE id < 3000"
    stages = json.loads(text(connection, f"EXPLAIN (ANALYZE, FORMAT JSON) {query}"))
    [(kind, [calls])] = [(stage["kind"], stage["python"]) for stage in stages if "python" in stage]
    assert (kind, calls["function"], calls["rows"]) == ({"local": "query", "graph": "stage"}.get(way, "leaf"), "reverse(text)", 3000)
    assert [(each["Function"], each["Rows"]) for each in stages[0]["Python"]["Functions"]] == [("reverse(text)", 3000)]
    assert stages[0]["Python"]["Operators"] == []
    told = text(connection, f"EXPLAIN ANALYZE {query}")
    assert "  in Python: reverse(text) for 3000 rows, in " in told, told
    assert "\nPython: reverse(text) for 3000 rows, in " in told, told
    assert "Python" not in text(connection, "EXPLAIN ANALYZE SELECT max(upper(name)) FROM t")


@pytest.mark.parametrize("operator", ["EXCEPT", "INTERSECT ALL"])
def test_a_set_operation_computes_the_key_of_each_document_once(connection: Connection, operator: str) -> None:
    connection.execute("SET executor = engine")
    documents = "SELECT ('[' || v || '{}]')::jsonb FROM t WHERE id < 3000"
    query = f"SELECT count(*) FROM ({documents.format('.10')} {operator} {documents.format('.1')}) q"
    assert connection.execute(query).fetchall() == [(0 if operator == "EXCEPT" else 3000,)]
    assert "CANONICAL(jsonb) for 3000 rows" in text(connection, f"EXPLAIN ANALYZE {query}")


def test_a_window_needs_no_python_to_partition_by_documents(connection: Connection) -> None:
    connection.execute("SET executor = engine")
    query = "SELECT max(n) FROM (SELECT row_number() OVER (PARTITION BY jsonb_build_array(v)) AS n FROM t) q"
    assert "jsonb key" not in text(connection, f"EXPLAIN ANALYZE {query}")


def test_explain_analyze_counts_the_rows_of_the_row_executor(connection: Connection) -> None:
    connection.execute("SET executor = rows")
    told = text(connection, "EXPLAIN ANALYZE SELECT kind, count(*) FROM s WHERE k % 2 = 0 GROUP BY kind")
    assert "\nPython: the row executor for 105 rows (Seq Scan 100, Aggregate 5)\n" in told, told


@pytest.mark.parametrize("executor", ["engine", "auto"])
def test_xml_and_yaml_have_the_content_of_json(connection: Connection, executor: str) -> None:
    connection.execute(f"SET executor = {executor}")
    query = "SELECT count(*) FROM t JOIN s USING (k) WHERE id < 9 AND name <> '<&\"é: #\n\x01\x85'"
    stages = json.loads(text(connection, f"EXPLAIN (FORMAT JSON) {query}"))
    assert yaml.safe_load(text(connection, f"EXPLAIN (FORMAT YAML) {query}")) == stages
    root = ElementTree.fromstring(text(connection, f"EXPLAIN (ANALYZE, FORMAT XML) {query}"))
    assert root.findtext("{*}Query/{*}Plan/{*}Node-Type") == stages[0]["Plan"]["Node Type"]
    assert '<&"é' in "".join(root.itertext())


@pytest.mark.parametrize(
    "condition",
    [
        "name ~ concat('(', '(n[1-2]+)', ')')",
        "name ~ ('(' || '(n[1-2]+)' || ')')",
        "name ~ ('n[' || 1 || lower('2]'))",
        "regexp_count(name, '[1-' || '2]') = 1",
    ],
)
def test_a_pattern_made_of_constants_needs_no_python(connection: Connection, condition: str) -> None:
    connection.execute("SET executor = engine")
    query = f"SELECT count(*) FROM t WHERE {condition}"
    assert "Python" not in text(connection, f"EXPLAIN ANALYZE {query}")
    assert connection.execute(query).fetchall() == [(sum(number % 7 in (1, 2) for number in range(ROWS)),)]


def test_a_pattern_made_of_parameters_follows_each_run(connection: Connection) -> None:
    connection.execute("SET executor = engine")
    for condition in ("name ~ ('^n' || $1)", "name LIKE '%' || $1 || '%'"):
        query = f"SELECT min(name), max(name) FROM t WHERE {condition}"
        for value, name in (("1", "n1"), ("2", "n2"), (None, None), ("3", "n3")):
            assert connection.execute(query, [value]).fetchall() == [(name, name)]


@pytest.mark.parametrize("pattern", ["'(' || 'n'", "'n' || 1 / 0"])
def test_a_pattern_made_of_constants_fails_only_for_a_row_that_needs_it(connection: Connection, pattern: str) -> None:
    connection.execute("SET executor = engine")
    query = f"SELECT count(CASE WHEN v < $1 THEN name ~ ({pattern}) END) FROM t"
    assert connection.execute(query, [0]).fetchall() == [(0,)]
    with pytest.raises(dsdb.DataError):
        connection.execute(query, [1]).fetchall()
