"""VECTOR and HALFVEC, as pgvector has them.

A value is the bytes of its items, little-endian floats of 4 or 2 bytes, without a header.  So the values of a column, one after another in
a block or in an Arrow array, are a matrix.

Invariants:
- A value has 1 to DIMENSIONS_MAX items, all finite.

Not here: many values at once (`vector_arrays`), functions and operators (`dsdb.sql.functions.vectors`).
"""

import math
import re
import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.errors import (
    InvalidDataError,
    InvalidParameterError,
    InvalidTextError,
    NullNotAllowedError,
    NumericOutOfRangeError,
    ProgramLimitError,
)
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.builtin.floats import format_real
from dsdb.sql.types.sql_type import Cast, CastContext, Conversion, SqlType, TypeDefinition, TypeName, define_casts, define_types
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum, Kind

DIMENSIONS_MAX = 16_000
_HEADER = struct.Struct(">hh")
"""Of the binary form: the dimensions, and 0."""
_NUMBER = re.compile(r"[+-]?(?:(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]+)?|infinity|inf|nan)", re.IGNORECASE | re.ASCII)
_FEW_ITEMS = 8
"""Up to so many items are printed faster one by one."""
_PLAIN_MIN, _PLAIN_MAX = 1.0001e-4, 1e6
"""Between these, Arrow prints a float as PostgreSQL does: without an exponent."""


class VectorType(TypeDefinition):
    """letter: of an item, for `struct` and NumPy."""

    kind = Kind.BYTES
    duckdb = "BLOB"
    is_key_order = False
    extension = "vector"

    def __init__(self, name: TypeName, entry: str, letter: str) -> None:
        super().__init__(name, entry.partition(" ")[0], entry)
        self.letter, self.item_bytes = letter, struct.calcsize(letter)

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        """Return the type with a number of dimensions, or without."""
        if len(arguments) > 1:
            raise InvalidParameterError("invalid type modifier")
        if arguments and not 1 <= arguments[0] <= DIMENSIONS_MAX:
            limit = "must be at least 1" if arguments[0] < 1 else f"cannot exceed {DIMENSIONS_MAX}"
            raise InvalidParameterError(f"dimensions for type {self.sql_name} {limit}")
        return SqlType(self.name, length=arguments[0] if arguments else None)

    def modifier(self, type_: SqlType) -> int:
        """Return the dimensions."""
        return type_.length or -1

    def with_modifier(self, modifier: int) -> SqlType:
        """Return the type with so many dimensions."""
        return SqlType(self.name, length=modifier)

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        """Return the check of the dimensions."""
        return None if type_.length is None else partial(self.fitted, dimensions=type_.length)

    def fitted(self, value: bytes, dimensions: int | None) -> bytes:
        """Return a value if it has so many dimensions.  Raises InvalidDataError."""
        if dimensions is not None and len(value) != dimensions * self.item_bytes:
            raise InvalidDataError(f"expected {dimensions} dimensions, not {len(value) // self.item_bytes}")
        return value

    def check_dimensions(self, count: int) -> None:
        """Raise InvalidDataError or ProgramLimitError unless a value can have so many items."""
        if count < 1:
            raise InvalidDataError(f"{self.sql_name} must have at least 1 dimension")
        if count > DIMENSIONS_MAX:
            raise ProgramLimitError(f"{self.sql_name} cannot have more than {DIMENSIONS_MAX} dimensions")

    def items(self, value: bytes) -> tuple[float, ...]:
        """Return the items of a value."""
        return struct.unpack(f"<{len(value) // self.item_bytes}{self.letter}", value)

    def packed(self, items: Sequence[float], words: Sequence[str] = ()) -> bytes:
        """Return the value with some items.  words: their texts, if they were parsed.  Raises SqlErrors of class 22 and 54."""
        self.check_dimensions(len(items))
        if math.isfinite(sum(items)):
            try:
                return struct.pack(f"<{len(items)}{self.letter}", *items)
            except OverflowError:
                pass
        return b"".join([self._packed_item(item, words[place].strip(BLANKS) if words else "") for place, item in enumerate(items)])

    def _packed_item(self, item: float, word: str) -> bytes:
        if math.isnan(item):
            raise InvalidDataError(f"NaN not allowed in {self.sql_name}")
        if math.isfinite(item):
            try:
                return struct.pack(f"<{self.letter}", item)
            except OverflowError:
                pass
        if not word and self.letter == "e" and abs(item) < 2.0**128:
            word = format_real(struct.unpack("f", struct.pack("f", item))[0])
        if word and "inf" not in word.lower():
            raise NumericOutOfRangeError(f'"{word}" is out of range for type {self.sql_name}')
        raise InvalidDataError(f"infinite value not allowed in {self.sql_name}")

    def parse(self, text: str, type_: SqlType) -> bytes:
        """Read `[1,2.5,3]`."""
        inner = text.strip(BLANKS)
        words = inner[1:-1].split(",")
        if inner[:1] != "[" or inner[-1:] != "]" or "_" in inner or not inner.isascii():
            raise self._syntax_error(text)
        try:
            items = list(map(float, words))
        except ValueError:
            raise self._syntax_error(text) from None
        return self.fitted(self.packed(items, words), type_.length)

    def _syntax_error(self, text: str) -> InvalidTextError:
        """Return the error for a text that is no list of numbers, unless an earlier fault has another error, which this raises."""
        inner, detail = text.lstrip(BLANKS), None
        listed, bracket, _ = inner[1:].partition("]")
        if inner[:1] != "[":
            detail = 'Vector contents must start with "[".'
        elif bracket and not listed.strip(BLANKS):
            self.check_dimensions(0)
        elif bracket and all(_NUMBER.fullmatch(word.strip(BLANKS)) for word in listed.split(",")):
            detail = "Junk after closing right brace."
        return InvalidTextError(f'invalid input syntax for type {self.sql_name}: "{text}"', detail=detail)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        """Return the function that prints each item as a REAL."""
        return self._text

    def _text(self, value: bytes) -> str:
        if len(value) <= _FEW_ITEMS * self.item_bytes:
            return f"[{','.join(map(format_real, self.items(value)))}]"
        import numpy as np  # the driver starts without NumPy and Arrow
        import pyarrow as pa

        # Arrow finds the shortest digits of a float fifty times as fast as `format_real`.
        items = np.frombuffer(value, f"<{self.letter}").astype(np.float32)
        words, sizes = pa.array(items).cast(pa.string()).to_pylist(), np.abs(items)
        for place in np.flatnonzero((sizes >= _PLAIN_MAX) | ((sizes < _PLAIN_MIN) & (sizes > 0))).tolist():
            words[place] = format_real(float(items[place]))
        return f"[{','.join(words)}]"

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        """Return the function that writes a header and big-endian items."""
        return lambda value: _HEADER.pack(len(value) // self.item_bytes, 0) + self._swapped(value)

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        """Return the function that reads and checks them."""
        return lambda data: self.fitted(self._received(data), type_.length)

    def _received(self, data: bytes) -> bytes:
        count, unused = _HEADER.unpack_from(data)
        self.check_dimensions(count)
        if unused:
            raise InvalidDataError(f"expected unused to be 0, not {unused}")
        return self.packed(struct.unpack(f">{count}{self.letter}", data[_HEADER.size :]))

    def _swapped(self, value: bytes) -> bytes:
        return memoryview(value[::-1]).cast("I" if self.item_bytes == 4 else "H")[::-1].tobytes()

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        """Return the function whose bytes compare item by item."""
        return self._key

    def _key(self, value: bytes) -> bytes:
        import numpy as np

        # Negative floats have their order reversed, and −0 equals 0.
        bits, sign = np.frombuffer(value, f"<u{self.item_bytes}"), 1 << (8 * self.item_bytes - 1)
        return np.where(bits > sign, ~bits, bits | sign).astype(f">u{self.item_bytes}").tobytes()

    def loader(self, type_: SqlType) -> Conversion | None:
        """Return the conversion to a list of floats."""
        return lambda value: list(self.items(value))

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        """Print the bytes."""
        return f"unhex('{value.hex()}')"

    def duckdb_fitted(self, text: str, type_: SqlType) -> str:
        """Print the check of the dimensions."""
        return text if type_.length is None else f'"py FITTED({self.sql_name},int4)"({text}, {type_.length})'

    def duckdb_from_text(self, text: str, type_: SqlType, udf: str) -> str:
        """Print the call of `parse`."""
        return self.duckdb_fitted(udf, type_)

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        """Print the call of `writer`."""
        return udf

    def of_array(self, items: Sequence[Any]) -> bytes:
        """Cast an array of numbers.  Raises SqlErrors of class 22 and 54."""
        if isinstance(items, ShapedArray) and len(items.lengths) > 1:
            raise InvalidDataError("array must be 1-D")
        if None in items:
            raise NullNotAllowedError("array must not contain nulls")
        return self.packed(list(map(float, items)))


VECTOR_TYPE = VectorType(TypeName.VECTOR, "vector 13100 13101 -1 U f i e 0 13104 13105 13106 13107", "f")
HALFVEC_TYPE = VectorType(TypeName.HALFVEC, "halfvec 13102 13103 -1 U f i e 0 13116 13117 13118 13119", "e")
VECTOR_TYPES = (VECTOR_TYPE, HALFVEC_TYPE)
_NUMBERS = frozenset({TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.REAL, TypeName.DOUBLE, TypeName.DECIMAL})
"""The items of arrays that cast to vectors."""


def vector_type(type_: SqlType) -> VectorType | None:
    """Return the definition of a type of vectors; None for other types."""
    definition = type_.definition
    return definition if isinstance(definition, VectorType) else None


def _casts_of(own: VectorType, other: VectorType, context: CastContext) -> list[Cast]:
    """context: of the casts to the other type of vectors, and to REAL[]."""
    name = own.sql_name
    from_array = f'"py FROM_ARRAY_{name}(float8[])"(CAST({{0}} AS DOUBLE[]))'
    return [
        Cast(own.name, other.name, context, lambda _, __: lambda value: other.packed(own.items(value)), "{udf}"),
        Cast(own.name, TypeName.ARRAY, context, lambda _, __: own.items, f'"py TO_ARRAY({name})"({{0}})', frozenset({TypeName.REAL})),
        Cast(TypeName.ARRAY, own.name, CastContext.ASSIGNMENT, lambda _, __: own.of_array, from_array, _NUMBERS),
    ]


define_types(*VECTOR_TYPES)
define_casts(*_casts_of(VECTOR_TYPE, HALFVEC_TYPE, CastContext.IMPLICIT), *_casts_of(HALFVEC_TYPE, VECTOR_TYPE, CastContext.ASSIGNMENT))
