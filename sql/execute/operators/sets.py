"""Set operations, and the queries of WITH."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Consumer, Producer, Run, collect, give
from dsdb.sql.execute.operators.steps import SeenRows, equality_key, through
from dsdb.sql.plan.operators import Append, CteScan, RecursiveUnion, SetOperation, With
from dsdb.sql.plan.tree.scalars import RUN_COST
from dsdb.sql.table.table_rows import Row


def compile_append(append: Append, compile_: Compile) -> Producer:
    """Compile UNION ALL."""
    sources = list(map(compile_, append.sources))

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        for source in sources:
            if wanted > 0:
                wanted = await source(run, consume, wanted)
        return wanted

    return produce


def compile_set_operation(operation: SetOperation, compile_: Compile) -> Producer:
    """Compile INTERSECT or EXCEPT."""
    source, other, key_of = compile_(operation.source), compile_(operation.other), equality_key(operation.types)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        counts, seen = Counter(map(key_of, await collect(other, run))), SeenRows()

        async def kept(rows: Sequence[Row], run: Run) -> Sequence[Row]:
            found = []
            for row in rows if operation.is_all else seen.new(rows, list(map(key_of, rows))):
                key = key_of(row)
                has_match = counts[key] > 0
                if has_match:
                    counts[key] -= 1
                if has_match != operation.is_except:
                    found.append(row)
            return found

        return await through(source, kept, is_lazy=False)(run, consume, wanted)

    return produce


def compile_with(with_: With, compile_: Compile) -> Producer:
    """Compile WITH."""
    source, queries = compile_(with_.source), [(name, compile_(query)) for name, query in with_.queries]

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        for name, query in queries:
            run = _with_rows(run, name, _once(query, run))
        wanted = await source(run, consume, wanted)
        for name in reversed(with_.writes):
            await run.ctes[name](run)
        return wanted

    return produce


def _with_rows(run: Run, name: str, rows: Callable[[Run], Awaitable[Sequence[Row]]]) -> Run:
    inner = run.fork()
    inner.ctes = {**run.ctes, name: rows}
    return inner


def _once(query: Producer, defining: Run) -> Callable[[Run], Awaitable[Sequence[Row]]]:
    """Return the function that runs a query of WITH for its first reader, with the parameters of the place of its definition."""

    async def rows(reading: Run) -> Sequence[Row]:
        if rows not in reading.shared:
            run = reading.fork()
            run.values, run.ctes = defining.values, defining.ctes
            reading.shared[rows] = await collect(query, run)
        found: Sequence[Row] = reading.shared[rows]
        return found

    return rows


def compile_cte_scan(scan: CteScan, compile_: Compile) -> Producer:
    """Compile a reference to a query of WITH."""

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        return await give(await run.ctes[scan.name](run), run, consume, wanted)

    return produce


def compile_recursive_union(union: RecursiveUnion, compile_: Compile) -> Producer:
    """Compile a recursive query."""
    start, step, key_of = compile_(union.source), compile_(union.step), equality_key(union.types)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        newest: Sequence[Row] = await collect(start, run)
        seen = SeenRows()

        async def newest_rows(_: Run) -> Sequence[Row]:
            return newest

        while newest := seen.new(newest, list(map(key_of, newest))) if union.is_distinct else newest:
            if (wanted := await give(newest, run, consume, wanted)) <= 0:
                break
            if run.meter.spend(len(newest) + int(RUN_COST)):
                await run.pause()
            newest = await collect(step, _with_rows(run, union.name, newest_rows))
        return wanted

    return produce
