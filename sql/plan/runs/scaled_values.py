"""Rewrites expressions over plain DECIMAL columns so that they compute with the numbers of these (`scaled_decimals`).

Sums, differences, products, roundings and choices are exact in DuckDB's DECIMAL(p, s).  If the values of a column differ in their scales,
the scales of the results are computed beside them, as integers:

    price > 5             ─▶   price_value > 5
    sum(price * 3)        ─▶   sum(price_value * 3), cut to max(price_scale + 0) digits after the point

Comparisons, IN, casts to other numbers, formulas with quotients, sums, averages, extremes, count(DISTINCT) and the keys of windows take
the numbers.  Other uses keep the texts.

Invariants:
- The results stay the same.  A number has at most _DIGITS_MAX digits, so neither it nor its sum overflows.
"""

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple

import msgspec

from dsdb.sql.duckdb.formulas.decisions import ROUNDINGS
from dsdb.sql.duckdb.formulas.parts import QUOTIENT, average_of, divides, is_fixed_number
from dsdb.sql.functions import OVERLOADS, FunctionKind, Overload
from dsdb.sql.functions.decimals import decimal_of, lack_common_type, precision_and_scale, sum_aggregate_type
from dsdb.sql.functions.registry import NOT_CONSTANT
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.relational import SubQuery, own_nodes
from dsdb.sql.ir.rewriting import (
    column_names,
    has_query,
    rewritten,
)
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Case,
    Cast,
    Coalesce,
    ColumnRef,
    Comparison,
    Constant,
    InList,
    Scalar,
    call,
    call_of,
    case_of,
    cast_of,
    constant,
    decimal_type,
    in_list,
    negated,
    null_test,
    type_of,
    with_sorted_values,
)
from dsdb.sql.types.sql_type import BIGINT, DOUBLE, INT, NUMERIC, SqlType

_DIGITS_MAX = 26
_ITEMS_MAX = 64
"""Longest list whose items become numbers.  DuckDB computes only one key for each row to search a longer one."""
_AMONG, _NOT_AMONG = "=ANY(any,anyarray)", "<>ALL(any,anyarray)"
_ARITHMETIC = frozenset({*[f"{name}(numeric,numeric)" for name in "+-*"], "neg(numeric)", "abs(numeric)"})
_AGGREGATES = frozenset({"sum(numeric)", "avg(numeric)", "min(any)", "max(any)"})


def _own(name: str, duckdb: str, kind: FunctionKind = FunctionKind.SCALAR) -> Overload:
    """Make a function that only DuckDB has, and that no statement can name."""
    return Overload(name=name, arguments=("each", "each"), result="each", duckdb=duckdb, kind=kind)


_CUT = _own("CUT", "invoke(lambda t, s: rtrim(left(t, strpos(t, '.') + s), '.'), {0}, {1})")
_ADDED, _GREATER = _own("ADDED_SCALES", "(CAST({0} AS INTEGER) + {1})"), _own("GREATER_SCALE", "greatest({0}, {1})")
_OF_VALUES = _own("SCALE_OF_VALUES", "max(CASE WHEN {0} IS NOT NULL THEN {1} END){c}", FunctionKind.AGGREGATE)
_OF_EXTREME = {name: _own(f"SCALE_OF_{name.upper()}", f"arg_{name}({{1}}, {{0}}){{c}}", FunctionKind.AGGREGATE) for name in ("min", "max")}


class Scaled(NamedTuple):
    """A plain DECIMAL as a number of fixed scale.  scale: its own digits after the point; None if these are the number's."""

    value: Scalar
    scale: Scalar | None = None


_NULL = Scaled(constant(None, decimal_of(1, 0)))


def with_scaled_values(value: Scalar, columns: Mapping[str, Scaled]) -> Scalar:
    """Return an expression whose uses of some columns take their numbers, as far as they can."""

    def replaced(node: Scalar) -> Scalar | None:
        if isinstance(node, SubQuery):
            return node
        if (listed := _of_list(node, columns)) is not None:
            return listed
        if isinstance(node, AggregateCall) and (keyed := _with_keys(node, columns)) is not node:
            return with_scaled_values(keyed, columns)
        if not _takes_numbers(node):
            return None
        found = [number_of(each, columns) for each in node.operands]
        if isinstance(node, AggregateCall):
            return found[0] and _aggregated(node, found[0])
        if isinstance(node, Cast):
            return found[0] and node.with_operands([found[0].value])
        # The scale of a quotient depends on those of its operands.
        numbers = [each.value if each and (each.scale is None or isinstance(node, Comparison)) else None for each in found]
        operands = [with_scaled_values(old, columns) if new is None else cast_of(new, NUMERIC) for old, new in zip(node.operands, numbers)]
        return _compared(node, operands) if isinstance(node, Comparison) and any(numbers) else node.with_operands(operands)

    return rewritten(value, replaced)


def number_of(value: Scalar, columns: Mapping[str, Scaled]) -> Scaled | None:
    """Return a plain DECIMAL that reads some of the columns as a number; None for other values, and if it needs a text."""
    return _scaled(value, columns) if value.type == NUMERIC and column_names([value]) & columns.keys() else None


def _takes_numbers(node: Scalar) -> bool:
    if isinstance(node, AggregateCall):
        return call_of(node) in _AGGREGATES and not node.is_distinct and not has_query(node)
    if isinstance(node, Cast):
        return node.type == DOUBLE or is_fixed_number(node.type)
    return isinstance(node, Comparison) or call_of(node) == QUOTIENT or (call_of(node) in _ARITHMETIC and divides(node))


def _with_keys(node: AggregateCall, columns: Mapping[str, Scaled]) -> AggregateCall:
    """Give numbers to the keys of a window and to count(DISTINCT), which only compare values.  Return the call itself if it has none."""

    def key(value: Scalar) -> Scalar:
        return value if (number := number_of(value, columns)) is None else number.value

    keyed = node.with_arguments(list(map(key, node.arguments))) if node.name == "count" and node.is_distinct else node
    # RANGE adds its offsets to the key.
    if (over := node.over) is not None and not (over.frame and over.frame.unit == "RANGE" and over.frame.offsets):
        keyed = keyed.with_over(over._replace(partition=tuple(map(key, over.partition)), order=with_sorted_values(over.order, key)))
    return node if all(new is old for new, old in zip(keyed.operands, node.operands)) else keyed


def _of_list(node: Scalar, columns: Mapping[str, Scaled]) -> Scalar | None:
    """Return IN, or = ANY and <> ALL of a constant array, over numbers of fixed scale; None for other nodes, and if it needs a text."""
    if isinstance(node, InList):
        items = node.operands[1:]
    elif call_of(node) in (_AMONG, _NOT_AMONG) and isinstance(array := node.operands[1], Constant) and isinstance(array.value, tuple):
        items = tuple([constant(each, NUMERIC) for each in array.value[: _ITEMS_MAX + 1]])
    else:
        return None
    if not 0 < len(items) <= _ITEMS_MAX or (tested := number_of(node.operands[0], columns)) is None:
        return None
    numbers = [each.value for each in [_scaled(item, columns) for item in items] if each is not None]
    if len(numbers) < len(items) or lack_common_type(list(map(type_of, [tested.value, *numbers]))):
        return None
    found = in_list(tested.value, numbers)
    return negated(found) if call_of(node) == _NOT_AMONG else found


def _compared(node: Comparison, operands: Sequence[Scalar]) -> Scalar:
    """Compare numbers of fixed scale, if both sides are such."""
    numbers = [each.value for each in [_scaled(operand, {}) for operand in operands] if each is not None]
    return node.with_operands(numbers if len(numbers) == len(operands) and not lack_common_type(list(map(type_of, numbers))) else operands)


def _scaled(node: Scalar, columns: Mapping[str, Scaled]) -> Scaled | None:
    """Return an expression over numbers of fixed scale; None if it needs a text, or too many digits."""
    if isinstance(node, Constant) and node.type == NUMERIC and isinstance(node.value, Decimal):
        node = constant(node.value, decimal_type(node.value))
    if is_fixed_number(node.type):
        return Scaled(node) if _is_short(node.type) else None
    if isinstance(node, ColumnRef):
        return columns.get(node.name)
    if isinstance(node, Cast) and node.type == NUMERIC and is_fixed_number(node.operands[0].type):
        return _scaled(node.operands[0], columns)
    if isinstance(node, Case | Coalesce) and node.type == NUMERIC:
        return _of_choice(node, columns)
    if isinstance(node, Call) and node.overload.key in ROUNDINGS:
        return _of_rounding(node, columns)
    return _of_arithmetic(node, columns) if isinstance(node, Call) and node.overload.key in _ARITHMETIC else None


def _as_decimal(number: Scaled) -> Scalar:
    return cast_of(number.value, decimal_of(*precision_and_scale(number.value.type)))


def _scale_of(number: Scaled) -> Scalar:
    return number.scale or constant(number.value.type.scale or 0, INT)


def _called(node: Call, values: Sequence[Scalar]) -> Scalar | None:
    """Call a function with numbers of fixed scale; None if its result has too many digits."""
    assert node.overload.result_rule is not None, node.overload.key
    constants = [each.value if isinstance(each, Constant) else NOT_CONSTANT for each in values]
    type_ = node.overload.result_rule(list(map(type_of, values)), constants)
    return call(node.overload, values, type_, nullable=True) if _is_short(type_) else None


def _is_short(type_: SqlType) -> bool:
    return is_fixed_number(type_) and precision_and_scale(type_)[0] <= _DIGITS_MAX


def _of_rounding(node: Call, columns: Mapping[str, Scaled]) -> Scaled | None:
    value, *digits = node.operands
    if not all(isinstance(each, Constant) and isinstance(each.value, int) and each.value >= 0 for each in digits):
        return None
    rounded = (number := _scaled(value, columns)) and _called(node, [_as_decimal(number), *digits])
    return Scaled(rounded) if rounded else None


def _of_choice(node: Case | Coalesce, columns: Mapping[str, Scaled]) -> Scaled | None:
    """Return CASE or coalesce() as a number.  That repeats its conditions, so they must be simple."""
    results, tested = (node.results, node.conditions) if isinstance(node, Case) else (node.operands, node.operands[:-1])
    if any(isinstance(each, Case | Coalesce | SubQuery) for each in own_nodes(*tested)) or has_volatile(node):
        return None
    if (numbers := _all_scaled(results, columns)) is None:
        return None
    precision, scale = _common_size(numbers)
    if precision > _DIGITS_MAX:
        return None
    if isinstance(node, Case):
        conditions = [with_scaled_values(each, columns) for each in tested]
    else:
        conditions = [negated(null_test(each.value)) for each in numbers[:-1]]

    def chosen(values: Sequence[Scalar]) -> Scalar:
        return case_of(zip(conditions, values), values[-1], values[-1].type) if conditions else values[-1]

    has_scales = any(each.scale or precision_and_scale(each.value.type)[1] != scale for each in numbers if each is not _NULL)
    value = chosen([cast_of(each.value, decimal_of(precision, scale)) for each in numbers])
    return Scaled(value, chosen(list(map(_scale_of, numbers))) if has_scales else None)


def _all_scaled(values: Sequence[Scalar], columns: Mapping[str, Scaled]) -> list[Scaled] | None:
    """Return some values, which may be NULL, as numbers; None if one of them needs a text."""
    found = [_NULL if isinstance(each, Constant) and each.value is None else _scaled(each, columns) for each in values]
    numbers = [each for each in found if each is not None]
    return numbers if len(numbers) == len(found) else None


def _common_size(numbers: Sequence[Scaled]) -> tuple[int, int]:
    """Return the least precision and scale that hold all of some numbers."""
    sizes = [precision_and_scale(each.value.type) for each in numbers]
    scale = max([own for _, own in sizes])
    return max([digits - own for digits, own in sizes]) + scale, scale


def _of_arithmetic(node: Call, columns: Mapping[str, Scaled]) -> Scaled | None:
    operands = [each for each in [_scaled(operand, columns) for operand in node.operands] if each is not None]
    if len(operands) < len(node.operands) or (value := _called(node, list(map(_as_decimal, operands)))) is None:
        return None
    scales = list(map(_scale_of, operands))
    scale = scales[0] if len(scales) == 1 else call(_ADDED if node.name == "*" else _GREATER, scales, INT, nullable=True)
    return Scaled(value, scale if any(each.scale for each in operands) else None)


def _aggregated(node: AggregateCall, number: Scaled) -> Scalar:
    def of(overload: Overload, type_: SqlType, *arguments: Scalar) -> Scalar:
        return msgspec.structs.replace(node.with_arguments(arguments), overload=overload, type=type_, declared=None)

    value = number.value
    if node.name in _OF_EXTREME:
        result = of(node.overload, value.type, value)
    else:
        result = of(OVERLOADS["sum(numeric)"], sum_aggregate_type([value.type], ()), value)
    result = cast_of(result, NUMERIC)
    if number.scale is not None:
        scale = of(_OF_EXTREME.get(node.name, _OF_VALUES), INT, value, number.scale)
        result = call(_CUT, [result, scale], NUMERIC, nullable=True)
    return average_of(result, of(OVERLOADS["count(each)"], BIGINT, value)) if node.name == "avg" else result
