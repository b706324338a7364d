"""Rows without columns reach clients over PostgreSQL's protocol."""

from dsdb.env import Address
from tests.node.hosts import Host, Hosts, simulate
from tests.session.postgres_client import SYNC, Client, bind, describe, execute, parse, query


def test_rows_without_columns_are_sent() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        client = Client(await hosts.network.host("client").connect(host.address))
        await client.open()
        await client.ask(query("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)"))

        async def kinds(*messages: bytes) -> str:
            return "".join(answer[0] for answer in await client.ask(*messages))

        assert await kinds(query("SELECT FROM t")) == "TDDCZ"
        assert await kinds(query("SELECT FROM t WHERE id = 1")) == "TDCZ"
        assert await kinds(parse("SELECT FROM t"), bind(), describe("P"), execute(), SYNC) == "12TDDCZ"

    simulate(body)
