"""Planted faults in the checks of an old catalogue (rule 64), which `missed_changes` must find: `make mutants`."""

import pytest

from dsdb.session.server import SessionServer
from dsdb.sql.statements import executor
from tests.sim.features import missed_changes
from tests.sim.mutants import node_mutants


async def _nothing(*_: object) -> None:
    pass


def statements_begin_with_an_old_catalogue(patch: pytest.MonkeyPatch) -> None:
    """Only reads and commits check the catalogue's lease (rule 64)."""
    patch.setattr(executor, "confirm_catalog", _nothing)


def log_ins_are_not_checked_again(patch: pytest.MonkeyPatch) -> None:
    """A session that a cut-off node has admitted stays valid (rule 64)."""
    patch.setattr(SessionServer, "_check_again", _nothing)


class CatalogMutant(node_mutants.Mutant):
    """A fault that the sessions of `missed_changes` show."""

    def run(self, seed: int) -> None:
        missed_changes.simulate(seed)


MUTANTS = (CatalogMutant(statements_begin_with_an_old_catalogue, ()), CatalogMutant(log_ins_are_not_checked_again, ()))
