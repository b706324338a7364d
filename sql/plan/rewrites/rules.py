"""The ordered list of rewrites.  All rules run on a node, in their order, and then on the nodes below it.

So a condition that a rule has pushed into a view meets all rules there.

Invariants:
- Any rule may be left out: the answer is the same.
- No rule moves a condition that may fail across a policy or a barrier, or copies or moves a volatile call.

Not here: the choices that depend on costs, such as which side drives a sub-query (`dsdb.sql.plan.tree`).
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.relational import Query, Relational
from dsdb.sql.bind.rewriting import with_children
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.rewrites.conditions import derive_from_disjunctions, fold_known_values, normalise_conditions
from dsdb.sql.plan.rewrites.context import Context
from dsdb.sql.plan.rewrites.filters import imply_equalities, make_joins_inner, push_filters
from dsdb.sql.plan.rewrites.nesting import inline_common_tables, merge_sub_queries
from dsdb.sql.plan.rewrites.unused import remove_unused_columns, remove_unused_joins

Rule: TypeAlias = Callable[[Relational, Context], Relational]
"""Returns a node that gives the same rows; the node itself if it has nothing to change."""

RULES: Sequence[Rule] = (
    # First, so that the other rules see all tables and conditions of a block together.
    inline_common_tables,
    merge_sub_queries,
    # Before the normal form, which the remaining branch of a CASE then gets too.
    fold_known_values,
    # The later rules, and the constraints of spans, know only this form.
    normalise_conditions,
    derive_from_disjunctions,
    # Conditions reach only the tables that no outer join extends.
    make_joins_inner,
    imply_equalities,
    push_filters,
    # Last, because a pushed condition no longer uses the columns of its item.
    remove_unused_joins,
    remove_unused_columns,
)


def rewrite(query: WholeQuery, assumptions: Assumptions, *, uses_indexes: bool) -> WholeQuery:
    """Return a statement's query in its normal form.  It has copies of the tables, with their new filters."""
    context = Context(query, assumptions, uses_indexes=uses_indexes)
    done: dict[Relational, Relational] = {}

    def visit(node: Relational) -> Relational:
        if node not in done:
            changed = node
            for rule in RULES:
                changed = rule(changed, context)
            done[node] = with_children(changed, visit)
        return done[node]

    tree = visit(query.tree)
    assert isinstance(tree, Query), tree
    return msgspec.structs.replace(query, tree=tree, sources=tuple(context.sources.values()))
