"""A node as PostgreSQL 18 has the catalogue of that version, and works with its programs and its subscribers."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.roles import Roles
from dsdb.cli.migrate.servers import Server
from dsdb.cli.processes import ProcessCluster
from tests.clients.install import find_newer
from tests.deployment.loopback import wait_until
from tests.differential.answers import answer
from tests.differential.dumped_schema import ROLES, SCHEMA
from tests.differential.pg_dump import Tools, entries, new_database
from tests.differential.postgres import run_postgres

pytestmark = pytest.mark.long
NEWER_SCHEMA = """
    CREATE TABLE newer (a text COLLATE pg_c_utf8, b text COLLATE pg_unicode_fast, c text GENERATED ALWAYS AS (upper(a) || upper(b)) STORED);
    INSERT INTO newer VALUES ('äß', 'äß'); GRANT SELECT, MAINTAIN ON newer TO pgdump_ann; CREATE PUBLICATION newer FOR TABLE newer;
"""
LISTINGS = "dconfig+ dD+ dO+ dp drg dRp+ dRs+ du+ dx l+"
"""Those whose queries depend on the server's version."""


class Pair(NamedTuple):
    tools: Tools
    postgres: str
    node: str


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    if (programs := find_newer()) is None:
        pytest.skip("PostgreSQL 18 is not installed")
    with contextlib.ExitStack() as exits:
        postgres, tools = exits.enter_context(run_postgres(programs, {"wal_retrieve_retry_interval": 100})), Tools(18, programs)
        cluster = ProcessCluster(tmp_path_factory.mktemp("node"), nodes=1, options=["--postgres", "18"])
        exits.callback(cluster.kill)
        node = f"postgresql://root@{cluster.nodes[0].address}/defaultdb?sslmode=disable&gssencmode=disable"
        tools.load(postgres, f"CREATE ROLE root SUPERUSER LOGIN; CREATE EXTENSION pg_stat_statements; {ROLES}")
        tools.load(node, f"CREATE ROLE postgres SUPERUSER; {ROLES}")
        yield Pair(tools, make_conninfo(postgres, user="root"), node)


def rows(target: str, query: str) -> list[Any]:
    with psycopg.connect(target) as connection:
        return connection.execute(query.encode()).fetchall()


@pytest.mark.parametrize(
    "query",
    [
        """SELECT relname, attnum, attname, atttypid = 21 FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
        WHERE relkind IN ('r', 'v') AND attnum > 0 AND (relnamespace = 11 OR relname ~ '^pg_stat_statements')""",
        "SELECT oid, rolname FROM pg_roles WHERE rolname ~ '^pg_'",
        "SELECT name FROM pg_settings WHERE name ~ '^(enable_|io_|lc_|vacuum_)|parallel'",
    ],
    ids=["columns", "roles", "settings"],
)
def test_the_catalogue_has_the_same_names(pair: Pair, query: str) -> None:
    assert set(rows(pair.node, query)) == set(rows(pair.postgres, query))


def test_dumps_go_in_and_out(pair: Pair, tmp_path: Path) -> None:
    tools, archive = pair.tools, str(tmp_path / "archive")
    source, direct, back = [new_database(pair.postgres, name) for name in ("source", "direct", "back")]
    ours = new_database(pair.node, "ours")
    tools.load(source, SCHEMA.read_text() + NEWER_SCHEMA)
    tools.run("pg_dump", "-Fc", "-d", source, "-f", archive)
    for target in (direct, ours):
        tools.run("pg_restore", "-d", target, archive)
    tools.load(back, tools.dump(ours))
    assert entries(tools.dump(back)) == entries(tools.dump(direct))
    assert rows(ours, "SELECT c FROM newer") == [("ÄßÄSS",)]
    tools.load(ours, "".join([f"\\{each}\n" for each in (*LISTINGS.split(), "d+ orders")]))


def test_roles_go_in_and_out(pair: Pair) -> None:
    def of_cy(server: str) -> list[str]:
        lines = pair.tools.run("pg_dumpall", "--globals-only", "-d", server).splitlines()
        return [line.replace("BY root", "BY postgres") for line in lines if " cy" in line]

    pair.tools.load(pair.postgres, "CREATE ROLE cy IN ROLE pg_maintain; GRANT pgdump_ann TO cy WITH INHERIT FALSE, SET FALSE")
    pair.tools.load(pair.node, "\n".join(script := of_cy(pair.postgres)))
    assert of_cy(pair.node) == script


def test_a_subscriber_copies_and_follows(pair: Pair) -> None:
    source, target = [new_database(server, "published") for server in (pair.node, pair.postgres)]
    table = """
        CREATE TABLE t (a int PRIMARY KEY, b int GENERATED ALWAYS AS (-a) STORED) PARTITION BY LIST (a);
        CREATE TABLE part PARTITION OF t DEFAULT;"""
    published = "CREATE PUBLICATION p FOR TABLE t WITH (publish_via_partition_root); CREATE PUBLICATION q FOR TABLE part"
    pair.tools.load(source, f"{table} INSERT INTO t VALUES (1); {published}")
    pair.tools.load(target, f"{table} CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p, q WITH (origin = none, enabled = false)")
    pair.tools.load(target, "ALTER SUBSCRIPTION s SET (failover); ALTER SUBSCRIPTION s ENABLE")
    wait_until(lambda: rows(target, "TABLE t") == [(1, -1)])
    pair.tools.load(source, "UPDATE t SET a = 2")
    wait_until(lambda: rows(target, "TABLE t") == [(2, -2)])
    assert rows(target, "SELECT srrelid::regclass FROM pg_subscription_rel") == [("t",)]
    pair.tools.load(target, "DROP SUBSCRIPTION s")


def test_the_version_of_a_database_survives_a_dump_through_postgres(pair: Pair) -> None:
    here, there = (make_conninfo(each, dbname="switched") for each in (pair.node, pair.postgres))
    pair.tools.load(pair.node, "CREATE DATABASE switched; ALTER DATABASE switched SET postgres_version = 15")
    pair.tools.load(pair.postgres, pair.tools.dump(here, "--create"))
    pair.tools.load(pair.node, f"DROP DATABASE switched WITH (FORCE);\n{pair.tools.dump(there, '--create')}")
    with psycopg.connect(here) as connection:
        assert connection.info.server_version == 150_000


def test_a_migration_carries_maintain_and_the_administrators_of_roles(pair: Pair) -> None:
    with contextlib.ExitStack() as exits:
        source, target = Server(new_database(pair.postgres, "moved"), is_dsdb=False), Server(new_database(pair.node, "moved"), is_dsdb=True)
        roles = Roles(exits.enter_context(contextlib.closing(Migration(source, target))))
        for server in (source, target):
            server.rows("CREATE ROLE made; CREATE TABLE public.t (a int); GRANT ALL ON public.t TO made")
        source.rows("GRANT made TO pgdump_ann WITH ADMIN TRUE, INHERIT FALSE, SET FALSE")
        roles.remember(roles.read(source), roles.read(target))
        assert roles.carry() == ["membership of pgdump_ann in made", "MAINTAIN ON TABLE public.t for made"]
        source.rows("REVOKE MAINTAIN ON public.t FROM made")
        roles.carry()
        assert target.rows("SELECT has_table_privilege('made', 'public.t', 'MAINTAIN')") == [(False,)]


def test_the_statistics_of_statements_tell_their_last_reset(pair: Pair) -> None:
    with psycopg.connect(pair.node, autocommit=True) as connection:
        [(before,)] = connection.execute("SELECT stats_reset FROM pg_stat_statements_info")
        connection.execute("SELECT pg_stat_statements_reset()")
        assert connection.execute("SELECT dealloc, stats_reset > %s FROM pg_stat_statements_info", [before]).fetchall() == [(0, True)]


def test_a_dump_as_15_keeps_the_constraints_of_18(pair: Pair) -> None:
    first, second = (new_database(pair.node, name) for name in ("as_15", "from_15"))
    schema = """
        CREATE TABLE t (k int, d int4range, a int CHECK (a > 0) NOT ENFORCED, b int NOT NULL NO INHERIT);
        CREATE TABLE c () INHERITS (t); ALTER TABLE t ADD PRIMARY KEY (k, d WITHOUT OVERLAPS);
        INSERT INTO c VALUES (1, '[1,2)'); ALTER TABLE t ADD NOT NULL a NOT VALID"""
    pair.tools.load(first, schema)
    pair.tools.load(second, pair.tools.dump(make_conninfo(first, options="-c postgres_version=15")))
    query = "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass AND contype <> 'n' ORDER BY conname"
    assert [text for (text,) in rows(second, query)] == [
        "CHECK ((a > 0)) NOT ENFORCED",
        "CHECK ((a IS NOT NULL)) NOT VALID",
        "CHECK ((b IS NOT NULL)) NO INHERIT",
        "PRIMARY KEY (k, d WITHOUT OVERLAPS)",
    ]
    with psycopg.connect(first, autocommit=True) as connection:
        connection.execute("SET postgres_version = 15; ALTER TABLE t DROP CONSTRAINT t_a_not_null, DROP CONSTRAINT t_b_not_null")
        assert connection.info.server_version == 150_000


def test_statistics_and_comments_on_roles_need_the_same_privileges(pair: Pair) -> None:
    objects = """
        CREATE ROLE clerk CREATEROLE; CREATE ROLE stranger; GRANT CREATE ON SCHEMA public TO clerk;
        CREATE TABLE theirs (a int PRIMARY KEY); CREATE TABLE granted (a int); GRANT MAINTAIN ON granted TO clerk;
        SET ROLE clerk; CREATE ROLE helper; CREATE TABLE own (a int PRIMARY KEY); CREATE VIEW shown AS TABLE own"""
    calls = [
        "pg_clear_relation_stats('public', {})",
        "pg_clear_attribute_stats('public', {}, 'a', false)",
        "pg_restore_relation_stats('schemaname', 'public', 'relname', {}::text, 'reltuples', 5::real)",
        "pg_restore_attribute_stats('schemaname', 'public', 'relname', {}::text, 'attname', 'a', 'inherited', false)",
    ]
    relations = ["'theirs'", "'theirs_pkey'", "'granted'", "'own'", "'own_pkey'", "'shown'", "'absent'", "NULL"]
    statements = [
        *[f"SELECT {call.format(relation)}" for call in calls for relation in relations],
        "SELECT pg_clear_relation_stats('absent', 'own')",
        "SELECT pg_clear_attribute_stats('public', 'own', 'absent', false)",
        *[f"COMMENT ON ROLE {role} IS 'noted'" for role in ("stranger", "helper", "clerk", "root")],
    ]
    found = []
    for target in (pair.postgres, pair.node):
        with psycopg.connect(new_database(target, "privileges"), autocommit=True) as connection:
            connection.execute(objects)
            found.append({statement: answer(connection, statement) for statement in statements})
    assert found[1] == found[0]
