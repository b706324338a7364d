"""Reads the texts of plain DECIMALs as numbers of one scale.

    '1.5' '20.25' NULL   ─▶   values 1.50 20.25 NULL as DECIMAL(5,2),  and the scales 1 2 NULL

Each array is read on its own, into a *part*.  The parts of a column are then brought to one `ScaledForm`.

Not here: the cache of parts (`runtime.scaled_columns`), and the query that reads the numbers (`dsdb.sql.plan.runs.scaled_decimals`).
"""

from typing import NamedTuple

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.ports.stage_graph import ScaledForm

with deferrable_imports():
    import pyarrow.compute as pc

DIGITS_MAX = 15
"""A double tells numbers with so many digits apart."""
_NARROW_DIGITS_MIN, _NARROW_DIGITS_MAX = 5, 9
"""DuckDB keeps such DECIMALs in 32 bits, and longer ones in 64.  It converts each value that comes in another width."""
_CHARS_MAX = DIGITS_MAX + len("-0.")


class Part(NamedTuple):
    """The numbers of one array.  units: of 10^-scale.  scales: those of the texts, unless all have `scale`."""

    units: pa.Array
    scale: int
    whole_digits: int
    scales: pa.Array | None


class ScaledColumn(NamedTuple):
    """The numbers of a column, and the scales of its texts if its form has them."""

    form: ScaledForm
    values: pa.ChunkedArray
    scales: pa.ChunkedArray | None


def part_of(texts: pa.Array) -> Part | None:
    """Read an array; None unless its values are finite, and DIGITS_MAX suffice for them."""
    if pa.types.is_dictionary(texts.type):
        # A block's dictionary has an empty text in the place of its NULLs.
        found = part_of(pc.if_else(pc.equal(texts.dictionary, ""), None, texts.dictionary))
        scales = None if found is None or found.scales is None else found.scales.take(texts.indices)
        return found and found._replace(units=found.units.take(texts.indices), scales=scales)
    lengths = pc.binary_length(texts)
    if (pc.max(lengths).as_py() or 0) > _CHARS_MAX:
        return None
    points = pc.find_substring(texts, ".")
    scales = pc.if_else(pc.less(points, 0), 0, pc.subtract(pc.subtract(lengths, points), 1)).cast(pa.int8())
    least, scale = [each.as_py() or 0 for each in pc.min_max(scales).values()]
    units = np.rint(texts.cast(pa.float64()).fill_null(0.0).to_numpy() * 10.0**scale)
    if not (largest := np.abs(units).max(initial=0)) < 10**DIGITS_MAX:  # nor for NaN
        return None
    digits, nulls = len(str(int(largest))), texts.is_null().to_numpy(zero_copy_only=False) if texts.null_count else None
    numbers = pa.array(units.astype(np.int64), mask=nulls).cast(_units_type(digits))
    return Part(numbers, scale, max(digits - scale, 0), None if least == scale else scales)


def _units_type(digits: int) -> pa.DataType:
    return pa.int32() if digits <= _NARROW_DIGITS_MAX else pa.int64()


def _form_of(parts: list[Part]) -> ScaledForm | None:
    """Return the narrowest form that holds some parts; None if they need too many digits."""
    filled = [part for part in parts if part.units.null_count < len(part.units)]
    scale = max([part.scale for part in filled], default=0)
    precision = max([part.whole_digits + scale for part in filled], default=0)
    has_scales = any(part.scales is not None or part.scale != scale for part in filled)
    return ScaledForm(precision, scale, has_scales) if precision <= DIGITS_MAX else None


def _holds(form: ScaledForm, other: ScaledForm) -> bool:
    keeps_scales = form.scale >= other.scale if form.has_scales else form.scale == other.scale and not other.has_scales
    return keeps_scales and form.precision - form.scale >= other.precision - other.scale


def chosen_form(parts: list[Part], wanted: ScaledForm | None) -> ScaledForm | None:
    """Return the wanted form, or else the cheapest one; None unless it holds all parts."""
    if (own := _form_of(parts)) is None:
        return None
    if wanted is None:
        return ScaledForm(max(own.precision, _NARROW_DIGITS_MIN), own.scale, own.has_scales)
    return wanted if _holds(wanted, own) else None


def needs_copies(parts: list[Part], form: ScaledForm) -> bool:
    """Tell whether `combined` touches each value."""
    return form.has_scales or any(part.scale != form.scale or part.units.type != _units_type(form.precision) for part in parts)


def combined(parts: list[Part], form: ScaledForm) -> ScaledColumn:
    """Bring parts to a form that holds them."""
    integer = _units_type(form.precision)
    type_ = (pa.decimal32 if integer == pa.int32() else pa.decimal64)(form.precision, form.scale)

    def units(part: Part) -> pa.Array:
        own = part.units if part.units.type == integer else part.units.cast(integer, safe=False)
        return own if part.scale >= form.scale else pc.multiply(own, pa.scalar(10 ** (form.scale - part.scale), integer))

    def scales(part: Part) -> pa.Array:
        return pa.repeat(pa.scalar(part.scale, pa.int8()), len(part.units)) if part.scales is None else part.scales

    values = pa.chunked_array([units(part).view(type_) for part in parts])
    return ScaledColumn(form, values, pa.chunked_array(list(map(scales, parts))) if form.has_scales else None)


def likely_form(sample: pa.Array) -> ScaledForm | None:
    """Return a form that holds a sample of a column, and larger values too; None if there is none."""
    if (part := part_of(sample)) is None or (form := _form_of([part])) is None:
        return None
    return ScaledForm(_NARROW_DIGITS_MAX if form.precision < _NARROW_DIGITS_MAX else DIGITS_MAX, form.scale, form.has_scales)
