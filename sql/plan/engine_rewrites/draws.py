"""Moves draws (`dsdb.sql.duckdb.draws`) below the aggregates, windows and sort keys whose SQL may repeat them.

SELECT max(random()::numeric) FROM t    ─▶    SELECT arg_max(r1, numeric_key(r1)) FROM (SELECT *, random() AS r1 FROM t)

Also turns a LATERAL list of values with draws into further columns.  The engine would compute it once for all rows with equal values.

… FROM t, LATERAL (SELECT t.a + random() AS r) q    ─▶    … FROM (SELECT *, a + random() AS r FROM t)
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from dsdb.sql.ir.properties import group_aggregates, is_draw, is_grouped, origin_of, window_calls
from dsdb.sql.ir.relational import Block, Derived, Join, Output, Relational, Select, SubQuery, SubQueryKind, own_nodes
from dsdb.sql.ir.rewriting import nodes_in, rewritten, with_columns
from dsdb.sql.ir.scalars import ColumnRef, Constant, Scalar, column_for, is_constant, sorted_values, with_sorted_values


def only_extends(join: Join) -> bool:
    """Tell whether a join only adds values with draws to each row before it."""
    query = join.item.query if isinstance(join.item, Derived) else None
    if not isinstance(query, Select) or not query.runs_for or query.first or query.where or query.sub_queries or not query.is_plain:
        return False
    is_always = join.on is None or (isinstance(join.on, Constant) and join.on.value is True)
    return is_always and not join.side.extends_left and not is_grouped(query) and not window_calls(*query.values)


def draw_beside(select: Relational, names: Iterator[str]) -> Relational:
    """Rewrite a node if it is a block with joins that `only_extends`.  names: gives unused ones."""
    if not isinstance(select, Block) or not any(map(only_extends, select.joins)):
        return select
    first, joins = select.first, list[Join]()
    for join in select.joins:
        if only_extends(join) and isinstance(values := join.item.inputs()[0], Select):
            first, joins = Derived(Select(values.outputs, first, tuple(joins), is_star=True), next(names)), []
        else:
            joins.append(join)
    return replace(select, first=first, joins=tuple(joins))


def draw_below(select: Relational, names: Iterator[str]) -> Relational:
    """Rewrite a node if it is a SELECT with such draws.  names: gives unused ones."""
    if not isinstance(select, Select) or not any(map(_is_drawn, select.scalar_nodes)):
        return select
    repeated = {id(node) for node in own_nodes(*_repeating(select)) if _is_drawn(node)}
    outputs: dict[object, Output] = {}

    def drawn(node: Scalar) -> Scalar | None:
        if id(node) not in repeated:
            return node if isinstance(node, SubQuery) else None
        return column_for(*outputs.setdefault(origin_of(node), Output(next(names), node)))

    above = select.with_results(lambda value: rewritten(value, drawn))
    return above.reading(Derived(replace(select.only_rows(outputs.values()), is_star=True), next(names))) if outputs else select


def _repeating(select: Select) -> Sequence[Scalar]:
    """Return the scalars of a SELECT whose SQL may repeat their operands."""
    aggregates = group_aggregates(*select.results)
    if aggregates or select.group:
        return aggregates
    return select.results if _keyed_values(select) else window_calls(*select.results)


def _is_drawn(node: Scalar) -> bool:
    """Tell whether a node is a draw, or the value of a sub-query that has one."""
    return is_draw(node) or (isinstance(node, SubQuery) and node.kind is SubQueryKind.VALUE and any(map(is_draw, nodes_in(node))))


def write_out_keys(select: Relational) -> Relational:
    """Replace the names of outputs in the sort keys of a SELECT by their expressions.

    The engine refuses such a name within an expression if the output may call error(), which it takes to be volatile.
    """
    if not isinstance(select, Select) or not (keys := _keyed_values(select)):
        return select
    outputs = dict(select.outputs)

    def written(key: Scalar) -> Scalar:
        if key not in keys:
            return key
        value = with_columns(key, outputs)
        is_repeatable = not any(is_draw(node) or isinstance(node, SubQuery) for node in own_nodes(value))
        return value if is_repeatable and not isinstance(value, ColumnRef) and not is_constant(value) else key

    return replace(select, order=with_sorted_values(select.order, written), distinct_on=tuple(map(written, select.distinct_on)))


def _keyed_values(select: Select) -> list[Scalar]:
    """Return the values of ORDER BY and DISTINCT ON that the engine compares by a key."""
    values = [*sorted_values(select.order), *select.distinct_on]
    return [value for value in values if value.type.has_sort_key or value.type.is_array]
