"""Listeners hear all notifications in commit order, or are disconnected.  Without any part of rule 45 they do not."""

import pytest

from tests.model.notifications import RULES, histories

FAULT_WITHOUT = {
    "fresh_commit": "order",
    "deadline": "missed",
    "since": "early",
    "read_recorded": "missed",
    "intents_decided": "missed",
    "sorted": "order",
    "timer": "missed",
    "age_checked": "missed",
    "age_checked_after": "missed",
    "decided_before_clear": "lost",
    "clear_recorded": "lost",
}
FIRST_SEEDS = {"deadline": 1_880}
"""Few histories need this rule, so these are tried first."""


def test_listeners_hear_everything_in_order_or_are_disconnected() -> None:
    seen = histories(frozenset(), range(500))
    assert set(seen) == {"heard", "disconnected"}, seen
    assert min(seen.values()) > 100


@pytest.mark.parametrize("rule", RULES)
def test_a_promise_breaks_without(rule: str) -> None:
    seeds = (FIRST_SEEDS.get(rule, 0), *range(0, 3_000, 20))
    assert any(histories(frozenset({rule}), range(seed, seed + 20))[FAULT_WITHOUT[rule]] for seed in seeds), RULES[rule]
