"""Binds the query of a view: checks it, and finds its columns and the primary keys that its GROUP BY depends on."""

from contextlib import suppress

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.definitions.queries import stored_query
from dsdb.sql.bind.definitions.tables import check_storable
from dsdb.sql.bind.queries.query import bind_query
from dsdb.sql.bind.queries.state import Environment
from dsdb.sql.bind.queries.whole_query import check_reads, query_state
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.errors import DuplicateColumnError, SqlError, SqlSyntaxError
from dsdb.sql.parse.schema.views import CreateViewStatement
from dsdb.sql.resources.sized_cache import SizedCache
from dsdb.sql.types.modifiers import exposed_type
from dsdb.sql.types.sql_type import SqlType, stored_type


class ViewDefinition(msgspec.Struct, frozen=True, kw_only=True):
    """A view's columns, with ids from 1 on, and the last fields of its descriptor."""

    columns: tuple[ColumnDescriptor, ...]
    query: str
    references: tuple[ViewReference, ...]
    inferred: tuple[SqlType, ...]
    """The types in which its columns are computed.  Released versions declared these."""

    def view(self, name: str, table_id: int, database_id: int, schema_id: int) -> TableDescriptor:
        """Return the descriptor of a view that is not materialised."""
        return TableDescriptor(
            table_id=table_id,
            database_id=database_id,
            name=name,
            version=1,
            columns=self.columns,
            primary=IndexDescriptor(index_id=0, name="", columns=()),
            next_column_id=len(self.columns) + 1,
            next_index_id=1,
            schema_id=schema_id,
            query=self.query,
            references=self.references,
        )


def read_view(statement: CreateViewStatement, binder: StatementBinder) -> ViewDefinition:
    """Bind the query of a view.  Raises SqlErrors."""
    query = statement.query
    stored = stored_query(query, None, binder)
    state = query_state(binder.catalog, binder.database.database_id, binder.context)
    state.is_definition = True
    with binder.formats():
        bound = bind_query(state, query, Environment())
    check_reads(state, bound)
    names = [*statement.columns, *(found.name for found in bound.columns[len(statement.columns) :])]
    if len(names) > len(bound.columns):
        raise SqlSyntaxError("CREATE VIEW specifies more column names than columns")
    for place, name in enumerate(names):
        if name in names[:place]:
            raise DuplicateColumnError(f'column "{name}" specified more than once')
        check_storable(name, stored_type(bound.columns[place].type))
    # The stored text may name one side of a USING column, and so expose a modifier that the other side lacks.
    types = [exposed_type(found.declared_type, written.exposed) for found, written in zip(stored.bound.columns, bound.columns)]
    columns = [
        ColumnDescriptor(column_id=number, name=name, type=binder.database.keyed(stored_type(type_)))
        for number, (name, type_) in enumerate(zip(names, types), start=1)
    ]
    inferred = tuple([binder.database.keyed(stored_type(found.declared_type)) for found in stored.bound.columns])
    return ViewDefinition(columns=tuple(columns), query=stored.text, references=stored.references, inferred=inferred)


def present_types(view: TableDescriptor, binder: StatementBinder) -> list[SqlType]:
    """Return the types that the columns of a view would get if it were created now.  Raises SqlErrors."""
    return [binder.database.keyed(stored_type(each.exposed_type)) for each in binder.as_root().bind_view(view).columns]


_grouped_tables = SizedCache[frozenset[int]](bytes_max=16 << 20, entries_max=10_000)
"""Cache for `tables_grouped_by_key`.  Binding a view takes milliseconds, and pg_dump asks ten times."""


def tables_grouped_by_key(view: TableDescriptor, catalog: Catalog, session: Session) -> list[TableDescriptor]:
    """Return the tables that a view names, and without whose primary keys its GROUP BY would be wrong."""
    if view.query is None or "GROUP BY" not in view.query:
        return []
    read = [(catalog.table_by_id(each.table_id), dict(each.columns)) for each in view.references]
    tables = [table for table, used in read if table is not None and all(part.column_id in used for part in table.primary.columns)]
    if not tables:
        return []
    key = (view.query, view.references, *[table.primary.columns for table in tables])
    ids = _grouped_tables.get(key)
    if ids is None:
        binder = StatementBinder(catalog, session, never_run)
        binder.context.access = None
        with noting() as notes, suppress(SqlError):
            binder.bind_view(view)
        _grouped_tables.keep(key, ids := frozenset(notes.grouped_tables), 2 * len(view.query))
    return [table for table in tables if table.table_id in ids]
