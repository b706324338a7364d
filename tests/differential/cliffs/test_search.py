"""The search for cliffs counts rows rightly, and simplifies one choice without changing the others."""

from datetime import UTC, datetime
from decimal import Decimal

from bench.everyday.skewed import Skewed
from tests.differential.cliffs.databases import bound
from tests.differential.cliffs.findings import generated
from tests.differential.cliffs.relations import Schema
from tests.differential.cliffs.rows_read import rows_read


def scan(kind: str, table: str, rows: int, loops: int = 1) -> dict[str, object]:
    return {"Node Type": kind, "Relation Name": table, "Actual Rows": rows, "Actual Loops": loops}


def test_rows_count_before_their_filters_and_in_every_loop() -> None:
    outer = scan("Seq Scan", "a", 5) | {"Rows Removed by Filter": 95}
    entries = [{"Node Type": "Bitmap Index Scan", "Actual Rows": rows, "Actual Loops": 1} for rows in (30, 40)]
    bitmap = scan("Bitmap Heap Scan", "d", 2) | {"Plans": [{"Node Type": "BitmapAnd", "Plans": entries}]}
    scans = [outer, scan("Index Scan", "b", 3, loops=5), scan("Index Scan", "c", 0, loops=5), scan("Seq Scan", "c", 0, loops=0), bitmap]
    assert rows_read(scan("ModifyTable", "a", 7) | {"Plans": scans}) == {"a": 100, "b": 15, "c": 5, "d": 70}


def test_duckdb_counts_with_the_try_that_was_given_up() -> None:
    leaf = {"kind": "leaf", "table": "a", "actual": [{"rows_read": 600}, {"rows_read": 400}]}
    stages = [{"kind": "query", "actual": ["actual: 1 row"]}, leaf]
    assert rows_read({"Node Type": "Custom Scan", "Actual Loops": 1, "Stages": stages, "Plans": [scan("Index Scan", "a", 50)]}) == {
        "a": 1050
    }


def test_parameters_get_the_types_of_their_literals() -> None:
    sql, values, _ = bound("SELECT ?{7} % 2, ?{1.50}, ?{'a%'}, ?{false}, ?{ARRAY['a', 'b']}, ?{timestamptz '2024-07-01 00:00:00+00'}")
    assert sql == "SELECT %s %% 2, %s, %s, %s, %s, %s"
    assert values == [7, Decimal("1.50"), "a%", False, ["a", "b"], datetime(2024, 7, 1, tzinfo=UTC)]


def test_removing_a_limit_leaves_the_rest_of_a_statement() -> None:
    schema = Schema(Skewed(30_000))
    limited = [(seed, found.text) for seed in range(100) if "/LIMIT" in (found := generated(schema, seed)).made]
    assert len(limited) > 10
    for seed, text in limited:
        assert generated(schema, seed, frozenset({"/LIMIT"})).text == text.rpartition(" LIMIT ")[0]
