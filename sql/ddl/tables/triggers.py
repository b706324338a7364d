"""Triggers: their kind of object, CREATE TRIGGER, their actions of ALTER TABLE, and their SQL text.

A trigger needs no work on rows, so one new version of its table adds it.  The statement returns when every node uses that version, and a
transaction that has written to the table without the trigger cannot commit after it (`dsdb.sql.catalog.compatibility`).

Not here: DROP TRIGGER, ALTER TRIGGER and COMMENT ON TRIGGER (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterator

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.constraints import constraint_names
from dsdb.sql.bind.definitions.deparse.display import Display, display_for_dumps
from dsdb.sql.bind.definitions.inherited_parts import row_triggers
from dsdb.sql.bind.definitions.triggers import read_trigger
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.triggers import FIRING_WORDS, TRIGGERS_MAX, Firing, TriggerDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import trigger_oid
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.core.objects import NORMAL, Address, Dependency
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.objects import NamedPart
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    ObjectInUseError,
    ProgramLimitError,
    UndefinedObjectError,
)
from dsdb.sql.parse.schema.alter_actions import SetFiring
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name, quoted_text

_replace = msgspec.structs.replace


class Trigger(NamedPart[TriggerDescriptor]):
    """A trigger."""

    WORDS = ("TRIGGER",)
    FIELD = "triggers"
    DUMPED_AS = "trigger"
    TABLE_NOUN = "relation"
    noun = "trigger"

    @property
    def address(self) -> Address:
        """Its row of pg_trigger."""
        return Address("pg_trigger", trigger_oid(self.table, self.desc))

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its WHEN."""
        return [(Use.TRIGGER, self.desc.condition)]

    def needs(self) -> Iterator[Dependency]:
        """Yield its function too."""
        return iter((*super().needs(), Dependency(self.desc.routine_id)))

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns in UPDATE OF and WHEN."""
        return self._own_columns(NORMAL, (*self.desc.update_columns, *dict(self.desc.condition_columns)))


def plan_create_trigger(statement: CreateTriggerStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE TRIGGER."""
    refuse_system(statement.table)
    binder.names.table(statement.table)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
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

    return DdlPlan(statement.tag, edit)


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
    if users := [each for each in table.triggers if each.uses(column.column_id)]:
        described = [f"trigger {each.name} on table {table.name}" for each in users]
        alteration.cascade_to(described, alteration.describe(column), cascade=cascade)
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


def trigger_text(table: TableDescriptor, trigger: TriggerDescriptor, display: Display) -> str:
    """Return CREATE TRIGGER as pg_get_triggerdef spells it."""
    columns = ", ".join([quoted_name(table.column_by_id(column_id).name) for column_id in trigger.update_columns])
    events = " OR ".join([f"UPDATE OF {columns}" if command == UPDATE and columns else command.upper() for command in trigger.commands])
    words = ["CREATE CONSTRAINT TRIGGER" if trigger.is_constraint else "CREATE TRIGGER", quoted_name(trigger.name), trigger.timing, events]
    words += ["ON", shown_table_name(table, display)]
    if trigger.is_constraint:
        words += [
            "DEFERRABLE" if trigger.is_deferrable else "NOT DEFERRABLE",
            "INITIALLY",
            "DEFERRED" if trigger.is_deferred else "IMMEDIATE",
        ]
    named = [f"{word} TABLE AS {quoted_name(name)}" for word, name in (("OLD", trigger.old_table), ("NEW", trigger.new_table)) if name]
    words += ["REFERENCING", *named] if named else []
    words.append("FOR EACH ROW" if trigger.is_row else "FOR EACH STATEMENT")
    if trigger.condition is not None:
        words.append(f"WHEN ({display.trigger_condition(table, trigger)})")
    return " ".join([*words, action_text(trigger, display)])


def action_text(trigger: TriggerDescriptor, display: Display) -> str:
    """Return the clause EXECUTE FUNCTION of a trigger."""
    names, name = display.names, trigger.built_in
    if (routine := names.catalog.routine_by_id(trigger.routine_id)) is not None:
        is_visible = any(each.routine_id == routine.routine_id for each in names.routines((routine.name,)))
        name = ".".join(map(quoted_name, [routine.name] if is_visible else [names.schema_of(routine), routine.name]))
    return f"EXECUTE FUNCTION {name}({', '.join(map(quoted_text, trigger.arguments))})"


def shown_table_name(table: TableDescriptor, display: Display) -> str:
    """Return the name of the table that has a trigger or rule."""
    is_bare = display.style is Style.PRETTY and display.names.relation((table.name,)) == table
    return ".".join(map(quoted_name, [table.name] if is_bare else [display.names.schema_of(table), table.name]))


def trigger_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the statements that give a table its triggers, as they fire and with their comments."""
    display = display_for_dumps(catalog, table)
    name, texts = shown_table_name(table, display), list[str]()
    if table.key_firing is Firing.DISABLED:
        texts.append(f"ALTER TABLE {name} DISABLE TRIGGER ALL")
    inherited = {each.name: each for parent in catalog.ancestors(table.table_id)[:1] for each in parent.triggers if each.is_row}
    for trigger in table.triggers:
        above = inherited.get(trigger.name)
        texts += [trigger_text(table, trigger, display)] if above is None else []
        if trigger.firing is not (Firing.ORIGIN if above is None else above.firing):
            texts.append(f"ALTER TABLE {name} {FIRING_WORDS[trigger.firing]} TRIGGER {quoted_name(trigger.name)}")
        if trigger.comment is not None:
            texts.append(f"COMMENT ON TRIGGER {quoted_name(trigger.name)} ON {name} IS {quoted_text(trigger.comment)}")
    return texts
