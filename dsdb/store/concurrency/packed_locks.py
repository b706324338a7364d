"""The locks that large statements have taken in one range, thousands at a time (rule 41).

They have no queues.  When another attempt asks for one of the keys, the lock table first makes an ordinary lock of it.

Invariant: the keys take at most `bytes_max`.  Beyond that the largest holder loses its oldest ones.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Rank
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.packed_keys import PackedKeys
from dsdb.storage.keys import Span

SEARCHED_KEYS_MAX = 64
"""So many keys are searched one by one in a pack.  For more it is quicker to unpack it."""


class Pack(NamedTuple):
    """Locks of one attempt, in one mode.  savepoint: the attempt's latest when it took them."""

    keys: PackedKeys
    rank: Rank
    mode: LockMode
    savepoint: int
    taken_at: float


class PackedLocks:
    """The packs of all attempts."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = 0
        self.of: dict[AttemptId, list[Pack]] = {}
        """Attempt → its packs, the oldest first.  Holds no empty lists."""
        self.count = 0
        """Keys in all packs."""
        self.dropped = 0
        """Keys dropped so far because of the limit."""

    def add(self, attempt: AttemptId, pack: Pack) -> None:
        """Add a pack, unless the attempt has one for the same keys that is at least as strong."""
        packs = self.of.setdefault(attempt, [])
        same_bounds = [each for each in packs if (each.keys.first, each.keys.last) == (pack.keys.first, pack.keys.last)]
        if any(each.mode >= pack.mode and each.keys.unpacked() == pack.keys.unpacked() for each in same_bounds):
            return
        packs.append(pack)
        self._bytes, self.count = self._bytes + pack.keys.size_bytes, self.count + len(pack.keys)
        while self._bytes > self._bytes_max:
            largest = max(self.of, key=lambda each: len(self.of[each]))
            self.dropped += len(self.of[largest][0].keys)
            self._keep(largest, self.of[largest][1:])

    def release_after(self, attempt: AttemptId, savepoint: int) -> None:
        """Release the packs that an attempt has taken after a savepoint; after 0, all."""
        if attempt in self.of:
            self._keep(attempt, [pack for pack in self.of[attempt] if pack.savepoint < savepoint])

    def clip(self, end: bytes) -> None:
        """Release the keys at and above `end`."""
        for attempt, packs in list(self.of.items()):
            kept = [pack for pack in packs if pack.keys.first < end]
            for place, pack in enumerate(kept):
                if pack.keys.last >= end:
                    kept[place] = pack._replace(keys=PackedKeys([key for key in pack.keys.unpacked() if key < end]))
            self._keep(attempt, kept)

    def _keep(self, attempt: AttemptId, packs: list[Pack]) -> None:
        for sign, some in ((-1, self.of.pop(attempt)), (1, packs)):
            self._bytes += sign * sum(pack.keys.size_bytes for pack in some)
            self.count += sign * sum(len(pack.keys) for pack in some)
        if packs:
            self.of[attempt] = packs

    def of_others_in(self, attempt: AttemptId | None, span: Span) -> Iterator[Pack]:
        """Yield the packs of other attempts whose bounds overlap a span."""
        start, end = span
        for other, packs in self.of.items():
            if other != attempt:
                yield from [pack for pack in packs if pack.keys.first < end and pack.keys.last >= start]


def held_among(pack: Pack, keys: Sequence[bytes]) -> list[bytes]:
    """Return those of some keys (ascending) that are in a pack."""
    near = keys[bisect_left(keys, pack.keys.first) : bisect_right(keys, pack.keys.last)]
    held = pack.keys if len(near) <= SEARCHED_KEYS_MAX else set(pack.keys.unpacked())
    return [key for key in near if key in held]
