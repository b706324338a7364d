"""Estimates how many rows a leaf of DuckDB reads and gives.  Without statistics, a table has as many rows as were last read of it.

Not here: the shares of conditions (`selectivity`).
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.properties import window_calls
from dsdb.sql.ir.relational import group_keys
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.access.constraints import ConstraintReader
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.duckdb_plans.select import LeafPlan
from dsdb.sql.plan.estimates.index_statistics import index_statistics
from dsdb.sql.plan.estimates.sampled import UnclearError, constant_value
from dsdb.sql.plan.estimates.selectivity import Selectivity, distinct_left
from dsdb.sql.plan.estimates.selectivity import StatisticsOf as StatisticsOf
from dsdb.sql.ports.stage_graph import KeySample
from dsdb.sql.resources.worker_thread import is_statement_heavy
from dsdb.sql.statistics.table import ColumnStatistics, TableStatistics
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.row_arrow import field_name

WIDTH_DEFAULT = 8.0
"""Bytes of a value of an unknown column."""
GROUP_ROWS = 10
"""Rows that have the same value in an unknown column of GROUP BY."""
SPLIT_KEYS_MAX = 512
"""Keys of the sample by which a scan is divided among nodes."""
KEPT_MAX = 256
"""Estimates cached with the statistics of a table."""


class LeafEstimate:
    """The expected work of a leaf.

    is_known: whether anything counted the rows of its table; rows_read: rows in its spans; rows: those that pass its conditions;
    rows_given: rows that the leaf gives for each part of the table: fewer if it groups, or keeps only the first ones.
    """

    def __init__(self, leaf: LeafPlan, parameters: Sequence[Datum], statistics: TableStatistics | None, seen_rows: int | None) -> None:
        """seen_rows: how many rows an earlier stage read of the same spans; None if there was none."""
        if leaf.index is not None and statistics is not None:
            statistics = index_statistics(statistics, leaf.index)
        self._leaf, self._statistics, self._parameters = leaf, statistics, parameters
        self._names = dict(leaf.columns)
        self._selectivity = Selectivity(
            ConstraintReader(leaf.table, {**leaf.positions, **self._names}), statistics, Assumptions(parameters)
        )
        self._total, access = self._selectivity.rows, leaf.access
        self._conditions = list({id(each): each for each in (*access.taken, *leaf.filters)}.values())
        self.is_known = statistics is not None or seen_rows is not None
        in_spans = self._selectivity.share_of_spans(access)
        most = access.count_prefixes(parameters) / self._total if access.is_point else 1.0
        self.rows_read = self._total * min(in_spans, most) if seen_rows is None else float(seen_rows)
        if leaf.group is not None and seen_rows is None:
            self.rows_read *= len(leaf.group.leaves(parameters))
        self.rows = min(self._selectivity.share(self._conditions) / max(in_spans, 1e-12), 1.0) * self.rows_read
        if leaf.keys is not None:
            self.is_known, self.rows_read, self.rows = True, float(len(leaf.keys)), float(len(leaf.keys))
        self.rows_given = min(self._given(), self.rows)

    @property
    def width_bytes(self) -> float:
        """Return the average bytes of a gathered row."""
        return sum(map(self.column_bytes, self._leaf.shipped or self._names))

    def column_bytes(self, name: str) -> float:
        """Return the average bytes of a column's values, by its DuckDB name."""
        known = self._known(self._names.get(name))
        return WIDTH_DEFAULT if known is None else known.width_bytes

    def distinct(self, name: str) -> float | None:
        """Return how many distinct values a column, by its DuckDB name, has among the rows that pass; None if unknown."""
        total = self.distinct_total(name)
        return None if total is None else distinct_left(total, self.rows, self._total)

    def distinct_total(self, name: str) -> float | None:
        """Return how many distinct values a column has in the whole table; None if unknown."""
        return self._selectivity.distinct(self._leaf.table.columns[self._names[name]].column_id) if name in self._names else None

    def common_values(self, name: str) -> list[tuple[Datum, float]]:
        """Return the most common values of a column, and NULL, each with its share of the table's rows."""
        known = self._known(self._names.get(name))
        if known is None or self._statistics is None:
            return []
        return [*self._statistics.common_of(rows_of(self._leaf.table).layout.columns[self._names[name]]), (None, known.null_share)]

    def key_sample(self) -> KeySample:
        """Return the keys at which a scan may be divided; none without statistics."""
        rows, keys = rows_of(self._leaf.table), self._split_keys()
        position, type_ = rows.key_positions[0], rows.key_columns()[0].type
        name = next((name for name, at in self._names.items() if at == position), None)
        is_ascending = rows.buckets is None and not rows.key_codec.columns[0].descending and not type_.has_key_bytes
        decode = rows.key_decoder({position}) if keys and is_ascending and (type_.is_integer or type_.kind is Kind.DATE) else None
        values: list[Any] = [] if name is None or decode is None else [decode(key)[position] for key in keys]
        return KeySample(keys) if not values or None in values else KeySample(keys, name, tuple(values))

    def _split_keys(self) -> tuple[bytes, ...]:
        statistics, rows = self._statistics, rows_of(self._leaf.table)
        if statistics is None or (sample := statistics.sample_rows) is None or self._leaf.group is not None:
            return ()
        if rows.prefix not in statistics.split_keys:
            names = [field_name(column.column_id) for column in rows.key_columns()]
            keys: list[bytes] = []
            # The sample cuts long values, which may then be invalid.  It lacks columns that are newer.
            with suppress(SqlError, KeyError, ValueError):
                keys = sorted(set(rows.keys_of([sample.column(name).combine_chunks() for name in names])))
            statistics.split_keys[rows.prefix] = tuple(keys[:: len(keys) // SPLIT_KEYS_MAX + 1])
        return statistics.split_keys[rows.prefix]

    def _known(self, position: int | None) -> ColumnStatistics | None:
        if position is None or self._statistics is None:
            return None
        return self._statistics.column(self._leaf.table.columns[position].column_id)

    def _given(self) -> float:
        leaf = self._leaf
        tail = leaf.tail
        if leaf.partial is not None:
            return self._groups(_names_in(group_keys(leaf.partial.query.group)))
        if tail is None:
            return self.rows
        if tail.is_distinct:
            return self._groups(leaf.shipped)
        if tail.first is not None and (windows := [each.over for each in window_calls(tail.first) if each.over is not None]):
            return self._groups(_names_in(windows[0].partition))
        try:
            counts = [0 if node is None else _number(node, self._parameters) for node in (tail.limit, tail.offset)]
        except SqlError, UnclearError:
            return self.rows
        return float(sum(counts)) if tail.limit is not None else self.rows

    def _groups(self, names: Iterable[str]) -> float:
        groups = 1.0
        for name in names:
            known = self._known(self._names.get(name))
            # NULL is one more group.
            groups *= (self.distinct(name) or self.rows / GROUP_ROWS) + (known is not None and known.null_share > 0)
        return max(min(groups, self.rows), 1.0)


def _names_in(keys: Sequence[Scalar]) -> list[str]:
    return [name for key in keys for name in sorted(column_names([key]))]


def _number(node: Scalar, parameters: Sequence[Datum]) -> int:
    value = constant_value(node, parameters)
    return value if isinstance(value, int) else 0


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
