"""The write buffer of a transaction: its uncommitted writes by key, and a journal for rollbacks to savepoints.

    put, insert, delete ──▶ key → Write        in the order in which keys were first written
                       └──▶ journal            the write that each one replaced, and its *sequence*
    merged(rows, span)  ◀── reads put the writes over the rows of the ranges
    open_mark ──▶ `BufferPosition`             the writes as they were then, for a reader that must not see later ones
    layers ──▶ the writes to flush, divided at the savepoints

Each savepoint and each flush starts a new sequence number, which all writes up to the next one share.

Invariants:
- The buffer has one write for each key.  The first key written is the *anchor* of a commit over many ranges.
- A key that must be absent keeps this condition when it is written again, because only the commit can check it.
- Reads get copies: a running iterator does not see later writes.
- A write after a savepoint or flush has a higher sequence than all writes before it.

Sans-I/O.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Container, Iterable, Sequence
from operator import itemgetter

import msgspec

from dsdb.kv.requests import Write
from dsdb.sql.errors import ProgramLimitError
from dsdb.storage.keys import Span

BUFFER_BYTES_MAX = 16 * 1024 * 1024
"""Limit for keys and values, including replaced ones.  They count against `BUFFER_BYTES_MAX`.  A single row must be smaller, too."""
sequence_of = itemgetter(2)
"""Of an entry of the journal."""


class Overlay(msgspec.Struct, frozen=True, array_like=True):
    """Buffered writes of some spans, keys ascending.  A value of None hides the key."""

    keys: tuple[bytes, ...] = ()
    values: tuple[bytes | None, ...] = ()
    sequence: int | None = None
    """Flushed writes above this sequence are hidden from the reader."""

    def clipped(self, spans: Sequence[Span]) -> "Overlay":
        """Return the writes that lie in disjoint, ascending spans."""
        if not self.keys:
            return self
        keys: list[bytes] = []
        values: list[bytes | None] = []
        for span in spans:
            begin, end = bisect_left(self.keys, span.start), bisect_left(self.keys, span.end)
            keys += self.keys[begin:end]
            values += self.values[begin:end]
        return Overlay(tuple(keys), tuple(values), self.sequence)

    def merged(self, rows: Sequence[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
        """Apply the writes to rows of the same span, and return the result in key order."""
        if not self.keys:
            return list(rows)
        found: dict[bytes, bytes | None] = dict(rows)
        found.update(zip(self.keys, self.values))
        return [(key, value) for key in sorted(found) if (value := found[key]) is not None]


NO_WRITES = Overlay()


class BufferPosition(msgspec.Struct, frozen=True, eq=False):
    """A place in the writes, at which a reader stays."""

    sequence: int
    before: dict[bytes, Write | None]
    """For each key that was buffered after the mark, the write that the buffer had for it before."""


class Layer(msgspec.Struct, frozen=True):
    """The writes between two savepoints: the last one of each key, and their sequence."""

    sequence: int
    writes: dict[bytes, Write]


class WriteBuffer(msgspec.Struct, eq=False):
    """The buffered writes of one transaction."""

    by_key: dict[bytes, Write] = {}
    """The latest write of each key.  Others only read it."""
    _journal: list[tuple[bytes, Write | None, int]] = []
    """Key, replaced write and sequence of each write, oldest first."""
    _sorted: list[bytes] | None = None
    """The keys in order, once they were needed."""
    size_bytes: int = 0
    """Keys and values of all writes, including replaced ones."""
    sequence: int = 1
    """Sequence of the next write.  Others only read it."""
    marks: list[BufferPosition] = []
    """The marks of open readers."""

    def __len__(self) -> int:
        return len(self.by_key)

    def get(self, key: bytes, mark: BufferPosition | None = None) -> Write | None:
        """Return the write of a key, now or at a mark; None if there is none."""
        if mark is not None and key in mark.before:
            return mark.before[key]
        return self.by_key.get(key)

    def writes(self) -> tuple[Write, ...]:
        """Return all writes, in the order in which their keys were first written."""
        return tuple(self.by_key.values())

    def put(self, writes: Iterable[tuple[bytes, bytes | None]], new: Container[bytes], keys_max: int, bytes_max: int) -> bool:
        """Buffer writes until the buffer has some size, and return whether it has that.  Value None deletes.  Raises ProgramLimitError.

        new: the keys that must be absent.  A key that is already in the buffer keeps its own `must_be_absent`.
        """
        by_key, journal, sequence = self.by_key, self._journal, self.sequence
        for key, value in writes:
            previous, size = by_key.get(key), self.size_bytes + len(key) + len(value or b"")
            if size > BUFFER_BYTES_MAX:
                raise ProgramLimitError(
                    f"a row, or one batch of writes, is larger than {BUFFER_BYTES_MAX // 2**20} MiB",
                    hint="Write smaller rows, or fewer of them at a time.",
                )
            if previous is None and self._sorted is not None:
                insort(self._sorted, key)
            for mark in self.marks:
                mark.before.setdefault(key, previous)
            journal.append((key, previous, sequence))
            by_key[key] = Write(key, value, key in new if previous is None else previous.must_be_absent)
            self.size_bytes = size
            if size >= bytes_max or len(by_key) >= keys_max:
                return True
        return False

    def overlay(self, spans: Sequence[Span], mark: BufferPosition | None = None) -> Overlay:
        """Return a copy of the writes in disjoint, ascending spans, now or at a mark."""
        if not self.by_key and mark is None:
            return NO_WRITES
        if self._sorted is None:
            self._sorted = sorted(self.by_key)
        keys: list[bytes] = []
        for span in spans:
            keys += self._sorted[bisect_left(self._sorted, span.start) : bisect_left(self._sorted, span.end)]
        if mark is None:
            return Overlay(tuple(keys), tuple([self.by_key[key].value for key in keys]))
        writes = [write for key in keys if (write := self.get(key, mark)) is not None]
        return Overlay(tuple([write.key for write in writes]), tuple([write.value for write in writes]), mark.sequence)

    # ---- Savepoints and flushes ----

    def savepoint(self) -> int:
        """Create a savepoint: return the current sequence, and start the next one."""
        self.sequence += 1
        return self.sequence - 1

    def written_after(self, savepoint: int) -> list[tuple[bytes, Write | None, int]]:
        """Return the journal of the buffered writes after a savepoint."""
        return self._journal[bisect_right(self._journal, savepoint, key=sequence_of) :]

    def open_mark(self) -> BufferPosition:
        """Add a mark after the writes so far to `marks`.  The writes before it must not be rolled back while it is there."""
        self.marks.append(BufferPosition(self.savepoint(), {}))
        return self.marks[-1]

    def rollback_to(self, savepoint: int) -> None:
        """Discard the writes after a savepoint."""
        while self._journal and self._journal[-1][2] > savepoint:
            key, replaced, _ = self._journal.pop()
            self.size_bytes -= len(key) + len(self.by_key[key].value or b"")
            if replaced is None:
                del self.by_key[key]
                self._sorted = None
            else:
                self.by_key[key] = replaced

    def layers(self, marks: Sequence[int]) -> list[Layer]:
        """Return all writes for a flush, divided at the savepoints `marks` (ascending)."""
        first = self._journal[0][2] if self._journal else self.sequence
        ends = [mark for mark in marks if first <= mark < self.sequence]
        layers = [Layer(self.sequence, dict(self.by_key))]
        if not ends:
            return layers
        # Undo the journal from the end to find the writes that stood at each savepoint.
        present = layers[0].writes
        changed: dict[bytes, Write] = {}
        layers = []
        values = dict(present)
        end = self.sequence
        for key, replaced, sequence in reversed(self._journal):
            while ends and sequence <= ends[-1]:
                if changed:
                    layers.append(Layer(end, changed))
                changed, end = {}, ends.pop()
            changed.setdefault(key, values[key])
            if replaced is None:
                del values[key]
            else:
                values[key] = replaced
        if changed:
            layers.append(Layer(end, changed))
        return layers[::-1]

    def clear(self) -> int:
        """Empty the buffer, and return the highest sequence that it had."""
        self.by_key.clear()
        self._journal.clear()
        for mark in self.marks:
            mark.before.clear()
        self._sorted = None
        self.size_bytes = 0
        return self.savepoint()
