"""Queries give the same rows if DuckDB gets numbers in place of their long values, or of the texts of large scans."""

from collections.abc import Iterator

import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.flow.local_scan import LocalReader
from dsdb.sql.duckdb.runtime import query_runner
from dsdb.sql.errors import OutOfMemoryError
from dsdb.sql.execute.duckdb_queries import numbered_values, select
from dsdb.sql.execute.duckdb_queries.select import _run
from dsdb.storage import batch_sizes

NUMBERED = (
    "SELECT * FROM t ORDER BY k, id",
    "SELECT doc, doc, length(doc) FROM t WHERE doc LIKE 'x%' ORDER BY right(doc, 1), id LIMIT 5 OFFSET 3",
    "SELECT id, doc, raw FROM t ORDER BY doc DESC, raw NULLS FIRST, id",
    "SELECT a.*, b.* FROM t a FULL JOIN t b ON a.k = b.id ORDER BY a.id, b.id",
    "SELECT a.doc, b.raw FROM t a JOIN t b ON a.doc = b.doc ORDER BY a.id, b.id",
    "SELECT a.*, count(*) FROM t a JOIN t b USING (k) GROUP BY a.id ORDER BY a.id",
    "SELECT DISTINCT b.doc FROM t a LEFT JOIN t b ON a.k = b.id ORDER BY 1",
    "SELECT DISTINCT ON (k) k, doc, tags FROM t ORDER BY k, id",
    "SELECT doc FROM t WHERE id > 3 EXCEPT ALL SELECT doc FROM t WHERE k = 1 ORDER BY 1",
    "SELECT * FROM (SELECT *, lag(doc) OVER w, rank() OVER w r FROM t WINDOW w AS (PARTITION BY k ORDER BY id)) q WHERE r < 3 ORDER BY id",
    "WITH w AS MATERIALIZED (SELECT id, j FROM t) SELECT * FROM w UNION ALL SELECT * FROM w ORDER BY id",
    "SELECT doc, tag FROM t, unnest(tags) tag ORDER BY id, tag",
)
PASSED = (
    "SELECT id, doc, raw, j, amount FROM t ORDER BY k DESC, id LIMIT 7",
    "SELECT a.doc, b.j FROM t a LEFT JOIN t b ON a.k = b.id AND b.id > 2 ORDER BY a.id",
    "SELECT doc FROM (SELECT id, doc FROM t WHERE id > 9 UNION ALL SELECT -id, doc FROM t) q ORDER BY id",
    "SELECT any_value(doc) FROM t WHERE id IN (4, 5, 8) GROUP BY id / 100",
    "SELECT doc FROM t WHERE k > 9 ORDER BY k",
)
COMPUTED = (
    "SELECT id, doc || 'x', j::text, coalesce(doc, 'none') || k, to_jsonb(t), doc LIKE '%z' FROM t ORDER BY k, id LIMIT 20",
    "SELECT a.id, coalesce(upper(b.doc), 'none'), b.doc IS NULL FROM t a LEFT JOIN t b ON a.k = b.id ORDER BY a.k, a.id",
    "SELECT a.k, sum(length(a.doc) + length(b.doc)) FROM t a JOIN t b ON md5(a.doc) = md5(b.doc) GROUP BY 1 ORDER BY 1",
)
OTHERS = (
    *COMPUTED,
    "SELECT doc FROM t UNION SELECT 'other' ORDER BY 1",
    "SELECT doc, length(doc), count(*) FROM t GROUP BY doc ORDER BY 1",
    "SELECT doc, k, count(*) FROM t GROUP BY ROLLUP (doc, k) ORDER BY 1, 2, 3",
    "SELECT d, upper(d) FROM (SELECT id, doc AS d FROM t ORDER BY k, id LIMIT 9) q ORDER BY id",
    "SELECT doc, (SELECT b.doc FROM t b WHERE b.id = a.k) FROM t a WHERE doc IN (SELECT doc FROM t WHERE k = 1) ORDER BY k, id",
    "SELECT d FROM t a, LATERAL (SELECT a.doc AS d FROM t b WHERE b.k = a.id LIMIT 2) q ORDER BY a.id",
    "SELECT DISTINCT j, tags FROM t ORDER BY 1, 2",
    "SELECT id, amount FROM t ORDER BY amount, id",
    "WITH RECURSIVE r AS (SELECT id, doc FROM t WHERE id = 1 UNION SELECT t.id, r.doc FROM t JOIN r ON t.k = r.id) TABLE r ORDER BY 1",
)


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id int PRIMARY KEY, k int, doc text, raw bytea, j jsonb, tags text[], amount numeric)")
        opened.execute(
            "INSERT INTO t SELECT g, g * 7 % 5, d, convert_to(d, 'utf8'), to_jsonb(d), CASE WHEN g > 2 THEN ARRAY[d, 'a'] END, g % 12 "
            "FROM generate_series(1, 30) g, LATERAL (SELECT repeat('x', g % 3 * 70) || (ARRAY['', 'é', 'z'])[g % 4] AS d) q"
        )
        opened.execute("SET executor = 'engine'")
        yield opened


@pytest.mark.long
@pytest.mark.parametrize("is_local", [True, False])
@pytest.mark.parametrize("query", [*NUMBERED, *OTHERS])
def test_numbers_change_no_row(connection: Connection, monkeypatch: pytest.MonkeyPatch, query: str, is_local: bool) -> None:
    async def has(*_: object) -> bool:
        return is_local

    expected, numbered, batches = connection.execute(query).fetchall(), [], numbered_values.NumberedValues.batches
    monkeypatch.setattr(LocalReader, "has", has)
    monkeypatch.setattr(query_runner, "LONG_PART", 1 << 30)
    monkeypatch.setattr(numbered_values, "WIDE_BYTES", 1)
    monkeypatch.setattr(batch_sizes, "BATCH_BYTES", 10_000)
    monkeypatch.setattr(numbered_values.NumberedValues, "batches", lambda *given: numbered.append(True) or batches(*given))
    assert connection.execute(query).fetchall() == expected
    assert numbered or query in OTHERS
    if query in COMPUTED:
        run, errors = select._run, [OutOfMemoryError("the engine has no memory")]
        monkeypatch.setattr(select, "_run", lambda *given: _raise(errors.pop()) if errors else run(*given))
        assert connection.execute(query).fetchall() == expected
        assert not errors


@pytest.mark.parametrize("many_rows_min", [1, 1_000])
def test_row_numbers_change_no_row(connection: Connection, monkeypatch: pytest.MonkeyPatch, many_rows_min: int) -> None:
    async def read_in_pieces(*given: object) -> dict[str, pa.Table]:
        return {name: pa.Table.from_batches(rows.to_batches(7), rows.schema) for name, rows in (await read_scans(*given)).items()}

    queries, read_scans = [*NUMBERED, *OTHERS, *PASSED], select.read_scans
    expected = {query: connection.execute(query).fetchall() for query in queries}
    monkeypatch.setattr(select, "read_scans", read_in_pieces)
    monkeypatch.setattr(select, "NUMBERED_ROWS_MIN", 1)
    monkeypatch.setattr(select, "NUMBERED_SHARE_MAX", 1e9)
    monkeypatch.setattr(numbered_values, "MANY_ROWS_MIN", many_rows_min)
    assert {query: connection.execute(query).fetchall() for query in queries} == expected


@pytest.mark.parametrize("query", PASSED)
def test_duckdb_returns_no_text_of_a_large_scan(connection: Connection, monkeypatch: pytest.MonkeyPatch, query: str) -> None:
    async def run(*given: object) -> pa.Table:
        results.append(await _run(*given))
        return results[-1]

    results, planned, with_numbers = [], [], numbered_values.with_numbers
    monkeypatch.setattr(select, "_run", run)
    monkeypatch.setattr(select, "NUMBERED_ROWS_MIN", 1)
    monkeypatch.setattr(select, "NUMBERED_SHARE_MAX", 1e9)
    monkeypatch.setattr(numbered_values, "with_numbers", lambda *given: planned.append(given) or with_numbers(*given))
    for _ in range(5):
        before = len(planned)
        connection.execute(query).fetchall()
    assert {str(type_) for result in results for type_ in result.schema.types} == {"int32"}
    assert len(planned) == before, "later runs use the same plan"


@pytest.mark.parametrize(
    ("rest", "is_numbered"),
    [
        ("ORDER BY k LIMIT 3", True),
        ("ORDER BY k", False),
        ("ORDER BY doc LIMIT 3", False),
        ("ORDER BY length(doc) LIMIT 3", False),
        ("WHERE doc LIKE '%z' ORDER BY k LIMIT 3", False),
    ],
)
def test_duckdb_keeps_texts_that_it_needs(connection: Connection, monkeypatch: pytest.MonkeyPatch, rest: str, is_numbered: bool) -> None:
    numbered, table = [], numbered_values.NumberedValues.table
    monkeypatch.setattr(select, "NUMBERED_ROWS_MIN", 1)
    monkeypatch.setattr(select, "NUMBERED_SHARE_MAX", 0.2)
    monkeypatch.setattr(numbered_values.NumberedValues, "table", lambda *given: numbered.append(True) or table(*given))
    connection.execute(f"SELECT doc FROM t {rest}").fetchall()
    assert bool(numbered) == is_numbered


def _raise(error: Exception) -> None:
    raise error
