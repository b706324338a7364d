"""The rule that computes an output of a view or sub-query where it is used, so that it fails only for the rows that need it.

PostgreSQL merges each simple sub-query into the query around it, and applications count on the effect.

Not here: removing the output, if it has no use left (`unused`).
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from dsdb.sql.ir.properties import has_set_calls, has_volatile, is_grouped, is_harmless, is_null_with, window_calls
from dsdb.sql.ir.relational import Derived, Output, Relational, Select, group_keys, own_nodes
from dsdb.sql.ir.rewriting import column_names, columns_in, has_query, with_columns, with_own_scalars
from dsdb.sql.ir.scalars import AggregateCall, And, Case, Coalesce, ColumnRef, Or, Scalar, column_for, column_of, sorted_values
from dsdb.sql.plan.rewrites.context import Context, preserved_items

LEVELS_MAX = 8
"""Nested queries that an output leaves.  The rule runs for each of them, so a long chain would take quadratic time."""
NODES_MAX = 100
"""Size of an output that is moved.  A chain of outputs that each use the last twice would grow exponentially."""


def defer_outputs(node: Relational, context: Context) -> Relational:
    """Move the outputs that may fail out of the queries in FROM, unless they are needed for all rows.

    SELECT CASE WHEN s <> 'x' THEN n END FROM (SELECT s, s::int n FROM v) q     ─▶   SELECT CASE WHEN s <> 'x' THEN s::int END FROM …
    """
    if not isinstance(node, Select) or node.is_star or Derived not in map(type, node.items):
        return node
    conditions = [each for each in (*[join.on for join in node.joins], node.where) if each is not None]
    kept = _unguarded_columns(conditions[:1] or node.scalars()) | column_names(group_keys(node.group))
    wanted = {name: each for name, each in columns_in(node.scalars()).items() if name not in kept}
    select, values = _definitions(node, wanted, context, LEVELS_MAX)
    # DuckDB takes no constant as a sort key.
    keys = column_names([*sorted_values(node.order), *node.distinct_on])
    values = {name: value for name, value in values.items() if name not in keys or column_names([value])}
    return with_own_scalars(select, lambda scalar: with_columns(scalar, values)) if values else node


def _unguarded_columns(scalars: Iterable[Scalar]) -> set[str]:
    """Return the columns that each evaluation of some scalars reads."""
    pending = list(scalars)
    for node in pending:
        if isinstance(node, AggregateCall) and node.condition is not None:
            pending.append(node.condition)
        else:
            pending += node.operands[:1] if isinstance(node, Case | Coalesce | And | Or) else node.operands
    return {node.name for node in pending if isinstance(node, ColumnRef)}


def _definitions(select: Select, wanted: Mapping[str, Scalar], context: Context, levels: int) -> tuple[Select, dict[str, Scalar]]:
    """Return a SELECT whose items also give the operands of some of their columns, and an expression for each column that may fail."""
    items, found = select.items, dict[str, Scalar]()
    for at, item in enumerate(items if levels and not select.locks else ()):
        if not isinstance(item, Derived) or not isinstance(inner := item.query, Select) or wanted.keys().isdisjoint(item.columns):
            continue
        if not inner.is_plain or is_grouped(inner) or window_calls(*inner.values):
            continue
        outputs = dict(inner.outputs)
        values = {name: outputs.get(name, wanted[name]) for name in item.columns if name in wanted}
        inner, below = _definitions(inner, columns_in(values.values()), context, levels - 1)
        is_preserved = item in preserved_items(select)
        visible = {*inner.item_columns, *(select.item_columns if is_preserved else ())}
        for name, value in values.items():
            value = with_columns(value, below)
            may_move = _may_move(value) and value.type == wanted[name].type and column_names([value]) <= visible
            if may_move and (is_preserved or _is_strict(value)):
                inner, value = _with_operands(inner, value, context)
                items[at], found[name] = replace(item, query=inner), value if is_preserved else _nullable(value)
    return select.with_items(items) if found else select, found


def _may_move(value: Scalar) -> bool:
    return not (
        is_harmless(value) or len(own_nodes(value)) > NODES_MAX or has_query(value) or has_volatile(value) or has_set_calls([value])
    )


def _is_strict(value: Scalar) -> bool:
    """Tell whether an expression and all its parts that have columns are NULL in a row that an outer join adds."""
    parts = [value, *[part for part in own_nodes(value) if column_names([part])]]
    return all(is_null_with(part, lambda node: isinstance(node, ColumnRef)) for part in parts)


def _nullable(value: Scalar) -> Scalar:
    if not column_names([value]):
        return value
    return (value.with_operands(list(map(_nullable, value.operands))) if value.operands else value).with_type(value.type, nullable=True)


def _with_operands(select: Select, value: Scalar, context: Context) -> tuple[Select, Scalar]:
    """Return a SELECT that gives the columns of its items which an expression names, and the expression over these outputs."""
    own = {name: each for name, each in columns_in([value]).items() if name in select.item_columns and not select.is_star}
    given = {column_of(each): name for name, each in select.outputs}
    added = context.renamed([name for name in own if name not in given])
    renamed = {name: column_for(added.get(name) or given[name], each) for name, each in own.items()}
    return select.with_more([Output(new, own[name]) for name, new in added.items()]), with_columns(value, renamed)
