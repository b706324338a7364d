"""Splits: one applied command cuts a range in two on every replica.

    leaseholder: latch the whole range ─▶ SplitCommand ─▶ every replica: left shrinks, right is created ─▶ right campaigns here at once

The right side starts as a new Raft group with the same stores and replica ids and an empty log at the initial index.  It inherits the left
side's floor, threshold, closed timestamp and outcomes, and takes the intents and transaction records of its keys.  Its first leader fetches
a new low water, which covers all reads that the left side served and all its answers about attempts without a record.

Invariants:
- Between evaluating and applying a split, no read or write of the range is evaluated, nor any request about a transaction record.
- The right side is created only on stores from which its replica was not removed already.  Elsewhere its keys are deleted.
- No block has keys of both sides.  A block that does is cut before the split is applied (`cuts_ahead`), or in its batch.
- The system range is never split.  Other ranges are split only between rows, because all versions of a row must stay in one range.
"""

import msgspec

from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.kv.requests import Reply, SplitRequest
from dsdb.raft.messages import HardState, Vote
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.maintenance import block_across
from dsdb.storage.columnar.format.directory_entry import chunk_key
from dsdb.storage.columnar.scans import measure
from dsdb.storage.engine.port import Family, WriteBatch
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import stored_prefix_of
from dsdb.store.evaluation.intents import LatchedRange
from dsdb.store.load.range_size import count_bytes
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.removals import COUNT_S
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import StoreFrame
from dsdb.store.state.commands import SplitCommand
from dsdb.store.state.open_intents import OpenIntents
from dsdb.store.state.provisional_blocks import put_all
from dsdb.store.state.stored_state import (
    INITIAL_INDEX,
    INITIAL_TERM,
    Applied,
    MergePhase,
    ReplicaKeys,
    ReplicatedState,
    clear_keys,
    put_new_replica,
    put_outcome,
    read_tombstone,
)
from dsdb.store.state.txn_records import put_record
from dsdb.store.transactions.driver import Driver

EARLY_RANGES_MAX = 256
EARLY_VOTES_MAX = 4
"""Early votes kept per range, and for how many ranges.  A leader may campaign in a new range before its followers apply the split."""


class RangeSplitter:
    """Splits ranges at their leaseholders, and creates the right sides on all replicas."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, driver: Driver) -> None:
        self._context, self._driver = context, driver
        self._replicas = replicas
        self._loop = loop
        self._early_votes: dict[RangeId, list[Vote]] = {}

    async def serve(self, replica: Replica, request: SplitRequest) -> Reply:
        """Split a range at a key."""
        await replica.wait_low_water()
        await self._context.disk_reads.gather([lambda: self._check(replica, request)])
        await self._prepare_cut(replica, request.key)
        counted = await self._count_left(replica, request.key)

        def decide() -> SplitCommand:
            self._check(replica, request)
            return self._command(replica, request, counted)

        return await self._driver.run(LatchedRange(replica, decide))

    def _check(self, replica: Replica, request: SplitRequest) -> None:
        descriptor = replica.descriptor
        if replica.range_id == SYSTEM_RANGE:
            raise KvError(InvalidRequest("the system range is never split"))
        replica.require_keys(request.key, request.key)
        if request.key == descriptor.start_key:
            raise KvError(InvalidRequest(f"range {replica.range_id} starts at the key of the split"))
        engine, key, span = self._context.engine, request.key, descriptor.span
        if (row := stored_prefix_of(engine, key, span) or measure.stored_prefix_of(Blocks(engine, ColumnCache()), key, span)) is not None:
            raise KvError(InvalidRequest(f"range {replica.range_id} cannot be split inside the row {row.hex()}"))
        if replica.machine.provisional.cut_by(request.key):
            raise KvError(InvalidRequest(f"range {replica.range_id} cannot be split inside a block that an open transaction has written"))
        if replica.locks.has_packs_in(Span(key, span.end)):
            raise KvError(InvalidRequest(f"range {replica.range_id} cannot be split while a large statement has locks behind the key"))
        if request.right_range_id in self._replicas:
            raise KvError(InvalidRequest(f"range {request.right_range_id} is there already"))
        merge = replica.machine.state.merge
        if merge is not None and merge.phase is MergePhase.MERGED:
            raise KvError(InvalidRequest(f"some replicas of range {replica.range_id} have not applied its merge yet"))
        if replica.is_changing or replica.raft.membership.is_joint:
            raise KvError(InvalidRequest(f"the replicas of range {replica.range_id} are being changed"))

    async def _prepare_cut(self, replica: Replica, key: bytes) -> None:
        """Compute the cut of the block at a key, while the range still serves.  Raises CorruptionError."""
        with self._context.snapshot() as snapshot:
            blocks = self._context.blocks_of(snapshot)
            if (entry := block_across(blocks, key)) is None:
                return
            if (disk := self._context.disk_reads).is_slow:
                await disk.load([(Family.BLOCK, chunk_key(owner.last_key, slot)) for owner, slot in entry.all_slots()], set())
            # Find damage now.  A replica that finds it while it applies the split cannot go on.
            blocks.check_chunks(entry)
        # The right side has no leader until a follower has made the cut too.
        for member in replica.descriptor.replicas:
            if member.replica_id != replica.replica_id:
                self._loop.outbox.announce_cut(member.store_id, replica.range_id, key)
        self._loop.schedule()
        await self._context.cuts_ahead.begin(replica.machine, key).ended.wait()

    def receive(self, frame: StoreFrame) -> None:
        """Begin to compute the cuts that a leaseholder announces."""
        for range_id, key in frame.cuts:
            replica = self._replicas.get(range_id)
            if replica is not None and not replica.is_installing and range_id not in self._context.cuts_ahead.waiting:
                self._context.cuts_ahead.begin(replica.machine, key)

    async def _count_left(self, replica: Replica, key: bytes) -> float:
        """Return the fraction of the range's bytes to the left of a key; one half if counting takes too long."""
        clock = self._context.clock
        until = clock.now() + COUNT_S
        size_bytes = replica.machine.applied.size_bytes
        left = Span(replica.descriptor.start_key, key)
        with self._context.snapshot() as snapshot:
            counted = await count_bytes(snapshot, left, is_over=lambda: clock.now() > until)
        intent_bytes = sum([block.size_bytes for block in replica.machine.provisional.overlapping(left)])
        return 0.5 if counted is None or not size_bytes else min((counted + intent_bytes) / size_bytes, 1.0)

    @staticmethod
    def _command(replica: Replica, request: SplitRequest, left_part: float) -> SplitCommand:
        descriptor = replica.descriptor
        replica.close_timestamps()
        size_bytes = replica.machine.applied.size_bytes
        left_size_bytes = int(size_bytes * left_part)
        generation = descriptor.generation + 1
        left = msgspec.structs.replace(descriptor, end_key=request.key, generation=generation)
        right = msgspec.structs.replace(descriptor, range_id=request.right_range_id, start_key=request.key, generation=generation)
        return SplitCommand(
            generation=descriptor.generation,
            lease_term=replica.lease_term,
            left=left,
            right=right,
            left_size_bytes=left_size_bytes,
            closed=replica.closed_here,
            right_size_bytes=size_bytes - left_size_bytes,
        )

    def put_right(self, replica: Replica, batch: WriteBatch, command: SplitCommand) -> tuple[ReplicatedState, OpenIntents] | None:
        """Put the right side into the batch of the split and return its state and intents; None if this store must not have it."""
        right = command.right
        machine = replica.machine
        records = machine.hand_over_records(batch, right.start_key)
        intents = machine.hand_over_intents(right.start_key)
        blocks = machine.provisional.hand_over(batch, right.start_key)
        if right.range_id in self._replicas or read_tombstone(self._context.engine, right.range_id) > replica.replica_id:
            if right.range_id not in self._replicas:
                clear_keys(batch, right.span)
            return None
        state = machine.right_state(command)
        hard_state = HardState(term=INITIAL_TERM, commit=INITIAL_INDEX)
        # Do not pass on timestamps closed outside the log: they may date from after the split, when the right side had another leaseholder.
        applied = Applied(INITIAL_INDEX, INITIAL_TERM, machine.split_off_bytes, machine.applied.closed, intents.count)
        put_new_replica(batch, state, applied, hard_state=hard_state)
        keys = ReplicaKeys(right.range_id)
        for attempt, outcome in machine.outcomes.items():
            put_outcome(batch, keys, attempt, outcome)
        for attempt, record in records.items():
            put_record(batch, keys.records, attempt, record)
        put_all(batch, keys.provisional, blocks)
        return state, intents

    # ---- Early votes ----

    def keep_vote(self, range_id: RangeId, vote: Vote) -> None:
        """Keep a vote request for a range that a split may soon create here."""
        if range_id not in self._early_votes and len(self._early_votes) >= EARLY_RANGES_MAX:
            del self._early_votes[next(iter(self._early_votes))]
        votes = self._early_votes.setdefault(range_id, [])
        votes.append(vote)
        del votes[:-EARLY_VOTES_MAX]

    def take_votes(self, range_id: RangeId) -> list[Vote]:
        """Remove and return the early votes for a range."""
        return self._early_votes.pop(range_id, [])
