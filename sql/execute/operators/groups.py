"""Sort and Aggregate.  They need all rows before they give the first, or, if these come sorted by some keys, all with equal keys."""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from operator import add, itemgetter
from typing import Any, TypeAlias

from dsdb.sql.bind.queries.group_by import GROUPING
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.row_loops import equality_key
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run
from dsdb.sql.execute.operators.steps import Operands, SeenRows, Step, projecting
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.scalars import (
    AggregateCall,
    ColumnRef,
    Parameter,
    Scalar,
    SortKey,
    case_of,
    column,
    column_of,
    constant,
    sorted_values,
    type_of,
)
from dsdb.sql.plan.operators import Aggregate, Sort
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.types.sql_type import BOOL
from dsdb.storage.python_source import Source

INLINE_ROWS_MAX = 2_500
"""More rows are sorted or folded in a thread."""
JSON_CALLS = 60
"""An aggregate that builds JSON takes as long as so many others."""
_HELD_ROWS = "the rows that the statement sorts or groups need"

OfGroup: TypeAlias = Callable[[Sequence[Row]], Any]
"""Returns the value of an aggregate for the rows of a group."""


def sorter(order: Sequence[SortKey], positions: Sequence[int]) -> Callable[[Sequence[Row]], Sequence[Row]]:
    """Return the function that sorts rows which have the values of an ORDER BY at some positions.  Ties keep their order."""

    def key_at(at: int, convert: Callable[[Any], Any] | None) -> Callable[[Row], Any]:
        return itemgetter(at) if convert is None else lambda row: convert(row[at])

    passes = [(at, key_at(at, comparison_key(each.value.type)), each.is_descending, each.nulls_first) for each, at in zip(order, positions)]

    def sort(rows: Sequence[Row]) -> Sequence[Row]:
        for at, key, is_descending, nulls_first in reversed(passes):
            nulls = [row for row in rows if row[at] is None]
            others = sorted([row for row in rows if row[at] is not None] if nulls else rows, key=key, reverse=is_descending)
            rows = nulls + others if nulls_first else others + nulls
        return rows

    return sort


def sorting(order: Sequence[SortKey], columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile the step that sorts a few rows."""
    keys, sort = projecting(sorted_values(order), columns, compile_), sorter(order, range(len(order)))

    async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        keyed: Sequence[Any] = sort([*map(add, await keys(rows, run), zip(rows))])
        return [each[-1] for each in keyed]

    return step


async def in_runs(source: Producer, run_of: Callable[[Row], object] | None, run: Run, consume: Consumer, wanted: int) -> int:
    """Give the rows of a source in batches, each of which has all adjacent rows with the same key; without a key, all at once."""
    held = HeldRows[Row](_HELD_ROWS)

    async def take(rows: Sequence[Row]) -> int:
        nonlocal held, wanted
        before = max(len(held), 1)
        held.take(rows)
        if run_of is None or not held:
            return ALL
        last, cut = run_of(held[-1]), len(held) - 1
        while cut >= before and run_of(held[cut - 1]) == last:
            cut -= 1
        if cut >= before:
            wanted, held = await consume(held[:cut]), HeldRows[Row](_HELD_ROWS, held[cut:])
        # Only the next row shows that a run has ended.
        return min(wanted + 1, ALL) if wanted > 0 else 0

    await source(run, take, ALL if run_of is None else min(wanted + 1, ALL))
    return await consume(held) if wanted > 0 else wanted


def run_key(keys: Sequence[Scalar], positions: Sequence[int], presorted: Sequence[int]) -> Callable[[Row], object] | None:
    """Return the function from a row to those of its keys by which the rows come sorted; None if there are none."""
    return equality_key([keys[at].type for at in presorted], [positions[at] for at in presorted]) if presorted else None


def _write_held(operands: Operands, run_of: Callable[[Row], object] | None, pipeline: Pipeline, flow: Flow) -> None:
    """Write the code that gives the rows of a source as `in_runs` does."""
    if run_of is None:
        flow.take(Batch(pipeline.collect(operands.write, _HELD_ROWS, only_counts=flow.only_counts), operands.columns))
    else:
        pipeline.push(partial(in_runs, pipeline.compile.producer(operands.write), run_of), operands.columns, flow)


def _write_work(work: Callable[[Sequence[Row]], Sequence[Row]], rows: str, rows_max: int, source: Source) -> str:
    """Write the call of a function, in a thread if it has many rows."""
    function, in_thread = source.bind(work, "work"), source.bind(evaluate_in_thread, "in_thread")
    return source.assign(f"await {in_thread}({function}, {rows}) if len({rows}) > {source.bind(rows_max, 'most')} else {function}({rows})")


def write_sort(sort: Sort, pipeline: Pipeline, flow: Flow) -> None:
    """Write a sort."""
    operands, keys = Operands(sort.source), sorted_values(sort.order)
    positions = operands.place(keys)

    def take(batch: Batch) -> None:
        rows = _write_work(sorter(sort.order, positions), batch.items, INLINE_ROWS_MAX, pipeline.source)
        pipeline.give(operands.trimmed(rows), flow, is_short=False)

    _write_held(operands, run_key(keys, positions, range(sort.presorted)), pipeline, Flow(take, flow.wanted))


def write_aggregate(aggregate: Aggregate, pipeline: Pipeline, flow: Flow) -> None:
    """Write grouping and aggregates."""
    operands, calls, sets = Operands(aggregate.source), aggregate.aggregates, aggregate.sets
    positions = operands.place(aggregate.keys)
    folds = _compile_calls([call for call in calls if call.overload.key != GROUPING], operands)
    groupings = [_grouping(aggregate, keyed, positions, folds) for keyed in sets]

    def of_all_sets(rows: Sequence[Row]) -> list[Row]:
        return [row for groups_of in groupings for row in groups_of(rows)]

    def take(batch: Batch) -> None:
        if len(sets) > 1:
            pipeline.line(f"run.meter.spend(len({batch.items}) * {pipeline.bind(len(sets), 'sets')} // 4)")
        rows_max = INLINE_ROWS_MAX // max(len(sets) * sum([JSON_CALLS if "json" in call.overload.name else 1 for call in calls]) // 2, 1)
        rows = _write_work(of_all_sets if len(sets) > 1 else groupings[0], batch.items, rows_max, pipeline.source)
        pipeline.line(f"if run.meter.spend(len({rows}) * {pipeline.bind(len(calls), 'calls')}): await run.pause()")
        pipeline.give(Batch(rows, aggregate.columns), flow, is_short=len(sets) == 1 and not aggregate.keys)

    only_counts = not aggregate.keys and not any(call.operands for call in calls)
    _write_held(operands, run_key(aggregate.keys, positions, aggregate.presorted), pipeline, Flow(take, flow.wanted, None, only_counts))


def _grouping(
    aggregate: Aggregate, keyed: frozenset[str], positions: Sequence[int], folds: Mapping[int, OfGroup]
) -> Callable[[Sequence[Row]], list[Row]]:
    """Return the function from rows to the keys and aggregates of their groups, for one grouping set."""
    own = [(key.type, at) for key, at, name in zip(aggregate.keys, positions, aggregate.columns) if name in keyed]
    key_of = equality_key([type_ for type_, _ in own], [at for _, at in own])
    values = [_key_of_group(at if name in keyed else None) for at, name in zip(positions, aggregate.columns)]
    values += [folds.get(id(call)) or _bits_of_grouping(call, keyed) for call in aggregate.aggregates]

    def groups_of(rows: Sequence[Row]) -> list[Row]:
        if not own:
            return [tuple([value(rows) for value in values])]
        groups: defaultdict[object, list[Row]] = defaultdict(list)
        for key, row in zip(map(key_of, rows), rows):
            groups[key].append(row)
        return [*zip(*[map(value, groups.values()) for value in values])]

    return groups_of


def _key_of_group(at: int | None) -> OfGroup:
    return (lambda rows: None) if at is None else lambda rows: rows[0][at]


def _bits_of_grouping(call: AggregateCall, keyed: frozenset[str]) -> OfGroup:
    """Compile GROUPING for one grouping set: it has a bit for each argument that is not among the keys."""
    # A planned key is a parameter if an outer query has it.
    names = [key.outer_column if isinstance(key, Parameter) else column_of(key) for key in call.arguments]
    bits = sum([(name not in keyed) << place for place, name in enumerate(reversed(names))])
    return lambda rows: bits


def _compile_calls(calls: Sequence[AggregateCall], operands: Operands) -> dict[int, OfGroup]:
    """Compile planned aggregates, by their ids.  Their operands are evaluated only for the rows that pass their FILTER."""
    tests = iter(operands.place([call.condition for call in calls if call.condition is not None]))
    passing = [None if call.condition is None else next(tests) for call in calls]
    scalars: list[Scalar] = []
    for call, at in zip(calls, passing):
        # DISTINCT sorts by the arguments, which must not be evaluated again if they are volatile.
        for node in (*call.arguments, *[key for key in sorted_values(call.order) if not (call.is_distinct and key in call.arguments)]):
            test = None if at is None or isinstance(node, ColumnRef) else column(operands.columns[at], BOOL, nullable=True)
            scalars.append(node if test is None else case_of([(test, node)], constant(None, node.type), node.type))
    positions = iter(operands.place(scalars))
    return {id(call): _compile_call(call, at, positions) for call, at in zip(calls, passing)}


def _compile_call(call: AggregateCall, passing: int | None, positions: Iterator[int]) -> OfGroup:
    """Compile an aggregate with its FILTER, ORDER BY and DISTINCT.  passing: the position of the condition.  positions: of the others."""
    arguments, order, overload = list(call.arguments), call.order, call.overload
    places = [next(positions) for _ in arguments]
    keys = [places[arguments.index(key)] if call.is_distinct and key in arguments else next(positions) for key in sorted_values(order)]
    if len(arguments) < len(overload.arguments):
        arguments, places = [*arguments, order[0].value], [*places, keys[0]]  # WITHIN GROUP gives the last argument
    if call.is_distinct and not order:
        order, keys = tuple(map(SortKey, arguments)), places  # PostgreSQL sorts to find the distinct values
    assert overload.fold is not None, "as planned"
    types, pick, passes = list(map(type_of, arguments)), picker(places), None if passing is None else itemgetter(passing)
    fold, key_of = overload.fold(types, call.type), equality_key(types) if call.is_distinct else None
    sort = sorter(order, keys) if order else None

    def of_group(rows: Sequence[Row]) -> Any:
        rows = rows if passes is None else [*filter(passes, rows)]
        values = [*map(pick, rows if sort is None else sort(rows))]
        return fold(values if key_of is None else SeenRows(key_of).new(values))

    return of_group
