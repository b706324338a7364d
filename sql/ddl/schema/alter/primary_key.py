"""ADD and DROP of primary keys.  The rows are stored by their key, so both write the table again.

A table without a primary key has a hidden one, `rowid`, with a sequence of its own.
"""

import itertools
from collections.abc import Sequence, Set

import msgspec

from dsdb.sql.bind.definitions.constraints import is_relation
from dsdb.sql.bind.definitions.sequences import row_id_sequence
from dsdb.sql.bind.definitions.tables import ROW_ID
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IdentityKind, IndexColumn, IndexDescriptor
from dsdb.sql.catalog.row_layouts import with_columns
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.errors import DuplicateTableError
from dsdb.sql.types.sql_type import BIGINT

_replace = msgspec.structs.replace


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
    for view in alteration.editor.catalog.views(table.database_id):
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
