"""One replica's log: entries in storage, and the newest ones in memory too, in the tail.

       base_index      applied ≤ applying ≤ commit          last_index
    ───────┤───────────────┼─────────┼─────────┼─────────────────┤
    snapshot│  in storage            │ ◀──── tail in memory ────▶ │
                                    stable ≤ writing ────────────┘

Invariants:
- base_index ≤ applied ≤ applying ≤ commit ≤ last_index, and stable ≤ writing ≤ last_index.
- Entries at or below `commit` are never truncated.
- `generation` grows with every truncation, restore, and change of term or vote.  A durability mark counts only in the generation in which
  `ready()` returned it, because an entry may be truncated and appended again, equal, while an old sync still runs.
- The tail holds every entry above `stable`.  Unless the store evicts them, it also has those above `applying`, and earlier ones while it
  is small.  So usually only a replica that lags, or has just started, needs entries from storage.

Not here: the rules for appending (`leading`, `following`), and the bytes on disk (the store, behind `LogStorage`).
"""

from collections.abc import Sequence

from dsdb.raft.messages import Entry, EntryKind, SnapshotMetadata
from dsdb.raft.storage import LogStorage

ENTRY_OVERHEAD_BYTES = 64


def size_of(entries: Sequence[Entry]) -> int:
    """Return about how many bytes some entries take."""
    return sum([len(entry.data) for entry in entries]) + ENTRY_OVERHEAD_BYTES * len(entries)


class RaftLog:
    """Entries by index, and the indexes up to which they are written, durable, committed and applied."""

    __slots__ = (
        "_storage",
        "_tail",
        "_tail_bytes_max",
        "_tail_from",
        "applied",
        "applying",
        "base_index",
        "base_term",
        "commit",
        "generation",
        "last_change",
        "last_index",
        "last_term",
        "snapshot",
        "stable",
        "tail_bytes",
        "writing",
    )

    def __init__(self, storage: LogStorage, *, commit: int, applied: int, tail_bytes_max: int = 0) -> None:
        self._storage = storage
        self.base_index = storage.first_index() - 1  # the entry before the first; its index and term are known, its data is not
        self.base_term = storage.term(self.base_index)
        self.last_index = storage.last_index()
        self.last_term = storage.term(self.last_index)
        self.commit = max(commit, applied)  # highest index known to be committed
        self.applied = applied  # highest index reported as applied
        self.applying = applied  # highest index returned for applying
        self.writing = self.last_index  # highest index returned for writing
        self.stable = self.last_index  # highest index that is durable here
        self.last_change = self.last_index  # no later entry changes the membership
        self.generation = 0  # see the invariants
        self.snapshot: SnapshotMetadata | None = None  # installed, not yet returned by `ready()`
        self._tail: list[Entry] = []
        self._tail_from = self.last_index + 1  # index of _tail[0]
        self.tail_bytes = 0
        self._tail_bytes_max = tail_bytes_max  # above this, entries leave the tail as soon as they may
        assert self.base_index <= applied <= self.commit <= self.last_index, (self.base_index, applied, self.commit, self.last_index)

    def term(self, index: int) -> int:
        """Return the term at an index within [base_index, last_index]."""
        if index == self.last_index:
            return self.last_term
        if index >= self._tail_from:
            return self._tail[index - self._tail_from].term
        if index == self.base_index:
            return self.base_term
        return self._storage.term(index)

    def matches(self, index: int, term: int) -> bool:
        """Whether this log has an entry, or the place of its snapshot, with this index and term."""
        return self.base_index <= index <= self.last_index and self.term(index) == term

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log with this last entry is at least as up to date as this one (Raft paper, section 5.4.1)."""
        return last_term > self.last_term or (last_term == self.last_term and last_index >= self.last_index)

    def conflict_hint(self, index: int, term: int) -> tuple[int, int]:
        """Return the last (index, term) at or before `index` whose term is not above `term`.  The two logs agree at most up to there.

        This skips a whole term that the other log cannot have, instead of one entry per round trip.
        """
        index = min(index, self.last_index)
        while index > self.base_index and self.term(index) > term:
            index -= 1
        return (index, self.term(index)) if index >= self.base_index else (index, 0)

    def entries(self, low: int, high: int, bytes_max: int) -> tuple[Entry, ...]:
        """Return entries from `low` to `high` (exclusive), at most `bytes_max` of data but at least one.

        There may be fewer where storage ends and memory begins.
        """
        if low < self._tail_from:
            return self._storage.entries(low, min(high, self._tail_from), bytes_max)
        chosen = self._tail[low - self._tail_from : high - self._tail_from]
        if len(chosen) > 1 and self.tail_bytes > bytes_max:
            size = 0
            for count, entry in enumerate(chosen):
                size += len(entry.data)
                if size > bytes_max and count:
                    return tuple(chosen[:count])
        return tuple(chosen)

    # --- growing -----------------------------------------------------------------------------------------------------------------------

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries that follow the last one directly."""
        assert entries[0].index == self.last_index + 1, (entries[0].index, self.last_index)
        self._tail += entries
        last = entries[-1]
        self.last_index = last.index
        self.last_term = last.term
        for entry in entries:
            self.tail_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
            if entry.kind == EntryKind.CONFIG:
                self.last_change = last.index

    def merge(self, prev_index: int, prev_term: int, entries: Sequence[Entry]) -> bool:
        """Append a leader's entries after (prev_index, prev_term), and truncate conflicting ones.  Return False if this log has no such
        entry.

        Entries that match are kept, because a late, shorter Append must not remove the entries of a newer one.
        """
        if prev_index != self.last_index:
            if not self.matches(prev_index, prev_term):
                return False
            for position, entry in enumerate(entries):
                if entry.index > self.last_index or self.term(entry.index) != entry.term:
                    entries = entries[position:]
                    break
            else:
                return True
            if entries[0].index <= self.last_index:
                self._truncate(entries[0].index)
        elif prev_term != self.last_term:
            return False
        if entries:
            self.append(entries)
        return True

    def _truncate(self, index: int) -> None:
        """Remove all entries from `index` on."""
        assert index > self.commit, f"a leader replaces entry {index}, but {self.commit} are committed"
        if index > self._tail_from:
            del self._tail[index - self._tail_from :]
        else:
            self._tail.clear()
            self._tail_from = index
        self.tail_bytes = size_of(self._tail)
        self.last_index = index - 1
        self.last_term = self._tail[-1].term if self._tail else self.term_below(index)
        self.writing = min(self.writing, index - 1)
        self.stable = min(self.stable, index - 1)
        self.generation += 1

    def term_below(self, index: int) -> int:
        """Return the term of the entry before `index`, which must be below the tail."""
        return self.base_term if index - 1 == self.base_index else self._storage.term(index - 1)

    def restore(self, snapshot: SnapshotMetadata) -> None:
        """Replace the whole log with a snapshot."""
        self._tail, self._tail_from, self.tail_bytes = [], snapshot.index + 1, 0
        self.base_index = self.last_index = self.commit = self.applying = self.writing = snapshot.index
        self.base_term = self.last_term = snapshot.term
        self.stable = min(self.stable, self.applied)
        self.applied = snapshot.index
        self.snapshot = snapshot
        self.generation += 1

    def replace_applied(self, snapshot: SnapshotMetadata) -> None:
        """Replace the applied state with a snapshot, and keep the entries after it.  They are returned for applying again."""
        assert self.applied <= snapshot.index <= self.stable, (self.applied, snapshot.index, self.stable)
        self.commit_to(snapshot.index)
        self.base_index = self.applying = self.applied = snapshot.index
        self.base_term = snapshot.term
        self.snapshot = snapshot
        self.evict(snapshot.index)

    # --- the marks ---------------------------------------------------------------------------------------------------------------------

    def commit_to(self, index: int) -> bool:
        """Advance the commit index.  Return False if it is there already."""
        if index <= self.commit:
            return False
        assert index <= self.last_index, f"entry {index} is committed, but this log ends at {self.last_index}: it lost what it acknowledged"
        self.commit = index
        return True

    def take_unwritten(self) -> tuple[Entry, ...]:
        """Return the entries to write, each of them once."""
        low, self.writing = self.writing + 1 - self._tail_from, self.last_index
        return tuple(self._tail[low:])

    def take_committed(self, bytes_max: int) -> tuple[Entry, ...]:
        """Return committed entries to apply, each of them once, at most `bytes_max` at a time."""
        if self.applying >= self.commit:
            return ()
        entries = self.entries(self.applying + 1, self.commit + 1, bytes_max)
        self.applying = entries[-1].index
        if self.tail_bytes > self._tail_bytes_max:
            self._trim()
        return entries

    def synced(self, index: int, generation: int) -> bool:
        """Record a durability mark.  Return False, and ignore it, if it is from an earlier generation."""
        if generation != self.generation:
            return False
        if index > self.stable:
            self.stable = index
        if self.tail_bytes > self._tail_bytes_max:
            self._trim()
        return True

    def applied_to(self, index: int) -> None:
        """Record that all entries up to `index` are applied."""
        assert index <= self.applying, f"entry {index} reported as applied, but only {self.applying} were handed out"
        self.applied = max(self.applied, index)

    def compacted(self) -> None:
        """Update the first index after the storage was truncated at the front."""
        base = self._storage.first_index() - 1
        if base > self.base_index:
            assert base <= self.applied, f"log compacted to {base}, but only {self.applied} are applied"
            self.base_term = self.term(base)
            self.base_index = base
            self.evict(base)

    def _trim(self) -> None:
        """Shorten the tail to half of its limit, so that the rest is rarely moved."""
        index, excess = self._tail_from - 1, self.tail_bytes - self._tail_bytes_max // 2
        for entry in self._tail[: max(min(self.stable, self.applying) - index, 0)]:
            if excess <= 0:
                break
            index, excess = entry.index, excess - len(entry.data) - ENTRY_OVERHEAD_BYTES
        self.evict(index)

    def evict(self, index: int) -> None:
        """Remove the entries up to an index from the tail, as far as they are durable."""
        count = max(min(index, self.stable) + 1 - self._tail_from, 0)
        self.tail_bytes -= size_of(self._tail[:count])
        del self._tail[:count]
        self._tail_from += count
