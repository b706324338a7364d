"""Parents, children, rules and sequences answer as PostgreSQL's do, look the same to pg_dump, and survive copies, backups and dumps."""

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


def contents(target: str) -> object:
    """Return the schema, and the rows that pg_dump gives for each table."""
    blocks = installed_tools()[0].dump(target, "--data-only", "--no-owner").split("\nCOPY ")[1:]
    return dumped(target), sorted(sorted(block.partition("\\.")[0].splitlines()) for block in blocks)


@pytest.mark.parametrize("name", ["inheritance", "rules", "sequences"])
def test_the_script_and_all_copies_of_its_database_equal_those_of_postgresql(server: Server, tmp_path: Path, name: str) -> None:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        targets = [new_database(each, name) for each in (postgres, server.url)]
        connections = [exits.enter_context(psycopg.connect(target, autocommit=True)) for target in targets]
        answers = [(code, *[answer(each, code) for each in connections]) for code in statements_of(f"{name}.sql")]
        assert [each for each in answers if each[1] != each[2]] == []
        expected, script = contents(targets[0]), installed_tools()[0].dump(targets[0], "--no-owner")
        # pg_dump changes the order of columns, in PostgreSQL too.
        reloaded = [new_database(each, f"{name}_reloaded") for each in (postgres, server.url)]
        for target in reloaded:
            psql(target, text=script)
        assert contents(reloaded[1]) == contents(reloaded[0])
        connections[1].execute(f"BACKUP DATABASE {name} INTO '{tmp_path}/backup'")
        connections[1].execute(f"RESTORE DATABASE {name} FROM '{tmp_path}/backup' INTO {name}_restored")
    new_database(server.url, f"{name}_cloned", f"TEMPLATE {name}")
    new_database(server.url, f"{name}_loaded")
    own_url = server.url.replace("postgresql:", "dsdb:").rpartition("/")[0]
    with dsdb.connect(f"{own_url}/{name}", autocommit=True) as own:
        list(dump(own, str(tmp_path / "dump"), "parquet"))
    with dsdb.connect(f"{own_url}/{name}_loaded", autocommit=True) as own:
        list(load(own, str(tmp_path / "dump"), warn=pytest.fail))
    for suffix in ("", "_restored", "_cloned", "_loaded"):
        assert contents(make_conninfo(server.url, dbname=name + suffix)) == expected, suffix


def test_a_check_excludes_a_child_but_not_its_past_rows(server: Server) -> None:
    with psycopg.connect(new_database(server.url, "past"), autocommit=True) as connection:
        connection.execute("CREATE TABLE t (k int); CREATE TABLE one () INHERITS (t); INSERT INTO one VALUES (1)")
        [[moment]] = connection.execute("SELECT system_timestamp()")
        connection.execute("DELETE FROM t; ALTER TABLE one ADD CHECK (k > 5); CREATE TABLE two () INHERITS (t)")
        assert [b"  Subplans Removed: 1"] in answer(connection, "EXPLAIN SELECT k FROM t WHERE k = 1")  # type: ignore[operator]
        query = f"SELECT k FROM t AS OF SYSTEM TIME {moment} WHERE k = 1"
        for executor in ("rows", "engine"):
            connection.execute(f"SET executor = {executor}")
            assert answer(connection, query) == [[b"1"]]
        connection.execute("ALTER TABLE one NO INHERIT t")
        assert answer(connection, query) == b"55000"


def test_a_child_that_is_restored_alone_owns_its_columns(server: Server, tmp_path: Path) -> None:
    with psycopg.connect(new_database(server.url, "alone"), autocommit=True) as connection:
        connection.execute("CREATE TABLE t (k int, v int); CREATE TABLE one () INHERITS (t); INSERT INTO one VALUES (1, 2)")
        connection.execute(f"BACKUP TABLE t INTO '{tmp_path}/backup'")
        connection.execute("DROP TABLE t CASCADE")
        connection.execute(f"RESTORE TABLE one FROM '{tmp_path}/backup'")
        assert answer(connection, "ALTER TABLE one DROP k; TABLE one") == [[b"2"]]


def test_the_driver_copies_only_the_rows_of_the_parent(server: Server, tmp_path: Path) -> None:
    with dsdb.connect(server.url.replace("postgresql:", "dsdb:"), autocommit=True) as own:
        own.execute("CREATE TABLE t (k int); CREATE TABLE one () INHERITS (t); INSERT INTO t VALUES (1); INSERT INTO one VALUES (2)")
        own.execute(f"COPY t TO '{tmp_path}/t.csv' (HEADER false)")
    assert (tmp_path / "t.csv").read_text().split() == ["1"]
