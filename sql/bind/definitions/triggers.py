"""Checks the definition of a trigger, in PostgreSQL's order, and makes its descriptor."""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.expressions import text_to_store
from dsdb.sql.bind.stored.reading import own_columns
from dsdb.sql.bind.writes.triggers import condition_scope
from dsdb.sql.catalog.code.triggers import (
    AFTER,
    BEFORE,
    BUILT_IN_FUNCTIONS,
    INSTEAD_OF,
    NEW,
    OLD,
    SUPPRESS_REDUNDANT_UPDATES,
    TRUNCATE,
    TriggerDescriptor,
)
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import (
    DuplicateColumnError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    UndefinedColumnError,
    UndefinedFunctionError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.parse.trees import find
from dsdb.sql.types.sql_type import TypeName
from dsdb.sqlglot_copy import exp


def read_trigger(statement: CreateTriggerStatement, table: TableDescriptor, binder: StatementBinder) -> TriggerDescriptor:
    """Return the trigger that a statement defines on a table or view.  Raises SqlErrors."""
    _check_relation(statement, table)
    binder.access.check(table, Right.TRIGGER)
    _check_kind(statement)
    old_table, new_table = _transition_names(statement, table)
    condition, used = (None, ()) if statement.condition is None else _condition(statement.condition, statement, table, binder)
    return TriggerDescriptor(
        name=statement.name,
        timing=statement.timing,
        commands=statement.commands,
        is_row=statement.is_row,
        routine_id=(routine_id := _function_id(statement, binder)),
        built_in=SUPPRESS_REDUNDANT_UPDATES if routine_id else statement.function[-1],
        arguments=statement.arguments,
        update_columns=_update_columns(statement, table),
        condition=condition,
        condition_columns=used,
        old_table=old_table,
        new_table=new_table,
        is_constraint=statement.constraint is not None,
        is_deferrable=statement.constraint is not None and statement.constraint.is_deferrable,
        is_deferred=statement.constraint is not None and statement.constraint.is_deferred,
    )


def _check_relation(statement: CreateTriggerStatement, table: TableDescriptor) -> None:
    if table.is_materialized:
        detail = "This operation is not supported for materialized views."
        raise WrongObjectTypeError(f'relation "{table.name}" cannot have triggers', detail=detail)
    if not table.is_view and statement.timing == INSTEAD_OF:
        raise WrongObjectTypeError(f'"{table.name}" is a table', detail="Tables cannot have INSTEAD OF triggers.")
    if table.is_view and statement.timing != INSTEAD_OF and statement.is_row:
        raise WrongObjectTypeError(f'"{table.name}" is a view', detail="Views cannot have row-level BEFORE or AFTER triggers.")
    if table.is_view and TRUNCATE in statement.commands:
        raise WrongObjectTypeError(f'"{table.name}" is a view', detail="Views cannot have TRUNCATE triggers.")


def _check_kind(statement: CreateTriggerStatement) -> None:
    if statement.is_row and TRUNCATE in statement.commands:
        raise FeatureNotSupportedError("TRUNCATE FOR EACH ROW triggers are not supported")
    if statement.timing != INSTEAD_OF:
        return
    if not statement.is_row:
        raise FeatureNotSupportedError("INSTEAD OF triggers must be FOR EACH ROW")
    if statement.condition is not None or statement.columns:
        raise FeatureNotSupportedError(f"INSTEAD OF triggers cannot have {'WHEN conditions' if statement.condition else 'column lists'}")


def _transition_names(statement: CreateTriggerStatement, table: TableDescriptor) -> tuple[str | None, str | None]:
    """Return the names of the old and the new transition table."""
    names: dict[bool, str] = {}
    for name, is_new, is_table in statement.transitions:
        if not is_table:
            hint = "Use OLD TABLE or NEW TABLE for naming transition tables."
            raise FeatureNotSupportedError("ROW variable naming in the REFERENCING clause is not supported", hint=hint)
        if table.is_view:
            raise WrongObjectTypeError(f'"{table.name}" is a view', detail="Triggers on views cannot have transition tables.")
        if statement.is_row and (table.partition_key is not None or table.partition_of is not None):
            raise FeatureNotSupportedError("ROW triggers with transition tables are not supported on partitioned tables and partitions")
        if statement.timing != AFTER:
            raise InvalidObjectDefinitionError("transition table name can only be specified for an AFTER trigger")
        if TRUNCATE in statement.commands:
            raise FeatureNotSupportedError("TRUNCATE triggers with transition tables are not supported")
        if len(statement.commands) > 1 or statement.columns:
            what = "more than one event" if len(statement.commands) > 1 else "column lists"
            raise FeatureNotSupportedError(f"transition tables cannot be specified for triggers with {what}")
        word, command = ("NEW", "an INSERT") if is_new else ("OLD", "a DELETE")
        if (DELETE if is_new else INSERT) in statement.commands:
            raise InvalidObjectDefinitionError(f"{word} TABLE can only be specified for {command} or UPDATE trigger")
        if is_new in names:
            raise InvalidObjectDefinitionError(f"{word} TABLE cannot be specified multiple times")
        names[is_new] = name
    if len(set(names.values())) < len(names):
        raise InvalidObjectDefinitionError("OLD TABLE name and NEW TABLE name cannot be the same")
    return names.get(False), names.get(True)


def _condition(
    condition: exp.Expr, statement: CreateTriggerStatement, table: TableDescriptor, binder: StatementBinder
) -> tuple[str, tuple[tuple[int, str], ...]]:
    """Check WHEN.  Return its stored text, and the id and name of each column that it names."""
    tree, scope = exp.paren(condition), condition_scope(table)
    if find(tree, exp.Query) is not None:
        raise FeatureNotSupportedError("cannot use subquery in trigger WHEN condition")

    def bind(each: exp.Expr) -> None:
        binder.bind_condition(each, scope, Use.TRIGGER.value)

    stored = text_to_store(tree, bind, binder, keeps_qualifiers=True)
    used: dict[int, str] = {}
    for node in own_columns(parse_expression(stored)):
        row, column = node.table or node.name, table.column(node.name) if node.table else None
        if not statement.is_row:
            raise InvalidObjectDefinitionError("statement trigger's WHEN condition cannot reference column values")
        if (lacking := INSERT if row == OLD else DELETE) in statement.commands:
            raise InvalidObjectDefinitionError(f"{lacking.upper()} trigger's WHEN condition cannot reference {row.upper()} values")
        named = [each for each in table.columns if not each.hidden] if column is None else [column]
        if row == NEW and statement.timing == BEFORE and any(each.generated is not None for each in named):
            raise InvalidObjectDefinitionError("BEFORE trigger's WHEN condition cannot reference NEW generated columns")
        if column is not None:
            used[column.column_id] = column.name
    return stored, tuple(sorted(used.items()))


def _function_id(statement: CreateTriggerStatement, binder: StatementBinder) -> int:
    parts = statement.function
    if parts[-1] in BUILT_IN_FUNCTIONS and parts[:-1] in ((), ("pg_catalog",)):
        return 0
    found = next((each for each in binder.names.routines(parts) if not each.inputs), None)
    if found is None:
        raise UndefinedFunctionError(f"function {'.'.join(parts)}() does not exist")
    if len(parts) > 1:
        binder.access.check_schema(found)
    binder.access.check_reached(found, Right.EXECUTE)
    if found.result.name is not TypeName.TRIGGER:
        raise InvalidObjectDefinitionError(f"function {'.'.join(parts)} must return type trigger")
    return found.routine_id


def _update_columns(statement: CreateTriggerStatement, table: TableDescriptor) -> tuple[int, ...]:
    found: list[int] = []
    for name in statement.columns:
        column = table.column(name)
        if column is None or column.hidden:
            raise UndefinedColumnError(f'column "{name}" of relation "{table.name}" does not exist')
        if column.column_id in found:
            raise DuplicateColumnError(f'column "{name}" specified more than once')
        found.append(column.column_id)
    return tuple(found)
