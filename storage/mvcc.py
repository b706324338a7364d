"""Multi-version storage: each key has its values by timestamp, and at most one provisional value, its intent.

They are in the engine's family DELTA.  The entries of a user key are adjacent, the newest first:

    user key │ 00 00 00 00 00 00 00 00   ▸ 02 │ intent            a provisional value
    user key │ 2⁶⁴ − 1 − ts              ▸ 00 │ value             the newest version
    user key │ 2⁶⁴ − 1 − ts              ▸ 01                     an older one, a tombstone: the key was deleted at ts
    └ any length, prefix-free   └ 8 bytes big-endian

Invariants:
- A read at ts sees the newest version of each key at or below ts.  If that is a tombstone, it sees no row.
- A read stops with `IntentsFoundError` at another attempt's intent at or below ts, with two exceptions that the caller knows and passes in
  the `View`.  If the attempt is *committed*, the intent is read as the version that it will become (rule 21).  If the attempt is *passable*
  at ts, because it will not commit there, the intent is ignored.
- A reader sees its own intents at any timestamp, except writes that were rolled back or lie above its sequence.
- A version never changes.  Only `collect_garbage` and `clear` remove versions.  No version has `MAX_TIMESTAMP`: the intent has that place.
- No stored key is a prefix of another (`keys`).  A bound of a span never extends a stored key, except `key_after` of one.

Not here: the timestamps at which a txn may write (`dsdb.store`); columnar blocks of older versions; the form of values (`row_codec`).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby
from operator import itemgetter
from types import MappingProxyType
from typing import Protocol

from msgspec.structs import astuple

from dsdb.storage.engine.cache_misses import SLICE_KEYS
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS, Reader, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import INDEX_PREFIX_BYTES, Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import (
    DELTA,
    INTENT,
    INTENT_HEAD_BYTES,
    INTENT_SUFFIX,
    NEVER_WRITTEN,
    NO_USER_KEY,
    SUFFIX_BYTES,
    SUFFIXES_END,
    TOMBSTONE,
    VALUE,
    KeyState,
    Newest,
    View,
    decode_intent,
    decode_version,
    encode_intent,
    is_conflicting,
    is_visible,
    not_a_version,
    own_write,
    suffix_of,
    suffix_ts,
    user_key_of,
    version_suffix,
)
from dsdb.storage.versions import Intent as Intent
from dsdb.storage.versions import IntentsFoundError as IntentsFoundError
from dsdb.storage.versions import Version as Version
from dsdb.storage.visible_rows import VisibleRows

_SEEKS_MAX = 8
"""Up to this number of keys, a seek for each is cheaper than one scan."""
_SEEK_ROWS = 4
"""Entries of a scan that cost as much as one seek."""
_PROBE_ROWS = 256
"""Entries after which `stored_keys` decides whether to scan on."""
_RULED_OUT_MIN = 4
"""A seek across keys pays if it saves so many seeks of single keys."""
_STANDING_CHUNK_ROWS = 128
_STANDING_BYTES_MAX = 1 << 20
"""Bytes of values that a scan in `key_states` may read before it gives up and seeks each key."""
_index_of = itemgetter(slice(INDEX_PREFIX_BYTES))


# ---- Point reads ----


def _first_from(reader: Reader, key: bytes, suffix: bytes) -> tuple[bytes, bytes] | None:
    """Return the first entry of a user key whose suffix is at least `suffix`."""
    found = reader.first(DELTA, key + suffix, key + SUFFIXES_END)
    # A stored key cannot extend this one.  If one does, it must not be taken for a version of this key.
    return found if found is not None and len(found[0]) == len(key) + SUFFIX_BYTES else None


def _first_version(reader: Reader, key: bytes, ts: Timestamp) -> Version | None:
    found = _first_from(reader, key, version_suffix(min(ts, Timestamp(MAX_TIMESTAMP - 1))))
    return None if found is None else decode_version(*found)


def get(reader: Reader, key: bytes, view: View) -> Version | None:
    """Return the version of a key that the view sees, which may be a tombstone.  Raises IntentsFoundError."""
    ts, own, passable, committed, sequence = astuple(view)
    found = _first_from(reader, key, INTENT_SUFFIX)
    if found is None:
        return None
    engine_key, stored = found
    if stored[:1] == INTENT:
        intent = decode_intent(stored)
        if intent.attempt_id == own:
            if (write := own_write(intent, sequence)) is not None:
                return Version(write.ts, write.value)
        elif (sees := is_visible(intent, ts, committed)) is None:
            if is_conflicting(intent, ts, passable):
                raise IntentsFoundError([(key, intent)])
        elif sees:
            return Version(committed[intent.attempt_id], intent.value)
    else:
        version = decode_version(engine_key, stored)
        if version.ts <= ts:
            return version
    return _first_version(reader, key, ts)


def timed_seeks(reader: Reader, keys: Sequence[bytes]) -> Iterable[bytes]:
    """Return keys for a loop that seeks each.  If the first seeks show that the disk is slow, the others are loaded together."""
    return keys if len(keys) <= SLICE_KEYS else chain.from_iterable(reader.guard.slices(DELTA, keys, INTENT_SUFFIX + b"\x00"))


def get_many(reader: Reader, keys: Sequence[bytes], view: View) -> list[bytes | None]:
    """Return the values of keys, in the same order; None for a key without a visible value.

    Raises IntentsFoundError with the conflicting intents of all keys.
    """
    values: list[bytes | None] = []
    conflicting: list[tuple[bytes, Intent]] = []
    oldest_visible = version_suffix(view.ts)
    first = reader.first
    for key in timed_seeks(reader, keys):
        found = first(DELTA, key + INTENT_SUFFIX, key + SUFFIXES_END)
        if found is None:
            values.append(None)
            continue
        engine_key, stored = found
        # Nearly always the first entry is the answer, so one seek is enough, and no object is built.
        if len(engine_key) == len(key) + SUFFIX_BYTES and engine_key[-SUFFIX_BYTES:] >= oldest_visible and stored[:1] == VALUE:
            values.append(stored[1:])
            continue
        try:
            version = get(reader, key, view)
        except IntentsFoundError as error:
            conflicting += error.intents
            continue
        values.append(None if version is None else version.value)
    if conflicting:
        raise IntentsFoundError(conflicting)
    return values


def possibly_stored(reader: Reader, keys: Sequence[bytes]) -> set[bytes]:
    """Return the keys that may have entries.  One seek rules out all keys below the next entry, so this is cheap if blocks have most."""
    if len(keys) < _RULED_OUT_MIN:
        return set(keys)
    ascending, found, at, taken = sorted(keys), set[bytes](), 0, 1
    end = max([key + SUFFIXES_END for key in keys])
    while at < len(ascending) and (first := reader.empty_until(DELTA, ascending[at], end)) < end:
        following = bisect_left(ascending, user_key_of(first), at)
        # While the seeks rule out little, take ever more keys without one.
        taken = 1 if following - at >= _RULED_OUT_MIN else _RULED_OUT_MIN * taken
        at = following + taken
        found.update(ascending[following:at])
    return found


def newest(reader: Reader, key: bytes) -> Newest:
    """Return the newest version of a key, and its intent.  Without an intent this costs one seek."""
    found, intent = _first_from(reader, key, INTENT_SUFFIX), None
    if found is not None and found[1][:1] == INTENT:
        intent = decode_intent(found[1])
        found = _first_from(reader, key, version_suffix(Timestamp(MAX_TIMESTAMP - 1)))
    if found is None:
        return NEVER_WRITTEN if intent is None else Newest(MIN_TIMESTAMP, None, intent)
    ts, is_there = _head(*found)
    return Newest(ts, found[1][1:] if is_there else None, intent)


def key_state(reader: Reader, key: bytes) -> KeyState:
    """Return the state of a key that a writer checks."""
    found = newest(reader, key)
    return KeyState(found.ts, found.value is not None, found.intent)


def key_states(reader: Reader, keys: Sequence[bytes]) -> list[KeyState]:
    """Return the `key_state` of each key.  The keys must ascend.  Those of one index cost one scan if there is little between them."""
    if len(keys) <= _SEEKS_MAX:
        return [key_state(reader, key) for key in keys]
    if _index_of(keys[0]) != _index_of(keys[-1]):
        return [state for _, some in groupby(keys, _index_of) for state in key_states(reader, list(some))]
    entries: dict[bytes, tuple[bytes, bytes]] = {}
    found: dict[bytes, bytes] = {}
    rows = taken = 0
    chunk_rows = min(2 * len(keys) + 1, _STANDING_CHUNK_ROWS)
    for engine_keys, stored in reader.scan(DELTA, keys[0] + INTENT_SUFFIX, keys[-1] + SUFFIXES_END, chunk_rows=chunk_rows):
        rows += len(engine_keys)
        taken += sum(map(len, stored))
        if rows > 2 * len(keys) or taken > _STANDING_BYTES_MAX:
            return [key_state(reader, key) for key in timed_seeks(reader, keys)]
        for engine_key, value in zip(engine_keys, stored):
            if engine_key[-SUFFIX_BYTES:] != INTENT_SUFFIX:
                entries.setdefault(engine_key[:-SUFFIX_BYTES], (engine_key, value))
            else:
                found[engine_key[:-SUFFIX_BYTES]] = value
    heads = [_head(*entries[key]) if key in entries else (MIN_TIMESTAMP, False) for key in keys]
    return [KeyState(*head, decode_intent(found[key]) if key in found else None) for head, key in zip(heads, keys)]


def stored_keys(reader: Reader, keys: Sequence[bytes]) -> set[bytes]:
    """Return those keys (ascending) that have a version or an intent.  If there is little between them, this costs one scan."""
    wanted, found, rows = set[bytes](), set[bytes](), 0
    for engine_keys, _ in reader.scan(DELTA, keys[0] + INTENT_SUFFIX, keys[-1] + SUFFIXES_END, chunk_rows=_PROBE_ROWS):
        wanted = wanted or set(keys)
        found |= wanted.intersection(map(user_key_of, engine_keys))
        rows += len(engine_keys)
        passed = bisect_right(keys, user_key_of(engine_keys[-1]))
        if rows > _SEEK_ROWS * passed and rows >= _PROBE_ROWS:
            return found.union([key for key in keys[passed:] if _first_from(reader, key, INTENT_SUFFIX) is not None])
    return found


def _head(engine_key: bytes, stored: bytes) -> tuple[Timestamp, bool]:
    """Return the timestamp of a version, and whether it is a value."""
    flag = stored[:1]
    if flag != VALUE and flag != TOMBSTONE:
        raise not_a_version(engine_key, stored)
    return suffix_ts(engine_key[-SUFFIX_BYTES:]), flag == VALUE


def get_intent(reader: Reader, key: bytes) -> Intent | None:
    """Return the intent of a key."""
    stored = reader.get(DELTA, key + INTENT_SUFFIX)
    if stored is None:
        return None
    if stored[:1] != INTENT:
        raise CorruptionError(f"the entry of an intent holds something else, at key {key.hex()}")
    return decode_intent(stored)


def stored_prefix_of(reader: Reader, key: bytes, span: Span) -> bytes | None:
    """Return a stored key that is a proper prefix of `key`, or None.  If there is one, a range must not start at `key`: it would cut the
    other key's versions.

    The search is limited to a span.  Without a bound it could walk over the deleted entries of many tables.
    """
    for length in range(1, len(key)):
        part = key[:length]
        if part < span.start:
            continue
        found = reader.first(DELTA, part + INTENT_SUFFIX, min(part + SUFFIXES_END, span.end))
        if found is not None and len(found[0]) == length + SUFFIX_BYTES:
            return part
    return None


# ---- Writes ----


def put(batch: WriteBatch, key: bytes, ts: Timestamp, value: bytes | None) -> None:
    """Write a version.  None deletes the key as of `ts`."""
    assert 0 <= ts < MAX_TIMESTAMP, ts
    batch.put(DELTA, key + (MAX_TIMESTAMP - ts).to_bytes(8, "big"), TOMBSTONE if value is None else VALUE + value)


def put_many(batch: WriteBatch, keys: Sequence[bytes], ts: Timestamp, values: Sequence[bytes | None]) -> None:
    """Write the versions of a commit."""
    assert 0 <= ts < MAX_TIMESTAMP, ts
    suffix = (MAX_TIMESTAMP - ts).to_bytes(8, "big")
    batch.put_many(DELTA, [key + suffix for key in keys], [TOMBSTONE if value is None else VALUE + value for value in values])


def put_intents(batch: WriteBatch, intents: Mapping[bytes, Intent]) -> None:
    """Write the intents of keys, and replace any others."""
    stored = [INTENT + encode_intent(intent) for intent in intents.values()]
    batch.put_many(DELTA, [key + INTENT_SUFFIX for key in intents], stored)


def resolve_intents(
    reader: Reader,
    batch: WriteBatch,
    outcomes: Iterable[tuple[bytes, Sequence[bytes], Timestamp | None]],
    known: Mapping[bytes, Intent | None] = MappingProxyType({}),
) -> tuple[dict[bytes, Timestamp | None], dict[bytes, Intent]]:
    """Replace intents by versions, or remove them.  outcomes: an attempt, its keys, and its commit timestamp; None if it was aborted.

    An intent above that timestamp is not part of the commit, and is removed.  So is one that was rolled back.  known: intents that need
    not be read, or that the batch itself writes or removes.
    Returns the keys that had an intent, each with its first outcome, and the intents that left no version.
    """
    resolved: dict[bytes, Timestamp | None] = {}
    versions: dict[bytes, bytes] = {}
    discarded: dict[bytes, Intent] = {}
    for attempt_id, keys, commit_ts in outcomes:
        assert commit_ts is None or 0 <= commit_ts < MAX_TIMESTAMP, commit_ts
        suffix = b"" if commit_ts is None else (MAX_TIMESTAMP - commit_ts).to_bytes(8, "big")
        for key in keys:
            intent = known[key] if key in known else get_intent(reader, key)
            if intent is not None and intent.attempt_id == attempt_id and key not in resolved:
                resolved[key] = commit_ts
                if commit_ts is None or intent.ts > commit_ts or intent.is_rolled_back:
                    discarded[key] = intent
                else:
                    versions[key + suffix] = TOMBSTONE if intent.value is None else VALUE + intent.value
    if resolved:
        batch.delete_many(DELTA, [key + INTENT_SUFFIX for key in resolved])
        batch.put_many(DELTA, list(versions), list(versions.values()))
    return resolved, discarded


def clear(batch: WriteBatch, span: Span) -> None:
    """Remove all versions and intents of a span.  Its bounds must be bounds of ranges or prefixes, not `key_after` of a stored key."""
    batch.delete_range(DELTA, span.start, span.end)


# ---- Scans ----


def _engine_bound(reader: Reader, bound: bytes) -> bytes:
    """Return the engine key that separates the versions of keys below a bound from the others.

    That is the bound itself, unless it is `key_after` of a stored key: the versions of that key sort above such a bound.
    """
    if bound[-1:] == b"\x00":
        key = bound[:-1]
        if _first_from(reader, key, INTENT_SUFFIX) is not None:
            return key + SUFFIXES_END
    return bound


def engine_span(reader: Reader, span: Span) -> Span:
    """Return the engine keys between which the entries of a span's keys lie."""
    start, end = span
    return Span(_engine_bound(reader, start), _engine_bound(reader, end)) if start[-1:] == b"\x00" or end[-1:] == b"\x00" else span


def is_surely_empty(reader: Reader, span: Span) -> bool:
    """Return True if one seek shows that a span has no entries."""
    start, end = span
    if start[-1:] == b"\x00" or end[-1:] == b"\x00":
        # Exact bounds cost a seek each, so try wider ones first.
        beyond = end[:-1] + SUFFIXES_END if end[-1:] == b"\x00" else end
        if reader.empty_until(DELTA, start, beyond) >= beyond:
            return True
        start, end = engine_span(reader, span)
    return reader.empty_until(DELTA, start, end) >= end


def entries(reader: Reader, span: Span, *, reverse: bool, chunk_rows: int) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """Return all stored entries of a span's keys, in chunks of engine keys and values."""
    return reader.scan(DELTA, *engine_span(reader, span), reverse=reverse, chunk_rows=chunk_rows)


class EntrySource(Protocol):
    """`entries`, or a function that leaves out old versions which one read does not need."""

    def __call__(self, reader: Reader, span: Span, *, reverse: bool, chunk_rows: int) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Return entries of a span's keys, in chunks."""


def scan(
    reader: Reader, span: Span, view: View, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS, source: EntrySource = entries
) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """Return the visible rows of a span as chunks of user keys and values, in ascending or descending order.

    A chunk has at least one row, and at most one more than the source's chunk has entries.  Raises IntentsFoundError with all conflicting
    intents of a chunk.  Earlier chunks are valid.
    """
    visible = VisibleRows(view, reverse=reverse)
    for engine_keys, stored in source(reader, span, reverse=reverse, chunk_rows=chunk_rows):
        keys, values = visible.take(engine_keys, stored)
        if keys:
            yield keys, values
    keys, values = visible.rest()
    if keys:
        yield keys, values


# ---- Checks over spans ----


def changed(reader: Reader, span: Span, low: Timestamp, view: View) -> tuple[bytes, Timestamp] | None:
    """Return the key and timestamp of a version, value or tombstone, with low < ts ≤ `view.ts` in a span; None if there is none.

    An intent of a committed attempt counts as the version that it will become.  Raises IntentsFoundError at any other conflicting intent
    at or below `view.ts`, also if it is below `low`.
    """
    return next((found for found in changes(reader, span, low, view) if found is not None), None)


def changes(
    reader: Reader, span: Span, low: Timestamp, view: View, source: EntrySource = entries
) -> Iterator[tuple[bytes, Timestamp] | None]:
    """Search as `changed` does, one chunk at a time.  Yields None after a chunk without a change, and ends after the first change."""
    high, own, passable, committed, _ = astuple(view)
    if low >= high:
        return
    # MAX_TIMESTAMP has the suffix of the intent, which is not a version.
    newest_suffix, oldest_suffix = version_suffix(min(high, Timestamp(MAX_TIMESTAMP - 1))), version_suffix(low)
    if span.end == span.start + b"\x00":
        found = _first_from(reader, span.start, INTENT_SUFFIX)
        intent = None if found is None or found[1][:1] != INTENT else decode_intent(found[1])
        if found is not None and found[0][-SUFFIX_BYTES:] < newest_suffix:
            # The first entry is an intent, or a version above `high`.  Read the newest version at or below `high`.
            found = _first_from(reader, span.start, newest_suffix)
        sees = None if intent is None else is_visible(intent, high, committed)
        if intent is not None and sees and committed[intent.attempt_id] > low:
            yield span.start, committed[intent.attempt_id]
        elif found is not None and found[0][-SUFFIX_BYTES:] < oldest_suffix:
            yield span.start, suffix_ts(found[0][-SUFFIX_BYTES:])
        elif intent is not None and sees is None and intent.attempt_id != own and is_conflicting(intent, high, passable):
            raise IntentsFoundError([(span.start, intent)])
        return
    for engine_keys, stored in source(reader, span, reverse=False, chunk_rows=SCAN_CHUNK_ROWS):
        # Nearly always all versions are old, which one pass in C finds.
        if min(map(suffix_of, engine_keys)) < oldest_suffix:
            change = _first_change(engine_keys, stored, (newest_suffix, oldest_suffix), low, view)
            if change is not None:
                yield change
                return
        yield None


def _first_change(
    engine_keys: Sequence[bytes], stored: Sequence[bytes], suffixes: tuple[bytes, bytes], low: Timestamp, view: View
) -> tuple[bytes, Timestamp] | None:
    """Search one chunk for `changes`.  suffixes: those of `view.ts` and of `low`.  Raises IntentsFoundError if it finds only intents."""
    high, own, passable, committed, _ = astuple(view)
    newest_suffix, oldest_suffix = suffixes
    conflicting: list[tuple[bytes, Intent]] = []
    for engine_key, suffix, entry in zip(engine_keys, map(suffix_of, engine_keys), stored):
        if newest_suffix <= suffix < oldest_suffix:
            return engine_key[:-SUFFIX_BYTES], suffix_ts(suffix)
        if suffix == INTENT_SUFFIX and (own is None or own not in entry[:INTENT_HEAD_BYTES]):
            intent = decode_intent(entry)
            if intent.attempt_id == own:
                continue
            if (sees := is_visible(intent, high, committed)) is None:
                if is_conflicting(intent, high, passable):
                    conflicting.append((engine_key[:-SUFFIX_BYTES], intent))
            elif sees and committed[intent.attempt_id] > low:
                return engine_key[:-SUFFIX_BYTES], committed[intent.attempt_id]
    if conflicting:
        raise IntentsFoundError(conflicting)
    return None


def intents(reader: Reader, span: Span, *, at_or_below: Timestamp, limit: int) -> list[tuple[bytes, Intent]]:
    """Return up to `limit` intents of a span at or below a timestamp, in key order."""
    found: list[tuple[bytes, Intent]] = []
    if span.end == span.start + b"\x00":
        intent = get_intent(reader, span.start)
        return [(span.start, intent)] if intent is not None and intent.ts <= at_or_below and limit > 0 else []
    for engine_keys, stored in entries(reader, span, reverse=False, chunk_rows=SCAN_CHUNK_ROWS):
        for index, suffix in enumerate(map(suffix_of, engine_keys)):
            if suffix == INTENT_SUFFIX:
                intent = decode_intent(stored[index])
                if intent.ts <= at_or_below:
                    if len(found) >= limit:
                        return found
                    found.append((engine_keys[index][:-SUFFIX_BYTES], intent))
    return found


def intents_of(reader: Reader, span: Span, attempt_id: bytes, *, rows_max: int) -> tuple[list[tuple[bytes, Intent]], bytes | None]:
    """Return the intents of an attempt among at most `rows_max` entries of a span, and the key to continue from, None at the end."""
    found: list[tuple[bytes, Intent]] = []
    if span.end == span.start + b"\x00":
        intent = get_intent(reader, span.start)
        return ([(span.start, intent)] if intent is not None and intent.attempt_id == attempt_id else []), None
    chunks = entries(reader, span, reverse=False, chunk_rows=rows_max)
    for engine_keys, stored in chunks:
        for engine_key, entry in zip(engine_keys, stored):
            if entry[:1] == INTENT and attempt_id in entry[:INTENT_HEAD_BYTES]:
                intent = decode_intent(entry)
                if intent.attempt_id == attempt_id:
                    found.append((engine_key[:-SUFFIX_BYTES], intent))
        # A chunk of large rows is short, although more may follow.
        has_more = len(engine_keys) >= rows_max or next(chunks, None) is not None
        return found, engine_keys[-1][:-SUFFIX_BYTES] + b"\x00" if has_more else None
    return found, None


# ---- Garbage ----


def collect_garbage(
    reader: Reader,
    batch: WriteBatch,
    span: Span,
    threshold: Timestamp,
    *,
    versions_max: int,
    hides_older: Callable[[bytes], bool] | None = None,
) -> tuple[int, int, bytes | None]:
    """Remove the versions of a span that no read at or above `threshold` sees.  Intents stay.

    The newest version of a key at or below the threshold stays, unless it is a tombstone.  All older ones are removed.
    hides_older: returns whether columnar blocks may hold older versions of a key.  Its tombstone then stays, because it hides them.

    Returns the number of removed versions, their bytes, and the user key to continue from after the batch is written, if `versions_max` was
    reached, else None.
    """
    assert versions_max > 0, versions_max
    highest_old = version_suffix(threshold)
    removed = removed_bytes = 0
    key = NO_USER_KEY
    garbage: list[tuple[bytes, int]] = []
    has_old = False
    for engine_keys, stored in entries(reader, span, reverse=False, chunk_rows=SCAN_CHUNK_ROWS):
        for engine_key, entry in zip(engine_keys, stored):
            if engine_key[:-SUFFIX_BYTES] != key:
                count, size = _delete_oldest(batch, garbage, versions_max - removed)
                removed, removed_bytes = removed + count, removed_bytes + size
                if removed == versions_max:
                    return removed, removed_bytes, key
                key, garbage, has_old = engine_key[:-SUFFIX_BYTES], [], False
            if entry[:1] != INTENT and engine_key[-SUFFIX_BYTES:] >= highest_old:
                if has_old or (entry[:1] == TOMBSTONE and not (hides_older is not None and hides_older(key))):
                    garbage.append((engine_key, len(entry)))
                has_old = True
    count, size = _delete_oldest(batch, garbage, versions_max - removed)
    removed, removed_bytes = removed + count, removed_bytes + size
    return removed, removed_bytes, key if removed == versions_max else None


def _delete_oldest(batch: WriteBatch, garbage: list[tuple[bytes, int]], limit: int) -> tuple[int, int]:
    """Delete up to `limit` versions of one key.  Returns their number and bytes.

    The oldest go first, because a tombstone must not be removed before the versions that it hides.
    """
    chosen = garbage[-limit:]
    for engine_key, _ in chosen:
        batch.delete(DELTA, engine_key)
    return len(chosen), sum([len(engine_key) + size for engine_key, size in chosen])
