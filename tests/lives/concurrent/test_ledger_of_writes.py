"""The checker of concurrent lives accepts every possible snapshot, and names each impossible one."""

import time

import pytest

from tests.lives.concurrent.ledger import COUNTERS, Entry, Item, Journal, Ledger, Span
from tests.lives.concurrent.shape import Shape

ROW = Item(1, 1, 11, "a")


def run(journal: Journal, entry: Entry, *, is_committed: bool = True) -> None:
    journal.begin(entry)
    journal.end(entry, is_committed=is_committed)
    time.sleep(0.001)


@pytest.mark.parametrize(
    ("items", "count", "events", "fault"),
    [
        ({1: ROW}, 1, {12}, None),
        ({1: ROW, 3: ROW, 4: ROW}, 2, {12, 13}, None),
        ({}, 1, {12}, "a committed row is missing"),
        ({1: ROW._replace(n=None)}, 1, {12}, "a row has other values than were acknowledged"),
        ({1: ROW, 2: ROW}, 1, {12}, "a deleted or uncommitted row is there"),
        ({1: ROW, 3: ROW}, 1, {12}, "a committed row is missing"),
        ({1: ROW}, 0, {12}, "a counter has lost or gained an increase"),
        ({1: ROW}, 3, {12}, "a counter has lost or gained an increase"),
        ({1: ROW}, 1, set(), "an acknowledged event is missing"),
        ({1: ROW}, 1, {11, 12}, "a truncated or uncommitted event is there"),
    ],
)
def test_a_snapshot_is_judged_by_what_was_acknowledged(items: dict[int, Item], count: int, events: set[int], fault: str | None) -> None:
    ledger = Ledger()
    journal = ledger.new_journal()
    run(journal, Entry({1: ROW}, counter=COUNTERS[0], events=[11]))
    run(journal, Entry(truncates_events=True))
    run(journal, Entry(events=[12]))
    run(journal, Entry({2: ROW}, counter=COUNTERS[0]), is_committed=False)
    journal.begin(Entry({3: ROW, 4: ROW}, counter=COUNTERS[0], events=[13]))
    span = Span(time.monotonic(), time.monotonic() + 1)
    items = {**items, COUNTERS[0]: ROW._replace(n=count), COUNTERS[1]: ROW._replace(n=0)}
    found = [title for title, _ in (*ledger.item_faults(items, span), *ledger.event_faults(events, span))]
    assert found == ([fault] if fault else [])


def test_constraints_are_verified_from_the_rows() -> None:
    rows = {1: ROW, 2: Item(1, 1, 30, None), 3: ROW._replace(code=-3)}
    shape = Shape(is_code_unique=True, is_note_required=True, is_check_valid=True)
    found = [title.removeprefix("a row violates the validated ") for title, _ in shape.violations(rows)]
    assert found == ["foreign key", "unique index", "NOT NULL", "check"]
    assert not list(Shape(parent="stalls", is_check_valid=False).violations(rows))
