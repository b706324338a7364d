"""Queries reach DuckDB through its private methods, or through the public ones if a release has changed those."""

import contextlib
import gc
import weakref
from collections.abc import Iterator
from typing import Any

import duckdb
import pyarrow as pa
import pytest
import trio

from dsdb.sql.duckdb.runtime import submission
from dsdb.sql.duckdb.runtime.duckdb_errors import DuckdbFaultError
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import DivisionByZeroError


class OtherRelease:
    """A connection with some other attributes."""

    def __init__(self, connection: duckdb.DuckDBPyConnection, changed: dict[str, object]) -> None:
        self._connection, self._changed = connection, changed

    def __getattr__(self, name: str) -> object:
        found = self._changed.get(name, getattr(self._connection, name))
        if found is None:
            raise AttributeError(name)
        return found


def test_the_installed_release_has_the_private_methods(caplog: pytest.LogCaptureFixture) -> None:
    with duckdb.connect(config={"threads": 1}) as connection:
        assert submission.choose_submit(connection) is submission._submit_privately
    assert not caplog.records


@pytest.mark.parametrize(
    "changed",
    [
        {"_register_source": None},
        {"_bind": None},
        {"_submit": None},
        {"_submit": lambda text: None},
        {"_bind": lambda text: ()},
        {"_bind": lambda text: (["BIGINT"], ["k"])},
    ],
)
def test_another_release_gets_the_public_methods(caplog: pytest.LogCaptureFixture, changed: dict[str, object]) -> None:
    with duckdb.connect(config={"threads": 1}) as connection:
        other: Any = OtherRelease(connection, changed)
        with submission.choose_submit(other)(other, "SELECT k * 2 AS n FROM t", {"t": pa.table({"k": [4]})}) as query:
            assert list(map(str, query.types())) == ["BIGINT"]
            assert query.reader(10).read_all().to_pylist() == [{"n": 8}]
    assert "private methods of DuckDB" in caplog.text


@pytest.fixture(params=[submission._submit_privately, submission._submit_publicly])
def runner(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[DuckdbRunner]:
    with contextlib.closing(DuckdbRunner()) as runner:
        # The database may be one that other tests have used (`tests.kept_databases`).
        monkeypatch.setattr(trio.run(runner._open_database), "_submit", request.param)
        yield runner


def test_both_ways_give_rows_and_errors_and_keep_no_input(runner: DuckdbRunner) -> None:
    numbers = pa.table({"x": [1, 2]})
    kept = weakref.ref(numbers)
    assert trio.run(runner.run, "SELECT 6 / x AS n FROM t ORDER BY x", {"t": numbers}).to_pydict() == {"n": [6, 3]}
    with pytest.raises(DivisionByZeroError):
        trio.run(runner.run, "SELECT 6 / (x - 1) FROM t", {"t": numbers})
    del numbers
    gc.collect()
    assert kept() is None
    for sql in ("SELECT x FROM t", "SELECT 1; SELECT 2", "CREATE TABLE t (x INT)"):
        with pytest.raises(DuckdbFaultError):
            trio.run(runner.run, sql, {})


def test_a_text_is_parsed_for_its_check_at_most_once() -> None:
    with duckdb.connect(config={"threads": 1}) as connection:
        parsed = list[str]()

        def noting(sql: str) -> list[duckdb.Statement]:
            parsed.append(sql)
            return connection.extract_statements(sql)

        other: Any = OtherRelease(connection, {"extract_statements": noting})
        shared, written = "WITH parsed_once AS (SELECT 2) FROM parsed_once", "WITH w AS (SELECT 1) INSERT INTO t FROM w"
        for sql in ("SELECT 2", shared, shared):
            with submission._submit_privately(other, sql, {}) as query:
                assert query.reader(10).read_all().column(0).to_pylist() == [2]
        for _ in range(2):
            with pytest.raises(DuckdbFaultError), submission._submit_privately(other, written, {}):
                pass
        assert parsed == [shared, written, written]
