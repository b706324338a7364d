"""The rows of `information_schema` about the relations of `pg_catalog` and of itself.  All of them are views, as in pg_class.

Invariants:
- Schema `system` is not listed, because clients take every schema but those two for a user's.
"""

from collections.abc import Iterator

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, is_virtual
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.type_ids import short_name

_OF_EVERY_VIEW = {"tables": ("VIEW", None, None, None, None, None, "NO", "NO", None), "views": (None, "NONE", *("NO",) * 5)}
"""The columns behind the name."""


def own_rows(shown: Shown, table: str) -> Iterator[Row]:
    """Yield the rows of a table for those of these relations that are shown; none unless it is `tables`, `views` or `columns`."""
    for relation in shown.tables() if table == "columns" or table in _OF_EVERY_VIEW else ():
        if is_virtual(relation) and (schema := shown.schema_name(relation)) != SYSTEM_SCHEMA:
            place = (shown.database.name, schema, relation.name)
            yield from _columns(place, relation) if table == "columns" else [(*place, *_OF_EVERY_VIEW[table])]


def _columns(place: Row, relation: TableDescriptor) -> Iterator[Row]:
    for position, column in enumerate([each for each in relation.columns if not each.hidden], start=1):
        type_ = column.type
        yield (
            *(*place, column.name, position, None, "YES", "ARRAY" if type_.element is not None else type_.general_name),
            *(*type_.definition.sizes(type_), *(None,) * 10, place[0], PG_CATALOG, short_name(type_), None, None, None, None),
            *(str(position), "NO", "NO", None, None, None, None, None, "NO", "NEVER", None, "NO"),
        )
