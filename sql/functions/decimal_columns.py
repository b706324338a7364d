"""Arithmetic on whole Arrow arrays of plain DECIMALs, for quotients and for values that have no short form (`short_decimals`).

    '-12.50'  ─▶  digits -1250, scale 2  ─▶  arithmetic on integers  ─▶  text

These are column functions (`python_udfs.ColumnFunction`).  They return None if a value is not finite or too long, or if a row has an error.
"""

from collections.abc import Callable
from decimal import ROUND_CEILING, ROUND_DOWN, ROUND_FLOOR, ROUND_HALF_UP, Decimal
from typing import Any, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import SqlError

with deferrable_imports():
    import pyarrow.compute as pc

Integers: TypeAlias = npt.NDArray[np.int64]

ROWS_MIN = 32
"""Fewer rows are computed faster one by one."""
DIGITS_MAX = 37
"""Most digits of an operand.  Arrow's widest integers have 76."""
SIGNIFICANT_MIN = 16
"""Least number of significant digits of a quotient, root or logarithm, as in Postgres."""
GROUP = 4
"""Postgres stores numeric in groups of four digits, and computes scales from the number of groups."""
_WIDE = pa.decimal256(DIGITS_MAX, 0)
_WIDE_POWERS = pa.Array.from_buffers(
    _WIDE, DIGITS_MAX, [None, pa.py_buffer(b"".join([(10**power).to_bytes(_WIDE.byte_width, "little") for power in range(DIGITS_MAX)]))]
)
"""Made from bytes, because `pa.array` would import pandas."""
_POWERS = 10 ** np.arange(19, dtype=np.int64)
_LONG_POWERS = np.array([float(10**power) for power in range(23)], np.longdouble)
"""All are exact, also where a long double is only a double."""
_DIVISOR_DIGITS_MAX = 17
_STEP_DIGITS = 14
"""Digits of a quotient that one step of the long division finds.  A double estimates so many to within one unit."""


class _Numbers(NamedTuple):
    """digits: the texts without their points, with 1 for NULL."""

    digits: pa.Array
    scales: Integers


def _parsed(texts: pa.Array, digits_max: int) -> _Numbers | None:
    if len(texts) < ROWS_MIN:
        return None
    texts = texts.fill_null("1") if texts.null_count else texts
    lengths, points = pc.binary_length(texts).to_numpy(), pc.find_substring(texts, ".").to_numpy()
    # Only NaN and the infinities have letters.
    if lengths.max() > digits_max or np.frombuffer(texts.buffers()[2], np.uint8).max() > ord("9"):
        return None
    return _Numbers(pc.replace_substring(texts, ".", ""), np.where(points < 0, 0, lengths - points - 1).astype(np.int64))


def _spelled(magnitudes: pa.Array, scales: Integers, is_negative: npt.NDArray[np.bool_], *operands: pa.Array) -> pa.Array:
    """Return the texts of numbers, and NULL where an operand is.  magnitudes: their digits as texts, without leading zeros."""
    parts, places = [], []
    for scale in np.flatnonzero(np.bincount(scales)).tolist():
        places.append(np.flatnonzero(scales == scale))
        digits = magnitudes.take(places[-1])
        parts.append(pc.binary_replace_slice(pc.ascii_lpad(digits, scale + 1, "0"), -scale, -scale, ".") if scale else digits)
    order = np.empty(len(scales), np.int64)
    order[np.concatenate(places)] = np.arange(len(scales))
    texts = pa.concat_arrays(parts).take(pa.array(order, mask=_has_null(*operands)))
    return pc.if_else(is_negative, pc.binary_replace_slice(texts, 0, 0, "-"), texts) if is_negative.any() else texts


def _has_null(*operands: pa.Array) -> Any:
    return np.logical_or.reduce([operand.is_null().to_numpy(zero_copy_only=False) for operand in operands])


def _spelled_wide(digits: pa.Array, scales: Integers, *operands: pa.Array) -> pa.Array:
    return _spelled(pc.abs(digits).cast(pa.string()), scales, pc.sign(digits).to_numpy() < 0, *operands)


def combined(name: str, left: pa.Array, right: pa.Array) -> pa.Array | None:
    """Add, subtract or multiply.  name: of Arrow's function."""
    one, other = _parsed(left, DIGITS_MAX), _parsed(right, DIGITS_MAX)
    if one is None or other is None:
        return None
    operands = [each.digits.cast(_WIDE) for each in (one, other)]
    scales = one.scales + other.scales if name == "multiply" else np.maximum(one.scales, other.scales)
    if name != "multiply":
        operands = [pc.multiply(digits, _WIDE_POWERS.take(scales - each.scales)) for digits, each in zip(operands, (one, other))]
    return _spelled_wide(pc.call_function(name, operands), scales, left, right)


def rounded(mode: str, texts: pa.Array, digits: pa.Array | None = None) -> pa.Array | None:
    """Round all values to one scale, which is 0 without `digits`.  mode: one of the module `decimal`."""
    scale, most = (0, 0) if digits is None else [each.as_py() for each in pc.min_max(digits).values()]
    if scale is None or scale != most or not 0 <= scale < DIGITS_MAX - 1 or (given := _parsed(texts, DIGITS_MAX)) is None:
        return None
    # Cut the texts at one place.  Arrow's own function rounds some wide decimals wrongly.
    cut = max(int(given.scales.max()), scale + 1) - scale
    is_negative = pc.starts_with(given.digits, "-").to_numpy(zero_copy_only=False)
    aligned = pc.binary_join_element_wise(pc.ascii_ltrim(given.digits, "-"), pc.binary_repeat("0", scale + cut - given.scales), "")
    kept, dropped = pc.binary_replace_slice(aligned, -cut, 2**31, ""), pc.utf8_slice_codeunits(aligned, -cut)
    is_up = pc.greater_equal(dropped, "5") if mode == ROUND_HALF_UP else pc.not_equal(dropped, "0" * cut)
    can_go_up = {ROUND_HALF_UP: True, ROUND_DOWN: False, ROUND_CEILING: ~is_negative, ROUND_FLOOR: is_negative}[mode]
    carries = (is_up.to_numpy(zero_copy_only=False) & can_go_up).astype(np.int8)
    units = pc.add(kept.cast(pa.decimal256(2 * DIGITS_MAX, 0)), carries)
    is_negative &= pc.sign(units).to_numpy() > 0
    return _spelled(units.cast(pa.string()), np.full(len(texts), scale), is_negative, texts, *([] if digits is None else [digits]))


def formatted(texts: pa.Array, scale: int, write: Callable[[str, bool], str]) -> pa.Array | None:
    """Round numbers and lay their digits out.  write: (digits, whether negative) → a text without control characters of its own.

    It is called once for each shape: a sign, a length and a number of final zeros.  Control character n stands for the nth last digit.
    """
    if scale > _STEP_DIGITS or (given := _parsed(texts, len(_POWERS) - 1)) is None:
        return None
    numbers = given.digits.cast(pa.int64()).to_numpy()
    dropped, added = _POWERS[np.maximum(given.scales - scale, 0)], _POWERS[np.maximum(scale - given.scales, 0)]
    units = (np.abs(numbers) + dropped // 2) // dropped
    if (units >= _POWERS[-1] // added).any():
        return None
    units *= added
    lengths = np.searchsorted(_POWERS, units, "right")
    # NumPy divides much faster by one number than by an array, and than it finds remainders.
    heads = np.array([units // power for power in _POWERS[: max(lengths.max(), scale) + 1]])
    zeros = (heads[1 : scale + 1] * _POWERS[1 : scale + 1, None] == units).sum(axis=0)
    shapes = (lengths * len(_POWERS) + zeros) * 2 + ((numbers < 0) & (units > 0))
    is_used = np.bincount(shapes) > 0
    places = (is_used.cumsum() - 1)[shapes]
    layouts = []
    for shape in np.flatnonzero(is_used).tolist():
        length, final_zeros = divmod(shape // 2, len(_POWERS))
        digits = "".join([chr(at) if final_zeros < at <= length else "0" for at in range(max(length, scale + 1), 0, -1)])
        layouts.append(write(f"{digits[:-scale]}.{digits[-scale:]}" if scale else digits, bool(shape % 2)))
    valid, offsets, data = pa.array(layouts, pa.string()).take(pa.array(places, mask=_has_null(texts))).buffers()
    bounds = np.frombuffer(offsets, np.int32, len(texts) + 1)
    chars = np.frombuffer(data, np.uint8, bounds[-1]).copy()
    marks = np.flatnonzero(chars < ord(" "))
    numerals = (heads[:-1] - heads[1:] * 10 + ord("0")).astype(np.uint8).T
    starts = np.repeat(np.arange(len(texts)) * numerals.shape[1] - 1, np.diff(bounds))
    chars[marks] = numerals.take(starts[marks] + chars[marks])
    return pa.Array.from_buffers(pa.string(), len(texts), [valid, offsets, pa.py_buffer(chars)])


def quotients(left: pa.Array, right: pa.Array) -> pa.Array | None:
    """Divide, with the scales of `decimals.quotient`."""
    one, other = _parsed(left, _DIVISOR_DIGITS_MAX + 1), _parsed(right, _DIVISOR_DIGITS_MAX)
    if one is None or other is None:
        return None
    dividends, divisors = one.digits.cast(pa.int64()).to_numpy(), other.digits.cast(pa.int64()).to_numpy()
    if not divisors.all():
        return None
    is_negative = np.sign(dividends) * np.sign(divisors) < 0
    dividends, divisors = np.abs(dividends), np.abs(divisors)
    (weights, firsts), (other_weights, other_firsts) = _weights(dividends, one.scales), _weights(divisors, other.scales)
    scales = np.maximum(
        SIGNIFICANT_MIN - (weights - other_weights - (firsts <= other_firsts)) * GROUP, np.maximum(one.scales, other.scales)
    )
    magnitudes = _divided(dividends, divisors, scales - one.scales + other.scales)
    return None if magnitudes is None else _spelled(magnitudes, scales, is_negative, left, right)


def _weights(digits: Integers, scales: Integers) -> tuple[Integers, Integers]:
    """Return the position of each number's first group of four digits (0 just before the point), and the group's value."""
    weights = np.where(digits > 0, (np.searchsorted(_POWERS, digits, "right") - 1 - scales) // GROUP, 0)
    shifts = np.where(digits > 0, scales + weights * GROUP, 0)
    return weights, digits * _POWERS[np.maximum(-shifts, 0)] // _POWERS[np.maximum(shifts, 0)]


def _divided(dividends: Integers, divisors: Integers, shifts: Integers) -> pa.Array | None:
    """Return the digits of dividend × 10^shift / divisor, rounded half up.  None if there are more than 32."""
    last = np.minimum(shifts, _STEP_DIGITS)
    if (dividends * 10.0 ** (shifts - last) / divisors).max() >= 1e18:
        return None
    high, rests = np.divmod(dividends, divisors)
    left = shifts - last
    while left.any():
        step = np.minimum(left, _STEP_DIGITS)
        digits, rests = _next_digits(rests, divisors, step)
        high, left = high * _POWERS[step] + digits, left - step
    low, rests = _next_digits(rests, divisors, last)
    low += 2 * rests >= divisors
    narrow = pa.decimal128(19, 0)
    units = pa.array(_POWERS[last]).cast(narrow).view(pa.decimal128(_STEP_DIGITS + 1, 0))
    return pc.add(pc.multiply(pa.array(high).cast(narrow), units), pa.array(low).cast(narrow)).cast(pa.string())


def _next_digits(rests: Integers, divisors: Integers, counts: Integers) -> tuple[Integers, Integers]:
    """Take a step of a long division: return the next digits of the quotients, and the new remainders."""
    estimates = (rests / divisors * _POWERS[counts]).astype(np.int64)
    # Both products wrap around, but their difference is within two divisors of zero, and so exact.
    errors, rests = np.divmod(rests * _POWERS[counts] - estimates * divisors, divisors)
    return estimates + errors, rests


# ---- Roots, logarithms and powers ----

Floats: TypeAlias = npt.NDArray[Any]
Estimate: TypeAlias = tuple[Floats, Floats, Floats]
"""Long doubles near the results; bounds of their errors, in multiples of the machine epsilon; the least scales, or NaN if in doubt."""


def estimated(estimate: Callable[..., Estimate], exact: Callable[..., Decimal], *operands: pa.Array) -> pa.Array | None:
    """Compute a function with long doubles.  `exact` takes the rows whose last digit the error could change [Ziv, 1991]."""
    given = [each for texts in operands if (each := _parsed(texts, len(_POWERS) - 1)) is not None]
    if len(given) < len(operands):
        return None
    with np.errstate(all="ignore"):
        values, errors, least = estimate(*[each.digits.cast(pa.int64()).to_numpy() / _LONG_POWERS[each.scales] for each in given])
        is_sure = np.abs(least) < len(_LONG_POWERS)
        scales = np.maximum.reduce([np.where(is_sure, least, 0).astype(np.int64), *[each.scales for each in given]])
        scaled = np.abs(values) * _LONG_POWERS[scales]
        units = np.rint(scaled)
        is_sure &= (units < 1e18) & (np.abs(scaled - units) + errors * _LONG_POWERS[scales] * np.finfo(np.longdouble).eps < 0.5)
        digits = units.astype(np.int64) * is_sure
        texts = _spelled(pa.array(digits).cast(pa.string()), scales, (values < 0) & (digits > 0), *operands)
    is_left = pa.array(~(is_sure | _has_null(*operands)))
    try:
        rest = [f"{exact(*map(Decimal, row)):f}" for row in zip(*[each.filter(is_left).to_pylist() for each in operands])]
    except SqlError:
        return None
    return pc.replace_with_mask(texts, is_left, pa.array(rest, pa.string()))


def _whole(estimates: Floats) -> Floats:
    """Truncate numbers.  Those that a small error could move across an integer give NaN."""
    low, high = np.trunc(estimates - 1e-9), np.trunc(estimates + 1e-9)
    whole: Floats = np.where(low == high, low, np.nan)
    return whole


def near_root(values: Floats) -> Estimate:
    """Estimate `decimals.square_root`."""
    roots = np.sqrt(values)
    weights = _whole(np.log10(values.astype(float)) / GROUP + DIGITS_MAX) - DIGITS_MAX
    return roots, 2 * roots, SIGNIFICANT_MIN - 1 - 2 * weights


def near_logarithm(function: Callable[[Floats], Floats], values: Floats) -> Estimate:
    """Estimate the natural or decimal logarithm.  Near 1, its scale follows another rule."""
    results, sizes = function(values), np.abs(np.log(values.astype(float)))
    return results, 1 + 2 * np.abs(results), np.where(sizes > 0.11, SIGNIFICANT_MIN - _whole(np.log10(sizes)), np.nan)


def near_exponential(values: Floats) -> Estimate:
    """Estimate `decimals.exponential`."""
    results = np.exp(values)
    return results, results * (3 + np.abs(values)), SIGNIFICANT_MIN - _whole(values.astype(float) / np.log(10))


def near_power(bases: Floats, exponents: Floats) -> Estimate:
    """Estimate `decimals.power` for exponents with a fraction."""
    results, digits = bases**exponents, exponents.astype(float) * np.log10(bases.astype(float))
    scales = np.where(exponents == np.rint(exponents), np.nan, SIGNIFICANT_MIN - _whole(digits))
    return results, results * (3 + np.abs(exponents) + 2 * np.abs(digits)), scales
