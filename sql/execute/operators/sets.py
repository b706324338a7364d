"""Set operations, and the queries of WITH."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import Any, NamedTuple, cast

import outcome

from dsdb.sql.execute.operators.batching import RUNS_MAX, Lockstep, fill_once, suspend
from dsdb.sql.execute.operators.groups import sorting
from dsdb.sql.execute.operators.long_values import may_lengthen
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.pulling import PulledRows
from dsdb.sql.execute.operators.read_ahead import is_plain
from dsdb.sql.execute.operators.row_loops import equality_key
from dsdb.sql.execute.operators.run import ALL, READ_ROWS, Consumer, Producer, RowsFrom, Run, collect, give
from dsdb.sql.execute.operators.steps import SeenRows
from dsdb.sql.ir.scalars import ColumnRef, Scalar, SortKey
from dsdb.sql.plan.operators import Append, CteScan, Filter, Limit, Materialise, Operator, Project, RecursiveUnion, Scan, SetOperation, With
from dsdb.sql.plan.tree.scalars import RUN_COST, is_immediate
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.table.table_rows import Row

STACKED_QUERIES_MAX = 3
"""If a WITH has more queries, they run on a `_Trampoline`, because each may read the one before it."""


def compile_append(append: Append, compile_: Compiler) -> Producer:
    """Compile UNION ALL."""
    sources, are_simple = list(map(compile_, append.sources)), all(map(is_simple_scan, append.sources))
    if append.order:
        return partial(merging(append.order, append.columns, compile_), sources, are_simple)
    return lambda run, consume, wanted: one_after_another(sources, are_simple and wanted > ALL // 2, run, consume, wanted)


def is_simple_scan(operator: Operator, *, computes: bool = True) -> bool:
    """Tell whether a plan only scans and computes, so that it may begin early and share its first requests with others.

    computes: False to allow only columns, so that no row can make it fail.
    """
    scalars: list[Scalar] = []
    while isinstance(operator, Filter | Project | Limit):
        counts = filter(None, (operator.limit, operator.offset)) if isinstance(operator, Limit) else ()
        scalars += operator.conditions if isinstance(operator, Filter) else operator.values if isinstance(operator, Project) else counts
        operator = operator.source
    if not isinstance(operator, Scan) or not is_plain(operator):
        return False
    computed = [node for node in (*scalars, *operator.conditions) if not isinstance(node, ColumnRef)]
    return not computed or (computes and all(map(is_immediate, computed)) and not may_lengthen(computed))


async def one_after_another(sources: Sequence[Producer], share_requests: bool, run: Run, consume: Consumer, wanted: int) -> int:
    """Give the rows of some sources.  share_requests: they read their first batches together, so each must be a simple scan."""
    lockstep, turn = Lockstep(run), 0

    async def take(at: int, rows: Sequence[Row]) -> int:
        nonlocal wanted
        while turn < at:
            await lockstep.ask()
        wanted = await consume(rows) if wanted > 0 and rows else wanted
        return wanted

    async def in_turn(at: int) -> None:
        nonlocal turn
        await sources[at](lockstep.shared_run(), partial(take, at), wanted)
        await take(at, ())
        turn += 1

    while turn < len(sources) and wanted > 0:
        if share_requests and turn + 1 < len(sources):
            await lockstep.drive([in_turn(at) for at in range(turn, min(turn + RUNS_MAX, len(sources)))])
        else:
            wanted, turn = await sources[turn](run, consume, wanted), turn + 1
    return wanted


def merging(
    order: Sequence[SortKey], columns: Sequence[str], compile_: Compiler
) -> Callable[[Sequence[Producer], bool, Run, Consumer, int], Awaitable[int]]:
    """Merge sorted sources: sort their present batches together, and give the rows up to the end of the first batch that ends."""
    sort, own, source_of = sorting(order, columns, compile_), itemgetter(slice(-1)), itemgetter(-1)

    async def produce(sources: Sequence[Producer], share_requests: bool, run: Run, consume: Consumer, wanted: int) -> int:
        lockstep = Lockstep(run)
        # For each source that has not ended, the rows that it waits to give.  Each ends with the number of its source.
        held: dict[int, list[Row]] = {at: [] for at in range(len(sources))}

        async def take(at: int, rows: Sequence[Row]) -> int:
            suffix = (at,)
            held[at] = [row + suffix for row in rows]
            while held[at] and wanted > 0:
                await lockstep.ask()
            return wanted

        async def pull(at: int) -> None:
            for _ in range(at // RUNS_MAX if share_requests else 0):
                await lockstep.ask()
            await sources[at](lockstep.shared_run() if share_requests else run, partial(take, at), wanted)
            del held[at]

        async def merge() -> None:
            nonlocal wanted
            while held and wanted > 0:
                if not all(held.values()):
                    await lockstep.ask()
                    continue
                rows = await sort([*chain(*held.values())], run)
                count = min(dict(zip(map(source_of, rows), range(1, len(rows) + 1))).values())
                held.update({at: [] for at in held})
                for row in rows[count:]:
                    held[source_of(row)].append(row)
                wanted = await give([*map(own, rows[:count])], run, consume, wanted)

        await lockstep.drive([*map(pull, range(len(sources))), merge()])
        return wanted

    return produce


def compile_set_operation(operation: SetOperation, compile_: Compiler) -> Producer:
    """Compile INTERSECT or EXCEPT."""
    source, other, key_of = compile_(operation.source), compile_.rows(operation.other), equality_key(operation.types)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        counts, seen = Counter(map(key_of, await other(run, ALL))), SeenRows(key_of)

        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted
            found = []
            for row in rows if operation.is_all else seen.new(rows):
                key = key_of(row)
                has_match = counts[key] > 0
                if has_match:
                    counts[key] -= 1
                if has_match != operation.is_except:
                    found.append(row)
            if found:
                wanted = await consume(found)
            return wanted

        return await source(run, take, wanted)

    return produce


def compile_with(with_: With, compile_: Compiler) -> Producer:
    """Compile WITH."""
    source = compile_(with_.source)
    queries = [(name, compile_(query), isinstance(query, RecursiveUnion)) for name, query in with_.queries]

    async def produce(run: Run, consume: Consumer, wanted: int, trampoline: _Trampoline | None = None) -> int:
        async with AsyncExitStack() as begun:
            for name, query, is_recursive in queries:
                is_lazy = is_recursive or name in with_.lazy
                run = _with_rows(run, name, _on_demand(query, run, begun, is_recursive) if is_lazy else _once(query, run, trampoline))
            wanted = await source(run, consume, wanted)
            for name in reversed(with_.writes):
                await run.ctes[name](run, 0, ALL)
        return wanted

    async def produce_on_trampoline(run: Run, consume: Consumer, wanted: int) -> int:
        trampoline = _Trampoline()
        return await trampoline.drive(produce(run, consume, wanted, trampoline))

    return produce if len(queries) <= STACKED_QUERIES_MAX else produce_on_trampoline


def _with_rows(run: Run, name: str, rows: RowsFrom) -> Run:
    inner = run.fork()
    inner.ctes = {**run.ctes, name: rows}
    return inner


def _as_defined(reading: Run, defining: Run) -> Run:
    """Return the run of a query of WITH: it has the parameters of the place of its definition."""
    run = reading.fork()
    run.values, run.ctes = defining.values, defining.ctes
    return run


def _once(query: Producer, defining: Run, trampoline: _Trampoline | None) -> RowsFrom:
    """Return the function that runs a query of WITH to its end, for its first reader."""

    def collected(reading: Run) -> Awaitable[Sequence[Row]]:
        run = _as_defined(reading, defining)
        if trampoline is None:
            return collect(query, run)
        if type(run.reader) is Lockstep:
            run.reader = defining.reader
        return trampoline.call(collect(query, run))

    async def rows(reading: Run, had: int, wanted: int) -> Sequence[Row]:
        if rows not in reading.shared:
            await fill_once(reading.shared, rows, reading, partial(collected, reading))
        return () if had else reading.shared[rows]

    return rows


def _on_demand(query: Producer, defining: Run, begun: AsyncExitStack, is_recursive: bool) -> RowsFrom:
    """Return the function that continues a query as far as its readers want: it has effects, or a LIMIT may be all that ends it.

    begun: stops the query at the end.
    """
    found: HeldRows[Row] = HeldRows("the rows of the recursive query need" if is_recursive else READ_ROWS)
    source: PulledRows | None = None

    async def rows(reading: Run, had: int, wanted: int) -> Sequence[Row]:
        nonlocal source
        if source is None:
            run = _as_defined(reading, defining)
            if type(run.reader) is Lockstep:
                run.reader = defining.reader  # so the other runs wait, and none of them continues the query meanwhile
            source = await begun.enter_async_context(PulledRows(query, run))
        is_whole = is_recursive and wanted > ALL // 2
        while (had == len(found) or is_whole) and (more := await source.next(wanted)):
            found.take(more)
        return found[had:]

    return rows


def compile_cte_scan(scan: CteScan, compile_: Compiler) -> Producer:
    """Compile a reference to a query of WITH."""

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        had = 0
        while wanted > 0 and (rows := await run.ctes[scan.name](run, had, wanted)):
            had, wanted = had + len(rows), await give(rows, run, consume, wanted)
        return wanted

    return produce


def compile_materialise(materialise: Materialise, compile_: Compiler) -> Producer:
    """Compile a part of an inner plan that runs once, like a query of WITH."""
    rows_of = compile_.rows(materialise.source)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        if rows_of not in run.shared:
            await fill_once(run.shared, rows_of, run, partial(rows_of, run, ALL))
        return await give(run.shared[rows_of], run, consume, wanted)

    return produce


def compile_recursive_union(union: RecursiveUnion, compile_: Compiler) -> Producer:
    """Compile a recursive query.  It gives each step as one batch."""
    start, step, key_of = compile_.rows(union.source), compile_.rows(union.step), equality_key(union.types)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        async def newest(reading: Run, had: int, wanted: int) -> Sequence[Row]:
            return () if had else rows

        seen, rows = SeenRows(key_of), await start(run, ALL)
        while (rows := seen.new(rows) if union.is_distinct else rows) and (wanted := await consume(rows)) > 0:
            if run.meter.spend(len(rows) + int(RUN_COST)):
                await run.pause()
            rows = await step(_with_rows(run, union.name, newest), ALL)
        return wanted

    return produce


# ---- Long chains of queries of WITH ----


class _Call(NamedTuple):
    trampoline: _Trampoline
    coroutine: Coroutine[Any, Any, Any]


class _Trampoline:
    """Drives a coroutine, and those that it calls through this object in the same task, without nesting them on Python's stack."""

    def call[T](self, coroutine: Coroutine[Any, Any, T]) -> Awaitable[T]:
        """Run a coroutine at the depth of `drive`.  Drivers between the two, such as a `Lockstep`, do not see its requests."""
        return _unwrapped(suspend(_Call(self, coroutine)))

    async def drive[T](self, first: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to its end."""
        stack: list[Coroutine[Any, Any, Any]] = [outcome.acapture(_itself, first)]
        answer: outcome.Outcome[Any] = outcome.Value(None)
        while stack:
            try:
                message = stack[-1].throw(answer.error) if isinstance(answer, outcome.Error) else stack[-1].send(answer.unwrap())
            except StopIteration as end:
                del stack[-1]
                answer = outcome.Value(end.value)
                continue
            if type(message) is _Call and message.trampoline is self:
                stack.append(outcome.acapture(_itself, message.coroutine))
                answer = outcome.Value(None)
            else:
                answer = await outcome.acapture(suspend, message)  # it is for trio, or for an outer driver
        return cast(T, answer.unwrap().unwrap())


def _itself[T](coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
    return coroutine


async def _unwrapped(ended: Awaitable[Any]) -> Any:
    return (await ended).unwrap()
