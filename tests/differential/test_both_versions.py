"""A script has the answers of each version of PostgreSQL, by each executor, and pg_dump moves what it creates to that version."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.testing.server import Server
from tests.clients.install import find_newer
from tests.differential.answers import answer, statements_of
from tests.differential.pg_dump import Tools, entries, new_database
from tests.differential.postgres import IS_NEWER, NoPostgresError, find_programs, run_postgres

ONLY_AS_18 = (
    "ALTER TABLE numbered ALTER a DROP NOT NULL",
    "SELECT crypt(repeat('é', i), '$5$rounds=1000$a') FROM generate_series(0, 40, 8) i",
    "SELECT crypt(repeat('é', i), '$6$rounds=9$abcdefghijklmnopq') FROM generate_series(0, 40, 8) i",
    "SELECT crypt('pw', '$5$abc$rest'), crypt('pw', '$6$a')",
    "SELECT h = crypt('pw', h), length(h) FROM unnest(ARRAY['sha256crypt', 'sha512crypt']) a, crypt('pw', gen_salt(a, 1000)) h",
)
Servers = tuple[Tools, str, Server]


@pytest.fixture(scope="module", params=[15, 18])
def servers(request: pytest.FixtureRequest) -> Iterator[Servers]:
    with contextlib.ExitStack() as exits:
        try:
            programs = find_newer() if request.param == 18 else None if IS_NEWER else find_programs()
        except NoPostgresError:
            programs = None
        if programs is None:
            pytest.skip(f"PostgreSQL {request.param} is not installed")
        server = exits.enter_context(Server(options=["--postgres", str(request.param)]))
        yield Tools(request.param, programs), exits.enter_context(run_postgres(programs)), server


def run_script(servers: Servers, database: str, executor: str) -> list[str]:
    """Run the script in new databases, check its answers, and return the targets of PostgreSQL and dsdb."""
    tools, postgres, server = servers
    targets = [new_database(each, database) for each in (postgres, server.url)]
    with psycopg.connect(targets[0], autocommit=True) as theirs, psycopg.connect(targets[1], autocommit=True) as ours:
        ours.execute(f"SET executor = {executor}")
        script = [*statements_of("both_versions.sql"), *ONLY_AS_18 * (tools.version == 18)]
        answers = [(code, answer(theirs, code), answer(ours, code)) for code in script]
    assert [each for each in answers if each[1] != each[2]] == []
    return targets


@pytest.mark.long
@pytest.mark.parametrize("executor", ["rows", "engine"])
def test_the_script_has_the_answers_of_postgresql(servers: Servers, executor: str) -> None:
    run_script(servers, executor, executor)


@pytest.mark.long
def test_dumps_keep_what_the_script_creates(servers: Servers, tmp_path: Path) -> None:
    tools, postgres, server = servers
    theirs, ours = run_script(servers, "made", "auto")
    moved, loaded = new_database(postgres, "moved"), new_database(server.url, "loaded")
    tools.load(moved, tools.dump(ours, "--no-owner"))
    own_base = server.url.rpartition("/")[0].replace("postgresql:", "dsdb:")
    with dsdb.connect(f"{own_base}/made", autocommit=True) as own:
        list(dump(own, str(tmp_path / "dump"), "parquet"))
    with dsdb.connect(f"{own_base}/loaded", autocommit=True) as own:
        list(load(own, str(tmp_path / "dump"), warn=pytest.fail))
    expected = entries(tools.dump(theirs, "--no-owner"))
    assert [entries(tools.dump(each, "--no-owner")) for each in (moved, loaded)] == [expected, expected]


def test_the_driver_reads_escapes_and_quotes_names_as_its_version() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (a text, quoted text GENERATED ALWAYS AS (quote_ident(a)) STORED)")
        for version, expected in ((15, ("v", "json", "json")), (18, ("\v", '"json"', "json"))):
            connection.execute(f"SET postgres_version = {version}")
            # A stored value never depends on the session.
            assert connection.execute(r"INSERT INTO t VALUES ('json') RETURNING E'\v', quote_ident(a), quoted").fetchone() == expected
