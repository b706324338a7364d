"""Block intents among other rows keep the promises of single intents with all clauses of rule 48, and not without any one of them."""

import pytest

from tests.model.block_changes import RULES, random_steps, violation
from tests.seeds import counts

ROW_0 = "put A 0=put; commit A; resolve A"
SCENARIOS = {
    "block_rows_only": ("blocked", "lay A 0=put 2=put; look; look; put B 1=put"),
    "block_latch": ("update", "read W 0; lay W 0=put 1=put; read A 0; put A 0=put; commit A; resolve A; look; look; commit W"),
    "block_above_reads": ("past", "read A 2; read B 0; lay A 0=put; look; commit A"),
    "block_above_versions": ("order", "read B 2; put A 0=insert; commit A; resolve A; lay B 0=put; look; commit B"),
    "block_checked": ("update", f"read W 0; {ROW_0}; lay W 0=put; look; commit W"),
    "block_absent": ("order", f"{ROW_0}; lay B 0=insert; look; commit B"),
    "block_foreign": ("order", "put A 0=insert; lay B 0=insert; look; commit A; commit B"),
    "block_foreign_first": (
        "update",
        "read W 1; lay A 0=put 1=put; look; look; commit A; lay W 1=put; resolve A; merge; merge; merge; look; commit W",
    ),
    "block_own_single": ("own", "put A 0=put; lay A 0=put; look; read A 0"),
    "block_without_rows": ("zombie", "put B 0=put; savepoint A; lay A 0=put; look; undo A; abort B; resolve B; copy 1; look; commit A"),
    "block_taken": ("zombie", "lay A 0=put; look; put A 0=put; commit A"),
    "block_kept": ("lost", "lay A 0=put; look; savepoint A; put A 0=put; undo A; commit A"),
    "block_mark": ("lost", "lay A 0=put; look; savepoint A; lay A 0=put; look; undo A; commit A"),
    "block_earlier": ("lost", "lay A 0=put; look; lay A 0=put; look; commit A; resolve A; merge; copy 0; look"),
    "block_rollback": ("zombie", "savepoint A; lay A 0=put; look; undo A; commit A"),
    "block_rollback_stays": ("zombie", "savepoint A; lay A 0=put; look; undo A; copy 0; look; commit A"),
    "block_not_exclusive": ("zombie", "lay A 0=insert 1=insert; put A 1=delete; commit A"),
    "block_own_read": ("own", "lay A 0=put; look; read A 0"),
    "block_committed_read": ("past", "lay A 0=put; look; commit A; read B 0"),
    "block_refresh": ("order", "read A 0; read C 1; lay B 0=put; look; commit B; put A 1=put; commit A"),
    "block_writer": ("order", "lay A 0=put; look; commit A; put B 0=insert; commit B"),
    "block_voided": ("zombie", "savepoint A; lay A 0=put; look; undo A; commit A; resolve A; merge; copy 0; look"),
    "block_merge_first": ("lost", "lay A 0=put 1=put; look; look; commit A; resolve A; merge; crash"),
    "block_merge_once": ("twice", "lay A 0=put; look; commit A; resolve A; merge; crash"),
    "block_filter_old": ("phantom", f"read C 2; {ROW_0}; scan B; put C 0=delete; commit C; read D 1; lay B 1=put; look; commit B"),
    "block_filter_new": ("phantom", f"scan B; {ROW_0}; read D 1; lay B 1=put; look; commit B"),
}
"""Clause → the kind of violation without it, and a history that has it."""


@pytest.mark.parametrize("histories", counts(quick=300, long=2_000))
def test_all_clauses_suffice(histories: int) -> None:
    assert [seed for seed in range(histories) if violation(random_steps(seed), frozenset())] == []


@pytest.mark.parametrize("rule", RULES)
def test_each_clause_is_needed(rule: str) -> None:
    kind, steps = SCENARIOS[rule]
    assert violation(steps.split("; "), frozenset()) is None
    assert violation(steps.split("; "), frozenset({rule})) == kind, RULES[rule]
