"""Partitioned tables answer as PostgreSQL's do, look the same to its tools, and survive copies, backups and dumps."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.testing.server import Server
from tests.differential.answers import answer, dumped, psql, statements_of
from tests.differential.pg_dump import installed_tools, new_database
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with Server() as found:
        yield found


def test_the_script_and_its_dump_equal_those_of_postgresql(server: Server) -> None:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        targets = [new_database(each, "parted", "") for each in (postgres, server.url)]
        connections = [exits.enter_context(psycopg.connect(target, autocommit=True)) for target in targets]
        answers = [(code, *[answer(each, code) for each in connections]) for code in statements_of("partitions.sql")]
        assert [each for each in answers if each[1] != each[2]] == []
        theirs, ours = [psql(target, "-c", r"\d+ m", "-c", r"\d+ m_2", "-c", r"\d+ m_rest", "-c", r"\dP", "-A") for target in targets]
        assert ours == theirs.replace("postgres", "root")
        loaded = new_database(server.url, "from_postgres", "")
        psql(loaded, text=installed_tools()[0].dump(targets[0], "--no-owner"))
        assert dumped(targets[1]) == dumped(targets[0]) == dumped(loaded)


@pytest.mark.parametrize("name", ["foreign_keys", "rare_forms"])
def test_a_script_has_the_answers_of_postgresql(server: Server, name: str) -> None:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        connections = [
            exits.enter_context(psycopg.connect(new_database(each, name, ""), autocommit=True)) for each in (postgres, server.url)
        ]
        answers = [(code, *[answer(each, code) for each in connections]) for code in statements_of(f"{name}.sql")]
        assert [each for each in answers if each[1] != each[2]] == []


def test_copies_keep_partial_indexes_and_the_collation_of_a_key(server: Server, tmp_path: Path) -> None:
    made = """
        CREATE TABLE t (k int NOT NULL, v int CHECK (v > 0)) PARTITION BY LIST (k); CREATE TABLE one PARTITION OF t FOR VALUES IN (1);
        CREATE TABLE mid PARTITION OF t DEFAULT PARTITION BY LIST (k); CREATE TABLE two PARTITION OF mid FOR VALUES IN (2);
        CREATE TABLE three PARTITION OF mid FOR VALUES IN (3); INSERT INTO t VALUES (1, 1), (2, 1), (3, 1), (3, 1); CREATE INDEX ON t (v);
        CREATE UNIQUE INDEX i ON ONLY t (k); CREATE UNIQUE INDEX i1 ON one (k); CREATE UNIQUE INDEX im ON ONLY mid (k);
        CREATE UNIQUE INDEX i2 ON two (k); ALTER INDEX im ATTACH PARTITION i2; ALTER INDEX i ATTACH PARTITION i1;
        ALTER INDEX i ATTACH PARTITION im; COMMENT ON INDEX i IS 'waits'; ALTER TABLE ONLY t ADD PRIMARY KEY (k) INCLUDE (v);
        ALTER TABLE ONLY t ADD UNIQUE (v, k); ALTER TABLE one ADD PRIMARY KEY (k) INCLUDE (v); ALTER INDEX t_pkey ATTACH PARTITION one_pkey;
        CREATE TABLE s (s text PRIMARY KEY) PARTITION BY RANGE (s COLLATE "C"); CREATE TABLE high PARTITION OF s DEFAULT;
        CREATE TABLE low PARTITION OF s FOR VALUES FROM (MINVALUE) TO ('m'); INSERT INTO s VALUES ('Zoe')"""
    query = """
        SELECT indexrelid::regclass::text, indisvalid, inhparent::regclass, obj_description(indexrelid, 'pg_class'), (SELECT s FROM low),
            pg_get_partkeydef('s'::regclass), (SELECT count(*) FROM t), (SELECT count(*) FROM pg_constraint WHERE conindid = indexrelid)
        FROM pg_index JOIN pg_class c ON c.oid = indrelid LEFT JOIN pg_inherits ON inhrelid = indexrelid
        WHERE relnamespace = 'public'::regnamespace ORDER BY 1"""
    locale, own_url = "LOCALE 'en_US.UTF-8'", server.url.replace("postgresql:", "dsdb:").rpartition("/")[0]
    with psycopg.connect(new_database(server.url, "waiting", locale), autocommit=True) as connection:
        connection.execute(made)
        connection.execute(f"BACKUP DATABASE waiting INTO '{tmp_path}/backup'")
        connection.execute(f"RESTORE DATABASE waiting FROM '{tmp_path}/backup' INTO waiting_restored")
        expected = answer(connection, query)
    assert isinstance(expected, list)
    assert [b"im", b"f", b"i", None, b"Zoe", b'RANGE (s COLLATE "C")', b"4", b"0"] in expected
    new_database(server.url, "waiting_cloned", "TEMPLATE waiting")
    new_database(server.url, "waiting_loaded", locale)
    with dsdb.connect(f"{own_url}/waiting", autocommit=True) as own:
        list(dump(own, str(tmp_path / "dump"), "parquet"))
    with dsdb.connect(f"{own_url}/waiting_loaded", autocommit=True) as own:
        list(load(own, str(tmp_path / "dump"), warn=pytest.fail))
    for name in ("waiting_restored", "waiting_cloned", "waiting_loaded"):
        with psycopg.connect(make_conninfo(server.url, dbname=name), autocommit=True) as connection:
            assert answer(connection, query) == expected, name


def test_a_read_of_the_past_does_not_miss_a_detached_partition(server: Server) -> None:
    with psycopg.connect(new_database(server.url, "past", ""), autocommit=True) as connection:
        connection.execute("CREATE TABLE t (k int) PARTITION BY LIST (k); CREATE TABLE one PARTITION OF t FOR VALUES IN (1)")
        connection.execute("INSERT INTO t VALUES (1)")
        [[moment]] = connection.execute("SELECT system_timestamp()")
        query = f"SELECT k FROM t AS OF SYSTEM TIME {moment}"
        connection.execute("CREATE TABLE two PARTITION OF t FOR VALUES IN (2)")
        assert answer(connection, query) == [[b"1"]]
        connection.execute("ALTER TABLE t DETACH PARTITION one")
        assert answer(connection, query) == b"55000"


def test_copies_have_the_rows_in_the_same_partitions(server: Server, tmp_path: Path) -> None:
    made = """
        CREATE TYPE kind AS ENUM ('b'); CREATE TABLE t (id int, k kind, v text, PRIMARY KEY (id, k)) PARTITION BY LIST (k);
        CREATE TABLE b PARTITION OF t FOR VALUES IN ('b') PARTITION BY HASH (id); CREATE INDEX ON t (lower(v));
        CREATE TABLE b0 PARTITION OF b FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE b1 (v text, k kind NOT NULL, id int NOT NULL);
        ALTER TABLE b ATTACH PARTITION b1 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
        CREATE TABLE rest PARTITION OF t DEFAULT; CREATE TABLE child (id int, k kind, FOREIGN KEY (id, k) REFERENCES t ON DELETE CASCADE)"""
    query = """
        INSERT INTO t VALUES (-1, 'b', 'New'); DELETE FROM t WHERE id = 2;
        SELECT tableoid::regclass, count(*), count(*) FILTER (WHERE lower(v) = 'new'), (SELECT count(*) FROM child) FROM t
        GROUP BY 1 ORDER BY tableoid::regclass::text"""
    with psycopg.connect(new_database(server.url, "first", ""), autocommit=True) as connection:
        connection.execute(made)
        connection.execute("ALTER TYPE kind ADD VALUE 'a' BEFORE 'b'")
        with connection.cursor().copy("COPY t FROM STDIN") as rows:
            rows.write("".join(f"{number}\t{'abb'[number % 3]}\tv\n" for number in range(30_000)))
        connection.execute("INSERT INTO child VALUES (2, 'b'), (3, 'a')")
        connection.execute(f"BACKUP DATABASE first INTO '{tmp_path}/backup'")
        connection.execute(f"RESTORE DATABASE first FROM '{tmp_path}/backup' INTO restored")
        with psycopg.connect(new_database(server.url, "relabelled", ""), autocommit=True) as other:
            other.execute("CREATE TYPE kind AS ENUM ('a', 'b')")
        with pytest.raises(psycopg.errors.FeatureNotSupported, match="other labels"):
            connection.execute(f"RESTORE TABLE first.public.t FROM '{tmp_path}/backup' INTO relabelled")
        new_database(server.url, "tables", "")
        connection.execute(f"RESTORE TABLE first.public.t, first.public.child FROM '{tmp_path}/backup' INTO tables")
    new_database(server.url, "cloned", "TEMPLATE first")
    new_database(server.url, "loaded", "")
    own_url, warnings = server.url.replace("postgresql:", "dsdb:").rpartition("/")[0], list[str]()
    with dsdb.connect(f"{own_url}/first", autocommit=True) as own:
        list(dump(own, str(tmp_path / "dump"), "parquet"))
    with dsdb.connect(f"{own_url}/loaded", autocommit=True) as own:
        list(load(own, str(tmp_path / "dump"), warn=warnings.append))
    found = []
    for name in ("first", "restored", "tables", "cloned", "loaded"):
        with psycopg.connect(make_conninfo(server.url, dbname=name), autocommit=True) as connection:
            found.append(answer(connection, query))
    assert isinstance(found[0], list)
    assert found == [found[0]] * 5
