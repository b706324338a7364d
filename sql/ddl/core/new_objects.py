"""Finds the schema for a new object, and checks that the name of a new relation is free there."""

from collections.abc import Sequence

from dsdb.sql.bind.context.session import Session, names_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TEMPORARY_PREFIX, SchemaDescriptor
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
