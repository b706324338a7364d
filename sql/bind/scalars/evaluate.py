"""Evaluates bound scalar expressions on single rows in Python, without the engine: for keys, DEFAULT, CHECK and reads of single rows.

`compile_scalar` turns a bound tree into nested closures (row, parameters) → datum.

Invariants:
- Results equal Postgres's: three-valued logic, integers checked for overflow, exact decimals.  All errors are SqlErrors.
- AND, OR, CASE and COALESCE evaluate from left to right and stop when the result is known.
- `compile_scalar` can compile every expression that `is_evaluable` accepts.

Not supported: aggregates, window functions, sub-queries, and functions that only the engine has.
"""

import operator
from collections.abc import Callable, Mapping, Sequence, Set
from typing import Any

from sqlglot import exp

from dsdb.sql.bind.bound import (
    TESTED,
    CellValue,
    ChosenParameter,
    EngineText,
    arguments_of,
    branches_of,
    call_of,
    constant_of,
    domain_test,
    else_of,
    has_value,
    overload_of,
    results_of,
    type_of,
)
from dsdb.sql.bind.facts import COMPUTE, IS_EXPLICIT_CAST, PARAMETER
from dsdb.sql.bind.relational import SubQuery
from dsdb.sql.bind.rewriting import is_volatile
from dsdb.sql.bind.scalars.inlining import Evaluator, column, constant, parameter, row_maker, strict_one, strict_two
from dsdb.sql.bind.volatile_values import with_draws_as_columns
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.functions.casts import cast_function, comparison_key
from dsdb.sql.functions.domains import TESTED_ITEMS
from dsdb.sql.parse.trees import find_all, walk
from dsdb.storage.datum import Datum

LOOKED_UP_BRANCHES_MIN = 8
"""A CASE with fewer branches tests one after another."""


def compile_scalar(bound: exp.Expr, columns: Mapping[str, int]) -> Callable[[Sequence[Datum], Sequence[Datum]], Datum]:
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


def compile_row(scalars: Sequence[exp.Expr], columns: Mapping[str, int]) -> Callable[[Sequence[Datum], Sequence[Datum]], tuple[Datum, ...]]:
    """Do the same as `compile_scalar` for several expressions.  The function returns their values."""
    return row_maker([compile_scalar(bound, columns) for bound in scalars])


def is_evaluable(bound: exp.Expr) -> bool:
    """Return whether `compile_scalar` can compile an expression."""
    for node in walk(bound):
        if isinstance(node, SubQuery | exp.Window | exp.Filter) and not has_value(node):
            return False
        key = call_of(node)
        if (
            key is not None
            and not COMPUTE.is_on(node)
            and (OVERLOADS[key].kind is not FunctionKind.SCALAR or OVERLOADS[key].evaluate is None)
        ):
            return False
    return True


def is_fixed(bound: exp.Expr) -> bool:
    """Return whether an expression can be evaluated once for all rows: it has no column, and no call such as random()."""
    return is_evaluable(bound) and not any(
        isinstance(node, exp.Column | CellValue | EngineText) or is_volatile(node) for node in walk(bound)
    )


def _compile(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    if has_value(node):
        return constant(constant_of(node))
    if call_of(node) is not None:
        return _compile_call(node, columns)
    return _COMPILERS[type(node)](node, columns)


def _compile_call(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    if (test := domain_test(node)) is not None:
        return _compile_tested(node, test, columns)
    overload = overload_of(node)
    arguments = arguments_of(node)
    if (compute := COMPUTE.get(node)) is not None:
        given = row_maker([_compile(argument, columns) for argument in arguments])
        return lambda row, parameters: compute(given(row, parameters), parameters)
    assert overload.evaluate is not None, overload.key
    function: Callable[..., Any] = overload.evaluate
    if overload.typed:
        function = function([type_of(argument) for argument in arguments], type_of(node))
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


def _compile_tested(node: exp.Expr, test: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    """Compile the check of a domain's value, or of an array's items."""
    value, _, *passed = node.expressions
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


def _compile_connector(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    decisive = isinstance(node, exp.Or)
    operands = [_compile(operand, columns) for operand in node.flatten()]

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


def _compile_not(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    return strict_one(operator.not_, _compile(node.this, columns))


_OPERATORS: dict[type[exp.Expr], Callable[[Any, Any], bool]] = {
    exp.EQ: operator.eq,
    exp.NEQ: operator.ne,
    exp.LT: operator.lt,
    exp.LTE: operator.le,
    exp.GT: operator.gt,
    exp.GTE: operator.ge,
}


def _keyed(node: exp.Expr, columns: Mapping[str, int], key: Callable[[Any], Any] | None) -> Evaluator:
    evaluate = _compile(node, columns)
    return evaluate if key is None else strict_one(key, evaluate)


def pair_key(left: exp.Expr, right: exp.Expr) -> Callable[[Any], Any] | None:
    """Return the key by which two operands are compared; None if their values compare as they are."""
    return comparison_key(type_of(left)) or comparison_key(type_of(right))


def _compile_comparison(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    left, right = arguments_of(node)
    key = pair_key(left, right)
    return strict_two(_OPERATORS[type(node)], _keyed(left, columns, key), _keyed(right, columns, key))


def _compile_null_safe(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    left, right = arguments_of(node)
    key = pair_key(left, right)
    one, other = _keyed(left, columns, key), _keyed(right, columns, key)
    equal = isinstance(node, exp.NullSafeEQ)

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> bool:
        first, second = one(row, parameters), other(row, parameters)
        same = first is second if first is None or second is None else first == second
        return same is equal

    return evaluate


def _compile_is_null(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    operand = _compile(node.this, columns)
    return lambda row, parameters: operand(row, parameters) is None


def _compile_in(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    key = comparison_key(type_of(node.this))
    for item in node.expressions:
        key = key or comparison_key(type_of(item))
    operand = _keyed(node.this, columns, key)
    if all(has_value(item) for item in node.expressions):
        values = [constant_of(item) for item in node.expressions]
        known = frozenset(value if key is None else key(value) for value in values if value is not None)
        missing = None if None in values else False

        def in_constants(row: Sequence[Any], parameters: Sequence[Any]) -> bool | None:
            value = operand(row, parameters)
            return None if value is None else True if value in known else missing

        return in_constants
    items = [_keyed(item, columns, key) for item in node.expressions]
    if all(has_value(item) or isinstance(item, exp.Parameter) for item in node.expressions):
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


def compile_branch_number(case: exp.Expr, columns: Mapping[str, int]) -> Evaluator | None:
    """Compile the lookup of the branch that a CASE takes, or of their number for ELSE, if it compares one column with many values."""
    conditions = [condition for condition, _ in branches_of(case)]
    if len(conditions) < LOOKED_UP_BRANCHES_MIN or not compares_one_column(case):
        return None
    first = conditions[0]
    key = pair_key(first.this, first.expression)
    operand, items = _keyed(first.this, columns, key), [_keyed(each.expression, columns, key) for each in conditions]
    is_constant = all(has_value(each.expression) for each in conditions)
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


def most_looked_up_branches(scalar: exp.Expr) -> int:
    """Return the most branches that a CASE in a scalar has which compares one column with values; 0 without such a CASE."""
    return max([len(branches_of(case)) for case in find_all(scalar, exp.Case) if compares_one_column(case)], default=0)


def compares_one_column(case: exp.Expr) -> bool:
    """Return whether all conditions of a CASE test one column for equality with a constant or a parameter."""
    branches = branches_of(case)
    return all(_compares_alike(condition, branches[0][0]) for condition, _ in branches)


def _compares_alike(condition: exp.Expr, first: exp.Expr) -> bool:
    """Return whether two conditions test the same column, as the same type, for equality with a constant or a parameter."""
    if not isinstance(condition, exp.EQ) or not (has_value(condition.expression) or isinstance(condition.expression, exp.Parameter)):
        return False
    one, other = condition.this, first.this
    if pair_key(one, condition.expression) is not pair_key(other, first.expression):
        return False
    while isinstance(one, exp.Cast) and isinstance(other, exp.Cast) and type_of(one) == type_of(other):
        one, other = one.this, other.this
    return isinstance(one, exp.Column | CellValue) and (type(one), one.name, type_of(one)) == (type(other), other.name, type_of(other))


def _compile_case(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    if (number_of := compile_branch_number(node, columns)) is not None:
        values = [_compile(value, columns) for value in results_of(node)]
        return lambda row, parameters: values[number_of(row, parameters)](row, parameters)
    branches = [(_compile(when, columns), _compile(value, columns)) for when, value in branches_of(node)]
    default = _compile(else_of(node), columns)

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        for condition, value in branches:
            if condition(row, parameters):
                return value(row, parameters)
        return default(row, parameters)

    return evaluate


def _compile_coalesce(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    operands = [_compile(operand, columns) for operand in arguments_of(node)]

    def evaluate(row: Sequence[Any], parameters: Sequence[Any]) -> Any:
        for operand in operands:
            value = operand(row, parameters)
            if value is not None:
                return value
        return None

    return evaluate


def _compile_cast(node: exp.Expr, columns: Mapping[str, int]) -> Evaluator:
    operand = _compile(node.this, columns)
    function = cast_function(type_of(node.this), type_of(node), explicit=IS_EXPLICIT_CAST.is_on(node))
    return operand if function is None else strict_one(function, operand)


def _compile_chosen_parameter(node: ChosenParameter, columns: Mapping[str, int]) -> Evaluator:
    number_of = _compile(node.number, columns)
    return lambda row, parameters: parameters[number_of(row, parameters) - 1]


_COMPILERS: dict[type[exp.Expr], Callable[[Any, Mapping[str, int]], Evaluator]] = {
    exp.Column: lambda node, columns: column(columns[node.name]),
    exp.Parameter: lambda node, _: parameter(PARAMETER.of(node) - 1),
    CellValue: lambda node, columns: column(columns[node.name]),
    ChosenParameter: _compile_chosen_parameter,
    exp.And: _compile_connector,
    exp.Or: _compile_connector,
    exp.Not: _compile_not,
    **dict.fromkeys(_OPERATORS, _compile_comparison),
    exp.NullSafeEQ: _compile_null_safe,
    exp.NullSafeNEQ: _compile_null_safe,
    exp.Is: _compile_is_null,
    exp.In: _compile_in,
    exp.Case: _compile_case,
    exp.Coalesce: _compile_coalesce,
    exp.Cast: _compile_cast,
}
