"""Shows triggers as SQL."""

from dsdb.sql.bind.definitions.showing.display import Display, display_for_dumps
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.triggers import (
    FIRING_WORDS,
    Firing,
    TriggerDescriptor,
)
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.text.names import quoted_name, quoted_text


def trigger_text(table: TableDescriptor, trigger: TriggerDescriptor, display: Display) -> str:
    """Return CREATE TRIGGER as pg_get_triggerdef spells it."""
    columns = ", ".join([quoted_name(table.column_by_id(column_id).name) for column_id in trigger.update_columns])
    events = " OR ".join([f"UPDATE OF {columns}" if command == UPDATE and columns else command.upper() for command in trigger.commands])
    words = ["CREATE CONSTRAINT TRIGGER" if trigger.is_constraint else "CREATE TRIGGER", quoted_name(trigger.name), trigger.timing, events]
    words += ["ON", _table_name(table, display)]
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


def _table_name(table: TableDescriptor, display: Display) -> str:
    is_bare = display.style is Style.PRETTY and display.names.relation((table.name,)) == table
    return ".".join(map(quoted_name, [table.name] if is_bare else [display.names.schema_of(table), table.name]))


def trigger_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the statements that give a table its triggers, as they fire and with their comments."""
    display = display_for_dumps(catalog, table)
    name, texts = _table_name(table, display), list[str]()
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


def timing_text(constraint: TriggerDescriptor | ForeignKeyDescriptor | IndexDescriptor) -> str:
    """Return the words that make a constraint deferrable, after a blank; "" if it is not."""
    return " DEFERRABLE INITIALLY DEFERRED" if constraint.is_deferred else " DEFERRABLE" if constraint.is_deferrable else ""
