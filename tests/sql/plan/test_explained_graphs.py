"""EXPLAIN names the nodes of each stage of a graph, and with ANALYZE adds up what they did."""

import json
import re
from pathlib import Path
from typing import Any

import trio

from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

SETUP = (
    "CREATE TABLE t (id int PRIMARY KEY, k int)",
    "INSERT INTO t SELECT n, CASE WHEN n > 6 THEN 0 ELSE n END FROM generate_series(1, 30) AS n",
    "SET executor = engine",
    "SET distribute = always",
)
QUERY = "SELECT id, rank() OVER (PARTITION BY k ORDER BY id) FROM t"


async def last_result(*statements: str) -> str:
    database, session = LocalDatabase(), SessionState()
    await database.found()
    results = [await database.run(session, statement) for statement in statements]
    database.close()
    return "\n".join(str(line) for (line,) in results[-1][-1][1])


def explained(options: str) -> dict[str, Any]:
    return {stage["stage"]: stage for stage in json.loads(trio.run(last_result, *SETUP, f"EXPLAIN ({options}) {QUERY}"))}


def test_a_run_shows_nodes_rows_bytes_and_skew() -> None:
    stages = explained("ANALYZE, FORMAT JSON")
    scanning, ranking, lines = stages["s1"], stages["s2"], [line.strip() for line in stages["gateway"]["lines"]]
    assert [(each["node"], each["rows_read"]) for each in scanning["actual"]] == [(1, 10), (2, 10), (3, 10)]
    assert (scanning["total"]["rows_given"], scanning["total"]["row_skew"]) == (30, 1.0)
    assert scanning["total"]["given_bytes"] >= 30 * 8

    # One node gets the 24 rows of the common key.
    rows = [each["rows_read"] for each in ranking["actual"]]
    assert (sum(rows), ranking["total"]["row_skew"]) == (30, max(rows) / 10)
    assert max(rows) >= 24
    assert ranking["total"]["moved_bytes"] == sum(each["moved_bytes"] for each in ranking["actual"]) > 0
    assert stages["gateway"]["total"]["moved_bytes"] > 0
    assert "s2: stage on nodes 1, 2, 3" in lines
    assert any(line.startswith("actual: read 30 rows, gave 30 (") and f"skew: {max(rows) / 10:.2f} by rows" in line for line in lines), (
        lines
    )
    assert {"stage", "kind", "table", "keys", "sql", "nodes", "columns", "actual"} <= stages["t1"].keys()


def test_a_plan_shows_the_nodes_that_would_work() -> None:
    stages = explained("FORMAT JSON")
    assert [each["node"] for each in stages["s2"]["nodes"]] == [1, 2, 3]
    assert stages["s1"]["nodes"] == [{"node": 1, "ranges": 1}]
    assert not any("total" in stage or "actual" in stage for stage in stages.values())


def test_the_example_of_the_manual_has_these_lines_with_other_numbers() -> None:
    page = (Path(__file__).parents[3] / "docs/sql/plans.md").read_text().partition("## Plans in DuckDB")[2]
    sql, shown = re.findall(r"```\w+\n(.*?)\n```", page, re.DOTALL)[:2]
    found = trio.run(last_result, "SET executor = engine", *sql.replace("0000", "0").splitlines())
    pieces = [re.escape(re.sub(r"\b[\d.]+\b", "0", piece)) for piece in shown.split("…")]
    assert re.match(".*".join(pieces), re.sub(r"\b[\d.]+\b", "0", found), re.DOTALL), found
