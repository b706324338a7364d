"""A dump names the types, operators and functions of extensions with their schemas, so that each definition keeps its meaning.

A restore runs with an empty search_path.  There PostgreSQL would silently compare `citext` as `text`, and not find other operators.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from dsdb.testing.server import Server
from tests.differential.pg_dump import entries, installed_tools, new_database
from tests.differential.postgres import NoPostgresError, run_postgres

SCHEMA, QUERIES, USES = Path(__file__).with_name("extension_definitions.sql").read_text().split("\n-- ----\n")


def lines(text: str) -> list[str]:
    return [line for line in text.splitlines() if line and not line.startswith("--")]


def outcomes(database: str) -> dict[str, object]:
    """Return the rows of each view, and what the statements that use the other definitions give."""
    found: dict[str, object] = {}
    statements = {query: f"SELECT v::text FROM v{number} v" for number, query in enumerate(lines(QUERIES))}
    with psycopg.connect(database, autocommit=True, options="-c search_path=public,ext") as connection:
        for name, statement in (statements | {use: use for use in lines(USES)}).items():
            try:
                with connection.transaction(force_rollback=True):
                    cursor = connection.execute(statement)
                    while cursor.nextset():
                        pass
                    found[name] = sorted(cursor.fetchall(), key=repr)
            except psycopg.Error as error:
                found[name] = error.sqlstate
    return found


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with Server() as found:
        yield found


@pytest.fixture
def servers(server: Server) -> Iterator[tuple[str, str]]:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(run_postgres())
        except NoPostgresError as error:
            pytest.skip(str(error))
        yield postgres, server.url


@pytest.mark.long
def test_definitions_mean_the_same_after_a_restore_into_postgresql_or_dsdb(servers: tuple[str, str]) -> None:
    tools = installed_tools()[0]
    views = "".join(f"CREATE VIEW v{number} AS {query};\n" for number, query in enumerate(lines(QUERIES)))
    theirs, ours = (new_database(server, "source") for server in servers)
    for database in (theirs, ours):
        tools.load(database, f"{SCHEMA}\n{views}")
    expected = outcomes(theirs)
    assert {outcome for outcome in expected.values() if isinstance(outcome, str)} == {"23505", "23514"}
    assert outcomes(ours) == expected
    dump = tools.dump(ours, "--no-owner")
    for server in servers:
        restored = new_database(server, "restored")
        errors = tools.attempt("psql", "-Xq", "-o", "/dev/null", "-d", restored, given=dump).stderr
        assert (errors, {name: (got, expected[name]) for name, got in outcomes(restored).items() if got != expected[name]}) == ("", {})
    assert entries(tools.dump(restored, "--no-owner")) == entries(dump)


def test_the_members_of_pgvector_get_their_schema(server: Server) -> None:
    """PostgreSQL's packages lack this extension, so only the texts are checked."""
    made = """
        CREATE SCHEMA ext; CREATE EXTENSION vector SCHEMA ext; CREATE TABLE t (v vector(2), h halfvec(2));
        CREATE FUNCTION f(a vector, b halfvec[]) RETURNS vector LANGUAGE sql RETURN a + a;
        CREATE VIEW w AS
        SELECT avg(v) AS a, sum(v * v) FILTER (WHERE v <-> v < 1 AND h <> h) AS s, count(v) AS n FROM (SELECT * FROM t) s"""
    with psycopg.connect(server.url, autocommit=True) as connection:
        connection.execute(made)
        texts = "SELECT pg_get_functiondef('f'::regproc) || pg_get_viewdef('w'::regclass, true)"
        shown = " ".join(connection.execute(texts).fetchone()[0].split())
    assert "f(a ext.vector, b ext.halfvec[]) RETURNS ext.vector LANGUAGE sql RETURN (a OPERATOR(ext.+) a)" in shown
    assert "SELECT ext.avg(s.v) AS a, ext.sum(s.v OPERATOR(ext.*) s.v) FILTER" in shown
    assert "(WHERE (s.v OPERATOR(ext.<->) s.v) < 1::double precision AND s.h OPERATOR(ext.<>) s.h) AS s, count(s.v) AS n" in shown
