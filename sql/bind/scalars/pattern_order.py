"""The operators of `text_pattern_ops`, which compare texts by their code points in any collation.

name ~<~ 'b'   ─▶   name COLLATE "C" < 'b'          so indexes and partitions serve them as they serve comparisons
"""

from dsdb.sql.bind.scalars.coerce import coerce, collated, is_unknown
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.overloads import choose_overload, fit_arguments
from dsdb.sql.ir.scalars import ORDER_COMPARATORS, Scalar
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.collation import C_COLLATION, order_of
from dsdb.sql.types.sql_type import TEXT
from dsdb.sqlglot_copy import exp

PATTERN_COMPARISONS = {f"~{each}~": each for each in ORDER_COMPARATORS}


def compare_code_points(symbol: str, left: Scalar, right: Scalar, position: int | None) -> Scalar:
    """Bind one of the operators.  Raises UndefinedFunctionError."""
    operands, _ = fit_arguments(choose_overload(symbol, [left, right], position), [left, right])
    left, right = [collated(each, C_COLLATION) for each in operands]
    return compare(PATTERN_COMPARISONS[symbol], left, right, position)


def in_using_order(element: exp.Expr, value: Scalar) -> Scalar:
    """Give a bound value the order that USING names in its parsed element of ORDER BY, if any.  Raises UndefinedFunctionError."""
    if not (symbol := element.args.get("using")):
        return value
    choose_overload(symbol, [value, value], position_of(element.this))
    return collated(coerce(value, TEXT) if is_unknown(value) else value, C_COLLATION)


def has_other_order(element: exp.Expr, value: Scalar) -> bool:
    """Tell whether USING replaces a collation that a bound value has of its own."""
    return bool(element.args.get("using")) and order_of(value.type.item_collation) is not None
