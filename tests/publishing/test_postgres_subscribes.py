"""An unchanged PostgreSQL subscribes to a node, and PostgreSQL's other clients read its stream.

DSDB_SUBSCRIBER names the folder of the programs of another version of PostgreSQL.
"""

import os
import re
import select
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import psycopg
import pytest

from dsdb.testing.database import Database
from dsdb.testing.server import Server
from tests.differential.postgres import NoPostgresError, PostgresServer

pytestmark = pytest.mark.long

WAIT_S = 120
SCHEMA = """
    CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN positive AS INT CHECK (VALUE > 0); CREATE SCHEMA other;
    CREATE TABLE users (id INT PRIMARY KEY, email TEXT UNIQUE, mood mood, age positive, seen TIMESTAMPTZ, tags TEXT[], doc JSONB,
                        price NUMERIC, data BYTEA, ratio FLOAT8, next INT GENERATED ALWAYS AS (id + 1) STORED);
    CREATE TABLE orders (id SERIAL PRIMARY KEY, user_id INT REFERENCES users ON UPDATE CASCADE, total INT);
    CREATE TABLE other."Log" (line TEXT, n INT); ALTER TABLE other."Log" REPLICA IDENTITY FULL;
    CREATE TABLE codes (id INT PRIMARY KEY, code INT NOT NULL); CREATE UNIQUE INDEX by_code ON codes (code);
    ALTER TABLE codes REPLICA IDENTITY USING INDEX by_code;
    CREATE TABLE big (id INT PRIMARY KEY, n INT UNIQUE); CREATE TABLE chosen (id INT PRIMARY KEY, shown TEXT, secret TEXT);
    CREATE TABLE events (id INT PRIMARY KEY, note TEXT) PARTITION BY RANGE (id);
    CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (10); CREATE TABLE late PARTITION OF events DEFAULT
"""
TABLES = ("users", "orders", 'other."Log"', "codes", "big", "events")
FIRST_ROWS = r"""
    INSERT INTO users SELECT i, 'u' || i, 'sad', i, '2024-01-01 12:00+02', ARRAY['ä b', NULL], '{"a": [1]}', 1.50, '\x00ff', 0.1
        FROM generate_series(1, 5) AS i;
    INSERT INTO orders (user_id, total) VALUES (1, 10), (2, 20); INSERT INTO other."Log" VALUES ('a', 1), ('a', 1), (NULL, 2);
    INSERT INTO codes VALUES (1, 1), (2, 2), (3, 3); INSERT INTO chosen VALUES (1, 'odd', 'x'), (2, 'even', 'x');
    INSERT INTO events VALUES (1, 'a'), (2, 'b'), (20, 'c')
"""
CHANGES = (
    r"INSERT INTO users VALUES (6, 'ü6', 'glad', 6, 'infinity', '{}', 'null', 'NaN', '\x', '-0')",
    "UPDATE users SET mood = 'glad' WHERE id < 3",
    "UPDATE users SET email = NULL WHERE id = 1; UPDATE users SET email = 'u1' WHERE id = 2; UPDATE users SET email = 'u2' WHERE id = 1",
    "UPDATE users SET id = 10 WHERE id = 1; UPDATE codes SET code = code + 1",
    """UPDATE other."Log" SET n = n + 1; DELETE FROM other."Log" WHERE line IS NULL""",
    "INSERT INTO big SELECT i, i FROM generate_series(1, 7000) AS i",
    "UPDATE big SET n = n + 1",
    "INSERT INTO chosen VALUES (4, 'four', 'x'), (5, 'five', 'x'); UPDATE chosen SET id = 6 WHERE id = 1; DELETE FROM chosen WHERE id = 2",
    "ALTER TABLE users ALTER age TYPE BIGINT, ALTER email TYPE TEXT USING upper(email)",
    "UPDATE events SET id = id + 8, note = 'moved'",
    "TRUNCATE orders; INSERT INTO orders (user_id, total) VALUES (3, 30)",
)


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    programs = os.environ.get("DSDB_SUBSCRIBER")
    settings = {"wal_level": "logical", "wal_retrieve_retry_interval": 100, "wal_writer_delay": 20}
    try:
        with PostgresServer(Path(programs) if programs else None, settings) as server:
            yield server
    except NoPostgresError as error:
        pytest.skip(str(error))


@pytest.fixture(scope="module")
def node() -> Iterator[Server]:
    with Server() as server:
        yield server


def wait_for(condition: Callable[[], object], explain: Callable[[], str] = str) -> None:
    deadline = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < deadline, explain()
        time.sleep(0.05)


def conninfo(database: Database) -> str:
    return f"host={database.host} port={database.port} user={database.user} dbname={database.name}"


def rows(connection: psycopg.Connection, table: str) -> list[tuple[str]]:
    return sorted(connection.execute(f"SELECT t::text FROM {table} AS t").fetchall())  # type: ignore[call-overload]


@pytest.mark.parametrize("binary", ["false", "true"])
def test_a_subscriber_copies_and_follows(node: Server, postgres: PostgresServer, binary: str) -> None:
    database, log = node.create_database(), postgres.folder / "log"
    with psycopg.connect(postgres.conninfo, autocommit=True) as first:
        first.execute(f"CREATE DATABASE binary_{binary}".encode())
    with (
        psycopg.connect(database.url, autocommit=True) as source,
        psycopg.connect(postgres.conninfo, dbname=f"binary_{binary}", autocommit=True) as target,
    ):

        def wait(connection: psycopg.Connection, query: str, *values: object) -> None:
            def holds() -> bool:
                assert "ERROR" not in (text := log.read_text()), text
                return connection.execute(query.encode(), values).fetchone() == (True,)

            wait_for(holds, log.read_text)

        def catch_up() -> None:
            [(now,)] = source.execute("SELECT pg_current_wal_lsn()::text")
            wait(source, "SELECT confirmed_flush_lsn >= %s::pg_lsn FROM pg_replication_slots WHERE slot_name = 'copy'", now)
            assert {table: rows(target, table) for table in TABLES} == {table: rows(source, table) for table in TABLES}

        target.execute(SCHEMA)
        source.execute(SCHEMA)
        source.execute(FIRST_ROWS)
        source.execute("CREATE PUBLICATION most FOR TABLE users, orders, codes, big, events, TABLES IN SCHEMA other")
        source.execute(f"ALTER PUBLICATION most SET (publish_via_partition_root = {binary})".encode())
        source.execute('CREATE PUBLICATION "Even" FOR TABLE chosen (id, shown) WHERE (id % 2 = 0)')
        options = f"WITH (binary = {binary}, streaming = on)"
        target.execute(f"""CREATE SUBSCRIPTION copy CONNECTION '{conninfo(database)}' PUBLICATION most, "Even" {options}""".encode())
        source.execute("INSERT INTO orders (user_id, total) VALUES (2, 21)")
        wait(target, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")
        catch_up()
        for statements in CHANGES:
            if statements.startswith("ALTER"):
                catch_up()
                target.execute(statements)
            source.execute(statements)
        catch_up()
        assert rows(target, "chosen") == [("(4,four,)",), ("(6,odd,)",)]
        senders = source.execute("SELECT application_name, state, sent_lsn >= flush_lsn FROM pg_stat_replication").fetchall()
        assert senders == [("copy", "streaming", True)]
        with pytest.raises(psycopg.errors.ObjectInUse, match="is active for PID"):
            source.execute("SELECT pg_drop_replication_slot('copy')")
        target.execute("DROP SUBSCRIPTION copy")
        assert source.execute("SELECT slot_name FROM pg_replication_slots").fetchall() == []


def test_changes_do_not_loop_between_two_subscriptions(node: Server, postgres: PostgresServer) -> None:
    database = node.create_database()
    with psycopg.connect(database.url, autocommit=True) as ours, psycopg.connect(postgres.conninfo, autocommit=True) as theirs:
        ours.execute("CREATE TABLE words (word TEXT); CREATE PUBLICATION p FOR TABLE words WITH (origin = none)")
        theirs.execute("CREATE TABLE words (word TEXT); CREATE PUBLICATION p FOR TABLE words")
        subscribe = "CREATE SUBSCRIPTION {} CONNECTION '{}' PUBLICATION p WITH (copy_data = false{})".format
        theirs.execute(subscribe("back", conninfo(database), "").encode())
        ours.execute(subscribe("forth", postgres.conninfo, ", origin = none").encode())
        # An echo would arrive before the next word.
        for count, (writer, reader) in enumerate([(ours, theirs), (theirs, ours)] * 2, start=1):
            writer.execute("INSERT INTO words VALUES (%s)", [str(count)])
            wait_for(lambda: (f"({count})",) in rows(reader, "words"))  # noqa: B023
            assert rows(ours, "words") == rows(theirs, "words") == [(f"({number + 1})",) for number in range(count)]
        ours.execute("DROP SUBSCRIPTION forth")
        theirs.execute("DROP SUBSCRIPTION back")


def test_pg_recvlogical_reads_the_stream(node: Server, postgres: PostgresServer) -> None:
    database = node.create_database()

    def receive(*options: str) -> bytes:
        command = [postgres.programs / "pg_recvlogical", "-d", conninfo(database), "-S", "received", "--no-loop", *options]
        done = subprocess.run(command, capture_output=True, timeout=WAIT_S, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with psycopg.connect(database.url, autocommit=True) as source:
        source.execute("CREATE TABLE t (word TEXT); CREATE PUBLICATION p FOR ALL TABLES")
        receive("--create-slot", "-P", "pgoutput")
        for word in (b"first", b"second"):
            source.execute("INSERT INTO t VALUES (%s)", [word.decode()])
            [(end,)] = source.execute("SELECT pg_current_wal_lsn()::text")
            data = receive("--start", "-f", "-", "-E", end, "-o", "proto_version=1", "-o", "publication_names=p")
            assert re.findall(b"first|second", data) == [word]
        receive("--drop-slot")


def test_psycopg2_imports_the_snapshot_of_a_slot_and_reads_on(node: Server) -> None:
    psycopg2, extras = pytest.importorskip("psycopg2"), pytest.importorskip("psycopg2.extras")
    database = node.create_database()
    with psycopg.connect(database.url, autocommit=True) as source:
        source.execute("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t; INSERT INTO t VALUES (1)")
        consumer = psycopg2.connect(conninfo(database), connection_factory=extras.LogicalReplicationConnection)
        cursor = consumer.cursor()
        cursor.create_replication_slot("read", output_plugin="pgoutput")
        _, _, snapshot, _ = cursor.fetchone()
        source.execute("INSERT INTO t VALUES (2)")
        source.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{snapshot}'".encode())
        assert source.execute("SELECT id FROM t").fetchall() == [(1,)]
        source.execute("COMMIT")
        cursor.start_replication("read", options={"proto_version": "1", "publication_names": "p", "binary": "true"})
        found: list[bytes] = []
        while not found or found[-1][:1] != b"C":
            if (message := cursor.read_message()) is None:
                assert select.select([cursor], [], [], WAIT_S)[0]
            else:
                found.append(message.payload)
        assert [each[:1] for each in found] == [b"B", b"R", b"I", b"C"]
        assert found[2].endswith(b"b\0\0\0\4\0\0\0\2")
        consumer.close()
        wait_for(lambda: source.execute("SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'read'").fetchone() == (True,))
        source.execute("SELECT pg_drop_replication_slot('read')")
