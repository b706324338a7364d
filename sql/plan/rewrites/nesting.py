"""The rules that take a query out of WITH or FROM, and into the block that uses it."""

from collections import Counter
from dataclasses import replace

from sqlglot import exp

from dsdb.sql.bind.bound import column, column_of, conjunction, conjuncts_of
from dsdb.sql.bind.queries.outer_aggregates import is_grouped
from dsdb.sql.bind.relational import CommonTable, CteReference, Derived, Join, JoinSide, Output, Query, Relational, Select, filler
from dsdb.sql.bind.rewriting import column_names, find_relations, has_effects, has_volatile, has_window, transformed, with_scalars_rewritten
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.rewrites.context import Context


def inline_common_tables(node: Relational, context: Context) -> Relational:
    """Put a query of WITH that is used once in the place of its use, so that conditions and orders reach its tables.

    WITH w AS (SELECT * FROM t) SELECT * FROM w WHERE id = 1     ─▶   SELECT * FROM (SELECT * FROM t) w WHERE id = 1
    """
    if not isinstance(node, Query) or not node.ctes:
        return node
    uses = Counter(each.target for each in find_relations(node, CteReference))
    inlined: dict[str, CommonTable] = {}

    def expanded(each: Relational) -> Relational:
        if not isinstance(each, CteReference) or each.target not in inlined:
            return each
        query = transformed(inlined[each.target].query, expanded)
        outputs = [Output(name, column(own, context.types[own], nullable=True)) for name, own in zip(each.columns, query.columns)]
        return Derived(Select(tuple(outputs) or filler(f"in_{each.name}"), Derived(query, each.target)), each.name)

    for cte in node.ctes:
        reads_materialised = any(each.target in context.materialised for each in find_relations(cte, CteReference))
        if reads_materialised or has_effects(cte) or has_volatile(cte):
            context.materialised.add(cte.name)
        elif uses[cte.name] == 1 and not (cte.recursion or cte.is_materialized) and context.types.keys() >= set(cte.query.columns):
            inlined[cte.name] = cte
    kept = tuple([cte for cte in node.ctes if cte.name not in inlined])
    return transformed(replace(node, ctes=kept), expanded) if inlined else node


def merge_sub_queries(node: Relational, context: Context) -> Relational:
    """Put the items of a view or sub-query that only joins and filters in its place.  Any of them may then begin the join.

    FROM a, LATERAL (SELECT b.x FROM b WHERE b.id = a.b_id) s WHERE s.x = 1     ─▶   FROM a JOIN b ON b.id = a.b_id WHERE b.x = 1
    """
    if not isinstance(node, Select) or node.is_star or any(join.side.extends_left for join in node.joins):
        return node
    select, at = node, 0
    while at < len(select.items):
        merged = _merged(select, at)
        select, at = (select, at + 1) if merged is None else (merged, at)
    return select


def _merged(select: Select, at: int) -> Select | None:
    """Return a SELECT with the FROM of one of its items in place of that; None if this may change the answer, or make a cross join."""
    joins = [Join(select.items[0]), *select.joins]
    item, side, on = joins[at]
    inner = item.query if isinstance(item, Derived) and side is JoinSide.INNER else None
    if not isinstance(inner, Select) or inner.first is None or not inner.is_plain or is_grouped(inner) or has_window(inner.values):
        return None
    if has_volatile(inner) or has_effects(inner) or any(join.side.extends_left or (at and join.side.extends_right) for join in inner.joins):
        return None
    used = column_names([*select.scalars(), *select.items[at + 1 :]])
    renamed = {name: value for name, value in inner.outputs if name in used}
    # Keys of GROUP BY must stay different columns of the block.
    names = [*map(column_of, renamed.values()), *(inner.item_columns if inner.is_star else ())]
    if len(set(names)) < len(names) or not set(inner.item_columns).issuperset(names):
        return None
    own, where = [Join(inner.first), *inner.joins], select.where
    if at:
        own[-1] = own[-1]._replace(on=conjunction([*conjuncts_of(own[-1].on), *conjuncts_of(inner.where), *conjuncts_of(on)]))
    else:
        where = conjunction([*conjuncts_of(inner.where), *conjuncts_of(where)])
    first, *later = [*joins[:at], *own, *joins[at + 1 :]]

    def rename(part: exp.Expr) -> exp.Expr | None:
        return copy_of(renamed[part.name]) if isinstance(part, exp.Column) and part.name in renamed else None

    return with_scalars_rewritten(replace(select, first=first.item, joins=tuple(later), where=where), rename)
