"""Send Raft snapshots: copy a whole range from an engine snapshot to a replica that lacks the log.

The protocol and its invariants are described in `receiver`.

Invariants:
- A Raft snapshot for a range that lacks a copy takes turns with statements, and so goes before all long work.  One that only improves the
  balance is long work, and such ones share a single slot.
"""

import logging
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing, nullcontext

import msgspec
import trio

from dsdb.env.clock import Clock
from dsdb.kv.ids import RangeId, StoreId
from dsdb.raft.messages import NO_REPLICA, ReplicaId, SnapshotMetadata
from dsdb.raft.status import ProgressState
from dsdb.scheduler import turn
from dsdb.storage.errors import CorruptionError
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import ReplicaNotice, SnapshotHeader, StoreFrame, Transport, TransportError
from dsdb.store.snapshots.throttle import Throttle
from dsdb.store.state.stored_state import read_applied, read_replicated

log = logging.getLogger("dsdb.store")

PART_ATTEMPTS = 6
"""Times that a part of a Raft snapshot is sent before the sender gives up."""
URGENT_SHARE, URGENT_SLICE_S_MAX = 1 / 2, 0.012
"""Urgent Raft snapshots together keep the loop for this part of the time that they have waited for it.  A lone one gets half as much."""
FIRST_PART_DIVISOR = 16
"""The first part is so much smaller, because the receiver may refuse it."""


class _Turns:
    """Shares the event loop between one Raft snapshot and other work.

    With one slice in each iteration of the loop, an urgent one would get less time the more clients there are.
    """

    def __init__(self, clock: Clock, slots: trio.CapacityLimiter, *, is_urgent: bool) -> None:
        self._clock, self._slots, self._is_urgent = clock, slots, is_urgent
        self._earned_until = 0.0

    async def take(self) -> None:
        """Let other work run if that is due."""
        if (began := self._clock.now()) >= self._earned_until:
            await turn(is_long=not self._is_urgent, is_urgent=self._is_urgent)
            if self._is_urgent:
                now = self._clock.now()
                self._earned_until = now + min((now - began) * URGENT_SHARE, URGENT_SLICE_S_MAX) / max(self._slots.borrowed_tokens, 2)


class SnapshotSender:
    """Sends Raft snapshots to replicas that need one, a few at a time."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, transport: Transport) -> None:
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self._transport = transport
        self._slots = trio.CapacityLimiter(context.config.snapshot_senders_max)
        self._balancing_slot = trio.CapacityLimiter(1)
        self.on_progress: Callable[[], None] = lambda: None
        """Called when a part is acknowledged."""
        self.throttle = Throttle(context.clock, context.config.snapshot_bytes_per_s)
        self.parts_repeated = 0
        """Parts sent again after a broken connection."""
        self._in_progress: set[tuple[RangeId, ReplicaId]] = set()
        self._missing_since: dict[tuple[RangeId, ReplicaId], float] = {}
        """Members whose store reported that it has no replica, and when it first did."""
        self._wanted: dict[tuple[RangeId, ReplicaId], bool] = {}
        """Members that get a Raft snapshot soon, and whether a candidate sends it."""
        self._waiter: Waiter[None] | None = None

    def want(self, range_id: RangeId, to: ReplicaId, *, as_candidate: bool = False) -> None:
        """Send a Raft snapshot soon, unless one is already being sent."""
        key = (range_id, to)
        if key in self._in_progress:
            return
        self._wanted[key] = as_candidate
        if self._waiter is not None:
            self._waiter.settle(None)
            self._waiter = None

    def receive(self, frame: StoreFrame) -> None:
        """Handle the notices of missing replicas and of installed Raft snapshots in a frame."""
        for range_id, replica_id, index in frame.installed:
            if (replica := self._replicas.get(range_id)) is not None:
                replica.snapshots_sent[replica_id] = index
        for notice in frame.missing:
            self._note_missing(frame.sender, notice)

    def _note_missing(self, sender: StoreId, notice: ReplicaNotice) -> None:
        """Note a report that a member's store has no replica.  If this lasts, no split will create it, so send a Raft snapshot."""
        range_id, replica_id = notice.range_id, notice.replica_id
        replica = self._replicas.get(range_id)
        if replica is None or replica.is_changing or not _may_send(replica, as_candidate=notice.answers_vote):
            return
        member = replica.descriptor.replica(replica_id)
        if member is None or member.store_id != sender:
            return
        if self._is_replaying_to_split(replica, replica_id):
            return
        now = self._context.clock.now()
        since = self._missing_since.setdefault((range_id, replica_id), now)
        config = self._context.config
        if now - since >= (config.split_patience_s if self._is_split_awaited(replica, replica_id) else config.snapshot_retry_s):
            del self._missing_since[range_id, replica_id]
            self.want(range_id, replica_id, as_candidate=notice.answers_vote)

    def _is_replaying_to_split(self, replica: Replica, missing: ReplicaId) -> bool:
        """Return whether this store is sending a member the log that leads to the split which creates its missing replica."""
        if replica.split_from is None or (parent := self._replicas.get(replica.split_from[0])) is None:
            return False
        return any(
            peer.replica == missing
            and peer.state is ProgressState.REPLICATE
            and peer.is_recently_active
            and peer.match < replica.split_from[1]
            for peer in parent.raft.status().progress
        )

    def _is_split_awaited(self, replica: Replica, missing: ReplicaId) -> bool:
        """Return whether a missing replica will probably be created by a split that its store has yet to apply.

        A Raft snapshot sent too early is refused.  One sent just before the split would make the replica skip the next split of the range,
        whose right side would then need a Raft snapshot too, and so on for every split while the follower lags behind.
        """
        if replica.split_from is None:
            return False
        left, index = replica.split_from
        parent = self._replicas.get(left)
        return parent is None or parent.snapshots_sent.get(missing, 0) < index

    def statistics(self, taken: Throttle) -> dict[str, float]:
        """Return metrics.  taken: the throttle of received Raft snapshots."""
        return {
            "snapshot_bytes_sent": float(self.throttle.passed),
            "snapshot_bytes_received": float(taken.passed),
            "snapshot_parts_repeated": float(self.parts_repeated),
        }

    async def run(self) -> None:
        """Send the wanted Raft snapshots until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                if not self._wanted:
                    self._waiter = Waiter()
                    await self._waiter.wait()
                wanted, self._wanted = self._wanted, {}
                for (range_id, to), as_candidate in wanted.items():
                    self._context.tasks.start_job(nursery, "raft snapshots sent", self._send_wanted, range_id, to, as_candidate)

    async def _send_wanted(self, range_id: RangeId, to: ReplicaId, as_candidate: bool) -> None:
        replica = self._replicas.get(range_id)
        if replica is None:
            return
        try:
            await self.send(replica, to, as_candidate=as_candidate)
        except TransportError as error:
            log.info("range %d: no Raft snapshot to replica %d: %s", range_id, to, error)

    async def send(self, replica: Replica, to: ReplicaId, *, as_candidate: bool = False, is_urgent: bool = True) -> None:
        """Send a Raft snapshot to a member, and report the result to the Raft core.  Raises TransportError."""
        key = (replica.range_id, to)
        store = replica.stores.get(to)
        if store is None or key in self._in_progress:
            raise TransportError(f"replica {to} of range {replica.range_id} cannot be sent a Raft snapshot now")
        self._in_progress.add(key)
        is_done = False
        try:
            async with nullcontext() if is_urgent else self._balancing_slot, self._slots:
                # Check after the wait for a slot, during which another replica may have become the leader.
                if not _may_send(replica, as_candidate=as_candidate):
                    raise TransportError(f"the leader of range {replica.range_id} has changed")
                index = await self._stream(replica, to, store, as_candidate=as_candidate, is_urgent=is_urgent)
            is_done = True
            self._note_installed(replica, to, index)
            replica.damaged_peers.pop(to, None)
        except CorruptionError as error:
            self._context.on_unreadable(replica.range_id, error)
            raise TransportError(f"the range cannot be read: {error}") from None
        finally:
            self._in_progress.discard(key)
            replica.raft.report_snapshot(to, is_done)
            if not replica.is_destroyed:
                self._loop.mark(replica.range_id)

    def _note_installed(self, replica: Replica, to: ReplicaId, index: int) -> None:
        """Note a finished Raft snapshot, also at the other members: any of them may lead the right side of a split that it has skipped."""
        replica.snapshots_sent[to] = index
        # A replica that is being added is no member of earlier right sides.
        if not replica.is_changing:
            for member in replica.descriptor.replicas:
                if member.replica_id not in (to, replica.replica_id):
                    self._loop.outbox.tell_installed(member.store_id, replica.range_id, to, index)

    async def _stream(self, replica: Replica, to: ReplicaId, store: StoreId, *, as_candidate: bool, is_urgent: bool) -> int:
        """Send the engine's current state.  Return its log index.  Raises TransportError."""
        snapshot = self._context.engine.snapshot()
        try:
            state = read_replicated(snapshot, replica.keys)
            if state is None or state.descriptor.replica(to) is None:
                raise TransportError(f"replica {to} is no member of range {replica.range_id}")
            applied = read_applied(snapshot, replica.keys)
            header = SnapshotHeader(
                sender=self._context.store_id,
                descriptor=state.descriptor,
                to=to,
                sender_replica=NO_REPLICA if as_candidate else replica.replica_id,
                term=replica.raft.term,
                metadata=SnapshotMetadata(index=applied.index, term=applied.term, membership=state.membership),
                floor=state.floor,
                threshold=state.threshold,
                mark=state.mark,
                oracle_starts=state.oracle_starts,
                large_indexes=state.large_indexes,
                size_bytes=applied.size_bytes,
                closed=applied.closed,
                intents=applied.intents,
                snapshot_id=self._context.chance.getrandbits(62),
                merge=state.merge,
                sums_crcs=True,
                is_urgent=is_urgent,
            )
            log.info("range %d: sending a Raft snapshot at %d to replica %d on store %d", replica.range_id, applied.index, to, store)
            chunks = replica.chunks_of(snapshot, state.descriptor.span, sums_crcs=header.sums_crcs)
            await self._send_parts(replica, store, header, chunks)
            return applied.index
        finally:
            snapshot.release()

    async def _send_parts(self, replica: Replica, store: StoreId, header: SnapshotHeader, chunks: Iterator[bytes]) -> None:
        part_bytes = self._context.config.snapshot_part_bytes
        first, room = 0, max(part_bytes // FIRST_PART_DIVISOR, 1)
        part: list[bytes] = []
        turns = _Turns(self._context.clock, self._slots, is_urgent=header.is_urgent)
        for chunk in chunks:
            await turns.take()
            if room <= 0:
                await self._send_part(replica, store, _part_of(header, first, part, is_last=False), part)
                first, room, part = first + len(part), part_bytes, []
                self.on_progress()
            part.append(chunk)
            room -= len(chunk)
        await self._send_part(replica, store, _part_of(header, first, part, is_last=True), part)

    async def _send_part(self, replica: Replica, store: StoreId, header: SnapshotHeader, chunks: list[bytes]) -> None:
        """Send a part until it is acknowledged.  Raises TransportError: for the first part without a retry, as nothing is lost then."""
        for attempt in range(PART_ATTEMPTS):
            try:
                async with aclosing(self._throttled(header, chunks)) as stream:
                    await self._transport.send_snapshot(store, header, stream)
                return
            except TransportError as error:
                may_send = _may_send(replica, as_candidate=header.sender_replica == NO_REPLICA)
                if header.first_chunk == 0 or attempt == PART_ATTEMPTS - 1 or not may_send:
                    raise
                log.info("range %d: sending the chunks from %d on again: %s", replica.range_id, header.first_chunk, error)
                self.parts_repeated += 1
                await trio.sleep(self._context.config.snapshot_retry_s)

    async def _throttled(self, header: SnapshotHeader, chunks: list[bytes]) -> AsyncGenerator[bytes]:
        turns = _Turns(self._context.clock, self._slots, is_urgent=True)  # long work rests between the parts
        for chunk in chunks:
            await turns.take()
            await self.throttle.wait_for(len(chunk), times=self.throttle.urgent_times if header.is_urgent else 1.0)
            yield chunk


def _may_send(replica: Replica, *, as_candidate: bool) -> bool:
    """Return whether a replica may send a Raft snapshot: a leader with undamaged data, or such a candidate if it knows no leader."""
    is_whole = not (replica.is_installing or replica.is_destroyed or replica.is_halted) and replica.damage is None
    return is_whole and (replica.raft.leader == NO_REPLICA if as_candidate else replica.is_leader)


def _part_of(header: SnapshotHeader, first: int, part: Sequence[bytes], *, is_last: bool) -> SnapshotHeader:
    return msgspec.structs.replace(header, first_chunk=first, part_chunks=len(part), is_last=is_last)
