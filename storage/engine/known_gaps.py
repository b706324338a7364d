"""Remembers where seeks in one family have ended, so that later ones from the same gap need no iterator.

    keys      ·····●···········●··●········        a seek from anywhere in a known gap ends at the same key
    gaps        └──┘    └──────┘     └─────▶

A read of rows in blocks seeks twice: in the directory for its block, and in the delta to see that there is nothing newer.

Invariants:
- The gaps hold for one content of the family.  The engine closes them before it writes there; they then know and learn nothing.

For any thread: each answer is checked against one immutable gap, so a race only loses knowledge.
"""

from bisect import bisect_left
from operator import itemgetter
from typing import Literal, TypeAlias

BYTES_MAX = 4 << 20
"""Beyond that all gaps are forgotten.  It is enough for the directory entries of some 2,000 blocks."""
_GAP_BYTES = 200
"""Memory of a gap besides its keys and value."""

Found: TypeAlias = tuple[bytes, bytes] | None
"""The key at which a seek has ended, and its value; None at the end of the family."""

_BEYOND = b"\xff" * 32
"""Sorts the gap at the end of the family after the others."""
_end_of = itemgetter(0)


class KnownGaps:
    """The gaps of one family."""

    __slots__ = ("_gaps", "_is_closed", "_size_bytes")

    def __init__(self) -> None:
        self._gaps: list[tuple[bytes, bytes, Found]] = []
        """End, start and result of each gap, ascending."""
        self._size_bytes = 0
        self._is_closed = False

    def get(self, start: bytes) -> Found | Literal[False]:
        """Return the result of a seek; False if it is not known."""
        gaps = self._gaps
        try:
            end, low, found = gaps[bisect_left(gaps, start, key=_end_of)]
        except IndexError:
            return False
        return found if low <= start <= end and not self._is_closed else False

    def add(self, start: bytes, found: Found) -> None:
        """Note the result of a seek."""
        if self._is_closed:
            return
        end = _BEYOND if found is None else found[0]
        if self._size_bytes > BYTES_MAX:
            self._gaps, self._size_bytes = [], 0
        gaps = self._gaps
        at = bisect_left(gaps, end, key=_end_of)
        is_known = at < len(gaps) and gaps[at][0] == end
        gaps[at : at + is_known] = [(end, start, found)]
        if not is_known:
            self._size_bytes += _GAP_BYTES + len(start) + len(end) + (0 if found is None else len(found[1]))

    def close(self) -> None:
        """Forget all gaps, for good."""
        self._is_closed, self._gaps = True, []
