"""Three peers that serve `echo_service` on a simulated network."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import trio

from dsdb.env import Address
from dsdb.kv.ids import NodeId
from dsdb.node.connections import ConnectionDispatcher
from dsdb.rpc import Peers, RpcServer
from dsdb.rpc.server import Hello
from tests.rpc.echo_service import Server

A, B, C = NODES = [NodeId(number) for number in (1, 2, 3)]


@asynccontextmanager
async def three_nodes(network_of: Callable, clock, credentials_of: Callable = lambda _: None) -> AsyncIterator[dict]:
    """Yield the Peers, Server and RpcServer of each node."""
    addresses, nodes, listeners = {}, {}, []

    async def accept(dispatcher: ConnectionDispatcher, listener) -> None:
        with suppress(trio.ClosedResourceError):
            await dispatcher.accept(listener, nursery)

    async with trio.open_nursery() as nursery:
        for node_id in NODES:
            server, network = Server(), network_of(node_id)
            listeners.append(await network.listen(Address("127.0.0.1", 0)))
            addresses[node_id] = listeners[-1].address
            peers, rpc = Peers(network, clock, address_of=addresses.get, members=lambda: NODES), RpcServer(server.registry)
            peers.hello, rpc.cluster_id, rpc.node_id = Hello("c", node_id), "c", node_id
            peers.offer_relay(server.registry)
            nursery.start_soon(accept, ConnectionDispatcher(rpc, None, credentials_of(node_id)), listeners[-1])
            await nursery.start(peers.run)
            nodes[node_id] = peers, server, rpc
        yield nodes
        nursery.cancel_scope.cancel()
    for listener in listeners:
        await listener.aclose()


async def until(condition: Callable[[], object]) -> float:
    """Return the seconds until a condition holds."""
    began = trio.current_time()
    while not condition():  # noqa: ASYNC110 (no event to wait for)
        await trio.sleep(0.01)
    return trio.current_time() - began
