"""A replayed transaction is strictly serializable as its last attempt, and is not without one of the rules."""

import pytest

from tests.model.replaying import RULES, violations


def test_replayed_histories_hold() -> None:
    kinds, events = violations(frozenset(), 400)
    assert not kinds
    assert min(events["replay commits"], events["replay differs"], events["replay under the same id"]) >= 20, events


@pytest.mark.parametrize("rule", RULES)
def test_a_rule_taken_away_is_noticed(rule: str) -> None:
    assert violations(frozenset({rule}), 1000, stop=1)[0]
