"""Estimates the share of a table's rows that satisfy some conditions.  The plans of both executors rest on it.

    a = 5, a IN (…)         the shares of common values; the others have equal parts of the rest
    a > 5 AND a < 9         common values, and a histogram of the others
    any other condition     the share of the sampled rows that pass
    several conditions      the product, as if they were independent; if k of n sampled rows pass all, clamped to (k ± 2 √k) ÷ n

A plan assumes that the constraints on each column keep about as many rows as they did for its first run (`Assumptions`).
Without statistics or values, conditions have fixed shares [Selinger et al., "Access path selection in a relational database
management system", 1979].

Invariants:
- An estimate reads only memory and never raises about a query.  It affects speed, never results.
"""

import bisect
import math
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import cached_property, partial, reduce
from operator import attrgetter
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import (
    And,
    Comparator,
    Comparison,
    Constant,
    InList,
    Not,
    Or,
    Parameter,
    Scalar,
    call_of,
    column_of,
    comparison,
    conjuncts_of,
    disjuncts_of,
)
from dsdb.sql.plan.access.constraints import NULL_VALUE, Constraint, ConstraintReader, Items, Value, values_for
from dsdb.sql.plan.access.spans import KeyAccess
from dsdb.sql.plan.assumptions import Assumptions, Measure, is_variable
from dsdb.sql.plan.estimates.sampled import SampledRows, UnclearError
from dsdb.sql.statistics.gathering import SAMPLE_ROWS
from dsdb.sql.statistics.table import TableStatistics, has_histogram
from dsdb.storage.datum import Datum

with deferrable_imports():
    import pyarrow.compute as pc

ROWS_DEFAULT = 1_000
"""Rows of a table without statistics."""
EQUAL_SHARE = 0.005
"""Share of the rows that have one value of an unknown column, or lie between two unknown bounds.  PostgreSQL assumes the same."""
OTHER_SHARE = 1 / 3
"""Share of the rows that lie beyond one unknown bound, or pass any other unknown condition."""
ARRAY_ITEMS = 10
"""Items of an unknown array."""
ALIKE_RATIO = 3.0
FEW_ROWS = 50.0
"""One plan serves values whose rows differ by at most this ratio.  Fewer rows count as these."""
SKEWED_RATIO = 10
"""A column is skewed if one value has so many times the rows of an average one."""
_PARTS_MAX = 64
"""Of more values or branches, only so many are looked at."""
_DIGITS = 8
"""Characters that place a text between two others."""
_TESTED_NODES_MAX = 200
"""A larger condition is not tested on the sample."""

StatisticsOf: TypeAlias = Callable[[TableDescriptor], TableStatistics | None]
"""Gives the statistics of a table, from memory."""
DistinctOf: TypeAlias = Callable[[str], float | None]
"""Gives the number of distinct values of a column of the statement, by its DuckDB name."""


class _Tested(msgspec.Struct, frozen=True):
    """A condition.  passing: which sampled rows pass it; None if the sample cannot tell."""

    node: Scalar
    constraint: Constraint | None
    passing: pa.Array | None
    is_joining: bool = False
    """Whether it pins a column to that of an outer row."""
    is_pattern: bool = False
    """Whether its constraint has only the beginning of a pattern."""


_is_pattern, _is_joining = attrgetter("is_pattern"), attrgetter("is_joining")


def _tested(node: Scalar, constraint: Constraint | None, passing: pa.Array | None) -> _Tested:
    if constraint is None:
        return _Tested(node, None, passing)
    is_joining = bool(constraint.values) and any(map(_outer_column, constraint.operands))
    return _Tested(node, constraint, passing, is_joining, not constraint.is_exact and call_of(node) is not None)


class Selectivity:
    """The estimates for one use of a table."""

    def __init__(
        self,
        constraints: ConstraintReader,
        statistics: TableStatistics | None,
        assumptions: Assumptions,
        distinct_of: DistinctOf = lambda _: None,
    ) -> None:
        self._table, self._constraints = constraints.table, constraints
        self._statistics, self._assumptions, self._distinct_of = statistics, assumptions, distinct_of
        self.rows = float(ROWS_DEFAULT if statistics is None else max(statistics.rows, 1))
        """Of the table."""
        # If only the size is known, a value keeps its few rows.  An index then gets its trial, which ends soon if they are many.
        self._equal_share = EQUAL_SHARE * (min(ROWS_DEFAULT / self.rows, 1) if statistics is not None and statistics.is_only_size else 1)
        self.expects_common_values = False
        """Whether an outer row is taken to give a column's most common value."""
        self._tests: dict[int, _Tested] = {}
        self._shares: dict[tuple[int, ...], float] = {}
        self._combined: dict[tuple[int, ...], float] = {}
        """Caches, by the ids of conditions.  `_tests` keeps these alive."""

    def share(self, conditions: Sequence[Scalar], *, of_spans: bool = False) -> float:
        """Return the share of the rows that pass all of some conditions.  of_spans: a pattern counts only by its beginning."""
        if not conditions:
            return 1.0
        tests = list(map(self._tested, conditions))
        of_spans = of_spans and any(map(_is_pattern, tests))
        if (key := (of_spans, *map(id, conditions))) not in self._combined:
            self._combined[key] = self._of_all(tests, of_spans=of_spans)
        return self._combined[key]

    def _of_all(self, tests: Sequence[_Tested], *, of_spans: bool) -> float:
        if of_spans:
            tests = [msgspec.structs.replace(each, passing=None) if each.is_pattern else each for each in tests]
        # The share of a join's equality already leaves out the NULLs.
        if any(map(_is_joining, tests)):
            not_null = [Constraint(each.constraint.position) for each in tests if each.constraint and each.is_joining]
            tests = [each for each in tests if each.constraint not in not_null]
        sampled, unsampled, joining = 1.0, 1.0, [1.0]
        for group in _by_interval(tests):
            if all(each.passing is not None for each in group):
                sampled *= self._of_group(group, of_spans=of_spans)
            elif group[0].is_joining:
                joining.append(self._of_group(group))
            else:
                unsampled *= self._of_group(group, of_spans=of_spans)
        if self._sample is not None and (truths := [each.passing for each in tests if each.passing is not None]):
            together, rows = _count(reduce(pc.and_kleene, truths)), self._sample.row_count
            # A sample of the whole table is exact.
            deviation, more = (0.0, 0) if rows >= self.rows else (2 * math.sqrt(together), 3)
            sampled = min(max(sampled, (together - deviation) / rows), (together + deviation + more) / rows)
        # The columns of a join have no more combinations of values than the table has rows.
        return min(sampled * unsampled * max(math.prod(joining), min(*joining, 1 / self.rows)), 1.0)

    def share_of_spans(self, access: KeyAccess) -> float:
        """Return the share of the rows that lie in the spans of an access."""
        if access.branches and any(each is other for each in access.taken for other in access.residual):
            shares = list(map(self.share_of_spans, access.branches[:_PARTS_MAX]))
            return min(sum(shares) * len(access.branches) / len(shares), 1.0)
        return self.share(access.taken, of_spans=True)

    def values(self, pinning: Sequence[Value]) -> float:
        """Return how many values a pinned column has, with the items of arrays."""
        if Items not in map(type, pinning):
            return max(len(pinning), 1)
        return sum([self._items(value) if isinstance(value, Items) else 1 for value in pinning])

    def listed(self, conditions: Sequence[Scalar], column_id: int) -> float:
        """Return how many values some conditions allow a column; infinity unless they list them."""
        found = [each for _, each in map(self._constraints.read, conditions) if each is not None and each.values]
        return min(
            [self.values(each.values) for each in found if self._table.columns[each.position].column_id == column_id], default=math.inf
        )

    def _items(self, array: Items) -> float:
        is_known = self._assumptions.knows(array.condition.operands[1])
        count = self._assumptions.peek(lambda parameters: len(values_for(array, parameters))) if is_known else None
        return ARRAY_ITEMS if count is None else max(count, 1)

    def distinct(self, column_id: int) -> float | None:
        """Return the number of a column's distinct values; None if unknown."""
        known = None if self._statistics is None else self._statistics.column(column_id)
        return None if known is None or known.distinct is None else max(known.distinct, 1.0)

    # ---- The sample ----

    @cached_property
    def _sample(self) -> SampledRows | None:
        if self._statistics is None or not (arrays := self._statistics.sample_columns):
            return None
        return SampledRows(arrays, self._table, self._constraints.columns, self._assumptions.values or ())

    def _is_testable(self, node: Scalar) -> bool:
        return self._sample is not None and len(own_nodes(node)) <= _TESTED_NODES_MAX and self._assumptions.may_evaluate(node)

    def _tested(self, node: Scalar) -> _Tested:
        if id(node) not in self._tests:
            passing = self._sample.passing(node) if self._sample is not None and self._is_testable(node) else None
            self._tests[id(node)] = _tested(*self._constraints.read(node), passing)
        return self._tests[id(node)]

    def _counted(self, test: _Tested) -> float | None:
        """Return the share of the sample that passes, at least half a row; None if the sample cannot tell."""
        if self._sample is None or not self._is_testable(test.node):
            return None
        if test.passing is not None:
            return max(_count(test.passing), 0.5) / self._sample.row_count
        try:
            return self._sample.passing_share(test.node)
        except UnclearError:
            return None

    # ---- One condition, or the bounds of one column ----

    def _of_group(self, group: Sequence[_Tested], *, of_spans: bool = False) -> float:
        key, first = tuple([id(each.node) for each in group]), group[0]
        if key not in self._shares:
            constraints = [each.constraint for each in group if each.constraint is not None]
            self._shares[key] = self._of_constraints(constraints, group) if constraints else self._of_other(first)
        if of_spans or not first.is_pattern:
            return self._shares[key]
        return min(self._shares[key], self._counted(first) or OTHER_SHARE)

    def _of_other(self, test: _Tested) -> float:
        node = test.node
        match node:
            case And():
                return self._of_parts(conjuncts_of(node))
            case Or():
                branches = disjuncts_of(node)
                shares = [self._of_parts(conjuncts_of(each)) for each in branches[:_PARTS_MAX]]
                return 1 - math.pow(math.prod(1 - each for each in shares), len(branches) / len(shares))
            case Comparison(operator=Comparator.NE) if self._statistics is not None:
                equal = self._tested(comparison(Comparator.EQ, *node.operands))
                if equal.constraint is not None and equal.constraint.values:
                    return max(1 - self._null_share(equal.constraint.position) - self._of_group([equal]), 1 / self.rows)
        return self._counted(test) or guessed_share(node, self._distinct_of)

    def _of_parts(self, conditions: Sequence[Scalar]) -> float:
        """Multiply the shares of the parts of a condition, which is tested on the sample as a whole."""
        for node in conditions:
            self._tests.setdefault(id(node), _tested(*self._constraints.read(node), None))
        return math.prod(map(self._of_group, _by_interval(list(map(self._tested, conditions)))))

    def _null_share(self, position: int) -> float:
        known = None if self._statistics is None else self._statistics.column(self._table.columns[position].column_id)
        return EQUAL_SHARE if known is None else known.null_share

    def _of_constraints(self, constraints: Sequence[Constraint], group: Sequence[_Tested]) -> float:
        """Return the share of the rows in which a column has the values of one constraint, or lies within the limits of all."""
        first = constraints[0]
        if first.values:
            return self._by_distribution(constraints) or self._of_unknown_values(first)
        has_lower, has_upper = any(each.lower for each in constraints), any(each.upper for each in constraints)
        if not has_lower and not has_upper:
            return 1 - self._null_share(first.position)
        if share := self._by_distribution(constraints):
            return share
        counted = self._counted(group[0]) if len(group) == 1 else None
        return counted or (self._equal_share if has_lower and has_upper else OTHER_SHARE)

    def _by_distribution(self, constraints: Sequence[Constraint]) -> float | None:
        """Return the share of rows that meet constraints on a column, by its distribution; None if that or an operand is unknown."""
        first, statistics = constraints[0], self._statistics
        column = self._table.columns[first.position]
        if statistics is None or statistics.column(column.column_id) is None:
            return None
        operands = [node for each in constraints for node in each.operands]
        if not all(map(self._assumptions.knows, operands)):
            return None
        values = _ColumnValues.of(statistics, column, is_for_range=not first.values)
        measure: Measure[float]
        if first.values and not column.type.unkeyed.has_key_bytes:
            measure, is_even = partial(values.among, first), Items not in map(type, first.values) and values.is_even
        elif not first.values and values.histogram:
            measure, is_even = partial(values.within, constraints), False
        else:
            return None
        return self._measured(measure, is_varying=not is_even and any(map(is_variable, operands)))

    def _of_unknown_values(self, constraint: Constraint) -> float:
        """Add up the shares of a constraint's values.  The first ones of a long list stand for all."""
        share = sum(self._of_unknown(constraint, value) for value in constraint.values[:_PARTS_MAX])
        return min(share * max(len(constraint.values) / _PARTS_MAX, 1), 1)

    def _measured(self, measure: Measure[float], *, is_varying: bool) -> float | None:
        """Return a share for this run, at least half a row.  Assume that later runs have about as many rows."""
        floor = FEW_ROWS / self.rows

        def is_alike(one: float, other: float) -> bool:
            return one <= max(other, floor) * ALIKE_RATIO and other <= max(one, floor) * ALIKE_RATIO

        is_varying &= floor * ALIKE_RATIO < 1
        share = self._assumptions.observe(measure, is_alike) if is_varying else self._assumptions.peek(measure)
        return None if share is None else max(share, 0.5 / self.rows)

    def _of_unknown(self, constraint: Constraint, value: object) -> float:
        """Return the share of the rows that have a value which the planner does not see."""
        null_share, distinct = self._null_share(constraint.position), self.distinct(self._table.columns[constraint.position].column_id)
        if value is NULL_VALUE:
            return null_share
        if isinstance(value, Items):
            return self._items(value) * (self._equal_share if distinct is None else 1 / distinct)
        # In a join, the fewer values of one side are taken to be among those of the other.
        outer = _outer_column(constraint.operands[0]) if len(constraint.operands) == 1 else None
        mean = self._equal_share if distinct is None else (1 - null_share) / max(distinct, (outer and self._distinct_of(outer)) or 1.0)
        if self.expects_common_values and outer and self._statistics is not None:
            return max(mean, common_share(self._statistics, self._table.columns[constraint.position].column_id))
        return mean


def common_share(statistics: TableStatistics, column_id: int) -> float:
    """Return the share of the rows that have a column's most common value; 0 unless that is far above the mean."""
    known = statistics.column(column_id)
    if known is None or known.distinct is None:
        return 0.0
    share = max(known.common_shares, default=0.0)
    return share if share * known.distinct >= SKEWED_RATIO else 0.0


def _outer_column(node: Scalar) -> str | None:
    return node.outer_column if isinstance(node, Parameter) else None


def _by_interval(tests: Sequence[_Tested]) -> list[list[_Tested]]:
    """Put the bounds of each column into one group, and any other condition into its own."""
    groups: dict[object, list[_Tested]] = {}
    for each in tests:
        is_bound = each.constraint is not None and not each.constraint.values and not each.is_pattern
        groups.setdefault(each.constraint.position if each.constraint and is_bound else (id(each.node),), []).append(each)
    return list(groups.values())


class _ColumnValues:
    """The distribution of a column's values.  All plans with the same statistics share it."""

    @classmethod
    def of(cls, statistics: TableStatistics, column: ColumnDescriptor, *, is_for_range: bool) -> "_ColumnValues":
        """Return that of a column.  It does not refer to the statistics, so that no cycle keeps an old sample."""
        if (key := (column.column_id, column.type)) not in statistics.distributions:
            statistics.distributions[key] = cls(statistics, column)
        values: _ColumnValues = statistics.distributions[key]
        if is_for_range and not values.histogram and has_histogram(column.type):
            values.histogram = statistics.histogram_of(layout_column(column.column_id, column.type))
        return values

    def __init__(self, statistics: TableStatistics, column: ColumnDescriptor) -> None:
        known, layout = statistics.column(column.column_id), layout_column(column.column_id, column.type)
        assert known is not None, "the caller has checked it"
        self._rows, self._null_share = statistics.rows, known.null_share
        self.histogram: Sequence[Any] = ()
        """Ascending values, between which lie equal parts of the rest; none until a range needs them, or if datums have no order."""
        self._common: dict[Any, float] = dict(statistics.common_of(layout))
        # A sample may lack the rare values, such as those of a flag for work to do.  Queries ask for just these.
        unseen = 0.5 / SAMPLE_ROWS if statistics.rows > SAMPLE_ROWS else 0.0
        self._rest = max(1 - known.null_share - sum(self._common.values()), unseen)
        """Share of the rows with a value that is not common."""
        self._each = EQUAL_SHARE if known.distinct is None else self._rest / max(known.distinct - len(self._common), 1.0)

    @cached_property
    def is_even(self) -> bool:
        """Whether one plan serves every single value."""
        shares = [*self._common.values(), *([self._each] if self._rest > 0.01 or not self._common else [])]
        return max(shares) <= max(min(shares), FEW_ROWS / max(self._rows, 1)) * ALIKE_RATIO

    def among(self, constraint: Constraint, parameters: Sequence[Datum]) -> float:
        """Return the share of the rows that have one of a constraint's values."""
        share = 0.0
        for value in constraint.values:
            if value is NULL_VALUE:
                share += self._null_share
                continue
            found = values_for(value, parameters)
            shares = [self._common.get(each, self._each) for each in found[:_PARTS_MAX] if each is not None]
            share += sum(shares) * max(len(found) / _PARTS_MAX, 1)
        return min(share, 1.0)

    def within(self, constraints: Sequence[Constraint], parameters: Sequence[Datum]) -> float:
        """Return the share of the rows within the limits of some constraints."""
        low, high = 0.0, 1 - self._null_share
        for constraint in constraints:
            for limit, is_lower in ((constraint.lower, True), (constraint.upper, False)):
                if limit is None or (bound := limit(parameters)) is None:
                    continue
                if bound.value is None:
                    return 0.0
                below = self._below(bound.value, is_inclusive=bound.inclusive != is_lower)
                low, high = (max(low, below), high) if is_lower else (low, min(high, below))
        return max(high - low, self._each)

    @cached_property
    def _cumulated(self) -> tuple[list[Any], list[float]]:
        """The ascending common values, and for each place among them the share of those before it."""
        values, shares = sorted(each for each in self._common if each == each), [0.0]
        for value in values:
            shares.append(shares[-1] + self._common[value])
        return values, shares

    def _below(self, value: Any, *, is_inclusive: bool) -> float:
        """Return the share of the rows with a smaller value, or also with this one."""
        if value != value:
            return 1 - self._null_share  # NaN is the largest number
        (common, shares), bounds = self._cumulated, self.histogram
        place_of = bisect.bisect_right if is_inclusive else bisect.bisect_left
        place = place_of(bounds, value)
        if 0 < place < len(bounds):
            part = (place - 1 + self._part_between(bounds[place - 1], value, bounds[place])) / (len(bounds) - 1)
        else:
            part = float(place > 0)
        return shares[place_of(common, value)] + part * self._rest

    @cached_property
    def _alphabet(self) -> Sequence[Any]:
        """The characters or bytes in the first places of the histogram's values, ascending."""
        return sorted({part for each in self.histogram[:: len(self.histogram) // _PARTS_MAX + 1] for part in each[:_PARTS_MAX]})

    def _as_number(self, text: Any) -> float:
        """Read a text as a fraction whose digits are the column's alphabet.  So a prefix of a hexadecimal text has a 16th, not a 256th."""
        base = max(len(self._alphabet), 2)
        return sum(bisect.bisect_left(self._alphabet, part) / base**place for place, part in enumerate(text[:_DIGITS], 1))

    def _part_between(self, low: Any, value: Any, high: Any) -> float:
        """Return where a value lies between two others, from 0 to 1."""
        if isinstance(value, str | bytes):
            same = next((at for at, pair in enumerate(zip(low, high)) if pair[0] != pair[1]), len(low))
            low, value, high = [self._as_number(each[same:]) for each in (low, value, high)]
        elif isinstance(value, Decimal) or isinstance(low, Decimal):
            low, value, high = float(low), float(value), float(high)
        part = (value - low) / (high - low) if high > low else 0.5
        return float(part) if 0 <= part <= 1 else 0.5


def guessed_share(condition: Scalar, distinct_of: DistinctOf) -> float:
    """Return the share of any rows that pass a condition, by its form and the distinct values of its columns."""
    if isinstance(condition, Constant):
        return float(condition.value is True)
    match condition:
        case And():
            return math.prod(guessed_share(each, distinct_of) for each in conjuncts_of(condition))
        case Or():
            return 1 - math.prod(1 - guessed_share(each, distinct_of) for each in disjuncts_of(condition))
        case Not():
            return 1 - guessed_share(condition.operands[0], distinct_of)
        case Comparison(operator=Comparator.NE | Comparator.DISTINCT):
            return 1 - EQUAL_SHARE
        case Comparison(operator=Comparator.EQ | Comparator.NOT_DISTINCT) | InList():
            sides = condition.operands[:1] if isinstance(condition, InList) else condition.operands
            names = [name for side in sides if (name := column_of(side) or _outer_column(side))]
            distinct = max(filter(None, map(distinct_of, names)), default=1 / EQUAL_SHARE)
            return min((len(condition.operands) - 1) / distinct, 0.5 if isinstance(condition, InList) else 1.0)
    return OTHER_SHARE


def distinct_left(distinct: float, rows: float, total: float) -> float:
    """Return how many distinct values of a column are expected among some rows of a table, taken at random.

    [Yao, "Approximating block accesses in database organizations", 1977, simplified: each value has equally many rows]
    """
    if rows >= total:
        return distinct
    return float(distinct * (1 - (1 - rows / total) ** (total / max(distinct, 1.0))))


def _count(truth: pa.Array) -> int:
    return int(truth.true_count)
