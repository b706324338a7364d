"""Planted faults in block intents (rule 33) that the protocol simulator must find: `make mutants`.

Not here, because seeds need more than minutes for them:
- A batch that cuts a block twice and takes the second cut from the engine's old copy: `tests/storage/columnar/test_cut_blocks.py` finds it.
- Abandoned block intents that no request meets and no task resolves: `tests/store/transactions/test_block_intents.py` finds them.
"""

import sys
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from dsdb.kv.errors import KvError
from dsdb.storage.columnar.folding.cut_blocks import BlockCutter
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import point_span, prefix_end
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP
from dsdb.storage.versions import SUFFIXES_END
from dsdb.store.concurrency.timestamp_cache import TimestampCache
from dsdb.store.evaluation import block_intents, intents
from dsdb.store.range_changes import split
from dsdb.store.range_changes.split import RangeSplitter
from dsdb.store.requests import commits
from dsdb.store.snapshots.receiver import SnapshotReceiver
from dsdb.store.state import chunks, provisional_blocks
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.stored_state import META
from dsdb.txn.block_writer import BlockWriter
from dsdb.txn.commit.staged import FlushedRoute
from dsdb.txn.flushing import FlushedWrites
from tests.sim.mutants.node_mutants import _snapshots_without
from tests.sim.mutants.protocol_mutants import Mutant
from tests.sim.protocol.protocol_ingest import KINDS

# ---- Requests that meet block intents ----


def reads_of_keys_pass_by_block_intents(patch: pytest.MonkeyPatch) -> None:
    """Point reads ignore block intents."""
    patch.setattr(ProvisionalBlocks, "check_keys_read", lambda self, *args: None)


def scans_pass_by_block_intents(patch: pytest.MonkeyPatch) -> None:
    """Scans ignore block intents."""
    patch.setattr(ProvisionalBlocks, "check_span_read", lambda self, *args: None)


def refreshes_pass_by_block_intents(patch: pytest.MonkeyPatch) -> None:
    """Refreshes ignore block intents, and scans do not."""
    patch.setattr(ProvisionalBlocks, "check_refresh", lambda self, *args: None)


def writers_pass_by_block_intents(patch: pytest.MonkeyPatch) -> None:
    """Prewrites ignore block intents."""
    _hide_block_intents(patch, intents.prewrite)


def commits_in_one_range_pass_by_block_intents(patch: pytest.MonkeyPatch) -> None:
    """Commits in one range ignore block intents."""
    _hide_block_intents(patch, commits.Part.begin_lookup)


def _hide_block_intents(patch: pytest.MonkeyPatch, *callers: Callable[..., Any]) -> None:
    foreign_at, codes = ProvisionalBlocks.foreign_at, [caller.__code__ for caller in callers]
    assert all("foreign_at" in code.co_names for code in codes), "each of these functions looks for block intents itself"

    def met(self: ProvisionalBlocks, keys: Any, attempt: Any, **more: Any) -> Any:
        return [] if sys._getframe(1).f_code in codes else foreign_at(self, keys, attempt, **more)

    patch.setattr(ProvisionalBlocks, "foreign_at", met)


def followers_read_past_block_intents(patch: pytest.MonkeyPatch) -> None:
    """The resolved timestamp ignores open block intents, so reads of the past miss their rows (rule 23)."""
    patch.setattr(ProvisionalBlocks, "oldest_ts", lambda self: MAX_TIMESTAMP)


# ---- Laying ----


def blocks_are_laid_over_rows(patch: pytest.MonkeyPatch) -> None:
    """A block intent is written over existing rows and intents."""
    patch.setattr(block_intents, "_is_empty_span", lambda replica, span, last_key: not replica.machine.provisional.overlapping(span))


def blocks_are_laid_over_blocks(patch: pytest.MonkeyPatch) -> None:
    """A block intent is written over existing columnar blocks."""

    def is_void(replica: Any, span: Any, last_key: bytes) -> bool:
        has_rows = replica.context.engine.first(Family.DELTA, span.start, last_key + SUFFIXES_END) is not None
        return not has_rows and not replica.machine.provisional.overlapping(span)

    patch.setattr(block_intents, "_is_empty_span", is_void)


def blocks_are_laid_below_reads(patch: pytest.MonkeyPatch) -> None:
    """A block intent is written below later reads of its span."""
    patch.setattr(TimestampCache, "bound_of_span", lambda self, span, ts, attempt: MIN_TIMESTAMP)


def blocks_are_laid_under_a_latch_of_one_key(patch: pytest.MonkeyPatch) -> None:
    """Laying a block takes a latch on its first key only, so it does not wait for other writes in its span."""
    patch.setattr(block_intents, "span_of", lambda request: point_span(request.first_key))


def records_do_not_name_blocks(patch: pytest.MonkeyPatch) -> None:
    """The record does not name the spans of blocks, so clean-up misses them."""

    async def register_span(self: FlushedWrites, span: Any) -> None:
        self.check_alive()
        self._heartbeats.start_record_heartbeats(self.meta.attempt, self.meta.anchor)
        await self._begin()

    patch.setattr(FlushedWrites, "register_span", register_span)


def blocks_without_an_answer_count_as_laid(patch: pytest.MonkeyPatch) -> None:
    """An ingest continues although it does not know whether a block was written."""
    send = BlockWriter._send

    async def sent(self: BlockWriter, *args: Any) -> bytes:
        try:
            return await send(self, *args)
        except KvError as error:
            if type(error.detail).__name__ in ("Unavailable", "AmbiguousResult"):
                return b""
            raise

    patch.setattr(BlockWriter, "_send", sent)


def a_key_may_come_twice(patch: pytest.MonkeyPatch) -> None:
    """A transaction may write a row whose key is already in one of its own blocks."""
    patch.setattr(intents, "own_rows", lambda replica, attempt, keys: {})


# ---- The end ----


def blocks_are_resolved_before_the_record(patch: pytest.MonkeyPatch) -> None:
    """Block intents become blocks before their record is committed (rule 20)."""
    commit_record = FlushedRoute.complete

    async def committed(self: FlushedRoute, firsts: Any) -> Any:
        if (job := self.flushed.cleanup_job(self.ts)) is not None:
            await self.plan.services.cleaner.clean_up(job)
        return await commit_record(self, firsts)

    patch.setattr(FlushedRoute, "complete", committed)


def aborted_blocks_become_visible(patch: pytest.MonkeyPatch) -> None:
    """An aborted block intent becomes a committed block."""
    end = ProvisionalBlocks.end

    def ended(self: ProvisionalBlocks, batch: Any, block: Any, commit_ts: Any) -> int:
        return end(self, batch, block, commit_ts or block.ts)

    patch.setattr(ProvisionalBlocks, "end", ended)


def chunks_of_aborted_blocks_stay(patch: pytest.MonkeyPatch) -> None:
    """The chunks of an aborted block intent are never deleted."""
    patch.setattr(provisional_blocks, "remove_chunks", lambda batch, entry: None)


def folded_blocks_go_around_new_ones(patch: pytest.MonkeyPatch) -> None:
    """A new block is put inside the span of an older block that should have been cut around it."""
    patch.setattr(BlockCutter, "cut_at", lambda self, blocks, batch, bound: False)


def what_a_replica_has_left_stays_under_blocks(patch: pytest.MonkeyPatch) -> None:
    """A replica puts a new block over old rows that it, unlike the leaseholder, has not collected yet."""
    patch.setattr(BlockCutter, "make_room", lambda self, blocks, batch, first_key, last_key: False)


# ---- Splits, Raft snapshots ----


def splits_forget_block_intents(patch: pytest.MonkeyPatch) -> None:
    """The right side of a split loses its block intents."""
    patch.setattr(split, "put_all", lambda batch, prefix, blocks: None)


def splits_part_block_intents(patch: pytest.MonkeyPatch) -> None:
    """A range is split inside a block intent."""
    check = RangeSplitter._check

    def unchecked(self: RangeSplitter, replica: Any, request: Any) -> None:
        try:
            check(self, replica, request)
        except KvError as error:
            if "a block" not in str(error):
                raise

    patch.setattr(RangeSplitter, "_check", unchecked)


def snapshots_lack_block_intents(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot lacks the block intents."""
    _snapshots_without(patch, chunks.PROVISIONAL)


def snapshots_lack_their_chunks(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot has the block intents without their rows."""
    patch.setattr(chunks, "ProvisionalBlocks", lambda prefix, snapshot: SimpleNamespace(overlapping=lambda span: []))


def snapshots_leave_block_intents(patch: pytest.MonkeyPatch) -> None:
    """Installing a Raft snapshot keeps the block intents of the old replica."""
    switch = SnapshotReceiver.switch

    def switched(self: SnapshotReceiver, replica: Any, batch: Any, ready: Any) -> Any:
        prefix = replica.keys.provisional
        stood = [pair for pairs in self._context.engine.scan(META, prefix, prefix_end(prefix)) for pair in zip(*pairs)]
        following = switch(self, replica, batch, ready)
        for key, value in stood:
            batch.put(META, key, value)
        return following

    patch.setattr(SnapshotReceiver, "switch", switched)


def _mutant(plant: Any, *faults: str, seconds: float = 60.0, acts: tuple[str, ...] = ()) -> Mutant:
    return Mutant(plant, faults, ("registers",), seconds=seconds, ingests=acts or KINDS)


MUTANTS = (
    _mutant(reads_of_keys_pass_by_block_intents, "late clean-up", seconds=2.0, acts=("ingest", "read")),
    _mutant(scans_pass_by_block_intents, "crash"),
    _mutant(refreshes_pass_by_block_intents, "delays", seconds=10.0, acts=("overtake",)),
    _mutant(writers_pass_by_block_intents, "delays"),
    _mutant(commits_in_one_range_pass_by_block_intents, "delays"),
    _mutant(followers_read_past_block_intents, "delays"),
    _mutant(blocks_are_laid_over_rows, "crash"),
    _mutant(blocks_are_laid_over_blocks, "crash"),
    _mutant(blocks_are_laid_below_reads, "delays"),
    _mutant(blocks_are_laid_under_a_latch_of_one_key, "delays", "slow disk"),
    _mutant(records_do_not_name_blocks, "crash"),
    _mutant(blocks_without_an_answer_count_as_laid, "unlaid"),
    _mutant(a_key_may_come_twice, "crash"),
    _mutant(blocks_are_resolved_before_the_record, "gateway", "late"),
    _mutant(aborted_blocks_become_visible, "gateway", "crash"),
    _mutant(chunks_of_aborted_blocks_stay, "crash"),
    _mutant(folded_blocks_go_around_new_ones, "crash", "transfer"),
    _mutant(what_a_replica_has_left_stays_under_blocks, "delays", seconds=120.0, acts=("reuse",)),
    _mutant(splits_forget_block_intents, "splits", "gateway"),
    _mutant(splits_part_block_intents, "delays", "gateway"),
    _mutant(snapshots_lack_block_intents, "snapshots", "members", seconds=40.0),
    _mutant(snapshots_lack_their_chunks, "snapshots", "members", seconds=40.0),
    _mutant(snapshots_leave_block_intents, "partition", "ghost", seconds=20.0),
)
