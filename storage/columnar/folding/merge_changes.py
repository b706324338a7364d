"""Writes many versions of one timestamp, which arrive as columns: the rows of a committed block intent (rule 48).

    changed keys ─▶ divided by the block that can hold them ─┬─ all of them are new ─▶ a sorted run in that block (`runs`)
                                                             ├─ the block has few runs ─▶ its old rows end, and a run has the new ones
                                                             ├─ many for their block ─▶ it is rewritten; replaced rows go to its history
                                                             └─ few, or with versions in the delta ─▶ the delta, as single versions

Invariants:
- Reads see the same as after one `mvcc.put` for each key.  So replicas may choose differently, as they do when they fold.
- A key's versions in the delta stay newer than those in its block.
- Writing the same changes again adds nothing, so a crash may interrupt the steps.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import (
    EMPTY,
    Content,
    Places,
    in_key_order,
    read_content,
    replace_block,
    with_rows,
    write_contents,
)
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction
from dsdb.storage.columnar.blocks.runs import Ended, amend, grown_rows_max, may_amend, put_run, runs_kept
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.columnar.format.history import History, history_of, joined
from dsdb.storage.columnar.format.key_run import WantedKeys
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.columnar.point_reads import live_matches, newest_in_blocks
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.keys import index_span_of
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import TOMBSTONE, version_suffix

with deferrable_imports():
    import pyarrow.compute as pc

DENSE_PART = 16
"""A block is rewritten if one in so many of its rows changes.  A version in the delta costs as much as rewriting some rows, and is folded
later."""
CHANGE_BYTES, CHANGES_MIN = 512, 128
"""A block of narrow rows, as indexes have, is rewritten sooner: for one change in so many of its bytes, if these are at least so many."""
RUN_ROWS_MIN = 64
"""Fewer changes of a block cost less in the delta than as a run or an ending."""
VERSION_BYTES = 32
"""Usual size of a version in the delta, without its value."""
VERSIONS_AT_ONCE = 1_024
"""Versions that one step puts into the delta: some milliseconds."""
STEP_BYTES = 2 << 20
"""Large rows count by their stored size: so many bytes fill a step, are worth a block, and do not wait for the next block intent."""

Step: TypeAlias = Callable[[WriteBatch], int] | None
"""Puts changes into a batch, and returns by how many bytes the data has grown.  None is only a pause."""


class BlockLimits(NamedTuple):
    """The sizes of the blocks that changes are merged into."""

    rows_min: int
    """Fewer keys that no block can hold go to the delta."""
    rows_max: int
    in_pages: bool = True
    """False writes blocks without pages and runs, as the stores of 0.3 have them."""


class _Changes(NamedTuple):
    """Some rows of block intents, in key order."""

    keys: PackedKeys
    intents: Places
    """The number of the block intent of each."""
    rows: Places
    """Their positions in these."""
    is_deleted: npt.NDArray[np.bool_]

    def part(self, begin: int, end: int) -> "_Changes":
        return _Changes(self.keys[begin:end], self.intents[begin:end], self.rows[begin:end], self.is_deleted[begin:end])

    def followed_by(self, more: "_Changes") -> "_Changes":
        intents, rows = np.concatenate([self.intents, more.intents]), np.concatenate([self.rows, more.rows])
        return _Changes(PackedKeys.joined((self.keys, more.keys)), intents, rows, np.concatenate([self.is_deleted, more.is_deleted]))

    def by_intent(self, intents: Sequence[IntentRows]) -> list[tuple[IntentRows, Places]]:
        return [(intents[number], self.rows[self.intents == number]) for number in range(self.intents[0], self.intents[-1] + 1)]

    def where(self, is_chosen: npt.NDArray[np.bool_]) -> "_Changes":
        if is_chosen.all():
            return self
        keys = PackedKeys(self.keys.array.filter(is_chosen))
        return _Changes(keys, self.intents[is_chosen], self.rows[is_chosen], self.is_deleted[is_chosen])


def continues(first: IntentRows, second: IntentRows) -> bool:
    """Tell whether a block intent can be merged together with another, which it follows."""
    is_after = first.keys.key(first.keys.rows - 1) < second.keys.key(0) and index_span_of(first.last_key).contains(second.last_key)
    return is_after and first.entry.layouts == second.entry.layouts


def merge_steps(
    blocks: Blocks,
    intents: Sequence[IntentRows],
    ts: Timestamp,
    end: bytes,
    limits: BlockLimits,
    has_room: Callable[[int], bool] = lambda _: True,
) -> Iterator[Step]:
    """Yield the steps that write the rows of block intents as versions at `ts`.  end: of the part of their index in their range.

    Each intent `continues` the one before.  So a block that two of them change is rewritten only once.
    has_room: says whether the disk can spare so many bytes.  If not, a block of wide rows stays, and its changes go to the delta.
    Write the batch of each step before taking the next.  Nothing else may write to the range meanwhile.  Raises CorruptionError.
    """
    step_rows = min([STEP_BYTES * intent.entry.rows // intent.entry.chunk_bytes for intent in intents]) + 1
    limits, versions_max = limits._replace(rows_min=min(limits.rows_min, step_rows)), min(VERSIONS_AT_ONCE, step_rows)
    for entry, of_block in _by_block(blocks, intents, end, limits._replace(rows_max=min(limits.rows_max, step_rows))):
        changes = of_block
        if entry is not None and entry.max_ts >= ts:
            changes = _not_merged(blocks, changes, ts)
        if len(changes.keys) >= min(RUN_ROWS_MIN, _worth_rewriting(entry, limits)):
            yield None
            is_single = _are_in_delta(blocks, changes.keys)
            if (yield from _into_block(blocks, entry, intents, changes.where(~is_single), ts, limits, has_room)):
                changes = changes.where(is_single)
        for begin in range(0, len(changes.keys), versions_max):
            part = changes.part(begin, begin + versions_max)
            values = [value for intent, rows in part.by_intent(intents) for value in intent.values(blocks, rows)]
            yield partial(_put_versions, part.keys, values, ts)


def _are_in_delta(blocks: Blocks, keys: PackedKeys) -> npt.NDArray[np.bool_]:
    if not (found := mvcc.stored_keys(blocks.reader, keys)):
        return np.zeros(len(keys), np.bool_)
    return np.asarray(pc.is_in(keys.array, PackedKeys.of(sorted(found)).array))


def _into_block(
    blocks: Blocks,
    entry: BlockEntry | None,
    intents: Sequence[IntentRows],
    changes: _Changes,
    ts: Timestamp,
    limits: BlockLimits,
    has_room: Callable[[int], bool],
) -> Generator[Step, None, bool]:
    """Yield the steps that write changes into a block.  Return False, without a write, if they cost less in the delta."""
    count, copied_bytes = len(changes.keys), 0 if entry is None else entry.chunk_bytes
    may_rewrite = copied_bytes <= VERSION_BYTES * count or has_room(copied_bytes)
    if entry is not None and entry.rows and limits.in_pages and count >= RUN_ROWS_MIN:
        ended = yield from _ended_by(blocks, entry, changes)
        # The tombstone of a key without a row needs a stored history.
        if sum([len(rows.deleted) for rows in ended.values()]) == np.count_nonzero(changes.is_deleted):
            if not ended and not entry.ended_runs:
                if may_rewrite:
                    yield from _added(blocks, entry, _content_of(blocks, intents, changes, ts), limits)
                return may_rewrite
            fresh = _content_of(blocks, intents, changes.where(~changes.is_deleted), ts)
            if may_amend(entry, fresh, len(fresh.keys) - sum(map(len, chain(*ended.values()))), limits.rows_max):
                yield from _amended(blocks, entry, ended, fresh, ts)
                return True
    if count < _worth_rewriting(entry, limits) or not may_rewrite:
        return False
    content = yield from _merged(blocks, entry, intents, changes, ts)
    yield partial(_replace_block, blocks, entry, content, limits)
    return True


def _ended_by(blocks: Blocks, entry: BlockEntry, changes: _Changes) -> Generator[None, None, dict[int, Ended]]:
    """Return the current rows that have the keys of changes, by the number of their run.  Yield after each run."""
    wanted, found = WantedKeys(changes.keys), {}
    for number, run in enumerate(entry.each_run):
        places, rows = live_matches(blocks, run, wanted)
        if len(rows):
            found[number] = Ended(rows[changes.is_deleted[places]], rows[~changes.is_deleted[places]])
        yield None
    return found


def _amended(blocks: Blocks, entry: BlockEntry, ended: Mapping[int, Ended], fresh: Content, ts: Timestamp) -> Iterator[Step]:
    """Yield the steps that end rows of a block, and add a run."""
    kept = len(entry.each_run)
    if fresh.keys:
        last = entry.each_run[-1]
        if last.min_ts == ts and last.last_key != entry.last_key and not last.endings:
            # An earlier block intent of the same commit has written this run, and no later commit has changed it.
            kept, fresh = kept - 1, in_key_order([read_content(blocks, last), fresh])
        yield None
    yield partial(_amend, blocks, entry, ended, kept, fresh, ts)


def _amend(
    blocks: Blocks, entry: BlockEntry, ended: Mapping[int, Ended], kept: int, fresh: Content, ts: Timestamp, batch: WriteBatch
) -> int:
    return amend(blocks, batch, entry, ended, kept, fresh, ts).stored_bytes - entry.stored_bytes


def _added(blocks: Blocks, entry: BlockEntry, content: Content, limits: BlockLimits) -> Iterator[Step]:
    """Yield the steps that add rows with new keys to a block."""
    kept = runs_kept(entry, content)
    contents = [content, *[read_content(blocks, run, with_history=False) for run in entry.each_run[kept:]]]
    for run in entry.each_run[kept:]:
        blocks.forget_keys(run)
    is_wide = sum([run.chunk_bytes for run in entry.each_run[kept:]]) > STEP_BYTES
    pauses = [None] if is_wide or sum(len(each.keys) for each in contents) > limits.rows_max // 2 else []
    yield from pauses
    content = in_key_order(contents)
    yield from pauses
    if kept:
        yield partial(_put_run, entry, kept, content)
    else:
        yield partial(_replace_block, blocks, entry, content, limits._replace(rows_max=grown_rows_max(entry, limits.rows_max)))


def _put_run(entry: BlockEntry, kept: int, content: Content, batch: WriteBatch) -> int:
    return put_run(batch, entry, kept, content).stored_bytes - entry.stored_bytes


def _worth_rewriting(entry: BlockEntry | None, limits: BlockLimits) -> int:
    """Return the number of changes from which writing a block is cheaper than writing and folding single versions."""
    if entry is None:
        return limits.rows_min
    dense, narrow = max(entry.rows, entry.history_rows) // DENSE_PART + 1, max(entry.chunk_bytes // CHANGE_BYTES, CHANGES_MIN)
    return min(dense, narrow, limits.rows_min)


def _by_block(
    blocks: Blocks, intents: Sequence[IntentRows], end: bytes, limits: BlockLimits
) -> Iterator[tuple[BlockEntry | None, _Changes]]:
    """Yield the changes for each block, or with None those for a new one."""
    rest: _Changes | None = None
    for number, intent in enumerate(intents):
        rows = intent.live_rows()
        keys = PackedKeys(intent.keys.packed().array.take(rows))
        more = _Changes(keys, np.full(len(rows), number), rows, intent.actions_of(rows) == RowAction.DELETE)
        rest = more if rest is None else rest.followed_by(more)
        begin = 0
        while begin < len(rest.keys):
            entry, until = _next_block(blocks, rest.keys, begin, end, limits)
            if entry is not None and until == len(rest.keys) < begin + limits.rows_max and number + 1 < len(intents):
                break  # the next intent may have more changes for this block
            yield entry, rest.part(begin, until)
            begin = until
        rest = rest.part(begin, len(rest.keys))


def _next_block(blocks: Blocks, keys: PackedKeys, begin: int, end: bytes, limits: BlockLimits) -> tuple[BlockEntry | None, int]:
    """Return the block that takes the keys from `begin` on, or None for a new one, and the place after its keys."""
    entry = blocks.entry_at(keys[begin])
    if entry is None or entry.last_key >= end:
        return None, len(keys)
    below = begin if entry.first_key <= keys[begin] else bisect_left(keys, entry.first_key, begin)
    return (None, below) if below - begin >= limits.rows_min else (entry, bisect_right(keys, entry.last_key, begin))


def _not_merged(blocks: Blocks, changes: _Changes, ts: Timestamp) -> _Changes:
    """Return the changes that no block has yet.  Only a deletion of a key without a current row needs a look at the history."""
    newest, is_there = newest_in_blocks(blocks, changes.keys, MAX_TIMESTAMP)
    if (may_be_merged := changes.is_deleted & ~is_there).any():
        newest[may_be_merged] = newest_in_blocks(blocks, list(changes.where(may_be_merged).keys), ts)[0]
    return changes.where(newest != np.uint64(ts))


def _put_versions(keys: PackedKeys, values: list[bytes | None], ts: Timestamp, batch: WriteBatch) -> int:
    before = batch.size_bytes
    for key, value in zip(keys, values):
        mvcc.put(batch, key, ts, value)
    return batch.size_bytes - before


def _replace_block(blocks: Blocks, entry: BlockEntry | None, content: Content, limits: BlockLimits, batch: WriteBatch) -> int:
    if entry is None:
        made = write_contents(batch, content, 0, in_pages=limits.in_pages, rows_max=limits.rows_max)
    else:
        made = replace_block(blocks, batch, entry, content, limits.rows_max, in_pages=limits.in_pages)
    return sum(block.stored_bytes for block in made) - (0 if entry is None else entry.stored_bytes)


def _merged(
    blocks: Blocks, entry: BlockEntry | None, intents: Sequence[IntentRows], changes: _Changes, ts: Timestamp
) -> Generator[None, None, Content]:
    """Return the rows of a block with changes, and the history that these add.  Yield between the parts of that work."""
    content = EMPTY if entry is None else read_content(blocks, entry, with_history=False)
    places, found = np.zeros(len(changes.keys), np.int64), np.zeros(len(changes.keys), np.bool_)
    histories: list[History] = []
    for run in () if entry is None else entry.ended_runs:
        yield None
        histories.append(blocks.ended_versions(run))
    if entry is not None and entry.rows:
        places, found = blocks.keys(entry).find(changes.keys)
        yield None
        rows, deleted_at = places[found], changes.is_deleted[found] * np.uint64(ts)
        histories.append(history_of(list(changes.where(found).keys), content.versions[rows], blocks.row_values(entry, rows), deleted_at))
        yield None
    missing = [key + version_suffix(ts) for key in changes.where(changes.is_deleted & ~found).keys]
    history = joined([*histories, (missing, [TOMBSTONE] * len(missing))])
    is_kept = np.ones(len(content.keys), np.bool_)
    is_kept[places[found]] = False
    fresh = _content_of(blocks, intents, changes.where(~changes.is_deleted), ts)
    merged = with_rows(content, np.flatnonzero(is_kept), fresh, places[~changes.is_deleted])
    yield None
    return merged._replace(history=history)


def _content_of(blocks: Blocks, intents: Sequence[IntentRows], changes: _Changes, ts: Timestamp) -> Content:
    """Return new rows of block intents, with the timestamp of their commit."""
    count = len(changes.keys)
    if not count:
        return EMPTY
    parts: dict[LayoutColumn, list[pa.Array]] = {}
    places = []
    for intent, rows in changes.by_intent(intents):
        chosen = pa.array(rows)
        places.append(blocks.layout_places(intent.entry)[rows])
        for column, array in blocks.arrays(intent.entry).items():
            parts.setdefault(column, []).append(array.take(chosen))
    columns = {column: pa.concat_arrays(arrays) for column, arrays in parts.items()}
    layouts = intents[0].entry.layouts
    if len(layouts) > 1 and not any(map(np.any, places)):
        # None of these rows refers to a large value, so the range may have none.
        layouts, columns = layouts[:1], {column: columns[column] for column in layouts[0].columns}
    return Content(changes.keys, np.full(count, ts, np.uint64), layouts, np.concatenate(places), columns, ([], []))
