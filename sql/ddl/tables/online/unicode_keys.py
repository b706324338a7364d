"""Corrects the keys that versions up to 0.5 computed with the Unicode tables of their interpreter and libraries.

    keys depend on letters ─▶ a row or entry has a character that differs after Unicode 14 ─▶ move rows ─▶ move entries ─▶ correct indexes

No store records which tables made a key.  But each value repeats the columns of its key, so the right key can be computed from it.

Invariants:
- A row moves in one transaction, and never replaces another.  No trigger runs, and only generated columns get other values.
- The work can be repeated, and writes nothing if all keys are right.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from functools import partial

import pyarrow as pa

from dsdb.scheduler import turn
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.leaf_writes import row_id_of
from dsdb.sql.bind.writes.partition_keys import PartitionKeys
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_generated
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import IndexState, TableDescriptor
from dsdb.sql.catalog.released.later_characters import has_later_characters, key_expressions, lettered_columns
from dsdb.sql.ddl.tables.online.chunks import SLICE_ROWS, ChangeGoneError, ChunkRunner, OnlineChunks, positions_in, read_rows
from dsdb.sql.ddl.tables.online.index_correction import correct_index
from dsdb.sql.ddl.tables.online.online_change import owners_session
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.partitions.tree import partition_tree
from dsdb.sql.table.table_rows import Row, TableRows, rows_of
from dsdb.sql.table.violations import unique_violation
from dsdb.storage.datum import Kind
from dsdb.storage.keys import Span, key_after

PAGE_ROWS = 128
"""Rows that are read and checked in one step."""
_WITH_TEXTS = (Kind.TEXT, Kind.ROW, Kind.BYTES)

_Place = Callable[[Row], Awaitable[tuple[TableRows, Row]]]
"""Returns the table in which a stored row belongs, and the row as it should be there."""


async def correct_keys(table_id: int, services: Services) -> str:
    """Correct a table that is no partition, with all its partitions.  Return why some key is left, or "".  Raises PortError."""
    catalog = await services.catalogs.acquire()
    services.catalogs.release(catalog.edition)
    if (root := catalog.table_by_id(table_id)) is None:
        return ""

    def is_due(present: Catalog) -> bool:
        return present.with_partitions(table_id) == catalog.with_partitions(table_id) and not present.barriers_of([table_id])

    try:
        return await _Correction(root, catalog, services, OnlineChunks(services, is_due, lambda _: None, services.now())).run()
    except ChangeGoneError:
        return "its schema is being changed"
    except SqlError as error:
        return error.message


class _Correction:
    def __init__(self, root: TableDescriptor, catalog: Catalog, services: Services, runner: ChunkRunner) -> None:
        self._catalog, self._services, self._runner = catalog, services, runner
        self._tree = partition_tree(root, catalog)
        self._leaves = [root] if self._tree is None else self._tree.leaves
        self._problem = ""

    async def run(self) -> str:
        if not any([await self._is_in_doubt(leaf) for leaf in self._leaves]):
            return ""
        if any(leaf.pending for leaf in self._leaves):
            raise ChangeGoneError
        for leaf in self._leaves:
            await self._move_all(rows_of(leaf), self._place_of_rows(leaf))
        for leaf in self._leaves:
            binder = self._binder_of(leaf)
            for entries in _indexes(leaf):
                # The correction compares only values, so it needs each entry under the key of its value.
                await self._move_all(entries, partial(_unchanged, entries))
                try:
                    target = WriteTarget(leaf, binder.database.name)
                    await correct_index(target, entries.table.primary.index_id, binder, self._services, self._runner)
                except SqlError as error:
                    self._note(error)
        return self._problem

    def _binder_of(self, table: TableDescriptor) -> StatementBinder:
        database = self._catalog.descriptor("database", table.database_id)
        assert database is not None, table.name
        return StatementBinder(self._catalog, owners_session(table, database.name, self._catalog), self._services.compile_call).as_root()

    def _note(self, error: SqlError) -> None:
        self._problem = self._problem or error.message + (f" ({error.detail})" if error.detail else "")

    # ---- Searching ----

    async def _is_in_doubt(self, table: TableDescriptor) -> bool:
        texts, names = key_expressions(table, self._catalog), lettered_columns(table, self._catalog)
        positions = {*positions_in(table, texts), *[at for at, column in enumerate(table.columns) if column.name in names]}
        if any(map(has_later_characters, texts)) or await self._has_later(rows_of(table), sorted(positions)):
            return True
        # A node with other tables may have deleted a row, and missed its entries.
        for entries in _indexes(table):
            index, columns = entries.table.primary, entries.table.columns
            if await self._has_later(entries, [at for at, each in enumerate(columns) if index.expressions or each.name in names]):
                return True
        return False

    async def _has_later(self, rows: TableRows, positions: Sequence[int]) -> bool:
        columns = rows.layout.columns
        if not (positions := [at for at in positions if (columns[at].element or columns[at]).kind in _WITH_TEXTS]):
            return False
        async with aclosing(read_rows(rows, positions, self._services, self._runner)) as batches:
            async for batch in batches:
                for begin in range(0, batch.num_rows, SLICE_ROWS):
                    if any(has_later_characters(_texts_in(batch.column(at).slice(begin, SLICE_ROWS))) for at in positions):
                        return True
                    await turn()
        return False

    # ---- Moving ----

    def _place_of_rows(self, table: TableDescriptor) -> _Place:
        binder = self._binder_of(table)
        target = WriteTarget(table, binder.database.name)
        keys = None if self._tree is None else PartitionKeys(self._tree, target, binder)
        is_all_in_doubt = any(map(has_later_characters, key_expressions(table, self._catalog)))
        # Another value in one of these would break a foreign key.
        linked = {number for key in table.foreign_keys for number in key.columns}
        for key in [key for child in self._catalog.children(table) for key in child.foreign_keys if key.parent_id == table.table_id]:
            linked.update(key.parent_columns)
        generated = {
            at: bind_generated(column, target, binder)
            for at, column in enumerate(table.columns)
            if column.generated and not column.is_virtual and column.column_id not in linked
        }

        async def place(row: Row) -> tuple[TableRows, Row]:
            if generated and (is_all_in_doubt or has_later_characters(target.rows.value(row).decode(errors="replace"))):
                row = tuple([generated[at](row, ()) if at in generated else value for at, value in enumerate(row)])
            if keys is None or (leaf := keys.leaf_of(row)).table_id == table.table_id:
                return target.rows, row
            values = dict(zip(keys.tree.places(table), row))
            moved = [values.get(at) for at in keys.tree.places(leaf)]
            for row_id in row_id_of(leaf, binder):
                [moved[row_id.position]] = await self._runner.next_values(row_id.sequence, 1)
            return rows_of(leaf), tuple(moved)

        return place

    async def _move_all(self, rows: TableRows, place: _Place) -> None:
        rest = rows.span
        while page := await self._runner.reader().scan(rest, limit=PAGE_ROWS):
            for key, value in page:
                try:
                    home, row = await place(old := rows.decode(value))
                    if home.key(row) != key or home.value(row) != rows.value(old):
                        await self._runner.run(partial(_move, rows, key, place))
                except SqlError as error:
                    self._note(error)
            rest = Span(key_after(page[-1][0]), rest.end)
            await turn()


def _indexes(table: TableDescriptor) -> list[TableRows]:
    return [rows_of(index_table(table, index)) for index in table.indexes if index.state is IndexState.PUBLIC]


def _texts_in(values: pa.Array) -> str:
    """Return the texts in some values, also in arrays and in the bytes of composite values."""
    return bytes(pa.concat_arrays([values]).buffers()[-1] or b"").decode(errors="replace")


async def _unchanged(entries: TableRows, entry: Row) -> tuple[TableRows, Row]:
    return entries, entry


async def _move(rows: TableRows, key: bytes, place: _Place, txn: Transaction) -> None:
    """Store a row or an entry where it belongs.  Raises UniqueViolationError if another row is there."""
    [value] = await txn.get([key])
    if value is None:
        return
    home, row = await place(rows.decode(value))
    new_key = home.key(row)
    is_taken = new_key != key and await txn.get([new_key]) != [None]
    # Of two entries, the correction of their index keeps the right one, or reports the duplicate.
    if is_taken and not rows.table.primary.rows_id:
        raise unique_violation(home, [row[at] for at in home.key_positions])
    txn.delete(key)
    if not is_taken:
        txn.put(new_key, home.value(row))
