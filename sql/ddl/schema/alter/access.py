"""Actions of ALTER TABLE on who may use it: OWNER TO, and ROW LEVEL SECURITY."""

import msgspec

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.grants.chains import with_new_owner
from dsdb.sql.ddl.schema.roles.owners import new_owner_id
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.parse.schema.alter_actions import SetOwner, SetRowSecurity


def set_owner(action: SetOwner, alteration: Alteration) -> None:
    """Give the table and its sequences, also those that the statement adds, to a role."""
    editor, table = alteration.editor, alteration.table
    owner_id = new_owner_id(action.name, editor, alteration.binder.session)
    alteration.set_access(owner_id=owner_id, grants=with_new_owner(table.grants, table.owner_id, owner_id))
    unchanged = {("sequence", each.sequence_id): (each, each) for each in editor.catalog.owned_sequences(table.table_id)}
    for key, (old, new) in {**unchanged, **editor.changes}.items():
        if isinstance(new, SequenceDescriptor) and new.owner_table_id == table.table_id:
            grants = with_new_owner(new.grants, new.owner_id, owner_id)
            editor.changes[key] = (old, msgspec.structs.replace(new, owner_id=owner_id, grants=grants))


def set_row_security(action: SetRowSecurity, alteration: Alteration) -> None:
    """Switch the table's policies on or off, for other roles or for its owner."""
    alteration.set_access(**{"forces_row_security" if action.is_forcing else "has_row_security": action.is_on})
