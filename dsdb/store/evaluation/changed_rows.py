"""Finds the rows that have changed in a span, for the refresh of a filtered read (rule 61).

Invariants:
- It returns all rows that a changed key has had from `low` up to the view's timestamp, or raises a conflict.
- It ignores the intents of the attempt itself, and sees the versions under them.
"""

from collections.abc import Iterator
from typing import TypeAlias

from dsdb.kv.errors import Conflict, KvError
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import SnapshotBlocks
from dsdb.storage.columnar.point_reads import get_many
from dsdb.storage.columnar.scans.changed_versions import PAUSE, changed_versions
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View, decode_version, user_key_of

with deferrable_imports():
    from dsdb.storage.large_values import expand_row

CHANGES_MAX, CHANGED_BYTES_MAX = 16_384, 4 << 20
"""Limits for one reply."""
KEYS_AT_ONCE = 16
"""Old rows that one step reads.  Each may need pages of its own."""

ChangedRow: TypeAlias = tuple[bytes, Timestamp, bytes]
"""As in `RefreshReply`."""


class RefreshedRows:
    """Collects the changed rows of one request."""

    def __init__(self) -> None:
        self.rows: list[ChangedRow] = []
        self._count = self._size_bytes = 0

    def search(self, blocks: SnapshotBlocks, span: Span, low: Timestamp, view: View) -> Iterator[None]:
        """Add the rows of a span, and yield between the parts of that work.  Raises IntentsFoundError, and KvError if they are too many."""
        assert view.own is not None, "an attempt refreshes"
        passable, changes = {**view.passable, view.own: view.ts}, dict[bytes, Timestamp]()
        for engine_key, stored in changed_versions(blocks, span, low, View(view.ts, None, passable, view.committed)):
            if stored != PAUSE:
                key, version = user_key_of(engine_key), decode_version(engine_key, stored)
                changes[key] = version.ts
                self._add(key, version.ts, expand_row(blocks.reader, key, version.value))
            if stored == PAUSE or not self._count % 256:
                yield
        keys = list(changes)
        for begin in range(0, len(keys), KEYS_AT_ONCE):
            some = keys[begin : begin + KEYS_AT_ONCE]
            for key, value in zip(some, get_many(blocks, some, View(low, None, passable, view.committed))):
                self._add(key, changes[key], expand_row(blocks.reader, key, value))
            yield

    def _add(self, key: bytes, ts: Timestamp, value: bytes | None) -> None:
        self._count, self._size_bytes = self._count + 1, self._size_bytes + len(key) + len(value or b"")
        if self._count > CHANGES_MAX or self._size_bytes > CHANGED_BYTES_MAX:
            raise KvError(Conflict(key, ts))
        if value is not None:
            self.rows.append((key, ts, value))
