"""What the clients of a life have sent and been told, and therefore which rows a snapshot may have.

Each row of `items` belongs to one journal, whose transactions run one after another.  Only the counters are shared.

Invariants of a snapshot that was taken between two moments:
- The rows of a journal are the result of a prefix of its transactions.  The prefix has all that were acknowledged before the first moment,
  none that was sent after the second, and none that failed.
- A counter has been increased once by each transaction that must be visible, and at most once by each that may be.
- An event is there unless a TRUNCATE may have followed it, and is gone if one must have.
"""

import dataclasses
import math
import time
from collections.abc import Iterator
from typing import NamedTuple

JOURNAL_IDS = 10_000_000
"""Journal j owns the ids from j times this."""
COUNTERS = (-1, -2)
"""Ids of the rows that all writers increase."""


class Item(NamedTuple):
    """A row of `items`, without its id."""

    n: int
    code: int
    owner: int
    note: str | None


class Span(NamedTuple):
    """Two moments of the monotonic clock."""

    began: float
    ended: float

    def overlaps(self, other: "Span") -> bool:
        return self.began < other.ended and self.ended > other.began


@dataclasses.dataclass
class Entry:
    """One transaction."""

    items: dict[int, Item | None] = dataclasses.field(default_factory=dict)
    """The new rows by id; None for a deleted one."""
    counter: int | None = None
    events: list[int] = dataclasses.field(default_factory=list)
    truncates_events: bool = False
    violates: str = ""
    """The SQLSTATE of a constraint that one of its rows violates, if the table has that constraint."""
    may_deadlock: bool = False
    """Whether it takes locks in an order that gives deadlocks in PostgreSQL too."""
    sent: float = dataclasses.field(default_factory=time.monotonic)
    ended: float = math.inf
    has_failed: bool = False

    def end(self, *, is_committed: bool) -> None:
        self.has_failed = not is_committed
        self.ended = time.monotonic()

    def must_show(self, span: Span) -> bool:
        return self.ended < span.began and not self.has_failed

    def may_show(self, span: Span) -> bool:
        return self.sent < span.ended and not self.has_failed

    def overlaps(self, span: Span) -> bool:
        return span.overlaps(Span(self.sent, self.ended))


def apply(rows: dict[int, Item], entry: Entry) -> None:
    for key, item in entry.items.items():
        if item is None:
            rows.pop(key, None)
        else:
            rows[key] = item


class Journal:
    """The transactions of one client."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.entries: list[Entry] = []
        self.rows: dict[int, Item] = {}
        """Its committed rows."""
        self._last_id = number * JOURNAL_IDS

    def new_id(self) -> int:
        self._last_id += 1
        return self._last_id

    def begin(self, entry: Entry) -> None:
        entry.sent = time.monotonic()
        self.entries.append(entry)

    def end(self, entry: Entry, *, is_committed: bool) -> None:
        if is_committed:
            apply(self.rows, entry)
        entry.end(is_committed=is_committed)

    def difference(self, found: dict[int, Item], span: Span) -> tuple[str, str] | None:
        """Return a title and details if the rows are not the result of an allowed prefix."""
        rows: dict[int, Item] = {}
        closest: tuple[list[int], dict[int, Item]] | None = None
        entries = [entry for entry in list(self.entries) if entry.may_show(span)]
        for entry in (*entries, None):
            if entry is None or not entry.must_show(span):
                if rows == found:
                    return None
                wrong = sorted(key for key in {*rows, *found} if rows.get(key) != found.get(key))
                if closest is None or len(wrong) <= len(closest[0]):
                    closest = wrong, dict(rows)
            if entry is not None:
                apply(rows, entry)
        wrong, rows = closest
        detail = "\n".join(f"id {key}: found {found.get(key)}, acknowledged {rows.get(key)}" for key in wrong[:5])
        if wrong[0] not in found:
            return "a committed row is missing", detail
        return ("a row has other values than were acknowledged" if wrong[0] in rows else "a deleted or uncommitted row is there"), detail


class Ledger:
    """All journals of a life."""

    def __init__(self) -> None:
        self.journals: list[Journal] = []

    def new_journal(self) -> Journal:
        self.journals.append(Journal(len(self.journals)))
        return self.journals[-1]

    def entries(self) -> list[Entry]:
        return [entry for journal in list(self.journals) for entry in list(journal.entries)]

    def item_faults(self, items: dict[int, Item], span: Span) -> Iterator[tuple[str, str]]:
        """Yield a title and details for each way in which the rows of `items` are impossible."""
        for journal in list(self.journals):
            if fault := journal.difference({key: item for key, item in items.items() if key // JOURNAL_IDS == journal.number}, span):
                yield fault
        for key in COUNTERS:
            increases = [entry for entry in self.entries() if entry.counter == key]
            least, most = sum(entry.must_show(span) for entry in increases), sum(entry.may_show(span) for entry in increases)
            if key not in items or items[key].n is None or not least <= items[key].n <= most:
                yield "a counter has lost or gained an increase", f"id {key}: found {items.get(key)}, expected n from {least} to {most}"

    def event_faults(self, events: set[int], span: Span) -> Iterator[tuple[str, str]]:
        """Yield a title and details for each way in which the rows of `events` are impossible."""
        entries = self.entries()
        truncations = [entry for entry in entries if entry.truncates_events and entry.may_show(span)]
        allowed: set[int] = set()
        for entry in entries:
            if entry.may_show(span) and not any(each.must_show(span) and each.sent > entry.ended for each in truncations):
                allowed.update(entry.events)
            if entry.must_show(span) and all(each.ended < entry.sent for each in truncations) and not events.issuperset(entry.events):
                yield "an acknowledged event is missing", str(entry.events)
        if events - allowed:
            yield "a truncated or uncommitted event is there", str(sorted(events - allowed)[:5])
