"""generate_series of any length takes little memory, in FROM and in a SELECT list, and returns PostgreSQL's rows."""

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.sequences.client import Sequences

ROWS = 20_000_000
GROWTH_BYTES_MAX = 400 << 20
"""As lists the series took more than 1.4 GB."""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE numbers (n INT PRIMARY KEY)")
        opened.execute("INSERT INTO numbers VALUES (1), (2), (3)")
        yield opened


def resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096


@pytest.mark.skipif(not Path("/proc/self/statm").exists(), reason="memory is read as Linux tells it")
@pytest.mark.parametrize(
    "query",
    [
        f"SELECT count(*) FROM generate_series(1, {ROWS})",
        f"SELECT count(*) FROM (SELECT generate_series(1, {ROWS})) AS s",
        f"SELECT count(*) FROM (SELECT n, generate_series(1, {ROWS}) FROM numbers WHERE n = 1) AS s",
    ],
)
def test_a_long_series_takes_little_memory(connection: Connection, query: str) -> None:
    before = most = resident_bytes()
    is_done = threading.Event()

    def watch() -> None:
        nonlocal most
        while not is_done.wait(0.02):
            most = max(most, resident_bytes())

    watching = threading.Thread(target=watch)
    watching.start()
    try:
        assert connection.execute(query).fetchone() == (ROWS,)
    finally:
        is_done.set()
        watching.join()
    assert most - before < GROWTH_BYTES_MAX


@pytest.mark.parametrize(
    ("query", "rows"),
    [
        ("SELECT * FROM generate_series(3, 1, -1) WITH ORDINALITY AS s(value, place)", [(3, 1), (2, 2), (1, 3)]),
        ("SELECT n, generate_series(1, n) FROM numbers WHERE n > 1", [(2, 1), (2, 2), (3, 1), (3, 2), (3, 3)]),
        ("SELECT generate_series(1, 3), generate_series(5, 6)", [(1, 5), (2, 6), (3, None)]),
        ("SELECT generate_series(1, 0), generate_series(1, 0)", []),
        ("SELECT n, generate_series(1, NULL) FROM numbers", []),
        ("SELECT generate_series(1, 3) WHERE false", []),
        (
            "SELECT generate_series(9223372036854775806, 9223372036854775807), n FROM numbers WHERE n < 2",
            [(9223372036854775806, 1), (9223372036854775807, 1)],
        ),
        ("SELECT count(*), max(s) FROM (SELECT n, generate_series(1, 2500) AS s FROM numbers) AS t", [(7500, 2500)]),
    ],
)
def test_several_series_advance_together_and_are_exact(connection: Connection, query: str, rows: list[tuple[object, ...]]) -> None:
    assert connection.execute(query).fetchall() == rows


@pytest.mark.parametrize(
    "query",
    ["SELECT generate_series(1, 5, n - 1) FROM numbers", "SELECT * FROM generate_series(1, 5, (SELECT n - 1 FROM numbers WHERE n = 1))"],
)
def test_a_step_of_zero_is_refused_also_if_computed(connection: Connection, query: str) -> None:
    with pytest.raises(dsdb.DataError, match="step size cannot equal zero"):
        connection.execute(query).fetchall()


@pytest.mark.parametrize(("count", "is_in_duckdb"), [(3, False), (50_000, True)])
def test_only_long_sets_go_to_duckdb(connection: Connection, count: int, is_in_duckdb: bool) -> None:
    for source, value in (("generate_series(1, ?)", count), ("unnest(?::int[])", list(range(count)))):
        [(first,), *_] = connection.execute(f"EXPLAIN ANALYZE SELECT count(*) FROM {source}", [value]).fetchall()
        assert ("Engine" in first) is is_in_duckdb


@pytest.mark.parametrize("value", ["nextval('s')", "0 + nextval('s')"])
def test_many_rows_take_their_numbers_with_few_transactions(value: str, monkeypatch: pytest.MonkeyPatch) -> None:
    requests, take = [], Sequences.take
    monkeypatch.setattr(Sequences, "take", lambda *arguments: requests.append(arguments) or take(*arguments))
    with dsdb.connect(autocommit=True) as own:
        own.execute("CREATE SEQUENCE s; CREATE TABLE t (n BIGINT PRIMARY KEY, g INT)")
        own.execute(f"INSERT INTO t SELECT {value}, g FROM generate_series(1, 5000) AS g")
        assert own.execute("SELECT count(*), currval('s') FROM t WHERE n = g").fetchall() == [(5000, 5000)]
    assert len(requests) < 30
