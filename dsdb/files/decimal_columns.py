"""Converts computed DECIMALs, which the node sends as texts, to Arrow's decimals.

    avg(price)        on the wire, and as tuples    2.5000000000000000   3.33333333333333333333     the digits of PostgreSQL
                      in Arrow                      decimal128(38, 20)                              one scale for all values

Invariants:
- No value is rounded.  Only zeros at the end of a fraction are added or dropped.

Not here: a stored column of type DECIMAL without a scale, which stays text.
"""

from collections.abc import Iterable
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.errors import DataError
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC

DIGITS_MAX, WIDE_DIGITS_MAX = 38, 76


class _Digits(NamedTuple):
    """The most digits that any of some numbers has before, and after the decimal point."""

    whole: int
    fraction: int


def decimal_type(parts: Iterable[pa.Array]) -> pa.DataType | None:
    """Return the type that holds all texts of a column: decimal128 if possible, else decimal256, else None."""
    whole, needed, written = 1, 0, []
    for texts in parts:
        if not _are_finite(texts):
            return None
        if texts.null_count < len(texts):
            digits = _digits(_without_zeros(texts))
            whole, needed = max(whole, digits.whole), max(needed, digits.fraction)
            written.append(_digits(texts).fraction)
    scale = max(written, default=COMPUTED_NUMERIC.scale or 0)
    for precision, make in ((DIGITS_MAX, pa.decimal128), (WIDE_DIGITS_MAX, pa.decimal256)):
        if whole + needed <= precision:
            return make(precision, min(scale, precision - whole))
    return None


def as_decimals(texts: pa.Array, wanted: pa.DataType | None, name: str) -> pa.Array:
    """Convert texts of a column.  wanted: from `decimal_type`, for these texts or earlier ones.  Raises DataError."""
    if wanted is None or not _are_finite(texts):
        raise DataError(
            f'the column "{name}" has a number that Arrow\'s decimals do not hold: NaN, infinity, or beyond {WIDE_DIGITS_MAX} digits',
            sqlstate="22003",
            hint="Cast it to text or to DECIMAL(p,s), or fetch rows.",
        )
    # Arrow's cast does not notice every overflow, also of zeros that it would drop.
    digits = _digits(short := _without_zeros(texts))
    if digits.fraction > wanted.scale or digits.whole > wanted.precision - wanted.scale:
        raise DataError(
            f'the column "{name}" has a number that Arrow\'s {wanted} does not hold, which is the type of its first rows',
            sqlstate="22003",
            hint="Cast it to DECIMAL(p,s) or to text, or fetch the whole result.",
        )
    return short.cast(wanted)


def _are_finite(texts: pa.Array) -> bool:
    return not pc.any(pc.is_in(texts, pa.array(["NaN", "Infinity", "-Infinity"]))).as_py()


def _without_zeros(texts: pa.Array) -> pa.Array:
    return pc.if_else(pc.match_substring(texts, "."), pc.ascii_rtrim(pc.ascii_rtrim(texts, "0"), "."), texts)


def _digits(texts: pa.Array) -> _Digits:
    unsigned = pc.ascii_ltrim(texts, "-")
    from_point = pc.binary_length(pc.ascii_ltrim(unsigned, "0123456789"))
    whole = pc.subtract(pc.binary_length(unsigned), from_point)
    return _Digits(pc.max(whole).as_py() or 0, (pc.max(from_point).as_py() or 1) - 1)
