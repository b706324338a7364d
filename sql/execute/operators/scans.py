"""Reads the rows of a table, by key or by scanning spans, from its primary key or through an index.

    whole keys   get ────────────────────────────────────────┐
    spans        scan some rows, then up to four times as many ──┴─▶ of an index that lacks columns: get the rows ─▶ conditions
                 a skipped column: first find its values, one request each
                 an intersection: also read the further indexes, and get only the rows that all of them have
    a search     the next keys from inverted indexes ─▶ get the rows ─▶ conditions

A scan reads only keys if it needs no values: for a long OFFSET, for a consumer that counts, for entries that end with their row's key,
and if keys hold all wanted columns.  The key then stands for the stored row.

Invariants:
- The transaction records what a scan has read, also of an index.  So a concurrent insert of a matching row is a conflict.
- A request asks for about as many rows as fit into a batch (`ScanReader.fitting`).
- An ordered scan gives its rows in key order, also if they lie in several spans or buckets.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import cached_property, partial
from itertools import chain
from operator import itemgetter
from typing import Any, TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.execute.operators.batching import Lockstep, in_step
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.read_ahead import write_read_ahead
from dsdb.sql.execute.operators.row_loops import Convert, Keep, KeepStored, is_quick, write_conditions
from dsdb.sql.execute.operators.run import ALL, BATCH_ROWS_MAX, Consumer, Producer, Run
from dsdb.sql.execute.operators.steps import Step, filtering, through
from dsdb.sql.ir.evaluate import ScalarWriter
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Comparator, comparator_of
from dsdb.sql.plan.access.spans import SPANS_MAX
from dsdb.sql.plan.operators import ReadPresent, Scan
from dsdb.sql.plan.tree.scalars import is_correlated
from dsdb.sql.plan.tree.scans import BYTES_OF_ROW, COLUMN_COST, LOOKUP_COST, NARROW_COLUMNS, SKIP_COST, SPAN_COST
from dsdb.sql.ports.transactions import LockStrength, SpanScan
from dsdb.sql.resources.worker_thread import BYTES_MAX, run_in_thread
from dsdb.sql.session.context.counts import ScanCounter
from dsdb.sql.table.index_table import row_key_bytes
from dsdb.sql.table.inverted.operator_class import EVERYTHING
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.storage.batch_sizes import fitting_rows
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span, key_after
from dsdb.storage.python_source import LateFunction, Source
from dsdb.storage.wanted_columns import NO_LARGE_VALUES

with deferrable_imports():
    from dsdb.sql.execute.operators.inverted_search import InvertedSearch
    from dsdb.sql.execute.operators.matching_rows import lock_ahead, lock_matching, present
    from dsdb.sql.execute.operators.nearest import compile_nearest
    from dsdb.sql.execute.operators.neighbours import Neighbours

FILTERED_ROWS_MIN = 32
"""A scan whose conditions keep few rows reads at least this many at first."""
MARGIN_ROWS_MAX = 32
"""Rows that the first request reads beyond an estimate."""
BATCHED_ROWS_MAX = 64
"""Rows that a run among others (`batching`) reads at first."""
SPAN_ROWS_MIN = 16
"""Least share of a batch for each of several spans."""
BULK_ROWS_MIN = 32
"""A request for more keys gets a discount (`Meter.discount`)."""
SPANS_AT_ONCE = 64
READ_ROWS_MAX = 4 * BATCH_ROWS_MAX
SKIPPED_ROWS_MIN = 200
"""For an OFFSET of so many rows, a request of its own reads only their keys."""
TESTED_FIRST_SHARE_MAX, TESTED_FIRST_ROWS_MIN, SPARED_COLUMNS_MIN = 0.4, 2_000, 2
"""A scan that keeps at most this share of so many rows decodes its further columns only for these, if it has so many of them."""
UNKNOWN_ROW_BYTES = 1_024.0
"""Size that is assumed for the rows of a table without statistics."""

Pairs: TypeAlias = Sequence[tuple[bytes, bytes]]
"""Keys with their values."""
_key_of, _value_of = itemgetter(0), itemgetter(1)


class _Progress(msgspec.Struct, eq=False):
    """One run of a scan.  spans: those that are left.  first_wanted: the rows that its consumer wanted at first."""

    spans: Sequence[Any]
    first_wanted: int
    count: int = 0
    """The rows that its last request has asked for."""
    last: int = 0
    """The rows that it has got."""
    total: int = 0
    skipped: int = 0
    """The rows that it has read so far: with their values, and without."""
    allowed: set[int] | None = None
    """Hashes of the `_key_tails` that the intersected indexes have."""


def write_scan(scan: Scan, pipeline: Pipeline, flow: Flow, count_read: Callable[[int], None] | None = None) -> None:
    """Write a scan.  count_read: is told how many rows or entries it reads from spans."""
    if scan.nearest is not None:
        pipeline.push(compile_nearest(scan, scan.nearest, pipeline.compile), scan.columns, flow)
        return
    only_counts = flow.only_counts and not (scan.conditions or scan.entry_conditions or scan.search or scan.access.is_point)
    reader, source = ScanReader(scan, count_read, only_counts=only_counts), pipeline.source
    is_locking = scan.lock is not None and scan.search is None and scan.access.is_point
    first = None if is_locking else reader.keep_stored()
    passing = flow if is_locking or first else through(Keep(scan.conditions), scan.columns, pipeline, flow)

    def decode(batch: Batch) -> None:
        source.line(f"if sum(map(len, {batch.items})) > {BYTES_MAX}: {source.bind(reader.note_large, 'note_large')}({batch.items}, run)")
        passing.take((batch.then(first) if first else batch).then(Convert(reader.decode, scan.columns)))

    decoding = Flow(decode, flow.wanted, None if scan.entry_conditions or first else passing.skipped)
    if scan.search is not None:
        pipeline.push(partial(reader.by_search, pipeline.compile.producer(partial(_write_spans, reader))), (), decoding)
        return
    write_read_ahead(scan, pipeline)
    (_write_keys if scan.access.is_point else _write_spans)(reader, pipeline, decoding)


def _located(reader: ScanReader, own: str, source: Source) -> str:
    """Return the expression of a scan's keys or spans."""
    if not reader.finds_at_once:
        return f"await {own}.located(run)"
    find = source.bind(reader.find, "find")
    return f"await {own}.located(run) if run.meter.is_heavy else ({find}.compiled or {find})(run.values)"


def _write_keys(reader: ScanReader, pipeline: Pipeline, flow: Flow) -> None:
    """Write the read of whole keys.  The consumer gets stored rows."""
    source, own = pipeline.source, pipeline.bind(reader, "scan")

    def look_up(batch: Batch) -> None:
        flow.take(Batch(source.assign(f"await {own}.rows_at({own}.row_keys({batch.items}, run.values), run)", "stored"), ()))

    keys, is_first = source.assign(_located(reader, own, source), "keys"), "1"
    head = f"if {keys}"
    if is_divided := reader.scan.lock is None and not reader.scan.access.is_single and reader.rows_max < ALL:
        whole, keys, is_first = keys, source.local("part"), source.local("is_first")
        head = f"for {is_first}, {keys} in ((1, {whole}),) if 0 < len({whole}) <= {own}.rows_max else {own}.parts({whole}, run)"
    with source.block(head):
        if reader.scan.lock is None:
            stored = source.assign(f"[*filter(None, await run.reader.get({keys}, {own}.wanted))]", "stored")
            source.line(f"{own}.counter.note(run.execution, {is_first}, len({stored}))")
        else:
            stored = source.assign(f"await {source.bind(_LockingScan(reader, pipeline.compile).stored, 'lock')}({keys}, run)", "stored")
        pipeline.give(Batch(stored, ()), Flow(look_up, flow.wanted) if reader.looks_up else flow, is_short=reader.scan.access.is_single)
        if is_divided:
            source.line(f"if {flow.wanted} <= 0: break")


def _write_spans(reader: ScanReader, pipeline: Pipeline, flow: Flow) -> None:
    """Write the read of spans.  The consumer gets stored rows."""
    source, own, wanted, skipped = pipeline.source, pipeline.bind(reader, "scan"), flow.wanted, flow.skipped
    progress = source.assign(f"{source.bind(_Progress, 'begin')}({_located(reader, own, source)}, {wanted})", "progress")
    with source.block(f"while {progress}.spans and {wanted} > 0"):
        stored = source.assign(f"await {own}.next({progress}, {wanted}, {skipped or 0}, run)", "stored")
        if skipped is not None:
            dropped = source.assign(f"min({skipped}, {progress}.last)", "dropped")
            source.line(f"{skipped}, {wanted} = {skipped} - {dropped}, {wanted} - {dropped}")
        flow.take(Batch(stored, ()))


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


def _finds_neighbours(scan: Scan) -> bool:
    """Tell whether outer rows decide only where a scan begins."""
    outer = [each for each in scan.access.taken if is_correlated(each)]
    return scan.access.has_one_span and len(outer) == 1 and comparator_of(outer[0]) is not Comparator.EQ


class ScanReader:
    """The reads of a scan, which its generated code calls."""

    def __init__(self, scan: Scan, count_read: Callable[[int], None] | None = None, *, only_counts: bool = False) -> None:
        self.scan, self._count_read = scan, count_read
        self._entries = rows_of(scan.access.table)
        """The codec of the rows or entries in the spans."""
        self._rows, self.counter = rows_of(scan.table), _counter_of(scan)
        self.looks_up = scan.index is not None and not scan.is_covering and not only_counts
        self._prepare_decoding(frozenset() if only_counts else scan.wanted)
        by_keys = scan.index if self.looks_up and not scan.entry_conditions else None
        self._key_bytes = 0 if by_keys is None else row_key_bytes(self._rows, self._entries, by_keys.row_key)
        self._prepare_spans()
        self._neighbours = Neighbours(self.fitting, count_read) if scan.first_rows and _finds_neighbours(scan) else None

    def _prepare_decoding(self, wanted: frozenset[int]) -> None:
        """Choose how stored rows give the columns at some positions: from their keys if these have all, else from their values."""
        scan, access = self.scan, self.scan.access
        codec = self._entries if scan.is_covering else self._rows
        of_key = None if self.looks_up or access.is_point or scan.search is not None else codec.key_decoder(wanted)
        # Only the rows that a write locks by their keys certainly stay tuples.
        carried = codec.in_arrow(scan.carried) if scan.carried and not scan.is_for_write else scan.carried
        self._read_positions, self._read_columns = wanted - carried, codec.layout.columns
        self.wanted = codec.wanted_ids(self._read_positions)
        self.decode: Callable[[bytes], Row] = of_key or codec.decoder(wanted, carried)
        self.stored_of: Callable[[tuple[bytes, bytes]], bytes] = _value_of if of_key is None else _key_of
        """Picks the argument of `decode` from a key and its value."""
        is_decoded = of_key is None and not self.looks_up
        self._width_cost = max(len(access.table.columns) - NARROW_COLUMNS, 0) * COLUMN_COST if is_decoded else 0.0
        """What a stored row costs more than a narrow one.  The decoder passes over all its columns, also those that nobody needs."""
        self.rows_max = self._expected_rows_max = 0 if codec.detachable and of_key is None else ALL
        """Rows that a request may ask for without `fitting`, and those that fit into a batch by the statistics; 0 before the first run."""

    def keep_stored(self) -> KeepStored | None:
        """Return the step that tests the conditions before the rows are decoded; None unless that spares much decoding."""
        scan = self.scan
        if scan.share > TESTED_FIRST_SHARE_MAX or scan.estimate.rows < TESTED_FIRST_ROWS_MIN * scan.share or self.stored_of is _key_of:
            return None
        names = column_names(scan.conditions)
        tested = frozenset([at for at, name in enumerate(scan.columns) if name in names])
        if len(self._read_positions - tested) < SPARED_COLUMNS_MIN or not is_quick(scan.conditions, scan.columns):
            return None
        codec = self._entries if scan.is_covering else self._rows
        return KeepStored(scan.conditions, Convert(codec.decoder(tested, tested - self._read_positions), scan.columns))

    def _prepare_spans(self) -> None:
        """Choose how a run finds its keys or spans, and in which order it reads several."""
        scan, access = self.scan, self.scan.access
        has_several = not (access.is_point or access.has_one_span)
        self._is_merged = has_several and scan.is_ordered and bool(scan.merged or self._entries.buckets)
        self._is_reversed = has_several and scan.is_backwards and not self._is_merged
        # Only the compiled function tests the value of an outer row.
        self.find = LateFunction(access.finder() if access.tests_outer_values else access.find, access.finder)
        """Returns the keys or spans for some parameters."""
        self.finds_at_once = not (access.has_array or access.skipped is not None or self._is_merged or self._is_reversed)
        """Whether `find` does all that `located` does for a light run."""

    def fitting(self, count: int, run: Run) -> int:
        """Return how many of some rows to read at once, by the table's statistics and the size of the last large batch."""
        if not self._expected_rows_max:
            known, width = run.execution.services.statistics.peek(self.scan.table), UNKNOWN_ROW_BYTES
            if known is not None:
                ids = {self._read_columns[at].column_id for at in self._read_positions}
                width = sum([each.width_bytes for each in known.columns if each.column_id in ids])
            self.rows_max = self._expected_rows_max = fitting_rows(1, width, ALL)
        # The limit recovers unless this batch is large too.
        count, self.rows_max = min(count, self.rows_max), min(2 * self.rows_max, self._expected_rows_max)
        return count

    def parts(self, keys: Sequence[bytes], run: Run) -> Iterator[tuple[bool, Sequence[bytes]]]:
        """Yield as many keys at a time as are `fitting`, and whether they are the first."""
        end = 0
        while end < len(keys):
            begin, end = end, end + self.fitting(len(keys), run)
            yield not begin, keys[begin:end]

    def note_large(self, stored: Sequence[bytes], run: Run) -> None:
        """Count the work for stored rows that together have more than BYTES_MAX.  One of that size makes the run heavy."""
        size = sum(map(len, stored))
        if self._expected_rows_max:
            self.rows_max = fitting_rows(len(stored), size, self._expected_rows_max)
        run.meter.spend(size // BYTES_OF_ROW)
        run.meter.is_heavy = run.meter.is_heavy or max(map(len, stored)) > BYTES_MAX

    @cached_property
    def row_keys(self) -> Callable[[Iterable[bytes], Sequence[Datum]], list[bytes]]:
        """Returns the keys of the rows for the values of some entries that the conditions on entries keep."""
        index, conditions, source = self.scan.index, self.scan.entry_conditions, Source("row_keys", "entries, parameters")
        assert index is not None, "it looks rows up"
        decode = source.bind(self._entries.decode if conditions else self._entries.decoder(index.row_key), "decode")
        source.line("keys = []")
        with source.block(f"for entry in map({decode}, entries)"):
            write_conditions(ScalarWriter(source, [("entry", index.columns)]), conditions)
            source.line(f"keys.append({source.bind(self._rows.key_of, 'key')}({source.bind(picker(index.row_key), 'pick')}(entry)))")
        source.line("return keys")
        function: Callable[[Iterable[bytes], Sequence[Datum]], list[bytes]] = source.function()
        return function

    def keys_of_rows(self, entries: Pairs, run: Run) -> list[bytes]:
        """Do what `row_keys` does for the result of `read`."""
        if not self._key_bytes:
            return self.row_keys(map(_value_of, entries), run.values)
        prefix, tail = self._rows.prefix, slice(-self._key_bytes, None)
        return [prefix + key[tail] for key, _ in entries]

    def _key_tails(self, entries: Pairs, run: Run) -> Iterable[bytes]:
        """Return the same keys without the table's prefix, which only the few rows in an intersection need."""
        if self._key_bytes:
            return map(itemgetter(slice(-self._key_bytes, None)), map(_key_of, entries))
        return [key[len(self._rows.prefix) :] for key in self.keys_of_rows(entries, run)]

    async def located(self, run: Run) -> Sequence[Any]:
        """Return the keys or spans, of any number and size.  Up to SPANS_MAX cost nothing: DuckDB would not read them faster."""
        access, merged = self.scan.access, self.scan.merged
        if access.has_array and (count := access.count_prefixes(run.values)) > SPANS_MAX:
            run.meter.spend(int(count * LOOKUP_COST))
        own = access if access.skipped is None else access.with_skipped(await self._skipped_values(run))
        find = partial(own.sorted_spans, merged=merged) if self._is_merged else self.find if own is access else own.spans
        found: Sequence[Any] = await run_in_thread(lambda: find(run.values)) if run.meter.is_heavy else find(run.values)
        return found[::-1] if self._is_reversed else found

    async def next(self, progress: _Progress, wanted: int, skipped: int, run: Run) -> list[bytes]:
        """Read the next batch, and return its stored rows.  skipped: the number of rows that an OFFSET still drops; they are left out."""
        spans, is_first = progress.spans, not progress.count
        is_one = len(spans) == 1 and not self._is_merged
        is_skipping = skipped >= SKIPPED_ROWS_MIN and is_one
        count = progress.count = min(skipped, 4 * READ_ROWS_MAX) if is_skipping else self._count(progress, wanted, run)
        if count > self.rows_max and not is_skipping:
            count = progress.count = self.fitting(count, run)
        if is_first and self.scan.intersected:
            pairs = await self._begin_intersection(progress, run)
        elif is_one:
            [pairs] = await self.read(spans, count, run, is_skipping)
            progress.spans = [self.after(spans[0], pairs[-1][0])] if len(pairs) == count else ()
        else:
            pairs, progress.spans = await (self._merged if self._is_merged else self._of_several)(spans, count, run)
        progress.last = last = len(pairs)
        self.counter.note(run.execution, is_first, last)
        if is_skipping:
            progress.skipped, progress.first_wanted = progress.skipped + last, progress.first_wanted - last
            return []
        progress.total += last
        pairs = pairs[skipped:] if skipped else pairs
        if self.looks_up:
            if (allowed := progress.allowed) is None:
                return await self.rows_at(self.keys_of_rows(pairs, run), run)
            return await self.rows_at([self._rows.prefix + tail for tail in self._key_tails(pairs, run) if hash(tail) in allowed], run)
        return [*map(self.stored_of, pairs)]

    def _count(self, progress: _Progress, wanted: int, run: Run) -> int:
        """Return how many rows to read next."""
        scan, total = self.scan, progress.total
        if total:
            # Expect the consumer to need as many rows for each further one as so far, but let the total grow by half at least.
            needed = wanted * total // (progress.first_wanted - wanted) if wanted < progress.first_wanted else ALL
            return min(max(needed + needed // 4, total // 2, SPAN_ROWS_MIN // 2), 4 * progress.count, READ_ROWS_MAX)
        is_batched = type(run.reader) is Lockstep
        if wanted >= ALL // 2:
            # With lookups, each further batch costs a request to every range of the table.
            are_many = scan.intersected or (self.looks_up and scan.estimate.rows > BATCH_ROWS_MAX * scan.share)
            return BATCHED_ROWS_MAX if is_batched else READ_ROWS_MAX if are_many else BATCH_ROWS_MAX
        count = max(wanted, scan.first_rows - progress.skipped)
        if scan.conditions:
            count = max(count, min(int(wanted / max(scan.share, 1 / FILTERED_ROWS_MIN) ** 2) + 2, FILTERED_ROWS_MIN))
        # An estimate gets a margin, because a second request costs as much as some dozen rows.
        return min(count + min((count - wanted) // 4, MARGIN_ROWS_MAX), BATCHED_ROWS_MAX if is_batched else READ_ROWS_MAX)

    async def read(self, spans: Sequence[Span], limit: int, run: Run, only_keys: bool = False) -> Sequence[Pairs]:
        """Read the first rows or entries of each span."""
        only_keys = only_keys or self.stored_of is _key_of or self._key_bytes > 0
        scans = [SpanScan(span, limit, self.scan.is_backwards, only_keys, self.wanted) for span in spans]
        found = await (run.reader.scan_many(scans) if self._neighbours is None else in_step(self._neighbours.read, scans, run))
        count = sum(map(len, found))
        if self._count_read is not None:
            self._count_read(count)
        # A request's first span is free, except in lockstep, where each run has one.  `Neighbours` counts the spans that it begins.
        begun = 0 if self._neighbours else len(found) - (type(run.reader) is not Lockstep)
        if count > BULK_ROWS_MIN and only_keys:
            run.meter.discount(count)
        if run.meter.spend(count + int(count * self._width_cost) + begun * int(SPAN_COST)):
            await run.pause()
        return found

    async def _of_several(self, spans: Sequence[Span], count: int, run: Run) -> tuple[Pairs, list[Any]]:
        """Read about `count` rows from the first spans.  Return them, and the spans that are left."""
        first = spans[: min(SPANS_AT_ONCE, count) if self.scan.is_ordered else SPANS_AT_ONCE]
        # Of two ordered spans, as those of `(a, b) > (1, 2)`, one mostly has all rows.
        limit = count if self.scan.is_ordered and len(first) == 2 else max(count // len(first), min(count, SPAN_ROWS_MIN))
        found = await self.read(first, limit, run)
        if self.scan.is_ordered and limit in (sizes := [*map(len, found)]):
            # The rows after a span that has more would come too early.
            found = found[: sizes.index(limit) + 1]
        left = [self.after(span, pairs[-1][0]) for span, pairs in zip(first, found) if len(pairs) == limit]
        return [*chain(*found)], [*left, *spans[len(found) :]]

    async def _merged(self, spans: Sequence[Any], count: int, run: Run) -> tuple[Pairs, list[Any]]:
        """Do the same for the first `count` rows of all `sorted_spans` together."""
        found = await self.read([span for _, span in spans], count, run)
        merged = [(pair[0][spans[at][0] :], at, pair) for at, pairs in enumerate(found) for pair in pairs]
        merged.sort(reverse=self.scan.is_backwards)
        last = {at: pair[0] for _, at, pair in merged[:count]}
        left = [(offset, self.after(span, last[at]) if at in last else span) for at, (offset, span) in enumerate(spans) if found[at]]
        return [pair for _, _, pair in merged[:count]], left if len(merged) >= count else []

    def after(self, span: Span, key: bytes) -> Span:
        """Return the part of a span that the scan reads after a key."""
        return Span(span.start, key) if self.scan.is_backwards else Span(key_after(key), span.end)

    @cached_property
    def _intersected(self) -> list[tuple[ScanReader, int]]:
        """The reader of each intersected index, and the most entries that it reads."""
        plain = partial(msgspec.structs.replace, self.scan, intersected=(), entry_conditions=(), is_ordered=False, is_backwards=False)
        return [(ScanReader(plain(index=path, access=path.access), self._count_read), most) for path, most in self.scan.intersected]

    async def _begin_intersection(self, progress: _Progress, run: Run) -> Pairs:
        """Return the first entries, and read the intersected indexes in the same requests."""
        lockstep, read = Lockstep(run), self._merged if self._is_merged else self._of_several
        shared = lockstep.shared_run()
        reads: list[Any] = [read(progress.spans, progress.count, shared), self._intersection(shared)]
        results: list[Any] = await lockstep.drive(reads)
        (first, left), progress.allowed = results
        progress.spans = () if progress.allowed == set() else left
        return list(first)

    async def _intersection(self, run: Run) -> set[int] | None:
        """Return `_Progress.allowed`; None if each index has too many entries.  A collision of hashes only costs a lookup."""
        allowed: set[int] | None = None
        for reader, entries_max in self._intersected:
            spans, found = await reader.located(run), set[int]()
            while spans and len(found) < entries_max:
                entries, spans = await reader._of_several(spans, READ_ROWS_MAX, run)
                found.update(map(hash, reader._key_tails(entries, run)))
            reader.counter.note(run.execution, 1, len(found))
            if not spans:
                allowed = found if allowed is None else allowed & found
        return allowed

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
                count = self.fitting(min(count, BATCH_ROWS_MAX), run)
                keys, found, count = list(map(table.key_with_columns, found[:count])), found[count:], 4 * count
                if run.meter.spend(int(len(keys) * LOOKUP_COST)):
                    await run.pause()
                stored = list(filter(None, await run.reader.get(keys, self.wanted)))
                self.counter.note(run.execution, 0, len(stored))
                wanted = await consume(stored)
        return wanted

    async def _skipped_values(self, run: Run) -> list[Datum]:
        """Return the distinct values of the skipped column, among the keys that begin with the values of the columns before it."""
        access, entries, values = self.scan.access, self._entries, []
        how, decode = (1, self.scan.is_backwards, False, NO_LARGE_VALUES), entries.decoder(entries.key_positions)
        for prefix in access.prefixes(run.values):
            position, left = entries.key_positions[len(prefix)], entries.key_codec.span_of_prefix(prefix, entries.prefix)
            while not left.is_empty and (pairs := (await run.reader.scan_many([SpanScan(left, *how)]))[0]):
                if self._count_read is not None:
                    self._count_read(1)
                if run.meter.spend(int(SKIP_COST) + 1):
                    await run.pause()
                values.append(decode(pairs[0][1])[position])
                own = entries.key_codec.span_of_prefix((*prefix, values[-1]), entries.prefix)
                left = Span(left.start, own.start) if self.scan.is_backwards else Span(own.end, left.end)
        return values

    async def rows_at(self, keys: Sequence[bytes], run: Run) -> list[bytes]:
        """Return the stored rows that some entries of an index point to."""
        if not keys:
            return []
        if (further := len(keys) - 1) > BULK_ROWS_MIN:
            run.meter.discount(int(further * LOOKUP_COST))
        run.meter.spend(int(further * LOOKUP_COST))
        return [*filter(None, await run.reader.get(keys, self.wanted))]


class _LockingScan:
    """Locks the rows at whole primary keys as it reads them.  The conditions decide on the locks, so it tests them itself."""

    def __init__(self, reader: ScanReader, compile_: Compiler) -> None:
        scan = reader.scan
        assert scan.lock is not None, "the caller has checked it"
        self._scan, self._wait, self._reader = scan, scan.lock, reader
        self._passing = filtering(scan.conditions, scan.columns, compile_) if scan.conditions else None

    async def stored(self, keys: Sequence[bytes], run: Run) -> list[bytes]:
        """Return the stored rows that satisfy the conditions."""
        scan, execution, wanted = self._scan, run.execution, self._reader.wanted
        match = None if self._passing is None else partial(self._matching, self._passing, run)
        if execution.next_parameters and scan.is_for_write and not (match and execution.is_weak):
            await lock_ahead(execution, self._reader.find, deletes=scan.strength is LockStrength.UPDATE)
        if execution.is_weak:
            locked = found = await lock_matching(execution, keys, wanted, match, scan.strength, self._wait)
        else:
            if scan.is_for_write:
                locked = present(keys, await execution.get_for_update(keys, wanted, deletes=scan.strength is LockStrength.UPDATE))
            else:
                # SKIP LOCKED gives no value for rows that others have locked.
                locked = present(keys, map(_value_of, await execution.lock(keys, self._wait, scan.strength, wanted)))
            found = locked if match is None else await match(locked)
        if not scan.is_for_write:
            execution.txn.rely_on_locks(locked, scan.strength)
        self._reader.counter.note(execution, 1, len(locked))
        return [*found.values()]

    async def _matching(self, passing: Step, run: Run, stored: dict[bytes, bytes]) -> dict[bytes, bytes]:
        pairs, found = [*stored.items()], dict[bytes, bytes]()
        if sum(map(len, stored.values())) > BYTES_MAX:
            self._reader.note_large([*stored.values()], run)
        for at in range(0, len(pairs), BATCH_ROWS_MAX):
            if at:
                await run.pause()
            some = pairs[at : at + BATCH_ROWS_MAX]
            rows = [self._reader.decode(value) for _, value in some]
            passed = {id(row) for row in await passing(rows, run)}
            found.update([pair for pair, row in zip(some, rows) if id(row) in passed])
        return found
