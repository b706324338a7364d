"""Finds the primary keys that a view needs, because it groups by one and selects other columns of its table."""

from contextlib import suppress

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.resources.sized_cache import SizedCache

_found = SizedCache[frozenset[int]](bytes_max=16 << 20, entries_max=10_000)
"""Ids of the tables, by all that decides on them.  Binding a view takes milliseconds, and pg_dump asks ten times."""


def tables_of_needed_keys(view: TableDescriptor, catalog: Catalog, session: Session) -> list[TableDescriptor]:
    """Return the tables that a view names, and without whose primary keys its GROUP BY would be wrong."""
    if view.query is None or "GROUP BY" not in view.query:
        return []
    read = [(catalog.table_by_id(each.table_id), dict(each.columns)) for each in view.references]
    tables = [table for table, used in read if table is not None and all(part.column_id in used for part in table.primary.columns)]
    if not tables:
        return []
    key = (view.query, view.references, *[table.primary.columns for table in tables])
    ids = _found.get(key)
    if ids is None:
        binder = StatementBinder(catalog, session, (), 0)
        binder.context.access = None
        with noting() as notes, suppress(SqlError):
            binder.bind_view(view)
        _found.keep(key, ids := frozenset(notes.grouped_tables), 2 * len(view.query))
    return [table for table in tables if table.table_id in ids]
