"""Answers many lookups of a neighbour, such as `WHERE id < $1 ORDER BY id DESC LIMIT 1`, with one scan if their keys lie close together.

    keys      1  2  3  4  5  6  7  8  9 … 90
    lookups      ▲  ▲     ▲     ▲         ▲       one scan from the first of them answers four, and the last gets a scan of its own

Beginning a scan costs as much as some dozen rows.  Each attempt shows how many rows lie between two lookups, and so sizes the next one.

Invariants:
- The common scan stays within the span of one of the lookups.
- Once the keys have turned out to be far apart, the statement makes no further attempt.
"""

from bisect import bisect_left
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

from dsdb.sql.execute.operators.run import Run
from dsdb.sql.plan.tree.scans import SPAN_COST
from dsdb.sql.ports.transactions import SpanScan

LOOKUPS_MIN = 32
"""Fewer lookups are not worth a further request."""
GAP_FIRST, GAP_MAX = 2, 16
"""Rows for each lookup that the first attempt reads, and the most with which a common scan is cheaper."""
ANSWERED_MIN = 4
"""An attempt that answers fewer lookups is the last, also if its rows were few because they are large."""
ROWS_MAX = 1_024
"""Of a common scan."""

Pairs: TypeAlias = Sequence[tuple[bytes, bytes]]


class Neighbours:
    """The lookups of one scan in a plan.

    fitting: returns how many of some rows fit into one request.  count_read: is told the rows that are read beyond the answers.
    """

    def __init__(self, fitting: Callable[[int, Run], int], count_read: Callable[[int], None] | None) -> None:
        self._fitting, self._count_read = fitting, count_read

    async def read(self, scans: Sequence[SpanScan], run: Run) -> Sequence[Pairs]:
        """Do what `Reader.scan_many` does."""
        gap = run.shared.get(self, GAP_FIRST)
        if len(scans) < LOOKUPS_MIN or gap > GAP_MAX or not _differ_only_in_beginning(scans):
            return await _each_alone(scans, run)
        first = max(scans, key=lambda scan: scan.span.end) if scans[0].reverse else min(scans, key=lambda scan: scan.span.start)
        limit = self._fitting(min(gap * len(scans) + (first.limit or ROWS_MAX), ROWS_MAX), run)
        [pairs] = await run.reader.scan_many([first._replace(limit=limit)])
        found = _answers(scans, pairs, is_whole=len(pairs) < limit)
        answered = [each for each in found if each is not None]
        if len(answered) < len(scans):
            run.shared[self] = len(pairs) // len(answered) + 1 if len(answered) >= ANSWERED_MIN else GAP_MAX + 1
        run.meter.spend(len(pairs))
        if self._count_read is not None:
            self._count_read(max(len(pairs) - sum(map(len, answered)), 0))
        rest = [scan for scan, own in zip(scans, found) if own is None]
        others = iter(await _each_alone(rest, run) if rest else ())
        return [next(others) if own is None else own for own in found]


def _each_alone(scans: Sequence[SpanScan], run: Run) -> Awaitable[Sequence[Pairs]]:
    run.meter.spend(int(len(scans) * SPAN_COST))
    return run.reader.scan_many(scans)


def _differ_only_in_beginning(scans: Sequence[SpanScan]) -> bool:
    return len({(scan.span.start if scan.reverse else scan.span.end, *scan[1:]) for scan in scans}) == 1


def _answers(scans: Sequence[SpanScan], pairs: Pairs, *, is_whole: bool) -> list[Pairs | None]:
    """Return the first rows of each scan among those of the longest; None where they may go on.  is_whole: that has reached its end."""
    keys, found = sorted([key for key, _ in pairs]), list[Pairs | None]()
    for scan in scans:
        at = len(keys) - bisect_left(keys, scan.span.end) if scan.reverse else bisect_left(keys, scan.span.start)
        end = len(pairs) + 1 if scan.limit is None else at + scan.limit
        found.append(pairs[at:end] if is_whole or end <= len(pairs) else None)
    return found
