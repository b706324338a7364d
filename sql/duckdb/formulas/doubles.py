"""Prints the cast of a formula to double precision so that DuckDB finds the nearest double of the exact result, without its text.

It takes formulas that are linear in one quotient, such as x - avg(y) or 100 * a / b.  With integers a, b, f, t and a power of ten u:

    the quotient, rounded to k digits    (a + e × 10⁻ᵏ) / b           e follows from a × 10ᵏ mod b
    the formula                          (f × quotient + t) / u    =    (n + f × e × 10⁻ᵏ) / d,    n = f × a + t × b,  d = b × u

The first 24 bits of n / d multiply without an error, so the rest of the division is exact too [Dekker, 1971].  That gives some 73 bits.

Invariants:
- The macro gives NULL unless all values within its error have the same nearest double [Ziv, 1991].  The exact form takes those rows.
"""

from typing import NamedTuple

from dsdb.sql.duckdb.formulas.decisions import Leaves, is_worth_estimating
from dsdb.sql.duckdb.formulas.estimates import Estimate, added, any_of, estimate_of, multiplied
from dsdb.sql.duckdb.formulas.parts import UnfitError, divides
from dsdb.sql.ir.scalars import Call, Case, Cast, Render, Scalar
from dsdb.sql.types.sql_type import DOUBLE

_SCALE_MAX = 8
"""The least scale of the quotients that the macro takes.  That of an operand must not raise it."""
_ZERO, _ONE = Estimate("0e0"), Estimate("1e0")


class _Linear(NamedTuple):
    """factor × dividend / divisor + term.  None of these has a quotient."""

    dividend: Estimate
    divisor: Estimate
    factor: Estimate = _ONE
    term: Estimate = _ZERO


def exact_double(node: Cast, render: Render) -> str | None:
    """Print a cast to double precision; None if it has no better form than that of a text."""
    if node.type != DOUBLE or not is_worth_estimating(node.operands[0]):
        return None
    leaves = Leaves(render)
    try:
        text = _printed(node, leaves.skeleton(node.operands[0]), leaves)
    except UnfitError:
        return None
    return leaves.printer()(text)


def _printed(cast: Cast, skeleton: Scalar, leaves: Leaves) -> str:
    if not divides(skeleton):
        return _of_fixed(estimate_of(skeleton), leaves.exact(cast.with_operands([skeleton])))
    if isinstance(skeleton, Case):
        branches = [f"WHEN {leaves.exact(when)} THEN {_printed(cast, value, leaves)}" for when, value in skeleton.branches]
        return f"CASE {' '.join(branches)} ELSE {_printed(cast, skeleton.default, leaves)} END"
    if not isinstance(skeleton, Call) or skeleton.name in ("abs", "greatest", "least"):
        function = skeleton.name if isinstance(skeleton, Call) else "coalesce"
        return f"{function}({', '.join([_printed(cast, each, leaves) for each in skeleton.operands])})"
    if skeleton.name == "nullif":
        return f"nullif({_printed(cast, skeleton.operands[0], leaves)}, 0)"
    return _of_linear(_linear(skeleton), leaves.exact(cast.with_operands([skeleton])))


def _of_fixed(number: Estimate, exact: str) -> str:
    """Print the double of a skeleton without a quotient.  The division of exact doubles rounds once, and adding 0 drops the sign of -0."""
    if number.scale is None or number.scale > _SCALE_MAX:
        return exact
    common = f"({number.units(number.scale)} + 0e0) / 1e{number.scale}"
    is_needed = any_of([number.doubt, f"{number.value} IS NOT NULL"])
    return f"CASE WHEN {number.has_units(number.scale)} THEN {common} WHEN {is_needed} THEN {exact} END"


def _linear(skeleton: Scalar) -> _Linear:
    """Read a skeleton that has a quotient.  Raises UnfitError."""
    places = [at for at, each in enumerate(skeleton.operands) if divides(each)]
    name = skeleton.name if isinstance(skeleton, Call) else None
    if name == "/" and not places:
        return _Linear(estimate_of(skeleton.operands[0]), estimate_of(skeleton.operands[1]))
    if name not in ("+", "-", "*", "neg") or len(places) > 1:
        raise UnfitError
    inner = _linear(skeleton.operands[places[0]])
    if name == "neg" or (name == "-" and places == [1]):
        inner = inner._replace(factor=added("-", _ZERO, inner.factor), term=added("-", _ZERO, inner.term))
    if name == "neg":
        return inner
    other = estimate_of(skeleton.operands[1 - places[0]])
    if name == "*":
        return inner._replace(factor=multiplied(inner.factor, other), term=multiplied(inner.term, other))
    return inner._replace(term=added("-" if name == "-" and places == [0] else "+", inner.term, other))


def _of_linear(linear: _Linear, exact: str) -> str:
    scales = [each.scale for each in linear if each.scale is not None]
    if len(scales) < len(linear) or max(scales) > _SCALE_MAX:
        raise UnfitError
    inner, outer = max(scales[:2]), max(scales[2:])
    scaled = list(zip(linear, (inner, inner, outer, outer)))
    a, b, factor, term = [each.units(scale) for each, scale in scaled]
    tests = [each.has_units(scale) for each, scale in scaled]
    tests += [f"abs({factor} * {a}) + abs({term} * {b}) < 4e15", f"abs({b}) * 1e{outer} BETWEEN 1 AND 4e15"]
    excess = f"sign({a}) * quotient_excess(abs({a}), abs({b}), quotient_step({a}, {b}, 1e{inner}))"
    nearest = f"quotient_nearest({factor} * {a} + {term} * {b}, {b} * 1e{outer}, -{factor} * {excess})"
    common = f"CASE WHEN {' AND '.join([each for each in tests if each != 'TRUE'])} THEN {nearest} END"
    doubts = [each.doubt for each in linear if each.doubt]
    is_needed = " OR ".join([f"{' + '.join([each.value for each in linear])} IS NOT NULL", f"{linear.divisor.value} = 0", *doubts])
    return f"coalesce({common}, CASE WHEN {is_needed} THEN {exact} END)"
