"""Rewrites an EXISTS that compares its rows with the outer row by equalities and one inequality.

    EXISTS (SELECT FROM b WHERE b.k = a.k AND b.at > a.at)    ─▶    coalesce(a.at < ANY (SELECT at FROM b WHERE b.k = a.k), false)

DuckDB then compares each outer row with the least and greatest value of its key.  It would otherwise make all pairs of rows with that key.

Invariants:
- The planner asks the same functions what DuckDB will do (`compared_inputs`).

Not here: searches that need a column of the nearest row (`as_of_joins`).
"""

from collections.abc import Mapping, Set
from dataclasses import replace
from typing import NamedTuple

from dsdb.sql.ir.properties import has_unseen_spellings, has_volatile, needs_guard
from dsdb.sql.ir.relational import Output, Query, Relational, Select, SubQuery, SubQueryKind, TableInput, quantified, sub_query
from dsdb.sql.ir.rewriting import column_names, find_relations, free_columns, has_node, has_query, rewritten, with_own_scalars
from dsdb.sql.ir.scalars import (
    MIRRORED,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    DuckdbText,
    Scalar,
    coalesce_of,
    conjunction,
    conjuncts_of,
    constant,
)
from dsdb.sql.types.sql_type import BOOL

_MIRRORED: Mapping[Comparator, Comparator] = {**MIRRORED, Comparator.NE: Comparator.NE}


class Link(NamedTuple):
    """A comparison of a column of a sub-query, on the left, with a value of the outer row."""

    own: ColumnRef
    operator: Comparator
    outer: Scalar


def links_of(query: Select, outer: Set[str]) -> dict[Scalar, Link | None]:
    """Return each condition of a sub-query, with its link to a row that has some columns."""
    return {each: _link(each, set(query.item_columns), outer) for each in conjuncts_of(query.where)}


def _link(condition: Scalar, own: Set[str], outer: Set[str]) -> Link | None:
    if not isinstance(condition, Comparison) or condition.operator not in _MIRRORED:
        return None
    left, right = condition.operands
    for column, operator, value in ((left, condition.operator, right), (right, _MIRRORED[condition.operator], left)):
        if isinstance(column, ColumnRef) and column.name in own and is_computed_from(value, outer) and _are_plain(column, value):
            return Link(column, operator, value)
    return None


def is_computed_from(value: Scalar, columns: Set[str]) -> bool:
    """Tell whether DuckDB may compute a value from some columns, for each row that has them."""
    names = column_names([value])
    return bool(names) and names <= columns and not (has_query(value) or needs_guard(value) or _is_opaque(value))


def _are_plain(left: Scalar, right: Scalar) -> bool:
    """Tell whether DuckDB compares two values as they are."""
    type_ = left.type
    is_plain = not (type_.has_sort_key or type_.is_array or type_.is_row or has_unseen_spellings(type_))
    return is_plain and (type_ == right.type or (type_.is_integer and right.type.is_integer))


def _is_opaque(tree: Scalar | Select) -> bool:
    """Tell whether the value of a tree may depend on more than its columns.  Text for DuckDB may hide outer columns."""
    return has_node(tree, DuckdbText) or has_volatile(tree)


def can_run_once(rows: Select) -> bool:
    """Tell whether DuckDB can compute all rows of a sub-query once.  rows: the sub-query without its links, order and limit."""
    # Other values could fail for a row that no outer row asks for.
    are_columns = {ColumnRef, Constant} >= set(map(type, rows.values))
    return rows.is_plain and are_columns and not (rows.is_star or rows.runs_for or free_columns(rows) or _is_opaque(rows))


def with_compared_bounds(select: Relational) -> Relational:
    """Rewrite the scalars of a node that is about to be printed."""
    if not isinstance(select, Select) or not any(map(_bounded_rows, select.sub_queries)):
        return select

    def compared(node: Scalar) -> Scalar | None:
        if (test := _as_comparison(node)) is None:
            return node if isinstance(node, SubQuery) else None
        return coalesce_of([test, constant(False, BOOL)], BOOL)

    # In a conjunct, NULL is as good as false, and DuckDB then makes a semi-join.
    where = conjunction([_as_comparison(each) or each for each in conjuncts_of(select.where)])
    return with_own_scalars(replace(select, where=where), lambda scalar: rewritten(scalar, compared))


def _as_comparison(exists: Scalar) -> Scalar | None:
    """Return the ANY comparison that replaces an EXISTS with one inequality; None for any other scalar.  It may be NULL for false."""
    if (found := _bounded_rows(exists)) is None:
        return None
    rows, (own, operator, outer) = found
    values = sub_query(SubQueryKind.ANY, replace(rows, outputs=(Output(f"bound_{own.name}", own),)), own.type)
    return quantified(outer, _MIRRORED[operator], values)


def compared_inputs(query: Query) -> set[str]:
    """Return the input names of the tables of which DuckDB will take only the least and greatest values."""
    found = filter(None, [_bounded_rows(each) for select in find_relations(query, Select) for each in select.sub_queries])
    return {rows.first.name for rows, _ in found if isinstance(rows.first, TableInput) and not rows.joins}


def _bounded_rows(node: Scalar) -> tuple[Select, Link] | None:
    """Split an EXISTS with one inequality into its remaining query and that inequality.  Return None for any other scalar."""
    if not isinstance(node, SubQuery) or node.kind is not SubQueryKind.EXISTS or not isinstance(query := node.query, Select):
        return None
    links = links_of(query, free_columns(query))
    bounds = {each: link for each, link in links.items() if link is not None and link.operator is not Comparator.EQ}
    if len(bounds) != 1 or not can_run_once(replace(query, where=conjunction([each for each in links if links[each] is None]))):
        return None
    [(condition, bound)] = bounds.items()
    return replace(query, where=conjunction([each for each in links if each is not condition])), bound
