"""Chooses how the row executor reads one table: by its primary key or by an index, whichever costs least.

The estimates do not depend on the values of parameters, so one choice serves all runs.  If a run finds far more rows, the engine takes
over (`operators.Adaptive`).

Invariants:
- Any path that the conditions narrow is preferred to reading the whole table.  The transaction then conflicts with fewer others.
"""

import math
from collections.abc import Sequence
from functools import partial

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import routine_of
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.rewriting import column_names, has_query, is_effect
from dsdb.sql.parse.trees import walk
from dsdb.sql.plan.access.index_paths import IndexPath, index_paths
from dsdb.sql.plan.access.inverted_paths import InvertedPath, inverted_path
from dsdb.sql.plan.access.nearest_paths import NearestOrder, nearest_order
from dsdb.sql.plan.access.spans import NULL_VALUE, Items, KeyAccess, Value, key_access, key_direction
from dsdb.sql.plan.estimates.estimate import ROWS_DEFAULT
from dsdb.sql.plan.operators import Estimate, Operator, Scan
from dsdb.sql.plan.tree.scalars import CONDITION_SHARE, filtered, is_immediate, plan_scalar
from dsdb.sql.plan.tree.scope import EngineOnlyError, NoOrderError, Request, Scope
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.table.table_rows import rows_of

LOOKUP_COST = 3.0
"""Cost of reading a row by its key."""
SPAN_COST = 8.0
"""Cost of beginning to scan a span."""
EQUAL_SHARE = 0.005
"""Share of the rows that have one value of a column without statistics, or lie between two bounds.  PostgreSQL assumes the same."""
SEARCH_SHARE = 0.002
SEARCH_SPANS = 2
"""Share of the rows that a search of inverted indexes finds, and the entries that it reads."""
NEAREST_COST = 50.0
NEAREST_ROWS = 500
"""The least cost of a search by a vector index, and the rows that it searches at a cost of 1."""
BOUND_SHARE = 1 / 3
"""Share of the rows beyond one bound."""
PREDICATE_SHARE = 0.1
"""Share of the rows that a partial index has."""
ARRAY_ITEMS = 10
"""Items of an array parameter."""
BUCKETS_MERGED_MAX = 16
"""Buckets of a hash-sharded key that a scan merges to give their order."""


def plan_scan(source: BaseSource, scope: Scope, request: Request) -> Operator:
    """Plan the rows of a table that satisfy its filters and a request.  Raises EngineOnlyError, NoOrderError."""
    table, positions = source.table, source.positions
    if not source.is_stored:
        raise EngineOnlyError(f'reading "{table.name}"')
    conditions = source.conditions(request.conditions)
    immediate = [plan_scalar(each, positions, scope) for each in conditions if is_immediate(each)]
    access = key_access(table, immediate, positions)
    paths: list[IndexPath | None] = [None]
    statistics = search = None
    if not access.is_point or (request.order and not access.is_single):
        indexed = [plan_scalar(each, positions, scope) for each in conditions if may_match_index(each, scope)]
        if scope.planning.options.uses_indexes:
            paths += index_paths(table, [*immediate, *indexed], positions, source.names)
            search = None if access.is_point else inverted_path(table, [*immediate, *indexed], positions, source.names)
        statistics = scope.planning.statistics_of(table)
    scans = [scan for path in paths if (scan := _scan(source, access, path, request.order, statistics, scope)) is not None]
    if search is not None:
        # Few rows may match, so a scan in another order could read the whole table for the first of them.
        searching = [_searching(scan, search, immediate, statistics) for scan in scans if scan.index is None and not scan.is_backwards]
        scans = [*searching, *[scan for scan in scans if _is_narrowed(scan.access, scan.index)]]
    if not scans and not access.is_point:
        order = nearest_order(source, request.order, immediate, scope.outer, partial(plan_scalar, columns=positions, scope=scope))
        scans = [] if order is None else [_by_distance(source, access, order, statistics, scope)]
    if not scans:
        raise NoOrderError
    best = min(scans, key=_rank)
    return filtered(best, [each for each in conditions if not is_immediate(each)], scope)


def _rank(scan: Scan) -> tuple[bool, float, int]:
    return scan.search is None and not _is_narrowed(scan.access, scan.index), scan.estimate.cost, -len(scan.access.equal)


def _searching(scan: Scan, search: InvertedPath, conditions: Sequence[exp.Expr], statistics: TableStatistics | None) -> Scan:
    """Return a scan of a table that finds its rows by inverted indexes.  These give the order of the primary key."""
    in_spans = _estimate(scan.access, None, False, 1.0, statistics).rows
    read, startup = max(in_spans * SEARCH_SHARE, 1.0), SEARCH_SPANS * SPAN_COST
    share = min(scan.share / CONDITION_SHARE ** len(search.conditions), 1.0)
    return msgspec.structs.replace(
        scan,
        search=search,
        conditions=tuple(conditions),
        share=share,
        wanted=scan.wanted | {at for at, name in enumerate(scan.columns) if name in column_names(conditions)},
        estimate=Estimate(max(read * share, 1.0), startup + read * (1 + LOOKUP_COST), startup),
    )


def _by_distance(source: BaseSource, access: KeyAccess, order: NearestOrder, statistics: TableStatistics | None, scope: Scope) -> Scan:
    """Return the scan by a vector index.  It has no entries, so it also serves reads that are older than it."""
    scan = _scan(source, access, None, (), statistics, scope)
    assert scan is not None, "the primary key has all rows"
    rows, cost, startup, _ = scan.estimate
    search = NEAREST_COST + (cost - startup) / NEAREST_ROWS
    return msgspec.structs.replace(scan, nearest=order, estimate=Estimate(rows, search + rows / scan.share, search))


def may_match_index(condition: exp.Expr, scope: Scope) -> bool:
    """Tell whether a condition awaits only immutable functions, on the columns of a table that has indexes with such functions."""
    tables = [source for source in scope.planning.sources.values() if source.names is not None]
    if not tables or has_query(condition):
        return False
    awaited = [routine_of(node) for node in walk(condition) if is_effect(node)]
    names = column_names([condition]).difference(scope.outer)
    are_immutable = bool(awaited) and all(each is not None and each.routine.volatility == "i" for each in awaited)
    return are_immutable and any(names and names <= source.positions.keys() for source in tables)


def _is_narrowed(access: KeyAccess, index: IndexPath | None) -> bool:
    return bool(access.equal or access.lower or access.upper or (index is not None and index.predicate))


def _scan(
    source: BaseSource,
    of_table: KeyAccess,
    index: IndexPath | None,
    order: Sequence[exp.Expr],
    statistics: TableStatistics | None,
    scope: Scope,
) -> Scan | None:
    """Return the scan by the primary key or an index; None if it lacks the order, or has no advantage."""
    access, positions = (of_table, source.positions) if index is None else (index.access, index.columns)
    is_backwards: bool | None = False
    if order and not access.is_single:
        is_backwards = key_direction(order if index is None else list(map(index.translated, order)), positions, access)
        if is_backwards is None or (access.is_scattered and access.table.primary.buckets > BUCKETS_MERGED_MAX):
            return None
    elif index is not None and not index.is_narrowed:
        return None
    needed = scope.planning.used.intersection(source.positions) | column_names(access.residual)
    is_covering = index is not None and needed.issubset(index.columns)
    conditions = access.residual if index is None or is_covering else index.row_conditions
    names = {position: name for name, position in (positions if is_covering else source.positions).items()}
    stored, needed = access.table if is_covering else source.table, needed | column_names(conditions)
    share = math.prod(_condition_share(condition, source, statistics) for condition in conditions)
    return Scan(
        columns=tuple([names.get(position, "") for position in range(len(stored.columns))]),
        # Row locks find a row by its key.
        wanted=frozenset([*rows_of(stored).key_positions, *[position for position, name in names.items() if name in needed]]),
        estimate=_estimate(access, index, is_covering, share, statistics),
        input_name=source.input_name,
        table=source.table,
        access=access,
        conditions=tuple(conditions),
        share=share,
        index=index,
        is_covering=is_covering,
        is_ordered=bool(order),
        is_backwards=bool(is_backwards),
    )


def _estimate(access: KeyAccess, index: IndexPath | None, is_covering: bool, share: float, statistics: TableStatistics | None) -> Estimate:
    """Estimate a scan.  share: of the rows in its spans that pass its conditions."""
    total = ROWS_DEFAULT if statistics is None else max(statistics.rows, 1)
    spans = math.prod(map(_count, access.equal)) if access.listed is None else len(access.listed)
    if access.is_point:
        read, startup, cost = float(spans), spans * LOOKUP_COST, 0.0
    else:
        pinned = zip(access.table.primary.columns, access.equal)
        narrowed = math.prod(_equal_share(part.column_id, statistics, is_null=NULL_VALUE in values) for part, values in pinned)
        narrowed *= EQUAL_SHARE if access.lower and access.upper else BOUND_SHARE if access.lower or access.upper else 1.0
        narrowed *= PREDICATE_SHARE if index is not None and index.predicate else 1.0
        read, startup = max(total * min(narrowed * spans, 1.0), 1.0), spans * SPAN_COST
        # A small table may have grown since its statistics were collected.
        cost = read if _is_narrowed(access, index) else max(read, ROWS_DEFAULT)
    cost += read * LOOKUP_COST if index is not None and not is_covering else 0.0
    return Estimate(max(read * share, 1.0), startup + cost, startup, access.is_single)


def _count(values: Sequence[Value]) -> int:
    return sum(ARRAY_ITEMS if isinstance(value, Items) else 1 for value in values)


def _equal_share(column_id: int, statistics: TableStatistics | None, *, is_null: bool = False) -> float:
    known = None if statistics is None else statistics.column(column_id)
    if known is not None and is_null:
        return known.null_share
    return EQUAL_SHARE if known is None or known.distinct is None else (1 - known.null_share) / max(known.distinct, 1.0)


def _condition_share(condition: exp.Expr, source: BaseSource, statistics: TableStatistics | None) -> float:
    """Return the share of the rows that pass a condition."""
    names = column_names([condition]) if isinstance(condition, exp.EQ | exp.In) else ()
    position = source.positions.get(min(names)) if len(names) == 1 else None
    if position is None:
        return CONDITION_SHARE
    return min(_equal_share(source.table.columns[position].column_id, statistics) * max(len(condition.expressions), 1), 1.0)
