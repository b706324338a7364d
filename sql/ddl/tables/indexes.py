"""CREATE INDEX, DROP INDEX, REINDEX, CLUSTER, and ALTER INDEX."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table, names_of
from dsdb.sql.bind.definitions.indexes import CreateIndex
from dsdb.sql.bind.definitions.inherited_parts import with_index
from dsdb.sql.bind.definitions.standard_bodies import follow_constraint
from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.predefined_roles import MAINTAIN
from dsdb.sql.catalog.released.corrected_functions import newly_filled
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.catalog.stored.collation_versions import has_other_version, other_version_error
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.ddl.core.objects import GraphOf
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.dependents import drop_key_users
from dsdb.sql.ddl.tables.renames import constraint_names, with_renamed_index
from dsdb.sql.ddl.tables.storage import clustered_on, with_index_parameters, with_index_statistics
from dsdb.sql.ddl.tables.table_change import TableChange, TableChangePlan
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateObjectError,
    DuplicateTableError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidSchemaNameError,
    UndefinedObjectError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.alter_actions import KeepAsItIs, Rename, SetIndexStatistics, SetParameters, SetTablespace
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.schema.indexes import ClusterTableStatement, DropIndexStatement, ReindexAllStatement, ReindexStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result

_NEW_SUFFIX = "_ccnew"
"""End of an index's name while REINDEX fills it, as in PostgreSQL."""
_replace = msgspec.structs.replace


def plan_create_index(index: CreateIndex, binder: StatementBinder) -> TableChangePlan:
    """Plan CREATE INDEX."""

    async def edit(editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        table = find_table(index.table, editor.catalog, binder.session)
        name = index.name_for(table, editor.catalog, binder)
        if not editor.catalog.is_relation(schema_of(table), name):
            return TableChange(table, index.added_to(table, name, binder), tuple(map(Notice, index.notices)))
        if not index.if_not_exists:
            raise DuplicateTableError(f'relation "{name}" already exists')
        return (Notice(f'relation "{name}" already exists, skipping', DuplicateTableError.sqlstate),)

    return TableChangePlan("CREATE INDEX", edit, binder)


class DropIndexPlan:
    """A planned DROP INDEX."""

    is_reading = False

    def __init__(self, statement: DropIndexStatement, binder: StatementBinder, graph_of: GraphOf) -> None:
        self.is_writing = False
        self._statement = statement
        self._binder, self._graph_of = binder, graph_of

    async def run(self, execution: Execution) -> Result:
        """Drop the indexes.  Several have a transaction, so that all are dropped or none."""
        notices: list[Notice] = []
        for name in self._distinct_names(execution.catalog):
            notices += (await TableChangePlan("DROP INDEX", partial(self._edit, execution, name), self._binder).run(execution)).notices
        return Result("DROP INDEX", notices=tuple(notices))

    def _distinct_names(self, catalog: Catalog) -> list[TableName]:
        """Return one name of each index, except for those of partitions that go with another one."""
        names = names_of(catalog, self._binder.session)
        found = {name: names.index(name) for name in self._statement.names}
        chosen = {name if each is None else (each[0].table_id, each[1].index_id): name for name, each in found.items()}

        def goes_with_parent(table: TableDescriptor, index: IndexDescriptor) -> bool:
            return any(
                (parent.table_id, above.index_id) in chosen or goes_with_parent(parent, above)
                for parent in catalog.ancestors(table.table_id)[:1]
                for above in parent.indexes
                if above.name == index.parent_index
            )

        return [name for name in chosen.values() if (each := found[name]) is None or not goes_with_parent(*each)]

    async def _edit(self, execution: Execution, parts: TableName, editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        found = named_index(parts, editor.catalog, self._binder, is_dropped=True)
        name = parts[-1]
        if found is None and names_of(editor.catalog, self._binder.session).relation(parts) is not None:
            raise WrongObjectTypeError(f'"{name}" is not an index')
        if found is None:
            if self._statement.if_exists:
                return (Notice(f'index "{name}" does not exist, skipping'),)
            raise UndefinedObjectError(f'index "{name}" does not exist')
        table, index = found
        if index.is_constraint or index is table.primary:
            raise DependentObjectsError(
                f"cannot drop index {name} because constraint {name} on table {table.name} requires it",
                hint=f"You can drop constraint {name} on table {table.name} instead.",
            )
        alteration = Alteration(table, editor, execution, self._binder.for_catalog(editor.catalog), self._graph_of)
        await drop_key_users(alteration, [index], f"index {name}", cascade=self._statement.cascade)
        table = alteration.table
        left = tuple([other for other in table.indexes if other.index_id != index.index_id])
        return TableChange(found[0], _replace(table, indexes=left), tuple(alteration.notices))


def named_index(
    parts: Sequence[str], catalog: Catalog, binder: StatementBinder, *, is_dropped: bool = False
) -> tuple[TableDescriptor, IndexDescriptor] | None:
    """Return an index by name, with its table; None if no relation has the name.  Raises WrongObjectTypeError."""
    names = names_of(catalog, binder.session)
    found = names.index(parts)
    if found is None and (relation := names.relation(parts)) is not None:
        kind = "table" if isinstance(relation, TableDescriptor) else "sequence"
        hint = f"Use DROP {kind.upper()} to remove a {kind}." if is_dropped else f"It is a {kind}."
        raise WrongObjectTypeError(f'"{parts[-1]}" is not an index', hint=hint)
    return found


def plan_alter_index(statement: AlterStatement, binder: StatementBinder) -> TableChangePlan:
    """Plan ALTER INDEX.  RENAME TO also renames the constraint of the index."""

    async def edit(editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        found = named_index(statement.name, editor.catalog, binder)
        if found is None:
            if statement.if_exists:
                return (Notice(f'relation "{statement.name[-1]}" does not exist, skipping'),)
            raise UndefinedTableError(f'relation "{statement.name[-1]}" does not exist')
        table, index = found
        new, notices = table, list[Notice]()
        for action in statement.actions:
            match action:
                case Rename(kind="relation"):
                    if editor.catalog.is_relation(schema_of(table), action.new_name):
                        raise DuplicateTableError(f'relation "{action.new_name}" already exists')
                    if (index is table.primary or index.is_constraint) and action.new_name in constraint_names(table):
                        raise DuplicateObjectError(f'constraint "{action.new_name}" for relation "{table.name}" already exists')
                    new = with_renamed_index(table, index.name, action.new_name)
                    follow_constraint(table, index.name, action.new_name, editor)
                case SetParameters(column=None):
                    new = with_index_parameters(new, index.index_id, action)
                case SetIndexStatistics():
                    new = with_index_statistics(new, index.index_id, action, notices)
                case SetTablespace():
                    new = with_index(new, index, tablespace_id=binder.tablespace_id(action.name))
                case KeepAsItIs():
                    pass
                case _:
                    raise WrongObjectTypeError(f'this action cannot be performed on index "{index.name}"')
        return TableChange(table, new, tuple(notices))

    return TableChangePlan(f"ALTER {statement.kind}", edit, binder)


def plan_cluster(statement: ClusterTableStatement, binder: StatementBinder) -> TableChangePlan:
    """Plan CLUSTER.  It only marks the index, because rows are always in the order of their primary key."""

    async def edit(editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        if not statement.table:
            return ()
        table = names_of(editor.catalog, binder.session).table(statement.table)
        if table.is_view:
            raise WrongObjectTypeError(f'"{table.name}" is not a table or materialized view')
        _allow_maintenance(table, editor, binder)
        name = statement.index or next((index.name for index in (table.primary, *table.indexes) if index.is_clustered), None)
        if name is None:
            raise UndefinedObjectError(f'there is no previously clustered index for table "{table.name}"')
        marked = clustered_on(name, table)
        return () if marked == table or table.partition_key is not None else TableChange(table, marked)

    return TableChangePlan(statement.tag, edit, binder)


def _allow_maintenance(table: TableDescriptor, editor: CatalogEditor, binder: StatementBinder) -> None:
    """Let MAINTAIN suffice for a change of a table.  Raises InsufficientPrivilegeError."""
    Access(editor.catalog, binder.session.current_user).check_maintains(table)
    editor.excused.add(("table", table.table_id))


class ReindexPlan:
    """A planned REINDEX.  New indexes are filled beside the old ones, then replace them."""

    is_reading = False

    def __init__(self, statement: ReindexStatement, binder: StatementBinder) -> None:
        self.is_writing = False
        self._statement = statement
        self._binder = binder
        self._replaced: dict[int, int] = {}
        """Id of each old index ▸ id of the new one."""

    async def run(self, execution: Execution) -> Result:
        """Write the indexes again; those of a partitioned table in each of its partitions."""
        table, chosen = self._chosen(execution.catalog)
        if table.partition_key is not None:
            return await self._of_partitions(table, {index.name for index in chosen}, execution)
        for edit in (self._add_new, self._replace_old):
            plan = TableChangePlan("REINDEX", edit, self._binder)
            await plan.run(execution)
            self.is_writing |= plan.is_writing
        return Result("REINDEX")

    async def _of_partitions(self, table: TableDescriptor, names: set[str], execution: Execution) -> Result:
        execution.access.check_maintains(table)
        for partition in execution.catalog.partitions(table.table_id):
            copies = [index.name for index in partition.indexes if index.parent_index in names]
            for name in copies if self._statement.is_index else [partition.name]:
                plan = ReindexPlan(_replace(self._statement, name=(schema_name(execution.catalog, partition), name)), self._binder)
                await plan.run(execution)
                self.is_writing |= plan.is_writing
        return Result("REINDEX")

    def _chosen(self, catalog: Catalog) -> tuple[TableDescriptor, Sequence[IndexDescriptor]]:
        parts = self._statement.name
        if not self._statement.is_index:
            table = find_table(parts, catalog, self._binder.session)
            return table, table.indexes
        found = named_index(parts, catalog, self._binder)
        if found is None:
            raise UndefinedTableError(f'relation "{parts[-1]}" does not exist')
        table, index = found
        # The primary index holds the rows themselves.
        return table, [] if index is table.primary else [index]

    async def _add_new(self, editor: CatalogEditor) -> TableChange:
        table, chosen = self._chosen(editor.catalog)
        _allow_maintenance(table, editor, self._binder)
        if has_other_version(table.primary):
            raise other_version_error(table.primary, is_primary=True)
        self._replaced = {index.index_id: table.next_index_id + at for at, index in enumerate(chosen)}
        new = [
            _replace(index, index_id=self._replaced[index.index_id], name=f"{index.name}{_NEW_SUFFIX}", is_constraint=False)
            for index in [newly_filled(table, each, editor.catalog) for each in chosen]
        ]
        return TableChange(table, _replace(table, indexes=(*table.indexes, *new), next_index_id=table.next_index_id + len(new)))

    async def _replace_old(self, editor: CatalogEditor) -> TableChange:
        table, _ = self._chosen(editor.catalog)
        _allow_maintenance(table, editor, self._binder)
        old = {new_id: index for old_id, new_id in self._replaced.items() if (index := table.index(old_id)) is not None}
        left = [
            _replace(newly_filled(table, old[index.index_id], editor.catalog), index_id=index.index_id) if index.index_id in old else index
            for index in table.indexes
            if index.index_id not in self._replaced
        ]
        return TableChange(table, _replace(table, indexes=tuple(left)))


class ReindexAllPlan:
    """A planned REINDEX of a schema or a database: that of each table, one after the other.  The catalogue has no indexes."""

    is_reading = False

    def __init__(self, statement: ReindexAllStatement, binder: StatementBinder) -> None:
        self.is_writing = False
        self._statement = statement
        self._binder = binder

    async def run(self, execution: Execution) -> Result:
        """Write the indexes of the tables that the user maintains again."""
        catalog = execution.catalog
        for table in self._tables(catalog, execution.access):
            if table.indexes and table.partition_key is None and execution.access.maintains(table):
                plan = ReindexPlan(ReindexStatement(name=(schema_name(catalog, table), table.name), is_index=False), self._binder)
                with suppress(UndefinedTableError):  # it was dropped meanwhile
                    await plan.run(execution)
                self.is_writing |= plan.is_writing
        return Result("REINDEX")

    def _tables(self, catalog: Catalog, access: Access) -> list[TableDescriptor]:
        kind, name, database = self._statement.kind, self._statement.name, self._binder.database
        tables = users_own(catalog, database.database_id, catalog.tables(database.database_id))
        tables = [each for each in tables if each.schema_id != catalog.temporary_schema_id]
        if kind != "SCHEMA" or name is None:
            if name not in (None, database.name):
                raise FeatureNotSupportedError("can only reindex the currently open database")
            if not access.has_role(MAINTAIN):
                access.check_owner(database)
            return tables if kind == "DATABASE" else []
        if name in VIRTUAL_SCHEMAS:
            return []
        if (schema_id := self._binder.names.schema_id(name)) is None:
            raise InvalidSchemaNameError(f'schema "{name}" does not exist')
        if not access.has_role(MAINTAIN) and not access.owns_schema(
            database.database_id, 0 if schema_id == database.database_id else schema_id
        ):
            raise InsufficientPrivilegeError(f"must be owner of schema {name}")
        return [each for each in tables if schema_name(catalog, each) == name]
