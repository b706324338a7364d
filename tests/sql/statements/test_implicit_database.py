"""The database `postgres`, which every catalogue has before it is stored."""

import pytest
import trio

from dsdb.sql.errors import DuplicateDatabaseError, InsufficientPrivilegeError, UndefinedTableError
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase


def test_postgres_is_stored_with_its_first_object_and_may_be_created_before() -> None:
    async def main() -> None:
        database, root, inside = LocalDatabase(), SessionState(), SessionState(database="postgres")
        await database.found()

        async def rows(session: SessionState, text: str) -> list[object]:
            return [row[0] for row in (await database.run(session, text))[-1][1]]

        assert await rows(inside, "SELECT datname FROM pg_database WHERE datname = current_database()") == ["postgres"]
        await rows(inside, "CREATE DATABASE app")
        await rows(inside, "CREATE ROLE ann LOGIN")
        assert await rows(inside, "CREATE TEMP TABLE notes (a INT); INSERT INTO notes VALUES (3); SELECT a FROM notes") == [3]
        with pytest.raises(InsufficientPrivilegeError):
            await rows(SessionState(database="postgres", user="ann"), "CREATE TABLE mine (a INT)")
        assert await rows(root, "SHOW DATABASES") == await rows(root, "SELECT datname FROM pg_database") == ["app", "defaultdb"]

        await rows(inside, "BEGIN; CREATE TABLE t (a SERIAL); INSERT INTO t DEFAULT VALUES; COMMIT")
        assert await rows(inside, "SELECT a FROM t") == [1]
        assert await rows(root, "SHOW DATABASES") == ["app", "defaultdb", "postgres"]
        with pytest.raises(DuplicateDatabaseError):
            await rows(root, "CREATE DATABASE postgres")

        await rows(root, "DROP DATABASE postgres")
        with pytest.raises(UndefinedTableError):
            await rows(inside, "SELECT a FROM t")
        await rows(root, "CREATE DATABASE postgres")
        assert await rows(root, "SHOW DATABASES") == ["app", "defaultdb", "postgres"]
        await rows(root, "DROP DATABASE postgres")
        await rows(inside, "CREATE TYPE mood AS ENUM ('calm')")
        assert await rows(SessionState(database="postgres"), "SELECT 'calm'::mood::text") == ["calm"]
        await rows(root, "DROP DATABASE postgres")
        await rows(root, "ALTER DATABASE app RENAME TO postgres")
        assert await rows(root, "SHOW DATABASES") == ["defaultdb", "postgres"]
        database.close()

    trio.run(main)
