"""Prints a double near the value of a skeleton (`parts`), and a bound of its error.

The bound is a share of the *magnitude*, which is the formula with the absolute value of each term [Higham, "Accuracy and Stability of
Numerical Algorithms", section 3.3]:

    formula      x - 1.3 * (s / n)
    value        x - 1.3 * (s / n)                in doubles
    magnitude    abs(x) + abs(1.3 * (s / n))

Each operation and each cast adds an error of a few times 2⁻⁵³ of the magnitude.  So does the exact quotient, because it keeps 16 digits.

Invariants:
- Unless its `doubt` holds, a formula raises no error, is NULL just if its estimate is, and lies within TOLERANCE × magnitude of that.
- No estimate raises an error.  No magnitude overflows or underflows, so it is 0 only for an exact 0.
"""

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from functools import partial
from typing import NamedTuple

from dsdb.sql.duckdb.formulas.parts import Leaf, UnfitError, is_fixed_number, is_nonzero, is_null_without_leaves, leaf_for, skeleton_of
from dsdb.sql.functions.decimals import precision_and_scale
from dsdb.sql.functions.short_decimals import scale_of
from dsdb.sql.ir.rewriting import has_query
from dsdb.sql.ir.scalars import Call, Case, Cast, Coalesce, Constant, Scalar, case_of, constant, negated, null_test
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC

TOLERANCE = "1e-13"
"""Nine hundred times 2⁻⁵³, for at most `parts.NODES_MAX` nodes."""
UNITS_MAX, _UNITS_DIGITS = "4e12", 12
"""Below this, a magnitude in units of the last digit has an error of less than half a unit."""
_DIVISOR_TOLERANCE, _DIVISOR_DIGITS = "1e-9", 9
"""A divisor is in doubt if it is less than this share of its magnitude."""
_TEXT_CHARS_MAX = 50
"""A longer plain DECIMAL is in doubt."""
_DIGITS_MAX = 280
_SQL_CHARS_MAX = 3_000
_QUOTIENT_SCALE = 2
"""Digits that a short quotient has beyond those of its dividend."""


class Estimate(NamedTuple):
    """SQL over the leaves of a skeleton and their doubles.  Its conditions count as false where they are NULL."""

    value: str
    sum_of_terms: str | None = None
    """The magnitude, if terms may cancel.  Otherwise the value has the exact sign."""
    doubt: str | None = None
    """Holds where a divisor may be 0, or a leaf is too long or not finite."""
    digits: int = 0
    """The magnitude is 0, or between 10^-digits and 10^digits."""
    scale: int | None = 0
    """Unless `is_long` holds, the exact value has at most so many digits after the point.  None if that is unknown."""
    is_long: str | None = None
    """Holds where a quotient may have more digits than `scale` assumes."""

    @property
    def magnitude(self) -> str:
        """The sum of the absolute values of its terms."""
        return self.sum_of_terms or f"abs({self.value})"

    @property
    def error(self) -> str:
        """The bound of its error."""
        return f"{TOLERANCE} * {self.magnitude}"

    def units(self, scale: int) -> str:
        """Print the value in units of 10^-scale, as an integer in a double.  It is exact if `has_units` holds."""
        return f"round({self.value} * 1e{scale})" if scale or self.is_long else self.value

    def has_units(self, scale: int) -> str:
        """Print whether the estimate tells the exact value.  scale: at least its own."""
        is_small = "TRUE" if self.digits + scale <= _UNITS_DIGITS else f"{self.magnitude} * 1e{scale} < {UNITS_MAX}"
        is_unknown = any_of([self.doubt, self.is_long])
        return is_small if is_unknown is None else f"CASE WHEN {is_unknown} THEN FALSE ELSE {is_small} END"


def any_of(conditions: Iterable[str | None]) -> str | None:
    """Join conditions by OR.  None stands for one that never holds."""
    given = list(dict.fromkeys(filter(None, conditions)))
    return f"({' OR '.join(given)})" if len(given) > 1 else next(iter(given), None)


def double_of(leaf: Leaf) -> str:
    """Name the double of a leaf."""
    return f"{leaf.text}_double"


def estimate_of(node: Scalar, least_scale: int = 0) -> Estimate:
    """Estimate a skeleton.  least_scale: quotients with so many digits after the point count as short.  Raises UnfitError."""
    if isinstance(node, Constant):
        return _of_constant(node)
    if isinstance(node, Leaf):
        return _of_leaf(node)
    values = node.results if isinstance(node, Case) else node.operands[:1] if is_nonzero(node) else node.operands
    operands = [estimate_of(each, least_scale) for each in values]
    if isinstance(node, Case):
        found = _of_case(node.conditions, operands)
    elif isinstance(node, Coalesce):
        found = _of_choice(partial(_chosen, [f"{each.value} IS NOT NULL" for each in operands[:-1]]), operands)
    elif isinstance(node, Call) and node.name == "/":
        found = _divided(operands[0], operands[1], least_scale, may_be_zero=_may_be_zero(node.operands[1]))
    else:
        found = _RULES[node.name](*operands) if isinstance(node, Call) else operands[0]
    if found.digits > _DIGITS_MAX or sum([len(each) for each in found if isinstance(each, str)]) > _SQL_CHARS_MAX:
        raise UnfitError
    return found


def _of_constant(node: Constant) -> Estimate:
    if node.value is None:
        return Estimate("CAST(NULL AS DOUBLE)")
    if isinstance(node.value, float):
        return _of_double(f"CAST('{node.value!r}' AS DOUBLE)")
    if not isinstance(node.value, int | Decimal) or not (value := Decimal(node.value)).is_finite():
        raise UnfitError
    if len(text := f"{value:f}") > _TEXT_CHARS_MAX:
        raise UnfitError
    return Estimate(f"({text}e0)", digits=len(text), scale=scale_of(value))


def _of_leaf(leaf: Leaf) -> Estimate:
    value = double_of(leaf)
    if leaf.type == NUMERIC:
        return Estimate(value, None, f"(strlen({leaf.text}) > {_TEXT_CHARS_MAX} OR NOT isfinite({value}))", _TEXT_CHARS_MAX, None)
    if leaf.type == DOUBLE:
        return _of_double(value)
    if not is_fixed_number(leaf.type):
        raise UnfitError
    precision, scale = precision_and_scale(leaf.type)
    return Estimate(value, digits=precision, scale=scale)


def _of_double(value: str) -> Estimate:
    """Estimate the side of a comparison that is a double.  Nothing multiplies it, so its range does not matter."""
    return Estimate(value, doubt=f"NOT isfinite({value})", scale=None)


def _joined(value: str, sum_of_terms: str | None, operands: Sequence[Estimate], total: Callable[[list[int]], int]) -> Estimate:
    """Estimate an operation that evaluates all its operands.  total: gives its digits and its scale from theirs."""
    scales = [each.scale for each in operands if each.scale is not None]
    return Estimate(
        value,
        sum_of_terms,
        any_of([each.doubt for each in operands]),
        total([each.digits for each in operands]) + 1,
        total(scales) if len(scales) == len(operands) else None,
        any_of([each.is_long for each in operands]),
    )


def added(symbol: str, left: Estimate, right: Estimate) -> Estimate:
    """Estimate a sum or a difference."""
    return _joined(f"({left.value} {symbol} {right.value})", f"({left.magnitude} + {right.magnitude})", [left, right], max)


def multiplied(left: Estimate, right: Estimate) -> Estimate:
    """Estimate a product."""
    sum_of_terms = f"({left.magnitude} * {right.magnitude})" if left.sum_of_terms or right.sum_of_terms else None
    return _joined(f"({left.value} * {right.value})", sum_of_terms, [left, right], sum)


def _may_be_zero(divisor: Scalar) -> bool:
    while isinstance(divisor, Cast):
        [divisor] = divisor.operands
    if isinstance(divisor, Constant):
        return divisor.value == 0
    return not (divisor.is_nonzero if isinstance(divisor, Leaf) else is_nonzero(divisor))


def _near_zero(number: Estimate) -> str:
    return f"abs({number.value}) <= {_DIVISOR_TOLERANCE} * {number.sum_of_terms}" if number.sum_of_terms else f"{number.value} = 0"


def _divided(left: Estimate, right: Estimate, least_scale: int, *, may_be_zero: bool) -> Estimate:
    divisor = f"nullif({right.value}, 0)" if may_be_zero else right.value
    if right.sum_of_terms:
        sum_of_terms: str | None = f"({left.magnitude} * {right.sum_of_terms} / abs({divisor}) / abs({divisor}))"
    else:
        sum_of_terms = left.sum_of_terms and f"({left.sum_of_terms} / abs({divisor}))"
    found = _joined(f"({left.value} / {divisor})", sum_of_terms, [left, right], sum)
    found = found._replace(digits=found.digits + 2 * _DIVISOR_DIGITS * bool(right.sum_of_terms))
    if may_be_zero:
        found = found._replace(doubt=any_of([found.doubt, _near_zero(right)]))
    if left.scale is None or right.scale is None:
        return found
    # A fraction with so few digits is not rounded.
    scale = max(left.scale - right.scale, least_scale) + _QUOTIENT_SCALE
    are_small = f"{left.magnitude} * 1e{scale + right.scale} < {UNITS_MAX} AND {right.magnitude} * 1e{right.scale} < {UNITS_MAX}"
    remainder = f"CAST({left.units(scale + right.scale)} AS BIGINT) % nullif(CAST({right.units(right.scale)} AS BIGINT), 0)"
    is_long = f"CASE WHEN {are_small} THEN {remainder} <> 0 ELSE {found.value} IS NOT NULL END"
    return found._replace(scale=scale, is_long=any_of([found.is_long, is_long]))


def _unless_zero(number: Estimate) -> Estimate:
    doubt = any_of([number.doubt, number.sum_of_terms and _near_zero(number)])
    return number._replace(value=f"nullif({number.value}, 0)", doubt=doubt)


def _of_extreme(name: str, *operands: Estimate) -> Estimate:
    magnitude = f"greatest({', '.join([each.magnitude for each in operands])})"
    return _joined(f"{name}({', '.join([each.value for each in operands])})", magnitude, operands, max)


def _of_case(conditions: Sequence[Scalar], operands: Sequence[Estimate]) -> Estimate:
    names = [each.text for each in conditions if isinstance(each, Leaf)]
    if len(names) < len(conditions):
        raise UnfitError
    found = _of_choice(partial(_chosen, names), operands)
    return found._replace(doubt=found.doubt and _chosen(names, [each.doubt or "FALSE" for each in operands]))


def _chosen(conditions: Sequence[str], values: Sequence[str]) -> str:
    branches = " ".join([f"WHEN {condition} THEN {value}" for condition, value in zip(conditions, values)])
    return f"CASE {branches} ELSE {values[-1]} END" if branches else values[-1]


def _of_choice(choose: Callable[[Sequence[str]], str], operands: Sequence[Estimate]) -> Estimate:
    may_cancel = any(each.sum_of_terms for each in operands)
    sum_of_terms = choose([each.magnitude for each in operands]) if may_cancel else None
    return _joined(choose([each.value for each in operands]), sum_of_terms, operands, max)


_RULES: dict[str, Callable[..., Estimate]] = {
    "+": partial(added, "+"),
    "-": partial(added, "-"),
    "*": multiplied,
    "pos": lambda number: number,
    "neg": lambda number: number._replace(value=f"(-{number.value})"),
    "abs": lambda number: number._replace(value=f"abs({number.value})"),
    "nullif": _unless_zero,
    "greatest": partial(_of_extreme, "greatest"),
    "least": partial(_of_extreme, "least"),
}


def deferred(formula: Scalar) -> tuple[Scalar, dict[str, Scalar]]:
    """Return a skeleton that can be computed later, and the leaves to compute now, by their names.  Raises UnfitError.

    A further leaf tells whether the formula has a value, if that can fail, or if an outer join could not make it NULL otherwise.  So
    errors are still raised now.
    """
    leaves: dict[Scalar, Leaf] = {}

    def named(value: Scalar) -> Leaf:
        return leaves.setdefault(value, leaf_for(value, len(leaves)))

    skeleton = skeleton_of(formula, named)
    needs_test = estimate_of(skeleton).doubt is not None or not is_null_without_leaves(skeleton)
    # The test would run a sub-query again.
    if not leaves or (needs_test and has_query(*leaves)):
        raise UnfitError
    if needs_test:
        skeleton = case_of([(named(negated(null_test(formula))), skeleton)], constant(None, NUMERIC), NUMERIC)
    return skeleton, {leaf.text: value for value, leaf in leaves.items()}
