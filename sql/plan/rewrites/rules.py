"""The ordered list of rewrites.  The rules that a node triggers run on it, in their order, and then on the nodes below it.

So a condition that a rule has pushed into a view meets all rules there.  `RULES_AFTERWARDS` run on a node when those below it are done.

Invariants:
- Any rule may be left out: the answer is the same.
- No rule moves a condition that may fail across a policy or a barrier, or copies or moves a volatile call.
- No rule changes how often a sub-query with volatile calls runs (`outer_rows`).

Not here: the choices that depend on costs, such as which side drives a sub-query (`dsdb.sql.plan.tree`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.ir.relational import Block, Derived, Query, Relational, Select, TableInput, ValuesList
from dsdb.sql.ir.rewriting import find_relations, relations_in, with_children
from dsdb.sql.ir.scalars import MIRRORED, AggregateCall, ColumnRef, Comparison, Constant, Parameter, Scalar, conjuncts_of
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.rewrites.conditions import (
    derive_from_disjunctions,
    factor_disjunctions,
    fold_known_values,
    normalise_conditions,
    order_conditions,
    use_not_null,
)
from dsdb.sql.plan.rewrites.context import Context
from dsdb.sql.plan.rewrites.contradictions import remove_empty_joins, rule_out_contradictions
from dsdb.sql.plan.rewrites.filters import (
    drop_pinned_keys,
    filter_common_tables,
    imply_before_laterals,
    imply_equalities,
    imply_in_sub_queries,
    imply_not_null,
    make_joins_inner,
    push_filters,
)
from dsdb.sql.plan.rewrites.nesting import (
    inline_common_tables,
    join_compared_rows,
    make_joins_of_views_inner,
    merge_sub_queries,
    unpack_arrays,
)
from dsdb.sql.plan.rewrites.unused import (
    compare_with_extremes,
    inline_values,
    remove_repeating_joins,
    remove_unused_clauses,
    remove_unused_columns,
    remove_unused_joins,
    remove_unused_matches,
    remove_unused_orders,
)
from dsdb.sql.types.sql_type import BOOL

with deferrable_imports():
    from dsdb.sql.plan.rewrites.anti_joins import make_anti_joins
    from dsdb.sql.plan.rewrites.deferred_outputs import defer_outputs
    from dsdb.sql.plan.rewrites.numbering import limit_numbered_rows
    from dsdb.sql.plan.rewrites.outer_rows import note_outer_rows

Rule: TypeAlias = Callable[[Relational, Context], Relational]
"""Returns a node that gives the same rows; the node itself if it has nothing to change."""

_WITH, _SUB_QUERIES, _DERIVED, _JOINS, _CLAUSES, _FILTERS, _WINDOWS, _INTRICATE = (1 << at for at in range(8))
"""What a node may have: WITH; sub-queries; a query or VALUES in FROM; joins; WHERE or HAVING; a table with filters that are not plain;
windows and a LIMIT; a condition that does more than compare a column with a column or a value."""
_CONDITIONS = _JOINS | _CLAUSES | _FILTERS

RULES: Sequence[tuple[Rule, int]] = (
    # First, so that the other rules see all tables and conditions of a block together.
    (inline_common_tables, _WITH),
    (filter_common_tables, _WITH),
    (inline_values, _SUB_QUERIES),
    (join_compared_rows, _SUB_QUERIES),
    (remove_unused_orders, _DERIVED),
    (merge_sub_queries, _DERIVED),
    # After the merge, which brings the views of inner blocks, and their conditions.
    (make_joins_of_views_inner, _DERIVED),
    # After the merge, which brings further conditions.
    (unpack_arrays, _SUB_QUERIES),
    # Before the normal form, which the remaining branch of a CASE then gets too.
    (fold_known_values, _INTRICATE),
    # The later rules, and the constraints of spans, know only this form.
    (normalise_conditions, _INTRICATE),
    (factor_disjunctions, _INTRICATE),
    (use_not_null, _INTRICATE),
    # A branch that remains of an OR may be all that the next rules need.
    (rule_out_contradictions, _CONDITIONS),
    # Conditions reach only the tables that no outer join extends.
    (make_joins_inner, _JOINS),
    (derive_from_disjunctions, _INTRICATE),
    (imply_before_laterals, _DERIVED),
    (imply_equalities, _JOINS),
    (drop_pinned_keys, _JOINS | _WINDOWS),
    (push_filters, _JOINS | _CLAUSES),
    (remove_unused_clauses, _SUB_QUERIES),
    (compare_with_extremes, _SUB_QUERIES),
    # After the conditions of this block have reached their tables, and before those of its sub-queries do.
    (imply_in_sub_queries, _SUB_QUERIES),
    # They use the conditions that had to stay.
    (limit_numbered_rows, _DERIVED),
    (imply_not_null, _JOINS | _CLAUSES),
    (defer_outputs, _DERIVED),
    (order_conditions, _INTRICATE),
    # Last, because a pushed condition no longer uses the columns of its item.
    (remove_unused_joins, _JOINS),
    (remove_unused_matches, _JOINS),
    (make_anti_joins, _JOINS),
    (remove_unused_columns, _DERIVED),
    # It also looks into the queries in FROM, which now have only the outputs that are used.
    (remove_repeating_joins, _JOINS | _DERIVED | _SUB_QUERIES),
)
RULES_AFTERWARDS: Sequence[tuple[Rule, int]] = (
    # Conditions from several places meet at a table, and may contradict each other only there.
    (remove_empty_joins, _CONDITIONS | _DERIVED),
)
_MOVING_CONDITIONS = (
    fold_known_values,
    make_joins_inner,
    imply_equalities,
    push_filters,
    imply_in_sub_queries,
    imply_not_null,
    order_conditions,
)
RULES_AGAIN = [(rule, triggers) for rule, triggers in RULES if rule in _MOVING_CONDITIONS]
"""Those that run once more, after parameters have replaced sub-queries.  They add no names."""


def rewrite(query: WholeQuery, assumptions: Assumptions, *, uses_indexes: bool, is_again: bool = False) -> WholeQuery:
    """Return a statement's query in its normal form.  Unless that is the query itself, it has copies of the tables that it still reads."""
    own = {source.input_name: source for source in query.sources}
    if not query.effects.has_volatile and not any(_features(node, own) for node in relations_in(query.tree)):
        return query
    context = Context(query, assumptions, uses_indexes=uses_indexes)
    before, afterwards = (RULES_AGAIN, ()) if is_again else (RULES, RULES_AFTERWARDS)
    done: dict[Relational, Relational] = {}

    def visit(node: Relational) -> Relational:
        if node not in done:
            done[node] = _applied(afterwards, with_children(_applied(before, node, context), visit), context)
        return done[node]

    tree = visit(note_outer_rows(query.tree, context) if query.effects.has_volatile else query.tree)
    assert isinstance(tree, Query), tree
    read = {table.name for table in find_relations(tree, TableInput)}
    sources = tuple([source for name, source in context.sources.items() if name in read])
    return msgspec.structs.replace(query, tree=tree, sources=sources, names=context.names)


def _applied(rules: Sequence[tuple[Rule, int]], node: Relational, context: Context) -> Relational:
    features = _features(node, context.sources)
    for rule, triggers in rules:
        if features & triggers and (new := rule(node, context)) is not node:
            if rule in (make_joins_inner, make_joins_of_views_inner):
                # The sub-query of a join that has become inner can now be merged.
                return _applied(rules, new, context)
            node, features = new, _features(new, context.sources)
    return node


def _features(node: Relational, sources: Mapping[str, BaseSource]) -> int:
    """Return what a node has of the things that rules change."""
    found = _SUB_QUERIES * bool(node.sub_queries) | _WITH * bool(isinstance(node, Query) and node.ctes)
    table = node
    if isinstance(node, Block):
        clauses = conjuncts_of(node.where) + conjuncts_of(node.having) if isinstance(node, Select) else []
        found |= _JOINS * bool(node.joins) | _CLAUSES * bool(clauses)
        found |= _DERIVED * (not {Derived, ValuesList}.isdisjoint(map(type, node.items)))
        if isinstance(node, Select) and node.limit and AggregateCall in node.scalar_classes and not node.group:
            found |= _WINDOWS
        for join in node.joins:
            clauses += conjuncts_of(join.on)
        if not all(map(_is_simple, clauses)):
            found |= _INTRICATE
        table = node.first or node
    if not isinstance(table, TableInput):
        return found
    source, tested = sources[table.name], set()
    if source.policy is not None or not all(map(_is_simple, source.filters)):
        return found | _FILTERS | _INTRICATE * (table is node)
    for each in source.filters:
        # A plain filter compares a column with a value, and no other filter tests that column.
        subject, value = each.operands if isinstance(each, Comparison) else (None, None)
        if not isinstance(subject, ColumnRef) or subject.name in tested or type(value) is ColumnRef:
            return found | _FILTERS
        tested.add(subject.name)
    return found


def _is_simple(condition: Scalar) -> bool:
    """Tell whether a condition compares a column with a column or a value.  It is then in its normal form, and cannot fail."""
    if not isinstance(condition, Comparison) or condition.operator not in MIRRORED:
        return False
    subject, value = condition.operands
    return type(subject) is ColumnRef and type(value) in (ColumnRef, Constant, Parameter) and BOOL not in (subject.type, value.type)
