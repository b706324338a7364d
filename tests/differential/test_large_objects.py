"""Large objects answer as PostgreSQL's do, serve its tools, and are in all copies of their database."""

import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.testing.server import Server
from tests.differential.answers import answer
from tests.differential.pg_dump import entries, installed_tools, new_database
from tests.differential.postgres import NoPostgresError, run_postgres

pytestmark = pytest.mark.long
SCRIPT = Path(__file__).parents[1] / "sql" / "scripts" / "large_objects_are_rows.sql"
DATA = random.Random(1).randbytes(1_100_000)
STATE = """
    SELECT oid, lomowner::regrole::text, lomacl::text[], obj_description(oid, 'pg_largeobject'), md5(lo_get(oid))
    FROM pg_largeobject_metadata ORDER BY 1"""


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with Server() as found:
        yield found


@pytest.fixture(scope="module")
def postgres() -> Iterator[str]:
    try:
        with run_postgres() as found:
            rows(found, "CREATE ROLE root SUPERUSER LOGIN")
            yield make_conninfo(found, user="root")
    except NoPostgresError as error:
        pytest.skip(str(error))


def rows(target: str, statement: str, *parameters: object) -> list[tuple[object, ...]]:
    with psycopg.connect(target, autocommit=True) as connection:
        cursor = connection.execute(statement, parameters or None)
        return cursor.fetchall() if cursor.description else []


def filled(server: str, name: str) -> str:
    """Return a new database with three objects, of which a table names two."""
    target = new_database(server, name)
    rows(target, "SELECT lo_from_bytea(16384, %s), lo_create(16385), lo_from_bytea(7, 'seven')", DATA)
    rows(target, f"CREATE ROLE {name}; ALTER LARGE OBJECT 7 OWNER TO {name}; GRANT SELECT ON LARGE OBJECT 7, 16384 TO PUBLIC")
    rows(target, "COMMENT ON LARGE OBJECT 7 IS 'it''s small'; CREATE TABLE files AS SELECT unnest('{7,16384}'::oid[]) AS content")
    return target


def test_the_script_gives_the_same_in_postgresql(server: Server, postgres: str) -> None:
    with psycopg.connect(new_database(postgres, "script"), autocommit=True) as theirs:
        with psycopg.connect(new_database(server.url, "script"), autocommit=True) as ours:
            blocks = [block.split("\n---\n")[0] for block in SCRIPT.read_text().strip().split("\n\n")]
            codes = ["\n".join(line for line in block.split("\n") if not line.startswith("#")) for block in blocks]
            answers = [(code, answer(theirs, code), answer(ours, code)) for code in codes]
        assert not "\n".join([repr(each) for each in answers if each[1] != each[2]])


def test_the_tools_of_postgresql_move_and_clean_them(server: Server, postgres: str, tmp_path: Path) -> None:
    tools, source = installed_tools()[0], filled(postgres, "moved")
    rows(server.url, "CREATE ROLE moved")
    ours, back = new_database(server.url, "moved"), new_database(postgres, "back")
    for origin, target in ((source, ours), (ours, back)):
        tools.run("pg_dump", "-Fc", "-Z0", "-f", str(tmp_path / "archive"), "-d", origin)
        tools.run("pg_restore", "--exit-on-error", "-d", target, str(tmp_path / "archive"))
        assert rows(target, STATE) == rows(source, STATE)
    assert entries(tools.dump(ours, "--schema-only", "--blobs")) == entries(tools.dump(source, "--schema-only", "--blobs"))
    (tmp_path / "in").write_bytes(DATA[:20_000])
    tools.load(ours, f"\\lo_import {tmp_path}/in 'from a file'\n\\lo_export :LASTOID {tmp_path}/out\n\\lo_list\n")
    assert (tmp_path / "out").read_bytes() == DATA[:20_000]
    tools.run("vacuumlo", ours)
    assert rows(ours, "SELECT DISTINCT loid FROM pg_largeobject ORDER BY 1") == [(7,), (16384,)]


def test_copies_and_the_past_have_them(server: Server, tmp_path: Path) -> None:
    source, own_url = filled(server.url, "kept"), server.url.replace("postgresql:", "dsdb:").rpartition("/")[0]
    expected, [(before,)] = rows(source, STATE), rows(source, "SELECT system_timestamp()")
    rows(source, f"BACKUP DATABASE kept INTO '{tmp_path}/backup'")
    rows(source, f"RESTORE DATABASE kept FROM '{tmp_path}/backup' INTO restored")
    rows(server.url, "CREATE DATABASE cloned TEMPLATE kept")
    new_database(server.url, "loaded")
    with dsdb.connect(f"{own_url}/kept", autocommit=True) as one, dsdb.connect(f"{own_url}/loaded", autocommit=True) as other:
        list(dump(one, str(tmp_path / "dump"), "parquet"))
        list(load(other, str(tmp_path / "dump")))
    for name in ("restored", "cloned", "loaded"):
        assert rows(copy := make_conninfo(server.url, dbname=name), STATE) == expected, name
        assert rows(copy, "SELECT lo_creat(-1) > 16385") == [(True,)], name
    rows(source, "SELECT lo_unlink(7); REVOKE SELECT ON LARGE OBJECT 16384 FROM PUBLIC")
    assert rows(source, f"SELECT lo_get(7) AS OF SYSTEM TIME {before}") == [(b"seven",)]
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        rows(make_conninfo(source, options="-c role=kept"), f"SELECT lo_get(16384) AS OF SYSTEM TIME {before}")


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_concurrent_writers_create_the_first_objects_and_keep_their_positions(server: Server, mode: str) -> None:
    """In strict mode the shared row makes the server replay transactions, which must not move a descriptor twice."""
    target = make_conninfo(new_database(server.url, f"in_{mode}"), options=f"-c isolation_mode={mode}")
    rows(target, "CREATE TABLE counter AS SELECT 0 AS n")

    def write(number: int) -> None:
        with psycopg.connect(target) as connection:
            connection.execute("SELECT 1 FROM counter")
            connection.execute("SELECT lo_open(lo_create(%s::oid), x'20000'::int)", [number])
            connection.execute("SELECT lowrite(0, 'a')")
            connection.execute("UPDATE counter SET n = n + lowrite(0, 'b')")
            connection.execute("SELECT lowrite(0, 'c')")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, range(1, 9)))
    assert rows(target, "SELECT lo_get(oid), n FROM pg_largeobject_metadata, counter") == [(b"abc", 8)] * 8
