"""Repartitioned rows: equal keys land in the same partition, no row is lost, and each partition can be fetched once."""

import datetime as dt
from collections.abc import AsyncIterator

import pyarrow as pa
import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from dsdb.env import SystemClock
from dsdb.flow.exchange import Cut, ExchangeBuffers, PartRequest, partition_rows, partitioner
from dsdb.kv.errors import KvError
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ports.stages import PartitionOrder
from dsdb.sql.statistics.table import serialize_table

VALUES = {
    pa.int16(): st.integers(-(2**15), 2**15 - 1),
    pa.int32(): st.integers(-(2**15), 2**15 - 1),
    pa.int64(): st.integers(-(2**15), 2**15 - 1),
    pa.string(): st.text(max_size=3),
    pa.date32(): st.dates(dt.date(1960, 1, 1), dt.date(1980, 1, 1)),
}


@pytest.mark.long
@given(st.data(), st.sampled_from(list(VALUES)), st.sampled_from(list(VALUES)), st.integers(1, 5))
def test_equal_values_share_a_partition_and_no_row_is_lost(data: st.DataObject, one: pa.DataType, other: pa.DataType, parts: int) -> None:
    where: dict[object, int] = {}
    for data_type in (one, one if str(other)[:3] != str(one)[:3] else other):
        values = data.draw(st.lists(st.none() | VALUES[data_type], max_size=20))
        batch = pa.record_batch({"k": pa.array(values, data_type), "row": pa.array(range(len(values)), pa.int64())})
        by = Cut("x", "k", parts, b"")
        cut = partition_rows(batch, by, partitioner(by))
        assert len(cut) == parts
        found = sorted(row["row"] for part in cut for row in part.to_pylist())
        assert found == [row for row, value in enumerate(values) if value is not None]
        for number, part in enumerate(cut):
            for row in part.to_pylist():
                assert row["k"] == values[row["row"]]
                assert where.setdefault(row["k"], number) == number


@given(st.lists(st.none() | st.integers(-5, 5), max_size=20), st.integers(1, 4), st.booleans(), st.booleans())
def test_partitions_cut_by_order_follow_one_another(values: list[int | None], parts: int, descending: bool, nulls_first: bool) -> None:
    present = sorted(value for value in values if value is not None)
    sample = serialize_table(pa.table({"v": pa.array(present[::2], pa.int64())}))
    cut = Cut("x", "k", parts, b"", keeps_null=True, order=PartitionOrder(sample, descending, nulls_first))
    found = partition_rows(pa.record_batch({"k": pa.array(values, pa.int64())}), cut, partitioner(cut))
    each = [sorted(filter(lambda value: value is not None, part.column("k").to_pylist()), reverse=descending) for part in found]
    assert [value for part in each for value in part] == sorted(present, reverse=descending)
    nulls = [part.column("k").null_count for part in found]
    assert nulls[0 if nulls_first else -1] == sum(nulls) == len(values) - len(present)


@given(st.lists(st.none() | st.integers(-5, 5), max_size=20), st.integers(1, 4))
def test_null_keys_share_a_partition(values: list[int | None], parts: int) -> None:
    cut = Cut("x", "k", parts, b"", keeps_null=True)
    found = partition_rows(pa.record_batch({"k": pa.array(values, pa.int64())}), cut, partitioner(cut))
    assert sum(part.num_rows for part in found) == len(values)
    assert sum(part.column("k").null_count > 0 for part in found) <= 1


def test_a_partition_can_be_fetched_once() -> None:
    schema = pa.schema([("k", pa.int64())])

    async def rows() -> AsyncIterator[pa.RecordBatch]:
        yield pa.record_batch({"k": pa.array([1, 2, 3, None], pa.int64())})

    async def main() -> None:
        duckdb = DuckdbRunner()
        kept = ExchangeBuffers(duckdb, SystemClock())
        await kept.keep(Cut("x", "k", 2, schema.serialize().to_pybytes()), rows())
        tables = [kept.take(PartRequest("x", part)) for part in (0, 1)]
        assert sorted(pa.concat_tables(tables).column("k").to_pylist()) == [1, 2, 3]
        for request in (PartRequest("x", 0), PartRequest("y", 0)):
            with pytest.raises(KvError):
                kept.take(request)
        duckdb.close()

    trio.run(main)
