"""CREATE PUBLICATION, and the actions of ALTER PUBLICATION that change its tables, schemas and options.

Invariants:
- A user publishes only own tables.  ALL TABLES and TABLES IN SCHEMA take a superuser, because they include the future tables of others.

Not here: DROP, COMMENT ON, RENAME TO and OWNER TO, which all kinds of objects share (`kind_plans`).
"""

from collections.abc import Mapping

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.publications import listed_table, with_options
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.publications import ListedSchema, ListedTable, PublicationDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.published_tables import why_unpublishable
from dsdb.sql.catalog.rights import denied
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.ddl.objects.graph import find_object, place_of
from dsdb.sql.ddl.objects.publications import Publication, check_name_is_free
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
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
from dsdb.sql.parse.schema.publications import PublicationStatement, TableItem
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


def plan_publication(statement: PublicationStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE or ALTER PUBLICATION."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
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

    return DdlPlan(statement.tag, lambda _: edit)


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
    found = find_object(ObjectName(kind="PUBLICATION", parts=(statement.name,)), place_of(binder.catalog, binder.session))
    assert isinstance(found, Publication), found
    found.check_owner(binder.access)
    return found.held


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
    tables = {table.table_id: table for table in [_table(item, binder) for item in statement.tables]}
    absent = [f'relation "{table.name}" is' for number, table in tables.items() if number not in old.listed]
    if absent := absent + [f'tables from schema "{name}" are' for each, name in schemas.items() if each not in old.schemas]:
        raise UndefinedObjectError(f"{absent[0]} not part of the publication")
    left = tuple([each for each in old.tables if each.table_id not in tables])
    return _replace(old, tables=left, schemas=tuple([each for each in old.schemas if each not in schemas]))


def _listed_tables(statement: PublicationStatement, binder: StatementBinder) -> list[ListedTable]:
    found: dict[int, ListedTable] = {}
    for item in statement.tables:
        table = _table(item, binder)
        binder.access.check_owner(table)
        if (kind := why_unpublishable(table, binder.catalog)) is not None:
            raise InvalidParameterError(f'cannot add relation "{table.name}" to publication', detail=f"It is not possible for {kind}.")
        listed, earlier = listed_table(item, table, binder), found.get(table.table_id)
        if earlier is not None and (earlier.reference.columns or listed.reference.columns or earlier != listed):
            raise DuplicateObjectError(f'conflicting or redundant WHERE clauses or column lists for table "{table.name}"')
        found[table.table_id] = listed
    return list(found.values())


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
