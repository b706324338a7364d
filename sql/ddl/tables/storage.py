"""Actions of ALTER TABLE and ALTER INDEX that tune PostgreSQL's storage.  They are checked and kept, and have no effect.

Only the parameter `audit` and those of a row TTL have one.
"""

from collections.abc import Callable, Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.definitions.inherited_parts import with_index
from dsdb.sql.bind.definitions.row_ttl import divide_options, with_ttl, without_ttl
from dsdb.sql.bind.definitions.tables import checked_compression, checked_storage
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.operator_classes import method_of
from dsdb.sql.catalog.options.storage_parameters import OF_COLUMNS, OF_INDEXES, OF_TABLES, Known, with_parameters, without_parameters
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidParameterError,
    InvalidTableDefinitionError,
    UndefinedColumnError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.alter_actions import (
    SetColumnStorage,
    SetIndexStatistics,
    SetLogged,
    SetParameters,
    SetReplicaIdentity,
    SetStatistics,
)
from dsdb.sql.session.state.result import Notice

with deferrable_imports():
    from dsdb.sql.catalog.options import arrow_decimal

STATISTICS_TARGET_MAX = 10_000
_replace = msgspec.structs.replace


def changed_parameters(old: Sequence[str], action: SetParameters, known: Known) -> tuple[str, ...]:
    """Return parameters after SET (…) or RESET (…)."""
    return without_parameters(old, action.parameters) if action.is_reset else with_parameters(old, action.parameters, known)


def set_parameters(action: SetParameters, alteration: Alteration) -> None:
    """Set or reset parameters of the table, or of a column."""
    if action.column is not None:
        column = alteration.column(action.column)
        decimal = column.arrow_decimal
        for name, value in action.parameters:
            if name == arrow_decimal.ARROW_DECIMAL:
                decimal = None if action.is_reset else arrow_decimal.read_arrow_decimal(value, column)
        kept = [each for each in action.parameters if each.name != arrow_decimal.ARROW_DECIMAL]
        parameters = changed_parameters(column.parameters, _replace(action, parameters=tuple(kept)), OF_COLUMNS)
        alteration.replace_column(column, parameters=parameters, arrow_decimal=decimal)
        return
    for name, value in action.parameters:
        if name == "audit":
            alteration.set_access(audited=() if action.is_reset else _audited(value or ""))
    of_ttl, others = divide_options([each for each in action.parameters if each.name != "audit"])
    table = _replace(
        alteration.table, parameters=changed_parameters(alteration.table.parameters, _replace(action, parameters=others), OF_TABLES)
    )
    alteration.table = (
        without_ttl(table, of_ttl) if action.is_reset else with_ttl(table, of_ttl, alteration.editor.catalog, alteration.binder)
    )


def _audited(uses: str) -> tuple[str, ...]:
    found = tuple(sorted({use.strip().lower() for use in uses.split(",") if use.strip()}))
    if not set(found) <= {"read", "write"}:
        raise InvalidParameterError(f'invalid value for table option "audit": "{uses}"', hint="Give 'read', 'write' or 'read, write'.")
    return found


def with_index_parameters(table: TableDescriptor, index_id: int, action: SetParameters) -> TableDescriptor:
    """Return a table after ALTER INDEX … SET or RESET."""
    if any(name == "buckets" for name, _ in action.parameters):
        raise FeatureNotSupportedError("the buckets of an index cannot be changed", hint="Create another index, and drop this one.")

    def changed(index: IndexDescriptor) -> IndexDescriptor:
        known = OF_INDEXES[method_of(index)]
        return _replace(index, parameters=changed_parameters(index.parameters, action, known)) if index.index_id == index_id else index

    return _with_indexes(table, changed)


def _with_indexes(table: TableDescriptor, changed: Callable[[IndexDescriptor], IndexDescriptor]) -> TableDescriptor:
    return _replace(table, primary=changed(table.primary), indexes=tuple(map(changed, table.indexes)))


def checked_target(target: int, notices: list[Notice]) -> int:
    """Return a statistics target within its bounds.  Raises InvalidParameterError."""
    if target < -1:
        raise InvalidParameterError(f"statistics target {target} is too low")
    if target > STATISTICS_TARGET_MAX:
        notices.append(Notice(f"lowering statistics target to {STATISTICS_TARGET_MAX}", InvalidParameterError.sqlstate, "WARNING"))
    return min(target, STATISTICS_TARGET_MAX)


def set_statistics(action: SetStatistics, alteration: Alteration) -> None:
    """Set the statistics target of a column."""
    target = checked_target(action.target, alteration.notices)
    alteration.replace_column(alteration.column(action.column), statistics_target=target)


def with_index_statistics(table: TableDescriptor, index_id: int, action: SetIndexStatistics, notices: list[Notice]) -> TableDescriptor:
    """Return a table after ALTER INDEX … SET STATISTICS, which only an expression takes."""
    index, at = next(each for each in (table.primary, *table.indexes) if each.index_id == index_id), action.number - 1
    if at < 0:
        raise InvalidParameterError("column number must be in range from 1 to 32767")
    if at >= len(index.columns) + len(index.stored):
        raise UndefinedColumnError(f'column number {action.number} of relation "{index.name}" does not exist')
    column_id = [*(part.column_id for part in index.columns), *index.stored][at]
    if all(part.column_id != column_id for part in index.expressions):
        column = f'{"non-expression" if at < len(index.columns) else "included"} column "{table.column_by_id(column_id).name}"'
        raise FeatureNotSupportedError(f'cannot alter statistics on {column} of index "{index.name}"')
    if table.partition_key is not None:
        raise FeatureNotSupportedError("cannot alter statistics on a partitioned index", hint="Alter the indexes of the partitions.")
    targets = list(index.statistics_targets or [-1] * len(index.columns))
    targets[at] = checked_target(action.target, notices)
    return with_index(table, index, statistics_targets=tuple(targets) if max(targets) >= 0 else ())


def set_column_storage(action: SetColumnStorage, alteration: Alteration) -> None:
    """Set the storage mode or the compression of a column."""
    column = alteration.column(action.column)
    if action.is_compression:
        alteration.replace_column(column, compression=checked_compression(action.name, column.type))
    else:
        alteration.replace_column(column, storage=checked_storage(action.name, column.type))


def set_logged(action: SetLogged, alteration: Alteration) -> None:
    """Mark the table as logged or unlogged.  As in PostgreSQL, no logged table may refer to an unlogged one."""
    table = alteration.table
    if table.schema_id == alteration.editor.catalog.temporary_schema_id:
        raise InvalidTableDefinitionError(f'cannot change logged status of table "{table.name}" because it is temporary')
    others = {key.parent_id for key in table.foreign_keys} if action.is_logged else {each.table_id for each in alteration.children()}
    for other in map(alteration.other, sorted(others - {table.table_id})):
        is_linked = action.is_logged or any(key.parent_id == table.table_id for key in other.foreign_keys)
        if is_linked and other.is_unlogged == action.is_logged:
            mine, theirs = ("logged", "unlogged") if action.is_logged else ("unlogged", "logged")
            raise InvalidTableDefinitionError(
                f'could not change table "{table.name}" to {mine} because it references {theirs} table "{other.name}"'
            )
    alteration.table = _replace(table, is_unlogged=not action.is_logged)


def _named_index(name: str, table: TableDescriptor) -> IndexDescriptor:
    found = next((index for index in (table.primary, *table.indexes) if index.name == name and not table.has_hidden_key(index)), None)
    if found is None:
        raise UndefinedObjectError(f'index "{name}" for table "{table.name}" does not exist')
    return found


def clustered_on(name: str | None, table: TableDescriptor) -> TableDescriptor:
    """Return a table in which one index, or none, is marked as that of CLUSTER."""
    chosen = None if name is None else _named_index(name, table)
    if chosen is not None and chosen.method not in ("", "btree", "gist"):
        raise FeatureNotSupportedError(f'cannot cluster on index "{chosen.name}" because access method does not support clustering')
    if chosen is not None and chosen.predicate is not None:
        raise FeatureNotSupportedError(f'cannot cluster on partial index "{chosen.name}"')
    return _with_indexes(table, lambda index: _replace(index, is_clustered=index is chosen))


def set_replica_identity(action: SetReplicaIdentity, alteration: Alteration) -> None:
    """Note what PostgreSQL's logical replication would send of old rows."""
    chosen = None if action.index is None else _named_index(action.index, alteration.table)
    if chosen is not None:
        if not chosen.unique:
            raise WrongObjectTypeError(f'cannot use non-unique index "{chosen.name}" as replica identity')
        if chosen.expressions or chosen.predicate is not None:
            kind = "expression" if chosen.expressions else "partial"
            raise FeatureNotSupportedError(f'cannot use {kind} index "{chosen.name}" as replica identity')
        for column in [alteration.table.column_by_id(part.column_id) for part in chosen.columns]:
            if column.nullable:
                raise WrongObjectTypeError(
                    f'index "{chosen.name}" cannot be used as replica identity because column "{column.name}" is nullable'
                )
    table = _with_indexes(alteration.table, lambda index: _replace(index, is_replica_identity=index is chosen))
    alteration.table = _replace(table, replica_identity=action.kind)
