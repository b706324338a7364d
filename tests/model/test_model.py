"""Histories are right with all clauses, and each clause has one that is wrong without it."""

import re
from collections import Counter
from pathlib import Path

import pytest

from tests.model import follower_scenarios, scenarios
from tests.model.campaign import campaign
from tests.model.clauses import CLAUSES, clauses_of
from tests.model.history import history
from tests.seeds import SCALE

COMMIT_EVENTS = {
    "checked by a prewrite": 200,
    "collected": 40,
    "commit at a node": 150,
    "step carried": 500,
    "unanswered commit at a node": 80,
    "forgotten verdicts": 150,
    "flush": 2000,
    "flushed commit": 400,
    "lease moved": 6000,
    "one-range commit": 1200,
    "oracle moved": 3000,
    "parallel commit": 600,
    "recovery aborts": 250,
    "recovery commits": 150,
    "refresh met an intent": 80,
    "restart": 600,
    "split": 700,
    "split during a one-range commit": 30,
    "staged again": 250,
}
"""Least counts, as are the next ones."""
LEVEL_EVENTS = dict.fromkeys(("checks settled", "existence refreshed", "flushed commit", "statement run again"), 5)
REPLAY_EVENTS = dict.fromkeys(("replay commits", "replay differs", "replay under the same id"), 20)
OPTIMISATION_EVENTS = {
    "answered by a follower": 25,
    "latched query": 200,
    "latched query run again": 3,
    "latched read under a read lease": 30,
    "read at a read index": 80,
    "read lease revoked by a later leader": 100,
    "read under a read lease": 70,
    "recovery commits": 40,
    "replica replaced": 400,
    "replica restarted": 1000,
    "speculation confirmed": 150,
    "speculation failed": 60,
    "speculative commit": 80,
    "split": 200,
}


@pytest.mark.parametrize(
    ("profiles", "histories", "events"),
    [
        (("plain", "plain", "nodes"), 2500, COMMIT_EVENTS),
        (("levels", "levels", "borrowed"), 500, LEVEL_EVENTS),
        (("replays",), 400, REPLAY_EVENTS),
        (("latched", "leased", "speculative", "serializable", "all"), 500, OPTIMISATION_EVENTS),
    ],
    ids=["commits", "levels", "replays", "optimisations"],
)
def test_histories_hold_and_rare_events_happen(profiles: tuple[str, ...], histories: int, events: dict[str, int]) -> None:
    seen = Counter[str]()
    for seed in range(histories):
        kind, world, _ = history(profile := profiles[seed % len(profiles)], seed)
        assert kind is None, f"--profile {profile} --seed {seed}"
        seen.update(world.seen)
    assert not {what: seen[what] for what, least in events.items() if seen[what] < least}


@pytest.mark.long
@pytest.mark.parametrize("profile", ["serializable", "all"])
def test_histories_with_all_optimisations_hold(profile: str) -> None:
    tally = campaign(frozenset(), range(500, 500 + 400 * SCALE), profile=profile)
    assert not tally.bad, f"{tally.violations}, first with seed {tally.first_seed}"


@pytest.mark.parametrize("name", [name for name, clause in CLAUSES.items() if clause.counterexample != "redundant"])
def test_a_history_is_right_with_a_clause_and_wrong_without_it(name: str) -> None:
    profile, example = CLAUSES[name]

    def violation(*off: str) -> str | None:
        if example.isdigit():
            return history(profile, int(example), frozenset(off))[0]
        return (vars(scenarios) | vars(follower_scenarios))[example](off)

    assert violation() is None
    assert violation(name) is not None


def test_a_split_needs_one_of_its_two_checks() -> None:
    assert campaign(clauses_of("split_latch+split_fits_at_apply"), range(500), stop=1, profile="plain").bad


def test_the_table_has_every_clause_of_the_model() -> None:
    texts = [path.read_text(encoding="utf-8") for path in Path(__file__).parent.glob("*.py")]
    # A separate model has its own RULES.
    source = "".join(text for text in texts if "\nRULES" not in text)
    assert set(re.findall(r'"(\w+)"\)? (?:not )?in [\w.]*off\b', source)) - CLAUSES.keys() == set()


def test_the_same_seed_gives_the_same_history() -> None:
    first, second = (history("all", 7, frozenset({"refresh"})) for _ in range(2))
    assert first[0] == second[0]
    assert first[1].clock == second[1].clock
    assert [client.told for client in first[2]] == [client.told for client in second[2]]


def test_an_unknown_clause_is_an_error() -> None:
    with pytest.raises(ValueError, match="no such clause: refesh"):
        clauses_of("read_cache+refesh")
