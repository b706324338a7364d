"""Rules 49 and 50: a transaction that changes a table is serial with the table's writers.

Writers store numbers in the column `n` of the table `t`.  A migration copies the numbers to a new table or a new column, and gives it the
old name; it drops the old one, or keeps it under another name.  A *place* is the id that the names lead to.  Every acknowledged number must
end at the present place.  In `postgres` mode no transaction may fail, unless its node was cut off when the table was locked.

A history takes rules 43 and 44 as given: it has one queue of locks, in which the lock of a node that is cut off appears only at its commit.
"""

from tests.model.sql_rules.actors import Actor, Actors, Broken

TICKS, LEASE = 500, 12


class Migrations(Actors):
    """Two nodes with a writer each, and one session that migrates again and again."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        super().__init__(seed, off)
        self.is_postgres_mode, self.has_partitions = self.rng.random() < 0.5, self.rng.random() < 0.5
        self.now, self.version, self.place, self.is_barred = 0, 1, 0, False
        self.numbers: dict[int, set[int]] = {0: set()}
        """By place."""
        self.acknowledged: set[int] = set()
        self.leases = [(1, 0, False, 0), (1, 0, False, 0)]
        """Of each node: its version, that version's place and barrier, and the expiration."""
        self.queue: list[str] = []

    def lock(self, name: str) -> Actor:
        self.queue.append(name)
        while any(each[0] != name[0] for each in self.queue[: self.queue.index(name)]):
            yield

    def unlock(self, name: str) -> None:
        self.queue = [each for each in self.queue if each != name]

    def publish(self) -> Actor:
        self.version += 1
        while any(version < self.version and expiration >= self.now for version, _, _, expiration in self.leases):
            yield

    def leased(self, node: int) -> tuple[int, int, bool, int]:
        """Return a node's lease, after a renewal if it has expired, or by chance."""
        if self.leases[node][3] < self.now or self.rng.random() < 0.3:
            self.leases[node] = self.version, self.place, self.is_barred, self.now + LEASE
        return self.leases[node]

    def fail(self) -> None:
        if self.is_postgres_mode and not self.has_partitions:
            raise Broken("a transaction fails in postgres mode")

    def writer(self, node: int) -> Actor:
        name = f"writer {node}"
        while True:
            yield from self.pause()
            place, is_hidden = self.leased(node)[1], self.has_partitions and self.rng.random() < 0.3
            if not is_hidden:
                yield from self.lock(name)
                if "change_rebinds" not in self.off:
                    place = self.leased(node)[1]
            yield from self.pause()
            if is_hidden:
                yield from self.lock(name)
            while (lease := self.leased(node))[2]:
                yield
            if lease[1] == place or "change_checks_ids" in self.off:
                number = len(self.acknowledged)
                self.numbers[place].add(number)
                self.acknowledged.add(number)
            else:
                self.fail()
            self.unlock(name)

    def migration(self) -> Actor:
        while True:
            yield from self.pause()
            if self.is_postgres_mode and "change_locks" not in self.off:
                yield from self.lock("migration")
            copied = set(self.numbers[self.place])
            yield from self.pause()
            if "change_keeps_lock" in self.off:
                self.unlock("migration")
            if "change_barriers" not in self.off:
                self.is_barred = True
                yield from self.publish()
            is_checked = not self.is_postgres_mode and "change_checks_reads" not in self.off
            if not is_checked or copied == self.numbers[self.place]:
                self.place = len(self.numbers)
                self.numbers[self.place] = copied
            self.is_barred = False
            yield from self.publish()
            self.unlock("migration")

    def run(self) -> None:
        actors = [self.writer(0), self.writer(1), self.migration()]
        for self.now in range(TICKS):
            for actor in self.shuffled(actors):
                next(actor)
                if self.acknowledged - self.numbers[self.place]:
                    raise Broken("an acknowledged number is lost")
