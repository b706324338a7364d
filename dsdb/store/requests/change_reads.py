"""Serves ChangesRequest: finds the versions that were committed within a span of time.

    latches, foreign intents ─▶ span recorded as read at `until` ─▶ engine snapshot ─▶ versions in pieces, with pauses for other tasks

Invariants:
- The span is recorded as read before the snapshot is made, so no write at or below `until` can follow (rule 4).
- One reply has up to `scan_rows_max` versions and about `scan_read_bytes_max` bytes, and takes about twice `PIECE_S` at most.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple

from msgspec.structs import replace

from dsdb.kv.change_requests import ChangesReply, ChangesRequest
from dsdb.kv.errors import BelowThreshold, InvalidRequest, KvError
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.storage.columnar.rows import FoldedRows
from dsdb.storage.columnar.scans.changed_versions import PAUSE, changed_versions
from dsdb.storage.engine.cache_misses import CacheMiss, MissGuard, Place
from dsdb.storage.engine.port import EngineSnapshot
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import SUFFIX_BYTES, IntentsFoundError, View, decode_version, suffix_ts, version_suffix
from dsdb.store.evaluation import evaluate
from dsdb.store.evaluation.obstacles import IntentConflict
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_reads import ROUNDS_MAX

with deferrable_imports():
    from dsdb.storage.large_values import expand_row

PIECE_S = 1.0
"""Time limit for finding the versions of a reply, and again for their earlier values.  On a busy node each pause takes long, and the reply
must still come within the time limit of a call."""
VERSIONS_AT_ONCE = 256
"""Versions between two pauses for other tasks."""
BASES_AT_ONCE = 32
"""Keys whose earlier values are read at once.  Only then are their bytes counted."""

_Entry = tuple[bytes, bytes]


class _Versions(NamedTuple):
    """Versions as lists of equal length."""

    keys: list[bytes]
    timestamps: list[Timestamp]
    values: list[bytes | None]

    def add(self, key: bytes, ts: Timestamp, value: bytes | None) -> int:
        """Append a version, and return its size in bytes."""
        self.keys.append(key)
        self.timestamps.append(ts)
        self.values.append(value)
        return len(key) + (0 if value is None else len(value))


class ChangeReads:
    """One for each store."""

    def __init__(self, context: StoreContext) -> None:
        self._context, self._disk = context, context.disk_reads

    async def serve(self, replica: Replica, request: ChangesRequest) -> ChangesReply:
        """Return the first versions of a span, and what is left of it.  Raises Obstacle, KvError."""
        if request.span.is_empty or request.after >= request.until:
            raise KvError(InvalidRequest(f"changes after {request.after} until {request.until}"))
        try:
            return await self._read(request, self._begin(replica, request))
        except IntentsFoundError as error:
            raise IntentConflict(error.intents, request.until, is_write=False, is_read=True) from None

    def _begin(self, replica: Replica, request: ChangesRequest) -> View:
        """Record the span as read, and return the view for a snapshot made at once.  Raises Blocked, IntentsFoundError, KvError."""
        evaluate.check_span_read(replica, request.span, request.until)
        threshold = replica.machine.state.threshold
        if (request.until if request.only_first else request.after) < threshold:
            raise KvError(BelowThreshold(threshold))
        replica.machine.provisional.check_refresh(request.span, request.until, None, replica.passable)
        replica.cache.note_span(request.span, request.until, None)
        return View(request.until, None, dict(replica.passable), dict(replica.committed))

    async def _read(self, request: ChangesRequest, view: View) -> ChangesReply:
        with self._context.snapshot() as snapshot:
            found, place = await self._find(snapshot, request, view)
            if not request.with_base or not found.keys:
                return _reply(request.span, found, place)
            return await self._add_bases(snapshot, request, view, found, place)

    async def _find(self, snapshot: EngineSnapshot, request: ChangesRequest, view: View) -> tuple[_Versions, bytes | None]:
        """Collect versions up to the limits.  Return them with the place up to which the span was read, as an engine key; None: the end.

        If that place lies within the versions of the last key, there are more of them.
        """
        config, clock, span = self._context.config, self._context.clock, request.span
        until, bytes_max = clock.now() + PIECE_S, config.scan_read_bytes_max
        found = _Versions([], [], [])
        size, place = 0, b""
        # Earlier replies have the versions up to here.  A reply that ended among them would make the next one repeat some.
        sent = b"" if request.below is None else span.start + version_suffix(request.below)
        blocks, spans = self._context.blocks_of(snapshot), [span.clipped(each) for each in request.within or (span,)]
        read = partial(changed_versions, blocks, after=request.after, view=view)
        versions = chain.from_iterable(_with_misses(self._disk.guard, read, each) if self._disk.is_slow else read(each) for each in spans)
        for number, entry in enumerate(versions):
            if isinstance(entry, list):
                await self._disk.load(entry, set())
                continue
            engine_key, stored = entry
            key, is_version = engine_key[:-SUFFIX_BYTES], stored != PAUSE
            is_next = bool(found.keys) and (key != found.keys[-1] or engine_key == _end_of(key))
            if is_version and found.keys and (size >= bytes_max or len(found.keys) >= config.scan_rows_max or clock.now() > until):
                return found, max(place, _end_of(found.keys[-1])) if is_next else place
            place = max(place, engine_key)
            if is_version:
                version = decode_version(engine_key, stored)
                if request.below is None or key != span.start or version.ts < request.below:
                    size += found.add(key, version.ts, await self._disk.call(partial(expand_row, snapshot, key, version.value)))
                if request.only_first:
                    break
            elif clock.now() > until and place > sent and (is_next or not found.keys):
                return found, place
            if not is_version or number % VERSIONS_AT_ONCE == 0:
                await turn(is_urgent=True)
        return found, None

    async def _add_bases(
        self, snapshot: EngineSnapshot, request: ChangesRequest, view: View, found: _Versions, place: bytes | None
    ) -> ChangesReply:
        """Add the values at `after` of the keys that were read completely, up to the limit of bytes."""
        unfinished = None if place is None or place == _end_of(place[:-SUFFIX_BYTES]) else place[:-SUFFIX_BYTES]
        rows = FoldedRows(self._context.blocks_of(snapshot))
        read_bases = partial(rows.get_many, view=replace(view, ts=request.after))
        until = self._context.clock.now() + PIECE_S
        complete = _Versions([], [], [])
        size = begin = 0
        while begin < len(found.keys):
            keys, end = _next_keys(found.keys, begin)
            bases = dict(zip(keys, await self._disk.run(read_bases, keys))) if request.after > MIN_TIMESTAMP else {}
            for number in range(begin, end):
                key = found.keys[number]
                size += complete.add(key, found.timestamps[number], found.values[number])
                is_last = number + 1 == end or found.keys[number + 1] != key
                base = bases.get(key) if is_last and key != unfinished else None
                if base is not None:
                    size += complete.add(key, request.after, await self._disk.call(partial(expand_row, snapshot, key, base)))
            begin = end
            is_full = size >= self._context.config.scan_read_bytes_max or self._context.clock.now() > until
            if is_full and begin < len(found.keys):
                return _reply(request.span, complete, _end_of(keys[-1]))
            await turn(is_urgent=True)
        return _reply(request.span, complete, place)


def _with_misses(guard: MissGuard, read: Callable[[Span], Iterator[_Entry]], span: Span) -> Iterator[_Entry | list[Place]]:
    """Yield the entries of `changed_versions`, and between them the places that the caller must load."""
    entries, loaded, misses, last_version = read(span), set[Place](), 0, b""
    while True:
        try:
            entry = guard.attempt(partial(next, entries, None), loaded) if misses < ROUNDS_MAX else next(entries, None)
        except CacheMiss as miss:
            loaded.update(miss.places)
            yield miss.places
            # The key that was reached may have more versions, so it is read again.
            entries, misses = read(span), misses + 1
            continue
        if entry is None:
            return
        engine_key, stored = entry
        if (key := engine_key[:-SUFFIX_BYTES]) > span.start:
            span, misses = Span(min(key, span.end), span.end), 0
        if engine_key > last_version:
            last_version = last_version if stored == PAUSE else engine_key
            yield entry


def _end_of(key: bytes) -> bytes:
    """Return an engine key behind all versions of a key."""
    return key + version_suffix(MIN_TIMESTAMP)


def _next_keys(keys: Sequence[bytes], begin: int) -> tuple[list[bytes], int]:
    """Return the next distinct keys, and the end of their versions."""
    distinct: list[bytes] = []
    for place in range(begin, len(keys)):
        if not distinct or keys[place] != distinct[-1]:
            if len(distinct) == BASES_AT_ONCE:
                return distinct, place
            distinct.append(keys[place])
    return distinct, len(keys)


def _reply(span: Span, found: _Versions, place: bytes | None) -> ChangesReply:
    """Return the versions, and the part of the span behind a place, which is an engine key."""
    resume, below = None, None
    if place is not None:
        key = place[:-SUFFIX_BYTES]
        if place == _end_of(key):
            key = key_after(key)
        else:
            below = suffix_ts(place[-SUFFIX_BYTES:])
        resume = Span(key, span.end)
        if resume.is_empty:
            resume, below = None, None
    return ChangesReply(tuple(found.keys), tuple(found.timestamps), tuple(found.values), resume, below)
