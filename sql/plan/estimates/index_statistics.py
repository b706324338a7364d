"""Statistics of partial indexes and of those with expressions, computed from the sample of their table.

    index (lower(email)) WHERE is_open       sampled rows that are open ─▶ lower(email) of each ─▶ one more column, with its statistics

Invariants:
- They are computed once for each index, when a query could first use it, in some milliseconds.
"""

from collections.abc import Sequence

import pyarrow as pa

from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.plan.access.index_paths import IndexPath
from dsdb.sql.plan.estimates.sampled import UnclearError, valid_datums
from dsdb.sql.statistics.distinct import DistinctValues
from dsdb.sql.statistics.table import ColumnStatistics, TableStatistics, common_values, serialize_table
from dsdb.sql.table.index_table import expression_columns
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow, field_name
from dsdb.storage.errors import ValueRangeError

ROWS_MAX = 2_000
"""Sampled rows for which expressions are evaluated."""


def index_statistics(table: TableStatistics, path: IndexPath) -> TableStatistics:
    """Return the statistics of an index as a table; those of its table if the sample cannot tell more."""
    if not path.expressions and not path.predicate:
        return table
    found = table.of_indexes.get(path.index.index_id)
    if found is None:
        try:
            found = _computed(table, path)
        except SqlError, UnclearError, ValueRangeError, KeyError, pa.ArrowException:
            found = table  # a text in the sample may be cut, or a column be newer
        table.of_indexes[path.index.index_id] = found
    return found


def _computed(table: TableStatistics, path: IndexPath) -> TableStatistics:
    sample = table.sample_rows
    if sample is None or not sample.num_rows or path.awaits:
        return table
    if sample.num_rows > ROWS_MAX:
        # The sample is in key order: take rows at equal distances.
        sample = sample.take(pa.array([number * sample.num_rows // ROWS_MAX for number in range(ROWS_MAX)])).combine_chunks()
    nodes = [*path.predicate, *(expression for expression, _ in path.expressions)]
    names, inputs = sorted(column_names(nodes)), path.inputs
    rows = list(zip(*[_datums(sample, inputs[name]) for name in names])) if names else [()] * sample.num_rows
    places = {name: at for at, name in enumerate(names)}
    tests = [compile_scalar(condition, places) for condition in path.predicate]
    passing = [at for at, row in enumerate(rows) if all(test(row, ()) is True for test in tests)]
    # At least half a row of the sample passes, because somebody has made the index.
    total = max(round(table.rows * max(len(passing), 0.5) / len(rows)), 1)
    kept, share = sample.take(pa.array(passing, pa.int64())).combine_chunks(), len(passing) / total
    described = {column.column_id: column for column in table.columns}
    if path.predicate:
        for column in inputs.values():
            if field_name(column.column_id) in kept.column_names:
                described[column.column_id] = _described(column, kept.column(field_name(column.column_id)), share)
    for column, (expression, _) in zip(expression_columns(path.index), path.expressions):
        value = compile_scalar(expression, places)
        values = [value(rows[at], ()) for at in passing]
        array = pa.chunked_array([datums_to_arrow(layout_column(column.column_id, column.type), values)])
        described[column.column_id] = _described(column, array, share)
        kept = kept.append_column(field_name(column.column_id), array)
    return table.of_part(total, list(described.values()), kept)


def _datums(sample: pa.Table, column: ColumnDescriptor) -> Sequence[Datum]:
    return valid_datums(column.type, sample.column(field_name(column.column_id)).combine_chunks())


def _described(column: ColumnDescriptor, values: pa.ChunkedArray, share: float) -> ColumnStatistics:
    """Describe a column by a sample.  share: of the rows that the sample has."""
    present = values.drop_null().combine_chunks()
    shares, common = common_values(layout_column(column.column_id, column.type), values)
    return ColumnStatistics(
        column_id=column.column_id,
        null_share=1 - len(present) / max(len(values), 1),
        width_bytes=values.nbytes / max(len(values), 1),
        distinct=DistinctValues.of_rows(present).estimate(min(share, 1.0)),
        common_shares=shares,
        common=serialize_table(common),
    )
