"""Faults that dsdb once had, each with cases of the explorer that find it when its fix is undone."""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from tests.sim import doomed_mutants


class Mutant(NamedTuple):
    """cases: a pattern as `make explore` takes it.  One of its cases must fail with a message that has `symptom`."""

    plant: Callable[[pytest.MonkeyPatch], None]
    cases: str
    symptom: str


MUTANTS = (Mutant(doomed_mutants.intents_are_never_confirmed, "large transaction / Scan / pause", "has missed its own writes"),)
