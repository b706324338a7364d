"""Plans how the row executor reads a partitioned table: as a `PartitionScan`, which plans each leaf like a table when a run first needs it.

So the time to plan a statement, and that of a run, grow with the partitions that it reads, and not with those that there are.

Invariants:
- The plans of all leaves give the same columns, and the order of the request: by an index, or else by a sort.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.partitioning import PartitionStrategy
from dsdb.sql.ir.rewriting import column_names, with_columns
from dsdb.sql.ir.scalars import Comparator, Scalar, SortKey, column, column_of, comparator_of, comparison, sorted_values
from dsdb.sql.plan.access.pruning import Pruning
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.duckdb_plans.partition_groups import leaf_source, storage_of
from dsdb.sql.plan.estimates.selectivity import ALIKE_RATIO, StatisticsOf
from dsdb.sql.plan.operators import Estimate, Operator, PartitionScan, Project, Scan, Sort, Values
from dsdb.sql.plan.tree.results import blocking
from dsdb.sql.plan.tree.scalars import filtered, is_immediate, plan_order, plan_scalar, projected
from dsdb.sql.plan.tree.scans import plan_scan
from dsdb.sql.plan.tree.scope import ALL_ROWS, NoOrderError, Planning, Request, Scope
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.table.partitions.levels import bound_of
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.types.key_forms import compare_alike
from dsdb.sql.types.sql_type import BOOL
from dsdb.storage.datum import Datum

SAMPLED_MAX = 8
"""Leaves whose statistics the planner compares, to take the largest as its sample."""
PLANS_MAX = 4
"""Plans of one leaf, for different values of the parameters."""
UNKNOWN_SHARE = 0.3
"""Share of the leaves that pruning by unknown values leaves."""


def plan_partitions(source: BaseSource, scope: Scope, request: Request) -> Operator:
    """Plan the rows of a partitioned table that satisfy its filters and a request.  Raises DuckdbOnlyError, NoOrderError."""
    conditions, planning = source.conditions(request.conditions), scope.planning
    immediate, awaited = [each for each in conditions if is_immediate(each)], [each for each in conditions if not is_immediate(each)]
    pruning = Pruning(source, [plan_scalar(each, source.positions, scope) for each in immediate])
    used = (planning.used if request.columns is None else request.columns) | column_names([*awaited, *sorted_values(request.order)])
    columns = tuple([name for name in source.positions if name in used])
    if not pruning.tree.leaves:
        return Values(columns=columns, estimate=Estimate(0.0, 0.0, is_single=True), rows=())
    plans = _LeafPlans(source, scope, request._replace(conditions=tuple(immediate), columns=frozenset(columns)), columns)
    leaves, count = _expected(pruning, scope)
    sampled = [planning.options.statistics_of(each) for each in leaves[:: -math.ceil(len(leaves) / SAMPLED_MAX)]]
    sizes = [0 if each is None else each.rows for each in sampled]
    sample = plans.first(leaves[:: -math.ceil(len(leaves) / SAMPLED_MAX)][sizes.index(max(sizes))])
    is_descending, own = _direction(source, request.order), sample.estimate
    weight = count if count <= 1 or not any(sizes) else max(count * sum(sizes) / len(sizes) / max(sizes), 1.0)
    startup = own.startup * (count if request.order and is_descending is None else 1)
    is_single = pruning.is_single and plans.is_by_key and own.is_single and pruning.tree.memo(_has_one_key)
    scan = PartitionScan(
        columns=columns,
        estimate=Estimate(own.rows * weight, own.startup * count + (own.cost - own.startup) * weight, startup, is_single),
        pruning=pruning,
        plans=plans,
        sample=sample,
        count=count,
        order=plan_order(request.order, columns, scope),
        is_descending=is_descending,
        is_correlated=bool(scope.outer) or scope.count > planning.parameter_count,
    )
    return filtered(scan, awaited, scope)


def _expected(pruning: Pruning, scope: Scope) -> tuple[Sequence[TableDescriptor], float]:
    """Return some leaves that runs may read, and how many a run is expected to."""
    assumptions, every = scope.planning.assumptions, pruning.tree.leaves
    if not pruning.conditions:
        return every, len(every)
    if not all(map(assumptions.may_evaluate, pruning.conditions)):
        is_pinned = pruning.is_single or all(comparator_of(each) in (Comparator.EQ, Comparator.NOT_DISTINCT) for each in pruning.conditions)
        return every, 1.0 if is_pinned else max(len(every) * UNKNOWN_SHARE, 1.0)
    leaves = assumptions.peek(pruning.leaves) or every[-1:]
    if not pruning.is_single:
        assumptions.observe(lambda values: max(len(pruning.leaves(values)), 1), lambda *counts: max(counts) <= ALIKE_RATIO * min(counts))
    return leaves, len(leaves)


def _direction(source: BaseSource, order: Sequence[SortKey]) -> bool | None:
    """Return whether an order begins with the descending or the ascending key of all levels; None if it does neither."""
    tree = source.tree
    if not order or tree is None or not tree.levels or len(source.operands) > 1 or not tree.memo(_has_only_ranges):
        return None
    value, is_descending = order[0].value, order[0].is_descending
    is_key = column_of(value) is not None and column_of(value) == column_of(source.operands[0])
    return is_descending if is_key and compare_alike(value.type, tree.operands[0].type) else None


def _has_only_ranges(tree: PartitionTree) -> bool:
    """Tell whether all levels have ranges, and only leaves are default partitions."""
    return all(
        each.partition_key.strategy is PartitionStrategy.RANGE and (each is tree.table or not bound_of(each).is_default)
        for each in tree.members
        if each.partition_key is not None
    )


def _has_one_key(tree: PartitionTree) -> bool:
    return all(len(leaf.primary.columns) == len(tree.key_positions) for leaf in tree.leaves)


class _Known(NamedTuple):
    """A plan of a leaf, and what it rests on."""

    plan: Operator
    assumptions: Assumptions
    statistics: Sequence[tuple[TableDescriptor, TableStatistics | None]]


class _LeafPlans:
    """Implements `PartitionPlans`.  request: has all conditions."""

    def __init__(self, source: BaseSource, scope: Scope, request: Request, columns: Sequence[str]) -> None:
        self._source, self._scope, self._request, self._columns = source, scope, request, columns
        self._known: dict[int, list[_Known]] = {}
        self._by_key: tuple[Operator, Scan] | None = None
        """The sample's plan if it reads whole keys.  It serves all leaves that store their rows alike."""

    @property
    def is_by_key(self) -> bool:
        """Whether the sample reads whole primary keys."""
        return self._by_key is not None

    def first(self, leaf: TableDescriptor) -> Operator:
        """Plan the sample, with the assumptions of the statement.  Raises NoOrderError."""
        planning = self._scope.planning
        inner = planning.of_partition(planning.assumptions, planning.options.statistics_of)
        plan = self._planned(leaf, inner, self._request)
        planning.statistics.update(inner.statistics)
        if isinstance(scan := plan.source if isinstance(plan, Project) else plan, Scan) and scan.access.is_point and scan.index is None:
            # The plan of a child may have its oid as a constant.
            self._by_key = None if scan.access.branches or leaf.partition_of is None else (plan, scan)
        return plan

    def plan(self, leaf: TableDescriptor, parameters: Sequence[Datum] | None, statistics_of: StatisticsOf) -> Operator:
        """See `PartitionPlans.plan`."""
        plans = self._known.get(leaf.table_id, ())
        for plan, assumptions, statistics in plans:
            holds = assumptions.is_empty or (parameters is not None and assumptions.hold_for(parameters))
            if holds and (not statistics or all(statistics_of(table) is known for table, known in statistics)):
                return plan
        new = self._new(leaf, Assumptions(parameters, self._scope.planning.parameter_count), statistics_of)
        new.assumptions.finish()
        self._known[leaf.table_id] = [new, *plans][:PLANS_MAX]
        return new.plan

    def _new(self, leaf: TableDescriptor, assumptions: Assumptions, statistics_of: StatisticsOf) -> _Known:
        replace = msgspec.structs.replace
        if self._by_key is not None and storage_of(leaf) == storage_of((scan := self._by_key[1]).table):
            own = replace(scan, table=leaf, access=replace(scan.access, table=leaf))
            return _Known(own if self._by_key[0] is scan else replace(self._by_key[0], source=own), assumptions, ())
        inner = self._scope.planning.of_partition(assumptions, statistics_of)
        try:
            plan = self._planned(leaf, inner, self._request)
        except NoOrderError:
            rows = self._planned(leaf, inner, self._request._replace(order=(), rows=ALL_ROWS))
            order = plan_order(self._request.order, rows.columns, self._scope)
            plan = Sort(columns=rows.columns, estimate=blocking(rows.estimate, (), self._scope), source=rows, order=order)
        return _Known(plan, assumptions, tuple(inner.statistics.values()))

    def _planned(self, leaf: TableDescriptor, planning: Planning, request: Request) -> Operator:
        source, missing = leaf_source(self._source, leaf)
        planning.sources[source.input_name] = source
        scope = msgspec.structs.replace(self._scope, planning=planning)
        conditions = tuple([_for_leaf(with_columns(each, missing), source) for each in request.conditions])
        types = {name: self._source.table.columns[at].type.evaluated for name, at in self._source.positions.items()}
        outputs = [(name, missing.get(name) or column(name, types[name], nullable=True)) for name in self._columns]
        return projected(plan_scan(source, scope, request._replace(conditions=conditions)), outputs, scope)


def _for_leaf(condition: Scalar, source: BaseSource) -> Scalar:
    """Replace IS NOT DISTINCT FROM, by which locks find a row again, by an equality if the leaf's column has no NULL."""
    is_null_safe = comparator_of(condition) is Comparator.NOT_DISTINCT
    position = source.positions.get(column_of(condition.operands[0]) or "") if is_null_safe else None
    if position is None or source.table.columns[position].nullable:
        return condition
    return comparison(Comparator.EQ, *condition.operands).with_type(BOOL)
