"""The coordinator in the protocol simulator: it replaces the replicas of dead hosts, and decommissions nodes despite faults."""

import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator

import pytest
import trio

from dsdb.coordinator import decommission
from dsdb.kv.ids import NodeId
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.txn import TransactionFactory
from tests.checkers.history import Violation
from tests.coordinator.planner_mutants import a_live_quorum_is_enough
from tests.sim.protocol import protocol_coordinated
from tests.sim.protocol.protocol_coordinated import DEATH, EMPTYING, RETIRING, SINGLE, VISITS
from tests.sim.protocol.protocol_members import Members, newest
from tests.sim.protocol.protocol_search import Run
from tests.sim.protocol.protocol_sim import simulate


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.long
def test_what_dies_while_replicas_move_is_replaced_and_nodes_are_emptied() -> None:
    events: Counter[str] = Counter()
    for seed in (2, 6):
        simulate(seed, 40.0, (DEATH, EMPTYING), clients=("lists",), events=events)
    assert events["rare: host died while replicas moved"] >= 2, events
    assert events["rare: node was emptied"] >= 2, events


@pytest.mark.long
def test_a_node_is_said_to_be_decommissioned_though_that_could_not_be_written_at_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """The coordinator must retry although nothing else changes in the cluster."""
    finish, began = decommission.finish_decommission, 0.0

    async def fail_at_first(transactions: TransactionFactory, node_id: NodeId, wait: Callable[[], Awaitable[None]]) -> bool:
        nonlocal began
        began = began or trio.current_time()
        if trio.current_time() < began + 70.0:
            raise RangeUnavailableError("the machine is busy")
        return await finish(transactions, node_id, wait)

    monkeypatch.setattr(protocol_coordinated, "EMPTIED_S", 85.0)
    monkeypatch.setattr(decommission, "finish_decommission", fail_at_first)
    events: Counter[str] = Counter()
    simulate(1, 5.0, (EMPTYING,), clients=("lists",), events=events)
    assert events["rare: node was emptied"] >= 1


@pytest.mark.long
def test_nodes_that_come_and_go_take_no_range_with_them() -> None:
    events: Counter[str] = Counter()
    simulate(1, 15.0, (VISITS,), clients=("lists",), events=events)
    assert events["rare: visitor left with a replica"] >= 2, events


@pytest.mark.long
def test_a_balance_that_only_asks_for_a_live_quorum_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    a_live_quorum_is_enough(monkeypatch)
    with pytest.raises(Violation, match="still fails"):
        simulate(1, 15.0, (VISITS,), clients=("lists",))


@pytest.mark.long
@pytest.mark.parametrize("faults", [(RETIRING,), (RETIRING, SINGLE)], ids=",".join)
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_the_store_of_a_decommissioned_node_may_be_wiped_at_once(seed: int, faults: tuple[str, ...]) -> None:
    """These seeds found late moves to such a node, replicas deleted before their removal was synced, and stores that closed nothing."""
    events: Counter[str] = Counter()
    simulate(seed, 60.0, faults, clients=("lists",), events=events)
    assert events["rare: node was decommissioned"] >= 1, events


@pytest.mark.long
def test_replicas_agree_in_the_end_after_a_snapshot_has_copied_a_changed_value(monkeypatch: pytest.MonkeyPatch) -> None:
    damage = Members._damage_silently

    async def damage_during_a_move(members: Members, host: object) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(damage, members, host)
            await trio.sleep(0.01)
            for changed in members._damages[-1:]:
                desc = newest(members._hosts)[changed.range_id]
                # Two replicas have no majority that could tell which one is right.
                if (request := members._some_change(desc)) is not None and request.add:
                    await members._ask(members._gateway(), desc.start_key, lambda _, request=request: request, "replicas changed")

    monkeypatch.setattr(Members, "_damage", damage_during_a_move)
    events: Counter[str] = Counter()
    for seed in range(1, 100):
        simulate(seed, 20.0, ("damage",), clients=("bank",), events=events)
        if events["value changed at rest was copied before it was found"]:
            return
    raise AssertionError("no Raft snapshot has copied a changed value")


@pytest.mark.long
@pytest.mark.parametrize("seed", [9409, 9708])
def test_one_machine_keeps_no_surplus_replica(seed: int) -> None:
    """9409 found two replicas of a range on one machine; 9708 a removed replica that a power failure brought back before a merge."""
    events: Counter[str] = Counter()
    Run(seed, 120.0, added=(RETIRING, SINGLE)).simulate(events)
    assert events["rare: node was decommissioned"] >= 1, events
