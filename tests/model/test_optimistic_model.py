"""Optimistic attempts and early commits at followers are safe with all their rules, and not without any one of them."""

import pytest

from tests.model.optimistic_writes import DURABLE_RULES, GUESS_RULES, EarlyCommits, OptimisticWrites
from tests.model.replicated_locks import first_broken
from tests.seeds import counts

MODELS = dict.fromkeys(GUESS_RULES, OptimisticWrites) | dict.fromkeys(DURABLE_RULES, EarlyCommits)


@pytest.mark.parametrize("model", [OptimisticWrites, EarlyCommits])
@pytest.mark.parametrize("histories", counts(quick=100, long=400))
def test_all_rules_suffice(model: type, histories: int) -> None:
    assert first_broken(model, frozenset(), range(histories)) is None


@pytest.mark.parametrize("rule", MODELS)
def test_each_rule_is_needed(rule: str) -> None:
    assert first_broken(MODELS[rule], frozenset({rule}), range(1_000)) is not None, (GUESS_RULES | DURABLE_RULES)[rule]
