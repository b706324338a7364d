"""The nested loop, which is also the lookup join, the hash join and the merge join.  All keep the order of their source's rows."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

import operator
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

from dsdb.sql.execute.operators.batching import RUNS_MAX, for_each
from dsdb.sql.execute.operators.expressions import Compile, positions_of
from dsdb.sql.execute.operators.pulling import PulledRows
from dsdb.sql.execute.operators.read_ahead import reading_ahead
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Consumer, Producer, Run, collect, give
from dsdb.sql.execute.operators.steps import equality_key, filtering, projecting
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.scalars import ColumnRef
from dsdb.sql.plan.operators import HashJoin, JoinKind, MergeJoin, NestedLoop
from dsdb.sql.plan.tree.scalars import RUN_COST
from dsdb.sql.table.table_rows import Row, picker

MATCHES_MIN = 128
"""If few rows are wanted, a row with this many matches is joined on its own, so that its inner plan can stop early."""


def compile_nested_loop(join: NestedLoop, compile_: Compile) -> Producer:
    """Compile a nested loop."""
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

    return reading_ahead(join, produce)


def compile_hash_join(join: HashJoin, compile_: Compile) -> Producer:
    """Compile a hash join."""
    return reading_ahead(join, _CompiledHashJoin(join, compile_).produce)


def compile_merge_join(join: MergeJoin, compile_: Compile) -> Producer:
    """Compile a merge join."""
    return partial(_CompiledHashJoin(join, compile_).merge, join)


class _CompiledHashJoin:
    def __init__(self, join: HashJoin, compile_: Compile) -> None:
        self._kind = join.kind
        self._source, self._inner = compile_(join.source), compile_(join.inner)
        self._source_keys = projecting([ours for ours, _ in join.keys], join.source.columns, compile_)
        self._inner_keys = projecting([theirs for _, theirs in join.keys], join.inner.columns, compile_)
        key_of = equality_key([(ours if comparison_key(ours.type, only_equality=True) else theirs).type for ours, theirs in join.keys])
        self._key_of: Callable[[Row], object] = lambda values: None if None in values else key_of(values)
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
            for number, values in enumerate(await self._inner_keys(others[begin : begin + BATCH_ROWS_MAX], run), begin):
                numbers.setdefault(self._key_of(values), []).append(number)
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
        joined: list[Row] = []
        for row, values in zip(rows, await self._source_keys(rows, run)):
            joined += await self._matches(row, numbers.get(self._key_of(values), ()), others, matched, run)
            if len(joined) >= BATCH_ROWS_MAX:
                wanted, joined = await give(joined, run, consume, wanted), []
                if wanted <= 0:
                    break
        return await give(joined, run, consume, wanted)

    async def _matches(self, row: Row, numbers: Sequence[int], others: Sequence[Row], matched: set[int], run: Run) -> Sequence[Row]:
        """Join a row with the inner rows that have its key.  matched: gets the numbers of those that a full join has used."""
        if run.meter.spend(len(numbers) // 2):
            await run.pause()
        pairs = [row + others[number] for number in numbers]
        passed = pairs if self._passing is None or not pairs else await self._passing(pairs, run)
        if self._kind is JoinKind.FULL:
            ids = set(map(id, passed))
            matched.update([number for number, pair in zip(numbers, pairs) if id(pair) in ids])
        return passed or ([] if self._kind is JoinKind.INNER else [row + self._no_inner])
