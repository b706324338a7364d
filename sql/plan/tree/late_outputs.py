"""Lets DuckDB run the sub-queries of outputs only for the rows within a LIMIT, as the row executor does.

    SELECT (SELECT … WHERE b.x = a.x) FROM a ORDER BY a.y LIMIT 5
        ─▶   SELECT (SELECT … WHERE b.x = q.x) FROM (SELECT x, y FROM a ORDER BY y LIMIT 5) q ORDER BY q.y

DuckDB would join the sub-query with all rows before it sorts them.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from dsdb.sql.ir.properties import has_set_calls, is_grouped, window_calls
from dsdb.sql.ir.relational import Derived, Output, Query, Select
from dsdb.sql.ir.rewriting import column_names, columns_in, has_query, with_names, written_order
from dsdb.sql.ir.scalars import Scalar, sorted_values, with_sorted_values
from dsdb.sql.plan.tree.scope import Scope


def with_late_outputs(query: Query, scope: Scope) -> Query:
    """Return a query that gives the same rows; the query itself unless it has a LIMIT and outputs with correlated sub-queries."""
    if not isinstance(query, Select) or query.limit is None or query.is_star or query.is_distinct or query.distinct_on or query.locks:
        return query
    own, order = set(query.item_columns), written_order(query)
    if not any(has_query(value) and not own.isdisjoint(column_names([value])) for value in query.values):
        return query
    if not _can_limit_first(query, sorted_values(order), scope):
        return query
    operands = {name: each for name, each in columns_in([*query.values, *sorted_values(order)]).items() if name in own}
    names = {name: scope.planning.new_column(each.type).name for name, each in operands.items()}
    first_rows = replace(query, outputs=tuple([Output(names[name], each) for name, each in operands.items()]), order=order, ctes=())
    return Select(
        tuple([Output(name, with_names(value, names)) for name, value in query.outputs]),
        Derived(first_rows, f"first_{first_rows.columns[0]}"),
        order=with_sorted_values(order, partial(with_names, names=names)),
        ctes=query.ctes,
    )


def _can_limit_first(select: Select, keys: Sequence[Scalar], scope: Scope) -> bool:
    """Tell whether a SELECT can sort its rows by some keys and take the first ones, before it computes its outputs."""
    if has_query(*keys) or is_grouped(select) or window_calls(*select.results) or has_set_calls(select.results):
        return False
    if scope.has_volatile(select) or scope.has_effects(select):
        return False
    # DuckDB takes no constant as a sort key.
    own = set(select.item_columns)
    return not any(own.isdisjoint(column_names([key])) for key in keys)
