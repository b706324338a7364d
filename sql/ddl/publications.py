"""Publications: their kind of object, CREATE PUBLICATION, and the actions of ALTER PUBLICATION on tables, schemas and options.

Invariants:
- A dropped table or schema leaves its publications.
- A user publishes only own tables.  ALL TABLES and TABLES IN SCHEMA take a superuser, because they include the future tables of others.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.deparse.display import display_for_dumps
from dsdb.sql.bind.definitions.publications import listed_table, row_filter, with_options
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.publications import ListedSchema, ListedTable, PublicationDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import listed_oid
from dsdb.sql.catalog.published_tables import why_unpublishable
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.ddl.core.objects import AUTOMATIC, NORMAL, Address, CatalogObject, Dependency, MemberObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.objects import Table
from dsdb.sql.errors import (
    DuplicateObjectError,
    InsufficientPrivilegeError,
    InvalidParameterError,
    InvalidSchemaNameError,
    ObjectNotInStateError,
    SqlSyntaxError,
    UndefinedObjectError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.phrases import OnlyName
from dsdb.sql.parse.schema.publications import PublicationStatement, TableItem
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name

_replace = msgspec.structs.replace


class Publication(MemberObject[PublicationDescriptor]):
    """A publication."""

    WORDS = ("PUBLICATION",)
    DESCRIPTOR = PublicationDescriptor
    LISTED_IN = "pg_publication"
    DUMPED_AS = "publication"

    def __init__(self, place: Place, desc: PublicationDescriptor) -> None:
        super().__init__(place, desc)
        self.schema_id = None

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List them, oldest first."""
        return [cls(place, each) for each in place.catalog.publications(place.database.database_id)]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one."""
        return next((each for each in cls.every(place) if each.name == str(name)), None)

    def needs(self) -> Iterator[Dependency]:
        """Yield nothing: it outlives its tables."""
        return iter(())

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield nothing."""
        return iter(())

    def definition(self) -> str:
        """Return CREATE PUBLICATION."""
        desc, options = self.desc, [f"publish = '{', '.join(self.desc.commands)}'"]
        options += ["publish_via_partition_root = true"] * desc.is_via_root + ["origin = none"] * desc.is_local_only
        options += ["truncate_as_delete = true"] * desc.deletes_truncated
        parts = [*[PublicationTable(self, each) for each in desc.tables], *[PublicationSchema(self, each) for each in desc.schemas]]
        objects = "ALL TABLES" if desc.has_all_tables else ", ".join(sorted([each.sql_name() for each in parts]))
        return f"CREATE {self.sql_name()}{objects and f' FOR {objects}'} WITH ({', '.join(options)})"

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename it."""
        check_name_is_free(name, self.place)
        self.change(editor, name=name)

    def set_owner(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change its owner, who must be able to create it.  Raises InsufficientPrivilegeError."""
        access = Access(editor.catalog, self.place.session.current_user)
        if not access.role.is_superuser:
            owner, is_wide = access.of_role(owner_id), self.desc.has_all_tables or bool(self.desc.schemas)
            if not owner.rights(self.place.database) & Right.CREATE or (is_wide and not owner.role.is_superuser):
                raise InsufficientPrivilegeError(f'permission denied to change owner of publication "{self.name}"')
        super().set_owner(editor, owner_id)


def check_name_is_free(name: str, place: Place) -> None:
    """Check that the database has no publication of a name.  Raises DuplicateObjectError."""
    if any(each.name == name for each in Publication.every(place)):
        raise DuplicateObjectError(f'publication "{name}" already exists')


class _Listed(CatalogObject):
    """A table or schema in a publication.  listed_id: its id."""

    def __init__(self, publication: Publication, listed_id: int) -> None:
        self.publication, self.listed_id = publication, listed_id
        self.place, self.stored_in, self.name = publication.place, publication.stored_in, publication.name
        self.oid = listed_oid(publication.object_id, listed_id)

    @property
    def key(self) -> tuple[object, ...]:
        """Its publication, and what it names."""
        return (type(self), self.publication.object_id, self.listed_id)

    @property
    def address(self) -> Address:
        """Its row."""
        return Address(self.LISTED_IN, self.oid)

    def needs(self) -> Iterator[Dependency]:
        """Yield its publication, and what it names."""
        return iter((Dependency(self.publication.object_id, AUTOMATIC), Dependency(self.listed_id, AUTOMATIC)))


class PublicationTable(_Listed):
    """A table in a publication."""

    LISTED_IN = "pg_publication_rel"
    COLUMN_USE = "by a publication"
    noun = "publication relation"

    def __init__(self, publication: Publication, desc: ListedTable) -> None:
        super().__init__(publication, desc.table_id)
        table = self.place.catalog.table_by_id(desc.table_id)
        assert table is not None, "a dropped table leaves its publications"
        self.desc, self.table = desc, table

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all publications."""
        return [cls(publication, each) for publication in Publication.every(place) for each in publication.desc.tables]

    @property
    def description(self) -> str:
        """Its table and publication."""
        return f"publication of {Table(self.place, self.table).description} in publication {self.name}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return it as CREATE PUBLICATION has it."""
        table, text = self.table, row_filter(self.desc, self.table)
        columns = ", ".join([quoted_name(each.name) for each in table.columns if each.column_id in self.desc.columns])
        condition = "" if text is None else f" WHERE ({display_for_dumps(self.place.catalog, table).expression(text, table)})"
        only = "ONLY " if self.place.catalog.inheritors(table.table_id) else ""
        return f"TABLE {only}{Table(self.place, table).named(is_qualified=True)}{columns and f' ({columns})'}{condition}"

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns in its list and its filter."""
        return (Dependency(self.listed_id, NORMAL, column_id) for column_id, _ in self.desc.reference.columns)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its publication."""
        if (desc := editor.current(self.publication.desc)) is not None:
            editor.put(msgspec.structs.replace(desc, tables=tuple([each for each in desc.tables if each.table_id != self.listed_id])))


class PublicationSchema(_Listed):
    """A schema in a publication."""

    LISTED_IN = "pg_publication_namespace"
    noun = "publication namespace"

    def __init__(self, publication: Publication, desc: ListedSchema) -> None:
        super().__init__(publication, desc.schema_id or publication.desc.database_id)
        self.desc = desc

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all publications."""
        return [cls(publication, each) for publication in Publication.every(place) for each in publication.desc.schemas]

    @property
    def description(self) -> str:
        """Its schema and publication."""
        return f"publication of schema {self.place.schema_name(self.desc.schema_id)} in publication {self.name}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return it as CREATE PUBLICATION has it."""
        return f"TABLES IN SCHEMA {quoted_name(self.place.schema_name(self.desc.schema_id))}"

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its publication."""
        if (desc := editor.current(self.publication.desc)) is not None:
            editor.put(msgspec.structs.replace(desc, schemas=tuple([each for each in desc.schemas if each != self.desc])))


def plan_publication(statement: PublicationStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE or ALTER PUBLICATION."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        present = binder.for_catalog(editor.catalog)
        old = await _created(statement, present, editor) if statement.action == "CREATE" else _found(statement, present)
        new = with_options(old, statement.options)
        if statement.tables or statement.schemas:
            new = _with_objects(new, statement, present)
        _check_roots(new, editor.catalog)
        editor.put(new)
        # A publication is in no schema, so the usual check of rights does not fit.
        editor.excused.add(key_of(new))
        return ()

    return DdlPlan(statement.tag, edit)


async def _created(statement: PublicationStatement, binder: StatementBinder, editor: CatalogEditor) -> PublicationDescriptor:
    place, access = place_of(editor.catalog, binder.session), binder.access
    if not access.rights(place.database) & Right.CREATE:
        raise denied(place.database)
    if statement.has_all_tables and not access.role.is_superuser:
        raise InsufficientPrivilegeError("must be superuser to create FOR ALL TABLES publication")
    check_name_is_free(statement.name, place)
    return PublicationDescriptor(
        publication_id=await editor.new_id(),
        database_id=place.database.database_id,
        name=statement.name,
        owner_id=access.role.role_id,
        has_all_tables=statement.has_all_tables,
    )


def _found(statement: PublicationStatement, binder: StatementBinder) -> PublicationDescriptor:
    name, place = ObjectName(kind="PUBLICATION", parts=(statement.name,)), place_of(binder.catalog, binder.session)
    if (found := Publication.find(name, place)) is None:
        raise Publication.missing(name, place)
    found.check_owner(binder.access)
    return found.desc


def _check_roots(publication: PublicationDescriptor, catalog: Catalog) -> None:
    """Refuse a column list or row filter that would have no effect.  Raises InvalidParameterError."""
    for each in () if publication.is_via_root else publication.tables:
        table = catalog.table_by_id(each.table_id)
        if table is not None and table.partition_key is not None and (each.columns or each.condition is not None):
            message = f'cannot use a column list or WHERE for partitioned table "{table.name}" in publication "{publication.name}"'
            raise InvalidParameterError(message, hint="Set publish_via_partition_root, or give them to its partitions.")


def _with_objects(old: PublicationDescriptor, statement: PublicationStatement, binder: StatementBinder) -> PublicationDescriptor:
    """Return a publication with the tables and schemas of a statement added, dropped, or in place of its own."""
    if old.has_all_tables:
        raise ObjectNotInStateError(f'publication "{old.name}" is defined as FOR ALL TABLES', detail="It lists no tables or schemas.")
    schemas = dict([_schema(name, binder) for name in statement.schemas])
    if statement.action == "DROP":
        return _without(old, statement, schemas, binder)
    if schemas and not binder.access.role.is_superuser:
        raise InsufficientPrivilegeError("must be superuser to publish the tables in a schema")
    kept = _replace(old, tables=(), schemas=()) if statement.action == "SET" else old
    tables = _listed_tables(statement, binder)
    known = [f'relation "{each.reference.name}"' for each in tables if each.table_id in kept.listed]
    if known := known + [f'schema "{name}"' for each, name in schemas.items() if each in kept.schemas]:
        raise DuplicateObjectError(f'{known[0]} is already member of publication "{old.name}"')
    new = _replace(kept, tables=(*kept.tables, *tables), schemas=(*kept.schemas, *schemas))
    if new.schemas and any(each.columns for each in new.tables):
        raise InvalidParameterError(f'publication "{old.name}" cannot have both a column list and TABLES IN SCHEMA')
    return new


def _without(
    old: PublicationDescriptor, statement: PublicationStatement, schemas: Mapping[ListedSchema, str], binder: StatementBinder
) -> PublicationDescriptor:
    if any(item.columns or item.condition is not None for item in statement.tables):
        raise SqlSyntaxError("ALTER PUBLICATION ... DROP takes neither a column list nor WHERE")
    tables = {table.table_id: table for _, table in _with_children(statement.tables, binder)}
    absent = [f'relation "{table.name}" is' for number, table in tables.items() if number not in old.listed]
    if absent := absent + [f'tables from schema "{name}" are' for each, name in schemas.items() if each not in old.schemas]:
        raise UndefinedObjectError(f"{absent[0]} not part of the publication")
    left = tuple([each for each in old.tables if each.table_id not in tables])
    return _replace(old, tables=left, schemas=tuple([each for each in old.schemas if each not in schemas]))


def _listed_tables(statement: PublicationStatement, binder: StatementBinder) -> list[ListedTable]:
    found: dict[int, ListedTable] = {}
    for item, table in _with_children(statement.tables, binder):
        binder.access.check_owner(table)
        if (kind := why_unpublishable(table, binder.catalog)) is not None:
            raise InvalidParameterError(f'cannot add relation "{table.name}" to publication', detail=f"It is not possible for {kind}.")
        listed, earlier = listed_table(item, table, binder), found.get(table.table_id)
        if earlier is not None and (earlier.reference.columns or listed.reference.columns or earlier != listed):
            raise DuplicateObjectError(f'conflicting or redundant WHERE clauses or column lists for table "{table.name}"')
        found[table.table_id] = listed
    return list(found.values())


def _with_children(items: Iterable[TableItem], binder: StatementBinder) -> Iterator[tuple[TableItem, TableDescriptor]]:
    """Yield the named tables, and without ONLY those that inherit from them now."""
    for item in items:
        table = _table(item, binder)
        has_children = table.child_generation and not isinstance(item.name, OnlyName)
        yield from [(item, each) for each in (binder.catalog.family(table.table_id) if has_children else (table,))]


def _table(item: TableItem, binder: StatementBinder) -> TableDescriptor:
    binder.names.check_usage(item.name, binder.access)
    return binder.names.changed_table(item.name)


def _schema(name: str | None, binder: StatementBinder) -> tuple[ListedSchema, str]:
    """Return a schema and its name.  name: None for CURRENT_SCHEMA."""
    name = name or binder.names.current_schema()
    if name is None:
        raise InvalidSchemaNameError("no schema has been selected for CURRENT_SCHEMA")
    schema = None if name in VIRTUAL_SCHEMAS else binder.names.schema(name)
    if name in VIRTUAL_SCHEMAS or (schema is not None and schema.is_temporary):
        raise InvalidParameterError(f'cannot add schema "{name}" to publication', detail="It has no lasting tables of users.")
    return ListedSchema(0 if schema is None else schema.schema_id), name
