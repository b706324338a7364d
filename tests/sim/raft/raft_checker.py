"""Checks the invariants of a Raft group.  The simulated hosts report each event to one method, which checks one invariant."""

from collections import Counter

from dsdb.raft.messages import Entry, Membership, ReplicaId
from dsdb.raft.node import RaftNode
from dsdb.raft.quorum import is_quorum
from tests.raft.disk import Disk


class Violation(AssertionError):
    """An invariant of Raft or of leases is broken."""


def require(condition: bool, claim: str, *values: object) -> None:
    if not condition:
        raise Violation(f"{claim}: {values}")


class Checker:
    """Remembers all leaders, written and committed entries, and acknowledgements of one run."""

    def __init__(self, born_at: int) -> None:
        self.counts: Counter[str] = Counter()
        self._leaders: dict[int, tuple[ReplicaId, int]] = {}  # term → (replica, its incarnation)
        self._entries: dict[tuple[int, int], tuple[Entry, int]] = {}  # (index, term) → (entry, term of the one before)
        self.committed: list[tuple[int, int, bytes]] = []  # (index, term, data), from `born_at` + 1 on
        self._commits: dict[int, int] = {}  # term → the highest index that its leader has committed
        self.highest_commit = born_at
        self.memberships: dict[int, Membership] = {}  # term → that of its leader, by which its followers commit too
        self._born_at = born_at  # index of the state before the first entry
        self.acknowledged_index = 0  # of the highest proposal that a client was told to be committed

    def on_leader(self, node: RaftNode, incarnation: int, disk: Disk) -> None:
        """Election safety: each term has one leader, whose vote is durable.  Leader completeness: it has what earlier terms committed.

        A delayed vote may elect a leader after a later term has committed more.
        """
        require(disk.durable.hard.term == node.term, "a leader's own vote is durable", node.replica, node.term, disk.durable.hard)
        who = (node.replica, incarnation)
        require(self._leaders.setdefault(node.term, who) == who, "one leader a term", node.term, who, self._leaders[node.term])
        wanted = [(index, term) for term, index in self._commits.items() if term < node.term and index >= node.log.base_index]
        if self.committed and node.term == max(self._leaders):
            wanted.append(self.committed[-1][:2])
        for index, term in wanted:
            require(node.log.matches(index, term), "a leader has every committed entry", node.replica, node.term, index, term)

    def on_write(self, disk: Disk, entries: tuple[Entry, ...]) -> None:
        """Log matching: an index and a term identify one entry and its predecessor."""
        for entry in entries:
            link = (entry, disk.term(entry.index - 1))
            known = self._entries.setdefault((entry.index, entry.term), link)
            require(known == link, "index and term name one entry and its past", known, link)

    def on_commit(self, node: RaftNode, disks: dict[ReplicaId, Disk]) -> None:
        """Durability: a newly committed entry is on the disks of a quorum, and is of the leader's own term."""
        index, term = node.commit, node.log.term(node.commit)
        require(term == node.term, "a leader commits by entries of its own term", node.replica, node.term, index, term)
        self._commits[term], self.highest_commit = max(self._commits.get(term, 0), index), max(self.highest_commit, index)

        def has(replica: ReplicaId) -> bool:
            image = disks[replica].durable
            if image.base[0] >= index:
                return True
            position = index - image.base[0] - 1
            return position < len(image.log) and image.log[position].term == term

        is_safe = is_quorum(node.membership if node.leader == node.replica else self.memberships[term], has)
        require(is_safe, "a committed entry is durable on a quorum", node.replica, node.term, index, node.membership)

    def on_synced(self, node: RaftNode, disk: Disk) -> None:
        """A replica counts only entries as durable that are on its disk."""
        image, index = disk.durable, node.log.stable
        if index < node.log.base_index:
            return  # a snapshot that is not durable yet has voided it
        position = index - image.base[0] - 1
        is_there = position < 0 or (position < len(image.log) and image.log[position].term == node.log.term(index))
        require(is_there, "what counts as durable is on the disk", node.replica, node.term, index, node.log.term(index))

    def on_apply(self, replica: ReplicaId, entries: tuple[Entry, ...]) -> None:
        """State machine safety: every replica applies the same entry at an index."""
        for entry in entries:
            applied = (entry.index, entry.term, entry.data)
            position = entry.index - self._born_at - 1
            if position == len(self.committed):
                self.committed.append(applied)
            require(self.committed[position] == applied, "all apply the same", replica, applied, self.committed[position])

    def on_install(self, replica: ReplicaId, machine: list[tuple[int, int, bytes]]) -> None:
        """State machine safety for the state in a snapshot."""
        require(machine == self.committed[: len(machine)], "a snapshot holds what was committed", replica, len(machine))

    def on_lease(self, node: RaftNode, others: list[RaftNode]) -> None:
        """Leases: only one replica holds one at any real time, and it knows every acknowledged entry."""
        self.counts["lease checked"] += 1
        require(not others, "one lease at a time", (node.replica, node.term), [(other.replica, other.term) for other in others])
        require(node.commit >= self.acknowledged_index, "a lease holder is current", node.replica, node.commit, self.acknowledged_index)

    def on_counted(self, node: RaftNode, voter: ReplicaId, *, protects: bool) -> None:
        """Leases: each voter that counts for one would refuse to elect another leader, whether or not anybody campaigns."""
        require(protects, "a voter protects the lease for which it counts", voter, node.replica, node.term)

    def on_read(self, replica: ReplicaId, index: int, acknowledged_before: int) -> None:
        """Read index: a read sees every entry that was acknowledged before the read began."""
        self.counts["read confirmed"] += 1
        require(index >= acknowledged_before, "a read is current", replica, index, acknowledged_before)

    def on_membership(self, replica: ReplicaId, index: int, membership: Membership, known: dict[int, Membership]) -> None:
        """Every replica has the same membership at an index."""
        require(known.setdefault(index, membership) == membership, "one membership at an index", replica, index, membership, known[index])
