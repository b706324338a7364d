"""Merges the rows of committed block intents into a replica's data, ahead of the command that resolves them (rule 48).

    ResolveCommand ─▶ one step in each turn of the Raft loop (`merge_changes`) ─▶ the command is applied: the block intents are removed

Beside small statements the steps are computed beforehand (`merges_ahead`).

Invariants:
- Until the command is applied, no later one is, the replica does not fold, and requests still meet the block intents.
- After a crash, or on a replica that got a Raft snapshot from the middle, all steps run again, and add no version twice.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

from dsdb.kv.intent_requests import ResolveItem
from dsdb.storage.columnar.blocks.block import Blocks, WriterBlocks
from dsdb.storage.columnar.blocks.provisional import IntentRows
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.merge_changes import BlockLimits, Step, continues, merge_steps
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Reader, WriteBatch
from dsdb.storage.keys import index_span_of
from dsdb.storage.timestamp import Timestamp
from dsdb.store.state.provisional_blocks import ProvisionalBlock, ProvisionalBlocks
from dsdb.store.store_config import StoreConfig

MERGED_AT_ONCE = 6
"""Block intents of one command while no small statements run.  A block that two of them change is rewritten only once."""
CACHE_BYTES = 32 << 20
"""Cache for the decoded parts of a block intent, and of the block that it is merged into."""


def to_merge(provisional: ProvisionalBlocks, items: Sequence[ResolveItem]) -> list[tuple[ProvisionalBlock, Timestamp]]:
    """Return the block intents that must be merged before they are resolved, with their commit timestamps."""
    return [
        (block, item.commit_ts)
        for item in (items if provisional else ())
        for block in provisional.named(item.keys, item.attempt)
        if item.commit_ts is not None and block.commits_at(item.commit_ts) and not block.is_exclusive
    ]


def merge_items(provisional: ProvisionalBlocks, items: Sequence[ResolveItem], blocks_max: int) -> list[ResolveItem]:
    """Return an item for each command that merges some of these block intents."""
    parts: list[ResolveItem] = []
    for item in items:
        names = sorted({block.first_key for block, _ in to_merge(provisional, (item,))})
        parts += [ResolveItem(item.attempt, tuple(names[at : at + blocks_max]), item.commit_ts) for at in range(0, len(names), blocks_max)]
    return parts


class BlockMerging:
    """The merging for one command."""

    def __init__(
        self,
        reader: Reader,
        intents: Iterable[tuple[IntentRows, Timestamp]],
        range_end: bytes,
        config: StoreConfig,
        has_room: Callable[[int], bool],
        *,
        cache: ColumnCache | None = None,
    ) -> None:
        """intents: the rows of the block intents, with their commit timestamps.  has_room: as in `merge_steps`.

        cache: the store's, if the steps run in the event loop.
        """
        self._has_room = has_room
        own_cache = ColumnCache(CACHE_BYTES)
        blocks = WriterBlocks(Blocks(reader, cache or own_cache), own_cache)
        limits = BlockLimits(max(config.fold_versions_min // 2, 1), config.fold_block_rows)
        self._steps = self._all_steps(blocks, intents, range_end, limits)
        self.grown_bytes = 0
        self.rows = 0

    def _all_steps(
        self, blocks: Blocks, all_intents: Iterable[tuple[IntentRows, Timestamp]], range_end: bytes, limits: BlockLimits
    ) -> Iterator[Step]:
        runs: list[tuple[list[IntentRows], Timestamp]] = []
        for intent, commit_ts in all_intents:
            self.rows += len(intent.actions)
            if runs and runs[-1][1] == commit_ts and continues(runs[-1][0][-1], intent):
                runs[-1][0].append(intent)
            else:
                runs.append(([intent], commit_ts))
            yield None
        for intents, commit_ts in runs:
            end = min(index_span_of(intents[0].last_key).end, range_end)
            yield from merge_steps(blocks, intents, commit_ts, end, limits, self._has_room)

    def compute(self) -> None:
        """Do the work of all steps for a single block intent, so that `take_step` only copies their changes.  Raises CorruptionError."""
        computed: list[Step] = []
        for step in self._steps:
            if step is not None:
                changes = RecordedBatch()
                computed.append(partial(_copy, changes, step(changes)))
        self._steps = iter(computed)

    def take_step(self, batch: WriteBatch) -> bool:
        """Put the next step into a batch; return False if none is left.  Earlier steps must be written.  Raises CorruptionError."""
        for step in self._steps:
            self.grown_bytes += 0 if step is None else step(batch)
            return True
        return False


def _copy(changes: RecordedBatch, grown_bytes: int, batch: WriteBatch) -> int:
    changes.copy_to(batch)
    return grown_bytes
