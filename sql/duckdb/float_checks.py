"""Prints float arithmetic for the engine, which returns infinity where PostgreSQL reports an overflow."""

import math

from dsdb.sql.ir.scalars import Call, Render, Scalar, constant_of, is_constant
from dsdb.storage.datum import Datum

_OVERFLOWING = frozenset({"+", "-", "*", "/", "exp", "degrees", "power", "pow", "^"})
"""Operations on floats that can return infinity for finite operands."""
CHECKED_CHARS_MAX = 1_000
"""Longest float expression, in characters of SQL, that is checked for overflow.  The check contains the expression a second time, so
nested checks would grow exponentially."""


def may_overflow(node: Scalar) -> bool:
    """Tell whether a node is float arithmetic that needs a check."""
    return isinstance(node, Call) and node.name in _OVERFLOWING and node.type.is_float


def engine_checked(node: Scalar, render: Render) -> str:
    """Print float arithmetic that fails if finite operands result in infinity or NaN, as in the evaluator.

    One check suffices for a whole tree of sums and products, because an overflow inside it makes the result infinite or NaN.
    """
    operands: dict[str, None] = {}
    text = _render_unchecked(node, operands, render)
    if len(text) > CHECKED_CHARS_MAX:
        return text
    infinite = " AND ".join([f"NOT isfinite({text})", *(f"isfinite({operand})" for operand in operands)])
    return f"(CASE WHEN {infinite} THEN error('[22003] value out of range: overflow') ELSE {text} END)"


def _render_unchecked(node: Scalar, operands: dict[str, None], render: Render) -> str:
    """Print float arithmetic without a check.  Add the operands that are not arithmetic themselves to `operands`."""
    if not isinstance(node, Call) or not may_overflow(node):
        text = render(node)
        if not is_constant(node) or not _is_finite(constant_of(node)):
            operands[text] = None
        return text
    overload, arguments = node.overload, node.operands
    assert isinstance(overload.engine, str), overload
    printed = []
    for position, argument in enumerate(arguments):
        if overload.name in "+-*" or (overload.name == "/" and position == 0):
            printed.append(_render_unchecked(argument, operands, render))
            continue
        # These operations can turn infinity into a finite result (1 / infinity is 0), so the operand has its own check.
        printed.append(render(argument))
        if not is_constant(argument) or not _is_finite(constant_of(argument)):
            operands[printed[-1]] = None
    return overload.engine.format(*printed)


def _is_finite(value: Datum) -> bool:
    return not isinstance(value, float) or math.isfinite(value)
