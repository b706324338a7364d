"""Starts the small clusters of simulated nodes that several tests begin with, and reaches their nodes."""

from collections.abc import Awaitable, Callable

from dsdb.env import Address
from dsdb.kv.ids import NodeId
from dsdb.node.cluster.lost_quorums import RecoveryClient
from dsdb.rpc import Peers
from dsdb.rpc.server import Hello
from dsdb.sql.session.state.session_state import SessionState
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.sim.network import SimClock
from tests.sim.slow_cluster import Session


async def start_led_by_first(hosts: Hosts) -> list[Host]:
    """Start three nodes with a table `t`; the first leads all ranges."""
    found = [Host(f"h{number}", Address(f"10.0.0.{number}", 7432)) for number in (1, 2, 3)]
    for host in found:
        await hosts.start(host, *found[:1] if host is not found[0] else ())
    await until(lambda: has_replicas(found[0], {1, 2, 3}))
    await run_at(found[0], "CREATE TABLE t (n INT PRIMARY KEY)")
    store = found[0].parts.store
    assert all(store.holds_lease(desc.range_id) for desc in store.descriptors())
    return found


async def run_at(host: Host, text: str) -> None:
    async for _ in host.parts.executor.execute(SessionState(), text):
        pass


async def start(hosts: Hosts) -> list[Host]:
    nodes: list[Host] = []
    for n in (1, 2, 3):
        nodes.append(await hosts.start(Host(f"h{n}", Address(f"10.0.0.{n}", 7432), locality=(("zone", str(n)),)), *nodes[:1]))
    await until(lambda: has_replicas(nodes[0], {1, 2, 3}))
    await Session(nodes[0].parts).execute("CREATE TABLE t (k INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)")
    return nodes


async def cluster(hosts: Hosts, count: int) -> list[Host]:
    found = [await hosts.start(Host("h1", Address("10.0.0.1", 7432)))]
    return found + [await hosts.start(Host(f"h{n}", Address(f"10.0.0.{n}", 7432)), found[0]) for n in range(2, count + 1)]


def on_one_node(body: Callable[[Host], Awaitable[None]]) -> None:
    async def start(hosts: Hosts) -> None:
        await body(*await cluster(hosts, 1))

    simulate(start)


def client_for_recovery(hosts: Hosts) -> RecoveryClient:
    def peers_of(address: Address) -> Peers:
        peers = Peers(hosts.network.host("operator"), SimClock(), address_of=lambda _: address)
        peers.hello = Hello("", NodeId(0))
        return peers

    return RecoveryClient(peers_of)
