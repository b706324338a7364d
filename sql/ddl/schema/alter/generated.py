"""Actions of ALTER TABLE on columns whose values the database makes: identity columns and generated ones."""

import msgspec

from dsdb.sql.bind.definitions.default_names import free_sequence_name
from dsdb.sql.bind.definitions.sequences import column_sequence, with_options
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.descriptors import IdentityKind, SequenceDescriptor
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.ddl.schema.alter.dependents import drop_sequence_users
from dsdb.sql.ddl.schema.objects.sequences import alter_sequence
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.errors import InvalidParameterError, ObjectNotInStateError
from dsdb.sql.parse.schema.alter_actions import AddIdentity, DropGenerated, SetIdentity
from dsdb.sql.parse.schema.sequences import SequenceOptions
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import generated_name

_replace = msgspec.structs.replace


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
    editor.add_sequence(
        _replace(
            column_sequence(name, column.type, action.options),
            name=name,
            sequence_id=sequence_id,
            database_id=table.database_id,
            schema_id=table.schema_id,
            owner_table_id=table.table_id,
        )
    )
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
        position = Position(sequence.start, False) if stored is None else await alteration.execution.settle_sequence(stored)
        alter_sequence(sequence, with_options(sequence, action.options), action.options, position, alteration.editor)


def drop_generated(action: DropGenerated, alteration: Alteration) -> None:
    """Make an identity column or a generated one an ordinary column.  Rows keep their values."""
    column = alteration.column(action.column)
    is_identity = action.kind == "identity"
    sequence = None if column.identity is None else _owned(column.identity, alteration)
    if is_identity and sequence is not None:
        drop_sequence_users(alteration, column, cascade=False)
        alteration.replace_column(column, identity=None)
        alteration.editor.remove_sequence(sequence)
        return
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
