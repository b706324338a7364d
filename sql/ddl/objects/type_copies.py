"""Renews the copies of named types in the columns of tables, after a statement has changed a type."""

from dsdb.sql.bind.definitions.named_types import replace_idle
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.stored.type_copies import with_present_types


def renew_types(editor: CatalogEditor, database_id: int) -> None:
    """Give all tables of a database the types as the editor has them, whoever owns the tables.  Raises ObjectInUseError."""
    draft = editor.catalog.changed(editor.changes)
    for table in draft.relations(database_id):
        if isinstance(table, TableDescriptor):
            replace_idle(editor, table, with_present_types(table, draft))
