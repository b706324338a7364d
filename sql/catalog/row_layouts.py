"""The layout of stored rows that follows from a table's columns."""

from collections.abc import Iterable
from functools import lru_cache

import msgspec

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.types.record_format import shape_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout


def layout_column(column_id: int, sql_type: SqlType) -> LayoutColumn:
    """Return the storage layout of a column."""
    is_built_in = (sql_type.element, sql_type.fields, sql_type.labels, sql_type.domain, sql_type.ranges) == (None,) * 5
    return (_kept_layout if is_built_in else _new_layout)(column_id, sql_type)


def _new_layout(column_id: int, sql_type: SqlType) -> LayoutColumn:
    return LayoutColumn(
        column_id=column_id,
        kind=sql_type.kind,
        width=sql_type.definition.width,
        precision=sql_type.precision,
        scale=(sql_type.scale or 0) if sql_type.kind is Kind.DECIMAL else 0,
        utc=sql_type.definition.is_utc,
        element=None if sql_type.element is None else layout_column(0, sql_type.element),
        shape=shape_of(sql_type) if sql_type.is_row else None,
    )


_kept_layout = lru_cache(maxsize=4_096)(_new_layout)
_RECENT_MAX = 64
_recent: dict[int, tuple[tuple[ColumnDescriptor, ...], tuple[LayoutColumn, ...]]] = {}
"""Tuples of columns and their layouts, by the identity of the tuple.  The steps of a schema change share it, and compare their layouts."""


def layout_of(layout_id: int, columns: tuple[ColumnDescriptor, ...]) -> RowLayout:
    """Return the layout of rows with some columns, in their order."""
    if (known := _recent.get(id(columns))) is None:
        if len(_recent) >= _RECENT_MAX:
            _recent.clear()
        known = _recent[id(columns)] = columns, tuple([layout_column(column.column_id, column.type) for column in columns])
    return RowLayout(layout_id=layout_id, columns=known[1])


def row_layout(table: TableDescriptor) -> RowLayout:
    """Return the layout of the rows that are written now: all columns in descriptor order."""
    return layout_of(table.layout_id, table.columns)


def known_layouts(table: TableDescriptor) -> tuple[RowLayout, ...]:
    """Return all layouts that the table's rows may have."""
    return (row_layout(table), *table.layouts)


def is_rewritten(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether a table was written anew between two versions.  Unlike TRUNCATE, a rewrite forgets the layouts of the old rows."""
    return old.rows_id != new.rows_id and all(layout.layout_id != old.layout_id for layout in known_layouts(new))


def is_same_definition(one: object, other: object) -> bool:
    """Tell whether two descriptors, or sequences of them, are equal except for layouts that `dsdb.jobs.unused_layouts` has removed."""
    if one == other:
        return True
    if isinstance(one, TableDescriptor) and isinstance(other, TableDescriptor):
        return one.version == other.version and msgspec.structs.replace(one, layouts=other.layouts) == other
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(map(is_same_definition, one, other))
    return False


def with_columns(table: TableDescriptor, columns: Iterable[ColumnDescriptor]) -> TableDescriptor:
    """Return a table with other columns, and a layout for them.  Its rows keep their old layouts."""
    chosen = tuple(columns)
    known = known_layouts(table)
    same = [layout.layout_id for layout in known if layout == layout_of(layout.layout_id, chosen)]
    layout_id = same[0] if same else max(layout.layout_id for layout in known) + 1
    others = tuple([layout for layout in known if layout.layout_id != layout_id])
    return msgspec.structs.replace(table, columns=chosen, layout_id=layout_id, layouts=others)


def with_present_shapes(old: TableDescriptor, new: TableDescriptor) -> TableDescriptor:
    """Return the next version of a table, in whose older layouts the types of rows have the fields that were added to them.

    Raises FeatureNotSupportedError if such a type has changed otherwise, so that stored values would be misread.
    """
    typed = {column.column_id: column.type for column in new.columns if (column.type.element or column.type).is_row}
    if not typed or new.is_view or old.rows_id != new.rows_id:
        return new
    for column in old.columns:
        if column.column_id in typed and not _is_extended(shape_of(column.type), shape_of(typed[column.column_id])):
            message = f'cannot drop or convert a field of type {column.type} because column "{new.name}.{column.name}" uses it'
            raise FeatureNotSupportedError(message, hint="Create a new type, and convert the column with ALTER COLUMN ... USING.")

    def present(column: LayoutColumn) -> LayoutColumn:
        return layout_column(column.column_id, typed[column.column_id]) if column.column_id in typed else column

    layouts = [RowLayout(layout_id=each.layout_id, columns=tuple(map(present, each.columns))) for each in new.layouts]
    return msgspec.structs.replace(new, layouts=tuple(layouts))


def _is_extended(old: ValueShape, new: ValueShape) -> bool:
    return old.kind is new.kind and len(old.parts) <= len(new.parts) and all(map(_is_extended, old.parts, new.parts))
