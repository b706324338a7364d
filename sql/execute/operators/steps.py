"""Operators that pass rows on as they come: Values, Filter, Project, Distinct and Limit.  Also the steps that others build from scalars.

Invariants:
- A step with effects gets one row at a time, and only if its consumer wants another.  Functions that only read run ahead (`calls_ahead`).
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from operator import add, itemgetter
from typing import Any, TypeAlias

from dsdb.sql.errors import InvalidLimitError, InvalidOffsetError
from dsdb.sql.execute.operators.batching import CALLS_MAX, RUNS_MAX, for_each
from dsdb.sql.execute.operators.calls_ahead import CallsAhead, SharedCalls, called_routines, gather_calls, shared_calls
from dsdb.sql.execute.operators.expressions import Awaited, AwaitingWriter, has_effects
from dsdb.sql.execute.operators.long_values import long_values_test, may_lengthen, next_batch_size
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline, Write
from dsdb.sql.execute.operators.read_ahead import write_read_ahead
from dsdb.sql.execute.operators.row_loops import (
    Compute,
    Convert,
    Keep,
    equality_key,
    is_quick,
    positions_of,
    project_step,
    simplified,
    write_conditions,
    write_steps,
)
from dsdb.sql.execute.operators.run import ALL, Run
from dsdb.sql.ir.properties import is_effect
from dsdb.sql.ir.rewriting import column_names, nodes_in
from dsdb.sql.ir.scalars import Call, ColumnRef, Constant, Scalar, routine_of, type_of
from dsdb.sql.plan.operators import Distinct, Filter, Limit, Operator, Project, Values, subplans_in
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.session.state.attempt import PAUSE_COST
from dsdb.sql.table.table_rows import Row, picker
from dsdb.storage.python_source import Source

CATALOG_ROWS = 16
"""Rows between two turns of a step with functions that read the catalogue.  Printing a definition takes up to a millisecond."""

Step: TypeAlias = Callable[[Sequence[Row], Run], Awaitable[Sequence[Row]]]
"""Turns a batch into another."""


def _for_one_row(step: Keep | Compute, columns: Sequence[str], compile_: Compiler) -> Awaited:
    """Compile the function that takes a row through a step.  It returns None for a row that is dropped."""
    source = Source("evaluate", "row, run", is_async=True)
    writer = AwaitingWriter(source, compile_, [("row", positions_of(columns))])
    if isinstance(step, Keep):
        write_conditions(writer, step.scalars, "return None")
    source.line("return row" if isinstance(step, Keep) else f"return {'row + ' * step.keeps_row}{writer.row(step.scalars)}")
    evaluate: Awaited = source.function()
    return evaluate


def calls_of(step: Keep | Compute, columns: Sequence[str], compile_: Compiler) -> SharedCalls | None:
    """Compile a step that only waits for routines whose calls can run together; None for any other."""
    return shared_calls(step, columns, _for_one_row(step, columns, compile_)) if called_routines(step.scalars) else None


def _awaiting(step: Keep | Compute, columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile a step that waits for each row.  The rows share the requests of their sub-queries and functions."""
    evaluate, scalars = _for_one_row(step, columns, compile_), step.scalars
    subplans = [subplan for node in scalars for subplan in subplans_in(node)]
    width = CALLS_MAX if any(isinstance(part, Call) and part.vector_function for node in scalars for part in nodes_in(node)) else 1
    width = 1 if has_effects(scalars) else RUNS_MAX if any(subplan.arguments.columns for subplan in subplans) else width
    # The first row runs the uncorrelated sub-queries alone, or each row of its batch would.
    first = width if all(subplan.arguments.columns for subplan in subplans) else 1
    calls = shared_calls(step, columns, evaluate)
    # Waiting for a cached result costs as much as reading a row.  The runs of correlated sub-queries count their own work.
    only_recalls = bool(subplans) and not any(subplan.arguments.columns for subplan in subplans)

    async def rows_of(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        if only_recalls:
            run.meter.spend(len(rows))
        if calls and (together := await calls.together(rows, run)) is not None:
            return together
        found: list[Any] = []
        ahead = calls and CallsAhead(calls, rows, run)
        while (at := len(found)) < len(rows):
            found += [await ahead.next(ALL)] if ahead else await for_each(rows[at : at + (width if at else first)], run, evaluate)
        return [row for row in found if row is not None] if isinstance(step, Keep) else found

    return rows_of


async def _in_short_slices(step: Step, rows: Sequence[Row], run: Run) -> Sequence[Row]:
    if len(rows) <= CATALOG_ROWS:
        return await step(rows, run)
    found: list[Row] = []
    for at in range(0, len(rows), CATALOG_ROWS):
        found += await step(rows[at : at + CATALOG_ROWS], run)
        # The meter decides, because the function of a constraint cannot pause.
        run.meter.pace.work += PAUSE_COST
        if run.meter.spend(0):
            await run.pause()
    return found


def compile_step(step: Keep | Compute, columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile a step of planned scalars.  Unless effects show the order, those that need no waiting are evaluated for the whole batch."""
    scalars, are_awaited = step.scalars, [not isinstance(node, ColumnRef) and not is_immediate(node) for node in step.scalars]
    if not any(are_awaited):
        source, is_long = Source("step", "rows, run", is_async=True), long_values_test(scalars, positions_of(columns))
        source.line(f"return {write_steps(source, 'rows', columns, [simplified(step, columns)], is_long)}")
        function: Step = source.function()
        reads_catalog = any(isinstance(part, Call) and part.overload.reads_catalog for node in scalars for part in nodes_in(node))
        return partial(_in_short_slices, function) if reads_catalog else function
    places, count = sorted(range(len(scalars)), key=are_awaited.__getitem__), are_awaited.count(False)
    if not count or (isinstance(step, Compute) and (count == 1 or has_effects(scalars) or may_lengthen(scalars))):
        return _awaiting(step, columns, compile_)
    first, second = (compile_step(type(step)([scalars[at] for at in part]), columns, compile_) for part in (places[:count], places[count:]))
    in_order = picker(sorted(range(len(places)), key=places.__getitem__))

    async def in_two_parts(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        if isinstance(step, Keep):
            return await second(await first(rows, run), run)
        values = map(in_order, map(add, await first(rows, run), await second(rows, run)))
        return [*map(add, rows, values)] if step.keeps_row else [*values]

    return in_two_parts


def filtering(conditions: Sequence[Scalar], columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile the step that keeps the rows which satisfy planned conditions."""
    return compile_step(Keep(conditions), columns, compile_)


def projecting(scalars: Sequence[Scalar], columns: Sequence[str], compile_: Compiler) -> Step:
    """Compile the step that turns each row into the values of planned scalars."""
    return compile_step(Compute(scalars), columns, compile_)


def through(step: Keep | Compute, columns: Sequence[str], pipeline: Pipeline, flow: Flow, *, is_lazy: bool = False) -> Flow:
    """Return the consumer that takes rows with some columns through a step.  is_lazy: only wanted rows may have effects."""
    source, keeps_row = pipeline.source, isinstance(step, Keep) or step.keeps_row
    if keeps_row and not step.scalars:
        return flow
    if is_quick(step.scalars, columns):
        simple = simplified(step, columns)
        only_picks = isinstance(simple, Convert)
        only_counts = (only_picks and flow.only_counts) or (not keeps_row and not column_names(step.scalars))
        return Flow(lambda batch: flow.take(batch.then(simple)), flow.wanted, flow.skipped if only_picks else None, only_counts)
    results = (*(columns if keeps_row else ()), *(step.columns if isinstance(step, Compute) else ()))

    def take_all(batch: Batch) -> None:
        function = source.bind(compile_step(step, columns, pipeline.compile), "step")
        with source.block(f"if {(rows := pipeline.rows(batch))}"):
            flow.take(Batch(source.assign(f"await {function}({rows}, run)", "rows"), results))

    def take_each(batch: Batch) -> None:
        rows, row, evaluate = pipeline.rows(batch), source.local("row"), _for_one_row(step, columns, pipeline.compile)
        if (calls := shared_calls(step, columns, evaluate)) is None:
            call = f"{source.bind(evaluate, 'evaluate')}({row}, run)"
        else:
            ahead = source.assign(f"{source.bind(CallsAhead, 'ahead')}({source.bind(calls, 'calls')}, {rows}, run)", "ahead")
            call = f"{ahead}.next({flow.wanted})"
        with source.block(f"for {row} in {rows}"):
            source.line(f"if ({row} := await {call}) is None: continue")
            flow.take(Batch(source.assign(f"[{row}]", "rows"), results))
            source.line(f"if {flow.wanted} <= 0: break")

    return Flow(take_each if is_lazy and has_effects(step.scalars) else take_all, flow.wanted)


def _write_operator(operator: Operator, pipeline: Pipeline, flow: Flow) -> None:
    pipeline.write(operator, flow)


def write_through(
    step: Keep | Compute, source: Operator, columns: Sequence[str], write: Write, pipeline: Pipeline, flow: Flow, *, is_lazy: bool = False
) -> None:
    """Write some rows of an operator, and a step after them.  A step that calls routines gathers its rows, for large batches of calls."""
    compile_ = pipeline.compile
    if source.estimate.is_single or (calls := calls_of(step, columns, compile_)) is None:
        write(pipeline, through(step, columns, pipeline, flow, is_lazy=is_lazy))
        return

    def write_each(own: Pipeline, consumer: Flow) -> None:
        own.give(Batch("rows", columns), through(step, columns, own, consumer, is_lazy=is_lazy), is_short=False)

    results = (*(columns if isinstance(step, Keep) or step.keeps_row else ()), *(step.columns if isinstance(step, Compute) else ()))
    pipeline.push(partial(gather_calls, calls, compile_.producer(write), compile_.expansion(write_each)), results, flow)


class Operands:
    """Gives the scalars of an operator places in the rows of its source.  Columns stay where they are, and other values follow them."""

    def __init__(self, source: Operator) -> None:
        self._source, self.columns = source, source.columns
        self._steps: list[tuple[Compute, Sequence[str]]] = []

    def place(self, scalars: Sequence[Scalar]) -> list[int]:
        """Return the positions of some scalars, which may use the columns of earlier ones."""
        positions, computed = positions_of(self.columns), [node for node in scalars if not isinstance(node, ColumnRef)]
        numbers = range(len(self.columns), len(self.columns) + len(computed))
        if computed:
            self._steps.append((step := Compute(computed, [f"placed {at}" for at in numbers], keeps_row=True), self.columns))
            self.columns = (*self.columns, *step.columns)
        unused = iter(numbers)
        return [positions[node.name] if isinstance(node, ColumnRef) else next(unused) for node in scalars]

    def write(self, pipeline: Pipeline, flow: Flow) -> None:
        """Write the source, and the steps that add the values."""
        write: Write = partial(_write_operator, self._source)
        for step, columns in self._steps:
            write = partial(write_through, step, self._source, columns, write)
        write(pipeline, flow)

    def trimmed(self, rows: str) -> Batch:
        """Return the batch of some such rows without the added values."""
        own = self._source.columns
        return Batch(rows, self.columns, (Convert(itemgetter(slice(len(own))), own),) if len(own) < len(self.columns) else ())


class SeenRows:
    """The keys of the rows that an operator has given, with their memory."""

    def __init__(self, key_of: Callable[[Row], object]) -> None:
        self._key_of, self._keys = key_of, set[object]()
        self._rows: HeldRows[Row] = HeldRows("the distinct rows need")

    def new(self, rows: Sequence[Row]) -> list[Row]:
        """Return the rows whose keys are new, and remember these.  Raises OutOfMemoryError."""
        found, seen = [], self._keys
        for row, key in zip(rows, map(self._key_of, rows)):
            if key not in seen:
                seen.add(key)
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
    if not any(routine_of(node) is not None or is_effect(node) for row in values.rows for value in row for node in nodes_in(value)):
        pipeline.give(Batch(source.assign(f"[(await {step}([()], run))[0] for {step} in {steps}]", "rows"), columns), flow, is_short=False)
        return
    with source.block(f"for {step} in {steps}"):
        source.line(f"if {flow.wanted} <= 0: break")
        flow.take(Batch(source.assign(f"await {step}([()], run)", "rows"), columns))


def write_filter(filter_: Filter, pipeline: Pipeline, flow: Flow) -> None:
    """Write a filter."""
    conditions, columns = filter_.conditions, filter_.source.columns
    if not all(map(is_immediate, conditions)):
        write_read_ahead(filter_, pipeline)
    if not has_effects(conditions):
        rest = through(Keep(conditions[filter_.one_time :]), columns, pipeline, flow)
        pipeline.write(filter_.source, _gated(conditions[: filter_.one_time], columns, pipeline, rest) if filter_.one_time else rest)
        return
    plain, awaited = Keep([*filter(is_immediate, conditions)]), Keep([each for each in conditions if not is_immediate(each)])
    write = partial(write_through, plain, filter_.source, columns, partial(_write_operator, filter_.source))
    write_through(awaited, filter_.source, columns, write, pipeline, flow, is_lazy=True)


def _gated(conditions: Sequence[Scalar], columns: Sequence[str], pipeline: Pipeline, flow: Flow) -> Flow:
    """Return the consumer that tests some conditions for the first row of each batch, and wants no more rows if they fail."""
    wanted, passing = pipeline.state(flow.wanted, "wanted"), pipeline.bind(filtering(conditions, columns, pipeline.compile), "passing")

    def take(batch: Batch) -> None:
        rows = pipeline.rows(batch)
        pipeline.line(f"if {rows} and not await {passing}({rows}[:1], run): {wanted} = 0")
        with pipeline.block("else"):
            flow.take(Batch(rows, columns))
            pipeline.line(f"{wanted} = {flow.wanted}")

    return Flow(take, wanted)


def write_project(project: Project, pipeline: Pipeline, flow: Flow) -> None:
    """Write a projection."""
    columns, source = project.source.columns, pipeline.source
    if {ColumnRef}.issuperset(map(type, project.values)):
        pipeline.write(project.source, through(project_step(project), columns, pipeline, flow))
        return
    if not all(isinstance(node, ColumnRef) or is_immediate(node) for node in project.values):
        write_read_ahead(project, pipeline)
    if not may_lengthen(project.values):
        write_through(
            project_step(project), project.source, columns, partial(_write_operator, project.source), pipeline, flow, is_lazy=True
        )
        return
    computing = through(project_step(project), columns, pipeline, flow, is_lazy=True)

    def take_small_batches(batch: Batch) -> None:
        rows = source.assign(pipeline.rows(batch), "rest")
        with source.block(f"while {rows} and {flow.wanted} > 0"):
            part, made = source.assign(f"{rows}[:{size}]", "part"), source.assign("run.meter.long_bytes", "made")
            source.line(f"{rows} = {rows}[{size}:]")
            computing.take(Batch(part, columns))
            source.line(f"{size} = {source.bind(next_batch_size, 'next_size')}({size}, len({part}), run.meter.long_bytes - {made})")

    size = pipeline.state("1", "size")
    pipeline.write(project.source, Flow(take_small_batches, flow.wanted))


def write_distinct(distinct: Distinct, pipeline: Pipeline, flow: Flow) -> None:
    """Write DISTINCT."""
    source, operands = pipeline.source, Operands(distinct.source)
    key_of = source.bind(equality_key(list(map(type_of, distinct.keys)), operands.place(distinct.keys)), "key")
    seen = source.assign(f"{source.bind(SeenRows, 'seen')}({key_of})", "seen")
    operands.write(
        pipeline, Flow(lambda batch: flow.take(operands.trimmed(source.assign(f"{seen}.new({pipeline.rows(batch)})", "rows"))), flow.wanted)
    )


def _write_counts(limit: Scalar | None, offset: Scalar | None, source: Source, compile_: Compiler) -> str:
    """Write LIMIT and OFFSET, and return the expression of both numbers."""
    if offset is None and isinstance(limit, Constant) and isinstance(limit.value, int) and limit.value >= 0:
        return source.bind((limit.value, 0), "counts")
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
    left, skips = pipeline.state(f"{counts}[0]", "left"), limit.offset is not None
    skipped = pipeline.state(f"{counts}[1]", "skipped") if skips else None
    wanted = pipeline.state(demand := f"min({left}, {flow.wanted})" + f" + {skipped}" * skips, "wanted")

    def take(batch: Batch) -> None:
        rows = pipeline.rows(batch)
        given = source.assign(f"{rows}[{skipped} : {skipped} + {left}]" if skips else f"{rows}[:{left}]", "rows")
        source.line(f"{left} -= len({given})" + f"; {skipped} = max({skipped} - len({rows}), 0)" * skips)
        flow.take(Batch(given, limit.columns))
        source.line(f"{wanted} = {demand}")

    with source.block(f"if {left}"):
        pipeline.write(limit.source, Flow(take, wanted, skipped, flow.only_counts))
