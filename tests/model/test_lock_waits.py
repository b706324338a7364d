"""All transactions end with all rules of waiting, and none restarts without need.  Without one of these rules, some do not."""

import pytest

from tests.model.lock_waits import RULES, faults

FAULTS = {
    "search": ("starved", 0),
    "search_twice": ("false", 1),
    "search_youngest": ("second", 2),
    "search_intents": ("starved", 17),
    "silent": ("starved", 5),
    "queue_by_rank": ("starved", 20),
    "writes_wait": ("overtaken", 0),
    "writes_lock": ("starved", 66),
    "recover_younger": ("starved", 5),
}
"""Removed rule → the fault, and a seed that shows it."""


def test_every_transaction_ends_and_only_deadlocks_have_victims() -> None:
    bad, first, seen = faults(frozenset(), range(40))
    assert not bad, f"first with seed {first}"
    too_few = {what: seen[what] for what in ("blocked", "crash", "lease moved", "recovered", "timeout", "victim") if seen[what] < 30}
    assert not too_few, too_few
    assert seen["ended"] > 5000


@pytest.mark.parametrize("rule", FAULTS)
def test_a_fault_appears_without(rule: str) -> None:
    fault, seed = FAULTS[rule]
    assert faults(frozenset({rule}), range(seed, seed + 1))[0] == {fault: 1}, RULES[rule]
