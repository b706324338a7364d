"""Describes composite types as relations, which they are in PostgreSQL."""

from collections.abc import Iterator

from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, role_oid, schema_oid, type_oid
from dsdb.sql.execute.catalog_views.pg_catalog.shown import Shown, Wanted
from dsdb.storage.datum import Datum


def composites(shown: Shown, wanted: Wanted, ids: str) -> Iterator[CompositeDescriptor]:
    """Yield composite types.  ids: the column of `wanted` that restricts their oids in pg_class."""
    database_id = shown.database_id
    if not shown.has_others:
        return
    if ids in wanted:
        found = [shown.catalog.member(descriptor_id(oid)) for oid in wanted[ids] if isinstance(oid, int)]
    else:
        found = list(shown.catalog.members(database_id))
    yield from (each for each in found if isinstance(each, CompositeDescriptor) and each.database_id == database_id)


def composite_class(composite: CompositeDescriptor) -> dict[str, Datum]:
    """Return the row of pg_class."""
    return {
        "oid": object_oid(composite.type_id),
        "relname": composite.name,
        "relnamespace": schema_oid(composite.schema_id),
        "reltype": type_oid(composite.defined_type),
        "relowner": role_oid(composite.owner_id),
        "relpersistence": "p",
        "relkind": "c",
        "relnatts": len(composite.names),
        "reltuples": -1.0,
        "relispopulated": True,
        "relreplident": "n",
    }
