"""The in-memory engine, for the simulator, for tests, and for a node without a data directory.

A family is a dict of values and a sorted list of keys.  New keys are added to the list when the next call needs the order.
A snapshot copies nothing.  Each write records the values that it overwrites in the open snapshots:

    snapshot = recorded old values, and the live state for all other keys

Invariants:
- The same calls have the same results.  Only `crash` is random, by the `Random` that it is passed.
- `crash` keeps all synced batches and a prefix of the later ones, as a power loss does with a log.
"""

import random
import weakref
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import accumulate

from dsdb.storage.engine.batch import RecordedBatch, spans_of_files
from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.engine.port import (
    SCAN_CHUNK_BYTES,
    SCAN_CHUNK_ROWS,
    STREAM_CHUNK_ROWS,
    DiskSpace,
    Family,
    KeysAndValues,
    StagedFile,
    TableFile,
    WriteBatch,
    WriteObserver,
)
from dsdb.storage.errors import CorruptionError, StorageError

INSERTED_RUNS_MAX = 64
"""Up to this number of runs of adjacent new keys are inserted one by one.  The rest are appended and sorted, which compares all keys."""


class _MemoryFamily:
    """The keys and values of one family."""

    __slots__ = ("_keys", "_unplaced", "values")

    def __init__(self) -> None:
        self.values: dict[bytes, bytes] = {}
        """All keys and their values."""
        self._keys: list[bytes] = []
        """The same keys in order, without the unplaced ones."""
        self._unplaced: list[bytes] = []
        """Keys of `values` that are not in `_keys` yet."""

    def ordered_keys(self) -> list[bytes]:
        """Return all keys in order.  The list is valid until the next change."""
        keys, unplaced = self._keys, self._unplaced
        if unplaced:
            unplaced.sort()
            for _ in range(INSERTED_RUNS_MAX):
                place = bisect_left(keys, unplaced[-1])
                first = bisect_left(unplaced, keys[place - 1]) if place else 0
                keys[place:place] = unplaced[first:]
                del unplaced[first:]
                if not unplaced:
                    return keys
            keys += unplaced
            keys.sort()
            unplaced.clear()
        return keys

    def put(self, key: bytes, value: bytes) -> None:
        if key not in self.values:
            self._unplaced.append(key)
        self.values[key] = value

    def delete(self, key: bytes) -> None:
        if self.values.pop(key, None) is not None:
            keys = self._keys
            place = bisect_left(keys, key)
            if place == len(keys) or keys[place] != key:
                # The key is unplaced.  Only this case sorts the unplaced keys: doing so at each deletion would be a pass over all keys.
                keys = self.ordered_keys()
                place = bisect_left(keys, key)
            del keys[place]

    def delete_between(self, start: bytes, end: bytes) -> list[tuple[bytes, bytes]]:
        """Remove the keys of [start, end).  Returns them and their values."""
        keys = self.ordered_keys()
        doomed = slice(bisect_left(keys, start), bisect_left(keys, end))
        removed = [(key, self.values.pop(key)) for key in keys[doomed]]
        del keys[doomed]
        return removed

    def keys_between(self, start: bytes, end: bytes) -> list[bytes]:
        keys = self.ordered_keys()
        return keys[bisect_left(keys, start) : bisect_left(keys, end)]


class _Overlay:
    """A snapshot's old values of one family, by key; None if the key did not exist."""

    __slots__ = ("before",)

    def __init__(self) -> None:
        self.before: dict[bytes, bytes | None] = {}


class _MemoryReader:
    """Reads of the families with overlays of old values.  The engine itself has empty overlays."""

    def __init__(self, families: dict[Family, _MemoryFamily]) -> None:
        self._families = families
        self._overlays = {family: _Overlay() for family in families}
        self._closed_reason = ""
        """Why reading is an error; empty while the reader is open."""

    def _require(self) -> None:
        if self._closed_reason:
            raise StorageError(self._closed_reason)

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        self._require()
        before = self._overlays[family].before
        if key in before:
            return before[key]
        return self._families[family].values.get(key)

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Read many keys at once."""
        return [self.get(family, key) for key in keys]

    def _visible_keys(self, family: Family, start: bytes, end: bytes) -> list[bytes]:
        """Return the keys of [start, end) in order, in the state of this reader."""
        self._require()
        keys = self._families[family].keys_between(start, end)
        before = {key: value for key, value in self._overlays[family].before.items() if start <= key < end}
        if not before:
            return keys
        return sorted([key for key in keys if key not in before] + [key for key, value in before.items() if value is not None])

    def scan(
        self, family: Family, start: bytes, end: bytes, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS
    ) -> Iterator[KeysAndValues]:
        """Read a span in chunks."""
        self._require()
        return self._scan_chunks(family, start, end, reverse, chunk_rows)

    def _scan_chunks(self, family: Family, start: bytes, end: bytes, reverse: bool, chunk_rows: int) -> Iterator[KeysAndValues]:
        # A reader may stop early, so list the keys of a long span in growing parts.
        count = chunk_rows
        while start < end:
            self._require()
            keys = self._families[family].ordered_keys()
            at = bisect_left(keys, end) - count if reverse else bisect_left(keys, start) + count
            cut = min(max(keys[at], start), end) if 0 <= at < len(keys) else start if reverse else end
            part = self._visible_keys(family, cut, end)[::-1] if reverse else self._visible_keys(family, start, cut)
            yield from self._chunks_of(family, part, chunk_rows)
            start, end, count = (start, cut, 8 * count) if reverse else (cut, end, 8 * count)

    def _chunks_of(self, family: Family, keys: list[bytes], chunk_rows: int) -> Iterator[KeysAndValues]:
        position = 0
        while position < len(keys):
            self._require()
            chunk = keys[position : position + chunk_rows]
            before, values = self._overlays[family].before, self._families[family].values
            found: list[bytes]
            if before:
                found = [before[key] if key in before else values[key] for key in chunk]  # type: ignore[misc]  # none of them is None
            else:
                found = [values[key] for key in chunk]
            if sum(map(len, found)) > SCAN_CHUNK_BYTES:
                rows = bisect_left(list(accumulate(map(len, found))), SCAN_CHUNK_BYTES) + 1
                chunk, found = chunk[:rows], found[:rows]
            position += len(chunk)
            yield chunk, found

    def first(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the first key of [start, end)."""
        return self._edge(family, start, end, 0)

    def empty_until(self, family: Family, start: bytes, end: bytes) -> bytes:
        """Return the first key of [start, end), or `end`."""
        return end if (found := self.first(family, start, end)) is None else found[0]

    def last(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the last key of [start, end)."""
        return self._edge(family, start, end, -1)

    def _edge(self, family: Family, start: bytes, end: bytes, index: int) -> tuple[bytes, bytes] | None:
        self._require()
        if self._overlays[family].before:
            visible = self._visible_keys(family, start, end)
            if not visible:
                return None
            value = self.get(family, visible[index])
            assert value is not None, visible[index]
            return visible[index], value
        keys = self._families[family].ordered_keys()
        position = bisect_left(keys, end) - 1 if index else bisect_left(keys, start)
        if not 0 <= position < len(keys) or not start <= keys[position] < end:
            return None
        return keys[position], self._families[family].values[keys[position]]


class MemorySnapshot(_MemoryReader):
    """A snapshot of a `MemoryEngine`.  Implements `port.EngineSnapshot`."""

    guard = MissGuard()
    """Always off."""

    def note(self, family: Family, key: bytes, value: bytes | None) -> None:
        """Record the old value of a key, if this is its first change since the snapshot."""
        self._overlays[family].before.setdefault(key, value)

    def release(self) -> None:
        """Release the snapshot.  Reading it afterwards is an error."""
        self._closed_reason = "this engine snapshot was released"

    @property
    def is_released(self) -> bool:
        """Whether the snapshot was released."""
        return bool(self._closed_reason)


class MemoryFile:
    """A staged file.  Implements `port.FileWriter`."""

    def __init__(self) -> None:
        self.keys: list[bytes] = []
        self.values: list[bytes] = []
        self.is_finished = False

    def add(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Append rows."""
        if (joined := [*self.keys[-1:], *keys]) != sorted(set(joined)):
            raise StorageError("the keys of a table file must ascend")
        self.keys += keys
        self.values += values

    def sync(self) -> None:
        """Do nothing: only a finished file can be read."""

    def finish(self) -> None:
        """Complete the file."""
        self.is_finished = True


class MemoryEngine(_MemoryReader):
    """An engine without a disk.  Implements `port.Engine`."""

    def __init__(self) -> None:
        super().__init__({family: _MemoryFamily() for family in Family})
        self._snapshots: weakref.WeakValueDictionary[int, MemorySnapshot] = weakref.WeakValueDictionary()
        """Snapshots that may be open, by number, in the order of creation."""
        self._snapshots_made = 0
        self.staged: dict[str, MemoryFile] = {}
        self.guard = MissGuard()
        self._write_observer: WriteObserver = lambda _: None
        self._unsynced: list[list[tuple[Family, bytes, bytes | None]]] = []
        """For each batch since the last sync, oldest first, the old values of the keys that it changed, in the order of the changes."""

    def observe_writes(self, observer: WriteObserver) -> None:
        """Call an observer for each write from now on."""
        self._write_observer = observer

    def new_batch(self) -> RecordedBatch:
        """Return an empty batch."""
        return RecordedBatch()

    def write(self, batch: WriteBatch) -> None:
        """Make a batch visible."""
        assert isinstance(batch, RecordedBatch), type(batch)
        assert not batch.is_written, "a batch is written once"
        self._require()
        self._unsynced.append(self._apply(batch))
        batch.is_written = True
        self._write_observer(batch)

    def _apply(self, batch: RecordedBatch) -> list[tuple[Family, bytes, bytes | None]]:
        """Apply the changes of a batch.  Returns the old values, in the order of the changes."""
        overwritten: list[tuple[Family, bytes, bytes | None]] = []
        for family, start, end in batch.spans:
            overwritten += [(family, doomed, before) for doomed, before in self._families[family].delete_between(start, end)]
        for family, values in batch.puts.items():
            data = self._families[family]
            for key in batch.deleted.get(family, ()):
                overwritten.append((family, key, data.values.get(key)))
                data.delete(key)
            for key, value in values.items():
                overwritten.append((family, key, data.values.get(key)))
                data.put(key, value)
        for snapshot in self._held_snapshots():
            for family, key, before in overwritten:
                snapshot.note(family, key, before)
        return overwritten

    def sync(self) -> None:
        """Make all earlier writes survive `crash`."""
        self._require()
        self._unsynced.clear()

    def stream(self, family: Family, start: bytes, end: bytes, chunk_bytes: int) -> Iterator[KeysAndValues]:
        """Read a span in the state at this call."""
        return self._stream(self.snapshot(), family, start, end, chunk_bytes)

    @staticmethod
    def _stream(snapshot: MemorySnapshot, family: Family, start: bytes, end: bytes, chunk_bytes: int) -> Iterator[KeysAndValues]:
        try:
            for keys, values in snapshot.scan(family, start, end, chunk_rows=STREAM_CHUNK_ROWS):
                first, sums = 0, list(accumulate(map(len, values), initial=0))
                while first < len(keys):
                    stop = bisect_left(sums, sums[first] + chunk_bytes)
                    yield keys[first:stop], values[first:stop]
                    first = stop
        finally:
            snapshot.release()

    def ingests_in_place(self) -> bool:
        """Return True."""
        return True

    def stage_file(self, family: Family, name: str) -> MemoryFile:
        """Begin a file for `ingest`."""
        self._require()
        file = self.staged[name] = MemoryFile()
        return file

    def ingest(self, files: Sequence[StagedFile]) -> bool:
        """Set the keys of staged files.  They survive `crash`, even if earlier batches do not."""
        self._require()
        batch = RecordedBatch()
        for file in files:
            if (rows := self.staged.get(file.name)) is None or not rows.is_finished:
                raise CorruptionError(f"the staged file {file.name} is missing")
            batch.put_many(file.family, rows.keys, rows.values)
        self._apply(batch)
        self._write_observer(spans_of_files(files))
        return True

    def remove_staged(self, prefix: str) -> None:
        """Delete the staged files whose names begin with a prefix."""
        self.staged = {name: file for name, file in self.staged.items() if not name.startswith(prefix)}

    def compact(self, family: Family, start: bytes, end: bytes) -> None:
        """Do nothing: this engine keeps no deleted entries."""
        self._require()

    def flush(self) -> None:
        """Do nothing: this engine has no files."""
        self._require()

    def table_files(self, family: Family) -> list[TableFile]:
        """Return no files."""
        return []

    def disk_bytes(self) -> int:
        """Return 0."""
        return 0

    def disk_space(self) -> DiskSpace | None:
        """Return None."""
        return None

    def snapshot(self) -> MemorySnapshot:
        """Return a snapshot of the current state."""
        self._require()
        snapshot = MemorySnapshot(self._families)
        self._snapshots_made += 1
        self._snapshots[self._snapshots_made] = snapshot
        return snapshot

    def _held_snapshots(self) -> list[MemorySnapshot]:
        """Return the open snapshots, and forget the released ones."""
        if not self._snapshots:
            return []
        for number, snapshot in list(self._snapshots.items()):
            if snapshot.is_released:
                del self._snapshots[number]
        return list(self._snapshots.values())

    def scan(
        self, family: Family, start: bytes, end: bytes, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS
    ) -> Iterator[KeysAndValues]:
        """Read a span in chunks, in the state at the first chunk."""
        self._require()
        return self._scan_frozen(family, start, end, reverse, chunk_rows)

    def _scan_frozen(self, family: Family, start: bytes, end: bytes, reverse: bool, chunk_rows: int) -> Iterator[KeysAndValues]:
        snapshot = self.snapshot()
        try:
            yield from snapshot.scan(family, start, end, reverse=reverse, chunk_rows=chunk_rows)
        finally:
            snapshot.release()

    def statistics(self) -> dict[str, float]:
        """Return figures for metrics."""
        self._require()
        return {
            "keys": float(sum(len(data.values) for data in self._families.values())),
            "unsynced_batches": float(len(self._unsynced)),
            "snapshots": float(len(self._held_snapshots())),
        }

    def close(self) -> None:
        """Close the engine and release its snapshots.  `crash` can still return its content."""
        self._end("this engine was closed")

    def _end(self, reason: str) -> None:
        for snapshot in list(self._snapshots.values()):
            snapshot.release()
        self._closed_reason = reason

    def crash(self, random: random.Random) -> "MemoryEngine":
        """Return the engine as it is after a power loss, which takes some or none of the last unsynced batches.

        This engine cannot be used afterwards.
        """
        batches_kept = random.randint(0, len(self._unsynced))
        for overwritten in reversed(self._unsynced[batches_kept:]):
            for family, key, before in reversed(overwritten):
                if before is None:
                    self._families[family].delete(key)
                else:
                    self._families[family].put(key, before)
        survivor = MemoryEngine()
        survivor._families, survivor.staged = self._families, self.staged
        # The survivor owns the content now.  All of it counts as durable.
        self._end("this engine has crashed")
        self._families = {family: _MemoryFamily() for family in Family}
        self._unsynced = []
        return survivor
