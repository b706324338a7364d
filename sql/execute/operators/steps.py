"""Operators that pass rows on as they come: Values, Filter, Project, Distinct and Limit.  Also the steps that others build from scalars.

Invariants:
- A step with effects gets one row at a time, and only if its consumer wants another.
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, TypeAlias

from dsdb.sql.errors import InvalidLimitError, InvalidOffsetError
from dsdb.sql.execute.operators.batching import CALLS_MAX, RUNS_MAX, for_each
from dsdb.sql.execute.operators.expressions import Awaited, Compile, compile_awaited, has_effects, positions_of
from dsdb.sql.execute.operators.long_values import (
    LongValuesTest,
    Work,
    counted_rows,
    evaluate_long,
    in_small_batches,
    long_values_test,
    may_lengthen,
)
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, give
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.evaluate import compile_row, compile_scalar
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import Call, ColumnRef, Scalar, routine_of, type_of
from dsdb.sql.plan.operators import Distinct, Filter, Limit, Project, Values, subplans_in
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum

Step: TypeAlias = Callable[[Sequence[Row], Run], Awaitable[Sequence[Row]]]
"""Turns a batch into another."""
NODES_ON_LOOP_MAX = 50_000
"""Rows of a batch times operations in its scalars that the event loop evaluates itself, in up to 25 ms."""


def _immediate(work: Work, long_work: Work, is_long: LongValuesTest | None, nodes: Sequence[Scalar]) -> Step:
    """Return a step that does some work on the event loop, or in another form in a thread.  nodes: evaluated for each row."""
    rows_max = NODES_ON_LOOP_MAX // max(len(nodes), 1)

    async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        if run.meter.is_heavy or len(rows) > rows_max or (is_long is not None and is_long(rows, run.values)):
            return await evaluate_long(long_work, rows, run)
        return work(rows, run.values)

    return step


def _evaluated(scalars: Sequence[Scalar]) -> list[Scalar]:
    """Return the nodes that cost time for each row.  Leaves do not: a long IN is one look-up in a set."""
    return [node for node in own_nodes(*scalars) if node.operands or isinstance(node, Call)]


def _for_rows(evaluate: Awaited, scalars: Sequence[Scalar]) -> Callable[[Sequence[Row], Run], Awaitable[list[Any]]]:
    """Return a function that evaluates scalars for each row of a batch, with shared requests of sub-queries and functions."""
    subplans = [subplan for node in scalars for subplan in subplans_in(node)]
    width = CALLS_MAX if any(isinstance(part, Call) and part.vector_function for node in scalars for part in nodes_in(node)) else 1
    width = 1 if has_effects(scalars) else RUNS_MAX if any(subplan.arguments.columns for subplan in subplans) else width
    # The first row runs the uncorrelated sub-queries alone, or each row of its batch would.
    first = width if all(subplan.arguments.columns for subplan in subplans) else 1

    async def values(rows: Sequence[Row], run: Run) -> list[Any]:
        found: list[Any] = []
        while len(found) < len(rows):
            found += await for_each(rows[len(found) : len(found) + (width if found else first)], run, evaluate)
        return found

    return values


def filtering(conditions: Sequence[Scalar], columns: Sequence[str], compile_: Compile) -> Step:
    """Compile the step that keeps the rows which satisfy planned conditions."""
    immediate, awaited = list(filter(is_immediate, conditions)), [condition for condition in conditions if not is_immediate(condition)]
    positions = positions_of(columns)
    tests = [compile_scalar(condition, positions) for condition in immediate]

    def passing(rows: Sequence[Row], values: Sequence[Datum]) -> Sequence[Row]:
        for holds in tests:
            rows = [row for row in rows if holds(row, values) is True]
        return rows

    first = _immediate(passing, passing, long_values_test(immediate, positions), _evaluated(immediate))
    later = [_for_rows(compile_awaited(condition, columns, compile_), [condition]) for condition in awaited]

    async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        rows = await first(rows, run)
        for truths in later:
            rows = [row for row, truth in zip(rows, await truths(rows, run)) if truth is True]
        return rows

    return step if later else first


def projecting(scalars: Sequence[Scalar], columns: Sequence[str], compile_: Compile) -> Step:
    """Compile the step that turns each row into the values of planned scalars."""
    positions = positions_of(columns)
    names = [node.name for node in scalars if isinstance(node, ColumnRef)]
    if len(names) == len(scalars):
        pick = picker([positions[name] for name in names])

        async def picked(rows: Sequence[Row], run: Run) -> Sequence[Row]:
            return list(map(pick, rows))

        return picked
    if all(map(is_immediate, scalars)):
        make = compile_row(scalars, positions)

        def made(rows: Sequence[Row], values: Sequence[Datum]) -> Sequence[Row]:
            return [make(row, values) for row in rows]

        if Call not in map(type, nodes := _evaluated(scalars)):
            return _immediate(made, made, None, nodes)
        return _immediate(made, partial(counted_rows, make), long_values_test(scalars, positions), nodes)
    places = sorted(range(len(scalars)), key=lambda at: not is_immediate(scalars[at]))
    if (count := sum(map(is_immediate, scalars))) > 1 and not has_effects(scalars) and not may_lengthen(scalars):
        # No effect shows the order of evaluation, so the values that need no waiting are computed for the whole batch.
        first, second = (projecting([scalars[at] for at in part], columns, compile_) for part in (places[:count], places[count:]))
        in_order = picker(list(map(places.index, range(len(scalars)))))

        async def joined(rows: Sequence[Row], run: Run) -> Sequence[Row]:
            return [in_order(one + other) for one, other in zip(await first(rows, run), await second(rows, run))]

        return joined
    awaited = [compile_awaited(node, columns, compile_) for node in scalars]

    async def evaluate(row: Row, run: Run) -> Row:
        return tuple([await value(row, run) for value in awaited])

    return _for_rows(evaluate, scalars)


def through(source: Producer, step: Step, *, is_lazy: bool) -> Producer:
    """Return the operator that passes its source's batches through a step.  is_lazy: the step has effects."""

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted
            for part in [(row,) for row in rows] if is_lazy else (rows,):
                if made := await step(part, run):
                    wanted = await consume(made)
                    if wanted <= 0:
                        break
            return wanted

        return source(run, take, wanted)

    return produce


def equality_key(types: Sequence[SqlType]) -> Callable[[Row], object]:
    """Return a function whose results are equal for rows that DISTINCT takes for the same."""
    keys = [comparison_key(with_default_order(type_, None), only_equality=True) for type_ in types]
    if not any(keys):
        return tuple
    return lambda row: tuple([value if key is None or value is None else key(value) for key, value in zip(keys, row)])


class SeenRows:
    """The keys of the rows that an operator has given, with their memory."""

    def __init__(self) -> None:
        self._keys: set[object] = set()
        self._rows: HeldRows[Row] = HeldRows("the distinct rows need")

    def new(self, rows: Sequence[Row], keys: Sequence[object]) -> list[Row]:
        """Return the rows whose keys are new, and remember these.  Raises OutOfMemoryError."""
        found = []
        for row, key in zip(rows, keys):
            if key not in self._keys:
                self._keys.add(key)
                found.append(row)
        self._rows.take(found)
        return found


def compile_values(values: Values, compile_: Compile) -> Producer:
    """Compile VALUES."""
    if (table := values.table) is not None:
        return partial(give, table)
    steps = [projecting(row, (), compile_) for row in values.rows]

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        return await give([(await step([()], run))[0] for step in steps], run, consume, wanted)

    async def produce_lazily(run: Run, consume: Consumer, wanted: int) -> int:
        for step in steps:
            if wanted > 0:
                wanted = await consume(await step([()], run))
        return wanted

    has_routines = any(routine_of(node) is not None for row in values.rows for value in row for node in nodes_in(value))
    return produce_lazily if has_routines else produce


def compile_filter(filter_: Filter, compile_: Compile) -> Producer:
    """Compile a filter."""
    step = filtering(filter_.conditions, filter_.source.columns, compile_)
    return through(compile_(filter_.source), step, is_lazy=has_effects(filter_.conditions))


def compile_project(project: Project, compile_: Compile) -> Producer:
    """Compile a projection.  One that changes no row costs nothing."""
    source, columns, values = compile_(project.source), project.source.columns, project.values
    kept = [node.name for node in values if isinstance(node, ColumnRef)]
    if not project.keeps_source and len(kept) == len(values):
        if tuple(kept) == columns:
            return source
        positions = positions_of(columns)
        pick = picker([positions[name] for name in kept])
        return lambda run, consume, wanted: source(run, lambda rows: consume(list(map(pick, rows))), wanted)
    compute = projecting(values, columns, compile_)

    async def extend(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        return [row + more for row, more in zip(rows, await compute(rows, run))]

    source = in_small_batches(source) if may_lengthen(values) else source
    return through(source, extend if project.keeps_source else compute, is_lazy=has_effects(values))


def compile_distinct(distinct: Distinct, compile_: Compile) -> Producer:
    """Compile DISTINCT."""
    source, keys = compile_(distinct.source), projecting(distinct.keys, distinct.source.columns, compile_)
    key_of = equality_key(list(map(type_of, distinct.keys)))

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        seen = SeenRows()

        async def firsts(rows: Sequence[Row], run: Run) -> Sequence[Row]:
            return seen.new(rows, list(map(key_of, await keys(rows, run))))

        return through(source, firsts, is_lazy=False)(run, consume, wanted)

    return produce


def compile_counts(limit: Scalar | None, offset: Scalar | None, compile_: Compile) -> Callable[[Run], Awaitable[tuple[int, int]]]:
    """Compile LIMIT and OFFSET.  The function raises InvalidLimitError, InvalidOffsetError."""
    limit_of, offset_of = (None if node is None else compile_awaited(node, (), compile_) for node in (limit, offset))

    async def counts(run: Run) -> tuple[int, int]:
        skipped = 0 if offset_of is None else await offset_of((), run) or 0
        most = None if limit_of is None else await limit_of((), run)
        if skipped < 0:
            raise InvalidOffsetError("OFFSET must not be negative")
        if most is not None and most < 0:
            raise InvalidLimitError("LIMIT must not be negative")
        return ALL if most is None else most, skipped

    return counts


def compile_limit(limit: Limit, compile_: Compile) -> Producer:
    """Compile LIMIT and OFFSET."""
    source, counts = compile_(limit.source), compile_counts(limit.limit, limit.offset, compile_)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        left, skipped = await counts(run)
        if limit.gives_skipped and left:
            left, skipped = min(left + skipped, ALL), 0

        async def take(rows: Sequence[Row]) -> int:
            nonlocal left, skipped, wanted
            given = rows[skipped : skipped + left]
            left, skipped = left - len(given), max(skipped - len(rows), 0)
            if given:
                wanted = await consume(given)
            return min(left, wanted) + skipped

        if left:
            await source(run, take, min(left, wanted) + skipped)
        return wanted

    return produce
