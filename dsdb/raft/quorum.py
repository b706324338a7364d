"""Majorities of the voters, in plain and joint memberships.

Invariants:
- A joint membership needs a majority of both halves.  An empty outgoing half agrees to everything.
- Any two majorities of one set of voters share a voter.
"""

import enum
from collections.abc import Callable, Iterable, Mapping, Sequence

from dsdb.raft.messages import Membership, ReplicaId


class Outcome(enum.Enum):
    """The state of an election."""

    WON = "won"
    LOST = "lost"
    PENDING = "pending"


def majority_value(values: Iterable[int]) -> int:
    """Return the highest value that a majority reaches or exceeds.  `values` must not be empty."""
    ascending = sorted(values)
    return ascending[(len(ascending) - 1) // 2]


def is_majority(voters: Sequence[ReplicaId], agrees: Callable[[ReplicaId], bool]) -> bool:
    """Whether more than half of the voters agree; true for no voters at all."""
    missing = len(voters) // 2 + 1 if voters else 0
    for voter in voters:
        if missing and agrees(voter):
            missing -= 1
    return not missing


def is_quorum(membership: Membership, agrees: Callable[[ReplicaId], bool]) -> bool:
    """Whether a majority of the voters agrees, and of the outgoing voters if joint.  Learners do not count.  Without voters there is no
    quorum."""
    return bool(membership.voters) and is_majority(membership.voters, agrees) and is_majority(membership.voters_outgoing, agrees)


def vote_outcome(membership: Membership, votes: Mapping[ReplicaId, bool]) -> Outcome:
    """Return the state of an election from the votes so far: True for granted, False for refused."""
    if is_quorum(membership, lambda voter: votes.get(voter, False)):
        return Outcome.WON
    if is_quorum(membership, lambda voter: votes.get(voter, True)):
        return Outcome.PENDING
    return Outcome.LOST
