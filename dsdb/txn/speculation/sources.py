"""The sources of speculative reads: the replicas of this node, and its latest commits.

Invariants:
- Correctness never depends on a source.  A stale read only costs another attempt.
- A speculative read returns a row as it is stored, with references in place of its large values.
"""

from collections import deque
from collections.abc import Sequence
from typing import Protocol

from dsdb.kv.requests import ScanReply, Write
from dsdb.storage.encoding.references import MARK, stored_form
from dsdb.storage.keys import TABLE_PREFIX, Span
from dsdb.storage.timestamp import Timestamp

RECENT_COMMITS, RECENT_KEYS = 64, 512
"""Commits that are kept for speculative reads, and keys of one generation.  A follower lags by some tenths of a second at most."""


class LocalReplicas(Protocol):
    """The replicas of this node, with or without a lease."""

    def follows(self, key: bytes | None) -> bool:
        """Tell whether a follower of a live leader has a key.  Without a key: whether there may be any such follower."""

    def newest(self, key: bytes) -> tuple[Timestamp, bytes | None] | None:
        """Return the latest write of a key, committed or not; None if no replica here can tell."""

    def scan(self, span: Span, rows_max: int, reverse: bool) -> ScanReply | None:
        """Return the first rows of a span in the same way."""


class RecentWrites:
    """The latest writes of this node's transactions, which its followers may not have received yet."""

    def __init__(self) -> None:
        self.commits: deque[tuple[Timestamp, list[Write]]] = deque(maxlen=RECENT_COMMITS)
        """Transactions append here.  Only a speculative read pays for indexing them."""
        self._young: dict[bytes, tuple[Timestamp, bytes | None]] = {}
        self._old: dict[bytes, tuple[Timestamp, bytes | None]] = {}

    def newest(self, keys: Sequence[bytes], replicas: LocalReplicas) -> dict[bytes, bytes | None] | None:
        """Return the likely values of keys; None if one has no usable replica here."""
        while self.commits:
            if len(self._young) > RECENT_KEYS:
                self._old, self._young = self._young, {}
            ts, writes = self.commits.popleft()
            for write in writes:
                value = write.value
                if value and value[3:4] == MARK and write.key >= TABLE_PREFIX:
                    value = stored_form(value)
                self._young[write.key] = ts, value
        values = {}
        for key in keys:
            if (stored := replicas.newest(key)) is None:
                return None
            own = self._young.get(key) or self._old.get(key)
            values[key] = own[1] if own is not None and own[0] > stored[0] else stored[1]
        return values
