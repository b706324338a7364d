"""Changes of replicas: add learners, send them Raft snapshots, let them catch up, then switch to the final configuration in one step.

    descriptor g ── add learners ─▶ g+1 ── snapshots, catch up ── promote and remove ─▶ g+2 [joint] ── left by the leader ─▶ g+3

Invariants:
- A replica counts for a quorum only after it has the data.  An old replica is removed only when its replacement counts.
- Each step is a command for one generation of the descriptor.  The leaseholder runs one change of a range at a time.
- A failed change leaves the voters as they were.  Its learners are removed again, or reused by the next attempt.
- A change that has begun continues without its client, as long as this store leads the range.
- No node has two voters of a range.  A change that removes voters must leave a live quorum, and either only live voters or the same
  tolerance for failures as before.  This is checked at the request, and again when the new replicas have their data, which may be minutes
  later.
- A removed voter stays, even over a restart, until a majority of the others has that on disk (`Replica.can_be_destroyed`).  Until
  then the others may have no quorum without its vote.
- A node that is being decommissioned gets no vote, however old the request.  The states of nodes are read after the learner is in the
  descriptor, so either this change sees the state, or the coordinator sees the learner (`dsdb/coordinator/decommission.py`).
- If the store of a new replica dies, the change soon fails with an error to the client, and is not retried automatically.
"""

import logging
from collections.abc import Awaitable, Callable, Collection, Sequence

import msgspec
import trio

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.errors import AmbiguousResult, InvalidRequest, KvError, Unavailable
from dsdb.kv.ids import NodeId, StoreId
from dsdb.kv.requests import ChangeReplicasReply, ChangeReplicasRequest, Reply
from dsdb.raft.messages import MembershipChange, ReplicaId
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import TransportError
from dsdb.store.snapshots.sender import SnapshotSender
from dsdb.store.state.commands import ChangeReplicasCommand

log = logging.getLogger("dsdb.store")

CHANGES_MAX = 64
"""Changes of replicas that a store runs at a time.  Raft snapshots have their own limits."""
SNAPSHOT_ATTEMPTS = 5
"""Raft snapshots sent to a learner before the change fails."""
CATCH_UP_S = 20.0
"""How long a learner may take to catch up with the log after its Raft snapshot."""


class MembershipChanges:
    """Runs the changes of replicas for the ranges that a store leads."""

    def __init__(self, context: StoreContext, sender: SnapshotSender) -> None:
        self._context = context
        self._sender = sender
        self._wanted: list[tuple[Replica, ChangeReplicasRequest, Waiter[Reply]]] = []
        self._waiter: Waiter[None] | None = None
        self._in_progress = 0
        self._time_limits: list[trio.CancelScope] = []
        sender.on_progress = self._extend_time_limits
        self.read_leaving_nodes: Callable[[], Awaitable[Collection[NodeId]]] | None = None
        """Reads which nodes are or are being decommissioned now; raises KvError.  Set by the node."""

    async def run(self) -> None:
        """Run requested changes until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                if not self._wanted:
                    self._waiter = Waiter()
                    await self._waiter.wait()
                wanted, self._wanted = self._wanted, []
                for replica, request, waiter in wanted:
                    self._context.tasks.start_job(nursery, "changes of replicas", self._run_change, replica, request, waiter)

    async def serve(self, replica: Replica, request: ChangeReplicasRequest) -> Reply:
        """Change the replicas of a range.  Returns when the final configuration is applied here.  Cancelling does not stop the change."""
        replica.require_lease()
        self._check(replica, request)
        if self._in_progress >= CHANGES_MAX:
            raise KvError(Unavailable(f"store {self._context.store_id} changes the replicas of {CHANGES_MAX} ranges already"))
        self._in_progress += 1
        replica.is_changing = True
        self._context.to_report.add(replica.range_id)
        waiter: Waiter[Reply] = Waiter()
        self._wanted.append((replica, request, waiter))
        if self._waiter is not None:
            self._waiter.settle(None)
            self._waiter = None
        return await waiter.wait()

    async def _run_change(self, replica: Replica, request: ChangeReplicasRequest, waiter: "Waiter[Reply]") -> None:
        range_id = replica.range_id
        self._time_limits.append(time_limit := trio.move_on_after(self._context.config.change_timeout_s))
        try:
            with time_limit:
                waiter.settle(ChangeReplicasReply(await self._change(replica, request)))
        except KvError as error:
            log.info("range %d: the change of replicas was not made: %s", range_id, error)
            detail = error.detail
            # Answer InvalidRequest, because routers retry on Unavailable: the client would not learn for minutes that, say, a new replica's
            # store is dead.
            waiter.fail(InvalidRequest(detail.reason) if isinstance(detail, Unavailable) else detail)
        finally:
            replica.is_changing = False
            self._in_progress -= 1
            self._time_limits.remove(time_limit)
            self._context.to_report.add(range_id)
            waiter.fail(AmbiguousResult(f"the change of replicas of range {range_id} may be incomplete; check its descriptor"))

    def _extend_time_limits(self) -> None:
        """Give all changes more time, because their Raft snapshots share the slots and the rate."""
        for time_limit in self._time_limits:
            time_limit.relative_deadline = self._context.config.change_timeout_s

    def _check(self, replica: Replica, request: ChangeReplicasRequest) -> None:
        descriptor = replica.descriptor
        if descriptor.generation != request.expected_generation:
            raise KvError(InvalidRequest(f"range {replica.range_id} is at generation {descriptor.generation}"))
        if replica.is_changing or replica.raft.membership.is_joint:
            raise KvError(InvalidRequest(f"the replicas of range {replica.range_id} are being changed"))
        adding = [added.store_id for added in request.add]
        if not adding and not request.remove:
            raise KvError(InvalidRequest("the change is empty"))
        if len({*adding, *request.remove}) != len(adding) + len(request.remove):
            raise KvError(InvalidRequest("a change names each store once"))
        for store in adding:
            present = descriptor.replica_on(store)
            if present is not None and present.kind is not ReplicaKind.LEARNER:
                raise KvError(InvalidRequest(f"range {replica.range_id} has a replica on store {store} already"))
        for store in request.remove:
            if descriptor.replica_on(store) is None:
                raise KvError(InvalidRequest(f"range {replica.range_id} has no replica on store {store}"))
        self._check_outcome(replica, request)

    def _check_outcome(self, replica: Replica, request: ChangeReplicasRequest) -> None:
        """Refuse a change that would leave the range without replicas, with two on one node, or with too few live ones.  Raises KvError."""
        kept = [member for member in replica.descriptor.voters if member.store_id not in request.remove]
        nodes = [member.node_id for member in kept] + [added.node_id for added in request.add]
        if len(set(nodes)) < len(nodes):
            raise KvError(InvalidRequest(f"range {replica.range_id} would have two replicas on one node"))
        if not nodes:
            raise KvError(InvalidRequest(f"range {replica.range_id} would have no replica"))
        self._check_live(replica, len(request.add), request.remove)

    def _check_live(self, replica: Replica, added: int, remove: Sequence[StoreId]) -> None:
        """Refuse a removal that would cost the range its quorum, or tolerance for failures while a remaining voter is silent.

        New replicas count as live.  Raises KvError.
        """
        voters = replica.descriptor.voters
        kept = [member for member in voters if member.store_id not in remove]
        if len(kept) == len(voters):
            return
        now = self._context.clock.now()
        live, before = (sum(self._supports(member.store_id, now) for member in members) for members in (kept, voters))
        count = len(kept) + added
        tolerated = live + added - count // 2 - 1
        if tolerated < 0:
            raise KvError(InvalidRequest(f"range {replica.range_id} would have no quorum: only {live} of its other replicas are live"))
        if tolerated < before - len(voters) // 2 - 1 and live < len(kept):
            silent = ", ".join(str(member.store_id) for member in kept if not self._supports(member.store_id, now))
            raise KvError(
                InvalidRequest(f"range {replica.range_id} would have fewer live replicas than now: nothing is heard of store {silent}")
            )

    def _supports(self, store: StoreId, now: float) -> bool:
        """Return whether the store of a voter is alive."""
        return store == self._context.store_id or self._context.liveness.supported_until(store) > now

    async def _change(self, replica: Replica, request: ChangeReplicasRequest) -> RangeDescriptor:
        is_urgent = self._lacks_copy(replica, request, await self._check_staying(request))
        new = [added for added in request.add if replica.descriptor.replica_on(added.store_id) is None]
        if new:
            await self._end_read_leases(replica)
            await self._add_learners(replica, new)
        learners = [added.store_id for added in request.add]
        try:
            for store in learners:
                await self._catch_up_learner(replica, store, is_urgent=is_urgent)
            await self._check_staying(request)
            await self._check_learners(replica, learners)
            self._check_live(replica, len(learners), request.remove)
        except KvError:
            await self._drop_learners(replica, [added.store_id for added in new])
            raise
        return await self._finish_change(replica, learners, list(request.remove))

    def _lacks_copy(self, replica: Replica, request: ChangeReplicasRequest, leaving: Collection[NodeId]) -> bool:
        """Return whether a change adds to the voters, or one of them is silent, damaged or on a node that leaves."""
        now = self._context.clock.now()
        return len(request.add) > len(request.remove) or any(
            not self._supports(voter.store_id, now)
            or voter.replica_id in replica.damaged_peers
            or voter.node_id in leaving
            or voter.store_id in self._context.disk_health.peers
            for voter in replica.descriptor.voters
        )

    async def _check_staying(self, request: ChangeReplicasRequest) -> Collection[NodeId]:
        """Refuse a replica on a node that leaves the cluster, and return those nodes.  Raises KvError."""
        if not request.add or self.read_leaving_nodes is None:
            return ()
        try:
            leaving = await self.read_leaving_nodes()
        except KvError as error:
            # The error concerns the system range, so it must not reach the client's router as one of this range.
            raise KvError(Unavailable(f"the states of the nodes cannot be read: {error}")) from error
        for added in request.add:
            if added.node_id in leaving:
                raise KvError(InvalidRequest(f"node {added.node_id} gets no replica, because it leaves the cluster"))
        return leaving

    async def _propose(self, replica: Replica, change: MembershipChange, descriptor: RangeDescriptor) -> None:
        """Propose one step, and return when it is applied.  Raises KvError."""
        replica.require_lease()
        command = ChangeReplicasCommand(replica.descriptor.generation, descriptor)
        reply = await replica.propose_change(change, command).wait()
        assert isinstance(reply, ChangeReplicasReply), reply
        if reply.descriptor != descriptor:
            raise KvError(InvalidRequest(f"range {replica.range_id} has changed to generation {reply.descriptor.generation} meanwhile"))

    async def _end_read_leases(self, replica: Replica) -> None:
        """Wait until the range has no read lease, because a new replica would not have granted it (rule 63)."""
        context, latches, replicas = self._context, replica.latches, len(replica.descriptor.replicas)
        read_latches = latches.want_read_latches((), [replica.descriptor.span])
        while any(read_latch in latches.read_latches for read_latch in read_latches) or context.liveness.may_have_read_leases(
            replicas, context.clock.now()
        ):
            await trio.sleep(context.config.tick_interval_s)
            replica.require_lease()

    async def _add_learners(self, replica: Replica, new: list[ReplicaDescriptor]) -> None:
        descriptor = replica.descriptor
        first = descriptor.next_replica_id
        learners = tuple(
            ReplicaDescriptor(ReplicaId(first + number), added.node_id, added.store_id, ReplicaKind.LEARNER)
            for number, added in enumerate(new)
        )
        after = msgspec.structs.replace(
            descriptor,
            generation=descriptor.generation + 1,
            replicas=(*descriptor.replicas, *learners),
            next_replica_id=ReplicaId(first + len(new)),
        )
        await self._propose(replica, MembershipChange(add_learners=tuple(learner.replica_id for learner in learners)), after)

    async def _catch_up_learner(self, replica: Replica, store: StoreId, *, is_urgent: bool) -> None:
        """Send a learner the range, and wait until it has caught up with the log.  Raises KvError."""
        config = self._context.config
        learner = replica.descriptor.replica_on(store)
        if learner is None:
            raise KvError(InvalidRequest(f"the learner on store {store} is gone"))
        error: TransportError | None = None
        for attempt in range(SNAPSHOT_ATTEMPTS):
            if attempt:
                await trio.sleep(config.snapshot_retry_s)
            replica.require_lease()
            if self._match(replica, learner.replica_id) >= replica.raft.status().first_index:
                break
            if attempt and not self._is_live(store):
                raise KvError(Unavailable(f"store {store}, which should get a replica of range {replica.range_id}, is gone: {error}"))
            try:
                await self._sender.send(replica, learner.replica_id, is_urgent=is_urgent)
                break
            except TransportError as failure:
                error = failure
        else:
            raise KvError(Unavailable(f"store {store} did not take a replica of range {replica.range_id}: {error}"))
        await self._wait_caught_up(replica, learner)

    async def _wait_caught_up(self, replica: Replica, learner: ReplicaDescriptor) -> None:
        """Wait until a learner has all entries that are applied now.  Raises KvError."""
        config, clock, store = self._context.config, self._context.clock, learner.store_id
        target = replica.machine.applied.index
        heard_at = clock.now()
        deadline = heard_at + CATCH_UP_S
        while self._match(replica, learner.replica_id) < target:
            now = clock.now()
            if self._is_live(store):
                heard_at = now
            if now > deadline or now - heard_at > config.support_duration_s:
                raise KvError(Unavailable(f"the replica of range {replica.range_id} on store {store} does not catch up"))
            await trio.sleep(config.tick_interval_s)
            replica.require_lease()

    async def _check_learners(self, replica: Replica, learners: Sequence[StoreId]) -> None:
        """Check that each learner is alive before it gets a vote: one may have died while others got their data.  Raises KvError."""
        deadline = self._context.clock.now() + self._context.config.support_duration_s
        for store in learners:
            while not self._is_heard(replica, store):
                if self._context.clock.now() > deadline:
                    raise KvError(Unavailable(f"store {store}, which has just got a replica of range {replica.range_id}, is gone"))
                await trio.sleep(self._context.config.tick_interval_s)
                replica.require_lease()

    def _is_heard(self, replica: Replica, store: StoreId) -> bool:
        active = {progress.replica for progress in replica.raft.status().progress if progress.is_recently_active}
        member = replica.descriptor.replica_on(store)
        return member is not None and (member.replica_id in active or self._is_live(store))

    def _is_live(self, store: StoreId) -> bool:
        """Return whether a store was live within the last promise.  It should, soon after it got a learner."""
        liveness = self._context.liveness
        return liveness.supported_until(store) > self._context.clock.now() or liveness.promises(store)

    @staticmethod
    def _match(replica: Replica, replica_id: ReplicaId) -> int:
        return next((progress.match for progress in replica.raft.status().progress if progress.replica == replica_id), 0)

    async def _drop_learners(self, replica: Replica, stores: list[StoreId]) -> None:
        """Remove the learners of a failed change if possible.  The next attempt reuses any that remain."""
        try:
            await self._finish_change(replica, [], [store for store in stores if replica.descriptor.replica_on(store) is not None])
        except KvError as error:
            log.warning("range %d: the learners of a failed change were not removed: %s", replica.range_id, error)

    async def _finish_change(self, replica: Replica, promote: list[StoreId], remove: list[StoreId]) -> RangeDescriptor:
        """Propose the step to the final configuration, and wait until a joint configuration is left."""
        descriptor = replica.descriptor
        promoted = [member.replica_id for member in descriptor.replicas if member.store_id in promote]
        removed = [member for member in descriptor.replicas if member.store_id in remove]
        if not promoted and not removed:
            return descriptor
        voters = [member for member in removed if member.kind is not ReplicaKind.LEARNER]
        is_joint = len(promoted) + len(voters) > 1
        replicas = []
        for member in descriptor.replicas:
            kind = member.kind
            if member.replica_id in promoted:
                kind = ReplicaKind.VOTER_INCOMING if is_joint else ReplicaKind.VOTER
            elif member in removed:
                if not is_joint or kind is ReplicaKind.LEARNER:
                    continue
                kind = ReplicaKind.VOTER_OUTGOING
            replicas.append(msgspec.structs.replace(member, kind=kind))
        after = msgspec.structs.replace(descriptor, generation=descriptor.generation + 1, replicas=tuple(replicas))
        change = MembershipChange(add_voters=tuple(promoted), remove=tuple(member.replica_id for member in removed))
        await self._propose(replica, change, after)
        deadline = self._context.clock.now() + self._context.config.proposal_timeout_s
        while not replica.is_destroyed and replica.raft.membership.is_joint:
            if self._context.clock.now() > deadline:
                raise KvError(AmbiguousResult(f"range {replica.range_id} has not finished its switch to the new replicas"))
            await trio.sleep(self._context.config.tick_interval_s)
        return replica.descriptor
