"""Connects to simulated nodes over PostgreSQL's protocol, and reads the values of queries."""

from tests.node.hosts import Host, Hosts
from tests.session.postgres_client import Client, query


async def values(client: Client, *texts: str) -> list[str]:
    return [answer.removeprefix("D ") for answer in await client.ask(*map(query, texts)) if answer[0] in "DE"]


async def connect(hosts: Hosts, host: Host, user: str = "root") -> tuple[Client, int]:
    client = Client(await hosts.network.host("client").connect(host.address))
    return client, (await client.open(user=user))[0]
