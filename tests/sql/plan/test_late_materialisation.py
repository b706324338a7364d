"""Late materialisation, which finds the keys first and then fetches the rows, returns the same rows."""

from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.plan.runs import late_materialisation

ROWS = 100_000
COLUMNS = "id, part, customer, a, b, word"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened, opened.cursor() as cursor:
        cursor.execute("CREATE TABLE wide (id INT, part TEXT, customer INT, a INT, b INT, word TEXT, PRIMARY KEY (part, id))")
        ids = np.arange(ROWS).astype("int32")
        table = pa.table(
            {
                "id": ids,
                "part": [f"p{number // 30_000}" for number in range(ROWS)],
                "customer": pa.array(ids % 25_000, mask=ids % 11 == 0),
                "a": ids * 2,
                "b": ids * 3,
                "word": [f"word {number}" for number in range(ROWS)],
            }
        )
        cursor.adbc_ingest("wide", table, "append")
        cursor.execute("ANALYZE")
        cursor.execute("SET executor = engine")
        yield opened


@pytest.mark.parametrize(
    ("condition", "is_late_materialised"),
    [
        ("customer = 7", True),
        ("customer = 7 AND part > 'p0'", False),
        ("customer = 7 AND part = 'p1'", False),
        ("customer = 99999", True),
        ("customer % 2 = 0", False),
        ("customer = 7 AND random() < 2", False),
    ],
)
def test_late_materialisation_agrees_with_a_full_scan(
    connection: Connection, monkeypatch: pytest.MonkeyPatch, condition: str, is_late_materialised: bool
) -> None:
    query = f"SELECT {COLUMNS} FROM wide WHERE {condition}"
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}").fetchall())
    assert ("were looked for first" in plan) == is_late_materialised, plan
    found = sorted(connection.execute(query).fetchall())
    monkeypatch.setattr(late_materialisation, "ROWS_MIN", 10 * ROWS)
    assert found == sorted(connection.execute(query).fetchall())


def test_late_materialisation_sees_own_writes(connection: Connection) -> None:
    with connection.cursor() as cursor:
        cursor.execute("BEGIN")
        cursor.execute("UPDATE wide SET customer = 7 WHERE part = 'p0' AND id = 3")
        cursor.execute("DELETE FROM wide WHERE part = 'p0' AND id = 7")
        cursor.execute("INSERT INTO wide VALUES (-1, 'q', 7, 0, 0, 'new')")
        found = cursor.execute(f"SELECT {COLUMNS} FROM wide WHERE customer = 7").fetchall()
        assert {row[0] for row in found} == {-1, 3, 25_007, 50_007, 75_007}
        cursor.execute("ROLLBACK")


@pytest.mark.parametrize(("condition", "queries"), [("customer < 100", 1), ("customer >= 100", 3)])
def test_only_a_large_result_is_scanned_in_growing_slices(connection, monkeypatch, condition, queries):
    runs, run = [], DuckdbRunner.run
    monkeypatch.setattr(DuckdbRunner, "run", lambda *given, **named: runs.append(given) or run(*given, **named))
    connection.execute(f"SELECT id FROM wide WHERE {condition}").fetchall()
    assert len(runs) == queries


def test_many_keys_that_this_node_leads_are_joined_in_one_query(connection):
    keys = ", ".join(map(str, range(0, 4_000, 100)))
    query = f"SELECT count(*) FROM wide a JOIN wide b ON b.customer = a.a WHERE a.part = 'p0' AND a.id IN ({keys})"
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}").fetchall())
    assert plan.count("scan of wide here") == 2, plan
