"""Fires the triggers of a write, or queues them for the end of its statement.  Also has PostgreSQL's built-in trigger functions.

    BEFORE STATEMENT ▸ for each row: BEFORE ROW or INSTEAD OF ▸ the write ▸ the statement's end: AFTER ROW for each row ▸ AFTER STATEMENT

Invariants:
- A function sees only the visible columns of a row.  The hidden ones keep the values that the write has given them.
- The condition of an AFTER trigger is evaluated when its row is written, so only the events that will fire are queued.

Not here: storing the rows between the triggers (`dsdb.sql.execute.writes.writing`).
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from functools import cached_property
from typing import NamedTuple

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.scalars.routines.search_configurations import configuration_in
from dsdb.sql.bind.writes.triggers import BoundTrigger, BoundTriggers, call_of_trigger
from dsdb.sql.catalog.code.triggers import AFTER, BEFORE, INSTEAD_OF, SEARCH_UPDATE, SUPPRESS_REDUNDANT_UPDATES, TRUNCATE, TriggerDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.errors import (
    DatatypeMismatchError,
    InvalidParameterError,
    NullNotAllowedError,
    TriggerProtocolError,
    UndefinedColumnError,
    UndefinedObjectError,
)
from dsdb.sql.execute.operators.duckdb_runs import table_of
from dsdb.sql.execute.operators.expressions import compile_awaited
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.row_loops import positions_of
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.functions.search.conversion import to_tsvector
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import slices
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.client_inputs import NO_INPUTS, StatementInputs, inputs_of
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.trigger_queue import Constraint, Event, Handler, Transition, TriggerEvent
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.text.names import name_parts
from dsdb.sql.types.search.configurations import REGCONFIG, built_in_configuration
from dsdb.sql.types.search.documents import TSVECTOR
from dsdb.sql.types.sql_type import TEXT, SqlType

with deferrable_imports():
    from dsdb.sql.execute.writes.set_scalars import SetScalar
    from dsdb.sql.session.commands.definers import as_owner

QUEUED_SHARE = 4
"""The rows that wait for AFTER triggers in Arrow form may take this part of the memory for queries."""
PAUSE_EVENTS = 32
"""Other tasks run after this many events."""
COMMANDS = (INSERT, UPDATE, DELETE, TRUNCATE)
"""The order of the BEFORE triggers of a statement with several commands.  Its AFTER triggers fire in reverse."""

StoreRows = Callable[[], Awaitable[None]]
"""Stores the rows that a write has computed so far, so that a trigger's statements see them."""


class Trigger:
    """A trigger for one command, compiled.  Implements `queue.Handler`."""

    def __init__(self, bound: BoundTrigger, table: "TableTriggers", columns: Sequence[str]) -> None:
        self.constraint, self.command, self.call, condition = bound
        self.table_id = table.table.table_id
        self.table = table
        self._operation = self.command.upper()
        self.has_condition = condition is not None
        self.awaits_condition = is_awaited = condition is not None and not is_immediate(condition)
        self._holds = None if condition is None or is_awaited else compile_scalar(condition, positions_of(columns))
        self._awaited = compile_awaited(condition, columns, no_query) if condition is not None and is_awaited else None
        self._immediate_condition = None if is_awaited else condition
        self.may_wait = self.constraint.is_deferrable
        self.sees_only_its_row = self.constraint.is_row and not (self.constraint.old_table or self.constraint.new_table)

    @cached_property
    def set_condition(self) -> "SetScalar | None":
        """WHEN, for a batch of rows; None if it calls a routine."""
        return None if self._immediate_condition is None else SetScalar(self._immediate_condition)

    async def holds(self, old: Row | None, new: Row | None, execution: Execution) -> bool:
        """Evaluate WHEN."""
        both = (old or self.table.no_row) + (new or self.table.no_row)
        if self._awaited is not None:
            return await self._awaited(both, begin_run(execution)) is True
        return self._holds is None or self._holds(both, execution.parameters) is True

    def fire(
        self, old: Row | None, new: Row | None, execution: Execution, store: StoreRows | None = None, inputs: StatementInputs = NO_INPUTS
    ) -> Awaitable[Row | None]:
        """Call the function.  Return its row, without the hidden columns.  inputs: its transition tables."""
        table, trigger = self.table, self.constraint
        if table.visible is not None:
            old, new = old and table.visible(old), new and table.visible(new)
        if self.call is None:
            return fire_built_in(trigger, table.table, self.command, old, new, execution)
        return execution.services.call_routine(execution, self.call, (), self.event(old, new, store, inputs))

    def event(self, old: Row | None, new: Row | None, store: StoreRows | None = None, inputs: StatementInputs = NO_INPUTS) -> TriggerEvent:
        """Return why its function is called."""
        table, trigger = self.table, self.constraint
        return TriggerEvent(
            name=trigger.name,
            when=trigger.timing,
            level="ROW" if trigger.is_row else "STATEMENT",
            operation=self._operation,
            table=table.table,
            schema=table.schema,
            arguments=trigger.arguments,
            row_type=table.row_type,
            old=old,
            new=new,
            inputs=inputs,
            store_rows=store,
        )

    async def handle(self, values: Row, execution: Execution) -> None:
        """Fire it as an AFTER trigger.  values: of the old row and the new row, as far as the command has them."""
        trigger, width = self.constraint, len(self.table.no_row)
        old = values[:width] if trigger.is_row and self.command != INSERT else None
        new = values[-width:] if trigger.is_row and self.command != DELETE else None
        if trigger.is_deferrable and execution.draft is not None:
            # The transaction may have replaced the function since the write.
            replaced = BoundTrigger(trigger, self.command, call_of_trigger(trigger, execution.catalog), None)
            await Trigger(replaced, self.table, ()).fire(old, new, execution)
            return
        given = []
        for name, is_new in ((trigger.old_table, False), (trigger.new_table, True)):
            if name is not None:
                given.append(await self.table.transition_table(self.command, name, execution, is_new=is_new))
        await self.fire(old, new, execution, inputs=inputs_of(tuple(given), None) if given else NO_INPUTS)


class AsRole(NamedTuple):
    """A handler that runs as the role that has queued its event."""

    handler: Handler
    role_id: int

    @property
    def constraint(self) -> Constraint:
        """See `Handler`."""
        return self.handler.constraint

    @property
    def table_id(self) -> int:
        """See `Handler`."""
        return self.handler.table_id

    def acting(self, execution: Execution) -> AbstractContextManager[None]:
        """Return a context in which the session has the role.  Raises UndefinedObjectError."""
        if execution.catalog.role_by_id(self.role_id) is None:
            raise UndefinedObjectError(f'the role that has fired trigger "{self.constraint.name}" was dropped')
        return as_owner(execution, self.role_id)

    async def handle(self, values: Row, execution: Execution) -> None:
        """See `Handler`."""
        with self.acting(execution):
            await self.handler.handle(values, execution)


class TableTriggers:
    """The triggers of one write to a table or view, compiled.  Each mapping has only the commands that have such triggers."""

    def __init__(self, bound: BoundTriggers) -> None:
        self.table, self.schema = table, _ = bound.table, bound.schema
        self.row_type = row_type_of(table)
        self.condition_columns = bound.columns
        self.no_row: Row = (None,) * len(table.columns)
        self.shown = [position for position, column in enumerate(table.columns) if not column.hidden]
        self.visible = picker(self.shown) if len(self.shown) < len(table.columns) else None
        """Returns a row without its hidden columns; None if it has none."""
        self.generated = [position for position, column in enumerate(table.columns) if column.generated is not None]
        triggers = [Trigger(each, self, bound.columns) for each in bound.triggers]
        self.before_row = _by_command(triggers, INSTEAD_OF if table.is_view else BEFORE, is_row=True)
        self.after_row = _by_command(triggers, AFTER, is_row=True)
        self.before_statement = _by_command(triggers, BEFORE, is_row=False)
        self._after_statement = _by_command(triggers, AFTER, is_row=False)
        self._keeps_old = {each.command for each in triggers if each.constraint.old_table is not None}
        self._keeps_new = {each.command for each in triggers if each.constraint.new_table is not None}
        self.queues_rows = bool(self.after_row or self._keeps_old or self._keeps_new)
        """Whether written rows are needed at the end of the statement."""
        self.has_after = bool(self.after_row or self._after_statement)

    async def begin(self, execution: Execution) -> None:
        """Fire the BEFORE triggers for the statement, unless an earlier write of it has."""
        for command, triggers in self.before_statement.items():
            queue, change = execution.open_queue(), (self.table.table_id, command)
            if change not in queue.begun:
                queue.begun += (change,)
                for trigger in triggers:
                    if await trigger.holds(None, None, execution) and await trigger.fire(None, None, execution) is not None:
                        raise TriggerProtocolError("BEFORE STATEMENT trigger cannot return a value")

    async def before(
        self, command: str, old: Row | None, new: Row | None, execution: Execution, store: StoreRows | None = None
    ) -> Row | None:
        """Fire the BEFORE or INSTEAD OF triggers for a row.  Return the row to write or delete; None to skip it."""
        for trigger in self.before_row[command]:
            if new is not None and self.generated:
                new = tuple([None if position in self.generated else value for position, value in enumerate(new)])
            if trigger.has_condition and not await trigger.holds(old, new, execution):
                continue
            returned = await trigger.fire(old, new, execution, store)
            if returned is None:
                return None
            if new is not None:
                new = returned if self.visible is None else self._with_hidden(returned, new)
        return old if new is None else new

    def _with_hidden(self, returned: Row, whole: Row) -> Row:
        row = list(whole)
        for position, value in zip(self.shown, returned):
            row[position] = value
        return tuple(row)

    async def after(self, command: str, olds: Sequence[Row], news: Sequence[Row], execution: Execution) -> None:
        """Queue the AFTER triggers for some written rows.  olds, news: empty if the command has none.  Raises OutOfMemoryError."""
        queue = execution.open_queue()
        if command in self._keeps_old:
            self._transition(command, execution).old.take(olds)
        if command in self._keeps_new:
            self._transition(command, execution).new.take(news)
        events: list[Event] = []
        for old, new in zip(olds or [()] * len(news), news or [()] * len(olds)) if command in self.after_row else ():
            for trigger in self.after_row[command]:
                if not trigger.has_condition or await trigger.holds(old, new, execution):
                    events.append((trigger, *old, *new))
        if events:
            queue.add(events)

    async def keep_columns(self, command: str, olds: pa.RecordBatch | None, news: pa.RecordBatch | None, execution: Execution) -> None:
        """Keep written rows in Arrow form for the transition tables.  Raises DiskFullError."""
        for is_new, rows, commands in ((False, olds, self._keeps_old), (True, news, self._keeps_new)):
            if rows is not None and command in commands:
                transition = self._transition(command, execution)
                await self._to_arrow(transition, execution, is_new=is_new)
                transition.parts[is_new].append(await self.spooled(rows.select(self.shown), execution))

    async def spooled(self, rows: pa.RecordBatch, execution: Execution) -> pa.Table:
        """Return rows that wait for the end of the statement.  They are in a file if its memory is used up."""
        queue = execution.open_queue()
        queue.spool = queue.spool or execution.services.duckdb.spool(share=QUEUED_SHARE)
        with queue.spool.part(rows.schema) as part:
            await part.add(rows)
            return await part.finish()

    async def _to_arrow(self, transition: Transition, execution: Execution, *, is_new: bool) -> None:
        """Move the tuples of a transition table to its Arrow parts."""
        rows, shown = transition.take_rows(is_new=is_new), list[Row]()
        for part in slices(rows, len(self.shown)):
            shown += part if self.visible is None else map(self.visible, part)
            await turn()
        if shown or not transition.parts[is_new]:
            transition.parts[is_new].append(await table_of(Result("", columns=self._shown_columns, rows=shown), execution))

    @property
    def _shown_columns(self) -> tuple[ResultColumn, ...]:
        return tuple([ResultColumn(self.table.columns[at].name, self.table.columns[at].type) for at in self.shown])

    async def end(self, execution: Execution) -> None:
        """Queue the AFTER triggers for the statement."""
        for command, triggers in reversed(self._after_statement.items()):
            fired = [trigger for trigger in triggers if await trigger.holds(None, None, execution)]
            execution.open_queue().add_end((self.table.table_id, command), fired)

    def _transition(self, command: str, execution: Execution) -> Transition:
        transitions, change = execution.open_queue().transitions, (self.table.table_id, command)
        if change not in transitions:
            transitions[change] = Transition()
        return transitions[change]

    async def transition_table(self, command: str, name: str, execution: Execution, *, is_new: bool) -> GivenTable:
        """Return the old or new rows of a statement that has written all its rows, as a table for a trigger's statements."""
        transition = self._transition(command, execution)
        if is_new not in transition.tables:
            await self._to_arrow(transition, execution, is_new=is_new)
            columns, [first, *others] = self._shown_columns, transition.parts[is_new]
            found = pa.concat_tables([first, *[each.rename_columns(first.column_names).cast(first.schema) for each in others]])
            transition.tables[is_new] = GivenTable(
                number=0, name="", is_transition=True, columns=tuple([(each.name, each.type) for each in columns]), table=found
            )
        return msgspec.structs.replace(transition.tables[is_new], name=name)


async def run_events(events: Iterable[Event], execution: Execution) -> None:
    """Run queued events, one after another."""
    for number, event in enumerate(events, start=1):
        await event[0].handle(event[1:], execution)
        if not number % PAUSE_EVENTS:
            await turn()


def compile_triggers(bound: BoundTriggers | None) -> TableTriggers | None:
    """Compile the triggers of a write, if it has any."""
    return None if bound is None else TableTriggers(bound)


def _by_command(triggers: Sequence[Trigger], timing: str, *, is_row: bool) -> dict[str, list[Trigger]]:
    chosen = [each for each in triggers if (each.constraint.timing, each.constraint.is_row) == (timing, is_row)]
    return {command: found for command in COMMANDS if (found := [each for each in chosen if each.command == command])}


no_query = Compiler({}, {})
"""Stands in for the compiler of operators, where scalars have no sub-query: in the condition of a trigger, or a default."""


async def fire_built_in(
    trigger: TriggerDescriptor, table: TableDescriptor, command: str, old: Row | None, new: Row | None, execution: Execution
) -> Row | None:
    """Run the function of a trigger.  Return the row to write; None to skip it.  Raises SqlErrors."""
    name, suppresses = trigger.built_in, trigger.built_in == SUPPRESS_REDUNDANT_UPDATES
    if suppresses and command != UPDATE:
        raise TriggerProtocolError(f"{name}: must be called on update")
    if trigger.timing != BEFORE:
        raise TriggerProtocolError(f"{name}: must be called before {command}")
    if not trigger.is_row:
        raise TriggerProtocolError(f"{name}: must be called for each row")
    if new is None:
        raise TriggerProtocolError(f"{name}: must be called on insert or update")
    if suppresses:
        # The spelling counts, as that of 1.0 and 1.00.
        return None if repr(old) == repr(new) else new
    return _with_document(trigger, [column for column in table.columns if not column.hidden], new, execution)


def _with_document(trigger: TriggerDescriptor, columns: Sequence[ColumnDescriptor], row: Row, execution: Execution) -> Row:
    """Set the TSVECTOR column of a row from its texts."""
    if len(trigger.arguments) < 3:
        raise TriggerProtocolError(f"{trigger.built_in}: arguments must be tsvector_field, ts_config, text_field1, ...")
    target, language, *sources = trigger.arguments
    at = _position(columns, target, TSVECTOR)
    if trigger.built_in == SEARCH_UPDATE:
        if len(parts := name_parts(language)) < 2:
            raise InvalidParameterError(f'text search configuration name "{language}" must be schema-qualified')
        language = built_in_configuration(parts) or configuration_in(names_of(execution.catalog, execution.session), language)
    elif (value := row[_position(columns, language, REGCONFIG)]) is None:
        raise NullNotAllowedError(f'configuration column "{language}" must not be null')
    else:
        language = str(value)
    texts = [str(text) for name in sources if (text := row[_position(columns, name, TEXT)]) is not None]
    return (*row[:at], to_tsvector(language, *texts), *row[at + 1 :])


def _position(columns: Sequence[ColumnDescriptor], name: str, type_: SqlType) -> int:
    at = next((at for at, column in enumerate(columns) if column.name == name), None)
    if at is None:
        role = {TSVECTOR: "tsvector ", REGCONFIG: "configuration "}.get(type_, "")
        raise UndefinedColumnError(f'{role}column "{name}" does not exist')
    if not (columns[at].type.is_text if type_.is_text else columns[at].type.plain == type_):
        raise DatatypeMismatchError(f'column "{name}" is not of {"a character" if type_.is_text else type_} type')
    return at
