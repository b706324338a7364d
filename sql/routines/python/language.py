"""The languages plpython3u and plpyarrow.

Invariants:
- A replay never runs a VOLATILE function again, and neither does the move of its statement into a block: it may have outside effects.
"""

from collections.abc import Sequence
from typing import Any

from dsdb.sql.catalog.code.named_types import without_domains
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.duckdb.runtime.python_vectors import call_for_rows
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.functions.python_sources import digest_of, source_of, vector_function
from dsdb.sql.python.messages import Call, Check
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.python.conversation import call_in_worker, check_in_worker
from dsdb.sql.routines.python.values import from_python, shape_of, to_python
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError
from dsdb.sql.session.state.trigger_queue import TriggerEvent
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import RECORD, TRIGGER, VOID, SqlType
from dsdb.storage.datum import Datum


async def check_function(routine: RoutineDescriptor, execution: Execution) -> None:
    """Check the types and the syntax of a function of plpython3u."""
    for type_, verb in ((routine.result, "return"), *[(argument.type, "accept") for argument in routine.inputs]):
        if type_.is_pseudo and type_ not in (RECORD, TRIGGER, VOID) and type_.fields is None:
            raise FeatureNotSupportedError(f"PL/Python functions cannot {verb} type {type_}")
    if routine.routine_id:
        await check_in_worker(Check(source_of(routine)), execution)


async def check_vector_function(routine: RoutineDescriptor, execution: Execution) -> None:
    """Do the same for plpyarrow."""
    function = vector_function(RoutineCall(routine, tuple([argument.type for argument in routine.arguments]), routine.result))
    await check_in_worker(Check(function.source), execution)


class VectorBody:
    """A function of plpyarrow, for a single row.  Queries call it for batches."""

    def __init__(self, call: RoutineCall) -> None:
        self._function = vector_function(call)

    async def run(self, frame: Frame, arguments: Sequence[Datum]) -> Any:
        """Return its value."""
        return (await call_for_rows(frame.execution.services.duckdb.python, self._function, [tuple(arguments)]))[0]


class PythonBody:
    """A function of plpython3u."""

    def __init__(self, call: RoutineCall) -> None:
        self._call = call
        self._source = source_of(call.routine)
        self._digest = digest_of(call.routine)
        self._inputs = [type_ for type_, argument in zip(call.types, call.routine.arguments) if argument.is_input]
        self._shape = None if call.result == TRIGGER else shape_of(call.result)

    async def run(self, frame: Frame, arguments: Sequence[Datum]) -> Any:
        """Return its value, its set, or the row of its trigger."""
        routine, session, trigger = self._call.routine, frame.execution.session, frame.trigger
        if frame.execution.attempt.own_block != routine:
            frame.execution.services.python.check_trust(routine.name, self._digest)
        if frame.is_volatile and session.transaction is not None:
            session.transaction.journal.close()
        elif frame.is_volatile and not session.reads_past:
            raise TxnBlockNeededError
        # It may wait, or commit by another session, so results that were computed ahead are no longer valid (rule 47).
        frame.nesting.steps += frame.is_volatile
        formats = session.settings.formats
        call = Call(
            self._source,
            session.caller.number,
            (routine.routine_id, 0 if trigger is None else trigger.table.table_id),
            [to_python(type_, formats)(value) for type_, value in await self._shown(frame, arguments)],
            self._shape or shape_of(self._call.result if trigger is None else trigger.row_type),
            routine.returns_set,
            None if trigger is None else _trigger_data(trigger, frame),
            [],
        )
        rows: HeldRows[Row] = HeldRows("the rows that a function returns need")

        async def take(values: list[Any]) -> None:
            rows.take([(await self._datum(frame, value, self._call.result),) for value in values])

        value = await call_in_worker(call, frame, take)
        if trigger is not None:
            return await self._trigger_row(frame, trigger, value)
        if not routine.returns_set:
            return await self._datum(frame, value, self._call.result)
        await take(value)
        return [row[0] for row in rows]

    async def _shown(self, frame: Frame, arguments: Sequence[Datum]) -> list[tuple[SqlType, Datum]]:
        """Return the arguments as clients get them: a regclass as its name."""
        return [(type_.shown, await frame.convert(value, type_, type_.shown)) for type_, value in zip(self._inputs, arguments)]

    async def _datum(self, frame: Frame, value: Any, type_: SqlType) -> Datum:
        try:
            datum: Datum = from_python(type_.shown, frame.execution.session.settings.formats)(value)
            return await frame.convert(datum, without_domains(type_.shown), type_)
        except SqlError as error:
            error.add_context("while creating return value" if frame.trigger is None else "while modifying trigger row")
            error.add_context(f'PL/Python {self._source.kind} "{self._source.name}"')
            raise

    async def _trigger_row(self, frame: Frame, trigger: TriggerEvent, outcome: bool | dict[str, Any]) -> Row | None:
        row, fields = trigger.old if trigger.new is None else trigger.new, trigger.row_type.fields
        if isinstance(outcome, bool) or row is None or fields is None:
            return row if outcome else None
        changed = zip(fields.names, fields.types, row)
        return tuple([await self._datum(frame, outcome[name], type_) if name in outcome else value for name, type_, value in changed])


def _trigger_data(trigger: TriggerEvent, frame: Frame) -> dict[str, Any]:
    """Return TD."""
    row = to_python(trigger.row_type, frame.execution.session.settings.formats)
    return {
        "name": trigger.name,
        "relid": str(object_oid(trigger.table.table_id)),
        "table_name": trigger.table.name,
        "table_schema": trigger.schema,
        "when": trigger.when,
        "level": trigger.level,
        "event": trigger.operation,
        "old": row(trigger.old),
        "new": row(trigger.new),
        "args": list(trigger.arguments) or None,
    }
