"""Engine in memory that simulates damaged data on a disk.

    rot.places.add(place) ─▶ reads of the key raise CorruptionError ─▶ until the key is written or deleted, also after a crash

Invariants:
- Engine snapshots see the damage too, also those that were made before it.
- `change` alters a value silently.  Only a comparison with other replicas can find this.
"""

import random
from collections.abc import Iterator
from typing import Any

from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.memory import MemoryEngine, MemorySnapshot
from dsdb.storage.engine.port import Family, KeysAndValues, WriteBatch
from dsdb.storage.errors import CorruptionError

DELTA = Family.DELTA
ROTTING = (DELTA, Family.BLOCK, Family.INDEX)
"""Families that may be damaged.  Damage to the store's own state would end the store."""
Place = tuple[Family, bytes]


class _Rot:
    """The damaged keys."""

    def __init__(self) -> None:
        self.places: set[Place] = set()

    def check(self, family: Family, keys: list[bytes]) -> None:
        for place, key in self.places:
            if place is family and key in keys:
                raise CorruptionError(f"the checksum of {key.hex()} is wrong")

    def written(self, batch: RecordedBatch) -> None:
        for family, key in list(self.places):
            is_in_span = any(each is family and start <= key < end for each, start, end in batch.spans)
            if is_in_span or key in batch.puts.get(family, ()) or key in batch.deleted.get(family, ()):
                self.places.discard((family, key))


class _RottingReader:
    """Raises CorruptionError for reads of damaged keys."""

    rot: _Rot

    def get(self, family: Family, key: bytes) -> bytes | None:
        if self.rot.places:
            self.rot.check(family, [key])
        return super().get(family, key)  # type: ignore[misc,no-any-return]

    def _scan_chunks(self, family: Family, *args: Any) -> Iterator[KeysAndValues]:
        for keys, values in super()._scan_chunks(family, *args):  # type: ignore[misc]
            if self.rot.places:
                self.rot.check(family, keys)
            yield keys, values

    def _edge(self, family: Family, *args: Any) -> tuple[bytes, bytes] | None:
        found = super()._edge(family, *args)  # type: ignore[misc]
        if found is not None and self.rot.places:
            self.rot.check(family, [found[0]])
        return found  # type: ignore[no-any-return]


class _RottingSnapshot(_RottingReader, MemorySnapshot):
    """A snapshot that shares the damage of its engine."""


class RottingEngine(_RottingReader, MemoryEngine):
    """A `MemoryEngine` with damaged keys."""

    def __init__(self) -> None:
        super().__init__()
        self.rot = _Rot()

    def write(self, batch: WriteBatch) -> None:
        super().write(batch)
        assert isinstance(batch, RecordedBatch)
        self.rot.written(batch)

    def snapshot(self) -> MemorySnapshot:
        self._require()
        snapshot = _RottingSnapshot(self._families)
        snapshot.rot = self.rot
        self._snapshots_made += 1
        self._snapshots[self._snapshots_made] = snapshot
        return snapshot

    def crash(self, random: random.Random) -> "RottingEngine":
        survivor = RottingEngine()
        survivor._families, survivor.staged = super().crash(random)._families, self.staged
        survivor.rot, self.rot = self.rot, _Rot()
        return survivor

    # ---- Damage ----

    def keys(self, start: bytes, end: bytes) -> list[bytes]:
        """Return the engine keys of a span in DELTA."""
        return self._families[DELTA].keys_between(start, end)

    def places(self, start: bytes, end: bytes) -> list[Place]:
        """Return all keys of a span that may be damaged."""
        return [(family, key) for family in ROTTING for key in self._families[family].keys_between(start, end)]

    def change(self, key: bytes, value: bytes | None) -> None:
        """Silently change the value of a key in DELTA, or remove the key."""
        data = self._families[DELTA]
        if value is None:
            data.delete(key)
        else:
            data.put(key, value)

    def reads_as(self, key: bytes) -> bytes | None:
        """Return the stored value of a key in DELTA, damaged or not."""
        return self._families[DELTA].values.get(key)
