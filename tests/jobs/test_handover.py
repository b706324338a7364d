"""A job goes on at another node, well before its silence would tell, if its node stops, is drained or dies."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from dsdb.env import Address
from dsdb.jobs.runner import SILENT_S
from dsdb.jobs.subscriptions import jobs
from dsdb.postgres_client import publishers
from dsdb.sql.catalog.jobs.subscriptions import Subscription, put_row, subscriptions
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.session.postgres_client import Client, query


@asynccontextmanager
async def silent_source(conninfo: str, **parameters: str) -> AsyncIterator[None]:
    await trio.sleep_forever()
    yield


@pytest.mark.parametrize("event", ["stop", "drain", "death"])
def test_a_subscription_leaves_its_node(event: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publishers, "open_link", silent_source)
    if event != "death":
        monkeypatch.setattr(jobs, "GONE_S", SILENT_S)

    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
        two, _ = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
        await until(lambda: has_replicas(one, {1, 2, 3}))
        txn = two.parts.services.begin()
        put_row(txn, Subscription(1000, 1, "s", 1, "", "", ("p",), "s", 0))
        await txn.commit()

        async def runs_at(*nodes: int) -> bool:
            [row] = await subscriptions(two.parts.services.begin())
            return row.node_id in nodes

        await until(lambda: runs_at(1))
        assert one.node is not None
        if event == "stop":
            one.node.stop()
        elif event == "drain":
            client = Client(await hosts.network.host("client").connect(two.address))
            await client.open(user="root")
            await client.stream.send_all(query("ALTER NODE 1 SET STATE draining"))
        else:
            one.scope.cancel()
        await until(lambda: runs_at(2, 3), timeout_s=SILENT_S * 2 / 3)

    simulate(body)
