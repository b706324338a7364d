"""`dsdb init` founds one cluster, however often and wherever it is called, and none if one might exist."""

import contextlib
from collections.abc import AsyncIterator, Sequence
from functools import partial

import pytest
import trio

import dsdb
from dsdb.cli.deployment.init import initialize
from dsdb.env import Address, SystemClock, TcpNetwork
from dsdb.node.cluster.founding import InitReply, InitRequest, InitState, WaitingNode, call_init, peers_of_stranger
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from tests.deployment.loopback import PATIENCE_S, free_ports, wait_until

PEERS_OF = partial(peers_of_stranger, TcpNetwork(), SystemClock())


def addresses(count: int) -> list[Address]:
    return [Address("127.0.0.1", port) for port in free_ports(count)]


async def init_at(address: Address) -> InitReply:
    return await call_init(PEERS_OF, address, InitRequest())


@contextlib.asynccontextmanager
async def waiting(joins: dict[Address, Sequence[Address]]) -> AsyncIterator[None]:
    """Run only the waiting part of nodes, each with its --join."""

    async def run(address: Address, *, task_status: trio.TaskStatus[None]) -> None:
        async with contextlib.aclosing(await TcpNetwork().listen(address)) as listener:
            task_status.started()
            await WaitingNode(address, tuple(joins[address]), TcpNetwork(), SystemClock(), None).wait(listener)

    async with trio.open_nursery() as nursery:
        for address in joins:
            await nursery.start(run, address)
        yield
        nursery.cancel_scope.cancel()


def test_of_concurrent_calls_at_all_nodes_one_founds() -> None:
    async def main() -> None:
        nodes, states = addresses(4), []

        async def call(address: Address) -> None:
            states.append((await init_at(address)).state)

        async with waiting(dict.fromkeys(nodes, nodes[:3])), trio.open_nursery() as nursery:
            for address in nodes * 2:
                nursery.start_soon(call, address)
        assert (states.count(InitState.FOUNDED), states.count(InitState.NOT_YET)) == (1, 7)

    trio.run(main)


def test_a_silent_node_may_have_a_cluster_so_none_is_founded() -> None:
    async def main() -> None:
        first, second, silent = nodes = addresses(3)
        async with waiting({first: nodes, second: nodes}):
            for address in (first, second):
                reply = await init_at(address)
                assert reply.state is InitState.NOT_YET
                assert reply.reason.startswith(f"{silent}: ")
            with pytest.raises(dsdb.OperationalError, match="waits for `dsdb init`"):
                await trio.to_thread.run_sync(dsdb.connect, f"dsdb://{first}")

    trio.run(main)


def test_nodes_that_might_follow_different_founders_are_refused() -> None:
    async def main() -> None:
        one, other, third = addresses(3)
        async with waiting({one: [one, other], other: [other, one], third: [Address("localhost", third.port)]}):
            for address, said in ((one, "the same order"), (other, "the same order"), (third, f"that node's --advertise is {third}")):
                reply = await init_at(address)
                assert reply.state is InitState.REFUSED
                assert said in reply.reason

    trio.run(main)


def is_replicated(node: Node) -> bool:
    assert node.parts is not None
    return all(len(desc.voters) == 3 for desc in node.parts.store.descriptors())


@pytest.mark.long
def test_a_first_node_that_lost_its_disk_joins_instead_of_founding(capsys: pytest.CaptureFixture[str]) -> None:
    async def main() -> None:
        join = tuple(addresses(3))
        nodes = [Node(NodeConfig(listen=address, join=join, waits_for_init=True)) for address in (*join, join[0])]
        with trio.fail_after(PATIENCE_S):
            async with trio.open_nursery() as running:
                async with trio.open_nursery() as starting:
                    for node, address in zip(nodes, join):
                        starting.start_soon(running.start, node.run)
                        starting.start_soon(initialize, PEERS_OF, [address], PATIENCE_S)
                assert sorted(capsys.readouterr().out.splitlines()) == [
                    *["The cluster exists already; nothing was changed."] * 2,
                    "The cluster is founded.",
                ]
                await trio.to_thread.run_sync(wait_until, partial(is_replicated, nodes[0]))
                nodes[0].stop()
                await nodes[0].ended.wait()
                async with trio.open_nursery() as starting:
                    starting.start_soon(running.start, nodes[3].run)
                    assert await initialize(PEERS_OF, join[:1], PATIENCE_S) == 0
                assert [node.has_founded for node in nodes] == [True, False, False, False]
                assert len({node.parts.identity.cluster_id for node in nodes if node.parts}) == 1
                running.cancel_scope.cancel()

    trio.run(main)
