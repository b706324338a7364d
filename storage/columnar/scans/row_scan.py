"""Scans of blocks and the delta that return rows as keys and stored values, for readers that may stop early.

    delta    │ piece of the span, with its newer rows │ next piece …      ascending or descending
    blocks   │ part │ part │ … of at most ROWS_AT_ONCE rows of each run   ▶ one chunk for each part

Invariants:
- The scan returns the rows that `mvcc.scan` would return if all versions were in the delta, in the same order.
- It returns all rows before a conflicting intent first, so a reader that stops there does not wait for the intent.

`merge.scan` reads whole spans and few columns some ten times as fast, and returns Arrow batches.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import compress
from typing import cast

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.runs import as_of
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.columnar.scans.overlay import Layer, VersionPicker, cut_layer, merge_layers
from dsdb.storage.engine.port import SCAN_CHUNK_BYTES, SCAN_CHUNK_ROWS, SINGLE_ROWS, Reader
from dsdb.storage.keys import Span, key_after
from dsdb.storage.versions import IntentsFoundError, View, user_key_of

ROWS_AT_ONCE = 1024
"""Rows of a block that are built at once.  With 16 columns this takes 2 to 4 ms."""
SPARSE = 32
"""One key costs as much as so many adjacent ones."""

_Chunk = tuple[list[bytes], list[bytes]]
_RunRows = tuple[BlockEntry, Sequence[int]]
"""A run, and some of its current rows, ascending."""
_Piece = tuple[Span, Layer]
"""A part of a scan's span, and the rows and deletions of the delta in it."""


def scan_rows(
    blocks: Blocks,
    span: Span,
    view: View,
    *,
    reverse: bool = False,
    chunk_rows: int = SCAN_CHUNK_ROWS,
    source: mvcc.EntrySource = mvcc.entries,
    only_keys: bool = False,
) -> Iterator[_Chunk]:
    """Return the visible rows of a span, as `mvcc.scan` does, in chunks of about `chunk_rows`.  only_keys: values may be empty.

    Raises IntentsFoundError and CorruptionError.
    """
    if span.is_empty:
        return
    for part, over in (_pieces_backwards if reverse else _pieces)(blocks.reader, span, view, chunk_rows, source):
        yield from _visible(blocks, part, over, view, reverse, min(max(chunk_rows, len(over[0])), ROWS_AT_ONCE), only_keys)


def scan_folded(blocks: Blocks, span: Span, view: View, reverse: bool, chunk_rows: int, only_keys: bool) -> Iterator[_Chunk]:
    """Do the same for a span in which the delta has nothing.  Most blocks have one run that the view sees whole, and need no merge."""
    rows_max = min(chunk_rows, ROWS_AT_ONCE)
    for entry in blocks.entries(span, reverse=reverse):
        if entry.runs or view.ts < entry.max_ts or blocks.hides_rows:
            part = span.clipped(Span(entry.first_key, key_after(entry.last_key)))
            yield from _visible(blocks, part, ([], []), view, reverse, rows_max, only_keys)
            continue
        low, high = blocks.lower(entry, span.start), blocks.lower(entry, span.end)
        for done in range(0, high - low, rows_max):
            begin, end = (max(high - done - rows_max, low), high - done) if reverse else (low + done, min(low + done + rows_max, high))
            keys = blocks.keys_between(entry, begin, end)
            values = [b""] * len(keys) if only_keys else blocks.row_values(entry, range(begin, end))
            yield (keys[::-1], values[::-1]) if reverse else (keys, values)


def _visible(blocks: Blocks, part: Span, over: Layer, view: View, reverse: bool, rows_max: int, only_keys: bool) -> Iterator[_Chunk]:
    """Yield the rows of a part of the span, merged with those of the delta, and without the deleted ones."""
    for keys, values in (_merged_backwards if reverse else _merged)(blocks, part, over, view, rows_max, only_keys):
        if None in values:
            is_there = [value is not None for value in values]
            keys, values = [*compress(keys, is_there)], [*compress(values, is_there)]
        if keys:
            yield cast("_Chunk", (keys[::-1], values[::-1]) if reverse else (keys, values))


# ---- The delta ----


def _pieces(reader: Reader, span: Span, view: View, chunk_rows: int, source: mvcc.EntrySource) -> Iterator[_Piece]:
    picker = VersionPicker(view)
    done = span.start
    layer: Layer = ([], [])
    held: list[bytes] = []
    conflict: IntentsFoundError | None = None
    for engine_keys, stored in source(reader, span, reverse=False, chunk_rows=chunk_rows):
        try:
            layer = merge_layers(layer, picker.take(engine_keys, stored))
        except IntentsFoundError as error:
            conflict = error
            break
        held += stored
        if _is_short(held, chunk_rows):
            continue
        # More versions of the last key may follow.  They do not matter if its visible version was found.
        last = user_key_of(engine_keys[-1])
        end = max(done, key_after(last) if layer[0] and layer[0][-1] == last else last)
        yield Span(done, end), layer
        done, layer, held = end, ([], []), []
    if conflict is not None:
        yield from _pieces(reader, Span(done, conflict.intents[0][0]), view, chunk_rows, source)
        raise conflict
    yield Span(done, span.end), layer


def _is_short(stored: Sequence[bytes], chunk_rows: int) -> bool:
    """Tell whether entries should wait for the next chunk.  Mostly the span ends there, and then it needs only one piece."""
    return len(stored) < min(chunk_rows, SINGLE_ROWS) and sum(map(len, stored)) < SCAN_CHUNK_BYTES


def _pieces_backwards(reader: Reader, span: Span, view: View, chunk_rows: int, source: mvcc.EntrySource) -> Iterator[_Piece]:
    done = span.end
    held_keys: list[bytes] = []
    held: list[bytes] = []
    conflict: IntentsFoundError | None = None
    for engine_keys, stored in source(reader, span, reverse=True, chunk_rows=chunk_rows):
        held_keys += engine_keys
        held += stored
        # Newer versions of the last key may follow, so keep its entries for the next chunk.
        last = user_key_of(held_keys[-1])
        whole = len(held_keys)
        while whole and user_key_of(held_keys[whole - 1]) == last:
            whole -= 1
        if not whole or _is_short(held, chunk_rows):
            continue
        try:
            layer = VersionPicker(view).take(held_keys[whole - 1 :: -1], held[whole - 1 :: -1])
        except IntentsFoundError as error:
            conflict = error
            break
        yield Span(key_after(last), done), layer
        done = key_after(last)
        del held_keys[:whole], held[:whole]
    layer = ([], [])
    if conflict is None and held:
        try:
            layer = VersionPicker(view).take(held_keys[::-1], held[::-1])
        except IntentsFoundError as error:
            conflict = error
    if conflict is not None:
        yield from _pieces_backwards(reader, Span(key_after(conflict.intents[-1][0]), done), view, chunk_rows, source)
        raise conflict
    yield Span(span.start, done), layer


# ---- Blocks ----


def _merged(blocks: Blocks, part: Span, over: Layer, view: View, rows_max: int, only_keys: bool) -> Iterator[Layer]:
    """Yield the visible rows of a part of the span in ascending pieces; None as value means deleted."""
    at = part.start
    for stored in blocks.entries(part):
        entry = as_of(stored, view.ts) if view.ts < stored.max_ts else stored
        runs, history, last = entry.each_run, _history(blocks, entry, view), min(key_after(entry.last_key), part.end)
        lows, highs = _rows_below(blocks, runs, at), _rows_below(blocks, runs, last)
        while at < last:
            live = _live(blocks, runs, lows, highs)
            end, ends = min([blocks.key(run, rows[rows_max]) for run, rows in live if len(rows) > rows_max], default=last), highs
            if end < last and entry.runs:
                live = _live(blocks, runs, lows, ends := _rows_below(blocks, runs, end))
            elif end < last:
                live, ends = [(entry, live[0][1][:rows_max])], [live[0][1][rows_max]]
            yield _piece(blocks, live, view, cut_layer(history, at, end), cut_layer(over, at, end), only_keys)
            at, lows = end, ends
    if over[0]:
        yield cut_layer(over, at, part.end)


def _merged_backwards(blocks: Blocks, part: Span, over: Layer, view: View, rows_max: int, only_keys: bool) -> Iterator[Layer]:
    """Yield the pieces of `_merged` in descending order.  The rows of each piece ascend."""
    at = part.end
    for stored in blocks.entries(part, reverse=True):
        entry = as_of(stored, view.ts) if view.ts < stored.max_ts else stored
        runs, history, first = entry.each_run, _history(blocks, entry, view), max(entry.first_key, part.start)
        lows, highs = _rows_below(blocks, runs, first), _rows_below(blocks, runs, at)
        while first < at:
            live = _live(blocks, runs, lows, highs)
            start, begins = max([blocks.key(run, rows[-rows_max]) for run, rows in live if len(rows) > rows_max], default=first), lows
            if first < start and entry.runs:
                live = _live(blocks, runs, begins := _rows_below(blocks, runs, start), highs)
            elif first < start:
                live, begins = [(entry, live[0][1][-rows_max:])], [live[0][1][-rows_max]]
            yield _piece(blocks, live, view, cut_layer(history, start, at), cut_layer(over, start, at), only_keys)
            at, highs = start, begins
    if over[0]:
        yield cut_layer(over, part.start, at)


def _rows_below(blocks: Blocks, runs: Sequence[BlockEntry], bound: bytes) -> list[int]:
    return [blocks.lower(run, bound) for run in runs]


def _live(blocks: Blocks, runs: Sequence[BlockEntry], begins: Sequence[int], ends: Sequence[int]) -> list[_RunRows]:
    return list(zip(runs, map(blocks.live_between, runs, begins, ends)))


def _history(blocks: Blocks, entry: BlockEntry, view: View) -> Layer:
    """Return the history of a block that a read in the past sees."""
    return ([], []) if view.ts >= entry.max_ts or not entry.history_rows else VersionPicker(View(view.ts)).take(*blocks.history(entry))


def _piece(blocks: Blocks, parts: Iterable[_RunRows], view: View, history: Layer, over: Layer, only_keys: bool) -> Layer:
    """Merge the visible rows of a block's history, of some rows of its runs, and of the delta."""
    layer, hidden = history, set(over[0])
    for run, live in parts:
        if not (rows := live):
            continue
        keys = _keys_at(blocks, run, rows)
        if view.ts < run.max_ts:
            is_seen = [version <= view.ts for version in map(blocks.versions(run).item, rows)]
            rows, keys = list(compress(rows, is_seen)), list(compress(keys, is_seen))
        if hidden and not only_keys:  # this only spares building the values
            is_seen = [key not in hidden for key in keys]
            rows, keys = list(compress(rows, is_seen)), list(compress(keys, is_seen))
        values: list[bytes | None] = [b""] * len(keys) if only_keys else [*blocks.row_values(run, rows)]
        layer = merge_layers(layer, (keys, values))
    return merge_layers(layer, over)


def _keys_at(blocks: Blocks, run: BlockEntry, rows: Sequence[int]) -> list[bytes]:
    first, end = rows[0], rows[-1] + 1
    if end - first > SPARSE * len(rows):
        return [blocks.key(run, row) for row in rows]
    keys = blocks.keys_between(run, first, end)
    return keys if len(keys) == len(rows) else [keys[row - first] for row in rows]
