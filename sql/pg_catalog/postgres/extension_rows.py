"""Rows of pg_extension and the tables of available extensions, and the members of extensions."""

from collections.abc import Iterator

from dsdb.sql.catalog.code.extensions import EXTENSIONS, FORMER_EXTENSION, SYSTEM_EXTENSION, Extension
from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS
from dsdb.sql.catalog.object_ids import role_oid
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, SYSTEM_TABLES
from dsdb.sql.pg_catalog.postgres.relation_rows import Fields, Rows
from dsdb.sql.pg_catalog.postgres.shown import SCHEMA_OIDS, Shown
from dsdb.sql.types.sql_type import DEFINITIONS


def members_of(extension: Extension) -> Iterator[tuple[str, int]]:
    """Yield for each member the table of pg_catalog that lists it, and its oid."""
    if extension is SYSTEM_EXTENSION:
        yield "pg_namespace", SCHEMA_OIDS[SYSTEM_SCHEMA]
        yield from (("pg_class", table.table_id) for table in SYSTEM_TABLES.values())
    if extension.name in LANGUAGE_OIDS:
        yield "pg_language", LANGUAGE_OIDS[extension.name]
    for type_ in DEFINITIONS.values():
        if type_.extension == extension.name:
            yield from (("pg_type", type_.entry.oid), ("pg_type", type_.entry.array))


def extension_rows(shown: Shown) -> Rows:
    """Yield pg_extension."""
    for each in shown.extensions:
        names: Fields = {"oid": each.extension.oid, "extname": each.name, "extversion": each.extension.version}
        place: Fields = {"extowner": role_oid(each.held.owner_id), "extnamespace": shown.extension_schema_oid(each.name)}
        yield names | place | {"extrelocatable": each.extension.is_relocatable}


def available_extension_rows(shown: Shown) -> Rows:
    """Yield pg_available_extensions, and pg_available_extension_versions."""
    installed = {each.name for each in shown.extensions}
    for each in (FORMER_EXTENSION, *EXTENSIONS.values()):
        yield {
            "name": each.name,
            "default_version": each.version,
            "installed_version": each.version if each.name in installed else None,
            "version": each.version,
            "installed": each.name in installed,
            "superuser": True,
            "trusted": each.is_trusted,
            "relocatable": each.is_relocatable,
            "schema": None if each.is_relocatable else PG_CATALOG,
            "comment": each.comment,
        }
