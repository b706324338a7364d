"""The replicas of a range: their logs, elections, restarts and changes of members, and commits at followers (rule 66).

    leader ── Append(log, commit index) ──▶ follower: appends, syncs later, and applies to its own copy of the range
           ── Durable(index) ─────────────▶ applies the entries that both have synced, maybe before the leader does

Ordinary Raft is assumed to work, so two things take one step: a quorum syncs an entry when the leaseholder applies it, and an election
ends with the commit of the winner's first entry.  Compare `dsdb/raft/following.py`.

Invariants:
- An entry that any replica has applied is in the log of every later leader.  Otherwise the history has `diverged`.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from tests.model.leaseholder import Range
from tests.model.state import DECLINED, WAIT, Command, Future


@dataclass(eq=False, repr=False)
class Replica:
    """One member of a range."""

    number: int
    state: Range
    """The replicated state after `applied` entries.  A leader serves from `Replicas.range` instead."""
    term: int = 1
    log: list[Command] = field(default_factory=list)
    synced: int = 0
    """A restart loses the later entries."""
    applied: int = 0
    durable: tuple[int, int] = (0, 0)
    """Term and index of the leader's last announcement."""

    def __repr__(self) -> str:
        return f"replica {self.state.keys[0]}{self.number}"


@dataclass(eq=False, repr=False)
class Watch:
    """A gateway waits until its own followers have applied its commit.  Compare `dsdb/store/shared/commit_watches.py`."""

    answer: Future
    ts: int
    missing: int
    """Commands that are not applied there yet."""

    def note_applied(self, result: tuple) -> None:
        world = self.answer.world
        if result[0] in ("ok", "committed") or "follower_result" in world.off:
            self.missing -= 1
            if not self.missing or "follower_all_ranges" in world.off:
                world.seen["answered by a follower"] += self.answer.settle(("committed", self.ts))


class Replicas:
    """The Raft group of one range."""

    def __init__(self, rg: Range) -> None:
        self.range, self.world, self.off = rg, rg.world, rg.off
        rg.members = tuple([Replica(number, rg.replicated()) for number in range(self.world.voters)])
        for replica in rg.members:
            replica.state.members = rg.members
        self.leader = rg.members[0]
        self.committed = 0
        """The highest index that a follower has applied."""
        self.watches: dict[tuple[Replica, Command], Watch] = {}

    @property
    def applied(self) -> int:
        """The index that the leaseholder has applied."""
        return len(self.leader.log) - len(self.range.log)

    def followers(self) -> list[Replica]:
        return [replica for replica in self.range.members if replica is not self.leader]

    def any_follower(self) -> Replica:
        """Return a follower, or the only replica."""
        return self.world.rng.choice(self.followers() or [self.leader])

    # ---- Replication ----

    def propose(self, command: Command) -> None:
        command.term = self.leader.term
        self.leader.log.append(command)

    def reach_quorum(self, index: int) -> None:
        """Let some quorum sync the log up to an index."""
        for replica in (self.leader, *self.world.rng.sample(self.followers(), self.world.voters // 2)):
            self.append(replica, self.leader.term, self.leader.log[:index], 0)
            replica.synced = max(replica.synced, index)

    def send_append(self, follower: Replica) -> None:
        self.world.post(self.receive_append, follower, self.leader.term, list(self.leader.log), self.applied)

    def receive_append(self, follower: Replica, term: int, log: list[Command], commit: int) -> None:
        self.append(follower, term, log, commit)
        self.commit_durable(follower)
        if follower.synced < len(follower.log):
            self.world.post(self.sync, follower)

    def append(self, replica: Replica, term: int, log: list[Command], commit: int) -> None:
        if term < replica.term:
            return
        replica.term = term
        if replica.log[: len(log)] != log:
            matching = len(replica.log) if log[: len(replica.log)] == replica.log else sum(own is new for own, new in zip(replica.log, log))
            replica.log, replica.synced = list(log), min(replica.synced, matching)
        self.apply(replica, commit)

    def sync(self, replica: Replica) -> None:
        replica.synced = len(replica.log)
        self.commit_durable(replica)

    def apply(self, replica: Replica, index: int) -> None:
        """Apply the entries up to an index, which a follower takes for committed."""
        if replica.log[:index] != self.leader.log[:index]:
            self.world.problem = "diverged"
        for command in replica.log[replica.applied : index]:
            result, _ = replica.state.apply(command)
            if watch := self.watches.get((replica, command)):
                watch.note_applied(result)
        replica.applied, self.committed = max(replica.applied, index), max(self.committed, index)

    # ---- Commits at followers ----

    def watch(self, follower: Replica, command: Command, watch: Watch) -> None:
        """Let the gateway's follower learn early of a command that is about to be proposed."""
        self.watches[follower, command] = watch
        self.world.later(self.send_append, follower)
        self.world.later(self.announce, follower)

    def announce(self, follower: Replica) -> None:
        """Sync the leader's log, and tell a follower if the two are a quorum."""
        leader = self.leader
        if "follower_leader_synced" not in self.off:
            leader.synced = len(leader.log)
        is_quorum = self.world.voters == 3 or "follower_quorum" in self.off
        is_settled = not self.is_changing() or "follower_members" in self.off
        if follower in self.followers() and is_quorum and is_settled:
            self.world.post(self.receive_durable, follower, leader.term, len(leader.log))

    def receive_durable(self, follower: Replica, term: int, index: int) -> None:
        follower.durable = term, index
        self.commit_durable(follower)

    def commit_durable(self, follower: Replica) -> None:
        term, index = follower.durable
        index = min(index, len(follower.log) if "follower_synced" in self.off else follower.synced)
        if index <= follower.applied or (term != follower.term and "follower_own_term" not in self.off):
            return
        if follower.log[index - 1].term == term or "follower_entry_term" in self.off:
            self.apply(follower, index)

    # ---- Faults and changes ----

    def restart(self, replica: Replica) -> None:
        """Lose the memory and the unsynced entries of a replica."""
        self.world.seen["replica restarted"] += 1
        replica.log, replica.durable = replica.log[: replica.synced], (0, 0)

    def send_snapshot(self, follower: Replica) -> None:
        """Replace the state of a follower that lags by a Raft snapshot.  Its store keeps its caches."""
        if follower is not self.leader and follower.applied < self.applied:
            self.world.seen["Raft snapshot"] += 1
            self.append(follower, self.leader.term, self.leader.log[: self.applied], 0)
            caches, follower.state = follower.state.caches, self.range.replicated()
            follower.applied, follower.synced = self.applied, max(follower.synced, self.applied)
            follower.state.caches = caches.copy_for(follower.state)
            follower.state.caches.note_deleted_span()

    def elect(self, quorum: list[Replica] | None, leader_crashes: bool) -> int:
        """Elect the first of a quorum's best logs, maybe after restarts.  Return how many unapplied commands survive."""
        world, applied, term = self.world, self.applied, self.leader.term + 1
        for replica in self.range.members:
            if world.chance(world.p_power_loss) or (leader_crashes and replica is self.leader):
                self.restart(replica)
        quorum = quorum or world.rng.sample(self.range.members, world.voters // 2 + 1)
        self.leader = max(quorum, key=lambda replica: ([command.term for command in replica.log[-1:]], len(replica.log)))
        for replica in quorum:
            replica.term = term
        if len(self.leader.log) < self.committed:
            world.problem = "diverged"
        return len(self.leader.log) - applied

    def begin_term(self) -> None:
        """Commit the new leader's first entry, after the leaseholder has applied all earlier ones."""
        if self.leader not in self.range.members:
            # One of them has removed it, so it hands over to the new member.
            old, self.leader = self.leader, self.range.members[-1]
            self.append(self.leader, old.term + 1, old.log, 0)
        self.propose(Command((), self.range.apply_nothing))
        self.reach_quorum(len(self.leader.log))

    def is_changing(self) -> bool:
        return any(command.apply == self.range.apply_members for command in self.range.log)

    def replace(self, gone: Replica) -> object:
        """Return the command that replaces a follower by a new replica, which has caught up as a learner."""
        rg = self.range
        if gone not in self.followers() or self.is_changing():
            return DECLINED
        if any(command.is_split for command in rg.log):
            return WAIT
        self.world.seen["replica replaced"] += 1
        new = Replica(rg.members[-1].number + 1, rg.replicated(), self.leader.term, applied=self.applied)
        command = Command((), rg.apply_members, (*[replica for replica in rg.members if replica is not gone], new))
        new.log = [*self.leader.log, command]
        new.synced = len(new.log)
        return command


def replace_replica(rg: Range, gone: Replica) -> object:
    """Serve a request to replace a follower."""
    return rg.group.replace(gone)
