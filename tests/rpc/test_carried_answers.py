"""A node's answers leave in one list with its own calls and messages, with the same guarantees as on their own connection."""

import random
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from unittest import mock

import pytest
import trio

from dsdb.rpc import NotSent, Peers, ReplyLost, send_queue
from dsdb.rpc.send_queue import AnswerCarrier
from tests.rpc.echo_service import ECHO, TELL, Answer, Ask, TrioClock
from tests.rpc.three_peers import A, B, three_nodes, until
from tests.sim.network import Pipe
from tests.sim.nodes import simulated_poller
from tests.sim.nodes.simulated_poller import PolledNetwork, SimEpoll
from tests.sim.simulated_time import run_in_simulated_time


def simulate(body: Callable, seed: int = 1) -> None:
    """Run with the Peers of A and B.  Each echo also sends a message to the other node, so that its answer can be carried."""

    def echo_and_tell(peers: Peers, other: int) -> Callable:
        return lambda ask: (peers.send(other, TELL, Ask("")), Answer(ask.text))[1]

    async def main() -> None:
        network = PolledNetwork(chance := random.Random(seed))
        network.epoll = SimEpoll(chance, Counter())
        async with three_nodes(lambda node_id: network.host(str(node_id)), TrioClock()) as nodes:
            for own, other in ((A, B), (B, A)):
                peers, server, rpc = nodes[own]
                server.registry.handlers[ECHO.number].try_fast = echo_and_tell(peers, other)
                peers.share_sends(rpc)
                peers.connect_nowait(other)
            await trio.sleep(0.1)
            await body(nodes[A][0], nodes[B][0])

    with mock.patch("dsdb.env.open_files.is_reserved", return_value=False):  # simulated sockets are no files
        run_in_simulated_time(main)


def pipe_to(node_id: int, peers: Peers) -> Pipe:
    return peers.peer(node_id).connection._stream.sock._stream._out


@pytest.mark.parametrize(("size", "lists"), [(10, 1), (send_queue.SHARED_BYTES_MAX, 2)])
def test_a_peer_gets_one_list_unless_an_answer_is_large(size: int, lists: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(a: Peers, b: Peers) -> None:
        b.send(A, TELL, Ask("x" * send_queue.LARGE_SEND_BYTES))  # it stops the carrying only until it is read
        sends, put, calls = Counter[str](), Pipe.put, 3 * send_queue.UNCONFIRMED_LISTS_MAX
        monkeypatch.setattr(Pipe, "put", lambda pipe, data: sends.update([pipe.source]) or put(pipe, data))
        for _ in range(calls):
            assert await a.call(B, ECHO, Ask("x" * size)) == Answer("x" * size)
        assert sends["2"] / calls == pytest.approx(lists, abs=0.05)

    monkeypatch.setattr(simulated_poller, "PARTIAL_SENDS", 0)
    simulate(body)


async def call_while_connections_break(a: Peers, b: Peers) -> None:
    """Each call gets its own answer, unless its own connection breaks."""
    chance, broken, answered = random.Random(trio.current_time()), [], Counter[int]()

    async def keep_calling(peers: Peers, other: int) -> None:
        while True:
            await trio.sleep(chance.random() / 20)
            text, connection = str(chance.random()), peers.peer(other).connection
            try:
                with suppress(NotSent):
                    assert await peers.call(other, ECHO, Ask(text), timeout_s=4) == Answer(text)
                    answered[other] += 1
            except ReplyLost:
                assert connection in broken, "an answer was lost with another connection"

    async with trio.open_nursery() as nursery:
        for peers, other in [(a, B), (b, A)] * 2:
            nursery.start_soon(keep_calling, peers, other)
        for is_silent in (False, True, False, True):
            peers, other = chance.choice([(a, B), (b, A)])
            broken.append(peers.peer(other).connection)
            pipe_to(other, peers).lose("") if is_silent else pipe_to(other, peers).break_off()
            await trio.sleep(5)
        nursery.cancel_scope.cancel()
    assert min(answered[A], answered[B]) > 500


@pytest.mark.parametrize("seed", [1, 2])
def test_a_broken_connection_loses_no_answer_of_the_other(seed: int) -> None:
    simulate(call_while_connections_break, seed)


def test_the_simulation_finds_a_carrier_that_repeats_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    end = AnswerCarrier.end
    monkeypatch.setattr(AnswerCarrier, "end", lambda carrier: carrier._unconfirmed.clear() or end(carrier))
    with pytest.raises(ExceptionGroup) as caught:
        simulate(call_while_connections_break)
    assert caught.group_contains(AssertionError, match="lost with another connection")


@pytest.mark.parametrize(("size", "held"), [(1, send_queue.UNCONFIRMED_LISTS_MAX), (send_queue.LARGE_SEND_BYTES, 0)])
def test_a_stuck_carrier_holds_few_answers_and_none_behind_a_large_message(size: int, held: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simulated_poller, "PARTIAL_SENDS", 0)

    async def body(a: Peers, b: Peers) -> None:
        pipe_to(A, b).lose("")
        b.send(A, TELL, Ask("x" * size))
        calls = []
        for _ in range(send_queue.UNCONFIRMED_LISTS_MAX + 20):
            calls.append(a.begin_call(B, ECHO, Ask("a"), deadline=trio.current_time() + 10))
            await trio.sleep(0.008)
        assert sum(not call.is_settled for call in calls) == held
        assert {await call.wait() for call in calls} == {Answer("a")}

    simulate(body)


def test_a_second_process_with_the_same_node_id_gets_its_own_answers() -> None:
    async def body(a: Peers, _: Peers) -> None:
        twin = Peers(a.dialer._network, TrioClock(), address_of=a.dialer.resolve)
        twin.hello = a.hello
        async with trio.open_nursery() as nursery:
            await nursery.start(twin.run)
            await until(lambda: twin.connect_nowait(B) or twin.is_connected(B))
            twin.peer(B).connection.offer_token()
            for _ in range(10):
                calls = [peers.begin_call(B, ECHO, Ask(name), deadline=5) for peers, name in ((twin, "twin"), (a, "first"))]
                assert [await call.wait() for call in calls] == [Answer("twin"), Answer("first")]
            nursery.cancel_scope.cancel()

    simulate(body)
