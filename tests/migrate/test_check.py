"""What the check finds at the source, before it could stop the copy or the way back."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from psycopg.conninfo import make_conninfo

from dsdb.cli.migrate import definitions
from dsdb.cli.migrate.check import check, of_tables, of_way_back
from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.publication import Publication
from dsdb.cli.migrate.relations import relations_of
from dsdb.cli.migrate.routines import path_users
from dsdb.cli.migrate.schema import dump_schema, find_pg_dump
from dsdb.cli.migrate.servers import MigrationError, Server
from dsdb.cli.migrate.values import find_violations
from dsdb.postgres_client.connections import connect
from dsdb.postgres_client.publishers import _table_of
from dsdb.testing import Server as Node
from tests.differential.postgres import NoPostgresError, PostgresServer
from tests.migrate.databases import LOGICAL, new_database, run

pytestmark = pytest.mark.long

NAMED = """
    CREATE SCHEMA app; CREATE TABLE codes (n int); CREATE TYPE mood AS ENUM ('good');
    CREATE FUNCTION small(int) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT $1 < 9';
    CREATE FUNCTION app.odd(int) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT $1 % 2 = 1';
    CREATE FUNCTION indirect(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN small($1); END';
    CREATE FUNCTION pinned(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql SET search_path = public AS 'BEGIN RETURN small($1); END'"""
BODIES = {
    "BEGIN RETURN Small (n); END": {"small": "public"},
    "BEGIN RETURN odd(n) AND public.indirect(n); END": {"odd": "app", "small": "public"},
    'BEGIN RETURN n IN (SELECT c.n FROM "codes" c); END': {"codes": "public"},
    "BEGIN RETURN EXISTS (SELECT FROM pg_class p, codes); END": {"codes": "public"},
    "DECLARE m mood; BEGIN RETURN true; END": {"mood": "public"},
    "BEGIN RETURN n::text::mood IS NULL; END": {"mood": "public"},
    "BEGIN RETURN public.small(n) AND public.pinned(n) AND abs(n) IN (SELECT codes.n FROM public.codes); END": None,
    "DECLARE small int := n; BEGIN /* small(n) */ RETURN small > 0; END": None,
}
"""With the names that they leave to the search_path."""
USES = {
    "CREATE TABLE t (n int CHECK (indirect(n)))": True,
    "CREATE TABLE t (n int, b bool GENERATED ALWAYS AS (indirect(n)) STORED)": True,
    "CREATE TABLE t (n int); CREATE INDEX ON t (n) WHERE indirect(n)": True,
    "CREATE TABLE t (n int) PARTITION BY LIST (indirect(n))": True,
    "CREATE DOMAIN d AS int CHECK (indirect(VALUE)); CREATE TABLE t (n d)": True,
    "CREATE TABLE t (b bool DEFAULT indirect(1)); CREATE VIEW v AS SELECT indirect(2)": False,
}
"""With whether a subscription calls the function."""


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    with contextlib.ExitStack() as exits:
        try:
            server = exits.enter_context(PostgresServer(settings=LOGICAL))
        except NoPostgresError as error:
            pytest.skip(str(error))
        yield server


@pytest.fixture(scope="module")
def node() -> Iterator[str]:
    with contextlib.closing(Node()) as server:
        yield make_conninfo(server.create_database().url, dbname="shop")


@pytest.fixture
def source(postgres: PostgresServer) -> Iterator[Server]:
    with contextlib.closing(Server(new_database(postgres, "shop"), is_dsdb=False)) as server:
        yield server
    run(postgres.conninfo, "DROP DATABASE shop WITH (FORCE)")


def test_functions_that_rely_on_the_search_path_are_found(source: Server) -> None:
    run(source.conninfo(), NAMED)
    for use, is_called in USES.items():
        with source.transaction(is_trial=True):
            source.rows(f"SET LOCAL search_path = public; {use}")
            assert len(list(path_users(source, relations_of(source)))) == is_called, use
    for body, names in BODIES.items():
        with source.transaction(is_trial=True):
            source.rows("SET LOCAL check_function_bodies = off")
            source.rows(f"CREATE FUNCTION public.f(n int) RETURNS bool LANGUAGE plpgsql AS $${body}$$")
            source.rows("CREATE TABLE public.t (n int PRIMARY KEY CHECK (public.f(n)))")
            assert [one.names for one in path_users(source, relations_of(source))] == ([names] if names else []), body
            remedies = [one.remedy for one in of_tables(source, relations_of(source)) if "search_path" in one.remedy]
            assert remedies == ["Run ALTER FUNCTION public.f(integer) SET search_path = app, public."] * ("odd" in body)


def test_rows_that_a_check_would_refuse_are_found(source: Server) -> None:
    run(
        source.conninfo(),
        """CREATE DOMAIN base AS int; CREATE DOMAIN derived AS base;
        CREATE FUNCTION allowed(int) RETURNS bool LANGUAGE sql AS 'SELECT true';
        CREATE TABLE t (n int CONSTRAINT changed CHECK (allowed(n)), d derived, CONSTRAINT plain CHECK (n < 5));
        INSERT INTO t VALUES (0, 0), (NULL, NULL);
        CREATE OR REPLACE FUNCTION allowed(int) RETURNS bool LANGUAGE sql AS 'SELECT $1 > 0';
        ALTER TABLE t ADD CONSTRAINT late CHECK (n > 0) NOT VALID, ADD CONSTRAINT holds CHECK (n = 0) NOT VALID,
            ADD CONSTRAINT fails CHECK (1 / n > 0) NOT VALID;
        ALTER DOMAIN base ADD CONSTRAINT positive CHECK (VALUE > 0) NOT VALID""",
    )
    found = {one.constraint: (one.is_validated, one.error) for one in find_violations(source, relations_of(source))}
    assert found == {"changed": (True, ""), "fails": (False, "division by zero"), "late": (False, ""), "positive": (False, "")}


def test_the_pattern_that_the_check_offers_skips_a_violated_check(source: Server, node: str) -> None:
    run(
        source.conninfo(),
        'CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (0); ALTER TABLE t ADD CONSTRAINT "n+" CHECK (n > 0) NOT VALID',
    )
    schema = dump_schema(source)

    def remedies(*skipped: str) -> list[str]:
        with contextlib.closing(Migration(source, Server(node, is_dsdb=True), skipped)) as migration:
            return [one.remedy for one in check(migration, schema) if one.is_blocking]

    [remedy] = remedies()
    assert remedies(re.search("--skip '(.*)'", remedy)[1]) == []


def test_what_would_stop_the_way_back_is_found(postgres: PostgresServer, node: str, tmp_path: Path) -> None:
    run(postgres.conninfo, "CREATE DATABASE latin ENCODING LATIN1 LOCALE 'C' TEMPLATE template0")
    latin = make_conninfo(postgres.conninfo, dbname="latin")
    run(
        latin,
        """CREATE TYPE pair AS (a json); CREATE TABLE keyless (p pair[]); CREATE TABLE keyed (id int PRIMARY KEY, j json);
        CREATE TABLE computed (n int, id int GENERATED ALWAYS AS (n) STORED PRIMARY KEY);
        ALTER TABLE keyless REPLICA IDENTITY FULL; ALTER TABLE keyed REPLICA IDENTITY FULL""",
    )
    unreadable = f"{node} sslmode=verify-full sslrootcert={tmp_path}/ca.crt sslkey={tmp_path}/key"
    with contextlib.closing(Migration(Server(latin, is_dsdb=False), Server(node, is_dsdb=True, seen_by_peer=unreadable))) as migration:
        findings = of_way_back(migration)
        [blocking] = of_tables(migration.source, relations_of(migration.source))
    expected = {"cannot connect to dsdb": True, "public.computed": True, "public.keyless": True, "LATIN1": False}
    assert len(findings) == len(expected), findings
    assert all(text in one.problem and one.is_of_way_back == blocks for (text, blocks), one in zip(expected.items(), findings)), findings
    assert "--target-from-source" in findings[0].remedy
    assert "public.computed REPLICA IDENTITY FULL" in blocking.remedy
    assert run(latin, "SELECT FROM pg_subscription UNION ALL SELECT FROM pg_replication_origin") == []


def test_a_pg_dump_that_cannot_read_dsdb_is_passed_over(source: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    good = find_pg_dump(source)
    (tmp_path / "pg_dump").write_text("#!/bin/sh\necho 'pg_dump (PostgreSQL) 13.9'")
    (tmp_path / "pg_dump").chmod(0o755)
    monkeypatch.setattr(Server, "version", 13)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{Path(good).parent}")
    assert find_pg_dump(source) == good
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(MigrationError, match="too old for dsdb"):
        find_pg_dump(source)


def test_connections_have_no_timeouts(source: Server, node: str) -> None:
    for address in (source.conninfo(), make_conninfo(node, dbname="defaultdb")):
        timeouts = "-c idle_session_timeout=1h" + " -c transaction_timeout=1h" * ("defaultdb" in address)
        with connect(address, options=timeouts) as connection:
            query = "SELECT DISTINCT setting FROM pg_settings WHERE name IN ('idle_session_timeout', 'transaction_timeout')"
            assert connection.execute(query).fetchall() == [("0",)]


def test_the_grants_of_one_membership_are_joined(monkeypatch: pytest.MonkeyPatch) -> None:
    """PostgreSQL 18 has these rows after a role with CREATEROLE has made three others."""
    made = {"admin_option": True, "inherit_option": False, "set_option": False}
    plain = {"admin_option": False, "inherit_option": True, "set_option": True}
    rows = [("guest", made), ("team", made), ("team", plain), ("vault", made), ("vault", plain | {"inherit_option": False})]
    monkeypatch.setattr(Server, "rows", lambda *_: [(group, "ann", True, grant) for group, grant in rows])
    expected = {("team", "ann"): ("ADMIN OPTION",), ("vault", "ann"): ("ADMIN OPTION", "INHERIT FALSE")}
    found = definitions.memberships(Server("", is_dsdb=False))
    assert {pair: options for pair, (options, gives_rights) in found.items() if gives_rights} == expected


def test_a_partition_that_postgres_13_lists_twice_has_its_columns_once() -> None:
    rows = [["7", "p", "public", "leaf", "r", None, name, "23", "-1", None] for name in ("id", "id", "n", "n")]
    assert _table_of(rows).columns == (("id", 23, -1), ("n", 23, -1))


def test_odd_settings_change_neither_a_dump_nor_a_check(source: Server) -> None:
    run(source.conninfo(), f"{NAMED}; CREATE TABLE t (n int CHECK (indirect(n)), b bytea DEFAULT '\\x00'); INSERT INTO t VALUES (1)")
    before = dump_schema(source)
    source.rows("ALTER DATABASE shop SET bytea_output = escape; ALTER DATABASE shop SET search_path = nowhere")
    source.close()
    assert dump_schema(source) == before
    assert not list(find_violations(source, relations_of(source)))


def test_only_a_table_that_becomes_unlogged_leaves_the_publication(source: Server) -> None:
    tables = ["app.t", "public.t", 'public."O ""k"']
    source.rows("; ".join(["CREATE SCHEMA app", *[f"CREATE TABLE {name} (id int PRIMARY KEY)" for name in tables]]))
    before, publication = dump_schema(source), Publication("dsdb_migrate_0123456789ab", publisher=source, subscriber=source)
    publication.cover(relations_of(source))
    assert dump_schema(source) == before
    run(source.conninfo(), "ALTER TABLE t ADD n int; ALTER TABLE ONLY T SET UNLOGGED")
    assert publication.tables() == {tables[0], tables[2]}
    run(source.conninfo(), f"DO $$BEGIN EXECUTE 'alter table {tables[2]} set ' || 'unlogged'; END$$")
    assert publication.tables() == {tables[0]}
