"""Reads the definition of a constraint into the descriptor of its table, for CREATE TABLE and for ALTER TABLE … ADD CONSTRAINT.

    UNIQUE        an index with `is_constraint`
    EXCLUDE       the same, with operators (`exclusions`)
    CHECK         its expression, as text
    FOREIGN KEY   its columns, and those of the parent, which then lists the table in `referenced_by`

Invariants:
- Constraints without a name get PostgreSQL's: t_a_key, t_a_fkey, t_a_check.

Not here: PRIMARY KEY and NOT NULL (`tables`), and enforcing constraints (`dsdb.sql.execute.writes`).
"""

from collections.abc import Sequence
from functools import partial
from typing import assert_never

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table, names_of
from dsdb.sql.bind.definitions.default_names import default_name, index_words
from dsdb.sql.bind.definitions.expressions import stored_expression
from dsdb.sql.bind.stored.printer import is_same_expression
from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.code.triggers import Firing
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyAction,
    ForeignKeyDescriptor,
    IndexColumn,
    IndexDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.options.storage_parameters import OF_INDEXES, with_parameters
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.row_layouts import with_columns
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateColumnError,
    DuplicateObjectError,
    DuplicateTableError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    InvalidForeignKeyError,
    InvalidObjectDefinitionError,
    InvalidTableDefinitionError,
    ObjectNotInStateError,
    SqlSyntaxError,
    UndefinedColumnError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.parse.schema.constraints import Check, Constraint, Exclusion, ForeignKey, Unique
from dsdb.sql.parse.schema.indexes import ColumnName
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.definitions.exclusions import with_exclusion


def add_constraint(table: TableDescriptor, new: Constraint, catalog: Catalog, binder: StatementBinder) -> TableDescriptor:
    """Return a table with one more constraint.  Raises SqlErrors."""
    name = new.name
    if isinstance(new, Check) and table.inherits_from and (merged := _with_merged_check(table, new, binder)) is not None:
        return merged
    if (
        name is not None
        and name in constraint_names(table)
        and not (isinstance(new, Unique | Exclusion) and is_relation(table, name, catalog))
    ):
        raise DuplicateObjectError(f'constraint "{name}" for relation "{table.name}" already exists')
    match new:
        case Unique():
            return _with_unique(table, new, catalog, binder)
        case Check():
            return _with_check(table, new, catalog, binder)
        case ForeignKey():
            return _with_foreign_key(table, new, catalog, binder)
        case Exclusion():
            if new.has_period:
                columns = _key_columns(
                    table, [ColumnName(key.value.name) for key in new.index.keys], "primary key" if new.is_key else "unique"
                )
                if new.is_key:
                    name = name or primary_key_name(table, catalog)
                    table, new = ready_for_key(table, name, columns), msgspec.structs.replace(new, name=name)
            return with_exclusion(table, new, partial(_is_taken, table, catalog), binder)
        case _:
            assert_never(new)


def constraint_names(table: TableDescriptor) -> set[str]:
    """Return the names of all constraints of a table."""
    indexes = [index.name for index in table.indexes if index.is_constraint]
    return {table.primary.name, *indexes, *(check.name for check in table.checks), *(key.name for key in table.foreign_keys)}


def is_relation(table: TableDescriptor, name: str, catalog: Catalog) -> bool:
    """Tell whether a relation in a table's schema has a name.  table: may have other indexes than its version in the catalogue."""
    if name in (table.name, *(index.name for index in (table.primary, *table.indexes))):
        return True
    found = catalog.index(schema_of(table), name)
    return catalog.is_relation(schema_of(table), name) if found is None else found[0].table_id != table.table_id


def _is_taken(table: TableDescriptor, catalog: Catalog, name: str) -> bool:
    """Tell whether a constraint with an index cannot have a name."""
    return name in constraint_names(table) or is_relation(table, name, catalog)


def repeats_key(table: TableDescriptor, new: Constraint) -> bool:
    """Tell whether a constraint is a UNIQUE without a name that only repeats an index of the table, as in `id INT PRIMARY KEY UNIQUE`."""
    if not isinstance(new, Unique) or new.name is not None or new.included or new.timing.is_deferrable:
        return False
    for index in (table.primary, *table.indexes):
        is_plain = (index.is_constraint and index.unique) or index is table.primary
        keys = [table.column_by_id(part.column_id).name for part in index.columns] if is_plain else []
        if keys == [column.name for column in new.columns] and not index.stored and index.nulls_distinct == new.nulls_distinct:
            return True
    return False


def _row_constraint_name(table: TableDescriptor, columns: Sequence[str], suffix: str, catalog: Catalog) -> str:
    """Return the default name of a CHECK or a foreign key, which no constraint in the schema has."""
    own = constraint_names(table)

    def is_taken(name: str) -> bool:
        return name in own or any(number != table.table_id for number in catalog.tables_with_constraint(schema_of(table), name))

    return default_name(table.name, columns, suffix, is_taken)


def primary_key_name(table: TableDescriptor, catalog: Catalog) -> str:
    """Return the default name of a table's new primary key."""
    others = msgspec.structs.replace(table, primary=msgspec.structs.replace(table.primary, name=""))
    return default_name(table.name, (), "pkey", lambda name: is_relation(others, name, catalog))


def _key_columns(table: TableDescriptor, nodes: Sequence[ColumnName], what: str) -> list[int]:
    """Return the ids of a constraint's columns.  Raises UndefinedColumnError, DuplicateColumnError."""
    found: list[int] = []
    for node in nodes:
        column = table.column(node.name)
        if column is None or column.hidden:
            raise UndefinedColumnError(f'column "{node.name}" named in key does not exist', position=node.position)
        if column.column_id in found:
            raise DuplicateColumnError(f'column "{node.name}" appears twice in {what} constraint', position=node.position)
        found.append(column.column_id)
    return found


def _with_unique(table: TableDescriptor, new: Unique, catalog: Catalog, binder: StatementBinder) -> TableDescriptor:
    name, stored = new.name, _key_columns(table, new.included, "unique")
    columns = _key_columns(table, new.columns, "primary key" if new.is_key else "unique")
    if new.is_key:
        if new.method != "btree" or any(column.is_descending for column in new.columns):
            what = "a DEFERRABLE primary key" if new.timing.is_deferrable else "the key of a partitioned table"
            raise FeatureNotSupportedError(f"{what} supports neither DESC nor USING HASH")
        name = name or primary_key_name(table, catalog)
        table = ready_for_key(table, name, columns)
    is_taken = partial(_is_taken, table, catalog)
    if name is None:
        name = default_name(table.name, index_words([table.column_by_id(each).name for each in (*columns, *stored)]), "key", is_taken)
    elif is_taken(name):
        raise DuplicateTableError(f'relation "{name}" already exists')
    index = IndexDescriptor(
        index_id=table.next_index_id,
        name=name,
        columns=tuple([IndexColumn(column_id) for column_id in columns]),
        stored=tuple(stored),
        nulls_distinct=new.nulls_distinct,
        unique=not new.timing.is_deferrable,
        is_deferrable=new.timing.is_deferrable,
        is_deferred=new.timing.is_deferred,
        is_key=new.is_key,
        tablespace_id=binder.tablespace_id(new.tablespace),
        is_constraint=True,
        parameters=with_parameters((), new.parameters, OF_INDEXES["btree"]),
    )
    return msgspec.structs.replace(table, indexes=(*table.indexes, index), next_index_id=table.next_index_id + 1)


def ready_for_key(table: TableDescriptor, name: str, columns: Sequence[int]) -> TableDescriptor:
    """Return a table that can get a secondary index as its key: the columns are NOT NULL, and its name is free."""
    if table.declared_key is not None:
        raise InvalidTableDefinitionError(f'multiple primary keys for table "{table.name}" are not allowed')
    required = [msgspec.structs.replace(each, nullable=each.nullable and each.column_id not in columns) for each in table.columns]
    primary = msgspec.structs.replace(table.primary, name=f"{name}_rows") if table.primary.name == name else table.primary
    return with_columns(msgspec.structs.replace(table, primary=primary), required)


def _with_merged_check(table: TableDescriptor, new: Check, binder: StatementBinder) -> TableDescriptor | None:
    """Make an inherited CHECK the table's own too; None unless the new one repeats it."""
    known = next((each for each in table.checks if each.name == new.name and not each.is_local), None)
    if known is None or not is_same_expression(known.expression, stored_expression(new.condition, Use.CHECK, table, binder)):
        return None
    if new.is_no_inherit or new.is_enforced < known.is_enforced or (new.is_valid and known.is_enforced and not known.is_valid):
        kind = "NOT VALID" if new.is_enforced == known.is_enforced and not new.is_no_inherit else "inherited"
        raise InvalidObjectDefinitionError(f'constraint "{new.name}" conflicts with {kind} constraint on relation "{table.name}"')
    is_valid = known.is_valid or (new.is_valid and new.is_enforced)
    own = msgspec.structs.replace(known, is_local=True, is_enforced=new.is_enforced, is_valid=is_valid)
    checks = [own if each is known else each for each in table.checks]
    return msgspec.structs.replace(table, checks=tuple(checks))


def _with_check(table: TableDescriptor, new: Check, catalog: Catalog, binder: StatementBinder) -> TableDescriptor:
    named = sorted({part.name for part in find_all(new.condition, exp.Column)})
    name = new.name or _row_constraint_name(table, named if len(named) == 1 else [], "check", catalog)
    expression = stored_expression(new.condition, Use.CHECK, table, binder)
    check = CheckDescriptor(
        name=name, expression=expression, is_no_inherit=new.is_no_inherit, is_valid=new.is_enforced, is_enforced=new.is_enforced
    )
    return msgspec.structs.replace(table, checks=(*table.checks, check))


def _with_foreign_key(table: TableDescriptor, new: ForeignKey, catalog: Catalog, binder: StatementBinder) -> TableDescriptor:
    name, columns = new.name, _key_columns(table, new.columns, "foreign key")
    is_own = names_of(catalog, binder.session).would_find(new.parent, table)
    parent = table if is_own else find_table(new.parent, catalog, binder.session, position=new.position)
    if parent.query is not None:
        raise WrongObjectTypeError(f'referenced relation "{parent.name}" is not a table', position=new.position)
    _check_persistence(table, parent, catalog)
    if disabled := next((each for each in (table, parent) if each.key_firing is Firing.DISABLED), None):
        raise FeatureNotSupportedError(
            f'cannot add a foreign key while those of table "{disabled.name}" are disabled',
            hint="Say ALTER TABLE ... ENABLE TRIGGER ALL first.",
        )
    parent_columns = _referenced_columns(parent, new.parent_columns, len(columns), new.position)
    if parent is not table:
        Access(catalog, binder.session.current_user).check(parent, Right.REFERENCES, parent_columns)
    if name is None:
        name = _row_constraint_name(table, [table.column_by_id(each).name for each in columns], "fkey", catalog)
    check_key_types(name, [table.column_by_id(each) for each in columns], [parent.column_by_id(each) for each in parent_columns])
    if any(table.column_by_id(column_id).generated is not None for column_id in columns) and (action := _changing_action(new)):
        raise SqlSyntaxError(f"invalid action for foreign key constraint containing generated column: {action}")
    key = ForeignKeyDescriptor(
        name=name,
        columns=tuple(columns),
        parent_id=parent.table_id,
        parent_columns=tuple(parent_columns),
        on_delete=new.on_delete,
        on_update=new.on_update,
        is_full=new.is_full,
        is_valid=new.is_enforced,
        is_enforced=new.is_enforced,
        is_deferrable=new.timing.is_deferrable,
        is_deferred=new.timing.is_deferred,
        delete_columns=_delete_columns(table, new.delete_columns, columns),
    )
    return msgspec.structs.replace(table, foreign_keys=(*table.foreign_keys, key))


def _check_persistence(table: TableDescriptor, parent: TableDescriptor, catalog: Catalog) -> None:
    """Check that a foreign key's parent is at least as persistent as its table.  Raises InvalidTableDefinitionError."""
    is_temporary, is_parent_temporary = (each.schema_id == catalog.temporary_schema_id for each in (table, parent))
    if is_temporary and not is_parent_temporary:
        raise InvalidTableDefinitionError("constraints on temporary tables may reference only temporary tables")
    if is_temporary and parent.on_commit == "delete rows" and not table.on_commit:
        raise FeatureNotSupportedError(
            "unsupported ON COMMIT and foreign key combination", detail=f'COMMIT would empty "{parent.name}", but not "{table.name}".'
        )
    if not is_temporary and table.is_unlogged and is_parent_temporary:
        raise InvalidTableDefinitionError("constraints on unlogged tables may reference only permanent or unlogged tables")
    if not is_temporary and not table.is_unlogged and (is_parent_temporary or parent.is_unlogged):
        raise InvalidTableDefinitionError("constraints on permanent tables may reference only permanent tables")


def _delete_columns(table: TableDescriptor, names: Sequence[str], columns: Sequence[int]) -> tuple[int, ...]:
    """Return the ids of the columns after ON DELETE SET NULL or SET DEFAULT.  columns: of the foreign key."""
    found: dict[int, None] = {}
    for name in names:
        column = table.column(name)
        if column is None or column.hidden:
            raise UndefinedColumnError(f'column "{name}" referenced in foreign key constraint does not exist')
        if column.column_id not in columns:
            raise InvalidColumnReferenceError(f'column "{name}" referenced in ON DELETE SET action must be part of foreign key')
        found[column.column_id] = None
    return tuple(found)


def _referenced_columns(parent: TableDescriptor, named: Sequence[ColumnName], count: int, position: int | None) -> list[int]:
    """Return the ids of the parent's columns, by default those of its primary key.  Raises InvalidForeignKeyError."""
    if named:
        found = []
        for each in named:
            column = parent.column(each.name)
            if column is None or column.hidden:
                raise UndefinedColumnError(
                    f'column "{each.name}" referenced in foreign key constraint does not exist', position=each.position
                )
            found.append(column.column_id)
    else:
        if (key := parent.declared_key) is not None and key.is_deferrable:
            raise ObjectNotInStateError(f'cannot use a deferrable primary key for referenced table "{parent.name}"')
        found = [part.column_id for part in (key or parent.primary).columns]
        if any(parent.column_by_id(column_id).hidden for column_id in found):
            raise UndefinedObjectError(f'there is no primary key for referenced table "{parent.name}"', position=position)
    if len(found) != count:
        raise InvalidForeignKeyError("number of referencing and referenced columns for foreign key disagree", position=position)
    if len(set(found)) < len(found) or parent.referenced_index(found) is None:
        if any(index.is_deferrable and sorted(part.column_id for part in index.columns) == sorted(found) for index in parent.indexes):
            raise ObjectNotInStateError(f'cannot use a deferrable unique constraint for referenced table "{parent.name}"')
        raise InvalidForeignKeyError(
            f'there is no unique constraint matching given keys for referenced table "{parent.name}"', position=position
        )
    return found


def check_key_types(name: str, columns: Sequence[ColumnDescriptor], parent_columns: Sequence[ColumnDescriptor]) -> None:
    """Check that columns can refer to others by a foreign key.  Raises DatatypeMismatchError, FeatureNotSupportedError."""
    for column, other in zip(columns, parent_columns):
        context = cast_context(column.type, other.type)
        is_same = column.type.name is other.type.name and _base_of(column.type) == _base_of(other.type)
        is_cast = column.type.name is not other.type.name and context is CastContext.IMPLICIT
        are_days = column.type.has_date and other.type.has_date
        if not is_same and not is_cast and not are_days and not (column.type.is_integer and other.type.is_integer):
            types = f"{column.type.general_name} and {other.type.general_name}"
            raise DatatypeMismatchError(
                f'foreign key constraint "{name}" cannot be implemented',
                detail=f'Key columns "{column.name}" and "{other.name}" are of incompatible types: {types}.',
            )
        is_alike = column.type.kind is other.type.kind or (column.type.is_numeric and other.type.is_numeric)
        if not is_alike or not (is_same or is_cast or column.type.is_integer):
            raise FeatureNotSupportedError(f"a foreign key from {column.type} to {other.type} is not supported", hint="Use the same type.")


def _base_of(type_: SqlType) -> tuple[TypeName, int]:
    """Return the name of a type, or of its elements, and the id if that is an enum or a type of rows."""
    base = (type_.element or type_).base
    return base.name, 0 if base.is_array else id_of_type(base)


def _changing_action(key: ForeignKey) -> str | None:
    """Return the first action that sets a foreign key's columns, as text; None if there is none."""
    setting = (ForeignKeyAction.SET_NULL, ForeignKeyAction.SET_DEFAULT)
    if key.on_delete in setting:
        return f"ON DELETE {key.on_delete}"
    return f"ON UPDATE {key.on_update}" if key.on_update in (*setting, ForeignKeyAction.CASCADE) else None
