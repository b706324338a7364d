"""Point reads and conflict checks over the delta and the blocks.

Invariants:
- Each function returns what the function of the same name in `mvcc` would return if all versions were in the delta.
- The delta is read first.  If it has a visible version of a key, no block is read, because the versions in blocks are older.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterator, Sequence
from itertools import compress

import numpy as np
import numpy.typing as npt

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry, RowPageIndex
from dsdb.storage.columnar.format.key_run import Places, WantedKeys
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import (
    DELTA,
    INTENT_SUFFIX,
    NEVER,
    NEVER_WRITTEN,
    SUFFIX_BYTES,
    SUFFIXES_END,
    TOMBSTONE,
    VALUE,
    Intent,
    IntentsFoundError,
    KeyState,
    Newest,
    Version,
    View,
    decode_version,
    suffix_of,
    suffix_ts,
    version_suffix,
)

FEW_KEYS = 40
"""Up to this number of keys, searching each is faster than one search for all."""
ROW_PAGES_AT_ONCE = 256
"""Row pages that a read loads together: about 4 MiB."""
PERHAPS_DELETED = Newest(MIN_TIMESTAMP, None)
"""Stands for a key without a row whose tombstone, if it has one, is too old to matter.  Finding it would load the history of a block."""


def block_version(blocks: Blocks, key: bytes, ts: Timestamp) -> Version | None:
    """Return the newest version of a key at or below `ts` in a block; None if there is none."""
    found = _in_blocks(blocks, [key], ts, NEVER).get(key)
    return None if found is None else Version(found.ts, found.value)


def _older(blocks: Blocks, entry: BlockEntry, key: bytes, ts: Timestamp) -> tuple[bytes, bytes] | None:
    """Return the newest version of a key at or below `ts` in a block's history, in stored form."""
    found: list[tuple[bytes, bytes]] = []
    for run in entry.ended_runs:
        for row in blocks.rows_of(run, (key,))[1]:
            if number := blocks.ended(run).numbers.item(row):
                if (ending := run.endings[number - 1]).is_deletion and ending.ts <= ts:
                    found.append((key + version_suffix(ending.ts), TOMBSTONE))
                elif (version := blocks.versions_of(run, (row,))[0]) <= ts:
                    found.append((key + version_suffix(version), VALUE + blocks.row_values(run, (row,))[0]))
    if found:
        return min(found)  # the stored history is older than all runs
    engine_keys, stored = blocks.stored_versions(entry)
    at = bisect_left(engine_keys, key + version_suffix(ts))
    return None if at == len(engine_keys) or engine_keys[at][:-SUFFIX_BYTES] != key else (engine_keys[at], stored[at])


def get(blocks: Blocks, key: bytes, view: View) -> Version | None:
    """Return the version of a key that the view sees (`mvcc.get`)."""
    found = mvcc.get(blocks.reader, key, view)
    return block_version(blocks, key, view.ts) if found is None else found


def get_many(blocks: Blocks, keys: Sequence[bytes], view: View) -> list[bytes | None]:
    """Return the values of keys, in the same order; None for a key without a visible value (`mvcc.get_many`)."""
    values: list[bytes | None] = [None] * len(keys)
    conflicting: list[tuple[bytes, Intent]] = []
    missing: list[int] = []
    first, oldest_visible = blocks.reader.first, version_suffix(view.ts)
    in_delta = mvcc.possibly_stored(blocks.reader, keys)
    for place, key in enumerate(mvcc.timed_seeks(blocks.reader, keys)):
        # Nearly always the delta has nothing of a key, or its first entry is the answer.  One seek shows both.
        found = first(DELTA, key + INTENT_SUFFIX, key + SUFFIXES_END) if key in in_delta else None
        if found is None:
            missing.append(place)
            continue
        if len(found[0]) == len(key) + SUFFIX_BYTES and found[0][-SUFFIX_BYTES:] >= oldest_visible and found[1][:1] == VALUE:
            values[place] = found[1][1:]
            continue
        try:
            version = mvcc.get(blocks.reader, key, view)
        except IntentsFoundError as error:
            conflicting += error.intents
            continue
        if version is None:
            missing.append(place)
        else:
            values[place] = version.value
    if conflicting:
        raise IntentsFoundError(conflicting)
    if missing:
        found_in_blocks = _in_blocks(blocks, sorted({keys[place] for place in missing}), view.ts, view.ts)
        for place in missing:
            values[place] = found_in_blocks.get(keys[place], NEVER_WRITTEN).value
    return values


def newest(blocks: Blocks, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, *, has_blocks: bool = True) -> dict[bytes, Newest]:
    """Return the newest version and the intent of each key (ascending).  A key deleted at or below `since` may be PERHAPS_DELETED.

    has_blocks: False if the range of the keys has none.  Then a damaged block of the next range cannot fail the read.
    """
    found, missing, in_delta = {}, [], mvcc.possibly_stored(blocks.reader, keys)
    for key in mvcc.timed_seeks(blocks.reader, keys):
        state = found[key] = mvcc.newest(blocks.reader, key) if key in in_delta else NEVER_WRITTEN
        if state.ts == MIN_TIMESTAMP:
            missing.append(key)
            since = since if state.intent is None else MIN_TIMESTAMP
    if missing and has_blocks:
        for key, state in _in_blocks(blocks, missing, MAX_TIMESTAMP, since).items():
            intent = found[key].intent
            found[key] = state if intent is None else Newest(state.ts, state.value, intent)
    return found


def _in_blocks(blocks: Blocks, keys: Sequence[bytes], ts: Timestamp, since: Timestamp) -> dict[bytes, Newest]:
    """Return the newest versions at or below `ts` that ascending keys have in blocks.  since: as for `newest`, and not above `ts`."""
    found: dict[bytes, Newest] = {}
    by_block: list[tuple[BlockEntry, Sequence[bytes]]] = []
    at = 0
    while at < len(keys) and (entry := blocks.entry_at(keys[at])) is not None:
        begin, at = bisect_left(keys, entry.first_key, at), bisect_right(keys, entry.last_key, at)
        if begin < at:
            by_block.append((entry, keys[begin:at]))
    # The first run of a block has most of its rows, so all first runs are searched together, then all second ones, and so on.
    pending, number = by_block, 0
    while pending:
        copied, with_more_runs = [], []
        for entry, own in pending:
            run = entry.runs[number] if entry.runs else entry
            if run.row_pages is not None:
                copied.append((run, run.row_pages, own))
            elif run.rows:
                _add_from_columns(blocks, run, own, ts, found)
            if number + 1 < len(entry.runs):
                with_more_runs.append((entry, own))
        if copied:
            _add_from_row_pages(blocks, copied, ts, found)
        pending, number = [], number + 1
        for entry, own in with_more_runs:
            if rest := [key for key in own if key not in found]:
                pending.append((entry, rest))
    for entry, own in by_block:
        for key in own if entry.history_rows else ():
            if key in found:
                continue
            # At or above the newest version of a block, its history has only tombstones for keys without a row.
            if since >= entry.max_ts:
                found[key] = PERHAPS_DELETED
            elif (older := _older(blocks, entry, key, ts)) is not None:
                version = decode_version(*older)
                found[key] = Newest(version.ts, version.value)
    return found


def _add_from_columns(blocks: Blocks, run: BlockEntry, keys: Sequence[bytes], ts: Timestamp, found: dict[bytes, Newest]) -> None:
    """Add the current rows at or below `ts` that some keys have in a run."""
    places, rows = _run_matches(blocks, run, keys)
    if rows:
        versions = _versions(blocks, run, rows)
        if ts < run.max_ts:
            is_seen = [version <= ts for version in versions]
            places, rows, versions = [*compress(places, is_seen)], [*compress(rows, is_seen)], [*compress(versions, is_seen)]
        for place, version, value in zip(places, versions, blocks.row_values(run, rows)):
            found[keys[place]] = Newest(version, value)


def _add_from_row_pages(
    blocks: Blocks, searches: Sequence[tuple[BlockEntry, RowPageIndex, Sequence[bytes]]], ts: Timestamp, found: dict[bytes, Newest]
) -> None:
    """Do the same for several runs that have row pages."""
    wanted: list[tuple[BlockEntry, int]] = []
    keys_by_page: list[list[bytes]] = []
    for run, index, keys in searches:
        last = None
        for key in keys:
            # A key without the common prefix is in no page, so any page will do.
            if (number := bisect_right(index.fences, key[index.shared_bytes :])) == last:
                keys_by_page[-1].append(key)
            else:
                wanted.append((run, last := number))
                keys_by_page.append([key])
    for begin in range(0, len(wanted), ROW_PAGES_AT_ONCE):
        some = slice(begin, begin + ROW_PAGES_AT_ONCE)
        for (run, _), page, keys in zip(wanted[some], blocks.row_pages(wanted[some]), keys_by_page[some]):
            endings = blocks.ended(run).numbers if run.endings else None
            for key in keys:
                at = bisect_right(page.keys, key) - 1
                if page.keys[at] == key and page.versions[at] <= ts and (endings is None or not endings.item(page.first_row + at)):
                    found[key] = Newest(page.versions[at], page.values[at])


def matches(blocks: Blocks, entry: BlockEntry, keys: Sequence[bytes]) -> list[tuple[BlockEntry, list[int], list[int]]]:
    """Return the runs with current rows for some of the keys (ascending), each with the positions of these in `keys`, and their rows."""
    found, left = [], len(keys) if keys and keys[-1] >= entry.first_key else 0
    wanted = WantedKeys(keys) if left > FEW_KEYS else None
    for run in entry.each_run:
        if not left:
            break
        places, rows = _run_matches(blocks, run, keys, wanted)
        if places:
            found.append((run, places, rows))
            left -= len(places)
    return found


def _run_matches(blocks: Blocks, run: BlockEntry, keys: Sequence[bytes], wanted: WantedKeys | None = None) -> tuple[list[int], list[int]]:
    """Return the positions of the keys that have current rows in a run, and these rows.  wanted: the same keys, if the caller has them."""
    if len(keys) > FEW_KEYS:
        places, rows = [each.tolist() for each in live_matches(blocks, run, wanted or WantedKeys(keys))]
    else:
        places, rows = blocks.rows_of(run, keys)
        if run.endings and places:
            is_live = [not blocks.ended(run).numbers.item(row) for row in rows]
            places, rows = [*compress(places, is_live)], [*compress(rows, is_live)]
    return places, rows


def live_matches(blocks: Blocks, run: BlockEntry, wanted: WantedKeys) -> tuple[Places, Places]:
    """Return the positions of those of many keys that have current rows in a run, and these rows."""
    places, rows = blocks.keys(run).matches(wanted)
    is_live = blocks.ended(run).numbers[rows] == 0 if run.endings else slice(None)
    return places[is_live], rows[is_live]


def _versions(blocks: Blocks, run: BlockEntry, rows: list[int]) -> list[Timestamp]:
    versions: list[Timestamp] = blocks.versions(run)[rows].tolist() if len(rows) > FEW_KEYS else blocks.versions_of(run, rows)
    return versions


# ---- Conflict checks ----


def key_states(blocks: Blocks, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, exact: Container[bytes] = ()) -> list[KeyState]:
    """Return the states of keys (ascending) that a writer checks (`Rows.key_states`).

    Each block is read once at most.  Most writes of index entries read none, because their blocks have nothing above `since`.
    """
    found = mvcc.key_states(blocks.reader, keys)
    at = 0
    while at < len(keys):
        if found[at].ts > MIN_TIMESTAMP:
            at += 1
            continue
        entry = blocks.entry_at(keys[at])
        if entry is None:
            break
        end = bisect_right(keys, entry.last_key, at)
        wanted = [
            place
            for place in range(bisect_left(keys, entry.first_key, at, end), end)
            if found[place].ts == MIN_TIMESTAMP and (entry.max_ts > since or keys[place] in exact)
        ]
        for place, (ts, is_there) in zip(wanted, _heads(blocks, entry, [keys[place] for place in wanted])) if wanted else ():
            found[place] = KeyState(ts, is_there, found[place].intent)
        at = end
    return found


def newest_in_blocks(
    blocks: Blocks, keys: Sequence[bytes], since: Timestamp, *, only_newer: bool = False
) -> tuple[npt.NDArray[np.uint64], npt.NDArray[np.bool_]]:
    """Return, for many keys (ascending), the timestamps of their newest versions in blocks, and whether these are values.

    The timestamp is 0 for a key without a version, and may be 0 for one that was deleted below `since`.
    only_newer: any version below `since` may be missed, which mostly spares the search.
    """
    newest, is_there = np.zeros(len(keys), np.uint64), np.zeros(len(keys), np.bool_)
    at = 0
    while at < len(keys) and (entry := blocks.entry_at(keys[at])) is not None:
        begin, at = bisect_left(keys, entry.first_key, at), bisect_right(keys, entry.last_key, at)
        if begin == at or (only_newer and entry.max_ts < since):
            continue
        for run, places, rows in _many_matches(blocks, entry, keys[begin:at]):
            is_there[begin + places] = True
            newest[begin + places] = blocks.versions(run)[rows] if len(rows) > FEW_KEYS else blocks.versions_of(run, rows.tolist())
        for place in (begin + np.flatnonzero(~is_there[begin:at])).tolist() if entry.history_rows and entry.max_ts >= since else ():
            if (older := _older(blocks, entry, keys[place], MAX_TIMESTAMP)) is not None:
                newest[place] = suffix_ts(older[0][-SUFFIX_BYTES:])
    return newest, is_there


def _many_matches(blocks: Blocks, entry: BlockEntry, keys: Sequence[bytes]) -> list[tuple[BlockEntry, Places, Places]]:
    """Do as `matches`, in arrays."""
    if len(keys) <= FEW_KEYS:
        return [(run, np.array(places), np.array(rows)) for run, places, rows in matches(blocks, entry, keys)]
    wanted = WantedKeys(keys)
    return [(run, *live_matches(blocks, run, wanted)) for run in entry.each_run]


def _heads(blocks: Blocks, entry: BlockEntry, keys: Sequence[bytes]) -> list[tuple[Timestamp, bool]]:
    """Return, for each key, the timestamp of its newest version in a block, and whether that is a value."""
    heads = [(MIN_TIMESTAMP, False)] * len(keys)
    for run, places, rows in matches(blocks, entry, keys):
        for place, ts in zip(places, _versions(blocks, run, rows)):
            heads[place] = ts, True
    for place, key in enumerate(keys) if entry.history_rows else ():
        if not heads[place][1] and (older := _older(blocks, entry, key, MAX_TIMESTAMP)) is not None:
            heads[place] = suffix_ts(older[0][-SUFFIX_BYTES:]), older[1][:1] == VALUE
    return heads


def changes(
    blocks: Blocks, span: Span, low: Timestamp, view: View, source: mvcc.EntrySource = mvcc.entries
) -> Iterator[tuple[bytes, Timestamp] | None]:
    """Search a span for a change with low < ts ≤ `view.ts`, in steps.  Yields None after a step without one (`mvcc.changes`).

    The blocks must not change between steps.  If other code may write meanwhile, pass the blocks of an engine snapshot.
    """
    for found in mvcc.changes(blocks.reader, span, low, view, source):
        yield found
        if found is not None:
            return
    if low >= view.ts:
        return
    for entry in blocks.entries(span):
        if entry.max_ts > low:
            found = _change_in(blocks, entry, span, low, view.ts)
            yield found
            if found is not None:
                return


def changed(blocks: Blocks, span: Span, low: Timestamp, view: View) -> tuple[bytes, Timestamp] | None:
    """Return a change with low < ts ≤ `view.ts` in a span, or None (`mvcc.changed`)."""
    return next((found for found in changes(blocks, span, low, view) if found is not None), None)


def _change_in(blocks: Blocks, entry: BlockEntry, span: Span, low: Timestamp, high: Timestamp) -> tuple[bytes, Timestamp] | None:
    for run in (*entry.each_run, *entry.past_runs):
        endings = [(number, ending.ts) for number, ending in enumerate(run.endings, 1) if low < ending.ts <= high]
        may_have = endings or (run.min_ts <= high and low < run.max_ts)
        if may_have and (begin := blocks.lower(run, span.start)) < (end := blocks.lower(run, span.end)):
            versions = blocks.versions(run)[begin:end]
            if len(rows := np.flatnonzero((versions > np.uint64(low)) & (versions <= np.uint64(high)))):
                return blocks.key(run, begin + int(rows[0])), Timestamp(int(versions[rows[0]]))
            for number, ts in endings:
                if len(rows := np.flatnonzero(blocks.ended(run).numbers[begin:end] == number)):
                    return blocks.key(run, begin + int(rows[0])), ts
    newest, oldest = version_suffix(high), version_suffix(low)
    for engine_key, suffix in ((key, suffix_of(key)) for key in blocks.stored_versions(entry)[0]):
        if newest <= suffix < oldest and span.contains(engine_key[:-SUFFIX_BYTES]):
            return engine_key[:-SUFFIX_BYTES], suffix_ts(suffix)
    return None
