"""Gives results the Arrow types with which data frames compute: those of `Cursor.arrow`, `pl` and `df`.

    SQL                                       Arrow and Polars     for pandas
    a computed whole DECIMAL, such as a sum   int64                int64
    DECIMAL(p,0)                              decimal128           int64
    DECIMAL(p,s)                              decimal128           float64
    other DECIMALs                            float64              float64
    INTERVAL                                  duration             duration
    DATE                                      date32               timestamp, except in lists and structs
    UUID                                      string               arrow.uuid
    a type of `kept_types`                    the type that the frame had

The same holds for the items of lists and the fields of structs.  Enums, rows, arrays and vectors are as in `dsdb.files.client_columns`.

Invariants:
- Only floats and the months of intervals lose precision, and `exact` refuses both.
- The types of `natural_batch` depend on the columns alone, so a value that does not fit is an error.  `natural_table` takes a wider type.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.driver.frames.kept_types import Kept, kept_of
from dsdb.errors import DataError
from dsdb.files.client_columns import for_clients
from dsdb.protocol.messages import Column
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.rows.arrow_input import interval_parts
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.types.sql_type import NUMERIC, SqlType, array_of
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.datum import DAY_MICROSECONDS, INFINITIES, INT64_MAX, Kind
from dsdb.storage.encoding.row_arrow import datums_to_arrow, with_items

_FLOAT_DIGITS = 15
"""A float prints each number of so many digits unchanged."""
_EXACT_POWER_MAX = 22
"""The greatest power of ten that is a float."""
_INT64_DIGITS = 18
_MONTH_DAYS = 30
_DAYS_MAX = INT64_MAX // DAY_MICROSECONDS - 1
_UUID_DIGIT_PLACES = [place for place in range(36) if place not in (8, 13, 18, 23)]


class _NarrowTypeError(DataError):
    """A value does not fit a type for which there is a wider one."""


def natural_table(
    columns: Sequence[Column], schema: pa.Schema, batches: Sequence[pa.RecordBatch], *, exact: bool = False, for_pandas: bool = False
) -> pa.Table:
    """Convert a whole result from the types of the wire.  Raises DataError."""
    if not columns:
        return pa.Table.from_batches(batches, schema)
    schema, shaped = for_clients(_with_plain_decimals(columns), schema, list(batches) or [_empty(schema)])
    converted = []
    for column, values in zip(columns, pa.Table.from_batches(shaped, schema).columns):
        converter = _Converter(column, exact, for_pandas, is_whole=True)
        # Most columns stay as they are.  One of decimals or dates becomes one array, which pandas takes without a copy.
        needs_chunks = pa.types.is_nested(values.type) or column.type.kind in (Kind.INTERVAL, Kind.UUID)
        is_one = len(values) and not needs_chunks and kept_of(column.exposed_type) is None
        try:
            chunks = _chunks(converter.convert(values)) if is_one else list(map(converter.convert, values.chunks))
        except _NarrowTypeError:
            if for_pandas and _are_unsigned(values):
                chunks = values.cast(pa.uint64()).chunks
            else:
                chunks = list(map(converter._replace(is_widest=True).convert, values.chunks))
        converted.append(pa.chunked_array(chunks))
    return pa.Table.from_arrays(converted, names=schema.names)


def natural_schema(columns: Sequence[Column], *, for_pandas: bool = False) -> pa.Schema:
    """Return the schema of all results of `natural_batch` for these columns."""
    schema = arrow_schema([ResultColumn(column.name, column.type) for column in columns])
    return natural_batch(columns, _empty(schema), for_pandas=for_pandas).schema


def natural_batch(columns: Sequence[Column], batch: pa.RecordBatch, *, exact: bool = False, for_pandas: bool = False) -> pa.RecordBatch:
    """Convert one batch from the types of the wire.  Raises DataError, also for arrays of several dimensions."""
    _, shaped = for_clients(_with_plain_decimals(columns), batch.schema, [batch], has_nested_lists=False)
    return _converted(columns, next(shaped), exact, for_pandas)


def natural_stream(
    columns: Sequence[Column], schema: pa.Schema, batches: Iterable[pa.RecordBatch], *, exact: bool = False, for_pandas: bool = False
) -> tuple[pa.Schema, Iterator[pa.RecordBatch]]:
    """Convert a stream, whose first batch decides on the depth of lists.  Raises DataError, also later."""
    schema, shaped = for_clients(_with_plain_decimals(columns), schema, iter(batches))
    converted = (_converted(columns, batch, exact, for_pandas) for batch in shaped)
    return _converted(columns, _empty(schema), exact, for_pandas).schema, converted


def _are_unsigned(values: pa.ChunkedArray) -> bool:
    """Tell whether a column has the type that an ingest gives to uint64, and only such values."""
    return bool(values.type == pa.decimal128(20, 0) and pc.min(values).as_py() >= 0 and pc.max(values).as_py() < 2**64)


def _empty(schema: pa.Schema) -> pa.RecordBatch:
    return pa.RecordBatch.from_arrays([pa.nulls(0, field.type) for field in schema], schema=schema)


def _with_plain_decimals(columns: Sequence[Column]) -> list[Column]:
    """Describe all DECIMALs as plain ones, which `for_clients` leaves as they are."""
    return [
        Column(each.name, array_of(NUMERIC) if each.type.is_array else NUMERIC)
        if (each.type.element or each.type).kind is Kind.DECIMAL
        else each
        for each in columns
    ]


def _converted(columns: Sequence[Column], batch: pa.RecordBatch, exact: bool, for_pandas: bool) -> pa.RecordBatch:
    arrays = [_Converter(column, exact, for_pandas).convert(values) for column, values in zip(columns, batch.columns)]
    return pa.RecordBatch.from_arrays(arrays, names=batch.schema.names) if arrays else batch


class _Converter(NamedTuple):
    """Converts the values of a column.  is_whole: the caller can begin again with `is_widest`, whose types hold all values."""

    column: Column
    exact: bool
    for_pandas: bool
    is_whole: bool = False
    is_widest: bool = False

    def convert(self, values: pa.Array) -> pa.Array:
        """Convert values that `for_clients` has returned.  Raises DataError."""
        exposed = self.column.exposed_type
        if self.for_pandas and pa.types.is_date(values.type) and kept_of(exposed) is None:
            return self._midnights(values)
        if self.for_pandas and self.column.type.kind is Kind.UUID:
            return pa.ExtensionArray.from_storage(pa.uuid(), values)
        return self._values(values, self.column.type, exposed)

    def _values(self, values: pa.Array, type_: SqlType, exposed: SqlType) -> pa.Array:
        kept = kept_of(exposed)
        if kept is None:
            return self._natural(values, type_, exposed)
        # The frame had these decimals, so they do not become floats.
        values = self._replace(for_pandas=False)._natural(values, type_, exposed)
        if exposed.labels is not None and not pa.types.is_dictionary(values.type):  # in a list or a struct
            labels = pa.array([label for _, label in exposed.labels.values], pa.string())
            values = pa.DictionaryArray.from_arrays(pc.index_in(values, value_set=labels), labels)
        try:
            return values if self.is_widest else _restored(values, kept)
        except pa.ArrowException, OverflowError:
            message = f'column "{self.column.name}" has a value that the type of its data frame does not hold'
            raise _NarrowTypeError(message, sqlstate="22000", hint=f"Cast it to {type_.base}, or fetch the whole result.") from None

    def _natural(self, values: pa.Array, type_: SqlType, exposed: SqlType) -> pa.Array:
        if type_.element is not None and pa.types.is_list(values.type):
            items = values.flatten()
            if pa.types.is_list(items.type):
                converted = self._natural(items, type_, exposed)
            else:
                converted = self._values(items, type_.element, exposed.element or type_.element)
            return values if converted is items else with_items(values, converted)
        if type_.fields is not None and pa.types.is_struct(values.type):
            fields = map(self._values, values.flatten(), type_.fields.types, (exposed.fields or type_.fields).types)
            return pa.StructArray.from_arrays(list(fields), names=values.type.names, mask=values.is_null())
        if type_.kind is Kind.DECIMAL:
            return self._numbers(values, is_computed=exposed.precision is None)
        if type_.kind is Kind.INTERVAL:
            return self._durations(values, type_)
        if type_.kind is Kind.UUID and not pa.types.is_string(values.type):
            return values if self.for_pandas else _uuid_texts(values)
        return values

    def _numbers(self, values: pa.Array, *, is_computed: bool) -> pa.Array:
        kind = values.type
        if not pa.types.is_decimal(kind):
            return self._parsed_floats(values)
        is_wanted = is_computed or (self.for_pandas and (self.is_whole or kind.precision <= _INT64_DIGITS))
        if kind.scale == 0 and is_wanted and not self.is_widest:
            try:
                return values.cast(pa.int64())
            except pa.ArrowInvalid:
                message = f'column "{self.column.name}" has an integer of more than 64 bits'
                raise _NarrowTypeError(message, sqlstate="22003", hint="Cast it to DECIMAL(38,0), or fetch the whole result.") from None
        return self._floats(values) if self.for_pandas else values

    def _floats(self, decimals: pa.Array) -> pa.Array:
        """Return the nearest floats.  Arrow's cast can miss them by a bit, so that a price would not equal its literal."""
        if len(decimals) and decimals.type.scale <= _EXACT_POWER_MAX and _are_short(decimals):
            return _computed(np.divide, decimals, float(10**decimals.type.scale), pa.float64())
        return self._parsed_floats(decimals.cast(pa.string()))

    def _parsed_floats(self, texts: pa.Array) -> pa.Array:
        floats = texts.cast(pa.float64())
        doubtful = pc.greater(pc.binary_length(texts), _FLOAT_DIGITS) if self.exact else pc.is_inf(floats)
        for text in texts.filter(doubtful).unique().to_pylist():
            if Decimal(text) != Decimal(repr(float(text))):
                raise DataError(
                    f'column "{self.column.name}" has the number {Decimal(text):.40g}, which would become the float {float(text)}',
                    sqlstate="22003",
                    hint="Round it, or use fetch_df() or fetch_arrow_table(), which keep all digits.",
                )
        return floats

    def _durations(self, intervals: pa.Array, type_: SqlType) -> pa.Array:
        if pa.types.is_string(intervals.type):  # in a struct
            intervals = datums_to_arrow(layout_column(0, type_), [text and parse_text(text, type_) for text in intervals.to_pylist()])
        parts = interval_parts(intervals)
        if self.exact and parts["months"].any():
            raise self._time_error("an interval with months or years, which have no fixed duration")
        days, microseconds = parts["months"].astype(np.int64) * _MONTH_DAYS + parts["days"], parts["nanoseconds"] // 1000
        if (np.abs(days + microseconds // DAY_MICROSECONDS) > _DAYS_MAX).any():
            raise self._time_error("an interval that is too long for a duration")
        return pa.array(days * DAY_MICROSECONDS + microseconds, pa.duration("us"), mask=np.asarray(intervals.is_null()))

    def _midnights(self, dates: pa.Array) -> pa.Array:
        if len(dates) and all(abs(bound.value or 0) <= _DAYS_MAX for bound in pc.min_max(dates).values()):
            return _computed(np.multiply, dates, DAY_MICROSECONDS, pa.timestamp("us"))
        days = dates.cast(pa.int32()).fill_null(0).to_numpy().astype(np.int64)
        is_finite = np.abs(days) != INFINITIES[Kind.DATE]
        if (np.abs(days[is_finite]) > _DAYS_MAX).any():
            raise self._time_error("a date that is too late for pandas")
        moments = np.where(is_finite, days * DAY_MICROSECONDS, np.sign(days) * INFINITIES[Kind.TIMESTAMP])
        return pa.array(moments, pa.timestamp("us"), mask=np.asarray(dates.is_null()))

    def _time_error(self, problem: str) -> DataError:
        return DataError(
            f'column "{self.column.name}" has {problem}', sqlstate="22008", hint="Cast it to text, or use fetch_arrow_table()."
        )


def _are_short(decimals: pa.Array) -> bool:
    """Tell whether no decimal has more digits than a float keeps."""
    if decimals.type.precision <= _FLOAT_DIGITS:
        return True
    return all(not bound or bound.adjusted() + decimals.type.scale < _FLOAT_DIGITS for bound in pc.min_max(decimals).as_py().values())


def _computed(function: np.ufunc, source: pa.Array, operand: float, kind: pa.DataType) -> pa.Array:
    """Compute one array of 8-byte values from dates or short decimals.  Arrow's casts take several times as long."""
    buffer = pa.allocate_buffer(8 * len(source))
    rest = np.frombuffer(buffer, "float64" if pa.types.is_floating(kind) else "int64")
    # A short decimal is the first of its two words.
    word, step = ("int64", 2) if pa.types.is_decimal(source.type) else ("int32", 1)
    for chunk in filter(len, _chunks(source)):
        numbers = np.frombuffer(chunk.buffers()[1], word, step * len(chunk), source.type.byte_width * chunk.offset)[::step]
        function(numbers, operand, out=rest[: len(chunk)], dtype=rest.dtype)
        rest = rest[len(chunk) :]
    validity = pa.concat_arrays(_chunks(source.is_valid())).buffers()[1] if source.null_count else None
    return pa.Array.from_buffers(kind, len(source), [validity, buffer])


def _chunks(values: "pa.Array | pa.ChunkedArray") -> list[pa.Array]:
    return list(values.chunks) if isinstance(values, pa.ChunkedArray) else [values]


def _uuid_texts(values: pa.Array) -> pa.Array:
    if not len(values):
        return pa.nulls(0, pa.string())
    digits = values.buffers()[1].slice(values.offset * 16, len(values) * 16).to_pybytes().hex().encode()
    letters = np.full((len(values), 36), ord("-"), np.uint8)
    letters[:, _UUID_DIGIT_PLACES] = np.frombuffer(digits, np.uint8).reshape(-1, 32)
    return pa.Array.from_buffers(pa.binary(36), len(values), [values.is_valid().buffers()[1], pa.py_buffer(letters)]).cast(pa.string())


def _restored(values: pa.Array, kept: Kept) -> pa.Array:
    """Give values the Arrow type that their frame had.  Raises Arrow's errors if one does not fit."""
    match kept.words:
        case ["int8" | "uint8" | "uint16" | "uint32" | "uint64" as name]:
            return values.cast(name)
        case ["halffloat"]:
            halves = values.cast(pa.float16())
            if pc.or_(pc.equal(halves.cast(values.type), values), pc.is_nan(values)).false_count:
                raise OverflowError
            return halves
        case ["timestamp", unit, *zone]:
            return values.cast(pa.timestamp(unit, *zone))
        case ["duration", unit]:
            return values.cast(pa.duration(unit))
        case ["array", size]:
            return values.cast(pa.list_(values.type.value_type, int(size)))
        case ["category" | "ordered" as name]:
            encoded = values.dictionary_encode()
            return pa.DictionaryArray.from_arrays(encoded.indices, encoded.dictionary, ordered=name == "ordered")
        case ["lists", depth, item]:
            kind = pa.type_for_alias(item)
            for _ in range(int(depth)):
                kind = pa.list_(kind)
            parsed = [text and json.loads(text) for text in values.to_pylist()]
            lists = pa.array(parsed, kind)
            if lists.to_pylist() != parsed:
                raise OverflowError
            return lists
    return values
