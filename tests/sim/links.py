"""The faults and delays of the simulated network: which links are blocked, slow or lossy.  Every simulator keeps them in `Links`.

A link leads from one host to another, in one direction.  What travels on it depends on the code under test, and so does the effect of a
fault:

| carrier | between | carries | a blocked link |
| --- | --- | --- | --- |
| `tests.sim.network` | whole nodes | TCP streams | holds bytes back until it heals |
| `tests.sim.protocol.protocol_network` | nodes without RPC | calls and frames, as objects | holds them back until it heals |
| `tests.store.store_cluster` | stores | frames, in order | loses them |
| `tests.sim.raft.raft_world` | Raft state machines | messages, in any order, some twice | loses them |

A change in the number or order of random draws, here or in a carrier, gives every seed another run.
"""

import random
from collections.abc import Hashable, Iterable


class Links[Name: Hashable]:
    """The links between all hosts of one run."""

    def __init__(self, chance: random.Random, *, delay_ms: tuple[int, int] = (0, 3)) -> None:
        self._chance = chance
        self.delay_ms = delay_ms
        """The least and the greatest delay on links that are not slow."""
        self.loss = 0.0
        """Share of the messages that are lost on any link.  Streams lose nothing."""
        self._blocked: set[tuple[Name, Name]] = set()
        """Never iterated, because sets have no stable order."""
        self._slow: dict[tuple[Name, Name], tuple[int, int]] = {}

    # ---- Faults ----

    def block(self, source: Name, target: Name) -> None:
        """Let nothing pass from one host to another."""
        self._blocked.add((source, target))

    def unblock(self, source: Name, target: Name) -> None:
        """End `block` for one link.  Messages that it has held back may wait until `heal`."""
        self._blocked.discard((source, target))

    def isolate(self, host: Name, others: Iterable[Name]) -> None:
        """Block the links between a host and others, in both directions.  The host itself may be among them."""
        for other in others:
            if other != host:
                self.block(host, other)
                self.block(other, host)

    def slow(self, source: Name, target: Name, delay_ms: tuple[int, int]) -> None:
        """Change the delay from one host to another."""
        self._slow[source, target] = delay_ms

    def heal(self) -> None:
        """End all partitions and slow links.  `loss` stays."""
        self._blocked.clear()
        self._slow.clear()

    # ---- For the carriers ----

    def is_blocked(self, source: Name, target: Name) -> bool:
        """Return whether nothing passes from one host to another."""
        return (source, target) in self._blocked

    def delay_bounds_ms(self, source: Name, target: Name) -> tuple[int, int]:
        """Return the least and the greatest delay from one host to another."""
        return self._slow.get((source, target), self.delay_ms)

    def draw_delay_ms(self, source: Name, target: Name) -> int:
        """Return the delay of one message.  It is in whole milliseconds, so that some messages arrive at the same time."""
        least, most = self.delay_bounds_ms(source, target) if self._slow else self.delay_ms
        return self._chance.randrange(least, most + 1)

    def draw_loss(self) -> bool:
        """Return whether one message is lost."""
        return self.loss > 0 and self._chance.random() < self.loss
