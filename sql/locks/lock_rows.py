"""The rows of advisory locks and table locks in the system range, and the rules of their queues.

    system_key("lock", database id, kind, number)       the claims on a target, granted or waiting, in the order of their turns
    system_key("lock_lease", node id, number)           the lease under which a node has claims

Invariants:
- No two granted claims of different sessions conflict.
- A claim waits behind earlier ones that conflict with it, unless they wait for its own session.
- No claim waits without a blocker: the transaction that removes a claim grants the next ones.
- A target without claims has no row.
"""

import hashlib
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import Timestamp

OBJECTS = 0
"""The id of no database.  Its advisory keys stand for the objects and names of the catalogue, so that released nodes read their queues."""


class TargetKind(IntEnum):
    """A table, or one of the two forms of advisory keys, which never conflict with each other.  The numbers are those of `objsubid`."""

    TABLE = 0
    ONE_KEY = 1
    TWO_KEYS = 2


class Target(NamedTuple):
    """Something that can be locked.  number: the id of the table, or the 64 bits of the advisory key."""

    database_id: int
    kind: TargetKind
    number: int

    @property
    def key(self) -> bytes:
        """Key of its queue."""
        return system_key("lock", *self)

    @property
    def shown_kind(self) -> str:
        """Its `locktype` in pg_locks, and the `wait_event` of a session that waits for it."""
        return "relation" if self.kind is TargetKind.TABLE else "object" if self.database_id == OBJECTS else "advisory"


class Lock(NamedTuple):
    """A target and a mode.  is_implicit: a statement takes it by using a table, and not by LOCK TABLE or `changes`."""

    target: Target
    mode: LockMode
    is_implicit: bool = False


def table_lock(table: TableDescriptor, mode: LockMode, *, is_implicit: bool = False) -> Lock:
    """Return the lock on a table."""
    return Lock(Target(table.database_id, TargetKind.TABLE, table.table_id), mode, is_implicit)


def sequence_lock(sequence: SequenceDescriptor, mode: LockMode, *, is_implicit: bool = False) -> Lock:
    """Return the lock on a sequence, which works as that on a table does."""
    return Lock(Target(sequence.database_id, TargetKind.TABLE, sequence.sequence_id), mode, is_implicit)


def object_lock(object_id: int, mode: LockMode) -> Lock:
    """Return the lock on the definition of an object.  Only schema changes take it."""
    return Lock(Target(OBJECTS, TargetKind.ONE_KEY, object_id), mode)


def name_lock(*name: int | str) -> Lock:
    """Return the lock on a name in the catalogue, given with its name space."""
    number = int.from_bytes(hashlib.blake2b(repr(name).encode(), digest_size=8).digest())
    return Lock(Target(OBJECTS, TargetKind.TWO_KEYS, number), LockMode.EXCLUSIVE)


class SessionLock(msgspec.Struct, frozen=True, array_like=True):
    """A table lock in the memory of its session's node, which need not be stored.

    transaction: counts the session's transactions; statement_began: of a running write that holds the catalogue, else 0; is_granted: False
    if the session waits for the table's writers outside its queue.
    """

    pid: int
    lock: Lock
    transaction: int
    statement_began: int = 0
    is_granted: bool = True


class LeaseId(NamedTuple):
    """Identifies a lease.  number: a timestamp that was issued for it, so no id is used twice."""

    node_id: int
    number: int

    @property
    def key(self) -> bytes:
        """Key of its row."""
        return system_key("lock_lease", *self)


class LockLease(msgspec.Struct, frozen=True, array_like=True):
    """A stored lease.  expiration: the deadline of the commits of sessions with locks; is_revoked: its claims are being removed."""

    lease_id: LeaseId
    expiration: Timestamp
    is_revoked: bool = False


class Claim(msgspec.Struct, frozen=True, array_like=True):
    """A session's place in a queue.  number and session are unique under the lease; pid: the session's process id."""

    lease_id: LeaseId
    number: int
    session: int
    pid: int
    mode: LockMode
    is_implicit: bool
    is_granted: bool = False

    def is_of_same_session(self, other: "Claim") -> bool:
        """Tell whether two claims belong to one session."""
        return self.session == other.session and self.lease_id == other.lease_id

    def conflicts_with(self, other: "Claim") -> bool:
        """Tell whether two claims cannot both be granted.  Implicit ones can, as only explicit locks make statements wait."""
        is_excused = (self.is_implicit and other.is_implicit) or self.is_of_same_session(other)
        return not is_excused and self.mode.is_among(other.mode.conflicts)


Queue: TypeAlias = tuple[Claim, ...]


class _QueueRow(msgspec.Struct, frozen=True, array_like=True):
    target: Target
    claims: Queue


_encode = msgspec.msgpack.Encoder().encode
_decode_queue = msgspec.msgpack.Decoder(_QueueRow).decode
_decode_lease = msgspec.msgpack.Decoder(LockLease).decode


def with_claim(queue: Queue, claim: Claim) -> Queue:
    """Add a claim: at the end, or before the first one that waits for its session, which would otherwise be a deadlock."""
    held = [each for each in queue if each.is_granted and each.is_of_same_session(claim)]
    waiting = (at for at, each in enumerate(queue) if not each.is_granted and any(map(each.conflicts_with, held)))
    place = next(waiting, len(queue))
    return (*queue[:place], claim, *queue[place:])


def blockers(queue: Sequence[Claim], place: int) -> list[Claim]:
    """Return the claims for which the one at a place waits."""
    claim = queue[place]
    return [each for at, each in enumerate(queue) if (each.is_granted or at < place) and claim.conflicts_with(each)]


def with_grants(queue: Queue) -> Queue:
    """Grant all claims that have no blockers."""
    claims, ahead = list(queue), [each for each in queue if each.is_granted]
    for place, claim in enumerate(queue):
        if not claim.is_granted:
            if not any(map(claim.conflicts_with, ahead)):
                claims[place] = msgspec.structs.replace(claim, is_granted=True)
            ahead.append(claim)
    return tuple(claims)


def decode_queue(stored: bytes | None) -> Queue:
    """Decode the row of a target, or its absence."""
    return () if stored is None else _decode_queue(stored).claims


def put_queue(txn: Transaction, target: Target, queue: Queue) -> None:
    """Write the queue of a target."""
    if queue:
        txn.put(target.key, _encode(_QueueRow(target, queue)))
    else:
        txn.delete(target.key)


async def read_queue(txn: Transaction, target: Target) -> Queue:
    """Read the claims on one target."""
    [stored] = await txn.get([target.key])
    return () if stored is None else _decode_queue(stored).claims


async def read_queues(txn: Transaction) -> dict[Target, Queue]:
    """Read the queues of all targets."""
    rows = [_decode_queue(value) for _, value in await txn.scan(prefix_span(system_key("lock")))]
    return {row.target: row.claims for row in rows}


def decode_lease(stored: bytes | None) -> LockLease | None:
    """Decode the row of a lease, or its absence."""
    return None if stored is None else _decode_lease(stored)


def put_lease(txn: Transaction, row: LockLease) -> None:
    """Write a lease."""
    txn.put(row.lease_id.key, _encode(row))


async def read_leases(txn: Transaction) -> list[LockLease]:
    """Read all leases."""
    return [_decode_lease(value) for _, value in await txn.scan(prefix_span(system_key("lock_lease")))]
