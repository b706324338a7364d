"""Gives a partition the indexes, constraints and row triggers of its parent, as copies in its own descriptor.

    index, foreign key     an equal one of the partition is adopted, else one is made; it names the parent's
    CHECK, trigger         has the name of the parent's

So a partition is read and written like any table, and an ordinary schema change backfills and validates the copies.

Invariants:
- A partition has a copy of each such part of its parent, except of an index that is not valid.

Not here: the statements that call this, and the columns (`dsdb.sql.ddl.tables.partitions`).
"""

from collections.abc import Mapping

import msgspec

from dsdb.sql.bind.definitions.constraints import constraint_names, primary_key_name, ready_for_key
from dsdb.sql.bind.definitions.default_names import default_name
from dsdb.sql.bind.definitions.like_clause import with_copied_index
from dsdb.sql.bind.stored.printer import expression_key, is_same_expression
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.compatibility import enforces, is_same_check
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, ForeignKeyDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, InvalidObjectDefinitionError, InvalidTableDefinitionError

_replace = msgspec.structs.replace


def column_ids(source: TableDescriptor, table: TableDescriptor) -> dict[int, int]:
    """Return the ids that the visible columns of one table have in another, by their ids."""
    own = {column.name: column.column_id for column in table.columns if not column.hidden}
    return {column.column_id: own[column.name] for column in source.columns if column.name in own and not column.hidden}


def inherited_column(column: ColumnDescriptor) -> ColumnDescriptor:
    """Return a column as a partition gets it.  As in PostgreSQL 15, that is without its identity."""
    identity = column.identity if column.identity is not None and column.identity.is_default else None
    kept = {field: getattr(column, field) for field in ("default", "generated", "is_virtual", "storage", "compression", "arrow_decimal")}
    nullable = column.nullable or not column.passes_not_null
    return ColumnDescriptor(column_id=0, name=column.name, type=column.type, nullable=nullable, identity=identity, **kept)


def index_shape(table: TableDescriptor, index: IndexDescriptor) -> object:
    """Return a key that is equal for an index and its copies.  As in PostgreSQL, the directions of the columns do not count."""
    names: dict[int, object] = {each.column_id: each.name for each in table.columns}
    names |= {each.column_id: expression_key(each.text) for each in index.expressions}
    key, stored = [names[part.column_id] for part in index.columns], [names[each] for each in index.stored]
    return (
        key,
        stored,
        index.unique,
        index.is_deferrable,
        index.nulls_distinct,
        expression_key(index.predicate),
        index.method,
        index.operator_classes,
        index.exclusion,
        index.has_period,
    )


def own_indexes(table: TableDescriptor) -> list[IndexDescriptor]:
    """Return the indexes that are visible to users."""
    return [index for index in (table.primary, *table.indexes) if not table.has_hidden_key(index)]


def with_index(table: TableDescriptor, index: IndexDescriptor, **changes: object) -> TableDescriptor:
    """Return a table with some fields of an index changed, which may be the primary one."""
    primary, *others = [_replace(each, **changes) if each.index_id == index.index_id else each for each in (table.primary, *table.indexes)]
    return _replace(table, primary=primary, indexes=tuple(others))


def adoptable(table: TableDescriptor, parent: TableDescriptor, index: IndexDescriptor) -> IndexDescriptor | None:
    """Return the index of a partition that is the copy of its parent's, or else one that can become that."""
    shape, own = index_shape(parent, index), own_indexes(table)
    free = [each for each in own if each.parent_index not in {above.name for above in parent.indexes} and each.is_valid]
    fitting = [each for each in free if (each.is_constraint or each is table.primary or not index.is_constraint)]
    known = [each for each in own if each.parent_index == index.name]
    return next((each for each in (*known, *fitting) if index_shape(table, each) == shape), None)


def inherit(table: TableDescriptor, parent: TableDescriptor, before: TableDescriptor | None, catalog: Catalog) -> TableDescriptor:
    """Bring a partition into line with its parent, except for foreign keys.

    before: the parent's version that it agrees with; None for a new partition.  The caller has given a leaf the parent's primary key.
    Raises SqlErrors.
    """
    table = _with_checks(_with_indexes(table, parent, before, catalog), parent, before)
    return _with_triggers(table, parent, before, column_ids(parent, table))


def with_referencing_tables(table: TableDescriptor, parent: TableDescriptor) -> TableDescriptor:
    """Let a new partition list the tables whose foreign keys refer to its parent."""
    listed = [each for each in dict.fromkeys([*table.referenced_by, *parent.referenced_by]) if each != table.table_id]
    return _replace(table, referenced_by=tuple(listed))


def is_required_index(index: IndexDescriptor, before: TableDescriptor | None) -> bool:
    """Tell whether the partitions must have an index.  One that was made ON ONLY the parent waits for ALTER INDEX … ATTACH."""
    return index.is_valid or before is None


def _with_indexes(table: TableDescriptor, parent: TableDescriptor, before: TableDescriptor | None, catalog: Catalog) -> TableDescriptor:
    kept: set[int] = set()
    for index in parent.indexes:
        was = None if before is None else before.index(index.index_id)
        known = next((each for each in own_indexes(table) if each.parent_index == (was or index).name), None)
        if known is not None and index_shape(table, known) != index_shape(parent, index):
            known = None
        if known is None and is_required_index(index, before):
            known = adoptable(table, parent, index)
            table = table if known is not None else _with_new_index(table, parent, index, catalog)
            known = known or table.indexes[-1]
        if known is not None:
            kept.add(known.index_id)
            table = with_index(table, known, parent_index=index.name)
    return _replace(table, indexes=tuple([each for each in table.indexes if not each.parent_index or each.index_id in kept]))


def _with_new_index(table: TableDescriptor, parent: TableDescriptor, index: IndexDescriptor, catalog: Catalog) -> TableDescriptor:
    if index.is_key and table.declared_key is not None:
        raise InvalidTableDefinitionError(f'multiple primary keys for table "{table.name}" are not allowed')
    if index.is_key:
        name = primary_key_name(table, catalog)
        table = ready_for_key(table, name, [column_ids(parent, table)[part.column_id] for part in index.columns])
    suffix = "excl" if index.exclusion else "key" if index.is_constraint else "idx"
    table = with_copied_index(table, parent, index, catalog, suffix)
    changes = {"name": name} if index.is_key else {}
    return with_index(table, table.indexes[-1], comment=None, index_comment=None, **changes)


def _with_checks(table: TableDescriptor, parent: TableDescriptor, before: TableDescriptor | None) -> TableDescriptor:
    lost = set() if before is None else {each.name for each in before.checks if not _has_check(parent, each, before)}
    checks = {check.name: check for check in table.checks if check.name not in lost}
    for check in parent.checks:
        known = checks.get(check.name)
        if known is not None and (known.is_no_inherit or not is_same_expression(known.expression, check.expression)):
            raise DuplicateObjectError(f'constraint "{check.name}" for relation "{table.name}" already exists')
        if known is not None and check.is_enforced > known.is_enforced:
            raise InvalidObjectDefinitionError(f'constraint "{check.name}" conflicts with NOT ENFORCED constraint on "{table.name}"')
        checks[check.name] = _replace(check, comment=None) if known is None else _replace(known, is_valid=known.is_valid or check.is_valid)
    return _replace(table, checks=tuple(checks.values()))


def _has_check(table: TableDescriptor, check: CheckDescriptor, before: TableDescriptor) -> bool:
    return any(each.name == check.name and is_same_check(check, each, before, table) for each in table.checks)


def inherit_foreign_keys(table: TableDescriptor, parent: TableDescriptor) -> TableDescriptor:
    """Do the same as `inherit` for foreign keys.  They come later, because they may refer to the indexes of other partitions."""
    ids = column_ids(parent, table)
    keys, above = list(table.foreign_keys), {key.name for key in parent.foreign_keys}
    kept: set[str] = set()
    for key in parent.foreign_keys:
        mapped = {field: tuple([ids[each] for each in getattr(key, field)]) for field in ("columns", "delete_columns")}
        new = _replace(key, parent_key=key.name, comment=None, **mapped)
        known = _existing_key(table, keys, new, above)
        if known is None:
            keys = [each for each in keys if each.parent_key != key.name]
            taken = constraint_names(_replace(table, foreign_keys=tuple(keys)))
            words = [table.column_by_id(each).name for each in new.columns]
            keys.append(_replace(new, name=default_name(table.name, words, "fkey", taken.__contains__)) if key.name in taken else new)
        else:
            keys[keys.index(known)] = _replace(new, name=known.name, comment=known.comment, is_valid=known.is_valid or key.is_valid)
        kept.add(key.name)
    return _replace(table, foreign_keys=tuple([key for key in keys if not key.parent_key or key.parent_key in kept]))


def _existing_key(
    table: TableDescriptor, keys: list[ForeignKeyDescriptor], new: ForeignKeyDescriptor, above: set[str]
) -> ForeignKeyDescriptor | None:
    """Find the key of a partition that can stand for an inherited one: its earlier copy, or else an equal key of the partition's own.

    above: the names of the parent's keys.
    """
    equal = [each for each in keys if enforces(_replace(table, foreign_keys=(each,)), [new])]
    copies = [each for each in equal if each.parent_key == new.parent_key]
    timing = (new.is_deferrable, new.is_deferred)
    free = [each for each in equal if each.parent_key not in above and (each.is_deferrable, each.is_deferred) == timing]
    return next(iter(copies or free), None)


def row_triggers(table: TableDescriptor | None) -> dict[str, TriggerDescriptor]:
    """Return the triggers that the partitions of a table have too, by name."""
    return {} if table is None else {trigger.name: trigger for trigger in table.triggers if trigger.is_row}


def _with_triggers(
    table: TableDescriptor, parent: TableDescriptor, before: TableDescriptor | None, ids: Mapping[int, int]
) -> TableDescriptor:
    known, wanted = row_triggers(before), row_triggers(parent)
    triggers = {each.name: each for each in table.triggers if each.name in wanted or each.name not in known}
    for name, trigger in wanted.items():
        if name in triggers and name not in known:
            raise DuplicateObjectError(f'trigger "{name}" for relation "{table.name}" already exists')
        # ENABLE and DISABLE reach the partitions by themselves, unless they say ONLY.
        if name not in known or _replace(known[name], firing=trigger.firing, comment=trigger.comment) != trigger:
            triggers[name] = _replace(
                trigger,
                update_columns=tuple([ids[each] for each in trigger.update_columns]),
                condition_columns=tuple([(ids[each], called) for each, called in trigger.condition_columns]),
                comment=None,
            )
    if any(each.is_row and (each.old_table or each.new_table) for each in triggers.values()):
        raise FeatureNotSupportedError("ROW triggers with transition tables are not supported on partitions")
    return _replace(table, triggers=tuple([triggers[name] for name in sorted(triggers)]))


def detached(table: TableDescriptor, parent: TableDescriptor) -> TableDescriptor:
    """Return a partition as a standalone table.  It keeps its indexes and constraints, and loses the triggers of its parent."""
    primary, *indexes = [_replace(each, parent_index="") for each in (table.primary, *table.indexes)]
    return _replace(
        table,
        primary=primary,
        indexes=tuple(indexes),
        foreign_keys=tuple([_replace(key, parent_key="") for key in table.foreign_keys]),
        triggers=tuple([each for each in table.triggers if each.name not in row_triggers(parent)]),
        partition_of=None,
    )
