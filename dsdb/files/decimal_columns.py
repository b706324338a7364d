"""Converts computed DECIMALs, and the columns that were made from them, from the node's texts to Arrow's decimals.

    avg(price)        on the wire, and as tuples    2.5000000000000000   3.33333333333333333333     the digits of PostgreSQL
                      in Arrow                      decimal128(38, 20)                              one scale for all values

    if no decimal holds all values      computed                             with an `arrow_decimal`
    too many digits after the point     rounded, with a warning              stays text, with a warning
    NaN, infinity, too many before it   an error                             stays text, with a warning

Invariants:
- A value is rounded only if the widest decimal has no room for it, and a stored value never.

Not here: a column that a user has declared as DECIMAL without a scale, which stays text.
"""

import warnings
from collections.abc import Callable, Iterable
from decimal import Decimal
from functools import partial
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.errors import DataError
from dsdb.protocol.messages import Column
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, SqlType
from dsdb.storage.encoding.array_lists import headers_in, without_headers
from dsdb.storage.encoding.row_arrow import with_items

DIGITS_MAX, WIDE_DIGITS_MAX = 38, 76


class Reader(NamedTuple):
    """The needs of a way out.

    digits_max: of its widest decimal.  keeps_texts: it makes numbers of texts by itself.  is_whole: it has seen all values.
    """

    digits_max: int
    keeps_texts: bool
    is_whole: bool


class _Digits(NamedTuple):
    """The most digits that any of some numbers has before, and after the decimal point."""

    whole: int
    fraction: int


def decimal_converter(column: Column, parts: Iterable[pa.Array], reader: Reader) -> Callable[[pa.Array], pa.Array] | None:
    """Return the conversion for the texts of a column, or for flat lists of them; None if they stay texts.  parts: its known values."""
    if column.type.is_array:
        parts = (without_headers(lists, headers_in(lists)).flatten() for lists in parts)
    needed, written = _measure(parts)
    wanted = None if needed is None else _decimal_type(needed, written, column.arrow_decimal or COMPUTED_NUMERIC, reader)
    if wanted is None and reader.keeps_texts:
        return None
    if wanted is None and column.arrow_decimal is not None:
        problem = f"NaN, infinity, or more than {reader.digits_max} digits"
        warnings.warn(f'the column "{column.name}" stays text, because it has {problem}: cast it to compute with it', stacklevel=2)
        return None
    if wanted is None and needed is not None and needed.whole < reader.digits_max:
        wanted = _decimal(reader.digits_max, reader.digits_max - needed.whole)
        problem = f"because all its values must fit into {reader.digits_max} digits"
        warnings.warn(f'the column "{column.name}" is rounded to {wanted.scale} places, {problem}: round it, or cast it', stacklevel=2)
        return lambda texts: _as_decimals(_rounded(texts, wanted.scale), wanted, column.name, reader.digits_max)
    convert = partial(_as_decimals, wanted=wanted, name=column.name, digits_max=reader.digits_max)
    return (lambda lists: with_items(lists, convert(lists.flatten()))) if column.type.is_array else convert


def _measure(parts: Iterable[pa.Array]) -> tuple[_Digits | None, int | None]:
    """Return the digits that the values need, None if one is no number; and their longest fraction, None without a value."""
    whole, needed, written = 0, 0, []
    for texts in parts:
        if not _are_finite(texts):
            return None, None
        if texts.null_count < len(texts):
            digits = _digits(_without_zeros(texts))
            whole, needed = max(whole, digits.whole), max(needed, digits.fraction)
            written.append(_digits(texts).fraction)
    return _Digits(max(whole, 1), needed), max(written, default=None)


def _decimal_type(needed: _Digits, written: int | None, usual: SqlType, reader: Reader) -> pa.DataType | None:
    """Return the type that holds all values: the usual one if possible, else decimal128, else decimal256, else None."""
    scale = usual.scale or 0
    if usual.precision is not None and needed.fraction <= scale and needed.whole <= usual.precision - scale:
        return pa.decimal128(usual.precision if reader.is_whole else DIGITS_MAX, scale)
    if written is not None:
        scale = written if usual.precision is None else max(written, scale)
    for precision in (DIGITS_MAX, reader.digits_max):
        if sum(needed) <= precision:
            return _decimal(precision, min(scale, precision - needed.whole))
    return None


def _decimal(precision: int, scale: int) -> pa.DataType:
    return (pa.decimal128 if precision <= DIGITS_MAX else pa.decimal256)(precision, scale)


def _rounded(texts: pa.Array, scale: int) -> pa.Array:
    unit = Decimal(1).scaleb(-scale)
    if not _are_finite(texts):
        return texts
    return pa.array([text and format(EXACT.quantize(Decimal(text), unit), "f") for text in texts.to_pylist()], pa.string())


def _as_decimals(texts: pa.Array, wanted: pa.DataType | None, name: str, digits_max: int) -> pa.Array:
    """Convert texts of a column.  wanted: the type for these texts or earlier ones.  Raises DataError."""
    if wanted is None or not _are_finite(texts):
        holder = "Arrow's decimals" if digits_max == WIDE_DIGITS_MAX else "the decimals of Polars"
        raise DataError(
            f'the column "{name}" has a number that {holder} do not hold: NaN, infinity, or more than {digits_max} digits',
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
