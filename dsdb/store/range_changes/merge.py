"""Merges: one command adds the contents of a frozen range to its left neighbour, on every replica.

    right range: latch all keys ─▶ FREEZE ─▶ each voter: applied and synced ─▶ contents, as in a Raft snapshot
    left range:  latch all keys ─▶ MergeCommand with the contents ─▶ every replica: remove the right replica, write the contents

The contents travel through the left range's log.  So the replicas of the two ranges may be on different stores, and a replica that lags
behind, or gets a Raft snapshot, needs nothing of the right range.  In return only small ranges are merged.

A frozen range has no lease, so nobody serves it, and no timestamp is closed in it.  The merged range begins its lease anew: it takes a
fresh low water, which covers all reads that the right range served, and all its answers about attempts without a record.

Invariants:
- Only a range without transaction records and intents is merged.  Its outcomes go with it.
- All voters of the right range have applied the freeze, and synced, before the merge.  So every range that was split off it exists.
- A replica of the right range is removed by the merge where the left range has a replica, and elsewhere once a newer descriptor of its keys
  is seen (`Store.compare_descriptor`).
- A frozen range keeps its generation.  Else it would seem newer than the merged range, and stores would remove that one instead.
- The system range is never merged.
"""

from dsdb.env.disk import Offload
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import InvalidRequest, KvError, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.kv.merge_requests import (
    FrozenContents,
    MergeAttempt,
    MergeRequest,
    MergeStep,
    MergeStepReply,
    MergeStepRequest,
    ReadFrozenReply,
    ReadFrozenRequest,
)
from dsdb.kv.requests import Reply
from dsdb.scheduler import turn
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.versions import INTENT_SUFFIX
from dsdb.store.evaluation.intents import LatchedRange
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.request_server import RequestServer
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.chunks import PROVISIONAL, RECORDS, open_chunk
from dsdb.store.state.commands import Command, MergeCommand, MergeStepCommand
from dsdb.store.state.merging import as_frozen, is_absorbed, is_frozen, may_absorb, merged
from dsdb.store.state.stored_state import MergePhase, MergeState, read_replicated

CONTENTS_BYTES_MAX = 2 << 20
"""Most bytes of a range that is merged into its left neighbour.  A store writes them to its log and in place, 4 ms a megabyte each."""


class RangeMerger:
    """Serves the requests of merges for one store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], disk: Offload, serving: RequestServer) -> None:
        self._context = context
        self._replicas = replicas
        self._disk, self._driver = disk, serving.driver
        serving.handlers |= {MergeStepRequest: self._step, ReadFrozenRequest: self._read, MergeRequest: self._merge}

    def unfinished(self) -> list[tuple[RangeId, MergeAttempt]]:
        """Return the attempts that ranges led here remember, and those that have frozen any replica here."""
        found = [(range_id, self._replicas[range_id]) for range_id in sorted(self._replicas)]
        return [
            (range_id, replica.machine.state.merge.attempt)
            for range_id, replica in found
            if replica.machine.state.merge is not None and (replica.is_leader or is_frozen(replica.machine.state))
        ]

    def remove_absorbed(self, newer: RangeDescriptor) -> None:
        """Remove the replicas here whose ranges were merged, as the applied descriptor of a later range of their keys shows."""
        for replica in self.absorbed(newer):
            self._remove(replica)

    def _remove(self, replica: Replica) -> None:
        if not replica.is_absorbed:
            replica.is_absorbed = True
            replica.recheck_lease()
            self._context.on_dirty(replica.range_id)

    def absorbed(self, newer: RangeDescriptor) -> list[Replica]:
        """Return the replicas here whose ranges were merged into a later range of their keys."""
        found = [one for one in self._replicas.values() if not one.is_destroyed and is_absorbed(as_frozen(one.machine.state), newer)]
        return sorted(found, key=lambda replica: replica.range_id)

    def ended_by(self, left: Replica, command: MergeCommand) -> list[Replica] | None:
        """Return the replicas here that a merge removes: of the right range, and of earlier ranges of its keys.

        If a later range has some of the keys, the left replica was removed from its range.  Then it must go, and the result is None.
        Raises CorruptionError if one of them is quarantined, because the left replica would serve its data.
        """
        newer = merged(left.descriptor, command.contents)
        ended = self.absorbed(newer)
        if damages := [other.damage for other in ended if other.damage is not None]:
            raise CorruptionError(damages[0])
        for other in self._replicas.values():
            if other is not left and not other.is_destroyed and other not in ended and other.descriptor.span.overlaps(newer.span):
                self._remove(left)
                return None
        return ended

    # ---- Steps ----

    async def _step(self, replica: Replica, request: MergeStepRequest) -> Reply:
        """Take a step of an attempt."""
        step, attempt = request.step, request.attempt
        is_right = step in (MergeStep.FREEZE, MergeStep.UNFREEZE)
        if replica.range_id != (attempt.right if is_right else attempt.left) or SYSTEM_RANGE in (attempt.left, attempt.right):
            raise KvError(InvalidRequest(f"range {replica.range_id} has no part in this merge"))
        command = MergeStepCommand(replica.raft.term, step, attempt)
        is_ahead = (attempt.right_generation if is_right else attempt.left_generation) > replica.descriptor.generation
        if is_ahead and replica.is_leader and step in (MergeStep.GIVE_UP, MergeStep.UNFREEZE):
            # That generation may be the one of a freeze that is not applied here yet.
            raise KvError(Unavailable(f"range {replica.range_id} has not reached the generation of this merge"))
        if step is MergeStep.UNFREEZE and is_frozen(replica.machine.state) and replica.is_leader:
            if replica.machine.state.merge != MergeState(MergePhase.FROZEN, attempt):
                # Another attempt has frozen the range.  This one never can, because the end of that freeze raises the generation.
                return MergeStepReply(True, replica.descriptor, replica.machine.applied.index, self._context.store_id)
            # A frozen range has no lease.  The command needs none, because the log of the left range has decided.
            replica.give_up_older(replica.raft.term)
            reply = await replica.propose(command, None).wait()
        elif step is MergeStep.FREEZE:
            if replica.is_leader and replica.machine.state.merge == MergeState(MergePhase.FROZEN, attempt):
                # The reply to an earlier copy of the request was lost.
                return MergeStepReply(True, replica.descriptor, replica.machine.applied.index, self._context.store_id)
            reply = await self._freeze(replica, attempt)
        else:
            replica.require_lease()
            reply = await replica.propose(command, None).wait()
        assert isinstance(reply, MergeStepReply), reply
        return MergeStepReply(reply.is_done, reply.descriptor, reply.index, self._context.store_id)

    async def _freeze(self, replica: Replica, attempt: MergeAttempt) -> Reply:
        self._check_quiet(replica)
        reply = await self._driver.run(LatchedRange(replica, lambda: self._freeze_command(replica, attempt)))
        for member in replica.descriptor.replicas:
            if member.replica_id != replica.replica_id:
                replica.raft.announce_commit(member.replica_id)
        replica.mark_dirty()
        return reply

    def _freeze_command(self, replica: Replica, attempt: MergeAttempt) -> Command:
        self._check_quiet(replica)
        return MergeStepCommand(replica.lease_term, MergeStep.FREEZE, attempt)

    def _check_quiet(self, replica: Replica) -> None:
        """Refuse to freeze a range that changes, is large, or takes part in transactions.  Raises KvError."""
        machine = replica.machine
        if replica.is_changing or replica.raft.membership.is_joint:
            raise KvError(InvalidRequest(f"the replicas of range {replica.range_id} are being changed"))
        if machine.applied.size_bytes > CONTENTS_BYTES_MAX:
            raise KvError(InvalidRequest(f"range {replica.range_id} is too large to be merged"))
        if machine.records or machine.intents.count > 0 or machine.provisional or (replica.has_served and len(replica.locks)):
            raise KvError(InvalidRequest(f"range {replica.range_id} takes part in transactions"))

    # ---- The right range's contents ----

    async def _read(self, replica: Replica, request: ReadFrozenRequest) -> Reply:
        """Wait until a step is applied here and synced.  In the right range, check that it is frozen, and return the contents if wanted."""
        context = self._context
        await replica.wait_index(request.index)
        if replica.is_installing:
            # The Raft core counts a Raft snapshot as applied at once, but the replica has its old descriptor until the copy ends.
            raise KvError(Unavailable(f"range {replica.range_id} installs a Raft snapshot on store {context.store_id}"))
        await self._disk.run(context.engine.sync)
        if replica.range_id == request.attempt.left:
            return ReadFrozenReply()
        self._check_frozen(replica, request.attempt)
        return ReadFrozenReply(await self._contents(replica, request.attempt) if request.with_contents else None)

    def _check_frozen(self, replica: Replica, attempt: MergeAttempt) -> None:
        if not replica.is_readable or replica.machine.state.merge != MergeState(MergePhase.FROZEN, attempt):
            raise KvError(InvalidRequest(f"range {replica.range_id} is not frozen on store {self._context.store_id} any more"))

    async def _contents(self, replica: Replica, attempt: MergeAttempt) -> FrozenContents:
        """Read all that the range holds.  Raises KvError if it has open transactions or is too large."""
        snapshot = self._context.engine.snapshot()
        try:
            state = read_replicated(snapshot, replica.keys)
            assert state is not None, replica.range_id
            chunks: list[bytes] = []
            size = 0
            for chunk in replica.chunks_of(snapshot, state.descriptor.span):
                size += len(chunk)
                if size > CONTENTS_BYTES_MAX:
                    raise KvError(InvalidRequest(f"range {replica.range_id} is too large to be merged"))
                _check_chunk(replica, chunk)
                chunks.append(chunk)
                # Requests wait while the range is frozen.
                await turn(is_urgent=True)
        finally:
            snapshot.release()
        return FrozenContents(
            state.descriptor, state.floor, state.threshold, replica.machine.applied.size_bytes, tuple(chunks), state.large_indexes
        )

    # ---- The left range ----

    async def _merge(self, replica: Replica, request: MergeRequest) -> Reply:
        """Add the contents of the right range to this one."""
        attempt, contents = request.attempt, request.contents
        for chunk in contents.chunks:
            open_chunk(chunk)

        def make() -> Command:
            if not may_absorb(replica.machine.state, attempt):
                raise KvError(InvalidRequest(f"range {replica.range_id} has given up this merge"))
            return MergeCommand(replica.lease_term, attempt, contents)

        # While the engine refuses the batch of the merge, the range has the new keys, but neither their rows nor a new low water.
        return await self._driver.run(LatchedRange(replica, make, (contents.descriptor.span,)))


def _check_chunk(replica: Replica, chunk: bytes) -> None:
    what, keys, _ = open_chunk(chunk)
    is_open = what == Family.DELTA.value and any(key.endswith(INTENT_SUFFIX) for key in keys)
    if is_open or what in (RECORDS, PROVISIONAL):
        raise KvError(InvalidRequest(f"range {replica.range_id} takes part in transactions"))
