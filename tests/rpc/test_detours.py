"""Calls between two nodes go through a third while their link is broken, with the same guarantees."""

import random
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from pathlib import Path

import pytest
import trio

from dsdb.env import Address, SystemClock, TlsNetwork
from dsdb.kv.ids import NodeId
from dsdb.rpc import NotSent, Peers, ReplyLost
from dsdb.rpc.frames import FrameKind, encode_frame
from dsdb.rpc.routes import TUNNEL, RelayRequest, Route
from dsdb.rpc.server import Hello
from dsdb.tls.authority import Authority, Validity
from dsdb.tls.credentials import NodeCredentials
from tests.rpc.echo_service import COUNT, ECHO, SLOW, SUM, TELL, Answer, Ask, Server, TrioClock
from tests.rpc.three_peers import NODES, A, B, C, three_nodes, until
from tests.sim.network import BREAKS, SimNetwork
from tests.sim.simulated_time import run_in_simulated_time


def simulated(body: Callable) -> None:
    async def main() -> None:
        network = SimNetwork(random.Random(1))
        async with three_nodes(lambda node_id: network.host(str(node_id)), TrioClock()) as nodes:
            await nodes[A][0].call(B, ECHO, Ask("a"))
            with trio.fail_after(600):
                await body(network, nodes[A][0], nodes)

    run_in_simulated_time(main)


async def use_all_kinds(peers: Peers, server: Server) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        for _ in range(30):
            yield b"y" * 100_000

    assert peers.send(B, TELL, Ask("told"))
    assert await peers.call(B, ECHO, Ask("x" * 3_000_000)) == Answer("x" * 3_000_000)
    assert server.told == [(A, "told")]
    assert [int.from_bytes(chunk[:4], "big") async for chunk in peers.download(B, COUNT, Ask("50"))] == list(range(50))
    assert await peers.upload(B, SUM, Ask("sum"), pieces()) == Answer("sum 3000000")


@pytest.mark.parametrize("how", BREAKS)
def test_a_call_on_the_broken_link_is_lost_and_not_repeated_and_later_ones_go_round(how: str) -> None:
    async def body(network: SimNetwork, peers: Peers, nodes: dict) -> None:
        call = peers.begin_call(B, SLOW, Ask("a"), deadline=float("inf"))
        await trio.sleep(0.1)
        network.break_link("1", "2", how)
        assert await until(peers.detours) < 3.5
        with pytest.raises(ReplyLost):
            await call.wait()
        await nodes[B][1].cancelled.wait()
        assert peers.detours() == {B: C}
        await use_all_kinds(peers, nodes[B][1])

    simulated(body)


def test_the_return_to_a_healed_link_fails_no_call_and_no_stream() -> None:
    async def body(network: SimNetwork, peers: Peers, nodes: dict) -> None:
        network.break_link("1", "2", "dropped")
        await until(peers.detours)
        call = peers.begin_call(B, ECHO, Ask("later"), deadline=float("inf"))
        async with aclosing(peers.download(B, COUNT, Ask("50"))) as chunks:
            await anext(chunks)
            network.heal()
            assert await until(lambda: not peers.detours()) < 3
            await trio.sleep(10)
            nodes[B][1].pending[0].settle(Answer("at last"))
            assert await call.wait() == Answer("at last")
            await trio.sleep(10)
            assert len([chunk async for chunk in chunks]) == 49
        assert await until(lambda: not nodes[C][2].tunnels) < 2

    simulated(body)


def test_a_link_that_keeps_breaking_is_avoided_for_longer_and_longer() -> None:
    async def body(network: SimNetwork, peers: Peers, nodes: dict) -> None:
        stays = []
        for _ in range(7):
            network.break_link("1", "2", "dropped")
            await until(peers.detours)
            await trio.sleep(1)
            network.heal()
            stays.append(1 + await until(lambda: not peers.detours()))
        assert [round(stay) for stay in stays[2:]] == [4, 8, 16, 32, 32]

    simulated(body)


def test_nodes_stop_asking_about_a_dead_one_and_reconnect_to_one_that_was_cut_off() -> None:
    async def body(network: SimNetwork, peers: Peers, nodes: dict) -> None:
        for other in "13":
            network.break_link("2", other, "dropped")
        await trio.sleep(60)
        with pytest.raises(NotSent, match="does not answer"):
            await peers.call(B, ECHO, Ask("a"))
        network.heal()
        assert await until(lambda: peers.is_connected(B)) < 4
        network.cut("2")
        await trio.sleep(5)
        numbers = [nodes[node_id][0].dialer.new_route(B, C).number for node_id in (A, C)]
        await trio.sleep(20)
        assert [nodes[node_id][0].dialer.new_route(B, C).number - 1 for node_id in (A, C)] == numbers, "no attempt has taken a number"

    simulated(body)


def test_a_long_message_on_a_slow_link_is_no_silence() -> None:
    async def body(network: SimNetwork, peers: Peers, nodes: dict) -> None:
        stream, frames = await peers.dialer.open(Route(B))
        message = encode_frame(FrameKind.ONEWAY, TELL.number, 0, TELL.encode(Ask("x" * 1000)))
        await stream.send_all(message[:100])
        assert [frame.kind for frame in frames.feed(await stream.receive_some())] == [FrameKind.PONG]

    simulated(body)


def test_only_members_open_tunnels_and_only_to_members() -> None:
    async def answers(peers: Peers, node_id: int) -> list[int]:
        stream, frames = await peers.dialer.open(Route(C))
        await stream.send_all(encode_frame(FrameKind.REQUEST, TUNNEL.number, 1, TUNNEL.encode(RelayRequest(NodeId(node_id)))))
        return [frame.kind for frame in frames.feed(await stream.receive_some())]

    async def body(network: SimNetwork, peers: Peers, nodes: dict) -> None:
        assert await answers(peers, B) == [FrameKind.REPLY]
        assert await answers(peers, 9) == [FrameKind.ERROR]
        peers.hello = Hello("", NodeId(0))
        assert await answers(peers, B) == []

    simulated(body)


class WithoutLink(TlsNetwork):
    """The network of a node that a firewall keeps from one address."""

    barred: Address | None = None

    async def connect(self, address: Address):
        if address == self.barred:
            raise ConnectionRefusedError(111, "Connection refused")
        return await super().connect(address)


@pytest.mark.usefixtures("both_loops")
@pytest.mark.parametrize("is_trusted", [True, False])
def test_the_ends_of_a_tunnel_check_each_others_certificates(is_trusted: bool, tmp_path: Path) -> None:
    """The relay trusts two authorities.  That does not make the other nodes trust both."""
    authorities = [Authority.create(tmp_path / f"ca{number}", Validity(100)) for number in (1, 2)]
    for node_id in NODES:
        authorities[node_id == A and not is_trusted].create_node(tmp_path / str(node_id), ["127.0.0.1"], Validity(99))
    both = (tmp_path / "1/ca.crt").read_text() + (tmp_path / "2/ca.crt").read_text()
    for node_id in (A, C):
        (tmp_path / f"{node_id}/ca.crt").write_text(both)
    credentials = {node_id: NodeCredentials(tmp_path / str(node_id)) for node_id in NODES}
    networks = {node_id: WithoutLink(credentials[node_id]) for node_id in NODES}

    async def main() -> None:
        async with three_nodes(networks.get, SystemClock(), credentials.get) as nodes:
            peers, refusals = nodes[A][0], []
            networks[A].barred, peers.on_refusal = peers.dialer.resolve(B), refusals.append
            with trio.fail_after(60):
                await until(lambda: peers.connect_nowait(B) or refusals or peers.detours())
            if is_trusted:
                await use_all_kinds(peers, nodes[B][1])
            else:
                assert "refuses our certificate" in refusals[0]
                assert not peers.is_connected(B)

    trio.run(main)
