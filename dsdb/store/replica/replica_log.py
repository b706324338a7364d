"""A range's Raft log in the engine.  The Raft core has the newest entries in memory (`dsdb.raft.log`), and reads only older ones here.

Invariants:
- Appended entries are in a batch that is written before the core is used again.
- Reads of the engine start at an existing entry, never at the tombstones of a truncation before it.
"""

import msgspec

from dsdb.raft.log import ENTRY_OVERHEAD_BYTES
from dsdb.raft.messages import Entry, HardState, Membership
from dsdb.storage.engine.port import Reader, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.store.state.stored_state import META, RAFT, LogStart, ReplicaKeys, encode, read_log_start

_entry_decoder = msgspec.msgpack.Decoder(Entry)
_PART_BYTES = 32 << 10
"""The size of the log is known in parts of at least this."""


class ReplicaLog:
    """Implements `raft.storage.LogStorage`."""

    def __init__(self, engine: Reader, prefix: bytes, keys: ReplicaKeys, *, initial: tuple[HardState, Membership, int]) -> None:
        self._engine = engine
        self._prefix = prefix
        self._keys = keys
        self._initial = initial
        self._start: LogStart = read_log_start(engine, keys)
        last = engine.last(RAFT, self._key(self._start.index + 1), self._prefix + b"\xff" * 8)
        self._last = self._start.index if last is None else int.from_bytes(last[0][8:], "big")
        self._last_term = self._last_term_from = 0
        """All entries from that index on have this term, unless it is 0.  Reading a large entry for its term takes milliseconds."""
        self.bytes = 0
        """Bytes appended since the store started or a truncation was last made or put off; decides when to truncate next."""
        self.put_off_at = 0
        """The applied index when one was last put off."""
        self._parts: list[tuple[int, int]] = []
        """Last index and bytes of consecutive parts of the log.  Replaced entries may still count."""
        self._parted_bytes = 0
        """The part of `bytes` that `_parts` has."""
        self._unmeasured = self._last
        """Entries up to this one are from before the start, and not in `_parts` yet."""

    def _key(self, index: int) -> bytes:
        return self._prefix + index.to_bytes(8, "big")

    @staticmethod
    def _decode(stored: bytes, index: int) -> Entry:
        try:
            entry = _entry_decoder.decode(stored)
        except msgspec.DecodeError as error:
            raise CorruptionError(f"log entry {index} cannot be read: {error}") from None
        if entry.index != index:
            raise CorruptionError(f"log entry {entry.index} is stored in the place of entry {index}")
        return entry

    # ---- Reads by the Raft core ----

    def initial_state(self) -> tuple[HardState, Membership, int]:
        """Return the state that was loaded at the start."""
        return self._initial

    def first_index(self) -> int:
        """Return the index of the first entry kept."""
        return self._start.index + 1

    def last_index(self) -> int:
        """Return the index of the last entry appended."""
        return self._last

    def term(self, index: int) -> int:
        """Return the term of an entry, or of the last truncated one."""
        if index == self._start.index:
            return self._start.term
        if self._last_term and self._last_term_from <= index <= self._last:
            return self._last_term
        if (stored := self._engine.get(RAFT, self._key(index))) is None:
            raise CorruptionError(f"log entry {index} is missing")
        return self._decode(stored, index).term

    def entries(self, low: int, high: int, bytes_max: int) -> tuple[Entry, ...]:
        """Return entries [low, high) up to `bytes_max` bytes of data, but at least one."""
        found: list[Entry] = []
        taken = 0
        for _keys, values in self._engine.scan(RAFT, self._key(low), self._key(high), chunk_rows=8):
            for stored in values:
                entry = self._decode(stored, low + len(found))
                taken += len(entry.data)
                if found and taken > bytes_max:
                    return tuple(found)
                found.append(entry)
        if len(found) != high - low:
            raise CorruptionError(f"log entries {low + len(found)} to {high - 1} are missing")
        return tuple(found)

    # ---- Size ----

    def measure(self) -> bool:
        """Count the entries from before the start, once.  Return whether there were any.  Raises CorruptionError."""
        first, last = self.first_index(), min(self._unmeasured, self._last)
        self._unmeasured = 0
        if first <= last:
            chunks = self._engine.scan(RAFT, self._key(first), self._key(last + 1))
            self._parts.insert(0, (last, sum(sum(map(len, values)) for _, values in chunks)))
        return first <= last

    def bytes_up_to(self, index: int) -> int:
        """Return about how many bytes the entries up to an index take."""
        return sum(size for last, size in self._parts if last <= index)

    def put_off_truncation(self, applied: int) -> None:
        """Count the growth of the log from here."""
        self.put_off_at, self.bytes, self._parted_bytes = applied, self.bytes - self._parted_bytes, 0

    def note_freed(self, batch: WriteBatch, index: int) -> None:
        """Tell a batch that it deletes the entries up to an index."""
        batch.note_freed(RAFT, self._key(0), self._key(index + 1), self.bytes_up_to(index))
        self._parts = [part for part in self._parts if part[0] > index]

    # ---- Writes by the loop ----

    def append(self, batch: WriteBatch, entries: tuple[Entry, ...]) -> None:
        """Put entries into a batch, replacing all entries from the first one's index on."""
        if entries[0].index <= self._last:
            batch.delete_range(RAFT, self._key(entries[0].index), self._key(self._last + 1))
        for entry in entries:
            batch.put(RAFT, self._key(entry.index), encode(entry))
            self.bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
        self._last = entries[-1].index
        if entries[-1].term != self._last_term or entries[0].term != self._last_term:
            self._last_term, self._last_term_from = entries[-1].term, self._last
        if self.bytes - self._parted_bytes >= _PART_BYTES:
            self._parts.append((self._last, self.bytes - self._parted_bytes))
            self._parted_bytes = self.bytes

    def truncate(self, batch: WriteBatch, index: int, term: int) -> None:
        """Delete the entries up to the one with this index and term, all of which are applied."""
        batch.delete_range(RAFT, self._key(self._start.index + 1), self._key(index + 1))
        self._start = LogStart(index, term)
        batch.put(META, self._keys.log_start, encode(self._start))
        self.note_freed(batch, index)
        self.bytes = self._parted_bytes = 0

    def reset(self, batch: WriteBatch, index: int, term: int) -> None:
        """Start an empty log after a Raft snapshot, and delete the old one."""
        batch.delete_range(RAFT, self._key(0), self._key(max(self._last, index) + 1))
        self._start = LogStart(index, term)
        batch.put(META, self._keys.log_start, encode(self._start))
        self.note_freed(batch, max(self._last, index))
        self._last, self._last_term = index, 0
        self.bytes = self._parted_bytes = self._unmeasured = 0
