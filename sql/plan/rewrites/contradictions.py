"""The rules that find conditions which no row satisfies, and the queries that have no rows because of them."""

import operator
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, TypeAlias

from sqlglot import exp

from dsdb.sql.bind.bound import balanced, conjuncts_of, constant, constant_of, disjuncts_of, has_value, type_of
from dsdb.sql.bind.implication import MIRRORED
from dsdb.sql.bind.queries.outer_aggregates import is_grouped
from dsdb.sql.bind.relational import Compound, Derived, JoinSide, Relational, Select, SetOperator, TableInput, ValuesList
from dsdb.sql.bind.rewriting import columns_in, has_effects, has_volatile
from dsdb.sql.bind.scalars.evaluate import compile_scalar, pair_key
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.rewrites.context import Context, changed, group_columns, preserved_items
from dsdb.sql.types.key_forms import keeps_order
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum

BRANCHES_MAX = 4
"""Longest OR whose branches are ruled out.  Each combination of remaining branches has its own plan."""
VALUES_MAX = 16
"""Longest IN that is compared with other conditions, which each run of the plan repeats."""

_COMPARE: Mapping[type[exp.Expr], Callable[[Any, Any], bool]] = {
    exp.EQ: operator.eq,
    exp.NEQ: operator.ne,
    exp.LT: operator.lt,
    exp.LTE: operator.le,
    exp.GT: operator.gt,
    exp.GTE: operator.ge,
}
_Value: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Any]


class _Test(NamedTuple):
    """`subject class_ operand`, for one of some known operands.  The class `Is` stands for IS NULL, and `Not` for IS NOT NULL.

    column: the name of the subject's column, and the subject's type if that compares by a key.
    """

    column: tuple[str, SqlType | None]
    subject: exp.Expr
    class_: type[exp.Expr]
    operands: Sequence[exp.Expr]


def rule_out_contradictions(node: Relational, context: Context) -> Relational:
    """Replace tests of a column that cannot all hold by FALSE, and remove the branches of an OR that other conditions exclude.

    WHERE a < $1 AND a > $2                                      ─▶   WHERE false       for runs in which $1 ≤ $2
    WHERE status = 'open' AND (status = 'lost' OR id = 7)        ─▶   WHERE status = 'open' AND id = 7
    """
    node = context.with_conditions(node, partial(_possible, given=(), context=context))
    if not isinstance(node, Select) or node.where is None:
        return node
    tables = [item for item in preserved_items(node) if isinstance(item, TableInput)]
    given = [test for table in tables for each in context.sources[table.name].filters if (test := _test_of(each, context))]
    where = changed(node.where, partial(_possible, given=given, context=context)) if given else node.where
    return node if where is node.where else replace(node, where=where)


def _possible(conditions: list[exp.Expr], given: Sequence[_Test], context: Context) -> list[exp.Expr]:
    """Return conjuncts without their impossible parts.  given: tests that all rows have passed before."""
    if len(conditions) == 1 and not given and not isinstance(conditions[0], exp.Or):
        return conditions
    own = [_test_of(each, context) for each in conditions]
    tests = [*given, *filter(None, own)]
    for name in dict.fromkeys(test.column for test in own if test):
        if _contradict([test for test in tests if test.column == name], context) and not any(map(has_volatile, conditions)):
            return [constant(False, BOOL)]
    others = [each for each, test in zip(conditions, own) if test is None]
    left = [_possible_branches(each, tests, context) for each in others]
    if all(new is old for new, old in zip(left, others)):
        return conditions
    if any(map(_is_false, left)) and not any(map(has_volatile, conditions)):
        return [constant(False, BOOL)]
    # The tests come first, because they take over from a branch that was a guard: (a = 0 OR 1 / a > 1) AND a > 0.
    return [*[each for each, test in zip(conditions, own) if test], *[part for each in left for part in conjuncts_of(each)]]


def _possible_branches(condition: exp.Expr, given: Sequence[_Test], context: Context) -> exp.Expr:
    if not isinstance(condition, exp.Or) or len(old := disjuncts_of(condition)) > BRANCHES_MAX or has_volatile(condition):
        return condition
    new = [changed(each, partial(_possible, given=given, context=context)) for each in old]
    if all(one is other for one, other in zip(new, old)):
        return condition
    kept = [copy_of(each) for each in new if each is not None and not _is_false(each)]
    return balanced(exp.Or, kept) if kept else constant(False, BOOL)


def _test_of(condition: exp.Expr, context: Context) -> _Test | None:
    """Read a condition in the normal form as a test; None if it is another."""

    def test(subject: exp.Expr, class_: type[exp.Expr], *operands: exp.Expr) -> _Test | None:
        named = subject
        while isinstance(named, exp.Cast) and keeps_order(type_of(named.this), type_of(named)):
            named = named.this
        if not isinstance(named, exp.Column) or not all(map(context.knows, operands)):
            return None
        has_key = comparison_key(type_of(subject)) is not None
        if not has_key and any(pair_key(subject, each) for each in operands):
            return None
        return _Test((named.name, type_of(subject) if has_key else None), subject, class_, operands)

    match condition:
        case exp.Column():
            return test(condition, exp.EQ, constant(True, BOOL))
        case exp.Not(this=exp.Column()):
            return test(condition.this, exp.EQ, constant(False, BOOL))
        case exp.Is() if not type_of(condition.this).is_row:
            return test(condition.this, exp.Is)
        case exp.Not(this=exp.Is()) if not type_of(condition.this.this).is_row:
            return test(condition.this.this, exp.Not)
        case exp.In() if len(condition.expressions) <= VALUES_MAX:
            return test(condition.this, exp.EQ, *condition.expressions)
    if (class_ := type(condition)) not in _COMPARE:
        return None
    return test(condition.this, class_, condition.expression) or test(condition.expression, MIRRORED.get(class_, class_), condition.this)


def _contradict(tests: Sequence[_Test], context: Context) -> bool:
    """Tell whether no value passes all tests of a column in this run, and assume the same of later runs."""
    nulls = sum(test.class_ is exp.Is for test in tests)
    if nulls:
        return nulls < len(tests)
    tests = [test for test in tests if test.operands]
    classes = {test.class_ for test in tests}
    if len(tests) < 2 or not (exp.EQ in classes or (classes & {exp.LT, exp.LTE} and classes & {exp.GT, exp.GTE})):
        return False
    key = comparison_key(type_of(tests[0].subject))
    compiled = [(test.class_, [compile_scalar(each, {}) for each in test.operands]) for test in tests]
    return context.assumptions.observe(partial(_are_exclusive, compiled, key)) is True


def _are_exclusive(tests: Sequence[tuple[type[exp.Expr], Sequence[_Value]]], key: Any, parameters: Sequence[Datum]) -> bool:
    known = []
    for class_, operands in tests:
        values = [value for operand in operands if (value := operand((), parameters)) is not None]
        if not values:
            return True
        known.append((class_, values if key is None else list(map(key, values))))
    for class_, candidates in known:
        if class_ is exp.EQ:
            return not any(all(any(_COMPARE[other](each, value) for value in values) for other, values in known) for each in candidates)
    for lower, (least,) in known:
        for upper, (most,) in known if lower in (exp.GT, exp.GTE) else ():
            if upper in (exp.LT, exp.LTE) and (least > most if (lower, upper) == (exp.GTE, exp.LTE) else least >= most):
                return True
    return False


def remove_empty_joins(node: Relational, context: Context) -> Relational:
    """Replace a FROM that can have no rows by an empty list.  Neither executor then reads its tables.

    FROM a JOIN (SELECT … FROM b WHERE false) v ON …     ─▶   FROM (no rows)
    """
    if not isinstance(node, Select) or node.first is None or node.locks or not _reads_nothing(node, context):
        return node
    rows, rest = node.only_rows(()), replace(node, first=None, joins=(), where=None)
    if has_volatile(rows) or has_effects(rows):
        return node
    types = context.types if node.is_star else {name: type_of(each) for name, each in columns_in([rest]).items()}
    columns = {name: types[name] for name in node.item_columns if name in types}
    if node.is_star and len(columns) < len(node.item_columns):
        return node
    name = context.new_name("none")
    columns = columns or {f"{name}_column": BOOL}
    return replace(rest, first=ValuesList((), name, tuple(columns), tuple(columns.values())))


def _reads_nothing(select: Select, context: Context) -> bool:
    """Tell whether no row of a SELECT's FROM passes its conditions."""
    preserved = preserved_items(select)
    conditions = [select.where, *[on for item, side, on in select.joins if side is JoinSide.INNER and item in preserved]]
    if any(_is_false(part) for each in conditions for part in conjuncts_of(each)):
        return True
    return any(_is_empty(item, context) for item in preserved)


def _is_empty(node: Relational, context: Context) -> bool:
    match node:
        case TableInput():
            source = context.sources[node.name]
            return any(map(_is_false, [*conjuncts_of(source.policy), *source.filters]))
        case ValuesList():
            return not node.rows
        case Derived():
            return _is_empty(node.query, context)
        case Select():
            # Without keys, or with grouping sets, even no rows make a group.
            return (bool(group_columns(node)) or not is_grouped(node)) and _reads_nothing(node, context)
        case Compound(operator=SetOperator.UNION):
            return _is_empty(node.left, context) and _is_empty(node.right, context)
        case Compound():
            return _is_empty(node.left, context) or (node.operator is SetOperator.INTERSECT and _is_empty(node.right, context))
    return False


def _is_false(condition: exp.Expr) -> bool:
    return has_value(condition) and constant_of(condition) is not True
