"""Actions of ALTER TABLE on constraints: ADD, DROP, VALIDATE, ALTER, and ADD … USING INDEX.

Rows are stored by their primary key, so adding or dropping one rewrites the table.  A table without a primary key has a hidden one,
`rowid`, with a sequence of its own.

Not here: binding the definition of a new constraint (`dsdb.sql.bind.definitions.constraints`).
"""

import itertools
from collections.abc import Sequence, Set

import msgspec

from dsdb.sql.bind.definitions.constraints import add_constraint, is_relation, primary_key_name, ready_for_key
from dsdb.sql.bind.definitions.inherited_parts import with_index
from dsdb.sql.bind.definitions.sequences import row_id_sequence
from dsdb.sql.bind.definitions.tables import ROW_ID, TableDefinition, read_addition
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IdentityKind, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import with_columns
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.dependents import drop_foreign_key, drop_grouping_views, drop_key_users
from dsdb.sql.ddl.tables.not_nulls import drop_not_null, named_not_null, require, set_inheritable
from dsdb.sql.ddl.tables.renames import check_free, constraint_names, with_renamed_index
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateTableError,
    FeatureNotSupportedError,
    InvalidTableDefinitionError,
    ObjectNotInStateError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.alter_actions import AddConstraint, AddIndexConstraint, AlterConstraint, DropConstraint, ValidateConstraint
from dsdb.sql.parse.schema.constraints import Check, ForeignKey
from dsdb.sql.session.state.result import Notice
from dsdb.sql.types.sql_type import BIGINT

_replace = msgspec.structs.replace


def add_constraints(action: AddConstraint, alteration: Alteration) -> None:
    """Add a constraint."""
    new = table = alteration.table
    added = read_addition(table, action.constraint, alteration.binder)
    for constraint in added.constraints:
        new = add_constraint(new, constraint, alteration.editor.catalog, alteration.binder)
    is_valid = not isinstance(action.constraint, Check | ForeignKey) or action.constraint.is_valid
    alteration.table = new if is_valid else _not_validated(new, table)
    add_defined_key(added, alteration)


def add_defined_key(added: TableDefinition, alteration: Alteration) -> None:
    """Add the primary key of a new column or constraint, if it has one."""
    if added.key:
        name = added.key_name or primary_key_name(alteration.table, alteration.editor.catalog)
        add_primary_key(alteration, name, added.key, added.buckets, added.key_parameters, added.key_included)
        alteration.table = with_index(alteration.table, alteration.table.primary, tablespace_id=added.key_tablespace_id)


def _not_validated(new: TableDescriptor, old: TableDescriptor) -> TableDescriptor:
    """Return a table with new constraints as NOT VALID leaves them."""
    return _replace(
        new,
        checks=tuple([check if check.name in constraint_names(old) else _replace(check, is_valid=False) for check in new.checks]),
        foreign_keys=tuple([key if key in old.foreign_keys else _replace(key, is_valid=False) for key in new.foreign_keys]),
    )


async def drop_constraint(action: DropConstraint, alteration: Alteration) -> None:
    """Drop a constraint, and with CASCADE the foreign keys that need it."""
    table, name = alteration.table, action.name
    index = next((index for index in table.indexes if index.is_constraint and index.name == name), None)
    if alteration.has_primary_key and table.primary.name == name:
        await drop_key_users(alteration, [table.primary], f"constraint {name} on table {table.name}", cascade=action.cascade)
        await drop_primary_key(alteration)
        await drop_grouping_views(alteration, f"constraint {name} on table {table.name}", cascade=action.cascade)
    elif index is not None:
        await drop_key_users(alteration, [index], f"constraint {name} on table {table.name}", cascade=action.cascade)
        alteration.table = _replace(alteration.table, indexes=tuple([other for other in table.indexes if other is not index]))
    elif (key := next((key for key in table.foreign_keys if key.name == name), None)) is not None:
        drop_foreign_key(alteration, table, key)
    elif any(check.name == name for check in table.checks):
        alteration.table = _replace(table, checks=tuple([check for check in table.checks if check.name != name]))
    elif any(trigger.is_constraint and trigger.name == name for trigger in table.triggers):
        trigger = f"trigger {name} on table {table.name}"
        message = f"cannot drop constraint {name} on table {table.name} because {trigger} requires it"
        raise DependentObjectsError(message, hint=f"You can drop {trigger} instead.")
    elif (alteration.names_not_null or not action.if_exists) and (found := named_not_null(name, alteration)) is not None:
        drop_not_null(found.column, alteration, ObjectNotInStateError)
    elif action.if_exists:
        alteration.notices.append(Notice(f'constraint "{name}" of relation "{table.name}" does not exist, skipping'))
    else:
        raise _undefined(name, alteration)


def validate_constraint(action: ValidateConstraint, alteration: Alteration) -> None:
    """Check the rows that were written before a constraint with NOT VALID."""
    table, name = alteration.table, action.name
    if (not_null := named_not_null(name, alteration)) is not None:
        require(not_null.column.name, alteration, is_valid=True)
        return
    if any(name == found.name and not found.is_enforced for found in table.row_constraints):
        raise ObjectNotInStateError("cannot validate NOT ENFORCED constraint")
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
    """Change whether and when a foreign key is checked, or whether children inherit a NOT NULL."""
    table, not_null = alteration.table, named_not_null(action.name, alteration)
    if not_null is None and action.name not in constraint_names(table):
        raise _undefined(action.name, alteration)
    if action.is_inheritable is not None:
        if not_null is None:
            raise WrongObjectTypeError(f'constraint "{action.name}" of relation "{table.name}" is not a not-null constraint')
        set_inheritable(not_null, alteration, is_inheritable=action.is_inheritable)
        return
    if all(key.name != action.name for key in table.foreign_keys):
        raise WrongObjectTypeError(f'constraint "{action.name}" of relation "{table.name}" is not a foreign key constraint')
    changes = {} if action.timing is None else action.timing._asdict()
    known = next(key for key in table.foreign_keys if key.name == action.name)
    if action.is_enforced not in (None, known.is_enforced):
        if known.parent_key:
            raise ObjectNotInStateError(f'cannot alter inherited constraint "{known.name}" on relation "{table.name}"')
        changes |= {"is_enforced": action.is_enforced, "is_valid": action.is_enforced}
    keys = [_replace(key, **changes) if key.name == action.name else key for key in table.foreign_keys]
    alteration.table = _replace(table, foreign_keys=tuple(keys))


def _undefined(name: str, alteration: Alteration) -> UndefinedObjectError:
    return UndefinedObjectError(f'constraint "{name}" of relation "{alteration.table.name}" does not exist')


async def add_index_constraint(action: AddIndexConstraint, alteration: Alteration) -> None:
    """Make a unique index a constraint, under the constraint's name."""
    table, name = alteration.table, action.name or action.index
    index = _adoptable_index(table, action.index)
    if name != index.name:
        check_free(alteration, name)
        message = f'ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index "{index.name}" to "{name}"'
        alteration.notices.append(Notice(message))
    if action.timing.is_deferrable:
        await _replace_by_deferrable(index, name, action, alteration)
    elif action.is_primary:
        _replace_by_primary_key(index, name, alteration)
    else:
        adopted = _replace(index, is_constraint=True, comment=None, index_comment=index.comment, other_nulls=())
        indexes = [adopted if each is index else each for each in table.indexes]
        alteration.table = with_renamed_index(_replace(table, indexes=tuple(indexes)), index.name, name)


def _adoptable_index(table: TableDescriptor, name: str) -> IndexDescriptor:
    """Return the index that USING INDEX names.  Raises SqlErrors if it cannot become a constraint."""
    if table.partition_key is not None:
        raise FeatureNotSupportedError("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables")
    index = next((index for index in table.indexes if index.name == name), None)
    if index is None:
        raise UndefinedObjectError(f'index "{name}" does not exist')
    if index.is_constraint:
        raise ObjectNotInStateError(f'index "{name}" is already associated with a constraint')
    refused = "Cannot create a primary key or unique constraint using such an index."
    if not index.unique:
        raise WrongObjectTypeError(f'"{name}" is not a unique index', detail=refused)
    if index.expressions:
        raise WrongObjectTypeError(f'index "{name}" contains expressions', detail=refused)
    if index.predicate is not None:
        raise WrongObjectTypeError(f'"{name}" is a partial index', detail=refused)
    return index


def _replace_by_primary_key(index: IndexDescriptor, name: str, alteration: Alteration) -> None:
    table = alteration.table
    if table.declared_key is not None:
        raise InvalidTableDefinitionError(f'multiple primary keys for table "{table.name}" are not allowed')
    alteration.table = _replace(table, indexes=tuple([other for other in table.indexes if other is not index]))
    key = [(table.column_by_id(part.column_id).name, part.descending) for part in index.columns]
    # The index leaves its name and its comment to the key.
    alteration.table = with_index(
        alteration.table, table.primary, name=name, index_comment=index.comment, tablespace_id=index.tablespace_id
    )
    included = [table.column_by_id(each).name for each in index.stored]
    add_primary_key(alteration, name, key, index.buckets, index.parameters, included)


async def _replace_by_deferrable(index: IndexDescriptor, name: str, action: AddIndexConstraint, alteration: Alteration) -> None:
    """Build the index of a deferrable key anew, because its entries must allow duplicates."""
    await drop_key_users(alteration, [index], f"index {index.name}", cascade=False)
    table, alteration.reduced = [
        _replace(each, indexes=tuple([other for other in each.indexes if other.index_id != index.index_id]))
        for each in (alteration.table, alteration.reduced)
    ]
    if action.is_primary:
        table = ready_for_key(table, name, [part.column_id for part in index.columns])
    new = IndexDescriptor(
        index_id=table.next_index_id,
        name=name,
        columns=tuple([IndexColumn(part.column_id) for part in index.columns]),
        stored=index.stored,
        nulls_distinct=index.nulls_distinct,
        unique=False,
        is_deferrable=True,
        is_deferred=action.timing.is_deferred,
        is_key=action.is_primary,
        is_constraint=True,
        tablespace_id=index.tablespace_id,
        parameters=index.parameters,
        index_comment=index.comment,
    )
    alteration.table = _replace(table, indexes=(*table.indexes, new), next_index_id=table.next_index_id + 1)


def add_primary_key(
    alteration: Alteration, name: str, key: Sequence[tuple[str, bool]], buckets: int, parameters: tuple[str, ...], included: Sequence[str]
) -> None:
    """Give a table with a hidden key a primary key.  key: name of each column, and whether it is descending; buckets: of USING HASH."""
    table, editor = alteration.table, alteration.editor
    if name != table.primary.name and is_relation(table, name, editor.catalog):
        raise DuplicateTableError(f'relation "{name}" already exists')
    hidden = {part.column_id for part in table.primary.columns}
    for column in map(table.column_by_id, sorted(hidden)):
        if column.identity is not None and column.column_id >= alteration.first.next_column_id:
            # This statement has also dropped the old key.
            del editor.changes["sequence", column.identity.sequence_id]
    _forget_in_views(alteration, hidden)
    names = [column for column, _ in key]
    columns = [_replace(column, nullable=column.nullable and column.name not in names) for column in table.columns]
    columns = [column for column in columns if column.column_id not in hidden]
    parts = tuple([IndexColumn(alteration.column(column).column_id, descending) for column, descending in key])
    stored = tuple([alteration.column(column).column_id for column in included])
    primary = _replace(table.primary, name=name, columns=parts, buckets=buckets, comment=None, parameters=parameters, stored=stored)
    alteration.table = with_columns(_replace(table, primary=primary), columns)
    alteration.is_rewritten = True


def _forget_in_views(alteration: Alteration, hidden: Set[int]) -> None:
    """Remove the columns of the hidden key from the references of views, in which version b55d6884 listed them."""
    table = alteration.table
    for view in alteration.editor.catalog.tables_using(table.table_id):
        references = tuple(
            _replace(each, columns=tuple([column for column in each.columns if column[0] not in hidden]))
            if each.table_id == table.table_id
            else each
            for each in view.references
        )
        if references != view.references:
            alteration.replace_other(_replace(alteration.other(view.table_id), references=references))
            alteration.editor.excused.add(("table", view.table_id))


async def drop_primary_key(alteration: Alteration) -> None:
    """Replace the primary key by a hidden one.  Its columns stay NOT NULL."""
    table, editor = alteration.table, alteration.editor
    name = ROW_ID
    while table.column(name) is not None:
        name += "_"
    base = f"{table.name}_{name}_seq"
    free = base
    for number in itertools.count(1):
        if not editor.catalog.is_relation(schema_of(table), free):
            break
        free = f"{base}{number}"
    sequence = _replace(
        row_id_sequence(free),
        sequence_id=await editor.new_id(),
        database_id=table.database_id,
        owner_table_id=table.table_id,
        schema_id=table.schema_id,
        owner_id=table.owner_id,
    )
    editor.add_sequence(sequence)
    # The user does not see it, and so needs no CREATE on the schema.
    editor.excused.add(("sequence", sequence.sequence_id))
    column = ColumnDescriptor(
        column_id=table.next_column_id, name=name, type=BIGINT, nullable=False, hidden=True, identity=IdentityKind(sequence.sequence_id)
    )
    primary = IndexDescriptor(index_id=table.primary.index_id, name=f"{table.name}_pkey", columns=(IndexColumn(column.column_id),))
    alteration.table = with_columns(_replace(table, primary=primary, next_column_id=table.next_column_id + 1), [*table.columns, column])
    alteration.is_rewritten = True
