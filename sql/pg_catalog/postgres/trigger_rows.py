"""Rows of pg_trigger, those of constraint triggers in pg_constraint, and the definitions of both."""

from dsdb.sql.bind.definitions.deparse.constraint_text import timing_text
from dsdb.sql.bind.definitions.inherited_parts import row_triggers
from dsdb.sql.catalog.code.triggers import BEFORE, BUILT_IN_FUNCTIONS, INSTEAD_OF, TRUNCATE, TriggerDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid, table_ids_of_trigger, trigger_oid
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.ddl.tables.triggers import trigger_text
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Rows, attribute_numbers
from dsdb.sql.pg_catalog.postgres.partition_rows import parent_of

_TYPE_BITS = {BEFORE: 2, INSERT: 4, DELETE: 8, UPDATE: 16, TRUNCATE: 32, INSTEAD_OF: 64}
"""As in pg_trigger.tgtype, where 1 means FOR EACH ROW."""


def trigger_rows(view: CatalogView) -> Rows:
    """Yield pg_trigger."""
    for table in view.tables():
        for trigger in table.triggers:
            oid, numbers = trigger_oid(table, trigger), attribute_numbers(table)
            parent = parent_of(view, table)
            above = row_triggers(parent).get(trigger.name)
            yield {
                "oid": oid,
                "tgrelid": object_oid(table.table_id),
                "tgparentid": 0 if parent is None or above is None else trigger_oid(parent, above),
                "tgname": trigger.name,
                "tgfoid": object_oid(trigger.routine_id) if trigger.routine_id else BUILT_IN_FUNCTIONS[trigger.built_in],
                "tgtype": trigger.is_row + sum([_TYPE_BITS.get(word, 0) for word in (trigger.timing, *trigger.commands)]),
                "tgenabled": trigger.firing.value,
                "tgconstraint": oid if trigger.is_constraint else 0,
                "tgdeferrable": trigger.is_deferrable,
                "tginitdeferred": trigger.is_deferred,
                "tgnargs": len(trigger.arguments),
                "tgattr": tuple([numbers[column_id] for column_id in trigger.update_columns]),
                "tgargs": b"".join([argument.encode() + b"\0" for argument in trigger.arguments]),
                "tgqual": None if trigger.condition is None else view.display().trigger_condition(table, trigger),
                "tgoldtable": trigger.old_table,
                "tgnewtable": trigger.new_table,
            }


def trigger_definition(view: CatalogView, oid: int, is_pretty: bool = False) -> str | None:
    """Return what pg_get_triggerdef does."""
    found = find_trigger(view, oid)
    return None if found is None else trigger_text(*found, view.display(is_pretty=is_pretty))


def constraint_definition(view: CatalogView, oid: int) -> str | None:
    """Return what pg_get_constraintdef does for a constraint trigger; None if the oid is that of none."""
    found = find_trigger(view, oid)
    return f"TRIGGER{timing_text(found[1])}" if found is not None and found[1].is_constraint else None


def find_trigger(view: CatalogView, oid: int) -> tuple[TableDescriptor, TriggerDescriptor] | None:
    """Find a trigger of the session's database by its oid."""
    for table in filter(None, map(view.catalog.table_by_id, table_ids_of_trigger(oid))):
        for trigger in table.triggers if table.database_id == view.database.database_id else ():
            if trigger_oid(table, trigger) == oid:
                return table, trigger
    return None
