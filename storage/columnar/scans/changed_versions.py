"""The versions of a span that were committed within a span of time, for incremental backups and streams of changes.

    DELTA     entries with after < ts ≤ until; committed intents as the versions that they will become  ┐
    blocks    current rows and history of blocks whose newest version is above `after`                  ├─▶ merged, in the order of `mvcc`
                                                                                                        ┘
Invariants:
- The result does not depend on folding, as long as `after` is not below the garbage collection threshold.  A caller must check that.
- A block without such versions costs one look at its directory entry.
- The work between two entries is bounded by the size of a block, however many blocks have changed.
"""

from collections.abc import Iterator
from heapq import merge

import numpy as np

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.columnar.scans.all_versions import ROWS_AT_ONCE, history_chunks
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import (
    INTENT_SUFFIX,
    SUFFIX_BYTES,
    TOMBSTONE,
    VALUE,
    Intent,
    IntentsFoundError,
    View,
    decode_intent,
    is_conflicting,
    is_visible,
    suffix_of,
    version_suffix,
)

_Entry = tuple[bytes, bytes]
PAUSE = b""
"""Stands for a stored version where none was found for a while, so that the caller can do other work."""


def changed_versions(blocks: Blocks, span: Span, after: Timestamp, view: View) -> Iterator[_Entry]:
    """Yield engine keys and stored versions with after < ts ≤ `view.ts`, in order: by key, the newest first.  Some entries are a `PAUSE`.

    Raises IntentsFoundError at conflicting intents.  The blocks must not change meanwhile, so pass those of an engine snapshot.
    """
    if after >= view.ts or span.is_empty:
        return iter(())
    newest, oldest = version_suffix(min(view.ts, Timestamp(MAX_TIMESTAMP - 1))), version_suffix(after)
    return merge(
        _of_delta(blocks, span, view, newest, oldest),
        _current_rows(blocks, span, after, view.ts),
        _older_versions(blocks, span, after, newest, oldest),
    )


def _of_delta(blocks: Blocks, span: Span, view: View, newest: bytes, oldest: bytes) -> Iterator[_Entry]:
    for engine_keys, stored in mvcc.entries(blocks.reader, span, reverse=False, chunk_rows=SCAN_CHUNK_ROWS):
        # Often all versions are old, which one pass in C finds.
        if min(map(suffix_of, engine_keys)) < oldest:
            changed: list[_Entry] = []
            conflicting: list[tuple[bytes, Intent]] = []
            for engine_key, suffix, entry in zip(engine_keys, map(suffix_of, engine_keys), stored):
                if newest <= suffix < oldest:
                    changed.append((engine_key, entry))
                elif suffix == INTENT_SUFFIX:
                    version = _version_of_intent(engine_key[:-SUFFIX_BYTES], entry, view, conflicting)
                    if version is not None and version[0][-SUFFIX_BYTES:] < oldest:
                        changed.append(version)
            if conflicting:
                # Raise before the first version: a caller that stops within the chunk would take the keys before that as complete.
                raise IntentsFoundError(conflicting)
            yield from changed
        yield engine_keys[-1], PAUSE


def _version_of_intent(key: bytes, entry: bytes, view: View, conflicting: list[tuple[bytes, Intent]]) -> _Entry | None:
    """Return the version that a committed intent will become, if the view sees it.  Add an undecided intent to `conflicting`."""
    intent = decode_intent(entry)
    sees = is_visible(intent, view.ts, view.committed)
    if sees:
        return key + version_suffix(view.committed[intent.attempt_id]), TOMBSTONE if intent.value is None else VALUE + intent.value
    if sees is None and is_conflicting(intent, view.ts, view.passable):
        conflicting.append((key, intent))
    return None


def _changed_blocks(blocks: Blocks, span: Span, after: Timestamp) -> Iterator[BlockEntry]:
    return (entry for entry in blocks.entries(span) if entry.max_ts > after)


def _current_rows(blocks: Blocks, span: Span, after: Timestamp, until: Timestamp) -> Iterator[_Entry]:
    for entry in _changed_blocks(blocks, span, after):
        if not entry.rows or entry.min_ts > until:
            continue
        run, versions = blocks.keys(entry), blocks.versions(entry)
        low, high = run.lower(span.start), run.lower(span.end)
        chosen = versions[low:high]
        rows = low + np.flatnonzero((chosen > np.uint64(after)) & (chosen <= np.uint64(until)))
        for start in range(0, len(rows), ROWS_AT_ONCE):
            part = rows[start : start + ROWS_AT_ONCE]
            for key, ts, value in zip(run.keys(part), versions[part].tolist(), blocks.row_values(entry, part)):
                yield key + version_suffix(Timestamp(ts)), VALUE + value
        yield _pause_after(entry.last_key)


def _older_versions(blocks: Blocks, span: Span, after: Timestamp, newest: bytes, oldest: bytes) -> Iterator[_Entry]:
    for entry in _changed_blocks(blocks, span, after):
        for engine_keys, stored in history_chunks(blocks, entry, span, after):
            yield from [each for each in zip(engine_keys, stored) if newest <= suffix_of(each[0]) < oldest]
            yield _pause_after(engine_keys[-1][:-SUFFIX_BYTES])
        yield _pause_after(entry.last_key)


def _pause_after(key: bytes) -> _Entry:
    return key + version_suffix(MIN_TIMESTAMP), PAUSE
