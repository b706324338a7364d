"""DECIMAL arithmetic: the types of results, the Python functions, and the SQL for DuckDB.

A numeric value in Postgres has any number of digits, and the operation determines its scale, the digits after the point: 1.50 + 1 is
2.50, 10 / 4 is 2.5000000000000000.  The functions here return Decimals with the same scales.

DuckDB's decimals have at most 38 digits, and the scale is part of their type.  So an expression has the type DECIMAL(p, s) if all its
values have the scale s:

    a + b, a − b       s = max(s₁, s₂)              p = max(p₁ − s₁, p₂ − s₂) + s + 1
    a · b              s = s₁ + s₂                  p = p₁ + p₂
    sum                s = s₁                       p = 38

p is at most 38.  A value that does not fit is never rounded: it is an error, after which the statement runs again without that limit
(`dsdb.sql.bind.scalars.wide_numerics`).  All other expressions are DECIMAL without precision, "plain" DECIMAL for short: quotients,
averages, roots, and expressions with a plain DECIMAL column.  In DuckDB a plain DECIMAL is text in Postgres's output format.  Macros
(`short_decimals`) and Python functions compute with it, and its `numeric_key` serves to compare and sort it, so that 1.5 equals 1.50.  Only
a plain DECIMAL can be NaN, Infinity or -Infinity.

Invariants:
- The SQL of a DECIMAL(p, s) expression has the scale s in DuckDB too.
- Results are exact, or rounded half away from zero, as in Postgres.
"""

import decimal
import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import lru_cache, partial, reduce
from typing import Any, TypeAlias

from dsdb.sql.errors import DivisionByZeroError, LogarithmError, NumericOutOfRangeError, PowerError
from dsdb.sql.functions import short_decimals
from dsdb.sql.functions.decimal_columns import GROUP, SIGNIFICANT_MIN
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import NOT_CONSTANT
from dsdb.sql.functions.short_decimals import scale_of
from dsdb.sql.types.builtin.numeric import DIGITS_MAX, EXACT, too_many_digits
from dsdb.sql.types.duckdb_operands import PrintedCall, once, value_of_operand
from dsdb.sql.types.sql_type import INT, NUMERIC, TEXT, SqlType, TypeName
from dsdb.sql.types.text_format import format_text

PRECISION_MAX = 38
SCALE_MAX = 30
_INT64_PRECISION = 18
"""Largest precision that DuckDB computes in 64 bits.  It raises an error if the result does not fit."""
_is_in_64_bits: ContextVar[bool] = ContextVar("in_64_bits", default=False)

_KEY_CHARS = short_decimals.DIGITS_MAX
DUCKDB_MACROS = (
    *short_decimals.SHORT_MACROS,
    """numeric_magnitude(a) AS invoke(lambda p: lpad(CAST(strpos(p || '.', '.') AS VARCHAR), 4, '0')
        || rtrim(replace(p, '.', ''), '0'), a)""",
    # The head of a key is the value of the first 15 characters, which a double tells apart.  The tail is b and the other digits.  If the
    # whole part is longer, it is c, that length, and all digits.  A negative number has a, and the same complemented.
    "numeric_short_key(a) AS struct_pack(head := a, tail := 'b')",
    f"""numeric_long_key(a) AS struct_pack(
        head := CASE WHEN strpos(a, '.') BETWEEN 1 AND {_KEY_CHARS + 1} THEN CAST(left(a, {_KEY_CHARS}) AS DOUBLE)
            WHEN starts_with(a, '-') THEN -1e{_KEY_CHARS} ELSE 1e{_KEY_CHARS} END,
        tail := CASE WHEN strpos(a, '.') BETWEEN 1 AND {_KEY_CHARS + 1} THEN invoke(lambda minus, rest:
                CASE WHEN minus AND rest <> '' THEN 'a' || translate(rest, '0123456789', '9876543210') || 'z' ELSE 'b' || rest END,
                starts_with(a, '-'),
                invoke(lambda cut: CASE WHEN ends_with(cut, '0') THEN rtrim(cut, '.0') ELSE cut END, substr(a, {_KEY_CHARS + 1})))
            WHEN starts_with(a, '-') THEN 'a' || translate(numeric_magnitude(a[2:]), '0123456789', '9876543210') || 'z'
            ELSE 'c' || numeric_magnitude(a) END)""",
    # A macro repeats its argument, which may be a sub-query or call Python.  A lambda evaluates it once.
    f"""numeric_key(a) AS invoke(lambda t: CASE WHEN strlen(t) <= {_KEY_CHARS} THEN numeric_short_key(CAST(t AS DOUBLE))
        WHEN t IS NOT NULL THEN numeric_long_key(t) END, a)""",
    # With a sign and a point, 13 digits have 15 characters.
    f"""numeric_key_of_short(a) AS invoke(lambda k: CASE WHEN abs(k >> 4) < {10 ** (_KEY_CHARS - 2)}
        THEN numeric_short_key(short_value(k)) END, a)""",
    # Orders the numbers of one sign by their magnitude.  The text follows one character, which counts the digits before the point.
    """numeric_ranked(a, negative) AS invoke(lambda t, base: chr(CAST(CASE WHEN starts_with(t, '-') THEN base ELSE 200000 END
        + coalesce(nullif(strpos(t, '.'), 0), CASE WHEN t = 'NaN' THEN 9001 WHEN ends_with(t, 'y') THEN 9000 ELSE strlen(t) + 1 END)
        AS INTEGER)) || t, a, negative)""",
    # `w` digits before the point and `s` after it, then a 5 if anything was cut off.  Larger values become the largest such number.
    """numeric_cut(a, w, s) AS CASE WHEN a IN ('NaN', 'Infinity', '-Infinity') OR length(ltrim(split_part(a, '.', 1), '-0')) > w
        THEN (CASE WHEN a[1] = '-' THEN '-0' ELSE '0' END) || repeat('9', w) || '.' || repeat('9', s) || '5'
        ELSE split_part(a, '.', 1) || '.' || rpad(split_part(a, '.', 2), s, '0')
            || (CASE WHEN length(rtrim(split_part(a, '.', 2), '0')) > s THEN '5' ELSE '0' END) END""",
    """numeric_canonical(a) AS invoke(lambda t: CASE WHEN ends_with(t, '0') AND contains(t, '.') THEN rtrim(rtrim(t, '0'), '.')
        ELSE t END, a)""",
    # sum() adds the digits before and after the point separately, and values that are not finite as doubles.
    "numeric_finite(a) AS CASE WHEN a IN ('NaN', 'Infinity', '-Infinity') THEN '0' ELSE a END",
    "numeric_special(a) AS CASE WHEN a IN ('NaN', 'Infinity', '-Infinity') THEN CAST(a AS DOUBLE) END",
    "numeric_total(special, finite) AS CASE WHEN special IS NULL THEN finite WHEN isnan(special) THEN 'NaN'"
    " WHEN special > 0 THEN 'Infinity' ELSE '-Infinity' END",
    # Python adds the values that have too many digits for that.
    f"numeric_is_long(a) AS CASE WHEN strlen(a) > {SCALE_MAX} THEN regexp_matches(a, '[0-9]{{{SCALE_MAX + 1}}}') END",
    "numeric_long(a) AS CASE WHEN numeric_is_long(a) THEN a END",
    """numeric_short_whole(a) AS CASE WHEN numeric_is_long(a) THEN 0
        ELSE TRY_CAST(split_part(a, '.', 1) AS DECIMAL(38,0)) END""",
    f"""numeric_short_fraction(a) AS CASE WHEN numeric_is_long(a) THEN 0
        ELSE CAST((CASE WHEN starts_with(a, '-') THEN '-0.' ELSE '0.' END) || split_part(a, '.', 2) AS DECIMAL(38,{SCALE_MAX})) END""",
)
"""Macros for plain DECIMALs, which each DuckDB database defines."""
_SUMMED_WHOLE_DIGITS, _SUMMED_SCALE = 9, 20
"""Texts with up to so many digits before and after the point are summed as one DECIMAL.  A billion of them fit into 38 digits."""
Share: TypeAlias = Callable[[str, int], str]
"""(SQL of a value, level) → SQL that reads it.  A value reads only those of lower levels."""


@contextmanager
def in_64_bits() -> Iterator[None]:
    """Print sums and products of narrow DECIMALs so that DuckDB computes them in 64 bits, which is faster but can overflow."""
    token = _is_in_64_bits.set(True)
    try:
        yield
    finally:
        _is_in_64_bits.reset(token)


def decimal_of(precision: int, scale: int) -> SqlType:
    """Return DECIMAL(p, s) with a precision of at most 38, or plain DECIMAL if the scale is too large."""
    if scale > SCALE_MAX:
        return NUMERIC
    return SqlType(TypeName.DECIMAL, max(min(precision, PRECISION_MAX), scale, 1), scale)


def precision_and_scale(type_: SqlType) -> tuple[int, int]:
    """Return the (precision, scale) of a DECIMAL(p, s) or an integer type."""
    if type_.name is TypeName.SMALLINT:
        return 5, 0
    if type_.name is TypeName.INT:
        return 10, 0
    if type_.name in (TypeName.BIGINT, TypeName.XID):
        return 19, 0
    assert type_.precision is not None, "a plain DECIMAL has no precision"
    return type_.precision, type_.scale or 0


def lack_common_type(types: Sequence[SqlType]) -> bool:
    """Tell whether 38 digits are too few to hold the integers and DECIMAL(p, s) among some types with one scale."""
    if not any(type_.scale for type_ in types):
        return False
    digits = [precision_and_scale(type_) for type_ in types if type_.precision or type_.is_integer]
    return bool(digits) and reduce(_remainder_width, digits)[0] > PRECISION_MAX


TypeRule = Callable[[Sequence[SqlType], Sequence[Any]], SqlType]


def _precision_rule(rule: Callable[..., tuple[int, int]]) -> TypeRule:
    """Turn a rule for (precision, scale) pairs into one for types.

    The result is plain DECIMAL if an argument is, or if all arguments are constants and the result needs more than 38 digits.
    """

    def result(types: Sequence[SqlType], values: Sequence[Any]) -> SqlType:
        if NUMERIC in types:
            return NUMERIC
        precision, scale = rule(*(precision_and_scale(type_) for type_ in types))
        return NUMERIC if precision > PRECISION_MAX and NOT_CONSTANT not in values else decimal_of(precision, scale)

    return result


def _remainder_width(one: tuple[int, int], other: tuple[int, int]) -> tuple[int, int]:
    scale = max(one[1], other[1])
    return max(one[0] - one[1], other[0] - other[1]) + scale, scale


def _sum_width(one: tuple[int, int], other: tuple[int, int]) -> tuple[int, int]:
    precision, scale = _remainder_width(one, other)
    return precision + 1, scale


sum_type = _precision_rule(_sum_width)
"""The type of a + b and a - b."""
product_type = _precision_rule(lambda one, other: (one[0] + other[0], one[1] + other[1]))
remainder_type = _precision_rule(_remainder_width)
same_type = _precision_rule(lambda one: one)
sum_aggregate_type = _precision_rule(lambda one: (PRECISION_MAX, one[1]))
"""The type of sum()."""
integral_type = _precision_rule(lambda one: (one[0] - one[1] + 1, 0))
"""The type of ceil(), floor(), round() and trunc(), which return whole numbers."""


def plain_type(_: Sequence[SqlType], __: Sequence[Any]) -> SqlType:
    """Return plain DECIMAL, for functions whose scale depends on the value."""
    return NUMERIC


def duckdb_name(type_: SqlType) -> str:
    """Return DuckDB's name of a DECIMAL type."""
    if type_ == NUMERIC:
        return "VARCHAR"
    precision, scale = precision_and_scale(type_)
    return f"DECIMAL({precision},{scale})"


def duckdb_arithmetic(operator: str, call: PrintedCall) -> str:
    """Print a + b, a - b, a * b or a % b so that DuckDB computes it with the precision of the result."""
    (left, right), result = call.operands, call.result
    if operator == "%":
        # DuckDB would compute in DOUBLE if the common type of the operands needs more than 38 digits.
        return f"(CAST({left} AS {duckdb_name(result)}) % CAST({right} AS {duckdb_name(result)}))"
    (precision, scale), (other_precision, _) = map(precision_and_scale, call.types)
    is_widened = max(precision, other_precision) <= _INT64_PRECISION < precision_and_scale(result)[0] and not _is_in_64_bits.get()
    first = f"CAST({left} AS DECIMAL({_INT64_PRECISION + 1},{scale}))" if is_widened else left
    text = f"({first} {operator} {right})"
    if operator != "*" and precision_and_scale(result)[0] == PRECISION_MAX:
        return f"CAST({text} AS {duckdb_name(result)})"
    return text


def duckdb_sum(argument: str, type_: SqlType, clause: str = "") -> str:
    """Print sum() of a DECIMAL.  clause: the FILTER and OVER after the call."""
    if type_ != NUMERIC:
        return f"CAST(sum({argument}){clause} AS {duckdb_name(sum_aggregate_type([type_], ()))})"
    return duckdb_plain_sum(argument, clause)[0]


def duckdb_plain_sum(argument: str, clause: str, share: Share | None = None) -> tuple[str, str]:
    """Print sum() and count() of a plain DECIMAL.

    DuckDB adds the values that fit one DECIMAL(p, s) in that type.  The others, the *rest*, stay texts.
    """
    named = share or (lambda text, _: text)
    forms = argument.forms if isinstance(argument, short_decimals.PlainDecimal) else None
    # Without `share`, the copies of the division would take longer to plan than it saves.
    if forms is not None and forms.divided and share is not None:
        operands = ", ".join([share(each, 0) for each in forms.divided])
        quotient_scale = share(f"short_quotient_scale({operands})", 1)
        number = share(f"short_quotient({operands}, {quotient_scale})", 2)
        rest = share(f"CASE WHEN {number} IS NULL THEN {forms.otherwise(forms.exact)} END", 3)
        scale = f"coalesce(numeric_scale({rest}), {quotient_scale})"
    elif forms is not None and forms.short is not None:
        short = named(forms.short, 0)
        number, rest = f"short_number({short})", named(f"CASE WHEN {short} IS NULL THEN {forms.otherwise(forms.exact)} END", 1)
        scale = f"coalesce({short} & 15, numeric_scale({rest}))"
    else:
        text = named(argument, 0)
        scale = named(f"numeric_scale({text})", 1)
        number = named(once(_summed_number, text, scale), 2)
        rest = named(f"CASE WHEN {number} IS NULL THEN {text} END", 3)
    parts = [f"sum({once(f'numeric_{part}({{}})'.format, rest)})" for part in ("special", "short_whole", "short_fraction")]
    parts += [f"string_agg({once('numeric_long({})'.format, rest)}, ' ')", f"max({scale})"]
    fitting = f"CAST(sum({number}){clause} AS VARCHAR)"
    return once(_duckdb_total, fitting, *[part + clause for part in parts]), f"count({scale}){clause}"


def _summed_number(text: str, scale: str) -> str:
    fits = f"{scale} BETWEEN strlen({text}) - {_SUMMED_WHOLE_DIGITS + 1} AND {_SUMMED_SCALE}"
    return f"CASE WHEN {fits} THEN TRY_CAST({text} AS DECIMAL({_SUMMED_WHOLE_DIGITS + _SUMMED_SCALE},{_SUMMED_SCALE})) END"


def _duckdb_total(fitting: str, special: str, whole: str, fraction: str, long: str, scale: str) -> str:
    """Print the total of the parts of a sum.  Python adds them, unless there is no rest."""
    total = f"{_SUM_UDF}(concat_ws(' ', {fitting}, {whole}, {long}), CAST({fraction} AS VARCHAR), CAST({scale} AS INTEGER))"
    cut = f"rtrim(left({fitting}, strpos({fitting}, '.') + {scale}), '.')"
    return f"CASE WHEN {fraction} IS NULL THEN {cut} ELSE numeric_total({special}, {total}) END"


def duckdb_key(text: str) -> str:
    """Print the key by which a plain DECIMAL is compared and sorted."""
    if (value := value_of_operand(text)) is not None and len(format_text(value, NUMERIC)) <= _KEY_CHARS:
        return f"numeric_short_key(CAST({text} AS DOUBLE))"
    if not isinstance(text, short_decimals.PlainDecimal) or (forms := text.forms).short is None:
        return f"numeric_key({text})"
    return f"coalesce(numeric_key_of_short({forms.short}), numeric_key({forms.otherwise(forms.exact)}))"


def duckdb_long_extreme(name: str, text: str, clause: str) -> str:
    """Print min() or max() of a plain DECIMAL without its key, which is slow for long values.

    The result is the largest magnitude with the wanted sign, or else the smallest magnitude.
    """
    ranked = f"numeric_ranked({text}, {300_000 if name == 'min' else 100_000})"
    chosen = f"substr(CASE WHEN contains({{0}}, '-') = {name == 'min'} THEN {{0}} ELSE {{1}} END, 2)"
    return once(chosen.format, f"max({ranked}){clause}", f"min({ranked}){clause}")


def duckdb_compared(plain: str, other: SqlType) -> str:
    """Print a plain DECIMAL as a number that compares with all values of an integer or DECIMAL(p, s) type as it does.

    The other values then need not become text.  p must be below PRECISION_MAX.
    """
    precision, scale = precision_and_scale(other)
    cut = once(lambda text: f"numeric_cut({text}, {precision - scale}, {scale})", plain)
    return f"CAST({cut} AS DECIMAL({precision + 1},{scale + 1}))"


def duckdb_quotient(total: str, count: str) -> str:
    """Print an average.  total: SQL for the sum as text.  count: SQL for the number of values."""
    return short_decimals.long_decimal(f"{short_decimals.DIVIDE}({total}, CAST(nullif({count}, 0) AS VARCHAR))")


def duckdb_distinct(name: str, argument: str, clause: str) -> str:
    """Print sum(DISTINCT …) or avg(DISTINCT …) of a plain DECIMAL."""
    return f"{_DISTINCT_UDF}(string_agg(DISTINCT {argument}, ' '){clause}, '{name}')"


def _of_distinct(texts: str, name: str) -> Decimal:
    """Return the sum or average of the different numbers in a text.  Of equal ones, such as 1.5 and 1.50, the shortest counts."""
    values = dict.fromkeys(map(Decimal, sorted(texts.split(), key=len)))
    total = reduce(partial(_plain_result, EXACT.add), values)
    return total if name == "sum" else quotient(total, Decimal(len(values)))


_DISTINCT_UDF = define_udf("of distinct", [TEXT, TEXT], NUMERIC, _of_distinct)


def add_sum_parts(whole: str, fraction: str, scale: int) -> Decimal:
    """Add the parts of a sum.  whole: the sum before the point, and each long value, with blanks between; fraction: the sum after it."""
    return check_digits(EXACT.quantize(reduce(EXACT.add, map(Decimal, whole.split()), Decimal(fraction)), unit_of(scale)))


_SUM_UDF = define_udf("total(text,text,int4)", [TEXT, TEXT, INT], NUMERIC, add_sum_parts)


@lru_cache(DIGITS_MAX)
def unit_of(scale: int) -> Decimal:
    """Return 10^-scale."""
    return Decimal((0, (1,), -scale))


def check_digits(value: Decimal) -> Decimal:
    """Check that numeric can hold a result.  Return the result, but zero without a sign.

    Raises: NumericOutOfRangeError.
    """
    if not value:
        return value.copy_abs()
    if value.is_finite() and value.adjusted() >= DIGITS_MAX:
        raise NumericOutOfRangeError("value overflows numeric format")
    return value


def _check_precision(value: Decimal, result: SqlType) -> Decimal:
    """Check that a value fits the precision of its type, as DuckDB does.  Raises NumericOutOfRangeError."""
    if result.precision is not None and value.is_finite() and value.adjusted() >= result.precision - (result.scale or 0) and value:
        raise too_many_digits(f"value out of range: more than {result.precision} digits")
    return check_digits(value)


def arithmetic(operation: Callable[[Decimal, Any], Decimal]) -> Callable[[Sequence[SqlType], SqlType], Callable[..., Decimal]]:
    """Return a `typed` evaluator (`registry.Overload`) for an operation whose result may not fit its type."""

    def make(_: Sequence[SqlType], result: SqlType) -> Callable[[Decimal, Decimal], Decimal]:
        if result == NUMERIC:
            return partial(_plain_result, operation)
        return lambda left, right: _check_precision(operation(left, right), result)

    return make


def _plain_result(operation: Callable[[Decimal, Decimal], Decimal], left: Decimal, right: Decimal) -> Decimal:
    try:
        return check_digits(operation(left, right))
    except decimal.InvalidOperation:
        return Decimal("NaN")  # as of Infinity - Infinity, or Infinity * 0


def exact_sum(values: Sequence[Decimal]) -> Decimal:
    """Add one or more numbers.  Raises NumericOutOfRangeError."""
    try:
        return check_digits(reduce(EXACT.add, values))
    except decimal.InvalidOperation:
        return Decimal("NaN")


def _weight(value: Decimal) -> tuple[int, int]:
    """Return the position of a number's first group of four digits (0 just before the point), and the group's value."""
    weight = value.adjusted() // GROUP
    return weight, abs(int(EXACT.scaleb(value, -weight * GROUP) if weight else value))


def _choose_scale(scale: int, *values: Decimal) -> int:
    return min(max(scale, *map(scale_of, values), 0), DIGITS_MAX)


def round_to_scale(value: Decimal, scale: int) -> Decimal:
    """Round to a scale, half away from zero."""
    return check_digits(EXACT.quantize(value, unit_of(scale)))


def canonical(value: Decimal) -> Decimal:
    """Remove trailing zeros after the point, as the macro numeric_canonical does."""
    short = value.normalize(EXACT)
    return round_to_scale(short, scale_of(short)) if value.is_finite() else value


def quotient(left: Decimal, right: Decimal) -> Decimal:
    """Divide with at least 16 significant digits, as Postgres does.

    Raises: DivisionByZeroError.
    """
    if left.is_finite() and right.is_finite() and right:
        one, first = _weight(left) if left else (0, 0)
        other, second = _weight(right)
        scale = max(SIGNIFICANT_MIN - (one - other - (first <= second)) * GROUP, scale_of(left), scale_of(right))
        return check_digits(divide_to_scale(left, right, scale if scale < DIGITS_MAX else DIGITS_MAX))
    if left.is_nan() or right.is_nan():
        return Decimal("NaN")
    if not right:
        raise DivisionByZeroError("division by zero")
    if right.is_infinite():
        return Decimal("NaN" if left.is_infinite() else 0)
    return left if right > 0 else -left


def divide_to_scale(left: Decimal, right: Decimal, scale: int) -> Decimal:
    """Divide and round to a scale, half away from zero.  The divisor must not be zero."""
    # One more digit, truncated, suffices to round exactly.
    unit = unit_of(scale + 1)
    return EXACT.quantize(EXACT.multiply(EXACT.divide_int(left, EXACT.multiply(right, unit)), unit), unit_of(scale))


def remainder(left: Decimal, right: Decimal) -> Decimal:
    """Return the remainder of a division, which has the dividend's sign.

    Raises: DivisionByZeroError.
    """
    if left.is_nan() or right.is_nan():
        return Decimal("NaN")
    if not right:
        raise DivisionByZeroError("division by zero")
    if left.is_infinite() or right.is_infinite():
        return Decimal("NaN") if left.is_infinite() else left
    try:
        return check_digits(EXACT.quantize(EXACT.remainder(left, right), unit_of(max(scale_of(left), scale_of(right)))))
    except decimal.InvalidOperation:
        raise NumericOutOfRangeError("value out of range") from None


def of_units(function: Callable[[int, int], int], left: Decimal, right: Decimal) -> Decimal:
    """Apply gcd or lcm to two numbers, counted in units of the last digit that either has."""
    if not left.is_finite() or not right.is_finite():
        return Decimal("NaN")
    scale = max(scale_of(left), scale_of(right))
    return check_digits(EXACT.scaleb(function(int(EXACT.scaleb(left, scale)), int(EXACT.scaleb(right, scale))), -scale))


def _context(value: Decimal, scale: int) -> Context:
    """Return a decimal context with some more digits than a result of this scale needs."""
    return Context(prec=max(value.adjusted(), 0) + scale + 20, rounding=ROUND_HALF_UP, Emax=999_999, Emin=-999_999)


def square_root(value: Decimal) -> Decimal:
    """Return the square root.  Raises PowerError for a negative number."""
    if value.is_nan() or value == math.inf:
        return value
    if value < 0:
        raise PowerError("cannot take square root of a negative number")
    weight = _weight(value)[0] if value else 0
    scale = _choose_scale(SIGNIFICANT_MIN - (int((weight + 1) * GROUP / 2) - 1), value)
    return round_to_scale(_context(value, scale).sqrt(value), scale)


def exponential(value: Decimal) -> Decimal:
    """Return e to the power of a number.  Raises NumericOutOfRangeError."""
    if not value.is_finite():
        return Decimal(0) if value.is_signed() else value
    digits = float(value) / math.log(10)
    if digits > DIGITS_MAX:
        raise NumericOutOfRangeError("value overflows numeric format")
    scale = _choose_scale(SIGNIFICANT_MIN - math.trunc(max(digits, -DIGITS_MAX)), value)
    return round_to_scale(Context(prec=max(int(digits), 0) + scale + 20, Emax=999_999, Emin=-999_999).exp(value), scale)


def _logarithm_weight(value: Decimal) -> int:
    """Estimate the number of digits before the point of the natural logarithm, as Postgres does."""
    if Decimal("0.9") <= value <= Decimal("1.1"):
        rest = EXACT.subtract(value, 1)
        if not rest:
            return 0
        weight, first = _weight(rest)
        return weight * GROUP + math.trunc(math.log10(first))
    estimate = abs(float(value.ln(Context(prec=20))))
    return math.trunc(math.log10(estimate)) if estimate else 0


def _check_logarithm(value: Decimal) -> None:
    if value == 0:
        raise LogarithmError("cannot take logarithm of zero")
    if value < 0:
        raise LogarithmError("cannot take logarithm of a negative number")


def natural_logarithm(value: Decimal) -> Decimal:
    """Return the natural logarithm.  Raises LogarithmError unless the number is positive."""
    if value.is_nan() or value == math.inf:
        return value
    _check_logarithm(value)
    scale = _choose_scale(SIGNIFICANT_MIN - _logarithm_weight(value), value)
    return round_to_scale(value.ln(Context(prec=scale + 30)), scale)


def logarithm(base: Decimal, value: Decimal) -> Decimal:
    """Return the logarithm to a base.  Raises LogarithmError unless both are positive, DivisionByZeroError if the base is 1."""
    if base.is_nan() or value.is_nan():
        return Decimal("NaN")
    _check_logarithm(base)
    _check_logarithm(value)
    if base.is_infinite() or value.is_infinite():
        return value if base.is_finite() else Decimal("NaN" if value.is_infinite() else 0)
    if base == 1:
        raise DivisionByZeroError("division by zero")
    scale = _choose_scale(SIGNIFICANT_MIN - (_logarithm_weight(value) - _logarithm_weight(base)), base, value)
    context = Context(prec=scale + 40)
    return round_to_scale(context.divide(value.ln(context), base.ln(context)), scale)


def power(base: Decimal, exponent: Decimal) -> Decimal:
    """Return base to the power of exponent.  Raises PowerError if the result is undefined or complex, NumericOutOfRangeError."""
    if base.is_nan() or exponent.is_nan():
        return Decimal(1) if base == 1 or exponent == 0 else Decimal("NaN")
    is_whole = exponent == exponent.to_integral_value()
    if not base and exponent < 0:
        raise PowerError("zero raised to a negative power is undefined")
    if base < 0 and not is_whole:
        raise PowerError("a negative number raised to a non-integer power yields a complex result")
    if base.is_infinite() or exponent.is_infinite():
        return _infinite_power(base, exponent)
    digits = float(exponent) * math.log10(abs(float(_mantissa(base)))) + float(exponent) * _shift(base) if base else 0.0
    if digits > DIGITS_MAX:
        raise NumericOutOfRangeError("value overflows numeric format")
    if is_whole and -(2**31) <= exponent < 2**31:
        scale = _choose_scale(SIGNIFICANT_MIN, base)
    else:
        scale = _choose_scale(SIGNIFICANT_MIN - math.trunc(max(digits, -DIGITS_MAX)), base, exponent)
    if not base:
        return round_to_scale(Decimal(1 if not exponent else 0), scale)
    if digits < -scale - 1:
        return round_to_scale(Decimal(0), scale)
    context = Context(prec=max(int(digits), 0) + scale + 30, rounding=ROUND_HALF_UP, Emax=999_999, Emin=-999_999)
    return round_to_scale(context.power(base, exponent), scale)


def _infinite_power(base: Decimal, exponent: Decimal) -> Decimal:
    size = base.copy_abs()
    if size == 1 or not exponent:
        return Decimal(1)
    if (size > 1) != (exponent > 0):
        return Decimal(0)
    return base if exponent.is_finite() and int(exponent) % 2 else Decimal("Infinity")


def _shift(value: Decimal) -> int:
    return value.adjusted()


def _mantissa(value: Decimal) -> Decimal:
    return value.scaleb(-value.adjusted(), EXACT)
