"""The statement that creates a view, and the names of relations in such statements."""

from dsdb.sql.bind.stored.showing import display_for_dumps
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import with_clause
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.text.names import quoted_name


def create_view_text(view: TableDescriptor, catalog: Catalog) -> str:
    """Return the CREATE statement for an equal view."""
    kind = "MATERIALIZED VIEW" if view.is_materialized else "VIEW"
    columns = ", ".join([quoted_name(column.name) for column in view.columns if not column.hidden])
    ending = "" if view.is_populated else " WITH NO DATA"
    query = display_for_dumps(catalog, view).query(view)
    return f"CREATE {kind} {relation_name(view, catalog)} ({columns}){with_clause(view.parameters)} AS {query}{ending}"


def relation_name(table: TableDescriptor | SequenceDescriptor, catalog: Catalog) -> str:
    """Return the name of a table, view or sequence, with its schema unless that is `public`."""
    schema = schema_name(catalog, table)
    return quoted_name(table.name) if schema == PUBLIC_SCHEMA else f"{quoted_name(schema)}.{quoted_name(table.name)}"
