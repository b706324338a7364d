"""The parts of kept rows have each row once, equal keys share a part, and rows stay no longer than their query runs."""

import itertools
from collections.abc import Iterator, Sequence

import pyarrow as pa
import pytest
import trio
import trio.testing
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.flow import graph
from dsdb.flow.exchange import CHECK_S, Buckets, FetchRequest, KeptRows, Part, Queries, QueryId, Release, encode_rows
from dsdb.flow.shares import divide_buckets
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.rpc import NotSent
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ports.stage_graph import ALL_BUCKETS, ANY_BUCKET, BUCKETED, BUCKETS, SortColumn

QUERY = QueryId(NodeId(1), "1")
COLUMNS = (("k", "key"), ("n", "place"))
HASH = f"hash(key) % {BUCKETS}"
KEYS = st.lists(st.none() | st.integers(-5, 5), max_size=30)


@pytest.fixture(scope="module")
def duckdb() -> Iterator[DuckdbRunner]:
    runner = DuckdbRunner()
    yield runner
    runner.close()


def table_of(keys: Sequence[int | None], batch_rows: int = 7) -> pa.Table:
    table = pa.table({"k": pa.array(keys, pa.int64()), "n": pa.array(range(len(keys)), pa.int64())})
    return pa.Table.from_batches(table.to_batches(batch_rows), table.schema)


def places_in(duckdb: DuckdbRunner, table: pa.Table, parts: Sequence[Part]) -> list[list[int]]:
    """Return the places of the rows in each part."""
    kept = KeptRows(duckdb)
    kept.keep(QUERY, "s1", table)

    async def fetch(part: Part) -> list[int]:
        batches = kept.batches(FetchRequest(QUERY, "s1", COLUMNS, part))
        return [place async for batch in batches for place in batch.column("place").to_pylist()]

    async def fetch_all() -> list[list[int]]:
        return [await fetch(part) for part in parts]

    return trio.run(fetch_all)


def by_buckets(bucket: str, weights: Sequence[float]) -> list[Part]:
    return [Buckets(f"SELECT CAST({bucket} AS SMALLINT) FROM {BUCKETED}", *own) for own in divide_buckets(weights)]


@settings(max_examples=25, deadline=None)
@given(keys=KEYS, weights=st.lists(st.sampled_from((1.0, 0.5, 0.125)), min_size=1, max_size=6))
def test_equal_keys_share_a_part_and_no_row_is_lost(duckdb: DuckdbRunner, keys: list[int | None], weights: list[float]) -> None:
    parts = places_in(duckdb, table_of(keys), by_buckets(HASH, weights))
    assert sorted(itertools.chain(*parts)) == list(range(len(keys)))
    assert sum(len({keys[place] for place in part}) for part in parts) == len(set(keys))


def test_a_very_common_key_is_spread_on_one_side_and_copied_on_the_other(duckdb: DuckdbRunner) -> None:
    table, weights = table_of([1] * 20_000, 3_000), [1.0, 1.0, 0.5]
    spread = places_in(duckdb, table, by_buckets(str(ANY_BUCKET), weights))
    assert sorted(itertools.chain(*spread)) == list(range(len(table)))
    assert [len(part) for part in spread] == pytest.approx([8_000, 8_000, 4_000], rel=0.05)

    copied = places_in(duckdb, table_of([1, 2, 1]), by_buckets(f"CASE key WHEN 1 THEN {ALL_BUCKETS} ELSE 0 END", weights))
    assert copied == [[0, 1, 2], [0, 2], [0, 2]]


@settings(max_examples=50, deadline=None)
@given(keys=KEYS, count=st.integers(2, 5), is_descending=st.booleans(), nulls_first=st.booleans())
def test_intervals_follow_the_order_of_a_sort(
    duckdb: DuckdbRunner, keys: list[int | None], count: int, is_descending: bool, nulls_first: bool
) -> None:
    def in_order(some: Sequence[int | None]) -> list[int | None]:
        present, nulls = sorted([key for key in some if key is not None], reverse=is_descending), [None] * some.count(None)
        return [*nulls, *present] if nulls_first else [*present, *nulls]

    sample = encode_rows(table_of(keys[::4]).select(["k"]))
    parts = places_in(duckdb, table_of(keys), graph._intervals([sample], SortColumn("k", is_descending, nulls_first), "key", count))
    assert [key for part in parts for key in in_order([keys[place] for place in part])] == in_order(keys)
    assert sum(len({keys[place] for place in part}) for part in parts) == len(set(keys))


def test_released_rows_give_an_error_and_not_an_empty_part(duckdb: DuckdbRunner) -> None:
    kept = KeptRows(duckdb)
    for stage in ("s1", "s2"):
        kept.keep(QUERY, stage, table_of([1]))
    kept.release(Release(QUERY, ("s1", "s3")))
    kept.keep(QUERY, "s3", table_of([1]))
    assert len(kept) == 1
    assert kept.table(FetchRequest(QUERY, "s2", COLUMNS, None)).to_pylist() == [{"key": 1, "place": 0}]
    with pytest.raises(KvError) as gone:
        trio.run(anext, kept.serve(FetchRequest(QUERY, "s1", COLUMNS, None)))
    assert isinstance(gone.value.detail, Unavailable)


def test_rows_are_dropped_if_their_query_is_over_or_their_gateway_is_silent(duckdb: DuckdbRunner) -> None:
    kept, over, of_silent = KeptRows(duckdb), QueryId(NodeId(1), "2"), QueryId(NodeId(2), "1")

    async def ask(gateway: NodeId, asked: Queries) -> Queries:
        if gateway == of_silent.gateway:
            raise NotSent("no connection")
        return Queries(tuple(query for query in asked.ids if query != over))

    async def main() -> None:
        for query in (QUERY, over, of_silent):
            kept.keep(query, "s1", table_of([1]))
        with trio.move_on_after(2 * CHECK_S + 1):
            await kept.drop_orphans(ask)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert len(kept) == len(kept.table(FetchRequest(QUERY, "s1", COLUMNS, None))) == 1
