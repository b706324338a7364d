"""The virtual tables as one statement reads them, in either executor.

    rows that follow from the catalogue and the session      are cached between statements (`row_cache`)
    rows that other nodes have                               are fetched once for the statement

Invariants:
- A statement that reads a table several times sees the same rows.  Only a lookup of constants in a fetched table has rows of its own.
"""

from collections.abc import Collection, Sequence
from functools import cached_property, partial

from dsdb.scheduler import turn
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import virtual_schema
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.information_schema.routines import ROUTINE_TABLES, routine_rows
from dsdb.sql.pg_catalog.information_schema.tables import information_rows
from dsdb.sql.pg_catalog.postgres.tables import catalog_rows, fetched_rows, is_fetched, with_live_columns
from dsdb.sql.pg_catalog.reg_types import read_object
from dsdb.sql.pg_catalog.row_cache import CachedTable, IndexedRows, Steps
from dsdb.sql.pg_catalog.system.tables import system_rows
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

Pair = tuple[int, Datum]
"""The position of a column, and a value."""


class VirtualTable:
    """Implements `VirtualTableRows`."""

    def __init__(self, execution: Execution, table: TableDescriptor) -> None:
        self._execution, self._table, self._schema = execution, table, virtual_schema(table)
        self._cached = _cached_table(execution, table)
        self._all: IndexedRows | None = None
        self._found: dict[Pair, Sequence[Row]] = {}
        """Cache of lookups."""
        self.rows_seen = 0

    async def all(self, wanted: Collection[int]) -> Sequence[Row]:
        """Return all rows.  wanted: the positions of the columns that the caller uses.  Raises PortError."""
        return self._completed((await self._indexed()).rows, wanted)

    async def find(self, pairs: Sequence[Pair], wanted: Collection[int], *, is_repeated: bool) -> Sequence[Row]:
        """Return the rows that have one of some distinct values.  is_repeated: other lookups will follow.  Raises PortError."""
        if len(pairs) == 1 and (known := self._known(pairs[0])) is not None:
            return known and self._completed(known, wanted)
        positions = () if len(pairs) < 2 else {position for position, _ in pairs}
        fetched, rows = None, list[Row]()
        if self._cached is None and self._all is None and self._schema == PG_CATALOG and not is_repeated and pairs and len(positions) < 2:
            values = {self._table.columns[pairs[0][0]].name: {value for _, value in pairs}}
            fetched = IndexedRows(await fetched_rows(self._view, self._table, values))
        for pair in pairs:
            found = self._known(pair)
            if found is None:
                if self._cached is None:
                    found = (fetched or await self._indexed()).find(*pair)
                else:
                    found = await _run_steps(self._cached.find(*pair))
                self._found[pair] = found
                self.rows_seen += len(found) or 1
            rows += found
        return self._completed(rows if len(positions) < 2 else list({id(row): row for row in rows}.values()), wanted)

    def _known(self, pair: Pair) -> Sequence[Row] | None:
        """Return the rows that have a value, unless some must first be made or fetched."""
        found = self._found.get(pair)
        if found is None and self._cached is not None and self._cached.whole is not None:
            found = self._found[pair] = self._cached.whole.find(*pair)
            self.rows_seen += len(found) or 1
        return found

    async def _indexed(self) -> IndexedRows:
        if self._all is None:
            if self._cached is not None:
                self._all = await _run_steps(self._cached.all())
            elif self._schema == PG_CATALOG:
                self._all = IndexedRows(await fetched_rows(self._view, self._table, {}))
            else:
                self._all = IndexedRows(await system_rows(self._execution, self._table))
            self.rows_seen += len(self._all.rows)
        return self._all

    def _completed(self, rows: Sequence[Row], wanted: Collection[int]) -> Sequence[Row]:
        return with_live_columns(self._view, self._table, rows, wanted) if rows and self._schema == PG_CATALOG else rows

    @cached_property
    def _view(self) -> CatalogView:
        return CatalogView(self._execution)


class VirtualTables:
    """Implements `PgCatalog`."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._tables: dict[tuple[int, int], VirtualTable] = {}
        """By id and version: through a view, one statement may read the columns of both versions of PostgreSQL."""

    def table(self, table: TableDescriptor) -> VirtualTable:
        """Return one of them."""
        if (key := (table.table_id, table.version)) not in self._tables:
            self._tables[key] = VirtualTable(self._execution, table)
        return self._tables[key]

    async def rows(self, table: TableDescriptor, positions: Sequence[int]) -> Sequence[Row]:
        """Return some columns of all rows of a table.  Raises PortError."""
        return [tuple([row[position] for position in positions]) for row in await self.table(table).all(positions)]

    def object_id(self, kind: str, text: str) -> int:
        """Return the oid of a named object."""
        return read_object(self._view, kind, text)

    @cached_property
    def _view(self) -> CatalogView:
        return CatalogView(self._execution)


def _cached_table(execution: Execution, table: TableDescriptor) -> CachedTable | None:
    """Return a table whose rows need no other node; None for the others."""
    schema = virtual_schema(table)
    if schema == INFORMATION_SCHEMA:
        return CachedTable(execution, table, partial(routine_rows if table.name in ROUTINE_TABLES else information_rows, name=table.name))
    return CachedTable(execution, table, catalog_rows(table)) if schema == PG_CATALOG and not is_fetched(table) else None


def rows_with(view: CatalogView, table: TableDescriptor, column: str, value: Datum) -> list[dict[str, Datum]]:
    """Return the rows of a cached table that have a value in a column, by column name, for a function, which cannot wait."""
    cached, names = _cached_table(view.execution, table), [each.name for each in table.columns]
    assert cached is not None, table.name
    steps = cached.find(names.index(column), value)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return [dict(zip(names, row)) for row in end.value]


async def _run_steps[T](steps: Steps[T]) -> T:
    """Do some work, and let other tasks run between its steps."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            found: T = end.value
            return found
        await turn()
