"""Tables and views to which version 0.5 gave inferred precisions keep them, until a user widens them as the upgrade notes say."""

import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest

import dsdb
from tests.released.sources import source_of

RELEASED = """
CREATE TABLE t (id int PRIMARY KEY, n int8); INSERT INTO t VALUES (1, 5);
CREATE TABLE made AS SELECT 0::numeric AS x;
CREATE VIEW gross AS SELECT id * 1.2 AS x FROM t; CREATE VIEW above AS SELECT x FROM gross;
CREATE VIEW totals AS SELECT sum(n) AS x FROM t GROUP BY id;
CREATE MATERIALIZED VIEW kept AS SELECT id * 1.5 AS x FROM t
"""
PROGRAM = "import sys, dsdb\nc = dsdb.connect(sys.argv[1], autocommit=True)\nfor text in sys.argv[2].split(';'): c.execute(text)\nc.close()"
COLUMNS_WITH_MODIFIERS = """
SELECT attrelid::regclass::text, relkind, attname, format_type(atttypid, atttypmod)
FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE atttypmod >= 0 AND relkind IN ('r', 'v', 'm')
  AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema', 'system')
ORDER BY 1, attnum
"""


@pytest.mark.long
def test_released_columns_are_found_and_widened(tmp_path: Path) -> None:
    try:
        source = source_of("bc673a44")
    except subprocess.CalledProcessError:
        pytest.skip("this clone lacks the release")
    subprocess.run([sys.executable, "-c", PROGRAM, tmp_path / "store", RELEASED], cwd=source, check=True)
    with dsdb.connect(str(tmp_path / "store"), autocommit=True) as connection:
        run = connection.execute
        assert run(COLUMNS_WITH_MODIFIERS).fetchall() == [
            ("above", "v", "x", "numeric(12,1)"),
            ("gross", "v", "x", "numeric(12,1)"),
            ("kept", "m", "x", "numeric(12,1)"),
            ("made", "r", "x", "numeric(1,0)"),
            ("totals", "v", "x", "numeric(38,0)"),
        ]
        assert run("SELECT pg_typeof(gross)::text, gross::text FROM gross").fetchall() == [("gross", "(1.2)")]
        run("REFRESH MATERIALIZED VIEW kept")
        run("ALTER TABLE made ALTER x TYPE numeric")
        run("CREATE OR REPLACE VIEW gross AS SELECT id * 1.19 AS x FROM t")
        [(query,)] = run("SELECT pg_get_viewdef('totals')").fetchall()
        run(f"CREATE OR REPLACE VIEW totals AS {query}")
        run("DROP MATERIALIZED VIEW kept; CREATE MATERIALIZED VIEW kept AS SELECT id * 1.5 AS x FROM t")
        assert run(COLUMNS_WITH_MODIFIERS).fetchall() == []
        assert run("UPDATE made SET x = 0.75 RETURNING x, (SELECT above::text FROM above)").fetchall() == [(Decimal("0.75"), "(1.19)")]


def test_a_released_dump_replaces_its_placeholder_and_results_keep_their_arrow_types() -> None:
    with dsdb.connect(autocommit=True) as connection:
        run = connection.execute
        run("CREATE TABLE t (id int PRIMARY KEY, n int8); INSERT INTO t VALUES (1, 5)")
        run("CREATE VIEW totals AS SELECT NULL::numeric(38,0) AS x; CREATE VIEW above AS SELECT x FROM totals")
        run("CREATE OR REPLACE VIEW totals AS SELECT sum(n) AS x FROM t GROUP BY id")
        assert run(COLUMNS_WITH_MODIFIERS).fetchall() == []
        found = run("SELECT x, id * 1.2 AS y FROM above, t").fetch_arrow_table()
        assert list(map(str, found.schema.types)) == ["decimal128(38, 0)", "decimal128(12, 1)"]


@pytest.mark.long
def test_columns_that_0_6_made_from_expressions_leave_as_decimals(tmp_path: Path) -> None:
    try:
        source = source_of("75e770a5")
    except subprocess.CalledProcessError:
        pytest.skip("this clone lacks the release")
    subprocess.run([sys.executable, "-c", PROGRAM, tmp_path / "store", RELEASED], cwd=source, check=True)
    with dsdb.connect(str(tmp_path / "store"), autocommit=True) as connection:

        def kind(name: str) -> str:
            return str(connection.execute(f"SELECT x FROM {name}").fetch_arrow_table().schema.types[0])

        assert [kind("kept"), kind("above"), kind("made")] == ["decimal128(12, 1)", "decimal128(12, 1)", "string"]
        connection.execute("ALTER TABLE made ALTER x SET (arrow_decimal = on); CREATE TABLE later AS TABLE kept")
        assert [kind("made"), kind("later")] == ["decimal128(38, 0)", "decimal128(12, 1)"]
        assert connection.notices == [], "the cluster's version stays"
