"""The objects that can have a placement, and from which others each inherits.

    cluster ▸ database ▸ schema ▸ table ▸ partition ▸ its partitions          a rule overrides the same rule further left

Rules are stored by the id of their object, and never copied to its heirs.  So SET SCHEMA, ATTACH and DETACH need not know of them.

Not here: what the rules mean (`dsdb.coordinator.placement`), and their rows (`dsdb.coordinator.desired_state`).
"""

from collections.abc import Iterator

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, TableDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.ports.placement_constraints import PlacedKind, PlacedObject, public_schema_id
from dsdb.sql.text.names import quoted_name


def placed_database(database: DatabaseDescriptor) -> PlacedObject:
    """Describe a database."""
    return PlacedObject(PlacedKind.DATABASE, database.database_id, database.database_id, quoted_name(database.name))


def placed_schema(database_id: int, schema: SchemaDescriptor | None) -> PlacedObject:
    """Describe a schema; None stands for `public`."""
    number, name = (public_schema_id(database_id), PUBLIC_SCHEMA) if schema is None else (schema.schema_id, schema.name)
    return PlacedObject(PlacedKind.SCHEMA, database_id, number, quoted_name(name), (database_id,))


def placed_table(catalog: CatalogSnapshot, table: TableDescriptor) -> PlacedObject:
    """Describe a table or a partition."""
    kind = PlacedKind.TABLE if table.partition_key is None else PlacedKind.PARTITIONED_TABLE
    schema = f"{quoted_name(schema_name(catalog, table))}." if table.schema_id else ""
    return PlacedObject(kind, table.database_id, table.table_id, schema + quoted_name(table.name), parents_of(catalog, table))


def parents_of(catalog: CatalogSnapshot, table: TableDescriptor) -> tuple[int, ...]:
    """Return the ids of the objects from which a table inherits, the widest first.  A partition also has the schemas of its ancestors."""
    ancestors = () if table.partition_of is None else catalog.ancestors(table.table_id)[::-1]
    schemas = [each.schema_id or public_schema_id(table.database_id) for each in (*ancestors, table)]
    return (table.database_id, *schemas, *[each.table_id for each in ancestors])


def placed_objects(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[PlacedObject]:
    """Yield a database, its schemas and its tables, each after those from which it inherits."""
    number = database.database_id
    yield placed_database(database)
    yield from [placed_schema(number, schema) for schema in (*[None] * database.has_public, *catalog.schemas(number))]
    yield from sorted([placed_table(catalog, table) for table in catalog.tables(number)], key=lambda placed: len(placed.parents))
