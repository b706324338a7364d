"""TEXT, VARCHAR(n) and CHAR(n), and the catalogue's NAME and "char".  Each type converts to and from them by its text form.

Only the casts between "char" and INT use the code of the character, as a signed byte.
"""

import re
import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.errors import CharacterError, InvalidParameterError, NumericOutOfRangeError, StringTruncationError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.collation import collation_key, order_of
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.key_forms import unpadded
from dsdb.sql.types.sql_type import (
    LENGTH_BYTES,
    TEXT,
    Cast,
    CastContext,
    Conversion,
    SqlType,
    TypeDefinition,
    TypeName,
    define_casts,
    define_types,
)
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import Datum

LENGTH_MAX = 10_485_760
"""Largest length of VARCHAR(n) and CHAR(n) in characters, as in Postgres."""
_TEXT_BYTES_MAX = 1 << 30
_CHARACTER_BYTES_MAX = 4

PLAIN_TEXTS = (SqlType(TypeName.TEXT), SqlType(TypeName.VARCHAR))
"""Any text without a NUL is a value of these types."""


class _Literal(TypeDefinition):
    """Any text without NUL: a quoted literal whose type is not determined yet, or the name of a cursor."""

    takes_any_text = True

    def parse(self, text: str, type_: SqlType) -> str:
        if "\x00" in text:
            raise CharacterError("text must not hold the character NUL", hint="Use BYTEA for binary data.")
        return fit_string(text, type_)

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return decode_value

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        return text


class Text(_Literal):
    """A type of texts, which can have a collation."""

    is_text = True

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes] | None:
        """Return the key of the collation, unless that orders by code point."""
        if (order := order_of(type_.collation)) is None:
            return None
        return (lambda text: collation_key(*order, text.rstrip(" "))) if self.is_padded else partial(collation_key, *order)

    def duckdb_key(self, text: str, type_: SqlType) -> str | None:
        """Print the same."""
        if (order := order_of(type_.collation)) is None:
            return None
        return f'"py collation key"({quoted_text(order[0])}, {order[1]}, {self.duckdb_to_text(text, type_, "")})'

    def sizes(self, type_: SqlType) -> TypeSizes:
        """Return the length in characters and in bytes."""
        return TypeSizes(type_.length, _TEXT_BYTES_MAX if type_.length is None else type_.length * _CHARACTER_BYTES_MAX)


class _Varchar(Text):
    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        return with_length(self.name, arguments)

    def modifier(self, type_: SqlType) -> int:
        return -1 if type_.length is None else type_.length + LENGTH_BYTES

    def with_modifier(self, modifier: int) -> SqlType:
        return SqlType(self.name, length=modifier - LENGTH_BYTES)

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        return None if type_.length is None else lambda text: fit_string(text, type_, explicit=explicit)


class _Char(_Varchar):
    """Padded with blanks, which a cast to another type of text removes.

    Values are compared without their trailing blanks, so 'a' comes before 'a' and a tab.  Equal values of CHAR(n) have equal datums, and
    only their order needs a key.  Without a length it is BPCHAR, whose values keep any number of trailing blanks.
    """

    is_padded = True

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        return with_length(self.name, arguments or [1])

    def describe(self, type_: SqlType) -> str:
        return self.entry.name if type_.length is None else super().describe(type_)

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes] | None:
        return super().key_bytes(type_) or (None if type_.length else lambda text: text.rstrip(" ").encode())

    def sort_key(self, type_: SqlType) -> Conversion | None:
        return self.key_bytes(type_) or unpadded

    def duckdb_key(self, text: str, type_: SqlType) -> str | None:
        return super().duckdb_key(text, type_) or f"encode({self.duckdb_to_text(text, type_, '')})"

    def text_cast(self, type_: SqlType) -> Callable[[Any], str]:
        return unpadded

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        return f"rtrim({text}, ' ')"


class _Name(Text):
    column_type = TEXT


class _Byte(_Name):
    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        return _one_byte

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda text: bytes([_byte_of(text)])

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return lambda data: _byte_text(*struct.unpack("B", data))


def with_length(name: TypeName, arguments: Sequence[int], length_max: int = LENGTH_MAX) -> SqlType:
    """Return a type with the length in its parentheses, if it has one.  Raises InvalidParameterError."""
    if len(arguments) > 1 or (arguments and not 1 <= arguments[0] <= length_max):
        raise InvalidParameterError(f"length for type {SqlType(name)} must be between 1 and {length_max}")
    return SqlType(name, length=arguments[0] if arguments else None)


def fit_string(text: str, type_: SqlType, *, explicit: bool = False) -> str:
    """Fit text into VARCHAR(n) or CHAR(n).

    CHAR is padded with blanks.  An explicit cast truncates a text that is too long; otherwise only excess blanks are removed.

    Raises: StringTruncationError.
    """
    length = type_.length
    if length is None:
        return _one_byte(text) if type_.name is TypeName.INTERNAL_CHAR else text
    if len(text) > length:
        if not explicit and text[length:].strip(" "):
            raise StringTruncationError(f"value too long for type {type_}")
        text = text[:length]
    return text.ljust(length) if type_.name is TypeName.CHAR else text


def _one_byte(text: str) -> str:
    r"""Return a text as "char": its first byte, or the one that an escape such as \102 names.  Bytes above 127 are such escapes."""
    return _byte_text(_byte_of(text))


def _byte_of(text: str) -> int:
    return int(text[1:], 8) & 255 if re.fullmatch(r"\\[0-7]{3}", text) else text[:1].encode()[0] if text else 0


def _byte_text(code: int) -> str:
    return "" if not code else chr(code) if code < 128 else f"\\{code:o}"


def _signed_code(text: str) -> int:
    return code if (code := _byte_of(text)) < 128 else code - 256


def _of_signed_code(code: int) -> str:
    if not -128 <= code < 128:
        raise NumericOutOfRangeError('"char" out of range')
    return _byte_text(code & 255)


_DUCKDB_SIGNED_CODE = """(CASE WHEN strlen({0}) <= 1 THEN ascii({0})
    ELSE (ascii(({0})[2]) - 48) * 64 + (ascii(({0})[3]) - 48) * 8 + ascii(({0})[4]) - 48 - 256 END)"""
_DUCKDB_OF_SIGNED_CODE = """(CASE WHEN {0} NOT BETWEEN -128 AND 127 THEN error('[22003] "char" out of range')
    WHEN {0} < 0 THEN chr(92) || printf('%o', {0} & 255) WHEN {0} = 0 THEN '' ELSE chr({0} & 127) END)"""
"""Both are without a Python function, which the nodes of earlier releases would lack."""

define_types(
    Text(TypeName.TEXT, "text", "text 25 1009 -1 S t i x 100 46 47 2414 2415"),
    _Varchar(TypeName.VARCHAR, "character varying", "varchar 1043 1015 -1 S f i x 100 1046 1047 2432 2433"),
    _Char(TypeName.CHAR, "character", "bpchar 1042 1014 -1 S f i x 100 1044 1045 2430 2431"),
    _Name(TypeName.NAME, "name", "name 19 1003 64 S f c p 950 34 35 2422 2423"),
    _Byte(TypeName.INTERNAL_CHAR, '"char"', "char 18 1002 1 Z f c p 0 1245 33 2434 2435"),
    _Literal(TypeName.UNKNOWN, "unknown", "unknown 705 0 -2 X f c p 0 109 110 2416 2417"),
    _Literal(TypeName.REFCURSOR, "refcursor", "refcursor 1790 2201 -1 U f i x 0 46 47 2414 2415"),
)
define_casts(
    Cast(TypeName.INTERNAL_CHAR, TypeName.INT, CastContext.EXPLICIT, lambda _, __: _signed_code, _DUCKDB_SIGNED_CODE),
    Cast(TypeName.INT, TypeName.INTERNAL_CHAR, CastContext.ASSIGNMENT, lambda _, __: _of_signed_code, _DUCKDB_OF_SIGNED_CODE),
)
