"""ALTER TABLE … SET SCHEMA."""

import msgspec

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.errors import DuplicateTableError
from dsdb.sql.parse.schema.alter_actions import SetSchema

_replace = msgspec.structs.replace


def set_schema(action: SetSchema, alteration: Alteration) -> None:
    """Move a table to another schema, with its indexes and sequences.  Raises InvalidSchemaNameError, DuplicateTableError."""
    table, editor = alteration.table, alteration.editor
    schema = names_of(editor.catalog, alteration.binder.session).place_to_move(table, action.name)
    schema_id = 0 if schema is None else schema.schema_id
    if schema_id == table.schema_id:
        return
    own = editor.catalog.owned_sequences(table.table_id)
    alteration.table = _replace(table, schema_id=schema_id)
    indexes = [index.name for index in (table.primary, *table.indexes) if not table.has_hidden_key(index)]
    for name in (table.name, *indexes, *(sequence.name for sequence in own)):
        if editor.catalog.is_relation(schema_of(alteration.table), name):
            raise DuplicateTableError(f'relation "{name}" already exists in schema "{action.name}"')
    for sequence in own:
        moved: SequenceDescriptor = _replace(sequence, schema_id=schema_id)
        editor.changes["sequence", sequence.sequence_id] = (sequence, moved)
