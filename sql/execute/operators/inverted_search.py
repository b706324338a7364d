"""Finds the rows whose entries in inverted indexes satisfy a need, in the order of their primary keys.

    read the first rows of every entry ─▶ choose leaders: the rarest entries of which each matching row has one
    ┌▶ take the leaders' next rows as candidates
    └─ read the other entries between the first and the last candidate, and drop the candidates that lack them

An entry is not read if that would cost more than testing the candidates.  So a frequent entry beside a rare one costs only its first rows.
A row is named by its key without the prefix of the table, which is also the end of its entries' keys.

Invariants:
- It gives each row that satisfies the need once, and perhaps some others.
- A row is left out only because of reads that the transaction records.  So a concurrent write that makes it match is a conflict.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import TypeAlias

from dsdb.sql.execute.operators.run import Run
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.table.inverted.operator_class import AtLeast, Between, Need
from dsdb.storage.keys import Span, key_after, prefix_end

FIRST_ROWS = 256
"""Rows of each entry that are read to tell rare entries from frequent ones."""
STEP_ROWS_MAX = 16_384
"""Rows of all leaders in one step."""
REQUEST_ROWS_MAX = 16_384
SPANS_AT_ONCE = 64
FIRST_ENTRIES = 3
"""Entries whose first rows are read in the first request.  Each further request has twice as many."""
RARE_ROWS_MAX = 4_096
"""If the leaders among the first entries have no more rows, it does not pay to look for rarer ones."""
TESTED_ROWS_MAX = 16
"""Up to this many candidates are tested without reading further entries.  Mostly they all match."""
UNREAD_WEIGHT = 10.0
"""An entry of which nothing was read is assumed to have this many times the rows of the leaders."""
ENTRIES_OF_ROW = 200
ENTRIES_OF_SPAN = 1_000
"""Reading this many keys of entries costs as much as reading and testing one row, and as beginning to read an entry."""
ENTRIES_OF_COST = 10
"""Reading this many keys has a cost of 1."""
DROPPED_SHARE_MIN = 0.1
"""Least share of the candidates that a further entry is expected to drop."""
_AMONG_MIN = 0.25
"""Stands for none of the rows of a rare entry among the first rows of another."""

_Entries: TypeAlias = bytes | Between


class _Postings:
    """The rows that have an entry, or one of several adjacent entries, as far as they have been read."""

    def __init__(self, entries: _Entries, within: tuple[bytes, bytes | None]) -> None:
        self.entries = entries
        self._first, end = (entries, prefix_end(entries)) if isinstance(entries, bytes) else entries
        """The prefix of its first keys.  The row's key follows that many bytes."""
        assert end is not None, "the keys of an index end"
        self.is_sorted = isinstance(entries, bytes)
        """Whether its keys are in the order of their rows."""
        low, high = within if self.is_sorted else (b"", None)
        self.rest = Span(self._first + low, end if high is None else self._first + high)
        """The keys that have not been read."""
        self.rows: list[bytes] = []
        """Read and not yet used.  They ascend if the keys are sorted or all read."""
        self.weight = 0.0
        """Estimate of the number of its rows, relative to those of other entries; in the end, to those of the leaders."""

    @property
    def is_complete(self) -> bool:
        """Whether all its keys have been read."""
        return self.rest.is_empty

    def add(self, pairs: Sequence[tuple[bytes, bytes]], end: bytes) -> None:
        """Take the result of a scan of `rest` up to `end`."""
        offset = len(self._first)
        self.rows += [key[offset:] for key, _ in pairs]
        self.rest = Span(end, self.rest.end)
        if self.is_complete and not self.is_sorted:
            self.rows = sorted(set(self.rows))

    def times(self, rarer: Iterable[Sequence[bytes]]) -> float:
        """Estimate how many times as many rows it has as other entries, from how many of their first rows lie among its own."""
        among = sum(bisect_right(rows, self.rows[-1]) for rows in rarer) if self.is_sorted and self.rows else 0
        return max(len(self.rows), FIRST_ROWS) / max(among, _AMONG_MIN)

    def skip_to(self, row: bytes) -> None:
        """Forget the rows before one, and do not read them."""
        del self.rows[: bisect_left(self.rows, row)]
        if self.is_sorted:
            self.rest = Span(max(self.rest.start, self._first + row), self.rest.end)

    def rest_until(self, row: bytes | None) -> Span:
        """Return the keys that must be read to know it up to a row, or to its end."""
        return self.rest if row is None or not self.is_sorted else Span(self.rest.start, min(self.rest.end, key_after(self._first + row)))

    def has_read(self, row: bytes) -> bool:
        """Tell whether it is known up to a row."""
        return self.is_complete or (self.is_sorted and self.rest.start > self._first + row)


class InvertedSearch:
    """One run of a search.  within: the least row that can match, and the end of these rows, or None."""

    def __init__(self, need: Need, within: tuple[bytes, bytes | None], run: Run) -> None:
        self._need, self._run = need, run
        self._postings = {entries: _Postings(entries, within) for entries in _leaves(need)}
        self._leaders: list[_Postings] = []
        self._others: list[_Postings] = []
        """The rarest first."""
        self._step_rows = FIRST_ROWS
        self.is_done = False

    async def begin(self) -> None:
        """Choose the leaders.  Raises OverBudgetError."""
        postings = list(self._postings.values())
        # Adjacent entries, such as trigrams, tend to have the same rows.
        unread, count = [*postings[::3], *postings[2::3], *postings[1::3]], FIRST_ENTRIES
        while True:
            await self._read(_incomplete(unread[:count]), FIRST_ROWS)
            unread = unread[count:]
            _weigh(postings)
            self._leaders = list(dict.fromkeys(self._cover(self._need)))
            if unread and count == FIRST_ENTRIES and len(self._leaders) == 1:
                await self._read(_incomplete(self._leaders), RARE_ROWS_MAX)
            if not unread or not _incomplete(self._leaders):
                break
            count *= 2
        leading = set(self._leaders)
        others = [each for each in postings if each not in leading]
        for each in others:
            rarer = [leader.rows for leader in self._leaders if leader.is_sorted]
            each.weight = 0.0 if each.is_complete else each.times(rarer) if each.rows else UNREAD_WEIGHT
        self._others = sorted(others, key=lambda each: each.weight)
        while unsorted := [each for each in self._leaders if not each.is_sorted and not each.is_complete]:
            await self._read(unsorted, REQUEST_ROWS_MAX)

    def _cover(self, need: Need) -> list[_Postings]:
        """Return rare entries of which each row that satisfies a need has one."""
        if not isinstance(need, AtLeast):
            return [self._postings[need]]
        covers = sorted(map(self._cover, need.parts), key=lambda cover: sum(each.weight for each in cover))
        return list(chain.from_iterable(covers[: len(covers) - need.least + 1]))

    async def next_rows(self, wanted: int) -> list[bytes]:
        """Return the next rows, perhaps none.  wanted: about how many the reader needs.  Raises OverBudgetError."""
        limit = max(min(max(self._step_rows, wanted), STEP_ROWS_MAX) // max(len(self._leaders), 1), FIRST_ROWS)
        self._step_rows *= 4
        await self._read([each for each in self._leaders if not each.is_complete and len(each.rows) <= limit // 2], limit)
        last = min([each.rows[-1] for each in self._leaders if not each.is_complete], default=None)
        self.is_done = last is None
        known: dict[_Entries, set[bytes]] = {}
        for each in self._leaders:
            count = len(each.rows) if last is None else bisect_right(each.rows, last)
            known[each.entries], each.rows = set(each.rows[:count]), each.rows[count:]
        candidates = set[bytes]().union(*known.values())
        return sorted(await self._narrowed(candidates, known)) if candidates else []

    async def _narrowed(self, candidates: set[bytes], known: dict[_Entries, set[bytes]]) -> set[bytes]:
        """Drop candidates by the other entries: by one, then by two more, then by four."""
        first, last = min(candidates), max(candidates)
        leading, waiting, count, dropped = len(candidates), self._others, 1, 1.0
        while True:
            for each in self._others:
                if each.entries not in known and each.has_read(last):
                    each.skip_to(first)
                    known[each.entries] = candidates.intersection(each.rows)
            before, candidates = len(candidates), _matching(self._need, candidates, known)
            if count > 1:
                dropped = max(1 - len(candidates) / before, DROPPED_SHARE_MIN)
            limit = int(len(candidates) * dropped * ENTRIES_OF_ROW) - ENTRIES_OF_SPAN
            waiting = [each for each in waiting if each.entries not in known and each.weight * leading < limit]
            if not waiting or len(candidates) <= TESTED_ROWS_MAX:
                return candidates
            some, waiting, count = waiting[:count], waiting[count:], 2 * count
            for each in some:
                if each.is_sorted:
                    each.skip_to(first)
            await self._read_until(some, last, limit)

    async def _read_until(self, postings: Sequence[_Postings], last: bytes, limit: int) -> None:
        """Read entries up to a row.  Give up those that have more than `limit` rows there."""
        while postings := [each for each in postings if not each.has_read(last) and len(each.rows) < limit]:
            await self._read(postings, min(limit, REQUEST_ROWS_MAX), last)

    async def _read(self, postings: Sequence[_Postings], limit: int, last: bytes | None = None) -> None:
        """Read the next rows of entries, up to `last` if it is given."""
        at_once = min(max(REQUEST_ROWS_MAX // limit, 1), SPANS_AT_ONCE)
        for begin in range(0, len(postings), at_once):
            some = postings[begin : begin + at_once]
            spans = [each.rest_until(last) for each in some]
            found = await self._run.reader.scan_many([SpanScan(span, limit, only_keys=True) for span in spans])
            for each, span, pairs in zip(some, spans, found):
                each.add(pairs, key_after(pairs[-1][0]) if len(pairs) == limit else span.end)
            if self._run.meter.spend(len(some) + sum(map(len, found)) // ENTRIES_OF_COST):
                await self._run.pause()


def _incomplete(postings: Iterable[_Postings]) -> list[_Postings]:
    return [each for each in postings if not each.is_complete]


def _leaves(need: Need) -> Iterator[_Entries]:
    if isinstance(need, AtLeast):
        for part in need.parts:
            yield from _leaves(part)
    else:
        yield need


def _weigh(postings: Sequence[_Postings]) -> None:
    """Estimate the sizes of entries from their first rows."""
    begun = [each.rows for each in postings if each.is_sorted and each.rows and not each.is_complete]
    rarest = max(begun, key=lambda rows: rows[-1], default=[])
    for each in postings:
        each.weight = len(each.rows) if each.is_complete else 2 * max(len(rarest), FIRST_ROWS) * each.times([rarest])


def _matching(need: Need, candidates: set[bytes], known: Mapping[_Entries, set[bytes]]) -> set[bytes]:
    """Return the candidates that may satisfy a need.  known: the rows of some entries."""
    if not isinstance(need, AtLeast):
        return candidates & known[need] if need in known else candidates
    if need.least == len(need.parts):
        for part in need.parts:
            candidates = _matching(part, candidates, known)
        return candidates
    found = [_matching(part, candidates, known) for part in need.parts]
    narrowed = [each for each in found if each is not candidates]
    least = need.least - (len(found) - len(narrowed))
    if least <= 1:
        return candidates if least <= 0 else set[bytes]().union(*narrowed)
    return {row for row, count in Counter(chain.from_iterable(narrowed)).items() if count >= least}
