"""The caches of rows change no answer with all rules, and do without any one of them."""

import pytest

from tests.model.replicated_locks import first_broken
from tests.model.row_cache import RULES, CachedStores
from tests.seeds import counts


@pytest.mark.parametrize("histories", counts(quick=50, long=500))
def test_all_rules_suffice(histories: int) -> None:
    assert first_broken(CachedStores, frozenset(), range(histories)) is None


@pytest.mark.parametrize("rule", RULES)
def test_each_rule_is_needed(rule: str) -> None:
    assert first_broken(CachedStores, frozenset({rule}), range(50)) is not None, RULES[rule]
