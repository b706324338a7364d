"""A model of reads without a timestamp, and of read leases (rules 62 and 63).

Each key is a range with replicas on three of four stores.  Writers take a timestamp early and arrive late, as commits do.  Any step may be
delayed, and meanwhile leases move, stores restart, and replicas are replaced.

Invariants:
- A query returns the rows as of one timestamp that was the oracle's newest at some moment of the query.  So it has the place of an ordinary
  read in the serial order.  The verdict uses the final versions, so it sees a write that came later and lies below that timestamp.
"""

import random
from collections.abc import Generator, Iterator
from dataclasses import dataclass, field

from tests.model.replicated_locks import Broken

RULES = {
    "fence": "a writer waits until earlier fenced reads of its key are in the timestamp cache",
    "later_round": "a fence is recorded at a timestamp that was asked for after the read",
    "unlatched": "a key that a writer has latched gets no fence and no read lease",
    "common_timestamp": "no row of a query is newer than the least timestamp that its replicas knew",
    "revoke": "a writer waits until the holders of a read lease have released it, or it has expired",
    "record_lease": "an ended read lease is recorded as a read at a fresh timestamp",
    "all_promise": "a read lease needs the promise of every other replica",
    "same_term": "all promises are made in the holder's term",
    "own_term": "a read lease ends with the holder's term",
    "applied": "a holder has applied the log as far as the leaseholder had",
    "from_sending": "a holder counts the lease from its request",
    "drop_rounds": "a holder that releases a lease ignores the answers to its earlier requests",
    "restart": "a store that has restarted takes no writes until its promises must have expired",
    "new_replica": "read leases end before a replica is added",
    "same_copy": "a store without a replica keeps its copy only while the leaseholder names the same log index",
}
STORES, OUTSIDER, STEPS = (0, 1, 2, 3), 4, 1_500
Steps = Iterator[None]


@dataclass
class Replica:
    """All but `term` and `applied` is lost at a restart."""

    term: int = 0
    applied: int = 1
    barred_until: int = 0
    promises: dict[int, int] = field(default_factory=dict)
    """Holder → expiration."""
    lease: tuple[int, int, int] = (0, 0, 0)
    """Expiration, term and log index of its read lease."""
    releases: int = 0


@dataclass
class Range:
    """One key.  The value of a version is its timestamp."""

    replicas: dict[int, Replica]
    log: list[int] = field(default_factory=lambda: [0])
    leader: int = 0
    term: int = 0
    read_ts: int = 0
    fences: set[int] = field(default_factory=set)
    is_latched: bool = False
    outsider: Replica = field(default_factory=Replica)
    """A store that never has a replica.  `applied` is the log index of its copy."""

    def holders(self) -> dict[int, Replica]:
        return self.replicas | {OUTSIDER: self.outsider}


class FencedReads:
    """One history."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        self.chance, self.off = random.Random(seed), off
        self.now = self.issued = 0
        self.faults = self.chance.randrange(3)
        """Kinds of faults beside moves of leases."""
        self.duration = self.chance.choice((120, 600))
        """Of a promise, in steps."""
        self.ranges = [Range({store: Replica() for store in STORES[:3]}) for _ in range(self.chance.choice((1, 2)))]
        self.queries: list[tuple[int, int, list[int]]] = []
        """The oracle's newest timestamp at the beginning and at the end, and the values."""

    def issue(self) -> int:
        self.issued += 1
        return self.issued

    def delay(self) -> Steps:
        for _ in range(self.chance.choice((0, 0, 1, 1, 3, 15))):
            yield

    # ---- Reads ----

    def query(self, _: Range) -> Steps:
        began, values, known = self.issued, [], []
        for one in self.ranges:
            yield from self.delay()
            store, replica = self.chance.choice(sorted(one.holders().items()))
            until, term, index = replica.lease
            is_current = (term == replica.term or "own_term" in self.off) and (replica.applied >= index or "applied" in self.off)
            if self.now < until and (is_current or store == OUTSIDER):
                values.append(one.log[replica.applied - 1])
            elif store == one.leader and (not one.is_latched or "unlatched" in self.off):
                values.append(one.log[-1])
                one.fences.add(self.now)
            else:
                return
            known.append(self.chance.randint(values[-1], self.issued))
        if max(values) <= min(known) or "common_timestamp" in self.off:
            self.queries.append((began, self.issued, values))

    def record_fences(self, one: Range) -> Steps:
        fences = set(one.fences)
        yield from self.delay()
        ts = self.issue()
        yield from self.delay()
        one.read_ts = max(one.read_ts, ts - 1)
        one.fences -= set(one.fences) if "later_round" in self.off else fences

    def ask_for_lease(self, one: Range) -> Steps:
        holder, replica = self.chance.choice(sorted(one.holders().items()))
        sent, term, releases, members, index = self.now, replica.term, replica.releases, one.replicas, None
        if wants_copy := holder == OUTSIDER and self.chance.random() < 0.5:
            term = one.term
        others = [store for store in members if store != holder and (store == one.leader or "all_promise" not in self.off)]
        for store in self.chance.sample(others, len(others)):
            yield from self.delay()
            if members is not one.replicas or (members[store].term != term and "same_term" not in self.off):
                return
            if store == one.leader:
                if one.is_latched and "unlatched" not in self.off:
                    return
                index = index or len(one.log)
            members[store].promises[holder] = self.now + self.duration
        yield from self.delay()
        if index and (releases == replica.releases or "drop_rounds" in self.off):
            if wants_copy:
                replica.term, replica.applied = term, index
            elif holder == OUTSIDER and index != replica.applied and "same_copy" not in self.off:
                return
            replica.lease = (self.now if "from_sending" in self.off else sent) + self.duration, term, index

    # ---- Writes ----

    def latch(self, one: Range, *, revokes: bool) -> Generator[None, None, bool]:
        """Take the latch, and end the read leases.  Return False if the latch is taken, or the lease has moved meanwhile."""
        term, replica = one.term, one.replicas[one.leader]
        if one.is_latched or (self.now < replica.barred_until and "restart" not in self.off):
            return False
        one.is_latched = True
        for holder, until in sorted(replica.promises.items()) if revokes else ():
            if holder in one.holders() and self.chance.random() < 0.7:
                one.holders()[holder].lease, until = (0, 0, 0), 0
                one.holders()[holder].releases += 1
            while self.now < until:
                yield
        if one.term == term and revokes:
            if replica.promises and "record_lease" not in self.off:
                one.read_ts = self.issue()
            replica.promises = {}
        return one.term == term

    def write(self, one: Range) -> Steps:
        ts = self.issue()
        yield from self.delay()
        term = one.term
        if not (yield from self.latch(one, revokes="revoke" not in self.off)):
            return
        while one.fences and "fence" not in self.off:
            yield
        if ts <= max(one.read_ts, one.log[-1]):
            ts = self.issue()
        yield from self.delay()
        if one.term == term:
            one.log.append(ts)
            one.replicas[one.leader].applied, one.is_latched = len(one.log), False

    # ---- Raft and faults ----

    def catch_up(self, one: Range) -> Steps:
        yield from self.delay()
        replica = one.replicas[self.chance.choice(sorted(one.replicas))]
        replica.term, replica.applied = one.term, self.chance.randint(replica.applied, len(one.log))

    def move_lease(self, one: Range) -> Steps:
        one.leader, one.term = self.chance.choice(sorted(one.replicas)), one.term + 1
        one.read_ts, one.fences, one.is_latched = self.issue(), set(), False
        one.replicas[one.leader].term, one.replicas[one.leader].applied = one.term, len(one.log)
        yield

    def restart(self, one: Range) -> Steps:
        store, old = self.chance.choice(sorted(one.replicas.items()))
        one.replicas[store] = Replica(old.term, old.applied, self.now + self.duration)
        if store == one.leader:
            yield from self.move_lease(one)

    def replace_replica(self, one: Range) -> Steps:
        if (yield from self.latch(one, revokes="new_replica" not in self.off)):
            gone = self.chance.choice([store for store in one.replicas if store != one.leader])
            one.replicas = {store: one.replicas.get(store, Replica(one.term)) for store in STORES if store != gone}
            one.is_latched = False

    def repeat(self, action, pause: int) -> Steps:
        while True:
            for _ in range(self.chance.randint(1, pause)):
                yield
            yield from action(self.chance.choice(self.ranges))

    def run(self) -> None:
        """Run the history.  Raises Broken."""
        often = (self.query, self.query, self.record_fences, self.ask_for_lease, self.catch_up)
        others = [self.write, self.write, self.move_lease, *self.chance.sample((self.restart, self.replace_replica), 2)[: self.faults]]
        actors = [self.repeat(each, 1) for each in often] + [self.repeat(each, self.chance.choice((5, 20, 100))) for each in others]
        for self.now in range(STEPS):
            next(self.chance.choice(actors))
        for began, ended, values in self.queries:
            states = ([max(version for version in one.log if version <= ts) for one in self.ranges] for ts in range(began, ended + 1))
            if values not in states:
                raise Broken(f"a query between the timestamps {began} and {ended} has read {values}")
