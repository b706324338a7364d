"""The fast path for printing a column: vectorised, for the common values of common types.

Invariants:
- Each text is that of `text_writer`.  All other values fall back to it.
"""

from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.types.bulk_parsing import matching, only
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.time_zone import TimeZone, offset_text
from dsdb.storage.datum import DAY_MICROSECONDS
from dsdb.storage.encoding.row_arrow import parts_of, with_items

_FIRST_DAY, _END_DAY = -354_285, 2_932_897
"""The years with four digits, in days since 1970."""
_PLAIN_SCALE_MAX = 6
"""With more digits after the point, Arrow prints small numbers with an exponent."""
_HEX = np.frombuffer(bytes(range(256)).hex().encode(), np.uint16)
"""The two digits of each byte."""
_QUOTED = r'[\s\v"\\{},]|^$|^[nN][uU][lL][lL]$'
_WITH_EXPONENT = {r"0\.0000([1-9])(\d*)$": r"\1.\2e-5", r"0\.00000([1-9])(\d*)$": r"\1.\2e-6", r"\.?e-(\d)$": r"e-0\1"}
"""Turns Arrow's 0.000015 and 1e-7 into 1.5e-05 and 1e-07."""
_WITHOUT_EXPONENT = {rf"\.(\d{{{power}}})(\d+)e\+{power}": r"\1.\2" for power in range(10, 15)}
"""Turns Arrow's 1.00000000005e+10 into 10000000000.5."""

_Numbers: TypeAlias = npt.NDArray[np.int64]


def print_in_bulk(values: pa.Array, type_: SqlType, formats: Formats) -> pa.Array | None:
    """Return texts, with NULL for each value that is left to `text_writer`; None if all are."""
    if type_.name is TypeName.ARRAY and type_.element is not None:
        return _arrays(values, type_.element, formats)
    if type_.definition.writer_in(type_, formats):
        return _in_zone(values, formats.zone) if type_.name is TypeName.TIMESTAMPTZ and formats.date_style == "ISO" else None
    printer = _PRINTERS.get(type_.name)
    return None if printer is None else printer(values)


def _plain(values: pa.Array) -> pa.Array:
    return values.cast(pa.string())


def _within_years(values: pa.Array, numbers: pa.DataType, units_a_day: int) -> pa.Array:
    units = values.view(numbers)
    return only(values, pc.and_(pc.greater_equal(units, _FIRST_DAY * units_a_day), pc.less(units, _END_DAY * units_a_day)))


def _clocks(values: pa.Array) -> pa.Array:
    # Arrow prints all six digits after the point.
    return pc.ascii_rtrim(pc.ascii_rtrim(_plain(values), "0"), ".")


def _timestamps(values: pa.Array) -> pa.Array:
    moments = _within_years(values.view(pa.timestamp("us")), pa.int64(), DAY_MICROSECONDS)
    try:
        return _plain(moments.cast(pa.timestamp("s")))
    except pa.ArrowInvalid:  # some have a fraction
        return _clocks(moments)


def _in_zone(values: pa.Array, zone: TimeZone) -> pa.Array | None:
    """Print moments in a zone, except on the days on which its offset changes."""
    moments = _within_years(values.view(pa.int64()), pa.int64(), DAY_MICROSECONDS)
    days, places = np.unique(moments.fill_null(0).to_numpy() // DAY_MICROSECONDS, return_inverse=True)
    if 2 * len(days) > len(values):
        return None
    ends = [(zone.offset_at(day * DAY_MICROSECONDS), zone.offset_at((day + 1) * DAY_MICROSECONDS - 1)) for day in days.tolist()]
    offsets = pa.array([first if first == last else None for first, last in ends], pa.int64()).take(places).dictionary_encode()
    names = pa.array(list(map(offset_text, offsets.dictionary.to_pylist())), pa.string()).take(offsets.indices)
    return pc.binary_join_element_wise(_timestamps(pc.add(moments, offsets.dictionary_decode())), names, "")


def _decimals(values: pa.Array) -> pa.Array:
    is_plain = pa.types.is_decimal(values.type) and 0 <= values.type.scale <= _PLAIN_SCALE_MAX
    return _plain(values) if is_plain else matching(_plain(values), r"-?\d+(?:\.\d+)?")


def _floats(digits: int, values: pa.Array) -> pa.Array:
    """Print floats with at most so many digits before the point.  Arrow finds PostgreSQL's digits, but has other rules for exponents."""
    sizes = pc.abs(values).cast(pa.float64()).fill_null(0).to_numpy()
    is_usual = sizes < 10.0**digits
    texts = _plain(only(values, pa.array(is_usual)))
    if (is_small := (sizes > 0) & (sizes < 1e-4)).any():
        texts = pc.replace_with_mask(texts, is_small, _rewritten(texts.filter(is_small), _WITH_EXPONENT))
    if (is_large := is_usual & (sizes >= 1e10)).any():
        large = values.filter(is_large)
        whole = pc.trunc(large).cast(pa.int64())
        fractions = _rewritten(only(texts.filter(is_large), pc.not_equal(large, whole)), _WITHOUT_EXPONENT)
        texts = pc.replace_with_mask(texts, is_large, pc.coalesce(fractions, _plain(whole)))
    return texts


def _rewritten(texts: pa.Array, replacements: dict[str, str]) -> pa.Array:
    for pattern, replacement in replacements.items():
        texts = pc.replace_substring_regex(texts, pattern, replacement)
    return texts


def interval_fields(values: pa.Array) -> tuple[_Numbers, _Numbers, _Numbers]:
    """Return the months, days and microseconds of intervals.  Those of a NULL are arbitrary."""
    fields = np.frombuffer(values.buffers()[1], "i4,i4,i8", len(values), 16 * values.offset)
    return fields["f0"].astype(np.int64), fields["f1"].astype(np.int64), fields["f2"] // 1_000


def _intervals(values: pa.Array) -> pa.Array:
    """Print the intervals whose fields have the same sign."""
    months, days, time = fields = interval_fields(values)
    words = []
    for numbers, unit in ((np.sign(months) * (abs(months) // 12), "year"), (np.fmod(months, 12), "mon"), (days, "day")):
        if numbers.any():
            units = pc.if_else(numbers == 1, f"{unit} ", f"{unit}s ")
            words.append(pc.binary_join_element_wise(_plain(pa.array(numbers, mask=numbers == 0)), units, " "))
    hours, rest = np.divmod(abs(time), DAY_MICROSECONDS // 24)
    clocks = _clocks(pa.array(rest, pa.time64("us"), mask=(time == 0) & ((months | days) != 0)))
    parts = pc.if_else(time < 0, "-", ""), pc.ascii_lpad(_plain(pa.array(hours)), 2, "0"), pc.binary_replace_slice(clocks, 0, 2, "")
    texts = pc.binary_join_element_wise(*words, pc.binary_join_element_wise(*parts, ""), "", null_handling="replace")
    has_one_sign = (np.min(fields, axis=0) >= 0) | (np.max(fields, axis=0) <= 0)
    return only(pc.ascii_rtrim(texts, " "), pc.and_(values.is_valid(), has_one_sign))


def _texts_of(offsets: _Numbers, data: npt.NDArray[np.generic], values: pa.Array) -> pa.Array:
    """Return the texts between some offsets, with the NULLs of some values."""
    texts = pa.Array.from_buffers(pa.string(), len(values), [None, pa.py_buffer(offsets.astype(np.int32)), pa.py_buffer(data)])
    return only(texts, values.is_valid())


def _uuids(values: pa.Array) -> pa.Array:
    digits = _HEX[np.frombuffer(values.buffers()[1], np.uint8, 16 * len(values), 16 * values.offset)].view(np.uint8).reshape(-1, 32)
    texts = np.full((len(values), 36), ord("-"), np.uint8)
    for dashes, (begin, end) in enumerate(pairwise((0, 8, 12, 16, 20, 32))):
        texts[:, begin + dashes : end + dashes] = digits[:, begin:end]
    return _texts_of(36 * np.arange(len(values) + 1), texts, values)


def _bytes(values: pa.Array) -> pa.Array:
    bounds, data = parts_of(values.cast(pa.large_binary()))
    return pc.binary_join_element_wise("\\x", _texts_of(2 * (bounds - bounds[0]), _HEX[data[bounds[0] : bounds[-1]]], values), "")


def _arrays(values: pa.Array, element: SqlType, formats: Formats) -> pa.Array | None:
    """Print arrays without a NULL.  The others include those with more dimensions or other bounds (`array_header`)."""
    if not len(flat := values.flatten()) or (items := print_in_bulk(flat, element, formats)) is None:
        return None
    if not element.is_numeric and (needs_quotes := pc.match_substring_regex(items, _QUOTED)).true_count:
        escaped = pc.replace_substring(pc.replace_substring(items, "\\", "\\\\"), '"', '\\"')
        items = pc.if_else(needs_quotes, pc.binary_join_element_wise('"', escaped, '"', ""), items)
    return pc.binary_join_element_wise("{", pc.binary_join(with_items(values, items), ","), "}", "")


_PRINTERS: dict[TypeName, Callable[[pa.Array], pa.Array]] = {
    **dict.fromkeys((TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT), _plain),
    **dict.fromkeys((TypeName.TEXT, TypeName.VARCHAR, TypeName.CHAR, TypeName.JSON, TypeName.JSONB), _plain),
    TypeName.BOOL: lambda values: pc.if_else(values, "t", "f"),
    TypeName.REAL: partial(_floats, 6),
    TypeName.DOUBLE: partial(_floats, 15),
    TypeName.DECIMAL: _decimals,
    TypeName.INTERVAL: _intervals,
    TypeName.UUID: _uuids,
    TypeName.BYTEA: _bytes,
    TypeName.TIME: lambda values: _clocks(only(values, pc.less(values.view(pa.int64()), DAY_MICROSECONDS))),
    TypeName.DATE: lambda values: _plain(_within_years(values, pa.int32(), 1)),
    TypeName.TIMESTAMP: _timestamps,
    TypeName.TIMESTAMPTZ: lambda values: pc.binary_join_element_wise(_timestamps(values), "+00", ""),
}
