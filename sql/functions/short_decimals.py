"""Prints arithmetic on plain DECIMALs so that DuckDB computes short values itself.

A plain DECIMAL is text in DuckDB (`decimals`).  Its *short form* is one BIGINT, 16 × digits + scale, with up to 15 digits and a scale
of up to 12.  It is NULL for longer values and for those that are not finite.  Macros compute with short forms:

    price * 3 + 0.5   ─▶   coalesce(short_text(short_add(short_multiply(short_of(price), 48), 81)), <the same in Python>)

Only the rows without a short result reach Python.  A sum or a sort key reads the short form, so no text is made for it.

Invariants:
- A short form that is not NULL has the value and the scale of the exact result.
- The macros compute with doubles, which hold all integers below 2⁵³ exactly.  They discard results of 10¹⁵ and more.

Not here: the Python functions for many long values at once (`decimal_columns`).
"""

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import NamedTuple, TypeAlias

from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.duckdb_operands import Operand, constant_operand, value_of_operand
from dsdb.sql.types.sql_type import NUMERIC

DIGITS_MAX = 15
SCALE_MAX = 12
REPEATED_CHARS_MAX = 2_000
"""Longest operand that gets a short form.  That repeats the operand, so nested ones would grow exponentially."""
DIVIDE = '"py plain /(numeric,numeric)"'
"""DuckDB's function for quotients, which have 16 digits or more, and so no short form."""
_POWERS = ", ".join([f"1e{power}" for power in range(SCALE_MAX + 1)])

SHORT_MACROS = (
    "numeric_scale(a) AS invoke(lambda t: (strlen(t) - strpos(t, '.')) % strlen(t), a)",
    "short_digits(a) AS CAST(a >> 4 AS DOUBLE)",
    f"short_power(n) AS list_extract(CAST('[{_POWERS}]' AS DOUBLE[]), n + 1)",
    f"""short_packed(digits, scale) AS invoke(lambda d, s:
        CASE WHEN abs(d) < 1e{DIGITS_MAX} AND s <= {SCALE_MAX} THEN CAST(d AS BIGINT) * 16 + s END, digits, scale)""",
    # With 14 characters the scale is at most 12.  The cast to BIGINT rounds, and refuses NaN and the infinities.
    f"""short_of(a) AS invoke(lambda t: CASE WHEN strlen(t) <= {SCALE_MAX + 2}
        THEN invoke(lambda v, n: TRY_CAST(v * short_power(n) AS BIGINT) * 16 + n, CAST(t AS DOUBLE), numeric_scale(t)) END, a)""",
    "short_multiply(a, b) AS invoke(lambda x, y: short_packed(short_digits(x) * short_digits(y), (x & 15) + (y & 15)), a, b)",
    "short_scaled(a, scale) AS short_digits(a) * short_power(scale - (a & 15))",
    """short_add(a, b) AS invoke(lambda x, y:
        invoke(lambda u, v, n: short_packed(short_scaled(u, n) + short_scaled(v, n), n), x, y, greatest(x & 15, y & 15)), a, b)""",
    """short_remainder(a, b) AS invoke(lambda x, y: invoke(lambda u, v, n: CASE WHEN greatest(abs(u), abs(v)) < 1e15 AND v <> 0
        THEN CAST(u AS BIGINT) % CAST(v AS BIGINT) * 16 + n END,
        short_scaled(x, greatest(x & 15, y & 15)), short_scaled(y, greatest(x & 15, y & 15)), greatest(x & 15, y & 15)), a, b)""",
    "short_negate(a) AS invoke(lambda x: 2 * (x & 15) - x, a)",
    "short_abs(a) AS invoke(lambda x: abs(x >> 4) * 16 + (x & 15), a)",
    "short_value(a) AS invoke(lambda x: short_digits(x) / short_power(x & 15), a)",
    f"""short_number(a) AS invoke(lambda x:
        CAST(x >> 4 AS DECIMAL(19,0)) * CAST(1 / short_power(x & 15) AS DECIMAL({SCALE_MAX + 1},{SCALE_MAX})), a)""",
    # A number's first group of four digits, plus 20,000 times its position.  Zero has neither.
    """short_lead_of(n, unit) AS invoke(lambda v, d, p: CASE WHEN v >= 1 AND v < 1e4 THEN floor(v)
        WHEN v >= 1e12 THEN NULL WHEN v >= 1e8 THEN floor(v / 1e8) + 40000 WHEN v >= 1e4 THEN floor(v / 1e4) + 20000
        WHEN v >= 1e-4 THEN floor(d * 1e4 / p) - 20000 WHEN v >= 1e-8 THEN floor(d * 1e8 / p) - 40000
        WHEN v = 0 THEN 0 END, abs(n) / unit, abs(n), unit)""",
    "short_lead(a) AS invoke(lambda m, u: short_lead_of(m, u), short_digits(a), short_power(a & 15))",
    # The scale of `decimals.quotient`, if that is 12, 16 or 20.
    """short_quotient_scale(a, b) AS invoke(lambda w: CASE WHEN w BETWEEN -1 AND 1 THEN 16 - 4 * w END,
        CAST(floor((short_lead(a) - short_lead(b) - 0.5e0) / 20000e0) AS BIGINT))""",
    # A long division by a positive integer in two steps, the last of which finds ten digits and rounds.  All parts have the sign of n.
    """short_long_division(n, d, q) AS invoke(lambda whole, r, divisor, unit:
        (CAST(whole AS HUGEINT) * 10000000000 + r // divisor * unit) * 10000000000
        + (r % divisor * 10000000000 + sign(r) * (divisor >> 1)) // divisor * unit,
        n // d, n % d * CAST(short_power(q - 10) AS BIGINT), d, CAST(short_power(20 - q) AS BIGINT))""",
    """short_quotient(a, b, scale) AS invoke(lambda n, d, q: CASE WHEN abs(n) < 1e15 AND abs(d) BETWEEN 1 AND 9e8 THEN
        CAST(invoke(lambda i, j, k: short_long_division(i, j, k), CAST(n * sign(d) AS BIGINT), CAST(abs(d) AS BIGINT), q) AS DECIMAL(38,0))
        * CAST('1e-20' AS DECIMAL(21,20)) END,
        short_digits(a) * short_power(greatest((b & 15) - (a & 15), 0)), short_digits(b) * short_power(greatest((a & 15) - (b & 15), 0)),
        scale)""",
    # The text of a quotient, by a long division in two steps.  Each finds half of the scale's digits, so many as `step` has zeros.
    """short_divided(minus, n, d, step) AS invoke(lambda m, whole, r, divisor, s: invoke(lambda mark, head, high, low:
        CASE WHEN low IS NOT NULL THEN concat(mark, head, '.', substr(CAST(high AS VARCHAR), 2), substr(CAST(low AS VARCHAR), 2)) END,
        CASE WHEN m THEN '-' END, whole, r // divisor + s,
        invoke(lambda rounded, top: nullif(rounded, top) + top, (r % divisor * s + (divisor >> 1)) // divisor, s)),
        minus, n // d, n % d * step, d, step)""",
    """short_quotient_text(a, b) AS invoke(lambda x, y: invoke(lambda dx, px, dy, py: invoke(lambda nx, ny, half:
        CASE WHEN abs(nx) < 1e15 AND abs(ny) * half BETWEEN 1 AND 9e18 THEN invoke(lambda g, i, j, k: short_divided(g, i, j, k),
            nx * ny < 0, CAST(abs(nx) AS BIGINT), CAST(abs(ny) AS BIGINT), CAST(half AS BIGINT)) END,
        dx * ceil(py / px), dy * ceil(px / py),
        invoke(lambda w: CASE w WHEN 0 THEN 1e8 WHEN -1 THEN 1e10 WHEN 1 THEN 1e6 WHEN -2 THEN 1e12 END,
            floor((short_lead_of(dx, px) - short_lead_of(dy, py) - 0.5e0) / 20000e0))),
        short_digits(x), short_power(x & 15), short_digits(y), short_power(y & 15)), a, b)""",
    # What rounding takes from a / b, times b.  The quotient has four times as many digits after the point as `step` has zeros.
    """quotient_excess(a, b, step) AS invoke(lambda n, d, s: ((n * s % d * s % d * s % d * s + (d >> 1)) % d - (d >> 1))
        / CAST(s * s AS DOUBLE) / (s * s), CAST(a AS BIGINT), CAST(b AS BIGINT), step)""",
    # The operands' first digits matter only if the quotient begins with a 1.  They count units of 1 / u.
    """quotient_step(a, b, u) AS CASE WHEN abs(a / b) BETWEEN 2 AND 9999 THEN 10000 ELSE
        list_extract(CAST('[1000000, 100000, 10000, 1000, 100]' AS BIGINT[]),
        CAST(greatest(floor((short_lead_of(a, u) - short_lead_of(b, u) - 0.5e0) / 20000e0) + 3, 0) AS BIGINT)) END""",
    # The double nearest to (n + c) / d, for integers n and d, or NULL (`dsdb.sql.duckdb.formulas.doubles`).
    """quotient_nearest(n, d, c) AS invoke(lambda m, e, k, h, high: invoke(lambda head, tail, error:
        CASE WHEN head + (tail - error) = head + (tail + error) THEN head + (tail + error) END,
        h, (m - h * high - h * (e - high) + k) / e, abs(h) * 2e-22 + abs(k / e) * 2e-15),
        n, d, c, CAST(CAST(n / d AS FLOAT) AS DOUBLE), trunc(d / 67108864e0) * 67108864e0)""",
    # (n + c) / d as an integer, 24 further bits, a tail, and a bound of its error.
    """quotient_split(n, d, c) AS invoke(lambda m, e, k, w, high: invoke(lambda r, h: struct_pack(whole := w, head := h,
        tail := (r - h * high - h * (e - high) + k) / e, bound := abs(h) * 2e-22 + abs(k / e) * 3e-15),
        m - w * e, CAST(CAST((m - w * e) / e AS FLOAT) AS DOUBLE)), n, d, c, round(n / d), trunc(d / 67108864e0) * 67108864e0)""",
    # The double nearest to n + p + c, or NULL.  n is an integer, so the error of n + p is known exactly.
    """quotient_sum(n, p, c, b) AS invoke(lambda m, q, k, e: invoke(lambda head, tail, error:
        CASE WHEN head + (tail - error) = head + (tail + error) THEN head + (tail + error) END,
        m + q, m - (m + q) + q + k, e + abs(m) * 1e-30), n, p, c, b)""",
    # The same for (n + p + c) / u, with a power of ten.
    """quotient_sum_over(n, p, c, b, u) AS invoke(lambda m, q, k, e, h: invoke(lambda head, tail, error:
        CASE WHEN head + (tail - error) = head + (tail + error) THEN head + (tail + error) END,
        h, (m + q - h * u + (m - (m + q) + q + k)) / u, e / u + abs(h) * 2e-22), n, p, c, b, CAST(CAST((n + p) / u AS FLOAT) AS DOUBLE))""",
    # With 10^scale added, the digits after the point keep their leading zeros.
    """short_text(a) AS invoke(lambda x: CASE WHEN x & 15 = 0 THEN CAST(x >> 4 AS VARCHAR) ELSE invoke(lambda minus, d, p:
        concat(CASE WHEN minus THEN '-' END, d // p, '.') || substr(CAST(d % p + p AS VARCHAR), 2),
        x < 0, abs(x >> 4), CAST(short_power(x & 15) AS BIGINT)) END, a)""",
)
"""Macros for short forms, which each DuckDB database defines.  `short_value` is a double, `short_number` and `short_quotient`
are DECIMALs."""


class Forms(NamedTuple):
    """The SQL of a plain DECIMAL.

    short: None if its values are rarely short; exact: its text; operands: it is NULL if one of them is; divided: of a quotient, the short
    forms of the dividend and the divisor.
    """

    short: str | None
    exact: str
    operands: tuple[str, ...]
    divided: tuple[str, ...] = ()

    def otherwise(self, exact: str) -> str:
        """Print a value for the rows without a short form, except for those with a NULL operand, which need no call of Python."""
        tests = " AND ".join([f"{operand} IS NOT NULL" for operand in dict.fromkeys(self.operands)])
        return f"CASE WHEN {tests} THEN {exact} END" if tests else exact


class PlainDecimal(Operand):
    """The SQL of a plain DECIMAL as a text, which also knows its other forms."""

    forms: Forms


def _with_forms(text: str, forms: Forms) -> PlainDecimal:
    return PlainDecimal.of(text, NUMERIC, forms=forms)


def long_decimal(text: str) -> PlainDecimal:
    """Note that the values of a plain DECIMAL are rarely short."""
    return _with_forms(text, Forms(None, text, (text,)))


def with_short_form(text: str, short: str) -> str:
    """Note the short form of a plain DECIMAL, unless other calls would then repeat too much."""
    return text if len(text) > REPEATED_CHARS_MAX else _with_forms(text, Forms(short, text, (text,)))


def scale_of(value: Decimal) -> int:
    """Return the number of digits after the point."""
    # The difference is a zero with the value's exponent.  `as_tuple` takes several times as long.
    exponent = EXACT.subtract(value, value).adjusted() if value.is_finite() else 0
    return -exponent if exponent < 0 else 0


def forms_of(text: str) -> Forms:
    """Return the forms of a printed plain DECIMAL."""
    if isinstance(text, PlainDecimal):
        return text.forms
    if (value := value_of_operand(text)) is None:
        return Forms(f"short_of({text})" if len(text) <= REPEATED_CHARS_MAX else None, text, (text,))
    if (
        isinstance(value, Decimal)
        and value.is_finite()
        and (scale := scale_of(value)) <= SCALE_MAX
        and value.adjusted() + scale < DIGITS_MAX
    ):
        return Forms(f"CAST({16 * int(EXACT.scaleb(value, scale)) + scale} AS BIGINT)", text, ())
    return Forms(None, text, ())


def of_fixed(text: str, number: str, scale: int) -> str:
    """Print an integer or a DECIMAL(p, s) as a plain DECIMAL.  text: its cast to text."""
    if isinstance(value := value_of_operand(number), int | Decimal) and scale_of(Decimal(value)) == scale:
        return constant_operand(Decimal(value), NUMERIC)
    if scale > SCALE_MAX or len(number) > REPEATED_CHARS_MAX:
        return text
    return _with_forms(text, Forms(_short_of_fixed(number, scale), text, (number,)))


def _short_of_fixed(number: str, scale: int) -> str:
    return f"short_packed(CAST({number} AS DOUBLE) * 1e{scale}, {scale})"


ShortRule: TypeAlias = Callable[[Sequence[str]], str | None]
"""The printed arguments of a call → the short form of its result, or None."""


def duckdb_plain_call(function: str, rule: ShortRule | None, arguments: Sequence[str]) -> str:
    """Print a call whose result is a plain DECIMAL.  function: DuckDB's function for all values."""
    given = [forms_of(argument) for argument in arguments]
    operands = tuple([operand for forms in given for operand in forms.operands])
    if (short := None if rule is None else rule(arguments)) is not None:
        forms = Forms(short, f"{function}({', '.join([each.exact for each in given])})", operands)
        return _with_forms(f"coalesce(short_text({short}), {forms.otherwise(forms.exact)})", forms)
    text = f"{function}({', '.join(arguments)})"
    if function == DIVIDE and len(shorts := tuple([each.short for each in given if each.short])) == 2:
        return _with_forms(text, Forms(None, text, operands, shorts))
    # Other calls repeat the forms, so these leave out the large macro of `with_short_division`.
    exact = f"{function}({', '.join([argument if forms.short else forms.exact for argument, forms in zip(arguments, given)])})"
    return _with_forms(text, Forms(None, exact, (exact,)))


def with_short_division(text: str) -> str:
    """Print a quotient so that DuckDB divides short values.  That takes longer to plan, so it pays only for many rows."""
    if not (forms := forms_of(text)).divided:
        return text
    return _with_forms(f"coalesce(short_quotient_text({', '.join(forms.divided)}), {forms.otherwise(forms.exact)})", forms)


def whole_quotient(arguments: Sequence[str]) -> str | None:
    """Print the short form of div()."""
    dividend, divisor = [forms_of(argument).short for argument in arguments]
    return dividend and divisor and _rounded_quotient("trunc", 0, dividend, divisor)


def by_template(template: str) -> ShortRule:
    """Return the rule that puts the short forms of all arguments into a template."""

    def rule(arguments: Sequence[str]) -> str | None:
        shorts = [forms_of(argument).short for argument in arguments]
        return None if None in shorts else template.format(*shorts)

    return rule


def by_rounding(function: str) -> ShortRule:
    """Return the rule for round, trunc, ceil or floor.  A second argument gives the scale."""

    def rule(arguments: Sequence[str]) -> str | None:
        scale, forms = value_of_operand(arguments[1]) if len(arguments) > 1 else 0, forms_of(arguments[0])
        if not isinstance(scale, int) or not 0 <= scale <= SCALE_MAX:
            return None
        if forms.divided:
            return _rounded_quotient(function, scale, *forms.divided)
        if forms.short is None:
            # DuckDB's cast rounds a text of any length, such as a quotient, half away from zero.
            can_cast = function == "round" and len(forms.exact) <= REPEATED_CHARS_MAX
            return _short_of_fixed(f"TRY_CAST({forms.exact} AS DECIMAL({DIGITS_MAX},{scale}))", scale) if can_cast else None
        dropped, added = f"short_power(greatest((x & 15) - {scale}, 0))", f"short_power(greatest({scale} - (x & 15), 0))"
        return f"invoke(lambda x: short_packed({function}(short_digits(x) / {dropped}) * {added}, {scale}), {forms.short})"

    return rule


def _rounded_quotient(function: str, scale: int, dividend: str, divisor: str) -> str:
    """Print the short form of a quotient that is rounded to a scale.

    The quotient of integers n < 10¹⁴ and d is a multiple of a half, or further from one than n/d × 10⁻¹⁵.  So a double, and the 16 digits
    of the exact function, are both rounded as the fraction itself.
    """
    rounded = f"CASE WHEN abs(n) < 1e14 AND abs(d) BETWEEN 1 AND 1e15 THEN CAST({function}(n / d) AS BIGINT) * 16 + {scale} END"
    integers = f"short_digits(x) * short_power(y & 15) * 1e{scale}, short_digits(y) * short_power(x & 15)"
    return f"invoke(lambda x, y: invoke(lambda n, d: {rounded}, {integers}), {dividend}, {divisor})"
