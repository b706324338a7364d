"""A table that has outgrown its statistics gets new ones at once, and planners wait for them only after a load."""

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

import pytest
import trio
import trio.testing

from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs import table_growth
from dsdb.jobs.table_growth import TableGrowth, TableSize
from dsdb.node.node import Node
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.keys import system_key
from tests.jobs.analyzed_table import another_gateway, execute, on_a_node, table

if TYPE_CHECKING:
    from dsdb.env import Clock
    from dsdb.sql.catalog.descriptors import TableDescriptor

MORE_ROWS = "INSERT INTO t SELECT i, 'new' FROM generate_series({}, {}) AS g(i)"


@pytest.fixture(autouse=True)
def only_when_wanted(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let no timer start a survey or end a wait."""
    monkeypatch.setattr(table_growth, "REST_S", 3_600.0)
    monkeypatch.setattr(table_growth, "WAIT_S", 3_600.0)


def growth_of(node: Node) -> TableGrowth:
    assert node.parts is not None
    return node.parts.statistics.growth


async def planned_rows(node: Node, name: str) -> int | None:
    """Return the rows of a table as a planner finds them."""
    assert node.parts is not None
    await growth_of(node).wait_surveyed([table(node, name).table_id])
    found = node.parts.statistics.source.of(table(node, name))
    return None if found is None else found.rows


async def run_script(node: Node, script: str) -> None:
    assert node.parts is not None
    async for _ in node.parts.executor.execute(SessionState(), script):
        pass


@pytest.mark.parametrize(
    ("script", "name", "rows"),
    [
        (MORE_ROWS.format(3001, 9000), "t", 9000),
        ("CREATE TABLE u AS SELECT * FROM t", "u", 3000),
        ("CREATE TABLE u (id INT PRIMARY KEY); ANALYZE u; BEGIN; INSERT INTO u SELECT id FROM t; COMMIT", "u", 3000),
        (f"BEGIN; {MORE_ROWS.format(3001, 9000)}; TRUNCATE t; {MORE_ROWS.format(1, 1200)}; COMMIT", "t", 1200),
        (
            "CREATE TABLE u (id INT PRIMARY KEY); ANALYZE u;"
            + "".join(f"INSERT INTO u SELECT id FROM t WHERE id % 30 = {n};" for n in range(12)),
            "u",
            1200,
        ),
        # These leave the statistics as they are.
        (MORE_ROWS.format(3001, 4200), "t", 3000),
        ("UPDATE t SET city = 'other'", "t", 3000),
        (f"BEGIN; DELETE FROM t; {MORE_ROWS.format(1, 3100)}; COMMIT", "t", 3000),
        (f"SET CLUSTER SETTING statistics_percent = 0; {MORE_ROWS.format(3001, 9000)}", "t", 3000),
    ],
)
def test_planners_wait_for_the_statistics_of_a_load(script: str, name: str, rows: int) -> None:
    async def scenario(node: Node) -> None:
        assert await planned_rows(node, "t") == 3000
        await run_script(node, script)
        assert await planned_rows(node, name) == rows
        assert not growth_of(node).awaited

    on_a_node(scenario)


def test_a_table_that_grows_in_small_steps_is_surveyed_in_the_background(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_growth, "REST_S", 0.0)
    monkeypatch.setattr(table_growth, "PAUSE_FACTOR", 0)

    async def scenario(node: Node) -> None:
        assert node.parts is not None
        assert await planned_rows(node, "t") == 3000
        source, surveyed, grown = node.parts.statistics.source, trio.Event(), table(node, "t")

        def on_new(table_id: int) -> None:
            growth_of(node).note_statistics(table_id)
            if source.known_rows(table_id, grown.rows_id) >= 4600:
                surveyed.set()

        source.on_new = on_new
        for first in range(3001, 5001, 100):
            await execute(node, MORE_ROWS.format(first, first + 99))
            assert not growth_of(node).awaited
        with trio.fail_after(60):
            await surveyed.wait()

    on_a_node(scenario)


def test_a_series_of_loads_is_surveyed_once_when_it_has_ended() -> None:
    async def main() -> None:
        surveyed: list[float] = []

        async def survey_quickly(*args: Any) -> None:
            surveyed.append(trio.current_time())

        async def nothing(*args: Any) -> object:
            return loaded

        loaded = cast("TableDescriptor", SimpleNamespace(table_id=1, rows_id=1))
        statistics = SimpleNamespace(percent=20, known_rows=lambda *_: 0, refresh=nothing, survey_quickly=survey_quickly)
        clock = cast("Clock", SimpleNamespace(now=trio.current_time))
        growth = TableGrowth(
            statistics=cast("Any", statistics),
            find_table=cast("Any", nothing),
            announce=lambda _: None,
            clock=clock,
            tasks=BackgroundTasks(),
        )
        async with trio.open_nursery() as nursery:
            await nursery.start(growth.run)
            for _ in range(30):
                growth.note_growth(loaded, 10_000)
                await trio.sleep(0.3 * table_growth.REST_S)
            assert not surveyed
            await trio.sleep(10 * table_growth.REST_S)
            assert len(surveyed) == 1
            nursery.cancel_scope.cancel()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_a_wrong_announcement_costs_one_survey() -> None:
    async def scenario(node: Node) -> None:
        await execute(node, "ANALYZE t")
        growth, loaded = growth_of(node), table(node, "t")
        growth.hear(TableSize(loaded.table_id, loaded.rows_id, 1_000_000))
        growth.hear(TableSize(999, 1, 1_000_000))
        assert sorted(growth.awaited) == [loaded.table_id, 999]
        await growth.wait_surveyed([loaded.table_id, 999])
        assert not growth.awaited

    on_a_node(scenario)


@pytest.mark.parametrize("hangs", [False, True])
def test_planners_go_on_without_a_survey_that_fails(monkeypatch: pytest.MonkeyPatch, hangs: bool) -> None:
    async def survey(*args: Any, **options: Any) -> Any:
        if hangs:
            await trio.sleep_forever()
        raise RangeUnavailableError("planted")

    async def scenario(node: Node) -> None:
        assert node.parts is not None
        monkeypatch.setattr(node.parts.statistics.source, "_survey", survey)
        if hangs:
            monkeypatch.setattr(table_growth, "WAIT_S", 0.01)
        assert await planned_rows(node, "t") is None
        assert not growth_of(node).awaited

    on_a_node(scenario)


def test_a_renewal_reads_no_rows_that_are_older_than_its_request() -> None:
    async def scenario(node: Node) -> None:
        assert node.parts is not None
        gateway, txn = another_gateway(node), node.parts.transactions.begin()
        before = await node.parts.transactions.begin().read_timestamp()
        gateway._past = lambda: before
        await execute(node, MORE_ROWS.format(3001, 3500))
        txn.put(system_key("statistics_wish", table(node, "t").table_id), b"")
        await txn.commit()
        await gateway.renew(table(node, "t"), 1.0)
        assert gateway.known_rows(table(node, "t").table_id, table(node, "t").rows_id) == 3500

    on_a_node(scenario)
