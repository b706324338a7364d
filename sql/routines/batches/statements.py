"""Runs a piece of SQL in a body for some calls of a batch.

an expression       one evaluation over the columns of its variables; a function that it calls gets a batch of calls too
a query             its runs share one statement and their requests, and calls with equal variables share a run;
                    many runs of an aggregate become one join (`joined_runs`)
a write             waits for the end of the trial (`writes`)
"""

from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.nested import NestedStatement
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.batching import RUNS_MAX
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.execute.operators.run import Run, begin_run
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ir import scalars
from dsdb.sql.ir.rewriting import has_query, rewritten
from dsdb.sql.ir.scalars import Scalar, column
from dsdb.sql.resources.memory_budget import size_of_rows
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.routines.batches.batch import Batch
from dsdb.sql.routines.batches.clocks import CLOCK_CALLS
from dsdb.sql.routines.batches.formulas import ORDERED_CALLS, Formulas
from dsdb.sql.routines.batches.joined_runs import JoinedRuns, joined_runs
from dsdb.sql.routines.batches.writes import HeldWrite, WaitingWrite
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.table.table_rows import Row
from dsdb.storage.batch_sizes import BatchRows
from dsdb.storage.datum import Kind

_SPELLED_KINDS = (Kind.DECIMAL, Kind.FLOAT, Kind.ARRAY, Kind.ROW, Kind.INTERVAL)
"""Values that may be equal and yet look different, as 1.0 and 1.00 do."""
_RESOURCE_CLASSES = ("53", "54", "57")


class CommonError(OutOfStepError):
    """All calls that have come to an expression would get the same error from it.  So a handler can take them together."""

    def __init__(self, error: SqlError) -> None:
        super().__init__(f"raises an error: {error.sqlstate}")
        self.error = error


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


def with_parameter_columns(nodes: Sequence[Scalar]) -> list[Scalar]:
    """Turn the parameters of some scalars into columns."""

    def replaced(node: Scalar) -> Scalar | None:
        if isinstance(node, scalars.Parameter) and node.number > 0:
            return msgspec.structs.replace(column(_name(node.number), node.type, nullable=True), declared=node.declared)
        return None

    return [rewritten(node, replaced) for node in nodes]


def _formulas_of(nodes: Sequence[Scalar] | None) -> Formulas | None:
    return None if nodes is None else Formulas(with_parameter_columns(nodes))


def _name(number: int) -> str:
    return f"variable_{number}"


class _Forms(NamedTuple):
    """formulas: of a query that is one expression, or of the row of an INSERT; returned: of its RETURNING."""

    formulas: Formulas | None
    write: WaitingWrite | None
    joined: JoinedRuns | None
    returned: Formulas | None


_FORMS = WeakKeyDictionary[QueryPlan, _Forms]()


def _forms_of(statement: NestedStatement, query: WholeQuery, parameters: Sequence[Parameter]) -> _Forms:
    effects = query.effects
    if ordered := ORDERED_CALLS & effects.calls:
        raise OutOfStepError(f"calls {min(ordered)}()")
    if query.computed or effects.locks or not all(source.is_stored for source in query.sources):
        raise OutOfStepError("locks rows" if effects.locks else "reads the catalogue or a transition table")
    write = WaitingWrite(query) if effects.writes else None
    values = write.values if write else None if query.only_value is None or has_query(query.only_value) else [query.only_value]
    if values is None and (effects.routines or effects.calls_with_effect):
        raise OutOfStepError("calls a routine or a function with an effect within a query")
    joined = joined_runs(statement, query, parameters) if values is None and write is None else None
    return _Forms(_formulas_of(values), write, joined, _formulas_of(write.returned if write else None))


class SetStatement:
    """A statement with its parameters for some calls.  Its methods raise OutOfStepError and SqlErrors."""

    def __init__(self, calls: Calls, statement: NestedStatement, parameters: Sequence[CallValues], plan: QueryPlan) -> None:
        self._calls, self._statement, self._parameters, self._query = calls, statement, parameters, plan.query
        self._untyped = [Parameter(each.type, None) for each in parameters]
        forms = _FORMS.get(plan) or _FORMS.setdefault(plan, _forms_of(statement, plan.query, self._untyped))
        self._formulas, self._write, self._joined, self._returned = forms
        for name in sorted(CLOCK_CALLS & plan.query.effects.calls) if self._formulas is None else ():
            calls.batch.clock(name).leave_to_statement()
        self.columns = plan.columns
        self.is_write = self._write is not None
        self.has_rows = self._write is None or self._returned is not None
        self.is_expression = self._formulas is not None and self._write is None

    async def value(self) -> CallValues:
        """Evaluate an expression."""
        try:
            return (await self._values())[0]
        except SqlError as error:
            effects = self._query.effects
            is_fixed = all(each.is_same for each in self._parameters) and not (effects.has_volatile or effects.routines)
            # Single calls need less memory, so they might not get this error.
            if is_fixed and is_catchable(error) and not error.sqlstate.startswith(_RESOURCE_CLASSES):
                raise CommonError(error) from None
            raise

    async def _values(self) -> list[CallValues]:
        assert self._formulas is not None, "it is an expression, or inserts one row"
        return await self._evaluate(self._formulas, {})

    async def _evaluate(self, formulas: Formulas, row: Mapping[str, CallValues]) -> list[CallValues]:
        columns = {_name(number): each for number, each in enumerate(self._parameters, start=1)}
        return await formulas.of({**columns, **row}, self._calls.batch, self._calls.order, self._calls.begin_run)

    async def rows(self, wanted: int) -> list[Sequence[Row]]:
        """Run a statement that `has_rows`.  Return the rows of each call: all, or at least as many as are wanted."""
        if self.is_write:
            return [[row] for row in zip(*[each.items() for each in await self._hold_write()])]
        if self.is_expression:
            own = await self.value()
            return [[(own.first,)]] * own.count if own.is_same else [[(value,)] for value in own.items()]
        (frame, batch, order), types = self._calls, [each.type for each in self._parameters]
        batch.note_reads(self._query.effects.reads)
        if batch.is_dry:
            return [[(None,) * len(self.columns)]]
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
        (frame, batch, _), found = self._calls, list[Sequence[Row]]()
        if self._joined is not None and len(runs) >= bulk_limits.JOINED_RUNS_MIN and (joined := await self._joined.rows(frame, runs)):
            return joined
        sizes = BatchRows(RUNS_MAX, SLICE_ROWS_MAX)
        for part in sizes.of(len(runs)):
            for parameters, rows in zip(runs[part], await frame.first_rows(self._statement, runs[part], wanted)):
                found.append((await frame.run(self._statement, parameters, wanted, stops=True)).rows or () if rows is None else rows)
            batch.count_bytes(size := size_of_rows([row for rows in found[part] for row in rows]))
            sizes.note(part.stop - part.start, size)
        return found

    async def write(self) -> bool:
        """Keep a write until the trial ends.  Return whether it is known to write one row for each call."""
        await self._hold_write()
        return self._formulas is not None

    async def _hold_write(self) -> Sequence[CallValues]:
        """Do the same, and return the columns of RETURNING."""
        (frame, batch, order), write = self._calls, self._write
        assert write is not None, "it writes"
        columns = list(self._parameters) if self._formulas is None else await self._values()
        for numbered in write.numbered_early:
            columns[numbered.position] = await batch.serial_values(order, numbered, write.table, frame)
        batch.hold_write(
            HeldWrite(write, batch.context_of(frame), self._statement, self._untyped, order, columns), self._query.effects.reads
        )
        return () if self._returned is None else await self._evaluate(self._returned, dict(zip(write.names, columns)))


async def set_statement(calls: Calls, statement: NestedStatement, parameters: Sequence[CallValues]) -> SetStatement:
    """Plan a statement.  Raises OutOfStepError, SqlErrors."""
    plan = await calls.frame.plan(statement, [Parameter(each.type, None) for each in parameters])
    if not isinstance(plan, QueryPlan):
        raise OutOfStepError("runs a command that is neither a query nor a write")
    return SetStatement(calls, statement, parameters, plan)
