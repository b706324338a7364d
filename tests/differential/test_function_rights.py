"""Functions that read or change sequences, sizes, definitions and other objects need the same rights as in PostgreSQL."""

from pathlib import Path

import psycopg
import pytest

from dsdb.testing.server import Server
from tests.differential.postgres import NoPostgresError, run_postgres

OBJECTS, STATEMENTS = Path(__file__).with_name("function_rights.sql").read_text().split("\n-- ----\n")


def outcomes(server: str) -> dict[str, object]:
    """Return the last rows or the SQLSTATE of each line, which runs as `ann` in a session of its own."""
    found: dict[str, object] = {}
    with psycopg.connect(server, autocommit=True, application_name="of a superuser") as superuser:
        for statement in OBJECTS.splitlines()[1:]:
            superuser.execute(statement)
        for line in [line for line in STATEMENTS.splitlines() if not line.startswith("--")]:
            with psycopg.connect(server) as connection:
                try:
                    for statement in ("SET ROLE ann", *line.split("; ")):
                        cursor = connection.execute(statement)
                    found[line] = sorted(cursor.fetchall())
                except psycopg.Error as error:
                    found[line] = error.sqlstate
                connection.rollback()
    return found


@pytest.mark.long
def test_rights_are_checked_as_in_postgresql() -> None:
    try:
        with run_postgres() as postgres:
            expected = outcomes(postgres)
    except NoPostgresError as error:
        pytest.skip(str(error))
    with Server() as server:
        found = outcomes(server.url)
    assert {line: (outcome, expected[line]) for line, outcome in found.items() if outcome != expected[line]} == {}
