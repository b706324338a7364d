"""Decides whether a condition follows from others: then a partial index has all rows that satisfy them.

    query                        partial index                              every such row has an entry, because
    WHERE status = 'new'         WHERE status IN ('new', 'open')            the value passes
    WHERE email = $1             WHERE email IS NOT NULL                    a comparison with NULL is not true
    WHERE age > 40               WHERE age > 30                             the bound passes

PostgreSQL uses the same rules (`predtest.c`).

Invariants:
- A condition that does not follow is never said to.  Of those that do, some are not recognised.
"""

from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple

from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import compile_scalar, is_evaluable
from dsdb.sql.ir.properties import has_total, is_null_with, is_same, is_volatile
from dsdb.sql.ir.relational import Quantified, Select, SubQuery, SubQueryKind
from dsdb.sql.ir.rewriting import column_names, nodes_in, rewritten
from dsdb.sql.ir.scalars import (
    MIRRORED,
    And,
    Comparator,
    Comparison,
    InList,
    IsNull,
    Not,
    Or,
    Parameter,
    Scalar,
    call_of,
    column,
    comparator_of,
    comparison,
    conjuncts_of,
    constant_of,
    disjuncts_of,
    is_constant,
)
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum, Kind

_INCLUSIVE = {Comparator.LT: Comparator.LE, Comparator.LE: Comparator.LE, Comparator.GT: Comparator.GE, Comparator.GE: Comparator.GE}
_COMPARED = (Comparison, InList, IsNull, Not, And, Or)
"""Nodes that treat equal values alike.  Others may tell 1.5 from 1.50."""


class _Comparison(NamedTuple):
    """`subject operator value`; EQ with several values is IN."""

    subject: Scalar
    operator: Comparator
    values: Sequence[Datum]


def follows(condition: Scalar, given: Sequence[Scalar]) -> bool:
    """Return whether a bound condition is true for each row for which the given ones are."""
    match condition:
        case And():
            return all(follows(each, given) for each in condition.operands)
        case Or() if any(follows(each, given) for each in condition.operands):
            return True
    return any(_entails(known, condition) for known in given)


def _entails(known: Scalar, condition: Scalar) -> bool:
    if is_same(known, condition):
        return True
    match known:
        case And():
            return any(_entails(each, condition) for each in known.operands)
        case Or():
            return all(_entails(each, condition) for each in known.operands)
    if isinstance(condition, Not) and isinstance(test := condition.operands[0], IsNull):
        return rejects_null(known, lambda node: is_same(node, test.operands[0]))
    return any(_passes(each, condition) for each in _comparisons(known))


def rejects_null(condition: Scalar, is_subject: Callable[[Scalar], bool]) -> bool:
    """Tell whether a condition is never true if some parts of it, the subjects, are NULL."""
    match condition:
        case And():
            return any(rejects_null(each, is_subject) for each in conjuncts_of(condition))
        case Or():
            return all(rejects_null(each, is_subject) for each in disjuncts_of(condition))
        case Not(operands=(IsNull() as test,)):
            return is_null_with(test.operands[0], is_subject)
        case SubQuery(kind=SubQueryKind.EXISTS, query=Select() as query) if query.where is not None and not has_total(query):
            return rejects_null(query.where, is_subject)
        case Quantified() if condition.is_in:
            return is_null_with(condition.operands[0], is_subject)
    return is_null_with(condition.operands[0] if call_of(condition) == "=ANY(any,anyarray)" else condition, is_subject)


def _comparisons(node: Scalar) -> Iterator[_Comparison]:
    """Read a comparison with constants."""
    operator, (first, *others) = comparator_of(node), node.operands or (node,)
    if isinstance(node, InList) and all(map(is_constant, others)):
        yield _Comparison(first, Comparator.EQ, list(map(constant_of, others)))
    elif operator is Comparator.NOT_DISTINCT and is_constant(others[0]) and constant_of(others[0]) is not None:
        yield _Comparison(first, Comparator.EQ, [constant_of(others[0])])
    elif operator is not None and operator in MIRRORED and is_constant(others[0]):
        yield _Comparison(first, operator, [constant_of(others[0])])
    elif operator is not None and operator in MIRRORED and is_constant(first):
        yield _Comparison(others[0], MIRRORED[operator], [constant_of(first)])
    elif isinstance(node, Not):
        yield _Comparison(first, Comparator.EQ, [False])
    elif node.type == BOOL:
        yield _Comparison(node, Comparator.EQ, [True])


def _passes(known: _Comparison, condition: Scalar) -> bool:
    """Return whether all values of the subject that pass a comparison also pass a condition."""
    if known.operator is not Comparator.EQ:
        wanted = next((each for each in _comparisons(condition) if is_same(each.subject, known.subject)), None)
        if wanted is None or _INCLUSIVE.get(wanted.operator) is not _INCLUSIVE[known.operator]:
            return False
        if known.operator is not _INCLUSIVE[known.operator]:
            # x > 5 has x > 5, but 5 itself does not pass.
            assert isinstance(condition, Comparison), condition
            condition = comparison(_INCLUSIVE[condition.operator], *condition.operands)
    subject = column("x", known.subject.type, nullable=True)
    tested = rewritten(condition, lambda node: subject if is_same(node, known.subject) else None)
    nodes = nodes_in(tested)
    if column_names([tested]) - {"x"} or any(subject in node.operands for node in nodes if not isinstance(node, _COMPARED)):
        return False
    # The answer must hold for every run and every row.
    if not is_evaluable(tested) or any(isinstance(node, Parameter) or is_volatile(node) for node in nodes):
        return False
    try:
        test = compile_scalar(tested, {"x": 0})
        return all(test((_stored(value, known.subject.type),), ()) is True for value in known.values if value is not None)
    except SqlError:
        return False


def _stored(value: Datum, type_: SqlType) -> Datum:
    """Return a constant as a column of a type has it, with which it can be compared."""
    return Decimal(value) if type_.kind is Kind.DECIMAL and isinstance(value, int) else value
