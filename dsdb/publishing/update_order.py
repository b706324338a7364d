"""Orders the updates of one table in one transaction, so that a subscriber with the same unique keys can apply them one by one.

The stream knows only the net change of each row, and not the order of the statements.  A value may have passed from one row to another:

    row 1: a ▸ b,  row 2: b ▸ c       update row 2, then row 1
    row 1: a ▸ b,  row 2: b ▸ a       delete row 1, update row 2, insert row 1

Invariants:
- After each step, no two rows conflict in a unique index or under EXCLUDE, if that was so before and after the transaction.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import TypeAlias

from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import IndexEntries

Step: TypeAlias = tuple[Row | None, Row | None]
"""A row before and after: an update, or one of the two halves into which it was split."""


def moves_entries(old: Row, new: Row, indexes: Sequence[IndexEntries]) -> bool:
    """Tell whether an update may give a row another entry in one of some indexes."""
    return any(repr(old[at]) != repr(new[at]) for index in indexes for at in index.inputs)


def in_safe_order(updates: Sequence[tuple[Row, Row]], indexes: Sequence[IndexEntries]) -> Iterator[Step]:
    """Yield each update after those whose old entries it takes.  One update of each cycle is split."""
    if len(updates) == 1:
        yield updates[0]
        return
    if any(index.index.exclusion for index in indexes):
        # Entries do not tell which rows conflict under EXCLUDE.
        yield from [*[(old, None) for old, _ in updates], *[(None, new) for _, new in updates]]
        return
    holders = {key: number for number, (old, _) in enumerate(updates) for key in _keys(old, indexes)}
    waits_for = {number: {holders.get(key, number) for key in _keys(new, indexes)} - {number} for number, (_, new) in enumerate(updates)}
    takers: dict[int, list[int]] = {}
    for number, others in waits_for.items():
        for other in sorted(others):
            takers.setdefault(other, []).append(number)
    ready, split = deque([number for number, others in waits_for.items() if not others]), list[Row]()
    unvisited = (number for number in range(len(updates)) if number in waits_for)
    while waits_for:
        if ready:
            number = ready.popleft()
            yield updates[number]
        else:
            number = next(unvisited)
            yield updates[number][0], None
            split.append(updates[number][1])
        del waits_for[number]
        for taker in [each for each in takers.get(number, ()) if each in waits_for]:
            waits_for[taker].remove(number)
            ready += [] if waits_for[taker] else [taker]
    yield from ((None, new) for new in split)


def _keys(row: Row, indexes: Sequence[IndexEntries]) -> list[bytes]:
    return [index.rows.key(entry) for index in indexes for entry in index.entries(row)]
