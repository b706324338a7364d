"""Merges the rows of committed block intents into a replica's data, ahead of the command that resolves them (rule 48).

    ResolveCommand ─▶ one step in each turn of the Raft loop (`merge_changes`) ─▶ the command is applied: the block intents are removed

Invariants:
- Until the command is applied, no later one is, the replica does not fold, and requests still meet the block intents.
- After a crash, or on a replica that got a Raft snapshot from the middle, all steps run again, and add no version twice.
"""

from collections.abc import Iterator, Sequence

from dsdb.kv.intent_requests import ResolveItem
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import IntentRows
from dsdb.storage.columnar.folding.merge_changes import BlockLimits, Step, continues, merge_steps
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.keys import index_span_of
from dsdb.storage.timestamp import Timestamp
from dsdb.store.transactions.provisional_blocks import ProvisionalBlock, ProvisionalBlocks

MERGED_AT_ONCE = 6
"""Block intents of one command while no small statements run.  A block that two of them change is rewritten only once."""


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
        self, blocks: Blocks, provisional: ProvisionalBlocks, items: Sequence[ResolveItem], range_end: bytes, limits: BlockLimits
    ) -> None:
        self._steps = self._all_steps(blocks, provisional, items, range_end, limits)
        self.grown_bytes = 0
        self.rows = 0

    def _all_steps(
        self, blocks: Blocks, provisional: ProvisionalBlocks, items: Sequence[ResolveItem], range_end: bytes, limits: BlockLimits
    ) -> Iterator[Step]:
        runs: list[tuple[list[IntentRows], Timestamp]] = []
        for block, commit_ts in to_merge(provisional, items):
            self.rows += len(block.actions)
            intent = provisional.rows_of(block)
            if runs and runs[-1][1] == commit_ts and continues(runs[-1][0][-1], intent):
                runs[-1][0].append(intent)
            else:
                runs.append(([intent], commit_ts))
            yield None
        for intents, commit_ts in runs:
            yield from merge_steps(blocks, intents, commit_ts, min(index_span_of(intents[0].last_key).end, range_end), limits)

    def take_step(self, batch: WriteBatch) -> bool:
        """Put the next step into a batch; return False if none is left.  Earlier steps must be written.  Raises CorruptionError."""
        for step in self._steps:
            self.grown_bytes += 0 if step is None else step(batch)
            return True
        return False
