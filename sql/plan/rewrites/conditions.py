"""The rules that simplify conditions where they stand."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import has_volatile, is_harmless, is_same, needs_guard
from dsdb.sql.ir.relational import Relational, Select, SubQuery, TableInput
from dsdb.sql.ir.rewriting import column_names, has_query, rewritten
from dsdb.sql.ir.scalars import (
    NULL_SAFE_COMPARATORS,
    And,
    Case,
    Coalesce,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    IsNull,
    Not,
    Or,
    Parameter,
    Scalar,
    case_of,
    column_of,
    comparator_of,
    comparison,
    conjunction,
    conjuncts_of,
    connected,
    constant,
    disjuncts_of,
    negated,
)
from dsdb.sql.plan.rewrites.context import Context, changed
from dsdb.sql.types.sql_type import BOOL, SqlType

BRANCHES_MAX = 64
"""Longest OR, in branches, from which conditions are derived."""
_PAIRS: Sequence[tuple[Comparator, Comparator]] = (
    (Comparator.EQ, Comparator.NE),
    (Comparator.LT, Comparator.GE),
    (Comparator.GT, Comparator.LE),
    (Comparator.NOT_DISTINCT, Comparator.DISTINCT),
)
_OPPOSITES = dict([*_PAIRS, *[(other, one) for one, other in _PAIRS]])


def fold_known_values(node: Relational, context: Context) -> Relational:
    """Decide the parts of conditions that have no column: of constants, parameters and stable calls.  The rest may then use an index.

    WHERE $1 IS NULL OR user_id = $1     ─▶   WHERE user_id = $1          for runs in which $1 is not NULL
    WHERE user_id = coalesce($1, user_id)     the same
    """

    def fold(conditions: list[Scalar]) -> list[Scalar]:
        kept = _decided(conditions, context, decisive=False)
        return [part for each in kept for part in conjuncts_of(each)]

    if isinstance(node, TableInput) and (source := context.sources[node.name]).policy is not None:
        source.policy = changed(source.policy, fold)
    return context.with_conditions(node, fold)


def _decided(operands: Sequence[Scalar], context: Context, *, decisive: bool) -> list[Scalar]:
    """Fold the operands of AND, or of OR if true is decisive.  Return those that still count."""
    kept = []
    for operand in operands:
        folded = _folded(operand, context)
        if isinstance(folded, Constant) and folded.value is decisive:
            return [folded]
        if not isinstance(folded, Constant) or folded.value is None:
            kept.append(folded)
    return kept


def _folded(condition: Scalar, context: Context) -> Scalar:
    def fold(node: Scalar) -> Scalar | None:
        if isinstance(node, Constant | SubQuery | ColumnRef):
            return node
        if node.type == BOOL and context.knows(node):
            value = compile_scalar(node, {})
            # The tuple tells NULL from a failure.
            found = context.assumptions.observe(lambda parameters: (value((), parameters),))
            return node if found is None else constant(found[0], BOOL)
        if isinstance(node, And | Or):
            is_or = isinstance(node, Or)
            old = disjuncts_of(node) if is_or else conjuncts_of(node)
            new = _decided(old, context, decisive=is_or)
            if len(new) == len(old) and all(one is other for one, other in zip(new, old)):
                return node
            return connected(Or if is_or else And, new) if new else constant(not is_or, BOOL)
        chosen = _of_case(node, context) if isinstance(node, Case) else _of_coalesce(node, context) if isinstance(node, Coalesce) else None
        return _folded(chosen, context) if chosen is not None and chosen.type == node.type else None

    return rewritten(condition, fold)


def _of_case(node: Case, context: Context) -> Scalar | None:
    """Return what is left of a CASE whose first condition is known; None for another."""
    (when, value), *others = node.branches
    if not (isinstance(when, Constant) or context.knows(when)) or not isinstance(when := _folded(when, context), Constant):
        return None
    if when.value:
        return value
    return case_of(others, node.default, node.type) if others else node.default


def _of_coalesce(node: Coalesce, context: Context) -> Scalar | None:
    """Return the operand that a COALESCE of a known value and a column gives; None for another."""
    first, *others = node.operands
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


def normal_form(node: Scalar, *, is_negated: bool = False) -> Scalar:
    """Return a condition that is true exactly if a node is true, or if it is false.  It may be false where the node is NULL."""
    if isinstance(node, Not):
        inner = normal_form(node.operands[0], is_negated=not is_negated)
        return node if not is_negated and isinstance(inner, Not) and inner == node else inner
    if isinstance(node, And | Or):
        old = conjuncts_of(node) if isinstance(node, And) else disjuncts_of(node)
        new = [normal_form(each, is_negated=is_negated) for each in old]
        if all(one is other for one, other in zip(new, old)):
            return node
        return connected(And if isinstance(node, And) != is_negated else Or, new)
    if isinstance(node, Comparison):
        return _normal_comparison(node, is_negated=is_negated)
    return negated(node) if is_negated else node


def _normal_comparison(node: Comparison, *, is_negated: bool) -> Scalar:
    """Do the same for a comparison.  One of a boolean with a constant becomes a test of that boolean."""
    comparator, (left, right) = _OPPOSITES[node.operator] if is_negated else node.operator, node.operands
    for subject, other in ((left, right), (right, left)):
        if isinstance(other, Constant) and other.value is not None:
            comparator = Comparator.EQ if comparator is Comparator.NOT_DISTINCT else comparator
            if comparator in (Comparator.EQ, Comparator.NE) and subject.type == BOOL and not isinstance(subject, Constant):
                tested = normal_form(subject, is_negated=other.value is (comparator is Comparator.NE))
                return _with_guarding_queries(tested) if node.operator in NULL_SAFE_COMPARATORS else tested
    return node if comparator is node.operator else comparison(comparator, left, right)


def _with_guarding_queries(tested: Scalar) -> Scalar:
    """Keep IS TRUE around a sub-query and the later conjuncts that may fail.  By itself, the sub-query would be tested last."""
    free, guarded = list[Scalar](), list[Scalar]()
    for part in conjuncts_of(tested):
        (guarded if has_query(part) or (guarded and not is_harmless(part)) else free).append(part)
    if len(guarded) < 2:
        return tested
    return connected(And, [*free, comparison(Comparator.NOT_DISTINCT, connected(And, guarded), constant(True, BOOL))])


def use_not_null(node: Relational, context: Context) -> Relational:
    """Simplify a table's filters that allow for NULLs in a column which has none.  They may then match an index, or its predicate.

    WHERE (status = 'open' OR status IS NULL) AND done IS NOT FALSE     ─▶   WHERE status = 'open' AND done
    """
    # Like an index, a constraint may be younger than the rows that the statement reads.
    source = context.sources[node.name] if isinstance(node, TableInput) and context.uses_indexes else None
    if source is None or not source.is_stored or source.tree is not None:
        return node

    def has_no_null(value: Scalar) -> bool:
        at = source.positions.get(column_of(value) or "")
        return at is not None and not (source.table.columns[at].nullable or value.type.is_row)

    def simplified(part: Scalar) -> Scalar:
        if isinstance(part, Or):
            kept = [each for each in disjuncts_of(part) if not (isinstance(each, IsNull) and has_no_null(each.operands[0]))]
            return connected(Or, kept) if 0 < len(kept) < len(disjuncts_of(part)) else part
        if comparator_of(part) is Comparator.DISTINCT and has_no_null(part.operands[0]):
            is_value = isinstance(other := part.operands[1], Constant) and other.value is not None
            return normal_form(comparison(Comparator.NE, *part.operands).with_type(BOOL)) if is_value else part
        return part

    return context.with_conditions(node, lambda conditions: [part for each in conditions for part in conjuncts_of(simplified(each))])


def order_conditions(node: Relational, context: Context) -> Relational:
    """Test the conditions that cannot fail first.  They are cheap, and in PostgreSQL they guard the others for that reason.

    WHERE v::int > 18 AND k = 'age'     ─▶   WHERE k = 'age' AND v::int > 18
    """

    def ordered(conditions: list[Scalar]) -> list[Scalar]:
        if len(conditions) < 2 or any(map(has_volatile, conditions)):
            return conditions
        return sorted(conditions, key=is_harmless, reverse=True)

    return context.with_conditions(node, ordered)


def factor_disjunctions(node: Relational, context: Context) -> Relational:
    """Take the conjuncts that all branches of an OR have out of it.  The rest may then be a list of values, or need no test at all.

    WHERE (a = 1 AND b = 2) OR (a = 1 AND b = 3)     ─▶   WHERE a = 1 AND (b = 2 OR b = 3)
    WHERE (a = 1 AND b = 2) OR a = 1                 ─▶   WHERE a = 1
    WHERE (a = $1 AND b = 2) OR (a = $2 AND c = 3)   ─▶   WHERE a = $1 AND (b = 2 OR c = 3)      for runs in which $2 equals $1
    """

    def factors(condition: Scalar) -> list[Scalar]:
        return _factors_of_equal_parameters(condition, context) or _factors(condition) or [condition]

    return context.with_conditions(node, lambda conditions: [part for each in conditions for part in factors(each)])


def _factors_of_equal_parameters(condition: Scalar, context: Context) -> list[Scalar]:
    """Return the factors that an OR has only because some parameters are equal.  Drivers send one for each use of a value."""
    values = context.assumptions.values
    if values is None or not isinstance(condition, Or) or And not in map(type, condition.operands):
        return []
    first: dict[tuple[SqlType, str], Parameter] = {}
    repeated: dict[int, int] = {}

    def unified(node: Scalar) -> Scalar | None:
        if not isinstance(node, Parameter) or node.number < 1 or not context.knows(node):
            return node if isinstance(node, SubQuery) else None
        # Equal values may have different spellings, such as 1.0 and 1.00.
        earlier = first.setdefault((node.type, repr(values[node.number - 1])), node)
        if earlier.number == node.number:
            return node
        repeated[node.number - 1] = earlier.number - 1
        return earlier

    with_first = rewritten(condition, unified)
    if not repeated or len(found := _factors(with_first)) <= len(_factors(condition)):
        return []
    context.assumptions.observe(lambda parameters: all(repr(parameters[one]) == repr(parameters[other]) for one, other in repeated.items()))
    return found


def _factors(condition: Scalar) -> list[Scalar]:
    """Return the conjuncts that are equivalent to an OR; none if its branches share nothing."""
    if not 2 <= len(branches := disjuncts_of(condition)) <= BRANCHES_MAX:
        return []
    parts = list(map(conjuncts_of, branches))
    common = _common([list(filter(_is_plain, each)) for each in parts])
    # The factors may move apart, so none may be the guard of another.
    if not common or has_volatile(condition) or needs_guard(condition):
        return []
    rests = [conjunction([part for part in each if part not in common]) for each in parts]
    return common if None in rests else [*common, connected(Or, list(filter(None, rests)))]


def _common(parts: Sequence[Sequence[Scalar]]) -> list[Scalar]:
    """Return the conjuncts that all branches have."""
    return [part for part in parts[0] if all(any(is_same(part, other, may_miss=True) for other in rest) for rest in parts[1:])]


def derive_from_disjunctions(node: Relational, context: Context) -> Relational:
    """Add the conditions that follow from an OR and that can filter one item or join two.  The OR stays.

    (a.k = b.k AND b.x = 1 AND a.y < 5) OR (a.k = b.k AND b.x = 2)   ─▶   a.k = b.k AND (b.x = 1 OR b.x = 2) AND …
    """
    if not isinstance(node, Select) or node.where is None:
        return node
    items = [frozenset(item.columns) for item in node.items]
    where = changed(node.where, lambda conditions: [*conditions, *[more for each in conditions for more in _derived(each, items)]])
    return node if where is node.where else replace(node, where=where)


def _derived(condition: Scalar, items: Sequence[frozenset[str]]) -> Iterator[Scalar]:
    if not 2 <= len(branches := disjuncts_of(condition)) <= BRANCHES_MAX:
        return
    parts = [[part for part in conjuncts_of(branch) if _is_plain(part)] for branch in branches]
    common = _common(parts)
    yield from map(with_new_parts, common)
    count = sum(len(conjuncts_of(branch)) for branch in branches)
    for names in items:
        own = [
            _without_unguarded([part if _is_plain(part) and column_names([part]) <= names else None for part in conjuncts_of(branch)])
            for branch in branches
        ]
        # An OR of one item alone would only be repeated.
        if sum(map(len, own)) < count and all(own) and not all(any(part is known for known in common) for part in own[0]):
            yield connected(Or, [side for branch in own if (side := conjunction(branch)) is not None])


def with_new_parts(condition: Scalar) -> Scalar:
    """Return an equal condition whose conjuncts and branches are new objects.  Spans and estimates tell conditions apart by identity."""
    return condition.with_operands(list(map(with_new_parts, condition.operands)) if isinstance(condition, And | Or) else condition.operands)


def weakened(condition: Scalar, is_usable: Callable[[Scalar], bool]) -> Scalar | None:
    """Return the OR of the usable conjuncts of each branch of an OR, which follows from it; None if a branch has none."""
    if not 2 <= len(branches := disjuncts_of(condition)) <= BRANCHES_MAX:
        return None
    kept = []
    for branch in branches:
        parts = [part if _is_plain(part) and is_usable(part) else weakened(part, is_usable) for part in conjuncts_of(branch)]
        if (side := conjunction(_without_unguarded(parts))) is None:
            return None
        kept.append(side)
    return connected(Or, kept)


def _without_unguarded(parts: Sequence[Scalar | None]) -> list[Scalar]:
    """Return the conjuncts that can be tested alone.  None stands for one that is left out, and may be the guard of later ones."""
    gap = next((at for at, part in enumerate(parts) if part is None), len(parts))
    return [part for at, part in enumerate(parts) if part is not None and (at < gap or not needs_guard(part))]


def _is_plain(part: Scalar) -> bool:
    return not has_query(part) and not has_volatile(part) and bool(column_names([part]))
