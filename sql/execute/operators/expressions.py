"""Evaluates planned scalars, also those that must wait: for a sub-query, or for a call with an effect.

    a + (SELECT …)                await the operands that need it, from left to right ▸ the evaluator computes the rest
    CASE WHEN a THEN nextval(…)   AND, OR, CASE and COALESCE await only what decides their value

Invariants:
- An operand is evaluated at most once, and only if PostgreSQL would evaluate it.
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from typing import Any, TypeAlias, assert_never, cast

from dsdb.sql.bind.context.binder import Compiled
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.operators.batching import call_in_step, fill_once
from dsdb.sql.execute.operators.long_values import evaluate_long, long_values_test, note_long_values
from dsdb.sql.execute.operators.reductions import Reducer
from dsdb.sql.execute.operators.run import ALL, Producer, Run, collect
from dsdb.sql.functions.arrays.building import accumulated
from dsdb.sql.ir.evaluate import compile_branch_number, compile_scalar, is_evaluable, pair_key
from dsdb.sql.ir.properties import is_effect
from dsdb.sql.ir.relational import SubQueryKind, own_nodes
from dsdb.sql.ir.rewriting import nodes_in, rewritten, with_draws_as_columns
from dsdb.sql.ir.scalars import And, Call, Case, Coalesce, Comparator, Or, Scalar, column, comparator_of, flattened
from dsdb.sql.plan.operators import Operator, PlannedQuery, Subplan, subplans_in
from dsdb.sql.plan.tree.scalars import RUN_COST, is_immediate
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.resources.worker_thread import is_statement_heavy
from dsdb.sql.table.table_rows import Row, picker

Awaited: TypeAlias = Callable[[Row, Run], Coroutine[Any, Any, Any]]
"""Returns the value of a scalar for a row."""
Compile: TypeAlias = Callable[[Operator], Producer]
"""Compiles an operator and those below it."""

ROUTINE_COST = 10
"""The least work of a call of a user's function, as `Meter` counts it."""
MEMOISED_MAX = 256
MEMOISED_ROWS_MAX = 32
"""A statement keeps so many results of a sub-query, each made of at most so many rows."""
_PLAIN = frozenset({int, str, bool, type(None)})
"""Types of datums that are the same if they are equal."""
_ROWS_NEEDED = {SubQueryKind.EXISTS: 1, SubQueryKind.VALUE: 2}
_RESULTS = "results of calls"
"""A further column of the row, with a dict, for a scalar that has copies of a call or of a volatile sub-query."""


def positions_of(columns: Sequence[str]) -> dict[str, int]:
    """Return the position of each column in a row."""
    return {name: position for position, name in enumerate(columns)}


def has_effects(scalars: Iterable[Scalar]) -> bool:
    """Tell whether evaluating some planned scalars has effects, so that it must be done for one row after another."""
    return any(any(map(is_effect, nodes_in(node))) or any(subplan.has_effects for subplan in subplans_in(node)) for node in scalars)


def compile_single_value(query: WholeQuery) -> Compiled | None:
    """Compile a query that is `SELECT expression` and need not wait; None for any other."""
    value = query.only_value
    return compile_scalar(value, {}) if value is not None and is_immediate(value) and is_evaluable(value) else None


def compile_awaited(node: Scalar, columns: Sequence[str], compile_: Compile) -> Awaited:
    """Compile a planned scalar over rows with some columns."""
    if is_immediate(node):
        return _immediate(node, columns)
    rest, draws = with_draws_as_columns(node)
    if draws:
        return _after(rest, columns, {name: compile_awaited(draw, columns, compile_) for name, draw in draws.items()}, compile_)
    origins = [each.origin for each in own_nodes(node) if isinstance(each, Call | PlannedQuery) and each.origin is not None]
    if _RESULTS not in columns and len(set(origins)) < len(origins):
        with_results = compile_awaited(node, (*columns, _RESULTS), compile_)
        return lambda row, run: with_results((*row, cast(Any, {})), run)

    def part(operand: Scalar) -> Awaited:
        return compile_awaited(operand, columns, compile_)

    if isinstance(node, PlannedQuery):
        return _subplan(node.subplan, list(map(part, node.operands)), positions_of(columns), compile_, node.origin)
    if isinstance(node, Call) and node.vector_function is not None:
        return _vector_call(node.vector_function, list(map(part, node.operands)))
    if isinstance(node, Call) and node.overload.has_effect:
        return _call(node, list(map(part, node.operands)), positions_of(columns).get(_RESULTS), compile_)
    if isinstance(node, And | Or):
        return _connector(list(map(part, flattened(node, type(node)))), decisive=isinstance(node, Or))
    if isinstance(node, Case) and (number_of := compile_branch_number(node, positions_of(columns))) is not None:
        values = list(map(part, node.results))
        return lambda row, run: values[number_of(row, run.values)](row, run)
    if isinstance(node, Case):
        return _case([(part(when), part(value)) for when, value in node.branches], part(node.default))
    if isinstance(node, Coalesce):
        return _coalesce(list(map(part, node.operands)))
    return _after_operands(node, columns, compile_)


def _immediate(node: Scalar, columns: Sequence[str]) -> Awaited:
    """Compile a scalar that waits only for a thread, if its values are long."""
    positions = positions_of(columns)
    evaluate, is_long = compile_scalar(node, positions), long_values_test([node], positions)

    async def immediate(row: Row, run: Run) -> Any:
        if is_long is not None and is_long((row,), run.values):
            return (await evaluate_long(lambda _, values: [(evaluate(row, values),)], (row,), run))[0][0]
        return evaluate(row, run.values)

    return immediate


def _after(node: Scalar, columns: Sequence[str], values: Mapping[str, Awaited], compile_: Compile) -> Awaited:
    """Compile a scalar that reads some values as further columns of the row."""
    rest = compile_awaited(node, (*columns, *values), compile_)

    async def evaluate(row: Row, run: Run) -> Any:
        return await rest((*row, *[await value(row, run) for value in values.values()]), run)

    return evaluate


def _after_operands(node: Scalar, columns: Sequence[str], compile_: Compile) -> Awaited:
    """Compile a node that needs all its operands.  The awaited ones become further columns of the row."""
    operands: dict[str, Awaited] = {}

    def replace(operand: Scalar) -> Scalar | None:
        if operand is node or is_immediate(operand):
            return None if operand is node else operand
        name = f"operand {len(operands)}"
        operands[name] = compile_awaited(operand, columns, compile_)
        return column(name, operand.type, nullable=True)

    return _after(rewritten(node, replace), columns, operands, compile_)


def _call(node: Call, operands: Sequence[Awaited], results_at: int | None, compile_: Compile) -> Awaited:
    overload, origin = node.overload, node.origin
    routine, reducer = node.routine, reducer_of(node, compile_)
    effect = overload.name if routine is None and reducer is None else None

    async def evaluate(row: Row, run: Run) -> Any:
        results: Any = {} if results_at is None else row[results_at]
        if origin not in results:
            values = [await operand(row, run) for operand in operands]
            if routine is not None:
                results[origin] = await await_routine(node, values, run)
                note_long_values([(results[origin],)], run)
            elif reducer is not None:
                results[origin] = await reducer.of_array(values, run)
            elif effect is not None:
                function = run.execution.services.effects[effect]
                results[origin] = None if overload.strict and None in values else await function(run.execution, *values)
        return results[origin]

    return evaluate


def reducer_of(node: Call, compile_: Compile) -> Reducer | None:
    """Compile the reduction of a call; None if it has none."""
    reduction = node.reduction
    return None if reduction is None else Reducer(reduction, lambda scalar, columns: compile_awaited(scalar, columns, compile_))


def _vector_call(function: VectorFunction, operands: Sequence[Awaited]) -> Awaited:
    async def evaluate(row: Row, run: Run) -> Any:
        return (await call_in_step(function, run, [tuple([await operand(row, run) for operand in operands])]))[0]

    return evaluate


async def await_routine(call: Call, arguments: Sequence[Any], run: Run) -> Any:
    """Call a user's function."""
    if run.meter.spend(ROUTINE_COST):
        await run.pause()
    execution = run.present() if call.is_in_policy and run.execution.session.reads_past else run.execution
    assert call.routine is not None, "the caller has checked it"
    return await execution.services.call_routine(execution, call.routine, arguments)


def _connector(operands: Sequence[Awaited], *, decisive: bool) -> Awaited:
    async def evaluate(row: Row, run: Run) -> bool | None:
        result: bool | None = not decisive
        for operand in operands:
            value = await operand(row, run)
            if value is decisive:
                return bool(value)
            if value is None:
                result = None
        return result

    return evaluate


def _case(branches: Sequence[tuple[Awaited, Awaited]], default: Awaited) -> Awaited:
    async def evaluate(row: Row, run: Run) -> Any:
        for condition, value in branches:
            if await condition(row, run):
                return await value(row, run)
        return await default(row, run)

    return evaluate


def _coalesce(operands: Sequence[Awaited]) -> Awaited:
    async def evaluate(row: Row, run: Run) -> Any:
        for operand in operands:
            if (value := await operand(row, run)) is not None:
                return value
        return None

    return evaluate


def _subplan(subplan: Subplan, operands: Sequence[Awaited], positions: Mapping[str, int], compile_: Compile, origin: object) -> Awaited:
    produce, wanted = compile_(subplan.plan), _ROWS_NEEDED.get(subplan.kind, ALL)
    names, after = subplan.arguments
    arguments, result_of = picker([positions[name] for name in names]), _result_of(subplan)

    async def computed(run: Run) -> Any:
        return result_of(await collect(produce, run, wanted))

    async def result(row: Row, run: Run) -> Any:
        if names:
            given = arguments(row)
            known = run.shared.setdefault(subplan, {}) if subplan.is_memoised and _PLAIN.issuperset(map(type, given)) else None
            if known is not None and given in known:
                return known[given]
            if run.meter.spend(int(RUN_COST)):
                await run.pause()
            value = result_of(rows := await collect(produce, run.with_arguments(given, after), wanted))
            if known is not None and len(known) < MEMOISED_MAX and len(rows) <= MEMOISED_ROWS_MAX and not is_statement_heavy():
                known[given] = value
            return value
        cache = run.shared if subplan.is_constant else run.local
        if result not in cache:
            await fill_once(cache, result, run, lambda: computed(run))
        return cache[result]

    async def shared_by_copies(row: Row, run: Run) -> Any:
        results: Any = row[positions[_RESULTS]]
        if origin not in results:
            results[origin] = await result(row, run)
        return results[origin]

    once = shared_by_copies if origin is not None and _RESULTS in positions else result

    async def compared(row: Row, run: Run) -> Any:
        value = await operands[0](row, run)
        return (await once(row, run))(value)

    return compared if operands else once


def _result_of(subplan: Subplan) -> Callable[[Sequence[Row]], Any]:
    """Return the function from a sub-query's rows to its value; for ANY and ALL, to a function that tests a value."""
    match subplan.kind:
        case SubQueryKind.VALUE:
            return _only_value
        case SubQueryKind.EXISTS:
            return bool
        case SubQueryKind.ARRAY:
            return lambda rows: tuple([row[0] for row in rows])
        case SubQueryKind.ARRAY_OF_ARRAYS:
            return lambda rows: accumulated([row[0] for row in rows])
        case SubQueryKind.ANY | SubQueryKind.ALL:
            assert subplan.comparison is not None, "as planned"
            return _quantified(subplan.comparison, decisive=subplan.kind is SubQueryKind.ANY)
        case _:
            assert_never(subplan.kind)


def _only_value(rows: Sequence[Row]) -> Any:
    if len(rows) > 1:
        raise CardinalityViolationError("more than one row returned by a subquery used as an expression")
    return rows[0][0] if rows else None


def _quantified(comparison: Scalar, *, decisive: bool) -> Callable[[Sequence[Row]], Callable[[Any], bool | None]]:
    """Compile ANY, which one true comparison decides, or ALL, which a false one decides."""
    compare = compile_scalar(comparison, {"left": 0, "right": 1})
    key = pair_key(comparison) or (lambda value: value)
    is_hashed = comparator_of(comparison) is (Comparator.EQ if decisive else Comparator.NE)

    def bind_test(rows: Sequence[Row]) -> Callable[[Any], bool | None]:
        items = [row[0] for row in rows if row[0] is not None]
        otherwise = None if len(items) < len(rows) else not decisive
        known = set(map(key, items)) if is_hashed else ()

        def test(value: Any) -> bool | None:
            if value is None:
                return None if rows else not decisive
            is_decided = key(value) in known if is_hashed else any(compare((value, item), ()) is decisive for item in items)
            return decisive if is_decided else otherwise

        return test

    return bind_test
