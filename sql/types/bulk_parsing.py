"""The fast path for parsing a column of texts, or a long array: vectorised, for the common spellings of common types.

    "12", " 7", NULL, "x"  ─▶  12, NULL, NULL, NULL        the caller gives " 7" and "x" to `parse_text`

Invariants:
- Each value is that of `parse_text`.  All other texts fall back to it, so only it raises errors.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, TypeAlias

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.types.array_format import items_of_text
from dsdb.sql.types.builtin.floats import REAL_MAX
from dsdb.sql.types.builtin.numeric import declared_digits, fitted_pattern
from dsdb.sql.types.builtin.times import SECOND_DIGITS_MAX
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.datum import DAY_MICROSECONDS, Datum
from dsdb.storage.encoding.row_arrow import parts_of, plain_datums

with deferrable_imports():
    import pyarrow.compute as pc

_DATE = r"[1-9]\d{3}-\d\d-\d\d"
_OFFSET = r"(?:Z|[+-](?:0\d|1[0-4])(?::[0-5]\d)?)"
_FLOAT = r"-?\d{1,30}(?:\.\d{1,30})?(?:e[+-]?\d\d?)?"
_STORED_DECIMAL = r"(?:0|-?[1-9]\d{0,37})(?:\.\d{1,38})?|-0\.0{0,9}[1-9]\d{0,28}"
"""A NUMERIC without precision as it is stored."""
_TRUE, _FALSE = ("t", "true", "True", "TRUE", "1"), ("f", "false", "False", "FALSE", "0")

_Parser: TypeAlias = Callable[[pa.Array, SqlType], pa.Array]

LONG_CHARS_MIN = 1_024
"""For shorter texts the calls of Arrow cost more than they save."""


def has_bulk_parser(type_: SqlType) -> bool:
    """Tell whether `parse_in_bulk` knows a type."""
    return type_.name is TypeName.TIMESTAMPTZ or type_.name in _PARSERS


def parse_in_bulk(texts: pa.Array, type_: SqlType, zone: TimeZone | None) -> pa.Array | None:
    """Return values in the type's Arrow form, with NULL for each text that is left to `parse_text`; None if all are.

    zone: of a TIMESTAMPTZ that names none; None if it is unknown.  No text may have a NUL.
    """
    parse = partial(_moments, zone=zone) if type_.name is TypeName.TIMESTAMPTZ else _PARSERS.get(type_.name)
    try:
        return None if parse is None else parse(texts, type_)
    except pa.ArrowInvalid:
        return None  # a number is too large, or a day does not exist


def matching(texts: pa.Array, pattern: str) -> pa.Array:
    """Return texts with NULL for those that do not match as a whole."""
    return only(texts, pc.match_substring_regex(texts, f"^(?:{pattern})$"))


def only(values: pa.Array, is_kept: pa.Array) -> pa.Array:
    """Return values with NULL for those that are not kept."""
    return values if not is_kept.false_count else pc.if_else(is_kept, values, pa.scalar(None, values.type))


def _fraction(digits: int) -> str:
    return rf"(?:\.\d{{1,{digits}}})?" if digits > 0 else ""


# ---- Numbers ----


def _booleans(texts: pa.Array, _: SqlType) -> pa.Array:
    return pc.less(pc.index_in(texts, pa.array(_TRUE + _FALSE)), len(_TRUE))


def _integers(texts: pa.Array, type_: SqlType) -> pa.Array:
    usual = matching(texts, r"-?\d{1,19}") if pc.ascii_is_decimal(texts).false_count else texts
    return usual.cast(f"int{8 * type_.definition.width}")


def _doubles(texts: pa.Array, _: SqlType) -> pa.Array:
    return matching(texts, _FLOAT).cast(pa.float64())


def _reals(texts: pa.Array, type_: SqlType) -> pa.Array:
    doubles = _doubles(texts, type_)
    reals = only(doubles, pc.less(pc.abs(doubles), REAL_MAX)).cast(pa.float32(), safe=False)
    return only(reals, pc.equal(pc.equal(reals, 0), pc.equal(doubles, 0)))


def _decimals(texts: pa.Array, type_: SqlType) -> pa.Array:
    digits = declared_digits(type_)
    if digits is None:
        return matching(texts, _STORED_DECIMAL)
    if type_.precision is None:
        fitting = matching(texts, fitted_pattern(*digits)) if 0 <= digits[1] <= digits[0] else pa.nulls(len(texts), pa.string())
        return only(fitting, pc.invert(pc.match_substring_regex(texts, r"^-[0.]*$")))
    scale = type_.scale or 0
    whole = rf"\d{{1,{type_.precision - scale}}}" if type_.precision > scale else "0"
    return matching(texts, f"-?{whole}{_fraction(scale)}").cast(pa.decimal128(type_.precision, scale))


# ---- Dates and times ----


def _clock(type_: SqlType) -> str:
    """Return the pattern of a time of day that needs no rounding."""
    return r"(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d" + _fraction(SECOND_DIGITS_MAX if type_.scale is None else type_.scale)


def _dates(texts: pa.Array, _: SqlType) -> pa.Array:
    return matching(texts, _DATE).cast(pa.date32())


def _times(texts: pa.Array, type_: SqlType) -> pa.Array:
    on_first_day = pc.binary_join_element_wise("1970-01-01", matching(texts, _clock(type_)), " ")
    return on_first_day.cast(pa.timestamp("us")).view(pa.time64("us"))


def _timestamps(texts: pa.Array, type_: SqlType) -> pa.Array:
    return matching(texts, f"{_DATE}[ T]{_clock(type_)}").cast(pa.timestamp("us"))


def _moments(texts: pa.Array, type_: SqlType, zone: TimeZone | None) -> pa.Array:
    found = matching(texts, f"{_DATE}[ T]{_clock(type_)}{_OFFSET}").cast(pa.timestamp("us", "UTC"))
    if zone is None or found.null_count == texts.null_count:
        return found
    local = _timestamps(texts, type_).view(pa.int64())
    return pc.coalesce(found, (local if zone.is_utc else pc.subtract(local, _offsets(local, zone))).view(found.type))


def _offsets(local: pa.Array, zone: TimeZone) -> pa.Array:
    """Return the zone's offset at each local time; NULL on the days on which it changes."""

    def of_day(day: int) -> int | None:
        first, last = (time - zone.to_utc(time) for time in (day * DAY_MICROSECONDS, (day + 1) * DAY_MICROSECONDS - 1))
        return first if first == last else None

    days, places = np.unique(local.fill_null(0).to_numpy() // DAY_MICROSECONDS, return_inverse=True)
    return pa.array(list(map(of_day, days.tolist())), pa.int64()).take(places)


# ---- Bytes ----


def _uuids(texts: pa.Array, _: SqlType) -> pa.Array:
    usual = matching(texts, "[[:xdigit:]]{8}(?:-?[[:xdigit:]]{4}){3}-?[[:xdigit:]]{12}")
    return _from_hex(pc.replace_substring(usual, "-", "")).cast(pa.binary(16))


def _bytes(texts: pa.Array, _: SqlType) -> pa.Array:
    return _from_hex(pc.utf8_slice_codeunits(matching(texts, r"\\x(?:[[:xdigit:]]{2})*"), 2))


def _from_hex(digits: pa.Array) -> pa.Array:
    bounds, data = parts_of(digits.fill_null("").cast(pa.large_binary()))
    offsets, values = ((bounds - bounds[0]) // 2).astype(np.int32), bytes.fromhex(data[bounds[0] : bounds[-1]].tobytes().decode())
    return only(pa.Array.from_buffers(pa.binary(), len(digits), [None, pa.py_buffer(offsets), pa.py_buffer(values)]), digits.is_valid())


def _padded(texts: pa.Array, type_: SqlType) -> pa.Array:
    if type_.length is None:
        return texts
    return pc.utf8_rpad(only(texts, pc.less_equal(pc.utf8_length(texts), type_.length)), type_.length)


_PARSERS: dict[TypeName, _Parser] = {
    TypeName.BOOL: _booleans,
    **dict.fromkeys((TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT), _integers),
    TypeName.REAL: _reals,
    TypeName.DOUBLE: _doubles,
    TypeName.DECIMAL: _decimals,
    TypeName.DATE: _dates,
    TypeName.TIME: _times,
    TypeName.TIMESTAMP: _timestamps,
    TypeName.UUID: _uuids,
    TypeName.BYTEA: _bytes,
    TypeName.CHAR: _padded,
}


def parse_long_array(text: str, type_: SqlType) -> Datum:
    """Return the items of a long array; None if `parse_text` must read it.  Raises as `items_of_text` does."""
    element = type_.element
    if (
        element is None
        or len(text) < LONG_CHARS_MIN
        or type_.name is not TypeName.ARRAY
        or element != SqlType(element.name)
        or "\0" in text
    ):
        return None
    if element.name in (TypeName.TEXT, TypeName.VARCHAR):
        return items_of_text(text)
    if not has_bulk_parser(element) or not isinstance(words := items_of_text(text), tuple):
        return None
    texts = pa.array(words, pa.string())
    values = parse_in_bulk(texts, element, None)
    if values is None or values.null_count > texts.null_count:
        return None
    if pa.types.is_temporal(values.type):
        values = values.view(pa.type_for_alias(f"int{values.type.bit_width}"))
    return datums_of(values) if element.is_float or pa.types.is_integer(values.type) else tuple(plain_datums(element.kind, values))


def datums_of(numbers: pa.Array) -> tuple[Any, ...]:
    """Return the values of an Arrow array of numbers."""
    if not numbers.null_count:
        return tuple(numbers.to_numpy().tolist())
    return tuple([value if is_valid else None for value, is_valid in zip(datums_of(numbers.fill_null(0)), _flags(numbers.is_valid()))])


def _flags(flags: pa.Array) -> Any:
    return flags.to_numpy(zero_copy_only=False).tolist()
