"""Reads without a timestamp fit the serial order with all rules, and do not without any one of them."""

import pytest

from tests.model.fenced_reads import RULES, FencedReads
from tests.model.replicated_locks import first_broken
from tests.seeds import counts

FIRST_SEEDS = {"record_lease": 1_004, "same_term": 1_269, "common_timestamp": 273, "own_term": 309, "new_replica": 609}
"""Few histories need these rules."""


@pytest.mark.parametrize("histories", counts(quick=200, long=1_300))
def test_all_rules_suffice(histories: int) -> None:
    assert first_broken(FencedReads, frozenset(), range(histories)) is None


@pytest.mark.parametrize("rule", RULES)
def test_each_rule_is_needed(rule: str) -> None:
    assert first_broken(FencedReads, frozenset({rule}), range(FIRST_SEEDS.get(rule, 0), 10_000)) is not None, RULES[rule]
