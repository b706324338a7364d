"""CREATE TRIGGER, and the actions of ALTER TABLE that concern triggers.

A trigger needs no work on rows, so one new version of its table adds it.  The statement returns when every node uses that version, and a
transaction that has written to the table without the trigger cannot commit after it (`catalog.compatibility`).

Not here: DROP TRIGGER, ALTER TRIGGER and COMMENT ON TRIGGER (`dsdb.sql.ddl.objects`).
"""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.constraints import constraint_names
from dsdb.sql.bind.definitions.inherited_parts import row_triggers
from dsdb.sql.bind.definitions.triggers import read_trigger
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.triggers import TRIGGERS_MAX, Firing
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.ddl.schema.removal import CASCADE_HINT
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    ObjectInUseError,
    ProgramLimitError,
    UndefinedObjectError,
)
from dsdb.sql.parse.schema.alter_actions import SetFiring
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


def plan_create_trigger(statement: CreateTriggerStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE TRIGGER."""
    refuse_system(statement.table)
    binder.names.table(statement.table)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        present = binder.for_catalog(editor.catalog)
        table = present.names.table(statement.table)
        new = read_trigger(statement, table, present)
        old = next((each for each in table.triggers if each.name == new.name), None)
        if old is not None and (old.is_constraint or not statement.or_replace):
            what = "is a constraint trigger" if statement.or_replace else "already exists"
            raise DuplicateObjectError(f'trigger "{new.name}" for relation "{table.name}" {what}')
        if old is not None and any(new.name in row_triggers(parent) for parent in editor.catalog.ancestors(table.table_id)[:1]):
            raise DuplicateObjectError(f'trigger "{new.name}" for relation "{table.name}" is an internal or a child trigger')
        if new.is_constraint and new.name in constraint_names(table):
            raise DuplicateObjectError(f'constraint "{new.name}" for relation "{table.name}" already exists')
        if old is None and len(table.triggers) == TRIGGERS_MAX:
            raise ProgramLimitError(f'"{table.name}" has {TRIGGERS_MAX} triggers, and can have no more')
        if table.pending and (new.update_columns or new.condition_columns):
            # The change may be about to drop or replace these columns.
            raise ObjectInUseError(f'table "{table.name}" is being changed', hint="Wait for the end of its job; see SHOW JOBS.")
        triggers = [*[each for each in table.triggers if each is not old], _replace(new, comment=old and old.comment)]
        editor.replace_table(
            table, _replace(table, version=table.version + 1, triggers=tuple(sorted(triggers, key=lambda each: each.name)))
        )
        # The right TRIGGER is enough, without owning the table.
        editor.excused.add(("table", table.table_id))
        return ()

    return DdlPlan(statement.tag, lambda execution: edit)


def set_firing(action: SetFiring, alteration: Alteration) -> None:
    """ENABLE or DISABLE TRIGGER.  ALL includes the table's foreign keys, which are triggers in PostgreSQL."""
    table = alteration.table
    if action.name is not None and all(each.name != action.name for each in table.triggers):
        raise UndefinedObjectError(f'trigger "{action.name}" for table "{table.name}" does not exist')
    has_keys = bool(table.foreign_keys or alteration.editor.catalog.children(table))
    key_firing = action.firing if action.includes_keys and (has_keys or action.firing is Firing.ORIGIN) else table.key_firing
    if action.includes_keys and has_keys and key_firing is not table.key_firing and not alteration.binder.access.role.is_superuser:
        raise InsufficientPrivilegeError(
            f'permission denied: the foreign keys of table "{table.name}" are system triggers', hint="Say USER instead of ALL."
        )
    triggers = tuple([_replace(each, firing=action.firing) if action.name in (None, each.name) else each for each in table.triggers])
    if (triggers, key_firing) != (table.triggers, table.key_firing):
        alteration.set_access(triggers=triggers, key_firing=key_firing)


def drop_triggers(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the triggers that name a column.  Raises DependentObjectsError without `cascade`."""
    table = alteration.table
    users, what = [each for each in table.triggers if each.uses(column.column_id)], f"column {column.name} of table {table.name}"
    if users and not cascade:
        detail = "\n".join([f"trigger {each.name} on table {table.name} depends on {what}" for each in users])
        raise DependentObjectsError(f"cannot drop {what} because other objects depend on it", detail=detail, hint=CASCADE_HINT)
    if users:
        alteration.notices += [Notice(f"drop cascades to trigger {each.name} on table {table.name}") for each in users]
        alteration.set_access(triggers=tuple([each for each in table.triggers if each not in users]))


def check_no_trigger_uses(alteration: Alteration, column: ColumnDescriptor) -> None:
    """Refuse another type for a column that a trigger names.  Raises FeatureNotSupportedError."""
    table = alteration.table
    if user := next((each for each in table.triggers if each.uses(column.column_id)), None):
        raise FeatureNotSupportedError(
            "cannot alter type of a column used in a trigger definition",
            detail=f'trigger {user.name} on table {table.name} depends on column "{column.name}"',
            hint="Drop the trigger and create it again, in one transaction with this statement.",
        )
