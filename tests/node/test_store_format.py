"""A store has the format of its cluster, whichever version made it."""

import pytest
import trio

from dsdb.coordinator.events import read_events
from dsdb.env import Address
from dsdb.storage import formats
from dsdb.store import read_identity
from tests.node.hosts import Host, Hosts, simulate, until
from tests.sim.nodes.clients.sql_clients import Session


async def _has_format(host: Host, format: int) -> bool:
    identity = read_identity(host.engine)
    assert identity is not None
    return identity.format == format


def test_a_node_that_joins_during_an_upgrade_can_go_back_until_the_version_is_raised() -> None:
    async def body(hosts: Hosts) -> None:
        one, last = Host("h1", Address("10.0.0.1", 7432)), formats.CLUSTER_OF_LAST_RELEASE
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(formats, "CLUSTER", last)
            await hosts.start(one)
            await Session(one.node).run("CREATE TABLE t (n INT PRIMARY KEY)")
        hosts.kill(one)
        await hosts.start(one)
        one.parts.store.cluster_format.known = last  # a founder stores the format that was imported, not the patched one
        two = await hosts.start(Host("h2", Address("10.0.0.2", 7432)), one)
        await Session(two.node).run("CREATE INDEX ON t (n)")
        assert await _has_format(two, last)
        await Session(two.node).run(f"SET CLUSTER SETTING version = {formats.CLUSTER}")
        await until(lambda: _has_format(two, formats.CLUSTER))
        three = await hosts.start(Host("h3", Address("10.0.0.3", 7432)), two)
        assert await _has_format(three, formats.CLUSTER)
        await trio.sleep(2)
        told = [event.what for _, event in await read_events(one.parts.transactions) if event.kind == "version"]
        assert told == [f"the cluster's version was raised from {last} to {formats.CLUSTER}"]

    simulate(body)
