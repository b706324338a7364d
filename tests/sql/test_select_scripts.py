"""Queries with their results, as scripts: testdata/select_*.txt.  DSDB_REWRITE=1 writes the results anew; read them before you commit.

A script has blocks: lines of SQL (or of prose, after `#`), `---`, the expected lines, and an empty line.
`explain SQL` prints the stages.  `param TYPE TEXT` before the SQL sets a parameter.
"""

import contextlib
import os
import pathlib
from collections.abc import Sequence
from typing import ClassVar

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pytest
import trio

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import SqlError
from dsdb.sql.plan.duckdb_plans.partial import Partitioning
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.runs import distributed_joins, strategy
from dsdb.sql.ports.stages import PartitionOrder
from dsdb.sql.statistics.table import serialize_table
from dsdb.sql.types import sql_type
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from tests.sql.select_session import ROWS, SelectSession, shown

DRIVEN_MIN = {"select_joined_groups": 12}
MET_MIN = {"select_joined_groups": 8}
PARTED_MIN = {"select_windows": 11}

SCRIPTS = sorted((pathlib.Path(__file__).parent / "testdata").glob("select_*.txt"))


class AsScriptedError(Exception):
    """The query cannot run in this way, so it would only repeat `test_script`."""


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


@pytest.mark.parametrize("place", [0, -1])
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_with_broadcast_joins(path: pathlib.Path, place: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """place: index of the leaf that the others are sent to, among those possible."""
    driven = []

    def drive(plan: SelectPlan, parameters: object, runner: object, statistics_of: object) -> SelectPlan:
        plain = plan.plain or plan
        found = [plain.broadcasts.by(leaf.input_name) for leaf in plain.leaves] if plain.broadcasts is not None else []
        plans = [one for one in found if one is not None]
        if not plans:
            raise AsScriptedError
        driven.append(plans[place])
        return plans[place]

    monkeypatch.setattr(strategy, "plan_distributed", drive)
    text = path.read_text()
    assert trio.run(_replay_other_ways, text) == text
    assert len(driven) >= DRIVEN_MIN.get(path.stem, 0)


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_with_repartitioned_joins(path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    met = []

    def meet(plan: SelectPlan, parameters: object, runner: object, statistics_of: object) -> SelectPlan:
        plain = plan.plain or plan
        for name in [leaf.input_name for leaf in plain.leaves] if plain.broadcasts is not None else []:
            driven = plain.broadcasts.by(name) if plain.broadcasts is not None else None
            edges = [edge for leaf in driven.leaves if leaf.partial is not None for edge in leaf.partial.edges] if driven else []
            if driven is not None and edges:
                met.append(edges[-1])
                return distributed_joins.with_hash_join(driven, name, edges[-1])
        raise AsScriptedError

    monkeypatch.setattr(strategy, "plan_distributed", meet)
    text = path.read_text()
    assert trio.run(_replay_other_ways, text) == text
    assert len(met) >= MET_MIN.get(path.stem, 0)


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script_with_partitioned_query_blocks(path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    partitionings = []

    def cut(plan: SelectPlan, *_: object) -> SelectPlan:
        plain = plan.plain or plan
        found = None if plain.repartitioned is None else plain.repartitioned()
        if found is None:
            raise AsScriptedError
        leaves = []
        for leaf in found.leaves:
            if leaf.partial is not None and leaf.partial.partitioning is not None:
                partitionings.append(leaf.partial.partitioning)
                leaf = msgspec.structs.replace(leaf, partial=msgspec.structs.replace(leaf.partial, partitioning=_with_values(leaf)))
            leaves.append(leaf)
        return msgspec.structs.replace(found, leaves=tuple(leaves))

    monkeypatch.setattr(strategy, "plan_distributed", cut)
    text = path.read_text()
    assert trio.run(_replay_other_ways, text) == text
    assert len(partitionings) >= PARTED_MIN.get(path.stem, 0)


def _with_values(leaf: LeafPlan) -> Partitioning:
    """Return the partitioning of a leaf.  For a sort it has the bounds between partitions."""
    assert leaf.partial is not None
    assert leaf.partial.partitioning is not None
    partitioning, found = leaf.partial.partitioning, leaf.table.columns[dict(leaf.columns)[leaf.partial.partitioning.columns[0]]]
    if not partitioning.is_sorted:
        return partitioning
    texts = [line.split("|")[found.column_id - 1] for line in ROWS[leaf.table.name]]
    values = datums_to_arrow(layout_column(0, found.type), [parse_text(text, found.type) for text in texts if text != "NULL"])
    ascending = values.take(pc.array_sort_indices(values))
    order = PartitionOrder(serialize_table(pa.table({"v": ascending})), partitioning.descending, partitioning.nulls_first)
    return msgspec.structs.replace(partitioning, order=order)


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


async def _replay_other_ways(text: str) -> str:
    """Run the queries of a script that can run in another way.  Plans printed by `explain` are unchanged."""
    out = []
    async with Session() as session:
        for block in text.strip("\n").split("\n\n"):
            command = block.partition("\n---")[0]
            if _sql(command)[0] and not _sql(command)[0].startswith("explain "):
                with contextlib.suppress(AsScriptedError):
                    block = "\n".join([command, "---", *await _run(session, command)])
            out.append(block)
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
