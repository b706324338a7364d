"""The claims of this node's sessions as it keeps them in memory, and how a stored queue is made to agree with them."""

import math
from collections.abc import Sequence
from typing import Protocol

import msgspec
import trio

from dsdb.sql.locks.lock_rows import Claim, LeaseId, Lock, Queue, blockers, with_claim, with_grants


class Holder(Protocol):
    """A session, as its claims need it.  number: unique in this node."""

    number: int
    pid: int

    def lose(self) -> None:
        """End the session, because it may no longer have its locks."""


class OwnClaim(msgspec.Struct, eq=False):
    """A claim of one of this node's sessions."""

    lock: Lock
    holder: Holder
    number: int
    may_wait: bool
    may_pass: bool = False
    """Whether it goes before all waiting claims, because its place in the queue has caused a deadlock."""
    is_granted: bool = False
    is_lost: bool = False
    """Whether it has ended with the lease."""
    spare_until: float = math.inf
    """By the keeper's clock: when it is released, if its session has only claimed it ahead of a LOCK TABLE."""
    blockers: tuple[int, ...] = ()
    """Process ids of the sessions for which it waits, as last read: those that hold the lock, or else those before it in the queue."""
    only_queues: bool = False
    """Whether these sessions wait too."""
    decided: trio.Event = msgspec.field(default_factory=trio.Event)
    """Set when it is granted, lost, or refused because it may not wait."""


def reconciled(queue: Queue, claims: Sequence[OwnClaim], lease_id: LeaseId) -> Queue:
    """Return a queue in which the claims of a lease are exactly these, except those that would have to wait and may not."""
    own = {claim.number: claim for claim in claims}
    kept = [claim for claim in queue if claim.lease_id != lease_id or claim.number in own]
    kept.sort(key=lambda claim: not (claim.lease_id == lease_id and own[claim.number].may_pass))
    stored = {claim.number for claim in kept if claim.lease_id == lease_id}
    queue = with_grants(tuple(kept))
    for new in claims:
        if new.number not in stored:
            claim = Claim(lease_id, new.number, new.holder.number, new.holder.pid, new.lock.mode, new.lock.is_implicit)
            longer = with_grants(with_claim(queue, claim))
            queue = longer if new.may_wait or claim not in longer else queue
    return queue


def note_stored(queue: Queue, claims: Sequence[OwnClaim], lease_id: LeaseId) -> None:
    """Tell claims their state in a queue that was stored for them."""
    places = {claim.number: place for place, claim in enumerate(queue) if claim.lease_id == lease_id}
    for claim in claims:
        place, claim.may_pass = places.get(claim.number), False
        if place is None or queue[place].is_granted:
            claim.is_granted, claim.blockers = place is not None, ()
            claim.decided.set()
        else:
            found = blockers(queue, place)
            holders = [each for each in found if each.is_granted]
            claim.blockers, claim.only_queues = tuple(dict.fromkeys([each.pid for each in holders or found])), not holders
