"""Estimates how many rows a leaf reads and gives, by the statistics of its table.

    rows = rows of the table × selectivity
    selectivity of a condition: from the sample; if too few sampled rows pass, from common values and the number of distinct ones

    a = 5 AND b LIKE 'x%'     product of both selectivities, as if the columns were independent;
                              if k of n sampled rows pass both, clamped to (k ± 2 √k) ÷ n

Without statistics, a table has as many rows as were last read of it, else `ROWS_DEFAULT`, and conditions have the selectivities
`EQUAL_SHARE` and `OTHER_SHARE` [Selinger et al., "Access path selection in a relational database management system", 1979].

Invariants:
- An estimate reads only memory and never raises about a query.  It affects speed, never results.
"""

import math
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import reduce
from typing import NamedTuple, TypeAlias

import pyarrow as pa
import pyarrow.compute as pc
from sqlglot import exp

from dsdb.sql.bind.call_clauses import partition_of
from dsdb.sql.bind.relational import group_keys
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.trees import find, find_all
from dsdb.sql.plan.access.spans import NULL_VALUE, values_for
from dsdb.sql.plan.engine.select import LeafPlan
from dsdb.sql.plan.estimates.index_statistics import index_statistics
from dsdb.sql.plan.estimates.sampled import SampledRows, UnclearError, constant_value
from dsdb.sql.resources.worker_thread import is_statement_heavy
from dsdb.sql.statistics.table import COMMON_LEAST, ColumnStatistics, TableStatistics
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import field_name

ROWS_DEFAULT = 1_000
"""Rows of an unknown table."""
EQUAL_SHARE = 0.1
"""Selectivity of an equality with an unknown column."""
OTHER_SHARE = 1 / 3
"""Selectivity of any other condition, if the sample cannot tell."""
WIDTH_DEFAULT = 8.0
"""Bytes of a value of an unknown column."""

KEPT_MAX = 256
"""Estimates cached with the statistics of a table."""

StatisticsOf: TypeAlias = Callable[[TableDescriptor], TableStatistics | None]
"""Gives the statistics of a table, from memory."""


class _Tested(NamedTuple):
    """A condition.  share: its selectivity alone; passing: which sampled rows pass it, None if the sample cannot tell."""

    share: float
    passing: pa.Array | None


class LeafEstimate:
    """The expected work of a leaf.

    is_known: whether anything counted the rows of its table; rows_read: rows in its spans; rows: those that pass its conditions;
    rows_given: rows that the leaf gives for each part of the table: fewer if it groups, or keeps only the first ones.
    """

    def __init__(self, leaf: LeafPlan, parameters: Sequence[Datum], statistics: TableStatistics | None, seen_rows: int | None) -> None:
        """seen_rows: how many rows an earlier stage read of the same spans; None if there was none."""
        if leaf.index is not None and statistics is not None:
            statistics = index_statistics(statistics, leaf.index)
        self._leaf = leaf
        self._statistics = statistics
        self._parameters = parameters
        self._names = dict(leaf.columns)
        self._total = float(ROWS_DEFAULT if statistics is None else max(statistics.rows, 1))
        self._passing: list[pa.Array] = []
        self._sample = self._sampled()
        self.is_known = statistics is not None or seen_rows is not None
        keys = self._tested_keys()
        filters = [self._tested(condition) for condition in leaf.filters]
        self._passing = [tested.passing for tested in (*keys, *filters) if tested.passing is not None]
        in_spans = self._share(keys)
        if leaf.access.is_point:
            in_spans = min(in_spans, len(leaf.access.prefixes(parameters)) / self._total)
        self.rows_read = self._total * in_spans if seen_rows is None else float(seen_rows)
        self.rows = min(self._share([*keys, *filters]) / max(self._share(keys), 1e-12), 1.0) * self.rows_read
        self.rows_given = min(self._given(), self.rows)

    # ---- For callers ----

    @property
    def width_bytes(self) -> float:
        """Return the average bytes of a gathered row."""
        known = [self._known(self._names.get(name)) for name in self._leaf.shipped or self._names]
        return sum(WIDTH_DEFAULT if column is None else column.width_bytes for column in known)

    def distinct(self, name: str) -> float | None:
        """Return how many distinct values a column, by its engine name, has among the rows that pass; None if unknown."""
        total = self.distinct_total(name)
        return None if total is None else distinct_left(total, self.rows, self._total)

    def distinct_total(self, name: str) -> float | None:
        """Return how many distinct values a column has in the whole table; None if unknown."""
        known = self._known(self._names.get(name))
        return None if known is None or known.distinct is None else max(known.distinct, 1.0)

    def sampled(self, name: str) -> pa.Array | None:
        """Return sampled values of a column, by its engine name, of rows that pass as far as the sample can tell; None without a sample."""
        if self._sample is None:
            return None
        try:
            values = self._sample.column(name)
        except UnclearError:
            return None
        return values.filter(reduce(pc.and_kleene, self._passing)) if self._passing else values

    # ---- Conditions ----

    def _known(self, position: int | None) -> ColumnStatistics | None:
        if position is None or self._statistics is None:
            return None
        return self._statistics.column(self._leaf.table.columns[position].column_id)

    def _sampled(self) -> SampledRows | None:
        rows = None if self._statistics is None else self._statistics.sample_rows
        if rows is None or not rows.num_rows:
            return None
        columns = {}
        for name, position in (*self._names.items(), *((_key_name(at), at) for at in rows_of(self._leaf.table).key_positions)):
            column = self._leaf.table.columns[position]
            if field_name(column.column_id) in rows.column_names:
                columns[name] = (rows.column(field_name(column.column_id)).chunk(0), column.type)
        return SampledRows(columns, rows.num_rows, self._parameters)

    def _tested_keys(self) -> list[_Tested]:
        """Test the conditions that the spans express."""
        access, positions = self._leaf.access, rows_of(self._leaf.table).key_positions
        found = []
        for position, choices in zip(positions, access.equal):
            if NULL_VALUE in choices:
                known = self._known(position)
                found.append(_Tested(EQUAL_SHARE if known is None else known.null_share, None))
                continue
            values = {value for choice in choices for value in values_for(choice, self._parameters)}
            truth = None if self._sample is None else self._sample.among(_key_name(position), sorted(values - {None}, key=repr))
            found.append(_Tested(self._equal_share(position, values, truth), truth))
        if access.lower or access.upper:
            found.append(self._between(positions[len(access.equal)]))
        return found

    def _between(self, position: int) -> _Tested:
        """Test the bounds of a key column; if few sampled rows lie between them, take their distance instead."""
        bounds, truths = [], []
        for limits, is_lower in ((self._leaf.access.lower, True), (self._leaf.access.upper, False)):
            for limit in limits:
                value = limit.value((), self._parameters)
                bounds.append((value, is_lower))
                if self._sample is not None:
                    name = _key_name(position)
                    truths.append(self._sample.beyond(name, value, is_lower=is_lower, is_inclusive=limit.inclusive))
        if not truths or any(truth is None for truth in truths):
            return _Tested(OTHER_SHARE ** len(bounds), None)
        truth = reduce(pc.and_kleene, truths)
        if _count(truth) < COMMON_LEAST and not self._is_whole:
            part = self._part_between(position, bounds)
            if part is not None:
                return _Tested(part, None)
        return _Tested(self._counted(truth), truth)

    def _part_between(self, position: int, bounds: Sequence[tuple[Datum, bool]]) -> float | None:
        """Return the share of a column's value range that lies within some bounds; None if it has no numbers."""
        assert self._statistics is not None, "a sample is a part of statistics"
        column = self._leaf.table.columns[position]
        least, most = self._statistics.bounds_of(layout_column(column.column_id, column.type))
        if not isinstance(least, (int, float, Decimal)) or not isinstance(most, (int, float, Decimal)):
            return None
        low, high = float(least), float(most)
        lowers = [float(value) for value, is_lower in bounds if is_lower and isinstance(value, (int, float, Decimal))]
        uppers = [float(value) for value, is_lower in bounds if not is_lower and isinstance(value, (int, float, Decimal))]
        part = max(min([high, *uppers]) - max([low, *lowers]) + 1, 1.0) / max(high - low + 1, 1.0)
        return min(part, 1.0) if math.isfinite(part) else None

    def _tested(self, condition: exp.Expr) -> _Tested:
        if self._sample is None:
            return _Tested(self._guessed(condition), None)
        try:
            truth = self._sample.passing(condition)
        except UnclearError:
            try:
                return _Tested(self._sample.passing_share(condition), None)
            except UnclearError:
                return _Tested(self._guessed(condition), None)
        equal = self._equality(condition)
        return _Tested(self._counted(truth) if equal is None else self._equal_share(*equal, truth), truth)

    def _equality(self, node: exp.Expr) -> tuple[int, set[Datum]] | None:
        """Read `column = value` and `column IN (values)`."""
        operands = [node.expression] if isinstance(node, exp.EQ) else node.expressions if isinstance(node, exp.In) else []
        if not operands or not isinstance(node.this, exp.Column) or node.this.name not in self._names:
            return None
        try:
            return self._names[node.this.name], {constant_value(operand, self._parameters) for operand in operands}
        except (UnclearError, SqlError):
            return None

    def _equal_share(self, position: int, values: set[Datum], truth: pa.Array | None) -> float:
        """Return the share of rows with one of some values: as counted for common values, the average of all others for the rest."""
        known = self._known(position)
        if known is None or known.distinct is None or self._statistics is None:
            return EQUAL_SHARE * len(values) if truth is None else self._counted(truth)
        column = self._leaf.table.columns[position]
        common = dict(self._statistics.common_of(layout_column(column.column_id, column.type)))
        rest = max(1 - known.null_share - sum(common.values()), 0.0) / max(known.distinct - len(common), 1.0)
        return min(sum(common.get(value, rest) for value in values if value is not None), 1.0)

    @property
    def _is_whole(self) -> bool:
        """Return whether the sample holds the whole table."""
        return self._sample is not None and self._sample.row_count >= self._total

    def _counted(self, truth: pa.Array | None) -> float:
        """Return the share of the sample that passes, at least half a row."""
        if truth is None:
            return OTHER_SHARE
        assert self._sample is not None, "as it was tested"
        return max(_count(truth), 0.5) / self._sample.row_count

    def _share(self, tested: Sequence[_Tested]) -> float:
        """Combine the selectivities of several conditions."""
        alone = math.prod(test.share for test in tested if test.passing is not None)
        unclear = math.prod(test.share for test in tested if test.passing is None)
        truths = [test.passing for test in tested if test.passing is not None]
        if truths and self._sample is not None:
            together, rows = _count(reduce(pc.and_kleene, truths)), self._sample.row_count
            # A sample of the whole table is exact.
            deviation, more = (0.0, 0) if self._is_whole else (2 * math.sqrt(together), 3)
            least, most = (together - deviation) / rows, (together + deviation + more) / rows
            alone = min(max(alone, least), most)
        return alone * unclear

    def _guessed(self, node: exp.Expr) -> float:
        """Guess a selectivity without a sample: by the kind of condition, and for an equality by the number of distinct values."""
        match node:
            case exp.And():
                return self._guessed(node.this) * self._guessed(node.expression)
            case exp.Or():
                return min(self._guessed(node.this) + self._guessed(node.expression), 1.0)
            case exp.Not():
                return 1 - self._guessed(node.this)
            case exp.NEQ():
                return 1 - EQUAL_SHARE
            case exp.EQ() | exp.In():
                equal = self._equality(node)
                if equal is not None and self._known(equal[0]) is not None:
                    return self._equal_share(*equal, None)
                return min(EQUAL_SHARE * max(len(node.expressions), 1), 0.5)
        return OTHER_SHARE

    # ---- Rows given ----

    def _given(self) -> float:
        leaf = self._leaf
        tail = leaf.tail if leaf.partial is None else leaf.partial.tail
        if leaf.partial is not None and tail is None:
            return self._groups(group_keys(leaf.partial.query.group))
        if tail is None:
            return self.rows
        if tail.is_distinct:
            return self._groups([exp.column(name) for name in leaf.shipped])
        window = None if tail.first is None else find(tail.first, exp.Window)
        if window is not None:
            return self._groups(partition_of(window))
        try:
            counts = [0 if node is None else _number(node, self._parameters) for node in (tail.limit, tail.offset)]
        except (SqlError, UnclearError):
            return self.rows
        return float(sum(counts)) if tail.limit is not None else self.rows

    def _groups(self, expressions: Sequence[exp.Expr]) -> float:
        groups = 1.0
        for expression in expressions:
            for column in sorted({column.name for column in find_all(expression, exp.Column)}):
                known = self._known(self._names.get(column))
                # NULL is one more group.
                groups *= (self.distinct(column) or self.rows * EQUAL_SHARE) + (known is not None and known.null_share > 0)
        return max(min(groups, self.rows), 1.0)


def _number(node: exp.Expr, parameters: Sequence[Datum]) -> int:
    value = constant_value(node, parameters)
    return value if isinstance(value, int) else 0


def _key_name(position: int) -> str:
    """Name a key column in the sample, because the leaf itself may not read it."""
    return f"key {position}"


def _count(truth: pa.Array) -> int:
    return int(pc.sum(truth).as_py() or 0)


def distinct_left(distinct: float, rows: float, total: float) -> float:
    """Return how many distinct values of a column are expected among some rows of a table, taken at random.

    [Yao, "Approximating block accesses in database organizations", 1977, simplified: each value has equally many rows]
    """
    if rows >= total:
        return distinct
    return float(distinct * (1 - (1 - rows / total) ** (total / max(distinct, 1.0))))


def joined_rows(left: float, left_distinct: float, right: float, right_distinct: float) -> float:
    """Return the rows of an equality join, by the rows of its sides and the different values of their keys.

    The fewer values of one side are taken to be among those of the other [Selinger et al.].
    """
    return left * right / max(left_distinct, right_distinct, 1.0)


def matching_share(source_distinct: float, target_distinct: float) -> float:
    """Return the share of a target's rows whose key is among so many distinct keys of a source."""
    return min(source_distinct / max(target_distinct, 1.0), 1.0)


def estimate_leaf(leaf: LeafPlan, parameters: Sequence[Datum], statistics: TableStatistics | None, seen_rows: int | None) -> LeafEstimate:
    """Estimate a leaf; cached, so that a repeated statement costs some microseconds.

    seen_rows: as of `LeafEstimate`, for a table without statistics.
    The cache's key leaves out the statement's time, because statistics change before it matters.  It must not keep large values.
    """
    if statistics is None or is_statement_heavy():
        return LeafEstimate(leaf, parameters, statistics, seen_rows)
    key = (id(leaf), *parameters[: len(parameters) - len(STATEMENT_VALUES)])
    kept = statistics.estimates.get(key)
    if kept is None or kept[0] is not leaf:
        if len(statistics.estimates) >= KEPT_MAX:
            statistics.estimates.clear()
        kept = statistics.estimates[key] = (leaf, LeafEstimate(leaf, parameters, statistics, None))
    found: LeafEstimate = kept[1]
    return found


def nothing_known(table: TableDescriptor) -> None:
    """Implement `StatisticsOf` without statistics."""
