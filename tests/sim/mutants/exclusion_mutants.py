"""Planted faults in EXCLUDE constraints (rule 56), which `exclusion_sim` must find: `make mutants`."""

from dataclasses import dataclass

import pytest

from dsdb.sql.execute.writes import exclusions
from dsdb.sql.table.exclusion.intervals import Interval
from tests.sim.features import exclusion_sim
from tests.sim.mutants import node_mutants


def exclusions_trust_their_locks(patch: pytest.MonkeyPatch) -> None:
    """The commit does not check what the search for conflicts has read (rule 56)."""

    async def unchecked(search, execution):
        with execution.txn.checked(), execution.txn.unrecorded():
            return await search()

    patch.setattr(exclusions, "_lasting_conflict", unchecked)


def intervals_have_only_heads(patch: pytest.MonkeyPatch) -> None:
    """An interval has a place only in its first cell (rule 56)."""
    places = Interval.places
    patch.setattr(Interval, "places", lambda self: places(self)[:1])


@dataclass(frozen=True)
class ExclusionMutant(node_mutants.Mutant):
    """A fault that the clients of `exclusion_sim` show."""

    def run(self, seed: int) -> None:
        exclusion_sim.simulate(seed, faults=self.faults, outages=("partition",))


MUTANTS = (
    ExclusionMutant(exclusions_trust_their_locks, ("transfer",), seeds=40),
    ExclusionMutant(intervals_have_only_heads, ("transfer",), seeds=40),
)
