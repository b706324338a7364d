"""PL/pgSQL as a language of routines: checks a body at CREATE, compiles it at its first call, and runs it.

Invariants:
- A compiled body runs only while the names of its declared types mean what they meant when it was compiled.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.scalars.routines.polymorphism import example_of, is_polymorphic
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import FeatureNotSupportedError, SqlError, StatementTooComplexError
from dsdb.sql.execute.operators.call_batches import Returned
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.parse.plpgsql.statements import parse_program
from dsdb.sql.routines.batches.batch import Batch
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql.activation import RETURN, Activation, SetRows
from dsdb.sql.routines.plpgsql.code import Piece
from dsdb.sql.routines.plpgsql.declarations import is_supported
from dsdb.sql.routines.plpgsql.dry_run import DryRun
from dsdb.sql.routines.plpgsql.queries import in_time
from dsdb.sql.routines.plpgsql.returns import has_implicit_result, outputs_for_set, outputs_of
from dsdb.sql.routines.plpgsql.scopes import Level, Scope, Unit
from dsdb.sql.routines.plpgsql.set_run import SetRun
from dsdb.sql.routines.plpgsql.statements import compile_block
from dsdb.sql.routines.plpgsql.variables import opened
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.trigger_queue import TriggerEvent
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import BOOL, INT, NAME, OID, RECORD, TEXT, TRIGGER, VOID, SqlType, array_of
from dsdb.storage.arrays import make_array
from dsdb.storage.datum import Datum

VARIANTS_MAX = 8
"""Compiled forms of one body that are kept, for sessions whose search paths or temporary tables give its declarations other types."""
SHORT_CHARS_MAX = 8_000
"""The last few bodies of at most this length stay parsed, because DO and CREATE check a body just before its first call."""
_parse_short = lru_cache(maxsize=16)(parse_program)

_TRIGGER_VARIABLES: dict[str, tuple[SqlType, Callable[[TriggerEvent], Any]]] = {
    "tg_name": (NAME, lambda event: event.name),
    "tg_when": (TEXT, lambda event: event.when),
    "tg_level": (TEXT, lambda event: event.level),
    "tg_op": (TEXT, lambda event: event.operation),
    "tg_relid": (OID, lambda event: object_oid(event.table.table_id)),
    "tg_relname": (NAME, lambda event: event.table.name),
    "tg_table_name": (NAME, lambda event: event.table.name),
    "tg_table_schema": (NAME, lambda event: event.schema),
    "tg_nargs": (INT, lambda event: len(event.arguments)),
    "tg_argv": (array_of(TEXT), lambda event: make_array(event.arguments, [len(event.arguments)], [0]) or None),
}
_NEW_SLOT, _OLD_SLOT = 1, 2


class _Compiled(NamedTuple):
    """A compiled body.  name: for contexts; values: of the variables at first; of_trigger: the TG_ variables that it names."""

    name: str
    unit: Unit
    piece: Piece
    values: list[Any]
    input_slots: list[int]
    of_trigger: list[tuple[int, Callable[[TriggerEvent], Any]]]


def _compile(call: RoutineCall, binder: StatementBinder, *, is_validating: bool = False) -> _Compiled:
    routine, unit = call.routine, None
    try:
        program = (_parse_short if len(routine.body) <= SHORT_CHARS_MAX else parse_program)(routine.body)
        unit = Unit(call, program.variable_conflict or binder.session.settings["plpgsql.variable_conflict"], program.print_strict_params)
        unit.binder, unit.is_validating = binder, is_validating
        scope, found = Scope(unit, Level(routine.name)), unit.variable("found", BOOL)
        of_trigger = []
        if call.result == TRIGGER:
            scope = scope.with_name("new", unit.variable("new", RECORD)).with_name("old", unit.variable("old", RECORD))
            for name, (type_, read) in _TRIGGER_VARIABLES.items():
                if name in routine.body.lower():
                    scope = scope.with_name(name, unit.variable(name, type_))
                    of_trigger.append((len(unit.types) - 1, read))
        scope, input_slots = _with_arguments(scope)
        piece = Piece(compile_block(program.block, scope.with_name("found", found)))
    except SqlError as error:
        if not is_validating or error.position is None:
            line = routine.body.count("\n", 0, error.position) + 1 if error.position else 1 if unit is None else unit.line
            error.add_context(f'compilation of PL/pgSQL function "{routine.name}" near line {line}')
            error.position = None
        raise
    unit.binder = None
    return _Compiled(_shown_name(routine, binder), unit, piece, [False, *[None] * (len(unit.types) - 1)], input_slots, of_trigger)


def _shown_name(routine: RoutineDescriptor, binder: StatementBinder) -> str:
    """Return a routine's signature, with its schema if the search path does not find it."""
    if not routine.routine_id:
        return routine.name
    is_visible = any(each.routine_id == routine.routine_id for each in binder.names.routines((routine.name,)))
    schema = "" if is_visible else f"{quoted_name(binder.names.schema_of(routine))}."
    return schema + quoted_name(routine.name) + routine.signature.removeprefix(routine.name)


def _with_arguments(scope: Scope) -> tuple[Scope, list[int]]:
    """Declare the arguments.  Also return the slots of the inputs."""
    unit, input_slots = scope.unit, []
    call, names = unit.call, set[str]()
    for number, (argument, type_) in enumerate(zip(call.routine.arguments, call.types), start=1):
        _check_supported(type_, "accept")
        variable = unit.variable(argument.name or f"${number}", type_)
        scope = scope.with_name(f"${number}", variable)
        if argument.name in names:
            raise condition_error("invalid_function_definition", f'parameter name "{argument.name}" used more than once')
        if argument.name:
            scope = scope.with_name(argument.name, variable)
            names.add(argument.name)
        if argument.is_input:
            input_slots.append(variable.slot)
        if argument.is_output:
            unit.outputs.append(variable)
    if call.result not in (VOID, TRIGGER):
        _check_supported(call.result, "return")
    if is_polymorphic(call.routine.result) and not unit.outputs:
        scope = scope.with_name("$0", unit.variable("$0", call.result))
    return scope, input_slots


def _check_supported(type_: SqlType, verb: str) -> None:
    if not is_supported(type_):
        raise FeatureNotSupportedError(f"PL/pgSQL functions cannot {verb} type {type_}")


async def check(routine: RoutineDescriptor, execution: Execution) -> None:
    """Check a new routine's syntax, the names of its variables, and its declared types.  Raises SqlErrors."""
    if routine.result == TRIGGER and routine.arguments:
        hint = "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead."
        raise condition_error("invalid_function_definition", "trigger functions cannot have declared arguments", hint=hint)
    call = RoutineCall(routine, tuple([example_of(argument.type) for argument in routine.arguments]), example_of(routine.result))
    binder = execution.binder()

    def check_all() -> Unit:
        unit = _compile(call, binder, is_validating=True).unit
        for check_syntax in unit.syntax_checks:
            check_syntax()
        return unit

    try:
        unit = await in_time(routine.body, check_all)
    except SqlError as error:
        parsed = execution.parsed
        if parsed is not None and error.position and routine.body in parsed.text:
            error.position += parsed.start + parsed.text.find(routine.body)
        else:
            error.position = None
        raise
    execution.attempt.notices += unit.warnings


class PlpgsqlBody:
    """The body of a routine, for one list of argument types."""

    def __init__(self, call: RoutineCall) -> None:
        self._call = call
        self._variants: list[_Compiled] = []
        # The variant that ran last, and the context in which its types were found.
        self._last: _Compiled | None = None
        self._last_context: object = None

    async def _compiled_for(self, frame: Frame) -> _Compiled:
        binder, context = frame.binder(), frame.context()
        compiled = next((variant for variant in self._variants if _is_valid(variant.unit, binder)), None)
        if compiled is None:
            compiled = await in_time(self._call.routine.body, lambda: _compile(self._call, binder))
            self._variants = [compiled, *self._variants[: VARIANTS_MAX - 1]]
        self._last, self._last_context = compiled, context
        return compiled

    async def run(self, frame: Frame, arguments: Sequence[Datum]) -> Any:
        """Run one call.  Raises SqlErrors, with the line in their context."""
        compiled = self._last
        if compiled is None or (compiled.unit.lookups and frame.context() != self._last_context):
            compiled = await self._compiled_for(frame)
        name, unit, piece, values, input_slots, of_trigger = compiled
        run = Activation(frame, name, unit.types.copy(), values.copy())
        types, values, event = run.types, run.values, frame.trigger
        if event is not None:
            types[_NEW_SLOT] = types[_OLD_SLOT] = event.row_type
            values[_NEW_SLOT], values[_OLD_SLOT] = event.new, event.old
            for slot, read in of_trigger:
                values[slot] = read(event)
        else:
            self._begin(run, input_slots, arguments)
        nesting = frame.nesting
        run.caller, nesting.innermost = nesting.innermost, run
        try:
            if await piece.run(run) is not RETURN and not has_implicit_result(unit):
                run.place, what = "", "function" if event is None else "trigger procedure"
                raise condition_error("function_executed_no_return_statement", f"control reached end of {what} without RETURN")
        except SqlError as error:
            run.describe(error)
            raise
        except RecursionError:
            raise StatementTooComplexError("stack depth limit exceeded", hint="Nest fewer calls or statements.") from None
        finally:
            nesting.innermost = run.caller
        return outputs_of(run, unit) if unit.outputs and not self._call.routine.returns_set else run.result

    async def run_for_set(self, frame: Frame, batch: Batch, order: Places, arguments: Sequence[CallValues]) -> Returned:
        """See `SetBody`."""
        compiled, event = self._last, frame.trigger
        if compiled is None or (compiled.unit.lookups and frame.context() != self._last_context):
            compiled = await self._compiled_for(frame)
        unit, nesting = compiled.unit, frame.nesting
        if (event is None) == (self._call.result == TRIGGER) or RECORD in [each.type for each in arguments]:
            raise OutOfStepError(f"{compiled.name} gets a record, or is no trigger here")
        run = (DryRun if batch.is_dry else SetRun)(frame, compiled.name, unit.types.copy(), batch, order)
        for slot, values in zip(compiled.input_slots if event is None else (_NEW_SLOT, _OLD_SLOT), arguments):
            run.types[slot], run.values[slot] = values.type, values
        for slot, read in compiled.of_trigger:
            run.values[slot] = CallValues.same(run.types[slot], event and read(event), len(order))
        run.caller, nesting.innermost = nesting.innermost, run
        try:
            await run.run_body(compiled.piece.step.for_set)
        finally:
            nesting.innermost = run.caller
        if has_implicit_result(unit):
            return [(np.arange(len(order)), [outputs_for_set(run, unit, len(order))])]
        if len(run.active):
            raise OutOfStepError(f"{compiled.name} ends without RETURN")
        return run.returned

    def _begin(self, run: Activation, input_slots: Sequence[int], arguments: Sequence[Datum]) -> None:
        call = self._call
        if call.result == TRIGGER:
            raise FeatureNotSupportedError("trigger functions can only be called as triggers")
        for slot, value in zip(input_slots, arguments):
            run.types[slot], run.values[slot] = opened(RECORD, value) if run.types[slot] == RECORD else (run.types[slot], value)
        if call.routine.returns_set:
            run.result = SetRows()
        elif call.result == VOID:
            run.result = ""


def _is_valid(unit: Unit, binder: StatementBinder) -> bool:
    try:
        return all(lookup(binder) == type_ for lookup, type_ in unit.lookups)
    except SqlError:
        return False
