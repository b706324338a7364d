"""LANGUAGE sql: a body is a list of statements, and the rows of the last one are the result.

Not here: the bodies that are inlined, and never run by themselves (`dsdb.sql.bind.scalars.routines.inlining`).
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec
import numpy as np

from dsdb.sql.bind.context.effects import may_use_rows
from dsdb.sql.bind.scalars.routines.bodies import InputName, ResultForm, input_named, result_form
from dsdb.sql.bind.scalars.routines.polymorphism import is_polymorphic
from dsdb.sql.bind.statements.bound_statement import result_columns
from dsdb.sql.bind.statements.nested import NestedStatement, nested_statement
from dsdb.sql.bind.stored.reading import body_statements
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.errors import FeatureNotSupportedError, InvalidFunctionDefinitionError, SqlError
from dsdb.sql.execute.operators.call_batches import Returned
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.functions.casts import cast_function
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.parse.session.transactions import TransactionStatement
from dsdb.sql.routines.batches.batch import Batch
from dsdb.sql.routines.batches.statements import Calls, set_statement
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import CSTRING, RECORD, TRIGGER, VOID, SqlType, row_of


class _Step(NamedTuple):
    """A statement of a body, and the input for each of its parameters.  is_expression: it is a query without tables."""

    statement: NestedStatement
    inputs: list[InputName]
    is_expression: bool


def _steps(call: RoutineCall) -> list[_Step]:
    references = call.routine.references if call.routine.is_standard_body else None
    steps = []
    for parsed in body_statements(call.routine.body, references):
        statement = nested_statement(parsed, lambda name: input_named(call, name) is not None, "use_column")
        # With other references, the same text means other tables.
        parsed = msgspec.structs.replace(statement.parsed, key=(statement.parsed.key, references))
        inputs = [found for name in statement.variables if (found := input_named(call, name)) is not None]
        steps.append(_Step(msgspec.structs.replace(statement, parsed=parsed), inputs, statement.is_query and not may_use_rows(parsed)))
    return steps


def _parameters(inputs: Sequence[InputName], arguments: Sequence[Any]) -> list[Parameter]:
    """Return the parameters of a statement for the arguments of a call."""
    return [
        Parameter(type_, arguments[place] if field is None or arguments[place] is None else arguments[place][field])
        for place, field, type_ in inputs
    ]


def _of_input(name: InputName, arguments: Sequence[CallValues]) -> CallValues:
    values = arguments[name.place]
    return (values if name.field is None else values.fields_or_nulls()[name.field]).as_type(name.type)


def _context(routine: RoutineDescriptor) -> str:
    return f'SQL function "{routine.name}"'


class SqlBody:
    """Implements `Body`."""

    def __init__(self, call: RoutineCall) -> None:
        self._call = call
        try:
            self._steps = _steps(call)
            for step in self._steps:
                if isinstance(step.statement.parsed.tree, TransactionStatement):
                    raise FeatureNotSupportedError(f"{step.statement.parsed.tree.tag} is not allowed in an SQL function")
            if not self._steps and call.result != VOID:
                result_form(call, None)
        except SqlError as error:
            error.position = None
            error.add_context(f"{_context(call.routine)} during startup")
            raise
        self._form: tuple[object, tuple[SqlType, ...], ResultForm] = (None, (), ResultForm((), is_row=False))
        """The columns of the last result, their types, and what became of them."""

    async def run(self, frame: Frame, arguments: Sequence[Any]) -> Any:
        """See `Body.run`."""
        call, number = self._call, 0
        is_whole = call.routine.is_procedure or call.routine.returns_set
        try:
            for number, (statement, inputs, is_expression) in enumerate(self._steps, start=1):
                parameters, is_last = _parameters(inputs, arguments), number == len(self._steps)
                if not is_last or call.result == VOID:
                    await frame.run(statement, parameters, 1 if is_last and statement.is_query and not is_whole else ALL)
                elif call.routine.returns_set:
                    return await self._values(frame, await frame.run(statement, parameters), ALL)
                elif is_expression and (found := frame.evaluate_nowait(statement, parameters)) is not None and found[0] == call.result:
                    return found[1]
                else:
                    values = await self._values(frame, await frame.run(statement, parameters, 1, stops=True), 1)
                    return values[0] if values else None
        except SqlError as error:
            error.position = None
            error.add_context(f"{_context(call.routine)} statement {number}")
            raise
        return [] if call.routine.returns_set else None

    async def run_for_set(self, frame: Frame, batch: Batch, order: Places, arguments: Sequence[CallValues]) -> Returned:
        """See `SetBody`."""
        results = CallValues.same(self._call.result, None, len(order))
        for number, (statement, inputs, _) in enumerate(self._steps, start=1):
            planned = await set_statement(Calls(frame, batch, order), statement, [_of_input(each, arguments) for each in inputs])
            is_result = number == len(self._steps) and self._call.result != VOID
            if planned.is_write and not is_result:
                await planned.write()
            elif not planned.has_rows or number < len(self._steps):
                raise OutOfStepError(f"statement {number} of {self._call.routine.name}() is no plain write, and not the last query")
            elif is_result and not batch.is_dry:
                found = await planned.rows(1)
                values = iter(await self._values(frame, Result("", planned.columns, [rows[0] for rows in found if rows]), ALL))
                results = CallValues.of_items(results.type, [next(values) if rows else None for rows in found])
            else:
                await planned.rows(1)
        return [(np.arange(len(order)), [results])]

    async def _values(self, frame: Frame, result: Result, wanted: int) -> Sequence[Any]:
        """Convert the first rows of the last statement to values of the routine's result."""
        columns, types, form = self._form
        if result.rows is None or result.columns != columns:
            types = tuple([column.type for column in result.columns])
            form = result_form(self._call, None if result.rows is None else types, frame.execution.session.settings.postgres)
            self._form = (result.columns, types, form)
        rows: Sequence[Row] = (result.rows or ())[:wanted]
        if self._call.result == RECORD:
            # Only the statement tells the type of these rows, so each value takes it along.
            exposed = [column.exposed_type.base for column in result.columns]
            own = row_of([column.name for column in result.columns], exposed) if form.is_row else exposed[0]
            describe = cast_function(own, RECORD) or (lambda row: row)
            return [None if value is None else describe(value) for value in (rows if form.is_row else [row[0] for row in rows])]
        if types != form.types:
            rows = await _converted(frame, rows, types, form.types)
        return rows if form.is_row else [row[0] for row in rows]


async def _converted(frame: Frame, rows: Sequence[Row], sources: Sequence[SqlType], targets: Sequence[SqlType]) -> Sequence[Row]:
    made = []
    for row in rows:
        await frame.pause()
        made.append(tuple([await frame.convert(*each) for each in zip(row, sources, targets)]))
    return made


async def check_sql(routine: RoutineDescriptor, execution: Execution) -> None:
    """Check a body as far as the present catalogue allows.  With polymorphic arguments, that is only its syntax.  Raises SqlErrors."""
    if routine.result in (TRIGGER, CSTRING):
        raise InvalidFunctionDefinitionError(f"SQL functions cannot return type {routine.result}")
    for argument in routine.inputs:
        if argument.type in (RECORD, TRIGGER, VOID, CSTRING):
            raise InvalidFunctionDefinitionError(f"SQL functions cannot have arguments of type {argument.type}")
    call = RoutineCall(routine, tuple([argument.type for argument in routine.arguments]), routine.result)
    try:
        if not routine.is_standard_body:
            parse_statements(routine.body)  # `_steps` also reads the looser grammar of released versions
        steps, columns = _steps(call), None
        if any(map(is_polymorphic, call.types)):
            return
        for step in steps:
            types = [found.type for found in step.inputs]
            # The rights of its callers count, not those of its author.
            binder = execution.binder(types, len(types)).as_root()
            binder.context.is_validating = True
            columns = result_columns(step.statement.parsed, binder)
        if routine.result != VOID:
            result_form(call, None if columns is None else [column.type for column in columns], execution.session.settings.postgres)
    except SqlError as error:
        error.position = None  # it is one in another text
        error.add_context(_context(routine))
        raise
