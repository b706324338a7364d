"""Finds the triggers that a write fires, and binds their functions and conditions.

Invariants:
- A write has only the triggers for its commands, its assigned columns and the session's replication role.  Without any it runs as on
  a table that has none.
"""

from collections.abc import Collection
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.queries.scope import QueryScope, Relation
from dsdb.sql.bind.queries.virtual_columns import with_virtual_values
from dsdb.sql.bind.stored.reading import own_columns, stored_tree, trigger_condition
from dsdb.sql.bind.writes.target_table import TableBinder, WriteTarget
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.code.triggers import BEFORE, NEW, OLD, SEARCH_UPDATE, TriggerDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import UndefinedFunctionError
from dsdb.sql.ir.scalars import Scalar


class BoundTrigger(NamedTuple):
    """A trigger for one command.  call: None for a built-in function; condition: over the old row, followed by the new one."""

    descriptor: TriggerDescriptor
    command: str
    call: RoutineCall | None
    condition: Scalar | None


class BoundTriggers(NamedTuple):
    """The triggers of a write, in the order of their names.  columns: the DuckDB names in their conditions."""

    table: TableDescriptor
    schema: str
    columns: tuple[str, ...]
    triggers: tuple[BoundTrigger, ...]


def bind_triggers(
    table: TableDescriptor, binder: TableBinder, commands: Collection[str], assigned: Collection[int] = (), *, only_rows: bool = False
) -> BoundTriggers | None:
    """Bind the triggers for some commands; None if there are none.  assigned: positions of the columns in SET.

    The row triggers of a partitioned table fire as those of its leaves.
    """
    if not table.triggers:
        return None
    updated = _updated_columns(table, assigned, binder)
    fired = [
        (trigger, command)
        for trigger in table.triggers
        if trigger.firing.holds(is_replica=binder.is_replica)
        if (table.partition_key is None if trigger.is_row else not only_rows)
        for command in trigger.commands
        if command in commands and (command != UPDATE or _fires_on_update(trigger, table, updated))
    ]
    if not fired:
        return None
    scope = condition_scope(table)
    bound = [
        BoundTrigger(each, command, call_of_trigger(each, binder.catalog), _condition(table, each, scope, binder))
        for each, command in fired
    ]
    return BoundTriggers(table, binder.names.schema_of(table), tuple([column.duckdb_name for column in scope.visible]), tuple(bound))


def _fires_on_update(trigger: TriggerDescriptor, table: TableDescriptor, updated: set[int]) -> bool:
    """Tell whether an UPDATE of some columns fires a trigger.  The function that sets a TSVECTOR acts only if one of its texts is set."""
    sources = [table.column(name) for name in trigger.arguments[2:]] if trigger.built_in.startswith(SEARCH_UPDATE) else []
    if sources and all(column is not None and column.column_id not in updated for column in sources):
        return False
    return not trigger.update_columns or not updated.isdisjoint(trigger.update_columns)


def condition_scope(table: TableDescriptor) -> QueryScope:
    """Return the scope of WHEN: the rows OLD and NEW."""
    columns = WriteTarget(table, "").relation.columns
    relations = [
        Relation(
            alias=row,
            row_type=table,
            columns=tuple([msgspec.structs.replace(each, duckdb_name=f"{row}_{each.duckdb_name}") for each in columns]),
        )
        for row in (OLD, NEW)
    ]
    return QueryScope(relations, [column for relation in relations for column in relation.columns])


def call_of_trigger(trigger: TriggerDescriptor, catalog: CatalogSnapshot) -> RoutineCall | None:
    """Return the call of a trigger's function; None for a built-in one."""
    if not trigger.routine_id:
        return None
    routine = catalog.routine_by_id(trigger.routine_id)
    if routine is None:
        raise UndefinedFunctionError(f'the function of trigger "{trigger.name}" does not exist')
    return RoutineCall(routine, (), routine.result)


def _condition(table: TableDescriptor, trigger: TriggerDescriptor, scope: QueryScope, binder: TableBinder) -> Scalar | None:
    if trigger.condition is None:
        return None
    bound = binder.bind_condition(trigger_condition(table, trigger, binder.names), scope, Use.TRIGGER.value)
    return with_virtual_values(bound, table, scope, binder.context)


def _updated_columns(table: TableDescriptor, assigned: Collection[int], binder: TableBinder) -> set[int]:
    """Return the ids of the columns in SET, and of the generated columns that depend on them."""
    columns = [table.columns[position] for position in assigned]
    names = {column.name for column in columns}
    generated = [
        column
        for column in table.columns
        if column.generated is not None
        and any(used.name in names for used in own_columns(stored_tree(column.generated, Use.GENERATED, table, binder.names)))
    ]
    return {column.column_id for column in (*columns, *generated)}


def may_only_compute(bound: BoundTriggers | None) -> bool:
    """Tell whether a write has only BEFORE triggers for rows, which have no effect unless they run a statement or send a notice."""
    return bound is None or all(
        each.descriptor.timing == BEFORE and each.descriptor.is_row and (each.call is None or each.call.routine.language == "plpgsql")
        for each in bound.triggers
    )
