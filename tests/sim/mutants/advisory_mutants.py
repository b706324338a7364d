"""Planted faults in locks and migrations (rules 43, 44, 49 and 50), which `advisory_sim` and `migration_sim` must find: `make mutants`."""

from dataclasses import dataclass

import pytest

from dsdb.jobs import abandoned_locks
from dsdb.sql.catalog import compatibility
from dsdb.sql.ddl.core import locks as changes
from dsdb.sql.locks.keeper import LockKeeper
from dsdb.sql.locks.session_locks import SessionLocks
from dsdb.sql.locks.watches import Watches
from dsdb.sql.statements.transactions import session_transaction
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from tests.sim.features import advisory_sim, migration_sim
from tests.sim.mutants import node_mutants


async def _nothing(*_: object) -> None:
    """Stand in for a step."""


async def _as_wanted(_locks: SessionLocks, _catalog: object, wanted: Timestamp = MAX_TIMESTAMP) -> Timestamp:
    return wanted


def sessions_outlive_their_lease(patch: pytest.MonkeyPatch) -> None:
    """A node that cannot renew its lease on locks does not end its sessions."""
    patch.setattr(LockKeeper, "check", lambda _: None)


def leases_are_revoked_by_timestamps_alone(patch: pytest.MonkeyPatch) -> None:
    """A lease on locks is revoked as soon as it has expired, however fast the oracle's time runs."""
    patch.setattr(abandoned_locks, "SILENT_S", 0.0)


def holders_commit_without_a_deadline(patch: pytest.MonkeyPatch) -> None:
    """A session commits after its node's lease on locks has expired."""
    patch.setattr(SessionLocks, "deadline_under", _as_wanted)


def claims_of_dead_nodes_stay(patch: pytest.MonkeyPatch) -> None:
    """A revoked lease is deleted without its claims."""
    patch.setattr(abandoned_locks.AbandonedLocks, "_remove_claims", _nothing)


def open_transactions_ignore_watches(patch: pytest.MonkeyPatch) -> None:
    """A transaction that wrote a table before its watch stores no lock, and commits without one."""
    patch.setattr(Watches, "sessions", property(lambda _: tuple, lambda *_: None), raising=False)
    patch.setattr(session_transaction, "take_implicit", _nothing)
    patch.setattr(SessionLocks, "deadline_under", _as_wanted)


def migrations_take_no_locks(patch: pytest.MonkeyPatch) -> None:
    """A schema change in postgres mode copies rows while others write them."""
    patch.setattr(changes, "_takes_locks", lambda _: False)


def writes_outlive_renames(patch: pytest.MonkeyPatch) -> None:
    """An open transaction commits to a table or column that no longer has the name that it used."""
    patch.setattr(compatibility, "_keeps_names", lambda used, present: True)


@dataclass(frozen=True)
class MigrationMutant(node_mutants.Mutant):
    """A fault that the clients of `migration_sim` show."""

    def run(self, seed: int) -> None:
        migration_sim.simulate(seed, faults=self.faults, outages=("partition",))


@dataclass(frozen=True)
class LockMutant(node_mutants.Mutant):
    """A fault that the clients of `advisory_sim` show."""

    outages: tuple[str, ...] = advisory_sim.OUTAGES

    def run(self, seed: int) -> None:
        advisory_sim.simulate(seed, faults=self.faults, outages=self.outages)


MUTANTS = (
    LockMutant(sessions_outlive_their_lease, ("transfer",), seeds=40, outages=("partition",)),
    LockMutant(leases_are_revoked_by_timestamps_alone, ("transfer",), seeds=40, outages=("fast oracle",)),
    LockMutant(holders_commit_without_a_deadline, ("transfer",), seeds=40, outages=("stopped clock",)),
    LockMutant(claims_of_dead_nodes_stay, ("transfer",), seeds=40, outages=("power",)),
    LockMutant(open_transactions_ignore_watches, ("transfer",), seeds=40),
    MigrationMutant(migrations_take_no_locks, ("transfer",), seeds=40),
    MigrationMutant(writes_outlive_renames, ("transfer",), seeds=40),
)
