"""Actions of ALTER TABLE on constraints: DROP, VALIDATE, ALTER, and ADD … USING INDEX.

Not here: reading the definition of a new constraint (`dsdb.sql.bind.definitions.constraints`).
"""

import msgspec

from dsdb.sql.ddl.schema.alter.dependents import drop_foreign_key, drop_grouping_views, drop_key_users
from dsdb.sql.ddl.schema.alter.primary_key import add_primary_key, drop_primary_key
from dsdb.sql.ddl.schema.alter.renames import check_free, constraint_names, with_renamed_index
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.errors import (
    DependentObjectsError,
    FeatureNotSupportedError,
    InvalidTableDefinitionError,
    ObjectNotInStateError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.alter_actions import AddIndexConstraint, AlterConstraint, DropConstraint, ValidateConstraint
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


async def drop_constraint(action: DropConstraint, alteration: Alteration) -> None:
    """Drop a constraint, and with CASCADE the foreign keys that need it."""
    table, name = alteration.table, action.name
    index = next((index for index in table.indexes if index.is_constraint and index.name == name), None)
    if alteration.has_primary_key and table.primary.name == name:
        drop_key_users(alteration, [table.primary], f"constraint {name} on table {table.name}", cascade=action.cascade)
        await drop_primary_key(alteration)
        drop_grouping_views(alteration, f"constraint {name} on table {table.name}", cascade=action.cascade)
    elif index is not None:
        drop_key_users(alteration, [index], f"constraint {name} on table {table.name}", cascade=action.cascade)
        alteration.table = _replace(alteration.table, indexes=tuple([other for other in table.indexes if other is not index]))
    elif (key := next((key for key in table.foreign_keys if key.name == name), None)) is not None:
        drop_foreign_key(alteration, table, key)
    elif any(check.name == name for check in table.checks):
        alteration.table = _replace(table, checks=tuple([check for check in table.checks if check.name != name]))
    elif any(trigger.is_constraint and trigger.name == name for trigger in table.triggers):
        trigger = f"trigger {name} on table {table.name}"
        message = f"cannot drop constraint {name} on table {table.name} because {trigger} requires it"
        raise DependentObjectsError(message, hint=f"You can drop {trigger} instead.")
    elif action.if_exists:
        alteration.notices.append(Notice(f'constraint "{name}" of relation "{table.name}" does not exist, skipping'))
    else:
        raise _undefined(name, alteration)


def validate_constraint(action: ValidateConstraint, alteration: Alteration) -> None:
    """Check the rows that were written before a constraint with NOT VALID."""
    table, name = alteration.table, action.name
    if any(name == found.name for found in table.row_constraints):
        alteration.table = _replace(
            table,
            checks=tuple([_replace(check, is_valid=check.is_valid or check.name == name) for check in table.checks]),
            foreign_keys=tuple([_replace(key, is_valid=key.is_valid or key.name == name) for key in table.foreign_keys]),
        )
        return
    if any(index.name == name and index.is_constraint for index in table.indexes) or table.primary.name == name:
        raise WrongObjectTypeError(f'constraint "{name}" of relation "{table.name}" is not a foreign key or check constraint')
    raise _undefined(name, alteration)


def alter_constraint(action: AlterConstraint, alteration: Alteration) -> None:
    """Change when a foreign key is checked."""
    table = alteration.table
    if action.name not in constraint_names(table):
        raise _undefined(action.name, alteration)
    if all(key.name != action.name for key in table.foreign_keys):
        raise WrongObjectTypeError(f'constraint "{action.name}" of relation "{table.name}" is not a foreign key constraint')
    changes = {"is_deferrable": action.is_deferrable, "is_deferred": action.is_deferred}
    keys = [_replace(key, **changes) if key.name == action.name else key for key in table.foreign_keys]
    alteration.table = _replace(table, foreign_keys=tuple(keys))


def _undefined(name: str, alteration: Alteration) -> UndefinedObjectError:
    return UndefinedObjectError(f'constraint "{name}" of relation "{alteration.table.name}" does not exist')


def add_index_constraint(action: AddIndexConstraint, alteration: Alteration) -> None:
    """Make a unique index a constraint, under the constraint's name."""
    table, name = alteration.table, action.name or action.index
    if table.partition_key is not None:
        raise FeatureNotSupportedError("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables")
    index = next((index for index in table.indexes if index.name == action.index), None)
    if index is None:
        raise UndefinedObjectError(f'index "{action.index}" does not exist')
    if index.is_constraint:
        raise ObjectNotInStateError(f'index "{index.name}" is already associated with a constraint')
    refused = "Cannot create a primary key or unique constraint using such an index."
    if not index.unique:
        raise WrongObjectTypeError(f'"{index.name}" is not a unique index', detail=refused)
    if index.expressions or index.predicate is not None:
        what = "contains expressions" if index.expressions else "is a partial index"
        raise WrongObjectTypeError(f'index "{index.name}" {what}' if index.expressions else f'"{index.name}" {what}', detail=refused)
    if name != index.name:
        check_free(alteration, name)
        message = f'ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index "{index.name}" to "{name}"'
        alteration.notices.append(Notice(message))
    if not action.is_primary:
        adopted = _replace(index, is_constraint=True, comment=None, index_comment=index.comment, other_nulls=())
        alteration.table = with_renamed_index(
            _replace(table, indexes=tuple([adopted if each is index else each for each in table.indexes])),
            index.name,
            name,
        )
        return
    if table.declared_key is not None:
        raise InvalidTableDefinitionError(f'multiple primary keys for table "{table.name}" are not allowed')
    alteration.table = _replace(table, indexes=tuple([other for other in table.indexes if other is not index]))
    key = [(table.column_by_id(part.column_id).name, part.descending) for part in index.columns]
    # The index leaves its name and its comment to the key.
    alteration.table = _replace(alteration.table, primary=_replace(table.primary, name=name, index_comment=index.comment))
    included = [table.column_by_id(each).name for each in index.stored]
    add_primary_key(alteration, name, key, index.buckets, index.parameters, included)
