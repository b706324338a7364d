"""DuckDB decides about averages and quotients without Python, except near ties and for the rows of the result.

The digits themselves are compared with PostgreSQL in `tests.differential.near_ties`.
"""

from collections import Counter
from collections.abc import Sequence
from decimal import Decimal
from functools import partial

import pyarrow as pa
import pytest
import trio

from dsdb.sql.duckdb.runtime import python_functions, scaled_columns
from dsdb.sql.duckdb.scaled_arrays import likely_form
from dsdb.sql.errors import DivisionByZeroError
from dsdb.sql.execute.duckdb_queries import scaled_scans
from dsdb.sql.functions.decimals import decimal_of
from dsdb.sql.functions.python_udfs import PythonUdf
from dsdb.sql.plan.runs.scaled_decimals import with_scaled_columns
from dsdb.sql.plan.runs.stages import gateway_sql
from dsdb.sql.plan.strategy import Distribute
from dsdb.sql.table.table_rows import Row, primary_key, rows_of
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import INT, NUMERIC
from tests.seeds import long_cases
from tests.sql.select_session import FixedCatalog, SelectSession, table

ROWS, GROUPS = 600, 200
TABLE = table(9, "t", [("id", INT), ("g", INT), ("x", INT), ("d", decimal_of(9, 2)), ("n", NUMERIC)], ["id"])
MEANS = "SELECT g, avg(x) AS a, sum(d) / sum(x) AS q FROM t GROUP BY g"


def run(query: str, *, is_local: bool = True, distribute: Distribute = Distribute.AUTO) -> tuple[list[Row], str]:
    """Return the rows of a query over the table, and its SQL for one node."""

    async def main() -> tuple[list[Row], str]:
        async with SelectSession(has_all=is_local, distribute=distribute) as session:
            session.catalog, txn = FixedCatalog(TABLE), session.store.begin()
            for at in range(ROWS):
                row = [at, at % GROUPS, at * at % 997 + 1, Decimal(at * 7919 % 10007).scaleb(-2), Decimal(at).scaleb(-(at % 3))]
                txn.insert(primary_key(TABLE, row[:1]), rows_of(TABLE).value(row))
            await txn.commit()
            plan, rows = await session.result(query)
            plan = plan.plain or plan
            return rows, gateway_sql(plan, ()) if plan.gateway else ""

    return trio.run(main)


@pytest.fixture
def python_rows(monkeypatch: pytest.MonkeyPatch) -> Counter[PythonUdf]:
    """Count the rows with values that each Python function gets."""
    counts, on_arrays = Counter[PythonUdf](), python_functions._on_arrays

    def counted(function: PythonUdf, columns: Sequence[pa.ChunkedArray]) -> pa.Array:
        counts[function] += len(columns[0]) - columns[0].null_count
        return on_arrays(function, columns)

    monkeypatch.setattr(python_functions, "_on_arrays", counted)
    return counts


@pytest.mark.parametrize(
    ("query", "rows_max"),
    [
        ("SELECT count(*) FROM (SELECT x > 1.3 * avg(x) OVER (PARTITION BY g) + 0.001 AS is_high FROM t) m WHERE is_high", 0),
        ("SELECT max(z) FROM (SELECT (x - avg(x) OVER w) / stddev(x) OVER w AS z FROM t WINDOW w AS (PARTITION BY g)) m", 0),
        ("SELECT count(*) FROM (SELECT x, avg(x) OVER (PARTITION BY id) AS a FROM t) m WHERE x >= a", 0),
        ("SELECT g FROM t GROUP BY g HAVING stddev(x) > 0.5 * avg(d)", 0),
        ("SELECT round(100 * avg(d) / avg(x), 2), avg(x)::int FROM t GROUP BY g", 0),
        ("SELECT g FROM t GROUP BY g HAVING sum(CASE WHEN x > 9 THEN d END) / sum(x) > 0.1", 0),
        (f"SELECT count(*) FROM t JOIN ({MEANS}) m USING (g) WHERE CASE WHEN a > 0 THEN abs(x - a) / a END > 0.1001", 0),
        (f"WITH m AS ({MEANS}) SELECT count(*) FROM m LEFT JOIN m n ON n.g = m.g + 1 WHERE coalesce(m.q / nullif(n.q, 0), 0) > 1.1", 0),
        ("SELECT count(*) FROM t WHERE d < (SELECT 0.2 * avg(d) FROM t s WHERE s.g = t.g)", 0),
        ("SELECT g, avg(x) FROM t GROUP BY g ORDER BY count(*), g LIMIT 5", 5),
        ("SELECT g FROM t GROUP BY g ORDER BY count(*), avg(d) DESC LIMIT 5", 10),
        (f"SELECT max(q) FROM ({MEANS}) m", 3),
        (f"SELECT g, a FROM ({MEANS}) m WHERE a::float8 / (g + 1) > 100", 10),
    ],
)
def test_python_gets_only_ties_and_results(query: str, rows_max: int, python_rows: Counter[PythonUdf]) -> None:
    rows, _ = run(query)
    assert rows
    assert python_rows.total() <= rows_max


def test_split_aggregates_are_estimated_too(python_rows: Counter[PythonUdf]) -> None:
    query = "SELECT g FROM t GROUP BY g HAVING stddev(x) > 0.5 * avg(d) AND avg(x) > 500.1 ORDER BY g"
    assert run(query, is_local=False)[0] == run(query)[0] != []
    assert not python_rows.total()


def test_an_exchange_passes_the_leaves_of_an_average(python_rows: Counter[PythonUdf]) -> None:
    query = f"WITH m AS ({MEANS}) SELECT count(*) FROM m JOIN m n ON n.g = m.g + 1 WHERE m.q / nullif(n.a, 0) > 0.0001"
    assert run(query, is_local=False, distribute=Distribute.ALWAYS)[0] == run(query)[0] != [(0,)]
    assert not python_rows.total()


def test_a_stage_computes_digits_only_for_the_rows_within_its_limit(python_rows: Counter[PythonUdf]) -> None:
    query = f"WITH m AS ({MEANS}) SELECT m.g, m.q FROM m JOIN m n ON n.g = m.g + 1 ORDER BY m.q - n.a, 1 LIMIT 3"
    assert run(query, is_local=False, distribute=Distribute.ALWAYS)[0] == run(query)[0]
    assert python_rows.total() < GROUPS / 2


@pytest.mark.parametrize("order", ["g DESC", "g DESC, 2"])
def test_a_row_beyond_the_limit_still_raises_its_error(order: str) -> None:
    with pytest.raises(DivisionByZeroError):
        run(f"SELECT g, avg(x) / g FROM t GROUP BY g ORDER BY {order} LIMIT 1")


@pytest.mark.parametrize("condition", ["m.a = n.a", "m.a < n.a"])
def test_a_comparison_that_joins_keeps_its_sides_apart(condition: str) -> None:
    _, sql = run(f"WITH m AS ({MEANS}) SELECT count(*) FROM m JOIN m n ON {condition}")
    assert sql.count("numeric_key(") == 2
    assert "leaf_" not in sql


def test_only_windows_over_whole_partitions_become_joins() -> None:
    rows, sql = run("SELECT id, count(*) OVER (PARTITION BY nullif(g, 0)), max(id) OVER () FROM t ORDER BY id LIMIT 2")
    assert rows == [(0, 3, ROWS - 1), (1, 3, ROWS - 1)]
    assert " OVER " not in sql
    assert " OVER " in run("SELECT count(*) OVER (PARTITION BY g ORDER BY id) FROM t")[1]


@pytest.mark.parametrize("centred", ["x - avg(x) OVER w", "d - 1.5 * avg(d) OVER w"])
def test_a_partition_divides_once_for_all_its_rows(centred: str, python_rows: Counter[PythonUdf]) -> None:
    values = f"SELECT id, {centred} AS v FROM t WINDOW w AS (PARTITION BY g) ORDER BY id"
    rows, sql = run(values.replace(centred, f"({centred})::float8"))
    assert not python_rows.total()
    assert rows == [(number, float(str(value))) for number, value in run(values)[0]]
    assert "quotient_split(" in sql
    assert "quotient_nearest(" not in sql


@pytest.mark.parametrize(
    "query",
    [
        "SELECT g % 3, sum(n * 1.5), max(n), avg(n) FROM t WHERE id < 200 AND n > 2 GROUP BY 1 ORDER BY 1",
        "SELECT sum(CASE WHEN x > 500 THEN n ELSE 0 END) FROM t",
        "SELECT g, sum(coalesce(n, d)) FROM t GROUP BY g ORDER BY g",
        "SELECT sum(round(n * 1.19, 2)) FROM t",
        "SELECT max(n::float8) FROM t",
        "SELECT id, n FROM t ORDER BY n DESC, id LIMIT 5",
        "SELECT id, rank() OVER (PARTITION BY g ORDER BY n DESC) FROM t ORDER BY id",
        "SELECT id, count(*) OVER (PARTITION BY n ORDER BY id) FROM t ORDER BY id",
        "SELECT id, sum(n) OVER (ORDER BY n RANGE 0.05 PRECEDING) FROM t ORDER BY id",
        "SELECT count(DISTINCT n) FROM t",
        "SELECT count(DISTINCT n), sum(DISTINCT n) FROM t WHERE id % 3 = 0",
    ],
)
def test_plain_columns_keep_their_scales_as_numbers(query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    expected, found = run(query)[0], list[object]()
    monkeypatch.setattr(scaled_scans, "SCALED_ROWS_MIN", 1)
    monkeypatch.setattr(scaled_scans, "with_scaled_columns", lambda *given: found.append(given[1]) or with_scaled_columns(*given))
    assert str(run(query)[0]) == str(expected)
    assert len(found) == 1


@pytest.mark.parametrize(
    ("test", "count"),
    [
        ("n IN (3, 0.40, 0.05)", 3),
        ("n NOT IN (3, d * 0)", ROWS - 2),
        ("n = ANY (ARRAY[3, 0.4])", 2),
        ("n <> ALL (ARRAY[3, 0.4])", ROWS - 2),
    ],
)
def test_a_list_is_compared_with_the_numbers(test: str, count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    found = list[object]()
    monkeypatch.setattr(scaled_scans, "SCALED_ROWS_MIN", 1)
    monkeypatch.setattr(scaled_scans, "with_scaled_columns", lambda *given: found.append(given[1]) or with_scaled_columns(*given))
    assert run(f"SELECT count(*) FROM t WHERE {test}")[0] == [(count,)]
    assert len(found) == 1


@pytest.mark.parametrize("test", ["EXISTS", "NOT EXISTS"])
def test_a_sub_query_compares_the_numbers_of_outer_columns(test: str, monkeypatch: pytest.MonkeyPatch) -> None:
    query = f"SELECT sum(id) FROM t a WHERE {test} (SELECT FROM t b WHERE b.n = a.n * 10)"
    expected, found = run(query)[0], list[dict]()
    monkeypatch.setattr(scaled_scans, "SCALED_ROWS_MIN", 1)
    monkeypatch.setattr(scaled_scans, "with_scaled_columns", lambda *given: found.append(given[1]) or with_scaled_columns(*given))
    assert run(query)[0] == expected
    assert [len(forms) for forms in found] == [2]


def test_the_numbers_of_an_array_are_read_once_and_within_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    read, part_of = list[int](), scaled_columns.part_of
    monkeypatch.setattr(scaled_columns, "part_of", lambda texts: read.append(len(texts)) or part_of(texts))
    column = pa.chunked_array([["1.5", None], ["-20.25"]])

    async def main(bytes_max: int) -> None:
        cache = scaled_columns.ScaledColumns(bytes_max)
        for _ in range(2):
            found = await cache.of(column, is_kept=True)
            assert found is not None
            assert found.values.to_pylist() == [Decimal("1.50"), None, Decimal("-20.25")]
        for texts in (["NaN"], ["1" * 16], ["100000000", "0.00000001"]):
            assert await cache.of(pa.chunked_array([[text] for text in texts]), is_kept=False) is None

    trio.run(main, 1 << 20)
    assert read.count(2) == 1
    trio.run(main, 0)
    assert read.count(2) == 3


@pytest.mark.parametrize(
    ("texts", "fits"),
    [
        (["1.50", "9999999.99"], True),
        (["1.50", None], True),
        (["10000000.00"], False),
        (["1.5"], False),
        (["1.505"], False),
        (["NaN"], False),
    ],
)
def test_a_column_gets_the_form_of_its_sample_only_if_all_values_fit(texts: list[str | None], fits: bool) -> None:
    form = likely_form(pa.array(["20.25", None]))
    column = pa.chunked_array([[text] for text in texts], pa.string())
    found = trio.run(lambda: scaled_columns.ScaledColumns(1 << 20).of(column, is_kept=True, form=form))
    assert (found and found.values.to_pylist()) == ([text and Decimal(text) for text in texts] if fits else None)


def test_a_changed_column_reads_only_its_new_arrays(monkeypatch: pytest.MonkeyPatch) -> None:
    read, part_of = list[int](), scaled_columns.part_of
    monkeypatch.setattr(scaled_columns, "part_of", lambda texts: read.append(len(texts)) or part_of(texts))
    cache, kept = scaled_columns.ScaledColumns(1 << 20), pa.array(["1.5", "2.5"])
    for text in ("3.5", "4.125", "12345678901"):
        found = trio.run(partial(cache.of, pa.chunked_array([kept, pa.array([text])]), is_kept=True))
        assert found is not None
        assert found.values.to_pylist() == [Decimal("1.5"), Decimal("2.5"), Decimal(text)]
    assert read == [2, 1, 1, 1]


def test_an_array_of_nulls_has_no_bytes_and_is_cached_too() -> None:
    column = pa.chunked_array([pa.array([None, None], pa.string()), pa.array(["1.5"])])
    found = trio.run(lambda: scaled_columns.ScaledColumns(1 << 20).of(column, is_kept=True))
    assert found is not None
    assert found.values.to_pylist() == [None, None, Decimal("1.5")]


def test_the_empty_text_of_a_dictionary_is_no_number() -> None:
    column = pa.chunked_array([pa.DictionaryArray.from_arrays([1, None], ["", "1.5"])])
    found = trio.run(lambda: scaled_columns.ScaledColumns(1 << 20).of(column, is_kept=True))
    assert found is not None
    assert found.values.to_pylist() == [Decimal("1.5"), None]


def test_each_step_of_a_recursion_has_its_own_partitions_and_candidates() -> None:
    start = "SELECT 0 AS k, x::bigint AS v FROM t WHERE id < 3"  # 1, 2, 5
    rows, _ = run(f"WITH RECURSIVE r AS ({start} UNION ALL SELECT k + 1, (sum(v) OVER ())::bigint FROM r WHERE k < 2) SELECT max(v) FROM r")
    assert rows == [(24,)]
    step = "(SELECT k + 1, v + 1 FROM r WHERE k < 3 ORDER BY v / 3.0 DESC LIMIT 2)"
    assert run(f"WITH RECURSIVE r AS ({start} UNION ALL {step}) SELECT count(*), max(v) FROM r")[0] == [(9, 8)]


@pytest.mark.parametrize("divisor", ["-8", "0.04", *long_cases("2", "100.0", "1024", "0.5", "10000")])
@pytest.mark.parametrize("dividend", ["x", "(x - 500) * 70000", "d", "d * x * x", "(d * (x % 2) * 0.0001)::numeric(7,6)"])
def test_a_sum_of_exact_quotients_divides_no_row(python_rows: Counter[PythonUdf], dividend: str, divisor: str) -> None:
    divided = f"({dividend})::numeric / {divisor}"
    expected = dict[object, Decimal]()
    for group, value in run(f"SELECT g, {divided} FROM t WHERE id > 300")[0]:
        assert isinstance(value, Decimal)
        expected[group] = EXACT.add(expected.get(group, 0), value)
    python_rows.clear()
    for is_local in (True, False):
        rows, sql = run(f"SELECT g, sum({divided}) FILTER (WHERE id > 300) FROM t GROUP BY g", is_local=is_local)
        assert {group: str(total) for group, total in rows} == {group: str(total) for group, total in expected.items()}
        # The largest values of so wide a type would have rounded quotients.
        assert "x * x" in dividend or ("quotient" not in sql and not python_rows.total())
