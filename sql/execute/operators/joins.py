"""The nested loop, which is also the lookup join, the hash join and the merge join.  All keep the order of their source's rows."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

import operator
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

from dsdb.sql.execute.operators.batching import RUNS_MAX, for_each
from dsdb.sql.execute.operators.pipeline import OPERATORS_MAX, Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.pulling import PulledRows
from dsdb.sql.execute.operators.read_ahead import is_plain, write_read_ahead
from dsdb.sql.execute.operators.row_loops import Compute, Decode, Keep, Match, RowStep, argument_terms, is_quick, positions_of
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Consumer, Producer, Run, collect, give
from dsdb.sql.execute.operators.scans import ScanReader, note_large
from dsdb.sql.execute.operators.steps import equality_key, filtering, project_step, projecting
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.evaluate import ScalarWriter, leaf_of
from dsdb.sql.ir.scalars import ColumnRef
from dsdb.sql.plan.operators import Filter, HashJoin, JoinKind, MergeJoin, NestedLoop, Operator, Project, Scan
from dsdb.sql.plan.tree.scalars import RUN_COST
from dsdb.sql.resources.worker_thread import BYTES_MAX, run_in_thread
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.storage.datum import Datum
from dsdb.storage.python_source import Source, tuple_of

MATCHES_MIN = 128
"""If few rows are wanted, a row with this many matches is joined on its own, so that its inner plan can stop early."""


def write_nested_loop(join: NestedLoop, pipeline: Pipeline, flow: Flow) -> None:
    """Write a nested loop."""
    write_read_ahead(join, pipeline)
    inner = _lookup_steps(join.inner) if pipeline.compile.joins_operators else None
    if inner is None:
        pipeline.push(_compile_nested_loop(join, pipeline.compile), join.columns, flow)
        return
    (scan, steps), source = inner, pipeline.source
    reader = ScanReader(scan)
    unmatched = (None,) * len(join.inner.columns) if join.kind is JoinKind.LEFT else None
    match, lookup = Match((Decode(reader.decode, scan.columns), *steps), join.arguments, unmatched), _Lookup(join, reader)

    def take(batch: Batch) -> None:
        rows, at, size = pipeline.rows(batch), source.local("at"), source.assign(f"max({flow.wanted}, {RUNS_MAX})", "size")
        with source.block(f"for {at} in range(0, len({rows}), {size})"):
            pairs = source.assign(f"await {source.bind(lookup.pairs, 'look_up')}({rows}[{at} : {at} + {size}], run)", "pairs")
            flow.take(Batch(pairs, join.source.columns, (match,)))
            source.line(f"if {flow.wanted} <= 0: break")

    pipeline.write(join.source, Flow(take, flow.wanted))


def _lookup_steps(inner: Operator) -> tuple[Scan, list[RowStep]] | None:
    """Return the scan of an inner plan that reads one key, and the steps of its row, if none of these waits."""
    steps: list[Keep | Compute] = []
    while isinstance(inner, Filter | Project) and len(steps) < OPERATORS_MAX:
        steps.insert(0, Keep(inner.conditions) if isinstance(inner, Filter) else project_step(inner))
        if not is_quick(steps[0].scalars, inner.source.columns):
            return None
        inner = inner.source
    if not isinstance(inner, Scan) or not is_plain(inner) or not inner.access.is_single or inner.entry_conditions:
        return None
    if rows_of(inner.access.table).buckets is not None or not is_quick(inner.conditions, inner.columns):
        return None
    return inner, [Keep(inner.conditions), *steps]


class _Lookup:
    """Reads the one key of a nested loop's inner scan for a batch of rows, with one request."""

    def __init__(self, join: NestedLoop, reader: ScanReader) -> None:
        self._reader, access = reader, reader.scan.access
        source = Source("keys", "rows, parameters")
        source.line("keys = []")
        with source.block("for row in rows"):
            writer = ScalarWriter(source, [("row", positions_of(join.source.columns))])
            writer.arguments = argument_terms(writer, join.arguments)
            if any(leaf_of(value) is None for (value,) in access.equal):
                given, cut = tuple_of(list(writer.arguments.values())), source.bind(join.arguments.after, "after")
                writer.parameters = source.assign(f"(*parameters[:{cut}], *{given}, *parameters[{cut}:])", "inner")
            source.line("keys.append(None)")
            access.write_key(source, [writer.called(value) for (value,) in access.equal], "keys[-1] = {}")
        source.line("return keys")
        self._keys: Callable[[Sequence[Row], Sequence[Datum]], list[bytes | None]] = source.function()

    async def pairs(self, rows: Sequence[Row], run: Run) -> list[tuple[Row, bytes | None]]:
        """Return each row with the stored row that it joins, or with None."""
        reader = self._reader
        if run.meter.spend(int(len(rows) * RUN_COST)):
            await run.pause()
        keys = await run_in_thread(self._keys, rows, run.values) if run.meter.is_heavy else self._keys(rows, run.values)
        stored = await _values_at(keys, run)
        reader.counter.note(run.execution, len(keys) - keys.count(None), len(stored) - stored.count(None))
        if reader.row_keys is not None:
            row_keys = iter(reader.row_keys(list(filter(None, stored)), run.values))
            stored = await _values_at([entry and next(row_keys) for entry in stored], run)
        if sum(map(len, filter(None, stored))) > BYTES_MAX:
            note_large(list(filter(None, stored)), run)
        return list(zip(rows, stored))


async def _values_at(keys: Sequence[bytes | None], run: Run) -> list[bytes | None]:
    """Read each distinct key once.  A key that is None has no value."""
    distinct = list(dict.fromkeys(filter(None, keys)))
    found: dict[bytes | None, bytes | None] = dict(zip(distinct, await run.reader.get(distinct))) if distinct else {}
    return list(map(found.get, keys))


def _compile_nested_loop(join: NestedLoop, compile_: Compiler) -> Producer:
    """Compile a nested loop that runs its inner plan for many rows in lockstep."""
    source, inner = compile_(join.source), compile_(join.inner)
    positions, (names, after) = positions_of(join.source.columns), join.arguments
    arguments = picker([positions[name] for name in names])
    unmatched: list[Row] = [(None,) * len(join.inner.columns)] if join.kind is JoinKind.LEFT else []

    async def matches(most: int, row: Row, run: Run) -> list[Row] | None:
        """Join one row; None if its matches may exceed the limit."""
        others = await collect(inner, run.with_arguments(arguments(row), after), most)
        return None if len(others) >= most else [row + other for other in others or unmatched]

    async def stream(row: Row, run: Run, consume: Consumer, wanted: int) -> int:
        """Join one row.  The inner plan can then stop as soon as the consumer has enough."""
        is_matched = False

        def take(others: Sequence[Row]) -> Awaitable[int]:
            nonlocal is_matched
            is_matched = True
            return consume([row + other for other in others])

        wanted = await inner(run.with_arguments(arguments(row), after), take, wanted)
        return await take(unmatched) if unmatched and not is_matched else wanted

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted
            width = 1 if join.has_effects or join.inner.estimate.rows > 2 * wanted else RUNS_MAX
            for at in range(0, len(rows), width):
                part = rows[at : at + width]
                if run.meter.spend(int(len(part) * RUN_COST)):
                    await run.pause()
                found = [None] if len(part) == 1 else await for_each(part, run, partial(matches, max(wanted, MATCHES_MIN)))
                joined: list[Row] = []
                for row, own in zip(part, found):
                    joined += own or ()
                    if own is None:
                        wanted, joined = await give(joined, run, consume, wanted), []
                        wanted = await stream(row, run, consume, wanted) if wanted > 0 else wanted
                wanted = await give(joined, run, consume, wanted)
                if wanted <= 0:
                    break
            return wanted

        return source(run, take, wanted)

    return produce


def write_hash_join(join: HashJoin, pipeline: Pipeline, flow: Flow) -> None:
    """Write a hash join."""
    write_read_ahead(join, pipeline)
    pipeline.push(_CompiledHashJoin(join, pipeline.compile).produce, join.columns, flow)


def compile_merge_join(join: MergeJoin, compile_: Compiler) -> Producer:
    """Compile a merge join."""
    return partial(_CompiledHashJoin(join, compile_).merge, join)


class _CompiledHashJoin:
    def __init__(self, join: HashJoin, compile_: Compiler) -> None:
        self._kind = join.kind
        self._source, self._inner = compile_(join.source), compile_(join.inner)
        self._source_keys = projecting([ours for ours, _ in join.keys], join.source.columns, compile_)
        self._inner_keys = projecting([theirs for _, theirs in join.keys], join.inner.columns, compile_)
        key_of = equality_key([(ours if comparison_key(ours.type, only_equality=True) else theirs).type for ours, theirs in join.keys])
        self._keys_of: Callable[[Sequence[Row]], list[object]] = lambda rows: [None if None in row else key_of(row) for row in rows]
        self._passing = filtering(join.conditions, join.columns, compile_) if join.conditions else None
        self._no_source, self._no_inner = (None,) * len(join.source.columns), (None,) * len(join.inner.columns)

    async def produce(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Give the joined rows."""
        others = await collect(self._inner, run)
        if not others and self._kind is JoinKind.INNER:
            return wanted
        numbers, matched = await self._hashed(others, run), set[int]()

        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted
            wanted = await self._probe(rows, others, numbers, matched, run, consume, wanted)
            return wanted

        await self._source(run, take, wanted)
        if self._kind is not JoinKind.FULL or wanted <= 0:
            return wanted
        return await give([self._no_source + other for number, other in enumerate(others) if number not in matched], run, consume, wanted)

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
            wanted = await self._probe(rows, others, await self._hashed(others, run), set(), run, consume, wanted)
            return wanted

        async with AsyncExitStack() as stack:
            return await self._source(run, take, wanted)

    async def _hashed(self, others: Sequence[Row], run: Run) -> dict[object, list[int]]:
        """Return the numbers of the inner rows with each key."""
        numbers: dict[object, list[int]] = {}
        for begin in range(0, len(others), BATCH_ROWS_MAX):
            for number, key in enumerate(self._keys_of(await self._inner_keys(others[begin : begin + BATCH_ROWS_MAX], run)), begin):
                numbers.setdefault(key, []).append(number)
            if begin:
                await run.pause()
        numbers.pop(None, None)
        return numbers

    async def _probe(
        self,
        rows: Sequence[Row],
        others: Sequence[Row],
        numbers: Mapping[object, Sequence[int]],
        matched: set[int],
        run: Run,
        consume: Consumer,
        wanted: int,
    ) -> int:
        """Give the joined rows for a batch of the source."""
        part: list[tuple[Row, Sequence[int]]] = []
        size, last = 0, len(rows) - 1
        for at, key in enumerate(self._keys_of(await self._source_keys(rows, run))):
            part.append((rows[at], own := numbers.get(key, ())))
            size += len(own)
            if size >= BATCH_ROWS_MAX or at == last:
                if run.meter.spend(size // 2):
                    await run.pause()
                if (wanted := await give(await self._matches(part, others, matched, run), run, consume, wanted)) <= 0:
                    break
                part, size = [], 0
        return wanted

    async def _matches(
        self, part: Sequence[tuple[Row, Sequence[int]]], others: Sequence[Row], matched: set[int], run: Run
    ) -> Sequence[Row]:
        """Join rows with the inner rows of some numbers.  matched: gets the numbers of those that a full join has used."""
        pairs = [row + others[number] for row, own in part for number in own]
        passed = pairs if self._passing is None or not pairs else await self._passing(pairs, run)
        if self._kind is JoinKind.INNER:
            return passed
        ids, unseen, joined = set(map(id, passed)), iter(pairs), list[Row]()
        for row, own in part:
            before = len(joined)
            for number, pair in zip(own, unseen):
                if id(pair) in ids:
                    joined.append(pair)
                    matched.add(number)
            if len(joined) == before:
                joined.append(row + self._no_inner)
        return joined
