"""Queries with their results, as scripts: testdata/select_*.txt.  DSDB_REWRITE=1 writes the results anew; read them before you commit.

A script has blocks: lines of SQL (or of prose, after `#`), `---`, the expected lines, and an empty line.
`explain SQL` prints the stages.  `param TYPE TEXT` before the SQL sets a parameter.
"""

import os
import pathlib
import re
from collections.abc import Sequence
from typing import ClassVar

import pytest
import trio

from dsdb.flow import task
from dsdb.sql.errors import SqlError
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.exchanges.sizes import Sizes
from dsdb.sql.plan.strategy import Distribute
from dsdb.sql.ports.stage_graph import ExchangeKind, StageGraph
from dsdb.sql.types import sql_type
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.datum import Datum
from tests.sql.select_session import SelectSession, shown

WITHOUT_GRAPHS = ("select_explain", "select_float_overflow")
"""These only print plans, or read no table."""
WAYS = {"broadcasts": 0.0, "repartitions": 1e30, "replicas": 1e9}
"""How the tasks of a graph get the other side of a join, each with the cost of a broadcast that makes the planner choose it."""
EXCHANGING_MIN = {
    ("select_joined_groups", "broadcasts"): 12,
    ("select_joined_groups", "repartitions"): 8,
    ("select_windows", "repartitions"): 11,
}

SCRIPTS = sorted((pathlib.Path(__file__).parent / "testdata").glob("select_*.txt"))


class Session(SelectSession):
    """Plans each query once for all tests, as a node does for all its sessions."""

    plans: ClassVar[dict[object, SelectPlan]] = {}

    def plan(self, sql: str, parameters: Sequence[tuple[sql_type.SqlType, Datum]] = ()) -> SelectPlan:
        key = sql, tuple(parameters)
        if key not in self.plans:
            self.plans[key] = super().plan(sql, parameters)
        return self.plans[key]


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(path: pathlib.Path) -> None:
    text = path.read_text()
    found = trio.run(_replay, text)
    if os.environ.get("DSDB_REWRITE"):
        path.write_text(found)
    assert found == text


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_at_a_node_with_all_rows(path: pathlib.Path) -> None:
    text = path.read_text()
    assert trio.run(_replay, text, True) == text


@pytest.mark.long
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("path", [path for path in SCRIPTS if path.stem not in WITHOUT_GRAPHS], ids=lambda path: path.stem)
def test_script_as_graphs_of_stages(path: pathlib.Path, way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """All queries run on three nodes.  Their plans, which `explain` prints, are not compared."""

    async def main(text: str) -> list[StageGraph]:
        async with Session(has_all=way == "replicas", distribute=Distribute.ALWAYS) as session:
            for block in text.strip("\n").split("\n\n"):
                command = block.partition("\n---")[0]
                if _sql(command)[0] and not _sql(command)[0].startswith("explain "):
                    in_order = list if _is_ordered(_sql(command)[0]) else sorted
                    found, expected = await _run(session, command), block.partition("\n---\n")[2].split("\n")
                    assert in_order(_without_last_digits(found)) == in_order(_without_last_digits(expected)), command
            return session.runner.graphs

    monkeypatch.setattr(Sizes, "broadcast_cost", lambda *_: WAYS[way])
    if way == "repartitions":
        monkeypatch.setattr(task, "RETURNED_BYTES_MAX", 0)
    graphs = trio.run(main, path.read_text())
    kinds = (ExchangeKind.HASH, ExchangeKind.ORDER) if way == "repartitions" else (ExchangeKind.ALL,)
    exchanging = [graph for graph in graphs if any(each.kind in kinds for stage in graph.stages for each in stage.exchanges)]
    assert graphs
    assert len(exchanging) >= EXCHANGING_MIN.get((path.stem, way), 0)


def _without_last_digits(lines: list[str]) -> list[str]:
    """Round the floats of a result.  Their last digit depends on the order in which the nodes' partial aggregates arrive."""
    if not lines or ":double precision" not in lines[0]:
        return lines
    return [re.sub(r"\d+\.\d+", lambda number: f"{float(number[0]):.13g}" if len(number[0]) > 15 else number[0], line) for line in lines]


def _is_ordered(sql: str) -> bool:
    """Tell whether a query has an ORDER BY outside all parentheses."""
    outer = re.sub(r"\([^()]*\)", "", sql)
    return "order by" in sql.lower() if outer == sql else _is_ordered(outer)


async def _replay(text: str, has_all: bool = False) -> str:
    """Run a script.  has_all: at a node that has all rows, which changes its plans."""
    out = []
    async with Session(has_all=has_all) as session:
        for block in text.strip("\n").split("\n\n"):
            command = block.partition("\n---")[0]
            if has_all and _sql(command)[0].startswith("explain "):
                out.append(block)
                continue
            out.append("\n".join([command, "---", *await _run(session, command)]) if _sql(command)[0] else command)
    return "\n\n".join(out) + "\n"


def _sql(command: str) -> tuple[str, list[tuple[sql_type.SqlType, object]]]:
    parameters: list[tuple[sql_type.SqlType, object]] = []
    lines = []
    for line in command.split("\n"):
        if line.startswith("param "):
            _, name, value = line.split(" ", 2)
            type_: sql_type.SqlType = getattr(sql_type, name)
            parameters.append((type_, None if value == "NULL" else parse_text(value, type_)))
        elif not line.startswith("#"):
            lines.append(line)
    return "\n".join(lines), parameters


async def _run(session: SelectSession, command: str) -> list[str]:
    sql, parameters = _sql(command)
    try:
        if sql.startswith("explain "):
            return await session.explain(sql.removeprefix("explain "), *parameters)  # type: ignore[arg-type]
        plan, rows = await session.result(sql, *parameters)  # type: ignore[arg-type]
    except SqlError as error:
        hint = "" if error.hint is None else f" ({error.hint})"
        place = "" if error.position is None else f" at {error.position}"
        return [f"ERROR {error.sqlstate}{place}: {error.message}{hint}"]
    lines = shown(plan, rows)
    # Without ORDER BY, rows may come in any order.
    return lines if "order by" in sql.lower() else [lines[0], *sorted(lines[1:])]
