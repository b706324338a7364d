"""Keeps a sub-query with volatile calls tied to the outer rows that its text names.

    FROM t, LATERAL (SELECT t.id AS m, random() AS r) q      draws once for each row of t, even if nothing uses m

The planner runs a sub-query again for each outer row only if it names a column of that row.  Any rule may remove the last such name, with
an unused output or a condition that is always true.  So the names are noted first, in a clause that no rule touches (`Select.runs_for`).
"""

from dsdb.sql.bind.queries.outer_aggregates import is_key_aggregate
from dsdb.sql.ir.relational import Query, Relational
from dsdb.sql.ir.rewriting import column_names, columns_in, free_columns, nodes_in, running_for, transformed
from dsdb.sql.ir.scalars import column_for
from dsdb.sql.plan.rewrites.context import Context


def note_outer_rows(tree: Query, context: Context) -> Query:
    """Return a statement's query in which each volatile sub-query lists the outer columns that it names."""

    def noted(node: Relational) -> Relational:
        if not isinstance(node, Query) or not (names := free_columns(node)) or not context.has_volatile(node):
            return node
        # An aggregate of an outer query reads rows that its sub-queries cannot see.
        names -= column_names([each for each in nodes_in(node) if is_key_aggregate(each, names)])
        found = columns_in([node])
        return running_for(node, [column_for(name, found[name]) for name in sorted(names)])

    return transformed(tree, noted)
