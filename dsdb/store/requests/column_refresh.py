"""Refreshes cached columns after writes pause, so that the next query need not merge and decode them.

    query ── note ─▶ span, columns      writes outdate some segments of the span in the column cache
                                        most of these are quiet since the last look ─▶ scan the span, drop the rows: the cache is current

Invariants:
- A refresh only fills the cache.  Readers check what they find there as always (`storage.columnar.caches.column_cache`).
- Without further queries, a span is refreshed REFRESHES_MAX times on average.
"""

from collections import OrderedDict
from collections.abc import Mapping
from functools import partial
from typing import NoReturn

import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.load_control import Pacing
from dsdb.scheduler import turn
from dsdb.storage.columnar.scans.duckdb_scan import SpanRows
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.columnar.scans.regions import NO_WRITES
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.engine.cache_misses import Place
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.storage.versions import IntentsFoundError, View
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

LOOK_S = 0.5
"""Interval between looks; a segment without a write in it is quiet."""
SPANS_MAX = 256
"""Spans to look at; the least recently queried go first."""
REFRESH_SHARE = 0.2
"""Share of the time that refreshes may take while statements run."""
REFRESHES_MAX = 3
"""Refreshes of each segment between queries: after some updates, and again after these were folded into new blocks."""


class _QueriedSpan:
    """A span that queries have read."""

    def __init__(self, span: Span, columns: Columns) -> None:
        self.span = span
        self.columns = columns
        """All columns that queries read since the first query after the last refresh."""
        self.looked_at = 0
        """The write number at the last look."""
        self.refreshed = 0
        """Segments that were refreshed since the last query."""
        self.done_at = -1
        """The write number when there was last nothing to do."""


class ColumnRefresh:
    """Refreshes the column cache of one store."""

    def __init__(self, context: StoreContext, replicas: Mapping[RangeId, Replica]) -> None:
        self._context = context
        self._replicas = replicas
        self._queried: OrderedDict[tuple[RangeId, Span], _QueriedSpan] = OrderedDict()
        """The least recently queried first."""
        self._has_come = trio.Event()
        self.spans = 0
        """Spans refreshed since the start."""

    def note(self, range_id: RangeId, span: Span, columns: Columns) -> None:
        """Note what a query reads."""
        key = range_id, span
        queried = self._queried.get(key)
        if queried is None:
            self._queried[key] = _QueriedSpan(span, columns)
            self._has_come.set()
            if len(self._queried) > SPANS_MAX:
                self._queried.popitem(last=False)
            return
        self._queried.move_to_end(key)
        queried.columns = columns if queried.refreshed else _both(queried.columns, columns)
        queried.refreshed = 0

    async def run(self) -> NoReturn:
        """Refresh until cancelled."""
        while True:
            if not self._queried:
                self._has_come = trio.Event()
                await self._has_come.wait()
            await trio.sleep(LOOK_S)
            for (range_id, span), queried in list(self._queried.items()):
                replica = self._replicas.get(range_id)
                if replica is None or replica.is_destroyed or replica.damage is not None:
                    self._queried.pop((range_id, span), None)
                elif self._is_due(queried):
                    await self._context.tasks.attempt("rereading", f"range {range_id}", self._read, range_id, span, queried.columns)

    def _is_due(self, queried: _QueriedSpan) -> bool:
        """Tell whether cached columns of a span are outdated, and most of the outdated segments are quiet."""
        cache = self._context.column_cache
        last, queried.looked_at = queried.looked_at, cache.writes.number
        if queried.done_at == queried.looked_at:
            return False
        rows: SpanRows | None = cache.span(queried.span)
        cover = None if rows is None else rows.cover
        if cover is None or queried.refreshed > REFRESHES_MAX * len(cover.segments) or cover.last_write <= cover.as_of:
            queried.done_at = queried.looked_at
            return False
        outdated = [segment for segment in cover.segments if not cache.is_current(segment)]
        written = sum(last < segment.last_write <= queried.looked_at for segment in outdated)
        if 2 * written > len(outdated):
            return False
        queried.refreshed += max(len(outdated) - written, 1)
        return True

    async def _read(self, range_id: RangeId, span: Span, columns: Columns) -> None:
        """Scan a span as it is now, which fills the cache."""
        context = self._context
        scan = context.open_scan(span, View(MAX_TIMESTAMP), has_blocks=True)
        # No cache keeps large values, so none is read.
        scan.has_references, columns = True, columns._replace(unexpanded=frozenset([column.column_id for column in columns.target]))
        scan.on_unreadable = lambda error: context.on_unreadable(range_id, error)
        try:
            with scan:
                began, loaded = context.clock.now(), set[Place]()
                step = partial(next, scan.tables(columns, NO_WRITES), None)
                while scan.disk.guard.attempt(step, loaded) is not None:
                    if scan.missed:
                        await scan.disk.load(scan.missed, loaded)
                        scan.missed.clear()
                    await context.traffic.rest(Pacing(share=REFRESH_SHARE), context.clock.now() - began)
                    await turn(is_long=True)
                    began = context.clock.now()
                self.spans += 1
        except IntentsFoundError, KvError:
            # A transaction writes there, or the span is unreadable, which the store notes itself.
            return


def _both(one: Columns, other: Columns) -> Columns:
    """Return the union of the columns of two scans of a table."""
    target: dict[int, LayoutColumn] = {column.column_id: column for column in (*one.target, *other.target)}
    if len(target) == len(one.target) and one.layouts.keys() >= other.layouts.keys():
        return one
    return other._replace(target=tuple(target.values()), layouts={**one.layouts, **other.layouts})
