"""Sums quotients without dividing each row, if the divisor is a constant such as 2, 100.0 or 1024.

    sum(x / 4)   ─▶   sum(x) * 0.25, and as many zeros as give it the scale of min(abs(x)) / 4

Such a divisor has a reciprocal with few digits, so no quotient is rounded.  The sum has the largest scale of its quotients, and that is
the scale for the dividend that is nearest to 0.  But 0 itself gives the scale that 1 gives (`dsdb.sql.functions.decimals.quotient`).

Invariants:
- The result has the value and the scale of the sum of the quotients.
"""

from decimal import ROUND_CEILING, Context, Decimal

import msgspec

from dsdb.sql.duckdb.formulas.parts import QUOTIENT, SUMMED_PRECISION_MAX, average_of, is_fixed_number
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.decimal_columns import GROUP
from dsdb.sql.functions.decimals import PRECISION_MAX, decimal_of, precision_and_scale, quotient, sum_aggregate_type
from dsdb.sql.functions.short_decimals import scale_of
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.rewriting import has_query
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Cast,
    Comparator,
    Constant,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    cast_of,
    comparison,
    constant,
    decimal_type,
)
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import BIGINT, NUMERIC, TEXT, SqlType

RECIPROCAL_DIGITS_MAX = 12
"""Of a divisor, and of its reciprocal, before and after the point."""


def with_divided_sum(node: Scalar) -> Scalar | None:
    """Rewrite sum() or avg() of such a quotient.  Return None for all other nodes."""
    if not isinstance(node, AggregateCall) or call_of(node) not in ("sum(numeric)", "avg(numeric)") or node.is_distinct:
        return None
    if call_of(node.operands[0]) != QUOTIENT or has_query(node) or has_volatile(node):
        return None
    dividend, divisor = map(_without_widening, node.operands[0].operands)
    if not is_fixed_number(dividend.type) or not isinstance(divisor, Constant) or not isinstance(divisor.value, int | Decimal):
        return None
    if (reciprocal := _exact_reciprocal(Decimal(divisor.value), dividend.type)) is None:
        return None
    precision, scale = precision_and_scale(dividend.type)
    value = cast_of(dividend, decimal_of(max(precision, scale + 1), scale))
    total = _aggregate(node, "sum(numeric)", value, sum_aggregate_type([value.type], ()))
    least = _aggregate(node, "min(any)", _magnitude(value), value.type)
    product_type = decimal_of(PRECISION_MAX, scale + scale_of(reciprocal))
    product = call_by_key("*(numeric,numeric)", [total, constant(reciprocal, decimal_type(reciprocal))], product_type, nullable=True)
    zeros = _zeros(least, Decimal(divisor.value), scale + scale_of(reciprocal))
    # A plain DECIMAL is a text in DuckDB.
    whole = call_by_key("||(text,text)", [cast_of(product, NUMERIC), zeros], NUMERIC, nullable=True)
    return whole if node.name == "sum" else average_of(whole, _aggregate(node, "count(each)", value, BIGINT))


def _without_widening(node: Scalar) -> Scalar:
    """Return the operand of a cast that changes neither the value nor the scale."""
    if not isinstance(node, Cast) or not is_fixed_number(source := node.operands[0].type) or not node.type.is_numeric:
        return node
    if node.type == NUMERIC:
        return _without_widening(node.operands[0])
    if not is_fixed_number(node.type):
        return node
    (precision, scale), (source_precision, source_scale) = precision_and_scale(node.type), precision_and_scale(source)
    is_wider = not node.type.is_integer and scale == source_scale and precision >= source_precision
    return _without_widening(node.operands[0]) if is_wider else node


def _exact_reciprocal(divisor: Decimal, type_: SqlType) -> Decimal | None:
    """Return 1 / divisor, if the quotients of all values of a type are exact."""
    precision, scale = precision_and_scale(type_)
    if not divisor.is_finite() or not divisor or abs(divisor.adjusted()) > RECIPROCAL_DIGITS_MAX:
        return None
    reciprocal = Context(RECIPROCAL_DIGITS_MAX).divide(1, divisor).normalize(EXACT)
    # The largest value gets the fewest digits after the point.
    fewest = scale_of(quotient(EXACT.scaleb(Decimal(10**precision - 1), -scale), divisor))
    is_exact = EXACT.multiply(reciprocal, divisor) == 1 and scale + scale_of(reciprocal) <= fewest
    written = Decimal(f"{reciprocal:f}")
    fits = precision + len(written.as_tuple().digits) <= SUMMED_PRECISION_MAX and scale + scale_of(written) < PRECISION_MAX
    return written if is_exact and fits else None


def _magnitude(value: Scalar) -> Scalar:
    """Return abs(value), but 1 for 0."""
    zero, one = (constant(Decimal(f"{number:.{value.type.scale}f}"), value.type) for number in (0, 1))
    absolute = call_by_key("abs(numeric)", [value], value.type, nullable=True)
    return case_of([(comparison(Comparator.EQ, value, zero), one)], absolute, value.type)


def _zeros(least: Scalar, divisor: Decimal, written_scale: int) -> Scalar:
    """Return the text that extends a number from its written scale to that of least / divisor."""
    precision, scale = precision_and_scale(least.type)
    unit = Decimal(1).scaleb(-scale)

    def for_dividend(dividend: Decimal) -> Scalar:
        zeros = "0" * (scale_of(quotient(dividend, divisor)) - written_scale)
        return constant(f".{zeros}" if zeros and not written_scale else zeros, TEXT)

    # The scale falls where the dividend's first group of four digits exceeds that of the divisor.
    exceeding = Decimal(int(abs(EXACT.scaleb(divisor, -(divisor.adjusted() // GROUP) * GROUP))) + 1)
    steps = [exceeding.scaleb(GROUP * weight) for weight in range((precision - scale) // GROUP, -scale // GROUP - 1, -1)]
    bounds = [step.quantize(unit, ROUND_CEILING, EXACT) for step in steps if step.adjusted() < precision - scale]
    branches = [(comparison(Comparator.GE, least, constant(bound, least.type)), for_dividend(bound)) for bound in bounds]
    return case_of(branches, for_dividend(unit), TEXT) if branches else for_dividend(unit)


def _aggregate(like: AggregateCall, key: str, value: Scalar, type_: SqlType) -> Scalar:
    """Return another aggregate with the same clauses."""
    return msgspec.structs.replace(like.with_arguments([value]), overload=OVERLOADS[key], type=type_, declared=None)
