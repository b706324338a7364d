"""Moves draws (`dsdb.sql.bind.volatile_values`) below the aggregates, windows and sort keys whose SQL may repeat them.

SELECT max(random()::numeric) FROM t    ─▶    SELECT arg_max(r1, numeric_key(r1)) FROM (SELECT *, random() AS r1 FROM t)
"""

from collections.abc import Iterator

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, is_constant, type_of
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate
from dsdb.sql.bind.rewriting import is_draw, own_nodes
from dsdb.sql.bind.volatile_values import origin_of
from dsdb.sql.plan.block_rows import written_out


def draw_below(tree: exp.Expr, names: Iterator[str]) -> None:
    """Rewrite the SELECTs of a bound query in place.  names: gives unused ones."""
    if not any(map(is_draw, tree.walk())):
        return
    # From the inside out, because a sub-query is copied with its own rewrite.
    for select in reversed(list(tree.find_all(exp.Select))):
        outputs: dict[object, exp.Expr] = {}
        for draw in _repeated_draws(select):
            output = outputs.setdefault(origin_of(draw), as_output(draw.copy(), next(names)))
            draw.replace(column(output.alias, type_of(draw), nullable=True, ordinal=0))
        if outputs:
            clauses = {name: select.args.pop(name, None) for name in ("from_", "joins", "where")}
            rows = exp.Select(expressions=[*[exp.Star()] * bool(clauses["from_"]), *outputs.values()], **clauses)
            select.set("from_", exp.From(this=rows.subquery(next(names), copy=False)))


def _repeated_draws(select: exp.Select) -> list[exp.Expr]:
    clauses = [*select.expressions, *filter(None, map(select.args.get, ("having", "order", "distinct")))]
    nodes = [node for clause in clauses for node in own_nodes(clause)]
    holders = list(filter(is_group_aggregate, nodes))
    if not holders and not select.args.get("group"):
        holders = clauses if _keyed_values(select) else [node for node in nodes if isinstance(node, exp.Window)]
    return list({id(node): node for holder in holders for node in own_nodes(holder) if _is_drawn(node)}.values())


def _is_drawn(node: exp.Expr) -> bool:
    """Tell whether a node is a draw, or the value of a sub-query that has one."""
    is_value = isinstance(node, exp.Subquery) and node.arg_key != "query" and not isinstance(node.parent, exp.Any | exp.All | exp.Array)
    return is_draw(node) or (is_value and any(map(is_draw, node.walk())))


def write_out_keys(tree: exp.Expr) -> None:
    """Replace the names of outputs in sort keys by their expressions.

    The engine refuses such a name within an expression if the output may call error(), which it takes to be volatile.
    """
    for select in list(tree.find_all(exp.Select)):
        for key in _keyed_values(select):
            value = written_out(key, select)
            is_repeatable = not any(is_draw(node) or isinstance(node, exp.Query) for node in value.walk())
            if is_repeatable and not isinstance(value, exp.Column) and not is_constant(value):
                key.replace(value)


def _keyed_values(select: exp.Select) -> list[exp.Expr]:
    """Return the values of ORDER BY and DISTINCT ON that the engine compares by a key."""
    order, distinct = select.args.get("order"), select.args.get("distinct")
    values = [each.this for each in order.expressions] if order else []
    values += distinct.args["on"].expressions if distinct and distinct.args.get("on") else []
    return [value for value in values if type_of(value).has_spellings or type_of(value).is_array]
