"""A sample of the explorer's cases passes, and the explorer finds the faults that dsdb once had."""

import pytest

from dsdb.jobs.runner import JobRunner
from tests.checkers.history import Violation
from tests.sim.explorer.cases import cases_of, run_case
from tests.sim.explorer.choice import chosen_cases
from tests.sim.explorer.mutants import MUTANTS
from tests.sim.explorer.subjects import SUBJECTS

pytestmark = pytest.mark.plants_failures

SAMPLED_CASES = 3
"""Of each subject."""
FOUND = (
    "analyze / chunk of survey in Surveyor._ask #2 / pause",
    "backup / outside: finish the manifest #1 / cancel",
    "backup / outside: after the manifest #1 / disk",
    "restore / Commit in Restore.unpublished #1 / move",
    "renew statistics / Scan in Statistics._read_changed / pause",
    "add unique / LockedRead in _take_together #1 / cut off",
)
"""The cases that have found a fault, as patterns."""


def test_each_kind_of_job_has_a_subject():
    covered = {kind for subject in SUBJECTS.values() for kind in subject.jobs}
    assert {kind.__name__ for kind in JobRunner.__subclasses__() if kind.__module__.startswith("dsdb.") and kind not in covered} == set()


def test_a_name_repeats_its_case():
    [case] = chosen_cases(["large transaction / Stage / cut off"])
    assert str(case) == "large transaction / Stage in SessionTransactions._commit_writes #1 / cut off"
    assert run_case(case) == run_case(case)


@pytest.mark.long
@pytest.mark.parametrize("name", SUBJECTS)
def test_a_sample_of_the_cases(name):
    cases = cases_of(SUBJECTS[name])
    for at in range(SAMPLED_CASES):
        run_case(cases[(2 * at + 1) * len(cases) // (2 * SAMPLED_CASES)])


@pytest.mark.long
@pytest.mark.parametrize("pattern", FOUND)
def test_the_cases_that_have_found_a_fault(pattern):
    cases = list(chosen_cases([pattern]))
    assert cases, "the step has a new name: see --list"
    for case in cases:
        run_case(case)


@pytest.mark.long
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.plant.__name__)
def test_a_case_fails_without_a_fix(mutant, monkeypatch):
    cases = list(chosen_cases([mutant.cases]))
    mutant.plant(monkeypatch)
    with pytest.raises(Violation, match=mutant.symptom):  # noqa: PT012 (any of the cases)
        for case in cases:
            run_case(case)
