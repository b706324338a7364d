"""Actions of ALTER TABLE on NOT NULL, and how children and partitions follow them.

Invariants:
- A session as 15 has that version's rules: a child may drop an inherited NOT NULL, and loses its own with that of a parent.

Not here: the names (`dsdb.sql.catalog.not_nulls`), and validating rows (`dsdb.sql.catalog.transition`).
"""

from collections.abc import Sequence

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import (
    NotNullConstraint,
    direct_parents,
    find_not_null,
    inheritable_not_nulls,
    inherited_count,
    is_local,
    not_nulls,
    with_not_null,
)
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.errors import InvalidTableDefinitionError, ObjectNotInStateError, SqlError, SqlSyntaxError
from dsdb.sql.parse.schema.alter_actions import AlterAction, SetNotNull


def named_not_null(name: str, alteration: Alteration) -> NotNullConstraint | None:
    """Find the NOT NULL that an action names.  A session as 15 finds no plain one."""
    found = find_not_null(alteration.table, name)
    return found if found is not None and (alteration.names_not_null or found.column.not_null is not None) else None


def set_not_null(action: SetNotNull, alteration: Alteration) -> None:
    """Let a column have NULL or not."""
    column = alteration.column(action.column)
    if not action.is_required:
        drop_not_null(column, alteration, SqlSyntaxError)
        return
    if not column.is_required:
        alteration.table = with_not_null(alteration.table, column.name, name=action.name, is_no_inherit=action.is_no_inherit)
    elif action.is_constraint:
        _check_repeats(action, not_nulls(alteration.table)[column.name], alteration)
    require(column.name, alteration, is_valid=action.is_valid)
    if _is_inherited(column, alteration):
        _note_origin(column.name, alteration, is_local=True)


def _check_repeats(action: SetNotNull, known: NotNullConstraint, alteration: Alteration) -> None:
    """Check that ADD CONSTRAINT agrees with the NOT NULL that its column has.  Raises ObjectNotInStateError."""
    what = f'constraint "{known.name}" on relation "{alteration.table.name}"'
    if action.is_no_inherit != known.stored.is_no_inherit:
        raise ObjectNotInStateError(f"cannot change NO INHERIT status of NOT NULL {what}", hint="Use ALTER CONSTRAINT.")
    if action.is_valid and not known.is_valid:
        raise ObjectNotInStateError(f"incompatible NOT VALID {what}", hint="Use VALIDATE CONSTRAINT.")
    if alteration.names_not_null and action.name not in ("", known.name):
        raise ObjectNotInStateError(f'cannot create not-null constraint "{action.name}": column "{action.column}" has {what}')


def require(name: str, alteration: Alteration, *, is_valid: bool) -> None:
    """Let writes refuse NULL in a column.  is_valid: the older rows are checked too."""
    is_valid = is_valid or not alteration.column(name).nullable
    alteration.table = with_not_null(alteration.table, name, is_valid=is_valid)
    alteration.replace_column(alteration.column(name), nullable=not is_valid)


def drop_not_null(column: ColumnDescriptor, alteration: Alteration, identity_error: type[SqlError]) -> None:
    """Let a column have NULL.  Raises SqlErrors if something needs the constraint: `identity_error` if that is its identity."""
    table, identity = alteration.table, column.identity
    # Released versions stored SERIAL as an identity BY DEFAULT, so a session as 15 may let such a column have NULL.
    if identity is not None and (identity.always or (alteration.names_not_null and not identity.is_default)):
        hint = "Use ALTER COLUMN ... DROP IDENTITY first."
        raise identity_error(f'column "{column.name}" of relation "{table.name}" is an identity column', hint=hint)
    if _is_in_key(column, table):
        raise InvalidTableDefinitionError(f'column "{column.name}" is in a primary key')
    if column.is_required and (alteration.names_not_null or column.nullable):
        refuse_inherited(not_nulls(table)[column.name], alteration, "drop")
    alteration.replace_column(column, nullable=True, not_null=None)


def set_inheritable(found: NotNullConstraint, alteration: Alteration, *, is_inheritable: bool) -> None:
    """Run ALTER CONSTRAINT … [NO] INHERIT."""
    if not is_inheritable and _is_inherited(found.column, alteration):
        raise ObjectNotInStateError(f'cannot alter inherited constraint "{found.name}" on relation "{alteration.table.name}"')
    alteration.table = with_not_null(alteration.table, found.column.name, is_no_inherit=not is_inheritable)


def refuse_inherited(found: NotNullConstraint, alteration: Alteration, verb: str) -> None:
    """Raise InvalidTableDefinitionError if a parent has the constraint."""
    if _is_inherited(found.column, alteration):
        raise InvalidTableDefinitionError(f'cannot {verb} inherited constraint "{found.name}" of relation "{alteration.table.name}"')


def _is_inherited(column: ColumnDescriptor, alteration: Alteration) -> bool:
    return inherited_count(column.name, direct_parents(alteration.table, alteration.editor.catalog)) > 0


def _is_in_key(column: ColumnDescriptor, table: TableDescriptor) -> bool:
    return any(part.column_id == column.column_id for part in (table.declared_key or table.primary).columns)


def _note_origin(column: str, alteration: Alteration, **changes: object) -> None:
    if alteration.names_not_null:
        alteration.table = with_not_null(alteration.table, column, **changes)


# ---- Children and partitions ----


def repeated_actions(actions: Sequence[AlterAction], alteration: Alteration) -> list[AlterAction]:
    """Return the actions of a parent without those that a child leaves to `follow_not_nulls`."""
    return [
        each
        for each in actions
        if not isinstance(each, SetNotNull) or (each.is_valid and not each.is_no_inherit and not alteration.names_not_null)
    ]


def follow_not_nulls(olds: Sequence[TableDescriptor], parents: Sequence[TableDescriptor], alteration: Alteration) -> None:
    """Bring a child or partition into line with its parents.  olds: their versions before the statement."""
    for old, parent in zip(olds, parents):
        before = {each.column.column_id: each for each in inheritable_not_nulls(old).values()}
        for new in inheritable_not_nulls(parent).values():
            was = before.get(new.column.column_id)
            if was is None:
                _inherit(new, olds, alteration)
                continue
            if new.is_valid > was.is_valid:
                require(new.column.name, alteration, is_valid=True)
            own = alteration.column(new.column.name)
            if new.name != was.name and own.not_null is not None and own.not_null.name == was.name:
                alteration.table = with_not_null(alteration.table, own.name, name=new.name)
        for own in [alteration.column(each.name) for each in parent.columns if each.column_id in before and not each.is_required]:
            is_needed = _is_in_key(own, alteration.table) or (own.identity is not None and not own.identity.is_default)
            if not (is_needed or is_local(alteration.table, own, olds) or inherited_count(own.name, parents)):
                alteration.replace_column(own, nullable=True, not_null=None)


def _inherit(new: NotNullConstraint, olds: Sequence[TableDescriptor], alteration: Alteration) -> None:
    name = new.column.name
    own = alteration.first.column(name)
    if own is None or own.hidden or not own.is_required:
        _note_origin(name, alteration, name=new.name, is_local=False)
    elif not own.passes_not_null:
        raise ObjectNotInStateError(f'the NOT NULL of column "{name}" of relation "{alteration.table.name}" is NO INHERIT')
    else:
        _note_origin(name, alteration, is_local=is_local(alteration.first, own, olds))
    require(name, alteration, is_valid=new.is_valid)
