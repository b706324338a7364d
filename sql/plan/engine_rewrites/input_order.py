"""Keeps the order of a sorted sub-query for the parts of a query that depend on it.

PostgreSQL and the row executor pass rows on in their order.  The engine does not, once it uses threads or runs a sub-query as a join.
So the sort keys become outputs, and whatever depends on the order sorts by them again:

    SELECT json_agg(id) FROM (SELECT id FROM t ORDER BY k DESC)
        ─▶  SELECT json_agg(id ORDER BY r1 DESC) FROM (SELECT id, k AS r1 FROM t ORDER BY r1 DESC)

These depend on it, unless they have an ORDER BY: aggregates that collect values, window functions that count rows, LIMIT, ARRAY(SELECT …),
and the result of a statement with joins or sub-queries.  The order passes through conditions, outputs, joins, WITH and UNION ALL.
"""

from collections.abc import Iterator
from typing import TypeAlias

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, constant, type_of
from dsdb.sql.bind.queries.barriers import is_barrier
from dsdb.sql.bind.queries.expansion import calls_of
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate
from dsdb.sql.bind.rewriting import clause_of, from_items, own_nodes
from dsdb.sql.bind.scalars.json_building import JSON_AGGREGATES
from dsdb.sql.bind.scalars.set_functions import ordinality
from dsdb.sql.types.sql_type import INT

_COLLECTING = frozenset({"array_agg", "string_agg", *JSON_AGGREGATES})
_COUNTING = frozenset({"row_number", "lag", "lead", "ntile"})
"""Window functions that ignore the frame, which an ORDER BY would change."""

Keys: TypeAlias = list[exp.Expr]
"""The elements of an ORDER BY."""


def keep_input_order(tree: exp.Expr, names: Iterator[str]) -> None:
    """Rewrite a bound query in place.  names: gives unused ones."""
    selects = list(tree.find_all(exp.Select))
    if not any(select.args.get("order") for select in selects if select is not tree):
        return
    orders = _Orders({cte.alias: cte.this for cte in tree.find_all(exp.CTE)}, names)
    for select in selects:
        users = list(filter(_needs_order, _nodes_of(select)))
        if _is_grouped(select):
            users = list(filter(is_group_aggregate, users))
        elif _passes_order(select) and _shows_order(select, tree):
            users.append(select)
        keys = orders.of_rows(select) if users else []
        for user in users if keys else ():
            user.set("order", exp.Order(expressions=[key.copy() for key in keys]))


def _nodes_of(select: exp.Expr) -> Iterator[exp.Expr]:
    for clause in [*select.expressions, *filter(None, map(select.args.get, ("having", "order")))]:
        yield from own_nodes(clause)


def _needs_order(node: exp.Expr) -> bool:
    if node.args.get("order"):
        return False
    if isinstance(node, exp.Window):
        return node.this.name in _COUNTING
    if not isinstance(node, exp.Anonymous) or node.name not in _COLLECTING or not is_group_aggregate(node):
        return False
    # json_agg(DISTINCT …) has its sort key as further arguments.
    return not node.meta.get("distinct") and len(node.expressions) <= 2


def _is_grouped(select: exp.Expr) -> bool:
    return bool(select.args.get("group") or select.args.get("having")) or any(map(is_group_aggregate, _nodes_of(select)))


def _passes_order(select: exp.Expr) -> bool:
    """Tell whether a SELECT gives its rows in the order in which it gets them."""
    windows = [node for node in _nodes_of(select) if isinstance(node, exp.Window)]
    is_sorted = select.args.get("order") or any(window.args.get("partition_by") for window in windows)
    return not (is_sorted or select.args.get("distinct") or _is_grouped(select))


def _shows_order(select: exp.Expr, tree: exp.Expr) -> bool:
    """Tell whether the order of a SELECT's rows is seen, and the engine may lose it."""
    if select is tree:
        # A sub-query in an expression runs as a join too.  Those below the sort do no harm.
        nodes = tree.walk(prune=lambda node: isinstance(node, exp.Select) and bool(node.args.get("order")))
        return any(isinstance(node, exp.Join | exp.Exists) or (isinstance(node, exp.Subquery) and "type" in node.meta) for node in nodes)
    is_cut = select.args.get("offset") or (select.args.get("limit") and not is_barrier(clause_of(select, "limit")))
    return bool(is_cut) or (select.parent is not None and isinstance(select.parent.parent, exp.Array))


class _Orders:
    """Finds the order of queries, and adds their sort keys to their outputs."""

    def __init__(self, ctes: dict[str, exp.Expr], names: Iterator[str]) -> None:
        self._ctes = {name: query for name, query in ctes.items() if all(table.name != name for table in query.find_all(exp.Table))}
        """The queries of WITH that are not recursive."""
        self._names = names
        self._known: dict[int, Keys] = {}
        """By the id of a query."""

    def of_rows(self, select: exp.Expr) -> Keys:
        """Return the order of a SELECT's FROM.  A later item orders the rows for one row of those before it."""
        if any(join.side in ("RIGHT", "FULL") for join in select.args.get("joins") or ()):
            return []
        keys: Keys = []
        for item in from_items(select):
            keys += self._of_item(item)
            if not keys and not select.args.get("group"):
                break
        return keys

    def _of_item(self, item: exp.Expr) -> Keys:
        if isinstance(item, exp.Subquery):
            return self._of_query(item.unnest())
        if not isinstance(item, exp.Table) or item.name not in self._ctes or not (keys := self._of_query(self._ctes[item.name])):
            return []
        outputs = _output_names(self._ctes[item.name])
        for _ in outputs[len(item.alias_column_names) :]:
            item.args["alias"].append("columns", exp.to_identifier(next(self._names)))
        return [_by(key, item.alias_column_names[outputs.index(key.this.name)]) for key in keys]

    def _of_query(self, query: exp.Expr) -> Keys:
        if id(query) not in self._known:
            is_appended = isinstance(query, exp.Union) and not query.args.get("distinct")
            self._known[id(query)] = self._of_union(query) if is_appended else self._of_select(query) if type(query) is exp.Select else []
        return self._known[id(query)]

    def _of_select(self, select: exp.Expr) -> Keys:
        if order := select.args.get("order"):
            for key in order.expressions:
                if not isinstance(key.this, exp.Column) or key.this.name not in _output_names(select):
                    key.set("this", self._output(select, key.this.copy()))
            return list(order.expressions)
        keys = self.of_rows(select) if _passes_order(select) else []
        if keys and calls_of(select):
            return [*keys, exp.Ordered(this=self._output(select, ordinality()))]
        return keys if select.is_star else [_by(key, self._output(select, key.this.copy()).name) for key in keys]

    def _of_union(self, union: exp.Expr) -> Keys:
        """Order the rows of UNION ALL by their side, and then as that side does, if one of them is sorted."""
        sides, waiting = [], [union]
        while waiting:
            side = waiting.pop().unnest()
            if isinstance(side, exp.Union) and not side.args.get("distinct"):
                waiting += [side.expression, side.this]
            else:
                sides.append(side)
        if any(type(side) is not exp.Select or side.is_star for side in sides):
            return []
        # The keys of one side are further outputs, which all sides need.  So a SELECT above each side leaves them out.
        outputs = [[column(each.alias, type_of(each.this), nullable=True, ordinal=0) for each in side.expressions] for side in sides]
        orders = list(map(self._of_query, sides))
        if not any(orders):
            return []
        found: Keys = []
        for number, side in enumerate(sides):
            keys: list[tuple[exp.Expr, bool]] = [(exp.Ordered(this=constant(number, INT)), True)]
            keys += [(key, at == number) for at, order in enumerate(orders) for key in order]
            above = exp.Select(expressions=[as_output(each, each.name) for each in outputs[number]])
            added = [self._output(above, key.this.copy() if is_own else constant(None, type_of(key.this))) for key, is_own in keys]
            found = found or [_by(key, output.name) for (key, _), output in zip(keys, added)]
            side.replace(above)
            above.set("from_", exp.From(this=exp.Subquery(this=side, alias=exp.TableAlias(this=exp.to_identifier(next(self._names))))))
        return found

    def _output(self, select: exp.Expr, value: exp.Expr) -> exp.Expr:
        """Add an output to a SELECT, and return its column."""
        select.append("expressions", as_output(value, name := next(self._names)))
        return column(name, type_of(value), nullable=True, ordinal=0)


def _output_names(query: exp.Expr) -> list[str]:
    assert isinstance(query, exp.Query), query
    return query.named_selects


def _by(key: exp.Expr, name: str) -> exp.Expr:
    """Copy an element of ORDER BY for another column."""
    copied = key.copy()
    copied.set("this", column(name, type_of(key.this), nullable=True, ordinal=0))
    return copied
