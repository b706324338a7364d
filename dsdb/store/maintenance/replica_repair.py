"""Confirms damage and replaces damaged replicas: such a replica goes out of service, and the leaseholder copies it anew.

    a read fails, or a store starts with a mark ─▶ read the whole replica from a new engine snapshot ─▶ sound: it serves, without a mark
                                                        │ unreadable                └─▶ the only voter: mark in META; it serves what it can
                                                        ▼
    differs from the majority ─▶ quarantined: mark in META, no lease, no reads ─▶ DamageNotice to the other members, repeatedly
                                                                                    │
    leaseholder ─▶ sends a Raft snapshot, which replaces the data once it has arrived whole; the replica stays a voter throughout
                └▶ halted, or of a released version: removes it from the range ─▶ adds a replica on the same store

Invariants:
- One failed read quarantines nothing, unless it belonged to a command that was being applied.  Such a replica applies no further commands.
- A quarantined replica serves no requests until it is removed, a Raft snapshot has replaced its data, or it proves readable after a
  restart.  A replica that differed from the majority never returns, because reading it proves nothing.
- It still votes and keeps the log, which is not damaged, so neither quarantine nor repair costs a quorum.
- A leaseholder removes no replica if it is out of service itself, if it would be the last one, or if the others have no live quorum.
- Without damage, no task runs here.

Not here: saving the readable part of a damaged store (`salvage`).
"""

import logging
from typing import NoReturn

import trio

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.errors import DiskTrouble, KvError
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import ReplicaId
from dsdb.scheduler import turn
from dsdb.storage.errors import CorruptionError, StorageError, UnknownLayoutError
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.range_changes.replica_changes import MembershipChanges
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import DamageNotice, StoreFrame, TransportError
from dsdb.store.snapshots.sender import SnapshotSender
from dsdb.store.state.stored_state import META

with deferrable_imports():
    from dsdb.store.maintenance.range_checksum import read_through

log = logging.getLogger("dsdb.store")

NOTICE_S = 1.0
"""Interval between notices about a damaged replica.  They are repeated because messages may be lost, and leases move."""
REASON_CHARS_MAX = 500
UNCONFIRMED_REST_S = 1.0
"""Pause after a second read that found nothing, so that a request that keeps failing does not keep the store reading."""
UNREADABLE = "cannot be read on store"
"""These words tell the mark of an unreadable replica from that of a replica that differs.  Released versions wrote them too."""
SALVAGE_ADVICE = "restore a backup, or stop the node and run `dsdb debug salvage` to save the rest"


class ReplicaRepair:
    """One for each store."""

    def __init__(
        self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, changes: MembershipChanges, sender: SnapshotSender
    ) -> None:
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self._changes = changes
        self._sender = sender
        self._damaged: dict[RangeId, Replica] = {}
        """Replicas of this store that are out of service."""
        self._flawed: dict[RangeId, Replica] = {}
        """Damaged replicas of this store that stay in service, because their ranges have no other voter."""
        self._to_read: dict[RangeId, Replica] = {}
        """Replicas that wait for their second read, in order of arrival."""
        self._read_waiter: Waiter[None] | None = None
        self._to_repair: dict[tuple[RangeId, ReplicaId], DamageNotice] = {}
        """Replicas on other stores that this store must replace as leaseholder, and why."""
        self._damage_waiter: Waiter[None] | None = None
        self._repair_waiter: Waiter[None] | None = None
        context.on_unreadable = self.on_read_error
        self.repaired = 0
        """Replicas replaced by leaseholders of this store."""

    @property
    def quarantined(self) -> int:
        """The number of damaged replicas on this store."""
        out_of_service = [replica for replica in self._damaged.values() if replica.damage is not None]
        return len({replica.range_id for replica in (*out_of_service, *self._flawed.values()) if not replica.is_destroyed})

    # ---- Confirming damage ----

    def on_read_error(self, range_id: RangeId, error: StorageError) -> KvError:
        """Have the replica read again if its data seems damaged; return the error for the reader."""
        reason = self._unreadable(range_id, error)
        replica = self._replicas.get(range_id)
        is_damaged = isinstance(error, CorruptionError)
        if isinstance(error, UnknownLayoutError):
            # Readers with an outdated catalogue do not know the layouts of later rows.
            reason = f"range {range_id} has rows of a later version of their table: {error}"
        elif is_damaged and replica is not None:
            if replica.machine.is_damaged:
                self.quarantine(replica, f"{reason}; {SALVAGE_ADVICE}" if _is_only_voter(replica) else reason)
            elif self._flawed.get(range_id) is replica and _is_only_voter(replica):
                reason = f"{reason}; {SALVAGE_ADVICE}"
            elif replica.damage is None and range_id not in self._to_read:
                log.warning("%s; the replica is read again", reason)
                self._read_again(replica)
                # The second read may take seconds.  Meanwhile another replica can serve.
                self.hand_over_leadership(replica)
        return KvError(DiskTrouble(reason, damaged=is_damaged))

    def on_loaded_damaged(self, replica: Replica, reason: str) -> None:
        """Take up a replica that has a mark of damage when the store starts."""
        if UNREADABLE not in reason:
            replica.damage = reason
            self.announce(replica)
            return
        if _is_only_voter(replica):
            self._flawed[replica.range_id] = replica
        else:
            replica.damage = reason
        self._read_again(replica)

    def on_read_through(self, replica: Replica) -> None:
        """Note that a consistency check has read a replica.  Its damage may be gone, for instance with a dropped table."""
        if self._flawed.get(replica.range_id) is replica:
            self._read_again(replica)

    def _unreadable(self, range_id: RangeId, error: StorageError) -> str:
        return f"range {range_id} {UNREADABLE} {self._context.store_id}: {error}"

    def _read_again(self, replica: Replica) -> None:
        self._to_read[replica.range_id] = replica
        if self._read_waiter is not None:
            self._read_waiter.settle(None)
            self._read_waiter = None

    async def _run_second_reads(self) -> NoReturn:
        while True:
            if not self._to_read:
                self._read_waiter = Waiter()
                await self._read_waiter.wait()
            range_id, replica = next(iter(self._to_read.items()))
            if await self._context.tasks.attempt("replica repairs", f"range {range_id}, second read", self._decide, replica):
                del self._to_read[range_id]
            else:
                self._to_read[range_id] = self._to_read.pop(range_id)
                await trio.sleep(UNCONFIRMED_REST_S)

    async def _decide(self, replica: Replica) -> None:
        """Read a replica again, and act on the result."""
        machine, damage = replica.machine, replica.damage
        if replica.is_installing or replica.is_destroyed:
            return
        error = await self._find_damage(replica)
        if replica.machine is not machine or replica.is_installing or replica.is_destroyed or replica.damage != damage:
            # Its data was replaced or removed meanwhile, or it went out of service for another reason.
            return
        if error is not None:
            self._on_confirmed(replica, self._unreadable(replica.range_id, error))
        elif machine.is_damaged or replica.is_halted:
            self.announce(replica)
        elif self._flawed.pop(replica.range_id, None) is not None or damage is not None:
            self._return_to_service(replica)
        else:
            log.warning("range %d: replica %d is sound, although a read has failed", replica.range_id, replica.replica_id)
            machine.is_checked = False
            await trio.sleep(UNCONFIRMED_REST_S)

    async def _find_damage(self, replica: Replica) -> CorruptionError | None:
        """Read all data of a replica from a new engine snapshot, with pauses.  Return the first error."""
        try:
            with self._context.snapshot() as snapshot:
                for _ in read_through(snapshot, replica.keys):
                    await turn(is_long=True)
        except CorruptionError as error:
            return error
        return None

    def _on_confirmed(self, replica: Replica, reason: str) -> None:
        if replica.damage is not None:
            self.announce(replica)
        elif _is_only_voter(replica):
            log.error("%s.  No other replica has the data, so this one serves what it can: %s", reason, SALVAGE_ADVICE)
            self._flawed[replica.range_id] = replica
            self._mark(replica, reason)
        else:
            self.quarantine(replica, reason)

    def _return_to_service(self, replica: Replica) -> None:
        log.warning("range %d: replica %d was marked as damaged, but is sound, and serves", replica.range_id, replica.replica_id)
        replica.damage = None
        replica.recheck_lease()
        self._context.note_applied(replica.range_id)
        self._loop.write_soon(replica, lambda batch: batch.delete(META, replica.keys.quarantined))

    def _mark(self, replica: Replica, reason: str) -> None:
        self._loop.write_soon(replica, lambda batch: batch.put(META, replica.keys.quarantined, reason[:REASON_CHARS_MAX].encode()))

    # ---- The store with the damaged replica ----

    def quarantine(self, replica: Replica, reason: str) -> None:
        """Take a replica of this store out of service, durably."""
        if replica.damage is not None or replica.is_destroyed:
            return
        reason = reason[:REASON_CHARS_MAX]
        log.error("range %d: replica %d is quarantined: %s", replica.range_id, replica.replica_id, reason)
        replica.damage = reason
        replica.end_lease()
        self._flawed.pop(replica.range_id, None)
        self._context.to_report.add(replica.range_id)
        self._mark(replica, reason)
        self.announce(replica)
        self.hand_over_leadership(replica)

    def hand_over_leadership(self, replica: Replica) -> None:
        """Transfer leadership of a range whose replica here is damaged.  The damaged replica still votes."""
        if not replica.is_leader:
            return
        # The replica may still hold the lease, which a transfer ends.
        replica.recheck_lease()
        for progress in sorted(replica.raft.status().progress, key=lambda progress: (-progress.match, progress.replica)):
            if progress.is_recently_active and replica.raft.transfer_leadership(progress.replica):
                self._loop.mark(replica.range_id)
                return

    def announce(self, replica: Replica) -> None:
        """Notify the other members of a damaged replica, until it is repaired."""
        self._damaged[replica.range_id] = replica
        if self._damage_waiter is not None:
            self._damage_waiter.settle(None)
            self._damage_waiter = None

    async def run(self) -> None:
        """Confirm damage, send notices and replace replicas, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_second_reads)
            nursery.start_soon(self._run_notices)
            nursery.start_soon(self._run_repairs)

    async def _run_notices(self) -> NoReturn:
        while True:
            if not self._damaged:
                self._damage_waiter = Waiter()
                await self._damage_waiter.wait()
            for range_id, replica in sorted(self._damaged.items()):
                if replica.is_destroyed or replica.damage is None or self._replicas.get(range_id) is not replica:
                    del self._damaged[range_id]
                    continue
                notice = DamageNotice(range_id, replica.replica_id, replica.damage, takes_snapshot=not replica.is_halted)
                for store in sorted(set(replica.stores.values()) - {self._context.store_id}):
                    self._loop.outbox.tell_damaged(store, notice)
                # It may lead again, or still: a newly elected leader does not know yet which member could take over.
                self.hand_over_leadership(replica)
            self._loop.schedule()
            await trio.sleep(NOTICE_S)

    # ---- The leaseholder ----

    def receive(self, frame: StoreFrame) -> None:
        """Handle the damage notices of a frame."""
        for notice in frame.damaged:
            self._on_damage_notice(frame.sender, notice)
        for notice in frame.wrong:
            replica = self._replicas.get(notice.range_id)
            if replica is not None and replica.replica_id == notice.replica_id and not replica.is_installing:
                self.quarantine(replica, notice.reason)

    def _on_damage_notice(self, sender: StoreId, notice: DamageNotice) -> None:
        """Handle a notice that a replica on another store is out of service."""
        replica = self._replicas.get(notice.range_id)
        if replica is None:
            return
        if replica.has_removed(notice.replica_id):
            self._loop.tell_removed(sender, replica.removal_notice(notice.replica_id))
            return
        member = replica.descriptor.replica(notice.replica_id)
        if member is not None and member.store_id == sender and replica.is_leader:
            replica.damaged_peers[notice.replica_id] = notice.reason
            self._to_repair[notice.range_id, notice.replica_id] = notice
            if self._repair_waiter is not None:
                self._repair_waiter.settle(None)
                self._repair_waiter = None

    def quarantine_peer(self, replica: Replica, wrong: ReplicaId, reason: str) -> None:
        """Quarantine a replica of a range led here, because most others contradict it."""
        if wrong == replica.replica_id:
            self.quarantine(replica, reason)
            return
        member = replica.descriptor.replica(wrong)
        if member is not None:
            log.error("range %d: replica %d on store %d is wrong: %s", replica.range_id, wrong, member.store_id, reason)
            self._loop.outbox.tell_wrong(member.store_id, DamageNotice(replica.range_id, wrong, reason))
            self._loop.schedule()

    async def _run_repairs(self) -> NoReturn:
        """Replace replicas, one at a time.  After a failure, the next notice starts another try."""
        while True:
            if not self._to_repair:
                self._repair_waiter = Waiter()
                await self._repair_waiter.wait()
            range_id, replica_id = min(self._to_repair)
            notice = self._to_repair.pop((range_id, replica_id))
            replica = self._replicas.get(range_id)
            if replica is None or not replica.is_leader:
                continue
            item = f"range {range_id}, replica {replica_id}"
            repair = self._copy_in_place if notice.takes_snapshot else self._remove_and_add
            await self._context.tasks.attempt("replica repairs", item, repair, replica, notice, expected=(KvError, TransportError))

    async def _copy_in_place(self, replica: Replica, notice: DamageNotice) -> None:
        """Replace the data of a member by a Raft snapshot.  Raises KvError, TransportError."""
        replica.require_lease()
        await self._sender.send(replica, notice.replica_id)
        # Notices that were sent during the transfer are out of date.
        self._to_repair.pop((notice.range_id, notice.replica_id), None)
        self.repaired += 1
        log.warning("range %d: replica %d was copied anew: %s", replica.range_id, notice.replica_id, notice.reason)

    async def _remove_and_add(self, replica: Replica, notice: DamageNotice) -> None:
        """Remove a replica, and add another one on the same store.  Raises KvError."""
        replica_id, reason = notice.replica_id, notice.reason
        replica.require_lease()
        descriptor = replica.descriptor
        member = descriptor.replica(replica_id)
        if member is None or not self._may_remove(replica, descriptor, member):
            return
        log.warning("range %d: replica %d on store %d is made anew: %s", replica.range_id, replica_id, member.store_id, reason)
        await self._changes.serve(replica, ChangeReplicasRequest(replica.range_id, descriptor.generation, remove=(member.store_id,)))
        replica.damaged_peers.pop(replica_id, None)
        self._loop.tell_removed(member.store_id, replica.removal_notice(replica_id))
        after = replica.descriptor
        if after.replica_on(member.store_id) is None and len(after.voters) < len(descriptor.voters):
            # If a replica was added elsewhere meanwhile, the number of voters or the generation shows it.
            added = ReplicaDescriptor(ReplicaId(0), member.node_id, member.store_id)
            await self._changes.serve(replica, ChangeReplicasRequest(replica.range_id, after.generation, add=(added,)))
        self.repaired += 1
        log.warning("range %d: replica %d on store %d was made anew", replica.range_id, replica_id, member.store_id)

    def _may_remove(self, replica: Replica, descriptor: RangeDescriptor, member: ReplicaDescriptor) -> bool:
        """Tell whether the range can do without a member.  `MembershipChanges` checks the live quorum."""
        if replica.damage is not None or member.replica_id == replica.replica_id:
            return False
        return member.kind is ReplicaKind.LEARNER or len(descriptor.voters) > 1


def _is_only_voter(replica: Replica) -> bool:
    return [voter.replica_id for voter in replica.descriptor.voters] == [replica.replica_id]
