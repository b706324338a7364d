"""A call reaches the intended node or fails, even if another node has taken over its address."""

import pytest

from dsdb.coordinator.view import StoreState
from dsdb.env import Address
from dsdb.kv.ids import NodeId
from dsdb.node.node_config import StartError
from dsdb.storage.engine.memory import MemoryEngine
from tests.node.hosts import Host, Hosts, copied, has_replicas, simulate, states, until


async def _three(hosts: Hosts) -> tuple[Host, Host, Host]:
    one, two, three = (Host(f"h{number}", Address(f"10.0.0.{number}", 7432)) for number in (1, 2, 3))
    await hosts.start(one)
    await hosts.start(two, one)
    await hosts.start(three, one)
    await until(lambda: has_replicas(one, {1, 2, 3}))
    return one, two, three


def test_a_node_that_lost_its_disk_is_replaced_although_a_new_node_has_its_address() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await _three(hosts)
        hosts.kill(three)
        foreign = await hosts.start(Host("foreign", three.address))

        async def is_dead() -> bool:
            return (await states(two))[3] is StoreState.DEAD

        await until(is_dead)
        hosts.kill(foreign)
        three.engine = MemoryEngine()
        await hosts.start(three, one)
        assert three.parts.identity.node_id == 4
        await until(lambda: has_replicas(one, {1, 2, 4}))
        assert await states(two) == {1: StoreState.LIVE, 2: StoreState.LIVE, 3: StoreState.DEAD, 4: StoreState.LIVE}
        assert not one.parts.peers.is_connected(NodeId(3))

    simulate(body)


def test_nodes_whose_addresses_changed_find_each_other() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await _three(hosts)

        async def all_live() -> bool:
            return set((await states(one)).values()) == {StoreState.LIVE}

        for host in (one, two, three):
            hosts.kill(host)
        for number, host in enumerate((one, two, three)):
            host.address = Address(f"10.0.1.{number}", 7432)
        # Each node joins through one other, and the first ones name a node that has not started yet.
        await hosts.start(one, two)
        await hosts.start(two, three)
        await hosts.start(three, one)
        await until(all_live)
        hosts.kill(two)
        hosts.kill(three)
        two.address, three.address = three.address, two.address
        await hosts.start(two)
        await hosts.start(three)
        await until(all_live)
        hosts.kill(one)  # the other two have a quorum only if they can reach each other

        async def serves() -> bool:
            await two.parts.transactions.begin().read_timestamp()
            return True

        await until(serves)
        assert two.parts.directory.address_of(three.parts.identity.node_id) == three.address

    simulate(body)


def test_of_two_copies_of_a_directory_only_one_runs() -> None:
    async def body(hosts: Hosts) -> None:
        _, _, three = await _three(hosts)
        copy = Host("copy", Address("10.0.0.9", 7432), engine=copied(three.engine))
        for _ in range(2):
            with pytest.raises(StartError, match=r"runs as node 3 at 10\.0\.0\.3:7432: .* copies of one directory"):
                await hosts.start(copy)
        for other in ("h1", "h2", "h3"):
            hosts.network.block("copy", other)
        await hosts.start(copy)
        hosts.network.heal()

        async def has_ended() -> bool:
            return three.error is not None

        await until(has_ended)  # the older process ends
        assert "copies of one directory" in str(three.error)

    simulate(body)
