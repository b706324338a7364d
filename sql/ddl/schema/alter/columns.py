"""Actions of ALTER TABLE on columns: ADD, DROP, SET DEFAULT, SET NOT NULL.

    ADD COLUMN a int DEFAULT 7        older rows stay; `ColumnDescriptor.initial` is their value
    ADD COLUMN u uuid DEFAULT gen_random_uuid()       each older row gets a value of its own (`is_filling`)

Invariants:
- A default like now() is computed once for all older rows.
"""

import msgspec

from dsdb.sql.bind.bound import TESTED
from dsdb.sql.bind.definitions.constraints import add_constraint, primary_key_name, repeats_key
from dsdb.sql.bind.definitions.expressions import is_volatile
from dsdb.sql.bind.definitions.inherited_parts import inherited_column
from dsdb.sql.bind.definitions.sequences import column_sequence
from dsdb.sql.bind.definitions.tables import TableDefinition, bind_default, read_addition
from dsdb.sql.bind.definitions.used_columns import check_uses_column, columns_in, ttl_uses_column, uses_column
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.domains import bind_test
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import layout_column, with_columns
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.stored.domain_defaults import with_domain_default
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.objects.new_place import add_own_sequences
from dsdb.sql.ddl.objects.partitions import refuse_key_column
from dsdb.sql.ddl.objects.show_sequences import type_of_sequence
from dsdb.sql.ddl.schema.alter.dependents import drop_foreign_key, drop_key_users, drop_sequence_users, drop_views
from dsdb.sql.ddl.schema.alter.primary_key import add_primary_key, drop_primary_key
from dsdb.sql.ddl.schema.alter.renames import free_hidden_name
from dsdb.sql.ddl.schema.objects.triggers import drop_triggers
from dsdb.sql.ddl.schema.removal import CASCADE_HINT
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateColumnError,
    InvalidTableDefinitionError,
    SqlError,
    SqlSyntaxError,
)
from dsdb.sql.parse.schema.alter_actions import AddColumn, AddConstraint, DropColumn, SetDefault, SetNotNull
from dsdb.sql.parse.schema.constraints import Check, Constraint, ForeignKey
from dsdb.sql.session.state.result import Notice
from dsdb.storage.encoding.row_codec import encode_datum

_replace = msgspec.structs.replace


async def add_column(action: AddColumn, alteration: Alteration) -> list[Constraint]:
    """Add a column.  Return its constraints, which may need what later actions add."""
    name = action.definition.name
    known = alteration.table.column(name)
    if known is not None and not known.hidden and action.if_not_exists:
        message = f'column "{name}" of relation "{alteration.table.name}" already exists, skipping'
        alteration.notices.append(Notice(message, DuplicateColumnError.sqlstate))
        return []
    free_hidden_name(alteration, name)
    table = alteration.table
    added = read_addition(table, action.definition, alteration.binder)
    new = added.extended(table, await add_own_sequences(added, alteration.editor, table.table_id, table.database_id, table.schema_id))
    column = alteration.added[new.columns[-1].column_id] = _with_initial(new.columns[-1], alteration)
    alteration.table = with_columns(_replace(new, columns=table.columns), [*table.columns, column])
    _add_key(added, alteration)
    return [constraint for constraint in added.constraints if not repeats_key(alteration.table, constraint)]


def add_inherited_column(column: ColumnDescriptor, alteration: Alteration) -> None:
    """Give a partition a column that its parent has got."""
    free_hidden_name(alteration, column.name)
    table = alteration.table
    new = _replace(inherited_column(column), column_id=table.next_column_id)
    alteration.table = _replace(table, columns=(*table.columns, new))
    new = alteration.added[new.column_id] = _with_initial(new, alteration)
    alteration.table = with_columns(_replace(table, next_column_id=table.next_column_id + 1), [*table.columns, new])


def add_constraints(action: AddConstraint, alteration: Alteration) -> None:
    """Add a constraint."""
    new = table = alteration.table
    added = read_addition(table, action.constraint, alteration.binder)
    for constraint in added.constraints:
        new = add_constraint(new, constraint, alteration.editor.catalog, alteration.binder)
    is_valid = not isinstance(action.constraint, Check | ForeignKey) or action.constraint.is_valid
    alteration.table = new if is_valid else _not_validated(new, table)
    _add_key(added, alteration)


def _add_key(added: TableDefinition, alteration: Alteration) -> None:
    if added.key:
        name = added.key_name or primary_key_name(alteration.table, alteration.editor.catalog)
        add_primary_key(alteration, name, added.key, added.buckets, added.key_parameters, added.key_included)


def _not_validated(new: TableDescriptor, old: TableDescriptor) -> TableDescriptor:
    """Return a table with new constraints as NOT VALID leaves them."""
    return _replace(
        new,
        checks=tuple([check if check in old.checks else _replace(check, is_valid=False) for check in new.checks]),
        foreign_keys=tuple([key if key in old.foreign_keys else _replace(key, is_valid=False) for key in new.foreign_keys]),
    )


def _with_initial(column: ColumnDescriptor, alteration: Alteration) -> ColumnDescriptor:
    """Return a new column with its value for older rows.  The table is rewritten if that may violate a domain, which checks each row."""
    binder = alteration.binder
    filled, test = with_domain_default(column, binder.catalog), bind_test(column.type, binder)
    bound = (
        None if filled.default is None else binder.bind_stored(filled.default, Use.DEFAULT, alteration.table, QueryScope((), ()), column)
    )
    compute = None if bound is None else binder.compile(bound, {})
    if filled.identity is not None or column.generated is not None or (bound is not None and is_volatile(bound)):
        alteration.is_rewritten |= test is not None or filled != column
        return _replace(column, is_filling=True)
    value = None if compute is None else compute((), alteration.execution.parameters)
    try:
        if test is not None:
            binder.compile(test, {TESTED: 0})((value,), alteration.execution.parameters)
    except SqlError:
        alteration.is_rewritten = True
    return column if value is None else _replace(column, initial=encode_datum(layout_column(column.column_id, column.type), value))


async def drop_column(action: DropColumn, alteration: Alteration) -> None:
    """Drop a column, with the indexes and constraints that use it."""
    table = alteration.table
    column = table.column(action.name)
    if action.if_exists and (column is None or column.hidden):
        alteration.notices.append(Notice(f'column "{action.name}" of relation "{table.name}" does not exist, skipping'))
        return
    column = alteration.column(action.name)
    refuse_key_column(table, column.name, alteration.editor.catalog, "drop")
    dependents = [other for other in table.columns if other.generated is not None and column.name in columns_in(other.generated)]
    if dependents and not action.cascade:
        raise DependentObjectsError(
            f"cannot drop column {column.name} of table {table.name} because other objects depend on it",
            detail="\n".join(
                f"column {other.name} of table {table.name} depends on column {column.name} of table {table.name}" for other in dependents
            ),
            hint=CASCADE_HINT,
        )
    for other in dependents:
        alteration.notices.append(Notice(f"drop cascades to column {other.name} of table {table.name}"))
    for each in (*dependents, column):
        _drop_policies(alteration, each, cascade=action.cascade)
        _check_exclusions(alteration, each, cascade=action.cascade)
        _drop_ttl(alteration, each, cascade=action.cascade)
        drop_triggers(alteration, each, cascade=action.cascade)
        drop_views(alteration, each, cascade=action.cascade)
        drop_sequence_users(alteration, each, cascade=action.cascade)
        await _remove_column(each, alteration, cascade=action.cascade)


def _drop_policies(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the table's own policies that use a column.  Raises DependentObjectsError without `cascade`."""
    table = alteration.table
    users = [policy for policy in table.policies if policy.uses(table.table_id, column.column_id)]
    if users and not cascade:
        raise DependentObjectsError(
            f"cannot drop column {column.name} of table {table.name} because other objects depend on it",
            detail=f"policy {users[0].name} on table {table.name} depends on column {column.name} of table {table.name}",
            hint=CASCADE_HINT,
        )
    if users:
        alteration.notices += [Notice(f"drop cascades to policy {policy.name} on table {table.name}") for policy in users]
        alteration.set_access(policies=tuple([policy for policy in table.policies if policy not in users]))


def _check_exclusions(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """As in PostgreSQL, an EXCLUDE constraint that has a column only in its expressions or its predicate needs `cascade`."""
    table = alteration.table
    for index in table.indexes:
        is_plain = column.column_id in (*[part.column_id for part in index.columns], *index.stored)
        if index.exclusion and not is_plain and uses_column(table, index, column.column_id):
            if not cascade:
                raise DependentObjectsError(
                    f"cannot drop column {column.name} of table {table.name} because other objects depend on it",
                    detail=f"constraint {index.name} on table {table.name} depends on column {column.name} of table {table.name}",
                    hint=CASCADE_HINT,
                )
            alteration.notices.append(Notice(f"drop cascades to constraint {index.name} on table {table.name}"))


def _drop_ttl(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the table's row TTL if it uses a column.  Raises DependentObjectsError without `cascade`."""
    table = alteration.table
    if not ttl_uses_column(table, column.column_id):
        return
    if not cascade:
        raise DependentObjectsError(
            f"cannot drop column {column.name} of table {table.name} because other objects depend on it",
            detail=f"row TTL of table {table.name} depends on column {column.name} of table {table.name}",
            hint=CASCADE_HINT,
        )
    alteration.notices.append(Notice(f"drop cascades to row TTL of table {table.name}"))
    alteration.table = _replace(table, ttl=None)


async def _remove_column(column: ColumnDescriptor, alteration: Alteration, *, cascade: bool) -> None:
    table, column_id = alteration.table, column.column_id
    is_in_key = uses_column(table, table.primary, column_id)
    indexes = [index for index in table.indexes if uses_column(table, index, column_id)]
    dropped = [*([table.primary] if is_in_key else []), *indexes]
    for key in alteration.table.foreign_keys:
        if column_id in key.columns:
            drop_foreign_key(alteration, alteration.table, key)
    drop_key_users(alteration, dropped, f"column {column.name} of table {table.name}", cascade=cascade)
    if is_in_key:
        await drop_primary_key(alteration)
    table = alteration.table
    left = _replace(
        table,
        indexes=tuple([index for index in table.indexes if index not in indexes]),
        checks=tuple([check for check in table.checks if not check_uses_column(table, check, column_id)]),
    )
    alteration.table = with_columns(left, [other for other in table.columns if other.column_id != column_id])


def set_default(action: SetDefault, alteration: Alteration) -> None:
    """Set or drop the default of a column, for later rows."""
    column, table, binder = alteration.column(action.column), alteration.table, alteration.binder
    if column.generated is not None:
        raise SqlSyntaxError(f'column "{column.name}" of relation "{table.name}" is a generated column')
    if column.identity is not None and column.identity.always:
        raise SqlSyntaxError(
            f'column "{column.name}" of relation "{table.name}" is an identity column',
            hint=None if action.expression is not None else "Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead.",
        )
    _keep_own_sequence(column, alteration)
    default, identity = bind_default(action.expression, table, column, binder)
    alteration.replace_column(column, default=default, identity=identity)


def _keep_own_sequence(column: ColumnDescriptor, alteration: Alteration) -> None:
    """Let the sequence of a SERIAL stay with its column, as OWNED BY does, when the default no longer says so."""
    catalog = alteration.editor.catalog
    sequence = None if column.identity is None else catalog.sequence_by_id(column.identity.sequence_id)
    if sequence is not None and sequence.owner_column_id is None and owning_column(alteration.table, sequence) == column:
        # From here on it keeps its type, if its bounds fit that.
        type_ = type_of_sequence(catalog, sequence)
        data_type = str(type_) if sequence.maximum <= column_sequence("", type_).maximum else sequence.data_type
        kept = _replace(sequence, owner_column_id=column.column_id, data_type=data_type, cache=sequence.asked_cache)
        alteration.editor.replace_sequence(sequence, kept)


def set_not_null(action: SetNotNull, alteration: Alteration) -> None:
    """Let a column have NULL or not."""
    column, table = alteration.column(action.column), alteration.table
    if not action.is_required:
        if column.identity is not None and column.identity.always:
            raise SqlSyntaxError(f'column "{column.name}" of relation "{table.name}" is an identity column')
        if any(part.column_id == column.column_id for part in (table.declared_key or table.primary).columns):
            raise InvalidTableDefinitionError(f'column "{column.name}" is in a primary key')
    alteration.replace_column(column, nullable=not action.is_required)
