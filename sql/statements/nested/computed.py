"""Runs the functions of CHECK, generated columns and indexes synchronously, in any thread (`dsdb.sql.bind.context.synchronous_calls`).

The body compiles as for any other call.  Its frame plans each query for the row executor, and has neither a transaction nor a client.  Such
coroutines never wait, so they are driven here, and not by trio.

Invariants:
- A function whose results are stored has the default settings, its own search path, the rights of its owner, and no clock.
- A call does at most WORK_MAX work, because other tasks cannot run meanwhile.
"""

from collections.abc import AsyncGenerator, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any, ClassVar, NamedTuple, cast

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.bind.statements.bound_statement import bind_statement
from dsdb.sql.bind.statements.nested import CachedScalar, NestedStatement
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.routines import UNTRUSTED_LANGUAGES, RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.stored.indexed_routines import fixed_names
from dsdb.sql.errors import FeatureNotSupportedError, ProgramLimitError, SqlError, StatementTooComplexError
from dsdb.sql.execute.operators.expressions import compile_single_value
from dsdb.sql.execute.operators.run import ALL, Meter, Producer, Run, collect
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.ir.scalars import Compute
from dsdb.sql.plan.operators import DuckdbQuery, DuckdbStep, Snapshot, walk_plan
from dsdb.sql.plan.tree.queries import plan_tree
from dsdb.sql.plan.tree.scope import Executor, Options
from dsdb.sql.ports.transactions import Reader
from dsdb.sql.resources.worker_thread import without_threads
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.invoke import Body, language_named
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import Nesting, Pace
from dsdb.sql.session.state.result import Notice, Parameter, Result, type_of_parameter, value_of_parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.effects import EFFECTS
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import UNKNOWN, SqlType
from dsdb.sql.types.styles.formats import FORMAT_SETTINGS
from dsdb.storage.datum import Datum

WORK_MAX = 10_000
"""Turns of loops, statements and rows of one call."""
DEPTH_MAX = 20
"""Calls within calls."""


class _Work(Meter):
    """Counts the work of a call, and never asks for a pause."""

    def expect(self, cost: int) -> None:
        if cost > self.left:
            message = f"a function in a constraint, a generated column or an index may take at most {WORK_MAX} steps"
            raise ProgramLimitError(message, hint="Use a trigger.")

    def spend(self, cost: int) -> bool:
        self.expect(cost)
        self.left -= cost
        return False


class _Plan(NamedTuple):
    """A query.  scalar: for the value of `SELECT expression`."""

    columns: tuple[ResultColumn, ...]
    produce: Producer
    scalar: CachedScalar


class _Function:
    """A function with its compiled body and plans.  session: the one whose settings it takes; None if its results are stored."""

    def __init__(self, call: RoutineCall, catalog: Catalog, session: Session | None) -> None:
        self.call = call
        self.catalog = catalog
        self.session = _session_for(call.routine, catalog, session)
        self.is_fixed = session is None
        self.body: Body = language_named(call.routine.language).compile(call)
        self._plans: dict[object, _Plan] = {}
        self._called: dict[object, _Function] = {}

    def called(self, call: RoutineCall) -> "_Function":
        """Return a function that this one calls."""
        key = (call.routine.routine_id, call.types, call.result)
        if call.routine.language in UNTRUSTED_LANGUAGES:
            raise _cannot_wait(call.routine)  # an operator has led to it
        if key not in self._called:
            self._called[key] = _Function(call, self.catalog, None if self.is_fixed else self.session)
        return self._called[key]

    def plan(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> _Plan:
        """Return the plan of a query.  Raises SqlErrors."""
        key = (statement.parsed.key, types := tuple(map(type_of_parameter, parameters)))
        if key not in self._plans:
            binder = StatementBinder(self.catalog, self.session, compile_call, types, len(types))
            binder.context.is_fixed = self.is_fixed
            if self.is_fixed:
                binder.context.access = binder.access.of_role(self.call.routine.owner_id)
            query = bind_statement(statement.parsed, binder)
            if not isinstance(query, WholeQuery) or query.sources or not query.effects.calls.isdisjoint(EFFECTS):
                raise _cannot_wait(self.call.routine)
            root = plan_tree(query, Options(Executor.ROWS, False, False, lambda _: None, None)).root
            root = root.source if isinstance(root, Snapshot) else root
            if any(isinstance(each, DuckdbQuery | DuckdbStep) for each in walk_plan(root)):
                raise _cannot_wait(self.call.routine)
            compute, type_ = compile_single_value(query), query.columns[0].exposed_type.base if query.columns else UNKNOWN
            scalar = CachedScalar(key, type_, None if compute is None else query.only_value, compute, _values)
            self._plans[key] = _Plan(query.columns, compile_operator(root), scalar)
        return self._plans[key]


def _values(parameters: Sequence[Parameter], last: tuple[Datum, ...]) -> tuple[Datum, ...]:
    return (*map(value_of_parameter, parameters), *last)


def _session_for(routine: RoutineDescriptor, catalog: Catalog, caller: Session | None) -> SessionState:
    names, owner = fixed_names(routine, catalog), catalog.role_by_id(routine.owner_id)
    user = "root" if caller is None else owner.name if routine.is_security_definer and owner is not None else caller.current_user
    session = SessionState(database=names.database, user=user)
    given = {"search_path": ", ".join(map(quoted_name, names.path))}
    if caller is not None:
        given = {name: caller.settings[name] for name in ("search_path", "postgres_version", *FORMAT_SETTINGS)}
    session.settings = session.settings.with_values(
        given | {name: value for name, value in routine.settings if name not in FORMAT_SETTINGS}, None
    )
    for name, value in routine.settings:
        if name in FORMAT_SETTINGS:
            session.change_setting(name, value)
    return session


def _cannot_wait(routine: RoutineDescriptor) -> SqlError:
    return FeatureNotSupportedError(f"function {routine.signature} can only compute from its arguments in this expression")


class _Computation:
    """One call.  It replaces the `Execution` and its `Services`, as far as bodies and operators without tables use them."""

    def __init__(self, function: _Function, last: tuple[Datum, ...], work: _Work, nesting: Nesting) -> None:
        self.function, self.last, self.work, self.nesting = function, last, work, nesting
        self.root = self.services = self
        self.compile_call, self.calls_ahead, self.runs_statements = compile_call, False, False
        self.attempt = work.pace
        self.catalog, self.session = function.catalog, function.session
        self.access = Access(function.catalog, function.session.current_user)

    async def result(self, arguments: Sequence[Datum]) -> Any:
        """Run the body."""
        routine, nesting = self.function.call.routine, self.nesting
        if routine.is_strict and None in arguments:
            return [] if routine.returns_set else None
        if nesting.depth >= DEPTH_MAX:
            raise StatementTooComplexError("stack depth limit exceeded", hint=f"At most {DEPTH_MAX} calls can be nested here.")
        nesting.depth += 1
        try:
            return await self.function.body.run(_Frame(cast(Execution, self), nesting, self.function.call), arguments)
        finally:
            nesting.depth -= 1

    def call_routine(self, _: object, call: RoutineCall, arguments: Sequence[Datum]) -> Coroutine[Any, Any, Any]:
        """See `RoutineCaller`."""
        return _Computation(self.function.called(call), self.last, self.work, self.nesting).result(arguments)


class _Frame(Frame):
    """The frame of a `_Computation`."""

    work_max: ClassVar[int] = 0
    """It counts each turn at once, so a call fails at the same step however its body is compiled."""

    @property
    def store_rows(self) -> None:
        return None

    @property
    def _computation(self) -> _Computation:
        return cast(_Computation, self.execution)

    async def run(self, statement: NestedStatement, parameters: Sequence[Parameter], wanted: int = ALL, *, stops: bool = False) -> Result:
        computation = self._computation
        computation.work.spend(1)
        plan, values = computation.function.plan(statement, parameters), _values(parameters, computation.last)
        rows = await collect(plan.produce, Run(self.execution, values, cast(Reader, None), computation.work), wanted)
        return Result(f"SELECT {len(rows)}", columns=plan.columns, rows=rows, row_count=len(rows))

    async def parts(self, statement: NestedStatement, parameters: Sequence[Parameter], *, is_loop: bool = False) -> AsyncGenerator[Result]:
        yield await self.run(statement, parameters)

    def are_light(self, parameters: Sequence[Parameter], result: SqlType) -> bool:
        return True

    def context(self) -> None:
        return None

    def statement_values(self) -> tuple[Datum, ...]:
        return self._computation.last

    def scalar(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> CachedScalar:
        return self._computation.function.plan(statement, parameters).scalar

    def subtransaction(self) -> AbstractAsyncContextManager[None]:
        return nullcontext()

    def notice(self, notice: Notice) -> None:
        """Drop a notice."""

    async def pause(self, turns: int = 1) -> None:
        self._computation.work.spend(turns)


def compile_call(call: RoutineCall, catalog: Catalog, session: Session | None) -> Compute:
    """Compile a call.  session: see `_Function`.  Raises SqlErrors."""
    function = _Function(call, catalog, session)

    def compute(arguments: Sequence[Any], parameters: Sequence[Any]) -> Any:
        last = (0,) * len(STATEMENT_VALUES) if function.is_fixed else tuple(parameters[-len(STATEMENT_VALUES) :])
        running = _Computation(function, last, _Work(WORK_MAX, False, Pace()), Nesting()).result(arguments)
        try:
            with without_threads():
                running.send(None)
        except StopIteration as end:
            return end.value
        running.close()
        raise _cannot_wait(call.routine)

    return compute
