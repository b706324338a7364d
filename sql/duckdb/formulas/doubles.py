"""Prints the cast of a formula to double precision so that DuckDB finds the nearest double of the exact result, without its text.

It takes formulas that are linear in one quotient, such as x - avg(y) or 100 * a / b.  With integers a, b, f, t and a power of ten u:

    the quotient, rounded to k digits    (a + e × 10⁻ᵏ) / b           e follows from a × 10ᵏ mod b
    the formula                          (f × quotient + t) / u    =    (n + f × e × 10⁻ᵏ) / d,    n = f × a + t × b,  d = b × u

The first 24 bits of n / d multiply without an error, so the rest of the division is exact too [Dekker, 1971].  That gives some 73 bits.

If many rows share the quotient (`split_quotients`), it is split once: into an integer, the first 24 bits of the rest, a tail, and a bound
of the tail's error.  The first two multiply by f without an error.

Invariants:
- The macro gives NULL unless all values within its error have the same nearest double [Ziv, 1991].  The exact form takes those rows.
"""

from collections.abc import Sequence
from typing import NamedTuple

from dsdb.sql.duckdb.formulas.decisions import Leaves, is_worth_estimating
from dsdb.sql.duckdb.formulas.estimates import Estimate, added, any_of, estimate_of, multiplied
from dsdb.sql.duckdb.formulas.parts import UnfitError, divides
from dsdb.sql.ir.scalars import Call, Case, Render, Scalar
from dsdb.sql.types.sql_type import DOUBLE

PIECES = ("whole", "head", "tail", "bound")
"""The fields of a split quotient."""
_SCALE_MAX = 8
"""The least scale of the quotients that the macro takes.  That of an operand must not raise it."""
_FACTOR_MAX = "5e8"
"""A smaller integer has at most 29 bits."""
_ZERO, _ONE = Estimate("0e0"), Estimate("1e0")


class _Linear(NamedTuple):
    """factor × dividend / divisor + term.  None of these has a quotient."""

    dividend: Estimate
    divisor: Estimate
    factor: Estimate = _ONE
    term: Estimate = _ZERO

    @property
    def scales(self) -> list[int]:
        """Those of its parts.  Raises UnfitError."""
        scales = [each.scale for each in self if each.scale is not None]
        if len(scales) < len(self) or max(scales) > _SCALE_MAX:
            raise UnfitError
        return scales


class SplitQuotient(Scalar, frozen=True, eq=False):
    """A struct with the PIECES of its operand, a quotient.  They count units of the dividend's last digit, as far as these are finer."""

    def printed(self, render: Render) -> str:
        """Print it."""
        leaves = Leaves(render)
        try:
            linear = _linear(leaves.skeleton(self.operands[0]))
            inner, own = max(linear.scales), linear.scales[1]
        except UnfitError:
            return f"struct_pack({', '.join([f'{piece} := CAST(NULL AS DOUBLE)' for piece in PIECES])})"
        a, b = linear.dividend.units(inner), linear.divisor.units(inner)
        split = f"quotient_split({a}, {linear.divisor.units(own)}, -{_excess(a, b, inner)})"
        tests = [linear.dividend.has_units(inner), linear.divisor.has_units(inner), f"{b} <> 0"]
        return leaves.printer()(_where_all(tests, split))


class SplitDouble(Scalar, frozen=True, eq=False):
    """A cast to double precision, which is its first operand.  The others are the PIECES of the only quotient in it."""

    def printed(self, render: Render) -> str:
        """Print it."""
        cast, *pieces = self.operands
        return exact_double(cast, render, pieces) or render(cast)


def exact_double(node: Scalar, render: Render, pieces: Sequence[Scalar] = ()) -> str | None:
    """Print a cast to double precision; None if it has no better form than that of a text.  pieces: as of `SplitDouble`."""
    if node.type != DOUBLE or not is_worth_estimating(node.operands[0]):
        return None
    leaves = Leaves(render)
    try:
        text = _printed(node, leaves.skeleton(node.operands[0]), leaves, [leaves.exact(leaves.skeleton(each)) for each in pieces])
    except UnfitError:
        return None
    return leaves.printer()(text)


def _printed(cast: Scalar, skeleton: Scalar, leaves: Leaves, pieces: Sequence[str]) -> str:
    if not divides(skeleton):
        return _of_fixed(estimate_of(skeleton), leaves.exact(cast.with_operands([skeleton])))
    if isinstance(skeleton, Case):
        branches = [f"WHEN {leaves.exact(when)} THEN {_printed(cast, value, leaves, pieces)}" for when, value in skeleton.branches]
        return f"CASE {' '.join(branches)} ELSE {_printed(cast, skeleton.default, leaves, pieces)} END"
    if not isinstance(skeleton, Call) or skeleton.name in ("abs", "greatest", "least"):
        function = skeleton.name if isinstance(skeleton, Call) else "coalesce"
        return f"{function}({', '.join([_printed(cast, each, leaves, pieces) for each in skeleton.operands])})"
    if skeleton.name == "nullif":
        return f"nullif({_printed(cast, skeleton.operands[0], leaves, pieces)}, 0)"
    return _of_linear(_linear(skeleton), pieces, leaves.exact(cast.with_operands([skeleton])))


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


def _of_linear(linear: _Linear, pieces: Sequence[str], exact: str) -> str:
    common = _by_pieces(linear, *pieces) if pieces else _by_division(linear)
    doubts = [each.doubt for each in linear if each.doubt]
    is_needed = " OR ".join([f"{' + '.join([each.value for each in linear])} IS NOT NULL", f"{linear.divisor.value} = 0", *doubts])
    return f"coalesce({common}, CASE WHEN {is_needed} THEN {exact} END)"


def _by_division(linear: _Linear) -> str:
    inner, outer = max(linear.scales[:2]), max(linear.scales[2:])
    scaled = list(zip(linear, (inner, inner, outer, outer)))
    a, b, factor, term = [each.units(scale) for each, scale in scaled]
    tests = [each.has_units(scale) for each, scale in scaled]
    tests += [f"abs({factor} * {a}) + abs({term} * {b}) < 4e15", f"abs({b}) * 1e{outer} BETWEEN 1 AND 4e15"]
    return _where_all(tests, f"quotient_nearest({factor} * {a} + {term} * {b}, {b} * 1e{outer}, -{factor} * {_excess(a, b, inner)})")


def _by_pieces(linear: _Linear, whole: str, head: str, tail: str, bound: str) -> str:
    of_dividend, of_divisor, of_factor, of_term = linear.scales
    of_pieces = max(of_dividend - of_divisor, 0)
    if (outer := max(of_factor + of_pieces, of_term)) > _SCALE_MAX:
        return _by_division(linear)
    factor, term = linear.factor.units(outer - of_pieces), linear.term.units(outer)
    tests = [linear.factor.has_units(outer - of_pieces), linear.term.has_units(outer)]
    tests += [f"abs({factor}) < {_FACTOR_MAX}", f"abs({factor} * {whole}) < 4e15"]
    terms = f"{factor} * {whole} + {term}, {factor} * {head}, {factor} * {tail}, abs({factor}) * {bound}"
    return _where_all(tests, f"quotient_sum_over({terms}, 1e{outer})" if outer else f"quotient_sum({terms})")


def _excess(a: str, b: str, scale: int) -> str:
    """Print what rounding takes from a / b, times b.  Both count units of 10^-scale."""
    return f"sign({a}) * quotient_excess(abs({a}), abs({b}), quotient_step({a}, {b}, 1e{scale}))"


def _where_all(tests: Sequence[str], value: str) -> str:
    return f"CASE WHEN {' AND '.join([each for each in tests if each != 'TRUE'])} THEN {value} END"
