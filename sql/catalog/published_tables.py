"""Finds the tables of a publication, and the columns by which a subscriber identifies their rows."""

from typing import NamedTuple

from dsdb.sql.catalog.code.publications import ListedSchema, ListedTable, PublicationDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot

FULL_IDENTITY = "f"


class Published(NamedTuple):
    """How a publication has the rows of a table.

    shown: the table as whose changes they are sent.  listed: has the column list and the row filter of that table, if there are any.
    """

    shown: TableDescriptor
    listed: ListedTable | None

    @property
    def columns(self) -> list[ColumnDescriptor]:
        """The columns of `shown` that are sent."""
        chosen = () if self.listed is None else self.listed.columns
        return [each for each in self.shown.columns if (each.column_id in chosen if chosen else not (each.hidden or each.generated))]


def published_by(publication: PublicationDescriptor, table: TableDescriptor, catalog: CatalogSnapshot) -> Published | None:
    """Return how a publication has the rows of a table, itself or as a partition; None if it does not."""
    line = (table, *catalog.ancestors(table.table_id))
    members = [each for each in line if each.table_id in publication.listed or _is_implied(publication, each, catalog)]
    if not members or why_unpublishable(table, catalog) is not None:
        return None
    shown = members[-1] if publication.is_via_root else table
    return Published(shown, None if _is_implied(publication, shown, catalog) else publication.listed.get(shown.table_id))


def sent_as(table: TableDescriptor, catalog: CatalogSnapshot) -> tuple[object, ...]:
    """Return, for each publication of a table, all that decides which of its changes are sent and under which name."""
    found: list[object] = []
    for each in catalog.publications(table.database_id):
        if (published := published_by(each, table, catalog)) is not None:
            shown, listed = published
            schema = catalog.schema_by_id(shown.schema_id) if shown.schema_id else None
            chosen = ((), None) if listed is None else (listed.columns, listed.condition)
            found.append((each.publication_id, each.commands, schema and schema.name, shown.name, chosen))
    return tuple(found)


def _is_implied(publication: PublicationDescriptor, table: TableDescriptor, catalog: CatalogSnapshot) -> bool:
    """Tell whether ALL TABLES or TABLES IN SCHEMA includes a table."""
    is_named = publication.has_all_tables or ListedSchema(table.schema_id) in publication.schemas
    return is_named and why_unpublishable(table, catalog) is None


def why_unpublishable(table: TableDescriptor, catalog: CatalogSnapshot) -> str | None:
    """Return the kind of a relation, in the plural, if no publication can have it."""
    if table.query is not None:
        return "materialized views" if table.is_materialized else "views"
    if table.schema_id and (schema := catalog.schema_by_id(table.schema_id)) is not None and schema.name.startswith("pg_"):
        return "temporary tables" if schema.is_temporary else "system tables"
    return "unlogged tables" if table.is_unlogged else None


def identity_columns(table: TableDescriptor) -> list[ColumnDescriptor]:
    """Return the columns of a table's replica identity; none if it has no identity."""
    if table.replica_identity == FULL_IDENTITY:
        return [each for each in table.columns if not (each.hidden or each.generated)]
    if table.replica_identity == "d":
        index = table.declared_key
    else:
        index = next((each for each in (table.primary, *table.indexes) if each.is_replica_identity), None)
    return [] if index is None or index.is_deferrable else [table.column_by_id(part.column_id) for part in index.columns]
