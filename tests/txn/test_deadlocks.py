"""The search for deadlocks across three nodes whose messages take 1 ms (rule 30)."""

from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from typing import Any, cast

import pytest
import trio
import trio.testing

from dsdb.kv.ids import NodeId
from dsdb.rpc import Peers
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.wait_graph import Blockers, WaitGraph, session_party
from dsdb.store.transactions.lock_waits import LockWaits
from dsdb.txn.locking.deadlocks import DeadlockDetector, WaitsRequest
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix
from tests.txn import three_ranges
from tests.txn.filtered_tables import TABLES, Sessions

NODES = [NodeId(number) for number in (1, 2, 3)]


def attempt(age: int) -> bytes:
    return b"%016d" % age


class Nodes:
    """The graphs and detectors of all nodes, and the network between them."""

    def __init__(self) -> None:
        self.graphs = {node: WaitGraph() for node in NODES}
        self.sessions: list[tuple[bytes, bytes]] = []
        self.detectors = {
            node: DeadlockDetector(
                self.graphs[node],
                node,
                cast(Peers, self),
                nodes=lambda: NODES,
                sessions=lambda: self.sessions,
            )
            for node in NODES
        }
        self.calls = 0
        self.before_answer: Callable[[], None] = lambda: None
        self.victims: list[bytes] = []

    def connect_nowait(self, _: NodeId) -> None:
        pass

    def is_connected(self, _: NodeId) -> bool:
        return True

    async def call(self, node: NodeId, _: object, request: WaitsRequest, *, timeout_s: float) -> Any:
        self.calls += 1
        await trio.sleep(0.001)
        self.before_answer()
        reply = await self.detectors[node].serve(request)
        await trio.sleep(0.001)
        return reply

    def wait(self, node: int, waiter: bytes, age: int, blocker: bytes, *, is_soft: bool = False) -> ExitStack:
        """Begin a wait, which ends when the result is closed."""
        stack, graph = ExitStack(), self.graphs[NodeId(node)]
        blockers = Blockers((blocker,), is_soft)
        stack.enter_context(graph.waiting(waiter, Timestamp(age), "tuple", lambda: blockers, lambda: self.victims.append(waiter)))
        return stack


def on_nodes(body: Callable[[Nodes], Awaitable[None]]) -> None:
    async def run() -> None:
        nodes = Nodes()
        async with trio.open_nursery() as nursery:
            for detector in nodes.detectors.values():
                await nursery.start(detector.run)
            await body(nodes)
            nursery.cancel_scope.cancel()

    trio.run(run, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize(("soft", "victim"), [(None, 3), (1, 1)])
def test_a_cycle_over_three_nodes_loses_its_soft_wait_or_its_youngest_and_no_other(soft: int | None, victim: int) -> None:
    async def body(nodes: Nodes) -> None:
        with nodes.wait(1, attempt(9), 9, attempt(1)), ExitStack() as waits:
            for age in (3, 1, 2):
                await trio.sleep(2)
                waits.enter_context(nodes.wait(age, attempt(age), age, attempt(age % 3 + 1), is_soft=age == soft))
            await trio.sleep(0.05)
            assert nodes.victims == [attempt(victim)]
            await trio.sleep(2)
            assert nodes.victims == [attempt(victim)]

    on_nodes(body)


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_waits_that_never_existed_together_have_a_victim_only_without_the_second_round(
    is_confirmed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_confirmed:
        monkeypatch.setattr("dsdb.txn.locking.deadlocks.lasting", lambda first, _: first)

    async def body(nodes: Nodes) -> None:
        with nodes.wait(1, attempt(1), 1, attempt(2)) as first, ExitStack() as second:

            def turn_around() -> None:
                # Node 1 has noted its own wait, and no other node has answered yet.
                nodes.before_answer = lambda: None
                first.close()
                second.enter_context(nodes.wait(2, attempt(2), 2, attempt(1)))

            nodes.before_answer = turn_around
            await trio.sleep(2)
            assert nodes.victims == ([] if is_confirmed else [attempt(2)])

    on_nodes(body)


def test_a_session_and_its_attempt_are_one_party() -> None:
    async def body(nodes: Nodes) -> None:
        one, two = session_party(1), session_party(2)
        nodes.sessions = [(attempt(1), one), (attempt(2), two)]
        with nodes.wait(1, one, 1, two), nodes.wait(2, attempt(2), 2, attempt(1)):
            await trio.sleep(0.05)
            assert nodes.victims == [attempt(2)]

    on_nodes(body)


def test_a_busy_queue_costs_few_messages() -> None:
    async def body(nodes: Nodes) -> None:
        for age in range(1, 500):
            with nodes.wait(1, attempt(age), age, attempt(age - 1)):
                await trio.sleep(0.002)
        await trio.sleep(1)
        assert nodes.calls <= 60

    on_nodes(body)


def test_a_queue_that_moves_is_no_longer_searched_until_its_holder_is_stuck() -> None:
    async def body(nodes: Nodes) -> None:
        holder = 1
        waiter, graph = attempt(999), nodes.graphs[NodeId(1)]
        with graph.waiting(waiter, Timestamp(999), "tuple", lambda: Blockers((attempt(holder),)), lambda: nodes.victims.append(waiter)):
            while holder < 300:
                await trio.sleep(0.01)
                holder += 1
                with nodes.wait(1, attempt(1000), 1000, attempt(holder)):
                    pass
            assert nodes.calls <= 12
            with nodes.wait(2, attempt(holder), holder, waiter):
                await trio.sleep(0.05)
                assert nodes.victims == [waiter]

    on_nodes(body)


@pytest.mark.long
@pytest.mark.parametrize("delay_s", [0.15, 0.3])
def test_real_locks_are_searched_with_slow_messages(delay_s: float, monkeypatch: pytest.MonkeyPatch) -> None:
    serve = DeadlockDetector.serve

    async def serve_slowly(detector: DeadlockDetector, request: WaitsRequest) -> Any:
        await trio.sleep(delay_s)
        reply = await serve(detector, request)
        await trio.sleep(delay_s)
        return reply

    async def body(cluster: three_ranges.Cluster) -> None:
        sessions, outcomes = Sessions(cluster), []
        await sessions.all("a", TABLES[0])
        await sessions.fill("t")
        await cluster.wait_balanced()
        for own in "12":
            await sessions.all(own, "BEGIN ISOLATION LEVEL READ COMMITTED", f"UPDATE t SET n = 1 WHERE id = {own}")

        async def cross(own: str, other: str) -> None:
            outcomes.append(await sessions.run(own, f"UPDATE t SET n = 2 WHERE id = {other}"))
            await sessions.run(own, "ROLLBACK")

        with trio.fail_after(15):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cross, "1", "2")
                await trio.sleep(0.2)
                nursery.start_soon(cross, "2", "1")
        assert sorted(outcomes) == ["40P01", "UPDATE 1"]

    monkeypatch.setattr(WaitGraph, "_reachable", lambda *_: [])  # as if the rows had different leaseholders
    monkeypatch.setattr(DeadlockDetector, "serve", serve_slowly)
    three_ranges.on_nodes(body)


@undoes_a_fix
def test_planted_a_deadlock_across_a_slow_link_is_not_found() -> None:
    def slow_deadlock() -> None:
        with pytest.MonkeyPatch.context() as patch:
            test_real_locks_are_searched_with_slow_messages(0.3, patch)

    plant = undo(LockWaits.wait_granted, "if has_changed or", "if True or")
    check_guard(plant, slow_deadlock)
