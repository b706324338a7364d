"""Short runs of the simulation of whole nodes.  `make mutants` checks that it finds planted faults."""

import logging
from collections import Counter
from collections.abc import Iterator

import pytest
import trio

from tests.sim.node_clients import STATEMENT_S
from tests.sim.node_faults import Faults
from tests.sim.node_sim import simulate

FAULTS = ("crash", "resets", "transfer", "split", "storm")
SETS = dict.fromkeys(("append acknowledged", "increment acknowledged", "insert acknowledged", "txn: parallel_commits"), 20) | {
    "lists changed": 10
}
TRANSFERS = dict.fromkeys(("money moved", "pairs", "rows inserted", "rows scanned"), 10)
"""Events of two groups of clients, with the least number to see."""
SEEDS_MAX = 15
SCHEMA_EVENTS = {
    "rare: node of a schema change died": 1,
    "rare: schema change taken over": 1,
    "rare: statement with a DELETE_ONLY index": 1,
    "rare: statement with a WRITE_ONLY index": 1,
    "rare: transaction outlived a schema change": 1,
    "schema: indexes checked": 1,
    "schema: rows written in a block": 1,
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def simulate_until(wanted: dict[str, int], first: int, seconds: float, faults: tuple[str, ...], clients: tuple[str, ...]) -> None:
    """Run seeds until all wanted events have happened often enough: any change of the product moves them to other seeds."""
    events: Counter[str] = Counter()
    for seed in range(first, first + SEEDS_MAX):
        simulate(seed, seconds, faults, clients=clients, events=events)
        if all(events[kind] >= least for kind, least in wanted.items()):
            return
    raise AssertionError(f"seen too seldom: {[(kind, events[kind]) for kind, least in wanted.items() if events[kind] < least]}")


def test_properties_hold_under_faults() -> None:
    simulate_until(SETS, 91, 1.5, FAULTS, ("insert", "count", "append", "lists"))


@pytest.mark.long
def test_transfers_and_scans_stay_correct_under_faults() -> None:
    simulate_until(TRANSFERS, 100, 2, FAULTS, ("transfers", "pairs", "rows"))


@pytest.mark.long
def test_hosts_that_leave_and_come_back_lose_nothing_and_leave_nothing_behind() -> None:
    wanted = {"rare: host was to be decommissioned": 1, "rare: host was away for long": 1, "insert acknowledged": 1}
    simulate_until(wanted, 2, 5, ("members",), ("insert", "count"))


@pytest.mark.long
def test_a_host_that_loses_power_just_after_it_has_joined_finds_its_cluster() -> None:
    simulate(6, 5, ("members",), clients=("insert", "count"))


@pytest.mark.long
@pytest.mark.parametrize("seed", [7001, 7005])
def test_seeds_whose_writers_wait_for_flushed_transactions(seed: int) -> None:
    simulate(seed, 20)


@pytest.mark.long
def test_a_statement_ends_although_two_of_its_steps_meet_outages() -> None:
    simulate(25002, 20)


@pytest.mark.long
def test_the_lock_of_a_dead_gateway_expires_while_its_lease_moves() -> None:
    simulate(1249000, 20)


@pytest.mark.long
def test_nextval_does_not_queue_behind_transactions_without_a_quorum() -> None:
    simulate(1243004, 20, hosts=6)


@pytest.mark.long
def test_nobody_waits_for_a_gateway_that_has_restarted() -> None:
    simulate(1230007, 20)


@pytest.mark.long
def test_refused_merges_do_not_keep_the_rows_of_a_dead_gateway(monkeypatch: pytest.MonkeyPatch) -> None:
    async def stay_down(faults: Faults, *_: object) -> None:
        faults._simulation.merges.is_on = True
        await trio.sleep(STATEMENT_S + 2)

    monkeypatch.setattr(Faults, "_last", stay_down)
    simulate(6, 3, ("gateway", "gateway", "merges"), clients=("count",))


@pytest.mark.long
def test_a_sequence_whose_issuer_cannot_be_reached_gives_57p03() -> None:
    simulate(7005, 20, ("one-way out", "join"), clients=("count", "numbers"))


@pytest.mark.long
def test_sequences_count_in_order_under_faults() -> None:
    wanted = {"numbers: inserted": 20, "numbers: taken": 20, "numbers: set": 1, "fault: crash": 1, "transferred": 1}
    simulate_until(wanted, 1, 3, ("crash", "transfer"), ("numbers",))


@pytest.mark.long
def test_without_a_quorum_statements_fail_in_time_and_all_comes_back() -> None:
    """B22: statements hang while a range has no quorum."""
    model = simulate(4, 4, ("quorum",), clients=("insert", "count"))
    assert model.events["fault: quorum"] >= 1
    assert model.events["error: CannotConnectNowError"] >= 1


@pytest.mark.long
def test_a_wall_clock_that_jumps_by_an_hour_stops_and_breaks_nothing() -> None:
    """B24: nodes end, or reads break, when clocks are apart."""
    wanted = {"fault: wall clock": 1, "append acknowledged": 10, "increment acknowledged": 10, "money moved": 10}
    simulate_until(wanted, 2, 2, ("wall clock", "transfer"), ("count", "append", "transfers"))


@pytest.mark.long
def test_changes_of_the_catalogue_in_transactions() -> None:
    simulate_until({"jobs drained": 1, "table made: there": 2}, 16, 3, ("transfer", "crash"), ("ddl",))


@pytest.mark.long
def test_statements_that_change_many_rows_lose_none() -> None:
    wanted = {
        "bulk: large transaction": 20,
        "rare: changes merged into a block": 20,
        "rare: block intent rolled back": 3,
        "fault: crash": 1,
    }
    simulate_until(wanted, 1, 4, ("crash", "transfer", "split"), ("bulk",))


@pytest.mark.long
def test_listeners_hear_everything_or_are_disconnected() -> None:
    wanted = {"notify: heard": 200, "notify: listeners at the end": 3, "rare: listener disconnected": 1, "split done": 1, "transferred": 1}
    simulate_until(wanted, 1, 6, ("gateway", "partition", "split", "storm"), ("notify",))


@pytest.mark.long
def test_schema_changes_beside_writes_and_crashes() -> None:
    """B10, B11: an index misses rows that were written while it was built, or while nodes died."""
    simulate_until(SCHEMA_EVENTS, 30, 3, ("schema change", "transfer"), ("schema", "transfers"))
