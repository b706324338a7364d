"""Turns the search for each row's previous or next row into DuckDB's ASOF join.

    FROM a, LATERAL (SELECT x FROM b WHERE b.k = a.k AND b.at < a.at ORDER BY b.at DESC LIMIT 1) s
        ─▶  FROM a ASOF JOIN (SELECT x, k, at FROM b) s ON a.k = s.k AND a.at > s.at

That sorts each side once.  DuckDB would otherwise make all pairs of rows within the bound, and then keep the first of each.
Such a sub-query in an expression becomes a column of a left join, also if it asks for `max(b.at)`.  Further sort keys choose among the
rows of `b` before the join.

Invariants:
- No later pass changes the items of a FROM, because it would take the join for one that gives all matches.
- The planner asks the same functions what DuckDB will do (`sorted_inputs`).
"""

import itertools
from collections.abc import Iterator, Set
from dataclasses import replace
from typing import NamedTuple

from dsdb.sql.duckdb.outer_bounds import Link, can_run_once, links_of
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.relational import (
    Derived,
    Join,
    JoinSide,
    NearestRows,
    Output,
    Query,
    Relational,
    Select,
    SubQuery,
    SubQueryKind,
    TableInput,
)
from dsdb.sql.ir.rewriting import find_relations, free_columns, rewritten, transformed, written_order
from dsdb.sql.ir.scalars import (
    MIRRORED,
    AggregateCall,
    ColumnRef,
    Comparator,
    Constant,
    DuckdbText,
    Scalar,
    SortKey,
    column_for,
    column_of,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
)
from dsdb.sql.types.sql_type import BIGINT


class _Search(NamedTuple):
    """A query that finds a neighbour.

    rows: the query with only the conditions that need no outer row.  links: its equalities, and then its bound.  ties: further sort keys.
    """

    rows: Select
    links: tuple[Link, ...]
    ties: tuple[SortKey, ...]


def with_as_of_joins(query: Query) -> Query:
    """Rewrite a query that is about to be printed."""
    names = (f"nearest_{number}" for number in itertools.count(1))
    return transformed(query, lambda node: _joined(node, names))


def sorted_inputs(query: Query) -> set[str]:
    """Return the input names of the tables in which an ASOF join will find neighbours.

    Earlier passes may rewrite a search that has joins, and a query with draws, so these do not count.
    """
    if has_volatile(query):
        return set()
    searches = [each for select in find_relations(query, Select) for each in _searches(select).values()]
    return {each.rows.first.name for each in searches if isinstance(each.rows.first, TableInput) and not each.rows.joins}


def _searches(select: Select) -> dict[Query, _Search]:
    """Return the queries in FROM and in the expressions of a SELECT that become joins."""
    if select.is_star:
        return {}
    queries = [join.item.query for at, join in enumerate(select.joins) if isinstance(join.item, Derived) and _may_replace(select, at)]
    # A joined column would not be among the keys of the groups.
    values = [each.query for each in select.sub_queries if each.kind is SubQueryKind.VALUE and not select.group]
    forms = {query: query for query in queries} | {query: _as_first_row(query) for query in values}
    found = {query: search for query, form in forms.items() if (search := _search(form, set(select.item_columns))) is not None}
    return {} if found and free_columns(select) else found


def _may_replace(select: Select, at: int) -> bool:
    """Tell whether a join has no condition of its own, or one that WHERE can test."""
    _, side, on = select.joins[at]
    if on is None or (isinstance(on, Constant) and on.value is True):
        return not side.extends_left
    return side is JoinSide.INNER and not any(join.side.extends_left for join in select.joins[at:])


def _search(query: Query, outer: Set[str]) -> _Search | None:
    """Take a query apart if it finds a neighbour of a row with some columns."""
    if not isinstance(query, Select) or not _is_one(query.limit):
        return None
    links = links_of(query, outer)
    equalities = [link for link in links.values() if link is not None and link.operator is Comparator.EQ]
    bounds = [link for link in links.values() if link is not None and link.operator is not Comparator.EQ]
    order = [key for key in written_order(query) if column_of(key.value) not in [link.own.name for link in equalities]]
    if len(bounds) != 1 or bounds[0].operator is Comparator.NE or not all(column_of(key.value) in query.item_columns for key in order):
        return None
    # If the query gives no column of its row, any row will do.
    if not (_begins_at(order[0], bounds[0]) if order else set(map(type, query.values)) == {Constant}):
        return None
    rows = replace(query, where=conjunction([each for each, link in links.items() if link is None]), order=(), limit=None)
    return _Search(rows, (*equalities, *bounds), tuple(order[1:])) if can_run_once(rows) else None


def _as_first_row(query: Query) -> Query:
    """Return the query of a value with an order and a limit in place of `min` or `max` of a column.

    It has the same value only if a condition rejects the column's NULLs, as the bound of a search does.
    """
    if not isinstance(query, Select) or not query.is_plain or len(query.outputs) != 1:
        return query
    [(name, call)] = query.outputs
    if not isinstance(call, AggregateCall) or call.name not in ("min", "max") or call.over or call.reduction or len(call.operands) != 1:
        return query
    [value] = call.operands
    first = replace(query, outputs=(Output(name, value),), order=(SortKey(value, call.name == "max"),), limit=constant(1, BIGINT))
    return first if value.type == call.type else query


def _is_one(limit: Scalar | None) -> bool:
    return limit.text == "1" if isinstance(limit, DuckdbText) else isinstance(limit, Constant) and limit.value == 1


def _begins_at(key: SortKey, bound: Link) -> bool:
    """Tell whether an order has the values first that are nearest to a bound."""
    return column_of(key.value) == bound.own.name and key.is_descending == (bound.operator in (Comparator.LT, Comparator.LE))


def _joined(select: Relational, names: Iterator[str]) -> Relational:
    if not isinstance(select, Select) or not (searches := _searches(select)):
        return select
    joins, where = list(select.joins), conjuncts_of(select.where)
    for at, (item, side, on) in enumerate(select.joins):
        if isinstance(item, Derived) and item.query in searches:
            joins[at], where = _join(searches[item.query], side, names), [*where, *conjuncts_of(on)]
    columns: dict[Query, ColumnRef] = {}

    def joined(node: Scalar) -> Scalar | None:
        if not isinstance(node, SubQuery):
            return None
        if node.kind is SubQueryKind.VALUE and node.query in searches and node.query not in columns:
            search, columns[node.query] = searches[node.query], column_for(next(names), node)
            rows = replace(search.rows, outputs=(Output(columns[node.query].name, search.rows.values[0]),))
            joins.append(_join(search._replace(rows=rows), JoinSide.LEFT, names))
        return columns.get(node.query, node) if node.kind is SubQueryKind.VALUE else node

    where = [rewritten(each, joined) for each in where]
    changed = select.with_results(lambda value: rewritten(value, joined))
    return replace(changed, joins=tuple(joins), where=conjunction(where))


def _join(search: _Search, side: JoinSide, names: Iterator[str]) -> Join:
    keys = [Output(next(names), link.own) for link in search.links]
    rows = search.rows.with_more(keys)
    if search.ties:
        distinct_on = tuple([key.value for key in keys])
        rows = replace(rows, is_distinct=True, distinct_on=distinct_on, order=(*map(SortKey, distinct_on), *search.ties))
    on = [comparison(MIRRORED[link.operator], link.outer, column_for(*key)) for link, key in zip(search.links, keys)]
    return Join(NearestRows(rows, next(names)), side, conjunction(on))
