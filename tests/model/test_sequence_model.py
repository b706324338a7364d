"""With all parts of rule 42, values are unique and in order.  Without one of them, some are not."""

import pytest

from tests.model.sequences import RULES, history


def test_values_are_unique_and_in_order() -> None:
    found = [history(seed, frozenset()) for seed in range(600)]
    assert [(seed, wrong) for seed, (wrong, _) in enumerate(found) if wrong] == []
    assert sum(answers for _, answers in found) > 3000


@pytest.mark.parametrize("rule", RULES)
def test_some_are_not_without(rule: str) -> None:
    assert any(history(seed, frozenset({rule}))[0] for seed in range(5000)), RULES[rule]
