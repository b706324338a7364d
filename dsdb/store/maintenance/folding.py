"""Folding moves old versions of this store's ranges from the delta into columnar blocks.  Each replica folds for itself.

    applied ─▶ context.to_fold ─▶ quiet for a while, or many writes ─▶ count versions by block ─▶ choose regions worth folding
      region ─▶ engine snapshot ─▶ worker thread: `fold` fills a write batch ─▶ event loop: replica unchanged? ─▶ write it
                     ▲                                                             └── otherwise drop it, and plan again later
                     └─────────────── next batch, after a pause: `fold_share` of the time at most, unless the cluster is idle

When the garbage collection threshold rises, old versions in blocks are collected in the same way.  Nothing of this is replicated.  Replicas
differ in what they have folded, and in size, but never in the results of reads (docs/decisions/storage.md).

Row pages are written in the same way too: for the runs whose reads have missed the cache, and ahead of any read for wide runs, once the
cluster is idle or their range is at rest.  So a load does not pay for them.

Invariants:
- Only versions at or below the resolved timestamp are folded.  No transaction writes there any more, and no intent is left.
- A batch is written only if no data of its range was removed, cut or replaced since the engine snapshot, and only while the engine has all
  applied writes.  New versions and intents do not matter, because they lie above.
- One write of `fold_batch_versions` versions and one block is the longest time that folding holds the event loop.
- On a disk that is nearly full, a batch is written only if it frees at least as much as it writes.
- Rows stay in the delta if the layout of their index is unknown, if they belong to the system range, or if their range is small.
- Row pages are written only in a cluster whose nodes all know them, because Raft snapshots carry them.  And only while the disk
  lets the store grow by half, so that reads cannot fill it.
"""

import enum
import logging
import math
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple, NoReturn, Protocol

import trio

from dsdb.env.beats import sleep_to_beat
from dsdb.env.disk import Offload
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.large_imports import deferrable_imports
from dsdb.load_control import Pacing
from dsdb.scheduler import in_turn, turn
from dsdb.storage.columnar.blocks.block import SnapshotBlocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache, is_wide
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.engine.port import Family, WriteBatch
from dsdb.storage.errors import CorruptionError, DiskFullError, KeyFormatError, WriteStallError
from dsdb.storage.keys import Span, decode_index_prefix, index_prefix, prefix_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.store_config import StoreConfig

with deferrable_imports():
    from dsdb.storage.columnar.folding.fold import fold
    from dsdb.storage.columnar.folding.foldable import FoldRegion, foldable
    from dsdb.storage.columnar.folding.row_copies import add_row_pages, drop_row_pages

log = logging.getLogger("dsdb.store")

SHARE_MIN = 0.01
"""Used while folding is being switched off."""
CACHE_BYTES = 8 << 20
"""Cache for decompressed parts of the block that is folded."""
REST_PART = 256
"""In an idle range, a block is rewritten if one in so many rows has changed, and at least `fold_rest_versions`."""
BUSY_PART = 8
"""The same fraction for a range with frequent writes."""
SMALL_SWEEP_PART = 16
"""This fraction of `fold_sweep_versions` is enough to compact the delta of an idle range, and of any range while there is time for it."""
HISTORIES_AT_ONCE = 2
"""Blocks whose old versions one batch collects."""
COPYING_LOOKS = 4
"""Row pages are written for at most so many times `fold_look_s` in a row, so that folds do not wait for long."""
COPY_BYTES_MAX = 32 << 20
"""More than the row pages of one run take."""
ROOM_RETRY_S = 30.0
"""Time for which a range is left alone after the disk had no room for one of its batches."""
LAST_RESERVES = 0.25
"""This part of the disk's reserve remains even after a batch that frees space, because only a later compaction returns it."""


class RowPagePolicy(enum.IntEnum):
    """Which runs get row pages.  The numbers are the values of the cluster setting `row_pages`."""

    OFF = 0
    ON_DEMAND = 1
    AHEAD = 2


class LayoutSource(Protocol):
    """Provides the layouts of rows.  The node implements it, because it has the catalogue."""

    async def layouts_of(self, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
        """Return the layouts of an index's rows by their ids; empty if the index is unknown."""


class _NoLayouts:
    """Used until there is a catalogue."""

    async def layouts_of(self, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
        """Return no layouts."""
        return {}


class _StepResult(NamedTuple):
    """The result of one step."""

    versions: int
    grown_bytes: int
    resume: bytes | None


_Work = Callable[[SnapshotBlocks, WriteBatch, Timestamp, Timestamp], _StepResult]
"""Blocks, write batch, resolved timestamp, threshold ─▶ result.  Runs in the worker thread."""


class _FoldCandidate:
    """A range that may need folding."""

    __slots__ = ("changed_at", "collected", "is_copied", "is_looked_at", "retry_at", "unswept", "writes")

    def __init__(self, now: float) -> None:
        self.changed_at = now
        self.writes = 0
        """The replica's write counter at the last look."""
        self.is_looked_at = False
        """The range was examined since its last write."""
        self.is_copied = False
        """Its wide runs got row pages after that."""
        self.collected: Timestamp = MIN_TIMESTAMP
        """The threshold up to which its blocks were collected."""
        self.retry_at: float | None = None
        """When to examine the range again, if the disk had no room for a batch."""
        self.unswept = 0
        """Versions folded since the delta was last compacted."""


def is_worth_folding(region: FoldRegion, config: StoreConfig, *, at_rest: bool) -> bool:
    """Tell whether a region has enough versions in the delta to justify rewriting its block."""
    if region.size_bytes >= config.fold_bytes_min:
        return True
    if not region.rows:
        return region.versions >= config.fold_versions_min
    if at_rest and 2 * region.versions >= region.rows:
        return True  # A block of large rows has few of them.
    part = region.rows // (REST_PART if at_rest else BUSY_PART)
    return region.versions >= min(max(part, config.fold_rest_versions), config.fold_versions_min)


class Folding:
    """One for each store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, worker: Offload) -> None:
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self.worker = worker
        self.is_on = context.config.folds
        self.share = context.config.fold_share
        """Largest share of the time; 0 turns folding off.  Like `is_on`, it may change at any time."""
        self._row_pages = RowPagePolicy.AHEAD
        self.layouts: LayoutSource = _NoLayouts()
        """Set by the node."""
        self._pending: dict[RangeId, _FoldCandidate] = {}
        self._has_more = False
        """The current range has versions that can only be folded later."""
        self._next_sweep_at = 0.0
        """From this time on, another compaction stays within the share of the time."""
        self._is_roomy, self._room_measured_at = False, -math.inf
        """Whether the disk had room for row pages, and when."""
        self.batches = 0
        self.dropped = 0
        """Batches dropped because their range had changed."""
        self.versions_folded = 0
        self.sweeps = 0
        """Compactions of the delta of a range."""
        self.versions_collected = 0
        """Old versions removed from blocks."""

    def statistics(self) -> dict[str, float]:
        """Return the values of the metrics."""
        return {
            "fold_batches": float(self.batches),
            "fold_batches_dropped": float(self.dropped),
            "versions_folded": float(self.versions_folded),
            "fold_sweeps": float(self.sweeps),
            "block_versions_collected": float(self.versions_collected),
        }

    async def run(self) -> NoReturn:
        """Fold, until cancelled."""
        self._context.to_fold.update(self._replicas)
        while True:
            await sleep_to_beat(self._context.config.fold_look_s)
            self._note_changed()
            if self.is_on and self.share > 0:
                for range_id, at_rest in self._due():
                    await self._context.tasks.attempt("folding", f"range {range_id}", partial(self._maintain, range_id, at_rest=at_rest))
                await self._copy_rows()
            if self._context.column_cache.is_eviction_due:
                await self._context.tasks.attempt("folding", "the column cache", self._evict_outdated)

    async def _evict_outdated(self) -> None:
        """Free what the column cache has of the blocks that were replaced.  Reads and checks report a damaged directory."""
        with suppress(CorruptionError):
            for _ in self._context.column_cache.evict_outdated(self._present_entry_at):
                await turn()

    def _present_entry_at(self, key: bytes) -> BlockEntry | None:
        """Look a block up in the live engine.  With a snapshot, the blocks of later folds would count as replaced."""
        return self._context.blocks.entry_at(key)

    # ---- Choosing ranges ----

    def _note_changed(self) -> None:
        changed, self._context.to_fold = self._context.to_fold, set()
        now = self._context.clock.now()
        for range_id in sorted(changed):
            pending = self._pending.get(range_id)
            if pending is None:
                self._pending[range_id] = _FoldCandidate(now)
            else:
                pending.changed_at = now
                pending.is_looked_at = False

    def _due(self) -> list[tuple[RangeId, bool]]:
        """Return the ranges to examine now, and whether each is idle."""
        config, now = self._context.config, self._context.clock.now()
        found = []
        for range_id, pending in sorted(self._pending.items()):
            replica = self._replicas.get(range_id)
            if replica is None or not self._is_large(replica):
                del self._pending[range_id]
                continue
            quiet_s = now - pending.changed_at
            written = replica.machine.writes - pending.writes
            if pending.retry_at is not None:
                if now >= pending.retry_at:
                    found.append((range_id, quiet_s >= config.fold_rest_s))
            elif quiet_s >= config.fold_rest_s:
                found.append((range_id, True))
            elif (quiet_s >= config.fold_quiet_s and not pending.is_looked_at) or not 0 <= written < config.fold_busy_writes:
                found.append((range_id, False))
            elif replica.has_blocks and replica.machine.state.threshold > pending.collected:
                # Old versions must not wait for a pause in the writes.
                found.append((range_id, False))
        return found

    def _is_large(self, replica: Replica) -> bool:
        if replica.range_id == SYSTEM_RANGE or replica.is_destroyed:
            return False
        return replica.has_blocks or replica.machine.applied.size_bytes >= self._context.config.fold_range_bytes_min

    async def _maintain(self, range_id: RangeId, *, at_rest: bool) -> None:
        """Fold, compact and collect in one range, as far as it is worth it."""
        replica, pending = self._replicas.get(range_id), self._pending[range_id]
        if replica is None:
            return
        pending.is_looked_at, pending.is_copied = True, False
        pending.writes = replica.machine.writes
        changed_at = pending.changed_at
        self._has_more, pending.retry_at = False, None
        try:
            folded = self.versions_folded
            await self._fold_range(replica, at_rest=at_rest)
            pending.unswept += self.versions_folded - folded
            await self._sweep(replica, pending, at_rest=at_rest)
            await self._collect(replica, pending)
            if self._row_pages is RowPagePolicy.OFF and replica.has_blocks:
                await self._drop_row_pages(replica)
            if at_rest:
                await self._merge_runs(replica)
                await self._copy_wide_runs(replica, lambda: True)
        except CorruptionError as error:
            self._context.on_unreadable(range_id, error)
        if pending.retry_at is not None:
            pending.collected = MIN_TIMESTAMP
        elif at_rest and self._has_more:
            pending.changed_at = self._context.clock.now()
        elif at_rest and pending.changed_at == changed_at and range_id not in self._context.to_fold:
            del self._pending[range_id]

    # ---- Folding ----

    async def _fold_range(self, replica: Replica, *, at_rest: bool) -> None:
        start: bytes | None = replica.descriptor.start_key
        while start is not None and (found := self._next_index(replica, start)) is not None:
            ids, span = found
            layouts = await self.layouts.layouts_of(*ids)
            if layouts:
                await self._fold_index(replica, span, layouts, at_rest=at_rest)
            start = span.end

    def _next_index(self, replica: Replica, start: bytes) -> tuple[tuple[int, int, int], Span] | None:
        """Return the ids of the next index with rows in the delta, and its part of the range; None if there is none."""
        found = self._context.engine.first(Family.DELTA, start, replica.descriptor.end_key)
        if found is None:
            return None
        try:
            *ids, _ = decode_index_prefix(found[0])
        except KeyFormatError:
            return None
        database_id, table_id, index_id = ids
        return (database_id, table_id, index_id), prefix_span(index_prefix(*ids)).clipped(replica.descriptor.span)

    async def _fold_index(self, replica: Replica, span: Span, layouts: Mapping[int, RowLayout], *, at_rest: bool) -> None:
        regions: list[FoldRegion] = []

        def count(blocks: SnapshotBlocks, _: WriteBatch, resolved: Timestamp, __: Timestamp) -> _StepResult:
            found, above = foldable(blocks, span, resolved)
            regions.extend(found)
            return _StepResult(above, 0, None)

        counted = await self._step(replica, count)
        if counted is None:
            return
        # Examine the range again as long as it has versions above the resolved timestamp.
        self._has_more = self._has_more or counted.versions > 0
        for region in self._chosen(regions, at_rest=at_rest):
            start: bytes | None = region.start
            while start is not None and start < region.end and span.covers(Span(start, span.end)):
                if not replica.descriptor.span.covers(span):
                    # The range was split; both sides will be examined again.
                    return
                done = await self._step(replica, partial(self._fold_some, span=span, layouts=layouts, start=start))
                if done is None:
                    return
                self.versions_folded += done.versions
                start = done.resume

    def _chosen(self, regions: list[FoldRegion], *, at_rest: bool) -> Iterator[FoldRegion]:
        config = self._context.config
        return (region for region in regions if is_worth_folding(region, config, at_rest=at_rest))

    def _fold_some(
        self,
        blocks: SnapshotBlocks,
        batch: WriteBatch,
        resolved: Timestamp,
        threshold: Timestamp,
        *,
        span: Span,
        layouts: Mapping[int, RowLayout],
        start: bytes,
    ) -> _StepResult:
        config = self._context.config
        done = fold(
            *(blocks, batch, span, resolved, threshold, layouts),
            start=start,
            rows_max=config.fold_block_rows,
            versions_max=config.fold_batch_versions,
        )
        return _StepResult(done.versions, done.grown_bytes, done.resume)

    async def _collect(self, replica: Replica, pending: _FoldCandidate) -> None:
        """Collect old versions in the blocks of a range, once for each threshold."""
        threshold = replica.machine.state.threshold
        if not replica.has_blocks or threshold <= pending.collected:
            return
        start: bytes | None = replica.descriptor.start_key
        while start is not None:
            span = Span(start, replica.descriptor.end_key)
            done = await self._step(replica, partial(_collect_some, span=span))
            if done is None:
                return
            self.versions_collected += done.versions
            start = done.resume
        pending.collected = threshold

    async def _merge_runs(self, replica: Replica) -> None:
        """Merge the runs of blocks, while their range stays idle."""
        start: bytes | None = replica.descriptor.start_key
        while start is not None and replica.has_blocks and replica.range_id not in self._context.to_fold:
            span = Span(start, replica.descriptor.end_key)
            done = await self._step(replica, partial(_merge_some, span=span, rows_max=self._context.config.fold_block_rows))
            start = None if done is None else done.resume

    async def _sweep(self, replica: Replica, pending: _FoldCandidate, *, at_rest: bool) -> None:
        """Compact the delta of a range after many versions were folded.  They may all belong to a few rows, whose scans step over them."""
        span, clock = replica.descriptor.span, self._context.clock
        enough, began = self._context.config.fold_sweep_versions, clock.now()
        if at_rest or began >= self._next_sweep_at:
            enough //= SMALL_SWEEP_PART
        if pending.unswept < enough or not self._may_fold(replica):
            return
        try:
            await self.worker.run(lambda: self._context.engine.compact(Family.DELTA, span.start, span.end))
        except DiskFullError:
            return
        pending.unswept, self._next_sweep_at = (
            0,
            began + (clock.now() - began) / max(min(self.share, self._context.traffic.share), SHARE_MIN),
        )
        self.sweeps += 1

    # ---- Row pages ----

    def use_row_pages(self, policy: RowPagePolicy) -> None:
        """Set the policy, and examine all ranges again if it has changed."""
        if policy is not self._row_pages:
            self._row_pages = policy
            self._context.to_fold.update(self._replicas)

    async def _copy_rows(self) -> None:
        """Write row pages for a while: those that reads have asked for, and others if the cluster is idle."""
        context, look_s = self._context, self._context.config.fold_look_s
        misses, deadline = context.column_cache.misses, context.clock.now() + COPYING_LOOKS * look_s

        def has_spare_time() -> bool:
            return context.traffic.active_at + look_s <= context.clock.now() < deadline

        while misses.wanted and self._row_pages >= RowPagePolicy.ON_DEMAND and context.clock.now() < deadline:
            _, key = misses.wanted.popitem()
            if (desc := next(iter(context.descriptors_from(key)), None)) is not None:
                await self._attempt_copy(desc.range_id, partial(self._copy_block, key=key))
        for range_id, pending in sorted(self._pending.items()) if self._row_pages >= RowPagePolicy.AHEAD and has_spare_time() else ():
            if pending.is_looked_at and not pending.is_copied and has_spare_time():
                await self._attempt_copy(range_id, partial(self._copy_wide_runs, may_go_on=has_spare_time))

    async def _attempt_copy(self, range_id: RangeId, copy: Callable[[Replica], Awaitable[object]]) -> None:
        async def checked() -> None:
            try:
                if (replica := self._replicas.get(range_id)) is not None and self._may_fold(replica):
                    await copy(replica)
            except CorruptionError as error:
                self._context.on_unreadable(range_id, error)

        await self._context.tasks.attempt("folding", f"range {range_id}", checked)

    async def _copy_wide_runs(self, replica: Replica, may_go_on: Callable[[], bool]) -> None:
        """Write row pages for the wide runs of a range, while nothing is written to it."""
        context, keys = self._context, self._blocks_to_copy(replica)
        for key in keys if keys and self._has_room_for_copies() else ():
            if replica.range_id in context.to_fold or not may_go_on() or not await self._copy_block(replica, key):
                return
        self._pending[replica.range_id].is_copied = True

    def _blocks_to_copy(self, replica: Replica) -> list[bytes]:
        """Return the last keys of the blocks that have a wide run without row pages."""
        if not (replica.has_blocks and self._row_pages >= RowPagePolicy.AHEAD and self._may_fold(replica)):
            return []
        entries = self._context.blocks.entries(replica.descriptor.span)
        return [entry.last_key for entry in entries if any(is_wide(run) and run.row_pages is None for run in entry.each_run)]

    def _current_entry(self, replica: Replica, key: bytes) -> BlockEntry | None:
        """Return the entry of a key's block, if the replica may fold.  It is valid until the next pause."""
        return self._context.blocks.entry_at(key) if self._may_fold(replica) else None

    async def _copy_block(self, replica: Replica, key: bytes) -> bool:
        """Write row pages for all runs of the block that has a key.  Return False if that is not possible now."""
        while (entry := self._current_entry(replica, key)) is not None:
            if not replica.descriptor.span.contains(entry.last_key) or all(run.row_pages for run in entry.each_run):
                return True
            batches = self.batches
            if self._has_room_for_copies():
                # The step takes its engine snapshot before its first pause, so that has the same entry.
                await self._step(replica, partial(_copy_some, entry=entry))
            if self.batches == batches:
                break
        return False

    def _has_room_for_copies(self) -> bool:
        if (now := self._context.clock.now()) >= self._room_measured_at + self._context.config.fold_look_s:
            stored_bytes = sum(replica.machine.applied.size_bytes for replica in self._replicas.values())
            # `has_room` counts the bytes twice.
            self._room_measured_at, self._is_roomy = now, self._context.disk_health.has_room(stored_bytes // 4 + COPY_BYTES_MAX)
        return self._is_roomy

    async def _drop_row_pages(self, replica: Replica) -> None:
        start: bytes | None = replica.descriptor.start_key
        while start is not None:
            done = await self._step(replica, partial(_drop_some, span=Span(start, replica.descriptor.end_key)))
            start = None if done is None else done.resume

    # ---- Steps ----

    def _may_fold(self, replica: Replica) -> bool:
        """Tell whether a replica is intact, and the engine has everything that it has applied."""
        is_there = self._replicas.get(replica.range_id) is replica and not replica.is_destroyed
        is_merging = replica.machine.merging is not None or self._context.merges_ahead.is_computing(replica.machine)
        return is_there and replica.is_written and replica.damage is None and not replica.is_halted and not is_merging

    async def _step(self, replica: Replica, work: _Work) -> _StepResult | None:
        """Run one step in the worker thread, and write its batch.  Returns None if it must be repeated later.  Raises CorruptionError."""
        done = await self._try_step(replica, work)
        self._has_more = self._has_more or done is None
        return done

    async def _try_step(self, replica: Replica, work: _Work) -> _StepResult | None:
        context = self._context
        # A refused batch of the Raft loop may hold the cut for a split, which would overwrite the blocks of this step.
        if self._loop.is_stalled or not self._may_fold(replica):
            return None
        machine, stamp = replica.machine, _stamp(replica)
        resolved, threshold = replica.resolved_ts(), machine.state.threshold
        if resolved < threshold or resolved <= MIN_TIMESTAMP:
            return None
        batch, snapshot, began = context.engine.new_batch(), context.engine.snapshot(), context.clock.now()
        blocks = SnapshotBlocks(snapshot, ColumnCache(CACHE_BYTES))
        try:
            done = await in_turn(self.worker.run, lambda: work(blocks, batch, resolved, threshold), holds_gil=True)
        finally:
            snapshot.release()
        if len(batch) and not self._has_room(batch.size_bytes, done.grown_bytes):
            # Go on, because later blocks may free space.
            self._pending.setdefault(replica.range_id, _FoldCandidate(began)).retry_at = context.clock.now() + ROOM_RETRY_S
            done = done._replace(versions=0)
        elif len(batch) and not await self._write(replica, machine, stamp, batch, done.grown_bytes):
            self.dropped += 1
            return None
        await context.traffic.rest(Pacing(share=max(self.share, SHARE_MIN)), context.clock.now() - began)
        await turn(is_long=True)
        return done

    def _has_room(self, size_bytes: int, grown_bytes: int) -> bool:
        health = self._context.disk_health
        return health.has_room(size_bytes, LAST_RESERVES) if size_bytes <= -grown_bytes else health.has_room(size_bytes)

    async def _write(self, replica: Replica, machine: StateMachine, stamp: tuple[int, int], batch: WriteBatch, grown: int) -> bool:
        """Write a batch, unless its range has changed."""
        context, batch.only_moves = self._context, True
        while self._may_fold(replica) and replica.machine is machine and _stamp(replica) == stamp:
            try:
                machine.write_folded(context.engine.write, batch, grown)
            except WriteStallError:
                await trio.sleep(context.config.stall_backoff_s)
                continue
            except DiskFullError:
                return False
            replica.has_blocks = True
            machine.fold_invalidations += 1
            self._loop.count_unsynced(batch.size_bytes)
            self.batches += 1
            return True
        return False


def _stamp(replica: Replica) -> tuple[int, int]:
    """Return numbers that change whenever a fold in progress becomes invalid."""
    return replica.machine.fold_invalidations, replica.descriptor.generation


def _collect_some(blocks: SnapshotBlocks, batch: WriteBatch, _: Timestamp, threshold: Timestamp, *, span: Span) -> _StepResult:
    removed, size, resume = maintenance.collect_garbage(blocks, batch, span, threshold, blocks_max=HISTORIES_AT_ONCE)
    return _StepResult(removed, -size, resume)


def _copy_some(blocks: SnapshotBlocks, batch: WriteBatch, _: Timestamp, __: Timestamp, *, entry: BlockEntry) -> _StepResult:
    return _StepResult(0, add_row_pages(blocks, batch, entry), None)


def _drop_some(blocks: SnapshotBlocks, batch: WriteBatch, _: Timestamp, __: Timestamp, *, span: Span) -> _StepResult:
    for entry in blocks.entries(span):
        if grown_bytes := drop_row_pages(batch, entry).stored_bytes - entry.stored_bytes:
            return _StepResult(0, grown_bytes, entry.last_key)
    return _StepResult(0, 0, None)


def _merge_some(blocks: SnapshotBlocks, batch: WriteBatch, _: Timestamp, __: Timestamp, *, span: Span, rows_max: int) -> _StepResult:
    return _StepResult(0, *maintenance.merge_runs(blocks, batch, span, rows_max))
