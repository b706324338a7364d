"""What a stage reads of a table, and which rows it may leave out."""

from typing import Any

import msgspec

from dsdb.storage.columnar.nearest.request import Nearest
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout
from dsdb.storage.keys import Span


class ColumnBound(msgspec.Struct, frozen=True, array_like=True):
    """Bounds of a column's values: a scan may leave out rows outside them where that saves reading.

    low, high: as stored, for a DECIMAL its text; None for no bound.
    """

    column_id: int
    low: int | str | None
    high: int | str | None
    is_decimal: bool = False


class TableScan(msgspec.Struct, frozen=True, kw_only=True):
    """A read of rows of one primary index.

    spans: disjoint, ascending; layouts: all layouts that the rows may have; columns: in output order (a column that a row's layout lacks
    is NULL, or has its initial value); limit: most rows of all spans together, or None.
    """

    spans: tuple[Span, ...]
    layouts: tuple[RowLayout, ...]
    columns: tuple[LayoutColumn, ...]
    names: tuple[str, ...]
    limit: int | None = None
    bounds: tuple[ColumnBound, ...] = ()
    """Bounds that follow from the stage's query, which still checks each row."""
    initials: tuple[tuple[int, bytes], ...] = ()
    """(column id, encoded value) of columns that are not NULL in rows whose layout lacks them (`row_codec.encode_datum`)."""
    nearest: Nearest | None = None
    """Set by a scan of a vector index."""


class ColumnCall(msgspec.Struct, frozen=True, array_like=True):
    """A call that adds a column to a scan (`dsdb.sql.duckdb.engine.column_calls`).

    name: of that column; function: the key of an overload with `on_columns`; arguments: datums, and None in the place of `column`.
    is_certain: it fails for no row, so the query relies on its results.
    """

    name: str
    function: str
    column: str
    arguments: tuple[Any, ...]
    is_certain: bool
