"""Histories are right with all clauses, and each clause has one that is wrong without it."""

import re
from collections import Counter
from pathlib import Path

import pytest

from dsdb.kv.shortcuts import Shortcuts
from tests.model import block_scenarios, follower_scenarios, scenarios
from tests.model.campaign import campaign
from tests.model.clauses import CLAUSES, clauses_of
from tests.model.history import history
from tests.seeds import SCALE

PAGES = Path(__file__).parents[2] / "docs" / "internals"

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
BLOCK_EVENTS = dict.fromkeys(("block rolled back", "exclusive block", "row left out", "row merged ahead"), 30) | {
    "change filtered out": 2,
    "committed block read": 3,
}
STORAGE_EVENTS = dict.fromkeys(("Raft snapshot", "dead key skipped", "large value removed", "row cache hit", "span cache hit"), 100)
WAIT_EVENTS = dict.fromkeys(("flushed commit", "lease moved", "lock not confirmed", "lock timeout", "recovery aborts", "victim"), 30)
LONG_HISTORIES = {"serializable": 400, "all": 400, "blocks": 200, "storage": 50, "lock_leases": 300, "watches": 300, "migrations": 300}


@pytest.mark.long
@pytest.mark.parametrize(
    ("profiles", "histories", "events"),
    [
        (("plain", "plain", "nodes"), 2500, COMMIT_EVENTS),
        (("levels", "levels", "borrowed"), 500, LEVEL_EVENTS),
        (("replays",), 400, REPLAY_EVENTS),
        (("latched", "leased", "speculative", "serializable", "all"), 500, OPTIMISATION_EVENTS),
        (("blocks", "blocks", "weak_blocks"), 300, BLOCK_EVENTS),
        (("storage",), 50, STORAGE_EVENTS),
        (("waits",), 150, WAIT_EVENTS),
        (("positions", "exclusion"), 60, {"commit at a node": 10}),
        (("sequences",), 600, {"value": 3000}),
        (("notifications",), 500, {"heard": 100, "disconnected": 100}),
        (("lock_leases", "watches", "migrations", "migrations", "catalogue"), 100, {"change committed": 30, "row routed": 100}),
    ],
    ids=["commits", "levels", "replays", "optimisations", "blocks", "storage", "waits", "rows", "sequences", "notifications", "catalogue"],
)
def test_histories_hold_and_rare_events_happen(profiles: tuple[str, ...], histories: int, events: dict[str, int]) -> None:
    seen = Counter[str]()
    for seed in range(histories):
        kind, world, _ = history(profile := profiles[seed % len(profiles)], seed)
        assert kind is None, f"--profile {profile} --seed {seed}"
        seen.update(world.seen)
    assert not {what: seen[what] for what, least in events.items() if seen[what] < least}


@pytest.mark.long
@pytest.mark.parametrize("profile", LONG_HISTORIES)
def test_further_histories_hold(profile: str) -> None:
    tally = campaign(frozenset(), range(500, 500 + LONG_HISTORIES[profile] * SCALE), profile=profile)
    assert not tally.bad, f"{tally.violations}, first with seed {tally.first_seed}"


@pytest.mark.parametrize("name", [name for name, clause in CLAUSES.items() if clause.counterexample != "redundant"])
def test_a_history_is_right_with_a_clause_and_wrong_without_it(name: str) -> None:
    _, profile, example = CLAUSES[name]

    def violation(*off: str) -> str | None:
        if example.isdigit():
            return history(profile, int(example), frozenset(off))[0]
        return (vars(scenarios) | vars(block_scenarios) | vars(follower_scenarios))[example](off)

    assert violation() is None
    assert violation(name) is not None


@pytest.mark.parametrize(
    ("names", "seed"),
    [("split_latch+split_fits_at_apply", 33), ("one_applied_once+one_decided_at_apply", 8), ("one_applied_once+one_error_refused", 319)],
)
def test_one_of_two_clauses_is_needed(names: str, seed: int) -> None:
    assert history("plain", seed, clauses_of(names))[0] is not None


def test_the_table_has_every_clause_of_the_model() -> None:
    source = "".join(path.read_text(encoding="utf-8") for path in Path(__file__).parent.rglob("*.py"))
    assert set(re.findall(r'"(\w+)"\)? (?:not )?in [\w.]*off\b', source)) - CLAUSES.keys() == set()


def test_every_rule_of_the_pages_has_a_clause_with_a_counterexample() -> None:
    text = "".join(page.read_text(encoding="utf-8") for page in PAGES.glob("rules*.md"))
    numbers = sorted(int(number) for number in re.findall(r"^\*\*(\d+)\. ", text, re.MULTILINE))
    assert numbers == sorted({clause.rule for clause in CLAUSES.values() if clause.counterexample != "redundant"})


def test_every_optimisation_has_a_timeline_an_argument_and_its_switch() -> None:
    text = (PAGES / "rules-optimisations.md").read_text(encoding="utf-8")
    sections = [section for section in text.split("\n## ")[1:] if not section.startswith("Choices")]
    parts = "```text", "**Why it is safe.**", "**Switch.**"
    assert [(section.splitlines()[0], part) for section in sections for part in parts if part not in section] == []
    assert set(re.findall(r"`enable_(\w+)`", text)) == set(Shortcuts.__struct_fields__)


def test_the_same_seed_gives_the_same_history() -> None:
    first, second = (history("all", 7, frozenset({"refresh"})) for _ in range(2))
    assert first[0] == second[0]
    assert first[1].clock == second[1].clock
    assert [client.told for client in first[2]] == [client.told for client in second[2]]


def test_an_unknown_clause_is_an_error() -> None:
    with pytest.raises(ValueError, match="no such clause: refesh"):
        clauses_of("read_cache+refesh")
