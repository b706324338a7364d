"""Reads the rows of a table, by key or by scanning spans, from its primary key or through an index.

    whole keys   get ────────────────────────────────────────┐
    spans        scan some rows, then up to four times as many ──┴─▶ of an index that lacks columns: get the rows ─▶ conditions
                 a skipped column: first find its values, one request each
    a search     the next keys from inverted indexes ─▶ get the rows ─▶ conditions

Invariants:
- The transaction records what a scan has read, also of an index.  So a concurrent insert of a matching row is a conflict.
- An ordered scan gives its rows in key order, also if they lie in several spans or buckets.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from functools import partial
from itertools import compress
from operator import itemgetter
from typing import Any, TypeAlias

from dsdb.sql.execute.operators.batching import BATCHED
from dsdb.sql.execute.operators.inverted_search import InvertedSearch
from dsdb.sql.execute.operators.matching_rows import lock_ahead, lock_matching, present
from dsdb.sql.execute.operators.nearest import compile_nearest
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.read_ahead import write_read_ahead
from dsdb.sql.execute.operators.row_loops import Decode, write_conditions
from dsdb.sql.execute.operators.run import ALL, BATCH_ROWS_MAX, Consumer, Producer, Run
from dsdb.sql.execute.operators.steps import filtered, filtering
from dsdb.sql.ir.evaluate import ScalarWriter
from dsdb.sql.plan.access.index_paths import IndexPath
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
from dsdb.storage.python_source import Source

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
KeyFinder: TypeAlias = Callable[[Sequence[Datum]], list[bytes]]
_value_of = itemgetter(1)


def write_scan(scan: Scan, pipeline: Pipeline, flow: Flow, count_read: Callable[[int], None] | None = None) -> None:
    """Write a scan.  count_read: is told how many rows or entries it reads from spans."""
    if scan.nearest is not None:
        pipeline.push(compile_nearest(scan, scan.nearest, pipeline.compile), scan.columns, flow)
        return
    reader, source = ScanReader(scan, count_read), pipeline.source
    if scan.lock is not None and scan.search is None and scan.access.is_point:
        rows = source.assign(f"await {source.bind(_LockingScan(scan, reader, pipeline.compile).rows, 'locked')}(run)", "rows")
        pipeline.give(Batch(rows, scan.columns), flow, is_short=scan.access.is_single)
        return
    passing = filtered(scan.conditions, scan.columns, pipeline, flow)

    def decode(batch: Batch) -> None:
        source.line(f"if sum(map(len, {batch.items})) > {BYTES_MAX}: {source.bind(note_large, 'note_large')}({batch.items}, run)")
        passing.take(batch.then(Decode(reader.decode, scan.columns)))

    decoding = Flow(decode, flow.wanted, None if scan.entry_conditions else passing.skipped)
    if scan.search is not None:
        pipeline.push(partial(reader.by_search, pipeline.compile.producer(partial(_write_spans, reader))), (), decoding)
        return
    write_read_ahead(scan, pipeline)
    (_write_keys if scan.access.is_point else _write_spans)(reader, pipeline, decoding)


def _write_keys(reader: ScanReader, pipeline: Pipeline, flow: Flow) -> None:
    """Write the read of whole keys.  The consumer gets stored rows."""
    source, access = pipeline.source, reader.scan.access
    own, find = source.bind(reader, "scan"), source.bind(access.key_finder(), "keys")
    keys = source.assign(
        f"await {own}.many_keys({find}, run)" + ("" if access.has_array else f" if run.meter.is_heavy else {find}(run.values)")
    )
    with source.block(f"if {keys}"):
        stored = source.assign(f"[*filter(None, await run.reader.get({keys}))]", "stored")
        source.line(f"{own}.counter.note(run.execution, 1, len({stored}))")
        rows = Flow(lambda batch: _write_lookup(reader, batch.items, pipeline, flow), flow.wanted)
        pipeline.give(Batch(stored, ()), rows, is_short=access.is_single)


def _write_spans(reader: ScanReader, pipeline: Pipeline, flow: Flow) -> None:
    """Write the read of spans.  The consumer gets stored rows."""
    source, wanted = pipeline.source, flow.wanted
    own, spans, read, stored = source.bind(reader, "scan"), source.local("spans"), source.local("read"), source.local("stored")
    find = reader.scan.access.span_finder()
    one_span = "" if find is None else f" if run.meter.is_heavy else ({source.bind(find, 'span')}(run.values), {own}.next)"
    source.line(f"{spans}, {read} = await {own}.all_spans(run){one_span}")
    count, first_wanted, total = (
        source.assign(f"{own}.first_count({wanted}, run)", "count"),
        source.assign(wanted),
        source.assign("0", "total"),
    )
    with source.block(f"while {spans} and {wanted} > 0"):
        source.line(f"{stored}, {spans} = await {read}({spans}, {count}, run)")
        source.line(f"{own}.counter.note(run.execution, 0 if {total} else 1, len({stored}))")
        source.line(f"{total} += len({stored})")
        if flow.skipped is not None:
            dropped = source.assign(f"min({flow.skipped}, len({stored}))", "dropped")
            source.line(f"{stored}, {flow.skipped}, {wanted} = {stored}[{dropped}:], {flow.skipped} - {dropped}, {wanted} - {dropped}")
        _write_lookup(reader, stored, pipeline, flow)
        source.line(f"if {spans}: {count} = {source.bind(_next_count, 'next_count')}({count}, {total}, {first_wanted}, {wanted})")


def _write_lookup(reader: ScanReader, stored: str, pipeline: Pipeline, flow: Flow) -> None:
    """Write the code that gives stored rows, or fetches those of some entries of an index that lacks columns."""
    if reader.row_keys is not None:
        stored = pipeline.source.assign(f"await {pipeline.bind(reader.looked_up, 'looked_up')}({stored}, run)", "stored")
    flow.take(Batch(stored, ()))


def _next_count(count: int, total: int, first_wanted: int, wanted: int) -> int:
    """Expect the consumer to need as many rows for each further one as so far, but let the total grow by half at least."""
    needed = wanted * total // (first_wanted - wanted) if wanted < first_wanted else ALL
    return min(max(needed + needed // 4, total // 2, SPAN_ROWS_MIN // 2), 4 * count, 4 * BATCH_ROWS_MAX)


def note_large(stored: Sequence[bytes], run: Run) -> None:
    """Count the work for stored rows that together have more than BYTES_MAX.  One of that size makes the run heavy."""
    run.meter.spend(sum(map(len, stored)) // BYTES_OF_ROW)
    run.meter.is_heavy = run.meter.is_heavy or max(map(len, stored)) > BYTES_MAX


def compile_read_present(present: ReadPresent, compile_: Compiler) -> Producer:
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


class ScanReader:
    """The reads of a scan, which its generated code calls."""

    def __init__(self, scan: Scan, count_read: Callable[[int], None] | None = None) -> None:
        self.scan, self._count_read = scan, count_read
        self._entries = rows_of(scan.access.table)
        """The codec of the rows or entries in the spans."""
        self._rows = rows_of(scan.table)
        self.decode = (self._entries if scan.is_covering else self._rows).decoder(scan.wanted)
        self.row_keys = None if scan.index is None or scan.is_covering else self._compile_row_keys(scan.index)
        """Returns the keys of the rows for some entries that the conditions on entries keep."""
        self.counter = _counter_of(scan)
        self._has_array = scan.access.has_array

    def _compile_row_keys(self, index: IndexPath) -> Callable[[Sequence[bytes], Sequence[Datum]], list[bytes]]:
        conditions, source = self.scan.entry_conditions, Source("row_keys", "entries, parameters")
        decode = source.bind(self._entries.decode if conditions else self._entries.decoder(index.row_key), "decode")
        source.line("keys = []")
        with source.block(f"for entry in map({decode}, entries)"):
            write_conditions(ScalarWriter(source, [("entry", index.columns)]), conditions)
            source.line(f"keys.append({source.bind(self._rows.key_of, 'key')}({source.bind(picker(index.row_key), 'pick')}(entry)))")
        source.line("return keys")
        function: Callable[[Sequence[bytes], Sequence[Datum]], list[bytes]] = source.function()
        return function

    async def many_keys(self, keys: KeyFinder, run: Run) -> list[bytes]:
        """Return whole keys, of any number and size.  Up to SPANS_MAX cost nothing, because the engine would not read them faster."""
        if self._has_array:
            self._spend_on_list(run)
        return await run_in_thread(keys, run.values) if run.meter.is_heavy else keys(run.values)

    def _spend_on_list(self, run: Run) -> None:
        count = self.scan.access.count_prefixes(run.values)
        if count > SPANS_MAX:
            run.meter.spend(int(count * LOOKUP_COST))

    async def all_spans(self, run: Run) -> tuple[list[Any], _ReadNext]:
        """Return the spans, and the function that reads them."""
        scan = self.scan
        if self._has_array:
            self._spend_on_list(run)
        access = scan.access if scan.access.skipped is None else scan.access.with_skipped(await self._skipped_values(run))
        find = partial(access.sorted_spans, merged=scan.merged) if scan.is_ordered else access.spans
        spans: list[Any] = list(await run_in_thread(find, run.values) if run.meter.is_heavy else find(run.values))
        if not scan.is_ordered:
            return spans, self.next
        if (scan.merged or self._entries.buckets) and len(spans) > 1:
            return spans, self._merged
        return [span for _, span in (reversed(spans) if scan.is_backwards else spans)], self.next

    def first_count(self, wanted: int, run: Run) -> int:
        """Return how many rows to read first.  An estimate gets a margin, because a second request costs as much as some dozen rows."""
        if wanted >= ALL // 2:
            return BATCHED_ROWS_MAX if run.reader is BATCHED else BATCH_ROWS_MAX
        count = max(wanted, self.scan.first_rows)
        if self.scan.conditions:
            count = max(count, min(int(wanted / max(self.scan.share, 1 / FILTERED_ROWS_MIN) ** 2) + 2, FILTERED_ROWS_MIN))
        count += min((count - wanted) // 4, MARGIN_ROWS_MAX)
        return min(count, BATCHED_ROWS_MAX if run.reader is BATCHED else 4 * BATCH_ROWS_MAX)

    async def by_search(self, by_spans: Producer, run: Run, consume: Callable[[Any], Awaitable[int]], wanted: int) -> int:
        """Give the stored rows that inverted indexes find."""
        path, table = self.scan.search, self._rows
        assert path is not None, "of a scan with a search"
        need = await run_in_thread(path.need, run.values) if run.meter.is_heavy else path.need(run.values)
        if need == EVERYTHING:
            return await by_spans(run, consume, wanted)
        if not (spans := self.scan.access.spans(run.values)):
            return wanted
        search, count = InvertedSearch(need, table.columns_within(Span(spans[0].start, spans[-1].end)), run), max(wanted, SPAN_ROWS_MIN)
        await search.begin()
        self.counter.note(run.execution, 1, 0)
        while wanted > 0 and not search.is_done:
            found = await search.next_rows(wanted)
            run.meter.expect(int(min(len(found), wanted) * LOOKUP_COST))
            while found and wanted > 0:
                count = min(count, BATCH_ROWS_MAX)
                keys, found, count = list(map(table.key_with_columns, found[:count])), found[count:], 4 * count
                if run.meter.spend(int(len(keys) * LOOKUP_COST)):
                    await run.pause()
                stored = list(filter(None, await run.reader.get(keys)))
                self.counter.note(run.execution, 0, len(stored))
                wanted = await consume(stored)
        return wanted

    async def _read(self, spans: Iterable[Span], limit: int, run: Run) -> list[list[tuple[bytes, bytes]]]:
        found = await run.reader.scan_many([SpanScan(span, limit, self.scan.is_backwards) for span in spans])
        count = sum(map(len, found))
        if self._count_read is not None:
            self._count_read(count)
        if run.meter.spend(count + len(found) - 1):
            await run.pause()
        return found

    async def _skipped_values(self, run: Run) -> list[Datum]:
        """Return the distinct values of the skipped column, among the keys that begin with the values of the columns before it."""
        access, entries, values = self.scan.access, self._entries, []
        for prefix in access.prefixes(run.values):
            position, left = entries.key_positions[len(prefix)], entries.key_codec.span_of_prefix(prefix, entries.prefix)
            while not left.is_empty and (pairs := (await self._read([left], 1, run))[0]):
                run.meter.spend(int(SKIP_COST))
                values.append(entries.decode(pairs[0][1])[position])
                own = entries.key_codec.span_of_prefix((*prefix, values[-1]), entries.prefix)
                left = Span(left.start, own.start) if self.scan.is_backwards else Span(own.end, left.end)
        return values

    async def next(self, spans: Sequence[Any], count: int, run: Run) -> tuple[list[bytes], list[Any]]:
        """Read about `count` values from the first spans.  Return them, and the spans that are left."""
        if len(spans) == 1:
            (pairs,) = await self._read(spans, count, run)
            return list(map(_value_of, pairs)), [self._after(spans[0], pairs[-1][0])] if len(pairs) == count else []
        first = spans[: min(SPANS_AT_ONCE, count) if self.scan.is_ordered else SPANS_AT_ONCE]
        # Of two ordered spans, as those of `(a, b) > (1, 2)`, one mostly has all rows.
        limit = count if self.scan.is_ordered and len(first) == 2 else max(count // len(first), min(count, SPAN_ROWS_MIN))
        found = await self._read(first, limit, run)
        if self.scan.is_ordered:
            # The rows after a span that has more would come too early.
            found = found[: next((at + 1 for at, pairs in enumerate(found) if len(pairs) == limit), None)]
        left = [self._after(span, pairs[-1][0]) for span, pairs in zip(first, found) if len(pairs) == limit]
        return [value for pairs in found for _, value in pairs], [*left, *spans[len(found) :]]

    async def _merged(self, spans: list[Any], count: int, run: Run) -> tuple[list[bytes], list[Any]]:
        """Read the first `count` values of all `sorted_spans` together.  Return as `next` does."""
        found = await self._read([span for _, span in spans], count, run)
        merged = [(key[spans[at][0] :], at, key, value) for at, pairs in enumerate(found) for key, value in pairs]
        merged.sort(reverse=self.scan.is_backwards)
        last = {at: key for _, at, key, _ in merged[:count]}
        left = [(offset, self._after(span, last[at]) if at in last else span) for at, (offset, span) in enumerate(spans) if found[at]]
        return [value for *_, value in merged[:count]], left if len(merged) >= count else []

    def _after(self, span: Span, key: bytes) -> Span:
        return Span(span.start, key) if self.scan.is_backwards else Span(key_after(key), span.end)

    async def looked_up(self, entries: Sequence[bytes], run: Run) -> list[bytes]:
        """Return the stored rows for entries of an index."""
        assert self.row_keys is not None, "of an index that lacks columns"
        if not (keys := self.row_keys(entries, run.values)):
            return []
        run.meter.spend(int((len(keys) - 1) * LOOKUP_COST))
        return list(filter(None, await run.reader.get(keys)))


class _LockingScan:
    """Locks the rows at whole primary keys as it reads them."""

    def __init__(self, scan: Scan, reader: ScanReader, compile_: Compiler) -> None:
        assert scan.lock is not None, "the caller has checked it"
        self._scan, self._wait, self._reader = scan, scan.lock, reader
        self._passing = filtering(scan.conditions, scan.columns, compile_) if scan.conditions else None
        self._keys, self._has_array = scan.access.key_finder(), scan.access.has_array

    async def rows(self, run: Run) -> list[Row]:
        """Return the rows that satisfy the conditions."""
        scan, reader, execution, strength = self._scan, self._reader, run.execution, self._scan.strength
        keys = await reader.many_keys(self._keys, run) if self._has_array or run.meter.is_heavy else self._keys(run.values)
        if not keys:
            return []
        is_weak, has_conditions = execution.is_weak, self._passing is not None
        if scan.is_for_write and execution.next_parameters and not (is_weak and has_conditions):
            await lock_ahead(execution, self._keys, deletes=strength is LockStrength.UPDATE)
        if is_weak:
            found = await lock_matching(execution, keys, partial(self._matching, run), strength, self._wait, has_conditions=has_conditions)
            locked: Collection[bytes] = found
        else:
            if scan.is_for_write:
                values = await execution.get_for_update(keys, deletes=strength is LockStrength.UPDATE)
            else:
                # SKIP LOCKED gives no value for rows that others have locked.
                values = list(map(_value_of, await execution.lock(keys, self._wait, strength)))
            locked = stored = present(keys, values)
            found = await self._matching(run, stored)
        if not scan.is_for_write:
            execution.txn.rely_on_locks(locked, strength)
        reader.counter.note(execution, 1, len(locked))
        return list(found.values())

    async def _matching(self, run: Run, stored: dict[bytes, bytes]) -> dict[bytes, Row]:
        """Return the rows that satisfy the conditions."""
        keys, values, found = list(stored), list(stored.values()), dict[bytes, Row]()
        if sum(map(len, values)) > BYTES_MAX:
            note_large(values, run)
        for at in range(0, len(keys), BATCH_ROWS_MAX):
            if at:
                await run.pause()
            rows = list(map(self._reader.decode, values[at : at + BATCH_ROWS_MAX]))
            pairs: Iterable[tuple[bytes, Row]] = zip(keys[at : at + BATCH_ROWS_MAX], rows)
            if self._passing is not None:
                pairs = compress(pairs, map(set(map(id, await self._passing(rows, run))).__contains__, map(id, rows)))
            found.update(pairs)
        return found
