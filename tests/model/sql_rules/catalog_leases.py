"""Leases on the catalogue, granted schema barriers, and changes in one commit (rules 54, 55, 57 and 64).

A changer narrows a partition again and again: it validates the rows behind a barrier, and commits the next *generation*.  Sessions write
to the partition or through its parent, lock it, or query it without a timestamp.  Nodes restart or are cut off, and the oracle's time
jumps.  Compare `sql/catalog/node_lease.py`.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

from tests.model.sql_rules.actors import Actor, Actors, Broken

TICKS, LEASE, TRUST, GRANT = 400, 40, 20, 25
"""LEASE counts timestamps.  The others count ticks, which every clock measures alike."""


class Lease(NamedTuple):
    """A node's stored lease."""

    version: int = 0
    generation: int = 0
    expiration: int = -1
    renewed_at: int = -TRUST


@dataclass
class Node:
    """A node with one session."""

    lease: Lease = field(default_factory=Lease)
    granted: int = 0
    """The version in which it has granted a barrier."""
    granted_at: int = 0
    cut_until: int = 0
    in_use: Lease | None = None
    """Of its running commit."""
    has_lock: bool = False


class CatalogLeases(Actors):
    """Two nodes and a changer."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        super().__init__(seed, off)
        self.now = self.ts = self.generation = self.acknowledged = self.rows = 0
        self.version, self.nodes = 1, [Node(), Node()]
        self.queue = 0
        """The stored locks on the table."""

    def renew(self, node: Node) -> None:
        if self.now >= node.cut_until and not (node.in_use and node.in_use.version < self.version):
            node.lease = Lease(self.version, self.generation, self.ts + LEASE, self.now)

    def has_expired(self, lease: Lease) -> bool:
        return self.ts > lease.expiration and (self.now >= lease.renewed_at + TRUST or "trust_awaited" in self.off)

    def keep(self, node: Node) -> Actor:
        """Renew the lease, end an old grant, and suffer faults."""
        while True:
            yield from self.pause()
            if (chance := self.rng.random()) < 0.05:
                node.cut_until = self.now + self.rng.choice((10, 60))
            elif self.now < node.cut_until:
                continue
            elif chance < 0.15 and not node.in_use and not node.has_lock:
                self.seen["node restarted"] += 1
                node.granted = 0
            elif node.granted == self.version and self.now - node.granted_at > GRANT:
                node.granted, self.version = 0, self.version + ("barrier_until_version" not in self.off)
                if "barrier_until_version" in self.off:
                    continue
            if node.granted != self.version:
                self.renew(node)

    def admit(self, node: Node, *, obeys_barrier: bool = True) -> Actor:
        while self.ts > node.lease.expiration or (obeys_barrier and node.granted >= node.lease.version):
            yield

    def write(self, node: Node) -> Actor:
        obeys_barrier = self.rng.random() < 0.5 or "partition_barrier" not in self.off  # half of the writes use the parent
        routed_by = node.lease.generation
        yield from self.pause()
        yield from self.admit(node, obeys_barrier=obeys_barrier)
        node.in_use = lease = node.lease
        yield from self.pause()
        if self.ts <= lease.expiration and (routed_by == lease.generation or "partition_generation" in self.off):
            self.rows += 1
            self.seen["row routed"] += 1
            if routed_by != self.generation:
                raise Broken("a row commits under other partitions than those that routed it")
        node.in_use = None

    def lock(self, node: Node) -> Actor:
        """Hold a table lock.  A stored one outlasts the lease on the catalogue, and one in the node's memory does not."""
        is_stored = self.rng.random() < 0.5
        node.has_lock, self.queue = True, self.queue + is_stored
        yield from self.admit(node, obeys_barrier="direct_waits_for_grant" not in self.off)
        lease = node.lease
        for _ in range(self.rng.choice((1, 8))):
            yield from self.pause()
        if lease.generation != self.generation and (is_stored or self.ts <= lease.expiration):
            raise Broken("a table changes under a lock")
        node.has_lock, self.queue = False, self.queue - is_stored

    def session(self, node: Node) -> Actor:
        while True:
            yield from self.pause()
            yield from self.lock(node) if self.rng.random() < 0.15 else self.write(node)

    def query(self, node: Node) -> None:
        is_trusted = self.now < node.lease.renewed_at + TRUST or "trust_ends" in self.off
        if is_trusted and node.granted < node.lease.version and node.lease.generation < self.acknowledged:
            raise Broken("a latched query misses an acknowledged change")

    def grant(self, node: Node, version: int, answers: list[Lease | None]) -> Actor:
        """Ask a node for a barrier.  It answers with its lease, or declines with None."""
        yield from self.pause()
        if self.now >= node.cut_until:
            node.granted, node.granted_at = version, self.now
            while node.in_use and "barrier_drained" not in self.off:
                yield
        is_declined = node.granted != version or (node.has_lock and "direct_declined" not in self.off)
        answers.append(None if is_declined else node.lease)

    def changer(self) -> Actor:
        while True:
            for _ in range(4):
                yield from self.pause()
            version, answers = self.version, list[Lease | None]()
            for node in self.nodes:
                yield from self.grant(node, version, answers)
            leases, validated = [node.lease for node in self.nodes], self.rows
            is_barred = all(lease == answer or self.has_expired(lease) for lease, answer in zip(leases, answers))
            yield from self.pause()
            is_unchanged = leases == [node.lease for node in self.nodes] or "barrier_leases_read" in self.off
            is_free = not self.queue or "direct_queue_read" in self.off
            if version == self.version and (is_barred or "barrier_all_leases" in self.off) and is_unchanged and is_free:
                self.seen["change committed"] += 1
                self.generation += 1
                if validated != self.rows:
                    raise Broken("a validation misses a row")
            self.version = version = self.version + 1
            while not all(node.lease.version >= version or self.has_expired(node.lease) for node in self.nodes):
                yield
            self.acknowledged = self.generation

    def run(self) -> None:
        actors = [self.changer(), *map(self.keep, self.nodes), *map(self.session, self.nodes)]
        for self.now in range(TICKS):
            self.ts += LEASE if self.rng.random() < 0.02 else 1
            for actor in self.shuffled(actors):
                next(actor)
            for node in self.nodes:
                self.query(node)
