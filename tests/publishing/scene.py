"""Simulated nodes with a publication, a session that writes, and a consumer."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.env import Address
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.publishing.consumer import Connection, Consumer, RefusedError, connect


class Scene:
    """A node, a session, and a consumer of publication `p`."""

    def __init__(self, hosts: Hosts, host: Host, sql: Connection, patch: pytest.MonkeyPatch) -> None:
        self.hosts, self.host, self.sql, self.patch = hosts, host, sql, patch

    def replication(self, **settings: str) -> Awaitable[Connection]:
        return connect(self.hosts.network, self.host.address, replication="database", **settings)

    async def follow(self, schema: str, options: str = "publication_names 'p'", **unique: tuple[str, ...]) -> None:
        await self.sql.rows(schema)
        self.consumer, self.sender = Consumer(unique), await self.replication()
        await self.sender.rows("CREATE_REPLICATION_SLOT s LOGICAL pgoutput (SNAPSHOT 'nothing')")
        await self.consumer.start(self.sender, "s", options)

    async def sent(self, *transactions: str) -> list[list[str]]:
        """Run some transactions, and return what the consumer gets."""
        for text in transactions:
            await self.sql.rows(text)
        return await self.consumer.until(await self.sql.position())

    async def check_copy(self, table: str) -> None:
        assert self.consumer.copy_of(table) == sorted(await self.sql.rows(f"TABLE {table}"))


def on_a_node(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    def run(monkeypatch: pytest.MonkeyPatch) -> None:
        async def body(hosts: Hosts) -> None:
            host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
            with trio.fail_after(600):
                await test(Scene(hosts, host, await connect(hosts.network, host.address), monkeypatch))

        simulate(body)

    return run


async def three_nodes(hosts: Hosts) -> list[Host]:
    nodes = [Host(name, Address(f"10.0.0.{number}", 7432)) for number, name in enumerate("abc", 1)]
    for place, node in enumerate(nodes):
        await hosts.start(node, *nodes[:place])
    await until(lambda: has_replicas(nodes[0], {1, 2, 3}))
    return nodes


def refused(sqlstate: str) -> pytest.RaisesExc[RefusedError]:
    return pytest.raises(RefusedError, match=sqlstate)
