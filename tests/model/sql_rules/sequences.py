"""Sequences (rule 42): one issuer hands out values before a stored mark, while leases move and nodes die.

A value is (epoch, number).  setval and RESTART begin a new epoch at number 0, so equal numbers are common and the order is still plain.
Nodes see only the numbers.  Each request is a generator, and a seeded scheduler picks the one that makes the next step.

A history is wrong if a value is returned twice, or if a request returns less than one that ended before it began.
"""

from collections.abc import Generator, Iterator
from dataclasses import dataclass
from itertools import count

from tests.model.sql_rules.actors import Actors, Broken

NODES, AHEAD, STEPS = 2, 3, 150

Value = tuple[int, int]
Steps = Generator[None, None, Value | None]


@dataclass
class Reservation:
    name: int
    position: Value
    end: int
    term: int
    generation: int
    is_open: bool = True


@dataclass
class Node:
    held: Reservation | None = None
    is_writing: bool = False


class Sequences(Actors):
    """The stored mark, the lease and the nodes of one history."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        super().__init__(seed, off)
        self.has_released = self.rng.random() < 0.2
        """A released node takes values by its own transactions.  Values are then unique, but not in order."""
        self.nodes = [Node() for _ in range(NODES)]
        self.holder, self.term, self.generation = self.nodes[0], 1, 0
        self.mark: Value = (0, 0)
        self.named = 0
        self.version = 0
        """Counts the commits.  A transaction that has read an older mark conflicts."""
        self.names = count(1)

    def commit(self, read_at: int, mark: Value, named: int) -> bool:
        if read_at != self.version:
            return False
        self.mark, self.named, self.version = mark, named, self.version + 1
        return True

    def is_intact(self, held: Reservation) -> bool:
        return held.end == self.mark[1] if "sequence_named" in self.off else held.name == self.named

    def take_reserved(self, node: Node, generation: int) -> Value | None:
        held = node.held
        if held is None or not held.is_open or held.position[1] == held.end:
            return None
        if held.generation != generation and "sequence_generation" not in self.off:
            return None
        if (held.term != self.term and "sequence_term" not in self.off) if node is self.holder else "sequence_lease" not in self.off:
            return None
        held.position = (held.position[0], held.position[1] + 1)
        return held.position

    def request(self, node: Node, *, is_set: bool) -> Steps:
        """Run nextval or setval at a node that may be the issuer."""
        generation = self.generation
        yield
        if not is_set and (value := self.take_reserved(node, generation)):
            return value
        if node is not self.holder or node.is_writing:
            return None
        node.is_writing, term = True, self.term
        if node.held is not None and "sequence_close" not in self.off:
            node.held.is_open = False
        yield
        read_at, mark, intact = self.version, self.mark, node.held if node.held is not None and self.is_intact(node.held) else None
        yield
        value = None
        if node is self.holder or "sequence_lease_after_read" in self.off:
            term = self.term if node is self.holder else term
            epoch, number = mark if intact is None else intact.position
            value = (read_at + 1, 0) if is_set else (epoch, number + 1)
            made = Reservation(next(self.names), value, value[1] + (0 if is_set else AHEAD), term, generation)
            if "sequence_mark_first" in self.off:
                node.held = made
            yield
            is_known = self.commit(read_at, (value[0], made.end), made.name) and self.rng.random() < 0.9
            yield
            if not is_known:
                value = None
            elif "sequence_mark_first" not in self.off:
                node.held = made
        node.is_writing = False
        return value

    def give_back(self, node: Node) -> Steps:
        held = node.held
        if held is None or node.is_writing:
            return None
        node.is_writing, held.is_open = True, "sequence_close" in self.off
        yield
        read_at, position, is_intact = self.version, held.position, self.is_intact(held)
        yield
        if is_intact:
            self.commit(read_at, position, 0)
        yield
        node.held, node.is_writing = None, False
        return None

    def restart(self) -> Steps:
        yield
        self.commit(self.version, (self.version + 1, 0), 0)
        self.generation += 1
        return self.mark

    def take_as_released(self) -> Steps:
        read_at, (epoch, number) = self.version, self.mark
        yield
        return self.mark if self.commit(read_at, (epoch, number + 1), self.named if "sequence_released" in self.off else 0) else None

    def events(self) -> Iterator[Steps]:
        """Draw a fault, or a new request."""
        chance, at = self.rng.random(), self.rng.randrange(NODES)
        if chance < 0.15:
            self.holder, self.term = self.nodes[at], self.term + 1
        elif chance < 0.17:
            self.nodes[at] = Node()  # the transactions of the dead process may still commit
        elif chance < 0.25:
            yield self.give_back(self.nodes[at])
        elif chance < 0.28:
            yield self.restart()
        elif chance < 0.4 and self.has_released:
            yield self.take_as_released()
        else:
            yield self.request(self.nodes[at], is_set=chance > 0.9)

    def run(self) -> None:
        running: list[tuple[Steps, Value]] = []
        returned: set[Value] = set()
        for _ in range(STEPS):
            if not running or self.rng.random() < 0.3:
                running += [(steps, max(returned, default=(0, 0))) for steps in self.events()]
                continue
            steps, floor = entry = self.rng.choice(running)
            try:
                next(steps)
            except StopIteration as end:
                running.remove(entry)
                if end.value in returned:
                    raise Broken("twice") from None
                if end.value is not None:
                    if end.value < floor and not self.has_released:
                        raise Broken("order") from None
                    returned.add(end.value)
                    self.seen["value"] += 1
