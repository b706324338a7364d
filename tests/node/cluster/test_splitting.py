"""SPLIT AT may wait for a range, and holds up nothing else meanwhile."""

import pytest
import trio

from dsdb.node.cluster.splitting import RangeSplits
from tests.node.hosts import Hosts, simulate
from tests.publishing.consumer import connect
from tests.publishing.scene import three_nodes


def test_a_waiting_split_holds_up_no_schema_change(monkeypatch: pytest.MonkeyPatch) -> None:
    split_at, is_waiting, may_split = RangeSplits._split_at, trio.Event(), trio.Event()

    async def late(*arguments):
        is_waiting.set()
        await may_split.wait()
        return await split_at(*arguments)

    async def body(hosts: Hosts) -> None:
        first, second, _ = await three_nodes(hosts)
        operator, developer = [await connect(hosts.network, host.address) for host in (first, second)]
        await operator.rows("CREATE TABLE t (id INT PRIMARY KEY)")
        monkeypatch.setattr(RangeSplits, "_split_at", late)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(operator.rows, "ALTER TABLE t SPLIT AT VALUES (5)")
            await is_waiting.wait()
            with trio.fail_after(2):
                for name in ("one", "two"):
                    await developer.rows(f"CREATE TABLE {name} (id INT PRIMARY KEY)")
            may_split.set()
        assert len(await operator.rows("SHOW RANGES FROM TABLE t")) == 2

    simulate(body)
