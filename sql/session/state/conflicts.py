"""A node's counts of replays, and its last commits.  These let a 40001 name the other transaction's statement.

    a conflict with a version at ts ─▶ ask all nodes for their commit at ts ─▶ its last write to the table ─▶ DETAIL, if the user may see it

Invariants:
- A node remembers its last COMMITS_KEPT commits, and the first STATEMENT_CHARS_MAX characters of their statements.
"""

from collections import Counter, deque
from collections.abc import Iterator, Mapping
from itertools import chain, islice
from typing import ClassVar

from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.cluster import WriterInfo
from dsdb.storage.timestamp import Timestamp, from_milliseconds

COMMITS_KEPT = 4_096
STATEMENT_CHARS_MAX = 300
BUSY_SPAN, BUSY_COMMITS_MAX = from_milliseconds(1_000), 1_024
"""A table is busy if two of the last commits have written to it within so much time."""


class ReplayCounters:
    """Conflicts of transaction blocks, by outcome.  They only rise."""

    DESCRIPTIONS: ClassVar[dict[str, str]] = {
        "succeeded": "Conflicts of transaction blocks that a replay has hidden from the client",
        "differed": "Replays that gave other results than the client had seen, so that it got 40001",
        "impossible": "Conflicts of transaction blocks that could not be replayed, or not once more",
    }

    def __init__(self) -> None:
        self.succeeded = self.differed = self.impossible = 0

    def entries(self) -> Iterator[tuple[str, str, int]]:
        """Yield the name, description and value of each counter."""
        for name, description in self.DESCRIPTIONS.items():
            yield name, description, getattr(self, name)


class RecentCommits:
    """The last commits of a node's sessions."""

    def __init__(self) -> None:
        self._commits: deque[tuple[Timestamp, str, int, Mapping[int, str]]] = deque(maxlen=COMMITS_KEPT)
        self.add = self._commits.append
        """Takes a commit's timestamp, user, process id, and by table id the start of its last statement that wrote there."""

    def writer(self, ts: Timestamp, table_id: int) -> WriterInfo | None:
        """Return the session that has committed a write to a table at a timestamp; None if no session of this node has lately."""
        for committed_at, user, pid, statements in reversed(self._commits):
            if committed_at == ts and table_id in statements:
                return WriterInfo(user=user, pid=pid, statement=without_passwords(statements[table_id]))
        return None

    def busy_tables(self, now: Timestamp) -> list[int]:
        """Return the ids of the tables that this node's sessions often write now."""
        recent = [tables for ts, _, _, tables in islice(reversed(self._commits), BUSY_COMMITS_MAX) if ts + BUSY_SPAN > now]
        return [table_id for table_id, count in Counter(chain.from_iterable(recent)).items() if count > 1]


def shortened(text: str) -> str:
    """Return the start of a statement, for errors."""
    return text if len(text) <= STATEMENT_CHARS_MAX else f"{text[:STATEMENT_CHARS_MAX]}..."
