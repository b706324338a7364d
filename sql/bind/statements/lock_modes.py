"""The table lock modes that PostgreSQL would take for a statement.  They conflict with LOCK TABLE and with schema changes."""

from collections.abc import Iterable, Iterator
from typing import TypeAlias

from dsdb.sql.bind.definitions.create_table import CreateTable
from dsdb.sql.bind.definitions.indexes import CreateIndex
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.bound_statement import BoundStatement, Declare, Explain
from dsdb.sql.bind.writes.bound_write import write_of
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.policies import DELETE, UPDATE
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.ir.relational import Modify, Select
from dsdb.sql.ir.rewriting import relations_in
from dsdb.sql.parse.admin.analyze import AnalyzeStatement
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.rights.policies import PolicyStatement
from dsdb.sql.parse.schema.alter_actions import (
    AddConstraint,
    AlterAction,
    ClusterOn,
    SetFiring,
    SetParameters,
    SetParent,
    SetStatistics,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.alter_table import AlterPartitions, AlterStatement
from dsdb.sql.parse.schema.constraints import ForeignKey
from dsdb.sql.parse.schema.indexes import ClusterTableStatement, DropIndexStatement, ReindexStatement
from dsdb.sql.parse.schema.objects import AlterObject, CommentStatement, DropObjects
from dsdb.sql.parse.schema.rules import CreateRuleStatement
from dsdb.sql.parse.schema.statistics_objects import CreateStatisticsStatement
from dsdb.sql.parse.schema.tables import CreateTableStatement, TruncateStatement
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.parse.schema.views import CreateViewStatement, RefreshStatement
from dsdb.sql.parse.session.transactions import LockStatement
from dsdb.sql.parse.transfer.loads import CopyStatement, ImportStatement
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep

TableMode: TypeAlias = tuple[TableDescriptor, LockMode]
_TABLES = ("TABLE", "VIEW", "MATERIALIZED VIEW")


def table_modes(bound: BoundStatement, named: Iterable[TableDescriptor], names: Names) -> list[TableMode]:
    """Return the tables of a statement with their modes.  named: those that its plan has looked up, which get at least ACCESS SHARE."""
    if isinstance(bound, LockStatement):
        return []
    stronger = list(_stronger(bound, names))
    ids = {table.table_id for table, _ in stronger}
    return [*stronger, *[(table, LockMode.ACCESS_SHARE) for table in named if table.table_id not in ids]]


def _stronger(bound: BoundStatement | None, names: Names) -> Iterator[TableMode]:
    by_id = names.catalog.table_by_id
    match bound:
        case WholeQuery():
            yield from _of_query(bound, names)
        case Explain():
            yield from _stronger(bound.statement, names)
        case CreateTable(partition=CreateTableStatement(parent=parent)):
            yield from _in_mode(LockMode.ACCESS_EXCLUSIVE, [_table_of(parent, names)])
        case CreateTable() if bound.definition.inherits_from:
            yield from _in_mode(LockMode.ACCESS_EXCLUSIVE, map(by_id, bound.definition.inherits_from))
        case Declare() | CreateTable():
            yield from _stronger(bound.query, names)
        case DropObjects(cascade=True, tag="DROP SCHEMA"):
            yield from _in_mode(LockMode.ACCESS_EXCLUSIVE, _tables_of_schemas(bound, names))
        case DropObjects(tag="DROP TABLE"):
            for table in filter(None, [_table_of(name.parts, names) for name in bound.names]):
                yield from _in_mode(LockMode.ACCESS_EXCLUSIVE, [*map(by_id, table.parent_ids), table])
        case TruncateStatement(cascade=True):
            yield from _in_mode(LockMode.ACCESS_EXCLUSIVE, _truncated_in_cascade(bound, names))
        case ReplicationStep():
            yield from _in_mode(LockMode.ROW_EXCLUSIVE, map(by_id, bound.table_ids))
        case CopyStatement() | ImportStatement():
            if (target := _table_of(bound.table, names)) is not None:
                yield target, LockMode.ROW_EXCLUSIVE
                yield from _parents(target, names)
        case _:
            mode, named = _of_command(bound)
            yield from _in_mode(mode, [_table_of(name, names) for name in named])


def _in_mode(mode: LockMode, tables: Iterable[TableDescriptor | None]) -> list[TableMode]:
    """Pair the tables that exist with a mode."""
    return [(table, mode) for table in tables if table is not None]


def _tables_of_schemas(statement: DropObjects, names: Names) -> Iterator[TableDescriptor]:
    for schema_id in filter(None, [names.schema_id(str(name)) for name in statement.names]):
        yield from [each for each in names.catalog.contents(schema_id) if isinstance(each, TableDescriptor)]


def _truncated_in_cascade(statement: TruncateStatement, names: Names) -> Iterator[TableDescriptor]:
    """Yield the named tables, and all whose foreign keys lead to them."""
    waiting = [table for name in statement.tables if (table := _table_of(name, names)) is not None]
    seen = set[int]()
    while waiting:
        table = waiting.pop()
        seen.add(table.table_id)
        yield table
        children = map(names.catalog.table_by_id, table.referenced_by)
        waiting += [child for child in children if child is not None and child.table_id not in seen]


def _of_query(query: WholeQuery, names: Names) -> Iterator[TableMode]:
    for node in relations_in(query.tree):
        if isinstance(node, Select):
            yield from [(lock.table, LockMode.ROW_SHARE) for lock in node.locks]
        if not isinstance(node, Modify):
            continue
        write = write_of(node)
        yield write.table, LockMode.ROW_EXCLUSIVE
        if write.command != DELETE:
            assigned = {write.table.columns[position].column_id for action in write.actions for position in action.positions}
            yield from _parents(write.table, names, assigned if write.command == UPDATE else None)


def _parents(table: TableDescriptor, names: Names, column_ids: set[int] | None = None) -> Iterator[TableMode]:
    """Yield the tables that a table's foreign keys refer to.  column_ids: only the keys with one of these columns."""
    for key in table.foreign_keys:
        parent = names.catalog.table_by_id(key.parent_id)
        if parent is not None and (column_ids is None or not column_ids.isdisjoint(key.columns)):
            yield parent, LockMode.ROW_SHARE


def _of_command(bound: BoundStatement | None) -> tuple[LockMode, Iterable[TableName]]:
    match bound:
        case AlterStatement(kind="INDEX"):
            return LockMode.SHARE_UPDATE_EXCLUSIVE, [bound.name]
        case AlterStatement():
            parents = [each.parent for each in bound.actions if isinstance(each, SetParent)]
            return max(map(_of_action, bound.actions), default=LockMode.ACCESS_EXCLUSIVE), [*parents, bound.name]
        case AlterPartitions():
            return LockMode.SHARE_UPDATE_EXCLUSIVE if bound.is_index else LockMode.ACCESS_EXCLUSIVE, [bound.name, bound.partition]
        case AnalyzeStatement():
            return LockMode.SHARE_UPDATE_EXCLUSIVE, [name for name, _ in bound.tables]
        case CommentStatement(kind="TABLE" | "COLUMN" | "VIEW"):
            return LockMode.SHARE_UPDATE_EXCLUSIVE, [bound.name]
        case ClusterTableStatement() | CreateStatisticsStatement():
            return LockMode.SHARE_UPDATE_EXCLUSIVE, [bound.table]
        case CreateIndex():
            return LockMode.SHARE, [bound.table]
        case ReindexStatement():
            return LockMode.SHARE, [bound.name]
        case CreateTriggerStatement():
            return LockMode.SHARE_ROW_EXCLUSIVE, [bound.table]
        case RefreshStatement() | CreateViewStatement(or_replace=True):
            return LockMode.ACCESS_EXCLUSIVE, [bound.name]
        case DropObjects():
            return LockMode.ACCESS_EXCLUSIVE, [name.parts if name.kind in _TABLES else name.table for name in bound.names]
        case AlterObject():
            return LockMode.ACCESS_EXCLUSIVE, [bound.name.table]
        case DropIndexStatement():
            return LockMode.ACCESS_EXCLUSIVE, bound.names
        case TruncateStatement():
            return LockMode.ACCESS_EXCLUSIVE, bound.tables
        case _ if isinstance(bound, PolicyStatement | CreateRuleStatement):
            return LockMode.ACCESS_EXCLUSIVE, [bound.table]
    return LockMode.ACCESS_SHARE, ()


def _of_action(action: AlterAction) -> LockMode:
    if isinstance(action, ValidateConstraint | SetParameters | SetStatistics | ClusterOn):
        return LockMode.SHARE_UPDATE_EXCLUSIVE
    adds_foreign_key = isinstance(action, AddConstraint) and isinstance(action.constraint, ForeignKey)
    return LockMode.SHARE_ROW_EXCLUSIVE if adds_foreign_key or isinstance(action, SetFiring) else LockMode.ACCESS_EXCLUSIVE


def _table_of(name: TableName, names: Names) -> TableDescriptor | None:
    """Find a table by its name or by that of an index.  The statement itself reports a wrong name."""
    try:
        index = names.index(name) if name else None
        return index[0] if index is not None else names.find_table(name) if name else None
    except FeatureNotSupportedError:
        return None
