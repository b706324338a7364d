"""The planner knows how many rows a session has put into a table that no survey can see."""

import json
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.plans import query_plan
from dsdb.sql.plan.estimates.selectivity import ROWS_DEFAULT
from tests.differential.cliffs.rows_read import rows_read

FILL = "INSERT INTO t SELECT g, g / 4 FROM generate_series(1, 30000) g"


@pytest.fixture(scope="module")
def db() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("SET executor = rows")
        yield opened


def plan(db: Connection, query: str) -> Any:
    [(document,)] = db.execute(f"EXPLAIN (ANALYZE, FORMAT JSON) {query}").fetchall()
    return (json.loads(document) if isinstance(document, str) else document)[0]["Plan"]


@pytest.mark.parametrize("kind", ["", "TEMPORARY"])
def test_few_rows_are_looked_up_in_a_table_that_the_session_has_filled(db: Connection, kind: str) -> None:
    db.execute(f"BEGIN; CREATE {kind} TABLE t (id int PRIMARY KEY, k int); CREATE INDEX ON t (k)")
    try:
        db.execute("CREATE TEMPORARY TABLE s AS SELECT generate_series(1, 10) AS k")
        assert plan(db, "TABLE t")["Plan Rows"] == ROWS_DEFAULT
        db.execute(FILL)
        assert plan(db, "SELECT id FROM t WHERE k = 7")["Plan Rows"] == 5
        assert rows_read(plan(db, "SELECT sum(id) FROM s JOIN t USING (k)"))["t"] == 40
        with mock.patch.object(query_plan, "plan_tree", wraps=query_plan.plan_tree) as planned:
            for _ in range(3):
                assert db.execute("SELECT sum(k) FROM t WHERE id < 9").fetchall() == [(6,)]
        assert planned.call_count == 1
        assert plan(db, "TABLE t")["Plan Rows"] == 32_768
        db.execute("TRUNCATE t")
        assert plan(db, "TABLE t")["Plan Rows"] == ROWS_DEFAULT
    finally:
        db.execute("ROLLBACK")


def test_the_size_of_a_temporary_table_outlasts_its_transactions(db: Connection) -> None:
    db.execute("CREATE TEMPORARY TABLE t (id int PRIMARY KEY, k int)")
    db.execute(FILL)
    db.execute("DELETE FROM t WHERE id > 8000")
    assert plan(db, "TABLE t")["Plan Rows"] == 8_192
    db.execute("DROP TABLE t")
