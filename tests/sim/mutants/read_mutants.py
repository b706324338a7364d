"""Planted faults in latched reads and read leases (rules 62 and 63), which `read_sim` must find: `make mutants`."""

from dataclasses import dataclass

import pytest
from msgspec.structs import replace

from dsdb.store.concurrency.latches import Latches
from dsdb.store.leases import read_leases
from dsdb.store.leases.read_leases import ReadLeases
from dsdb.store.replica import read_latches
from dsdb.store.shared.messages import ReadLeaseStep
from dsdb.txn.isolation.read_snapshot import LatchedSnapshot
from tests.sim.features import read_sim
from tests.sim.mutants import node_mutants


def read_latches_are_not_recorded(patch: pytest.MonkeyPatch) -> None:
    """A read latch is lifted without an entry in the timestamp cache (rule 62)."""
    patch.setattr(read_latches, "_note_read", lambda *_: None)


def latched_reads_pass_writers(patch: pytest.MonkeyPatch) -> None:
    """A key that a writer has latched gets a read latch (rule 62)."""
    patch.setattr(Latches, "has_writer", lambda *_: False)


def latched_replies_are_not_compared(patch: pytest.MonkeyPatch) -> None:
    """A query takes latched rows that have no timestamp in common (rule 62)."""
    add = LatchedSnapshot.add
    patch.setattr(LatchedSnapshot, "add", lambda self, reply: add(self, replace(reply, ts=1)))


def holders_keep_revoked_leases(patch: pytest.MonkeyPatch) -> None:
    """A holder goes on reading after its release (rule 63)."""
    patch.setattr(ReadLeases, "_release", lambda *_: None)


def followers_forget_their_grants(patch: pytest.MonkeyPatch) -> None:
    """Only the leaseholder keeps a grant, and a holder ignores a new term (rule 63)."""
    grant = ReadLeases._grant

    def only_as_leader(self, holder, asked):
        replica = self._replicas.get(asked.range_id)
        is_leader = replica is not None and replica.is_leader
        return grant(self, holder, asked) if is_leader else replace(asked, step=ReadLeaseStep.PROMISE, duration_s=0.75)

    patch.setattr(ReadLeases, "_grant", only_as_leader)
    patch.setattr(read_leases, "_is_current", lambda replica, lease: replica.raft.log.applied >= lease.index)


def holders_read_before_they_have_applied(patch: pytest.MonkeyPatch) -> None:
    """A holder ignores the log index of its lease (rule 63)."""
    is_current = read_leases._is_current
    patch.setattr(read_leases, "_is_current", lambda replica, lease: is_current(replica, replace(lease, index=0)))


def read_leases_outlast_their_grants(patch: pytest.MonkeyPatch) -> None:
    """A holder counts a grant four times as long (rule 63)."""
    take = ReadLeases._take_answer
    patch.setattr(ReadLeases, "_take_answer", lambda self, *given: take(self, *given[:2], replace(given[2], duration_s=3.0)))


@dataclass(frozen=True)
class ReadMutant(node_mutants.Mutant):
    """A fault that the clients of `read_sim` show."""

    kind: type | None = None

    def run(self, seed: int) -> None:
        read_sim.simulate(seed, faults=self.faults, kind=self.kind)


MUTANTS = (
    ReadMutant(read_latches_are_not_recorded, ("transfer",)),
    ReadMutant(latched_reads_pass_writers, ("transfer",)),
    ReadMutant(latched_replies_are_not_compared, ("storm",)),
    ReadMutant(holders_keep_revoked_leases, ("transfer",)),
    ReadMutant(followers_forget_their_grants, ("storm",)),
    ReadMutant(holders_read_before_they_have_applied, read_sim.CALM),
    ReadMutant(read_leases_outlast_their_grants, read_sim.CALM, kind=read_sim.LostRevocations),
)
