"""A PostgreSQL, a node, and a database that `dsdb migrate` moves between them."""

import contextlib
import itertools
from collections.abc import Iterator

import psycopg
import pytest
from click.testing import CliRunner

from dsdb.cli.main import main
from dsdb.cli.migrate import migration
from dsdb.cli.processes import ProcessCluster
from tests.differential.postgres import NoPostgresError, PostgresServer
from tests.migrate.databases import LOGICAL, conninfo_of, new_database, run, wait_until

PATIENT = "--pause-limit=120"
"""By default, a lag of 1.5 s already makes the answer a no."""
WRITE = "SET default_transaction_read_only = off; COMMIT;"
NOTES = "CREATE TABLE notes (id serial PRIMARY KEY, body text); INSERT INTO notes (body) VALUES ('first')"
NUMBERS = itertools.count()


class Move:
    """A new database of PostgreSQL, and its name at dsdb."""

    def __init__(self, postgres: PostgresServer, cluster: ProcessCluster) -> None:
        self.name = f"shop{next(NUMBERS)}"
        self.source, self.target = new_database(postgres, self.name), conninfo_of(cluster, self.name)
        self.cluster, self.url = conninfo_of(cluster, "defaultdb"), cluster.url

    def migrate(self, *options: str, code: int = 0) -> str:
        result = CliRunner().invoke(main, ["migrate", self.source, self.url, PATIENT, *options], catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result.output

    def remains(self, database: str) -> list[str]:
        """Return the slots, publications, subscriptions, triggers and schemas of migrations."""
        here = "(SELECT oid FROM pg_database WHERE datname = current_database())"
        parts = (
            "'slot' FROM pg_replication_slots WHERE database = current_database()",
            "'publication' FROM pg_publication",
            f"'subscription' FROM pg_subscription WHERE subdbid = {here}",
            "'trigger' FROM pg_trigger WHERE tgname = 'dsdb_migrate'",
            "'schema' FROM pg_namespace WHERE nspname ~ '^dsdb_migrate'",
        )
        return sorted({kind for part in parts for (kind,) in run(database, f"SELECT {part}")})


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[PostgresServer, ProcessCluster]]:
    with contextlib.ExitStack() as exits:
        try:
            postgres = exits.enter_context(PostgresServer(settings=LOGICAL | {"TimeZone": "Europe/Berlin"}))
        except NoPostgresError as error:
            pytest.skip(str(error))
        cluster = ProcessCluster(tmp_path_factory.mktemp("node"), nodes=1, http=True)
        exits.callback(cluster.kill)
        yield postgres, cluster


@pytest.fixture
def move(servers: tuple[PostgresServer, ProcessCluster], monkeypatch: pytest.MonkeyPatch) -> Move:
    # A busy server ends the session of the previous command late, and with it that command's lock.
    monkeypatch.setattr(migration, "_LOCK_WAIT_MS", 60_000)
    return Move(*servers)


def refuses_writes(database: str) -> bool:
    try:
        # A freeze that begins or is lifted ends other sessions, also after its command has ended.
        wait_until(lambda: [run(database, "BEGIN READ WRITE; INSERT INTO notes (id) VALUES (-1); ROLLBACK")], "a session", patience_s=30)
    except psycopg.errors.ReadOnlySqlTransaction:
        return True
    return False
