"""A node opens no session before it has read the defaults of sessions, and sends clients elsewhere while it is cut off."""

import itertools

import pytest
import trio

from dsdb.env import Address
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.session.log_ins import Client
from dsdb.sql.errors import CannotConnectNowError
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.sim.nodes.clients.sql_clients import Session

OPERATOR, APPLICATION = Client(), Client(requires_quorum=True)


async def three_nodes(hosts: Hosts) -> list[Host]:
    one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
    others = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
    await until(lambda: has_replicas(one, {1, 2, 3}))
    return [one, *others]


async def defaults_at(host: Host, client: Client) -> tuple[str, str]:
    session = await host.parts.sessions.open(user="root", database="defaultdb", settings={}, client=client)
    host.parts.sessions.remove(session)
    return session.state.settings["isolation_mode"], session.state.settings["lock_timeout"]


@pytest.mark.long
@pytest.mark.parametrize("client", [OPERATOR, APPLICATION], ids=["operator", "application"])
def test_the_first_session_after_a_restart_has_the_stored_defaults(client: Client) -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await three_nodes(hosts)
        await Session(one.node).run("ALTER DATABASE defaultdb SET lock_timeout = '7s'")
        await Session(one.node).run("SET CLUSTER SETTING isolation_mode = 'postgres'")
        assert await defaults_at(two, APPLICATION) == ("postgres", "7000")
        for host in (one, two, three):
            hosts.kill(host)
        await trio.sleep(1)
        await hosts.start(three)
        with pytest.raises(CannotConnectNowError, match="are unreachable: nodes 1, 2"):
            await defaults_at(three, APPLICATION)
        early = await three.parts.sessions.open(user="root", database="defaultdb", settings={}, client=OPERATOR)
        [show] = await early.executor.prepare_in_thread("SHOW isolation_mode")
        with pytest.raises(CannotConnectNowError, match="are unreachable: nodes 1, 2"):
            await early.executor.run(early.state, show, ())
        await hosts.start(two)
        await defaults_at(three, APPLICATION)
        await early.executor.run(early.state, show, ())
        assert (early.state.settings["isolation_mode"], early.state.settings["lock_timeout"]) == ("postgres", "7000")
        assert await defaults_at(two, client) == await defaults_at(three, client) == ("postgres", "7000")

    simulate(body)


def test_the_secret_of_passwords_is_awaited_through_a_short_outage() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        for host, other in itertools.permutations(nodes, 2):
            hosts.network.block(host.name, other.name)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(nodes[1].parts.sessions.log_ins.source.secret)
            await trio.sleep(1.2)
            hosts.network.heal()
        assert len({await host.parts.sessions.log_ins.source.secret() for host in nodes}) == 1

    simulate(body)


def test_a_node_that_is_cut_off_refuses_applications_and_the_others_wait_through_the_fail_over() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        (leader,) = [host for host in nodes if host.parts.store.holds_lease(SYSTEM_RANGE)]
        others = [host for host in nodes if host is not leader]
        expected = await defaults_at(leader, APPLICATION)
        for other in others:
            hosts.network.block(leader.name, other.name)
            hosts.network.block(other.name, leader.name)
        assert [await defaults_at(other, APPLICATION) for other in others] == [expected] * 2
        for limit_s in (9, 1):
            with trio.fail_after(limit_s), pytest.raises(CannotConnectNowError, match="are unreachable"):
                await defaults_at(leader, APPLICATION)
        assert await defaults_at(leader, OPERATOR) == expected
        hosts.network.heal()
        await trio.sleep(3)
        assert await defaults_at(leader, APPLICATION) == expected

    simulate(body)
