"""ALTER COLUMN … TYPE.  It changes only the descriptor if older rows can be read as the new type, and otherwise converts all values.

    descriptor only    VARCHAR(n) ─▶ VARCHAR(more), TEXT                   the same bytes
                       INT ─▶ BIGINT, DECIMAL(10,2) ─▶ DECIMAL(12,2), …    rows are converted when they are read, unless an index has them
    conversion         everything else, and each change with USING

Online, a new column gets the converted values, and then replaces the old one:

    a int ─▶ a int, hidden a text (computed from a) ▸ [backfill] ▸ a text

If indexes, policies, grants or other parts need the column, the table is rewritten instead (`rewrite`).
"""

from functools import partial

import msgspec

from dsdb.sql.bind.definitions.constraints import check_key_types
from dsdb.sql.bind.definitions.exclusions import check_operators
from dsdb.sql.bind.definitions.expressions import check_immutable, is_volatile, key_type, stored_expression
from dsdb.sql.bind.definitions.sequences import column_sequence, retyped
from dsdb.sql.bind.definitions.statistics_objects import present_keys, statistics_on
from dsdb.sql.bind.definitions.tables import check_storable, nan_type
from dsdb.sql.bind.definitions.type_changes import WIDER, bind_conversion, column_value, is_assignable, is_cast_of_column, is_readable_as
from dsdb.sql.bind.definitions.used_columns import check_uses_column, columns_in, ttl_uses_column, uses_column
from dsdb.sql.bind.scalars.domains import bind_test
from dsdb.sql.bind.writes.target_table import RowConstraints, WriteTarget, bind_index, compile_default
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.options.access_methods import has_entries
from dsdb.sql.catalog.options.operator_classes import check_classes
from dsdb.sql.catalog.row_layouts import layout_column, with_columns
from dsdb.sql.catalog.stored.texts import Use, texts_of
from dsdb.sql.ddl.core.partition_rules import refuse_key_column
from dsdb.sql.ddl.core.plan import edit_draft
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.dependents import check_no_view_uses
from dsdb.sql.ddl.tables.policies import check_policies_fit
from dsdb.sql.ddl.tables.row_types import retype_views
from dsdb.sql.ddl.tables.triggers import check_no_trigger_uses
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, InvalidColumnDefinitionError, InvalidParameterError
from dsdb.sql.parse.schema.alter_actions import AllowNan, SetType
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.index_table import index_table, is_inverted
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.builtin.numeric import with_nan, without_nan
from dsdb.sql.types.key_forms import compare_alike
from dsdb.sql.types.sql_type import BIGINT, SqlType
from dsdb.storage.encoding.row_codec import decode_datum, encode_datum

IMPLIED_REWRITE_ROWS_MAX = 50_000
"""Rows of a table that its first NaN may rewrite.  Other writers wait for that."""
_OF_INDEXES = (Use.INDEX_KEY, Use.INDEX_PREDICATE)
_replace = msgspec.structs.replace


def set_type(action: SetType, alteration: Alteration) -> None:
    """Change the type of a column, and cast its values, or compute them by USING."""
    column, binder = alteration.column(action.column), alteration.binder
    if column.type != alteration.first.column_by_id(column.column_id).type:
        raise FeatureNotSupportedError(f'cannot alter type of column "{column.name}" twice')
    refuse_key_column(alteration.table, column.name, alteration.editor.catalog, "alter")
    alteration.values.pop(column.column_id, None)
    _check_unused(column, alteration.table)
    check_no_view_uses(alteration, column)
    check_no_trigger_uses(alteration, column)
    new_type = binder.database.keyed(binder.names.collated(binder.type_named(action.type), action.collation))
    new_type = with_nan(new_type) if binder.context.allows_nan or without_nan(column.type) != column.type else new_type
    check_storable(column.name, new_type)
    _check_made_values(action, column, new_type)
    using = bind_conversion(action, column, new_type, alteration.first, binder)
    if using is not None:
        alteration.values[column.column_id] = using
    if using is not None or not is_readable_as(column.type, new_type) or _is_indexed(column, new_type, alteration.table):
        alteration.converted.add(column.column_id)
        alteration.replace_column(column, type=new_type, initial=None)
    else:
        alteration.replace_column(column, type=new_type, initial=_converted(column, new_type))
    alteration.replace_column(alteration.column(column.name), storage="", compression="")
    if (using is not None or new_type != column.type) and bind_test(new_type, binder) is not None:
        alteration.is_rewritten = True
    _retype_sequence(column, new_type, alteration)
    _retype_index_expressions(column, new_type, alteration)
    check_classes(alteration.table)
    check_operators(alteration.table, binder)
    _check_expressions(alteration, column.name)
    check_policies_fit(alteration, column)


async def allow_nan(action: AllowNan, alteration: Alteration) -> None:
    """Let a column hold NaN, and the generated columns that use it.  Older rows are converted when they are read."""
    named, first = alteration.column(action.column), alteration.first
    nan_type(named.type)
    alteration.editor.follow_ups[first.table_id] = partial(_retype_views, first)
    for column in [named, *[each for each in alteration.table.columns if each.generated and named.name in columns_in(each.generated)]]:
        if (new_type := with_nan(column.type)) != column.type:
            refuse_key_column(first, column.name, alteration.editor.catalog, "alter")
            is_keyed = _is_indexed(column, new_type, first) or uses_column(first, first.primary, column.column_id)
            alteration.is_rewritten |= is_keyed or new_type.is_array
            alteration.replace_column(column, type=new_type, initial=_converted(column, new_type))
            _retype_index_expressions(column, new_type, alteration)
    if action.is_implied:
        await _check_implied(named.name, alteration)
    if alteration.is_rewritten and (transaction := alteration.execution.session.transaction) is not None:
        if action.is_implied:
            transaction.nan_rewrites.setdefault(first.table_id, (first.primary.index_id, named.name))
        else:
            transaction.nan_rewrites.pop(first.table_id, None)


async def _check_implied(column: str, alteration: Alteration) -> None:
    """Refuse a long rewrite, which only an explicit ALLOW NAN may cause."""
    table, execution = alteration.first, alteration.execution
    if alteration.is_rewritten:
        [keys] = await execution.txn.scan_many([SpanScan(rows_of(table).span, IMPLIED_REWRITE_ROWS_MAX + 1, only_keys=True)])
        if len(keys) > IMPLIED_REWRITE_ROWS_MAX:
            hint = "Run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN, which rewrites the table."
            raise FeatureNotSupportedError(f'column "{column}" of the large table "{table.name}" does not allow NaN', hint=hint)


async def _retype_views(table: TableDescriptor, execution: Execution) -> None:
    """Give the views above a table the types that their queries have since it allows NaN."""
    await edit_draft(partial(retype_views, table, execution.binder()), execution)


def _check_made_values(action: SetType, column: ColumnDescriptor, new_type: SqlType) -> None:
    """Check the new type of a column whose values come from a sequence or an expression."""
    if column.generated is not None and action.using is not None:
        raise InvalidColumnDefinitionError(
            "cannot specify USING when altering type of generated column", detail=f'Column "{column.name}" is a generated column.'
        )
    if column.identity is not None and not column.identity.is_default and not new_type.is_integer:
        raise InvalidParameterError("identity column type must be smallint, integer, or bigint")
    if column.identity is not None and not is_assignable(BIGINT, new_type):
        raise DatatypeMismatchError(f'default for column "{column.name}" cannot be cast automatically to type {new_type}')


def _retype_index_expressions(column: ColumnDescriptor, new_type: SqlType, alteration: Alteration) -> None:
    """Give index expressions the types that follow from a column's new one.  Entries are written again if they might differ."""
    table = alteration.table
    indexes = []
    for index in table.indexes:
        parts = [
            msgspec.structs.replace(part, type=key_type(part.text, table, alteration.binder))
            if column.name in columns_in(part.text)
            else part
            for part in index.expressions
        ]
        # As in PostgreSQL, a cast of the column to its new type becomes the column itself.
        plain = {part.column_id for part in parts if part.type == new_type and is_cast_of_column(part.text, column)}
        keys = [msgspec.structs.replace(key, column_id=column.column_id) if key.column_id in plain else key for key in index.columns]
        parts = [part for part in parts if part.column_id not in plain]
        alteration.is_rewritten |= bool(plain)
        is_alike = new_type.is_collatable and compare_alike(column.type, new_type)
        collations = index.collations if is_alike or not uses_column(table, index, column.column_id) else ()
        indexes.append(msgspec.structs.replace(index, columns=tuple(keys), expressions=tuple(parts), collations=collations))
    alteration.table = msgspec.structs.replace(table, indexes=tuple(indexes))
    is_used = any(stored.use in _OF_INDEXES and column.name in columns_in(stored.text) for stored in texts_of(table))
    if is_used and (layout_column(0, column.type) != layout_column(0, new_type) or not compare_alike(column.type, new_type)):
        alteration.is_rewritten = True


def check_foreign_keys(alteration: Alteration) -> list[tuple[int, str]]:
    """Check that the foreign keys from and to columns with new types still fit them.

    Return those of other tables whose rows must be checked, because the values that they refer to may have changed: id of the table, name.
    Raises DatatypeMismatchError, FeatureNotSupportedError.
    """
    table, unchecked = alteration.table, list[tuple[int, str]]()
    old = {column.column_id: column.type for column in alteration.first.columns}
    altered = {column.column_id for column in table.columns if old.get(column.column_id, column.type) != column.type}
    changed = {column_id for column_id in altered if not is_readable_as(old[column_id], table.column_by_id(column_id).type)}
    changed.update(alteration.values)
    for child in alteration.children():
        for key in child.foreign_keys:
            referring = altered.intersection(key.columns) if child.table_id == table.table_id else set()
            referenced = set(key.parent_columns) if key.parent_id == table.table_id else set()
            if referring or altered & referenced:
                columns, parent = [child.column_by_id(each) for each in key.columns], alteration.other(key.parent_id)
                check_key_types(key.name, columns, [parent.column_by_id(each) for each in key.parent_columns])
            if key.is_valid and changed & referenced and child.table_id != table.table_id:
                unchecked.append((child.table_id, key.name))
    return unchecked


def _is_indexed(column: ColumnDescriptor, new_type: SqlType, table: TableDescriptor) -> bool:
    """Tell whether an index has entries with the column whose bytes would change.  Only rows know several layouts."""
    inverted = {part.column_id for index in table.indexes if is_inverted(index) for part in index.columns}
    if column.column_id in inverted and column.type.plain != new_type.plain:
        return True
    if layout_column(column.column_id, column.type) == layout_column(column.column_id, new_type):
        return False
    return any(column.column_id in {part.column_id for part in index_table(table, index).columns} for index in table.indexes)


def _check_unused(column: ColumnDescriptor, table: TableDescriptor) -> None:
    for other in table.columns:
        if other.generated is not None and column.name in columns_in(other.generated):
            raise FeatureNotSupportedError(
                "cannot alter type of a column used by a generated column",
                detail=f'Column "{column.name}" is used by generated column "{other.name}".',
            )


def _converted(column: ColumnDescriptor, new_type: SqlType) -> bytes | None:
    """Return the value of the column in older rows, encoded as the new type."""
    if column.initial is None:
        return None
    value = decode_datum(layout_column(column.column_id, column.type), column.initial)
    return encode_datum(layout_column(column.column_id, new_type), value)


def _retype_sequence(column: ColumnDescriptor, new_type: SqlType, alteration: Alteration) -> None:
    """Give the sequence of an identity column its new type.  That of a SERIAL only becomes wider."""
    sequence = None if column.identity is None else alteration.editor.catalog.sequence_by_id(column.identity.sequence_id)
    if column.identity is None or sequence is None or sequence.owner_table_id != alteration.table.table_id:
        return
    is_wider = new_type.name in WIDER.get(column.type.name, ()) and sequence.maximum <= column_sequence("", new_type).maximum
    if new_type.is_integer and (not column.identity.is_default or is_wider):
        alteration.editor.replace_sequence(sequence, retyped(sequence, column.type, new_type))


def _check_expressions(alteration: Alteration, name: str) -> None:
    """Bind the expressions of the table that may not fit the new type of a column."""
    target, binder = WriteTarget(alteration.table, alteration.binder.database.name), alteration.binder
    column = alteration.column(name)
    try:
        compile_default(target, column, binder)
    except DatatypeMismatchError:
        raise DatatypeMismatchError(f'default for column "{name}" cannot be cast automatically to type {column.type}') from None
    RowConstraints(target, binder)
    for statistics in filter(alteration.editor.current, statistics_on(alteration.table, binder.catalog, column.column_id)):
        for text in present_keys(statistics, alteration.table)[1]:
            key_type(text, alteration.table, binder)
    for index in alteration.table.indexes:
        if uses_column(alteration.table, index, column.column_id) and (index.expressions or has_entries(index)):
            bind_index(index, target, binder)
    for stored in texts_of(alteration.table):
        if (stored.use is Use.GENERATED and stored.holder.name == name) or (stored.use in _OF_INDEXES and name in columns_in(stored.text)):
            check_immutable(stored, alteration.table, binder)
        elif stored.use is Use.TTL:
            binder.bind_stored(stored.text, stored.use, alteration.table, target.stored_scope)


def with_new_columns(alteration: Alteration) -> TableDescriptor | None:
    """Return the altered table with new columns in place of the converted ones; None if it must be written again."""
    table, first = alteration.table, alteration.first
    next_id, columns = table.next_column_id, list(table.columns)
    for position, column in enumerate(columns):
        if column.column_id not in alteration.converted:
            continue
        source = alteration.values.get(column.column_id, column_value(column.name))
        scope = WriteTarget(first, alteration.binder.database.name).scope
        if _is_needed(column, alteration) or is_volatile(alteration.binder.bind_scalar(source, scope, "USING")):
            return None
        conversion = stored_expression(source, Use.CONVERSION, first, alteration.binder, column)
        columns[position] = _replace(column, column_id=next_id, is_filling=True, conversion=conversion)
        next_id += 1
    table = _replace(table, columns=first.columns, layout_id=first.layout_id, layouts=first.layouts, next_column_id=next_id)
    return with_columns(table, columns)


def _is_needed(column: ColumnDescriptor, alteration: Alteration) -> bool:
    """Tell whether other objects, or other parts of the table, refer to a column by its id or its name."""
    column_id, table = column.column_id, alteration.table
    return (
        column.identity is not None
        or column.generated is not None
        or (column.nullable and column.is_required)
        or any(uses_column(table, index, column_id) for index in (table.primary, *table.indexes))
        or any(check_uses_column(table, check, column_id) for check in table.checks)
        or bool(statistics_on(table, alteration.editor.catalog, column_id))
        or ttl_uses_column(table, column_id)
        or any(column_id in key.columns for key in table.foreign_keys)
        or any(policy.uses(table.table_id, column_id) for policy in table.policies)
        or any(grant.column_id == column_id for grant in table.grants)
        or any(other.generated is not None and column.name in columns_in(other.generated) for other in table.columns)
        or any(sequence.owner_column_id == column_id for sequence in alteration.editor.catalog.owned_sequences(table.table_id))
    )
