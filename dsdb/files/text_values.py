"""Parses the texts of a column as values of its type, like quoted SQL literals.

texts ─▶ local formats to SQL's (`local_formats`) ─▶ Arrow's cast if it has the same result, else `parse_text`
"""

import re
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from dsdb.files.local_formats import ambiguity, hint_of, to_sql_format, whole_numbers
from dsdb.files.options import FileOptions
from dsdb.files.text_pieces import Fault
from dsdb.files.type_inference import with_nulls_for
from dsdb.sql.types.sql_type import SqlType, TypeName

if TYPE_CHECKING:
    import pyarrow as pa

NOT_NULL = "NULL in a column that is NOT NULL"
ENCODING_HINT = "Give the file's ENCODING (--encoding): windows-1252 is what Windows uses in western Europe and America."
_JSON_OBJECT, _JSON_LIST = re.compile(r"\{"), re.compile(r"\[(?!-?[0-9]+:)")
"""Match the beginning of a value.  The text of an array may begin with its bounds, as in `[0:0]={1}`."""


class WantedColumn(NamedTuple):
    """A column of the target table.  zone: the session's, for times that name none."""

    name: str
    type: SqlType
    nullable: bool
    zone: str = "UTC"


def parse_column(array: "pa.Array", column: WantedColumn, options: FileOptions) -> "tuple[pa.Array, list[tuple[int, Fault]]]":
    """Parse texts as values of a column.  Returns the values, with NULL for bad ones, and the positions and reasons of these."""
    texts, bad = _decoded(array, column.name, options)
    if options.format == "csv" and not column.type.is_text:
        texts = _without_quoted_nulls(texts, column, options.null)
    if not column.nullable and texts.null_count:
        bad += [(at, Fault(column.name, NOT_NULL)) for at, value in enumerate(texts.to_pylist()) if value is None]
    has_objects = options.format == "jsonl" and (column.type.element or column.type).is_row
    spelled = _spelled_as_sql(texts, column.type, options, has_objects=has_objects)
    found = _in_bulk(spelled, column.type)
    if found is not None:
        return found, bad
    found, refused = _one_by_one(spelled, texts, column, _object_parser(column) if has_objects else _parser(column))
    return found, bad + refused


def _spelled_as_sql(texts: "pa.Array", sql_type: SqlType, options: FileOptions, *, has_objects: bool) -> "pa.Array":
    """Convert local formats, whole numbers with a fraction, and lists of JSON to SQL's format.  has_objects: rows stay JSON."""
    import pyarrow as pa

    from dsdb.sql.types.array_format import text_of_json
    from dsdb.sql.types.builtin.arrays import has_list_items

    spelled = to_sql_format(texts, sql_type, options)
    if (sql_type.element or sql_type).is_integer and options.format != "text" and _has_any(spelled, b".eE"):
        spelled = whole_numbers(spelled, options, are_lists=sql_type.is_array)
    if sql_type.is_array and options.format == "jsonl" and not has_objects:
        text_of = partial(text_of_json, has_list_items=has_list_items(sql_type))
        spelled = pa.array([None if text is None else text_of(text) for text in spelled.to_pylist()], pa.string())
    return spelled


def _one_by_one(
    spelled: "pa.Array", texts: "pa.Array", column: WantedColumn, parse: Callable[[str], Any]
) -> "tuple[pa.Array, list[tuple[int, Fault]]]":
    """Parse each text in Python, with a result as of `parse_column`.  texts: as the file has them, for the errors."""
    from dsdb.sql.catalog.row_layouts import layout_column
    from dsdb.sql.errors import SqlError
    from dsdb.storage.encoding.row_arrow import datums_to_arrow
    from dsdb.storage.errors import ValueRangeError

    layout = layout_column(0, column.type)
    values: list[Any] = []
    bad: list[tuple[int, Fault]] = []
    for at, text in enumerate(spelled.to_pylist()):
        value = None
        if text is not None:
            try:
                if (doubt := ambiguity(text, column.type)) is not None:
                    bad.append((at, Fault(column.name, doubt, hint_of(text, column.type))))
                else:
                    value = parse(text)
                    datums_to_arrow(layout, [value])
            except (SqlError, ValueRangeError) as error:
                reason, original = error.message if isinstance(error, SqlError) else str(error), texts[at].as_py()
                bad.append((at, Fault(column.name, _with_value(reason.replace(text, original), original), hint_of(original, column.type))))
                value = None
        values.append(value)
    return datums_to_arrow(layout, values), bad


def _without_quoted_nulls(texts: "pa.Array", column: WantedColumn, null: str) -> "pa.Array":
    """Replace the quoted text of NULL by NULL, unless it is a value of the column's type.  Some writers quote every field."""
    from dsdb.sql.errors import SqlError

    if (others := with_nulls_for(texts, null)) is not texts:
        try:
            _parser(column)(null)
        except SqlError:
            return others
    return texts


def _parser(column: WantedColumn) -> Callable[[str], Any]:
    from dsdb.sql.types.styles.formats import Formats
    from dsdb.sql.types.text_format import text_reader

    return text_reader(column.type, Formats(column.zone))


def _object_parser(column: WantedColumn) -> Callable[[str], Any]:
    """Return the parser of rows, or of their arrays, that a file of JSON has as objects or as texts."""
    from dsdb.sql.functions.json.to_rows import json_reader
    from dsdb.sql.types.json_text import parse_json

    read, parse = json_reader(column.type, lambda type_: _parser(column._replace(type=type_)), has_json_texts=True), _parser(column)
    is_json = (_JSON_LIST if column.type.is_array else _JSON_OBJECT).match
    return lambda text: read(str(parse_json(text)), None) if is_json(text) else parse(text)


def _with_value(reason: str, text: str) -> str:
    """Add the value to a reason that does not contain it."""
    return reason if text in reason else f"{reason}: {text[:80]!r}"


def _decoded(array: "pa.Array", name: str, options: FileOptions) -> "tuple[pa.Array, list[tuple[int, Fault]]]":
    """Decode texts as UTF-8.  Returns them, with NULL for invalid ones, and the positions and reasons of these."""
    import pyarrow as pa

    try:
        # Arrow's cast validates each value separately, which is slow for short ones.  ASCII needs no validation.
        return array.view(pa.string()) if _bytes_of(array).isascii() else array.cast(pa.string()), []
    except pa.ArrowInvalid:
        texts: list[str | None] = []
        bad = []
        what = "UTF-8" if options.encoding is None else options.encoding
        for at, value in enumerate(array.to_pylist()):
            try:
                texts.append(None if value is None else value.decode())
            except UnicodeDecodeError as error:
                texts.append(None)
                shown = value.decode(errors="backslashreplace")[:80]
                bad.append((at, Fault(name, f"no {what}: {error.reason}: {shown}", ENCODING_HINT)))
        return pa.array(texts, pa.string()), bad


_PLAIN_CASTS = frozenset(
    {TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.DOUBLE, TypeName.BOOL, TypeName.DATE, TypeName.TIMESTAMP}
    | {TypeName.TIMESTAMPTZ}
)


def _in_bulk(array: "pa.Array", sql_type: SqlType) -> "pa.Array | None":
    """Convert texts by Arrow's cast, if it has the same results as SQL; None if some field must be parsed by SQL's rules."""
    import pyarrow as pa
    import pyarrow.compute as pc

    from dsdb.sql.catalog.row_layouts import layout_column
    from dsdb.storage.encoding.row_arrow import arrow_type

    wanted = arrow_type(layout_column(0, sql_type))
    if array.null_count == len(array):
        return pa.nulls(len(array), wanted)
    if sql_type.name in (TypeName.TEXT, TypeName.VARCHAR):
        is_long = sql_type.length is not None and pc.max(pc.utf8_length(array)).as_py() > sql_type.length
        return None if is_long or _has_any(array, b"\0") else array
    if sql_type.name not in _PLAIN_CASTS and (sql_type.name is not TypeName.DECIMAL or sql_type.precision is None):
        return None
    try:
        found = array.cast(wanted)
    except pa.ArrowException:
        return None
    # Arrow reads 0x10 as 16, 1e400 as infinity, and 1e-400 as zero.
    if sql_type.is_integer and _has_any(array, b"xX"):
        return None
    if sql_type.name is TypeName.DOUBLE and pc.any(pc.or_(pc.is_inf(found), pc.match_substring_regex(array, "[eE]-[0-9]{3}"))).as_py():
        return None
    # Arrow reads 2024-01-05 10 as ten o'clock.
    if (
        sql_type.name in (TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ)
        and pc.any(pc.equal(pc.binary_length(array), len("2024-01-05 10"))).as_py()
    ):
        return None
    return found


def _has_any(array: "pa.Array", signs: bytes) -> bool:
    """Return whether any text contains one of some ASCII characters."""
    text = _bytes_of(array)
    return any(sign in text for sign in signs)


def _bytes_of(array: "pa.Array") -> bytes:
    """Return the bytes of all texts of an array."""
    import numpy as np

    _, offsets, data = array.buffers()
    if data is None:
        return b""
    bounds = np.frombuffer(offsets, np.int32)
    return memoryview(data)[bounds[array.offset] : bounds[array.offset + len(array)]].tobytes()
