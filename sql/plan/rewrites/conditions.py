"""The rules that simplify conditions where they stand."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from sqlglot import exp

from dsdb.sql.bind.bound import (
    arguments_of,
    balanced,
    branches_of,
    case_of,
    conjunction,
    conjuncts_of,
    constant,
    constant_of,
    disjuncts_of,
    else_of,
    has_value,
    is_typed,
    mark,
    nullable_of,
    type_of,
)
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.relational import Relational, Select, SubQuery, TableInput
from dsdb.sql.bind.rewriting import column_names, has_query, has_volatile, rewritten
from dsdb.sql.bind.scalars.conditions import negated
from dsdb.sql.bind.scalars.evaluate import compile_scalar
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.rewrites.context import Context, changed
from dsdb.sql.types.sql_type import BOOL

BRANCHES_MAX = 64
"""Longest OR, in branches, from which conditions are derived."""
_PAIRS: Sequence[tuple[type[exp.Expr], type[exp.Expr]]] = (
    (exp.EQ, exp.NEQ),
    (exp.LT, exp.GTE),
    (exp.GT, exp.LTE),
    (exp.NullSafeEQ, exp.NullSafeNEQ),
)
_OPPOSITES = dict([*_PAIRS, *[(other, one) for one, other in _PAIRS]])


def fold_known_values(node: Relational, context: Context) -> Relational:
    """Decide the parts of conditions that have no column: of constants, parameters and stable calls.  The rest may then use an index.

    WHERE $1 IS NULL OR user_id = $1     ─▶   WHERE user_id = $1          for runs in which $1 is not NULL
    WHERE user_id = coalesce($1, user_id)     the same
    """

    def fold(conditions: list[exp.Expr]) -> list[exp.Expr]:
        kept = _decided(conditions, context, decisive=False)
        return [part for each in kept for part in conjuncts_of(each)]

    if isinstance(node, TableInput) and (source := context.sources[node.name]).policy is not None:
        source.policy = changed(source.policy, fold)
    return context.with_conditions(node, fold)


def _decided(operands: Sequence[exp.Expr], context: Context, *, decisive: bool) -> list[exp.Expr]:
    """Fold the operands of AND, or of OR if true is decisive.  Return those that still count."""
    kept = []
    for operand in operands:
        folded = _folded(operand, context)
        if has_value(folded) and constant_of(folded) is decisive:
            return [folded]
        if not has_value(folded) or constant_of(folded) is None:
            kept.append(folded)
    return kept


def _folded(condition: exp.Expr, context: Context) -> exp.Expr:
    def fold(node: exp.Expr) -> exp.Expr | None:
        if has_value(node) or isinstance(node, SubQuery | exp.Column):
            return node
        if is_typed(node) and type_of(node) == BOOL and context.knows(node):
            value = compile_scalar(node, {})
            # The tuple tells NULL from a failure.
            found = context.assumptions.observe(lambda parameters: (value((), parameters),))
            return node if found is None else constant(found[0], BOOL)
        if isinstance(node, exp.And | exp.Or):
            is_or = isinstance(node, exp.Or)
            old = disjuncts_of(node) if is_or else conjuncts_of(node)
            new = _decided(old, context, decisive=is_or)
            if len(new) == len(old) and all(one is other for one, other in zip(new, old)):
                return node
            return balanced(exp.Or if is_or else exp.And, list(map(copy_of, new))) if new else constant(not is_or, BOOL)
        chosen = (
            _of_case(node, context)
            if isinstance(node, exp.Case)
            else _of_coalesce(node, context)
            if isinstance(node, exp.Coalesce)
            else None
        )
        return copy_of(_folded(chosen, context)) if chosen is not None and type_of(chosen) == type_of(node) else None

    return rewritten(condition, fold)


def _of_case(node: exp.Expr, context: Context) -> exp.Expr | None:
    """Return what is left of a CASE whose first condition is known; None for another."""
    (when, value), *others = branches_of(node)
    if not (has_value(when) or context.knows(when)) or not has_value(when := _folded(when, context)):
        return None
    if constant_of(when):
        return value
    rest = [(copy_of(condition), copy_of(result)) for condition, result in others]
    return case_of(rest, copy_of(else_of(node)), type_of(node)) if rest else else_of(node)


def _of_coalesce(node: exp.Expr, context: Context) -> exp.Expr | None:
    """Return the operand that a COALESCE of a known value and a column gives; None for another."""
    first, *others = arguments_of(node)
    if len(others) != 1 or not context.knows(first) or context.knows(node):
        return None
    value = compile_scalar(first, {})
    is_null = context.assumptions.observe(lambda parameters: value((), parameters) is None)
    return None if is_null is None else others[0] if is_null else first


def normalise_conditions(node: Relational, context: Context) -> Relational:
    """Move NOT down to the comparisons, and write each test of a boolean in one way.

    WHERE NOT (id < 5 OR done = true)     ─▶   WHERE id >= 5 AND NOT done
    """
    return context.with_conditions(node, lambda conditions: [part for each in conditions for part in conjuncts_of(normal_form(each))])


def normal_form(node: exp.Expr, *, is_negated: bool = False) -> exp.Expr:
    """Return a condition that is true exactly if a node is true, or if it is false.  It may be false where the node is NULL."""
    if isinstance(node, exp.Not):
        inner = normal_form(node.this, is_negated=not is_negated)
        return node if not is_negated and isinstance(inner, exp.Not) and inner == node else inner
    if isinstance(node, exp.And | exp.Or):
        old = conjuncts_of(node) if isinstance(node, exp.And) else disjuncts_of(node)
        new = [normal_form(each, is_negated=is_negated) for each in old]
        if all(one is other for one, other in zip(new, old)):
            return node
        return balanced(exp.And if isinstance(node, exp.And) != is_negated else exp.Or, list(map(copy_of, new)))
    if type(node) not in _OPPOSITES:
        return negated(copy_of(node)) if is_negated else node
    class_ = _OPPOSITES[type(node)] if is_negated else type(node)
    for subject, other in ((node.this, node.expression), (node.expression, node.this)):
        if has_value(other) and constant_of(other) is not None:
            class_ = exp.EQ if class_ is exp.NullSafeEQ else class_
            if class_ in (exp.EQ, exp.NEQ) and type_of(subject) == BOOL and not has_value(subject):
                return normal_form(subject, is_negated=constant_of(other) is (class_ is exp.NEQ))
    if class_ is type(node):
        return node
    is_nullable = nullable_of(node.this) or nullable_of(node.expression)
    return mark(class_(this=copy_of(node.this), expression=copy_of(node.expression)), BOOL, nullable=is_nullable)


def derive_from_disjunctions(node: Relational, context: Context) -> Relational:
    """Add the conditions that follow from an OR and that can filter one item or join two.  The OR stays.

    (a.k = b.k AND b.x = 1 AND a.y < 5) OR (a.k = b.k AND b.x = 2)   ─▶   a.k = b.k AND (b.x = 1 OR b.x = 2) AND …
    """
    if not isinstance(node, Select) or node.where is None:
        return node
    items = [frozenset(item.columns) for item in node.items]
    where = changed(node.where, lambda conditions: [*conditions, *[more for each in conditions for more in _derived(each, items)]])
    return node if where is node.where else replace(node, where=where)


def _derived(condition: exp.Expr, items: Sequence[frozenset[str]]) -> Iterator[exp.Expr]:
    if not 2 <= len(branches := disjuncts_of(condition)) <= BRANCHES_MAX:
        return
    parts = [[part for part in conjuncts_of(branch) if _is_plain(part)] for branch in branches]
    common = [part for part in parts[0] if all(any(is_same(part, other, may_miss=True) for other in rest) for rest in parts[1:])]
    yield from map(copy_of, common)
    count = sum(len(conjuncts_of(branch)) for branch in branches)
    for names in items:
        own = [[part for part in branch if column_names([part]) <= names] for branch in parts]
        # An OR of one item alone would only be repeated.
        if sum(map(len, own)) < count and all(own) and not all(any(part is known for known in common) for part in own[0]):
            yield balanced(exp.Or, [side for branch in own if (side := conjunction(list(map(copy_of, branch)))) is not None])


def weakened(condition: exp.Expr, is_usable: Callable[[exp.Expr], bool]) -> exp.Expr | None:
    """Return the OR of the usable conjuncts of each branch of an OR, which follows from it; None if a branch has none."""
    if not 2 <= len(branches := disjuncts_of(condition)) <= BRANCHES_MAX:
        return None
    kept = []
    for branch in branches:
        parts = [part if _is_plain(part) and is_usable(part) else weakened(part, is_usable) for part in conjuncts_of(branch)]
        if (side := conjunction([copy_of(part) for part in parts if part is not None])) is None:
            return None
        kept.append(side)
    return balanced(exp.Or, kept)


def _is_plain(part: exp.Expr) -> bool:
    return not has_query(part) and not has_volatile(part) and bool(column_names([part]))
