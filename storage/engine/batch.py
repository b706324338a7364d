"""The write batch of both engines: a list of changes, which the engine receives when the batch is written.

A batch of rocksdict is used up even if the write fails.  This one can be written again after a write stall.

Invariants:
- Changes apply in the order of the calls, so the last change of a key wins.
- A batch that was written is never written again.
"""

import enum
from collections.abc import Sequence
from itertools import repeat
from typing import TypeAlias

import msgspec

from dsdb.storage.engine.port import Family, Freed, WriteBatch


class Change(enum.Enum):
    """The kind of a change.  Each member says what the two byte strings of its record are."""

    PUT = "put"
    """key, value"""
    DELETE = "delete"
    """key, empty"""
    DELETE_RANGE = "delete_range"
    """start, end"""


ChangeRecord: TypeAlias = tuple[Change, Family, bytes, bytes]

# Global names, because a look-up of an Enum member costs as much as the append.
_PUT, _DELETE, _DELETE_RANGE = Change.PUT, Change.DELETE, Change.DELETE_RANGE


class RecordedBatch(msgspec.Struct, eq=False):
    """Implements `port.WriteBatch`."""

    changes: list[ChangeRecord] = []
    """In the order of the calls."""
    freed: tuple[Freed, ...] = ()
    """The calls of `note_freed`."""
    is_written: bool = False
    """Set by the engine when the batch is visible."""
    only_moves: bool = False
    size_bytes: int = 0
    """Bytes of all keys and values."""

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        """Set a key."""
        self.changes.append((_PUT, family, key, value))
        self.size_bytes += len(key) + len(value)

    def put_many(self, family: Family, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Set keys."""
        self.changes += zip(repeat(_PUT), repeat(family), keys, values)
        self.size_bytes += sum(map(len, keys)) + sum(map(len, values))

    def delete(self, family: Family, key: bytes) -> None:
        """Remove a key, if it exists."""
        self.changes.append((_DELETE, family, key, b""))
        self.size_bytes += len(key)

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        """Remove all keys of [start, end)."""
        if start < end:
            self.changes.append((_DELETE_RANGE, family, start, end))
            self.size_bytes += len(start) + len(end)

    def note_freed(self, family: Family, start: bytes, end: bytes, size_bytes: int) -> None:
        """Tell that the batch deletes or replaces about so many bytes in [start, end)."""
        if start < end and size_bytes > 0:
            self.freed += (Freed(family, start, end, size_bytes),)

    def copy_to(self, batch: WriteBatch) -> None:
        """Add all changes to another batch."""
        for kind, family, key, value in self.changes:
            if kind == _PUT:
                batch.put(family, key, value)
            elif kind == _DELETE:
                batch.delete(family, key)
            else:
                batch.delete_range(family, key, value)
        for freed in self.freed:
            batch.note_freed(*freed)

    def __len__(self) -> int:
        return len(self.changes)
