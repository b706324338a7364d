"""The statistics of a table, as they are stored and as the planner uses them.

Invariants:
- They belong to one primary index, so a truncated table has none.
- New fields are only added at the end.
"""

import math
from collections.abc import Sequence
from functools import cached_property
from typing import Any

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.resources.planning_work import expect_tokens
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, field_name

with deferrable_imports():
    import pyarrow.compute as pc

COMMON_MAX = 64
"""Most common values in a column's statistics."""
COMMON_LEAST = 10
"""A common value has at least so many rows of the sample.  Fewer may be chance."""
SORTED_PER_TOKEN = 60
"""Values of a sample that take as long to sort as a token to plan."""
HISTOGRAM_PARTS = 100
"""As in PostgreSQL.  Each part has some 80 rows of the sample."""
_DEVIATIONS = 4
"""A common value of a column with more than COMMON_MAX values exceeds the average frequency by so many standard deviations."""


class ColumnStatistics(msgspec.Struct, frozen=True, array_like=True):
    """Statistics of a column.  width_bytes: average size of a value; distinct: number of distinct values, None if never counted."""

    column_id: int
    null_share: float
    width_bytes: float
    distinct: float | None
    common_shares: tuple[float, ...]
    """Shares of all rows that have the most common values, in descending order."""
    common: bytes
    """The most common values, as a table of one column."""


class TableStatistics(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """Statistics of a table.

    rows: estimated number; made_us: the time of their rows, by their node's clock; bounds: the extremes of each column.
    """

    table_id: int
    index_id: int
    rows: int
    made_us: int
    columns: tuple[ColumnStatistics, ...]
    bounds: bytes
    sample: bytes = b""

    @property
    def is_only_size(self) -> bool:
        """Whether they come from `of_size`."""
        return not self.made_us and not self.columns

    def column(self, column_id: int) -> ColumnStatistics | None:
        """Return a column's statistics; None if the column is newer than they are."""
        return self._by_id.get(column_id)

    @cached_property
    def _by_id(self) -> dict[int, ColumnStatistics]:
        return {column.column_id: column for column in self.columns}

    @cached_property
    def width_bytes_max(self) -> float:
        """The average size of the widest column's values."""
        return max([column.width_bytes for column in self.columns], default=0.0)

    @cached_property
    def sample_rows(self) -> pa.Table | None:
        """A sample of the rows, with columns named by `field_name`; None if the sample is not loaded."""
        return deserialize_table(self.sample).combine_chunks() if self.sample else None

    @cached_property
    def sample_columns(self) -> dict[str, pa.Array]:
        """The columns of that sample by their names; none if it is empty."""
        rows = self.sample_rows
        return {name: each.chunk(0) for name, each in zip(rows.column_names, rows.columns)} if rows is not None and rows.num_rows else {}

    def of_part(self, rows: int, columns: Sequence[ColumnStatistics], sample: pa.Table) -> "TableStatistics":
        """Return statistics of some of the rows, perhaps with further columns."""
        part = msgspec.structs.replace(self, rows=rows, columns=tuple(columns), sample=b"")
        part.__dict__["sample_rows"] = sample
        return part

    @cached_property
    def of_indexes(self) -> "dict[int, TableStatistics]":
        """Cache of the statistics of indexes as tables, by index id (`dsdb.sql.plan.estimates.index_statistics`)."""
        return {}

    @cached_property
    def _bounds(self) -> pa.Table:
        return deserialize_table(self.bounds)

    def bounds_of(self, column: LayoutColumn) -> tuple[Datum, Datum]:
        """Return the smallest and the largest value of a column, or None if unknown.  Long texts are cut."""
        name = field_name(column.column_id)
        if not _has_column(self._bounds, name):
            return None, None
        least, most = array_to_datums(column, self._bounds.column(name).combine_chunks())
        return least, most

    def common_of(self, column: LayoutColumn) -> list[tuple[Datum, float]]:
        """Return the most common values of a column, each with its share of all rows."""
        found = self._common.get(column.column_id)
        if found is None:
            known = self.column(column.column_id)
            values = [] if known is None else array_to_datums(column, deserialize_table(known.common).column(0).combine_chunks())
            found = self._common[column.column_id] = list(zip(values, () if known is None else known.common_shares))
        return found

    def histogram_of(self, column: LayoutColumn) -> list[Any]:
        """Return ascending values, between which lie equal numbers of the rows whose values are not common.  See `has_histogram`."""
        if column.column_id not in self._histograms:
            rows, name = self.sample_rows, field_name(column.column_id)
            expect_tokens(0 if rows is None else rows.num_rows // SORTED_PER_TOKEN)
            sampled = [] if rows is None or not _has_column(rows, name) else array_to_datums(column, rows.column(name).combine_chunks())
            common = {value for value, _ in self.common_of(column)}
            # NaN has no place in the order.
            present: list[Any] = [value for value in sampled if value is not None and value == value]
            values = sorted([value for value in present if value not in common] or present)
            parts = min(HISTOGRAM_PARTS, len(values))
            bounds = [values[at * (len(values) - 1) // parts] for at in range(parts + 1)] if values else []
            if bounds:
                known: list[Any] = [each for each in self.bounds_of(column) if each is not None and each == each and each not in common]
                bounds[0], bounds[-1] = min([bounds[0], *known]), max([bounds[-1], *known])
            self._histograms[column.column_id] = bounds
        return self._histograms[column.column_id]

    @cached_property
    def _histograms(self) -> dict[int, list[Any]]:
        return {}

    @cached_property
    def estimates(self) -> dict[Any, tuple[Any, Any]]:
        """Cache of the planner's estimates from these statistics (`dsdb.sql.plan.estimates.estimate`)."""
        return {}

    @cached_property
    def distributions(self) -> dict[tuple[int, SqlType], Any]:
        """Cache of the distributions of columns, by their ids and types (`dsdb.sql.plan.estimates.selectivity`)."""
        return {}

    @cached_property
    def split_keys(self) -> dict[bytes, tuple[bytes, ...]]:
        """Cache of the sample's keys, by the prefix of their index (the same module)."""
        return {}

    @cached_property
    def _common(self) -> dict[int, list[tuple[Datum, float]]]:
        return {}


def of_size(table_id: int, index_id: int, rows: int) -> TableStatistics:
    """Return statistics that no survey has made, and that tell nothing of the columns."""
    return TableStatistics(table_id, index_id, rows, 0, (), b"")


def has_histogram(type_: SqlType) -> bool:
    """Tell whether Python's order of a type's datums is that of its values."""
    return type_.kind not in (Kind.INTERVAL, Kind.ARRAY, Kind.ROW) and not type_.has_key_bytes


def common_values(column: LayoutColumn, sample: pa.ChunkedArray) -> tuple[tuple[float, ...], pa.Table]:
    """Return the most common values of a sample as a table, and their shares of all rows."""
    present = sample.drop_null().combine_chunks()
    if pa.types.is_list(present.type):  # Arrow cannot count lists
        return (), pa.table({field_name(column.column_id): present.slice(0, 0)})
    counted = pc.value_counts(present)
    values, counts = counted.field(0), counted.field(1)
    average = len(present) / max(len(values), 1)
    least = max(COMMON_LEAST, average + _DEVIATIONS * math.sqrt(average) if len(values) > COMMON_MAX else 0)
    order = pc.sort_indices(counts, sort_keys=[("", "descending")])[:COMMON_MAX]
    chosen = order.filter(pc.greater_equal(counts.take(order), math.ceil(least)))
    shares = tuple([count / len(sample) for count in counts.take(chosen).to_pylist()])
    return shares, pa.table({field_name(column.column_id): values.take(chosen)})


def serialize_table(table: pa.Table) -> bytes:
    """Serialize a table."""
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema, options=pa.ipc.IpcWriteOptions(compression="zstd")) as writer:
        writer.write_table(table)
    data: bytes = sink.getvalue().to_pybytes()
    return data


def deserialize_table(stored: bytes) -> pa.Table:
    """Read a table that `serialize_table` has serialized."""
    return pa.ipc.open_stream(stored).read_all()


def _has_column(rows: pa.Table, name: str) -> bool:
    """Look a name up.  `column_names` would build a list of all of them for each column of a wide table."""
    return bool(rows.schema.get_field_index(name) >= 0)
