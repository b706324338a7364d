"""Random histories are right with all rules and show violations without one.  Rare events and written scenarios happen as expected."""

from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from tests.model import early_intents
from tests.model.campaign import campaign, rules_of
from tests.model.history import history
from tests.model.rules import RULES
from tests.model.scenarios import SCENARIOS

SEEDS = range(2500)

AT_LEAST = {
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

CAUGHT_WITHIN_HISTORIES = {
    "oracle_mark": 400,
    "read_cache": 200,
    "read_latch": 200,
    "lease_low_water": 400,
    "one_bump_local": 400,
    "refresh": 200,
    "prewrite_checks": 400,
    "stage_at_or_below": 200,
    "recover_staging": 200,
    "recover_prevent": 600,
    "resolve_after_record": 400,
    "remove_tombstone": 600,
    "split_latch+split_fits_at_apply": 600,
    "split_record_home": 1500,
    "flush_first_ts": 600,
    "flush_two_rounds": 400,
    "savepoint_undo": 200,
    "mark_read": 200,
    "mark_kept": 200,
    "mark_layers": 200,
    "full_verdicts": 1000,
    "node_checks": 200,
    "node_recovers": 600,
    "certain_all_applied": 200,
    "carried_after_record": 400,
    "carried_confirmed": 200,
    "newest_intents": 400,
    "newest_given_back": 600,
    "level_statement": 600,
    "level_nested": 600,
    "level_written": 200,
    "level_low": 600,
    "level_carried_intent": 600,
    "level_flush_checked": 600,
    "exist_refresh": 400,
    "exist_gateway": 400,
}
"""Removed rule → number of histories from seed 0 that suffice to find a violation."""
FIRST_SEEDS = {
    "resolve_after_record": 158,
    "remove_tombstone": 359,
    "split_record_home": 972,
    "full_verdicts": 714,
    "node_recovers": 382,
    "carried_after_record": 181,
    "newest_given_back": 225,
    "level_statement": 259,
    "level_low": 155,
    "level_carried_intent": 503,
}
"""Few histories need these rules, so these are tried first."""


def test_histories_hold_and_rare_events_happen() -> None:
    tally = campaign(frozenset(), SEEDS)
    assert not tally.bad, f"{tally.violations}, first with seed {tally.first_seed}"
    assert tally.done == len(SEEDS)
    too_few = {what: tally.seen[what] for what, least in AT_LEAST.items() if tally.seen[what] < least}
    assert not too_few, too_few


def test_histories_of_mixed_levels_hold() -> None:
    tally = campaign(frozenset(), range(500), is_mixed=True)
    assert not tally.bad, f"{tally.violations}, first with seed {tally.first_seed}"
    assert min(tally.seen[what] for what in ("checks settled", "existence refreshed", "flushed commit", "statement run again")) >= 5


@pytest.mark.parametrize(("rule", "histories"), CAUGHT_WITHIN_HISTORIES.items())
def test_a_rule_taken_away_is_noticed(rule: str, histories: int) -> None:
    off = rules_of(rule)
    assert any(history(seed, off)[0] for seed in (FIRST_SEEDS.get(rule, 0), *range(histories)))


def test_the_same_seed_gives_the_same_history() -> None:
    first, second = (history(7, frozenset({"refresh"})) for _ in range(2))
    assert first[0] == second[0]
    assert first[1].clock == second[1].clock
    assert [client.told for client in first[2]] == [client.told for client in second[2]]


def test_an_unknown_rule_is_an_error() -> None:
    with pytest.raises(ValueError, match="no such rule: refesh"):
        rules_of("read_cache+refesh")


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_a_scenario_goes_right_with_all_rules_and_wrong_without_one(scenario: Callable[[Iterable[str]], str | None]) -> None:
    assert scenario(()) is None
    for rule in SCENARIOS[scenario]:
        assert rule in RULES
        assert scenario({rule}) is not None, RULES[rule]


def test_intents_laid_early() -> None:
    assert early_intents.violations(frozenset(), 1500) == (0, None)
    for off in ({"refresh"}, {"refresh_intents"}, {"refresh_cache"}, {"push"}):
        assert early_intents.violations(frozenset(off), 1500, stop=1)[0] == 1, off


def test_every_rule_has_its_costs() -> None:
    costs = (Path(__file__).parent / "costs.md").read_text()
    assert not [rule for rule in RULES if f"| `{rule}` |" not in costs]
    assert RULES.keys() >= {rule for rules in SCENARIOS.values() for rule in rules}
