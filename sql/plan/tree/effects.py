"""Plans a SELECT that locks rows or makes calls with effects: the row executor does that, above a query that either executor can run.

SELECT nextval('s'), sum(a) FROM t GROUP BY b      Project nextval('s'), v1  ◀─ SELECT sum(a) AS v1 FROM t GROUP BY b
SELECT nextval('s') FROM t LIMIT 5 OFFSET 2        Limit ◀─ Project nextval('s') ◀─ SELECT FROM t LIMIT 7
SELECT a FROM t WHERE b > 0 LIMIT 5 FOR UPDATE     Project a ◀─ LockRows     ◀─ SELECT a, key FROM t WHERE b > 0 LIMIT 5
SELECT a FROM t WHERE key = 7 FOR UPDATE           Project a ◀─ a Scan that locks as it reads
… FOR UPDATE SKIP LOCKED                           Project ◀─ Limit ◀─ SkipLocked ◀─ candidates, and the rows of each
"""

import itertools
from collections.abc import Callable, Sequence
from dataclasses import replace

import msgspec

from dsdb.sql.bind.queries.outer_aggregates import is_key_aggregate
from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.ir.properties import has_volatile, is_effect, is_volatile, reads_session, takes_locks
from dsdb.sql.ir.relational import Output, Select, filler, outputs_of, own_nodes
from dsdb.sql.ir.rewriting import column_names, free_columns, nodes_in, rewritten_by_level, with_scalars_rewritten, written_order
from dsdb.sql.ir.scalars import (
    AggregateCall,
    ColumnRef,
    Comparator,
    Scalar,
    call_by_key,
    case_of,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
    parameter,
    sorted_values,
)
from dsdb.sql.plan.operators import Limit, LockedTable, LockRows, Operator, Project, Scan, SkipLocked, Sort
from dsdb.sql.plan.tree.results import calls_for_skipped, finished, limited
from dsdb.sql.plan.tree.scalars import plan_order, plan_scalar, projected
from dsdb.sql.plan.tree.scope import Request, Scope
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import BIGINT, BOOL

COUNT_MAX = 1 << 60
"""No query has so many rows, and the sum of two such counts is still a bigint."""


def plan_calls_last(select: Select, scope: Scope) -> Operator | None:
    """Plan a SELECT whose outputs have effects as a projection of a query without them; None if other clauses need these outputs."""
    if (late := _late_outputs(select, scope)) is None:
        return None
    planning = scope.planning
    own, inner = set(select.item_columns), {name: value for name, value in select.outputs if name not in late}

    def lifted(node: Scalar, is_nested: bool) -> Scalar | None:
        is_computed = isinstance(node, AggregateCall) and not is_nested
        if not is_computed and not is_key_aggregate(node, own) and not (isinstance(node, ColumnRef) and node.name in own):
            return None
        value = planning.new_column(node.type)
        inner[value.name] = node
        return value

    outputs = [(name, rewritten_by_level(value, lifted) if name in late else planning.column(name)) for name, value in select.outputs]
    if any(map(scope.has_effects, inner.values())):
        return None
    below = replace(select, outputs=outputs_of(inner) or filler(planning.new_column(BOOL).name))
    if select.offset is None or not calls_for_skipped(select):
        return projected(scope.plan(below), outputs, scope)
    limit = None if is_barrier(select.limit) else select.limit
    # Volatile counts must be evaluated only once.
    end = None if limit is None or any(map(has_volatile, select.counts)) else _end_of(limit, select.offset)
    return limited(projected(scope.plan(replace(below, limit=end, offset=None)), outputs, scope), limit, select.offset, scope)


def _late_outputs(select: Select, scope: Scope) -> set[str] | None:
    """Return the names of the outputs that have effects, or may see them.  None if none has any, or if other clauses need one."""
    late = {name for name, value in select.outputs if scope.has_effects(value)}
    if not late or select.is_star or select.first is None or (select.is_distinct and not select.distinct_on):
        return None
    sorted_by = column_names([*sorted_values(select.order), *select.distinct_on])
    if not late.isdisjoint(sorted_by):
        return None
    return late | {name for name, value in select.outputs if name not in sorted_by and any(map(reads_session, nodes_in(value)))}


def _end_of(limit: Scalar, offset: Scalar) -> Scalar:
    """Return the number of rows up to the end of a LIMIT; NULL if it has none, or the sum would overflow."""
    most = constant(COUNT_MAX, BIGINT)
    total = call_by_key("+(int8,int8)", [limit, offset], BIGINT, nullable=True)
    end = case_of([(comparison(Comparator.GT, count, most), constant(None, BIGINT)) for count in (limit, offset)], total, BIGINT)
    return case_of([(comparison(Comparator.GT, offset, constant(0, BIGINT)), end)], limit, BIGINT)


def plan_locking(select: Select, scope: Scope) -> Operator:
    """Plan a SELECT with a locking clause."""
    planning = scope.planning
    outputs, tables = _keys(select, lambda part: planning.new_column(part.type).name)
    unlocked = replace(select.with_more(outputs), locks=())
    names = [(name, planning.column(name)) for name in select.columns]
    source = scope.plan(unlocked)
    is_on_demand = any(each.wait in planning.options.locks_on_demand for each in tables)
    if is_on_demand and not source.estimate.is_single and not scope.has_effects(unlocked) and not has_volatile(unlocked):
        return _skip_locked(select, outputs, tables, scope)
    locking = locking_scan(source, tables[-1].wait, tables[-1].strength)
    if locking is not None:
        return projected(locking, names, scope)
    if any(each.wait is RowWait.SKIP for each in tables):
        return _skip_locked(select, outputs, tables, scope)
    locked = LockRows(
        columns=source.columns, estimate=source.estimate, source=source, tables=tables, has_effects=scope.has_effects(unlocked)
    )
    return projected(locked, names, scope)


def with_locked_keys(query: WholeQuery) -> tuple[WholeQuery, tuple[LockedTable, ...]]:
    """Return a SELECT with locks that also gives the keys of its rows, after its outputs, and the tables of these keys."""
    assert isinstance(query.tree, Select), "it has locks"
    numbers = itertools.count(1)
    outputs, tables = _keys(query.tree, lambda _: f"key_{next(numbers)}")
    tree = replace(query.tree, outputs=(*query.tree.outputs[: len(query.columns)], *outputs))
    columns = (*query.columns, *(ResultColumn(name, value.type) for name, value in outputs))
    return msgspec.structs.replace(query, tree=tree, columns=columns), tables


def _keys(select: Select, name_of: Callable[[Scalar], str]) -> tuple[list[Output], tuple[LockedTable, ...]]:
    """Return outputs for the keys of the rows that a SELECT locks, and the tables with the names of these outputs."""
    outputs, tables = list[Output](), []
    for lock in select.locks:
        names = tuple(map(name_of, lock.key))
        outputs += map(Output, names, lock.key)
        tables.append(LockedTable(lock.table, names, lock.wait, lock.strength, lock.tree))
    return outputs, tuple(tables)


def locking_scan(plan: Operator, wait: RowWait, strength: LockStrength, *, is_for_write: bool = False) -> Operator | None:
    """Return a plan that locks rows with the request that reads them, if it reads only rows at whole primary keys."""
    if isinstance(plan, Scan):
        is_keyed = plan.access.is_point and plan.index is None
        return msgspec.structs.replace(plan, lock=wait, strength=strength, is_for_write=is_for_write) if is_keyed else None
    # Not through a Filter: the scan would keep the locks of the rows that it leaves out.
    if not isinstance(plan, Project | Sort | Limit) or (isinstance(plan, Limit) and not plan.source.estimate.is_single):
        return None
    source = locking_scan(plan.source, wait, strength, is_for_write=is_for_write)
    return None if source is None else msgspec.structs.replace(plan, source=source)


def _skip_locked(select: Select, keys: list[Output], tables: tuple[LockedTable, ...], scope: Scope) -> Operator:
    """Plan a search for the keys of candidates, and the query that reads the rows of one candidate."""
    select = replace(select, limit=None) if is_barrier(select.limit) else select
    order, planning = written_order(select), scope.planning
    candidates = replace(select.only_rows(keys), order=order, limit=parameter(scope.count + 1, BIGINT))
    settled = _settled_conditions(select, candidates)
    repeated = [part for part in conjuncts_of(select.where) if not any(part is each for each in settled)]
    where = conjunction([*_key_conditions(keys, tables, scope.count + 1), *repeated])
    own = [Output(name, planning.column(name)) for name in select.item_columns if name in planning.used]
    rows = replace(select.only_rows(own), where=where)
    found = msgspec.structs.replace(scope, count=scope.count + 1).plan(candidates)
    source = msgspec.structs.replace(scope, count=scope.count + len(keys)).plan(rows, Request())
    limit, offset = (None if count is None else plan_scalar(count, (), scope) for count in (select.limit, select.offset))
    # A Sort above would take all rows before it gives the first.  But volatile values must be sorted as they are shown.
    is_sorted = not any(map(has_volatile, sorted_values(order)))
    locked = SkipLocked(
        order=plan_order(order, source.columns, scope) if is_sorted else (),
        columns=source.columns,
        estimate=found.estimate,
        source=source,
        candidates=found,
        tables=tables,
        limit=limit,
        offset=offset,
        after=scope.count,
        has_effects=bool(settled) or any(cte.has_effects for cte in scope.ctes_in(candidates)),
    )
    return finished(locked, select, scope, order if is_sorted else ())


def _settled_conditions(select: Select, candidates: Select) -> list[Scalar]:
    """Return the conjuncts that only the search for candidates tests.  Raises FeatureNotSupportedError if it has other effects."""
    own_columns = set(select.item_columns)
    # A sub-query that locks the same rows for each candidate runs once, in the search.
    locking = [each for each in select.sub_queries if is_effect(each) and own_columns.isdisjoint(free_columns(each))]

    def is_locking(node: Scalar) -> bool:
        return any(node is each for each in locking)

    rest = with_scalars_rewritten(candidates, lambda node: constant(None, node.type) if is_locking(node) else None)
    if _changes(replace(candidates, where=None)) or _changes(rest):
        raise FeatureNotSupportedError(
            "SKIP LOCKED is not supported in a query whose conditions or order have locks or effects for each row",
            hint="Put these into a query of WITH.",
        )
    return [part for part in conjuncts_of(select.where) if any(map(is_locking, own_nodes(part)))]


def _key_conditions(keys: Sequence[Output], tables: Sequence[LockedTable], first_number: int) -> list[Scalar]:
    """Return the conditions that pin the keys of locked tables to consecutive parameters."""
    # The operands of a partition key may be NULL.
    partitioned = {name for table in tables if table.tree is not None for name in table.key}
    conditions: list[Scalar] = []
    for number, (name, value) in enumerate(keys, first_number):
        comparator = Comparator.NOT_DISTINCT if name in partitioned and value.is_nullable else Comparator.EQ
        conditions.append(comparison(comparator, value, parameter(number, value.type)))
    return conditions


def _changes(select: Select) -> bool:
    return takes_locks(select) or any(is_effect(node) and is_volatile(node) for node in nodes_in(select))
