"""Descriptors: the key span of a range and the places of its replicas.

Invariants:
- The descriptor that a replica has applied is the truth.  Copies in meta and in caches may be older, which `generation` shows.
- Every split and every change of replicas raises `generation` by one.
- A range never reuses a replica id: a store that lost its replica gets a new id with the next one.
"""

import enum
from collections.abc import Callable

import msgspec

from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.storage.keys import Span


class ReplicaKind(enum.IntEnum):
    """The role of a replica in its Raft group."""

    VOTER = 1
    LEARNER = 2
    VOTER_INCOMING = 3
    """Votes in the new half of a joint configuration only."""
    VOTER_OUTGOING = 4
    """Votes in the old half of a joint configuration only, and is removed with it."""


_INCOMING = (ReplicaKind.VOTER, ReplicaKind.VOTER_INCOMING)
_OUTGOING = (ReplicaKind.VOTER, ReplicaKind.VOTER_OUTGOING)


class ReplicaDescriptor(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One copy of a range, with its node and store."""

    replica_id: ReplicaId
    node_id: NodeId
    store_id: StoreId
    kind: ReplicaKind = ReplicaKind.VOTER


class RangeDescriptor(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A key span and its replicas, ascending by replica id."""

    range_id: RangeId
    start_key: bytes
    end_key: bytes
    generation: int
    replicas: tuple[ReplicaDescriptor, ...]
    next_replica_id: ReplicaId

    @property
    def span(self) -> Span:
        """The keys of the range."""
        return Span(self.start_key, self.end_key)

    def replica_on(self, store_id: StoreId) -> ReplicaDescriptor | None:
        """Return the replica on a store, or None."""
        for replica in self.replicas:
            if replica.store_id == store_id:
                return replica
        return None

    def replica(self, replica_id: ReplicaId) -> ReplicaDescriptor | None:
        """Return the replica with an id, or None."""
        for replica in self.replicas:
            if replica.replica_id == replica_id:
                return replica
        return None

    def has_quorum(self, is_live: Callable[[NodeId], bool]) -> bool:
        """Tell whether live nodes hold a majority of the voters; in a joint configuration, a majority of each half."""
        for kinds in (_INCOMING, _OUTGOING):
            half = [replica for replica in self.replicas if replica.kind in kinds]
            if 2 * sum(is_live(replica.node_id) for replica in half) <= len(half):
                return False
        return True

    @property
    def voters(self) -> tuple[ReplicaDescriptor, ...]:
        """All replicas but learners, from both halves of a joint configuration."""
        return tuple(replica for replica in self.replicas if replica.kind is not ReplicaKind.LEARNER)
