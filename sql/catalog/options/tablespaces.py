"""Finds tablespaces, and those of databases, tables and indexes.

Invariants:
- A `tablespace_id` of 0 means the default: the database's tablespace for a relation, and pg_default for a database.
- So does the id of a dropped tablespace.  DROP TABLESPACE does not see temporary and uncommitted tables, and need not wait for them.
"""

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.tablespaces import NO_DATABASE, TablespaceDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import InvalidParameterError, UndefinedObjectError

PG_DEFAULT = TablespaceDescriptor(tablespace_id=descriptor_id(1_663), database_id=NO_DATABASE, name="pg_default")


def users_tablespaces(catalog: Catalog) -> list[TablespaceDescriptor]:
    """List the tablespaces that users have created."""
    return [each for each in catalog.members(NO_DATABASE) if isinstance(each, TablespaceDescriptor)]


def tablespace_named(name: str | int, catalog: Catalog) -> TablespaceDescriptor:
    """Find a tablespace by its name or oid.  Raises UndefinedObjectError, InvalidParameterError."""
    for each in (PG_DEFAULT, *users_tablespaces(catalog)):
        if name in (each.name, object_oid(each.tablespace_id)):
            return each
    if name == "pg_global":
        raise InvalidParameterError("only shared relations can be placed in pg_global tablespace")
    raise UndefinedObjectError(f'tablespace "{name}" does not exist')


def tablespace_of(held: DatabaseDescriptor | TableDescriptor | IndexDescriptor, catalog: Catalog) -> TablespaceDescriptor | None:
    """Return the tablespace of an object; None for the default."""
    found = PG_DEFAULT if held.tablespace_id == PG_DEFAULT.tablespace_id else held.tablespace_id and catalog.member(held.tablespace_id)
    return found if isinstance(found, TablespaceDescriptor) else None


def tablespace_id_for(name: str, database: DatabaseDescriptor | None, catalog: Catalog, access: Access) -> int:
    """Return the `tablespace_id` for a relation of a database, or with None for a database.  Raises SqlErrors."""
    found = tablespace_named(name, catalog)
    if found == ((database and tablespace_of(database, catalog)) or PG_DEFAULT):
        return 0
    access.check_reached(found, Right.CREATE)
    return found.tablespace_id


def used_within(database_id: int, catalog: Catalog) -> set[int]:
    """Return the `tablespace_id` of each table and index of a database."""
    tables = list(catalog.tables(database_id))
    return {table.tablespace_id for table in tables} | {each.tablespace_id for table in tables for each in (table.primary, *table.indexes)}


def used_by(database: DatabaseDescriptor, catalog: Catalog) -> set[int]:
    """Return the same with the id of the database's own tablespace."""
    return {(tablespace_of(database, catalog) or PG_DEFAULT).tablespace_id, *used_within(database.database_id, catalog)}
