"""Moves draws (`dsdb.sql.bind.volatile_values`) below the aggregates, windows and sort keys whose SQL may repeat them.

SELECT max(random()::numeric) FROM t    ─▶    SELECT arg_max(r1, numeric_key(r1)) FROM (SELECT *, random() AS r1 FROM t)

Also turns a LATERAL list of values with draws into further columns.  The engine would compute it once for all rows with equal values.

… FROM t, LATERAL (SELECT t.a + random() AS r) q    ─▶    … FROM (SELECT *, a + random() AS r FROM t)
"""

from collections.abc import Iterator
from dataclasses import replace

from sqlglot import exp

from dsdb.sql.bind.bound import column_for, constant_of, has_value, is_constant, type_of
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate, is_grouped
from dsdb.sql.bind.relational import Block, Derived, Join, Output, Relational, Select, SubQuery, SubQueryKind, own_nodes
from dsdb.sql.bind.rewriting import has_window, is_draw, nodes_in, rewritten, with_columns
from dsdb.sql.bind.volatile_values import origin_of


def only_extends(join: Join) -> bool:
    """Tell whether a join only adds values with draws to each row before it."""
    query = join.item.query if isinstance(join.item, Derived) else None
    if not isinstance(query, Select) or not query.runs_for or query.first or query.where or query.sub_queries or not query.is_plain:
        return False
    is_always = join.on is None or (has_value(join.on) and constant_of(join.on) is True)
    return is_always and not join.side.extends_left and not is_grouped(query) and not has_window(query.values)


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

    def drawn(node: exp.Expr) -> exp.Expr | None:
        if id(node) not in repeated:
            return node if isinstance(node, SubQuery) else None
        return column_for(*outputs.setdefault(origin_of(node), Output(next(names), node)))

    above = select.with_results(lambda value: rewritten(value, drawn))
    return above.reading(Derived(replace(select.only_rows(outputs.values()), is_star=True), next(names))) if outputs else select


def _repeating(select: Select) -> list[exp.Expr]:
    """Return the scalars of a SELECT whose SQL may repeat their operands."""
    nodes = own_nodes(*select.results)
    aggregates = list(filter(is_group_aggregate, nodes))
    if aggregates or select.group:
        return aggregates
    return select.results if _keyed_values(select) else [node for node in nodes if isinstance(node, exp.Window)]


def _is_drawn(node: exp.Expr) -> bool:
    """Tell whether a node is a draw, or the value of a sub-query that has one."""
    return is_draw(node) or (isinstance(node, SubQuery) and node.kind is SubQueryKind.VALUE and any(map(is_draw, nodes_in(node))))


def write_out_keys(select: Relational) -> Relational:
    """Replace the names of outputs in the sort keys of a SELECT by their expressions.

    The engine refuses such a name within an expression if the output may call error(), which it takes to be volatile.
    """
    if not isinstance(select, Select) or not (keys := set(map(id, _keyed_values(select)))):
        return select
    outputs = dict(select.outputs)

    def written(key: exp.Expr) -> exp.Expr | None:
        if id(key) not in keys:
            return None if isinstance(key, exp.Ordered) else key
        value = with_columns(key, outputs)
        is_repeatable = not any(is_draw(node) or isinstance(node, SubQuery) for node in own_nodes(value))
        return value if is_repeatable and not isinstance(value, exp.Column) and not is_constant(value) else key

    return select.with_results(lambda value: rewritten(value, written))


def _keyed_values(select: Select) -> list[exp.Expr]:
    """Return the values of ORDER BY and DISTINCT ON that the engine compares by a key."""
    values = [*[element.this for element in select.order], *select.distinct_on]
    return [value for value in values if type_of(value).has_spellings or type_of(value).is_array]
