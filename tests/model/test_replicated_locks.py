"""Advisory locks and table locks exclude each other with all rules, and not without any one of them."""

import pytest

from tests.model.replicated_locks import RULES, Leases, Watches, first_broken
from tests.seeds import counts


@pytest.mark.parametrize("histories", counts(quick=20, long=300))
@pytest.mark.parametrize("model", [Leases, Watches])
def test_all_rules_suffice(model: type[Leases] | type[Watches], histories: int) -> None:
    assert first_broken(model, frozenset(), range(histories)) is None


@pytest.mark.parametrize("rule", RULES)
def test_each_rule_is_needed(rule: str) -> None:
    assert first_broken(Leases if rule.startswith("lock") else Watches, frozenset({rule}), range(300)) is not None, RULES[rule]
