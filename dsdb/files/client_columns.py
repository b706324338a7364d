"""Gives columns of Arrow results the types that clients use, where the node sends others.

an enum              int64, the numbers of its labels   ─▶  dictionary of its labels, in their order; pandas: an ordered categorical
an array of an enum  lists of int64                     ─▶  lists of strings
a computed DECIMAL   text                               ─▶  decimal128 or decimal256 (`decimal_columns`)
a column made of it  text                               ─▶  the same, also in arrays
a wide DECIMAL(p,s)  text                               ─▶  decimal256, from 39 to 76 digits
a row                binary                             ─▶  struct (`dsdb.sql.rows.row_structs`)
several dimensions   lists with headers                 ─▶  nested lists
a vector             binary                             ─▶  fixed-size list of floats (`dsdb.sql.types.vector_arrays`)

The values decide the scale of a computed DECIMAL and the depth of lists: all values of a whole result, but only the first rows of a
stream.  A later value that does not fit is an error.
"""

import contextlib
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import IO, TYPE_CHECKING

from dsdb.errors import DataError
from dsdb.files.locations import unreachable
from dsdb.protocol.messages import Column
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.builtin.arrays import has_list_items
from dsdb.sql.types.builtin.numeric import declared_digits
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, JSON, JSONB, UNKNOWN, SqlType

if TYPE_CHECKING:
    import pyarrow as pa

SPOOLED_BYTES_MAX = 16 << 20
"""A larger result that is read twice waits in a temporary file."""
READ_AHEAD_BYTES = 16 << 20
"""So much of a stream decides on a scale.  Its first batch is small, and the scale of a quotient varies with its size."""


class ArrayShapeError(DataError):
    """A column has arrays, or a NaN, for which Arrow has no type.  place: of the column in the result."""

    place = 0


def for_clients(
    columns: Sequence[Column],
    schema: "pa.Schema",
    batches: "Iterable[pa.RecordBatch]",
    *,
    has_structs: bool = True,
    has_nested_lists: bool = True,
    keeps_texts: bool = False,
    digits_max: int | None = None,
) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
    """Return a result's schema and batches with the types for clients.  May read some batches.  Raises DataError, also later.

    batches: an iterator is a stream; anything else is a whole result, which is read several times.
    has_structs: False keeps every value exactly: rows and wide decimals as their texts, and arrays as lists with their headers.
    has_nested_lists: False refuses all arrays that are not flat.
    keeps_texts: a computed DECIMAL that no decimal of Arrow holds stays text, instead of an error or a warning.
    digits_max: the most digits of a computed DECIMAL, if the reader holds fewer than Arrow.
    """
    from dsdb.files.decimal_columns import WIDE_DIGITS_MAX, Reader, decimal_converter

    known, is_whole = batches, True
    if isinstance(batches, Iterator) and any(_needs_scale(column) or column.type.is_array for column in columns):
        known, is_whole = _first_batches(batches, READ_AHEAD_BYTES if any(map(_needs_scale, columns)) else 0)
        batches = chain(known, batches)
    reader = Reader(digits_max or WIDE_DIGITS_MAX, keeps_texts, is_whole)
    converters: dict[int, Callable[[pa.Array], pa.Array]] = {}
    for place, column in enumerate(columns):
        convert = _converter(column.type, has_structs)
        if _needs_scale(column):
            convert = decimal_converter(column, (batch.column(place) for batch in known), reader)
        if has_structs:
            if (wide := _wide_decimal(column.type)) is not None:
                convert = partial(_as_wide, wide=wide, name=column.name, place=place)
            if column.type.is_array or column.type.is_row:
                may_nest = has_nested_lists and column.type.is_array and not has_list_items(column.type)
                convert = _Shapes(column, place, convert, _dimensions(known, place) if may_nest else 1).convert
        if convert is not None:
            converters[place] = convert
    if not converters:
        return schema, iter(batches)
    return _converted_result(schema, batches, converters)


def _converted_result(
    schema: "pa.Schema", batches: "Iterable[pa.RecordBatch]", converters: "dict[int, Callable[[pa.Array], pa.Array]]"
) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
    """Apply converters to the columns at their places.  The conversion of an empty batch shows the new types."""
    import pyarrow as pa

    def converted(batch: "pa.RecordBatch") -> "list[pa.Array]":
        return [converters[place](column) if place in converters else column for place, column in enumerate(batch.columns)]

    arrays = converted(pa.RecordBatch.from_pylist([], schema=schema))
    schema = pa.schema([field.with_type(array.type) for field, array in zip(schema, arrays)], schema.metadata)
    return schema, (pa.RecordBatch.from_arrays(converted(batch), schema=schema) for batch in batches)


def _needs_scale(column: Column) -> bool:
    """Tell whether a column comes as text, and its values decide on its decimal type."""
    return column.type == COMPUTED_NUMERIC or column.arrow_decimal is not None


def _first_batches(batches: "Iterator[pa.RecordBatch]", bytes_min: int) -> "tuple[list[pa.RecordBatch], bool]":
    """Take the start of a stream.  Also returns whether the stream has ended."""
    taken, size = [], 0
    for batch in batches:
        taken.append(batch)
        if (size := size + batch.nbytes) >= bytes_min:
            return taken, False
    return taken, True


@contextlib.contextmanager
def spooled_for_scales(
    columns: Sequence[Column], schema: "pa.Schema", batches: "Iterator[pa.RecordBatch]"
) -> "Iterator[Iterable[pa.RecordBatch]]":
    """Make a whole result of a stream, in bounded memory, if it has a computed DECIMAL.  Raises DatabaseError."""
    import pyarrow as pa

    if not any(map(_needs_scale, columns)):
        yield batches
        return
    with tempfile.SpooledTemporaryFile(SPOOLED_BYTES_MAX, prefix="dsdb-rows-") as file:
        try:
            with pa.ipc.new_stream(file, schema, options=pa.ipc.IpcWriteOptions(compression="lz4")) as writer:
                for batch in batches:
                    writer.write_batch(batch)
        except OSError as error:
            raise unreachable(f"a copy of the result in {tempfile.gettempdir()}", error) from None
        yield _SpooledBatches(file)


class _SpooledBatches:
    """The batches of a file, for one reader after another."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    def __iter__(self) -> "Iterator[pa.RecordBatch]":
        import pyarrow as pa

        self._file.seek(0)
        yield from pa.ipc.open_stream(pa.PythonFile(self._file, mode="r"))


def _dimensions(batches: "Iterable[pa.RecordBatch]", place: int) -> int:
    from dsdb.storage.encoding.array_lists import headers_in

    return next((len(header.lengths) for batch in batches for header in headers_in(batch.column(place)).values()), 1)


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
    """Nests the lists of one column.  convert_items: converts flat lists, or rows."""

    def __init__(self, column: Column, place: int, convert_items: "Callable[[pa.Array], pa.Array] | None", dimensions: int) -> None:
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
    if found == JSONB and (wanted.is_row or wanted.is_array):
        return JSON  # JSONB has no negative zero
    if found.element is not None and wanted.element is not None:
        return UNKNOWN if given_type(found.element, wanted.element) == UNKNOWN else found
    return UNKNOWN if found.is_text and not wanted.is_text else found


def _wide_decimal(type_: SqlType) -> "pa.DataType | None":
    """Return the Arrow type for a DECIMAL(p,s) that the node sends as text, or for its arrays, if there is one."""
    import pyarrow as pa

    from dsdb.files.decimal_columns import DIGITS_MAX, WIDE_DIGITS_MAX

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
