"""Copies the rows of a table into new indexes, without the fields that the types of its columns have lost.

A stored value has its fields by their places, and so do the keys made of it.  So a dropped field rewrites each table that stores the type.

Invariants:
- The rows are copied in the statement's transaction, once it has locked the table.

Not here: rewrites by ALTER TABLE (`rewrite`), which share the new indexes and the copy for streams.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any

import msgspec
import pyarrow as pa

from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.published_cuts import last_cut
from dsdb.sql.catalog.published_tables import sent_as
from dsdb.sql.catalog.row_layouts import known_layouts, layout_column
from dsdb.sql.catalog.stored.collation_versions import without_versions
from dsdb.sql.ddl.tables.online.violations import error_of_old_row
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.loads import Load
from dsdb.sql.execute.writes.exclusions import check_exclusions
from dsdb.sql.history.table_changes import stored_pages
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.keys import index_prefix

_replace = msgspec.structs.replace


def with_new_indexes(table: TableDescriptor) -> TableDescriptor:
    """Return a table with new, empty indexes for its rows and entries."""
    table, first = without_versions(table), table.next_index_id
    indexes = [_replace(index, index_id=first + 1 + at) for at, index in enumerate(table.indexes)]
    return _replace(
        table,
        columns=tuple([_replace(column, initial=None, is_filling=False) for column in table.columns]),
        primary=_replace(table.primary, index_id=first),
        indexes=tuple(indexes),
        next_index_id=first + 1 + len(indexes),
        layout_id=max(layout.layout_id for layout in known_layouts(table)) + 1,
        layouts=(),
    )


async def copy_for_streams(table: TableDescriptor, index_id: int, execution: Execution) -> None:
    """Copy the rows of a rewritten table.  A stream finds the transaction's later writes by comparing the table with this copy."""
    txn, prefix = execution.txn, partial(index_prefix, table.database_id, table.table_id)
    async for page in stored_pages(prefix(table.rows_id), lambda: txn):
        for key, value in page:
            txn.put(prefix(index_id) + key, value)
        if txn.is_full:
            await execution.flush()


def without_fields(table: TableDescriptor, type_id: int, names: Iterable[str], editor: CatalogEditor) -> TableDescriptor:
    """Return a table with new indexes, and let the editor's statement fill them with values that lack some fields of a type."""
    if not isinstance(removal := editor.follow_ups.get(table.table_id), _FieldRemoval):
        old, table = editor.catalog.table_by_id(table.table_id), with_new_indexes(table)
        assert old is not None, "the statement creates no table"
        copy_id = table.next_index_id if sent_as(old, editor.catalog) else 0
        if copy_id:
            editor.discarded.append(IndexGarbage(table.database_id, table.table_id, copy_id))
            table = _replace(table, next_index_id=copy_id + 1)
        removal = editor.follow_ups[table.table_id] = _FieldRemoval(old, copy_id)
    removal.dropped.update([(type_id, name) for name in names])
    return table


class _FieldRemoval:
    """Fills the new indexes of a table.  copy_id: of the index for `copy_for_streams`, or 0."""

    def __init__(self, old: TableDescriptor, copy_id: int) -> None:
        self._old, self._copy_id = old, copy_id
        self.dropped: set[tuple[int, str]] = set()
        """The id of a row type, and the name of a field."""

    async def __call__(self, execution: Execution) -> None:
        table = execution.catalog.table_by_id(self._old.table_id)
        if table is None or table.partition_key is not None:
            return
        await execution.check_and_release_catalog()
        try:
            await self._copy(table, execution)
            if execution.queue is not None:
                await check_exclusions(execution.queue.keys, None, execution)
        except SqlError as error:
            raise error_of_old_row(error) from error
        if self._copy_id and (cut := last_cut(execution.draft, table)) is not None:
            cut.copy_id = self._copy_id
            await copy_for_streams(table, cut.copy_id, execution)

    async def _copy(self, table: TableDescriptor, execution: Execution) -> None:
        old, binder, rows = self._old, execution.binder().as_root(), rows_of(self._old)
        places = {column.column_id: at for at, column in enumerate(old.columns)}
        columns = [ResultColumn(each.name, each.type) for each in table.columns]
        # Equal values stay equal, so foreign keys still hold.  Their parents may not have been copied yet.
        unchecked = _replace(table, checks=tuple([check for check in table.checks if check.is_valid]), foreign_keys=())
        unchecked = _replace(unchecked, columns=tuple([_replace(each, not_null=None) for each in table.columns]))
        load = Load(WriteTarget(unchecked, binder.database.name), binder, range(len(columns)), ())
        with execution.services.duckdb.spool().part(schema := arrow_schema(columns)) as part:
            async for page in stored_pages(rows.span.start, lambda: execution.txn):
                for piece in slices(range(len(page)), len(columns)):
                    found, arrays = [rows.decode(page[at][1]) for at in piece], []
                    for column in table.columns:
                        at = places[column.column_id]
                        values = [self._converted(row[at], old.columns[at].type, column.type) for row in found]
                        arrays.append(datums_to_arrow(layout_column(0, column.type), values))
                    await part.add(pa.RecordBatch.from_arrays(arrays, schema=schema))
                    await pause(piece)
            converted = await part.finish()
        await load.fill(converted, columns, execution, are_new=False)

    def _converted(self, value: Any, old: SqlType, new: SqlType) -> Any:
        if value is not None and old.element is not None and new.element is not None and old.element.is_row:
            items = tuple([self._converted(item, old.element, new.element) for item in value])
            return _replace(value, items=items) if isinstance(value, ShapedArray) else items
        if value is None or old.fields is None or new.fields is None:
            return value
        kept = [at for at, name in enumerate(old.fields.names) if (old.row_type_id, name) not in self.dropped]
        fields = [self._converted(value[at], old.fields.types[at], type_) for at, type_ in zip(kept, new.fields.types)]
        return (*fields, *[None] * (len(new.fields.types) - len(fields)))
