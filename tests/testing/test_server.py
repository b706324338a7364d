"""The server behind `dsdb_database`: its databases are separate, and nothing that a test leaves behind stops the next one."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest

import dsdb
from dsdb.testing import Database, Server
from tests.cluster.cut_cluster import SLEEP, ask, wait_until


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with Server() as server:
        yield server


def execute(database: Database, statements: str) -> None:
    with psycopg.connect(database.url, autocommit=True) as connection:
        connection.execute(statements)


def test_copies_of_a_template_are_independent(server: Server) -> None:
    template = server.create_database()
    execute(template, "CREATE TABLE t (id SERIAL PRIMARY KEY); INSERT INTO t DEFAULT VALUES")
    with closing(psycopg.connect(template.url)) as left_open:
        left_open.execute("SELECT * FROM t")
        for _ in range(2):
            copy = server.create_database(template=template)
            execute(copy, "INSERT INTO t DEFAULT VALUES")
            assert ask(copy.dsdb_url, "SELECT id FROM t ORDER BY id") == [(1,), (2,)]
    assert ask(server.create_database().dsdb_url, "SELECT * FROM pg_tables WHERE schemaname = 'public'") == []
    with pytest.raises(ValueError, match="is not on this server"):
        server.create_database(template=Database(port=server.port + 1))


@pytest.mark.parametrize(
    "left", ["UPDATE t SET n = 2", "SELECT * FROM t FOR UPDATE", "LOCK TABLE t", "ALTER TABLE t ADD m INT", "SELECT pg_advisory_lock(1)"]
)
def test_a_database_is_dropped_despite_an_open_transaction(server: Server, left: str) -> None:
    database = server.create_database()
    execute(database, "CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 1)")
    with closing(psycopg.connect(database.url)) as connection:
        connection.execute(left)
        server.drop_database(database)
        with pytest.raises(psycopg.OperationalError):
            connection.execute("SELECT 1")
    with pytest.raises(dsdb.Error, match="does not exist"):
        database.connect()
    server.drop_database(database)


def test_a_database_is_dropped_despite_a_running_statement(server: Server) -> None:
    database = server.create_database()
    execute(database, "CREATE TABLE t (n TEXT)")
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(execute, database, f"INSERT INTO t {SLEEP}::text")
        wait_until(lambda: bool(ask(database.dsdb_url, "SELECT 1 FROM pg_stat_activity WHERE query LIKE 'INSERT%' AND state = 'active'")))
        server.drop_database(database)
        assert isinstance(running.exception(), psycopg.OperationalError)


@pytest.mark.long
def test_a_wrong_setting_is_refused() -> None:
    with pytest.raises(dsdb.Error, match="isolation_mood"):
        Server(settings={"isolation_mood": "postgres"})


@pytest.mark.long
def test_a_server_that_has_ended_says_so() -> None:
    with Server() as server:
        pass
    with pytest.raises(RuntimeError, match=r"(?s)has ended; its last output:.*serves at"):
        server.create_database()
