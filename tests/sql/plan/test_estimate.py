"""Compares estimated with counted rows, over skewed, clustered and correlated columns.  The statistics have read a sixth of the blocks."""

from functools import cache

import duckdb
import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.sql.bind.queries.whole_query import bind_whole_query
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.ir.scalars import ParameterTypes
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, plan_select
from dsdb.sql.plan.estimates.estimate import LeafEstimate
from dsdb.sql.plan.estimates.selectivity import EQUAL_SHARE, OTHER_SHARE, ROWS_DEFAULT, distinct_left
from dsdb.sql.statistics.gathering import SAMPLE_BYTES, Gathering
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT, DATE, INT, TEXT, SqlType, TypeName
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow, field_name
from tests.sql.select_session import NOW, FixedCatalog, table

LINES = table(
    9,
    "lines",
    [
        ("number", INT),
        ("line", INT),
        ("part", BIGINT),
        ("city", TEXT),
        ("region", TEXT),
        ("price", SqlType(TypeName.DECIMAL, 10, 2)),
        ("sent", DATE),
        ("got", DATE),
        ("note", TEXT),
    ],
    ["number", "line"],
)
PRICE = pa.decimal128(10, 2)
ROWS, BLOCK_ROWS = 240_000, 4_000


@cache
def rows() -> pa.Table:
    """Return orders of four lines each.

    Parts follow Zipf's law, a city determines its region, and most lines arrive some days after they are sent.
    """
    chance = np.random.default_rng(11)
    city = np.minimum(chance.zipf(1.5, ROWS), 500)
    sent = chance.integers(9_000, 11_000, ROWS)
    return pa.table(
        {
            "number": pa.array(np.arange(ROWS) // 4, pa.int32()),
            "line": pa.array(np.arange(ROWS) % 4, pa.int32()),
            "part": pa.array(np.minimum(chance.zipf(1.3, ROWS), 10_000_000)),
            "city": pa.array([None if at % 10 == 0 else f"city {number}" for at, number in enumerate(city.tolist())]),
            "region": pa.array([f"region {number % 7}" for number in city.tolist()]),
            "price": pa.array(chance.integers(0, 100_000, ROWS)).cast(pa.decimal128(19, 0)).cast(pa.decimal128(21, 2)).cast(PRICE),
            "sent": pa.array(sent.astype(np.int32)).cast(pa.date32()),
            "got": pa.array((sent + chance.integers(-1, 20, ROWS)).astype(np.int32)).cast(pa.date32()),
            "note": pa.array([f"{'special' if at % 50 == 0 else 'plain'} request {at % 9973}" for at in range(ROWS)]),
        }
    )


@cache
def statistics(part: int = 6) -> TableStatistics:
    """Return statistics, with distinct values counted in every `part`-th block."""
    gathering = Gathering(rows_of(LINES).layout.columns, frozenset(range(1, 10)), 3)
    for number in range(ROWS // BLOCK_ROWS):
        for batch in rows().slice(number * BLOCK_ROWS, BLOCK_ROWS).combine_chunks().to_batches():
            gathering.add(batch, 1.0, is_counted=number % part == 0)
    return gathering.statistics(LINES, NOW, None)


def leaf(condition: str, output: str = "*") -> LeafPlan:
    [statement] = parse_statements(f"SELECT {output} FROM lines WHERE {condition}")
    context = BindContext(parameters=ParameterTypes([]), parameter_count=0)
    plan = plan_select(bind_whole_query(statement.tree, FixedCatalog(LINES), 1, context))  # type: ignore[arg-type]
    return plan.leaves[0]


@cache
def connection() -> duckdb.DuckDBPyConnection:
    found = duckdb.connect(config={"threads": 1})
    found.register("lines", rows())
    return found


def counted(condition: str, what: str = "count(*)") -> int:
    [(count,)] = connection().execute(f"SELECT {what} FROM lines WHERE {condition}").fetchall()
    return int(count)


def off_by(estimate: float, truth: float) -> float:
    """Return the q-error.  Counts below ten rows are taken as ten, because they change no plan."""
    estimate, truth = max(estimate, 10.0), max(truth, 10.0)
    return max(estimate / truth, truth / estimate)


@pytest.mark.parametrize(
    ("condition", "most"),
    [
        ("number = 500", 2),
        ("number = 500 AND line = 2", 1),
        ("number BETWEEN 1000 AND 3000", 1.5),
        ("number IN (5, 700, 9000)", 2),
        ("part = 1", 1.2),
        ("part = 77", 4),
        ("part > 1000", 1.3),
        ("city = 'city 1'", 1.2),
        ("city = 'city 1' AND region = 'region 1'", 1.2),
        ("city = 'city 2' AND region = 'region 1'", 10),
        ("city = 'city 1' OR city = 'city 3'", 1.2),
        ("city IN ('city 1', 'city 2', 'city 400')", 1.2),
        ("city IS NULL", 1.2),
        ("city IS NOT NULL AND NOT region = 'region 1'", 1.2),
        ("city <> 'city 1'", 1.2),
        ("city LIKE 'city 1%'", 1.2),
        ("note LIKE '%special%'", 1.3),
        ("note NOT LIKE 'plain%' AND price < 100", 2),
        ("price BETWEEN 10.5 AND 20", 1.3),
        ("price < 1", 2),
        ("price > 200000", 2),
        ("sent >= DATE '1997-01-01' AND sent < DATE '1998-01-01'", 1.2),
        ("sent < got", 1.2),
        ("sent > got", 1.3),
        ("extract(year FROM sent) = 1996", 1.5),
        ("price * 2 < 50000 AND length(city) = 6", 1.2),
    ],
)
def test_estimates_are_close_to_the_counted_rows(condition: str, most: float) -> None:
    estimate = LeafEstimate(leaf(condition), [NOW], statistics(), None)
    assert off_by(estimate.rows, counted(condition)) <= most, (estimate.rows, counted(condition))


@settings(max_examples=25, deadline=None)
@given(st.integers(-5, 60_005), st.integers(0, 60_000), st.integers(9_000, 11_000), st.integers(0, 2_000))
def test_range_conditions_are_estimated_anywhere_in_the_table(first: int, numbers: int, day: int, days: int) -> None:
    span = f"number BETWEEN {first} AND {first + numbers}"
    condition = f"{span} AND sent BETWEEN DATE '1970-01-01' + {day} AND DATE '1970-01-01' + {day + days}"
    estimate = LeafEstimate(leaf(condition), [NOW], statistics(), None)
    few = 250  # about seven rows of the sample
    assert off_by(max(estimate.rows, few), max(counted(condition), few)) < 3


@pytest.mark.parametrize(
    "condition",
    [
        "price > 'NaN'::numeric",
        "price < 1e60",
        "price < 'Infinity'",
        "number >= '-Infinity'::numeric AND part IN (1, 'Infinity'::numeric)",
        "sent < 'infinity' AND got > TIMESTAMP '-infinity'",
        "city = NULL",
        "city IN (NULL, 'city 1')",
        "number > 'Infinity'::float8",
        "1 = 1 AND NULL",
        "sent + INTERVAL '1 month' > got",
        "sent - got > 3 OR price / (line - line) > 0",
        "note LIKE '%\\' OR note ~ '['",
        "CASE WHEN line = 1 THEN part > 5 END",
        "number > 5 AND number < 3",
    ],
)
def test_every_condition_has_an_estimate(condition: str) -> None:
    for known in (statistics(), None):
        estimate = LeafEstimate(leaf(condition), [NOW], known, None)
        assert 0 <= estimate.rows <= estimate.rows_read <= ROWS + 1


def test_distinct_values_are_estimated_whether_clustered_or_not() -> None:
    for column in LINES.columns:
        known = statistics().column(column.column_id)
        assert known is not None
        assert known.distinct is not None
        most = 3 if column.name == "part" else 1.5  # a sample has few of the many rare values
        assert off_by(known.distinct, counted("true", f"count(DISTINCT {column.name})")) < most, column.name


def test_joins_are_estimated_from_their_keys() -> None:
    few = leaf("city = 'city 3'", "part, number")
    name = next(name for name, position in few.columns if position == 2)
    distinct = LeafEstimate(few, [NOW], statistics(), None).distinct(name)
    assert distinct is not None
    assert off_by(distinct, counted("city = 'city 3'", "count(DISTINCT part)")) < 3
    assert distinct_left(100, 50, 10_000) == pytest.approx(39.4, abs=1)


def test_statistics_of_a_small_table_use_all_rows() -> None:
    gathering = Gathering(rows_of(LINES).layout.columns, frozenset(range(1, 10)), 3)
    gathering.add(rows().slice(0, 1_000).combine_chunks().to_batches()[0], 1.0)
    known = gathering.statistics(LINES, NOW, None)
    for condition, truth in (("number = 3", 4), ("number = 999", 0), ("region = 'region 99'", 0), ("number < 10", 40), ("line = 1", 250)):
        assert round(LeafEstimate(leaf(condition), [NOW], known, None).rows) == truth, condition


def test_defaults_apply_without_statistics() -> None:
    estimate = LeafEstimate(leaf("part = 5 AND price > 3"), [NOW], None, None)
    assert (estimate.rows_read, estimate.is_known) == (ROWS_DEFAULT, False)
    assert estimate.rows == pytest.approx(ROWS_DEFAULT * EQUAL_SHARE * OTHER_SHARE)
    seen = LeafEstimate(leaf("part = 5"), [NOW], None, 70_000)
    assert (seen.rows_read, seen.is_known) == (70_000, True)
    assert seen.rows == pytest.approx(70_000 * EQUAL_SHARE)


def test_analyzing_some_columns_keeps_the_statistics_of_others() -> None:
    gathering = Gathering(rows_of(LINES).layout.columns, frozenset({4}), 3)
    gathering.add(rows().slice(0, 1_000).combine_chunks().to_batches()[0], 1.0)
    known = gathering.statistics(LINES, NOW, statistics())
    before, part, city = statistics().column(3), known.column(3), known.column(4)
    assert before is not None
    assert part is not None
    assert city is not None
    assert part.distinct == before.distinct
    assert city.distinct == len(set(rows()["city"].slice(0, 1_000).drop_null().to_pylist()))


def test_samples_of_several_nodes_are_merged() -> None:
    whole = Gathering(rows_of(LINES).layout.columns, frozenset({1, 4}), 5)
    for node in range(3):
        part = Gathering(rows_of(LINES).layout.columns, frozenset({1, 4}), node)
        part.add(rows().slice(node * 50_000, 30_000 + 10_000 * node).combine_chunks().to_batches()[0], 1.0)
        whole.merge(part.part())
    known = whole.statistics(LINES, NOW, None)
    sample = known.sample_rows
    assert sample is not None
    assert (known.rows, sample.num_rows) == (120_000, 8_192)
    of_last = np.count_nonzero(sample[field_name(1)].to_numpy() >= 25_000) / sample.num_rows
    assert of_last == pytest.approx(50_000 / 120_000, abs=0.03)
    assert known.bounds_of(rows_of(LINES).layout.columns[0]) == (0, 37_499)


def test_long_values_make_the_sample_smaller() -> None:
    chance = np.random.default_rng(5)
    texts: list[Datum] = [chance.bytes(400).hex() for _ in range(6_000)]
    wide = table(8, "t", [("id", INT), ("a", TEXT), ("b", TEXT)], ["id"])
    columns = rows_of(wide).layout.columns
    arrays = [pa.array(range(6_000), pa.int32()), datums_to_arrow(columns[1], texts), datums_to_arrow(columns[2], texts)]
    gathering = Gathering(columns, frozenset({1, 2}), 3)
    gathering.add(pa.RecordBatch.from_arrays(arrays, ["c1", "c2", "c3"]), 1.0)
    known = gathering.statistics(wide, NOW, None)
    assert known.sample_rows is not None
    assert 1_000 < known.sample_rows.num_rows < 6_000
    assert len(known.sample) <= SAMPLE_BYTES
    found = known.column(2)
    assert found is not None
    assert found.width_bytes == 800
