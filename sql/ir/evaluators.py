"""Joins evaluators into one Python function, so that columns, parameters and constants cost no call.

    row_maker([column(2), parameter(0), f])    ─▶    lambda row, parameters: (row[v0], parameters[v1], v2(row, parameters))

Invariants:
- The source has only the shape of an expression.  Positions, values and functions are bound to variables, so each shape is compiled once.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, TypeAlias

Evaluator: TypeAlias = Callable[[Sequence[Any], Sequence[Any]], Any]
"""(row, parameters) → datum."""

SHAPES_MAX = 1_024
INLINED_MAX = 64
"""Most operands of one compiled function.  More would take too long to compile."""
_TERM = "term"
"""The attribute of a leaf: its source, and the value of its variable."""


def column(position: int) -> Evaluator:
    """Return the evaluator of a column."""
    return _leaf(lambda row, parameters: row[position], "row[{}]", position)


def parameter(position: int) -> Evaluator:
    """Return the evaluator of a parameter."""
    return _leaf(lambda row, parameters: parameters[position], "parameters[{}]", position)


def constant(value: object) -> Evaluator:
    """Return the evaluator of a constant."""
    return _leaf(lambda row, parameters: value, "{}", value)


def is_leaf(evaluator: Evaluator) -> bool:
    """Tell whether an evaluator is a column, a parameter or a constant."""
    return hasattr(evaluator, _TERM)


def parameter_position(evaluator: Evaluator) -> int | None:
    """Return the position of the parameter that an evaluator is; None for other evaluators."""
    source, position = getattr(evaluator, _TERM, ("", None))
    return position if source == "parameters[{}]" else None


def row_maker(operands: Sequence[Evaluator]) -> Callable[[Sequence[Any], Sequence[Any]], tuple[Any, ...]]:
    """Return a function that evaluates some operands, from left to right, to a tuple."""
    if len(operands) > INLINED_MAX:
        return lambda row, parameters: tuple([operand(row, parameters) for operand in operands])
    return _inlined(f"return ({'{}, ' * len(operands)})", None, operands)


def strict_one(function: Callable[[Any], Any], operand: Evaluator) -> Evaluator:
    """Return the evaluator of a call that gives NULL for NULL."""
    return _inlined("one = {}; return None if one is None else function(one)", function, [operand])


def strict_two(function: Callable[[Any, Any], Any], left: Evaluator, right: Evaluator) -> Evaluator:
    """Do the same for two operands.  Both are evaluated."""
    return _inlined("one, other = {}, {}; return None if one is None or other is None else function(one, other)", function, [left, right])


def _leaf(evaluate: Evaluator, source: str, value: object) -> Evaluator:
    vars(evaluate)[_TERM] = source, value
    return evaluate


def _inlined(body: str, function: object, operands: Sequence[Evaluator]) -> Evaluator:
    terms = [getattr(operand, _TERM, ("{}(row, parameters)", operand)) for operand in operands]
    return _maker(body, *[source for source, _ in terms])(function, *[value for _, value in terms])


@lru_cache(SHAPES_MAX)
def _maker(body: str, *sources: str) -> Callable[..., Evaluator]:
    """Compile a function from the values of the variables to the evaluator."""
    names = [f"v{at}" for at in range(len(sources))]
    body = body.format(*map(str.format, sources, names))
    scope: dict[str, Callable[..., Evaluator]] = {}
    exec(f"def make(function, {', '.join(names)}):\n def evaluate(row, parameters): {body}\n return evaluate", {}, scope)
    return scope["make"]
