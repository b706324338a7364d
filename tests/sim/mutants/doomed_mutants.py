"""Planted faults in the confirmation of flushed writes (rule 68), which `doomed_sim` must find: `make mutants`."""

from dataclasses import dataclass

import pytest

from dsdb.txn import KvTransaction, flushing
from tests.sim.features import doomed_sim
from tests.sim.mutants import node_mutants


async def _confirm_nothing(_: object) -> None:
    pass


def intents_are_never_confirmed(patch: pytest.MonkeyPatch) -> None:
    """A transaction goes on reading after others have aborted it (rule 68)."""
    patch.setattr(flushing.FlushedWrites, "confirm_intents", _confirm_nothing)


def fragments_do_not_confirm_intents(patch: pytest.MonkeyPatch) -> None:
    """The rows of fragments leave an aborted transaction (rule 68)."""
    patch.setattr(KvTransaction, "confirm_intents", _confirm_nothing)


def confirmations_outlast_the_silence(patch: pytest.MonkeyPatch) -> None:
    """A gateway trusts its record for longer than others wait for a heartbeat (rule 68)."""
    patch.setattr(flushing, "TRUSTED_S", 12.0)


@dataclass(frozen=True)
class DoomedMutant(node_mutants.Mutant):
    """A fault that the clients of `doomed_sim` show."""

    def run(self, seed: int) -> None:
        doomed_sim.simulate(seed, faults=self.faults)


MUTANTS = tuple(
    DoomedMutant(plant, ("transfer",), seeds=60)
    for plant in (intents_are_never_confirmed, fragments_do_not_confirm_intents, confirmations_outlast_the_silence)
)
