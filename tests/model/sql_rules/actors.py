"""What the histories of the SQL rules share.  They take the guarantees of the core as given: a transaction is one atomic step."""

import random
from collections import Counter
from collections.abc import Iterator

Actor = Iterator[None]
"""A generator that yields between its steps."""


class Broken(Exception):
    """An invariant does not hold."""


class Actors:
    """One history, without the clauses `off`."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        self.rng, self.off = random.Random(seed), off
        self.seen: Counter[str] = Counter()
        """Counts of events."""

    def run(self) -> None:
        """Raises Broken."""
        raise NotImplementedError

    def violation(self) -> str | None:
        try:
            self.run()
        except Broken as error:
            return str(error)
        return None

    def shuffled(self, actors: list[Actor]) -> list[Actor]:
        return sorted(actors, key=lambda _: self.rng.random())

    def pause(self) -> Actor:
        for _ in range(self.rng.choice((1, 1, 3, 12))):
            yield
