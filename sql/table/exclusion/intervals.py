"""Gives intervals of whole numbers *places* in an ordered index, so that a few spans hold exactly the intervals that overlap another.

Level n cuts the numbers into cells of 16ⁿ.  An interval belongs to the highest level at which it lies in several cells, and has a place
in each of them.  It covers the end of its first cell, where it is a *head*, and the beginning of the others, where it is a *tail*:

    cells         |0 . . . . . . . |1 . . . . . . . |2 . . . . . . . |
    interval                 [-------------------------------]
    places           0, head, first     1, tail, end    2, tail, last

In a cell, the tails come first, by their last numbers, and then the heads, by their first ones.  So the intervals of one level that
overlap [a, b] are those with a place from (cell of a, tail, a) to (cell of b, head, b).

Locks use a tree of cells with four children each.  An interval locks the largest cells that it covers, and shares those above them.

Invariants:
- Two intervals have places in each other's spans, and conflicting locks, if and only if they overlap.
- Places are stored, so they never change.
"""

from collections.abc import Iterator
from typing import NamedTuple

_LEVEL_BITS = 4
"""An interval has about 4 places, and 16 at most.  Fewer bits would give it fewer, and a search more spans."""
_LOCK_BITS = 2
"""An hour takes about 40 locks."""
_TAIL, _HEAD = 0, 1


class Interval(NamedTuple):
    """The numbers from `first` to `last`, both included, among those of so many bits.  Intervals of different widths never overlap."""

    bits: int
    first: int
    last: int

    def places(self) -> list[bytes]:
        """Return its places."""
        shift = max((self.first ^ self.last).bit_length() - 1, 0) // _LEVEL_BITS * _LEVEL_BITS
        ends = [min(((cell + 1) << shift) - 1, self.last) for cell in range((self.first >> shift) + 1, (self.last >> shift) + 1)]
        return [self._place(shift, _HEAD, self.first), *[self._place(shift, _TAIL, end) for end in ends]]

    def overlapping(self) -> list[tuple[bytes, bytes]]:
        """Return, for each level, the least and the greatest place that shows an overlap with it."""
        return [(self._place(shift, _TAIL, self.first), self._place(shift, _HEAD, self.last)) for shift in range(0, self.bits, _LEVEL_BITS)]

    def _place(self, shift: int, kind: int, number: int) -> bytes:
        cell, offset = divmod(number, 1 << shift)
        return bytes([self.bits, shift]) + ((cell << 1 | kind) << shift | offset).to_bytes(self.bits // 8 + 1)

    def bounds(self) -> tuple[bytes, bytes]:
        """Return bytes of one length for its first and its last number, which sort as these do."""
        width, size = bytes([self.bits]), (self.bits + 7) // 8
        return width + self.first.to_bytes(size), width + self.last.to_bytes(size)

    def locks(self) -> Iterator[tuple[bytes, bool]]:
        """Yield the name of each cell that it locks, and whether the lock is exclusive.  The names of larger cells sort first."""
        begin, end, children = self.first, self.last + 1, 1 << _LOCK_BITS
        for shift in range(0, self.bits + 1, _LOCK_BITS):
            depth = self.bits - shift
            level, size = bytes([self.bits, depth]), (depth + 7) // 8
            for cell in sorted({self.first >> shift, self.last >> shift}):
                if cell << shift < self.first or (cell + 1) << shift > self.last + 1:
                    yield level + cell.to_bytes(size), False
            # Whole cells, except those that make up whole cells of the next level.
            above, below = -(-begin // children), end // children
            whole = [*range(begin, above * children), *range(below * children, end)] if above < below else range(begin, end)
            for cell in whole:
                yield level + cell.to_bytes(size), True
            begin, end = (above, below) if above < below else (0, 0)
