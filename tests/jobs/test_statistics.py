"""Table statistics reach all gateways, are renewed after many changes, and disappear with their table."""

import logging
import random
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

import pytest
import trio
import trio.testing

from dsdb.jobs import StatisticsRenewal
from dsdb.jobs import table_statistics as keeping
from dsdb.kv.errors import KvError, NotLeaseholder
from dsdb.kv.ids import RangeId
from dsdb.node.node import Node
from dsdb.storage.keys import prefix_span, system_key
from tests.jobs.analyzed_table import another_gateway, execute, on_a_node, table

if TYPE_CHECKING:
    from dsdb.flow.scanning import ScanSource


async def renew_requested(node: Node, gateway: keeping.Statistics) -> None:
    """Let the node renew the statistics that gateways requested, once."""
    parts = node.parts
    assert parts is not None
    renewal = StatisticsRenewal(
        statistics=gateway,
        tables=lambda: parts.leases.newest,
        renew_tables=parts.leases.renew,
        is_leader=lambda: True,
    )
    await renewal._step()


async def refresh_and_request(gateway: keeping.Statistics) -> None:
    """Let a gateway load new statistics, and request renewals where many rows have changed."""
    await gateway.refresh()
    await gateway._request_renewals()


def test_other_gateways_load_the_statistics_of_analyze() -> None:
    async def scenario(node: Node) -> None:
        await execute(node, "ALTER TABLE t SPLIT AT VALUES (1000), (2000)")
        await execute(node, "ANALYZE t")
        other = another_gateway(node)
        assert other.of(table(node, "t")) is None
        await refresh_and_request(other)
        known = other.of(table(node, "t"))
        assert known is not None
        assert known.sample_rows is not None
        assert (known.rows, known.sample_rows.num_rows) == (3000, 3000)
        [id_, city] = await execute(node, "SHOW STATISTICS FOR TABLE t")
        assert id_[:7] == ("id", 3000, 3000, 0.0, 4.0, "1", "3000")
        assert city[:7] == ("city", 3000, 7, 0.0, 6.0, "city 0", "city 6")
        assert await execute(node, "SELECT count(*) FROM system.table_statistics WHERE table_name = 't'") == [(2,)]

    on_a_node(scenario)


@pytest.mark.long
def test_analyze_retries_ranges_that_move_and_counts_each_row_once() -> None:
    async def scenario(node: Node) -> None:
        await execute(node, "ALTER TABLE t SPLIT AT VALUES " + ", ".join(f"({number})" for number in range(100, 3000, 100)))
        parts = node.parts
        assert parts is not None
        surveys = parts.statistics.surveys
        source, chance = surveys._source, random.Random(1)

        async def scan_snapshot(range_id: RangeId, *args: Any, **options: Any) -> Any:
            if chance.random() < 0.5:
                raise KvError(NotLeaseholder(range_id))
            return await source.scan_snapshot(range_id, *args, **options)

        surveys._source = cast("ScanSource", SimpleNamespace(scan_snapshot=scan_snapshot, clear_intents=source.clear_intents))
        await execute(node, "ANALYZE t")
        [id_, _] = await execute(node, "SHOW STATISTICS FOR TABLE t")
        assert id_[:7] == ("id", 3000, 3000, 0.0, 4.0, "1", "3000")

    on_a_node(scenario)


def test_statistics_are_renewed_after_many_changes_but_not_after_few() -> None:
    async def scenario(node: Node) -> None:
        gateway = another_gateway(node)
        gateway.note_changes(table(node, "t").table_id, 3000)
        await refresh_and_request(gateway)
        assert await gateway.requested() == [table(node, "t").table_id]
        await renew_requested(node, gateway)
        known = gateway.of(table(node, "t"))
        assert known is not None
        assert known.rows == 3000
        assert await gateway.requested() == []
        gateway.note_changes(table(node, "t").table_id, 0)
        await refresh_and_request(gateway)
        assert await gateway.requested() == []
        # Nine rows are many for a table that was empty.
        await execute(node, "CREATE TABLE small (id INT PRIMARY KEY)")
        small = table(node, "small")
        assert await gateway.analyze(small, {1})
        gateway.note_changes(small.table_id, 9)
        await refresh_and_request(gateway)
        assert await gateway.requested() == [small.table_id]
        await renew_requested(node, gateway)
        gateway.percent = 0
        gateway.note_changes(table(node, "t").table_id, 1_000_000)
        await refresh_and_request(gateway)
        assert await gateway.requested() == [], "automatic statistics are switched off"

    on_a_node(scenario)


def test_statistics_are_removed_with_their_table() -> None:
    async def scenario(node: Node) -> None:
        assert node.parts is not None
        await execute(node, "ANALYZE")
        dropped = table(node, "t")
        gateway = node.parts.statistics.source
        assert gateway.of(dropped) is not None
        await execute(node, "TRUNCATE t")
        assert gateway.of(table(node, "t")) is None, "TRUNCATE removes the statistics"
        assert await execute(node, "SHOW STATISTICS FOR TABLE t") == []
        await execute(node, "DROP TABLE t")
        assert await execute(node, "SELECT * FROM system.table_statistics") == []
        assert not await gateway.analyze(dropped, {1})
        await renew_requested(node, gateway)
        for tag in ("statistics", "statistics_sample", "statistics_wish"):
            assert await node.parts.transactions.begin().scan(prefix_span(system_key(tag))) == []

    on_a_node(scenario)


def test_analyze_cancels_a_renewal_in_the_background() -> None:
    async def scenario(node: Node) -> None:
        gateway = another_gateway(node)
        await gateway.refresh()
        survey = gateway._survey

        async def slow(*args: Any, **options: Any) -> Any:
            await trio.sleep_forever()

        gateway._survey = slow
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(gateway.renew, table(node, "t"), 1.0)
                await trio.testing.wait_all_tasks_blocked()
                await execute(node, "ANALYZE t")
                await gateway.refresh()
        gateway._survey = survey
        known = gateway.of(table(node, "t"))
        assert known is not None
        assert known.rows == 3000
        # The next renewal runs to its end.
        await gateway.renew(table(node, "t"), 1.0)

    on_a_node(scenario)


def test_the_log_tells_of_a_tables_first_statistics_only(caplog: pytest.LogCaptureFixture) -> None:
    """A small table in use gets new ones every few seconds, and would fill the log."""
    caplog.set_level(logging.INFO, logger="dsdb.jobs")

    async def scenario(node: Node) -> None:
        for _ in range(3):
            await execute(node, "ANALYZE t")

    on_a_node(scenario)
    assert [record.getMessage() for record in caplog.records if "statistics of" in record.getMessage()] == [
        'statistics of table "t": 3000 rows, of which 3000 were counted'
    ]
