"""Migrations lose no write with all rules, and do without any one of them."""

import pytest

from tests.model.replicated_locks import first_broken
from tests.model.schema_changes import RULES, Migrations
from tests.seeds import counts


@pytest.mark.parametrize("histories", counts(quick=40, long=300))
def test_all_rules_suffice(histories):
    assert first_broken(Migrations, frozenset(), range(histories)) is None


@pytest.mark.parametrize("rule", RULES)
def test_each_rule_is_needed(rule):
    assert first_broken(Migrations, frozenset({rule}), range(100)) is not None, RULES[rule]
