"""Estimates what DuckDB would cost in place of a plan of the row executor, in the unit of `Estimate.cost`.

    a start for each table  +  the values that it scans  +  the pairs that it compares  +  the work that a LIMIT would spare

The result is the row executor's budget (`duckdb_parts.adaptive`).
"""

import itertools
import math
from collections.abc import Sequence, Set
from typing import NamedTuple

from dsdb.large_imports import deferrable_imports
from dsdb.sql.ir.properties import is_grouped
from dsdb.sql.ir.relational import Query, Select
from dsdb.sql.ir.rewriting import column_names, find_relations
from dsdb.sql.ir.scalars import Comparator, Scalar, comparator_of
from dsdb.sql.plan.operators import (
    Aggregate,
    Arguments,
    Distinct,
    DuckdbQuery,
    DuckdbStep,
    Filter,
    HashJoin,
    Limit,
    NestedLoop,
    Operator,
    PartitionScan,
    Project,
    ProjectSet,
    Scan,
    Sort,
    Subplan,
    Unary,
    Values,
    VirtualScan,
    Window,
    walk_plan,
)
from dsdb.sql.plan.tree.scalars import is_correlated, outer_columns
from dsdb.sql.plan.tree.scans import NARROW_COLUMNS, cells_of_row, own_read
from dsdb.sql.plan.tree.scope import Scope

with deferrable_imports():
    from dsdb.sql.catalog.virtual.indexes import layout_of
    from dsdb.sql.duckdb.as_of_joins import sorted_inputs
    from dsdb.sql.duckdb.outer_bounds import compared_inputs
    from dsdb.sql.plan.tree.skewed_joins import common_pairs

DUCKDB_COST = 1_000
"""The least cost of a query in DuckDB, and that of each table in it.  A row in the row executor takes about 3 µs;
queries of one, two and four small tables take 4.5, 8 and 16 ms."""
DUCKDB_CELLS = 600
DUCKDB_PAIRS = 100
"""DuckDB reads so many values, or compares so many pairs of rows, at the cost of one row in the row executor.
A number takes 3 to 6 ns, a long text 17 ns, and a pair 16 to 24 ns."""
SORTED_ROW_PAIRS, SORTED_CELL_PAIRS = 6, 0.5
"""An ASOF join takes as long for each row of its sides, and for each value in them, as for so many pairs."""
JOINED_ROW_PAIRS = 0.25
"""A row that a hash join gives takes as long as so many pairs: about 6 ns."""
DUCKDB_KEPT_ROWS = 30
"""DuckDB adds so many rows to a hash table, or sorts them for a window, at the cost of one row in the row executor: 110 ns each."""
JOINED_ROWS_MIN = 1_000
"""A smaller hash table costs too little to estimate."""
DUCKDB_ROW_COST = 1.0
"""Cost of taking a row from DuckDB."""
DUCKDB_COLUMN_COST = 100.0
"""Cost of each column beyond those of a narrow row, however few the rows are."""
DUCKDB_PARTITION_COST = 100.0
"""Cost of each further partition that DuckDB reads."""
DUCKDB_KEY_COST = 50.0
"""Cost of a row that DuckDB reads by its key: some 150 µs, because scattered keys lie in different blocks."""
DUCKDB_VIRTUAL_ROW_COST = 30
"""Cost of a row of a virtual table.  DuckDB needs all rows, converted to Arrow, and calls Python for functions of the catalogue."""
SEARCHED_ROWS = 50
"""DuckDB looks into the texts or arrays of so many rows at the cost of one.  If it calls Python for that, each row costs one."""
UNCOUNTED_ROWS = 100_000
"""Rows of a table that has an inverted index and no statistics."""
DUCKDB_DISTANCES = 20
"""DuckDB computes the distances of so many vectors at the cost of one row in the row executor."""
JOIN_ERROR = 4
"""The rows that a lookup join finds may be overestimated so many times, because a few common values raise the mean."""


class _Bounded(NamedTuple):
    """The tables that DuckDB searches by an outer row's bound without making pairs: by an ASOF join, or by their extreme values."""

    sorted: Set[str] = frozenset()
    compared: Set[str] = frozenset()


def duckdb_cost(query: Query, operators: Sequence[Operator], scope: Scope) -> float:
    """Return what DuckDB would cost in place of a query's plan.  operators: as `walk_plan` lists them."""
    plan = operators[0]
    has_bounds = any(isinstance(each, Scan) and _has_outer_bound(each) for each in operators)
    bounded = _Bounded(sorted_inputs(query), compared_inputs(query)) if has_bounds else _Bounded()
    # A cheap plan uses up its budget only if it meets common values, and these multiply DuckDB's pairs too, but not its sorted rows.
    pairs = _pairs(plan, 1.0, scope, bounded) * (JOIN_ERROR if plan.estimate.cost < DUCKDB_COST and not any(bounded) else 1)
    cells, cost = dict[str, float](), DUCKDB_COST + pairs / DUCKDB_PAIRS
    for each in operators:
        # DuckDB turns a correlated sub-query into a DISTINCT and two joins.
        cost += DUCKDB_COST * sum([isinstance(part, Subplan) and bool(part.arguments.columns) for part in each.parts])
        if isinstance(each, Scan):
            cost += max(len(each.wanted) - NARROW_COLUMNS, 0) * DUCKDB_COLUMN_COST
            cells[each.input_name] = max(cells.get(each.input_name, 0.0), each.in_duckdb.cells or _cells_of_lookup(each, scope))
            if each.search is not None or each.nearest is not None:
                cost += _cost_without_index(each, scope)
        elif isinstance(each, PartitionScan):
            cost += _cost_of_further_partitions(each)
        elif isinstance(each, VirtualScan):
            cells[each.input_name] = layout_of(each.table).rows * DUCKDB_CELLS
        elif isinstance(each, DuckdbQuery):
            cost += each.own_cost
        elif isinstance(each, DuckdbStep):
            cost += DUCKDB_COST
    cost += DUCKDB_COST * len(cells) + sum(cells.values()) / DUCKDB_CELLS
    limits = list(filter(_stops_source, operators))
    if isinstance(query, Select) and limits:
        inner = [each for each in find_relations(query, Select) if each is not query and each.limit is not None]
        cost += sum([_cost_of_common_pairs(select, operators, cost, scope) for select in (query, *inner)])
    return cost + _cost_of_spared_work(limits, scope)


def _cost_of_spared_work(limits: Sequence[Operator], scope: Scope) -> float:
    """Return what DuckDB pays for all groups, windows and joins below some LIMITs, where the row executor makes only the first rows."""
    operators = {id(each): each for limit in limits for each in walk_plan(limit)}.values()
    # The estimate of a join may be far too high.
    rows_max = max([each.estimate.rows for each in operators if isinstance(each, Scan)], default=0.0)
    return sum([min(_kept_rows(each) + _joined_rows(each, scope), rows_max) for each in operators]) / DUCKDB_KEPT_ROWS


def _kept_rows(operator: Operator) -> float:
    """Return the rows that DuckDB hashes or sorts in place of an operator that gives its first rows early."""
    if isinstance(operator, Aggregate) and operator.presorted:
        return operator.source.estimate.rows if any(call.is_distinct for call in operator.aggregates) else operator.estimate.rows
    return operator.estimate.rows if isinstance(operator, Distinct) or (isinstance(operator, Window) and operator.presorted) else 0.0


def _joined_rows(operator: Operator, scope: Scope) -> float:
    """Return the rows that DuckDB hashes in place of an operator's lookups: those of the smaller side of each join."""
    inners = [part.plan for part in operator.parts if isinstance(part, Subplan) and not part.is_constant]
    outer_rows = operator.source.estimate.rows if isinstance(operator, Unary) else operator.estimate.rows
    if outer_rows < JOINED_ROWS_MIN:
        return 0.0
    inners += [operator.inner] if isinstance(operator, NestedLoop) else []
    scans = [each for inner in inners for each in walk_plan(inner) if isinstance(each, Scan) and each.access.is_correlated]
    sources = [scope.planning.sources[each.input_name] for each in scans]
    return sum([min(outer_rows, own_read(each, scope).plan.estimate.rows) for each in sources if each.tree is None])


def _stops_source(operator: Operator) -> bool:
    """Tell whether an operator is a LIMIT that spares work.  One above a sort of all rows does not."""
    return isinstance(operator, Limit) and not (isinstance(source := _before_outputs(operator.source), Sort) and not source.presorted)


def _before_outputs(plan: Operator) -> Operator:
    while isinstance(plan, Project):
        plan = plan.source
    return plan


def _cost_without_index(scan: Scan, scope: Scope) -> float:
    """Return what it costs DuckDB to test each row of a table, where a scan uses inverted indexes or a vector index."""
    statistics, cost = scope.planning.statistics_of(scan.table), 0.0
    if scan.search is not None:
        rows = UNCOUNTED_ROWS if statistics is None else statistics.rows
        cost += rows if scan.search.is_slow_in_duckdb else rows / SEARCHED_ROWS
    if scan.nearest is not None and statistics is not None:
        cost += statistics.rows / DUCKDB_DISTANCES
    return cost


def _cost_of_further_partitions(scan: PartitionScan) -> float:
    """Return what DuckDB pays for the partitions besides the one whose plan is the sample."""
    cells = max([each.in_duckdb.cells for each in walk_plan(scan.sample) if isinstance(each, Scan)], default=0.0)
    return (scan.count - 1) * (DUCKDB_PARTITION_COST + cells / DUCKDB_CELLS)


def _cost_of_common_pairs(select: Select, operators: Sequence[Operator], other_cost: float, scope: Scope) -> float:
    """Return what DuckDB pays to join common values that a plan with a LIMIT may never reach.  other_cost: its cost without these."""
    # The estimate of the plan lacks the pairs of common values too, so they count only if it is likely to stop before them.
    may_stop = operators[0].estimate.cost < other_cost or (select.limit is not None and not is_grouped(select))
    if not may_stop or not _looks_up_common_values(operators, scope):
        return 0.0
    return common_pairs(select, scope) * JOINED_ROW_PAIRS / DUCKDB_PAIRS


def _looks_up_common_values(operators: Sequence[Operator], scope: Scope) -> bool:
    """Tell whether a plan joins by a skewed column."""
    keys: list[Scalar] = []
    for each in operators:
        if isinstance(each, HashJoin):
            keys += itertools.chain(*each.keys)
        elif isinstance(each, Scan):
            keys += filter(is_correlated, each.access.taken)
    return bool(keys) and any(map(scope.planning.common_share, sorted(column_names(keys).union(outer_columns(keys)))))


def _cells_of_lookup(scan: Scan, scope: Scope) -> float:
    """Return the values that DuckDB reads of a table whose keys come from a join.  The keys are scattered, so it reads all blocks."""
    source = scope.planning.sources[scan.input_name]
    if source.tree is not None or not any(map(is_correlated, scan.access.taken)):
        return 0.0
    if source.conditions():
        return own_read(source, scope).in_duckdb.cells
    statistics = scope.planning.statistics_of(scan.table)
    return 0.0 if statistics is None else statistics.rows * cells_of_row(scan.table, scan.wanted)


def _pairs(operator: Operator, runs: float, scope: Scope, bounded: _Bounded, outer: Operator | None = None) -> float:
    """Return the pairs of rows that DuckDB would compare in place of some runs of a plan.

    outer: gives a row for each run.
    """
    if isinstance(operator, Scan):
        return _pairs_of_scan(operator, runs, scope, bounded, outer)
    source = operator.source if isinstance(operator, Unary) else None
    each_row, pairs = runs if source is None else runs * source.estimate.rows, 0.0
    if (isinstance(operator, NestedLoop) and not operator.arguments.columns) or (isinstance(operator, HashJoin) and not operator.keys):
        # DuckDB makes all rows of a cross join, also if a LIMIT takes few.
        pairs += each_row * operator.inner.estimate.rows
    for part in operator.parts:
        if isinstance(part, Subplan) and part.is_constant:
            pairs += _pairs(part.plan, 1.0, scope, bounded)
        elif isinstance(part, Subplan):
            pairs += _pairs(part.plan, _distinct_runs(part.arguments, source, each_row, scope), scope, bounded, outer or source)
        elif isinstance(operator, NestedLoop) and part is operator.inner:
            is_sub_query = operator.kind.only_filters or _is_limited(part)
            inner_runs = _distinct_runs(operator.arguments, source, each_row, scope) if is_sub_query else each_row
            pairs += _pairs(part, inner_runs, scope, bounded, outer or source)
        else:
            pairs += _pairs(part, runs, scope, bounded, outer)
    return pairs


def _pairs_of_scan(scan: Scan, runs: float, scope: Scope, bounded: _Bounded, outer: Operator | None) -> float:
    if outer is not None and _finds_neighbours(scan) and not _is_one_value(outer):
        # DuckDB may look for the neighbours of all outer rows, before a join or a LIMIT drops most of them.
        sources = [scope.planning.sources[each.input_name] for each in walk_plan(outer) if isinstance(each, Scan)]
        runs = max([runs, *[own_read(each, scope).plan.estimate.rows for each in sources if each.tree is None]])
    if scan.input_name in bounded.compared:
        return runs * min(scan.in_duckdb.pairs, SORTED_ROW_PAIRS)
    if scan.input_name not in bounded.sorted:
        return runs * scan.in_duckdb.pairs
    source = scope.planning.sources[scan.input_name]
    rows = scan.in_duckdb.pairs if source.tree else own_read(source, scope).plan.estimate.rows
    return (runs + rows) * SORTED_ROW_PAIRS + rows * cells_of_row(scan.table, scan.wanted) * SORTED_CELL_PAIRS


def _is_one_value(plan: Operator) -> bool:
    """Tell whether a plan only computes the values of sub-queries, as for `a > (SELECT …)`."""
    return isinstance(_before_outputs(plan), Values) and plan.estimate.is_single


def _distinct_runs(arguments: Arguments, source: Operator | None, runs: float, scope: Scope) -> float:
    """Return how many of some runs of a sub-query have different arguments.  DuckDB computes it once for equal ones.

    source: gives the arguments.
    """
    counts = [scope.planning.distinct(name) or _listed_values(name, source, scope) or runs for name in arguments.columns]
    return min(runs, math.prod(counts)) if counts else runs


def _listed_values(name: str, plan: Operator | None, scope: Scope) -> float | None:
    """Return the number of values of a column that comes from an uncorrelated VALUES or unnest() in a plan; None for other columns."""
    origin = scope.planning.origin(name)
    for each in () if plan is None else walk_plan(plan):
        if isinstance(each, Values) and origin in each.columns:
            return None if any(is_correlated(value) for row in each.rows for value in row) else each.estimate.rows
        if isinstance(each, ProjectSet) and origin in each.columns[len(each.source.columns) :]:
            return None if each.source.columns or any(map(is_correlated, each.calls)) else each.estimate.rows
    return None


def _is_limited(plan: Operator) -> bool:
    while isinstance(plan, Project | Filter):
        plan = plan.source
    return isinstance(plan, Limit)


def _finds_neighbours(scan: Scan) -> bool:
    """Tell whether a scan reads the first rows from a bound that an outer row gives."""
    return bool(scan.first_rows) and any(comparator_of(each) is not Comparator.EQ and is_correlated(each) for each in scan.access.taken)


def _has_outer_bound(scan: Scan) -> bool:
    """Tell whether a scan compares its rows with an outer row by more than equalities."""
    conditions = (*scan.access.taken, *scan.conditions) if scan.in_duckdb.pairs else ()
    return any(comparator_of(each) is not Comparator.EQ and is_correlated(each) for each in conditions)
