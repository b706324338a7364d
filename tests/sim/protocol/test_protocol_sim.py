"""Short runs of the protocol simulator, which must also see rare events."""

import logging
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.seeds import SCALE
from tests.sim.protocol.detached_rows import COLLECTED, IN_BLOCKS, IN_ROWS, LARGE
from tests.sim.protocol.protocol_members import DEPARTURE, SENDER_DEATH, Members
from tests.sim.protocol.protocol_sim import simulate
from tests.sim.protocol.protocol_watch import LATER, RARE, RARE_ELASTIC
from tests.sim.random_switches import random_switches

SEEDS = (1, 6, 12, 15, 16, 30, 31)
"""These seven of the first 32 seeds see all rare events."""
SECONDS = 40.0
NEVER_SEEN_MAX = 0.2
"""Share of the rare events that may be missing, because every change of the code changes the runs.  `make sim-many` lists them."""

SENT, DAMAGED = ("snapshots", SENDER_DEATH, "members"), ("damage", "members")
ELASTIC_SEEDS = (
    (36, SENT),
    (83, SENT),
    (63, SENT),
    (48, SENT),
    (32, SENT),
    (8, DAMAGED),
    (101, ("damage",)),
    (91, SENT),
    *((seed, faults) for seed in range(20, 30) for faults in (SENT, DAMAGED)),
)
"""The first six aim at all rare events.  The others follow if a change of the code has moved these."""


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.long
def test_properties_hold_under_faults_and_rare_events_happen() -> None:
    events: Counter[str] = Counter()
    for seed in SEEDS:
        simulate(seed, SECONDS, events=events)
    never = [name for name in RARE if not events[name]]
    assert len(never) <= NEVER_SEEN_MAX * len(RARE), never
    assert not events[LATER], "a split has not waited for evaluated commands"


def test_a_key_is_inserted_once_while_ranges_split_and_leases_move() -> None:
    events: Counter[str] = Counter()
    simulate(1, 10.0, ("splits", "transfer", "late"), clients=("claims",), events=events)
    assert min(events[name] for name in ("claims: done", "claims: refused", "txn: parallel_commits")) > 0, events


def test_ranges_split_and_merge_while_engines_refuse_batches() -> None:
    events: Counter[str] = Counter()
    for seed in (10, *range(29, 90)):  # two are enough, until the timing changes
        simulate(seed, 12.0, ("stall", "merge"), clients=("lists",), events=events)
        if all(events[name] for name in ("batch refused", "stalled: SplitCommand", "stalled: MergeCommand")):
            return
    pytest.fail(f"no split, or no merge, has met a refused batch: {events}")


@pytest.mark.long
def test_a_quiet_leader_that_steps_down_for_its_disk_is_ticked_again() -> None:
    events: Counter[str] = Counter()
    simulate(10, 12.0, ("stall", "merge"), clients=("lists",), events=events)
    assert events["batch refused"], events


def test_large_transactions_with_wide_rows_stay_whole() -> None:
    events: Counter[str] = Counter()
    simulate(15, 12.0, ("wide",), clients=("lists", "bank"), events=events)
    assert events["txn: flushes"], events


@pytest.mark.long
def test_replicas_come_go_are_sent_whole_and_go_bad_and_nothing_is_lost_or_wrong(monkeypatch: pytest.MonkeyPatch) -> None:
    events: Counter[str] = Counter()
    missing = list(RARE_ELASTIC)
    for seed, faults in ELASTIC_SEEDS:
        if missing == ["rare: value changed at rest was found"]:
            # Only silent damage leads to this event, which is the rarest.
            if faults == SENT:
                continue
            monkeypatch.setattr(Members, "_damage", Members._damage_silently)
        simulate(seed, 40.0, faults, events=events)
        if not (missing := [name for name in RARE_ELASTIC if not events[name]]):
            return
    raise AssertionError(missing)


@pytest.mark.long
def test_followers_give_exact_totals_of_the_past_beside_intents_of_dead_gateways() -> None:
    events: Counter[str] = Counter()
    for seed in range(1, 9 * SCALE):
        simulate(seed, 60.0, ("orphan", "gateway"), clients=("bank",) * 2 + ("auditors",) * 4, events=events)
        if seed >= 3 * SCALE and events["store: follower reads"] >= 100:
            break
    assert events["store: follower reads"] >= 100, events


@pytest.mark.long
def test_a_host_that_dies_for_good_in_a_change_of_replicas_leaves_every_range_a_leader() -> None:
    events: Counter[str] = Counter()
    for seed in (1, 2, 3):
        simulate(seed, 40.0, (DEPARTURE,), clients=("lists",), events=events)
    assert events["rare: host departed in a change"] >= 10, events
    assert events["rare: removed follower told before the voters"] >= 1, events


@pytest.mark.long
def test_clients_with_references_and_clients_that_ingest_have_separate_keys() -> None:
    events: Counter[str] = Counter()
    simulate(47003, 20.0, ("transfer", "split"), clients=("references",) * 2, events=events, ingests=True)
    assert min(events[name] for name in ("references: child inserted", "references: parent deleted", "txn: blocks")) > 0, events


@pytest.mark.long
def test_large_values_survive_garbage_collection_beside_transactions() -> None:
    events: Counter[str] = Counter()
    for seed in range(1, 10):
        simulate(seed, 10.0, (LARGE, LARGE, "split", "crash"), events=events, ingests=True)
        if events[IN_ROWS] and events[IN_BLOCKS] and events[COLLECTED]:
            return
    raise AssertionError(events)


@pytest.mark.long
def test_the_queue_of_a_lock_moves_while_faults_strike_one_holder_after_another() -> None:
    seed, events = 691025767, Counter[str]()
    with random_switches(seed, events):
        simulate(seed, 45.0, events=events)
    assert events["lists: done"], events
