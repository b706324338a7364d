"""Chooses how the row executor reads one table, whichever way costs least.

    one scan             of the primary key or an index, perhaps skipping over a leading column of few values
    an intersection      a = 1 AND b = 2    ─▶   of the entries with a = 1, look up only those whose rows also have an entry with b = 2
    a union of scans     a = 1 OR b = 2     ─▶   the rows with a = 1, then those with b = 2 for which a = 1 is not true
    two scans in turn    ORDER BY a NULLS FIRST   ─▶   the rows with NULL, then the others

If a run finds far more rows than expected, DuckDB takes over (`operators.Adaptive`).
"""

import itertools
import math
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property, partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ir.properties import has_volatile, is_awaited, is_effect, is_harmless, is_volatile
from dsdb.sql.ir.relational import SubQuery, own_nodes
from dsdb.sql.ir.rewriting import column_names, has_query, nodes_in
from dsdb.sql.ir.scalars import (
    Call,
    ColumnRef,
    Comparator,
    Constant,
    Or,
    Scalar,
    SortKey,
    column,
    comparator_of,
    comparison,
    conjuncts_of,
    connected,
    constant,
    disjuncts_of,
    negated,
    null_test,
    routine_of,
    sorted_values,
    with_sorted_values,
)
from dsdb.sql.plan.access.index_paths import IndexPath, index_paths
from dsdb.sql.plan.access.inverted_paths import InvertedPath, inverted_path
from dsdb.sql.plan.access.nearest_paths import nearest_order
from dsdb.sql.plan.access.spans import KeyAccess, primary_access, skipping_access
from dsdb.sql.plan.estimates.selectivity import ALIKE_RATIO, ROWS_DEFAULT, Selectivity
from dsdb.sql.plan.operators import DuckdbWork, Estimate, IntersectedIndex, Operator, PlannedQuery, Scan, Values
from dsdb.sql.plan.rewrites.conditions import with_new_parts
from dsdb.sql.plan.tree.scalars import appended, filtered, is_correlated, is_immediate, outer_columns, plan_scalar, projected
from dsdb.sql.plan.tree.scope import WHOLE, DuckdbOnlyError, NoOrderError, OwnRead, Request, Scope
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BOOL, UUID
from dsdb.storage.datum import Kind

with deferrable_imports():
    from dsdb.sql.plan.access.key_order import KeyOrder, key_order
    from dsdb.sql.plan.tree.in_lookups import filtered_for_first_rows
    from dsdb.sql.plan.tree.virtual_scans import plan_virtual_scan

LOOKUP_COST = 3.0
"""Cost of reading a row by its key."""
NARROW_COLUMNS, NARROW_VALUE_BYTES = 12, 128
COLUMN_COST = 0.06
BYTES_OF_ROW = 256
BYTES_OF_CELL = 16
"""The other costs are those of narrow rows.  Each further column adds to them.  So many bytes of longer values cost as much as a row,
or as a value in DuckDB."""
TEXT_CELLS = 3
"""DuckDB converts each text of a block before it tests any row, which takes as long as so many numbers."""
_TEXTS = (Kind.TEXT, Kind.BYTES)
TESTED_UUID_CELLS = 2
"""DuckDB takes as long for a condition on a UUID as for one on a long text, which is so many cells more than for a number."""
TESTED_JSON_CELLS = 10
"""The same for a condition on JSON, which DuckDB must parse."""
SPAN_COST = 8.0
"""Cost of beginning to scan a span."""
SKIP_COST = 100.0
"""Cost of finding the next value of a skipped column, which takes a request of its own."""
WHOLE_TABLE_COST = 400.0
"""Counts against a scan that no condition narrows, because its transaction conflicts with every writer of the table."""
SEARCH_SHARE = 0.002
SEARCH_SPANS = 2
"""Share of the rows that a search of inverted indexes finds, and the entries that it reads."""
NEAREST_COST = 50.0
NEAREST_ROWS = 500
"""The least cost of a search by a vector index, and the rows that it searches at a cost of 1."""
BUCKETS_MERGED_MAX = 16
"""Buckets of a hash-sharded key that a scan merges to give their order."""
UNION_SCANS_MAX = 8
UNION_COST_MIN = 100.0
"""A union has at most so many scans, and is not tried in place of a scan that costs less."""
INTERSECTION_COST = 100.0
INTERSECTED_ENTRY_COST = 0.5
"""Cost of the request for a further index, and of each of its entries, which are not decoded."""
INTERSECTED_ENTRIES_MAX = 65_536
INNER_INTERSECTED_ENTRIES_MAX = 2_048
"""A run holds some 70 bytes for each.  An inner plan has many runs at a time."""
FEW_SPANS = 16
"""A list of up to so many values is cheap for either executor, whatever the statistics say."""
DUCKDB_SPAN_ROWS = 5_000
"""Each further span costs DuckDB as much as scanning so many rows: up to 0.4 ms."""


def plan_scan(source: BaseSource, scope: Scope, request: Request) -> Operator:
    """Plan the rows of a table that satisfy its filters and a request.  Raises DuckdbOnlyError, NoOrderError."""
    if not source.is_stored and not is_virtual(source.table):
        raise DuckdbOnlyError(f'reading "{source.table.name}"')
    conditions = source.conditions(request.conditions)
    if Constant in map(type, conditions) and any(isinstance(each, Constant) and each.value is not True for each in conditions):
        return Values(columns=tuple(source.positions), estimate=Estimate(0.0, 0.0, is_single=True), rows=())
    if not source.is_stored:
        return plan_virtual_scan(source, scope, request)
    awaited: list[Scalar] = []
    immediate: list[Scalar] = []
    for each in conditions:
        if is_immediate(each):
            immediate.append(plan_scalar(each, source.positions, scope))
        else:
            awaited.append(each)
    reads = _TableReads(source, scope, request, awaited)
    plan = reads.cheapest(immediate)
    is_whole = not (request.conditions or request.order or request.columns or awaited)
    if is_whole and source.input_name not in scope.planning.own_reads and _are_own(conditions, source):
        scope.planning.own_reads[source.input_name] = OwnRead(plan, reads.in_duckdb)
    if awaited and scope.is_trial:
        return filtered_for_first_rows(plan, awaited, scope, request.rows)
    return filtered(plan, awaited, scope)


def own_read(source: BaseSource, scope: Scope) -> OwnRead:
    """Plan at least the rows of a stored table that satisfy its filters, whatever the query around it."""
    known = scope.planning.own_reads
    if source.input_name not in known:
        reads = _TableReads(source, scope, WHOLE, ())
        plan = reads.cheapest([plan_scalar(each, source.positions, scope) for each in source.conditions() if _are_own([each], source)])
        known[source.input_name] = OwnRead(plan, reads.in_duckdb)
    return known[source.input_name]


def _are_own(conditions: Sequence[Scalar], source: BaseSource) -> bool:
    """Tell whether some conditions need only a table's row, and give the same for it each time."""
    for node in own_nodes(*conditions):
        if type(node) is ColumnRef:
            if node.name not in source.positions:
                return False
        elif isinstance(node, (Call, SubQuery, PlannedQuery)) and (not isinstance(node, Call) or is_awaited(node) or is_volatile(node)):
            return False
    return True


def may_match_index(condition: Scalar, scope: Scope) -> bool:
    """Tell whether a condition awaits only immutable functions, on the columns of a table that has indexes with such functions."""
    tables = [source for source in scope.planning.sources.values() if source.names is not None]
    if not tables or has_query(condition):
        return False
    awaited = [routine_of(node) for node in nodes_in(condition) if is_effect(node)]
    names = column_names([condition]).difference(scope.outer)
    are_immutable = bool(awaited) and all(each is not None and each.routine.volatility == "i" for each in awaited)
    return are_immutable and any(names and names <= source.positions.keys() for source in tables)


class _Path(msgspec.Struct, frozen=True):
    """Spans of the primary key or of an index.  spans: their expected number.  read: their rows.  skips: values of a skipped column."""

    access: KeyAccess
    index: IndexPath | None
    spans: float
    read: float
    skips: float = 0.0


class _TableReads:
    """The ways to read one table for one request.  awaited: the conditions that are tested above the scans."""

    def __init__(self, source: BaseSource, scope: Scope, request: Request, awaited: Sequence[Scalar]) -> None:
        self._source, self._scope, self._request, self._awaited = source, scope, request, awaited
        used = scope.planning.used if request.columns is None else request.columns
        self._needed = source.positions.keys() & (used | column_names(awaited) if awaited else used)
        self._constraints = scope.planning.constraints(source)
        self.in_duckdb = DuckdbWork(0.0, 0.0)
        """DuckDB's scan in place of the cheapest plan."""
        self._long_bytes = 0.0
        """The mean size of the long values that are needed of a row.  Reads by key leave it at 0, as they use no statistics."""
        self._width_cost = max(len(self._needed) - NARROW_COLUMNS, 0) * COLUMN_COST
        """What a row costs more than a narrow one."""

    @cached_property
    def _selectivity(self) -> Selectivity:
        return self._scope.planning.selectivity(self._source)

    def cheapest(self, conditions: Sequence[Scalar]) -> Operator:
        """Return the cheapest plan for planned conditions.  Raises NoOrderError."""
        order, access = self._request.order, primary_access(self._constraints, conditions)
        if access.is_point and (access.is_single or not order):
            return self._by_keys(access)
        statistics = self._scope.planning.statistics_of(self._source.table)
        if statistics is not None and statistics.width_bytes_max > NARROW_VALUE_BYTES:
            needed = {self._source.table.columns[self._source.positions[name]].column_id for name in self._needed}
            widths = [each.width_bytes for each in statistics.columns if each.column_id in needed]
            self._long_bytes = sum([max(width - NARROW_VALUE_BYTES, 0) for width in widths])
            self._width_cost += self._long_bytes / BYTES_OF_ROW
        scans, rows = self._scans(conditions, order, access)
        self.in_duckdb = scans[0].in_duckdb if scans else self.in_duckdb
        plans: list[Operator] = [*scans]
        if Or in map(type, conditions) and (not scans or min(map(self._rank, scans))[0] > UNION_COST_MIN):
            plans += self._unions(conditions, rows)
        if not scans and order:
            plans += self._with_nulls_apart(conditions, rows) or self._by_distance(conditions, access)
        if not plans:
            raise NoOrderError
        return plans[0] if len(plans) == 1 else min(plans, key=self._rank)

    def _rank(self, plan: Operator) -> tuple[float, int]:
        cost = plan.estimate.cost_of_first(self._request.rows)
        if not isinstance(plan, Scan):
            return cost, 0
        return cost + (0 if _is_narrowed(plan) else WHOLE_TABLE_COST), -len(plan.access.equal)

    def _by_keys(self, access: KeyAccess) -> Scan:
        """Return the scan of whole keys.  It rests on statistics only if it filters the rows of a join or of a long list."""
        is_inner = any(map(is_correlated, [*access.taken, *access.residual]))
        is_estimated = access.residual and (is_inner or math.prod(map(len, access.equal)) > FEW_SPANS)
        selectivity = self._selectivity if is_estimated else self._scope.planning.selectivity(self._source, is_blind=True)
        path = self._path(access, None, selectivity)
        rows = path.read * selectivity.share(access.residual)
        if is_inner and access.residual:
            # A join's further columns depend on the key, which only the share of all conditions together allows for.
            rows = max(rows, min(path.read, selectivity.rows * selectivity.share([*access.taken, *access.residual])))
        if self._scope.planning.options.expects_common_values:
            # The row that most outer rows refer to may be among those that pass.
            rows = max([rows, *map(self._scope.planning.common_share, outer_columns(access.taken))])
        return self._scan(path, None, rows if is_inner else max(rows, 1.0), DuckdbWork(0.0, 0.0))

    # ---- Single scans ----

    def _scans(self, conditions: Sequence[Scalar], order: Sequence[SortKey], access: KeyAccess | None = None) -> tuple[list[Scan], float]:
        """Return the scans that give an order, and the rows that pass the conditions."""
        access = access or primary_access(self._constraints, conditions)
        paths, search = list(self._paths(access, None)), None
        if self._scope.planning.options.uses_indexes and self._source.table.indexes:
            by_indexes, search = self._index_paths(conditions, order, access)
            paths += by_indexes
        # Only the rows for one outer row are estimated below 1.
        is_inner, rows = any(map(is_correlated, conditions)), min([path.read for path in paths])
        if is_inner or rows > 1:
            rows = min(rows, self._selectivity.rows * self._selectivity.share(conditions))
        rows = rows if is_inner else max(rows, 1.0)
        work, scans = self._duckdb_work(paths, conditions, is_inner=is_inner), []
        for path in paths:
            if order and not path.access.is_single:
                if (found := _order_of(path, order, self._source.positions)) is not None:
                    scans.append(self._scan(path, found, rows, work))
            elif path.index is None or path.index.is_narrowed:
                scans.append(self._scan(path, None, rows, work))
        if len(paths) > 2:
            scans += [found for scan in scans for found in self._intersections(scan, paths)]
        if search is not None:
            # Few rows may match, so a scan in another order could read the whole table for the first of them.
            usable = list(filter(_follows_primary_key, scans))
            scans = [*[self._searching(scan, search, conditions, paths[0]) for scan in usable[:1]], *filter(_is_narrowed, scans)]
        return scans, rows

    def _index_paths(
        self, conditions: Sequence[Scalar], order: Sequence[SortKey], primary: KeyAccess
    ) -> tuple[list[_Path], InvertedPath | None]:
        """Return the paths by secondary indexes, and the search of inverted ones."""
        source, scope = self._source, self._scope
        indexed = [plan_scalar(each, source.positions, scope) for each in self._awaited if may_match_index(each, scope)]
        given, residual = [*conditions, *indexed], [*primary.residual, *indexed]
        paths: list[_Path] = []
        for index in index_paths(self._constraints, given, source.names, scope.planning.assumptions, sorted_values(order), residual):
            paths += self._paths(index.access, index)
        return paths, None if primary.is_point else inverted_path(source.table, given, source.positions, source.names)

    def _paths(self, access: KeyAccess, index: IndexPath | None) -> Iterator[_Path]:
        """Yield the path by an access, and the one that skips over its next column if statistics tell how many values that has."""
        planning = self._scope.planning
        if index is None or index.is_narrowed or self._request.order:
            yield self._path(access, index, planning.selectivity(self._source, index))
        skipping = skipping_access(self._constraints if index is None else index.constraints, access)
        if skipping is not None and (position := access.next_position) is not None:
            selectivity = planning.selectivity(self._source, index)
            if (skips := selectivity.distinct(access.table.columns[position].column_id)) is not None:
                path = self._path(skipping, index and msgspec.structs.replace(index, access=skipping), selectivity)
                yield msgspec.structs.replace(path, skips=skips)

    def _path(self, access: KeyAccess, index: IndexPath | None, selectivity: Selectivity) -> _Path:
        spans = 0.0
        for branch in access.branches or [access]:
            spans += math.prod(map(selectivity.values, branch.equal))
        return _Path(access, index, spans, spans if access.is_point else selectivity.rows * selectivity.share_of_spans(access))

    def _is_covering(self, path: _Path) -> bool:
        held = None if path.index is None else path.index.columns.keys()
        return held is not None and self._needed <= held and column_names(path.access.residual) <= held

    def _duckdb_work(self, paths: Sequence[_Path], conditions: Sequence[Scalar], *, is_inner: bool) -> DuckdbWork:
        """DuckDB scans the table or a covering index once.  It compares each outer row with all rows that equalities leave."""
        usable = [
            path
            for path in paths
            if (path.index is None or (self._is_covering(path) and path.index.is_narrowed))
            if not path.skips and not (is_inner and path.access.is_correlated)
        ]
        total, best = self._selectivity.rows, min(usable, key=_duckdb_rank, default=None)
        read, index = (total, None) if best is None else (min(total, best.read), best.index)
        pairs = 0.0
        if is_inner:
            pairs = total * self._selectivity.share(
                [each for each in conditions if comparator_of(each) is Comparator.EQ or not is_correlated(each)]
            )
        tested, positions = column_names(conditions), self._source.positions
        cells = cells_of_row(self._source.table, map(positions.__getitem__, positions.keys() & (self._needed | tested)))
        cells += self._long_bytes / BYTES_OF_CELL
        for name in positions.keys() & tested:
            type_ = self._source.table.columns[positions[name]].type
            cells += TESTED_UUID_CELLS if type_ == UUID else TESTED_JSON_CELLS if type_.is_json else 0
        of_spans = (best.spans - FEW_SPANS) * DUCKDB_SPAN_ROWS if best and best.spans > FEW_SPANS else 0.0
        return DuckdbWork(read * cells + of_spans, pairs, None if index is None else index.index.index_id)

    def _scan(self, path: _Path, order: KeyOrder | None, rows: float, work: DuckdbWork) -> Scan:
        source, access, index, is_covering = self._source, path.access, path.index, self._is_covering(path)
        conditions = access.residual if index is None or is_covering else index.row_conditions
        positions = index.columns if index is not None and is_covering else source.positions
        stored, needed = access.table if is_covering else source.table, self._needed | column_names(conditions)
        names = dict(zip(positions.values(), positions))
        looked_up, on_entries = 0.0, []
        if index is not None and not is_covering:
            on_entries = [each for each in access.residual if column_names([each]).issubset(index.columns) and is_harmless(each)]
            looked_up = max(path.read * self._selectivity.share(on_entries), min(rows, path.read))
        startup, cost = (path.spans * LOOKUP_COST, 0.0) if access.is_point else self._costs_of_spans(path, order)
        cost += looked_up * LOOKUP_COST + (looked_up or path.read) * self._width_cost
        share = min(max(rows, 1e-9) / max(path.read, 1e-9), 1.0) if conditions else 1.0
        row_key = index.row_key if index is not None and is_covering else rows_of(stored).key_positions
        return Scan(
            columns=tuple(map(names.get, range(len(stored.columns)), itertools.repeat(""))),
            # Row locks find a row by its key.
            wanted=frozenset([*row_key, *map(positions.__getitem__, needed & positions.keys())]),
            estimate=Estimate(rows, startup + cost, startup, access.is_single),
            input_name=source.input_name,
            table=source.table,
            access=access,
            conditions=tuple(conditions),
            entry_conditions=tuple(on_entries),
            share=share,
            first_rows=round(self._request.rows / share) if self._request.rows < rows else 0,
            index=index,
            is_covering=is_covering,
            is_ordered=order is not None,
            is_backwards=order is not None and order.is_backwards,
            merged=0 if order is None else order.merged,
            in_duckdb=work,
            carried=frozenset() if is_covering else source.carried,
        )

    def _costs_of_spans(self, path: _Path, order: KeyOrder | None) -> tuple[float, float]:
        """Return the cost of beginning to scan the spans of a path, and that of their rows."""
        spans = path.spans * max(path.skips, 1)
        # A merge reads the first rows of every span.
        first = min(spans * min(self._request.rows, 64), path.read) if order is not None and order.merged else 0.0
        is_narrowed = path.access.is_narrowed or (path.index is not None and path.index.predicate)
        # A small table may have grown since its statistics were collected.
        return spans * SPAN_COST + path.skips * SKIP_COST + first, max(path.read, 1.0 if is_narrowed else ROWS_DEFAULT)

    def _intersections(self, scan: Scan, paths: Sequence[_Path]) -> Iterator[Scan]:
        """Yield a scan with more and more further indexes, the narrowest first, as long as each spares more than it costs."""
        if scan.index is None or scan.is_covering or scan.access.is_point or scan.estimate.cost < INTERSECTION_COST:
            return
        selectivity, entries_max = self._selectivity, INNER_INTERSECTED_ENTRIES_MAX if self._scope.outer else INTERSECTED_ENTRIES_MAX
        tested = scan.index.of_table([*scan.access.taken, *scan.entry_conditions])
        looked_up = next(path.read for path in paths if path.access is scan.access) * selectivity.share(scan.entry_conditions)
        for path in sorted(paths, key=lambda path: path.read):
            index = path.index
            if index is None or index.awaits or path.skips or path.access.is_point or path.read > entries_max / 2:
                continue
            if index is scan.index or not index.is_narrowed:
                continue
            # The sample tells how far the conditions depend on each other.
            both = tested + [each for each in index.of_table(path.access.taken) if each not in tested]
            kept = max(selectivity.share(both) / max(selectivity.share(tested), 1e-12), path.read / selectivity.rows)
            added = INTERSECTION_COST + path.spans * SPAN_COST + path.read * INTERSECTED_ENTRY_COST
            if (spared := looked_up * (1 - kept) * (LOOKUP_COST + self._width_cost)) > added:
                further = IntersectedIndex(index, min(round(ALIKE_RATIO * spared / INTERSECTED_ENTRY_COST), entries_max))
                estimate = scan.estimate._replace(cost=scan.estimate.cost + added - spared, startup=scan.estimate.startup + added)
                scan = msgspec.structs.replace(scan, intersected=(*scan.intersected, further), estimate=estimate)
                tested, looked_up = both, looked_up * kept
                yield scan

    def _searching(self, scan: Scan, search: InvertedPath, conditions: Sequence[Scalar], path: _Path) -> Scan:
        """Return a scan of a table that finds its rows by inverted indexes.  These give the order of the primary key."""
        read, startup = max(path.read * SEARCH_SHARE, 1.0), SEARCH_SPANS * SPAN_COST
        share = self._selectivity.share([each for each in scan.conditions if not any(each is other for other in search.conditions)])
        return msgspec.structs.replace(
            scan,
            search=search,
            conditions=tuple(conditions),
            share=share,
            wanted=scan.wanted | {at for at, name in enumerate(scan.columns) if name in column_names(conditions)},
            estimate=Estimate(max(read * share, 1.0), startup + read * (1 + LOOKUP_COST + self._width_cost), startup),
        )

    def _by_distance(self, conditions: Sequence[Scalar], access: KeyAccess) -> list[Operator]:
        """Return the scan by a vector index, if there is one.  It has no entries, so it also serves reads that are older than it."""
        source, scope = self._source, self._scope
        plan = partial(plan_scalar, columns=source.positions, scope=scope)
        if access.is_point or (order := nearest_order(source, self._request.order, conditions, scope.outer, plan)) is None:
            return []
        path = self._path(access, None, self._selectivity)
        rows = max(min(self._selectivity.rows * self._selectivity.share(conditions), path.read), 1.0)
        scan = self._scan(path, None, rows, self._duckdb_work([path], conditions, is_inner=any(map(is_correlated, conditions))))
        search = NEAREST_COST + (scan.estimate.cost - scan.estimate.startup) / NEAREST_ROWS
        return [msgspec.structs.replace(scan, nearest=order, estimate=Estimate(rows, search + rows / scan.share, search))]

    # ---- Several scans ----

    def _unions(self, conditions: Sequence[Scalar], rows: float, *, may_nest: bool = True) -> Iterator[Operator]:
        """Yield a union for each OR whose branches all narrow some index.  Branches with the same subjects stay together."""
        order = self._request.order
        for at, condition in enumerate(conditions):
            by_subjects: dict[frozenset[object], list[Scalar]] = {}
            for branch in disjuncts_of(condition) if isinstance(condition, Or) else ():
                by_subjects.setdefault(_subjects(branch), []).append(branch)
            if not 2 <= len(by_subjects) <= UNION_SCANS_MAX or any(map(has_volatile, conditions)):
                continue
            parts, before = list[tuple[Sequence[Scalar], Sequence[SortKey]]](), list[Scalar]()
            for branches in by_subjects.values():
                own = with_new_parts(connected(Or, branches))
                parts.append(([*conditions[:at], *before, *conjuncts_of(own), *conditions[at + 1 :]], order))
                before.append(comparison(Comparator.DISTINCT, own, constant(True, BOOL)))
            yield from self._appended(parts, order, rows, may_nest=may_nest)

    def _with_nulls_apart(self, conditions: Sequence[Scalar], rows: float) -> list[Operator]:
        """Return the plan for an order whose first column has its NULLs at the other end than keys have."""
        order = self._request.order
        value, nulls_first = order[0].value, order[0].nulls_first
        if not isinstance(value, ColumnRef) or nulls_first == order[0].is_descending:
            return []
        nulls, others = ([*conditions, null_test(value)], order[1:]), ([*conditions, negated(null_test(value))], order)
        return self._appended([nulls, others] if nulls_first else [others, nulls], (), rows)

    def _appended(
        self,
        parts: Sequence[tuple[Sequence[Scalar], Sequence[SortKey]]],
        order: Sequence[SortKey],
        rows: float,
        *,
        may_nest: bool = False,
    ) -> list[Operator]:
        """Return the plan that combines a narrowed scan for each pair of conditions and order, if all have one.

        may_nest: a pair without one may have a union.
        """
        table, positions, sources = self._source.table, self._source.positions, []
        names = sorted(self._needed.union(key_columns(self._source)))
        outputs = [(name, column(name, table.columns[positions[name]].type, nullable=True)) for name in names]
        for conditions, own_order in parts:
            scans, own_rows = self._scans(conditions, own_order)
            plans: list[Operator] = [scan for scan in scans if _is_narrowed(scan)]
            if may_nest and (not plans or min(map(self._rank, plans))[0] > UNION_COST_MIN):
                plans += itertools.islice(self._unions(conditions, own_rows, may_nest=False), 1)
            if not plans:
                return []
            sources.append(projected(min(plans, key=self._rank), outputs, self._scope))
        plan = appended(sources, order, self._scope)
        return [msgspec.structs.replace(plan, estimate=plan.estimate._replace(rows=min(rows, plan.estimate.rows)))]


def cells_of_row(table: TableDescriptor, positions: Iterable[int]) -> float:
    """Return what some columns of a row cost DuckDB, in numbers."""
    return max(sum(map(rows_of(table).memo(_cells_of_columns).__getitem__, positions)), 1)


def _cells_of_columns(table: TableDescriptor) -> list[int]:
    return [TEXT_CELLS if column.kind in _TEXTS or column.is_unbounded else 1 for column in rows_of(table).layout.columns]


def key_columns(source: BaseSource) -> tuple[str, ...]:
    """Return the DuckDB names of a table's primary key."""
    names = {position: name for name, position in source.positions.items()}
    return tuple([names[position] for position in rows_of(source.table).key_positions])


def _duckdb_rank(path: _Path) -> tuple[float, bool]:
    return path.read + max(path.spans - FEW_SPANS, 0) * DUCKDB_SPAN_ROWS, path.index is None


def _order_of(path: _Path, order: Sequence[SortKey], positions: dict[str, int]) -> KeyOrder | None:
    access, index = path.access, path.index
    if access.is_scattered and access.table.primary.buckets > BUCKETS_MERGED_MAX:
        return None
    return (
        key_order(order, positions, access)
        if index is None
        else key_order(with_sorted_values(order, index.translated), index.columns, access)
    )


def _subjects(condition: Scalar) -> frozenset[object]:
    """Return the columns that a condition tests, and the calls on them, which may have indexes of their own."""
    calls = [each for part in conjuncts_of(condition) for each in part.operands if isinstance(each, Call) and column_names([each])]
    return frozenset([*column_names([condition]), *calls])


def _follows_primary_key(scan: Scan) -> bool:
    """Tell whether a scan simply reads the primary key in ascending order."""
    return scan.index is None and scan.access.skipped is None and not (scan.is_backwards or scan.merged)


def _is_narrowed(scan: Scan) -> bool:
    return scan.search is not None or (scan.access.is_narrowed if scan.index is None else scan.index.is_narrowed)
