"""Reads the rows of a table, by key or by scanning spans, from its primary key or through an index.

    whole keys   get ────────────────────────────────────────┐
    spans        scan some rows, then up to four times as many ──┴─▶ of an index that lacks columns: get the rows ─▶ conditions
                 a skipped column: first find its values, one request each
    a search     the next keys from inverted indexes ─▶ get the rows ─▶ conditions

Invariants:
- The transaction records what a scan has read, also of an index.  So a concurrent insert of a matching row is a conflict.
- An ordered scan gives its rows in key order, also if they lie in several spans or buckets.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, TypeAlias

from dsdb.sql.execute.operators.batching import BATCHED
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.inverted_search import InvertedSearch
from dsdb.sql.execute.operators.matching_rows import lock_ahead, lock_matching
from dsdb.sql.execute.operators.nearest import compile_nearest
from dsdb.sql.execute.operators.read_ahead import reading_ahead
from dsdb.sql.execute.operators.run import ALL, BATCH_ROWS_MAX, Consumer, Producer, Run, give
from dsdb.sql.execute.operators.steps import filtering
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.plan.access.spans import SPANS_MAX
from dsdb.sql.plan.operators import ReadPresent, Scan
from dsdb.sql.plan.tree.scans import LOOKUP_COST, SKIP_COST
from dsdb.sql.ports.transactions import LockStrength, SpanScan
from dsdb.sql.resources.worker_thread import BYTES_MAX, run_in_thread
from dsdb.sql.session.context.counts import ScanCounter
from dsdb.sql.table.inverted.operator_class import EVERYTHING
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span, key_after

FILTERED_ROWS_MIN = 32
"""A scan whose conditions keep few rows reads at least this many at first."""
MARGIN_ROWS_MAX = 32
"""Rows that the first request reads beyond an estimate."""
BATCHED_ROWS_MAX = 64
"""Rows that a run among others (`batching`) reads at first."""
SPAN_ROWS_MIN = 16
"""Least share of a batch for each of several spans."""
SPANS_AT_ONCE = 64
BYTES_OF_ROW = 256
"""This many bytes of values cost as much as a row."""

_ReadNext: TypeAlias = Callable[[list[Any], int, Run], Awaitable[tuple[list[bytes], list[Any]]]]
_value_of = itemgetter(1)


def compile_scan(scan: Scan, compile_: Compile, count_read: Callable[[int], None] | None = None) -> Producer:
    """Compile a scan.  count_read: is told how many rows or entries it reads from spans."""
    if scan.nearest is not None:
        return compile_nearest(scan, scan.nearest, compile_)
    compiled = _CompiledScan(scan, compile_, count_read)
    return compiled.by_search if scan.search else reading_ahead(scan, compiled.by_keys if scan.access.is_point else compiled.by_spans)


def compile_read_present(present: ReadPresent, compile_: Compile) -> Producer:
    """Compile a read of the present.  So access that a deleted row gave ends immediately, as after REVOKE."""
    source = compile_(present.source)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        now = run.fork()
        now.execution = run.present()
        now.reader = now.execution.txn
        return await source(now, consume, wanted)

    return produce


def _counter_of(scan: Scan) -> ScanCounter:
    if scan.search is not None:
        return ScanCounter(scan.table, scan.search.indexes)
    if scan.index is not None:
        return ScanCounter(scan.table, [scan.index.index], is_covering=scan.is_covering)
    return ScanCounter(scan.table, [scan.table.primary] if scan.access.is_narrowed or scan.is_ordered else ())


class _CompiledScan:
    def __init__(self, scan: Scan, compile_: Compile, count_read: Callable[[int], None] | None) -> None:
        self._scan, self._count_read = scan, count_read
        self._entries = rows_of(scan.access.table)
        """The codec of the rows or entries in the spans."""
        self._rows = rows_of(scan.table)
        self._decode = (self._entries if scan.is_covering else self._rows).decoder(scan.wanted)
        self._row_key = None if scan.index is None or scan.is_covering else picker(scan.index.row_key)
        self._decode_entry = self._entries.decode
        if scan.index is not None and not scan.entry_conditions:
            self._decode_entry = self._entries.decoder(scan.index.row_key)
        self._keys, self._one_span = scan.access.key_finder(), scan.access.span_finder()
        self._counter = _counter_of(scan)
        self._has_array = scan.access.has_array
        self._passing = filtering(scan.conditions, scan.columns, compile_) if scan.conditions else None
        self._entry_tests = [compile_scalar(each, scan.index.columns) for each in scan.entry_conditions] if scan.index else []

    async def by_keys(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the rows at whole keys.  Up to SPANS_MAX of them cost nothing, because the engine would not read them faster."""
        if self._has_array:
            self._spend_on_list(run)
        keys = await run_in_thread(self._keys, run.values) if run.meter.is_heavy else self._keys(run.values)
        if not keys:
            return wanted
        if self._scan.lock is None:
            stored = await run.reader.get(keys)
        else:
            execution, strength = run.execution, self._scan.strength
            if self._scan.is_for_write and execution.next_parameters and not (execution.is_weak and self._passing):
                await lock_ahead(execution, self._keys, deletes=strength is LockStrength.UPDATE)
            if execution.is_weak:
                match = partial(self._matching, run)
                matching = await lock_matching(execution, keys, match, strength, self._scan.lock, has_conditions=bool(self._passing))
                if not self._scan.is_for_write:
                    execution.txn.rely_on_locks(matching, strength)
                self._counter.note(execution, 1, len(matching))
                return await give(list(matching.values()), run, consume, wanted)
            if self._scan.is_for_write:
                stored = await execution.get_for_update(keys, deletes=strength is LockStrength.UPDATE)
            else:
                # SKIP LOCKED gives no value for rows that others have locked.
                stored = [value for _, value in await execution.lock(keys, self._scan.lock, strength)]
                execution.txn.rely_on_locks([key for key, value in zip(keys, stored) if value is not None], strength)
        self._counter.note(run.execution, 1, len(stored) - stored.count(None))
        at = 0
        while True:
            part = stored[at : at + BATCH_ROWS_MAX]
            rows = self._decoded(part if self._row_key is None else await self._looked_up(part, run), run)
            if self._passing is not None:
                rows = await self._passing(rows, run)
            if rows:
                wanted = await consume(rows)
            at += BATCH_ROWS_MAX
            if at >= len(stored) or wanted <= 0:
                return wanted
            await run.pause()

    async def _matching(self, run: Run, stored: dict[bytes, bytes]) -> dict[bytes, Row]:
        """Return the rows that satisfy the conditions."""
        keys, found = list(stored), dict[bytes, Row]()
        for at in range(0, len(keys), BATCH_ROWS_MAX):
            if at:
                await run.pause()
            part = keys[at : at + BATCH_ROWS_MAX]
            rows = self._decoded([stored[key] for key in part], run)
            passing = set(map(id, rows if self._passing is None else await self._passing(rows, run)))
            found.update([(key, row) for key, row in zip(part, rows) if id(row) in passing])
        return found

    def _spend_on_list(self, run: Run) -> None:
        count = self._scan.access.count_prefixes(run.values)
        if count > SPANS_MAX:
            run.meter.spend(int(count * LOOKUP_COST))

    async def by_spans(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the rows of spans."""
        read: _ReadNext
        if self._one_span is not None and not run.meter.is_heavy:
            spans, read = list(self._one_span(run.values)), self._next
        else:
            spans, read = await self._all_spans(run)
        count, first_wanted, total = self._first_count(wanted, run), wanted, 0
        while spans and wanted > 0:
            stored, spans = await read(spans, count, run)
            self._counter.note(run.execution, 0 if total else 1, len(stored))
            rows = self._decoded(stored if self._row_key is None else await self._looked_up(stored, run), run)
            if self._passing is not None:
                rows = await self._passing(rows, run)
            if rows:
                wanted = await consume(rows)
            total += len(stored)
            # Expect the consumer to need as many rows for each further one as so far, but let the total grow by half at least.
            needed = wanted * total // (first_wanted - wanted) if wanted < first_wanted else ALL
            count = min(max(needed + needed // 4, total // 2, SPAN_ROWS_MIN // 2), 4 * count, 4 * BATCH_ROWS_MAX)
        return wanted

    async def _all_spans(self, run: Run) -> tuple[list[Any], _ReadNext]:
        """Return the spans, and the function that reads them."""
        scan = self._scan
        if self._has_array:
            self._spend_on_list(run)
        access = scan.access if scan.access.skipped is None else scan.access.with_skipped(await self._skipped_values(run))
        find = partial(access.sorted_spans, merged=scan.merged) if scan.is_ordered else access.spans
        spans: list[Any] = list(await run_in_thread(find, run.values) if run.meter.is_heavy else find(run.values))
        if not scan.is_ordered:
            return spans, self._next
        if (scan.merged or self._entries.buckets) and len(spans) > 1:
            return spans, self._merged
        return [span for _, span in (reversed(spans) if scan.is_backwards else spans)], self._next

    def _first_count(self, wanted: int, run: Run) -> int:
        """Return how many rows to read first.  An estimate gets a margin, because a second request costs as much as some dozen rows."""
        if wanted >= ALL // 2:
            return BATCHED_ROWS_MAX if run.reader is BATCHED else BATCH_ROWS_MAX
        count = max(wanted, self._scan.first_rows)
        if self._passing is not None:
            count = max(count, min(int(wanted / max(self._scan.share, 1 / FILTERED_ROWS_MIN) ** 2) + 2, FILTERED_ROWS_MIN))
        count += min((count - wanted) // 4, MARGIN_ROWS_MAX)
        return min(count, BATCHED_ROWS_MAX if run.reader is BATCHED else 4 * BATCH_ROWS_MAX)

    async def by_search(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the rows that inverted indexes find."""
        path, table = self._scan.search, self._rows
        assert path is not None, "of a scan with a search"
        need = await run_in_thread(path.need, run.values) if run.meter.is_heavy else path.need(run.values)
        if need == EVERYTHING:
            return await self.by_spans(run, consume, wanted)
        if not (spans := self._scan.access.spans(run.values)):
            return wanted
        search, count = InvertedSearch(need, table.columns_within(Span(spans[0].start, spans[-1].end)), run), max(wanted, SPAN_ROWS_MIN)
        await search.begin()
        self._counter.note(run.execution, 1, 0)
        while wanted > 0 and not search.is_done:
            found = await search.next_rows(wanted)
            run.meter.expect(int(min(len(found), wanted) * LOOKUP_COST))
            while found and wanted > 0:
                count = min(count, BATCH_ROWS_MAX)
                keys, found, count = list(map(table.key_with_columns, found[:count])), found[count:], 4 * count
                if run.meter.spend(int(len(keys) * LOOKUP_COST)):
                    await run.pause()
                rows = self._decoded(await run.reader.get(keys), run)
                self._counter.note(run.execution, 0, len(rows))
                if self._passing is not None:
                    rows = await self._passing(rows, run)
                if rows:
                    wanted = await consume(rows)
        return wanted

    async def _read(self, spans: Iterable[Span], limit: int, run: Run) -> list[list[tuple[bytes, bytes]]]:
        found = await run.reader.scan_many([SpanScan(span, limit, self._scan.is_backwards) for span in spans])
        count = sum(map(len, found))
        if self._count_read is not None:
            self._count_read(count)
        if run.meter.spend(count + len(found) - 1):
            await run.pause()
        return found

    async def _skipped_values(self, run: Run) -> list[Datum]:
        """Return the distinct values of the skipped column, among the keys that begin with the values of the columns before it."""
        access, entries, values = self._scan.access, self._entries, []
        for prefix in access.prefixes(run.values):
            position, left = entries.key_positions[len(prefix)], entries.key_codec.span_of_prefix(prefix, entries.prefix)
            while not left.is_empty and (pairs := (await self._read([left], 1, run))[0]):
                run.meter.spend(int(SKIP_COST))
                values.append(entries.decode(pairs[0][1])[position])
                own = entries.key_codec.span_of_prefix((*prefix, values[-1]), entries.prefix)
                left = Span(left.start, own.start) if self._scan.is_backwards else Span(own.end, left.end)
        return values

    async def _next(self, spans: list[Any], count: int, run: Run) -> tuple[list[bytes], list[Any]]:
        """Read about `count` values from the first spans.  Return them, and the spans that are left."""
        if len(spans) == 1:
            (pairs,) = await self._read(spans, count, run)
            return list(map(_value_of, pairs)), [self._after(spans[0], pairs[-1][0])] if len(pairs) == count else []
        first = spans[: min(SPANS_AT_ONCE, count) if self._scan.is_ordered else SPANS_AT_ONCE]
        # Of two ordered spans, as those of `(a, b) > (1, 2)`, one mostly has all rows.
        limit = count if self._scan.is_ordered and len(first) == 2 else max(count // len(first), min(count, SPAN_ROWS_MIN))
        found = await self._read(first, limit, run)
        if self._scan.is_ordered:
            # The rows after a span that has more would come too early.
            found = found[: next((at + 1 for at, pairs in enumerate(found) if len(pairs) == limit), None)]
        left = [self._after(span, pairs[-1][0]) for span, pairs in zip(first, found) if len(pairs) == limit]
        return [value for pairs in found for _, value in pairs], left + spans[len(found) :]

    async def _merged(self, spans: list[Any], count: int, run: Run) -> tuple[list[bytes], list[Any]]:
        """Read the first `count` values of all `sorted_spans` together.  Return as `_next` does."""
        found = await self._read([span for _, span in spans], count, run)
        merged = [(key[spans[at][0] :], at, key, value) for at, pairs in enumerate(found) for key, value in pairs]
        merged.sort(reverse=self._scan.is_backwards)
        last = {at: key for _, at, key, _ in merged[:count]}
        left = [(offset, self._after(span, last[at]) if at in last else span) for at, (offset, span) in enumerate(spans) if found[at]]
        return [value for *_, value in merged[:count]], left if len(merged) >= count else []

    def _after(self, span: Span, key: bytes) -> Span:
        return Span(span.start, key) if self._scan.is_backwards else Span(key_after(key), span.end)

    async def _looked_up(self, entries: Sequence[bytes | None], run: Run) -> list[bytes | None]:
        """Return the stored rows for entries of an index."""
        key_of, row_key, decode = self._rows.key_of, self._row_key, self._decode_entry
        assert row_key is not None, "of an index that lacks columns"
        decoded = [decode(entry) for entry in entries if entry is not None]
        for holds in self._entry_tests:
            decoded = [entry for entry in decoded if holds(entry, run.values) is True]
        keys = [key_of(row_key(entry)) for entry in decoded]
        if not keys:
            return []
        run.meter.spend(int((len(keys) - 1) * LOOKUP_COST))
        return await run.reader.get(keys)

    def _decoded(self, stored: Sequence[bytes | None], run: Run) -> Sequence[Row]:
        """Return the rows of the values that exist."""
        values = list(filter(None, stored))
        size = sum(map(len, values))
        if size > BYTES_MAX:
            run.meter.spend(size // BYTES_OF_ROW)
            run.meter.is_heavy = run.meter.is_heavy or max(map(len, values)) > BYTES_MAX
        return list(map(self._decode, values))
