"""Describes composite types as relations, which they are in PostgreSQL."""

from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, role_oid, schema_oid, type_oid
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.storage.datum import Datum


def composites(shown: Shown) -> list[CompositeDescriptor]:
    """List the composite types."""
    return [each for each in shown.catalog.members(shown.database_id) if isinstance(each, CompositeDescriptor)] if shown.has_others else []


def find_composite(shown: Shown, oid: int) -> CompositeDescriptor | None:
    """Find a composite type by its oid in pg_class."""
    found = shown.catalog.member(descriptor_id(oid))
    return found if isinstance(found, CompositeDescriptor) and found.database_id == shown.database_id else None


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
