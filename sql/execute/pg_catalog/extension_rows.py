"""Rows of pg_extension and pg_available_extensions, and the members of extensions."""

from collections.abc import Iterator

from dsdb.sql.catalog.code.extensions import EXTENSIONS, SYSTEM_EXTENSION, Extension
from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS
from dsdb.sql.catalog.object_ids import ROOT_OID
from dsdb.sql.catalog.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.system_tables import SYSTEM_SCHEMA, SYSTEM_TABLES
from dsdb.sql.execute.pg_catalog.relation_rows import Rows
from dsdb.sql.execute.pg_catalog.shown import SCHEMA_OIDS, Shown, Wanted

_VERSION = "1.0"


def extensions(shown: Shown) -> list[Extension]:
    """Return the extensions of the session's database."""
    return [each for each in EXTENSIONS.values() if each.is_installed(shown.catalog.members(shown.database.database_id))]


def members_of(extension: Extension) -> Iterator[tuple[str, int]]:
    """Yield for each member the table of pg_catalog that lists it, and its oid."""
    if extension is SYSTEM_EXTENSION:
        yield "pg_namespace", SCHEMA_OIDS[SYSTEM_SCHEMA]
        yield from (("pg_class", table.table_id) for table in SYSTEM_TABLES.values())
    else:
        yield "pg_language", LANGUAGE_OIDS[extension.name]


def extension_rows(shown: Shown, _: Wanted) -> Rows:
    """Yield pg_extension."""
    for each in extensions(shown):
        yield {"oid": each.oid, "extname": each.name, "extowner": ROOT_OID, "extnamespace": SCHEMA_OIDS[PG_CATALOG], "extversion": _VERSION}


def available_extension_rows(shown: Shown, _: Wanted) -> Rows:
    """Yield pg_available_extensions."""
    for each in EXTENSIONS.values():
        installed = _VERSION if each in extensions(shown) else None
        yield {"name": each.name, "default_version": _VERSION, "installed_version": installed, "comment": each.comment}
