"""BIT(n) and VARBIT(n).  A value is a text of 0 and 1, and its binary form is its length and the packed bits."""

import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.errors import BitLengthError, InvalidTextError, NumericOutOfRangeError, StringTruncationError
from dsdb.sql.types.builtin.integers import INTEGER_BOUNDS
from dsdb.sql.types.builtin.strings import LENGTH_MAX, with_length
from dsdb.sql.types.sql_type import Cast, CastContext, Conversion, SqlType, TypeDefinition, TypeName, define_casts, define_types
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import Datum


class _Bits(TypeDefinition):
    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        return with_length(self.name, arguments or ([1] if self.name is TypeName.BIT else []), 8 * LENGTH_MAX)

    def modifier(self, type_: SqlType) -> int:
        return -1 if type_.length is None else type_.length

    def with_modifier(self, modifier: int) -> SqlType:
        return SqlType(self.name, length=modifier)

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        return None if type_.length is None else lambda bits: _fit_bits(bits, type_, explicit=explicit)

    def sizes(self, type_: SqlType) -> TypeSizes:
        return TypeSizes(type_.length)

    def parse(self, text: str, type_: SqlType) -> str:
        digits, known, base = text, "01", "binary"
        if text[:1] in ("b", "B"):
            digits = text[1:]
        elif text[:1] in ("x", "X"):
            digits, known, base = text[1:], "0123456789abcdefABCDEF", "hexadecimal"
        bad = next((digit for digit in digits if digit not in known), None)
        if bad is not None:
            raise InvalidTextError(f'"{bad}" is not a valid {base} digit')
        return _fit_bits(digits if base == "binary" else "".join([f"{int(digit, 16):04b}" for digit in digits]), type_)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _encode_bits

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_bits


def _fit_bits(bits: str, type_: SqlType, *, explicit: bool = False) -> str:
    """Fit a bit string into BIT(n) or VARBIT(n).  An explicit cast truncates it, or adds zeros to a BIT(n).

    Raises: BitLengthError, StringTruncationError.
    """
    length, is_fixed = type_.length, type_.name is TypeName.BIT
    if length is None or len(bits) == length or (len(bits) < length and not is_fixed):
        return bits
    if explicit:
        return bits[:length].ljust(length, "0")
    if is_fixed:
        raise BitLengthError(f"bit string length {len(bits)} does not match type {type_}")
    raise StringTruncationError(f"bit string too long for type {type_}")


def _encode_bits(value: str) -> bytes:
    size = -(-len(value) // 8)
    return struct.pack(">i", len(value)) + int(value.ljust(size * 8, "0") or "0", 2).to_bytes(size, "big")


def _decode_bits(data: bytes) -> str:
    (length,) = struct.unpack_from(">i", data)
    if length < 0 or len(data) - 4 != -(-length // 8):
        raise ValueError("no bits")
    return "".join([f"{byte:08b}" for byte in data[4:]])[:length]


def _bits_of(target: SqlType, value: int) -> str:
    length = target.length or 1
    return format(value & ((1 << length) - 1), f"0{length}b")


def _integer_of(target: SqlType, bits: str) -> int:
    """Return the integer with these bits; the first of as many as the type has is the sign."""
    bound, value = INTEGER_BOUNDS[target.name], int(bits or "0", 2)
    if value >= 2 * bound:
        raise NumericOutOfRangeError(f"{SqlType(target.name)} out of range")
    return value - 2 * bound if value >= bound else value


define_types(
    _Bits(TypeName.BIT, "bit", "bit 1560 1561 -1 V f i x 0 1564 1565 2456 2457"),
    _Bits(TypeName.VARBIT, "bit varying", "varbit 1562 1563 -1 V t i x 0 1579 1580 2458 2459"),
)
define_casts(Cast(TypeName.BIT, TypeName.VARBIT, CastContext.IMPLICIT), Cast(TypeName.VARBIT, TypeName.BIT, CastContext.IMPLICIT))
for _name in (TypeName.INT, TypeName.BIGINT):
    define_casts(
        Cast(_name, TypeName.BIT, CastContext.EXPLICIT, lambda _, target: partial(_bits_of, target)),
        Cast(TypeName.BIT, _name, CastContext.EXPLICIT, lambda _, target: partial(_integer_of, target), "{udf}"),
    )
