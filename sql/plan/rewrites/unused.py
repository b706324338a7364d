"""The rules that remove what a query does not need: a clause, a join, or a column."""

from collections.abc import Mapping, Set
from dataclasses import replace
from typing import Any

from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import has_effects, has_volatile, is_grouped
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
)
from dsdb.sql.ir.rewriting import column_names, columns_in, rewritten, with_own_scalars
from dsdb.sql.ir.scalars import (
    Cast,
    ColumnRef,
    Comparator,
    Constant,
    Scalar,
    column_for,
    column_of,
    comparator_of,
    conjuncts_of,
    sorted_values,
)
from dsdb.sql.plan.rewrites.context import Context, group_columns
from dsdb.sql.types.key_forms import compare_alike, keeps_order


def remove_unused_clauses(node: Relational, context: Context) -> Relational:
    """Remove the clauses of a sub-query that cannot change the result of EXISTS, IN, ANY or ALL.  It may then become a join.

    EXISTS (SELECT DISTINCT x FROM t WHERE … ORDER BY x LIMIT 5)     ─▶   EXISTS (SELECT FROM t WHERE …)
    a IN (SELECT x FROM t ORDER BY y)                                ─▶   a IN (SELECT x FROM t)
    """

    def simplified(part: Scalar) -> Scalar | None:
        if not isinstance(part, SubQuery):
            return None
        query = part.query
        if not isinstance(query, Select) or has_volatile(query) or has_effects(query):
            return part
        if part.kind is SubQueryKind.EXISTS:
            return part.with_query(_only_existence(query, context))
        is_unordered = part.kind in (SubQueryKind.ANY, SubQueryKind.ALL) and not (query.counts or query.distinct_on)
        return part.with_query(replace(query, order=())) if query.order and is_unordered and not is_grouped(query) else part

    return with_own_scalars(node, lambda scalar: rewritten(scalar, simplified)) if node.sub_queries else node


def _only_existence(select: Select, context: Context) -> Select:
    """Return a SELECT that has a row exactly if another has one."""
    if select.offset or (select.is_plain and set(map(type, select.values)) <= {Constant}):
        return select
    # Without keys, or with grouping sets, even no rows make a group.
    if is_grouped(select) and not (group_columns(select) or select.having):
        return select
    if select.limit is not None:
        if is_barrier(select.limit) or not context.knows(select.limit):
            return select
        limit: Any = compile_scalar(select.limit, {})
        if not context.assumptions.observe(lambda parameters: (count := limit((), parameters)) is None or count > 0):
            return select
    rows = replace(select.only_rows(filler(context.new_name("exists"))), ctes=select.ctes)
    return replace(rows, group=select.group, having=select.having) if select.having else rows


def remove_unused_joins(node: Relational, context: Context) -> Relational:
    """Remove a left join that matches at most one row, if nothing uses its columns.  Views and ORMs write many of these.

    SELECT a.x FROM a LEFT JOIN b ON b.id = a.b_id     ─▶   SELECT a.x FROM a
    """
    if not isinstance(node, Select) or node.is_star:
        return node
    select = node
    for at, join in reversed(list(enumerate(node.joins))):
        if join.side is JoinSide.LEFT and _matches_once(join, context):
            without = replace(select, joins=(*select.joins[:at], *select.joins[at + 1 :]))
            select = without if column_names([without]).isdisjoint(join.item.columns) else select
    return select


def _matches_once(join: Join, context: Context) -> bool:
    if join.on is None or has_volatile(join.on) or has_volatile(join.item):
        return False
    own, filters = set(join.item.columns), context.sources[join.item.name].filters if isinstance(join.item, TableInput) else []
    pinned = set()
    for condition in [*conjuncts_of(join.on), *filters]:
        sides = condition.operands if comparator_of(condition) is Comparator.EQ and not has_volatile(condition) else ()
        for side, other in zip(sides, sides[::-1]):
            while isinstance(side, Cast) and keeps_order(side.operands[0].type, side.type):
                side = side.operands[0]
            if isinstance(side, ColumnRef) and side.name in own and own.isdisjoint(column_names([other])):
                pinned |= {side.name} if compare_alike(side.type, other.type, only_equality=True) else set()
    return any(key <= pinned for key in _unique_keys(join.item, context))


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
    if isinstance(item, Derived) and isinstance(query := item.query, Select) and query.group:
        outputs = {column_of(value): name for name, value in query.outputs}
        return [{outputs.get(key.name) if isinstance(key, ColumnRef) else None for key in query.group}]
    return []


def remove_unused_columns(node: Relational, context: Context) -> Relational:
    """Remove the outputs of a query in FROM that nothing uses.  An index may then have all columns, and a join may become unused.

    SELECT id FROM (SELECT id, upper(name) FROM t) v     ─▶   SELECT id FROM (SELECT id FROM t) v
    """
    if not isinstance(node, Select) or node.is_star or Derived not in map(type, node.items):
        return node
    items = node.items
    named = [columns_in([item]) if len(items) > 1 else {} for item in items]
    used = columns_in([*node.scalars(), *node.ctes])
    for at, item in enumerate(items):
        if isinstance(item, Derived):
            wanted = used | {name: each for later in named[at + 1 :] for name, each in later.items()}
            query = _with_only(item.query, {name: wanted[name] for name in item.columns if name in wanted})
            items[at] = item if query is item.query else replace(item, query=query)
    return node if all(new is old for new, old in zip(items, node.items)) else node.with_items(items)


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
