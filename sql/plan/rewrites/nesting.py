"""The rules that take a query out of WITH or FROM, and into the block that uses it."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set

from dsdb.large_imports import deferrable_imports
from dsdb.sql.ir.properties import has_effects, has_volatile, is_grouped, needs_guard, window_calls
from dsdb.sql.ir.relational import (
    CommonTable,
    CteReference,
    Derived,
    Item,
    Join,
    JoinSide,
    Output,
    Query,
    Relational,
    Select,
    SubQuery,
    SubQueryKind,
    filler,
    quantified,
    replace,
    sub_query,
)
from dsdb.sql.ir.rewriting import (
    column_names,
    find_relations,
    has_query,
    relations_in,
    rewritten,
    scalars_in,
    transformed,
    with_scalars_rewritten,
)
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Scalar, call_of, column, column_of, conjunction, conjuncts_of, negated, null_test
from dsdb.sql.ir.sharing import stays_small
from dsdb.sql.plan.rewrites.context import Context, have_one_equality, preserved_items
from dsdb.sql.plan.rewrites.filters import make_joins_inner, rejects_nulls
from dsdb.sql.types.sql_type import BOOL

with deferrable_imports():
    from dsdb.sql.plan.rewrites.copies import copied, may_copy

COPIED_NODES_MAX = 500
"""Relational nodes in all copies of one query of WITH.  A chain of queries that each use the last twice would grow exponentially."""
INLINED_HEIGHT_MAX = 100
"""Levels of relational nodes in a query of WITH that is inlined.  A chain adds four with each query, and planning recurses through them."""


def inline_common_tables(node: Relational, context: Context) -> Relational:
    """Put a query of WITH in the place of its only use, or of each use if it is NOT MATERIALIZED.  Conditions then reach its tables.

    WITH w AS (SELECT * FROM t) SELECT * FROM w WHERE id = 1     ─▶   SELECT * FROM (SELECT * FROM t) w WHERE id = 1
    """
    if not isinstance(node, Query) or not node.ctes:
        return node
    references = find_relations(node, CteReference)
    inlined: dict[str, Query] = {}
    uses = Counter(each.target for each in references)
    too_large: set[str] = set()

    def expanded(each: Relational) -> Relational:
        if not isinstance(each, CteReference) or each.target not in inlined:
            return each
        return _in_place_of(each, inlined[each.target], context, is_only_use=uses[each.target] == 1)

    for cte in node.ctes:
        if context.reaches_effects(cte):
            context.materialised.add(cte.name)
        elif _may_inline(cte, uses[cte.name], references, context):
            query, count = transformed(cte.query, expanded), uses[cte.name]
            if _height(query) > INLINED_HEIGHT_MAX or (count > 1 and count * len(relations_in(query)) > COPIED_NODES_MAX):
                too_large.add(cte.name)
            elif count == 1 or may_copy(query, context):
                inlined[cte.name] = query
    # DuckDB would inline them itself, and draw for each use of one that is NOT MATERIALIZED.
    apart = context.materialised | too_large
    kept = tuple([_materialised(cte) if cte.name in apart else cte for cte in node.ctes if cte.name not in inlined])
    return node if kept == node.ctes else transformed(replace(node, ctes=kept), expanded)


def _may_inline(cte: CommonTable, use_count: int, references: Sequence[CteReference], context: Context) -> bool:
    """Tell whether a query of WITH without effects may replace its uses, whatever its size.  references: to any query of WITH."""
    if cte.recursion or cte.is_materialized or not context.types.keys() >= set(cte.query.columns):
        return False
    if use_count == 1:
        return True
    # The binder repeats some scalars with their sub-queries.  Such a use stands in several places under one name.
    are_apart = len({each.name for each in references if each.target == cte.name}) == use_count
    return cte.is_materialized is False and are_apart


def _in_place_of(reference: CteReference, query: Query, context: Context, *, is_only_use: bool) -> Derived:
    """Return the item that gives the rows of a query of WITH, or of a copy, under the names of a reference."""
    query = query if is_only_use else copied(query, context)
    outputs = [Output(name, column(own, context.types[own], nullable=True)) for name, own in zip(reference.columns, query.columns)]
    rows = Derived(query, reference.target if is_only_use else f"of_{reference.name}")
    return Derived(Select(tuple(outputs) or filler(f"in_{reference.name}"), rows), reference.name)


def _height(query: Query) -> int:
    height, level = 0, set[Relational]([query])
    while level:
        height, level = height + 1, {child for node in level for child in node.children}
    return height


def _materialised(cte: CommonTable) -> CommonTable:
    return cte if cte.is_materialized or cte.recursion else replace(cte, is_materialized=True)


def unpack_arrays(node: Relational, context: Context) -> Relational:
    """Compare a value with the rows of a query, not with an array of them.  That may become a join, and DuckDB hashes the rows.

    WHERE a = ANY (ARRAY(SELECT x FROM t))     ─▶   WHERE a IN (SELECT x FROM t)
    """

    def unpacked(part: Scalar) -> Scalar | None:
        rows = part.operands[1] if call_of(part) == "=ANY(any,anyarray)" else None
        if not isinstance(rows, SubQuery) or rows.kind is not SubQueryKind.ARRAY or context.must_run_once(rows.query):
            return part if isinstance(part, SubQuery) else None
        value, item = part.operands[0], rows.type.element
        if item is None or has_volatile(value) or not have_one_equality(value.type, item) or item.is_row:
            return None
        return quantified(value, Comparator.EQ, sub_query(SubQueryKind.ANY, rows.query, item))

    if not isinstance(node, Select) or not has_query(node.where):
        return node
    return context.with_conditions(node, lambda conditions: [rewritten(each, unpacked) for each in conditions])


def join_compared_rows(node: Relational, context: Context) -> Relational:
    """Join the query with whose only row a row is compared.  Its values may then narrow a key.

    WHERE (a, b) > (SELECT x, y FROM …)     ─▶   FROM …, (SELECT x, y FROM …) WHERE (SELECT true FROM …) AND (a, b) > (x, y)

    The remaining sub-query raises the error if there are several rows.  The binder has made the comparison the output of a sub-query.
    """
    if not isinstance(node, Select) or not node.sub_queries or node.is_star or node.locks:
        return node
    own, joins, where = set(node.item_columns), list(node.joins), list[Scalar]()
    for condition in conjuncts_of(node.where):
        query = condition.query if isinstance(condition, SubQuery) and condition.kind is SubQueryKind.VALUE else None
        if isinstance(query, Select) and isinstance(rows := query.first, Derived) and _compares_only(query, own, context):
            check = Select(filler(context.new_name("one")), Derived(copied(rows.query, context), context.new_name("rows")))
            where += [sub_query(SubQueryKind.VALUE, check, BOOL), *conjuncts_of(query.values[0])]
            joins.append(Join(rows))
        else:
            where.append(condition)
    return node if len(joins) == len(node.joins) else replace(node, joins=tuple(joins), where=conjunction(where))


def _compares_only(query: Select, outer: Set[str], context: Context) -> bool:
    """Tell whether a sub-query only evaluates a scalar for the rows of an item, and only that scalar names some outer columns."""
    if not query.is_plain or query.is_star or query.joins or query.where or is_grouped(query) or window_calls(*query.values):
        return False
    return outer.isdisjoint(column_names(query.items)) and not outer.isdisjoint(column_names(query.values)) and may_copy(query, context)


def make_joins_of_views_inner(node: Relational, context: Context) -> Relational:
    """Drop the extension by NULLs from an outer join in a view or sub-query if the query around it rejects those rows.

    FROM a JOIN (SELECT b.id FROM b FULL JOIN c ON …) v ON v.id = a.b_id     ─▶   FROM a JOIN (SELECT b.id FROM b LEFT JOIN c ON …) v …

    The join with `a` can then look its rows up in `b`, whereas a full join computes all its rows first.
    """
    if not isinstance(node, Select) or not (node.where or node.joins) or not any(map(_has_outer_join, node.items)):
        return node
    certain = [*conjuncts_of(node.where), *[each for _, side, on in node.joins if side is JoinSide.INNER for each in conjuncts_of(on)]]
    rejecting = dict.fromkeys(preserved_items(node), certain)
    rejecting |= {item: conjuncts_of(on) for item, side, on in node.joins if side is JoinSide.LEFT}
    items = [_without_rejected_rows(item, rejecting.get(item, ()), context) for item in node.items]
    return node if items == node.items else node.with_items(items)


def _has_outer_join(item: Item) -> bool:
    if not isinstance(item, Derived) or not isinstance(view := item.query, Select):
        return False
    return any(join.side is not JoinSide.INNER for join in view.joins) or any(map(_has_outer_join, view.items))


def _without_rejected_rows(item: Item, conditions: Sequence[Scalar], context: Context) -> Item:
    """Return an item whose outer joins do not add the rows that some conditions on its outputs reject."""
    if not isinstance(item, Derived) or not isinstance(view := item.query, Select):
        return item
    if not _only_joins_and_filters(view) or context.reaches_effects(view):
        return item
    columns = [(name, value) for name, value in view.outputs if isinstance(value, ColumnRef) and not value.type.is_row]
    tests = [negated(null_test(value)) for name, value in columns if any(rejects_nulls(each, {name}) for each in conditions)]
    tested = replace(view, where=conjunction(tests))
    reduced = make_joins_of_views_inner(make_joins_inner(tested, context), context)
    return item if reduced is tested or not isinstance(reduced, Select) else replace(item, query=replace(reduced, where=view.where))


def merge_sub_queries(node: Relational, context: Context) -> Relational:
    """Put the items of a view or sub-query that only joins and filters in its place.  Any of them may then begin the join.

    FROM a, LATERAL (SELECT b.x FROM b WHERE b.id = a.b_id) s WHERE s.x = 1     ─▶   FROM a JOIN b ON b.id = a.b_id WHERE b.x = 1
    FROM a LEFT JOIN LATERAL (SELECT b.x FROM b WHERE b.k = a.k) s ON true      ─▶   FROM a LEFT JOIN b ON b.k = a.k
    """
    if not isinstance(node, Select) or node.is_star or Derived not in map(type, node.items):
        return node
    # The items before a right or full join may be extended by NULLs.
    select, at = node, max([at for at, join in enumerate(node.joins, 1) if join.side.extends_left], default=0)
    while at < len(select.items):
        is_left = at > 0 and select.joins[at - 1].side is JoinSide.LEFT
        merged = _merged_into_left_join(select, at - 1) if is_left else _merged(select, at, context)
        select, at = (select, at + 1) if merged is None else (merged, at)
    return select


def _merged(select: Select, at: int, context: Context) -> Select | None:
    """Return a SELECT with the FROM of one of its items in place of that; None if this may change the answer, or make a cross join."""
    joins = [Join(select.items[0]), *select.joins]
    item, side, on = joins[at]
    inner = make_joins_inner(item.query, context) if isinstance(item, Derived) and side is JoinSide.INNER else None
    if not isinstance(inner, Select) or inner.first is None or not _only_joins_and_filters(inner):
        return None
    if at and any(join.side.extends_left for join in inner.joins):
        return None
    # The conditions of a later item with a left join must go to WHERE.  Only a LATERAL one gains by that.
    has_left_join = any(join.side.extends_right for join in inner.joins)
    if at and has_left_join and not _is_lateral(select, inner):
        return None
    used = column_names([*select.scalars(), *select.items[at + 1 :]])
    renamed = {name: value for name, value in inner.outputs if name in used}
    if not _may_replace_outputs(select, inner, renamed):
        return None
    own, where = [Join(inner.first), *inner.joins], select.where
    if at and not has_left_join:
        own[-1] = own[-1]._replace(on=conjunction([*conjuncts_of(own[-1].on), *conjuncts_of(inner.where), *conjuncts_of(on)]))
    else:
        where = conjunction([*conjuncts_of(inner.where), *conjuncts_of(on), *conjuncts_of(where)])
    first, *later = [*joins[:at], *own, *joins[at + 1 :]]

    def rename(part: Scalar) -> Scalar | None:
        return renamed.get(part.name) if isinstance(part, ColumnRef) else None

    return with_scalars_rewritten(replace(select, first=first.item, joins=tuple(later), where=where), rename)


def _merged_into_left_join(select: Select, at: int) -> Select | None:
    """Return a SELECT that joins the only item of a LATERAL directly, which allows a hash join; None for any other left join."""
    item, side, on = select.joins[at]
    if not isinstance(item, Derived) or not isinstance(inner := item.query, Select) or inner.first is None or inner.joins or select.locks:
        return None
    if inner.is_star or not _only_joins_and_filters(inner) or not _only_compares_rows(inner, set(select.item_columns)):
        return None
    # The join extends only columns by NULLs, and keys of GROUP BY must stay different columns.
    used = column_names([*select.scalars(), *select.items[at + 2 :]])
    renamed = {name: column_of(value) or "" for name, value in inner.outputs if name in used}
    if len(set(renamed.values())) < len(renamed) or not set(inner.item_columns).issuperset(renamed.values()):
        return None

    def rename(part: Scalar) -> Scalar | None:
        return column(renamed[part.name], part.type, nullable=True) if isinstance(part, ColumnRef) and part.name in renamed else None

    join = Join(inner.first, side, conjunction([*conjuncts_of(inner.where), *conjuncts_of(on)]))
    return with_scalars_rewritten(replace(select, joins=(*select.joins[:at], join, *select.joins[at + 1 :])), rename)


def _only_compares_rows(lateral: Select, outer: Set[str]) -> bool:
    """Tell whether only the WHERE of a LATERAL names some outer columns, and has a form that DuckDB takes in the ON of a left join."""
    if lateral.where is None or has_query(lateral.where) or not outer.isdisjoint(column_names(lateral.items)):
        return False
    named = column_names([lateral.where]).difference(lateral.item_columns)
    # A hash join would evaluate a condition also for rows that no outer row asks for.
    return bool(named) and named <= outer and not needs_guard(lateral.where)


def _only_joins_and_filters(select: Select) -> bool:
    if not select.is_plain or is_grouped(select) or window_calls(*select.values):
        return False
    return not has_volatile(select) and not has_effects(select)


def _may_replace_outputs(select: Select, inner: Select, outputs: Mapping[str, Scalar]) -> bool:
    """Tell whether a SELECT may use the values of some outputs of an item in place of their names."""
    # Keys of GROUP BY must stay different columns of the block.
    names = [*map(column_of, outputs.values()), *(inner.item_columns if inner.is_star else ())]
    if len(set(names)) == len(names) and set(inner.item_columns).issuperset(names):
        return True
    return _may_substitute(select, inner, outputs.values()) and stays_small(scalars_in(select), outputs)


def _is_lateral(select: Select, inner: Select) -> bool:
    return not set(select.item_columns).isdisjoint(column_names([inner]).difference(inner.columns))


def _may_substitute(select: Select, inner: Select, values: Iterable[Scalar]) -> bool:
    """Tell whether a SELECT should compute the outputs of an item itself.  Only a LATERAL one gains by that, for it cannot begin a join."""
    if select.group or select.locks or not _is_lateral(select, inner):
        return False
    # In a sub-query, an aggregate belongs to the query whose columns it names.  DuckDB takes no constant as a sort key.
    is_nested = not set(inner.columns).isdisjoint(column_names(select.sub_queries))
    return not is_nested and all(not has_query(value) and not set(inner.item_columns).isdisjoint(column_names([value])) for value in values)
