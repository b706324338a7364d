"""Keeps the order of a sorted sub-query for the parts of a query that depend on it.

PostgreSQL and the row executor pass rows on in their order.  DuckDB does not, once it uses threads or runs a sub-query as a join.
So the sort keys become outputs, and whatever depends on the order sorts by them again:

    SELECT json_agg(id) FROM (SELECT id FROM t ORDER BY k DESC)
        ─▶  SELECT json_agg(id ORDER BY r1 DESC) FROM (SELECT id, k AS r1 FROM t ORDER BY r1 DESC)

These depend on it, unless they have an ORDER BY: aggregates that collect values, window functions that count rows, LIMIT, ARRAY(SELECT …),
and the result of a statement with joins or sub-queries.  The order passes through conditions, outputs, joins, WITH and UNION ALL.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TypeAlias

from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.bind.scalars.json_building import JSON_AGGREGATES
from dsdb.sql.bind.scalars.set_functions import ordinality
from dsdb.sql.ir.properties import group_aggregates, is_grouped, window_calls
from dsdb.sql.ir.relational import (
    AnyBlock,
    Block,
    CommonTable,
    Compound,
    CteReference,
    Derived,
    Expansion,
    Item,
    Output,
    Query,
    Relational,
    Select,
    SetOperator,
    SubQuery,
    SubQueryKind,
)
from dsdb.sql.ir.rewriting import find_relations, nodes_in, rewritten, with_children
from dsdb.sql.ir.scalars import AggregateCall, ColumnRef, Scalar, SortKey, column_for, column_of, constant
from dsdb.sql.types.sql_type import INT

_COLLECTING = frozenset({"array_agg", "string_agg", "xmlagg", *JSON_AGGREGATES})
_ARRAYS = (SubQueryKind.ARRAY, SubQueryKind.ARRAY_OF_ARRAYS)
_COUNTING = frozenset({"row_number", "lag", "lead", "ntile"})
"""Window functions that ignore the frame, which an ORDER BY would change."""

Keys: TypeAlias = list[SortKey]
"""The elements of an ORDER BY."""


def keep_input_order(tree: Query, names: Iterator[str]) -> Query:
    """Rewrite a bound query.  names: gives unused ones."""
    if not any(select.order for select in find_relations(tree, Select) if select is not tree):
        return tree
    arrays = {node.query for node in nodes_in(tree) if isinstance(node, SubQuery) and node.kind in _ARRAYS}
    orders = _Orders(names)

    def visit(old: Relational) -> Relational:
        node = with_children(old, visit)
        if isinstance(node, CommonTable) and node.recursion is None:
            orders.ctes[node.name] = node.query
        if not isinstance(node, Select):
            return node
        is_cut = bool(node.offset or (node.limit and not is_barrier(node.limit)))
        return _with_order(node, orders, is_seen=is_cut or old in arrays)

    result = with_children(tree, visit)
    if isinstance(result, Select):
        result = _with_order(result, orders, is_seen=_has_join(tree))
    return with_children(result, orders.with_sorted_ctes)


def _with_order(select: Select, orders: "_Orders", *, is_seen: bool) -> Select:
    """Sort the calls of a SELECT that depend on the order of its rows.  is_seen: sort the SELECT too."""
    has_groups = is_grouped(select)
    users = [node for node in (group_aggregates if has_groups else window_calls)(*select.results) if _needs_order(node)]
    is_sorted = is_seen and _passes_order(select)
    rows, keys = orders.of_rows(select) if users or is_sorted else (select, [])

    def ordered(node: Scalar) -> Scalar | None:
        if not isinstance(node, AggregateCall) or node not in users:
            return node if isinstance(node, SubQuery) else None
        return node.with_order(keys) if node.over is None else node.with_over(node.over._replace(order=tuple(keys)))

    if not keys:
        return select
    rows = rows.with_results(lambda value: rewritten(value, ordered))
    return replace(rows, order=tuple(keys)) if is_sorted else rows


def _needs_order(node: AggregateCall) -> bool:
    if node.over is not None:
        return node.name in _COUNTING and not node.over.order
    # json_agg(DISTINCT …) has its sort key as further arguments.
    return node.name in _COLLECTING and not node.order and not node.is_distinct and node.argument_count <= 2


def _passes_order(select: Select) -> bool:
    """Tell whether a SELECT gives its rows in the order in which it gets them."""
    has_partitions = any(node.over.partition for node in select.scalar_nodes if isinstance(node, AggregateCall) and node.over)
    return not (select.order or has_partitions or select.is_distinct or is_grouped(select))


def _has_join(node: Relational) -> bool:
    """Tell whether a join may lose the order.  A sub-query in an expression runs as one too.  Those below the sort do no harm."""
    if isinstance(node, Select) and node.order:
        return False
    return bool(node.sub_queries or (isinstance(node, Block) and node.joins)) or any(map(_has_join, node.inputs()))


class _Orders:
    """Finds the order of nodes.  Each method returns its node with further outputs for the sort keys, and these keys."""

    def __init__(self, names: Iterator[str]) -> None:
        self.ctes: dict[str, Query] = {}
        """The queries of WITH that are not recursive."""
        self._sorted_ctes: dict[str, tuple[Query, Keys]] = {}
        """Those of them whose order a reader has asked for."""
        self._names = names

    def with_sorted_ctes(self, node: Relational) -> Relational:
        """Return a tree whose queries of WITH give the sort keys that their readers need."""
        if isinstance(node, CommonTable) and node.name in self._sorted_ctes:
            node = replace(node, query=self._sorted_ctes[node.name][0])
        return with_children(node, self.with_sorted_ctes)

    def of_rows(self, block: AnyBlock) -> tuple[AnyBlock, Keys]:
        """Find the order of a FROM.  A later item orders the rows for one row of those before it."""
        if any(join.side.extends_left for join in block.joins):
            return block, []
        items, keys = block.items, Keys()
        for at, item in enumerate(items):
            items[at], own = self._of_item(item)
            keys += own
            if not keys and not (isinstance(block, Select) and block.group):
                break
        return block.with_items(items), keys

    def _of_item(self, item: Item) -> tuple[Item, Keys]:
        if isinstance(item, Derived):
            query, keys = self._of_query(item.query)
            return replace(item, query=query), keys
        if isinstance(item, Expansion):
            item, keys = self.of_rows(item)
            item, numbers = self._giving(item, [SortKey(ordinality())] if keys else [])
            return item, keys + numbers
        if not isinstance(item, CteReference) or item.target not in self.ctes:
            return item, []
        if item.target not in self._sorted_ctes:
            self._sorted_ctes[item.target] = self._of_query(self.ctes[item.target])
        query, keys = self._sorted_ctes[item.target]
        columns = (*item.columns, *[next(self._names) for _ in query.columns[len(item.columns) :]])
        return replace(item, columns=columns), [_by(key, columns[query.columns.index(column_of(key.value))]) for key in keys]

    def _of_query(self, query: Query) -> tuple[Query, Keys]:
        if isinstance(query, Compound):
            return self._of_union(query)
        if query.order:
            query, keys = self._giving(query, query.order, query.columns)
            return replace(query, order=tuple(keys)), keys
        query, keys = self.of_rows(query) if _passes_order(query) else (query, [])
        return (query, keys) if query.is_star else self._giving(query, keys)

    def _of_union(self, union: Compound) -> tuple[Query, Keys]:
        """Order the rows of UNION ALL by their side, and then as that side does, if one of them is sorted."""
        appended = _appended(union)
        sides = [side for side in appended if isinstance(side, Select) and not side.is_star]
        orders = list(map(self._of_query, sides)) if len(sides) == len(appended) else []
        if not any(keys for _, keys in orders):
            return union, []
        above: dict[Relational, tuple[Select, Keys]] = {}
        for number, side in enumerate(sides):
            # The keys of one side are further outputs, which all sides need.  So a SELECT above each side gives them all.
            keys: Keys = [SortKey(constant(number, INT))]
            for at, (_, own) in enumerate(orders):
                keys += own if at == number else [key.of(constant(None, key.value.type)) for key in own]
            outputs = tuple([Output(name, column_for(name, value)) for name, value in side.outputs])
            above[side] = self._giving(Select(outputs, Derived(orders[number][0], next(self._names))), keys)

        def with_sides(node: Relational) -> Relational:
            return above[node][0] if node in above else with_children(node, with_sides)

        return with_children(union, with_sides), above[sides[0]][1]

    def _giving(self, block: AnyBlock, keys: Sequence[SortKey], given: Sequence[str] = ()) -> tuple[AnyBlock, Keys]:
        """Add outputs for sort keys, except for some columns that the block gives."""
        names = [key.value.name if isinstance(key.value, ColumnRef) and key.value.name in given else next(self._names) for key in keys]
        return block.with_more(Output(name, key.value) for name, key in zip(names, keys) if name not in given), list(map(_by, keys, names))


def _appended(query: Query) -> list[Query]:
    """Return the sides of a chain of UNION ALL."""
    if isinstance(query, Compound) and query.operator is SetOperator.UNION and not query.is_distinct:
        return _appended(query.left) + _appended(query.right)
    return [query]


def _by(key: SortKey, name: str) -> SortKey:
    return key.of(column_for(name, key.value))
