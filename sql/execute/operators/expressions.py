"""Evaluates planned scalars, also those that must wait: for a sub-query, or for a call with an effect.

    a + (SELECT …)                await the operands that need it, from left to right ▸ the evaluator computes the rest
    CASE WHEN a THEN nextval(…)   AND, OR, CASE and COALESCE await only what decides their value

Invariants:
- An operand is evaluated at most once, and only if PostgreSQL would evaluate it.
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence, Set
from functools import partial
from typing import Any, Self, TypeAlias, assert_never

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import Compiled
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.operators.batching import fill_once, in_step
from dsdb.sql.execute.operators.long_values import ITEM_BYTES, evaluate_long, long_values_test, note_long_values
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.reductions import Reducer
from dsdb.sql.execute.operators.row_loops import positions_of
from dsdb.sql.execute.operators.run import ALL, Run
from dsdb.sql.functions.arrays.building import accumulated
from dsdb.sql.ir.evaluate import Evaluator, ScalarWriter, compile_scalar, is_evaluable, pair_key
from dsdb.sql.ir.properties import is_awaited, is_effect, reads_session
from dsdb.sql.ir.relational import SubQueryKind, own_nodes
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import And, Call, Case, CellValue, Coalesce, ColumnRef, Comparator, Let, Or, Scalar, column, comparator_of
from dsdb.sql.ir.sharing import free_let_values
from dsdb.sql.plan.operators import PlannedQuery, Subplan, subplans_in
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.resources.worker_thread import BYTES_MAX
from dsdb.sql.table.table_rows import Row
from dsdb.storage.python_source import Source, tuple_of

with deferrable_imports():
    from dsdb.sql.duckdb.runtime.python_vectors import call_for_rows
    from dsdb.sql.execute.operators.hashed_exists import HashedExists
    from dsdb.sql.execute.operators.memo import inner_rows_of
    from dsdb.sql.execute.operators.virtual_scans import compile_direct_lookup

Awaited: TypeAlias = Callable[[Row, Run], Coroutine[Any, Any, Any]]
"""Returns the value of a scalar for a row."""

ROUTINE_COST = 10
"""The least work of a call of a user's function, as `Meter` counts it."""
_ROWS_NEEDED = {SubQueryKind.EXISTS: 1, SubQueryKind.VALUE: 2}
_RESULTS = "results of calls"
"""A further column of the row, with a dict, for a scalar that has copies of a call or of a volatile sub-query."""


def has_effects(scalars: Iterable[Scalar]) -> bool:
    """Tell whether evaluating some planned scalars has effects, so that it must be done for one row after another."""
    return any(any(map(is_effect, nodes_in(node))) or any(subplan.has_effects for subplan in subplans_in(node)) for node in scalars)


def compile_single_value(query: WholeQuery) -> Compiled | None:
    """Compile a query that is `SELECT expression` and need not wait; None for any other."""
    value = query.only_value
    return compile_scalar(value, {}) if value is not None and is_immediate(value) and is_evaluable(value) else None


def compile_awaited(node: Scalar, columns: Sequence[str], compile_: Compiler) -> Awaited:
    """Compile a planned scalar over rows with some columns."""
    source = Source("evaluate", "row, run", is_async=True)
    source.line(f"return {AwaitingWriter(source, compile_, [('row', positions_of(columns))]).value(node)}")
    evaluate: Awaited = source.function()
    return evaluate


class AwaitingWriter(ScalarWriter):
    """Writes planned scalars into an asynchronous function.  run: its variable with the `Run`, which has the parameters."""

    __slots__ = ("_compile", "_copied", "run")

    def __init__(self, source: Source, compile_: Compiler, rows: Sequence[tuple[str, Mapping[str, int]]] = (), run: str = "run") -> None:
        super().__init__(source, rows, f"{run}.values")
        self._compile, self.run = compile_, run
        self._copied: Set[object] = frozenset()
        """The origins of the calls and sub-queries of which the present scalar has several copies."""

    def value(self, node: Scalar) -> str:
        """Write a scalar, and return the term of its value."""
        origins = [each.origin for each in own_nodes(node) if isinstance(each, Call | PlannedQuery) and each.origin is not None]
        if len(set(origins)) == len(origins):
            return self.write(node)
        self._copied, self.columns[_RESULTS] = {each for each, count in Counter(origins).items() if count > 1}, self.source.assign("{}")
        term = super().value(node)
        del self.columns[_RESULTS]
        self._copied = frozenset()
        return term

    def _inner(self, inputs: str) -> Self:
        inner = type(self)(Source("part", f"run, {inputs}", is_async=True), self._compile)
        inner._copied = self._copied
        return inner

    def _call_of(self, function: str) -> str:
        return f"await {function}({self.run}, {', '.join(self._inputs())})"

    def _operation(self, node: Scalar) -> str:
        if is_immediate(node):
            return self._immediate(node)
        if isinstance(node, PlannedQuery):
            result = self._once(node.origin, partial(self._subplan, node.subplan))
            return self._tested(node, result) if node.operands else result
        if isinstance(node, Call) and is_awaited(node):
            return self._once(node.origin, partial(self._awaited_call, node))
        if isinstance(node, And | Or | Case | Coalesce | Let):
            return super()._operation(node)
        # The node needs all its operands.  The awaited ones come first, with those that an effect may change, and become columns.
        places = [at for at, each in enumerate(node.operands) if not is_immediate(each) or any(map(reads_session, own_nodes(each)))]
        row, operands = self.source.assign(self._tuple([node.operands[at] for at in places], type(self).write)), list(node.operands)
        for at in places:
            operands[at] = column(f"operand {at}", operands[at].type, nullable=True)
        self.rows.append((row, positions_of([f"operand {at}" for at in places])))
        term = self._immediate(node.with_operands(operands))
        self.rows.pop()
        return term

    def _tested(self, node: PlannedQuery, test: str) -> str:
        """Write ANY or ALL.  As in PostgreSQL, the compared value is not evaluated if the query has no rows, and so no test."""
        result = self.source.assign(repr(node.subplan.kind is SubQueryKind.ALL))
        with self.source.block(f"if {test} is not None"):
            self.source.line(f"{result} = {test}({self.write(node.operands[0])})")
        return result

    def _immediate(self, node: Scalar) -> str:
        """Write a scalar that waits only for a thread, if its values are long."""
        source = self.source
        names = list(dict.fromkeys([each.name for each in own_nodes(node) if isinstance(each, ColumnRef | CellValue)]))
        names += sorted({each.name for each in free_let_values(node)}) if self.columns else ()
        if (is_long := long_values_test([node], positions_of(names))) is None:
            plain = ScalarWriter(source, self.rows, self.parameters)
            plain.columns = self.columns
            return plain.write(node)
        row, evaluate = (
            source.assign(tuple_of(list(map(self.column, names)))),
            source.bind(compile_scalar(node, positions_of(names)), "part"),
        )
        in_thread = f"await {source.bind(_in_thread, 'in_thread')}({evaluate}, {row}, {self.run})"
        return source.assign(
            f"{in_thread} if {source.bind(is_long, 'is_long')}(({row},), {self.parameters}) else {evaluate}({row}, {self.parameters})"
        )

    def _once(self, origin: object, write: Callable[[], str]) -> str:
        """Write a call or a sub-query, which runs only if none of its copies has."""
        if origin not in self._copied:
            return self.source.assign(write())
        results, key = self.columns[_RESULTS], self.source.bind(origin, "origin")
        with self.source.block(f"if {key} not in {results}"):
            self.source.line(f"{results}[{key}] = {write()}")
        return f"{results}[{key}]"

    def _subplan(self, subplan: Subplan) -> str:
        arguments = tuple_of(list(map(self.column, subplan.arguments.columns)))
        return f"await {self.source.bind(_compile_subplan(subplan, self._compile), 'subquery')}({arguments}, {self.run})"

    def _awaited_call(self, node: Call) -> str:
        bind, run, values = self.source.bind, self.run, self.source.assign(self._tuple(node.operands, type(self).write), "arguments")
        if node.vector_function is not None:
            return (
                f"(await {bind(in_step, 'call')}({bind(partial(_call_for_rows, node.vector_function), 'function')}, [{values}], {run}))[0]"
            )
        if node.routine is not None:
            return f"await {bind(await_routine, 'call')}({bind(node, 'routine')}, {values}, {run})"
        if (reducer := reducer_of(node, self._compile)) is not None:
            return f"await {bind(reducer.of_array, 'reduce')}({values}, {run})"
        call = f"await {run}.execution.services.effects[{bind(node.name, 'name')}]({run}.execution, *{values})"
        return f"None if None in {values} else {call}" if node.overload.strict else call


def _call_for_rows(function: VectorFunction, rows: Sequence[Row], run: Run) -> Awaitable[list[Any]]:
    return call_for_rows(run.execution.services.duckdb.python, function, rows)


async def _in_thread(evaluate: Evaluator, row: Row, run: Run) -> Any:
    return (await evaluate_long(lambda _, values: [(evaluate(row, values),)], (row,), run))[0][0]


def reducer_of(node: Call, compile_: Compiler) -> Reducer | None:
    """Compile the reduction of a call; None if it has none."""
    reduction = node.reduction
    return None if reduction is None else Reducer(reduction, lambda scalar, columns: compile_awaited(scalar, columns, compile_))


async def await_routine(call: Call, arguments: Sequence[Any], run: Run) -> Any:
    """Call a user's function."""
    if run.meter.spend(ROUTINE_COST):
        await run.pause()
    execution = run.present() if call.is_in_policy and run.execution.session.reads_past else run.execution
    assert call.routine is not None, "the caller has checked it"
    result = await execution.services.call_routine(execution, call.routine, arguments)
    if isinstance(result, (str, bytes, tuple)) and len(result) * ITEM_BYTES > BYTES_MAX:
        note_long_values([(result,)], run)
    return result


def _compile_subplan(subplan: Subplan, compile_: Compiler) -> Awaited:
    """Compile the function from the arguments of a sub-query to its value; for ANY and ALL, to a function that tests a value."""
    rows_of, wanted = compile_.rows(subplan.plan), _ROWS_NEEDED.get(subplan.kind, ALL)
    names, after = subplan.arguments
    result_of, look_up = _result_of(subplan), compile_direct_lookup(subplan.plan, after, compile_)
    inner_rows = inner_rows_of(rows_of, after, is_memoised=subplan.is_memoised, is_closed=subplan.is_closed)
    hashed = None if subplan.uncorrelated is None else HashedExists(subplan, subplan.uncorrelated, compile_)

    async def computed(run: Run) -> Any:
        return result_of(await rows_of(run, wanted))

    async def result(given: Row, run: Run) -> Any:
        if names:
            if look_up is not None and (found := await look_up(given, run)) is not None:
                return result_of(found)
            if hashed is not None:
                return await hashed.answer(given, run, inner_rows)
            return result_of(await inner_rows(given, run, wanted))
        cache = run.shared if subplan.is_closed else run.local
        if result not in cache:
            await fill_once(cache, result, run, lambda: computed(run))
        return cache[result]

    return result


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


def _quantified(comparison: Scalar, *, decisive: bool) -> Callable[[Sequence[Row]], Callable[[Any], bool | None] | None]:
    """Compile ANY, which one true comparison decides, or ALL, which a false one decides.  Without rows there is no test."""
    compare = compile_scalar(comparison, {"left": 0, "right": 1})
    key = pair_key(comparison) or (lambda value: value)
    is_hashed = comparator_of(comparison) is (Comparator.EQ if decisive else Comparator.NE)

    def bind_test(rows: Sequence[Row]) -> Callable[[Any], bool | None] | None:
        if not rows:
            return None
        items = [row[0] for row in rows if row[0] is not None]
        otherwise = None if len(items) < len(rows) else not decisive
        known = set(map(key, items)) if is_hashed else ()

        def test(value: Any) -> bool | None:
            if value is None:
                return None
            is_decided = key(value) in known if is_hashed else any(compare((value, item), ()) is decisive for item in items)
            return decisive if is_decided else otherwise

        return test

    return bind_test
