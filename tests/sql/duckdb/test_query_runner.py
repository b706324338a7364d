"""DuckDB computes as PostgreSQL does, reads only its inputs, and can be cancelled."""

import contextlib
import gc
import re
import shutil
import threading
import time
import uuid
import weakref
from collections.abc import Iterator
from types import SimpleNamespace

import duckdb
import numpy as np
import pyarrow as pa
import pytest
import trio
import trio.testing

from dsdb.sql import errors
from dsdb.sql.duckdb.runtime import query_runner
from dsdb.sql.duckdb.runtime.duckdb_errors import DuckdbFaultError
from dsdb.sql.duckdb.runtime.python_functions import MACROS, DuckdbFunctions
from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits, DuckdbRunner

SMALL = DuckdbLimits(memory_bytes_max=64 << 20, exchange_bytes_max=4 << 20, connections=2)


@pytest.fixture(scope="module")
def runner() -> Iterator[DuckdbRunner]:
    with contextlib.closing(DuckdbRunner(SMALL)) as runner:
        yield runner


def run(runner: DuckdbRunner, sql: str, **inputs: pa.Table) -> list[tuple[object, ...]]:
    table = trio.run(runner.run, sql, inputs)
    return list(zip(*(column.to_pylist() for column in table.columns)))


def test_integer_division_truncates(runner: DuckdbRunner) -> None:
    assert run(runner, "SELECT 7 / 2, -7 / 2, 7 / 2e0") == [(3, -3, 3.5)]


@pytest.mark.parametrize("division", ["1 / 0", "1 % 0", "1e0 / 0e0", "1.5 / 0"])
def test_division_by_zero_is_an_error(runner: DuckdbRunner, division: str) -> None:
    with pytest.raises(errors.DivisionByZeroError, match="division by zero"):
        run(runner, f"SELECT {division}")


def test_a_macro_is_defined_with_those_that_it_calls() -> None:
    names = list(MACROS)
    for place, name in enumerate(names):
        assert not set(re.findall(r"\w+", MACROS[name].lower())) & set(names[place + 1 :]), name
    with duckdb.connect(config={"threads": 1}) as root:
        sql = "SELECT HAS_ARRAY_HEADER([1])"
        DuckdbFunctions(root).define_macros(root.cursor(), sql)
        assert root.execute(sql).fetchall() == [(None,)]
        with pytest.raises(duckdb.CatalogException):
            root.execute("SELECT numeric_scale('1')")


def test_the_name_of_an_input_is_kept_within_literals_and_longer_names(runner: DuckdbRunner) -> None:
    sql = """SELECT 't1', 'it''s t1 "', t1.t1_x, "t1".t1_x + t11.y FROM (FROM "t1") AS t1, t11"""
    assert run(runner, sql, t1=pa.table({"t1_x": [1]}), t11=pa.table({"y": [2]})) == [("t1", "it's t1 \"", 1, 3)]


@pytest.mark.parametrize("divisor", [1, 0])
def test_duckdb_keeps_no_input(runner: DuckdbRunner, divisor: int) -> None:
    numbers = pa.table({"x": [1, 2]})
    kept = weakref.ref(numbers)
    with contextlib.suppress(errors.DivisionByZeroError):
        run(runner, f"SELECT x / {divisor} FROM numbers", numbers=numbers)
    del numbers
    gc.collect()
    assert kept() is None
    with pytest.raises(DuckdbFaultError):
        run(runner, "SELECT x FROM numbers")


def test_nulls_sort_as_in_postgres(runner: DuckdbRunner) -> None:
    numbers = pa.table({"x": pa.array([1, None, 2])})
    assert run(runner, "SELECT x FROM input ORDER BY x", input=numbers) == [(1,), (2,), (None,)]
    assert run(runner, "SELECT x FROM input ORDER BY x DESC", input=numbers) == [(None,), (2,), (1,)]


def test_times_are_in_utc_whatever_the_nodes_time_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "America/New_York")
    time.tzset()
    try:
        with contextlib.closing(DuckdbRunner(SMALL)) as runner:
            assert run(runner, "SELECT CAST(TIMESTAMPTZ '2024-01-01 12:00:00+02' AS VARCHAR), current_setting('TimeZone')") == [
                ("2024-01-01 10:00:00+00", "UTC")
            ]
    finally:
        monkeypatch.undo()
        time.tzset()


@pytest.mark.parametrize(("sql", "error"), [("SELECT ln(0)", errors.LogarithmError), ("SELECT sqrt(-1e0)", errors.PowerError)])
def test_float_errors_are_raised_instead_of_returning_nan(runner: DuckdbRunner, sql: str, error: type[errors.SqlError]) -> None:
    with pytest.raises(error):
        run(runner, sql)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT * FROM read_csv('/etc/passwd')",
        "SELECT * FROM '/etc/passwd'",
        "SELECT * FROM secret",
        "SELECT getenv('HOME')",
        "COPY (SELECT 1) TO '/tmp/out'",
        "ATTACH '/tmp/other.db'",
        "INSTALL httpfs",
        "LOAD httpfs",
        "SET threads = 1",
        "CREATE TABLE t (x INT)",
        "SELECT 1; SELECT 2",
        "PRAGMA version",
        "SELEC 1",
    ],
)
def test_a_query_cannot_reach_files_or_settings(runner: DuckdbRunner, sql: str) -> None:
    secret = pa.table({"x": [1]})
    with pytest.raises(DuckdbFaultError):
        run(runner, sql)
    assert run(runner, "SELECT x FROM secret", secret=secret) == [(1,)]


def test_every_connection_is_locked_down(runner: DuckdbRunner) -> None:
    locked = "SELECT current_setting('lock_configuration'), current_setting('enable_external_access'), current_setting('integer_division')"

    async def main() -> list[tuple[object, ...]]:
        found: list[dict[str, object]] = []

        async def one() -> None:
            found.extend((await runner.run(locked, {})).to_pylist())

        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(one)
        return [tuple(row.values()) for row in found]

    assert trio.run(main) == [(True, False, True)] * 4


def test_inputs_are_removed_after_their_query(runner: DuckdbRunner) -> None:
    run(runner, "SELECT * FROM input", input=pa.table({"x": [1]}))
    with pytest.raises(DuckdbFaultError, match="input"):
        run(runner, "SELECT * FROM input")


def test_uuids_are_computed_as_uuids_and_returned_as_bytes(runner: DuckdbRunner) -> None:
    low, high = uuid.UUID(int=5), uuid.UUID(int=2**127 + 5)
    table = pa.table({"u": pa.array([high.bytes, None, low.bytes], pa.binary(16))})
    assert run(runner, "SELECT u, CAST(u AS VARCHAR), typeof(u) FROM input ORDER BY u", input=table) == [
        (low.bytes, str(low), "UUID"),
        (high.bytes, str(high), "UUID"),
        (None, None, "UUID"),
    ]


def test_a_cancelled_query_stops_and_its_connection_stays_usable() -> None:
    endless = "SELECT count(*) FROM range(1000000000) a, range(1000) b WHERE hash(a.range, b.range) = 8"

    async def main() -> None:
        limits = DuckdbLimits(memory_bytes_max=64 << 20, connections=1)
        with contextlib.closing(DuckdbRunner(limits)) as runner:
            for delay_seconds in (0, 0.002, 0.2):
                with trio.move_on_after(delay_seconds) as scope:
                    await runner.run(endless, {})
                assert scope.cancelled_caught
                with trio.fail_after(30):
                    assert (await runner.run("SELECT 1 AS x", {})).to_pylist() == [{"x": 1}]

    started = time.monotonic()
    trio.run(main)
    assert time.monotonic() - started < 60


def test_the_first_queries_open_one_database_and_wait_for_its_connections() -> None:
    async def main(runner: DuckdbRunner) -> list[int]:
        answers: list[int] = []

        async def one(number: int) -> None:
            answers.append((await runner.run(f"SELECT {number} AS x", {})).column("x")[0].as_py())

        async with trio.open_nursery() as nursery:
            for number in range(9):
                nursery.start_soon(one, number)
        return sorted(answers)

    with contextlib.closing(DuckdbRunner(SMALL)) as runner:
        assert runner._database is None
        assert trio.run(main, runner) == list(range(9))


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT repeat('x', 1000) || range FROM range(1000000) ORDER BY 1 DESC LIMIT 900000",
        "SELECT repeat('x', 1000) || range FROM range(100000)",
    ],
)
def test_a_query_that_exceeds_its_memory_and_the_disk_fails(runner: DuckdbRunner, sql: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=20 << 30, free=0))
    with pytest.raises(errors.DiskFullError):
        run(runner, sql)
    assert run(runner, "SELECT 1") == [(1,)]


@pytest.mark.long
def test_the_limit_of_duckdbs_files_follows_the_free_space(monkeypatch: pytest.MonkeyPatch) -> None:
    spilling = "SELECT count(*) FROM (SELECT DISTINCT md5(range::text) FROM range(3000000))"
    with contextlib.closing(DuckdbRunner(DuckdbLimits(memory_bytes_max=128 << 20, threads=1))) as runner:
        for _ in range(2):
            with monkeypatch.context() as patch:
                patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=20 << 30, free=65 << 20))
                with pytest.raises(errors.DiskFullError, match="No space left"):
                    run(runner, spilling)
            assert run(runner, spilling) == [(3_000_000,)]


def test_inputs_that_exceed_their_limit_are_refused(runner: DuckdbRunner) -> None:
    with pytest.raises(errors.OutOfMemoryError, match="gateway"):
        run(runner, "SELECT count(*) FROM input", input=pa.table({"x": pa.array(range(1_000_000), pa.int64())}))


@pytest.mark.parametrize(
    ("sql", "error", "message"),
    [
        ("SELECT CAST(2147483647 AS INT) + CAST(1 AS INT)", errors.NumericOutOfRangeError, "integer out of range"),
        ("SELECT CAST(300000 AS SMALLINT)", errors.NumericOutOfRangeError, "smallint out of range"),
        ("SELECT 9223372036854775807 + 1", errors.NumericOutOfRangeError, "bigint out of range"),
        ("SELECT CAST('99999999999' AS INT)", errors.NumericOutOfRangeError, 'value "99999999999" is out of range for type integer'),
        ("SELECT CAST('x' AS INT)", errors.InvalidTextError, 'invalid input syntax for type integer: "x"'),
        ("SELECT CAST('x' AS UUID)", errors.InvalidTextError, 'invalid input syntax for type uuid: "x"'),
        ("SELECT CAST(12345 AS DECIMAL(4,2))", errors.NumericOutOfRangeError, "numeric field overflow"),
        ("SELECT CAST('x' AS DATE)", errors.InvalidDatetimeError, 'invalid input syntax for type date: "x"'),
        ("SELECT CAST('2020-13-01' AS DATE)", errors.DatetimeOverflowError, 'date/time field value out of range: "2020-13-01"'),
        ("SELECT (SELECT range FROM range(2))", errors.CardinalityViolationError, "more than one row returned by a subquery"),
        ("SELECT regexp_matches('a', '(')", errors.InvalidRegularExpressionError, "invalid regular expression"),
        ("SELECT error('[22001] value too long')", errors.StringTruncationError, "^value too long$"),
        ("SELECT 1 LIMIT -1", errors.InvalidLimitError, "must not be negative"),
    ],
)
def test_duckdb_errors_become_sql_errors(runner: DuckdbRunner, sql: str, error: type[Exception], message: str) -> None:
    with pytest.raises(error, match=message):
        run(runner, sql)


@pytest.mark.parametrize(
    ("value", "error", "message"),
    [
        ("1 / (range - 150000)", errors.DivisionByZeroError, "^division by zero$"),
        ("CAST(range - 117233 AS SMALLINT)", errors.NumericOutOfRangeError, "smallint out of range"),
        ("CAST(CASE WHEN range = 150000 THEN 'x' ELSE '1' END AS INT)", errors.InvalidTextError, 'type integer: "x"'),
        ("CASE WHEN range = 150000 THEN error('[22001] value too long') ELSE '' END", errors.StringTruncationError, "^value too long$"),
    ],
)
def test_errors_after_many_rows_become_the_same_sql_errors(runner: DuckdbRunner, value: str, error: type[Exception], message: str) -> None:
    with pytest.raises(error, match=message):
        run(runner, f"SELECT {value} FROM range(84466, 160000)")
    assert run(runner, "SELECT 1") == [(1,)]


def test_an_empty_result_keeps_its_types(runner: DuckdbRunner) -> None:
    table = trio.run(runner.run, "SELECT x, CAST(x AS DOUBLE) AS y FROM input WHERE false", {"input": pa.table({"x": [1]})})
    assert table.num_rows == 0
    assert table.schema.types == [pa.int64(), pa.float64()]


@pytest.mark.long
def test_a_query_that_ignores_cancellation_does_not_block_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.sql.duckdb.runtime.query_runner.ABANDON_SECONDS", 0.1)
    read_all, has_begun, may_end = query_runner._read_all, threading.Event(), threading.Event()

    def stubborn(*arguments):
        """Act as one long call of a function, during which DuckDB does not check for interrupts."""
        if not has_begun.is_set():
            has_begun.set()
            may_end.wait(60)
        return read_all(*arguments)

    async def main(runner: DuckdbRunner) -> None:
        monkeypatch.setattr(query_runner, "_read_all", stubborn)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(runner.run, "SELECT 1", {})
            await trio.to_thread.run_sync(has_begun.wait, 60)
            nursery.cancel_scope.cancel()
        assert len(runner._abandoned) == 1
        assert (await runner.run("SELECT 1 AS a", {})).to_pylist() == [{"a": 1}]
        may_end.set()
        for _ in range(600):
            await trio.sleep(0.05)
            if not runner._abandoned:
                return
        raise AssertionError("the threads do not come back")

    with contextlib.closing(DuckdbRunner(SMALL)) as runner:
        trio.run(main, runner)


async def break_database(runner: DuckdbRunner) -> None:
    """Cause an internal error of DuckDB by invalid UTF-8.  After that, its database refuses every query."""
    offsets, data = pa.py_buffer(np.array([0, 2], np.int32).tobytes()), pa.py_buffer(b"\xff\xfe")
    broken = pa.table({"x": pa.Array.from_buffers(pa.string(), 1, [None, offsets, data])})
    with pytest.raises(DuckdbFaultError, match="INTERNAL"):
        await runner.run("SELECT upper(x) FROM broken", {"broken": broken})


def test_a_query_is_repeated_if_another_closes_the_broken_database_under_it(runner: DuckdbRunner) -> None:
    found: list[pa.Table] = []

    async def waits_for_a_thread() -> None:
        found.append(await runner.run("SELECT x + 1 AS y FROM input", {"input": pa.table({"x": [1]})}))

    async def main() -> None:
        await runner.run("SELECT 1", {})
        threads, runner._threads = runner._threads, trio.CapacityLimiter(1)
        held = runner._threads
        async with trio.open_nursery() as nursery, held:
            # This query has its connection, but gets no thread until the database is closed.
            nursery.start_soon(waits_for_a_thread)
            await trio.testing.wait_all_tasks_blocked()
            assert held.statistics().tasks_waiting == 1
            runner._threads = threads
            await break_database(runner)

    trio.run(main)
    assert [table.to_pylist() for table in found] == [[{"y": 2}]]


def test_an_internal_duckdb_error_fails_only_its_own_query(runner: DuckdbRunner) -> None:
    counted: list[int] = []

    async def main() -> None:
        async def break_it() -> None:
            await break_database(runner)

        async def count() -> None:
            counted.append((await runner.run("SELECT count(*) AS n FROM range(3000000) WHERE range % 7 = 0", {})).to_pylist()[0]["n"])

        async with trio.open_nursery() as nursery:
            for work in (count, count, break_it, count):
                nursery.start_soon(work)
        for _ in range(8):
            await count()

    trio.run(main)
    assert counted == [428_572] * 11
