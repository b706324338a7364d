"""A node that has missed a change of the catalogue lets nobody use what that has withdrawn."""

import pytest

from tests.checkers.history import Violation
from tests.sim.features import missed_changes
from tests.sim.mutants import catalog_mutants


@pytest.mark.parametrize("seed", [8, *[pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2, 1007)]])
def test_statements_and_log_ins_obey_a_missed_change(seed: int) -> None:
    is_cut_off = missed_changes.OUTAGES[seed % 4] == "cut off"
    assert missed_changes.simulate(seed).events["outcome: 57P03" if is_cut_off else "outcome: 42501"] > 20


@pytest.mark.long
def test_a_seed_ends_whose_open_transactions_take_all_slots() -> None:
    missed_changes.simulate(779805331)
    assert missed_changes.simulate(779805332).events["outcome: 42501"] > 20


@pytest.mark.long
@pytest.mark.parametrize("mutant", catalog_mutants.MUTANTS, ids=lambda mutant: mutant.plant.__name__)
def test_the_search_finds_a_planted_fault(mutant: catalog_mutants.CatalogMutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant.plant(monkeypatch)
    with pytest.raises(Violation, match="has used an old catalogue"):
        mutant.run(1)
