"""The session's database as the tables of `information_schema` show it, and the forms of names that they share."""

from functools import cached_property

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.extensions import ExtensionDescriptor
from dsdb.sql.catalog.code.named_types import named_type
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.roles import PUBLIC_ID
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.text.names import array_name
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import short_name


class VisibleDatabase:
    """The database that the tables show."""

    def __init__(self, view: CatalogView) -> None:
        self.view = view
        self.catalog: Catalog = view.catalog
        self.database_id = view.database_id
        self.name = view.database.name
        self.access = view.access
        self.display = view.display()

    @cached_property
    def schemas(self) -> dict[str, int]:
        """The id of each schema's owner, by name."""
        owners = {found.name: found.owner_id for found in users_own(self.catalog, self.database_id, self.catalog.schemas(self.database_id))}
        return owners | ({PUBLIC_SCHEMA: self.view.public_owner_id} if self.view.database.has_public else {})

    @cached_property
    def tables(self) -> list[TableDescriptor]:
        """The listed tables and views that the user may see."""
        return [found for found in self.view.tables() if not is_virtual(found) and self._may_see(found)]

    @cached_property
    def sequences(self) -> list[SequenceDescriptor]:
        """The sequences that the user may see."""
        return [
            found for found in users_own(self.catalog, self.database_id, self.catalog.sequences(self.database_id)) if self._may_see(found)
        ]

    def _may_see(self, found: TableDescriptor | SequenceDescriptor) -> bool:
        """Tell whether the user has any right on a relation or its columns.  Others are not shown, as in PostgreSQL."""
        return bool(self.access.rights(found)) or any(self.access.granted(found.owner_id, [each], each.column_id) for each in found.grants)

    def role_name(self, role_id: int) -> str:
        """Return the name of a role."""
        role = self.catalog.role_by_id(role_id)
        return "PUBLIC" if role_id == PUBLIC_ID else str(role_id) if role is None else role.name

    def place(self, described: TableDescriptor | SequenceDescriptor) -> tuple[str, str, str]:
        """Return the catalogue, schema and name of a table or sequence."""
        return self.name, schema_name(self.catalog, described), described.name

    def of_table(self, table: TableDescriptor, name: str) -> tuple[str, str, str]:
        """Return the catalogue, schema and name of something that belongs to a table."""
        return self.name, schema_name(self.catalog, table), name


def yes_or_no(value: bool) -> str:
    """Return a truth value as these tables have it."""
    return "YES" if value else "NO"


def type_names(database: VisibleDatabase, type_: SqlType) -> tuple[str, str, str]:
    """Return data_type, udt_schema and udt_name."""
    named = named_type(type_)
    if named is None and (extension := (type_.element or type_).definition.extension) is not None:
        place = database.display.names.extension_schema(extension) or PG_CATALOG
        # PostgreSQL names the types of pg_catalog.  An extension that was never created looks as it would in its usual schema.
        members = database.catalog.members(database.database_id) if place == PG_CATALOG else ()
        is_created_there = any(isinstance(each, ExtensionDescriptor) and each.name == extension for each in members)
        name = short_name(type_) if is_created_there else "USER-DEFINED"
        return "ARRAY" if type_.is_array else name, place, short_name(type_)
    if named is None:
        return "ARRAY" if type_.is_array else type_.general_name, PG_CATALOG, short_name(type_)
    schema = database.catalog.schema_by_id(named.schema_id)
    place = PUBLIC_SCHEMA if schema is None else schema.name
    return ("ARRAY", place, array_name(named.name)) if type_.is_array and type_.domain is None else ("USER-DEFINED", place, named.name)


def specific_name(routine: RoutineDescriptor) -> str:
    """Return the name that tells a routine from its overloads."""
    return f"{routine.name}_{object_oid(routine.routine_id)}"
