"""A node that fails or is cancelled closes its store at once, although commits cannot be cancelled."""

import pytest
import trio

from dsdb.cli.start import FAILED_STOP_S
from dsdb.env import Address
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import StorageError
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.session.postgres_client import Client, query

TABLES = (
    "CREATE TABLE t (n INT PRIMARY KEY)",
    "ALTER TABLE t SPLIT AT VALUES (100)",
    "INSERT INTO t VALUES (0), (100)",
    "CREATE TABLE other AS SELECT 1 AS m",
)
STATEMENTS = (
    "INSERT INTO t VALUES (1)",
    "INSERT INTO t VALUES (2), (200)",
    "UPDATE t SET n = 3 WHERE n = 0",
    "CREATE TABLE u (n INT PRIMARY KEY)",
    "SELECT count(*) FROM t",
)


def _break_disk(host: Host) -> None:
    def refuse(batch: WriteBatch) -> None:
        raise StorageError("input/output error")

    vars(host.engine)["write"] = refuse


async def _connect(hosts: Hosts, host: Host) -> Client:
    client = Client(await hosts.network.host("client").connect(host.address))
    await client.open(user="root")
    return client


async def _cluster(hosts: Hosts) -> list[Host]:
    """Start three nodes with the tables of STATEMENTS; the first leads all ranges."""
    nodes = [Host(f"h{number}", Address(f"10.0.0.{number}", 7432)) for number in (1, 2, 3)]
    for host in nodes:
        await hosts.start(host, *nodes[:1] if host is not nodes[0] else ())
    await until(lambda: has_replicas(nodes[0], {1, 2, 3}))
    client = await _connect(hosts, nodes[0])
    for text in TABLES:
        assert (await client.ask(query(text)))[0].startswith("C ")
    return nodes


async def _send(hosts: Hosts, host: Host, text: str) -> None:
    await (await _connect(hosts, host)).stream.send_all(query(text))


async def _ends_promptly(host: Host) -> None:
    """Check that the node ends well before its process would be ended without it."""
    assert host.node is not None
    with trio.fail_after(FAILED_STOP_S / 2):
        await host.node.ended.wait()


@pytest.mark.parametrize("gateway", [0, 1])
def test_a_disk_error_ends_commits_and_schema_changes(gateway: int) -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await _cluster(hosts)
        host, has_failed = nodes[gateway], trio.Event()
        assert host.node is not None
        host.node.on_store_failure = lambda _: has_failed.set()
        clients = [await _connect(hosts, host) for _ in STATEMENTS]
        await clients[0].ask(query("CREATE TEMPORARY TABLE mine (n INT)"))
        # The change waits for the catalogue lease of a node that has just died.
        await (await _connect(hosts, nodes[2])).ask(query("SELECT * FROM other"))
        hosts.kill(nodes[2])
        await _send(hosts, host, "CREATE INDEX ON other (m)")
        await trio.sleep(2)
        _break_disk(host)
        for client, text in zip(clients, STATEMENTS):
            await client.stream.send_all(query(text))
        await has_failed.wait()
        await _ends_promptly(host)

    simulate(body)


def test_a_cancellation_ends_commits_that_wait_for_a_quorum_or_a_timestamp() -> None:
    async def body(hosts: Hosts) -> None:
        one, host, three = await _cluster(hosts)
        early, late = await _connect(hosts, host), await _connect(hosts, host)
        for number, client in enumerate((early, late), 1):
            await client.ask(query(f"BEGIN; INSERT INTO t VALUES ({number}), ({100 + number})"))
        await host.parts.leases.renew()
        hosts.kill(one)
        hosts.kill(three)
        for client in (early, late):
            await client.stream.send_all(query("COMMIT"))
            await trio.sleep(2)
        host.scope.cancel()
        await _ends_promptly(host)

    simulate(body)


@pytest.mark.parametrize("timeout", ["500ms", "1500ms"])
def test_a_cancellation_ends_a_schema_change_that_is_being_undone(timeout: str) -> None:
    async def body(hosts: Hosts) -> None:
        one, host, three = await _cluster(hosts)
        client = await _connect(hosts, host)
        await client.ask(query(f"SET statement_timeout = '{timeout}'"))
        await three.parts.leases.renew()
        hosts.kill(three)
        await client.stream.send_all(query("CREATE INDEX ON other (m)"))
        await trio.sleep(1)
        hosts.kill(one)
        await trio.sleep(1)
        host.scope.cancel()
        await _ends_promptly(host)

    simulate(body)
