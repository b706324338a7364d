"""Casts Arrow arrays to the types of a table's columns.

Invariants:
- An error names the column and the row, counted from 1 in the order of arrival.
- COPY changes no value (`exact_casts`).  A schema change rounds as PostgreSQL does.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import DatatypeMismatchError, InvalidDataError, SqlError
from dsdb.sql.functions.casts import CastContext, cast_context, cast_function
from dsdb.sql.functions.exact_casts import binary_uuid_cast, exact_cast
from dsdb.sql.functions.formats import assignment_function, session_zone, text_parser
from dsdb.sql.functions.json.to_rows import json_reader
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, arrow_type
from dsdb.sql.types.builtin.numeric import NanError, with_nan
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.bulk_parsing import parse_in_bulk
from dsdb.sql.types.sql_type import UNKNOWN, SqlType, TypeName
from dsdb.sql.types.times.clock import read_by_clock
from dsdb.sql.types.times.time_zone import UTC, TimeZone
from dsdb.sql.types.vector_arrays import from_lists
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding import row_arrow
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

PIECE_ROWS = 8_192
"""Values that are cast together.  Making a Python object for each keeps the interpreter's lock."""
SMALL_BYTES = 4 << 10
"""A batch up to this size is converted without a thread."""
BULK_TEXTS_MIN = 64
"""Fewer texts are parsed one by one, because the calls of Arrow cost more than they save."""


def assignment(source: SqlType, column: ColumnDescriptor) -> Callable[[Any], Any]:
    """Return the function that casts non-NULL values of a type to a column's type, in the current time zone (`formats`).

    Raises DatatypeMismatchError if there is no such cast.
    """
    target = column.type
    if source.name is UNKNOWN.name:
        return text_parser(target)
    context = cast_context(source, target)
    if context is None or context > CastContext.ASSIGNMENT:
        raise DatatypeMismatchError(
            f'column "{column.name}" is of type {target.general_name} but expression is of type {source.general_name}',
            hint="You will need to rewrite or cast the expression.",
        )
    return assignment_function(source, target) or _same


def _same(value: Any) -> Any:
    return value


def _is_text_in_arrow(type_: SqlType) -> bool:
    """Tell whether data frames and files may have a type or its items as text, as for JSON, enums and plain DECIMAL."""
    item = type_.element or type_
    if item.kind in (Kind.UUID, Kind.DECIMAL):
        return item.precision is None
    return item.labels is not None or item.is_row or (item.kind is Kind.TEXT and not item.is_text)


class ColumnConverter:
    """Converts values of a type to the type of a column.  is_exact: refuse values that would change."""

    def __init__(self, given: SqlType, column: ColumnDescriptor, *, is_exact: bool = False) -> None:
        is_written = (
            is_exact and given.is_array == column.type.is_array and (given.element or given).is_text and _is_text_in_arrow(column.type)
        )
        if is_written and not given.is_array:
            given = UNKNOWN
        self._given = given
        self._column = column
        self._layout = layout_column(0, column.type)
        self._arrow_type = row_arrow.arrow_type(self._layout)
        cast: Callable[[Any], Any]
        if is_exact and given.is_json and (column.type.is_array or column.type.is_row):
            # Arrow's structs and nested lists arrive as JSON.
            read = json_reader(column.type, text_parser, has_json_texts=True)
            cast = lambda text: read(text, None)  # noqa: E731
        elif is_exact and (as_uuid := binary_uuid_cast(given, column.type)) is not None:
            cast, is_exact = as_uuid, False  # it needs no further check
        else:
            cast = (
                cast_function(given, column.type, explicit=False) or _same if is_written and given.is_array else assignment(given, column)
            )
        self._convert: Callable[[Any], Any] = exact_cast(given, column.type, cast) if is_exact else cast
        self._is_parsed = given.is_unknown or (given.name in (TypeName.TEXT, TypeName.VARCHAR) and column.type.name is TypeName.CHAR)
        self.zone = session_zone() or UTC

    def convert(self, array: pa.Array, first_row: int) -> pa.Array:
        """Return the array in the column's Arrow type.  Raises SqlErrors that name the row."""
        if array.null_count == len(array):
            return pa.nulls(len(array), self._arrow_type)
        if (found := cast_unchanged(array, self._given, self._column.type.base)) is not None:
            return found
        pieces = [self._cast(array.slice(begin, PIECE_ROWS), first_row + begin) for begin in range(0, len(array), PIECE_ROWS)]
        return pa.concat_arrays(pieces) if len(pieces) > 1 else pieces[0]

    def _cast(self, array: pa.Array, first_row: int) -> pa.Array:
        found = None
        if self._is_parsed and len(array) >= BULK_TEXTS_MIN:
            found = _parse_column(array, self._column.type.effective, self.zone, self._convert)
        return self._one_by_one(array, first_row) if found is None else found

    def convert_valid(self, array: pa.Array) -> tuple[pa.Array, list[int]]:
        """Do the same, but with NULL for each value that cannot be converted.  Also return the places of these."""
        with suppress(SqlError):
            return self.convert(array, 0), []
        converted, wrong = list[Datum](), list[int]()
        for value in row_arrow.array_to_datums(layout_column(0, self._given), array):
            try:
                converted.append(None if value is None else self._convert(value))
            except SqlError as error:
                name_nan_column(error, self._column)
                if not error.sqlstate.startswith(("22", "42601")):
                    raise
                wrong.append(len(converted))
                converted.append(None)
        try:
            return row_arrow.datums_to_arrow(self._layout, converted), wrong
        except ValueRangeError as error:
            raise InvalidDataError(f'column "{self._column.name}": {error}') from None

    def _one_by_one(self, array: pa.Array, first_row: int) -> pa.Array:
        datums = row_arrow.array_to_datums(layout_column(0, self._given), array)
        converted: list[Datum] = []
        try:
            converted += (None if value is None else self._convert(value) for value in datums)
            return row_arrow.datums_to_arrow(self._layout, converted)
        except SqlError as error:
            name_nan_column(error, self._column)
            raise of_row(error, first_row + len(converted), self._column.name) from None
        except ValueRangeError as error:
            raise InvalidDataError(f'column "{self._column.name}": {error}') from None


def _parse_column(texts: pa.Array, type_: SqlType, zone: TimeZone, parse: Callable[[str], Datum]) -> pa.Array | None:
    """Return the values that `parse` gives, in the type's Arrow form.  Return None if one fails: the caller then finds its row.

        texts ─┬ common spellings ─▶ fast path (`bulk_parsing`) ──┬─▶ values
               └ others ─▶ each distinct one by the type's parser ┘

    zone: the one in which `parse` reads a TIMESTAMPTZ.
    """
    common = None if row_arrow.has_nul(texts) else parse_in_bulk(texts, type_, zone)
    if common is not None and common.null_count == texts.null_count:
        return common
    others = (texts if common is None else pc.if_else(common.is_null(), texts, pa.scalar(None, texts.type))).dictionary_encode()
    try:
        values = row_arrow.datums_to_arrow(layout_column(0, type_), list(map(parse, others.dictionary.to_pylist())))
    except SqlError, ValueRangeError:
        return None
    if common is None:
        return values.take(others.indices)
    places = pc.coalesce(pc.add(others.indices.cast(pa.int64()), len(common)), pa.array(np.arange(len(common))))
    return pa.concat_arrays([common, values]).take(places)


def cast_unchanged(array: pa.Array, given: SqlType, wanted: SqlType) -> pa.Array | None:
    """Cast an array whose values all fit the other type as they are; None if they may not."""
    given, wanted = given.effective, wanted.effective
    is_text = (given.is_text and given.name is not TypeName.CHAR) or given.name is TypeName.UNKNOWN
    try:
        if is_text and wanted.name in (TypeName.TEXT, TypeName.VARCHAR):
            return array if wanted.length is None or _fit_length(array, wanted.length) else None
        if given == wanted and wanted.name is not TypeName.CHAR:
            return array
        if given.is_array and vector_type(wanted):
            return from_lists(array, wanted)
        return _cast_numbers(array, given, wanted)
    except pa.ArrowInvalid:
        return None


def _fit_length(texts: pa.Array, characters: int) -> bool:
    # A text has at most as many characters as bytes, which are faster to count.
    return any((pc.max(count(texts)).as_py() or 0) <= characters for count in (pc.binary_length, pc.utf8_length))


def _cast_numbers(array: pa.Array, given: SqlType, wanted: SqlType) -> pa.Array | None:
    """Cast numbers to a type that needs no rounding; None for other types.  Raises ArrowInvalid if a value is out of range."""
    if (given.is_integer and wanted.is_integer) or (given.name is TypeName.REAL and wanted.name is TypeName.DOUBLE):
        return array.cast(arrow_type(wanted))
    is_exact = given.is_integer or (given.name is TypeName.DECIMAL and given.precision is not None)
    if wanted.precision is not None and is_exact and (given.scale or 0) <= (wanted.scale or 0):
        return array.cast(pa.decimal128(row_arrow.DECIMAL_PRECISION_MAX, wanted.scale or 0)).cast(arrow_type(wanted))
    return None


def name_nan_column(error: SqlError, column: ColumnDescriptor) -> None:
    """If the value of a column has failed for a NaN, and the column could hold one, put its name into the error."""
    if isinstance(error, NanError) and with_nan(column.type) != column.type:
        error.column = column.name


def of_row(error: SqlError, row: int, column: str | None) -> SqlError:
    """Add the row and the column to the detail of an error."""
    place = f"Row {row} of what was given" + (f', column "{column}".' if column is not None else ".")
    error.detail = place if error.detail is None else f"{place} {error.detail}"
    return error


class BatchConverter:
    """Converts batches with values of some types to the types of some columns.  Raises DatatypeMismatchError."""

    def __init__(self, given: Sequence[SqlType], columns: Sequence[ColumnDescriptor], *, is_exact: bool = False) -> None:
        self.columns = [ColumnConverter(type_, column, is_exact=is_exact) for type_, column in zip(given, columns)]
        self.schema = arrow_schema([ResultColumn(column.name, column.type) for column in columns])

    async def convert(self, batch: pa.RecordBatch, first_row: int, now: int) -> pa.RecordBatch:
        """Return a batch of `schema`.  now: the time for texts such as 'today'.  Raises SqlErrors that name the row."""

        def converted() -> list[pa.Array]:
            return [read_by_clock(now, each.zone, each.convert, array, first_row) for each, array in zip(self.columns, batch.columns)]

        arrays = converted() if batch.nbytes <= SMALL_BYTES else await evaluate_in_thread(converted)
        await turn()
        return pa.RecordBatch.from_arrays(arrays, schema=self.schema) if arrays else batch.select([])
