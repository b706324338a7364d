"""A function of an index does not change beside the transaction that creates the index, whichever commits first."""

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

INDEX = "CREATE INDEX ON t (outer_step(a))"
REPLACE = "CREATE OR REPLACE FUNCTION step(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1 + 2'"


async def _database() -> LocalDatabase:
    database = LocalDatabase()
    await database.found()
    for statement in (
        "CREATE TABLE t (a int PRIMARY KEY)",
        "INSERT INTO t VALUES (1)",
        "CREATE FUNCTION step(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1 + 1'",
        "CREATE FUNCTION outer_step(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN step($1); END'",
    ):
        await database.run(SessionState(), statement)
    return database


@pytest.mark.parametrize(("first", "second", "sqlstate"), [(INDEX, REPLACE, "40001"), (REPLACE, INDEX, "2BP01")])
def test_the_later_commit_fails(first: str, second: str, sqlstate: str) -> None:
    async def main() -> None:
        database, session = await _database(), SessionState()
        await database.run(session, "BEGIN")
        await database.run(session, first)
        await database.run(SessionState(), second)
        with pytest.raises(SqlError) as caught:
            await database.run(session, "COMMIT")
        assert caught.value.sqlstate == sqlstate
        database.close()

    trio.run(main)


def test_a_session_of_another_database_compares_the_index() -> None:
    async def main() -> None:
        database = await _database()
        await database.run(SessionState(), INDEX)
        await database.run(SessionState(), "CREATE DATABASE other")
        [(_, rows)] = await database.run(SessionState(database="other"), "SHOW CONSISTENCY FROM INDEXES")
        assert rows == []
        database.close()

    trio.run(main)
