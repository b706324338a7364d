"""The forms of a row as a value: its text, as PostgreSQL has it, and its shape in storage.

    (7, 'two words', None)      (7,"two words",)

The value of a row is a tuple with an item for each of `SqlType.fields`.  The type RECORD has no fields, because each of its values may
have others.  Such a value is *self-described*: a pair of its encoded fields and its encoded items.

Not here: functions and casts of rows (`dsdb.sql.functions.rows`).
"""

import functools
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, cast

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.sql_type import RowFields, SqlType, TypeName
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.composite_codec import ValueShape, composite_decoder, encode_composite

_NEEDS_QUOTES = deferrable_pattern(r'[(),"\\\t-\r ]')
_FIELD = deferrable_pattern(r'(?:[^,)"\\]++|\\.|"(?:[^"\\]++|\\.)*+")*+', re.DOTALL)
_PIECE = deferrable_pattern(r'\\(.)|"((?:[^"\\]++|\\.|"")*+)"', re.DOTALL)
_ESCAPE = re.compile(r'\\(.)|"(")', re.DOTALL)
_SELF_DESCRIBED = ValueShape(Kind.ROW, (ValueShape(Kind.BYTES), ValueShape(Kind.BYTES)))
_TYPES_CACHED_MAX = 1_024


def shape_of(type_: SqlType) -> ValueShape:
    """Return the shape of a type's values."""
    if type_.element is not None:
        return ValueShape(Kind.ARRAY, (shape_of(type_.element),))
    if type_.fields is not None:
        return ValueShape(Kind.ROW, tuple(map(shape_of, type_.fields.types)))
    return _SELF_DESCRIBED if type_.is_row else ValueShape(type_.kind)


def self_describer(fields: RowFields) -> Callable[[Any], Datum]:
    """Return the function that converts rows with some fields to values of RECORD."""
    encoded = encode_composite(fields)
    return lambda row: (encoded, encode_composite(row))


def described_row(value: Any) -> tuple[SqlType, tuple[Datum, ...]]:
    """Return the type and the items of a value of RECORD."""
    type_, decode = _described_type(value[0])
    return type_, decode(value[1])


@functools.lru_cache(_TYPES_CACHED_MAX)
def _described_type(encoded: bytes) -> tuple[SqlType, Callable[[bytes], Any]]:
    type_ = SqlType(TypeName.RECORD, fields=msgspec.msgpack.decode(encoded, type=RowFields))
    return type_, composite_decoder(shape_of(type_))


def row_function(
    type_: SqlType, of_field: Callable[[SqlType], Callable[[Any], Any] | None], join: Callable[[RowFields, list[Any]], Any]
) -> Callable[[Any], Any]:
    """Return a function of rows of a type, or of RECORD.

    of_field: gives the function for the values of a field that are not NULL, or None to keep them.  join: makes the result of theirs.
    """
    fields = type_.fields
    if fields is None:
        function_for = functools.lru_cache(_TYPES_CACHED_MAX)(lambda own: row_function(own, of_field, join))

        def of_described(value: Any) -> Any:
            own, items = described_row(value)
            return function_for(own)(items)

        return of_described
    functions = list(map(of_field, fields.types))
    return lambda row: join(fields, [item if item is None or each is None else each(item) for each, item in zip(functions, row)])


def row_writer(type_: SqlType, item_writer: Callable[[SqlType], Callable[[Any], str]]) -> Callable[[Any], str]:
    """Return the function that writes rows as text.  item_writer: gives the same for the type of a field."""
    return row_function(type_, item_writer, lambda _, texts: text_of_fields(texts))


def text_of_fields(texts: Iterable[str | None]) -> str:
    """Return the text of a row from those of its fields."""
    return f"({','.join(map(_quoted, texts))})"


def _quoted(text: str | None) -> str:
    if text is None:
        return ""
    return text if text and not _NEEDS_QUOTES.search(text) else '"' + text.replace("\\", "\\\\").replace('"', '""') + '"'


def row_reader(type_: SqlType, item_reader: Callable[[SqlType], Callable[[str], Datum]]) -> Callable[[str], Datum]:
    """Return the function that parses rows.  It raises InvalidTextError, FeatureNotSupportedError, and the errors of the fields' types."""
    readers = None if type_.fields is None else list(map(item_reader, type_.fields.types))

    def read(text: str) -> Datum:
        if readers is None:
            raise FeatureNotSupportedError("input of anonymous composite types is not implemented", hint="Cast it to a composite type.")
        return _parsed(text, readers)

    return read


def fields_of_text(text: str, count: int) -> tuple[str | None, ...]:
    """Undo `text_of_fields` for a row with a number of fields.  Raises InvalidTextError."""
    return cast(tuple[str | None, ...], _parsed(text, [str] * count))


def _parsed(text: str, readers: Sequence[Callable[[str], Datum]]) -> Datum:
    def malformed(detail: str) -> InvalidTextError:
        return InvalidTextError(f'malformed record literal: "{text}"', detail=detail)

    at = len(text) - len(text.lstrip(BLANKS))
    if not text.startswith("(", at):
        raise malformed("Missing left parenthesis.")
    items: list[Datum] = []
    at += not readers
    for read in readers:
        if items and text[at] != ",":
            raise malformed("Too few columns.")
        field = _FIELD.match(text, at + 1)
        assert field is not None, "the pattern matches the empty text"
        at = field.end()
        if not text.startswith((",", ")"), at):
            raise malformed("Unexpected end of input.")
        items.append(read(_PIECE.sub(_unquoted, field[0])) if field[0] else None)
    if not text.startswith(")", at):
        raise malformed("Too many columns.")
    if text[at + 1 :].strip(BLANKS):
        raise malformed("Junk after right parenthesis.")
    return tuple(items)


def _unquoted(piece: re.Match[str]) -> str:
    return piece[1] or _ESCAPE.sub(lambda found: found[1] or found[2], piece[2])
