"""The write batch of both engines: the net effect of its calls, by family, which the engine receives when the batch is written.

An engine removes `spans`, then removes `deleted`, and then sets `puts`.  That equals making the changes in the order of the calls, because
a removal also takes earlier puts out of the batch.  So a key that changes often is written once, and a cache visits only its own families.

A batch of rocksdict is used up even if the write fails.  This one can be written again after a write stall.

Invariants:
- The last change of a key wins.
- A batch that was written is never written again.
"""

from collections import defaultdict
from collections.abc import Sequence
from functools import partial

import msgspec

from dsdb.storage.engine.port import Family, Freed, StagedFile, WriteBatch


class RecordedBatch(msgspec.Struct, eq=False):
    """Implements `port.WriteBatch`."""

    spans: tuple[tuple[Family, bytes, bytes], ...] = ()
    """Family, start and end of each removed span."""
    deleted: defaultdict[Family, list[bytes]] = msgspec.field(default_factory=partial(defaultdict, list))
    puts: defaultdict[Family, dict[bytes, bytes]] = msgspec.field(default_factory=partial(defaultdict, dict))
    """Has an entry for each family that the batch changes in any way, so others read it with `get`."""
    freed: tuple[Freed, ...] = ()
    """The calls of `note_freed`."""
    is_written: bool = False
    """Set by the engine when the batch is visible."""
    only_moves: bool = False
    size_bytes: int = 0
    """Bytes of all keys and values, also of replaced ones."""

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        """Set a key."""
        self.puts[family][key] = value
        self.size_bytes += len(key) + len(value)

    def put_many(self, family: Family, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Set keys."""
        self.puts[family].update(zip(keys, values))
        self.size_bytes += sum(map(len, keys)) + sum(map(len, values))

    def delete(self, family: Family, key: bytes) -> None:
        """Remove a key, if it exists."""
        self.puts[family].pop(key, None)
        self.deleted[family].append(key)
        self.size_bytes += len(key)

    def delete_many(self, family: Family, keys: Sequence[bytes]) -> None:
        """Remove keys."""
        values = self.puts[family]
        for key in values.keys() & keys:
            del values[key]
        self.deleted[family] += keys
        self.size_bytes += sum(map(len, keys))

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        """Remove all keys of [start, end)."""
        if start < end:
            self.puts[family] = {key: value for key, value in self.puts[family].items() if not start <= key < end}
            self.spans += ((family, start, end),)
            self.size_bytes += len(start) + len(end)

    def note_freed(self, family: Family, start: bytes, end: bytes, size_bytes: int) -> None:
        """Tell that the batch deletes or replaces about so many bytes in [start, end)."""
        if start < end and size_bytes > 0:
            self.freed += (Freed(family, start, end, size_bytes),)

    def copy_to(self, batch: WriteBatch) -> None:
        """Add all changes to another batch."""
        for span in self.spans:
            batch.delete_range(*span)
        for family, keys in self.deleted.items():
            batch.delete_many(family, keys)
        for family, values in self.puts.items():
            batch.put_many(family, list(values), list(values.values()))
        for freed in self.freed:
            batch.note_freed(*freed)

    def __len__(self) -> int:
        return sum(map(len, self.puts.values())) + sum(map(len, self.deleted.values())) + len(self.spans)


def spans_of_files(files: Sequence[StagedFile]) -> RecordedBatch:
    """Return the batch that an observer gets for ingested files."""
    batch = RecordedBatch(is_written=True)
    for file in files:
        batch.delete_range(file.family, file.first_key, file.last_key + b"\x00")
    return batch
