"""Read leases: a follower, or a store with a copy, reads the present without a message (rule 63).

    holder                                every other replica
      ask ──────────────────────────────▶ grant: a read latch on the key, for some time
      take_answer; reads once all have ◀─
      release ◀────────────────────────── blocks: a writer has met the grant of the replica that leads now
              ──────────────────────────▶ end_if_free: after all releases or expirations, the latch is recorded as in rule 62

Each key stands for an index.  Time is the count of events.  Compare `dsdb/store/leases/read_leases.py`.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.model.leaseholder import Range
from tests.model.replicas import Replica, Replicas
from tests.model.state import WAIT

Holder = Replica | None
"""None is a store without a replica."""


class Copy(NamedTuple):
    """The rows that came with a grant of the leaseholder, and the term and log index of that grant."""

    state: Range
    term: int
    index: int


@dataclass(eq=False)
class Round:
    """One request of a holder to the other replicas, and the lease that their answers make."""

    holder: Holder
    key: str
    until: int
    missing: list[Replica]
    term: int = 0
    """0 asks the leaseholder for a copy."""
    generation: int = 0
    index: int | None = None
    """From the leaseholder's answer."""
    copy: Copy | None = None


@dataclass(eq=False)
class Grant:
    """The read latch on one key at one replica."""

    holders: dict[Holder, int] = field(default_factory=dict)
    """With their expirations; 0 after a release."""
    is_revoked: bool = False
    term: int = 0
    index: int = 0
    """The applied index at the first grant as the leaseholder of `term`."""


class ReadLeases(Replicas):
    """Both sides of the exchange, for one range."""

    def __init__(self, rg: Range) -> None:
        super().__init__(rg)
        self.rounds: dict[tuple[Holder, str], list[Round]] = {}
        self.leases: dict[tuple[Holder, str], Round] = {}
        self.copies: dict[str, Copy] = {}
        self.grants: dict[tuple[Replica, str], Grant] = {}
        self.barred: dict[Replica, int] = {}
        """Restarted replicas, and when their forgotten grants have expired."""

    # ---- The holder ----

    def ask(self, holder: Holder, key: str) -> Round:
        """Begin a round."""
        one = Round(holder, key, self.world.clock + self.world.grant_ticks, [self.leader])
        self.rounds.setdefault((holder, key), []).append(one)
        if holder is None:
            one.copy = self.copies.get(key)
        self.send_round(one, holder or one.copy, holder)
        return one

    def send_round(self, one: Round, view: Replica | Copy | None, but: Holder) -> None:
        """Ask the members that the holder knows, in the term that it knows."""
        if view is not None:
            one.term, one.generation = view.term, view.state.generation
            members = [self.leader] if "grant_all" in self.off else view.state.members
            one.missing = [replica for replica in members if replica is not but]
        for replica in one.missing:
            self.world.post(self.grant, replica, one, one.term, one.generation)

    def take_answer(self, sender: Replica, one: Round, index: int | None, copy: Copy | None) -> None:
        if one not in self.rounds.get((one.holder, one.key), ()) or sender not in one.missing:
            return
        if one.copy and index not in (None, one.copy.index) and "copy_same_index" not in self.off:
            self.copies.pop(one.key, None)
            return
        one.missing.remove(sender)
        if index is not None:
            one.index = index
        if copy:
            one.copy = self.copies[one.key] = copy
            self.send_round(one, copy, sender)
        if one.index is not None and not one.missing:
            if "holder_from_request" in self.off:
                one.until = self.world.clock + self.world.grant_ticks
            self.leases[one.holder, one.key] = one

    def readers(self, key: str) -> list[Range]:
        """Return the states from which holders may read a key now."""
        return [(lease.holder or lease.copy).state for lease in self.leases.values() if lease.key == key and self.is_valid(lease)]

    def is_valid(self, lease: Round) -> bool:
        holder, off = lease.holder, self.off
        if self.world.clock >= lease.until and "holder_expires" not in off:
            return False
        return holder is None or (
            (holder.term == lease.term or "holder_term" in off)
            and (holder.state.generation == lease.generation or "grant_generation" in off)
            and (holder.applied >= lease.index or "holder_applied" in off)
            and lease.key in holder.state.keys
        )

    def release(self, holder: Holder, key: str, sender: Replica, grant: Grant) -> None:
        self.leases.pop((holder, key), None)
        if "holder_drops_rounds" not in self.off:
            self.rounds.pop((holder, key), None)
        self.world.post(self.take_release, sender, holder, key, grant)

    # ---- The other replicas ----

    def grant(self, replica: Replica, one: Round, term: int, generation: int) -> None:
        """Answer a request.  A refusal is like a lost message."""
        rg, off, key, leads = self.range, self.off, one.key, replica is self.leader
        state, wants_copy = rg if leads else replica.state, term == 0
        if wants_copy:
            if not leads or (rg.undecided(key) and "copy_no_intent" not in off):
                return
        elif (replica.term != term and "grant_term" not in off) or (state.generation != generation and "grant_generation" not in off):
            return
        if leads and ((rg.latched((key,)) and "grant_no_writer" not in off) or (self.is_changing() and "grant_no_change" not in off)):
            return
        if key not in state.keys:
            return
        grant = self.grants.setdefault((replica, key), Grant())
        if grant.is_revoked and "grant_not_revoked" not in off:
            return
        grant.holders[one.holder] = self.world.clock + self.world.grant_ticks
        if leads and grant.term != replica.term and not (grant.term and "grant_index_of_term" in off):
            grant.term, grant.index = replica.term, self.applied
        copy = Copy(rg.visible_rows(), replica.term, grant.index) if wants_copy else None
        self.world.post(self.take_answer, replica, one, grant.index if leads else None, copy)

    def blocks(self, keys: Iterable[str]) -> bool:
        """Revoke the read leases of some keys at the leaseholder.  Return whether a holder may still read."""
        if self.leader in self.barred:
            if self.world.clock < self.barred[self.leader]:
                return True
            del self.barred[self.leader]
            if "restart_low_water" not in self.off:
                self.range.low = self.world.issue()
        granted = [key for key in keys if (self.leader, key) in self.grants]
        for key in granted:
            grant = self.grants[self.leader, key]
            if not grant.is_revoked:
                self.world.seen["read lease revoked"] += 1
                self.world.seen["read lease revoked by a later leader"] += grant.term != self.leader.term
                grant.is_revoked = True
                for holder in grant.holders:
                    self.world.post(self.release, holder, key, self.leader, grant)
            self.end_if_free(self.leader, key)
        return any((self.leader, key) in self.grants for key in granted) and "revoke_waits" not in self.off

    def take_release(self, replica: Replica, holder: Holder, key: str, revoked: Grant) -> None:
        if (grant := self.grants.get((replica, key))) and (grant is revoked or "release_names_grant" in self.off):
            grant.holders[holder] = 0
            self.end_if_free(replica, key)

    def end_if_free(self, replica: Replica, key: str) -> None:
        if max(self.grants[replica, key].holders.values()) <= self.world.clock:
            del self.grants[replica, key]
            # At a follower, the low water of its next lease covers the reads.
            if replica is self.leader and "revoke_recorded" not in self.off:
                self.range.add_read_latch([key])

    # ---- Faults and changes ----

    def restart(self, replica: Replica) -> None:
        super().restart(replica)
        for table in (self.grants, self.leases, self.rounds):
            for key in self.world.keys:
                table.pop((replica, key), None)
        is_exempt = "restart_waits" in self.off or (self.world.voters == 1 and "restart_only_replica" in self.off)
        if self.world.profile.read_leases and not is_exempt:
            self.barred[replica] = self.world.clock + self.world.grant_ticks

    def replace(self, gone: Replica) -> object:
        if "revoke_before_change" not in self.off and self.blocks(self.range.keys):
            return WAIT
        return super().replace(gone)


def renew_leases(at: dict[str, Range], key: str) -> Generator:
    """Ask for read leases on a key for a while, mostly for the same holder."""
    world = at[key].world
    holder = None
    for number in range(world.rng.choice((3, 10))):
        group = at[key].group
        if not number or world.chance(0.15) or holder not in (None, *group.followers()):
            holder = world.rng.choice((None, *group.followers()))
        if holder is None and world.chance(0.2):
            group.copies.pop(key, None)
        elif holder is not None and world.chance(0.6):
            group.send_append(holder)
        for replica, granted in list(group.grants):
            group.end_if_free(replica, granted)
        group.ask(holder, key)
        for _ in range(world.rng.choice((1, 4, 10))):
            yield None
