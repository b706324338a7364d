"""pg_dump, pg_restore and pg_dumpall of each installed version move databases into a cluster and out of it."""

import concurrent.futures
import contextlib
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from dsdb.cli.processes import ProcessCluster
from tests.deployment.loopback import wait_until
from tests.differential import definitions
from tests.differential.dumped_schema import ROLES, SCHEMA
from tests.differential.pg_dump import Tools, compare, entries, installed_tools, new_database
from tests.differential.postgres import NODE_OPTIONS, NoPostgresError, run_postgres
from tests.seeds import seeds

pytestmark = pytest.mark.long
RARE_DEFINITIONS = """\
CREATE TABLE k (i int, n numeric, x text, v varchar, c char(2), s timestamp, o bool, j jsonb, a int[]);
ALTER TABLE k ADD CHECK ((i, n) = (1, 2) AND o);
ALTER TABLE k ADD CHECK (NOT (x SIMILAR TO 'a%') OR x NOT SIMILAR TO 'b' OR NOT (x SIMILAR TO 'c' ESCAPE '!'));
ALTER TABLE k ADD CHECK (NOT (x LIKE 'd' ESCAPE '!') OR x NOT LIKE 'e' ESCAPE '!');
ALTER TABLE k ADD CHECK (NOT (v IN ('a', 'b')) OR v NOT IN ('c', 'd') OR NOT (x IN ('e', 'f')) OR NOT (v IN ('g')));
ALTER TABLE k ADD CHECK (NOT (i IN (i, n)) OR NOT (x IN (x, x)));
CREATE VIEW w AS SELECT i FROM k ORDER BY n::int, x::bigint, x::varchar(5), v::text, c::text, o::text, i::text, j::int, s::date;
CREATE VIEW w2 AS SELECT i FROM k ORDER BY x::name, a::bigint[], i::oid, i::bool, i::numeric;
CREATE FUNCTION unchanged() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
CREATE TRIGGER g AFTER INSERT ON k FOR EACH ROW WHEN (new.i = CASE WHEN new.o THEN 1 END) EXECUTE FUNCTION unchanged();
CREATE FUNCTION remove() RETURNS void BEGIN ATOMIC DELETE FROM k WHERE i > 1; END;
ALTER TABLE k RENAME TO renamed;
"""


class Servers(NamedTuple):
    """source: a database of PostgreSQL with SCHEMA; expected: its entries after a way through PostgreSQL alone."""

    postgres: str
    nodes: list[str]
    versions: list[Tools]
    source: str
    expected: dict[str, str]

    def loaded(self, script: str) -> dict[str, str]:
        """Load a script into PostgreSQL, and return the entries of that database."""
        own, back = self.versions[0], new_database(self.postgres, "back")
        own.load(back, script)
        return entries(own.dump(back))


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with contextlib.ExitStack() as exits:
        try:
            postgres, versions = exits.enter_context(run_postgres()), installed_tools()
        except NoPostgresError as error:
            pytest.skip(str(error))
        cluster = ProcessCluster(tmp_path_factory.mktemp("nodes"), nodes=3, options=list(NODE_OPTIONS))
        exits.callback(cluster.kill)
        cluster.wait_replicated(3)
        nodes = [f"postgresql://root@{node.address}/defaultdb?sslmode=disable&gssencmode=disable" for node in cluster.nodes]
        own = versions[0]
        own.load(postgres, f"CREATE ROLE root SUPERUSER LOGIN; {ROLES}")
        own.load(nodes[0], ROLES)
        postgres = make_conninfo(postgres, user="root")
        source = new_database(postgres, "source")
        own.load(source, SCHEMA.read_text())
        found = Servers(postgres, nodes, versions, source, {})
        yield found._replace(expected=found.loaded(own.dump(source)))


@pytest.fixture(scope="module")
def ours(servers: Servers) -> str:
    """A database of dsdb that the statements of SCHEMA have made."""
    target = new_database(servers.nodes[1], "made")
    servers.versions[0].load(target, SCHEMA.read_text())
    return target


@pytest.mark.parametrize("seed", seeds(quick=0, long=1, first=1))
def test_generated_schemas_have_the_same_dump_as_in_postgresql(servers: Servers, seed: int) -> None:
    statements = [*definitions.Definitions(seed).make(), *RARE_DEFINITIONS.splitlines()]
    assert list(compare(statements, servers.versions[0], servers.postgres, servers.nodes[2])) == []


def test_plain_dumps_go_in_and_out(servers: Servers) -> None:
    for tools in servers.versions:
        target = new_database(servers.nodes[0], "plain")
        tools.load(target, tools.run("pg_dump", "-d", servers.source))
        assert servers.loaded(tools.dump(make_conninfo(servers.nodes[2], dbname="plain"))) == servers.expected


def test_archives_go_in_and_out_in_parallel(servers: Servers, tmp_path: Path) -> None:
    for tools in servers.versions:
        custom, folder = str(tmp_path / f"custom{tools.version}"), str(tmp_path / f"folder{tools.version}")
        target = new_database(servers.nodes[1], "parallel")
        tools.run("pg_dump", "-Fc", "-d", servers.source, "-f", custom)
        tools.run("pg_restore", "-j3", "-d", target, custom)
        tools.run("pg_dump", "-Fd", "-j3", "-d", target, "-f", folder)
        script = tools.run("pg_restore", "-f-", folder).replace("SET transaction_timeout = 0;\n", "")
        assert servers.loaded(script) == servers.expected


@pytest.mark.parametrize("option", ["--inserts", "--column-inserts", "--quote-all-identifiers"])
def test_other_spellings_of_a_dump_load_in_one_transaction(servers: Servers, ours: str, option: str) -> None:
    tools, target = servers.versions[-1], new_database(servers.nodes[2], "spelt")
    tools.load(target, tools.dump(ours, option), "-1")
    assert servers.loaded(tools.dump(target, option)) == servers.expected


@pytest.mark.parametrize("options", [("-t", "orders"), ("-n", "archive"), ("-T", "public.*", "-s"), ("-a", "-t", "every*"), ("-O", "-x")])
def test_parts_have_the_same_entries_as_in_postgresql(servers: Servers, ours: str, options: tuple[str, ...]) -> None:
    for tools in servers.versions:
        assert entries(tools.dump(ours, *options)).keys() == entries(tools.dump(servers.source, *options)).keys()


def test_a_restore_replaces_objects_rows_and_databases(servers: Servers, ours: str, tmp_path: Path) -> None:
    tools, archive = servers.versions[-1], str(tmp_path / "archive")
    tools.run("pg_dump", "-Fc", "-d", servers.source, "-f", archive)
    for _ in range(2):
        tools.run("pg_restore", "--create", "--clean", "--if-exists", "-d", servers.nodes[0], archive)
    target = make_conninfo(servers.nodes[0], dbname="source")
    assert servers.loaded(tools.dump(target)) == servers.expected
    # As in PostgreSQL, default privileges outlast --clean, and would apply to the new objects.
    revoke = "ALTER DEFAULT PRIVILEGES REVOKE ALL ON TABLES FROM pgdump_ann; ALTER DEFAULT PRIVILEGES REVOKE ALL ON SCHEMAS FROM PUBLIC"
    tools.load(target, revoke)
    tools.run("pg_restore", "--clean", "--if-exists", "-1", "-d", target, archive)
    assert servers.loaded(tools.dump(target)) == servers.expected
    tools.load(target, revoke)
    tools.run("pg_restore", "--clean", "--schema-only", "-d", target, archive)
    tools.load(target, 'ALTER TABLE "Odd Place"."select" DROP CONSTRAINT later')  # NOT VALID, and a row violates it
    tools.run("pg_restore", "--data-only", "--disable-triggers", "-d", target, archive)
    tools.load(target, 'ALTER TABLE "Odd Place"."select" ADD CONSTRAINT later CHECK ("a b" > 0) NOT VALID')
    # In PostgreSQL too, ENABLE TRIGGER ALL resets the modes of triggers.
    tools.load(target, "ALTER TABLE watched DISABLE TRIGGER off, ENABLE ALWAYS TRIGGER always")
    assert servers.loaded(tools.dump(target)) == servers.expected
    tools.load(servers.postgres, tools.dump(ours, "--create", "--clean", "--if-exists"))
    assert entries(servers.versions[0].dump(make_conninfo(servers.postgres, dbname="made"))) == servers.expected


def test_roles_go_in_and_out(servers: Servers) -> None:
    def of_cy(tools: Tools, server: str) -> list[str]:
        return [line for line in tools.run("pg_dumpall", "--globals-only", "-d", server).splitlines() if " cy" in line]

    made = """
        CREATE ROLE cy LOGIN CREATEDB NOINHERIT CONNECTION LIMIT 3 VALID UNTIL '2040-01-01' PASSWORD 'correct horse';
        GRANT pgdump_ann TO cy WITH ADMIN OPTION;
        ALTER ROLE cy SET search_path = archive, public; ALTER ROLE cy SET statement_timeout = '5s'; COMMENT ON ROLE cy IS 'a user';"""
    servers.versions[0].load(servers.postgres, made)
    for tools in servers.versions:
        script = of_cy(tools, servers.postgres)
        tools.load(servers.nodes[0], "\n".join(["DROP ROLE IF EXISTS cy;", *script]))
        assert of_cy(tools, servers.nodes[1]) == script


def test_postgresql_loads_what_only_dsdb_has(servers: Servers) -> None:
    tools, target = servers.versions[0], new_database(servers.nodes[0], "own")
    made = """
        CREATE TABLE a (id int, at int, kind text, PRIMARY KEY (id) USING HASH WITH (buckets = 4));
        CREATE INDEX one ON a USING HASH (at) WITH (buckets = 3);
        CREATE UNIQUE INDEX two ON a USING HASH (kind, id DESC);
        CREATE TABLE b (x int, y int, PRIMARY KEY (x, y DESC));
        ALTER TABLE b SET (audit = 'write');
        CREATE TABLE keyless (rowid int);
        INSERT INTO keyless VALUES (7), (7);"""
    tools.load(target, made)
    found = "\n".join(servers.loaded(tools.dump(target)).values())
    for part in ("PRIMARY KEY (id);", "USING hash (at);", "USING btree (kind, id DESC);", "PRIMARY KEY (x, y);", "7\n7\nCOPY"):
        assert part in found


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_a_dump_has_one_moment_while_writers_go_on(servers: Servers, tmp_path: Path, mode: str) -> None:
    tools, target, tables = servers.versions[-1], new_database(servers.nodes[0], "busy"), [f"t{number}" for number in range(6)]
    tools.load(target, f"ALTER DATABASE busy SET isolation_mode = '{mode}';" + "".join(f"CREATE TABLE {name} (n int);" for name in tables))
    is_done, commits = threading.Event(), list[None]()

    def write() -> None:
        with psycopg.connect(make_conninfo(servers.nodes[1], dbname="busy")) as connection:
            while not is_done.is_set():
                connection.execute("".join(f"INSERT INTO {name} VALUES (1);" for name in tables))
                connection.commit()
                commits.append(None)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            tools.run("pg_dump", "-Fd", "-j3", "-d", target, "-f", str(tmp_path / "folder"))
            wanted = len(commits) + 2  # the first dump may have a commit that is not acknowledged yet
            wait_until(lambda: len(commits) >= wanted or writing.done())
            dumps = [tools.run("pg_restore", "-f-", str(tmp_path / "folder")), tools.dump(target)]
        finally:
            is_done.set()
        writing.result()
    [first], [second] = [{text.count("1\n") for name, text in entries(dump).items() if name.startswith("Data")} for dump in dumps]
    assert first < second


def test_an_imported_snapshot_has_the_rows_and_tables_of_its_moment(servers: Servers) -> None:
    new_database(servers.nodes[0], "shared")
    with contextlib.ExitStack() as exits:
        exporter, importer, other = [
            exits.enter_context(psycopg.connect(make_conninfo(node, dbname="shared"), autocommit=True)) for node in servers.nodes
        ]
        other.execute("CREATE TABLE a AS SELECT 1 AS n; CREATE TABLE b AS SELECT 2 AS n")
        exporter.execute("BEGIN")
        [(name,)] = exporter.execute("SELECT pg_export_snapshot()").fetchall()
        other.execute("INSERT INTO a VALUES (3); ALTER TABLE a ADD m int; DROP TABLE b")
        importer.execute(f"BEGIN; SET TRANSACTION SNAPSHOT '{name}'")
        exporter.execute("SELECT pg_advisory_xact_lock(1)")
        assert exporter.execute("SELECT * FROM a, b").fetchall() == [(1, 2)]
        exporter.execute("COMMIT")
        assert importer.execute("SELECT * FROM a, b").fetchall() == [(1, 2)]
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            importer.execute("DELETE FROM a")
        importer.execute("ROLLBACK")
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="invalid snapshot identifier"):
            importer.execute(f"BEGIN; SET TRANSACTION SNAPSHOT '{name}'")
