"""Models of optimistic attempts (rule 65), and of a follower that finds an entry committed before its leader does (rule 66).

Invariants:
- Whatever an attempt has guessed, its client hears only of rows that were true at one timestamp within the attempt.  No attempt passes a
  lock that it would have waited for.
- An entry that a follower counts as committed is in the log of every later leader.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.model.replicated_locks import Broken

GUESS_RULES = {
    "compare": "the leaseholder compares all guessed rows, also those that are not written",
    "record": "it records them as read at the commit timestamp",
    "fresh": "that timestamp is issued after the attempt began",
    "confirm": "an attempt without writes confirms its guesses too",
    "locks": "all locks that the attempt has skipped are free",
}
DURABLE_RULES = {
    "leader_synced": "the leader announces only entries that it has synced",
    "follower_synced": "the follower counts only entries that it has synced",
    "own_term": "the entry is of the term of the announcement",
    "quorum": "the leader and one follower are a quorum",
}
KEYS, STEPS = range(3), 300


class OptimisticWrites:
    """One history.  Values repeat, so a guess may be right although it comes from another version."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        self.chance, self.off, self.issued = random.Random(seed), off, 0
        self.versions = [{0: 0} for _ in KEYS]
        self.read_ts = [0 for _ in KEYS]
        self.locked: set[int] = set()
        self.answers: list[tuple[int, int, dict[int, int]]] = []
        """The oracle's newest timestamp at the beginning, the attempt's timestamp, and its rows."""

    def below(self, key: int, ts: int) -> int:
        return self.versions[key][max(version for version in self.versions[key] if version < ts)]

    def attempt(self) -> Iterator[None]:
        began, chance = self.issued, self.chance
        rows = {key: chance.choice(list(self.versions[key].values())[-2:]) for key in chance.sample(KEYS, 2)}
        written, locks = list(rows)[: chance.randrange(3)], set(list(rows)[: chance.randrange(3)])
        yield
        self.issued += 2
        ts = max(began - 1, 1) if "fresh" in self.off else self.issued
        yield
        if any(ts <= max(self.read_ts[key], *self.versions[key]) for key in written):
            return
        if self.locked & (set(written) if "locks" in self.off else {*written, *locks}):
            return
        is_partial = ("compare" if written else "confirm") in self.off
        if any(self.below(key, ts) != rows[key] for key in (written if is_partial else rows)):
            return
        if self.locked & locks:
            raise Broken(f"an attempt has passed a lock on one of {locks}")
        for key in () if "record" in self.off else rows:
            self.read_ts[key] = max(self.read_ts[key], ts)
        for key in written:
            self.versions[key][ts] = (sum(rows.values()) + 1) % 3
        self.answers.append((began, ts, rows))

    def client(self) -> Iterator[None]:
        while True:
            self.locked = set(self.chance.sample(KEYS, self.chance.randrange(2)))
            yield from self.attempt()

    def run(self) -> None:
        """Run the history.  Raises Broken."""
        clients = [self.client() for _ in range(4)]
        for _ in range(STEPS):
            next(self.chance.choice(clients))
        for began, ts, rows in self.answers:
            if ts <= began or any(self.below(key, ts) != value for key, value in rows.items()):
                raise Broken(f"an attempt that began after {began} has used {rows} at {ts}")


@dataclass(eq=False)
class Voter:
    """log: the term of each entry.  A crash keeps only the synced ones."""

    term: int = 0
    is_leader: bool = False
    log: list[int] = field(default_factory=list)
    synced: int = 0


class EarlyCommits:
    """One history of a Raft group.  Messages are delayed, repeated and lost."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        self.chance, self.off = random.Random(seed), off
        self.voters = [Voter() for _ in range(5 if "quorum" in off else 3)]
        self.appends: list[tuple[int, list[int]]] = []
        self.announcements: list[tuple[Voter, int, int]] = []
        self.committed: list[tuple[int, list[int]]] = []

    def campaign(self, one: Voter) -> None:
        quorum = [one, *self.chance.sample([each for each in self.voters if each is not one], len(self.voters) // 2)]
        if all((each.log[-1:], len(each.log)) <= (one.log[-1:], len(one.log)) for each in quorum):
            term = max(each.term for each in quorum) + 1
            for each in quorum:
                each.term, each.is_leader, each.synced = term, each is one, len(each.log)

    def lead(self, one: Voter) -> None:
        if one.is_leader:
            one.log.append(one.term)
            self.appends.append((one.term, list(one.log)))
            self.announcements.append((one, one.term, len(one.log) if "leader_synced" in self.off else one.synced))

    def follow(self, one: Voter) -> None:
        term, log = self.chance.choice(self.appends[-3:] or [(-1, [])])
        if term >= one.term + one.is_leader and one.log[: len(log)] != log:
            same = sum(own == new for own, new in zip(one.log, log))
            one.term, one.is_leader, one.log, one.synced = term, False, list(log), min(one.synced, same)

    def conclude(self, one: Voter) -> None:
        for leader, term, index in self.announcements[-3:]:
            index = min(index, len(one.log) if "follower_synced" in self.off else one.synced)
            if leader is not one and term == one.term and index and (one.log[index - 1] == term or "own_term" in self.off):
                self.committed.append((term, one.log[:index]))

    def sync(self, one: Voter) -> None:
        one.synced = len(one.log)

    def crash(self, one: Voter) -> None:
        one.is_leader, one.log = False, one.log[: one.synced]

    def run(self) -> None:
        """Run the history.  Raises Broken."""
        actions = (self.campaign, self.lead, self.follow, self.sync, self.crash)
        for action in self.chance.choices(actions, (1, 5, 2, 3, 1), k=STEPS):
            action(one := self.chance.choice(self.voters))
            self.conclude(one)
            if one.is_leader and any(term < one.term and one.log[: len(log)] != log for term, log in self.committed[-8:]):
                raise Broken(f"the leader of term {one.term} lacks a committed entry")
