"""Plans the rows of a correlated EXISTS for all outer rows at once, if it refers to them only by equalities.

    EXISTS (SELECT FROM b WHERE b.k = a.k AND b.x = 1)     ─▶   SELECT b.k FROM b WHERE b.x = 1

Not here: when a run changes over to this plan (`dsdb.sql.execute.operators.hashed_exists`).
"""

from collections.abc import Sequence
from dataclasses import replace

from dsdb.sql.ir.properties import is_grouped
from dsdb.sql.ir.relational import Output, Query, Select
from dsdb.sql.ir.rewriting import free_columns
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Scalar, column_of, comparator_of, conjunction, conjuncts_of
from dsdb.sql.plan.operators import Adaptive, LatePlan
from dsdb.sql.plan.rewrites.context import have_one_equality
from dsdb.sql.plan.tree.early_values import as_statement
from dsdb.sql.plan.tree.scope import Scope
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.storage.datum import Datum


def plan_uncorrelated(query: Query, arguments: Sequence[str], scope: Scope, values: Sequence[Datum]) -> LatePlan | None:
    """Plan the values of some outer columns for which a query has a row; None if it has another form."""
    if not isinstance(query, Select) or query.ctes or query.counts or is_grouped(query) or scope.planning.plan_again is None:
        return None
    equal: dict[str | None, Scalar] = {}
    others = []
    for condition in conjuncts_of(query.where):
        sides = condition.operands if comparator_of(condition) is Comparator.EQ else ()
        found = {
            column_of(outer): own
            for own, outer in zip(sides, sides[::-1])
            if column_of(own) in query.item_columns and isinstance(outer, ColumnRef) and outer.name in arguments
            if outer.name not in equal and _are_hashed_alike(own, outer)
        }
        equal |= found
        others += [] if found else [condition]
    if len(equal) < len(arguments):
        return None
    rows = replace(query.only_rows([Output(f"hashed_{name}", equal[name]) for name in arguments]), where=conjunction(others))
    if free_columns(rows):
        return None
    results = tuple([ResultColumn(name, value.type) for name, value in rows.outputs])
    plan = scope.planning.plan_again(*as_statement(rows, scope, results, values))
    return plan._replace(root=plan.root.by_rows) if isinstance(plan.root, Adaptive) else plan


def _are_hashed_alike(own: Scalar, outer: Scalar) -> bool:
    """Tell whether one function gives equal values of two columns the same key (`row_loops.equality_key`), also 1.0 and 1.00."""
    return have_one_equality(own.type, outer.type) or (own.type == outer.type and not (own.type.is_array or own.type.is_row))
