"""A node that stops hands its leases to a node that stays."""

import trio

from dsdb.env import Address
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.session.postgres_client import Client, query


def test_leases_pass_over_a_node_that_is_stopping_too() -> None:
    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
        two, three = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
        await until(lambda: has_replicas(one, {1, 2, 3}))
        assert one.node is not None
        assert two.node is not None
        ranges = one.parts.store.descriptors()
        assert all(one.parts.store.holds_lease(desc.range_id) for desc in ranges)
        assert all([voter.node_id for voter in desc.voters] == [1, 2, 3] for desc in ranges), "node 2 is tried first"
        # The statement keeps node 2 draining.
        client = Client(await hosts.network.host("client").connect(two.address))
        await client.open(user="root")
        await client.stream.send_all(query("SELECT pg_sleep(4)"))
        await trio.sleep(0.5)
        two.node.stop()
        await trio.sleep(1)
        one.node.stop()
        await one.node.ended.wait()
        await trio.sleep(0.1)
        assert not two.node.ended.is_set()
        assert all(three.parts.store.holds_lease(desc.range_id) for desc in ranges)

    simulate(body)
