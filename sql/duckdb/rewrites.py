"""Rewrites a bound query where DuckDB would otherwise give another result than PostgreSQL.

`rewrite_for_duckdb` lists the passes in their order.  Each leaves a query that does not need it unchanged.

Draws (`evaluation_order`) move below the aggregates, windows and sort keys whose SQL may repeat them.  A LATERAL list of values with draws
becomes further columns, because DuckDB would compute it once for all rows with equal values:

    SELECT max(random()::numeric) FROM t                 ─▶   SELECT arg_max(r1, numeric_key(r1)) FROM (SELECT *, random() AS r1 FROM t)
    … FROM t, LATERAL (SELECT t.a + random() AS r) q     ─▶   … FROM (SELECT *, a + random() AS r FROM t)

DuckDB runs a sub-query once for all outer rows whose columns are equal.  But '1 month' equals '30 days', and 0 equals -0.  So the
sub-query also refers to the text of such a column.  Other types with spellings, such as 1.0 and 1.00, are texts or bytes in DuckDB:

    SELECT (SELECT day + term …) FROM t
        ─▶  SELECT (SELECT day + CASE WHEN r1 IS NULL THEN NULL ELSE term END …) FROM (SELECT *, CAST(term AS VARCHAR) AS r1 FROM t)

The planner has moved all conditions that may move (`dsdb.sql.plan.rewrites.filters`).  A LIMIT keeps DuckDB from moving others to
rows for which they may fail, or may tell equal values apart, and into queries where they would grow (`copied_outputs`):

    SELECT * FROM (… EXCEPT …) WHERE 12 / k > 3          ─▶   SELECT * FROM (SELECT * FROM (… EXCEPT …) LIMIT barrier) WHERE 12 / k > 3

Invariants:
- The binder has moved sub-queries that may use an interval or a float of GROUP BY above the groups (`lift_above_groups`).

Not here: the pass that keeps the order of sorted sub-queries (`input_order`).
"""

import itertools
import operator
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from dsdb.sql.bind.queries.security_barriers import barrier
from dsdb.sql.duckdb.copied_outputs import queries_copied_too_often
from dsdb.sql.duckdb.input_order import keep_input_order
from dsdb.sql.ir.properties import group_aggregates, has_unseen_spellings, is_draw, is_grouped, is_harmless, origin_of, window_calls
from dsdb.sql.ir.relational import (
    Block,
    ChangeScalar,
    CommonTable,
    Compound,
    Derived,
    Item,
    Join,
    Output,
    Quantified,
    Query,
    Relational,
    Select,
    SetOperator,
    SubQuery,
    SubQueryKind,
    group_keys,
    own_nodes,
)
from dsdb.sql.ir.rewriting import Node, nodes_in, relations_in, rewritten, transformed, with_children, with_columns, with_own_scalars
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    ColumnRef,
    Comparison,
    Constant,
    DuckdbSpelling,
    InList,
    IsNull,
    Scalar,
    case_of,
    column_for,
    constant,
    is_constant,
    null_test,
    sorted_values,
    with_sorted_values,
)
from dsdb.sql.types.sql_type import TEXT

_COMPARISONS = (Comparison, IsNull, InList, Quantified)
_ARITHMETIC = ("+", "-", "*", "/", "neg")


def rewrite_for_duckdb(tree: Query) -> Query:
    """Rewrite a bound query."""
    names = (f"r{number}" for number in itertools.count(1))
    # First, because it follows the order of rows through the SELECTs that the binder has made, and adds sort keys that may be volatile.
    tree = keep_input_order(tree, names)
    tree = transformed(tree, lambda node: _draw_below(_draw_beside(node, names), names))
    # It copies expressions, so their draws must be columns by now.
    tree = transformed(tree, _write_out_keys)
    return _add_barriers(_pass_spellings(tree, names), names)


# ---- Draws ----


def only_extends(join: Join) -> bool:
    """Tell whether a join only adds values with draws to each row before it."""
    query = join.item.query if isinstance(join.item, Derived) else None
    if not isinstance(query, Select) or not query.runs_for or query.first or query.where or query.sub_queries or not query.is_plain:
        return False
    is_always = join.on is None or (isinstance(join.on, Constant) and join.on.value is True)
    return is_always and not join.side.extends_left and not is_grouped(query) and not window_calls(*query.values)


def _draw_beside(select: Relational, names: Iterator[str]) -> Relational:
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


def _draw_below(select: Relational, names: Iterator[str]) -> Relational:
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


def _write_out_keys(select: Relational) -> Relational:
    """Replace the names of outputs in the sort keys of a SELECT by their expressions.

    DuckDB refuses such a name within an expression if the output may call error(), which it takes to be volatile.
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
    """Return the values of ORDER BY and DISTINCT ON that DuckDB compares by a key."""
    values = [*sorted_values(select.order), *select.distinct_on]
    return [value for value in values if value.type.has_sort_key or value.type.is_array]


# ---- Spellings of outer columns ----


def _pass_spellings(tree: Query, names: Iterator[str]) -> Query:
    """Rewrite a bound query.  names: gives unused ones."""
    types = {node.type for relation in relations_in(tree)[1:] for node in relation.scalar_nodes if isinstance(node, ColumnRef)}
    return _passing(tree, {}, names) if any(map(has_unseen_spellings, types)) else tree


def _passing(node: Node, outer: Mapping[str, dict[str, Output]], names: Iterator[str]) -> Node:
    """Rewrite a tree.  outer: for each column of the blocks around it, the texts that its block must compute, by column."""
    texts: dict[str, Output] = {}
    read = node.item_columns if isinstance(node, Block) else []
    own, inside = {*read, *node.columns}, {**outer, **dict.fromkeys(read, texts)}

    def with_text(part: Scalar) -> Scalar | None:
        if isinstance(part, _COMPARISONS):
            return _with_operands(part, compared)
        if not isinstance(part, ColumnRef) or part.name in own or part.name not in outer or not has_unseen_spellings(part.type):
            return part if isinstance(part, SubQuery) else None
        wanted = outer[part.name]
        if part.name not in wanted:
            wanted[part.name] = Output(next(names), DuckdbSpelling(operands=(part,), type=TEXT))
        is_null = null_test(column_for(*wanted[part.name]))
        return case_of([(is_null, constant(None, part.type))], part, part.type)

    def compared(part: Scalar) -> Scalar:
        """Rewrite a value that is only compared, and so needs no text.  Arithmetic turns equal floats into equal floats."""
        if isinstance(part, Call) and part.name in _ARITHMETIC:
            return _with_operands(part, lambda each: compared(each) if each.type.is_float else rewritten(each, with_text))
        return part if isinstance(part, ColumnRef) else rewritten(part, with_text)

    def giving_texts(child: Relational) -> Relational:
        outputs = tuple([texts[name] for name in child.columns if name in texts])
        return Derived(Select(outputs, child, is_star=True), next(names)) if outputs and isinstance(child, Item) else child

    node = with_children(node, lambda child: _passing(child, inside, names))
    return with_children(with_own_scalars(node, lambda scalar: rewritten(scalar, with_text)), giving_texts)


def _with_operands(node: Scalar, change: ChangeScalar) -> Scalar:
    operands = list(map(change, node.operands))
    return node if all(map(operator.is_, operands, node.operands)) else node.with_operands(operands)


# ---- Optimisation barriers ----


def _add_barriers(tree: Query, names: Iterator[str]) -> Query:
    """Rewrite a bound query.  names: gives unused ones."""
    nodes = relations_in(tree)
    conditions = [each for node in nodes for each in _conditions(node)]
    may_fail = any(map(_merges_rows, nodes[1:])) and not all(map(is_harmless, conditions))
    copied = queries_copied_too_often(nodes, conditions)
    if not may_fail and not copied:
        return tree

    def with_barrier(node: Relational) -> Relational:
        if not isinstance(node, Derived | CommonTable) or not (node.name in copied or (may_fail and _needs_barrier(node))):
            return node
        return replace(node, query=Select(first=Derived(node.query, next(names)), is_star=True, limit=barrier()))

    return transformed(tree, with_barrier)


def _needs_barrier(node: Derived | CommonTable) -> bool:
    is_recursive = isinstance(node, CommonTable) and node.recursion is not None
    return not is_recursive and _merges_rows(node.query)


def _merges_rows(node: Relational) -> bool:
    """Tell whether a query removes rows by those of another, or brings together equal values that a condition can tell apart."""
    if not isinstance(node, Select):
        return isinstance(node, Compound) and (node.operator is not SetOperator.UNION or any(map(_merges_rows, (node.left, node.right))))
    partitions = [key for each in node.scalar_nodes if isinstance(each, AggregateCall) and each.over for key in each.over.partition]
    return any(has_unseen_spellings(key.type) for key in (*partitions, *group_keys(node.group), *node.distinct_on))


def _conditions(node: Relational) -> list[Scalar]:
    joined = [join.on for join in node.joins] if isinstance(node, Block) else []
    return [each for each in [*joined, *([node.where, node.having] if isinstance(node, Select) else ())] if each is not None]
