"""Evaluates bound scalar expressions on single rows in Python, without the engine: for keys, DEFAULT, CHECK and reads of single rows.

`compile_scalar` turns a bound tree into nested closures (row, parameters) → datum.

Invariants:
- Results equal Postgres's: three-valued logic, integers checked for overflow, exact decimals.  All errors are SqlErrors.
- AND, OR, CASE and COALESCE evaluate from left to right and stop when the result is known.
- `compile_scalar` can compile every expression that `is_evaluable` accepts.

Not supported: aggregates, window functions, sub-queries, and functions that only the engine has.
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

import operator
from collections.abc import Callable, Mapping, Sequence, Set
from typing import Any

from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.casts import cast_function, comparison_key
from dsdb.sql.functions.domains import TESTED_ITEMS
from dsdb.sql.ir.evaluators import Evaluator, column, constant, parameter, row_maker, strict_one, strict_two
from dsdb.sql.ir.properties import is_volatile
from dsdb.sql.ir.relational import SubQuery, own_nodes
from dsdb.sql.ir.rewriting import find_nodes, with_draws_as_columns
from dsdb.sql.ir.scalars import (
    ORDER_COMPARATORS,
    TESTED,
    AggregateCall,
    And,
    Call,
    Case,
    Cast,
    CellValue,
    ChosenParameter,
    Coalesce,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    EngineText,
    InList,
    IsNull,
    Not,
    Or,
    Parameter,
    Scalar,
    call_of,
    comparator_of,
    constant_of,
    flattened,
)
from dsdb.storage.datum import Datum

LOOKED_UP_BRANCHES_MIN = 8
"""A CASE with fewer branches tests one after another."""


def compile_scalar(bound: Scalar, columns: Mapping[str, int]) -> Callable[[Sequence[Datum], Sequence[Datum]], Datum]:
    """Compile a bound expression to a function of (row, parameters).

    columns: the position of each engine name in the row.  The parameters are the client's values, then those of STATEMENT_VALUES.

    Raises: KeyError if `columns` lacks a column.
    """
    rest, draws = with_draws_as_columns(bound)
    if not draws:
        return _compile(bound, columns)
    drawn = row_maker([_compile(draw, columns) for draw in draws.values()])
    evaluate = _compile(rest, {**columns, **{name: at - len(draws) for at, name in enumerate(draws)}})
    return lambda row, parameters: evaluate((*row, *drawn(row, parameters)), parameters)


def compile_row(scalars: Sequence[Scalar], columns: Mapping[str, int]) -> Callable[[Sequence[Datum], Sequence[Datum]], tuple[Datum, ...]]:
    """Do the same as `compile_scalar` for several expressions.  The function returns their values."""
    return row_maker([compile_scalar(bound, columns) for bound in scalars])


def is_evaluable(bound: Scalar) -> bool:
    """Return whether `compile_scalar` can compile an expression."""
    for node in own_nodes(bound):
        if isinstance(node, SubQuery | AggregateCall):
            return False
        if isinstance(node, Call) and node.compute is None and (node.overload.kind is FunctionKind.SET or node.overload.evaluate is None):
            return False
    return True


def is_fixed(bound: Scalar) -> bool:
    """Return whether an expression can be evaluated once for all rows: it has no column, and no call such as random()."""
    return is_evaluable(bound) and not any(
        isinstance(node, ColumnRef | CellValue | EngineText) or is_volatile(node) for node in own_nodes(bound)
    )


def _compile(node: Scalar, columns: Mapping[str, int]) -> Evaluator:
    return _COMPILERS[type(node)](node, columns)


def _compile_call(node: Call, columns: Mapping[str, int]) -> Evaluator:
    if node.domain_test is not None:
        return _compile_tested(node, node.domain_test, columns)
    overload, arguments = node.overload, node.operands
    if (compute := node.compute) is not None:
        given = row_maker([_compile(argument, columns) for argument in arguments])
        return lambda row, parameters: compute(given(row, parameters), parameters)
    assert overload.evaluate is not None, overload.key
    function: Callable[..., Any] = overload.evaluate
    if overload.typed:
        function = function([argument.type for argument in arguments], node.type)
    evaluators = [_compile(argument, columns) for argument in arguments]
    if overload.strict and len(evaluators) == 1:
        return strict_one(function, evaluators[0])
    if overload.strict and len(evaluators) == 2:
        return strict_two(function, evaluators[0], evaluators[1])
    values_of = row_maker(evaluators)
    if not overload.strict:
        return lambda row, parameters: function(*values_of(row, parameters))

    def strict(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        values = values_of(row, parameters)
        return None if None in values else function(*values)

    return strict


def _compile_tested(node: Scalar, test: Scalar, columns: Mapping[str, int]) -> Evaluator:
    """Compile the check of a domain's value, or of an array's items."""
    value, _, *passed = node.operands
    row_of = row_maker([_compile(each, columns) for each in (value, *passed)])
    holds = _compile(test, {f"{TESTED}{at or ''}": at for at in range(1 + len(passed))})

    def of_value(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        own = row_of(row, parameters)
        holds(own, parameters)
        return own[0]

    def of_items(row: Sequence[Any], parameters: Sequence[Any]) -> bool:
        items, *others = row_of(row, parameters)
        return all(holds((item, *others), parameters) for item in items or ())

    return of_items if call_of(node) == TESTED_ITEMS else of_value


def _compile_connector(node: And | Or, columns: Mapping[str, int]) -> Evaluator:
    decisive = isinstance(node, Or)
    operands = [_compile(operand, columns) for operand in flattened(node, type(node))]

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        result: bool | None = not decisive
        for operand in operands:
            value = operand(row, parameters)
            if value is decisive:
                return decisive
            if value is None:
                result = None
        return result

    return evaluate


def _compile_not(node: Scalar, columns: Mapping[str, int]) -> Evaluator:
    return strict_one(operator.not_, _compile(node.operands[0], columns))


_OPERATORS: dict[Comparator, Callable[[Any, Any], bool]] = {
    Comparator.EQ: operator.eq,
    Comparator.NE: operator.ne,
    Comparator.LT: operator.lt,
    Comparator.LE: operator.le,
    Comparator.GT: operator.gt,
    Comparator.GE: operator.ge,
}


def _keyed(node: Scalar, columns: Mapping[str, int], key: Callable[[Any], Any] | None) -> Evaluator:
    evaluate = _compile(node, columns)
    return evaluate if key is None else strict_one(key, evaluate)


def pair_key(comparison: Scalar) -> Callable[[Any], Any] | None:
    """Return the key by which a comparison compares its operands; None if their values compare as they are."""
    (left, right), only_equality = comparison.operands, comparator_of(comparison) not in ORDER_COMPARATORS
    return comparison_key(left.type, only_equality=only_equality) or comparison_key(right.type, only_equality=only_equality)


def _compile_comparison(node: Comparison, columns: Mapping[str, int]) -> Evaluator:
    left, right = node.operands
    key = pair_key(node)
    one, other = _keyed(left, columns, key), _keyed(right, columns, key)
    if node.operator in _OPERATORS:
        return strict_two(_OPERATORS[node.operator], one, other)
    equal = node.operator is Comparator.NOT_DISTINCT

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> bool:
        first, second = one(row, parameters), other(row, parameters)
        same = first is second if first is None or second is None else first == second
        return same is equal

    return evaluate


def _compile_is_null(node: Scalar, columns: Mapping[str, int]) -> Evaluator:
    operand = _compile(node.operands[0], columns)
    return lambda row, parameters: operand(row, parameters) is None


def _compile_in(node: Scalar, columns: Mapping[str, int]) -> Evaluator:
    tested, *listed = node.operands
    key = comparison_key(tested.type, only_equality=True)
    for item in listed:
        key = key or comparison_key(item.type, only_equality=True)
    operand = _keyed(tested, columns, key)
    if all(isinstance(item, Constant) for item in listed):
        values = [constant_of(item) for item in listed]
        known = frozenset(value if key is None else key(value) for value in values if value is not None)
        missing = None if None in values else False

        def in_constants(row: Sequence[Any], parameters: Sequence[Any]) -> bool | None:
            value = operand(row, parameters)
            return None if value is None else True if value in known else missing

        return in_constants
    items = [_keyed(item, columns, key) for item in listed]
    if all(isinstance(item, Constant | Parameter) for item in listed):
        found: tuple[Sequence[Any], Set[Any], bool | None] = ((), frozenset(), False)

        def in_parameters(row: Sequence[Any], parameters: Sequence[Any]) -> bool | None:
            nonlocal found
            if found[0] is not parameters:
                values = [item((), parameters) for item in items]
                found = (parameters, frozenset(value for value in values if value is not None), None if None in values else False)
            _, known, missing = found
            value = operand(row, parameters)
            return None if value is None else True if value in known else missing

        return in_parameters

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> bool | None:
        value = operand(row, parameters)
        if value is None:
            return None
        result: bool | None = False
        for item in items:
            other = item(row, parameters)
            if other is None:
                result = None
            elif other == value:
                return True
        return result

    return evaluate


def compile_branch_number(case: Case, columns: Mapping[str, int]) -> Evaluator | None:
    """Compile the lookup of the branch that a CASE takes, or of their number for ELSE, if it compares one column with many values."""
    conditions = case.conditions
    if len(conditions) < LOOKED_UP_BRANCHES_MIN or not compares_one_column(case):
        return None
    first = conditions[0]
    key = pair_key(first)
    operand, items = _keyed(first.operands[0], columns, key), [_keyed(each.operands[1], columns, key) for each in conditions]
    is_constant = all(isinstance(each.operands[1], Constant) for each in conditions)
    found: tuple[Sequence[Any] | None, Mapping[Any, int]] = (None, {})

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> int:
        nonlocal found
        given, numbers = found
        if given is None or not (is_constant or given is parameters):
            # The first of equal values wins.
            numbers = {items[at]((), parameters): at for at in reversed(range(len(items)))} | {None: len(items)}
            found = (() if is_constant else parameters, numbers)
        return numbers.get(operand(row, parameters), len(items))

    return evaluate


def most_looked_up_branches(scalar: Scalar) -> int:
    """Return the most branches that a CASE in a scalar has which compares one column with values; 0 without such a CASE."""
    return max([len(case.conditions) for case in find_nodes(scalar, Case) if compares_one_column(case)], default=0)


def compares_one_column(case: Case) -> bool:
    """Return whether all conditions of a CASE test one column for equality with a constant or a parameter."""
    return all(_compares_alike(condition, case.operands[0]) for condition in case.conditions)


def _compares_alike(condition: Scalar, first: Scalar) -> bool:
    """Return whether two conditions test the same column, as the same type, for equality with a constant or a parameter."""
    if comparator_of(condition) is not Comparator.EQ or not isinstance(condition.operands[1], Constant | Parameter):
        return False
    tested = condition.operands[0]
    if pair_key(condition) is not pair_key(first) or tested != first.operands[0]:
        return False
    while isinstance(tested, Cast):
        [tested] = tested.operands
    return isinstance(tested, ColumnRef | CellValue)


def _compile_case(node: Case, columns: Mapping[str, int]) -> Evaluator:
    if (number_of := compile_branch_number(node, columns)) is not None:
        values = [_compile(value, columns) for value in node.results]
        return lambda row, parameters: values[number_of(row, parameters)](row, parameters)
    branches = [(_compile(when, columns), _compile(value, columns)) for when, value in node.branches]
    default = _compile(node.default, columns)

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        for condition, value in branches:
            if condition(row, parameters):
                return value(row, parameters)
        return default(row, parameters)

    return evaluate


def _compile_coalesce(node: Scalar, columns: Mapping[str, int]) -> Evaluator:
    operands = [_compile(operand, columns) for operand in node.operands]

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        for operand in operands:
            value = operand(row, parameters)
            if value is not None:
                return value
        return None

    return evaluate


def _compile_cast(node: Cast, columns: Mapping[str, int]) -> Evaluator:
    operand = _compile(node.operands[0], columns)
    function = cast_function(node.operands[0].type, node.type, explicit=node.is_explicit)
    return operand if function is None else strict_one(function, operand)


def _compile_chosen_parameter(node: ChosenParameter, columns: Mapping[str, int]) -> Evaluator:
    number_of = _compile(node.operands[0], columns)
    return lambda row, parameters: parameters[number_of(row, parameters) - 1]


_COMPILERS: dict[type[Scalar], Callable[[Any, Mapping[str, int]], Evaluator]] = {
    Constant: lambda node, _: constant(node.value),
    ColumnRef: lambda node, columns: column(columns[node.name]),
    Parameter: lambda node, _: parameter(node.number - 1),
    CellValue: lambda node, columns: column(columns[node.name]),
    ChosenParameter: _compile_chosen_parameter,
    And: _compile_connector,
    Or: _compile_connector,
    Not: _compile_not,
    Comparison: _compile_comparison,
    Call: _compile_call,
    IsNull: _compile_is_null,
    InList: _compile_in,
    Case: _compile_case,
    Coalesce: _compile_coalesce,
    Cast: _compile_cast,
}
