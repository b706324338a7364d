"""Sort and Aggregate.  They need all rows before they give the first, or, if these come sorted by some keys, all with equal keys."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeAlias

from dsdb.sql.bind.queries.group_by import GROUPING
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, collect, give
from dsdb.sql.execute.operators.steps import SeenRows, Step, equality_key, filtering, projecting
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.scalars import AggregateCall, Parameter, Scalar, SortKey, column_of, type_of
from dsdb.sql.plan.operators import Aggregate, Sort
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.table.table_rows import Row, picker

INLINE_ROWS_MAX = 10_000
"""More rows are sorted or folded in a thread."""

OfGroup: TypeAlias = Callable[[Sequence[Row], Run], Awaitable[Any]]
"""Returns the value of an aggregate for the rows of a group."""
Process: TypeAlias = Callable[[Sequence[Row], Sequence[Row]], Awaitable[int]]
"""Takes rows and their keys, gives what it makes of them, and returns how many more its consumer wants."""


def sorter(order: Sequence[SortKey]) -> Callable[[Sequence[Row]], list[int]]:
    """Return a function from the values of an ORDER BY for some rows to the numbers of these rows in that order.  Ties keep theirs."""
    elements = [(comparison_key(each.value.type), each.is_descending, each.nulls_first) for each in order]

    def numbers_of(rows: Sequence[Row]) -> list[int]:
        numbers = list(range(len(rows)))
        for position, (key, is_descending, nulls_first) in reversed(list(enumerate(elements))):
            values: list[Any] = [row[position] for row in rows]
            if key is not None:
                values = [None if value is None else key(value) for value in values]
            nulls = [number for number in numbers if values[number] is None]
            others = [number for number in numbers if values[number] is not None] if nulls else numbers
            others.sort(key=values.__getitem__, reverse=is_descending)
            numbers = nulls + others if nulls_first else others + nulls
        return numbers

    return numbers_of


def sorted_key(keys: Sequence[Scalar], places: Sequence[int]) -> Callable[[Row], object] | None:
    """Return the function from the values of some keys to the part by which rows come sorted; None if there is none."""
    pick, key_of = picker(places), equality_key([keys[place].type for place in places])
    return (lambda values: key_of(pick(values))) if places else None


async def in_runs(source: Producer, keys: Step, run_of: Callable[[Row], object] | None, run: Run, process: Process, wanted: int) -> int:
    """Process the rows of a source in parts, each of which has all rows with the same `sorted_key`; without one, all at once."""
    what = "the rows that the statement sorts or groups need"
    rows, values = HeldRows[Row](what), list[Row]()

    async def take(batch: Sequence[Row]) -> int:
        nonlocal rows, values, wanted
        before = len(values)
        rows.take(batch)
        values += await keys(batch, run)
        if run_of is None or not values:
            return ALL
        last, cut = run_of(values[-1]), len(values) - 1
        while cut >= max(before, 1) and run_of(values[cut - 1]) == last:
            cut -= 1
        if cut >= max(before, 1):
            wanted = await process(rows[:cut], values[:cut])
            rows, values = HeldRows[Row](what, rows[cut:]), values[cut:]
        # Only the next row shows that a run has ended.
        return min(wanted + 1, ALL) if wanted > 0 else 0

    await source(run, take, ALL if run_of is None else min(wanted + 1, ALL))
    return await process(rows, values) if wanted > 0 else wanted


def compile_sort(sort: Sort, compile_: Compiler) -> Producer:
    """Compile a sort."""
    order = sort.order
    source, numbers_of, values = compile_(sort.source), sorter(order), [element.value for element in order]
    keys, run_of = projecting(values, sort.source.columns, compile_), sorted_key(values, range(sort.presorted))

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        async def process(rows: Sequence[Row], values: Sequence[Row]) -> int:
            nonlocal wanted
            numbers = await evaluate_in_thread(numbers_of, values) if len(rows) > INLINE_ROWS_MAX else numbers_of(values)
            wanted = await give(list(map(rows.__getitem__, numbers)), run, consume, wanted)
            return wanted

        return in_runs(source, keys, run_of, run, process, wanted)

    return produce


def compile_aggregate(aggregate: Aggregate, compile_: Compiler) -> Producer:
    """Compile grouping and aggregates."""
    source, columns = compile_(aggregate.source), aggregate.source.columns
    keys, key_of = projecting(aggregate.keys, columns, compile_), equality_key(list(map(type_of, aggregate.keys)))
    names = aggregate.columns[: len(aggregate.keys)]
    folds = {id(node): compile_call(node, columns, compile_) for node in aggregate.aggregates if node.overload.key != GROUPING}

    def call_for(node: AggregateCall, keyed: frozenset[str]) -> OfGroup:
        return folds.get(id(node)) or _compile_grouping(node, keyed)

    sets = [([name in keyed for name in names], [call_for(node, keyed) for node in aggregate.aggregates]) for keyed in aggregate.sets]
    run_of = sorted_key(aggregate.keys, aggregate.presorted)

    async def grouped(rows: Sequence[Row], values: Sequence[Row], run: Run) -> list[Row]:
        found = []
        for are_keyed, calls in sets:
            own = values if all(are_keyed) else [tuple([value if kept else None for value, kept in zip(key, are_keyed)]) for key in values]
            groups: dict[object, tuple[Row, Any]] = {} if any(are_keyed) else {(): ((None,) * len(names), rows)}
            for row, key in zip(rows, own) if any(are_keyed) else ():
                groups.setdefault(key_of(key), (key, []))[1].append(row)
            for key, members in groups.values():
                found.append((*key, *[await call(members, run) for call in calls]))
                if run.meter.spend(len(calls) + (len(members) // 4 if len(sets) > 1 else 0)):
                    await run.pause()
        return found

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        async def process(rows: Sequence[Row], values: Sequence[Row]) -> int:
            nonlocal wanted
            wanted = await give(await grouped(rows, values, run), run, consume, wanted)
            return wanted

        return await (in_runs(source, keys, run_of, run, process, wanted) if aggregate.keys else process(await collect(source, run), ()))

    return produce


def _compile_grouping(node: AggregateCall, keyed: frozenset[str]) -> OfGroup:
    """Compile GROUPING for one grouping set: it has a bit for each argument that is not among the keys."""
    bits = sum([(_key_name(key) not in keyed) << place for place, key in enumerate(reversed(node.arguments))])

    async def evaluate(rows: Sequence[Row], run: Run) -> int:
        return bits

    return evaluate


def _key_name(key: Scalar) -> str | None:
    """Return the column of a planned key, which is a parameter if an outer query has it."""
    return key.outer_column if isinstance(key, Parameter) else column_of(key)


def compile_call(call: AggregateCall, columns: Sequence[str], compile_: Compiler) -> OfGroup:
    """Compile a planned aggregate, with its FILTER, ORDER BY and DISTINCT, to a function of a group's rows."""
    passing = None if call.condition is None else filtering([call.condition], columns, compile_)
    operands, order = list(call.arguments), call.order
    overload, is_distinct = call.overload, call.is_distinct
    if len(operands) < len(overload.arguments):
        operands.append(order[0].value)  # WITHIN GROUP gives the last argument
    if is_distinct and not order:
        order = tuple(map(SortKey, operands))  # PostgreSQL sorts to find the distinct values
    assert overload.fold is not None, "as planned"
    types = list(map(type_of, operands))
    fold, key_of, numbers_of = overload.fold(types, call.type), equality_key(types), sorter(order)
    arguments, keys = projecting(operands, columns, compile_), projecting([element.value for element in order], columns, compile_)
    # DISTINCT sorts by the arguments, which must not be evaluated again if they are volatile.
    places = [operands.index(element.value) for element in order if is_distinct and element.value in operands]
    keys_of = picker(places) if places and len(places) == len(order) else None

    def result(values: Sequence[Row], key_rows: Sequence[Row]) -> Any:
        if order:
            values = [values[number] for number in numbers_of(key_rows)]
        return fold(SeenRows().new(values, list(map(key_of, values))) if is_distinct else values)

    async def evaluate(rows: Sequence[Row], run: Run) -> Any:
        rows = rows if passing is None else await passing(rows, run)
        values = await arguments(rows, run)
        key_rows = list(map(keys_of, values)) if keys_of else await keys(rows, run) if order else ()
        return await evaluate_in_thread(result, values, key_rows) if len(rows) > INLINE_ROWS_MAX else result(values, key_rows)

    return evaluate
