"""Many keys in little memory."""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, pairwise


class PackedKeys:
    """At least one key, in ascending order.  Each takes its own bytes and four more."""

    __slots__ = ("_bounds", "_joined", "first", "last")

    def __init__(self, keys: Sequence[bytes]) -> None:
        self.first, self.last = keys[0], keys[-1]
        self._joined = b"".join(keys)
        self._bounds = array("I", accumulate(map(len, keys), initial=0))
        """Where each key begins in `_joined`, and then where the last one ends."""

    def __len__(self) -> int:
        return len(self._bounds) - 1

    def __getitem__(self, place: int) -> bytes:
        return self._joined[self._bounds[place] : self._bounds[place + 1]]

    def __contains__(self, key: bytes) -> bool:
        return self.first <= key <= self.last and self[bisect_left(self, key)] == key

    @property
    def size_bytes(self) -> int:
        """The memory that the keys take."""
        return len(self._joined) + self._bounds.itemsize * len(self._bounds)

    def unpacked(self) -> list[bytes]:
        """Return all keys."""
        joined = self._joined
        return [joined[begin:end] for begin, end in pairwise(self._bounds)]
