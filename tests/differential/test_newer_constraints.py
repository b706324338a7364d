"""The constraints of PostgreSQL 18 survive dumps and backups, and leave version 15 and older clusters as they were."""

from pathlib import Path

import psycopg
import pytest
import trio

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.sql.session.state.session_state import SessionState
from dsdb.testing.server import Server
from tests.clients.install import find_newer
from tests.differential.answers import answer, statements_of
from tests.differential.pg_dump import Tools, entries, new_database
from tests.differential.postgres import run_postgres
from tests.sql.conformance import LocalDatabase
from tests.sql.golden_scripts import shown


@pytest.mark.long
def test_all_copies_of_a_database_equal_that_of_postgresql(tmp_path: Path) -> None:
    if (programs := find_newer()) is None:
        pytest.skip("PostgreSQL 18 is not installed")
    tools = Tools(18, programs)

    def contents(target: str) -> dict[str, str]:
        return entries(tools.dump(target, "--no-owner"))

    with run_postgres(programs) as postgres, Server(options=["--postgres", "18"]) as server:
        targets, base = [new_database(each, "made") for each in (postgres, server.url)], server.url.rpartition("/")[0]
        with psycopg.connect(targets[0], autocommit=True) as theirs, psycopg.connect(targets[1], autocommit=True) as ours:
            answers = [(code, answer(theirs, code), answer(ours, code)) for code in statements_of("newer_constraints.sql")]
            assert [each for each in answers if each[1] != each[2]] == []
            ours.execute(f"BACKUP DATABASE made INTO '{tmp_path}/backup'")
            ours.execute(f"RESTORE DATABASE made FROM '{tmp_path}/backup' INTO restored")
        expected = contents(targets[0])
        assert contents(f"{base}/restored") == expected
        reloaded = [new_database(each, "reloaded") for each in (postgres, server.url)]
        for target in reloaded:
            tools.load(target, tools.dump(targets[0], "--no-owner"))
        assert contents(reloaded[1]) == contents(reloaded[0])
        loaded, own_base = new_database(server.url, "loaded"), base.replace("postgresql:", "dsdb:")
        with dsdb.connect(f"{own_base}/made", autocommit=True) as own:
            list(dump(own, str(tmp_path / "dump"), "parquet"))
        with dsdb.connect(f"{own_base}/loaded", autocommit=True) as own:
            list(load(own, str(tmp_path / "dump"), warn=pytest.fail))
        assert contents(loaded) == expected


def test_a_session_as_15_neither_sees_nor_meets_the_names() -> None:
    async def run() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, "CREATE TABLE t (a int NOT NULL, b int CONSTRAINT x NOT NULL, c int CONSTRAINT x NOT NULL)")
        await database.run(session, "ALTER TABLE t DROP CONSTRAINT IF EXISTS t_a_not_null, DROP CONSTRAINT IF EXISTS x")
        await database.run(session, "ALTER TABLE t ADD CONSTRAINT t_a_not_null CHECK (a IS NOT NULL)")
        names = "SELECT string_agg(conname, ' ' ORDER BY conname) AS names FROM pg_constraint"
        assert await shown(database, session, names) == "names\nt_a_not_null\nSELECT 1"
        await database.run(session, "SET postgres_version = 18")
        await database.run(session, "ALTER TABLE t RENAME TO u")
        assert await shown(database, session, names) == "names\nt_a_not_null t_a_not_null1 t_c_not_null x\nSELECT 1"
        database.close()

    trio.run(run)
