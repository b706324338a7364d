"""Transactions that wait for their client on an otherwise idle node."""

import trio

from dsdb.env import Address
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.nodes.clients.sql_clients import Session


def test_a_transaction_that_was_idle_for_long_commits() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        assert host.node is not None
        session = Session(host.node)
        await session.run("CREATE TABLE t (id INT PRIMARY KEY, n INT)")
        await session.run("INSERT INTO t VALUES (1, 0)")
        for write in ("INSERT INTO t VALUES (2, 0)", "UPDATE t SET n = n + 1"):
            await session.run("BEGIN")
            assert await session.run("SELECT id FROM t WHERE id = 1") == [(1,)]
            await trio.sleep(20)
            await session.run(write)
            await session.run("COMMIT")
        assert sorted(await session.run("SELECT id, n FROM t")) == [(1, 1), (2, 1)]

    simulate(body)
