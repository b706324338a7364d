"""The nested loop, which is also the lookup join, the hash join and the merge join.  All keep the order of their source's rows."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

import operator
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence, Sized
from contextlib import AsyncExitStack
from functools import partial
from itertools import accumulate, chain, compress, islice, repeat
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.execute.operators.batching import RUNS_MAX, for_each
from dsdb.sql.execute.operators.pipeline import OPERATORS_MAX, Compiler, Expansion, Flow, Pipeline
from dsdb.sql.execute.operators.pulling import PulledRows
from dsdb.sql.execute.operators.read_ahead import compile_lookups, is_plain, write_read_ahead
from dsdb.sql.execute.operators.row_loops import (
    Convert,
    Keep,
    Match,
    RowStep,
    argument_terms,
    equality_key,
    is_quick,
    positions_of,
    project_step,
    simplified,
)
from dsdb.sql.execute.operators.run import ALL, BATCH_ROWS_MAX, Consumer, Producer, Run, collect, give
from dsdb.sql.execute.operators.scans import BATCHED_ROWS_MAX, READ_ROWS_MAX, SPAN_ROWS_MIN, Pairs, ScanReader
from dsdb.sql.execute.operators.steps import filtering, projecting
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.evaluate import ScalarWriter
from dsdb.sql.ir.scalars import ColumnRef, Constant
from dsdb.sql.plan.operators import Filter, HashJoin, JoinKind, Limit, MergeJoin, NestedLoop, Project, Scan
from dsdb.sql.plan.tree.scalars import RUN_COST
from dsdb.sql.plan.tree.scans import LOOKUP_COST
from dsdb.sql.resources.worker_thread import BYTES_MAX, run_in_thread
from dsdb.sql.table.table_rows import Row, picker
from dsdb.storage.datum import Datum
from dsdb.storage.python_source import Source
from dsdb.storage.wanted_columns import WantedColumns

with deferrable_imports():
    from dsdb.sql.execute.operators.memo import inner_rows_of
    from dsdb.sql.execute.operators.virtual_scans import compile_direct_lookup

MATCHES_MIN = 128
"""If few rows are wanted, a row with this many matches is joined on its own, so that its inner plan can stop early."""
LOOKED_UP_ROWS_MAX = 4_096
"""Rows that one request for the spans of many outer rows may bring."""


def write_nested_loop(join: NestedLoop, pipeline: Pipeline, flow: Flow) -> None:
    """Write a nested loop."""
    write_read_ahead(join, pipeline)
    lookup = _lookup_of(join) if pipeline.compile.joins_operators else None
    if lookup is None:
        compile_loop = _compile_filtering_loop if join.kind.only_filters else _compile_nested_loop
        pipeline.expand(join, compile_loop(join, pipeline.compile), join.columns, flow)
    else:
        pipeline.expand(join, lookup.produce, join.source.columns, Flow(lambda batch: flow.take(batch.then(lookup.match)), flow.wanted))


def _lookup_of(join: NestedLoop) -> _Lookup | None:
    """Compile a nested loop whose inner plan reads one key or span, and does nothing that waits or needs all rows of it."""
    inner, limit, steps = join.inner, 1 if join.kind.only_filters else None, list[RowStep]()
    below = 0  # the steps below the LIMIT
    while isinstance(inner, Filter | Project | Limit) and len(steps) < OPERATORS_MAX:
        if isinstance(inner, Limit):
            count = inner.limit.value if isinstance(inner.limit, Constant) and not (inner.offset or limit) else None
            if not isinstance(count, int) or not 0 < count <= READ_ROWS_MAX:
                return None
            limit, below = count, 0
        else:
            step = Keep(inner.conditions) if isinstance(inner, Filter) else project_step(inner)
            if not is_quick(step.scalars, inner.source.columns):
                return None
            steps, below = [simplified(step, inner.source.columns), *steps], below + 1
        inner = inner.source
    if not isinstance(inner, Scan) or not is_plain(inner) or not inner.access.has_one_span or inner.entry_conditions:
        return None
    is_filtered = bool(inner.conditions) or Keep in map(type, steps[:below] if limit else steps)
    # A LIMIT and a left join decide on all matches of a row together, but the steps see one at a time.
    if not inner.access.is_single and (
        (limit and is_filtered) or (join.kind is JoinKind.LEFT and (is_filtered or Keep in map(type, steps)))
    ):
        return None
    return _Lookup(join, inner, steps, limit) if is_quick(inner.conditions, inner.columns) else None


class _Lookup:
    """Reads the key or the span of a nested loop's inner scan for many rows with one request.  limit: of the rows of each span."""

    def __init__(self, join: NestedLoop, scan: Scan, steps: Sequence[RowStep], limit: int | None) -> None:
        self._reader, self._limit, self._is_point = ScanReader(scan), limit, scan.access.is_point
        decode, first = Convert(self._reader.decode, scan.columns), self._reader.keep_stored()
        own = (first, decode) if first else (decode, Keep(scan.conditions))
        self.match = Match((*own, *steps), join.arguments, join.kind, (None,) * len(join.inner.columns))
        self._expected = scan.estimate.rows / max(scan.share, 1e-9)
        """The rows of a span."""
        self._lookups_for = compile_lookups(scan)
        source = Source("find_all", "rows, parameters")
        source.line("places = []")
        with source.block("for row in rows"):
            writer, cut = ScalarWriter(source, [("row", positions_of(join.source.columns))]), source.bind(join.arguments.after, "after")
            writer.arguments = argument_terms(writer, join.arguments)
            given = ", ".join([f"*parameters[:{cut}]", *writer.arguments.values(), f"*parameters[{cut}:]"])
            found = scan.access.write_finder(writer, f"({given})")
            source.line(f"places += {found} or (None,)")
        source.line("return places")
        self._find: Callable[[Sequence[Row], Sequence[Datum]], list[Any]] = source.function()

    async def produce(self, rows: Sequence[Row], run: Run, consume: Consumer, wanted: int) -> int:
        """Give the items of `match` for some rows."""
        count, size = 1, max(wanted, RUNS_MAX)
        if not self._is_point:
            count = self._limit or min(max(int(4 * self._expected), BATCHED_ROWS_MAX), READ_ROWS_MAX)
            size = min(RUNS_MAX, LOOKED_UP_ROWS_MAX // count)
            if min(self._expected, count) > 2 * wanted:
                count, size = self._limit or min(count, max(wanted, SPAN_ROWS_MIN)), 1
        matches, end = max(min(self._expected, count), 1), 0
        while end < len(rows):
            rows_max = self._reader.rows_max
            if count > rows_max or len(rows) * matches > rows_max:
                rows_max = self._reader.fitting(ALL, run)
            part = rows[end : end + max(min(size, int(rows_max / matches)), 1)]
            end += len(part)
            if run.meter.spend(int(len(part) * RUN_COST)):
                await run.pause()
            places = await run_in_thread(self._find, part, run.values) if run.meter.is_heavy else self._find(part, run.values)
            if self._lookups_for is not None:
                run.execution.txn.expect_lookups(partial(self._lookups_for, ()))
            if self._is_point:
                wanted = await consume(await self._by_keys(part, places, run))
            else:
                wanted = await self._by_spans(part, places, self._limit or min(count, rows_max), run, consume, wanted)
            if wanted <= 0:
                break
        return wanted

    async def _by_keys(self, rows: Sequence[Row], keys: Sequence[bytes | None], run: Run) -> list[Any]:
        reader, stored = self._reader, await _values_at(keys, self._reader.wanted, run)
        reader.counter.note(run.execution, len(keys) - keys.count(None), len(stored) - stored.count(None))
        if reader.looks_up:
            row_keys = iter(reader.row_keys(filter(None, stored), run.values))
            stored = await _values_at([entry and next(row_keys) for entry in stored], reader.wanted, run)
        if sum(map(len, filter(None, stored))) > BYTES_MAX:
            reader.note_large(list(filter(None, stored)), run)
        return [*zip(rows, stored)]

    async def _by_spans(self, rows: Sequence[Row], spans: Sequence[Any], count: int, run: Run, consume: Consumer, wanted: int) -> int:
        """Read the first rows of all spans together, and the rest of each on its own."""
        reader, asked, joined = self._reader, [*filter(None, spans)], list[tuple[Row, Pairs]]()
        found = iter(await reader.read(asked, count, run) if asked else ())
        reader.counter.note(run.execution, len(asked), 0)
        for row, span in zip(rows, spans):
            limit, pairs = count, next(found) if span else []
            joined.append((row, pairs))
            while len(pairs) == limit and self._limit is None:
                if (wanted := await consume(await self._items(joined, run))) <= 0:
                    return wanted
                span, limit = reader.after(span, pairs[-1][0]), reader.fitting(min(4 * limit, READ_ROWS_MAX), run)
                [pairs] = await reader.read([span], limit, run)
                joined = [(row, pairs)] if pairs else []
        return await consume(await self._items(joined, run))

    async def _items(self, joined: Sequence[tuple[Row, Pairs]], run: Run) -> list[Any]:
        reader, entries = self._reader, list(chain.from_iterable([pairs for _, pairs in joined]))
        reader.counter.note(run.execution, 0, len(entries))
        stored: list[Any] = [*map(reader.stored_of, entries)]
        if reader.looks_up and entries:
            run.meter.spend(int((len(entries) - 1) * LOOKUP_COST))
            stored = await run.reader.get(reader.keys_of_rows(entries, run), reader.wanted)
        if sum(map(len, filter(None, stored))) > BYTES_MAX:
            reader.note_large(list(filter(None, stored)), run)
        values = iter(stored)
        return [(row, pair and next(values)) for row, pairs in joined for pair in pairs or (None,)]


async def _values_at(keys: Sequence[bytes | None], wanted: WantedColumns, run: Run) -> list[bytes | None]:
    """Read each distinct key once.  A key that is None has no value."""
    distinct = [*dict.fromkeys(filter(None, keys))]
    values = await run.reader.get(distinct, wanted) if distinct else []
    found: Any = zip(distinct, values)
    return values if len(values) == len(keys) else [*map(dict(found).get, keys)]


def _compile_nested_loop(join: NestedLoop, compile_: Compiler) -> Expansion:
    """Compile a nested loop that runs its inner plan for many rows in lockstep."""
    inner, positions, (names, after) = compile_(join.inner), positions_of(join.source.columns), join.arguments
    arguments = picker([positions[name] for name in names])
    unmatched: list[Row] = [(None,) * len(join.inner.columns)] if join.kind is JoinKind.LEFT else []
    look_up = compile_direct_lookup(join.inner, after, compile_)
    inner_rows = inner_rows_of(partial(collect, inner), after, is_memoised=join.is_memoised)

    async def matches(most: int, row: Row, run: Run) -> list[Row] | None:
        """Join one row; None if its matches may exceed the limit."""
        others = await inner_rows(arguments(row), run, most)
        return None if len(others) >= most else [row + other for other in others or unmatched]

    async def matches_of_all(rows: Sequence[Row], run: Run, most: int) -> Sequence[list[Row] | None]:
        if look_up is None:
            return await for_each(rows, run, partial(matches, most))
        found: list[list[Row] | None] = []
        for row in rows:
            if run.meter.spend(int(RUN_COST)):
                await run.pause()
            others = await look_up(arguments(row), run)
            found.append(None if others is None else [row + other for other in others or unmatched])
        return found

    async def stream(row: Row, run: Run, consume: Consumer, wanted: int) -> int:
        """Join one row.  The inner plan can then stop as soon as the consumer has enough."""
        is_matched = False
        if run.meter.spend(int(RUN_COST)):
            await run.pause()

        def take(others: Sequence[Row]) -> Awaitable[int]:
            nonlocal is_matched
            is_matched = True
            return consume([row + other for other in others])

        wanted = await inner(run.with_arguments(arguments(row), after), take, wanted)
        return await take(unmatched) if unmatched and not is_matched else wanted

    async def produce(rows: Sequence[Row], run: Run, consume: Consumer, wanted: int) -> int:
        width = 1 if join.has_effects or join.inner.estimate.rows > 2 * wanted else RUNS_MAX
        for at in range(0, len(rows), width):
            part = rows[at : at + width]
            found = [None] if len(part) == 1 else await matches_of_all(part, run, max(wanted, MATCHES_MIN))
            joined: list[Row] = []
            for row, own in zip(part, found):
                joined += own or ()
                if own is None:
                    wanted, joined = await give(joined, run, consume, wanted), []
                    wanted = await stream(row, run, consume, wanted) if wanted > 0 else wanted
            if (wanted := await give(joined, run, consume, wanted)) <= 0:
                break
        return wanted

    return produce


def _compile_filtering_loop(join: NestedLoop, compile_: Compiler) -> Expansion:
    """Compile a semi- or anti-join that looks for the first match of many rows in lockstep."""
    first_rows, positions, (names, after) = compile_.rows(join.inner), positions_of(join.source.columns), join.arguments
    arguments, keeps_matched = picker([positions[name] for name in names]), join.kind is JoinKind.SEMI
    inner_rows = inner_rows_of(first_rows, after, is_memoised=join.is_memoised)

    async def is_kept(row: Row, run: Run) -> bool:
        return bool(await inner_rows(arguments(row), run, 1)) is keeps_matched

    async def produce(rows: Sequence[Row], run: Run, consume: Consumer, wanted: int) -> int:
        at = 0
        while at < len(rows) and wanted > 0:
            part = rows[at : at + RUNS_MAX]
            at, wanted = at + len(part), await give([*compress(part, await for_each(part, run, is_kept))], run, consume, wanted)
        return wanted

    return produce


def write_hash_join(join: HashJoin, pipeline: Pipeline, flow: Flow) -> None:
    """Write a hash join."""
    write_read_ahead(join, pipeline)
    pipeline.push(_CompiledHashJoin(join, pipeline.compile).produce, join.columns, flow)


def compile_merge_join(join: MergeJoin, compile_: Compiler) -> Producer:
    """Compile a merge join."""
    return partial(_CompiledHashJoin(join, compile_).merge, join)


class _HashTable(msgspec.Struct):
    """The inner rows.  numbers: of those with each key that has no NULL.  matched: of those that a full join has used."""

    rows: Sequence[Row]
    numbers: Mapping[object, Sequence[int]]
    matched: set[int]


class _CompiledHashJoin:
    def __init__(self, join: HashJoin, compile_: Compiler) -> None:
        self._kind, self._builds_late = join.kind, join.builds_late
        self._source, self._inner = compile_(join.source), compile_(join.inner)
        self._source_keys = projecting([ours for ours, _ in join.keys], join.source.columns, compile_)
        self._inner_keys = projecting([theirs for _, theirs in join.keys], join.inner.columns, compile_)
        types = [(ours if comparison_key(ours.type, only_equality=True) else theirs).type for ours, theirs in join.keys]
        self._key_of = equality_key(types)
        self._passing = filtering(join.conditions, join.source.columns + join.inner.columns, compile_) if join.conditions else None
        self._no_source, self._no_inner = (None,) * len(join.source.columns), (None,) * len(join.inner.columns)

    async def produce(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the joined rows."""
        table = None if self._builds_late else await self._hashed(await collect(self._inner, run), run)
        needs_match = self._kind in (JoinKind.INNER, JoinKind.SEMI)

        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted, table
            table = table or await self._hashed(await collect(self._inner, run), run)
            if needs_match and not table.rows:
                return 0
            wanted = await self._probe(rows, table, run, consume, wanted)
            return wanted

        if table is None or table.rows or not needs_match:
            await self._source(run, take, wanted)
        if self._kind is not JoinKind.FULL or table is None or wanted <= 0:
            return wanted
        unmatched = [self._no_source + other for number, other in enumerate(table.rows) if number not in table.matched]
        return await give(unmatched, run, consume, wanted)

    async def merge(self, join: MergeJoin, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the joined rows of sorted sides: join each batch of the source with the inner rows from its first key to its last."""
        names = [key.name for key in join.keys[0] if isinstance(key, ColumnRef)]
        ours, theirs = (positions_of(side.columns)[name] for side, name in zip((join.source, join.inner), names))
        compare, key = operator.gt if join.is_descending else operator.lt, comparison_key(join.keys[0][0].type)
        is_before: Callable[[Any, Any], bool] = compare if key is None else lambda one, other: compare(key(one), key(other))
        inner: PulledRows | None = None
        others: list[Row] = []

        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted, inner, others
            if keys := [row[ours] for row in rows if row[ours] is not None]:
                inner = inner or await stack.enter_async_context(
                    PulledRows(self._inner, run.with_arguments((keys[0],), join.arguments.after))
                )
                others = [other for other in others if not is_before(other[theirs], keys[0])]
                while not (others and is_before(keys[-1], others[-1][theirs])) and (more := await inner.next(len(rows))):
                    others += [other for other in more if not is_before(other[theirs], keys[0])]
            wanted = await self._probe(rows, await self._hashed(others, run), run, consume, wanted)
            return wanted

        async with AsyncExitStack() as stack:
            return await self._source(run, take, wanted)

    async def _hashed(self, others: Sequence[Row], run: Run) -> _HashTable:
        numbers: defaultdict[object, list[int]] = defaultdict(list)
        for begin in range(0, len(others), BATCH_ROWS_MAX):
            for number, values in enumerate(await self._inner_keys(others[begin : begin + BATCH_ROWS_MAX], run), begin):
                if None not in values:
                    numbers[self._key_of(values)].append(number)
            if begin:
                await run.pause()
        return _HashTable(others, numbers, set())

    async def _probe(self, rows: Sequence[Row], table: _HashTable, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the joined rows for a batch of the source, in parts that have about a batch of pairs."""
        found: list[Any] = [*map(table.numbers.get, map(self._key_of, await self._source_keys(rows, run)), repeat(()))]
        if self._kind.only_filters and self._passing is None:
            return await give(self._kept(rows, found), run, consume, wanted)
        at, pairs = 0, [0, *accumulate(map(len, found))]
        while at < len(rows) and wanted > 0:
            end = min(bisect_left(pairs, pairs[at] + BATCH_ROWS_MAX), len(rows))
            if run.meter.spend((pairs[end] - pairs[at]) // 2):
                await run.pause()
            at, wanted = end, await give(await self._matches(rows[at:end], found[at:end], table, run), run, consume, wanted)
        return wanted

    async def _matches(self, rows: Sequence[Row], found: Sequence[Sequence[int]], table: _HashTable, run: Run) -> Sequence[Row]:
        """Join each row with the inner rows of some numbers."""
        others = table.rows
        pairs = [row + others[number] for row, own in compress(zip(rows, found), found) for number in own]
        passed = pairs if self._passing is None or not pairs else await self._passing(pairs, run)
        if self._kind is JoinKind.INNER:
            return passed
        ids, unseen, joined = set(map(id, passed)), iter(pairs), list[Row]()
        if self._kind.only_filters:
            return self._kept(rows, [[pair for pair in islice(unseen, len(own)) if id(pair) in ids] for own in found])
        for row, own in zip(rows, found):
            before = len(joined)
            for number, pair in zip(own, unseen):
                if id(pair) in ids:
                    joined.append(pair)
                    table.matched.add(number)
            if len(joined) == before:
                joined.append(row + self._no_inner)
        return joined

    def _kept(self, rows: Sequence[Row], matches: Sequence[Sized]) -> list[Row]:
        """Return the rows that a semi- or anti-join keeps."""
        return [*compress(rows, matches if self._kind is JoinKind.SEMI else map(operator.not_, matches))]
