"""Actions of ALTER TABLE on columns: ADD, DROP, defaults, identities and generation expressions.

    ADD COLUMN a int DEFAULT 7                     older rows stay; `ColumnDescriptor.initial` is their value
    ADD COLUMN u uuid DEFAULT gen_random_uuid()    a backfill gives each older row a value of its own (`is_filling`)

Invariants:
- A default like now() is computed once for all older rows.
"""

import msgspec

from dsdb.sql.bind.definitions.constraints import repeats_key
from dsdb.sql.bind.definitions.default_names import free_sequence_name
from dsdb.sql.bind.definitions.expressions import SESSION_CALLS, is_volatile
from dsdb.sql.bind.definitions.inheritance import check_same_type
from dsdb.sql.bind.definitions.inherited_parts import inherited_column
from dsdb.sql.bind.definitions.sequences import column_sequence, restart_value, with_options
from dsdb.sql.bind.definitions.statistics_objects import statistics_on
from dsdb.sql.bind.definitions.tables import bind_default, generation_text, read_addition
from dsdb.sql.bind.definitions.type_changes import column_value
from dsdb.sql.bind.definitions.used_columns import check_uses_column, columns_in, ttl_uses_column, uses_column
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.domains import bind_test
from dsdb.sql.catalog.catalog import key_of, schema_of
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IdentityKind, SequenceDescriptor
from dsdb.sql.catalog.row_layouts import layout_column, with_columns
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.catalog.stored.domain_defaults import with_domain_default
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.core.partition_rules import refuse_key_column
from dsdb.sql.ddl.sequences import add_own_sequences, alter_sequence, type_of_sequence
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.constraints import add_defined_key, drop_primary_key
from dsdb.sql.ddl.tables.dependents import drop_foreign_key, drop_key_users, drop_sequence_users, drop_views
from dsdb.sql.ddl.tables.policies import drop_policies
from dsdb.sql.ddl.tables.renames import free_hidden_name
from dsdb.sql.ddl.tables.triggers import drop_triggers
from dsdb.sql.errors import (
    DuplicateColumnError,
    FeatureNotSupportedError,
    InvalidParameterError,
    InvalidTableDefinitionError,
    ObjectNotInStateError,
    SqlError,
    SqlSyntaxError,
)
from dsdb.sql.ir.rewriting import find_nodes
from dsdb.sql.ir.scalars import TESTED, Call
from dsdb.sql.parse.schema.alter_actions import (
    AddColumn,
    AddIdentity,
    DropColumn,
    DropGenerated,
    SetDefault,
    SetExpression,
    SetIdentity,
)
from dsdb.sql.parse.schema.constraints import Constraint
from dsdb.sql.parse.schema.sequences import SequenceOptions
from dsdb.sql.session.commands.sequences import settle_sequence
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import generated_name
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
    add_defined_key(added, alteration)
    return [constraint for constraint in added.constraints if not repeats_key(alteration.table, constraint)]


def add_inherited_column(column: ColumnDescriptor, alteration: Alteration) -> None:
    """Give a partition or child a column that its parent has just added.  Raises SqlErrors."""
    if column.identity is not None and not column.identity.is_default:
        if alteration.table.partition_of is None or not alteration.binder.context.postgres.shares_identity:
            raise InvalidTableDefinitionError("cannot recursively add identity column to table that has child tables")
        # A partition stores no identity.  It has this default only until its rows are filled (`partition_changes`).
        column = _replace(column, identity=IdentityKind(column.identity.sequence_id, is_default=True))
    free_hidden_name(alteration, column.name)
    table = alteration.table
    if (own := table.column(column.name)) is not None:
        check_same_type(column, own, f'child table "{table.name}" has different {{}} for column "{own.name}"')
        alteration.notices.append(Notice(f'merging definition of column "{own.name}" for child "{table.name}"'))
        return
    new = _replace(inherited_column(column), column_id=table.next_column_id, is_local=not table.inherits_from)
    alteration.table = _replace(table, columns=(*table.columns, new))
    new = alteration.added[new.column_id] = _with_initial(new, alteration)
    alteration.table = with_columns(_replace(table, next_column_id=table.next_column_id + 1), [*table.columns, new])


def _with_initial(column: ColumnDescriptor, alteration: Alteration) -> ColumnDescriptor:
    """Return a new column with its value for older rows.  The table is rewritten if that may violate a domain, which checks each row."""
    if column.is_virtual:
        return column
    binder = alteration.binder
    filled, test = with_domain_default(column, binder.catalog), bind_test(column.type, binder)
    bound = (
        None if filled.default is None else binder.bind_stored(filled.default, Use.DEFAULT, alteration.table, QueryScope((), ()), column)
    )
    if bound is not None and any(call.name in SESSION_CALLS for call in find_nodes(bound, Call)):
        # The job that fills a column has no session.
        alteration.is_rewritten = True
        return _replace(column, is_filling=True)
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
    alteration.cascade_to(list(map(alteration.describe, dependents)), alteration.describe(column), cascade=action.cascade)
    for each in (*dependents, column):
        drop_policies(alteration, each, cascade=action.cascade)
        _check_exclusions(alteration, each, cascade=action.cascade)
        _drop_ttl(alteration, each, cascade=action.cascade)
        drop_triggers(alteration, each, cascade=action.cascade)
        await drop_views(alteration, each, cascade=action.cascade)
        await drop_sequence_users(alteration, each, cascade=action.cascade)
        for statistics in statistics_on(table, alteration.editor.catalog, each.column_id):
            alteration.editor.remove(statistics)
            alteration.editor.excused.add(key_of(statistics))
        await _remove_column(each, alteration, cascade=action.cascade)


def _check_exclusions(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """As in PostgreSQL, an EXCLUDE constraint that has a column only in its expressions or its predicate needs `cascade`."""
    table = alteration.table
    for index in table.indexes:
        is_plain = column.column_id in (*[part.column_id for part in index.columns], *index.stored)
        if index.exclusion and not is_plain and uses_column(table, index, column.column_id):
            alteration.cascade_to([f"constraint {index.name} on table {table.name}"], alteration.describe(column), cascade=cascade)


def _drop_ttl(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the table's row TTL if it uses a column.  Raises DependentObjectsError without `cascade`."""
    table = alteration.table
    if ttl_uses_column(table, column.column_id):
        alteration.cascade_to([f"row TTL of table {table.name}"], alteration.describe(column), cascade=cascade)
        alteration.table = _replace(table, ttl=None)


async def _remove_column(column: ColumnDescriptor, alteration: Alteration, *, cascade: bool) -> None:
    table, column_id = alteration.table, column.column_id
    is_in_key = uses_column(table, table.primary, column_id)
    indexes = [index for index in table.indexes if uses_column(table, index, column_id)]
    dropped = [*([table.primary] if is_in_key else []), *indexes]
    for key in alteration.table.foreign_keys:
        if column_id in key.columns:
            drop_foreign_key(alteration, alteration.table, key)
    await drop_key_users(alteration, dropped, alteration.describe(column), cascade=cascade)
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


async def add_identity(action: AddIdentity, alteration: Alteration) -> None:
    """Let a sequence of its own number a column.  Older rows keep their values."""
    column, table, editor = alteration.column(action.column), alteration.table, alteration.editor
    what = f'column "{column.name}" of relation "{table.name}"'
    if not column.type.is_integer:
        raise InvalidParameterError("identity column type must be smallint, integer, or bigint")
    if column.nullable:
        raise ObjectNotInStateError(f"{what} must be declared NOT NULL before identity can be added")
    if column.identity is not None and _owned(column.identity, alteration) is not None:
        raise ObjectNotInStateError(f"{what} is already an identity column")
    if column.default is not None or column.identity is not None:
        raise ObjectNotInStateError(f"{what} already has a default value")
    base = action.options.name[-1] if action.options.name else generated_name(table.name, column.name, "seq")
    dropped = {old.name for (kind, _), (old, new) in editor.changes.items() if kind == "sequence" and old is not None and new is None}
    name = free_sequence_name(
        base, table.name, [column.name], lambda each: editor.catalog.is_relation(schema_of(table), each) and each not in dropped
    )
    sequence_id = await editor.new_id()
    sequence = _replace(
        column_sequence(name, column.type, action.options),
        name=name,
        sequence_id=sequence_id,
        database_id=table.database_id,
        schema_id=table.schema_id,
        owner_table_id=table.table_id,
    )
    editor.add_sequence(sequence, restart_value(sequence, action.options))
    alteration.replace_column(column, identity=IdentityKind(sequence_id, action.is_always))


async def set_identity(action: SetIdentity, alteration: Alteration) -> None:
    """Let statements give values for an identity column or not, and change or restart its sequence."""
    column = alteration.column(action.column)
    sequence = None if column.identity is None else _owned(column.identity, alteration)
    if column.identity is None or sequence is None:
        raise ObjectNotInStateError(f'column "{column.name}" of relation "{alteration.table.name}" is not an identity column')
    if action.is_always is not None:
        alteration.replace_column(column, identity=_replace(column.identity, always=action.is_always))
    if action.options != SequenceOptions():
        stored = alteration.editor.catalog.sequence_by_id(sequence.sequence_id)
        position = Position(sequence.start, False) if stored is None else await settle_sequence(alteration.execution, stored)
        alter_sequence(sequence, with_options(sequence, action.options), action.options, position, alteration.editor)


def set_expression(action: SetExpression, alteration: Alteration) -> None:
    """Give a generated column another expression.  The table is rewritten if it stores or constrains the values."""
    column, table = alteration.column(action.column), alteration.table
    if column.generated is None:
        raise ObjectNotInStateError(f'column "{column.name}" of relation "{table.name}" is not a generated column')
    alteration.replace_column(column, generated=generation_text(action.expression, column, table, alteration.binder))
    if not column.is_virtual or not column.nullable or any(check_uses_column(table, check, column.column_id) for check in table.checks):
        alteration.is_rewritten = True
        if column.column_id not in alteration.added:
            # This marks its values as changed.  The write computes them.
            alteration.values[column.column_id] = column_value(column.name)


async def drop_generated(action: DropGenerated, alteration: Alteration) -> None:
    """Make an identity column or a generated one an ordinary column.  Rows keep their values."""
    column = alteration.column(action.column)
    is_identity = action.kind == "identity"
    sequence = None if column.identity is None else _owned(column.identity, alteration)
    if is_identity and sequence is not None:
        await drop_sequence_users(alteration, column, cascade=False)
        alteration.replace_column(column, identity=None)
        alteration.editor.remove_sequence(sequence)
        return
    if not is_identity and column.is_virtual:
        raise FeatureNotSupportedError("ALTER TABLE / DROP EXPRESSION is not supported for virtual generated columns")
    if not is_identity and column.generated is not None:
        alteration.replace_column(column, generated=None)
        return
    kind = "an identity" if is_identity else "a stored generated"
    message = f'column "{column.name}" of relation "{alteration.table.name}" is not {kind} column'
    if not action.if_exists:
        raise ObjectNotInStateError(message)
    alteration.notices.append(Notice(f"{message}, skipping"))


def _owned(identity: IdentityKind, alteration: Alteration) -> SequenceDescriptor | None:
    """Return the sequence of an identity column, as the statement has left it so far; None for a default that calls nextval."""
    editor = alteration.editor
    _, found = editor.changes.get(("sequence", identity.sequence_id), (None, editor.catalog.sequence_by_id(identity.sequence_id)))
    is_own = isinstance(found, SequenceDescriptor) and found.owner_table_id == alteration.table.table_id and not identity.is_default
    return found if isinstance(found, SequenceDescriptor) and is_own else None
