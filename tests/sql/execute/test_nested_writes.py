"""Writes with sub-queries, MERGE and writes in WITH on a real node: beside other sessions, and with more rows than a write buffer holds."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

import dsdb
from dsdb.driver.connection import Connection

THREADS, ROUNDS = 3, 5


@pytest.fixture(scope="module")
def database() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        yield connection


def at_once(database: Connection, work: Callable[[Connection], Any]) -> list[Any]:
    """Do some work ROUNDS times in each of several sessions, and return all results."""

    def run(_: int) -> list[Any]:
        with database.clone() as connection:
            return [work(connection) for _ in range(ROUNDS)]

    with ThreadPoolExecutor(THREADS) as pool:
        return [result for results in pool.map(run, range(THREADS)) for result in results]


def test_a_queue_gives_each_job_to_one_worker(database: Connection) -> None:
    database.execute("CREATE TABLE jobs (id INT PRIMARY KEY, is_taken BOOL)")
    database.execute("INSERT INTO jobs SELECT g, false FROM generate_series(1, 40) AS g")
    first = "SELECT id FROM jobs WHERE NOT is_taken ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"

    def take(connection: Connection) -> Any:
        with connection.transaction():
            return connection.execute(f"UPDATE jobs SET is_taken = true WHERE id = ({first}) RETURNING id").fetchone()

    taken = at_once(database, take)
    assert sorted(taken) == database.execute("SELECT id FROM jobs WHERE is_taken ORDER BY id").fetchall()
    assert len(taken) == THREADS * ROUNDS


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("{joined} FOR UPDATE OF t SKIP LOCKED FOR SHARE OF o", "55P03"),
        ("{joined} FOR UPDATE OF t NOWAIT FOR SHARE OF o SKIP LOCKED", [(2,)]),
        ("{joined} FOR UPDATE FOR UPDATE OF o SKIP LOCKED", [(2,)]),
        ("SELECT * FROM (SELECT id FROM owners ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) AS free FOR UPDATE", [(2,)]),
    ],
)
def test_each_table_waits_as_its_own_locking_clause_says(database: Connection, query: str, expected: object) -> None:
    for table in ("tasks", "owners"):
        database.execute(f"CREATE TABLE IF NOT EXISTS {table} (id INT PRIMARY KEY)")
        database.execute(f"INSERT INTO {table} VALUES (1), (2) ON CONFLICT DO NOTHING")
    with database.clone() as holder, database.clone() as other, holder.transaction():
        holder.execute("SELECT * FROM owners WHERE id = 1 FOR UPDATE")
        other.execute("SET lock_timeout = '50ms'")
        other.execute("BEGIN")
        try:
            found: object = other.execute(query.format(joined="SELECT t.id FROM tasks t JOIN owners o USING (id)")).fetchall()
        except dsdb.Error as error:
            found = error.sqlstate
        other.execute("ROLLBACK")
    assert found == expected


def test_concurrent_merges_insert_a_row_once_and_then_update_it(database: Connection) -> None:
    database.execute("CREATE TABLE counters (id INT PRIMARY KEY, n INT)")
    merge = """MERGE INTO counters USING (SELECT ?::INT AS k) AS given ON id = k
               WHEN MATCHED THEN UPDATE SET n = n + 1 WHEN NOT MATCHED THEN INSERT VALUES (k, 1)"""
    assert at_once(database, lambda connection: connection.execute(merge, [7]).rowcount) == [1] * THREADS * ROUNDS
    assert database.execute("SELECT * FROM counters").fetchall() == [(7, THREADS * ROUNDS)]


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_a_statement_does_not_read_the_writes_that_it_has_flushed(database: Connection, executor: str) -> None:
    with database.clone() as connection:
        connection.execute(f"SET executor = {executor}; CREATE TABLE wide_{executor} (id INT PRIMARY KEY, body TEXT)")
        connection.execute(f"INSERT INTO wide_{executor} SELECT g, '' FROM generate_series(1, 5000) AS g")
        total = f"SELECT sum(length(body)) FROM wide_{executor}"
        change = f"UPDATE wide_{executor} SET body = repeat(md5(id::text), 125) RETURNING id"
        assert connection.execute(f"WITH u AS ({change}) SELECT (SELECT count(*) FROM u), ({total})").fetchall() == [(5000, 0)]
        assert connection.execute(total).fetchall() == [(20_000_000,)]


@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_the_tag_of_a_streamed_result_has_its_count(database: Connection, executor: str) -> None:
    with database.clone() as connection:
        connection.execute(f"SET executor = {executor}; CREATE TEMP TABLE counted (n INT PRIMARY KEY)")
        written = connection.execute("INSERT INTO counted SELECT generate_series(1, 3000) RETURNING n")
        assert (len(written.fetchall()), written.statusmessage) == (3000, "INSERT 0 3000")
        read = connection.execute("SELECT a.n FROM counted AS a JOIN counted AS b USING (n) ORDER BY -a.n")
        assert (len(read.fetchall()), read.statusmessage) == (3000, "SELECT 3000")
