"""A store that answers, but takes no replicas, keeps no range from getting them on other stores."""

import pytest

from dsdb.coordinator.failed_adds import FAILURES_MIN, FORGET_S, FailedAdds
from dsdb.coordinator.plan import plan
from dsdb.env import Address
from dsdb.kv.ids import StoreId
from dsdb.store.shared.messages import TransportError
from dsdb.store.snapshots.receiver import SnapshotReceiver
from tests.coordinator.clusters import parse
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until


@pytest.mark.parametrize("failing", [2, 3])
def test_ranges_get_their_replicas_elsewhere(failing: int, monkeypatch: pytest.MonkeyPatch) -> None:
    check, refusals = SnapshotReceiver._check_fits, []

    def refuse(receiver: SnapshotReceiver, header: object) -> None:
        if receiver._context.store_id == failing:
            refusals.append(header)
            raise TransportError("operation not permitted")
        check(receiver, header)

    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("1", Address("10.0.0.1", 7432)))
        for number in (2, 3, 4):
            await hosts.start(Host(str(number), Address(f"10.0.0.{number}", 7432)), first)
        await until(lambda: has_replicas(first, {1, 2, 3, 4} - {failing}), timeout_s=60)
        assert refusals

    monkeypatch.setattr(SnapshotReceiver, "_check_fits", refuse)
    simulate(body)


@pytest.mark.parametrize(
    ("lines", "wanted"),
    [
        (["store 3 dead", "store 4", "store 5", "range 7 on 1* 2 3"], [[5]]),
        (["store 3 dead", "store 4", "range 7 on 1* 2 3"], [[4]]),
        (["store 3", "store 4", "store 5", "placement 0 replicas=5", "range 7 on 1* 2 3"], [[5]]),
        (["store 3", "store 4", "range 10..40 on 1* 2 3"], []),
    ],
    ids=["a replacement goes elsewhere", "unless there is no other store", "it does not hold up a second one", "balance leaves it out"],
)
def test_plans_avoid_a_failing_store(lines: list[str], wanted: list[list[int]]) -> None:
    view, _ = parse(["store 1", "store 2", *lines])
    view.failed_adds = {StoreId(4): FAILURES_MIN}
    assert [[target.store_id for target in move.add] for move in plan(view) if hasattr(move, "add")] == wanted


def test_a_store_gets_a_new_chance_after_a_success_or_a_while() -> None:
    adds, stores = FailedAdds(), [StoreId(2), StoreId(3)]
    for _ in range(FAILURES_MIN):
        assert adds.failing(0) == {}
        adds.note(stores, 0, is_done=False)
    adds.note(stores[:1], 1, is_done=True)
    assert adds.failing(1) == {3: FAILURES_MIN}
    assert adds.failing(FORGET_S) == {}
