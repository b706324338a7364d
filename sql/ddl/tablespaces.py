"""Tablespaces: their kind of object and their statements.  They touch no file, so they may run in a transaction.

Not here: DROP, COMMENT ON, RENAME TO and OWNER TO (`dsdb.sql.ddl.generic`); the clause TABLESPACE of other statements.
"""

import re
from collections.abc import Iterable
from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.inherited_parts import own_indexes, with_index
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.tablespaces import NO_DATABASE, TablespaceDescriptor
from dsdb.sql.catalog.options.storage_parameters import OF_TABLESPACES, with_clause, with_parameters
from dsdb.sql.catalog.options.tablespaces import PG_DEFAULT, tablespace_named, tablespace_of, used_by, users_tablespaces
from dsdb.sql.catalog.rights import Access, kind_of_owned
from dsdb.sql.ddl.core.checks import new_owner_id, role_id_of
from dsdb.sql.ddl.core.objects import MemberObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.core.ways import note_disturbed_tables
from dsdb.sql.ddl.tables.objects import tables_of
from dsdb.sql.ddl.tables.storage import changed_parameters
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    ObjectNotInStateError,
    ReservedNameError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.tablespaces import AlterTablespaceStatement, CreateTablespaceStatement, MoveAllStatement
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name, quoted_text

_replace = msgspec.structs.replace


class Tablespace(MemberObject[TablespaceDescriptor]):
    """A tablespace.  Like a database, it belongs to the cluster, and is in no dependency graph."""

    WORDS = ("TABLESPACE",)
    DESCRIPTOR = TablespaceDescriptor
    LISTED_IN = "pg_tablespace"

    def __init__(self, place: Place, desc: TablespaceDescriptor) -> None:
        super().__init__(place, desc)
        self.schema_id = None

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of users."""
        return [cls(place, each) for each in users_tablespaces(place.catalog)]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self:
        """Find one.  Raises UndefinedObjectError, and FeatureNotSupportedError for a built-in one."""
        if str(name) in (PG_DEFAULT.name, "pg_global"):
            raise FeatureNotSupportedError(f'tablespace "{name}" cannot be changed or dropped')
        return cls(place, tablespace_named(str(name), place.catalog))

    def definition(self) -> str:
        """Return the statement that creates it unless the cluster has it."""
        location = quoted_text(self.desc.location)
        return f"CREATE TABLESPACE IF NOT EXISTS {quoted_name(self.name)} LOCATION {location}{with_clause(self.desc.parameters)}"

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it.  Raises ObjectNotInStateError if something is in it."""
        for database in editor.catalog.databases():
            if self.object_id in used_by(database, editor.catalog):
                raise ObjectNotInStateError(f'tablespace "{self.name}" is not empty', detail=f'Database "{database.name}" uses it.')
        super().remove(editor)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename it."""
        _check_name(name, editor.catalog)
        self.change(editor, name=name)


def _check_name(name: str, catalog: Catalog) -> None:
    if name.startswith("pg_"):
        raise ReservedNameError(f'unacceptable tablespace name "{name}"', detail='The prefix "pg_" is reserved for system tablespaces.')
    if catalog.members_named(NO_DATABASE, name):
        raise DuplicateObjectError(f'tablespace "{name}" already exists')


def plan_create_tablespace(statement: CreateTablespaceStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE TABLESPACE.  An empty location stands for one within PostgreSQL's own directory."""
    name = statement.name

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        if statement.if_not_exists and editor.catalog.members_named(NO_DATABASE, name):
            return (Notice(f'tablespace "{name}" already exists, skipping', DuplicateObjectError.sqlstate),)
        check_superuser(Access(editor.catalog, binder.session.current_user), "create a tablespace")
        if not re.match(r"$|/|[A-Za-z]:[/\\]", statement.location):
            raise InvalidObjectDefinitionError("tablespace location must be an absolute path")
        _check_name(name, editor.catalog)
        new = TablespaceDescriptor(
            tablespace_id=await editor.new_id(),
            database_id=NO_DATABASE,
            name=name,
            owner_id=new_owner_id(statement.owner, editor, binder.session),
            location=statement.location,
            parameters=with_parameters((), statement.parameters, OF_TABLESPACES),
        )
        editor.put(new)
        editor.excused.add(key_of(new))  # otherwise root would be taken for no owner
        return (Notice("a tablespace has no effect in dsdb: all rows stay in the stores of the nodes"),)

    return DdlPlan(statement.tag, edit)


def plan_alter_tablespace(statement: AlterTablespaceStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER TABLESPACE … SET or RESET."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        found = Tablespace.find(ObjectName(kind="TABLESPACE", parts=(statement.name,)), place_of(editor.catalog, binder.session))
        found.change(editor, parameters=changed_parameters(found.desc.parameters, statement.action, OF_TABLESPACES))
        return ()

    return DdlPlan(statement.tag, edit)


def plan_move_all(statement: MoveAllStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER … ALL IN TABLESPACE."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        catalog, place = editor.catalog, place_of(editor.catalog, binder.session)
        source, default = tablespace_named(statement.source, catalog), tablespace_of(place.database, catalog) or PG_DEFAULT
        target = binder.for_catalog(catalog).tablespace_id(statement.target)
        owners = [role_id_of(name, editor, binder.session) for name in statement.owners]
        for table in [each for each in tables_of(place) if not each.is_view and (each.owner_id in owners or not owners)]:
            new = table
            for index in own_indexes(table) if statement.kind == "INDEX" else ():
                if (tablespace_of(index, catalog) or default) == source:
                    new = with_index(new, index, tablespace_id=target)
            if kind_of_owned(table) == statement.kind.lower() and (tablespace_of(table, catalog) or default) == source:
                new = _replace(table, tablespace_id=target)
            if new != table:
                editor.put(new)
        note_disturbed_tables(editor, execution)
        return ()

    return DdlPlan(statement.tag, edit)
