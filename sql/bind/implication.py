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

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, column, conjuncts_of, constant_of, disjuncts_of, is_constant, type_of
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.relational import Quantified
from dsdb.sql.bind.rewriting import is_volatile, rewritten
from dsdb.sql.bind.scalars.evaluate import compile_scalar, is_evaluable
from dsdb.sql.bind.scalars.overloads import is_null_with
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.trees import copy_of, find_all, walk
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum, Kind

MIRRORED: dict[type[exp.Expr], type[exp.Expr]] = {exp.EQ: exp.EQ, exp.LT: exp.GT, exp.LTE: exp.GTE, exp.GT: exp.LT, exp.GTE: exp.LTE}
"""Each comparison with its operands swapped."""
_INCLUSIVE: dict[type[exp.Expr], type[exp.Expr]] = {exp.LT: exp.LTE, exp.LTE: exp.LTE, exp.GT: exp.GTE, exp.GTE: exp.GTE}
_COMPARED = (*MIRRORED, exp.NEQ, exp.NullSafeEQ, exp.NullSafeNEQ, exp.In, exp.Is, exp.Not, exp.And, exp.Or)
"""Nodes that treat equal values alike.  Others may tell 1.5 from 1.50."""


class _Comparison(NamedTuple):
    """`subject operator value`; EQ with several values is IN."""

    subject: exp.Expr
    operator: type[exp.Expr]
    values: Sequence[Datum]


def follows(condition: exp.Expr, given: Sequence[exp.Expr]) -> bool:
    """Return whether a bound condition is true for each row for which the given ones are."""
    match condition:
        case exp.And():
            return follows(condition.this, given) and follows(condition.expression, given)
        case exp.Or() if follows(condition.this, given) or follows(condition.expression, given):
            return True
    return any(_entails(known, condition) for known in given)


def _entails(known: exp.Expr, condition: exp.Expr) -> bool:
    if is_same(known, condition):
        return True
    match known:
        case exp.And():
            return _entails(known.this, condition) or _entails(known.expression, condition)
        case exp.Or():
            return _entails(known.this, condition) and _entails(known.expression, condition)
    if isinstance(condition, exp.Not) and isinstance(condition.this, exp.Is) and isinstance(condition.this.expression, exp.Null):
        return rejects_null(known, lambda node: is_same(node, condition.this.this))
    return any(_passes(comparison, condition) for comparison in _comparisons(known))


def rejects_null(condition: exp.Expr, is_subject: Callable[[exp.Expr], bool]) -> bool:
    """Tell whether a condition is never true if some parts of it, the subjects, are NULL."""
    match condition:
        case exp.And():
            return any(rejects_null(each, is_subject) for each in conjuncts_of(condition))
        case exp.Or():
            return all(rejects_null(each, is_subject) for each in disjuncts_of(condition))
        case exp.Not(this=exp.Is()):
            return is_null_with(condition.this.this, is_subject)
        case Quantified() if condition.is_in:
            return is_null_with(condition.this, is_subject)
    return is_null_with(condition.expressions[0] if call_of(condition) == "=ANY(any,anyarray)" else condition, is_subject)


def _comparisons(node: exp.Expr) -> Iterator[_Comparison]:
    """Read a comparison with constants."""
    if isinstance(node, exp.In) and node.expressions and all(map(is_constant, node.expressions)):
        yield _Comparison(node.this, exp.EQ, [constant_of(item) for item in node.expressions])
    elif isinstance(node, exp.NullSafeEQ) and is_constant(node.expression) and constant_of(node.expression) is not None:
        yield _Comparison(node.this, exp.EQ, [constant_of(node.expression)])
    elif type(node) in MIRRORED and is_constant(node.expression):
        yield _Comparison(node.this, type(node), [constant_of(node.expression)])
    elif type(node) in MIRRORED and is_constant(node.this):
        yield _Comparison(node.expression, MIRRORED[type(node)], [constant_of(node.this)])
    elif isinstance(node, exp.Not) and type_of(node.this) == BOOL:
        yield _Comparison(node.this, exp.EQ, [False])
    elif type_of(node) == BOOL:
        yield _Comparison(node, exp.EQ, [True])


def _passes(known: _Comparison, condition: exp.Expr) -> bool:
    """Return whether all values of the subject that pass a comparison also pass a condition."""
    if known.operator is not exp.EQ:
        wanted = next((each for each in _comparisons(condition) if is_same(each.subject, known.subject)), None)
        if wanted is None or _INCLUSIVE.get(wanted.operator) is not _INCLUSIVE[known.operator]:
            return False
        if known.operator is not _INCLUSIVE[known.operator]:
            # x > 5 has x > 5, but 5 itself does not pass.
            condition = _INCLUSIVE[type(condition)](**copy_of(condition).args)
    subject = column("x", type_of(known.subject), nullable=True)
    tested = copy_of(rewritten(condition, lambda node: copy_of(subject) if is_same(node, known.subject) else None))
    for found in find_all(tested, exp.Column):
        if found.name != "x" or not (found.parent is None or isinstance(found.parent, _COMPARED)):
            return False
    # The answer must hold for every run and every row.
    if not is_evaluable(tested) or any(isinstance(node, exp.Parameter) or is_volatile(node) for node in walk(tested)):
        return False
    try:
        test = compile_scalar(tested, {"x": 0})
        return all(test((_stored(value, type_of(known.subject)),), ()) is True for value in known.values if value is not None)
    except SqlError:
        return False


def _stored(value: Datum, type_: SqlType) -> Datum:
    """Return a constant as a column of a type has it, with which it can be compared."""
    return Decimal(value) if type_.kind is Kind.DECIMAL and isinstance(value, int) else value
