"""Gives columns of Arrow results the types that clients use, where the node sends others.

an enum              int64, the numbers of its labels   ─▶  dictionary of its labels, in their order; pandas: an ordered categorical
    an array of an enum  lists of int64                     ─▶  lists of strings
a computed DECIMAL   text                               ─▶  decimal128 (`with_decimals`)
a wide DECIMAL(p,s)  text                               ─▶  decimal256, from 39 to 76 digits
a row                binary                             ─▶  struct (`dsdb.sql.rows.row_structs`)
several dimensions   lists with headers                 ─▶  nested lists, as deep as the arrays of the first batch
a vector             binary                             ─▶  fixed-size list of floats (`dsdb.sql.types.vector_arrays`)
"""

from collections.abc import Callable, Iterator, Sequence
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from dsdb.errors import DataError
from dsdb.protocol.messages import Column
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.builtin.arrays import has_list_items
from dsdb.sql.types.builtin.numeric import declared_digits
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, UNKNOWN, SqlType

if TYPE_CHECKING:
    import pyarrow as pa

DIGITS_MAX, WIDE_DIGITS_MAX = 38, 76
_EXACT = Context(prec=2_100, rounding=ROUND_HALF_UP)


class ArrayShapeError(DataError):
    """A column has arrays, or a NaN, for which Arrow has no type.  place: of the column in the result."""

    place = 0


def for_clients(
    columns: Sequence[Column],
    schema: "pa.Schema",
    batches: "Iterator[pa.RecordBatch]",
    *,
    has_structs: bool = True,
    has_nested_lists: bool = True,
) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
    """Return a result's schema and batches with the types for clients.  May read the first batch.  Raises ArrayShapeError, also later.

    has_structs: False keeps every value exactly: rows and wide decimals as their texts, and arrays as lists with their headers.
    has_nested_lists: False refuses all arrays that are not flat.
    """
    import pyarrow as pa

    schema, batches = with_decimals(columns, schema, batches)
    converters: dict[int, Callable[[pa.Array], pa.Array]] = {}
    for place, column in enumerate(columns):
        convert = _converter(column.type, has_structs)
        if has_structs and (wide := _wide_decimal(column.type)) is not None:
            convert = partial(_as_wide, wide=wide, name=column.name, place=place)
        if has_structs and (column.type.is_array or column.type.is_row):
            convert = _Shapes(column, place, convert, None if has_nested_lists and not has_list_items(column.type) else 1).convert
        if convert is not None:
            converters[place] = convert
    if not converters:
        return schema, batches

    def converted(batch: "pa.RecordBatch") -> "list[pa.Array]":
        return [converters[place](column) if place in converters else column for place, column in enumerate(batch.columns)]

    first = next(batches, None) if any(column.type.is_array for column in columns) else None
    arrays = converted(pa.RecordBatch.from_pylist([], schema=schema) if first is None else first)
    schema = pa.schema([field.with_type(array.type) for field, array in zip(schema, arrays)], schema.metadata)
    parts = chain([] if first is None else [arrays], map(converted, batches))
    return schema, (pa.RecordBatch.from_arrays(part, schema=schema) for part in parts)


def _converter(type_: SqlType, has_structs: bool) -> "Callable[[pa.Array], pa.Array] | None":
    from dsdb.sql.rows.row_structs import as_structs, as_texts
    from dsdb.sql.types.vector_arrays import as_lists

    item = type_.element or type_
    if item.labels is not None:
        return partial(_labelled, labels=item.labels)
    if item.is_row:
        return partial(as_structs if has_structs else as_texts, type_=type_)
    if vector_type(item):
        return partial(as_texts if type_.is_array and not has_structs else as_lists, type_=type_)
    return None


def _as_wide(texts: "pa.Array", wide: "pa.DataType", name: str, place: int) -> "pa.Array":
    import pyarrow as pa

    try:
        return texts.cast(wide)
    except pa.ArrowInvalid:
        error = ArrayShapeError(
            f'the column "{name}" has a NaN, which Arrow\'s {wide} does not hold', sqlstate="22003", hint="Cast it to text."
        )
        error.place = place
        raise error from None


class _Shapes:
    """Nests the lists of one column.  convert_items: converts flat lists, or rows.  dimensions: None if the first batch decides."""

    def __init__(self, column: Column, place: int, convert_items: "Callable[[pa.Array], pa.Array] | None", dimensions: int | None) -> None:
        self._column = column
        self._place = place
        self._convert_items = convert_items or (lambda values: values)
        self._dimensions = dimensions

    def convert(self, values: "pa.Array") -> "pa.Array":
        """Convert the next batch's values.  Raises ArrayShapeError."""
        from dsdb.sql.rows.row_structs import ShapedFieldError

        try:
            return self._nested(values) if self._column.type.is_array else self._convert_items(values)
        except ShapedFieldError:
            raise self._error("a row with an array that has several dimensions or other bounds") from None

    def _nested(self, lists: "pa.Array") -> "pa.Array":
        from dsdb.storage.encoding.array_lists import as_nested, headers_in, without_headers
        from dsdb.storage.encoding.row_arrow import lengths_of_lists

        headers = headers_in(lists)
        if any(set(header.firsts) != {1} for header in headers.values()):
            raise self._error("an array that does not begin at subscript 1")
        found = {len(header.lengths) for header in headers.values()}
        self._dimensions = self._dimensions or max(found, default=1)
        if self._dimensions > 1 and (lengths_of_lists(lists) > 0).sum() > len(headers):
            found.add(1)
        if others := found - {self._dimensions}:
            raise self._error(f"an array of {counted(min(others), 'dimension')} where {self._dimensions} are expected")
        return as_nested(self._convert_items(without_headers(lists, headers)), headers, self._dimensions)

    def _error(self, problem: str) -> ArrayShapeError:
        message = f'the column "{self._column.name}" has no type in Arrow: it has {problem}'
        error = ArrayShapeError(message, sqlstate="2202E", hint="Cast it to text, which keeps all dimensions and bounds.")
        error.place = self._place
        return error


def given_type(found: SqlType, wanted: SqlType) -> SqlType:
    """Return the type to send values of a file with, for a column of type `wanted`.

    UNKNOWN for texts, and arrays of texts, that are parsed as the type of the table's column.
    """
    if found.element is not None and wanted.element is not None:
        return UNKNOWN if given_type(found.element, wanted.element) == UNKNOWN else found
    return UNKNOWN if found.is_text and not wanted.is_text else found


def _wide_decimal(type_: SqlType) -> "pa.DataType | None":
    """Return the Arrow type for a DECIMAL(p,s) that the node sends as text, or for its arrays, if there is one."""
    import pyarrow as pa

    item = type_.element or type_
    digits = None if item.modifier is None else declared_digits(item)
    if digits is None or not 0 <= digits[1] <= digits[0] <= WIDE_DIGITS_MAX or digits[0] <= DIGITS_MAX:
        return None
    return pa.list_(pa.decimal256(*digits)) if type_.is_array else pa.decimal256(*digits)


def _labelled(numbers: "pa.Array", labels: EnumLabels) -> "pa.Array":
    import pyarrow as pa
    import pyarrow.compute as pc

    if pa.types.is_nested(numbers.type):
        names: dict[int | None, str | None] = {None: None, 0: "", **dict(labels.values)}  # 0: the filler of a header
        return pa.array([None if each is None else [names[item] for item in each] for each in numbers.to_pylist()], pa.list_(pa.string()))
    places = pc.index_in(numbers, value_set=pa.array([number for number, _ in labels.values], pa.int64()))
    return pa.DictionaryArray.from_arrays(places, pa.array([label for _, label in labels.values], pa.string()), ordered=True)


def with_decimals(
    columns: Sequence[Column], schema: "pa.Schema", batches: "Iterator[pa.RecordBatch]"
) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
    """Return a result's schema and batches with computed DECIMALs as numbers.  Reads the first batch if there are such columns.

        avg(price)        on the wire, and as tuples    2.5000000000000000   3.33333333333333333333     the digits of PostgreSQL
                          in Arrow                      decimal128(38, 20)                              one scale for all values

    If the first batch has a number with more than 38 digits before the point, as a sum of DECIMAL(78,0) may, the type is decimal256.

    A stored column of type DECIMAL without a scale stays text, so that its values keep their digits.

    The first batch determines the scale, so that a stream has one schema.  Later values with more digits are rounded.
    """
    import pyarrow as pa

    places = [place for place, column in enumerate(columns) if column.type == COMPUTED_NUMERIC]
    first = next(batches, None) if places else None
    for place in places:
        digits, scale = _digits([] if first is None else first.column(place).to_pylist())
        schema = schema.set(place, schema.field(place).with_type((pa.decimal128 if digits == DIGITS_MAX else pa.decimal256)(digits, scale)))
    rest = batches if first is None else chain([first], batches)
    return schema, (_as_numbers(batch, places, schema) for batch in rest) if places else rest


def _digits(texts: Sequence[str | None]) -> tuple[int, int]:
    """Return a precision, and a scale that fits all numbers, and leaves room for their digits before the decimal point."""
    parts = [text.lstrip("-").partition(".") for text in texts if text is not None and text[-1].isdigit()]
    before = max((len(whole) for whole, _, _ in parts), default=1)
    digits = DIGITS_MAX if before <= DIGITS_MAX else WIDE_DIGITS_MAX
    return digits, max(min(max((len(fraction) for _, _, fraction in parts), default=COMPUTED_NUMERIC.scale or 0), digits - before), 0)


def _as_numbers(batch: "pa.RecordBatch", places: Sequence[int], schema: "pa.Schema") -> "pa.RecordBatch":
    import pyarrow as pa

    arrays = list(batch.columns)
    for place in places:
        wanted = schema.field(place).type
        unit = Decimal((0, (1,), -wanted.scale))
        try:
            values = [None if text is None else _EXACT.quantize(Decimal(text), unit) for text in arrays[place].to_pylist()]
            arrays[place] = pa.array(values, wanted)
        except (pa.ArrowException, ArithmeticError):
            raise DataError(
                f'the column "{schema.field(place).name}" has a number that Arrow\'s {wanted} does not hold',
                sqlstate="22003",
                hint="Cast it to text or to DECIMAL(p,s), or fetch rows.",
            ) from None
    return pa.RecordBatch.from_arrays(arrays, schema=schema)
