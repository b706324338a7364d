"""Prints comparisons, tests for NULL and rounding of formulas so that estimates decide, and digits are computed only near ties.

    x > 1.3 * avg(y)    ─▶    CASE WHEN abs(x - 1.3 * (s / n)) < error                       near a tie:
                                   THEN CASE WHEN <s / n is short> THEN FALSE                 short values are then equal
                                        ELSE <the exact comparison> END                       Python takes the others
                                   ELSE x > 1.3 * (s / n) END

Each function returns None where it has no better form than the exact one.

Invariants:
- The leaves are the arguments of a lambda.  A long one is printed and evaluated once.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.duckdb.formulas.estimates import Estimate, added, any_of, deferred, double_of, estimate_of
from dsdb.sql.duckdb.formulas.parts import (
    QUOTIENT,
    Leaf,
    UnfitError,
    divides,
    is_costly,
    is_fixed_number,
    is_operation,
    leaf_for,
    skeleton_of,
    terms_of,
    with_leaves,
)
from dsdb.sql.duckdb.large_values import large_values_in_text
from dsdb.sql.duckdb.shared_operands import COPIED_CHARS_MAX
from dsdb.sql.functions.decimals import precision_and_scale
from dsdb.sql.functions.short_decimals import SCALE_MAX, with_short_form
from dsdb.sql.ir.relational import Output, Select, SubQuery, SubQueryKind
from dsdb.sql.ir.rewriting import free_columns, has_query
from dsdb.sql.ir.scalars import (
    NULL_SAFE_COMPARATORS,
    Call,
    Cast,
    Comparator,
    Comparison,
    Constant,
    IsNull,
    Render,
    Scalar,
    call_of,
)
from dsdb.sql.types.duckdb_operands import invoked, once
from dsdb.sql.types.sql_type import BOOL, DOUBLE, NUMERIC, UNKNOWN

ROUNDINGS = {
    **{f"{name}(numeric)": name for name in ("round", "trunc", "floor", "ceil")},
    **{f"{name}(numeric,int4)": name for name in ("round", "trunc")},
    "ceiling(numeric)": "ceil",
}
"""DuckDB's function on doubles, by the key of an overload."""
_ROUNDED_DIGITS_MAX = 13


class JoinComparison(Comparison, frozen=True, eq=False):
    """A comparison by which DuckDB may join.  Its sides stay apart, so no estimate decides it."""


class Leaves:
    """The leaves of some formulas, which a lambda over their skeletons gets."""

    def __init__(self, render: Render) -> None:
        self._render = render
        self._arguments: dict[Scalar, int] = {}
        """The values that are passed, each with its place."""
        self._leaves: dict[tuple[int, str], Leaf] = {}
        """By the place of their argument, and the suffix that takes them from it."""

    def skeleton(self, formula: Scalar) -> Scalar:
        """Add the leaves of a formula.  Raises UnfitError."""
        return skeleton_of(formula, self._named)

    def _named(self, value: Scalar) -> Scalar:
        if isinstance(value, SubQuery) and (select := _costly_query(value)) is not None:
            with suppress(UnfitError):
                return self._of_query(value, select)
        return self._leaf(value, "", value)

    def _leaf(self, argument: Scalar, suffix: str, value: Scalar) -> Leaf:
        place = self._arguments.setdefault(argument, len(self._arguments))
        return self._leaves.setdefault((place, suffix), leaf_for(value, len(self._leaves)))

    def _of_query(self, node: SubQuery, select: Select) -> Scalar:
        """Make a sub-query give a struct of the leaves of its value, and return the skeleton of that."""
        [(name, formula)] = select.outputs
        skeleton, fields = deferred(formula)
        packed = node.with_query(replace(select, outputs=(Output(name, Fields(operands=tuple(fields.values()), type=UNKNOWN)),)))
        return with_leaves(skeleton, {leaf: self._leaf(packed, f".field_{at}", fields[leaf]) for at, leaf in enumerate(fields)})

    def exact(self, node: Scalar) -> str:
        """Print an operation on skeletons."""
        with large_values_in_text():
            return self._render(node)

    def printer(self) -> Callable[[str], str]:
        """Print the leaves.  Return the function that gives them and their doubles to some SQL."""
        arguments = list(map(self._render, self._arguments))

        def passed(body: str, *names: str) -> str:
            values = {leaf.text: names[place] + suffix for (place, suffix), leaf in self._leaves.items()}
            numbers = [leaf for leaf in self._leaves.values() if leaf.type != BOOL]
            doubles = {double_of(leaf): f"{'TRY_' * (leaf.type == NUMERIC)}CAST({values[leaf.text]} AS DOUBLE)" for leaf in numbers}
            return invoked(body, values | doubles) if values else body

        # Each lambda around a body doubles the time in which DuckDB plans it, so short leaves are rather printed twice.
        if max(map(len, arguments), default=0) <= COPIED_CHARS_MAX and not has_query(*self._arguments):
            return lambda body: passed(body, *arguments)
        return lambda body: once(lambda *names: passed(body, *names), *arguments)


class Fields(Scalar, frozen=True, eq=False):
    """A struct of its operands."""

    def printed(self, render: Render) -> str:
        """Print it."""
        return f"struct_pack({', '.join([f'field_{at} := {render(each)}' for at, each in enumerate(self.operands)])})"


def _costly_query(node: Scalar) -> Select | None:
    """Return the SELECT of a sub-query that computes a costly formula for each outer row."""
    if not isinstance(node, SubQuery) or node.kind is not SubQueryKind.VALUE or not isinstance(select := node.query, Select):
        return None
    is_simple = not (select.is_star or select.is_distinct or select.order)
    return select if is_simple and is_costly(select.values[0]) and free_columns(select) else None


def is_worth_estimating(formula: Scalar) -> bool:
    """Tell whether a formula is costly for many rows, also in a sub-query.  A mere cast has exact forms that are as fast."""
    if formula.type != NUMERIC or isinstance(formula, Cast) or not _varies(formula):
        return False
    return is_costly(formula) or any(map(_costly_query, terms_of(formula)))


def _varies(formula: Scalar) -> bool:
    """Tell whether a formula, which is no skeleton, may differ between rows."""
    leaves = [each for each in terms_of(formula) if not is_operation(each) and not isinstance(each, Constant | Leaf)]
    return any(not isinstance(each, SubQuery) or free_columns(each) for each in leaves)


def uncast(side: Scalar) -> Scalar:
    """Return the formula in a side of a comparison, which may be cast to double precision."""
    return side.operands[0] if isinstance(side, Cast) and side.type == DOUBLE and side.operands[0].type == NUMERIC else side


def estimated_comparison(node: Comparison, render: Render) -> str | None:
    """Print a comparison of formulas, or of a formula and a double."""
    if node.operator in NULL_SAFE_COMPARATORS or isinstance(node, JoinComparison) or not _is_slow(*node.operands):
        return None
    leaves = Leaves(render)
    try:
        sides = [leaves.skeleton(uncast(side)) for side in node.operands]
        left, right = map(estimate_of, sides)
    except UnfitError:
        return None
    written = [side if old is uncast(old) else old.with_operands([side]) for side, old in zip(sides, node.operands)]
    near, difference = leaves.exact(node.with_operands(written)), added("-", left, right)
    decided = f"{left.value} {node.operator} {right.value}"
    if not (left.sum_of_terms or right.sum_of_terms) and any(isinstance(side, Constant) and side.value == 0 for side in sides):
        # The estimate has the exact sign.
        return leaves.printer()(f"CASE WHEN {difference.doubt} THEN {near} ELSE {decided} END" if difference.doubt else f"({decided})")
    if difference.scale is not None:
        if_equal = node.operator in (Comparator.EQ, Comparator.LE, Comparator.GE)
        near = f"CASE WHEN {difference.has_units(difference.scale)} THEN {if_equal} ELSE {near} END"
    is_near = any_of([difference.doubt, f"abs({difference.value}) < {difference.error}"])
    return leaves.printer()(f"CASE WHEN {is_near} THEN {near} ELSE {decided} END")


def _is_slow(left: Scalar, right: Scalar) -> bool:
    """Tell whether the exact comparison would make a text for each row, or would cut a text to the scale of a number."""
    if NUMERIC not in (uncast(left).type, uncast(right).type):
        return False
    if is_worth_estimating(uncast(left)) or is_worth_estimating(uncast(right)):
        return True
    bare = [each.operands[0] if isinstance(each, Cast) and is_operation(each) else each for each in (left, right)]
    return sum([is_fixed_number(each.type) for each in bare]) == 1 and all(map(_varies, bare))


def estimated_null_test(node: IsNull, render: Render) -> str | None:
    """Print IS NULL of a formula."""
    if (found := _estimated(node.operands[0], render)) is None:
        return None
    leaves, skeleton, estimate = found
    test = f"({estimate.value} IS NULL)"
    if estimate.doubt is not None:
        test = f"CASE WHEN {estimate.doubt} THEN {leaves.exact(node.with_operands([skeleton]))} ELSE {test} END"
    return leaves.printer()(test)


def _estimated(formula: Scalar, render: Render, least_scale: int = 0) -> tuple[Leaves, Scalar, Estimate] | None:
    if not is_worth_estimating(formula):
        return None
    leaves = Leaves(render)
    try:
        skeleton = leaves.skeleton(formula)
        return leaves, skeleton, estimate_of(skeleton, least_scale)
    except UnfitError:
        return None


def estimated_rounding(node: Call, render: Render) -> str | None:
    """Print round, trunc, floor or ceil of a formula, to a constant scale."""
    formula, *digits = node.operands
    scale = 0 if not digits else digits[0].value if isinstance(digits[0], Constant) else None
    if not isinstance(scale, int) or not 0 <= scale <= SCALE_MAX or (found := _estimated(formula, render, scale)) is None:
        return None
    leaves, skeleton, estimate = found
    if estimate.scale is None and call_of(formula) == QUOTIENT and not any(map(divides, formula.operands)):
        return None  # the short forms of plain DECIMALs also decide ties
    exact, passed = leaves.exact(node.with_operands([skeleton, *digits])), leaves.printer()
    rounded = _Rounded(estimate, ROUNDINGS[node.overload.key], scale, _ROUNDED_DIGITS_MAX)
    text = passed(rounded.printed(f"CAST(CAST({{}} / 1e{scale} AS DECIMAL(18,{scale})) AS VARCHAR)", exact))
    return text if has_query(formula) else with_short_form(text, passed(rounded.printed(f"CAST({{}} AS BIGINT) * 16 + {scale}", "NULL")))


def estimated_cast(node: Cast, render: Render) -> str | None:
    """Print the cast of a formula to an integer or a DECIMAL(p, s)."""
    type_ = node.type
    scale = type_.scale or 0
    if not is_fixed_number(type_) or not 0 <= scale <= SCALE_MAX or (found := _estimated(node.operands[0], render, scale)) is None:
        return None
    leaves, skeleton, estimate = found
    digits = precision_and_scale(type_)[0] - type_.is_integer  # not all numbers of the greatest length fit an integer type
    rounded = _Rounded(estimate, "round", scale, min(digits, _ROUNDED_DIGITS_MAX))
    made = f"CAST(CAST({{}} / 1e{scale} AS DECIMAL(18,{scale})) AS {duckdb_type(type_)})"
    return leaves.printer()(rounded.printed(made, leaves.exact(node.with_operands([skeleton]))))


class _Rounded(NamedTuple):
    """An estimate that is rounded to a scale.  digits_max: the exact form takes results with more digits."""

    estimate: Estimate
    function: str
    scale: int
    digits_max: int

    def printed(self, result: str, exact: str) -> str:
        """Print the value.  result: a format string that takes it in units of its last digit."""
        estimate, function, scale, digits_max = self
        is_large = f"abs({estimate.value}) * 1e{scale} >= {10**digits_max - 1}e0"
        low, high = [f"{function}(({estimate.value} {sign} {estimate.error}) * 1e{scale})" for sign in "-+"]
        if estimate.scale is not None:
            # The quotient of exact integers is at a boundary just if the value is.
            finer = max(estimate.scale, scale)
            units = f"{function}({estimate.units(finer)} / 1e{finer - scale})"
            exact = f"CASE WHEN {estimate.has_units(finer)} AND NOT {is_large} THEN {result.format(units)} ELSE {exact} END"
        is_open = any_of([estimate.doubt, is_large, f"{low} <> {high}"])
        return f"CASE WHEN {is_open} THEN {exact} ELSE {result.format(f'{function}({estimate.value} * 1e{scale})')} END"
