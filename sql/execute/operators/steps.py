"""Operators that pass rows on as they come: Values, Filter, Project, Distinct and Limit.  Also the steps that others build from scalars.

Invariants:
- A step with effects gets one row at a time, and only if its consumer wants another.  Functions that only read run ahead (`calls_ahead`).
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeAlias

from dsdb.sql.errors import InvalidLimitError, InvalidOffsetError
from dsdb.sql.execute.operators.batching import CALLS_MAX, RUNS_MAX, for_each
from dsdb.sql.execute.operators.calls_ahead import CallsAhead, shared_calls
from dsdb.sql.execute.operators.expressions import Awaited, AwaitingWriter, compile_awaited, has_effects
from dsdb.sql.execute.operators.long_values import may_lengthen, next_batch_size
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.row_loops import Compute, Keep, RowStep, is_quick, positions_of, write_steps
from dsdb.sql.execute.operators.run import ALL, Run
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import Call, ColumnRef, Scalar, routine_of, type_of
from dsdb.sql.plan.operators import Distinct, Filter, Limit, Project, Values, subplans_in
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.python_source import Source

Step: TypeAlias = Callable[[Sequence[Row], Run], Awaitable[Sequence[Row]]]
"""Turns a batch into another."""


def _looping(step: RowStep, columns: Sequence[str]) -> Step:
    """Compile a step that waits only for a thread."""
    source = Source("step", "rows, run", is_async=True)
    source.line(f"return {write_steps(source, 'rows', columns, [step], 'run')}")
    function: Step = source.function()
    return function


def _for_rows(evaluate: Awaited, scalars: Sequence[Scalar]) -> Callable[[Sequence[Row], Run], Awaitable[list[Any]]]:
    """Return a function that evaluates scalars for each row of a batch, with shared requests of sub-queries and functions."""
    subplans = [subplan for node in scalars for subplan in subplans_in(node)]
    width = CALLS_MAX if any(isinstance(part, Call) and part.vector_function for node in scalars for part in nodes_in(node)) else 1
    width = 1 if has_effects(scalars) else RUNS_MAX if any(subplan.arguments.columns for subplan in subplans) else width
    # The first row runs the uncorrelated sub-queries alone, or each row of its batch would.
    first = width if all(subplan.arguments.columns for subplan in subplans) else 1
    calls = shared_calls(evaluate, scalars)

    async def values(rows: Sequence[Row], run: Run) -> list[Any]:
        if len(rows) == 1:
            return [await evaluate(rows[0], run)]
        if calls is not None:
            ahead = CallsAhead(calls, rows, run)
            return [await ahead.next(ALL) for _ in rows]
        found: list[Any] = []
        while len(found) < len(rows):
            found += await for_each(rows[len(found) : len(found) + (width if found else first)], run, evaluate)
        return found

    return values


def filtering(conditions: Sequence[Scalar], columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile the step that keeps the rows which satisfy planned conditions."""
    awaited = [condition for condition in conditions if not is_immediate(condition)]
    first = _looping(Keep(list(filter(is_immediate, conditions)) if awaited else conditions), columns)
    later = [_for_rows(compile_awaited(condition, columns, compile_), [condition]) for condition in awaited]

    async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        rows = await first(rows, run)
        for truths in later:
            rows = [row for row, truth in zip(rows, await truths(rows, run)) if truth is True]
        return rows

    return step if later else first


def projecting(scalars: Sequence[Scalar], columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile the step that turns each row into the values of planned scalars."""
    if all(isinstance(node, ColumnRef) or is_immediate(node) for node in scalars):
        return _looping(Compute(scalars), columns)
    places = sorted(range(len(scalars)), key=lambda at: not is_immediate(scalars[at]))
    if (count := sum(map(is_immediate, scalars))) > 1 and not has_effects(scalars) and not may_lengthen(scalars):
        # No effect shows the order of evaluation, so the values that need no waiting are computed for the whole batch.
        first, second = (projecting([scalars[at] for at in part], columns, compile_) for part in (places[:count], places[count:]))
        in_order = picker(list(map(places.index, range(len(scalars)))))

        async def joined(rows: Sequence[Row], run: Run) -> Sequence[Row]:
            return [in_order(one + other) for one, other in zip(await first(rows, run), await second(rows, run))]

        return joined
    source = Source("evaluate", "row, run", is_async=True)
    source.line(f"return {AwaitingWriter(source, compile_, [('row', positions_of(columns))]).row(scalars)}")
    return _for_rows(source.function(), scalars)


def write_step(step: Step, rows: str, columns: Sequence[str], pipeline: Pipeline, flow: Flow, lazy: Sequence[Scalar]) -> None:
    """Write the call of a step for some rows.  columns: of its results.  lazy: its scalars, if they have effects."""
    source, row = pipeline.source, pipeline.source.local("row")
    if lazy and (calls := shared_calls(lambda each, run: step((each,), run), lazy)) is not None:
        ahead = source.assign(f"{source.bind(CallsAhead, 'ahead')}({source.bind(calls, 'calls')}, {rows}, run)", "ahead")
        call = f"{ahead}.next({flow.wanted})"
    else:
        call = f"{source.bind(step, 'step')}({f'({row},)' if lazy else rows}, run)"
    with source.block(f"for {row} in {rows}" if lazy else f"if {rows}"):
        flow.take(Batch(source.assign(f"await {call}", "rows"), columns))
        if lazy:
            source.line(f"if {flow.wanted} <= 0: break")


def filtered(conditions: Sequence[Scalar], columns: Sequence[str], pipeline: Pipeline, flow: Flow, *, is_lazy: bool = False) -> Flow:
    """Return the consumer that passes on the rows which satisfy planned conditions."""
    if not conditions:
        return flow
    if is_quick(conditions, columns):
        return Flow(lambda batch: flow.take(batch.then(Keep(conditions))), flow.wanted)
    step = filtering(conditions, columns, pipeline.compile)
    return Flow(lambda batch: write_step(step, pipeline.rows(batch), columns, pipeline, flow, conditions if is_lazy else ()), flow.wanted)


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


def write_values(values: Values, pipeline: Pipeline, flow: Flow) -> None:
    """Write VALUES."""
    source, columns = pipeline.source, values.columns
    if values.table is not None:
        pipeline.give(Batch(source.bind(values.table, "table"), columns), flow, is_short=False)
        return
    if len(values.rows) == 1 and is_quick(values.rows[0], ()):
        flow.take(Batch("((),)", (), (Compute(values.rows[0], columns),) if columns else ()))
        return
    step, steps = source.local("step"), source.bind([projecting(row, (), pipeline.compile) for row in values.rows], "steps")
    if not any(routine_of(node) is not None for row in values.rows for value in row for node in nodes_in(value)):
        pipeline.give(Batch(source.assign(f"[(await {step}([()], run))[0] for {step} in {steps}]", "rows"), columns), flow, is_short=False)
        return
    with source.block(f"for {step} in {steps}"):
        source.line(f"if {flow.wanted} <= 0: break")
        flow.take(Batch(source.assign(f"await {step}([()], run)", "rows"), columns))


def write_filter(filter_: Filter, pipeline: Pipeline, flow: Flow) -> None:
    """Write a filter."""
    conditions, source = filter_.conditions, filter_.source
    pipeline.write(source, filtered(conditions, source.columns, pipeline, flow, is_lazy=has_effects(conditions)))


def project_step(project: Project) -> Compute:
    """Return a projection as the step of a row."""
    return Compute(project.values, project.columns[len(project.source.columns) if project.keeps_source else 0 :], project.keeps_source)


def write_project(project: Project, pipeline: Pipeline, flow: Flow) -> None:
    """Write a projection."""
    columns, values, source = project.source.columns, project.values, pipeline.source
    if is_quick(values, columns):
        step, only_picks = project_step(project), all(isinstance(node, ColumnRef) for node in values)
        pipeline.write(project.source, Flow(lambda batch: flow.take(batch.then(step)), flow.wanted, flow.skipped if only_picks else None))
        return
    compute = projecting(values, columns, pipeline.compile)

    async def extend(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        return [row + more for row, more in zip(rows, await compute(rows, run))]

    def take(rows: str) -> None:
        write_step(
            extend if project.keeps_source else compute, rows, project.columns, pipeline, flow, values if has_effects(values) else ()
        )

    def take_small_batches(batch: Batch) -> None:
        rows = source.assign(pipeline.rows(batch), "rest")
        with source.block(f"while {rows} and {flow.wanted} > 0"):
            part, made = source.assign(f"{rows}[:{size}]", "part"), source.assign("run.meter.long_bytes", "made")
            source.line(f"{rows} = {rows}[{size}:]")
            take(part)
            source.line(f"{size} = {source.bind(next_batch_size, 'next_size')}({size}, len({part}), run.meter.long_bytes - {made})")

    if may_lengthen(values):
        size = pipeline.state("1", "size")
        pipeline.write(project.source, Flow(take_small_batches, flow.wanted))
    else:
        pipeline.write(project.source, Flow(lambda batch: take(pipeline.rows(batch)), flow.wanted))


def write_distinct(distinct: Distinct, pipeline: Pipeline, flow: Flow) -> None:
    """Write DISTINCT."""
    source, columns = pipeline.source, distinct.source.columns
    keys = source.bind(projecting(distinct.keys, columns, pipeline.compile), "keys")
    key_of, seen = source.bind(equality_key(list(map(type_of, distinct.keys))), "key"), source.assign(f"{source.bind(SeenRows, 'seen')}()")

    def take(batch: Batch) -> None:
        rows = pipeline.rows(batch)
        flow.take(Batch(source.assign(f"{seen}.new({rows}, [*map({key_of}, await {keys}({rows}, run))])", "rows"), columns))

    pipeline.write(distinct.source, Flow(take, flow.wanted))


def _write_counts(limit: Scalar | None, offset: Scalar | None, source: Source, compile_: Compiler) -> str:
    """Write LIMIT and OFFSET, and return the expression of both numbers."""
    writer = AwaitingWriter(source, compile_)
    skipped, most = ["None" if node is None else writer.value(node) for node in (offset, limit)]
    return f"{source.bind(_checked_counts, 'checked')}({most}, {skipped})"


def _checked_counts(most: int | None, skipped: int | None) -> tuple[int, int]:
    if skipped is not None and skipped < 0:
        raise InvalidOffsetError("OFFSET must not be negative")
    if most is not None and most < 0:
        raise InvalidLimitError("LIMIT must not be negative")
    return ALL if most is None else most, skipped or 0


def compile_counts(limit: Scalar | None, offset: Scalar | None, compile_: Compiler) -> Callable[[Run], Awaitable[tuple[int, int]]]:
    """Compile LIMIT and OFFSET.  The function raises InvalidLimitError, InvalidOffsetError."""
    source = Source("counts", "run", is_async=True)
    source.line(f"return {_write_counts(limit, offset, source, compile_)}")
    counts: Callable[[Run], Awaitable[tuple[int, int]]] = source.function()
    return counts


def write_limit(limit: Limit, pipeline: Pipeline, flow: Flow) -> None:
    """Write LIMIT and OFFSET."""
    source = pipeline.source
    counts = source.assign(_write_counts(limit.limit, limit.offset, source, pipeline.compile), "counts")
    if limit.gives_skipped:
        source.line(f"{counts} = {counts}[0] and min(sum({counts}), {ALL}), 0")
    left, skipped = pipeline.state(f"{counts}[0]", "left"), pipeline.state(f"{counts}[1]", "skipped")
    wanted = pipeline.state(demand := f"min({left}, {flow.wanted}) + {skipped}", "wanted")

    def take(batch: Batch) -> None:
        rows = pipeline.rows(batch)
        given = source.assign(f"{rows}[{skipped} : {skipped} + {left}]", "rows")
        source.line(f"{left}, {skipped} = {left} - len({given}), max({skipped} - len({rows}), 0)")
        flow.take(Batch(given, limit.columns))
        source.line(f"{wanted} = {demand}")

    with source.block(f"if {left}"):
        pipeline.write(limit.source, Flow(take, wanted, None if limit.offset is None else skipped))
