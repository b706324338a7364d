"""Plants faults in the product, and checks that a test notices them."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.sim.mutants.change_mutants import rewrite

Plant = Callable[[pytest.MonkeyPatch], None]


def undoes_a_fix(test: Callable[[], None]) -> Callable[[], None]:
    """Mark a test that plants a fixed fault again.  With `planted` in its name, `make coverage` leaves it out."""
    return pytest.mark.long(pytest.mark.plants_failures(test))


def undo(function: Callable[..., Any], fixed: str, faulty: str) -> Plant:
    return lambda patch: rewrite(patch, function, (fixed, faulty))


def failure_of(run: Callable[[], object], plant: Plant) -> BaseException | None:
    with pytest.MonkeyPatch.context() as patch:
        plant(patch)
        try:
            run()
        except (Exception, BaseExceptionGroup, pytest.fail.Exception) as error:
            if pytest.RaisesGroup(NameError, flatten_subgroups=True, allow_unwrapped=True).matches(error):
                raise  # the planted code is out of date
            return error
    return None


def check_guard(plant: Plant, run: Callable[[], object]) -> None:
    """Check that a test fails with a planted fault, and passes without it."""
    assert failure_of(run, plant) is not None, "the test does not notice the fault"
    run()


async def nothing(*_: object) -> None:
    """Stand in for a step that a mutant leaves out."""
