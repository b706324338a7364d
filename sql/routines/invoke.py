"""Calls a routine: compiles its body once, and runs it with the routine's user and settings.

Invariants:
- At most DEPTH_MAX calls of a statement are in progress, and Python's stack holds at most TASK_DEPTH of them.
- The caller gets its user and the settings of the SET clauses back, however the call ends.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple, Protocol

import trio

from dsdb.sql.catalog.code.routines import INTERNAL_LANGUAGE, RoutineCall, RoutineDescriptor
from dsdb.sql.errors import StatementTooComplexError, UndefinedObjectError
from dsdb.sql.execute.operators.call_batches import Allowed
from dsdb.sql.routines.batches.batch import Batch, run_batch
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql import body as plpgsql
from dsdb.sql.routines.python import language as python
from dsdb.sql.routines.sql_bodies import SqlBody, check_sql
from dsdb.sql.routines.tablefunc import TableFunctionBody
from dsdb.sql.session.commands.definers import own_settings
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import PAUSE_COST, Nesting
from dsdb.sql.session.state.client_inputs import NO_INPUTS
from dsdb.sql.session.state.speculation import effect_of_language
from dsdb.sql.session.state.trigger_queue import TriggerEvent
from dsdb.storage.datum import Datum

DEPTH_MAX = 500
"""Calls within calls."""
TASK_DEPTH = 6
"""Each group of this many levels runs in a task of its own, which begins with an empty stack."""
BODY_BYTES_PER_CHAR = 200
"""Estimated memory of a compiled body."""
CALL_WORK = 10
"""The work of a call, as `Pace` counts it."""


class Body(Protocol):
    """A routine, compiled for the types of a call, and for the table of a trigger.  All sessions of a node share it."""

    async def run(self, frame: Frame, arguments: Sequence[Datum]) -> Any:
        """Return the result for the values of the inputs: a value, which is a tuple for a row, or a list of values for a set."""


class Language(NamedTuple):
    """check: raises the errors that CREATE finds in a body; compile: raises SqlErrors too, and must not depend on the catalogue."""

    check: Callable[[RoutineDescriptor, Execution], Awaitable[None]]
    compile: Callable[[RoutineCall], Body]


LANGUAGES: dict[str, Language] = {
    "plpgsql": Language(plpgsql.check, plpgsql.PlpgsqlBody),
    "sql": Language(check_sql, SqlBody),
    "plpython3u": Language(python.check_function, python.PythonBody),
    "plpyarrow": Language(python.check_vector_function, python.VectorBody),
}


def language_named(name: str) -> Language:
    """Return a language.  Raises UndefinedObjectError."""
    if name not in LANGUAGES:
        raise UndefinedObjectError(f'language "{name}" does not exist', hint=f"The languages are: {', '.join(sorted(LANGUAGES))}.")
    return LANGUAGES[name]


async def call_routine(execution: Execution, call: RoutineCall, arguments: Sequence[Datum], trigger: TriggerEvent | None = None) -> Any:
    """Return what `Body.run` does.  The caller has checked the right to execute.  Raises SqlErrors, and the errors of statements."""
    routine, attempt = call.routine, execution.attempt
    if routine.is_strict and None in arguments:
        return [] if routine.returns_set else None
    nesting = attempt.nesting
    if nesting is None:
        nesting = attempt.nesting = Nesting()
    if nesting.depth >= DEPTH_MAX:
        raise StatementTooComplexError("stack depth limit exceeded", hint=f"At most {DEPTH_MAX} calls of functions can be nested.")
    attempt.work += CALL_WORK
    if attempt.work >= PAUSE_COST:
        await attempt.pause()
    if attempt.speculative is not None:
        attempt.admit(effect_of_language(routine.language))
    body = compiled_body(execution, call, trigger)
    frame: Frame = execution.services.new_frame(execution, nesting, call, trigger, NO_INPUTS if trigger is None else trigger.inputs)
    has_settings = routine.is_security_definer or bool(routine.settings)
    is_atomic, is_trigger = has_settings or not routine.is_procedure, trigger is not None
    nesting.depth += 1
    nesting.atomic += is_atomic
    nesting.trigger_depth += is_trigger
    try:
        # A call in lockstep must stay in its task, and calls nothing further.
        if not has_settings and (nesting.depth % TASK_DEPTH or nesting.reader is not None):
            return await body.run(frame, arguments)
        with own_settings(execution, routine, nesting):
            return await (body.run(frame, arguments) if nesting.depth % TASK_DEPTH else _in_new_task(body, frame, arguments))
    finally:
        if routine.is_procedure:
            nesting.last_procedure = routine
        nesting.depth -= 1
        nesting.atomic -= is_atomic
        nesting.trigger_depth -= is_trigger


def try_batch[T](
    execution: Execution, names: Sequence[str], work: Callable[[Batch], Awaitable[T]], allowed: Allowed
) -> Awaitable[T | None]:
    """Implement `call_batches.try_batch`."""
    return run_batch(compiled_body, execution, names, work, allowed)


def compiled_body(execution: Execution, call: RoutineCall, trigger: TriggerEvent | None) -> Body:
    """Return the body for a call, from the node's cache if it is there.  Raises SqlErrors."""
    bodies, routine = execution.services.bodies, call.routine
    key = (routine.routine_id or routine.body, call.types, call.result, None if trigger is None else trigger.table.table_id)
    known: tuple[RoutineCall, Body] | None = bodies.get(key)
    if known is None or (known[0].routine is not routine and known[0].routine != routine):
        known = (call, TableFunctionBody(call) if routine.language == INTERNAL_LANGUAGE else language_named(routine.language).compile(call))
        bodies.keep(key, known, BODY_BYTES_PER_CHAR * len(routine.body))
    return known[1]


async def _in_new_task(body: Body, frame: Frame, arguments: Sequence[Datum]) -> Any:
    results: list[Any] = []

    async def run() -> None:
        results.append(await body.run(frame, arguments))

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
    except BaseExceptionGroup as group:
        failure = next((each for each in group.exceptions if not isinstance(each, trio.Cancelled)), group.exceptions[0])
    else:
        return results[0]
    raise failure
