"""Tells which work has lost its node, by the signs of life that its node writes."""

from collections.abc import Hashable, Mapping, Set
from typing import Generic, TypeVar

from dsdb.storage.timestamp import Timestamp

K = TypeVar("K", bound=Hashable)

BEAT_S = 3.0
"""Time between two signs of life."""
SILENT_S = 4 * BEAT_S
"""After this long without one, the node is assumed to be dead."""


class LastBeats(Generic[K]):
    """When this node first saw the last sign of life of each piece of work, by its own clock."""

    def __init__(self) -> None:
        self._seen: dict[K, tuple[Timestamp, float]] = {}

    def silent(self, beats: Mapping[K, Timestamp], now: float) -> Set[K]:
        """Return what has been silent for too long.  beats: all last signs of life; others are forgotten."""
        last, self._seen = self._seen, {}
        for key, beat in beats.items():
            known, since = last.get(key, (None, now))
            self._seen[key] = (beat, since if known == beat else now)
        return {key for key, (_, since) in self._seen.items() if now - since >= SILENT_S}

    def silence_s(self, key: K, now: float) -> float:
        """Return for how long something in the last call of `silent` has been silent."""
        return now - self._seen[key][1]
