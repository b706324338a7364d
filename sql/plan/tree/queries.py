"""Plans any query, and any item of FROM, and chooses its executor.

DuckDB gets the largest parts of a statement that have no effects and need no rows from outside.  For most statements that is all of
it.  If the row executor can run such a part too, both plans stand below an `Adaptive`.  The row executor runs whatever is above.
"""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import filterfalse
from typing import NamedTuple, assert_never

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.state import UserName
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.ir.relational import (
    CommonTable,
    Compound,
    CteReference,
    Derived,
    DuckdbRows,
    Expansion,
    Item,
    Modify,
    Query,
    Select,
    SetOperator,
    TableInput,
    ValuesList,
    replace,
)
from dsdb.sql.ir.rewriting import find_relations, relations_in, with_columns
from dsdb.sql.ir.scalars import Cast, CellValue, ColumnRef, Constant, Parameter, column_for, column_of, with_sorted_values
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.operators import (
    Adaptive,
    CteScan,
    DuckdbQuery,
    Estimate,
    LatePlan,
    Operator,
    ReadPresent,
    RecursiveUnion,
    Scan,
    SetOperation,
    Values,
    With,
    walk_plan,
)
from dsdb.sql.plan.rewrites.filters import may_filter_sides
from dsdb.sql.plan.rewrites.rules import rewrite
from dsdb.sql.plan.tree.blocks import plan_block
from dsdb.sql.plan.tree.duckdb_parts import UNKNOWN, adaptive, as_in_duckdb, as_query, cheaper_executor, duckdb_query
from dsdb.sql.plan.tree.effects import plan_calls_last, plan_locking
from dsdb.sql.plan.tree.results import distinct
from dsdb.sql.plan.tree.scalars import appended, filtered, plan_scalar, projected, with_scalars
from dsdb.sql.plan.tree.scans import may_match_index, plan_scan
from dsdb.sql.plan.tree.scope import ALL_ROWS, WHOLE, DuckdbOnlyError, Executor, NoOrderError, Options, Planning, Request, Scope, WithQuery
from dsdb.sql.plan.tree.writes import plan_write, with_snapshot
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.statistics.table import TableStatistics

with deferrable_imports():
    from dsdb.sql.duckdb.evaluation_order import has_guarded_query
    from dsdb.sql.plan.tree.early_values import early_values_of
    from dsdb.sql.plan.tree.expansions import plan_expansion
    from dsdb.sql.plan.tree.fallbacks import fallbacks_of
    from dsdb.sql.plan.tree.partitions import plan_partitions

RECURSION_STEPS = 10
"""Steps that a recursive query is expected to take."""


class Tree(NamedTuple):
    """The plan of a query.  statistics: those that it rests on, each with its table.  names: for EXPLAIN."""

    root: Operator
    statistics: tuple[tuple[TableDescriptor, TableStatistics | None], ...]
    assumptions: Assumptions
    names: Mapping[str, UserName]


def plan_tree(query: WholeQuery, options: Options) -> Tree:
    """Rewrite and plan the query of a statement.  Raises FeatureNotSupportedError."""
    assumptions = Assumptions(options.values, is_heavy=options.is_heavy)
    query = rewrite(query, assumptions, uses_indexes=options.uses_indexes, is_again=options.is_rewritten)
    planning = Planning([query.tree], query.sources, options._replace(values=None), assumptions, plan_query)
    planning.plan_again = _plan_part
    for name, column in zip(query.tree.columns, query.columns):
        planning.types.setdefault(name, column.type)
    root = plan_query(query.tree, planning.scope(), WHOLE, query.columns)
    root = with_snapshot(root, query) if planning.write_count or query.effects.routines else root
    planning.finish()
    return Tree(root, tuple(planning.statistics.values()), assumptions, query.names)


def plan_query(node: Query | Item, scope: Scope, request: Request, columns: tuple[ResultColumn, ...] | None = None) -> Operator:
    """Plan a query or an item of FROM.  columns: of the result, if it is the whole statement.  Raises DuckdbOnlyError, NoOrderError."""
    if scope.reads_past and set(scope.read_present(node)) == {True}:
        source = msgspec.structs.replace(scope, reads_past=False).plan(node, request)
        return ReadPresent(columns=source.columns, estimate=source.estimate, source=source)
    if scope.is_trial or not scope.suits_duckdb(node):
        return _by_rows(node, scope, request)
    if scope.outer and scope.planning.options.executor is Executor.ENGINE and scope.has_volatile(node):
        # It runs for each outer row, and DuckDB takes milliseconds for a run.
        scope = scope.with_any_executor()
    kept = list(filterfalse(scope.suits_duckdb, request.conditions))
    if isinstance(node, TableInput) and any(may_match_index(condition, scope) for condition in kept):
        plan = _by_rows(node, scope, request)
        if any(isinstance(each, Scan) and each.index is not None and each.index.awaits for each in walk_plan(plan)):
            return plan
    request = request._replace(conditions=tuple(filter(scope.suits_duckdb, request.conditions))) if kept else request
    query = as_query(node, scope, request)

    def with_its_columns(plan: Operator) -> Operator:
        return as_in_duckdb(plan, node, query, scope)

    def in_duckdb(estimate: Estimate, by_rows: Callable[[], Operator]) -> DuckdbQuery:
        made = duckdb_query(query, scope, estimate, columns)
        if not any(node.sub_queries for node in relations_in(query)):
            return msgspec.structs.replace(made, by_rows=by_rows)
        # A query that runs for each outer row has no early values, because they would run for each too.
        early = early_values_of(made, query, scope, _plan_part) if scope.planning.options.has_early_values and not scope.outer else None
        return msgspec.structs.replace(made, by_rows=by_rows, is_guarded=has_guarded_query(query), early_values=early)

    try:
        trial = _by_rows(node, msgspec.structs.replace(scope, is_trial=True), request)
    except DuckdbOnlyError:
        if request.order:
            raise NoOrderError from None
        return filtered(in_duckdb(UNKNOWN, lambda: with_its_columns(_by_rows(node, scope.with_any_executor(), request))), kept, scope)
    by_rows = trial if scope.planning.options.executor is Executor.ROWS else with_its_columns(trial)
    plan = adaptive(query, by_rows, partial(in_duckdb, trial.estimate, lambda: by_rows), scope)
    return filtered(_with_fallbacks(plan, query, scope) if isinstance(plan, Adaptive) else plan, kept, scope)


def _with_fallbacks(plan: Adaptive, query: Query, scope: Scope) -> Adaptive:
    """Let a run plan a query again with other assumptions, if it is expected to stay within its budget and runs once."""
    if plan.is_unlikely or scope.outer:
        return plan
    return msgspec.structs.replace(plan, fallbacks=lambda: fallbacks_of(query, plan, scope, _plan_part))


def _plan_part(query: WholeQuery, options: Options) -> LatePlan:
    tree = plan_tree(query, options)
    return LatePlan(tree.root, query.columns, tree.assumptions)


def _by_rows(node: Query | Item, scope: Scope, request: Request) -> Operator:
    """Plan the outermost step of a query for the row executor."""
    assert not isinstance(node, DuckdbRows), "only stages have it"
    match node:
        case Derived():
            return _by_rows(node.query, scope, request)
        case TableInput():
            table = scope.planning.sources[node.name]
            return (plan_scan if table.tree is None else plan_partitions)(table, scope, request)
        case CteReference():
            return _plan_reference(node, scope, request)
        case Expansion():
            return plan_expansion(node, scope, request)
        case Select(first=first) if first is not None and not (request.conditions or request.order) and _only_projects(node):
            return projected(scope.plan(first, Request(rows=request.rows)), node.outputs, scope, keeps_source=node.is_star)
        case Select() if not scope.is_trial and (plan := _plan_effects(node, scope, request)) is not None:
            return plan
        case Select() | Compound() if node.ctes:
            return _plan_with(node, scope, request)
        case Select():
            return plan_block(node, scope, request)
        case Compound():
            return _plan_set_operation(node, scope, request)
        case _ if request.order:
            raise NoOrderError
        case Modify(source=source):
            # The evaluator computes the values of VALUES, because they are stored.
            return plan_write(node, _plan_values(source, scope) if isinstance(source, ValuesList) else scope.plan(source), scope)
        case ValuesList():
            return filtered(_plan_values(node, scope), request.conditions, scope)
        case _:
            assert_never(node)


def _only_projects(select: Select) -> bool:
    """Tell whether a SELECT has no clause but one item in FROM, and no call or sub-query.  So there is nothing to choose."""
    has_clauses = select.joins or select.where or not select.is_plain
    return not has_clauses and {ColumnRef, Constant, Parameter, Cast}.issuperset(map(type, select.scalar_nodes))


def _plan_values(node: ValuesList, scope: Scope) -> Operator:
    if (table := node.table) is not None:
        source = Values(columns=table.columns, estimate=Estimate(len(table.rows), len(table.rows) / 10), rows=(), table=table.rows)
        # A projection of columns costs nothing.
        row = [column_for(each.name, each) if isinstance(each, CellValue) else each for each in node.rows[0]]
        return projected(source, list(zip(node.columns, row)), scope)
    rows = tuple([tuple([plan_scalar(value, (), scope) for value in row]) for row in node.rows])
    estimate = with_scalars(Estimate(1.0, len(rows) / 10), [value for row in rows for value in row])._replace(rows=len(rows))
    return Values(columns=node.columns, estimate=estimate, rows=rows)


def _plan_effects(select: Select, scope: Scope, request: Request) -> Operator | None:
    """Plan a SELECT with locks, or with effects in its outputs; None for others."""
    ctes = [cte.name for cte in select.ctes]
    if ctes and any(each.target in ctes for value in (*select.values, *select.counts) for each in find_relations(value, CteReference)):
        return None
    plan = plan_calls_last(select, scope)
    if plan is None and select.locks and not ctes:
        plan = plan_locking(select, scope)
    if plan is not None and request.order:
        raise NoOrderError
    return None if plan is None else filtered(plan, request.conditions, scope)


def _plan_set_operation(node: Compound, scope: Scope, request: Request) -> Operator:
    names, is_union = node.columns, node.operator is SetOperator.UNION
    pushed = _request_for_sides(node, scope, request)
    sides = map(_with_duplicates, (node.left, node.right)) if is_union and node.is_distinct else (node.left, node.right)
    left, right = (_plan_side(side, names, scope, pushed) for side in sides)
    plan = appended([left, right], request.order, scope)
    if is_union and node.is_distinct:
        plan = distinct(plan, [scope.planning.column(name) for name in names], scope)
        # The names are those of the left side, whose statistics say nothing about the rows of the right one.
        theirs = [column_for(own, scope.planning.column(name)) for name, own in zip(names, node.right.columns)]
        rows = max(plan.estimate.rows, scope.planning.groups(theirs, right.estimate.rows))
        plan = msgspec.structs.replace(plan, estimate=plan.estimate._replace(rows=rows))
    elif not is_union:
        plan = SetOperation(
            columns=left.columns,
            estimate=plan.estimate._replace(rows=left.estimate.rows, startup=left.estimate.startup + right.estimate.cost),
            source=left,
            other=right,
            types=tuple([scope.planning.types[name] for name in names]),
            is_except=node.operator is SetOperator.EXCEPT,
            is_all=not node.is_distinct,
        )
    return filtered(plan, [each for each in request.conditions if not any(each is other for other in pushed.conditions)], scope)


def _request_for_sides(node: Compound, scope: Scope, request: Request) -> Request:
    """Return the part of a request that both sides of a set operation can take.  Raises NoOrderError."""
    is_union = node.operator is SetOperator.UNION
    # Only in a trial can both sides take a request: DuckDB's operator takes one for items of FROM alone.
    if request.order and not (scope.is_trial and is_union and all(column_of(each.value) for each in request.order)):
        raise NoOrderError
    if not scope.is_trial:
        return WHOLE
    conditions = tuple([each for each in request.conditions if may_filter_sides(node, each)])
    return Request(conditions, request.order, request.rows if is_union else ALL_ROWS)


def _with_duplicates(side: Query) -> Query:
    """Turn the UNIONs of a side into UNION ALL, because the UNION above them removes their duplicates."""
    if isinstance(side, Compound) and side.operator is SetOperator.UNION:
        return replace(side, left=_with_duplicates(side.left), right=_with_duplicates(side.right), is_distinct=False)
    return side


def _plan_side(side: Query, names: tuple[str, ...], scope: Scope, request: Request) -> Operator:
    """Plan a side of a set operation, for a request on the columns that correspond to its own by position."""
    outputs = {name: scope.planning.column(own) for name, own in zip(names, side.columns)} if request.conditions or request.order else {}
    renamed = partial(with_columns, values=outputs)
    conditions, order = tuple(map(renamed, request.conditions)), with_sorted_values(request.order, renamed)
    own = Request(conditions, order, request.rows)
    plan = scope.plan(side, own)
    # DuckDB would run all of the side, without the conditions or the limit of the request.
    return cheaper_executor(side, plan, scope, own) if own == WHOLE else plan


def _plan_with(node: Query, scope: Scope, request: Request) -> Operator:
    """Plan a query with WITH.  The rewrites have put the queries that need not run on their own in the places of their uses."""
    used = {each.target for each in find_relations(node, CteReference)}
    queries: list[tuple[str, Operator]] = []
    writes = tuple([cte.name for cte in node.ctes if find_relations(cte, Modify)])
    for cte in node.ctes:
        if cte.name in used or cte.name in writes:
            plan = _plan_recursive(cte.name, cte.query, scope) if cte.recursion else scope.plan(cte.query)
            queries.append((cte.name, plan))
            scope = scope.with_cte(cte.name, WithQuery(plan.estimate.rows, scope.has_effects(cte.query)))
    source = _by_rows(replace(node, ctes=()), scope, request)
    if not queries:
        return source
    cost = sum(plan.estimate.cost for _, plan in queries)
    estimate = source.estimate._replace(cost=source.estimate.cost + cost, startup=source.estimate.startup + cost)
    lazy = tuple([cte.name for cte in node.ctes if cte.name not in writes and _has_visible_effects(cte, scope)])
    return With(columns=source.columns, estimate=estimate, source=source, queries=tuple(queries), writes=writes, lazy=lazy)


def _has_visible_effects(cte: CommonTable, scope: Scope) -> bool:
    """Tell whether anybody can see how many rows of a query of WITH were computed."""
    return any(each.has_effects for each in scope.ctes_in(cte)) or (has_effects(cte) and scope.has_volatile(cte))


def _plan_recursive(name: str, union: Query, scope: Scope) -> Operator:
    assert isinstance(union, Compound), union
    start = scope.plan(union.left)
    step = scope.with_cte(name, WithQuery(start.estimate.rows)).plan(union.right)
    ours, theirs = start.estimate, step.estimate
    return RecursiveUnion(
        columns=start.columns,
        estimate=Estimate(ours.rows + RECURSION_STEPS * theirs.rows, ours.cost + RECURSION_STEPS * theirs.cost, ours.startup),
        source=start,
        name=name,
        step=step,
        types=tuple([scope.planning.types[column] for column in start.columns]),
        is_distinct=union.is_distinct,
    )


def _plan_reference(node: CteReference, scope: Scope, request: Request) -> Operator:
    if request.order:
        raise NoOrderError
    rows = scope.ctes[node.target].rows
    return filtered(CteScan(columns=node.columns, estimate=Estimate(rows, rows / 10), name=node.target), request.conditions, scope)
