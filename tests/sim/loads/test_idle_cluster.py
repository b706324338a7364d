"""Idle clusters in simulated time: their wake-ups and messages, and failures that strike while they rest.

`python -m bench.idle` measures the processor time.  A change that lowers a number here is welcome: write it down.
"""

from collections import Counter
from collections.abc import Awaitable, Callable

import pytest
import trio

from bench.idle import set_up
from dsdb.node.store_ports import RpcTransport
from dsdb.rpc import server
from tests.sim.network import BREAKS
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import SlowCluster

REST_S, COUNTED_S = 25, 30
MOST = {
    1: {"wake-up of a task": 33},
    3: {"wake-up of a task": 49, "store frame": 9.5, "support request": 4, "Raft message": 1.2, "ping": 0.5, "kv": 0.7, "report": 0.2},
    6: {"wake-up of a task": 60, "store frame": 18, "support request": 8.5, "Raft message": 0.6, "ping": 2.5, "kv": 0.8, "report": 0.2},
}
"""For a node in a second, on average, by the size of the cluster.  Answers to calls and pings are not counted."""


def when_idle(nodes: int, body: Callable[[SlowCluster], Awaitable[None]], round_trip_ms: int = 0) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            cluster = SlowCluster(nodes)
            await cluster.start(nursery)
            await cluster.wait_replicated()
            await cluster.session(1).execute("ALTER CLUSTER CONFIGURE PLACEMENT DEFAULT", *set_up())
            cluster.lengthen(round_trip_ms)
            await trio.sleep(REST_S)
            await body(cluster)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


@pytest.mark.parametrize("nodes", [1, 3, pytest.param(6, marks=pytest.mark.long)])
def test_idle_nodes_keep_their_budget(nodes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    counts = Counter[str]()
    handle, pong, send = server._Connection._handle, server._Connection._pong, RpcTransport.send

    def count_call(connection, kind, method_id, *rest) -> None:
        counts[connection._handlers[method_id].method.name] += 1
        handle(connection, kind, method_id, *rest)

    def count_ping(*arguments) -> None:
        counts["ping"] += 1
        pong(*arguments)

    def count_frame(transport, to, frame) -> None:
        counts.update({"support request": frame.request is not None, "Raft message": len(frame.messages)})
        send(transport, to, frame)

    class Steps(trio.abc.Instrument):
        def before_task_step(self, task: trio.lowlevel.Task) -> None:
            counts["wake-up of a task"] += 1

    async def body(_: SlowCluster) -> None:
        counts.clear()
        trio.lowlevel.add_instrument(Steps())
        await trio.sleep(COUNTED_S)
        found = {name: round(count / nodes / COUNTED_S, 2) for name, count in counts.items()}
        assert all(rate <= MOST[nodes].get(name, 0.1) for name, rate in found.items()), str(found)

    monkeypatch.setattr(server._Connection, "_handle", count_call)
    monkeypatch.setattr(server._Connection, "_pong", count_ping)
    monkeypatch.setattr(RpcTransport, "send", count_frame)
    when_idle(nodes, body)


@pytest.mark.parametrize("lost", [1, 2])
def test_the_others_write_soon_after_a_resting_node_is_cut_off(lost: int) -> None:
    async def body(cluster: SlowCluster) -> None:
        others = [node for node in cluster.parts if node != lost]
        for node in others:
            cluster.network.break_link(str(lost), str(node), "dropped")
        with trio.fail_after(5):
            for node in others:
                await cluster.session(node).execute("UPDATE t0 SET v = 'x'")

    when_idle(3, body, round_trip_ms=30)


@pytest.mark.parametrize("how", BREAKS)
def test_resting_nodes_go_round_a_broken_link(how: str) -> None:
    async def body(cluster: SlowCluster) -> None:
        cluster.network.break_link("1", "3", how)
        await trio.sleep(4)
        assert [cluster.parts[node].peers.detours() for node in (1, 3)] == [{3: 2}, {1: 2}]

    when_idle(3, body)
