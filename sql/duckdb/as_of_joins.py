"""Turns the search for each row's previous or next row into DuckDB's ASOF join.

    FROM a, LATERAL (SELECT x FROM b WHERE b.k = a.k AND b.at < a.at ORDER BY b.at DESC LIMIT 1) s
        ─▶  FROM a ASOF JOIN (SELECT x, k, at FROM b) s ON a.k = s.k AND a.at > s.at

That sorts each side once.  DuckDB would otherwise make all pairs of rows within the bound, and then keep the first of each.
Such a sub-query in an expression becomes a column of a left join.  Further sort keys choose among the rows of `b` before the join.

An EXISTS with only such a bound needs no join, because DuckDB compares each row with the least or greatest value:

    EXISTS (SELECT FROM b WHERE b.at < a.at)    ─▶    coalesce(a.at > ANY (SELECT at FROM b), false)

Invariants:
- No later pass changes the items of a FROM, because it would take the join for one that gives all matches.
- The planner asks the same functions what DuckDB will do (`sorted_inputs`).
"""

import itertools
from collections.abc import Iterator, Sequence, Set
from dataclasses import replace
from typing import NamedTuple

from dsdb.sql.ir.properties import has_unseen_spellings, has_volatile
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
    quantified,
    sub_query,
)
from dsdb.sql.ir.rewriting import find_relations, free_columns, has_node, rewritten, transformed, with_own_scalars, written_order
from dsdb.sql.ir.scalars import (
    MIRRORED,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    DuckdbText,
    Scalar,
    SortKey,
    coalesce_of,
    column_for,
    column_of,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
)
from dsdb.sql.types.sql_type import BIGINT, BOOL


class _Link(NamedTuple):
    """A comparison of a column of a sub-query, on the left, with a column of the outer row."""

    own: ColumnRef
    operator: Comparator
    outer: ColumnRef


class _Search(NamedTuple):
    """A query that finds a neighbour.

    rows: the query with only the conditions that need no outer row.  links: its equalities, and then its bound.  ties: further sort keys.
    """

    rows: Select
    links: tuple[_Link, ...]
    ties: tuple[SortKey, ...]


def with_as_of_joins(query: Query) -> Query:
    """Rewrite a query that is about to be printed."""
    names = (f"nearest_{number}" for number in itertools.count(1))
    return transformed(query, lambda node: _joined(_with_compared_bounds(node), names))


def sorted_inputs(query: Query) -> set[str]:
    """Return the input names of the tables in which DuckDB will search by a bound without making pairs.

    Earlier passes may rewrite a search that has joins, and a query with draws, so these do not count.
    """
    if has_volatile(query):
        return set()
    selects = list(find_relations(query, Select))
    searches = [each for select in selects for each in _searches(select).values()]
    searches += filter(None, [_bounded_exists(each) for select in selects for each in select.sub_queries])
    return {each.rows.first.name for each in searches if isinstance(each.rows.first, TableInput) and not each.rows.joins}


def _searches(select: Select) -> dict[Query, _Search]:
    """Return the queries in FROM and in the expressions of a SELECT that become joins."""
    if select.is_star:
        return {}
    queries = [join.item.query for at, join in enumerate(select.joins) if isinstance(join.item, Derived) and _may_replace(select, at)]
    # A joined column would not be among the keys of the groups.
    queries += [each.query for each in select.sub_queries if each.kind is SubQueryKind.VALUE and not select.group]
    found = {query: search for query in queries if (search := _search(query, set(select.item_columns))) is not None}
    return {} if found and free_columns(select) else found


def _may_replace(select: Select, at: int) -> bool:
    """Tell whether a join has no condition of its own, or one that WHERE can test."""
    _, side, on = select.joins[at]
    if on is None or (isinstance(on, Constant) and on.value is True):
        return not side.extends_left
    return side is JoinSide.INNER and not any(join.side.extends_left for join in select.joins[at:])


def _search(query: Query, outer: Set[str]) -> _Search | None:
    """Take a query apart if it finds a neighbour of a row with some columns."""
    if not isinstance(query, Select) or query.is_star or not _is_one(query.limit):
        return None
    links = {each: _link(each, set(query.item_columns), outer) for each in conjuncts_of(query.where)}
    equalities = [link for link in links.values() if link is not None and link.operator is Comparator.EQ]
    bounds = [link for link in links.values() if link is not None and link.operator is not Comparator.EQ]
    order = [key for key in written_order(query) if column_of(key.value) not in [link.own.name for link in equalities]]
    # If the query gives no column of its row, any row will do.
    if len(bounds) != 1 or not (_begins_at(order[0], bounds[0]) if order else set(map(type, query.values)) == {Constant}):
        return None
    rows = replace(query, where=conjunction([each for each, link in links.items() if link is None]), order=(), limit=None)
    return _Search(rows, (*equalities, *bounds), tuple(order[1:])) if _can_run_once(rows, order) else None


def _bounded_exists(node: Scalar) -> _Search | None:
    """Take an EXISTS apart if only one bound links it with the outer row."""
    if not isinstance(node, SubQuery) or node.kind is not SubQueryKind.EXISTS or not isinstance(query := node.query, Select):
        return None
    search = _search(replace(query, limit=query.limit or constant(1, BIGINT)), free_columns(query))
    return search if search is not None and len(search.links) == 1 else None


def _with_compared_bounds(select: Relational) -> Relational:
    def compared(node: Scalar) -> Scalar | None:
        if (search := _bounded_exists(node)) is None:
            return node if isinstance(node, SubQuery) else None
        own, operator, outer = search.links[0]
        values = sub_query(SubQueryKind.ANY, replace(search.rows, outputs=(Output(f"bound_{own.name}", own),)), own.type)
        return coalesce_of([quantified(outer, MIRRORED[operator], values), constant(False, BOOL)], BOOL)

    has_queries = isinstance(select, Select) and select.sub_queries
    return with_own_scalars(select, lambda scalar: rewritten(scalar, compared)) if has_queries else select


def _can_run_once(rows: Select, order: Sequence[SortKey]) -> bool:
    """Tell whether DuckDB can compute and sort all rows of a search once, before the join."""
    # Other values could fail for a row that is nobody's neighbour.
    are_columns = all(column_of(key.value) in rows.item_columns for key in order) and {ColumnRef, Constant} >= set(map(type, rows.values))
    if not rows.is_plain or not are_columns:
        return False
    # Text for DuckDB may hide outer columns.
    return not (free_columns(rows) or has_node(rows, DuckdbText) or has_volatile(rows) or rows.runs_for)


def _is_one(limit: Scalar | None) -> bool:
    return limit.text == "1" if isinstance(limit, DuckdbText) else isinstance(limit, Constant) and limit.value == 1


def _link(condition: Scalar, own: Set[str], outer: Set[str]) -> _Link | None:
    if not isinstance(condition, Comparison) or condition.operator not in MIRRORED:
        return None
    left, right = condition.operands
    if not isinstance(left, ColumnRef) or not isinstance(right, ColumnRef) or not _are_plain(left, right):
        return None
    links = (_Link(left, condition.operator, right), _Link(right, MIRRORED[condition.operator], left))
    return next((link for link in links if link.own.name in own and link.outer.name in outer), None)


def _are_plain(left: ColumnRef, right: ColumnRef) -> bool:
    """Tell whether DuckDB compares two columns as they are."""
    type_ = left.type
    is_plain = not (type_.has_sort_key or type_.is_array or type_.is_row or has_unseen_spellings(type_))
    return is_plain and (type_ == right.type or (type_.is_integer and right.type.is_integer))


def _begins_at(key: SortKey, bound: _Link) -> bool:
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
