"""Turns an EXISTS or NOT EXISTS of WHERE into a semi- or anti-join, if it refers to the outer row only by equalities of computed keys.

    FROM a WHERE EXISTS (SELECT FROM b WHERE b.k = a.k + 1 AND b.x > 0)   ─▶   FROM a SEMI JOIN (SELECT k FROM b WHERE x > 0) ON k = a.k + 1

DuckDB does that itself only for columns that it compares as they are.  Otherwise it first groups all outer rows by their keys, which
takes four times as long.  A cast counts as a computation, and so does the key by which a plain DECIMAL or a collated text is compared.

Not here: an EXISTS with an inequality (`outer_bounds`).
"""

from collections.abc import Set
from dataclasses import replace

from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.duckdb.outer_bounds import can_run_once, is_computed_from
from dsdb.sql.ir.properties import needs_guard
from dsdb.sql.ir.relational import Join, MatchedRows, Output, Relational, Select, SubQuery, SubQueryKind, UnmatchedRows
from dsdb.sql.ir.rewriting import column_names, columns_in, free_columns, with_names
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Not, Scalar, comparator_of, conjunction, conjuncts_of


def with_keyed_exists(select: Relational) -> Relational:
    """Rewrite the WHERE of a node.  This must be the last pass before printing, because the others take these joins for inner joins."""
    if not isinstance(select, Select) or not select.sub_queries or select.where is None or select.first is None:
        return select
    outer, joins, kept = set(select.item_columns), list[Join](), list[Scalar]()
    for condition in conjuncts_of(select.where):
        if (join := _as_join(condition, outer, f"match{len(joins)}")) is None:
            kept.append(condition)
        else:
            joins.append(join)
    # DuckDB tests the conditions of a join in any order.  In a correlated query it groups the outer rows anyway.
    if not joins or needs_guard(select.where) or free_columns(select):
        return select
    return replace(select, joins=(*select.joins, *joins), where=conjunction(kept))


def _as_join(condition: Scalar, outer: Set[str], name: str) -> Join | None:
    """Return the join that replaces a conjunct; None if it has another form.  outer: the columns of FROM.  name: for the joined rows."""
    exists = condition.operands[0] if isinstance(condition, Not) else condition
    if not isinstance(exists, SubQuery) or exists.kind is not SubQueryKind.EXISTS or not isinstance(query := exists.query, Select):
        return None
    own, conditions = set(query.item_columns), conjuncts_of(query.where)
    keys = [each for each in conditions if _is_key(each, own, outer)]
    rows = replace(query, where=conjunction([each for each in conditions if not any(each is key for key in keys)]))
    if all(map(_compares_columns, keys)) or not own.isdisjoint(outer) or rows.group or rows.having or not can_run_once(rows):
        return None
    # The same sub-query may stand in two conjuncts, so its columns get new names.
    names = {each: f"{name}_{each}" for each in sorted(column_names(keys) & own)}
    outputs = tuple([Output(new, columns_in(keys)[old]) for old, new in names.items()])
    item = (MatchedRows if exists is condition else UnmatchedRows)(replace(rows, outputs=outputs), name)
    return Join(item, on=conjunction([with_names(key, names) for key in keys]))


def _is_key(condition: Scalar, own: Set[str], outer: Set[str]) -> bool:
    """Tell whether a condition equates a value of the sub-query's row with one of the outer row."""
    if comparator_of(condition) is not Comparator.EQ or any(side.type.is_row for side in condition.operands):
        return False
    left, right = condition.operands
    return any(is_computed_from(ours, own) and is_computed_from(theirs, outer) for ours, theirs in ((left, right), (right, left)))


def _compares_columns(key: Scalar) -> bool:
    """Tell whether DuckDB compares both sides of an equality as they are stored."""
    left, right = key.operands
    are_columns = isinstance(left, ColumnRef) and isinstance(right, ColumnRef)
    return are_columns and not (left.type.has_sort_key or left.type.is_array) and duckdb_type(left.type) == duckdb_type(right.type)
