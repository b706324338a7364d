"""The rules that find conditions which no row satisfies, and the queries that have no rows because of them."""

import operator
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import has_total, has_unseen_spellings, has_volatile, is_same
from dsdb.sql.ir.relational import (
    Compound,
    Derived,
    JoinSide,
    Quantified,
    Relational,
    Select,
    SetOperator,
    SubQuery,
    SubQueryKind,
    TableInput,
    ValuesList,
)
from dsdb.sql.ir.rewriting import column_names, columns_in, with_columns
from dsdb.sql.ir.scalars import (
    MIRRORED,
    Cast,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    InList,
    IsNull,
    Not,
    Or,
    Scalar,
    conjuncts_of,
    connected,
    constant,
    disjuncts_of,
)
from dsdb.sql.plan.rewrites.context import Context, changed, have_one_equality, preserved_items
from dsdb.sql.types.key_forms import keeps_order
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum

BRANCHES_MAX = 4
"""Longest OR whose branches are ruled out.  Each combination of remaining branches has its own plan."""
VALUES_MAX = 16
"""Longest IN that is compared with other conditions, which each run of the plan repeats."""

_COMPARE: Mapping[Comparator, Callable[[Any, Any], bool]] = {
    Comparator.EQ: operator.eq,
    Comparator.NE: operator.ne,
    Comparator.LT: operator.lt,
    Comparator.LE: operator.le,
    Comparator.GT: operator.gt,
    Comparator.GE: operator.ge,
}
_Value: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Any]


class _Test(NamedTuple):
    """`subject comparator operand`, for one of some known operands.  NOT_DISTINCT without any is IS NULL, and DISTINCT is IS NOT NULL.

    column: the name of the subject's column, and the subject's type if that compares by a key.
    """

    column: tuple[str, SqlType | None]
    subject: Scalar
    comparator: Comparator
    operands: Sequence[Scalar]


def rule_out_contradictions(node: Relational, context: Context) -> Relational:
    """Replace tests of a column that cannot all hold by FALSE, and remove the branches of an OR that other conditions exclude.

    WHERE a < $1 AND a > $2                                      ─▶   WHERE false       for runs in which $1 ≤ $2
    WHERE status = 'open' AND (status = 'lost' OR id = 7)        ─▶   WHERE status = 'open' AND id = 7
    WHERE status = 'open' AND status LIKE 'f%'                   ─▶   WHERE false
    """
    node = context.with_conditions(node, partial(_possible, given=(), context=context))
    if not isinstance(node, Select) or node.where is None:
        return node
    tables = [item for item in preserved_items(node) if isinstance(item, TableInput)]
    given = [test for table in tables for each in context.sources[table.name].filters if (test := _test_of(each, context))]
    where = changed(node.where, partial(_possible, given=given, context=context)) if given else node.where
    return node if where is node.where else replace(node, where=where)


def _possible(conditions: list[Scalar], given: Sequence[_Test], context: Context) -> list[Scalar]:
    """Return conjuncts without their impossible parts.  given: tests that all rows have passed before."""
    if len(conditions) == 1 and not given and not isinstance(conditions[0], Or):
        return conditions
    own = [_test_of(each, context) for each in conditions]
    tests = [*given, *filter(None, own)]
    for name in dict.fromkeys(test.column for test in own if test):
        if _contradict([test for test in tests if test.column == name], context) and not any(map(has_volatile, conditions)):
            return [constant(False, BOOL)]
    others = [each for each, test in zip(conditions, own) if test is None]
    left = [constant(False, BOOL) if _rejects_pinned(each, tests, context) else _possible_branches(each, tests, context) for each in others]
    if all(new is old for new, old in zip(left, others)):
        return conditions
    if any(map(_is_false, left)) and not any(map(has_volatile, conditions)):
        return [constant(False, BOOL)]
    # The tests come first, because they take over from a branch that was a guard: (a = 0 OR 1 / a > 1) AND a > 0.
    return [*[each for each, test in zip(conditions, own) if test], *[part for each in left for part in conjuncts_of(each)]]


def _rejects_pinned(condition: Scalar, tests: Sequence[_Test], context: Context) -> bool:
    """Tell whether a condition on one column fails for all values that a test allows in this run, and assume the same of later runs."""
    pinning = [test for test in tests if test.comparator is Comparator.EQ and _gives_datums(test)]
    names = column_names([condition]) if pinning else ()
    pinned = next((test for test in pinning if names == {test.column[0]}), None)
    if pinned is None or not context.knows(with_columns(condition, {pinned.column[0]: pinned.operands[0]})):
        return False
    passes, values = compile_scalar(condition, {pinned.column[0]: 0}), [compile_scalar(each, {}) for each in pinned.operands]

    def rejects_all(parameters: Sequence[Datum]) -> bool:
        return not any(passes((datum,), parameters) for value in values if (datum := value((), parameters)) is not None)

    return context.assumptions.observe(rejects_all) is True


def _gives_datums(test: _Test) -> bool:
    """Tell whether the rows that equal an operand of a test have the very datum of that operand."""
    type_ = test.subject.type
    is_plain = isinstance(test.subject, ColumnRef) and not (type_.has_spellings or has_unseen_spellings(type_))
    return is_plain and all(have_one_equality(type_, each.type) for each in test.operands)


def _possible_branches(condition: Scalar, given: Sequence[_Test], context: Context) -> Scalar:
    if not isinstance(condition, Or) or len(old := disjuncts_of(condition)) > BRANCHES_MAX or has_volatile(condition):
        return condition
    new = [changed(each, partial(_possible, given=given, context=context)) for each in old]
    if all(one is other for one, other in zip(new, old)):
        return condition
    kept = [each for each in new if each is not None and not _is_false(each)]
    return connected(Or, kept) if kept else constant(False, BOOL)


def _test_of(condition: Scalar, context: Context) -> _Test | None:
    """Read a condition in the normal form as a test; None if it is another."""

    def test(subject: Scalar, comparator: Comparator, *operands: Scalar) -> _Test | None:
        named = subject
        while isinstance(named, Cast) and keeps_order(named.operands[0].type, named.type):
            named = named.operands[0]
        if not isinstance(named, ColumnRef) or not all(map(context.knows, operands)):
            return None
        has_key = comparison_key(subject.type) is not None
        if not has_key and any(comparison_key(each.type) for each in operands):
            return None
        return _Test((named.name, subject.type if has_key else None), subject, comparator, operands)

    match condition:
        case Comparison(operator=comparator, operands=(left, right)) if comparator in _COMPARE:
            return test(left, comparator, right) or test(right, MIRRORED.get(comparator, comparator), left)
        case ColumnRef():
            return test(condition, Comparator.EQ, constant(True, BOOL))
        case Not(operands=(ColumnRef() as subject,)):
            return test(subject, Comparator.EQ, constant(False, BOOL))
        case IsNull(operands=(tested,)) if not tested.type.is_row:
            return test(tested, Comparator.NOT_DISTINCT)
        case Not(operands=(IsNull(operands=(tested,)),)) if not tested.type.is_row:
            return test(tested, Comparator.DISTINCT)
        case InList(operands=(tested, *items)) if len(items) <= VALUES_MAX:
            return test(tested, Comparator.EQ, *items)
        case Or() if len(branches := disjuncts_of(condition)) <= VALUES_MAX:
            return _as_one_list([_test_of(each, context) for each in branches])
    return None


def _as_one_list(branches: Sequence[_Test | None]) -> _Test | None:
    """Return the test for an OR of equalities and lists, as in `a = 1 OR a IN (2, 3)`; None unless all have the same subject."""
    first, operands = branches[0], list[Scalar]()
    for each in branches:
        if first is None or each is None or each.comparator is not Comparator.EQ or not is_same(each.subject, first.subject):
            return None
        operands += each.operands
    return first._replace(operands=operands) if first and len(operands) <= VALUES_MAX else None


def _contradict(tests: Sequence[_Test], context: Context) -> bool:
    """Tell whether no value passes all tests of a column in this run, and assume the same of later runs."""
    nulls = sum(test.comparator is Comparator.NOT_DISTINCT for test in tests)
    if nulls:
        return nulls < len(tests)
    tests = [test for test in tests if test.operands]
    used = {test.comparator for test in tests}
    if len(tests) < 2 or not (Comparator.EQ in used or (used & {Comparator.LT, Comparator.LE} and used & {Comparator.GT, Comparator.GE})):
        return False
    key = comparison_key(tests[0].subject.type)
    compiled = [(test.comparator, [compile_scalar(each, {}) for each in test.operands]) for test in tests]
    return context.assumptions.observe(partial(_are_exclusive, compiled, key)) is True


def _are_exclusive(tests: Sequence[tuple[Comparator, Sequence[_Value]]], key: Any, parameters: Sequence[Datum]) -> bool:
    known = []
    for comparator, operands in tests:
        values = [value for operand in operands if (value := operand((), parameters)) is not None]
        if not values:
            return True
        known.append((comparator, values if key is None else list(map(key, values))))
    for comparator, candidates in known:
        if comparator is Comparator.EQ:
            return not any(all(any(_COMPARE[other](each, value) for value in values) for other, values in known) for each in candidates)
    for lower, (least,) in known:
        for upper, (most,) in known if lower in (Comparator.GT, Comparator.GE) else ():
            if upper in (Comparator.LT, Comparator.LE) and (
                least > most if (lower, upper) == (Comparator.GE, Comparator.LE) else least >= most
            ):
                return True
    return False


def remove_empty_joins(node: Relational, context: Context) -> Relational:
    """Replace a FROM that can have no rows by an empty list.  Neither executor then reads its tables.

    FROM a JOIN (SELECT … FROM b WHERE false) v ON …       ─▶   FROM (no rows)
    FROM a WHERE x IN (SELECT … FROM b WHERE false)        ─▶   FROM (no rows)
    """
    if not isinstance(node, Select) or node.first is None or node.locks or not _reads_nothing(node, context):
        return node
    rows, rest = node.only_rows(()), replace(node, first=None, joins=(), where=None)
    if context.reaches_effects(rows):
        return node
    types = context.types if node.is_star else {name: each.type for name, each in columns_in([rest]).items()}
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
    if any(_is_false(part) or _searches_nothing(part, context) for each in conditions for part in conjuncts_of(each)):
        return True
    return any(_is_empty(item, context) for item in preserved)


def _searches_nothing(condition: Scalar, context: Context) -> bool:
    """Tell whether a condition is an EXISTS or IN whose query has no rows."""
    if isinstance(condition, Quantified):
        return condition.is_in and _is_empty(condition.rows.query, context)
    return isinstance(condition, SubQuery) and condition.kind is SubQueryKind.EXISTS and _is_empty(condition.query, context)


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
            return not has_total(node) and _reads_nothing(node, context)
        case Compound(operator=SetOperator.UNION):
            return _is_empty(node.left, context) and _is_empty(node.right, context)
        case Compound():
            return _is_empty(node.left, context) or (node.operator is SetOperator.INTERSECT and _is_empty(node.right, context))
    return False


def _is_false(condition: Scalar) -> bool:
    return isinstance(condition, Constant) and condition.value is not True
