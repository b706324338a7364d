"""The stored rows that an attempt has read, locked or prefetched, because statements often read a row and change it next.

A row saves a request in two cases:

    the same snapshot reads it again, or has prefetched it        `in_snapshot`, `scan`
    a condition of the commit covers the time when it was read    `under_condition`, for locked reads below SERIALIZABLE (rule 53)

Invariants:
- A row with the tag of a snapshot holds at that snapshot's timestamp.
- A read replaces or removes the earlier rows of its keys.  So a stronger lock never finds a value that was read under KEY SHARE.
- Knowing a row adds no condition.  A read that takes a row from here records it like any other.
- The rows include the attempt's flushed writes, and not its buffered ones.

Sans-I/O.
"""

from collections.abc import Collection, Iterable
from itertools import repeat

import msgspec

from dsdb.kv.requests import ReadAhead, ScanReply
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.isolation.read_set import Since
from dsdb.txn.isolation.read_snapshot import ReadSnapshot

BYTES_MAX, ENTRY_BYTES = 1 << 20, 512
"""Beyond this size, the next read empties the cache.  Each entry counts so much beside its value."""
KEYS_MAX, VALUE_BYTES_MAX = 256, 4096
"""The rows of larger reads, and larger values, are not kept unless they were prefetched."""


class KnownRow(msgspec.Struct, gc=False):
    """The last read of a key."""

    value: bytes | None
    tag: object
    """Of the snapshot in which it holds, or None."""
    ts: Timestamp
    """The latest timestamp at which it is known to hold; MIN_TIMESTAMP after a read without one."""


class KnownRows(msgspec.Struct, eq=False):
    """One for each attempt."""

    rows: dict[bytes, KnownRow] = {}
    spans: dict[tuple[object, Span], tuple[tuple[bytes, ...], tuple[bytes, ...]]] = {}
    """The keys and values of prefetched spans, by the tag of their snapshot."""
    has_prefetched: bool = False
    """Rows of a scan may have come from here, and so may lack large values."""
    _size_bytes: int = 0
    """Of all reads since it was empty, so at least that of the entries."""

    def add(
        self, keys: Collection[bytes], values: Collection[bytes | None], tag: object, ts: Timestamp | None, *, is_prefetched: bool = False
    ) -> None:
        """Keep the rows of a read."""
        if self._size_bytes > BYTES_MAX:
            self.clear()
        rows, ts = self.rows, ts or MIN_TIMESTAMP
        if (count := len(keys)) > KEYS_MAX and not is_prefetched:
            for key in rows.keys() & keys:
                del rows[key]
            return
        self._size_bytes += count * ENTRY_BYTES + sum(map(len, filter(None, values)))
        if count > 4 and rows.keys().isdisjoint(keys) and max(map(len, filter(None, values)), default=0) <= VALUE_BYTES_MAX:
            rows.update(zip(keys, map(KnownRow, values, repeat(tag), repeat(ts))))
            return
        for key, value in zip(keys, values):
            if key in rows and (known := rows.pop(key)).value == value:
                rows[key] = KnownRow(value, tag or known.tag, max(ts, known.ts))
            elif value is None or len(value) <= VALUE_BYTES_MAX or is_prefetched:
                rows[key] = KnownRow(value, tag, ts)

    def add_prefetched(self, ahead: ReadAhead, snapshot: ReadSnapshot) -> None:
        """Keep the rows that a leaseholder has added to a reply, whose size it limits."""
        self.add(ahead.values, ahead.values.values(), snapshot.tag, snapshot.ts, is_prefetched=True)
        self.has_prefetched = True
        for span, keys in ahead.spans.items():
            values = tuple([ahead.values[key] or b"" for key in keys])
            self.spans[snapshot.tag, span] = keys, values
            self._size_bytes += sum(map(len, keys + values)) + ENTRY_BYTES

    def move_into(self, keys: Iterable[bytes], snapshot: ReadSnapshot) -> None:
        """Note that the known rows of locked keys hold in a later snapshot."""
        for key in keys:
            self.rows[key].tag = snapshot.tag

    def in_snapshot(self, keys: Iterable[bytes], snapshot: ReadSnapshot) -> dict[bytes, bytes | None]:
        """Return the values of those keys that are known in a snapshot."""
        rows = self.rows
        return {key: rows[key].value for key in keys if key in rows and rows[key].tag is snapshot.tag}

    def under_condition(self, key: bytes, since: Since | None) -> KnownRow | None:
        """Return the row of a key if it was read at or after the low of its condition.  If it is outdated, the commit fails."""
        row = self.rows.get(key)
        return row if row is not None and since is not None and since.low <= row.ts else None

    def scan(self, span: Span, limit: int | None, reverse: bool, snapshot: ReadSnapshot) -> ScanReply | None:
        """Return what a scan of at least one row would; None unless the snapshot has prefetched the span."""
        if (found := self.spans.get((snapshot.tag, span))) is None:
            return None
        step, rest = -1 if reverse else 1, None
        keys, values = found[0][::step][:limit], found[1][::step][:limit]
        if len(keys) == limit:
            rest = Span(span.start, keys[-1]) if reverse else Span(key_after(keys[-1]), span.end)
        return ScanReply(snapshot.ts or MIN_TIMESTAMP, keys, values, rest)

    def keep_refreshed(self, snapshot: ReadSnapshot) -> None:
        """Forget the rows of a snapshot that its refresh has not covered, because it moves to a later timestamp."""
        for key in self.rows.keys() - snapshot.reads.keys.keys():
            if self.rows[key].tag is snapshot.tag:
                del self.rows[key]
        self.spans.clear()

    def clear(self) -> None:
        """Forget all rows."""
        self.rows, self.spans, self._size_bytes = {}, {}, 0
