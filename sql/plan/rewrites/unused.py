"""The rules that remove what a query does not need: a clause, a sub-query, a join, or a column."""

from collections.abc import Mapping, Sequence, Set
from typing import Any

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import group_aggregates, has_effects, has_total, has_volatile, is_grouped, is_harmless, window_calls
from dsdb.sql.ir.relational import (
    Compound,
    Derived,
    Item,
    Join,
    JoinSide,
    Output,
    Query,
    Relational,
    Select,
    SetOperator,
    SubQuery,
    SubQueryKind,
    TableInput,
    filler,
    replace,
    sub_query,
)
from dsdb.sql.ir.rewriting import column_names, columns_in, has_query, rewritten, with_columns, with_own_scalars, written_order
from dsdb.sql.ir.scalars import (
    MIRRORED,
    AggregateCall,
    Cast,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    Parameter,
    Scalar,
    SortKey,
    case_of,
    coalesce_of,
    column_for,
    column_of,
    comparator_of,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
    negated,
    null_test,
    sorted_values,
)
from dsdb.sql.plan.rewrites.context import Context, have_one_equality
from dsdb.sql.types.key_forms import compare_alike, keeps_order
from dsdb.sql.types.sql_type import BIGINT, BOOL


def remove_unused_clauses(node: Relational, context: Context) -> Relational:
    """Remove the clauses of a sub-query that cannot change the result of EXISTS, IN, ANY, ALL or a count.  It may then become a join.

    EXISTS (SELECT DISTINCT x FROM t WHERE … ORDER BY x LIMIT 5)     ─▶   EXISTS (SELECT FROM t WHERE …)
    EXISTS (SELECT count(*) FROM t WHERE …)                          ─▶   true
    (SELECT count(*) FROM (SELECT … ORDER BY x LIMIT 1) q)           ─▶   CASE WHEN EXISTS (SELECT …) THEN 1 ELSE 0 END
    a IN (SELECT x FROM t ORDER BY y)                                ─▶   a IN (SELECT x FROM t)
    """

    def simplified(part: Scalar) -> Scalar | None:
        if not isinstance(part, SubQuery):
            return None
        query = part.query
        if not isinstance(query, Select) or has_volatile(query) or has_effects(query):
            return part
        if part.kind is SubQueryKind.VALUE and (counted := _counted_row(query)) is not None:
            exists = sub_query(SubQueryKind.EXISTS, _only_existence(counted, context), BOOL)
            return case_of([(exists, constant(1, BIGINT))], constant(0, BIGINT), BIGINT)
        if part.kind is SubQueryKind.EXISTS:
            is_true = _is_one_group(query, context) and not query.counts
            return constant(True, BOOL) if is_true else part.with_query(_only_existence(query, context))
        is_unordered = part.kind in (SubQueryKind.ANY, SubQueryKind.ALL) and not (query.counts or query.distinct_on)
        return part.with_query(replace(query, order=())) if query.order and is_unordered and not is_grouped(query) else part

    return with_own_scalars(node, lambda scalar: rewritten(scalar, simplified)) if node.sub_queries else node


def _counted_row(select: Select) -> Select | None:
    """Return the query with LIMIT 1 of which a SELECT only counts the rows; None for another SELECT."""
    rows = select.first.query if isinstance(select.first, Derived) and select.is_plain and not (select.joins or select.where) else None
    if not isinstance(rows, Select) or not isinstance(rows.limit, Constant) or rows.limit.value != 1:
        return None
    count = select.values[0]
    is_count = isinstance(count, AggregateCall) and count.name == "count" and not count.operands and count.over is None
    return rows if is_count else None


def _is_one_group(select: Select, context: Context) -> bool:
    """Tell whether a SELECT has aggregates of all its rows, and so one row before its LIMIT.  Nobody notices if it does not run."""
    if select.group or select.having or select.ctes or not (aggregates := group_aggregates(*select.results)):
        return False
    # An aggregate of outer columns belongs to the outer query.
    return column_names(aggregates).issubset(select.item_columns) and not context.reaches_effects(select)


def _only_existence(select: Select, context: Context) -> Select:
    """Return a SELECT that has a row exactly if another has one."""
    if select.offset or (select.is_plain and set(map(type, select.values)) <= {Constant}):
        return select
    if has_total(select) and not select.having:
        return select
    if select.limit is not None:
        if is_barrier(select.limit) or not context.knows(select.limit):
            return select
        limit: Any = compile_scalar(select.limit, {})
        if not context.assumptions.observe(lambda parameters: (count := limit((), parameters)) is None or count > 0):
            return select
    rows = replace(select.only_rows(filler(context.new_name("exists"))), ctes=select.ctes)
    return replace(rows, group=select.group, having=select.having) if select.having else rows


def inline_values(node: Relational, context: Context) -> Relational:
    """Replace a sub-query of a condition that only selects a constant or a parameter.  Estimates and spans then see the value.

    WHERE id > (SELECT $1)     ─▶   WHERE id > $1
    """

    def inlined(part: Scalar) -> Scalar | None:
        if not isinstance(part, SubQuery):
            return None
        query = part.query
        if part.kind is not SubQueryKind.VALUE or not isinstance(query, Select) or query.first or query.where or not query.is_plain:
            return part
        return value if isinstance(value := query.values[0], Constant | Parameter) and value.type == part.type else part

    return context.with_conditions(node, lambda conditions: [rewritten(each, inlined) for each in conditions])


def compare_with_extremes(node: Relational, context: Context) -> Relational:
    """Replace an EXISTS that only bounds an indexed column by a comparison with that column's least or greatest value.

    EXISTS (SELECT FROM t WHERE t.at < a.at)     ─▶   (SELECT at FROM t WHERE at IS NOT NULL ORDER BY at LIMIT 1) < a.at

    The sub-query then runs once.  Otherwise the row executor looks up each outer row, and DuckDB compares all pairs of rows.
    """

    def compared(part: Scalar) -> Scalar | None:
        if not isinstance(part, SubQuery):
            return None
        test = _with_extreme(part, context)
        return part if test is None else coalesce_of([test, constant(False, BOOL)], BOOL)

    # In a conjunct, NULL is as good as false.
    node = context.with_conditions(node, lambda conditions: [_with_extreme(each, context) or each for each in conditions])
    return with_own_scalars(node, lambda scalar: rewritten(scalar, compared))


def _with_extreme(exists: Scalar, context: Context) -> Scalar | None:
    """Return the comparison that is true exactly if such an EXISTS is; None for any other scalar."""
    query = exists.query if isinstance(exists, SubQuery) and exists.kind is SubQueryKind.EXISTS else None
    if not isinstance(query, Select) or not isinstance(query.first, TableInput) or query.joins or not query.is_plain or is_grouped(query):
        return None
    source, bound = context.filterable(query.first), query.where
    if source is None or source.conditions() or not isinstance(bound, Comparison) or context.must_run_once(query):
        return None
    if (found := _outer_bound(bound, source)) is None:
        return None
    own, operator, outer = found
    if not _leads_index(source, own.name, context):
        return None
    is_greatest, output = operator in (Comparator.GT, Comparator.GE), Output(context.new_name("extreme"), own)
    order = SortKey(own, is_greatest, nulls_first=is_greatest)
    # Like an index, a constraint may be younger than the rows that the statement reads.
    has_nulls = source.table.columns[source.positions[own.name]].nullable or not context.uses_indexes
    first = Select((output,), query.first, where=negated(null_test(own)) if has_nulls else None, order=(order,), limit=constant(1, BIGINT))
    context.types[output.name] = own.type
    return comparison(operator, sub_query(SubQueryKind.VALUE, first, own.type), outer)


def _outer_bound(bound: Comparison, source: BaseSource) -> tuple[ColumnRef, Comparator, ColumnRef] | None:
    """Read a comparison as `own < outer`, or with ≤, > or ≥, between a table's column and an outer one that has the same order."""
    if bound.operator is Comparator.EQ or bound.operator not in MIRRORED:
        return None
    is_mirrored = column_of(bound.operands[1]) in source.positions
    operator, (own, outer) = (MIRRORED[bound.operator], bound.operands[::-1]) if is_mirrored else (bound.operator, bound.operands)
    if not (isinstance(own, ColumnRef) and isinstance(outer, ColumnRef)) or outer.name in source.positions:
        return None
    return None if own.type.is_row or not have_one_equality(own.type, outer.type) else (own, operator, outer)


def _leads_index(source: BaseSource, name: str, context: Context) -> bool:
    """Tell whether the primary key or an index of all rows begins with a column."""
    if name not in source.positions or source.tree is not None:
        return False
    table = source.table
    indexes = [each for each in table.indexes if context.uses_indexes and each.predicate is None and each.state is IndexState.PUBLIC]
    firsts = [each.columns[0].column_id for each in (table.primary, *indexes) if each.is_valid and not (each.method or each.buckets)]
    return table.columns[source.positions[name]].column_id in firsts


def remove_unused_joins(node: Relational, context: Context) -> Relational:
    """Remove a left join that matches at most one row, if nothing uses its columns.  Views and ORMs write many of these.

    SELECT a.x FROM a LEFT JOIN b ON b.id = a.b_id     ─▶   SELECT a.x FROM a
    """
    if not isinstance(node, Select) or node.is_star:
        return node
    select = node
    for at, join in reversed(list(enumerate(node.joins))):
        if join.side is JoinSide.LEFT and _matches_once(join, context):
            select = _without_unused_join(select, at)
    return select


def _without_unused_join(select: Select, at: int) -> Select:
    """Return a SELECT without one of its joins; the SELECT itself if it uses a column of that."""
    without = replace(select, joins=(*select.joins[:at], *select.joins[at + 1 :]))
    return without if column_names([without]).isdisjoint(select.joins[at].item.columns) else select


def remove_unused_matches(node: Relational, context: Context) -> Relational:
    """Test with EXISTS in place of a join that only repeats rows, if DISTINCT or groups ignore that.  A common key then makes no pairs.

    SELECT DISTINCT a.x FROM a JOIN b ON b.k = a.k     ─▶   SELECT DISTINCT a.x FROM a WHERE EXISTS (SELECT FROM b WHERE b.k = a.k)
    """
    if not isinstance(node, Select) or node.is_star or not _ignores_repeats(node) or any(join.side.extends_left for join in node.joins):
        return node
    select = node
    for at in reversed(range(len(node.joins))):
        select = _with_exists(select, at, context) or select
    # The join may be the guard of a condition, and EXISTS may be tested after that.
    return node if select is node or context.reaches_effects(node) or context.needs_guard(node.only_rows(())) else select


def _ignores_repeats(select: Select) -> bool:
    """Tell whether a SELECT gives the same result however often its FROM has each row."""
    if not is_grouped(select):
        return select.is_distinct and not window_calls(*select.results)
    # A sub-query may have further aggregates of these groups, and an aggregate of outer columns belongs to the outer query.
    calls = group_aggregates(*select.results)
    if has_query(*select.results) or not column_names(calls).issubset(select.item_columns):
        return False
    return all((call.name in ("min", "max") or call.is_distinct) and not call.reduction for call in calls)


def remove_repeating_joins(node: Relational, context: Context) -> Relational:
    """Remove a left join whose columns nothing uses, if DISTINCT, groups, EXISTS or IN ignore how often it repeats a row.

    SELECT max(a.x) FROM a LEFT JOIN b ON b.k = a.k     ─▶   SELECT max(a.x) FROM a
    x IN (SELECT a.x FROM a LEFT JOIN b ON b.k = a.k)   ─▶   x IN (SELECT a.x FROM a)
    """
    tested = [each.query for each in node.sub_queries if each.kind in (SubQueryKind.EXISTS, SubQueryKind.ANY, SubQueryKind.ALL)]
    queries = {query: new for query in tested if (new := _with_same_rows(query, context)) is not query}

    def replaced(part: Scalar) -> Scalar | None:
        return part.with_query(queries.get(part.query, part.query)) if isinstance(part, SubQuery) else None

    result = with_own_scalars(node, lambda scalar: rewritten(scalar, replaced)) if queries else node
    if isinstance(result, Select) and _ignores_repeats(result):
        result = _without_repeating_joins(result, context)
    return node if result is node or context.reaches_effects(node) else result


def _with_same_rows(query: Query, context: Context) -> Query:
    """Return a query that gives each row of another at least once, and no other rows."""
    if not isinstance(query, Select) or not query.is_plain or is_grouped(query) or window_calls(*query.values):
        return query
    return _without_repeating_joins(query, context)


def _without_repeating_joins(select: Select, context: Context) -> Select:
    """Remove the unused left joins of a SELECT, and of the queries in its FROM that pass their repeated rows on."""
    if select.is_star:
        return select
    for at, join in reversed(list(enumerate(select.joins))):
        if join.side is JoinSide.LEFT and _cannot_fail(join, context):
            select = _without_unused_join(select, at)
    for at, item in enumerate(select.items):
        if isinstance(item, Derived) and (query := _with_same_rows(item.query, context)) is not item.query:
            select = select.with_items([*select.items[:at], replace(item, query=query), *select.items[at + 1 :]])
    return select


def _cannot_fail(join: Join, context: Context) -> bool:
    """Tell whether a join reads a stored table by conditions that raise no error.  PostgreSQL runs the join, and would raise it."""
    source = context.filterable(join.item)
    return source is not None and all(map(is_harmless, [*conjuncts_of(join.on), *source.conditions()]))


def _with_exists(select: Select, at: int, context: Context) -> Select | None:
    """Replace a join by EXISTS; None unless its table is used only in equalities with the columns of one other item."""
    item, side, on = select.joins[at]
    if side is not JoinSide.INNER or (source := context.filterable(item)) is None:
        return None
    own, conditions = set(item.columns), [*conjuncts_of(on), *conjuncts_of(select.where)]
    links = [each for each in conditions if column_names([each]) & own]
    others = [each for each in conditions if not column_names([each]) & own]
    if not links or not all(map(_is_link, links)) or _matches_once(Join(item, on=conjunction(links)), context):
        return None
    # Without an index there is no lookup that could stop at the first match, and DuckDB orders joins better than sub-queries.
    if not any(_leads_index(source, name, context) for name in column_names(links)):
        return None
    without = replace(select, joins=(*select.joins[:at], *select.joins[at + 1 :]), where=conjunction(others))
    # A table between two others would leave their cross join behind.
    partners = column_names(links) - own
    if column_names([without]) & own or not partners or not any(partners.issubset(each.columns) for each in without.items):
        return None
    rows = Select(filler(context.new_name("exists")), item, where=conjunction(links))
    return replace(without, where=conjunction([*others, sub_query(SubQueryKind.EXISTS, rows, BOOL)]))


def _is_link(condition: Scalar) -> bool:
    sides = condition.operands if comparator_of(condition) is Comparator.EQ else ()
    return bool(sides) and all(map(column_of, sides)) and have_one_equality(sides[0].type, sides[1].type)


def _matches_once(join: Join, context: Context) -> bool:
    if (join.on is not None and has_volatile(join.on)) or has_volatile(join.item):
        return False
    query = join.item.query if isinstance(join.item, Derived) else None
    if isinstance(query, Select) and isinstance(query.limit, Constant) and query.limit.value == 1 and not context.must_run_once(query):
        return True
    if join.on is None:
        return False
    filters = context.sources[join.item.name].filters if isinstance(join.item, TableInput) else []
    pinned = _pinned_columns([*conjuncts_of(join.on), *filters], set(join.item.columns))
    return any(key <= pinned for key in _unique_keys(join.item, context))


def _pinned_columns(conditions: Sequence[Scalar], own: Set[str]) -> set[str]:
    """Return those of an item's columns that some conditions equate with a value from outside the item."""
    pinned = set()
    for condition in conditions:
        sides = condition.operands if comparator_of(condition) is Comparator.EQ and not has_volatile(condition) else ()
        for side, other in zip(sides, sides[::-1]):
            while isinstance(side, Cast) and keeps_order(side.operands[0].type, side.type):
                side = side.operands[0]
            if not isinstance(side, ColumnRef) or side.name not in own:
                continue
            if own.isdisjoint(column_names([other])) and compare_alike(side.type, other.type, only_equality=True):
                pinned.add(side.name)
    return pinned


def _unique_keys(item: Item, context: Context) -> list[set[str | None]]:
    """Return sets of columns in which no two rows of an item are equal, apart from NULLs."""
    if isinstance(item, TableInput) and (source := context.sources[item.name]).is_stored:
        names = {source.table.columns[position].column_id: name for name, position in source.positions.items()}
        indexes = [each for each in source.table.indexes if each.unique and each.predicate is None and each.state is IndexState.PUBLIC]
        # The row ids of partitions repeat.
        primary = [source.table.primary] if source.tree is None else []
        return [
            {names.get(part.column_id) for part in index.columns}
            for index in (*primary, *(indexes if context.uses_indexes else ()))
            if index.is_valid
        ]
    return _keys_of_query(item.query, context) if isinstance(item, Derived) and isinstance(item.query, Select) else []


def _keys_of_query(select: Select, context: Context) -> list[set[str | None]]:
    """Return the outputs that are unique by GROUP BY or DISTINCT, or in the only item of FROM.  None stands for a key that is no output."""
    outputs = {column_of(value): name for name, value in select.outputs} | {name: name for name in select.columns}
    keys: list[set[str | None]] = [{*select.columns}] if select.is_distinct and not select.distinct_on else []
    for parts in filter(None, (select.group, select.distinct_on)):
        keys.append({outputs.get(key.name) if isinstance(key, ColumnRef) else None for key in parts})
    if select.first is not None and not select.joins and not is_grouped(select):
        keys += [{name and outputs.get(name) for name in key} for key in _unique_keys(select.first, context)]
    return keys


def remove_unused_orders(node: Relational, context: Context) -> Relational:
    """Remove the ORDER BY of a joined query if it cannot show in the result, and the LIMIT of one row.  The query can then be merged.

    FROM a, LATERAL (SELECT … FROM b WHERE b.a_id = a.id ORDER BY b.x) s ORDER BY s.id     ─▶   … WHERE b.a_id = a.id) s ORDER BY s.id
    FROM a, LATERAL (SELECT … FROM b WHERE b.id = a.b_id ORDER BY b.x LIMIT 5) s           ─▶   … WHERE b.id = a.b_id) s
    """
    if not isinstance(node, Select) or node.is_star or not node.joins:
        return node
    items = node.items
    for at, (item, side, _) in enumerate(node.joins, 1):
        if side is JoinSide.INNER and isinstance(item, Derived) and isinstance(query := item.query, Select) and query.order:
            rows = replace(query, order=(), limit=None)
            if rows.is_plain and not context.reaches_effects(query) and _is_unseen(query, node, context):
                items[at] = replace(item, query=rows)
    return node if all(new is old for new, old in zip(items, node.items)) else node.with_items(items)


def _is_unseen(inner: Select, outer: Select, context: Context) -> bool:
    """Tell whether a SELECT gives the same result without the ORDER BY and LIMIT of a query that it joins."""
    keys = {column_of(key.value) for key in written_order(inner)}
    if None in keys or is_grouped(inner) or window_calls(*inner.results):
        return False
    table = inner.first if isinstance(inner.first, TableInput) and not inner.joins else None
    if table is not None and _matches_once(Join(table, on=inner.where), context):
        # Without the LIMIT, these may be tested for rows that no outer row refers to.
        conditions = [inner.where, *context.sources[table.name].filters, outer.where, *[join.on for join in outer.joins]]
        return inner.limit is None or (_is_positive(inner.limit) and all(map(is_harmless, filter(None, conditions))))
    if inner.limit is not None or window_calls(*outer.results) or context.must_run_once(outer):
        return False
    if is_grouped(outer):
        return not outer.group and all(map(_ignores_order, group_aggregates(*outer.results)))
    # Rows that the outer order takes for equal must have no order of their own.
    outputs = dict(inner.outputs)
    sorted_by = {column_of(with_columns(key.value, outputs)) for key in written_order(outer)} - {None}
    return keys <= sorted_by or (table is not None and _primary_key(table, context) <= sorted_by)


def _is_positive(limit: Scalar) -> bool:
    return isinstance(limit, Constant) and isinstance(limit.value, int) and limit.value > 0 and not is_barrier(limit)


def _ignores_order(call: AggregateCall) -> bool:
    return call.name == "count" or (call.name in ("min", "max", "sum", "avg") and not (call.type.is_float or call.reduction))


def _primary_key(table: TableInput, context: Context) -> set[str | None]:
    """Return the columns that tell all rows of a table apart; only None if it has no such columns."""
    return {None} if context.sources[table.name].tree is not None else next(iter(_unique_keys(table, context)), {None})


def remove_unused_columns(node: Relational, context: Context) -> Relational:
    """Remove the outputs of a query in FROM that nothing uses.  An index may then have all columns, and a join may become unused.

    SELECT id FROM (SELECT id, upper(name) FROM t) v     ─▶   SELECT id FROM (SELECT id FROM t) v
    SELECT 1 FROM (SELECT count(*) FROM t) v             ─▶   SELECT 1 FROM (SELECT) v
    SELECT count(*) FROM (SELECT … ORDER BY x LIMIT 9) v ─▶   SELECT count(*) FROM (SELECT … LIMIT 9) v
    """
    if not isinstance(node, Select) or node.is_star or Derived not in map(type, node.items):
        return node
    items = node.items
    named = [columns_in([item]) if len(items) > 1 else {} for item in items]
    used = columns_in([*node.scalars(), *node.ctes])
    for at, item in enumerate(items):
        if isinstance(item, Derived):
            wanted = used | {name: each for later in named[at + 1 :] for name, each in later.items()}
            rows = _in_any_order(item.query, context) if wanted.keys().isdisjoint(item.columns) else item.query
            query = _with_only(rows, {name: wanted[name] for name in item.columns if name in wanted})
            if isinstance(query, Select) and wanted.keys().isdisjoint(item.columns) and _is_one_group(query, context):
                query = Select(filler(f"no_{query.columns[0]}"), limit=query.limit, offset=query.offset)
            items[at] = item if query is item.query else replace(item, query=query)
    return node if all(new is old for new, old in zip(items, node.items)) else node.with_items(items)


def _in_any_order(query: Query, context: Context) -> Query:
    """Return a query that gives as many rows as another, without sorting them."""
    if not isinstance(query, Select) or not query.order or query.distinct_on or context.reaches_effects(query):
        return query
    # An aggregate or a set-returning call in ORDER BY changes the number of rows.
    are_columns = all(column_of(key.value) for key in written_order(query))
    return replace(query, order=()) if are_columns and not context.needs_guard(query) else query


def _with_only(query: Query, wanted: Mapping[str, Scalar]) -> Query:
    """Return a query with fewer columns, among them some wanted ones.  wanted: a node for each."""
    if len(wanted) == len(query.columns):
        return query
    if isinstance(query, Compound):
        places = _needed_places(query, {at for at, name in enumerate(query.columns) if name in wanted} or {0})
        return _with_places(query, places) if len(places) < len(query.columns) else query
    places = _needed_places(query, {at for at, name in enumerate(query.columns) if name in wanted}, may_drop_star=True)
    if len(places) == len(query.columns):
        return query
    names, outputs = [query.columns[at] for at in sorted(places)], dict(query.outputs)
    kept = [Output(name, outputs[name] if name in outputs else column_for(name, wanted[name])) for name in names]
    return replace(query, is_star=False, outputs=tuple(kept) or filler(f"no_{query.columns[0]}"))


def _needed_places(query: Query, wanted: Set[int], *, may_drop_star: bool = False) -> set[int]:
    """Return the places of some columns, and of those without which a query would give other rows."""
    everything = set(range(len(query.columns)))
    if isinstance(query, Compound):
        if query.operator is not SetOperator.UNION or query.is_distinct:
            return everything
        return _needed_places(query.left, wanted) | _needed_places(query.right, wanted)
    if (query.is_star and not may_drop_star) or (query.is_distinct and not query.distinct_on) or (not query.group and is_grouped(query)):
        return everything
    sorted_by = column_names([*sorted_values(query.order), *query.distinct_on])
    needed = {name for name, value in query.outputs if name in sorted_by or has_volatile(value)}
    return {*wanted, *[at for at, name in enumerate(query.columns) if name in needed]}


def _with_places(query: Query, places: Set[int]) -> Query:
    if isinstance(query, Compound):
        return replace(query, left=_with_places(query.left, places), right=_with_places(query.right, places))
    return replace(query, outputs=tuple([query.outputs[at] for at in sorted(places)]))
