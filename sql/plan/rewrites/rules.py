"""The ordered list of rewrites.  All rules run on a node, in their order, and then on the nodes below it.

So a condition that a rule has pushed into a view meets all rules there.  `RULES_AFTERWARDS` run on a node when those below it are done.

Invariants:
- Any rule may be left out: the answer is the same.
- No rule moves a condition that may fail across a policy or a barrier, or copies or moves a volatile call.
- No rule changes how often a sub-query with volatile calls runs (`outer_rows`).

Not here: the choices that depend on costs, such as which side drives a sub-query (`dsdb.sql.plan.tree`).
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.ir.relational import Query, Relational, TableInput
from dsdb.sql.ir.rewriting import find_relations, with_children
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.rewrites.conditions import derive_from_disjunctions, fold_known_values, normalise_conditions
from dsdb.sql.plan.rewrites.context import Context
from dsdb.sql.plan.rewrites.contradictions import remove_empty_joins, rule_out_contradictions
from dsdb.sql.plan.rewrites.filters import imply_equalities, imply_not_null, make_joins_inner, push_filters
from dsdb.sql.plan.rewrites.nesting import inline_common_tables, join_compared_rows, merge_sub_queries
from dsdb.sql.plan.rewrites.numbering import limit_numbered_rows
from dsdb.sql.plan.rewrites.outer_rows import note_outer_rows
from dsdb.sql.plan.rewrites.unused import remove_unused_clauses, remove_unused_columns, remove_unused_joins

Rule: TypeAlias = Callable[[Relational, Context], Relational]
"""Returns a node that gives the same rows; the node itself if it has nothing to change."""

RULES: Sequence[Rule] = (
    # First, so that the other rules see all tables and conditions of a block together.
    inline_common_tables,
    join_compared_rows,
    merge_sub_queries,
    # Before the normal form, which the remaining branch of a CASE then gets too.
    fold_known_values,
    # The later rules, and the constraints of spans, know only this form.
    normalise_conditions,
    # A branch that remains of an OR may be all that the next rules need.
    rule_out_contradictions,
    # Conditions reach only the tables that no outer join extends.
    make_joins_inner,
    derive_from_disjunctions,
    imply_equalities,
    push_filters,
    remove_unused_clauses,
    # They use the conditions that had to stay.
    limit_numbered_rows,
    imply_not_null,
    # Last, because a pushed condition no longer uses the columns of its item.
    remove_unused_joins,
    remove_unused_columns,
)
RULES_AFTERWARDS: Sequence[Rule] = (
    # Conditions from several places meet at a table, and may contradict each other only there.
    remove_empty_joins,
)


def rewrite(query: WholeQuery, assumptions: Assumptions, *, uses_indexes: bool) -> WholeQuery:
    """Return a statement's query in its normal form.  It has copies of the tables that it still reads, with their new filters."""
    context = Context(query, assumptions, uses_indexes=uses_indexes)
    done: dict[Relational, Relational] = {}

    def visit(node: Relational) -> Relational:
        if isinstance(node, TableInput) and not (source := context.sources[node.name]).filters and source.policy is None:
            return node  # rules change only the conditions of a table
        if node not in done:
            done[node] = _applied(RULES_AFTERWARDS, with_children(_applied(RULES, node, context), visit), context)
        return done[node]

    tree = visit(note_outer_rows(query.tree, context) if query.effects.has_volatile else query.tree)
    assert isinstance(tree, Query), tree
    read = {table.name for table in find_relations(tree, TableInput)}
    sources = tuple([source for name, source in context.sources.items() if name in read])
    return msgspec.structs.replace(query, tree=tree, sources=sources, names=context.names)


def _applied(rules: Sequence[Rule], node: Relational, context: Context) -> Relational:
    for rule in rules:
        node, before = rule(node, context), node
        if rule is make_joins_inner and node is not before:
            # The sub-query of a join that has become inner can now be merged.
            return _applied(rules, node, context)
    return node
