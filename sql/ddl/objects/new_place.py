"""Finds the schema for a new table, view or sequence, and checks that its name is free there."""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.session import Session, names_of
from dsdb.sql.bind.definitions.default_names import free_sequence_name
from dsdb.sql.bind.definitions.tables import TableDefinition
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TEMPORARY_PREFIX, SchemaDescriptor, SequenceDescriptor
from dsdb.sql.catalog.search_path import TEMPORARY_SCHEMA, Names
from dsdb.sql.errors import DuplicateObjectError, DuplicateTableError
from dsdb.sql.session.state.result import Notice


async def names_for_new(parts: Sequence[str], editor: CatalogEditor, session: Session) -> Names:
    """Return the names of the editor's catalogue; create the session's schema for temporary objects first if the new one needs it."""
    names = names_of(editor.catalog, session)
    if parts[-2:-1] != (TEMPORARY_SCHEMA,) or editor.catalog.temporary_schema_id is not None:
        return names
    schema = SchemaDescriptor(schema_id=await editor.new_id(), database_id=names.database_id, name=f"{TEMPORARY_PREFIX}{session.pid}")
    editor.add_schema(schema)
    editor.catalog = editor.catalog.with_objects({("schema", schema.schema_id): schema})
    return names_of(editor.catalog, session)


def new_place(names: Names, catalog: Catalog, parts: Sequence[str], *, if_not_exists: bool) -> int | Notice:
    """Return the `schema_id` of a new relation's descriptor, or the notice that IF NOT EXISTS gives if the name is taken.

    Raises DuplicateTableError, InvalidSchemaNameError, FeatureNotSupportedError.
    """
    schema = names.new_place(parts)
    if catalog.is_relation(names.database_id if schema is None else schema.schema_id, parts[-1]):
        if not if_not_exists:
            raise DuplicateTableError(f'relation "{parts[-1]}" already exists')
        return Notice(f'relation "{parts[-1]}" already exists, skipping', DuplicateTableError.sqlstate)
    if any(member.defined_type for member in catalog.members_named(names.database_id if schema is None else schema.schema_id, parts[-1])):
        raise DuplicateObjectError(f'type "{parts[-1]}" already exists')
    return 0 if schema is None else schema.schema_id


def placed_sequence(sequence: SequenceDescriptor, sequence_id: int, database_id: int, schema_id: int) -> SequenceDescriptor:
    """Return a sequence with its ids."""
    return msgspec.structs.replace(sequence, sequence_id=sequence_id, database_id=database_id, schema_id=schema_id)


async def add_own_sequences(new: TableDefinition, editor: CatalogEditor, table_id: int, database_id: int, schema_id: int) -> list[int]:
    """Add the sequences of new columns to the catalogue.  Return their ids, in the order of the columns."""
    ids = [await editor.new_id() for _ in new.sequences]
    taken: set[str] = {new.name}

    def is_taken(name: str) -> bool:
        return name in taken or editor.catalog.is_relation(schema_id or database_id, name)

    for sequence_id, sequence in zip(ids, new.sequences):
        name = free_sequence_name(sequence.name, new.name, [column.name for column in new.columns], is_taken)
        taken.add(name)
        placed = placed_sequence(sequence, sequence_id, database_id, schema_id)
        editor.add_sequence(msgspec.structs.replace(placed, name=name, owner_table_id=table_id))
    return ids
