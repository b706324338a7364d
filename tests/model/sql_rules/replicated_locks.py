"""Advisory locks and table locks: the lease under which a node holds them (rule 43), and watches (rule 44).

Each actor is a generator that yields between its steps, and a seeded scheduler picks the next one.  A transaction of the system range is
atomic, and commits only if the rows that it read are unchanged.  Its request may arrive late, after its sender has given up.
"""

from collections.abc import Callable

from tests.model.sql_rules.actors import Actor, Actors, Broken

HOLD, SILENT, LEASE = 30, 36, 36
"""Ticks for which a node holds locks after a renewal, for which a lease must be silent, and the duration of a lease in timestamps."""
POLL = 4
"""Ticks between two looks of a node at the age of its last renewal."""
TICKS, QUIET_TICKS = 600, 250


class Leases(Actors):
    """One exclusive lock, and nodes with one session each.  A claim is (lease, number); the first in the queue is granted.

    In half of the histories the second node joins later, while the first one cannot renew its lease.
    """

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        super().__init__(seed, off)
        self.now, self.ts, self.numbers = 0, 0.0, 0
        self.speed = self.rng.choice((0.5, 1, 1, 3))
        """Of the oracle's time."""
        self.leases: dict[int, tuple[float, bool]] = {}
        """Expiration, and whether it is revoked."""
        self.queue: tuple[tuple[int, int], ...] = ()
        self.late: list[tuple[int, Callable[[], object]]] = []
        self.nodes = [LeaseNode(self, 0), LeaseNode(self, self.rng.choice((0, self.rng.randrange(TICKS))))]
        self.known_at = self.nodes[1].joins_at + 100 * ("lock_known_first" in off)
        """When the first node learns of the second."""
        self.leader = self.nodes[0]
        """Of the system range.  It revokes leases."""

    def number(self) -> int:
        self.numbers += 1
        return self.numbers

    def send(self, apply: Callable[[], bool]) -> bool | None:
        """Commit.  Return whether it took effect; None if that is unknown."""
        if self.now > TICKS or self.rng.random() < 0.85:
            return apply()
        self.late.append((self.now + self.rng.choice((0, 2, 5, 20, 80)), apply))
        return None

    def revoke(self) -> Actor:
        seen: dict[tuple[int, float], int] = {}
        while True:
            yield
            if self.now >= self.nodes[1].joins_at and (self.now == self.nodes[1].joins_at + POLL or self.rng.random() < 0.005):
                self.leader, seen = self.rng.choice(self.nodes), {}
            for lease, (expiration, is_revoked) in list(self.leases.items()):
                is_silent = self.now - seen.setdefault((lease, expiration), self.now) >= SILENT or "lock_silence" in self.off
                # Without the rule, a node spares its lease only while it is alone.
                is_own = lease == self.leader.lease and ("lock_own_lease" not in self.off or self.now < self.known_at)
                if is_revoked:
                    self.queue = tuple([claim for claim in self.queue if claim[0] != lease])
                    del self.leases[lease]
                elif is_silent and not is_own and (self.ts > expiration or "lock_expiry" in self.off):
                    self.leases[lease] = expiration, True

    def run(self) -> None:
        actors = [self.revoke(), *[actor for node in self.nodes for actor in (node.keep(), node.session())]]
        for self.now in range(TICKS + QUIET_TICKS):
            self.ts += self.speed
            for node in self.nodes:
                node.tick()
            due, self.late = [each for each in self.late if each[0] <= self.now], [each for each in self.late if each[0] > self.now]
            for _, apply in due:
                apply()
            for actor in self.shuffled(actors):
                next(actor)
            if any(node.believes and not node.is_clock_stopped and self.queue[:1] != (node.claim,) for node in self.nodes):
                raise Broken("a session counts on a lock that another can get")
        if self.queue:
            raise Broken("a claim stays for ever")


class LeaseNode:
    """A node, which is cut off at times.  Its clock may stand still meanwhile."""

    def __init__(self, world: Leases, joins_at: int) -> None:
        self.world, self.joins_at = world, joins_at
        self.clock = self.cut_until = self.renewed_at = self.lease = 0
        self.expiration = 0.0
        self.claim: tuple[int, int] | None = None
        self.believes = self.is_clock_stopped = self.is_marked = self.must_renew = False

    def tick(self) -> None:
        world = self.world
        if world.now < TICKS and world.now >= self.cut_until and world.rng.random() < 0.01:
            self.cut_until = world.now + world.rng.choice((10, 45, 90))
            self.is_clock_stopped |= world.rng.random() < 0.3
        if not self.joins_at and world.now + SILENT + POLL == world.nodes[1].joins_at:
            self.cut_until = world.now + 3 * SILENT
        self.clock += not (self.is_clock_stopped and world.now < self.cut_until)
        is_alone = world.now < world.known_at or ("lock_joined" in world.off and self.renewed_at < world.known_at)
        if world.now % POLL or (is_alone and not self.joins_at and "lock_alone" not in world.off):
            return
        if self.expiration and self.clock - self.renewed_at >= HOLD and "lock_end_first" not in world.off:
            self.lose()

    def lose(self) -> None:
        if self.believes and self.world.now < self.world.nodes[1].joins_at:
            raise Broken("the only node ends a session")
        self.lease, self.expiration, self.claim, self.believes, self.is_clock_stopped = 0, 0.0, None, False, False

    def keep(self) -> Actor:
        world = self.world
        while True:
            yield
            if self.claim is None and not self.is_marked and any(each[0] == self.lease for each in world.queue):
                raise Broken("a claim that its node does not know blocks the lock")
            renews = self.must_renew or not self.expiration or self.clock - self.renewed_at >= HOLD // 5
            if self.lease and world.now >= self.cut_until and (renews or self.is_marked or (self.claim and not self.believes)):
                yield from self.round(renews)

    def round(self, renews: bool) -> Actor:
        world, lease, claim, began = self.world, self.lease, self.claim, self.clock
        row, old, expiration, reads_lease = world.leases.get(lease), world.queue, world.ts + LEASE, "lock_reads_lease" not in world.off
        if reads_lease and (bool(self.expiration) if row is None else row[1]):
            self.lose()
            return
        new = tuple([each for each in old if each[0] != lease or each == claim]) + ((claim,) if claim and claim not in old else ())
        self.is_marked = False
        yield

        def apply() -> bool:
            if world.queue != old or (reads_lease and world.leases.get(lease) != row):
                return False
            world.queue = new
            if renews:
                world.leases[lease] = expiration, False
            return True

        outcome = world.send(apply) if renews or new != old else True
        if self.lease != lease:
            return
        if not outcome:
            self.is_marked = True
            self.must_renew |= outcome is None and "lock_unknown_round" not in world.off
            return
        if renews:
            self.expiration, self.renewed_at, self.must_renew = expiration, began, False
        self.believes = claim is not None and claim == self.claim and new[0] == claim

    def session(self) -> Actor:
        world, rng = self.world, self.world.rng
        while True:
            for _ in range(rng.choice((1, 10))):
                yield
            if not self.joins_at <= world.now < TICKS:
                continue
            self.lease = self.lease or world.number()
            self.claim = claim = self.lease, world.number()
            self.is_marked = True
            for _ in range(rng.choice((2, 100))):
                if not self.believes:
                    yield
            for _ in range(rng.choice((1, 1, 1, 50, 150))):
                if self.believes:
                    yield
            if self.believes and (deadline := self.write(claim)) is not None:
                while world.ts <= deadline and self.claim == claim:
                    yield
            self.claim, self.believes, self.is_marked = None, False, True

    def write(self, claim: tuple[int, int]) -> float | None:
        """Commit under the lock.  Return a timestamp until which the lock must stay."""
        world, deadline = self.world, self.expiration

        def apply() -> bool:
            if world.ts > deadline and "lock_deadline" not in world.off:
                return False
            if world.queue[:1] != (claim,):
                raise Broken("a commit lies after the end of its lock")
            return True

        return deadline if world.send(apply) is None and "lock_linger" not in world.off else None


class Watches(Actors):
    """One table, writers on nodes that lease the catalogue, sessions that lock the table against writers, and the removal of watches."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        super().__init__(seed, off)
        self.now, self.version = 0, 1
        self.watch = 0
        """The version since which there is a watch; 0: none."""
        self.leases = [(1, 0, 0), (1, 0, 0)]
        """Of each node: its version, that version's watch, and the expiration."""
        self.queue: list[str] = []
        self.holders: set[str] = set()

    def is_granted(self, name: str) -> bool:
        return all(each[0] == name[0] for each in self.queue[: self.queue.index(name)])

    def wait_in_use(self, version: int) -> Actor:
        while any(known < version and expiration >= self.now for known, _, expiration in self.leases):
            yield

    def writer(self, node: int) -> Actor:
        name = f"writer {node}"
        while True:
            yield from self.pause()
            if self.rng.random() < 0.5:
                self.leases[node] = self.version, self.watch, self.now + 10
            _, watch, deadline = self.leases[node]
            if watch and "watch_commit" not in self.off:
                self.queue.append(name)
                while not self.is_granted(name):
                    yield
            yield
            if self.now <= deadline and self.holders:
                raise Broken("a write commits while the table is locked")
            self.queue = [each for each in self.queue if each != name]

    def locker(self, name: str) -> Actor:
        while True:
            yield from self.pause()
            if not self.watch:
                self.version = self.watch = self.version + 1
            watch = self.watch
            if "watch_in_use" not in self.off:
                yield from self.wait_in_use(watch)
            yield from self.pause()
            self.queue.append(name)
            yield
            if self.watch == watch or "watch_still_there" in self.off:
                while not self.is_granted(name):
                    yield
                self.holders.add(name)
                yield from self.pause()
                self.holders.remove(name)
            self.queue.remove(name)

    def remover(self) -> Actor:
        while True:
            yield from self.pause()
            if self.watch and ("watch_removal" in self.off or not any(each.startswith("locker") for each in self.queue)):
                self.version, self.watch = self.version + 1, 0

    def run(self) -> None:
        actors = [self.writer(0), self.writer(1), self.locker("locker 1"), self.locker("locker 2"), self.remover()]
        for self.now in range(TICKS):
            for actor in self.shuffled(actors):
                next(actor)
