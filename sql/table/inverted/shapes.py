"""The operator classes of points, boxes, polygons and circles, for USING gist and spgist: a quadtree, whose cells are in Z-order.

    entry = the first position of a cell, with the bits of x and y in turns | its level

A cell of level n is 2ⁿ positions wide.  A value has the at most four cells that cover its bounds.  A search covers the bounds of its
operand with smaller cells, and needs an entry within one of them, or of a cell around one.

Invariants:
- Positions keep the order of coordinates.  They are 2⁻¹⁹ apart near 0, and grow apart as floats do beyond 1,024.
- A shape with an infinite or NaN coordinate covers the whole plane.
"""

import math
import struct
from functools import partial
from itertools import product

from dsdb.sql.table.inverted.operator_class import EVERYTHING, INVERTED_CLASSES, Between, InvertedClass, Need, any_of
from dsdb.sql.types.builtin.geometry import POINT, numbers_of
from dsdb.sql.types.geometry.shapes import TOLERANCE
from dsdb.sql.types.sql_type import SqlType

POSITION_BITS = 40
_EVEN_UP_TO = 1_024.0
_STORED_CELLS, _SEARCHED_CELLS = 2, 4
"""Along each axis."""
_ROUNDING = 1e-12
"""Bounds the relative error of the operators' arithmetic."""


def _position(number: float) -> int:
    bits, least = struct.unpack(">2q", struct.pack(">2d", abs(number) + _EVEN_UP_TO, _EVEN_UP_TO))
    distance: int = (bits - least) >> (63 - POSITION_BITS)
    return (1 << POSITION_BITS - 1) + (distance if number >= 0 else -distance)


def extents(value: str, *, is_exact: bool = False) -> list[tuple[int, int]]:
    """Return the first and the last position of a value on each axis.  is_exact: without a margin for the operators' tolerance."""
    numbers = numbers_of(value)
    if not all(map(math.isfinite, numbers)):
        return [(0, (1 << POSITION_BITS) - 1)] * 2
    margin = 0.0 if is_exact else 2 * TOLERANCE + _ROUNDING * max(map(abs, numbers))
    margin += numbers.pop() if value.startswith("<") else 0.0
    return [(_position(min(axis) - margin), _position(max(axis) + margin)) for axis in (numbers[::2], numbers[1::2])]


def _cells(bounds: list[tuple[int, int]], across_max: int) -> tuple[int, list[int]]:
    """Return the lowest level at which few enough cells cover some bounds, and the first positions of these cells."""
    level = max([((last - first) // across_max).bit_length() for first, last in bounds])
    level += any((last >> level) - (first >> level) >= across_max for first, last in bounds)
    # Binary digits, read in base 4, leave a free bit after each.
    xs, ys = [[int(f"{cell << level:b}", 4) for cell in range(first >> level, (last >> level) + 1)] for first, last in bounds]
    return level, [x << 1 | y for x, y in product(xs, ys)]


def _entry(position: int, level: int) -> bytes:
    return (position << 8 | level).to_bytes(2 * POSITION_BITS // 8 + 1)


def _entries(value: str, *, is_point: bool) -> list[bytes]:
    level, cells = _cells(extents(value, is_exact=is_point), _STORED_CELLS)
    return [_entry(cell, level) for cell in cells]


def _meeting(value: str, *, is_point: bool) -> Need:
    if value.startswith(("[", "{")):
        return EVERYTHING  # a line has no bounds, and the tolerance of a segment grows with its length
    level, cells = _cells(extents(value), _SEARCHED_CELLS)
    within = [Between(_entry(cell, 0), _entry(cell + 4**level - 1, 0xFF)) for cell in cells]
    levels = range(POSITION_BITS - 1 if is_point else level + 1, POSITION_BITS)
    return any_of([*within, *[_entry(cell - cell % 4**above, above) for above in levels for cell in cells]])


def _shape_class(type_: SqlType) -> InvertedClass:
    search = partial(_meeting, is_point=type_.base == POINT)
    return InvertedClass(partial(_entries, is_point=type_.base == POINT), dict.fromkeys(product(("&&", "@>", "<@", "~="), (0, 1)), search))


INVERTED_CLASSES.update(dict.fromkeys(("point_ops", "quad_point_ops", "kd_point_ops", "box_ops", "poly_ops", "circle_ops"), _shape_class))
