"""Runs a piece of SQL in a body for some calls of a batch.

an expression       one evaluation over the columns of its variables; a function that it calls gets a batch of calls too
a query             its runs share one statement and their requests, and calls with equal variables share a run
a write             waits for the end of the trial (`writes`)
"""

from collections.abc import Hashable, Sequence
from typing import NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.nested import NestedStatement
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.execute.operators.run import Run, begin_run
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.writes.set_scalars import SetScalar
from dsdb.sql.functions.sessions.effects import SEQUENCE_CALLS
from dsdb.sql.functions.sessions.object_functions import FETCHING_FUNCTIONS
from dsdb.sql.ir import scalars
from dsdb.sql.ir.evaluate import is_evaluable
from dsdb.sql.ir.rewriting import has_query, rewritten
from dsdb.sql.ir.scalars import And, Call, Case, Coalesce, Let, Or, Scalar, column
from dsdb.sql.ir.sharing import free_let_values
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import slices
from dsdb.sql.routines.batches.batch import Batch
from dsdb.sql.routines.batches.writes import HeldWrite, WaitingWrite
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Kind

_ORDERED_CALLS = SEQUENCE_CALLS | FETCHING_FUNCTIONS | {"random", "crypt"}
"""Functions whose values depend on the order of the calls, or that need a statement of their own."""
_SPELLED_KINDS = (Kind.DECIMAL, Kind.FLOAT, Kind.ARRAY, Kind.ROW, Kind.INTERVAL)
"""Values that may be equal and yet look different, as 1.0 and 1.00 do."""


class Calls(NamedTuple):
    """The calls that have come to a piece of SQL.  order: the place of each among all of the batch."""

    frame: Frame
    batch: Batch
    order: Places

    def begin_run(self) -> Run:
        """Return a run for scalars."""
        run = begin_run(self.frame.execution)
        run.values = self.frame.statement_values()
        return run


class _InnerCall(NamedTuple):
    """A call of a routine within an expression.  is_certain: no CASE, AND or COALESCE can skip it."""

    name: str
    call: RoutineCall
    arguments: Sequence[SetScalar]
    is_certain: bool


class _Formulas:
    """Some scalars of a statement.  Its parameters and the results of its inner calls are their columns.  Raises OutOfStepError."""

    def __init__(self, nodes: Sequence[Scalar]) -> None:
        self._calls: list[_InnerCall] = []
        self._names: dict[object, str] = {}
        """By the origins of the calls."""
        self._scalars = [self._compiled(node, is_certain=True) for node in nodes]

    def _compiled(self, node: Scalar, *, is_certain: bool) -> SetScalar:
        scalar = self._with_columns(node, is_certain=is_certain)
        if not is_immediate(scalar) or not is_evaluable(scalar) or free_let_values(scalar):
            raise OutOfStepError("calls a function with an effect")
        return SetScalar(scalar)

    def _with_columns(self, whole: Scalar, *, is_certain: bool) -> Scalar:
        def replaced(node: Scalar) -> Scalar | None:
            if isinstance(node, scalars.Parameter) and node.number > 0:
                return msgspec.structs.replace(column(_name(node.number), node.type, nullable=True), declared=node.declared)
            if is_certain and isinstance(node, And | Or | Case | Coalesce | Let):
                return self._with_columns(node, is_certain=False)
            if not isinstance(node, Call) or node.routine is None:
                return None
            if (origin := node.origin or id(node)) not in self._names:
                arguments = [self._compiled(each, is_certain=is_certain) for each in node.operands]
                self._names[origin] = f"result_{len(self._calls)}"
                self._calls.append(_InnerCall(self._names[origin], node.routine, arguments, is_certain))
            return column(self._names[origin], node.type, nullable=True)

        return rewritten(whole, replaced)

    async def of(self, calls: Calls, parameters: Sequence[CallValues]) -> list[CallValues]:
        inputs, batch, count = {_name(number): each for number, each in enumerate(parameters, start=1)}, calls.batch, len(calls.order)
        for name, call, arguments, is_certain in self._calls:
            values = [await each.of(inputs, count, calls.begin_run()) for each in arguments]
            outer, batch.may_have_effects = batch.may_have_effects, batch.may_have_effects and is_certain
            inputs[name] = await batch.values_of(call, calls.order, values)
            batch.may_have_effects = outer
        return [await each.of(inputs, count, calls.begin_run()) for each in self._scalars]


def _name(number: int) -> str:
    return f"variable_{number}"


class _Forms(NamedTuple):
    """formulas: of a query that is one expression, or of the row of an INSERT."""

    formulas: _Formulas | None
    write: WaitingWrite | None


_FORMS = WeakKeyDictionary[QueryPlan, _Forms]()


def _forms_of(query: WholeQuery) -> _Forms:
    effects = query.effects
    if ordered := _ORDERED_CALLS & effects.calls:
        raise OutOfStepError(f"calls {min(ordered)}()")
    if query.computed or effects.locks or not all(source.is_stored for source in query.sources):
        raise OutOfStepError("locks rows" if effects.locks else "reads the catalogue or a transition table")
    write = WaitingWrite(query) if effects.writes else None
    values = write.values if write else None if query.only_value is None or has_query(query.only_value) else [query.only_value]
    if values is None and (effects.routines or effects.calls_with_effect):
        raise OutOfStepError("calls a routine or a function with an effect within a query")
    return _Forms(None if values is None else _Formulas(values), write)


class SetStatement:
    """A statement with its parameters for some calls.  Its methods raise OutOfStepError and SqlErrors."""

    def __init__(self, calls: Calls, statement: NestedStatement, parameters: Sequence[CallValues], plan: QueryPlan) -> None:
        self._calls, self._statement, self._parameters, self._query = calls, statement, parameters, plan.query
        self._formulas, self._write = _FORMS.get(plan) or _FORMS.setdefault(plan, _forms_of(plan.query))
        self.columns = plan.columns
        self.is_write = self._write is not None
        self.is_expression = self._formulas is not None and self._write is None

    async def value(self) -> CallValues:
        """Evaluate an expression."""
        assert self._formulas is not None, "it is an expression"
        return (await self._formulas.of(self._calls, self._parameters))[0]

    async def rows(self, wanted: int) -> list[Sequence[Row]]:
        """Run a query.  Return the rows of each call: all, or at least as many as are wanted."""
        if self.is_expression:
            return [[(value,)] for value in (await self.value()).items()]
        (frame, batch, order), types = self._calls, [each.type for each in self._parameters]
        batch.note_reads(self._query.effects.reads)
        await batch.begin_reading()
        values = list(zip(*[each.items() for each in self._parameters])) or [()] * len(order)
        keys: Sequence[Hashable] = list(map(repr, values)) if any(each.kind in _SPELLED_KINDS for each in types) else values
        keys = range(len(values)) if self._query.effects.has_volatile else keys
        runs = {key: list(map(Parameter, types, row)) for key, row in dict(zip(keys, values)).items()}
        found = await self._run_each(distinct := list(runs.values()), wanted)

        async def are_unchanged() -> bool:
            return await self._run_each(distinct, wanted) == found

        batch.note_results(frame, are_unchanged)
        by_key = dict(zip(runs, found))
        return [by_key[key] for key in keys]

    async def _run_each(self, runs: Sequence[Sequence[Parameter]], wanted: int) -> list[Sequence[Row]]:
        frame, found = self._calls.frame, list[Sequence[Row]]()
        for part in slices(runs, 1):
            for parameters, rows in zip(part, await frame.first_rows(self._statement, part, wanted)):
                found.append((await frame.run(self._statement, parameters, wanted, stops=True)).rows or () if rows is None else rows)
        return found

    async def write(self) -> bool:
        """Keep a write until the trial ends.  Return whether it is known to write one row for each call."""
        (frame, batch, order), write = self._calls, self._write
        assert write is not None, "it writes"
        columns = self._parameters if self._formulas is None else await self._formulas.of(self._calls, self._parameters)
        untyped = [Parameter(each.type, None) for each in self._parameters]
        batch.hold_write(HeldWrite(write, batch.context_of(frame), self._statement, untyped, order, columns), self._query.effects.reads)
        return self._formulas is not None


async def set_statement(calls: Calls, statement: NestedStatement, parameters: Sequence[CallValues]) -> SetStatement:
    """Plan a statement.  Raises OutOfStepError, SqlErrors."""
    plan = await calls.frame.plan(statement, [Parameter(each.type, None) for each in parameters])
    if not isinstance(plan, QueryPlan):
        raise OutOfStepError("runs a command that is neither a query nor a write")
    return SetStatement(calls, statement, parameters, plan)
